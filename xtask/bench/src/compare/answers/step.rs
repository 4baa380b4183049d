//! Keeps a number of answers running for as long as one takes, and measures that time.
//!
//! Each user asks twice. The first answers begin during a ramp, and end evenly over the measured
//! window. Each is followed at once by a second one, which ends soon after the window. The window
//! therefore has one question, one commit and the tokens of one whole answer for each user.

use std::ops::Range;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures::future::try_join_all;
use futures::{StreamExt, TryStreamExt, stream};
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::report::Step;
use super::text::{self, Piece, Received, TOKEN_INTERVAL};
use crate::error::BenchError;
use crate::recorder::Recorder;
use crate::step::sample;
use crate::usage::Process;

/// Number of users who are created at the same time.
const JOINING: usize = 16;
/// Longest time after the window until all answers are stored.
const FINISH_MAX: Duration = Duration::from_secs(60);
/// Interval at which a user looks for the stored answers, after the window.
const POLL: Duration = Duration::from_millis(250);

/// A system with a running worker.
pub trait Chat {
    type User;
    type Subscriber: Subscriber;

    /// Creates a user, and subscribes to their tokens. `number` chooses the node.
    async fn join(
        &self,
        name: String,
        number: usize,
    ) -> Result<(Self::User, Self::Subscriber), BenchError>;

    /// Commits a question, in a chat of its own.
    async fn ask(&self, user: &Self::User, id: &str, body: &str) -> Result<(), BenchError>;

    /// Returns the texts of a user's stored answers, in the order of the ids of their questions.
    async fn answers(&self, user: &Self::User) -> Result<Vec<String>, BenchError>;

    /// Returns a number that grows by one with each durable, replicated write.
    async fn log_position(&self) -> Result<u64, BenchError>;
}

/// A connection that receives the tokens of one user.
pub trait Subscriber {
    /// Waits for the next rows.
    async fn next(&mut self) -> Result<Vec<Piece>, BenchError>;
}

/// The processes whose CPU time is measured.
pub struct Processes {
    /// This program and the servers.
    pub others: Vec<Process>,
    pub worker: Process,
}

/// The settings of a step.
#[derive(Clone, Copy, Debug)]
pub struct Load {
    pub answers: u32,
    /// Number of tokens of a whole answer.
    pub tokens: u32,
    pub is_streamed: bool,
    /// Time over which the first answers begin. If it is shorter than an answer, they are too.
    pub ramp: Duration,
}

/// A question in the schedule of a user.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Question {
    id: &'static str,
    /// Time since the start of the step.
    at: Duration,
    tokens: u32,
}

impl Load {
    /// Returns the measured time, since the start of the step.
    fn window(&self) -> Range<Duration> {
        self.ramp..self.ramp + TOKEN_INTERVAL * self.tokens
    }

    fn schedule(&self, user: u32) -> [Question; 2] {
        let (window, length) = (self.window(), TOKEN_INTERVAL * self.tokens);
        let share = |time: Duration| time * (2 * user + 1) / (2 * self.answers);
        // Without this, the tokens of all answers could be due at the same moments.
        let shift = TOKEN_INTERVAL * (user * 7 % 20) / 20;
        let question = |id, at: Duration, end: Duration| {
            let tokens = end.saturating_sub(at).as_micros() / TOKEN_INTERVAL.as_micros();
            Question {
                id,
                at: at + shift,
                tokens: u32::try_from(tokens).map_or(self.tokens, |n| n.clamp(1, self.tokens)),
            }
        };
        let (change, end) = (window.start + share(length), window.end + length / 50);
        [
            question("first", share(self.ramp), change),
            question("second", change, end + share(length / 10)),
        ]
    }
}

/// The start of a step by both clocks. The worker's times come from the wall clock.
#[derive(Clone, Copy)]
struct Start {
    instant: Instant,
    wall: Duration,
}

fn wall_time() -> Duration {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    now.unwrap_or_default()
}

/// Runs a step with new users, whose names begin with `prefix`. A wrong text is an error.
pub async fn run<C: Chat>(
    chat: &C,
    prefix: &str,
    load: Load,
    processes: &Processes,
) -> Result<Step, BenchError> {
    let join = |number| chat.join(format!("{prefix}_{number}"), number);
    let users = stream::iter(0..load.answers as usize).map(join);
    let users: Vec<_> = users.buffered(JOINING).try_collect().await?;
    let start = Start {
        instant: Instant::now(),
        wall: wall_time(),
    };
    let play = async |(number, (user, subscriber)): (u32, (C::User, C::Subscriber))| {
        let (questions, mut delays) = (load.schedule(number), Recorder::default());
        let work = converse(chat, &user, subscriber, questions, load, start, &mut delays);
        let finished = timeout_at(start.instant + load.window().end + FINISH_MAX, work).await;
        let is_finished = finished.ok().transpose()?.is_some();
        Ok::<_, BenchError>((delays, is_finished))
    };
    let played = try_join_all((0..).zip(users).map(play));
    let (played, mut step) = tokio::try_join!(played, observe(chat, load, start, processes))?;
    let mut delays = Recorder::default();
    for (of_user, is_finished) in &played {
        delays.merge(of_user);
        step.unfinished_users += u32::from(!is_finished);
    }
    step.delay = delays.latency();
    step.token_share = delays.successes() as f64 / f64::from(load.answers * load.tokens);
    Ok(step)
}

