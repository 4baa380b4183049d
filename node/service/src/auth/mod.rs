//! Accounts and tokens: login, refresh, logout, the caller's own account, and the first set-up.

pub mod access;
pub mod api_keys;
mod callers;
pub mod challenge;
pub mod documents;
pub mod ended_logins;
pub mod founding;
mod hs256;
pub mod key_texts;
mod logouts;
mod operations;
pub mod passwords;
pub mod providers;
mod public_keys;
pub mod scram;
pub mod tokens;

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use api::auth as body;
use api::headers::Consistency;
use bytes::Bytes;
use sql::{Catalog, Found};
use storage::keys;
use types::cell::timestamp_text;
use types::command::{Change, Command, CommandKind, Envelope, Expectation, Write};
use types::ids::{LogIndex, Term};
use types::limits::NAME_MAX_BYTES;
use types::outcome::{Outcome, Rejection};
use types::schema::{Role, User};
use types::{Error, ErrorCode, Result};

use self::access::Accounts;
use self::founding::ROOT;
use self::passwords::{Asker, Hashes, PasswordWork};
use self::providers::Providers;
use self::tokens::{FileAddress, TokenType, Tokens, invalid};
use crate::requests::call::{Call, CallFailure, Reply};
use crate::requests::handler::HandlerResult;
use crate::state::consensus::{Consensus, View};

pub use self::operations::{AuthStatus, FileTicket, Login, Logout, Me, Refresh, Setup, Ticket};

/// Time for which a login that accepts the local state first tries to reach a quorum.
const QUORUM_WAIT: Duration = Duration::from_secs(1);

/// Issues and checks tokens, and serves the operations under `/v1/api/auth`.
pub struct AuthService {
    consensus: Consensus,
    accounts: Accounts,
    catalog: Catalog,
    tokens: OnceLock<Tokens>,
    passwords: PasswordWork,
    /// False if SCRAM is off.
    has_scram: bool,
    providers: Providers,
}

impl AuthService {
    /// Creates a service that reads accounts from `catalog`. If `has_scram` is false, PostgreSQL
    /// clients have to send the password itself to log in.
    pub fn new(
        consensus: Consensus,
        accounts: Accounts,
        catalog: Catalog,
        passwords: PasswordWork,
        has_scram: bool,
        providers: Providers,
    ) -> AuthService {
        AuthService {
            consensus,
            accounts,
            catalog,
            tokens: OnceLock::new(),
            passwords,
            has_scram,
            providers,
        }
    }

    /// Returns the cluster's time in seconds since 1970. Tokens are issued and checked by this
    /// time, so that they work on a node whose own clock is wrong.
    fn unix_seconds(&self) -> i64 {
        self.consensus.raft().now().wall_time.div_euclid(1_000_000)
    }

    /// Returns the issuer of this cluster's tokens. Its key is in the cluster record, which is the
    /// first entry of the log.
    async fn tokens(&self, deadline: Instant) -> Result<&Tokens> {
        if let Some(tokens) = self.tokens.get() {
            return Ok(tokens);
        }
        let mut view = self.consensus.local_view();
        let mut record = self.consensus.checked(founding::cluster(&*view.state))?;
        if record.is_none() {
            view = self.consensus.linearizable_view(deadline).await?;
            record = self.consensus.checked(founding::cluster(&*view.state))?;
        }
        let record = record.ok_or_else(|| {
            Error::new(
                ErrorCode::ClusterUnavailable,
                "the cluster is still starting",
            )
        })?;
        Ok(self.tokens.get_or_init(|| Tokens::new(&record.token_key)))
    }

    /// Checks the password and issues tokens. Reads the account from a linearizable snapshot,
    /// because a lagging node could accept a password that has been changed.
    ///
    /// With local consistency, a node without a quorum uses its own state. The tokens name the
    /// password that was checked, so they are not valid in any state in which it has changed.
    async fn login(
        &self,
        request: &body::LoginRequest,
        call: &Call,
    ) -> Result<Reply<body::LoginResponse>> {
        let began = self.unix_seconds();
        // A node that has no accounts yet can only wait.
        let local = self.consensus.local_view();
        let is_local = call.consistency == Consistency::Local && self.root(&local)?.is_some();
        let deadline = match is_local {
            true => call.deadline.at().min(Instant::now() + QUORUM_WAIT),
            false => call.deadline.at(),
        };
        let (view, refusal) = match self.consensus.linearizable_view(deadline).await {
            Ok(view) => (view, invalid("wrong user or password")),
            Err(_) if is_local => {
                let message = "wrong user or password as far as this node knows; it cannot reach \
                               a quorum to confirm that";
                let refusal = Error::new(ErrorCode::ClusterUnavailable, message);
                (local, refusal)
            }
            Err(error) => return Err(error),
        };
        let user = self.verified(&view, request, call).await?.ok_or(refusal)?;
        self.signed_in(&user, rand::random(), began, view.index, call.deadline.at())
            .await
    }

