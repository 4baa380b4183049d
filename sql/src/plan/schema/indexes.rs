//! Plans CREATE INDEX and DROP INDEX.

use std::collections::BTreeSet;

use sql_catalog::answer::Answer;
use sql_catalog::catalog::{Found, versioned};
use sql_catalog::failure::{Failure, Result};
use sql_catalog::unexpected::Reason;
use sql_catalog::work;
use sql_functions::values::enums;
use sql_query::{StoredRow, is_internal_index};
use sql_syntax::names::{QualifiedName, check_new, fold, generated};
use sql_syntax::parse::columns_in;
use sql_syntax::statement::{CreateIndex, DropObject, IndexedValue};
use sqlparser::ast::Expr;
use storage::check::under;
use storage::keys::{Kind, catalog as keys, rows as row_keys};
use types::command::Expectation;
use types::ids::{ColumnId, IndexId, JobId, TableId};
use types::job::JobWork;
use types::limits::ROWS_AT_ONCE_MAX;
use types::schema::{ForeignKey, INDEXED_EXPRESSION, Index, Indexed, KeyOrder, Staleness, Table};
use types::value::DataType;
use types::{Error, ErrorCode, SqlState};

use super::constraints::free_index_name;
use super::expressions::{compile, text_in};
use super::{foreign_keys, temporary};
use crate::limits::INDEXES_MAX;
use crate::plan::context::{Context, invalid, no_namespace};
use crate::plan::draft::{AuditEntry, Draft, Plan, json, within_plan};
use crate::plan::jobs;
use crate::plan::jobs::whole::{self, Large};
use crate::plan::rows::index_entries::{IndexEntry, IndexedRow, PreparedIndex};
use crate::plan::unchanged::zones_unchanged;
use crate::plan::user_types::type_users;

/// The name of an indexed expression in error messages.
const EXPRESSION: &str = "index expression";
/// The name of the WHERE condition in error messages.
const PREDICATE: &str = "index predicate";

/// The order of ORDER BY without options.
const ASCENDING: KeyOrder = KeyOrder {
    descending: false,
    nulls_first: false,
};

pub(in crate::plan) fn create(context: &Context<'_>, create: &CreateIndex) -> Result<Plan> {
    plan_create(context, create).map_err(|error| whole::with_advice(context, error))
}

fn plan_create(context: &Context<'_>, create: &CreateIndex) -> Result<Plan> {
    temporary::require(context, &create.table, keys::table_name, "CREATE INDEX")?;
    if let Some(name) = &create.name {
        check_new("index name", name)?;
    }
    let found = context.table(&create.table)?;
    if let Some(plan) = jobs::wait_for_rewrite(&found.record) {
        return Ok(plan);
    }
    let name = match &create.name {
        Some(name) => name.clone(),
        None => new_name(context, &found.record, create)?,
    };
    let name_key = keys::index_name(found.record.namespace_id, &name);
    let mut table = Table::clone(&found.record);
    let mut draft = Draft::default();
    let is_reused = rename_hidden(context, &mut draft, &mut table, &name)?;
    let stored = context.snapshot().get(&name_key)?.filter(|_| !is_reused);
    if stored.is_some() || (found.record.has_primary_key() && found.record.key_name() == name) {
        let message = format!("relation \"{name}\" already exists");
        if create.if_not_exists {
            let job = stored.map(|stored| built_by(context, &name_key, &stored));
            return Ok(Plan {
                job: job.transpose()?.flatten(),
                ..Plan::nothing(Answer::skipped(&message))
            });
        }
        return Err(SqlState::DuplicateTable.failed(message).into());
    }
    add_standalone(context, &mut draft, &mut table, (&name, create))?;
    draft.require_support(&table);
    type_users::register(context, &mut draft, &table)?;
    draft.put(found.key, json(&table));
    audit(context, &mut draft, "CREATE INDEX", (&table, &name));
    let mut answer = Answer::done(format!("Index {name} created"));
    if let Some(notice) = notice(context, &table)? {
        answer = answer.with_notice(notice);
    }
    let mut plan = draft.into_plan(answer)?;
    if is_reused {
        // The name is not free, but it belongs to the table, which is expected to be unchanged.
        let is_free = Expectation::absent(name_key);
        plan.expectations.retain(|other| *other != is_free);
    }
    Ok(plan)
}

