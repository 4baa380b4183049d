//! Tests the plans for tables in memory (`durable = false`).

use std::sync::Arc;

use sql_catalog::failure::Failure;
use sql_catalog::locks::{OtherLocks, RowLocks};
use sql_syntax::names::QualifiedName;
use storage::keys::{Kind, catalog, rows};
use storage::{Batch, Engine};
use types::command::{Command, CommandKind, RelayedRow};
use types::ids::Version;
use types::limits::RELAYED_TRANSACTION_MAX_BYTES;
use types::value::Value;
use types::{Error, ErrorCode, SqlState};

use super::fixture::{Database, NOW, assert_error, rows_of, text};
use crate::limits::RELAYED_ROW_MAX_BYTES;
use crate::plan::{Plan, Transaction};

const IN_MEMORY: &str = "WITH (TTL_SECONDS = 60, durable = false)";
const INSERT: &str = "INSERT INTO m VALUES (1, 'a')";

/// `m` and `own` are in memory, and have the ids 1 and 2.
fn database() -> Database {
    Database::with(&[
        "CREATE NAMESPACE demo",
        "CREATE USER ann WITH PASSWORD 'password'",
        "CREATE DOMAIN word AS TEXT",
        &format!("CREATE TABLE m (id INT PRIMARY KEY CHECK (id > 0), body word) {IN_MEMORY}"),
        &format!("CREATE STREAM TABLE own (id INT PRIMARY KEY, body TEXT) {IN_MEMORY}"),
        "CREATE TABLE t (id INT PRIMARY KEY, n INT UNIQUE) WITH (durable = true)",
        "CREATE VIEW v AS SELECT * FROM m",
        "CREATE SEQUENCE numbers",
        "CREATE TOPIC e",
    ])
}

/// Returns the rows of a plan whose only command is a `Relay`.
fn relayed(plan: &Plan) -> &[RelayedRow] {
    assert!(plan.writes);
    let mut expected = plan.expectations.iter();
    assert!(expected.all(|of| Kind::of(&of.key) != Some(Kind::Row)));
    match plan.commands.as_slice() {
        [only] => match &only.kind {
            Some(CommandKind::Relay(relay)) => &relay.rows,
            other => panic!("{other:?}"),
        },
        commands => panic!("{commands:?}"),
    }
}

/// Plans a statement on a node that has these rows in memory.
fn plan_over(database: &Database, in_memory: &[RelayedRow], statement: &str) -> Plan {
    let mut state = Batch::new(database.storage.snapshot());
    let version = Version::default().to_bytes();
    for row in in_memory {
        state.put(row.key.to_vec(), [&version[..], &row.row[..]].concat());
    }
    let parsed = sql_syntax::parse(statement).unwrap().remove(0);
    let plan = database.plan_on(Arc::new(state), "root", &parsed, &[], false);
    plan.expect(statement)
}

#[derive(Debug)]
struct NoLocks;

impl OtherLocks for NoLocks {
    fn is_free(&self, _: &[u8], _: Version, _: bool) -> bool {
        true
    }
}

fn assert_unsupported(error: &Error, statement: &str, part: &str) {
    assert_eq!(error.state, SqlState::Unsupported, "{statement}: {error}");
    assert!(error.message.contains(part), "{statement}: {error}");
}

#[test]
fn the_definition_needs_a_ttl() {
    let database = database();
    for (options, part) in [
        ("durable = false", "add TTL_SECONDS"),
        ("durable = 'maybe'", "true or false"),
    ] {
        let create = format!("CREATE TABLE new (id INT) WITH ({options})");
        let error = database.refused("root", &create);
        assert_error(&error, ErrorCode::InvalidSql, part);
    }
    database.ok("root", "CREATE TABLE twin (LIKE m INCLUDING ALL)");
    let listed = "SELECT table_name FROM system.tables WHERE NOT durable ORDER BY 1";
    assert_eq!(database.texts("root", listed), ["m", "own"]);
    database.begin_session("root");
    let temporary = format!("CREATE TEMPORARY TABLE new (id INT) {IN_MEMORY}");
    let error = database.refused("root", &temporary);
    assert_error(&error, ErrorCode::InvalidSql, "temporary tables");
}

