//! Looks up accounts and checks what they may do. A refusal is never based on stale state.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use quick_cache::sync::Cache;
use raft::apply::idempotency::StoredAnswer;
use sql::Found;
use sql::permissions::NO_GROUPS;
use sql::{Catalog, Permissions};
use storage::Read;
use topics::fetch::Fetched;
use types::ids::Version;
use types::ids::{LogIndex, TableId};
use types::schema::{Role, Topic, User};
use types::{Error, ErrorCode, Result};

use crate::auth::{ended_logins, key_texts, providers, tokens};
use crate::capacity::reserve::Roles;
use crate::limits::CREDENTIAL_HASHES_MAX;
use crate::requests::call::{Call, Caller, Credentials, key_reused};
use crate::requests::operation::Access;
use crate::state::consensus::{Consensus, View};

/// Looks up the accounts of callers. Clones are cheap.
#[derive(Clone)]
pub struct Accounts {
    consensus: Consensus,
    catalog: Catalog,
    /// The [`tokens::credentials`] of accounts, by the keys and versions of their records.
    hashes: Arc<Cache<(Bytes, Version), u64>>,
}

/// The messages of a topic that a consumer may see.
pub enum Visible {
    /// All messages.
    All,
    /// The messages of all owners, except those of tables with row security.
    AllOwners(Arc<User>),
    /// The rows of this user and rows without an owner, except those of tables with row security.
    Own(Arc<User>),
}

/// Tests the messages of one snapshot for a consumer.
pub struct MessageFilter<'a> {
    visible: &'a Visible,
    state: &'a dyn Read,
    catalog: &'a Catalog,
    /// For each table so far, true if the consumer may get its messages.
    tables: BTreeMap<TableId, bool>,
}

impl MessageFilter<'_> {
    /// Returns true if the consumer may see the message.
    pub fn includes(&mut self, fetched: &Fetched) -> storage::Result<bool> {
        let (Visible::AllOwners(user) | Visible::Own(user)) = self.visible else {
            return Ok(true);
        };
        let message = fetched.message()?;
        if matches!(self.visible, Visible::Own(_)) && !message.user.is_empty() {
            // An older message may belong to an earlier user of the same name.
            let is_later = || message.written_at().is_ok_and(|at| at >= user.created_at);
            if message.user != user.name || !is_later() {
                return Ok(false);
            }
        }
        if let Some(known) = self.tables.get(&message.table_id) {
            return Ok(*known);
        }
        let permissions = Permissions::of_user(self.state, self.catalog, &user.name, user.role);
        let is_allowed = permissions.consumes_table(message.table_id)?;
        self.tables.insert(message.table_id, is_allowed);
        Ok(is_allowed)
    }
}

impl Accounts {
    /// Creates a service that reads accounts from `catalog`.
    pub fn new(consensus: Consensus, catalog: Catalog) -> Accounts {
        let hashes = Arc::new(Cache::new(CREDENTIAL_HASHES_MAX));
        Accounts {
            consensus,
            catalog,
            hashes,
        }
    }

    /// Returns the role of a name in this node's state. It is `user` for a name without an account,
    /// such as that of an identity provider, and if the state cannot be read.
    pub fn role(&self, user: &str) -> Role {
        let found = self.catalog.user(&*self.consensus.local_view().state, user);
        let found = self.consensus.stored(found).ok().flatten();
        found.map_or(Role::User, |found| found.record.role)
    }

    /// Returns [`Accounts::role`] for the limits that have a reserve.
    pub fn roles(&self) -> Roles {
        let accounts = self.clone();
        Roles::new(move |user| accounts.role(user))
    }

    /// Checks that the caller may call the operation. Returns the account if the operation requires
    /// a role.
    ///
    /// # Errors
    /// FORBIDDEN, TOKEN_EXPIRED, and the errors of [`Call::caller`].
    pub async fn check(&self, call: &Call) -> Result<Option<Arc<User>>> {
        match call.operation.access {
            Access::Anyone | Access::AnyLogin => Ok(None),
            Access::RefreshToken | Access::AnyUser => call.caller().map(|_| None),
            Access::Consumer => {
                let account = self.consumer(call.caller()?, None, false, call.deadline.at());
                account.await.map(Some)
            }
            Access::Role(least, to) => {
                let account = self.require(call.caller()?, least, to, call.deadline.at());
                account.await.map(Some)
            }
        }
    }

