//! Calls and replies: the form of every request and response, whether a client uses HTTP or
//! PostgreSQL's protocol, or another node forwards the request.

use std::fmt;
use std::marker::PhantomData;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use api::encoded;
use api::headers::Consistency;
use api::results::{Cells, EncodedResult};
use api::sql::{EncodedResponse, Status};
use bytes::Bytes;
use raft::RequestId;
use smol_str::SmolStr;
use types::ids::{LogIndex, Term};
use types::limits::DEADLINE_DEFAULT_MS;
use types::sequence::TakenNumber;
use types::trace::TraceParent;
use types::{Error, ErrorCode};

use crate::requests::deadline::Deadline;
use crate::requests::delivery::OnUndelivered;
use crate::requests::operation::{ErrorShape, Operation, Retry};
use crate::requests::session::ClientSession;
use crate::sql::BoundStatement;
use crate::topics::ReleaseRequest;
use crate::upkeep::logged::logged;

/// The user who sent a request. The role is not part of it; the node that serves the call reads it
/// from the state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caller {
    /// The user's name.
    pub user: SmolStr,
    /// Time at which the token was issued, in seconds since 1970.
    pub issued_at: i64,
    /// The credentials that the token was issued for, or none for tokens of earlier versions.
    pub credentials: Option<Credentials>,
    /// Time at which the token expires, in seconds since 1970. None if it never does, and at the
    /// leader of a forwarded call.
    pub expires_at: Option<i64>,
    /// The client's address.
    pub ip: Option<IpAddr>,
    /// The claims of an identity provider's token, or none for other credentials.
    pub claims: Option<ProviderClaims>,
}

/// The source of a caller's access. The access ends when its source is revoked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Credentials {
    /// Identifies the password or the API key.
    pub hash: u64,
    /// The id that all tokens and tickets of one login share. None for API keys, identity providers
    /// and PostgreSQL connections.
    pub login: Option<u64>,
}

impl Credentials {
    /// Returns credentials that no logout can end.
    pub const fn without_login(hash: u64) -> Credentials {
        Credentials { hash, login: None }
    }
}

/// The verified claims of an identity provider's token, as JSON. They are shorter than
/// `PROVIDER_TOKEN_MAX_BYTES`. `Debug` hides them, because they describe a person.
#[derive(Clone, PartialEq, Eq)]
pub struct ProviderClaims(Arc<str>);

impl ProviderClaims {
    /// Returns the JSON.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl From<String> for ProviderClaims {
    fn from(json: String) -> ProviderClaims {
        ProviderClaims(json.into())
    }
}

impl std::fmt::Debug for ProviderClaims {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ProviderClaims")
    }
}

impl Caller {
    /// Returns the [`Credentials::login`].
    pub fn login(&self) -> Option<u64> {
        self.credentials?.login
    }

    /// Returns the caller with this address.
    #[must_use]
    pub fn at(self, ip: IpAddr) -> Caller {
        Caller {
            ip: Some(ip),
            ..self
        }
    }
}

/// A request.
#[derive(Clone, Debug)]
pub struct Call {
    /// The requested operation.
    pub operation: &'static Operation,
    /// The authenticated user, or none if the operation needs no token.
    pub caller: Option<Caller>,
    /// The client's address, or none if it is not known.
    pub client: Option<IpAddr>,
    /// True if another node forwarded the call. A forwarded call is never forwarded again.
    pub forwarded: bool,
    /// Time at which the caller stops waiting.
    pub deadline: Deadline,
    /// True if the client chose the deadline, false for the default.
    pub timeout_given: bool,
    /// Time at which a consume stops waiting for messages. None if only the request body limits the
    /// wait.
    pub wait_until: Option<Instant>,
    /// Required freshness of reads.
    pub consistency: Consistency,
    /// Log index that the serving node must have applied first.
    pub min_index: LogIndex,
    /// Idempotency key, which makes a write happen at most once.
    pub idempotency_key: Option<String>,
    /// The trace that the messages of the call's statements belong to.
    pub traceparent: Option<TraceParent>,
    /// The parts of the client's session that the serving node needs, such as its open transaction.
    /// Empty for clients without a session.
    pub session: ClientSession,
    /// Unique id of the request, which is also written to the log.
    pub request: RequestId,
    /// The term whose leader must serve the call, or none for any. If the response is lost, the
    /// call can only have been applied in this term. The leader of a later term can then tell
    /// whether it was.
    pub term: Option<Term>,
    /// Set if the response to an earlier attempt was lost. That attempt can only have been applied
    /// in an entry above this index and in an earlier term.
    pub lost_after: Option<LogIndex>,
    /// The body: JSON in most cases.
    pub body: Bytes,
    /// A request to run a SQL statement, from clients that do not send JSON, such as those of
    /// PostgreSQL. The body is then empty.
    pub statement: Option<Arc<BoundStatement>>,
    /// The files that a SQL request contains, as [`crate::files::Upload`] describes them. Empty if
    /// there are none.
    pub files: Bytes,
}

