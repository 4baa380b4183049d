//! Errors and retries of the client when nodes are down, refuse a request or do not respond. A
//! scripted server plays the nodes.

#![expect(clippy::unwrap_used, reason = "a panic fails the test, as intended")]

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use client::api::SqlRequest;
use client::api::topics::{AckRequest, ExtendRequest, NackRequest};
use client::{Client, Consumer, ConsumerOptions, Error, RequestOptions, UnknownCause};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use types::ErrorCode;

/// The scripted server's reaction to one request.
#[derive(Clone)]
enum Reply {
    Json(u16, String),
    /// Reads the request, then closes the connection.
    Hangup,
    /// Redirects to this location.
    Redirect(String),
}

struct FakeNode {
    url: String,
    seen: Arc<Mutex<Vec<String>>>,
}

impl FakeNode {
    async fn start(replies: impl IntoIterator<Item = Reply>) -> FakeNode {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let seen = Arc::new(Mutex::new(Vec::new()));
        let mut replies: VecDeque<Reply> = replies.into_iter().collect();
        let log = Arc::clone(&seen);
        tokio::spawn(async move {
            while let Ok((mut socket, _)) = listener.accept().await {
                // One request per connection keeps the script in step with the requests.
                let request = read_request(&mut socket).await;
                log.lock().unwrap().push(request);
                match replies.pop_front() {
                    Some(Reply::Json(status, body)) => answer(&mut socket, status, &body).await,
                    Some(Reply::Hangup) => drop(socket),
                    Some(Reply::Redirect(to)) => {
                        let head = format!("HTTP/1.1 308 x\r\nlocation: {to}\r\n");
                        let text = head + "content-length: 0\r\nconnection: close\r\n\r\n";
                        socket.write_all(text.as_bytes()).await.unwrap();
                    }
                    None => answer(&mut socket, 418, "{}").await,
                }
            }
        });
        FakeNode { url, seen }
    }

    fn requests(&self) -> Vec<String> {
        self.seen.lock().unwrap().clone()
    }
}

async fn read_request(socket: &mut TcpStream) -> String {
    let mut bytes = Vec::new();
    let mut chunk = [0; 4096];
    loop {
        let read = socket.read(&mut chunk).await.unwrap();
        bytes.extend_from_slice(&chunk[..read]);
        let text = String::from_utf8_lossy(&bytes).into_owned();
        let Some((head, body)) = text.split_once("\r\n\r\n") else {
            continue;
        };
        let length: usize = head
            .lines()
            .find_map(|line| {
                line.to_ascii_lowercase()
                    .strip_prefix("content-length: ")?
                    .parse()
                    .ok()
            })
            .unwrap_or(0);
        if read == 0 || body.len() >= length {
            return text;
        }
    }
}

async fn answer(socket: &mut TcpStream, status: u16, body: &str) {
    let text = format!(
        "HTTP/1.1 {status} x\r\ncontent-length: {}\r\nconnection: close\r\nduet-index: 7\r\n\
         duet-node: 2\r\n\r\n{body}",
        body.len()
    );
    socket.write_all(text.as_bytes()).await.unwrap();
    socket.shutdown().await.unwrap();
}

fn success() -> Reply {
    Reply::Json(
        200,
        r#"{"status":"success","results":[{"row_count":1}],"took":1}"#.into(),
    )
}

fn refusal(status: u16, code: &str, retryable: bool, maybe_applied: bool) -> Reply {
    let error = format!(
        concat!(
            r#"{{"code":"{}","message":"m","#,
            r#""retryable":{},"maybe_applied":{}}}"#
        ),
        code, retryable, maybe_applied
    );
    Reply::Json(
        status,
        format!(r#"{{"status":"error","results":[],"took":1,"error":{error}}}"#),
    )
}

fn login(token: &str) -> Reply {
    Reply::Json(
        200,
        format!(
            concat!(
                r#"{{"user":{{"id":"u","role":"user","email":null,"created_at":"t","#,
                r#""updated_at":"t"}},"admin_ui_access":false,"expires_at":"t","#,
                r#""access_token":"{}"}}"#
            ),
            token
        ),
    )
}

/// Returns a URL at which no server listens.
async fn nobody() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    format!("http://{}", listener.local_addr().unwrap())
}

