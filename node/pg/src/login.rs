//! Logs clients in. They prove their password with SCRAM-SHA-256 and do not send it. Only users
//! without a SCRAM verifier have to send it, or all users if SCRAM is off.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use futures::future::BoxFuture;
use pgwire::api::auth::mechanism::{AuthMechanism, AuthState};
use pgwire::api::auth::sasl::scram::{
    ScramSecret, ScramServerAuth, ScramServerAuthWaitingForClientFinal,
};
use pgwire::api::auth::sasl::{SCRAM_SHA_256_METHOD, SCRAM_SHA_256_PLUS_METHOD};
use pgwire::api::{ClientInfo, METADATA_USER};
use pgwire::error::{PgWireError, PgWireResult};
use pgwire::messages::startup::{Authentication, PasswordMessageFamily};
use service::auth::Login as PasswordLogin;
use service::auth::challenge::{Challenge, Claim};
use service::auth::scram::Verifier;
use service::auth::tokens::TokenType;
use service::capacity::reserve;
use service::capacity::share::Shares;
use service::requests::admission::Admission;
use service::requests::call::{Call, Caller};
use service::requests::handler::Handler;
use types::ids::LogIndex;
use types::{Error, ErrorCode, Result, limits};

use super::calls::{Client, answer, call};
use super::session::Session;
use super::{errors, startup};

/// The login of one connection.
pub struct Login {
    admission: Arc<Admission>,
    /// True if clients on other machines need no TLS for SCRAM.
    without_tls: bool,
    /// The limit for the memory of all connections.
    memory: Shares<String>,
    next: Option<Step>,
}

/// The next message that the client must send.
enum Step {
    /// The password.
    Password,
    /// The first message of SCRAM.
    Start(ScramServerAuth, Challenge),
    /// The proof that the client knows the password.
    Proof(Box<ScramServerAuthWaitingForClientFinal>, Claim),
}

#[async_trait]
impl AuthMechanism<Session> for Login {
    async fn begin(
        &mut self,
        client: &(dyn ClientInfo + Send + Sync),
    ) -> PgWireResult<AuthState<Session>> {
        let ip = client.socket_addr().ip();
        let is_private = client.is_secure() || ip.to_canonical().is_loopback();
        let refused = |message| Err(fatal(Error::new(ErrorCode::InvalidCredentials, message)));
        if !is_private && !self.without_tls {
            return refused(
                "clients on other machines need TLS: connect with sslmode=require, or start the \
                 node with --pg-without-tls",
            );
        }
        let challenge = self.challenge(user(client), ip).await.map_err(fatal)?;
        let (step, request) = match challenge {
            None if !is_private => {
                return refused(
                    "this user cannot log in with SCRAM, and a password can only be sent over TLS: \
                     connect with sslmode=require",
                );
            }
            None => (Step::Password, Authentication::CleartextPassword),
            Some(challenge) => {
                let scram = scram(client);
                let request = Authentication::SASL(mechanisms(&scram));
                (Step::Start(scram, challenge), request)
            }
        };
        self.next = Some(step);
        Ok(AuthState::InProgress(request))
    }

    async fn next(
        &mut self,
        client: &(dyn ClientInfo + Send + Sync),
        message: PasswordMessageFamily,
    ) -> PgWireResult<AuthState<Session>> {
        match self.next.take() {
            Some(Step::Password) => {
                let password = message.into_password()?.password;
                let (caller, seen) = self.check_password(client, password).await.map_err(fatal)?;
                self.finish(client, caller, seen, None).await
            }
            Some(Step::Start(scram, challenge)) => {
                let message = message.into_sasl_initial_response()?;
                if !mechanisms(&scram).contains(&message.auth_method) {
                    return Err(PgWireError::UnsupportedSASLAuthMethod(message.auth_method));
                }
                let first = message.data.unwrap_or_default();
                let secret = secret(challenge.verifier)?;
                let (answer, waiting) =
                    scram.on_client_first_message_with_secret(&first, secret)?;
                self.next = Some(Step::Proof(Box::new(waiting), challenge.claim));
                let answer = Authentication::SASLContinue(answer.into());
                Ok(AuthState::InProgress(answer))
            }
            Some(Step::Proof(waiting, claim)) => {
                let proof = message.into_sasl_response()?.data;
                let ip = client.socket_addr().ip();
                let check = Box::new(move || waiting.on_client_final_message(&proof));
                let answer = self.check_proof(ip, check).await.map_err(fatal)?;
                let answer = answer.map_err(|error| match error {
                    PgWireError::InvalidPassword(_) => fatal(wrong_password(user(client))),
                    other => other,
                })?;
                let caller = claim.caller(ip);
                let caller = caller.ok_or_else(|| fatal(wrong_password(user(client))))?;
                let answer = Authentication::SASLFinal(answer.into());
                self.finish(client, caller, claim.index, Some(answer)).await
            }
            None => Err(PgWireError::InvalidSASLState),
        }
    }
}

impl Login {
    /// Returns a login that has not begun. `memory` is the limit for all connections.
    pub fn new(admission: Arc<Admission>, without_tls: bool, memory: Shares<String>) -> Login {
        Login {
            admission,
            without_tls,
            memory,
            next: None,
        }
    }

