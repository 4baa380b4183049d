//! Simplifies queries of tables that never have rows, such as `pg_inherits`.
//!
//! Clients ask for kinds of objects that Duet does not have. Their queries contain expressions that
//! the planner does not support. These expressions are removed, because the result has no rows
//! anyway.

use std::ops::ControlFlow;

use datafusion::arrow::datatypes::DataType as ArrowType;
use sql_syntax::names;
use sql_syntax::visitors::visit;
use sqlparser::ast::{
    CastKind, DataType, Expr, GroupByExpr, Ident, JoinOperator, ObjectName, Query, Select,
    SelectItem, SetExpr, TableFactor, TableWithJoins, Value, Visit, Visitor,
};
use sqlparser::dialect::PostgreSqlDialect;
use sqlparser::parser::Parser;

use super::result_names;
use crate::pg_catalog::definitions::{self, DefinedColumn};
use crate::pg_catalog::{PG_CATALOG, is_always_empty};

/// Aggregate functions. Without GROUP BY, a query with one of them returns a row even if its tables
/// have none.
const AGGREGATES: [&str; 18] = [
    "array_agg",
    "avg",
    "bit_and",
    "bit_or",
    "bool_and",
    "bool_or",
    "count",
    "every",
    "json_agg",
    "json_object_agg",
    "jsonb_agg",
    "jsonb_object_agg",
    "max",
    "min",
    "stddev",
    "string_agg",
    "sum",
    "variance",
];

/// A function that returns a row for each partitioned table above a relation. Duet has no
/// partitioned tables, so it never returns rows.
const ANCESTORS: &str = "pg_partition_ancestors";

/// A function that returns a row for each option of a foreign table, which Duet does not have.
const OPTIONS: &str = "pg_options_to_table";

/// Replaces each SELECT that has no rows with one that reads no tables.
pub fn simplify(query: &mut Query) {
    if let SetExpr::Select(select) = &mut *query.body
        && has_no_rows(select)
    {
        // ORDER BY may contain columns of the removed tables.
        query.order_by = None;
    }
    simplify_body(&mut query.body);
}

fn simplify_body(body: &mut SetExpr) {
    match body {
        SetExpr::Select(select) if has_no_rows(select) => clear(select),
        SetExpr::SetOperation { left, right, .. } => {
            simplify_body(left);
            simplify_body(right);
            if let Some(row) = as_select(right) {
                **right = row;
            }
        }
        _ => {}
    }
}

/// Converts VALUES with one row to a SELECT. The optimizer fails if UNION combines VALUES with a
/// SELECT without rows.
fn as_select(body: &SetExpr) -> Option<SetExpr> {
    let SetExpr::Values(values) = body else {
        return None;
    };
    let [row] = values.rows.as_slice() else {
        return None;
    };
    let parser = Parser::new(&PostgreSqlDialect {}).try_with_sql("SELECT 1");
    let query = parser.and_then(|mut parser| parser.parse_query()).ok()?;
    let SetExpr::Select(mut select) = *query.body else {
        return None;
    };
    let items = (1..).zip(row.iter()).map(|(at, expr)| {
        let alias = Ident::with_quote('"', format!("column{at}"));
        let expr = expr.clone();
        SelectItem::ExprWithAlias { expr, alias }
    });
    select.projection = items.collect();
    Some(SetExpr::Select(select))
}

/// Returns true if the query is a SELECT without rows.
pub fn is_empty(query: &Query) -> bool {
    match &*query.body {
        SetExpr::Select(select) => has_no_rows(select),
        _ => false,
    }
}

fn has_no_rows(select: &Select) -> bool {
    let is_plain = |item: &SelectItem| {
        matches!(
            item,
            SelectItem::UnnamedExpr(_) | SelectItem::ExprWithAlias { .. }
        )
    };
    let is_ungrouped = matches!(&select.group_by, GroupByExpr::Expressions(by, _) if by.is_empty());
    select.projection.iter().all(is_plain)
        && (select.from.iter().any(is_empty_join) || select.projection.iter().any(is_ancestors))
        && !(is_ungrouped && (aggregates(&select.projection) || aggregates(&select.having)))
}

fn is_empty_join(table: &TableWithJoins) -> bool {
    let first = is_empty_table(&table.relation);
    table.joins.iter().fold(first, |left, join| {
        let right = is_empty_table(&join.relation);
        match &join.join_operator {
            JoinOperator::Join(_) | JoinOperator::Inner(_) | JoinOperator::CrossJoin(_) => {
                left || right
            }
            JoinOperator::Left(_) | JoinOperator::LeftOuter(_) => left,
            JoinOperator::Right(_) | JoinOperator::RightOuter(_) => right,
            _ => false,
        }
    })
}

