//! PostgreSQL's drivers and tools can use every node.

use std::future::poll_fn;
use std::process::Command;

use cluster_tests::user::ROOT_PASSWORD;
use cluster_tests::{Cluster, User, size};
use tokio_postgres::error::SqlState;
use tokio_postgres::types::Type;
use tokio_postgres::{AsyncMessage, Client, Config, NoTls, Row, SimpleQueryMessage};

/// Returns the settings with which a user of Duet connects to a node.
pub fn config(cluster: &Cluster, node: usize, user: &str, password: &str) -> Config {
    let address = cluster.nodes()[node].pg;
    let mut config = Config::new();
    config.host(address.ip().to_string()).port(address.port());
    config.user(user).password(password).dbname("duet");
    config
}

/// Connects to a node as a user of Duet.
pub async fn connect(cluster: &Cluster, node: usize, user: &str, password: &str) -> Client {
    let (client, connection) = config(cluster, node, user, password)
        .connect(NoTls)
        .await
        .unwrap_or_else(|error| panic!("node {node}: {error:?}"));
    tokio::spawn(connection);
    client
}

pub async fn root(cluster: &Cluster, node: usize) -> Client {
    connect(cluster, node, "root", ROOT_PASSWORD).await
}

#[tokio::test]
async fn a_driver_writes_and_reads_every_type_on_every_node() {
    let cluster = Cluster::start(3).await;
    let first = root(&cluster, 0).await;
    first
        .batch_execute(
            "CREATE NAMESPACE pg_types;
             CREATE TABLE pg_types.t (id INT PRIMARY KEY, small SMALLINT, big BIGINT, f DOUBLE,
                 ok BOOLEAN, words TEXT, raw BYTES, day DATE, at TIMESTAMP, doc JSON)",
        )
        .await
        .unwrap();
    for node in 0..3 {
        let client = root(&cluster, node).await;
        let id = i32::try_from(node).unwrap();
        let insert = client
            .prepare(
                "INSERT INTO pg_types.t
                 VALUES ($1, $2, $3, $4, $5, $6, $7, '2026-04-18', now(), '{}')",
            )
            .await
            .unwrap();
        assert_eq!(insert.params()[..3], [Type::INT4, Type::INT2, Type::INT8]);
        let (small, big, f, words, raw) = (7_i16, 1_i64 << 60, 0.1_f64, "é", vec![0_u8, 255]);
        let inserted = client
            .execute(&insert, &[&id, &small, &big, &f, &true, &words, &raw])
            .await;
        assert_eq!(inserted.unwrap(), 1);
        let select =
            "SELECT small, big, f, ok, words, raw, day::text FROM pg_types.t WHERE id = $1";
        let row = client.query_one(select, &[&id]).await.unwrap();
        assert_eq!(row.get::<_, i16>("small"), small);
        assert_eq!(row.get::<_, i64>("big"), big);
        assert!((row.get::<_, f64>("f") - f).abs() < f64::EPSILON);
        assert!(row.get::<_, bool>("ok"));
        assert_eq!(row.get::<_, String>("words"), words);
        assert_eq!(row.get::<_, Vec<u8>>("raw"), raw);
        assert_eq!(row.get::<_, String>("day"), "2026-04-18");
    }
    let count = first
        .query_one("SELECT count(*) FROM pg_types.t", &[])
        .await;
    assert_eq!(count.unwrap().get::<_, i64>(0), 3);
    let update = "UPDATE pg_types.t SET small = small + 1 WHERE id > $1 RETURNING id, small";
    let updated = first.query(update, &[&0_i32]).await.unwrap();
    assert_eq!(updated.len(), 2);
    assert_eq!(updated[0].get::<_, i16>("small"), 8);
}

