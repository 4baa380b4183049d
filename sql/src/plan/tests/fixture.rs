//! A database for tests. It plans statements, and gives each plan to apply as a log entry.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use prost::Message;
use sql_catalog::answer::{Answer, Rows};
use sql_catalog::catalog::Found;
use sql_catalog::failure::Failure;
use sql_catalog::locks::RowLocks;
use sql_catalog::sequences::SequenceSession;
use sql_catalog::session::{Entropy, Inject, Param, PasswordHasher, Session};
use sql_catalog::uploads::Uploads;
use sql_query::{ClusterRow, GroupRow, QueryEngine, SystemFacts, TopicOffsetRow};
use sql_syntax::statement::{Isolation, Statement};
use storage::keys::{Kind, meta};
use storage::memory::MemoryEngine;
use storage::{Batch, Direction, Durability, Engine, KeyRange, Op, Pair, Read, Snapshot};
use types::command::{
    APPLY_VERSION, Audit, Command, CommandKind, Entry, Envelope, Expectation, RowEvent,
};
use types::ids::{JobId, Version, WallTimeUs};
use types::job::Job;
use types::outcome::{Outcome, Rejection};
use types::schema::{AuditRecord, Namespace, Role, RowOp, ScramVerifier};
use types::state_time::StateTime;
use types::value::Value;
use types::{Error, ErrorCode};

use crate::plan::{JobPlan, Plan, Planner, StepInput, Transaction, job_answer, overlay};

pub const NOW: WallTimeUs = 1_776_513_600_000_000;

/// The checker would slow down the few tests with more rows than this.
const CHECKED_ROWS_MAX: usize = 10_000;

struct Counting(AtomicU64);

impl Entropy for Counting {
    fn ulid(&self, _now: WallTimeUs) -> String {
        format!("01HS{:022}", self.0.fetch_add(1, Ordering::Relaxed))
    }

    fn uuid_v7(&self, _now: WallTimeUs) -> [u8; 16] {
        u128::from(self.0.fetch_add(1, Ordering::Relaxed)).to_be_bytes()
    }

    fn uuid_v4(&self) -> [u8; 16] {
        u128::from(self.0.fetch_add(1, Ordering::Relaxed)).to_be_bytes()
    }

    fn snowflake_id(&self, _now: WallTimeUs) -> i64 {
        i64::try_from(self.0.fetch_add(1, Ordering::Relaxed)).expect("small")
    }
}

struct Reversed;

impl PasswordHasher for Reversed {
    fn hash(&self, password: &str) -> types::Result<String> {
        Ok(password.chars().rev().collect())
    }

    fn verify(&self, password: &str, hash: &str) -> types::Result<bool> {
        self.hash(password).map(|known| known == hash)
    }

    fn scram(&self, password: &str) -> types::Result<Option<ScramVerifier>> {
        let reversed = self.hash(password)?;
        Ok(Some(ScramVerifier(format!("scram {reversed}"))))
    }
}

struct NoFacts;

impl SystemFacts for NoFacts {
    fn cluster(&self) -> Vec<ClusterRow> {
        Vec::new()
    }

    fn topic_offsets(&self, _read: &dyn Read) -> storage::Result<Vec<TopicOffsetRow>> {
        Ok(Vec::new())
    }

    fn consumer_groups(
        &self,
        _: &dyn Read,
        _: &types::schema::Topic,
        _: Option<&str>,
        _: i64,
    ) -> storage::Result<Vec<GroupRow>> {
        Ok(Vec::new())
    }

    fn started_at(&self) -> WallTimeUs {
        0
    }
}

pub fn block_on<T>(future: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().build();
    runtime.expect("a runtime").block_on(future)
}

/// A change of a row for which apply has appended messages to topics.
#[derive(Clone, Debug, PartialEq)]
pub struct RecordedEvent {
    pub event: RowEvent,
    pub after: Option<Vec<u8>>,
}

