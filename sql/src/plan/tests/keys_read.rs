//! The queries of a chat read about as many keys as PostgreSQL reads rows, and return the same rows
//! as without keys.

use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use sql_catalog::answer::Answer;
use sql_syntax::statement::Isolation;
use storage::{Direction, Engine, KeyRange, Read, Scan, Snapshot};
use types::value::Value;

use super::fixture::Database;
use crate::plan::Transaction;

const SCRIPT: &str = include_str!("keys_read.sql");
const SIZES: [usize; 2] = [2_000, 20_000];

struct Counted(Arc<dyn Snapshot>, Arc<AtomicUsize>);

impl Read for Counted {
    fn lookup(&self, key: &[u8]) -> storage::Result<Option<Cow<'_, [u8]>>> {
        self.1.fetch_add(1, Ordering::Relaxed);
        self.0.lookup(key)
    }

    fn scan<'a>(&'a self, range: &KeyRange, direction: Direction) -> Scan<'a> {
        Box::new(self.0.scan(range, direction).inspect(|_| {
            self.1.fetch_add(1, Ordering::Relaxed);
        }))
    }
}

/// Runs a statement without applying it. Returns its rows, and the number of keys that it has read.
fn run(
    database: &Database,
    who: &str,
    sql: &str,
    in_transaction: bool,
) -> (Vec<Vec<Value>>, usize) {
    let keys = Arc::new(AtomicUsize::new(0));
    let mut state: Arc<dyn Snapshot> =
        Arc::new(Counted(database.storage.snapshot(), Arc::clone(&keys)));
    if in_transaction {
        state = Transaction::recording(state, Isolation::Serializable).state();
    }
    let statement = sql_syntax::parse(sql).expect(sql).remove(0);
    let plan = database.plan_on(state, who, &statement, &[], in_transaction);
    let rows = rows_of(plan.expect(sql).answer);
    (rows, keys.load(Ordering::Relaxed))
}

fn rows_of(answer: Answer) -> Vec<Vec<Value>> {
    match answer {
        Answer::Rows(rows) => rows.rows,
        Answer::Done { returning, .. } => returning.expect("has RETURNING").rows,
    }
}

fn filled(line: &str, size: usize) -> String {
    let keys = Vec::from_iter((1..=1_001).map(|key| key.to_string()));
    let line = line.replace("{keys}", &format!("{{{}}}", keys.join(",")));
    line.replace("{n}", &size.to_string())
}

/// Returns the chat with this number of messages, in tables of this kind.
fn chat(size: usize, kind: &str, has_keys: bool) -> Database {
    let database = Database::with(&["CREATE NAMESPACE demo"]);
    for line in SCRIPT.lines() {
        let mut sql = filled(line, size).replace("{kind}", kind);
        if !has_keys {
            for key in [", PRIMARY KEY (who, room)", " PRIMARY KEY", " UNIQUE"] {
                sql = sql.replace(key, "");
            }
        }
        let is_wanted = has_keys || !sql.starts_with("CREATE INDEX");
        if is_wanted && (sql.starts_with("CREATE") || sql.starts_with("INSERT")) {
            database.ok("root", &sql);
        }
    }
    database
}