#[tokio::test]
async fn transactions_report_conflicts_and_errors_with_sqlstate_codes() {
    let cluster = Cluster::start(3).await;
    let (mut one, two) = (root(&cluster, 0).await, root(&cluster, 1).await);
    one.batch_execute(
        "CREATE NAMESPACE pg_tx; CREATE TABLE pg_tx.t (id INT PRIMARY KEY, v INT);
         INSERT INTO pg_tx.t VALUES (1, 10)",
    )
    .await
    .unwrap();
    let read = "SELECT v FROM pg_tx.t WHERE id = 1";
    let transaction = one.transaction().await.unwrap();
    let set = "UPDATE pg_tx.t SET v = v + 1 WHERE id = 1";
    transaction.execute(set, &[]).await.unwrap();
    let own: i32 = transaction.query_one(read, &[]).await.unwrap().get(0);
    let others: i32 = two.query_one(read, &[]).await.unwrap().get(0);
    assert_eq!((own, others), (11, 10));
    two.execute(set, &[]).await.unwrap();
    let conflict = transaction.commit().await.unwrap_err();
    assert_eq!(conflict.code(), Some(&SqlState::T_R_SERIALIZATION_FAILURE));

    // After the conflict, the connection still works, and the repeated transaction succeeds.
    let mut transaction = one.transaction().await.unwrap();
    transaction.execute(set, &[]).await.unwrap();
    let savepoint = transaction.transaction().await.unwrap();
    let duplicate = savepoint
        .execute("INSERT INTO pg_tx.t VALUES (1, 0)", &[])
        .await;
    let code = duplicate.unwrap_err().code().cloned();
    assert_eq!(code, Some(SqlState::UNIQUE_VIOLATION));
    savepoint.rollback().await.unwrap();
    transaction.commit().await.unwrap();
    let value: i32 = two.query_one(read, &[]).await.unwrap().get(0);
    assert_eq!(value, 12);

    let aborted = one.batch_execute("BEGIN; SELECT 1/0").await.unwrap_err();
    assert_eq!(aborted.code(), Some(&SqlState::DIVISION_BY_ZERO));
    let ignored = one.batch_execute("SELECT 1").await.unwrap_err();
    assert_eq!(ignored.code(), Some(&SqlState::IN_FAILED_SQL_TRANSACTION));
    one.batch_execute("ROLLBACK").await.unwrap();
}

#[tokio::test]
async fn rollback_to_a_savepoint_restores_the_search_path() {
    let cluster = Cluster::start(3).await;
    let client = root(&cluster, 1).await;
    client
        .batch_execute(
            "CREATE NAMESPACE pg_save; CREATE NAMESPACE pg_save_b;
             CREATE TABLE pg_save.t (id INT PRIMARY KEY); USE pg_save",
        )
        .await
        .unwrap();
    for text in [
        "BEGIN",
        "SAVEPOINT a",
        "SET search_path TO pg_save_b",
        "SAVEPOINT b",
        "USE pg_save_b",
        "ROLLBACK TO a",
        "INSERT INTO t VALUES (1)",
        "COMMIT",
        "INSERT INTO t VALUES (2)",
    ] {
        let done = client.batch_execute(text).await;
        done.unwrap_or_else(|error| panic!("{text}: {error:?}"));
    }
}

#[tokio::test]
async fn several_statements_in_one_message_commit_together() {
    let cluster = Cluster::start(3).await;
    let client = root(&cluster, 2).await;
    client
        .batch_execute(
            "CREATE NAMESPACE pg_many; SET search_path TO pg_many;
             CREATE TABLE t (id INT PRIMARY KEY)",
        )
        .await
        .unwrap();
    let twice = "INSERT INTO t VALUES (1); INSERT INTO t VALUES (1)";
    for text in [twice, &format!("USE pg_many; {twice}")] {
        let failed = client.batch_execute(text).await.unwrap_err();
        assert_eq!(failed.code(), Some(&SqlState::UNIQUE_VIOLATION), "{text}");
    }
    let messages = client
        .simple_query("SELECT count(*) FROM t; SHOW search_path")
        .await
        .unwrap();
    let values: Vec<Option<&str>> = messages
        .iter()
        .filter_map(|message| match message {
            SimpleQueryMessage::Row(row) => Some(row.get(0)),
            _ => None,
        })
        .collect();
    assert_eq!(values, [Some("0"), Some("pg_many")]);
}

