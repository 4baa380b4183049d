//! Requests that run SQL and log in.

use std::time::Duration;

use api::auth::{LoginResponse, LogoutResponse, MeResponse, NewKeyRequest, NewKeyResponse};
use api::sql::OpenedTransaction;
use api::{SqlRequest, SqlResponse, paths};
use reqwest::Method;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use crate::options::{Answer, RequestOptions};
use crate::send::{Call, json};
use crate::{Client, Error};

impl Client {
    /// Runs statements that may write. They are retried only if they certainly had no effect. With
    /// [`RequestOptions::idempotent`], [`Client::execute`] also moves them away from a hung node.
    pub async fn sql(&self, sql: impl Into<String>) -> Result<Answer<SqlResponse>, Error> {
        self.execute(&SqlRequest::new(sql), &RequestOptions::default())
            .await
    }

    /// Runs one statement with values for its parameters `$1`, `$2` and so on.
    pub async fn sql_params(
        &self,
        sql: impl Into<String>,
        params: Vec<Value>,
    ) -> Result<Answer<SqlResponse>, Error> {
        self.execute(
            &SqlRequest::with_params(sql, params),
            &RequestOptions::default(),
        )
        .await
    }

    /// Runs statements that only read. They may be retried at any time.
    pub async fn query(&self, sql: impl Into<String>) -> Result<Answer<SqlResponse>, Error> {
        self.execute(&SqlRequest::new(sql), &RequestOptions::read())
            .await
    }

    /// Runs statements with options.
    pub async fn execute(
        &self,
        request: &SqlRequest,
        options: &RequestOptions,
    ) -> Result<Answer<SqlResponse>, Error> {
        self.execute_as(request, options).await
    }

    /// Runs statements with options, and reads the response as another type than [`SqlResponse`].
    /// Its cells can be [`api::Param`], which keeps all digits of a number. A [`Value`] may round.
    pub async fn execute_as<T: DeserializeOwned>(
        &self,
        request: &SqlRequest,
        options: &RequestOptions,
    ) -> Result<Answer<T>, Error> {
        let call = Call {
            method: Method::POST,
            path: paths::SQL,
            body: Some(json(request)?),
            options,
            with_token: true,
            waits: Duration::ZERO,
        };
        self.inner.send(call).await
    }

    /// Begins a transaction that stays open between requests. Requests name it in
    /// [`RequestOptions::transaction`], and COMMIT or ROLLBACK ends it.
    pub async fn begin(&self) -> Result<Answer<OpenedTransaction>, Error> {
        // If the response is lost, a retry opens another transaction. The first one is never used,
        // and expires.
        let options = RequestOptions::read();
        self.post(paths::TRANSACTIONS, &Map::new(), &options).await
    }

    /// Logs in. Later requests of this client and its clones use the tokens.
    pub async fn login(&self, user: &str, password: &str) -> Result<Answer<LoginResponse>, Error> {
        self.inner.login(user, password).await
    }

    /// Ends the login of this client and its clones on all nodes, and forgets the password. Later
    /// requests fail until [`Client::login`] is called. An API key stays valid.
    pub async fn logout(&self) -> Result<(), Error> {
        if self.inner.forget_password() {
            let options = RequestOptions::read();
            let _: Answer<LogoutResponse> =
                self.post(paths::AUTH_LOGOUT, &Map::new(), &options).await?;
        }
        Ok(())
    }

    /// Exchanges the refresh token for new tokens.
    pub async fn refresh(&self) -> Result<Answer<LoginResponse>, Error> {
        self.inner.refresh().await
    }

    /// Creates an API key. This needs the role `dba`.
    pub async fn create_key(
        &self,
        request: &NewKeyRequest,
    ) -> Result<Answer<NewKeyResponse>, Error> {
        self.post(paths::AUTH_KEYS, request, &RequestOptions::default())
            .await
    }

    /// Returns the user that the token belongs to.
    pub async fn me(&self) -> Result<Answer<MeResponse>, Error> {
        self.get(paths::AUTH_ME, true, &RequestOptions::read())
            .await
    }
}
