//! Finds the objects to create again, and gives them their new names.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use sql_catalog::catalog::Catalog;
use sql_catalog::failure::Result;
use sql_catalog::sequences::split_name;
use sql_query::definitions::names::{FullName, identifiers, literal, missing};
use sql_query::definitions::texts::{self, TypeNames};
use sql_syntax::names::full_name;
use sql_syntax::parse::default_sequences;
use storage::Read;
use types::ids::{TableId, TopicId, TypeId};
use types::schema::{Column, DefaultExpr, Index, Namespace, Route, Table, Topic};
use types::sequence::Sequence;
use types::user_type::UserType;

/// The tables to create again, and their new name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Selection {
    /// One table. Its indexes get new names, because the old ones may be in use.
    Table {
        /// The original name.
        from: FullName,
        /// The new name.
        to: FullName,
    },
    /// All objects of a namespace. They keep their names in the new namespace.
    Namespace {
        /// The original name.
        from: String,
        /// The new name.
        to: String,
    },
}

/// A table to create again.
#[derive(Clone, Debug)]
pub struct NewTable {
    /// The definition from the backup. Only its expressions are changed to fit the new table: they
    /// do not contain the old name of the table, and they use the new names of enum types and
    /// domains.
    pub original: Arc<Table>,
    /// The new name.
    pub name: FullName,
}

impl NewTable {
    /// Returns the positions of the columns that [`NewTable::insert`] sets: all except generated
    /// columns.
    pub fn inserted_columns(&self) -> impl Iterator<Item = usize> {
        let columns = self.original.columns.iter().enumerate();
        let inserted = columns.filter(|(_, column)| column.generated.is_none());
        inserted.map(|(at, _)| at)
    }

    /// Returns the statement that inserts rows, which belong to `owner` in USER and STREAM tables.
    /// Each row is a list of values in parentheses.
    pub fn insert(&self, owner: Option<&str>, rows: &[String]) -> String {
        let columns = self.inserted_columns();
        let columns = columns.map(|at| self.original.columns[at].name.as_str());
        // OVERRIDING SYSTEM VALUE is needed to copy the values of identity columns.
        let insert = format!(
            "INSERT INTO {} ({}) OVERRIDING SYSTEM VALUE VALUES {}",
            self.name,
            identifiers(columns),
            rows.join(", ")
        );
        match owner {
            Some(owner) => format!("EXECUTE AS USER {} ({insert})", literal(owner)),
            None => insert,
        }
    }
}

/// A view to create again.
pub struct NewView {
    pub original: Arc<Table>,
    pub name: FullName,
}

/// A topic to create again.
pub struct NewTopic {
    pub original: Arc<Topic>,
    pub name: FullName,
}

/// A sequence to create again.
pub struct NewSequence {
    pub original: Arc<Sequence>,
    pub name: FullName,
    /// The table and the column that own the sequence.
    pub owner: Option<(FullName, String)>,
}

/// A namespace to create again.
pub struct NewNamespace {
    pub original: Arc<Namespace>,
    pub name: String,
}

/// The objects to create again.
pub struct Objects<'a> {
    pub read: &'a dyn Read,
    pub catalog: &'a Catalog,
    /// The selected namespace, in which indexes keep their names. `None` if only a table was
    /// selected.
    pub namespace: Option<NewNamespace>,
    /// The tables, in the order in which their rows must be inserted.
    pub tables: Vec<NewTable>,
    /// The views. Each one comes after the views that it reads.
    pub views: Vec<NewView>,
    pub topics: Vec<NewTopic>,
    /// The sequences, by their original names in the defaults of columns. Sequences of identity
    /// columns are not included, because CREATE TABLE creates them.
    pub sequences: BTreeMap<String, NewSequence>,
    /// The user-defined types with their new names.
    pub types: BTreeMap<TypeId, (FullName, UserType)>,
    /// The name that each user-defined type has after the restore, by its original name. Types
    /// that are not created again keep their names.
    pub type_names: TypeNames,
}

