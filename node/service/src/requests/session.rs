//! The parts of a client's session that outlive a request.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use sql::TimeZone;
use sql::settings::{DEFAULT_ISOLATION, JSON_AS_JSON, LOCK_TIMEOUT, timeout_ms};
use sql::statement::{Isolation, JsonAsJson};
use types::Result;
use types::sequence::TakenNumber;

/// The parts of a client's session that each of its calls contains, because the node that serves
/// the call needs them. The server for PostgreSQL's protocol keeps this value while the session
/// lasts.
///
/// The leader has the open transaction and the advisory locks in its memory, so they end with its
/// term. The temporary tables are part of the replicated state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientSession {
    /// Id of the open transaction in which SQL statements run.
    pub transaction: Option<String>,
    /// Id of the session at the leader, if the client can hold advisory locks.
    pub locks: Option<String>,
    /// The namespace with the session's temporary tables, if it has some.
    pub temporary: Option<String>,
    /// The name of the session's time zone. `None` for HTTP, which always uses UTC.
    pub time_zone: Option<String>,
    /// The process id that PostgreSQL clients know for their connection, or 0 for HTTP.
    pub backend_pid: i32,
    /// The schemas in which unqualified names are looked up, in order, if the client has chosen
    /// some. New objects belong to the first one that exists. Otherwise, the request names the
    /// namespace.
    pub schemas: Vec<String>,
    /// The settings that the client has changed, such as `app.user`, except for the time zone.
    pub settings: Arc<BTreeMap<String, String>>,
    /// The numbers that the session has taken from sequences. Empty for HTTP, where `currval` knows
    /// only the numbers of the same request or open transaction.
    pub numbers: Vec<TakenNumber>,
    /// True if the call belongs to the same statement of the client as the last one, as the pages
    /// of COPY TO do. It then sees the same state of its transaction, even with READ COMMITTED.
    pub continues_statement: bool,
}

impl Default for ClientSession {
    fn default() -> ClientSession {
        static UNCHANGED: LazyLock<Arc<BTreeMap<String, String>>> = LazyLock::new(Arc::default);
        ClientSession {
            transaction: None,
            locks: None,
            temporary: None,
            time_zone: None,
            backend_pid: 0,
            schemas: Vec::new(),
            settings: Arc::clone(&UNCHANGED),
            numbers: Vec::new(),
            continues_statement: false,
        }
    }
}

impl ClientSession {
    /// Returns the longest time for which a statement waits for a lock, if the client has set one.
    pub fn lock_timeout(&self) -> Option<Duration> {
        let ms = timeout_ms(LOCK_TIMEOUT, self.settings.get(LOCK_TIMEOUT)?).ok()?;
        (ms > 0).then(|| Duration::from_millis(ms.into()))
    }

    /// Returns the isolation level for a new transaction of a PostgreSQL client. HTTP clients have
    /// none, and use that of the cluster.
    pub fn isolation(&self) -> Option<Isolation> {
        let chosen = self
            .settings
            .get(DEFAULT_ISOLATION)
            .and_then(|name| Isolation::named(name));
        self.time_zone.is_some().then(|| chosen.unwrap_or_default())
    }

    /// Returns true if the client sees the types in [`sql::ResultColumn::exact`]. Each PostgreSQL
    /// client does, unless its node still runs 27dd1a1a.
    pub fn has_exact_types(&self) -> bool {
        let chosen = self.settings.get(JSON_AS_JSON);
        chosen.is_some_and(|value| value == JsonAsJson::All.name())
    }

    /// Returns the time zone of the session.
    ///
    /// # Errors
    /// INVALID_PARAMETER if this node does not know the zone that another one has accepted.
    pub fn zone(&self) -> Result<TimeZone> {
        match &self.time_zone {
            Some(name) => TimeZone::parse(name),
            None => Ok(TimeZone::UTC),
        }
    }
}
