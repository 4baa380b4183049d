//! The chat of a user with an agent. Each step sends its request to a different node.

use std::convert::Infallible;
use std::time::{Duration, Instant};

use api::ResultSet;
use client::{
    Answer, Body, Client, Consumer, ConsumerOptions, FileReference, Record, RequestOptions, Upload,
};
use futures::StreamExt;
use serde_json::Value;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::screen::Screen;
use crate::cli::error::CliError;

/// Password of all users of the demo, which exist on this machine only.
pub const PASSWORD: &str = "correct horse 9";
pub const TOPIC: &str = "demo.message_events";
const GROUP: &str = "ai-worker";
const PROMPT: &str = "Write a short summary of this support ticket.";
/// The attachment of the user's messages.
const PICTURE: &[u8] = include_bytes!("ticket.svg");

/// The users of the demo, each with a client that knows all nodes.
pub struct People {
    pub user: Client,
    pub other: Client,
    pub agent: Client,
}

/// Creates the users, the table, the topic and its sources.
pub async fn set_up(root: &Client, screen: &Screen) -> Result<People, CliError> {
    let definitions = [
        "CREATE NAMESPACE demo",
        "CREATE USER TABLE demo.messages (
            id TEXT PRIMARY KEY DEFAULT ULID(), author TEXT NOT NULL, msg TEXT NOT NULL,
            attachment FILE, created TIMESTAMP NOT NULL DEFAULT NOW())",
        "CREATE TOPIC demo.message_events PARTITIONS 1",
        "ALTER TOPIC demo.message_events ADD SOURCE demo.messages ON INSERT
            WITH (payload = 'full')",
        "ALTER TOPIC demo.message_events ADD SOURCE demo.messages ON UPDATE
            WITH (payload = 'full')",
        "ALTER TOPIC demo.message_events ADD SOURCE demo.messages ON DELETE
            WITH (payload = 'full')",
    ];
    let users = [("user_123", "user"), ("bob", "user"), ("agent", "service")];
    for (user, role) in users {
        let sql = format!("CREATE USER {user} WITH PASSWORD '{PASSWORD}' ROLE '{role}'");
        root.sql(sql).await?;
    }
    screen.event("root created the users user_123 and bob, and agent with role 'service'");
    for (step, sql) in definitions.into_iter().enumerate() {
        run("root", root, step, sql, screen).await?;
    }
    let client_of = |user: &str| {
        Client::builder()
            .urls(root.urls())
            .credentials(user, PASSWORD)
            .build()
    };
    Ok(People {
        user: client_of("user_123")?,
        other: client_of("bob")?,
        agent: client_of("agent")?,
    })
}

/// The user asks a question about a picture. The agent downloads it, answers, and acknowledges the
/// question in one transaction. The user reads the conversation.
pub async fn chat(people: &People, screen: &Screen) -> Result<(), CliError> {
    let insert = insert_with_picture(PROMPT);
    screen.sent("user_123", 0, &insert);
    let options = RequestOptions::default();
    let client = people.user.pinned_to(0);
    let sent = client.sql_with_file(insert, picture(PICTURE.into()), &options);
    let result = single(&sent.await?)?;
    screen.received(&receipt_text(&result));

    let question = take_question(people, screen).await?;
    let owner = question.record.user.clone().unwrap_or_default();
    let name = &question.picture.name;
    screen.sent("agent", 2, &format!("download {name}"));
    let downloaded = download(&people.agent, 2, &question.picture, Some(&owner)).await?;
    screen.received(&format!("{downloaded} bytes, the same as the user sent"));
    let answer = format!(
        "BEGIN;
         EXECUTE AS USER '{owner}' (INSERT INTO demo.messages (author, msg)
           VALUES ('assistant', 'Here is a short summary of the ticket...'));
         ACK {TOPIC} GROUP '{GROUP}' LEASE '{}';
         COMMIT",
        question.lease_id
    );
    run("agent", &people.agent, 2, &answer, screen).await?;
    screen.received("the answer and the ack are one log entry, so either both happen or neither");

    let sql = "SELECT author, msg FROM demo.messages ORDER BY created, id";
    let rows = run("user_123", &people.user, 0, sql, screen).await?;
    expect(rows.row_count == 2, || {
        format!("the user sees {} rows, not 2", rows.row_count)
    })?;
    let rows = run(
        "bob",
        &people.other,
        1,
        "SELECT * FROM demo.messages",
        screen,
    )
    .await?;
    expect(rows.row_count == 0, || {
        "bob can see rows of another user".into()
    })?;

    let sql = "UPDATE demo.messages SET msg = 'Write a summary, please.' WHERE author = 'user'";
    run("user_123", &people.user, 2, sql, screen).await?;
    Ok(())
}

struct Question {
    record: Record,
    picture: FileReference,
    lease_id: String,
}

async fn take_question(people: &People, screen: &Screen) -> Result<Question, CliError> {
    let options = ConsumerOptions::default();
    let consumer = Consumer::new(people.agent.pinned_to(1), TOPIC, GROUP, options);
    screen.sent(
        "agent",
        1,
        &format!("consume {TOPIC} as a member of group {GROUP}"),
    );
    let batch = consumer
        .next_batch()
        .await?
        .ok_or_else(|| CliError::Demo("the agent received no message".into()))?;
    let count = batch.records.len();
    let record = batch.records.into_iter().next().filter(|_| count == 1);
    let record =
        record.ok_or_else(|| CliError::Demo(format!("received {count} messages instead of 1")))?;
    let row: Value = serde_json::from_slice(&record.payload)
        .map_err(|error| CliError::Demo(format!("the payload is not JSON: {error}")))?;
    screen.received(&format!(
        "offset {}, {:?} by {}: {}",
        record.offset,
        record.op,
        record.user.as_deref().unwrap_or("nobody"),
        row["msg"]
    ));
    expect(row["msg"] == PROMPT, || {
        format!("the message contains {}", row["msg"])
    })?;
    Ok(Question {
        record,
        picture: reference(&row["attachment"])?,
        lease_id: batch.lease_id,
    })
}