/// Checks the keys that the queries read for a user, and their rows if there is a `plain` database.
fn check(
    database: &Database,
    size: usize,
    who: &str,
    in_transaction: bool,
    plain: Option<&Database>,
) {
    let (mut failures, mut count) = (Vec::new(), 0);
    for line in SCRIPT
        .lines()
        .filter(|line| line.starts_with(char::is_numeric))
    {
        let parts: Vec<&str> = line.splitn(3, ' ').collect();
        let rows: usize = parts[usize::from(size == SIZES[1])].parse().unwrap();
        let query = parts[2].trim_start_matches("* ");
        let sql = filled(query, size);
        let (found, keys) = run(database, who, &sql, in_transaction);
        println!("{keys} keys for {rows} rows: {query}");
        if keys > 5 * rows + 50 && (who == "root" || query == parts[2]) {
            failures.push(format!("{keys} keys for {rows} rows: {query}"));
        }
        if plain.is_some_and(|plain| run(plain, "root", &sql, false).0 != found) {
            failures.push(format!("wrong rows {found:?}: {query}"));
        }
        count += 1;
    }
    assert!(count >= 25, "{count}");
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// Binds the user ann by a policy that admits all messages.
fn add_policy(database: &Database) {
    database.ok(
        "root",
        "CREATE USER ann WITH PASSWORD 'password' ROLE 'user';
         GRANT SELECT ON users, rooms, members TO ann; GRANT ALL ON messages TO ann;
         ALTER TABLE messages ENABLE ROW LEVEL SECURITY;
         CREATE POLICY open ON messages USING (body <> 'secret')",
    );
}

#[test]
fn queries_of_a_small_chat_read_few_keys() {
    let size = SIZES[0];
    let (database, plain) = (chat(size, "SHARED", true), chat(size, "SHARED", false));
    check(&database, size, "root", false, Some(&plain));
    add_policy(&database);
    check(&database, size, "ann", false, Some(&plain));
}

#[test]
fn queries_of_a_large_chat_read_few_keys() {
    let database = chat(SIZES[1], "SHARED", true);
    check(&database, SIZES[1], "root", false, None);
    add_policy(&database);
    check(&database, SIZES[1], "ann", false, None);
}

#[test]
fn queries_of_user_tables_in_a_transaction_read_few_keys() {
    let size = SIZES[0];
    let (database, plain) = (chat(size, "USER", true), chat(size, "SHARED", false));
    check(&database, size, "root", true, Some(&plain));
}

#[test]
fn exists_stops_at_its_first_row_under_a_policy_of_members() {
    let database = chat(SIZES[0], "SHARED", true);
    add_policy(&database);
    database.ok(
        "root",
        "DROP POLICY open ON messages;
         CREATE POLICY own ON messages USING (room IN (SELECT room FROM members WHERE who < 10))",
    );
    let sql = "SELECT id FROM rooms r WHERE EXISTS (SELECT FROM messages m WHERE m.room = r.id)";
    let (rows, keys) = run(&database, "ann", sql, false);
    assert!(rows.len() == 38 && keys <= 560, "{keys} keys for {rows:?}");
}

#[test]
fn outer_rows_do_not_each_read_the_hidden_rows() {
    let database = chat(SIZES[0], "SHARED", true);
    add_policy(&database);
    database.ok("root", "ALTER POLICY open ON messages USING (body = '')");
    for condition in ["m.body = u.name", "m.tenant = u.id % 2", "m.id > u.id"] {
        let sql = format!("SELECT u.id FROM users u LEFT JOIN messages m ON {condition}");
        let (rows, keys) = run(&database, "ann", &format!("{sql} WHERE u.id <= 99"), false);
        assert!(rows.len() >= 99 && keys <= 15 * SIZES[0], "{keys}: {sql}");
    }
}

#[test]
fn a_transaction_reads_only_the_groups_that_it_needs() {
    let database = chat(SIZES[0], "SHARED", true);
    let groups = "(SELECT id, max(at) FROM messages GROUP BY id) g";
    for sql in [
        format!("SELECT * FROM {groups} WHERE id = 1500"),
        format!("SELECT g.* FROM users u LEFT JOIN {groups} ON g.id = u.id WHERE u.id = 5"),
        format!("SELECT g.* FROM users u JOIN {groups} ON g.id = u.id WHERE u.id = 5"),
    ] {
        let (rows, keys) = run(&database, "root", &sql, true);
        assert!(rows.len() == 1 && keys <= 50, "{keys} keys: {sql}");
    }
}

#[test]
fn queries_of_one_name_read_no_other_accounts() {
    let database = Database::with(&["CREATE NAMESPACE demo", "CREATE USER TABLE t (id INT)"]);
    for user in 0..100 {
        let create = format!("CREATE USER u{user} WITH PASSWORD 'password' ROLE 'user'");
        database.ok("root", &create);
        database.ok(&format!("u{user}"), "INSERT INTO t VALUES (1)");
    }
    for sql in [
        "SELECT typname FROM pg_type WHERE oid = 23",
        "SELECT role FROM system.users WHERE user_id = 'u5'",
        "SELECT table_name FROM system.row_owners WHERE user_id = 'u5'",
    ] {
        let (rows, keys) = run(&database, "root", sql, false);
        assert!(
            rows.len() == 1 && keys <= 50,
            "{keys} keys for {rows:?}: {sql}"
        );
    }
}

#[test]
fn a_condition_with_ulid_at_reads_a_range_of_keys() {
    let database = Database::with(&[
        "CREATE NAMESPACE demo",
        "CREATE USER TABLE t (id TEXT PRIMARY KEY)",
        "INSERT INTO t SELECT ulid_at(to_timestamp(i)) FROM generate_series(0, 499) i",
    ]);
    let (time, text) = (Value::DateTime(5_000_000), "1970-01-01 00:00:05Z");
    for (sql, param) in [
        ("SELECT id FROM t WHERE id < ulid_at($1)", time.clone()),
        (
            "SELECT id FROM t WHERE id < ulid_at($1)",
            Value::Text(text.into()),
        ),
        (
            "DELETE FROM t WHERE id < ulid_at($1) RETURNING id",
            time.clone(),
        ),
        (
            "DELETE FROM t WHERE id < ulid_at(now() - (now() - $1)) RETURNING id",
            time,
        ),
    ] {
        let keys = Arc::new(AtomicUsize::new(0));
        let state = Arc::new(Counted(database.storage.snapshot(), Arc::clone(&keys)));
        let statement = sql_syntax::parse(sql).expect(sql).remove(0);
        let plan = database.plan_on(state, "root", &statement, &[param.into()], false);
        let (rows, keys) = (
            rows_of(plan.expect(sql).answer),
            keys.load(Ordering::Relaxed),
        );
        assert!(
            rows.len() == 5 && keys <= 50,
            "{keys} keys for {rows:?}: {sql}"
        );
    }
}
