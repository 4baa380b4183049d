//! SCRAM logins of clients that have sent their name, but not yet proved their password.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;

use types::Result;
use types::ids::LogIndex;
use types::schema::User;

use super::passwords::Asker;
use super::scram::Verifier;
use super::tokens::credentials;
use super::{AuthService, issue_time};
use crate::requests::call::{Caller, Credentials};

/// The data with which a client proves its password, and the server checks the proof.
pub struct Challenge {
    /// The verifier of the password.
    pub verifier: Verifier,
    /// The account that the client claims to have.
    pub claim: Claim,
}

/// The account that a client claims to have.
pub struct Claim {
    /// None if there is no such account, or if it has no password or is locked out.
    user: Option<Arc<User>>,
    /// Time at which the login began, in seconds since 1970. A later change of the password ends
    /// the client's session.
    began: i64,
    /// Log index at which the account was read.
    pub index: LogIndex,
}

impl Claim {
    /// Returns the client as a caller. Call this only after a correct proof. Returns none if there
    /// is no such account.
    pub fn caller(&self, client: IpAddr) -> Option<Caller> {
        let user = self.user.as_ref()?;
        Some(Caller {
            user: user.name.clone().into(),
            issued_at: issue_time(user, self.began),
            credentials: Some(Credentials::without_login(credentials(user))),
            expires_at: None,
            ip: Some(client),
            claims: None,
        })
    }
}

impl AuthService {
    /// Returns the challenge for a client with this name, whether or not there is such a user.
    /// Returns none if the client has to send its password, because SCRAM is off or the user's
    /// record has no verifier.
    pub async fn challenge(&self, name: &str, deadline: Instant) -> Result<Option<Challenge>> {
        if !self.has_scram {
            return Ok(None);
        }
        let began = self.unix_seconds();
        let tokens = self.tokens(deadline).await?;
        // A lagging node could accept a password that has been changed.
        let view = self.consensus.linearizable_view(deadline).await?;
        let found = self
            .consensus
            .stored(self.catalog.user(&*view.state, name))?;
        let user = found.map(|found| found.record);
        let user = user.filter(|user| !user.password_hash.is_empty());
        let of_nobody = || Verifier::of_nobody(tokens.key(), name);
        let mut verifier = match &user {
            Some(user) => user.scram.as_ref().and_then(Verifier::parse),
            None => Some(of_nobody()),
        };
        let is_locked_out = self.accounts.is_locked_out(&*view.state, name)?;
        if is_locked_out {
            // The client gets the usual salt, but the right password fails like any other.
            verifier = verifier.map(|own| Verifier {
                salt: own.salt,
                iterations: own.iterations,
                ..of_nobody()
            });
        }
        let user = user.filter(|_| !is_locked_out);
        let index = view.index;
        let claim = Claim { user, began, index };
        Ok(verifier.map(|verifier| Challenge { verifier, claim }))
    }

    /// Runs `check`, which checks a client's proof and returns an error if it is wrong. This check
    /// counts toward the limits on password checks.
    ///
    /// # Errors
    /// RATE_LIMIT_EXCEEDED and DEADLINE_EXCEEDED, in the outer result.
    pub async fn check_proof<T, E>(
        &self,
        client: IpAddr,
        deadline: Instant,
        check: impl FnOnce() -> Result<T, E>,
    ) -> Result<Result<T, E>> {
        let asker = Asker::at(Some(client));
        self.passwords.prove(asker, deadline, check).await
    }
}
