//! Tests `system.deliveries` and `system.pending_messages`, with the real planner and apply.

use std::sync::Arc;

use prost::Message;
use sql::{Answer, Failure, Param, Session, StepInput};
use storage::check::under;
use storage::keys::Kind;
use storage::keys::history::HistoryKeys;
use storage::{Batch, Pair, Snapshot};
use types::ErrorCode;
use types::command::{Claim, CommandKind, Envelope, Position};
use types::history::Delivery;
use types::outcome::CommandResult;
use types::schema::Role;
use types::value::Value;

use crate::requests::counters::Metrics;
use crate::sql::counted::counted;
use crate::state::check::tests::rich::Database;

const TABLES: [&str; 2] = ["system.deliveries", "system.pending_messages"];
const ORDERED: &str =
    "ordered_by_key = true, dead_letter = 'dead', max_deliveries = 2, backoff_ms = 0";
const UNORDERED: &str = "backoff_ms = 0";
const IDS: &str = "SELECT delivery_id FROM system.deliveries ORDER BY 1";

/// A topic with the messages of a USER table, and its group `g`.
struct Chat {
    database: Database,
    partitions: u32,
    /// Number of rows in the table.
    rows: u64,
}

impl Chat {
    fn new(partitions: u32, options: &str) -> Chat {
        let mut database = Database::empty();
        database.run(&format!(
            "CREATE NAMESPACE demo;
             CREATE USER TABLE asked (id INT PRIMARY KEY, chat TEXT);
             CREATE TOPIC events PARTITIONS {partitions};
             CREATE TOPIC dead;
             ALTER TOPIC events ADD SOURCE asked ON INSERT KEY (chat);
             CREATE CONSUMER GROUP 'g' ON events WITH ({options})"
        ));
        Chat {
            database,
            partitions,
            rows: 0,
        }
    }

    fn run(&mut self, sql: &str) {
        self.database.run(sql);
    }

    fn alter(&mut self, options: &str) {
        self.run(&format!(
            "ALTER CONSUMER GROUP 'g' ON events WITH ({options})"
        ));
    }

    fn pass_seconds(&mut self, seconds: u32) {
        self.database.elapsed_ms += seconds * 1_000;
    }

    /// Appends messages of a user. `key` is an expression, which can use the row's number `n`.
    fn ask(&mut self, user: &str, key: &str, count: u64) {
        let (first, last) = (self.rows + 1, self.rows + count);
        self.rows = last;
        self.run(&format!(
            "EXECUTE AS USER '{user}' (
                INSERT INTO asked SELECT n, {key} FROM generate_series({first}, {last}) n)"
        ));
    }

    /// Leases messages for 30 s. Returns the words with which statements name the last lease.
    fn lease_in(&mut self, group: &str, mut count: u64) -> String {
        let mut words = String::new();
        while count > 0 {
            let claim = CommandKind::Claim(Claim {
                topic_id: 1,
                group: group.to_owned(),
                partitions: self.partitions,
                start: Some(Position::Earliest(true).into()),
                consumer_id: "w".to_owned(),
                limit: u32::try_from(count.min(100)).unwrap(),
                lease_ms: 30_000,
                ..Claim::default()
            });
            let results = self.database.apply(Envelope {
                commands: vec![claim.into()],
                ..Envelope::default()
            });
            let [CommandResult::Granted(grant)] = &results[..] else {
                panic!("{results:?}")
            };
            count -= grant.ranges.iter().map(|of| of.end - of.start).sum::<u64>();
            words = format!("events GROUP '{group}' LEASE '{}'", grant.lease_id);
        }
        words
    }

    fn lease(&mut self) -> String {
        self.lease_in("g", 1)
    }

    /// Leases a message, and runs statements in which `{M}` stands for it.
    fn attempt(&mut self, sql: &str) {
        let message = self.lease();
        self.run(&sql.replace("{M}", &message));
    }

    /// Returns the rows of a statement as texts. NULL is `-`, and times begin with their minutes.
    fn answer(
        &self,
        state: Arc<dyn Snapshot>,
        role: Role,
        sql: &str,
        params: &[Value],
    ) -> Result<Vec<String>, Failure> {
        let session = Session {
            namespace: Some("demo"),
            ..Session::new("caller", role, self.database.now())
        };
        let (planner, params) = (&self.database.planner, Param::all(params));
        let statements = sql::parse(sql)?;
        let statement = &statements[0];
        let runtime = tokio::runtime::Builder::new_current_thread().build();
        let runtime = runtime.unwrap();
        let answer = if statement.is_read() {
            runtime.block_on(planner.read(state, statement, &session, &params))?
        } else {
            let plan = planner.plan(state, statement, &session, &params, false);
            runtime.block_on(plan)?.answer
        };
        let Answer::Rows(rows) = answer else {
            return Ok(Vec::new());
        };
        let cell = |value: &Value| match value {
            Value::Null => "-".to_owned(),
            value => types::cell::to_text(value).replace("2026-04-18T12:", ""),
        };
        let line = |row: &Vec<Value>| row.iter().map(cell).collect::<Vec<_>>().join(" ");
        Ok(rows.rows.iter().map(line).collect())
    }

    fn rows(&self, sql: &str) -> Vec<String> {
        let rows = self.answer(self.database.state(), Role::Service, sql, &[]);
        rows.expect(sql)
    }

    /// Returns the number of a query's rows, and of the keys that it has read.
    fn reads(&self, sql: &str, params: &[Value]) -> (usize, u64) {
        let metrics = Arc::new(Metrics::default());
        let state = counted(self.database.state(), &metrics, None);
        let rows = self.answer(state, Role::Service, sql, params).expect(sql);
        (rows.len(), metrics.keys_read_total())
    }

    fn records(&self, kind: Kind) -> Vec<Pair> {
        let state = self.database.state();
        let pairs = under(&*state, &kind.prefix());
        pairs.map(Result::unwrap).collect()
    }

    fn assert_sound(&self) {
        let violations = crate::state::check::state(self.database.state()).unwrap();
        assert_eq!(violations, [""; 0]);
    }
}

