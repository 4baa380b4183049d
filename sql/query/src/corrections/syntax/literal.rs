//! Evaluates literals without a planner. Most INSERTs, UPDATEs and lookups only contain literals.

use sql_catalog::session::Param;
use sql_functions::values::assignment::normalized;
use sql_functions::values::numbers;
use sql_syntax::names;
use sqlparser::ast::{DataType, Expr, FunctionArguments, UnaryOperator, Value as Literal};
use types::Result;
use types::value::Value;

use super::params;

/// Returns the value of a literal or parameter, which may be negative or in parentheses. Returns
/// None for any other expression.
///
/// # Errors
/// `INVALID_PARAMETER` if the parameter has no value, and those of [`normalized`].
pub fn value(expr: &Expr, params: &[Param]) -> Result<Option<Value>> {
    match expr {
        Expr::Nested(inner) => value(inner, params),
        Expr::Cast {
            expr,
            data_type: DataType::JSONB,
            ..
        } => match value(expr, params)? {
            Some(json @ Value::Json(_)) => normalized(json).map(Some),
            _ => Ok(None),
        },
        Expr::UnaryOp {
            op: UnaryOperator::Minus,
            expr,
        } => match &**expr {
            Expr::Value(literal) => match &literal.value {
                Literal::Number(digits, _) => Ok(numbers::of_literal(&format!("-{digits}"))),
                _ => Ok(None),
            },
            _ => Ok(None),
        },
        Expr::Value(literal) => Ok(match &literal.value {
            Literal::Null => Some(Value::Null),
            Literal::Boolean(v) => Some(Value::Boolean(*v)),
            Literal::Number(digits, _) => numbers::of_literal(digits),
            Literal::SingleQuotedString(text)
            | Literal::EscapedStringLiteral(text)
            | Literal::UnicodeStringLiteral(text) => Some(Value::Text(text.clone())),
            Literal::DollarQuotedString(text) => Some(Value::Text(text.value.clone())),
            Literal::Placeholder(name) => {
                let Param { value, declared } = params::named(name, params)?;
                match (value, declared.as_deref()) {
                    (_, None) => Some(value.clone()),
                    (Value::Json(_), Some("JSONB")) => Some(normalized(value.clone())?),
                    _ => None,
                }
            }
            _ => None,
        }),
        _ => Ok(None),
    }
}

/// Returns the name of a function that is called without arguments, such as `NOW()` or
/// `CURRENT_TIMESTAMP`. Returns None for any other expression.
pub fn function_name(expr: &Expr) -> Option<String> {
    let Expr::Function(function) = expr else {
        return None;
    };
    let no_arguments = match &function.args {
        FunctionArguments::None => true,
        FunctionArguments::List(list) => {
            list.args.is_empty() && list.clauses.is_empty() && list.duplicate_treatment.is_none()
        }
        FunctionArguments::Subquery(_) => false,
    };
    let plain = function.filter.is_none()
        && function.over.is_none()
        && function.within_group.is_empty()
        && function.null_treatment.is_none();
    match function.name.0.as_slice() {
        [part] if no_arguments && plain => part.as_ident().map(names::fold),
        _ => None,
    }
}
