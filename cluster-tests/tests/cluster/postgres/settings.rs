//! Settings of PostgreSQL clients: those of the startup message, and those that end with a
//! transaction.

use cluster_tests::user::ROOT_PASSWORD;
use cluster_tests::{Cluster, size};
use futures::TryStreamExt;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::Type;
use tokio_postgres::{Client, Column, NoTls};

use crate::postgres::clients::{config, root};
use crate::postgres::time_zones::value;

async fn connect(cluster: &Cluster, options: &str) -> Result<Client, tokio_postgres::Error> {
    let mut config = config(cluster, cluster.nodes().len() - 1, "root", ROOT_PASSWORD);
    let (client, connection) = config.options(options).connect(NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
}

async fn assert_read_only(client: &Client, statements: &str) {
    let error = client.batch_execute(statements).await.unwrap_err();
    assert_eq!(
        error.code(),
        Some(&SqlState::READ_ONLY_SQL_TRANSACTION),
        "{statements}"
    );
}

#[tokio::test]
async fn the_options_of_a_connection_are_its_defaults() {
    let cluster = Cluster::start(size::nodes()).await;
    let options = r"-c default_transaction_read_only=on -c app.tenant=a\ b --search-path=shop";
    let client = connect(&cluster, options).await.unwrap();
    for reset in [
        "RESET app.tenant; RESET search_path; SET default_transaction_read_only TO DEFAULT",
        "RESET ALL",
        "DISCARD ALL",
    ] {
        let change =
            "SET app.tenant = c; SET search_path = d; SET default_transaction_read_only = off";
        client.batch_execute(change).await.unwrap();
        client.batch_execute(reset).await.unwrap();
        assert_eq!(value(&client, "SHOW app.tenant").await, "a b", "{reset}");
        assert_eq!(value(&client, "SHOW search_path").await, "shop", "{reset}");
        assert_read_only(&client, "CREATE NAMESPACE never_created").await;
    }
}

#[tokio::test]
async fn an_option_that_cannot_be_obeyed_ends_the_connection() {
    let cluster = Cluster::start(size::nodes()).await;
    for (options, named) in [
        ("-c role=alice", "role"),
        ("-c default_transaction_isolation=serializable", "isolation"),
    ] {
        let error = connect(&cluster, options).await.expect_err(options);
        let message = error.as_db_error().expect(options).message();
        assert!(
            message.to_lowercase().contains(named),
            "{options}: {message}"
        );
    }
}

#[tokio::test]
async fn local_settings_last_until_the_end_of_their_message_or_transaction() {
    let cluster = Cluster::start(3).await;
    let client = root(&cluster, 2).await;
    assert_read_only(
        &client,
        "SET TRANSACTION READ ONLY; CREATE NAMESPACE never_created",
    )
    .await;
    let local = "SET LOCAL app.tenant = 'a'; SELECT current_setting('app.tenant')";
    assert_eq!(value(&client, local).await, "a");
    assert_eq!(value(&client, "SHOW app.tenant").await, "");
    assert_eq!(
        value(&client, "SELECT set_config('app.new', NULL, true)").await,
        ""
    );
    let failing = "SET intervalstyle = iso_8601; SELECT 1 / 0";
    client.batch_execute(failing).await.unwrap_err();
    for undone in [
        "SET intervalstyle = iso_8601; ROLLBACK",
        "BEGIN; SET LOCAL intervalstyle = iso_8601; COMMIT",
        "BEGIN; SET intervalstyle = iso_8601; ROLLBACK",
    ] {
        client.batch_execute(undone).await.unwrap();
        assert_eq!(value(&client, "SELECT interval '1 day'").await, "1 day");
    }
}

#[tokio::test]
async fn a_local_setting_does_not_keep_a_statement_from_using_a_job() {
    let cluster = Cluster::start(size::nodes()).await;
    let client = root(&cluster, 0).await;
    for statements in [
        "CREATE NAMESPACE local_jobs",
        "CREATE TABLE local_jobs.t (n INT)",
        "INSERT INTO local_jobs.t SELECT generate_series(1, 30000)",
        "INSERT INTO local_jobs.t SELECT generate_series(1, 30000)",
        "SET LOCAL lock_timeout = '5s'; CREATE INDEX ON local_jobs.t (n)",
    ] {
        client.batch_execute(statements).await.expect(statements);
    }
}

#[tokio::test]
async fn queries_see_the_modes_of_their_transaction() {
    let cluster = Cluster::start(size::nodes()).await;
    let client = root(&cluster, 0).await;
    let query = "SELECT current_setting('transaction_read_only') || ' ' || \
                 current_setting('transaction_isolation')";
    let chosen = format!("BEGIN ISOLATION LEVEL SERIALIZABLE READ ONLY; {query}; COMMIT");
    assert_eq!(value(&client, &chosen).await, "on serializable");
    // A new default applies only to the next message.
    let changed = format!("SET default_transaction_read_only = on; {query}");
    assert_eq!(value(&client, &changed).await, "off repeatable read");
    assert_eq!(value(&client, query).await, "on repeatable read");
}

#[tokio::test]
async fn the_statements_with_which_npgsql_resets_a_connection_work() {
    let cluster = Cluster::start(size::nodes()).await;
    let client = root(&cluster, 0).await;
    let reset = "SET SESSION AUTHORIZATION DEFAULT; RESET ALL; CLOSE ALL; UNLISTEN *; \
                 SELECT pg_advisory_unlock_all(); DISCARD SEQUENCES; DISCARD TEMP";
    for statements in ["CREATE TEMP TABLE scratch (n INT)", reset].repeat(2) {
        client.batch_execute(statements).await.expect(statements);
    }
}

#[tokio::test]
async fn json_is_json_whatever_json_as_json_says() {
    let cluster = Cluster::start(size::nodes()).await;
    let client = root(&cluster, cluster.nodes().len() - 1).await;
    let create = "CREATE TABLE docs (doc JSON); INSERT INTO docs VALUES ('42')";
    client.batch_execute(create).await.unwrap();
    for statement in [
        "RESET ALL",
        "SET json_as_json = off; ALTER SYSTEM SET json_as_json = on",
    ] {
        for statement in statement.split(';') {
            client.batch_execute(statement).await.expect(statement);
        }
        let query = "SELECT min(doc::text)::json, json_agg(doc), $1::json, (1, 2), \
                     jsonb_agg(doc) FROM docs";
        let described = client.prepare(query).await.unwrap();
        let columns = described.columns().iter().map(Column::type_);
        let types = described.params().iter().chain(columns);
        let names: Vec<&str> = types.map(Type::name).collect();
        assert_eq!(names.join(" "), "json json json json record jsonb");
        let row = client.query_one("SELECT * FROM docs", &[]).await.unwrap();
        assert_eq!(row.columns()[0].type_().name(), "json");
        let parts = client.copy_out("COPY docs TO STDOUT BINARY").await;
        let parts: Vec<_> = parts.unwrap().try_collect().await.unwrap();
        assert!(parts.concat().ends_with(b"\0\0\0\x0242\xff\xff"));
    }
}

#[tokio::test]
async fn a_login_fails_for_a_setting_that_would_be_ignored() {
    let cluster = Cluster::start(1).await;
    let misspelled = connect(&cluster, "-c default_transaction_readonly=on").await;
    assert_eq!(
        misspelled.unwrap_err().code(),
        Some(&SqlState::UNDEFINED_OBJECT)
    );
    connect(&cluster, "-c work_mem=8MB").await.unwrap();
}

#[tokio::test]
async fn the_version_of_the_time_zones_can_only_be_read() {
    let cluster = Cluster::start(size::nodes()).await;
    let client = root(&cluster, 0).await;
    let set = "SET timezone_version = '2025b'";
    client.batch_execute(set).await.unwrap_err();
    for query in [
        "SHOW timezone_version",
        "SELECT current_setting('timezone_version')",
    ] {
        assert_eq!(value(&client, query).await, "2026f");
    }
}
