//! W5: ten clients read, write and compare-and-swap (`UPDATE … WHERE v = old`) registers on any
//! node. A register is a row with one value. The history of each register must be linearizable.
//! Unlike other checks, this one does not rely on the log indexes that the server returns.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use client::RequestOptions;
use rand::RngExt;
use tokio::sync::watch;

use super::{Kind, Notes, REQUEST_MAX, Running, Tasks, Verdict, pace, pause, whole};
use crate::chaos::Task;
use crate::chaos::history::{History, Outcome, RecordedRequest, RecordingClient};
use crate::chaos::wgl::{Action, Call, Linearizability, order};
use crate::{Cluster, User};

/// The workloads in this file.
pub(super) const KINDS: &[Kind] = &[Kind {
    name: "W5-swaps",
    start: |cluster, root, history| {
        Box::pin(async { Box::new(Swaps::start(cluster, root, history).await) as Box<dyn Running> })
    },
}];

const CLIENTS: usize = 10;
/// Number of calls per register before all clients switch to a new one. Longer histories take much
/// longer to check.
const CALLS_EACH: usize = 100;
/// Number of different values. It is small, so that swaps often succeed.
const VALUES: i64 = 5;
/// Initial value of a register.
const FIRST: i64 = 0;

/// The clients of this workload while they run, with what they have recorded.
#[derive(Debug)]
struct Swaps {
    crowd: Tasks,
    calls: Notes<(usize, Call)>,
}

impl Swaps {
    /// Creates the table and starts the clients.
    async fn start(cluster: &Cluster, root: &User, history: &History) -> Swaps {
        root.ok("CREATE NAMESPACE chaos_swaps").await;
        root.ok("CREATE TABLE chaos_swaps.r (id BIGINT PRIMARY KEY, v BIGINT NOT NULL)")
            .await;
        root.ok(&format!("INSERT INTO chaos_swaps.r VALUES (0, {FIRST})"))
            .await;
        let (mut crowd, calls) = (Tasks::new(), Notes::default());
        let turn = Arc::new(Mutex::new(Turn::default()));
        for number in 0..CLIENTS {
            let recorder =
                history.recorder(format!("swaps-{number}"), cluster.client_via_proxies());
            crowd.add(work(
                recorder,
                Arc::clone(&turn),
                calls.clone(),
                crowd.stopped(),
            ));
        }
        Swaps { crowd, calls }
    }

    /// Stops the clients and checks the history of each register.
    async fn verdict(self) -> Verdict {
        self.crowd.finish().await;
        let mut registers: BTreeMap<usize, Vec<Call>> = BTreeMap::new();
        for (register, call) in self.calls.take() {
            registers.entry(register).or_default().push(call);
        }
        let calls = registers.values().map(|calls| calls.len() as u64).sum();
        let (mut undecided, mut violations) = (0, Vec::new());
        for (register, calls) in registers {
            match order(FIRST, &calls) {
                Linearizability::Yes => {}
                Linearizability::Unknown => undecided += 1,
                Linearizability::No => violations.push(format!(
                    "swaps: the history of register {register} is not linearizable: {calls:?}"
                )),
            }
        }
        Verdict {
            checked: vec![
                ("calls of registers", calls),
                ("registers whose history was too complex", undecided),
            ],
            violations,
        }
    }
}

impl Running for Swaps {
    fn stop(&self) {
        self.crowd.stop();
    }

    fn finish<'a>(self: Box<Self>, _: &'a Cluster, _: &'a User) -> Task<'a, Verdict> {
        Box::pin(self.verdict())
    }
}

/// The register in use.
#[derive(Debug, Default)]
struct Turn {
    register: usize,
    calls: usize,
    making: bool,
}

/// Next call of a client.
enum Next {
    Call(usize),
    Make(usize),
    Wait,
}

impl Turn {
    fn next(&mut self) -> Next {
        if self.calls < CALLS_EACH {
            self.calls += 1;
            return Next::Call(self.register);
        }
        if self.making {
            return Next::Wait;
        }
        self.making = true;
        Next::Make(self.register + 1)
    }

    fn made(&mut self, register: Option<usize>) {
        self.making = false;
        if let Some(register) = register {
            *self = Turn {
                register,
                ..Turn::default()
            };
        }
    }
}

async fn work(
    recorder: RecordingClient,
    turn: Arc<Mutex<Turn>>,
    calls: Notes<(usize, Call)>,
    stopped: watch::Receiver<bool>,
) {
    let lock = || turn.lock().unwrap_or_else(PoisonError::into_inner);
    while !*stopped.borrow() {
        let next = lock().next();
        match next {
            Next::Call(register) => {
                if let Some(call) = call(&recorder, register).await {
                    calls.add((register, call));
                }
                pace().await;
            }
            Next::Make(register) => {
                let made = make(&recorder, register).await;
                lock().made(made.then_some(register));
            }
            Next::Wait => pause().await,
        }
    }
}

/// Creates the next register. Returns true if it certainly exists.
async fn make(recorder: &RecordingClient, register: usize) -> bool {
    let sql = format!("INSERT INTO chaos_swaps.r VALUES ({register}, {FIRST})");
    let options = RequestOptions::idempotent(format!("swaps-{register}")).timeout(REQUEST_MAX);
    let told = recorder
        .sql("make", &register.to_string(), sql, &options)
        .await;
    told.outcome() == Outcome::Ok
}

/// Makes a random call on the register. Returns none if it has no result to check, because it
/// failed without effect.
async fn call(recorder: &RecordingClient, register: usize) -> Option<Call> {
    let (kind, old, new) = {
        let mut random = rand::rng();
        let value = |random: &mut rand::rngs::ThreadRng| random.random_range(0..VALUES);
        let kind = random.random_range(0..10);
        (kind, value(&mut random), value(&mut random))
    };
    let key = register.to_string();
    let of = format!("WHERE id = {register}");
    let write = RequestOptions::default().timeout(REQUEST_MAX);
    let (action, told) = match kind {
        0..4 => {
            let sql = format!("SELECT v FROM chaos_swaps.r {of}");
            let options = RequestOptions::read().timeout(REQUEST_MAX);
            let told = recorder.sql("read", &key, sql, &options).await;
            let answer = told.answer.as_ref().ok()?;
            let cell = answer.results.first()?.rows.as_ref()?.first()?.first()?;
            (Action::Read(whole(cell)?), told)
        }
        4..6 => {
            let sql = format!("UPDATE chaos_swaps.r SET v = {new} {of}");
            let told = recorder
                .sql(&format!("write {new}"), &key, sql, &write)
                .await;
            (Action::Write(new), told)
        }
        _ => {
            let sql = format!("UPDATE chaos_swaps.r SET v = {new} {of} AND v = {old}");
            let told = recorder
                .sql(&format!("swap {old} {new}"), &key, sql, &write)
                .await;
            match touched(&told) {
                Some(0) => (Action::Differs(old), told),
                _ => (Action::Swap(old, new), told),
            }
        }
    };
    let return_ns = match told.outcome() {
        Outcome::Ok => Some(told.return_ns),
        Outcome::Unknown => None,
        Outcome::Fail => return None,
    };
    Some(Call {
        action,
        invoke_ns: told.invoke_ns,
        return_ns,
    })
}

/// Returns the number of rows that a write matched.
fn touched(told: &RecordedRequest<client::api::SqlResponse>) -> Option<u64> {
    let answer = told.answer.as_ref().ok()?;
    Some(answer.results.first()?.row_count)
}
