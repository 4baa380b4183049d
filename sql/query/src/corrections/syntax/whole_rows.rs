//! Finds whole rows of tables that are used as values, such as `t` in `SELECT t FROM t`, and `b.*`
//! in `b.* IS DISTINCT FROM a.*`. They become calls of [`ROW_OF`], which `rewrite::table_rows`
//! replaces with the columns.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::ops::ControlFlow;

use datafusion::common::{DFSchema, DataFusionError, SchemaError};
use sql_syntax::names;
use sql_syntax::visitors::{visit, visit_expressions_mut, visit_mut};
use sqlparser::ast::helpers::attached_token::AttachedToken;
use sqlparser::ast::{
    Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, ObjectName, Query,
    Select, SelectItem, TableFactor, Value, Visitor, VisitorMut,
};

pub use super::set_functions::ROW_OF;
use super::set_functions::{call, unnamed};

/// The name of the row proposed for insertion in ON CONFLICT DO UPDATE.
pub const EXCLUDED: &str = "excluded";

/// The first argument of [`ROW_OF`] for `t.*`, whose fields have the names of the columns.
const NAMED_FIELDS: Value = Value::Null;
/// The first argument of [`ROW_OF`] for `ROW(t.*)`, whose fields are `f1`, `f2` and so on.
const NUMBERED_FIELDS: Value = Value::Boolean(false);

/// Returns the row for `t.*` in an expression. Returns `None` for other expressions.
pub fn of_wildcard(expr: &Expr) -> Option<Expr> {
    match expr {
        Expr::QualifiedWildcard(table, _) => row_of(table, NAMED_FIELDS),
        _ => None,
    }
}

/// Returns the row for `ROW(t.*)`. Returns `None` for other calls.
pub fn of_constructor(function: &Function) -> Option<Expr> {
    let FunctionArguments::List(list) = &function.args else {
        return None;
    };
    match list.args.as_slice() {
        [FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(table))]
            if function.name.to_string().eq_ignore_ascii_case("row") =>
        {
            row_of(table, NUMBERED_FIELDS)
        }
        _ => None,
    }
}

/// Replaces `t.*` in the arguments of a function. Also writes `(a + 1, b)` there as a call of ROW,
/// because DataFusion accepts only rows that begin with a column or a literal.
pub fn replace_arguments(function: &mut Function) {
    let FunctionArguments::List(list) = &mut function.args else {
        return;
    };
    for arg in &mut list.args {
        if let FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(table)) = arg
            && let Some(row) = row_of(table, NAMED_FIELDS)
        {
            *arg = unnamed(row);
        }
        if let FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::Tuple(values))) = arg {
            let values = std::mem::take(values).into_iter().map(unnamed);
            *arg = unnamed(call("row", values.collect()));
        }
    }
}

/// Writes `(a, b)` in the list of a SELECT as a call of ROW, which keeps types such as JSON.
pub fn replace_items(items: &mut [SelectItem]) {
    for item in items {
        if let SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } = item
            && let Expr::Tuple(values) = expr
        {
            let values = std::mem::take(values).into_iter().map(unnamed);
            *expr = call("row", values.collect());
        }
    }
}

/// Returns the row of a table. `kind` is [`NAMED_FIELDS`] or [`NUMBERED_FIELDS`].
fn row_of(table: &ObjectName, kind: Value) -> Option<Expr> {
    let name = table.0.last()?.as_ident()?;
    let args = [kind, Value::SingleQuotedString(names::fold(name))];
    let args = args.map(|arg| unnamed(Expr::Value(arg.into())));
    Some(call(ROW_OF, args.into()))
}

/// Returns true for the error of a row whose table the planner does not find.
pub fn is_missing(error: &DataFusionError) -> bool {
    matches!(error.find_root(), DataFusionError::Plan(text) if text.starts_with("missing FROM"))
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
        depth: 0,
    };
    let ControlFlow::Continue(()) = visit_mut(query, &mut replacer);
    replacer.count > 0
}

/// Replaces the name `t` of a table with `t.*` in an expression over these columns, unless a column
/// has the same name. `other` is a further name that stands for a row.
pub fn replace_names_in(expr: &mut Expr, schema: &DFSchema, other: Option<&str>) {
    let tables = schema.iter().filter_map(|(table, _)| Some(table?.table()));
    let tables: BTreeSet<&str> = tables.chain(other).collect();
    let is_row =
        |name: &str| tables.contains(name) && !schema.has_column_with_unqualified_name(name);
    let _: ControlFlow<()> = visit_expressions_mut(expr, |expr| {
        if let Expr::Identifier(name) = expr
            && is_row(&names::fold(name))
        {
            let table = ObjectName::from(vec![name.clone()]);
            *expr = Expr::QualifiedWildcard(table, AttachedToken::empty());
        }
        ControlFlow::Continue(())
    });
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
    /// Nesting depth of the visited query, from 1.
    depth: usize,
}

impl VisitorMut for Replacer {
    type Break = Infallible;

    fn pre_visit_query(&mut self, _: &mut Query) -> ControlFlow<Infallible> {
        self.depth += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<Infallible> {
        self.depth -= 1;
        ControlFlow::Continue(())
    }

    /// Keeps the names of the columns of subqueries, because outer queries refer to them.
    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<Infallible> {
        for item in &mut select.projection {
            if let SelectItem::UnnamedExpr(Expr::Identifier(name)) = item
                && self.depth > 1
                && self.tables.contains(&names::fold(name))
            {
                let (expr, alias) = (Expr::Identifier(name.clone()), name.clone());
                *item = SelectItem::ExprWithAlias { expr, alias };
            }
        }
        ControlFlow::Continue(())
    }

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
