//! Refuses the recursive queries that PostgreSQL refuses. Many of them would never end: DataFusion
//! ignores the LIMIT of `WITH RECURSIVE x AS (SELECT 1 UNION ALL SELECT … FROM x LIMIT 10)`.
//! Also sorts the queries of WITH RECURSIVE by their dependencies.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::ops::ControlFlow;

use sql_syntax::visitors::{visit, visit_mut};
use sql_syntax::{names, with_order};
use sqlparser::ast::{
    Expr, JoinOperator, LimitClause, Query, Select, SetExpr, SetOperator, TableFactor,
    TableWithJoins, Visit, Visitor, VisitorMut,
};
use types::{Error, Result, SqlState};

/// Checks all queries in WITH RECURSIVE. It also rewrites those that do not refer to themselves,
/// because DataFusion would ignore their ORDER BY and LIMIT too.
///
/// # Errors
/// `INVALID_SQL` with PostgreSQL's text if a query refers to itself in a place where it cannot.
pub fn check(query: &mut Query) -> Result<()> {
    match visit_mut(query, &mut Checker) {
        ControlFlow::Continue(()) => Ok(()),
        ControlFlow::Break(error) => Err(*error),
    }
}

/// Moves each query of WITH RECURSIVE after those that it uses, as DataFusion requires. Inner WITH
/// queries must not have the names of outer ones.
///
/// # Errors
/// `INVALID_SQL` if queries use each other.
pub fn sort(query: &mut Query) -> Result<()> {
    visit_mut(query, &mut Sorter)
        .break_value()
        .map_or(Ok(()), Err)
}

struct Sorter;

impl VisitorMut for Sorter {
    type Break = Error;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<Error> {
        let Some(with) = query.with.as_mut().filter(|with| with.recursive) else {
            return ControlFlow::Continue(());
        };
        let (mut names, mut used) = (Vec::new(), Vec::new());
        for table in &with.cte_tables {
            let mut tables = Tables::default();
            let ControlFlow::Continue(()) = visit(&table.query, &mut tables);
            names.push(names::fold(&table.alias.name));
            used.push(tables.0);
        }
        let order = match with_order::sorted(&names, &used) {
            Ok(order) => order,
            Err(error) => return ControlFlow::Break(error),
        };
        let mut tables: Vec<_> = with.cte_tables.drain(..).map(Some).collect();
        with.cte_tables
            .extend(order.into_iter().filter_map(|at| tables[at].take()));
        ControlFlow::Continue(())
    }
}

/// Collects the names of tables that have no namespace.
#[derive(Default)]
struct Tables(BTreeSet<String>);

impl Visitor for Tables {
    type Break = Infallible;

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<Infallible> {
        if let TableFactor::Table {
            name, args: None, ..
        } = factor
            && let [part] = name.0.as_slice()
        {
            self.0.extend(part.as_ident().map(names::fold));
        }
        ControlFlow::Continue(())
    }
}

struct Checker;

impl VisitorMut for Checker {
    type Break = Box<Error>;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<Box<Error>> {
        let with = query.with.as_mut().filter(|with| with.recursive);
        for table in with.into_iter().flat_map(|with| &mut with.cte_tables) {
            let name = names::fold(&table.alias.name);
            if let Err(error) = check_one(&name, &mut table.query) {
                return ControlFlow::Break(Box::new(error));
            }
        }
        ControlFlow::Continue(())
    }
}

fn check_one(name: &str, query: &mut Query) -> Result<()> {
    let is_recursive = References::of(name, &*query).count > 0;
    let SetExpr::SetOperation {
        op: SetOperator::Union,
        left,
        right,
        ..
    } = &*query.body
    else {
        return match is_recursive {
            true => Err(SqlState::InvalidRecursion.invalid(format!(
                "recursive query \"{name}\" does not have the form non-recursive-term UNION [ALL] \
                 recursive-term"
            ))),
            false => Ok(()),
        };
    };
    if !is_recursive {
        if ignored_part(query).is_some() {
            nest(query);
        }
        return Ok(());
    }
    let place = match References::of(name, &**left).count {
        0 => misplaced(name, right),
        _ => Some("within its non-recursive term"),
    };
    if let Some(place) = place {
        return Err(SqlState::InvalidRecursion.invalid(format!(
            "recursive reference to query \"{name}\" must not appear {place}"
        )));
    }
    match ignored_part(query) {
        Some("WITH") => Err(SqlState::Unsupported.invalid(
            "not supported: WITH before both terms of a recursive query; use the outer WITH"
                .to_owned(),
        )),
        Some(part) => Err(SqlState::Unsupported
            .invalid(format!("{part} in a recursive query is not implemented"))),
        None => Ok(()),
    }
}

