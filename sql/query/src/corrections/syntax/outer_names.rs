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

use sql_syntax::names;
use sql_syntax::visitors::{visit_expressions, visit_mut};
use sqlparser::ast::{
    Expr, Ident, ObjectName, ObjectNamePart, Query, Select, SelectItem,
    SelectItemQualifiedWildcardKind, SetExpr, TableFactor, TableWithJoins, VisitorMut,
};

use super::set_functions::{call, names_column, unnamed};

/// Stands for the catalog or schema of a table if FROM does not name them. DataFusion then accepts
/// any. No column or table has this name, because it contains a control character.
const ANY: &str = "any\u{1f}";

/// DataFusion's function that creates an array from its elements.
pub const MAKE_ARRAY: &str = "make_array";
/// Same as [`MAKE_ARRAY`], but the elements can be arrays of different lengths.
pub const MAKE_CELLS: &str = "$cells";

/// The catalog, the schema and the name of a table.
type TableName = Vec<String>;

/// Rewrites the references in all subqueries.
pub fn qualify(query: &mut Query) {
    let mut qualifier = Qualifier { scopes: Vec::new() };
    let _: ControlFlow<()> = visit_mut(query, &mut qualifier);
}

struct Qualifier {
    /// The tables in FROM of each enclosing query. The innermost query is last.
    scopes: Vec<Vec<TableName>>,
}

impl Qualifier {
    /// Returns true between the start and the end of a subquery. A query and its SELECT have one
    /// scope each.
    fn is_in_subquery(&self) -> bool {
        self.scopes.len() > 2
    }

    /// Returns the whole name of a table if it belongs to an outer query. A table of the innermost
    /// query hides others with its name.
    fn outer_table(&self, written: &[Ident]) -> Option<&TableName> {
        let written: Vec<String> = written.iter().map(names::fold).collect();
        let is_meant = |name: &&TableName| name.ends_with(&written);
        let (own, outer) = self.scopes.split_last()?;
        match own.iter().any(|name| is_meant(&name)) {
            true => None,
            false => outer.iter().rev().flatten().find(is_meant),
        }
    }
}

impl VisitorMut for Qualifier {
    type Break = ();

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        if let TableFactor::Derived {
            lateral, subquery, ..
        } = factor
            && (*lateral || self.is_in_subquery())
        {
            name_columns(subquery);
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        if let Some(with) = &mut query.with
            && !self.scopes.is_empty()
        {
            let queries = with.cte_tables.iter_mut().map(|part| &mut *part.query);
            queries.for_each(name_columns);
        }
        // ORDER BY can also refer to these tables, although it belongs to the query and not to the
        // SELECT.
        self.scopes.push(match &*query.body {
            SetExpr::Select(select) => tables(&select.from),
            _ => Vec::new(),
        });
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _query: &mut Query) -> ControlFlow<()> {
        self.scopes.pop();
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        let tables = tables(&select.from);
        for item in &mut select.projection {
            if let SelectItem::QualifiedWildcard(
                SelectItemQualifiedWildcardKind::ObjectName(table),
                _,
            ) = item
            {
                add_namespace(table, &tables);
            }
        }
        self.scopes.push(tables);
        ControlFlow::Continue(())
    }

    fn post_visit_select(&mut self, _select: &mut Select) -> ControlFlow<()> {
        self.scopes.pop();
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if let Expr::CompoundIdentifier(parts) = expr
            && let Some((column, written)) = parts.split_last()
            && let Some(table) = self.outer_table(written)
        {
            let table = table.iter().map(|part| Ident::with_quote('"', part));
            *parts = table.chain([column.clone()]).collect();
        }
        if let Expr::Array(array) = expr
            && self.is_in_subquery()
            && names_column(&array.elem)
        {
            let elements = std::mem::take(&mut array.elem).into_iter();
            *expr = call(MAKE_ARRAY, elements.map(unnamed).collect());
        }
        ControlFlow::Continue(())
    }
}

/// Replaces a name without a namespace with the name of the only table in FROM that it can mean.
fn add_namespace(name: &mut ObjectName, tables: &[TableName]) {
    let [ObjectNamePart::Identifier(written)] = name.0.as_slice() else {
        return;
    };
    let written = names::fold(written);
    let mut found = tables.iter().filter(|table| table.last() == Some(&written));
    if let (Some(table), None) = (found.next(), found.next()) {
        let parts = table.iter().filter(|part| *part != ANY);
        let parts: Vec<Ident> = parts.map(|part| Ident::with_quote('"', part)).collect();
        *name = ObjectName::from(parts);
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
    let own = tables(&select.from);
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
                let written: Vec<String> = written.iter().map(names::fold).collect();
                let is_own = own.iter().any(|table| table.ends_with(&written));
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

/// Returns the names of the tables in FROM.
fn tables(from: &[TableWithJoins]) -> Vec<TableName> {
    let factors = from.iter().flat_map(|table| {
        let joined = table.joins.iter().map(|join| &join.relation);
        std::iter::once(&table.relation).chain(joined)
    });
    factors.flat_map(names_of).collect()
}

fn names_of(factor: &TableFactor) -> Vec<TableName> {
    let written: Vec<String> = match factor {
        TableFactor::NestedJoin {
            table_with_joins,
            alias: None,
        } => return tables(std::slice::from_ref(&**table_with_joins)),
        _ if let Some(alias) = names::alias_of(factor) => vec![names::fold(&alias.name)],
        TableFactor::Table { name, .. } => {
            let parts = name.0.iter().filter_map(ObjectNamePart::as_ident);
            parts.map(names::fold).collect()
        }
        _ => return Vec::new(),
    };
    let mut name = vec![ANY.to_owned(); 3_usize.saturating_sub(written.len())];
    name.extend(written);
    vec![name]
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
            qualify(&mut changed);
            let expected = query(&sql.replace("<customer>", &whole));
            assert_eq!(changed.to_string(), expected.to_string());
        }
    }

    #[test]
    fn arrays_in_subqueries_can_have_outer_columns() {
        let sql = "SELECT ARRAY[a], ARRAY(SELECT ARRAY[a, 1]), ARRAY(SELECT ARRAY[1]) FROM b";
        let mut changed = query(sql);
        qualify(&mut changed);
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
            qualify(&mut changed);
            assert_eq!(changed.to_string(), query(expected).to_string());
        }
    }

    #[test]
    fn outer_columns_of_a_lateral_subquery_have_names() {
        let sql = "SELECT * FROM a, LATERAL (SELECT x, a.y, b.y, z FROM b ORDER BY b.z) AS c";
        let mut changed = query(sql);
        qualify(&mut changed);
        let outer = format!("\"{ANY}\".\"{ANY}\".\"a\".y AS y");
        let expected = query(&sql.replace("x, a.y", &format!("x AS x, {outer}")));
        assert_eq!(changed.to_string(), expected.to_string());
    }
}
