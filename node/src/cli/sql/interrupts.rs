//! Lets Ctrl-C cancel the running statement at the server, and keeps the next ones from starting.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, Ordering};
use std::time::Duration;

use client::Client;
use tokio::signal::unix::{SignalKind, signal};

use crate::cli::error::CliError;

/// Interval at which the cancel is repeated, because it can overtake its statement or a retry.
const CANCEL_INTERVAL: Duration = Duration::from_millis(200);

/// The state that a session shares with the code that waits for Ctrl-C. Clones are cheap.
#[derive(Clone, Default)]
pub struct Interrupts(Arc<State>);

#[derive(Default)]
struct State {
    /// The process id of the in-flight statement, or 0.
    pid: AtomicI32,
    has_arrived: AtomicBool,
}

/// A statement that Ctrl-C cancels until this value is dropped.
pub struct InFlight {
    /// The client that must send the statement.
    pub client: Client,
    state: Arc<State>,
}

impl Drop for InFlight {
    fn drop(&mut self) {
        self.state.pid.store(0, Ordering::Relaxed);
    }
}

/// Returns the error for statements that Ctrl-C has ended without a response of the server.
pub fn interrupted() -> CliError {
    io::Error::new(io::ErrorKind::Interrupted, "interrupted").into()
}

impl Interrupts {
    /// Returns true after Ctrl-C, until the next [`Interrupts::watch`].
    pub fn has_arrived(&self) -> bool {
        self.0.has_arrived.load(Ordering::Relaxed)
    }

    /// Begins a statement, or fails after Ctrl-C. Each statement has its own process id, so that a
    /// late cancel cannot reach the next one.
    pub fn begin(&self, client: &Client) -> Result<InFlight, CliError> {
        if self.has_arrived() {
            return Err(interrupted());
        }
        let pid = rand::random_range(1..=i32::MAX);
        self.0.pid.store(pid, Ordering::Relaxed);
        Ok(InFlight {
            client: client.with_pid(pid),
            state: Arc::clone(&self.0),
        })
    }

    /// Runs `statements`. After Ctrl-C it waits for the outcome of the in-flight statement. Returns
    /// `None` if there is no such statement, or after a second Ctrl-C.
    pub async fn watch<T>(
        &self,
        client: &Client,
        statements: impl Future<Output = T>,
    ) -> io::Result<Option<T>> {
        self.0.has_arrived.store(false, Ordering::Relaxed);
        // Listen only from now on, so that an earlier Ctrl-C does not end these statements.
        let mut signals = signal(SignalKind::interrupt())?;
        let mut statements = pin!(statements);
        tokio::select! {
            biased;
            done = &mut statements => return Ok(Some(done)),
            _ = signals.recv() => self.0.has_arrived.store(true, Ordering::Relaxed),
        }
        let pid = self.0.pid.load(Ordering::Relaxed);
        if pid == 0 {
            eprintln!("\nInterrupted.");
            return Ok(None);
        }
        eprintln!("\nInterrupted. Cancelling the statement; press Ctrl-C again to stop waiting.");
        tokio::select! {
            biased;
            done = &mut statements => return Ok(Some(done)),
            _ = signals.recv() => {}
            () = keep_cancelling(client, pid) => {}
        }
        eprintln!("\nThe statement may still take effect.");
        Ok(None)
    }
}

/// Asks the server to cancel a statement, and never returns. Shows only the first error.
async fn keep_cancelling(client: &Client, pid: i32) {
    let mut has_failed = false;
    loop {
        let cancelled = client
            .query(format!("SELECT pg_cancel_backend({pid})"))
            .await;
        if let Err(error) = cancelled
            && !std::mem::replace(&mut has_failed, true)
        {
            eprintln!("Cannot cancel the statement: {error}");
        }
        tokio::time::sleep(CANCEL_INTERVAL).await;
    }
}
