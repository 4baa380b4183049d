//! Stores the last writer of a SHARED row while its message waits ([`super::schedules`]).
//!
//! The message has the row as it is when it is due, so its writer is the user who changed the row
//! last. The record has a key of its own, so that an UPDATE can replace it without a conflict with
//! the leader. If the message is appended before that UPDATE commits, the record stays until the
//! row's next message or its deletion. Every change of the row keeps such a record correct.

use sql_catalog::catalog::versioned;
use sql_catalog::failure::Result;
use sql_catalog::unexpected::Reason;
use storage::keys::catalog::dropped_user;
use storage::keys::schedules::ScheduleKeys;
use storage::{Read, purges};
use types::Feature;

use crate::plan::rows::RowWriter;
use crate::plan::unchanged::{apply_version, key_unchanged};

impl RowWriter<'_> {
    /// Stores the statement's user as the writer of a row, if the row's message `waits` or the row
    /// still has a record. `row` is the part of its key after the table.
    pub fn store_writer(&mut self, keys: ScheduleKeys, row: &[u8], waits: bool) -> Result<()> {
        let context = self.context;
        let version = apply_version(&context.unexpected(Reason::Schedule))?;
        if !Feature::ScheduledWriters.is_in(version) || self.prepared.table.kind.has_owner() {
            return Ok(());
        }
        // The server's own session has no name.
        let writer = context.session.writer();
        if writer.is_empty() {
            self.forget_writer(keys, row)?;
        } else if waits || self.stored_writer(keys, row)?.is_some() {
            self.push(keys.writer(row), Some(writer.into()), None)?;
        }
        Ok(())
    }

    /// Removes the record of a row's writer, if there is one.
    pub fn forget_writer(&mut self, keys: ScheduleKeys, row: &[u8]) -> Result<()> {
        if self.stored_writer(keys, row)?.is_some() {
            self.push(keys.writer(row), None, None)?;
        }
        Ok(())
    }

    /// Returns the writer for a message that is due. It is empty if the row has no record, or if a
    /// purge is erasing that user. Removes the record if this is the row's `last` message.
    pub fn take_writer(&mut self, keys: ScheduleKeys, row: &[u8], last: bool) -> Result<String> {
        let Some(writer) = self.stored_writer(keys, row)? else {
            return Ok(String::new());
        };
        let read = self.context.snapshot();
        if last {
            // An UPDATE may schedule another message meanwhile, which needs the record.
            let pending = key_unchanged(read, keys.pending(row).into())?;
            self.draft.expect([pending]);
            self.draft.delete(keys.writer(row));
        }
        let purge = key_unchanged(read, dropped_user(&writer).into())?;
        self.draft.expect([purge]);
        Ok(match purges::is_unfinished(read, &writer)? {
            true => String::new(),
            false => writer,
        })
    }

    fn stored_writer(&self, keys: ScheduleKeys, row: &[u8]) -> storage::Result<Option<String>> {
        if self.prepared.table.kind.has_owner() {
            return Ok(None);
        }
        let key = keys.writer(row);
        let Some(stored) = self.context.unexpected(Reason::Schedule).get(&key)? else {
            return Ok(None);
        };
        let (_, name) = versioned(&key, &stored)?;
        Ok(Some(String::from_utf8_lossy(name).into_owned()))
    }
}
