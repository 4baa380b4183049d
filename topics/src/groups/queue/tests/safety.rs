//! No message ends unnoticed or overtakes its key, in groups with and without options.

use storage::keys::meta;
use types::command::{
    Ack, ClearTopic, DeadLetterId, Nack, Position, Redrive, Release, Retain, Undeliverable,
};
use types::ids::Offset;
use types::outcome::Grant;
use types::queue::{FairBy, GroupOptions};

use super::examples::{later, of, ordered};
use super::{DEAD, LEASE_MS, Queue, granted};
use crate::groups::tests::{GROUP, TOPIC};
use crate::{fetch, groups, retention};

/// Returns a group without options and one with, each with messages of the same size.
fn both_kinds(messages: usize) -> [Queue; 2] {
    let mut both = [Queue::empty(1), Queue::new(1, &GroupOptions::default())];
    for queue in &mut both {
        queue.claim(1);
        for _ in 0..messages {
            queue.append(0, "ann", "a");
        }
    }
    both
}

impl Queue {
    pub fn tail(&self) -> fetch::Tail {
        fetch::tail(&*self.world.snapshot(), TOPIC, 0).unwrap()
    }

    /// Removes messages as `retention_max_bytes` does if it leaves no room for copies.
    fn retain(&mut self, earliest: Offset) {
        let command = Retain {
            topic_id: TOPIC,
            from: self.tail().earliest,
            earliest,
            copies_max_bytes: Some(0),
            ..Retain::default()
        };
        self.run(|batch, at| retention::retain(batch, at, &command));
        self.tend();
    }

    pub fn dropped(&self) -> u64 {
        let state = self.world.snapshot();
        self.position().dropped(&*state, self.tail()).unwrap()
    }

    fn fail_first(&mut self, grant: &Grant) {
        let command = Release {
            topic_id: TOPIC,
            group: GROUP.to_owned(),
            lease_id: grant.lease_id.clone(),
            from_offset: 0,
            undeliverable: Some(Undeliverable {
                error: "too large".to_owned(),
                delay_ms: 50,
            }),
        };
        self.world
            .apply(self.now, |batch, at| groups::release(batch, at, &command))
            .unwrap();
    }
}

#[test]
fn since_version_12_a_lease_has_at_most_the_bytes_of_its_claim() {
    for mut queue in both_kinds(8) {
        let size = queue.tail().bytes / 8;
        let first = queue.claim_within(10, 3 * size + 1).unwrap();
        assert_eq!(granted(Some(&first)), [(0, 1), (1, 1), (2, 1)]);
        assert!(first.has_more);
        queue.nack(later(&first, 0)).unwrap();
        assert_eq!(granted(queue.claim_within(10, 1).as_ref()), [(0, 2)]);
        let mixed = queue.claim_within(10, 3 * size);
        assert_eq!(granted(mixed.as_ref()), [(1, 2), (2, 2), (3, 1)]);
        queue.world.apply_version = 11;
        assert_eq!(granted(queue.claim_within(10, 1).as_ref()).len(), 4);
    }
}

#[test]
fn an_undeliverable_message_counts_an_attempt_and_lets_the_others_pass() {
    for mut queue in both_kinds(2) {
        let both = queue.claim(2).unwrap();
        queue.fail_first(&both);
        assert_eq!(granted(queue.claim(2).as_ref()), [(1, 1)]);
        let upto = Ack {
            upto_offset: Some(1),
            ..Ack::default()
        };
        queue.ack(upto).unwrap();
        queue.now += 50;
        let again = queue.claim(2).unwrap();
        assert_eq!(granted(Some(&again)), [(0, 2)]);
        queue.world.apply_version = 11;
        queue.fail_first(&again);
        assert_eq!(granted(queue.claim(2).as_ref()), [(0, 2)]);
    }
}

