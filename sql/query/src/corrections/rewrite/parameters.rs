//! Gives parameters that are not texts the type of the operand next to them, as PostgreSQL does. If
//! `no` is text, `no = $1` with the value 7 compares it with the text '7', whereas the literal 7
//! would be an error.
//!
//! [`crate::corrections::syntax::params`] marks each of these parameters with a call of [`marker`],
//! and [`typed`] removes the marks.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType as ArrowType, Field, FieldRef};
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{DFSchema, Result, internal_err};
use datafusion::logical_expr::expr::{
    Between, BinaryExpr, Case, Cast, InList, InSubquery, Like, ScalarFunction,
};
use datafusion::logical_expr::planner::RawBinaryExpr;
use datafusion::logical_expr::{
    ColumnarValue, Expr, Operator, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl,
    Signature, Volatility, lit,
};
use sql_functions::expr_types::ExprTypes;
use sql_functions::function_named;
use sql_functions::time_zone;
use sql_functions::values::{convert, lists};
use sql_syntax::names::OF_ONE_TYPE;
use sqlparser::ast::BinaryOperator;
use types::cell::to_text;
use types::value::{DataType, ElementType};

use super::rows;
use crate::corrections::syntax::cast_names::NAMED_CAST;
use crate::corrections::syntax::params::MARKER;
use crate::corrections::syntax::row_fields;
use crate::corrections::syntax::whole_rows::ROW_OF;

/// Returns the function of this name if it marks a parameter or a cast, or if the planner replaces
/// its calls. Such a function returns its first argument.
pub fn marker(name: &str) -> Option<ScalarUDF> {
    if ![MARKER, NAMED_CAST, ROW_OF].contains(&name) && !row_fields::is_planned(name) {
        return None;
    }
    Some(ScalarUDF::new_from_impl(Marker {
        name: name.to_owned(),
        signature: Signature::variadic_any(Volatility::Immutable),
    }))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Marker {
    name: String,
    signature: Signature,
}

impl ScalarUDFImpl for Marker {
    function_named!(self.name);

    fn return_type(&self, types: &[ArrowType]) -> Result<ArrowType> {
        match types.first() {
            Some(of) => Ok(of.clone()),
            None => internal_err!("{} has no argument", self.name),
        }
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        match args.arg_fields.first() {
            Some(field) => Ok(Arc::clone(field)),
            None => internal_err!("{} has no argument", self.name),
        }
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        match args.args.into_iter().next() {
            Some(value) => Ok(value),
            None => internal_err!("{} has no argument", self.name),
        }
    }
}

/// Sets the type of an unbound parameter that is an operand of a JSON or array operator. Clients
/// ask for the types of parameters before they send the values.
pub fn type_operands(expr: &mut RawBinaryExpr, schema: &DFSchema) {
    use BinaryOperator::{
        ArrowAt, AtArrow, HashArrow, HashLongArrow, HashMinus, PGOverlap, QuestionAnd,
        QuestionPipe, StringConcat,
    };
    let (unknown, other) = match (&mut expr.left, &mut expr.right) {
        (left @ Expr::Placeholder(_), right) => (left, right),
        (left, right @ Expr::Placeholder(_)) => (right, left),
        _ => return,
    };
    let texts = ElementType::try_from(DataType::Text);
    let of = match (&expr.op, texts) {
        (HashArrow | HashLongArrow | HashMinus | QuestionAnd | QuestionPipe, Ok(texts)) => {
            Some(lists::field("", texts, true))
        }
        (ArrowAt | AtArrow | PGOverlap | StringConcat, _) => match other.field(schema) {
            Ok(field) => {
                let is_array = matches!(field.data_type(), ArrowType::List(_));
                let is_typed = is_array || convert::data_type(&field) == DataType::Json;
                is_typed.then(|| field.as_ref().clone())
            }
            Err(_) => None,
        },
        _ => None,
    };
    if let Some(of) = of {
        set_type(unknown, of);
    }
}

/// Sets the type of a parameter without a value, unless the type is known.
pub fn set_type(expr: &mut Expr, of: Field) {
    if let Expr::Placeholder(parameter) = expr
        && parameter.field.is_none()
    {
        parameter.field = Some(Arc::new(of));
    }
}

/// Returns the value of a marked parameter, or None for any other expression.
fn marked(expr: &Expr) -> Option<&Expr> {
    match expr {
        Expr::ScalarFunction(call) if call.func.name() == MARKER => call.args.first(),
        _ => None,
    }
}

/// Removes the marks in `expr`, and gives the parameters the type of the operands next to them.
///
/// # Errors
/// Returns no errors of its own.
pub fn typed(expr: Expr, schema: &DFSchema) -> Result<Expr> {
    if !expr.exists(|expr| Ok(marked(expr).is_some()))? {
        return Ok(expr);
    }
    let typed = expr.transform_down(|mut expr| {
        if let Some(value) = marked(&expr) {
            return Ok(Transformed::yes(value.clone()));
        }
        adapt(&mut expr, schema);
        Ok(Transformed::yes(expr))
    })?;
    Ok(typed.data)
}

/// Gives the parameters among the operands of `expr` the type of the other operands.
fn adapt(expr: &mut Expr, schema: &DFSchema) {
    match expr {
        Expr::BinaryExpr(BinaryExpr { left, op, right }) if compares(*op) => {
            match_types([&mut **left, &mut **right], schema);
        }
        Expr::Like(Like { expr, pattern, .. }) => {
            match_types([&mut **expr, &mut **pattern], schema);
        }
        Expr::InList(InList { expr, list, .. }) => {
            match_types(std::iter::once(&mut **expr).chain(list), schema);
        }
        Expr::Between(Between {
            expr, low, high, ..
        }) => match_types([&mut **expr, &mut **low, &mut **high], schema),
        Expr::InSubquery(InSubquery { expr, subquery, .. }) => {
            let columns = subquery.subquery.schema().fields();
            for (value, column) in rows::values(expr, columns.len()).iter_mut().zip(columns) {
                convert_to_text(value, column.data_type());
            }
        }
        Expr::Case(Case {
            expr: Some(expr),
            when_then_expr,
            ..
        }) => {
            let whens = when_then_expr.iter_mut().map(|(when, _)| &mut **when);
            match_types(std::iter::once(&mut **expr).chain(whens), schema);
        }
        Expr::ScalarFunction(ScalarFunction { func, args })
            if OF_ONE_TYPE.contains(&func.name()) =>
        {
            match_types(args, schema);
        }
        _ => {}
    }
}

fn compares(op: Operator) -> bool {
    matches!(
        op,
        Operator::Eq
            | Operator::NotEq
            | Operator::Lt
            | Operator::LtEq
            | Operator::Gt
            | Operator::GtEq
            | Operator::IsDistinctFrom
            | Operator::IsNotDistinctFrom
            | Operator::RegexMatch
            | Operator::RegexIMatch
            | Operator::RegexNotMatch
            | Operator::RegexNotIMatch
            | Operator::LikeMatch
            | Operator::ILikeMatch
            | Operator::NotLikeMatch
            | Operator::NotILikeMatch
    )
}

fn match_types<'a>(operands: impl IntoIterator<Item = &'a mut Expr>, schema: &DFSchema) {
    let mut operands: Vec<&mut Expr> = operands.into_iter().collect();
    let known = operands.iter().find(|operand| marked(operand).is_none());
    let Some(Ok(of)) = known.map(|operand| operand.get_type(schema)) else {
        return;
    };
    for operand in &mut operands {
        convert_to_text(operand, &of);
    }
}

