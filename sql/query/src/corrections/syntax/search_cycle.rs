//! Implements SEARCH and CYCLE, which add columns to a recursive query. The parser has moved these
//! clauses into the ORDER BY of the query.
//!
//! Each term of the query becomes a subquery of a SELECT that calculates the new columns. The
//! recursive term also selects their values in the parent row, from which the new ones follow.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use datafusion::common::{DataFusionError, Result, not_impl_err};
use datafusion::logical_expr::LogicalPlan;
use sql_catalog::work;
use sql_functions::lists::paths::{LEVEL, PATH};
use sql_functions::refuse;
use sql_syntax::names::fold;
use sql_syntax::row_subqueries::ALL_COLUMNS;
use sql_syntax::visitors::visit_mut;
use sqlparser::ast::{
    Cte, Expr, Ident, OrderByKind, Query, Select, SelectItem, SelectItemQualifiedWildcardKind,
    SetExpr, SetOperator, TableAliasColumnDef, TableFactor, Value, VisitorMut, With,
};
use sqlparser::dialect::PostgreSqlDialect;
use sqlparser::parser::Parser;
use types::limits::COLUMNS_MAX;

use super::set_functions::names_column;
use super::value_lists::has_query;
use crate::corrections::failure::ends_statement;
use crate::guards::recursion::{type_literal, type_literals};

/// Returns DataFusion's plan for a query.
type Plan<'a> = &'a dyn Fn(Query) -> Result<LogicalPlan>;

/// Rewrites the clauses in a query and its subqueries.
///
/// # Errors
/// PostgreSQL's errors for invalid clauses.
pub fn translate(query: &mut Query, plan: Plan<'_>) -> Result<()> {
    let translated = visit_mut(query, &mut Translator(plan));
    translated.break_value().map_or(Ok(()), Err)
}

struct Translator<'a>(Plan<'a>);

impl VisitorMut for Translator<'_> {
    type Break = DataFusionError;

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<DataFusionError> {
        let mut tables = query.with.iter().flat_map(|with| &with.cte_tables);
        if !tables.any(|table| Clauses::of(&table.query).is_some()) {
            return ControlFlow::Continue(());
        }
        // Do this first, because `type_literals` does not look into the subqueries created below.
        type_literals(query);
        let rewritten = query.with.iter_mut().try_for_each(|with| {
            (0..with.cte_tables.len()).try_for_each(|at| rewrite(with, at, self.0))
        });
        rewritten.map_or_else(ControlFlow::Break, ControlFlow::Continue)
    }
}

#[derive(Default)]
struct Clauses {
    search: Option<Search>,
    cycle: Option<Cycle>,
}

struct Search {
    /// The function that calculates the new column.
    function: &'static str,
    column: String,
    by: Vec<String>,
}

struct Cycle {
    mark: String,
    path: String,
    /// The values of the mark in rows that close a cycle, and in the other rows.
    values: [Expr; 2],
    by: Vec<String>,
}

impl Clauses {
    /// Returns the clauses of a WITH query, or `None` if it has none.
    fn of(query: &Query) -> Option<Clauses> {
        let OrderByKind::Expressions(keys) = &query.order_by.as_ref()?.kind else {
            return None;
        };
        let mut clauses = Clauses::default();
        for key in keys {
            let Expr::Tuple(values) = &key.expr else {
                return None;
            };
            let texts = |values: &[Expr]| values.iter().map(text).collect::<Option<Vec<String>>>();
            match (text(values.first()?)?.as_str(), &values[1..]) {
                (kind @ ("SEARCH DEPTH" | "SEARCH BREADTH"), [column, by @ ..]) => {
                    clauses.search = Some(Search {
                        function: if kind == "SEARCH DEPTH" { PATH } else { LEVEL },
                        column: text(column)?,
                        by: texts(by)?,
                    });
                }
                ("CYCLE", [mark, path, found, default, by @ ..]) => {
                    let mut values = [found.clone(), default.clone()];
                    values.iter_mut().for_each(type_literal);
                    clauses.cycle = Some(Cycle {
                        mark: text(mark)?,
                        path: text(path)?,
                        values,
                        by: texts(by)?,
                    });
                }
                _ => return None,
            }
        }
        Some(clauses)
    }

    /// Returns the names of the new columns.
    fn added(&self) -> Vec<String> {
        let search = self.search.iter().map(|search| &search.column);
        let cycle = self
            .cycle
            .iter()
            .flat_map(|cycle| [&cycle.mark, &cycle.path]);
        search.chain(cycle).cloned().collect()
    }

