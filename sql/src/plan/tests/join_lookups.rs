//! Joins find rows by keys and indexes, and return the same rows as without them.

use super::fixture::Database;

/// Returns a database with the tables `p` and `c`, which have keys and indexes, and `p0` and `c0`
/// with the same rows and no keys. `p` has more rows than a join looks up.
fn tables() -> Database {
    Database::with(&[
        "CREATE NAMESPACE demo",
        "CREATE TABLE p (id INT PRIMARY KEY, name TEXT UNIQUE, up INT, n INT)",
        "CREATE TABLE c (id BIGINT, part INT, p BIGINT, name TEXT, PRIMARY KEY (id, part))",
        "CREATE INDEX ON p (up DESC)",
        "CREATE INDEX ON c (p)",
        "INSERT INTO p SELECT g, 'p' || g, nullif(g / 2, 0), g % 3 FROM generate_series(1, 1100) g",
        "INSERT INTO c SELECT g / 2, g % 2, nullif(g % 20, 0), 'p' || g \
         FROM generate_series(0, 99) g",
        "INSERT INTO c VALUES (0, 2, 5000000000, NULL)",
        "CREATE TABLE p0 AS SELECT * FROM p",
        "CREATE TABLE c0 AS SELECT * FROM c",
    ])
}

/// Replaces `{p}` and `{c}` with the names of the tables, followed by `suffix`.
fn on_tables(query: &str, suffix: &str) -> String {
    let query = query.replace("{p}", &format!("p{suffix} p"));
    query.replace("{c}", &format!("c{suffix} c"))
}

/// Checks that keys and indexes do not change the result.
fn compare(database: &Database, query: &str) {
    let [with_keys, without] = ["", "0"].map(|suffix| {
        let mut rows = database.texts("root", &on_tables(query, suffix));
        if !query.contains("ORDER BY") {
            rows.sort();
        }
        rows
    });
    assert_eq!(with_keys, without, "{query}");
}

/// Returns the number of rows that the scans of a query have read.
fn rows_read(database: &Database, query: &str) -> usize {
    let plan = database.texts("root", &format!("EXPLAIN ANALYZE {}", on_tables(query, "")));
    let scans = plan[0].lines().filter(|line| line.contains("TableScan"));
    let rows = scans.map(|line| line.rsplit_once("rows=").unwrap().1.parse::<usize>());
    rows.map(Result::unwrap).sum()
}

#[test]
fn joins_read_only_the_partners_of_few_rows() {
    let database = tables();
    for (query, rows) in [
        (
            "SELECT p.name FROM {c} JOIN {p} ON p.id = c.p WHERE c.id = 1",
            2 + 2,
        ),
        (
            "SELECT p.id FROM {p} JOIN {c} USING (name) WHERE c.id = 1",
            2 + 2,
        ),
        (
            "SELECT c.id FROM {p} LEFT JOIN {c} ON p.id = c.p WHERE p.id = 3",
            1 + 5,
        ),
        (
            "SELECT n FROM {p} WHERE id = (SELECT max(p) FROM {c} WHERE id = 1)",
            // The index on `p` has a turn before the primary key wins.
            2 + 2 + 1,
        ),
        (
            "SELECT n FROM {p} WHERE id IN (SELECT p FROM {c} WHERE id = 1)",
            2 + 2,
        ),
        (
            "SELECT (SELECT count(*) FROM {c} WHERE c.p = p.id) FROM {p} WHERE id = 3",
            1 + 5,
        ),
        (
            "SELECT n FROM {p} JOIN (VALUES (7), (8), (NULL)) v (id) USING (id)",
            2,
        ),
        (
            "SELECT n FROM {p} JOIN (VALUES (7), (8)) v (up) USING (up) ORDER BY id DESC",
            4,
        ),
        (
            "SELECT p.n FROM {p} JOIN {c} ON p.id = c.p JOIN (VALUES (1)) v (id) ON v.id = c.id",
            2 + 2,
        ),
        (
            "WITH RECURSIVE r (id) AS (VALUES (8) UNION ALL SELECT up FROM r JOIN {p} USING (id)) \
             SELECT * FROM r",
            4,
        ),
    ] {
        compare(&database, query);
        assert_eq!(rows_read(&database, query), rows, "{query}");
    }
}