/// Returns the notice for the last index of a table, if queries use it less than in PostgreSQL.
fn notice(context: &Context<'_>, table: &Table) -> Result<Option<String>> {
    let number = table.indexes.len() - 1;
    let (index, builder) = (
        &table.indexes[number],
        IndexBuilder::new(context, table, number)?,
    );
    let Some((method, class)) = index.method() else {
        let notice = "the index finds rows only by its columns before the JSONB value; index an \
                      expression such as doc ->> 'key'";
        return Ok(builder.index.has_json().then(|| notice.to_owned()));
    };
    if index.is_filled {
        let notice = "a job fills the index after the commit; system.jobs shows the result";
        return Ok(index.staleness.map(|_| notice.to_owned()));
    }
    let kind = if class.is_empty() { "" } else { "vector " };
    let until = if builder.can_be_filled() {
        " until REINDEX fills it"
    } else {
        ""
    };
    Ok(Some(format!(
        "{kind}search is exact and reads all rows that the other conditions leave; the {method} \
         index is not used{until}"
    )))
}

/// Returns the plan that starts the job which builds the index for a foreign key of a large table.
/// The statement has to be planned again after the job.
pub(super) fn build_first(
    context: &Context<'_>,
    found: Found<Table>,
    index: &Index,
) -> Result<Plan> {
    let (mut table, mut draft) = (Table::clone(&found.record), Draft::default());
    let statement = statement_text(&table, index);
    let job = jobs::start(context, &mut draft, &table, statement, JobWork::BuildIndex)?;
    put_name(&mut draft, &table, index);
    table.indexes.push(Index {
        built_by: Some(job),
        ..index.clone()
    });
    draft.require_support(&table);
    draft.put(found.key, json(&table));
    Ok(Plan {
        continues: true,
        ..draft.into_plan(Answer::done(""))?
    })
}

/// Renames the hidden index of a foreign key if it has this name. PostgreSQL has no such index, so
/// CREATE INDEX may use the name. Returns true if it renamed one. The caller must then overwrite
/// the catalog key that reserves the name.
fn rename_hidden(
    context: &Context<'_>,
    draft: &mut Draft,
    table: &mut Table,
    name: &str,
) -> Result<bool> {
    let is_meant = |key: &ForeignKey| key.name == name;
    let is_hidden = |index: &Index| index.name == name && is_internal_index(table, index);
    let at = table.indexes.iter().position(is_hidden);
    let Some(at) = at.filter(|_| table.foreign_keys.iter().any(is_meant)) else {
        return Ok(false);
    };
    let free = free_index_name(context, table, |number| format!("{name}{}", number + 1))?;
    table.indexes[at].name = free;
    put_name(draft, table, &table.indexes[at]);
    Ok(true)
}

/// Returns the name that PostgreSQL would choose for an index.
fn new_name(context: &Context<'_>, table: &Table, create: &CreateIndex) -> Result<String> {
    let values = create.keys.iter().map(|key| match &key.value {
        IndexedValue::Column(name) => name.clone(),
        IndexedValue::Expression(expr) => {
            let name = match &**expr {
                Expr::Function(function) => function.name.0.last(),
                _ => None,
            };
            let name = name.and_then(|part| part.as_ident());
            name.map_or_else(|| "expr".to_owned(), fold)
        }
    });
    // Several expressions are `expr`, `expr1` and so on.
    let mut names: Vec<String> = Vec::new();
    for value in values.chain(create.included.iter().cloned()) {
        let (mut name, mut number) = (value.clone(), 0);
        while names.contains(&name) {
            number += 1;
            name = format!("{value}{number}");
        }
        names.push(name);
    }
    let columns = names.join("_");
    free_index_name(context, table, |number| {
        generated(&table.name, Some(&columns), "idx", number)
    })
}

