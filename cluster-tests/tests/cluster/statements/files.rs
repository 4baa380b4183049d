//! Rows can contain files. They are uploaded with the row, and every node serves them.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::time::Duration;

use client::{FileReference, RequestOptions, Upload};
use cluster_tests::http::client_trusting;
use cluster_tests::user::payload;
use cluster_tests::{Cluster, Reply, User, chunks, wait};
use reqwest::Method;
use reqwest::header::HeaderMap;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::support::own::Own;

pub const BOUNDARY: &str = "the-next-part";
/// Files of this size are stored in several parts.
const LARGE: usize = 9 * 1024 * 1024 + 5;
const HELLO_SHA256: &str = "2cf24dba5fb0a30e26e83b2ac5b9e29e1b161e5c1fa7425e73043362938b9824";
/// Longest time until a node has copied or removed files, on a busy machine with a debug build.
const SETTLE_MAX: Duration = Duration::from_secs(120);

/// Returns the content of a test file. Files of different lengths have different content.
pub fn content(length: usize) -> Vec<u8> {
    let pattern: Vec<u8> = (0..=250).collect();
    let mut content = pattern.repeat(length / pattern.len() + 1);
    content.truncate(length);
    content
}

/// Returns the body of a multipart form with a statement and its files.
pub fn form(statement: &str, files: &[(&str, &[u8])]) -> Vec<u8> {
    let mut form = format!(
        "--{BOUNDARY}\r\nContent-Disposition: form-data; name=\"sql\"\r\n\r\n{statement}\r\n"
    )
    .into_bytes();
    for (name, content) in files {
        let head = format!(
            "--{BOUNDARY}\r\nContent-Disposition: form-data; name=\"file:{name}\"; \
             filename=\"{name}.png\"\r\nContent-Type: image/png\r\n\r\n"
        );
        form.extend(head.into_bytes());
        form.extend_from_slice(content);
        form.extend_from_slice(b"\r\n");
    }
    form.extend(format!("--{BOUNDARY}--\r\n").into_bytes());
    form
}

/// Sends a form to a node.
pub async fn upload(user: &User, url: &str, form: Vec<u8>, headers: &[(&str, &str)]) -> Reply {
    let kind = format!("multipart/form-data; boundary={BOUNDARY}");
    let bearer = user.bearer();
    let mut all = vec![
        ("Authorization", bearer.as_str()),
        ("Content-Type", kind.as_str()),
    ];
    all.extend(headers);
    let sent = user
        .api()
        .send(Method::POST, url, "/v1/api/sql", Some(form), &all);
    sent.await.unwrap()
}

/// Sends the first bytes of a form to a node.
pub async fn begin_upload(
    user: &User,
    cluster: &Cluster,
    node: usize,
    form: &[u8],
    first: usize,
) -> TcpStream {
    let head = format!(
        "POST /v1/api/sql HTTP/1.1\r\nHost: node\r\nConnection: close\r\nAuthorization: {}\r\n\
         Content-Type: multipart/form-data; boundary={BOUNDARY}\r\nContent-Length: {}\r\n\r\n",
        user.bearer(),
        form.len()
    );
    let mut connection = TcpStream::connect(cluster.nodes()[node].http)
        .await
        .unwrap();
    connection.write_all(head.as_bytes()).await.unwrap();
    connection.write_all(&form[..first]).await.unwrap();
    connection
}

pub struct Downloaded {
    pub status: u16,
    headers: HeaderMap,
    pub content: Vec<u8>,
}

impl Downloaded {
    fn header(&self, name: &str) -> &str {
        let value = self.headers.get(name).map(|value| value.to_str().unwrap());
        value.unwrap_or_default()
    }
}

pub async fn download(user: &User, url: &str, path: &str, headers: &[(&str, &str)]) -> Downloaded {
    let mut request = client_trusting(None).get(format!("{url}{path}"));
    request = request.header("Authorization", user.bearer());
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let response = request.send().await.unwrap();
    Downloaded {
        status: response.status().as_u16(),
        headers: response.headers().clone(),
        content: response.bytes().await.unwrap().to_vec(),
    }
}

