//! Users cannot stop workers or administrators, however many they are.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use cluster_tests::lab::process::{self, FileLimit};
use cluster_tests::{Cluster, Reply, User};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_postgres::NoTls;
use tokio_postgres::error::SqlState;

use crate::postgres::clients::{config, root as connect_root};
use crate::transactions::open_transactions::Open;

const TRUSTED: (&str, &str) = ("DUET_TRUSTED_PROXIES", "127.0.0.1,10.0.0.0/8");
const PASSWORD: &str = "correct horse 56";
/// Time for which a `dba` waits for the locks of users.
const GRACE: Duration = Duration::from_secs(3);
const CLOSE_MAX: Duration = Duration::from_secs(30);

async fn ok(open: &Open<'_>, sql: &str) {
    let reply = open.sql(sql).await;
    assert_eq!(reply.status, 200, "{sql}: {reply:?}");
}

fn assert_ended(reply: &Reply) {
    assert_eq!(reply.code(), "WRITE_CONFLICT", "{reply:?}");
    let text = reply.body.to_string();
    assert!(text.contains("an administrator needed"), "{text}");
}

/// Sends a request on a new connection. Returns the connection and the status.
async fn ask_anew(http: SocketAddr, user: &User) -> (TcpStream, String) {
    let mut connection = TcpStream::connect(http).await.unwrap();
    let request = format!(
        "GET /v1/api/auth/me HTTP/1.1\r\nHost: node\r\nAuthorization: {}\r\n\r\n",
        user.bearer()
    );
    connection.write_all(request.as_bytes()).await.unwrap();
    let mut line = [0; 12];
    connection.read_exact(&mut line).await.unwrap();
    (connection, String::from_utf8_lossy(&line[9..]).into_owned())
}

#[tokio::test]
async fn users_leave_transactions_and_connections_to_higher_roles() {
    let cluster = Cluster::start_with(1, &[TRUSTED]).await;
    let root = cluster.root().await;
    let mut begun = 0;
    for number in 0..9 {
        let user = root.create_with_key(&format!("u{number}"), "user").await;
        while user.post("/v1/api/transactions", &json!({})).await.status == 200 {
            begun += 1;
        }
    }
    assert_eq!(begun, 224);
    let worker = root.create_with_key("worker", "service").await;
    for user in [&worker, &root] {
        ok(&Open::begin(user).await, "COMMIT").await;
    }

    let ann = root.create_with_key("ann", "user").await;
    let (pid, http) = (cluster.nodes()[0].pid(), cluster.nodes()[0].http);
    let _limit = FileLimit::set(pid, process::open_files(pid) as u64 * 2 + 200).unwrap();
    let mut open = Vec::new();
    let refused = loop {
        let (connection, status) = ask_anew(http, &ann).await;
        open.push(connection);
        if status != "200" {
            break status;
        }
    };
    assert_eq!(refused, "503");
    assert_eq!(ask_anew(http, &worker).await.1, "200");
}

/// A user holds a lock, and another one waits for it. Root gets it.
async fn root_ends_a_transaction([root, ann, bob]: [&User; 3], lock: &str) {
    let (holder, next) = (Open::begin(ann).await, Open::begin(bob).await);
    ok(&holder, lock).await;
    let migrate = async {
        let (migration, since) = (Open::begin(root).await, Instant::now());
        ok(&migration, lock).await;
        assert!(since.elapsed() >= GRACE, "{lock}");
        assert_ended(&holder.sql("COMMIT").await);
        ok(&migration, "COMMIT").await;
    };
    tokio::join!(migrate, next.sql(lock));
}

/// Root gets the advisory lock of a user's session.
async fn root_ends_a_session(cluster: &Cluster) {
    let config = config(cluster, 1, "cid", PASSWORD);
    let (cid, connection) = config.connect(NoTls).await.unwrap();
    let connection = tokio::spawn(connection);
    let lock = "SELECT pg_advisory_lock(2)";
    cid.batch_execute(lock).await.unwrap();
    let root = connect_root(cluster, 2).await;
    root.batch_execute(lock).await.unwrap();
    let closed = tokio::time::timeout(CLOSE_MAX, connection).await;
    let error = closed.expect("the node closes it").unwrap().unwrap_err();
    assert_eq!(error.code(), Some(&SqlState::ADMIN_SHUTDOWN), "{error:?}");
    assert!(format!("{error:?}").contains("an administrator needed"));
}

#[tokio::test]
async fn a_dba_ends_the_users_whose_locks_it_needs() {
    let cluster = Cluster::start(3).await;
    let root = cluster.root().await;
    let ann = root.create_with_key("ann", "user").await;
    let bob = root.create_with_key("bob", "user").await;
    root.ok(&format!(
        "CREATE USER cid WITH PASSWORD '{PASSWORD}' ROLE 'user';
         CREATE NAMESPACE app;
         CREATE USER TABLE app.notes (id INT PRIMARY KEY);
         CREATE SHARED TABLE app.stock (id INT PRIMARY KEY, n INT);
         INSERT INTO app.stock VALUES (1, 0), (2, 0);
         GRANT SELECT, UPDATE ON app.stock TO ann, bob"
    ))
    .await;
    let users = [&root, &ann, &bob];
    let (table, advisory) = ("LOCK TABLE app.notes", "SELECT pg_advisory_xact_lock(1)");
    let row = "SELECT n FROM app.stock WHERE id = 1 FOR UPDATE";
    let write = async {
        let (holder, update) = (
            Open::begin(&ann).await,
            "UPDATE app.stock SET n = 1 WHERE id = 2",
        );
        ok(&holder, update).await;
        root.ok(update).await;
        assert_ended(&holder.sql("COMMIT").await);
    };
    tokio::join!(
        root_ends_a_transaction(users, table),
        root_ends_a_transaction(users, advisory),
        root_ends_a_transaction(users, row),
        root_ends_a_session(&cluster),
        write,
    );
}
