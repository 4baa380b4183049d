//! Plans RENAME TO, RENAME CONSTRAINT and ALTER INDEX … RENAME TO.

use sql_catalog::answer::Answer;
use sql_catalog::failure::Result;
use sql_syntax::names::{QualifiedName, check_new, check_new_dotted};
use sql_syntax::parse;
use sql_syntax::statement::{AlterTable, RelationKind, RenameIndex, TableChange, TablePart};
use storage::keys::catalog as keys;
use types::SqlState;
use types::schema::{Index, Route, Table};

use super::Edit;
use crate::plan::context::{Context, failed, not_found};
use crate::plan::draft::{Plan, touch};
use crate::plan::schema::constraints::{has_constraint, is_index_name_taken};
use crate::plan::schema::hidden_indexes::release_indexes;
use crate::plan::schema::indexes::IndexBuilder;
use crate::plan::schema::{column_sequences, indexes, temporary};
use crate::plan::user_types::type_texts::names_type_of_namespace;

/// Plans ALTER INDEX … RENAME TO as a change of the table.
pub(in crate::plan) fn rename_index(context: &Context<'_>, rename: &RenameIndex) -> Result<Plan> {
    temporary::require(context, &rename.name, keys::index_name, "ALTER INDEX")?;
    let Some(table) = indexes::table_of(context, &rename.name)? else {
        if context.find(&rename.name)?.is_some() {
            // As in PostgreSQL, ALTER INDEX can rename a table too.
            let table = rename.name.clone();
            let change = TableChange::RenameTable(rename.to.clone());
            return super::plan(context, &alter_table(table, change));
        }
        let missing = not_found("relation", &rename.name);
        return match rename.if_exists {
            true => Ok(Plan::nothing(Answer::skipped(&missing.message))),
            false => Err(missing.into()),
        };
    };
    let change = TableChange::RenameIndex {
        name: rename.name.name.clone(),
        to: rename.to.clone(),
    };
    super::plan(context, &alter_table(table, change))
}

fn alter_table(table: QualifiedName, change: TableChange) -> AlterTable {
    AlterTable {
        table,
        kind: RelationKind::Table,
        tag: "ALTER TABLE",
        if_exists: false,
        changes: vec![change],
    }
}

/// Returns the ALTER INDEX with the same meaning as an ALTER TABLE that renames an index. Returns
/// `None` for all others.
pub(super) fn of_index(context: &Context<'_>, alter: &AlterTable) -> Result<Option<RenameIndex>> {
    let (RelationKind::Table, [TableChange::RenameTable(to)]) = (alter.kind, &*alter.changes)
    else {
        return Ok(None);
    };
    let is_index = context.find(&alter.table)?.is_none()
        && indexes::table_of(context, &alter.table)?.is_some();
    Ok(is_index.then(|| RenameIndex {
        name: alter.table.clone(),
        if_exists: false,
        to: to.clone(),
    }))
}

