//! Finds and replaces the sequences from which the default of a column takes numbers, as in
//! `nextval('s')` and `'INV-' || nextval('s')`.

use std::ops::ControlFlow;

use sqlparser::ast::{Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Value};
use types::Result;
use types::schema::DefaultExpr;

use super::column_sequences::next_call;
use super::expressions::{expression, expression_text};
use crate::visitors::{visit_expressions, visit_expressions_mut};

/// Returns the names in the default's calls of `nextval`. An identity column has none.
pub fn default_sequences(default: Option<&DefaultExpr>) -> Result<Vec<String>> {
    let mut names = Vec::new();
    match default {
        Some(DefaultExpr::NextVal(name)) => names.push(name.clone()),
        Some(DefaultExpr::Expression(text)) if may_call(text) => {
            let _: ControlFlow<()> = visit_expressions(&expression(text)?, |expr| {
                names.extend(next_call(expr));
                ControlFlow::Continue(())
            });
        }
        _ => {}
    }
    Ok(names)
}

/// Replaces the names of those sequences in a default for which `new_name` returns another one.
pub fn rename_sequences(
    default: &mut DefaultExpr,
    new_name: impl Fn(&str) -> Option<String>,
) -> Result<()> {
    match default {
        DefaultExpr::NextVal(name) | DefaultExpr::Identity { sequence: name, .. } => {
            if let Some(new) = new_name(name) {
                *name = new;
            }
        }
        DefaultExpr::Expression(text) if may_call(text) => {
            let (mut expr, mut is_changed) = (expression(text)?, false);
            let _: ControlFlow<()> = visit_expressions_mut(&mut expr, |expr| {
                if let Some(new) = next_call(expr).and_then(|name| new_name(&name))
                    && let Expr::Function(function) = expr
                    && let FunctionArguments::List(list) = &mut function.args
                {
                    let name = Expr::Value(Value::SingleQuotedString(new).into());
                    list.args = vec![FunctionArg::Unnamed(FunctionArgExpr::Expr(name))];
                    is_changed = true;
                }
                ControlFlow::Continue(())
            });
            if is_changed {
                *text = expression_text(&expr)?;
            }
        }
        _ => {}
    }
    Ok(())
}

/// Returns false if the text certainly calls no `nextval`. This is faster than parsing it.
fn may_call(text: &str) -> bool {
    text.to_ascii_lowercase().contains("nextval")
}
