//! Strangers take all that their accounts allow, while the chat goes on for everybody else.

use std::time::Duration;

use client::{Job, WorkerOptions};
use cluster_tests::live::path;
use cluster_tests::sse::Events;
use cluster_tests::user::PASSWORD;
use cluster_tests::{Cluster, User, wait};
use futures::future::join_all;
use serde_json::json;

use crate::postgres::clients::connect;
use crate::transactions::open_transactions::Open;

const EXAMPLE: [&str; 3] = [
    include_str!("../../../../examples/chat/schema.sql"),
    include_str!("../../../../examples/chat/rooms.sql"),
    include_str!("../../../../examples/chat/limits.sql"),
];
const SMALLER: &str = "
    CREATE USER TABLE chat.notes (id INT PRIMARY KEY, body TEXT);
    ALTER TOPIC chat.questions SET LIMIT PER USER (messages = 3, per_seconds = 3600);
    ALTER SYSTEM SET user_max_bytes = 100000";
const STRANGERS: usize = 20;
const SUBSCRIPTIONS: usize = 8;
const SLOW: &str = "md5(repeat(body, 20000000)) <> ''";
const ASK: &str = "INSERT INTO chat.messages (chat_id, author, body) VALUES ('c', 'user', 'why?')";
const FLOOD: &str = "INSERT INTO chat.messages (chat_id, author, body) \
                     SELECT 'c', 'user', 'x' FROM generate_series(1, 100)";
const ANSWER: &str = "INSERT INTO chat.messages (chat_id, author, body, reply_to) \
                      VALUES ('c', 'agent', 'because', $1)";
const ANSWERS: &str = "SELECT count(*) FROM chat.messages WHERE author = 'agent'";
const WAIT_MAX: Duration = Duration::from_secs(120);
/// Longest time for `/health` on a busy machine. A stalled node takes more than 30 s.
const HEALTH_MAX: Duration = Duration::from_secs(10);

async fn exhaust_messages(user: &User) {
    assert_eq!(user.sql(FLOOD).await.status, 429);
    for _ in 0..3 {
        user.ok(ASK).await;
    }
    let reply = user.sql(ASK).await;
    assert_eq!(reply.code(), "RATE_LIMIT_EXCEEDED", "{reply:?}");
    assert!(reply.headers.contains_key("retry-after"), "{reply:?}");
}

async fn exhaust_bytes(user: &User) {
    for id in 100..105 {
        let sql = format!("INSERT INTO chat.notes VALUES ({id}, repeat('x', 60000))");
        let reply = user.sql(&sql).await;
        if reply.status != 200 {
            assert!(
                id > 100 && reply.body.to_string().contains("user_max_bytes"),
                "{reply:?}"
            );
            return;
        }
    }
    panic!("{} has stored three times the limit", user.name);
}

/// Opens subscriptions that then hash 20 MB for each change.
async fn slow_subscriptions(user: &User) -> Vec<Events> {
    let path = path("chat.notes", &[("where", &format!("id < 100 AND {SLOW}"))]);
    let mut streams = Vec::new();
    for _ in 0..SUBSCRIPTIONS {
        let mut events = user.follow(user.api().next_url(), &path, "").await;
        assert_eq!(events.next().await.unwrap().name, "ready");
        streams.push(events);
    }
    user.ok("INSERT INTO chat.notes SELECT n, 'a' FROM generate_series(1, 99) n")
        .await;
    streams
}

/// Opens transactions until one is refused. The first one locks the table of the questions.
async fn exhaust_transactions(user: &User) {
    let locking = Open::begin(user).await;
    let locked = locking.sql("LOCK TABLE chat.messages IN SHARE MODE").await;
    assert_eq!(locked.status, 200, "{locked:?}");
    loop {
        let reply = user.post("/v1/api/transactions", &json!({})).await;
        if reply.status != 200 {
            return assert!(matches!(reply.status, 429 | 503), "{reply:?}");
        }
    }
}

async fn ask_and_wait(user: &User, answers: usize) {
    user.ok(ASK).await;
    wait::until("the question is answered", WAIT_MAX, async || {
        (user.cells(ANSWERS).await == json!([[answers.to_string()]])).then_some(())
    })
    .await;
}

