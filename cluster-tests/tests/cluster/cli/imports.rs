//! `duet import` and `duet sql -f` read files as people save them, and an export comes back whole.

use std::path::Path;
use std::process::Output;

use serde_json::{Value, json};

use crate::statements::files::{cell, download, form, path, upload};
use crate::support::own::Own;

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
    let own = Own::small().await;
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

    let durations = include_bytes!("../../../../sql/query/tests/parquet/durations.parquet");
    let columns = "took INTERVAL, laps INTERVAL[], names JSONB";
    import(&own, columns, durations, &[]).await;
    let select = own.sql("SELECT took::text, laps::text, names FROM {ns}.t");
    let expected = json!([["00:00:05", "{00:00:00.25}", "{\"1\": \"x\"}"]]);
    assert_eq!(own.root.cells(&select).await, expected);
}

#[tokio::test]
async fn an_ambiguous_file_is_refused_before_its_first_row() {
    let own = Own::small().await;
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

/// Imports a file into a column `v` of this type. Returns its values, or else the error.
async fn outcome(own: &Own, of: &str, content: &[u8], options: &str) -> String {
    let options: Vec<&str> = options.split_whitespace().collect();
    let columns = format!("id SERIAL PRIMARY KEY, v {of}");
    let output = import(own, &columns, content, &options).await;
    let values = values(own).await;
    if output.status.success() {
        let texts: Vec<&str> = values.iter().filter_map(Value::as_str).collect();
        return texts.join("|");
    }
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert!(values.is_empty(), "{values:?}");
    said(&output)
}

/// The type of a column, a file, the options of the import, and its values or a part of its error.
type Case = (
    &'static str,
    &'static str,
    &'static str,
    Result<&'static str, &'static str>,
);

async fn check(cases: &[Case]) {
    let own = Own::small().await;
    for (of, content, options, expected) in cases {
        let found = outcome(&own, of, content.as_bytes(), options).await;
        match expected {
            Ok(values) => assert_eq!(found, *values, "{content}"),
            Err(part) => assert!(found.contains(part), "{content}: {found}"),
        }
    }
}

#[tokio::test]
async fn a_zone_has_the_sign_that_people_mean() {
    check(&[
        ("TIMESTAMPTZ", "v\n2024-04-02 3:00 PM GMT+1\n2024-04-02T09:00:00UTC-05:00\n2024-04-02 9:00 AM-05:00\n2024-04-02 19:30 utc +0530\nTue Apr 02 2024 16:00:00 GMT+0200 (Central European Summer Time)\n2024-04-02 13:00 Etc/GMT+1\n", "", Ok("2024-04-02 14:00:00+00|2024-04-02 14:00:00+00|2024-04-02 14:00:00+00|2024-04-02 14:00:00+00|2024-04-02 14:00:00+00|2024-04-02 14:00:00+00")),
        ("TIMETZ", "v\n3:00 PM GMT+1\n", "", Ok("15:00:00+01")),
        ("TIMESTAMP[]", "v\n{2024-04-02 15:00 GMT+1}\n", "", Ok(r#"{"2024-04-02 14:00:00"}"#)),
        ("DATE", "v\n2024-04-02 0:30 GMT+1\nApril 2 2024 23:00 PST\n", "", Ok("2024-04-02|2024-04-02")),
        ("TIMESTAMPTZ", "v\n2024-04-02 15:00 CET+1\n", "", Err("east or west")),
    ])
    .await;
}

#[tokio::test]
async fn a_number_is_not_taken_for_a_year_or_a_clock() {
    let (seconds, millis) = ("--time-numbers seconds", "--time-numbers milliseconds");
    let needs_unit = Err("--time-numbers");
    check(&[
        ("TIMESTAMP", "v\n1712100101\n", "", needs_unit),
        ("TIMESTAMP", "v\n1712100101 UTC\n", "", needs_unit),
        ("TIMESTAMP", "v\n45385.125\n", "", needs_unit),
        ("DATE[]", r#"{"v": [1712100101]}"#, "", needs_unit),
        ("DATE", "v\n1240402\n", "", needs_unit),
        ("TIME", "v\n86399\n", "", needs_unit),
        ("TIME", "v\n1200\n", "", Ok("12:00:00")),
        ("TIMESTAMP", "v\n240402\n", "", Ok("2024-04-02 00:00:00")),
        ("INTERVAL[]", "v\n{90}\n", "", Ok("{00:01:30}")),
        (
            "TIMESTAMP",
            "v\n1712100101.5\n",
            seconds,
            Ok("2024-04-02 23:21:41.5"),
        ),
        (
            "TIMESTAMP",
            "v\n1712100101000\n",
            seconds,
            Err("out of range"),
        ),
        ("DATE", r#"{"v": 1712100101000}"#, millis, Ok("2024-04-02")),
        ("INTERVAL", "v\n1200\n", millis, Ok("00:00:01.2")),
        ("TIME", "v\n1200\n", seconds, Ok("00:20:00")),
        ("TIME", "v\n1200\n", "--time-numbers digits", Ok("12:00:00")),
        ("DATE", "v\n20240402\n", "", Ok("2024-04-02")),
    ])
    .await;
}

#[tokio::test]
async fn guessed_times_and_empty_lines_get_one_warning() {
    let own = Own::small().await;
    for (of, rows, warning, count) in [
        ("INTERVAL", "1,90\n2,91\n", "--time-numbers", 1),
        ("DATE", "1,240402\n2,240403\n", "240402 is 2024-04-02", 1),
        ("DATE", "1,20240402\n2,2024-04-03\n", "--time-numbers", 0),
        ("TEXT", ",\n,\n", "2 line(s) have only empty cells", 1),
        ("TEXT", "1,\n,a\n", "empty cells", 0),
    ] {
        let (columns, file) = (format!("id INT, v {of}"), format!("id,v\n{rows}"));
        let output = import(&own, &columns, file.as_bytes(), &[]).await;
        assert_eq!(values(&own).await.len(), 2, "{output:?}");
        assert_eq!(said(&output).matches(warning).count(), count, "{output:?}");
    }
}

#[tokio::test]
async fn an_integer_is_not_rounded() {
    check(&[
        (
            "INT",
            r#"{"v": 4} {"v": 4.5}"#,
            "",
            Err(r#"integer: "4.5""#),
        ),
        ("BIGINT", r#"{"v": 15e-1}"#, "", Err(r#"bigint: "1.5""#)),
        ("INT", "v\n4.5\n", "", Err(r#"integer: "4.5""#)),
        ("INT[]", r#"{"v": [4.5]}"#, "", Err(r#"integer: "4.5""#)),
        ("BYTES", r#"{"v": [4.5]}"#, "", Err("whole numbers")),
        ("INT", r#"{"v": 4.000} {"v": 1e3}"#, "", Ok("4|1000")),
    ])
    .await;
}

#[tokio::test]
async fn a_string_in_a_json_column_keeps_its_meaning() {
    let (text, json) = ("--json-strings text", "--json-strings json");
    check(&[
        ("JSONB", r#"{"v": "42"}"#, "", Err("--json-strings")),
        ("JSONB", r#"{"v": "42"}"#, json, Ok("42")),
        ("JSONB", r#"{"v":"42"}"#, text, Ok(r#""42""#)),
        ("JSONB", r#"{"v":"42"} {"v":7}"#, "", Ok(r#""42"|7"#)),
        ("JSONB[]", r#"{"v":["42",7]}"#, "", Ok(r#"{"\"42\"",7}"#)),
        (
            "JSONB",
            r#"{"v":"[1]"} {"v":"[1"}"#,
            "",
            Err("--json-strings"),
        ),
        ("JSONB", r#"{"v":"[1"}"#, json, Err("not valid JSON")),
    ])
    .await;
}

#[tokio::test]
async fn exported_json_comes_back() {
    let own = Own::small().await;
    for (of, literal) in [("JSONB", "42"), ("JSONB", r#""42""#), ("JSONB[]", "{42}")] {
        let query = format!("SELECT '{literal}'::{of} AS v");
        for format in ["csv", "ndjson", "parquet"] {
            let export = ["export", "-c", &query, "--format", format];
            let file = own.cluster.duet(&export).await.stdout;
            assert_eq!(outcome(&own, of, &file, "").await, literal, "{format}");
        }
    }
    // Every release exports the number 42 like this, and other programs may mean a string.
    let output = import(&own, "id INT, v JSONB", b"{\"id\":1,\"v\":\"42\"}\n", &[]).await;
    assert_eq!(values(&own).await, ["42"]);
    assert!(said(&output).contains("--json-strings text"), "{output:?}");
}

#[tokio::test]
async fn a_small_file_takes_little_memory() {
    let own = Own::small().await;
    let shared = include_bytes!("../../../../sql/query/tests/parquet/shared.parquet");
    let run = include_bytes!("../../../../sql/query/tests/parquet/run.parquet");
    let packed = |start: &str, byte: u8, mib: usize| {
        let frame = |content: &[u8]| zstd::encode_all(content, 1).unwrap();
        [
            frame(start.as_bytes()),
            frame(&vec![byte; 1 << 20]).repeat(mib),
        ]
        .concat()
    };
    let (small, exceeded) = (
        "--memory-max-bytes 10000000",
        "row 1 takes more than 10000000",
    );
    let cases: [(&str, &[u8], &str, &str); 6] = [
        // The texts of all rows would not fit into the default limit.
        ("TEXT", shared, "", "the text has 20000000 bytes"),
        ("TEXT", shared, small, exceeded),
        ("INT[]", run, small, exceeded),
        (
            "TEXT",
            &packed("v\n", b'x', 100_000),
            "",
            "the row has more than 41943040 bytes",
        ),
        (
            "TEXT",
            &packed("v\n", b',', 100_000),
            "",
            "more than 20000 cells",
        ),
        (
            "TEXT",
            &packed("{\"v\": \"", b'x', 100_000),
            small,
            exceeded,
        ),
    ];
    for (of, content, options, part) in cases {
        let found = outcome(&own, of, content, options).await;
        assert!(found.contains(part), "{part}: {found}");
    }
}

#[tokio::test]
async fn a_script_is_read_like_other_files() {
    let own = Own::small().await;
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
    let own = Own::small().await;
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
    assert!(!without.status.success(), "{without:?}");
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
    let own = Own::small().await;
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
