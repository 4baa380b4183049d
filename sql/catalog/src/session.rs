//! The caller of a statement, and the services that the server provides to the planner.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use sql_syntax::names::QualifiedName;
pub use sql_syntax::param::Param;
use types::Result;
use types::copies::Copied;
use types::ids::WallTimeUs;
use types::schema::{Namespace, Role, ScramVerifier, Table};

use crate::catalog::Found;
use crate::locks::RowLocks;
use crate::rounds::{OwnersStep, Rounds};
use crate::sequences::SequenceSession;
use crate::temporary;
use crate::uploads::Uploads;
use crate::user_types::UserTypes;

/// The name in `search_path` that stands for the schema with the name of the user.
const USER_SCHEMA: &str = "$user";

/// The context in which a statement runs.
#[derive(Clone, Copy, Debug)]
pub struct Session<'a> {
    /// The user who logged in.
    pub user: &'a str,
    /// The role of that user.
    pub role: Role,
    /// The user whose rows the statement reads and writes: the target of EXECUTE AS USER, otherwise
    /// `user`.
    pub effective_user: &'a str,
    /// True in EXECUTE AS USER, also if the target is `user`.
    pub is_acting: bool,
    /// True in EXECUTE AS USER … WITHOUT POLICIES.
    pub ignores_policies: bool,
    /// True in EXECUTE AS EVERY USER, where only the rights of `user` count.
    pub is_for_all: bool,
    /// The verified claims of an identity provider's token, as JSON. `None` for other logins.
    pub claims: Option<&'a str>,
    /// The namespace for the unqualified names of new objects. Existing ones are looked up there
    /// first. `None` if none was selected.
    pub namespace: Option<&'a str>,
    /// The schemas of PostgreSQL's `search_path`, without duplicates. Some of them may not exist.
    /// `$user` stands for the one with the name of the user. Empty if the client has not chosen a
    /// path.
    pub search_path: &'a [String],
    /// The settings that the client has changed, such as `app.user`, for `current_setting`. `None`
    /// if there are none.
    pub settings: Option<&'a Arc<BTreeMap<String, String>>>,
    /// The time of the statement. NOW() returns it everywhere in the statement.
    pub now: WallTimeUs,
    /// IP address of the client, for the audit log.
    pub ip: Option<IpAddr>,
    /// The `traceparent` that the statement's messages get, or empty.
    pub traceparent: &'a str,
    /// The process id that PostgreSQL's clients know for their connection, or 0 for HTTP.
    pub backend_pid: i32,
    /// The sequences that the client's session uses. `None` if the session ends with the statement.
    pub sequences: Option<&'a Arc<SequenceSession>>,
    /// The files that the request contains. `None` if there are none.
    pub uploads: Option<&'a Arc<Uploads>>,
    /// The list to which the statement adds the rows that it locks. `None` if FOR UPDATE and FOR
    /// SHARE have no effect.
    pub locking: Option<&'a Arc<RowLocks>>,
    /// `None` if the statement cannot run in rounds.
    pub rounds: Option<&'a Rounds>,
    /// Set if a background job runs the statement, which is then EXECUTE AS EVERY USER.
    pub step: Option<OwnersStep>,
    /// The tables that the earlier statements of the session have tried to update or copy.
    pub copies: &'a [Copied],
    /// True in DO, where the parameters of a statement are variables, and not the client's.
    pub is_in_block: bool,
    /// The enum types that expressions can use. The planner sets this field.
    pub types: Option<&'a UserTypes>,
    /// The namespace with the temporary tables of the client's session, as it is in the latest
    /// state. `None` if the session has no temporary tables.
    pub temporary: Option<&'a Arc<Found<Namespace>>>,
}

