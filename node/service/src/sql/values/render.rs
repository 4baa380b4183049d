//! Converts the planner's answers to results, and results to the form that is stored.

use api::encoded::{self, EncodedJson, EncodedSchema};
use api::results::{Cells, DataType, EncodedResult, SchemaField};
use sql::Columns;
use sql::{Answer, ResultColumn, Rows};
use types::cell::{JsonStyle, padded, push_json_string, write_json};
use types::value::Value;
use types::{Error, ErrorCode, Result, SqlState, limits};

use crate::requests::call::usual_bytes;

/// Separates stored results. JSON text never contains it.
const SEPARATOR: &str = "\u{1e}";

/// Returns the result for an answer, with its rows as JSON. Returns SQL_EXECUTION_ERROR if they and
/// their columns need more than `room` bytes.
pub fn result(answer: &Answer, tag: &str, as_user: &str, room: usize) -> Result<EncodedResult> {
    let mut result = EncodedResult {
        tag: Some(tag.to_owned()),
        as_user: Some(as_user.to_owned()),
        ..EncodedResult::default()
    };
    let rows = match answer {
        Answer::Rows(rows) => {
            result.row_count = rows.rows.len() as u64;
            Some(rows)
        }
        Answer::Done {
            message,
            row_count,
            returning,
            notices,
            levels,
        } => {
            (result.row_count, result.message) = (*row_count, Some(message.clone()));
            result.notices.clone_from(notices);
            result.notice_levels.clone_from(levels);
            returning.as_ref()
        }
    };
    if let Some(rows) = rows {
        let schema = encoded_schema(&rows.columns);
        let json = rows_json(rows, room.saturating_sub(schema.json().len()))?;
        (result.schema, result.rows) = (Some(schema), Some(EncodedJson::new(json).into()));
    }
    Ok(result)
}

/// Returns the result of a query, with its rows as values.
pub fn values(Rows { columns, rows }: Rows) -> EncodedResult {
    EncodedResult {
        schema: Some(encoded_schema(&columns)),
        row_count: rows.len() as u64,
        rows: Some(Cells::Values(
            columns.iter().map(|of| of.data_type).collect(),
            rows,
        )),
        ..EncodedResult::default()
    }
}

fn encoded_schema(columns: &Columns) -> EncodedSchema {
    columns.encoded(|columns| schema(columns).into())
}

/// Returns results as they are stored with an idempotency key. Each lacks its closing brace,
/// as in the records of earlier releases.
pub fn stored(results: &[EncodedResult]) -> String {
    let mut json = Vec::with_capacity(results.iter().map(usual_bytes).sum());
    for (at, result) in results.iter().enumerate() {
        if at > 0 {
            json.extend_from_slice(SEPARATOR.as_bytes());
        }
        let start = json.len();
        // Only rows that are values cannot be serialized, and no write returns those.
        let is_written = encoded::to_writer(&mut json, result).is_ok();
        json.truncate(if is_written { json.len() - 1 } else { start });
    }
    String::from_utf8(json).unwrap_or_default()
}

/// Reads the text of [`stored`].
pub fn from_stored(text: &str) -> Result<Vec<EncodedResult>> {
    let read = |unclosed| serde_json::from_str(&format!("{unclosed}}}")).map_err(malformed);
    text.split(SEPARATOR).map(read).collect()
}

fn malformed(error: serde_json::Error) -> Error {
    Error::new(
        ErrorCode::InternalError,
        format!("a result is malformed: {error}"),
    )
}

/// Returns the description of columns for a response.
pub fn schema(columns: &[ResultColumn]) -> Vec<SchemaField> {
    let field = |(index, column): (u32, &ResultColumn)| SchemaField {
        name: column.name.clone(),
        data_type: match DataType::of(column.data_type) {
            DataType::Double if column.is_float => DataType::Float,
            other => other,
        },
        index,
        flags: column.flags.iter().map(|flag| (*flag).to_owned()).collect(),
        pg_type: column.pg_type,
        pg_modifier: column.pg_modifier(),
        pg_fields: Vec::new(),
    };
    (0..).zip(columns).map(field).collect()
}

/// Gives the columns of a result their exact types, see [`ResultColumn::exact`].
pub fn make_exact(result: &mut EncodedResult, columns: &[ResultColumn]) {
    if columns.iter().all(|column| column.exact.is_none()) {
        return;
    }
    let mut fields = schema(columns);
    for (field, column) in fields.iter_mut().zip(columns) {
        (field.pg_type, field.pg_fields) = column.shown_type(true);
    }
    result.schema = Some(fields.into());
}

fn rows_json(rows: &Rows, room: usize) -> Result<String> {
    /// Room for a number, a time, or the quotes around a text.
    const CELL_BYTES: usize = 32;
    let first = rows.rows.first().into_iter().flatten();
    let mut json = String::with_capacity(
        2 + first
            .map(|value| CELL_BYTES + value.text_bytes())
            .sum::<usize>()
            .min(room),
    );
    let out = &mut json;
    out.push('[');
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
    Ok(json)
}

fn too_large() -> Error {
    let most = limits::RESULT_MAX_BYTES;
    SqlState::LimitExceeded.failed(format!(
        "the result is larger than {most} bytes; add a LIMIT"
    ))
}

#[cfg(test)]
mod tests {
    use types::value::DataType;

    use super::*;

    #[test]
    fn the_stored_text_is_that_of_f516a101() {
        let mut id = ResultColumn::new("id", DataType::Text).with_char_length(Some(3));
        id.flags = vec!["pk", "nn"];
        let price = ResultColumn::new(
            "d",
            DataType::Decimal {
                precision: 5,
                scale: 2,
            },
        );
        let row = vec![
            Value::Text("ä\"".into()),
            Value::Decimal {
                unscaled: -105,
                scale: 2,
            },
        ];
        let rows = Rows {
            columns: vec![id, price].into(),
            rows: vec![row, vec![Value::Null; 2]],
        };
        let answers = [
            Answer::changed("m".into(), 2, Some(rows)),
            Answer::done("DO"),
        ];
        let text = concat!(
            r#"{"schema":[{"name":"id","data_type":"Text","index":0,"flags":["pk","nn"],"#,
            r#""pg_type":1042,"pg_modifier":7},{"name":"d","data_type":{"Decimal":"#,
            r#"{"precision":5,"scale":2}},"index":1}],"rows":[["ä\" ","-1.05"],[null,null]],"#,
            r#""row_count":2,"message":"m","tag":"T","as_user":"ann""#,
            "\u{1e}",
            r#"{"row_count":0,"message":"DO","tag":"T","as_user":"ann""#,
        );
        let results = answers.map(|answer| result(&answer, "T", "ann", 1_000).unwrap());
        assert_eq!(stored(&results), text);
        assert_eq!(stored(&from_stored(text).unwrap()), text);
    }

    #[test]
    fn results_that_are_too_large_are_refused() {
        let rows = |text: String, char_length: Option<u32>, count: usize| {
            let column = ResultColumn::new("v", DataType::Text);
            Answer::Rows(Rows {
                columns: vec![column.with_char_length(char_length)].into(),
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
}
