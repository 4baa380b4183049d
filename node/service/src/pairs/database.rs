//! The planner, apply and a state in memory, without a log and without threads.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures::executor::block_on;
use prost::Message;
use raft::apply::{all_hold, apply_entry, check_form};
use sql::statement::{Consume, Isolation};
use sql::{
    Answer, Catalog, Entropy, Failure, Found, Inject, OwnersStep, PasswordHasher, Planner,
    QueryEngine, SequenceSession, Session, Statement, Transaction, Uploads,
};
use storage::keys::{Kind, meta, topics as topic_keys};
use storage::memory::MemoryEngine;
use storage::user_bytes::{ALL_COUNTED, cursor};
use storage::{Batch, Direction, Durability, Engine, KeyRange, Op, Snapshot};
use topics::ApplyContext;
use types::ErrorCode;
use types::cell::to_text;
use types::command::{
    APPLY_VERSION, APPLY_VERSION_MIN, Ack, Claim, Command, CommandKind, CountBytes, Entry,
    Envelope, Expectation, Position,
};
use types::file::{FileId, FileRecord};
use types::ids::{JobId, LeaseTimeMs, LogIndex, Version, WallTimeUs};
use types::job::{Job, JobWork};
use types::outcome::{CommandResult, Outcome, Rejection};
use types::schema::{Namespace, Role, ScramVerifier, Topic};
use types::state_time::StateTime;
use types::steps::StepState;

use super::reads::Reads;
use super::script::{Action, Case, Step};
use super::steps::{envelope, job_step, of_plan};
use super::summary::content;
use crate::sql::inject::{ClusterFacts, Ids};

const BEGAN: WallTimeUs = 1_776_513_600_000_000;

/// The last log index of any database. Caches need a new version for each new value of a key.
static LAST_INDEX: AtomicU64 = AtomicU64::new(0);

/// The result that a client gets.
pub type Reply = Result<String, ErrorCode>;

/// A plan, or the error that a client gets instead.
pub type Attempt = Result<Planned, ErrorCode>;

/// The error is a fault that would stop a node.
type Checked<T> = Result<T, String>;

#[derive(Default, PartialEq)]
pub struct Planned {
    envelope: Envelope,
    answer: String,
    job: Option<JobId>,
    /// True if the case must be planned again after the job.
    continues: bool,
}

impl Planned {
    pub fn writes(&self) -> bool {
        !self.envelope.commands.is_empty()
    }
}

/// An envelope that apply has accepted.
pub struct Commit {
    pub commands: Vec<(Command, CommandResult)>,
    pub at: ApplyContext,
    pub before: Arc<dyn Snapshot>,
    pub after: Arc<dyn Snapshot>,
}

pub struct Database {
    storage: MemoryEngine,
    planner: Planner,
    inject: Inject,
    index: LogIndex,
    lease_time: LeaseTimeMs,
    /// The lease that was granted last before this database was copied.
    lease: String,
    granted: String,
    /// A planted bug: plans expect nothing of this kind of record.
    pub forgets: Option<Kind>,
    /// The distance of the wall clock from the right time, in µs.
    clock_error: i64,
    apply_version: u32,
    /// The commits that nobody has taken yet, if they are wanted.
    pub commits: Option<Vec<Commit>>,
    /// The keys that were read, if they are wanted.
    pub reads: Option<Reads>,
    /// The message of the last error that a client has got.
    pub last_error: RefCell<String>,
}

/// Real hashes are slow, and differ each time.
struct Plain;

impl PasswordHasher for Plain {
    fn hash(&self, password: &str) -> types::Result<String> {
        Ok(password.to_owned())
    }

    fn verify(&self, password: &str, hash: &str) -> types::Result<bool> {
        Ok(password == hash)
    }

    fn scram(&self, _: &str) -> types::Result<Option<ScramVerifier>> {
        Ok(None)
    }
}