    /// Returns the caller's account in this state. Returns TOKEN_EXPIRED if there is none, if the
    /// login has ended, or if the password or the role has changed since the token was issued;
    /// clients then log in again. Returns INVALID_CREDENTIALS if the user is locked out.
    pub fn account(&self, state: &dyn Read, caller: &Caller) -> Result<Result<Arc<User>>> {
        if self.is_locked_out(state, &caller.user)? {
            return Ok(Err(locked_out()));
        }
        let found = self
            .consensus
            .stored(self.catalog.user(state, &caller.user))?;
        if caller.credentials == Some(providers::CREDENTIALS) {
            let message = "a local account has the name of this token's subject";
            let subject = found.is_none().then(|| subject(&caller.user));
            return Ok(subject.ok_or_else(|| tokens::invalid(message)));
        }
        let Some(found) = found else {
            let message = "the user of this token does not exist";
            return Ok(Err(Error::new(ErrorCode::TokenExpired, message)));
        };
        if self
            .consensus
            .stored(ended_logins::has_ended(state, caller))?
        {
            let message = "the login of this token has ended with a logout; log in again";
            return Ok(Err(Error::new(ErrorCode::TokenExpired, message)));
        }
        let of_password = self.hash_of_password(&found);
        let user = found.record;
        // Check the time of issue too. Otherwise a revoked token would become valid again when the
        // user gets the former role back.
        let is_current = |Credentials { hash, .. }| {
            let mut of_keys = user.api_keys.iter().map(key_texts::credentials);
            of_keys.any(|of_key| of_key == hash) || hash == of_password
        };
        let valid =
            caller.issued_at >= user.tokens_valid_from && caller.credentials.is_none_or(is_current);
        Ok(valid.then_some(user).ok_or_else(|| {
            let message = "the password or role has changed since the token was issued, or its \
                           API key was revoked; log in again";
            Error::new(ErrorCode::TokenExpired, message)
        }))
    }

    /// Returns the [`tokens::credentials`] of an account, which are hashed once for each version.
    fn hash_of_password(&self, account: &Found<User>) -> u64 {
        let hash = || tokens::credentials(&account.record);
        // The version of an uncommitted record is not unique.
        if account.version.index == sql::PROVISIONAL_INDEX {
            return hash();
        }
        let key = (account.key.clone(), account.version);
        self.hashes.get(&key).unwrap_or_else(|| {
            let hash = hash();
            self.hashes.insert(key, hash);
            hash
        })
    }

    /// Returns true if ALTER USER … NOLOGIN has locked the name out in this state.
    pub fn is_locked_out(&self, state: &dyn Read, user: &str) -> Result<bool> {
        let settings = self.catalog.user_settings(state, user);
        Ok(self.consensus.stored(settings)?.is_locked_out)
    }

    /// Waits until the user is locked out in the state of this node, and returns the error that
    /// ends a connection or a wait. Check the account first, so that this state is not stale.
    pub async fn until_locked_out(&self, user: &str) -> Error {
        let key = storage::keys::catalog::user_settings(user);
        let watch = self.consensus.raft().key_watch(vec![key]);
        loop {
            let is_locked_out = self.is_locked_out(&*self.consensus.local_view().state, user);
            match is_locked_out {
                Ok(false) => watch.changed().await,
                Ok(true) => return locked_out(),
                Err(error) => return error,
            }
        }
    }

    /// Checks that a stored idempotency record belongs to this account. Returns INVALID_INPUT if
    /// the record is older than the account, because it then belongs to an earlier user of the same
    /// name.
    pub fn check_own(
        &self,
        state: &dyn Read,
        caller: &Caller,
        stored: &StoredAnswer,
    ) -> Result<()> {
        let account = self.account(state, caller)??;
        if stored.wall_time < account.created_at {
            return Err(key_reused());
        }
        Ok(())
    }

    /// Returns the caller's current account and the log index at which it was read. Use this before
    /// giving out something that a lagging node must not give out, such as a new token.
    pub async fn current(
        &self,
        caller: &Caller,
        deadline: Instant,
    ) -> Result<(Arc<User>, LogIndex)> {
        let view = self.consensus.linearizable_view(deadline).await?;
        let user = self.account(&*view.state, caller)??;
        Ok((user, view.index))
    }

    /// Returns the caller's account if it may consume from the topic with this name, or from some
    /// topic if there is no name. `in_group` is true if it uses a group. Returns FORBIDDEN
    /// otherwise.
    pub async fn consumer(
        &self,
        caller: &Caller,
        topic: Option<&str>,
        in_group: bool,
        deadline: Instant,
    ) -> Result<Arc<User>> {
        let check = |view: &View| -> Result<Result<Arc<User>>> {
            let user = match self.account(&*view.state, caller)? {
                Ok(user) => user,
                refused => return Ok(refused),
            };
            let refusal = self
                .consensus
                .stored(self.refusal(view, &user, topic, in_group))?;
            Ok(refusal.map_or(Ok(user), Err))
        };
        if let Ok(user) = check(&self.consensus.local_view())? {
            return Ok(user);
        }
        check(&self.consensus.linearizable_view(deadline).await?)?
    }

