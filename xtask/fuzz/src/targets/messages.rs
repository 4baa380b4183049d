//! Decodes topic messages and renders their payloads.

use storage::keys;

use topics::message::{self, Message};
use topics::render::{Definitions, RENDERER_VERSION, Renderer};
use types::ids::Version;
use types::row;
use types::schema::{PayloadMode, RowOp};
use types::value::Value;

use super::sql;

/// Size of a message's checksum, in bytes.
const CRC_BYTES: usize = 4;

/// Adds a valid checksum to the input and decodes it as a message. Creating the JSON payload must
/// succeed or return an error.
pub fn run(data: &[u8]) {
    let key = keys::topics::message(1, 0, 7);
    let mut stored = data.to_vec();
    let checked = [&key[..], data].concat();
    stored.extend_from_slice(&crc32fast::hash(&checked).to_be_bytes());
    drop(message::decode(&key, data));
    let Ok(message) = message::decode(&key, &stored) else {
        return;
    };
    let written = message.encode(&key);
    assert_eq!(message::decode(&key, &written).unwrap(), message);
    let state = sql::with_database(|database| database.state.clone());
    let definitions = Definitions::default();
    if let Ok(payload) = Renderer::new(&*state, &definitions).payload(&message) {
        let shown = serde_json::from_str::<serde_json::Value>(&payload);
        let is_object = shown.is_ok_and(|shown| shown.is_object());
        // A published message has no table, and can be any text.
        let is_row = message.table_id != types::command::NO_TABLE;
        assert!(is_object || !is_row || !holds_json(&message), "{payload}");
    }
}

/// Returns true if all JSON and FILE values in the message are valid JSON. In real messages they
/// always are, because they are checked when a row is written.
fn holds_json(message: &Message<'_>) -> bool {
    let images = [message.before, message.after].into_iter().flatten();
    let mut fields = images.filter_map(|image| row::decode(image).ok()).flatten();
    fields.all(|(_, value)| is_json(&value))
}

fn is_json(value: &Value) -> bool {
    match value {
        Value::Json(text) | Value::File(text) => {
            serde_json::from_str::<serde_json::Value>(text).is_ok()
        }
        Value::Array(elements) => elements.iter().all(is_json),
        _ => true,
    }
}

pub fn seeds() -> Vec<Vec<u8>> {
    let values = [
        Value::Text("a".into()),
        Value::Int(1),
        Value::Text("\u{1}\"".into()),
    ];
    let row = row::encode(1, (1..).zip(&values));
    let other = row::encode(1, (1..).zip(&values[..2]));
    let key = keys::topics::message(1, 0, 7);
    let mut seeds = Vec::new();
    for (op, payload) in [
        (RowOp::Insert, PayloadMode::Full),
        (RowOp::Update, PayloadMode::Diff),
        (RowOp::Delete, PayloadMode::Key),
    ] {
        let message = Message {
            renderer: RENDERER_VERSION,
            op,
            payload,
            version: Version {
                index: 3,
                ordinal: 1,
            },
            wall_time: 1_000,
            table_id: 1,
            user: "ann",
            key: "a",
            before: (op != RowOp::Insert).then_some(&other[..]),
            after: (op != RowOp::Delete).then_some(&row[..]),
            chain: 5,
            notes: &[],
        };
        let mut stored = message.encode(&key);
        stored.truncate(stored.len() - CRC_BYTES);
        seeds.push(stored);
    }
    seeds
}
