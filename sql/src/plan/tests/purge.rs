//! Tests the job of DROP USER … PURGE.

use storage::keys::Kind;
use types::ErrorCode;
use types::ids::JobId;
use types::job::JobState;
use types::limits::ROWS_AT_ONCE_MAX;

use super::fixture::{Database, assert_error};

const SCHEMA: [&str; 4] = [
    "CREATE NAMESPACE demo",
    "CREATE USER ann WITH PASSWORD 'password'",
    "CREATE USER TABLE own (id INT PRIMARY KEY, body TEXT)",
    "EXECUTE AS USER 'bob' (INSERT INTO own VALUES (1, 'kept'))",
];
const WRITE: &str = "EXECUTE AS USER 'ann' (INSERT INTO own VALUES (-1, 'xyzzy'))";

fn start(database: &Database, statement: &str) -> JobId {
    let plan = database.plan("root", statement).unwrap();
    database.apply(&plan.expectations, &plan.commands).unwrap();
    plan.job.unwrap()
}

fn holds(database: &Database, text: &str) -> bool {
    let has_text = |bytes: &[u8]| String::from_utf8_lossy(bytes).contains(text);
    let all = database.everything();
    all.iter()
        .any(|(key, value)| has_text(key) || has_text(value))
}

#[test]
fn a_name_gets_no_rows_and_no_account_until_its_purge_has_ended() {
    let database = Database::with(&SCHEMA);
    database.begin_session("ann");
    database.ok("ann", "CREATE TEMPORARY TABLE t (body TEXT)");
    database.ok("ann", "INSERT INTO t VALUES ('xyzzy')");
    database.ok("root", WRITE);
    let job = start(&database, "DROP USER ann PURGE");
    for statement in [WRITE, SCHEMA[1]] {
        let error = database.refused("root", statement);
        assert_error(&error, ErrorCode::PermissionDenied, "is being purged");
    }
    let again = database.plan("root", "DROP USER ann PURGE").unwrap();
    assert_eq!((again.job, again.writes), (Some(job), false));
    database.end_job(job).unwrap();
    assert!(!holds(&database, "xyzzy") && holds(&database, "kept"));
    database.ok("root", SCHEMA[1]);
    database.ok("root", WRITE);
}

#[test]
fn a_purge_waits_for_a_job_that_copies_the_rows() {
    let database = Database::with(&SCHEMA);
    let fill = format!("INSERT INTO own SELECT generate_series(0, {ROWS_AT_ONCE_MAX}), 'xyzzy'");
    database.ok("ann", &fill);
    let rewrite = start(&database, "ALTER TABLE own ALTER id TYPE BIGINT");
    let purge = start(&database, "DROP USER ann PURGE");
    assert!(database.plan_job(purge).is_none());
    database.end_job(rewrite).unwrap();
    database.end_job(purge).unwrap();
    assert!(!holds(&database, "xyzzy") && holds(&database, "kept"));
}

#[test]
fn purges_wait_for_a_running_pass_and_then_share_the_next() {
    let database = Database::with(&SCHEMA);
    database.ok("root", "CREATE TOPIC later");
    database.ok(
        "root",
        "ALTER TOPIC later ADD SOURCE own ON INSERT DELIVER AT (now() + interval '1 day')",
    );
    let step = |job| {
        let plan = database.plan_job(job)?.plan;
        database.apply(&plan.expectations, &plan.commands).unwrap();
        Some(())
    };
    let steps = |job| std::iter::from_fn(|| step(job)).count();
    let first = start(&database, "DROP USER IF EXISTS nobody PURGE");
    assert!(step(first).and(step(first)).is_some());
    let jobs = ["ann", "carla", "dieter"].map(|name| {
        database.ok("root", &WRITE.replace("ann", name));
        let job = start(&database, &format!("DROP USER {name} PURGE"));
        assert_eq!(steps(job), 2, "it removes the rows and then waits");
        job
    });
    assert!(!holds(&database, "xyzzy") && holds(&database, "kept"));
    let pass = 1 + steps(first);
    assert_eq!(jobs.map(steps), [pass, 1, 1]);
    assert!(
        jobs.iter()
            .all(|id| database.job(*id).unwrap().state == JobState::Done)
    );
    assert!(database.under(&Kind::Schedule.prefix()).is_empty());
}

#[test]
fn a_purge_is_refused_for_root_for_several_users_and_in_a_transaction() {
    let database = Database::with(&SCHEMA);
    database.ok("root", "CREATE USER root WITH PASSWORD 'password'");
    for (statement, part) in [
        ("DROP USER root PURGE", "root"),
        ("DROP USER ann, bob PURGE", "one user"),
        ("BEGIN; DROP USER ann PURGE; COMMIT", "transaction"),
    ] {
        let error = database.refused("root", statement);
        assert!(error.message.contains(part), "{error}");
    }
}
