//! Under policies, states that differ only in hidden rows give the same responses, also in the
//! order of ties and in their errors.

use cluster_tests::{Cluster, User, size};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};

/// Visible rows have even keys, and hidden rows odd ones. Days have many ties.
const SCHEMA: &str = "
    CREATE TABLE bids (id INT PRIMARY KEY, who TEXT, room INT, amount INT, day INT, note TEXT);
    CREATE INDEX ON bids (amount);
    CREATE INDEX ON bids (room, day);
    CREATE TABLE members (room INT, who TEXT, PRIMARY KEY (room, who));
    CREATE TABLE posts (id INT PRIMARY KEY, room INT, bid INT, day INT);
    CREATE INDEX ON posts (bid);
    INSERT INTO bids SELECT 2 * n, 'ann', n % 4, n * 37 % 100, n * 7 % 3, 'n' || n % 5
      FROM generate_series(1, 150) n;
    INSERT INTO members VALUES (0, 'ann'), (1, 'ann');
    INSERT INTO posts SELECT 2 * n, n % 2, n % 70, n % 3 FROM generate_series(1, 230) n;
    GRANT SELECT, INSERT, UPDATE, DELETE ON bids, members, posts TO PUBLIC;
    ALTER TABLE bids ENABLE ROW LEVEL SECURITY;
    ALTER TABLE members ENABLE ROW LEVEL SECURITY;
    ALTER TABLE posts ENABLE ROW LEVEL SECURITY;
    CREATE POLICY own ON bids USING (who = current_user);
    CREATE POLICY own ON members USING (who = current_user);
    CREATE POLICY joined ON posts USING (room IN (SELECT room FROM members));
    CREATE TABLE days AS SELECT id, day FROM bids;
    CREATE TABLE picks (id INT);
    GRANT SELECT, INSERT ON days, picks TO PUBLIC;
    ALTER TABLE picks ENABLE ROW LEVEL SECURITY;
    CREATE POLICY bidders ON picks USING (0 IN (SELECT room FROM bids WHERE amount <= 40))";

/// The number of hidden rows in each state, and the size of their notes. They exceed the rows, the
/// bytes and the steps of the direct executor, and the keys after which an index is estimated.
fn hidden() -> Vec<(usize, usize)> {
    let mut all = vec![(0, 0), (220, 0), (30, 100_000), (2_500, 0)];
    all.extend(size::by_tier(None, Some((25_000, 0))));
    all
}

/// `{n}` is a number below 100, and the other names are those of [`PARTS`].
const STATEMENTS: [&str; 17] = [
    "INSERT INTO picks SELECT id FROM days ORDER BY day LIMIT 10 RETURNING id",
    "SELECT id FROM bids WHERE amount <= {n} ORDER BY day LIMIT 3",
    "SELECT id FROM bids WHERE {filter} {order} {limit}",
    "SELECT id, note FROM bids WHERE {filter} AND {filter} {order} {limit}",
    "SELECT id FROM bids WHERE {filter} OR {filter} {order} {limit}",
    "SELECT id FROM bids WHERE {filter} AND 1 / (amount - {n}) < 1 {order} {limit}",
    "SELECT count(*) FROM bids WHERE {filter}",
    "SELECT day, string_agg(note, '') FROM bids WHERE {filter} GROUP BY day {limit}",
    "SELECT DISTINCT ON (day) id FROM bids WHERE {filter} ORDER BY day",
    "SELECT id FROM posts WHERE bid <= {n} {order} {limit}",
    "SELECT p.id FROM posts p JOIN bids b ON b.id = p.bid WHERE p.bid <= {n} \
     ORDER BY b.day {limit}",
    "SELECT b.id, p.id FROM bids b LEFT JOIN posts p ON p.bid = b.id WHERE b.amount < {n} {limit}",
    "SELECT room, id FROM members m, LATERAL (SELECT id FROM bids WHERE room = m.room \
     AND amount < {n} ORDER BY day LIMIT 2) b",
    "SELECT id FROM bids WHERE id IN (SELECT bid FROM posts WHERE day = 1) AND {filter} {limit}",
    "UPDATE bids SET day = (day + 1) % 3 WHERE amount = {n} AND {filter} RETURNING id",
    "UPDATE bids SET note = (10 / (amount - {n}))::text WHERE amount < 9 AND {filter} RETURNING id",
    "DELETE FROM bids WHERE id IN (SELECT id FROM bids WHERE {filter} {order} LIMIT 1) \
     RETURNING id",
];

const PARTS: [(&str, &[&str]); 3] = [
    (
        "{filter}",
        &[
            "amount <= {n}",
            "amount > {n}",
            "room = 1",
            "room IN (0, 2)",
            "id < {n}",
            "id > {n}",
            "note <> 'n1'",
            "id IN (1, 2, 3, 5, 7, 9, 11, 13, 15, 17, 19, 21, 23, 4, 6, 8, 10, 12, 14, 16, 18)",
        ],
    ),
    (
        "{order}",
        &["", "ORDER BY day", "ORDER BY day DESC", "ORDER BY room"],
    ),
    ("{limit}", &["", "LIMIT 3", "LIMIT 5 OFFSET 2"]),
];

fn filled(template: &str, random: &mut StdRng) -> String {
    let mut sql = template.to_owned();
    for (name, choices) in PARTS {
        while sql.contains(name) {
            sql = sql.replacen(name, choices.choose(random).unwrap(), 1);
        }
    }
    while sql.contains("{n}") {
        sql = sql.replacen("{n}", &random.random_range(0..100).to_string(), 1);
    }
    sql
}

/// Returns the response in a state, without its duration and its log index.
async fn response(ann: &User, state: usize, sql: &str) -> Value {
    let body = json!({"sql": sql, "namespace_id": format!("state{state}")});
    let mut body = ann.post("/v1/api/sql", &body).await.body;
    body["took"].take();
    for result in body["results"].as_array_mut().unwrap() {
        result["receipt"].take();
    }
    body
}

#[tokio::test]
async fn hidden_rows_change_no_response() {
    let cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    let (ann, states) = (root.create("ann", "user").await, hidden());
    for (state, (rows, bytes)) in states.iter().enumerate() {
        let from = format!("FROM generate_series(1, {rows}) n");
        root.ok(&format!(
            "CREATE NAMESPACE state{state}; USE state{state}; {SCHEMA};
             INSERT INTO bids SELECT 2 * n - 1, 'bob', n % 4, n % 50, n % 3, repeat('x', {bytes})
               {from};
             INSERT INTO posts SELECT 2 * n - 1, 2, n % 70, n % 3 {from};
             INSERT INTO members SELECT n % 3, 'user' || n {from} WHERE n < 300"
        ))
        .await;
    }
    let default = || size::by_tier(0, rand::random());
    let seed = std::env::var("HIDDEN_SEED").map_or_else(|_| default(), |of| of.parse().unwrap());
    let (mut random, mut rows) = (StdRng::seed_from_u64(seed), 0);
    for template in STATEMENTS.repeat(size::by_tier(2, 40)) {
        let sql = filled(template, &mut random);
        let expected = response(&ann, 0, &sql).await;
        let error = expected["error"]["message"].as_str();
        assert!(
            error.is_none_or(|of| of.contains("zero")),
            "{sql}: {expected}"
        );
        rows += expected["results"][0]["row_count"].as_u64().unwrap_or(0);
        for state in 1..states.len() {
            let found = response(&ann, state, &sql).await;
            assert_eq!(found, expected, "HIDDEN_SEED={seed}, state {state}: {sql}");
        }
    }
    assert!(rows > 100, "{rows}");
}
