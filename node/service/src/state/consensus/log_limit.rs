//! Enforces `user_log_bytes_per_hour` before an envelope reaches the log. ADR 0073 has the reasons.

use std::sync::LazyLock;
use std::time::Instant;

use prost::Message;
use raft::{ProposeError, Proposed};
use sql::Spill;
use storage::Read;
use storage::user_bytes::log_limit;
use topics::groups;
use types::command::{Command, CommandKind, Envelope, Notify};
use types::outcome::{Applied, CommandResult};
use types::schema::Role;
use types::{Error, ErrorReason, Result};

use super::hourly_bytes::HOUR_SECONDS;
use super::{Consensus, View, stopping};
use crate::limits::FREE_CANCELS_MAX_BYTES;

/// Bytes that were counted for a user.
pub(crate) struct Charge {
    user: String,
    bytes: u64,
}

/// The decision about an envelope that is not refused.
pub(super) enum Admission {
    Propose(Option<Charge>),
    /// The envelope would change nothing, and have this result.
    Skip(Applied),
}

impl Consensus {
    /// Same as [`Consensus::charge`], but never refuses cancels. It waits only for those beyond the
    /// limit, so that other envelopes keep their order.
    pub(super) async fn admit(
        &self,
        spill: Option<&Spill>,
        envelope: &Envelope,
        deadline: Instant,
    ) -> Result<Admission> {
        match self.charge(spill, envelope) {
            Err(_) if spill.is_none() && only_cancels(envelope) => {
                Box::pin(self.admit_cancels(envelope, deadline)).await
            }
            charged => charged.map(Admission::Propose),
        }
    }

    /// Skips cancels without an effect, with which a user could otherwise fill the log.
    async fn admit_cancels(&self, envelope: &Envelope, deadline: Instant) -> Result<Admission> {
        let View { index, state } = self.linearizable_view(deadline).await?;
        let commands = envelope.commands.clone();
        let results = tokio::task::spawn_blocking(move || without_effect(&*state, &commands));
        if let Some(results) = self.planned(results.await.map_err(|_| stopping())?)? {
            return Ok(Admission::Skip(Applied { index, results }));
        }
        self.charge_anyway(envelope)?;
        Ok(Admission::Propose(None))
    }

    /// Counts an envelope and the plans in `spill`. Returns none if no limit binds its actor.
    ///
    /// # Errors
    /// RATE_LIMIT_EXCEEDED if they do not fit. Nothing is counted then.
    pub(crate) fn charge(
        &self,
        spill: Option<&Spill>,
        envelope: &Envelope,
    ) -> Result<Option<Charge>> {
        let Some(limit) = self.stored(self.limit_of(&envelope.actor))? else {
            return Ok(None);
        };
        let user = envelope.actor.clone();
        let bytes = (envelope.encoded_len() + spill.map_or(0, Spill::encoded_len)) as u64;
        let Some(room) = limit.checked_sub(bytes) else {
            return Err(refusal(bytes, limit, None));
        };
        let (mut counts, now) = (self.log_bytes.lock(), now_seconds());
        if let Some(wait) = counts.wait(&user, room, now) {
            return Err(refusal(bytes, limit, Some(wait)));
        }
        counts.add(&user, bytes, now);
        Ok(Some(Charge { user, bytes }))
    }

    /// Counts an envelope even if it does not fit.
    pub(super) fn charge_anyway(&self, envelope: &Envelope) -> Result<()> {
        if self.stored(self.limit_of(&envelope.actor))?.is_some() {
            let (user, bytes) = (&envelope.actor, envelope.encoded_len() as u64);
            self.log_bytes.lock().add(user, bytes, now_seconds());
        }
        Ok(())
    }

    /// Refunds a charge if the node has turned the proposal away. Clients repeat such a request.
    pub(super) fn settle(&self, charge: Option<Charge>, proposed: &Result<Proposed, ProposeError>) {
        if let Err(ProposeError::Overloaded | ProposeError::DiskFull | ProposeError::Withdrawn) =
            proposed
        {
            self.refund(charge);
        }
    }

    /// Takes back the charge of an envelope that has not reached the log.
    pub(crate) fn refund(&self, charge: Option<Charge>) {
        if let Some(Charge { user, bytes }) = charge {
            self.log_bytes.lock().remove(&user, bytes);
        }
    }

    fn limit_of(&self, actor: &str) -> storage::Result<Option<u64>> {
        if actor.is_empty() {
            return Ok(None);
        }
        let state = self.raft.snapshot().state;
        // Accounts are in memory, and the limit is not.
        match self.catalog.user(&*state, actor)? {
            Some(account) if account.record.role != Role::User => Ok(None),
            _ => log_limit(&*state),
        }
    }
}

/// Returns the time of a clock that, unlike the lease time, also runs while the log is idle.
fn now_seconds() -> u64 {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    START.elapsed().as_secs()
}

/// Returns the error for a write that fits after `wait_seconds`, or never.
fn refusal(bytes: u64, limit: u64, wait_seconds: Option<u64>) -> Error {
    let advice = match wait_seconds {
        Some(wait) => format!("try again in {wait} s"),
        None => "it cannot succeed even after a wait".to_owned(),
    };
    let message = format!(
        "a write of {bytes} bytes would exceed user_log_bytes_per_hour of {limit}; {advice}"
    );
    let wait = u32::try_from(wait_seconds.unwrap_or(HOUR_SECONDS)).unwrap_or(u32::MAX);
    Error::over_quota(message, wait).because(ErrorReason::UserLogBytes)
}

fn as_cancel(command: &Command) -> Option<&Notify> {
    match &command.kind {
        Some(CommandKind::Notify(notify)) if notify.signal.is_none() => Some(notify),
        _ => None,
    }
}

/// Returns true if the envelope has only cancels, and at most one line of the audit log for each.
fn only_cancels(envelope: &Envelope) -> bool {
    let commands = &envelope.commands;
    let cancels = commands.iter().filter_map(as_cancel).count();
    let audits = commands.iter().filter(|command| command.is_audit()).count();
    cancels >= audits.max(1)
        && cancels + audits == commands.len()
        && envelope.encoded_len() <= FREE_CANCELS_MAX_BYTES
}

/// Returns the results of such commands, or none if they would cancel a message.
fn without_effect(
    state: &dyn Read,
    commands: &[Command],
) -> sql::Result<Option<Vec<CommandResult>>> {
    let mut results = Vec::new();
    for command in commands {
        results.push(match as_cancel(command) {
            Some(cancel) => match groups::redundant_cancel(state, cancel)? {
                Some(count) => CommandResult::Reached(count),
                None => return Ok(None),
            },
            None => CommandResult::Done,
        });
    }
    Ok(Some(results))
}
