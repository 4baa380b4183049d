//! Tests the sweep and its index with the real planner and apply.

use sql::{Catalog, StepInput};
use storage::check::under;
use storage::keys::Kind;
use types::command::Envelope;

use super::repair::record;
use super::sweep::{Sweep, first_sweep};
use crate::limits::FILE_SWEEP_RECORDS;
use crate::state::check::tests::rich::Database;

const SCHEMA: &str = "
    CREATE NAMESPACE demo;
    CREATE TABLE plain (id INT PRIMARY KEY);
    CREATE USER TABLE t (id INT PRIMARY KEY, photo FILE);
    CREATE TOPIC events;
    CREATE TOPIC dead;
    CREATE CONSUMER GROUP 'g' ON events WITH (dead_letter = 'dead')";
const SOURCE: &str = "ALTER TOPIC events ADD SOURCE t ON INSERT";
const UPLOAD: &str = "INSERT INTO t VALUES (0, FILE('photo'))";

fn index(database: &mut Database) -> usize {
    std::iter::from_fn(|| database.index_files().then_some(())).count()
}

fn indexed() -> Database {
    let mut database = Database::empty();
    assert_eq!(index(&mut database), 1);
    database.run(SCHEMA);
    database
}

/// Runs a whole sweep, and returns the number of records that it has read.
fn sweep(database: &mut Database, archived: Option<u64>) -> usize {
    let mut sweep = Sweep::begin(database.state()).unwrap();
    while sweep.has_more() {
        let step = sweep.step(&Catalog::new(), database.state(), archived);
        if let Some(envelope) = step.unwrap() {
            database.apply(envelope);
        }
    }
    assert_eq!(
        crate::state::check::state(database.state()).unwrap(),
        [""; 0]
    );
    sweep.records
}

fn count(database: &Database, kind: Kind) -> usize {
    under(&*database.state(), &kind.prefix()).count()
}

/// Sweeps, and returns what has become of the only file.
fn swept(database: &mut Database) -> &'static str {
    sweep(database, None);
    let state = database.state();
    let file = under(&*state, &Kind::File.prefix()).next();
    match file.map(Result::unwrap) {
        Some((key, stored)) if record(&key, &stored).unwrap().1.unused => "marked",
        Some(_) => "used",
        None => "removed",
    }
}

fn first_write(database: &Database) -> Envelope {
    first_sweep(&Catalog::new(), &database.state())
        .unwrap()
        .unwrap()
}

#[test]
fn a_file_stays_until_its_last_use_ends_whenever_the_index_is_built() {
    let message = [SOURCE, UPLOAD, "DELETE FROM t"];
    let reject = "NACK events GROUP 'g' LEASE '$lease' WITH (reject = true)";
    let letter = [&message[..], &[reject, "CLEAR TOPIC events"]].concat();
    let redriven = [&letter[..], &["REDRIVE dead", "CLEAR TOPIC dead"]].concat();
    let copy = "CREATE USER TABLE u (photo FILE); INSERT INTO u SELECT photo FROM t; DROP TABLE t";
    let on_delete = "ALTER TOPIC events ADD SOURCE t ON DELETE";
    let cases: [(&[&str], &str); 9] = [
        (&[UPLOAD], "UPDATE t SET photo = NULL"),
        (&[UPLOAD, "UPDATE t SET id = 1"], "TRUNCATE t"),
        (
            &[UPLOAD, "ALTER TABLE t ALTER id TYPE TEXT"],
            "ALTER TABLE t DROP photo",
        ),
        (&[UPLOAD, copy], "DROP TABLE u"),
        (&[UPLOAD, on_delete, "DELETE FROM t"], "CLEAR TOPIC events"),
        (&message, "CLEAR TOPIC events"),
        (&message, "DROP TABLE t CASCADE"),
        (&letter, "CLEAR TOPIC dead"),
        (&redriven, "ACK events GROUP 'g' LEASE '$lease'"),
    ];
    let run = |database: &mut Database, text: &str| {
        let lease = text.contains('$').then(|| database.claim("g", 1));
        database.run(&text.replace("$lease", &lease.unwrap_or_default()));
    };
    for (uses, end) in cases {
        for built in ["before", "after", "partly", "never"] {
            let mut database = Database::empty();
            assert!(built != "before" || index(&mut database) == 1);
            database.run(SCHEMA);
            uses.iter().for_each(|text| run(&mut database, text));
            assert!(built != "after" || index(&mut database) == 2);
            assert!(built != "partly" || database.index_files());
            assert_eq!(swept(&mut database), "used", "{built}: {uses:?}");
            run(&mut database, end);
            let states = [(); 2].map(|()| swept(&mut database));
            assert_eq!(states, ["marked", "removed"], "{built}: {end}");
            assert_eq!(count(&database, Kind::FileUse), 0, "{built}: {end}");
        }
    }
}

