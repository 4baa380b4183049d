//! Creates the statements that create namespaces, types, sequences, tables, indexes and topics.

use std::collections::{BTreeMap, BTreeSet};

use sql_catalog::catalog::sequence_position;
use sql_catalog::failure::Result;
use sql_functions::values::cast::column_type;
use sql_query::definitions::names::{FullName, identifier, identifiers, literal, missing};
use sql_query::{access_level, column_default, index_keys, is_internal_index};
use sql_syntax::names::NOT_RESERVED;
use sql_syntax::parse::rename_sequences;
use types::ids::{ColumnId, TypeId};
use types::schema::{Column, DefaultExpr, Index, Table, Topic};
use types::sequence::Sequence;
use types::user_type::{Attribute, UserType};
use types::value::Value;

use super::access::level_of_copy;
use super::left_out::is_restored;
use super::objects::{NewTable, Objects};
use crate::plan::may_lapse;

impl Objects<'_> {
    /// Returns the statements that must run before any row is inserted, in order. They also create
    /// the topics.
    pub fn schema(&self) -> Result<Vec<String>> {
        let mut schema = Vec::new();
        if let Some(namespace) = &self.namespace {
            schema.push(format!("CREATE NAMESPACE {}", identifier(&namespace.name)));
            schema.extend(self.restrictions(namespace)?);
        }
        let mut created = BTreeSet::new();
        for id in self.types.keys() {
            self.create_types(*id, &mut created, &mut schema);
        }
        for sequence in self.sequences.values() {
            let (name, original) = (&sequence.name, &sequence.original);
            let options = options(original);
            schema.push(format!(
                "CREATE SEQUENCE {name} AS {} {options}",
                original.data_type
            ));
        }
        for table in &self.tables {
            schema.push(self.create_table(table)?);
            schema.extend(self.create_indexes(table));
            schema.extend(self.name_primary_key(table));
            // This comes after the indexes, because it adds one for each FILE column that has none.
            if table.original.row_security {
                schema.push(format!(
                    "ALTER TABLE {} ENABLE ROW LEVEL SECURITY",
                    table.name
                ));
            }
        }
        self.set_positions(&mut schema)?;
        let topics = self.topics.iter();
        schema.extend(topics.map(|topic| create_topic(&topic.name, &topic.original)));
        Ok(schema)
    }

    /// Adds the statement for a type unless it is in `created`, after those for the types that it
    /// uses. The recursion is as deep as composite types are nested, which has a limit.
    fn create_types(&self, id: TypeId, created: &mut BTreeSet<TypeId>, schema: &mut Vec<String>) {
        if let Some((name, of)) = self.types.get(&id)
            && created.insert(id)
        {
            for used in of.used_types() {
                self.create_types(used, created, schema);
            }
            schema.push(create_type(name, of, &self.types));
        }
    }

    // ---- Sequences ----------------------------------------------------------------------------

    /// Adds the statements that connect sequences with their columns, and set each sequence to the
    /// position of the original one.
    fn set_positions(&self, schema: &mut Vec<String>) -> Result<()> {
        for sequence in self.sequences.values() {
            let name = &sequence.name;
            if let Some((table, column)) = &sequence.owner {
                let column = identifier(column);
                schema.push(format!("ALTER SEQUENCE {name} OWNED BY {table}.{column}"));
            }
            schema.push(self.set_position(&sequence.original, &literal(&name.text()))?);
        }
        for table in &self.tables {
            for column in &table.original.columns {
                if let Some(DefaultExpr::Identity { sequence, .. }) = &column.default {
                    let (table, name) = (literal(&table.name.to_string()), literal(&column.name));
                    let new = format!("pg_get_serial_sequence({table}, {name})");
                    let sequence = self.sequence(sequence)?;
                    schema.push(self.set_position(&sequence, &new)?);
                }
            }
        }
        Ok(())
    }

    /// Returns the statement that sets a new sequence to the position of the original one. `new` is
    /// an SQL expression for the name of the new sequence.
    fn set_position(&self, original: &Sequence, new: &str) -> Result<String> {
        let (number, is_called) = match sequence_position(self.read, original)? {
            0 => (original.last, original.is_called),
            position => (original.number(position).unwrap_or(original.last), true),
        };
        Ok(format!("SELECT setval({new}, {number}, {is_called})"))
    }

    // ---- Tables -------------------------------------------------------------------------------

    fn create_table(&self, new: &NewTable) -> Result<String> {
        let table = &new.original;
        let mut elements = Vec::new();
        for column in &table.columns {
            elements.push(self.column(column)?);
        }
        if table.has_primary_key() {
            let columns = column_names(table, &table.primary_key);
            elements.push(format!("PRIMARY KEY ({columns})"));
        }
        for index in table.indexes.iter().filter(|index| is_declared(index)) {
            let columns = column_names(table, &index.columns);
            let name = match &self.namespace {
                Some(_) => format!("CONSTRAINT {} ", identifier(&index.name)),
                None => String::new(),
            };
            let deferrable = if index.deferrable { " DEFERRABLE" } else { "" };
            let nulls = index.nulls_clause();
            elements.push(format!("{name}UNIQUE{nulls} ({columns}){deferrable}"));
        }
        let checks = table.checks.iter();
        for check in checks.filter(|check| check.is_valid() && !may_lapse(table, check)) {
            let (name, condition) = (identifier(&check.name), &check.condition);
            elements.push(format!("CONSTRAINT {name} CHECK ({condition})"));
        }
        elements.extend(self.immediate_foreign_keys(new));
        let mut options = Vec::new();
        if !table.kind.has_owner() {
            let level = access_level(level_of_copy(table));
            options.push(format!("ACCESS_LEVEL = '{level}'"));
        }
        if let Some(seconds) = table.ttl_seconds {
            options.push(format!("TTL_SECONDS = {seconds}"));
        }
        if table.is_relayed() {
            options.push("durable = false".to_owned());
        }
        let options = with(&options);
        let (kind, elements) = (table.kind.as_str(), elements.join(", "));
        Ok(format!(
            "CREATE {kind} TABLE {} ({elements}){options}",
            new.name
        ))
    }

    fn column(&self, column: &Column) -> Result<String> {
        let user_type = column.user_type().and_then(|of| self.types.get(&of.id()));
        let of = user_type.map_or_else(
            || built_in_type(column),
            |(name, _)| name.to_string() + &sql_functions::values::enums::brackets(column),
        );
        let mut text = format!("{} {of}", identifier(&column.name));
        if !column.nullable {
            text += " NOT NULL";
        }
        let Value::Text(default) = column_default(column) else {
            return Ok(text);
        };
        let value = match &column.default {
            _ if column.generated.is_some() => default,
            Some(DefaultExpr::Identity { sequence, .. }) => {
                let sequence = self.sequence(sequence)?;
                format!("{default} ({})", options(&sequence))
            }
            Some(DefaultExpr::NextVal(text)) => {
                let new = self.sequences.get(text);
                let new = new.ok_or_else(|| missing("sequence", text))?;
                format!("DEFAULT nextval({})", literal(&new.name.text()))
            }
            Some(expression @ DefaultExpr::Expression(_)) => {
                let mut expression = expression.clone();
                let new_name = |text: &str| self.sequences.get(text).map(|new| new.name.text());
                rename_sequences(&mut expression, new_name)?;
                match expression {
                    DefaultExpr::Expression(renamed) => format!("DEFAULT {renamed}"),
                    _ => format!("DEFAULT {default}"),
                }
            }
            _ => format!("DEFAULT {default}"),
        };
        Ok(format!("{text} {value}"))
    }

    fn create_indexes(&self, new: &NewTable) -> Vec<String> {
        let table = &new.original;
        // Foreign keys create their own indexes, and only they have indexes over all owners.
        let indexes = table.indexes.iter().enumerate().filter(|(_, index)| {
            let is_of_key = index.all_owners || is_internal_index(table, index);
            is_restored(index) && !is_of_key && !is_declared(index)
        });
        let create = |(at, index): (usize, &Index)| {
            let keys = index_keys(table, Some(at)).into_iter();
            let keys = keys.map(|(key, order)| match index.order.is_empty() {
                true => key,
                false => {
                    let direction = if order.descending { "DESC" } else { "ASC" };
                    let nulls = if order.nulls_first { "FIRST" } else { "LAST" };
                    format!("{key} {direction} NULLS {nulls}")
                }
            });
            let keys: Vec<String> = keys.collect();
            let unique = if index.unique { "UNIQUE " } else { "" };
            let name = match &self.namespace {
                Some(_) => format!("{} ", identifier(&index.name)),
                None => String::new(),
            };
            let (table, mut keys) = (&new.name, keys.join(", "));
            let method = match index.method() {
                Some((method, class)) => {
                    keys = format!("{keys} {class}").trim_end().to_owned();
                    format!(" USING {method}")
                }
                None => String::new(),
            };
            let condition = index.predicate();
            let condition = condition.map_or_else(String::new, |text| format!(" WHERE ({text})"));
            // An empty index may have let in rows that a filled one refuses.
            let options = match index.has_entries() {
                true => index.nulls_clause(),
                false => " WITH (filled = false)",
            };
            format!("CREATE {unique}INDEX {name}ON {table}{method} ({keys}){options}{condition}")
        };
        indexes.map(create).collect()
    }

    /// Returns the statement that renames the constraint of the primary key, or `None` if it has
    /// the default name.
    fn name_primary_key(&self, new: &NewTable) -> Option<String> {
        let (name, usual) = (new.original.key_name(), format!("{}_pkey", new.name.name));
        let keeps_name = self.namespace.is_some() && new.original.has_primary_key();
        (keeps_name && name != usual).then(|| {
            let (usual, name) = (identifier(&usual), identifier(&name));
            format!(
                "ALTER TABLE {} RENAME CONSTRAINT {usual} TO {name}",
                new.name
            )
        })
    }
}

