//! Tables are restored from a backup into the running cluster, under another name.

use cluster_tests::{Cluster, User};
use serde_json::{Value, json};

use crate::statements::files::{cell, content, download, form, path, upload};

/// Number of rows. A restore needs several requests for them, and constraints are checked by a
/// background job.
const ROWS: u32 = 1_200;

/// Makes a backup, and returns the start of the command that restores it.
pub async fn backup(cluster: &Cluster) -> [String; 3] {
    let target = format!("file://{}", cluster.directory().join("backups").display());
    cluster.duet_ok(&["backup", "--to", &target]).await;
    ["restore".into(), "--from".into(), target]
}

/// Restores a table or a namespace. Returns the exit code and the whole output.
pub async fn restore<const N: usize>(
    cluster: &Cluster,
    backup: &[String; 3],
    what: [&str; N],
) -> (Option<i32>, String) {
    let backup = backup.each_ref().map(String::as_str);
    let output = cluster.duet(&[&backup[..], &what].concat()).await;
    let said = [output.stdout, output.stderr].concat();
    let said = String::from_utf8(said).unwrap();
    (output.status.code(), said)
}

/// Returns the number of messages in a topic.
pub async fn messages(root: &User, topic: &str) -> usize {
    // A node may return an older state, so the request contains the log index that the node must
    // have applied.
    let index = root.sql("SELECT 1").await.index().to_string();
    let headers = [("Duet-Min-Index", index.as_str())];
    let consume = format!("CONSUME FROM {topic} FROM EARLIEST LIMIT 10000");
    let url = root.api().next_url();
    root.sql_on(url, &consume, &headers).await.rows().len()
}

#[tokio::test]
async fn a_deleted_table_returns_with_its_files_and_sends_no_messages() {
    let cluster = Cluster::start(3).await;
    let root = cluster.root().await;
    root.ok("CREATE NAMESPACE shop").await;
    root.ok("CREATE TABLE shop.orders (
             id BIGINT GENERATED ALWAYS AS IDENTITY PRIMARY KEY, customer VARCHAR(20) UNIQUE,
             total DECIMAL(10, 2) CHECK (total > 0), ratio DOUBLE,
             doubled DECIMAL(12, 2) GENERATED ALWAYS AS (total * 2) STORED,
             raw BYTES DEFAULT '\\x00ff', details JSON DEFAULT '{\"a\": [1, null]}',
             placed TIMESTAMP DEFAULT NOW(), attachment FILE)")
        .await;
    root.ok("CREATE TOPIC shop.events PARTITIONS 1").await;
    root.ok("ALTER TOPIC shop.events ADD SOURCE shop.orders ON INSERT")
        .await;
    root.ok(&format!(
        "INSERT INTO shop.orders (customer, total, ratio)
         SELECT concat('it''s \"', n), n, sqrt(n) FROM generate_series(1, {ROWS}) n"
    ))
    .await;
    // The first file is stored in several parts.
    let contents = [content(5 * 1024 * 1024), Vec::new()];
    for (customer, content) in ["large", "empty"].iter().zip(&contents) {
        let insert = format!(
            "INSERT INTO shop.orders (customer, total, attachment) VALUES ('{customer}', 1, \
             FILE('a'))"
        );
        let form = form(&insert, &[("a", content)]);
        let inserted = upload(&root, &cluster.urls()[0], form, &[]).await;
        assert_eq!(inserted.status, 200, "{inserted:?}");
    }
    let columns = "id, customer, total, ratio, doubled, raw, details, placed";
    let all = |table: &str| format!("SELECT {columns} FROM shop.{table} ORDER BY id");
    let before = root.cells(&all("orders")).await;
    let backup = backup(&cluster).await;
    root.ok("DELETE FROM shop.orders WHERE id > 0").await;
    let sent = messages(&root, "shop.events").await;

    let what = ["--table", "shop.orders", "--as", "shop.orders_old"];
    let (code, said) = restore(&cluster, &backup, what).await;
    assert_eq!(code, Some(0), "{said}");
    assert!(said.contains("restored 1202 rows"), "{said}");
    let left_out = "not restored: source shop.orders ON INSERT of topic shop.events: ";
    assert!(said.contains(left_out), "{said}");
    assert_eq!(root.cells(&all("orders_old")).await, before);
    for (id, content) in (ROWS + 1..).zip(&contents) {
        let cell = cell(&root, "shop.orders_old", id).await;
        assert_eq!(
            (&cell["name"], &cell["mime"]),
            (&json!("a.png"), &json!("image/png"))
        );
        let file = path("shop.orders_old", &cell);
        let file = download(&root, &cluster.urls()[1], &file, &[]).await;
        assert!(file.status == 200 && file.content == *content, "{id}");
    }
    assert_eq!(messages(&root, "shop.events").await, sent);
    // The new table has the constraints of the original one, and its sequence continues after the
    // restored ids.
    let twice = "INSERT INTO shop.orders_old (customer, total) VALUES ('large', 1)";
    root.sql(twice).await.refused(400, "UNIQUE_VIOLATION");
    let negative = "INSERT INTO shop.orders_old (customer, total) VALUES ('new', -1)";
    root.sql(negative).await.refused(400, "CHECK_VIOLATION");
    let new = "INSERT INTO shop.orders_old (customer, total) VALUES ('new', 1) RETURNING id > 1202";
    assert_eq!(root.cells(new).await, json!([[true]]));

    // A second restore to the same name is refused, and the error says how to delete the first one.
    let (code, said) = restore(&cluster, &backup, what).await;
    assert_eq!(code, Some(1), "{said}");
    let drop = "DROP TABLE \"shop\".\"orders_old\"";
    assert!(
        said.contains("already exists") && said.contains(drop),
        "{said}"
    );
    root.ok(drop).await;
    assert_eq!(restore(&cluster, &backup, what).await.0, Some(0));
    let missing = ["--table", "shop.nothing", "--as", "shop.something"];
    let (code, said) = restore(&cluster, &backup, missing).await;
    assert!(code == Some(1) && said.contains("shop.nothing"), "{said}");
}

