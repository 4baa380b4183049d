//! ALTER USER … NOLOGIN refuses a user everywhere, and sign-ups pass their values as parameters.

use std::time::Duration;

use cluster_tests::live::path;
use cluster_tests::user::PASSWORD;
use cluster_tests::{Cluster, Reply, User, wait};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_postgres::NoTls;
use tokio_postgres::error::SqlState;

use crate::access::identity_providers::issuer::{Issuer, Key};
use crate::access::identity_providers::start;
use crate::postgres::clients::{self, config, connect};
use crate::subscriptions::live::expect;

const LIMIT: Duration = Duration::from_secs(15);
/// The default of `--long-poll-max-seconds`.
const LONG_POLL: Duration = Duration::from_secs(5);
const REFUSED: &str = "INVALID_CREDENTIALS";

async fn log_in(root: &User, user: &str, password: &str) -> Reply {
    let body = json!({"user": user, "password": password});
    root.api().post("/v1/api/auth/login", &body, &[]).await
}

/// Checks that the right password and a wrong one get the same answers.
async fn passwords_fail_alike(cluster: &Cluster, root: &User, user: &str) {
    let mut answers = Vec::new();
    for password in [PASSWORD, "not the password"] {
        let reply = log_in(root, user, password).await;
        reply.refused(401, REFUSED);
        let connected = config(cluster, 1, user, password).connect(NoTls).await;
        let error = connected.err().expect("is refused");
        assert_eq!(error.code(), Some(&SqlState::INVALID_PASSWORD));
        let message = error.as_db_error().unwrap().message().to_owned();
        answers.push((reply.body["message"].clone(), message));
    }
    assert_eq!(answers[0], answers[1]);
}

/// Locks out a user with open streams, waiting requests and locks.
async fn an_account_loses_everything(cluster: &Cluster, root: &User) {
    root.ok("CREATE TOPIC public.e; CREATE TABLE public.s (id INT PRIMARY KEY)")
        .await;
    root.ok("INSERT INTO public.s VALUES (1), (2)").await;
    let ann = root.create("ann", "service").await;
    let key = root.create_key("ann").await.body["key"].take();
    let by_key = root.with_token("ann", key.as_str().unwrap());
    let urls = cluster.urls();
    let mut rows = by_key.follow(&urls[0], &path("public.t", &[]), "").await;
    expect(&mut rows, &["ready"]).await;
    let stream = "/v1/api/topics/public.e/stream";
    let headers = [("Authorization", &*ann.bearer())];
    let mut messages = ann.api().events(&urls[1], stream, &headers).await;
    let idle = connect(cluster, 2, "ann", PASSWORD).await;
    let locks = "SELECT pg_advisory_lock(7); BEGIN; DELETE FROM public.s WHERE id = 1";
    idle.batch_execute(locks).await.unwrap();
    let begun = ann.post("/v1/api/transactions", &json!({})).await.body;
    let open = [(
        "Duet-Transaction",
        begun["transaction_id"].as_str().unwrap(),
    )];
    let deleted = ann.sql_on(&urls[0], "DELETE FROM public.s WHERE id = 2", &open);
    assert_eq!(deleted.await.status, 200);

    let poll = |group: Option<&str>| {
        ann.consume(json!({"topic_id": "public.e", "group_id": group, "timeout_seconds": 20}))
    };
    let count = "SELECT count(*) FROM system.activity WHERE query LIKE 'CONSUME%'";
    let lock_out = async {
        let is_waiting = async || (root.cells(count).await != json!([["0"]])).then_some(());
        wait::until("the statement waits", LIMIT, is_waiting).await;
        root.ok("ALTER USER ann NOLOGIN").await;
    };
    let statement = ann.sql("CONSUME FROM public.e WITH (timeout_seconds = 20)");
    let (read, claim, statement, ()) =
        tokio::join!(poll(None), poll(Some("g")), statement, lock_out);
    for reply in [read, claim, statement] {
        assert_eq!(
            (reply.status, reply.took < LONG_POLL),
            (401, true),
            "{reply:?}"
        );
    }
    for events in [&mut rows, &mut messages] {
        assert_eq!(expect(events, &["error"]).await[0].data["code"], REFUSED);
    }
    let is_closed = async || idle.is_closed().then_some(());
    wait::until("the connection is closed", LIMIT, is_closed).await;
    let admin = clients::root(cluster, 0).await;
    let locks = "SET statement_timeout = '5s'; SELECT pg_advisory_lock(7)";
    admin.batch_execute(locks).await.unwrap();
    assert_eq!(admin.execute("DELETE FROM public.s", &[]).await.unwrap(), 2);
    for url in &urls {
        for user in [&ann, &by_key] {
            user.sql_on(url, "SELECT 1", &[])
                .await
                .refused(401, REFUSED);
        }
    }
    passwords_fail_alike(cluster, root, "ann").await;

    root.ok("ALTER USER ann LOGIN").await;
    assert_eq!(log_in(root, "ann", PASSWORD).await.status, 200);
    ann.refused("SELECT 1", 401, "TOKEN_EXPIRED").await;
    assert_eq!(by_key.sql("SELECT 1").await.status, 401);
}