/// Returns true for the index of a UNIQUE constraint, which CREATE TABLE declares.
fn is_declared(index: &Index) -> bool {
    index.is_constraint() && is_restored(index) && !index.all_owners
}

/// Returns the options of a sequence as SQL, without its type and its position.
fn options(sequence: &Sequence) -> String {
    let Sequence {
        increment,
        min,
        max,
        start,
        ..
    } = sequence;
    let cycle = if sequence.cycle { "CYCLE" } else { "NO CYCLE" };
    format!("INCREMENT BY {increment} MINVALUE {min} MAXVALUE {max} START WITH {start} {cycle}")
}

fn create_type(
    name: &FullName,
    of: &UserType,
    types: &BTreeMap<TypeId, (FullName, UserType)>,
) -> String {
    let type_name = |id: Option<TypeId>, column: &Column| match id.and_then(|id| types.get(&id)) {
        Some((name, _)) => name.to_string(),
        None => built_in_type(column),
    };
    let domain = match of {
        UserType::Enum(of) => {
            let labels: Vec<String> = of.labels.iter().map(|l| literal(&l.label)).collect();
            return format!("CREATE TYPE {name} AS ENUM ({})", labels.join(", "));
        }
        UserType::Composite(of) => {
            let field = |of: &Attribute| {
                let brackets = if of.is_array { "[]" } else { "" };
                let (name, of) = (
                    identifier(&of.column.name),
                    type_name(of.user_type, &of.column),
                );
                format!("{name} {of}{brackets}")
            };
            let fields: Vec<String> = of.attributes.iter().map(field).collect();
            return format!("CREATE TYPE {name} AS ({})", fields.join(", "));
        }
        UserType::Domain(domain) => domain,
    };
    let base = type_name(domain.composite.as_ref().map(|of| of.id), &domain.value);
    let mut text = format!("CREATE DOMAIN {name} AS {base}");
    if let Value::Text(default) = column_default(&domain.value) {
        text += &format!(" DEFAULT {default}");
    }
    if !domain.nullable {
        text += " NOT NULL";
    }
    for check in &domain.checks {
        let (name, condition) = (identifier(&check.name), &check.condition);
        text += &format!(" CONSTRAINT {name} CHECK ({condition})");
    }
    text
}

