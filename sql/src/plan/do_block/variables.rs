//! The variables of a block. In a statement, their names become parameters.

use sql_catalog::failure::{Failure, Result};
use sql_catalog::session::Param;
use sql_catalog::unexpected::{Reason, unexpected};
use sql_query::scope::{self, Lookup, Names, Pass, Scope, Table};
use sql_query::{params, pg_column_names};
use sql_syntax::names::{QualifiedName, fold};
use sql_syntax::statement::{
    Assignment, ConflictAction, DoVariable, Insert, InsertSource, InsertValue, Merge, MergeAction,
    Statement,
};
use sqlparser::ast::{DataType, Expr, ObjectName, TableWithJoins, VisitMut};
use types::grant::Privilege;
use types::value::Value;
use types::{Error, ErrorCode, SqlState};

use super::values::typed_param;
use crate::plan::context::Context;

/// A variable with its current value.
#[derive(Clone)]
pub(super) struct Variable {
    name: String,
    pub data_type: DataType,
    pub value: Value,
    /// False for FOUND, SQLERRM and SQLSTATE. A column or table with such a name hides it.
    is_declared: bool,
}

impl Variable {
    fn built_in(name: &str, data_type: DataType, value: Value) -> Variable {
        Variable {
            name: name.to_owned(),
            data_type,
            value,
            is_declared: false,
        }
    }
}

/// The variables of the blocks around a statement. The first one is FOUND, and those of the
/// innermost block are last.
#[derive(Clone)]
pub(super) struct Variables(Vec<Variable>);

impl Variables {
    pub fn new() -> Variables {
        let found = Variable::built_in("found", DataType::Boolean, Value::Boolean(false));
        Variables(vec![found])
    }

    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// Forgets the variables after the first `count`, because their blocks have ended.
    pub fn truncate(&mut self, count: usize) {
        self.0.truncate(count);
    }

    pub fn declare(&mut self, variable: &DoVariable, value: Value) {
        self.0.push(Variable {
            name: variable.name.clone(),
            data_type: variable.data_type.clone(),
            value,
            is_declared: true,
        });
    }

    /// Adds SQLERRM and SQLSTATE.
    pub fn describe(&mut self, error: &Error) {
        let mut error = error.clone();
        drop(error.take_detail());
        let state = error.sqlstate().as_str().to_owned();
        for (name, text) in [("sqlerrm", error.message), ("sqlstate", state)] {
            let variable = Variable::built_in(name, DataType::Text, Value::Text(text));
            self.0.push(variable);
        }
    }

    pub fn set_found(&mut self, is_found: bool) {
        self.0[0].value = Value::Boolean(is_found);
    }

    pub fn find(&mut self, name: &str) -> Option<&mut Variable> {
        self.0.iter_mut().rfind(|variable| variable.name == name)
    }

    /// Returns the statement with parameters instead of variables, and their values. Returns `None`
    /// if it uses no variables. As in PostgreSQL, definitions cannot use them.
    ///
    /// # Errors
    /// `INVALID_SQL` if a name is that of a variable and of a column.
    pub fn bind(
        &self,
        context: &Context<'_>,
        statement: &Statement,
    ) -> Result<Option<(Statement, Vec<Param>)>> {
        let mut binder = Binder {
            context,
            variables: &self.0,
            used: Vec::new(),
        };
        let mut bound = statement.clone();
        binder.statement(&mut bound)?;
        let values = binder.used.iter().map(|at| self.0[*at].value.clone());
        let params: Vec<Param> = values.map(Param::from).collect();
        Ok((!params.is_empty()).then_some((bound, params)))
    }
}

/// Replaces the variables in one statement.
struct Binder<'a> {
    context: &'a Context<'a>,
    variables: &'a [Variable],
    /// For each parameter, the position of its variable.
    used: Vec<usize>,
}

