//! A migration cannot drop values that its copy has missed.

use cluster_tests::{Cluster, User};
use serde_json::json;

use crate::postgres::clients::root;

const SETUP: &str = "
    DROP NAMESPACE IF EXISTS app CASCADE; CREATE NAMESPACE app;
    CREATE USER TABLE app.t (id INT PRIMARY KEY, title TEXT, new TEXT, unused TEXT);
    CREATE USER TABLE app.other (id INT PRIMARY KEY, title TEXT, new TEXT, unused TEXT);
    EXECUTE AS USER 'ann' (INSERT INTO app.t VALUES (1, 'a'));
    EXECUTE AS USER 'bob' (INSERT INTO app.t VALUES (1, 'b'))";
const COPY: &str = "UPDATE app.t SET new = upper(title)";
const DROP: &str = "ALTER TABLE app.t DROP COLUMN title";
const WAY: &str = "EXECUTE AS EVERY USER";

/// Statements after which the last one would lose data. `{copy}` and `{drop}` are the constants.
const REFUSED: &[&str] = &[
    "{other}; UPDATE app.other o SET title = t.title FROM app.t WHERE t.id = o.id; {drop}",
    "{other}; UPDATE app.other SET title = (SELECT max(title) FROM app.t); {drop}",
    "UPDATE t SET new = coalesce(new, title); {drop}",
    "{copy} WHERE id = 1; {copy} WHERE id = 2; {drop}",
    "{copy}; EXECUTE AS EVERY USER (UPDATE app.t SET unused = title); {drop}",
    "{copy}; EXECUTE AS EVERY USER (UPDATE app.t SET new = '' WHERE title IS NULL); {drop}",
    "{copy} WHERE new IS NULL; {drop}",
    "{copy}; ALTER TABLE app.t ALTER title TYPE JSONB USING to_jsonb(title); {drop}",
    "{copy}; ALTER TABLE app.t DROP title, ADD title INT",
    "{copy}; ALTER TABLE app.t RENAME title TO old; ALTER TABLE app.t RENAME new TO title;
     ALTER TABLE app.t DROP old",
    "WITH t AS (SELECT * FROM t) INSERT INTO other SELECT * FROM t; DROP TABLE t",
    "INSERT INTO other WITH t AS (SELECT * FROM t) SELECT * FROM t; DROP TABLE t",
    "CREATE TABLE tmp AS SELECT * FROM t; INSERT INTO other SELECT * FROM tmp; DROP TABLE tmp, t",
    "{copy}; {drop}",
    "UPDATE t SET new = ''; UPDATE t SET new = new || title; {drop}",
    "UPDATE t SET unused = 'a'; {copy} WHERE unused = 'a'; {drop}",
    "INSERT INTO other (id) SELECT id FROM t;
     UPDATE other o SET title = t.title FROM t WHERE t.id = o.id; {drop}",
    "UPDATE app.t SET new = 'long' WHERE length(title) > 0; {drop}",
    "UPDATE app.t SET new = (SELECT to_jsonb(x)::text FROM app.t x LIMIT 1); {drop}",
    "{copy}; ALTER TABLE app.t RENAME title TO old; ALTER TABLE app.t DROP old",
    "{copy}; EXECUTE AS USER 'ann' ({copy}); {drop}",
    "EXECUTE AS EVERY USER (UPDATE app.t SET unused = title); {copy}; {drop}",
    "DO $$ BEGIN {copy}; END $$; {drop}",
    "DO $$ BEGIN {copy}; {drop}; END $$",
    "INSERT INTO app.other SELECT * FROM app.t; DROP TABLE app.t",
    "CREATE TABLE app.saved AS SELECT id, title FROM app.t; {drop}",
    "WITH m AS (DELETE FROM app.t RETURNING *) INSERT INTO app.other SELECT * FROM m; DROP TABLE app.t",
    "MERGE INTO app.other o USING app.t ON o.id = t.id
       WHEN NOT MATCHED THEN INSERT VALUES (t.id, t.title); DROP TABLE app.t",
    "CREATE VIEW app.v AS SELECT id, title AS name FROM app.t;
     INSERT INTO app.other SELECT id, name FROM app.v; DROP TABLE app.t CASCADE",
];

