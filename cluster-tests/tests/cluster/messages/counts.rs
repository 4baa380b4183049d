//! The number of a signal or a cancel includes the earlier statements of its transaction.

use cluster_tests::{Cluster, Reply, User};
use serde_json::{Value, json};

use crate::messages::steps::{SCHEMA, chat, lease};
use crate::transactions::open_transactions::Open;

/// Returns the numbers of the signals and cancels in a response.
fn counts(reply: &Reply) -> Vec<u64> {
    let results = reply.results().iter();
    let counted = results.filter(|of| of["schema"][0]["name"] == "messages");
    let number = |of: &Value| of["rows"][0][0].as_str().unwrap().parse().unwrap();
    counted.map(number).collect()
}

#[tokio::test]
async fn a_count_includes_the_earlier_statements_of_its_transaction() {
    let own = chat().await;
    own.given(&["CREATE TABLE {ns}.large (id INT PRIMARY KEY, text TEXT)"])
        .await;
    let (root, agent) = (&own.root, &own.agent);
    let publish = |key: &str| format!("PUBLISH INTO {{ns}}.work VALUES ('{key}', '1')");
    let cancel = |key: &str| format!("CANCEL {{ns}}.work KEY '{key}'");
    let signal = |key: &str| format!("SIGNAL {{ns}}.work KEY '{key}' NAME 'go'");
    let of_alice = format!("{} FOR USER {}", cancel("7"), own.alice.name);
    let ack = format!("ACK {}", lease(agent, &own.ns).await);
    root.ok(&own.sql(&publish("dead"))).await;
    let reject = format!("NACK {} WITH (reject = true)", lease(agent, &own.ns).await);
    agent.ok(&reject).await;
    let ask = "INSERT INTO {ns}.asked VALUES (1, 'row'), (2, 'row'), (3, 'other')".to_owned();
    let large =
        "INSERT INTO {ns}.large SELECT n, repeat('x', 1 << 20) FROM generate_series(1, 5) n";
    let statements = [
        (ack, None),
        (of_alice, Some(0)),
        ("REDRIVE {ns}.dead".to_owned(), None),
        (cancel("dead"), Some(1)),
        (cancel("dead"), Some(0)),
        (signal("new"), Some(0)),
        (publish("new"), None),
        (ask, None),
        (large.to_owned(), None),
        (signal("new"), Some(1)),
        (cancel("row") + " FOR USER root", Some(2)),
        (cancel("new"), Some(1)),
        (signal("new"), Some(0)),
    ];
    let expected: Vec<u64> = statements.iter().filter_map(|(_, count)| *count).collect();
    let statements = statements.map(|(sql, _)| own.sql(&sql));

    let (open, mut found) = (Open::begin(root).await, Vec::new());
    for sql in &statements {
        found.extend(counts(&open.sql(sql).await));
    }
    assert_eq!(found, expected);
    let undone = format!("SAVEPOINT s; {}; ROLLBACK TO s", publish("late"));
    open.sql(&own.sql(&undone)).await.results();
    root.ok(&own.sql(&publish("late"))).await;
    assert_eq!(counts(&open.sql(&own.sql(&cancel("late"))).await), [1]);
    open.sql("ROLLBACK").await.results();
    // A reset depends on the signal's step, and on the offset of another key's message.
    let reset = "RESET CONSUMER GROUP 'g' ON {ns}.work PARTITION 0 TO";
    let (step, other, late) = (signal("late"), publish("other"), cancel("late"));
    for (to, count) in [(0, 1), (4, 0)] {
        let sql = format!("BEGIN; {step}; {other}; {reset} {to}; {late}; ROLLBACK");
        assert_eq!(counts(&root.sql(&own.sql(&sql)).await), [1, count]);
    }

    let all = format!("BEGIN; {}", statements.join("; "));
    assert_eq!(
        counts(&root.sql(&format!("{all}; ROLLBACK")).await),
        expected
    );
    let (all, key) = (
        format!("{all}; COMMIT"),
        [("Idempotency-Key", own.ns.as_str())],
    );
    for _ in 0..2 {
        let reply = root.sql_on(root.api().next_url(), &all, &key).await;
        assert_eq!(counts(&reply), expected);
    }
}

