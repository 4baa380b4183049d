//! Creates the foreign keys between the new tables.

use sql_query::action_name;
use sql_query::definitions::names::{FullName, identifier};
use types::schema::{CheckTime, ForeignKey, ReferenceAction};

use super::objects::{NewTable, Objects};
use super::schema::column_names;

/// A foreign key that must be added after all rows were inserted, because they may refer to each
/// other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewForeignKey {
    /// The new table.
    pub table: FullName,
    /// Name of the constraint.
    pub name: String,
    /// The statement that adds the foreign key.
    pub statement: String,
}

impl Objects<'_> {
    /// Returns the foreign keys to add after all rows.
    pub fn foreign_keys(&self) -> Vec<NewForeignKey> {
        let mut foreign_keys = Vec::new();
        for new in &self.tables {
            for key in &new.original.foreign_keys {
                if !self.is_immediate(new, key)
                    && let Some(constraint) = self.foreign_key(new, key)
                {
                    foreign_keys.push(NewForeignKey {
                        table: new.name.clone(),
                        name: key.name.clone(),
                        statement: format!("ALTER TABLE {} ADD {constraint}", new.name),
                    });
                }
            }
        }
        foreign_keys
    }

    /// Returns the foreign keys that CREATE TABLE must declare, as SQL.
    pub fn immediate_foreign_keys(&self, new: &NewTable) -> Vec<String> {
        let keys = new.original.foreign_keys.iter();
        let immediate = keys.filter(|key| self.is_immediate(new, key));
        immediate
            .filter_map(|key| self.foreign_key(new, key))
            .collect()
    }

    /// Returns true if a foreign key must be created together with its table. This is the case for
    /// references from a USER or STREAM table to a SHARED table, because they need an index that is
    /// created only in this way. It is possible because the rows of SHARED tables are inserted
    /// first.
    fn is_immediate(&self, new: &NewTable, key: &ForeignKey) -> bool {
        let parent = self.new_table(key.parent);
        let parent = parent.is_some_and(|parent| !parent.original.kind.has_owner());
        parent && new.original.kind.has_owner()
    }

    /// Returns a foreign key as SQL. Returns `None` if the referenced table is not created again,
    /// or if existing rows may violate the foreign key.
    fn foreign_key(&self, new: &NewTable, key: &ForeignKey) -> Option<String> {
        let parent = self.new_table(key.parent)?;
        if !key.is_valid() {
            return None;
        }
        let mut text = format!(
            "CONSTRAINT {} FOREIGN KEY ({}) REFERENCES {} ({})",
            identifier(&key.name),
            column_names(&new.original, &key.columns),
            parent.name,
            column_names(&parent.original, &key.parent_columns)
        );
        if key.match_full {
            text += " MATCH FULL";
        }
        for (event, action) in [("DELETE", key.on_delete), ("UPDATE", key.on_update)] {
            if action != ReferenceAction::NoAction {
                text += &format!(" ON {event} {}", action_name(action));
            }
            if event == "DELETE" && !key.delete_columns.is_empty() {
                let columns = column_names(&new.original, &key.delete_columns);
                text += &format!(" ({columns})");
            }
        }
        Some(text + CheckTime::clause(key.deferrable))
    }
}