/// Returns the cell that refers to a file, as JSON.
pub async fn cell(user: &User, table: &str, id: u32) -> Value {
    let select = format!("SELECT attachment FROM {table} WHERE id = {id}");
    let text = user.rows(&select).await[0]["attachment"].clone();
    serde_json::from_str(text.as_str().unwrap()).unwrap()
}

/// Returns the path from which a file is downloaded.
pub fn path(table: &str, cell: &Value) -> String {
    let field = |name: &str| cell[name].as_str().unwrap().to_owned();
    let table = table.replace('.', "/");
    format!("/v1/files/{table}/{}/{}", field("sub"), field("id"))
}

/// Returns the names of the parts of files that a node has.
fn parts(cluster: &Cluster, node: usize) -> BTreeSet<OsString> {
    let all = chunks::stored(&cluster.nodes()[node].data_dir());
    all.iter()
        .map(|of| of.file_name().unwrap().into())
        .collect()
}

/// Waits until each node has this number of parts of files.
async fn wait_for_parts(cluster: &Cluster, count: usize) {
    let what = format!("each node has {count} parts of files");
    wait::until(&what, SETTLE_MAX, async || {
        let mut nodes = 0..cluster.nodes().len();
        let all = nodes.all(|node| parts(cluster, node).len() == count);
        all.then_some(())
    })
    .await;
}