impl Binder<'_> {
    fn statement(&mut self, statement: &mut Statement) -> Result<()> {
        match statement {
            Statement::Select(query) | Statement::LeaderSelect(query) => self.part(query, &[]),
            Statement::CreateTableAs(create) => self.part(&mut create.query, &[]),
            Statement::Insert(insert) => self.insert(insert),
            Statement::Update(update) => {
                let tables = self.tables(&update.table, &update.from)?;
                self.part(&mut update.from, &tables)?;
                self.assignments(&mut update.assignments, &tables)?;
                self.part(&mut update.selection, &tables)?;
                self.part(&mut update.returning, &tables)
            }
            Statement::Delete(delete) => {
                let tables = self.tables(&delete.table, &delete.using)?;
                self.part(&mut delete.using, &tables)?;
                self.part(&mut delete.selection, &tables)?;
                self.part(&mut delete.returning, &tables)
            }
            Statement::Merge(merge) => self.merge(merge),
            Statement::With(with) => {
                for part in &mut with.parts {
                    self.statement(&mut part.statement)?;
                }
                self.statement(&mut with.statement)
            }
            _ => Ok(()),
        }
    }

    fn insert(&mut self, insert: &mut Insert) -> Result<()> {
        match &mut insert.source {
            InsertSource::Values(rows) => self.values(rows.iter_mut().flatten(), &[])?,
            InsertSource::Query(query) => self.part(query, &[])?,
            InsertSource::DefaultValues => {}
        }
        let tables = self.tables(&insert.table, &[])?;
        if let Some(on_conflict) = &mut insert.on_conflict
            && let ConflictAction::Update {
                assignments,
                selection,
            } = &mut on_conflict.action
        {
            self.assignments(assignments, &tables)?;
            self.part(selection, &tables)?;
        }
        self.part(&mut insert.returning, &tables)
    }

    fn merge(&mut self, merge: &mut Merge) -> Result<()> {
        let source = TableWithJoins {
            relation: merge.source.clone(),
            joins: Vec::new(),
        };
        let both = self.tables(&merge.table, &[source])?;
        self.part(&mut merge.source, &[])?;
        self.part(&mut merge.condition, &both)?;
        for clause in &mut merge.clauses {
            let tables = &both[usize::from(!clause.is_matched)..];
            self.part(&mut clause.condition, tables)?;
            match &mut clause.action {
                MergeAction::Update(assignments) => self.assignments(assignments, tables)?,
                MergeAction::Insert { values, .. } => self.values(values.iter_mut(), tables)?,
                MergeAction::Nothing | MergeAction::Delete => {}
            }
        }
        Ok(())
    }

    fn assignments(&mut self, assignments: &mut [Assignment], tables: &[Table]) -> Result<()> {
        self.values(assignments.iter_mut().map(|set| &mut set.value), tables)
    }

    fn values<'v>(
        &mut self,
        values: impl Iterator<Item = &'v mut InsertValue>,
        tables: &[Table],
    ) -> Result<()> {
        for value in values {
            if let InsertValue::Expr(expr) = value {
                self.part(expr, tables)?;
            }
        }
        Ok(())
    }

    /// Replaces the variables in a part of the statement that sees the columns of these tables.
    fn part(&mut self, part: &mut impl VisitMut, tables: &[Table]) -> Result<()> {
        let context = self.context;
        let columns = |name: &ObjectName| columns_of(context, QualifiedName::of(name));
        scope::walk_part(part, tables, &columns, self)
    }

    /// Returns the table that the statement changes, followed by those that it joins.
    fn tables(&self, target: &QualifiedName, others: &[TableWithJoins]) -> Result<Vec<Table>> {
        let columns = |name: &ObjectName| columns_of(self.context, QualifiedName::of(name));
        let mut tables = vec![Table {
            columns: Names::of(columns_of(self.context, Some(target.clone()))?),
            ..Table::default()
        }];
        tables.extend(scope::tables_of(others, &columns)?);
        Ok(tables)
    }
}

impl Pass for Binder<'_> {
    fn expr(&mut self, scope: &Scope, expr: &mut Expr) -> Result<()> {
        if params::position(expr).is_some() {
            let message = format!("there is no parameter {expr}");
            return Err(Error::new(ErrorCode::InvalidParameter, message).into());
        }
        let Expr::Identifier(name) = &*expr else {
            return Ok(());
        };
        let name = fold(name);
        let Some(at) = self.variables.iter().rposition(|of| of.name == name) else {
            return Ok(());
        };
        let variable = &self.variables[at];
        if !variable.is_declared && scope.table(std::slice::from_ref(&name)).is_some() {
            return Ok(());
        }
        match scope.column(&name)? {
            Lookup::Missing { is_certain } if is_certain || variable.is_declared => {}
            _ if !variable.is_declared => return Ok(()),
            _ => {
                let message = format!(
                    "column reference \"{name}\" is ambiguous: it is also the name of a variable; \
                     rename the variable"
                );
                return Err(SqlState::AmbiguousColumn.invalid(message).into());
            }
        }
        if !self.used.contains(&at) {
            self.used.push(at);
        }
        let before = self.used.iter().take_while(|other| **other != at).count();
        *expr = typed_param(before + 1, &variable.data_type);
        Ok(())
    }
}

/// Returns the names of the columns of a table or view. Returns `None` if it does not exist or the
/// caller may not read it, which the statement itself reports.
fn columns_of(context: &Context<'_>, name: Option<QualifiedName>) -> Result<Option<Vec<String>>> {
    let Some(name) = name else {
        return Ok(None);
    };
    let schema = name.namespace.as_deref().unwrap_or("pg_catalog");
    if let Some(columns) = pg_column_names(schema, &name.name) {
        return Ok(Some(columns));
    }
    let stored = || -> Result<Vec<String>> {
        let table = context.relation(&name)?.record;
        context
            .permissions()
            .require(&table, &[Privilege::Select])?;
        Ok(table.columns.iter().map(|of| of.name.clone()).collect())
    };
    match unexpected(Reason::Query, stored) {
        Ok(columns) => Ok(Some(columns)),
        Err(Failure::Refused(_)) => Ok(None),
        Err(failure @ Failure::Storage(_)) => Err(failure),
    }
}
