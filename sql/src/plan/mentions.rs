//! Finds the tables and columns that a statement names, from its syntax alone.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::ops::ControlFlow;

use sql_syntax::names::{QualifiedName, fold, last_part};
use sql_syntax::statement::{
    Assignment, ConflictAction, InsertSource, InsertValue, MergeAction, Statement,
};
use sql_syntax::visitors::visit;
use sqlparser::ast::{
    Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Query, Select, SelectItem,
    SelectItemQualifiedWildcardKind, TableFactor, Visit, Visitor,
};

/// Returns all tables that a statement mentions, also in subqueries.
pub(super) fn tables_of(statement: &Statement) -> Vec<QualifiedName> {
    let mut seen = BTreeSet::new();
    let mut tables = mentions_of(statement);
    tables.retain(|table| seen.insert((table.namespace.clone(), table.name.clone())));
    tables
}

/// Same as [`tables_of`], but returns a table once for each mention.
pub(super) fn mentions_of(statement: &Statement) -> Vec<QualifiedName> {
    let mut mentions = Mentions::default();
    mentions.statement(statement, false);
    mentions.tables.into_iter().map(|of| of.name).collect()
}

/// The tables of a statement, and the names in the expressions on which its changes depend.
#[derive(Default)]
pub(super) struct Mentions {
    /// The tables, except those that WITH defines.
    pub tables: Vec<Mention>,
    /// The names of columns and whole rows. `None` while they are not collected.
    names: Option<BTreeSet<String>>,
    with: BTreeSet<String>,
}

/// One place at which a statement names a table.
pub(super) struct Mention {
    pub name: QualifiedName,
    /// The name of its rows in expressions.
    called: String,
    /// True unless the statement only inserts into the table.
    pub is_read: bool,
    /// The columns that the statement assigns, or none if it adds rows. `None` if it does neither.
    pub written: Option<Vec<String>>,
}

impl Mentions {
    pub fn of(statement: &Statement) -> Mentions {
        let mut mentions = Mentions {
            names: Some(BTreeSet::new()),
            ..Mentions::default()
        };
        mentions.statement(statement, false);
        mentions
    }

    /// Returns true if a column of this table may decide what the statement writes elsewhere.
    pub fn uses(&self, table: &Mention, column: &str) -> bool {
        let mut names = self.names.iter();
        names.any(|names| names.contains(column) || names.contains(&table.called))
    }

    /// `is_part` is true in a WITH clause, where later parts read the rows of RETURNING.
    fn statement(&mut self, statement: &Statement, is_part: bool) {
        match statement {
            Statement::Select(query) | Statement::LeaderSelect(query) => self.part(&**query),
            Statement::CreateTableAs(create) => self.part(&*create.query),
            Statement::Truncate(truncate) => {
                for table in &truncate.tables {
                    self.add(table, None, true, None);
                }
            }
            Statement::Insert(insert) => {
                let called = self.add(&insert.table, insert.alias.as_ref(), false, Some(&[]));
                self.source(&insert.source);
                if let Some(ConflictAction::Update {
                    assignments,
                    selection,
                }) = insert.on_conflict.as_ref().map(|clause| &clause.action)
                {
                    self.assignments(assignments);
                    self.part(selection);
                }
                self.returning(&insert.returning, called, is_part);
            }
            Statement::Publish(publish) => self.source(&publish.source),
            Statement::Update(update) => {
                let set = update.assignments.as_slice();
                let called = self.add(&update.table, update.alias.as_ref(), true, Some(set));
                self.assignments(set);
                self.part(&update.from);
                match set {
                    [only] => self.without(&only.column, |of| of.part(&update.selection)),
                    _ => self.part(&update.selection),
                }
                self.returning(&update.returning, called, is_part);
            }
            Statement::Delete(delete) => {
                let called = self.add(&delete.table, delete.alias.as_ref(), true, None);
                self.part(&delete.using);
                self.part(&delete.selection);
                self.returning(&delete.returning, called, is_part);
            }
            Statement::Merge(merge) => {
                self.add(&merge.table, merge.alias.as_ref(), true, Some(&[]));
                self.part(&merge.source);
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
                let parts = with.parts.iter().map(|part| (&part.statement, true));
                for (part, is_part) in parts.chain([(&with.statement, is_part)]) {
                    self.with.clear();
                    self.statement(part, is_part);
                }
                let is_part = |table: &QualifiedName| {
                    table.namespace.is_none() && with.parts.iter().any(|of| of.name == table.name)
                };
                self.tables.retain(|table| !is_part(&table.name));
            }
            _ => {}
        }
    }

