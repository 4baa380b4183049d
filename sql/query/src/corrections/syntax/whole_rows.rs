//! Finds whole rows of tables that are used as values, such as `t` in `SELECT t FROM t`, and `b.*`
//! in `b.* IS DISTINCT FROM a.*`. They become calls of [`ROW_OF`], which `rewrite::table_rows`
//! replaces with the columns.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use datafusion::common::DFSchema;
use sql_syntax::names;
use sql_syntax::visitors::visit_expressions_mut;
use sqlparser::ast::helpers::attached_token::AttachedToken;
use sqlparser::ast::{
    DuplicateTreatment, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArgumentClause,
    FunctionArguments, GroupByExpr, ObjectName, Query, SelectItem, SetExpr, Value, VisitMut,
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
        if let FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) = arg {
            write_rows(value);
        }
    }
    // With DISTINCT, the keys of ORDER BY must have the same form as the arguments.
    for clause in &mut list.clauses {
        if let FunctionArgumentClause::OrderBy(keys) = clause
            && list.duplicate_treatment == Some(DuplicateTreatment::Distinct)
        {
            keys.iter_mut().for_each(|key| write_rows(&mut key.expr));
        }
    }
}

/// Does [`write_rows`] in the list of a SELECT.
pub fn replace_items(items: &mut [SelectItem]) {
    for item in items {
        if let SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } = item {
            write_rows(expr);
        }
    }
}

/// Does [`write_rows`] in every ARRAY and CASE of a query with groups or DISTINCT, because an
/// expression must have the same form in all its clauses.
pub fn replace_in_groups(query: &mut Query) {
    fn replace(part: &mut impl VisitMut) {
        let _: ControlFlow<()> = visit_expressions_mut(part, |expr| {
            if matches!(expr, Expr::Array(_) | Expr::Case { .. }) {
                write_rows(expr);
            }
            ControlFlow::Continue(())
        });
    }
    let mut bodies = vec![&mut *query.body];
    while let Some(body) = bodies.pop() {
        let select = match body {
            SetExpr::SetOperation { left, right, .. } => {
                bodies.extend([&mut **left, &mut **right]);
                continue;
            }
            SetExpr::Select(select) => select,
            _ => continue,
        };
        let has_none =
            matches!(&select.group_by, GroupByExpr::Expressions(all, _) if all.is_empty());
        if !has_none || select.distinct.is_some() {
            replace(&mut select.projection);
            replace(&mut select.distinct);
            replace(&mut select.group_by);
            replace(&mut select.having);
            replace(&mut select.named_window);
            replace(&mut query.order_by);
        }
    }
}

/// Writes `(a, b)` as a call of ROW, which keeps types such as JSON. It also does so in the fields
/// of a row, the elements of an array and the results of a CASE.
fn write_rows(value: &mut Expr) {
    match value {
        Expr::Tuple(fields) => {
            fields.iter_mut().for_each(write_rows);
            let fields = std::mem::take(fields).into_iter().map(unnamed);
            *value = call("row", fields.collect());
        }
        Expr::Nested(inner) => write_rows(inner),
        Expr::Array(array) => array.elem.iter_mut().for_each(write_rows),
        Expr::Case {
            conditions,
            else_result,
            ..
        } => {
            let results = conditions.iter_mut().map(|branch| &mut branch.result);
            results
                .chain(else_result.as_deref_mut())
                .for_each(write_rows);
        }
        _ => {}
    }
}

/// Returns the row of a table. `kind` is [`NAMED_FIELDS`] or [`NUMBERED_FIELDS`].
fn row_of(table: &ObjectName, kind: Value) -> Option<Expr> {
    let name = table.0.last()?.as_ident()?;
    let args = [kind, Value::SingleQuotedString(names::fold(name))];
    let args = args.map(|arg| unnamed(Expr::Value(arg.into())));
    Some(call(ROW_OF, args.into()))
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