#[tokio::test]
async fn passwords_and_permissions_are_checked() {
    let cluster = Cluster::start(3).await;
    let admin: User = cluster.root().await;
    admin.create("pg_guest", "user").await;
    let guest = connect(&cluster, 1, "pg_guest", cluster_tests::user::PASSWORD).await;
    let refused = guest
        .batch_execute("CREATE NAMESPACE pg_guests")
        .await
        .unwrap_err();
    assert_eq!(refused.code(), Some(&SqlState::INSUFFICIENT_PRIVILEGE));
    let wrong = config(&cluster, 1, "pg_guest", "wrong");
    let refused = wrong.connect(NoTls).await.err().expect("is refused");
    assert_eq!(refused.code(), Some(&SqlState::INVALID_PASSWORD));
}

#[tokio::test]
async fn connections_of_one_user_leave_memory_to_others() {
    let cluster = Cluster::start(1).await;
    let admin: User = cluster.root().await;
    admin.create("mallory", "user").await;
    let mut greedy = Vec::new();
    for _ in 0..5 {
        greedy.push(connect(&cluster, 0, "mallory", cluster_tests::user::PASSWORD).await);
    }
    let mut transactions = Vec::new();
    for client in &mut greedy {
        transactions.push(client.transaction().await.unwrap());
    }
    // All connections of a user can hold 256 MiB, see `types::limits`. These portals (results that
    // the client has not read to the end) would hold 280 MiB.
    let words = "x".repeat(7 * 1024 * 1024);
    let (mut portals, mut refused) = (Vec::new(), None);
    for at in 0..40 {
        let transaction = &transactions[at / 8];
        match transaction.bind("SELECT $1::text", &[&words]).await {
            Ok(portal) => portals.push(portal),
            Err(error) => {
                refused = Some(error);
                break;
            }
        }
    }
    let refused = refused.expect("the user holds too much");
    assert_eq!(refused.code(), Some(&SqlState::OUT_OF_MEMORY), "{refused}");

    let large = "SELECT repeat('x', 2000000)";
    let other = root(&cluster, 0).await;
    let row = other.query_one(large, &[]).await.unwrap();
    assert_eq!(row.get::<_, &str>(0).len(), 2_000_000);

    // The refused connection still works, and closing the portals has freed the memory.
    drop((portals, transactions));
    let last = greedy.last().unwrap();
    let row = last.query_one(large, &[]).await.unwrap();
    assert_eq!(row.get::<_, &str>(0).len(), 2_000_000);
}

#[tokio::test]
async fn the_catalog_describes_tables_to_drivers() {
    let cluster = Cluster::start(3).await;
    let client = root(&cluster, 1).await;
    client
        .batch_execute(
            "CREATE NAMESPACE pg_cat; SET search_path TO pg_cat;
             CREATE TABLE orders (id BIGINT PRIMARY KEY, price DECIMAL(10, 2), note TEXT NOT NULL,
                 details JSONB, sent TIMESTAMPTZ, seen TIMESTAMP)",
        )
        .await
        .unwrap();
    let names = vec!["orders", "nothing"];
    let tables = client
        .query(
            "SELECT c.oid, c.relkind, n.nspname FROM pg_class c
             JOIN pg_namespace n ON n.oid = c.relnamespace
             WHERE c.relname = ANY($1) AND n.nspname = current_schema()",
            &[&names],
        )
        .await
        .unwrap();
    assert_eq!(tables.len(), 1);
    let oid: u32 = tables[0].get(0);
    assert_eq!(tables[0].get::<_, i8>(1), i8::try_from(b'r').unwrap());
    assert_eq!(tables[0].get::<_, String>(2), "pg_cat");
    let columns = client
        .query(
            "SELECT a.attname, pg_catalog.format_type(a.atttypid, a.atttypmod), a.attnotnull
             FROM pg_catalog.pg_attribute a
             WHERE a.attrelid = $1 AND a.attnum > 0 AND NOT a.attisdropped ORDER BY a.attnum",
            &[&oid],
        )
        .await
        .unwrap();
    let columns: Vec<(String, String, bool)> = columns
        .iter()
        .map(|row| (row.get(0), row.get(1), row.get(2)))
        .collect();
    let column = |name: &str, of: &str, is_not_null| (name.to_owned(), of.to_owned(), is_not_null);
    assert_eq!(
        columns,
        [
            column("id", "bigint", true),
            column("price", "numeric(10,2)", false),
            column("note", "text", true),
            column("details", "jsonb", false),
            column("sent", "timestamp with time zone", false),
            column("seen", "timestamp without time zone", false),
        ]
    );
}

