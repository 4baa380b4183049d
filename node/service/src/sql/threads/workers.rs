//! Threads that wait for the next statement after they have run a short one. Starting a thread
//! takes longer than many statements do.

use std::io;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::PLANNING_STACK_BYTES;
use crate::limits::{WORKERS_IDLE_MAX, WORKERS_IDLE_MAX_MS};

/// Work for one thread. Returns true if the thread may run another task afterwards.
type Task = Box<dyn FnOnce() -> bool + Send>;

/// Runs each task on a thread that does nothing else meanwhile. Clones share the idle threads.
#[derive(Clone, Default)]
pub struct Workers(Arc<Shared>);

#[derive(Default)]
struct Shared {
    idle: Mutex<Idle>,
    /// Notified when a task is added.
    added: Condvar,
}

/// Invariant: there are at least as many idle threads as tasks.
#[derive(Default)]
struct Idle {
    threads: usize,
    /// Tasks that idle threads are about to take.
    tasks: Vec<Task>,
}

impl Workers {
    /// Runs a task on an idle thread, or on a new one if there is none.
    ///
    /// # Errors
    /// If the system cannot create a thread.
    pub fn run(&self, task: impl FnOnce() -> bool + Send + 'static) -> io::Result<()> {
        let task: Task = Box::new(task);
        let mut idle = self.idle();
        if idle.tasks.len() < idle.threads {
            idle.tasks.push(task);
            self.0.added.notify_one();
            return Ok(());
        }
        drop(idle);
        let workers = self.clone();
        let run = move || {
            let mut next = Some(task);
            while let Some(task) = next {
                next = if task() { workers.wait() } else { None };
            }
        };
        std::thread::Builder::new()
            .name("statement".to_owned())
            .stack_size(PLANNING_STACK_BYTES)
            .spawn(run)
            .map(drop)
    }

    /// Waits for the next task. Returns None if this thread has to end, because enough others are
    /// idle, or because there was no task for [`WORKERS_IDLE_MAX_MS`].
    fn wait(&self) -> Option<Task> {
        let mut idle = self.idle();
        if idle.threads == WORKERS_IDLE_MAX {
            return None;
        }
        idle.threads += 1;
        let most = Duration::from_millis(WORKERS_IDLE_MAX_MS);
        let waited = self
            .0
            .added
            .wait_timeout_while(idle, most, |idle| idle.tasks.is_empty());
        let (mut idle, _) = waited.unwrap_or_else(PoisonError::into_inner);
        idle.threads -= 1;
        idle.tasks.pop()
    }

    fn idle(&self) -> MutexGuard<'_, Idle> {
        // No code that can panic runs while the lock is held.
        self.0.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::thread::{self, ThreadId};

    use super::*;

    /// Runs a task and returns the thread that has run it.
    fn run(workers: &Workers, may_continue: bool) -> ThreadId {
        let (sender, receiver) = mpsc::channel();
        let task = move || {
            sender.send(thread::current().id()).unwrap();
            may_continue
        };
        workers.run(task).unwrap();
        receiver.recv().unwrap()
    }

    fn wait_for_idle(workers: &Workers) {
        while workers.idle().threads == 0 {
            thread::yield_now();
        }
    }

    #[test]
    fn an_idle_thread_runs_the_next_task() {
        let workers = Workers::default();
        let first = run(&workers, true);
        wait_for_idle(&workers);
        assert_eq!(run(&workers, false), first);
        assert_ne!(run(&workers, true), first);
    }

    #[test]
    fn tasks_do_not_wait_for_each_other() {
        let workers = Workers::default();
        run(&workers, true);
        wait_for_idle(&workers);
        let (first, second) = (mpsc::channel(), mpsc::channel());
        let meet = |to: mpsc::Sender<()>, from: mpsc::Receiver<()>| {
            move || {
                to.send(()).unwrap();
                from.recv().unwrap();
                false
            }
        };
        let done = mpsc::channel::<()>();
        workers.run(meet(first.0, second.1)).unwrap();
        let other = meet(second.0, first.1);
        workers
            .run(move || {
                let may_continue = other();
                drop(done.0);
                may_continue
            })
            .unwrap();
        assert!(done.1.recv().is_err(), "both tasks have run");
    }

    #[test]
    fn few_threads_stay_idle() {
        let workers = Workers::default();
        workers.idle().threads = WORKERS_IDLE_MAX;
        assert!(workers.wait().is_none());
    }
}
