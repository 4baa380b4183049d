//! Tests the checks and actions of foreign keys, also with concurrent writes.

use types::ErrorCode;

use super::fixture::{Database, assert_error};

/// Returns a database with two tables: parents with the ids 1 to 3, and children with a foreign key
/// that has these actions. The children 11 and 12 reference parent 1, and child 21 references
/// parent 2.
fn family(actions: &str) -> Database {
    let database = Database::new();
    database.ok("root", "CREATE NAMESPACE demo");
    database.ok(
        "root",
        "CREATE TABLE p (id INT PRIMARY KEY, name TEXT UNIQUE)",
    );
    let child = format!(
        "CREATE TABLE c (id INT PRIMARY KEY, pid BIGINT DEFAULT 3 REFERENCES p {actions}, x INT)"
    );
    database.ok("root", &child);
    database.ok("root", "INSERT INTO p VALUES (1, 'a'), (2, 'b'), (3, 'c')");
    database.ok(
        "root",
        "INSERT INTO c VALUES (11, 1), (12, 1), (21, 2), (31, NULL)",
    );
    database
}

fn children(database: &Database) -> String {
    database
        .texts("root", "SELECT id, pid FROM c ORDER BY id")
        .join(" ")
}

#[test]
fn a_referenced_row_must_exist_and_stay() {
    let database = family("");
    for (sql, detail) in [
        ("INSERT INTO c VALUES (41, 4)", "(pid)=(4)"),
        (
            "INSERT INTO c VALUES (41, 5000000000)",
            "(pid)=(5000000000)",
        ),
        ("UPDATE c SET pid = 9 WHERE id = 11", "(pid)=(9)"),
        (
            "INSERT INTO c VALUES (11) ON CONFLICT (id) DO UPDATE SET pid = 9",
            "(pid)=(9)",
        ),
    ] {
        let error = database.refused("root", sql);
        let message = format!(
            "insert or update on table \"c\" violates foreign key constraint \"c_pid_fkey\": Key \
             {detail} is not present in table \"p\""
        );
        assert_eq!(
            (error.code, error.message),
            (ErrorCode::ForeignKeyViolation, message)
        );
    }
    for sql in [
        "DELETE FROM p WHERE id = 1",
        "UPDATE p SET id = 9 WHERE id = 1",
    ] {
        let error = database.refused("root", sql);
        let message = "update or delete on table \"p\" violates foreign key constraint \
                       \"c_pid_fkey\" on table \"c\": Key (id)=(1) is still referenced from table \
                       \"c\"";
        assert_eq!(
            (error.code, error.message.as_str()),
            (ErrorCode::ForeignKeyViolation, message)
        );
    }
    database.ok("root", "UPDATE p SET name = 'z' WHERE id = 1");
    database.ok("root", "DELETE FROM p WHERE id = 3");
    // In a transaction, each statement is checked when it runs, on the changes before it.
    database.ok(
        "root",
        "BEGIN; DELETE FROM c WHERE pid = 1; DELETE FROM p WHERE id = 1; COMMIT",
    );
    let insert = "BEGIN; INSERT INTO p VALUES (5); INSERT INTO c VALUES (51, 5); COMMIT";
    database.ok("root", insert);
    let too_early = "BEGIN; INSERT INTO c VALUES (61, 6); INSERT INTO p VALUES (6); COMMIT";
    assert_eq!(
        database.refused("root", too_early).code,
        ErrorCode::ForeignKeyViolation
    );
    let replace = "BEGIN; DELETE FROM c WHERE pid = 2; INSERT INTO c VALUES (22, 2);
                   DELETE FROM c WHERE id = 22; DELETE FROM p WHERE id = 2; COMMIT";
    database.ok("root", replace);
    assert_eq!(children(&database), "31| 51|5");
}

