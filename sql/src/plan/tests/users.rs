//! Tests accounts, roles and EXECUTE AS USER.

use sql_catalog::session::Session;
use storage::Engine;
use types::ErrorCode;
use types::schema::ScramVerifier;
use types::value::Value;

use super::fixture::{Database, NOW, assert_error, rows_of, text};

fn with_users() -> Database {
    let database = Database::seeded();
    database.ok(
        "root",
        "CREATE TABLE public (id INT PRIMARY KEY) WITH (ACCESS_LEVEL = 'PUBLIC')",
    );
    database.ok(
        "root",
        "CREATE TABLE private (id INT PRIMARY KEY) WITH (ACCESS_LEVEL = 'PRIVATE')",
    );
    database.ok(
        "root",
        "CREATE TABLE secret (id INT PRIMARY KEY) WITH (ACCESS_LEVEL = 'DBA')",
    );
    for (name, role) in [
        ("admin", "dba"),
        ("agent", "service"),
        ("worker", "service"),
        ("alice", "user"),
    ] {
        database.ok(
            "root",
            &format!("CREATE USER {name} WITH PASSWORD 'password' ROLE '{role}'"),
        );
    }
    database.audited();
    database
}

#[test]
fn users_can_change_their_password_and_email() {
    let database = with_users();
    let user = |name: &str| {
        let catalog = database.planner.engine().catalog();
        catalog
            .user(&*database.storage.snapshot(), name)
            .unwrap()
            .unwrap()
            .record
    };
    assert_eq!(user("alice").password_hash, "drowssap");
    assert_eq!(user("alice").tokens_valid_from, NOW / 1_000_000 + 1);
    database.ok("alice", "ALTER USER alice SET PASSWORD 'another1'");
    assert_eq!(user("alice").password_hash, "1rehtona");
    let verifier = ScramVerifier("scram 1rehtona".to_owned());
    assert_eq!(user("alice").scram, Some(verifier));
    database.ok("alice", "ALTER USER alice SET EMAIL 'a@example.org'");
    assert_eq!(user("alice").email.as_deref(), Some("a@example.org"));
    database.ok("root", "ALTER USER alice SET ROLE 'service'");
    assert_eq!(user("alice").role.as_str(), "service");
    let text = format!("{:?}", database.audited());
    assert!(
        !text.contains("another1") && !text.contains("1rehtona"),
        "{text}"
    );
}