    /// Returns the account if the password is correct. The check takes equally long if there is no
    /// such account, or if it is locked out.
    async fn verified(
        &self,
        view: &View,
        request: &body::LoginRequest,
        call: &Call,
    ) -> Result<Option<Arc<User>>> {
        let found = self
            .consensus
            .stored(self.catalog.user(&*view.state, &request.user))?;
        let is_locked_out = self.accounts.is_locked_out(&*view.state, &request.user)?;
        let user = found.map(|found| found.record).filter(|_| !is_locked_out);
        let hash = user
            .as_ref()
            .map_or("", |user| &user.password_hash)
            .to_owned();
        let password = request.password.clone();
        let verify = move || passwords::verify(&password, &hash);
        let right = self
            .passwords
            .run(Asker::at(call.client), call.deadline.at(), verify)
            .await?;
        Ok(user.filter(|_| right))
    }

    /// Issues new tokens of a login. `began` is the time at which the request began, before the
    /// account was read, so that a password change in between invalidates the tokens.
    async fn signed_in(
        &self,
        user: &User,
        login: u64,
        began: i64,
        index: LogIndex,
        deadline: Instant,
    ) -> Result<Reply<body::LoginResponse>> {
        let tokens = self.tokens(deadline).await?;
        let now = issue_time(user, began);
        let (access_token, expires) = tokens.issue(user, login, TokenType::Access, now)?;
        let (refresh, refresh_expires) = tokens.issue(user, login, TokenType::Refresh, now)?;
        let body = body::LoginResponse {
            user: user_info(user),
            admin_ui_access: user.role >= Role::Dba,
            expires_at: timestamp_text(expires * 1_000_000),
            access_token,
            refresh_token: Some(refresh),
            refresh_expires_at: Some(timestamp_text(refresh_expires * 1_000_000)),
        };
        Reply::json(&body, index)
    }

    /// Issues new tokens. The HTTP server has already checked the refresh token.
    async fn refresh(&self, call: &Call) -> Result<Reply<body::LoginResponse>> {
        let began = self.unix_seconds();
        let caller = call.caller()?;
        let (user, index) = self.accounts.current(caller, call.deadline.at()).await?;
        let login = caller.login().unwrap_or_else(rand::random);
        self.signed_in(&user, login, began, index, call.deadline.at())
            .await
    }

    /// Issues a ticket for a file, or for streams if there is none.
    async fn ticket(
        &self,
        call: &Call,
        file: Option<FileAddress>,
    ) -> Result<Reply<body::TicketResponse>> {
        let (caller, to) = (call.caller()?, "get a ticket");
        let account = self
            .accounts
            .require(caller, Role::User, to, call.deadline.at());
        let role = account.await?.role;
        let tokens = self.tokens(call.deadline.at()).await?;
        let (ticket, expires) = tokens.ticket(caller, role, file, self.unix_seconds())?;
        let expires_at = timestamp_text(expires * 1_000_000);
        Reply::json(&body::TicketResponse { ticket, expires_at }, 0)
    }

    async fn me(&self, call: &Call) -> Result<Reply<body::MeResponse>> {
        let caller = call.caller()?;
        let (user, index) = match call.consistency {
            Consistency::Linearizable => self.accounts.current(caller, call.deadline.at()).await?,
            Consistency::Local => {
                let to = "have an account";
                let user = self
                    .accounts
                    .require(caller, Role::User, to, call.deadline.at());
                (user.await?, 0)
            }
        };
        let user = user_info(&user);
        Reply::json(&body::MeResponse { user }, index)
    }

    async fn status(&self, call: &Call) -> Result<Reply<body::AuthStatusResponse>> {
        let view = self.consensus.linearizable_view(call.deadline.at()).await?;
        let needs_setup = self
            .root(&view)?
            .is_some_and(|root| root.password_hash.is_empty());
        let message = match needs_setup {
            true => "root has no password yet: POST /v1/api/auth/setup",
            false => "the server is set up",
        };
        Reply::json(
            &body::AuthStatusResponse {
                needs_setup,
                message: message.into(),
            },
            view.index,
        )
    }

    fn root(&self, view: &View) -> Result<Option<Arc<User>>> {
        let found = self
            .consensus
            .stored(self.catalog.user(&*view.state, ROOT))?;
        Ok(found.map(|found| found.record))
    }

    /// Returns the account `root` and the term to propose in, or CONFLICT if `root` has a password.
    async fn root_without_password(&self, call: &Call) -> Result<(Found<User>, Term), CallFailure> {
        let (view, term) = self.consensus.planning_view_for(call).await?;
        let found = self
            .consensus
            .stored(self.catalog.user(&*view.state, ROOT))?;
        match found.filter(|root| root.record.password_hash.is_empty()) {
            Some(root) => Ok((root, term)),
            None => {
                self.consensus.linearizable_view(call.deadline.at()).await?;
                Err(set_up_already())
            }
        }
    }

