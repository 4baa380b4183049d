//! Turns HTTP requests into admitted calls, and their replies into responses.

use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use api::headers::Consistency;
use axum::body::{Body, Bytes};
use axum::extract::Request;
use axum::http::HeaderValue;
use axum::response::Response;
use service::capacity::slots::Slot;
use service::cluster::{self, ClusterHealth};
use service::files::Submitted;
pub use service::requests::admission::Edge;
use service::requests::admission::{Admission, Arrival, Credential, STARTING};
use service::requests::call::{Call, Reply};
use service::requests::counters::Metrics;
use service::requests::handler::Handler;
use service::requests::operation::{ErrorShape, QueryBody};
use types::{Error, ErrorCode, limits};

use super::call::{Incoming, closing, discard, read_body, response};
use super::cors::origin_of;
use super::form;
use super::unsent::counted;
use crate::metrics::{self, Scrape};

/// The state that all handlers share. Clones are cheap.
#[derive(Clone)]
pub struct Front(Arc<Shared>);

struct Shared {
    admission: Arc<Admission>,
    /// Renders `/metrics`, once the node has started.
    scrape: OnceLock<Scrape>,
    /// Counters of requests.
    metrics: Arc<Metrics>,
}

/// The source of a call's body.
pub enum Content {
    /// The request's body.
    Stream(Body),
    /// Another part of the request, such as a name in the path.
    Whole(Bytes),
    /// The query. An error in it is reported only after the caller has been authenticated.
    Query(Result<QueryBody, Error>),
}

impl Front {
    /// Returns the front of a node that is starting. `metrics` counts requests from the first one
    /// on.
    pub fn new(metrics: Arc<Metrics>) -> Front {
        Front(Arc::new(Shared {
            admission: Arc::default(),
            scrape: OnceLock::new(),
            metrics,
        }))
    }

    /// Returns the admission, which all protocols share.
    pub fn admission(&self) -> &Arc<Admission> {
        &self.0.admission
    }

    /// Returns the counters of requests.
    pub fn counters(&self) -> &Metrics {
        &self.0.metrics
    }

    /// Starts to serve requests and all metrics.
    pub fn open(&self, edge: Edge, scrape: Scrape) {
        self.0.scrape.get_or_init(|| scrape);
        self.0.admission.open(edge);
    }

    fn edge(&self) -> Option<Arc<Edge>> {
        self.0.admission.node()
    }

    fn node_id(&self) -> u64 {
        self.edge().map_or(0, |edge| edge.node_id)
    }

    /// Returns the reason why the node is not ready, or none if it is ready.
    pub fn missing(&self) -> Option<String> {
        match self.edge() {
            Some(edge) => edge.readiness.missing(),
            None => Some(STARTING.into()),
        }
    }

    /// Returns the origins of the members, whose consoles can call this node.
    pub fn member_origins(&self) -> Vec<String> {
        let urls = self
            .edge()
            .map(|edge| edge.facts.urls())
            .unwrap_or_default();
        urls.iter().filter_map(|url| origin_of(url)).collect()
    }

    /// Returns true if the node is stopping.
    pub fn is_stopping(&self) -> bool {
        self.edge().is_some_and(|edge| edge.readiness.is_stopping())
    }

    /// Returns the metrics for a client as text. There are only a few before the node has started.
    ///
    /// # Errors
    /// INTERNAL_ERROR if the state cannot be read, which also stops the node.
    pub async fn metrics(&self, token: Option<&str>, ip: IpAddr) -> Result<String, Error> {
        match self.0.scrape.get() {
            Some(scrape) => scrape.render(token, ip).await,
            None => Ok(metrics::before_start(
                &self.0.metrics,
                self.admission().slots(),
            )),
        }
    }

    /// Authenticates a request, serves it and returns the response.
    pub async fn answer(&self, incoming: &Incoming, mut content: Content) -> Response {
        let operation = incoming.operation;
        let began = Instant::now();
        let mut all_read = true;
        let response = match self.call(incoming, None, &mut content).await {
            Ok(Admitted::Call {
                edge,
                call,
                files,
                slot,
            }) => {
                let reply = edge.dispatcher.serve_with_files(call, files).await;
                counted(reply, incoming, &edge, slot.user())
            }
            Ok(Admitted::Answered(reply)) => response(reply, self.node_id()),
            Err(error) => {
                if let Content::Stream(body) = content {
                    all_read = discard(&incoming.headers, body).await;
                }
                let took_ms = began.elapsed().as_secs_f64() * 1_000.0;
                let reply = Reply::error(&error, operation.error_shape(), took_ms);
                response(reply, self.node_id())
            }
        };
        self.0
            .metrics
            .request(operation, response.status().as_u16(), began.elapsed());
        if all_read {
            response
        } else {
            closing(response)
        }
    }

