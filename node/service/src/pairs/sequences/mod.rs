//! Random sequences of statements and background steps, on the real planner and apply.
//!
//! Some lines are planned early and applied late. After each one, the checker, [`states`] and the
//! [`ledger`] must accept the result. A sequence that fails is shrunk, and printed in the format of
//! `examples.txt`. The other text files are the themes of the [`grammar`].

mod families;
pub mod grammar;
mod ledger;
mod queues;
mod shares;
mod states;

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};

use self::grammar::{Line, Theme};
use self::ledger::Ledger;
use self::queues::Reached;
use self::states::States;
use super::database::{Attempt, Database, Reply};
use super::script::{Action, Case};
use super::{groups, new_seed, variable};

/// A theme can take this many times its number of seeds until each option has succeeded.
const PATIENCE: u64 = 5;

struct Run {
    database: Database,
    ledger: Ledger,
    states: States,
}

/// Gets each line with its answer or error, and true if it has succeeded and written something.
type Observer<'a> = &'a mut dyn FnMut(&Line, &Result<String, String>, bool);

impl Run {
    /// Runs a sequence on a copy of an empty database. The error is the first broken promise.
    fn all(empty: &Database, lines: &[Line], observer: Observer<'_>) -> Result<Reached, String> {
        let mut run = Run {
            database: empty.copy(),
            ledger: Ledger::default(),
            states: States::default(),
        };
        run.database.replace_planner();
        run.database.commits = Some(Vec::new());
        let result = catch_unwind(AssertUnwindSafe(|| run.lines(lines, observer)));
        result.unwrap_or_else(|_| Err("a panic".to_owned()))?;
        Ok(run.ledger.reached())
    }

    /// Replaces the variables of a line.
    fn case(&self, line: &Line) -> Case {
        let (ledger, catalog) = (&self.ledger, self.database.catalog());
        let topic = catalog.topic_by_id(&*self.database.state(), ledger.last_topic);
        let topic = topic.unwrap().map(|found| found.record.name.clone());
        let text = (line.text)
            .replace("$topic", topic.as_deref().unwrap_or("e"))
            .replace("$group", &ledger.last_group)
            .replace("$lease", self.database.lease())
            .replace("$text", states::text_of(&ledger.last_users));
        Case::parse("", &text)
    }

    fn lines(&mut self, lines: &[Line], observer: Observer<'_>) -> Result<(), String> {
        let mut planned: Vec<(usize, &Line, Case, Attempt)> = Vec::new();
        for (at, line) in lines.iter().enumerate() {
            let case = self.case(line);
            if line.delay > 0 && matches!(case.action(""), Action::Sql(_) | Action::Step(_)) {
                let attempt = self.database.plan(&case)?;
                planned.push(((at + line.delay).min(lines.len() - 1), line, case, attempt));
            } else {
                let reply = self.database.run(&case)?;
                self.check(line, reply, observer)?;
            }
            for (_, line, case, attempt) in planned.extract_if(.., |of| of.0 == at) {
                let reply = self.database.commit(&case, attempt)?;
                self.check(line, reply, observer)?;
            }
        }
        Ok(())
    }

    fn check(&mut self, line: &Line, reply: Reply, observer: Observer<'_>) -> Result<(), String> {
        let commits = self.database.commits.replace(Vec::new()).unwrap();
        let reply = reply.map_err(|code| format!("{code:?}: {}", self.database.last_error.take()));
        observer(line, &reply, reply.is_ok() && !commits.is_empty());
        for commit in &commits {
            self.ledger.add(commit)?;
            states::check_purge(commit)?;
        }
        if line.is_optional && !commits.is_empty() {
            self.database
                .check()
                .map_err(|found| format!("the checker finds: {found}"))?;
            self.states.check(&self.database)?;
        }
        Ok(())
    }
}

/// Removes lines and delays for as long as the sequence fails. Returns the report.
fn shrink(empty: &Database, mut lines: Vec<Line>, mut problem: String) -> String {
    let mut fails = |lines: &[Line]| {
        Run::all(empty, lines, &mut |_, _, _| {})
            .map_err(|new| problem = new)
            .is_err()
    };
    for size in [16, 4, 1, 1] {
        for end in (size..=lines.len()).rev().step_by(size) {
            let shorter = [&lines[..end - size], &lines[end..]].concat();
            if lines[end - size].is_optional && fails(&shorter) {
                lines = shorter;
            }
        }
        for at in 0..lines.len() {
            let delay = std::mem::take(&mut lines[at].delay);
            if delay > 0 && !fails(&lines) {
                lines[at].delay = delay;
            }
        }
    }
    let shown = lines.iter().map(|line| match line.delay {
        0 => line.text.clone(),
        delay => format!("^{delay} {}", line.text),
    });
    format!("{problem:.600}\n{}", shown.collect::<Vec<_>>().join("\n"))
}