#[tokio::test]
async fn repeated_counts_follow_savepoints_other_clients_and_dead_letters() {
    let own = chat().await;
    own.given(&["CREATE CONSUMER GROUP 'g' ON {ns}.dead WITH (ordered_by_key = true)"])
        .await;
    let publish = own.sql("PUBLISH INTO {ns}.work VALUES ('k', '1')");
    let cancel = own.sql("CANCEL {ns}.work KEY 'k'");
    let signal = own.sql("SIGNAL {ns}.work KEY 'k' NAME 'go'");
    let open = Open::begin(&own.root).await;
    let run = async |sql: &str| counts(&open.sql(sql).await);
    let pairs = format!("{publish}; {cancel};").repeat(3);
    assert_eq!(run(&pairs).await, [1; 3]);
    let other = own.sql("PUBLISH INTO {ns}.work VALUES ('other', '1')");
    let undone = format!("SAVEPOINT s; {publish}; {signal}; ROLLBACK TO s; {other}");
    assert_eq!(run(&format!("{undone}; {cancel}")).await, [1, 0]);
    assert_eq!(run(&signal).await, [0]);
    open.sql("ROLLBACK").await.results();

    let open = Open::begin(&own.root).await;
    let run = async |sql: &str| counts(&open.sql(sql).await);
    let of_alice = format!("KEY 7 FOR USER {}", own.alice.name);
    let (message, ns) = (lease(&own.agent, &own.ns).await, &own.ns);
    let ended = format!(
        "CANCEL {ns}.work {of_alice}; NACK {message} WITH (reject = true);
        CANCEL {ns}.dead {of_alice}"
    );
    assert_eq!(
        run(&ended).await,
        [1, 0],
        "a cancelled job leaves no letter"
    );
    assert_eq!(run(&signal).await, [0]);
    own.root.ok(&publish).await;
    assert_eq!(run(&signal).await, [1]);
    let consume = format!("CONSUME FROM {ns}.work GROUP 'g' LIMIT 1");
    let leased = format!("{signal}; {consume}; {cancel}; {cancel}");
    assert_eq!(run(&leased).await, [1; 3], "a leased job counts again");
}

/// A node with the schema of [`chat`] in `public`.
struct Node {
    cluster: Cluster,
    root: User,
}

impl Node {
    async fn start() -> Node {
        let cluster = Cluster::start(1).await;
        let root = cluster.root().await;
        root.ok(&SCHEMA.replace("{ns}", "public")).await;
        root.ok("CREATE TABLE public.large (id INT PRIMARY KEY, text TEXT)")
            .await;
        Node { cluster, root }
    }

    async fn keys_read(&self) -> usize {
        let metrics = self.cluster.metrics(0).await;
        metrics.get("duet_sql_keys_read_total") as usize
    }

    async fn publish(&self, keys: impl IntoIterator<Item = String>) {
        let rows = Vec::from_iter(keys.into_iter().map(|key| format!("('{key}', '1')")));
        let publish = format!("PUBLISH INTO public.work VALUES {}", rows.join(","));
        self.root.ok(&publish).await;
    }

    /// Leases messages, and returns the words with which a statement names each of them.
    async fn consume(&self, limit: usize) -> Vec<String> {
        let consume = format!("CONSUME FROM public.work GROUP 'g' LIMIT {limit}");
        let named = |row: &Value| {
            let [lease, offset] = ["lease_id", "offset"].map(|of| row[of].as_str().unwrap());
            format!("public.work GROUP 'g' LEASE '{lease}' OFFSETS ({offset})")
        };
        self.root.rows(&consume).await.iter().map(named).collect()
    }
}

