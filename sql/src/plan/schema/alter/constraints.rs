//! Plans ADD CONSTRAINT and DROP CONSTRAINT.

use sql_catalog::failure::Result;
use sql_catalog::work;
use sql_syntax::names::{QualifiedName, check_new};
use sql_syntax::parse::columns_in;
use sql_syntax::statement::{
    CheckConstraint, CreateIndex, ForeignKeyConstraint, IndexKey, IndexedValue, TableConstraint,
    UniqueConstraint,
};
use types::SqlState;
use types::ids::{ColumnId, JobId};
use types::job::JobWork;
use types::limits::ROWS_AT_ONCE_MAX;
use types::schema::{Check, CheckTime, ForeignKey, Index, Table};
use types::value::Value;

use super::{Edit, new_references};
use crate::plan::context::{failed, invalid};
use crate::plan::jobs;
use crate::plan::jobs::whole::Large;
use crate::plan::prepared::first_violation;
use crate::plan::rows::references::check_rows;
use crate::plan::schema::constraints::{add_check, has_constraint, index_name, violated_by_rows};
use crate::plan::schema::edits::Edits;
use crate::plan::schema::expressions::{compile_stored_check, uses_row};
use crate::plan::schema::foreign_keys::{add_foreign_key, check_unused, fill_index, replace_index};
use crate::plan::schema::hidden_indexes::release_indexes;
use crate::plan::schema::indexes::{self, IndexBuilder};