fn is_empty_table(factor: &TableFactor) -> bool {
    let TableFactor::Table { name, args, .. } = factor else {
        return false;
    };
    table_name(name).is_some_and(|(schema, name)| match args {
        None => is_always_empty(&schema, &name),
        Some(_) => name == OPTIONS || name == ANCESTORS,
    })
}

fn table_name(name: &ObjectName) -> Option<(String, String)> {
    match name.0.as_slice() {
        [name] => Some((PG_CATALOG.to_owned(), names::fold(name.as_ident()?))),
        [schema, name] => Some((
            names::fold(schema.as_ident()?),
            names::fold(name.as_ident()?),
        )),
        _ => None,
    }
}

fn is_ancestors(item: &SelectItem) -> bool {
    match item {
        SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => {
            called(expr).as_deref() == Some(ANCESTORS)
        }
        _ => false,
    }
}

/// Returns the name of the function that an expression calls.
fn called(expr: &Expr) -> Option<String> {
    match expr {
        Expr::Function(function) if function.over.is_none() => {
            let name = function.name.0.last()?.as_ident()?;
            Some(names::fold(name))
        }
        _ => None,
    }
}

/// Returns true if expressions call an aggregate function outside of their subqueries.
pub fn aggregates(exprs: &impl Visit) -> bool {
    struct Search {
        depth: usize,
    }
    impl Visitor for Search {
        type Break = ();

        fn pre_visit_query(&mut self, _: &Query) -> ControlFlow<()> {
            self.depth += 1;
            ControlFlow::Continue(())
        }

        fn post_visit_query(&mut self, _: &Query) -> ControlFlow<()> {
            self.depth -= 1;
            ControlFlow::Continue(())
        }

        fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
            let name = called(expr).filter(|_| self.depth == 0);
            match name.is_some_and(|name| AGGREGATES.contains(&name.as_str())) {
                true => ControlFlow::Break(()),
                false => ControlFlow::Continue(()),
            }
        }
    }
    visit(exprs, &mut Search { depth: 0 }).is_break()
}

/// Replaces a SELECT by `SELECT NULL AS … WHERE false`, with the same columns.
fn clear(select: &mut Select) {
    let from = std::mem::take(&mut select.from);
    for item in &mut select.projection {
        let (expr, alias) = match item {
            SelectItem::UnnamedExpr(expr) => {
                let name = result_names::of_expr(expr);
                (expr, Ident::with_quote('"', name))
            }
            SelectItem::ExprWithAlias { expr, alias } => (expr, alias.clone()),
            _ => continue,
        };
        let expr = null(expr, &from);
        *item = SelectItem::ExprWithAlias { expr, alias };
    }
    select.selection = Some(Expr::Value(Value::Boolean(false).into()));
    select.group_by = GroupByExpr::Expressions(Vec::new(), Vec::new());
    select.having = None;
    select.distinct = None;
    select.named_window = Vec::new();
}

/// Returns NULL with the type of the expression, if that is a column.
fn null(expr: &Expr, from: &[TableWithJoins]) -> Expr {
    let null = Expr::Value(Value::Null.into());
    let data_type = match expr {
        expr if called(expr).as_deref() == Some(ANCESTORS) => DataType::BigInt(None),
        Expr::Identifier(name) => column_type(name, from),
        Expr::CompoundIdentifier(parts) => match parts.last() {
            Some(name) => column_type(name, from),
            None => return null,
        },
        _ => return null,
    };
    Expr::Cast {
        kind: CastKind::Cast,
        expr: Box::new(null),
        data_type,
        format: None,
    }
}

/// Returns the type of the first column with this name.
fn column_type(name: &Ident, from: &[TableWithJoins]) -> DataType {
    let name = names::fold(name);
    let factors = from.iter().flat_map(|table| {
        let others = table.joins.iter().map(|join| &join.relation);
        std::iter::once(&table.relation).chain(others)
    });
    let mut columns = factors.filter_map(|factor| {
        let TableFactor::Table { name: table, .. } = factor else {
            return None;
        };
        let (schema, table) = table_name(table)?;
        let mut columns = definitions::find(&schema, &table)?.columns.iter();
        columns.find(|column| column.name == name)
    });
    match columns.next().map(DefinedColumn::arrow_type) {
        Some(of) if of.is_integer() => DataType::BigInt(None),
        Some(of) if of.is_floating() => DataType::Real,
        Some(ArrowType::Boolean) => DataType::Boolean,
        _ => DataType::Text,
    }
}
