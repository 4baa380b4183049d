//! Tests policies with workers, USER tables and concurrent removals, and the keys that a query
//! reads. `policy_cases.rs` compares the rest with PostgreSQL.

use cluster_tests::user::{PASSWORD, ROOT_PASSWORD};
use cluster_tests::{Cluster, User};
use serde_json::json;
use tokio_postgres::error::SqlState;

use crate::postgres::clients::connect;
use crate::subscriptions::live::costs::keys_read;
use crate::transactions::open_transactions::Open;

const DESK: &str = "
    CREATE NAMESPACE desk;
    CREATE TABLE desk.members (who TEXT, room INT, PRIMARY KEY (who, room));
    CREATE INDEX ON desk.members (room);
    CREATE TABLE desk.messages (room INT, id INT, author TEXT, body TEXT, PRIMARY KEY (room, id));
    CREATE INDEX ON desk.messages (body);
    GRANT SELECT ON desk.members TO PUBLIC;
    GRANT ALL ON desk.messages TO PUBLIC;
    ALTER TABLE desk.members ENABLE ROW LEVEL SECURITY;
    ALTER TABLE desk.messages ENABLE ROW LEVEL SECURITY;
    CREATE POLICY lists ON desk.members FOR SELECT
        USING (room IN (SELECT room FROM desk.members WHERE who = current_user));
    CREATE POLICY reads ON desk.messages FOR SELECT
        USING (room IN (SELECT room FROM desk.members WHERE who = current_user));
    CREATE POLICY posts ON desk.messages FOR INSERT WITH CHECK (author = current_user
        AND room IN (SELECT room FROM desk.members WHERE who = current_user));
    INSERT INTO desk.members VALUES ('ann', 1), ('bob', 1), ('bob', 2);
    INSERT INTO desk.messages VALUES (1, 1, 'bob', '7'), (2, 1, 'bob', 'secret')";

async fn desk() -> (Cluster, User, User) {
    let cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    root.ok(DESK).await;
    let ann = root.create("ann", "user").await;
    (cluster, root, ann)
}

async fn denied(user: &User, sql: &str) {
    user.refused(sql, 403, "PERMISSION_DENIED").await;
}

#[tokio::test]
async fn members_list_members_and_nothing_reveals_other_rooms() {
    let (_cluster, _root, ann) = desk().await;
    let members = ann.cells("SELECT who, room FROM desk.members").await;
    assert_eq!(members, json!([["ann", 1], ["bob", 1]]));
    let cast = "SELECT body FROM desk.messages WHERE CAST(body AS INT) > 0";
    assert_eq!(ann.cells(cast).await, json!([["7"]]));
    let explain = |body| format!("EXPLAIN SELECT id FROM desk.messages WHERE body = '{body}'");
    let hidden = ann.cells(&explain("secret")).await.to_string();
    let missing = ann.cells(&explain("absent")).await.to_string();
    assert_eq!(hidden.replace("secret", "absent"), missing);
    denied(&ann, "TRUNCATE desk.messages").await;
    let upsert = "INSERT INTO desk.messages VALUES (1, 1, 'ann', 'mine')
                  ON CONFLICT (room, id) DO UPDATE SET body = 'mine'";
    denied(&ann, upsert).await;
}