    fn check(&self, columns: &[String]) -> Result<()> {
        if columns.len() > COLUMNS_MAX {
            return refuse!(
                LimitExceeded,
                "a query with SEARCH or CYCLE can have at most {COLUMNS_MAX} columns"
            );
        }
        let search = self.search.iter().map(|search| ("search", &search.by));
        for (kind, by) in search.chain(self.cycle.iter().map(|cycle| ("cycle", &cycle.by))) {
            let mut seen = BTreeSet::new();
            for name in by {
                if !columns.contains(name) {
                    return refuse!(
                        SyntaxError,
                        "{kind} column \"{name}\" not in WITH query column list"
                    );
                }
                if !seen.insert(name) {
                    return refuse!(
                        DuplicateColumn,
                        "{kind} column \"{name}\" specified more than once"
                    );
                }
            }
        }
        let added = self.added();
        for (at, name) in added.iter().enumerate() {
            if columns.contains(name) || added[..at].contains(name) {
                return refuse!(
                    UndefinedColumn,
                    "column name \"{name}\" already used in WITH query column list"
                );
            }
        }
        let mut values = self.cycle.iter().flat_map(|cycle| &cycle.values);
        match values.any(|value| names_column(value) || has_query(value)) {
            true => refuse!(
                SyntaxError,
                "the values after TO and DEFAULT in CYCLE must be constants"
            ),
            false => Ok(()),
        }
    }

    /// Returns the expressions for the new columns. In the recursive term, they use the values in
    /// the previous row, which have the same names.
    fn calculated(&self, is_recursive: bool) -> Vec<String> {
        let extended = |function: &str, column: &String, by: &[String]| {
            let before = if is_recursive {
                quoted(column)
            } else {
                "NULL".to_owned()
            };
            format!(
                "\"{function}\"({before}, {}) AS {}",
                list(by),
                quoted(column)
            )
        };
        let mut added = Vec::new();
        if let Some(Search {
            function,
            column,
            by,
        }) = &self.search
        {
            added.push(extended(function, column, by));
        }
        if let Some(Cycle {
            mark,
            path,
            values: [found, default],
            by,
        }) = &self.cycle
        {
            let is_found = match is_recursive {
                true => format!("ROW({}) = ANY ({})", list(by), quoted(path)),
                false => "false".to_owned(),
            };
            // Without ELSE, the column can be NULL, which the rewrites of recursive queries expect.
            added.push(format!(
                "CASE ({is_found}) WHEN true THEN {found} WHEN false THEN {default} END AS {}",
                quoted(mark)
            ));
            added.push(extended(PATH, path, by));
        }
        added
    }
}

/// Rewrites the query at a position of a WITH clause.
fn rewrite(with: &mut With, at: usize, plan: Plan<'_>) -> Result<()> {
    let Some(clauses) = Clauses::of(&with.cte_tables[at].query) else {
        return Ok(());
    };
    let columns = columns(with, at, plan)?;
    clauses.check(&columns)?;
    let Cte { alias, query, .. } = &mut with.cte_tables[at];
    query.order_by = None;
    let SetExpr::SetOperation {
        op: SetOperator::Union,
        left,
        right,
        ..
    } = &mut *query.body
    else {
        return refuse!(SyntaxError, "WITH query is not recursive");
    };
    if matches!(**left, SetExpr::SetOperation { .. }) {
        return refuse!(
            SyntaxError,
            "with a SEARCH or CYCLE clause, the left side of the UNION must be a SELECT"
        );
    }
    let added = clauses.added();
    let all = [columns.as_slice(), &added].concat();
    pass_on(select_of(right)?, &fold(&alias.name), &columns, &added)?;
    let shown = |is_recursive| {
        format!(
            "{}, {}",
            list(&columns),
            clauses.calculated(is_recursive).join(", ")
        )
    };
    let condition = match &clauses.cycle {
        Some(cycle) => format!("WHERE {} <> {}", quoted(&cycle.mark), cycle.values[0]),
        None => String::new(),
    };
    wrap(left, &shown(false), &columns, "")?;
    wrap(right, &shown(true), &all, &condition)?;
    let column = |name: &String| TableAliasColumnDef {
        name: Ident::with_quote('"', name),
        data_type: None,
    };
    alias.columns = all.iter().map(column).collect();
    Ok(())
}

/// Returns the names of the columns of the query at a position of a WITH clause.
fn columns(with: &With, at: usize, plan: Plan<'_>) -> Result<Vec<String>> {
    let table = &with.cte_tables[at];
    let (SetExpr::SetOperation { left, .. }, true) = (&*table.query.body, with.recursive) else {
        return refuse!(SyntaxError, "WITH query is not recursive");
    };
    let given = table.alias.columns.iter().map(|column| fold(&column.name));
    let mut given: Vec<String> = given.collect();
    let name = |item: &SelectItem| match item {
        SelectItem::ExprWithAlias { alias: name, .. }
        | SelectItem::UnnamedExpr(Expr::Identifier(name)) => Some(fold(name)),
        SelectItem::UnnamedExpr(Expr::CompoundIdentifier(parts)) => parts.last().map(fold),
        _ => None,
    };
    let written = left
        .as_select()
        .and_then(|select| select.projection.iter().map(name).collect());
    let names: Vec<String> = match written {
        Some(names) => names,
        None => {
            work::step(at).map_err(|error| DataFusionError::External(Box::new(error)))?;
            let mut first = *parse("SELECT 1")?;
            first.body.clone_from(left);
            first.with = (at > 0).then(|| With {
                with_token: with.with_token.clone(),
                recursive: true,
                cte_tables: with.cte_tables[..at].to_vec(),
            });
            match plan(first) {
                Ok(plan) => plan
                    .schema()
                    .fields()
                    .iter()
                    .map(|field| field.name().clone())
                    .collect(),
                // The term may use names of outer queries.
                Err(error) if !given.is_empty() && !ends_statement(&error) => Vec::new(),
                Err(error) => return Err(error),
            }
        }
    };
    given.extend(names.into_iter().skip(given.len()));
    Ok(given)
}

