//! Finds the scheduled messages that return with their rows.

use std::collections::BTreeMap;

use sql::plan::{BackupSchedule, ScheduledMessage};
use storage::Read;
use tokio::task::block_in_place;
use types::schema::{RowOp, Table};

use super::existing::Existing;
use crate::backup::load::failed;
use crate::cli::error::CliError;
use crate::cli::terminal::report;

/// The messages that were waiting for their DELIVER AT in the backup.
pub struct Scheduled<'a> {
    schedules: Vec<BackupSchedule>,
    table: &'a Existing,
    /// The numbers of the messages whose source the table lacks, by their topics.
    left_out: BTreeMap<String, usize>,
}

impl<'a> Scheduled<'a> {
    /// Opens the schedules of the table `backup`, for rows that go into `table`.
    pub fn open(state: &dyn Read, backup: &Table, table: &'a Existing) -> Result<Self, CliError> {
        let schedules = block_in_place(|| BackupSchedule::all(state, backup));
        Ok(Scheduled {
            schedules: schedules.map_err(failed)?,
            table,
            left_out: BTreeMap::new(),
        })
    }

    /// Returns those messages of the row with this key for which the table has a source.
    pub fn of_row(&self, state: &dyn Read, key: &[u8]) -> Result<Vec<ScheduledMessage>, CliError> {
        let mut messages = self.stored(state, key)?;
        messages.retain(|message| self.has_source(message));
        Ok(messages)
    }

    /// Counts the other messages of a row that the table lacks.
    pub fn count_left_out(&mut self, state: &dyn Read, key: &[u8]) -> Result<(), CliError> {
        for message in self.stored(state, key)? {
            if !self.has_source(&message) {
                *self.left_out.entry(topic_of(&message)).or_default() += 1;
            }
        }
        Ok(())
    }

    /// Prints the messages that were counted.
    pub fn report(&self) {
        for (topic, count) in &self.left_out {
            report(format_args!(
                "duet: not restored: {count} scheduled messages of topic {topic}, because the \
                 table lacks their source with DELIVER AT"
            ));
        }
    }

    fn stored(&self, state: &dyn Read, key: &[u8]) -> Result<Vec<ScheduledMessage>, CliError> {
        let mut messages = Vec::new();
        for schedule in &self.schedules {
            let found = block_in_place(|| schedule.message(state, key)).map_err(failed)?;
            let Some(mut message) = found else { continue };
            // Without the source ON INSERT, the message is still that of an UPDATE.
            if message.is_shared && !self.has_source(&message) {
                message.op = RowOp::Update;
            }
            messages.push(message);
        }
        Ok(messages)
    }

    fn has_source(&self, message: &ScheduledMessage) -> bool {
        let source = (topic_of(message), message.op.as_lower_str().to_owned());
        self.table.scheduled_sources.contains(&source)
    }
}

fn topic_of(message: &ScheduledMessage) -> String {
    format!("{}.{}", message.namespace, message.topic)
}