pub struct Database {
    pub storage: MemoryEngine,
    pub planner: Planner,
    /// The session of all statements, for `currval`.
    pub sequences: Arc<SequenceSession>,
    /// The files that all requests contain.
    pub uploads: Option<Arc<Uploads>>,
    /// The list to which statements add the rows that they lock. Without it, FOR UPDATE has no
    /// effect.
    pub locking: Option<Arc<RowLocks>>,
    /// The names of the namespaces with temporary tables, by user.
    temporary: Mutex<BTreeMap<String, String>>,
    /// The time of statements.
    now: AtomicI64,
    index: AtomicU64,
    events: Mutex<Vec<RecordedEvent>>,
    audited: Mutex<Vec<AuditRecord>>,
    others: Mutex<Vec<CommandKind>>,
}

/// A transaction between BEGIN and COMMIT, with the state that its next statement sees.
struct Open {
    transaction: Transaction,
    state: Arc<dyn Snapshot>,
    next_ordinal: u32,
}

impl Open {
    fn new(state: Arc<dyn Snapshot>) -> Open {
        Open {
            transaction: Transaction::new(Arc::clone(&state)),
            state,
            next_ordinal: 0,
        }
    }

    fn push(&mut self, plan: Plan) {
        let mut batch = Batch::new(Arc::clone(&self.state));
        overlay(&mut batch, &plan, &mut self.next_ordinal).expect("memory");
        self.state = Arc::new(batch);
        self.transaction.push(plan).expect("memory");
    }
}

/// The key whose expectation did not hold.
pub type Stale = Vec<u8>;

impl Database {
    pub fn new() -> Database {
        let entropy: Arc<dyn Entropy> = Arc::new(Counting(AtomicU64::new(0)));
        let engine = QueryEngine::new(Arc::new(NoFacts), Arc::clone(&entropy));
        let planner = Planner::new(
            engine,
            Inject {
                entropy,
                passwords: Arc::new(Reversed),
            },
        );
        Database {
            storage: MemoryEngine::new(),
            planner,
            sequences: Arc::default(),
            uploads: None,
            locking: None,
            temporary: Mutex::default(),
            now: AtomicI64::new(NOW),
            index: AtomicU64::new(0),
            events: Mutex::default(),
            audited: Mutex::default(),
            others: Mutex::default(),
        }
    }

    /// Returns a database in which `root` has run these statements.
    pub fn with(statements: &[&str]) -> Database {
        let database = Database::new();
        for statement in statements {
            database.ok("root", statement);
        }
        database
    }

    /// Returns a database with the namespace, table, topic and routes of the getting-started
    /// example.
    pub fn seeded() -> Database {
        let database = Database::new();
        for statement in super::seed_flow::SCHEMA {
            database.ok("root", statement);
        }
        database.take_events();
        database
    }

    /// Sets the time of the state and of the next statements. `seconds` counts from [`NOW`].
    pub fn set_time(&self, seconds: i64) {
        let wall_time = NOW + seconds * 1_000_000;
        self.now.store(wall_time, Ordering::Relaxed);
        let mut value = StateTime {
            wall_time,
            ..StateTime::default()
        }
        .encode_to_vec();
        // Real records have other fields too, so add one.
        value.extend_from_slice(&[0x29, 1, 2, 3, 4, 5, 6, 7, 8]);
        let key = meta::applied();
        let ops = [Op::put(key, value)];
        self.storage
            .write(&ops, Durability::Flushed)
            .expect("memory");
    }

    /// Returns the database with a state that names the latest version of apply, as a node's does.
    pub fn upgraded(self) -> Database {
        let time = StateTime {
            wall_time: NOW,
            apply_version: APPLY_VERSION,
        };
        let (key, value) = (meta::applied(), time.encode_to_vec());
        self.storage
            .write(&[Op::put(key, value)], Durability::Flushed)
            .expect("memory");
        self
    }

    /// Runs all statements in a text as the user `who`. Returns the answer to the last one.
    pub fn run(&self, who: &str, text: &str) -> Result<Answer, Error> {
        self.run_with(who, text, &[])
    }

    pub fn run_with(&self, who: &str, text: &str, values: &[Value]) -> Result<Answer, Error> {
        self.run_typed(who, text, &Param::all(values))
    }