#[test]
fn actions_change_the_referencing_rows() {
    for (actions, statement, expected) in [
        (
            "ON DELETE CASCADE",
            "DELETE FROM p WHERE id = 1",
            "21|2 31|",
        ),
        (
            "ON DELETE SET NULL",
            "DELETE FROM p WHERE id = 1",
            "11| 12| 21|2 31|",
        ),
        (
            "ON DELETE SET DEFAULT",
            "DELETE FROM p WHERE id < 3",
            "11|3 12|3 21|3 31|",
        ),
        (
            "ON UPDATE CASCADE",
            "UPDATE p SET id = id + 5",
            "11|6 12|6 21|7 31|",
        ),
        (
            "ON UPDATE CASCADE",
            "UPDATE p SET id = id + 1",
            "11|2 12|2 21|3 31|",
        ),
        (
            "ON UPDATE SET NULL",
            "UPDATE p SET id = 9 WHERE id = 2",
            "11|1 12|1 21| 31|",
        ),
        (
            "ON UPDATE SET DEFAULT",
            "UPDATE p SET id = 9 WHERE id = 2",
            "11|1 12|1 21|3 31|",
        ),
    ] {
        let database = family(actions);
        database.ok("root", statement);
        assert_eq!(children(&database), expected, "{actions}: {statement}");
    }
    let database = family("ON DELETE SET DEFAULT");
    let error = database.refused("root", "DELETE FROM p");
    assert_error(
        &error,
        ErrorCode::ForeignKeyViolation,
        "(pid)=(3) is not present",
    );
}

#[test]
fn actions_keep_constraints_and_send_messages() {
    let database = family("ON DELETE SET NULL ON UPDATE CASCADE");
    database.ok("root", "CREATE TOPIC e");
    database.ok("root", "ALTER TOPIC e ADD SOURCE c ON UPDATE");
    database.ok("root", "ALTER TABLE c ADD CHECK (pid < 50)");
    let error = database.refused("root", "UPDATE p SET id = 50 WHERE id = 1");
    assert_error(&error, ErrorCode::CheckViolation, "\"c_pid_check\"");
    database.ok("root", "UPDATE p SET id = 49 WHERE id = 1");
    assert_eq!(database.event_keys(), ["update 11", "update 12"]);
    database.ok("root", "DELETE FROM c WHERE pid IS NULL");
    database.ok("root", "ALTER TABLE c ALTER pid SET NOT NULL");
    let error = database.refused("root", "DELETE FROM p WHERE id = 49");
    assert_error(
        &error,
        ErrorCode::NotNullViolation,
        "\"pid\" of relation \"c\"",
    );
}

#[test]
fn references_within_a_table_are_followed_to_the_end() {
    let database = Database::new();
    database.ok("root", "CREATE NAMESPACE demo");
    for (name, action) in [("t", "CASCADE"), ("u", "NO ACTION")] {
        let create = format!(
            "CREATE TABLE {name} (id INT PRIMARY KEY,
               boss INT REFERENCES {name} ON DELETE {action})"
        );
        database.ok("root", &create);
        // Each row references the next one, which the same statement inserts later.
        let rows: Vec<String> = (1..200).map(|id| format!("({id}, {})", id + 1)).collect();
        let insert = format!("INSERT INTO {name} VALUES {}, (200, 200)", rows.join(", "));
        database.ok("root", &insert);
    }
    database.ok("root", "DELETE FROM t WHERE id = 150");
    assert_eq!(
        database.texts("root", "SELECT count(*), min(id) FROM t"),
        ["50|151"]
    );
    let error = database.refused("root", "DELETE FROM u WHERE id = 150");
    assert_error(
        &error,
        ErrorCode::ForeignKeyViolation,
        "(id)=(150) is still referenced",
    );
    database.ok("root", "DELETE FROM u WHERE id <= 150");
    database.ok("root", "DELETE FROM u");
}

/// Plans both statements on the same state and applies them in both orders. The second plan must be
/// rejected.
#[track_caller]
fn conflict(database: impl Fn() -> Database, one: &str, other: &str) {
    for (first, second) in [(one, other), (other, one)] {
        let database = database();
        let plans = [first, second].map(|sql| database.plan("root", sql).unwrap());
        let apply = |at: usize| database.apply(&plans[at].expectations, &plans[at].commands);
        apply(0).unwrap();
        assert!(apply(1).is_err(), "{second} after {first}");
    }
}