    /// Admits a request and returns its call. A ticket takes the place of the bearer token.
    async fn call(
        &self,
        incoming: &Incoming,
        ticket: Option<Credential<'_>>,
        content: &mut Content,
    ) -> Result<Admitted, Error> {
        let operation = incoming.operation;
        let mut deadline = incoming.deadline()?;
        // Health checks must not wait.
        if operation == ClusterHealth::OPERATION && self.edge().is_none() {
            return Ok(Admitted::Answered(cluster::health_before_start()?.cast()));
        }
        let admitted = self.admission().admit(Arrival {
            operation,
            credential: match ticket {
                Some(ticket) => Ok(ticket),
                None => incoming.bearer().map(Credential::Bearer),
            },
            ip: incoming.peer.ip(),
            is_local: incoming.consistency() == Ok(Consistency::Local),
            deadline,
        });
        let admitted = admitted.await?;
        let (edge, caller, mut slot) = (admitted.node, admitted.caller, admitted.slot);
        let mut upload = None;
        let body = match content {
            Content::Stream(body) => match incoming.form_boundary()? {
                None => read_body(incoming, body, &mut slot, deadline).await?,
                Some(boundary) => {
                    let dispatcher = &edge.dispatcher;
                    let form = form::receive(incoming, boundary, body, &mut slot, dispatcher);
                    // Box this future, because few requests are forms.
                    let form = Box::pin(form).await?;
                    (deadline, upload) = (form.deadline, form.upload);
                    form.body
                }
            },
            Content::Whole(body) => body.clone(),
            Content::Query(Ok(asked)) => asked.body.clone().into(),
            Content::Query(Err(error)) => return Err(error.clone()),
        };
        let wait_until = match content {
            Content::Query(Ok(asked)) => {
                let wait_ms = asked.wait_ms.min(limits::DEADLINE_MAX_MS);
                Some(Instant::now() + Duration::from_millis(wait_ms))
            }
            _ => None,
        };
        let mut call = Box::new(Call {
            caller,
            wait_until,
            ..incoming.call(body, deadline)?
        });
        let mut files = None;
        if let Some(upload) = upload {
            let (described, submitted) = upload.submit();
            (call.files, files) = (described, Some(Box::new(submitted)));
        }
        Ok(Admitted::Call {
            edge,
            call,
            files,
            slot,
        })
    }

    /// Admits a request whose response is a stream, and returns the response that `open` begins.
    /// `open` also gets the request's slot, and decides when it is free again.
    pub async fn open_stream<F>(
        &self,
        incoming: &Incoming,
        open: impl FnOnce(Arc<Edge>, Box<Call>, Slot) -> F,
    ) -> Response
    where
        F: Future<Output = Result<Response, Error>>,
    {
        self.open_with_ticket(incoming, None, open).await
    }

    /// Same as [`Front::open_stream`], but a ticket can take the place of the bearer token.
    pub async fn open_with_ticket<F>(
        &self,
        incoming: &Incoming,
        ticket: Option<Credential<'_>>,
        open: impl FnOnce(Arc<Edge>, Box<Call>, Slot) -> F,
    ) -> Response
    where
        F: Future<Output = Result<Response, Error>>,
    {
        let content = Content::Whole(Bytes::new());
        self.open_stream_of(incoming, ticket, content, open).await
    }

