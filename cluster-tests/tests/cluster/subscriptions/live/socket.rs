//! The messages of the WebSocket. `drivers::kalam_client` tests it with KalamDB's own client.

use std::time::Duration;

use cluster_tests::User;
use futures::{SinkExt, StreamExt};
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use tokio_tungstenite::tungstenite::{Error, Message};
use tokio_tungstenite::{MaybeTlsStream, WebSocketStream, connect_async};

use super::notes;
use crate::subscriptions::live_parents::{JOIN, organisations};

struct Socket(WebSocketStream<MaybeTlsStream<TcpStream>>);

impl Socket {
    async fn connect(url: &str, headers: &[(&'static str, &str)]) -> Result<Socket, Error> {
        let url = format!("{}/v1/ws", url.replace("http", "ws"));
        let mut request = url.into_client_request()?;
        for (name, value) in headers {
            request.headers_mut().insert(*name, value.parse().unwrap());
        }
        Ok(Socket(connect_async(request).await?.0))
    }

    async fn of(user: &User) -> Socket {
        let headers = [("Authorization", &*user.bearer())];
        let mut socket = Socket::connect(user.api().next_url(), &headers)
            .await
            .unwrap();
        assert_eq!(socket.next().await["user"], user.name);
        socket
    }

    async fn send(&mut self, message: Value) {
        self.0
            .send(Message::text(message.to_string()))
            .await
            .unwrap();
    }

    async fn subscribe(&mut self, sql: &str, options: Value) -> Value {
        let subscription = json!({"id": "s", "sql": sql, "options": options});
        self.send(json!({"type": "subscribe", "subscription": subscription}))
            .await;
        self.next().await
    }

    /// Returns the next message, or the code with which the socket is closed.
    async fn next(&mut self) -> Value {
        let next = tokio::time::timeout(Duration::from_secs(15), self.0.next()).await;
        match next.unwrap().unwrap().unwrap() {
            Message::Text(text) => serde_json::from_str(&text).unwrap(),
            Message::Close(frame) => u16::from(frame.unwrap().code).into(),
            other => panic!("{other:?}"),
        }
    }
}

fn ids(rows: &Value) -> Value {
    rows.as_array()
        .unwrap()
        .iter()
        .map(|row| row["id"].clone())
        .collect()
}

fn seq(row: &Value) -> u64 {
    row["_seq"].as_str().unwrap().parse().unwrap()
}

#[tokio::test]
async fn first_rows_come_in_batches_and_changes_resume_from_a_seq() {
    let (_cluster, root, ann) = notes(3).await;
    ann.ok("INSERT INTO app.notes VALUES (3, 'a'), (1, 'a'), (2, 'a'), (4, 'b')")
        .await;
    let sql = "SELECT * FROM app.notes WHERE chat = 'a' AND CURRENT_USER() = 'ann'";
    let mut socket = Socket::of(&ann).await;
    let ack = socket.subscribe(sql, json!({"batch_size": 2})).await;
    let first = socket.next().await;
    assert_eq!(
        ack["schema"][0],
        json!({"name": "id", "data_type": "Int", "index": 0, "flags": ["pk", "nn"]})
    );
    let control = json!({
        "batch_num": 0, "has_more": true, "status": "loading", "last_seq_id": seq(&first["rows"][1]),
    });
    assert_eq!(
        [&ack["batch_control"], &first["batch_control"]],
        [&control; 2]
    );
    assert_eq!(ids(&first["rows"]), json!([3, 1]));

    ann.ok("UPDATE app.notes SET body = 'new' WHERE id = 1")
        .await;
    socket
        .send(json!({"type": "next_batch", "subscription_id": "s"}))
        .await;
    let second = socket.next().await;
    assert_eq!(
        (ids(&second["rows"]), &second["batch_control"]["status"]),
        (json!([2]), &json!("ready"))
    );
    let update = socket.next().await;
    let (new, old) = (&update["rows"][0], &update["old_values"][0]);
    assert_eq!(
        *new,
        json!({"id": 1, "chat": "a", "body": "new", "_seq": new["_seq"]})
    );
    assert_eq!(
        *old,
        json!({"id": 1, "body": null, "_seq": first["rows"][1]["_seq"]})
    );
    assert!(seq(new) > seq(&second["rows"][0]));

    socket
        .send(json!({"type": "unsubscribe", "subscription_id": "s"}))
        .await;
    ann.ok("INSERT INTO app.notes VALUES (5, 'a'); UPDATE app.notes SET chat = 'b' WHERE id = 3")
        .await;
    let mut socket = Socket::of(&ann).await;
    socket.subscribe(sql, json!({"from": seq(new)})).await;
    let (inserted, deleted) = (socket.next().await, socket.next().await);
    assert_eq!(ids(&inserted["rows"]), json!([5]));
    assert_eq!(
        (&deleted["change_type"], ids(&deleted["old_values"])),
        (&json!("delete"), json!([3]))
    );
    assert!(seq(&deleted["old_values"][0]) > seq(&inserted["rows"][0]));

    // This position is older than the change log.
    socket
        .subscribe(sql, json!({"from": first["rows"][1]["_seq"]}))
        .await;
    assert_eq!(ids(&socket.next().await["rows"]), json!([2]));

    let mut socket = Socket::of(&ann).await;
    socket.subscribe(sql, json!({"last_rows": 2})).await;
    assert_eq!(ids(&socket.next().await["rows"]), json!([1, 5]));
    root.ok("ALTER TABLE app.notes ADD COLUMN price NUMERIC")
        .await;
    assert_eq!(socket.next().await["code"], "CURSOR_EXPIRED");
    let expired = socket.subscribe(sql, json!({"from": seq(new)})).await;
    assert_eq!(expired["code"], "CURSOR_EXPIRED");
    // Although all rows are older than the table's definition, the last one can be resumed from.
    socket.subscribe(sql, json!({})).await;
    let last = seq(&socket.next().await["rows"][2]);
    socket.subscribe(sql, json!({"from": last})).await;
    assert_eq!(socket.next().await["rows"], json!([]));

    let ack = socket
        .subscribe("SELECT body FROM app.notes", Value::Null)
        .await;
    assert_eq!(ack["batch_control"]["status"], "ready");
    root.ok("INSERT INTO app.notes VALUES (6, 'a', 'of root')")
        .await;
    ann.ok("INSERT INTO app.notes VALUES (6, 'a', 'of ann')")
        .await;
    let row = socket.next().await["rows"][0].take();
    assert_eq!(row, json!({"body": "of ann", "_seq": row["_seq"]}));
}

#[tokio::test]
async fn logins_bad_requests_and_the_end_of_a_socket() {
    let (mut cluster, root, ann) = notes(1).await;
    root.ok("CREATE TABLE app.pay (id INT PRIMARY KEY) WITH (ACCESS_LEVEL = 'PRIVATE')")
        .await;
    let url = &cluster.urls()[0];
    let foreign = Socket::connect(url, &[("Origin", "https://other.example")]).await;
    assert!(matches!(foreign, Err(Error::Http(response)) if response.status() == 403));
    let mut silent = Socket::connect(url, &[]).await.unwrap();
    let mut wrong = Socket::connect(url, &[("Authorization", "Bearer x")])
        .await
        .unwrap();
    let offered = format!("kalamdb.jwt.{}", ann.token);
    let mut browser = Socket::connect(url, &[("Sec-WebSocket-Protocol", &offered)])
        .await
        .unwrap();
    assert_eq!(browser.next().await["role"], "user");

    let mut socket = Socket::connect(url, &[]).await.unwrap();
    let early = socket.subscribe("SELECT * FROM app.notes", json!({})).await;
    assert_eq!(early["code"], "AUTH_REQUIRED");
    socket
        .send(json!({"type": "authenticate", "method": "jwt", "token": root.token}))
        .await;
    assert_eq!(socket.next().await["protocol"]["serialization"], "json");
    for (sql, options, code) in [
        ("SELECT * FROM app.none", json!({}), "NOT_FOUND"),
        ("SELECT * FROM app.pay", json!({}), "UNAUTHORIZED"),
        (
            "SELECT * FROM app.notes ORDER BY id",
            json!({}),
            "INVALID_SQL",
        ),
        ("SELECT * FROM app.notes, app.pay", json!({}), "INVALID_SQL"),
        ("SELECT _seq FROM app.notes", json!({}), "INVALID_SQL"),
        ("DELETE FROM app.notes", json!({}), "INVALID_SQL"),
        (
            "SELECT * FROM app.notes",
            json!({"last_rows": 1_001}),
            "UNSUPPORTED",
        ),
        (
            "SELECT * FROM app.notes",
            json!({"from": "x"}),
            "UNSUPPORTED",
        ),
        (
            "SELECT * FROM app.notes",
            json!({"from": i64::MAX}),
            "CURSOR_EXPIRED",
        ),
    ] {
        let error = browser.subscribe(sql, options).await;
        assert_eq!(
            (&error["subscription_id"], &error["code"]),
            (&json!("s"), &json!(code)),
            "{sql}"
        );
    }
    browser.0.send(Message::binary(vec![1])).await.unwrap();
    assert_eq!(browser.next().await["code"], "UNSUPPORTED_DATA");
    browser
        .send(json!({"type": "ping", "more": "x".repeat(1 << 20)}))
        .await;
    assert_eq!(browser.next().await["code"], "MESSAGE_TOO_LARGE");
    browser
        .subscribe("SELECT * FROM app.notes", Value::Null)
        .await;
    root.ok("DROP USER ann").await;
    for socket in [&mut browser, &mut wrong, &mut silent] {
        assert_eq!(socket.next().await["type"], "auth_error");
        assert_eq!(socket.next().await, 1008);
    }
    let mut garbled = Socket::of(&root).await;
    garbled.send(json!({"type": "none"})).await;
    assert_eq!(garbled.next().await, 1011);
    assert!(cluster.nodes_mut()[0].terminate().await.success());
    assert_eq!(socket.next().await, 1001);
}

#[tokio::test]
async fn nologin_closes_a_socket_without_subscriptions() {
    let (_cluster, root, ann) = notes(1).await;
    let mut socket = Socket::of(&ann).await;
    root.ok("ALTER USER ann NOLOGIN").await;
    assert_eq!(socket.next().await["type"], "auth_error");
    assert_eq!(socket.next().await, 1008);
}

#[tokio::test]
async fn with_an_allow_list_a_condition_only_compares_columns_with_values() {
    let cluster = cluster_tests::Cluster::start(1).await;
    let root = cluster.root().await;
    root.ok(
        "CREATE NAMESPACE app; CREATE USER TABLE app.t (id INT PRIMARY KEY, a TEXT);
         ALTER SYSTEM SET user_statements = 'listed'",
    )
    .await;
    let ann = root.create("ann", "user").await;
    for (condition, is_refused) in [
        (
            "id IN (1, -2) OR NOT (a = current_user AND a IS NULL)",
            false,
        ),
        ("a = repeat('a', 9)", true),
        ("a ~ 'a'", true),
    ] {
        let sql = format!("SELECT * FROM app.t WHERE {condition}");
        let reply = Socket::of(&ann).await.subscribe(&sql, json!({})).await;
        assert_eq!(reply["type"] == "error", is_refused, "{reply}");
    }
}

#[tokio::test]
async fn newly_admitted_rows_come_in_one_message_or_end_the_subscription() {
    let (_cluster, root, ann) = organisations().await;
    let (mut socket, sql) = (Socket::of(&ann).await, "SELECT * FROM org.tasks");
    socket.subscribe(sql, json!({})).await;
    let first = socket.next().await;
    assert_eq!(ids(&first["rows"]), json!([1]));
    root.ok(JOIN).await;
    let added = socket.next().await;
    assert_eq!(ids(&added["rows"]), json!([2, 3, 4]));
    socket
        .subscribe(sql, json!({"from": seq(&added["rows"][2])}))
        .await;
    assert_eq!(socket.next().await["rows"], json!([]));
    root.ok(
        "INSERT INTO org.tasks SELECT n, 3, 0 FROM generate_series(101, 400) n;
             INSERT INTO org.projects VALUES (3, 1)",
    )
    .await;
    assert_eq!(socket.next().await["code"], "CURSOR_EXPIRED");

    root.ok("DELETE FROM org.tasks WHERE id > 1").await;
    let resumed = socket
        .subscribe(sql, json!({"from": seq(&first["rows"][0])}))
        .await;
    assert_eq!(resumed["code"], "CURSOR_EXPIRED");
}