#[test]
fn a_reference_and_the_removal_of_its_parent_cannot_both_happen() {
    let insert = "INSERT INTO c VALUES (41, 3)";
    for (actions, removal) in [
        ("", "DELETE FROM p WHERE id = 3"),
        ("", "UPDATE p SET id = 9 WHERE id = 3"),
        ("ON DELETE CASCADE", "DELETE FROM p WHERE id = 3"),
        ("ON UPDATE SET NULL", "UPDATE p SET id = 9 WHERE id = 3"),
    ] {
        conflict(|| family(actions), insert, removal);
        conflict(
            || family(actions),
            "UPDATE c SET pid = 3 WHERE id = 21",
            removal,
        );
    }
    let cascade = || family("ON DELETE CASCADE");
    conflict(
        cascade,
        "INSERT INTO c VALUES (41, 1)",
        "DELETE FROM p WHERE id = 1",
    );
    let without_key = || {
        let database = family("");
        database.ok("root", "ALTER TABLE c DROP CONSTRAINT c_pid_fkey");
        database
    };
    let add = "ALTER TABLE c ADD FOREIGN KEY (pid) REFERENCES p";
    for write in ["DELETE FROM p WHERE id = 1", "INSERT INTO c VALUES (41, 3)"] {
        conflict(without_key, add, write);
    }
}

#[test]
fn tables_without_a_primary_key_can_have_references() {
    let database = family("");
    database.ok(
        "root",
        "CREATE TABLE log (pid INT REFERENCES p ON DELETE CASCADE)",
    );
    database.ok("root", "INSERT INTO log VALUES (1), (1), (2)");
    for sql in [
        "INSERT INTO log VALUES (2), (9)",
        "UPDATE log SET pid = 9 WHERE pid = 1",
    ] {
        assert_error(
            &database.refused("root", sql),
            ErrorCode::ForeignKeyViolation,
            "(pid)=(9) is not present",
        );
    }
    database.ok("root", "DELETE FROM c");
    database.ok("root", "DELETE FROM p WHERE id = 1");
    assert_eq!(database.texts("root", "SELECT * FROM log"), ["2"]);
}

#[test]
fn other_keys_of_a_table_can_be_referenced() {
    let database = Database::new();
    database.ok("root", "CREATE NAMESPACE demo");
    database.ok(
        "root",
        "CREATE TABLE p (id INT PRIMARY KEY, a TEXT, b INT, UNIQUE (a, b))",
    );
    database.ok(
        "root",
        "CREATE TABLE c (x INT, y TEXT, z INT, PRIMARY KEY (x, y, z),
           FOREIGN KEY (x, y) REFERENCES p (b, a) ON DELETE CASCADE)",
    );
    // The primary key starts with the referencing columns, so the foreign key needs no index.
    assert_eq!(
        database
            .under(&storage::keys::Kind::IndexName.prefix())
            .len(),
        1
    );
    database.ok(
        "root",
        "INSERT INTO p VALUES (1, 'k', 1), (2, 'k', 2), (3, 'k', NULL)",
    );
    database.ok(
        "root",
        "INSERT INTO c VALUES (1, 'k', 1), (1, 'k', 2), (2, 'k', 1)",
    );
    let error = database.refused("root", "INSERT INTO c VALUES (2, 'l', 1)");
    assert_error(
        &error,
        ErrorCode::ForeignKeyViolation,
        "(x, y)=(2, l) is not present",
    );
    database.ok("root", "DELETE FROM p WHERE id <> 2");
    assert_eq!(database.texts("root", "SELECT * FROM c"), ["2|k|1"]);
    for (sql, part) in [
        (
            "DROP INDEX p_a_b_key",
            "constraint c_x_y_fkey on table c requires it",
        ),
        ("ALTER TABLE p DROP CONSTRAINT p_a_b_key", "c_x_y_fkey"),
        ("ALTER TABLE p DROP COLUMN a", "c_x_y_fkey"),
        (
            "DROP TABLE p",
            "a foreign key of table demo.c references it",
        ),
    ] {
        assert_error(
            &database.refused("root", sql),
            ErrorCode::SqlExecutionError,
            part,
        );
    }
    for (element, part) in [
        (
            "x INT REFERENCES p (b)",
            "no unique constraint matching given keys",
        ),
        (
            "x INT REFERENCES p (b, a)",
            "number of referencing and referenced columns",
        ),
        (
            "x INT REFERENCES p (q)",
            "\"q\" referenced in foreign key constraint does not exist",
        ),
        (
            "x TEXT REFERENCES p",
            "incompatible types: text and integer",
        ),
        ("x INT REFERENCES q", "\"demo.q\" does not exist"),
        (
            "x INT GENERATED ALWAYS AS (id) STORED REFERENCES p ON DELETE SET NULL",
            "invalid ON DELETE action",
        ),
    ] {
        let sql = format!("CREATE TABLE d (id INT PRIMARY KEY, {element})");
        let error = database.refused("root", &sql);
        assert!(error.message.contains(part), "{sql}: {error}");
    }
    database.ok("root", "DROP TABLE p CASCADE");
    database.ok("root", "INSERT INTO c VALUES (7, 'free', 1)");
}

