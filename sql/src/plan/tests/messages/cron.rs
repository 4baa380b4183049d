//! Tests CREATE, ALTER and DROP SCHEDULE, their messages, and `system.schedules`.

use storage::Engine;
use storage::keys::Kind;
use types::ErrorCode;
use types::command::CommandKind;

use crate::limits::{SCHEDULE_PAYLOAD_MAX_BYTES, SCHEDULES_MAX};
use crate::plan::Plan;
use crate::plan::tests::fixture::{Database, NOW, assert_error, text};

const EACH_SECOND: &str = "CREATE SCHEDULE s ON e CRON '* * * * * *' PAYLOAD 'a'";

fn database(statements: &str) -> Database {
    let schema = "CREATE NAMESPACE demo; CREATE TOPIC e; CREATE TOPIC other";
    Database::with(&[schema, statements])
}

/// Plans the next messages at a time, in seconds.
fn plan_firing(database: &Database, seconds: i64) -> Option<Plan> {
    let (state, now) = (database.storage.snapshot(), NOW + seconds * 1_000_000);
    let firing = database.planner.fire_schedules(&state, now).unwrap();
    firing.map(|firing| firing.plan)
}

/// Sends all messages that are due at a time. Returns their payloads, one after the other.
fn fire(database: &Database, seconds: i64) -> String {
    while let Some(plan) = plan_firing(database, seconds) {
        database.apply(&plan.expectations, &plan.commands).unwrap();
    }
    let published = database.others().into_iter().flat_map(|kind| match kind {
        CommandKind::Publish(publish) => publish.messages,
        _ => Vec::new(),
    });
    String::from_utf8(published.flat_map(|message| message.body).collect()).unwrap()
}

#[test]
fn each_cron_time_has_one_message_except_after_an_outage() {
    let database = database(EACH_SECOND);
    assert_eq!(fire(&database, 0), "");
    let of_old_leader = plan_firing(&database, 1).unwrap();
    assert_eq!(fire(&database, 1), "a");
    let repeated = database.apply(&of_old_leader.expectations, &of_old_leader.commands);
    assert!(repeated.is_err());
    assert_eq!(fire(&database, 4), "aaa");
    assert_eq!(fire(&database, 65), "a");
    assert_eq!(fire(&database, 66), "a");
}

#[test]
fn a_schedule_that_fires_fails_no_transaction() {
    for (change, later) in [
        ("ALTER SCHEDULE s PAYLOAD 'b'", "bb"),
        // Its first time, 2, has a message when it commits.
        ("ALTER SCHEDULE s CRON '*/2 * * * * *' PAYLOAD 'b'", "b"),
        ("DROP SCHEDULE s", ""),
        ("DROP TOPIC e", ""),
        ("DROP NAMESPACE demo CASCADE", ""),
    ] {
        let database = database(EACH_SECOND);
        let (expectations, commands) = database.plan_serializable("root", change);
        assert_eq!(fire(&database, 3), "aaa");
        let outdated = plan_firing(&database, 4).unwrap();
        database.apply(&expectations, &commands).expect(change);
        let applied = database.apply(&outdated.expectations, &outdated.commands);
        assert!(applied.is_err(), "{change}");
        assert_eq!(fire(&database, 5), later, "{change}");
        for kind in [Kind::Cron, Kind::CronTime] {
            assert_eq!(database.under(&kind.prefix()).is_empty(), later.is_empty());
        }
    }
}

#[test]
fn a_schedule_needs_its_topic_only_if_its_name_is_ambiguous() {
    let database = database(EACH_SECOND);
    let elsewhere = "CREATE NAMESPACE more; CREATE TOPIC more.e;
        CREATE SCHEDULE more.s ON more.e PAYLOAD '' CRON '@daily'";
    database.ok("root", elsewhere);
    let alter = "ALTER SCHEDULE s TIME ZONE $1 KEY $2";
    let params = [text("europe/berlin"), text("k")];
    database.run_with("root", alter, &params).unwrap();
    let all = "SELECT topic_id, time_zone, key IS NULL FROM system.schedules ORDER BY 1";
    let expected = ["demo.e|Europe/Berlin|false", "more.e|UTC|true"];
    assert_eq!(database.texts("root", all), expected);

    database.ok("root", &EACH_SECOND.replace("ON e", "ON other"));
    let error = database.refused("root", "DROP SCHEDULE IF EXISTS s");
    assert_error(&error, ErrorCode::SqlExecutionError, "add ON");
    let drops = "DROP SCHEDULE s ON e; DROP SCHEDULE s; DROP SCHEDULE IF EXISTS s;
        DROP SCHEDULE IF EXISTS s ON missing";
    database.ok("root", drops);
    assert_eq!(database.texts("root", all), expected[1..]);
    database.ok("root", "DROP SCHEDULE more.s");
}

#[test]
fn invalid_schedules_are_refused() {
    use ErrorCode::*;
    let database = database(EACH_SECOND);
    let payload = "x".repeat(SCHEDULE_PAYLOAD_MAX_BYTES + 1);
    let large = format!("ALTER SCHEDULE s PAYLOAD '{payload}'");
    let misplaced = EACH_SECOND.replace("s ON", "more.t ON");
    for (sql, code, part) in [
        (EACH_SECOND, SqlExecutionError, "already exists"),
        (
            "CREATE SCHEDULE t ON e CRON '@daily'",
            InvalidSql,
            "PAYLOAD",
        ),
        ("ALTER SCHEDULE s", InvalidSql, "CRON"),
        ("ALTER SCHEDULE t KEY ''", TableNotFound, "does not exist"),
        (
            "ALTER SCHEDULE s CRON '0 0 30 2 *'",
            InvalidInput,
            "no date",
        ),
        ("ALTER SCHEDULE s TIME ZONE 'x'", InvalidInput, "time zone"),
        (large.as_str(), ValueTooLarge, "payload"),
        (misplaced.as_str(), InvalidInput, "namespace"),
    ] {
        assert_error(&database.refused("root", sql), code, part);
    }
    let create = |n: usize| format!("CREATE SCHEDULE s{n} ON e CRON '@daily' PAYLOAD ''");
    for n in 1..SCHEDULES_MAX {
        let plan = database.plan("root", &create(n)).unwrap();
        database.apply(&plan.expectations, &plan.commands).unwrap();
    }
    assert_error(
        &database.refused("root", &create(0)),
        InvalidInput,
        "at most",
    );
}

#[test]
fn system_schedules_lists_the_messages_that_will_be_sent() {
    let database = database(
        "CREATE TABLE t (id INT, part TEXT, due TIMESTAMPTZ, PRIMARY KEY (id, part));
        ALTER TOPIC e ADD SOURCE t ON INSERT DELIVER AT (due);
        INSERT INTO t SELECT n, 'a,b', now() + interval '1 day'
            FROM generate_series(1, 600) AS g (n)",
    );
    database.ok("root", EACH_SECOND);
    let kinds = "SELECT kind, count(*) FROM system.schedules GROUP BY 1 ORDER BY 1";
    assert_eq!(database.texts("root", kinds), ["message|600", "schedule|1"]);
    let one = "SELECT table_id, row_key FROM system.schedules
        WHERE kind = 'message' AND topic_id = 'demo.e' AND row_key LIKE '7,%' AND next_at > now()";
    assert_eq!(database.texts("root", one), [r"demo.t|7,a\,b"]);
    database.ok("root", "TRUNCATE t");
    assert_eq!(database.texts("root", kinds), ["schedule|1"]);
}
