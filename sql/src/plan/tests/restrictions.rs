//! Tests that a statement which takes rights away has its effect, or fails with the reason.

use sql_catalog::answer::Answer;
use types::SqlState;

use super::fixture::Database;

fn database() -> Database {
    Database::with(&[
        "CREATE NAMESPACE demo",
        "CREATE USER ann; CREATE USER worker ROLE service; CREATE USER admin ROLE dba",
        "CREATE TABLE t (id SERIAL PRIMARY KEY) WITH (ACCESS_LEVEL = 'PRIVATE')",
        "CREATE TABLE secret (id INT) WITH (ACCESS_LEVEL = 'DBA')",
        "CREATE TOPIC e",
    ])
    .upgraded()
}

fn assert_fails(database: &Database, statement: &str, reason: &str) {
    let error = database.refused("root", statement);
    assert!(error.message.contains(reason), "{statement}: {error}");
}

fn warnings(database: &Database, statement: &str) -> Vec<String> {
    let Answer::Done {
        notices, levels, ..
    } = database.ok("root", statement)
    else {
        panic!("{statement}");
    };
    assert!(levels.values().all(|level| level == "WARNING"));
    levels.keys().map(|at| notices[*at].clone()).collect()
}

#[test]
fn no_revoke_and_no_policy_restricts_a_role() {
    let database = database();
    database.ok("root", "CREATE POLICY p ON t TO ann USING (false)");
    for statement in [
        "REVOKE ALL ON t FROM worker",
        "REVOKE DELETE ON t FROM ann, ROLE service",
        "REVOKE SELECT ON ALL TABLES IN SCHEMA demo FROM worker",
        "REVOKE ALL ON SCHEMA demo FROM worker",
        "REVOKE CONSUME ON e FROM worker",
        "REVOKE ALL ON t_id_seq FROM worker",
        "REVOKE USAGE ON SEQUENCE t_id_seq FROM worker",
        "REVOKE ALL ON ALL SEQUENCES IN SCHEMA demo FROM worker",
        "CREATE POLICY q ON t TO worker USING (false)",
        "CREATE POLICY q ON t AS RESTRICTIVE TO ann, ROLE service USING (false)",
        "CREATE POLICY q ON TOPIC e TO worker USING (false)",
        "ALTER POLICY p ON t TO worker",
    ] {
        assert_fails(&database, statement, "the role service");
    }
    for statement in [
        "REVOKE ALL ON secret FROM admin",
        "REVOKE CREATE ON SCHEMA demo FROM admin",
    ] {
        assert_fails(&database, statement, "the role dba");
    }
    let tighten = "ALTER POLICY p ON t USING (id = 1)";
    database.ok("root", "CREATE USER bob; ALTER POLICY p ON t TO ann, bob");
    database.ok("root", "ALTER USER bob SET ROLE service");
    database.ok("root", tighten);
    database.ok("root", "ALTER USER ann SET ROLE service");
    assert_fails(&database, tighten, "the role service");
}

#[test]
fn a_revoke_of_rights_that_nobody_has_succeeds() {
    let database = database();
    database.ok("root", "GRANT SELECT ON t TO ann");
    for revoked in [
        "ALL ON t FROM PUBLIC",
        "INSERT ON t FROM ann",
        "ALL ON secret FROM worker",
        "ALL ON TOPIC e FROM ann",
        "ALL ON ALL TABLES IN SCHEMA demo FROM PUBLIC",
        "ALL ON SCHEMA demo FROM PUBLIC",
        "USAGE ON SCHEMA demo FROM PUBLIC",
        "CREATE ON SCHEMA demo FROM PUBLIC, worker",
        "ALL ON SEQUENCE t_id_seq FROM PUBLIC",
        "ALL ON ALL FUNCTIONS IN SCHEMA demo FROM worker",
    ] {
        assert_eq!(warnings(&database, &format!("REVOKE {revoked}")), [""; 0]);
    }
    database.ok("root", "CREATE USER TABLE own (id INT)");
    let all = "REVOKE ALL ON ALL TABLES IN SCHEMA demo FROM PUBLIC";
    assert!(warnings(&database, all)[0].contains("their own rows"));
    database.ok("root", "DROP TABLE t, secret");
    assert_fails(&database, all, "their own rows");
}