#[test]
fn each_statement_requires_its_role() {
    let database = with_users();
    database.ok("root", "CREATE CONSUMER GROUP 'g' ON message_events");
    let insert_message = "INSERT INTO messages (author, msg) VALUES ('a', 'b')";
    for (statement, least) in [
        ("CREATE NAMESPACE x", "admin"),
        ("DROP NAMESPACE demo CASCADE", "admin"),
        ("CREATE TABLE x (id INT PRIMARY KEY)", "admin"),
        ("DROP TABLE public", "admin"),
        ("CREATE TOPIC x", "admin"),
        ("DROP TOPIC message_events", "admin"),
        ("CLEAR TOPIC message_events", "admin"),
        ("ALTER TOPIC message_events CLEAR RETENTION", "admin"),
        (
            "ALTER TOPIC message_events ADD SOURCE public ON INSERT",
            "admin",
        ),
        (
            "ALTER TOPIC message_events DROP SOURCE messages ON INSERT",
            "admin",
        ),
        ("CREATE USER x WITH PASSWORD 'password' ROLE 'dba'", "admin"),
        (
            "CREATE USER x WITH PASSWORD 'password' ROLE 'system'",
            "root",
        ),
        ("ALTER USER worker SET PASSWORD 'password2'", "admin"),
        ("DROP USER worker", "admin"),
        ("ACK message_events GROUP 'g' UPTO OFFSET 1", "agent"),
        ("NACK message_events GROUP 'g' LEASE 'l'", "agent"),
        (
            "RESET CONSUMER GROUP 'g' ON message_events TO LATEST",
            "agent",
        ),
        (
            "DROP CONSUMER GROUP IF EXISTS 'g' ON message_events",
            "agent",
        ),
        ("INSERT INTO public VALUES (1)", "agent"),
        ("DELETE FROM public", "agent"),
        ("SELECT * FROM public", "alice"),
        ("INSERT INTO private VALUES (1)", "agent"),
        ("SELECT * FROM private", "agent"),
        ("UPDATE private SET id = 1", "agent"),
        ("INSERT INTO secret VALUES (1)", "admin"),
        ("SELECT * FROM secret", "admin"),
        ("DESCRIBE secret", "admin"),
        (insert_message, "alice"),
        ("EXECUTE AS USER 'nobody' (SELECT * FROM messages)", "agent"),
        ("EXECUTE AS USER 'worker' (SELECT * FROM messages)", "agent"),
        ("EXECUTE AS USER 'admin' (SELECT * FROM messages)", "admin"),
        ("EXECUTE AS USER 'alice' (SELECT * FROM messages)", "alice"),
    ] {
        let order = ["alice", "agent", "admin", "root"];
        let first = order.iter().position(|who| *who == least).unwrap();
        for (at, who) in order.iter().enumerate() {
            match database.plan_or_read(who, statement) {
                Ok(()) => assert!(at >= first, "{who} may do {statement}"),
                Err(error) => {
                    assert!(at < first, "{who} may not do {statement}: {error}");
                    assert_eq!(
                        error.code,
                        ErrorCode::PermissionDenied,
                        "{statement}: {error}"
                    );
                }
            }
        }
    }
}

#[test]
fn no_user_can_act_above_their_role() {
    let database = with_users();
    database.ok(
        "root",
        "CREATE USER boss WITH PASSWORD 'password' ROLE 'system'",
    );
    for (who, statement) in [
        ("admin", "EXECUTE AS USER 'boss' (SELECT * FROM messages)"),
        ("admin", "DROP USER boss"),
        ("admin", "ALTER USER boss SET PASSWORD 'password2'"),
        ("admin", "ALTER USER admin SET ROLE 'system'"),
        ("alice", "ALTER USER alice SET ROLE 'service'"),
        ("alice", "EXECUTE AS USER 'bob' (SELECT * FROM messages)"),
        ("root", "EXECUTE AS USER 'alice' (SELECT * FROM secret)"),
        (
            "root",
            "EXECUTE AS USER 'alice' (INSERT INTO public VALUES (1))",
        ),
        (
            "root",
            "EXECUTE AS USER 'alice' (SELECT * FROM system.users)",
        ),
        (
            "root",
            "EXECUTE AS USER 'alice' (SELECT * FROM messages WHERE id IN (SELECT role FROM system.users))",
        ),
        (
            "root",
            "EXECUTE AS USER 'alice' (INSERT INTO messages (author, msg) SELECT 'a', id FROM secret)",
        ),
        ("root", "EXECUTE AS USER 'alice' (DELETE FROM public)"),
    ] {
        let error = database.refused(who, statement);
        assert_eq!(
            error.code,
            ErrorCode::PermissionDenied,
            "{statement}: {error}"
        );
    }
    let error = database.refused("root", "DROP USER nope");
    assert_error(&error, ErrorCode::NotFound, "nope");
}