impl Call {
    /// Returns a call with the default deadline and options.
    pub fn new(operation: &'static Operation, body: Bytes) -> Call {
        Call {
            operation,
            caller: None,
            client: None,
            forwarded: false,
            deadline: (Instant::now() + Duration::from_millis(DEADLINE_DEFAULT_MS)).into(),
            timeout_given: false,
            wait_until: None,
            consistency: Consistency::Linearizable,
            min_index: 0,
            idempotency_key: None,
            traceparent: None,
            session: ClientSession::default(),
            request: new_request(),
            term: None,
            lost_after: None,
            body,
            statement: None,
            files: Bytes::new(),
        }
    }

    /// Returns the body in the form that other nodes understand: the [`Call::statement`], if there
    /// is one, as JSON.
    pub fn encoded_body(&self) -> Bytes {
        match &self.statement {
            // Serialization cannot fail, because this type has only plain fields.
            Some(statement) => serde_json::to_vec(&statement.request())
                .unwrap_or_default()
                .into(),
            None => self.body.clone(),
        }
    }

    /// Returns about how much memory the body or the statement needs, in bytes.
    pub fn size(&self) -> usize {
        match &self.statement {
            Some(statement) => statement.size(),
            None => self.body.len(),
        }
    }

    /// Returns the caller, or INTERNAL_ERROR if there is none.
    pub fn caller(&self) -> Result<&Caller, Error> {
        self.caller
            .as_ref()
            .ok_or_else(|| Error::new(ErrorCode::InternalError, "the request has no caller"))
    }

    /// Returns true if the call may run again although an earlier attempt may have been applied.
    pub fn is_repeatable(&self) -> bool {
        match self.operation.retry {
            Retry::Always => true,
            Retry::WithKey => self.idempotency_key.is_some(),
            Retry::IfNotApplied => false,
        }
    }

    /// Returns the error of an attempt that was not served. If an earlier attempt may have been
    /// applied, the error says so.
    pub fn not_served(&self, error: Error) -> Error {
        if self.lost_after.is_some() {
            error.maybe_applied()
        } else {
            error
        }
    }

    /// Parses the body, which must be a JSON object. Returns INVALID_INPUT with the position of a
    /// mistake.
    pub fn json<'a, T: serde::Deserialize<'a>>(&'a self) -> Result<T, Error> {
        // serde would also accept a list of the field values.
        let first = self.body.iter().find(|byte| !byte.is_ascii_whitespace());
        if first.is_some_and(|first| *first != b'{') {
            return Err(Error::new(
                ErrorCode::InvalidInput,
                "the request body must be a JSON object",
            ));
        }
        serde_json::from_slice(&self.body).map_err(|e| {
            Error::new(
                ErrorCode::InvalidInput,
                format!("invalid request body: {e}"),
            )
        })
    }
}

/// Returns a unique id for a new request.
pub fn new_request() -> RequestId {
    ulid::Ulid::generate().to_bytes()
}

/// The body of a reply.
#[derive(Debug)]
pub enum Body {
    /// JSON.
    Json(Bytes),
    /// The results of statements that this node has run.
    Results(Box<EncodedResponse>),
}

impl Body {
    /// Returns the body for HTTP or for another node. It is empty for rows that are values, which
    /// only a call with a [`Call::statement`] gets.
    pub fn json(&self) -> Bytes {
        match self {
            Body::Json(json) => json.clone(),
            Body::Results(response) => {
                let next = response.next.as_ref().map_or(0, |next| next.get().len());
                let bytes = response.results.iter().map(usual_bytes).sum::<usize>() + next;
                let mut json = Vec::with_capacity(bytes);
                encoded::to_writer(&mut json, response)
                    .map_or_else(|_| Bytes::new(), |()| json.into())
            }
        }
    }
}

