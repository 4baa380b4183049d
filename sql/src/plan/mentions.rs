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
    BinaryOperator, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Query, Select,
    SelectItem, SelectItemQualifiedWildcardKind, TableFactor, Visit, Visitor,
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
    /// The names of columns and whole rows, each with its qualifier. `None` unless they are
    /// collected.
    names: Option<BTreeSet<(Place, String, Option<String>)>>,
    /// The place that is being visited.
    place: Place,
    /// The WITH clauses around that place, with the innermost one last.
    scopes: Vec<Scope>,
    /// True if the next SELECT is that of EXISTS, whose columns nobody reads.
    is_in_exists: bool,
}

/// The part of a statement in which a name stands.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Place {
    /// One from which all changes can get their values.
    #[default]
    Source,
    /// The new value of this column in an UPDATE.
    Value(String),
    /// The WHERE of an UPDATE.
    Condition,
}

/// The names that a WITH clause defines.
struct Scope {
    names: Vec<String>,
    /// Number of the names that are defined at the current place. The queries of the clause are
    /// visited first, and each sees only the earlier ones.
    visible: usize,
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
    /// The columns that are NULL in all rows which the statement updates.
    pub nulls: Vec<String>,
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

    /// Returns true if a place may read this column of a table.
    pub fn uses(&self, place: &Place, table: &Mention, column: &str) -> bool {
        let has = |name: &str, qualifier: Option<&String>| {
            let name = (place.clone(), name.to_owned(), qualifier.cloned());
            self.names.as_ref().is_some_and(|all| all.contains(&name))
        };
        has(column, None) || has(column, Some(&table.called)) || has(&table.called, None)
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
                if let Some((table, condition)) =
                    self.tables.last_mut().zip(update.selection.as_ref())
                {
                    table.nulls = nulls(condition);
                }
                for Assignment { column, value } in set {
                    self.place = Place::Value(column.clone());
                    self.value(value);
                }
                self.place = Place::Source;
                self.part(&update.from);
                self.place = Place::Condition;
                self.part(&update.selection);
                self.place = Place::Source;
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
                let names = with.parts.iter().map(|part| part.name.clone()).collect();
                self.enter(names, with.is_recursive);
                for part in &with.parts {
                    // The queries in a part do not end it.
                    self.enter(Vec::new(), false);
                    self.statement(&part.statement, true);
                    self.leave();
                }
                self.statement(&with.statement, is_part);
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
            nulls: Vec::new(),
        });
        called
    }

    fn name(&mut self, name: impl FnOnce() -> Option<String>) {
        self.qualified_name(|| Some((name()?, None)));
    }

    fn qualified_name(&mut self, name: impl FnOnce() -> Option<(String, Option<String>)>) {
        if let Some(names) = &mut self.names {
            names.extend(name().map(|(name, of)| (self.place.clone(), name, of)));
        }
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
        for set in assignments {
            self.value(&set.value);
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

/// Returns the columns that a condition requires to be NULL.
fn nulls(condition: &Expr) -> Vec<String> {
    let (mut found, mut pending) = (Vec::new(), vec![condition]);
    while let Some(part) = pending.pop() {
        match part {
            Expr::Nested(inner) => pending.push(inner),
            Expr::BinaryOp { left, op, right } if *op == BinaryOperator::And => {
                pending.extend([&**left, &**right]);
            }
            Expr::IsNull(operand) if let Expr::Identifier(name) = &**operand => {
                found.push(fold(name));
            }
            _ => {}
        }
    }
    found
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
        let is_read = !std::mem::take(&mut self.is_in_exists);
        if is_read && self.names.is_some() && self.has_wildcard(&select.projection) {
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
            Expr::CompoundIdentifier(parts) if let [.., table, name] = parts.as_slice() => {
                self.qualified_name(|| Some((fold(name), Some(fold(table)))));
            }
            Expr::Exists { subquery, .. } => self.is_in_exists = subquery.with.is_none(),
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
        let defines = |scope: &Scope| scope.names.iter().take(scope.visible).any(|of| *of == name);
        if namespace.is_none() && self.scopes.iter().any(defines) {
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
