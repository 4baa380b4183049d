//! Retention leaves a queue copies of its unfinished messages, within `retention_max_bytes`.

use storage::keys::Kind;
use types::command::Position;
use types::ids::Offset;
use types::queue::GroupOptions;

use super::examples::{of, ordered};
use super::{Queue, granted};
use crate::groups::tests::TOPIC;
use crate::limits::TEND_MAX;
use crate::retention::{self, RetentionLimits};
use crate::{fetch, groups};

const ALL: RetentionLimits = RetentionLimits {
    oldest: Some(i64::MAX),
    max_bytes: None,
    lacks_copies: false,
};

impl Queue {
    /// Runs retention as the leader does.
    fn keep_within(&mut self, limits: RetentionLimits) {
        let due =
            |queue: &Queue| retention::due(&*queue.world.snapshot(), TOPIC, 0, limits, &mut 50_000);
        while let Some(command) = due(self).unwrap() {
            self.run(|batch, at| retention::retain(batch, at, &command));
            self.world.assert_sound(1);
        }
    }

    /// Returns the limit that leaves room for this number of equal messages.
    fn room_for(&self, messages: u64) -> RetentionLimits {
        let tail = self.tail();
        RetentionLimits {
            max_bytes: Some(tail.bytes / tail.len() * messages),
            ..RetentionLimits::default()
        }
    }

    /// Finishes all messages that can be delivered, and returns their offsets.
    fn drain(&mut self) -> Vec<Offset> {
        let mut offsets = Vec::new();
        while let Some(grant) = self.claim(1_000) {
            let state = self.world.snapshot();
            let read = fetch::fetch_granted(&*state, (TOPIC, "g"), &grant, usize::MAX).unwrap();
            assert_eq!(read.0.len(), granted(Some(&grant)).len());
            offsets.extend(read.0.iter().map(|fetched| fetched.offset));
            self.ack(of(&grant)).unwrap();
        }
        self.world.assert_sound(1);
        offsets
    }

    /// Appends a message whose job then sleeps.
    fn add_sleeper(&mut self, key: &str) {
        self.append(0, "ann", key);
        let grant = self.claim(1).unwrap();
        self.wait(&grant, "sleep", None, Some(1_000)).unwrap();
    }
}

fn with_keys(keys: &[&str]) -> Queue {
    let mut queue = Queue::new(1, &ordered());
    keys.iter().for_each(|key| queue.append(0, "ann", key));
    queue
}

#[test]
fn a_group_that_is_behind_keeps_its_whole_backlog() {
    let (mut queue, backlog) = (Queue::empty(1), TEND_MAX as u64 + 50);
    (0..backlog).for_each(|_| queue.append(0, "ann", ""));
    queue.arrange(&GroupOptions::default());
    queue.keep_within(ALL);
    let (tail, position) = (queue.tail(), queue.position());
    assert_eq!((tail.earliest, position.lag(tail)), (backlog, backlog));
    assert_eq!(queue.drain(), Vec::from_iter(0..backlog));
    assert_eq!((queue.dropped(), queue.count(Kind::JobCopy, TOPIC)), (0, 0));
}

#[test]
fn finished_messages_give_way_to_sleeping_jobs() {
    let mut queue = with_keys(&[]);
    queue.add_sleeper("a");
    queue.add_sleeper("b");
    let limit = queue.room_for(4);
    for _ in 0..5 {
        queue.append(0, "ann", "c");
        assert_eq!(queue.drain().len(), 1);
        queue.keep_within(limit);
    }
    assert_eq!(queue.tail().len(), 2);
    queue.now += 1_000;
    assert_eq!(queue.drain(), [0, 1]);
}

/// Returns a queue with 30 sleeping jobs, and 20 finished messages after them.
fn sleepers_first() -> Queue {
    let mut queue = with_keys(&[]);
    (10..40).for_each(|key| queue.add_sleeper(&key.to_string()));
    for _ in 0..20 {
        queue.append(0, "ann", "cc");
        assert_eq!(queue.drain().len(), 1);
    }
    queue
}

