//! Turns the new rows of a table in memory (`durable = false`) into a [`Relay`] command.
//!
//! The plan checks the keys against the rows of its node, but has no expectations for them. The
//! node checks them again when it adds the rows.

use std::collections::BTreeSet;

use sql_catalog::catalog::versioned;
use sql_catalog::failure::Result;
use sql_catalog::work;
use storage::keys::{Kind, rows as keys};
use types::command::{CommandKind, Relay, RelayedRow};
use types::grant::Privilege;
use types::ids::WallTimeUs;
use types::limits::RELAYED_TRANSACTION_MAX_BYTES;
use types::schema::Table;
use types::value::Value;
use types::{Error, ErrorCode, row};

use super::RowWriter;
use super::changes::RowChange;
use super::policies::Usage;
use crate::limits::RELAYED_ROW_MAX_BYTES;
use crate::plan::context::Context;
use crate::plan::draft::{Plan, exceeds_relay};

/// Refuses all statements but a plain INSERT for a table in memory.
pub(super) fn check_usage(
    table: &Table,
    privileges: &[Privilege],
    usage: Usage,
) -> types::Result<()> {
    table.require_durable(match usage {
        Usage::Statement(Privilege::Insert, _) => match privileges.contains(&Privilege::Update) {
            true => "ON CONFLICT DO UPDATE",
            false => return Ok(()),
        },
        Usage::Statement(Privilege::Delete, _) => "DELETE",
        Usage::Statement(..) => "UPDATE",
        Usage::Merge => "MERGE",
    })
}

/// Refuses a plan that inserts into a table in memory. `what` names the feature in the error.
pub(in crate::plan) fn refuse(context: &Context<'_>, plan: &Plan, what: &str) -> Result<()> {
    for command in &plan.commands {
        if let Some(CommandKind::Relay(relay)) = &command.kind
            && let Some(id) = relay.rows.first().and_then(|of| keys::storage_id(&of.key))
            && let Some(table) = context.catalog().table_by_id(context.snapshot(), id)?
        {
            table.record.require_durable(what)?;
        }
    }
    Ok(())
}

/// Returns the key under which a transaction notes that it has inserted this row. It exists only in
/// the transaction's own state, where the key of the row itself would show the row to queries.
pub(in crate::plan) fn inserted_mark(row_key: &[u8]) -> Vec<u8> {
    [Kind::LastDrop.prefix().as_slice(), row_key].concat()
}

impl RowWriter<'_> {
    /// Returns the inserts of ON CONFLICT DO NOTHING: those of the rows whose keys are free.
    pub fn free_in_memory(&self, rows: Vec<Vec<Value>>) -> Result<Vec<RowChange>> {
        let (mut changes, mut own) = (Vec::with_capacity(rows.len()), BTreeSet::new());
        for values in rows {
            work::step(1)?;
            if !self.prepared.table.has_primary_key()
                || self.claim_in_memory(&self.key(&values)?, &mut own)?
            {
                changes.push(RowChange::Insert { values });
            }
        }
        Ok(changes)
    }

    /// Adds a key to `own`, the keys of the statement. Returns false if the statement, its
    /// transaction or a row that has not expired has the key already.
    fn claim_in_memory(&self, key: &[u8], own: &mut BTreeSet<Vec<u8>>) -> Result<bool> {
        let (context, read) = (self.context, self.context.snapshot());
        if !own.insert(key.to_vec())
            || (context.in_transaction && read.get(&inserted_mark(key))?.is_some())
        {
            return Ok(false);
        }
        let Some(stored) = read.get(key)? else {
            return Ok(true);
        };
        let written_at = row::written_at(versioned(key, &stored)?.1);
        Ok(matches!(written_at, Ok(Some(at)) if self.expiry(at) <= context.session.now))
    }

    /// Returns the time at which a row expires that was written at this time.
    fn expiry(&self, written_at: WallTimeUs) -> WallTimeUs {
        let ttl_seconds = self.prepared.table.ttl_seconds.unwrap_or(0);
        written_at.saturating_add_unsigned(ttl_seconds.saturating_mul(1_000_000))
    }

    /// Adds the command for new rows, which have passed their policies and constraints.
    ///
    /// # Errors
    /// `UNIQUE_VIOLATION` for a key that is taken.
    /// `VALUE_TOO_LARGE` beyond [`RELAYED_ROW_MAX_BYTES`] or [`RELAYED_TRANSACTION_MAX_BYTES`].
    pub(super) fn relay(&mut self, changes: &[RowChange]) -> Result<()> {
        let (table, session) = (&self.prepared.table, &self.context.session);
        let writer = self.owner.unwrap_or(session.effective_user);
        let (expires_at, mut own) = (self.expiry(session.now), BTreeSet::new());
        let (mut rows, mut total) = (Vec::with_capacity(changes.len()), 0);
        for change in changes {
            work::step(work::WRITE_STEPS)?;
            let RowChange::Insert { values } = change else {
                return Ok(table.require_durable("changing existing rows")?);
            };
            let key = self.key_after(change, values)?;
            if table.has_primary_key() && !self.claim_in_memory(&key, &mut own)? {
                return Err(self.unique_violation(None, values).into());
            }
            let row = self.encode(values, Some(session.now))?;
            let bytes = key.len() + row.len();
            if bytes > RELAYED_ROW_MAX_BYTES {
                let message = format!(
                    "row of {bytes} bytes exceeds the limit of {RELAYED_ROW_MAX_BYTES} bytes for a \
                     table with durable = false"
                );
                return Err(Error::new(ErrorCode::ValueTooLarge, message).into());
            }
            total += bytes;
            if total > RELAYED_TRANSACTION_MAX_BYTES {
                return Err(exceeds_relay().into());
            }
            rows.push(RelayedRow {
                key: key.into(),
                row: row.into(),
                writer: writer.to_owned(),
                expires_at,
            });
        }
        // Even without rows, the command keeps the statement and its fences out of the log.
        self.draft.command(CommandKind::Relay(Relay { rows }));
        Ok(())
    }
}