#[test]
fn an_insert_is_one_command_that_never_enters_the_log() {
    let database = database();
    database.ok("root", "ALTER SYSTEM SET user_max_bytes = 1000000");
    let of_ann = "EXECUTE AS USER 'ann' (INSERT INTO own VALUES (1, 'a') ON CONFLICT DO NOTHING)";
    for (who, statement, table, owner) in [
        ("root", INSERT, 1, None),
        ("root", "INSERT INTO v VALUES (1, 'a')", 1, None),
        ("root", of_ann, 2, Some("ann")),
        ("ann", "INSERT INTO own VALUES (1, 'a')", 2, Some("ann")),
    ] {
        let plan = database.plan(who, statement).unwrap();
        let [row] = relayed(&plan) else {
            panic!("{statement}")
        };
        assert_eq!(row.key, rows::row(table, owner, [&Value::Int(1)]));
        assert_eq!(row.writer, owner.unwrap_or(who));
        assert_eq!(row.expires_at, NOW + 60_000_000);
        assert_eq!(types::row::written_at(&row.row).unwrap(), Some(NOW));
        let kind = plan.commands[0].kind.as_ref().unwrap();
        assert_eq!(kind.apply_version(), u32::MAX);
    }
}

#[test]
fn a_key_is_taken_until_its_row_expires_and_queries_read_the_rows_in_memory() {
    let database = database();
    let first = database.plan("root", INSERT).unwrap();
    let again = "INSERT INTO m VALUES (1, 'b'), (2, 'c'), (2, 'd')
                 ON CONFLICT DO NOTHING RETURNING body";
    let again = plan_over(&database, relayed(&first), again);
    assert_eq!(relayed(&again).len(), 1);
    assert_eq!(rows_of(again.answer).rows, [[text("c")]]);
    let twice = database.refused("root", "INSERT INTO m VALUES (1, 'a'), (1, 'b')");
    assert_eq!(twice.code, ErrorCode::UniqueViolation);
    let selected = plan_over(&database, relayed(&first), "SELECT body FROM v");
    assert_eq!(rows_of(selected.answer).rows, [[text("a")]]);
    database.set_time(60);
    assert_eq!(
        relayed(&plan_over(&database, relayed(&first), INSERT)).len(),
        1
    );
}

#[test]
fn rights_policies_constraints_and_the_size_of_a_row_apply() {
    let database = database();
    let error = database.refused("ann", INSERT);
    assert_error(&error, ErrorCode::PermissionDenied, "permission denied");
    let policy = "GRANT SELECT, INSERT ON m TO ann; ALTER TABLE m ENABLE ROW LEVEL SECURITY;
                  CREATE POLICY small ON m USING (id < 5)";
    database.ok("root", policy);
    assert_eq!(relayed(&database.plan("ann", INSERT).unwrap()).len(), 1);
    let large = format!("(1, repeat('x', {RELAYED_ROW_MAX_BYTES}))");
    for (values, code) in [
        ("(5, 'a')", ErrorCode::PermissionDenied),
        ("(0, 'a')", ErrorCode::CheckViolation),
        (large.as_str(), ErrorCode::ValueTooLarge),
    ] {
        for clause in ["", "ON CONFLICT DO NOTHING"] {
            let error = database.refused("ann", &format!("INSERT INTO m VALUES {values} {clause}"));
            assert_eq!(error.code, code, "{error}");
        }
    }
}

