//! `duet import` and `duet sql -f` read files as people save them, and an export comes back whole.

use std::path::Path;
use std::process::Output;

use serde_json::{Value, json};

use crate::files::{cell, download, form, path, upload};
use crate::own::Own;

/// Creates the table `t` again, and imports a file with this content into it.
async fn import(own: &Own, columns: &str, content: &[u8], options: &[&str]) -> Output {
    let create = format!("CREATE TABLE {{ns}}.t ({columns})");
    own.given(&["DROP TABLE IF EXISTS {ns}.t", &create]).await;
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), content).unwrap();
    let command = ["import", &own.name("t"), "--from", text(file.path())];
    own.cluster.duet(&[&command, options].concat()).await
}

/// Returns the column `v` of the table `t` as texts.
async fn values(own: &Own) -> Vec<Value> {
    let select = own.sql("SELECT v::text AS v FROM {ns}.t ORDER BY id");
    let rows = own.root.rows(&select).await;
    rows.iter().map(|row| row["v"].clone()).collect()
}

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

fn said(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[tokio::test]
async fn files_as_people_save_them_give_the_right_rows() {
    let own = Own::new().await;
    let cases: [(&str, &[u8], Value); 10] = [
        (
            "TEXT",
            b"id,v\n1,Disk 3\"\n2,Disk 5\"\n",
            json!(["Disk 3\"", "Disk 5\""]),
        ),
        (
            "TEXT",
            b"Stock\n\nID; V;\r\n1;a,b;\r2;c;\n;;\n\n",
            json!(["a,b", "c"]),
        ),
        (
            "TEXT",
            b"\xff\xfei\0d\0\t\0v\0\n\x001\0\t\0\xe9\0",
            json!(["é"]),
        ),
        (
            "TEXT",
            b"[{\"id\": 1, \"v\": \"a\"},\n {\"id\": 2}]",
            json!(["a", null]),
        ),
        ("INT", b"id,v\n1,7.0\n2,\"\"\n", json!(["7", null])),
        (
            "DATE",
            b"id,v\n1,2025-06-01T00:30:00+05:00\n",
            json!(["2025-06-01"]),
        ),
        (
            "DATE",
            b"id,v\n1,01/06/2025\n2,13/06/2025\n",
            json!(["2025-06-01", "2025-06-13"]),
        ),
        ("DOUBLE", b"{\"id\": 1, \"v\": -0.0}\n", json!(["-0"])),
        ("JSONB", b"{\"id\": 1, \"v\": \"a\"}\n", json!(["\"a\""])),
        ("JSONB", b"{\"id\": 1, \"v\": []}\n", json!(["[]"])),
    ];
    for (of, content, expected) in cases {
        let output = import(&own, &format!("id INT PRIMARY KEY, v {of}"), content, &[]).await;
        assert!(output.status.success(), "{expected}: {output:?}");
        assert_eq!(json!(values(&own).await), expected);
    }

    let durations = include_bytes!("../../../sql/query/tests/parquet/durations.parquet");
    let columns = "took INTERVAL, laps INTERVAL[], names JSONB";
    import(&own, columns, durations, &[]).await;
    let select = own.sql("SELECT took::text, laps::text, names FROM {ns}.t");
    let expected = json!([["00:00:05", "{00:00:00.25}", "{\"1\": \"x\"}"]]);
    assert_eq!(own.root.cells(&select).await, expected);
}

#[tokio::test]
async fn an_ambiguous_file_is_refused_before_its_first_row() {
    let own = Own::new().await;
    let cases: [(&str, &[u8], [&str; 2], &str); 3] = [
        (
            "NUMERIC",
            b"id;v\n1;\n2;1.250\n",
            ["--decimal-mark", "comma"],
            "1250",
        ),
        (
            "DATE",
            b"id,v\n1,\n2,01/06/2025\n",
            ["--date-order", "dmy"],
            "2025-06-01",
        ),
        (
            "TEXT",
            b"id,v\n1,\n2,caf\xe9\n",
            ["--encoding", "windows-1252"],
            "café",
        ),
    ];
    for (of, content, option, expected) in cases {
        let columns = format!("id INT PRIMARY KEY, v {of}");
        let refused = import(&own, &columns, content, &[]).await;
        assert_eq!(refused.status.code(), Some(1), "{refused:?}");
        assert!(said(&refused).contains(option[0]), "{refused:?}");
        assert_eq!(values(&own).await, [] as [Value; 0]);
        import(&own, &columns, content, &option).await;
        assert_eq!(values(&own).await, [Value::Null, json!(expected)]);
    }
}

#[tokio::test]
async fn a_script_is_read_like_other_files() {
    let own = Own::new().await;
    let file = tempfile::NamedTempFile::new().unwrap();
    let script = "\u{feff}-- one\rSELECT 41 + 1;\r\rSELECT E'\\x1b[31m'::int;\r";
    std::fs::write(file.path(), script).unwrap();
    let output = own.cluster.duet(&["sql", "-f", text(file.path())]).await;
    assert!(
        String::from_utf8_lossy(&output.stdout).contains("42"),
        "{output:?}"
    );
    let error = said(&output);
    assert!(error.contains(":4: ") && error.contains("[31m"), "{error}");
    assert!(!error.contains('\x1b'), "{error:?}");
}

#[tokio::test]
async fn a_spreadsheet_gets_text_in_place_of_formulas() {
    let own = Own::new().await;
    let export = ["export", "-c", "SELECT '=1+1' AS a, -1 AS b"];
    let plain = own.cluster.duet(&export).await;
    assert_eq!(plain.stdout, b"a,b\r\n=1+1,-1\r\n");
    assert!(said(&plain).contains("--spreadsheet"), "{plain:?}");
    let safe = [&export[..], &["--format", "csv", "--spreadsheet"]].concat();
    let safe = own.cluster.duet_ok(&safe).await;
    assert!(safe.ends_with("a,b\r\n'=1+1,-1\r\n"), "{safe:?}");
}

#[tokio::test]
async fn the_rows_and_files_of_all_owners_come_back() {
    let own = Own::new().await;
    let url = &own.cluster.urls()[0];
    let create =
        |name| format!("CREATE USER TABLE {{ns}}.{name} (id INT PRIMARY KEY, attachment FILE)");
    own.given(&[&create("a")]).await;
    let from = own.name("a");
    for user in [&own.alice, &own.bob] {
        let insert = format!("INSERT INTO {from} VALUES (1, FILE('f'))");
        let form = form(&insert, &[("f", user.name.as_bytes())]);
        assert_eq!(upload(user, url, form, &[]).await.status, 200);
    }
    let without = own.cluster.duet(&["export", &from]).await;
    assert!(said(&without).contains("--all-owners"), "{without:?}");

    for format in ["csv", "ndjson"] {
        own.given(&[&create(format)]).await;
        let directory = tempfile::tempdir().unwrap();
        let (rows, files) = (
            directory.path().join("rows"),
            directory.path().join("files"),
        );
        let (rows, files, to) = (text(&rows), text(&files), own.name(format));
        let export = ["export", &from, "--all-owners", "--format", format];
        let export = [&export[..], &["--to", rows, "--files", files]].concat();
        own.cluster.duet_ok(&export).await;
        let import = ["import", &to, "--from", rows, "--files", files];
        assert_eq!(own.cluster.duet_ok(&import).await, "inserted 2 rows\n");
        for user in [&own.alice, &own.bob] {
            let cell = cell(user, &to, 1).await;
            assert_eq!(cell["name"], "f.png");
            let file = download(user, url, &path(&to, &cell), &[]).await;
            assert_eq!(file.content, user.name.as_bytes(), "{format}");
        }
    }
}

#[tokio::test]
async fn an_import_warns_about_owners_without_an_account() {
    let own = Own::new().await;
    own.given(&["CREATE USER TABLE {ns}.t (id INT PRIMARY KEY)"])
        .await;
    let file = tempfile::NamedTempFile::new().unwrap();
    let rows = format!("_owner,id\n{},1\noidc:a:b,1\ngone,1\n", own.alice.name);
    std::fs::write(file.path(), rows).unwrap();
    let import = ["import", &own.name("t"), "--from", text(file.path())];
    let output = own.cluster.duet(&import).await;
    let warning = "1 owner(s) have no account, such as \"gone\"";
    assert!(said(&output).contains(warning), "{output:?}");
}
