//! A client that writes throughout a migration, and remembers what was acknowledged.

use std::collections::BTreeMap;
use std::time::Duration;

use cluster_tests::User;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::Value;
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// The errors after which a client begins to run the new code.
const OUTDATED: [&str; 2] = ["42703", "42P01"];
/// The value of a row before its first write is this plus its id.
pub const FIRST_VALUE: u64 = 1_000_000;

/// The statements of one version of an application. `$id` and `$v` stand for numbers.
#[derive(Clone)]
pub struct Code {
    pub insert: String,
    pub update: String,
}

/// A running client.
pub struct Writer {
    acknowledged: watch::Receiver<usize>,
    stop: watch::Sender<bool>,
    task: JoinHandle<Written>,
}

/// The values that each row may have. There are several after a write with an unknown outcome.
pub struct Written(BTreeMap<u64, Vec<u64>>);

impl Writer {
    /// Updates the rows with these ids, and inserts others after them. The client runs the first
    /// version of the code that the schema allows.
    pub async fn start(user: &User, ids: std::ops::Range<u64>, versions: Vec<Code>) -> Writer {
        let (count, acknowledged) = watch::channel(0);
        let (stop, is_stopped) = watch::channel(false);
        let user = user.clone();
        let task = tokio::spawn(async move {
            let mut random = StdRng::seed_from_u64(ids.end);
            let mut rows = BTreeMap::from_iter(ids.clone().map(|id| (id, vec![FIRST_VALUE + id])));
            let (mut next, mut value, mut version) = (ids.end, 2 * FIRST_VALUE, 0);
            while !*is_stopped.borrow() {
                // A table that kept growing would pass the thresholds of size.
                let may_grow = next - ids.end < (ids.end - ids.start).max(1_000) / 10;
                let (code, inserts) = (&versions[version], random.random_ratio(1, 4) && may_grow);
                (next, value) = (next + u64::from(inserts), value + 1);
                let (sql, id) = match inserts {
                    true => (&code.insert, next),
                    false => (&code.update, random.random_range(ids.clone())),
                };
                let sql = sql.replace("$id", &id.to_string());
                let sql = sql.replace("$v", &value.to_string());
                let reply = user.sql(&sql).await;
                let error = &reply.body["error"];
                if reply.status == 200 {
                    assert_eq!(reply.results()[0]["row_count"], 1, "{sql}");
                    rows.insert(id, vec![value]);
                    count.send_modify(|count| *count += 1);
                } else if error["maybe_applied"] == true {
                    rows.entry(id).or_insert(vec![0]).push(value);
                } else if OUTDATED.iter().any(|state| error["sqlstate"] == *state) {
                    version = (version + 1) % versions.len();
                } else {
                    assert_eq!(error["retryable"], true, "{sql}: {reply:?}");
                }
            }
            Written(rows)
        });
        let mut writer = Writer {
            acknowledged,
            stop,
            task,
        };
        writer.writes_more().await;
        writer
    }

    /// Waits for some further writes.
    pub async fn writes_more(&mut self) {
        let wanted = *self.acknowledged.borrow() + 3;
        let more = self.acknowledged.wait_for(|count| *count >= wanted);
        let more = tokio::time::timeout(Duration::from_secs(60), more).await;
        more.expect("the client can write").expect("it still runs");
    }

    /// Stops the client after some further writes.
    pub async fn stop(mut self) -> Written {
        self.writes_more().await;
        self.stop.send_replace(true);
        self.task.await.unwrap()
    }
}

impl Written {
    /// Returns the ids of the rows that differ. `rows` has an id and the text of a value in each.
    pub fn differences(&self, rows: &Value) -> Vec<u64> {
        let pair = |row: &Value| {
            let value = row[1].as_str().and_then(|text| text.parse().ok());
            (row[0].as_u64().unwrap(), value.unwrap_or(u64::MAX))
        };
        let found = BTreeMap::from_iter(rows.as_array().unwrap().iter().map(pair));
        let differs =
            |(id, values): &(&u64, &Vec<u64>)| !values.contains(found.get(id).unwrap_or(&0));
        self.0.iter().filter(differs).map(|(id, _)| *id).collect()
    }
}
