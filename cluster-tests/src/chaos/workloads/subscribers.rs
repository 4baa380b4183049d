//! W14: users change their rows, and subscribers follow them at one node after the other. Each
//! event must fit the subscriber's copy, no row may be another user's, and at the end each copy
//! must equal the result of SELECT.

use std::time::Duration;

use client::{Client, RequestOptions};
use rand::RngExt;
use serde_json::Value;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::{Kind, REQUEST_MAX, Running, Tasks, Verdict, pace, pause, whole};
use crate::chaos::Task;
use crate::chaos::history::{History, RecordingClient};
use crate::live::{Mirror, path};
use crate::sse::Event;
use crate::{Cluster, User};

/// The workloads in this file.
pub(super) const KINDS: &[Kind] = &[Kind {
    name: "W14-subscribers",
    start: |cluster, root, history| {
        Box::pin(async {
            Box::new(Subscribers::start(cluster, root, history).await) as Box<dyn Running>
        })
    },
}];

const TABLE: &str = "chaos_live.notes";
/// The second user's name begins with that of the first. Only the second one truncates the table.
const USERS: [&str; 2] = ["live", "lively"];
/// Rows enter and leave the second condition with every update.
const CONDITIONS: [&str; 2] = ["true", "n % 2 = 0"];
/// The id of the row that each user writes last.
const LAST: i64 = -1;
/// Longest time for a subscriber to get the last row.
const END_MAX: Duration = Duration::from_secs(60);

/// The clients of this workload while they run.
#[derive(Debug)]
struct Subscribers {
    writers: Tasks,
    subscribers: Vec<(Subscriber, JoinHandle<Subscriber>)>,
}

#[derive(Clone, Debug)]
struct Subscriber {
    user: User,
    condition: &'static str,
    mirror: Mirror,
    events: u64,
    connections: u64,
    violation: Option<String>,
}

impl Subscribers {
    async fn start(cluster: &Cluster, root: &User, history: &History) -> Subscribers {
        root.ok(&format!(
            "CREATE NAMESPACE chaos_live;
             CREATE USER TABLE {TABLE} (id INT PRIMARY KEY, author TEXT, n INT DEFAULT 0)"
        ))
        .await;
        let (mut writers, mut subscribers) = (Tasks::new(), Vec::new());
        for name in USERS {
            let user = root.create_with_key(name, "user").await;
            let client = Client::builder().urls(cluster.urls()).token(&user.token);
            let client = client.build().expect("the URLs are valid");
            let (recorder, stopped) = (history.recorder(name, client), writers.stopped());
            writers.add(async move {
                while !*stopped.borrow() {
                    write(&recorder, name).await;
                }
            });
            for condition in CONDITIONS {
                let subscriber = Subscriber {
                    user: user.clone(),
                    condition,
                    mirror: Mirror::default(),
                    events: 0,
                    connections: 0,
                    violation: None,
                };
                subscribers.push((subscriber.clone(), tokio::spawn(subscriber.follow())));
            }
        }
        Subscribers {
            writers,
            subscribers,
        }
    }

    async fn verdict(self) -> Verdict {
        self.writers.finish().await;
        let (mut violations, mut events, mut connections) = (Vec::new(), 0, 0);
        for (
            Subscriber {
                user, condition, ..
            },
            mut task,
        ) in self.subscribers
        {
            let name = &user.name;
            user.ok(&format!(
                "INSERT INTO {TABLE} VALUES ({LAST}, '{name}') ON CONFLICT DO NOTHING"
            ))
            .await;
            let Ok(ended) = timeout(END_MAX, &mut task).await else {
                task.abort();
                violations.push(format!(
                    "{name} WHERE {condition}: the last row never arrives"
                ));
                continue;
            };
            let ended = ended.expect("a subscriber does not panic");
            let rows = format!("SELECT * FROM {TABLE} WHERE {condition}");
            let (rows, mirror) = (user.rows(&rows).await, &ended.mirror);
            let differs = || format!("SELECT has {rows:?}, but the copy {:?}", mirror.rows);
            let violation = ended.violation.clone();
            let violation = violation.or_else(|| (!mirror.equals(&rows)).then(differs));
            violations.extend(violation.map(|text| format!("{name} WHERE {condition}: {text}")));
            (events, connections) = (events + ended.events, connections + ended.connections);
        }
        Verdict {
            checked: vec![("live events", events), ("subscriptions", connections)],
            violations,
        }
    }
}

