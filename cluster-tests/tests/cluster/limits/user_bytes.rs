//! Tests `user_max_bytes`.

use std::time::Duration;

use cluster_tests::{Cluster, Reply, User, wait};
use futures::future::join_all;
use serde_json::json;

use crate::postgres::clients::connect;
use crate::postgres::copies::copy_in;
use crate::statements::files::{content, form, upload};
use crate::transactions::open_transactions::Open;

const TOO_LARGE: &str = "VALUE_TOO_LARGE";
const SCHEMA: &str = "
    CREATE NAMESPACE app;
    CREATE TABLE app.notes (id INT PRIMARY KEY, body TEXT, photo FILE) WITH (TYPE = 'USER');
    CREATE TABLE app.board (id INT PRIMARY KEY, body TEXT);
    GRANT INSERT ON app.board TO PUBLIC";

/// Returns an INSERT of a little more than 30,000 bytes.
fn note(id: u32) -> String {
    format!("INSERT INTO app.notes (id, body) VALUES ({id}, repeat('x', 30000))")
}

async fn bytes_of(root: &User, user: &str) -> Option<u64> {
    let sql = format!("SELECT sum(bytes) FROM system.row_owners WHERE user_id = '{user}'");
    let bytes = root.cells(&sql).await;
    bytes[0][0].as_str().map(|bytes| bytes.parse().unwrap())
}

async fn assert_sound(root: &User) {
    let checked = root.get(api::paths::CLUSTER_CHECK).await;
    assert_eq!(checked.body["violations"], json!([]), "{checked:?}");
}

async fn concurrent_writes_stop_at_the_limit(root: &User, ann: &User) {
    let open = Open::begin(ann).await;
    assert_eq!(open.sql(&note(100)).await.status, 200);
    let notes: Vec<String> = (0..10).map(note).collect();
    let replies = join_all(notes.iter().map(|sql| ann.sql(sql))).await;
    let codes = replies.iter().filter(|reply| reply.status != 200);
    assert_eq!(codes.map(Reply::code).collect::<Vec<_>>(), [TOO_LARGE; 7]);
    assert_eq!(open.sql("COMMIT").await.code(), TOO_LARGE);
    let oversized = "INSERT INTO app.board VALUES (0, repeat('x', 17000000))".to_owned();
    for (sql, reason) in [(note(50), "USER_MAX_BYTES"), (oversized, "SIZE_LIMIT")] {
        let reply = ann.sql(&sql).await;
        assert_eq!(reply.code(), TOO_LARGE);
        assert_eq!(reply.body["error"]["reason"], reason);
    }

    ann.ok("INSERT INTO app.board VALUES (1, repeat('x', 200000))")
        .await;
    for id in [200, 201] {
        root.ok(&format!("EXECUTE AS USER 'ann' ({})", note(id)))
            .await;
    }
    ann.ok("UPDATE app.notes SET body = substr(body, 10)").await;
    let grow = "UPDATE app.notes SET body = body || 'x'";
    ann.refused(grow, 400, TOO_LARGE).await;
    let delete = "DELETE FROM app.notes WHERE id = 200";
    ann.ok(&format!("BEGIN; {delete}; {grow}; COMMIT")).await;

    let before = bytes_of(root, "ann").await.unwrap();
    root.ok("ALTER TABLE app.notes ALTER id TYPE BIGINT").await;
    assert!(bytes_of(root, "ann").await.unwrap().abs_diff(before) < 100);
    assert_sound(root).await;
    ann.ok("TRUNCATE app.notes").await;
}

async fn files_count(ann: &User) {
    let send = async |id: u32, size: usize| {
        let sql = format!("INSERT INTO app.notes (id, photo) VALUES ({id}, FILE('a'))");
        let form = form(&sql, &[("a", &content(size))]);
        upload(ann, ann.api().next_url(), form, &[]).await
    };
    for id in 0..2 {
        assert_eq!(send(id, 90_000).await.status, 200);
        assert_eq!(send(9, 15_000).await.code(), TOO_LARGE);
        ann.ok("DELETE FROM app.notes").await;
    }
    // The deleted files are still on the disks.
    assert_eq!(send(9, 21_000).await.code(), TOO_LARGE);
}