impl<'a> Objects<'a> {
    /// Finds the selected objects, and the sequences and types that they need.
    ///
    /// # Errors
    /// `TABLE_NOT_FOUND` if the table or the namespace does not exist, or is a view.
    pub fn select(
        read: &'a dyn Read,
        catalog: &'a Catalog,
        selection: &Selection,
    ) -> Result<Objects<'a>> {
        let mut objects = Objects {
            read,
            catalog,
            namespace: None,
            tables: Vec::new(),
            views: Vec::new(),
            topics: Vec::new(),
            sequences: BTreeMap::new(),
            types: BTreeMap::new(),
            type_names: TypeNames::new(),
        };
        match selection {
            Selection::Table { from, to } => objects.select_table(from, to.clone())?,
            Selection::Namespace { from, to } => objects.select_namespace(from, to)?,
        }
        objects.select_default_sequences()?;
        objects.select_column_types();
        objects.select_field_types()?;
        objects.rename_types()?;
        Ok(objects)
    }

    fn select_table(&mut self, from: &FullName, to: FullName) -> Result<()> {
        let found = self.catalog.table(self.read, &from.namespace, &from.name)?;
        let is_copied = |table: &Table| table.view.is_none() && !table.is_temporary();
        let found = found.filter(|found| is_copied(&found.record));
        let found = found.ok_or_else(|| missing("table", &from.text()))?;
        self.tables.push(NewTable {
            original: found.record,
            name: to,
        });
        Ok(())
    }

    fn select_namespace(&mut self, from: &str, to: &str) -> Result<()> {
        let namespace = self.catalog.namespace(self.read, from)?;
        // Temporary tables belong to a session that has ended.
        let namespace = namespace.filter(|found| found.record.session.is_none());
        let namespace = namespace.ok_or_else(|| missing("namespace", from))?.record;
        for found in self.catalog.tables_in(self.read, namespace.id)? {
            let original = found.record;
            let name = FullName::new(to, &original.name);
            if original.view.is_some() {
                self.views.push(NewView { original, name });
            } else {
                self.tables.push(NewTable { original, name });
            }
        }
        for found in self.catalog.user_types_in(self.read, namespace.id)? {
            let of = found.record.definition.clone();
            self.types
                .insert(of.id(), (FullName::new(to, of.name()), of));
        }
        for found in self.catalog.topics_in(self.read, namespace.id)? {
            let original = found.record;
            let name = FullName::new(to, &original.name);
            self.topics.push(NewTopic { original, name });
        }
        // Insert the rows of SHARED tables first, because rows of USER and STREAM tables can refer
        // to them.
        self.tables
            .sort_by_key(|table| table.original.kind.has_owner());
        self.views = in_order(std::mem::take(&mut self.views));
        self.select_sequences(&namespace, to)?;
        self.namespace = Some(NewNamespace {
            original: namespace,
            name: to.to_owned(),
        });
        Ok(())
    }

    /// Selects all sequences of a namespace.
    fn select_sequences(&mut self, namespace: &Namespace, to: &str) -> Result<()> {
        for found in self.catalog.sequences_in(self.read, namespace.id)? {
            let original = found.record;
            let text = full_name(&original.namespace, &original.name);
            let is_identity = |column: &Column| match &column.default {
                Some(DefaultExpr::Identity { sequence, .. }) => *sequence == text,
                _ => false,
            };
            let mut tables = self.tables.iter();
            if tables.any(|table| table.original.columns.iter().any(is_identity)) {
                continue;
            }
            let owner = original.owner.and_then(|owner| {
                let table = self.new_table(owner.table_id)?;
                let column = table.original.column(owner.column_id)?;
                Some((table.name.clone(), column.name.clone()))
            });
            let sequence = NewSequence {
                name: FullName::new(to, &original.name),
                original,
                owner,
            };
            self.sequences.insert(text, sequence);
        }
        Ok(())
    }

    /// Adds the sequences that the defaults of columns use, if they are not selected yet. The new
    /// column gets a sequence of its own, so that the old and the new table take their numbers
    /// independently.
    fn select_default_sequences(&mut self) -> Result<()> {
        for table in &self.tables {
            let mut used = Vec::new();
            for column in &table.original.columns {
                let names = default_sequences(column.default.as_ref())?;
                used.extend(names.into_iter().map(|name| (column, name)));
            }
            for (column, text) in &used {
                if self.sequences.contains_key(text) {
                    continue;
                }
                let base = format!("{}_{}_seq", table.name.name, column.name);
                let name = unused(&table.name.namespace, &base, |name| {
                    self.sequences.values().any(|other| other.name == *name)
                });
                let sequence = NewSequence {
                    original: self.sequence(text)?,
                    name,
                    owner: Some((table.name.clone(), column.name.clone())),
                };
                self.sequences.insert(text.clone(), sequence);
            }
        }
        Ok(())
    }

    /// Adds the enum types and domains that columns have, if they are not selected yet. The new
    /// table gets its own copies of them.
    fn select_column_types(&mut self) {
        for table in &self.tables {
            let columns = table.original.columns.iter();
            for of in columns.filter_map(Column::user_type) {
                if self.types.contains_key(&of.id()) {
                    continue;
                }
                let base = format!("{}_{}", table.name.name, of.name());
                let name = unused(&table.name.namespace, &base, |name| {
                    self.types.values().any(|(other, _)| other == name)
                });
                self.types.insert(of.id(), (name, of));
            }
        }
    }

    /// Adds the types from other namespaces that the selected types use. The new types get their
    /// own copies of them.
    fn select_field_types(&mut self) -> Result<()> {
        let all = self.catalog.all_user_types(self.read)?.into_iter();
        let all = all.map(|found| found.record.definition.clone());
        let mut all: BTreeMap<TypeId, UserType> = all.map(|of| (of.id(), of)).collect();
        all.retain(|id, _| !self.types.contains_key(id));
        let mut users: Vec<(FullName, UserType)> = self.types.values().cloned().collect();
        while let Some((user, of)) = users.pop() {
            for used in of.used_types().iter().filter_map(|id| all.remove(id)) {
                let base = format!("{}_{}", used.namespace(), used.name());
                let name = unused(&user.namespace, &base, |name| {
                    self.types.values().any(|(other, _)| other == name)
                });
                self.types.insert(used.id(), (name.clone(), used.clone()));
                users.push((name, used));
            }
        }
        Ok(())
    }

    /// Replaces the names of types in the expressions of the tables with the new names.
    fn rename_types(&mut self) -> Result<()> {
        for found in self.catalog.all_user_types(self.read)? {
            let of = &found.record.definition;
            let original = FullName::new(of.namespace(), of.name());
            let new = self.types.get(&of.id());
            let new = new.map_or_else(|| original.clone(), |(name, _)| name.clone());
            self.type_names.insert(original, new);
        }
        for table in &mut self.tables {
            table.original = Arc::new(renamed(&table.original, &self.type_names)?);
        }
        Ok(())
    }

    /// Returns the sequence with this name in the default of a column.
    pub fn sequence(&self, text: &str) -> Result<Arc<Sequence>> {
        let found = match split_name(text) {
            Some((Some(namespace), name)) => self.catalog.sequence(self.read, &namespace, &name)?,
            _ => None,
        };
        Ok(found.ok_or_else(|| missing("sequence", text))?.record)
    }

    /// Returns the new table for the original table with this id.
    pub fn new_table(&self, id: TableId) -> Option<&NewTable> {
        self.tables.iter().find(|table| table.original.id == id)
    }

    /// Returns the new topic for the original topic with this id.
    pub fn new_topic(&self, id: TopicId) -> Option<&NewTopic> {
        self.topics.iter().find(|topic| topic.original.id == id)
    }
}