impl<'a> Session<'a> {
    /// Returns a session of `user` that has no namespace, no settings and no connection.
    pub fn new(user: &'a str, role: Role, now: WallTimeUs) -> Session<'a> {
        Session {
            user,
            role,
            effective_user: user,
            is_acting: false,
            ignores_policies: false,
            is_for_all: false,
            claims: None,
            namespace: None,
            search_path: &[],
            now,
            ip: None,
            traceparent: "",
            sequences: None,
            uploads: None,
            backend_pid: 0,
            settings: None,
            locking: None,
            rounds: None,
            step: None,
            copies: &[],
            is_in_block: false,
            types: None,
            temporary: None,
        }
    }

    /// Returns the session in which the server does its own work on rows.
    pub fn of_server(now: WallTimeUs, types: &'a UserTypes) -> Session<'a> {
        Session {
            types: Some(types),
            ..Session::new("", Role::System, now)
        }
    }

    /// Returns the user who counts as the writer of the SHARED rows that the statement changes.
    pub fn writer(&self) -> &'a str {
        match self.is_acting {
            true => self.effective_user,
            false => self.user,
        }
    }

    /// Returns true if only the policies for SELECT bind a write to this table. A worker may write
    /// what its user cannot, but only among the rows which that user owns.
    pub fn writes_as_worker(&self, table: &Table) -> bool {
        self.role > Role::User && table.kind.has_owner()
    }

    /// Returns the namespaces in which unqualified names of existing objects are looked up, in
    /// order, without the one with the session's temporary tables.
    pub fn namespaces(&self) -> impl Iterator<Item = &'a str> + use<'a> {
        let (first, user) = (self.namespace, self.user);
        let path = self.search_path.iter().map(move |name| match &**name {
            USER_SCHEMA => user,
            name => name,
        });
        let others = path.filter(move |name| Some(*name) != first);
        first.into_iter().chain(others)
    }

    /// Returns the namespace in the name, or the session's current namespace, to which new objects
    /// belong.
    ///
    /// # Errors
    /// `INVALID_SQL` if there is neither, and `PERMISSION_DENIED` for the temporary tables of
    /// another session.
    pub fn namespace_of(&self, name: &'a QualifiedName) -> Result<&'a str> {
        let written = name.namespace.as_deref().or(self.namespace);
        let written = written.ok_or_else(|| name.no_namespace())?;
        temporary::resolve(written, self.temporary_namespace())
    }

    /// Returns the namespaces in which an existing table, view, index or sequence of this name is
    /// looked up, in order.
    ///
    /// # Errors
    /// Those of [`Session::namespace_of`]. If the session has a search path, a missing
    /// namespace is not an error, because the object is then just not found.
    pub fn path_of(&self, name: &'a QualifiedName) -> Result<temporary::SearchPath<'a>> {
        let (written, own) = (name.namespace.as_deref(), self.temporary_namespace());
        let path = temporary::search_path(written, self.namespaces(), own)?;
        match path.is_empty() {
            true => Err(name.no_namespace()),
            false => Ok(path),
        }
    }

    /// Returns the session with `namespace` as the only one for unqualified names.
    pub fn within(&self, namespace: &'a str) -> Session<'a> {
        Session {
            namespace: Some(namespace),
            search_path: &[],
            ..*self
        }
    }

    /// Returns the name of the namespace with the session's temporary tables.
    pub fn temporary_namespace(&self) -> Option<&'a str> {
        self.temporary.map(|found| found.record.name.as_str())
    }
}

/// Generates unique ids. The server implements this trait with random numbers, and tests use
/// counters.
pub trait Entropy: Send + Sync {
    /// Returns a ULID of 26 characters. Each id is greater than the ones before it, even within one
    /// millisecond.
    fn ulid(&self, now: WallTimeUs) -> String;
    /// Returns a UUID version 7. Like ULIDs, these ids ascend.
    fn uuid_v7(&self, now: WallTimeUs) -> [u8; 16];
    /// Returns a UUID version 4, which is random.
    fn uuid_v4(&self) -> [u8; 16];
    /// Returns a positive 63-bit number that grows with time.
    fn snowflake_id(&self, now: WallTimeUs) -> i64;
}

/// Hashes passwords. The server implements this trait with argon2id, which deliberately takes tens
/// of milliseconds.
pub trait PasswordHasher: Send + Sync {
    /// Returns the hash of a password in PHC string format.
    ///
    /// # Errors
    /// If the password cannot be hashed.
    fn hash(&self, password: &str) -> types::Result<String>;
    /// Returns true if `hash` was made from the password. Fails only if the server is too busy.
    fn verify(&self, password: &str, hash: &str) -> types::Result<bool>;
    /// Returns the SCRAM verifier of a password, or `None` if SCRAM is off. Fails only if the
    /// server is too busy.
    fn scram(&self, password: &str) -> types::Result<Option<ScramVerifier>>;
}

/// Services that the server provides to the planner.
#[derive(Clone)]
pub struct Inject {
    /// Generates ids.
    pub entropy: Arc<dyn Entropy>,
    /// Hashes passwords.
    pub passwords: Arc<dyn PasswordHasher>,
}