#[test]
fn execute_as_user_uses_the_rows_of_the_user_and_is_audited() {
    let database = with_users();
    database.ok(
        "alice",
        "INSERT INTO messages (id, author, msg) VALUES ('1', 'alice', 'hers')",
    );
    database.ok(
        "agent",
        "INSERT INTO messages (id, author, msg) VALUES ('1', 'agent', 'its own')",
    );
    let read = "EXECUTE AS USER 'alice' (WITH m AS (SELECT * FROM messages) SELECT msg FROM m)";
    assert_eq!(database.texts("agent", read), ["hers"]);
    database.ok(
        "agent",
        "EXECUTE AS USER 'alice' (UPDATE messages SET msg = 'seen')",
    );
    // A statement that changes nothing is audited too.
    database.ok(
        "agent",
        "EXECUTE AS USER 'alice' (DELETE FROM messages WHERE id = 'nope')",
    );
    assert_eq!(
        database.texts("alice", "SELECT msg FROM messages"),
        ["seen"]
    );
    assert_eq!(
        database.texts("agent", "SELECT msg FROM messages"),
        ["its own"]
    );
    let audited: Vec<String> = database
        .audited()
        .iter()
        .map(|line| {
            format!(
                "{} {} {} {}",
                line.actor_user_id, line.action, line.details, line.target
            )
        })
        .collect();
    assert_eq!(
        audited,
        [
            "agent EXECUTE AS USER SELECT messages",
            "agent EXECUTE AS USER UPDATE messages",
            "agent EXECUTE AS USER DELETE messages",
        ]
    );
}

#[test]
fn the_user_of_execute_as_user_can_be_a_parameter() {
    let database = with_rows();
    let run = |statement: &str, params: &[Value]| {
        let answer = database.run_with("agent", statement, params)?;
        Ok::<_, types::Error>(rows_of(answer).rows.len())
    };
    let (alice, b) = (text("alice"), Value::BigInt(2));
    for (statement, params, rows) in [
        ("EXECUTE AS USER $1 (SELECT * FROM notes)", vec![&alice], 2),
        (
            "EXECUTE AS USER $1 (SELECT * FROM notes WHERE b = $2)",
            vec![&alice, &b],
            1,
        ),
        (
            "EXECUTE AS USER $2 (DELETE FROM notes WHERE b = $1 RETURNING id)",
            vec![&b, &alice],
            1,
        ),
    ] {
        let params: Vec<Value> = params.into_iter().cloned().collect();
        assert_eq!(run(statement, &params), Ok(rows), "{statement}");
    }
    let all = "EXECUTE AS USER $1 (SELECT * FROM notes)";
    for (params, code) in [
        (vec![text("admin")], ErrorCode::PermissionDenied),
        (vec![Value::Null], ErrorCode::InvalidParameter),
        (vec![alice.clone(), b], ErrorCode::InvalidParameter),
        (vec![], ErrorCode::InvalidParameter),
    ] {
        let refused = run(all, &params).map_err(|error| error.code);
        assert_eq!(refused, Err(code), "{params:?}");
    }
    let rows = "EXECUTE AS USER 'alice' (SELECT id FROM notes)";
    assert_eq!(database.texts("agent", rows), ["1"]);
}

#[test]
fn names_and_passwords_are_validated() {
    let database = with_users();
    for statement in [
        "CREATE USER '' WITH PASSWORD 'password'",
        "CREATE USER x WITH PASSWORD 'short'",
        "CREATE USER x WITH PASSWORD 'SCRAM-SHA-256$4096:c2FsdA==$a2V5:a2V5'",
        "CREATE USER x WITH PASSWORD 'password' EMAIL 'nowhere'",
        "ALTER USER alice SET PASSWORD ''",
        "EXECUTE AS USER '' (SELECT * FROM messages)",
        "ACK message_events GROUP '' UPTO OFFSET 1",
        "ACK message_events GROUP 'g' PARTITION 1 UPTO OFFSET 1",
        "NACK message_events GROUP 'g' LEASE 'l' DELAY 43200001",
    ] {
        assert_eq!(
            database.refused("root", statement).code,
            ErrorCode::InvalidInput,
            "{statement}"
        );
    }
}

