//! `max_in_flight_per_user`, and fractions in `max_per_second`.

use types::queue::{FairBy, GroupOptions};

use super::examples::of;
use super::{Queue, granted};
use crate::groups::tests::{GROUP, TOPIC};
use crate::groups::{self, Demand};

fn capped(cap: u64) -> GroupOptions {
    GroupOptions {
        max_in_flight_per_user: Some(cap),
        ..GroupOptions::default()
    }
}

impl Queue {
    /// Claims until nothing is left, and returns the number of messages.
    fn claim_all(&mut self) -> usize {
        let grants = std::iter::from_fn(|| self.claim(100));
        let count = grants.map(|grant| granted(Some(&grant)).len()).sum();
        self.world.assert_sound(self.partitions);
        let state = self.world.snapshot();
        let demand = groups::demand(&*state, TOPIC, self.partitions, GROUP, None, self.now);
        assert_ne!(demand.unwrap(), Demand::Ready);
        count
    }
}

#[test]
fn the_cap_covers_all_partitions_and_follows_its_option() {
    let mut queue = Queue::new(3, &capped(2));
    for number in 0..12 {
        queue.append(number % 3, "ann", "");
    }
    let [first, second] = [1, 1].map(|limit| queue.claim(limit).unwrap());
    assert_eq!(queue.claim_all(), 0);
    queue.append(2, "bob", "");
    assert_eq!(queue.claim_all(), 1);
    queue.wait(&first, "sleep", None, Some(1_000)).unwrap();
    assert_eq!(queue.claim_all(), 1);
    queue.alter(&capped(4));
    assert_eq!(queue.claim_all(), 2);
    queue.ack(of(&second)).unwrap();
    queue.alter(&capped(3));
    assert_eq!(queue.claim_all(), 0);
    queue.arrange(&GroupOptions::default());
    assert_eq!(queue.claim_all(), 7);
}

#[test]
fn a_writer_has_a_cap_and_messages_of_nobody_have_none() {
    let mut queue = Queue::new(1, &capped(1));
    for (user, writer) in [("ann", ""), ("", "ann"), ("", "bob"), ("", ""), ("", "")] {
        queue.write(user, writer, b"x");
    }
    assert_eq!(
        granted(queue.claim(9).as_ref()),
        [(0, 1), (2, 1), (3, 1), (4, 1)]
    );
}

#[test]
fn keys_take_turns_within_the_turns_of_their_user() {
    let options = GroupOptions {
        fair_by: FairBy::Key.into(),
        ..capped(9)
    };
    let mut queue = Queue::new(1, &options);
    for (user, key) in [
        ("ann", "a"),
        ("ann", "a"),
        ("ann", "b"),
        ("bob", "a"),
        ("bob", "a"),
    ] {
        queue.append(0, user, key);
    }
    let order = [1; 5].map(|limit| queue.claim(limit).unwrap().ranges[0].start);
    assert_eq!(order, [0, 3, 2, 4, 1]);
}

#[test]
fn a_fractional_rate_holds_on_average_and_ends_with_its_option() {
    let rate = |millionths: u64| GroupOptions {
        max_per_second: Some(millionths.div_ceil(1_000_000)),
        rate_millionths: Some(millionths),
        ..GroupOptions::default()
    };
    let mut queue = Queue::new(1, &rate(1));
    for _ in 0..160 {
        queue.append(0, "ann", "");
    }
    queue.now = 0;
    for (millionths, in_a_minute) in [(1, 1), (100_000, 6), (2_500_000, 150)] {
        queue.alter(&GroupOptions {
            history_seconds: Some(0),
            ..rate(millionths)
        });
        let mut count = 0;
        for _ in 0..300 {
            queue.now += 200;
            count += granted(queue.claim(9).as_ref()).len();
        }
        assert_eq!(count, in_a_minute);
    }
}