#[tokio::test]
async fn a_count_does_not_repeat_the_statements_before_it() {
    const ROUNDS: usize = 120;
    let node = Node::start().await;
    // One lease has all messages, or each round takes a new one.
    for (name, leased_first) in [("batch", ROUNDS), ("single", 1)] {
        node.publish((0..ROUNDS).map(|n| format!("{name}{n}")))
            .await;
        let mut leased = node.consume(leased_first).await.into_iter();
        let (open, before) = (Open::begin(&node.root).await, node.keys_read().await);
        let large = format!(
            "INSERT INTO public.large SELECT {leased_first}0 + n, repeat('x', 1 << 20)
            FROM generate_series(1, 5) n"
        );
        open.sql(&large).await.results();
        for round in 0..ROUNDS {
            let message = match leased.next() {
                Some(message) => message,
                None => node.consume(1).await.remove(0),
            };
            let other = format!("INSERT INTO public.done VALUES ({leased_first}000 + {round})");
            node.root.ok(&other).await;
            let key = format!("public.work KEY '{name}{round}'");
            let sql = format!(
                "SAVEPOINT s; ACK {message}; SIGNAL {key} NAME 'go'; ROLLBACK TO s; RELEASE s;
                SIGNAL {key} NAME 'go'; ACK {message}; CANCEL {key}"
            );
            assert_eq!(counts(&open.sql(&sql).await), [0, 1, 0], "{name} {round}");
        }
        // Repeating all earlier acks and cancels in each count would read thousands.
        let read = (node.keys_read().await - before) / ROUNDS;
        assert!(read < 1_000, "{name}: {read} keys in a round");
        open.sql("COMMIT").await.results();
    }
}

#[tokio::test]
async fn a_long_transaction_counts_the_jobs_that_others_add_and_end() {
    let node = Node::start().await;
    let open = Open::begin(&node.root).await;
    let run = async |sql: &str| counts(&open.sql(sql).await);
    run("BEGIN ISOLATION LEVEL READ COMMITTED").await;
    let cancel = |key: &str| format!("CANCEL public.work KEY '{key}'");
    node.publish(["added", "ended"].map(String::from)).await;
    assert_eq!(run(&cancel("added")).await, [1]);
    node.root.ok(&cancel("ended")).await;
    node.root.ok(&cancel("added")).await;
    assert_eq!(run(&cancel("ended")).await, [0]);

    // The committed state shows none of these jobs.
    node.publish(["failed".to_owned()]).await;
    let reject = format!("NACK {} WITH (reject = true)", node.consume(1).await[0]);
    node.root.ok(&reject).await;
    let redrive = format!("REDRIVE public.dead; {}", cancel("failed"));
    assert_eq!(run(&redrive).await, [1]);
    let queue =
        "CREATE CONSUMER GROUP 'g' ON public.dead FROM EARLIEST WITH (ordered_by_key = true)";
    open.sql(queue).await.results();
    node.root
        .ok("PUBLISH INTO public.dead VALUES ('late', '1')")
        .await;
    assert_eq!(run("CANCEL public.dead KEY 'late'").await, [1]);
}

#[tokio::test]
async fn a_nack_leaves_a_letter_unless_another_client_has_ended_its_job() {
    let node = Node::start().await;
    let queue = "CREATE CONSUMER GROUP 'g' ON public.dead WITH (ordered_by_key = true)";
    node.root.ok(queue).await;
    node.publish(["a", "b"].map(String::from)).await;
    let (leased, open) = (node.consume(2).await, Open::begin(&node.root).await);
    let run = async |sql: &str| counts(&open.sql(sql).await);
    let rejected = Vec::from_iter(
        leased
            .iter()
            .map(|of| format!("NACK {of} WITH (reject = true)")),
    );
    run(&rejected.join(";")).await;
    let signal = |key: &str| format!("SIGNAL public.dead KEY '{key}' NAME 'go';");
    assert_eq!(run(&signal("a")).await, [1]);
    node.root.ok("CANCEL public.work KEY 'b'").await;
    assert_eq!(run(&(signal("a") + &signal("b"))).await, [1, 0]);
}