fn text(text: &str) -> Value {
    Value::Text(text.to_owned())
}

#[test]
fn a_row_has_the_times_the_steps_and_the_dead_letter_of_its_attempt() {
    let mut chat = Chat::new(1, ORDERED);
    chat.ask("ann", "'a'", 1);
    for statements in [
        &["NACK {M} WITH (error = 'slow')"][..],
        &[
            "STEP {M} NAME 'plan' RESULT '1' NOTE 'quick'",
            "NACK {M} WITH (error = 'down')",
            "REDRIVE dead",
        ],
    ] {
        chat.pass_seconds(1);
        let message = chat.lease();
        for statement in statements {
            chat.pass_seconds(1);
            chat.run(&statement.replace("{M}", &message));
        }
    }
    chat.pass_seconds(1);
    chat.lease();
    assert_eq!(
        chat.rows("SELECT * FROM system.deliveries WHERE delivery_id <> 2 ORDER BY delivery_id"),
        [
            "demo.events g 1 ann a 0 0 1 w 00:00Z 00:01Z 00:02Z failed slow [] 0 - - - - -",
            "demo.events g 3 ann a 0 0 1 w 00:06Z 00:07Z - - - [] 0 - - - - -",
        ]
    );
    let second = "SELECT attempt, queued_at, outcome, error, steps -> 0 ->> 'name',
        steps -> 0 ->> 'state', steps -> 0 ->> 'at', steps -> 0 ->> 'note', dead_letter_topic,
        dead_letter_partition, dead_letter_offset, redriven_at
        FROM system.deliveries WHERE delivery_id = 2";
    assert_eq!(
        chat.rows(second),
        ["2 00:02Z dead_letter down plan done 00:04Z quick demo.dead 0 0 00:06Z"]
    );
    chat.assert_sound();

    let traced = Delivery {
        leased_at: Some(chat.database.now()),
        steps_omitted: 7,
        traceparent: "00-trace".to_owned(),
        ..Delivery::default()
    };
    let mut state = Batch::new(chat.database.state());
    state.put(HistoryKeys::new(1, "g").record(4), traced.encode_to_vec());
    let sql = "SELECT user_id, key, worker, steps_omitted, traceparent FROM system.deliveries
        WHERE traceparent IS NOT NULL";
    let rows = chat.answer(Arc::new(state), Role::Service, sql, &[]);
    assert_eq!(rows.unwrap(), ["- - - 7 00-trace"]);
}

