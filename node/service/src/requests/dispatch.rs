//! Decides which node serves a call: this one or the leader. All requests of HTTP and PostgreSQL
//! clients go through here. The caller's rights are checked before the operation runs or opens a
//! stream.

use std::future::pending;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use tokio::sync::watch;
use types::erased::Erased;
use types::ids::{LogIndex, NodeId, Term};
use types::limits::DEADLINE_DEFAULT_MS;
use types::{Error, ErrorCode};

use crate::auth::AuthService;
use crate::auth::access::Accounts;
use crate::files::{FileService, Submitted, Upload};
use crate::limits::PG_QUORUM_WAIT_MS;
use crate::requests::call::{Call, CallFailure, Reply};
use crate::requests::delivery::OnUndelivered;
use crate::requests::forward::{ForwardError, Forwarder};
use crate::requests::handler::{CallContext, Calls, Handler, OpensStream};
use crate::requests::operation::ServedBy;
use crate::requests::operations;
use crate::requests::services::Services;
use crate::sql::SqlService;
use crate::sql::{Append, Sql, cancel_own};
use crate::state::consensus::{Consensus, lost, no_leader, stopping};
use crate::topics::LeaseReturn;

/// Maximum time to wait for another term after a response was lost. It is longer than followers
/// need to elect a new leader. If the term is still the same afterwards, the leader is alive and
/// only the connection to it broke.
const SAME_TERM_MAX: Duration = Duration::from_secs(3);

/// Time that a former leader has for its last responses. After a transfer, news of the next leader
/// can overtake the response to a write that was committed before.
const LAST_RESPONSES_MAX: Duration = Duration::from_millis(250);

/// Serves the calls of all clients. Clones are cheap.
#[derive(Clone)]
pub struct Dispatcher {
    consensus: Consensus,
    accounts: Arc<Accounts>,
    forwarder: Forwarder,
    services: Erased<Arc<Services>>,
}

impl Dispatcher {
    /// Creates a dispatcher that runs operations with these services.
    pub fn new(
        consensus: Consensus,
        accounts: Accounts,
        forwarder: Forwarder,
        services: Arc<Services>,
    ) -> Dispatcher {
        Dispatcher {
            consensus,
            accounts: Arc::new(accounts),
            forwarder,
            services: Erased::new(services),
        }
    }

    /// Returns the auth service, with which the HTTP and PostgreSQL servers authenticate users.
    pub fn auth(&self) -> &AuthService {
        &self.services.auth
    }

