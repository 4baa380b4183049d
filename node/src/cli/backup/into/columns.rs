//! Matches the columns of an existing table with those that it had in a backup, and writes the
//! statements for them.

use serde_json::json;
use sql::query::definitions::names::{identifier, identifiers, literal};
use sql::values::cast::column_type;
use types::schema::{Table, TableKind};

use super::existing::{Existing, ExistingColumn};
use super::order::Reference;
use crate::cli::backup::rows::Part;
use crate::cli::error::CliError;

/// A column of the existing table, and the position of its values in the rows of the backup.
pub type Pair<'a> = (&'a ExistingColumn, usize);

/// Says how the rows of a backup become rows of an existing table.
pub struct Mapping<'a> {
    pub table: &'a Existing,
    pub backup: &'a Table,
    /// The columns that get values from the backup.
    pub inserted: Vec<Pair<'a>>,
    /// The columns of the primary key.
    pub key: Vec<Pair<'a>>,
    /// The foreign keys from the table to itself.
    pub references: Vec<Reference>,
    /// The differences between the tables that change the restored values.
    pub notes: Vec<String>,
}

impl<'a> Mapping<'a> {
    /// Matches the columns. With `with_changed`, a column that was converted or replaced since the
    /// backup gets the values of the old column with its name.
    ///
    /// # Errors
    /// [`CliError::Backup`] if the table cannot take the rows, or if values might get lost or
    /// be wrong.
    pub fn new(
        table: &'a Existing,
        backup: &'a Table,
        with_changed: bool,
    ) -> Result<Mapping<'a>, CliError> {
        let sources = sources(table, backup);
        let dropped = backup.columns.iter().enumerate();
        let dropped: Vec<&str> = dropped
            .filter(|(at, old)| old.generated.is_none() && !sources.contains(&Some(*at)))
            .map(|(_, old)| old.name.as_str())
            .collect();
        let changed = changed(table, backup, &sources).filter(|_| !with_changed);
        if let Some(obstacle) = changed.or_else(|| obstacle(table, backup, &sources, &dropped)) {
            let name = table.name.text();
            let message = format!("cannot restore into table {name}: {obstacle}");
            return Err(CliError::Backup(message));
        }
        let pairs = table.columns.iter().zip(&sources);
        let pairs = pairs.filter_map(|(column, at)| Some((column, (*at)?)));
        let (mut inserted, mut key, mut notes) = (Vec::new(), Vec::new(), Vec::new());
        for (column, at) in pairs {
            if column.is_primary_key {
                key.push((column, at));
            }
            if column.is_generated() {
                continue;
            }
            inserted.push((column, at));
            let (name, now) = (&column.name, &column.data_type);
            let before = column_type(&backup.columns[at]);
            if before != *now {
                notes.push(format!(
                    "column {name} has type {before} in the backup; its values are converted to \
                     {now} as by an INSERT, without any USING"
                ));
            }
        }
        let left_out = |name: &&str| format!("not restored: column {name}, which the table lacks");
        notes.extend(dropped.iter().map(left_out));
        let positions = |numbers: &[usize]| -> Option<Vec<usize>> {
            let source = |number: &usize| *sources.get(number.checked_sub(1)?)?;
            numbers.iter().map(source).collect()
        };
        let references = table.references.iter();
        let references = references.filter_map(|(from, to)| positions(from).zip(positions(to)));
        Ok(Mapping {
            table,
            backup,
            inserted,
            key,
            references: references.collect(),
            notes,
        })
    }

    /// Returns the query that finds out which keys an owner has. It takes an array for each column
    /// of the key, and returns positions in these arrays, which count from 1.
    pub fn lookup(&self, owner: Option<&str>) -> String {
        let (mut arrays, mut names, mut conditions) = (Vec::new(), Vec::new(), Vec::new());
        for (at, (column, _)) in self.key.iter().enumerate() {
            // A cast to VARCHAR(n) would shorten a key, which might then equal another one.
            let of = match column.data_type.starts_with("VARCHAR") {
                true => "TEXT",
                false => column.data_type.as_str(),
            };
            arrays.push(format!("${}::TEXT[]", at + 1));
            names.push(format!("k{at}"));
            let name = identifier(&column.name);
            conditions.push(format!("found.{name} = wanted.k{at}::{of}"));
        }
        let query = format!(
            "SELECT wanted.n::INT FROM unnest({}) WITH ORDINALITY wanted ({}, n) JOIN {} found ON {}",
            arrays.join(", "),
            names.join(", "),
            self.table.name,
            conditions.join(" AND ")
        );
        as_owner(owner, query)
    }

    /// Returns the statement that inserts rows with their scheduled messages, unless their keys
    /// exist.
    pub fn insert(&self, part: &Part) -> String {
        let except = match part.scheduled.is_empty() {
            true => String::new(),
            false => format!(" EXCEPT {}", literal(&json!(part.scheduled).to_string())),
        };
        let insert = format!(
            "INSERT INTO {} ({}) OVERRIDING SYSTEM VALUE WITHOUT MESSAGES OR TRIGGERS{except} \
             VALUES {} ON CONFLICT ({}) DO NOTHING",
            self.table.name,
            names(&self.inserted),
            part.rows.join(", "),
            names(&self.key)
        );
        as_owner(part.owner.as_deref(), insert)
    }
}

