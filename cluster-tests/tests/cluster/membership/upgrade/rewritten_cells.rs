//! The release f516a101 lets a statement rewrite the cell of its upload.

use cluster_tests::{Cluster, binary};
use serde_json::json;

use crate::backups::restored_tables::{backup, restore};
use crate::statements::files::{cell, download, form, path, upload};

const SCHEMA: &str = "
    CREATE NAMESPACE s;
    CREATE TABLE s.t (id INT PRIMARY KEY, attachment FILE CHECK (
        id <> 1 OR attachment::json ->> 'size' = '1'));
    CREATE TABLE s.imported (id INT PRIMARY KEY, attachment FILE);
    CREATE TABLE s.filled (id INT PRIMARY KEY, attachment FILE)";
/// The SHA-256 of the file of row 0.
const OF_FIRST: &str = "df3f619804a92fdb4057192dc43dd748ea778adc52bc498ce80524c014b81119";

#[tokio::test]
async fn restores_and_exports_survive_rewritten_cells() {
    let mut cluster = Cluster::describe(1, &[]);
    cluster.set_server(binary::of_full_tier(super::F516A101));
    cluster.bootstrap().await;
    let (root, url) = (cluster.root().await, cluster.urls().remove(0));
    root.ok(SCHEMA).await;
    let changes = [
        json!({}),
        json!({"size": 1}),
        json!({"sha256": "../x"}),
        json!({"sha256": OF_FIRST}),
        json!({"mime": "no type"}),
        json!({"mime": format!("a/{}", "b".repeat(300))}),
        json!({"name": "é".repeat(300)}),
        json!({"name": "a\r\n\r\nb\u{1}"}),
        json!({"name": "\\a".repeat(120)}),
    ];
    for (id, change) in (0u32..).zip(&changes) {
        let rewritten = format!("(FILE('f')::text::jsonb || '{change}'::jsonb)::text");
        let insert = format!("INSERT INTO s.t VALUES ({id}, {rewritten})");
        let form = form(&insert, &[("f", &id.to_be_bytes())]);
        let reply = upload(&root, &url, form, &[]).await;
        assert_eq!(reply.status, 200, "{reply:?}");
    }
    assert_eq!(cell(&root, "s.t", 0).await["sha256"], OF_FIRST);
    assert!(cluster.nodes_mut()[0].terminate().await.success());
    cluster.nodes_mut()[0].set_server(None);
    cluster.restart(&[0]).await;

    let backup = backup(&cluster).await;
    for (option, table) in [("--as", "s.copy"), ("--into", "s.filled")] {
        let (code, said) = restore(&cluster, &backup, ["--table", "s.t", option, table]).await;
        assert_eq!(code, Some(0), "{said}");
    }
    let place = |name| cluster.directory().join(name).display().to_string();
    let (rows, files) = (place("rows"), place("exported"));
    let export = ["export", "s.t", "--to", &rows, "--files", &files];
    cluster.duet_ok(&export).await;
    let import = ["import", "s.imported", "--from", &rows, "--files", &files];
    cluster.duet_ok(&import).await;

    let violating = "SELECT id FROM s.copy WHERE attachment IS NULL";
    assert_eq!(root.cells(violating).await, json!([[1]]));
    for (table, first) in [("s.copy", 2), ("s.filled", 0), ("s.imported", 0)] {
        for id in (0u32..).take(changes.len()).skip(first) {
            let cell = cell(&root, table, id).await;
            let file = download(&root, &url, &path(table, &cell), &[]).await;
            assert_eq!(file.content[..], id.to_be_bytes(), "{table}: {cell}");
        }
    }
}
