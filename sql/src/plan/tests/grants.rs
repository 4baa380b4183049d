//! Tests GRANT and REVOKE.

use std::sync::Arc;

use sql_catalog::answer::Answer;
use sql_catalog::work;
use storage::keys::Kind;
use storage::{Engine, Snapshot};
use types::ErrorCode;
use types::limits::STATEMENT_INLINE_STEPS;

use super::fixture::{Database, assert_error};
use crate::plan::CurrentGrants;

/// Returns a database with tables and a topic that alice may not use.
fn database() -> Database {
    Database::with(&[
        "CREATE NAMESPACE demo",
        "CREATE USER alice WITH PASSWORD 'password' ROLE 'user'",
        "CREATE USER bob WITH PASSWORD 'password' ROLE 'user'",
        "CREATE USER agent WITH PASSWORD 'password' ROLE 'service'",
        "CREATE TABLE t (id INT PRIMARY KEY, v TEXT) WITH (ACCESS_LEVEL = 'PRIVATE')",
        "CREATE TABLE secret (id INT PRIMARY KEY) WITH (ACCESS_LEVEL = 'DBA')",
        "CREATE TOPIC e",
        "INSERT INTO t VALUES (1, 'one')",
    ])
}

fn refuses(database: &Database, who: &str, statement: &str) {
    let error = database.plan_or_read(who, statement).expect_err(statement);
    assert_eq!(error.code, ErrorCode::PermissionDenied, "{statement}");
}

#[test]
fn statements_without_an_effect_do_not_reveal_columns() {
    let database = database();
    for statement in ["ANALYZE t (v)", "ANALYZE t (other)"] {
        refuses(&database, "alice", statement);
    }
    database.ok("agent", "ANALYZE t (v)");
}

#[test]
fn only_administrators_write_comments() {
    let database = database();
    for object in [
        "TABLE t",
        "COLUMN t.v",
        "COLUMN t.other",
        "CONSTRAINT t_pkey ON t",
        "INDEX t_pkey",
        "SEQUENCE s",
        "TYPE mood",
        "SCHEMA demo",
    ] {
        refuses(&database, "agent", &format!("COMMENT ON {object} IS 'x'"));
    }
}

#[test]
fn each_statement_needs_certain_privileges() {
    let database = database();
    database.ok("root", "CREATE CONSUMER GROUP 'g' ON e");
    for (statement, needed) in [
        ("SELECT v FROM t WHERE id = 1", vec!["SELECT"]),
        ("SELECT count(*) FROM t", vec!["SELECT"]),
        ("INSERT INTO t VALUES (2, 'two')", vec!["INSERT"]),
        (
            "INSERT INTO t VALUES (2, 'two') RETURNING id",
            vec!["INSERT", "SELECT"],
        ),
        (
            "INSERT INTO t VALUES (1, 'two') ON CONFLICT DO NOTHING",
            vec!["INSERT", "SELECT"],
        ),
        (
            "INSERT INTO t VALUES (1, 'two') ON CONFLICT (id) DO UPDATE SET v = excluded.v",
            vec!["INSERT", "SELECT", "UPDATE"],
        ),
        ("UPDATE t SET v = 'two'", vec!["SELECT", "UPDATE"]),
        ("EXPLAIN UPDATE t SET v = 'two'", vec!["SELECT", "UPDATE"]),
        ("DELETE FROM t WHERE id = 1", vec!["SELECT", "DELETE"]),
        ("TRUNCATE t", vec!["SELECT", "DELETE"]),
        (
            "MERGE INTO t USING (VALUES (1), (2)) AS s (id) ON t.id = s.id \
             WHEN MATCHED THEN DELETE WHEN NOT MATCHED THEN INSERT VALUES (s.id, 'new')",
            vec!["SELECT", "INSERT", "DELETE"],
        ),
        ("ACK e GROUP 'g' UPTO OFFSET 1", vec!["CONSUME"]),
        ("NACK e GROUP 'g' LEASE 'l'", vec!["CONSUME"]),
        ("RESET CONSUMER GROUP 'g' ON e TO LATEST", vec!["CONSUME"]),
    ] {
        for missing in &needed {
            let all = "GRANT ALL ON NAMESPACE demo TO alice";
            database.ok("root", all);
            assert_eq!(
                database.plan_or_read("alice", statement),
                Ok(()),
                "{statement}"
            );
            let revoke = format!("REVOKE {missing} ON NAMESPACE demo FROM alice");
            database.ok("root", &revoke);
            refuses(&database, "alice", statement);
        }
        // The statement needs no other privileges.
        database.ok("root", "REVOKE ALL ON NAMESPACE demo FROM alice");
        let needed = needed.join(", ");
        database.ok(
            "root",
            &format!("GRANT {needed} ON NAMESPACE demo TO alice"),
        );
        assert_eq!(
            database.plan_or_read("alice", statement),
            Ok(()),
            "{statement}"
        );
    }
}