#[test]
fn each_end_of_an_attempt_has_its_outcome() {
    let mut chat = Chat::new(1, ORDERED);
    chat.ask("ann", "'a'", 1);
    chat.attempt("NACK {M} WITH (count_attempt = false)");
    chat.attempt("WAIT {M} NAME 'nap' WITH (timeout_ms = 1000)");
    chat.pass_seconds(2);
    chat.lease();
    chat.pass_seconds(31);
    chat.attempt("ACK {M}");
    chat.ask("ann", "'a'", 1);
    chat.attempt("NACK {M}");
    chat.attempt("NACK {M}");
    chat.ask("ann", "'a'", 2);
    chat.attempt("CANCEL events KEY 'a' FOR USER 'ann'; ACK {M}");
    chat.alter("dead_letter = NULL");
    chat.ask("ann", "'a'", 2);
    chat.attempt("NACK {M} WITH (reject = true)");
    chat.lease();
    let sql = r#"SELECT "offset", attempt, worker, outcome FROM system.deliveries
        ORDER BY delivery_id"#;
    let expected = [
        "0 1 w released",
        "0 1 w waiting",
        "0 1 w expired",
        "0 2 w done",
        "1 1 w failed",
        "1 2 w dead_letter",
        "2 1 w cancelled",
        "1 - - cancelled",
        "3 - - cancelled",
        "4 1 w dropped",
        "5 1 w -",
    ];
    assert_eq!(chat.rows(sql), expected);
    chat.assert_sound();
}

#[test]
fn each_message_that_is_not_done_has_its_state() {
    let mut chat = Chat::new(1, ORDERED);
    for key in ["a", "a", "b", "c", "d", "e", "f"] {
        chat.ask("ann", &format!("'{key}'"), 1);
    }
    chat.ask("bob", "CAST(NULL AS TEXT)", 1);
    chat.lease();
    chat.attempt("NACK {M} DELAY 60000 WITH (error = 'busy')");
    chat.attempt("WAIT {M} NAME 'approval' WITH (signal = 'go')");
    chat.attempt("WAIT {M} NAME 'nap' WITH (timeout_ms = 5000)");
    chat.attempt("CANCEL events KEY 'e' FOR USER 'ann'");
    chat.attempt("ACK {M}");
    let expected = [
        "demo.events g 0 0 ann a running 1 - -",
        "demo.events g 0 1 ann a blocked 0 - -",
        "demo.events g 0 2 ann b delayed 1 busy 01:00Z",
        "demo.events g 0 3 ann c waiting 0 - -",
        "demo.events g 0 4 ann d waiting 0 - 00:05Z",
        "demo.events g 0 5 ann e cancelled 1 - -",
        "demo.events g 0 7 bob - ready 0 - -",
    ];
    let sql = r#"SELECT * FROM system.pending_messages ORDER BY "offset""#;
    assert_eq!(chat.rows(sql), expected);
}