#[test]
fn statements_that_need_stored_rows_are_refused() {
    let mut database = database();
    database.locking = Some(Arc::new(RowLocks::new(Arc::new(NoLocks))));
    for statement in [
        "UPDATE m SET body = 'b'",
        "UPDATE own SET body = 'b'",
        "UPDATE v SET body = 'b'",
        "DELETE FROM m",
        "MERGE INTO m USING t ON m.id = t.id WHEN NOT MATCHED THEN INSERT VALUES (1, 'a')",
        "INSERT INTO m VALUES (1, 'a') ON CONFLICT (id) DO UPDATE SET body = 'b'",
        "INSERT INTO m SELECT id, 'a' FROM t",
        "INSERT INTO m VALUES ((SELECT 1), 'a')",
        "INSERT INTO m VALUES (1, 'a') RETURNING (SELECT n FROM t)",
        "INSERT INTO m VALUES (nextval('numbers'), 'a')",
        "WITH new AS (INSERT INTO m VALUES (1, 'a') RETURNING id) SELECT * FROM new",
        "DO $$ BEGIN INSERT INTO m VALUES (1, 'a'); END $$",
        "TRUNCATE m",
        "SELECT * FROM m FOR UPDATE",
        "SELECT * FROM m FOR SHARE",
        "BEGIN; LOCK TABLE m; COMMIT",
        "CREATE INDEX ON m (body)",
        "CREATE TABLE new (id INT REFERENCES m)",
        "ALTER TABLE t ADD FOREIGN KEY (n) REFERENCES m",
        "ALTER TOPIC e ADD SOURCE m ON INSERT",
        "CREATE POLICY p ON t USING (id IN (SELECT id FROM m))",
        "ALTER DOMAIN word SET NOT NULL",
    ] {
        let error = database.refused("root", statement);
        assert_unsupported(&error, statement, "\" has durable = false");
    }
    let through_view = "CREATE POLICY p ON t USING (id IN (SELECT id FROM v))";
    assert_unsupported(&database.refused("root", through_view), "", "a view");
}

#[test]
fn definitions_that_need_stored_rows_are_refused() {
    let database = database();
    let created = [
        "(id INT UNIQUE)",
        "(id INT REFERENCES t)",
        "(photo FILE)",
        "(id SERIAL)",
        "(id INT GENERATED ALWAYS AS IDENTITY)",
        "(id INT DEFAULT 1 + nextval('numbers'))",
        "(LIKE t INCLUDING ALL)",
    ];
    let created = created.map(|columns| format!("CREATE TABLE new {columns} {IN_MEMORY}"));
    let altered = [
        "ADD photo FILE",
        "ADD n INT NOT NULL",
        "ADD n SERIAL",
        "ADD n INT UNIQUE",
        "ADD n TEXT DEFAULT ULID()",
        "ADD CHECK (id < 9)",
        "ADD UNIQUE (body)",
        "ADD FOREIGN KEY (id) REFERENCES t NOT VALID",
        "ALTER body SET NOT NULL",
        "ALTER id TYPE BIGINT",
        "ALTER id SET DEFAULT nextval('numbers')",
        "DROP id",
        "DROP CONSTRAINT m_pkey",
        "SET LOGGED",
    ];
    let altered = altered.map(|change| format!("ALTER TABLE m {change}"));
    let filled = format!("CREATE TABLE new {IN_MEMORY} AS SELECT 1 AS id");
    for statement in created.iter().chain(&altered).chain([&filled]) {
        let error = database.refused("root", statement);
        assert_unsupported(&error, statement, "\" has durable = false");
    }
    for option in ["durable = true", "TTL_SECONDS = 5"] {
        let error = database.refused("root", &format!("ALTER TABLE m SET ({option})"));
        assert_unsupported(&error, option, "changing TTL_SECONDS or durable");
    }
}

#[test]
fn other_statements_ignore_the_rows_in_memory() {
    let database = database();
    database.ok("root", "CREATE TYPE mood AS ENUM ('calm')");
    let of_ann = database.plan("ann", "INSERT INTO own VALUES (1, 'a')");
    let plans = [database.plan("root", INSERT).unwrap(), of_ann.unwrap()];
    let in_memory = [relayed(&plans[0]), relayed(&plans[1])].concat();
    for statement in [
        "ALTER TABLE m ADD mood mood NOT NULL DEFAULT 'calm'",
        "ALTER TYPE mood ADD VALUE 'glad'",
        "DROP TYPE mood CASCADE",
        "ALTER TABLE m ADD CHECK (id < 9) NOT VALID",
        "ALTER TABLE m ALTER body SET DEFAULT 'x'",
        "ALTER TABLE m RENAME COLUMN body TO text",
        "ALTER TABLE m RENAME TO n",
        "COMMENT ON TABLE n IS 'text'",
        "REINDEX TABLE n",
        "DROP USER ann",
        "DROP TABLE own",
        "DROP NAMESPACE demo CASCADE",
    ] {
        let plan = plan_over(&database, &in_memory, statement);
        // Apply has no such rows.
        let applied = database.apply(&plan.expectations, &plan.commands);
        applied.expect(statement);
    }
}

