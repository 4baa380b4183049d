//! Cases that the model does not cover: several partitions, large backlogs, and groups that begin
//! without options.

use storage::keys::Kind;
use types::ErrorCode;
use types::command::{Ack, ClearTopic, Nack, Position, ResetGroup};
use types::outcome::Grant;
use types::queue::{FairBy, GroupOptions};

use super::{DEAD, Queue, granted};
use crate::groups::tests::{GROUP, TOPIC};
use crate::limits::{GROUP_IN_FLIGHT_MAX, TEND_MAX};
use crate::{groups, retention};

pub fn ordered() -> GroupOptions {
    GroupOptions {
        ordered_by_key: true,
        ..GroupOptions::default()
    }
}

pub fn of(grant: &Grant) -> Ack {
    Ack {
        lease_id: grant.lease_id.clone(),
        ..Ack::default()
    }
}

pub fn later(grant: &Grant, delay_ms: u64) -> Nack {
    Nack {
        lease_id: grant.lease_id.clone(),
        delay_ms,
        ..Nack::default()
    }
}

#[test]
fn the_limit_of_messages_in_flight_covers_all_partitions() {
    let options = GroupOptions {
        max_in_flight: Some(3),
        ..GroupOptions::default()
    };
    let mut queue = Queue::new(3, &options);
    for partition in [0, 0, 1, 1, 2] {
        queue.append(partition, "ann", "");
    }
    let first = queue.claim(10).unwrap();
    assert_eq!(granted(queue.claim(10).as_ref()), [(0, 1)]);
    assert_eq!(queue.claim(10), None);
    queue.ack(of(&first)).unwrap();
    assert_eq!(queue.claim(10).unwrap().partition, 2);
}

#[test]
fn a_group_that_starts_behind_a_backlog_becomes_fair_when_it_has_caught_up() {
    let mut queue = Queue::empty(1);
    let backlog = 3 * TEND_MAX as u64;
    for _ in 0..backlog {
        queue.append(0, "ann", "");
    }
    queue.arrange(&GroupOptions {
        fair_by: FairBy::User.into(),
        ..GroupOptions::default()
    });
    queue.append(0, "bob", "");
    queue.tend();
    assert_eq!(granted(queue.claim(2).as_ref()), [(0, 1), (backlog, 1)]);
}

#[test]
fn a_group_keeps_its_leases_and_delays_when_it_gets_options() {
    let mut queue = Queue::empty(1);
    for key in ["a", "a", "b", "c", "a", "b", "c"] {
        queue.append(0, "ann", key);
    }
    let [both, delayed, done] = [2, 1, 1].map(|limit| queue.claim(limit).unwrap());
    queue.nack(later(&delayed, 50)).unwrap();
    queue.ack(of(&done)).unwrap();
    queue.arrange(&ordered());
    assert_eq!(queue.count(Kind::Segment, TOPIC), 0);
    assert_eq!(granted(queue.claim(10).as_ref()), [(6, 1)]);
    queue.ack(of(&both)).unwrap();
    queue.now += 50;
    assert_eq!(granted(queue.claim(10).as_ref()), [(2, 2), (4, 1)]);
}

#[test]
fn a_cumulative_ack_skips_the_messages_that_wait() {
    let mut queue = Queue::new(1, &ordered());
    for key in ["a", "a", "b"] {
        queue.append(0, "ann", key);
    }
    let upto = |offset, consumer: &str| Ack {
        upto_offset: Some(offset),
        consumer_id: consumer.to_owned(),
        ..Ack::default()
    };
    assert_eq!(
        queue.ack(upto(0, "")).unwrap_err().code,
        ErrorCode::InvalidInput
    );
    assert_eq!(granted(queue.claim(10).as_ref()), [(0, 1), (2, 1)]);
    queue.ack(upto(2, "another")).unwrap();
    assert_eq!(queue.position().report.leased, 2);
    queue.ack(upto(2, "")).unwrap();
    assert_eq!(granted(queue.claim(10).as_ref()), [(1, 1)]);
}

#[test]
fn reset_and_clear_end_the_leases_and_free_the_limits() {
    let mut queue = Queue::new(
        1,
        &GroupOptions {
            max_in_flight: Some(1),
            ..ordered()
        },
    );
    queue.append(0, "ann", "a");
    queue.append(0, "ann", "a");
    let before = queue.claim(1).unwrap();
    let reset = ResetGroup {
        topic_id: TOPIC,
        group: GROUP.to_owned(),
        partitions: 1,
        to: Some(Position::Earliest(true).into()),
        ..ResetGroup::default()
    };
    queue
        .world
        .apply(1, |batch, at| groups::reset(batch, at, &reset))
        .unwrap();
    assert_eq!(
        queue.ack(of(&before)).unwrap_err().code,
        ErrorCode::LeaseLost
    );
    let again = queue.claim(1);
    assert_eq!(granted(again.as_ref()), [(0, 1)]);

    let clear = ClearTopic {
        topic_id: TOPIC,
        partitions: 1,
    };
    queue.run(|batch, at| retention::clear(batch, at, &clear));
    assert_eq!(queue.count(Kind::QueueIndex, TOPIC), 0);
    assert_eq!(
        queue.ack(of(&again.unwrap())).unwrap_err().code,
        ErrorCode::LeaseLost
    );
    queue.append(0, "ann", "a");
    assert_eq!(granted(queue.claim(1).as_ref()), [(2, 1)]);
}

#[test]
fn clearing_the_dead_letters_removes_their_records() {
    let mut queue = Queue::new(
        1,
        &GroupOptions {
            dead_letter: Some(DEAD),
            ..ordered()
        },
    );
    queue.append(0, "ann", "a");
    let grant = queue.claim(1).unwrap();
    queue
        .nack(Nack {
            rejects: true,
            ..later(&grant, 0)
        })
        .unwrap();
    assert_eq!(queue.count(Kind::DeadLetter, DEAD.topic_id), 1);
    let clear = ClearTopic {
        topic_id: DEAD.topic_id,
        partitions: 1,
    };
    queue.run(|batch, at| retention::clear(batch, at, &clear));
    assert_eq!(queue.count(Kind::DeadLetter, DEAD.topic_id), 0);
}

#[test]
fn delayed_messages_do_not_block_a_group_without_options() {
    let mut queue = Queue::empty(1);
    for _ in 0..=GROUP_IN_FLIGHT_MAX {
        queue.append(0, "", "");
    }
    for _ in 0..GROUP_IN_FLIGHT_MAX / 10_000 {
        let grant = queue.claim(10_000).unwrap();
        queue.nack(later(&grant, 60_000)).unwrap();
    }
    assert_eq!(granted(queue.claim(1).as_ref()), [(GROUP_IN_FLIGHT_MAX, 1)]);
}