#[tokio::test]
async fn a_namespace_returns_with_everything_in_it() {
    let cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    for statement in [
        "CREATE NAMESPACE shop",
        "CREATE TABLE shop.parts (id INT PRIMARY KEY, next INT REFERENCES shop.parts)",
        "CREATE USER TABLE shop.baskets (
             id SERIAL PRIMARY KEY, part INT REFERENCES shop.parts ON DELETE CASCADE)",
        "CREATE VIEW shop.part_ids AS SELECT id FROM shop.parts",
        "CREATE TOPIC shop.events PARTITIONS 1",
        "ALTER TOPIC shop.events ADD SOURCE shop.parts ON INSERT",
        "CREATE USER ann WITH PASSWORD 'password'",
        "GRANT SELECT ON shop.parts TO ann",
    ] {
        root.ok(statement).await;
    }
    // Each row refers to a later one, and the last one to itself.
    root.ok(&format!(
        "INSERT INTO shop.parts SELECT n, least(n + 1, {ROWS}) FROM generate_series(1, {ROWS}) n"
    ))
    .await;
    for (user, part) in [("ann", 3), ("bo'b", 4), ("ann", 5)] {
        let user = user.replace('\'', "''");
        root.ok(&format!(
            "EXECUTE AS USER '{user}' (INSERT INTO shop.baskets (part) VALUES ({part}))"
        ))
        .await;
    }
    let backup = backup(&cluster).await;
    let what = ["--namespace", "shop", "--as", "shop_old"];
    let (code, said) = restore(&cluster, &backup, what).await;
    assert_eq!(code, Some(0), "{said}");
    for left_out in [
        "not restored: messages and consumer groups of topic shop.events: ",
        "not restored: grants and public access: ",
    ] {
        assert!(said.contains(left_out), "{said}");
    }
    assert_eq!(said.matches("not restored").count(), 2, "{said}");
    let grants = "SELECT grantee, privilege FROM system.grants
                  WHERE object_name = 'shop_old.parts'";
    assert_eq!(root.cells(grants).await, json!([]));
    let has_all = format!("SELECT count(*) = {ROWS} FROM shop_old.part_ids");
    assert_eq!(root.cells(&has_all).await, json!([[true]]));
    // The restored rows send no messages, but later ones do.
    assert_eq!(messages(&root, "shop_old.events").await, 0);
    root.ok("INSERT INTO shop_old.parts VALUES (0, 1)").await;
    assert_eq!(messages(&root, "shop_old.events").await, 1);
    root.ok("DELETE FROM shop_old.parts WHERE id = 0").await;

    let parts = async |namespace: &str| {
        let select = format!("SELECT id, next FROM {namespace}.parts ORDER BY id");
        root.cells(&select).await
    };
    assert_eq!(parts("shop_old").await, parts("shop").await);
    let of = async |user: &str| -> Value {
        let select = "SELECT id, part FROM shop_old.baskets ORDER BY id";
        root.cells(&format!("EXECUTE AS USER '{user}' ({select})"))
            .await
    };
    assert_eq!(of("ann").await, json!([[1, 3], [3, 5]]));
    assert_eq!(of("bo''b").await, json!([[2, 4]]));
    assert_eq!(of("root").await, json!([]));

    // The foreign keys of the new tables refer to the new tables, not to the original ones.
    let broken = "INSERT INTO shop_old.parts VALUES (0, 9999)";
    root.sql(broken).await.refused(400, "FOREIGN_KEY_VIOLATION");
    root.ok("UPDATE shop_old.parts SET next = NULL WHERE id = 2")
        .await;
    root.ok("DELETE FROM shop_old.parts WHERE id = 3").await;
    assert_eq!(of("ann").await, json!([[3, 5]]));
    let (code, said) = restore(&cluster, &backup, what).await;
    assert!(code == Some(1) && said.contains("DROP NAMESPACE"), "{said}");
}
