//! Lets rows share a column although a field is JSON or a CHAR(n) in only some of them.
//!
//! In PostgreSQL each row has its own types, but an Arrow array has one. Such a field therefore
//! becomes its text in all rows, which then look as in PostgreSQL. The text of a CHAR(n) has its
//! blanks, so comparisons use [`without_blanks`].

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, ListArray, StringArray, StructArray};
use datafusion::arrow::datatypes::{DataType as ArrowType, Field, FieldRef, Fields};
use datafusion::common::{DFSchema, DataFusionError, Result, internal_err};
use datafusion::logical_expr::type_coercion::binary::comparison_coercion;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    Volatility,
};
use types::SqlState;
use types::value::DataType;

use super::records;
use crate::errors::external;
use crate::expr_types::ExprTypes;
use crate::function_named;
use crate::values::composites::RowType;
use crate::values::convert::{self, TYPE_KEY};
use crate::values::lists;

/// Value of [`TYPE_KEY`] for the texts of values that JSON would not show as strings.
const PARTLY_JSON: &str = "partly json";
/// Value of [`TYPE_KEY`] for texts of which some have the blanks of a CHAR(n).
const PARTLY_CHAR: &str = "partly char";
/// Key in the metadata of a field whose name differs between the rows of a column.
const NAMES_KEY: &str = "duet.names";
/// Value of [`NAMES_KEY`] if fields are matched by position, so that some have lost their names.
const RENAMED: &str = "renamed";
/// Value of [`NAMES_KEY`] if fields are matched by name, so that some have lost their positions.
const REORDERED: &str = "reordered";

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
    convert::has_tag(field, PARTLY_JSON)
}

/// Returns true for a field of rows whose blanks at the end do not count.
pub fn is_partly_char(field: &Field) -> bool {
    convert::has_tag(field, PARTLY_CHAR)
}

/// Returns true for a field that has another name in some rows, which JSON would need.
pub fn is_renamed(field: &Field) -> bool {
    (field.metadata().get(NAMES_KEY)).is_some_and(|tag| tag == RENAMED)
}

/// Returns true for a field that has another position in some rows, which their text would need.
pub fn is_reordered(field: &Field) -> bool {
    (field.metadata().get(NAMES_KEY)).is_some_and(|tag| tag == REORDERED)
}

/// Returns the error for a use of rows that needs the positions of reordered fields.
pub(super) fn reordered() -> DataFusionError {
    external(SqlState::Unsupported.failed(
        "not supported: showing or comparing rows whose fields have the same names in different \
         orders; select these fields in one order",
    ))
}

/// Returns rows without the blanks that [`converted`] has added, for a comparison. Returns `None`
/// for other values. The result fails for rows with reordered fields.
pub fn without_blanks(value: &Expr, schema: &DFSchema) -> Option<Expr> {
    let to = unpadded(&value.get_type(schema).ok()?)?;
    Some(converted(value.clone().unalias(), to))
}

/// Returns a type with TEXT for its fields that are partly CHAR(n), or `None` if it has none.
pub fn unpadded(of: &ArrowType) -> Option<ArrowType> {
    let field = |own: &FieldRef| match is_partly_char(own) {
        true => Some(Arc::new(Field::new(own.name(), ArrowType::Utf8, true))),
        false if is_reordered(own) => {
            Some(Arc::new(Field::clone(own).with_metadata(HashMap::new())))
        }
        false => unpadded(own.data_type()).map(|of| Arc::new(Field::clone(own).with_data_type(of))),
    };
    match of {
        ArrowType::List(item) => field(item).map(ArrowType::List),
        ArrowType::Struct(fields) => {
            let changed = Vec::from_iter(fields.iter().map(field));
            changed.iter().any(Option::is_some).then(|| {
                let all = changed.into_iter().zip(fields);
                let all = all.map(|(changed, own)| changed.unwrap_or_else(|| Arc::clone(own)));
                ArrowType::Struct(all.collect())
            })
        }
        _ => None,
    }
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
    match_names(&mut alike);
    // DataFusion would drop the metadata if it had to convert another field.
    if alike.iter().any(|of| unpadded(of).is_some())
        && let Some(common) = common(&Vec::from_iter(&alike))
    {
        let typed = alike.iter_mut().filter(|of| !of.is_null());
        typed.for_each(|of| of.clone_from(&common));
    }
    alike
}