/// Returns what the window has cost for each answer.
async fn observe(
    chat: &impl Chat,
    load: Load,
    start: Start,
    processes: &Processes,
) -> Result<Step, BenchError> {
    let (others, worker) = (&processes.others, std::slice::from_ref(&processes.worker));
    let read = async || tokio::try_join!(sample(others), sample(worker), chat.log_position());
    sleep_until(start.instant + load.window().start).await;
    let kind = if load.is_streamed { "with" } else { "without" };
    println!("  measuring {} answers {kind} tokens", load.answers);
    let before = read().await?;
    sleep_until(start.instant + load.window().end).await;
    let after = read().await?;
    let used = after.0.used_since(&before.0, others);
    let used = used.zip(after.1.used_since(&before.1, worker));
    let (used, by_worker) = used.ok_or(BenchError::NoUsage)?;
    let each = |amount: f64| amount / f64::from(load.answers);
    Ok(Step {
        answers: load.answers,
        server_cpu_ms: each(used.server_cpu_seconds * 1_000.0),
        worker_cpu_ms: each(by_worker.server_cpu_seconds * 1_000.0),
        client_cpu_ms: each(used.client_cpu_seconds * 1_000.0),
        log_entries: each(after.2.saturating_sub(before.2) as f64),
        ..Step::default()
    })
}

/// Asks the questions of one user, receives their tokens, and checks the texts. Records the delays
/// of the tokens that the model had during the window.
async fn converse<C: Chat>(
    chat: &C,
    user: &C::User,
    mut subscriber: C::Subscriber,
    questions: [Question; 2],
    load: Load,
    start: Start,
    delays: &mut Recorder,
) -> Result<(), BenchError> {
    let ask = async {
        for question in questions {
            sleep_until(start.instant + question.at).await;
            let body = text::question(question.tokens, load.is_streamed);
            chat.ask(user, question.id, &body).await?;
        }
        let last = questions[1];
        sleep_until(start.instant + last.at + TOKEN_INTERVAL * last.tokens).await;
        Ok::<(), BenchError>(())
    };
    let mut received = [Received::default(), Received::default()];
    let window = start.wall + load.window().start..start.wall + load.window().end;
    let receive = async {
        while load.is_streamed && (0..2).any(|at| received[at].tokens < questions[at].tokens) {
            let (pieces, now) = (subscriber.next().await?, wall_time());
            for piece in pieces {
                let at = usize::from(piece.question == questions[1].id);
                received[at].add(piece, |due| {
                    if window.contains(&due) {
                        delays.success(now.saturating_sub(due));
                    }
                });
            }
        }
        Ok::<(), BenchError>(())
    };
    tokio::try_join!(ask, receive)?;
    let mut stored = chat.answers(user).await?;
    while stored.len() < questions.len() {
        sleep(POLL).await;
        stored = chat.answers(user).await?;
    }
    for ((question, stored), mut received) in questions.iter().zip(stored).zip(received) {
        let is_received = !load.is_streamed || text::is_whole(&received.text, question.tokens);
        if !is_received || !text::is_whole(&stored, question.tokens) {
            return Err(BenchError::WrongText {
                tokens: question.tokens,
                received: received.text,
                stored,
            });
        }
        // If a lease was lost after its last token, the stored text is that of a later attempt.
        while load.is_streamed && received.text != stored {
            let pieces = subscriber.next().await?.into_iter();
            for piece in pieces.filter(|piece| piece.question == question.id) {
                received.add(piece, |_| ());
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_users_have_an_answer_running_throughout_the_window() {
        for (answers, ramp_seconds) in [(20, 10), (400, 2)] {
            let load = Load {
                answers,
                tokens: 500,
                is_streamed: true,
                ramp: Duration::from_secs(ramp_seconds),
            };
            let end = |question: Question| question.at + TOKEN_INTERVAL * question.tokens;
            for user in 0..answers {
                let [first, second] = load.schedule(user);
                assert!(first.at < load.window().start + TOKEN_INTERVAL);
                assert!(second.at.abs_diff(end(first)) < TOKEN_INTERVAL);
                assert!(end(second) >= load.window().end);
                assert!(ramp_seconds < 10 || first.tokens == 500);
            }
            let spread = load.schedule(answers - 1)[1].at - load.schedule(0)[1].at;
            assert!(spread > Duration::from_secs(9));
        }
    }
}