/// Replaces a parameter with a string literal, which takes the type of the value that it is
/// compared with. Next to a number, the parameter stays a number.
fn convert_to_text(operand: &mut Expr, of: &ArrowType) {
    if *of == ArrowType::Float32
        && let Some(real) = marked(operand)
            .and_then(text)
            .and_then(|t| t.parse::<f32>().ok())
    {
        // Convert the parameter to REAL, because the DOUBLE 0.1 does not equal the REAL 0.1.
        *operand = lit(real);
        return;
    }
    if of.is_numeric() || of.is_null() {
        return;
    }
    let value = marked(operand).filter(|value| !is_longer(value, of));
    if let Some(text) = value.and_then(text) {
        *operand = lit(text);
    }
}

/// Returns true if a value of type `of` would lose a part of the parameter, as a DATE loses the
/// time of a TIMESTAMP. A TIMESTAMP and a DATETIME lose the time zone.
fn is_longer(value: &Expr, of: &ArrowType) -> bool {
    let is_part = match of {
        ArrowType::Date32 | ArrowType::Time64(_) => true,
        ArrowType::Timestamp(..) => !time_zone::is_utc(),
        _ => false,
    };
    matches!(value, Expr::Cast(Cast { field, .. }) if is_part && field.data_type() != of)
}

/// Returns the text of a literal.
fn text(literal: &Expr) -> Option<String> {
    match literal {
        Expr::Literal(value, _) => {
            if let Some(text) = value.try_as_str() {
                return text.map(str::to_owned);
            }
            let array = value.to_array().ok()?;
            let field = Field::new("", value.data_type(), true);
            let values = convert::to_values(&array, convert::data_type(&field)).ok()?;
            values.first().map(to_text)
        }
        Expr::Negative(inner) => Some(format!("-{}", text(inner)?)),
        Expr::Cast(Cast { expr, .. }) => text(expr),
        _ => None,
    }
}
