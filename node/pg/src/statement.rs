//! A statement of a client, with all that its session must know about it.

use std::collections::BTreeMap;

use service::sql::Trees;
use sql::Statement;
use sql::names::QualifiedName;
use sql::param::TypeText;
use sql::parse::SetConfig;
use sql::statement::{
    AdvisoryAction, AdvisoryCall, CursorStatement, SessionStatement, TransactionModes,
};
use types::erased::Erased;
use types::limits::{DEADLINE_DEFAULT_MS, DEADLINE_MAX_MS};
use types::trace::TraceParent;
use types::value::DataType;
use types::{Error, ErrorCode, Result};

/// A parsed statement.
pub struct Sent<'a> {
    /// The text, as the client has sent it.
    pub text: &'a str,
    /// The statement, for the SQL service of this node. There is exactly one.
    pub parsed: Erased<Trees>,
    /// What the session does with it.
    pub action: Action,
    /// The trace that the client has named in a comment, which is not part of `text`.
    pub traceparent: Option<TraceParent>,
}

/// The variants of [`Statement`] that a session tells apart. A future that holds this type compiles
/// much faster than one that holds a `Statement` with its syntax trees.
pub enum Action {
    Begin(TransactionModes),
    Commit,
    Rollback,
    Chain {
        commits: bool,
    },
    Savepoint(String),
    ReleaseSavepoint(String),
    RollbackTo(String),
    Use(String),
    Session(Box<SessionStatement>),
    SetConfig(SetConfig),
    /// Calls of `set_config`, and the text of a query for advisory locks that runs after them.
    SetConfigAndLock(SetConfig, String),
    /// The SQL service runs the statement.
    Service,
}

/// The part of a statement in the transaction of a message with several ones.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Part {
    /// It begins or ends a transaction.
    Control,
    /// It only concerns the session, as SET does.
    Own,
    /// The SQL service runs it, and it cannot write.
    Read,
    /// It may write.
    Write,
}

/// The types that a client has chosen for the parameters of a statement.
#[derive(Clone, Default)]
pub struct ChosenTypes {
    /// The types of their values.
    pub values: Vec<Option<DataType>>,
    /// The types that parameters carry, by position.
    pub declared: BTreeMap<usize, TypeText>,
}

impl<'a> Sent<'a> {
    /// Returns the statement of a text.
    ///
    /// # Errors
    /// INVALID_SQL if there are several.
    pub fn new(text: &'a str, parsed: Trees) -> Result<Sent<'a>> {
        let [statement] = &parsed[..] else {
            return Err(Error::new(
                ErrorCode::InvalidSql,
                "expected a single statement",
            ));
        };
        let action = match statement {
            Statement::Begin(modes) => Action::Begin(*modes),
            Statement::Commit => Action::Commit,
            Statement::Rollback => Action::Rollback,
            Statement::Chain { commits } => Action::Chain { commits: *commits },
            Statement::Savepoint(name) => Action::Savepoint(name.clone()),
            Statement::ReleaseSavepoint(name) => Action::ReleaseSavepoint(name.clone()),
            Statement::RollbackTo(name) => Action::RollbackTo(name.clone()),
            Statement::Use(namespace) => Action::Use(namespace.clone()),
            Statement::Session(statement) => Action::Session(statement.clone()),
            Statement::Select(query) | Statement::LeaderSelect(query) => {
                SetConfig::of(query).map_or(Action::Service, Action::SetConfig)
            }
            Statement::AdvisoryLocks(locks) => {
                let action = locks.settings.as_ref().and_then(|(query, rest)| {
                    SetConfig::of(query).map(|calls| Action::SetConfigAndLock(calls, rest.clone()))
                });
                action.unwrap_or(Action::Service)
            }
            _ => Action::Service,
        };
        Ok(Sent {
            text,
            parsed: Erased::new(parsed),
            action,
            traceparent: None,
        })
    }

    fn statement(&self) -> &Statement {
        &self.parsed[0]
    }

    /// Returns the statement if it is about the session.
    pub fn of_session(&self) -> Option<&SessionStatement> {
        match &self.action {
            Action::Session(statement) => Some(statement),
            _ => None,
        }
    }

    /// See [`Statement::tag`].
    pub fn tag(&self) -> &'static str {
        self.statement().tag()
    }