impl Database {
    pub fn new() -> Database {
        let entropy: Arc<dyn Entropy> = Arc::new(Ids::new(1));
        let facts = Arc::new(ClusterFacts::new(Catalog::new()));
        let engine = QueryEngine::new(facts, Arc::clone(&entropy));
        let passwords = Arc::new(Plain);
        let inject = Inject { entropy, passwords };
        Database {
            storage: MemoryEngine::new(),
            planner: Planner::new(engine, inject.clone()),
            inject,
            index: 0,
            lease_time: 0,
            lease: String::new(),
            granted: String::new(),
            forgets: None,
            clock_error: 0,
            apply_version: APPLY_VERSION,
            commits: None,
            reads: None,
            last_error: RefCell::default(),
        }
    }

    /// Returns a database with the same state, which shares the planner and its caches.
    pub fn copy(&self) -> Database {
        let (state, storage) = (self.state(), MemoryEngine::new());
        let of_kind =
            |kind: Kind| state.scan(&KeyRange::prefix(&kind.prefix()), Direction::Forward);
        let pairs = Kind::ALL.into_iter().flat_map(of_kind).map(Result::unwrap);
        let ops: Vec<Op> = pairs.map(|(key, value)| Op::put(key, value)).collect();
        storage.write(&ops, Durability::Flushed).unwrap();
        Database {
            storage,
            planner: self.planner.clone(),
            inject: self.inject.clone(),
            lease: self.granted.clone(),
            granted: self.granted.clone(),
            commits: None,
            reads: None,
            last_error: RefCell::default(),
            ..*self
        }
    }

    pub fn replace_planner(&mut self) {
        self.planner = Planner::new(self.planner.engine().clone(), self.inject.clone());
    }

    pub fn state(&self) -> Arc<dyn Snapshot> {
        match &self.reads {
            Some(reads) => reads.of(self.storage.snapshot()),
            None => self.storage.snapshot(),
        }
    }

    pub fn planner(&self) -> &Planner {
        &self.planner
    }

    pub fn catalog(&self) -> &Catalog {
        self.planner.engine().catalog()
    }

    pub fn index(&self) -> LogIndex {
        self.index
    }

    pub fn lease_time(&self) -> LeaseTimeMs {
        self.lease_time
    }

    pub fn now(&self) -> WallTimeUs {
        BEGAN + self.clock_error + i64::try_from(self.lease_time).unwrap() * 1_000
    }

    /// Returns the value of `$lease`.
    pub fn lease(&self) -> &str {
        match self.lease.is_empty() {
            true => &self.granted,
            false => &self.lease,
        }
    }

    /// Lets `$lease` follow the claims of this copy.
    pub fn forget_lease(&mut self) {
        self.lease.clear();
    }

    pub fn check(&self) -> Checked<()> {
        let violations =
            crate::state::check::state(self.state()).map_err(|error| error.to_string())?;
        match violations.is_empty() {
            true => Ok(()),
            false => Err(violations.join("; ")),
        }
    }

    // ---- Planning -----------------------------------------------------------------------------

    pub fn plan(&self, case: &Case) -> Checked<Attempt> {
        let planned = match case.action(self.lease()) {
            Action::Sql(statements) => match &statements[..] {
                [Statement::Consume(consume)] => self.plan_consume(consume),
                [Statement::Begin(_), inner @ .., Statement::Commit] => {
                    self.plan_sql(&case.user, inner, true, None)
                }
                statements => self.plan_sql(&case.user, statements, false, None),
            },
            Action::Step(step) => step.plan(self).map(|envelope| Planned {
                envelope: envelope.unwrap_or_default(),
                ..Planned::default()
            }),
            _ => panic!("{case} has no plan"),
        };
        match planned {
            Ok(planned) => Ok(Ok(planned)),
            Err(Failure::Refused(error)) if error.code != ErrorCode::InternalError => {
                Ok(Err(self.refusal(error)))
            }
            Err(fault) => Err(format!("{case}: {fault}")),
        }
    }

