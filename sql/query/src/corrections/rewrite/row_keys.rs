//! Keys by which values are sorted, and by which rows without a declared type are compared, as in
//! `ORDER BY t` or `a.place < b.place`.
//!
//! Arrow compares the bytes of each field of a row, and takes NULL for the smallest value. The key
//! of a row therefore has two fields for each of its values: whether it is NULL, and its own key.

use std::sync::Arc;

use datafusion::arrow::array::AsArray;
use datafusion::arrow::datatypes::{DataType as ArrowType, FieldRef, Fields};
use datafusion::common::{DFSchema, Result, internal_err};
use datafusion::functions::core::expr_fn::r#struct;
use datafusion::logical_expr::expr::{Case, Sort};
use datafusion::logical_expr::{
    ColumnarValue, Distinct, Expr, LogicalPlan, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF,
    ScalarUDFImpl, Signature, Volatility,
};
use sql_functions::expr_types::ExprTypes;
use sql_functions::function_named;
use sql_functions::lists::mixed_rows;
use sql_functions::refuse;
use sql_functions::values::composites::has_row_type;
use sql_functions::values::numerics::is_numeric;

use super::{arrays, comparable, json_syntax, operands, rows, table_rows};

/// Returns a key that Arrow sorts as PostgreSQL sorts the values of the expression.
///
/// # Errors
/// If values of this type cannot be sorted.
pub fn sort_key(expr: Expr, schema: &DFSchema) -> Result<Expr> {
    let expr = mixed_rows::without_blanks(&expr, schema).unwrap_or(expr);
    let Some(fields) = fields(&expr, schema) else {
        let expr = arrays::sort_key(expr, schema)?;
        let expr = operands::without_negative_zero(expr, schema);
        return json_syntax::sort_key(expr, schema);
    };
    let row = expr.unalias();
    let mut parts = Vec::with_capacity(2 * fields.len());
    for value in values(&row, &fields) {
        parts.extend([value.clone().is_null(), sort_key(value, schema)?]);
    }
    Ok(unless_null(row, parts))
}

/// Keeps NULLS FIRST and NULLS LAST from moving the NULLs inside of arrays and rows, in the ORDER
/// BY of an aggregate or a window. Returns true if a key was replaced.
///
/// # Errors
/// As [`sort_key`].
pub fn keep_inner_nulls(keys: &mut [Sort], schema: &DFSchema) -> Result<bool> {
    let mut is_replaced = false;
    for key in keys.iter_mut().filter(|key| key.nulls_first == key.asc) {
        if key.expr.get_type(schema).is_ok_and(|of| of.is_nested()) {
            key.expr = sort_key(std::mem::take(&mut key.expr), schema)?;
            is_replaced = true;
        }
    }
    Ok(is_replaced)
}

/// Applies [`keep_inner_nulls`] to the keys by which DISTINCT ON chooses a row of each group.
///
/// # Errors
/// As [`sort_key`].
pub fn of_distinct_on(mut node: LogicalPlan, schema: &DFSchema) -> Result<LogicalPlan> {
    if let LogicalPlan::Distinct(Distinct::On(distinct)) = &mut node
        && let Some(keys) = &mut distinct.sort_expr
        && let Some(keys) = keys.get_mut(distinct.on_expr.len()..)
    {
        keep_inner_nulls(keys, schema)?;
    }
    Ok(node)
}

/// Returns a row of the values in `parts`, which is NULL where `row` is NULL.
pub fn unless_null(row: Expr, parts: Vec<Expr>) -> Expr {
    let key = r#struct(parts);
    if is_listed(&row) {
        return key;
    }
    let whens = vec![(Box::new(row.is_not_null()), Box::new(key))];
    Expr::Case(Case::new(None, whens, None))
}

/// Returns the keys of a row and of the rows with which it is compared. Returns `None` for other
/// values, and if all rows list their values, because PostgreSQL then treats NULLs as unknown.
///
/// # Errors
/// If the rows have different types.
pub fn compared(
    row: &Expr,
    others: &[Expr],
    schema: &DFSchema,
) -> Result<Option<(Expr, Vec<Expr>)>> {
    let Some(own) = fields(row, schema) else {
        return Ok(None);
    };
    if is_listed(row) && others.iter().all(is_listed) {
        return Ok(None);
    }
    let mut keys = Vec::with_capacity(others.len());
    for other in others {
        match fields(other, schema) {
            Some(fields) => check_alike(&own, &fields)?,
            None if other.get_type(schema)?.is_null() => {}
            None => return Ok(None),
        }
        keys.push(sort_key(other.clone(), schema)?);
    }
    Ok(Some((sort_key(row.clone(), schema)?, keys)))
}

