//! Measures how fast consumers receive and acknowledge a known number of messages.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::error::BenchError;
use crate::recorder::{Failure, Recorder};
use crate::step::sample;
use crate::usage::{Process, Used};

/// Longest time without an ack before the run is aborted.
const STALL_MAX: Duration = Duration::from_secs(90);
/// Pause after a failed request, so that a refusing server does not cause thousands of failures per
/// second.
const PAUSE: Duration = Duration::from_millis(50);

/// A client that receives messages and acknowledges them.
pub trait Consumer: Send + 'static {
    /// Receives and acknowledges a batch. Returns the number of messages, which may be 0.
    fn consume(&mut self) -> impl Future<Output = Result<u64, Failure>> + Send;
}

/// Result of all consumers.
#[derive(Debug)]
pub struct Drained<C> {
    /// Time until the response to the last ack.
    pub elapsed: Duration,
    /// Number of acknowledged messages.
    pub acked: u64,
    /// Durations of batches, from the request for messages to the response to the ack.
    pub recorder: Recorder,
    /// All consumers, with their state.
    pub consumers: Vec<C>,
    /// Average number of CPU cores that each process used.
    pub cores: Vec<(String, f64)>,
    /// CPU time and disk writes of the client and the servers, if the system provides them.
    pub used: Option<Used>,
}

/// Runs all consumers until they have acknowledged `total` messages. Returns an error if they stop
/// making progress.
pub async fn drain<C: Consumer>(
    consumers: Vec<C>,
    total: u64,
    processes: &[Process],
) -> Result<Drained<C>, BenchError> {
    let acked = Arc::new(AtomicU64::new(0));
    let before = sample(processes).await?;
    let begin = Instant::now();
    let mut running = JoinSet::new();
    for consumer in consumers {
        let member = Member {
            consumer,
            total,
            acked: Arc::clone(&acked),
            recorder: Recorder::default(),
            last_ack: begin,
        };
        running.spawn(member.run());
    }
    let mut recorder = Recorder::default();
    let mut consumers = Vec::with_capacity(running.len());
    let mut last_ack = begin;
    while let Some(member) = running.join_next().await {
        let member = member?;
        recorder.merge(&member.recorder);
        last_ack = last_ack.max(member.last_ack);
        consumers.push(member.consumer);
    }
    let acked = acked.load(Ordering::Relaxed);
    if acked < total {
        return Err(BenchError::NotDrained {
            acked,
            total,
            seconds: STALL_MAX.as_secs(),
            errors: recorder.errors_text(),
        });
    }
    let elapsed = last_ack - begin;
    let after = sample(processes).await?;
    Ok(Drained {
        elapsed,
        acked,
        recorder,
        consumers,
        cores: after.cores_since(&before, elapsed, processes),
        used: after.used_since(&before, processes),
    })
}

struct Member<C> {
    consumer: C,
    total: u64,
    /// Number of messages acknowledged by all consumers.
    acked: Arc<AtomicU64>,
    recorder: Recorder,
    last_ack: Instant,
}

impl<C: Consumer> Member<C> {
    async fn run(mut self) -> Member<C> {
        let mut progress = (0, self.last_ack);
        loop {
            let acked = self.acked.load(Ordering::Relaxed);
            if acked >= self.total {
                return self;
            }
            if acked > progress.0 {
                progress = (acked, Instant::now());
            } else if progress.1.elapsed() > STALL_MAX {
                return self;
            }
            let sent = Instant::now();
            match self.consumer.consume().await {
                Ok(0) => {}
                Ok(messages) => {
                    self.acked.fetch_add(messages, Ordering::Relaxed);
                    self.last_ack = Instant::now();
                    self.recorder.success(self.last_ack - sent);
                }
                Err(failure) => {
                    self.recorder.failure(&failure, true);
                    sleep(PAUSE).await;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Receives two messages at a time, after `refusals` failures.
    struct Pairs {
        refusals: u32,
    }

    impl Consumer for Pairs {
        async fn consume(&mut self) -> Result<u64, Failure> {
            if self.refusals > 0 {
                self.refusals -= 1;
                return Err(Failure::BROKEN);
            }
            Ok(2)
        }
    }

    #[tokio::test]
    async fn all_messages_are_counted_once() {
        let consumers = vec![Pairs { refusals: 0 }, Pairs { refusals: 1 }];
        let drained = drain(consumers, 10, &[]).await.unwrap();
        assert_eq!(drained.acked, 10);
        assert_eq!(drained.recorder.successes(), 5);
        assert_eq!(drained.consumers.len(), 2);
    }
}
