//! The direct executor returns what DataFusion does, for any user, time zone and value, and
//! between changes of the definitions and rights that its kept plans depend on.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};
use sql_catalog::answer::Rows;
use sql_catalog::session::{Param, Session};
use sql_catalog::user_types::UserTypes;
use sql_catalog::work;
use sql_functions::settings::DIRECT_EXECUTOR;
use sql_functions::time_zone::TimeZone;
use sql_functions::values::cast::cast;
use storage::{Engine, Snapshot};
use types::limits::STATEMENT_INLINE_STEPS;
use types::value::{DataType, Value};

use super::fixture::{Database, block_on, rows_of, text};

const SCRIPT: &str = include_str!("executors.sql");
const OWN_WRITES: &str = "DELETE FROM messages WHERE id % 5 = 0;
    UPDATE messages SET room = 1 WHERE id > 54; INSERT INTO members VALUES (1, 0, 3, 'ann')";

/// The kinds of values, each with its type and its texts.
const VALUES: [(&str, DataType, &[&str]); 10] = [
    (
        "int",
        DataType::BigInt,
        &["1", "2", "3", "0", "5", "7", "-1", "5000000000"],
    ),
    ("rows", DataType::BigInt, &["2", "3", "1", "0", "20"]),
    ("ints", DataType::Text, &["{1,2}", "{}", "{3,NULL,3}"]),
    (
        "text",
        DataType::Text,
        &["text 2", "text 1", "", "text _", "Name 1"],
    ),
    ("name", DataType::Text, &["NAME 1", "name 2"]),
    ("mark", DataType::Text, &["m1", "m0 "]),
    ("mood", DataType::Text, &["ok", "sad", "fine"]),
    (
        "uuid",
        DataType::Uuid,
        &["ABCDEF00-0000-4000-8000-000000000002"],
    ),
    ("date", DataType::Date, &["2024-03-31", "infinity"]),
    (
        "time",
        DataType::DateTime,
        &["2024-03-31 02:30", "2024-03-31 22:00+09"],
    ),
];

fn section(name: &str) -> Vec<&'static str> {
    let lines = SCRIPT.lines().skip_while(|line| *line != name).skip(1);
    lines.take_while(|line| !line.is_empty()).collect()
}

/// Returns a query and its parameters. Without `random`, all values are parameters with the first
/// value of their kind.
fn filled(template: &str, mut random: Option<&mut StdRng>) -> (String, Vec<Param>) {
    let (mut sql, mut params) = (template.trim_end_matches(';').to_owned(), Vec::new());
    let has_literals = random.as_mut().is_some_and(|of| of.random_ratio(1, 4));
    for (kind, data_type, texts) in VALUES {
        let name = format!("{{{kind}}}");
        while sql.contains(&name) {
            let chosen = random.as_mut().and_then(|of| texts.choose(of));
            let chosen = *chosen.unwrap_or(&texts[0]);
            let value = match random.as_mut().map_or(2, |of| of.random_range(0..12)) {
                0 => Value::Null,
                1 => text(chosen),
                _ => cast(text(chosen), data_type).unwrap(),
            };
            let written = match (has_literals, data_type) {
                (true, DataType::BigInt) => format!("({chosen})").replace("(1)", "1"),
                (true, _) => format!("'{chosen}'"),
                (false, _) => {
                    params.push(Param::from(value));
                    format!("${}", params.len())
                }
            };
            sql = sql.replacen(&name, &written, 1);
        }
    }
    (sql, params)
}

struct Guard {
    database: Database,
    random: StdRng,
    /// The templates that the direct executor has answered with rows.
    answered: BTreeSet<&'static str>,
}

impl Guard {
    fn new(seed: u64) -> Guard {
        let setup = [&["CREATE NAMESPACE demo"], &section("setup")[..]].concat();
        Guard {
            database: Database::with(&setup),
            random: StdRng::seed_from_u64(seed),
            answered: BTreeSet::new(),
        }
    }

    /// Runs a query for a user, who looks for tables in `first` before `demo`.
    fn run(
        &self,
        (who, state): (&str, &Arc<dyn Snapshot>),
        (sql, params): &(String, Vec<Param>),
        is_direct: bool,
    ) -> Option<Rows> {
        let (planner, path) = (&self.database.planner, ["demo".to_owned()]);
        let types = UserTypes::new(state, planner.engine().catalog());
        let off = Arc::new(BTreeMap::from([(DIRECT_EXECUTOR.into(), "off".into())]));
        let session = Session {
            namespace: Some("first"),
            search_path: &path,
            types: Some(&types),
            settings: (!is_direct).then_some(&off),
            ..self.database.session(who, None)
        };
        if is_direct {
            let query = sql_syntax::parse::query(sql).expect(sql);
            return planner
                .engine()
                .direct(state, &query, &session, params)
                .expect(sql);
        }
        let statement = sql_syntax::parse(sql).expect(sql).remove(0);
        let answer = block_on(planner.read(Arc::clone(state), &statement, &session, params));
        Some(rows_of(answer.unwrap_or_else(|error| {
            panic!("{sql} {params:?} as {who}: {error:?}")
        })))
    }

