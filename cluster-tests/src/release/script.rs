//! Runs the scripts of a release. A step is a line, with the indented lines after it:
//!
//! ```text
//! USER: SQL                  runs statements over HTTP
//! USER refused: SQL          the same, but they must fail
//! USER once KEY: SQL         the same with an idempotency key
//! USER postgres: SQL         runs a query over PostgreSQL's protocol
//! USER upload BYTES: SQL     sends a file of this size, which is FILE('a')
//! USER download TABLE: SQL   downloads the file that the query returns, and checks its bytes
//! USER consume: JSON         consumes messages, and stores the lease in the table app.leases
//! USER await COUNT: JSON     repeats a consume without a group until it returns COUNT messages
//! USER lease GROUP: SQL      runs a statement, which may fail; $1 is the group's first lease
//! USER key: OTHER            creates an API key for another user, and stores it in app.kept
//! USER with OTHER: SQL       runs a statement with that key, which may fail
//! USER follow TABLE: WHERE   subscribes until `ready`, after the event that app.kept has
//! ```

use std::collections::BTreeMap;
use std::time::Duration;

use reqwest::multipart::{Form, Part};
use serde_json::{Value, json};
use tokio_postgres::{Config, NoTls, SimpleQueryMessage};

use crate::http::client_trusting;
use crate::user::{PASSWORD, payload_text};
use crate::{Cluster, ROOT_PASSWORD, Reply, User, live, wait};

/// Longest wait for messages that are due.
const DUE_MAX: Duration = Duration::from_secs(60);

/// Runs a script. Returns a paragraph for each step, with the step and its answer.
pub async fn run(cluster: &Cluster, script: &str) -> String {
    let mut users: BTreeMap<&str, User> = BTreeMap::new();
    let mut paragraphs = Vec::new();
    let script = script.replace("\n  ", " ");
    for step in script
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
    {
        let (head, text) = step
            .split_once(": ")
            .unwrap_or_else(|| panic!("no colon: {step}"));
        let words: Vec<&str> = head.split(' ').collect();
        let name = words[0];
        if !users.contains_key(name) {
            users.insert(name, User::login(cluster.api(), name, password(name)).await);
        }
        let lines = answer(cluster, &users[name], &words[1..], text).await;
        let lines: String = lines.iter().map(|line| format!("  {line}\n")).collect();
        paragraphs.push(format!("{step}\n{lines}"));
    }
    paragraphs.join("\n")
}

fn password(user: &str) -> &'static str {
    if user == "root" {
        ROOT_PASSWORD
    } else {
        PASSWORD
    }
}

async fn answer(cluster: &Cluster, user: &User, action: &[&str], text: &str) -> Vec<Value> {
    match action {
        [] | ["refused"] => {
            let reply = user.sql(text).await;
            assert_eq!(reply.status == 200, action.is_empty(), "{text}: {reply:?}");
            outcome(&reply)
        }
        ["once", key] => {
            let headers = [("Idempotency-Key", *key)];
            let reply = user.sql_on(user.api().next_url(), text, &headers).await;
            vec![json!({"index": reply.results()[0]["receipt"]["index"]})]
        }
        ["postgres"] => postgres(cluster, &user.name, text).await,
        ["upload", bytes] => {
            upload(user, bytes.parse().expect("a number of bytes"), text).await;
            Vec::new()
        }
        ["download", table] => vec![json!({"bytes": download(user, table, text).await})],
        ["consume"] => consume(user, text).await,
        ["lease", group] => {
            let query = format!("SELECT id FROM app.leases WHERE name = '{group}'");
            let cells = user.cells(&query).await;
            let lease = cells[0][0].as_str().expect("the group has had a lease");
            outcome(&user.sql(&text.replace("$1", &format!("'{lease}'"))).await)
        }
        ["await", count] => {
            let count: usize = count.parse().expect("a number of messages");
            let arrived = async || Some(consume(user, text).await).filter(|it| it.len() >= count);
            wait::until("the messages are due", DUE_MAX, arrived).await
        }
        ["key"] => {
            let created = user.create_key(text).await;
            let key = created.body["key"].as_str();
            keep(user, text, key.expect("the user can have a key")).await;
            Vec::new()
        }
        ["with", other] => {
            let key = kept(user, other).await.expect("the user has had a key");
            outcome(&user.with_token(other, &key).sql(text).await)
        }
        ["follow", table] => follow(user, table, text).await,
        _ => panic!("unknown action {action:?}"),
    }
}

/// Stores a value for a later step, which may be in another script.
async fn keep(user: &User, name: &str, value: &str) {
    let upsert = "INSERT INTO app.kept VALUES ($1, $2) ON CONFLICT (name) DO UPDATE SET value = $2";
    let stored = user.sql_params(upsert, json!([name, value])).await;
    assert_eq!(stored.status, 200, "{stored:?}");
}

async fn kept(user: &User, name: &str) -> Option<String> {
    let query = format!("SELECT value FROM app.kept WHERE name = '{name}'");
    user.cells(&query).await[0][0].as_str().map(str::to_owned)
}