#[tokio::test]
async fn twenty_strangers_do_not_stop_the_chat_or_a_migration() {
    let cluster = Cluster::start(3).await;
    let root = cluster.root().await;
    for sql in EXAMPLE.into_iter().chain([SMALLER]) {
        root.ok(sql).await;
    }
    let alice = root.create_with_key("alice", "user").await;
    let paid =
        "ALTER TOPIC chat.questions SET LIMIT FOR USER $1 (messages = 4, per_seconds = 3600)";
    assert_eq!(root.sql_params(paid, json!(["alice"])).await.status, 200);
    let mut strangers = Vec::new();
    for n in 0..STRANGERS {
        strangers.push(root.create_with_key(&format!("stranger_{n}"), "user").await);
    }
    let worker = (cluster.client()).worker("chat.questions", "agent", WorkerOptions::default());
    let answer = async |job: Job| {
        job.write(ANSWER, vec![job.row["id"].clone()]);
        Ok(())
    };
    let worker = tokio::spawn(async move { worker.run(answer).await });

    let abuse = join_all(strangers.iter().map(async |user| {
        let streams = slow_subscriptions(user).await;
        exhaust_messages(user).await;
        exhaust_bytes(user).await;
        streams
    }));
    let (streams, ()) = tokio::join!(abuse, ask_and_wait(&alice, 1));
    join_all(strangers.iter().map(exhaust_transactions)).await;

    let migrate = async {
        let migration = Open::begin(&root).await;
        for sql in [
            "LOCK TABLE chat.messages",
            "ALTER TABLE chat.messages ADD COLUMN rating INT",
            "COMMIT",
        ] {
            let reply = migration.sql(sql).await;
            assert_eq!(reply.status, 200, "{sql}: {reply:?}");
        }
    };
    tokio::join!(migrate, ask_and_wait(&alice, 2));
    for answers in [3, 4] {
        ask_and_wait(&alice, answers).await;
    }
    for url in cluster.urls() {
        let health = root.api().get_from(&url, "/health", &[]).await;
        assert!(
            health.status == 200 && health.took < HEALTH_MAX,
            "{health:?}"
        );
    }
    let rated = "SELECT count(*) FROM chat.messages WHERE rating IS NULL";
    assert_eq!(alice.cells(rated).await, json!([["8"]]));
    assert!(!worker.is_finished());
    drop(streams);
}

#[tokio::test]
async fn the_example_bounds_questions_and_not_answers() {
    let cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    let insert = |author: &str, body: usize, message: usize| {
        format!(
            "INSERT INTO chat.messages (chat_id, author, body, ui_message) \
             VALUES ('c', '{author}', repeat('é', {body}), to_json(repeat('x', {message})))"
        )
    };
    let ann = root.create("ann", "user").await;
    root.ok(EXAMPLE[0]).await;
    ann.ok(&insert("user", 50_001, 0)).await;
    for sql in &EXAMPLE[1..] {
        root.ok(sql).await;
    }
    ann.ok(&insert("user", 50_000, 200_000)).await;
    for sql in [
        &insert("user", 50_001, 0),
        &insert("user", 1, 300_000),
        "UPDATE chat.messages SET body = '', chat_id = repeat('x', 256)",
    ] {
        let said = ann.sql(sql).await.body.to_string();
        assert!(said.contains("question_size"), "{sql}: {said}");
    }
    root.ok(&insert("agent", 200_000, 400_000)).await;
}