fn client(urls: &[&str]) -> Client {
    let builder = Client::builder()
        .urls(urls.iter().copied())
        .token("t")
        .rounds(2);
    builder
        .request_timeout(Duration::from_secs(5))
        .build()
        .unwrap()
}

#[tokio::test]
async fn a_stopped_node_is_skipped() {
    let node = FakeNode::start([success(), success()]).await;
    let duet = client(&[&nobody().await, &node.url]);
    let answer = duet.sql("INSERT").await.unwrap();
    assert_eq!(
        (answer.index, answer.node, answer.url.as_str()),
        (Some(7), Some(2), &*node.url)
    );
    duet.sql("INSERT").await.unwrap();
    assert_eq!(node.requests().len(), 2);
}

#[tokio::test]
async fn without_any_node_a_request_has_no_effect() {
    let duet = client(&[&nobody().await, &nobody().await]);
    let error = duet.sql("INSERT").await.unwrap_err();
    let Error::Unreachable { tried } = &error else {
        panic!("{error:?}")
    };
    assert_eq!(tried.len(), 2, "{tried:?}");
    assert!(!error.maybe_applied());
}

#[tokio::test]
async fn the_error_for_a_redirect_names_its_target_in_plain_text() {
    let other = FakeNode::start([success()]).await;
    let with_user = |user: &str| other.url.replace("//", &format!("//{user}@"));
    for (location, target) in [
        (with_user("ann:secret"), with_user("ann") + "/"),
        (
            "/new/\u{9b}2J\u{202e}".to_owned(),
            "OWN/new/%C2%9B2J%E2%80%AE".to_owned(),
        ),
        (
            "http://[\u{9b}2J".to_owned(),
            r"http://[\u{9b}2J".to_owned(),
        ),
    ] {
        let proxy = FakeNode::start([Reply::Redirect(location)]).await;
        let error = client(&[&proxy.url]).sql("INSERT").await.unwrap_err();
        let said = error
            .to_string()
            .replace(&format!("{}/", proxy.url), "OWN/");
        let expected = format!("HTTP 308: the server redirects to {target} ");
        assert!(said.contains(&expected), "{said}");
    }
    assert_eq!(other.requests(), [""; 0]);
}

#[tokio::test]
async fn a_write_with_a_lost_response_is_not_retried() {
    let first = FakeNode::start([Reply::Hangup]).await;
    let second = FakeNode::start([success()]).await;
    let error = client(&[&first.url, &second.url])
        .sql("INSERT")
        .await
        .unwrap_err();
    assert!(
        matches!(&error, Error::Unknown(UnknownCause::Connection { .. })),
        "{error:?}"
    );
    assert!(error.maybe_applied());
    assert_eq!((first.requests().len(), second.requests().len()), (1, 0));
}

#[tokio::test]
async fn a_read_with_a_lost_response_is_retried() {
    let first = FakeNode::start([Reply::Hangup]).await;
    let second = FakeNode::start([success()]).await;
    client(&[&first.url, &second.url])
        .query("SELECT 1")
        .await
        .unwrap();
    assert_eq!((first.requests().len(), second.requests().len()), (1, 1));
}

#[tokio::test]
async fn a_retry_has_the_same_idempotency_key() {
    let first = FakeNode::start([Reply::Hangup]).await;
    let second = FakeNode::start([success()]).await;
    let duet = client(&[&first.url, &second.url]);
    let options = RequestOptions::idempotent("key-1");
    duet.execute(&SqlRequest::new("INSERT"), &options)
        .await
        .unwrap();
    for node in [&first, &second] {
        assert!(
            node.requests()[0]
                .to_lowercase()
                .contains("idempotency-key: key-1\r\n")
        );
    }
}