    /// Waits until the user of a connection is locked out, and returns the error that ends it.
    pub fn until_locked_out(&self, user: &str) -> BoxFuture<'static, Error> {
        let (accounts, user) = (Arc::clone(&self.accounts), user.to_owned());
        Box::pin(async move { accounts.until_locked_out(&user).await })
    }

    /// Cancels the statement of a user's connection to this node, as `pg_cancel_backend` does.
    /// Returns false if it is not found.
    pub fn cancel<'a>(&'a self, pid: i32, user: &'a str) -> BoxFuture<'a, bool> {
        Box::pin(cancel_own(pid, user, self.consensus.raft(), self))
    }

    /// Returns the accounts.
    pub(crate) fn accounts(&self) -> &Accounts {
        &self.accounts
    }

    /// Returns the SQL service, whose parser and cache the PostgreSQL server uses.
    pub fn sql(&self) -> &SqlService {
        &self.services.sql
    }

    /// Returns the settings of new sessions at the log index `seen` or later.
    ///
    /// # Errors
    /// DEADLINE_EXCEEDED if this node has not applied that index by the deadline.
    pub async fn session_defaults(
        &self,
        seen: types::ids::LogIndex,
        deadline: Instant,
    ) -> Result<Vec<(&'static str, String)>, Error> {
        let view = self.consensus.view_at(seen, deadline).await?;
        self.consensus.stored(sql::session_defaults(&*view.state))
    }

    /// Returns the file service, which gives chunks to other nodes.
    pub(crate) fn files(&self) -> &FileService {
        &self.services.files
    }

    /// Begins to receive the files of a user's request.
    ///
    /// # Errors
    /// CLUSTER_UNAVAILABLE if there is no leader until `deadline`.
    pub async fn receive_files(&self, user: &str, deadline: Instant) -> Result<Upload, Error> {
        self.services.files.receive(user, deadline).await
    }

    /// Returns the rows in memory, which other nodes pull.
    pub(crate) fn relay(&self) -> &crate::live::relay::Relay {
        self.services.live.relay()
    }

    /// Returns the size of the rows in the memory of this node, and how many were dropped.
    pub fn memory_tables(&self) -> crate::live::relay::Usage {
        self.relay().usage()
    }

    /// Returns the number of open subscriptions to rows.
    pub fn subscriptions(&self) -> usize {
        self.services.live.subscriptions()
    }

    /// Returns the number of in-flight requests that were forwarded to other nodes.
    pub fn forwarded_in_flight(&self) -> usize {
        self.forwarder.in_flight()
    }

    /// Serves a client's call. An error becomes a response in the operation's format.
    ///
    /// The future is boxed, so that those of callers need no room for it, and compile faster.
    pub fn serve(&self, call: Call) -> BoxFuture<'_, Reply> {
        Box::pin(self.serve_with_files(Box::new(call), None))
    }

    /// Like [`Dispatcher::serve`], for a call that may have files. Removes the files if the call
    /// has certainly changed nothing.
    pub async fn serve_with_files(
        &self,
        mut call: Box<Call>,
        files: Option<Box<Submitted>>,
    ) -> Reply {
        let began = Instant::now();
        let shape = call.operation.error_shape();
        match self.place(&mut call).await {
            Ok(reply) => reply,
            Err(error) => {
                // If the code is INTERNAL_ERROR, the statement may have been committed
                // nevertheless.
                let is_certain = !error.maybe_applied && error.code != ErrorCode::InternalError;
                if let Some(files) = files.filter(|_| is_certain) {
                    files.discard();
                }
                Reply::error(&error, shape, began.elapsed().as_secs_f64() * 1_000.0)
            }
        }
    }

    /// Opens a stream on this node for a client's call.
    ///
    /// # Errors
    /// Those of [`CallContext::check`], and those of the request.
    pub fn open<R: OpensStream>(
        &self,
        call: Call,
        request: R,
    ) -> BoxFuture<'_, Result<R::Stream, Error>>
    where
        Services: AsRef<R::Service>,
    {
        Box::pin(async move {
            // The rights to check depend on the operation, so take it from the type of the request,
            // and ignore the one in `call`.
            let mut call = Call {
                operation: R::OPERATION,
                ..call
            };
            self.limit_deadline(&mut call)?;
            let context = CallContext::check(&call, &self.accounts, self).await?;
            let topics = request.topics();
            context.check_topics(topics).await?;
            let services: &Services = &self.services;
            request.open(services.as_ref(), context).await
        })
    }

    /// Returns when a call with a long deadline should stop waiting, because no quorum responds.
    pub async fn unavailable(&self) -> Error {
        loop {
            tokio::time::sleep(Duration::from_millis(DEADLINE_DEFAULT_MS)).await;
            let deadline = Instant::now() + Duration::from_millis(PG_QUORUM_WAIT_MS);
            if self.consensus.read_index(deadline).await.is_err() {
                return no_leader().maybe_applied();
            }
        }
    }

    /// Serves a call that another node forwarded. [`CallFailure::NotLeader`] means that nothing was
    /// changed.
    pub async fn serve_forwarded(&self, call: &Call) -> Result<Reply, CallFailure> {
        self.run(call).await
    }

    /// Shortens the deadline of a call with statements that the allow list binds.
    fn limit_deadline(&self, call: &mut Call) -> Result<(), Error> {
        match [Sql::OPERATION, Append::OPERATION].contains(&call.operation) {
            true => self.sql().limit_deadline(call),
            false => Ok(()),
        }
    }

    /// Serves the call on the node that its operation requires.
    async fn place(&self, call: &mut Call) -> Result<Reply, Error> {
        self.limit_deadline(call)?;
        match call.operation.served_by {
            ServedBy::Leader | ServedBy::Any if !call.forwarded => {
                self.here_or_at_leader(call).await
            }
            _ => self.run(call).await.map_err(|failure| match failure {
                CallFailure::Error(error) | CallFailure::Lost(error) => error,
                CallFailure::NotLeader => no_leader(),
            }),
        }
    }

    /// Tries this node first. That is enough for reads and for clients of the leader. A follower
    /// does not try to run a statement that certainly needs the leader.
    async fn here_or_at_leader(&self, call: &mut Call) -> Result<Reply, Error> {
        let leadership = self.consensus.raft().leadership();
        call.term = leadership.is_leader.then_some(leadership.term);
        let tried_at = self.consensus.raft().applied();
        let is_follower = !leadership.is_leader && leadership.leader.is_some();
        let is_sql = call.operation == Sql::OPERATION;
        let outcome = match is_follower && is_sql && self.sql().needs_leader(call) {
            true => Err(CallFailure::NotLeader),
            false if follows_leader(call) => Box::pin(self.run_while_leading(call)).await,
            false => self.run(call).await,
        };
        match outcome {
            Ok(reply) => Ok(reply),
            Err(CallFailure::Error(error)) => Err(error),
            // Box this future, because the leader's own clients do not need it.
            Err(failure) => Box::pin(self.at_leader(call, failure, tried_at)).await,
        }
    }

    /// Forwards the call to the leader until the deadline, even if the leader changes. `failure` is
    /// the result of the previous attempt, and `tried_at` the index that this node had applied when
    /// that attempt began.
    ///
    /// Each attempt is bound to one term. If its response is lost, the call is sent only to the
    /// leader of a later term, which can tell whether the attempt was applied. Until then
    /// `lost_after` is set, and every error says that the call may have been applied. If the leader
    /// does not change, nobody can tell, and the client gets an error soon.
    async fn at_leader(
        &self,
        call: &mut Call,
        mut failure: CallFailure,
        mut tried_at: LogIndex,
    ) -> Result<Reply, Error> {
        let mut leadership = self.consensus.leadership_watch();
        let (mut lost_in, mut lost_at) = (None, Instant::now());
        let mut extended_in = None;
        loop {
            let now = leadership.borrow_and_update().clone();
            match &failure {
                CallFailure::Error(error) => return Err(error.clone()),
                CallFailure::NotLeader => {}
                CallFailure::Lost(error) => {
                    call.lost_after = Some(call.lost_after.unwrap_or(tried_at));
                    let term = call.term.filter(|_| !call.is_repeatable());
                    if term > lost_in {
                        (lost_in, lost_at) = (term, Instant::now());
                    }
                    if lost_in == Some(now.term) && lost_at.elapsed() >= SAME_TERM_MAX {
                        return Err(error.clone());
                    }
                }
            }
            let later = lost_in.is_none_or(|term| now.term > term);
            let leader = now.leader.zip(now.leader_member);
            if let Some((leader, member)) = leader.filter(|_| later) {
                call.term = Some(now.term);
                tried_at = self.consensus.raft().applied();
                let outcome = if now.is_leader && follows_leader(call) {
                    Box::pin(self.run_while_leading(call)).await
                } else if now.is_leader {
                    self.run(call).await
                } else {
                    let response = self.forward(leader, &member.rpc, call);
                    tokio::select! {
                        biased;
                        outcome = response => outcome,
                        () = superseded(leadership.clone(), now.term) => {
                            Err(CallFailure::Lost(lost()))
                        }
                    }
                };
                match outcome {
                    Ok(reply) => return Ok(reply),
                    Err(ended) => failure = ended,
                }
                if let CallFailure::Error(_) = failure {
                    continue;
                }
            }
            // The leader may have extended the deadline, so leave time to ask the next one.
            if call.term > extended_in {
                extended_in = call.term;
                call.deadline.note_progress();
            }
            let changed = wait_for_change(&mut leadership, call.deadline.at()).await;
            if !changed.map_err(|error| call.not_served(error))? {
                // If the response to any attempt was lost, the error must say that the call may
                // have been applied.
                return Err(match failure {
                    CallFailure::Lost(error) => error,
                    _ if call.lost_after.is_some() => lost(),
                    _ => no_leader(),
                });
            }
        }
    }

    /// Runs the call on this node, and gives it up when a later term has a leader.
    async fn run_while_leading(&self, call: &Call) -> Result<Reply, CallFailure> {
        let term = call.term.unwrap_or(Term::MAX);
        tokio::select! {
            biased;
            outcome = self.run(call) => outcome,
            () = superseded(self.consensus.leadership_watch(), term) => {
                Err(CallFailure::Lost(lost()))
            }
        }
    }

    async fn forward(&self, leader: NodeId, rpc: &str, call: &Call) -> Result<Reply, CallFailure> {
        let lease_return = Arc::new(LeaseReturn::new(self.detached(), call));
        let orphaned = Arc::clone(&lease_return);
        let if_orphaned = move |reply: Reply| orphaned.give_back_all(reply.leases);
        match self.forwarder.call(leader, rpc, call, if_orphaned).await {
            Ok(reply) if reply.leases.is_empty() => Ok(reply),
            // This node is now responsible for the leases that the leader granted.
            Ok(reply) => {
                let leases = reply.leases.clone();
                let undelivered = OnUndelivered::new(move || lease_return.give_back_all(leases));
                Ok(Reply {
                    undelivered: Some(undelivered),
                    ..reply
                })
            }
            // The call did not leave this node, or the other node did nothing.
            Err(ForwardError::NotSent | ForwardError::NotLeader) => Err(CallFailure::NotLeader),
            Err(ForwardError::Overloaded) => {
                let message = "too many requests are waiting for the leader; try again later";
                let error = Error::new(ErrorCode::Overloaded, message);
                Err(CallFailure::Error(call.not_served(error)))
            }
            Err(ForwardError::Late) => Err(CallFailure::Error(
                Error::new(
                    ErrorCode::DeadlineExceeded,
                    "the leader did not respond in time",
                )
                .maybe_applied(),
            )),
            Err(ForwardError::Lost) => Err(CallFailure::Lost(lost())),
        }
    }

    /// Runs the call on this node. If an earlier attempt lost its response, the call runs only if
    /// that attempt was not applied, or if the operation is repeatable. Errors of a repeatable
    /// operation say that the earlier attempt may have been applied.
    async fn run(&self, call: &Call) -> Result<Reply, CallFailure> {
        if call.lost_after.is_some() && call.is_repeatable() {
            return self
                .run_once(call)
                .await
                .map_err(CallFailure::maybe_applied);
        }
        self.consensus.must_not_have_happened(call).await?;
        self.run_once(call).await
    }

    /// Checks the caller's rights and runs the operation.
    async fn run_once(&self, call: &Call) -> Result<Reply, CallFailure> {
        let for_leader = call.operation.served_by == ServedBy::Leader;
        if for_leader && self.consensus.raft().leadership().is_leader {
            // Wait for entries of earlier leaders, which may have changed the caller's rights.
            self.consensus.planning_view(call.deadline.at()).await?;
        }
        let context = CallContext::check(call, &self.accounts, self).await?;
        operations::run(&self.services, context).await
    }
}

