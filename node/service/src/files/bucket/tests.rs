//! Tests the leader's steps beside other writes, with the real planner and apply.

use std::time::Duration;

use sql::StepInput;
use storage::file_copies::{self as copies, Deleted, FileCopy};
use storage::keys::{Kind, catalog, meta};
use storage::{Batch, Read};
use types::command::Envelope;
use types::file::FileId;
use types::ids::{Version, WallTimeUs};

use super::cleaner::pause_after;
use super::steps::{self, Motion, Move, Page, Strays, Unheld};
use super::{object, place_in};
use crate::state::check::tests::rich::Database;

const FILE: FileId = FileId {
    period: 1,
    number: [1; 16],
};
const UPLOAD: &str = "EXECUTE AS USER 'ann' (INSERT INTO t VALUES (0, FILE('photo')))";
const A: &str = "ALTER SYSTEM SET files_to = 'file:///a'";
const B: &str = "ALTER SYSTEM SET files_to = 'file:///b'";
const RESET: &str = "ALTER SYSTEM RESET files_to";

/// Returns the first moves, as if their chunks had arrived.
fn copied(state: &dyn Read) -> Page<Move> {
    let mut page = steps::moves(state, Kind::FileMove.prefix().into(), None).unwrap();
    for file in &mut page.items {
        file.arrived = file.record.chunk_names().count();
    }
    page
}

/// Plans the end of the first moves.
pub(crate) fn finish(state: &dyn Read) -> Option<Envelope> {
    steps::finish(state, &copied(state)).unwrap()
}

/// Plans the step after the deletion of the first garbage.
pub(crate) fn delete(state: &dyn Read, now: WallTimeUs) -> Option<Envelope> {
    let page = steps::garbage(
        state,
        Kind::FileGarbage.prefix().into(),
        unheld(u64::MAX, u64::MAX),
    );
    steps::note_deleted(&page.unwrap().items, now)
}

/// Plans the step after the second deletion, some hours from now.
fn forget(database: &Database, hours: i64) -> Option<Envelope> {
    let later = database.now() + hours * 3_600_000_000;
    let page = steps::due_again(&*database.state(), catalog::deleted_copy(&[]).into(), later);
    steps::forget(&page.unwrap().items)
}

fn unheld(removed: u64, moved: u64) -> Unheld {
    Unheld { removed, moved }
}

fn plan(database: &Database, step: &str) -> Option<Envelope> {
    match step {
        "walk" => steps::walk(&*database.state()).unwrap(),
        "finish" => finish(&*database.state()),
        "delete" => delete(&*database.state(), database.now()),
        _ => forget(database, 24),
    }
}

/// Runs statements and steps.
fn run(database: &mut Database, script: &[&str]) {
    for &line in script {
        if line == "purge" {
            database.run("DROP USER IF EXISTS ann PURGE");
            let next = |of: &Database| of.planner.job_step(&of.state(), 1, StepInput::default());
            while let Some(step) = next(database).unwrap() {
                database.apply(step.plan.into_envelope(0));
            }
        } else if line.contains(' ') {
            database.run(line);
        } else {
            database.apply(plan(database, line).expect(line));
        }
        assert_eq!(copies::violations(&*database.state()).unwrap(), [""; 0]);
    }
}

/// Gives the only file of a state a record of each kind.
pub(crate) fn add_records(database: &mut Database) {
    run(database, &[A, "walk", B, "walk", "finish", RESET, "walk"]);
}

fn after(script: &[&str]) -> Database {
    let mut database = Database::empty();
    database.run("CREATE NAMESPACE demo; CREATE USER TABLE t (id INT PRIMARY KEY, photo FILE)");
    run(&mut database, script);
    database
}

fn garbage(database: &Database, until: u64) -> Vec<FileCopy> {
    let page = steps::garbage(
        &*database.state(),
        Kind::FileGarbage.prefix().into(),
        unheld(until, until),
    );
    page.unwrap().items.iter().map(|of| of.copy).collect()
}

fn holds(database: &Database, planned: &Envelope) -> bool {
    raft::apply::all_hold(&*database.state(), &planned.expectations).unwrap()
}