/// Returns the names and rows of the events before `ready`.
async fn follow(user: &User, table: &str, condition: &str) -> Vec<Value> {
    let last_id = kept(user, table).await.unwrap_or_default();
    let path = live::path(table, &[("where", condition)]);
    let mut events = user.follow(user.api().next_url(), &path, &last_id).await;
    let mut lines = Vec::new();
    loop {
        let event = events.next().await.expect("the stream gets ready");
        if event.name == "ready" {
            keep(user, table, &event.id).await;
            return lines;
        }
        lines.push(json!([event.name, event.data["row"]]));
    }
}

/// Returns the code of an error, or the columns and rows of each result, or its number of rows.
fn outcome(reply: &Reply) -> Vec<Value> {
    if reply.status != 200 {
        return vec![json!([reply.status, reply.code()])];
    }
    let mut lines = Vec::new();
    for result in reply.results() {
        match (result["schema"].as_array(), result["rows"].as_array()) {
            (Some(columns), Some(rows)) if !columns.is_empty() => {
                let describe = |column: &Value| json!([column["name"], column["data_type"]]);
                lines.push(columns.iter().map(describe).collect());
                lines.extend_from_slice(rows);
            }
            _ => lines.push(json!({"row_count": result["row_count"]})),
        }
    }
    lines
}

async fn postgres(cluster: &Cluster, user: &str, query: &str) -> Vec<Value> {
    let address = cluster.nodes()[0].pg;
    let mut config = Config::new();
    config.host(address.ip().to_string()).port(address.port());
    config.user(user).password(password(user));
    let (client, connection) = config.connect(NoTls).await.expect("the user can log in");
    tokio::spawn(connection);
    let messages = client.simple_query(query).await;
    let messages = messages.unwrap_or_else(|error| panic!("{query}: {error:?}"));
    let rows = messages.iter().filter_map(|message| match message {
        SimpleQueryMessage::Row(row) => Some((0..row.len()).map(|at| row.get(at)).collect()),
        _ => None,
    });
    rows.collect()
}

fn content(bytes: usize) -> Vec<u8> {
    (0..=250).cycle().take(bytes).collect()
}

async fn upload(user: &User, bytes: usize, sql: &str) {
    let file = Part::bytes(content(bytes)).file_name("a.bin");
    let form = Form::new().text("sql", sql.to_owned()).part("file:a", file);
    let url = format!("{}/v1/api/sql", user.api().next_url());
    send(user, client_trusting(None).post(url).multipart(form)).await;
}

/// Returns the size of the file.
async fn download(user: &User, table: &str, query: &str) -> usize {
    let cells = user.cells(query).await;
    let cell = cells[0][0].as_str().expect("the query returns a file");
    let file: Value = serde_json::from_str(cell).expect("a file is described in JSON");
    let [sub, id] = ["sub", "id"].map(|field| file[field].as_str().expect("the field is text"));
    let (node, table) = (user.api().next_url(), table.replace('.', "/"));
    let url = format!("{node}/v1/files/{table}/{sub}/{id}");
    let bytes = send(user, client_trusting(None).get(url)).await;
    assert!(bytes == content(bytes.len()), "{query}: the bytes differ");
    bytes.len()
}

/// Sends a request, which must succeed. Returns the body of the response.
async fn send(user: &User, request: reqwest::RequestBuilder) -> bytes::Bytes {
    let response = request.bearer_auth(&user.token).send().await;
    let response = response.expect("the node responds");
    let status = response.status();
    let body = response.bytes().await.expect("the body is complete");
    assert_eq!(status, 200, "{body:?}");
    body
}

async fn consume(user: &User, request: &str) -> Vec<Value> {
    let mut request: Value = serde_json::from_str(request).expect("the request is JSON");
    request["start"] = json!("Earliest");
    request["timeout_seconds"] = json!(0);
    // Without a group, a node that lags would return only the first messages.
    let index = user.sql("SELECT 1").await.index().to_string();
    let (url, current) = (user.api().next_url(), [("Duet-Min-Index", index.as_str())]);
    let reply = user
        .post_with(url, "/v1/api/topics/consume", &request, &current)
        .await;
    if let Some(lease) = reply.body["lease_id"].as_str() {
        let insert = "INSERT INTO app.leases VALUES ($1, $2) ON CONFLICT DO NOTHING";
        let stored = user
            .sql_params(insert, json!([request["group_id"], lease]))
            .await;
        assert_eq!(stored.status, 200, "{stored:?}");
    }
    let describe = |message: &Value| {
        let fields = ["partition_id", "offset", "op", "key", "user", "deliveries"];
        let fields = fields.map(|field| &message[field]);
        match message.get("dead_letter") {
            Some(origin) => json!([fields, payload_text(message), origin]),
            None => json!([fields, payload_text(message)]),
        }
    };
    reply.messages().iter().map(describe).collect()
}
