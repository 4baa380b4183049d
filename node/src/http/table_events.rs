//! The text of the server-sent events of tables. If a stream has several subscriptions, the data of
//! each event has the `number` of its subscription.

use axum::body::Bytes;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::json;
use service::capacity::share::Share;
use service::live::{Column, Event, Events, Row};
use types::Error;

/// The text of events. Its memory counts until the connection has written it.
struct Encoded {
    text: String,
    _memory: Share<String>,
}

impl AsRef<[u8]> for Encoded {
    fn as_ref(&self) -> &[u8] {
        self.text.as_bytes()
    }
}

/// Returns the text of events.
pub fn encoded(events: Events, number: Option<usize>) -> Bytes {
    let (mut text, columns) = (String::new(), &*events.columns);
    for (at, event) in events.events.iter().enumerate() {
        let (name, position, data) = match event {
            Event::Reset(reason) => ("reset", None, json!({"reason": reason}).to_string()),
            Event::Ready { position, .. } => {
                let mut data = json!({"index": position.index});
                if !events.is_durable {
                    data["durable"] = false.into();
                }
                ("ready", Some(*position), data.to_string())
            }
            Event::Row(row) => ("row", None, row_data(row, columns)),
            Event::Insert(row) => ("insert", Some(row.version), row_data(row, columns)),
            Event::Update(_, row) => ("update", Some(row.version), row_data(row, columns)),
            Event::Delete(row, at) => ("delete", Some(*at), row_data(row, columns)),
        };
        text.extend(["event: ", name, "\n"]);
        if let Some(position) = position {
            text.extend(["id: ", &events.id(at, position).to_string(), "\n"]);
        }
        push_data(&mut text, &data, events.has_more(at), number);
    }
    Bytes::from_owner(Encoded {
        text,
        _memory: events.memory,
    })
}

fn row_data(row: &Row, columns: &[Column]) -> String {
    let mut fields = String::new();
    row.push_fields(&mut fields, columns, |_, column| column.is_selected);
    let (fields, key) = (
        fields.trim_end_matches(','),
        URL_SAFE_NO_PAD.encode(&row.id),
    );
    format!(r#"{{"row":{{{fields}}},"key":"{key}"}}"#)
}

/// Returns the text of an event `error`.
pub fn error_event(error: &Error, number: Option<usize>) -> Bytes {
    // Serialization cannot fail, because the type has only plain fields and string keys.
    let data = serde_json::to_string(&api::error::topic_error(error)).unwrap_or_default();
    let mut text = "event: error\n".to_owned();
    push_data(&mut text, &data, false, number);
    text.into()
}

/// Ends an event with its data: the fields of a JSON object that is not empty, and the given ones.
fn push_data(text: &mut String, object: &str, has_more: bool, number: Option<usize>) {
    // JSON has its line breaks escaped, so the data is one line.
    text.extend(["data: ", object.strip_suffix('}').unwrap_or(object)]);
    if has_more {
        text.push_str(r#","more":true"#);
    }
    if let Some(number) = number {
        text.extend([r#","subscription":"#, &number.to_string()]);
    }
    text.push_str("}\n\n");
}
