//! Reads the rows of a query while it runs.

use std::time::Duration;

use api::sql::RowFormat;
use api::{ReceivedError, SqlRequest, SqlResponse, paths};
use bytes::Bytes;
use reqwest::Method;
use reqwest::header::CONTENT_TYPE;
use types::limits::{DEADLINE_MAX_MS, RESULT_ROW_MAX_BYTES};

use crate::options::RequestOptions;
use crate::send::{Call, OpenResponse, json, receive};
use crate::{Client, Error, UnknownCause};

/// Longest time to wait for the next bytes. It is longer than every deadline of a query, so that
/// the server reports a slow query before the client gives up.
const READ_TIMEOUT: Duration = Duration::from_millis(DEADLINE_MAX_MS + 10_000);
/// Longest line. Values can be several times as long in JSON as in memory.
const LINE_MAX_BYTES: usize = 8 * RESULT_ROW_MAX_BYTES;

/// The result of a query that is being received from one node.
#[derive(Debug)]
struct ResultBody {
    url: String,
    response: OpenResponse,
}

/// The rows of a query that are being received from one node.
#[derive(Debug)]
pub struct RowLines {
    body: ResultBody,
    received: Vec<u8>,
    /// Number of received bytes that belong to returned lines.
    returned: usize,
}

/// The result of a query in Arrow's IPC streaming format that is being received from one node.
#[derive(Debug)]
pub struct ArrowParts(ResultBody);

impl Client {
    /// Runs a single query, and returns its rows while it runs. Their number is not limited.
    pub async fn row_lines(
        &self,
        request: &SqlRequest,
        options: &RequestOptions,
    ) -> Result<RowLines, Error> {
        Ok(RowLines {
            body: self
                .open_result(request, options, RowFormat::Ndjson)
                .await?,
            received: Vec::new(),
            returned: 0,
        })
    }

    /// Runs a single query, and returns its result in Arrow's IPC streaming format while it runs.
    /// The number of rows is not limited.
    pub async fn arrow_parts(
        &self,
        request: &SqlRequest,
        options: &RequestOptions,
    ) -> Result<ArrowParts, Error> {
        let body = self.open_result(request, options, RowFormat::Arrow).await?;
        Ok(ArrowParts(body))
    }

    async fn open_result(
        &self,
        request: &SqlRequest,
        options: &RequestOptions,
        format: RowFormat,
    ) -> Result<ResultBody, Error> {
        let call = Call {
            method: Method::POST,
            path: paths::SQL,
            body: Some(json(request)?),
            options,
            with_token: true,
            waits: Duration::ZERO,
        };
        let format = format.media_type();
        let (url, response) = self.inner.open_as(call, Some(format)).await?;
        let is_streamed = response
            .headers()
            .get(CONTENT_TYPE)
            .is_some_and(|found| found.as_bytes() == format.as_bytes());
        let body = ResultBody { url, response };
        match is_streamed {
            true => Ok(body),
            false => Err(body.unreadable(&format!("its content type is not {format}"))),
        }
    }
}

impl ResultBody {
    /// Waits for more bytes. Returns none if the response is complete.
    async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        receive(&self.url, self.response.chunk(), READ_TIMEOUT).await
    }

    fn unreadable(&self, reason: &str) -> Error {
        Error::Unknown(UnknownCause::Unreadable {
            url: self.url.clone(),
            reason: reason.to_owned(),
        })
    }
}

impl ArrowParts {
    /// Returns the next bytes of the result, which can end anywhere, or none after the last ones.
    ///
    /// # Errors
    /// [`Error::Unknown`] if the connection broke. It also breaks if the query fails, because the
    /// format has no place for errors.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        self.0.next().await
    }
}

impl RowLines {
    /// Returns the next row as a JSON object, or none after the last one.
    ///
    /// # Errors
    /// [`Error::Refused`] if the query failed. [`Error::Unknown`] if the connection broke. The rows
    /// so far are then not the whole result.
    pub async fn next(&mut self) -> Result<Option<&[u8]>, Error> {
        let mut searched = self.returned;
        let end = loop {
            let new = &self.received[searched..];
            if let Some(at) = new.iter().position(|byte| *byte == b'\n') {
                break searched + at;
            }
            searched = self.received.len() - self.returned;
            if searched > LINE_MAX_BYTES {
                return Err(self.body.unreadable("a line is too long"));
            }
            self.received.drain(..self.returned);
            self.returned = 0;
            match self.body.next().await? {
                Some(chunk) => self.received.extend_from_slice(&chunk),
                None if self.received.is_empty() => return Ok(None),
                None => return Err(self.body.unreadable("the last line is incomplete")),
            }
        };
        let start = std::mem::replace(&mut self.returned, end + 1);
        let line = &self.received[start..end];
        match failure(line) {
            Some(error) => Err(Error::Refused(Box::new(error))),
            None => Ok(Some(line)),
        }
    }
}

/// Returns the error that a line reports, or none if it is a row. No cell of a row is an object.
fn failure(line: &[u8]) -> Option<ReceivedError> {
    // Parse only lines that can be an error. Most rows have a first column with another name.
    if !line.starts_with(b"{\"status\":") {
        return None;
    }
    let response: SqlResponse = serde_json::from_slice(line).ok()?;
    response.error?;
    // The status code was sent before the error occurred, so it is always 200.
    Some(ReceivedError::read(200, line))
}

#[cfg(test)]
mod tests {
    use types::ErrorCode;

    use super::*;

    #[test]
    fn rows_are_no_errors() {
        let error = types::Error::new(ErrorCode::SqlExecutionError, "division by zero");
        let body = serde_json::to_string(&api::error::sql_error(&error)).unwrap();
        let line = format!(r#"{{"status":"error","results":[],"took":0.0,"error":{body}}}"#);
        let found = failure(line.as_bytes()).expect("is an error");
        assert_eq!(found.known_code(), Some(ErrorCode::SqlExecutionError));
        assert_eq!(found.message, error.message);
        for row in [
            &b"{\"id\":1}"[..],
            b"{\"status\":\"error\"}",
            b"{\"status\":\"error\",\"error\":\"{}\"}",
            b"{\"status\":\"error\",\"error\":null}",
        ] {
            assert_eq!(failure(row), None);
        }
    }
}
