//! Puts the allow list in front of the parser.
//!
//! This check uses the state that the node has. `planning.rs` repeats it if a statement runs on a
//! state with another list, so a change of the list needs no further read index.

use std::sync::Arc;
use std::time::{Duration, Instant};

use sql::allow_list::setting;
use sql::statement::UserStatements;
use storage::check::under;
use types::limits::SQL_INLINE_MAX_BYTES;
use types::schema::Role;
use types::{Error, Result};

use super::allow_list::{Applicant, Stage, check_limit};
use super::{BoundStatement, SqlService};
use crate::limits::{LISTED_DEADLINE_MAX_MS, LISTED_STATEMENTS_MAX};
use crate::requests::call::Call;
use crate::state::consensus::View;

impl SqlService {
    /// Returns the value of `user_statements` that binds a user on this node.
    pub(super) fn statements_of_user(&self, user: &str) -> Result<UserStatements> {
        if self.accounts.role(user) > Role::User {
            return Ok(UserStatements::Any);
        }
        let state = self.consensus.local_view().state;
        Ok(self.consensus.stored(setting(&*state))?.0)
    }

    /// Shortens the deadline of a call that the list binds.
    pub(crate) fn limit_deadline(&self, call: &mut Call) -> Result<()> {
        if self.statements_of_user(&call.caller()?.user)? == UserStatements::Listed {
            let latest = Instant::now() + Duration::from_millis(LISTED_DEADLINE_MAX_MS);
            call.deadline = call.deadline.at().min(latest).into();
        }
        Ok(())
    }

    /// Checks the number of statements in a message of a PostgreSQL client.
    ///
    /// # Errors
    /// PERMISSION_DENIED if the list binds the user, and they are too many.
    pub fn admit_count(&self, user: &str, count: usize) -> Result<()> {
        match check_limit(count, LISTED_STATEMENTS_MAX, "statements") {
            Err(error) if self.statements_of_user(user)? == UserStatements::Listed => Err(error),
            _ => Ok(()),
        }
    }

    /// Checks a statement of a PostgreSQL client. `is_of_session` is true if the session runs it by
    /// itself, so that no other check follows.
    ///
    /// # Errors
    /// PERMISSION_DENIED if the list binds the user, and lacks the statement.
    pub async fn admit_text(
        &self,
        text: &str,
        is_of_session: bool,
        user: &str,
        deadline: Instant,
    ) -> Result<()> {
        if self.statements_of_user(user)? == UserStatements::Any {
            return Ok(());
        }
        let stage = if is_of_session {
            Stage::Described
        } else {
            Stage::Text
        };
        let request = Arc::new(BoundStatement::of_text(text.to_owned()));
        self.admit(request, stage, user, deadline).await.map(drop)
    }

    /// Checks a request before it is parsed. The result belongs into its `RequestState`.
    pub(super) async fn admit(
        &self,
        request: Arc<BoundStatement>,
        stage: Stage,
        user: &str,
        deadline: Instant,
    ) -> Result<Arc<Applicant>> {
        let applicant = Arc::new(Applicant::new(request, stage));
        if self.statements_of_user(user)? == UserStatements::Any {
            return Ok(applicant);
        }
        let view = self.consensus.local_view();
        if Box::pin(self.admit_in(view, &applicant, user, deadline))
            .await
            .is_err()
        {
            // The entry or the account may be newer than this node's state.
            let view = Box::pin(self.consensus.linearizable_view(deadline)).await?;
            if self.accounts.role(user) == Role::User {
                let admitted = Box::pin(self.admit_in(view, &applicant, user, deadline)).await;
                admitted.inspect_err(|error| self.metrics.statement_failed(None, error.code))?;
            }
        }
        Ok(applicant)
    }

    /// Returns the refusal of a call, whose first attempt an earlier list may have admitted.
    pub(super) fn refusal_of_retry(&self, mut error: Error, call: &Call) -> Error {
        if let (Some(key), Some(caller)) = (&call.idempotency_key, &call.caller) {
            let mut prefix = storage::keys::topics::idempotency(&caller.user, key, 0);
            prefix.truncate(prefix.len() - size_of::<u32>());
            let state = self.consensus.local_view().state;
            error.maybe_applied |= under(&*state, &prefix).next().is_some();
        }
        error
    }

    async fn admit_in(
        &self,
        view: View,
        applicant: &Arc<Applicant>,
        user: &str,
        deadline: Instant,
    ) -> Result<()> {
        let (list, moved) = (Arc::clone(&self.planning.allow_list), Arc::clone(applicant));
        let (name, now) = (user.to_owned(), self.consensus.raft().now().wall_time);
        let check = async move {
            list.check(&*view.state, &moved, (name.as_str(), now))
                .map(drop)
        };
        self.checked(match applicant.sql_bytes() <= SQL_INLINE_MAX_BYTES {
            true => check.await,
            false => self.threads.run(user, deadline, check).await?,
        })
    }
}