#[test]
fn a_new_index_leases_no_second_message_of_a_key() {
    for (apply_version, beside_lease) in [(11, vec![(0, 1)]), (12, vec![])] {
        let mut options = GroupOptions {
            dead_letter: Some(DEAD),
            ..ordered()
        };
        let mut queue = Queue::new(1, &options);
        queue.world.apply_version = apply_version;
        queue.append(0, "ann", "a");
        queue.append(0, "ann", "a");
        let first = queue.claim(1).unwrap();
        let rejected = Nack {
            rejects: true,
            ..later(&first, 0)
        };
        queue.nack(rejected).unwrap();
        let second = queue.claim(1).unwrap();
        let redrive = Redrive {
            topic_id: DEAD.topic_id,
            letters: vec![DeadLetterId::default()],
        };
        queue.run(|batch, at| groups::redrive(batch, at, &redrive));
        options.set_fair_by(FairBy::User);
        queue.arrange(&options);
        assert_eq!(granted(queue.claim(1).as_ref()), beside_lease);
        queue.ack(of(&second)).unwrap();
        let after = granted(queue.claim(1).as_ref());
        assert_eq!([beside_lease, after].concat(), [(0, 1)]);
    }
}

#[test]
fn a_leased_message_holds_up_its_key_after_retention_and_a_new_index() {
    let mut queue = Queue::new(1, &ordered());
    queue.append(0, "ann", "a");
    queue.append(0, "ann", "a");
    queue.claim(1).unwrap();
    queue.retain(1);
    queue.arrange(&GroupOptions {
        fair_by: FairBy::Key.into(),
        ..ordered()
    });
    assert_eq!(queue.claim(1), None);
}

#[test]
fn each_removed_message_that_was_not_done_is_counted_once() {
    for mut queue in both_kinds(12) {
        let [_expires, done, delayed] = [1, 2, 1].map(|limit| queue.claim(limit).unwrap());
        queue.ack(of(&done)).unwrap();
        queue.nack(later(&delayed, 1_000)).unwrap();
        queue.now += LEASE_MS;
        queue.retain(6);
        let next = queue.claim(1).unwrap();
        queue.ack(of(&next)).unwrap();
        assert_eq!(queue.dropped(), 4);
        queue.retain(8);
        queue.reset(Position::Offset(9));
        assert_eq!(queue.dropped(), 5);
        queue.retain(10);
        queue.arrange(&ordered());
        assert_eq!(queue.dropped(), 6);
        let clear = ClearTopic {
            topic_id: TOPIC,
            partitions: 1,
        };
        queue.run(|batch, at| retention::clear(batch, at, &clear));
        assert_eq!(queue.dropped(), 8);
    }
}

#[test]
fn a_removed_message_is_not_counted_if_its_worker_answers_it() {
    for mut queue in both_kinds(3) {
        let leased = queue.claim(1).unwrap();
        queue.retain(2);
        assert_eq!(queue.dropped(), 1);
        queue.ack(of(&leased)).unwrap();
        assert_eq!(queue.dropped(), 1);
    }
}

#[test]
fn entries_of_version_11_store_no_count_of_removed_messages() {
    for mut queue in both_kinds(3) {
        queue.world.apply_version = 11;
        queue.retain(2);
        queue.claim(1).unwrap();
        assert_eq!(queue.position().report.dropped, 0);
    }
}

#[test]
fn a_partition_is_marked_while_it_has_a_message_of_a_user() {
    let is_marked = |queue: &Queue| {
        let mark = queue.world.snapshot().get(&meta::last_owned(TOPIC, 0));
        mark.unwrap().is_some()
    };
    let mut queue = Queue::empty(1);
    queue.world.apply_version = 11;
    queue.append(0, "ann", "");
    queue.world.apply_version = 12;
    queue.append(0, "", "");
    assert!(!is_marked(&queue));
    queue.append(0, "bob", "");
    queue.append(0, "", "");
    queue.retain(2);
    assert!(is_marked(&queue));
    queue.retain(3);
    assert!(!is_marked(&queue));
}
