//! Rows that list their values, as in `ROW(a, b)` and `(a, b) IN (SELECT …)`.

use std::collections::BTreeMap;
use std::sync::Arc;

use datafusion::arrow::array::StructArray;
use datafusion::arrow::datatypes::{DataType as ArrowType, Field, FieldRef, Fields};
use datafusion::common::{DFSchema, Result, internal_err, not_impl_err};
use datafusion::logical_expr::expr::{Case, Cast, ScalarFunction};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    Volatility,
};
use sql_functions::expr_types::ExprTypes;
use sql_functions::function_named;
use sql_functions::lists::mixed_rows::{self, kept_type};
use sql_functions::values::lists;

/// Name of the function that makes a row of its arguments.
pub const STRUCT: &str = "struct";

/// Returns the values that are compared with the columns of a subquery: those of a row if there are
/// several columns, otherwise `expr` itself.
pub fn values(expr: &mut Expr, columns: usize) -> &mut [Expr] {
    let is_row = |call: &ScalarFunction| call.func.name() == STRUCT && call.args.len() == columns;
    if !matches!(expr, Expr::ScalarFunction(call) if is_row(call)) {
        return std::slice::from_mut(expr);
    }
    match expr {
        Expr::ScalarFunction(row) => &mut row.args,
        _ => &mut [],
    }
}

/// Returns the row of these values if one of them is JSON or a CHAR(n), which DataFusion's rows
/// would turn into TEXT. Returns `None` otherwise.
pub fn typed(values: &[Expr], schema: &DFSchema) -> Option<Expr> {
    let kept = values
        .iter()
        .map(|value| kept_type(&*value.field(schema).ok()?));
    let kept: Vec<Option<Field>> = kept.collect();
    kept.iter().any(Option::is_some).then(|| {
        let signature = Signature::variadic_any(Volatility::Immutable);
        ScalarUDF::new_from_impl(TypedRow { kept, signature }).call(values.to_vec())
    })
}

/// Checks that two rows, or arrays of rows, can be values of the same column. Other types pass.
/// `what` is the name of the operation, such as UNION.
///
/// # Errors
/// If a field is JSON or a CHAR(n) in only one of them. All rows of a column have the same type, so
/// the values of the other one would be shown wrongly.
pub fn check_alike(what: &str, left: &Field, right: &Field) -> Result<()> {
    let [left, right] = [left, right].map(|of| lists::innermost(of).0.data_type());
    let (ArrowType::Struct(left), ArrowType::Struct(right)) = (left, right) else {
        return Ok(());
    };
    for (left, right) in left.iter().zip(right) {
        let is_null = left.data_type().is_null() || right.data_type().is_null();
        if !is_null && kept_type(left) != kept_type(right) {
            return not_impl_err!(
                "{what} of rows in which a field is JSON or CHAR(n) in one row and has another \
                 type in the other; cast these fields to one type"
            );
        }
        check_alike(what, left, right)?;
    }
    Ok(())
}

/// Prepares the possible results of an expression such as CASE, whose name is `what`, if they are
/// rows. A field that is an untyped NULL gets the type JSON or CHAR(n) from the other rows.
///
/// # Errors
/// Those of [`check_alike`].
pub fn of_one_type(what: &str, mut rows: Vec<Expr>, schema: &DFSchema) -> Result<Vec<Expr>> {
    let types = rows.iter().map(|row| row.get_type(schema));
    let types = Vec::from_iter(types.map(|of| of.unwrap_or(ArrowType::Null)));
    let alike = mixed_rows::alike(&Vec::from_iter(&types));
    for ((row, own), alike) in rows.iter_mut().zip(&types).zip(alike) {
        if *own != alike {
            *row = mixed_rows::converted(std::mem::take(row), alike);
        }
    }
    let mut kept: BTreeMap<usize, FieldRef> = BTreeMap::new();
    for row in &rows {
        if let Ok(ArrowType::Struct(fields)) = row.get_type(schema) {
            let fields = fields.iter().cloned().enumerate();
            kept.extend(fields.filter(|(_, field)| kept_type(field).is_some()));
        }
    }
    let mut first: Option<FieldRef> = None;
    for row in &mut rows {
        if let Ok(ArrowType::Struct(fields)) = row.get_type(schema) {
            let typed = fields
                .iter()
                .enumerate()
                .map(|(at, own)| match kept.get(&at) {
                    Some(kept) if own.data_type().is_null() => {
                        Field::clone(kept).with_name(own.name())
                    }
                    _ => Field::clone(own),
                });
            let typed: Fields = typed.collect();
            if typed != fields {
                let value = Box::new(std::mem::take(row));
                *row = Expr::Cast(Cast::new(value, ArrowType::Struct(typed)));
            }
        }
        if let Ok(field) = row.field(schema)
            && field.data_type().is_nested()
        {
            check_alike(
                what,
                first.get_or_insert_with(|| Arc::clone(&field)),
                &field,
            )?;
        }
    }
    Ok(rows)
}

/// Applies [`mixed_rows::without_blanks`] to the values that an expression compares.
pub fn without_blanks(mut expr: Expr, schema: &DFSchema) -> Expr {
    let values: Vec<&mut Expr> = match &mut expr {
        Expr::InList(list) => list.list.iter_mut().chain([&mut *list.expr]).collect(),
        Expr::Between(range) => vec![&mut range.expr, &mut range.low, &mut range.high],
        Expr::Case(Case {
            expr: Some(value),
            when_then_expr,
            ..
        }) => {
            let whens = when_then_expr.iter_mut().map(|(when, _)| &mut **when);
            whens.chain([&mut **value]).collect()
        }
        _ => return expr,
    };
    for value in values {
        if let Some(rows) = mixed_rows::without_blanks(value, schema) {
            *value = rows;
        }
    }
    expr
}

/// Returns true if a field is a CHAR(n) in only some rows of two values.
pub fn have_blanks(row: &Expr, other: &Expr, schema: &DFSchema) -> bool {
    let (Ok(own), Ok(other)) = (row.get_type(schema), other.get_type(schema)) else {
        return false;
    };
    let mut types = mixed_rows::alike(&[&own, &other]).into_iter();
    types.any(|of| mixed_rows::unpadded(&of).is_some())
}

/// Does the same as DataFusion's function [`STRUCT`], but keeps the types of some values.
#[derive(Debug, PartialEq, Eq, Hash)]
struct TypedRow {
    /// The result of [`kept_type`] for each value.
    kept: Vec<Option<Field>>,
    signature: Signature,
}

impl ScalarUDFImpl for TypedRow {
    function_named!(STRUCT);

    fn return_type(&self, _types: &[ArrowType]) -> Result<ArrowType> {
        internal_err!("the type of a row depends on the fields of its values")
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        let values = args.arg_fields.iter().zip(&self.kept).enumerate();
        let fields = values.map(|(at, (value, kept))| {
            let field = Field::new(format!("c{at}"), value.data_type().clone(), true);
            match kept {
                Some(kept) if kept.data_type() == value.data_type() => {
                    field.with_metadata(kept.metadata().clone())
                }
                _ => field,
            }
        });
        Ok(Field::new(STRUCT, ArrowType::Struct(fields.collect()), false).into())
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let ArrowType::Struct(fields) = args.return_field.data_type() else {
            return internal_err!("a row must have fields");
        };
        let values = args
            .args
            .iter()
            .map(|value| value.to_array(args.number_rows));
        let rows = StructArray::try_new(fields.clone(), values.collect::<Result<_>>()?, None)?;
        Ok(ColumnarValue::Array(Arc::new(rows)))
    }
}