/// Checks that the keys of two rows can be compared.
fn check_alike(left: &Fields, right: &Fields) -> Result<()> {
    if left.len() != right.len() {
        return refuse!(
            SyntaxError,
            "cannot compare record types with different numbers of columns"
        );
    }
    for (number, (left, right)) in (1..).zip(left.iter().zip(right)) {
        let (of_left, of_right) = (left.data_type(), right.data_type());
        if let (ArrowType::Struct(left), ArrowType::Struct(right)) = (of_left, of_right) {
            check_alike(left, right)?;
            continue;
        }
        // The key of a NUMERIC is not a number.
        let is_mixed = is_numeric(of_left) != is_numeric(of_right);
        let is_typed = !of_left.is_null() && !of_right.is_null();
        if is_typed && (is_mixed || comparable::check(left, "=", right).is_err()) {
            let (left, right) = (comparable::name_of(left), comparable::name_of(right));
            return refuse!(
                TypeMismatch,
                "cannot compare dissimilar column types {left} and {right} at record column \
                 {number}"
            );
        }
    }
    Ok(())
}

/// Returns the fields of a row without a declared type, or `None` for other values.
fn fields(expr: &Expr, schema: &DFSchema) -> Option<Fields> {
    let of = expr.get_type(schema).ok().filter(|of| !has_row_type(of))?;
    match of {
        ArrowType::Struct(fields) if !fields.is_empty() => Some(fields),
        _ => None,
    }
}

/// Returns true for a row that lists its values, as `ROW(a, b)` does. It is never NULL.
fn is_listed(row: &Expr) -> bool {
    matches!(row, Expr::ScalarFunction(call) if call.func.name() == rows::STRUCT)
}

/// Returns the values of a row with these fields.
pub fn values(row: &Expr, fields: &Fields) -> Vec<Expr> {
    if let Some(columns) = table_rows::columns(row) {
        return columns.iter().skip(1).step_by(2).cloned().collect();
    }
    let value = |position: usize| {
        let function = FieldOfRow {
            name: format!("$field_{position}"),
            position,
            signature: Signature::any(1, Volatility::Immutable),
        };
        ScalarUDF::new_from_impl(function).call(vec![row.clone()])
    };
    match row {
        Expr::ScalarFunction(call) if is_listed(row) => call.args.clone(),
        _ => (0..fields.len()).map(value).collect(),
    }
}

/// The function that returns one field of a row. DataFusion's `get_field` loses types such as JSON,
/// and its optimizer breaks the keys of joins that contain this function.
#[derive(Debug, PartialEq, Eq, Hash)]
struct FieldOfRow {
    /// Contains the position, because DataFusion takes expressions with the same text for equal.
    name: String,
    position: usize,
    signature: Signature,
}

impl ScalarUDFImpl for FieldOfRow {
    function_named!(self.name);

    fn return_type(&self, _types: &[ArrowType]) -> Result<ArrowType> {
        internal_err!("the type of a field also depends on its metadata")
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        match args.arg_fields.first().map(|row| row.data_type()) {
            Some(ArrowType::Struct(fields)) if self.position < fields.len() => {
                let field = fields[self.position].as_ref().clone();
                Ok(Arc::new(field.with_nullable(true)))
            }
            _ => internal_err!("{} takes a row with this field", self.name),
        }
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let rows = args
            .args
            .first()
            .map(|rows| rows.to_array(args.number_rows));
        let rows = rows.transpose()?;
        let rows = rows.as_ref().and_then(AsArray::as_struct_opt);
        match rows.and_then(|rows| rows.columns().get(self.position)) {
            Some(values) => Ok(ColumnarValue::Array(Arc::clone(values))),
            None => internal_err!("{} takes a row with this field", self.name),
        }
    }
}
