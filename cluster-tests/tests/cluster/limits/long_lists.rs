//! Long lists of AND, OR and WHEN work wherever an expression is planned or stored, and so do
//! many parameters.

use cluster_tests::Cluster;
use tokio_postgres::types::ToSql;

use crate::postgres::clients::root;
use crate::postgres::time_zones::value;

/// These lists have more than 1,000 operators, but fit into the 16 KiB of a constraint.
const LENGTH: usize = 700;

fn list(separator: &str, item: impl Fn(usize) -> String) -> String {
    (1..=LENGTH).map(item).collect::<Vec<_>>().join(separator)
}

#[tokio::test]
#[ignore = "takes a minute"]
async fn long_lists_work_in_every_place() {
    let cluster = Cluster::start(1).await;
    let client = root(&cluster, 0).await;
    let any = list(" OR ", |n| format!("id = {n} AND a BETWEEN {n} AND {n}"));
    let all = list(" AND ", |n| format!("a <> -{n}"));
    let branches = list(" ", |n| format!("WHEN t.id = {n} THEN -{n}"));
    let case = format!("CASE {branches} ELSE 0 END");
    for statement in [
        format!("CREATE TABLE t (id INT PRIMARY KEY, a INT CHECK ({all}), b INT)"),
        format!("CREATE INDEX ON t (b) WHERE {all}"),
        format!("CREATE VIEW v AS SELECT {case} AS c FROM t WHERE {all}"),
        "INSERT INTO t VALUES (1, 1), (2, 0), (700, 700), (2000, 2000)".to_owned(),
        format!("UPDATE t SET b = {case} WHERE {any}"),
        format!("INSERT INTO t VALUES (2) ON CONFLICT (id) DO UPDATE SET b = {case}"),
        format!("DELETE FROM t WHERE id > 700 AND {all}"),
    ] {
        let done = client.batch_execute(&statement).await;
        done.unwrap_or_else(|error| panic!("{statement:.40}: {error:?}"));
    }
    for (query, expected) in [
        ("SELECT sum(b) FROM t".to_owned(), "-703"),
        ("SELECT sum(c) FROM v".to_owned(), "-703"),
        (format!("SELECT sum(id) FROM t WHERE {any}"), "701"),
        (format!("SELECT {any} FROM t WHERE id = 700"), "t"),
    ] {
        assert_eq!(value(&client, &query).await, expected, "{query:.40}");
    }
    let negative = "INSERT INTO t VALUES (3, -600)";
    client.batch_execute(negative).await.expect_err(negative);

    // tokio-postgres sends no more than this.
    let numbers = Vec::from_iter(1..=i32::from(i16::MAX));
    let places = Vec::from_iter(numbers.iter().map(|n| format!("${n}"))).join(",");
    let params = Vec::from_iter(numbers.iter().map(|n| n as &(dyn ToSql + Sync)));
    let query = format!("SELECT id FROM t WHERE a IN ({places})");
    assert_eq!(client.query(&query, &params).await.unwrap().len(), 2);
}
