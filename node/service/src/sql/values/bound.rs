//! SQL text together with the values of its parameters.

use std::sync::Arc;

use api::sql::{NextMessages, SqlRequest};
use serde_json::Value as Json;
use sql::values::cast;
use sql::{Param, Statement};
use types::cell::to_text;
use types::copies::{Copied, remember};
use types::erased::Erased;
use types::limits::{SQL_MAX_BYTES, STATEMENTS_MAX};
use types::value::{DataType, Value};
use types::{Error, ErrorCode, Result};

use super::params;
use crate::limits::REQUEST_COPIES_MAX;
use crate::sql::trees::Trees;

/// A request to run statements. Clients of the HTTP API send it as JSON, and so do nodes to each
/// other.
#[derive(Clone, Debug, Default)]
pub struct BoundStatement {
    /// The SQL text.
    pub text: String,
    /// Values of `$1`, `$2` and so on. A text takes its type from its place in the statement.
    pub params: Vec<Param>,
    /// Namespace for unqualified names.
    pub namespace: Option<String>,
    /// The statements of a transaction, each with its own parameters. There is no `text` then.
    pub parts: Vec<BoundPart>,
    /// The statements of `text`, if this node has parsed it.
    pub parsed: Option<Erased<Trees>>,
    /// The parameters that may turn out to be JSON values.
    pub arrays: Vec<JsonArray>,
    /// The messages to lease with the ACK in the last part.
    pub next: Option<NextMessages>,
    /// The ids of their claim and their consumer.
    pub next_ids: [Option<String>; 2],
    /// The tables that the client's earlier requests have tried to update or copy.
    pub copies: Vec<Copied>,
    /// See [`SqlRequest::script`].
    pub is_migration: bool,
    /// See [`SqlRequest::row_security`].
    pub row_security: Option<bool>,
    /// True if these messages come with the types of their columns.
    pub next_has_types: bool,
}

/// A statement of a list that is committed together.
#[derive(Clone, Debug)]
pub struct BoundPart {
    /// The SQL text.
    pub text: String,
    /// Values of its parameters.
    pub params: Vec<Param>,
}

impl BoundStatement {
    /// Returns a statement without parameters.
    pub(in crate::sql) fn of_text(text: String) -> BoundStatement {
        BoundStatement {
            text,
            ..BoundStatement::default()
        }
    }

    /// Returns a request without its parameters.
    pub(in crate::sql) fn texts_of(request: &SqlRequest) -> BoundStatement {
        let part = |part: &api::sql::SqlStatement| BoundPart {
            text: part.sql.clone(),
            params: Vec::new(),
        };
        BoundStatement {
            parts: request.statements.iter().flatten().map(part).collect(),
            ..BoundStatement::of_text(request.sql.clone().unwrap_or_default())
        }
    }

    /// Returns the texts and the parameters as JSON, except for the parameters that are passwords.
    /// Returns none if there are no such parameters. `statements` are those of this request.
    pub(in crate::sql) fn without_passwords(&self, statements: &[Statement]) -> Option<String> {
        statements.iter().find_map(Statement::password_param)?;
        let public = statements.iter().enumerate().map(|(at, statement)| {
            let (text, params) = match self.parts.get(at) {
                Some(part) => (&part.text, &part.params),
                None => (&self.text, &self.params),
            };
            let shown = (1..).zip(params).map(|(number, param)| {
                let is_public = statement.password_param() != Some(number);
                let has_text = is_public && !matches!(param.value, Value::Null);
                has_text.then(|| to_text(&param.value))
            });
            // Several statements can share one text.
            let text = (at == 0 || !self.parts.is_empty()).then_some(text);
            serde_json::json!([text, shown.collect::<Vec<_>>()])
        });
        Some(Json::from_iter(public).to_string())
    }