fn select_of(term: &mut SetExpr) -> Result<&mut Select> {
    match term {
        SetExpr::Select(select) => Ok(select),
        SetExpr::Query(query) => select_of(&mut query.body),
        _ => {
            refuse!(
                SyntaxError,
                "with a SEARCH or CYCLE clause, the right side of the UNION must be a SELECT"
            )
        }
    }
}

/// Adds the new columns of the recursive query `name` to the result of its recursive term. As in
/// PostgreSQL, `*` does not include them there.
fn pass_on(select: &mut Select, name: &str, columns: &[String], added: &[String]) -> Result<()> {
    let tables = select.from.iter().flat_map(|from| {
        std::iter::once(&from.relation).chain(from.joins.iter().map(|join| &join.relation))
    });
    let is_alone = tables.clone().count() == 1;
    let own = tables.into_iter().find_map(|table| match table {
        TableFactor::Table {
            name: table,
            alias,
            args: None,
            ..
        } => {
            let [table] = table.0.as_slice() else {
                return None;
            };
            (fold(table.as_ident()?) == name).then_some(alias)
        }
        _ => None,
    });
    let Some(alias) = own else {
        return not_impl_err!(
            "SEARCH or CYCLE, unless the FROM of the recursive term itself names \"{name}\""
        );
    };
    let table = alias
        .as_ref()
        .map_or(name.to_owned(), |alias| fold(&alias.name));
    let renamed = alias.iter().flat_map(|alias| &alias.columns);
    let mut names: Vec<String> = renamed.map(|column| fold(&column.name)).collect();
    names.extend(columns.iter().chain(added).skip(names.len()).cloned());
    let column = |name: &String| {
        Expr::CompoundIdentifier(
            [&table, name]
                .map(|part| Ident::with_quote('"', part))
                .to_vec(),
        )
    };
    let mut items = Vec::new();
    for item in std::mem::take(&mut select.projection) {
        let is_own = match &item {
            SelectItem::Wildcard(_) if is_alone => true,
            SelectItem::Wildcard(_) => {
                return not_impl_err!(
                    "* for several tables with SEARCH or CYCLE; list the columns"
                );
            }
            SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(of), _) => {
                of.0.last()
                    .and_then(|of| of.as_ident())
                    .is_some_and(|of| fold(of) == table)
            }
            _ => false,
        };
        if items.len() > COLUMNS_MAX {
            return refuse!(
                SyntaxError,
                "each UNION query must have the same number of columns"
            );
        }
        match is_own {
            true => items.extend(
                names[..columns.len()]
                    .iter()
                    .map(column)
                    .map(SelectItem::UnnamedExpr),
            ),
            false => items.push(item),
        }
    }
    for (at, name) in names[columns.len()..].iter().enumerate() {
        let alias = Ident::with_quote('"', format!("$added {at}"));
        items.push(SelectItem::ExprWithAlias {
            expr: column(name),
            alias,
        });
    }
    select.projection = items;
    Ok(())
}

/// Replaces a term with `SELECT shown FROM (term) AS … (columns) condition`.
fn wrap(term: &mut SetExpr, shown: &str, columns: &[String], condition: &str) -> Result<()> {
    let columns = list(columns);
    let text =
        format!("SELECT {shown} FROM (SELECT 1) AS \"{ALL_COLUMNS}\" ({columns}) {condition}");
    let mut outer = *parse(&text)?.body;
    if let SetExpr::Select(select) = &mut outer
        && let Some(from) = select.from.first_mut()
        && let TableFactor::Derived { subquery, .. } = &mut from.relation
    {
        std::mem::swap(&mut *subquery.body, term);
    }
    *term = outer;
    Ok(())
}

fn parse(text: &str) -> Result<Box<Query>> {
    let parser = Parser::new(&PostgreSqlDialect {}).try_with_sql(text);
    let query = parser.and_then(|mut parser| parser.parse_query());
    query.or_else(|_| not_impl_err!("these constants in CYCLE; use true and false"))
}

fn text(value: &Expr) -> Option<String> {
    match value {
        Expr::Value(literal) => match &literal.value {
            Value::SingleQuotedString(text) => Some(text.clone()),
            _ => None,
        },
        _ => None,
    }
}

fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

fn list(names: &[String]) -> String {
    let names: Vec<String> = names.iter().map(|name| quoted(name)).collect();
    names.join(", ")
}