    /// Returns the part that the statement has among several.
    pub fn part(&self) -> Part {
        use SessionStatement::{Copy, Cursor, Execute};
        match (&self.action, self.of_session()) {
            (
                Action::Begin(_)
                | Action::Commit
                | Action::Rollback
                | Action::Chain { .. }
                | Action::RollbackTo(_),
                _,
            ) => Part::Control,
            (Action::Use(_), _) | (_, Some(Cursor(CursorStatement::Close(_)))) => Part::Read,
            (_, Some(Copy(_) | Cursor(_) | Execute(_))) => Part::Write,
            (Action::SetConfig(_) | Action::Session(_), _) => Part::Own,
            _ if self.is_query() => Part::Read,
            _ => Part::Write,
        }
    }

    /// Returns true if the statement can run in a transaction that has failed.
    pub fn ends_failure(&self) -> bool {
        self.part() == Part::Control && !matches!(self.action, Action::Begin(_))
    }

    /// Returns true if the statement only reads, except that a query may take numbers from a
    /// sequence, or locks.
    pub fn is_query(&self) -> bool {
        use Statement::*;
        matches!(self.of_session(), Some(SessionStatement::Show(_)))
            || matches!(
                self.statement(),
                Select(_)
                    | LeaderSelect(_)
                    | AdvisoryLocks(_)
                    | ShowSteps(_)
                    | ShowJobs(_)
                    | ShowCancelled(_)
            )
            || matches!(
                self.statement(),
                Explain(..) | ExplainWrite(..) | ShowNamespaces | ShowTables { .. }
            )
    }

    /// Returns true for a write without RETURNING.
    pub fn has_no_rows(&self) -> bool {
        match self.statement() {
            Statement::Insert(insert) => insert.returning.is_none(),
            Statement::Update(update) => update.returning.is_none(),
            Statement::Delete(delete) => delete.returning.is_none(),
            _ => false,
        }
    }

    /// See [`Statement::polls`].
    pub fn polls(&self) -> bool {
        self.statement().polls()
    }

    /// See [`Statement::bypasses_transaction`].
    pub fn bypasses_transaction(&self) -> bool {
        self.statement().bypasses_transaction()
    }

    /// See [`Statement::creates_temporary`].
    pub fn creates_temporary(&self) -> bool {
        self.statement().creates_temporary()
    }

    /// Returns true if the statement has such an effect on advisory locks that outlive their
    /// transaction.
    pub fn locks_session(&self, is_meant: impl Fn(AdvisoryAction) -> bool) -> bool {
        let statement = match self.statement() {
            Statement::ExecuteAs(execute) => &execute.statement,
            statement => statement,
        };
        let is_meant =
            |call: &AdvisoryCall| !call.function.of_transaction && is_meant(call.function.action);
        matches!(statement, Statement::AdvisoryLocks(locks) if locks.calls.iter().any(is_meant))
    }

    /// Returns the time that the statement may take. Migration tools wait for an advisory lock, or
    /// for a lock on a table, until another migration has ended. The others may have to read or
    /// change all rows of a table.
    pub fn deadline_ms(&self) -> u64 {
        let is_long = self.statement().runs_any(|statement| {
            let words = ["ALTER", "CREATE", "DELETE", "LOCK", "REINDEX", "UPDATE"];
            matches!(statement, Statement::EveryUser(_))
                || matches!(statement, Statement::DropUsers(drop) if drop.purges)
                || words.iter().any(|word| statement.kind().starts_with(word))
        });
        match is_long || self.locks_session(|action| action == AdvisoryAction::Lock) {
            true => DEADLINE_MAX_MS,
            false => DEADLINE_DEFAULT_MS,
        }
    }

