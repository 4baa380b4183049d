//! The `traceparent` of a write stays with its messages. All writes go to a follower.

use std::time::Duration;

use cluster_tests::{Cluster, User, wait};
use reqwest::Method;
use serde_json::{Value, json};

use crate::postgres::clients;
use crate::transactions::open_transactions::Open;

const SCHEMA: &str = "
    CREATE NAMESPACE app;
    CREATE TABLE app.t (id INT PRIMARY KEY, attachment FILE);
    CREATE TABLE app.children (id INT PRIMARY KEY, parent INT REFERENCES app.t ON DELETE CASCADE);
    CREATE TABLE app.later (id INT PRIMARY KEY, due TIMESTAMPTZ);
    CREATE TOPIC app.out;
    CREATE TOPIC app.dead;
    ALTER TOPIC app.out ADD SOURCE app.t ON INSERT;
    ALTER TOPIC app.out ADD SOURCE app.children ON DELETE;
    ALTER TOPIC app.out ADD SOURCE app.later ON INSERT DELIVER AT (due);
    ALTER TOPIC app.out ADD SOURCE app.later ON UPDATE DELIVER AT (due);
    CREATE CONSUMER GROUP 'g' ON app.out WITH (dead_letter = 'app.dead', max_deliveries = 1)";

struct App {
    cluster: Cluster,
    root: User,
    leader: usize,
    follower: usize,
}

impl App {
    async fn start() -> App {
        let mut cluster = Cluster::start(3).await;
        let leader = cluster.leader().await;
        let root = cluster.root().await;
        root.ok(SCHEMA).await;
        App {
            cluster,
            root,
            leader,
            follower: (leader + 1) % 3,
        }
    }

    fn url(&self, node: usize) -> &str {
        &self.root.api().urls()[node]
    }

    /// Runs statements with this `traceparent` and further headers.
    async fn write(&self, sql: &str, traceparent: &str, more: &[(&str, &str)]) {
        let mut headers = vec![("traceparent", traceparent)];
        headers.extend_from_slice(more);
        let url = self.url(self.follower);
        let reply = self.root.sql_on(url, sql, &headers).await;
        assert_eq!(reply.status, 200, "{sql}: {reply:?}");
    }

    /// Returns the `traceparent` of each message of a topic, or null where it has none.
    async fn traces(&self, topic: &str) -> Vec<Value> {
        let url = self.url(self.leader);
        let messages = self.root.all_messages(url, topic, 0, &[]).await;
        let trace = |message: &Value| message["traceparent"].clone();
        messages.iter().map(trace).collect()
    }
}

/// Returns a valid `traceparent` for a number above 0.
fn parent(number: u8) -> String {
    format!("00-{number:032x}-b7ad6b7169203331-01")
}

/// Returns the result of [`App::traces`] for these numbers. 0 stands for no trace.
fn parents(numbers: &[u8]) -> Vec<Value> {
    let trace = |number: &u8| json!((*number > 0).then(|| parent(*number)));
    numbers.iter().map(trace).collect()
}

fn insert(id: u8) -> String {
    format!("INSERT INTO app.t (id) VALUES ({id})")
}

