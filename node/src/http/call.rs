//! Converts an HTTP request to a [`Call`], and a [`Reply`] to an HTTP response.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use api::headers;
use axum::body::{Body, Bytes};
use axum::http::HeaderName;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::Response;
use http_body_util::{BodyExt, LengthLimitError, Limited};
use service::capacity::slots::Slot;
use service::requests::call::{Call, Reply, new_request};
use service::requests::deadline::Deadline;
use service::requests::handler::{Handler, OpensStream};
use service::requests::operation::{ErrorShape, Operation};
use service::requests::session::ClientSession;
use service::sql::{Commits, Sql, new_request_with_pid};
use smallvec::SmallVec;
use types::limits::{
    AUTH_BODY_MAX_BYTES, BODY_MAX_BYTES, BODY_SMALL_BYTES, DEADLINE_DEFAULT_MS, DEADLINE_MAX_MS,
    IDEMPOTENCY_KEY_MAX_BYTES, SQL_BODY_MAX_BYTES,
};
use types::trace::TraceParent;
use types::{Error, ErrorCode, Result};

use super::delivery::watch;
use crate::limits;

/// Number of headers that few requests exceed.
const USUAL_HEADERS: usize = 12;

/// The parts of an HTTP request that are needed to create a [`Call`].
pub struct Incoming {
    /// The requested operation.
    pub operation: &'static Operation,
    /// All headers.
    pub headers: HeaderMap,
    /// The client's address.
    pub peer: SocketAddr,
}

/// Returns the bearer token in the headers of a request.
///
/// # Errors
/// MISSING_AUTHORIZATION if the request has no `Authorization` header, and INVALID_CREDENTIALS
/// if the header has another scheme.
pub fn bearer(headers: &HeaderMap) -> Result<&str> {
    let value = headers.get(header::AUTHORIZATION).ok_or_else(|| {
        Error::new(
            ErrorCode::MissingAuthorization,
            "missing header: send Authorization: Bearer <token>",
        )
    })?;
    let text = value.to_str().unwrap_or_default();
    let (scheme, token) = text.split_once(' ').unwrap_or((text, ""));
    if !scheme.eq_ignore_ascii_case("bearer") || token.trim().is_empty() {
        return Err(service::auth::tokens::invalid(
            "the Authorization header is not a bearer token",
        ));
    }
    Ok(token.trim())
}

impl Incoming {
    /// Returns the result of [`bearer`].
    pub fn bearer(&self) -> Result<&str> {
        bearer(&self.headers)
    }

    /// Returns the time at which the client stops waiting, or INVALID_INPUT if the header is not a
    /// number.
    pub fn deadline(&self) -> Result<Instant> {
        Ok(Instant::now() + self.timeout()?)
    }

    fn timeout(&self) -> Result<Duration> {
        let timeout_ms = self.number(headers::TIMEOUT_MS)?;
        let timeout_ms = timeout_ms
            .unwrap_or(DEADLINE_DEFAULT_MS)
            .min(DEADLINE_MAX_MS);
        Ok(Duration::from_millis(timeout_ms))
    }

    /// Returns the boundary between the parts of the body if this is a form, and `None` if it is
    /// JSON. Returns INVALID_INPUT for a form that the operation does not accept.
    pub fn form_boundary(&self) -> Result<Option<String>> {
        let kind = self.headers.get(header::CONTENT_TYPE);
        let kind = kind.and_then(|kind| kind.to_str().ok()).unwrap_or_default();
        let is_form = |kind: &str| kind.eq_ignore_ascii_case("multipart/");
        if !kind.get(..10).is_some_and(is_form) {
            return Ok(None);
        }
        if self.operation != Sql::OPERATION {
            let message = "the body must be application/json, not multipart/form-data";
            return Err(Error::new(ErrorCode::InvalidInput, message));
        }
        let boundary = multer::parse_boundary(kind);
        boundary
            .map(Some)
            .map_err(|error| input(header::CONTENT_TYPE.as_str(), error))
    }

    /// Returns the length of the body, if the client has announced it.
    pub fn content_length(&self) -> Option<usize> {
        let announced = self.headers.get(header::CONTENT_LENGTH)?;
        announced.to_str().ok()?.parse().ok()
    }

    /// Returns the requested consistency, or INVALID_INPUT if its header is malformed.
    pub fn consistency(&self) -> Result<headers::Consistency> {
        match self.text(headers::CONSISTENCY)? {
            Some(text) => text
                .parse()
                .map_err(|e: headers::UnknownConsistency| input(headers::CONSISTENCY, e)),
            None => Ok(headers::Consistency::default()),
        }
    }

