//! The state of a client's session: its namespace, its time zone, its settings, its prepared
//! statements, its cursors, and the transaction, advisory locks and temporary tables that it has at
//! the leader.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use pgwire::api::results::Tag;
use pgwire::error::PgWireResult;
use service::requests::session::ClientSession;
use sql::names::quoted;
use sql::parse::SetConfigColumn;
use sql::settings::{DEFAULT_ISOLATION, shown_name, shown_timeout, switch, timeout_ms};
use sql::statement::{Discarded, Isolation, SessionStatement, TransactionModes};
use sql::{ResultColumn, Rows, TimeZone};
use types::copies::Copied;
use types::ids::LogIndex;
use types::sequence::TakenNumber;
use types::trace::TraceParent;
use types::value::{DataType, Value};
use types::{Error, ErrorCode, Result, SqlState};

use super::cursors::Cursors;
use super::errors;
use super::locks::ClientLocks;
use super::named::NamedStatements;
use super::results::{Outcome, ResultRows};
use super::settings::{
    COPY_IN_PARTS, DEFAULT_DEFERRABLE, DEFAULT_READ_ONLY, PUBLIC, SHOWN_COLUMNS, Settings,
    check_size, is_custom, names, schemas,
};
use super::statement::Sent;
use super::temporary::ClientTables;
use super::timeouts::{TIMEOUTS, Timeouts};

/// The settings whose changes the server tells the client, as PostgreSQL spells their names.
const REPORTED: [&str; 4] = [
    "application_name",
    DEFAULT_READ_ONLY,
    "IntervalStyle",
    "TimeZone",
];

/// The state of a session.
pub struct SessionState {
    /// The statements that the client has prepared with SQL.
    pub named: NamedStatements,
    /// The current settings.
    pub chosen: Chosen,
    /// The settings of the startup message, to which RESET returns.
    defaults: BTreeMap<String, String>,
    /// The time zone and the settings when the client was last told about them.
    reported: (String, Settings),
    /// What happens to the settings at the end of the transaction, or else of the current message.
    scope: Option<Scope>,
    /// The open transaction.
    pub transaction: Option<Transaction>,
    /// The client's cursors.
    pub cursors: Cursors,
    /// The client's advisory locks.
    pub locks: ClientLocks,
    /// The client's temporary tables.
    pub tables: ClientTables,
    /// The numbers that the client has taken from sequences, for `currval` and `lastval`.
    pub numbers: Vec<TakenNumber>,
    /// The tables that the client has tried to update or copy.
    pub copies: Vec<Copied>,
    /// The records that `copies` gets if the current message of several statements fails.
    pub copies_of_message: Vec<Copied>,
    /// True during COPY TO.
    pub is_exporting: bool,
    /// The last log index that the client has seen. Later statements see at least this state.
    pub seen: LogIndex,
    /// The value of [`ClientSession::continues_statement`] for the latest statement.
    pub continues_statement: bool,
    /// The trace of the latest statement.
    pub traceparent: Option<TraceParent>,
}

/// The settings that can change when a transaction ends: ROLLBACK restores them, and SET LOCAL is
/// valid only until the end of the transaction.
#[derive(Clone, Default)]
pub struct Chosen {
    /// The schemas of `search_path`, or none if the client has not chosen any.
    pub schemas: Vec<String>,
    /// The time zone.
    pub time_zone: TimeZone,
    /// The values of `statement_timeout` and `lock_timeout`.
    pub timeouts: Timeouts,
    /// The values of custom settings, whose names contain a dot, such as `app.user`. Only the
    /// client's own queries use them.
    /// Savepoints share the texts, so that many of them need little memory.
    pub custom: BTreeMap<Arc<str>, Arc<str>>,
    /// All other settings.
    pub settings: Settings,
    /// The topics that the client listens to. RESET ALL keeps them.
    pub channels: Arc<BTreeSet<String>>,
}

impl Chosen {
    /// Returns the first schema that the client has named.
    pub fn namespace(&self) -> &str {
        let mut schemas = self.schemas.iter();
        let first = schemas.find(|schema| *schema != "$user");
        first.map_or(PUBLIC, String::as_str)
    }

