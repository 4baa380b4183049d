//! Calls to the services.

use std::net::IpAddr;
use std::sync::Arc;

use api::sql::SqlRequest;
use bytes::Bytes;
use futures::future::BoxFuture;
use serde::Serialize;
use serde::de::DeserializeOwned;
use service::auth::founding::ROOT;
use service::capacity::slots::Slot;
use service::requests::admission::{Admission, Edge};
use service::requests::call::{Call, Caller, Reply};
use service::requests::handler::Handler;
use service::requests::operation::Operation;
use service::sql::{BoundStatement, Sql};
use types::ids::LogIndex;
use types::value::Value;
use types::{Error, ErrorCode, Result, limits};

use super::settings::PUBLIC;

/// Creates the namespace `public`, which PostgreSQL clients expect, unless it exists.
pub async fn create_public(admission: &Admission) -> Result<()> {
    run_as_root(
        admission,
        format!("CREATE NAMESPACE IF NOT EXISTS {PUBLIC}"),
    )
    .await
}

/// Runs a statement of the server itself, with the rights of `root`.
pub fn run_as_root(admission: &Admission, statement: String) -> BoxFuture<'_, Result<()>> {
    Box::pin(async move {
        let request = SqlRequest {
            sql: Some(statement),
            ..SqlRequest::default()
        };
        let call = Call {
            // The server acts for itself, so there is no token with credentials.
            caller: Some(Caller {
                user: ROOT.into(),
                issued_at: i64::MAX,
                credentials: None,
                expires_at: None,
                ip: None,
                claims: None,
            }),
            ..call(Sql::OPERATION, &request)?
        };
        let local = IpAddr::from([127, 0, 0, 1]);
        let (edge, _slot) = admission
            .admit_in_session(Some(ROOT), local, call.deadline.at())
            .await?;
        edge.dispatcher.serve(call).await.check_status()
    })
}

/// A user who has logged in.
#[derive(Clone)]
pub struct Client {
    /// Admits the client's calls to the services.
    pub admission: Arc<Admission>,
    /// The user.
    pub caller: Caller,
    /// The client's address.
    pub ip: IpAddr,
}

impl Client {
    /// Returns the call with this client as its caller.
    pub fn own(&self, call: Call) -> Call {
        Call {
            caller: Some(self.caller.clone()),
            client: Some(self.ip),
            ..call
        }
    }

    /// Admits a call of this client, see
    /// [`service::requests::admission::Admission::admit_in_session`].
    pub async fn admit(&self, call: &Call) -> Result<(Arc<Edge>, Slot)> {
        let user = Some(self.caller.user.as_str());
        self.admission
            .admit_in_session(user, self.ip, call.deadline.at())
            .await
    }

    /// Serves a call that does not depend on the session. Returns the response and the log index
    /// that it reflects.
    pub async fn ask<T: DeserializeOwned>(
        &self,
        operation: &'static Operation,
        body: &(impl Serialize + Sync),
    ) -> Result<(T, LogIndex)> {
        let call = self.own(call(operation, body)?);
        let reply = self.serve(call).await?;
        Ok((answer(&reply)?, reply.index))
    }

    fn serve(&self, call: Call) -> BoxFuture<'_, Result<Reply>> {
        Box::pin(async move {
            let (edge, _slot) = self.admit(&call).await?;
            Ok(edge.dispatcher.serve(call).await)
        })
    }
}

/// Returns a call without a caller.
///
/// # Errors
/// BODY_TOO_LARGE if the body exceeds the limit for HTTP requests. The limit applies here too,
/// because the call may be forwarded to another node.
pub fn call(operation: &'static Operation, body: &impl Serialize) -> Result<Call> {
    let body = serde_json::to_vec(body).map_err(|error| {
        let message = format!("cannot serialize a request: {error}");
        Error::new(ErrorCode::InternalError, message)
    })?;
    if body.len() > limits::SQL_BODY_MAX_BYTES {
        return Err(too_large());
    }
    Ok(Call::new(operation, body.into()))
}

fn too_large() -> Error {
    let most = limits::SQL_BODY_MAX_BYTES;
    let message = format!("the statement with its parameters has more than {most} bytes");
    Error::new(ErrorCode::BodyTooLarge, message)
}

/// Returns a call without a caller that runs a statement.
///
/// # Errors
/// Those of [`call`].
pub fn sql_call(statement: BoundStatement) -> Result<Call> {
    // The statement may be forwarded to another node as JSON, which must not exceed the limit. JSON
    // needs at most six bytes for a character, so only large statements have to be checked.
    if statement.size() > limits::SQL_BODY_MAX_BYTES / 8 {
        // Binary numbers can grow a hundredfold, so do not copy texts that cannot fit.
        let texts = statement.params.iter().map(|param| match &param.value {
            text @ (Value::Text(_) | Value::Numeric(_)) => text.text_bytes(),
            _ => 0,
        });
        if texts.sum::<usize>() > limits::SQL_BODY_MAX_BYTES {
            return Err(too_large());
        }
        return call(Sql::OPERATION, &statement.request());
    }
    Ok(Call {
        statement: Some(Arc::new(statement)),
        ..Call::new(Sql::OPERATION, Bytes::new())
    })
}

/// Returns the body of a response, or its error.
pub fn answer<T: DeserializeOwned>(reply: &Reply) -> Result<T> {
    reply.check_status()?;
    serde_json::from_slice(&reply.body.json()).map_err(|error| {
        let message = format!("cannot read a response: {error}");
        Error::new(ErrorCode::InternalError, message)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statements_that_cannot_be_forwarded_are_refused() {
        let call = |text: String| {
            sql_call(BoundStatement {
                text,
                ..BoundStatement::default()
            })
        };
        let small = call("SELECT 1".to_owned()).expect("is small");
        assert_eq!(small.encoded_body(), r#"{"sql":"SELECT 1","params":[]}"#);
        // JSON needs six bytes for this character.
        let large = call("\u{1}".repeat(limits::SQL_BODY_MAX_BYTES / 6));
        let code = large.err().map(|error| error.code);
        assert_eq!(code, Some(ErrorCode::BodyTooLarge));
    }
}