    /// Returns the call without its caller, or INVALID_INPUT if a header is malformed.
    pub fn call(&self, body: Bytes, deadline: Instant) -> Result<Call> {
        let consistency = self.consistency()?;
        let idempotency_key = self.text(headers::IDEMPOTENCY_KEY)?.map(str::to_owned);
        if let Some(key) = &idempotency_key
            && !(1..=IDEMPOTENCY_KEY_MAX_BYTES).contains(&key.len())
        {
            let most = IDEMPOTENCY_KEY_MAX_BYTES;
            return Err(input(
                headers::IDEMPOTENCY_KEY,
                format!("must have 1 to {most} bytes"),
            ));
        }
        let deadline = match self.number(headers::EXTEND_MS)? {
            Some(ms) => Deadline::extensible(deadline, self.timeout()?, ms),
            None => deadline.into(),
        };
        Ok(Call {
            operation: self.operation,
            caller: None,
            client: Some(self.peer.ip()),
            forwarded: false,
            deadline,
            timeout_given: self.header(headers::TIMEOUT_MS).is_some(),
            wait_until: None,
            consistency,
            min_index: self.number(headers::MIN_INDEX)?.unwrap_or(0),
            idempotency_key,
            traceparent: self.traceparent(),
            session: ClientSession {
                transaction: self.transaction()?,
                ..ClientSession::default()
            },
            request: self.pid()?.map_or_else(new_request, new_request_with_pid),
            term: None,
            lost_after: None,
            body,
            statement: None,
            files: Bytes::new(),
        })
    }

    /// Returns the process id that the client has chosen, so that it can cancel the request.
    fn pid(&self) -> Result<Option<i32>> {
        let positive = |number: u64| {
            let pid = i32::try_from(number).ok().filter(|pid| *pid > 0);
            pid.ok_or_else(|| input(headers::PID, format!("must be from 1 to {}", i32::MAX)))
        };
        self.number(headers::PID)?.map(positive).transpose()
    }

    /// Returns the trace of the request. An invalid header counts as none, because a fault in
    /// tracing must not fail a write.
    fn traceparent(&self) -> Option<TraceParent> {
        // An instrumented HTTP client adds its own value to that of an SDK.
        let values = self.header(headers::TRACEPARENT)?.to_str().ok()?;
        TraceParent::parse(values.split(',').next()?)
    }

    /// Returns the id of the open transaction in which the SQL statements run.
    fn transaction(&self) -> Result<Option<String>> {
        match self.text(headers::TRANSACTION)? {
            None => Ok(None),
            Some("") => Err(input(
                headers::TRANSACTION,
                "the id of the transaction is empty",
            )),
            Some(id) if self.operation == Sql::OPERATION => Ok(Some(id.to_owned())),
            Some(_) => {
                let message = "this operation cannot run in a transaction";
                Err(input(headers::TRANSACTION, message))
            }
        }
    }

    /// Returns the first value of a header with this name in lower case. To compare the few names
    /// of a request is faster than to parse and hash this one.
    fn header(&self, name: &'static str) -> Option<&HeaderValue> {
        let name = self.headers.keys().find(|given| given.as_str() == name)?;
        self.headers.get(name)
    }

    fn text(&self, name: &'static str) -> Result<Option<&str>> {
        self.header(name)
            .map(|value| value.to_str().map_err(|_| input(name, "not ASCII text")))
            .transpose()
    }

    fn number(&self, name: &'static str) -> Result<Option<u64>> {
        self.text(name)?
            .map(|text| {
                text.trim()
                    .parse()
                    .map_err(|_| input(name, "not a whole number"))
            })
            .transpose()
    }
}

fn input(header: &str, reason: impl std::fmt::Display) -> Error {
    Error::new(
        ErrorCode::InvalidInput,
        format!("header {header}: {reason}"),
    )
}

/// Returns BODY_TOO_LARGE if a JSON text exceeds [`BODY_MAX_BYTES`] when each string and
/// each number counts as one byte. Many small values take much more memory than a few long ones.
fn check_structure(json: &[u8]) -> Result<()> {
    let most = BODY_MAX_BYTES;
    if json.len() <= most {
        return Ok(());
    }
    let (mut outside, mut is_in_string, mut is_escaped) = (0, false, false);
    let mut is_in_number = false;
    for byte in json {
        match *byte {
            _ if is_escaped => is_escaped = false,
            b'\\' if is_in_string => is_escaped = true,
            b'"' if is_in_string => is_in_string = false,
            _ if is_in_string => {}
            b'0'..=b'9' | b'-' | b'+' | b'.' | b'e' | b'E' => {
                if !is_in_number {
                    (outside, is_in_number) = (outside + 1, true);
                }
            }
            b' ' | b'\t' | b'\n' | b'\r' => {}
            other => (outside, is_in_string, is_in_number) = (outside + 1, other == b'"', false),
        }
    }
    if outside <= most {
        return Ok(());
    }
    let message = format!(
        "the request body has too many values: the limit is {most} bytes if each string and each \
         number counts as one; split it into several requests"
    );
    Err(Error::new(ErrorCode::BodyTooLarge, message))
}