/// Locks out a user whose form is admitted, but whose file has not arrived yet.
async fn an_upload_ends(cluster: &Cluster, root: &User) {
    // A node that stores the file finds that no statement names it, and responds with 400.
    const FORM: &str =
        "--b\r\nContent-Disposition: form-data; name=\"file:f\"\r\n\r\ntext\r\n--b--\r\n";
    let eve = root.create("eve", "user").await;
    let address = cluster.urls()[0].replace("http://", "");
    let head = format!(
        "POST /v1/api/sql HTTP/1.1\r\nHost: {address}\r\nAuthorization: {}\r\n\
         Content-Type: multipart/form-data; boundary=b\r\nContent-Length: {}\r\n\
         Expect: 100-continue\r\nConnection: close\r\n\r\n",
        eve.bearer(),
        FORM.len()
    );
    let mut socket = TcpStream::connect(&address).await.unwrap();
    socket.write_all(head.as_bytes()).await.unwrap();
    let mut admitted = [0; 25];
    socket.read_exact(&mut admitted).await.unwrap();
    assert_eq!(&admitted, b"HTTP/1.1 100 Continue\r\n\r\n");
    root.ok("ALTER USER eve NOLOGIN").await;
    socket.write_all(FORM.as_bytes()).await.unwrap();
    let mut status = [0; 12];
    socket.read_exact(&mut status).await.unwrap();
    assert_eq!(String::from_utf8_lossy(&status), "HTTP/1.1 401");
    root.ok("ALTER USER eve LOGIN").await;
}

#[tokio::test]
async fn nologin_ends_everything_of_a_user_on_every_node() {
    let key = Key::ecdsa();
    let issuer = Issuer::start(vec![key.jwk("e")]).await;
    let (cluster, root) = start(3, &issuer).await;
    an_account_loses_everything(&cluster, &root).await;
    an_upload_ends(&cluster, &root).await;

    let claims = issuer.claims("auth0|Bob", &json!({}));
    let bob = root.with_token("", &key.token("e", &claims));
    let ticket = bob.post("/v1/api/auth/ticket", &json!({})).await.body["ticket"].take();
    let with_ticket = path("public.t", &[("ticket", ticket.as_str().unwrap())]);
    let (api, urls) = (cluster.api(), cluster.urls());
    let mut events = api.events(&urls[2], &with_ticket, &[]).await;
    expect(&mut events, &["ready"]).await;
    let name = json!(["oidc:acme:auth0|Bob"]);
    let locked = root.sql_params("ALTER USER $1 NOLOGIN", name.clone()).await;
    assert_eq!(locked.status, 200, "{locked:?}");
    expect(&mut events, &["error"]).await;
    for url in &urls {
        bob.sql_on(url, "SELECT 1", &[]).await.refused(401, REFUSED);
        assert_eq!(api.get_from(url, &with_ticket, &[]).await.status, 401);
    }
    let listed = "SELECT user_id FROM system.user_settings WHERE is_locked_out";
    assert_eq!(root.cells(listed).await, json!([name]));
    root.ok("ALTER USER 'oidc:acme:auth0|Bob' LOGIN").await;
    bob.ok("SELECT 1").await;
}

#[tokio::test]
async fn sign_ups_pass_names_and_passwords_as_parameters() {
    const CREATE: &str = "CREATE USER $1 PASSWORD $2 EMAIL $3";
    const SECRET: &str = "it's \"secret\" $1";
    let cluster = Cluster::start(1).await;
    let (root, url) = (cluster.root().await, cluster.urls().remove(0));
    let name = "O'Brien\"; --";
    let once = [("Idempotency-Key", "sign-up")];
    for (user, status) in [(name, 200), (name, 200), ("another", 400)] {
        let body = json!({"sql": CREATE, "params": [user, SECRET, null]});
        let reply = root.post_with(&url, "/v1/api/sql", &body, &once).await;
        assert_eq!(reply.status, status, "{reply:?}");
    }
    let user = User::login(cluster.api(), name, SECRET).await;
    user.ok("SELECT 1").await;

    let admin = clients::root(&cluster, 0).await;
    let created = admin
        .execute(CREATE, &[&"Eve", &SECRET, &"e@example.org"])
        .await;
    created.unwrap();
    let eve = connect(&cluster, 0, "Eve", SECRET).await;
    let changed = eve
        .execute("ALTER USER $1 PASSWORD $2", &[&"Eve", &PASSWORD])
        .await;
    changed.unwrap();
    connect(&cluster, 0, "Eve", PASSWORD).await;
    admin
        .execute("DROP USER $1, $2", &[&"Eve", &name])
        .await
        .unwrap();
    assert_eq!(
        root.cells("SELECT user_id FROM system.users").await,
        json!([["root"]])
    );
    for table in ["audit_log", "activity"] {
        let shown = root.cells(&format!("SELECT * FROM system.{table}")).await;
        let shown = shown.to_string();
        assert!(
            !shown.contains("secret") && !shown.contains(PASSWORD),
            "{shown}"
        );
    }
}