    /// Returns the search path, as SHOW returns it.
    fn search_path(&self) -> String {
        let schemas: Vec<String> = self.schemas.iter().map(|name| quoted(name)).collect();
        match schemas.is_empty() {
            true => PUBLIC.to_owned(),
            false => schemas.join(", "),
        }
    }
}

/// An open transaction.
pub struct Transaction {
    /// The id of the leader's transaction. There is none after a worker's statement such as CONSUME
    /// that came before all others, until the next statement needs one.
    pub id: Option<String>,
    /// True after an error. Then only ROLLBACK and ROLLBACK TO SAVEPOINT are allowed.
    pub has_failed: bool,
    /// True if the client has not sent BEGIN. The transaction then ends together with the client's
    /// current message or, for prepared statements, with Sync.
    pub is_implicit: bool,
    /// Modes of the transaction. In a READ ONLY transaction, statements cannot write.
    pub modes: TransactionModes,
    /// True after the first statement of the transaction that does more than change the modes.
    pub is_used: bool,
    /// Number of cursors that the client had declared when the transaction began.
    cursors: usize,
    /// The open savepoints, from the oldest to the newest.
    savepoints: Vec<Savepoint>,
}

impl Transaction {
    /// Returns true after the first statement or savepoint.
    pub fn has_begun(&self) -> bool {
        self.is_used || !self.savepoints.is_empty()
    }
}

/// The statements for which SET LOCAL is valid, and whose changes of settings a rollback undoes.
///
/// In PostgreSQL, the statements of one message are a transaction even without BEGIN. Here they
/// often have only a scope, because some statements cannot run in a transaction, such as the CREATE
/// INDEX of a large table after `SET LOCAL lock_timeout`.
struct Scope {
    /// The settings after COMMIT. SET LOCAL does not change them.
    after_commit: Chosen,
    /// The settings after ROLLBACK.
    after_rollback: Chosen,
    /// True if the statements are READ ONLY, while there is no transaction.
    read_only: bool,
}

/// An open savepoint, with the state of the session that ROLLBACK TO SAVEPOINT restores.
struct Savepoint {
    name: String,
    chosen: Chosen,
    after_commit: Chosen,
    read_only: Option<bool>,
    /// Number of cursors that the client had declared when it set the savepoint.
    cursors: usize,
}

impl SessionState {
    /// Returns the state of a client that has just logged in. `defaults` are the settings of its
    /// startup message, and `seen` is the log index at which its account was read.
    ///
    /// # Errors
    /// As SET.
    pub fn new(defaults: BTreeMap<String, String>, seen: LogIndex) -> Result<SessionState> {
        let mut state = SessionState {
            named: NamedStatements::default(),
            chosen: Chosen::default(),
            defaults,
            reported: Default::default(),
            scope: None,
            transaction: None,
            cursors: Cursors::default(),
            locks: ClientLocks::default(),
            tables: ClientTables::default(),
            numbers: Vec::new(),
            copies: Vec::new(),
            copies_of_message: Vec::new(),
            is_exporting: false,
            seen,
            continues_statement: false,
            traceparent: None,
        };
        state.reset_all()?;
        state.reported = (
            state.chosen.time_zone.name().to_owned(),
            state.chosen.settings.clone(),
        );
        Ok(state)
    }

    /// Returns the parts of the session that each call of the client must contain. `backend_pid` is
    /// the process id that the client knows for its connection.
    pub fn session(&self, backend_pid: i32) -> ClientSession {
        let transaction = self.transaction.as_ref();
        let mut settings = self.changed_settings();
        // During an upgrade, the leader must choose the same types as this node.
        settings.insert(sql::settings::JSON_AS_JSON.to_owned(), "all".to_owned());
        if self.is_exporting {
            settings.insert(sql::query::COPY_TO.to_owned(), "on".to_owned());
        }
        ClientSession {
            transaction: transaction.and_then(|transaction| transaction.id.clone()),
            locks: self.locks.session(),
            temporary: self.tables.namespace(),
            time_zone: Some(self.chosen.time_zone.name().to_owned()),
            backend_pid,
            schemas: self.chosen.schemas.clone(),
            settings: Arc::new(settings),
            numbers: self.numbers.clone(),
            continues_statement: self.continues_statement,
        }
    }