    fn refusal(&self, error: types::Error) -> ErrorCode {
        self.last_error.replace(error.message);
        error.code
    }

    /// Returns the rows of a query as `(1, a) (2, b)`. The user needs no account and no privileges.
    pub fn select(
        &self,
        state: Arc<dyn Snapshot>,
        user: &str,
        query: &Statement,
    ) -> sql::Result<String> {
        let temporary = self.temporary(user)?;
        let session = Session {
            namespace: Some("s"),
            temporary: temporary.as_ref(),
            ..Session::new(user, Role::System, self.now())
        };
        self.rows(state, &session, query)
    }

    fn rows(
        &self,
        state: Arc<dyn Snapshot>,
        session: &Session<'_>,
        query: &Statement,
    ) -> sql::Result<String> {
        let Answer::Rows(result) = block_on(self.planner.read(state, query, session, &[]))? else {
            panic!("a query returns rows");
        };
        let cells = result
            .rows
            .iter()
            .map(|row| row.iter().map(to_text).collect::<Vec<_>>());
        Ok(cells
            .map(|row| format!("({})", row.join(", ")))
            .collect::<Vec<_>>()
            .join(" "))
    }

    fn temporary(&self, user: &str) -> storage::Result<Option<Arc<Found<Namespace>>>> {
        let mut all = self.catalog().temporary_namespaces(&*self.state())?;
        all.retain(|of| of.record.session.as_ref().is_some_and(|of| of.user == user));
        Ok(all.pop().map(Arc::new))
    }

    /// Returns true if committing an earlier plan is the same as running its case now.
    pub fn is_current(&self, case: &Case, earlier: &Attempt) -> Checked<bool> {
        let Ok(earlier) = earlier else {
            return Ok(false);
        };
        let holds = all_hold(&*self.state(), &earlier.envelope.expectations).unwrap();
        if earlier.writes() && !holds {
            return Ok(true);
        }
        let (commands, answer) = (&earlier.envelope.commands, &earlier.answer);
        let is_same = |now: Planned| (&now.envelope.commands, &now.answer) == (commands, answer);
        Ok(self.plan(case)?.is_ok_and(is_same))
    }

    /// Plans the step of EXECUTE AS EVERY USER for its next owner, unless it waits for another job.
    pub fn plan_for_owner(&self, found: &Found<Job>, owner: &str) -> sql::Result<Option<Envelope>> {
        let job = &found.record;
        let JobWork::EveryUser(work) = &job.work else {
            panic!("only this job has owners");
        };
        let step = OwnersStep {
            job: job.id,
            owners: 1,
        };
        let statements = sql::parse::parse(&work.text)?;
        match self.plan_sql(&job.started_by, &statements, false, Some(step)) {
            Ok(planned) => Ok((!planned.continues).then_some(planned.envelope)),
            Err(Failure::Refused(error)) if error.code != ErrorCode::InternalError => Ok(Some(
                of_plan(sql::skip_owner(found, owner, error, self.now())?),
            )),
            Err(fault) => Err(fault),
        }
    }

