//! Statements that a driver prepares once, with the types of their parameters, and runs later.

use cluster_tests::{Cluster, ROOT_PASSWORD, size};
use serde_json::json;
use tokio::net::TcpStream;
use tokio_postgres::Client;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::Type;

use crate::postgres::clients::root;
use crate::postgres::wire::Account;

/// Returns a client whose namespace has the table `t` with one row.
async fn with_table(cluster: &Cluster, namespace: &str) -> Client {
    let client = root(cluster, cluster.nodes().len() - 1).await;
    let create = format!(
        "CREATE NAMESPACE {namespace}; SET search_path TO {namespace};
         CREATE TABLE t (id INT PRIMARY KEY, a TEXT, b TEXT); INSERT INTO t VALUES (0, 'A', 'B')"
    );
    // One transaction could conflict with those of other tests, which also create tables.
    for statement in create.split(';') {
        client.batch_execute(statement).await.unwrap();
    }
    client
}

async fn ids(client: &Client) -> Vec<i32> {
    let rows = client.query("SELECT id FROM t ORDER BY id", &[]).await;
    rows.unwrap().iter().map(|row| row.get(0)).collect()
}

#[tokio::test]
async fn parameters_keep_the_types_that_the_driver_declares() {
    let cluster = Cluster::start(3).await;
    let client = root(&cluster, 2).await;
    let query = "SELECT to_jsonb($1)::text, $1 || $1, $2 << 40";
    let query = client.prepare_typed(query, &[Type::INT4_ARRAY, Type::INT8]);
    let query = query.await.unwrap();
    let row = client.query_one(&query, &[&vec![1, 2], &1_i64]).await;
    let row = row.unwrap();
    assert_eq!(row.get::<_, &str>(0), "[1, 2]");
    assert_eq!(row.get::<_, Vec<i32>>(1), [1, 2, 1, 2]);
    assert_eq!(row.get::<_, i64>(2), 1 << 40);
}