    /// Returns the names and values of the settings that the server tells the client.
    pub fn reported(&self) -> Vec<(String, String)> {
        let value = |name: &str| self.setting(&name.to_ascii_lowercase()).unwrap_or_default();
        REPORTED.map(|name| (name.to_owned(), value(name))).into()
    }

    /// Same as [`SessionState::reported`], but empty if nothing has changed since the last call.
    pub fn changed_reports(&mut self) -> Vec<(String, String)> {
        let (zone, settings) = (self.chosen.time_zone.name(), &self.chosen.settings);
        if zone == self.reported.0 && *settings == self.reported.1 {
            return Vec::new();
        }
        self.reported = (zone.to_owned(), settings.clone());
        self.reported()
    }

    /// Begins a [`Scope`], unless there is one. [`SessionState::end_transaction`] ends it.
    pub fn begin_scope(&mut self) {
        self.scope.get_or_insert_with(|| Scope {
            after_commit: self.chosen.clone(),
            after_rollback: self.chosen.clone(),
            read_only: self.chosen.settings.are_read_only(),
        });
    }

    /// Returns true in a transaction, and in a message with a [`Scope`].
    pub fn has_scope(&self) -> bool {
        self.scope.is_some()
    }

    /// Remembers a transaction that the leader has begun.
    pub fn begin(&mut self, id: String, is_implicit: bool) {
        self.begin_scope();
        self.transaction = Some(Transaction {
            id: Some(id),
            has_failed: false,
            is_implicit,
            modes: self.modes(),
            is_used: false,
            cursors: self.cursors.declared(),
            savepoints: Vec::new(),
        });
    }

    /// Ends the transaction with its cursors, if there is one, and the [`Scope`]. Restores the
    /// settings that SET LOCAL has changed or, after a rollback, all settings.
    pub fn end_transaction(&mut self, is_committed: bool) {
        if let Some(transaction) = self.transaction.take() {
            self.cursors
                .end_transaction(transaction.cursors, is_committed);
        }
        if let Some(scope) = self.scope.take() {
            self.chosen = match is_committed {
                true => scope.after_commit,
                false => scope.after_rollback,
            };
        }
    }

    /// Returns an error if the transaction has failed and the statement does not end that state.
    pub fn check(&self, sent: Option<&Sent<'_>>) -> PgWireResult<()> {
        let has_failed = self
            .transaction
            .as_ref()
            .is_some_and(|open| open.has_failed);
        match has_failed && !sent.is_some_and(Sent::ends_failure) {
            true => Err(errors::aborted()),
            false => Ok(()),
        }
    }

    /// Refuses to discard temporary tables in a transaction, because a rollback would not restore
    /// them. PostgreSQL refuses only DISCARD ALL.
    pub fn check_discard(&self, what: Discarded) -> Result<()> {
        match what {
            _ if self.transaction.is_none() => Ok(()),
            Discarded::All => Err(SqlState::ActiveTransaction
                .invalid("DISCARD ALL cannot run inside a transaction block")),
            Discarded::Temporary => Err(SqlState::Unsupported.invalid(
                "not supported: DISCARD TEMP in a transaction; use DROP TABLE, or end the \
                 transaction first",
            )),
            _ => Ok(()),
        }
    }

    /// Changes the chosen settings. `is_local` is true if the change ends with the transaction.
    pub fn choose(&mut self, change: impl Fn(&mut Chosen), is_local: bool) {
        match &mut self.scope {
            Some(scope) if !is_local => change(&mut scope.after_commit),
            Some(_) => {}
            // PostgreSQL only warns about SET LOCAL outside of a transaction.
            None if is_local => return,
            None => {}
        }
        change(&mut self.chosen);
    }