/// Returns a size that the JSON of a result rarely exceeds.
pub(crate) fn usual_bytes(result: &EncodedResult) -> usize {
    const OTHER_FIELDS_BYTES: usize = 384;
    let rows = match &result.rows {
        Some(Cells::Json(rows)) => rows.get().len(),
        _ => 0,
    };
    OTHER_FIELDS_BYTES
        + rows
        + result
            .schema
            .as_ref()
            .map_or(0, |schema| schema.json().len())
}

/// Returns the size of a value's JSON in bytes, as far as it can be serialized.
pub fn json_bytes(value: &impl serde::Serialize) -> usize {
    struct Counter(usize);

    impl std::io::Write for Counter {
        fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
            self.0 += bytes.len();
            Ok(bytes.len())
        }

        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }

    let mut counter = Counter(0);
    drop(encoded::to_writer(&mut counter, value));
    counter.0
}

/// A finished reply. `T` is the type of its JSON body, or `()` if the type is not known.
#[derive(Debug)]
pub struct Reply<T = ()> {
    /// HTTP status.
    pub status: u16,
    /// The body.
    pub body: Body,
    /// Log index that the reply reflects, or 0 if there is none.
    pub index: LogIndex,
    /// Delay before a retry makes sense, in seconds.
    pub retry_after_seconds: Option<u32>,
    /// Leases on the messages in the body. If the client does not receive them, the node that the
    /// client is connected to releases these leases.
    pub leases: Vec<ReleaseRequest>,
    /// Action to take if the client does not receive the reply.
    pub undelivered: Option<OnUndelivered>,
    /// All numbers that the client's session has taken from sequences, or none if the call has
    /// taken none. Later calls need them in [`ClientSession::numbers`].
    pub numbers: Vec<TakenNumber>,
    pub(crate) content: PhantomData<fn() -> T>,
}

impl<T> Reply<T> {
    /// Returns a reply with status 200. `body` must be the JSON of a `T`.
    pub fn ok(body: impl Into<Bytes>, index: LogIndex) -> Reply<T> {
        Reply {
            status: 200,
            body: Body::Json(body.into()),
            index,
            retry_after_seconds: None,
            leases: Vec::new(),
            undelivered: None,
            numbers: Vec::new(),
            content: PhantomData,
        }
    }

    /// Changes the type of the body, which is not checked.
    pub fn cast<U>(self) -> Reply<U> {
        Reply {
            status: self.status,
            body: self.body,
            index: self.index,
            retry_after_seconds: self.retry_after_seconds,
            leases: self.leases,
            undelivered: self.undelivered,
            numbers: self.numbers,
            content: PhantomData,
        }
    }
}

impl<T: serde::Serialize> Reply<T> {
    /// Returns a reply with status 200 and this value as JSON.
    pub fn json(value: &T, index: LogIndex) -> Result<Reply<T>, Error> {
        serde_json::to_vec(value)
            .map(|body| Reply::ok(body, index))
            .map_err(|e| {
                Error::new(
                    ErrorCode::InternalError,
                    format!("cannot serialize the response: {e}"),
                )
            })
    }
}

impl Reply {
    /// Returns the reply if its status is 200, and otherwise the error in its body.
    pub fn into_result(self) -> Result<Reply, Error> {
        self.check_status().map(|()| self)
    }

    /// Returns the error in the body, unless the status is 200.
    pub fn check_status(&self) -> Result<(), Error> {
        if self.status == 200 {
            return Ok(());
        }
        Err(api::ReceivedError::read(self.status, &self.body.json()).into_error())
    }