#[tokio::test]
async fn a_worker_sees_what_its_user_sees_and_writes_what_the_user_cannot() {
    let (_cluster, root, ann) = desk().await;
    root.ok("
        CREATE USER TABLE desk.chat (id INT PRIMARY KEY, author TEXT, body TEXT);
        ALTER TABLE desk.chat ENABLE ROW LEVEL SECURITY;
        CREATE POLICY reads ON desk.chat FOR SELECT USING (author <> 'system');
        CREATE POLICY own ON desk.chat USING (author = 'user')")
        .await;
    let worker = root.create("worker", "service").await;
    let as_ann = |sql: &str| format!("EXECUTE AS USER 'ann' ({sql})");
    let answer = "INSERT INTO desk.chat VALUES (1, 'agent', 'no'), (2, 'system', 'hidden')";
    denied(&ann, answer).await;
    denied(&ann, &as_ann(answer)).await;
    worker.ok(&as_ann(answer)).await;
    let edit = "UPDATE desk.chat SET body = 'a refund' RETURNING id";
    assert_eq!(ann.cells(edit).await, json!([]));
    assert_eq!(ann.cells(&as_ann(edit)).await, json!([]));
    assert_eq!(worker.cells(&as_ann(edit)).await, json!([[1]]));

    let join = "SELECT m.body FROM desk.messages m JOIN desk.chat c USING (id)";
    assert_eq!(worker.cells(&as_ann(join)).await, json!([["7"]]));
    let all = "SELECT body FROM desk.messages";
    assert_eq!(worker.cells(all).await, json!([["7"], ["secret"]]));
    root.ok("REVOKE ALL ON desk.messages FROM PUBLIC").await;
    denied(&worker, &as_ann(all)).await;
    root.ok("CREATE VIEW desk.accounts AS SELECT rolname FROM pg_roles")
        .await;
    denied(&root, &as_ann("SELECT * FROM desk.accounts")).await;
}

#[tokio::test]
async fn an_update_of_hidden_rows_fails_without_their_values() {
    let (_cluster, root, ann) = desk().await;
    root.ok("
        ALTER TABLE desk.messages ADD CHECK (author = 'bob' OR CAST(body AS INT) > 0);
        CREATE POLICY edits ON desk.messages FOR UPDATE USING (true)")
        .await;
    let reply = ann.sql("UPDATE desk.messages SET author = 'ann'").await;
    assert_eq!(reply.body["error"]["sqlstate"], "22P02", "{reply:?}");
    assert!(!reply.body.to_string().contains("secret"), "{reply:?}");
}

#[tokio::test]
async fn returning_never_shows_a_hidden_row() {
    let (_cluster, root, ann) = desk().await;
    root.ok("
        CREATE POLICY edits ON desk.messages FOR UPDATE USING (true);
        CREATE POLICY removes ON desk.messages FOR DELETE USING (true)")
        .await;
    // The query that evaluates RETURNING has the changed rows under this name.
    let shadow = r#"WITH "?rows 0" AS (DELETE FROM desk.messages WHERE false RETURNING 1)"#;
    for write in [
        "DELETE FROM desk.messages m",
        "UPDATE desk.messages m SET author = 'x'",
    ] {
        for (with, item, count) in [
            ("", "(SELECT to_jsonb(z) FROM (SELECT m.*) z)", 1),
            ("", "(WITH z AS (SELECT m.*) SELECT to_jsonb(z) FROM z)", 1),
            ("", "to_jsonb(m)", 1),
            ("", "(SELECT max(o.who) FROM desk.members o)", 2),
            (shadow, r#"(SELECT jsonb_agg(z) FROM "?rows 0" z)"#, 2),
        ] {
            let (open, sql) = (
                Open::begin(&ann).await,
                format!("{with} {write} RETURNING {item}"),
            );
            let body = open.sql(&sql).await.body;
            assert!(!body.to_string().contains("secret"), "{sql}: {body}");
            assert_eq!(body["results"][0]["row_count"], count, "{sql}: {body}");
            assert_eq!(open.sql("ROLLBACK").await.status, 200);
        }
    }
}

#[tokio::test]
async fn plans_and_their_counts_do_not_depend_on_hidden_rows() {
    let (_cluster, root, ann) = desk().await;
    root.ok(
        "
        CREATE INDEX ON desk.messages (upper(author));
        INSERT INTO desk.messages VALUES (1, 2, 'cy', 'x'), (1, 3, 'bob', '8'), (1, 4, 'bob', '9')",
    )
    .await;
    let observe = async || {
        let mut seen = Vec::new();
        for rest in [
            "WHERE body = 'x'",
            "WHERE body = 'x' AND room > 0",
            "WHERE body > '8'",
            "WHERE upper(author) = 'CY'",
            "WHERE body = 'x' AND room = (SELECT min(room) FROM desk.members)",
            "JOIN (VALUES ('x'), ('7')) v (body) USING (body)",
        ] {
            let query = format!("SELECT id FROM desk.messages {rest}");
            seen.push(ann.cells(&query).await);
            seen.push(ann.cells(&format!("EXPLAIN {query}")).await);
            seen.push(ann.cells(&format!("EXPLAIN ANALYZE {query}")).await[0].take());
        }
        seen
    };
    let before = observe().await;
    for ids in ["2, 1500", "1501, 10100"] {
        let rows = format!("SELECT 2, n, 'cy', 'x' FROM generate_series({ids}) n");
        root.ok(&format!("INSERT INTO desk.messages {rows}")).await;
        assert_eq!(observe().await, before);
    }
}

#[tokio::test]
async fn without_row_security_a_statement_fails_instead_of_missing_rows() {
    let (cluster, root, _ann) = desk().await;
    root.ok("CREATE VIEW desk.bodies AS SELECT body FROM desk.messages")
        .await;
    let ann = connect(&cluster, 0, "ann", PASSWORD).await;
    let admin = connect(&cluster, 0, "root", ROOT_PASSWORD).await;
    let off = "SET row_security = off; SELECT count(*) FROM pg_class";
    ann.batch_execute(off).await.unwrap();
    admin.batch_execute(off).await.unwrap();
    for (client, sql) in [
        (
            &ann,
            "SELECT * FROM desk.messages WHERE room = 1 AND id = 1",
        ),
        (&ann, "SELECT * FROM desk.bodies"),
        (&ann, "COPY desk.messages TO STDOUT"),
        (&ann, "INSERT INTO desk.messages VALUES (1, 2, 'ann', 'hi')"),
        (&ann, "DELETE FROM desk.messages"),
        (
            &admin,
            "EXECUTE AS USER 'ann' (SELECT * FROM desk.messages)",
        ),
    ] {
        let error = client.batch_execute(sql).await.unwrap_err();
        assert_eq!(
            error.code(),
            Some(&SqlState::INSUFFICIENT_PRIVILEGE),
            "{sql}"
        );
    }
    let all = "SELECT * FROM desk.messages";
    assert_eq!(admin.execute(all, &[]).await.unwrap(), 2);
    assert!(ann.batch_execute("SET row_security = never").await.is_err());
    ann.batch_execute("RESET row_security").await.unwrap();
    assert_eq!(ann.execute(all, &[]).await.unwrap(), 1);
}

#[tokio::test]
async fn a_write_cannot_commit_after_its_user_has_left() {
    let (_cluster, root, ann) = desk().await;
    for (id, leaver, status) in [(2, "bob", 200), (3, "ann", 409)] {
        let open = Open::begin(&ann).await;
        let post = format!("INSERT INTO desk.messages VALUES (1, {id}, 'ann', 'hi')");
        assert_eq!(open.sql(&post).await.status, 200);
        root.ok(&format!("DELETE FROM desk.members WHERE who = '{leaver}'"))
            .await;
        assert_eq!(open.sql("COMMIT").await.status, status);
    }
    let posted = root.cells("SELECT id FROM desk.messages WHERE author = 'ann'");
    assert_eq!(posted.await, json!([[2]]));
}

#[tokio::test]
async fn the_last_rows_of_a_room_need_only_themselves_and_the_memberships() {
    let (cluster, root, ann) = desk().await;
    root.ok("
        INSERT INTO desk.messages SELECT n % 3, n, 'bob', 'x' FROM generate_series(10, 3000) n;
        INSERT INTO desk.members SELECT 'user ' || n, n % 3 FROM generate_series(1, 900) n")
        .await;
    let keys = async || keys_read(&cluster, &root).await;
    let before = keys().await;
    let last = "SELECT id FROM desk.messages WHERE room = 1 ORDER BY id DESC LIMIT 50";
    assert_eq!(ann.rows(last).await.len(), 50);
    let read = keys().await - before;
    assert!((50.0..100.0).contains(&read), "{read} keys");
}

#[tokio::test]
async fn an_empty_array_and_xmax_read_no_column() {
    let (_cluster, root, ann) = desk().await;
    root.ok(
        "CREATE USER TABLE desk.box (id INT PRIMARY KEY, tags TEXT[]);
         ALTER TABLE desk.box ENABLE ROW LEVEL SECURITY;
         CREATE POLICY adds ON desk.box FOR INSERT WITH CHECK (true);
         CREATE POLICY edits ON desk.box FOR UPDATE USING (true)",
    )
    .await;
    for sql in [
        "INSERT INTO desk.box (id) VALUES (1) RETURNING xmax = 0",
        "UPDATE desk.box SET tags = ARRAY[]",
    ] {
        assert_eq!(ann.ok(sql).await["row_count"], 1, "{sql}");
    }
}