    /// Changes the search path. `is_local` is true if the change ends with the transaction.
    pub fn select(&mut self, schemas: &[String], is_local: bool) {
        self.choose(|chosen| chosen.schemas = schemas.to_vec(), is_local);
    }

    /// Changes a setting. Without a value, restores its default.
    fn set(&mut self, name: &str, value: Option<String>, is_local: bool) -> Result<()> {
        let is_default = |value: &String| {
            let is = |word: &str| value.eq_ignore_ascii_case(word);
            (is("default") && !is_custom(name)) || (is("local") && name == "timezone")
        };
        let value = value.filter(|value| !is_default(value));
        let value = value.or_else(|| self.defaults.get(name).cloned());
        match name {
            "search_path" => {
                let schemas = value.map(|value| schemas(&value)).transpose()?;
                self.select(&schemas.unwrap_or_default(), is_local);
                Ok(())
            }
            "timezone" => {
                let zone = value.map_or(Ok(TimeZone::UTC), |value| TimeZone::parse(&value))?;
                self.choose(|chosen| chosen.time_zone = zone.clone(), is_local);
                Ok(())
            }
            COPY_IN_PARTS if is_local || self.transaction.is_some() => {
                let message = "not supported: duet.copy_in_parts in a transaction or with LOCAL; \
                               use SET outside of transactions";
                Err(SqlState::Unsupported.invalid(message))
            }
            "transaction_read_only" if self.has_scope() => {
                let Some(is_on) = value.as_deref().map_or(Some(false), switch) else {
                    let message = format!("parameter \"{name}\" requires a Boolean value");
                    return Err(Error::new(ErrorCode::InvalidParameter, message));
                };
                self.set_modes(TransactionModes {
                    read_only: Some(is_on),
                    ..TransactionModes::default()
                })
            }
            _ if TIMEOUTS.contains(&name) => {
                let ms = value.map_or(Ok(0), |value| timeout_ms(name, &value))?;
                self.choose(|chosen| chosen.timeouts.set(name, ms), is_local);
                Ok(())
            }
            _ if is_custom(name) => self.set_custom(name, value, is_local),
            _ => {
                let mut changed = self.chosen.settings.clone();
                changed.set(name, value)?;
                self.choose(|chosen| chosen.settings.copy_from(&changed, name), is_local);
                Ok(())
            }
        }
    }

    /// Restores the defaults of all settings.
    fn reset_all(&mut self) -> Result<()> {
        self.chosen = Chosen {
            channels: Arc::clone(&self.chosen.channels),
            ..Chosen::default()
        };
        // Hide the transaction, because `duet.copy_in_parts` cannot be set in one.
        let (transaction, scope) = (self.transaction.take(), self.scope.take());
        let mut defaults = self.defaults.clone().into_iter();
        let set = defaults.try_for_each(|(name, value)| self.set(&name, Some(value), false));
        self.transaction = transaction;
        self.scope = scope.map(|scope| Scope {
            after_commit: self.chosen.clone(),
            ..scope
        });
        set
    }

    /// Changes a custom setting such as `app.user`. `None` resets it to the empty string.
    ///
    /// # Errors
    /// VALUE_TOO_LARGE if the session would have too many custom settings, or if this one is too
    /// long.
    fn set_custom(&mut self, name: &str, value: Option<String>, is_local: bool) -> Result<()> {
        let name: Arc<str> = name.into();
        let value: Arc<str> = value.unwrap_or_default().into();
        // RESET ALL in a transaction does not remove the names that a rollback restores.
        let scope = self.scope.as_ref();
        let known = scope.map_or(&self.chosen, |scope| &scope.after_rollback);
        let others = known.custom.keys().filter(|known| **known != name);
        check_size(&name, &value, others.count())?;
        // As in PostgreSQL, the setting still exists after the transaction, even after a rollback.
        if let Some(scope) = &mut self.scope {
            for chosen in [&mut scope.after_commit, &mut scope.after_rollback] {
                chosen.custom.entry(Arc::clone(&name)).or_default();
            }
        }
        let change = |chosen: &mut Chosen| {
            chosen.custom.insert(Arc::clone(&name), Arc::clone(&value));
        };
        self.choose(change, is_local);
        Ok(())
    }