    /// Adds a table, and returns the name of its rows.
    fn add(
        &mut self,
        name: &QualifiedName,
        alias: Option<&String>,
        is_read: bool,
        written: Option<&[Assignment]>,
    ) -> String {
        let called = alias.unwrap_or(&name.name).clone();
        self.tables.push(Mention {
            name: name.clone(),
            called: called.clone(),
            is_read,
            written: written.map(|all| all.iter().map(|set| set.column.clone()).collect()),
        });
        called
    }

    fn name(&mut self, name: impl FnOnce() -> Option<String>) {
        if let Some(names) = &mut self.names {
            names.extend(name());
        }
    }

    fn part(&mut self, node: &impl Visit) {
        let ControlFlow::Continue(()) = visit(node, self);
    }

    /// Visits a part in which a column decides only its own new value.
    fn without(&mut self, column: &str, visit: impl FnOnce(&mut Mentions)) {
        let is_new = self.names.as_ref().is_some_and(|of| !of.contains(column));
        visit(self);
        if let Some(names) = self.names.as_mut().filter(|_| is_new) {
            names.remove(column);
        }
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
        for set in assignments {
            self.without(&set.column, |of| of.value(&set.value));
        }
    }

    fn returning(&mut self, items: &Option<Vec<SelectItem>>, called: String, is_part: bool) {
        let names = self.names.take_if(|_| !is_part);
        self.part(items);
        if self.has_wildcard(items.as_deref().unwrap_or_default()) {
            self.name(|| Some(called));
        }
        self.names = self.names.take().or(names);
    }

    /// Adds the tables of items such as `t.*`, and returns true if there is a lone `*`.
    fn has_wildcard(&mut self, items: &[SelectItem]) -> bool {
        for item in items {
            if let SelectItem::QualifiedWildcard(kind, _) = item
                && let SelectItemQualifiedWildcardKind::ObjectName(table) = kind
            {
                self.name(|| last_part(table));
            }
        }
        items.iter().any(|of| matches!(of, SelectItem::Wildcard(_)))
    }
}

impl Visitor for Mentions {
    type Break = Infallible;

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<Infallible> {
        for table in query.with.iter().flat_map(|with| &with.cte_tables) {
            self.with.insert(fold(&table.alias.name));
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<Infallible> {
        if self.names.is_some() && self.has_wildcard(&select.projection) {
            let mut from = Mentions::default();
            from.part(&select.from);
            for table in from.tables {
                self.name(|| Some(table.called));
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<Infallible> {
        match expr {
            Expr::Identifier(name) => self.name(|| Some(fold(name))),
            Expr::CompoundIdentifier(parts) => self.name(|| parts.last().map(fold)),
            Expr::QualifiedWildcard(table, _) => self.name(|| last_part(table)),
            Expr::Function(call) if let FunctionArguments::List(list) = &call.args => {
                for argument in &list.args {
                    if let FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(of)) = argument {
                        self.name(|| last_part(of));
                    }
                }
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<Infallible> {
        // With arguments, the name is that of a function.
        let TableFactor::Table {
            name: relation,
            alias,
            args: None,
            ..
        } = factor
        else {
            return ControlFlow::Continue(());
        };
        let mut parts = relation.0.iter().rev().filter_map(|part| part.as_ident());
        let name = parts.next().map(fold).unwrap_or_default();
        let namespace = parts.next().map(fold);
        if namespace.is_none() && self.with.contains(&name) {
            return ControlFlow::Continue(());
        }
        let other = alias.as_ref().map(|alias| fold(&alias.name));
        let called = self.add(
            &QualifiedName { namespace, name },
            other.as_ref(),
            true,
            None,
        );
        if alias.as_ref().is_some_and(|of| !of.columns.is_empty()) {
            self.name(|| Some(called));
        }
        ControlFlow::Continue(())
    }
}