/// Returns the type to which values of these types can be converted, with the metadata of fields.
fn common(types: &[&ArrowType]) -> Option<ArrowType> {
    let mut typed = types.iter().copied().filter(|of| !of.is_null());
    let Some(first) = typed.next() else {
        return Some(ArrowType::Null);
    };
    let field = |own: &FieldRef, other: &FieldRef| {
        let of = common(&[own.data_type(), other.data_type()])?;
        let typed = if own.data_type().is_null() {
            other
        } else {
            own
        };
        let field = Field::clone(typed).with_data_type(of).with_nullable(true);
        (own.name() == other.name()).then(|| Arc::new(field))
    };
    typed.try_fold(first.clone(), |known, next| match (&known, next) {
        _ if known == *next => Some(known),
        (ArrowType::List(own), ArrowType::List(other)) => field(own, other).map(ArrowType::List),
        (ArrowType::Struct(own), ArrowType::Struct(other)) if own.len() == other.len() => {
            let fields = own.iter().zip(other).map(|(own, other)| field(own, other));
            fields.collect::<Option<Fields>>().map(ArrowType::Struct)
        }
        _ => comparison_coercion(&known, next),
    })
}

/// Keeps DataFusion from losing values: it matches fields by name if rows have one in common.
fn match_names(types: &mut [ArrowType]) {
    let rows = types.iter_mut().filter_map(|of| match of {
        ArrowType::Struct(fields) if RowType::of(fields).is_none() => Some(fields),
        _ => None,
    });
    let rows: Vec<&mut Fields> = rows.collect();
    let names = |row: &Fields| Vec::from_iter(row.iter().map(|field| field.name().clone()));
    let all = Vec::from_iter(rows.iter().map(|row| names(row)));
    let Some(first) = all.first() else {
        return;
    };
    let known = BTreeSet::from_iter(first);
    let is_mixed = |own: &Vec<String>| own != first && own.iter().any(|name| known.contains(name));
    if !all.iter().any(is_mixed) || all.iter().any(|own| own.len() != first.len()) {
        return;
    }
    let is_reordered = all.iter().all(|own| BTreeSet::from_iter(own) == known);
    for row in rows {
        let fields = row.iter().zip(first).map(|(own, name)| {
            let (name, tag) = match is_reordered {
                true => (own.name(), REORDERED),
                false => (name, RENAMED),
            };
            let mut field = Field::clone(own).with_name(name);
            (field.metadata_mut()).insert(NAMES_KEY.to_owned(), tag.to_owned());
            field
        });
        *row = fields.collect();
    }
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
    let kind = |of: &Field| (kept_type(of), is_partly_json(of), is_partly_char(of));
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
    let tag = match typed.iter().all(|of| is_text(of)) {
        true => PARTLY_CHAR,
        false => PARTLY_JSON,
    };
    let metadata = HashMap::from([(TYPE_KEY.to_owned(), tag.to_owned())]);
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
    let tags = [from, to].map(|of| of.metadata().get(TYPE_KEY).map(String::as_str));
    Ok(match (from.data_type(), to.data_type()) {
        _ if is_reordered(from) && !is_reordered(to) => return Err(reordered()),
        (given, wanted) if given == wanted && tags[0] == tags[1] => Arc::clone(array),
        (ArrowType::Utf8, _) if tags == [Some(PARTLY_CHAR), None] => {
            let texts = array.as_string::<i32>().iter();
            let texts = texts.map(|text| Some(text?.trim_end_matches(' ')));
            Arc::new(texts.collect::<StringArray>())
        }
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
