//! Rewrites INSERT, UPDATE and DELETE on a view as statements on its table.
//!
//! The columns of the view are replaced with their expressions, and its WHERE is added to that of
//! the statement. The conditions of WITH CHECK OPTION become additional columns of RETURNING, which
//! [`Checks`] examines and removes.

mod base;
mod resolver;
mod scopes;

use std::borrow::Cow;

use sql_catalog::answer::Answer;
use sql_catalog::catalog::Found;
use sql_catalog::failure::Result;
use sql_catalog::unexpected::{Reason, unexpected};
use sql_query::scope::merges_columns;
use sql_syntax::column_names::of_expr as result_name;
use sql_syntax::names::QualifiedName;
use sql_syntax::statement::{
    Assignment, ConflictAction, Delete, IndexedValue, Insert, InsertSource, InsertValue,
    OnConflict, Statement, Update,
};
use sqlparser::ast::{
    BinaryOperator, Expr, Ident, ObjectName, Query, SelectItem, SelectItemQualifiedWildcardKind,
    TableWithJoins, Value as Literal, WildcardAdditionalOptions,
};
use types::schema::Table;
use types::value::Value;
use types::{ErrorCode, SqlState};

use self::base::{Base, simple_select};
use self::resolver::{Resolver, TARGET, named, unsupported};
use self::scopes::Scopes;
use super::alias::{Alias, check_names, relation};
use crate::plan::context::Context;
use crate::plan::draft::Plan;

/// A statement on the table of a view.
pub(super) struct Rewritten<T> {
    pub table: Found<Table>,
    pub statement: T,
    pub checks: Checks,
}

/// The conditions that new rows must satisfy, each with the name of its view.
#[derive(Default)]
pub(super) struct Checks(Vec<(String, Expr)>);

impl Checks {
    fn of(base: &Base) -> types::Result<Checks> {
        let checked = base.conditions.iter().filter(|of| of.is_checked);
        let checked = checked.map(|of| Ok((of.view.clone(), of.expr.clone()?)));
        checked.collect::<types::Result<_>>().map(Checks)
    }

    /// Adds the conditions to the RETURNING of a statement.
    pub fn add_to(&self, returning: &mut Option<Vec<SelectItem>>) {
        for (view, condition) in &self.0 {
            let is_true = Expr::IsTrue(Box::new(condition.clone()));
            returning.get_or_insert_default().push(named(is_true, view));
        }
    }

    /// Removes the values of the conditions from the result of a plan.
    ///
    /// # Errors
    /// `CHECK_VIOLATION` if a condition is not true for a row.
    pub fn verify(&self, mut plan: Plan) -> Result<Plan> {
        if !self.0.is_empty()
            && let Answer::Done { returning, .. } = &mut plan.answer
            && let Some(result) = returning
        {
            let width = result.columns.len().saturating_sub(self.0.len());
            result.columns.change(|columns| columns.truncate(width));
            for row in &mut result.rows {
                let mut values = row.drain(width..).zip(&self.0);
                if let Some((_, (view, _))) = values.find(|(of, _)| *of != Value::Boolean(true)) {
                    let message = format!("new row violates check option for view \"{view}\"");
                    return Err(SqlState::CheckOptionViolation
                        .error(ErrorCode::CheckViolation, message)
                        .into());
                }
            }
            if width == 0 {
                *returning = None;
            }
        }
        Ok(plan)
    }
}

/// Checks that a view with this query can have WITH CHECK OPTION.
///
/// # Errors
/// `INVALID_SQL` if such a view cannot be changed.
pub(in crate::plan) fn check_option(context: &Context<'_>, query: &Query) -> types::Result<()> {
    let Err(reason) = simple_select(context, query) else {
        return Ok(());
    };
    let what = format!("WITH CHECK OPTION for a view that cannot be changed, because {reason}");
    Err(unsupported(&what))
}