#[tokio::test]
async fn the_next_owner_of_an_erased_room_inherits_nothing() {
    let cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    for sql in &EXAMPLE[..2] {
        root.ok(sql).await;
    }
    let create = "INSERT INTO chat.rooms VALUES ('plans', current_user);
                  INSERT INTO chat.members VALUES (current_user, 'plans')";
    root.create_with_key("ann", "user").await.ok(create).await;
    root.ok("INSERT INTO chat.members VALUES ('bob', 'plans');
         INSERT INTO chat.posts (room, author, body) VALUES ('plans', 'bob', 'secret');
         DELETE FROM chat.rooms WHERE owner = 'ann'")
        .await;
    let eve = root.create_with_key("eve", "user").await;
    eve.ok(create).await;
    let left = "SELECT who FROM chat.members UNION ALL SELECT body FROM chat.posts";
    assert_eq!(eve.cells(left).await, json!([["eve"]]));
}

/// Returns the niceness of each thread for slow work whose priority was lowered.
fn lowered_threads(pid: u32) -> Vec<i32> {
    let threads = std::fs::read_dir(format!("/proc/{pid}/task")).unwrap();
    let niceness = |thread: std::fs::DirEntry| -> Option<i32> {
        let stat = std::fs::read_to_string(thread.path().join("stat")).ok()?;
        let (_, fields) = stat.split_once("(statement) ")?;
        fields.split(' ').nth(16)?.parse().ok()
    };
    let all = threads.flatten().filter_map(niceness);
    all.filter(|niceness| *niceness > 0).collect()
}

#[tokio::test]
async fn slow_subscriptions_leave_threads_and_processors_to_writes() {
    // All threads that the role `user` can have. Each user reads with two.
    const THREADS: usize = 56;
    let cluster = Cluster::start(1).await;
    let (root, url) = (cluster.root().await, cluster.urls().remove(0));
    root.ok("CREATE TABLE public.news (id INT PRIMARY KEY, body TEXT);
         GRANT SELECT ON public.news TO ROLE user;
         CREATE USER TABLE public.notes (id INT PRIMARY KEY)")
        .await;
    let alice = root.create_with_key("alice", "user").await;
    let slow = path(
        "public.news",
        &[("where", "md5(repeat(body, 2000000)) = ''")],
    );
    let mut streams = Vec::new();
    for n in 0..THREADS / 2 {
        let user = root.create_with_key(&format!("stranger_{n}"), "user").await;
        for _ in 0..2 {
            let mut events = user.follow(&url, &slow, "").await;
            assert_eq!(events.next().await.unwrap().name, "ready");
            streams.push(events);
        }
    }
    root.ok("INSERT INTO public.news SELECT n, 'a' FROM generate_series(1, 250) n")
        .await;
    let pid = cluster.nodes()[0].pid();
    wait::until("all subscriptions read", WAIT_MAX, async || {
        (lowered_threads(pid).len() >= THREADS).then_some(())
    })
    .await;

    // This write needs a thread. The reads keep theirs until their deadline of 30 s.
    let write = "INSERT INTO public.notes SELECT n FROM generate_series(1, 3) n";
    let timeout = [("Duet-Timeout-Ms", "15000")];
    let reply = alice.sql_on(&url, write, &timeout).await;
    assert_eq!(reply.status, 200, "{reply:?}");
    wait::until("all reads have the lowest priority", WAIT_MAX, async || {
        let lowest = lowered_threads(pid).into_iter().filter(|n| *n == 19);
        (lowest.count() >= THREADS).then_some(())
    })
    .await;
}

#[tokio::test]
async fn temporary_objects_stop_no_migration_and_evade_no_limit() {
    let cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    root.ok("CREATE TABLE public.m (id INT PRIMARY KEY, a INT, b INT);
         GRANT SELECT ON public.m TO PUBLIC;
         ALTER SYSTEM SET user_max_bytes = 100000")
        .await;
    root.create("ann", "user").await;
    let ann = connect(&cluster, 0, "ann", PASSWORD).await;
    for migration in [
        "ALTER TABLE public.m ALTER a TYPE BIGINT, ALTER b TYPE BIGINT",
        "ALTER TABLE public.m DROP b",
        "DROP TABLE public.m",
    ] {
        let view = "CREATE TEMP VIEW v AS SELECT * FROM m";
        ann.batch_execute(view).await.unwrap();
        root.ok(migration).await;
    }
    let table = "CREATE TEMP TABLE t (id INT); INSERT INTO t VALUES (1)";
    ann.batch_execute(table).await.unwrap();
    let grow = "ALTER TABLE t ADD d TEXT GENERATED ALWAYS AS (repeat('x', 200000 + id)) STORED";
    let error = ann.batch_execute(grow).await.unwrap_err();
    assert!(format!("{error:?}").contains("user_max_bytes"), "{error:?}");
}

#[tokio::test]
async fn large_conditions_count_towards_the_memory_of_their_user() {
    let cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    root.ok("CREATE NAMESPACE app; CREATE USER TABLE app.notes (id INT PRIMARY KEY, body TEXT)")
        .await;
    let large = path("app.notes", &[("where", "body <> repeat('x', 20000000)")]);
    let (user, url) = (
        root.create_with_key("ann", "user").await,
        cluster.urls().remove(0),
    );
    let headers = [("Authorization", &*user.bearer())];
    let mut streams = Vec::new();
    let status = loop {
        match user.api().try_events(&url, &large, &headers).await {
            Ok(events) => streams.push(events),
            Err(status) => break status,
        }
        assert!(streams.len() <= 6, "the conditions take more than 128 MiB");
    };
    assert_eq!(status, Some(429));
    let other = root.create_with_key("bob", "user").await;
    let mut events = other.follow(&url, &path("app.notes", &[]), "").await;
    assert_eq!(events.next().await.unwrap().name, "ready");
}