/// Uploads and stored responses are in no row.
async fn data_without_rows_counts(root: &User) {
    let dee = root.create_with_key("dee", "user").await;
    let url = &dee.api().urls()[0];
    let nowhere = "UPDATE app.notes SET photo = FILE('a') WHERE id = -1";
    for status in [200, 200, 400] {
        let form = form(nowhere, &[("a", &content(90_000))]);
        assert_eq!(upload(&dee, url, form, &[]).await.status, status);
    }
    dee.ok("INSERT INTO app.notes (id) VALUES (1)").await;
    let large = "UPDATE app.notes SET body = '' RETURNING repeat('y', 60000)";
    for (key, is_stored) in [("a", true), ("b", false)] {
        let headers = [("Idempotency-Key", key)];
        assert_eq!(dee.sql_on(url, large, &headers).await.status, 200);
        let again = dee.sql_on(url, large, &headers).await;
        assert_eq!(again.body.to_string().contains("yyy"), is_stored, "{key}");
    }
}

async fn temporary_tables_count(cluster: &Cluster, root: &User) {
    root.ok("CREATE USER cy WITH PASSWORD 'a long password'")
        .await;
    let cy = connect(cluster, 0, "cy", "a long password").await;
    let fill = "CREATE TEMP TABLE t (body TEXT); INSERT INTO t VALUES (repeat('x', 90000))";
    cy.batch_execute(fill).await.unwrap();
    for sql in [
        &note(1),
        "INSERT INTO t SELECT * FROM t",
        "ALTER TABLE t ALTER body TYPE TEXT USING body || body",
    ] {
        let error = cy.batch_execute(sql).await.unwrap_err();
        assert!(format!("{error:?}").contains("user_max_bytes"), "{error:?}");
    }
    // FREEZE does not help against this limit, whether COPY needs one statement or several.
    for rows in [1_000, 3_000] {
        let lines = "a row of some bytes\n".repeat(rows);
        let error = copy_in(&cy, "COPY t FROM STDIN", &lines).await.unwrap_err();
        let error = error.as_db_error().unwrap();
        assert!(error.message().contains("user_max_bytes"), "{error:?}");
        assert_eq!(error.hint(), None);
    }
    assert!(bytes_of(root, "cy").await > Some(90_000));
    assert_sound(root).await;
    cy.batch_execute("DROP TABLE t").await.unwrap();
    cy.batch_execute(&note(1)).await.unwrap();
}

#[tokio::test]
async fn a_user_cannot_store_more_than_user_max_bytes() {
    let cluster = Cluster::start(3).await;
    let root = cluster.root().await;
    root.ok(SCHEMA).await;
    let ann = root.create("ann", "user").await;
    let bob = root.create("bob", "user").await;
    bob.ok("INSERT INTO app.notes (id) SELECT n FROM generate_series(1, 5000) n")
        .await;
    assert_eq!(bytes_of(&root, "bob").await, None);

    let set = "ALTER SYSTEM SET user_max_bytes = 100000";
    ann.refused(set, 403, "PERMISSION_DENIED").await;
    root.ok(set).await;
    let limit = "SELECT user_max_bytes FROM system.settings";
    assert_eq!(ann.cells(limit).await, json!([["100000"]]));
    let counted = async || bytes_of(&root, "bob").await;
    wait::until("old rows are counted", Duration::from_secs(60), counted).await;
    bob.refused(&note(0), 400, TOO_LARGE).await;
    root.ok("ALTER USER bob SET user_max_bytes = 10000000")
        .await;
    bob.ok(&note(0)).await;

    concurrent_writes_stop_at_the_limit(&root, &ann).await;
    files_count(&ann).await;
    data_without_rows_counts(&root).await;
    temporary_tables_count(&cluster, &root).await;

    root.ok("ALTER SYSTEM RESET user_max_bytes").await;
    assert!(bytes_of(&root, "bob").await.is_some());
    root.ok("DROP USER cy").await;
    assert_sound(&root).await;
    root.ok("ALTER USER bob RESET user_max_bytes").await;
    assert_eq!(bytes_of(&root, "bob").await, None);
    assert_sound(&root).await;
}
