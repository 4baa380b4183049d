//! Plans whole rows of tables as values. The marker [`ROW_OF`] becomes a call of `$record` with the
//! names and values of the columns. [`lowered`] replaces conditions on such rows, and rows that an
//! outer join can make NULL.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, StructArray};
use datafusion::arrow::datatypes::{DataType as ArrowType, Field, FieldRef, Fields};
use datafusion::common::{Column, DFSchema, DataFusionError, Result, ScalarValue, internal_err};
use datafusion::logical_expr::expr::{Case, ScalarFunction};
use datafusion::logical_expr::{
    BinaryExpr, Cast, ColumnarValue, Expr, Operator, ReturnFieldArgs, ScalarFunctionArgs,
    ScalarUDF, ScalarUDFImpl, Signature, Volatility, lit,
};
use sql_catalog::work;
use sql_functions::function_named;
use sql_functions::postgres::record_text;
use sql_functions::refuse;

use super::json_syntax::columns_of;
use super::kept_types::as_field;
use super::rows;
use crate::corrections::messages::missing_table;

/// Name of the function that stands for a row. Its arguments are the names and the values of the
/// columns: name, value, name, value and so on.
const RECORD: &str = "$record";

/// Plans a call of [`ROW_OF`]. If the table's name is also that of a column, returns the column.
/// Any argument other than a name is returned unchanged.
///
/// [`ROW_OF`]: crate::corrections::syntax::whole_rows::ROW_OF
///
/// # Errors
/// If there is no such table, or if the columns exceed the memory of the statement.
pub fn plan_call(args: &[Expr], schema: &DFSchema) -> Result<Expr> {
    let name = match args {
        [
            Expr::Column(Column {
                relation: None,
                name,
                ..
            }),
        ] if schema.fields_with_unqualified_name(name).is_empty() => name.as_str(),
        [value] => return Ok(value.clone()),
        [_, Expr::Literal(name, _)] => name.try_as_str().flatten().unwrap_or_default(),
        [written, listed @ ..] => return listed_row(written, listed, schema),
        [] => return refuse!(SyntaxError, "a row has exactly one table"),
    };
    let mut columns = columns_of(name, schema);
    if columns.is_empty() {
        return Err(missing_table(name));
    }
    // The first argument is false for `ROW(t.*)`, whose fields do not keep the names.
    if args.first() == Some(&lit(false)) {
        for (at, name) in columns.iter_mut().step_by(2).enumerate() {
            *name = lit(format!("f{}", at + 1));
        }
    }
    record(columns, false)
}

/// Plans a call of `$row_of` that lists the columns of a row, or its only value. If the name
/// `written` turns out to be a column, returns that column instead.
fn listed_row(written: &Expr, listed: &[Expr], schema: &DFSchema) -> Result<Expr> {
    let is_column = match written {
        Expr::Column(column) => !schema.fields_with_unqualified_name(&column.name).is_empty(),
        other => !matches!(other, Expr::Literal(..)),
    };
    match listed {
        _ if is_column => Ok(written.clone()),
        [value] => Ok(value.clone()),
        columns => record(columns.to_vec(), *written == lit(true)),
    }
}

/// Returns the row whose columns have these names and values.
fn record(columns: Vec<Expr>, needs_first: bool) -> Result<Expr> {
    // `lowered` copies the columns up to three times.
    work::allocate(4 * columns.len() * size_of::<Expr>())
        .map_err(|error| DataFusionError::External(Box::new(error)))?;
    let record = Arc::new(ScalarUDF::new_from_impl(Record {
        needs_first,
        signature: Signature::variadic_any(Volatility::Immutable),
    }));
    Ok(Expr::ScalarFunction(ScalarFunction::new_udf(
        record, columns,
    )))
}

/// Returns the names and values of a row's columns. Returns `None` for other expressions.
pub fn columns(expr: &Expr) -> Option<&[Expr]> {
    match expr {
        Expr::ScalarFunction(call) if call.func.name() == RECORD => Some(&call.args),
        _ => None,
    }
}

/// Returns true for a row that is NULL where its first value is NULL.
pub fn needs_first(expr: &Expr) -> bool {
    let Expr::ScalarFunction(call) = expr else {
        return false;
    };
    let record = call.func.inner().downcast_ref::<Record>();
    record.is_some_and(|record| record.needs_first)
}

/// Returns the values of a row's columns.
fn values(expr: &Expr) -> Option<impl Iterator<Item = &Expr>> {
    Some(columns(expr)?.iter().skip(1).step_by(2))
}

/// Returns the values of a whole row, or of `ROW(…)`.
fn compared_values(row: &Expr) -> Option<Vec<&Expr>> {
    match row {
        Expr::ScalarFunction(call) if call.func.name() == rows::STRUCT => {
            Some(call.args.iter().collect())
        }
        row => values(row).map(Iterator::collect),
    }
}