#[test]
fn references_between_user_tables_are_separate_for_each_user() {
    let database = Database::new();
    database.ok("root", "CREATE NAMESPACE demo");
    database.ok("root", "CREATE TABLE s (id INT PRIMARY KEY)");
    database.ok("root", "CREATE USER TABLE p (id INT PRIMARY KEY)");
    database.ok(
        "root",
        "CREATE USER TABLE c (id INT PRIMARY KEY, pid INT REFERENCES p ON DELETE CASCADE,
           sid INT REFERENCES s ON DELETE SET NULL)",
    );
    database.ok("root", "INSERT INTO s VALUES (1), (2)");
    for who in ["alice", "bob"] {
        database.ok(who, "INSERT INTO p VALUES (1)");
        database.ok(who, "INSERT INTO c VALUES (1, 1, 1), (2, NULL, 2)");
    }
    database.ok("bob", "INSERT INTO p VALUES (2)");
    let error = database.refused("alice", "INSERT INTO c VALUES (3, 2, 1)");
    assert_eq!(error.code, ErrorCode::ForeignKeyViolation);
    database.ok("alice", "DELETE FROM p");
    let rows = |who| database.texts(who, "SELECT * FROM c").join(" ");
    assert_eq!(
        (rows("alice"), rows("bob")),
        ("2||2".into(), "1|1|1 2||2".into())
    );
    // A row of a SHARED table is referenced by rows of all users.
    database.ok("root", "DELETE FROM s WHERE id = 2");
    assert_eq!(
        (rows("alice"), rows("bob")),
        ("2||".into(), "1|1|1 2||".into())
    );
    assert_eq!(
        database.texts("bob", "SELECT id FROM c WHERE sid = 1"),
        ["1"]
    );
    let shared = "CREATE TABLE d (id INT PRIMARY KEY REFERENCES p)";
    let error = database.refused("root", shared);
    assert_error(
        &error,
        ErrorCode::InvalidInput,
        "cannot reference a USER table",
    );
    database.ok("root", "CREATE USER bob WITH PASSWORD 'password'");
    database.ok("root", "DROP USER bob");
    database.ok("root", "DELETE FROM s");
}

#[test]
fn foreign_keys_are_added_to_existing_tables() {
    let database = family("");
    database.ok("root", "ALTER TABLE c DROP CONSTRAINT c_pid_fkey");
    database.ok("root", "INSERT INTO c VALUES (41, 4, 1)");
    let add = "ALTER TABLE c ADD CONSTRAINT f FOREIGN KEY (pid) REFERENCES p";
    let error = database.refused("root", add);
    assert_error(
        &error,
        ErrorCode::ForeignKeyViolation,
        "(pid)=(4) is not present",
    );
    database.ok("root", "DELETE FROM c WHERE id = 41");
    database.ok("root", add);
    database.ok(
        "root",
        "ALTER TABLE c ADD q INT REFERENCES p (id) ON DELETE CASCADE",
    );
    database.ok("root", "UPDATE c SET q = 3 WHERE id = 11");
    database.ok("root", "DELETE FROM p WHERE id = 3");
    assert_eq!(children(&database), "12|1 21|2 31|");
    database.ok("root", "ALTER TABLE c DROP COLUMN pid");
    database.ok("root", "DELETE FROM p");
}

#[test]
fn a_large_table_needs_another_index_before_the_unique_one_of_its_key_is_dropped() {
    let database = family("");
    for statement in [
        "INSERT INTO p (id) SELECT n FROM generate_series(100, 1199) n",
        "CREATE TABLE one (id INT PRIMARY KEY, pid INT UNIQUE REFERENCES p ON DELETE CASCADE)",
    ] {
        database.ok("root", statement);
    }
    let fill = "INSERT INTO one SELECT n, n FROM generate_series(100, 1199) n";
    database.ok("root", fill);
    let drop = "ALTER TABLE one DROP CONSTRAINT one_pid_key";
    let error = database.refused("root", drop);
    assert!(
        error
            .message
            .ends_with("first run CREATE INDEX ON demo.one (pid)")
    );
    database.ok("root", "CREATE INDEX ON one (pid)");
    database.ok("root", drop);
    database.ok("root", "INSERT INTO one VALUES (1, 100)");
    database.ok("root", "DELETE FROM p WHERE id = 100");
    database.ok("root", "INSERT INTO one VALUES (1, NULL), (100, NULL)");
}