#[tokio::test]
async fn only_a_parameter_that_is_declared_as_jsonb_is_normalized() {
    let cluster = Cluster::start(size::nodes()).await;
    let client = with_table(&cluster, "prepared_jsonb").await;
    let document = json!({"long": 1, "z": [2]});
    for (id, of, text) in [
        (1, Type::JSON, r#"{"long":1,"z":[2]}"#),
        (2, Type::JSONB, r#"{"z": [2], "long": 1}"#),
    ] {
        let insert = "INSERT INTO t (id, a, b) VALUES ($1, $2, $2::text) RETURNING a, b";
        let insert = client
            .prepare_typed(insert, &[Type::INT4, of])
            .await
            .unwrap();
        let row = client.query_one(&insert, &[&id, &document]).await.unwrap();
        assert_eq!((row.get(0), row.get(1)), (text, text));
    }
}

#[tokio::test]
async fn a_parameter_that_is_null_keeps_its_type() {
    let cluster = Cluster::start(size::nodes()).await;
    let client = root(&cluster, 0).await;
    let query = "SELECT (coalesce($1, 7) / 2)::float8, $2::int IS NULL OR now() > now() - $2 * interval '1 day'";
    let query = client.prepare_typed(query, &[Type::FLOAT8]).await.unwrap();
    let row = client
        .query_one(&query, &[&None::<f64>, &None::<i32>])
        .await
        .unwrap();
    assert_eq!((row.get(0), row.get(1)), (3.5, true));
}

#[tokio::test]
async fn parameters_are_described_with_the_types_of_postgresql() {
    let cluster = Cluster::start(size::nodes()).await;
    let client = root(&cluster, 0).await;
    for (expr, expected) in [
        ("now() + $1", &[Type::INTERVAL][..]),
        ("$1 || gen_random_uuid()", &[Type::TEXT]),
        ("$1 = ANY (ids), ids[$2]", &[Type::INT4, Type::INT4]),
        ("array_append(ids, $1)", &[Type::INT4]),
        ("greatest($1, 0, price)", &[Type::NUMERIC]),
        ("coalesce($1, current_date, now())", &[Type::TIMESTAMPTZ]),
        ("'a' ILIKE ANY ($1)", &[Type::TEXT_ARRAY]),
        ("'a' NOT LIKE ALL ($1)", &[Type::TEXT_ARRAY]),
        (
            "ids[$1:$2], $3 || price",
            &[Type::INT4, Type::INT4, Type::TEXT],
        ),
        (
            "array_cat(ids, $1), array_position($2, 1::int8)",
            &[Type::INT4_ARRAY, Type::INT8_ARRAY],
        ),
        (
            "ARRAY[$1]::date[], ARRAY[price, $2]",
            &[Type::DATE, Type::NUMERIC],
        ),
        (
            "CASE ids[1] WHEN $1 THEN power(price, $2) END",
            &[Type::INT4, Type::NUMERIC],
        ),
        (
            "jsonb_set('{}', $1, $2, $3)",
            &[Type::TEXT_ARRAY, Type::JSONB, Type::BOOL],
        ),
        ("lag(price, 1, $1) OVER ()", &[Type::NUMERIC]),
        ("EXISTS (VALUES ($1::int), ($2))", &[Type::INT4, Type::INT4]),
        (
            "generate_series($1, now(), $2)",
            &[Type::TIMESTAMPTZ, Type::INTERVAL],
        ),
    ] {
        let query = format!("SELECT {expr} FROM (SELECT '{{1}}'::int[] AS ids, 1.5 AS price) t");
        let prepared = client.prepare(&query).await.expect(expr);
        assert_eq!(prepared.params(), expected, "{expr}");
    }
}

#[tokio::test]
async fn a_column_gives_its_type_only_to_a_parameter_that_has_no_other() {
    let cluster = Cluster::start(size::nodes()).await;
    let client = with_table(&cluster, "prepared_assigned").await;
    let create = "CREATE TABLE d (id INT PRIMARY KEY, day DATE, at TIMESTAMPTZ)";
    client.batch_execute(create).await.unwrap();
    for (statement, expected) in [
        ("UPDATE d SET day = $1", Type::DATE),
        ("UPDATE d SET day = $1 WHERE at < $1", Type::TIMESTAMPTZ),
        (
            "INSERT INTO d VALUES (1, $1, $1::timestamptz)",
            Type::TIMESTAMPTZ,
        ),
        (
            "INSERT INTO d VALUES (1) ON CONFLICT (id) DO UPDATE SET at = least(excluded.at, $1)",
            Type::TIMESTAMPTZ,
        ),
    ] {
        let prepared = client.prepare(statement).await.expect(statement);
        assert_eq!(prepared.params(), [expected], "{statement}");
    }
}

#[tokio::test]
async fn an_array_has_its_described_type_in_all_places() {
    let cluster = Cluster::start(size::nodes()).await;
    let client = with_table(&cluster, "prepared_arrays").await;
    let query = "SELECT id = ANY ($1) OR cardinality($1) = 0, to_jsonb($1)::text FROM t";
    for (ids, is_found, text) in [(vec![], true, "[]"), (vec![1, 2], false, "[1, 2]")] {
        let row = client.query_one(query, &[&ids]).await.unwrap();
        assert_eq!((row.get(0), row.get(1)), (is_found, text));
    }
}

#[tokio::test]
async fn a_count_that_is_null_fetches_all_rows() {
    let cluster = Cluster::start(size::nodes()).await;
    let client = with_table(&cluster, "prepared_ties").await;
    let query = "SELECT id FROM t ORDER BY id FETCH FIRST $1 ROWS WITH TIES";
    assert_eq!(client.query(query, &[&None::<i64>]).await.unwrap().len(), 1);
}

#[tokio::test]
async fn parameters_next_to_a_numeric_are_described_as_numerics() {
    let cluster = Cluster::start(3).await;
    let client = root(&cluster, 2).await;
    let query = "SELECT to_number('1', '9') * $1 WHERE $2 < to_number('1', '9')";
    let query = client.prepare(query).await.unwrap();
    assert_eq!(query.params(), [Type::NUMERIC, Type::NUMERIC]);
}

#[tokio::test]
async fn a_query_never_returns_other_columns_than_described() {
    let cluster = Cluster::start(size::nodes()).await;
    let client = with_table(&cluster, "pg_changed_query").await;
    for change in [
        "ALTER TABLE t DROP a, ADD a TEXT DEFAULT 'A'",
        "ALTER TABLE t ALTER id TYPE BIGINT",
    ] {
        let query = client.prepare("SELECT * FROM t").await.unwrap();
        client.query(&query, &[]).await.unwrap();
        client.batch_execute(change).await.unwrap();
        let error = client.query(&query, &[]).await.unwrap_err();
        assert_eq!(error.code(), Some(&SqlState::FEATURE_NOT_SUPPORTED));
    }
}

/// Drivers repeat a statement after FEATURE_NOT_SUPPORTED, so it must mean that nothing was stored.
#[tokio::test]
async fn a_committed_write_is_not_reported_as_outdated() {
    let cluster = Cluster::start(size::nodes()).await;
    let client = with_table(&cluster, "pg_changed_write").await;
    let text = "INSERT INTO t (id, b) VALUES ($1, 'B') RETURNING *";

    let insert = client.prepare(text).await.unwrap();
    let added = client.batch_execute("ALTER TABLE t ADD c INT").await;
    added.unwrap();
    let row = client.query_one(&insert, &[&1]).await.unwrap();
    assert_eq!((row.len(), row.get(2)), (3, "B"));
    let error = client.query_one(&insert, &[&2]).await.unwrap_err();
    assert_eq!(error.code(), Some(&SqlState::FEATURE_NOT_SUPPORTED));
    assert_eq!(ids(&client).await, [0, 1]);

    let insert = client.prepare(text).await.unwrap();
    client.batch_execute("ALTER TABLE t DROP a").await.unwrap();
    let error = client.query_one(&insert, &[&3]).await.unwrap_err();
    assert_eq!(
        error.code(),
        Some(&SqlState::T_R_STATEMENT_COMPLETION_UNKNOWN)
    );
    assert_eq!(ids(&client).await, [0, 1, 3]);
}

#[tokio::test]
async fn an_array_of_enum_values_keeps_them_in_all_places() {
    let cluster = Cluster::start(size::nodes()).await;
    let client = with_table(&cluster, "prepared_labels").await;
    for statement in [
        "CREATE TYPE state AS ENUM ('new', 'paid')",
        "CREATE TABLE e (states state[])",
        "INSERT INTO e VALUES ('{new}')",
    ] {
        client.batch_execute(statement).await.expect(statement);
    }
    let update = "UPDATE e SET states = coalesce($1, states) WHERE states <> $1 \
                  RETURNING states::text";
    let row = client.query_one(update, &[&vec!["paid"]]).await.unwrap();
    assert_eq!(row.get::<_, &str>(0), "{paid}");
}

/// postgres.js prepares a statement again only if it has certainly not run.
#[tokio::test]
async fn the_error_of_an_outdated_statement_replaces_the_answer_to_its_bind() {
    let cluster = Cluster::start(1).await;
    let client = with_table(&cluster, "app").await;
    let stream = TcpStream::connect(cluster.nodes()[0].pg).await.unwrap();
    let mut wire = Account::new("root", ROOT_PASSWORD).log_in(stream).await;
    let prepare: [(u8, &[u8]); 2] = [
        (b'P', b"\0SELECT *, 1 / id FROM app.t\0\0\0"),
        (b'D', b"S\0"),
    ];
    let run: [(u8, &[u8]); 2] = [(b'B', &[0; 8]), (b'E', &[0; 5])];
    assert_eq!(wire.exchange(&prepare).await, "1tTZ");
    assert_eq!(wire.exchange(&run).await, "2EZ");
    client.batch_execute("UPDATE t SET id = 1").await.unwrap();
    assert_eq!(wire.exchange(&run).await, "2DCZ");
    client
        .batch_execute("ALTER TABLE t ADD c INT")
        .await
        .unwrap();
    assert_eq!(wire.exchange(&run).await, "EZ");
    assert_eq!(wire.exchange(&prepare).await, "1tTZ");
    assert_eq!(wire.exchange(&run).await, "2DCZ");
}
