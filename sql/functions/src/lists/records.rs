//! Rows as PostgreSQL shows them: `(1,"a b",)`. Arrow calls them structs.

use std::collections::HashMap;
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, StringArray};
use datafusion::arrow::datatypes::{DataType as ArrowType, Field, FieldRef};
use datafusion::common::{Result, ScalarValue, internal_err};
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    Volatility,
};
use sql_catalog::work;
use types::SqlState;
use types::value::Value;

use super::mixed_rows;
use crate::bounded;
use crate::errors::external;
use crate::function_named;
use crate::values::convert::{self, RECORD, TYPE_KEY};
use crate::values::{array_text, lists};

/// Returns true for the type of rows and of arrays of rows.
pub fn is_record(of: &ArrowType) -> bool {
    match of {
        ArrowType::Struct(_) => true,
        ArrowType::List(item) => matches!(item.data_type(), ArrowType::Struct(_)),
        _ => false,
    }
}

/// Returns the text of a row or of an array of rows.
pub fn record_text(record: Expr) -> Expr {
    let function = ScalarUDF::new_from_impl(RecordText {
        signature: Signature::any(1, Volatility::Immutable),
    });
    Expr::ScalarFunction(ScalarFunction::new_udf(Arc::new(function), vec![record]))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct RecordText {
    signature: Signature,
}

impl ScalarUDFImpl for RecordText {
    function_named!("record_text");

    fn return_type(&self, _given: &[ArrowType]) -> Result<ArrowType> {
        Ok(ArrowType::Utf8)
    }

    fn return_field_from_args(&self, _args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        let metadata = HashMap::from([(TYPE_KEY.to_owned(), RECORD.to_owned())]);
        let field = Field::new(self.name(), ArrowType::Utf8, true);
        Ok(Arc::new(field.with_metadata(metadata)))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let ([records], [field]) = (args.args.as_slice(), args.arg_fields.as_slice()) else {
            return internal_err!("{} takes exactly one argument", self.name());
        };
        let is_constant = matches!(records, ColumnarValue::Scalar(_));
        let records = records.to_array(if is_constant { 1 } else { args.number_rows })?;
        let texts = (0..records.len()).map(|row| text(&records, field, row));
        let texts: ArrayRef = Arc::new(texts.collect::<Result<StringArray>>()?);
        Ok(match is_constant {
            true => ColumnarValue::Scalar(ScalarValue::try_from_array(&texts, 0)?),
            false => ColumnarValue::Array(texts),
        })
    }
}

/// Returns the text of one element of an array, or `None` for NULL. The recursion is as deep as the
/// type of the array, which the parser limits.
pub(super) fn text(array: &ArrayRef, field: &Field, row: usize) -> Result<Option<String>> {
    if array.is_null(row) {
        return Ok(None);
    }
    match (field.data_type(), array.data_type()) {
        (ArrowType::Struct(fields), _) if fields.iter().any(|of| mixed_rows::is_reordered(of)) => {
            Err(mixed_rows::reordered())
        }
        (ArrowType::Struct(fields), ArrowType::Struct(_)) => {
            let columns = array.as_struct().columns();
            let mut out = String::from("(");
            for (at, (field, column)) in fields.iter().zip(columns).enumerate() {
                out.push_str(if at > 0 { "," } else { "" });
                if let Some(value) = text(column, field, row)? {
                    // Each level of rows and arrays can double the length, because of the quotes.
                    let most = bounded::check_size((out.len() + 2 * value.len()) as u64)?;
                    work::allocate(most).map_err(external)?;
                    push_value(&mut out, &value);
                }
            }
            out.push(')');
            Ok(Some(out))
        }
        (ArrowType::List(_), _) if lists::element_of(field).is_some() => {
            match convert::shown_values(&array.slice(row, 1), field)?.first() {
                Some(Value::Array(all)) => array_text::to_text(all).map(Some).map_err(external),
                _ => Ok(None),
            }
        }
        (ArrowType::List(item), ArrowType::List(_))
            if !matches!(item.data_type(), ArrowType::List(_)) =>
        {
            let items = array.as_list::<i32>().value(row);
            let texts = (0..items.len()).map(|at| text(&items, item, at));
            let texts: Vec<Option<String>> = texts.collect::<Result<_>>()?;
            Ok(Some(array_text::literal(
                texts.iter().map(Option::as_deref),
            )))
        }
        (_, nested) if nested.is_nested() => Err(external(SqlState::Unsupported.failed(format!(
            "a row with values of type {nested} is not supported as a result"
        )))),
        _ => {
            let values = convert::shown_values(&array.slice(row, 1), field)?;
            match values.first() {
                Some(value) => array_text::element(value).map_err(external),
                None => Ok(None),
            }
        }
    }
}

/// Appends a value of a row, in quotes if it needs them. An empty text needs them, because NULL has
/// no text.
fn push_value(out: &mut String, value: &str) {
    let is_special = |c: char| matches!(c, '"' | '\\' | '(' | ')' | ',') || c.is_ascii_whitespace();
    if !value.is_empty() && !value.contains(is_special) {
        return out.push_str(value);
    }
    out.push('"');
    for c in value.chars() {
        if matches!(c, '"' | '\\') {
            out.push(c);
        }
        out.push(c);
    }
    out.push('"');
}