/// Statements that lose nothing by mistake, and that releases have accepted.
const ACCEPTED: &[&str] = &[
    "INSERT INTO other SELECT * FROM t; DROP TABLE other; DROP TABLE t",
    "{copy}; ALTER TABLE t DROP new; {drop}",
    "UPDATE t SET title = new, unused = 'a' WHERE title = ''; {drop}",
    "UPDATE other o SET new = o.title WHERE EXISTS (SELECT * FROM t); {drop}",
    "EXECUTE AS EVERY USER (UPDATE t SET new = 'done'); {copy} WHERE new IS NULL; {drop}",
    "{drop}",
    "EXECUTE AS EVERY USER (UPDATE t SET new = 'a'); UPDATE t SET new = coalesce(new, title); {drop}",
    "EXECUTE AS EVERY USER (UPDATE t SET new = 'a');
     UPDATE t SET new = coalesce(new, title, unused); {drop}; ALTER TABLE t DROP unused",
    "EXECUTE AS EVERY USER (UPDATE t SET new = title || now());
     EXECUTE AS EVERY USER (UPDATE t SET new = upper(new)); INSERT INTO t VALUES (5); {drop}",
    "EXECUTE AS EVERY USER (INSERT INTO other SELECT * FROM t); TRUNCATE t; DROP TABLE t",
    "UPDATE app.t SET new = 'a' RETURNING *; {drop}",
    "UPDATE app.t SET title = title || '!' WHERE title <> ''; {drop}",
    "UPDATE app.t SET new = 'a' WHERE EXISTS (SELECT * FROM app.other); {drop}",
    "UPDATE app.t SET new = unused; ALTER TABLE app.t DROP unused",
    "DELETE FROM app.t WHERE title = 'a'; {drop}",
    "{copy}; ALTER TABLE app.t DROP new; DROP TABLE app.t",
    "{copy}; ALTER TABLE app.t ALTER title TYPE INT USING length(title)",
    "EXECUTE AS USER 'bob' ({copy}); {copy}; EXECUTE AS USER 'ann' ({copy}); {drop}",
    "{copy}; EXECUTE AS EVERY USER (UPDATE app.t SET new = title); {drop}",
    "INSERT INTO app.other SELECT * FROM app.t; DROP NAMESPACE app CASCADE",
    "INSERT INTO app.other (id) SELECT count(*) FROM app.t; DROP TABLE app.t",
];

fn text(case: &str) -> String {
    let other = "EXECUTE AS USER 'ann' (INSERT INTO app.other VALUES (1))";
    let case = case.replace("{other}", other);
    case.replace("{copy}", COPY).replace("{drop}", DROP)
}

async fn assert_kept(admin: &User) {
    let titles = admin.cells("EXECUTE AS EVERY USER (SELECT title FROM app.t)");
    assert_eq!(titles.await, json!([["ann", "a"], ["bob", "b"]]));
}

#[tokio::test]
async fn only_the_drop_of_a_partial_copy_is_refused() {
    let cluster = Cluster::start(1).await;
    let admin = cluster.root().await;
    for (begin, end) in [("", ""), ("BEGIN;", "; COMMIT")] {
        for (cases, is_refused) in [(REFUSED, true), (ACCEPTED, false)] {
            for case in cases {
                admin.ok(SETUP).await;
                let reply = admin
                    .sql(&format!("USE app; {begin} {} {end}", text(case)))
                    .await;
                let error = reply.body["error"]["message"].as_str();
                let names_way = error.map(|of| of.starts_with("cannot drop") && of.contains(WAY));
                assert_eq!(names_way, is_refused.then_some(true), "{case}: {reply:?}");
            }
        }
    }
}

