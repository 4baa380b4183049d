//! The results of the streamed answers, and their tables.

use serde::Serialize;

use crate::compare::results::median;
use crate::recorder::Latency;

/// The delay below which 99 % of the tokens must arrive, in milliseconds.
const DELAY_MAX_MS: f64 = 100.0;
/// Least share of the planned tokens. With fewer, the worker has begun its answers late, and has
/// not run as many at once as planned.
const TOKEN_SHARE_MIN: f64 = 0.95;

/// The results of all rounds.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    /// Day on which the run started, in UTC.
    pub date: String,
    /// Command that repeats the run.
    pub command: String,
    pub machine: String,
    /// Number of tokens of an answer.
    pub tokens: u32,
    pub rounds: Vec<Round>,
}

/// The steps of one system in one round.
#[derive(Clone, Debug, Serialize)]
pub struct Round {
    pub subject: &'static str,
    /// Names and versions of the servers.
    pub version: String,
    /// The jobs of the first step, without tokens.
    pub plain: Step,
    /// At least one step, with rising numbers of answers. Only the last can be too slow.
    pub streamed: Vec<Step>,
}

/// The result of a step. CPU times and entries are for one answer.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Step {
    /// Number of answers at once.
    pub answers: u32,
    pub server_cpu_ms: f64,
    pub worker_cpu_ms: f64,
    /// CPU time of the users and their subscribers.
    pub client_cpu_ms: f64,
    /// Entries in Duet's log, or commits in PostgreSQL.
    pub log_entries: f64,
    /// Times from the model to the subscriber.
    pub delay: Option<Latency>,
    /// Number of measured tokens, divided by the planned number.
    pub token_share: f64,
    /// Number of users who did not get their answers in time.
    pub unfinished_users: u32,
}

impl Step {
    /// Returns true if the planned answers ran at once, and their tokens arrived in time.
    pub fn keeps_up(&self) -> bool {
        let is_prompt = self.delay.is_some_and(|delay| delay.p99_ms < DELAY_MAX_MS);
        is_prompt && self.token_share >= TOKEN_SHARE_MIN
    }

    /// Returns the values in one line.
    pub fn text(&self) -> String {
        let mut text = format!(
            "CPU ms for an answer: servers {:.1}, worker {:.1}, clients {:.1}; {:.1} log entries",
            self.server_cpu_ms, self.worker_cpu_ms, self.client_cpu_ms, self.log_entries
        );
        if let Some(Latency { p50_ms, p99_ms, .. }) = self.delay {
            let percent = self.token_share * 100.0;
            text += &format!("; {percent:.0} % of the tokens, ms p50 {p50_ms:.1}  p99 {p99_ms:.1}");
        }
        if self.unfinished_users > 0 {
            text += &format!("; {} users without their answers", self.unfinished_users);
        }
        text
    }
}

impl Round {
    fn step(&self, answers: u32) -> Option<&Step> {
        self.streamed.iter().find(|step| step.answers == answers)
    }

    fn most_answers(&self) -> u32 {
        let passed = self.streamed.iter().filter(|step| step.keeps_up());
        passed.map(|step| step.answers).max().unwrap_or(0)
    }
}

impl Report {
    /// Returns the table of the main results, and a sentence on the run.
    fn summary(&self) -> String {
        let first = |round: &Round| round.streamed[0];
        let mut table = self.head("");
        table += &self.line("servers' CPU for an answer, ms", 1, |round| {
            Some(first(round).server_cpu_ms)
        });
        table += &self.line("of that, for its tokens", 1, |round| {
            Some(first(round).server_cpu_ms - round.plain.server_cpu_ms)
        });
        table += &self.line("worker's CPU for an answer, ms", 1, |round| {
            Some(first(round).worker_cpu_ms)
        });
        table += &self.line("delay of a token, p50 ms", 0, |round| {
            Some(first(round).delay?.p50_ms)
        });
        table += &self.line("delay of a token, p99 ms", 0, |round| {
            Some(first(round).delay?.p99_ms)
        });
        table += &self.line("log entries or commits for an answer", 1, |round| {
            Some(first(round).log_entries)
        });
        let most = format!("most answers at once with a p99 under {DELAY_MAX_MS} ms");
        table += &self.line(&most, 0, |round| Some(round.most_answers().into()));
        let levels = self.levels();
        format!(
            "{table}\nAnswers of {} tokens, {} at once except in the last row, which tried \
             up to {}.\n\
             Rounds: {}. Values are medians, with the lowest and the highest in brackets.\n\
             Measured on {} with {}.\n",
            self.tokens,
            levels.first().unwrap_or(&0),
            levels.last().unwrap_or(&0),
            self.rounds.len() / self.systems().len().max(1),
            self.date,
            self.machine
        )
    }

