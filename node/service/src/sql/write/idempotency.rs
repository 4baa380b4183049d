//! Stores the results of a unit under the request's idempotency key, and finds them again.

use api::results::{DataType, EncodedResult};
use bytes::Bytes;
use raft::apply::idempotency;
use sha2::{Digest, Sha256};
use sql::purges::ANYBODY;
use sql::{Answer, Statement};
use types::Result;
use types::command::Idempotency;
use types::outcome::{CommandResult, Outcome, Replayed};
use types::schema::Role;

use super::{Committer, Unit};
use crate::limits::{IDEMPOTENCY_ANSWER_FREE_BYTES, IDEMPOTENCY_ANSWER_MAX_BYTES};
use crate::requests::call::key_reused;
use crate::sql::context::StatementResult;
use crate::sql::steps;
use crate::sql::values::render;
use crate::state::consensus::View;

impl Committer<'_, '_> {
    /// Returns true if the result must be stored even if there is nothing to commit. Otherwise a
    /// retry with the same idempotency key could change something later. Reads are not stored.
    pub(super) fn is_remembered(&self, unit: &Unit<'_>) -> bool {
        self.cx.call.idempotency_key.is_some() && !unit.statements.iter().all(Statement::is_read)
    }

    pub(in crate::sql) fn idempotency(
        &self,
        results: &[EncodedResult],
        last: usize,
    ) -> Option<Idempotency> {
        let key = self.cx.call.idempotency_key.clone()?;
        // Only apply knows the result of WAIT, and a repeated one has no further effect.
        if matches!(self.cx.statements.get(last), Some(Statement::Wait(_))) {
            return None;
        }
        // PURGE would not find one owner's rows in the result of a query for all.
        let is_of_all =
            |of: &Statement| matches!(of, Statement::EveryUser(every) if every.is_query());
        let unit = self.cx.statements.iter().take(last + 1).rev();
        let has_all = unit.take(results.len()).any(is_of_all);
        if has_all && results.len() == 1 {
            return None;
        }
        let mut answer = render::stored(results);
        let fits = !has_all && self.may_store(answer.len());
        // A worker or an administrator returns rows about other users without naming them. Apply
        // erases a response by any `as_user` in its text, and a replay ignores the unknown field.
        let own = self.cx.call.caller.as_ref().map(|of| of.user.as_str());
        let is_unnamed = |of: &EncodedResult| of.as_user.as_deref() == own && has_text(of);
        if fits && results.iter().any(is_unnamed) && self.cx.role() > Role::User {
            let about = serde_json::json!({"as_user": ANYBODY});
            answer.push_str(&format!(",\"about\":{about}"));
        }
        Some(Idempotency {
            key,
            ordinal: u32::try_from(last).unwrap_or(u32::MAX),
            request_hash: self.request_hash(),
            answer: if fits { answer.into() } else { Bytes::new() },
        })
    }

    /// Returns true if a response of this size can be stored with its idempotency key.
    fn may_store(&self, bytes: usize) -> bool {
        let (service, Some(caller)) = (self.cx.service, &self.cx.call.caller) else {
            return false;
        };
        if bytes <= IDEMPOTENCY_ANSWER_FREE_BYTES || bytes > IDEMPOTENCY_ANSWER_MAX_BYTES {
            return bytes <= IDEMPOTENCY_ANSWER_MAX_BYTES;
        }
        let (view, now) = (
            service.consensus.local_view(),
            service.consensus.raft().now(),
        );
        let limit = service.catalog.max_bytes(&*view.state, &caller.user);
        match service.consensus.stored(limit) {
            Ok(None) => true,
            Ok(Some(max)) => (service.stored_answers).take(&caller.user, bytes, max, now.wall_time),
            Err(_) => false,
        }
    }

    /// Returns a hash that distinguishes requests with the same idempotency key.
    pub(super) fn request_hash(&self) -> Bytes {
        // The hash is stored, and is so fast that a password could be guessed from it.
        let mut hash = match self.cx.request.without_passwords(self.cx.statements) {
            Some(rest) => Sha256::new_with_prefix(rest),
            None => Sha256::new_with_prefix(self.cx.call.encoded_body()),
        };
        if let Some(uploads) = &self.cx.state.uploads {
            hash.update(uploads.content());
        }
        Bytes::from_owner(hash.finalize())
    }

    /// Returns the first response if this request was committed before.
    pub(super) fn replay(
        &self,
        view: &View,
        unit: &Unit<'_>,
    ) -> Result<Option<Vec<StatementResult>>> {
        let Some(key) = &self.cx.call.idempotency_key else {
            return Ok(None);
        };
        let service = self.cx.service;
        let ordinal = u32::try_from(unit.last()).unwrap_or(u32::MAX);
        let now = service.consensus.raft().now();
        let caller = self.cx.caller()?;
        let found = idempotency::lookup(&*view.state, &caller.user, key, ordinal, now);
        let Some(record) = service.consensus.stored(found)? else {
            return Ok(None);
        };
        service.accounts.check_own(&*view.state, caller, &record)?;
        match record.answer_to(&self.request_hash()) {
            Outcome::Replayed(replayed) => self.replayed(&replayed, unit).map(Some),
            _ => Err(key_reused()),
        }
    }

    /// Returns the stored results. If they were too large to be stored, each statement gets a
    /// result that says so.
    pub(super) fn replayed(
        &self,
        replayed: &Replayed,
        unit: &Unit<'_>,
    ) -> Result<Vec<StatementResult>> {
        let stored = String::from_utf8(replayed.answer.to_vec()).unwrap_or_default();
        let results = if stored.is_empty() {
            let answer = Answer::done("Already done; the result was too large to be stored");
            let result = render::result(&answer, "DONE", &self.cx.caller()?.user, self.cx.room)?;
            let mut results = vec![
                EncodedResult {
                    result_lost: true,
                    ..result
                };
                unit.statements.len()
            ];
            if let Some(last) = results.last_mut().filter(|_| self.cx.role() >= Role::Dba) {
                last.copied = sql::attempted(unit.statements, self.cx.state.namespace.as_slice());
            }
            results
        } else {
            let mut results = render::from_stored(&stored).map_err(types::Error::maybe_applied)?;
            let counts = replayed.reached.iter().copied().map(CommandResult::Reached);
            steps::fill_in(self.cx, unit.first, &Vec::from_iter(counts), &mut results)
                .map_err(types::Error::maybe_applied)?;
            results
        };
        self.with_receipt(results, replayed.index, &replayed.messages)
    }
}

/// Returns true if a result has notices, or cells that can hold text.
fn has_text(result: &EncodedResult) -> bool {
    use DataType::{Array, Bytes, File, Json, Text};
    let mut types = result.columns().iter().map(|of| of.data_type);
    let has_column = types.any(|of| matches!(of, Text | Json | Bytes | File | Array));
    (has_column && result.row_count > 0) || !result.notices.is_empty()
}
