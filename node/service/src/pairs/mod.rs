//! The test of pairs. It runs every kind of write beside every other one, on the same objects.
//!
//! Both writes of a pair are planned on one state, and then applied in either order. If apply finds
//! the second plan outdated, it is planned again, as the leader does. More writes and consumers
//! follow. The checker must accept the states, and the result must be that of a serial order.
//!
//! `cases.txt` has the objects and the writes, and [`groups`] makes sure that it lacks no kind.

mod database;
mod groups;
mod reads;
mod script;
mod search;
mod sequences;
mod steps;
mod summary;

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};

use storage::keys::Kind;

use self::database::{Database, Planned, Reply};
use self::script::{Case, Script};
use self::summary::Summary;

/// Number of tests among which the pairs of a tier are divided.
const PARTS: usize = 4;
/// The gate checks one in this many pairs of the cases that are not marked as extra.
const SAMPLED: u64 = 10;

/// The outcome of a pair of writes, as far as clients can observe it.
#[derive(Debug, PartialEq)]
struct Outcome {
    replies: [Reply; 2],
    summary: Summary,
}

struct Pairs {
    script: Script,
    /// The states on which the pairs begin, by their names in the script.
    states: BTreeMap<String, Database>,
}

impl Pairs {
    fn new() -> Pairs {
        let script = Script::read();
        let mut database = Database::new();
        set_up(&mut database, &script.setups[""]);
        let states = BTreeMap::from([(String::new(), database)]);
        Pairs { script, states }
    }

    /// Returns a copy of the state on which two cases begin.
    fn state(&mut self, cases: [&Case; 2]) -> Database {
        let name = cases[0].state.as_str().max(&cases[1].state);
        if !self.states.contains_key(name) {
            let mut database = self.states[""].copy();
            set_up(&mut database, &self.script.setups[name]);
            self.states.insert(name.to_owned(), database);
        }
        let mut database = self.states[name].copy();
        if cases.into_iter().any(Case::takes_numbers) {
            database.replace_planner();
        }
        database
    }

    /// Returns what is wrong if `second` is planned before `first` is applied.
    fn check(&mut self, first: &Case, second: &Case) -> Result<(), String> {
        let mut database = self.state([first, second]);
        let (plan, outdated) = (database.plan(first)?, database.plan(second)?);
        let reply = database.commit(first, plan)?;
        let is_current = database.is_current(second, &outdated)?;
        let replies = [reply, database.commit(second, outdated)?];
        let concurrent = self.outcome(database, replies)?;
        if is_current || first.may_skew(second) {
            return Ok(());
        }
        let in_order = self.serial(first, second)?;
        if concurrent == in_order {
            return Ok(());
        }
        let mut reversed = self.serial(second, first)?;
        reversed.replies.reverse();
        if concurrent == reversed {
            return Ok(());
        }
        Err(format!(
            "no serial order has this result\n  in this order: {}\n  in the other: {}",
            concurrent.difference(&in_order),
            concurrent.difference(&reversed)
        ))
    }

    fn serial(&mut self, first: &Case, second: &Case) -> Result<Outcome, String> {
        let mut database = self.state([first, second]);
        let replies = [database.run(first)?, database.run(second)?];
        self.outcome(database, replies)
    }

    /// Checks the state after a pair, writes and consumes, and checks it again.
    fn outcome(&self, mut database: Database, replies: [Reply; 2]) -> Result<Outcome, String> {
        database.check()?;
        database.finish_jobs()?;
        let mut later = Vec::new();
        for case in &self.script.afterwards {
            later.push(database.run(case)?);
        }
        database.check()?;
        let summary = Summary::of(&*database.state(), &later);
        Ok(Outcome { replies, summary })
    }

    /// Checks one part of the pairs of a tier. The full tier leaves out those of the gate.
    fn check_part(&mut self, is_full: bool, part: usize) {
        let cases = self.script.cases.clone();
        let pairs = cases.iter().flat_map(|a| cases.iter().map(move |b| (a, b)));
        let pairs = pairs.filter(|(a, b)| {
            let share_state = a.state == b.state || a.state.is_empty() || b.state.is_empty();
            share_state && is_full != is_in_sample(a, b)
        });
        let (mut count, mut failures) = (0, Vec::new());
        for (first, second) in pairs.skip(part).step_by(PARTS) {
            count += 1;
            if let Err(problem) = self.check(first, second) {
                failures.push(format!("{first}\n  then {second}\n  {problem}"));
            }
        }
        println!("{count} pairs");
        assert!(count > 0);
        assert!(
            failures.is_empty(),
            "{} of {count} pairs fail:\n{}",
            failures.len(),
            failures.join("\n")
        );
    }
}

/// Returns true if the gate checks a pair. A new case does not change the choice of other pairs.
fn is_in_sample(first: &Case, second: &Case) -> bool {
    let mut hasher = DefaultHasher::new();
    let seed = variable("PAIRS_SEED").unwrap_or(0);
    (seed, first.to_string(), second.to_string()).hash(&mut hasher);
    !first.is_extra && !second.is_extra && hasher.finish().is_multiple_of(SAMPLED)
}

fn variable(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|text| text.parse().unwrap())
}

