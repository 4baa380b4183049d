//! W5: one client writes increasing values. A linearizable read on any node must return at least
//! every value that was acknowledged or read before it began.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use client::{Client, RequestOptions};
use tokio::sync::watch;

use super::{Kind, Notes, REQUEST_MAX, Running, Tasks, Verdict, anywhere, cell, pause, whole};
use crate::chaos::Task;
use crate::chaos::history::{History, RecordingClient};
use crate::{Cluster, User};

/// The workloads in this file.
pub(super) const KINDS: &[Kind] = &[Kind {
    name: "W5-register",
    start: |cluster, root, history| {
        Box::pin(async {
            Box::new(Register::start(cluster, root, history).await) as Box<dyn Running>
        })
    },
}];

const READERS: usize = 3;

/// A read: the value that it returned, and the range of valid results.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Seen {
    /// Largest value that was acknowledged or read before the read began.
    at_least: i64,
    /// Largest value that was sent before the read ended.
    at_most: i64,
    value: i64,
}

/// The clients of this workload while they run, with what they have recorded.
#[derive(Debug)]
struct Register {
    crowd: Tasks,
    reads: Notes<Seen>,
}

/// State that the clients share.
#[derive(Debug, Default)]
struct Known {
    /// Largest value that was acknowledged or read.
    certain: AtomicI64,
    /// Largest value that was sent.
    tried: AtomicI64,
}

impl Register {
    /// Creates the register and starts its writer and its readers.
    async fn start(cluster: &Cluster, root: &User, history: &History) -> Register {
        root.ok("CREATE NAMESPACE chaos_register").await;
        root.ok("CREATE TABLE chaos_register.r (id INT PRIMARY KEY, v BIGINT NOT NULL)")
            .await;
        root.ok("INSERT INTO chaos_register.r VALUES (1, 0)").await;
        let (mut crowd, reads) = (Tasks::new(), Notes::default());
        let known = Arc::new(Known::default());
        let recorder = history.recorder("register", cluster.client());
        crowd.add(write(recorder, Arc::clone(&known), crowd.stopped()));
        for _ in 0..READERS {
            crowd.add(read(
                cluster.client(),
                Arc::clone(&known),
                reads.clone(),
                crowd.stopped(),
            ));
        }
        Register { crowd, reads }
    }

    /// Stops the clients.
    async fn verdict(self) -> Verdict {
        self.crowd.finish().await;
        let reads = self.reads.take();
        Verdict {
            checked: vec![("linearizable reads", reads.len() as u64)],
            violations: violations(&reads),
        }
    }
}

impl Running for Register {
    fn stop(&self) {
        self.crowd.stop();
    }

    fn finish<'a>(self: Box<Self>, _: &'a Cluster, _: &'a User) -> Task<'a, Verdict> {
        Box::pin(self.verdict())
    }
}

fn violations(reads: &[Seen]) -> Vec<String> {
    let wrong = reads
        .iter()
        .filter(|seen| seen.value < seen.at_least || seen.value > seen.at_most);
    wrong
        .map(|seen| {
            format!(
                "register: a read returned {}, expected {} to {}",
                seen.value, seen.at_least, seen.at_most
            )
        })
        .collect()
}

async fn write(recorder: RecordingClient, known: Arc<Known>, stopped: watch::Receiver<bool>) {
    let mut next = 0;
    while !*stopped.borrow() {
        next += 1;
        known.tried.store(next, Ordering::SeqCst);
        // An update with an unknown outcome may still be applied later. The condition `v < …` then
        // prevents it from overwriting a larger value.
        let sql = format!("UPDATE chaos_register.r SET v = {next} WHERE id = 1 AND v < {next}");
        let options = RequestOptions::default().timeout(REQUEST_MAX);
        let told = recorder
            .sql("write", &next.to_string(), sql, &options)
            .await;
        match told.answer {
            Ok(_) => {
                known.certain.fetch_max(next, Ordering::SeqCst);
            }
            Err(_) => pause().await,
        }
    }
}

async fn read(
    client: Client,
    known: Arc<Known>,
    reads: Notes<Seen>,
    stopped: watch::Receiver<bool>,
) {
    let options = RequestOptions::read().timeout(REQUEST_MAX);
    while !*stopped.borrow() {
        let at_least = known.certain.load(Ordering::SeqCst);
        let sql = "SELECT v FROM chaos_register.r WHERE id = 1";
        let Some(cell) = cell(&anywhere(&client), sql, &options).await else {
            pause().await;
            continue;
        };
        let value = whole(&cell).unwrap_or(i64::MIN);
        known.certain.fetch_max(value, Ordering::SeqCst);
        let at_most = known.tried.load(Ordering::SeqCst);
        reads.add(Seen {
            at_least,
            at_most,
            value,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outdated_and_unknown_values_are_found() {
        let seen = |value| Seen {
            at_least: 3,
            at_most: 5,
            value,
        };
        assert_eq!(violations(&[seen(3), seen(5)]), [""; 0]);
        assert_eq!(violations(&[seen(2)]).len(), 1);
        assert_eq!(violations(&[seen(6)]).len(), 1);
    }
}
