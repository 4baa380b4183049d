//! Tests `duet migrate` with real files and clusters.

use std::fs;
use std::process::{Output, Stdio};
use std::time::Duration;

use client::RequestOptions;
use client::api::SqlRequest;
use cluster_tests::{Cluster, User, wait};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Child;

const WAIT_MAX: Duration = Duration::from_secs(60);
const TABLES: &str = "CREATE TABLE runs (id SERIAL PRIMARY KEY, what TEXT);
    CREATE TABLE gate (id INT PRIMARY KEY); INSERT INTO gate VALUES (1);";
/// A file without a transaction whose second statement waits for [`Project::close_gate`].
const GATED: &str = "-- duet:no-transaction
    INSERT INTO runs (what) VALUES ('before');
    BEGIN; SELECT id FROM gate FOR UPDATE; COMMIT;
    INSERT INTO runs (what) VALUES ('after');";

/// A cluster and a directory of migrations.
struct Project {
    cluster: Cluster,
    root: User,
    directory: tempfile::TempDir,
}

impl Project {
    async fn new(nodes: usize) -> Project {
        let cluster = Cluster::start(nodes).await;
        let directory = tempfile::tempdir().unwrap();
        fs::create_dir(directory.path().join("migrations")).unwrap();
        let project = Project {
            root: cluster.root().await,
            cluster,
            directory,
        };
        project.write("1.sql", TABLES);
        project.succeeds(&[]).await;
        project
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        fs::write(self.directory.path().join("migrations").join(name), content).unwrap();
    }

    fn remove(&self, name: &str) {
        fs::remove_file(self.directory.path().join("migrations").join(name)).unwrap();
    }

    fn start(&self, flags: &[&str]) -> Child {
        let mut command = self.cluster.duet_command(&["migrate"]);
        command.args(flags).current_dir(self.directory.path());
        command
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap()
    }

    async fn succeeds(&self, flags: &[&str]) -> String {
        success(self.start(flags)).await
    }

    async fn fails(&self, flags: &[&str], says: &[&str]) {
        let output = ended(self.start(flags)).await;
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success(), "{output:?}");
        for part in says {
            assert!(said.contains(part), "nothing about {part:?}: {said}");
        }
    }

    /// Returns what the files have inserted, in order.
    async fn runs(&self) -> Vec<Value> {
        let rows = self
            .root
            .rows("SELECT what FROM public.runs ORDER BY id")
            .await;
        rows.iter().map(|row| row["what"].clone()).collect()
    }

    /// Locks the gate, and returns the options of the transaction that holds it.
    async fn close_gate(&self) -> RequestOptions {
        let client = self.cluster.client();
        let mut options = RequestOptions::default();
        options.transaction = Some(client.begin().await.unwrap().body.transaction_id);
        let lock = SqlRequest::new("SELECT id FROM public.gate FOR UPDATE");
        client.execute(&lock, &options).await.unwrap();
        options
    }

    async fn open_gate(&self, options: &RequestOptions) {
        let end = SqlRequest::new("ROLLBACK");
        self.cluster.client().execute(&end, options).await.unwrap();
    }

    async fn until_at_gate(&self) {
        wait::until("a run is at the gate", WAIT_MAX, async || {
            let rows = self
                .root
                .rows("SELECT 1 FROM duet.migrations WHERE step = 2")
                .await;
            (!rows.is_empty()).then_some(())
        })
        .await;
    }
}

async fn ended(run: Child) -> Output {
    let output = tokio::time::timeout(WAIT_MAX, run.wait_with_output()).await;
    output.expect("duet migrate ends").unwrap()
}