    /// Converts a request from JSON. After each of its `statements`, `check` gets the bytes of the
    /// texts in their parameters so far.
    ///
    /// # Errors
    /// INVALID_PARAMETER if there are too many parameters or if one is malformed. Also the errors
    /// of converting a parameter to the type that the request gives for it.
    pub fn read(
        request: SqlRequest,
        check: impl Fn(usize) -> Result<()>,
    ) -> Result<BoundStatement> {
        let wrong = |message: String| Err(Error::new(ErrorCode::InvalidInput, message));
        let params = request.params.as_deref().unwrap_or_default();
        let (text, statements) = match (request.sql, request.statements) {
            (Some(text), None) => (text, Vec::new()),
            (None, None) => return Err(missing_sql()),
            (None, Some(statements)) if statements.is_empty() => {
                return Err(Error::new(ErrorCode::EmptySql, "statements is empty"));
            }
            (None, Some(statements)) if params.is_empty() => (String::new(), statements),
            _ => return wrong("statements cannot be combined with sql or params".into()),
        };
        let bytes: usize = statements.iter().map(|part| part.sql.len()).sum();
        if statements.len() > STATEMENTS_MAX || bytes > SQL_MAX_BYTES {
            return wrong(format!(
                "a request can have at most {STATEMENTS_MAX} statements with {SQL_MAX_BYTES} bytes \
                 of SQL text"
            ));
        }
        if request.copied.len() > REQUEST_COPIES_MAX {
            return wrong(format!(
                "a request can have at most {REQUEST_COPIES_MAX} entries in copied"
            ));
        }
        // Refuse parameters that exceed the user's memory before they fill it.
        let lists = statements.iter().filter_map(|part| part.params.as_deref());
        sql::work::allocate(lists.map(params::least_bytes).sum())?;
        let mut arrays = Vec::from_iter(JsonArray::all(
            0,
            params,
            &request.param_types,
            &request.json_params,
        ));
        for (at, part) in statements.iter().enumerate() {
            let params = part.params.as_deref().unwrap_or_default();
            arrays.extend(JsonArray::all(
                at,
                params,
                &part.param_types,
                &part.json_params,
            ));
        }
        let mut converted = 0;
        let parts = (0..).zip(statements).map(|(at, part)| {
            let params = params::read(
                part.params.as_deref().unwrap_or_default(),
                &part.param_types,
            );
            let params = params.map_err(|error| error.at_statement(at))?;
            converted += params.iter().map(|of| of.value.text_bytes()).sum::<usize>();
            check(converted)?;
            Ok(BoundPart {
                params,
                text: part.sql,
            })
        });
        let mut copies = Vec::new();
        remember(&mut copies, &request.copied);
        Ok(BoundStatement {
            copies,
            is_migration: request.script.is_some(),
            row_security: request.row_security,
            next_ids: [request.claim_id, request.consumer_id],
            next_has_types: request.column_types.unwrap_or(false),
            params: params::read(params, &request.param_types)?,
            text,
            namespace: request.namespace_id,
            parts: parts.collect::<Result<_>>()?,
            parsed: None,
            arrays,
            next: request.next,
        })
    }

    /// Returns the parameters of the statement at this position of the request.
    pub fn params_of(&self, at: usize) -> &[Param] {
        self.parts.get(at).map_or(&self.params, |part| &part.params)
    }

    /// Returns the bytes that the parameters need beyond the body from which they were read.
    pub(in crate::sql) fn params_bytes(&self) -> usize {
        let all = self.parts.iter().flat_map(|part| &part.params);
        let digits = |param: &Param| match &param.value {
            Value::Numeric(number) => number.as_str().len(),
            _ => 0,
        };
        let sizes = all
            .chain(&self.params)
            .map(|of| size_of::<Param>() + digits(of));
        sizes.sum()
    }

    /// Same as [`BoundStatement::params_of`].
    pub(in crate::sql) fn params_of_mut(&mut self, at: usize) -> &mut [Param] {
        match self.parts.get_mut(at) {
            Some(part) => &mut part.params,
            None => &mut self.params,
        }
    }

    /// Converts the request to JSON. It must have no parts.
    pub fn request(&self) -> SqlRequest {
        let (values, mut types): (Vec<_>, Vec<_>) = self.params.iter().map(json).unzip();
        if types.iter().all(Option::is_none) {
            types.clear();
        }
        SqlRequest {
            param_types: types,
            copied: self.copies.clone(),
            script: self.is_migration.then(|| Json::from(true).into()),
            row_security: self.row_security,
            namespace_id: self.namespace.clone(),
            sql: Some(self.text.clone()),
            params: Some(values.into_iter().map(Into::into).collect()),
            ..SqlRequest::default()
        }
    }

    /// Returns about how many bytes the text and the parameters need in memory. As JSON, they need
    /// at most eight times as many.
    pub fn size(&self) -> usize {
        let texts = self.params.iter().map(|param| {
            param.value.text_bytes() + param.declared.as_ref().map_or(0, |of| of.len())
        });
        self.text.len() + size_of_val(self.params.as_slice()) + texts.sum::<usize>()
    }
}

