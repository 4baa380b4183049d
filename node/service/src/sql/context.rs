//! The inputs and the progress of a request, which every way of running a statement needs.

use std::sync::Arc;

use api::results::EncodedResult;
use bytes::Bytes;
use sql::{Answer, Param, Parsed};
use storage::Snapshot;
use types::Result;
use types::command::{Command, Envelope, Expectation};
use types::ids::{LogIndex, Term};
use types::outcome::{Outcome, Rejection};
use types::schema::Role;

use super::activity::Running;
use super::evaluate::Evaluation;
use super::locks::{Client, OwnedLocks};
use super::planning::{RequestState, StatementSession};
use super::values::render;
use super::{BoundStatement, SqlService};
use crate::capacity::memory::RequestMemory;
use crate::requests::call::{Call, CallFailure, Caller};
use crate::state::consensus::View;
use crate::topics::Held;

/// The outcome of a statement that has succeeded.
pub(super) struct StatementResult {
    /// The part for the client. It has a receipt if the statement has committed something.
    pub set: EncodedResult,
    /// Log index that the result reflects.
    pub index: LogIndex,
    /// The lease of a CONSUME. It is released unless the response is sent.
    pub held: Option<Box<Held>>,
}

impl StatementResult {
    pub fn new(set: EncodedResult, index: LogIndex) -> StatementResult {
        StatementResult {
            set,
            index,
            held: None,
        }
    }
}

/// An in-flight request.
pub(super) struct RequestContext<'a> {
    pub service: &'a SqlService,
    pub call: &'a Call,
    pub statements: &'a Parsed,
    pub request: &'a BoundStatement,
    pub running: &'a Running,
    pub memory: &'a RequestMemory<'a>,
    pub state: RequestState,
    /// True if this follower runs the statements, which insert into tables in memory.
    pub stays_here: bool,
    /// Read index of the request. It is taken when it is first needed.
    pub fresh_from: Option<LogIndex>,
    /// Log index that the results so far reflect.
    pub index: LogIndex,
    /// Number of bytes left for further results.
    pub room: usize,
}

impl<'a> RequestContext<'a> {
    pub fn caller(&self) -> Result<&'a Caller> {
        self.call.caller()
    }

    /// Returns the parameters of the statement at this position.
    pub fn params(&self, at: usize) -> &'a [Param] {
        self.request.params_of(at)
    }

    /// Returns the session of the next statement, see [`super::planning::Planning::session`].
    pub fn session(&self, view: &View) -> Result<StatementSession> {
        self.service.planning.session(view, self.call, &self.state)
    }

    /// Returns true if the caller can take a small result as values instead of JSON.
    pub fn takes_values(&self) -> bool {
        self.call.statement.is_some() && self.statements.len() == 1
    }

    /// Returns a snapshot with the freshness that the request requires. It includes everything that
    /// this batch has committed.
    pub async fn view(&mut self) -> Result<View> {
        let consensus = &self.service.consensus;
        let wanted = match self.call.consistency {
            api::headers::Consistency::Local => 0,
            api::headers::Consistency::Linearizable => self.fresh_from().await?,
        };
        let wanted = wanted.max(self.call.min_index).max(self.index);
        consensus.view_at(wanted, self.call.deadline.at()).await
    }

    /// Returns the read index of this request, which is taken once.
    pub async fn fresh_from(&mut self) -> Result<LogIndex> {
        match self.fresh_from {
            Some(index) => Ok(index),
            None => {
                let index = self
                    .service
                    .consensus
                    .read_index(self.call.deadline.at())
                    .await?;
                self.fresh_from = Some(index);
                Ok(index)
            }
        }
    }

    /// Returns the caller's role, for the purpose of locks.
    pub fn role(&self) -> Role {
        let accounts = &self.service.accounts;
        (self.caller()).map_or(Role::User, |caller| accounts.role(&caller.user))
    }

    /// Returns an owner for locks that do not outlive this request.
    pub fn new_owner(&self) -> OwnedLocks {
        let locks = &self.service.locks;
        let own = locks.of_owner(&ulid::Ulid::generate().to_string(), self.role());
        locks.enter(own.owner(), self.running.canceller());
        own
    }

    /// Returns the latest state, which includes all writes of earlier holders of a lock.
    ///
    /// # Errors
    /// [`CallFailure::NotLeader`] if this node does not lead in the same term any more. All locks
    /// are lost in that case.
    pub async fn latest(&self, term: Term) -> Result<View, CallFailure> {
        let consensus = &self.service.consensus;
        let view = consensus.linearizable_view(self.call.deadline.at()).await?;
        match consensus.planning_view_for(self.call).await? {
            (_, now) if now == term => Ok(view),
            _ => Err(CallFailure::NotLeader),
        }
    }

    /// Commits lines of the audit log on their own.
    pub async fn audit(&self, audits: Vec<Command>, term: Term) -> Result<(), CallFailure> {
        self.commit_alone(Vec::new(), audits, term).await
    }

    /// Commits commands apart from the unit. Does nothing if an expectation does not hold.
    pub async fn commit_alone(
        &self,
        expectations: Vec<Expectation>,
        commands: Vec<Command>,
        term: Term,
    ) -> Result<(), CallFailure> {
        if commands.is_empty() {
            return Ok(());
        }
        let envelope = Envelope {
            staged: None,
            request_id: Bytes::copy_from_slice(&self.call.request),
            term,
            actor: self.caller()?.user.to_string(),
            expectations,
            commands,
            idempotency: None,
        };
        let proposed = self
            .service
            .consensus
            .propose(envelope, self.call.deadline.at());
        match proposed.await? {
            (_, Outcome::Rejected(Rejection::Refused { error, .. })) => Err(error.into()),
            _ => Ok(()),
        }
    }

    /// Returns the client as an owner of locks. `locks` are those of its transaction.
    pub fn client(&self, locks: Option<&OwnedLocks>) -> Client {
        Client {
            transaction: locks.map(|locks| Arc::clone(locks.owner())),
            session: self.call.session.locks.as_deref().map(Arc::from),
        }
    }

    /// Returns the inputs of a statement outside of a transaction, whose rows become JSON.
    pub fn evaluation<'e>(
        &'e self,
        at: usize,
        state: Arc<dyn Snapshot>,
        session: &'e StatementSession,
    ) -> Evaluation<'e> {
        Evaluation {
            state,
            statements: self.statements,
            at,
            params: self.params(at),
            session,
            in_transaction: false,
            room: self.room,
            as_values: false,
            memory: Some(self.memory),
        }
    }

    /// Evaluates a statement on a snapshot.
    pub async fn read(&mut self, at: usize) -> Result<StatementResult, CallFailure> {
        let view = self.view().await?;
        let session = self.session(&view)?;
        let evaluation = Evaluation {
            as_values: self.takes_values(),
            ..self.evaluation(at, view.state, &session)
        };
        let evaluated = self.service.evaluate(evaluation, self.call.deadline.at());
        Ok(StatementResult::new(evaluated.await?.result, view.index))
    }

    /// Returns the caller's result for an answer.
    pub fn result(&self, answer: &Answer, tag: &str, index: LogIndex) -> Result<StatementResult> {
        let set = render::result(answer, tag, &self.caller()?.user, self.room)?;
        Ok(StatementResult::new(set, index))
    }

    /// Returns the result of a statement such as BEGIN, which only repeats its tag.
    pub fn done(&self, tag: &str, index: LogIndex) -> Result<StatementResult, CallFailure> {
        Ok(self.result(&Answer::done(tag), tag, index)?)
    }
}