#[test]
fn a_failed_execute_as_user_is_audited() {
    let database = with_users();
    let state = database.storage.snapshot();
    let session = Session {
        namespace: Some("demo"),
        ..Session::new("agent", types::schema::Role::Service, NOW)
    };
    let line = |text: &str| {
        let statement = sql_syntax::parse(text).expect(text).remove(0);
        let planner = &database.planner;
        planner.audit(&*state, &statement, &session, &[])
    };
    for text in [
        "EXECUTE AS USER 'alice' (SELECT * FROM messages)",
        "EXECUTE AS USER 'alice' (SELECT CAST(msg AS INT) FROM messages)",
        "EXECUTE AS USER 'alice' (SELECT * FROM nothing)",
    ] {
        assert!(line(text).expect(text).is_some(), "{text}");
    }
    assert!(line("SELECT 1").expect("SELECT").is_none());
    assert!(line("EXECUTE AS USER 'admin' (SELECT * FROM messages)").is_err());
}

/// Returns a database in which alice and agent have rows in a table with indexes and in a table
/// with a route ON DELETE.
fn with_rows() -> Database {
    let database = with_users();
    database.ok(
        "root",
        "CREATE USER TABLE notes (id INT PRIMARY KEY, a INT UNIQUE, b INT)",
    );
    database.ok("root", "CREATE INDEX notes_b ON notes (b)");
    for who in ["alice", "agent"] {
        database.ok(who, "INSERT INTO notes VALUES (1, 1, 1), (2, NULL, 2)");
        database.ok(
            who,
            "INSERT INTO messages (id, author, msg) VALUES ('1', 'x', 'y')",
        );
    }
    database
}

/// Counts the keys with the name of a user, except for the two that mark a dropped one.
fn keys_with(database: &Database, name: &str) -> usize {
    let has_name = |key: &[u8]| key.windows(name.len()).any(|part| part == name.as_bytes());
    let keys = database.everything().into_iter();
    let mark = storage::keys::catalog::dropped_user(name);
    let reservation = storage::keys::catalog::user_settings(name);
    keys.filter(|(key, _)| has_name(key) && *key != mark && *key != reservation)
        .count()
}

#[test]
fn a_new_user_does_not_get_the_rows_of_a_dropped_one() {
    let database = with_rows();
    assert!(keys_with(&database, "alice") > 5);
    database.ok("root", "DROP USER alice");
    assert_eq!(keys_with(&database, "alice"), 0);
    let seen = "EXECUTE AS USER 'alice' (SELECT id FROM notes)";
    assert_eq!(database.texts("agent", seen), [""; 0]);
    database.ok("root", "DROP USER alice PURGE");
    database.ok("root", "CREATE USER alice WITH PASSWORD 'password'");
    assert_eq!(database.texts("alice", "SELECT id FROM notes"), [""; 0]);
    database.ok("alice", "INSERT INTO notes VALUES (1, 1, 1)");
    assert_eq!(
        database.texts("agent", "SELECT id FROM notes ORDER BY id"),
        ["1", "2"]
    );
}

#[test]
fn deleting_the_rows_of_a_dropped_user_sends_messages() {
    let database = with_rows();
    database.ok(
        "root",
        "ALTER TOPIC message_events ADD SOURCE notes ON DELETE",
    );
    database.take_events();
    database.ok("root", "DROP USER alice");
    // The first message is from the table that already had a route.
    assert_eq!(database.event_keys(), ["delete 1", "delete 1", "delete 2"]);
    assert_eq!(keys_with(&database, "alice"), 0);
}

#[test]
fn a_write_planned_before_drop_user_is_rejected() {
    let database = with_rows();
    let insert = "EXECUTE AS USER 'alice' (INSERT INTO notes VALUES (7, 7, 7))";
    let before = database.plan("agent", insert).unwrap();
    let dropping = database.plan("root", "DROP USER alice").unwrap();
    database.ok("root", "CREATE USER TABLE more (id INT PRIMARY KEY)");
    database.ok("alice", "INSERT INTO more VALUES (1)");
    let applied = database.apply(&dropping.expectations, &dropping.commands);
    assert!(applied.is_err(), "the plan does not include the new table");
    database.ok("root", "DROP USER alice");
    let applied = database.apply(&before.expectations, &before.commands);
    assert!(applied.is_err(), "the account was dropped");
    database.ok("root", "DROP USER alice PURGE");
    // A user name without an account may own rows until an account is created.
    let before = database.plan("agent", insert).unwrap();
    database.ok(
        "agent",
        "EXECUTE AS USER 'alice' (INSERT INTO notes VALUES (8, 8, 8))",
    );
    database.ok("root", "CREATE USER alice WITH PASSWORD 'password'");
    let applied = database.apply(&before.expectations, &before.commands);
    assert!(applied.is_err(), "the account was created in the meantime");
    assert_eq!(database.texts("alice", "SELECT id FROM notes"), ["8"]);
}

