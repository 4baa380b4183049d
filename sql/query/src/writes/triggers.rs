//! Compiles the expressions of triggers.
//!
//! Every statement compiles those that it reaches, because most of them depend on its time. The
//! common ones, such as `now()`, `OLD.created_at` and `TG_OP = 'INSERT'`, do not need DataFusion.

use std::ops::ControlFlow;

use sql_catalog::sequences::split_name;
use sql_catalog::session::Session;
use sql_functions::of_session::session_value;
use sql_syntax::names::{fold, full_name};
use sql_syntax::parse::called_sequence;
use sql_syntax::visitors::visit_expressions_mut;
use sqlparser::ast::{AccessExpr, BinaryOperator, CastKind, DataType, Expr, Value as Literal};
use types::schema::Table;
use types::value::Value;
use types::{Result, SqlState};

use super::eval::CompiledExpr;
use super::expressions::Scope;
use crate::corrections::syntax::literal;
use crate::engine::QueryEngine;

/// Functions whose value is the same for all rows of a statement.
const SAME_FOR_ALL_ROWS: [&str; 3] = ["current_timestamp", "current_user", "now"];

impl QueryEngine {
    /// Compiles an expression of a trigger. Its rows have the values of NEW, followed by those of
    /// OLD if there are any. `operation` is the value of TG_OP.
    ///
    /// # Errors
    /// Those of [`QueryEngine::compile`].
    pub fn compile_for_trigger(
        &self,
        (table, operation): (&Table, &str),
        expr: &Expr,
        session: &Session<'_>,
    ) -> Result<CompiledExpr> {
        if let Some(value) = self.trigger_constant(expr, operation, session)? {
            return Ok(CompiledExpr::of_value(value));
        }
        if let Some(at) = position(table, expr)? {
            let column = &table.columns[at % table.columns.len()];
            return Ok(CompiledExpr::stored_at(at).with_type(column.data_type));
        }
        let mut expr = expr.clone();
        let visited = visit_expressions_mut(&mut expr, |part| {
            if is_operation(part) {
                *part = Expr::Cast {
                    kind: CastKind::Cast,
                    expr: Box::new(Expr::value(Literal::SingleQuotedString(operation.into()))),
                    data_type: DataType::Text,
                    format: None,
                };
            }
            // The name must not mean a temporary sequence, or one that the statement has used.
            if let Some(text) = called_sequence(part)
                && let Some((None, name)) = split_name(text)
                && let Some(namespace) = session.namespace
            {
                *text = full_name(namespace, &name);
            }
            let column = match part {
                Expr::CompoundFieldAccess { root, access_chain } => {
                    join_column(root, access_chain);
                    &**root
                }
                other => &*other,
            };
            match position(table, column) {
                Ok(_) => ControlFlow::Continue(()),
                Err(error) => ControlFlow::Break(error),
            }
        });
        if let ControlFlow::Break(error) = visited {
            return Err(error);
        }
        let compiled = self.compile_with_rows(&Scope::trigger(table)?, None, &expr, session, &[]);
        compiled.map_err(|mut error| {
            if error.state == SqlState::AmbiguousColumn {
                error.message.push_str("; write NEW. or OLD. before it");
            }
            error
        })
    }

    /// Returns the value of a literal, of a function such as `now()`, or of `TG_OP = '…'`.
    fn trigger_constant(
        &self,
        expr: &Expr,
        operation: &str,
        session: &Session<'_>,
    ) -> Result<Option<Value>> {
        match expr {
            Expr::Nested(inner) => self.trigger_constant(inner, operation, session),
            Expr::Function(_) => {
                let name = literal::function_name(expr);
                let name = name.filter(|name| SAME_FOR_ALL_ROWS.contains(&name.as_str()));
                Ok(name.and_then(|name| session_value(&name, session, &self.entropy)))
            }
            Expr::BinaryOp {
                left,
                op: BinaryOperator::Eq,
                right,
            } if is_operation(left) => Ok(match literal::value(right, &[])? {
                Some(Value::Text(text)) => Some(Value::Boolean(text == operation)),
                _ => None,
            }),
            _ => literal::value(expr, &[]),
        }
    }
}

fn is_operation(expr: &Expr) -> bool {
    matches!(expr, Expr::Identifier(name) if fold(name) == "tg_op")
}

/// Makes `NEW.tags` the root of `NEW.tags[1]`, so that NEW is not taken for the whole row.
fn join_column(root: &mut Expr, access_chain: &mut Vec<AccessExpr>) {
    if let Expr::Identifier(row) = &*root
        && let [AccessExpr::Dot(Expr::Identifier(column)), _, ..] = access_chain.as_slice()
    {
        *root = Expr::CompoundIdentifier(vec![row.clone(), column.clone()]);
        access_chain.remove(0);
    }
}

/// Returns the position of `NEW.column` or `OLD.column` in the row, or `None` for other
/// expressions.
fn position(table: &Table, expr: &Expr) -> Result<Option<usize>> {
    let Expr::CompoundIdentifier(parts) = expr else {
        return Ok(None);
    };
    let [row, name] = parts.as_slice() else {
        return Ok(None);
    };
    let (row, name) = (fold(row), fold(name));
    let first = match row.as_str() {
        "new" => 0,
        "old" => table.columns.len(),
        _ => return Ok(None),
    };
    match table.columns.iter().position(|column| column.name == name) {
        Some(at) => Ok(Some(first + at)),
        None => {
            let message = format!("record \"{row}\" has no field \"{name}\"");
            Err(SqlState::UndefinedColumn.invalid(message))
        }
    }
}