/// Returns a name that is not taken: `base`, with a number if necessary.
fn unused(namespace: &str, base: &str, is_taken: impl Fn(&FullName) -> bool) -> FullName {
    let mut name = FullName::new(namespace, base);
    let mut number = 0;
    while is_taken(&name) {
        number += 1;
        name.name = format!("{base}{number}");
    }
    name
}

/// Sorts views so that each one comes after the views that it reads.
fn in_order(mut views: Vec<NewView>) -> Vec<NewView> {
    let mut sorted = Vec::with_capacity(views.len());
    while !views.is_empty() {
        let ids: BTreeSet<TableId> = views.iter().map(|view| view.original.id).collect();
        let reads_others = |view: &NewView| {
            let mut sources = view.original.view.iter().flat_map(|view| &view.sources);
            sources.any(|source| ids.contains(&source.table_id))
        };
        let (waiting, ready): (Vec<_>, Vec<_>) = views.into_iter().partition(reads_others);
        let is_circle = ready.is_empty();
        sorted.extend(ready);
        views = waiting;
        if is_circle {
            // These views depend on each other in a cycle, which is possible only in a damaged
            // backup. The cluster will refuse them.
            sorted.append(&mut views);
        }
    }
    sorted
}

/// Returns the definition with changed expressions: columns are written without the name of the
/// table, and types have their new names.
fn renamed(original: &Table, type_names: &TypeNames) -> types::Result<Table> {
    let mut table = Table::clone(original);
    let checks = table.checks.iter_mut().map(|check| &mut check.condition);
    let routes = table.routes.iter_mut();
    let filters = routes.flat_map(Route::texts_mut);
    let indexed = table.indexes.iter_mut().flat_map(Index::texts_mut);
    let computed = table.columns.iter_mut().flat_map(|column| {
        let default = match &mut column.default {
            Some(DefaultExpr::Expression(text)) => Some(text),
            _ => None,
        };
        column.generated.iter_mut().chain(default)
    });
    for text in checks.chain(filters).chain(indexed).chain(computed) {
        *text = texts::expression(text, &original.namespace, type_names)?;
    }
    Ok(table)
}