#[test]
fn a_job_checks_the_references_of_a_large_table() {
    let database = family("");
    database.ok("root", "ALTER TABLE c DROP CONSTRAINT c_pid_fkey");
    let rows: Vec<String> = (100..1200).map(|id| format!("({id}, 1, 3)")).collect();
    database.ok("root", &format!("INSERT INTO c VALUES {}", rows.join(", ")));
    let add = "ALTER TABLE c ADD CONSTRAINT f FOREIGN KEY (x) REFERENCES p ON DELETE CASCADE";
    // The key needs an index, which another job builds first.
    let plan = database.plan("root", add).unwrap();
    assert!(plan.continues && plan.job.is_some());
    // With further changes, the statement does all the work in its own entry.
    let plan = database.plan("root", &format!("{add}, ADD y INT")).unwrap();
    assert!(!plan.continues && plan.job.is_none());
    database.ok("root", "CREATE INDEX by_x ON c (x)");
    let plan = database.plan("root", add).unwrap();
    database.apply(&plan.expectations, &plan.commands).unwrap();
    // New writes must satisfy the constraint, and a change of referenced rows waits for the job.
    let error = database.refused("root", "UPDATE c SET x = 9 WHERE id = 11");
    assert_eq!(error.code, ErrorCode::ForeignKeyViolation);
    let delete = "DELETE FROM p WHERE id = 3";
    assert_eq!(database.plan("root", delete).unwrap().job, plan.job);
    database.ok("root", delete);
    assert_eq!(children(&database), "11|1 12|1 21|2 31|");
}

#[test]
fn a_transaction_can_check_deferrable_foreign_keys_at_its_end() {
    let database = family("DEFERRABLE INITIALLY DEFERRED");
    let transaction = |statements: &str| format!("BEGIN; {statements}; COMMIT");
    for allowed in [
        "INSERT INTO c VALUES (41, 4); INSERT INTO p VALUES (4, 'd')",
        "DELETE FROM p WHERE id = 4; UPDATE c SET pid = 3 WHERE id = 41",
        "DELETE FROM p WHERE id = 3; INSERT INTO p VALUES (3, 'c')",
        "INSERT INTO c VALUES (51, 5); DELETE FROM c WHERE id = 51",
    ] {
        database.ok("root", &transaction(allowed));
    }
    for refused in [
        "INSERT INTO c VALUES (61, 6)",
        "DELETE FROM p WHERE id = 1; DELETE FROM c WHERE id = 11",
        "SET CONSTRAINTS ALL IMMEDIATE; INSERT INTO c VALUES (61, 6); INSERT INTO p VALUES (6)",
        "INSERT INTO c VALUES (61, 6); SET CONSTRAINTS c_pid_fkey IMMEDIATE; \
         INSERT INTO p VALUES (6)",
    ] {
        let error = database.refused("root", &transaction(refused));
        assert_error(&error, ErrorCode::ForeignKeyViolation, "\"c_pid_fkey\"");
    }
    // Outside of a transaction, the end of the statement is the end of the transaction.
    let error = database.refused("root", "DELETE FROM p WHERE id = 1");
    assert_error(&error, ErrorCode::ForeignKeyViolation, "still referenced");
    let error = database.refused("root", "SET CONSTRAINTS p_name_key DEFERRED");
    assert_error(&error, ErrorCode::SqlExecutionError, "not deferrable");
}

#[test]
fn set_constraints_looks_up_a_repeated_name_once() {
    let database = family("DEFERRABLE");
    let names = ["c_pid_fkey"; 100].join(", ");
    let set = format!("SET CONSTRAINTS {names} DEFERRED");
    let change = database.plan("root", &set).unwrap().check_times;
    let keys = change.and_then(|change| change.keys);
    assert_eq!(keys.map(|keys| keys.len()), Some(1));
}

#[test]
fn a_new_reference_conflicts_with_a_deferred_check_of_its_parent() {
    let database = family("DEFERRABLE INITIALLY DEFERRED");
    let removal = "DELETE FROM p WHERE id = 2; DELETE FROM c WHERE pid = 2";
    let (expectations, commands) = database.plan_transaction("root", removal);
    database.ok("root", "INSERT INTO c VALUES (22, 2)");
    assert!(database.apply(&expectations, &commands).is_err());
}