    /// Returns all settings that the client has changed, except for the time zone.
    fn changed_settings(&self) -> BTreeMap<String, String> {
        let mut changed = BTreeMap::new();
        if !self.chosen.schemas.is_empty() {
            changed.insert("search_path".to_owned(), self.chosen.search_path());
        }
        changed.extend(self.chosen.timeouts.changed());
        let modes = self.changed_modes();
        changed.extend(modes.map(|(name, value)| (name.to_owned(), value.to_owned())));
        let others = self
            .chosen
            .settings
            .changed()
            .iter()
            .chain(&self.chosen.custom);
        changed.extend(others.map(|(name, value)| (name.to_string(), value.to_string())));
        changed
    }

    /// Changes settings as `set_config` does, and returns the new values. `texts` is the row that
    /// the query of [`SetConfig`](sql::parse::SetConfig) has returned: three values for each
    /// `set_config`, and one for each `current_setting`. It is empty if there was no row.
    ///
    /// # Errors
    /// As SET.
    pub fn set_config(
        &mut self,
        columns: &[SetConfigColumn],
        texts: Vec<Option<String>>,
    ) -> Result<Outcome> {
        let has_row = !texts.is_empty();
        let mut texts = texts.into_iter();
        let (mut fields, mut shown) = (Vec::new(), Vec::new());
        for column in columns {
            fields.push(ResultColumn::new(&column.name, DataType::Text));
            let mut next = || texts.next().flatten();
            let first = next();
            shown.push(match column.is_change && has_row {
                true => {
                    let name = first.unwrap_or_default().to_ascii_lowercase();
                    let value = next();
                    let is_local = next().as_deref() == Some("true");
                    let shown = match (name.as_str(), &value) {
                        ("timezone", Some(zone)) => Some(TimeZone::parse(zone)?.name().to_owned()),
                        (name, Some(time)) if TIMEOUTS.contains(&name) => {
                            Some(shown_timeout(timeout_ms(name, time)?))
                        }
                        (name, None) if is_custom(name) => {
                            Some(self.defaults.get(name).cloned().unwrap_or_default())
                        }
                        _ => value.clone(),
                    };
                    self.set(&name, value, is_local)?;
                    // NULL resets the setting, so the result is its default.
                    Value::Text(shown.map_or_else(|| self.setting(&name), Ok)?)
                }
                false => first.map_or(Value::Null, Value::Text),
            });
        }
        let rows = ResultRows::from(Rows {
            columns: fields.into(),
            rows: if has_row { vec![shown] } else { Vec::new() },
        });
        Ok(Outcome::Rows(rows, "SELECT"))
    }

    /// Returns the modes of the open transaction, or else those of the next one.
    pub fn modes(&self) -> TransactionModes {
        match &self.transaction {
            Some(transaction) => transaction.modes,
            None => TransactionModes {
                isolation: Some(self.chosen.settings.isolation()),
                read_only: self
                    .scope
                    .as_ref()
                    .map(|scope| scope.read_only)
                    .or(Some(self.chosen.settings.are_read_only())),
                deferrable: Some(self.chosen.settings.are_deferrable()),
            },
        }
    }

    /// Returns the names and values of the settings that show the modes, unless they are the usual
    /// ones.
    fn changed_modes(&self) -> impl Iterator<Item = (&'static str, &'static str)> + use<> {
        let modes = self.modes();
        let level = modes.isolation.unwrap_or_default();
        let all = [
            (
                "transaction_isolation",
                level.name(),
                level != Isolation::default(),
            ),
            ("transaction_read_only", "on", modes.read_only == Some(true)),
            (
                "transaction_deferrable",
                "on",
                modes.deferrable == Some(true),
            ),
        ];
        all.into_iter()
            .filter_map(|(name, value, is_set)| is_set.then_some((name, value)))
    }

