//! Plans changes of identity columns.

use sql_catalog::catalog::Found;
use sql_catalog::failure::Result;
use sql_syntax::names::full_name;
use sql_syntax::statement::{ColumnSequence, IdentityChange, SequenceOptions};
use types::schema::DefaultExpr;
use types::sequence::Sequence;
use types::{Error, SqlState};

use super::Edit;
use crate::plan::context::{failed, invalid};
use crate::plan::draft::json;
use crate::plan::schema::column_sequences::{changed, owned, position_key, put_new};
use crate::plan::schema::edits::Edits;

impl Edit<'_> {
    pub fn change_identity(&mut self, name: &str, change: &IdentityChange) -> Result<bool> {
        let at = self.table.columns.iter().position(|c| c.name == name);
        let at = at.ok_or_else(|| self.missing(name))?;
        let sequence = match &self.table.columns[at].default {
            Some(DefaultExpr::Identity { sequence, .. }) => Some(sequence.clone()),
            _ => None,
        };
        match (change, sequence) {
            (IdentityChange::Add(declared), _) => self.add_identity(at, declared),
            (IdentityChange::Drop { if_exists: true }, None) => Ok(false),
            (_, None) => Err(self.not_possible(at, "is not an identity column").into()),
            (IdentityChange::Drop { .. }, Some(sequence)) => {
                let found = self.sequence_of(at, &sequence)?;
                self.table.columns[at].default = None;
                let what = format!("sequence {}", found.record.name);
                self.drop_sequences(vec![found], &what, false)?;
                Ok(true)
            }
            (IdentityChange::Set { always, options }, Some(sequence)) => {
                if *options != SequenceOptions::default() {
                    let found = self.sequence_of(at, &sequence)?;
                    let sequence = changed(self.context, &mut self.draft, &found, options)?;
                    self.draft.put(found.key, json(&sequence));
                    self.draft.delete(position_key(&sequence));
                }
                if let Some(always) = *always {
                    let default = DefaultExpr::Identity { sequence, always };
                    self.table.columns[at].default = Some(default);
                }
                Ok(true)
            }
        }
    }

    /// Drops sequences of this table, and with `cascade` the defaults that use them. `what`
    /// describes what the statement drops.
    ///
    /// # Errors
    /// `SQL_EXECUTION_ERROR` if there are such defaults and `cascade` is false.
    pub fn drop_sequences(
        &mut self,
        sequences: Vec<Found<Sequence>>,
        what: &str,
        cascade: bool,
    ) -> Result<()> {
        let mut edits = Edits::default();
        for sequence in sequences {
            edits.drop_sequence(sequence);
        }
        edits.drop_defaults(self.context, what, Some(&mut self.table), cascade)?;
        edits.write(&mut self.draft);
        Ok(())
    }

    fn add_identity(&mut self, at: usize, declared: &ColumnSequence) -> Result<bool> {
        let mut column = self.table.columns[at].clone();
        let is_whole = column.data_type.is_whole();
        if !is_whole {
            let message = "identity column type must be smallint, integer, or bigint";
            return Err(invalid(message).into());
        }
        let problem = match &column.default {
            _ if column.takes_null() => "must be declared NOT NULL before identity can be added",
            Some(DefaultExpr::Identity { .. }) => "is already an identity column",
            None if column.generated.is_none() => "",
            _ => "already has a default value",
        };
        if !problem.is_empty() {
            return Err(self.not_possible(at, problem).into());
        }
        if column.checked_by.is_some() {
            // If this job finds NULL, the column does not become NOT NULL.
            self.waits_for = column.checked_by;
            return Ok(false);
        }
        let sequence = self.new_sequence(&mut column, declared)?;
        put_new(&mut self.draft, &sequence);
        self.table.columns[at] = column;
        Ok(true)
    }

    /// Returns the sequence of an identity column.
    fn sequence_of(&self, at: usize, name: &str) -> Result<Found<Sequence>> {
        let mut found = owned(self.context, &self.table, Some(self.table.columns[at].id))?;
        found.retain(|found| {
            let record = &found.record;
            full_name(&record.namespace, &record.name) == name && !self.draft.changes(&found.key)
        });
        // The sequence is missing here if the statement has changed it already.
        let twice = "not supported: two changes of the identity of a column in one statement; use \
                     two statements";
        Ok(found
            .pop()
            .ok_or_else(|| SqlState::Unsupported.failed(twice.to_owned()))?)
    }

    fn not_possible(&self, at: usize, problem: &str) -> Error {
        let (column, table) = (&self.table.columns[at].name, &self.table.name);
        failed(format!(
            "column \"{column}\" of relation \"{table}\" {problem}"
        ))
    }
}