impl Edit<'_> {
    /// Renames the table. Topic sources, foreign keys and views stay valid, because they refer to
    /// its id.
    pub fn rename_table(&mut self, to: &str) -> Result<bool> {
        check_new_dotted("table name", to)?;
        let name_key = keys::table_name(self.table.namespace_id, to);
        if self.context.snapshot().get(&name_key)?.is_some() {
            return Err(SqlState::DuplicateTable
                .failed(format!("relation \"{to}\" already exists"))
                .into());
        }
        let before = keys::table_name(self.table.namespace_id, &self.table.name);
        self.draft.delete(before);
        let id = self.table.id.to_be_bytes();
        self.draft.put_new(name_key, id.to_vec());
        if self.table.view.is_none() {
            self.table.key_name = Some(self.table.key_name());
        }
        for text in self.table.routes.iter_mut().flat_map(Route::texts_mut) {
            *text = parse::unqualified(text)?;
        }
        for check in &mut self.table.checks {
            check.condition = parse::unqualified(&check.condition)?;
        }
        let columns = self.table.columns.iter_mut();
        let generated = columns.filter_map(|column| column.generated.as_mut());
        let indexed = self.table.indexes.iter_mut().flat_map(Index::texts_mut);
        for expr in generated.chain(indexed) {
            *expr = parse::unqualified(expr)?;
        }
        let compiles = |table: &Table, at| IndexBuilder::new(self.context, table, at).is_ok();
        let old = self.table.clone();
        // An index of the whole row names the table.
        if [&self.table.name, to]
            .iter()
            .all(|name| self.table.column_named(name).is_none())
        {
            for text in self.table.indexes.iter_mut().flat_map(Index::texts_mut) {
                *text = super::renamed(text, &self.table.name, to)?;
            }
        }
        to.clone_into(&mut self.table.name);
        let mut places = 0..old.indexes.len();
        if let Some(at) = places.find(|at| !compiles(&self.table, *at) && compiles(&old, *at)) {
            let (table, index) = (&old.name, &old.indexes[at].name);
            let message = format!(
                "cannot rename table \"{table}\": index \"{index}\" names it; drop the index first"
            );
            return Err(SqlState::DependentObjects.failed(message).into());
        }
        self.next_version();
        Ok(true)
    }

    /// Moves the table with its indexes and sequences to another namespace.
    pub fn set_namespace(&mut self, to: &str) -> Result<bool> {
        let context = self.context;
        let namespace = context.writable_namespace(to)?;
        if namespace.record.id == self.table.namespace_id {
            return Ok(false);
        }
        let name = self.table.name.clone();
        if self.table.is_temporary() {
            let message = "cannot move objects into or out of temporary schemas";
            return Err(failed(message).into());
        }
        if self.table.view.is_none() && names_type_of_namespace(&self.table)? {
            let message = format!(
                "not supported: SET SCHEMA, because the definition of table \"{name}\" contains a \
                 cast to an enum type or domain"
            );
            return Err(SqlState::Unsupported.invalid(message).into());
        }
        let indexes = self.table.indexes.iter().map(|index| &index.name);
        for name in indexes.chain([&name]) {
            if column_sequences::is_taken(context, &namespace.record, name)? {
                let message = format!("relation \"{name}\" already exists in schema \"{to}\"");
                return Err(SqlState::DuplicateTable.failed(message).into());
            }
        }
        let sequences = column_sequences::owned(context, &self.table, None)?;
        let before = self.table.namespace_id;
        self.draft.delete(keys::table_name(before, &name));
        for index in &self.table.indexes {
            self.draft.delete(keys::index_name(before, &index.name));
        }
        self.table.namespace_id = namespace.record.id;
        self.table.namespace.clone_from(&namespace.record.name);
        let id = self.table.id.to_be_bytes().to_vec();
        let name_key = keys::table_name(namespace.record.id, &name);
        self.draft.put_new(name_key, id);
        for index in &self.table.indexes {
            indexes::put_name(&mut self.draft, &self.table, index);
        }
        let (draft, mut renamed) = (&mut self.draft, Vec::new());
        for found in sequences {
            let place = (&*namespace.record, found.record.name.as_str());
            renamed.push(column_sequences::rename(context, draft, &found, place)?);
        }
        let table = Some(&mut self.table);
        self.waits_for = column_sequences::follow_names(context, draft, &renamed, table)?;
        if self.waits_for.is_some() {
            return Ok(true);
        }
        touch(&mut self.draft, namespace);
        self.next_version();
        Ok(true)
    }

    pub fn rename_constraint(&mut self, name: &str, to: &str) -> Result<bool> {
        check_new("constraint name", to)?;
        if has_constraint(&self.table, to) {
            let table = &self.table.name;
            let message = format!("constraint \"{to}\" for relation \"{table}\" already exists");
            return Err(SqlState::DuplicateObject.failed(message).into());
        }
        if name == self.table.key_name() {
            self.table.key_name = Some(to.to_owned());
            return Ok(true);
        }
        let before = self.table.clone();
        let checks = self.table.checks.iter_mut().map(|check| &mut check.name);
        let keys_of_others = self.table.foreign_keys.iter_mut().map(|key| &mut key.name);
        let mut names = checks.chain(keys_of_others);
        if let Some(found) = names.find(|other| *other == name) {
            to.clone_into(found);
            release_indexes(&mut self.draft, &before, &mut self.table, None);
            return Ok(true);
        }
        let mut indexes = self.table.indexes.iter();
        let Some(at) = indexes.position(|index| index.is_constraint() && index.name == name) else {
            let table = &self.table.name;
            let message = format!("constraint \"{name}\" for table \"{table}\" does not exist");
            return Err(SqlState::UndefinedObject.failed(message).into());
        };
        self.rename_index_at(at, to)
    }

    /// Renames an index or the primary key. If it belongs to a constraint, the constraint gets the
    /// same name.
    pub fn rename_index(&mut self, name: &str, to: &str) -> Result<bool> {
        check_new("index name", to)?;
        let mut indexes = self.table.indexes.iter();
        match indexes.position(|index| !index.is_constraint() && index.name == name) {
            Some(at) => self.rename_index_at(at, to),
            None => self.rename_constraint(name, to),
        }
    }

    pub fn rename_index_at(&mut self, at: usize, to: &str) -> Result<bool> {
        if is_index_name_taken(self.context, &self.table, to)? {
            return Err(SqlState::DuplicateTable
                .failed(format!("relation \"{to}\" already exists"))
                .into());
        }
        let index = &mut self.table.indexes[at];
        let before = keys::index_name(self.table.namespace_id, &index.name);
        self.draft.delete(before);
        to.clone_into(&mut index.name);
        indexes::put_name(&mut self.draft, &self.table, &self.table.indexes[at]);
        Ok(true)
    }

    /// Checks that the table has this part.
    pub fn check_part(&self, part: &TablePart) -> Result<()> {
        let table = &self.table;
        let (exists, missing) = match part {
            TablePart::Column(name) => (table.column_named(name).is_some(), self.missing(name)),
            TablePart::Index(name) => {
                let mut indexes = table.indexes.iter();
                let exists = *name == table.key_name() || indexes.any(|index| index.name == *name);
                let table = &table.name;
                let message = format!("index \"{name}\" for table \"{table}\" does not exist");
                (exists, SqlState::UndefinedObject.failed(message))
            }
        };
        match exists {
            true => Ok(()),
            false => Err(missing.into()),
        }
    }
}