    /// Returns the error for a user who may not consume.
    fn refusal(
        &self,
        view: &View,
        user: &User,
        topic: Option<&str>,
        in_group: bool,
    ) -> storage::Result<Option<Error>> {
        let state = &*view.state;
        let permissions = Permissions::of_user(state, &self.catalog, &user.name, user.role);
        let Some(topic) = topic else {
            return Ok((!permissions.may_consume_some()?).then(no_consumer));
        };
        Ok(match self.catalog.topic_qualified(state, topic)? {
            Some(topic) if !permissions.may_consume(&topic.record)? => Some(no_consumer()),
            Some(topic) => {
                (in_group && !permissions.may_use_groups(&topic.record)?).then(no_groups)
            }
            // Only roles that may know all topics learn that this one does not exist. Other users
            // get the same error as for a topic that they may not consume.
            None => (user.role < Role::Service).then(no_consumer),
        })
    }

    /// Returns the messages of a topic that the caller may see in this state, or FORBIDDEN or
    /// TOKEN_EXPIRED. Use the state that has the messages, so that none is newer than a REVOKE.
    pub fn visible(&self, view: &View, caller: &Caller, topic: &Topic) -> Result<Result<Visible>> {
        let user = match self.account(&*view.state, caller)? {
            Ok(user) => user,
            Err(refused) => return Ok(Err(refused)),
        };
        if user.role >= Role::Service {
            return Ok(Ok(Visible::All));
        }
        let permissions = Permissions::of_user(&*view.state, &self.catalog, &user.name, user.role);
        if self
            .consensus
            .stored(permissions.consumes_all_owners(topic))?
        {
            return Ok(Ok(Visible::AllOwners(user)));
        }
        let is_allowed = self.consensus.stored(permissions.may_consume(topic))?;
        Ok(is_allowed
            .then_some(Visible::Own(user))
            .ok_or_else(no_consumer))
    }

    /// Returns the test for the messages in `view`, the state for which `visible` was found.
    pub fn filter<'a>(&'a self, view: &'a View, visible: &'a Visible) -> MessageFilter<'a> {
        MessageFilter {
            visible,
            state: &*view.state,
            catalog: &self.catalog,
            tables: BTreeMap::new(),
        }
    }

    /// Returns the caller's account if its role is at least `least`, and FORBIDDEN otherwise.
    pub async fn require(
        &self,
        caller: &Caller,
        least: Role,
        to: &str,
        deadline: Instant,
    ) -> Result<Arc<User>> {
        let check = |view: &View| -> Result<Result<Arc<User>>> {
            let user = self.account(&*view.state, caller)?;
            Ok(user.and_then(|user| at_least(user.role, least, to).map(|()| user)))
        };
        if let Ok(user) = check(&self.consensus.local_view())? {
            return Ok(user);
        }
        check(&self.consensus.linearizable_view(deadline).await?)?
    }
}

/// Returns the user for the subject of an identity provider, who has no account.
fn subject(name: &str) -> Arc<User> {
    Arc::new(User {
        name: name.to_owned(),
        role: Role::User,
        email: None,
        password_hash: String::new(),
        scram: None,
        tokens_valid_from: 0,
        api_keys: Vec::new(),
        created_at: 0,
        updated_at: 0,
    })
}

/// Returns INVALID_CREDENTIALS for a user who is locked out. Unlike TOKEN_EXPIRED, it does not make
/// clients log in again.
pub fn locked_out() -> Error {
    tokens::invalid("an administrator has locked this user out")
}

/// Returns FORBIDDEN for a consumer who may not use the groups of a topic.
pub fn no_groups() -> Error {
    Error::new(ErrorCode::Forbidden, NO_GROUPS)
}

fn no_consumer() -> Error {
    let message = "permission denied: consuming from a topic requires role service, or the \
                   privilege CONSUME on the topic";
    Error::new(ErrorCode::Forbidden, message)
}

fn at_least(role: Role, least: Role, to: &str) -> Result<()> {
    if role >= least {
        return Ok(());
    }
    let (have, need) = (role.as_str(), least.as_str());
    Err(Error::new(
        ErrorCode::Forbidden,
        format!("permission denied: role {have} cannot {to}, because that requires role {need}"),
    ))
}