#[test]
fn a_file_follows_the_setting_and_each_copy_that_it_leaves_is_garbage() {
    let moved = [A, UPLOAD, "finish"];
    let cases: [(&[&str], &[&str], &str); 10] = [
        (&[UPLOAD], &[RESET], "in [], to [], garbage []"),
        (&[UPLOAD], &[A, "walk"], "in [], to [1], garbage []"),
        (&[A, UPLOAD], &["purge"], "in [], to [], garbage [1]"),
        (&[A, UPLOAD], &[RESET, "walk"], "in [], to [], garbage [1]"),
        (&moved, &[A, "walk"], "in [1], to [], garbage []"),
        (&moved, &[B, "walk", "finish"], "in [2], to [], garbage [1]"),
        (
            &moved,
            &[B, "walk", A, "walk"],
            "in [1], to [], garbage [2]",
        ),
        (
            &moved,
            &[B, "walk", "purge"],
            "in [], to [], garbage [1, 2]",
        ),
        (
            &moved,
            &[RESET, "walk", "purge"],
            "in [], to [], garbage [1]",
        ),
        (
            &moved,
            &[RESET, "walk", "finish"],
            "in [], to [], garbage [1]",
        ),
    ];
    for (start, rest, expected) in cases {
        let database = after(&[start, rest].concat());
        let [at, to, garbage] = [
            Vec::from_iter(copies::complete(&*database.state(), FILE).unwrap()),
            Vec::from_iter(copies::moving(&*database.state(), FILE).unwrap()),
            garbage(&database, u64::MAX),
        ]
        .map(|all| all.iter().map(|copy| copy.place).collect::<Vec<_>>());
        let found = format!("in {at:?}, to {to:?}, garbage {garbage:?}");
        assert_eq!(found, expected, "{start:?}, {rest:?}");
    }
}

#[test]
fn a_step_is_outdated_by_a_removal_by_a_setting_and_by_itself() {
    for (start, step) in [([UPLOAD, A], "walk"), ([A, UPLOAD], "finish")] {
        for other in ["purge", RESET, B, step] {
            let mut database = after(&start);
            let planned = plan(&database, step).unwrap();
            run(&mut database, &[other]);
            assert!(!holds(&database, &planned), "{step} after {other}");
        }
    }
}

#[test]
fn a_file_that_returns_to_a_place_gets_other_names() {
    let database = after(&[A, UPLOAD, RESET, "walk", A, "walk", "finish"]);
    let new = copies::complete(&*database.state(), FILE).unwrap().unwrap();
    let old = garbage(&database, u64::MAX)[0];
    assert!(old.place == new.place && object(old, 0) != object(new, 0));
}

#[test]
fn a_file_that_is_removed_while_it_is_copied_is_deleted_again() {
    let mut database = after(&[A, UPLOAD]);
    let page = copied(&*database.state());
    run(&mut database, &["purge"]);
    let early = plan(&database, "delete").unwrap();
    database.apply(steps::finish(&*database.state(), &page).unwrap().unwrap());
    assert!(!holds(&database, &early));
    assert_eq!(garbage(&database, u64::MAX), [page.items[0].copy]);
}

#[test]
fn a_move_ends_only_once_with_all_chunks_and_under_its_own_setting() {
    let homeward = [A, UPLOAD, "finish", RESET, "walk"];
    let cases: [(&[&str], &[&str], usize); 3] = [
        (&[A, UPLOAD], &["finish"], 1),
        (&[A, UPLOAD], &[], 0),
        (&homeward, &[A, RESET], 1),
    ];
    for (start, meanwhile, arrived) in cases {
        let mut database = after(start);
        let mut page = copied(&*database.state());
        page.items[0].arrived = arrived;
        run(&mut database, meanwhile);
        assert!(steps::finish(&*database.state(), &page).unwrap().is_none());
    }
}