#[test]
fn a_user_can_be_dropped_in_a_transaction_that_deleted_their_rows() {
    let database = with_rows();
    let delete = "EXECUTE AS USER 'alice' (DELETE FROM notes)";
    database.ok("root", &format!("BEGIN; {delete}; DROP USER alice; COMMIT"));
    assert_eq!(keys_with(&database, "alice"), 0);
}

#[test]
fn only_administrators_lock_out_and_only_up_to_their_role() {
    let database = with_users();
    database.ok(
        "root",
        "CREATE USER boss ROLE 'system'; CREATE USER root ROLE 'system'",
    );
    for (who, statement, part) in [
        ("agent", "ALTER USER alice NOLOGIN", "permission denied"),
        ("alice", "ALTER USER alice LOGIN", "permission denied"),
        (
            "alice",
            "ALTER USER alice RESET user_max_bytes",
            "permission denied",
        ),
        ("admin", "ALTER USER boss NOLOGIN", "permission denied"),
        ("admin", "ALTER USER admin LOGIN", "another administrator"),
        ("boss", "ALTER USER root NOLOGIN", "cannot be locked out"),
        ("admin", "ALTER USER '' NOLOGIN", "is empty"),
    ] {
        let error = database.refused(who, statement);
        assert!(error.message.contains(part), "{statement}: {error}");
    }
}

#[test]
fn a_lock_out_is_visible_and_outlives_the_account() {
    let database = with_users();
    let names = |sql| database.rows("root", sql);
    let locked = "SELECT user_id FROM system.users WHERE is_locked_out";
    database.ok("admin", "ALTER ROLE alice WITH NOLOGIN");
    assert_eq!(names(locked), [[text("alice")]]);
    let may = "SELECT rolcanlogin FROM pg_roles WHERE rolname = 'alice'";
    assert_eq!(names(may), [[Value::Boolean(false)]]);
    database.ok("admin", "DROP USER alice PURGE");
    let created = database.done("admin", "CREATE USER alice PASSWORD 'password'");
    assert!(created.contains("locked out"), "{created}");
    assert_eq!(names(locked), [[text("alice")]]);
    database.ok("admin", "ALTER USER alice LOGIN");
    assert_eq!(names(may), [[Value::Boolean(true)]]);
    assert!(names("SELECT user_id FROM system.user_settings").is_empty());
}

#[test]
fn parameters_follow_the_rules_of_literals() {
    let database = with_users();
    let create =
        |values: &[Value]| database.run_with("admin", "CREATE USER $1 PASSWORD $2", values);
    create(&[text("Bob"), text("long enough")]).unwrap();
    for (values, part) in [
        (
            vec![text("Bob"), text("long enough")],
            "\"Bob\" already exists",
        ),
        (vec![text("a\nb"), text("long enough")], "control character"),
        (vec![text("oidc:a:b"), text("long enough")], "providers"),
        (vec![text("service"), text("long enough")], "reserved"),
        (vec![text("eve"), text("tiny")], "a password must have"),
        (vec![text("eve"), Value::Null], "$2 is not a valid password"),
        (vec![text("eve")], "wrong number of parameters"),
    ] {
        let error = create(&values).unwrap_err();
        assert!(error.message.contains(part), "{error}");
    }
    let values = [text("admin"), text("long enough")];
    let other = database.run_with("alice", "ALTER USER $1 PASSWORD $2", &values);
    assert_eq!(other.unwrap_err().code, ErrorCode::PermissionDenied);
}
