//! Reads `cases.txt`, which describes its own format.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

use sql::Statement;

#[derive(Default)]
pub struct Script {
    /// The lines that create each state. Those with a name continue the one without.
    pub setups: BTreeMap<String, Vec<Case>>,
    /// The lines that follow each pair.
    pub afterwards: Vec<Case>,
    pub cases: Vec<Case>,
}

/// A line of the script.
#[derive(Clone, Debug)]
pub struct Case {
    /// The heading above it.
    pub group: String,
    /// True if only the full tier runs it.
    pub is_extra: bool,
    /// A name that it shares with the case beside which it may show write skew.
    pub skew: Option<String>,
    /// True if it does not wait for the job that it starts.
    pub leaves_job: bool,
    /// The name of the state that it needs. Empty if any state will do.
    pub state: String,
    pub user: String,
    text: String,
}

pub enum Action {
    Sql(Vec<Statement>),
    Step(Step),
    /// Lets this many seconds pass.
    Wait(u64),
    /// Consumes and acknowledges everything that a group delivers.
    Drain(String),
    /// Sets the wall clock this many seconds ahead of the right time.
    Clock(i64),
    /// Gives the next entries this version of apply.
    Version(u32),
    /// Gives the user a namespace for temporary tables.
    Session,
    /// Finishes all jobs and repairs, and the count of the bytes of users.
    CatchUp,
}

/// A step that the leader takes in the background.
#[derive(Clone, Copy, Debug)]
pub enum Step {
    RunJob,
    Repair,
    SwitchZones,
    RewindSchedules,
    ExpireRows,
    SendDue,
    FireSchedules,
    Retain,
    Release,
    RemoveIdleGroups,
    TendGroups,
    Follow,
    TendLogs,
    BeginUploadPeriod,
    IndexFiles,
    SweepFiles,
    WalkFiles,
    MoveFiles,
    DeleteObjects,
}

impl Step {
    pub fn named(name: &str) -> Step {
        match name {
            "run_job" => Step::RunJob,
            "switch_zones" => Step::SwitchZones,
            "repair" => Step::Repair,
            "rewind_schedules" => Step::RewindSchedules,
            "expire_rows" => Step::ExpireRows,
            "send_due" => Step::SendDue,
            "fire_schedules" => Step::FireSchedules,
            "retain" => Step::Retain,
            "release" => Step::Release,
            "remove_idle_groups" => Step::RemoveIdleGroups,
            "tend_groups" => Step::TendGroups,
            "follow" => Step::Follow,
            "tend_logs" => Step::TendLogs,
            "begin_upload_period" => Step::BeginUploadPeriod,
            "index_files" => Step::IndexFiles,
            "sweep_files" => Step::SweepFiles,
            "walk_files" => Step::WalkFiles,
            "move_files" => Step::MoveFiles,
            "delete_objects" => Step::DeleteObjects,
            other => panic!("there is no step {other}"),
        }
    }
}

impl Script {
    pub fn read() -> Script {
        let package = std::env::var("CARGO_MANIFEST_DIR").unwrap();
        let text = std::fs::read_to_string(Path::new(&package).join("src/pairs/cases.txt"));
        let text = text.unwrap().replace("\n  ", " ");
        let (mut script, mut heading) = (Script::default(), "");
        for line in text
            .lines()
            .filter(|l| !l.is_empty() && !l.starts_with('#'))
        {
            if let Some(name) = line.strip_prefix('[') {
                heading = name.trim_end_matches(']');
                continue;
            }
            let lines = match heading.strip_prefix("setup") {
                Some(name) => script.setups.entry(name.trim().to_owned()).or_default(),
                None if heading == "afterwards" => &mut script.afterwards,
                None => &mut script.cases,
            };
            lines.push(Case::parse(heading, line));
        }
        script
    }
}

impl Case {
    pub fn parse(group: &str, mut line: &str) -> Case {
        let mut mark = |sign: char| {
            let (word, rest) = line.split_once(' ')?;
            let value = word.strip_prefix(sign)?.to_owned();
            line = rest;
            Some(value)
        };
        Case {
            group: group.to_owned(),
            is_extra: mark('+').is_some(),
            skew: mark('~'),
            leaves_job: mark('&').is_some(),
            state: mark('%').unwrap_or_default(),
            user: mark('@').unwrap_or("root".to_owned()),
            text: line.to_owned(),
        }
    }

    pub fn may_skew(&self, other: &Case) -> bool {
        self.skew.is_some() && self.skew == other.skew && self.text != other.text
    }

    /// Returns true if it can take numbers from a sequence, which a planner remembers.
    pub fn takes_numbers(&self) -> bool {
        self.text.contains("val(")
    }

    /// `lease` replaces `$lease`.
    pub fn action(&self, lease: &str) -> Action {
        let Some(command) = self.text.strip_prefix('!') else {
            let statements = sql::parse(&self.text.replace("$lease", lease));
            return Action::Sql(statements.unwrap_or_else(|error| panic!("{self}: {error}")));
        };
        match command.split_once(' ') {
            Some(("wait", seconds)) => Action::Wait(seconds.parse().unwrap()),
            Some(("drain", group)) => Action::Drain(group.to_owned()),
            Some(("clock", seconds)) => Action::Clock(seconds.parse().unwrap()),
            Some(("version", version)) => Action::Version(version.parse().unwrap()),
            None if command == "session" => Action::Session,
            None if command == "catch_up" => Action::CatchUp,
            _ => Action::Step(Step::named(command)),
        }
    }
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.state, self.text)
    }
}