#[test]
fn nodes_release_only_complete_copies_and_notice_files_that_come_home() {
    let mut database = after(&[A, "walk"]);
    for (line, may_release, returned_from) in [
        (UPLOAD, false, None),
        ("finish", true, None),
        (RESET, false, Some(0)),
        ("walk", false, Some(0)),
        ("finish", false, Some(FILE.period)),
        ("delete", false, None),
    ] {
        let before = Motion::of(&*database.state()).unwrap();
        run(&mut database, &[line]);
        let state = database.state();
        assert_eq!(steps::may_release(&*state, FILE).unwrap(), may_release);
        let found = before.returned_from(Motion::of(&*state).unwrap());
        assert_eq!(found, returned_from, "{line}");
    }
}

#[test]
fn a_backup_can_read_a_file_that_is_removed_after_it_began() {
    let mut database = after(&[A, UPLOAD, "finish"]);
    let readable = |of: &Database| copies::readable(&*of.state(), FILE).unwrap();
    let (began, copy) = (database.index, readable(&database));
    run(&mut database, &["purge"]);
    assert!(garbage(&database, began).is_empty() && readable(&database) == copy);
    assert_eq!(garbage(&database, database.index), copy);
}

#[test]
fn a_member_that_is_behind_keeps_the_earlier_copy_only_while_its_file_exists() {
    let mut database = after(&[A, UPLOAD, "finish", RESET, "walk"]);
    let until = unheld(u64::MAX, database.index);
    for (line, deleted) in [("finish", 0), ("purge", 1)] {
        run(&mut database, &[line]);
        let page = steps::garbage(&*database.state(), Kind::FileGarbage.prefix().into(), until);
        assert_eq!(page.unwrap().items.len(), deleted, "{line}");
    }
}

#[test]
fn a_listing_deletes_only_names_that_the_log_has_recorded() {
    let mut database = after(&[A]);
    let (copy, index) = (database.state(), database.index);
    run(&mut database, &[UPLOAD]);
    let name = object(copied(&*database.state()).items[0].copy, 0);
    assert_eq!(name, format!("f0001/{}.{}.0", "01".repeat(16), index + 1));
    let strays = |state: &dyn Read| {
        let names = vec![name.clone(), "place".to_owned(), "probe.1.2".to_owned()];
        steps::strays(state, 1, names).unwrap()
    };
    let unknown = Strays {
        unknown: vec![name.clone()],
        ..Strays::default()
    };
    // A copy of the data directory has no record of the original's new file.
    assert_eq!(strays(&*copy), unknown);
    for line in ["finish", "purge", "delete"] {
        assert_eq!(strays(&*database.state()), Strays::default());
        run(&mut database, &[line]);
    }
    assert_eq!(strays(&*database.state()).late, [name.as_str()]);
    run(&mut database, &["forget"]);
    assert_eq!(strays(&*database.state()), unknown);
}

#[test]
fn objects_are_deleted_again_a_day_after_their_last_deletion() {
    let mut database = after(&[A, UPLOAD]);
    let page = copied(&*database.state());
    run(&mut database, &["purge", "delete"]);
    assert!(forget(&database, 23).is_none());
    let due = steps::due_again(&*database.state(), catalog::deleted_copy(&[]).into(), 0);
    let due = due.unwrap().items[0];
    assert_eq!((due.copy, due.chunks), (page.items[0].copy, 1));
    let early = forget(&database, 24).unwrap();
    database.apply(steps::finish(&*database.state(), &page).unwrap().unwrap());
    run(&mut database, &["delete"]);
    assert!(!holds(&database, &early));
}

#[test]
fn a_deleted_copy_that_its_file_needs_is_a_violation() {
    let mut state = Batch::new(after(&[A, UPLOAD, "finish"]).state());
    let copy = copies::complete(&state, FILE).unwrap().unwrap();
    let version = Version::default().to_bytes();
    let value = [&version[..], &Deleted::value(1, 0)].concat();
    state.put(copy.deleted_key(), value);
    let found = copies::violations(&state).unwrap();
    assert!(found[0].ends_with("still needs this copy"), "{found:?}");
}

