//! A copy of a table's rows, kept from the events of its stream as an application would.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::sse::{Event, Events};
use crate::{Reply, User};

/// Returns the path of a table's stream with these query parameters.
pub fn path(table: &str, query: &[(&str, &str)]) -> String {
    let mut url = reqwest::Url::parse("http://node/").expect("is a URL");
    url.query_pairs_mut().extend_pairs(query);
    format!(
        "/v1/api/tables/{table}/stream?{}",
        url.query().unwrap_or_default()
    )
}

/// The rows of a subscriber.
#[derive(Clone, Debug, Default)]
pub struct Mirror {
    /// The rows by their keys.
    pub rows: BTreeMap<String, Value>,
    /// The id of the last event that had one. Empty before the first.
    pub last_id: String,
    /// Number of events `reset`.
    pub resets: u64,
}

impl Mirror {
    /// Prepares for a new connection. Returns the value for `Last-Event-ID`, which may be empty.
    pub fn resume(&mut self) -> String {
        if self.last_id.is_empty() {
            self.rows.clear();
        }
        self.last_id.clone()
    }

    /// Applies an event. Returns the row that it replaces or removes.
    ///
    /// # Errors
    /// If the event does not fit the rows, such as an update of a row that the copy does not have.
    pub fn apply(&mut self, event: &Event) -> Result<Option<Value>, String> {
        let key = event.data["key"].as_str().unwrap_or_default().to_owned();
        let row = &event.data["row"];
        let (old, fits) = match event.name.as_str() {
            "ready" => (None, true),
            "reset" => {
                self.resets += 1;
                self.rows.clear();
                (None, true)
            }
            "row" | "insert" | "update" => {
                let old = self.rows.insert(key, row.clone());
                let fits = old.is_some() == (event.name == "update");
                (old, fits)
            }
            "delete" => {
                let old = self.rows.remove(&key);
                let fits = old.as_ref() == Some(row);
                (old, fits)
            }
            _ => (None, false),
        };
        if !event.id.is_empty() {
            self.last_id.clone_from(&event.id);
        }
        match fits {
            true => Ok(old),
            false => Err(format!("{event:?} does not follow from the row {old:?}")),
        }
    }

    /// Returns true if the copy has exactly these rows, in any order.
    pub fn equals(&self, rows: &[Value]) -> bool {
        let mut own: Vec<String> = self.rows.values().map(Value::to_string).collect();
        let mut others: Vec<String> = rows.iter().map(Value::to_string).collect();
        own.sort_unstable();
        others.sort_unstable();
        own == others
    }
}

impl User {
    /// Opens the stream with this path on a node. `last_id` may be empty.
    pub async fn follow(&self, url: &str, path: &str, last_id: &str) -> Events {
        let headers = [
            ("Authorization", &*self.bearer()),
            ("Last-Event-ID", last_id),
        ];
        self.api().events(url, path, &headers).await
    }

    /// Creates an API key for a user.
    pub async fn create_key(&self, user: &str) -> Reply {
        let body = json!({"user": user, "name": "test"});
        self.post("/v1/api/auth/keys", &body).await
    }

    /// Creates a user without a password, and returns that user with an API key.
    pub async fn create_with_key(&self, name: &str, role: &str) -> User {
        self.ok(&format!("CREATE USER {name} ROLE '{role}'")).await;
        let created = self.create_key(name).await;
        let key = created.body["key"].as_str();
        self.with_token(name, key.unwrap_or_else(|| panic!("{created:?}")))
    }

    /// Returns a user with this token, who uses the same nodes.
    pub fn with_token(&self, name: &str, token: &str) -> User {
        let mut user = self.clone();
        (user.name, user.token) = (name.to_owned(), token.to_owned());
        user
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_that_do_not_fit_the_copy_are_found() {
        let event = |name: &str, n: u32| Event {
            name: name.to_owned(),
            id: String::new(),
            data: json!({"key": "k", "row": {"n": n}}),
        };
        let mut mirror = Mirror::default();
        assert!(mirror.clone().apply(&event("update", 1)).is_err());
        assert_eq!(mirror.apply(&event("row", 1)), Ok(None));
        assert!(mirror.equals(&[json!({"n": 1})]) && !mirror.equals(&[]));
        for (name, n) in [("insert", 2), ("delete", 2), ("error", 1)] {
            assert!(mirror.clone().apply(&event(name, n)).is_err(), "{name}");
        }
    }
}
