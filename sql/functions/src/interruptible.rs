//! Replaces the evaluation of DataFusion's functions that take quadratic time, or that create
//! millions of values without a check for cancellation. Names, types and results stay the same.
//! It also replaces that of `lower`, which would follow the compiler's version of Unicode.

use std::collections::HashSet;
use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, Int64Array, LargeStringArray, ListBuilder,
    StringBuilder,
};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType as ArrowType, FieldRef};
use datafusion::arrow::row::RowConverter;
use datafusion::arrow::row::SortField;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::simplify::{ExprSimplifyResult, SimplifyContext};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
};
use sql_catalog::work;
use types::unicode::lowercase;

use crate::by_row::ByRow;
use crate::errors::external;
use crate::identified_by;
use crate::limits::{SIMPLIFIED_CONSTANT_MAX_BYTES, UNCHECKED_ELEMENTS_MAX};

/// Returns our version of one of DataFusion's functions, or else the function itself.
pub fn function(inner: Arc<ScalarUDF>) -> Arc<ScalarUDF> {
    let has_ours = matches!(
        inner.name(),
        "lower" | "strpos" | "string_to_array" | "array_has" | "array_has_all" | "array_has_any"
    );
    let is_replaced = inner.inner().is::<Interruptible>() || inner.inner().is::<ByRow>();
    match has_ours && !is_replaced {
        true => Arc::new(ScalarUDF::new_from_impl(Interruptible { inner })),
        false => inner,
    }
}

#[derive(Debug)]
struct Interruptible {
    inner: Arc<ScalarUDF>,
}

identified_by!(Interruptible, |of| &of.inner);

impl ScalarUDFImpl for Interruptible {
    fn name(&self) -> &str {
        self.inner.name()
    }

    fn signature(&self) -> &Signature {
        self.inner.signature()
    }

    fn return_type(&self, types: &[ArrowType]) -> Result<ArrowType> {
        self.inner.return_type(types)
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        self.inner.return_field_from_args(args)
    }

    fn simplify(&self, args: Vec<Expr>, info: &SimplifyContext) -> Result<ExprSimplifyResult> {
        match args.first() {
            Some(Expr::Literal(list, _))
                if crate::values::sizes::of_scalar(list) > SIMPLIFIED_CONSTANT_MAX_BYTES =>
            {
                Ok(ExprSimplifyResult::Original(args))
            }
            _ => self.inner.simplify(args, info),
        }
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let is_constant = |arg: &ColumnarValue| matches!(arg, ColumnarValue::Scalar(_));
        let is_single = args.args.iter().all(is_constant);
        let rows = if is_single { 1 } else { args.number_rows };
        let results = match (self.name(), args.args.as_slice()) {
            // DataFusion takes linear time to search a column for a constant.
            ("strpos" | "array_has_any", [ColumnarValue::Array(_), ColumnarValue::Scalar(_)]) => {
                None
            }
            ("lower", [text]) => Some(lowered(text, rows)?),
            ("strpos", [text, part]) => Some(positions(text, part, rows)?),
            ("string_to_array", [text, delimiter, null @ ..]) => {
                Some(split(text, delimiter, null.first(), rows)?)
            }
            ("array_has_all", [all, wanted]) => contain(all, wanted, true, rows)?,
            ("array_has_any", [all, wanted]) => contain(all, wanted, false, rows)?,
            _ => None,
        };
        let Some(results) = results else {
            return self.inner.invoke_with_args(args);
        };
        let results = cast(&results, args.return_field.data_type())?;
        Ok(match is_single {
            true => ColumnarValue::Scalar(ScalarValue::try_from_array(&results, 0)?),
            false => ColumnarValue::Array(results),
        })
    }
}

/// The values of an argument: one for each row, or a single one for all.
struct Argument(ArrayRef);

impl Argument {
    fn new(given: &ColumnarValue, of: &ArrowType) -> Result<Argument> {
        Ok(Argument(cast(&given.to_array(1)?, of)?))
    }

    fn of_texts(given: &ColumnarValue) -> Result<Argument> {
        Argument::new(given, &ArrowType::LargeUtf8)
    }

    /// Returns the index of a row's value, or `None` if that is NULL.
    fn index(&self, row: usize) -> Option<usize> {
        let at = row.min(self.0.len().checked_sub(1)?);
        self.0.is_valid(at).then_some(at)
    }

    fn text(&self, row: usize) -> Option<&str> {
        Some(self.0.as_string::<i64>().value(self.index(row)?))
    }

    fn list(&self, row: usize) -> Option<ArrayRef> {
        Some(self.0.as_list::<i64>().value(self.index(row)?))
    }
}

/// Returns the results of `lower`.
fn lowered(texts: &ColumnarValue, rows: usize) -> Result<ArrayRef> {
    let texts = Argument::of_texts(texts)?;
    let lowered = (0..rows).map(|row| texts.text(row).map(lowercase));
    Ok(Arc::new(LargeStringArray::from_iter(lowered)))
}

/// Returns the results of `strpos`.
fn positions(texts: &ColumnarValue, parts: &ColumnarValue, rows: usize) -> Result<ArrayRef> {
    let (texts, parts) = (Argument::of_texts(texts)?, Argument::of_texts(parts)?);
    let mut positions = Vec::with_capacity(rows);
    for row in 0..rows {
        let text = texts.text(row);
        work::step_over(text.map_or(0, str::len)).map_err(external)?;
        positions.push(text.zip(parts.text(row)).map(|(text, part)| {
            text.find(part)
                .map_or(0, |at| text[..at].chars().count() as i64 + 1)
        }));
    }
    Ok(Arc::new(Int64Array::from(positions)))
}