#[test]
fn joins_of_all_kinds_return_the_same_rows_with_keys() {
    let database = tables();
    let few = "(SELECT * FROM {c} WHERE id < 3) c";
    for kind in ["INNER", "LEFT", "RIGHT", "FULL"] {
        for condition in [
            "p.id = c.p",
            "p.up IS NOT DISTINCT FROM c.p",
            "p.up = c.p AND p.n = c.part",
            "p.id = c.p + 1 AND p.n <> c.part",
        ] {
            for from in [
                format!("{{p}} {kind} JOIN {few}"),
                format!("{few} {kind} JOIN {{p}}"),
            ] {
                let columns = "count(*), sum(p.id), sum(c.id)";
                compare(
                    &database,
                    &format!("SELECT {columns} FROM {from} ON {condition}"),
                );
            }
        }
    }
}

#[test]
fn lookups_do_not_change_rows_that_depend_on_others() {
    let database = tables();
    for condition in [
        "c.p NOT IN (SELECT up FROM {p})",
        "c.p NOT IN (SELECT id FROM {p})",
        "c.p IN (SELECT up FROM {p}) IS NULL",
        "NOT EXISTS (SELECT FROM {p} WHERE p.up = c.p)",
        "part = 0 OR EXISTS (SELECT FROM {p} WHERE p.id = c.p)",
        "c.p IN (SELECT id FROM {p} ORDER BY id LIMIT 2)",
        "c.p IN (SELECT id FROM {p} ORDER BY id OFFSET 2)",
        "(c.p, 2) IN (SELECT id, row_number() OVER (ORDER BY id) - 1 FROM {p})",
        "c.p IN (SELECT max(id) FROM {p} GROUP BY up)",
    ] {
        let query = format!("SELECT id, part FROM {{c}} WHERE id IN (0, 1, 2) AND ({condition})");
        compare(&database, &query);
    }
    // Both sides have too many rows for a lookup.
    compare(
        &database,
        "SELECT sum(p.n) FROM {p} JOIN (SELECT up FROM {p}) q ON q.up = p.id",
    );
}

#[test]
fn nulls_that_a_filter_rejects_do_not_hold_back_other_rows() {
    let database = Database::with(&[
        "CREATE NAMESPACE demo",
        "CREATE TABLE n (id INT PRIMARY KEY, room INT, a INT, b INT)",
        "CREATE INDEX ON n (room, a, b)",
        "INSERT INTO n VALUES (1, 1, 5, NULL), (2, 1, 5, 9), (3, 2, 5, 3)",
    ]);
    for id in ["id", "id + 0"] {
        let query = format!(
            "SELECT {id} FROM n WHERE room IN (1, 2) AND b IS NOT NULL \
             ORDER BY a DESC, b DESC NULLS LAST LIMIT 1"
        );
        assert_eq!(database.texts("root", &query), ["2"], "{query}");
    }
}

#[test]
fn a_page_reads_a_large_materialized_query_at_most_twice() {
    let database = tables();
    let query = "WITH big AS MATERIALIZED (SELECT -g AS id FROM generate_series(-1, 200000) g) \
                 SELECT id FROM p JOIN big USING (id) ORDER BY p.id DESC LIMIT 1";
    assert_eq!(database.texts("root", query), ["1"]);
    let plan = database.texts("root", &format!("EXPLAIN ANALYZE {query}"));
    assert!(plan[0].contains("name=big, rows=400004"), "{}", plan[0]);
}

#[test]
fn pages_without_an_order_fit_together() {
    let database = tables();
    for id in ["id", "id + 0"] {
        let page = |offset: usize| {
            let query = format!("SELECT {id} FROM p WHERE up > 0 LIMIT 2 OFFSET {offset}");
            database.texts("root", &query)
        };
        assert_eq!([0, 2].map(page).concat(), ["2", "3", "4", "5"]);
    }
}

#[test]
fn a_serializable_page_depends_only_on_the_rows_with_its_value() {
    let database = tables();
    let text = "SELECT id FROM p WHERE up = 50 AND id > 0 ORDER BY id LIMIT 1; \
                SELECT id FROM p WHERE up = 50 AND name > 'a' ORDER BY name LIMIT 1; \
                INSERT INTO c VALUES (99, 0)";
    let (expectations, commands) = database.plan_serializable("root", text);
    database.ok("root", "UPDATE p SET n = 9 WHERE id = 1");
    database.apply(&expectations, &commands).unwrap();
}

#[test]
fn a_serializable_extreme_depends_only_on_the_rows_of_its_filter() {
    let database = tables();
    let text = "SELECT max(id) FROM p WHERE up > 2 AND up < 5; INSERT INTO c VALUES (99, 0)";
    let (expectations, commands) = database.plan_serializable("root", text);
    database.ok("root", "INSERT INTO p VALUES (5000, 'last', 0, 0)");
    database.apply(&expectations, &commands).unwrap();
}