async fn success(run: Child) -> String {
    let output = ended(run).await;
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn insert(what: &str) -> String {
    format!("INSERT INTO runs (what) VALUES ('{what}');\n")
}

#[tokio::test]
async fn files_apply_once_and_in_order_as_people_save_them() {
    let project = Project::new(1).await;
    let windows = format!("\u{feff}-- é\r\n{}", insert("é").replace(" V", "\r\nV"));
    let utf16: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    project.write("2 it's.SQL", utf16);
    project.write("3.sql", format!("BEGIN;\n{}COMMIT -- done", insert("own")));
    project.write(
        "9.sql",
        format!(
            "-- migrate:up\n{}-- migrate:down\nDROP TABLE runs;",
            insert("up")
        ),
    );
    project.write("9.down.sql", "DROP TABLE runs;");
    project.write(
        "10.sql",
        format!("{}DROP TABLE IF EXISTS nothing", insert("ten")),
    );
    project.write("11.sql", "-- to do\n");
    project.write("9.undo.runs.sql", "DROP TABLE runs;");
    fs::create_dir(project.directory.path().join("migrations/12_prisma")).unwrap();
    let said = project.succeeds(&[]).await;
    for part in [
        "10.sql:2: notice: table \"nothing\"",
        "down section",
        "skipped migrations/11.sql",
        "9.down.sql, 9.undo.runs.sql, 12_prisma/",
    ] {
        assert!(said.contains(part), "nothing about {part:?}: {said}");
    }
    // Another checkout has other line ends and comments.
    project.write("2 it's.SQL", insert("é").replace(" V", "\nV"));
    project.write("11.sql", insert("filled"));
    project.succeeds(&[]).await;
    assert!(project.succeeds(&[]).await.contains("no new migrations"));
    assert_eq!(project.runs().await, ["é", "own", "up", "ten", "filled"]);
}

#[tokio::test]
async fn a_file_that_fails_or_does_not_fit_changes_nothing() {
    let project = Project::new(1).await;
    project.write("4.sql", insert("four"));
    project.write(
        "3.sql",
        format!("{}\n-- why\nSELECT nope\nFROM runs;", insert("three")),
    );
    project
        .fails(&[], &["migrations/3.sql:4: ", "\"nope\""])
        .await;
    project.write("3.sql", format!("\n\n{}SELECT 1; SELEC 2", insert("three")));
    project
        .fails(
            &[],
            &[
                "3.sql:4: ",
                "(line 4, column 11)",
                "LINE 4: SELECT 1; SELEC",
            ],
        )
        .await;
    project.write(
        "3.sql",
        format!("{}DROP USER nobody PURGE", insert("three")),
    );
    project
        .fails(&[], &["3.sql:2: ", "-- duet:no-transaction"])
        .await;
    assert!(project.runs().await.is_empty());
    project.write("3.sql", insert("three"));
    project.succeeds(&[]).await;

    project.write("5.sql", insert("five"));
    project.write("2.sql", insert("two"));
    project.fails(&[], &["2.sql: ", "sorts before 4.sql"]).await;
    project.remove("2.sql");
    project.write("4.sql", insert("changed"));
    project.fails(&[], &["4.sql: the file has changed"]).await;
    project.remove("4.sql");
    project
        .fails(&[], &["4.sql, which this directory lacks"])
        .await;
    // An older version of the application has nothing to do.
    project.remove("5.sql");
    project.succeeds(&[]).await;
    assert_eq!(project.runs().await, ["three", "four"]);
}

#[tokio::test]
async fn overlapping_runs_apply_each_file_once() {
    let project = Project::new(1).await;
    // The runs also race to create the table.
    project.root.ok("DROP NAMESPACE duet CASCADE").await;
    project.remove("1.sql");
    let names: Vec<String> = (2..14).map(|number| number.to_string()).collect();
    for (at, name) in names.iter().enumerate() {
        let option = if at % 3 == 1 {
            "-- duet:no-transaction"
        } else {
            ""
        };
        let create = format!("CREATE TABLE t{name} (id INT PRIMARY KEY)");
        project.write(
            &format!("{name}.sql"),
            format!("{option}\n{}{create}", insert(name)),
        );
    }
    let runs = (0..4).map(|_| success(project.start(&[])));
    let said = futures::future::join_all(runs).await.concat();
    assert_eq!(said.matches("applied ").count(), names.len(), "{said}");
    assert_eq!(project.runs().await, names);
}

#[tokio::test]
async fn a_run_outlasts_its_leader_while_another_waits_for_it() {
    let mut project = Project::new(3).await;
    project.write("2.sql", GATED);
    project.write("3.sql", insert("next"));
    project.close_gate().await;
    let first = project.start(&[]);
    project.until_at_gate().await;
    let mut second = project.start(&[]);
    let mut lines = BufReader::new(second.stdout.take().unwrap()).lines();
    let line = lines.next_line().await.unwrap().unwrap();
    assert!(line.starts_with("waiting for another run"), "{line}");
    // The lock of the gate ends with the leader.
    let leader = project.cluster.leader().await;
    project.cluster.nodes_mut()[leader].kill9();
    success(first).await;
    success(second).await;
    project.cluster.restart(&[leader]).await;
    assert_eq!(project.runs().await, ["before", "after", "next"]);
}

#[tokio::test]
async fn a_file_that_has_failed_halfway_continues_only_when_told() {
    let project = Project::new(1).await;
    let file = |divisor: u8| {
        format!(
            "-- duet:no-transaction\nCREATE NAMESPACE app; USE app;\n\
             CREATE TABLE t (id INT PRIMARY KEY, old INT, new INT); INSERT INTO t VALUES (1, 6);\n\
             UPDATE t SET new = old / {divisor};\nALTER TABLE t DROP COLUMN old;"
        )
    };
    project.write("2.sql", file(0));
    project.write("3.sql", insert("next"));
    project
        .fails(&[], &["2.sql:4: ", "division by zero", "--resume-at 5"])
        .await;
    project.write("2.sql", file(2));
    project
        .fails(&[], &["2.sql:4: statement 5 has failed"])
        .await;
    project
        .fails(
            &["--resume-at", "6"],
            &["2.sql:5: cannot resume", "--resume-at 5"],
        )
        .await;
    project
        .fails(&["--resume-at", "8"], &["only 6 statement(s)"])
        .await;
    assert_eq!(
        project.root.cells("SELECT * FROM app.t").await,
        json!([[1, 6, null]])
    );
    assert!(project.runs().await.is_empty());
    project.succeeds(&["--resume-at", "5"]).await;
    assert_eq!(
        project.root.cells("SELECT * FROM app.t").await,
        json!([[1, 3]])
    );
    assert_eq!(project.runs().await, ["next"]);
    project
        .fails(&["--resume-at", "5"], &["no migration has stopped"])
        .await;
}

#[tokio::test]
#[ignore = "waits twice for the heartbeats of a killed run"]
async fn a_killed_run_is_reported_and_repeats_nothing() {
    let project = Project::new(1).await;
    project.write("2.sql", GATED);
    let gate = project.close_gate().await;
    let mut run = project.start(&[]);
    project.until_at_gate().await;
    run.kill().await.unwrap();
    project
        .fails(&[], &["2.sql:3: a run was interrupted at statement 2"])
        .await;
    project.succeeds(&["--resume-at", "3"]).await;
    project.open_gate(&gate).await;
    project.succeeds(&[]).await;
    assert_eq!(project.runs().await, ["before", "after"]);
}

#[tokio::test]
async fn a_killed_transaction_is_applied_by_the_next_run() {
    let project = Project::new(1).await;
    project.write(
        "2.sql",
        format!("{}SELECT id FROM gate FOR UPDATE", insert("once")),
    );
    let gate = project.close_gate().await;
    let mut run = project.start(&[]);
    wait::until("the run is at the gate", WAIT_MAX, async || {
        let running = project.root.cells("SELECT * FROM system.activity").await;
        running.to_string().contains("2.sql").then_some(())
    })
    .await;
    run.kill().await.unwrap();
    let next = project.start(&[]);
    project.open_gate(&gate).await;
    success(next).await;
    assert_eq!(project.runs().await, ["once"]);
}

#[tokio::test]
async fn a_column_is_dropped_only_after_a_copy_for_every_user() {
    let project = Project::new(1).await;
    let alice = project.root.create("alice", "user").await;
    for (number, option) in [(2, ""), (3, "-- duet:no-transaction")] {
        let (table, name) = (format!("public.notes{number}"), format!("{number}.sql"));
        project
            .root
            .ok(&format!(
                "CREATE USER TABLE {table} (id INT PRIMARY KEY, old TEXT, new TEXT)"
            ))
            .await;
        alice
            .ok(&format!("INSERT INTO {table} VALUES (1, 'kept')"))
            .await;
        let file = |copy: &str| format!("{option}\n{copy};\nALTER TABLE {table} DROP COLUMN old;");
        let copy = format!("UPDATE {table} SET new = old");
        project.write(&name, file(&copy));
        project
            .fails(&[], &[&format!("{name}:2: "), "EVERY USER"])
            .await;
        project.write(&name, file(&format!("EXECUTE AS EVERY USER ({copy})")));
        if !option.is_empty() {
            // The corrected copy has not run yet.
            project
                .fails(&["--resume-at", "2"], &["cannot resume"])
                .await;
        }
        let flags: &[&str] = if option.is_empty() {
            &[]
        } else {
            &["--resume-at", "1"]
        };
        project.succeeds(flags).await;
        assert_eq!(
            alice.cells(&format!("SELECT * FROM {table}")).await,
            json!([[1, "kept"]])
        );
    }
}

#[tokio::test]
async fn a_partial_copy_of_an_earlier_release_stops_drops_until_it_is_repaired() {
    let project = Project::new(1).await;
    // 27dd1a1a has recorded this for `UPDATE notes SET new = old`.
    let setup = r#"CREATE USER TABLE public.notes (old TEXT, new TEXT);
        EXECUTE AS USER 'ann' (INSERT INTO public.notes VALUES ('kept'));
        UPDATE duet.migrations SET copies = '[{"table":9,"columns":[[1,"old"]],"into":9,
          "assigned":[2,"new"],"is_condition":false,"fills_nulls":false,"owners":{"caller":"root"}}]'"#;
    project.root.ok(setup).await;
    let repair = "EXECUTE AS EVERY USER (UPDATE notes SET new = old)";
    project.write("2.sql", repair);
    project.write("3.sql", "ALTER TABLE notes DROP old");
    let clear = "UPDATE duet.migrations SET copies = '[]'";
    let parts = ["3.sql:1: ", "columns: old", "EVERY USER", clear];
    project.fails(&[], &parts).await;
    project.root.ok(clear).await;
    project.succeeds(&[]).await;
    let all = "EXECUTE AS EVERY USER (SELECT * FROM public.notes)";
    assert_eq!(project.root.cells(all).await, json!([["ann", "kept"]]));
}

