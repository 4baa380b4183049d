//! W4: clients transfer money between accounts, so the total never changes. Every read must return
//! this total on any node, because it must see each transfer completely or not at all. This also
//! holds for reads that may be outdated.

use client::api::headers::Consistency;
use client::{Client, RequestOptions};
use rand::RngExt;

use super::{Kind, Notes, REQUEST_MAX, Running, Tasks, Verdict, anywhere, cell, pause, whole};
use crate::chaos::Task;
use crate::chaos::history::{History, RecordingClient};
use crate::{Cluster, User};

/// The workloads in this file.
pub(super) const KINDS: &[Kind] = &[Kind {
    name: "W4",
    start: |cluster, root, history| {
        Box::pin(async { Box::new(Bank::start(cluster, root, history).await) as Box<dyn Running> })
    },
}];

const ACCOUNTS: i64 = 10;
const EACH: i64 = 100;
const SUM: &str = "SELECT SUM(balance) FROM chaos_bank.accounts";

/// The clients of this workload while they run, with what they have recorded.
#[derive(Debug)]
struct Bank {
    crowd: Tasks,
    sums: Notes<i64>,
}

impl Bank {
    /// Creates the accounts and starts the clients that transfer money and those that read the
    /// total.
    async fn start(cluster: &Cluster, root: &User, history: &History) -> Bank {
        root.ok("CREATE NAMESPACE chaos_bank").await;
        root.ok("CREATE TABLE chaos_bank.accounts (id INT PRIMARY KEY, balance BIGINT NOT NULL)")
            .await;
        let rows: Vec<String> = (0..ACCOUNTS).map(|id| format!("({id}, {EACH})")).collect();
        root.ok(&format!(
            "INSERT INTO chaos_bank.accounts VALUES {}",
            rows.join(", ")
        ))
        .await;
        let (mut crowd, sums) = (Tasks::new(), Notes::default());
        for number in 0..3 {
            let recorder = history.recorder(format!("bank-{number}"), cluster.client());
            crowd.add(transfer(recorder, crowd.stopped()));
        }
        for consistency in [Consistency::Linearizable, Consistency::Local] {
            crowd.add(count(
                cluster.client(),
                consistency,
                sums.clone(),
                crowd.stopped(),
            ));
        }
        Bank { crowd, sums }
    }

    /// Stops the clients and compares all totals, including a last one from each node.
    async fn verdict(self, cluster: &Cluster) -> Verdict {
        self.crowd.finish().await;
        let mut sums = self.sums.take();
        for node in 0..cluster.nodes().len() {
            let client = cluster.client().pinned_to(node);
            let options = RequestOptions::read().timeout(REQUEST_MAX);
            let sum = cell(&client, SUM, &options).await;
            sums.push(sum.as_ref().and_then(whole).unwrap_or(i64::MIN));
        }
        Verdict {
            checked: vec![("totals of accounts", sums.len() as u64)],
            violations: violations(&sums),
        }
    }
}

impl Running for Bank {
    fn stop(&self) {
        self.crowd.stop();
    }

    fn finish<'a>(self: Box<Self>, cluster: &'a Cluster, _: &'a User) -> Task<'a, Verdict> {
        Box::pin(self.verdict(cluster))
    }
}

/// Checks that every total equals the initial one.
fn violations(sums: &[i64]) -> Vec<String> {
    let wrong = sums.iter().filter(|sum| **sum != ACCOUNTS * EACH);
    wrong
        .map(|sum| format!("bank: a total was {sum} instead of {}", ACCOUNTS * EACH))
        .collect()
}

async fn transfer(recorder: RecordingClient, stopped: tokio::sync::watch::Receiver<bool>) {
    while !*stopped.borrow() {
        let (from, to, amount) = {
            let mut random = rand::rng();
            let from = random.random_range(0..ACCOUNTS);
            let to = (from + random.random_range(1..ACCOUNTS)) % ACCOUNTS;
            (from, to, random.random_range(1..20))
        };
        let sql = format!(
            "BEGIN; UPDATE chaos_bank.accounts SET balance = balance - {amount} WHERE id = {from}; \
             UPDATE chaos_bank.accounts SET balance = balance + {amount} WHERE id = {to}; COMMIT"
        );
        let options = RequestOptions::default().timeout(REQUEST_MAX);
        // The transfer may fail or have an unknown outcome. Only a partial transfer would be a
        // violation.
        let key = format!("{from} {to} {amount}");
        let told = recorder.sql("transfer", &key, sql, &options).await;
        if told.answer.is_err() {
            pause().await;
        }
    }
}

async fn count(
    client: Client,
    consistency: Consistency,
    sums: Notes<i64>,
    stopped: tokio::sync::watch::Receiver<bool>,
) {
    let mut options = RequestOptions::read().timeout(REQUEST_MAX);
    options.consistency = Some(consistency);
    while !*stopped.borrow() {
        match cell(&anywhere(&client), SUM, &options).await {
            Some(sum) => sums.add(whole(&sum).unwrap_or(i64::MIN)),
            None => pause().await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partial_transfer_is_found() {
        assert_eq!(violations(&[ACCOUNTS * EACH, 1_000]), [""; 0]);
        assert_eq!(violations(&[ACCOUNTS * EACH - 5]).len(), 1);
    }
}
