//! Finds the user of a credential: one of the cluster's tokens, an API key, or the token of an
//! identity provider.

use std::net::IpAddr;
use std::time::Instant;

use types::schema::Role;
use types::{ErrorCode, Result};

use super::AuthService;
use super::key_texts::KeyText;
use super::tokens::{TokenType, invalid};
use crate::requests::call::Caller;
use crate::state::consensus::View;

impl AuthService {
    /// Returns the user that a token belongs to, or none if finding that out may take long. Does
    /// not check that the user still exists: [`crate::auth::access::Accounts`] does that when it
    /// looks up the account.
    pub fn known_caller(
        &self,
        token: &str,
        token_type: TokenType,
        ip: IpAddr,
    ) -> Option<Result<Caller>> {
        let is_access = token_type == TokenType::Access;
        let caller = match KeyText::parse(token).filter(|_| is_access) {
            // This node may not have applied the creation of the key yet.
            Some(key) => Ok(self.key_caller(&self.consensus.local_view(), &key).ok()?),
            None => {
                let now = self.unix_seconds();
                match self.tokens.get()?.check(token, token_type, now) {
                    Err(error) if is_access && error.code == ErrorCode::InvalidCredentials => {
                        match self.providers.of_token(token) {
                            Some(provider) => provider.known_caller(token, now)?,
                            None => {
                                self.providers.log_unknown(token);
                                Err(error)
                            }
                        }
                    }
                    claims => claims.map(Caller::from),
                }
            }
        };
        Some(caller.map(|caller| caller.at(ip)))
    }

    /// Like [`AuthService::known_caller`], but waits for the cluster or an identity provider.
    pub async fn caller(
        &self,
        token: &str,
        token_type: TokenType,
        ip: IpAddr,
        deadline: Instant,
    ) -> Result<Caller> {
        self.tokens(deadline).await?;
        if let Some(known) = self.known_caller(token, token_type, ip) {
            return known;
        }
        let caller = match (KeyText::parse(token), self.providers.of_token(token)) {
            (Some(key), _) => {
                self.key_caller(&self.consensus.linearizable_view(deadline).await?, &key)
            }
            (None, Some(provider)) => provider.caller(token, self.unix_seconds(), deadline).await,
            (None, None) => Err(invalid("the token is not valid")),
        };
        caller.map(|caller| caller.at(ip))
    }

    /// Same as [`AuthService::caller`] for an access token, but also accepts refresh tokens, and
    /// the expired tokens of a login.
    pub async fn caller_of_logout(
        &self,
        token: &str,
        ip: IpAddr,
        deadline: Instant,
    ) -> Result<Caller> {
        match self.tokens(deadline).await?.of_login(token) {
            Some(claims) => Ok(Caller::from(claims).at(ip)),
            None => self.caller(token, TokenType::Access, ip, deadline).await,
        }
    }

    /// Returns true if the token is valid, and its user may know the names of all topics.
    pub async fn knows_all_topics(&self, token: &str, ip: IpAddr, deadline: Instant) -> bool {
        let Ok(caller) = self.caller(token, TokenType::Access, ip, deadline).await else {
            return false;
        };
        let account = (self.accounts).require(&caller, Role::Service, "list topics", deadline);
        account.await.is_ok()
    }

    fn key_caller(&self, view: &View, key: &KeyText) -> Result<Caller> {
        let user = self.catalog.user(&*view.state, &key.user);
        let user = self.consensus.stored(user)?;
        let caller = user.and_then(|user| key.caller(&user.record));
        caller.ok_or_else(|| invalid("the API key is not valid, or was revoked"))
    }
}
