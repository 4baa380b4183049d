//! Sends a request and retries it until the outcome is known.

mod commits;
mod nodes;
mod open;
mod refusal;
mod tries;
mod upload;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use api::auth::{LoginRequest, LoginResponse};
use api::{ReceivedError, headers, paths};
use reqwest::{Method, RequestBuilder, StatusCode};
use serde::Serialize;
use serde::de::DeserializeOwned;
use types::ErrorCode;

pub(crate) use self::commits::{Commits, KeyedCommit};
use self::nodes::{Node, Nodes, REQUEST_SILENCE};
pub(crate) use self::open::{OpenResponse, receive};
use self::refusal::Refusal;
use self::tries::{AttemptError, Deadline, Retries, Tries};
use crate::options::{Answer, RequestOptions, Safety};
use crate::{Error, UnknownCause, trace};

/// Extra time to wait after the request's deadline, so that the server's deadline error arrives
/// before the client gives up.
const ANSWER_GRACE: Duration = Duration::from_secs(2);
/// Time by which progress can extend the deadline of a patient client: a year.
const EXTENSION: Duration = Duration::from_secs(365 * 24 * 3_600);

#[derive(Clone)]
pub(crate) struct Credentials {
    pub user: String,
    pub password: String,
}

// A derived `Debug` could print the password.
impl std::fmt::Debug for Credentials {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Credentials")
            .field("user", &self.user)
            .finish_non_exhaustive()
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Settings {
    pub request_timeout: Duration,
    pub rounds: u32,
    /// See [`crate::Builder::without_quorum`].
    pub without_quorum: bool,
    /// See [`crate::Client::patient`].
    pub is_patient: bool,
}

#[derive(Default)]
struct Tokens {
    access: Option<String>,
    refresh: Option<String>,
    credentials: Option<Credentials>,
}

impl std::fmt::Debug for Tokens {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Tokens")
            .field("credentials", &self.credentials)
            .finish_non_exhaustive()
    }
}

/// Holds the connections, selects nodes and decides about retries.
#[derive(Clone, Debug)]
pub(crate) struct Sender {
    nodes: Arc<Nodes>,
    tokens: Arc<Mutex<Tokens>>,
    settings: Settings,
    retries: Retries,
    /// See [`Sender::for_polls`].
    is_polling: bool,
    /// See [`crate::Client::with_pid`].
    pid: Option<i32>,
}

/// Adds the body to each attempt of a request. The flag is true if the attempt before it may have
/// taken effect.
pub(crate) type Attach<'a> =
    &'a (dyn Fn(RequestBuilder, bool) -> Result<RequestBuilder, Error> + Sync);

/// A request that is not yet bound to a node.
pub(crate) struct Call<'a> {
    pub method: Method,
    pub path: &'a str,
    /// JSON body, if there is one.
    pub body: Option<Vec<u8>>,
    pub options: &'a RequestOptions,
    /// True if the route requires a token.
    pub with_token: bool,
    /// Time that the server may wait before it responds, in addition to the deadline.
    pub waits: Duration,
}

/// Result of one attempt.
enum Attempt<T> {
    Answered(Answer<T>),
    /// The request had no effect. A retry may succeed.
    NotHappened(AttemptError),
    /// The request may have taken effect.
    MaybeHappened(AttemptError),
    /// The token has expired. The request had no effect.
    TokenExpired(ReceivedError),
    /// The server refused the request for good. It had no effect.
    Refused(Refusal),
}

/// The node and the result of an attempt, which has none if the node hangs. The box keeps the
/// futures of all requests small.
type Attempted<T> = Box<(Node, Option<Attempt<T>>)>;

impl<T> Attempt<T> {
    /// Returns true if the server has ended the request at its deadline.
    fn is_late(&self) -> bool {
        match self {
            Attempt::NotHappened(AttemptError::Server(error))
            | Attempt::MaybeHappened(AttemptError::Server(error)) => {
                error.status == ErrorCode::DeadlineExceeded.http_status()
            }
            _ => false,
        }
    }

    /// Returns true if a node has sent the response.
    fn is_from_node(&self) -> bool {
        match self {
            Attempt::Answered(_) | Attempt::TokenExpired(_) => true,
            Attempt::Refused(refusal) => !refusal.is_foreign,
            Attempt::NotHappened(failure) | Attempt::MaybeHappened(failure) => {
                matches!(failure, AttemptError::Server(error) if !error.code.is_empty())
            }
        }
    }

