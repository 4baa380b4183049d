//! Tests references from rows to files.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use sql_catalog::uploads::{Uploads, begin_next};
use storage::Engine;
use storage::keys::{Kind, catalog as keys};
use types::ErrorCode;
use types::command::{Change, CommandKind, Write};
use types::file::{FileId, FileRecord};

use super::fixture::{Database, assert_error};

const ID: FileId = FileId {
    period: 1,
    number: [0xab; 16],
};
const INSERT: &str =
    "INSERT INTO demo.messages (id, author, msg, attachment) VALUES ('1', 'u', 'm', FILE('photo'))";

fn uploaded() -> FileRecord {
    FileRecord {
        name: "a.png".to_owned(),
        mime: "image/png".to_owned(),
        size: 3,
        sha256: Bytes::from_static(&[7; 32]),
        chunks: Bytes::from_static(&[8; 32]),
        ..FileRecord::default()
    }
}

/// Returns a database whose requests all contain the file `photo`.
fn with_upload() -> Database {
    let files = BTreeMap::from([("photo".to_owned(), (ID, uploaded()))]);
    let mut database = Database::seeded();
    database.uploads = Some(Arc::new(Uploads::new(files)));
    database
}

fn cell() -> String {
    uploaded().reference(ID).to_json()
}

fn records(database: &Database) -> Vec<FileRecord> {
    let stored = database.under(&Kind::File.prefix()).into_iter();
    stored
        .map(|(_, value)| FileRecord::decode(&value[..]).expect("a record"))
        .collect()
}

/// Returns a statement that refers to the same file in another row.
fn again(id: &str) -> String {
    format!(
        "INSERT INTO demo.messages (id, author, msg, attachment) VALUES ('{id}', 'u', 'm', '{}')",
        cell()
    )
}

#[test]
fn the_record_of_a_file_is_in_the_commit_of_its_row() {
    let database = with_upload();
    database.ok("alice", INSERT);
    let attachments = "SELECT attachment FROM demo.messages";
    assert_eq!(database.texts("alice", attachments), [cell()]);
    let record = FileRecord {
        table_id: records(&database)[0].table_id,
        owner: Some("alice".to_owned()),
        ..uploaded()
    };
    assert_eq!(records(&database), [record]);
    let update = "UPDATE demo.messages SET attachment = FILE(\"photo\"), msg = 'n'";
    database.ok("alice", update);
    assert_eq!(database.texts("alice", attachments), [cell()]);
}

#[test]
fn several_rows_of_one_owner_can_share_a_file() {
    let mut database = with_upload();
    let two = INSERT.replace(
        "FILE('photo'))",
        "FILE('photo')), ('2', 'u', 'm', FILE('photo'))",
    );
    database.ok("alice", &two);
    database.uploads = None;
    database.ok("alice", &again("3"));
    assert_eq!(records(&database).len(), 1);
    let error = database.refused("bob", &again("1"));
    assert_error(&error, ErrorCode::InvalidInput, "does not exist");
    database.ok("root", "CREATE TABLE demo.t (f FILE)");
    let elsewhere = format!("INSERT INTO demo.t VALUES ('{}')", cell());
    let error = database.refused("root", &elsewhere);
    assert_error(&error, ErrorCode::InvalidInput, "does not exist");
}

#[test]
fn the_cell_of_an_upload_cannot_be_rewritten() {
    let database = with_upload();
    for change in ["'a.png', 'b'", "':3', ':1'", "'image', 'x'", "'07', '08'"] {
        let rewritten = format!("replace(FILE('photo')::text, {change})");
        let second = format!("{INSERT}, ('2', 'u', 'm', {rewritten})");
        for insert in [INSERT.replace("FILE('photo')", &rewritten), second] {
            let error = database.refused("alice", &insert);
            assert_error(&error, ErrorCode::InvalidInput, "was changed");
        }
    }
    database.ok("alice", &again("1").replace("\":", "\": "));
}