#[test]
fn grants_are_for_users_and_roles_on_objects_and_namespaces() {
    let database = database();
    let (read, write) = ("SELECT * FROM t", "INSERT INTO secret VALUES (1)");
    database.ok("root", "GRANT SELECT ON TABLE t, secret TO USER alice");
    assert_eq!(database.plan_or_read("alice", read), Ok(()));
    assert_eq!(
        database.plan_or_read("alice", "SELECT * FROM secret"),
        Ok(())
    );
    refuses(&database, "bob", read);
    refuses(&database, "alice", write);
    database.ok("root", "GRANT INSERT ON secret TO ROLE service");
    assert_eq!(database.plan_or_read("agent", write), Ok(()));
    refuses(&database, "agent", "SELECT * FROM secret");
    refuses(&database, "alice", write);
    database.ok("root", "GRANT SELECT ON SCHEMA demo TO PUBLIC");
    assert_eq!(database.plan_or_read("bob", read), Ok(()));
    database.ok(
        "root",
        "CREATE TABLE later (id INT PRIMARY KEY) WITH (ACCESS_LEVEL = 'DBA')",
    );
    assert_eq!(database.plan_or_read("bob", "SELECT * FROM later"), Ok(()));
    database.ok(
        "root",
        "REVOKE ALL PRIVILEGES ON NAMESPACE demo FROM PUBLIC CASCADE",
    );
    refuses(&database, "bob", read);
    assert_eq!(
        database.plan_or_read("alice", read),
        Ok(()),
        "her own grant"
    );
    database.ok("root", "GRANT CONSUME ON e TO bob");
    assert_eq!(
        database.plan_or_read("bob", "ACK e GROUP 'g' UPTO OFFSET 1"),
        Ok(())
    );
    refuses(&database, "alice", "ACK e GROUP 'g' UPTO OFFSET 1");
    refuses(&database, "alice", "ACK nothing GROUP 'g' UPTO OFFSET 1");
}

#[test]
fn an_open_transaction_has_only_the_current_privileges() {
    let database = database();
    database.ok("root", "GRANT SELECT, INSERT ON t TO alice");
    let grants = Arc::new(CurrentGrants::new(database.storage.snapshot()));
    let run = |text: &str| {
        let state = Arc::clone(&grants) as Arc<dyn Snapshot>;
        let statement = sql_syntax::parse(text).unwrap().remove(0);
        database.plan_on(state, "alice", &statement, &[], true)
    };
    let (select, insert) = ("SELECT id FROM t", "INSERT INTO t VALUES (2, 'two')");
    assert!(run(insert).is_ok());
    database.ok("root", "INSERT INTO t VALUES (3, 'three')");
    assert_eq!(database.apply(&grants.expectations(), &[]), Ok(()));

    database.ok("root", "REVOKE INSERT ON t FROM alice");
    let changed = database.apply(&grants.expectations(), &[]).unwrap_err();
    assert_eq!(Kind::of(&changed), Some(Kind::Grant));
    grants.update(database.storage.snapshot());
    assert_eq!(run(insert).unwrap_err().code, ErrorCode::PermissionDenied);
    match run(select).unwrap().answer {
        Answer::Rows(rows) => assert_eq!(rows.rows.len(), 1, "the state has not changed"),
        other @ Answer::Done { .. } => panic!("{other:?}"),
    }
    // Lists show only the objects that the user can still use.
    database.ok("root", "REVOKE ALL ON t FROM alice");
    grants.update(database.storage.snapshot());
    let tables = run("SELECT table_name FROM system.tables").unwrap().answer;
    assert!(matches!(tables, Answer::Rows(rows) if rows.rows.is_empty()));
}