#[test]
fn copy_with_freeze_does_not_load_the_table() {
    let database = database();
    let name = QualifiedName {
        namespace: None,
        name: "m".to_owned(),
    };
    let (state, session) = (database.storage.snapshot(), database.session("root", None));
    let begun = database.planner.begin_load(&state, &state, &name, &session);
    assert!(begun.unwrap().is_none());
}

#[test]
fn drop_user_marks_the_name_only_if_a_table_is_in_memory() {
    let database = database();
    database.ok("root", "DROP USER ann; DROP USER IF EXISTS bob PURGE");
    for name in ["ann", "bob"] {
        let key = catalog::last_drop(name);
        assert_eq!(database.under(&key), [(key.to_vec(), Vec::new())]);
    }
    database.ok("root", "DROP TABLE m, own CASCADE");
    let purge = database
        .plan("root", "DROP USER IF EXISTS carl PURGE")
        .unwrap();
    database.ok("root", "DROP USER IF EXISTS dan PURGE");
    assert!(database.under(&catalog::last_drop("dan")).is_empty());
    database.ok("root", &format!("CREATE TABLE new (id INT) {IN_MEMORY}"));
    let tables = catalog::counter(catalog::COUNTER_TABLE);
    let mut expected = purge.expectations.into_iter();
    let expected = expected.find(|of| of.key == tables).unwrap();
    assert_eq!(database.apply(&[expected], &[]), Err(tables.into()));
}

fn push(database: &Database, transaction: &mut Transaction, statement: &str) -> Result<(), Error> {
    let plan = database.plan("root", statement).expect(statement);
    transaction.push(plan).map_err(|failure| match failure {
        Failure::Refused(error) => error,
        Failure::Storage(error) => panic!("{error}"),
    })
}

#[test]
fn a_transaction_has_either_rows_in_memory_or_other_writes() {
    let database = database();
    for other in [
        "INSERT INTO t VALUES (1, 1)",
        "ACK e GROUP 'g' LEASE 'a'",
        "SELECT nextval('numbers')",
    ] {
        for [first, second] in [[INSERT, other], [other, INSERT]] {
            let mut transaction = Transaction::new(database.storage.snapshot());
            push(&database, &mut transaction, first).unwrap();
            let error = push(&database, &mut transaction, second).unwrap_err();
            assert_unsupported(&error, other, "durable = false");
            assert_eq!(transaction.is_relayed(), first == INSERT);
        }
    }
}

#[test]
fn rows_in_memory_follow_savepoints_and_moves() {
    let database = database();
    let mut transaction = Transaction::new(database.storage.snapshot());
    push(&database, &mut transaction, "FENCE e GROUP 'g' LEASE 'a'").unwrap();
    let fenced = transaction.mark();
    push(&database, &mut transaction, INSERT).unwrap();
    transaction.rollback(fenced.clone());
    push(&database, &mut transaction, "INSERT INTO t VALUES (1, 1)").unwrap();
    transaction.rollback(fenced);
    push(&database, &mut transaction, INSERT).unwrap();
    let inserted = transaction.mark();
    push(&database, &mut transaction, INSERT).unwrap();
    transaction.rollback(inserted);
    transaction.move_to(database.storage.snapshot());
    assert!(transaction.is_relayed());
    let (_, commands) = transaction.into_parts();
    let kinds: Vec<bool> = commands.iter().map(Command::is_relay).collect();
    assert_eq!(kinds, [false, true]);
}

#[test]
fn a_transaction_with_rows_in_memory_is_limited_and_never_spills() {
    let database = database();
    let bytes = RELAYED_ROW_MAX_BYTES - 1_000;
    let insert = format!("INSERT INTO m VALUES (1, repeat('x', {bytes}))");
    let mut transaction = Transaction::new(database.storage.snapshot());
    for _ in 0..RELAYED_TRANSACTION_MAX_BYTES / RELAYED_ROW_MAX_BYTES {
        push(&database, &mut transaction, &insert).unwrap();
    }
    transaction.spill(|| panic!("needs no disk")).unwrap();
    let error = push(&database, &mut transaction, &insert).unwrap_err();
    assert_error(&error, ErrorCode::ValueTooLarge, "durable = false");
}