    /// Same as [`Front::open_with_ticket`], for a request with a body without files.
    pub async fn open_stream_of<F>(
        &self,
        incoming: &Incoming,
        ticket: Option<Credential<'_>>,
        mut content: Content,
        open: impl FnOnce(Arc<Edge>, Box<Call>, Slot) -> F,
    ) -> Response
    where
        F: Future<Output = Result<Response, Error>>,
    {
        let began = Instant::now();
        let mut all_read = true;
        let opened = match self.call(incoming, ticket, &mut content).await {
            Ok(Admitted::Call {
                files: Some(files), ..
            }) => {
                files.discard();
                let message = "the response to a request with files can only be application/json";
                Err(Error::new(ErrorCode::InvalidInput, message))
            }
            Ok(Admitted::Call {
                edge, call, slot, ..
            }) => {
                let user = slot.user().to_owned();
                Ok(match open(Arc::clone(&edge), call, slot).await {
                    Ok(response) => unbuffered(response),
                    // An error can quote a large value.
                    Err(error) => {
                        let reply = Reply::error(&error, incoming.operation.error_shape(), 0.0);
                        counted(reply, incoming, &edge, &user)
                    }
                })
            }
            Ok(Admitted::Answered(_)) => Err(Error::new(
                ErrorCode::InternalError,
                "a stream was not opened",
            )),
            Err(error) => {
                if let Content::Stream(body) = content {
                    all_read = discard(&incoming.headers, body).await;
                }
                Err(error)
            }
        };
        let operation = incoming.operation;
        let response = opened.unwrap_or_else(|error| self.refuse(&error, operation.error_shape()));
        let status = response.status().as_u16();
        self.0.metrics.request(operation, status, began.elapsed());
        if all_read {
            response
        } else {
            closing(response)
        }
    }

    /// Rejects a request that has no handler, and reads the rest of its body.
    pub async fn refuse_whole(
        &self,
        error: &Error,
        shape: ErrorShape,
        request: Request,
    ) -> Response {
        let (parts, body) = request.into_parts();
        let all_read = discard(&parts.headers, body).await;
        let response = self.refuse(error, shape);
        if all_read {
            response
        } else {
            closing(response)
        }
    }

    /// Returns the response for a request that is rejected.
    pub fn refuse(&self, error: &Error, shape: ErrorShape) -> Response {
        response(Reply::error(error, shape, 0.0), self.node_id())
    }
}

/// Tells nginx to pass on each part of a response at once. By default it waits for a full buffer.
fn unbuffered(mut response: Response) -> Response {
    let no = HeaderValue::from_static("no");
    response.headers_mut().insert("x-accel-buffering", no);
    response
}

/// The result of admitting a request.
enum Admitted {
    /// A call and its slot, which is held until the response is ready.
    Call {
        edge: Arc<Edge>,
        call: Box<Call>,
        /// The files that the call refers to.
        files: Option<Box<Submitted>>,
        slot: Slot,
    },
    /// A response that needs no service.
    Answered(Reply),
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use api::headers;
    use axum::http::{HeaderMap, HeaderValue};
    use http_body_util::BodyExt;
    use service::auth::Login;
    use service::requests::operation::Operation;

    use super::*;

    async fn answer(front: &Front, operation: &'static Operation) -> (u16, serde_json::Value) {
        let mut headers = HeaderMap::new();
        headers.insert(headers::TIMEOUT_MS, HeaderValue::from_static("20"));
        let incoming = Incoming {
            operation,
            headers,
            peer: SocketAddr::from(([127, 0, 0, 1], 1)),
        };
        let answer = front.answer(&incoming, Content::Stream(Body::from("{}")));
        let answer = tokio::time::timeout(Duration::from_secs(60), answer).await;
        let (parts, body) = answer.expect("is answered").into_parts();
        let body = body.collect().await.expect("reads").to_bytes();
        let json = serde_json::from_slice(&body).expect("is JSON");
        (parts.status.as_u16(), json)
    }

    #[tokio::test]
    async fn requests_to_a_starting_node_fail_with_a_reason() {
        let front = Front::new(Arc::default());
        assert!(
            front
                .missing()
                .is_some_and(|reason| reason.contains("starting"))
        );
        let (status, health) = answer(&front, ClusterHealth::OPERATION).await;
        assert_eq!((status, &health["status"]), (200, &"unhealthy".into()));
        let (status, error) = answer(&front, Login::OPERATION).await;
        assert_eq!(
            (status, &error["code"]),
            (503, &"CLUSTER_UNAVAILABLE".into())
        );
        let metrics = front.metrics(None, [127, 0, 0, 1].into()).await;
        let metrics = metrics.expect("nothing is read");
        for line in [
            "duet_ready 0",
            "duet_http_request_duration_seconds_count{operation=\"login\",status=\"503\"} 1",
        ] {
            assert!(metrics.lines().any(|l| l == line), "{line}: {metrics}");
        }
    }
}
