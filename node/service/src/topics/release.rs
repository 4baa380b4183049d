//! Releases leases whose messages did not reach their client, so that other consumers get the
//! messages before the lease ends.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use types::command::{self, Command, CommandKind, Envelope, Expectation, Undeliverable};
use types::ids::{LogIndex, Term};
use types::outcome::{Outcome, Rejection};
use types::{Error, ErrorCode};

use super::TopicService;
use super::wire::ReleaseRequest;
use crate::requests::call::{Call, CallFailure, Caller, Reply};
use crate::requests::delivery::OnUndelivered;
use crate::requests::handler::{CallContext, Calls, Handler, HandlerResult, Json};
use crate::requests::operation::{Access, Operation, Retry, ServedBy};

/// Timeout for releasing a lease. Afterwards, the messages are delivered again only when the lease
/// ends.
const GIVE_BACK_TIMEOUT: Duration = Duration::from_secs(5);

/// Releases a lease whose messages did not reach their client.
pub struct Release;

impl Handler for Release {
    const OPERATION: &'static Operation = &Operation {
        number: 4,
        name: "release",
        summary: "Release a lease whose messages did not reach their client",
        routes: &[],
        access: Access::Consumer,
        served_by: ServedBy::Leader,
        retry: Retry::Always,
    };
    type Service = TopicService;
    type Request = Json<ReleaseRequest>;
    type Reply = Released;

    async fn run(
        topics: &TopicService,
        Json(lease): Json<ReleaseRequest>,
        context: CallContext<'_>,
    ) -> HandlerResult<Released> {
        let call = context.call;
        let (_, term) = topics.consensus.planning_view_for(call).await?;
        let actor = &call.caller()?.user;
        let released = topics.propose_release((lease, None), term, actor, call.deadline.at());
        Ok(Reply::json(&Released {}, released.await?)?)
    }
}

/// The response to a release. It has no fields.
#[derive(Debug, serde::Serialize)]
pub struct Released {}

/// Releases leases at the leader. The node that the client is connected to uses it.
pub struct LeaseReturn {
    calls: Arc<dyn Calls>,
    caller: Option<Caller>,
    runtime: Handle,
}

impl LeaseReturn {
    /// Creates a value that releases leases on behalf of the caller of `call`.
    pub fn new(calls: Arc<dyn Calls>, call: &Call) -> LeaseReturn {
        LeaseReturn {
            calls,
            caller: call.caller.clone(),
            runtime: Handle::current(),
        }
    }

    /// Releases a lease in a separate task. Returns false if that failed; the messages are then
    /// delivered again when the lease ends.
    pub fn give_back(&self, lease: ReleaseRequest) -> JoinHandle<bool> {
        let (calls, caller) = (Arc::clone(&self.calls), self.caller.clone());
        self.runtime.spawn(async move {
            let Ok(body) = serde_json::to_vec(&lease) else {
                return false;
            };
            let call = Call {
                caller,
                deadline: (Instant::now() + GIVE_BACK_TIMEOUT).into(),
                ..Call::new(Release::OPERATION, body.into())
            };
            let status = match calls.serve(call).await {
                Ok(reply) => reply.status,
                Err(error) => error.code.http_status(),
            };
            if status != 200 {
                tracing::debug!(status, "releasing a lease failed; it will expire");
            }
            status == 200
        })
    }

    /// Releases several leases without waiting for the result.
    pub fn give_back_all(&self, leases: Vec<ReleaseRequest>) {
        for lease in leases {
            drop(self.give_back(lease));
        }
    }
}

/// Returns the error for a lease that holds more messages than fit into its response. The consumer
/// must not get that lease, because its acknowledgement would end all of them.
pub fn still_held() -> Error {
    let message = "the leased messages do not fit into one response, and releasing the surplus \
                   failed; consume again";
    Error::new(ErrorCode::ClusterUnavailable, message)
}

/// A lease whose messages are on their way to the client. Dropping this value releases the lease.
pub struct Held {
    /// The lease.
    pub lease: ReleaseRequest,
    /// Releases the lease if the client does not receive the response.
    pub undelivered: OnUndelivered,
}

impl TopicService {
    /// Returns a lease that was just granted. If the returned value is dropped, this node releases
    /// the lease.
    pub(super) fn held(&self, lease: ReleaseRequest) -> Held {
        let (service, runtime, copy) = (self.clone(), Handle::current(), lease.clone());
        let undelivered = OnUndelivered::new(move || {
            runtime.spawn(async move { service.give_back(copy).await });
        });
        Held { lease, undelivered }
    }

    /// Releases a lease on the leader. Returns false if that failed; the messages are then
    /// delivered again when the lease ends.
    pub async fn give_back(&self, lease: ReleaseRequest) -> bool {
        self.give_back_after(lease, None).await
    }

    /// Same as [`TopicService::give_back`], but counts a `failure` of the first message.
    pub async fn give_back_after(
        &self,
        lease: ReleaseRequest,
        failure: Option<Undeliverable>,
    ) -> bool {
        let deadline = Instant::now() + GIVE_BACK_TIMEOUT;
        let given_back = async {
            let (_, term) = self.consensus.planning_view(deadline).await?;
            self.propose_release((lease, failure), term, "", deadline)
                .await
        };
        match given_back.await {
            Ok(_) => true,
            Err(failure) => {
                tracing::debug!(?failure, "releasing a lease failed; it will expire");
                false
            }
        }
    }

    async fn propose_release(
        &self,
        (lease, undeliverable): (ReleaseRequest, Option<Undeliverable>),
        term: Term,
        actor: &str,
        deadline: Instant,
    ) -> Result<LogIndex, CallFailure> {
        let topic_key = storage::keys::catalog::topic(lease.topic_id);
        let release = command::Release {
            topic_id: lease.topic_id,
            group: lease.group,
            lease_id: lease.lease_id,
            from_offset: lease.from_offset,
            undeliverable,
        };
        let envelope = Envelope {
            term,
            actor: actor.to_owned(),
            expectations: vec![Expectation::exists(topic_key)],
            commands: vec![Command::from(CommandKind::Release(release))],
            ..Envelope::default()
        };
        match self.consensus.propose(envelope, deadline).await? {
            // The topic was dropped, and its leases with it.
            (index, Outcome::Applied(_) | Outcome::Rejected(Rejection::Stale { .. })) => Ok(index),
            (_, Outcome::Rejected(Rejection::Refused { error, .. })) => Err(error.into()),
            (_, outcome) => Err(CallFailure::new(
                ErrorCode::InternalError,
                format!("unexpected outcome of a release: {outcome:?}"),
            )),
        }
    }
}