/// Adds an index that gets the name that PostgreSQL would choose. See [`add`].
pub(super) fn add_unnamed(
    context: &Context<'_>,
    draft: &mut Draft,
    table: &mut Table,
    create: &CreateIndex,
) -> Result<()> {
    let name = new_name(context, table, create)?;
    add_standalone(context, draft, table, (&name, create))
}

/// Adds an index that does not belong to a constraint. See [`add`].
fn add_standalone(
    context: &Context<'_>,
    draft: &mut Draft,
    table: &mut Table,
    (name, create): (&str, &CreateIndex),
) -> Result<()> {
    add(
        context,
        draft,
        table,
        (name, create),
        None,
        Large::of(context),
    )?;
    if let Some(index) = table.indexes.last_mut() {
        index.standalone = true;
    }
    Ok(())
}

/// Adds an index with this name, which must be free, to the definition of a table. The caller must
/// store the definition. `rows` are all rows of the table if the statement has changed them.
pub(super) fn add(
    context: &Context<'_>,
    draft: &mut Draft,
    table: &mut Table,
    (name, create): (&str, &CreateIndex),
    rows: Option<Vec<StoredRow>>,
    large: Large,
) -> Result<()> {
    table.require_durable("indexes")?;
    if table.indexes.len() >= INDEXES_MAX {
        return Err(invalid(format!("a table can have at most {INDEXES_MAX} indexes")).into());
    }
    let number = table.indexes.len();
    let index = definition(context, table, name, create)?;
    table.indexes.push(index);
    if table.indexes[number].method().is_some() {
        decide_filling(context, table, create)?;
    }
    if super::zoned::uses_zones(table, &table.indexes[number])? {
        draft.expect([zones_unchanged(context.snapshot())?]);
    }
    // This also compiles the expressions of the index, and returns an error if one is invalid.
    let builder = IndexBuilder::new(context, table, number)?;
    let has_numeric = builder
        .index
        .has_type(|of| matches!(of, DataType::Numeric(_)));
    let has_interval = builder.index.has_type(|of| of == DataType::Interval);
    let rows = match rows {
        Some(rows) => Some(rows),
        None if !table.indexes[number].has_entries() => Some(Vec::new()),
        // A migration would otherwise conflict with every write to the table.
        None if table.indexes[number].is_filled
            && large == Large::AtOnce
            && has_rows(context, table)? =>
        {
            None
        }
        None => whole::all_rows(context, draft, table, large)?,
    };
    match rows {
        Some(rows) => build(draft, &builder, &rows)?,
        None if large == Large::AtOnce => {
            table.indexes[number].staleness = Some(Staleness::Pending);
        }
        None => {
            let statement = statement_text(table, &table.indexes[number]);
            let job = jobs::start(context, draft, table, statement, JobWork::BuildIndex)?;
            table.indexes[number].built_by = Some(job);
        }
    }
    table.indexes[number].has_numeric = has_numeric;
    table.indexes[number].has_interval = has_interval;
    put_name(draft, table, &table.indexes[number]);
    Ok(())
}

fn has_rows(context: &Context<'_>, table: &Table) -> Result<bool> {
    let first = under(
        context.snapshot(),
        &row_keys::table_prefix(table.storage_id()),
    )
    .next();
    Ok(first.transpose()?.is_some())
}

/// Decides whether the last index of a table, which is new and has a method, gets entries.
fn decide_filling(context: &Context<'_>, table: &mut Table, create: &CreateIndex) -> Result<()> {
    let number = table.indexes.len() - 1;
    let builder = IndexBuilder::new(context, table, number)?;
    let is_filled = builder.can_be_filled() && !create.stays_empty;
    table.indexes[number].is_filled = is_filled;
    Ok(())
}

