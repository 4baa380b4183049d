//! Tests the indexes of texts and vectors, on the real planner and apply.
//!
//! [`Twins`] runs each statement in two databases, of which only one has the indexes. `seeded.txt`
//! generates such statements, and `scenarios.txt` has fixed ones.

mod counts;

use std::collections::BTreeSet;

use storage::check::under;
use storage::keys::Kind;

use super::database::{Database, Reply};
use super::reads::Reads;
use super::script::Case;
use super::sequences::grammar::{self, Theme};

/// Marks a statement that must find its rows through an index.
const MARK: &str = "/* indexed */";

struct Twins {
    indexed: Database,
    plain: Database,
    /// The rows that marked statements have read in each of the two.
    rows_read: [usize; 2],
}

/// Runs a line in the format of `cases.txt`. Also returns what it has read.
fn run(database: &mut Database, line: &str) -> (Reply, Reads) {
    database.reads = Some(Reads::default());
    let reply = database.run(&Case::parse("", line));
    let reply = reply.unwrap_or_else(|fault| panic!("{fault:.1000}"));
    (reply, database.reads.take().unwrap())
}

impl Twins {
    fn new(empty: &Database) -> Twins {
        let [indexed, plain] = [(); 2].map(|()| {
            let mut database = empty.copy();
            database.replace_planner();
            database
        });
        Twins {
            indexed,
            plain,
            rows_read: [0; 2],
        }
    }

    /// Runs a line in both databases, unless it is about indexes. Returns their common reply.
    fn run(&mut self, line: &str) -> Reply {
        let (reply, reads) = run(&mut self.indexed, line);
        if line.contains("INDEX") {
            return reply;
        }
        let (expected, scanned) = run(&mut self.plain, line);
        let errors = [&self.indexed.last_error, &self.plain.last_error];
        assert_eq!(reply, expected, "{line}: {errors:?}");
        if line.contains(MARK) {
            assert!(reads.has_searched(), "{line} uses no index: {reply:?}");
            self.rows_read[0] += reads.keys(Kind::Row);
            self.rows_read[1] += scanned.keys(Kind::Row);
        }
        reply
    }

    /// Answers a question of `scenarios.txt` about the database with the indexes.
    fn inspect(&self, question: &str) -> String {
        let state = self.indexed.state();
        let kinds_with = |text: &str| {
            let mut kinds = Kind::ALL.to_vec();
            kinds.retain(|kind| {
                let mut pairs = under(&*state, &kind.prefix()).map(Result::unwrap);
                pairs.any(|(key, value)| {
                    String::from_utf8_lossy(&[key, value].concat()).contains(text)
                })
            });
            kinds
        };
        match question.split_once(' ').unwrap_or((question, "")) {
            ("holds", text) => format!("{:?}", kinds_with(text)),
            ("unfilled", _) => format!("{:?}", self.indexed.planner().unfilled_indexes(&state)),
            ("check", _) => format!("{:?}", self.indexed.check()),
            _ => panic!("there is no question {question}"),
        }
    }
}

fn explore(seeds: impl Iterator<Item = u64>, answers_min: usize) {
    let (theme, empty) = (Theme::read("../search/seeded"), Database::new());
    let (mut indexed, mut plain, mut answers) = (0, 0, BTreeSet::new());
    for seed in seeds {
        println!("seed {seed}");
        let mut twins = Twins::new(&empty);
        for line in theme.generate(seed) {
            let text = line.text.replace("$seed", &seed.to_string());
            println!("{text}");
            let answer = twins.run(&text);
            let answer = answer.unwrap_or_else(|_| panic!("{:?}", twins.indexed.last_error));
            answers.extend(text.contains(MARK).then_some(answer));
        }
        assert_eq!(twins.indexed.check(), Ok(()));
        indexed += twins.rows_read[0];
        plain += twins.rows_read[1];
    }
    let answers = answers.len();
    println!("{answers} different answers from {indexed} rows; scans read {plain}");
    assert!(answers >= answers_min && 2 * indexed < plain);
}

#[test]
fn seeded_searches_return_the_rows_of_a_scan() {
    explore(0..2, 20);
}

#[test]
#[ignore = "full tier"]
fn further_seeded_searches_return_the_rows_of_a_scan() {
    explore((super::new_seed()..).take(36), 40);
}

fn play(name: &str) {
    let mut lines = grammar::read("../search/scenarios");
    lines.retain(|(heading, _)| heading == "setup" || heading.replace(' ', "_") == name);
    assert!(lines.iter().any(|(heading, _)| heading != "setup"));
    let (mut twins, mut failures) = (Twins::new(&Database::new()), Vec::new());
    for (_, line) in &lines {
        let (text, expected) = line.split_once(" => ").unwrap_or((line, "Ok("));
        let reply = match text.strip_prefix('?') {
            Some(question) => twins.inspect(question),
            None if text == line => format!("{:?}", twins.run(text)),
            None => format!("{:?}", run(&mut twins.indexed, text).0),
        };
        let reply = format!("{reply} {}", twins.indexed.last_error.take());
        failures.extend((!reply.contains(expected)).then(|| format!("{line}\n  {reply:.600}")));
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

macro_rules! scenarios {
    ($($(#[$tier:meta])* $name:ident,)*) => {$(
        #[test]
        $(#[$tier])*
        fn $name() {
            play(stringify!($name));
        }
    )*};
}

scenarios! {
    rows_with_pending_postings_are_found,
    large_documents_are_found_or_refused,
    unfilled_indexes_wait_for_reindex,
    entries_count_towards_the_bytes_of_a_user,
    indexes_allow_other_dimensions_and_types,
    removed_rows_leave_no_lexeme,
    migrations_of_a_large_table_follow_each_other,
    #[ignore = "full tier"] writes_at_the_limits_of_a_statement_fit,
}