    /// Returns the summary, the delays of all steps, the versions and the command.
    pub fn details(&self) -> String {
        let mut table = self.head("p99 ms of a token's delay");
        for answers in self.levels() {
            table += &self.line(&format!("{answers} answers at once"), 0, |round| {
                Some(round.step(answers)?.delay?.p99_ms)
            });
        }
        let systems = self.systems();
        let versions: Vec<&str> = systems.iter().map(|round| &round.version[..]).collect();
        format!(
            "{}\n{table}\nThis command measured {}:\n\n```sh\n{}\n```\n",
            self.summary(),
            versions.join(" and "),
            self.command
        )
    }

    /// Returns the first round of each system.
    fn systems(&self) -> Vec<&Round> {
        let mut systems: Vec<&Round> = self.rounds.iter().collect();
        systems.sort_by_key(|round| round.subject);
        systems.dedup_by_key(|round| round.subject);
        systems
    }

    /// Returns the numbers of answers that were measured, the smallest first.
    fn levels(&self) -> Vec<u32> {
        let steps = self.rounds.iter().flat_map(|round| &round.streamed);
        let mut levels: Vec<u32> = steps.map(|step| step.answers).collect();
        levels.sort_unstable();
        levels.dedup();
        levels
    }

    fn head(&self, title: &str) -> String {
        let names: Vec<&str> = self.systems().iter().map(|round| round.subject).collect();
        let rule = "|---".repeat(names.len() + 1);
        format!("| {title} | {} |\n{rule}|\n", names.join(" | "))
    }

    /// Returns a line with the median and the range of a value, for each system that has it.
    fn line(&self, name: &str, digits: usize, value: impl Fn(&Round) -> Option<f64>) -> String {
        let mut line = format!("| {name} |");
        for system in self.systems() {
            let rounds = self.rounds.iter();
            let rounds = rounds.filter(|round| round.subject == system.subject);
            let mut values: Vec<f64> = rounds.filter_map(&value).collect();
            values.sort_by(f64::total_cmp);
            if let (Some(low), Some(high)) = (values.first(), values.last()) {
                let middle = median(values.iter().copied());
                line += &format!(" {middle:.digits$} ({low:.digits$} to {high:.digits$})");
            }
            line += " |";
        }
        line + "\n"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn step(answers: u32, server_cpu_ms: f64, p99_ms: f64, token_share: f64) -> Step {
        let delay = Latency {
            p50_ms: 20.0,
            p99_ms,
            p999_ms: p99_ms,
            max_ms: p99_ms,
        };
        Step {
            answers,
            server_cpu_ms,
            delay: Some(delay),
            token_share,
            ..Step::default()
        }
    }

    #[test]
    fn the_tables_have_medians_with_their_range() {
        let round = |subject, cpu_ms, last| Round {
            subject,
            version: format!("{subject} 1"),
            plain: step(20, 10.0, 0.0, 0.0),
            streamed: vec![step(20, cpu_ms, 40.0, 1.0), last],
        };
        let rounds = vec![
            round("A", 50.0, step(60, 0.0, 99.0, 1.0)),
            // The worker has begun only half of these answers.
            round("B", 30.0, step(60, 0.0, 50.0, 0.5)),
            round("A", 90.0, step(60, 0.0, 100.0, 1.0)),
            round("A", 40.0, step(60, 0.0, 60.0, 1.0)),
        ];
        let report = Report {
            date: "2026-01-31".into(),
            command: "cargo xtask bench".into(),
            machine: "2 cores".into(),
            tokens: 500,
            rounds,
        };
        let text = report.details();
        for expected in [
            "| A | B |\n|---|---|---|\n",
            "| of that, for its tokens | 40.0 (30.0 to 80.0) | 20.0 (20.0 to 20.0) |\n",
            "under 100 ms | 60 (20 to 60) | 20 (20 to 20) |\n",
            "| 60 answers at once | 99 (60 to 100) | 50 (50 to 50) |\n",
            "measured A 1 and B 1:",
        ] {
            assert!(text.contains(expected), "{expected:?} is not in {text}");
        }
    }
}