#[test]
fn many_sleeping_jobs_are_copied_in_steps() {
    let mut queue = sleepers_first();
    let limit = queue.room_for(40);
    let due = |queue: &Queue| retention::due(&*queue.world.snapshot(), TOPIC, 0, limit, &mut 50);
    while let Some(command) = due(&queue).unwrap() {
        assert!(command.earliest - command.from <= 5, "{command:?}");
        queue.run(|batch, at| retention::retain(batch, at, &command));
    }
    assert_eq!((queue.tail().len(), queue.dropped()), (10, 0));
    queue.now += 1_000;
    assert_eq!(queue.drain(), Vec::from_iter(0..30));
}

#[test]
fn before_version_15_only_the_excess_is_removed() {
    let mut queue = sleepers_first();
    queue.world.apply_version = 14;
    let (limit, lacks_copies) = (queue.room_for(48), true);
    queue.keep_within(RetentionLimits {
        lacks_copies,
        ..limit
    });
    assert_eq!(queue.tail().earliest, 2);
}

#[test]
fn unfinished_jobs_beyond_the_limit_are_dropped_the_oldest_first() {
    for (is_old, is_indexed) in [(true, true), (false, true), (true, false), (false, false)] {
        let mut queue = with_keys(&["a", "b", "c", "d", "e"]);
        let max_bytes = queue.room_for(2).max_bytes;
        if !is_indexed {
            queue.world.apply_version = 14;
            queue.reset(Position::Earliest(true));
            queue.world.apply_version = 15;
        }
        let oldest = ALL.oldest.filter(|_| is_old);
        queue.keep_within(RetentionLimits {
            oldest,
            max_bytes,
            ..ALL
        });
        assert_eq!(queue.tail().earliest, if is_old { 5 } else { 3 });
        assert_eq!((queue.drain(), queue.dropped()), (vec![3, 4], 3));
    }
}

#[test]
fn a_reset_keeps_the_copies_from_its_position_on() {
    for (to, expected) in [
        (Position::Earliest(true), vec![0, 2, 3]),
        (Position::Timestamp(3_500), vec![2, 3]),
        (Position::Offset(3), vec![3]),
        (Position::Latest(true), vec![]),
    ] {
        let mut queue = with_keys(&["a", "b", "c"]);
        let [_, done] = [1, 1].map(|limit| queue.claim(limit).unwrap());
        queue.ack(of(&done)).unwrap();
        queue.keep_within(ALL);
        queue.append(0, "ann", "d");
        queue.reset(to);
        assert_eq!((queue.drain(), queue.dropped()), (expected, 0), "{to:?}");
    }
}

#[test]
fn a_purge_and_a_clear_remove_the_copies() {
    let removals: [fn(&mut Queue); 3] = [
        |queue| queue.purge_kind("ann", Kind::JobCopy),
        Queue::clear_topic,
        // The purge has passed the copies before retention would make some.
        |queue| {
            queue.clear_topic();
            queue.append(0, "ann", "a");
            queue.begin_purge("ann");
            queue.keep_within(ALL);
        },
    ];
    for (remove, apply_version) in removals.into_iter().flat_map(|of| [(of, 14), (of, 15)]) {
        let mut queue = with_keys(&["a", "a"]);
        // A reset of version 14 leaves the index behind.
        queue.world.apply_version = apply_version;
        queue.reset(Position::Earliest(true));
        queue.world.apply_version = 15;
        queue.keep_within(ALL);
        assert_eq!(queue.count(Kind::JobCopy, TOPIC), 2);
        remove(&mut queue);
        assert_eq!(
            (queue.count(Kind::JobCopy, TOPIC), queue.drain()),
            (0, vec![])
        );
        assert!(
            groups::untended(&*queue.world.snapshot(), queue.now)
                .unwrap()
                .is_empty()
        );
    }
}