#[test]
fn a_revoke_warns_of_the_rights_that_remain_and_fails_if_it_removes_none() {
    let open = "CREATE TABLE open (id INT) WITH (ACCESS_LEVEL = 'PUBLIC')";
    let on_table = "GRANT SELECT ON t TO ann";
    let on_namespace = "GRANT SELECT ON NAMESPACE demo TO ann";
    for (given, revoked, remains) in [
        ("SELECT 1", "t FROM worker", "the role service"),
        (open, "open FROM ann", "public table"),
        (open, "NAMESPACE demo FROM ann", "public table"),
        (on_table, "NAMESPACE demo FROM ann", "SELECT on demo.t"),
        (on_namespace, "t FROM ann", "on the namespace"),
        (
            on_namespace,
            "ALL TABLES IN SCHEMA demo FROM ann",
            "on the namespace",
        ),
        (
            "GRANT INSERT ON t TO PUBLIC",
            "t FROM ann",
            "INSERT on demo.t through a grant to PUBLIC",
        ),
        (
            "GRANT CONSUME ON e TO PUBLIC",
            "TOPIC e FROM ann",
            "a grant to PUBLIC",
        ),
        (
            "GRANT CONSUME ON e TO ann",
            "NAMESPACE demo FROM ann",
            "topic demo.e",
        ),
        (
            "GRANT SELECT ON NAMESPACE demo TO PUBLIC",
            "t FROM PUBLIC",
            "on the namespace",
        ),
    ] {
        let (database, revoke) = (database(), format!("REVOKE ALL ON {revoked}"));
        database.ok("root", given);
        assert_fails(&database, &revoke, remains);
        database.ok(
            "root",
            &format!("GRANT ALL ON {}", revoked.replace("FROM", "TO")),
        );
        let warned = warnings(&database, &revoke);
        assert!(warned[0].contains(remains), "{revoke}: {warned:?}");
        assert_fails(&database, &revoke, remains);
    }
    let database = database();
    database.ok("root", on_table);
    assert_fails(&database, "REVOKE ALL ON SCHEMA demo FROM ann", "demo.t");
    let closed = warnings(&database, "REVOKE USAGE ON SCHEMA demo FROM PUBLIC, ann");
    assert!(closed[0].contains("demo.t"), "{closed:?}");
}

#[test]
fn default_privileges_do_not_overrule_a_grant_on_the_namespace() {
    let database = database();
    database.ok("root", "GRANT SELECT ON NAMESPACE demo TO PUBLIC");
    for scope in ["", "IN SCHEMA demo"] {
        let alter = format!("ALTER DEFAULT PRIVILEGES {scope}");
        let revoke = format!("{alter} REVOKE SELECT ON TABLES FROM PUBLIC");
        if !scope.is_empty() {
            assert_fails(&database, &revoke, "a grant on the namespace");
        }
        database.ok("root", &format!("{alter} GRANT SELECT ON TABLES TO PUBLIC"));
        assert!(warnings(&database, &revoke)[0].contains("a grant on the namespace"));
    }
}

#[test]
fn a_mistaken_name_is_refused() {
    let database = database();
    database.ok("root", r#"CREATE USER "McPat"; CREATE USER "McPatty""#);
    for statement in [
        "ALTER USER McPat NOLOGIN",
        "ALTER USER McPat SET user_max_bytes = 1",
        "ALTER TOPIC e SET LIMIT FOR USER McPat (messages = 1, per_seconds = 1)",
        "DROP USER McPat PURGE",
        "DROP USER IF EXISTS 'MCPAT'",
        "DROP USER IF EXISTS McPat PURGE",
    ] {
        assert_fails(&database, statement, "write \"McPat\" in double quotes");
    }
    for statement in ["ALTER USER mcpatt NOLOGIN", "DROP USER mcpatt PURGE"] {
        assert_fails(&database, statement, "\"mcpatt\" does not exist");
    }
    database.ok(
        "root",
        "CREATE USER TABLE own (id INT); EXECUTE AS USER 'guest' (INSERT INTO own VALUES (1));
         DROP USER ann; DROP USER IF EXISTS mcpatt PURGE",
    );
    for name in ["'oidc:acme:Pat'", "guest", "ann"] {
        let erase = format!("ALTER USER {name} NOLOGIN; DROP USER {name} PURGE");
        database.ok("root", &format!("{erase}; {erase}"));
    }

    database.ok("root", r#"CREATE USER mcpatty; DROP USER mcpatty, "McPat""#);
    assert_fails(&database, "DROP USER IF EXISTS McPat PURGE", "\"McPat\"");
    let warned = warnings(&database, "DROP USER McPatty PURGE");
    assert!(warned[0].contains("\"McPatty\" is another user"));
}

#[test]
fn drop_user_reserves_the_name_until_purge_if_a_topic_exists() {
    let database = database();
    let again = "DROP USER ann; CREATE USER ann";
    assert_fails(&database, &format!("BEGIN; {again}; COMMIT"), "reserved");
    database.ok("root", "DROP USER ann");
    assert_fails(&database, "CREATE USER ann", "reserved");
    database.ok("root", "DROP TOPIC e; ALTER USER ann LOGIN");
    let error = database.refused("root", "CREATE USER IF NOT EXISTS ann");
    assert_eq!(error.state, SqlState::DuplicateObject);
    database.ok("root", "DROP USER ann PURGE; CREATE USER ann");
    database.ok("root", again);

    let drop = database.plan("root", "DROP USER ann").unwrap();
    database.ok("root", "CREATE TOPIC later");
    assert!(database.apply(&drop.expectations, &drop.commands).is_err());
}
