//! Adds the full name of the table to references to columns of outer queries.
//!
//! In `SELECT * FROM customer WHERE EXISTS (SELECT 1 FROM orders WHERE customer = customer.id)`,
//! DataFusion takes `customer.id` for the field `id` of the column `orders.customer`, because it
//! looks for columns with fields before it looks at the outer query. It does not confuse a name
//! with all four parts: catalog, schema, table and column. Both names resolve to the same column,
//! so the rest of the plan does not change.
//!
//! In `FROM customer, LATERAL (SELECT customer.id, …) o`, DataFusion does not call the column `id`
//! but `outer_ref(customer.id)`. So the column gets its name as an alias. The same applies to other
//! subqueries in FROM and WITH, if they are part of a subquery.
//!
//! In `ARRAY[customer.id]`, DataFusion does not find columns of outer queries at all. So the array
//! becomes a call of the function that creates it.
//!
//! In `SELECT customer.* FROM shop.customer`, DataFusion finds no table, because it compares the
//! whole names. So `customer.*` gets the namespace that FROM names.

use std::ops::ControlFlow;

use sql_catalog::failure::Result;
pub use sql_syntax::calls::MAKE_CELLS;
use sql_syntax::names;
use sql_syntax::visitors::visit_expressions;
use sqlparser::ast::{Cte, OrderBy};
use sqlparser::ast::{
    Expr, Ident, ObjectName, Query, Select, SelectItem, SelectItemQualifiedWildcardKind, SetExpr,
    TableFactor,
};

use super::from_relations::relation_names;
use super::set_functions::{call, names_column, unnamed};
use crate::scope::{Pass, Scope, Table, parts, walk};

/// Stands for the catalog or schema of a table if FROM does not name them. DataFusion then accepts
/// any. No column or table has this name, because it contains a control character.
const ANY: &str = "any\u{1f}";

/// DataFusion's function that creates an array from its elements.
pub const MAKE_ARRAY: &str = "make_array";
/// Rewrites the references in all subqueries.
///
/// # Errors
/// Those of the statement's limits.
pub fn qualify(query: &mut Query) -> Result<()> {
    walk(query, &|_| Ok(None), &mut Qualifier)
}

struct Qualifier;

impl Pass for Qualifier {
    fn with_query(&mut self, scope: &Scope, table: &mut Cte, _: usize, _: bool) {
        if scope.depth > 1 {
            name_columns(&mut table.query);
        }
    }

    fn table(&mut self, scope: &Scope, factor: &mut TableFactor, _: &mut Table) -> Result<()> {
        if let TableFactor::Derived {
            lateral, subquery, ..
        } = factor
            && (*lateral || scope.depth > 1)
        {
            name_columns(subquery);
        }
        Ok(())
    }

    /// Gives `t.*` the namespace of the only table in FROM that it can mean.
    fn select(
        &mut self,
        scope: &Scope,
        select: &mut Select,
        _: Option<&mut OrderBy>,
    ) -> Result<()> {
        use SelectItemQualifiedWildcardKind::ObjectName as Named;
        for item in &mut select.projection {
            if let SelectItem::QualifiedWildcard(Named(name), _) = item
                && let written @ [_] = parts(name).as_slice()
                && let mut found = scope.own_tables().filter(|of| of.is_called(written))
                && let (Some(table), None) = (found.next(), found.next())
                && !table.is_merged
            {
                *name = ObjectName::from(table.qualifier());
            }
        }
        Ok(())
    }

    fn expr(&mut self, scope: &Scope, expr: &mut Expr) -> Result<()> {
        if let Expr::CompoundIdentifier(parts) = expr
            && let Some((column, written)) = parts.split_last()
            && let written = Vec::from_iter(written.iter().map(names::fold))
            && let Some((table, 1..)) = scope.table(&written)
            && table.written.ends_with(&written)
            && !table.is_merged
        {
            let any =
                vec![Ident::with_quote('"', ANY); 3_usize.saturating_sub(table.written.len())];
            *parts = [any, table.qualifier(), vec![column.clone()]].concat();
        }
        if let Expr::Array(array) = expr
            && scope.depth > 1
            && names_column(&array.elem)
        {
            let elements = std::mem::take(&mut array.elem).into_iter();
            *expr = call(MAKE_ARRAY, elements.map(unnamed).collect());
        }
        Ok(())
    }
}