/// Returns the definition of a new index. Its expressions have not been compiled yet.
fn definition(
    context: &Context<'_>,
    table: &Table,
    name: &str,
    create: &CreateIndex,
) -> Result<Index> {
    let text = |expr: &Expr, place: &str| text_in(context, &table.namespace, expr, place);
    let id = table.indexes.iter().map(|i| i.id).max().unwrap_or(0) + 1;
    let condition = create.condition.as_ref();
    let condition = condition.map(|expr| text(expr, PREDICATE));
    let mut index = Index {
        unique: create.unique,
        nulls_not_distinct: create.nulls_not_distinct,
        condition: condition.transpose()?,
        ..Index::new(id, name.to_owned(), Vec::with_capacity(create.keys.len()))
    };
    for name in &create.included {
        if table.column_named(name).is_none() {
            let message = format!("column \"{name}\" does not exist");
            return Err(SqlState::UndefinedColumn.invalid(message).into());
        }
    }
    for (key, count) in create.keys.iter().zip(1..) {
        index.columns.push(match &key.value {
            IndexedValue::Column(name) => column(table, name, &index, count == create.keys.len())?,
            IndexedValue::Expression(expr) => {
                index.expressions.push(text(expr, EXPRESSION)?);
                INDEXED_EXPRESSION
            }
        });
    }
    // Assume that the expressions have these types, so that they can be compiled. `add` then stores
    // whether this is true.
    index.has_numeric = !index.expressions.is_empty();
    index.has_interval = index.has_numeric;
    index.has_exact_extract = index.uses_extract();
    index.has_written_json = index.uses_json_parts();
    // An empty `order` marks an index of columns in the default order.
    if index.has_texts() || create.keys.iter().any(|key| key.order.is_some()) {
        let order = create.keys.iter().map(|key| key.order.unwrap_or(ASCENDING));
        index.order = order.collect();
    }
    Ok(index)
}

/// Returns the text of the statement for `system.jobs`.
fn statement_text(table: &Table, index: &Index) -> String {
    let keys = index.keys().map(|(value, order)| {
        let mut text = match value {
            Indexed::Column(id) => table.column(id).map(|c| c.name.clone()).unwrap_or_default(),
            Indexed::Expression(text) => format!("({text})"),
        };
        text.push_str(match (order.descending, order.nulls_first) {
            (true, true) => " DESC",
            (true, false) => " DESC NULLS LAST",
            (false, _) => "",
        });
        text
    });
    let keys: Vec<String> = keys.collect();
    let mut text = format!(
        "CREATE {}INDEX {} ON {}{} ({})",
        if index.unique { "UNIQUE " } else { "" },
        index.name,
        table.qualified_name(),
        index
            .method()
            .map_or_else(String::new, |(method, _)| format!(" USING {method}")),
        keys.join(", ")
    );
    text.push_str(index.nulls_clause());
    if let Some(condition) = index.predicate() {
        text.push_str(&format!(" WHERE {condition}"));
    }
    text
}

/// Returns the job that is building the index with this name. Returns `None` if the index is
/// complete.
fn built_by(context: &Context<'_>, name_key: &[u8], stored: &[u8]) -> Result<Option<JobId>> {
    let (table, id) = index_ids(name_key, stored)?;
    let table = context.catalog().table_by_id(context.snapshot(), table)?;
    let index = table.and_then(|table| {
        let mut indexes = table.record.indexes.iter();
        indexes.find(|index| index.id == id).cloned()
    });
    Ok(index.and_then(|index| index.built_by))
}

/// Creates the entries of a new index for existing rows.
pub(in crate::plan) struct IndexBuilder<'a> {
    table: &'a Table,
    index: PreparedIndex,
    /// Position of the index in the table's definition.
    number: usize,
}