impl Edit<'_> {
    pub fn add_constraint(&mut self, constraint: &TableConstraint) -> Result<String> {
        match constraint {
            TableConstraint::Check(check) => self.add_check(check),
            TableConstraint::ForeignKey(key) => self.add_foreign_key(key),
            TableConstraint::Unique(unique) => self.add_unique(unique),
            TableConstraint::UniqueIndex {
                name,
                index,
                is_primary,
            } => match is_primary {
                true => self.use_as_key(name.as_deref(), index),
                false => self.use_index(name.as_deref(), index),
            },
            TableConstraint::PrimaryKey(key) => self.add_primary_key(key),
        }
    }

    /// Adds the constraints of the last column, which is new. `common` is its value if all existing
    /// rows have the same one.
    pub fn add_constraints(
        &mut self,
        constraints: &[TableConstraint],
        common: Option<&Value>,
    ) -> Result<bool> {
        // If a job failed, the column would stay without its constraint. So use one only for an
        // index of NULLs, which cannot fail.
        let cannot_fail = matches!(
            (constraints, common),
            ([TableConstraint::Unique(unique)], Some(Value::Null)) if !unique.nulls_not_distinct
        );
        if !cannot_fail {
            self.large = Large::AtOnce;
        }
        for constraint in constraints {
            if self.has_new_rows {
                let message = "a new column with PRIMARY KEY cannot have other constraints if the \
                               table has rows; add the column first, and then run ADD CONSTRAINT";
                return Err(invalid(message).into());
            }
            match (constraint, common) {
                (TableConstraint::Check(check), Some(value)) => {
                    self.add_column_check(check, value)?;
                }
                _ => {
                    self.add_constraint(constraint)?;
                }
            }
        }
        Ok(true)
    }

    /// Adds a CHECK constraint of the last column, in which all existing rows have this value. If
    /// the condition uses no other column, one row stands for all, so the table can have any size.
    fn add_column_check(&mut self, constraint: &CheckConstraint, value: &Value) -> Result<()> {
        add_check(self.context, &mut self.table, constraint)?;
        let (table, at) = (&self.table, self.table.checks.len() - 1);
        let check = &table.checks[at];
        let new = table.columns.last().map(|column| column.id);
        let uses_only_new = columns_in(table, &check.condition)?.into_iter().eq(new)
            && !uses_row(table, &check.condition)?;
        if uses_only_new {
            let mut row = vec![Value::Null; table.columns.len() - 1];
            row.push(value.clone());
            let condition = compile_stored_check(self.context, table, check)?;
            match first_violation(&condition, &[&row]) {
                Ok(None) => return Ok(()),
                Ok(Some(_)) => return self.expect_no_rows(violated_by_rows(table, &check.name)),
                // The condition fails for the value, which is an error only if there are rows.
                Err(_) => {}
            }
        }
        self.check_rows(at, ("ADD COLUMN", ""))
    }

    /// Adds a constraint, and checks the existing rows unless it is NOT VALID. Returns its name.
    fn add_check(&mut self, constraint: &CheckConstraint) -> Result<String> {
        add_check(self.context, &mut self.table, constraint)?;
        let at = self.table.checks.len() - 1;
        let Check {
            name, condition, ..
        } = self.table.checks[at].clone();
        if !constraint.not_valid {
            let definition = format!("{name} CHECK ({condition})");
            self.check_rows(at, ("ADD CONSTRAINT", &definition))?;
        }
        Ok(name)
    }

    /// Adds a foreign key. Indexes the existing rows, and checks them unless it is NOT VALID.
    /// Returns its name. If the table is large and has no index of the columns, only sets
    /// [`Edit::needs_index`] or [`Edit::waits_for`].
    fn add_foreign_key(&mut self, constraint: &ForeignKeyConstraint) -> Result<String> {
        const ADD: &str = "ADD CONSTRAINT";
        let mut edits = Edits::default();
        let index = add_foreign_key(self.context, &mut edits, &mut self.table, constraint)?;
        edits.write(&mut self.draft);
        let columns = constraint.columns.join(", ");
        if let Some(index) = index {
            let rows = self.all_rows()?;
            let Some(rows) = rows else {
                let is_alike = |other: &&Index| {
                    other.columns == index.columns
                        && other.is_plain()
                        && other.all_owners == index.all_owners
                };
                let mut indexes = self.table.indexes.iter().filter(is_alike);
                self.waits_for = indexes.find_map(|other| other.built_by);
                self.needs_index = self.waits_for.is_none().then(|| index.clone());
                return Ok(index.name);
            };
            indexes::put_name(&mut self.draft, &self.table, &index);
            let number = self.table.indexes.len() - 1;
            let builder = IndexBuilder::new(self.context, &self.table, number)?;
            indexes::build(&mut self.draft, &builder, &rows)?;
        }
        let at = self.table.foreign_keys.len() - 1;
        let name = self.table.foreign_keys[at].name.clone();
        if !constraint.not_valid {
            let definition = format!("{name} FOREIGN KEY ({columns})");
            self.check_references(at, (ADD, &definition))?;
        }
        Ok(name)
    }

    /// Checks the existing rows with the CHECK constraint at this position. If the table is large,
    /// starts a background job that does so. `change` is the change of ALTER TABLE in two parts:
    /// its keywords and the rest.
    fn check_rows(&mut self, at: usize, change: (&str, &str)) -> Result<()> {
        let rows = self.all_rows()?;
        let check = &self.table.checks[at];
        let condition = compile_stored_check(self.context, &self.table, check)?;
        let Some(rows) = rows else {
            if condition.uses_zone() {
                let message = "not supported: checking a large table in the session's time zone; \
                               write AT TIME ZONE in the constraint, or SET TIME ZONE 'UTC' first";
                return Err(SqlState::Unsupported.invalid(message).into());
            }
            self.table.checks[at].checked_by = Some(self.start_check(change)?);
            return Ok(());
        };
        let rows: Vec<_> = rows.iter().map(|row| row.values.as_slice()).collect();
        for rows in rows.chunks(ROWS_AT_ONCE_MAX) {
            work::step(rows.len())?;
            if first_violation(&condition, rows)?.is_some() {
                return Err(violated_by_rows(&self.table, &check.name).into());
            }
        }
        self.table.checks[at].not_valid = false;
        Ok(())
    }

    /// Does the same as [`Edit::check_rows`] for a foreign key.
    fn check_references(&mut self, at: usize, change: (&str, &str)) -> Result<()> {
        let rows = self.all_rows()?;
        let Some(rows) = rows else {
            self.table.foreign_keys[at].checked_by = Some(self.start_check(change)?);
            return Ok(());
        };
        let key = &self.table.foreign_keys[at];
        let parents = check_rows(self.context, &self.table, key, &rows)?;
        self.draft.expect(parents);
        self.table.foreign_keys[at].not_valid = false;
        Ok(())
    }

    /// Starts the job that checks the existing rows with a constraint.
    fn start_check(&mut self, (what, definition): (&str, &str)) -> Result<JobId> {
        let table = &self.table;
        let statement = format!("ALTER TABLE {} {what} {definition}", table.qualified_name());
        let work = JobWork::CheckConstraint;
        jobs::start(self.context, &mut self.draft, table, statement, work)
    }

    /// Checks the existing rows with a constraint that is NOT VALID.
    pub fn validate(&mut self, name: &str) -> Result<bool> {
        let change = ("VALIDATE CONSTRAINT", name);
        let mut checks = self.table.checks.iter();
        if let Some(at) = checks.position(|check| check.name == name) {
            let check = &self.table.checks[at];
            self.waits_for = check.checked_by;
            let is_needed = !check.is_valid() && self.waits_for.is_none();
            return match is_needed {
                true => self.check_rows(at, change).map(|()| true),
                false => Ok(false),
            };
        }
        let at = self.foreign_key(name, "foreign key or check constraint")?;
        let key = &self.table.foreign_keys[at];
        self.waits_for = key.checked_by;
        match !key.is_valid() && self.waits_for.is_none() {
            true => self.check_references(at, change).map(|()| true),
            false => Ok(false),
        }
    }

    pub fn alter_constraint(&mut self, name: &str, time: Option<CheckTime>) -> Result<bool> {
        let at = self.foreign_key(name, "foreign key constraint")?;
        let before = std::mem::replace(&mut self.table.foreign_keys[at].deferrable, time);
        Ok(before != time)
    }

    /// Returns the position of the foreign key with this name. `kind` is the kind of constraint
    /// that the change needs.
    fn foreign_key(&self, name: &str, kind: &str) -> types::Result<usize> {
        let table = &self.table;
        let mut keys = table.foreign_keys.iter();
        keys.position(|key| key.name == name).ok_or_else(|| {
            let (state, what) = match has_constraint(table, name) {
                true => (SqlState::WrongObjectType, format!("is not a {kind}")),
                false => (SqlState::UndefinedObject, "does not exist".to_owned()),
            };
            let table = &table.name;
            state.failed(format!(
                "constraint \"{name}\" of relation \"{table}\" {what}"
            ))
        })
    }

    /// Adds the unique index of a constraint. Returns its name.
    fn add_unique(&mut self, constraint: &UniqueConstraint) -> Result<String> {
        let name = index_name(self.context, &self.table, constraint)?;
        let key = |column: &String| IndexKey {
            value: IndexedValue::Column(column.clone()),
            order: None,
        };
        let create = CreateIndex {
            stays_empty: false,
            name: Some(name.clone()),
            if_not_exists: false,
            unique: true,
            nulls_not_distinct: constraint.nulls_not_distinct,
            table: QualifiedName {
                namespace: Some(self.table.namespace.clone()),
                name: self.table.name.clone(),
            },
            keys: constraint.columns.iter().map(key).collect(),
            included: Vec::new(),
            condition: None,
        };
        let (draft, table, rows) = (&mut self.draft, &mut self.table, self.rows.clone());
        indexes::add(
            self.context,
            draft,
            table,
            (&name, &create),
            rows,
            self.large,
        )?;
        if let Some(index) = table.indexes.last_mut() {
            index.deferrable = constraint.deferrable;
        }
        Ok(name)
    }

    /// Removes an index of CREATE UNIQUE INDEX from the definition, so that a constraint can take
    /// its place. Returns it with its position.
    fn take_index(&mut self, index: &str) -> Result<(usize, Index)> {
        let at = self.table.indexes.iter().position(|i| i.name == index);
        let at = at.ok_or_else(|| {
            SqlState::UndefinedObject.failed(format!("index \"{index}\" does not exist"))
        })?;
        let used = self.table.indexes.remove(at);
        let problem = if !used.unique {
            "is not a unique index"
        } else if !used.is_plain() {
            "has expressions, a condition or an order, which a constraint cannot have"
        } else if !used.standalone {
            "is already associated with a constraint"
        } else {
            ""
        };
        if !problem.is_empty() {
            return Err(failed(format!("index \"{index}\" {problem}")).into());
        }
        Ok((at, used))
    }

    /// Replaces an index of CREATE UNIQUE INDEX with a primary key. Returns the name of the key.
    fn use_as_key(&mut self, name: Option<&str>, index: &str) -> Result<String> {
        let (_, used) = self.take_index(index)?;
        if used.built_by.is_some() {
            self.waits_for = used.built_by;
            return Ok(used.name);
        }
        check_unused(self.context, &self.table, &used)?;
        indexes::remove(&mut self.draft, &self.table, &used);
        // If a job failed, the table would have neither the index nor the key.
        self.large = Large::AtOnce;
        let columns = used.columns.iter().filter_map(|id| self.table.column(*id));
        let key = UniqueConstraint {
            name: Some(name.unwrap_or(index).to_owned()),
            columns: columns.map(|column| column.name.clone()).collect(),
            included: Vec::new(),
            nulls_not_distinct: false,
            deferrable: false,
        };
        let name = self.add_primary_key(&key)?;
        self.table.key_comments.index = used.comments.index;
        Ok(name)
    }

    /// Turns an index of CREATE UNIQUE INDEX into a constraint. Returns its name.
    fn use_index(&mut self, name: Option<&str>, index: &str) -> Result<String> {
        let (at, used) = self.take_index(index)?;
        let name = name.unwrap_or(index);
        if has_constraint(&self.table, name) {
            let table = &self.table.name;
            let message = format!("constraint \"{name}\" for relation \"{table}\" already exists");
            return Err(SqlState::DuplicateObject.failed(message).into());
        }
        self.waits_for = used.built_by;
        let standalone = false;
        self.table.indexes.insert(at, Index { standalone, ..used });
        if name != index {
            check_new("constraint name", name)?;
            self.rename_index_at(at, name)?;
        }
        Ok(name.to_owned())
    }

    pub fn drop_constraint(&mut self, name: &str, if_exists: bool) -> Result<bool> {
        let table = &mut self.table;
        if let Some(at) = table.checks.iter().position(|check| check.name == name) {
            let check = table.checks.remove(at);
            if let Some(job) = check.checked_by {
                jobs::cancel(&mut self.draft, job);
            }
            return Ok(true);
        }
        if let Some(at) = table.foreign_keys.iter().position(|key| key.name == name) {
            let before = Table::clone(table);
            let key = table.foreign_keys.remove(at);
            if let Some(job) = key.checked_by {
                jobs::cancel(&mut self.draft, job);
            }
            // A large table could not get the index again within this statement.
            let mut added = new_references(self.changes);
            let kept = key
                .index
                .filter(|_| added.any(|new| has_columns(table, &key, new)));
            release_indexes(&mut self.draft, &before, table, kept);
            return Ok(true);
        }
        let is_unique = |index: &Index| index.is_constraint() && index.name == name;
        if let Some(at) = table.indexes.iter().position(is_unique) {
            let index = table.indexes.remove(at);
            let is_replaced = replace_index(self.context, table, &index)?;
            check_unused(self.context, table, &index)?;
            indexes::remove(&mut self.draft, table, &index);
            if is_replaced {
                let rows = self.all_rows()?;
                fill_index(self.context, &mut self.draft, &self.table, rows)?;
            }
            return Ok(true);
        }
        if table.has_primary_key() && name == table.key_name() {
            return self.drop_primary_key();
        }
        if if_exists {
            return Ok(false);
        }
        let message = format!(
            "constraint \"{name}\" of relation \"{}\" does not exist",
            table.name
        );
        Err(SqlState::UndefinedObject.failed(message).into())
    }

    /// Drops the CHECK constraints and foreign keys that use a column.
    pub fn drop_constraints_of(&mut self, column: ColumnId) -> Result<()> {
        for check in std::mem::take(&mut self.table.checks) {
            if !columns_in(&self.table, &check.condition)?.contains(&column) {
                self.table.checks.push(check);
            } else if let Some(job) = check.checked_by {
                jobs::cancel(&mut self.draft, job);
            }
        }
        for key in std::mem::take(&mut self.table.foreign_keys) {
            if !key.columns.contains(&column) {
                self.table.foreign_keys.push(key);
            } else if let Some(job) = key.checked_by {
                jobs::cancel(&mut self.draft, job);
            }
        }
        Ok(())
    }
}

/// Returns true if a new foreign key has the same referencing columns as `key`.
fn has_columns(table: &Table, key: &ForeignKey, new: &ForeignKeyConstraint) -> bool {
    let columns = key.columns.iter().filter_map(|id| table.column(*id));
    columns.map(|column| &column.name).eq(&new.columns)
}