/// Uploads a picture through a node, and kills the leader after half of the picture was sent.
/// Returns the log index of the write, and the time from the kill to the response.
pub async fn upload_during(
    kill: impl Future<Output = Result<(), CliError>>,
    people: &People,
    node: usize,
    screen: &Screen,
) -> Result<(u64, Duration), CliError> {
    let sql = insert_with_picture("Are you still there?");
    screen.sent("user_123", node, &sql);
    let (first, second) = PICTURE.split_at(PICTURE.len() / 2);
    let (sender, content) = mpsc::channel(1);
    let content = ReceiverStream::new(content).map(Ok::<&'static [u8], Infallible>);
    let interrupt = async move {
        // If the upload fails early, its own error gives the reason.
        if sender.send(first).await.is_ok()
            // The channel has space again when the client has begun to send the first half.
            && let Ok(place) = sender.reserve().await
        {
            kill.await?;
            place.send(second);
        }
        // Dropping the sender ends the content of the file.
        drop(sender);
        Ok::<_, CliError>(Instant::now())
    };
    let options = RequestOptions::default();
    let client = people.user.pinned_to(node);
    let upload = client.sql_with_file(sql, picture(Body::wrap_stream(content)), &options);
    let (killed_at, answer) = tokio::join!(interrupt, upload);
    let took = killed_at?.elapsed();
    let result = single(&answer?)?;
    screen.received(&format!(
        "{} after {} ms, without the old leader",
        receipt_text(&result),
        took.as_millis()
    ));
    let receipt = result
        .receipt
        .ok_or_else(|| CliError::Answer("the write has no receipt".into()))?;
    Ok((receipt.index, took))
}

/// Downloads all pictures in the user's rows from a node. Returns their number.
pub async fn pictures<'a>(
    user: &Client,
    node: usize,
    cells: impl Iterator<Item = &'a Value>,
) -> Result<usize, CliError> {
    let mut count = 0;
    for cell in cells.filter(|cell| !cell.is_null()) {
        download(user, node, &reference(cell)?, None).await?;
        count += 1;
    }
    Ok(count)
}

/// Downloads a picture from a node, and compares it with the one that was uploaded. Returns its
/// size in bytes.
async fn download(
    client: &Client,
    node: usize,
    file: &FileReference,
    owner: Option<&str>,
) -> Result<usize, CliError> {
    let client = client.pinned_to(node);
    let content = client.download("demo", "messages", file, owner).await?;
    expect(content == PICTURE, || {
        format!("node {} has another content of {}", node + 1, file.name)
    })?;
    Ok(content.len())
}

fn reference(cell: &Value) -> Result<FileReference, CliError> {
    let parsed = cell.as_str().and_then(FileReference::parse);
    parsed.ok_or_else(|| CliError::Demo(format!("{cell} does not refer to a file")))
}

fn insert_with_picture(msg: &str) -> String {
    format!(
        "INSERT INTO demo.messages (author, msg, attachment)
         VALUES ('user', '{msg}', FILE('ticket'))"
    )
}

fn picture(content: Body) -> Upload {
    Upload {
        name: "ticket".into(),
        file_name: "ticket.svg".into(),
        mime: "image/svg+xml".into(),
        content,
    }
}

/// Runs statements on a node, prints them and their result, and returns the last result.
async fn run(
    who: &str,
    client: &Client,
    node: usize,
    sql: &str,
    screen: &Screen,
) -> Result<ResultSet, CliError> {
    let node = node % client.urls().len();
    screen.sent(who, node, sql);
    let answer = client.pinned_to(node).sql(sql).await?;
    let result = single(&answer)?;
    screen.received(&receipt_text(&result));
    for row in result.rows.iter().flatten() {
        let cells: Vec<String> = row.iter().map(crate::cli::output::text).collect();
        screen.received(&format!("  {}", cells.join(" | ")));
    }
    Ok(result)
}

/// Returns the result of the last statement, which contains a transaction's receipt.
fn single(answer: &Answer<api::SqlResponse>) -> Result<ResultSet, CliError> {
    let last = answer.results.last().cloned();
    last.ok_or_else(|| CliError::Answer("no result".into()))
}

fn receipt_text(result: &ResultSet) -> String {
    let mut text = match (&result.message, &result.rows) {
        (Some(message), _) => message.clone(),
        (None, Some(rows)) => format!("{} row(s)", rows.len()),
        (None, None) => "done".to_owned(),
    };
    if let Some(receipt) = &result.receipt {
        text.push_str(&format!(", log index {}", receipt.index));
        for range in &receipt.messages {
            text.push_str(&format!(
                ", message {}[{}] offset {}",
                range.topic_id, range.partition_id, range.first_offset
            ));
        }
    }
    text
}

pub fn expect(holds: bool, otherwise: impl FnOnce() -> String) -> Result<(), CliError> {
    if holds {
        Ok(())
    } else {
        Err(CliError::Demo(otherwise()))
    }
}
