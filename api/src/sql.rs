//! The bodies of `POST /v1/api/sql`.

use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;
use types::limits::{PARAMS_MAX, STATEMENTS_MAX};
use utoipa::ToSchema;

use crate::encoded::{EncodedJson, EncodedSchema};
use crate::error::SqlError;
use crate::lists::{list, optional_list};
use crate::results::{Cells, ResultSet, Rows, SchemaField};
use crate::topics::{ConsumeResponse, PayloadFormat};

/// Body with SQL statements: either `sql` or `statements`.
// Idempotency records hash the JSON of forms and of PostgreSQL's statements, so the order of the
// fields must not change.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct SqlRequest {
    /// SQL text, at most 1 MiB. Statements are separated by `;`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sql: Option<String>,
    /// Values of `$1`, `$2` and so on: null, boolean, number, string, or an array, which can also
    /// contain objects. Allowed with a single statement in `sql` only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(deserialize_with = "optional_list::<_, _, PARAMS_MAX>")]
    #[schema(value_type = Option<Vec<Value>>)]
    pub params: Option<Vec<Param>>,
    /// Types of the parameters, such as `NUMERIC` or `DATE`, or null. A parameter without a type
    /// gets the type that its place in the statement requires. An integer becomes INT if it fits,
    /// or else BIGINT.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(deserialize_with = "list::<_, _, PARAMS_MAX>")]
    pub param_types: Vec<Option<String>>,
    /// For each parameter that is an array: null, or the JSON text that replaces it where the
    /// statement needs one JSON value. The elements of a `JSONB[]` are texts, so the two differ.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(deserialize_with = "list::<_, _, PARAMS_MAX>")]
    pub json_params: Vec<Option<String>>,
    /// Statements that each have their own parameters. They are committed together or not at all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(deserialize_with = "optional_list::<_, _, STATEMENTS_MAX>")]
    pub statements: Option<Vec<SqlStatement>>,
    /// Namespace for unqualified names in the statements.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace_id: Option<String>,
    /// If `statements` ends with an ACK: messages of its group to lease in the same commit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<NextMessages>,
    /// The `copied` of earlier results, in order. DROP is refused if it would lose rows that these
    /// statements have missed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<Object>)]
    pub copied: Vec<types::copies::Copied>,
    /// Any value marks the request as a migration. If it keeps losing to the writers of its tables,
    /// its error is not retryable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<bool>)]
    pub script: Option<Param>,
    /// If false, a query fails instead of hiding rows, as after `SET row_security = off`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub row_security: Option<bool>,
    /// With `next`: a unique text of at most 255 bytes, by which a later consume can abandon these
    /// messages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub claim_id: Option<String>,
    /// With `next`: the name of the consumer that gets these messages, as in a consume.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consumer_id: Option<String>,
    /// With `next`: true if these messages should come with the types of their columns, as in a
    /// consume.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub column_types: Option<bool>,
}

impl SqlRequest {
    /// Returns a request without parameters.
    pub fn new(sql: impl Into<String>) -> SqlRequest {
        SqlRequest {
            sql: Some(sql.into()),
            ..SqlRequest::default()
        }
    }

    /// Returns a request for one statement with parameters.
    pub fn with_params(sql: impl Into<String>, params: Vec<Value>) -> SqlRequest {
        SqlRequest {
            params: Some(params.into_iter().map(Param::from).collect()),
            ..SqlRequest::new(sql)
        }
    }

    /// Returns a request for statements that are committed together.
    pub fn with_statements(statements: Vec<SqlStatement>) -> SqlRequest {
        SqlRequest {
            statements: Some(statements),
            ..SqlRequest::default()
        }
    }

    /// Returns `sql`, or an empty text if the request has none.
    pub fn text(&self) -> &str {
        self.sql.as_deref().unwrap_or_default()
    }
}

impl From<SqlStatement> for SqlRequest {
    fn from(statement: SqlStatement) -> SqlRequest {
        SqlRequest {
            params: statement.params,
            param_types: statement.param_types,
            json_params: statement.json_params,
            ..SqlRequest::new(statement.sql)
        }
    }
}

/// Body of `POST /v1/api/sql/commits`.
#[derive(Debug, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct CommitsRequest {
    /// From 1 to 256 commits, which run at the same time.
    pub commits: Vec<Commit>,
}

/// A request of `POST /v1/api/sql` that travels with others.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Commit {
    /// Its header `Idempotency-Key`.
    pub idempotency_key: String,
    /// Its header `traceparent`.
    pub traceparent: Option<String>,
    /// Its body.
    #[schema(value_type = SqlRequest)]
    pub request: Box<RawValue>,
}