/// Runs sequences of a theme, and counts how often its options succeed.
struct Explorer {
    theme: Theme,
    empty: Database,
    /// For each option and situation, its name, the number of successes and the last other result.
    counts: Vec<(String, u32, String)>,
}

impl Explorer {
    fn new(name: &str) -> Explorer {
        let theme = Theme::read(name);
        let names = theme.options.iter().chain(&theme.situations);
        Explorer {
            counts: names.map(|of| (of.clone(), 0, String::new())).collect(),
            theme,
            empty: Database::new(),
        }
    }

    fn run(&mut self, seed: u64) {
        let (lines, empty, counts) = (self.theme.generate(seed), &self.empty, &mut self.counts);
        let result = Run::all(empty, &lines, &mut |line, reply, has_written| {
            for option in &line.options {
                match has_written {
                    true => counts[*option].1 += 1,
                    false => counts[*option].2 = format!("{reply:?}"),
                }
            }
        });
        let reached = result
            .unwrap_or_else(|problem| panic!("seed {seed}: {}", shrink(empty, lines, problem)));
        for (name, count, _) in counts.iter_mut().skip(self.theme.options.len()) {
            *count += u32::from(reached.contains(name.as_str()));
        }
    }

    /// Returns the options and situations that have never succeeded.
    fn missing(&self) -> Vec<String> {
        let missing = self.counts.iter().filter(|(_, count, _)| *count == 0);
        let describe = |(name, _, other): &(String, u32, String)| format!("{name}: {other:.200}");
        missing.map(describe).collect()
    }
}

/// Runs the first sequences, which must reach at least half of the theme.
fn sample(name: &str, seeds: u64) {
    let mut explorer = Explorer::new(name);
    (0..seeds).for_each(|seed| explorer.run(seed));
    let (missing, all) = (explorer.missing(), explorer.counts.len());
    println!("{} of {all} options have succeeded", all - missing.len());
    assert!(2 * missing.len() <= all, "{}", missing.join("\n"));
}

/// Runs this many new sequences, or as many as `SEQUENCES_SECONDS` allows. Fixed ones follow until
/// each option has succeeded, so that this does not depend on luck.
fn explore(name: &str, seeds: u64) {
    let (mut explorer, first, began) = (Explorer::new(name), new_seed(), Instant::now());
    let duration = variable("SEQUENCES_SECONDS").map(Duration::from_secs);
    let goes_on = |seed: &u64| duration.map_or(*seed < first + seeds, |of| began.elapsed() < of);
    for seed in (first..).take_while(goes_on) {
        explorer.run(seed);
    }
    for seed in 0..PATIENCE * seeds {
        if explorer.missing().is_empty() {
            break;
        }
        explorer.run(seed);
    }
    for (option, count, _) in &explorer.counts {
        println!("{count:6} {option}");
    }
    let never = explorer.missing();
    assert!(never.is_empty(), "never succeeded:\n{}", never.join("\n"));
}

/// Defines the tests of the themes, each with its number of seeds in the gate and in the full tier.
macro_rules! themes {
    ($($name:ident: $gate:literal, $full:literal;)*) => {
        const THEMES: &[&str] = &[$(stringify!($name)),*];
        $(
            #[test]
            fn $name() {
                sample(stringify!($name), $gate);
            }
        )*

        mod further {
            $(
                #[test]
                #[ignore = "full tier"]
                fn $name() {
                    super::explore(stringify!($name), $full);
                }
            )*
        }
    };
}

themes! {
    jobs: 40, 500;
    children: 8, 80;
    operators: 30, 400;
    sources: 25, 300;
    tables: 8, 80;
    objects: 10, 100;
    owners: 4, 25;
    searches: 2, 10;
}

/// Earlier versions of apply have these faults, and old entries keep their meaning.
#[test]
#[ignore = "full tier"]
fn the_faults_of_earlier_versions_are_found() {
    let faults = vec![
        ("has lost steps", "REDRIVE"),
        ("gets the finished offset", "CANCEL"),
        ("misses its signal", "RESET"),
    ];
    find(12, "operators", faults);
    find(
        13,
        "operators",
        vec![("repeats the finished job", "CANCEL")],
    );
    find(13, "children", vec![("the cancel of", "RESET")]);
}