/// Reads the whole body. Returns BODY_TOO_LARGE beyond the operation's limit (without reading if
/// the announced length exceeds it), INVALID_INPUT if the client disconnects, DEADLINE_EXCEEDED if
/// the body takes too long, and the errors of [`Slot::hold_body`].
pub async fn read_body(
    incoming: &Incoming,
    body: &mut Body,
    slot: &mut Slot,
    deadline: Instant,
) -> Result<Bytes> {
    let (most, read_max_ms) = match incoming.operation.error_shape() {
        ErrorShape::Auth => (AUTH_BODY_MAX_BYTES, limits::AUTH_BODY_READ_MAX_MS),
        ErrorShape::Sql if incoming.operation == Commits::OPERATION => {
            (limits::COMMITS_BODY_MAX_BYTES, limits::BODY_READ_MAX_MS)
        }
        ErrorShape::Sql => (SQL_BODY_MAX_BYTES, limits::BODY_READ_MAX_MS),
        ErrorShape::Plain => (BODY_MAX_BYTES, limits::BODY_READ_MAX_MS),
    };
    let too_large = || {
        Error::new(
            ErrorCode::BodyTooLarge,
            format!("the request body is too large: the limit is {most} bytes"),
        )
    };
    if incoming.content_length().is_some_and(|bytes| bytes > most) {
        return Err(too_large());
    }
    let until = deadline.min(Instant::now() + Duration::from_millis(read_max_ms));
    let read = async {
        let mut body = Limited::new(body, most);
        let (mut parts, mut bytes) = (SmallVec::<[Bytes; 1]>::new(), 0);
        let pace = slot.pace(Duration::from_millis(read_max_ms));
        // A small body takes no memory from others.
        while let Some(frame) = match bytes > BODY_SMALL_BYTES {
            true => Box::pin(pace.wait_for(body.frame())).await?,
            false => body.frame().await,
        } {
            let frame = frame.map_err(|error| match error.is::<LengthLimitError>() {
                true => too_large(),
                false => Error::new(
                    ErrorCode::InvalidInput,
                    "the connection closed before the request body was complete",
                ),
            })?;
            // Trailers are ignored.
            if let Ok(part) = frame.into_data() {
                bytes += part.len();
                pace.moved(part.len());
                slot.hold_body(bytes)?;
                parts.push(part);
            }
        }
        let body = match parts.len() {
            0 | 1 => parts.pop().unwrap_or_default(),
            _ => Bytes::from(parts.concat()),
        };
        check_structure(&body)?;
        Ok(body)
    };
    let read = tokio::time::timeout_at(until.into(), read).await;
    read.unwrap_or_else(|_| {
        Err(Error::new(
            ErrorCode::DeadlineExceeded,
            "timed out while reading the request body",
        ))
    })
}

/// Reads and drops the rest of a rejected request, within limits. Closing a connection while the
/// client is still sending would reset it, and the client would lose the response (RFC 9112 §9.6).
/// Returns false if there may be more.
pub async fn discard(headers: &HeaderMap, mut body: Body) -> bool {
    // A client that sends `Expect: 100-continue` waits for permission to send the body, and reading
    // would grant it.
    if headers.contains_key(header::EXPECT) {
        return false;
    }
    let idle = Duration::from_millis(limits::BODY_DISCARD_IDLE_MS);
    let read = async {
        let mut left = limits::BODY_DISCARD_MAX_BYTES;
        loop {
            let bytes = match tokio::time::timeout(idle, body.frame()).await {
                Ok(None) => return true,
                Ok(Some(Ok(frame))) => frame.data_ref().map_or(0, Bytes::len),
                Ok(Some(Err(_))) | Err(_) => return false,
            };
            match left.checked_sub(bytes) {
                Some(rest) => left = rest,
                None => return false,
            }
        }
    };
    let most = Duration::from_millis(limits::BODY_DISCARD_MAX_MS);
    let all = tokio::time::timeout(most, read).await.unwrap_or(false);
    if !all {
        tracing::debug!("closing a connection whose rejected request was still being sent");
    }
    all
}

/// Marks the connection to be closed after this response, because the rest of a request may follow
/// on it.
pub fn closing(mut response: Response) -> Response {
    // HTTP/2 has no such header, so hyper leaves it out there.
    let close = HeaderValue::from_static("close");
    response.headers_mut().insert(header::CONNECTION, close);
    response
}

