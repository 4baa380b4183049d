//! Turns the bytes of requests into values and tokens, which can be hundreds of times as large. A
//! thread that serves requests does that only if it is brief. Otherwise a thread of the user does,
//! within the user's memory.

use std::sync::Arc;
use std::time::Instant;

use api::sql::SqlRequest;
use sql::statement::UserStatements;
use sql::{Uploads, work};
use types::limits::{SQL_INLINE_MAX_BYTES, STATEMENT_INLINE_STEPS};
use types::{Error, ErrorCode, Result};

use super::allow_list::{Stage, check_params_size};
use super::values::params;
use super::{BoundStatement, SqlService};
use crate::limits::INLINE_VALUES_MAX;
use crate::requests::call::Call;

impl SqlService {
    /// Returns `convert(input)`. It may run twice, so it must have no side effects, and must count
    /// its work with [`work::step`].
    ///
    /// # Errors
    /// Those of `convert`, and those of a statement that waits for a thread.
    pub async fn convert<I: Send + 'static, T: Send + 'static>(
        &self,
        (user, deadline): (&str, Instant),
        input: I,
        convert: fn(&I) -> Result<T>,
    ) -> Result<T> {
        match work::briefly(STATEMENT_INLINE_STEPS, || convert(&input)) {
            Some(done) => done,
            None => (self.on_thread((user, deadline), move || convert(&input))).await,
        }
    }

    /// Returns `tokenize(text)` for a text above [`SQL_INLINE_MAX_BYTES`].
    ///
    /// # Errors
    /// Those of a statement that waits for a thread.
    pub async fn tokenize<T: Send + 'static>(
        &self,
        (user, deadline): (&str, Instant),
        text: &str,
        tokenize: impl FnOnce(&str) -> T + Send + 'static,
    ) -> Result<T> {
        let text = text.to_owned();
        let work = async move { tokenize(&text) };
        Box::pin(self.parser.threads.run(user, deadline, work)).await
    }

    /// Returns `read(call)`, where `read` parses the body as JSON.
    ///
    /// # Errors
    /// Those of [`SqlService::convert`].
    pub async fn read_body<T: Send + 'static>(
        &self,
        call: &Call,
        read: fn(&Call) -> Result<T>,
    ) -> Result<T> {
        // Without a token, bodies are small.
        let Some(caller) = call.caller.as_ref().filter(|_| has_many_values(call)) else {
            return read(call);
        };
        let moved = call.clone();
        (self.on_thread((&caller.user, call.deadline.at()), move || read(&moved))).await
    }

    /// Returns the statements of a call with their parameters. If converting these is not brief,
    /// the texts must first pass the allow list.
    pub(super) async fn bound(&self, call: &Call) -> Result<Arc<BoundStatement>> {
        if let Some(statement) = &call.statement {
            params::check_count(statement.params.len())?;
            return Ok(Arc::clone(statement));
        }
        let (zone, user) = (call.session.zone()?, &call.caller()?.user);
        let here = || {
            let _zone = zone.enter();
            BoundStatement::read(call.json()?, |_| Ok(()))
        };
        if !has_many_values(call)
            && let Some(done) = work::briefly(STATEMENT_INLINE_STEPS, here)
        {
            return done.map(Arc::new);
        }
        let request: SqlRequest = self.read_body(call, |call| call.json()).await?;
        let (deadline, texts) = (call.deadline.at(), BoundStatement::texts_of(&request));
        let is_listed = self.statements_of_user(user)? == UserStatements::Listed;
        Box::pin(self.admit(Arc::new(texts), Stage::Text, user, deadline)).await?;
        let convert = move || {
            let _zone = zone.enter();
            BoundStatement::read(request, |bytes| match is_listed {
                true => check_params_size(bytes),
                false => Ok(()),
            })
        };
        let bound = self.on_thread((user, deadline), convert).await?;
        Ok(Arc::new(bound))
    }

    /// Returns INVALID_INPUT if the text of a request does not refer to one of its files.
    pub(super) async fn check_file_names(
        &self,
        call: &Call,
        text: &str,
        uploads: &Uploads,
    ) -> Result<()> {
        let caller = (call.caller()?.user.as_str(), call.deadline.at());
        let named = match text.len() <= SQL_INLINE_MAX_BYTES {
            true => sql::file_names(text)?,
            false => self.tokenize(caller, text, sql::file_names).await??,
        };
        let Some(unused) = uploads.names().find(|name| !named.contains(*name)) else {
            return Ok(());
        };
        let message = format!("invalid form: the statement does not contain FILE('{unused}')");
        Err(Error::new(ErrorCode::InvalidInput, message))
    }

    async fn on_thread<T: Send + 'static>(
        &self,
        (user, deadline): (&str, Instant),
        convert: impl FnOnce() -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let work = async move { convert().and_then(|done| work::step(0).map(|()| done)) };
        Box::pin(self.conversions.run(user, deadline, work)).await?
    }
}

fn has_many_values(call: &Call) -> bool {
    let mut commas = memchr::memchr_iter(b',', &call.body);
    call.body.len() > INLINE_VALUES_MAX && commas.nth(INLINE_VALUES_MAX).is_some()
}
