//! The chats of 13 months. They follow from the users' numbers, so they can be compared later.

use std::fmt;

use client::api::SqlRequest;
use client::{Client, FileReference, Upload};
use futures::{StreamExt, stream};
use serde_json::Value;

use crate::content::{Content, ui_message};
use crate::meter::MIB;
use crate::requests::{once, rows};

/// Number of a user's questions, each with its answer.
pub const TURNS: u64 = 24;
/// Number of those that are older than a year.
pub const OLD_TURNS: u64 = 2;
/// Number of turns in a chat. Its first question has a file.
const CHAT_TURNS: u64 = 8;
const TURN_INTERVAL_MS: u64 = 16 * DAY_MS;
const DAY_MS: u64 = 86_400_000;
pub const QUESTION_BYTES: usize = 200;
const ANSWER_BYTES: usize = 8_000;
const FILE_BYTES: usize = 500_000;
const USER_TEXT_BYTES: u64 = TURNS * (QUESTION_BYTES + 2 * ANSWER_BYTES) as u64;
const USER_FILE_BYTES: u64 = TURNS / CHAT_TURNS * FILE_BYTES as u64;
const USERS_AT_ONCE: usize = 4;
const COLUMNS: &str = "id, chat_id, author, body, reply_to, ui_message, attachment";

/// The user who is purged.
pub const PURGED: u64 = 0;

pub struct History {
    pub users: u64,
    pub content: Content,
    year_ago_ms: u64,
}

struct Row {
    /// The values of [`COLUMNS`], without the last one.
    cells: [Value; 6],
    file: Option<Vec<u8>>,
}

impl History {
    /// Returns a history with at least this many bytes of text and files.
    pub fn new(bytes: u64) -> History {
        History {
            users: bytes.div_ceil(USER_TEXT_BYTES + USER_FILE_BYTES),
            content: Content::new(),
            year_ago_ms: chrono::Utc::now().timestamp_millis().unsigned_abs() - 365 * DAY_MS,
        }
    }

    pub fn questions(&self) -> u64 {
        self.users * TURNS
    }

    pub fn rows(&self) -> u64 {
        2 * self.questions()
    }

    pub fn files(&self) -> u64 {
        self.questions() / CHAT_TURNS
    }

    pub fn text_bytes(&self) -> u64 {
        self.users * USER_TEXT_BYTES
    }

    pub fn file_bytes(&self) -> u64 {
        self.users * USER_FILE_BYTES
    }

    /// Returns the lowest id that is not older than a year.
    pub fn first_kept_id(&self) -> String {
        ulid(self.year_ago_ms, 0)
    }

    /// Returns a question and its answer.
    fn turn(&self, user: u64, turn: u64) -> [Row; 2] {
        let seed = 2 * (user * TURNS + turn);
        let ms = self.year_ago_ms + turn * TURN_INTERVAL_MS - OLD_TURNS * TURN_INTERVAL_MS;
        let (id, chat) = (ulid(ms, seed), format!("chat-{user}-{}", turn / CHAT_TURNS));
        let text = self.content.text(seed, QUESTION_BYTES);
        let has_file = turn.is_multiple_of(CHAT_TURNS);
        let cells = [
            Some(&*id),
            Some(&chat),
            Some("user"),
            Some(text),
            None,
            None,
        ];
        let question = Row {
            cells: cells.map(Value::from),
            file: has_file.then(|| self.content.file(seed, FILE_BYTES)),
        };
        let text = self.content.text(seed + 1, ANSWER_BYTES);
        let (own_id, whole) = (ulid(ms + 1, seed + 1), ui_message(text));
        let cells = [&*own_id, &chat, "agent", text, &id, &whole].map(Value::from);
        [question, Row { cells, file: None }]
    }

    /// Inserts all rows with their files, in one statement for each user.
    pub async fn write(&self, root: &Client) {
        let write = |user| self.write_user(root, user);
        let users = stream::iter(0..self.users);
        users.for_each_concurrent(USERS_AT_ONCE, write).await;
    }