#[test]
fn a_cell_must_describe_a_file_that_exists() {
    let mut database = with_upload();
    database.ok("alice", INSERT);
    database.uploads = None;
    for (from, to) in [
        ("a.png", "b.png"),
        ("\"size\":3", "\"size\":4"),
        ("ab", "cd"),
    ] {
        let error = database.refused("alice", &again("2").replace(from, to));
        assert_error(&error, ErrorCode::InvalidInput, "does not exist");
    }
    let error = database.refused("alice", "UPDATE demo.messages SET attachment = '{}'");
    assert_error(&error, ErrorCode::InvalidInput, "FILE('name')");
    let error = database.refused("alice", &INSERT.replace("photo", "other"));
    assert_error(&error, ErrorCode::InvalidInput, "file:other");
}

#[test]
fn a_new_file_needs_a_column_of_its_type() {
    let database = with_upload();
    let error = database.refused("alice", &INSERT.replace("'m'", "FILE('photo')"));
    assert_error(
        &error,
        ErrorCode::InvalidInput,
        "column \"msg\" has type TEXT",
    );
    for (statement, part) in [
        ("CREATE TABLE demo.t (f FILE DEFAULT '{}')", "must be NULL"),
        (
            "ALTER TABLE demo.messages ADD f FILE DEFAULT '{}'",
            "must be NULL",
        ),
        (
            "ALTER TABLE demo.messages ALTER COLUMN msg TYPE FILE USING '{}'::json",
            "cannot be changed to type FILE",
        ),
    ] {
        let error = database.refused("root", statement);
        assert!(error.message.contains(part), "{statement}: {error}");
    }
    database.ok("root", "CREATE TABLE demo.t (f FILE DEFAULT NULL)");
}

#[test]
fn a_check_can_limit_the_types_of_files() {
    let database = with_upload();
    for (kind, is_allowed) in [("text", false), ("image", true)] {
        let table = format!(
            "CREATE TABLE demo.{kind}s (f FILE CHECK (CAST(f AS JSON)->>'mime' LIKE '{kind}/%'))"
        );
        database.ok("root", &table);
        let insert = format!("INSERT INTO demo.{kind}s VALUES (FILE('photo'))");
        if is_allowed {
            database.ok("root", &insert);
        } else {
            let error = database.refused("root", &insert);
            assert_eq!(error.code, ErrorCode::CheckViolation, "{error}");
        }
    }
}

#[test]
fn no_new_row_can_refer_to_a_file_that_is_about_to_be_removed() {
    let database = with_upload();
    database.ok("alice", INSERT);
    let plan = database.plan("alice", &again("2")).expect("is valid");
    let unused = FileRecord {
        unused: true,
        ..records(&database).remove(0)
    };
    let change = Change {
        key: keys::file(ID).into(),
        after: Some(unused.encode_to_vec().into()),
        event: None,
    };
    let write = CommandKind::Write(Write {
        changes: vec![change],
        ..Write::default()
    });
    database.apply(&[], &[write.into()]).expect("no conditions");
    let stale = database.apply(&plan.expectations, &plan.commands);
    assert_eq!(stale, Err(keys::file(ID).into()));
    let error = database.refused("alice", &again("2"));
    assert_error(&error, ErrorCode::InvalidInput, "does not exist");
    database.ok("alice", "UPDATE demo.messages SET msg = 'n'");
}

#[test]
fn an_upload_is_refused_after_its_period() {
    let database = with_upload();
    let plan = database.plan("alice", INSERT).expect("is valid");
    for _ in 0..2 {
        let (expectation, change) = begin_next(&*database.storage.snapshot()).expect("memory");
        let write = CommandKind::Write(Write {
            changes: vec![change],
            ..Write::default()
        });
        let begun = database.apply(&[expectation], &[write.into()]);
        begun.expect("no concurrent writes");
    }
    assert!(database.apply(&plan.expectations, &plan.commands).is_err());
    let error = database.refused("alice", INSERT);
    assert_error(&error, ErrorCode::DeadlineExceeded, "took too long");
}