/// Returns the error for a request without statements.
pub fn missing_sql() -> Error {
    Error::new(
        ErrorCode::InvalidInput,
        "invalid request body: missing field `sql`",
    )
}

/// Converts a parameter to JSON and its entry in `param_types`, see [`params::read`].
fn json(param: &Param) -> (Json, Option<String>) {
    let (json, name) = value_json(&param.value);
    match &param.declared {
        Some(declared) => (
            json,
            Some(format!("{}::{declared}", name.unwrap_or_default())),
        ),
        None => (json, name),
    }
}

/// Converts a value to JSON. Also returns the name of its type, if JSON does not show it.
fn value_json(value: &Value) -> (Json, Option<String>) {
    let text = match value {
        Value::Null => return (Json::Null, None),
        Value::Boolean(value) => return ((*value).into(), None),
        Value::BigInt(value) => return ((*value).into(), None),
        Value::Text(text) => return (text.as_str().into(), None),
        Value::Bytes(_) => format!("\\x{}", to_text(value)),
        Value::Opaque(value) => value.to_string(),
        _ => match cast(value.clone(), DataType::Text) {
            Ok(Value::Text(text)) => text,
            _ => to_text(value),
        },
    };
    let name = value.data_type().map(|of| of.name().sql.to_owned());
    (text.into(), name)
}

/// A parameter that was sent as an array, without a type.
#[derive(Clone, Debug)]
pub struct JsonArray {
    /// Position of its statement in the request.
    pub(in crate::sql) statement: usize,
    /// Its position in the parameters of the statement.
    pub(in crate::sql) param: usize,
    pub(in crate::sql) json: Arc<str>,
}

impl JsonArray {
    /// Returns the arrays without a type in the parameters of a statement.
    pub fn all(
        statement: usize,
        params: &[api::sql::Param],
        types: &[Option<String>],
        as_json: &[Option<String>],
    ) -> impl Iterator<Item = JsonArray> {
        let untyped = |(at, _): &(usize, _)| types.get(*at).is_none_or(Option::is_none);
        let params = params
            .iter()
            .map(api::sql::Param::json)
            .enumerate()
            .filter(untyped);
        let arrays = params.filter(|(_, json)| json.starts_with('['));
        arrays.map(move |(param, json)| JsonArray {
            statement,
            param,
            json: as_json
                .get(param)
                .and_then(Option::as_deref)
                .unwrap_or(json)
                .into(),
        })
    }
}

#[cfg(test)]
mod tests {
    use types::interval::Interval;
    use types::numeric::Numeric;

    use super::*;

    #[test]
    fn parameters_keep_their_values_as_json() {
        let interval = Interval {
            months: 14,
            days: -3,
            micros: 1_500_000,
        };
        let statement = BoundStatement {
            text: "SELECT $1".to_owned(),
            params: [
                Value::Null,
                Value::Boolean(true),
                Value::BigInt(i64::MAX),
                Value::Text("2026-04-18 \"\u{1}\"".to_owned()),
                Value::Float(0.1),
                Value::Double(1e300),
                Value::Double(f64::NEG_INFINITY),
                Value::Numeric(Numeric::parse("1.50").expect("is a number")),
                Value::Timestamp(1_500_000),
                Value::DateTime(i64::MAX),
                Value::Date(-800_000),
                Value::Time(1),
                Value::Interval(interval),
                Value::Uuid([7; 16]),
                Value::Bytes(vec![0, 255]),
            ]
            .into_iter()
            .zip([None, Some("INT[]")].into_iter().cycle())
            .map(|(value, declared)| Param {
                value,
                declared: declared.map(Into::into),
            })
            .collect(),
            namespace: Some("demo".to_owned()),
            ..BoundStatement::default()
        };
        let json = serde_json::to_vec(&statement.request()).expect("is JSON");
        assert!(json.len() <= 8 * statement.size());
        let read = serde_json::from_slice(&json).expect("is a request");
        let read = BoundStatement::read(read, |_| Ok(())).expect("is valid");
        assert_eq!(read.params, statement.params);
        assert_eq!(
            (read.text, read.namespace),
            (statement.text, statement.namespace)
        );
    }
}
