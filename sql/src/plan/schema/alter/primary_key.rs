//! Plans ADD PRIMARY KEY, and changes that drop a primary key.

use sql_catalog::failure::Result;
use sql_syntax::statement::UniqueConstraint;
use types::job::AddedKey;
use types::schema::{ForeignKey, PayloadMode};
use types::{Error, ErrorCode, SqlState};

use super::Edit;
use crate::plan::jobs::whole::Large;
use crate::plan::schema::constraints::{check_included, key_name};
use crate::plan::schema::retype::Retyping;
use crate::plan::schema::tables::key_columns;
use crate::plan::schema::{dependents, foreign_keys, indexes};

impl Edit<'_> {
    /// Adds a primary key to a table that has none, or replaces the one that the statement drops.
    /// All rows are copied, because the keys under which they are stored contain the primary key.
    /// Returns the constraint's name.
    pub fn add_primary_key(&mut self, constraint: &UniqueConstraint) -> Result<String> {
        let replaces = std::mem::take(&mut self.replaces_key);
        if replaces {
            // A foreign key that was added after DROP CONSTRAINT may use the old primary key.
            self.check_key_unused()?;
        }
        let table = &self.table;
        if table.has_primary_key() && !replaces {
            let name = &table.name;
            let message = format!("multiple primary keys for table \"{name}\" are not allowed");
            return Err(Error::new(ErrorCode::InvalidSql, message).into());
        }
        check_included(table, constraint)?;
        let key = AddedKey {
            columns: key_columns(&table.columns, &constraint.columns, "primary key")?,
            name: key_name(table, constraint.name.as_deref())?,
        };
        if let Some(job) = table.jobs().next() {
            // Wait for the running job, because its steps use the current keys of the rows.
            self.waits_for = Some(job);
            return Ok(table.key_name());
        }
        self.change_key(key)?;
        Ok(self.table.key_name())
    }

    /// Drops the primary key. All rows are copied to keys with generated row ids, as in a table
    /// that was created without a primary key. If the same statement adds another primary key, the
    /// rows are copied only once, when the new key is added.
    ///
    /// # Errors
    /// `SQL_EXECUTION_ERROR` if a foreign key, a view or a topic needs the primary key.
    pub fn drop_primary_key(&mut self) -> Result<bool> {
        self.check_key_unused()?;
        let table = &self.table;
        if self.adds_key {
            self.replaces_key = true;
            return Ok(true);
        }
        if let Some(job) = table.jobs().next() {
            // Wait for the running job, because its steps use the current keys of the rows.
            self.waits_for = Some(job);
            return Ok(false);
        }
        let none = AddedKey {
            columns: Vec::new(),
            name: None,
        };
        self.change_key(none)?;
        Ok(true)
    }

    /// Copies all rows to their new keys. The foreign keys that found their rows with the old key
    /// get indexes, whose entries are written with the rows. A large table needs these indexes
    /// before its job begins, so this then only sets [`Edit::needs_index`].
    fn change_key(&mut self, key: AddedKey) -> Result<()> {
        let added = foreign_keys::replace_primary_key(self.context, &mut self.table, &key.columns)?;
        if !added.is_empty() && self.large == Large::Job && self.all_rows()?.is_none() {
            self.needs_index = added.into_iter().next();
            return Ok(());
        }
        for index in &added {
            indexes::put_name(&mut self.draft, &self.table, index);
        }
        let retyping = Retyping::of_key(self.context, &self.table, key)?;
        self.copy_rows(retyping)
    }

    /// Returns `SQL_EXECUTION_ERROR` if a foreign key, a view or a topic needs the primary key.
    fn check_key_unused(&self) -> Result<()> {
        let table = &self.table;
        let refused = |what: &str| {
            let message = format!(
                "cannot drop constraint {} on table {} because other objects depend on it: {what}",
                table.key_name(),
                table.name
            );
            Err(SqlState::DependentObjects.failed(message).into())
        };
        let children = foreign_keys::referencing(self.context, table)?;
        // The statement may have changed the table's own foreign keys.
        let others = children.iter().map(|child| &*child.record);
        let mut users = others.filter(|child| child.id != table.id).chain([table]);
        let references = |key: &ForeignKey| key.parent == table.id && key.parent_index.is_none();
        if let Some(user) = users.find(|child| child.foreign_keys.iter().any(references)) {
            return refused(&format!(
                "a foreign key of table {} needs it; drop the foreign key first",
                user.name
            ));
        }
        if let Some(view) = dependents::grouping_by_key(self.context, table.id)? {
            let name = &view.record.name;
            return refused(&format!("view {name} groups by it; drop the view first"));
        }
        let mut routes = table.routes.iter();
        if routes.any(|route| route.payload == PayloadMode::Key) {
            return refused("the messages of a topic contain it; drop the topic's source first");
        }
        Ok(())
    }
}
