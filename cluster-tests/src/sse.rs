//! Reads server-sent events (HTML standard, section 9.2). Supports only what the tests need.

use std::time::Duration;

use reqwest::Response;
use serde_json::Value;

/// Longest wait for an event.
const EVENT_MAX: Duration = Duration::from_secs(30);

/// An open stream.
#[derive(Debug)]
pub struct Events {
    response: Response,
    /// Received text that is not a complete event yet.
    rest: String,
}

/// An event.
#[derive(Clone, Debug, PartialEq)]
pub struct Event {
    /// Name of the event, which is empty for events that are messages of a topic.
    pub name: String,
    /// Id of the event.
    pub id: String,
    /// Its data as JSON.
    pub data: Value,
}

impl Events {
    /// Reads a response, which must be a stream of events.
    pub fn new(response: Response) -> Events {
        let kind = response.headers().get("content-type");
        let kind = kind.map(reqwest::header::HeaderValue::as_bytes);
        assert_eq!(
            (response.status().as_u16(), kind),
            (200, Some(&b"text/event-stream"[..])),
            "{response:?}"
        );
        Events {
            response,
            rest: String::new(),
        }
    }

    /// Returns the next event, or none if the stream has ended or its node was killed.
    pub async fn next(&mut self) -> Option<Event> {
        loop {
            while let Some((block, rest)) = self.rest.split_once("\n\n") {
                let event = event(block);
                self.rest = rest.to_owned();
                if let Some(event) = event {
                    return Some(event);
                }
            }
            let chunk = tokio::time::timeout(EVENT_MAX, self.response.chunk()).await;
            let chunk = chunk.expect("an event or the end of the stream arrives in time");
            let text = chunk.ok().flatten()?;
            self.rest
                .push_str(std::str::from_utf8(&text).expect("events are UTF-8"));
        }
    }

    /// Waits for the next bytes of a stream without unread events, which must be a comment.
    pub async fn comment(&mut self) {
        let chunk = tokio::time::timeout(EVENT_MAX, self.response.chunk()).await;
        let chunk = chunk.expect("a comment arrives in time").ok().flatten();
        assert!(chunk.is_some_and(|text| text.starts_with(b":")));
    }

    /// Returns the next events. Panics if the stream ends before.
    pub async fn take(&mut self, count: usize) -> Vec<Event> {
        let mut events = Vec::with_capacity(count);
        for number in 0..count {
            let event = self.next().await;
            events
                .push(event.unwrap_or_else(|| {
                    panic!("the stream ended after {number} of {count} events")
                }));
        }
        events
    }
}

/// Parses an event from its lines. None for a comment.
fn event(block: &str) -> Option<Event> {
    let field = |name: &str| -> Option<String> {
        let values = block
            .lines()
            .filter_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
        let values: Vec<&str> = values.collect();
        (!values.is_empty()).then(|| values.join("\n"))
    };
    let data = field("data")?;
    Some(Event {
        name: field("event").unwrap_or_default(),
        id: field("id").unwrap_or_default(),
        data: serde_json::from_str(&data).unwrap_or_else(|e| panic!("{e}: {data}")),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comments_are_ignored() {
        assert_eq!(event(":\n"), None);
        let read = event("event: error\nid: 0:7\ndata: {\"a\":1}").unwrap();
        assert_eq!((read.name.as_str(), read.id.as_str()), ("error", "0:7"));
        assert_eq!(read.data["a"], 1);
    }
}