#[test]
fn lookups_do_not_read_the_rows_of_others() {
    let mut chat = Chat::new(1, UNORDERED);
    chat.ask("ann", "'a'", 2);
    chat.ask("bob", "'a'", 1);
    chat.lease_in("g", 3);
    let [history, pending] = TABLES;
    let sender = [text("ann"), text("a")];
    let (numbers, texts) = ([Value::BigInt(0), Value::BigInt(1)], [text("0"), text("1")]);
    let message = r#"partition_id = $1 AND "offset" = $2"#;
    let named = "topic_id = 'demo.events' AND group_id = 'g' AND user_id = 'ann' AND key = 'a'";
    let lookups: [(&str, &str, &[Value], usize); 9] = [
        (history, "user_id = $1 AND key = $2", &sender, 2),
        (history, named, &[], 2),
        (history, "user_id = 'ann'", &[], 2),
        (history, "user_id = 'bob' AND key = 'a'", &[], 1),
        (history, message, &numbers, 1),
        (history, message, &texts, 1),
        (history, r#"partition_id = 0 AND "offset" < 2"#, &[], 2),
        (pending, message, &numbers, 1),
        (pending, r#""offset" IN (0, 2)"#, &[], 2),
    ];
    let reads = |chat: &Chat| {
        lookups.map(|(table, filter, params, count)| {
            let sql = format!("SELECT * FROM {table} d WHERE {filter}");
            let (rows, keys) = chat.reads(&sql, params);
            assert_eq!(rows, count, "{sql}");
            keys
        })
    };
    let before = reads(&chat);
    chat.ask("bob", "'b'", 600);
    chat.lease_in("g", 600);
    let after = reads(&chat);
    let is_bounded = after
        .iter()
        .zip(&before)
        .all(|(after, before)| after <= before);
    assert!(is_bounded, "{before:?} became {after:?}");
    for table in TABLES {
        let (rows, keys) = chat.reads(&format!("SELECT group_id FROM {table}"), &[]);
        assert!(
            rows == 603 && (603..700).contains(&keys),
            "{table}: {rows} rows, {keys} keys"
        );
        let (rows, keys) = chat.reads(&format!("SELECT group_id FROM {table} LIMIT 1"), &[]);
        assert!(rows == 1 && keys < 300, "{table}: {rows} rows, {keys} keys");
    }
}

#[test]
fn a_filter_finds_the_same_rows_as_a_scan() {
    let mut chat = Chat::new(2, UNORDERED);
    chat.run("CREATE CONSUMER GROUP 'h' ON events WITH (backoff_ms = 0)");
    let key = "CAST(nullif(n % 3, 0) AS TEXT)";
    chat.ask("ann", key, 270);
    chat.ask("anna", key, 6);
    chat.run("PUBLISH INTO events (key, payload) VALUES ('1', '{}')");
    chat.lease_in("g", 277);
    chat.lease_in("h", 3);
    for (filter, has_rows) in [
        ("user_id = 'ann'", true),
        (
            "user_id IN ('anna', 'anna', 'nobody') AND key IN ('1', '2')",
            true,
        ),
        ("user_id = 'anna' AND key IS NULL", true),
        ("user_id = 'anna' AND key = ''", false),
        ("user_id = 'anna' OR key = '1'", true),
        ("user_id IS NULL OR user_id = 'anna'", true),
        ("user_id = ''", false),
        ("user_id = NULL", false),
        (
            "group_id = 'h' AND topic_id IN ('demo.events', 'other')",
            true,
        ),
        ("topic_id = 'demo.dead'", false),
        ("partition_id >= 0", true),
        ("partition_id IN (-1, 2)", false),
        (
            r#"partition_id < 2 AND "offset" IN (-1, 0, 3, 5, 5, 999)"#,
            true,
        ),
        (r#""offset" > 1 AND "offset" <= 2"#, true),
        (r#""offset" BETWEEN -5 AND 0"#, true),
        (r#""offset" > 9223372036854775807 OR "offset" < 0"#, false),
        (r#"user_id = 'ann' AND "offset" = 1"#, true),
    ] {
        for table in TABLES {
            let rows = |from: &str| {
                let columns = r#"group_id, partition_id, "offset", user_id, key"#;
                let mut rows = chat.rows(&format!("SELECT {columns} FROM {from} WHERE {filter}"));
                rows.sort();
                rows
            };
            // No filter gets past a LIMIT.
            let scanned = rows(&format!("(SELECT * FROM {table} LIMIT 100000) t"));
            assert_eq!(rows(table), scanned, "{table}: {filter}");
            assert_eq!(!scanned.is_empty(), has_rows, "{table}: {filter}");
        }
    }
}

#[test]
fn the_role_user_is_refused_on_every_path() {
    for table in TABLES {
        let mut chat = Chat::new(1, UNORDERED);
        chat.ask("caller", "'a'", 1);
        chat.lease();
        chat.run(&format!("CREATE VIEW seen AS SELECT user_id FROM {table}"));
        let answer = |role: Role, sql: &str| chat.answer(chat.database.state(), role, sql, &[]);
        for query in [
            format!("SELECT user_id FROM {table}"),
            format!("SELECT (SELECT max(user_id) FROM {table})"),
            "SELECT * FROM seen".to_owned(),
        ] {
            assert_eq!(chat.rows(&query), ["caller"]);
            let acting = format!("EXECUTE AS USER 'ann' ({query})");
            for (role, sql) in [(Role::User, &query), (Role::Service, &acting)] {
                let Err(Failure::Refused(error)) = answer(role, sql) else {
                    panic!("{sql} was not refused")
                };
                assert_eq!(error.code, ErrorCode::PermissionDenied, "{sql}: {error}");
            }
        }
        let policy = format!("CREATE POLICY p ON asked USING (chat IN (SELECT key FROM {table}))");
        assert!(answer(Role::Dba, &policy).is_err());
        let listed = format!(
            "SELECT table_name FROM information_schema.tables
             WHERE table_schema || '.' || table_name IN ('{table}', 'demo.seen')"
        );
        assert_eq!(answer(Role::Service, &listed).unwrap().len(), 2);
        assert_eq!(answer(Role::User, &listed).unwrap().len(), 0);
    }
}

#[test]
fn the_options_limit_the_age_and_the_size_or_turn_the_history_off() {
    let mut chat = Chat::new(1, "history_seconds = 10");
    let stored = |chat: &Chat| chat.records(Kind::Delivery).len() / 3;
    chat.ask("ann", "'a'", 23);
    chat.attempt("ACK {M}");
    chat.pass_seconds(10);
    assert_eq!(chat.rows(IDS), ["1"]);
    chat.pass_seconds(1);
    assert_eq!((chat.rows(IDS).len(), stored(&chat)), (0, 1));
    let lease = chat.lease_in("g", 20);
    chat.run(&format!("ACK {lease}"));
    assert_eq!((chat.rows(IDS).len(), stored(&chat)), (20, 20));

    chat.alter("history_max_bytes = 500");
    let kept = chat.rows(IDS);
    assert!(kept.len() < 10 && kept.len() == stored(&chat), "{kept:?}");
    assert_eq!(kept.last().unwrap(), "21");
    chat.alter("history_seconds = 0");
    assert_eq!(stored(&chat), 0);
    chat.attempt("ACK {M}");
    assert_eq!(stored(&chat), 0);
    let options = "SELECT options::jsonb ->> 'history_seconds',
        options::jsonb ->> 'history_max_bytes' FROM system.consumer_groups";
    assert_eq!(chat.rows(options), ["0 500"]);

    chat.alter("history_seconds = NULL, history_max_bytes = NULL");
    assert_eq!(chat.rows(options), ["- -"]);
    chat.attempt("ACK {M}");
    assert_eq!(chat.rows(IDS), ["22"]);
    chat.assert_sound();
}

#[test]
fn the_options_have_ranges() {
    let alter = |option: &str| format!("ALTER CONSUMER GROUP 'g' ON events WITH ({option})");
    for option in ["history_seconds = 31622401", "history_max_bytes = 0"] {
        assert!(sql::parse(&alter(option)).is_err(), "{option}");
    }
}

#[test]
fn a_purge_leaves_no_key_error_or_step_of_its_user() {
    let mut chat = Chat::new(1, ORDERED);
    chat.ask("bob", "'b'", 1);
    chat.attempt("ACK {M}");
    chat.ask("ann", "'secret key'", 1);
    chat.attempt(
        "STEP {M} NAME 'secret step' RESULT '1' NOTE 'secret note';
         NACK {M} WITH (error = 'secret error')",
    );
    chat.lease();
    let kinds_with_secrets = |chat: &Chat| {
        let is_secret = |bytes: &[u8]| bytes.windows(6).any(|part| part == b"secret");
        let mut kinds = Kind::ALL.to_vec();
        kinds.retain(|kind| {
            let records = chat.records(*kind);
            records
                .iter()
                .any(|(key, value)| is_secret(key) || is_secret(value))
        });
        kinds
    };
    assert!(kinds_with_secrets(&chat).contains(&Kind::Delivery));

    chat.run("DROP USER ann PURGE");
    let database = &mut chat.database;
    let jobs = database
        .planner
        .engine()
        .catalog()
        .all_jobs(&*database.state());
    let job = jobs.unwrap()[0].record.id;
    loop {
        let input = StepInput {
            index: database.index,
            now: database.now(),
            ..StepInput::default()
        };
        let Some(step) = database
            .planner
            .job_step(&database.state(), job, input)
            .unwrap()
        else {
            break;
        };
        database.apply(Envelope {
            expectations: step.plan.expectations,
            commands: step.plan.commands,
            ..Envelope::default()
        });
    }
    assert_eq!(kinds_with_secrets(&chat), Vec::<Kind>::new());
    assert_eq!(chat.rows("SELECT user_id FROM system.deliveries"), ["bob"]);
    chat.assert_sound();
}

#[test]
fn the_history_outlives_its_messages_and_ends_with_its_group() {
    for statement in ["DROP CONSUMER GROUP 'g' ON events", "DROP TOPIC events"] {
        let mut chat = Chat::new(1, UNORDERED);
        chat.ask("ann", "'a'", 1);
        chat.attempt("ACK {M}; RESET CONSUMER GROUP 'g' ON events TO EARLIEST");
        chat.attempt("CLEAR TOPIC events");
        let outcomes = "SELECT outcome FROM system.deliveries ORDER BY delivery_id";
        assert_eq!(chat.rows(outcomes), ["done", "released"]);
        chat.run(statement);
        assert_eq!(chat.records(Kind::Delivery).len(), 0, "{statement}");
        chat.assert_sound();
    }
}
