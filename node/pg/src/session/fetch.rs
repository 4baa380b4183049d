//! Runs the statements about cursors: DECLARE, FETCH, MOVE and CLOSE.

use pgwire::api::results::Tag;
use pgwire::error::PgWireResult;
use service::sql::Described;
use sql::Param;
use sql::statement::CursorStatement;
use types::{Error, ErrorCode, SqlState};

use super::super::results::Outcome;
use super::super::session_state::SessionState;
use super::super::statement::ChosenTypes;
use super::{Session, done, of};

impl Session {
    /// Runs a statement about cursors.
    pub(super) async fn run_cursor(
        &self,
        state: &mut SessionState,
        statement: &CursorStatement,
        params: Vec<Param>,
    ) -> PgWireResult<Outcome> {
        match statement.clone() {
            CursorStatement::Declare {
                name,
                is_binary,
                is_scrollable,
                is_holdable,
                query,
            } => {
                if state.transaction.is_none() && !is_holdable {
                    let message = "DECLARE CURSOR can only be used in transaction blocks";
                    return Err(of(SqlState::NoTransaction.invalid(message)));
                }
                let Outcome::Rows(mut rows, _) = self.execute_text(state, &query, params).await?
                else {
                    let message = "the query of the cursor has returned no rows";
                    return Err(of(Error::new(ErrorCode::InternalError, message)));
                };
                rows.is_binary = is_binary;
                let cursors = &mut state.cursors;
                let added = cursors.add(name, rows, is_scrollable, is_holdable, &self.memory);
                added.map_err(of)?;
                Ok(done("DECLARE CURSOR"))
            }
            CursorStatement::Fetch {
                name,
                movement,
                is_move,
            } => {
                state.cursors.rows(&name).map_err(of)?;
                if state.transaction.is_some() {
                    // Keep the transaction open: the leader rolls it back if it gets no statement
                    // for a while. A second BEGIN has no other effect, and fails if the transaction
                    // has ended.
                    let used = self.request(state, "BEGIN").await;
                    used.map_err(of)?;
                }
                let rows = state.cursors.fetch(&name, movement, &self.memory);
                let rows = rows.map_err(of)?;
                Ok(match is_move {
                    true => Outcome::Done(Tag::new("MOVE").with_rows(rows.count())),
                    false => Outcome::Rows(rows, "FETCH"),
                })
            }
            CursorStatement::Close(name) => {
                state.cursors.close(name.as_deref()).map_err(of)?;
                Ok(done(match name {
                    Some(_) => "CLOSE CURSOR",
                    None => "CLOSE CURSOR ALL",
                }))
            }
        }
    }

    /// Describes a statement about cursors. `params` are the types that the client has chosen for
    /// its parameters.
    pub(super) async fn describe_cursor(
        &self,
        state: &mut SessionState,
        statement: &CursorStatement,
        params: &ChosenTypes,
    ) -> PgWireResult<Described> {
        match statement.clone() {
            CursorStatement::Declare { query, .. } => {
                let described = self.describe_in(state, &query, params).await;
                // DECLARE has the parameters of its query, but returns no rows.
                Ok(Described {
                    columns: None,
                    ..described.map_err(of)?
                })
            }
            CursorStatement::Fetch {
                name,
                is_move: false,
                ..
            } => Ok(state.cursors.rows(&name).map_err(of)?.described()),
            CursorStatement::Fetch { .. } | CursorStatement::Close(_) => Ok(Described::default()),
        }
    }

    /// Describes the rows of a cursor for a message that names it as a portal. Returns none if
    /// there is no cursor of this name.
    pub async fn cursor(&self, name: &str) -> Option<Described> {
        let state = self.state.lock().await;
        let rows = state.cursors.rows(name).ok()?;
        Some(rows.described())
    }

    /// Closes the cursor that a message names as a portal, if there is one.
    pub async fn close_cursor(&self, name: &str) {
        // PostgreSQL ignores unknown names here, too.
        drop(self.state.lock().await.cursors.close(Some(name)));
    }
}
