//! Bodies of `POST /v1/api/tables/append`, which adds rows to tables in memory.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::error::SqlError;
use crate::sql::Param;

/// Rows for tables in memory. It is safe to repeat the request.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct AppendRequest {
    /// At most 1,000 writes with 10,000 rows in all. Each write succeeds or fails alone.
    pub writes: Vec<AppendWrite>,
}

/// A write that equals `FENCE …; EXECUTE AS USER … (INSERT … ON CONFLICT DO NOTHING)`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
// A misspelt `fence` or `user` must not write without the check, or as the caller.
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct AppendWrite {
    /// The table as `namespace.table`, with exact names and without quotes.
    pub table: String,
    /// The user as whom the rows are inserted. The default is the caller.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// A lease that must still be valid.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fence: Option<AppendFence>,
    /// Exact names of the columns, without quotes.
    pub columns: Vec<String>,
    /// The rows, each with a value for each column. Values have the form of SQL parameters.
    #[schema(value_type = Vec<Vec<Value>>)]
    pub rows: Vec<Vec<Param>>,
}

/// The lease without which a write fails with LEASE_LOST.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct AppendFence {
    /// Name of the topic.
    pub topic_id: String,
    /// Name of the consumer group.
    pub group_id: String,
    /// Id of the lease.
    pub lease_id: String,
}

/// Response of `POST /v1/api/tables/append`. Writes that it does not list have succeeded.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct AppendResponse {
    /// Identifies the node's process. It has the rows of this request.
    pub epoch: String,
    /// The epochs of the other nodes whose rows this one is getting. If an epoch that has accepted
    /// rows is neither among them nor `epoch`, these rows may be lost, so send them again.
    #[serde(default)]
    #[schema(required)]
    pub linked: Vec<String>,
    /// The writes that failed.
    #[serde(default)]
    #[schema(required)]
    pub failed: Vec<FailedWrite>,
    /// Positions of the writes that were not done, because their tables are not in memory.
    #[serde(default)]
    #[schema(required)]
    pub durable: Vec<usize>,
}

impl AppendResponse {
    /// Returns the response of a request whose writes all succeeded.
    pub fn new(epoch: impl Into<String>) -> AppendResponse {
        AppendResponse {
            epoch: epoch.into(),
            ..AppendResponse::default()
        }
    }
}

/// A write that has had no effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct FailedWrite {
    /// Position of the write in the request, from 0.
    pub write: usize,
    /// The error, as `POST /v1/api/sql` returns it.
    pub error: SqlError,
    /// The HTTP status of the error.
    pub status: u16,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request() {
        let text = concat!(
            r#"{"writes":[{"table":"chat.tokens","user":"alice","fence":{"topic_id":"chat.q","#,
            r#""group_id":"g","lease_id":"l"},"columns":["n","text"],"rows":[[0,"Yes"]]},"#,
            r#"{"table":"chat.typing","columns":["id"],"rows":[]}]}"#
        );
        let request: AppendRequest = serde_json::from_str(text).unwrap();
        assert_eq!(serde_json::to_string(&request).unwrap(), text);
        serde_json::from_str::<AppendRequest>(&text.replace("fence", "lease")).unwrap_err();
    }

    #[test]
    fn response() {
        let text = concat!(
            r#"{"epoch":"1f","linked":["2e"],"#,
            r#""failed":[{"write":3,"error":{"code":"LEASE_LOST","message":"m","#,
            r#""retryable":false,"maybe_applied":false},"status":409}],"durable":[5]}"#
        );
        let response: AppendResponse = serde_json::from_str(text).unwrap();
        assert_eq!(serde_json::to_string(&response).unwrap(), text);
    }
}