impl IndexBuilder<'_> {
    /// Creates a builder for an index of `table`.
    ///
    /// # Errors
    /// Those of [`PreparedIndex::new`].
    pub fn new<'a>(
        context: &Context<'_>,
        table: &'a Table,
        number: usize,
    ) -> types::Result<IndexBuilder<'a>> {
        let compile = |text: &str, problem: &str| compile(context, table, text, problem);
        Ok(IndexBuilder {
            table,
            index: PreparedIndex::new(table, &table.indexes[number], compile)?,
            number,
        })
    }

    /// Returns the entry of each row, or `None` if the index does not contain it.
    ///
    /// # Errors
    /// `VALUE_TOO_LARGE` if a key is too long.
    pub fn entries(&self, rows: &[StoredRow]) -> Result<Vec<Option<IndexEntry>>> {
        let owners = rows.iter().map(|row| row.owner(self.table));
        let owners = owners.collect::<storage::Result<Vec<_>>>()?;
        let indexed = rows.iter().zip(&owners).map(|(row, owner)| IndexedRow {
            owner: owner.as_deref(),
            values: &row.values,
            key: &row.key,
        });
        let indexed: Vec<IndexedRow<'_>> = indexed.collect();
        let entries =
            |rows: &[IndexedRow<'_>]| self.index.whole_entries(self.table, self.number, rows);
        let mut found = entries(&indexed);
        if let Err(error) = &mut found
            && self.table.indexes[self.number].is_filled
            && work::step(1).is_ok()
            && let Some(row) = indexed.iter().find(|row| entries(&[**row]).is_err())
        {
            error.message = format!("{} ({})", error.message, row.described(self.table));
        }
        Ok(found?)
    }

    /// Returns true for an empty index of texts or vectors that can have entries. In a temporary
    /// table, apply could not count them for their user.
    pub fn can_be_filled(&self) -> bool {
        let index = &self.table.indexes[self.number];
        !index.is_filled
            && index.can_be_filled(&self.index.value_types)
            && !self.table.is_temporary()
    }

    /// Returns `UNIQUE_VIOLATION` for a row.
    pub fn violation(&self, row: &StoredRow) -> Error {
        self.index.violation(self.table, self.number, &row.values)
    }
}

/// Stores the ids of the table and the index under the name of the index.
pub(super) fn put_name(draft: &mut Draft, table: &Table, index: &Index) {
    let ids = [table.id.to_be_bytes(), index.id.to_be_bytes()].concat();
    draft.put_new(keys::index_name(table.namespace_id, &index.name), ids);
}

/// Adds an index entry for each row to the draft.
pub(super) fn build(
    draft: &mut Draft,
    builder: &IndexBuilder<'_>,
    rows: &[StoredRow],
) -> Result<()> {
    let (mut taken, mut bytes) = (BTreeSet::new(), 0);
    for rows in rows.chunks(ROWS_AT_ONCE_MAX) {
        work::step(rows.len())?;
        for (row, entry) in rows.iter().zip(builder.entries(rows)?) {
            let Some(entry) = entry else {
                continue;
            };
            if entry.is_unique && !taken.insert(entry.key.clone()) {
                return Err(builder.violation(row).into());
            }
            bytes += entry.key.len() + entry.value.len();
            within_plan(bytes)?;
            draft.put(entry.key, entry.value);
        }
    }
    Ok(())
}

/// Returns the id of an indexed column. `index` contains the columns before it.
fn column(table: &Table, name: &str, index: &Index, is_last: bool) -> types::Result<ColumnId> {
    let column = table.column_named(name).ok_or_else(|| {
        SqlState::UndefinedColumn.invalid(format!("column \"{name}\" does not exist"))
    })?;
    if !index.accepts_column(column, is_last) {
        let type_name = match &column.enum_type {
            Some(of) => format!("{}{}", of.name, enums::brackets(column)),
            None => column.data_type.to_string(),
        };
        let how = match index.method() {
            Some((method, _)) => format!(" with {method}"),
            None if index.unique => " as unique".to_owned(),
            None => String::new(),
        };
        return Err(SqlState::Unsupported.invalid(format!(
            "not supported: column \"{name}\" has type {type_name}, which cannot be indexed{how}"
        )));
    }
    if index.columns.contains(&column.id) {
        return Err(SqlState::DuplicateColumn
            .invalid(format!("column \"{name}\" specified more than once")));
    }
    Ok(column.id)
}