impl Calls for Dispatcher {
    fn serve(&self, mut call: Call) -> BoxFuture<'_, Result<Reply, Error>> {
        Box::pin(async move { self.place(&mut call).await })
    }

    fn serve_at<'a>(
        &'a self,
        node_id: NodeId,
        call: &'a Call,
    ) -> BoxFuture<'a, Result<Reply, Error>> {
        Box::pin(async move {
            let unknown = || {
                let message = format!("node {node_id} is not a member");
                Error::new(ErrorCode::NotFound, message)
            };
            let rpc = self.consensus.raft().member_rpc(node_id);
            let outcome = self.forward(node_id, &rpc.ok_or_else(unknown)?, call).await;
            outcome.map_err(|failure| match failure {
                CallFailure::Error(error) | CallFailure::Lost(error) => error,
                CallFailure::NotLeader => {
                    let message = format!("node {node_id} cannot be reached");
                    Error::new(ErrorCode::ClusterUnavailable, message)
                }
            })
        })
    }

    fn detached(&self) -> Arc<dyn Calls> {
        Arc::new(self.clone())
    }
}

/// Returns true if a statement moves on to the next leader. Only a leader can extend the deadline
/// of a rewrite, which it finds by the idempotency key.
fn follows_leader(call: &Call) -> bool {
    call.idempotency_key.is_some() && call.deadline.stall_timeout().is_some()
}

