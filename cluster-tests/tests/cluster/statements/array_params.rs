//! An array in the parameters is a JSON value or an SQL array, as its statement requires.

use serde_json::json;

use crate::support::own::Own;
use crate::transactions::open_transactions::Open;

#[tokio::test]
async fn arrays_with_objects_fit_writes_and_queries() {
    let own = Own::small().await;
    own.given(&["CREATE USER TABLE {ns}.t (id INT PRIMARY KEY, doc JSONB, docs JSONB[])"])
        .await;
    let insert = own.sql("EXECUTE AS USER $1 (INSERT INTO {ns}.t VALUES (1, $2, $3))");
    let params = json!(["root", [{"a": "b"}, "c"], [{"a": [1]}, null]]);
    let body = json!({"statements": [{"sql": insert, "params": params}]});
    own.root.post("/v1/api/sql", &body).await.results();
    let count = "SELECT count(*)::INT FROM {ns}.t WHERE";
    for (query, array, expected) in [
        (format!("{count} doc @> $1"), json!([{"a": "b"}]), json!(1)),
        (format!("{count} doc @> $1"), json!(["c"]), json!(1)),
        (format!("{count} doc ?| $1"), json!(["c", "d"]), json!(1)),
        (
            format!("{count} doc #>> $1 = 'b'"),
            json!([0, "a"]),
            json!(1),
        ),
        (format!("{count} id = ANY ($1)"), json!([1, 2]), json!(1)),
        (
            format!("{count} docs = $1"),
            json!([{"a": [1]}, null]),
            json!(1),
        ),
        (
            "SELECT $1::JSONB::TEXT".into(),
            json!([[1], 2]),
            json!("[[1], 2]"),
        ),
        (
            "SELECT $1::JSONB::TEXT".into(),
            json!([[[[[[[1]]]]]]]),
            json!("[[[[[[[1]]]]]]]"),
        ),
        (
            "SELECT jsonb_array_length($1)".into(),
            json!([{}, {}]),
            json!(2),
        ),
        (
            "SELECT ($1::TEXT[])[1]".into(),
            json!([{"a": 1}]),
            json!(r#"{"a":1}"#),
        ),
    ] {
        let reply = own.root.sql_params(&own.sql(&query), json!([array])).await;
        assert_eq!(
            reply.body["results"][0]["rows"][0][0], expected,
            "{query}: {reply:?}"
        );
    }

    let body = json!({"sql": "SELECT $1::JSONB -> 0 ->> 'a' AS a", "params": [[{"a": "b"}]]});
    let (url, accept) = (
        own.root.api().next_url(),
        ("Accept", "application/x-ndjson"),
    );
    let streamed = own
        .root
        .post_with(url, "/v1/api/sql", &body, &[accept])
        .await;
    assert_eq!(streamed.body, json!({"a": "b"}));
}

#[tokio::test]
async fn an_open_transaction_knows_the_json_columns_of_its_own_tables() {
    let own = Own::small().await;
    let open = Open::begin(&own.root).await;
    let create = own.sql("USE {ns}; CREATE TABLE t (id INT PRIMARY KEY, doc JSONB)");
    open.sql(&create).await.results();
    let body = json!({"sql": "INSERT INTO t VALUES (1, $1) RETURNING doc::TEXT", "params": [[{}]]});
    let (url, header) = (own.root.api().next_url(), ("Duet-Transaction", &*open.id));
    let reply = own
        .root
        .post_with(url, "/v1/api/sql", &body, &[header])
        .await;
    assert_eq!(reply.results()[0]["rows"], json!([["[{}]"]]));
    open.sql("ROLLBACK").await.results();
}

#[tokio::test]
async fn one_insert_takes_300_embeddings() {
    let own = Own::small().await;
    own.given(&["CREATE TABLE {ns}.t (id INT PRIMARY KEY, v VECTOR(1536))"])
        .await;
    let embedding = json!(vec![-0.012_345_678_901_234_567; 1_536]);
    let rows: Vec<String> = (1..=300).map(|id| format!("({id}, ${id})")).collect();
    let insert = format!("INSERT INTO {} VALUES {}", own.name("t"), rows.join(", "));
    let body = json!({"sql": insert, "params": vec![&embedding; 300]});
    own.root.post("/v1/api/sql", &body).await.results();
    let near = own.sql("SELECT id FROM {ns}.t WHERE id = 300 AND v <-> $1 < 0.001");
    let reply = own.root.sql_params(&near, json!([embedding])).await;
    assert_eq!(reply.results()[0]["rows"], json!([[300]]));
}