/// Returns the columns on which the entries of an index depend.
pub(super) fn columns_of(table: &Table, index: &Index) -> types::Result<BTreeSet<ColumnId>> {
    let mut columns: BTreeSet<ColumnId> = index.columns.iter().copied().collect();
    for text in index.expressions.iter().chain(&index.condition) {
        columns.extend(columns_in(table, text)?);
    }
    Ok(columns)
}

pub(in crate::plan) fn drop(context: &Context<'_>, drop: &DropObject) -> Result<Plan> {
    temporary::require(context, &drop.name, keys::index_name, "DROP INDEX")?;
    let name = &drop.name.name;
    let found = match find(context, &drop.name) {
        // The namespace does not exist.
        Err(Failure::Refused(error))
            if drop.if_exists && error.code == ErrorCode::TableNotFound =>
        {
            return Ok(Plan::nothing(Answer::skipped(&error.message)));
        }
        found => found?,
    };
    let Some((name_key, stored)) = found else {
        // A primary key is not stored as an index, but DROP INDEX can name it, as in PostgreSQL.
        if let Some(table) = table_of(context, &drop.name)? {
            return Err(needed_by_constraint(name, &table.name).into());
        }
        let message = format!("index \"{}\" does not exist", drop.name);
        if drop.if_exists {
            return Ok(Plan::nothing(Answer::skipped(&message)));
        }
        return Err(SqlState::UndefinedObject.failed(message).into());
    };
    let (table, id) = index_ids(&name_key, &stored)?;
    let missing = || storage::Error::Corrupt {
        what: format!("the table of index {name} is missing"),
    };
    let found = context
        .catalog()
        .table_by_id(context.snapshot(), table)?
        .ok_or_else(missing)?;
    if let Some(plan) = jobs::wait_for_rewrite(&found.record) {
        return Ok(plan);
    }
    let mut table = Table::clone(&found.record);
    let at = table.indexes.iter().position(|index| index.id == id);
    let at = at.ok_or_else(missing)?;
    let mut draft = Draft::default();
    if let Some(hidden) = hidden_name(context, &table, &table.indexes[at])? {
        draft.delete(name_key);
        table.indexes[at].name = hidden;
        table.indexes[at].standalone = false;
        put_name(&mut draft, &table, &table.indexes[at]);
        draft.put(found.key, json(&table));
        audit(context, &mut draft, "DROP INDEX", (&table, name));
        return Ok(draft.into_plan(Answer::done(format!("Index {name} dropped")))?);
    }
    let index = table.indexes.remove(at);
    let is_replaced = foreign_keys::replace_index(context, &mut table, &index)?;
    foreign_keys::check_unused(context, &table, &index)?;
    if index.is_constraint() {
        return Err(needed_by_constraint(name, &table.name).into());
    }
    draft.put(found.key, json(&table));
    remove(&mut draft, &table, &index);
    if is_replaced {
        let rows = whole::all_rows(context, &mut draft, &table, Large::of(context))?;
        foreign_keys::fill_index(context, &mut draft, &table, rows)?;
    }
    audit(context, &mut draft, "DROP INDEX", (&table, name));
    Ok(draft.into_plan(Answer::done(format!("Index {name} dropped")))?)
}

/// Returns a new name for a dropped index that a foreign key of its table still needs. PostgreSQL's
/// foreign keys need no index, so DROP INDEX must succeed. The index is therefore renamed after the
/// foreign key, which hides it like an index that was created with the key. Returns `None` for
/// other indexes.
fn hidden_name(context: &Context<'_>, table: &Table, index: &Index) -> Result<Option<String>> {
    let mut keys = table.foreign_keys.iter();
    let key = keys.find(|key| key.index == Some(index.id));
    let Some(key) = key.filter(|_| !index.unique && !is_internal_index(table, index)) else {
        return Ok(None);
    };
    let name = free_index_name(context, table, |number| match number {
        0 => key.name.clone(),
        _ => format!("{}{number}", key.name),
    })?;
    Ok(Some(name))
}