/// Adds an alias to each plain column of a subquery that may belong to an outer query.
fn name_columns(subquery: &mut Query) {
    // The columns that ORDER BY names with their table, as in `b.z`. They get no alias, because
    // ORDER BY could not name them in this way any more.
    let mut sorted = Vec::new();
    let _: ControlFlow<()> = visit_expressions(&subquery.order_by, |expr| {
        if let Expr::CompoundIdentifier(parts) = expr {
            sorted.extend(parts.last().map(names::fold));
        }
        ControlFlow::Continue(())
    });
    let Some(select) = first_select(&mut subquery.body) else {
        return;
    };
    let own: Vec<_> = select.from.iter().flat_map(relation_names).collect();
    for item in &mut select.projection {
        let SelectItem::UnnamedExpr(expr) = item else {
            continue;
        };
        let (column, is_own) = match &*expr {
            Expr::Identifier(column) => (column.clone(), sorted.contains(&names::fold(column))),
            Expr::CompoundIdentifier(parts) => {
                let Some((column, written)) = parts.split_last() else {
                    continue;
                };
                let table = written.last().map(names::fold);
                let is_outer = written.first().is_some_and(|first| first.value == ANY);
                let is_own = !is_outer && own.iter().any(|(name, _)| Some(name) == table.as_ref());
                (column.clone(), is_own)
            }
            _ => continue,
        };
        if !is_own {
            *item = SelectItem::ExprWithAlias {
                expr: expr.clone(),
                alias: column,
            };
        }
    }
}

/// Returns the SELECT that determines the names of a query's columns.
fn first_select(body: &mut SetExpr) -> Option<&mut Select> {
    match body {
        SetExpr::Select(select) => Some(&mut **select),
        SetExpr::Query(query) => first_select(&mut query.body),
        SetExpr::SetOperation { left, .. } => first_select(left),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::fixture::query;

    #[test]
    fn only_references_to_outer_tables_change() {
        let whole = format!("\"{ANY}\".\"{ANY}\".\"customer\"");
        // `<customer>` marks the references to the table of the outer query.
        for sql in [
            "SELECT customer.id FROM customer ORDER BY customer.id",
            "SELECT id FROM customer WHERE id IN (SELECT <customer>.id FROM orders JOIN item ON \
             item.id = <customer>.id GROUP BY orders.id HAVING max(item.n) > <customer>.n \
             ORDER BY orders.id - <customer>.n)",
            "SELECT id FROM customer WHERE id IN (SELECT customer.id FROM orders AS customer \
             ORDER BY customer.id)",
            "SELECT id FROM customer, LATERAL (SELECT <customer>.id AS id FROM orders UNION \
             SELECT customer.id FROM demo.customer) AS o",
        ] {
            let mut changed = query(&sql.replace("<customer>", "customer"));
            qualify(&mut changed).unwrap();
            let expected = query(&sql.replace("<customer>", &whole));
            assert_eq!(changed.to_string(), expected.to_string());
        }
    }

    #[test]
    fn arrays_in_subqueries_can_have_outer_columns() {
        let sql = "SELECT ARRAY[a], ARRAY(SELECT ARRAY[a, 1]), ARRAY(SELECT ARRAY[1]) FROM b";
        let mut changed = query(sql);
        qualify(&mut changed).unwrap();
        let expected = query(&sql.replace("ARRAY[a, 1]", "\"make_array\"(a, 1)"));
        assert_eq!(changed.to_string(), expected.to_string());
    }

    #[test]
    fn wildcards_have_the_namespaces_of_their_tables() {
        for (sql, expected) in [
            (
                "SELECT a.*, c.* FROM b.a JOIN b.d AS c ON true",
                "SELECT \"b\".\"a\".*, \"c\".* FROM b.a JOIN b.d AS c ON true",
            ),
            ("SELECT a.* FROM b.a, c.a", "SELECT a.* FROM b.a, c.a"),
        ] {
            let mut changed = query(sql);
            qualify(&mut changed).unwrap();
            assert_eq!(changed.to_string(), query(expected).to_string());
        }
    }

    #[test]
    fn outer_columns_of_a_lateral_subquery_have_names() {
        let sql = "SELECT * FROM a, LATERAL (SELECT x, a.y, b.y, z FROM b ORDER BY b.z) AS c";
        let mut changed = query(sql);
        qualify(&mut changed).unwrap();
        let outer = format!("\"{ANY}\".\"{ANY}\".\"a\".y AS y");
        let expected = query(&sql.replace("x, a.y", &format!("x AS x, {outer}")));
        assert_eq!(changed.to_string(), expected.to_string());
    }
}
