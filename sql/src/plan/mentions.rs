//! Finds the tables that a statement names, from its syntax alone.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::ops::ControlFlow;

use sql_query::params;
use sql_syntax::names::{QualifiedName, fold};
use sql_syntax::statement::{
    Assignment, ConflictAction, InsertSource, InsertValue, MergeAction, Statement,
};
use sql_syntax::visitors::visit;
use sqlparser::ast::{Expr, Query, Select, TableFactor, Visit, Visitor};

/// Returns all tables that a statement mentions, also in subqueries.
pub(super) fn tables_of(statement: &Statement) -> Vec<QualifiedName> {
    let mut seen = BTreeSet::new();
    let mut tables = mentions_of(statement);
    tables.retain(|table| seen.insert((table.namespace.clone(), table.name.clone())));
    tables
}

/// Same as [`tables_of`], but returns a table once for each mention.
pub(super) fn mentions_of(statement: &Statement) -> Vec<QualifiedName> {
    let tables = Mentions::of(statement).tables;
    tables.into_iter().map(|(name, _)| name).collect()
}

/// The tables of a statement, and what it does with their rows.
#[derive(Default)]
pub(super) struct Mentions {
    /// The tables, except those that WITH defines. Each has true unless the statement only inserts
    /// into it at this place.
    tables: Vec<(QualifiedName, bool)>,
    /// True unless the statement only reads and deletes rows.
    pub stores_values: bool,
    /// True if a WHERE, or the ON of MERGE, has a parameter. The subqueries in SET do not count,
    /// because they select none of the rows that change.
    pub selects_by_param: bool,
    /// The WITH clauses around the place that is being visited, with the innermost one last.
    scopes: Vec<Scope>,
}

/// The names that a WITH clause defines.
struct Scope {
    names: Vec<String>,
    /// Number of the names that are defined at the current place. The queries of the clause are
    /// visited first, and each sees only the earlier ones.
    visible: usize,
}

impl Mentions {
    pub fn of(statement: &Statement) -> Mentions {
        let mut mentions = Mentions::default();
        mentions.statement(statement);
        mentions
    }

    pub fn of_expr(expr: &Expr) -> Mentions {
        let mut mentions = Mentions::default();
        mentions.part(expr);
        mentions
    }

    /// Returns the tables whose rows the statement reads.
    pub fn read(&self) -> Vec<QualifiedName> {
        let read = self.tables.iter().filter(|(_, is_read)| *is_read);
        read.map(|(name, _)| name.clone()).collect()
    }

    fn statement(&mut self, statement: &Statement) {
        use Statement::{CreateTableAs, Insert, Merge, Update};
        self.stores_values |= matches!(
            statement,
            CreateTableAs(_) | Insert(_) | Merge(_) | Update(_)
        );
        match statement {
            Statement::Select(query) | Statement::LeaderSelect(query) => self.part(&**query),
            Statement::CreateTableAs(create) => self.part(&*create.query),
            Statement::Truncate(truncate) => {
                for table in &truncate.tables {
                    self.tables.push((table.clone(), true));
                }
            }
            Statement::Insert(insert) => {
                self.tables.push((insert.table.clone(), false));
                self.source(&insert.source);
                if let Some(ConflictAction::Update {
                    assignments,
                    selection,
                }) = insert.on_conflict.as_ref().map(|clause| &clause.action)
                {
                    self.assignments(assignments);
                    self.condition(selection.as_ref());
                    self.part(selection);
                }
                self.part(&insert.returning);
            }
            Statement::Publish(publish) => self.source(&publish.source),
            Statement::Update(update) => {
                self.tables.push((update.table.clone(), true));
                self.assignments(&update.assignments);
                self.part(&update.from);
                self.condition(update.selection.as_ref());
                self.part(&update.selection);
                self.part(&update.returning);
            }
            Statement::Delete(delete) => {
                self.tables.push((delete.table.clone(), true));
                self.part(&delete.using);
                self.condition(delete.selection.as_ref());
                self.part(&delete.selection);
                self.part(&delete.returning);
            }
            Statement::Merge(merge) => {
                self.tables.push((merge.table.clone(), true));
                self.part(&merge.source);
                self.condition(Some(&merge.condition));
                self.part(&merge.condition);
                for clause in &merge.clauses {
                    self.part(&clause.condition);
                    match &clause.action {
                        MergeAction::Nothing | MergeAction::Delete => {}
                        MergeAction::Update(assignments) => self.assignments(assignments),
                        MergeAction::Insert { values, .. } => {
                            values.iter().for_each(|value| self.value(value));
                        }
                    }
                }
            }
            Statement::With(with) => {
                let names = with.parts.iter().map(|part| part.name.clone()).collect();
                self.enter(names, with.is_recursive);
                for part in &with.parts {
                    // The queries in a part do not end it.
                    self.enter(Vec::new(), false);
                    self.statement(&part.statement);
                    self.leave();
                }
                self.statement(&with.statement);
                self.leave();
            }
            _ => {}
        }
    }

    fn enter(&mut self, names: Vec<String>, is_recursive: bool) {
        let visible = if is_recursive { names.len() } else { 0 };
        self.scopes.push(Scope { names, visible });
    }

    fn leave(&mut self) {
        self.scopes.pop();
        if let Some(outer) = self.scopes.last_mut() {
            outer.visible += 1;
        }
    }

    fn condition(&mut self, condition: Option<&Expr>) {
        let has_param = |of: &Expr| params::highest(of).is_ok_and(|highest| highest > 0);
        self.selects_by_param = self.selects_by_param || condition.is_some_and(has_param);
    }

    fn part(&mut self, node: &impl Visit) {
        let ControlFlow::Continue(()) = visit(node, self);
    }

    fn value(&mut self, value: &InsertValue) {
        if let InsertValue::Expr(expr) = value {
            self.part(expr);
        }
    }

    fn source(&mut self, source: &InsertSource) {
        match source {
            InsertSource::Query(query) => self.part(&**query),
            InsertSource::Values(rows) => rows.iter().flatten().for_each(|of| self.value(of)),
            InsertSource::DefaultValues => {}
        }
    }

    fn assignments(&mut self, assignments: &[Assignment]) {
        let selects_by_param = self.selects_by_param;
        for set in assignments {
            self.value(&set.value);
        }
        self.selects_by_param = selects_by_param;
    }
}

impl Visitor for Mentions {
    type Break = Infallible;

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<Infallible> {
        let tables = query.with.iter().flat_map(|with| &with.cte_tables);
        let is_recursive = query.with.as_ref().is_some_and(|with| with.recursive);
        self.enter(
            tables.map(|of| fold(&of.alias.name)).collect(),
            is_recursive,
        );
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _query: &Query) -> ControlFlow<Infallible> {
        self.leave();
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<Infallible> {
        self.condition(select.selection.as_ref());
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<Infallible> {
        // With arguments, the name is that of a function.
        let TableFactor::Table {
            name: relation,
            args: None,
            ..
        } = factor
        else {
            return ControlFlow::Continue(());
        };
        let mut parts = relation.0.iter().rev().filter_map(|part| part.as_ident());
        let name = parts.next().map(fold).unwrap_or_default();
        let namespace = parts.next().map(fold);
        let defines = |scope: &Scope| scope.names.iter().take(scope.visible).any(|of| *of == name);
        if namespace.is_none() && self.scopes.iter().any(defines) {
            return ControlFlow::Continue(());
        }
        self.tables.push((QualifiedName { namespace, name }, true));
        ControlFlow::Continue(())
    }
}