/// Rewrites a write to a view as a write to its table, and returns other statements unchanged. The
/// result lacks WITH CHECK OPTION, so use it only to describe or explain the statement.
pub(in crate::plan) fn on_table<'s>(
    context: &Context<'_>,
    statement: &'s Statement,
) -> Result<Cow<'s, Statement>> {
    let found = match statement {
        Statement::Insert(of) => context.relation(&of.table)?,
        Statement::Update(of) => context.relation(&of.table)?,
        Statement::Delete(of) => context.relation(&of.table)?,
        _ => return Ok(Cow::Borrowed(statement)),
    };
    Ok(Cow::Owned(match statement {
        _ if found.record.view.is_none() => return Ok(Cow::Borrowed(statement)),
        Statement::Insert(of) => Statement::Insert(insert(context, found, of)?.statement),
        Statement::Update(of) => Statement::Update(update(context, found, of)?.statement),
        Statement::Delete(of) => Statement::Delete(delete(context, found, of)?.statement),
        _ => return Ok(Cow::Borrowed(statement)),
    }))
}

pub(super) fn insert(
    context: &Context<'_>,
    view: Found<Table>,
    insert: &Insert,
) -> Result<Rewritten<Box<Insert>>> {
    let base = unexpected(Reason::Query, || Base::of(context, view, "insert into"))?;
    let mut new = Box::new(insert.clone());
    let names = (&mut new.table, &mut new.alias);
    let original = (&insert.table, insert.alias.as_deref());
    if let Some(mut rewriter) = Rewriter::new(context, &base, original, names, &[])? {
        let columns = match &insert.columns {
            Some(columns) => columns.clone(),
            None => first_columns(context, &base, &insert.source)?,
        };
        new.columns = Some(rewriter.targets(columns.iter(), "insert into")?);
        rewriter.returning(&mut new.returning, &[])?;
        if let Some(on_conflict) = &mut new.on_conflict {
            rewriter.on_conflict(on_conflict)?;
        }
    }
    if let Some(on_conflict) = &mut new.on_conflict
        && let ConflictAction::Update { assignments, .. } = &mut on_conflict.action
    {
        replace_defaults(&base.table.record, assignments)?;
    }
    Ok(Rewritten {
        checks: Checks::of(&base)?,
        table: base.table,
        statement: new,
    })
}

/// Returns the columns of the view that get values from an INSERT without a list of columns.
fn first_columns(context: &Context<'_>, base: &Base, source: &InsertSource) -> Result<Vec<String>> {
    let width = match source {
        InsertSource::Values(rows) => rows.first().map_or(0, Vec::len),
        InsertSource::DefaultValues => 0,
        InsertSource::Query(query) => {
            let columns = Scopes::new(context).columns(query)?;
            columns.map_or(usize::MAX, |columns| columns.len())
        }
    };
    let columns = base.columns.iter().take(width);
    Ok(columns.map(|column| column.name.clone()).collect())
}

pub(super) fn update(
    context: &Context<'_>,
    view: Found<Table>,
    update: &Update,
) -> Result<Rewritten<Box<Update>>> {
    let base = unexpected(Reason::Query, || Base::of(context, view, "update"))?;
    let mut new = Box::new(update.clone());
    let names = (&mut new.table, &mut new.alias);
    let original = (&update.table, update.alias.as_deref());
    if let Some(mut rewriter) = Rewriter::new(context, &base, original, names, &update.from)? {
        rewriter.assignments(&mut new.assignments)?;
        rewriter.selection(&mut new.selection)?;
        rewriter.returning(&mut new.returning, &update.from)?;
    }
    replace_defaults(&base.table.record, &mut new.assignments)?;
    Ok(Rewritten {
        checks: Checks::of(&base)?,
        table: base.table,
        statement: new,
    })
}

/// Replaces DEFAULT in SET. As in PostgreSQL, it means the default of the view's column and not
/// that of the table's. This is NULL, unless the column has a domain with a default.
fn replace_defaults(table: &Table, assignments: &mut [Assignment]) -> types::Result<()> {
    for set in assignments {
        let (InsertValue::Default, Some(column)) = (&set.value, table.column_named(&set.column))
        else {
            continue;
        };
        if column.domain.iter().all(|of| of.value.default.is_none()) {
            set.value = InsertValue::Expr(Expr::Value(Literal::Null.into()));
        } else if column.default.is_some() {
            let what = "DEFAULT in a change of a view, if the column and its domain both have one; \
                        write the value";
            return Err(unsupported(what));
        }
    }
    Ok(())
}

