//! A user does not decide for how long a transfer keeps the memory that all users share.

use std::time::Duration;

use cluster_tests::{Cluster, User, wait};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};

use crate::statements::files::{begin_upload, cell, content, download, form, path, upload};

const FILE_BYTES: usize = 12 << 20;
/// This is shorter than the time after which a transfer ends although nobody needs its memory.
const WAIT_MAX: Duration = Duration::from_secs(45);

fn insert(id: usize, bytes: usize) -> Vec<u8> {
    let sql = format!("INSERT INTO public.docs VALUES ({id}, FILE('a'))");
    form(&sql, &[("a", &content(bytes))])
}

async fn status(connection: &mut TcpStream) -> String {
    let mut line = [0; 12];
    connection.read_exact(&mut line).await.unwrap();
    String::from_utf8_lossy(&line[9..]).into_owned()
}

/// Begins downloads of which nothing is read, until the user is refused.
async fn stall(cluster: &Cluster, user: &User, path: &str) -> Vec<TcpStream> {
    let (bearer, mut stalled) = (user.bearer(), Vec::new());
    let request = format!("GET {path} HTTP/1.1\r\nHost: node\r\nAuthorization: {bearer}\r\n\r\n");
    loop {
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_recv_buffer_size(4_096).unwrap();
        let mut connection = socket.connect(cluster.nodes()[0].http).await.unwrap();
        connection.write_all(request.as_bytes()).await.unwrap();
        if status(&mut connection).await != "200" {
            return stalled;
        }
        stalled.push(connection);
    }
}

#[tokio::test]
async fn stalled_transfers_end_for_other_users_and_at_a_lock_out() {
    let cluster = Cluster::start(1).await;
    let (root, url) = (cluster.root().await, cluster.urls().remove(0));
    root.ok(
        "CREATE TABLE public.docs (id INT PRIMARY KEY, attachment FILE);
             GRANT SELECT, INSERT ON public.docs TO PUBLIC",
    )
    .await;
    let uploaded = upload(&root, &url, insert(1, FILE_BYTES), &[]).await;
    assert_eq!(uploaded.status, 200);
    let path = path("public.docs", &cell(&root, "public.docs", 1).await);

    let ann = root.create("ann", "user").await;
    let mut sending = begin_upload(&ann, &cluster, 0, &insert(2, 9_000), 5_000).await;
    let mut unread = stall(&cluster, &ann, &path).await;
    root.ok("ALTER USER ann NOLOGIN").await;
    assert_eq!(status(&mut sending).await, "401");
    // The next user gets as much as ann had.
    let bob = root.create("bob", "user").await;
    let mut all = stall(&cluster, &bob, &path).await;
    assert!(all.len() >= unread.len(), "{} {}", all.len(), unread.len());
    let rest = tokio::io::copy(&mut unread.remove(0), &mut tokio::io::sink()).await;
    assert!(rest.unwrap_or(0) < FILE_BYTES as u64);

    for number in 0.. {
        let user = root.create(&format!("user{number}"), "user").await;
        let stalled = stall(&cluster, &user, &path).await;
        if stalled.is_empty() {
            let whole = async || {
                Some(download(&user, &url, &path, &[]).await).filter(|of| of.status == 200)
            };
            let whole = wait::until("a new user gets a file", WAIT_MAX, whole).await;
            assert!(whole.content == content(FILE_BYTES));
            break;
        }
        all.extend(stalled);
    }
}

#[tokio::test]
async fn overlapping_uploads_share_the_limit_of_their_user() {
    let cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    root.ok(
        "CREATE USER TABLE public.own (id INT PRIMARY KEY, attachment FILE);
             ALTER SYSTEM SET user_max_bytes = 100000",
    )
    .await;
    let ann = root.create("ann", "user").await;
    // The statement stores no row, so only the count of uploads limits these files.
    let nowhere = "UPDATE public.own SET attachment = FILE('a')";
    let (form, mut begun) = (form(nowhere, &[("a", &content(90_000))]), Vec::new());
    for _ in 0..8 {
        begun.push(begin_upload(&ann, &cluster, 0, &form, 1_000).await);
    }
    ann.ok("SELECT count(*) FROM public.own").await;
    let mut statuses = Vec::new();
    for mut connection in begun {
        connection.write_all(&form[1_000..]).await.unwrap();
        statuses.push(status(&mut connection).await);
    }
    assert_eq!(statuses, [&["200"; 2][..], &["400"; 6]].concat());
}

#[tokio::test]
async fn padded_subscriptions_count_towards_the_memory_of_their_user() {
    let cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    root.ok("CREATE USER TABLE public.own (id INT PRIMARY KEY)")
        .await;
    let ann = root.create("ann", "user").await;
    let (api, url, bearer) = (cluster.api(), cluster.urls().remove(0), ann.bearer());
    let padding = "x".repeat(300_000);
    let headers = [("Authorization", &*bearer), ("Padding", &*padding)];
    let (path, mut open) = ("/v1/api/tables/public.own/stream", Vec::new());
    let refusal = loop {
        match api.try_events(&url, path, &headers).await {
            Ok(events) => open.push(events),
            Err(status) => break status,
        }
        assert!(open.len() * padding.len() < 128 << 20);
    };
    assert_eq!(refusal, Some(429), "after {}", open.len());
}