    fn compare(
        &mut self,
        template: &'static str,
        who: &str,
        state: &Arc<dyn Snapshot>,
        is_random: bool,
    ) {
        let query = filled(template, is_random.then_some(&mut self.random));
        let Some(found) = self.run((who, state), &query, true) else {
            return;
        };
        if !found.rows.is_empty() {
            self.answered.insert(template);
        }
        let shown = |rows: Rows| {
            let mut texts = Vec::from_iter(rows.rows.iter().map(|row| format!("{row:?}")));
            if !template.ends_with(';') {
                texts.sort();
            }
            (rows.columns, texts)
        };
        let planned = self.run((who, state), &query, false).map(shown);
        assert_eq!(Some(shown(found)), planned, "{query:?} as {who}");
    }

    /// Runs a query with random values, in a random session.
    fn vary(&mut self, template: &'static str) {
        let who = *["root", "ann", "bob"].choose(&mut self.random).unwrap();
        let zone = ["UTC", "Europe/Berlin", "Asia/Tokyo"].choose(&mut self.random);
        let _zone = TimeZone::parse(zone.unwrap()).unwrap().enter();
        self.database.set_time(self.random.random_range(0..200_000));
        let state = match self.random.random_ratio(1, 4) {
            true => self.database.state_after("root", OWN_WRITES),
            false => self.database.storage.snapshot(),
        };
        self.compare(template, who, &state, true);
    }

    /// Makes each change, and runs up to `most` affected queries whose plans are kept.
    fn change(&mut self, most: usize) {
        for line in section("changes") {
            let [word, change, undo] = line.split(" | ").collect::<Vec<_>>()[..] else {
                panic!("{line}");
            };
            let mut affected = section("queries");
            affected.retain(|query| query.contains(word));
            affected.shuffle(&mut self.random);
            affected.truncate(most);
            let before = self.database.storage.snapshot();
            for query in &affected {
                self.run(("ann", &before), &filled(query, None), true);
            }
            self.database.ok("root", change);
            let after = self.database.storage.snapshot();
            for query in affected {
                self.compare(query, "ann", &after, false);
                self.vary(query);
            }
            self.database.ok("root", undo);
        }
    }

    /// Runs each query with its first values, and `rounds` times with others.
    fn query(&mut self, rounds: usize) {
        let state = self.database.storage.snapshot();
        let mut queries = section("queries");
        for query in &queries {
            self.compare(query, "ann", &state, false);
            (0..rounds).for_each(|_| self.vary(query));
        }
        queries.retain(|query| !self.answered.contains(query));
        assert!(queries.is_empty(), "never answered: {queries:#?}");
    }
}

#[test]
fn both_executors_return_the_same_rows() {
    Guard::new(0).query(1);
}

#[test]
fn no_kept_plan_outlives_a_change() {
    Guard::new(0).change(2);
}

#[test]
#[ignore = "the full tier runs this"]
fn both_executors_agree_for_further_seeds() {
    let seed =
        std::env::var("EXECUTORS_SEED").map_or_else(|_| rand::random(), |of| of.parse().unwrap());
    println!("EXECUTORS_SEED={seed}");
    let mut guard = Guard::new(seed);
    guard.query(25);
    guard.change(usize::MAX);
}

#[test]
fn a_kept_plan_serves_other_values_and_users_without_a_thread() {
    let guard = Guard::new(0);
    let state = guard.database.storage.snapshot();
    let page = |who, room| {
        let sql = format!("SELECT left(body, 3) FROM messages WHERE room = {room} ORDER BY id");
        guard.run((who, &state), &(sql, Vec::new()), true)
    };
    assert_eq!(page("root", 1).unwrap().rows.len(), 9);
    let again = work::briefly(STATEMENT_INLINE_STEPS, || page("ann", 6));
    assert_eq!(again.flatten().unwrap().rows.len(), 8);
}

#[test]
fn no_slot_stands_where_a_literal_would_mean_something_else() {
    let guard = Guard::new(0);
    let state = guard.database.storage.snapshot();
    for (sql, value) in [
        ("SELECT tags || $1 FROM people WHERE id = 1", text("{a,b}")),
        ("SELECT $1 || tags FROM people WHERE id = 1", text("a")),
        ("SELECT $1 = ANY (ARRAY[mood]) FROM people", text("{ok}")),
        ("SELECT coalesce(id, $1) FROM rooms", Value::Int(i32::MIN)),
    ] {
        let query = (sql.to_owned(), vec![Param::from(value)]);
        assert_eq!(guard.run(("root", &state), &query, true), None, "{sql}");
    }
}

#[test]
fn queries_that_depend_on_more_than_their_slots_are_not_kept() {
    let guard = Guard::new(0);
    let state = guard.database.storage.snapshot();
    for sql in [
        "SELECT id FROM people WHERE born < 'today'",
        "SELECT 'tomorrow'::date",
        "SELECT '10:00'::timetz AT TIME ZONE 'Europe/Berlin'",
        "SELECT id FROM rooms WHERE random() < 2",
        "SELECT gen_random_uuid()",
        "SELECT current_setting('timezone')",
        "SELECT (NULL::people).name",
        "SELECT user_id FROM system.users",
    ] {
        let found = guard.run(("root", &state), &(sql.to_owned(), Vec::new()), true);
        assert_eq!(found, None, "{sql}");
    }
}
