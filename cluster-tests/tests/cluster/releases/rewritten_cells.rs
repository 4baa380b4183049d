//! The release f516a101 lets a statement rewrite the cell of its upload.

use cluster_tests::release::{Form, Release};
use serde_json::json;

use crate::backups::restored_tables::{backup, restore};
use crate::statements::files::{cell, download, path};

/// Number of rows of `s.t`. `make.py` has the change that each row has made to its cell.
const ROWS: u32 = 9;

#[tokio::test]
#[ignore = "runs five commands of the CLI on rare data"]
async fn restores_and_exports_survive_rewritten_cells() {
    let release = Release(super::directory().join("f516a101/rewritten-cells"));
    let mut cluster = release.unpack(Form::Stopped).await;
    cluster.restart(&[0]).await;
    let (root, url) = (cluster.root().await, cluster.urls().remove(0));
    assert_eq!(cell(&root, "s.t", 1).await["size"], 1);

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
        for id in first..ROWS {
            let cell = cell(&root, table, id).await;
            let file = download(&root, &url, &path(table, &cell), &[]).await;
            assert_eq!(file.content[..], id.to_be_bytes(), "{table}: {cell}");
        }
    }
}