    fn plan_sql(
        &self,
        user: &str,
        all: &[Statement],
        is_open: bool,
        step: Option<OwnersStep>,
    ) -> sql::Result<Planned> {
        let account = self.catalog().user(&*self.state(), user)?;
        let Some(role) = account
            .map(|found| found.record.role)
            .or((user == "root").then_some(Role::System))
        else {
            return Err(types::Error::new(ErrorCode::PermissionDenied, "no such user").into());
        };
        let (sequences, uploads) = (Arc::<SequenceSession>::default(), uploads());
        let temporary = self.temporary(user)?;
        let session = Session {
            temporary: temporary.as_ref(),
            namespace: Some("s"),
            sequences: Some(&sequences),
            uploads: Some(&uploads),
            step,
            ..Session::new(user, role, self.now())
        };
        let mut transaction = match is_open || matches!(all, [Statement::Do(_)]) {
            true => Transaction::recording(self.state(), Isolation::RepeatableRead),
            false => Transaction::new(self.state()),
        };
        let (mut state, mut ordinal, mut planned) = (transaction.state(), 0, Planned::default());
        let mut copies = Vec::new();
        for statement in all {
            let session = Session {
                copies: &copies,
                ..session
            };
            if matches!(statement, Statement::Select(_) | Statement::Explain(..)) {
                planned.answer += &self.rows(Arc::clone(&state), &session, statement)?;
                continue;
            }
            let plan = self
                .planner
                .plan(Arc::clone(&state), statement, &session, &[], is_open);
            let plan = block_on(plan)?;
            if plan.waits() {
                return Ok(Planned {
                    job: plan.job,
                    continues: true,
                    ..Planned::default()
                });
            }
            planned.answer += &format!("{:?}", plan.answer);
            types::copies::remember(&mut copies, &plan.copies);
            planned.job = planned.job.or(plan.job);
            planned.continues |= plan.continues;
            let mut after = Batch::new(state);
            sql::overlay(&mut after, &plan, &mut ordinal)?;
            state = Arc::new(after);
            transaction.push(plan)?;
        }
        let due = transaction.due(true);
        let ended = self.planner.end_dropped_sources(&*state)?;
        let checked = self.planner.check_references(state, &session, &due)?;
        for plan in [checked.plan].into_iter().chain(ended) {
            transaction.push(plan)?;
        }
        let reads = transaction.read_expectations()?;
        let envelope = &mut planned.envelope;
        (envelope.expectations, envelope.commands) = transaction.into_parts();
        envelope.expectations.extend(reads);
        let is_kept = |expected: &Expectation| Kind::of(&expected.key) != self.forgets;
        envelope.expectations.retain(is_kept);
        Ok(planned)
    }

    fn topic(&self, name: &str) -> sql::Result<Arc<Topic>> {
        let found = self.catalog().topic(&*self.state(), "s", name)?;
        let missing = || types::Error::new(ErrorCode::TableNotFound, "no such topic");
        Ok(found.ok_or_else(missing)?.record)
    }

    fn plan_consume(&self, consume: &Consume) -> sql::Result<Planned> {
        let group = consume.group.as_ref().unwrap().get(&[], "")?;
        let seconds = consume
            .options
            .as_ref()
            .and_then(|of| of.lease_seconds.as_ref());
        let seconds = seconds.map_or(Ok(60), |seconds| seconds.get(&[], ""))?;
        let topic = self.topic(&consume.topic.name)?;
        Ok(Planned {
            envelope: claim(&topic, &group, consume.limit.get(&[], "")?, seconds),
            ..Planned::default()
        })
    }

    // ---- Applying -----------------------------------------------------------------------------

    pub fn run(&mut self, case: &Case) -> Checked<Reply> {
        match case.action(self.lease()) {
            Action::Wait(seconds) => self.lease_time += seconds * 1_000,
            Action::Clock(seconds) => self.clock_error = seconds * 1_000_000,
            Action::Version(version) => self.apply_version = version,
            Action::Session => {
                let (state, now) = (self.state(), self.now());
                let planned = self
                    .planner
                    .create_temporary_namespace(&*state, self.index, &case.user, now);
                self.apply(of_plan(planned.unwrap().1))?;
            }
            Action::CatchUp => self.catch_up()?,
            Action::Drain(group) => return self.drain(&group),
            Action::Sql(_) | Action::Step(_) => return self.commit(case, self.plan(case)?),
        }
        self.apply(Envelope::default())?;
        Ok(Ok(String::new()))
    }

