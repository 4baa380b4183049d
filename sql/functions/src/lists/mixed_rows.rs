//! Lets rows share a column although a field is JSON or a CHAR(n) in only some of them.
//!
//! In PostgreSQL each row has its own types, but an Arrow array has one. Such a field therefore
//! becomes its text in all rows, which then look as in PostgreSQL.

use std::collections::HashMap;
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, ListArray, StringArray, StructArray};
use datafusion::arrow::datatypes::{DataType as ArrowType, Field, FieldRef};
use datafusion::common::{Result, internal_err};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    Volatility,
};
use types::value::DataType;

use super::records;
use crate::function_named;
use crate::values::composites::RowType;
use crate::values::convert::{self, TYPE_KEY};
use crate::values::lists;

/// Value of [`TYPE_KEY`] for the texts of values that JSON would not show as strings.
const PARTLY_JSON: &str = "partly json";

/// Returns the type of a value that is JSON, an array of JSON or a CHAR(n). Only the metadata of a
/// field tells these from TEXT.
pub fn kept_type(value: &Field) -> Option<Field> {
    if let Some(element) = lists::element_of(value) {
        return (element.innermost() == DataType::Json).then(|| lists::field("", element, true));
    }
    let is_json = value.data_type().is_string() && convert::data_type(value) == DataType::Json;
    match convert::char_length(value) {
        Some(length) => Some(convert::char("", length, true)),
        None => is_json.then(|| convert::field("", DataType::Json, true)),
    }
}

/// Returns true for a field of rows that can be shown, but no longer converted to JSON.
pub fn is_partly_json(field: &Field) -> bool {
    (field.metadata().get(TYPE_KEY)).is_some_and(|tag| tag == PARTLY_JSON)
}

/// Returns the type that each of these types needs to share a column with the others. Only rows
/// and arrays of rows change.
pub fn alike(types: &[&ArrowType]) -> Vec<ArrowType> {
    let mut alike: Vec<ArrowType> = types.iter().copied().cloned().collect();
    for at in 0.. {
        let parts: Vec<&FieldRef> = types.iter().filter_map(|of| part(of, at)).collect();
        if parts.is_empty() {
            break;
        }
        let mut changed = alike_fields(&parts).into_iter();
        for of in alike.iter_mut().filter(|of| part(of, at).is_some()) {
            match (of, changed.next()) {
                (ArrowType::List(item), Some(field)) => *item = field,
                (ArrowType::Struct(fields), Some(field)) => {
                    let mut all = fields.to_vec();
                    all[at] = field;
                    *fields = all.into();
                }
                _ => {}
            }
        }
    }
    alike
}

/// Returns a field of a row without a named type, or the elements of an array of rows.
fn part(of: &ArrowType, at: usize) -> Option<&FieldRef> {
    match of {
        ArrowType::Struct(fields) => fields.get(at).filter(|_| RowType::of(fields).is_none()),
        ArrowType::List(item) if at == 0 => {
            matches!(lists::innermost(item).0.data_type(), ArrowType::Struct(_)).then_some(item)
        }
        _ => None,
    }
}

fn alike_fields(fields: &[&FieldRef]) -> Vec<FieldRef> {
    let typed = Vec::from_iter(fields.iter().filter(|of| !of.data_type().is_null()));
    let kind = |of: &Field| (kept_type(of), is_partly_json(of));
    if typed.windows(2).all(|pair| kind(pair[0]) == kind(pair[1])) {
        let types = Vec::from_iter(fields.iter().map(|of| of.data_type()));
        let retyped = |(own, of): (&&FieldRef, _)| Arc::new(Field::clone(own).with_data_type(of));
        return fields.iter().zip(alike(&types)).map(retyped).collect();
    }
    let is_text = |of: &Field| {
        of.data_type().is_string()
            && convert::data_type(of) == DataType::Text
            && !is_partly_json(of)
    };
    let mut metadata = HashMap::new();
    if !typed.iter().all(|of| is_text(of)) {
        metadata.insert(TYPE_KEY.to_owned(), PARTLY_JSON.to_owned());
    }
    let text = |own: &&FieldRef| {
        Arc::new(Field::new(own.name(), ArrowType::Utf8, true).with_metadata(metadata.clone()))
    };
    fields.iter().map(text).collect()
}

/// Converts a value to the type that [`alike`] has returned for it.
pub fn converted(value: Expr, to: ArrowType) -> Expr {
    let signature = Signature::any(1, Volatility::Immutable);
    ScalarUDF::new_from_impl(WithTexts { to, signature }).call(vec![value])
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct WithTexts {
    to: ArrowType,
    signature: Signature,
}

impl ScalarUDFImpl for WithTexts {
    function_named!("row_with_texts");

    fn return_type(&self, _given: &[ArrowType]) -> Result<ArrowType> {
        Ok(self.to.clone())
    }

    fn return_field_from_args(&self, _args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        Ok(Arc::new(Field::new(self.name(), self.to.clone(), true)))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let ([rows], [field]) = (args.args.as_slice(), args.arg_fields.as_slice()) else {
            return internal_err!("{} takes exactly one argument", self.name());
        };
        let rows = rows.to_array(args.number_rows)?;
        with_texts(&rows, field, &args.return_field).map(ColumnarValue::Array)
    }
}

/// The recursion is as deep as the type of the array, which the parser limits.
fn with_texts(array: &ArrayRef, from: &Field, to: &Field) -> Result<ArrayRef> {
    let nulls = array.nulls().cloned();
    Ok(match (from.data_type(), to.data_type()) {
        (given, wanted) if given == wanted && from.metadata() == to.metadata() => Arc::clone(array),
        (ArrowType::Struct(given), ArrowType::Struct(wanted)) => {
            let columns = array.as_struct().columns().iter().zip(given).zip(wanted);
            let columns = columns.map(|((column, from), to)| with_texts(column, from, to));
            let columns = columns.collect::<Result<_>>()?;
            Arc::new(StructArray::try_new(wanted.clone(), columns, nulls)?)
        }
        (ArrowType::List(given), ArrowType::List(wanted)) => {
            let list = array.as_list::<i32>();
            let (items, offsets) = (with_texts(list.values(), given, wanted)?, list.offsets());
            Arc::new(ListArray::try_new(
                Arc::clone(wanted),
                offsets.clone(),
                items,
                nulls,
            )?)
        }
        (_, ArrowType::Utf8) => {
            let texts = (0..array.len()).map(|row| records::text(array, from, row));
            Arc::new(texts.collect::<Result<StringArray>>()?)
        }
        (_, wanted) => datafusion::arrow::compute::cast(array, wanted)?,
    })
}