/// Returns true if `who` can download Alice's file under the name of this table.
fn can_read(database: &Database, who: &str, table: &str) -> bool {
    let mut session = database.session(who, None);
    session.effective_user = "alice";
    let state = database.storage.snapshot();
    database
        .planner
        .readable_file(&state, &session, ("demo", table), ID)
        .is_ok()
}

#[test]
fn a_new_user_does_not_get_the_files_of_a_dropped_one() {
    let database = with_upload();
    database.ok("root", "DROP TOPIC message_events");
    let create = "CREATE USER IF NOT EXISTS alice WITH PASSWORD 'long enough'";
    database.ok("root", &format!("{create}; DROP USER alice; {create}"));
    database.ok("alice", INSERT);
    assert!(can_read(&database, "alice", "messages"));
    database.ok("root", "DROP USER alice");
    assert!(can_read(&database, "root", "messages"));
    database.ok("root", create);
    assert!(!can_read(&database, "alice", "messages"));
    let error = database.refused("alice", &again("2"));
    assert_error(&error, ErrorCode::InvalidInput, "does not exist");

    // A file that was lost and has returned has a newer record than the DROP USER.
    let returned = FileRecord {
        original_index: Some(1),
        ..records(&database).remove(0)
    };
    let change = Change {
        key: keys::file(ID).into(),
        after: Some(returned.encode_to_vec().into()),
        event: None,
    };
    let write = CommandKind::Write(Write {
        changes: vec![change],
        ..Write::default()
    });
    database.apply(&[], &[write.into()]).expect("no conditions");
    assert!(!can_read(&database, "alice", "messages"));
}

#[test]
fn a_file_can_be_read_under_the_name_in_its_message() {
    let database = with_upload();
    database.ok("alice", INSERT);
    for change in [
        "ALTER TABLE messages RENAME TO old",
        "CREATE TABLE messages (id INT)",
        "DROP TABLE old CASCADE",
    ] {
        database.ok("root", change);
        assert!(can_read(&database, "root", "messages"), "{change}");
        assert!(!can_read(&database, "root", "other") && !can_read(&database, "bob", "messages"));
    }
}

#[test]
fn a_file_is_copied_to_another_table_only_by_users_who_can_read_it() {
    let mut database = with_upload();
    database.ok(
        "root",
        "CREATE TABLE demo.secret (f FILE) WITH (ACCESS_LEVEL = 'PRIVATE');
         CREATE TABLE demo.open (f FILE); GRANT SELECT, INSERT ON demo.open TO PUBLIC;
         CREATE USER TABLE demo.own (f FILE)",
    );
    database.ok("root", "INSERT INTO demo.secret VALUES (FILE('photo'))");
    database.uploads = None;
    let is_readable = |table| {
        let (state, session) = (database.storage.snapshot(), database.session("bob", None));
        let file = database
            .planner
            .readable_file(&state, &session, ("demo", table), ID);
        file.is_ok()
    };
    for (who, table) in [("bob", "open"), ("root", "own")] {
        let insert = format!("INSERT INTO demo.{table} VALUES ('{}')", cell());
        let error = database.refused(who, &insert);
        assert_error(&error, ErrorCode::InvalidInput, "does not exist");
    }
    assert!(!is_readable("open"));
    for _ in 0..2 {
        database.ok("root", "INSERT INTO demo.open SELECT * FROM demo.secret");
    }
    assert!(is_readable("open") && !is_readable("secret"));
    assert_eq!(records(&database)[0].copied_to.len(), 1);
}

#[test]
fn a_file_belongs_to_every_table_to_which_one_statement_copies_it() {
    let mut database = with_upload();
    database.ok(
        "root",
        "CREATE TABLE demo.a (f FILE); CREATE TABLE demo.b (f FILE); CREATE TABLE demo.c (f FILE)",
    );
    database.ok("root", "INSERT INTO demo.a VALUES (FILE('photo'))");
    database.uploads = None;
    database.ok(
        "root",
        "WITH copied AS (INSERT INTO demo.b SELECT * FROM demo.a RETURNING f)
         INSERT INTO demo.c SELECT * FROM copied",
    );
    assert_eq!(records(&database)[0].copied_to.len(), 2);
}