#[tokio::test]
async fn a_plain_write_that_skips_other_owners_gets_a_notice() {
    let cluster = Cluster::start(1).await;
    let admin = cluster.root().await;
    let ann = admin.create("ann", "user").await;
    admin.ok(SETUP).await;
    for (user, sql, has_notice) in [
        (&admin, COPY, true),
        (&admin, "DELETE FROM app.t RETURNING id", true),
        (&admin, "TRUNCATE app.t", true),
        (&admin, "INSERT INTO app.other SELECT * FROM app.t", true),
        (&admin, "DO $$ BEGIN DELETE FROM app.t; END $$", true),
        (&admin, "INSERT INTO app.t VALUES (1)", false),
        (&admin, "INSERT INTO app.other VALUES (1)", false),
        (&admin, "DELETE FROM app.other", false),
        (&admin, "EXECUTE AS USER 'ann' (DELETE FROM app.t)", false),
        (&ann, COPY, false),
    ] {
        let reply = user.sql(sql).await;
        let notices = reply.results()[0]["notices"].to_string();
        assert_eq!(notices.contains(WAY), has_notice, "{sql}: {reply:?}");
    }
}

#[tokio::test]
async fn a_postgresql_session_and_a_file_remember_their_copies() {
    let mut cluster = Cluster::start(3).await;
    let admin = cluster.root().await;
    let follower = (cluster.leader().await + 1) % 3;
    for (case, is_refused) in [
        ("{copy}; {drop}", true),
        ("BEGIN; {copy}; {drop}", true),
        ("BEGIN; {copy}; COMMIT; {drop}", true),
        ("{copy}; BEGIN; {every}; ROLLBACK; {drop}", true),
        (
            "BEGIN; {copy}; SAVEPOINT s; {every}; ROLLBACK TO s; {drop}",
            true,
        ),
        ("BEGIN; {copy}; ROLLBACK; {drop}", false),
        ("{copy}; {every}; {drop}", false),
        ("BEGIN; {every}; COMMIT; {drop}", false),
    ] {
        let script = text(&case.replace("{every}", "EXECUTE AS EVERY USER ({copy})"));
        admin.ok(SETUP).await;
        let session = root(&cluster, follower).await;
        for statement in script.split("; ") {
            let error = session.batch_execute(statement).await.err();
            let names_way = error.map(|of| of.as_db_error().unwrap().message().contains(WAY));
            let is_refused = is_refused && statement == DROP;
            assert_eq!(names_way, is_refused.then_some(true), "{case}: {statement}");
        }
        if case.contains("SAVEPOINT") || case == "BEGIN; {copy}; {drop}" {
            assert_kept(&admin).await;
            continue;
        }
        admin.ok(SETUP).await;
        let file = cluster.directory().join("migration.sql");
        std::fs::write(&file, script.replace("; ", ";\n")).unwrap();
        let output = cluster.duet(&["sql", "-f", file.to_str().unwrap()]).await;
        let error = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.success(), !is_refused, "{case}: {error}");
        if is_refused {
            assert!(error.contains(WAY), "{case}: {error}");
            assert_kept(&admin).await;
        }
    }
}

