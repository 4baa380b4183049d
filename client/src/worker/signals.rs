//! Sends signals and cancels to the messages of a key, and reads their states.

use api::SqlRequest;
use serde::Serialize;
use serde_json::Value;

use super::results::{number, rows};
use super::status::JobStatus;
use super::write::qualified;
use crate::topics::once;
use crate::{Client, Error, RequestOptions, UnknownCause};

impl Client {
    /// Sends a signal to the oldest unfinished message of a key, in each group with
    /// `ordered_by_key`. Its handler gets the value from [`crate::Job::wait_for`]. Returns the
    /// number of messages that the signal has reached, and stores nothing if that is 0.
    ///
    /// The key is a text, a number or a UUID. The role `user` reaches only its own messages, in
    /// groups with `user_signals`. Higher roles reach those that `user` owns or wrote, or without
    /// it those that have no owner. A retry takes effect once.
    pub async fn signal(
        &self,
        topic: &str,
        key: impl Serialize,
        name: &str,
        value: impl Serialize,
        user: Option<&str>,
    ) -> Result<u64, Error> {
        let value = serde_json::to_string(&value).map_err(|error| {
            Error::Configuration(format!("the value of the signal is not JSON: {error}"))
        })?;
        let sql = format!("SIGNAL {} KEY $1 NAME $2 VALUE $3", qualified(topic));
        let params = vec![key_text(key)?.into(), name.into(), value.into()];
        self.notify(sql, params, user).await
    }

    /// Cancels the unfinished messages of a key, and returns their number. A running handler
    /// learns of it from [`crate::Job::cancelled`]. `key` and `user` are as for [`Client::signal`].
    pub async fn cancel(
        &self,
        topic: &str,
        key: impl Serialize,
        user: Option<&str>,
    ) -> Result<u64, Error> {
        let sql = format!("CANCEL {} KEY $1", qualified(topic));
        let params = vec![key_text(key)?.into()];
        self.notify(sql, params, user).await
    }

    /// Returns the unfinished and the failed jobs of a key. Those that are done or cancelled are
    /// left out. `key`, `user` and the groups that it reaches are as for [`Client::signal`].
    pub async fn jobs(
        &self,
        topic: &str,
        key: impl Serialize,
        user: Option<&str>,
    ) -> Result<Vec<JobStatus>, Error> {
        let sql = format!("SHOW JOBS {} KEY $1", qualified(topic));
        let request = for_user(sql, vec![key_text(key)?.into()], user);
        let response = self.execute(&request, &RequestOptions::read()).await?;
        let rows = rows(response.body);
        let jobs: Option<_> = rows.iter().map(|row| JobStatus::read(row)).collect();
        jobs.ok_or(Error::Unknown(UnknownCause::Unreadable {
            url: response.url,
            reason: "it has a row that describes no job".into(),
        }))
    }

    async fn notify(
        &self,
        sql: String,
        params: Vec<Value>,
        user: Option<&str>,
    ) -> Result<u64, Error> {
        let request = for_user(sql, params, user);
        let response = self.execute(&request, &once()).await?;
        let count = rows(response.body).concat().first().and_then(number);
        count.ok_or(Error::Unknown(UnknownCause::Unreadable {
            url: response.url,
            reason: "it has no number of messages".into(),
        }))
    }
}

/// Returns the request for a statement, with FOR USER if there is a user.
fn for_user(mut sql: String, mut params: Vec<Value>, user: Option<&str>) -> SqlRequest {
    if let Some(user) = user {
        params.push(user.into());
        sql = format!("{sql} FOR USER ${}", params.len());
    }
    SqlRequest::with_params(sql, params)
}

/// Returns the message key that the server makes of this value.
fn key_text(key: impl Serialize) -> Result<String, Error> {
    match serde_json::to_value(key) {
        Ok(Value::String(text)) => Ok(text),
        Ok(Value::Number(key)) => Ok(match key.as_f64() {
            // JSON has 7.0 where the server has 7.
            Some(float) if key.is_f64() => float.to_string(),
            _ => key.to_string(),
        }),
        _ => Err(Error::Configuration(
            "a message key must be a text, a number or a UUID".into(),
        )),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_key_is_sent_as_its_text() {
        assert_eq!(key_text("a").unwrap(), "a");
        assert_eq!(key_text(json!("a")).unwrap(), "a");
        assert_eq!(key_text(i64::MAX).unwrap(), "9223372036854775807");
        assert_eq!(key_text(7.0).unwrap(), "7");
        key_text(None::<&str>).unwrap_err();
    }
}