#[test]
fn all_files_are_searched_once_after_each_founding() {
    let mut database = after(&[UPLOAD]);
    assert!(steps::end_of_search(&*database.state()).unwrap().is_none());
    for founding in [1_000_u64, 2_000] {
        let end_in = |database: &Database| {
            let mut state = Batch::new(database.state());
            state.put(meta::foundings(), founding.to_be_bytes().to_vec());
            steps::end_of_search(&state).unwrap()
        };
        let end = end_in(&database).unwrap();
        database.apply(end);
        assert!(end_in(&database).is_none());
    }
}

#[test]
fn inherited_objects_stay_until_an_adoption_after_the_last_founding() {
    let moved_twice = [A, UPLOAD, "finish", B, "walk", "finish", "delete", "purge"];
    let mut database = after(&moved_twice);
    let later = database.now() + 48 * 3_600_000_000;
    let due = |state: &dyn Read| steps::due_again(state, catalog::deleted_copy(&[]).into(), later);
    let late = object(due(&*database.state()).unwrap().items[0].copy, 0);
    // Each of the three ways to delete an object.
    let deletes = |database: &Database, founding: u64| {
        let mut state = Batch::new(database.state());
        state.put(meta::foundings(), founding.to_be_bytes().to_vec());
        let strays = steps::strays(&state, 1, vec![late.clone()]).unwrap();
        [
            delete(&state, later).is_some(),
            !due(&state).unwrap().items.is_empty(),
            !strays.late.is_empty(),
        ]
    };
    let founding = database.index;
    assert_eq!(deletes(&database, 1), [true; 3]);
    assert_eq!(deletes(&database, founding), [false; 3]);
    run(&mut database, &["ALTER SYSTEM ADOPT FILES"]);
    assert_eq!(deletes(&database, founding), [true; 3]);
    assert_eq!(deletes(&database, database.index + 1), [false; 3]);
}

fn toggle_lost(database: &Database) -> Envelope {
    let found = steps::suspect(&*database.state(), FILE);
    found.unwrap().unwrap().toggle
}

#[test]
fn a_lost_file_is_reported_and_neither_backed_up_nor_moved() {
    let mut database = after(&[A, UPLOAD]);
    for lost in [true, false] {
        database.apply(toggle_lost(&database));
        let (state, whole) = (database.state(), usize::from(!lost));
        assert_eq!(crate::state::backup::each_chunk(&*state).count(), whole);
        assert_eq!(copied(&*state).items.len(), whole);
        let marked = steps::suspects(&*state, Kind::File.prefix().into(), false).unwrap();
        assert_eq!(marked.items.len(), usize::from(lost));
        let found = crate::state::check::state(state).unwrap();
        let is_named = found.iter().any(|text| text.ends_with("demo.t is lost"));
        assert_eq!(is_named, lost, "{found:?}");
    }
}

#[test]
fn a_file_that_has_moved_or_gone_is_not_marked_as_lost() {
    for other in ["finish", "purge"] {
        let mut database = after(&[A, UPLOAD]);
        let planned = toggle_lost(&database);
        run(&mut database, &[other]);
        assert!(!holds(&database, &planned), "{other}");
    }
}

#[test]
fn a_restored_state_knows_no_bucket() {
    let mut database = after(&[UPLOAD]);
    add_records(&mut database);
    run(&mut database, &["delete", "finish"]);
    let mut restored = Batch::new(database.state());
    copies::clear(&mut restored);
    assert!(copies::setting(&restored).unwrap().1.places.is_empty());
    assert_eq!(copies::violations(&restored).unwrap(), [""; 0]);
}

#[test]
fn each_set_is_probed() {
    let database = after(&[A]);
    for (text, url) in [
        (A, Some("file:///a")),
        (B, Some("file:///b")),
        (RESET, None),
    ] {
        let plan = database.plan_as_ann(types::schema::Role::Dba, text);
        assert_eq!(place_in(&plan.commands).map(|of| of.url).as_deref(), url);
    }
}

#[test]
fn garbage_that_must_wait_delays_other_deletions_only_briefly() {
    assert!(pause_after(Duration::from_millis(10)) > Duration::from_millis(10));
    assert!(pause_after(Duration::from_secs(600)) < Duration::from_secs(60));
}
