//! Finds the tables whose rows a query with FOR UPDATE or FOR SHARE locks, and refuses queries that
//! cannot lock rows.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;

use datafusion::execution::SessionState;
use sql_catalog::failure::Result;
use sql_catalog::locks::IfLocked;
use sql_catalog::permissions::{Permissions, UPDATE};
use sql_catalog::session::Session;
use sql_syntax::names::fold;
use sql_syntax::visitors::visit;
use sqlparser::ast::{
    Expr, GroupByExpr, Ident, LockClause, LockType, NonBlock, ObjectNamePart, Query, SetExpr,
    TableFactor, Visit, Visitor,
};
use storage::Snapshot;
use types::schema::Table;
use types::value::Value;
use types::{Error, ErrorCode, SqlState};

use super::lookup;
use crate::corrections::syntax::from_relations::{Relation, add_relations};
use crate::engine::QueryEngine;
use crate::tables::stored_rows::CTID;

/// A table in FROM whose rows are locked.
#[derive(Debug)]
pub struct LockedTable {
    /// The name that qualifies the table's columns in the query.
    pub qualifier: Ident,
    /// The table.
    pub table: Arc<Table>,
    /// The values of [`LockedTable::key_columns`] in the selected rows.
    pub keys: Vec<Vec<Value>>,
    /// True for FOR SHARE.
    pub is_shared: bool,
    /// The reaction to a row that another transaction has locked.
    pub if_locked: IfLocked,
}

impl LockedTable {
    /// Returns the columns of the primary key, as expressions of the query. Without a primary key,
    /// `ctid` identifies the rows.
    pub fn key_columns(&self) -> impl Iterator<Item = Expr> {
        let columns = self.table.primary_key.iter();
        let columns = columns.filter_map(move |id| self.table.column(*id));
        let row_id = (!self.table.has_primary_key()).then_some(CTID);
        let names = columns.map(|column| column.name.as_str()).chain(row_id);
        names.map(move |name| {
            let name = Ident::with_quote('"', name);
            Expr::CompoundIdentifier(vec![self.qualifier.clone(), name])
        })
    }
}

impl QueryEngine {
    /// Returns the tables whose rows the query locks.
    pub(super) fn locked_tables(
        &self,
        read: &Arc<dyn Snapshot>,
        query: &Query,
        session: &Session<'_>,
    ) -> Result<Vec<LockedTable>> {
        let SetExpr::Select(select) = &*query.body else {
            return Ok(Vec::new());
        };
        let mut relations = Vec::new();
        for item in &select.from {
            add_relations(item, false, &mut relations);
        }
        let with = query.with.iter().flat_map(|with| &with.cte_tables);
        let with: BTreeSet<String> = with.map(|table| fold(&table.alias.name)).collect();
        let is_with = |name: String| with.contains(&name) || self.with.defines(&name);
        let allowed = Permissions::new(read.as_ref(), &self.catalog, session);
        let mut tables: Vec<(String, LockedTable)> = Vec::new();
        for clause in &query.locks {
            let names = names(clause);
            check_names(clause, &names, &relations)?;
            for relation in &relations {
                let name = relation.name();
                let is_named = name.as_ref().is_some_and(|name| names.contains(name));
                if !names.is_empty() && !is_named {
                    continue;
                }
                let table = match relation.factor {
                    TableFactor::Table {
                        name, args: None, ..
                    } => match name.0.as_slice() {
                        [part] if part.as_ident().map(fold).is_some_and(is_with) => None,
                        _ => lookup::table(&self.catalog, read, name, session)?,
                    },
                    TableFactor::Derived { .. } => {
                        return Err(refused(clause, "cannot be applied to a subquery").into());
                    }
                    TableFactor::NestedJoin { .. } => {
                        return Err(
                            refused(clause, "cannot be applied to a join with an alias").into()
                        );
                    }
                    _ => None,
                };
                let (Some(name), Some(table)) = (name, table.map(|found| found.record)) else {
                    // As in PostgreSQL, the clause has no effect on functions and WITH queries.
                    continue;
                };
                allowed.require(&table, UPDATE)?;
                table.require_durable("FOR UPDATE and FOR SHARE")?;
                let problem = if table.view.is_some() {
                    "cannot be applied to a view"
                } else if relation.is_nullable {
                    "cannot be applied to the nullable side of an outer join"
                } else if !table.has_primary_key() && table.column_named(CTID).is_some() {
                    "cannot be applied to a table that has a column named ctid and no primary key"
                } else {
                    let known = tables.iter().position(|(known, _)| *known == name);
                    let table = relation.locked(table, clause);
                    match known {
                        Some(at) => tables[at].1.merge(&table),
                        None => tables.push((name, table)),
                    }
                    continue;
                };
                return Err(refused(clause, problem).into());
            }
        }
        Ok(tables.into_iter().map(|(_, table)| table).collect())
    }
}

// ---- Relations --------------------------------------------------------------------------------

impl Relation<'_> {
    fn locked(&self, table: Arc<Table>, clause: &LockClause) -> LockedTable {
        let unnamed = || Ident::with_quote('"', &table.name);
        LockedTable {
            qualifier: self.qualifier().unwrap_or_else(unnamed),
            keys: Vec::new(),
            is_shared: clause.lock_type == LockType::Share,
            if_locked: match clause.nonblock {
                None => IfLocked::Wait,
                Some(NonBlock::SkipLocked) => IfLocked::Skip,
                Some(NonBlock::Nowait) => IfLocked::Fail,
            },
            table,
        }
    }
}