#[test]
fn constraints_are_listed() {
    let database = family("ON DELETE SET NULL");
    database.ok("root", "ALTER TABLE c ADD CHECK (x > 0)");
    database.ok("root", "CREATE TABLE plain (id INT)");
    let sql = "SELECT table_name, constraint_name, constraint_type, definition \
               FROM system.constraints ORDER BY 1, 2";
    assert_eq!(
        database.texts("root", sql),
        [
            "c|c_pid_fkey|FOREIGN KEY|FOREIGN KEY (pid) REFERENCES demo.p (id) ON DELETE SET NULL",
            "c|c_pkey|PRIMARY KEY|PRIMARY KEY (id)",
            "c|c_x_check|CHECK|CHECK (x > 0)",
            "p|p_name_key|UNIQUE|UNIQUE (name)",
            "p|p_pkey|PRIMARY KEY|PRIMARY KEY (id)",
        ]
    );
}

#[test]
fn checks_follow_the_changes_in_their_order() {
    for (to_r, to_a, is_deleted) in [
        ("NO ACTION", "CASCADE", false),
        ("CASCADE", "NO ACTION", true),
    ] {
        let database = Database::new();
        database.ok("root", "CREATE NAMESPACE demo");
        database.ok("root", "CREATE TABLE r (id INT PRIMARY KEY)");
        database.ok(
            "root",
            "CREATE TABLE a (id INT PRIMARY KEY REFERENCES r ON DELETE CASCADE)",
        );
        let create = format!(
            "CREATE TABLE b (r INT PRIMARY KEY REFERENCES r ON DELETE {to_r},
               a INT REFERENCES a ON DELETE {to_a})"
        );
        database.ok("root", &create);
        for table in ["r", "a"] {
            database.ok("root", &format!("INSERT INTO {table} VALUES (1)"));
        }
        database.ok("root", "INSERT INTO b VALUES (1, 1)");
        // The reference of a row is checked before a later change deletes the row.
        let deleted = database.run("root", "DELETE FROM r");
        assert_eq!(deleted.is_ok(), is_deleted, "{deleted:?}");
    }
}

#[test]
fn errors_of_actions_show_only_rows_that_the_caller_can_read() {
    let dba = "WITH (ACCESS_LEVEL = 'DBA')";
    let to_default = "p INT DEFAULT 2 REFERENCES p ON DELETE SET DEFAULT";
    for (owner, tables, rows, end) in [
        (
            "bob",
            format!("CREATE USER TABLE c (s TEXT, {to_default}, UNIQUE (s, p))"),
            "INSERT INTO c VALUES ('secret', 1), ('secret', 2)",
            "unique constraint \"c_s_p_key\"",
        ),
        (
            "root",
            format!("CREATE TABLE c (s TEXT, {to_default}, CHECK (p = 1 OR s = '')) {dba}"),
            "INSERT INTO c VALUES ('secret', 1)",
            "check constraint \"c_check\"",
        ),
        (
            "root",
            format!(
                "CREATE TABLE c (s TEXT, {to_default}) {dba};
                 CREATE INDEX ON c ((s::INT)) WHERE p = 2"
            ),
            "INSERT INTO c VALUES ('secret', 1)",
            "that you cannot read",
        ),
        (
            "root",
            format!(
                "CREATE TABLE c (s TEXT PRIMARY KEY, p INT REFERENCES p ON DELETE CASCADE) {dba};
                 CREATE TABLE d (s TEXT REFERENCES c DEFERRABLE INITIALLY DEFERRED) {dba}"
            ),
            "INSERT INTO c VALUES ('secret', 1); INSERT INTO d VALUES ('secret')",
            "Key is still referenced from table \"d\"",
        ),
    ] {
        let database = Database::new();
        for text in [
            "CREATE NAMESPACE demo",
            "CREATE USER al WITH PASSWORD 'password12345' ROLE 'user'",
            "CREATE TABLE p (id INT PRIMARY KEY)",
            "INSERT INTO p VALUES (1), (2)",
            "GRANT SELECT, DELETE ON p TO al",
            &tables,
        ] {
            database.ok("root", text);
        }
        database.ok(owner, rows);
        let error = database.refused("al", "DELETE FROM p WHERE id = 1");
        assert!(error.message.ends_with(end), "{error}");
    }
}
