//! Finds out when a handler has reacted to a result, and which calls it still awaits.
//!
//! A probe wakes all calls, and waits until the task of the handler is idle. The calls that have
//! not been polled by then are not awaited. Other tasks cannot be observed, and get a fixed time.

use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::task::{self, yield_now};
use tokio::time::{Instant, sleep_until, timeout};

use super::calls::{Call, Calls, Interest, Stage, State};

/// Time in which a spawned task can make its next call before another call returns.
const SPAWNED_REACTION: Duration = Duration::from_millis(20);
/// A call that a spawned task has not polled for this long after a wake counts as not awaited.
const SPAWNED_POLL_MAX: Duration = Duration::from_secs(1);
/// A handler that keeps waking itself counts as idle after this number of checks.
const IDLE_CHECKS_MAX: u32 = 32;
/// Time between two checks whether a handler blocks its task on a call, as with `block_on`.
const BLOCKED_CHECK: Duration = Duration::from_millis(25);
/// A blocked handler counts as idle after this number of checks in a row.
const BLOCKED_CHECKS_MAX: u32 = 4;

/// The waker of a handler, which records that it was used.
struct HandlerWaker {
    is_woken: AtomicBool,
    task: Waker,
}

impl Wake for HandlerWaker {
    fn wake(self: Arc<Self>) {
        self.is_woken.store(true, Ordering::SeqCst);
        self.task.wake_by_ref();
    }
}

/// Runs a handler, and responds to probes from within its task.
pub async fn observe<F: Future>(calls: &Calls, handler: F) -> F::Output {
    calls.lock().handler_task = task::try_id();
    let task = poll_fn(|context| Poll::Ready(context.waker().clone())).await;
    let is_woken = AtomicBool::new(false);
    let shared = Arc::new(HandlerWaker { is_woken, task });
    let (waker, mut handler) = (Waker::from(Arc::clone(&shared)), pin!(handler));
    let handler = poll_fn(|_| {
        calls.lock().handler_polls += 1;
        handler.as_mut().poll(&mut Context::from_waker(&waker))
    });
    tokio::select! {
        biased;
        never = respond(calls, &shared.is_woken) => match never {},
        output = handler => output,
    }
}

async fn respond(calls: &Calls, is_woken: &AtomicBool) -> Infallible {
    loop {
        calls.probed.notified().await;
        let Some(on_idle) = calls.lock().on_idle.take() else {
            continue;
        };
        is_woken.store(false, Ordering::SeqCst);
        for _ in 0..IDLE_CHECKS_MAX {
            // Tokio defers the wake of a handler that yields, so one turn can miss it.
            yield_now().await;
            yield_now().await;
            if !is_woken.swap(false, Ordering::SeqCst) {
                break;
            }
        }
        // This happens between two polls of the handler, so it never sees half of a `select!`.
        let mut state = calls.lock();
        if on_idle.send(()).is_ok() {
            ignore_unpolled(&mut state);
        }
    }
}

/// Updates the interest in each call. The outcome is valid until [`State::is_changed`] is set.
pub async fn probe(calls: &Calls) {
    let active_at = {
        let mut state = calls.lock();
        state.is_changed = false;
        if state.pending.is_empty() {
            return;
        }
        for call in state.pending.values_mut().filter(|call| call.is_awaited()) {
            call.interest = Interest::Unknown;
        }
        state.spawned_active_at
    };
    wake_all(calls);
    if let Some(end) = active_at.map(|at| at + SPAWNED_REACTION)
        && Instant::now() < end
    {
        sleep_until(end).await;
    }
    // After the timeout, the remaining calls are ignored.
    drop(timeout(SPAWNED_POLL_MAX, spawned_calls_polled(calls)).await);
    handler_idle(calls).await;
    ignore_unpolled(&mut calls.lock());
}

async fn spawned_calls_polled(calls: &Calls) {
    let is_due = |call: &Call| {
        let is_returning = call.is_awaited() && matches!(call.stage, Stage::Returning);
        call.is_spawned && (is_returning || call.interest == Interest::Unknown)
    };
    while calls.lock().pending.values().any(is_due) {
        calls.changed.notified().await;
    }
}

async fn handler_idle(calls: &Calls) {
    let (on_idle, mut idle) = oneshot::channel();
    let (mut handler_polls, mut reply_polls) = {
        let mut state = calls.lock();
        if state.has_failed {
            return;
        }
        state.on_idle = Some(on_idle);
        (state.handler_polls, state.reply_polls)
    };
    calls.probed.notify_one();
    let mut checks = 0;
    while checks < BLOCKED_CHECKS_MAX && timeout(BLOCKED_CHECK, &mut idle).await.is_err() {
        let state = calls.lock();
        // A handler that only computes for long polls no call meanwhile.
        let is_blocked = state.handler_polls == handler_polls && state.reply_polls > reply_polls;
        checks = if is_blocked { checks + 1 } else { 0 };
        (handler_polls, reply_polls) = (state.handler_polls, state.reply_polls);
        drop(state);
        wake_all(calls);
    }
}

fn wake_all(calls: &Calls) {
    // A waker can run any code, so it is called without the lock.
    let waker = |call: &Call| call.waker.clone();
    let wakers: Vec<Waker> = calls.lock().pending.values().map(waker).collect();
    wakers.into_iter().for_each(Waker::wake);
}

fn ignore_unpolled(state: &mut State) {
    for call in state.pending.values_mut().filter(|call| !call.is_awaited()) {
        call.interest = Interest::Ignored;
    }
}