/// Too many statements for a random sequence.
#[test]
#[ignore = "full tier"]
fn a_cancel_that_misses_a_family_behind_those_of_others_is_found() {
    let setup = "CREATE NAMESPACE s ;; CREATE USER ann ;; CREATE USER bob ;; CREATE TOPIC e ;; \
        CREATE TOPIC tasks ;; CREATE TABLE t (k TEXT) ;; GRANT INSERT ON t TO ann, bob ;; \
        ALTER TOPIC e ADD SOURCE t ON INSERT KEY (k) ;; CREATE CONSUMER GROUP 'far' ON tasks ;; \
        CREATE CONSUMER GROUP 'g' ON e WITH (ordered_by_key = true, user_signals = true) ;; \
        @ann INSERT INTO t VALUES ('a') ;; \
        @bob INSERT INTO t SELECT 'a' FROM generate_series(1, 200) ;; ";
    let family = "CONSUME FROM e GROUP 'g' LIMIT 1 ;; \
        SPAWN e GROUP 'g' LEASE '$lease' NAME 'a' INTO tasks GROUP 'far' PAYLOAD '1' ;; \
        ACK e GROUP 'g' LEASE '$lease' ;; ";
    for version in [13, 14] {
        let families = family.repeat(201);
        let all = format!("!version {version} ;; {setup}{families}@ann CANCEL e KEY 'a'");
        let lines = Vec::from_iter(all.split(" ;; ").map(|text| Line {
            text: text.to_owned(),
            delay: 0,
            options: Vec::new(),
            is_optional: false,
        }));
        let problem = Run::all(&Database::new(), &lines, &mut |_, _, _| {}).err();
        assert_eq!(
            problem.is_some_and(|of| of.contains("the cancel of")),
            version == 13
        );
    }
}

/// Requires each fault, which is a part of its text and a statement that must not cause it.
fn find(version: u32, theme: &str, mut faults: Vec<(&str, &str)>) {
    let (theme, mut empty) = (Theme::read(theme), Database::new());
    let older = Case::parse("", &format!("!version {version}"));
    empty.run(&older).unwrap().unwrap();
    for lines in (0..400).map(|seed| theme.generate(seed)) {
        // Each is found without the statement that could be another cause.
        faults.retain(|(fault, other)| {
            let lines: Vec<Line> = lines
                .iter()
                .filter(|of| !of.text.starts_with(other))
                .cloned()
                .collect();
            !Run::all(&empty, &lines, &mut |_, _, _| {}).is_err_and(|found| found.contains(fault))
        });
    }
    assert_eq!(faults, []);
}

#[test]
fn every_kind_of_write_is_in_a_theme() {
    let mut kinds = BTreeSet::new();
    for theme in THEMES.iter().map(|name| Theme::read(name)) {
        for line in (0..50).flat_map(|seed| theme.generate(seed)) {
            let case = Case::parse("", &line.text.replace("$topic", "e"));
            kinds.extend(groups::kinds_of(&case.action("")));
        }
    }
    let missing = &groups::all_kinds() - &kinds;
    assert!(missing.is_empty(), "no theme has {missing:?}");
}

#[test]
fn the_examples_have_their_results() {
    let (empty, mut failures) = (Database::new(), Vec::new());
    for example in grammar::read("examples").chunk_by(|a, b| a.0 == b.0) {
        let (mut lines, mut expected) = (Vec::new(), Vec::new());
        for text in ["CREATE NAMESPACE s"]
            .into_iter()
            .chain(example.iter().map(|of| &*of.1))
        {
            let (text, result) = text.split_once(" => ").unwrap_or((text, "Ok("));
            let delayed = text.strip_prefix('^').and_then(|text| text.split_once(' '));
            let (delay, text) = delayed.unwrap_or(("0", text));
            lines.push(Line {
                text: text.to_owned(),
                delay: delay.parse().unwrap(),
                options: vec![expected.len()],
                is_optional: true,
            });
            expected.push(result);
        }
        let name = &example[0].0;
        let result = Run::all(&empty, &lines, &mut |line, reply, _| {
            if !format!("{reply:?}").contains(expected[line.options[0]]) {
                failures.push(format!("{name}: {} returns {reply:?}", line.text));
            }
        });
        let is_expected = match (name.split_once(" => "), &result) {
            (Some((_, expected)), Err(problem)) => problem.contains(expected),
            (expected, _) => expected.is_none() && result.is_ok(),
        };
        failures.extend((!is_expected).then(|| format!("{name}: {result:?}")));
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