/// Waits until no more responses are expected from the leader of `term`, because a later term has a
/// leader. One that is paused or disconnected may never respond.
async fn superseded(mut leadership: watch::Receiver<raft::Leadership>, term: Term) {
    let later = |now: &raft::Leadership| now.term > term && now.leader.is_some();
    let stopped = leadership.wait_for(later).await.is_err();
    if stopped {
        // The node is stopping, which also ends this request.
        pending::<()>().await;
    }
    tokio::time::sleep(LAST_RESPONSES_MAX).await;
}

/// Waits until the leadership changes, but at most for a moment, because a connection can recover
/// without a change of leadership. Returns false at the deadline.
async fn wait_for_change(
    leadership: &mut watch::Receiver<raft::Leadership>,
    deadline: Instant,
) -> Result<bool, Error> {
    const AGAIN_AFTER: std::time::Duration = std::time::Duration::from_millis(50);
    let again = Instant::now() + AGAIN_AFTER;
    match tokio::time::timeout_at(again.min(deadline).into(), leadership.changed()).await {
        Ok(Ok(())) => Ok(true),
        Ok(Err(_)) => Err(stopping()),
        Err(_) => Ok(Instant::now() < deadline),
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use raft::{Member, Options, Raft, Secret};
    use sql::Catalog;
    use storage::chunks::ChunkStore;
    use tokio::runtime::Handle;

    use super::*;
    use crate::Settings;
    use crate::auth::Login;
    use crate::cluster::readiness::Readiness;
    use crate::cluster::{RemoveMember, TransferLeader};
    use crate::files::FileSettings;
    use crate::requests::call::Caller;
    use crate::requests::operation::Operation;
    use crate::sql::inject::ClusterFacts;
    use crate::state::backup::BackupRequest;
    use crate::state::fatal::FatalReporter;
    use crate::topics::{Ack, Claim};

    /// A single node. It has no leader until `lead` bootstraps the cluster.
    struct Node {
        raft: Raft,
        dispatcher: Dispatcher,
        _directory: tempfile::TempDir,
    }

    impl Node {
        async fn start() -> Node {
            let directory = tempfile::tempdir().expect("a directory");
            let member = Member {
                rpc: "127.0.0.1:1".into(),
                http: "http://127.0.0.1:1".into(),
                version: String::new(),
                voter_wanted: true,
                apply_version: types::command::APPLY_VERSION,
            };
            let (path, secret) = (directory.path(), Secret::default());
            let options = Options::new(1, "test", path, member, secret, Handle::current());
            let raft = Raft::start(options).await.expect("starts");
            let consensus = Consensus::new(raft.clone(), FatalReporter::new().0);
            let catalog = Catalog::new();
            let facts = Arc::new(ClusterFacts::new(catalog.clone()));
            let chunks = ChunkStore::open(path).expect("a directory");
            let settings = Settings {
                long_poll_max: Duration::ZERO,
                files: FileSettings::new(chunks),
                has_scram: true,
                query_disk: None,
                memory_tables_bytes: 0,
                providers: crate::auth::providers::Providers::default(),
            };
            let (dispatcher, _background) = crate::assemble(
                &consensus,
                &Readiness::new(raft.clone()),
                1,
                &catalog,
                &facts,
                settings,
                &Arc::default(),
            );
            Node {
                dispatcher,
                raft,
                _directory: directory,
            }
        }

        async fn lead(&self) {
            self.raft.initialize().await.expect("founds a cluster");
            let mut leadership = self.raft.leadership_watch();
            let ready = leadership.wait_for(|now| now.ready_to_plan).await;
            assert!(ready.is_ok());
        }

        /// Returns the error of a call after an attempt that ended with `failure`.
        async fn after(&self, mut call: Call, failure: CallFailure) -> Error {
            let ended = self.dispatcher.at_leader(&mut call, failure, 0).await;
            ended.expect_err("there is no leader")
        }
    }

    fn call(operation: &'static Operation) -> Call {
        Call {
            caller: Some(Caller {
                user: "root".into(),
                issued_at: 0,
                expires_at: None,
                credentials: None,
                ip: None,
                claims: None,
            }),
            deadline: (Instant::now() + Duration::from_millis(30)).into(),
            ..Call::new(operation, Bytes::from_static(b"{}"))
        }
    }

    fn with_key() -> Call {
        Call {
            idempotency_key: Some("key".into()),
            ..call(Sql::OPERATION)
        }
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn the_rights_for_a_stream_are_those_of_its_operation() {
        let node = Node::start().await;
        node.lead().await;
        // Anybody may log in, but the caller needs an account for a copy of the state.
        let call = Call {
            deadline: (Instant::now() + Duration::from_secs(60)).into(),
            ..call(Login::OPERATION)
        };
        let opened = node.dispatcher.open(call, BackupRequest::default());
        let refused = opened.await.err().map(|error| error.code);
        assert_eq!(refused, Some(ErrorCode::TokenExpired));
        node.raft.shutdown().await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn a_lost_response_is_reported_even_without_a_leader() {
        let node = Node::start().await;
        let calls = || {
            [
                call(Ack::OPERATION),
                with_key(),
                call(Claim::OPERATION),
                call(TransferLeader::OPERATION),
                call(RemoveMember::OPERATION),
            ]
        };
        for call in calls() {
            let name = call.operation.name;
            let untried = node.after(call.clone(), CallFailure::NotLeader).await;
            assert_eq!(untried, no_leader(), "{name:?}");
            assert_eq!(
                node.after(call, CallFailure::Lost(lost())).await,
                lost(),
                "{name:?}"
            );
        }
        node.raft.shutdown().await;
        for call in calls() {
            let name = call.operation.name;
            let untried = node.after(call.clone(), CallFailure::NotLeader).await;
            assert!(!untried.maybe_applied, "{name:?}: {untried}");
            let tried = node.after(call, CallFailure::Lost(lost())).await;
            assert!(tried.maybe_applied, "{name:?}: {tried}");
        }
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn a_lost_response_fails_soon_if_the_leader_does_not_change() {
        let node = Node::start().await;
        node.lead().await;
        let call = Call {
            deadline: (Instant::now() + Duration::from_secs(60)).into(),
            term: Some(node.raft.leadership().term),
            ..call(Ack::OPERATION)
        };
        let began = Instant::now();
        assert_eq!(node.after(call, CallFailure::Lost(lost())).await, lost());
        let took = began.elapsed();
        assert!(took < 2 * SAME_TERM_MAX, "{took:?}");
        node.raft.shutdown().await;
    }

    #[tokio::test]
    async fn a_former_leader_has_time_for_its_last_responses() {
        let (_sender, leadership) = watch::channel(raft::Leadership {
            leader: Some(2),
            term: 2,
            ..raft::Leadership::default()
        });
        let began = Instant::now();
        tokio::select! {
            biased;
            () = superseded(leadership.clone(), 2) => panic!("gave up on the current leader"),
            () = superseded(leadership, 1) => assert!(began.elapsed() >= LAST_RESPONSES_MAX),
        }
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn a_later_error_is_definite_if_the_first_attempt_was_not_applied() {
        let node = Node::start().await;
        node.lead().await;
        let again = async |call: Call| {
            let call = Call {
                deadline: (Instant::now() + Duration::from_secs(60)).into(),
                lost_after: Some(0),
                term: Some(node.raft.leadership().term),
                ..call
            };
            match node.dispatcher.serve_forwarded(&call).await {
                Err(CallFailure::Error(error)) => error,
                other => panic!("{:?} ended as {other:?}", call.operation.name),
            }
        };
        // The log shows that the earlier attempt was not applied, so only this error matters.
        let found_out = again(call(Sql::OPERATION)).await;
        assert_eq!(
            (found_out.code, found_out.maybe_applied),
            (ErrorCode::InvalidInput, false)
        );
        // Repeatable calls run again without checking whether the earlier attempt was applied, so
        // their errors must say that it may have been.
        for call in [
            with_key(),
            call(TransferLeader::OPERATION),
            call(RemoveMember::OPERATION),
        ] {
            let name = call.operation.name;
            let error = again(call).await;
            assert!(error.maybe_applied, "{name:?}: {error}");
        }
        node.raft.shutdown().await;
    }
}