/// Returns the results of `string_to_array`.
fn split(
    texts: &ColumnarValue,
    delimiters: &ColumnarValue,
    nulls: Option<&ColumnarValue>,
    rows: usize,
) -> Result<ArrayRef> {
    let (texts, delimiters) = (Argument::of_texts(texts)?, Argument::of_texts(delimiters)?);
    let nulls = nulls.map(Argument::of_texts).transpose()?;
    let mut lists = ListBuilder::with_capacity(StringBuilder::with_capacity(0, 0), rows);
    for row in 0..rows {
        let Some(text) = texts.text(row) else {
            lists.append_null();
            continue;
        };
        work::step_over(text.len()).map_err(external)?;
        let null = nulls.as_ref().and_then(|nulls| nulls.text(row));
        let parts: &mut dyn Iterator<Item = &str> = match delimiters.text(row) {
            _ if text.is_empty() => &mut std::iter::empty(),
            None => &mut text.split_inclusive(|_: char| true),
            Some("") => &mut std::iter::once(text),
            Some(delimiter) => &mut text.split(delimiter),
        };
        for (count, part) in (1_usize..).zip(parts) {
            if count.is_multiple_of(UNCHECKED_ELEMENTS_MAX) {
                work::step(UNCHECKED_ELEMENTS_MAX).map_err(external)?;
            }
            lists
                .values()
                .append_option((Some(part) != null).then_some(part));
        }
        lists.append(true);
    }
    Ok(Arc::new(lists.finish()))
}

/// Returns for each row whether a list has all elements of another, or else any of them. Returns
/// `None` if the arguments are not lists.
fn contain(
    lists: &ColumnarValue,
    wanted: &ColumnarValue,
    needs_all: bool,
    rows: usize,
) -> Result<Option<ArrayRef>> {
    let (ArrowType::List(item) | ArrowType::LargeList(item) | ArrowType::FixedSizeList(item, _)) =
        lists.data_type()
    else {
        return Ok(None);
    };
    let of = ArrowType::new_large_list(item.data_type().clone(), true);
    let (lists, wanted) = (Argument::new(lists, &of)?, Argument::new(wanted, &of)?);
    let converter = RowConverter::new(vec![SortField::new(item.data_type().clone())])?;
    let mut results = Vec::with_capacity(rows);
    for row in 0..rows {
        let Some((list, wanted)) = lists.list(row).zip(wanted.list(row)) else {
            results.push(None);
            continue;
        };
        let (list, wanted) = (
            converter.convert_columns(&[list])?,
            converter.convert_columns(&[wanted])?,
        );
        let (mut known, mut result) = (HashSet::new(), needs_all);
        for element in &list {
            work::step(1).map_err(external)?;
            known.insert(element.data());
        }
        for element in &wanted {
            work::step(1).map_err(external)?;
            if known.contains(element.data()) != needs_all {
                result = !needs_all;
                break;
            }
        }
        results.push(Some(result));
    }
    Ok(Some(Arc::new(BooleanArray::from(results))))
}

#[cfg(test)]
mod tests {
    use datafusion::arrow::array::{ListArray, StringArray, UInt32Array};
    use datafusion::arrow::compute::take;
    use datafusion::arrow::datatypes::{Field, Int32Type};
    use datafusion::functions::unicode::strpos;
    use datafusion::functions_nested::array_has::{array_has_all_udf, array_has_any_udf};
    use datafusion::functions_nested::string::string_to_array_udf;

    use super::*;

    /// Calls both versions of a function with all combinations of the values as its arguments.
    fn compare(theirs: Arc<ScalarUDF>, values: &dyn Array, count: u32, result: ArrowType) {
        let length = values.len() as u32;
        let rows = length.pow(count);
        let column = |at: u32| {
            let places = (0..rows).map(|row| row / length.pow(at) % length);
            let places = UInt32Array::from_iter_values(places);
            ColumnarValue::Array(take(values, &places, None).unwrap())
        };
        let args = ScalarFunctionArgs {
            args: (0..count).map(column).collect(),
            arg_fields: Vec::new(),
            number_rows: rows as usize,
            return_field: Arc::new(Field::new("", result, true)),
            config_options: Arc::default(),
        };
        let [ours, theirs] = [function(Arc::clone(&theirs)), theirs].map(|of| {
            let results = of.invoke_with_args(args.clone()).unwrap();
            results.to_array(1).unwrap().to_data()
        });
        assert_eq!(ours, theirs);
    }

    #[test]
    fn results_are_those_of_datafusion() {
        let texts = ["", "a", "é", "aa", ",", "éaaa,a,,"].map(Some);
        let texts: StringArray = texts.into_iter().chain([None]).collect();
        compare(strpos(), &texts, 2, ArrowType::Int32);
        for count in [2, 3] {
            let result = ArrowType::new_list(ArrowType::Utf8, true);
            compare(string_to_array_udf(), &texts, count, result);
        }
        let lists = [
            vec![],
            vec![None],
            vec![Some(1), Some(1)],
            vec![Some(2), None, Some(1)],
        ];
        let lists = lists.into_iter().map(Some).chain([None]);
        let lists = ListArray::from_iter_primitive::<Int32Type, _, _>(lists);
        for theirs in [array_has_all_udf(), array_has_any_udf()] {
            compare(theirs, &lists, 2, ArrowType::Boolean);
        }
    }
}
