//! Writes results as JSON, straight into the response.

use std::fmt::Write;

use sql::{Answer, Rows};
use types::cell::{JsonStyle, padded, push_json_string, write_json};
use types::ids::LogIndex;
use types::value::{DataType, Value};
use types::{Error, Result, SqlState, limits};

/// Follows the [`result`] of a COMMIT that has rolled back instead.
pub const ROLLED_BACK: &str = ",\"rolled_back\":true";
/// Follows the [`result`] that stands for one that was too large to be stored.
pub const RESULT_LOST: &str = ",\"result_lost\":true";

/// Returns the JSON object of a result without its closing brace, so that a receipt can follow.
/// Returns SQL_EXECUTION_ERROR if the object is larger than `room`, in bytes.
pub fn result(answer: &Answer, tag: &str, as_user: &str, room: usize) -> Result<String> {
    let mut out = String::with_capacity(128);
    match answer {
        Answer::Rows(rows) => {
            out.push('{');
            push_rows(&mut out, rows, room)?;
            write_to(&mut out, format_args!(",\"row_count\":{}", rows.rows.len()));
        }
        Answer::Done {
            message,
            row_count,
            returning,
            notices,
        } => {
            out.push('{');
            if let Some(rows) = returning {
                push_rows(&mut out, rows, room)?;
                out.push(',');
            }
            write_to(
                &mut out,
                format_args!("\"row_count\":{row_count},\"message\":"),
            );
            push_json_string(&mut out, message);
            if !notices.is_empty() {
                write_to(
                    &mut out,
                    format_args!(",\"notices\":{}", serde_json::json!(notices)),
                );
            }
        }
    }
    write_to(&mut out, format_args!(",\"tag\":\"{tag}\",\"as_user\":"));
    push_json_string(&mut out, as_user);
    Ok(out)
}

/// Consecutive messages of one partition.
pub struct ReceiptRange {
    /// The topic's name: `namespace.name`.
    pub topic: String,
    /// The partition.
    pub partition: u32,
    /// Offset of the first message.
    pub first_offset: u64,
    /// Number of messages.
    pub count: u64,
}

/// Returns the receipt of a write.
pub fn receipt(index: LogIndex, messages: &[ReceiptRange]) -> String {
    let mut out = String::with_capacity(96);
    write_to(&mut out, format_args!("{{\"index\":{index},\"messages\":["));
    for (i, range) in messages.iter().enumerate() {
        if i > 0 {
            out.push(',');
        }
        out.push_str("{\"topic_id\":");
        push_json_string(&mut out, &range.topic);
        let ReceiptRange {
            partition,
            first_offset,
            count,
            ..
        } = range;
        write_to(
            &mut out,
            format_args!(
                ",\"partition_id\":{partition},\"first_offset\":{first_offset},\"count\":{count}}}"
            ),
        );
    }
    out.push_str("]}");
    out
}

/// Returns the whole response.
pub fn response<'a>(
    results: impl IntoIterator<Item = (&'a str, Option<&'a str>)>,
    took_ms: f64,
) -> String {
    let mut out = String::from("{\"status\":\"success\",\"results\":[");
    for (i, (json, receipt)) in results.into_iter().enumerate() {
        if i > 0 {
            out.push(',');
        }
        out.push_str(json);
        if let Some(receipt) = receipt {
            out.push_str(",\"receipt\":");
            out.push_str(receipt);
        }
        out.push('}');
    }
    write_to(&mut out, format_args!("],\"took\":{took_ms:.3}}}"));
    out
}

fn push_rows(out: &mut String, rows: &Rows, room: usize) -> Result<()> {
    out.push_str("\"schema\":[");
    for (i, column) in rows.columns.iter().enumerate() {
        if i > 0 {
            out.push(',');
        }
        out.push_str("{\"name\":");
        push_json_string(out, &column.name);
        out.push_str(",\"data_type\":");
        push_data_type(out, column.data_type, column.is_float);
        write_to(out, format_args!(",\"index\":{i}"));
        if !column.flags.is_empty() {
            write_to(
                out,
                format_args!(",\"flags\":[\"{}\"]", column.flags.join("\",\"")),
            );
        }
        if let Some(pg_type) = column.pg_type {
            write_to(out, format_args!(",\"pg_type\":{pg_type}"));
        }
        if let Some(modifier) = column.pg_modifier() {
            write_to(out, format_args!(",\"pg_modifier\":{modifier}"));
        }
        out.push('}');
    }
    out.push_str("],\"rows\":[");
    for (i, row) in rows.rows.iter().enumerate() {
        if i > 0 {
            out.push(',');
        }
        out.push('[');
        for (j, (value, column)) in row.iter().zip(&rows.columns).enumerate() {
            if j > 0 {
                out.push(',');
            }
            match (value, column.char_length) {
                (Value::Text(text), Some(length)) => push_json_string(out, &padded(text, length)),
                _ => write_json(value, JsonStyle::Cell, out),
            }
            // Check this after every value, because a short text of type CHAR can become long: it
            // is padded with blanks.
            if out.len() > room {
                return Err(too_large());
            }
        }
        out.push(']');
    }
    out.push(']');
    Ok(())
}