    /// Returns the reply for an error, with the error's status and the operation's form of error
    /// bodies.
    pub fn error(error: &Error, shape: ErrorShape, took_ms: f64) -> Reply {
        let body = match shape {
            ErrorShape::Sql => serde_json::to_vec(&EncodedResponse {
                status: Status::Error,
                results: Vec::new(),
                took: took_ms,
                error: Some(api::error::sql_error(error)),
                next: None,
            }),
            ErrorShape::Plain => serde_json::to_vec(&api::error::topic_error(error)),
            ErrorShape::Auth => serde_json::to_vec(&api::error::auth_error(error)),
        };
        let retry = matches!(
            error.code,
            ErrorCode::ClusterUnavailable | ErrorCode::Overloaded | ErrorCode::RateLimitExceeded
        );
        Reply {
            status: error.code.http_status(),
            // Serialization cannot fail, because these types have only plain fields and string
            // keys.
            body: Body::Json(body.unwrap_or_default().into()),
            index: 0,
            retry_after_seconds: error.retry_after_seconds().or(retry.then_some(1)),
            leases: Vec::new(),
            undelivered: None,
            numbers: Vec::new(),
            content: PhantomData,
        }
    }
}

/// Reason why a node did not serve a call.
pub enum CallFailure {
    /// The call failed with this error.
    Error(Error),
    /// This node does not lead, and it has not appended anything. The leader must serve the call.
    NotLeader,
    /// The call may have been appended to the log, and this node cannot find out. The leader of the
    /// next term can tell. The contained error is for callers that do not wait for that leader.
    Lost(Error),
}

/// Background work logs its failures in this form, so it has only the text of [`logged`]. A defect
/// keeps its message, which no client gets.
impl fmt::Debug for CallFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, error) = match self {
            CallFailure::Error(error) => ("Error", error),
            CallFailure::NotLeader => return f.write_str("NotLeader"),
            CallFailure::Lost(error) => ("Lost", error),
        };
        let text = match error.code {
            ErrorCode::InternalError => error.to_string(),
            _ => logged(error),
        };
        f.debug_tuple(name).field(&text).finish()
    }
}

impl From<Error> for CallFailure {
    fn from(error: Error) -> CallFailure {
        CallFailure::Error(error)
    }
}

impl CallFailure {
    /// Returns true for an [`Error::over_quota`].
    pub fn is_over_quota(&self) -> bool {
        matches!(self, CallFailure::Error(error) if error.retry_after_seconds().is_some())
    }

    /// Returns true unless the call has certainly had no effect.
    pub fn may_have_applied(&self) -> bool {
        match self {
            CallFailure::NotLeader => false,
            CallFailure::Error(error) => error.maybe_applied,
            CallFailure::Lost(_) => true,
        }
    }

    /// Returns an error with a code and a message.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> CallFailure {
        CallFailure::Error(Error::new(code, message))
    }

    /// Marks the error of a call that an earlier attempt may have applied.
    #[must_use]
    pub fn maybe_applied(self) -> CallFailure {
        match self {
            CallFailure::Error(error) => CallFailure::Error(error.maybe_applied()),
            CallFailure::NotLeader | CallFailure::Lost(_) => self,
        }
    }
}

/// Returns INVALID_INPUT for an idempotency key that belongs to another request.
pub fn key_reused() -> Error {
    Error::new(
        ErrorCode::InvalidInput,
        "this Idempotency-Key belongs to another request of the last 24 hours",
    )
    .because(types::ErrorReason::KeyReused)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::requests::handler::Handler;
    use crate::sql::Sql;

    #[test]
    fn a_logged_failure_quotes_no_row_and_has_no_raw_escapes() {
        let shown = |code| format!("{:?}", CallFailure::new(code, "text\n"));
        let violation = r#"Error("UNIQUE_VIOLATION (SQLSTATE 23505)")"#;
        assert_eq!(shown(ErrorCode::UniqueViolation), violation);
        assert_eq!(shown(ErrorCode::DiskFull), r#"Error("DISK_FULL: text\n")"#);
    }

    #[test]
    fn a_list_is_refused_as_a_request_body() {
        let list = Call::new(Sql::OPERATION, Bytes::from_static(b" [\"DROP TABLE t\"]"));
        let error = list.json::<api::sql::SqlRequest>().expect_err("refused");
        assert_eq!(error.code, ErrorCode::InvalidInput);
        let object = Call::new(
            Sql::OPERATION,
            Bytes::from_static(b"\n{\"sql\":\"SELECT 1\"}"),
        );
        let request = object.json::<api::sql::SqlRequest>().expect("reads");
        assert_eq!(request.sql.unwrap(), "SELECT 1");
    }
}