#[tokio::test]
async fn a_write_that_had_no_effect_is_retried() {
    let first = FakeNode::start([refusal(503, "CLUSTER_UNAVAILABLE", true, false)]).await;
    let second = FakeNode::start([success()]).await;
    client(&[&first.url, &second.url])
        .sql("INSERT")
        .await
        .unwrap();
    assert_eq!((first.requests().len(), second.requests().len()), (1, 1));
}

#[tokio::test]
async fn a_write_that_may_have_taken_effect_is_not_retried() {
    let first = FakeNode::start([refusal(504, "DEADLINE_EXCEEDED", true, true)]).await;
    let second = FakeNode::start([success()]).await;
    let error = client(&[&first.url, &second.url])
        .sql("INSERT")
        .await
        .unwrap_err();
    assert!(error.maybe_applied());
    assert_eq!(error.code(), Some(ErrorCode::DeadlineExceeded));
    assert_eq!(second.requests().len(), 0);
}

#[tokio::test]
async fn the_outcome_stays_unknown_if_a_retry_is_refused() {
    let node = FakeNode::start([Reply::Hangup, refusal(503, "OVERLOADED", true, false)]).await;
    let duet = client(&[&node.url]);
    let options = RequestOptions::idempotent("key-1");
    let error = duet
        .execute(&SqlRequest::new("INSERT"), &options)
        .await
        .unwrap_err();
    // The refusal says only that the last attempt had no effect.
    assert!(error.maybe_applied(), "{error:?}");
    assert_eq!(node.requests().len(), 2);
}

#[tokio::test]
async fn refused_credentials_say_nothing_about_earlier_attempts() {
    let refusals = [
        refusal(403, "PERMISSION_DENIED", false, false),
        refusal(401, "TOKEN_EXPIRED", false, false),
    ];
    for refusal in refusals {
        let node = FakeNode::start([Reply::Hangup, refusal]).await;
        let options = RequestOptions::idempotent("key-1");
        let error = client(&[&node.url])
            .execute(&SqlRequest::new("INSERT"), &options)
            .await
            .unwrap_err();
        assert!(error.maybe_applied(), "{error:?}");
    }
}

#[tokio::test]
async fn a_write_that_follows_a_failed_login_had_no_effect() {
    let node = FakeNode::start([Reply::Hangup, Reply::Hangup]).await;
    let builder = Client::builder().url(&node.url).credentials("u", "p");
    let duet = builder.rounds(2).build().unwrap();
    let error = duet.sql("INSERT").await.unwrap_err();
    assert!(matches!(&error, Error::Unreachable { .. }), "{error:?}");
}

#[tokio::test]
async fn a_refusal_is_final() {
    let node = FakeNode::start([refusal(400, "UNIQUE_VIOLATION", false, false)]).await;
    let error = client(&[&node.url]).sql("INSERT").await.unwrap_err();
    assert!(matches!(&error, Error::Refused(_)), "{error:?}");
    assert_eq!(error.code(), Some(ErrorCode::UniqueViolation));
    assert_eq!(node.requests().len(), 1);
}

#[tokio::test]
async fn a_write_with_an_invalid_response_has_an_unknown_outcome() {
    let node = FakeNode::start([Reply::Json(200, "<html>".into())]).await;
    let error = client(&[&node.url]).sql("INSERT").await.unwrap_err();
    assert!(
        matches!(&error, Error::Unknown(UnknownCause::Unreadable { .. })),
        "{error:?}"
    );
}

#[tokio::test]
async fn the_client_logs_in_again_when_the_token_has_expired() {
    let node = FakeNode::start([
        login("one"),
        refusal(401, "TOKEN_EXPIRED", false, false),
        login("two"),
        success(),
    ])
    .await;
    let builder = Client::builder().url(&node.url).credentials("u", "p");
    builder.build().unwrap().sql("INSERT").await.unwrap();
    let requests = node.requests();
    let bearer = |text: &String| {
        let lower = text.to_lowercase();
        lower
            .lines()
            .find_map(|line| line.strip_prefix("authorization: ").map(str::to_owned))
    };
    let bearers: Vec<_> = requests.iter().map(bearer).collect();
    let expected = [None, Some("bearer one"), None, Some("bearer two")];
    assert_eq!(bearers, expected.map(|text| text.map(str::to_owned)));
}