    /// Treats an error that no node has sent like a lost response, which a proxy may have replaced.
    fn foreign_as_lost(self, node: &Node) -> Attempt<T> {
        let is_foreign = !self.is_from_node();
        match self {
            Attempt::Refused(Refusal { error, .. })
            | Attempt::MaybeHappened(AttemptError::Server(error))
                if is_foreign =>
            {
                let (url, reason) = (node.url().to_owned(), error.to_string());
                Attempt::MaybeHappened(AttemptError::Unreadable { url, reason })
            }
            attempt => attempt,
        }
    }
}

impl Sender {
    pub fn new(
        http: reqwest::Client,
        urls: Vec<String>,
        credentials: Option<Credentials>,
        token: Option<String>,
        settings: Settings,
    ) -> Sender {
        let tokens = Tokens {
            access: token,
            refresh: None,
            credentials,
        };
        Sender {
            nodes: Nodes::new(http, urls),
            tokens: Arc::new(Mutex::new(tokens)),
            settings,
            retries: Retries::BySender,
            is_polling: false,
            pid: None,
        }
    }

    pub fn urls(&self) -> &[String] {
        &self.nodes.urls
    }

    pub fn request_timeout(&self) -> Duration {
        self.settings.request_timeout
    }

    pub fn pinned_to(&self, node: usize) -> Sender {
        let url = self.urls()[node % self.urls().len()].clone();
        Sender {
            nodes: Nodes::new(self.nodes.http.clone(), vec![url]),
            ..self.clone()
        }
    }

    pub fn patient(&self) -> Sender {
        let mut sender = self.clone();
        sender.settings.is_patient = true;
        sender
    }

    pub fn with_pid(&self, pid: i32) -> Sender {
        Sender {
            pid: Some(pid),
            ..self.clone()
        }
    }

    /// Returns a sender that repeats no request. With `leaves_hung`, every request to a hung node
    /// ends with an unknown outcome.
    pub fn single_attempts(&self, leaves_hung: bool) -> Sender {
        Sender {
            retries: Retries::ByCaller { leaves_hung },
            ..self.clone()
        }
    }

    /// Returns a sender for polls and their logins. Once a node has answered, the URLs are known to
    /// be right, so it treats any response that is not a node's as an outage.
    pub fn for_polls(&self) -> Sender {
        Sender {
            is_polling: true,
            ..self.clone()
        }
    }

    /// Sends the request and retries it until the outcome is known. It repeats a request that may
    /// have taken effect only if that is harmless.
    pub async fn send<T: DeserializeOwned>(&self, call: Call<'_>) -> Result<Answer<T>, Error> {
        self.send_with(call, &|request, _| Ok(request)).await
    }

    /// Same as [`Sender::send`], for a body that is created for each attempt.
    pub async fn send_with<T: DeserializeOwned>(
        &self,
        call: Call<'_>,
        attach: Attach<'_>,
    ) -> Result<Answer<T>, Error> {
        self.send_after(None, call, attach).await
    }