    fn challenge<'a>(
        &'a self,
        user: &'a str,
        ip: IpAddr,
    ) -> BoxFuture<'a, Result<Option<Challenge>>> {
        Box::pin(async move {
            let deadline = deadline();
            let (edge, _slot) = self.admission.admit_in_session(None, ip, deadline).await?;
            edge.dispatcher.auth().challenge(user, deadline).await
        })
    }

    /// Runs `check`, which verifies the client's SCRAM proof, within the limits for password
    /// checks.
    fn check_proof(
        &self,
        ip: IpAddr,
        check: Box<dyn FnOnce() -> PgWireResult<String> + Send>,
    ) -> BoxFuture<'_, Result<PgWireResult<String>>> {
        Box::pin(async move {
            let deadline = deadline();
            let (edge, _slot) = self.admission.admit_in_session(None, ip, deadline).await?;
            let auth = edge.dispatcher.auth();
            auth.check_proof(ip, deadline, check).await
        })
    }

    /// Checks a password that the client has sent. Returns the user, and the log index at which the
    /// account was read.
    fn check_password<'a>(
        &'a self,
        client: &'a (dyn ClientInfo + Send + Sync),
        password: String,
    ) -> BoxFuture<'a, Result<(Caller, LogIndex)>> {
        Box::pin(async move {
            let (user, ip) = (user(client), client.socket_addr().ip());
            let request = api::auth::LoginRequest {
                user: user.to_owned(),
                password,
            };
            let call = Call {
                client: Some(ip),
                ..call(PasswordLogin::OPERATION, &request)?
            };
            let deadline = call.deadline.at();
            let (edge, _slot) = self.admission.admit_in_session(None, ip, deadline).await?;
            let reply = edge.dispatcher.serve(call).await;
            let response: api::auth::LoginResponse = match answer(&reply) {
                Err(error) if error.code == ErrorCode::InvalidCredentials => {
                    return Err(wrong_password(user));
                }
                response => response?,
            };
            let (auth, token) = (edge.dispatcher.auth(), &response.access_token);
            let caller = auth.caller(token, TokenType::Access, ip, deadline).await?;
            Ok((caller, reply.index))
        })
    }

    /// Returns the session of a user who has logged in. `seen` is the log index at which the
    /// account was read. `last` is the message that ends the authentication, if there is one.
    fn finish<'a>(
        &'a self,
        client: &'a (dyn ClientInfo + Send + Sync),
        caller: Caller,
        seen: LogIndex,
        last: Option<Authentication>,
    ) -> BoxFuture<'a, PgWireResult<AuthState<Session>>> {
        Box::pin(async move {
            let ip = client.socket_addr().ip();
            reserve::check_connection(|| self.admission.roles().of(&caller.user)).map_err(fatal)?;
            let mut settings = startup::settings(client.metadata());
            let deadline = Instant::now() + Duration::from_millis(limits::DEADLINE_DEFAULT_MS);
            let edge = self.admission.opened(deadline).await.map_err(fatal)?;
            let defaults = edge.dispatcher.session_defaults(seen, deadline).await;
            for (name, value) in defaults.map_err(fatal)? {
                settings.entry(name.to_owned()).or_insert(value);
            }
            let client = Client {
                admission: Arc::clone(&self.admission),
                caller,
                ip,
            };
            let session = Session::new(client, &self.memory, settings, seen);
            Ok(AuthState::Ok {
                final_message: last,
                identity: Some(session.map_err(fatal)?),
            })
        })
    }
}

/// Returns the deadline of a step. After that time, the server would close the connection without
/// an error.
fn deadline() -> Instant {
    Instant::now() + Duration::from_millis(limits::FIRST_REQUEST_MAX_MS)
}

fn user(client: &(dyn ClientInfo + Send + Sync)) -> &str {
    let user = client.metadata().get(METADATA_USER);
    user.map_or("", String::as_str)
}

/// Returns the server's side of SCRAM. Over TLS, it supports channel binding: the proof is valid
/// only for this server's certificate, so that a man in the middle cannot relay it.
fn scram(client: &(dyn ClientInfo + Send + Sync)) -> ScramServerAuth {
    let of_certificate = client.session_extensions().get::<ScramServerAuth>();
    match of_certificate.filter(|_| client.is_secure()) {
        Some(scram) => ScramServerAuth::clone(&scram),
        None => ScramServerAuth::new(),
    }
}

/// Returns the names of the mechanisms that the client can choose.
fn mechanisms(scram: &ScramServerAuth) -> Vec<String> {
    let binding = scram.supports_channel_binding();
    let binding = binding.then_some(SCRAM_SHA_256_PLUS_METHOD);
    let names = binding.into_iter().chain([SCRAM_SHA_256_METHOD]);
    names.map(str::to_owned).collect()
}

fn secret(verifier: Verifier) -> PgWireResult<ScramSecret> {
    let iterations = usize::try_from(verifier.iterations.get());
    Ok(ScramSecret::Verifier {
        salt: verifier.salt,
        iterations: iterations.map_err(|error| PgWireError::ApiError(error.into()))?,
        stored_key: verifier.stored_key,
        server_key: verifier.server_key,
    })
}

/// Returns the error for a wrong password. An unknown user gets the same error.
fn wrong_password(user: &str) -> Error {
    let message = format!("password authentication failed for user \"{user}\"");
    Error::new(ErrorCode::InvalidCredentials, message)
}

fn fatal(error: Error) -> PgWireError {
    errors::fatal(&error)
}