#[tokio::test]
async fn missing_credentials_are_reported_before_sending() {
    let node = FakeNode::start([]).await;
    let error = Client::builder()
        .url(&node.url)
        .build()
        .unwrap()
        .sql("X")
        .await
        .unwrap_err();
    assert!(matches!(error, Error::Configuration(_)));
    assert_eq!(node.requests().len(), 0);
}

#[tokio::test]
async fn the_deadline_applies_to_a_node_that_does_not_respond() {
    // The kernel accepts the connections, but no program reads from them.
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let options = RequestOptions::default().timeout(Duration::from_millis(100));
    let duet = client(&[&url]);
    let error = duet
        .execute(&SqlRequest::new("INSERT"), &options)
        .await
        .unwrap_err();
    assert!(error.maybe_applied(), "{error:?}");
}

#[tokio::test]
async fn acks_are_retried_with_the_same_idempotency_key() {
    let done = || Reply::Json(200, r#"{"success":true}"#.into());
    let script = [
        Reply::Hangup,
        done(),
        Reply::Hangup,
        done(),
        Reply::Hangup,
        done(),
    ];
    let node = FakeNode::start(script).await;
    let client = client(&[&node.url]);
    client.ack(&AckRequest::default()).await.unwrap();
    client.nack(&NackRequest::default()).await.unwrap();
    client.extend(&ExtendRequest::default()).await.unwrap();
    let keys: Vec<String> = node
        .requests()
        .iter()
        .map(|request| {
            let key = request
                .lines()
                .find_map(|line| line.strip_prefix("idempotency-key: "));
            key.expect("a key").to_owned()
        })
        .collect();
    assert_eq!(keys.len(), 6);
    for pair in keys.chunks(2) {
        assert_eq!(pair[0], pair[1], "a retry has the same key");
    }
    assert_ne!(keys[0], keys[2], "another request has another key");
    assert_ne!(keys[2], keys[4]);
}

/// Returns the URL of a node that hangs until the listener is used.
async fn hung() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    (listener, url)
}

#[tokio::test]
async fn a_write_without_a_key_ends_at_a_hung_node_and_is_not_repeated() {
    let (_listener, url) = hung().await;
    let other = FakeNode::start([success(), success()]).await;
    let duet = client(&[&url, &other.url]);
    let options = RequestOptions::default().timeout(Duration::from_secs(60));
    let written = duet.execute(&SqlRequest::new("INSERT"), &options).await;
    let error = written.unwrap_err();
    assert!(error.maybe_applied(), "{error}");
    assert!(error.to_string().contains("the node hangs"), "{error}");
    assert_eq!(duet.query("SELECT 1").await.unwrap().url, other.url);
    let requests = other.requests();
    assert_eq!(requests.len(), 2, "{requests:?}");
    assert!(requests[0].starts_with("GET /v1/api/healthcheck"));
    assert!(!requests[0].contains("authorization"));
}

#[tokio::test]
async fn a_node_that_shuts_down_can_complete_a_slow_write() {
    let (listener, url) = hung().await;
    let other = FakeNode::start([success()]).await;
    let node = async move {
        let (mut socket, _) = listener.accept().await.unwrap();
        drop(listener);
        read_request(&mut socket).await;
        // sleep: the write takes longer than the client needs to leave a hung node
        tokio::time::sleep(Duration::from_millis(4_500)).await;
        let body = r#"{"status":"success","results":[],"took":1}"#;
        answer(&mut socket, 200, body).await;
    };
    let duet = client(&[&url, &other.url]);
    let options = RequestOptions::default().timeout(Duration::from_secs(60));
    let insert = SqlRequest::new("INSERT");
    let ((), written) = tokio::join!(node, duet.execute(&insert, &options));
    assert_eq!(written.unwrap().url, url);
}