    /// Returns true if the open transaction, or else the next one, is READ ONLY.
    pub fn is_read_only(&self) -> bool {
        self.modes().read_only == Some(true)
    }

    /// Makes the open transaction READ ONLY or READ WRITE, and DEFERRABLE or NOT DEFERRABLE.
    /// Without a transaction, stores READ ONLY in the [`Scope`].
    ///
    /// # Errors
    /// `INVALID_SQL` if it is READ ONLY and should become READ WRITE after its first statement or
    /// savepoint.
    pub fn set_modes(&mut self, modes: TransactionModes) -> Result<()> {
        let Some(transaction) = &mut self.transaction else {
            // Without a scope, PostgreSQL only warns.
            if let Some(scope) = &mut self.scope {
                scope.read_only = modes.read_only.unwrap_or(scope.read_only);
            }
            return Ok(());
        };
        let has_begun = transaction.has_begun();
        let current = &mut transaction.modes;
        if has_begun && current.read_only == Some(true) && modes.read_only == Some(false) {
            let message = "transaction read-write mode must be set before any query";
            return Err(SqlState::ActiveTransaction.invalid(message));
        }
        current.read_only = modes.read_only.or(current.read_only);
        current.deferrable = modes.deferrable.or(current.deferrable);
        Ok(())
    }

    /// Changes the modes of later transactions.
    ///
    /// # Errors
    /// `INVALID_PARAMETER` for SERIALIZABLE, which each transaction has to choose.
    pub fn set_default_modes(&mut self, modes: TransactionModes) -> Result<()> {
        let switch = |is_on: bool| Some(if is_on { "on" } else { "off" }.to_owned());
        if let Some(level) = modes.isolation {
            self.set(DEFAULT_ISOLATION, Some(level.name().to_owned()), false)?;
        }
        if let Some(is_read_only) = modes.read_only {
            self.set(DEFAULT_READ_ONLY, switch(is_read_only), false)?;
        }
        if let Some(is_deferrable) = modes.deferrable {
            self.set(DEFAULT_DEFERRABLE, switch(is_deferrable), false)?;
        }
        Ok(())
    }

    /// Remembers the settings and cursors at a savepoint that the server has set.
    pub fn set_savepoint(&mut self, name: String) {
        if let (Some(transaction), Some(scope)) = (&mut self.transaction, &self.scope) {
            transaction.savepoints.push(Savepoint {
                name,
                chosen: self.chosen.clone(),
                after_commit: scope.after_commit.clone(),
                read_only: transaction.modes.read_only,
                cursors: self.cursors.declared(),
            });
        }
    }

    /// Forgets a savepoint and those after it. If the transaction became READ ONLY after the
    /// savepoint, it can write again.
    pub fn release_savepoint(&mut self, name: &str) {
        if let Some(transaction) = &mut self.transaction {
            let savepoints = &mut transaction.savepoints;
            let at = savepoints.iter().rposition(|known| known.name == name);
            if let Some(at) = at {
                transaction.modes.read_only = savepoints[at].read_only;
                savepoints.truncate(at);
            }
        }
    }

    /// Chooses the settings of a savepoint again, and forgets the savepoints and cursors after it.
    /// The transaction can continue after an error.
    pub fn roll_back_to(&mut self, name: &str) {
        let (Some(transaction), Some(scope)) = (&mut self.transaction, &mut self.scope) else {
            return;
        };
        transaction.has_failed = false;
        let savepoints = &mut transaction.savepoints;
        if let Some(at) = savepoints.iter().rposition(|known| known.name == name) {
            savepoints.truncate(at + 1);
            self.cursors.roll_back_to(savepoints[at].cursors);
            self.chosen.clone_from(&savepoints[at].chosen);
            transaction.modes.read_only = savepoints[at].read_only;
            scope.after_commit.clone_from(&savepoints[at].after_commit);
        }
    }