    /// Same as [`Database::run_with`], for parameters that may carry types.
    pub fn run_typed(&self, who: &str, text: &str, params: &[Param]) -> Result<Answer, Error> {
        let mut open: Option<Open> = None;
        let mut answer = Answer::done("");
        for statement in sql_syntax::parse(text)? {
            match (&statement, open.take()) {
                (Statement::Begin { .. }, None) => open = Some(Open::new(self.storage.snapshot())),
                (Statement::Commit, Some(mut open)) => {
                    self.check_references(&mut open, who, true)?;
                    self.end_dropped_sources(&mut open);
                    let state = Arc::clone(&open.state);
                    if let Some(plan) = self.on_commit(state, who) {
                        open.push(plan);
                    }
                    let (expectations, commands) = open.transaction.into_parts();
                    self.apply(&expectations, &commands)
                        .expect("no concurrent writes");
                }
                (statement, Some(mut inner)) => {
                    let state = Arc::clone(&inner.state);
                    let plan = self.plan_on(state, who, statement, params, true)?;
                    answer = plan.answer.clone();
                    inner.push(plan);
                    self.check_references(&mut inner, who, false)?;
                    open = Some(inner);
                }
                (statement, None) => answer = self.run_one(who, statement, params)?,
            }
        }
        assert!(open.is_none(), "left open: {text}");
        Ok(answer)
    }

    fn end_dropped_sources(&self, open: &mut Open) {
        let end = self.planner.end_dropped_sources(&*open.state);
        if let Some(plan) = end.expect("memory") {
            open.push(plan);
        }
    }

    /// Checks the deferrable foreign keys of a transaction that are due.
    fn check_references(&self, open: &mut Open, who: &str, is_end: bool) -> Result<(), Error> {
        let due = open.transaction.due(is_end);
        let temporary = self.temporary(who);
        let (state, session) = (
            Arc::clone(&open.state),
            self.session(who, temporary.as_ref()),
        );
        let checked = self.planner.check_references(state, &session, &due);
        let checked = checked.map_err(|failure| match failure {
            Failure::Refused(error) => error,
            Failure::Storage(error) => panic!("{error}"),
        })?;
        if is_end {
            open.push(checked.plan);
        }
        Ok(())
    }

    fn run_one(&self, who: &str, statement: &Statement, params: &[Param]) -> Result<Answer, Error> {
        let state = self.storage.snapshot();
        let plan = self.plan_on(state, who, statement, params, false)?;
        assert_eq!(plan.writes, !plan.commands.is_empty(), "{statement:?}");
        self.apply(&plan.expectations, &plan.commands)
            .expect("no concurrent writes");
        let Some(id) = plan.job else {
            return Ok(plan.answer);
        };
        self.end_job(id)?;
        match plan.writes {
            true => {
                Ok(job_answer(&self.job(id).expect("kept"))
                    .map_or(plan.answer, |(answer, _)| answer))
            }
            false => self.run_one(who, statement, params),
        }
    }

    pub fn ok(&self, who: &str, text: &str) -> Answer {
        self.run(who, text)
            .unwrap_or_else(|error| panic!("{text}: {error}"))
    }

    /// Runs a statement that returns a message and no rows. Returns the message.
    pub fn done(&self, who: &str, text: &str) -> String {
        match self.ok(who, text) {
            Answer::Done { message, .. } => message,
            Answer::Rows(rows) => panic!("{text}: {rows:?}"),
        }
    }

    pub fn refused(&self, who: &str, text: &str) -> Error {
        let before = self.everything();
        let error = self.run(who, text).expect_err(text);
        assert_eq!(
            self.everything(),
            before,
            "a refused statement changed something: {text}"
        );
        error
    }

    /// Runs a statement and returns the rows of its SELECT or RETURNING.
    pub fn rows(&self, who: &str, text: &str) -> Vec<Vec<Value>> {
        match self.ok(who, text) {
            Answer::Rows(rows)
            | Answer::Done {
                returning: Some(rows),
                ..
            } => rows.rows,
            other @ Answer::Done { .. } => panic!("{text}: {other:?}"),
        }
    }