#[test]
fn the_rows_of_others_stay_hidden() {
    let database = database();
    database.ok(
        "root",
        "CREATE USER TABLE notes (id INT PRIMARY KEY, v TEXT)",
    );
    database.ok("root", "CREATE VIEW seen AS SELECT v FROM t");
    database.ok("bob", "INSERT INTO notes VALUES (1, 'secret')");
    database.ok("root", "GRANT ALL ON NAMESPACE demo TO alice");
    assert!(database.texts("alice", "SELECT * FROM notes").is_empty());
    assert_eq!(database.texts("alice", "SELECT * FROM seen"), ["one"]);
    refuses(&database, "bob", "SELECT * FROM seen");
    refuses(
        &database,
        "alice",
        "EXECUTE AS USER 'bob' (SELECT * FROM notes)",
    );
    for (statement, code, message) in [
        (
            "GRANT SELECT ON notes TO alice",
            ErrorCode::InvalidInput,
            "is a USER table",
        ),
        (
            "GRANT SELECT ON seen TO alice",
            ErrorCode::SqlExecutionError,
            "is a view",
        ),
        (
            "GRANT CONSUME ON TABLE t TO alice",
            ErrorCode::InvalidSql,
            "invalid privilege type",
        ),
        (
            "GRANT SELECT ON TOPIC e TO alice",
            ErrorCode::InvalidSql,
            "invalid privilege type",
        ),
        (
            "GRANT SELECT ON t TO nobody",
            ErrorCode::NotFound,
            "\"nobody\" does not exist",
        ),
        (
            "GRANT SELECT ON t TO service",
            ErrorCode::NotFound,
            "write ROLE service",
        ),
        (
            "GRANT SELECT ON nothing TO alice",
            ErrorCode::TableNotFound,
            "nothing",
        ),
        (
            "GRANT SELECT ON NAMESPACE system TO alice",
            ErrorCode::PermissionDenied,
            "read-only",
        ),
    ] {
        assert_error(&database.refused("root", statement), code, message);
    }
    refuses(&database, "agent", "GRANT SELECT ON t TO agent");
    refuses(&database, "alice", "REVOKE SELECT ON t FROM bob");
}

#[test]
fn grants_on_all_tables_apply_to_those_that_exist() {
    let database = database();
    for statement in [
        "CREATE USER TABLE notes (id INT PRIMARY KEY)",
        "CREATE VIEW seen AS SELECT v FROM t",
        "GRANT SELECT ON ALL TABLES IN SCHEMA demo TO alice, bob",
        "CREATE TABLE later (id INT PRIMARY KEY) WITH (ACCESS_LEVEL = 'DBA')",
    ] {
        database.ok("root", statement);
    }
    for who in ["alice", "bob"] {
        for read in ["SELECT * FROM t", "SELECT * FROM secret"] {
            assert_eq!(database.plan_or_read(who, read), Ok(()), "{who}: {read}");
        }
        refuses(&database, who, "SELECT * FROM later");
        refuses(&database, who, "INSERT INTO secret VALUES (1)");
    }
    database.ok("root", "REVOKE ALL ON ALL TABLES IN SCHEMA demo FROM bob");
    refuses(&database, "bob", "SELECT * FROM secret");
    assert_eq!(
        database.plan_or_read("alice", "SELECT * FROM secret"),
        Ok(())
    );
}

