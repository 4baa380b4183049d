//! The leader's side of the stream: serves calls that other nodes forward.

use std::collections::HashMap;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use api::headers::Consistency;
use futures::{Stream, StreamExt};
use parking_lot::Mutex;
use raft::rpc::auth::Authenticator;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::AbortHandle;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};
use types::limits::{DEADLINE_MAX_MS, RPC_MESSAGE_MAX_BYTES};
use types::trace::TraceParent;

use super::frames::{ForwardedCall, Request, RequestKind, Response};
use super::wire::forward_server::{Forward, ForwardServer};
use crate::limits;
use crate::requests::call::{Call, CallFailure, Caller, Credentials, Reply};
use crate::requests::deadline::Deadline;
use crate::requests::delivery::OnUndelivered;
use crate::requests::dispatch::Dispatcher;
use crate::requests::operations;
use crate::requests::session::ClientSession;

/// The leader's side of the stream. It is registered before the node has a dispatcher, because
/// other nodes contact this one long before it can serve. Until then it reports that it is
/// unavailable.
#[derive(Clone, Default)]
pub struct Forwarded(Arc<OnceLock<(Dispatcher, Handle)>>);

impl Forwarded {
    /// Returns the dispatcher and its runtime, or UNAVAILABLE before the node has started.
    pub fn get(&self) -> Result<&(Dispatcher, Handle), Status> {
        let started = self.0.get();
        started.ok_or_else(|| Status::unavailable("the node has not started yet"))
    }

    /// Starts serving calls with `dispatcher`, on `runtime`. This must not be the runtime of Raft,
    /// which statements would delay.
    pub fn serve_with(&self, dispatcher: Dispatcher, runtime: Handle) {
        // This is called once per process.
        drop(self.0.set((dispatcher, runtime)));
    }
}

/// Returns the gRPC service for the RPC listener, whose callers `authenticator` checks.
pub fn service(forwarded: Forwarded, authenticator: Authenticator) -> ForwardServer<Endpoint> {
    ForwardServer::new(Endpoint {
        forwarded,
        authenticator,
    })
    .max_decoding_message_size(RPC_MESSAGE_MAX_BYTES)
    .max_encoding_message_size(RPC_MESSAGE_MAX_BYTES)
}

/// Implements the generated service.
pub struct Endpoint {
    forwarded: Forwarded,
    authenticator: Authenticator,
}

type Responses = Pin<Box<dyn Stream<Item = Result<Response, Status>> + Send>>;

#[tonic::async_trait]
impl Forward for Endpoint {
    type ExchangeStream = Responses;

    async fn exchange(
        &self,
        request: tonic::Request<Streaming<Request>>,
    ) -> Result<tonic::Response<Responses>, Status> {
        self.authenticator.check_member(request.metadata())?;
        let (dispatcher, runtime) = self.forwarded.get()?;
        let (answers, stream) = mpsc::channel(limits::FORWARD_IN_FLIGHT_MAX);
        let session = Session {
            dispatcher: dispatcher.clone(),
            answers,
            running: Arc::default(),
        };
        runtime.spawn(session.run(request.into_inner()));
        let responses = ReceiverStream::new(stream).map(|answer: Answer| Ok(answer.leave()));
        Ok(tonic::Response::new(Box::pin(responses)))
    }
}

/// A response that is about to be sent on the stream. If it is dropped instead, because the call
/// was cancelled or the stream broke, the leases in it are released.
struct Answer {
    response: Response,
    undelivered: Option<OnUndelivered>,
}

impl Answer {
    /// Returns the response to be sent. The other node is now responsible for its leases.
    fn leave(self) -> Response {
        if let Some(undelivered) = self.undelivered {
            undelivered.disarm();
        }
        self.response
    }
}

impl From<Response> for Answer {
    fn from(response: Response) -> Answer {
        Answer {
            response,
            undelivered: None,
        }
    }
}

/// One stream from one node.
struct Session {
    dispatcher: Dispatcher,
    answers: mpsc::Sender<Answer>,
    /// In-flight calls, by id, so that they can be cancelled.
    running: Arc<Mutex<HashMap<u64, AbortHandle>>>,
}

impl Session {
    async fn run(self, mut requests: Streaming<Request>) {
        while let Some(Ok(request)) = requests.next().await {
            match request.kind {
                Some(RequestKind::Call(call)) => self.start(call),
                Some(RequestKind::Cancel(id)) => self.cancel(id),
                None => break,
            }
        }
        // The stream has ended, so nobody waits for these calls. Their proposals may still be
        // applied, and the other node tells its clients so.
        for (_, task) in self.running.lock().drain() {
            task.abort();
        }
    }

    fn start(&self, forwarded: ForwardedCall) {
        let id = forwarded.id;
        let (dispatcher, answers) = (self.dispatcher.clone(), self.answers.clone());
        let running = Arc::clone(&self.running);
        // Hold the lock until the task is in the map, because the task removes itself.
        let mut entries = self.running.lock();
        let task = tokio::spawn(async move {
            let answer = serve(&dispatcher, forwarded).await;
            // Either this task or the cancellation removes the entry, and the one that does sends
            // the response.
            if running.lock().remove(&id).is_none() {
                return;
            }
            let Answer {
                response,
                mut undelivered,
            } = answer;
            for part in response.into_parts() {
                // The receiver is gone if the stream has broken.
                let undelivered = if part.more { None } else { undelivered.take() };
                let answer = Answer {
                    response: part,
                    undelivered,
                };
                if answers.send(answer).await.is_err() {
                    return;
                }
            }
        });
        entries.insert(id, task.abort_handle());
    }