    /// Returns the value of a setting, as SHOW returns it.
    fn setting(&self, name: &str) -> Result<String> {
        Ok(match name {
            "search_path" => self.chosen.search_path(),
            "timezone" => self.chosen.time_zone.name().to_owned(),
            _ if let Some((_, mode)) = self.changed_modes().find(|(of, _)| *of == name) => {
                mode.to_owned()
            }
            _ if TIMEOUTS.contains(&name) => shown_timeout(self.chosen.timeouts.get(name)),
            _ => match self.chosen.custom.get(name) {
                Some(value) => value.to_string(),
                None => self.chosen.settings.get(name)?,
            },
        })
    }

    /// Returns the result of SHOW ALL. There are no descriptions.
    fn all_settings(&self) -> Result<ResultRows> {
        let columns = SHOWN_COLUMNS.map(|name| ResultColumn::new(name, DataType::Text));
        let rows = names().into_iter().map(|name| {
            let shown = Value::Text(shown_name(name).to_owned());
            Ok(vec![shown, Value::Text(self.setting(name)?), Value::Null])
        });
        Ok(ResultRows::from(Rows {
            columns: Vec::from(columns).into(),
            rows: rows.collect::<Result<_>>()?,
        }))
    }

    /// Runs a statement about the session itself.
    pub fn command(&mut self, command: &SessionStatement) -> Result<Outcome> {
        let tag = Tag::new(command.kind());
        match command {
            SessionStatement::Set {
                name,
                value,
                is_local,
            } => self.set(name, value.clone(), *is_local)?,
            SessionStatement::Show(None) => return Ok(Outcome::Rows(self.all_settings()?, "SHOW")),
            SessionStatement::Show(Some(name)) => {
                let rows = ResultRows::one(shown_name(name).to_owned(), self.setting(name)?);
                return Ok(Outcome::Rows(rows, "SHOW"));
            }
            SessionStatement::Reset(Some(name)) => self.set(name, None, false)?,
            SessionStatement::Reset(None) => self.reset_all()?,
            SessionStatement::Discard(Discarded::All) => {
                self.reset_all()?;
                // A later error must not bring back the settings of a pool's previous client.
                if self.scope.take().is_some() {
                    self.begin_scope();
                }
                self.cursors = Cursors::default();
                self.numbers.clear();
                self.copies.clear();
                self.named.remove(None);
                return Ok(Outcome::Deallocated(None, tag));
            }
            SessionStatement::Discard(Discarded::Sequences) => self.numbers.clear(),
            SessionStatement::Deallocate(name) => {
                self.named.remove(name.as_deref());
                return Ok(Outcome::Deallocated(name.clone(), tag));
            }
            // The session has done what the others ask for.
            _ => {}
        }
        Ok(Outcome::Done(tag))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn show_returns_the_settings_of_the_session() {
        let path = ("search_path".to_owned(), "\"App\", public".to_owned());
        let mut state = SessionState::new([path].into(), 0).unwrap();
        let mut show = |name: Option<&str>| match state
            .command(&SessionStatement::Show(name.map(Into::into)))
        {
            Ok(Outcome::Rows(rows, "SHOW")) => (rows.count(), rows.first_row()),
            _ => panic!("SHOW {name:?} has no rows"),
        };
        let first = vec![
            Some("application_name".to_owned()),
            Some(String::new()),
            None,
        ];
        assert_eq!(show(None), (names().len(), Ok(first)));
        let path = vec![Some("\"App\", public".to_owned())];
        assert_eq!(show(Some("search_path")), (1, Ok(path)));
    }

    #[test]
    fn settings_that_a_rollback_restores_count_towards_the_limit() {
        let mut state = SessionState::new(BTreeMap::new(), 0).unwrap();
        state.begin("id".to_owned(), false);
        for number in 0..crate::limits::PG_SETTINGS_MAX {
            let name = format!("app.{number}");
            state.set_custom(&name, None, false).unwrap();
            assert!(state.reset_all().is_ok());
        }
        let error = state.set_custom("app.more", None, false).unwrap_err();
        assert_eq!(error.code, ErrorCode::ValueTooLarge);
    }
}