    /// Does the same as [`Database::rows`], and returns each row as text.
    pub fn texts(&self, who: &str, text: &str) -> Vec<String> {
        let cells = |row: &Vec<Value>| row.iter().map(types::cell::to_text).collect::<Vec<_>>();
        self.rows(who, text)
            .iter()
            .map(|row| cells(row).join("|"))
            .collect()
    }

    /// Plans one statement on the current state.
    pub fn plan(&self, who: &str, text: &str) -> Result<Plan, Error> {
        let statement = sql_syntax::parse(text)?.remove(0);
        self.plan_on(self.storage.snapshot(), who, &statement, &[], false)
    }

    /// Plans a statement that writes, or runs one that reads, and ignores the result.
    pub fn plan_or_read(&self, who: &str, text: &str) -> Result<(), Error> {
        self.plan(who, text).map(|_| ())
    }

    /// Plans the statements of a transaction on the current state. They are not applied.
    pub fn plan_transaction(&self, who: &str, text: &str) -> (Vec<Expectation>, Vec<Command>) {
        self.plan_at(Isolation::RepeatableRead, who, text)
    }

    /// Plans the statements of a SERIALIZABLE transaction on the current state. They are not
    /// applied.
    pub fn plan_serializable(&self, who: &str, text: &str) -> (Vec<Expectation>, Vec<Command>) {
        self.plan_at(Isolation::Serializable, who, text)
    }

    fn plan_at(&self, level: Isolation, who: &str, text: &str) -> (Vec<Expectation>, Vec<Command>) {
        let transaction = Transaction::recording(self.storage.snapshot(), level);
        let mut open = Open {
            state: transaction.state(),
            transaction,
            next_ordinal: 0,
        };
        for statement in sql_syntax::parse(text).expect(text) {
            let state = Arc::clone(&open.state);
            let plan = self.plan_on(state, who, &statement, &[], true);
            open.push(plan.expect(text));
        }
        self.end_dropped_sources(&mut open);
        self.check_references(&mut open, who, true).expect(text);
        let reads = open.transaction.read_expectations().expect("reads little");
        let (mut expectations, commands) = open.transaction.into_parts();
        expectations.extend(reads);
        (expectations, commands)
    }

    /// Returns the state that a transaction sees after these statements.
    pub fn state_after(&self, who: &str, text: &str) -> Arc<dyn Snapshot> {
        let mut open = Open::new(self.storage.snapshot());
        for statement in sql_syntax::parse(text).expect(text) {
            let plan = self.plan_on(Arc::clone(&open.state), who, &statement, &[], true);
            open.push(plan.expect(text));
        }
        open.state
    }

    /// Plans a statement on the given state.
    pub fn plan_on(
        &self,
        read: Arc<dyn Snapshot>,
        who: &str,
        statement: &Statement,
        params: &[Param],
        in_transaction: bool,
    ) -> Result<Plan, Error> {
        let temporary = self.temporary(who);
        let session = Session {
            locking: self.locking.as_ref().filter(|_| statement.locks_rows()),
            rounds: None,
            ..self.session(who, temporary.as_ref())
        };
        let planned = block_on(async {
            if statement.is_read() {
                let answer = self.planner.read(read, statement, &session, params).await?;
                return Ok(Plan::nothing(answer));
            }
            self.planner
                .plan(read, statement, &session, params, in_transaction)
                .await
        });
        planned.map_err(|failure| match failure {
            Failure::Refused(error) => error,
            Failure::Storage(error) => panic!("{error}"),
        })
    }

