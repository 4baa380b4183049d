//! A plan expects the records that it depends on, and no others.

use super::fixture::Database;

fn database() -> Database {
    let database = Database::new();
    let schema = "CREATE NAMESPACE demo;
        CREATE TYPE mood AS ENUM ('calm');
        CREATE TABLE t (id INT PRIMARY KEY, n INT);
        CREATE TABLE other (id INT PRIMARY KEY);
        CREATE USER TABLE u (id INT PRIMARY KEY);
        CREATE TABLE child (id INT PRIMARY KEY REFERENCES other);
        CREATE TABLE former (id INT PRIMARY KEY, CONSTRAINT gone FOREIGN KEY (id) REFERENCES t);
        ALTER TABLE former DROP CONSTRAINT gone;
        CREATE VIEW v AS SELECT id, n FROM t;
        CREATE USER ann WITH PASSWORD 'a long secret';
        CREATE USER bob WITH PASSWORD 'a long secret';
        GRANT INSERT ON t TO bob;
        CREATE TOPIC e;
        CREATE CONSUMER GROUP 'g' ON e;
        INSERT INTO t VALUES (1, 1);
        INSERT INTO other VALUES (1)";
    database.ok("root", schema);
    database
}

/// Returns true if a transaction can commit although `between` has run since it was planned.
fn commits_after(who: &str, transaction: &str, between: &str) -> bool {
    let database = database();
    let (expectations, commands) = database.plan_transaction(who, transaction);
    assert!(!commands.is_empty(), "{transaction}");
    database.ok("root", between);
    database.apply(&expectations, &commands).is_ok()
}

#[test]
fn a_plan_is_rejected_if_a_record_that_it_has_read_changes() {
    for (transaction, between) in [
        (
            "ALTER CONSUMER GROUP 'g' ON e PAUSE",
            "DROP CONSUMER GROUP 'g' ON e",
        ),
        (
            "DROP CONSUMER GROUP 'g' ON e",
            "ALTER CONSUMER GROUP 'g' ON e PAUSE",
        ),
        ("DROP TABLE child", "GRANT SELECT ON child TO ann"),
        ("TRUNCATE other CASCADE", "CREATE INDEX ON child (abs(id))"),
        (
            "DROP TOPIC IF EXISTS new; INSERT INTO t VALUES (2, 2)",
            "CREATE TOPIC new",
        ),
    ] {
        assert!(
            !commits_after("root", transaction, between),
            "{transaction}"
        );
    }
}

#[test]
fn writes_of_rows_and_messages_commit_beside_changes_of_other_definitions() {
    let between = "CREATE TABLE new (id INT PRIMARY KEY);
        ALTER TABLE other ADD COLUMN more INT;
        ALTER TABLE former ADD COLUMN more INT;
        COMMENT ON VIEW v IS 'text';
        ALTER TYPE mood ADD VALUE 'glad';
        ALTER USER ann SET EMAIL 'ann@example.com';
        REVOKE INSERT ON t FROM bob;
        ALTER CONSUMER GROUP 'g' ON e WITH (lease_seconds = 5)";
    for (who, transaction) in [
        ("root", "INSERT INTO t SELECT id + 1, 0 FROM other"),
        ("root", "INSERT INTO t VALUES (2, (SELECT 1 FROM other))"),
        (
            "root",
            "INSERT INTO t VALUES (2, length('calm'::mood::text))",
        ),
        ("root", "INSERT INTO t SELECT 2, count(*) FROM pg_class"),
        ("root", "INSERT INTO v VALUES (2, 2)"),
        ("root", "UPDATE v SET n = 2"),
        ("root", "UPDATE t SET n = (SELECT 5 FROM other)"),
        (
            "root",
            "UPDATE t SET n = 2 FROM other WHERE other.id = t.id",
        ),
        ("root", "DELETE FROM t WHERE id IN (SELECT id FROM other)"),
        (
            "root",
            "MERGE INTO t USING other ON t.id = other.id WHEN MATCHED THEN DELETE",
        ),
        (
            "root",
            "WITH o AS (SELECT id FROM other), gone AS (DELETE FROM t USING o RETURNING n) \
             INSERT INTO u SELECT n FROM gone, other",
        ),
        (
            "root",
            "INSERT INTO t VALUES (1, 1) ON CONFLICT (id) DO UPDATE SET n = (SELECT 5 FROM other) \
             RETURNING (SELECT 1 FROM other)",
        ),
        (
            "root",
            "DO $$ BEGIN IF EXISTS (SELECT FROM other) THEN INSERT INTO v VALUES (2, 2); END IF; \
             END $$",
        ),
        (
            "root",
            "EXECUTE AS USER 'ann' (SELECT * FROM u); DELETE FROM t",
        ),
        (
            "root",
            "PUBLISH INTO e (payload) SELECT id::text FROM other",
        ),
        ("bob", "INSERT INTO t VALUES (2, 2)"),
    ] {
        assert!(commits_after(who, transaction, between), "{transaction}");
    }
    // Apply would refuse this lease, so it gets only the expectations.
    let database = database();
    let by_lease = "ACK e GROUP 'g' LEASE 'a'; NACK e GROUP 'g' LEASE 'b';
        EXTEND e GROUP 'g' LEASE 'a'; FENCE e GROUP 'g' LEASE 'a'";
    let (expectations, _) = database.plan_transaction("root", by_lease);
    database.ok("root", between);
    assert_eq!(database.apply(&expectations, &[]), Ok(()));
}

#[test]
fn migrations_of_different_objects_commit_beside_each_other() {
    let between = "CREATE TABLE new (id SERIAL PRIMARY KEY);
        CREATE TYPE size AS ENUM ('large');
        ALTER TABLE u ADD COLUMN more INT;
        COMMENT ON TABLE child IS 'text';
        GRANT SELECT ON new TO ann";
    for transaction in [
        "DROP TABLE former",
        "DROP VIEW v",
        "ALTER TABLE t DROP COLUMN n CASCADE",
        "ALTER TABLE other ADD COLUMN mood mood",
        "CREATE INDEX by_n ON t (n)",
        "DROP TYPE mood",
        "DROP TYPE mood CASCADE",
        "GRANT UPDATE ON t TO bob",
        "DROP TOPIC e",
    ] {
        assert!(commits_after("root", transaction, between), "{transaction}");
    }
    let grant = "GRANT UPDATE ON ALL TABLES IN SCHEMA demo TO ann";
    assert!(commits_after("root", grant, "COMMENT ON VIEW v IS 'text'"));
}