impl LockedTable {
    /// Combines the locks that two clauses request for the same table.
    fn merge(&mut self, other: &LockedTable) {
        self.is_shared &= other.is_shared;
        self.if_locked = self.if_locked.max(other.if_locked);
    }
}

/// Returns the table names after OF. The parser returns them as the parts of a single name.
fn names(clause: &LockClause) -> Vec<String> {
    let parts = clause.of.iter().flat_map(|of| &of.0);
    parts
        .filter_map(ObjectNamePart::as_ident)
        .map(fold)
        .collect()
}

fn check_names(
    clause: &LockClause,
    names: &[String],
    relations: &[Relation<'_>],
) -> types::Result<()> {
    for name in names {
        let mut known = relations.iter().filter_map(Relation::name);
        if !known.any(|known| known == *name) {
            let lock = clause.lock_type;
            let message =
                format!("relation \"{name}\" in FOR {lock} clause not found in FROM clause");
            return Err(Error::new(ErrorCode::TableNotFound, message));
        }
    }
    Ok(())
}

// ---- Refusals ---------------------------------------------------------------------------------

/// Checks all queries with FOR UPDATE or FOR SHARE in a statement. Each row of their results must
/// correspond to one row of each table, which is not the case with GROUP BY, for example.
///
/// # Errors
/// `INVALID_SQL` with PostgreSQL's message.
pub fn check<T: Visit>(node: &T, state: &SessionState) -> types::Result<()> {
    let visited = visit(node, &mut Clauses { state });
    match visited {
        ControlFlow::Continue(()) => Ok(()),
        ControlFlow::Break(error) => Err(*error),
    }
}

struct Clauses<'a> {
    state: &'a SessionState,
}

impl Visitor for Clauses<'_> {
    type Break = Box<Error>;

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<Box<Error>> {
        let Some(clause) = query.locks.first() else {
            return ControlFlow::Continue(());
        };
        let skips = |clause: &LockClause| clause.nonblock == Some(NonBlock::SkipLocked);
        if query.fetch.is_some() && query.locks.iter().any(skips) {
            let message = "SKIP LOCKED and WITH TIES options cannot be used together";
            let error = Error::new(ErrorCode::InvalidSql, message);
            return ControlFlow::Break(Box::new(error));
        }
        match problem(query, self.state) {
            Some(problem) => ControlFlow::Break(Box::new(refused(clause, problem))),
            None => ControlFlow::Continue(()),
        }
    }
}

/// Returns the reason why a row of the result does not correspond to one row of each table, or None
/// if it does.
fn problem(query: &Query, state: &SessionState) -> Option<&'static str> {
    let select = match &*query.body {
        SetExpr::Select(select) => select,
        SetExpr::SetOperation { .. } => {
            return Some("is not allowed with UNION/INTERSECT/EXCEPT");
        }
        SetExpr::Values(_) => return Some("cannot be applied to VALUES"),
        _ => return Some("is not supported after a query in parentheses"),
    };
    let is_grouped = match &select.group_by {
        GroupByExpr::Expressions(columns, modifiers) => {
            !columns.is_empty() || !modifiers.is_empty()
        }
        GroupByExpr::All(_) => true,
    };
    if !matches!(select.distinct, None | Some(sqlparser::ast::Distinct::All)) {
        return Some("is not allowed with DISTINCT clause");
    }
    if is_grouped {
        return Some("is not allowed with GROUP BY clause");
    }
    if select.having.is_some() {
        return Some("is not allowed with HAVING clause");
    }
    let mut calls = Calls { state, depth: 0 };
    let mut items = select.projection.iter();
    items.find_map(|item| match visit(item, &mut calls) {
        ControlFlow::Continue(()) => None,
        ControlFlow::Break(problem) => Some(problem),
    })
}

/// Finds aggregates and window functions outside of subqueries.
struct Calls<'a> {
    state: &'a SessionState,
    /// Nesting depth of the visited subquery; 0 outside of subqueries.
    depth: usize,
}

impl Visitor for Calls<'_> {
    type Break = &'static str;

    fn pre_visit_query(&mut self, _query: &Query) -> ControlFlow<&'static str> {
        self.depth += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _query: &Query) -> ControlFlow<&'static str> {
        self.depth -= 1;
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<&'static str> {
        let Expr::Function(call) = expr else {
            return ControlFlow::Continue(());
        };
        let name = call.name.0.last().and_then(ObjectNamePart::as_ident);
        let is_aggregate = name.is_some_and(|name| {
            let functions = self.state.aggregate_functions();
            functions.contains_key(fold(name).as_str())
        });
        match (self.depth, &call.over) {
            (0, Some(_)) => ControlFlow::Break("is not allowed with window functions"),
            (0, None) if is_aggregate => {
                ControlFlow::Break("is not allowed with aggregate functions")
            }
            _ => ControlFlow::Continue(()),
        }
    }
}

fn refused(clause: &LockClause, problem: &str) -> Error {
    let message = format!("FOR {} {problem}", clause.lock_type);
    SqlState::Unsupported.invalid(message)
}