/// Returns the first seed for a test of the full tier, which is new in each run.
fn new_seed() -> u64 {
    let seed = variable("SEQUENCES_SEED").unwrap_or_else(|| rand::random_range(1_000..1_000_000));
    println!("SEQUENCES_SEED={seed}");
    seed
}

impl Outcome {
    fn difference(&self, serial: &Outcome) -> String {
        match self.replies == serial.replies {
            true => self.summary.difference(&serial.summary),
            false => format!("replies {:?} instead of {:?}", self.replies, serial.replies),
        }
    }
}

fn set_up(database: &mut Database, cases: &[Case]) {
    database.forget_lease();
    for case in cases {
        let reply = database.run(case);
        assert!(matches!(reply, Ok(Ok(_))), "{case}: {reply:?}");
    }
    assert_eq!(database.check(), Ok(()));
}

macro_rules! parts {
    ($($(#[$tier:meta])* $name:ident: $is_full:literal, $part:literal;)*) => {$(
        #[test]
        $(#[$tier])*
        fn $name() {
            Pairs::new().check_part($is_full, $part);
        }
    )*};
}

parts! {
    pairs_have_serial_results_1: false, 0;
    pairs_have_serial_results_2: false, 1;
    pairs_have_serial_results_3: false, 2;
    pairs_have_serial_results_4: false, 3;
    #[ignore = "full tier"] further_pairs_have_serial_results_1: true, 0;
    #[ignore = "full tier"] further_pairs_have_serial_results_2: true, 1;
    #[ignore = "full tier"] further_pairs_have_serial_results_3: true, 2;
    #[ignore = "full tier"] further_pairs_have_serial_results_4: true, 3;
}

/// A case that fails or does nothing would pass beside every other one.
#[test]
fn every_case_writes() {
    let mut pairs = Pairs::new();
    let mut idle = Vec::new();
    for case in pairs.script.cases.clone() {
        let mut database = pairs.state([&case, &case]);
        let plan = database.plan(&case).unwrap();
        let writes = plan.as_ref().is_ok_and(Planned::writes);
        let reply = database.commit(&case, plan);
        if !writes || !matches!(reply, Ok(Ok(_))) {
            idle.push(format!("{case}: {reply:?}"));
        }
    }
    assert!(idle.is_empty(), "{}", idle.join("\n"));
}

#[test]
fn every_kind_of_write_has_a_case_and_every_group_is_in_the_gate() {
    let (mut kinds, mut in_gate) = (BTreeSet::new(), BTreeSet::new());
    for case in Script::read().cases {
        let own = groups::kinds_of(&case.action(""));
        let is_listed = own.iter().any(|(_, group)| *group == case.group);
        assert!(
            is_listed,
            "{case} is under [{}], but has {own:?}",
            case.group
        );
        kinds.extend(own);
        in_gate.extend((!case.is_extra).then_some(case.group));
    }
    let all = groups::all_kinds();
    let missing: Vec<_> = all.difference(&kinds).collect();
    assert!(missing.is_empty(), "cases.txt lacks {missing:?}");
    let groups: BTreeSet<_> = all.iter().map(|(_, group)| group.to_string()).collect();
    assert_eq!(in_gate, groups);
    assert!(groups.len() <= groups::GROUPS_MAX);
}

#[test]
fn a_forgotten_expectation_is_found() {
    let mut pairs = Pairs::new();
    let cases = pairs.script.cases.clone();
    let in_gate = |text: &str| {
        let found = cases.iter().find(|case| case.to_string().contains(text));
        found.filter(|case| !case.is_extra).unwrap()
    };
    let (drop, pause) = (in_gate("DROP CONSUMER GROUP 'g'"), in_gate("PAUSE"));
    assert_eq!(pairs.check(drop, pause), Ok(()));
    pairs.states.get_mut("").unwrap().forgets = Some(Kind::Queue);
    let problem = pairs.check(drop, pause).unwrap_err();
    assert!(problem.starts_with("Queue"), "{problem}");
}

/// The plan that starts such a job writes none of the tables that the job relies on.
#[test]
fn a_job_for_every_user_starts_in_a_serial_order() {
    let mut pairs = Pairs::new();
    let cases = pairs.script.cases.clone();
    let is_job = |case: &&Case| case.to_string().contains("EVERY USER (DELETE");
    let job = cases.iter().find(is_job).unwrap();
    let check = |other: &Case| {
        pairs
            .check(other, job)
            .map_err(|why| format!("{other}: {why}"))
    };
    let drops = cases
        .iter()
        .filter(|case| case.to_string().contains("DROP"));
    let failures: Vec<_> = drops.map(check).filter_map(Result::err).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn write_skew_is_no_serial_order() {
    let mut pairs = Pairs::new();
    let skewed = pairs
        .script
        .cases
        .iter()
        .filter(|case| case.skew.as_deref() == Some("rows"));
    let [mut first, second] = <[Case; 2]>::try_from(skewed.cloned().collect::<Vec<_>>()).unwrap();
    assert_eq!(pairs.check(&first, &second), Ok(()));
    first.skew = None;
    let problem = pairs.check(&first, &second).unwrap_err();
    assert!(problem.starts_with("no serial order"), "{problem}");
}
