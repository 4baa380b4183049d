//! Limits the conditions of subscriptions while `user_statements` is `listed`.

use sql_catalog::allow_list::{not_listed, setting};
use sql_catalog::failure::Result;
use sql_catalog::session::Session;
use sql_syntax::statement::UserStatements;
use sqlparser::ast::{BinaryOperator, Expr, UnaryOperator};
use storage::Read;
use types::schema::Role;

/// Returns `PERMISSION_DENIED` if the list binds the session, and the condition computes something.
pub(super) fn check(read: &dyn Read, session: &Session<'_>, condition: &Expr) -> Result<()> {
    if session.role > Role::User
        || compares(condition)
        || setting(read)?.0 != UserStatements::Listed
    {
        return Ok(());
    }
    Err(not_listed("the condition of a subscription can only compare columns with values").into())
}

fn compares(condition: &Expr) -> bool {
    use BinaryOperator::{And, Eq, Gt, GtEq, Lt, LtEq, NotEq, Or};
    match condition {
        Expr::BinaryOp {
            left,
            op: And | Or,
            right,
        } => compares(left) && compares(right),
        Expr::BinaryOp {
            left,
            op: Eq | NotEq | Lt | LtEq | Gt | GtEq,
            right,
        }
        | Expr::IsDistinctFrom(left, right)
        | Expr::IsNotDistinctFrom(left, right) => {
            (is_column(left) && is_value(right)) || (is_value(left) && is_column(right))
        }
        Expr::Nested(expr)
        | Expr::UnaryOp {
            op: UnaryOperator::Not,
            expr,
        } => compares(expr),
        Expr::InList { expr, list, .. } => is_column(expr) && list.iter().all(is_value),
        Expr::Between {
            expr, low, high, ..
        } => is_column(expr) && is_value(low) && is_value(high),
        Expr::IsNull(expr)
        | Expr::IsNotNull(expr)
        | Expr::IsTrue(expr)
        | Expr::IsNotTrue(expr)
        | Expr::IsFalse(expr)
        | Expr::IsNotFalse(expr) => is_column(expr),
        other => is_column(other) || is_value(other),
    }
}

fn is_column(expr: &Expr) -> bool {
    matches!(expr, Expr::Identifier(_) | Expr::CompoundIdentifier(_))
}

fn is_value(expr: &Expr) -> bool {
    match expr {
        Expr::Value(_) => true,
        Expr::UnaryOp {
            op: UnaryOperator::Minus,
            expr,
        } => matches!(**expr, Expr::Value(_)),
        Expr::Function(call) => call.to_string().eq_ignore_ascii_case("current_user"),
        _ => false,
    }
}