    /// Same as [`Sender::send_with`], but continues after a `first` attempt on another route.
    async fn send_after<T: DeserializeOwned>(
        &self,
        mut first: Option<Attempted<T>>,
        call: Call<'_>,
        attach: Attach<'_>,
    ) -> Result<Answer<T>, Error> {
        let timeout = call.options.timeout;
        let timeout = timeout.unwrap_or(self.settings.request_timeout) + call.waits;
        let mut deadline = Deadline::after(timeout, &self.nodes);
        let mut tries = Tries::new(self.urls().len(), self.settings.rounds, self.retries);
        let mut token_renewed = false;
        loop {
            // If repeating the request is harmless, the outcome of earlier attempts does not
            // matter.
            let unsure = tries.maybe_happened && call.options.safety == Safety::Once;
            let token = match call.with_token {
                false => None,
                true => match self.token().await {
                    Ok(token) => Some(token),
                    Err(error) => return Err(without_token(error, tries.last.filter(|_| unsure))),
                },
            };
            let (node, attempted) = match first.take() {
                Some(first) => *first,
                None => {
                    let (node, left) = (self.nodes.preferred(), deadline.left());
                    let request = self.request(node.url(), &call, token.as_deref(), left);
                    let request = attach(request, std::mem::take(&mut tries.follows_doubt))?;
                    let may_leave = tries.may_leave(&node);
                    let attempted = match self.settings.is_patient {
                        true => Box::pin(patient_attempt(&node, request, left, may_leave)).await,
                        false => attempt(&node, request, left, may_leave).await,
                    };
                    (node, attempted)
                }
            };
            // Progress has extended the deadline, so leave time for a retry, unless it has ended.
            if self.settings.is_patient
                && deadline.at.elapsed() > 2 * ANSWER_GRACE
                && !attempted.as_ref().is_some_and(Attempt::is_late)
            {
                deadline = Deadline::after(timeout, &self.nodes);
            }
            let attempted = match self.is_polling && self.nodes.has_answered() {
                true => attempted.map(|attempt| attempt.foreign_as_lost(&node)),
                false => attempted,
            };
            let goes_on = match attempted {
                Some(Attempt::Answered(answer)) => return Ok(answer),
                // The server checks credentials before it looks up an idempotency key, so a refusal
                // says nothing about earlier attempts.
                Some(Attempt::Refused(Refusal { error, .. }))
                    if unsure && matches!(error.status, 401 | 403) =>
                {
                    return Err(AttemptError::Server(error).into_unknown());
                }
                Some(Attempt::Refused(refusal)) => {
                    return Err(Error::Refused(Box::new(refusal.error)));
                }
                Some(Attempt::TokenExpired(error)) => {
                    let renewed = match std::mem::replace(&mut token_renewed, true) {
                        true => Err(Error::Refused(Box::new(error))),
                        false => self.renew_token(error).await,
                    };
                    if let Err(error) = renewed {
                        return Err(without_token(error, tries.last.filter(|_| unsure)));
                    }
                    true
                }
                // A background job has failed after a part of its work, and would say so again.
                Some(Attempt::MaybeHappened(AttemptError::Server(error)))
                    if error.status == 400 && !error.retryable =>
                {
                    return Err(AttemptError::Server(error).into_unknown());
                }
                Some(Attempt::MaybeHappened(failure))
                    if self.retries == Retries::BySender && !call.options.repeatable() =>
                {
                    return Err(failure.into_unknown());
                }
                Some(Attempt::MaybeHappened(failure)) => {
                    tries.note(failure, true);
                    tries.go_on(&node, deadline.at).await
                }
                Some(Attempt::NotHappened(failure)) => {
                    tries.note(failure, false);
                    tries.go_on(&node, deadline.at).await
                }
                None => {
                    tries.note(AttemptError::hung(&node), true);
                    tries.hung.push(node.position);
                    self.retries == Retries::BySender && call.options.repeatable()
                }
            };
            if !goes_on {
                return Err(give_up(tries.last, tries.maybe_happened, tries.texts));
            }
        }
    }

    /// Returns the request to one node, without a timeout.
    fn request(
        &self,
        url: &str,
        call: &Call<'_>,
        token: Option<&str>,
        left: Duration,
    ) -> RequestBuilder {
        let mut request = self
            .nodes
            .http
            .request(call.method.clone(), format!("{url}{}", call.path));
        if let Some(body) = &call.body {
            request = request
                .header(reqwest::header::CONTENT_TYPE, "application/json")
                .body(body.clone());
        }
        if let Some(token) = token {
            request = request.bearer_auth(token);
        }
        let options = call.options;
        request = request.header(headers::TIMEOUT_MS, left.as_millis().max(1).to_string());
        if let Some(key) = &options.idempotency_key {
            request = request.header(headers::IDEMPOTENCY_KEY, key);
        }
        if let Some(id) = &options.transaction {
            request = request.header(headers::TRANSACTION, id);
        }
        if let Some(pid) = self.pid {
            request = request.header(headers::PID, pid.to_string());
        }
        if let Some(index) = options.min_index {
            request = request.header(headers::MIN_INDEX, index.to_string());
        }
        if let Some(consistency) = options.consistency {
            request = request.header(headers::CONSISTENCY, consistency.as_str());
        }
        if let Some(traceparent) = trace::traceparent() {
            request = request.header(headers::TRACEPARENT, traceparent);
        }
        request
    }

    fn tokens(&self) -> MutexGuard<'_, Tokens> {
        // A panic cannot leave the tokens half updated.
        self.tokens.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn token(&self) -> Result<String, Error> {
        let credentials = {
            let tokens = self.tokens();
            if let Some(token) = &tokens.access {
                return Ok(token.clone());
            }
            tokens.credentials.clone()
        };
        let Some(credentials) = credentials else {
            return Err(Error::Configuration(
                "this request needs a user and a password, or a token".into(),
            ));
        };
        let answer = self.login(&credentials.user, &credentials.password).await?;
        Ok(answer.body.access_token)
    }

    /// Returns the options of a login and of a request for the cluster's status.
    pub fn status_options(&self) -> RequestOptions {
        let local = headers::Consistency::Local;
        RequestOptions {
            consistency: self.settings.without_quorum.then_some(local),
            ..RequestOptions::read()
        }
    }

