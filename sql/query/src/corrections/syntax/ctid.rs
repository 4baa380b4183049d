//! Lets queries use PostgreSQL's system column `ctid`, which identifies a row of a table.
//!
//! If a query names this column, its stored tables get it as their last column. Because `*` does
//! not include it, [`expand_wildcards`] replaces `*` with the other columns.

use std::ops::ControlFlow;

use sql_catalog::failure::{Failure, Result};
use sql_syntax::names::fold;
use sql_syntax::visitors::visit_expressions;
use sqlparser::ast::{
    BinaryOperator, Expr, FunctionArguments, Ident, JoinConstraint, JoinOperator, ObjectName,
    OrderBy, Query, Select, SelectItem, SelectItemQualifiedWildcardKind, SetExpr, Visit,
    WildcardAdditionalOptions,
};
use types::SqlState;

use super::listed_rows::{arg_table, item_table};
use crate::scope::{Joined, Lookup, Pass, Scope, Table, TableColumns, constraint, parts, walk};
use crate::tables::stored_rows::CTID;

/// Returns true if a query or an expression names the column.
pub fn is_used(tree: &impl Visit) -> bool {
    let found = visit_expressions(tree, |expr| {
        let name = match expr {
            Expr::Identifier(name) => Some(name),
            Expr::CompoundIdentifier(parts) => parts.last(),
            _ => None,
        };
        match name.is_some_and(|name| name.value.eq_ignore_ascii_case(CTID)) {
            true => ControlFlow::Break(()),
            false => ControlFlow::Continue(()),
        }
    });
    found.is_break()
}

/// Replaces `*` and `t.*` with lists of columns. `columns` returns the columns of a table or view,
/// without `ctid`.
///
/// # Errors
/// Returns an error if the columns of a join cannot be listed, or if a NATURAL JOIN or a whole row
/// would include the hidden column, or if the column is compared with a position such as `(1,2)`.
pub fn expand_wildcards(query: &mut Query, columns: TableColumns<'_>) -> Result<()> {
    walk(query, columns, &mut Expander)
}

struct Expander;

impl Pass for Expander {
    fn merge(&mut self, operator: &mut JoinOperator, _: [&Joined; 2], _: &mut Table) -> Result<()> {
        match constraint(operator) {
            // The join would also compare the hidden columns.
            Some(JoinConstraint::Natural) => Err(refused(
                "NATURAL JOIN in a query with ctid; use USING or ON",
            )),
            _ => Ok(()),
        }
    }

    fn select(
        &mut self,
        scope: &Scope,
        select: &mut Select,
        _: Option<&mut OrderBy>,
    ) -> Result<()> {
        for item in std::mem::take(&mut select.projection) {
            let table = item_table(&item).and_then(|name| scope.table(&parts(name)));
            match (&item, table) {
                (SelectItem::Wildcard(_), _) => {
                    for table in scope.own_tables() {
                        select.projection.extend(items(table)?);
                    }
                }
                (_, Some((table, 0))) => select.projection.extend(items(table)?),
                _ => select.projection.push(item),
            }
        }
        Ok(())
    }

    /// Refuses a whole row of a table, as in `SELECT t` or `to_json(t.*)`, and positions.
    fn expr(&mut self, scope: &Scope, expr: &mut Expr) -> Result<()> {
        if compares_position(scope, expr) {
            return Err(refused(
                "comparing ctid with a position such as '(1,2)'; use the primary key",
            ));
        }
        let is_table = |name: &[String]| scope.table(name).is_some_and(|(of, _)| of.is_relation);
        let is_row = match expr {
            Expr::Identifier(name) => {
                is_table(&[fold(name)])
                    && matches!(scope.column(&fold(name))?, Lookup::Missing { .. })
            }
            Expr::Function(call) if let FunctionArguments::List(list) = &call.args => list
                .args
                .iter()
                .filter_map(arg_table)
                .any(|name| is_table(&parts(name))),
            _ => false,
        };
        match is_row {
            true => Err(refused(
                "whole rows of a table in a query with ctid; name the columns",
            )),
            false => Ok(()),
        }
    }
}