#[tokio::test]
async fn versions_run_in_their_order_also_after_an_earlier_release_has_not() {
    let project = Project::new(1).await;
    for name in [
        "V1__seed",
        "V1.1__fix",
        "V2__nick",
        "V2__nick_down",
        "R__views",
    ] {
        project.write(&format!("{name}.sql"), insert(name));
    }
    project.succeeds(&[]).await;
    // 27dd1a1a has applied the longer version first.
    let earlier = "DELETE FROM duet.migrations WHERE name = 'V2__nick.sql';
        UPDATE duet.migrations SET position = 9 WHERE name = 'V1__seed.sql'";
    project.root.ok(earlier).await;
    project.write("V1.0.5__late.sql", insert("late"));
    project.fails(&[], &["sorts before V1.1__fix.sql"]).await;
    project.remove("V1.0.5__late.sql");
    project.succeeds(&[]).await;
    let runs = ["V1__seed", "V1.1__fix", "V2__nick", "R__views", "V2__nick"];
    assert_eq!(project.runs().await, runs);
}

#[tokio::test]
async fn undo_parts_that_a_release_has_applied_stay_valid() {
    let project = Project::new(1).await;
    let (up, down) = (insert("up"), insert("down"));
    project.write("2.sql", format!("{up}{down}"));
    project.write("3.sql", format!("{up}{down}"));
    project.write("4.sql", &down);
    project.succeeds(&[]).await;
    // These are the records that b694e21f has for the following files.
    let rename = "UPDATE duet.migrations SET name = '4.undo.sql' WHERE name = '4.sql'";
    project.root.ok(rename).await;
    project.remove("4.sql");
    project.write("4.undo.sql", &down);
    for (names, marker) in [
        (["2.sql", "5.sql"], "Down Migration:"),
        (["3.sql", "6.sql"], "undo"),
    ] {
        for name in names {
            project.write(name, format!("{up}-- {marker}\n{down}"));
        }
    }
    project.fails(&[], &["6.sql:2: ", "migrate:down"]).await;
    project.remove("6.sql");
    project.succeeds(&[]).await;
    assert_eq!(
        project.runs().await,
        ["up", "down", "up", "down", "down", "up"]
    );
}

#[tokio::test]
async fn a_copy_that_fails_for_one_owner_keeps_its_column() {
    let project = Project::new(1).await;
    let setup = "CREATE USER TABLE public.p (old TEXT, new INT);
        EXECUTE AS USER 'ann' (INSERT INTO public.p VALUES ('5'));
        EXECUTE AS USER 'bob' (INSERT INTO public.p VALUES ('five'))";
    project.root.ok(setup).await;
    let file = "-- duet:no-transaction
        EXECUTE AS EVERY USER (UPDATE p SET new = old::int);
        ALTER TABLE p DROP COLUMN old;";
    project.write("2.sql", file);
    let parts = ["2.sql:2: ", "failed for \"bob\"", "statement 1 has failed"];
    project.fails(&[], &parts).await;
    let skips = ["--resume-at", "2"];
    project.fails(&skips, &["cannot resume"]).await;
    project.write(
        "2.sql",
        file.replace("old::int", "length(old) WHERE old <> ''"),
    );
    project.succeeds(&["--resume-at", "1"]).await;
}
