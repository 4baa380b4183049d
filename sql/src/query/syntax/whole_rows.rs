//! Finds whole rows of tables that are used as values, such as `t` in `SELECT t FROM t`, and `b.*`
//! in `b.* IS DISTINCT FROM a.*`. They become calls of [`ROW_OF`], which `rewrite::table_rows`
//! replaces with the columns.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::ops::ControlFlow;

use datafusion::common::{DataFusionError, SchemaError};
use datafusion::sql::sqlparser::ast::{
    Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, ObjectName, Query,
    TableFactor, Value, Visitor, VisitorMut,
};

use super::set_functions::{call, unnamed};
use crate::names;
use crate::visitors::{visit, visit_mut};

/// The function whose argument is the name of a table in FROM, and whose result is the row.
/// `$row_of(t)` is the column `t` if there is one. `$row_of(NULL, 't')` is always the row.
pub const ROW_OF: &str = "$row_of";

/// Returns the row for `t.*` in an expression. Returns `None` for other expressions.
pub fn of_wildcard(expr: &Expr) -> Option<Expr> {
    match expr {
        Expr::QualifiedWildcard(table, _) => row_of(table),
        _ => None,
    }
}

/// Replaces `t.*` in the arguments of a function.
pub fn replace_arguments(function: &mut Function) {
    let FunctionArguments::List(list) = &mut function.args else {
        return;
    };
    for arg in &mut list.args {
        if let FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(table)) = arg
            && let Some(row) = row_of(table)
        {
            *arg = unnamed(row);
        }
    }
}

fn row_of(table: &ObjectName) -> Option<Expr> {
    let name = table.0.last()?.as_ident()?;
    let args = [Value::Null, Value::SingleQuotedString(names::fold(name))];
    let args = args.map(|arg| unnamed(Expr::Value(arg.into())));
    Some(call(ROW_OF, args.into()))
}

/// Replaces the names of tables that stand for rows, if the error says that there is no column with
/// such a name. Returns false for any other error.
pub fn replace_names(query: &mut Query, error: &DataFusionError) -> bool {
    let DataFusionError::SchemaError(error, _) = error.find_root() else {
        return false;
    };
    let SchemaError::FieldNotFound { field, .. } = &**error else {
        return false;
    };
    let mut tables = Tables(BTreeSet::new());
    let ControlFlow::Continue(()) = visit(query, &mut tables);
    if field.relation.is_some() || !tables.0.contains(&field.name) {
        return false;
    }
    // A name that is also that of a column keeps its meaning, because the planner looks for the
    // column first.
    let mut replacer = Replacer {
        tables: tables.0,
        count: 0,
    };
    let ControlFlow::Continue(()) = visit_mut(query, &mut replacer);
    replacer.count > 0
}

/// The names and aliases of the tables in FROM.
struct Tables(BTreeSet<String>);

impl Visitor for Tables {
    type Break = Infallible;

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<Infallible> {
        let alias = match factor {
            TableFactor::Table { alias, .. }
            | TableFactor::Derived { alias, .. }
            | TableFactor::NestedJoin { alias, .. } => alias.as_ref().map(|alias| &alias.name),
            _ => None,
        };
        let name: Option<&Ident> = match (alias, factor) {
            (None, TableFactor::Table { name, .. }) => {
                name.0.last().and_then(|name| name.as_ident())
            }
            (alias, _) => alias,
        };
        self.0.extend(name.map(names::fold));
        ControlFlow::Continue(())
    }
}

struct Replacer {
    tables: BTreeSet<String>,
    count: usize,
}

impl VisitorMut for Replacer {
    type Break = Infallible;

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Infallible> {
        if let Expr::Identifier(name) = expr
            && self.tables.contains(&names::fold(name))
        {
            *expr = call(ROW_OF, vec![unnamed(Expr::Identifier(name.clone()))]);
            self.count += 1;
        }
        ControlFlow::Continue(())
    }
}