    /// Applies a plan and waits for its job. Plans the case again if the leader would.
    pub fn commit(&mut self, case: &Case, attempt: Attempt) -> Checked<Reply> {
        let mut planned = match attempt {
            Ok(planned) => planned,
            Err(code) => return Ok(Err(code)),
        };
        if planned.envelope.apply_version() > self.apply_version.max(APPLY_VERSION_MIN) {
            return Ok(Err(ErrorCode::Conflict));
        }
        if planned.writes() {
            let was_current = all_hold(&*self.state(), &planned.envelope.expectations).unwrap();
            let expectations = planned.envelope.expectations.clone();
            match self.apply(planned.envelope)? {
                Outcome::Applied(applied) => {
                    planned.answer += &self.granted(&applied.results).join(", ");
                    if let [CommandResult::Step(step)] = &applied.results[..] {
                        planned.answer += &format!("{:?}", step.state());
                        if step.state() == StepState::Joined {
                            planned.answer += &step.result.replace('"', "");
                        }
                    }
                }
                Outcome::Rejected(Rejection::Refused { error, .. }) => {
                    return Ok(Err(self.refusal(error)));
                }
                Outcome::Rejected(Rejection::Stale { .. }) if !was_current => {
                    return match self.plan(case)? {
                        Ok(again) if again.envelope.expectations == expectations => {
                            Err(format!("{case} expects something that never holds"))
                        }
                        again => self.commit(case, again),
                    };
                }
                other => return Err(format!("{case}: {other:?}")),
            }
        }
        let Some(job) = planned.job.filter(|_| !case.leaves_job) else {
            return Ok(Ok(planned.answer));
        };
        self.finish_job(job)?;
        match planned.continues {
            true => self.run(case),
            false => Ok(Ok(planned.answer)),
        }
    }

    pub fn running_jobs(&self) -> storage::Result<Vec<JobId>> {
        let all = self.catalog().all_jobs(&*self.state())?.into_iter();
        let running = all.filter(|found| found.record.is_running());
        Ok(running.map(|found| found.record.id).collect())
    }

    pub fn finish_jobs(&mut self) -> Checked<()> {
        let jobs = self.running_jobs().unwrap();
        jobs.into_iter().try_for_each(|job| self.finish_job(job))
    }

    fn catch_up(&mut self) -> Checked<()> {
        for _ in 0..1_000 {
            self.finish_jobs()?;
            let is_counting = cursor(&*self.state())
                .unwrap()
                .is_some_and(|at| at != ALL_COUNTED);
            let count = || envelope(Vec::new(), [CommandKind::CountBytes(CountBytes::STEP)]);
            let repair = Step::Repair.plan(self).map_err(|fault| fault.to_string())?;
            let Some(step) = repair.or(is_counting.then(count)) else {
                return Ok(());
            };
            self.apply(step)?;
        }
        Err("the leader's work does not end".to_owned())
    }

    fn finish_job(&mut self, job: JobId) -> Checked<()> {
        self.run_steps(job)?;
        // A purge may wait for other jobs.
        let running = self.running_jobs().unwrap();
        if running.contains(&job) {
            for id in running.into_iter().chain([job]) {
                self.run_steps(id)?;
            }
        }
        Ok(())
    }

    fn run_steps(&mut self, job: JobId) -> Checked<()> {
        while let Some(step) = job_step(self, job).map_err(|failure| failure.to_string())? {
            if let Outcome::Rejected(rejection) = self.apply(step)? {
                return Err(format!("job {job}: {rejection:?}"));
            }
        }
        Ok(())
    }

    fn drain(&mut self, group: &str) -> Checked<Reply> {
        let Ok(topic) = self.topic("e") else {
            return Ok(Err(ErrorCode::TableNotFound));
        };
        let mut delivered = Vec::new();
        while let Outcome::Applied(applied) = self.apply(claim(&topic, group, 100, 60))?
            && let [CommandResult::Granted(_)] = &applied.results[..]
        {
            delivered.extend(self.granted(&applied.results));
            let ack = Ack {
                topic_id: topic.id,
                group: group.to_owned(),
                lease_id: self.granted.clone(),
                strict: true,
                ..Ack::default()
            };
            if let Outcome::Rejected(no) =
                self.apply(envelope(Vec::new(), [CommandKind::Ack(ack)]))?
            {
                return Err(format!("group {group} refuses an ACK: {no:?}"));
            }
        }
        delivered.sort();
        Ok(Ok(delivered.join(", ")))
    }

