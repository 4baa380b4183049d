//! Dead jobs in numbers that need several commands.

use storage::KeyRange;
use storage::keys::{self, Kind};
use types::ErrorCode;
use types::command::{APPLY_VERSION, ClearTopic, Notify};

use super::signals::cancel;
use super::steps::{reject, with_dead_letters};
use super::{DEAD, Queue};
use crate::groups::tests::TOPIC;
use crate::limits::{SWEEP_MAX, TEND_MAX};
use crate::{groups, retention};

/// Returns a group with this number of dead jobs. The last one has the key `a`.
fn with_dead(count: usize, apply_version: u32) -> Queue {
    let mut queue = Queue::new(1, &with_dead_letters());
    queue.world.apply_version = apply_version;
    (1..count).for_each(|_| queue.append(0, "ann", ""));
    queue.append(0, "ann", "a");
    let all = queue.claim(10_000).unwrap();
    queue.nack(reject(&all)).unwrap();
    queue.world.apply_version = APPLY_VERSION;
    queue
}

#[test]
fn dead_jobs_end_in_steps_when_their_letters_are_removed() {
    let removals: [fn(&mut Queue); 2] = [
        |queue| {
            let (topic_id, partitions) = (DEAD.topic_id, 1);
            let clear = ClearTopic {
                topic_id,
                partitions,
            };
            queue.run(|batch, at| retention::clear(batch, at, &clear));
        },
        |queue| {
            queue.run(|batch, at| {
                let topic = DEAD.topic_id;
                batch.delete_range(KeyRange::prefix(&keys::topics::messages_prefix(topic)));
                batch.delete_range(KeyRange::prefix(&keys::topics::tails_prefix(topic)));
                batch.delete_range(KeyRange::prefix(&keys::meta::last_owned_prefix(topic)));
                let marks = keys::topics::topic_prefix(Kind::DeadLetter, topic);
                groups::remove_letters(batch, at, KeyRange::prefix(&marks))
            });
        },
    ];
    for remove in removals {
        let mut queue = with_dead(SWEEP_MAX + 2, APPLY_VERSION);
        remove(&mut queue);
        queue.world.assert_sound(1);
        assert_eq!(queue.count(Kind::Step, TOPIC), 2);
        queue.redrive_letter(SWEEP_MAX as u64);
        assert_eq!(
            (queue.claim(1), queue.reach(&cancel()).unwrap().count()),
            (None, 0)
        );
        queue.tend();
        queue.assert_no_steps();
        assert_eq!(queue.count(Kind::DeadLetter, DEAD.topic_id), 0);
    }
}

#[test]
fn a_cancel_waits_until_the_letters_of_older_versions_are_adopted() {
    let mut queue = with_dead(TEND_MAX + 1, 14);
    let refusal = queue.reach(&cancel()).err().unwrap();
    assert_eq!(refusal.code, ErrorCode::Overloaded);
    let due = |queue: &Queue, version| groups::unrepaired(&*queue.world.snapshot(), version);
    assert!(due(&queue, 14).unwrap().is_empty());
    while let Some(command) = due(&queue, APPLY_VERSION).unwrap().pop() {
        queue.run(|batch, at| groups::tend(batch, at, &command));
    }
    let listed = |queue: &Queue| {
        let command = Notify {
            partitions: 1,
            ..cancel()
        };
        let jobs = groups::jobs(&*queue.world.snapshot(), &command)
            .unwrap()
            .unwrap();
        Vec::from_iter(jobs.into_iter().map(|job| job.state))
    };
    assert_eq!(listed(&queue), ["failed"]);
    assert_eq!(queue.notify(cancel()), Ok(1));
    assert_eq!(listed(&queue), [""; 0]);
    queue.redrive_letter(TEND_MAX as u64);
    assert_eq!(queue.claim(1), None);
}