/// One statement of a transaction.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct SqlStatement {
    /// SQL text of a single statement.
    pub sql: String,
    /// Values of its `$1`, `$2` and so on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(deserialize_with = "optional_list::<_, _, PARAMS_MAX>")]
    #[schema(value_type = Option<Vec<Value>>)]
    pub params: Option<Vec<Param>>,
    /// Types of its parameters, or null.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(deserialize_with = "list::<_, _, PARAMS_MAX>")]
    pub param_types: Vec<Option<String>>,
    /// For each parameter that is an array: null, or the JSON text that replaces it where the
    /// statement needs one JSON value. The elements of a `JSONB[]` are texts, so the two differ.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(deserialize_with = "list::<_, _, PARAMS_MAX>")]
    pub json_params: Vec<Option<String>>,
}

/// The messages that a worker wants after those that it acknowledges. It does not wait for them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "an object for `next`")]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct NextMessages {
    /// Largest number of messages. Default: 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(maximum = 10_000)]
    pub limit: Option<u32>,
    /// Partition to read. Default: any partition with messages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partition_id: Option<u32>,
    /// Duration of the lease, in seconds. Default: the group's, or 60.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(maximum = 3_600)]
    pub lease_seconds: Option<u64>,
    /// Form of the payloads in the response. Default: `base64`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub payload_format: Option<PayloadFormat>,
}

/// A parameter, kept as JSON text because a [`Value`] would lose digits of large numbers.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Param(Box<RawValue>);

impl Param {
    /// Returns the JSON text.
    pub fn json(&self) -> &str {
        self.0.get()
    }
}

impl From<Value> for Param {
    fn from(value: Value) -> Param {
        // Serializing a `Value` always succeeds, and the result is valid JSON.
        Param(
            RawValue::from_string(value.to_string()).unwrap_or_else(|_| RawValue::NULL.to_owned()),
        )
    }
}

impl PartialEq for Param {
    fn eq(&self, other: &Param) -> bool {
        self.json() == other.json()
    }
}

/// Format of a result that is sent while the query runs. The request asks for it with the header
/// `Accept`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowFormat {
    /// One JSON object per row and line. If the query fails after the first row, the last line is
    /// the body of an error response. Clients can tell it from a row, because no cell is an object.
    Ndjson,
    /// Arrow's IPC streaming format.
    Arrow,
}

impl RowFormat {
    /// All formats.
    pub const ALL: [RowFormat; 2] = [RowFormat::Ndjson, RowFormat::Arrow];

    /// Returns the media type.
    pub const fn media_type(self) -> &'static str {
        match self {
            RowFormat::Ndjson => "application/x-ndjson",
            RowFormat::Arrow => "application/vnd.apache.arrow.stream",
        }
    }
}

/// Response of `POST /v1/api/transactions`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct OpenedTransaction {
    /// Id of the transaction. SQL requests name it in the header `Duet-Transaction`.
    pub transaction_id: String,
    /// Time at which the transaction is rolled back if it gets no statement, in RFC 3339.
    #[schema(format = DateTime)]
    pub expires_at: String,
}

/// Result of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    /// All statements succeeded.
    Success,
    /// A statement failed, see [`SqlResponse::error`].
    Error,
}

/// Response to SQL statements.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(bound(deserialize = "R: Deserialize<'de>, S: Deserialize<'de>, N: Deserialize<'de>"))]
#[schema(bound = "")]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct SqlResponse<R = Rows, S = Vec<SchemaField>, N = ConsumeResponse> {
    /// `success` or `error`.
    pub status: Status,
    /// One result per statement, in order. Empty if a statement failed.
    #[serde(default)]
    #[schema(required, value_type = Vec<ResultSet>)]
    pub results: Vec<ResultSet<R, S>>,
    /// Time spent in the server, in milliseconds.
    #[serde(default)]
    #[schema(required)]
    pub took: f64,
    /// The error, if a statement failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<SqlError>,
    /// The messages that were leased for `next`. Absent if there are none.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<ConsumeResponse>)]
    pub next: Option<N>,
}

/// A response as the server keeps it.
pub type EncodedResponse = SqlResponse<Cells, EncodedSchema, EncodedJson>;

impl<R, S, N> SqlResponse<R, S, N> {
    /// Returns true if a write that was repeated with its idempotency key has taken effect, but its
    /// results were too large to be stored. They then have neither rows nor counts.
    pub fn is_result_lost(&self) -> bool {
        self.results.iter().any(|result| result.result_lost)
    }

    /// Returns true if the last statement has rolled back. A COMMIT does that if a statement of its
    /// transaction has failed.
    pub fn is_rolled_back(&self) -> bool {
        let last = self.results.last();
        last.is_some_and(|result| result.tag.as_deref() == Some("ROLLBACK"))
    }
}

#[cfg(test)]
#[path = "sql_tests.rs"]
mod tests;