    pub fn session<'a>(
        &'a self,
        who: &'a str,
        temporary: Option<&'a Arc<Found<Namespace>>>,
    ) -> Session<'a> {
        Session {
            namespace: Some("demo"),
            ip: Some([127, 0, 0, 1].into()),
            sequences: Some(&self.sequences),
            uploads: self.uploads.as_ref(),
            temporary,
            ..Session::new(who, self.role(who), self.now.load(Ordering::Relaxed))
        }
    }

    // ---- Temporary tables ---------------------------------------------------------------------

    /// Lets a user create temporary tables. Returns the name of their namespace.
    pub fn begin_session(&self, who: &str) -> String {
        let index = self.index.load(Ordering::Relaxed);
        let state = self.storage.snapshot();
        let created = self
            .planner
            .create_temporary_namespace(&*state, index, who, NOW);
        let (name, plan) = created.expect("there are few sessions");
        self.apply(&plan.expectations, &plan.commands)
            .expect("no concurrent writes");
        let mut temporary = self.temporary.lock().expect("lock");
        temporary.insert(who.to_owned(), name.clone());
        name
    }

    /// Drops the temporary tables of a user.
    pub fn end_session(&self, who: &str) {
        let name = self.temporary.lock().expect("lock").remove(who);
        let name = name.expect("the user has a session");
        let state = self.storage.snapshot();
        let planned = self.planner.drop_temporary_namespace(&state, &name, NOW);
        let plan = planned.expect("fits in a log entry").expect("exists");
        self.apply(&plan.expectations, &plan.commands)
            .expect("no concurrent writes");
    }

    fn temporary(&self, who: &str) -> Option<Arc<Found<Namespace>>> {
        let name = self.temporary.lock().expect("lock").get(who)?.clone();
        let catalog = self.planner.engine().catalog();
        let found = catalog.namespace(&*self.storage.snapshot(), &name);
        found.expect("memory").map(Arc::new)
    }

    fn on_commit(&self, read: Arc<dyn Snapshot>, who: &str) -> Option<Plan> {
        let temporary = self.temporary(who);
        let session = self.session(who, temporary.as_ref());
        self.planner.on_commit(read, &session).expect("memory")
    }

    // ---- Users and jobs -----------------------------------------------------------------------

    fn role(&self, who: &str) -> Role {
        if who == "root" {
            return Role::System;
        }
        let catalog = self.planner.engine().catalog();
        let account = catalog
            .user(&*self.storage.snapshot(), who)
            .expect("memory");
        account.map_or(Role::User, |user| user.record.role)
    }

    /// Executes the remaining steps of a job.
    pub fn end_job(&self, id: JobId) -> Result<(), Error> {
        while let Some(JobPlan { plan, .. }) = self.plan_job(id) {
            self.apply(&plan.expectations, &plan.commands)
                .expect("no concurrent writes");
        }
        self.job(id)
            .and_then(|job| job.state.error())
            .map_or(Ok(()), Err)
    }

    /// Plans the next step of a job.
    pub fn plan_job(&self, id: JobId) -> Option<JobPlan> {
        let state = self.storage.snapshot();
        let input = StepInput {
            now: NOW,
            ..StepInput::default()
        };
        self.planner.job_step(&state, id, input).expect("memory")
    }

    /// Returns the record of a job.
    pub fn job(&self, id: JobId) -> Option<Job> {
        let catalog = self.planner.engine().catalog();
        let found = catalog.job(&*self.storage.snapshot(), id).expect("memory");
        found.map(|found| Job::clone(&found.record))
    }

    /// Applies an envelope. Returns the key of the first expectation that does not hold, and panics
    /// if a command is refused.
    pub fn apply(&self, expectations: &[Expectation], commands: &[Command]) -> Result<(), Stale> {
        match self.try_apply(expectations, commands) {
            Ok(()) => Ok(()),
            Err(Rejection::Stale { key }) => Err(key.to_vec()),
            Err(other) => panic!("{other:?}"),
        }
    }

    /// Same as [`Database::apply`], for commands that apply may refuse.
    pub fn try_apply(
        &self,
        expectations: &[Expectation],
        commands: &[Command],
    ) -> Result<(), Rejection> {
        let envelope = Envelope {
            expectations: expectations.to_vec(),
            commands: commands.to_vec(),
            ..Envelope::default()
        };
        raft_apply::check_form(&envelope).expect("the leader would propose it");
        let entry = Entry {
            apply_version: APPLY_VERSION,
            lease_time: 0,
            wall_time: self.now.load(Ordering::Relaxed),
            envelopes: vec![envelope],
        };
        let index = self.index.fetch_add(1, Ordering::Relaxed) + 1;
        let mut batch = Batch::new(self.storage.snapshot());
        let outcomes = raft_apply::apply_entry(&mut batch, index, &entry, &BTreeSet::new());
        self.storage
            .write(&batch.into_ops(), Durability::Flushed)
            .expect("memory");
        if let Outcome::Rejected(rejection) = outcomes.expect("the node continues").remove(0) {
            return Err(rejection);
        }
        for kind in commands.iter().filter_map(|command| command.kind.as_ref()) {
            self.record(kind);
        }
        Ok(())
    }

    /// Keeps an applied command for the tests that look at it.
    fn record(&self, kind: &CommandKind) {
        match kind {
            CommandKind::Write(_) => {
                let events = kind.events().map(|(event, after)| RecordedEvent {
                    event: event.clone(),
                    after: after.map(<[u8]>::to_vec),
                });
                self.events.lock().expect("lock").extend(events);
            }
            CommandKind::Audit(Audit { record, .. }) => {
                let record = serde_json::from_slice(record).expect("JSON");
                self.audited.lock().expect("lock").push(record);
            }
            CommandKind::JobStep(_) | CommandKind::AdvanceSequence(_) => {}
            other => self.others.lock().expect("lock").push(other.clone()),
        }
    }

    /// Returns the events since the last call.
    pub fn take_events(&self) -> Vec<RecordedEvent> {
        std::mem::take(&mut self.events.lock().expect("lock"))
    }

    /// Returns the events since the last call as texts with the operation and the message key.
    pub fn event_keys(&self) -> Vec<String> {
        let shown = |recorded: RecordedEvent| {
            let op = RowOp::try_from(recorded.event.op).expect("an op");
            format!("{} {}", op.as_lower_str(), recorded.event.message_key)
        };
        self.take_events().into_iter().map(shown).collect()
    }

    /// Returns the audit records since the last call.
    pub fn audited(&self) -> Vec<AuditRecord> {
        std::mem::take(&mut self.audited.lock().expect("lock"))
    }

    /// Returns the commands since the last call that are neither writes nor audit records.
    pub fn others(&self) -> Vec<CommandKind> {
        std::mem::take(&mut self.others.lock().expect("lock"))
    }

    /// Returns all keys and values with this prefix, without their versions.
    pub fn under(&self, prefix: &[u8]) -> Vec<Pair> {
        let state = self.storage.snapshot();
        state
            .scan(&KeyRange::prefix(prefix), Direction::Forward)
            .map(|pair| {
                let (key, value) = pair.expect("memory");
                let (_, rest) = Version::split(&value).expect("a version");
                (key, rest.to_vec())
            })
            .collect()
    }

    /// Returns all keys and values as they are stored, except for the audit log.
    pub fn everything(&self) -> Vec<Pair> {
        let state = self.storage.snapshot();
        Kind::ALL
            .into_iter()
            .filter(|kind| !matches!(kind, Kind::Audit | Kind::BulkAudit))
            .flat_map(|kind| state.scan(&KeyRange::prefix(&kind.prefix()), Direction::Forward))
            .map(|pair| pair.expect("memory"))
            .collect()
    }
}

/// Every test ends with the checker.
impl Drop for Database {
    fn drop(&mut self) {
        let state = self.storage.snapshot();
        let rows = storage::check::under(&*state, &Kind::Row.prefix());
        if !std::thread::panicking() && rows.count() <= CHECKED_ROWS_MAX {
            let violations = crate::check::state(&self.planner, &state);
            assert_eq!(violations.expect("memory"), [""; 0]);
        }
    }
}

/// Asserts that an error has this code and contains this text.
#[track_caller]
pub fn assert_error(error: &Error, code: ErrorCode, part: &str) {
    assert_eq!(error.code, code, "{error}");
    assert!(error.message.contains(part), "{error}");
}

/// Returns the rows of an answer.
pub fn rows_of(answer: Answer) -> Rows {
    match answer {
        Answer::Rows(rows) => rows,
        Answer::Done { returning, .. } => returning.expect("RETURNING"),
    }
}

pub fn text(text: &str) -> Value {
    Value::Text(text.to_owned())
}