/// Waits until a node has begun to store an upload.
async fn wait_for_first_part(cluster: &Cluster, node: usize) {
    wait::until("the node stores the file", SETTLE_MAX, async || {
        (!parts(cluster, node).is_empty()).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_file_is_uploaded_and_downloaded_through_any_node() {
    let own = Own::new().await;
    own.given(&[
        "CREATE USER TABLE {ns}.messages (id INT PRIMARY KEY, attachment FILE)",
        "CREATE TOPIC {ns}.events",
        "ALTER TOPIC {ns}.events ADD SOURCE {ns}.messages ON INSERT WITH (payload = 'full')",
    ])
    .await;
    let (alice, table) = (&own.alice, own.name("messages"));
    let urls = own.cluster.urls();
    let large = content(LARGE);
    for (id, url) in (0_u32..).zip(&urls) {
        let content = if id == 0 { large.as_slice() } else { b"hello" };
        let statement = format!("INSERT INTO {table} VALUES ({id}, FILE('photo'))");
        let reply = upload(alice, url, form(&statement, &[("photo", content)]), &[]).await;
        assert_eq!(reply.results()[0]["row_count"], 1, "{reply:?}");
        let cell = cell(alice, &table, id).await;
        let described = json!([cell["name"], cell["size"], cell["mime"]]);
        assert_eq!(described, json!(["photo.png", content.len(), "image/png"]));
        for url in &urls {
            let file = download(alice, url, &path(&table, &cell), &[]).await;
            assert!(file.status == 200 && file.content == content, "{cell}");
            assert_eq!(file.header("content-type"), "image/png");
            let etag = format!("\"{}\"", cell["sha256"].as_str().unwrap());
            assert_eq!(file.header("etag"), etag);
        }
    }
    let small = cell(alice, &table, 1).await;
    assert_eq!(small["sha256"], HELLO_SHA256);

    let messages = own.read("events").await;
    let sent = payload(&messages.messages()[1])["attachment"].clone();
    let sent: Value = serde_json::from_str(sent.as_str().unwrap()).unwrap();
    assert_eq!(sent, small, "a message refers to the same file");

    let file = path(&table, &cell(alice, &table, 0).await);
    let (from, to) = (4 * 1024 * 1024 - 3, 4 * 1024 * 1024 + 4);
    let range = format!("bytes={from}-{to}");
    let part = download(alice, &urls[1], &file, &[("Range", range.as_str())]).await;
    assert_eq!((part.status, &part.content[..]), (206, &large[from..=to]));
    let shown = format!("bytes {from}-{to}/{LARGE}");
    assert_eq!(part.header("content-range"), shown);
    let known = [("If-None-Match", part.header("etag"))];
    let unchanged = download(alice, &urls[2], &format!("/api{file}"), &known).await;
    assert_eq!((unchanged.status, unchanged.content.len()), (304, 0));
    let beyond = download(alice, &urls[0], &file, &[("Range", "bytes=99999999-")]).await;
    assert_eq!(beyond.status, 416);
}

#[tokio::test]
async fn the_rust_client_sends_and_downloads_files() {
    let own = Own::new().await;
    own.given(&["CREATE TABLE {ns}.t (id INT PRIMARY KEY, attachment FILE)"])
        .await;
    let client = own.cluster.client();
    let file = Upload {
        name: "a".into(),
        file_name: "photo.png".into(),
        mime: "image/png".into(),
        content: content(LARGE).into(),
    };
    let insert = own.sql("INSERT INTO {ns}.t VALUES (1, FILE('a'))");
    let options = RequestOptions::default();
    client.sql_with_file(insert, file, &options).await.unwrap();
    let cell = cell(&own.root, &own.name("t"), 1).await;
    let file = FileReference::parse(&cell.to_string()).unwrap();
    assert_eq!((&file.name[..], &file.mime[..]), ("photo.png", "image/png"));
    for node in 0..own.cluster.nodes().len() {
        let client = client.pinned_to(node);
        let downloaded = client.download(&own.ns, "t", &file, None).await.unwrap();
        assert!(downloaded == content(LARGE), "node {node}");
    }
}

#[tokio::test]
async fn users_can_download_only_the_files_of_rows_that_they_can_read() {
    let own = Own::new().await;
    own.given(&[
        "CREATE USER TABLE {ns}.messages (id INT PRIMARY KEY, attachment FILE)",
        "CREATE TABLE {ns}.internal (id INT PRIMARY KEY, attachment FILE)
         WITH (ACCESS_LEVEL = 'PRIVATE')",
    ])
    .await;
    let (messages, internal) = (own.name("messages"), own.name("internal"));
    let url = &own.cluster.urls()[0];
    let insert = |table: &str| format!("INSERT INTO {table} VALUES (1, FILE('a'))");
    let files: [(&str, &[u8]); 1] = [("a", b"hello")];
    let reply = upload(&own.alice, url, form(&insert(&messages), &files), &[]).await;
    assert_eq!(reply.status, 200, "{reply:?}");
    let reply = upload(&own.agent, url, form(&insert(&internal), &files), &[]).await;
    assert_eq!(reply.status, 200, "{reply:?}");

    let of_alice = cell(&own.alice, &messages, 1).await;
    let hers = path(&messages, &of_alice);
    let as_alice = format!("{hers}?user_id={}", own.alice.name);
    let shared = path(&internal, &cell(&own.agent, &internal, 1).await);
    let elsewhere = path(&internal, &of_alice);
    for (user, path, status) in [
        (&own.alice, &hers, 200),
        (&own.bob, &hers, 404),
        (&own.bob, &as_alice, 403),
        (&own.agent, &hers, 404),
        (&own.agent, &as_alice, 200),
        (&own.agent, &shared, 200),
        (&own.alice, &shared, 403),
        (&own.agent, &elsewhere, 404),
    ] {
        let file = download(user, url, path, &[]).await;
        assert_eq!(file.status, status, "{} reads {path}", user.name);
    }
    let anonymous = own.root.api().get_from(url, &hers, &[]).await;
    anonymous.refused(401, "MISSING_AUTHORIZATION");

    // A user cannot read the file of another user by copying the cell that refers to it.
    let stolen = format!("INSERT INTO {messages} VALUES (2, '{of_alice}')");
    own.bob.refused(&stolen, 400, "INVALID_INPUT").await;
}

#[tokio::test]
async fn a_form_without_its_files_is_refused_and_a_retry_changes_nothing() {
    let own = Own::new().await;
    own.given(&["CREATE TABLE {ns}.t (id INT PRIMARY KEY, attachment FILE, note TEXT)"])
        .await;
    let url = &own.cluster.urls()[0];
    let file: (&str, &[u8]) = ("a", b"hello");
    for (statement, files) in [
        (
            "INSERT INTO {ns}.t (id, attachment) VALUES (1, FILE('a'))",
            vec![],
        ),
        (
            "INSERT INTO {ns}.t (id, attachment) VALUES (1, NULL)",
            vec![file],
        ),
        (
            "INSERT INTO {ns}.t (id, attachment) VALUES (1, FILE('a'))",
            vec![file, file],
        ),
        (
            "INSERT INTO {ns}.t (id, note) VALUES (1, FILE('a'))",
            vec![file],
        ),
        (
            "INSERT INTO {ns}.t (id, attachment) VALUES (1, FILE('a')); DELETE FROM {ns}.t",
            vec![file],
        ),
    ] {
        let form = form(&own.sql(statement), &files);
        let reply = upload(&own.root, url, form, &[]).await;
        assert_eq!(
            (reply.status, reply.code()),
            (400, "INVALID_INPUT"),
            "{reply:?}"
        );
    }
    let insert = own.sql("INSERT INTO {ns}.t (id, attachment) VALUES (1, FILE('a'))");
    for _ in 0..2 {
        let once = [("Idempotency-Key", own.ns.as_str())];
        let reply = upload(&own.root, url, form(&insert, &[file]), &once).await;
        assert_eq!(reply.results()[0]["row_count"], 1, "{reply:?}");
    }
}

#[tokio::test]
async fn an_upload_that_fails_leaves_nothing() {
    let env = [
        ("DUET_FILE_MAX_BYTES", "10000000"),
        ("DUET_FILE_SWEEP_SECONDS", "5"),
    ];
    let cluster = Cluster::start_with(3, &env).await;
    let root = cluster.root().await;
    root.ok("CREATE NAMESPACE d").await;
    root.ok("CREATE TABLE d.t (id INT PRIMARY KEY, attachment FILE)")
        .await;
    root.ok("INSERT INTO d.t VALUES (1, NULL)").await;
    let insert = "INSERT INTO d.t VALUES (1, FILE('a'))";
    let url = &cluster.urls()[0];

    let twice = upload(&root, url, form(insert, &[("a", b"hello")]), &[]).await;
    twice.refused(400, "UNIQUE_VIOLATION");
    wait_for_parts(&cluster, 0).await;

    let too_large = form(insert, &[("a", &content(10_000_001))]);
    let too_large = upload(&root, url, too_large, &[]).await;
    too_large.refused(413, "BODY_TOO_LARGE");
    wait_for_parts(&cluster, 0).await;

    let broken = form(insert, &[("a", &content(LARGE))]);
    let connection = begin_upload(&root, &cluster, 1, &broken, broken.len() - 9).await;
    wait_for_first_part(&cluster, 1).await;
    drop(connection);
    wait_for_parts(&cluster, 0).await;
}

#[tokio::test]
async fn an_upload_survives_a_killed_leader_and_reaches_every_member() {
    let mut cluster = Cluster::start(3).await;
    let root = cluster.root().await;
    root.ok("CREATE NAMESPACE d").await;
    root.ok("CREATE TABLE d.t (id INT PRIMARY KEY, attachment FILE)")
        .await;
    let content = content(LARGE);
    let form = form("INSERT INTO d.t VALUES (1, FILE('a'))", &[("a", &content)]);
    let leader = cluster.leader().await;
    let follower = (leader + 1) % 3;
    let half = form.len() / 2;
    let mut connection = begin_upload(&root, &cluster, follower, &form, half).await;
    wait_for_first_part(&cluster, follower).await;
    cluster.nodes_mut()[leader].kill9();
    connection.write_all(&form[half..]).await.unwrap();
    let mut reply = String::new();
    connection.read_to_string(&mut reply).await.unwrap();
    assert!(reply.starts_with("HTTP/1.1 200"), "{reply}");

    // The killed node has no copy of the last parts, and must get them from the others.
    cluster.restart(&[leader]).await;
    let urls = cluster.urls();
    let path = path("d.t", &cell(&root, "d.t", 1).await);
    for url in &urls {
        let file = download(&root, url, &path, &[]).await;
        assert!(file.status == 200 && file.content == content, "{url}");
    }
    wait_for_parts(&cluster, 3).await;

    // A new member becomes a voter only when it has all files.
    let new = cluster.grow(leader).await;
    cluster.wait_for_voters(4).await;
    assert_eq!(parts(&cluster, new), parts(&cluster, leader));
}

#[tokio::test]
async fn a_file_is_removed_when_no_row_and_no_message_refers_to_it() {
    let cluster = Cluster::start_with(3, &[("DUET_FILE_SWEEP_SECONDS", "3")]).await;
    let root = cluster.root().await;
    for sql in [
        "CREATE NAMESPACE d",
        "CREATE TABLE d.quiet (id INT PRIMARY KEY, attachment FILE)",
        "CREATE TABLE d.sent (id INT PRIMARY KEY, attachment FILE)",
        "CREATE TOPIC d.events",
        "ALTER TOPIC d.events ADD SOURCE d.sent ON INSERT WITH (payload = 'full')",
    ] {
        root.ok(sql).await;
    }
    let url = &cluster.urls()[0];
    let mut paths = Vec::new();
    for (table, id) in [("d.sent", 1), ("d.sent", 2), ("d.quiet", 1)] {
        let insert = format!("INSERT INTO {table} VALUES ({id}, FILE('a'))");
        let reply = upload(&root, url, form(&insert, &[("a", b"hello")]), &[]).await;
        assert_eq!(reply.status, 200, "{reply:?}");
        paths.push(path(table, &cell(&root, table, id).await));
    }
    let [sent, kept, quiet] = &paths[..] else {
        panic!("{paths:?}");
    };
    let status = async |path: &str| download(&root, url, path, &[]).await.status;
    let wait_until_removed = async |path: &str| {
        wait::until("the file is removed", SETTLE_MAX, async || {
            (status(path).await == 404).then_some(())
        })
        .await;
    };
    root.ok("DELETE FROM d.sent WHERE id = 1").await;
    root.ok("DELETE FROM d.quiet").await;
    wait_until_removed(quiet).await;
    assert_eq!(status(sent).await, 200, "a message still refers to it");
    root.ok("CLEAR TOPIC d.events").await;
    wait_until_removed(sent).await;
    assert_eq!(status(kept).await, 200, "a row still refers to it");
    wait_for_parts(&cluster, 1).await;

    // An old chunk is in a subdirectory. It comes back if it is lost, and goes with its file.
    let data = cluster.nodes()[0].data_dir();
    let settled = async || {
        let chunk = chunks::stored(&data).pop();
        chunk.filter(|path| path.parent() != Some(&data.join("files")))
    };
    let chunk = wait::until("the chunk has settled", SETTLE_MAX, settled).await;
    std::fs::remove_file(chunk).unwrap();
    wait::until("the chunk is back", SETTLE_MAX, settled).await;
    assert_eq!(download(&root, url, kept, &[]).await.content, b"hello");
    root.ok("DROP TABLE d.sent CASCADE").await;
    wait_for_parts(&cluster, 0).await;
}

#[tokio::test]
async fn removing_voters_keeps_the_files_that_only_they_have() {
    let mut cluster = Cluster::start(3).await;
    let (root, ids, leader) = (
        cluster.root().await,
        cluster.ids().await,
        cluster.leader().await,
    );
    root.ok("CREATE NAMESPACE d").await;
    root.ok("CREATE TABLE d.t (id INT PRIMARY KEY, attachment FILE)")
        .await;
    let (other, last) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.nodes_mut()[last].kill9();
    let (url, bytes) = (cluster.nodes()[leader].url(), content(1_000));
    for id in 0..12 {
        let insert = format!("INSERT INTO d.t VALUES ({id}, FILE('f'))");
        let reply = upload(&root, &url, form(&insert, &[("f", &bytes)]), &[]).await;
        assert_eq!(reply.status, 200, "{reply:?}");
    }
    let all = parts(&cluster, leader);
    assert_eq!(all.len(), 12);
    cluster.restart(&[last]).await;
    cluster.expect_errors("removed");
    let client = cluster.client().pinned_to(last);
    for node in [other, leader] {
        client.remove_member(ids[node]).await.unwrap();
    }
    assert_eq!(parts(&cluster, last), all);
    assert_eq!(
        cluster.metrics(last).await.get("duet_files_missing_chunks"),
        0.0
    );
}