#[test]
fn a_sweep_reads_only_the_files_and_their_uses() {
    let mut database = Database::empty();
    database.run(&format!(
        "{SCHEMA}; {SOURCE}; {UPLOAD};
         INSERT INTO plain SELECT generate_series(1, 500);
         INSERT INTO t (id) SELECT generate_series(1, 500)"
    ));
    // One row of the table without files, the other rows, their messages, and the file.
    assert_eq!(sweep(&mut database, None), 1 + 501 + 501 + 1);
    index(&mut database);
    // Two entries, their row and message, and the file.
    assert_eq!(sweep(&mut database, None), 5);
}

#[test]
fn many_uses_are_indexed_and_removed_in_steps_beside_writes() {
    let (mut database, rows) = (Database::empty(), 2 * FILE_SWEEP_RECORDS);
    database.run(&format!(
        "{SCHEMA}; {UPLOAD}; INSERT INTO t SELECT n, photo FROM t, generate_series(1, {rows}) AS s (n)"
    ));
    assert!(database.index_files() && database.index_files());
    database.run(&format!("UPDATE t SET id = -1 WHERE id = {rows}"));
    assert_eq!(index(&mut database), 1);
    assert_eq!(count(&database, Kind::FileUse), rows + 1);
    database.run("DELETE FROM t WHERE id >= 0");
    assert_eq!(swept(&mut database), "used");
    assert_eq!(count(&database, Kind::FileUse), 1);
}

#[test]
fn a_new_use_outdates_the_removal_of_its_entry_and_the_mark_of_its_file() {
    for earlier_writes in [0, 1] {
        let mut database = indexed();
        database.run(&format!("{UPLOAD}; DELETE FROM t"));
        for _ in 0..earlier_writes {
            database.apply(first_write(&database));
        }
        let planned = first_write(&database);
        database.run(UPLOAD);
        assert!(!raft::apply::all_hold(&*database.state(), &planned.expectations).unwrap());
    }
}

#[test]
fn a_file_that_a_search_has_marked_beside_a_write_loses_its_mark() {
    let mut database = Database::empty();
    database.run(&format!("{SCHEMA}; {UPLOAD}; DELETE FROM t"));
    let mark = first_write(&database);
    database.run(UPLOAD);
    database.apply(mark);
    index(&mut database);
    assert_eq!(swept(&mut database), "used");
}

#[test]
fn a_file_stays_until_its_mark_is_archived() {
    let mut database = indexed();
    database.run(&format!("{UPLOAD}; DELETE FROM t"));
    assert_eq!(swept(&mut database), "marked");
    for (archived, files) in [(database.index - 1, 1), (database.index, 0)] {
        sweep(&mut database, Some(archived));
        assert_eq!(count(&database, Kind::File), files);
    }
}

#[test]
fn a_purge_removes_the_keys_of_its_users_rows_from_the_index() {
    let mut database = indexed();
    database.run(&format!("EXECUTE AS USER 'anna' ({UPLOAD})"));
    for (job, name, left) in [(1, "ann", 1), (2, "anna", 0)] {
        database.run(&format!("DROP USER IF EXISTS {name} PURGE"));
        let next = |of: &Database| of.planner.job_step(&of.state(), job, StepInput::default());
        while let Some(step) = next(&database).unwrap() {
            database.apply(step.plan.into_envelope(0));
        }
        assert_eq!(count(&database, Kind::FileUse), left);
    }
}
