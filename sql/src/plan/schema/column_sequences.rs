//! The records of sequences, and the sequences of columns.

use std::collections::BTreeMap;

use sql_catalog::catalog::{Found, sequence_position, versioned};
use sql_catalog::failure::Result;
use sql_catalog::sequences::split_name;
use sql_catalog::unexpected::Reason;
use sql_syntax::names::{QualifiedName, check_new, full_name, generated};
use sql_syntax::parse::{default_sequences, rename_sequences};
use sql_syntax::statement::{CreateTable, SequenceKind, SequenceOptions};
use storage::keys::catalog as keys;
use types::command::{AdvanceSequence, CommandKind, Expectation};
use types::ids::{ColumnId, JobId, NamespaceId, TableId};
use types::schema::{Column, DefaultExpr, Namespace, Role, Table};
use types::sequence::{Sequence, SequenceOwner};
use types::temporary::is_temporary;
use types::value::DataType;
use types::{Error, ErrorCode, SqlState};

use crate::plan::context::{Context, invalid};
use crate::plan::draft::{Draft, json};

/// Returns the key under which the last position of a sequence is stored.
pub(super) fn position_key(sequence: &Sequence) -> Vec<u8> {
    keys::sequence_position(sequence.namespace_id, &sequence.name).into()
}