#[tokio::test]
async fn a_session_cannot_drop_what_its_copy_for_all_has_missed() {
    let cluster = Cluster::start(1).await;
    let admin = cluster.root().await;
    let (moves, drop_table) = (
        "INSERT INTO app.other SELECT * FROM app.t",
        "DROP TABLE app.t",
    );
    let stamped = "UPDATE app.t SET new = title, unused = now()";
    let fails = "UPDATE app.t SET new = 1 / (ascii(title) - ascii('b'))";
    let changes = "EXECUTE AS USER 'ann' (UPDATE app.t SET title = 'c')";
    let spares = "EXECUTE AS USER 'ann' (UPDATE app.t SET unused = 'c')";
    let retypes = &format!("BEGIN; ALTER TABLE app.t ALTER id TYPE BIGINT; {DROP}; COMMIT");
    let corrects = |part: &str| format!("{WAY} ({COPY} {part}); {DROP}");
    for (copy, by_another_client, drop, is_refused) in [
        (COPY, changes, DROP, true),
        (
            COPY,
            "EXECUTE AS USER 'cy' (INSERT INTO app.t VALUES (1, 'c'))",
            DROP,
            true,
        ),
        (COPY, spares, DROP, false),
        (stamped, spares, DROP, false),
        ("UPDATE app.t SET new = title || now()", spares, DROP, true),
        (moves, spares, drop_table, true),
        (moves, "SELECT 1", drop_table, false),
        (fails, "SELECT 1", DROP, true),
        (COPY, changes, retypes, true),
        (fails, "SELECT 1", &corrects(""), false),
        (fails, "SELECT 1", &corrects("WHERE id > 5"), true),
        (fails, "SELECT 1", &corrects("WHERE new <> ''"), true),
        (COPY, changes, &corrects("|| new"), true),
        (COPY, changes, &corrects("WHERE new IS NULL"), true),
        (COPY, spares, &corrects("WHERE new IS NULL"), false),
        (
            fails,
            "EXECUTE AS USER 'bob' (DELETE FROM app.t)",
            DROP,
            false,
        ),
    ] {
        admin.ok(SETUP).await;
        let session = root(&cluster, 0).await;
        let copied = session.batch_execute(&format!("{WAY} ({copy})")).await;
        assert_eq!(copied.is_err(), copy == fails, "{copy}");
        admin.ok(by_another_client).await;
        let error = session.batch_execute(drop).await.err();
        let names_way = error.map(|of| of.as_db_error().unwrap().message().contains(WAY));
        assert_eq!(
            names_way,
            is_refused.then_some(true),
            "{copy}; {by_another_client}"
        );
        if is_refused {
            let alone = if drop == drop_table { drop } else { DROP };
            session.batch_execute("ROLLBACK").await.unwrap();
            root(&cluster, 0).await.batch_execute(alone).await.unwrap();
        }
    }
}

#[tokio::test]
async fn a_session_that_goes_on_after_errors_keeps_the_values() {
    let cluster = Cluster::start(1).await;
    let admin = cluster.root().await;
    for (case, is_refused) in [
        ("BEGIN; {every} ({copy} || 1 / 0); COMMIT; {drop}", true),
        (
            "BEGIN; {every} ({copy}); SELECT 1 / 0; COMMIT; {drop}",
            true,
        ),
        ("{every} ({copy} || missing()); {drop}", true),
        (
            "{every} ({copy} || missing()); {every} ({copy}); {drop}",
            false,
        ),
        (
            "{every} ({copy}, missing = title); {every} ({copy}); {drop}",
            false,
        ),
        ("EXECUTE AS USER 'bob' ({copy} || 1 / 0); {drop}", true),
        (
            "{every} (INSERT INTO app.other SELECT * FROM app.t); \
             CREATE USER TABLE app.last (id INT PRIMARY KEY, title TEXT); {ann}; \
             {every} (INSERT INTO app.last SELECT id, title FROM app.other); \
             DROP TABLE app.other; DROP TABLE app.t",
            true,
        ),
        (
            "ALTER TABLE app.t ADD n INT; {every} (UPDATE app.t SET n = ascii(title)); \
             ALTER TABLE app.t ALTER n TYPE BIGINT; {ann}; {drop}",
            false,
        ),
    ] {
        admin.ok(SETUP).await;
        let (session, mut last) = (root(&cluster, 0).await, None);
        for statement in text(&case.replace("{every}", WAY)).split("; ") {
            if statement == "{ann}" {
                admin
                    .ok("EXECUTE AS USER 'ann' (INSERT INTO app.t VALUES (2))")
                    .await;
                continue;
            }
            let error = session.batch_execute(statement).await.err();
            last = error.map(|of| {
                of.as_db_error()
                    .unwrap()
                    .message()
                    .starts_with("cannot drop")
            });
        }
        assert_eq!(last, is_refused.then_some(true), "{case}");
    }
}

#[tokio::test]
async fn a_file_of_pg_dump_gets_the_advice_to_use_psql() {
    let cluster = Cluster::start(1).await;
    let file = cluster.directory().join("dump.sql");
    for start in ["SET statement_timeout = 0;", "\\restrict key"] {
        let dump = format!("--\n-- PostgreSQL database dump\n--\n\n{start}\n");
        std::fs::write(&file, dump).unwrap();
        let output = cluster.duet(&["sql", "-f", file.to_str().unwrap()]).await;
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(
            !output.status.success() && error.contains("psql -v"),
            "{error}"
        );
    }
}
