//! The JSON messages of the WebSocket.

use serde::Deserialize;
use serde_json::{Value, json};
use service::live::{Column, Event, Row};
use types::ids::Version;
use types::value::DataType;

/// Bits of `_seq` for the number of a change in its log entry. Later changes of a large
/// transaction share the highest number, so a client that resumes there gets them again.
const ORDINAL_BITS: u32 = 20;
const ORDINAL_MAX: u32 = (1 << ORDINAL_BITS) - 1;

/// A message of the client.
#[derive(Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum Request {
    Authenticate { token: String },
    Subscribe { subscription: Wanted },
    NextBatch { subscription_id: String },
    Unsubscribe { subscription_id: String },
    Ping,
}

/// A subscription, as the client asks for it.
#[derive(Deserialize)]
pub struct Wanted {
    pub id: String,
    pub sql: String,
    pub options: Option<Options>,
}

/// The first rows of a subscription.
#[derive(Deserialize)]
pub struct Options {
    pub batch_size: Option<usize>,
    pub last_rows: Option<usize>,
    /// A `_seq`, as a number or as a string.
    #[serde(alias = "from_seq_id")]
    pub from: Option<Value>,
}

/// The place of a batch among the first rows.
#[derive(Clone, Copy)]
pub struct BatchControl {
    pub number: u32,
    pub has_more: bool,
    pub last: Option<Version>,
}

/// Returns the `_seq` of a position, or none if its log index is too large for one.
pub fn seq(position: Version) -> Option<i64> {
    let first = i64::try_from(position.index)
        .ok()?
        .checked_mul(1 << ORDINAL_BITS)?;
    Some(first + i64::from(position.ordinal.min(ORDINAL_MAX)))
}

/// Returns the position of a `_seq`, or none if the value is not one.
pub fn position(seq: &Value) -> Option<Version> {
    let seq = seq.as_u64().or_else(|| seq.as_str()?.parse().ok())?;
    Some(Version {
        index: seq >> ORDINAL_BITS,
        ordinal: u32::try_from(seq & u64::from(ORDINAL_MAX)).ok()?,
    })
}

pub fn auth_success(user: &Value, role: &Value) -> String {
    let protocol = json!({"serialization": "json", "compression": "none"});
    json!({"type": "auth_success", "user": user, "role": role, "protocol": protocol}).to_string()
}

pub fn auth_error(message: &str) -> String {
    json!({"type": "auth_error", "message": message}).to_string()
}

pub fn error(id: &str, code: &str, message: &str) -> String {
    json!({"type": "error", "subscription_id": id, "code": code, "message": message}).to_string()
}

impl BatchControl {
    fn json(self) -> Value {
        let status = match (self.has_more, self.number) {
            (false, _) => "ready",
            (true, 0) => "loading",
            (true, _) => "loading_batch",
        };
        let mut control =
            json!({"batch_num": self.number, "has_more": self.has_more, "status": status});
        if let Some(last) = self.last.and_then(seq) {
            control["last_seq_id"] = last.into();
        }
        control
    }
}

pub fn ack(id: &str, control: BatchControl, columns: &[Column]) -> String {
    let field = |(index, column): (usize, &Column)| {
        let name: Value = serde_json::from_str(&column.json_name).unwrap_or_default();
        let mut field = json!({"name": name, "data_type": data_type(column), "index": index});
        match (column.is_key, column.is_nullable) {
            (true, _) => field["flags"] = json!(["pk", "nn"]),
            (false, false) => field["flags"] = json!(["nn"]),
            (false, true) => {}
        }
        field
    };
    let selected = columns.iter().filter(|column| is_shown(column));
    let mut schema: Vec<Value> = selected.enumerate().map(field).collect();
    schema.push(json!({"name": "_seq", "data_type": "BigInt", "index": schema.len()}));
    let ack = json!({
        "type": "subscription_ack", "subscription_id": id, "total_rows": 0,
        "batch_control": control.json(), "schema": schema,
    });
    ack.to_string()
}