    /// Logs in and keeps the tokens. When they expire, the client logs in again with the same
    /// credentials.
    pub async fn login(&self, user: &str, password: &str) -> Result<Answer<LoginResponse>, Error> {
        let mut request = LoginRequest::default();
        (request.user, request.password) = (user.to_owned(), password.to_owned());
        let options = self.status_options();
        let call = Call {
            method: Method::POST,
            path: paths::AUTH_LOGIN,
            body: Some(json(&request)?),
            options: &options,
            with_token: false,
            waits: Duration::ZERO,
        };
        // `send` and `login` call each other, so the future must be boxed.
        let answer: Answer<LoginResponse> = Box::pin(self.send(call)).await?;
        let mut tokens = self.tokens();
        tokens.access = Some(answer.access_token.clone());
        tokens.refresh = answer.refresh_token.clone();
        tokens.credentials = Some(Credentials {
            user: request.user,
            password: request.password,
        });
        Ok(answer)
    }

    /// Forgets the password, so that the client does not log in again. Returns true if it has a
    /// token.
    pub fn forget_password(&self) -> bool {
        let mut tokens = self.tokens();
        tokens.credentials = None;
        tokens.access.is_some()
    }

    /// Exchanges the refresh token for new tokens.
    pub async fn refresh(&self) -> Result<Answer<LoginResponse>, Error> {
        let refresh = self.tokens().refresh.clone();
        let Some(refresh) = refresh else {
            return Err(Error::Configuration(
                "no refresh token; log in first".into(),
            ));
        };
        let options = RequestOptions::read();
        let call = Call {
            method: Method::POST,
            path: paths::AUTH_REFRESH,
            body: None,
            options: &options,
            with_token: false,
            waits: Duration::ZERO,
        };
        let (left, mut hung) = (self.settings.request_timeout, Vec::new());
        let attempted = loop {
            let node = self.nodes.preferred();
            let request = self.request(node.url(), &call, Some(&refresh), left);
            match attempt(&node, request, left, !hung.contains(&node.position)).await {
                Some(attempted) => break attempted,
                None => hung.push(node.position),
            }
        };
        let answer: Answer<LoginResponse> = match attempted {
            Attempt::Answered(answer) => answer,
            Attempt::Refused(Refusal { error, .. }) | Attempt::TokenExpired(error) => {
                return Err(Error::Refused(Box::new(error)));
            }
            Attempt::NotHappened(failure) | Attempt::MaybeHappened(failure) => {
                return Err(give_up(Some(failure), false, Vec::new()));
            }
        };
        let mut tokens = self.tokens();
        tokens.access = Some(answer.access_token.clone());
        if answer.refresh_token.is_some() {
            tokens.refresh = answer.refresh_token.clone();
        }
        Ok(answer)
    }

    /// Gets a new token with the refresh token or the credentials. Returns `expired` if there are
    /// neither.
    async fn renew_token(&self, expired: ReceivedError) -> Result<(), Error> {
        if self.refresh().await.is_ok() {
            return Ok(());
        }
        let credentials = self.tokens().credentials.clone();
        let Some(credentials) = credentials else {
            return Err(Error::Refused(Box::new(expired)));
        };
        self.login(&credentials.user, &credentials.password)
            .await
            .map(|_| ())
    }
}

/// Returns the error of a request that could not be sent because logging in failed. The outcome is
/// unknown only if an `earlier` attempt may have taken effect.
fn without_token(error: Error, earlier: Option<AttemptError>) -> Error {
    match (earlier, error) {
        (Some(failure), _) => failure.into_unknown(),
        (None, Error::Unknown(UnknownCause::Server(error))) => Error::Refused(error),
        (None, Error::Unknown(cause)) => Error::Unreachable {
            tried: vec![cause.to_string()],
        },
        (None, error) => error,
    }
}

fn give_up(last: Option<AttemptError>, maybe_happened: bool, tried: Vec<String>) -> Error {
    match last {
        Some(failure) if maybe_happened => failure.into_unknown(),
        Some(AttemptError::Server(error)) => Error::Refused(Box::new(error)),
        Some(failure) if tried.is_empty() => Error::Unreachable {
            tried: vec![failure.text()],
        },
        Some(_) | None => {
            let mut unique: Vec<String> = Vec::new();
            for reason in tried {
                if !unique.contains(&reason) {
                    unique.push(reason);
                }
            }
            Error::Unreachable { tried: unique }
        }
    }
}