#[test]
fn each_table_of_a_grant_counts_as_work() {
    let database = database();
    let is_brief = |schemas: usize| {
        let schemas = vec!["demo"; schemas].join(", ");
        let grant = format!("GRANT SELECT ON ALL TABLES IN SCHEMA {schemas} TO alice");
        work::briefly(STATEMENT_INLINE_STEPS, || database.plan("root", &grant)).is_some()
    };
    assert!(is_brief(1) && !is_brief(1_500));
}

#[test]
fn system_tables_show_grants_and_what_they_allow() {
    let database = database();
    database.audited();
    let tables = "SELECT table_name FROM system.tables ORDER BY table_name";
    assert!(database.texts("alice", tables).is_empty());
    database.ok("root", "GRANT SELECT, INSERT ON t TO alice");
    database.ok("root", "GRANT ALL ON TOPIC e TO ROLE user");
    database.ok("root", "GRANT DELETE ON NAMESPACE demo TO agent");
    let audited = database.audited();
    let first = (audited[0].target.as_str(), audited[0].details.as_str());
    assert_eq!(first, ("demo.t", "SELECT, INSERT: user alice"));
    assert_eq!(database.texts("alice", tables), ["t"]);
    assert_eq!(database.texts("agent", tables), ["secret", "t"]);
    assert_eq!(
        database.texts("bob", "SELECT name FROM system.topics"),
        ["e"]
    );
    assert_eq!(database.texts("alice", "DESCRIBE t").len(), 2);
    refuses(&database, "alice", "DESCRIBE secret");
    let grants = "SELECT grantee_type, grantee, object_type, object_name, privilege, granted_by \
                  FROM system.grants ORDER BY grantee, privilege";
    let expected = [
        "user|agent|namespace|demo|DELETE|root",
        "user|alice|table|demo.t|INSERT|root",
        "user|alice|table|demo.t|SELECT|root",
        "role|user|topic|demo.e|CONSUME|root",
    ];
    assert_eq!(database.texts("root", grants), expected);
    assert_eq!(database.texts("alice", grants), expected[1..]);
    let again = database.done("root", "GRANT SELECT ON t TO alice");
    assert_eq!(again, "the privileges were granted before, skipping");
    let nothing = database.done("root", "REVOKE DELETE ON t FROM alice");
    assert_eq!(nothing, "the privileges are not granted, skipping");
}

#[test]
fn grants_end_with_their_user_and_their_object() {
    let database = database();
    let grants = || database.under(&Kind::Grant.prefix()).len();
    database.ok("root", "GRANT SELECT ON t TO alice, bob");
    database.ok("root", "GRANT CONSUME ON e TO alice");
    database.ok("root", "GRANT ALL ON NAMESPACE demo TO bob");
    assert_eq!(grants(), 4);
    // A DROP USER that was planned before a GRANT must not leave the grant for the next alice.
    let drop = database.plan("root", "DROP USER alice").unwrap();
    database.ok("root", "GRANT INSERT ON secret TO alice");
    assert!(database.apply(&drop.expectations, &drop.commands).is_err());
    database.ok("root", "DROP USER alice");
    assert_eq!(grants(), 2);
    database.ok("root", "DROP USER alice PURGE");
    database.ok(
        "root",
        "CREATE USER alice WITH PASSWORD 'password' ROLE 'user'",
    );
    refuses(&database, "alice", "SELECT * FROM t");
    database.ok("root", "GRANT CONSUME ON e TO alice");
    database.ok("root", "DROP TABLE t");
    database.ok("root", "DROP TOPIC e");
    assert_eq!(grants(), 1);
    database.ok("root", "DROP NAMESPACE demo CASCADE");
    assert_eq!(grants(), 0);
}

#[test]
fn a_transaction_can_grant_what_it_creates() {
    let database = database();
    database.ok(
        "root",
        "BEGIN; CREATE TABLE new (id INT PRIMARY KEY) WITH (ACCESS_LEVEL = 'PRIVATE'); \
         GRANT SELECT ON new TO alice; GRANT INSERT ON new TO alice; COMMIT",
    );
    database.ok("alice", "INSERT INTO new VALUES (1)");
    assert_eq!(database.texts("alice", "SELECT * FROM new"), ["1"]);
}