/// Returns the type of a column. The clients fail on types that KalamDB does not have.
fn data_type(column: &Column) -> Value {
    match column.data_type {
        DataType::Decimal { precision, scale } => {
            json!({"Decimal": {"precision": precision, "scale": scale}})
        }
        DataType::Array(_) => "Json".into(),
        DataType::Enum | DataType::Numeric(_) | DataType::Interval | DataType::Opaque(_) => {
            "Text".into()
        }
        other => other.name().api.into(),
    }
}

/// Returns a batch of first rows. `rows` are their objects, each followed by a comma.
pub fn batch(id: &str, control: BatchControl, rows: &str) -> String {
    let (id, control, rows) = (json!(id), control.json(), rows.trim_end_matches(','));
    format!(
        r#"{{"type":"initial_data_batch","subscription_id":{id},"rows":[{rows}],"batch_control":{control}}}"#
    )
}

/// Returns the object of a row with its selected columns, and `at` as its `_seq`.
pub fn row(row: &Row, columns: &[Column], at: Version) -> String {
    object(row, columns, at, |_, column| column.is_selected)
}

/// Returns the message of an event, or none if it is no change.
pub fn change(id: &str, event: &Event, columns: &[Column]) -> Option<String> {
    let fields = match event {
        Event::Insert(new) => format!(r#""insert","rows":[{}]"#, row(new, columns, new.version)),
        Event::Delete(old, at) => format!(r#""delete","old_values":[{}]"#, row(old, columns, *at)),
        Event::Update(old, new) => {
            let is_set = |at: usize, column: &Column| column.is_key || new.cells[at] != "null";
            let differs =
                |at: usize, column: &Column| column.is_key || old.cells[at] != new.cells[at];
            let rows = object(new, columns, new.version, is_set);
            let old = object(old, columns, old.version, differs);
            format!(r#""update","rows":[{rows}],"old_values":[{old}]"#)
        }
        Event::Reset(_) | Event::Row(_) | Event::Ready { .. } => return None,
    };
    Some(change_with(id, &fields))
}

/// Returns one message for several inserts, or none if an event is something else.
pub fn inserts(id: &str, events: &[Event], columns: &[Column]) -> Option<String> {
    let rows = events.iter().map(|event| match event {
        Event::Insert(new) => Some(row(new, columns, new.version)),
        _ => None,
    });
    let rows = rows.collect::<Option<Vec<_>>>()?.join(",");
    Some(change_with(id, &format!(r#""insert","rows":[{rows}]"#)))
}

fn change_with(id: &str, fields: &str) -> String {
    let id = json!(id);
    format!(r#"{{"type":"change","subscription_id":{id},"change_type":{fields}}}"#)
}

fn object(
    row: &Row,
    columns: &[Column],
    at: Version,
    is_wanted: impl Fn(usize, &Column) -> bool,
) -> String {
    let mut fields = String::new();
    let is_wanted = |at, column: &Column| is_wanted(at, column) && !is_seq(column);
    row.push_fields(&mut fields, columns, is_wanted);
    format!(r#"{{{fields}"_seq":"{}"}}"#, seq(at).unwrap_or(i64::MAX))
}

fn is_shown(column: &Column) -> bool {
    column.is_selected && !is_seq(column)
}

/// Returns true for a column of the table that the protocol's `_seq` hides.
fn is_seq(column: &Column) -> bool {
    column.json_name == r#""_seq""#
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn a_seq_keeps_the_order_of_positions() {
        let at = |index, ordinal| Version { index, ordinal };
        let positions = [at(1, 0), at(1, 70_000), at(2, 0), at(1 << 42, 5)];
        let seqs = positions.map(|position| seq(position).unwrap());
        assert!(seqs.is_sorted());
        for (seq, expected) in seqs.into_iter().zip(positions) {
            assert_eq!(position(&json!(seq)), Some(expected));
            assert_eq!(position(&json!(seq.to_string())), Some(expected));
        }
        assert_eq!(seq(at(1 << 43, 0)), None);
        assert_eq!(position(&json!(-1)), None);
        assert_eq!(seq(at(1, u32::MAX)), seq(at(1, ORDINAL_MAX)));
    }
}