#[tokio::test]
async fn a_login_at_a_hung_node_leaves_time_for_its_request() {
    let (_listener, url) = hung().await;
    let other = FakeNode::start([success(), login("one"), success()]).await;
    let builder = Client::builder().urls([&url, &other.url]);
    let duet = builder.credentials("u", "p").build().unwrap();
    let options = RequestOptions::default().timeout(Duration::from_secs(2));
    let insert = SqlRequest::new("INSERT");
    duet.execute(&insert, &options).await.unwrap();
    let request = other.requests().remove(2);
    let mut lines = request.lines();
    let left = lines.find_map(|line| line.strip_prefix("duet-timeout-ms: "));
    assert_eq!(left, Some("2000"));
}

#[tokio::test]
async fn a_download_begins_again_if_its_node_hangs() {
    let (listener, url) = hung().await;
    let other = FakeNode::start([success(), Reply::Json(200, "complete".into())]).await;
    let node = async {
        let (mut socket, _) = listener.accept().await.unwrap();
        read_request(&mut socket).await;
        let response = b"HTTP/1.1 200 OK\r\ncontent-length: 8\r\n\r\nhalf";
        socket.write_all(response).await.unwrap();
        socket
    };
    let file = r#"{"id":"1","sub":"2","name":"a","size":8,"mime":"a/b","sha256":""}"#;
    let (duet, file) = (
        client(&[&url, &other.url]),
        serde_json::from_str(file).unwrap(),
    );
    let download = duet.download("a", "b", &file, None);
    let download = tokio::time::timeout(Duration::from_secs(30), download);
    let (_open, content) = tokio::join!(node, download);
    assert_eq!(content.unwrap().unwrap(), b"complete");
}

#[tokio::test]
async fn a_consumer_abandons_the_claims_of_lost_responses() {
    let empty = || Reply::Json(200, r#"{"messages": []}"#.into());
    let node = FakeNode::start([Reply::Hangup, empty(), empty()]).await;
    let consumer = Consumer::new(client(&[&node.url]), "t", "g", ConsumerOptions::default());
    consumer.next_batch().await.unwrap();
    consumer.next_batch().await.unwrap();
    let body = |request: &String| request.split_once("\r\n\r\n").unwrap().1.parse().unwrap();
    let bodies: Vec<Value> = node.requests().iter().map(body).collect();
    assert_ne!(bodies[0]["claim_id"], bodies[1]["claim_id"]);
    assert_eq!(
        bodies[1]["abandoned_claims"],
        json!([bodies[0]["claim_id"]])
    );
    assert_eq!(bodies[2]["abandoned_claims"], Value::Null);
}

#[tokio::test]
async fn a_lost_result_and_a_rollback_are_told_apart() {
    let tags = ["DONE", "ROLLBACK", "COMMIT"];
    let result = |tag| json!({"row_count": 0, "tag": tag, "result_lost": tag == "DONE"});
    let reply = |tag| json!({"status": "success", "results": [result(tag)]});
    let node = FakeNode::start(tags.map(|tag| Reply::Json(200, reply(tag).to_string()))).await;
    let duet = client(&[&node.url]);
    for expected in [(true, false), (false, true), (false, false)] {
        let answer = duet.sql("COMMIT").await.unwrap();
        assert_eq!((answer.is_result_lost(), answer.is_rolled_back()), expected);
    }
}

#[tokio::test]
async fn an_unknown_code_is_kept_and_follows_its_flags() {
    let refusal = |retryable| {
        let error = json!({"code": "NEW", "reason": "WHY", "message": "m", "retryable": retryable});
        Reply::Json(409, json!({"status": "error", "error": error}).to_string())
    };
    let node = FakeNode::start([refusal(true), refusal(false)]).await;
    let error = client(&[&node.url]).sql("DELETE FROM t").await.unwrap_err();
    assert_eq!((error.code(), error.maybe_applied()), (None, false));
    let received = error.received().unwrap();
    assert_eq!(
        (&*received.code, received.reason.as_deref()),
        ("NEW", Some("WHY"))
    );
    assert_eq!(node.requests().len(), 2);
}