#[tokio::test]
async fn each_message_has_the_trace_of_its_request() {
    let app = App::start().await;
    // A repetition is the same request, whatever its trace is.
    let key = [("Idempotency-Key", "k")];
    app.write(&insert(1), &parent(1), &key).await;
    app.write(&insert(1), &parent(99), &key).await;

    let publish = "PUBLISH INTO app.out (payload) VALUES ('{}')";
    app.write(publish, &parent(2), &[]).await;
    let cascade = "INSERT INTO app.children VALUES (1, 1); DELETE FROM app.t WHERE id = 1";
    app.write(cascade, &parent(3), &[]).await;

    let open = Open::begin(&app.root).await;
    let inside = [("Duet-Transaction", open.id.as_str())];
    app.write(&insert(4), &parent(4), &inside).await;
    assert_eq!(open.sql(&insert(5)).await.status, 200);
    app.write(&insert(6), &parent(6), &inside).await;
    app.write("COMMIT", &parent(99), &inside).await;

    let form = "--b\r\nContent-Disposition: form-data; name=\"sql\"\r\n\r\n\
                INSERT INTO app.t VALUES (7, FILE('f'))\r\n\
                --b\r\nContent-Disposition: form-data; name=\"file:f\"; filename=\"a.txt\"\r\n\
                Content-Type: text/plain\r\n\r\ntext\r\n--b--\r\n";
    let (bearer, traceparent) = (app.root.bearer(), parent(7));
    let headers = [
        ("Authorization", bearer.as_str()),
        ("Content-Type", "multipart/form-data; boundary=b"),
        ("traceparent", traceparent.as_str()),
    ];
    let (api, url) = (app.root.api(), app.url(app.follower));
    let body = Some(form.as_bytes().to_vec());
    let sent = api.send(Method::POST, url, "/v1/api/sql", body, &headers);
    let reply = sent.await.unwrap();
    assert_eq!(reply.status, 200, "{reply:?}");

    app.write(&insert(8), &parent(8).to_uppercase(), &[]).await;
    let repeated = [("traceparent", traceparent.as_str())];
    app.write(&insert(9), &parent(9), &repeated).await;
    let joined = format!("{}, {traceparent}", parent(10));
    app.write(&insert(10), &joined, &[]).await;
    let expected = parents(&[1, 2, 3, 4, 0, 6, 7, 0, 9, 10]);
    assert_eq!(app.traces("app.out").await, expected);

    let path = "/v1/api/topics/app.out/stream?partition=0&from=0";
    let mut events = api.events(url, path, &headers[..1]).await;
    assert_eq!(events.next().await.unwrap().data["traceparent"], parent(1));
}

#[tokio::test]
async fn a_dead_letter_and_its_redrive_keep_the_trace() {
    let app = App::start().await;
    app.write(&insert(1), &parent(1), &[]).await;
    let claim = json!({"topic_id": "app.out", "group_id": "g", "timeout_seconds": 20});
    let first = app.root.consume(claim.clone()).await;
    assert_eq!(first.messages()[0]["traceparent"], parent(1));
    let nack = json!({"topic_id": "app.out", "group_id": "g", "lease_id": first.lease()});
    let released = app.root.post("/v1/api/topics/nack", &nack).await;
    assert_eq!(released.status, 200, "{released:?}");
    assert_eq!(app.traces("app.dead").await, parents(&[1]));

    app.write("REDRIVE app.dead", &parent(2), &[]).await;
    let second = app.root.consume(claim).await;
    assert_eq!(second.messages()[0]["traceparent"], parent(1));
}

#[tokio::test]
async fn a_scheduled_message_has_the_trace_that_has_set_its_time() {
    let app = App::start().await;
    let rows = "INSERT INTO app.later VALUES
        (1, now() + interval '1 ms'), (2, now() + interval '1 day')";
    app.write(rows, &parent(1), &[]).await;
    let update = "UPDATE app.later SET due = now() + interval '1 ms' WHERE id = 2";
    app.write(update, &parent(2), &[]).await;
    let both = async || Some(app.traces("app.out").await).filter(|traces| traces.len() == 2);
    let mut traces = wait::until("both messages are due", Duration::from_secs(60), both).await;
    // A message that is overdue at its commit can be appended after a later one.
    traces.sort_by_key(Value::to_string);
    assert_eq!(traces, parents(&[1, 2]));
}

#[tokio::test]
async fn a_postgresql_client_sends_its_trace_in_a_comment() {
    let app = App::start().await;
    let client = clients::root(&app.cluster, app.follower).await;
    let comment = |number: u8| format!("/*db_driver='x',traceparent='{}'*/", parent(number));
    for text in [
        format!("{} {};", insert(1), comment(1)),
        format!("{}; {}; {}", insert(2), insert(3), comment(2)),
        insert(4),
        format!("{} -- {}", insert(5), comment(5)),
    ] {
        client.batch_execute(&text).await.unwrap();
    }
    // Only the first execution of a prepared statement belongs to the trace in its text.
    let text = format!("INSERT INTO app.t (id) VALUES ($1) {}", comment(6));
    let prepared = client.prepare(&text).await.unwrap();
    for id in [6_i32, 7] {
        client.execute(&prepared, &[&id]).await.unwrap();
    }
    let expected = parents(&[1, 2, 2, 0, 0, 6, 0]);
    assert_eq!(app.traces("app.out").await, expected);
}