impl Running for Subscribers {
    fn stop(&self) {
        self.writers.stop();
    }

    fn finish<'a>(self: Box<Self>, _: &'a Cluster, _: &'a User) -> Task<'a, Verdict> {
        Box::pin(self.verdict())
    }
}

async fn write(recorder: &RecordingClient, name: &str) {
    let (id, kind) = (
        rand::rng().random_range(0..12),
        rand::rng().random_range(0..40),
    );
    let upsert = format!(
        "INSERT INTO {TABLE} VALUES ({id}, '{name}') ON CONFLICT (id) DO UPDATE SET n = notes.n + 1"
    );
    let sql = match kind {
        0 if name == USERS[1] => format!("TRUNCATE {TABLE}"),
        0..8 => format!("DELETE FROM {TABLE} WHERE id = {id}"),
        8..14 => format!("UPDATE {TABLE} SET n = n + 1 WHERE id >= {id}"),
        14..18 => format!("BEGIN; {upsert}; {upsert}; COMMIT"),
        18..20 => format!("BEGIN; {upsert}; ROLLBACK"),
        _ => upsert,
    };
    let options = RequestOptions::default().timeout(REQUEST_MAX);
    // The checks use the rows that exist, whatever the outcome is.
    drop(recorder.sql("live", &id.to_string(), sql, &options).await);
    pace().await;
}

impl Subscriber {
    /// Follows the rows until the last one has arrived, or until a check fails.
    async fn follow(mut self) -> Subscriber {
        loop {
            // A connection may end at any moment, also among the first rows.
            let lifetime = Duration::from_millis(rand::rng().random_range(10..3_000));
            match timeout(lifetime, self.connect()).await {
                Ok(Ok(true)) => return self,
                Ok(Ok(false)) | Err(_) => pause().await,
                Ok(Err(violation)) => {
                    self.violation = Some(violation);
                    return self;
                }
            }
        }
    }

    /// Reads the events of one connection. Returns true if the copy is complete.
    async fn connect(&mut self) -> Result<bool, String> {
        let (api, last_id) = (self.user.api(), self.mirror.resume());
        let path = path(TABLE, &[("where", self.condition)]);
        let headers = [
            ("Authorization", &*self.user.bearer()),
            ("Last-Event-ID", &last_id),
        ];
        let mut events = match api.try_events(api.next_url(), &path, &headers).await {
            Ok(events) => events,
            Err(Some(status)) if status < 500 => return Err(format!("refused with {status}")),
            Err(_) => return Ok(false),
        };
        self.connections += 1;
        let mut is_ready = false;
        while let Some(event) = events.next().await {
            if event.name == "error" && event.data["retryable"] == true {
                break;
            }
            self.events += 1;
            let old = self.mirror.apply(&event)?;
            check(&self.user.name, &event, old.as_ref())?;
            is_ready = event.name == "ready" || (is_ready && event.name != "reset");
            if is_ready && self.mirror.rows.values().any(|row| row["id"] == LAST) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Checks an event that a user has received. `old` is the row that it replaces.
fn check(user: &str, event: &Event, old: Option<&Value>) -> Result<(), String> {
    let row = &event.data["row"];
    let next = old.and_then(|old| whole(&old["n"])).map(|n| n + 1);
    let problem = match event.name.as_str() {
        _ if !row.is_null() && row["author"] != user => "has the row of another user",
        "update" if whole(&row["n"]) != next => "does not follow the last version of its row",
        "reset" if user == USERS[0] => "has no cause",
        _ => return Ok(()),
    };
    Err(format!("{event:?} {problem}"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn rows_of_others_gaps_and_needless_resets_are_found() {
        let checked = |name: &str, author: &str, n: i64| {
            let event = Event {
                name: name.to_owned(),
                id: String::new(),
                data: json!({"row": {"author": author, "n": n}}),
            };
            check("live", &event, Some(&json!({"n": 1}))).is_ok()
        };
        assert!(checked("update", "live", 2));
        assert!(!checked("update", "lively", 2));
        assert!(!checked("update", "live", 3));
        assert!(!checked("reset", "live", 2));
    }
}