#[tokio::test]
async fn calculated_times_have_the_zone_of_their_columns() {
    let cluster = Cluster::start(3).await;
    let client = root(&cluster, 2).await;
    client
        .batch_execute(
            "CREATE NAMESPACE pg_zone;
             CREATE TABLE pg_zone.t (id INT PRIMARY KEY, sent TIMESTAMPTZ, seen TIMESTAMP)",
        )
        .await
        .unwrap();
    let query =
        "SELECT now(), max(sent), max(sent) + INTERVAL '1 day', date_trunc('day', max(sent)),
        now()::timestamp, max(seen), max(sent)::timestamp FROM pg_zone.t";
    let query = client.prepare(query).await.unwrap();
    let types: Vec<Type> = query.columns().iter().map(|c| c.type_().clone()).collect();
    let (instant, local) = (Type::TIMESTAMPTZ, Type::TIMESTAMP);
    assert_eq!(
        types[..4],
        [instant.clone(), instant.clone(), instant.clone(), instant]
    );
    assert_eq!(types[4..], [local.clone(), local.clone(), local]);
}

#[tokio::test]
async fn listen_notifies_a_client_of_new_messages() {
    let cluster = Cluster::start(3).await;
    let (mut messages, listener) = {
        let config = config(&cluster, 0, "root", ROOT_PASSWORD);
        let (client, mut connection) = config.connect(NoTls).await.unwrap();
        let (sender, receiver) = tokio::sync::mpsc::unbounded_channel();
        tokio::spawn(async move {
            while let Some(Ok(message)) = poll_fn(|context| connection.poll_message(context)).await
            {
                if let AsyncMessage::Notification(notification) = message {
                    drop(sender.send(notification.channel().to_owned()));
                }
            }
        });
        (receiver, client)
    };
    let writer = root(&cluster, 1).await;
    for statement in [
        "CREATE NAMESPACE pg_news",
        "CREATE TABLE pg_news.t (id INT PRIMARY KEY)",
        "CREATE TOPIC pg_news.orders",
        "ALTER TOPIC pg_news.orders ADD SOURCE pg_news.t ON INSERT",
        "CREATE TOPIC pg_news.other",
        "ALTER TOPIC pg_news.other ADD SOURCE pg_news.t ON INSERT",
    ] {
        writer.batch_execute(statement).await.unwrap();
    }
    let unknown = listener.batch_execute("LISTEN orders").await.unwrap_err();
    assert_eq!(unknown.code(), Some(&SqlState::UNDEFINED_TABLE));
    let listen = "SET search_path TO pg_news; LISTEN orders";
    listener.batch_execute(listen).await.unwrap();
    for undone in [
        "BEGIN; UNLISTEN *; LISTEN other; ROLLBACK",
        "BEGIN; SAVEPOINT s; UNLISTEN orders; LISTEN other; ROLLBACK TO s; COMMIT; RESET ALL",
    ] {
        listener.batch_execute(undone).await.unwrap();
    }
    for id in 0..2 {
        let insert = format!("INSERT INTO pg_news.t VALUES ({id})");
        writer.batch_execute(&insert).await.unwrap();
        assert_eq!(messages.recv().await.as_deref(), Some("orders"));
    }
    listener.batch_execute("UNLISTEN *").await.unwrap();
}

