//! Reads the rows and messages from every node and compares them.

use std::collections::BTreeMap;

use api::SqlRequest;
use api::topics::{ConsumeRequest, Message, Op, StartPosition};
use client::{Client, Record, RequestOptions};
use serde_json::{Map, Value};
use sha2::{Digest, Sha256};

use super::flow::{self, People, TOPIC, expect};
use super::screen::Screen;
use crate::cli::error::CliError;

/// Limit for reading messages, far above the number that the demo creates.
const MESSAGES_MAX: u32 = 1000;
/// Columns of the demo's table.
const COLUMNS: [&str; 5] = ["id", "author", "msg", "attachment", "created"];
/// Position of the attachment among the columns of a row.
const ATTACHMENT: usize = 3;

/// The rows and messages of one node.
struct Copy {
    rows: Vec<Vec<Value>>,
    messages: Vec<Message>,
}

/// Checks that all nodes have the same rows, messages and pictures, and that replaying the messages
/// results in the rows.
pub async fn compare(
    people: &People,
    nodes: usize,
    index: u64,
    screen: &Screen,
) -> Result<(), CliError> {
    let mut first: Option<(String, Copy)> = None;
    for node in 0..nodes {
        let copy = read(people, node, index).await?;
        let digest = digest(&copy)?;
        let cells = copy.rows.iter().map(|row| &row[ATTACHMENT]);
        let pictures = flow::pictures(&people.user, node, cells).await?;
        screen.event(&format!(
            "node {}: {} rows, {} messages, {pictures} pictures, sha256 {}…",
            node + 1,
            copy.rows.len(),
            copy.messages.len(),
            &digest[..16]
        ));
        match &first {
            None => first = Some((digest, copy)),
            Some((expected, _)) => {
                expect(*expected == digest, || {
                    format!("node {} differs from node 1", node + 1)
                })?;
            }
        }
    }
    let Some((_, copy)) = first else {
        return Ok(());
    };
    replay(&copy)?;
    screen.event("replaying the messages from offset 0 results in exactly these rows");
    Ok(())
}

/// Reads the rows and messages of one node, after it has applied the log up to `index`.
async fn read(people: &People, node: usize, index: u64) -> Result<Copy, CliError> {
    let options = RequestOptions::local_from(index);
    let sql = format!(
        "SELECT {} FROM demo.messages ORDER BY id",
        COLUMNS.join(", ")
    );
    let user: Client = people.user.pinned_to(node);
    let answer = user.execute(&SqlRequest::new(sql), &options).await?;
    let rows = answer
        .body
        .results
        .into_iter()
        .find_map(|result| result.rows);
    let rows = rows.ok_or_else(|| CliError::Answer("SELECT returned no rows".into()))?;
    let request = ConsumeRequest {
        topic_id: TOPIC.into(),
        start: Some(StartPosition::Earliest),
        limit: Some(MESSAGES_MAX),
        partition_id: Some(0),
        timeout_seconds: Some(0),
        ..ConsumeRequest::default()
    };
    let answer = people
        .agent
        .pinned_to(node)
        .consume_with(&request, &options)
        .await?;
    Ok(Copy {
        rows,
        messages: answer.body.messages,
    })
}

fn digest(copy: &Copy) -> Result<String, CliError> {
    let bytes = serde_json::to_vec(&(&copy.rows, &copy.messages))
        .map_err(|error| CliError::Answer(error.to_string()))?;
    Ok(Sha256::digest(&bytes)
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect())
}

/// Replays the messages and compares the result with the rows.
fn replay(copy: &Copy) -> Result<(), CliError> {
    let mut table: BTreeMap<String, Map<String, Value>> = BTreeMap::new();
    for (position, message) in (0_u64..).zip(&copy.messages) {
        expect(message.offset == position, || {
            format!("offset {} is missing", position)
        })?;
        let record = Record::try_from(message)
            .map_err(|error| CliError::Demo(format!("offset {position}: {error}")))?;
        let mut row: Map<String, Value> = serde_json::from_slice(&record.payload)
            .map_err(|error| CliError::Demo(format!("offset {position}: {error}")))?;
        row.retain(|column, _| COLUMNS.contains(&column.as_str()));
        let key = record.key.unwrap_or_default();
        let existed = match message.op {
            Op::Insert | Op::Update => table.insert(key, row),
            Op::Delete => table.remove(&key),
        };
        expect(existed.is_some() == (message.op != Op::Insert), || {
            format!(
                "offset {position}: {:?} does not match the previous messages",
                message.op
            )
        })?;
    }
    let rows: BTreeMap<String, Map<String, Value>> = copy
        .rows
        .iter()
        .map(|row| {
            let cells = COLUMNS
                .iter()
                .map(|name| (*name).to_owned())
                .zip(row.iter().cloned());
            (crate::cli::output::text(&row[0]), cells.collect())
        })
        .collect();
    expect(rows == table, || {
        format!(
            "the messages result in {} rows, but the table has {}",
            table.len(),
            rows.len()
        )
    })
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD;
    use serde_json::json;

    use super::*;

    fn message(offset: u64, op: Op, msg: &str) -> Message {
        let row = json!({
            "id": "a", "author": "user", "msg": msg, "attachment": null, "created": "t",
            "_table": "demo.messages", "_deleted": op == Op::Delete,
        });
        let message = json!({
            "topic_id": TOPIC, "partition_id": 0, "offset": offset, "key": "a", "timestamp_ms": 0,
            "payload": STANDARD.encode(row.to_string()), "user": "user_123", "op": op,
        });
        serde_json::from_value(message).unwrap()
    }

    fn row(msg: &str) -> Vec<Value> {
        vec![
            json!("a"),
            json!("user"),
            json!(msg),
            Value::Null,
            json!("t"),
        ]
    }

    #[test]
    fn matching_messages_and_rows_are_accepted() {
        let messages = vec![message(0, Op::Insert, "x"), message(1, Op::Update, "y")];
        replay(&Copy {
            rows: vec![row("y")],
            messages: messages.clone(),
        })
        .unwrap();
        let mut gone = messages;
        gone.push(message(2, Op::Delete, "y"));
        replay(&Copy {
            rows: Vec::new(),
            messages: gone,
        })
        .unwrap();
    }

    #[test]
    fn every_difference_is_found() {
        let insert = || message(0, Op::Insert, "x");
        let wrong = [
            // A message without a row, a row without a message, and different contents.
            (Vec::new(), vec![insert()]),
            (vec![row("x")], Vec::new()),
            (vec![row("z")], vec![insert()]),
            // A missing offset, a duplicate message, and an update of a row that was never
            // inserted.
            (vec![row("x")], vec![message(1, Op::Insert, "x")]),
            (vec![row("x")], vec![insert(), message(1, Op::Insert, "x")]),
            (vec![row("x")], vec![message(0, Op::Update, "x")]),
        ];
        for (rows, messages) in wrong {
            let text = format!("{rows:?} {messages:?}");
            assert!(replay(&Copy { rows, messages }).is_err(), "{text}");
        }
    }

    #[test]
    fn the_digest_covers_every_field() {
        let copy = |message: Message| Copy {
            rows: vec![row("x")],
            messages: vec![message],
        };
        let base = digest(&copy(message(0, Op::Insert, "x"))).unwrap();
        let mut other = message(0, Op::Insert, "x");
        other.timestamp_ms = 1;
        assert_ne!(digest(&copy(other)).unwrap(), base);
        let rows = Copy {
            rows: vec![row("y")],
            messages: vec![message(0, Op::Insert, "x")],
        };
        assert_ne!(digest(&rows).unwrap(), base);
    }
}