fn needed_by_constraint(index: &str, table: &str) -> Error {
    SqlState::DependentObjects.failed(format!(
        "cannot drop index {index} because constraint {index} on table {table} requires it; run \
         ALTER TABLE {table} DROP CONSTRAINT {index}"
    ))
}

/// Returns the name of the table of an index or a primary key, or `None` if there is none with this
/// name.
pub(in crate::plan) fn table_of(
    context: &Context<'_>,
    name: &QualifiedName,
) -> Result<Option<QualifiedName>> {
    let (catalog, read) = (context.catalog(), context.snapshot());
    let mut found = None;
    if let Some((key, stored)) = find(context, name)? {
        let (table, _) = index_ids(&key, &stored)?;
        found = catalog.table_by_id(read, table)?;
    }
    for namespace in context.session.path_of(name)? {
        if found.is_some() {
            break;
        }
        if let Some(namespace) = catalog.namespace(read, namespace)? {
            let mut tables = catalog
                .tables_in(&context.unexpected(Reason::Search), namespace.record.id)?
                .into_iter();
            found = tables.find(|table| {
                table.record.has_primary_key() && table.record.key_name() == name.name
            });
        }
    }
    Ok(found.map(|found| QualifiedName {
        namespace: Some(found.record.namespace.clone()),
        name: found.record.name.clone(),
    }))
}

/// Returns the key that contains the name of an index, and its value, which contains the ids of the
/// table and the index. Returns `None` if there is no such index.
///
/// # Errors
/// `TABLE_NOT_FOUND` if the namespace does not exist.
fn find(context: &Context<'_>, name: &QualifiedName) -> Result<Option<(Vec<u8>, Vec<u8>)>> {
    let mut missing = None;
    for namespace in context.search_path(name)? {
        let Some(found) = context.catalog().namespace(context.snapshot(), namespace)? else {
            // A namespace that only the search path names does not have to exist.
            let is_written = name.namespace.is_some() || context.session.search_path.is_empty();
            missing = is_written.then(|| no_namespace(namespace));
            continue;
        };
        missing = None;
        let key = keys::index_name(found.record.id, &name.name);
        if let Some(stored) = context.snapshot().get(&key)? {
            return Ok(Some((key.into(), stored)));
        }
    }
    match missing {
        Some(error) => Err(error.into()),
        None => Ok(None),
    }
}

/// Deletes the name and the entries of an index, and the job that is building it.
pub(in crate::plan) fn remove(draft: &mut Draft, table: &Table, index: &Index) {
    if let Some(job) = index.built_by {
        jobs::cancel(draft, job);
    }
    draft.delete(keys::index_name(table.namespace_id, &index.name));
    remove_entries(draft, table, index);
}

/// Deletes the entries of an index; see also [`storage::search::ranges_beside`].
pub(in crate::plan) fn remove_entries(draft: &mut Draft, table: &Table, index: &Index) {
    let kind = match index.unique {
        true => Kind::UniqueIndex,
        false => Kind::Index,
    };
    draft.delete_prefix(&row_keys::index_prefix(kind, table.storage_id(), index.id));
}

/// Decodes the ids of the table and the index that are stored under an index name.
fn index_ids(key: &[u8], stored: &[u8]) -> storage::Result<(TableId, IndexId)> {
    let (_, ids) = versioned(key, stored)?;
    match (ids.first_chunk::<4>(), ids.last_chunk::<4>()) {
        (Some(table), Some(index)) if ids.len() == 8 => {
            Ok((u32::from_be_bytes(*table), u32::from_be_bytes(*index)))
        }
        _ => Err(storage::Error::Corrupt {
            what: "the record of an index name has the wrong length".to_owned(),
        }),
    }
}

pub(super) fn audit(
    context: &Context<'_>,
    draft: &mut Draft,
    action: &str,
    (table, name): (&Table, &str),
) {
    draft.audit_relation(
        &context.session,
        table.namespace_id,
        AuditEntry {
            action,
            target: name,
            details: &format!("on {}", table.qualified_name()),
            subject: None,
        },
    );
}