    /// Cancels a call and confirms it, unless its response has already been sent.
    fn cancel(&self, id: u64) {
        if let Some(task) = self.running.lock().remove(&id) {
            task.abort();
            let answers = self.answers.clone();
            // The receiver is gone if the stream has broken.
            tokio::spawn(async move {
                drop(answers.send(Answer::from(nothing_done(id))).await);
            });
        }
    }
}

fn nothing_done(id: u64) -> Response {
    Response {
        id,
        ..Response::default()
    }
}

async fn serve(dispatcher: &Dispatcher, forwarded: ForwardedCall) -> Answer {
    let id = forwarded.id;
    let Some(call) = call_of(forwarded) else {
        // This version does not know the operation, so another node must serve it.
        return nothing_done(id).into();
    };
    let began = Instant::now();
    let reply = match dispatcher.serve_forwarded(&call).await {
        Ok(reply) => reply,
        Err(CallFailure::NotLeader) => return nothing_done(id).into(),
        Err(CallFailure::Lost(_)) => {
            let lost = Response {
                lost: true,
                ..nothing_done(id)
            };
            return lost.into();
        }
        Err(CallFailure::Error(error)) => {
            let took_ms = began.elapsed().as_secs_f64() * 1_000.0;
            Reply::error(&error, call.operation.error_shape(), took_ms)
        }
    };
    let response = Response {
        id,
        status: u32::from(reply.status),
        body: reply.body.json(),
        index: reply.index,
        retry_after_seconds: reply.retry_after_seconds.unwrap_or(0),
        leases: reply.leases,
        numbers: reply.numbers,
        ..Response::default()
    };
    Answer {
        response,
        undelivered: reply.undelivered,
    }
}

fn call_of(forwarded: ForwardedCall) -> Option<Call> {
    let operation = operations::by_number(forwarded.operation)?;
    let client = forwarded.ip.parse().ok();

    let caller = (!forwarded.user.is_empty()).then_some(Caller {
        user: forwarded.user.into(),
        issued_at: forwarded.issued_at,
        credentials: (forwarded.credentials).map(|hash| Credentials {
            hash,
            login: forwarded.login,
        }),
        expires_at: None,
        ip: client,
        claims: forwarded.claims.map(Into::into),
    });
    let remaining = forwarded.remaining_ms.min(DEADLINE_MAX_MS);
    Some(Call {
        operation,
        caller,
        client,
        forwarded: true,
        deadline: Deadline::extensible(
            Instant::now() + Duration::from_millis(remaining),
            Duration::from_millis(forwarded.stall_timeout_ms.min(DEADLINE_MAX_MS)),
            forwarded.extension_ms,
        ),
        timeout_given: true,
        wait_until: forwarded
            .wait_ms
            .map(|wait_ms| Instant::now() + Duration::from_millis(wait_ms.min(DEADLINE_MAX_MS))),
        consistency: Consistency::Linearizable,
        min_index: forwarded.min_index,
        idempotency_key: Some(forwarded.idempotency_key).filter(|key| !key.is_empty()),
        traceparent: forwarded
            .traceparent
            .as_deref()
            .and_then(TraceParent::parse),
        session: ClientSession {
            transaction: Some(forwarded.transaction).filter(|id| !id.is_empty()),
            locks: Some(forwarded.session).filter(|id| !id.is_empty()),
            temporary: Some(forwarded.temporary).filter(|name| !name.is_empty()),
            time_zone: Some(forwarded.time_zone).filter(|name| !name.is_empty()),
            numbers: forwarded.numbers,
            backend_pid: forwarded.backend_pid,
            continues_statement: forwarded.continues_statement,
            schemas: forwarded.schemas,
            settings: Arc::new(forwarded.settings),
        },
        files: forwarded.files,
        request: forwarded.request[..].try_into().ok()?,
        term: forwarded.term,
        lost_after: forwarded.lost_after,
        body: forwarded.body,
        statement: None,
    })
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[test]
    fn leases_are_given_back_unless_the_response_is_sent() {
        let given_back = Arc::new(AtomicUsize::new(0));
        let answer = || {
            let count = Arc::clone(&given_back);
            Answer {
                response: nothing_done(7),
                undelivered: Some(OnUndelivered::new(move || {
                    count.fetch_add(1, Ordering::SeqCst);
                })),
            }
        };
        assert_eq!(answer().leave().id, 7);
        assert_eq!(given_back.load(Ordering::SeqCst), 0);
        let (answers, queue) = mpsc::channel(2);
        assert!(answers.try_send(answer()).is_ok());
        drop(queue);
        assert_eq!(given_back.load(Ordering::SeqCst), 1, "the stream broke");
        drop(answer());
        assert_eq!(
            given_back.load(Ordering::SeqCst),
            2,
            "the call was cancelled"
        );
    }
}