/// Returns true if a table, an index or a sequence in the namespace has this name.
pub(super) fn is_taken(context: &Context<'_>, namespace: &Namespace, name: &str) -> Result<bool> {
    for key in [
        keys::table_name(namespace.id, name),
        keys::index_name(namespace.id, name),
        keys::sequence(namespace.id, name),
    ] {
        if context.snapshot().get(&key)?.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the sequence with this name, or `None` if it does not exist.
pub(in crate::plan) fn find(
    context: &Context<'_>,
    name: &QualifiedName,
) -> Result<Option<Found<Sequence>>> {
    for namespace in context.search_path(name)? {
        let catalog = context.catalog();
        let found = catalog.sequence(context.snapshot(), namespace, &name.name)?;
        if found.is_some() {
            return Ok(found);
        }
    }
    Ok(None)
}

/// Returns the record of a new sequence with these options.
pub(super) fn new_sequence(
    context: &Context<'_>,
    namespace: &Namespace,
    name: String,
    options: &SequenceOptions,
) -> types::Result<Sequence> {
    let mut sequence = Sequence {
        namespace_id: namespace.id,
        namespace: namespace.name.clone(),
        name,
        data_type: DataType::BigInt,
        start: 1,
        increment: 1,
        min: 1,
        max: i64::MAX,
        cycle: false,
        last: 1,
        is_called: false,
        owner: None,
        created_at: context.session.now,
        first_name: None,
        comment: None,
    };
    set_options(&mut sequence, options, true)?;
    Ok(sequence)
}

/// Stores the record of a new sequence.
pub(super) fn put_new(draft: &mut Draft, sequence: &Sequence) {
    let key = keys::sequence(sequence.namespace_id, &sequence.name);
    draft.put_new(key, json(sequence));
    // A transaction that was rolled back may have left a position under this name.
    draft.delete(position_key(sequence));
}

/// Applies the options of a statement to the sequence, with PostgreSQL's rules and errors.
fn set_options(
    sequence: &mut Sequence,
    options: &SequenceOptions,
    is_new: bool,
) -> types::Result<()> {
    let (old_min, old_max) = limits(sequence.data_type)?;
    sequence.data_type = options.data_type.unwrap_or(sequence.data_type);
    let (type_min, type_max) = limits(sequence.data_type)?;
    // If a bound equals the limit of the old type, it becomes the limit of the new type.
    let has_new_type = options.data_type.is_some() && !is_new;
    let follows_max = has_new_type && sequence.max == old_max;
    let follows_min = has_new_type && sequence.min == old_min;
    sequence.increment = options.increment.unwrap_or(sequence.increment);
    if sequence.increment == 0 {
        return Err(invalid("INCREMENT must not be zero"));
    }
    let ascends = sequence.increment > 0;
    match options.max {
        Some(Some(max)) => sequence.max = max,
        None if !is_new && !follows_max => {}
        _ => sequence.max = if ascends || follows_max { type_max } else { -1 },
    }
    match options.min {
        Some(Some(min)) => sequence.min = min,
        None if !is_new && !follows_min => {}
        _ => sequence.min = if !ascends || follows_min { type_min } else { 1 },
    }
    for (bound, value) in [("MAXVALUE", sequence.max), ("MINVALUE", sequence.min)] {
        if !(type_min..=type_max).contains(&value) {
            return Err(invalid(format!(
                "{bound} ({value}) is out of range for sequence data type {}",
                sequence.data_type.name().postgres
            )));
        }
    }
    if sequence.min >= sequence.max {
        return Err(invalid(format!(
            "MINVALUE ({}) must be less than MAXVALUE ({})",
            sequence.min, sequence.max
        )));
    }
    sequence.start = match options.start {
        Some(start) => start,
        None if is_new && ascends => sequence.min,
        None if is_new => sequence.max,
        None => sequence.start,
    };
    check_bounds(sequence, "START", sequence.start)?;
    if is_new || options.restart.is_some() {
        sequence.last = options.restart.flatten().unwrap_or(sequence.start);
        sequence.is_called = false;
    }
    check_bounds(sequence, "RESTART", sequence.last)?;
    sequence.cycle = options.cycle.unwrap_or(sequence.cycle);
    Ok(())
}

fn check_bounds(sequence: &Sequence, what: &str, value: i64) -> types::Result<()> {
    let (min, max) = (sequence.min, sequence.max);
    let problem = if value < min {
        format!("less than MINVALUE ({min})")
    } else if value > max {
        format!("greater than MAXVALUE ({max})")
    } else {
        return Ok(());
    };
    Err(invalid(format!(
        "{what} value ({value}) cannot be {problem}"
    )))
}

fn limits(data_type: DataType) -> types::Result<(i64, i64)> {
    match data_type {
        DataType::SmallInt => Ok((i16::MIN.into(), i16::MAX.into())),
        DataType::Int => Ok((i32::MIN.into(), i32::MAX.into())),
        DataType::BigInt => Ok((i64::MIN, i64::MAX)),
        _ => Err(invalid(
            "sequence type must be smallint, integer, or bigint",
        )),
    }
}

/// Returns the record of a sequence after a change of its options. The caller must store this
/// record and delete the stored position of the sequence.
pub(super) fn changed(
    context: &Context<'_>,
    draft: &mut Draft,
    found: &Found<Sequence>,
    options: &SequenceOptions,
) -> Result<Sequence> {
    if options.restart.is_some() && context.in_transaction {
        expect_position(context, draft, &found.record)?;
    }
    let mut sequence = match options.restart {
        Some(_) => Sequence::clone(&found.record),
        None => continued(context, draft, found)?,
    };
    set_options(&mut sequence, options, false)?;
    Ok(sequence)
}

/// Returns a new record of a sequence, which continues after the last number that was taken.
/// Positions count from 1 again. The plan expects that no statement takes another number in the
/// meantime.
pub(super) fn continued(
    context: &Context<'_>,
    draft: &mut Draft,
    found: &Found<Sequence>,
) -> Result<Sequence> {
    let mut sequence = Sequence::clone(&found.record);
    let stored = sequence_position(context.snapshot(), &sequence)?;
    let position = context.planner.sequences.last(found, stored);
    sequence.last = sequence.number(position).unwrap_or(sequence.last);
    sequence.is_called |= position > 0;
    expect_position(context, draft, &sequence)?;
    Ok(sequence)
}

/// Expects that nobody takes another number. A transaction that sets the next number needs this,
/// because its commit would otherwise hand out the numbers of other clients again.
pub(super) fn expect_position(
    context: &Context<'_>,
    draft: &mut Draft,
    sequence: &Sequence,
) -> Result<()> {
    let key = position_key(sequence);
    match context.snapshot().get(&key)? {
        Some(value) => {
            // Add the expectation even if the current transaction has written the position.
            // `Transaction` then replaces it with one for the state before the transaction.
            let (version, _) = versioned(&key, &value)?;
            draft.expect([Expectation::version(key, version)]);
        }
        None => draft.expect([Expectation::absent(key)]),
    }
    Ok(())
}

/// Stores the last position that the leader has handed out. This is necessary before a new version
/// of the record is written, because the leader forgets its position then. Clients of open
/// transactions may have seen numbers that are not stored yet.
fn keep_position(context: &Context<'_>, draft: &mut Draft, found: &Found<Sequence>) -> Result<()> {
    let stored = sequence_position(context.snapshot(), &found.record)?;
    let position = context.planner.sequences.last(found, stored);
    if position > stored {
        draft.command(CommandKind::AdvanceSequence(AdvanceSequence {
            key: position_key(&found.record).into(),
            position,
        }));
    }
    Ok(())
}

/// The names of a sequence before and after a change, each with its namespace.
pub(super) struct Renamed {
    before: String,
    after: String,
}

impl Renamed {
    /// Changes the defaults of a table that take numbers from the sequence.
    fn apply(&self, table: &mut Table) -> types::Result<()> {
        let defaults = table.columns.iter_mut().map(|column| &mut column.default);
        let new_name = |name: &str| (name == self.before).then(|| self.after.clone());
        defaults
            .flatten()
            .try_for_each(|default| rename_sequences(default, new_name))
    }
}

/// Gives a sequence another namespace or name. The caller must also call [`follow_names`].
///
/// # Errors
/// `SQL_EXECUTION_ERROR` if the name is taken.
pub(super) fn rename(
    context: &Context<'_>,
    draft: &mut Draft,
    found: &Found<Sequence>,
    (namespace, name): (&Namespace, &str),
) -> Result<Renamed> {
    check_new("sequence name", name)?;
    if is_taken(context, namespace, name)? {
        return Err(SqlState::DuplicateTable
            .failed(format!("relation \"{name}\" already exists"))
            .into());
    }
    let before = &found.record;
    let first_name = before.first_name.clone();
    let sequence = Sequence {
        namespace_id: namespace.id,
        namespace: namespace.name.clone(),
        name: name.to_owned(),
        first_name: first_name.or_else(|| Some((before.namespace_id, before.name.clone()))),
        ..continued(context, draft, found)?
    };
    remove(draft, found);
    put_new(draft, &sequence);
    Ok(Renamed {
        before: full_name(&found.record.namespace, &found.record.name),
        after: full_name(&sequence.namespace, &sequence.name),
    })
}

/// Changes the defaults that take numbers from renamed sequences. `altered` is the new definition
/// of a table that the caller stores itself. Returns the background job that the statement must
/// wait for, if there is one.
pub(super) fn follow_names(
    context: &Context<'_>,
    draft: &mut Draft,
    renamed: &[Renamed],
    mut altered: Option<&mut Table>,
) -> Result<Option<JobId>> {
    for found in context.search_tables()? {
        if let Some(altered) = &mut altered
            && altered.id == found.record.id
        {
            renamed.iter().try_for_each(|one| one.apply(altered))?;
            continue;
        }
        let mut table = Table::clone(&found.record);
        renamed.iter().try_for_each(|one| one.apply(&mut table))?;
        if table == *found.record {
            continue;
        }
        // A job that changes the type of a column stores its default again.
        if let Some(rewrite) = found.record.rewrite {
            return Ok(Some(rewrite.job));
        }
        draft.put(found.key, json(&table));
    }
    Ok(None)
}

/// Removes a sequence with its position.
pub(super) fn remove(draft: &mut Draft, found: &Found<Sequence>) {
    draft.delete(found.key.clone());
    draft.delete(position_key(&found.record));
}

// ---- Columns -----------------------------------------------------------------------------------

/// Creates the sequences of the columns of a new table, and sets the defaults that use them.
pub(super) fn set_defaults(
    context: &Context<'_>,
    draft: &mut Draft,
    create: &mut CreateTable,
    table_id: TableId,
    namespace: &Namespace,
) -> Result<()> {
    for (column, column_id) in create.columns.iter_mut().zip(1..) {
        if let Some(default) = &mut column.default {
            resolve(context, draft, default, namespace.id)?;
        }
        let Some(declared) = &column.sequence else {
            continue;
        };
        let names = (create.name.name.as_str(), column.name.as_str());
        let options = SequenceOptions {
            data_type: declared.options.data_type.or(Some(column.data_type)),
            ..declared.options.clone()
        };
        let mut sequence = new_of_column(context, draft, namespace, names, &options)?;
        sequence.owner = Some(SequenceOwner {
            table_id,
            column_id,
        });
        put_new(draft, &sequence);
        column.default = Some(default_of(&sequence, declared.kind));
    }
    Ok(())
}

/// Returns a new sequence for a column. Without SEQUENCE NAME, its name is the one that PostgreSQL
/// would choose.
///
/// # Errors
/// `SQL_EXECUTION_ERROR` if the name is taken, and `INVALID_INPUT` if its schema is not that of the
/// table.
pub(super) fn new_of_column(
    context: &Context<'_>,
    draft: &Draft,
    namespace: &Namespace,
    (table, column): (&str, &str),
    options: &SequenceOptions,
) -> Result<Sequence> {
    if let Some(name) = &options.name {
        let schema = name.namespace.as_ref();
        if schema.is_some_and(|schema| *schema != namespace.name) {
            return Err(SqlState::Unsupported
                .error(
                    ErrorCode::InvalidInput,
                    "not supported: a sequence in a different schema from its table",
                )
                .into());
        }
        let name = name.name.clone();
        check_new("sequence name", &name)?;
        if draft.changes(&keys::sequence(namespace.id, &name))
            || is_taken(context, namespace, &name)?
        {
            return Err(SqlState::DuplicateTable
                .failed(format!("relation \"{name}\" already exists"))
                .into());
        }
        return Ok(new_sequence(context, namespace, name, options)?);
    }
    let name_of = |number| generated(table, Some(column), "seq", number);
    let (mut name, mut number) = (name_of(0), 0);
    while draft.changes(&keys::sequence(namespace.id, &name))
        || is_taken(context, namespace, &name)?
    {
        number += 1;
        name = name_of(number);
    }
    Ok(new_sequence(context, namespace, name, options)?)
}

/// Returns the default of a column with a sequence of its own.
pub(super) fn default_of(sequence: &Sequence, kind: SequenceKind) -> DefaultExpr {
    let sequence = full_name(&sequence.namespace, &sequence.name);
    match kind {
        SequenceKind::Serial => DefaultExpr::NextVal(sequence),
        SequenceKind::ByDefault | SequenceKind::Always => DefaultExpr::Identity {
            sequence,
            always: kind == SequenceKind::Always,
        },
    }
}

/// Adds the namespaces to the names in a default's calls of `nextval('…')`, and checks that the
/// session may use these sequences. `of_table` is the namespace of the table.
pub(super) fn resolve(
    context: &Context<'_>,
    draft: &mut Draft,
    default: &mut DefaultExpr,
    of_table: NamespaceId,
) -> Result<()> {
    let mut full_names = BTreeMap::new();
    for name in default_sequences(Some(default))? {
        let full = resolve_name(context, draft, &name, of_table)?;
        full_names.insert(name, full);
    }
    Ok(rename_sequences(default, |name| {
        full_names.get(name).cloned()
    })?)
}

/// Returns the name of a sequence in a default with its namespace. Writes its record again without
/// changes, so that a concurrent DROP SEQUENCE fails to apply and is planned again.
fn resolve_name(
    context: &Context<'_>,
    draft: &mut Draft,
    text: &str,
    of_table: NamespaceId,
) -> Result<String> {
    let invalid_name = || {
        let message = format!("invalid name syntax: \"{text}\"");
        Error::new(ErrorCode::InvalidSql, message)
    };
    let (namespace, name) = split_name(text).ok_or_else(invalid_name)?;
    let name = QualifiedName { namespace, name };
    let found = find(context, &name)?.filter(|found| !draft.deletes(&found.key));
    let found = found.ok_or_else(|| {
        let message = format!("relation \"{name}\" does not exist");
        Error::new(ErrorCode::TableNotFound, message)
    })?;
    if !is_temporary(found.record.namespace_id) {
        // This is the role that a call of nextval needs. Without this check, every user could take
        // numbers through the default of a temporary table.
        let what = "a default from a sequence that is not temporary";
        context.require(Role::Service, what)?;
    } else if !is_temporary(of_table) {
        let message = "cannot use a temporary sequence in a table that is not temporary";
        return Err(invalid(message).into());
    }
    // The statement may have changed the sequence already, together with the type of its column.
    if !draft.changes(&found.key) {
        keep_position(context, draft, &found)?;
        draft.put(found.key, json(&*found.record));
    }
    Ok(full_name(&found.record.namespace, &found.record.name))
}

/// Returns the sequences that are dropped with a table, or with one of its columns.
pub(super) fn owned(
    context: &Context<'_>,
    table: &Table,
    column: Option<ColumnId>,
) -> Result<Vec<Found<Sequence>>> {
    let catalog = context.catalog();
    let mut found =
        catalog.sequences_in(&context.unexpected(Reason::Search), table.namespace_id)?;
    found.retain(|found| {
        found.record.owner.is_some_and(|owner| {
            owner.table_id == table.id && column.is_none_or(|column| column == owner.column_id)
        })
    });
    Ok(found)
}

/// Lets the sequences of a table's columns start again. Returns false if there are none.
///
/// # Errors
/// `SQL_EXECUTION_ERROR` for a table that keeps the rows of other users, and `PERMISSION_DENIED`
/// without the role that ALTER SEQUENCE needs.
pub(in crate::plan) fn restart(
    context: &Context<'_>,
    draft: &mut Draft,
    table: &Table,
) -> Result<bool> {
    let sequences = owned(context, table, None)?;
    if sequences.is_empty() {
        return Ok(false);
    }
    if table.kind.has_owner() {
        let message = "RESTART IDENTITY is not supported for USER and STREAM tables, because other \
                       users keep their rows";
        return Err(SqlState::Unsupported.failed(message).into());
    }
    if !table.is_temporary() {
        context.require(Role::Dba, "RESTART IDENTITY")?;
    }
    let options = SequenceOptions {
        restart: Some(None),
        ..SequenceOptions::default()
    };
    for found in sequences {
        let mut sequence = Sequence::clone(&found.record);
        set_options(&mut sequence, &options, false)?;
        if context.in_transaction {
            expect_position(context, draft, &sequence)?;
        }
        draft.put(found.key, json(&sequence));
        draft.delete(position_key(&sequence));
    }
    Ok(true)
}

/// Updates the sequences of columns whose types change. These columns get new ids, which the
/// records of their sequences contain. As in PostgreSQL, the sequence of an identity column also
/// gets the new type.
///
/// # Errors
/// `INVALID_INPUT` if the numbers of the sequence are out of range for that type.
pub(in crate::plan) fn follow_types(
    context: &Context<'_>,
    draft: &mut Draft,
    table: &Table,
    retyped: &[(ColumnId, Column)],
) -> Result<()> {
    for (before, column) in retyped {
        for found in owned(context, table, Some(*before))? {
            if draft.deletes(&found.key) {
                continue;
            }
            let name = full_name(&found.record.namespace, &found.record.name);
            let mut sequence = Sequence::clone(&found.record);
            if let Some(DefaultExpr::Identity { sequence: used, .. }) = &column.default
                && *used == name
            {
                sequence = continued(context, draft, &found)?;
                let options = SequenceOptions {
                    data_type: Some(column.data_type),
                    ..SequenceOptions::default()
                };
                set_options(&mut sequence, &options, false)?;
                draft.delete(position_key(&sequence));
            } else {
                keep_position(context, draft, &found)?;
            }
            sequence.owner = Some(SequenceOwner {
                table_id: table.id,
                column_id: column.id,
            });
            draft.put(found.key, json(&sequence));
        }
    }
    Ok(())
}