#[tokio::test]
async fn a_count_follows_the_commands_of_a_shared_lease() {
    let node = Node::start().await;
    node.root
        .ok("CREATE TOPIC public.letters;
            CREATE CONSUMER GROUP 'g' ON public.letters WITH (ordered_by_key = true)")
        .await;
    node.publish(["a", "b"].map(String::from)).await;
    let first = node.consume(2).await.remove(0);
    let (all, _) = first.split_once(" OFFSETS").unwrap();
    let [a, b] = ["a", "b"].map(|key| format!("CANCEL public.work KEY '{key}'"));
    let spawn = format!("SPAWN {all} NAME 'c' INTO public.letters GROUP 'g' PAYLOAD '1'");
    let letters = "ALTER CONSUMER GROUP 'g' ON public.work WITH (dead_letter = 'public.letters')";
    let letter = "CANCEL public.letters KEY 'a'";
    for (sql, expected) in [
        (format!("ACK {first}; {a}; {b}"), [0, 1]),
        (format!("ACK {all}; {a}; {b}"), [0, 0]),
        (
            format!("ACK public.work GROUP 'g' UPTO OFFSET 0; {a}; {b}"),
            [0, 1],
        ),
        (format!("ACK {first}; {spawn}; ACK {all}; {a}; {b}"), [0, 1]),
        (
            format!("{letters}; NACK {all} WITH (reject = true); {a}; {letter}"),
            [1, 1],
        ),
    ] {
        let reply = node.root.sql(&format!("BEGIN; {sql}; ROLLBACK")).await;
        assert_eq!(counts(&reply), expected, "{sql}");
    }
}

#[tokio::test]
async fn a_commit_reaches_only_the_jobs_that_were_counted() {
    let node = Node::start().await;
    let cancel = "CANCEL public.work KEY 'k'";
    let open = Open::begin(&node.root).await;
    assert_eq!(counts(&open.sql(cancel).await), [0]);
    node.publish(["k".to_owned()]).await;
    open.sql("COMMIT").await.results();

    for sql in [cancel, "SIGNAL public.work KEY 'k' NAME 'go'"] {
        let open = Open::begin(&node.root).await;
        assert_eq!(counts(&open.sql(sql).await), [1]);
        let replace = format!("{cancel}; PUBLISH INTO public.work VALUES ('k', '2')");
        assert_eq!(counts(&node.root.sql(&replace).await), [1]);
        let refusal = open.sql("COMMIT").await;
        assert_eq!(refusal.body["error"]["sqlstate"], "40001", "{sql}");
    }

    // The transaction's own message gets a later offset than in its count.
    let open = Open::begin(&node.root).await;
    let own = format!("PUBLISH INTO public.work VALUES ('k', '3'); {cancel}");
    assert_eq!(counts(&open.sql(&own).await), [2]);
    node.publish(["other".to_owned()]).await;
    open.sql("COMMIT").await.results();
    let again = format!("{cancel} WITH (exact = $1)");
    let again = node.root.sql_params(&again, json!([true])).await;
    assert_eq!(counts(&again), [0]);
}

#[tokio::test]
async fn a_cancel_of_10_005_jobs_ends_all_or_says_to_send_it_alone() {
    let node = Node::start().await;
    let publish = "PUBLISH INTO public.work SELECT 'k', '1' FROM generate_series(1, 10005)";
    node.root.ok(publish).await;
    let cancel = "CANCEL public.work KEY 'k'";
    for end in ["COMMIT", "ROLLBACK"] {
        let refusal = node.root.sql(&format!("BEGIN; {cancel}; {end}")).await;
        let message = refusal.body["error"]["message"].as_str().unwrap();
        assert!(message.contains("send it alone"), "{message}");
    }
    for _ in 0..2 {
        let (url, key) = (node.root.api().next_url(), [("Idempotency-Key", "all")]);
        assert_eq!(counts(&node.root.sql_on(url, cancel, &key).await), [10_005]);
    }
    assert!(node.consume(1).await.is_empty());
}
