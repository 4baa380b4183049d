//! The state of a client's session: its namespace, its time zone, its settings, its prepared
//! statements, its cursors, and the transaction, advisory locks and temporary tables that it has at
//! the leader.

use std::collections::BTreeMap;
use std::sync::Arc;

use pgwire::api::results::Tag;
use pgwire::error::PgWireResult;
use service::session::ClientSession;
use sql::names::quoted;
use sql::settings::{shown_name, shown_timeout, timeout_ms};
use sql::statement::TransactionModes;
use sql::{ResultColumn, Rows, TimeZone};
use types::ids::LogIndex;
use types::sequence::TakenNumber;
use types::value::{DataType, Value};
use types::{Error, ErrorCode, Result};

use super::control::Control;
use super::cursors::Cursors;
use super::errors;
use super::locks::ClientLocks;
use super::named::NamedStatements;
use super::results::{Outcome, ResultRows};
use super::set_config::Column;
use super::settings::{
    ALL, COPY_IN_PARTS, Command, DEFAULT_DEFERRABLE, DEFAULT_READ_ONLY, PUBLIC, SERIALIZABLE,
    SHOWN_COLUMNS, Settings, check_size, is_custom, names, schemas,
};
use super::temporary::ClientTables;
use super::timeouts::{TIMEOUTS, Timeouts};

/// The state of a session.
pub struct SessionState {
    /// The settings that have no fixed value.
    pub settings: Settings,
    /// The statements that the client has prepared with SQL.
    pub named: NamedStatements,
    /// The search path, the time zone and the timeouts.
    pub chosen: Chosen,
    /// The time zone after RESET, which is that of the startup message.
    default_zone: TimeZone,
    /// The timeouts after RESET, which are those of the startup message.
    default_timeouts: Timeouts,
    /// The name of the time zone that the client was told last.
    reported_zone: String,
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
    /// The last log index that the client has seen. Later statements see at least this state.
    pub seen: LogIndex,
}

