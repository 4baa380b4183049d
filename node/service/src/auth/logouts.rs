//! Serves a logout, which writes the records of [`super::ended_logins`].

use api::auth::LogoutResponse;
use bytes::Bytes;
use raft::ProposeError;
use types::command::{CommandKind, Envelope, RequireVersion};
use types::ids::LogIndex;
use types::outcome::Outcome;
use types::{ErrorCode, Feature};

use super::AuthService;
use super::ended_logins::plan;
use crate::requests::call::{Call, CallFailure, Caller, Reply};
use crate::requests::handler::HandlerResult;
use crate::state::consensus::no_leader;

impl AuthService {
    /// Ends the caller's login. The account is not checked, so that a logout can be repeated.
    pub(super) async fn logout(&self, call: &Call) -> HandlerResult<LogoutResponse> {
        let caller = call.caller.as_ref();
        let (message, index) = match caller.and_then(|caller| caller.login().zip(Some(caller))) {
            Some((login, caller)) => ("Logged out", self.end(login, caller, call).await?),
            None => (
                "No login has ended, because the request has no token of a login",
                0,
            ),
        };
        let message = message.into();
        Ok(Reply::json(&LogoutResponse { message }, index)?)
    }

    /// Returns a log index at which the login has ended.
    async fn end(&self, login: u64, caller: &Caller, call: &Call) -> Result<LogIndex, CallFailure> {
        // Check this before the call is forwarded, because an older leader would report success.
        let needs = Feature::Logouts.version();
        let have = self.consensus.raft().common_apply_version();
        let have = have.ok_or_else(no_leader)?;
        if have < needs {
            let too_old = ProposeError::NotAllCanApply { needs, have };
            self.consensus.outcome(Err(too_old))?;
        }
        let (view, term) = self.consensus.planning_view_for(call).await?;
        let write = plan(&*view.state, login, caller.issued_at, self.unix_seconds());
        let Some(write) = self.consensus.stored(write)? else {
            return Ok(view.index);
        };
        // The envelope has no actor, so that no limit of the user can refuse it.
        let envelope = Envelope {
            request_id: Bytes::copy_from_slice(&call.request),
            term,
            commands: vec![
                CommandKind::RequireVersion(RequireVersion {
                    apply_version: needs,
                })
                .into(),
                CommandKind::Write(write).into(),
            ],
            ..Envelope::default()
        };
        match self.consensus.propose(envelope, call.deadline.at()).await? {
            (index, Outcome::Applied(_)) => Ok(index),
            (_, outcome) => Err(CallFailure::new(
                ErrorCode::InternalError,
                format!("unexpected outcome of a logout: {outcome:?}"),
            )),
        }
    }
}