/// Rewrites these uses of whole rows, so that they behave as in PostgreSQL:
/// - a condition that compares two rows or looks for NULLs in a row
/// - the text of a row
/// - a row that an outer join can fill with NULL, which makes the whole row NULL
///
/// `is_filled` gets the names and values of a row's columns, and returns true if there is such a
/// join. Returns `None` for other expressions.
pub fn lowered(expr: &Expr, is_filled: impl Fn(&[Expr]) -> bool) -> Option<Expr> {
    let all = |row: &Expr, of: fn(Box<Expr>) -> Expr| {
        let conditions = values(row)?.map(|value| of(Box::new(value.clone())));
        conditions.reduce(Expr::and)
    };
    let is_missing = |row: &Expr| {
        let is_filled = columns(row).is_some_and(&is_filled);
        all(row, Expr::IsNull).filter(|_| is_filled)
    };
    let unless_missing = |is_missing: Expr, value: Expr| {
        let null = Box::new(lit(ScalarValue::Null));
        let cases = vec![(Box::new(is_missing), null)];
        Expr::Case(Case::new(None, cases, Some(Box::new(value))))
    };
    let row_or_null = |row: &Expr| Some(unless_missing(is_missing(row)?, row.clone()));
    match expr {
        Expr::IsNull(row) => all(row, Expr::IsNull),
        Expr::IsNotNull(row) => all(row, Expr::IsNotNull),
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => {
            use Operator::{Eq, IsDistinctFrom, IsNotDistinctFrom, NotEq};
            let is_negated = match op {
                Eq | IsNotDistinctFrom => false,
                NotEq | IsDistinctFrom => true,
                _ => return None,
            };
            columns(left).or(columns(right))?;
            let (of_left, of_right) = (compared_values(left)?, compared_values(right)?);
            if of_left.len() != of_right.len() {
                return None;
            }
            // Unlike in `(a, b) = (c, d)`, two NULLs are equal here, as in PostgreSQL.
            let pairs = of_left.into_iter().zip(of_right);
            let equal = pairs.map(|(left, right)| {
                let (left, right) = (Box::new(left.clone()), Box::new(right.clone()));
                Expr::BinaryExpr(BinaryExpr::new(left, IsNotDistinctFrom, right))
            });
            let equal = equal.reduce(Expr::and)?;
            let compared = match is_negated {
                true => Expr::Not(Box::new(equal)),
                false => equal,
            };
            let missing = [left, right].into_iter().filter_map(|row| is_missing(row));
            let missing = missing
                .reduce(Expr::or)
                .filter(|_| matches!(op, Eq | NotEq));
            Some(match missing {
                Some(missing) => unless_missing(missing, compared),
                None => compared,
            })
        }
        Expr::Cast(Cast { expr, field }) if field.data_type().is_string() => {
            columns(expr)?;
            let row = row_or_null(expr).unwrap_or_else(|| Expr::clone(expr));
            // The result is a plain text, which later parts of the statement can use.
            let text = Box::new(as_field(
                record_text(row),
                Field::new("", ArrowType::Utf8, true),
            ));
            Some(Expr::Cast(Cast::new_from_field(text, Arc::clone(field))))
        }
        row => row_or_null(row),
    }
}

/// The function that makes a row. Unlike DataFusion's `named_struct`, it keeps types such as JSON.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Record {
    /// True if the row is NULL where its first value is NULL.
    needs_first: bool,
    signature: Signature,
}

impl ScalarUDFImpl for Record {
    function_named!(RECORD);

    fn return_type(&self, _types: &[ArrowType]) -> Result<ArrowType> {
        internal_err!("the type of a row depends on the names of its columns")
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        let names = args.scalar_arguments.iter().step_by(2);
        let values = args.arg_fields.iter().skip(1).step_by(2);
        let fields = names.zip(values).map(|(name, value)| {
            let name = name.and_then(|name| name.try_as_str().flatten());
            let value = value.as_ref().clone().with_nullable(true);
            value.with_name(name.unwrap_or_default())
        });
        let fields: Fields = fields.collect();
        Ok(Field::new(RECORD, ArrowType::Struct(fields), self.needs_first).into())
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let ArrowType::Struct(fields) = args.return_field.data_type() else {
            return internal_err!("a row must have columns");
        };
        let values = args.args.iter().skip(1).step_by(2);
        let values = values.map(|value| value.to_array(args.number_rows));
        let values: Vec<ArrayRef> = values.collect::<Result<_>>()?;
        let first = values.first().filter(|_| self.needs_first);
        let nulls = first.and_then(Array::logical_nulls);
        let rows = StructArray::try_new(fields.clone(), values, nulls)?;
        Ok(ColumnarValue::Array(Arc::new(rows)))
    }
}