#[tokio::test]
async fn workers_acknowledge_their_own_messages_by_lease() {
    let cluster = Cluster::start(3).await;
    let (one, two) = (root(&cluster, 0).await, root(&cluster, 1).await);
    for statement in [
        "CREATE NAMESPACE pg_work",
        "CREATE TABLE pg_work.t (id INT PRIMARY KEY)",
        "CREATE TOPIC pg_work.jobs",
        "ALTER TOPIC pg_work.jobs ADD SOURCE pg_work.t ON INSERT",
        "INSERT INTO pg_work.t VALUES (1), (2)",
    ] {
        one.batch_execute(statement).await.unwrap();
    }
    let consume = "CONSUME FROM pg_work.jobs GROUP $1 FROM EARLIEST LIMIT $2";
    let first = one.query_one(consume, &[&"g", &1_i64]).await.unwrap();
    let second = two.query_one(consume, &[&"g", &1_i64]).await.unwrap();
    let ack = |message: &Row| {
        let lease: &str = message.get("lease_id");
        format!("BEGIN; ACK pg_work.jobs GROUP 'g' LEASE '{lease}'; COMMIT")
    };
    // This acknowledges only the second message. The first one is leased to another worker.
    let lease: &str = second.get("lease_id");
    let by_lease = "ACK pg_work.jobs GROUP $1 LEASE $2";
    two.execute(by_lease, &[&"g", &lease]).await.unwrap();
    one.batch_execute(&ack(&first)).await.unwrap();
    let again = one.batch_execute(&ack(&first)).await.unwrap_err();
    // The error must not have the code of a conflict, because clients would repeat the transaction.
    let state = SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE;
    assert_eq!(again.code(), Some(&state), "{again}");
}

/// Runs a command in `psql` and returns its output. `form` is the flag for the output format:
/// `--csv`, or `--no-align`, which also prints what follows a table.
async fn psql(cluster: &Cluster, form: &'static str, command: &'static str) -> String {
    psql_with(cluster, "", form, command).await
}

/// Same as [`psql`], with additional parameters of the connection, such as `?sslmode=require`.
pub async fn psql_with(
    cluster: &Cluster,
    parameters: &str,
    form: &'static str,
    command: &'static str,
) -> String {
    let address = cluster.nodes()[0].pg;
    let url = format!("postgres://root@{address}/duet{parameters}");
    let run = move || {
        Command::new("psql")
            .args([&url, "--no-psqlrc", form, "--command", command])
            .env("PGPASSWORD", ROOT_PASSWORD)
            .output()
    };
    let output = tokio::task::spawn_blocking(run).await.unwrap();
    let output = output.expect("`psql` is installed: run `cargo xtask setup`");
    assert!(output.status.success(), "{command}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[tokio::test]
async fn psql_connects() {
    let cluster = Cluster::start(size::nodes()).await;
    let text = psql(&cluster, "--csv", "SELECT 1 AS one, 'é' AS letter").await;
    assert_eq!(text, "one,letter\n1,é\n");
}

#[tokio::test]
async fn psql_describes_and_copies_tables() {
    let cluster = Cluster::start(size::nodes()).await;
    let client = root(&cluster, 0).await;
    client
        .batch_execute(
            "CREATE NAMESPACE pg_psql;
             CREATE TABLE pg_psql.orders (id INT PRIMARY KEY, note TEXT DEFAULT 'none')",
        )
        .await
        .unwrap();
    let tables = psql(&cluster, "--csv", "\\dt pg_psql.*").await;
    assert_eq!(
        tables,
        "Schema,Name,Type,Owner\npg_psql,orders,table,root\n"
    );
    let table = psql(&cluster, "--no-align", "\\d pg_psql.orders").await;
    assert_eq!(
        table,
        "Table \"pg_psql.orders\"\nColumn|Type|Collation|Nullable|Default\n\
         id|integer||not null|\nnote|text|||'none'::text\n\
         Indexes:\n    \"orders_pkey\" PRIMARY KEY, btree (id)\n"
    );
    let copy = "\\copy pg_psql.orders from program 'printf \"1,a\\n2,\\n\"' csv";
    psql(&cluster, "--csv", copy).await;
    let copy = "\\copy (select * from pg_psql.orders order by id) to stdout csv header";
    assert_eq!(psql(&cluster, "--csv", copy).await, "id,note\n1,a\n2,\n");
    for command in ["\\d", "\\dn", "\\du", "\\l", "\\dv", "\\di", "\\ds", "\\df"] {
        psql(&cluster, "--csv", command).await;
    }
}