fn too_large() -> Error {
    let most = limits::RESULT_MAX_BYTES;
    SqlState::LimitExceeded.failed(format!(
        "the result is larger than {most} bytes; add a LIMIT"
    ))
}

fn push_data_type(out: &mut String, data_type: DataType, is_float: bool) {
    match data_type {
        DataType::Decimal { precision, scale } => write_to(
            out,
            format_args!("{{\"Decimal\":{{\"precision\":{precision},\"scale\":{scale}}}}}"),
        ),
        DataType::Double if is_float => out.push_str("\"Float\""),
        _ => write_to(out, format_args!("\"{}\"", data_type.name().api)),
    }
}

fn write_to(out: &mut String, text: std::fmt::Arguments<'_>) {
    if out.write_fmt(text).is_err() {
        unreachable!("writing to a String cannot fail");
    }
}

#[cfg(test)]
mod tests {
    use sql::ResultColumn;
    use types::ErrorCode;

    use super::*;

    fn parse(json: &str) -> api::SqlResponse {
        serde_json::from_str(json).expect("is a SQL response")
    }

    #[test]
    fn rendered_rows_can_be_parsed_as_a_response() {
        let rows = Rows {
            columns: vec![
                ResultColumn {
                    name: "id".into(),
                    data_type: DataType::Text,
                    is_float: false,
                    flags: vec!["pk", "nn"],
                    pg_type: Some(25),
                    enum_type: None,
                    char_length: None,
                    is_record: false,
                },
                ResultColumn::new(
                    "d",
                    DataType::Decimal {
                        precision: 5,
                        scale: 2,
                    },
                ),
            ],
            rows: vec![vec![
                Value::Text("a\"b".into()),
                Value::Decimal {
                    unscaled: -105,
                    scale: 2,
                },
            ]],
        };
        let answer = Answer::Rows(rows);
        let json = result(&answer, "SELECT", "alice", limits::RESULT_MAX_BYTES).expect("renders");
        let response = parse(&response([(json.as_str(), None)], 1.25));
        let set = &response.results[0];
        assert_eq!(set.schema[0].flags, ["pk", "nn"]);
        assert_eq!(set.schema[0].pg_type, Some(25));
        assert_eq!(set.schema[1].pg_type, None);
        assert_eq!(
            set.schema[1].data_type,
            api::sql::DataType::Decimal {
                precision: 5,
                scale: 2
            }
        );
        assert_eq!(set.rows, Some(vec![vec!["a\"b".into(), "-1.05".into()]]));
        assert_eq!((set.row_count, set.as_user.as_deref()), (1, Some("alice")));
    }

    #[test]
    fn results_that_are_too_large_are_refused() {
        let rows = |text: String, char_length: Option<u32>, count: usize| {
            let column = ResultColumn::new("v", DataType::Text);
            Answer::Rows(Rows {
                columns: vec![column.with_char_length(char_length)],
                rows: vec![vec![Value::Text(text)]; count],
            })
        };
        for (text, char_length) in [("x".repeat(100), None), ("x".to_owned(), Some(100))] {
            let few = rows(text.clone(), char_length, 3);
            assert!(result(&few, "SELECT", "alice", 500).is_ok());
            let many = rows(text, char_length, 9);
            let error = result(&many, "SELECT", "alice", 500).expect_err("too large");
            assert_eq!(error.code, ErrorCode::SqlExecutionError);
        }
    }

    #[test]
    fn texts_of_type_char_are_padded_with_blanks() {
        let column = ResultColumn::new("c", DataType::Text).with_char_length(Some(3));
        let rows = Rows {
            columns: vec![column],
            rows: vec![vec![Value::Text("ä".into())], vec![Value::Null]],
        };
        let json = result(
            &Answer::Rows(rows),
            "SELECT",
            "alice",
            limits::RESULT_MAX_BYTES,
        );
        let response = parse(&response([(json.expect("renders").as_str(), None)], 1.0));
        let set = &response.results[0];
        assert_eq!(set.schema[0].pg_type, Some(1042));
        assert_eq!(set.schema[0].pg_modifier, Some(7));
        let rows = vec![vec!["ä  ".into()], vec![serde_json::Value::Null]];
        assert_eq!(set.rows, Some(rows));
    }

    #[test]
    fn a_receipt_follows_the_result() {
        let answer = Answer::changed("Inserted 1 row(s)".into(), 1, None);
        let json = result(&answer, "SELECT", "bob", limits::RESULT_MAX_BYTES).expect("renders");
        let range = ReceiptRange {
            topic: "demo.e".into(),
            partition: 2,
            first_offset: 7,
            count: 1,
        };
        let receipt = receipt(9, &[range]);
        let response = parse(&response([(json.as_str(), Some(receipt.as_str()))], 0.5));
        let receipt = response.results[0].receipt.as_ref().expect("has a receipt");
        assert_eq!((receipt.index, receipt.messages[0].first_offset), (9, 7));
        assert_eq!(
            response.results[0].message.as_deref(),
            Some("Inserted 1 row(s)")
        );
    }
}
