//! Turns the new rows of a table in memory (`durable = false`) into a [`Relay`] command.
//!
//! The plan does not look at the existing rows. Each node drops a row whose key it has already.

use sql_catalog::failure::Result;
use sql_catalog::work;
use storage::keys::rows as keys;
use types::command::{CommandKind, Relay, RelayedRow};
use types::grant::Privilege;
use types::limits::RELAYED_TRANSACTION_MAX_BYTES;
use types::schema::Table;
use types::{Error, ErrorCode};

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

impl RowWriter<'_> {
    /// Adds the command for new rows, which have passed their policies and constraints.
    ///
    /// # Errors
    /// `VALUE_TOO_LARGE` beyond [`RELAYED_ROW_MAX_BYTES`] or [`RELAYED_TRANSACTION_MAX_BYTES`].
    pub(super) fn relay(&mut self, changes: &[RowChange]) -> Result<()> {
        let (table, session) = (&self.prepared.table, &self.context.session);
        let writer = self.owner.unwrap_or(session.effective_user);
        let ttl_us = table.ttl_seconds.unwrap_or(0).saturating_mul(1_000_000);
        let expires_at = session.now.saturating_add_unsigned(ttl_us);
        let (mut rows, mut total) = (Vec::with_capacity(changes.len()), 0);
        for change in changes {
            work::step(work::WRITE_STEPS)?;
            let RowChange::Insert { values } = change else {
                return Ok(table.require_durable("changing existing rows")?);
            };
            let key = self.key_after(change, values)?;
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
        if !rows.is_empty() {
            self.draft.command(CommandKind::Relay(Relay { rows }));
        }
        Ok(())
    }
}