/// Returns true if an expression compares the column with a position in PostgreSQL's pages. The
/// column contains the bytes of a key, so the result would be meaningless.
fn compares_position(scope: &Scope, expr: &Expr) -> bool {
    use BinaryOperator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    let operands: Vec<&Expr> = match expr {
        Expr::BinaryOp {
            left,
            op: Eq | NotEq | Lt | LtEq | Gt | GtEq,
            right,
        }
        | Expr::AnyOp { left, right, .. }
        | Expr::AllOp { left, right, .. }
        | Expr::IsDistinctFrom(left, right)
        | Expr::IsNotDistinctFrom(left, right) => vec![left, right],
        Expr::Between {
            expr, low, high, ..
        } => vec![expr, low, high],
        Expr::InList { expr, list, .. } => list.iter().chain([&**expr]).collect(),
        Expr::InSubquery { expr, subquery, .. }
            if let SetExpr::Values(values) = &*subquery.body =>
        {
            values
                .rows
                .iter()
                .flat_map(|row| row.iter())
                .chain([&**expr])
                .collect()
        }
        _ => return false,
    };
    operands.iter().any(|of| is_position(of)) && operands.iter().any(|of| is_column(scope, of))
}

/// Returns true for the system column, also with casts. The scope lists only the other columns.
fn is_column(scope: &Scope, expr: &Expr) -> bool {
    match expr {
        Expr::Nested(expr) | Expr::Cast { expr, .. } => is_column(scope, expr),
        Expr::Identifier(name) => {
            fold(name) == CTID && matches!(scope.column(CTID), Ok(Lookup::Missing { .. }))
        }
        Expr::CompoundIdentifier(names) if let [table @ .., name] = names.as_slice() => {
            let table: Vec<String> = table.iter().map(fold).collect();
            let lacks_it = |of: &Table| of.columns.known.iter().all(|known| known != CTID);
            fold(name) == CTID && scope.table(&table).is_some_and(|(of, _)| lacks_it(of))
        }
        _ => false,
    }
}

/// Returns true for a literal such as `'(1,2)'`, and for an array of them.
fn is_position(expr: &Expr) -> bool {
    match expr {
        Expr::Nested(expr) | Expr::Cast { expr, .. } => is_position(expr),
        Expr::Array(array) => array.elem.iter().any(is_position),
        Expr::Value(literal) if let Some(text) = literal.value.clone().into_string() => {
            let rest = text.trim_start_matches(['{', '"', ' ']).strip_prefix('(');
            let numbers = rest.and_then(|rest| rest.split_once(')')?.0.split_once(','));
            let is_number = |text: &str| text.trim().parse::<u32>().is_ok();
            numbers.is_some_and(|(page, item)| is_number(page) && is_number(item))
        }
        _ => false,
    }
}

/// Returns the items that select all columns of a relation.
fn items(table: &Table) -> Result<Vec<SelectItem>> {
    if table.is_merged {
        return Err(refused("* with ctid and USING; name the columns"));
    }
    // A join with an alias is the only other relation with the hidden columns of its tables.
    let Some(name) = table.written.last().filter(|_| !table.is_join) else {
        return Err(refused(
            "* with ctid and this kind of relation; name the columns",
        ));
    };
    let name = Ident::with_quote('"', name);
    if !table.is_relation {
        let kind = SelectItemQualifiedWildcardKind::ObjectName(ObjectName::from(vec![name]));
        let options = WildcardAdditionalOptions::default();
        return Ok(vec![SelectItem::QualifiedWildcard(kind, options)]);
    }
    let item = |column: &String| {
        let column = Ident::with_quote('"', column);
        SelectItem::UnnamedExpr(Expr::CompoundIdentifier(vec![name.clone(), column]))
    };
    Ok(table.columns.known.iter().map(item).collect())
}

fn refused(what: &str) -> Failure {
    SqlState::Unsupported
        .invalid(format!("not supported: {what}"))
        .into()
}