    /// Remembers the lease in the results of a claim, and returns its messages.
    fn granted(&mut self, results: &[CommandResult]) -> Vec<String> {
        let [CommandResult::Granted(grant)] = results else {
            return Vec::new();
        };
        self.granted.clone_from(&grant.lease_id);
        let (state, topic) = (self.state(), self.topic("e").unwrap().id);
        let mut messages = Vec::new();
        for range in &grant.ranges {
            for offset in range.start..range.end {
                let key = topic_keys::message(topic, grant.partition, offset);
                // A message that REDRIVE has returned may exist only as a copy.
                let stored = state.get(&key).unwrap();
                let message = stored.map_or("a copy".to_owned(), |stored| content(&key, &stored));
                messages.push(format!("{message} #{}", range.deliveries));
            }
        }
        messages
    }

    fn apply(&mut self, envelope: Envelope) -> Checked<Outcome> {
        check_form(&envelope).map_err(|error| error.to_string())?;
        let before = self.commits.is_some().then(|| self.state());
        self.index = LAST_INDEX.fetch_add(1, Ordering::Relaxed) + 1;
        let mut entry = Entry {
            apply_version: self.apply_version,
            lease_time: self.lease_time,
            wall_time: self.now(),
            envelopes: vec![envelope],
        };
        let mut batch = Batch::new(self.storage.snapshot());
        let outcomes = apply_entry(&mut batch, self.index, &entry, &BTreeSet::new());
        let outcome = outcomes
            .map_err(|fault| format!("apply stops: {fault}"))?
            .remove(0);
        let time = StateTime {
            wall_time: entry.wall_time,
            apply_version: entry.apply_version,
        };
        batch.put(meta::applied(), time.encode_to_vec());
        self.storage
            .write(&batch.into_ops(), Durability::Flushed)
            .unwrap();
        if let (Some(commits), Some(before), Outcome::Applied(applied)) =
            (&mut self.commits, before, &outcome)
        {
            let commands = entry.envelopes.remove(0).commands.into_iter();
            commits.push(Commit {
                commands: commands.zip(applied.results.clone()).collect(),
                at: ApplyContext {
                    version: Version {
                        index: self.index,
                        ordinal: 0,
                    },
                    lease_time: entry.lease_time,
                    wall_time: entry.wall_time,
                    apply_version: entry.apply_version,
                },
                before,
                after: self.storage.snapshot(),
            });
        }
        Ok(outcome)
    }
}

fn claim(topic: &Topic, group: &str, limit: u32, seconds: u64) -> Envelope {
    let claim = Claim {
        topic_id: topic.id,
        group: group.to_owned(),
        partitions: topic.partitions,
        start: Some(Position::Earliest(true).into()),
        limit,
        lease_ms: seconds * 1_000,
        ..Claim::default()
    };
    crate::topics::claim_envelope(&claim, 0, "")
}

/// Returns the files `a` and `b`, which every request contains.
fn uploads() -> Arc<Uploads> {
    let file = |name: &str| {
        let id = FileId {
            period: 0,
            number: [name.as_bytes()[0]; 16],
        };
        let record = FileRecord {
            name: name.to_owned(),
            mime: "text/plain".to_owned(),
            size: 3,
            sha256: vec![7; 32].into(),
            chunks: vec![8; 32].into(),
            ..FileRecord::default()
        };
        (name.to_owned(), (id, record))
    };
    Arc::new(Uploads::new(BTreeMap::from(["a", "b"].map(file))))
}