/// The settings that can change when a transaction ends: ROLLBACK restores them, and SET LOCAL is
/// valid only until the end of the transaction.
#[derive(Clone)]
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
    id: String,
    /// True after an error. Then only ROLLBACK and ROLLBACK TO SAVEPOINT are allowed.
    pub has_failed: bool,
    /// True if the client has not sent BEGIN. The transaction then ends together with the client's
    /// current message or, for prepared statements, with Sync.
    pub is_implicit: bool,
    /// Modes of the transaction. In a READ ONLY transaction, statements cannot write.
    pub modes: TransactionModes,
    /// True after the first statement of the transaction that does more than change the modes.
    pub is_used: bool,
    /// The settings after COMMIT. SET LOCAL does not change them.
    after_commit: Chosen,
    /// The settings after ROLLBACK.
    after_rollback: Chosen,
    /// Number of cursors that the client had declared when the transaction began.
    cursors: usize,
    /// The open savepoints, from the oldest to the newest.
    savepoints: Vec<Savepoint>,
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
    /// Returns the state of a client that has just logged in. `seen` is the log index at which its
    /// account was read.
    pub fn new(settings: Settings, chosen: Chosen, seen: LogIndex) -> SessionState {
        SessionState {
            settings,
            named: NamedStatements::default(),
            default_zone: chosen.time_zone.clone(),
            default_timeouts: chosen.timeouts,
            reported_zone: chosen.time_zone.name().to_owned(),
            chosen,
            transaction: None,
            cursors: Cursors::default(),
            locks: ClientLocks::default(),
            tables: ClientTables::default(),
            numbers: Vec::new(),
            seen,
        }
    }

    /// Returns the parts of the session that each call of the client must contain. `backend_pid` is
    /// the process id that the client knows for its connection.
    pub fn session(&self, backend_pid: i32) -> ClientSession {
        let transaction = self.transaction.as_ref();
        ClientSession {
            transaction: transaction.map(|transaction| transaction.id.clone()),
            locks: self.locks.session(),
            temporary: self.tables.namespace(),
            time_zone: Some(self.chosen.time_zone.name().to_owned()),
            backend_pid,
            schemas: self.chosen.schemas.clone(),
            settings: Arc::new(self.changed_settings()),
            numbers: self.numbers.clone(),
        }
    }

    /// Returns the name of the time zone if it has changed since the last call, because the client
    /// must learn it.
    pub fn changed_zone(&mut self) -> Option<String> {
        let name = self.chosen.time_zone.name();
        if name == self.reported_zone {
            return None;
        }
        name.clone_into(&mut self.reported_zone);
        Some(self.reported_zone.clone())
    }

    /// Remembers a transaction that the leader has begun.
    pub fn begin(&mut self, id: String, is_implicit: bool) {
        self.transaction = Some(Transaction {
            id,
            has_failed: false,
            is_implicit,
            modes: self.modes(),
            is_used: false,
            after_commit: self.chosen.clone(),
            after_rollback: self.chosen.clone(),
            cursors: self.cursors.declared(),
            savepoints: Vec::new(),
        });
    }

    /// Forgets the transaction with its cursors, because it has ended, and restores the settings
    /// that it has changed.
    pub fn end_transaction(&mut self, is_committed: bool) {
        if let Some(transaction) = self.transaction.take() {
            let declared = transaction.cursors;
            self.cursors.end_transaction(declared, is_committed);
            self.chosen = match is_committed {
                true => transaction.after_commit,
                false => transaction.after_rollback,
            };
        }
    }

    /// Returns an error if the transaction has failed and the statement does not end that state.
    pub fn check(&self, control: Option<&Control>) -> PgWireResult<()> {
        let has_failed = self
            .transaction
            .as_ref()
            .is_some_and(|open| open.has_failed);
        match has_failed && !control.is_some_and(Control::ends_failure) {
            true => Err(errors::aborted()),
            false => Ok(()),
        }
    }

    /// Refuses to discard temporary tables in a transaction, because a rollback would not restore
    /// them. PostgreSQL refuses only DISCARD ALL.
    pub fn check_discard(&self, command: &Command) -> Result<()> {
        let message = match command {
            _ if self.transaction.is_none() => return Ok(()),
            Command::DiscardAll => "DISCARD ALL cannot run inside a transaction block",
            Command::DiscardTemporary => {
                "not supported: DISCARD TEMP in a transaction; use DROP TABLE, or end the \
                 transaction first"
            }
            _ => return Ok(()),
        };
        Err(Error::new(ErrorCode::InvalidSql, message))
    }

    /// Changes the chosen settings. `is_local` is true if the change ends with the transaction.
    pub fn choose(&mut self, change: impl Fn(&mut Chosen), is_local: bool) {
        match &mut self.transaction {
            Some(transaction) if !is_local => change(&mut transaction.after_commit),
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

    /// Changes the time zone. Without a value, restores that of the startup message.
    fn set_zone(&mut self, value: Option<&str>, is_local: bool) -> Result<()> {
        let is_default = |value: &&str| {
            ["default", "local"]
                .iter()
                .any(|word| word.eq_ignore_ascii_case(value))
        };
        let zone = match value.filter(|value| !is_default(value)) {
            Some(value) => TimeZone::parse(value)?,
            None => self.default_zone.clone(),
        };
        self.choose(|chosen| chosen.time_zone = zone.clone(), is_local);
        Ok(())
    }

    /// Returns the milliseconds for the value of a timeout. Without a value, they are those of the
    /// startup message.
    fn timeout_ms(&self, name: &str, value: Option<&str>) -> Result<u32> {
        match value.filter(|value| !value.eq_ignore_ascii_case("default")) {
            Some(value) => timeout_ms(name, value),
            None => Ok(self.default_timeouts.get(name)),
        }
    }

    /// Changes a setting. Without a value, restores its default.
    fn set(&mut self, name: &str, value: Option<String>, is_local: bool) -> Result<()> {
        match name {
            "search_path" => {
                let value = value.filter(|value| !value.eq_ignore_ascii_case("default"));
                let schemas = value.map(|value| schemas(&value)).transpose()?;
                self.select(&schemas.unwrap_or_default(), is_local);
                Ok(())
            }
            "timezone" => self.set_zone(value.as_deref(), is_local),
            COPY_IN_PARTS if is_local || self.transaction.is_some() => {
                let message = "not supported: duet.copy_in_parts in a transaction or with LOCAL; \
                               use SET outside of transactions";
                Err(Error::new(ErrorCode::InvalidSql, message))
            }
            "transaction_read_only" if self.transaction.is_some() => {
                self.set_modes(TransactionModes {
                    read_only: Some(value.as_deref() == Some("on")),
                    ..TransactionModes::default()
                })
            }
            _ if TIMEOUTS.contains(&name) => {
                let ms = self.timeout_ms(name, value.as_deref())?;
                self.choose(|chosen| chosen.timeouts.set(name, ms), is_local);
                Ok(())
            }
            _ if is_custom(name) => self.set_custom(name, value, is_local),
            _ => self.settings.set(name, value),
        }
    }

    /// Restores the defaults of all settings.
    fn reset_all(&mut self) -> Result<()> {
        let timeouts = self.default_timeouts;
        self.settings.reset();
        self.choose(|chosen| chosen.custom.clear(), false);
        self.choose(|chosen| chosen.timeouts = timeouts, false);
        self.select(&[], false);
        self.set_zone(None, false)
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
        let transaction = self.transaction.as_ref();
        let known = transaction.map_or(&self.chosen, |open| &open.after_rollback);
        let others = known.custom.keys().filter(|known| **known != name);
        check_size(&name, &value, others.count())?;
        // As in PostgreSQL, the setting still exists after the transaction, even after a rollback.
        if let Some(transaction) = &mut self.transaction {
            for chosen in [
                &mut transaction.after_commit,
                &mut transaction.after_rollback,
            ] {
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
        let mut changed = self.settings.changed().clone();
        if !self.chosen.schemas.is_empty() {
            changed.insert("search_path".to_owned(), self.chosen.search_path());
        }
        changed.extend(self.chosen.timeouts.changed());
        let custom = self.chosen.custom.iter();
        changed.extend(custom.map(|(name, value)| (name.to_string(), value.to_string())));
        changed
    }

    /// Changes settings as `set_config` does, and returns the new values. `texts` is the row that
    /// the query of [`SetConfig`](super::set_config::SetConfig) has returned: three values for each
    /// `set_config`, and one for each `current_setting`. It is empty if there was no row.
    ///
    /// # Errors
    /// As SET.
    pub fn set_config(
        &mut self,
        columns: Vec<Column>,
        texts: Vec<Option<String>>,
    ) -> Result<Outcome> {
        let has_row = !texts.is_empty();
        let mut texts = texts.into_iter();
        let (mut fields, mut shown) = (Vec::new(), Vec::new());
        for column in columns {
            fields.push(ResultColumn::new(column.name, DataType::Text));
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
                            Some(shown_timeout(self.timeout_ms(name, Some(time))?))
                        }
                        _ => value.clone(),
                    };
                    self.command(Command::Set {
                        name: name.clone(),
                        value,
                        is_local,
                    })?;
                    // NULL resets the setting, so the result is its default.
                    Value::Text(shown.map_or_else(|| self.setting(&name), Ok)?)
                }
                false => first.map_or(Value::Null, Value::Text),
            });
        }
        let rows = ResultRows::from(Rows {
            columns: fields,
            rows: if has_row { vec![shown] } else { Vec::new() },
        });
        Ok(Outcome::Rows(rows, "SELECT"))
    }

    /// Returns the modes of the open transaction, or else those of the next one.
    fn modes(&self) -> TransactionModes {
        match &self.transaction {
            Some(transaction) => transaction.modes,
            None => TransactionModes {
                serializable: false,
                read_only: Some(self.settings.are_read_only()),
                deferrable: Some(self.settings.are_deferrable()),
            },
        }
    }

    /// Returns true if the open transaction, or else the next one, is READ ONLY.
    pub fn is_read_only(&self) -> bool {
        self.modes().read_only == Some(true)
    }

    /// Makes the open transaction READ ONLY or READ WRITE, and DEFERRABLE or NOT DEFERRABLE.
    ///
    /// # Errors
    /// `INVALID_SQL` if it is READ ONLY and should become READ WRITE after its first statement or
    /// savepoint.
    pub fn set_modes(&mut self, modes: TransactionModes) -> Result<()> {
        let Some(transaction) = &mut self.transaction else {
            return Ok(());
        };
        let current = &mut transaction.modes;
        let has_begun = transaction.is_used || !transaction.savepoints.is_empty();
        if has_begun && current.read_only == Some(true) && modes.read_only == Some(false) {
            let message = "transaction read-write mode must be set before any query";
            return Err(Error::new(ErrorCode::InvalidSql, message));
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
        if modes.serializable {
            let level = Some(SERIALIZABLE.to_owned());
            self.settings.set("default_transaction_isolation", level)?;
        }
        if let Some(is_read_only) = modes.read_only {
            self.settings.set(DEFAULT_READ_ONLY, switch(is_read_only))?;
        }
        if let Some(is_deferrable) = modes.deferrable {
            self.settings
                .set(DEFAULT_DEFERRABLE, switch(is_deferrable))?;
        }
        Ok(())
    }

    /// Remembers the settings and cursors at a savepoint that the server has set.
    pub fn set_savepoint(&mut self, name: String) {
        if let Some(transaction) = &mut self.transaction {
            transaction.savepoints.push(Savepoint {
                name,
                chosen: self.chosen.clone(),
                after_commit: transaction.after_commit.clone(),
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
        let Some(transaction) = &mut self.transaction else {
            return;
        };
        transaction.has_failed = false;
        let savepoints = &mut transaction.savepoints;
        if let Some(at) = savepoints.iter().rposition(|known| known.name == name) {
            savepoints.truncate(at + 1);
            self.cursors.roll_back_to(savepoints[at].cursors);
            self.chosen.clone_from(&savepoints[at].chosen);
            transaction.modes.read_only = savepoints[at].read_only;
            let after_commit = &savepoints[at].after_commit;
            transaction.after_commit.clone_from(after_commit);
        }
    }

    /// Returns the value of a setting, as SHOW returns it.
    fn setting(&self, name: &str) -> Result<String> {
        Ok(match name {
            "search_path" => self.chosen.search_path(),
            "timezone" => self.chosen.time_zone.name().to_owned(),
            "transaction_isolation" if self.modes().serializable => SERIALIZABLE.to_owned(),
            "transaction_read_only" if self.is_read_only() => "on".to_owned(),
            "transaction_deferrable" if self.modes().deferrable == Some(true) => "on".to_owned(),
            _ if TIMEOUTS.contains(&name) => shown_timeout(self.chosen.timeouts.get(name)),
            _ => match self.chosen.custom.get(name) {
                Some(value) => value.to_string(),
                None => self.settings.get(name)?,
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
            columns: columns.into(),
            rows: rows.collect::<Result<_>>()?,
        }))
    }

    /// Runs a statement about the session itself.
    pub fn command(&mut self, command: Command) -> Result<Outcome> {
        let tag = Tag::new(command.tag());
        match command {
            Command::Set {
                name,
                value,
                is_local,
            } => self.set(&name, value, is_local)?,
            Command::Show(name) if name == ALL => {
                return Ok(Outcome::Rows(self.all_settings()?, "SHOW"));
            }
            Command::Show(name) => {
                let column = shown_name(&name).to_owned();
                let rows = ResultRows::one(column, self.setting(&name)?);
                return Ok(Outcome::Rows(rows, "SHOW"));
            }
            Command::ResetAll => self.reset_all()?,
            Command::DiscardAll => {
                self.reset_all()?;
                self.cursors = Cursors::default();
                self.numbers.clear();
                self.named.remove(None);
                return Ok(Outcome::Deallocated(None, tag));
            }
            Command::Deallocate(name) => {
                self.named.remove(name.as_deref());
                return Ok(Outcome::Deallocated(name, tag));
            }
            Command::Notify => {
                let message = "not supported: NOTIFY; a topic gets its messages from the changes \
                               of tables";
                return Err(Error::new(ErrorCode::InvalidSql, message));
            }
            // `Session::run` has executed these statements.
            Command::Prepare
            | Command::Execute
            | Command::SetModes { .. }
            | Command::SetConfig(_) => {}
            // `Session::run` has dropped the temporary tables.
            Command::DiscardTemporary => {}
            Command::DiscardSequences => self.numbers.clear(),
            Command::Discard | Command::Listen(_) | Command::Unlisten(_) => {}
        }
        Ok(Outcome::Done(tag))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn show_returns_the_settings_of_the_session() {
        let chosen = Chosen {
            schemas: vec!["App".to_owned(), "public".to_owned()],
            time_zone: TimeZone::UTC,
            timeouts: Timeouts::default(),
            custom: BTreeMap::new(),
        };
        let mut state = SessionState::new(Settings::default(), chosen, 0);
        let mut show = |name: &str| match state.command(Command::Show(name.to_owned())) {
            Ok(Outcome::Rows(rows, "SHOW")) => (rows.count(), rows.first_row()),
            _ => panic!("SHOW {name} has no rows"),
        };
        let first = vec![
            Some("application_name".to_owned()),
            Some(String::new()),
            None,
        ];
        assert_eq!(show(ALL), (names().len(), Ok(first)));
        let path = vec![Some("\"App\", public".to_owned())];
        assert_eq!(show("search_path"), (1, Ok(path)));
    }

    #[test]
    fn settings_that_a_rollback_restores_count_towards_the_limit() {
        let chosen = Chosen {
            schemas: Vec::new(),
            time_zone: TimeZone::UTC,
            timeouts: Timeouts::default(),
            custom: BTreeMap::new(),
        };
        let mut state = SessionState::new(Settings::default(), chosen, 0);
        state.begin("id".to_owned(), false);
        for number in 0..types::limits::PG_SETTINGS_MAX {
            let name = format!("app.{number}");
            state.set_custom(&name, None, false).unwrap();
            assert!(state.command(Command::ResetAll).is_ok());
        }
        let error = state.set_custom("app.more", None, false).unwrap_err();
        assert_eq!(error.code, ErrorCode::ValueTooLarge);
    }
}