/// Returns the place in which the recursive term refers to the query, if that is not allowed there.
fn misplaced(name: &str, term: &SetExpr) -> Option<&'static str> {
    let references = References::of(name, term);
    if references.in_expression {
        return Some("within a subquery");
    }
    if visit(term, &mut OuterJoins { name }).is_break() {
        return Some("within an outer join");
    }
    (references.count > 1).then_some("more than once")
}

/// Returns the first clause that DataFusion would ignore if the query is a UNION in WITH RECURSIVE.
fn ignored_part(query: &Query) -> Option<&'static str> {
    if query.with.is_some() {
        return Some("WITH");
    }
    if query.order_by.is_some() {
        return Some("ORDER BY");
    }
    match &query.limit_clause {
        Some(LimitClause::LimitOffset { limit: None, .. }) => Some("OFFSET"),
        Some(_) => Some("LIMIT"),
        None => query.fetch.as_ref().map(|_| "LIMIT"),
    }
}

/// Writes a query in parentheses. DataFusion then plans it like a query without RECURSIVE.
fn nest(query: &mut Query) {
    let inner = Query {
        with: query.with.take(),
        order_by: query.order_by.take(),
        limit_clause: query.limit_clause.take(),
        fetch: query.fetch.take(),
        ..query.clone()
    };
    *query.body = SetExpr::Query(Box::new(inner));
}

/// Counts the references to a WITH query.
struct References<'a> {
    name: &'a str,
    count: usize,
    /// True if a reference is in a subquery of an expression.
    in_expression: bool,
    /// Number of expressions around the visited part of the query.
    expressions: usize,
    /// Number of queries around the visited part whose own WITH hides the name.
    hidden: usize,
}

impl References<'_> {
    fn of<'a>(name: &'a str, part: &impl Visit) -> References<'a> {
        let mut references = References {
            name,
            count: 0,
            in_expression: false,
            expressions: 0,
            hidden: 0,
        };
        let ControlFlow::Continue(()) = visit(part, &mut references);
        references
    }

    fn is_hidden_by(&self, query: &Query) -> bool {
        let mut tables = query.with.iter().flat_map(|with| &with.cte_tables);
        tables.any(|table| names::fold(&table.alias.name) == self.name)
    }
}

impl Visitor for References<'_> {
    type Break = Infallible;

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<Infallible> {
        self.hidden += usize::from(self.is_hidden_by(query));
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, query: &Query) -> ControlFlow<Infallible> {
        self.hidden -= usize::from(self.is_hidden_by(query));
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, _: &Expr) -> ControlFlow<Infallible> {
        self.expressions += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, _: &Expr) -> ControlFlow<Infallible> {
        self.expressions -= 1;
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<Infallible> {
        if let TableFactor::Table {
            name, args: None, ..
        } = factor
            && let [part] = name.0.as_slice()
            && part.as_ident().map(names::fold).as_deref() == Some(self.name)
            && self.hidden == 0
        {
            self.count += 1;
            self.in_expression |= self.expressions > 0;
        }
        ControlFlow::Continue(())
    }
}

/// Finds an outer join that may add NULLs in place of the rows of a WITH query.
struct OuterJoins<'a> {
    name: &'a str,
}

impl OuterJoins<'_> {
    fn check(&self, tables: &[TableWithJoins]) -> ControlFlow<()> {
        for table in tables {
            let refers = |factor: &TableFactor| References::of(self.name, factor).count > 0;
            let mut before = refers(&table.relation);
            for join in &table.joins {
                let joined = refers(&join.relation);
                let is_misplaced = match &join.join_operator {
                    JoinOperator::Left(_) | JoinOperator::LeftOuter(_) => joined,
                    JoinOperator::Right(_) | JoinOperator::RightOuter(_) => before,
                    JoinOperator::FullOuter(_) => before || joined,
                    _ => false,
                };
                if is_misplaced {
                    return ControlFlow::Break(());
                }
                before |= joined;
            }
        }
        ControlFlow::Continue(())
    }
}

impl Visitor for OuterJoins<'_> {
    type Break = ();

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<()> {
        self.check(&select.from)
    }

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<()> {
        match factor {
            TableFactor::NestedJoin {
                table_with_joins, ..
            } => self.check(std::slice::from_ref(&**table_with_joins)),
            _ => ControlFlow::Continue(()),
        }
    }
}