#[test]
fn revoking_from_all_users_protects_a_public_table() {
    let database = database();
    database.ok(
        "root",
        "CREATE TABLE open (id INT PRIMARY KEY) WITH (ACCESS_LEVEL = 'PUBLIC')",
    );
    database.ok("root", "CREATE VIEW shown AS SELECT * FROM open");
    database.ok("root", "REVOKE INSERT ON open FROM PUBLIC");
    assert_eq!(database.plan_or_read("alice", "SELECT * FROM open"), Ok(()));

    database.ok("root", "GRANT SELECT ON open TO bob, PUBLIC");
    database.ok(
        "root",
        "REVOKE ALL ON ALL TABLES IN SCHEMA demo FROM PUBLIC",
    );
    for read in ["SELECT * FROM open", "SELECT * FROM shown"] {
        refuses(&database, "alice", read);
        for who in ["bob", "agent"] {
            assert_eq!(database.plan_or_read(who, read), Ok(()), "{who}: {read}");
        }
    }
    refuses(&database, "agent", "SELECT * FROM secret");
}

#[test]
fn all_on_a_schema_gives_no_access_to_its_tables() {
    let database = database();
    let notice = database.done("root", "GRANT ALL ON SCHEMA demo TO PUBLIC");
    assert!(notice.contains("ON NAMESPACE"), "{notice}");
    refuses(&database, "alice", "SELECT * FROM t");
}

#[test]
fn has_table_privilege_agrees_with_what_users_can_do() {
    let database = database();
    database.ok("root", "CREATE VIEW shown AS SELECT * FROM t");
    database.ok("root", "GRANT SELECT, DELETE ON t TO alice");
    database.ok("root", "GRANT INSERT, UPDATE ON t TO bob");
    for who in ["alice", "bob", "agent"] {
        for (relation, privilege, statement) in [
            ("t", "select", "SELECT * FROM t"),
            ("t", "insert", "INSERT INTO t VALUES (2)"),
            ("t", "update", "UPDATE t SET v = ''"),
            ("t", "truncate", "TRUNCATE t"),
            ("shown", "select", "SELECT * FROM shown"),
            ("secret", "select", "SELECT * FROM secret"),
            (
                "system.audit_log",
                "select",
                "SELECT * FROM system.audit_log",
            ),
        ] {
            let can = database.plan_or_read(who, statement).is_ok().to_string();
            let query = format!("SELECT has_table_privilege('{who}', '{relation}', '{privilege}')");
            assert_eq!(database.texts("root", &query), [can], "{who}: {statement}");
        }
    }
    for call in [
        "'nobody', 't', 'select'",
        "'nothing', 'select'",
        "'t', 'fly'",
    ] {
        let query = format!("SELECT has_table_privilege({call})");
        assert!(database.plan_or_read("root", &query).is_err(), "{query}");
    }
}

#[test]
fn grants_on_tables_apply_to_their_views() {
    let database = database();
    for statement in [
        "CREATE VIEW shown AS SELECT * FROM t",
        "CREATE VIEW nested AS SELECT v FROM shown",
        "CREATE VIEW joined AS SELECT v FROM shown, secret",
        "CREATE VIEW audited AS SELECT v FROM t, system.audit_log",
        "GRANT SELECT, UPDATE ON t TO alice",
    ] {
        database.ok("root", statement);
    }
    database.ok("alice", "UPDATE shown SET v = 'new'");
    assert_eq!(database.texts("alice", "SELECT * FROM nested"), ["new"]);
    refuses(&database, "alice", "SELECT * FROM joined");
    refuses(&database, "alice", "SELECT * FROM audited");
    refuses(&database, "bob", "SELECT * FROM nested");
    let listed = "SELECT relname FROM pg_class WHERE relname IN ('nested', 'joined', 'audited')";
    assert_eq!(database.texts("alice", listed), ["nested"]);
    assert!(database.texts("bob", listed).is_empty());
}