/// Converts a reply to an HTTP response. `node_id` is 0 if this node has no id yet.
pub fn response(reply: Reply, node_id: u64) -> Response {
    let body = Body::from(reply.body.json());
    response_with(reply, body, node_id)
}

/// Same as [`response`], with a body that sends the JSON of the reply.
pub fn response_with(reply: Reply, body: Body, node_id: u64) -> Response {
    let mut response = Response::new(body);
    *response.status_mut() =
        StatusCode::from_u16(reply.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let map = response.headers_mut();
    // hyper keeps this map for the headers of the next request.
    map.reserve(USUAL_HEADERS);
    map.insert(
        header::CONTENT_TYPE,
        HeaderValue::from_static("application/json"),
    );
    if node_id > 0 {
        map.insert(
            const { HeaderName::from_static(headers::NODE) },
            HeaderValue::from(node_id),
        );
    }
    if reply.index > 0 {
        map.insert(
            const { HeaderName::from_static(headers::INDEX) },
            HeaderValue::from(reply.index),
        );
    }
    if let Some(seconds) = reply.retry_after_seconds {
        map.insert(headers::RETRY_AFTER, HeaderValue::from(seconds));
    }
    if let Some(undelivered) = reply.undelivered {
        return response.map(|body| watch(undelivered, body));
    }
    response
}

#[cfg(test)]
mod tests {
    use futures::StreamExt;
    use service::auth::Login;

    use service::capacity::slots::Slots;

    use super::*;

    fn incoming(operation: &'static Operation) -> Incoming {
        Incoming {
            operation,
            headers: HeaderMap::new(),
            peer: SocketAddr::from(([127, 0, 0, 1], 1)),
        }
    }

    fn soon() -> Instant {
        Instant::now() + Duration::from_millis(20)
    }

    /// Returns a body that starts with these bytes and never ends.
    fn endless(bytes: &'static str) -> Body {
        let first = futures::stream::iter([Ok::<_, axum::Error>(bytes)]);
        Body::from_stream(first.chain(futures::stream::pending()))
    }

    async fn code(
        operation: &'static Operation,
        mut body: Body,
        deadline: Instant,
    ) -> Option<ErrorCode> {
        let roles = service::capacity::reserve::Roles::new(|_| types::schema::Role::Service);
        let mut slot = Slots::new(&roles).of_user("alice").expect("a free slot");
        let read = read_body(&incoming(operation), &mut body, &mut slot, deadline).await;
        read.err().map(|error| error.code)
    }

    #[tokio::test]
    async fn reading_an_endless_body_fails_at_the_deadline() {
        let late = code(Sql::OPERATION, endless("{"), soon()).await;
        assert_eq!(late, Some(ErrorCode::DeadlineExceeded));
    }

    #[tokio::test]
    async fn requests_without_a_token_have_a_smaller_body_limit() {
        let body = || Body::from(vec![b' '; AUTH_BODY_MAX_BYTES + 1]);
        let late = Instant::now() + Duration::from_secs(60);
        let login = code(Login::OPERATION, body(), late).await;
        assert_eq!(login, Some(ErrorCode::BodyTooLarge));
        assert_eq!(code(Sql::OPERATION, body(), late).await, None);
    }

    #[test]
    fn a_large_body_can_have_long_numbers_but_not_many() {
        let list = |number: &str| {
            let numbers = number.repeat(BODY_MAX_BYTES / number.len() + 1);
            check_structure(format!("[{numbers}0]").as_bytes()).map_err(|error| error.code)
        };
        assert_eq!(list("-1.2345678e-5, "), Ok(()));
        assert_eq!(list("0,"), Err(ErrorCode::BodyTooLarge));
    }

    #[tokio::test]
    async fn a_rejected_body_is_read_until_it_pauses() {
        let headers = HeaderMap::new();
        assert!(discard(&headers, Body::from("all of it")).await);
        assert!(!discard(&headers, endless("some of it")).await);
    }

    #[test]
    fn only_sql_requests_can_be_forms() {
        let boundary = |operation, kind| {
            let mut request = incoming(operation);
            let kind = HeaderValue::from_static(kind);
            request.headers.insert(header::CONTENT_TYPE, kind);
            request.form_boundary()
        };
        let form = "Multipart/Form-Data; boundary=x";
        assert_eq!(incoming(Sql::OPERATION).form_boundary(), Ok(None));
        assert_eq!(boundary(Sql::OPERATION, "application/json"), Ok(None));
        assert_eq!(boundary(Sql::OPERATION, form), Ok(Some("x".to_owned())));
        assert!(boundary(Sql::OPERATION, "multipart/form-data").is_err());
        assert!(boundary(Login::OPERATION, form).is_err());
    }
}
