//! Tells the SQL service what the session has copied, so that it can refuse a DROP that would lose
//! values.

use service::sql::BoundStatement;
use sql::Statement;
use types::copies::{COPY_STATEMENT_MAX_BYTES, Copied, CopyStatement};

use crate::limits::PG_ATTEMPTS_MAX;
use crate::session_state::SessionState;
use crate::statement::Sent;

/// Adds the copies that a statement needs. `may_commit` is true if it commits on its own.
pub fn send(state: &mut SessionState, sent: &Sent<'_>, may_commit: bool, to: &mut BoundStatement) {
    let migrates = |of: &Statement| of.may_define() || matches!(of, Statement::EveryUser(_));
    if sent.parsed.iter().any(migrates) {
        to.copies = [&state.attempts[..], &state.copies].concat();
        let new = || ulid::Ulid::generate().to_string();
        to.script = Some(state.script.get_or_insert_with(new).clone());
    } else if may_commit {
        // The session's own writes must not count as those of another client.
        let covering = state.copies.iter().filter(|of| of.covers > Some(0));
        to.copies.extend(covering.cloned());
    }
}

/// Remembers an EXECUTE AS whose copies the session has not received: it has failed, or its
/// transaction can still be rolled back.
pub fn note(state: &mut SessionState, sent: &Sent<'_>, has_params: bool, has_succeeded: bool) {
    let is_open = match sent.parsed.first() {
        Some(Statement::EveryUser(_)) => !has_succeeded || state.transaction.is_some(),
        // Those with parameters come from workers.
        Some(Statement::ExecuteAs(_)) if !has_params => !has_succeeded,
        _ => return,
    };
    let is_other = |of: &Copied| of.attempted().is_none_or(|of| of.text != sent.text);
    state.attempts.retain(is_other);
    if is_open && sent.text.len() <= COPY_STATEMENT_MAX_BYTES {
        if state.attempts.len() == PG_ATTEMPTS_MAX {
            state.attempts.remove(0);
        }
        let zone = &state.chosen.time_zone;
        state.attempts.push(Copied::attempt(CopyStatement {
            text: sent.text.to_owned(),
            namespace: Some(state.chosen.namespace().to_owned()),
            time_zone: (!zone.is_utc()).then(|| zone.name().to_owned()),
            ..CopyStatement::default()
        }));
    }
}