/// Returns the position in the backup of each column of the table, or none for a new column.
fn sources(table: &Existing, backup: &Table) -> Vec<Option<usize>> {
    // Within one table, a column keeps its id if it is renamed. It gets a new id with a new type.
    let is_same_table = table.is(backup);
    let by_id = |column: &ExistingColumn| {
        let mut old = backup.columns.iter();
        old.position(|old| is_same_table && old.id == column.id)
    };
    let by_ids: Vec<Option<usize>> = table.columns.iter().map(by_id).collect();
    let by_name = |column: &ExistingColumn| {
        let at = backup
            .columns
            .iter()
            .position(|old| old.name == column.name);
        at.filter(|at| !by_ids.contains(&Some(*at)))
    };
    let columns = table.columns.iter().zip(&by_ids);
    columns
        .map(|(column, at)| at.or_else(|| by_name(column)))
        .collect()
}

/// Returns a message if columns of the backup's own table match only by name. Their values were
/// then converted or dropped, and nothing records how.
fn changed(table: &Existing, backup: &Table, sources: &[Option<usize>]) -> Option<String> {
    let mut changed = Vec::new();
    for (column, source) in table.columns.iter().zip(sources) {
        let is_used = column.is_primary_key || !column.is_generated();
        if is_used && source.is_some_and(|at| backup.columns[at].id != column.id) {
            changed.push(column.name.as_str());
        }
    }
    if changed.is_empty() || !table.is(backup) {
        return None;
    }
    let (columns, name) = (changed.join(", "), table.name.text());
    Some(format!(
        "these columns were converted or replaced since the backup: {columns}. If their old values \
         are still right, as after a change from INT to BIGINT without USING, pass \
         --changed-columns. Otherwise restore the table with --as, and copy the rows with \
         INSERT INTO {name} WITHOUT MESSAGES SELECT …"
    ))
}

/// Returns the reason why the table cannot get the rows, if there is one. `dropped` are the columns
/// of the backup that the table lacks.
fn obstacle(
    table: &Existing,
    backup: &Table,
    sources: &[Option<usize>],
    dropped: &[&str],
) -> Option<String> {
    let (now, before) = (&table.kind, backup.kind.as_str());
    if (now == TableKind::Shared.as_str()) == backup.kind.has_owner() {
        return Some(format!(
            "it is a {now} table, and the table in the backup is a {before} table"
        ));
    }
    let columns = table.columns.iter().zip(sources);
    for (column, _) in columns.filter(|(_, source)| source.is_none()) {
        let name = &column.name;
        if column.is_primary_key {
            return Some(format!(
                "the backup lacks column {name} of the primary key; restore the table with --as"
            ));
        }
        if column.is_generated() {
            continue;
        }
        if let Some(old) = dropped.first() {
            return Some(format!(
                "only the backup has column {old}, and only the table has column {name}. If these \
                 are the same column, rename it to {old} until the restore has ended. Otherwise \
                 add a column {old}, and drop it afterwards"
            ));
        }
        if !column.is_nullable && column.default_value.is_none() {
            return Some(format!(
                "the backup lacks column {name}, which is NOT NULL; give the column a default"
            ));
        }
    }
    None
}

fn names(columns: &[Pair<'_>]) -> String {
    identifiers(columns.iter().map(|(column, _)| column.name.as_str()))
}

fn as_owner(owner: Option<&str>, statement: String) -> String {
    match owner {
        Some(owner) => format!(
            "EXECUTE AS USER {} WITHOUT POLICIES ({statement})",
            literal(owner)
        ),
        None => statement,
    }
}