fn create_topic(name: &FullName, original: &Topic) -> String {
    let mut options = Vec::new();
    if let Some(seconds) = original.retention_seconds {
        options.push(format!("retention_seconds = {seconds}"));
    }
    if let Some(bytes) = original.retention_max_bytes {
        options.push(format!("retention_max_bytes = {bytes}"));
    }
    let (partitions, options) = (original.partitions, with(&options));
    format!("CREATE TOPIC {name} PARTITIONS {partitions}{options}")
}

/// Returns the WITH clause for these options, or nothing if there are none.
fn with(options: &[String]) -> String {
    match options.is_empty() {
        true => String::new(),
        false => format!(" WITH ({})", options.join(", ")),
    }
}

/// Returns the names of columns, separated by commas.
pub fn column_names(table: &Table, columns: &[ColumnId]) -> String {
    let columns = columns.iter().filter_map(|id| table.column(*id));
    identifiers(columns.map(|column| column.name.as_str()))
}

/// Returns the type of a column, written so that no user's type can hide it.
fn built_in_type(column: &Column) -> String {
    let text = column_type(column);
    let name = text.trim_end_matches("[]").to_ascii_lowercase();
    match NOT_RESERVED.contains(&name.as_str()) {
        true => format!("pg_catalog.{text}"),
        false => text,
    }
}
