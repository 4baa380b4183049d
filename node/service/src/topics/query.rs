//! Queries of `GET /v1/api/topics/{topic}/messages` and `…/stream`.

use api::topics::{ConsumeRequest, PayloadFormat, StartPosition};
use types::{Error, ErrorCode, Result};
use utoipa::IntoParams;

use super::bad_input;
use super::event_id::EventId;
use super::stream::{StreamQuery, StreamRequest};
use super::wire::Start;
use crate::requests::operation::QueryBody;

/// Query parameters of `…/messages`.
#[derive(Default, IntoParams)]
pub struct MessagesQuery {
    /// Partition to read. Default: 0.
    partition: Option<u32>,
    /// First offset to read. Default: the oldest retained message.
    from: Option<u64>,
    /// Largest number of messages to return. Default: 100.
    #[param(minimum = 1, maximum = 10_000)]
    limit: Option<u32>,
    /// Longest time to wait for a message, in milliseconds. Default: 0.
    wait_ms: Option<u64>,
    /// Form of the payloads: `base64` or `json`. Default: `base64`.
    payload_format: Option<String>,
}

/// Converts a query of `…/messages` to a consume. Returns INVALID_INPUT for an unknown parameter or
/// a malformed number.
pub fn messages_query(topic: String, query: &[(String, String)]) -> Result<QueryBody> {
    let mut asked = MessagesQuery::default();
    for (name, value) in query {
        match name.as_str() {
            "partition" => asked.partition = Some(number(name, value)?),
            "from" => asked.from = Some(number(name, value)?),
            "limit" => asked.limit = Some(number(name, value)?),
            "payload_format" => asked.payload_format = Some(value.clone()),
            "wait_ms" => asked.wait_ms = Some(number(name, value)?),
            _ => return Err(unknown(name)),
        }
    }
    let from = asked.from.map(StartPosition::Offset);
    let payload_format = asked.payload_format.map(|format| match format.as_str() {
        "base64" => Ok(PayloadFormat::Base64),
        "json" => Ok(PayloadFormat::Json),
        _ => Err(bad_input("payload_format must be base64 or json")),
    });
    let body = ConsumeRequest {
        topic_id: topic,
        start: Some(from.unwrap_or(StartPosition::Earliest)),
        limit: asked.limit,
        partition_id: asked.partition,
        payload_format: payload_format.transpose()?,
        ..ConsumeRequest::default()
    };
    let body = serde_json::to_vec(&body).map_err(|e| {
        Error::new(
            ErrorCode::InternalError,
            format!("cannot convert the query: {e}"),
        )
    })?;
    let wait_ms = asked.wait_ms.unwrap_or(0);
    Ok(QueryBody { body, wait_ms })
}

/// Reads a query of `…/stream`. `last_event` is the id of the last event that the client received,
/// if it resumes a stream. Returns INVALID_INPUT as [`messages_query`] does, and for an id of
/// another partition.
pub fn stream_query(
    topic: String,
    query: &[(String, String)],
    last_event: Option<&str>,
) -> Result<StreamRequest> {
    let mut asked = StreamQuery::default();
    for (name, value) in query {
        match name.as_str() {
            "partition" => asked.partition = Some(number(name, value)?),
            "from" => asked.from = Some(start(name, value)?),
            _ => return Err(unknown(name)),
        }
    }
    let last_event = match last_event {
        None => None,
        Some(id) => {
            let in_partition = |id: &EventId| asked.partition.is_none_or(|p| p == id.partition);
            let id = EventId::parse(id).filter(in_partition);
            let refused =
                || bad_input("Last-Event-ID does not belong to a stream of this partition");
            Some(id.ok_or_else(refused)?)
        }
    };
    let partition = last_event.map(|id| id.partition).or(asked.partition);
    Ok(StreamRequest {
        topic,
        partition: partition.unwrap_or(0),
        start: asked.from.unwrap_or(Start::Latest),
        last_event,
    })
}

fn start(name: &str, value: &str) -> Result<Start> {
    match value.to_ascii_lowercase().as_str() {
        "earliest" => Ok(Start::Earliest),
        "latest" => Ok(Start::Latest),
        offset => number(name, offset).map(Start::Offset),
    }
}

fn number<T: std::str::FromStr>(name: &str, value: &str) -> Result<T> {
    value
        .parse()
        .map_err(|_| bad_input(format!("{name} must be a whole number")))
}

fn unknown(name: &str) -> Error {
    bad_input(format!("unknown query parameter {name:?}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn owned(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
        let owned = |(n, v): &(&str, &str)| (n.to_string(), v.to_string());
        pairs.iter().map(owned).collect()
    }

    #[test]
    fn parameters_become_fields_of_the_consume() {
        let pairs = owned(&[
            ("partition", "2"),
            ("from", "7"),
            ("limit", "3"),
            ("wait_ms", "1"),
        ]);
        let asked = messages_query("demo.events".into(), &pairs).expect("reads");
        assert_eq!(asked.wait_ms, 1, "milliseconds, not seconds");
        let request: ConsumeRequest = serde_json::from_slice(&asked.body).expect("is a consume");
        assert_eq!(request.partition_id, Some(2));
        assert_eq!(request.start, Some(StartPosition::Offset(7)));
        assert_eq!((request.limit, request.group_id), (Some(3), None));
    }

    #[test]
    fn nonsense_is_refused() {
        for pair in [("from", "x"), ("limit", "-1"), ("form", "1")] {
            let refused = messages_query("demo.events".into(), &owned(&[pair]));
            assert_eq!(refused.expect_err("refused").code, ErrorCode::InvalidInput);
        }
        for (pair, last) in [
            (("from", "x"), None),
            (("limit", "1"), None),
            (("partition", "1"), Some("2:5")),
            (("partition", "1"), Some("1")),
            (("partition", "1"), Some("1:x")),
        ] {
            let refused = stream_query("demo.events".into(), &owned(&[pair]), last);
            assert_eq!(
                refused.expect_err("refused").code,
                ErrorCode::InvalidInput,
                "{pair:?} {last:?}"
            );
        }
    }

    #[test]
    fn a_stream_resumes_after_the_last_event() {
        let start = |pairs: &[(&str, &str)], last| {
            let request = stream_query("demo.events".into(), &owned(pairs), last).expect("reads");
            let after = request.last_event.map(|id| id.offset);
            (request.partition, request.start, after)
        };
        assert_eq!(start(&[], None), (0, Start::Latest, None));
        let began = [("partition", "3"), ("from", "EARLIEST")];
        assert_eq!(start(&began, None), (3, Start::Earliest, None));
        assert_eq!(start(&began, Some("3:41")), (3, Start::Earliest, Some(41)));
        assert_eq!(start(&[], Some("3:41")), (3, Start::Latest, Some(41)));
    }
}