    async fn write_user(&self, root: &Client, user: u64) {
        let (mut tuples, mut params, mut files) = (Vec::new(), Vec::new(), Vec::new());
        for Row { cells, file } in (0..TURNS).flat_map(|turn| self.turn(user, turn)) {
            let places = (1..=cells.len()).map(|at| format!("${}", params.len() + at));
            let places = places.collect::<Vec<_>>().join(", ");
            params.extend(cells);
            let name = format!("f{}", files.len());
            tuples.push(match file {
                Some(_) => format!("({places}, FILE('{name}'))"),
                None => format!("({places}, NULL)"),
            });
            files.extend(file.map(|content| Upload {
                name,
                file_name: "photo.jpg".into(),
                mime: "image/jpeg".into(),
                content: content.into(),
            }));
        }
        let tuples = tuples.join(", ");
        let insert = format!("INSERT INTO chat.messages ({COLUMNS}) VALUES {tuples}");
        let request = SqlRequest::with_params(as_user(user, &insert), params);
        let written = root.execute_with_files(&request, files, &once()).await;
        written.expect("the history can be written");
    }

    /// Asserts that a cluster has exactly the rows and files of the last year, without [`PURGED`].
    pub async fn assert_kept(&self, root: &Client) {
        let compare = |user| self.assert_user_kept(root, user);
        let users = stream::iter(0..self.users);
        users.for_each_concurrent(USERS_AT_ONCE, compare).await;
    }

    async fn assert_user_kept(&self, root: &Client, user: u64) {
        let turns = (OLD_TURNS..TURNS).filter(|_| user != PURGED);
        let expected: Vec<Row> = turns.flat_map(|turn| self.turn(user, turn)).collect();
        let (stored, name) = (stored_rows(root, user).await, name(user));
        assert_eq!(stored.len(), expected.len(), "the rows of {name}");
        for (mut stored, Row { cells, file }) in stored.into_iter().zip(expected) {
            let cell = stored.pop().unwrap_or_default();
            assert_eq!(stored, cells, "a row of {name}");
            let content = download(root, user, &cell).await;
            let content = content.expect("the file of a row exists");
            assert!(content == file, "the file {cell} of {name} differs");
        }
    }
}

impl fmt::Display for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (users, rows, files) = (self.users, self.rows(), self.files());
        let (text_mib, file_mib) = (self.text_bytes() / MIB, self.file_bytes() / MIB);
        write!(
            f,
            "{users} users, {rows} rows with {text_mib} MiB of text, "
        )?;
        write!(f, "{files} files with {file_mib} MiB")
    }
}

/// Returns the name of a user. It has no account, like that of a user with an identity provider.
pub fn name(user: u64) -> String {
    format!("user{user}")
}

fn as_user(user: u64, sql: &str) -> String {
    format!("EXECUTE AS USER '{}' ({sql})", name(user))
}

/// Returns the rows that a cluster has for a user. The last cell of each is its attachment.
pub async fn stored_rows(root: &Client, user: u64) -> Vec<Vec<Value>> {
    let columns = COLUMNS.replace("ui_message", "ui_message::TEXT");
    let query = format!("SELECT {columns} FROM chat.messages ORDER BY id");
    rows(root, &as_user(user, &query), Vec::new()).await
}

/// Returns the content of an attachment, or `None` if the cell is NULL.
pub async fn download(
    root: &Client,
    user: u64,
    cell: &Value,
) -> Result<Option<Vec<u8>>, client::Error> {
    let Some(cell) = cell.as_str() else {
        return Ok(None);
    };
    let file: FileReference = serde_json::from_str(cell).expect("the cell describes a file");
    let owner = name(user);
    let content = root.download("chat", "messages", &file, Some(&owner));
    content.await.map(Some)
}

/// Returns the ULID of a time. Its random part is 0 for the seed 0.
fn ulid(ms: u64, seed: u64) -> String {
    const DIGITS: &[u8] = b"0123456789ABCDEFGHJKMNPQRSTVWXYZ";
    let random = u128::from(seed).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835) >> 48;
    let bits = (u128::from(ms) << 80) | random;
    let digit = |at: u32| char::from(DIGITS[(bits >> (5 * at)) as usize % 32]);
    (0..26).rev().map(digit).collect()
}