    /// If the statement writes or locks rows, returns its kind, and the table of an INSERT, UPDATE
    /// or DELETE.
    pub fn write(&self) -> Option<(&'static str, Option<&QualifiedName>)> {
        let table = match self.statement() {
            Statement::AdvisoryLocks(_) | Statement::SetConstraints(_) => return None,
            statement if statement.is_read() => return None,
            Statement::Insert(insert) => Some(&insert.table),
            Statement::Update(update) => Some(&update.table),
            Statement::Delete(delete) => Some(&delete.table),
            _ => None,
        };
        Some((self.statement().kind(), table))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sent(text: &str) -> Sent<'_> {
        let parsed = sql::Parsed::from(sql::parse(text).expect(text));
        Sent::new(text, parsed.into()).expect(text)
    }

    #[test]
    fn tags_are_those_of_postgresql() {
        for (text, tag, is_query) in [
            ("/* a */ (SELECT 'DELETE')", "SELECT", true),
            ("with a (update) as (select 1) (select 2)", "SELECT", true),
            (
                "WITH a AS (DELETE FROM t RETURNING *) SELECT * FROM a",
                "SELECT",
                false,
            ),
            (
                "WITH a AS (SELECT 1) DELETE FROM t USING a",
                "DELETE",
                false,
            ),
            ("select 1 into t", "SELECT", false),
            (
                "EXECUTE AS USER 'ann' (INSERT INTO t VALUES (1))",
                "INSERT",
                false,
            ),
            (
                "create or replace temp view v as select 1",
                "CREATE VIEW",
                false,
            ),
            ("DROP TYPE a, b", "DROP TYPE", false),
            ("ALTER VIEW v OWNER TO ann", "ALTER VIEW", false),
            (
                "ALTER TABLE v SET (security_barrier = off)",
                "ALTER TABLE",
                false,
            ),
            ("DROP TRIGGER IF EXISTS a ON t", "DROP TRIGGER", false),
            (
                "DROP MATERIALIZED VIEW IF EXISTS v",
                "DROP MATERIALIZED VIEW",
                false,
            ),
            ("SHOW ALL", "SHOW", true),
        ] {
            assert_eq!(
                (sent(text).tag(), sent(text).is_query()),
                (tag, is_query),
                "{text}"
            );
        }
    }

    #[test]
    fn words_in_names_and_strings_have_no_meaning() {
        for (text, creates) in [
            ("CREATE OR REPLACE TEMPORARY VIEW v AS SELECT 1", true),
            ("CREATE TABLE pg_temp.t AS SELECT 1", true),
            ("SELECT 1 INTO TEMP t", true),
            (
                "DO $$ BEGIN IF true THEN CREATE TEMP TABLE t (id INT); END IF; END $$",
                true,
            ),
            ("CREATE TABLE attempts (temp INT)", false),
        ] {
            assert_eq!(sent(text).creates_temporary(), creates, "{text}");
        }
        for (text, deadline) in [
            ("alter table t ADD PRIMARY KEY (a)", DEADLINE_MAX_MS),
            ("DROP USER ann PURGE", DEADLINE_MAX_MS),
            ("DO $$ BEGIN CREATE INDEX ON t (a); END $$", DEADLINE_MAX_MS),
            ("EXECUTE AS USER 'ann' (DELETE FROM t)", DEADLINE_MAX_MS),
            ("SELECT PG_ADVISORY_LOCK_shared(1)", DEADLINE_MAX_MS),
            ("SELECT pg_advisory_xact_lock(1)", DEADLINE_DEFAULT_MS),
            ("SELECT 'pg_advisory_lock'", DEADLINE_DEFAULT_MS),
        ] {
            assert_eq!(sent(text).deadline_ms(), deadline, "{text}");
        }
        assert!(sent("INSERT INTO t VALUES ('returning')").has_no_rows());
        assert!(!sent("INSERT INTO t VALUES (1) RETURNING id").has_no_rows());
    }
}