pub(super) fn delete(
    context: &Context<'_>,
    view: Found<Table>,
    delete: &Delete,
) -> Result<Rewritten<Box<Delete>>> {
    let base = unexpected(Reason::Query, || Base::of(context, view, "delete from"))?;
    let mut new = Box::new(delete.clone());
    let names = (&mut new.table, &mut new.alias);
    let original = (&delete.table, delete.alias.as_deref());
    if let Some(mut rewriter) = Rewriter::new(context, &base, original, names, &delete.using)? {
        rewriter.selection(&mut new.selection)?;
        rewriter.returning(&mut new.returning, &delete.using)?;
    }
    Ok(Rewritten {
        checks: Checks::default(),
        table: base.table,
        statement: new,
    })
}

/// Rewrites the clauses of one statement.
struct Rewriter<'a> {
    base: &'a Base,
    /// The name of the view.
    view: &'a str,
    /// The name or the alias of the view in the statement.
    called: &'a str,
    resolver: Resolver<'a>,
}

impl<'a> Rewriter<'a> {
    /// Sets the table and the alias of the new statement. Returns `None` if nothing else has to
    /// change. `others` are the relations after FROM or USING.
    fn new(
        context: &'a Context<'a>,
        base: &'a Base,
        (view, alias): (&'a QualifiedName, Option<&'a str>),
        (new_table, new_alias): (&mut QualifiedName, &mut Option<String>),
        others: &[TableWithJoins],
    ) -> Result<Option<Rewriter<'a>>> {
        let (table, called) = (&*base.table.record, alias.unwrap_or(&view.name));
        *new_table = QualifiedName {
            namespace: Some(table.namespace.clone()),
            name: table.name.clone(),
        };
        if base.is_whole_table() {
            *new_alias = Some(called.to_owned());
            return Ok(None);
        }
        *new_alias = Some(TARGET.to_owned());
        check_names(called, others)?;
        Ok(Some(Rewriter {
            base,
            view: &view.name,
            called,
            resolver: Resolver::new(context, (called, &base.columns), table, others)?,
        }))
    }

    /// Returns the columns of the table that get the values for these columns of the view.
    fn targets<'n>(
        &self,
        names: impl Iterator<Item = &'n String>,
        change: &str,
    ) -> types::Result<Vec<String>> {
        let (view, mut targets) = (self.view, Vec::<String>::new());
        for name in names {
            let shown = self.base.columns.iter().find(|shown| shown.name == *name);
            let (state, message) = match shown.map(|shown| shown.column()) {
                None => (
                    SqlState::UndefinedColumn,
                    format!("column \"{name}\" of relation \"{view}\" does not exist"),
                ),
                Some(None) => (
                    SqlState::Unsupported,
                    format!(
                        "cannot {change} column \"{name}\" of view \"{view}\": changes of computed \
                     columns are not supported"
                    ),
                ),
                Some(Some(target)) if targets.iter().any(|other| other == target) => (
                    SqlState::SyntaxError,
                    format!("multiple assignments to same column \"{target}\""),
                ),
                Some(Some(target)) => {
                    targets.push(target.to_owned());
                    continue;
                }
            };
            return Err(state.invalid(message));
        }
        Ok(targets)
    }

    fn assignments(&mut self, assignments: &mut [Assignment]) -> Result<()> {
        let targets = self.targets(assignments.iter().map(|set| &set.column), "update")?;
        for (set, target) in assignments.iter_mut().zip(targets) {
            set.column = target;
            if let InsertValue::Expr(expr) = &mut set.value {
                self.resolver.resolve(expr)?;
            }
        }
        Ok(())
    }

    /// Rewrites WHERE, so that it selects only rows that the view shows.
    fn selection(&mut self, selection: &mut Option<Expr>) -> Result<()> {
        if let Some(own) = selection {
            self.resolver.resolve(own)?;
        }
        for condition in self.base.conditions.iter().rev() {
            let condition = condition.expr.clone()?;
            *selection = Some(match selection.take() {
                None => condition,
                Some(rest) => Expr::BinaryOp {
                    left: Box::new(condition),
                    op: BinaryOperator::And,
                    right: Box::new(Expr::Nested(Box::new(rest))),
                },
            });
        }
        Ok(())
    }

    /// Rewrites ON CONFLICT. As in PostgreSQL, it also updates rows that the view does not show.
    fn on_conflict(&mut self, on_conflict: &mut OnConflict) -> Result<()> {
        if let Some(target) = &mut on_conflict.target {
            for value in &mut target.values {
                let mut expr = match &*value {
                    IndexedValue::Column(name) => Expr::Identifier(Ident::with_quote('"', name)),
                    IndexedValue::Expression(expr) => Expr::clone(expr),
                };
                self.resolver.resolve(&mut expr)?;
                Alias::new(TARGET, &self.base.table.record).remove(&mut expr)?;
                *value = match expr {
                    Expr::Identifier(column) => IndexedValue::Column(column.value),
                    Expr::Nested(expr) => IndexedValue::Expression(expr),
                    expr => IndexedValue::Expression(Box::new(expr)),
                };
            }
            if let Some(condition) = &mut target.condition {
                self.resolver.resolve(condition)?;
            }
        }
        if let ConflictAction::Update {
            assignments,
            selection,
        } = &mut on_conflict.action
        {
            self.resolver.has_excluded = true;
            self.assignments(assignments)?;
            if let Some(selection) = selection {
                self.resolver.resolve(selection)?;
            }
        }
        Ok(())
    }

    fn returning(
        &mut self,
        returning: &mut Option<Vec<SelectItem>>,
        others: &[TableWithJoins],
    ) -> Result<()> {
        let Some(items) = returning else {
            return Ok(());
        };
        for item in std::mem::take(items) {
            match item {
                SelectItem::UnnamedExpr(mut expr) => {
                    let name = result_name(&expr);
                    self.resolver.resolve(&mut expr)?;
                    items.push(named(expr, &name));
                }
                SelectItem::ExprWithAlias { mut expr, alias } => {
                    self.resolver.resolve(&mut expr)?;
                    items.push(SelectItem::ExprWithAlias { expr, alias });
                }
                SelectItem::Wildcard(_) => {
                    self.add_own_columns(items)?;
                    self.add_other_columns(items, others)?;
                }
                SelectItem::QualifiedWildcard(
                    SelectItemQualifiedWildcardKind::ObjectName(name),
                    _,
                ) if relation(&name).as_deref() == Some(self.called) => {
                    self.add_own_columns(items)?;
                }
                item => items.push(item),
            }
        }
        Ok(())
    }

    fn add_own_columns(&mut self, items: &mut Vec<SelectItem>) -> Result<()> {
        sql_catalog::work::allocate(self.base.columns.len() * size_of::<SelectItem>())?;
        for column in &self.base.columns {
            items.push(named(self.resolver.value(column)?, &column.name));
        }
        Ok(())
    }

    fn add_other_columns(
        &self,
        items: &mut Vec<SelectItem>,
        others: &[TableWithJoins],
    ) -> Result<()> {
        for other in &self.resolver.others {
            let Some(name) = other
                .name
                .as_ref()
                .filter(|_| !others.iter().any(merges_columns))
            else {
                let what = "RETURNING * in a change of a view with these joins; name the columns";
                return Err(unsupported(what).into());
            };
            let name = ObjectName::from(vec![Ident::with_quote('"', name)]);
            items.push(SelectItem::QualifiedWildcard(
                SelectItemQualifiedWildcardKind::ObjectName(name),
                WildcardAdditionalOptions::default(),
            ));
        }
        Ok(())
    }
}
