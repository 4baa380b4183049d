//! Tests of transactions that must fail after a concurrent write, because one of both would be
//! lost.

use types::limits::ROWS_AT_ONCE_MAX;

use crate::plan::tests::fixture::Database;

const SCHEMA: &str = "CREATE NAMESPACE demo; CREATE TOPIC demo.out;
    CREATE USER ann WITH PASSWORD 'long enough'; CREATE SEQUENCE s;
    CREATE TABLE t (id INT PRIMARY KEY, v TEXT); INSERT INTO t VALUES (1, 'on'), (2, 'off');
    CREATE TABLE copied (id INT PRIMARY KEY, v TEXT);
    CREATE USER TABLE own (id INT PRIMARY KEY); CREATE USER TABLE sent (id INT PRIMARY KEY);
    ALTER TOPIC demo.out ADD SOURCE sent ON DELETE";

/// Returns true if a transaction commits after another write. Each has a user and a text.
fn commits(transaction: (&str, &str), other: (&str, &str)) -> bool {
    let database = Database::new();
    database.ok("root", SCHEMA);
    database.ok(
        "ann",
        "INSERT INTO own VALUES (1); INSERT INTO sent VALUES (1)",
    );
    let (expectations, commands) = database.plan_transaction(transaction.0, transaction.1);
    database.ok(other.0, other.1);
    database.apply(&expectations, &commands).is_ok()
}

#[test]
fn a_write_of_the_value_in_the_snapshot_conflicts_like_any_other() {
    for write in [
        "UPDATE t SET v = 'on' WHERE id = 1",
        "UPDATE t SET v = 'on'",
        "UPDATE t SET v = n.v FROM (VALUES (1, 'on')) n (id, v) WHERE t.id = n.id",
        "INSERT INTO t VALUES (1, 'on') ON CONFLICT (id) DO UPDATE SET v = excluded.v",
        "MERGE INTO t USING (VALUES (1)) n (id) ON t.id = n.id
         WHEN MATCHED THEN UPDATE SET v = 'on'",
        "WITH w AS (UPDATE t SET v = 'on' WHERE id = 1 RETURNING id) SELECT * FROM w",
    ] {
        let after = |other| commits(("root", write), ("root", other));
        assert!(!after("UPDATE t SET v = 'off' WHERE id = 1"), "{write}");
        assert!(after("INSERT INTO t VALUES (3, 'new')"), "{write}");
    }
}

#[test]
fn a_skipped_insert_needs_the_existing_row() {
    let insert = (
        "root",
        "INSERT INTO t VALUES (1, 'x') ON CONFLICT DO NOTHING",
    );
    assert!(!commits(insert, ("root", "DELETE FROM t")));
    assert!(commits(insert, ("root", "UPDATE t SET v = 'y'")));
}

#[test]
fn a_transaction_does_not_rewind_a_sequence_past_the_numbers_of_others() {
    for set in [
        "SELECT setval('s', 1, false)",
        "SELECT nextval('s'); SELECT setval('s', 1)",
        "ALTER SEQUENCE s RESTART",
    ] {
        assert!(
            !commits(("root", set), ("root", "SELECT nextval('s')")),
            "{set}"
        );
        assert!(commits(("root", set), ("root", "DELETE FROM t")), "{set}");
    }
}

#[test]
fn a_migration_fails_if_it_would_lose_a_concurrent_write() {
    for migration in [
        "ALTER TABLE t RENAME TO old; CREATE TABLE t (LIKE old); INSERT INTO t SELECT * FROM old;
         DROP TABLE old",
        "CREATE TABLE new AS SELECT * FROM t; ALTER TABLE t RENAME TO old;
         ALTER TABLE new RENAME TO t",
        "ALTER TABLE t ADD w TEXT; UPDATE t SET w = v",
        "CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RETURN NEW; END $$;
         CREATE TRIGGER f BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION f(); UPDATE t SET v = v",
        "INSERT INTO copied SELECT * FROM t; TRUNCATE t",
        "ALTER TOPIC demo.out ADD SOURCE t ON INSERT; SELECT * FROM t",
        "SELECT * FROM t; DROP NAMESPACE demo CASCADE",
    ] {
        let after = |other| commits(("root", migration), ("root", other));
        assert!(!after("INSERT INTO t VALUES (3, 'new')"), "{migration}");
        assert!(after("SELECT nextval('s')"), "{migration}");
    }
}

#[test]
fn a_harmless_migration_ignores_concurrent_writes() {
    for migration in [
        "ALTER TABLE t ADD w TEXT",
        "ALTER TABLE t RENAME TO other",
        "ALTER TABLE t DROP v",
        "ALTER TOPIC demo.out ADD SOURCE t ON INSERT",
    ] {
        let insert = ("root", "INSERT INTO t VALUES (3, 'new')");
        assert!(commits(("root", migration), insert), "{migration}");
    }
}

#[test]
fn truncate_conflicts_with_new_rows_of_the_same_owner() {
    for table in ["own", "sent"] {
        let (truncate, insert) = (
            format!("TRUNCATE {table}"),
            format!("INSERT INTO {table} VALUES (2)"),
        );
        // Ann has a row, and Bob has none.
        for (who, other) in [("ann", "bob"), ("bob", "ann")] {
            assert!(!commits((who, &truncate), (who, &insert)), "{who}: {table}");
            assert!(
                commits((who, &truncate), (other, &insert)),
                "{who}: {table}"
            );
        }
    }
}

#[test]
fn drop_user_leaves_nothing_that_was_added_meanwhile() {
    let drop = ("root", "DROP USER ann");
    assert!(!commits(drop, ("ann", "INSERT INTO sent VALUES (2)")));
    assert!(!commits(drop, ("root", "GRANT INSERT ON t TO ann")));
    assert!(commits(drop, ("root", "INSERT INTO sent VALUES (2)")));
}

#[test]
fn a_job_does_not_bring_back_the_rows_of_a_dropped_user() {
    let database = Database::new();
    database.ok("root", SCHEMA);
    database.ok(
        "ann",
        &format!("INSERT INTO own SELECT generate_series(0, {ROWS_AT_ONCE_MAX})"),
    );
    let start = database
        .plan("root", "ALTER TABLE own ALTER id TYPE BIGINT")
        .unwrap();
    database
        .apply(&start.expectations, &start.commands)
        .unwrap();
    let step = database.plan_job(start.job.unwrap()).unwrap().plan;
    database.apply(&step.expectations, &step.commands).unwrap();
    database.ok("root", "DROP USER ann");
    database.end_job(start.job.unwrap()).unwrap();
    assert_eq!(database.texts("ann", "SELECT count(*) FROM own"), ["0"]);
}
