//! A cancel ends all jobs of its key and counts them exactly, or is refused.

use types::ErrorCode;
use types::command::Notify;
use types::outcome::CommandResult;
use types::queue::GroupOptions;

use super::Queue;
use super::examples::of;
use super::signals::{cancel, signal};
use super::steps::{reject, with_dead_letters};
use crate::groups;
use crate::limits::{NOTIFY_PASSED_MAX, NOTIFY_READ_MAX_BYTES};

fn for_users() -> Queue {
    let options = GroupOptions {
        user_signals: true,
        ..with_dead_letters()
    };
    Queue::new(1, &options)
}

fn as_user(command: Notify) -> Notify {
    Notify {
        needs_user_signals: true,
        ..command
    }
}

impl Queue {
    /// Appends a job of a writer, and acknowledges it while its child runs.
    fn leave_child(&mut self, writer: &str) {
        self.write("", writer, b"x");
        let parent = self.claim(1).unwrap();
        self.spawn(&parent, "a").unwrap();
        self.claim(1).unwrap();
        self.ack(of(&parent)).unwrap();
    }

    /// Cancels in parts as the leader does. Returns the result of each.
    fn cancel_in_parts(&mut self) -> Vec<u64> {
        let mut counts = vec![];
        loop {
            let is_part = !self.reach(&cancel()).unwrap().is_whole;
            let command = Notify {
                is_part,
                earlier: counts.last().copied().unwrap_or(0),
                partitions: 1,
                ..cancel()
            };
            match self.checked(|batch, at| groups::notify(batch, at, &command)) {
                Ok(CommandResult::Reached(count)) => counts.push(count),
                other => panic!("{other:?}"),
            }
            if !is_part {
                return counts;
            }
        }
    }
}

#[test]
fn the_families_of_others_hide_no_child() {
    let mut queue = for_users();
    for writer in std::iter::once("ann").chain(["bob"; NOTIFY_PASSED_MAX + 1]) {
        queue.leave_child(writer);
    }
    queue.write("", "ann", b"x");
    assert_eq!(queue.notify(as_user(cancel())), Ok(2));
    let state = queue.world.snapshot();
    let cancelled = groups::cancelled(&*state, cancel().topic_id, "g").unwrap();
    assert_eq!(Vec::from_iter(cancelled.iter().map(|of| of.offset)), [1]);
}

#[test]
fn the_messages_of_others_hide_no_job_and_apply_passes_few_in_vain() {
    let mut queue = for_users();
    let crowd = ["bob"; 2 * NOTIFY_PASSED_MAX];
    for writer in ["ann"].into_iter().chain(crowd).chain(["ann"]).chain(crowd) {
        queue.write("", writer, b"x");
    }
    let passes = |queue: &Queue, command| queue.reach(&as_user(command)).unwrap().passes;
    assert_eq!(passes(&queue, signal("ok", "1")), 0);
    assert!(passes(&queue, cancel()) >= crowd.len() as u64);
    assert_eq!(queue.notify(as_user(cancel())), Ok(2));
    assert_eq!(passes(&queue, cancel()), 0);
    queue.write("", "ann", b"x");
    assert_eq!(queue.notify(as_user(signal("ok", "1"))), Ok(1));
}

#[test]
fn the_parts_of_a_cancel_count_each_job_once_and_start_none() {
    let (mut queue, large) = (for_users(), vec![0; NOTIFY_READ_MAX_BYTES]);
    // Each list holds only one of these messages. The first dead job also has a running child.
    for has_child in [true, false] {
        queue.write("ann", "", &large);
        let job = queue.claim(1).unwrap();
        if has_child {
            queue.spawn(&job, "a").unwrap();
            queue.claim(1).unwrap();
        }
        queue.nack(reject(&job)).unwrap();
    }
    for body in [&b"x"[..], &large, b"x"] {
        queue.write("ann", "", body);
    }
    let running = queue.claim(1).unwrap();
    let whole = Notify {
        partitions: 1,
        ..cancel()
    };
    let refusal = queue.checked(|batch, at| groups::notify(batch, at, &whole));
    assert_eq!(refusal, Err(groups::too_many_jobs()));
    assert_eq!(queue.cancel_in_parts(), [0, 1, 5]);
    queue.ack(of(&running)).unwrap();
    queue.redrive_letter(0);
    queue.redrive_letter(1);
    assert_eq!(queue.claim(1), None);
}

#[test]
fn a_counted_command_is_refused_if_its_jobs_have_changed() {
    type Change = fn(&mut Queue);
    let arrive: Change = |queue| queue.append(0, "ann", "a");
    let replace: Change = |queue| {
        let job = queue.claim(1).unwrap();
        queue.ack(of(&job)).unwrap();
        queue.append(0, "ann", "a");
    };
    let die: Change = |queue| queue.reject_next();
    let other: Change = |queue| queue.append(0, "ann", "b");
    for (change, is_refused) in [
        (arrive, true),
        (replace, true),
        (die, false),
        (other, false),
    ] {
        let mut queue = for_users();
        queue.append(0, "ann", "a");
        let mut command = Notify {
            partitions: 1,
            ..cancel()
        };
        let reach = queue.reach(&command).unwrap();
        command.counted = Some(reach.counted(&*queue.world.snapshot(), &command).unwrap());
        change(&mut queue);
        let result = queue.checked(|batch, at| groups::notify(batch, at, &command));
        let expected = match is_refused {
            true => Err(ErrorCode::WriteConflict),
            false => Ok(CommandResult::Reached(1)),
        };
        assert_eq!(result.map_err(|error| error.code), expected);
    }
}