/// Sends a request to a node, and reads the response. With `may_leave`, it returns none as soon as
/// the node is found to hang. The request may then have taken effect.
async fn attempt<T: DeserializeOwned>(
    node: &Node,
    request: RequestBuilder,
    left: Duration,
    may_leave: bool,
) -> Option<Attempt<T>> {
    let exchange = async {
        let error = match request.timeout(left + ANSWER_GRACE).send().await {
            Ok(response) => return read(node, response).await,
            Err(error) => error,
        };
        let failure = AttemptError::Connection {
            url: node.url().to_owned(),
            reason: root_cause(&error),
        };
        match error.is_connect() || error.is_builder() {
            true => Attempt::NotHappened(failure),
            false => Attempt::MaybeHappened(failure),
        }
    };
    // The box keeps the futures of all callers small.
    let exchange = Box::pin(exchange);
    node.unless_hung(exchange, REQUEST_SILENCE, may_leave).await
}

/// Same as [`attempt`], but lets progress extend the deadline. The node ends a request that has
/// stalled, so this waits for as long as the node responds to probes.
async fn patient_attempt<T: DeserializeOwned>(
    node: &Node,
    request: RequestBuilder,
    left: Duration,
    may_leave: bool,
) -> Option<Attempt<T>> {
    let request = request.header(headers::EXTEND_MS, EXTENSION.as_millis().to_string());
    tokio::select! {
        biased;
        attempted = attempt(node, request, left + EXTENSION, may_leave) => attempted,
        () = node.until_silent_for(left + ANSWER_GRACE) => {
            Some(Attempt::MaybeHappened(AttemptError::hung(node)))
        }
    }
}

async fn read<T: DeserializeOwned>(from: &Node, mut response: reqwest::Response) -> Attempt<T> {
    if let Some(error) = refusal::redirect(&response) {
        from.hear();
        return Attempt::MaybeHappened(AttemptError::Server(error));
    }
    let (url, status) = (from.url().to_owned(), response.status());
    let index = number(&response, headers::INDEX);
    let node = number(&response, headers::NODE);
    let mut body = Vec::new();
    loop {
        from.hear();
        match response.chunk().await {
            Ok(Some(chunk)) => body.extend_from_slice(&chunk),
            Ok(None) => break,
            Err(error) => {
                let reason = root_cause(&error);
                return Attempt::MaybeHappened(AttemptError::Connection { url, reason });
            }
        }
    }
    let answer = Answer {
        body,
        index,
        node,
        url,
    };
    let attempt = decode::<T>(status, answer);
    if attempt.is_from_node() {
        from.note_answer();
    }
    attempt
}

fn decode<T: DeserializeOwned>(status: StatusCode, answer: Answer<Vec<u8>>) -> Attempt<T> {
    if !status.is_success() {
        return refused(status, &answer.body);
    }
    match serde_json::from_slice::<T>(&answer.body) {
        Ok(body) => Attempt::Answered(answer.map(|_| body)),
        Err(error) => {
            let (url, reason) = (answer.url, error.to_string());
            Attempt::MaybeHappened(AttemptError::Unreadable { url, reason })
        }
    }
}

fn refused<T>(status: StatusCode, body: &[u8]) -> Attempt<T> {
    let refusal = Refusal::read(status.as_u16(), body);
    // With another SQLSTATE, the flag only says that earlier statements have committed.
    let is_unknown = (refusal.error.sqlstate.as_deref()).is_none_or(|state| state == "08007");
    if refusal.error.maybe_applied && is_unknown {
        Attempt::MaybeHappened(AttemptError::Server(refusal.error))
    } else if refusal.error.known_code() == Some(ErrorCode::TokenExpired) {
        Attempt::TokenExpired(refusal.error)
    } else if refusal.error.retryable {
        Attempt::NotHappened(AttemptError::Server(refusal.error))
    } else {
        Attempt::Refused(refusal)
    }
}

fn number(response: &reqwest::Response, name: &str) -> Option<u64> {
    response.headers().get(name)?.to_str().ok()?.parse().ok()
}

/// Returns the innermost cause. The outer errors only repeat the URL and "error sending request".
pub(crate) fn root_cause(error: &reqwest::Error) -> String {
    if error.is_timeout() {
        return "no response in time".to_owned();
    }
    let mut cause: &dyn std::error::Error = error;
    while let Some(inner) = cause.source() {
        cause = inner;
    }
    cause.to_string()
}

pub(crate) fn json<T: Serialize>(body: &T) -> Result<Vec<u8>, Error> {
    serde_json::to_vec(body).map_err(not_json)
}

fn not_json(error: serde_json::Error) -> Error {
    Error::Configuration(format!("the request cannot be encoded as JSON: {error}"))
}
