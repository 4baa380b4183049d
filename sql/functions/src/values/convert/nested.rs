//! Converts Arrow's lists, structs and maps to JSON.

use datafusion::arrow::array::{Array, ArrayRef, AsArray};
use datafusion::arrow::datatypes::DataType as ArrowType;
use datafusion::common::{Result, exec_err};
use types::cell::{JsonStyle, push_json_string, to_text, write_json};
use types::value::Value;

use super::{is_nested, natural_type, to_values};

/// Returns the JSON of each element of an array.
pub(super) fn nested_values(array: &ArrayRef) -> Result<Vec<Value>> {
    (0..array.len())
        .map(|row| {
            if array.is_null(row) {
                return Ok(Value::Null);
            }
            let mut json = String::new();
            write_nested(array, row, &mut json)?;
            Ok(Value::Json(json))
        })
        .collect()
}

/// Appends one element of an array to `out` as JSON. The recursion is as deep as the type of the
/// array, which the parser limits.
fn write_nested(array: &ArrayRef, row: usize, out: &mut String) -> Result<()> {
    if array.is_null(row) {
        out.push_str("null");
        return Ok(());
    }
    match array.data_type() {
        ArrowType::List(_) => write_list(&array.as_list::<i32>().value(row), out),
        ArrowType::LargeList(_) => write_list(&array.as_list::<i64>().value(row), out),
        ArrowType::FixedSizeList(..) => write_list(&array.as_fixed_size_list().value(row), out),
        ArrowType::Struct(fields) => {
            let columns = array.as_struct().columns();
            let names = fields.iter().enumerate();
            let names = names.map(|(at, field)| member_name(at, field.name()));
            write_object(names.zip(columns), row, out)
        }
        ArrowType::Map(..) => {
            let entries = array.as_map().value(row);
            let keys = entries.column(0);
            let names = to_values(keys, natural_type(keys.data_type()))?;
            out.push('{');
            for (at, name) in names.iter().enumerate() {
                write_name(at, &to_text(name), out);
                write_nested(entries.column(1), at, out)?;
            }
            out.push('}');
            Ok(())
        }
        other if is_nested(other) => exec_err!("cannot convert type {other} to json"),
        flat => {
            let values = to_values(&array.slice(row, 1), natural_type(flat))?;
            write_json(
                values.first().unwrap_or(&Value::Null),
                JsonStyle::Payload,
                out,
            );
            Ok(())
        }
    }
}

fn write_list(items: &ArrayRef, out: &mut String) -> Result<()> {
    out.push('[');
    for at in 0..items.len() {
        if at > 0 {
            out.push(',');
        }
        write_nested(items, at, out)?;
    }
    out.push(']');
    Ok(())
}

fn write_object<'a>(
    members: impl Iterator<Item = (String, &'a ArrayRef)>,
    row: usize,
    out: &mut String,
) -> Result<()> {
    out.push('{');
    for (at, (name, values)) in members.enumerate() {
        write_name(at, &name, out);
        write_nested(values, row, out)?;
    }
    out.push('}');
    Ok(())
}

/// Returns the name of a struct's member. The values of `ROW(a, b)` are called f1 and f2, as in
/// PostgreSQL. DataFusion calls them c0 and c1.
pub fn member_name(at: usize, name: &str) -> String {
    match name == format!("c{at}") {
        true => format!("f{}", at + 1),
        false => name.to_owned(),
    }
}

fn write_name(at: usize, name: &str, out: &mut String) {
    if at > 0 {
        out.push(',');
    }
    push_json_string(out, name);
    out.push(':');
}