    /// Sets the password of `root`, and creates a user with role dba. Returns CONFLICT if the
    /// server has been set up before.
    async fn setup(
        &self,
        request: body::SetupRequest,
        call: &Call,
    ) -> HandlerResult<body::SetupResponse> {
        if !(1..=NAME_MAX_BYTES).contains(&request.user.len()) || request.user == ROOT {
            let message = format!("user must have 1 to {NAME_MAX_BYTES} bytes and not be root");
            return Err(CallFailure::new(ErrorCode::InvalidInput, message));
        }
        // Check this before hashing the passwords: hashing is slow, and clients without a token can
        // request it.
        self.root_without_password(call).await?;
        let (own, roots) = (request.password.clone(), request.root_password.clone());
        let has_scram = self.has_scram;
        let hash = move || {
            let own = Hashes::checked(&own, has_scram)?;
            Hashes::checked(&roots, has_scram).map(|roots| (own, roots))
        };
        let asker = Asker::at(call.client);
        let (own, roots) = self
            .passwords
            .run(asker, call.deadline.at(), hash)
            .await??;
        let (root, term) = self.root_without_password(call).await?;
        let now = self.consensus.raft().now().wall_time;
        let user = User {
            name: request.user.clone(),
            role: Role::Dba,
            email: request.email,
            password_hash: own.argon2id,
            scram: own.scram,
            tokens_valid_from: 0,
            api_keys: Vec::new(),
            created_at: now,
            updated_at: now,
        };
        let new_root = User {
            password_hash: roots.argon2id,
            scram: roots.scram,
            updated_at: now,
            ..(*root.record).clone()
        };
        let own_key = keys::catalog::user(&user.name);
        let envelope = Envelope {
            request_id: Bytes::copy_from_slice(&call.request),
            term,
            actor: ROOT.into(),
            expectations: vec![
                Expectation::version(root.key.clone(), root.version),
                Expectation::absent(own_key.clone()),
            ],
            commands: vec![write(vec![
                change(own_key.into(), &user)?,
                change(root.key.into(), &new_root)?,
            ])],
            ..Envelope::default()
        };
        match self.consensus.propose(envelope, call.deadline.at()).await? {
            (index, Outcome::Applied(_)) => {
                let message = "set up; log in to begin".into();
                let body = body::SetupResponse {
                    user: user_info(&user),
                    message,
                };
                Ok(Reply::json(&body, index)?)
            }
            (_, Outcome::Rejected(Rejection::Stale { .. })) => Err(set_up_already()),
            (_, outcome) => Err(CallFailure::new(
                ErrorCode::InternalError,
                format!("unexpected outcome of the set-up: {outcome:?}"),
            )),
        }
    }
}

fn set_up_already() -> CallFailure {
    CallFailure::new(ErrorCode::Conflict, "the server is already set up")
}

/// Returns the time of issue for a new token: `now`, or the time of the account's last change if
/// that is later. A token that is older than the change would be refused, and `now` can be earlier
/// because the clocks of the leaders differ.
fn issue_time(user: &User, now: i64) -> i64 {
    now.max(user.tokens_valid_from)
}

/// Returns the change that stores a catalog record under its key.
pub fn change<T: serde::Serialize>(key: Vec<u8>, record: &T) -> Result<Change> {
    let json = serde_json::to_vec(record).map_err(|e| {
        Error::new(
            ErrorCode::InternalError,
            format!("cannot serialize a record: {e}"),
        )
    })?;
    Ok(Change {
        key: key.into(),
        after: Some(Bytes::from(json)),
        event: None,
    })
}

/// Returns a command that makes these changes.
pub fn write(changes: Vec<Change>) -> Command {
    CommandKind::Write(Write {
        delete_ranges: Vec::new(),
        changes,
    })
    .into()
}

fn user_info(user: &User) -> body::UserInfo {
    body::UserInfo {
        id: user.name.clone(),
        role: user.role.as_str().into(),
        email: user.email.clone(),
        created_at: timestamp_text(user.created_at),
        updated_at: timestamp_text(user.updated_at),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_issued_by_a_slow_clock_is_valid_immediately() {
        let user = User {
            name: "alice".into(),
            role: Role::User,
            email: None,
            password_hash: String::new(),
            scram: None,
            tokens_valid_from: 1_000,
            api_keys: Vec::new(),
            created_at: 0,
            updated_at: 0,
        };
        assert_eq!(issue_time(&user, 998), 1_000);
        assert_eq!(issue_time(&user, 1_002), 1_002);
    }
}
