//! Remembers the tables that the session has tried to update or copy, so that the SQL service can
//! refuse a DROP that would lose values.

use pgwire::error::{PgWireError, PgWireResult};
use service::sql::BoundStatement;
use sql::Statement;
use sql::statement::SessionStatement;
use types::copies::remember;

use super::Session;
use crate::session_state::SessionState;
use crate::statement::Sent;

impl Session {
    /// Notes a statement of a message with several, which does not run if an earlier one fails.
    pub(super) async fn note_part(&self, text: &str, sent: Option<&Sent<'_>>) {
        let mut state = self.state.lock().await;
        let attempts = match sent {
            Some(sent) => sql::attempted(&sent.parsed, &path(&state)),
            None => sql::attempted_by_words(text, &path(&state)),
        };
        remember(&mut state.copies_of_message, &attempts);
    }

    /// Remembers all statements of a message if it has failed.
    pub async fn note_end_of_message(&self, has_failed: bool) {
        let mut state = self.state.lock().await;
        let attempts = std::mem::take(&mut state.copies_of_message);
        if has_failed {
            remember(&mut state.copies, &attempts);
        }
    }

    /// Remembers a text that could not be split into statements.
    pub async fn note_unsplit(&self, text: &str) {
        let mut state = self.state.lock().await;
        let attempts = sql::attempted_by_words(text, &path(&state));
        remember(&mut state.copies, &attempts);
    }

    /// Marks the start or the end of COPY TO, see [`sql::query::COPY_TO`].
    pub async fn set_exporting(&self, is_exporting: bool) {
        self.state.lock().await.is_exporting = is_exporting;
    }
}

/// Adds the records that a statement needs.
pub fn send(state: &SessionState, sent: &Sent<'_>, to: &mut BoundStatement) {
    let migrates = |of: &Statement| of.may_define() || matches!(of, Statement::EveryUser(_));
    to.is_migration = sent.parsed.iter().any(migrates);
    if to.is_migration {
        to.copies.clone_from(&state.copies);
    } else if !sent.is_query() {
        // The session's own writes must not count as those of another client.
        let complete = state.copies.iter().filter(|of| of.covered().is_some());
        to.copies.extend(complete.cloned());
    }
}

/// Remembers a statement that has failed.
pub fn note_failed(state: &mut SessionState, sent: &Sent<'_>) {
    let attempts = match sent.of_session() {
        // PREPARE keeps its statement as a text.
        Some(SessionStatement::Prepare(_)) => sql::attempted_by_words(sent.text, &path(state)),
        _ => sql::attempted(&sent.parsed, &path(state)),
    };
    remember(&mut state.copies, &attempts);
}

/// Remembers a text that could not be parsed, and fails. A failed transaction is reported instead
/// of the parser's error.
pub fn refuse_text<T>(state: &mut SessionState, text: &str, error: PgWireError) -> PgWireResult<T> {
    let attempts = sql::attempted_by_words(text, &path(state));
    remember(&mut state.copies, &attempts);
    state.check(None).and(Err(error))
}

fn path(state: &SessionState) -> Vec<String> {
    match state.chosen.schemas.is_empty() {
        true => vec![state.chosen.namespace().to_owned()],
        false => state.chosen.schemas.clone(),
    }
}
