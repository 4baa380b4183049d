//! The history of deliveries. Its times are written in ms here.

use prost::Message as _;
use storage::check::under;
use storage::keys::history::HistoryKeys;
use storage::keys::{self, Kind};
use types::Feature;
use types::command::{GroupId, Nack, Position, TendGroup};
use types::history::Delivery;
use types::outcome::Grant;
use types::queue::GroupOptions;

use super::examples::{later, of, ordered};
use super::signals::{cancel, signal};
use super::steps::{first, reject, with_dead_letters};
use super::{DEAD, LEASE_MS, Queue};
use crate::groups;
use crate::groups::record::{self, Group};
use crate::groups::tests::{GROUP, TOPIC};
use crate::limits::{GROUP_USED_STEP_MS, HISTORY_STEPS_MAX, HISTORY_TRIM_MAX};

/// Returns a group with one message of `ann`, which was appended at 1 ms.
fn with_message(options: &GroupOptions) -> Queue {
    let mut queue = Queue::new(1, options);
    queue.world.has_one_clock = true;
    queue.append(0, "ann", "a");
    queue
}

impl Queue {
    fn deliveries(&self) -> Vec<Delivery> {
        self.world.assert_sound(self.partitions);
        let state = self.world.snapshot();
        let records = under(&*state, &HistoryKeys::new(TOPIC, GROUP).records());
        let decode = |pair: storage::Result<storage::Pair>| Delivery::decode(&pair.unwrap().1[..]);
        records.map(|pair| decode(pair).unwrap()).collect()
    }

    /// Returns the attempt, the three times, the outcome and the error of each delivery.
    fn history(&self) -> Vec<String> {
        let ms = |at: Option<i64>| at.map_or("-".to_owned(), |at| (at / 1_000).to_string());
        let line = |of: &Delivery| {
            let times = [Some(of.queued_at), of.leased_at, of.ended_at].map(ms);
            let outcome = of.outcome().as_str().unwrap_or("running");
            let line = format!("{} {} {outcome} {}", of.attempt, times.join(" "), of.error);
            line.trim_end().to_owned()
        };
        self.deliveries().iter().map(line).collect()
    }

    fn history_bytes(&self) -> u64 {
        let key = keys::topics::group(TOPIC, GROUP);
        let group: Group = record::required(&*self.world.snapshot(), &key).unwrap();
        group.history.unwrap().bytes
    }

    fn at(&mut self, now: u64) -> &mut Queue {
        self.now = now;
        self
    }

    fn answer(&mut self, user: &str) {
        self.append(0, user, "b");
        let grant = self.claim(1).unwrap();
        self.ack(of(&grant)).unwrap();
    }

    /// Changes the options as ALTER CONSUMER GROUP does if the index can stay.
    pub fn alter(&mut self, options: &GroupOptions) {
        let command = TendGroup {
            topic_id: TOPIC,
            group: GROUP.to_owned(),
            partition: 0,
        };
        self.run(|batch, at| {
            super::put_options(batch, at, options);
            groups::tend(batch, at, &command)
        });
    }
}

fn failure(grant: &Grant, delay_ms: u64) -> Nack {
    Nack {
        error: "no model".to_owned(),
        ..later(grant, delay_ms)
    }
}

#[test]
fn each_attempt_has_its_times_and_its_outcome_in_three_keys() {
    let mut queue = with_message(&ordered());
    let grant = queue.at(10).claim(1).unwrap();
    assert_eq!(queue.history(), ["1 1 10 - running"]);
    queue.at(20).nack(failure(&grant, 30)).unwrap();
    queue.at(60).claim(1).unwrap();
    let grant = queue.at(500).claim(1).unwrap();
    queue.at(510).release_all(&grant);
    let grant = queue.at(520).claim(1).unwrap();
    queue.at(530).ack(of(&grant)).unwrap();
    let expected = [
        "1 1 10 20 failed no model",
        "2 50 60 160 expired the lease expired",
        "3 160 500 510 released",
        "3 510 520 530 done",
    ];
    assert_eq!(queue.history(), expected);
    assert_eq!(queue.count(Kind::Delivery, TOPIC), 3 * expected.len());

    let timings = groups::timings(&*queue.world.snapshot(), TOPIC, GROUP);
    let (waits, durations) = timings.unwrap().unwrap();
    assert_eq!((waits.counts, waits.sum_us), (vec![3, 0, 0, 0, 1], 369_000));
    assert_eq!(
        (durations.counts, durations.sum_us),
        (vec![3, 0, 1], 130_000)
    );
}

#[test]
fn a_late_acknowledgement_replaces_the_expiry() {
    let mut queue = with_message(&ordered());
    let grant = queue.claim(1).unwrap();
    queue.at(LEASE_MS + 5).tend();
    assert_eq!(queue.history(), ["1 1 1 101 expired the lease expired"]);
    queue.at(200).ack(of(&grant)).unwrap();
    assert_eq!(queue.history(), ["1 1 1 200 done"]);
}

#[test]
fn steps_and_waits_belong_to_the_attempt_that_stored_them() {
    let mut queue = with_message(&ordered());
    let grant = queue.claim(1).unwrap();
    queue.at(5).store(first(&grant), "plan", "1").unwrap();
    queue.at(7).wait(&grant, "ask", Some("ok"), None).unwrap();
    queue.at(900).notify(signal("ok", "true")).unwrap();
    let grant = queue.at(910).claim(1).unwrap();
    queue.at(911).wait(&grant, "ask", Some("ok"), None).unwrap();
    assert_eq!(queue.history(), ["1 1 1 7 waiting", "1 900 910 - running"]);
    let steps = queue.deliveries().into_iter().map(|of| {
        let steps = of.steps.iter();
        let each = steps.map(|it| format!("{} {} {}", it.name, it.state().as_str(), it.at / 1_000));
        each.collect::<Vec<_>>().join(", ")
    });
    let expected = ["plan done 5, ask waiting 7", "ask signalled 900"];
    assert_eq!(steps.collect::<Vec<_>>(), expected);

    for name in 0..HISTORY_STEPS_MAX {
        queue.store(first(&grant), &name.to_string(), "1").unwrap();
    }
    let last = queue.deliveries().pop().unwrap();
    assert_eq!(
        (last.steps.len(), last.steps_omitted),
        (HISTORY_STEPS_MAX, 1)
    );
}

#[test]
fn a_dead_letter_knows_its_place_and_its_redrive() {
    let mut queue = with_message(&with_dead_letters());
    let grant = queue.claim(1).unwrap();
    queue.at(2).nack(reject(&grant)).unwrap();
    let dead = queue.deliveries().remove(0);
    let place = dead.dead_letter.map(|at| (at.topic_id, at.offset));
    assert_eq!((place, dead.redriven_at), (Some((DEAD.topic_id, 0)), None));

    queue.at(70).redrive_letter(0);
    queue.alter(&ordered());
    let grant = queue.at(80).claim(1).unwrap();
    queue.at(90).nack(reject(&grant)).unwrap();
    assert_eq!(
        queue.history(),
        ["1 1 1 2 dead_letter", "1 70 80 90 dropped"]
    );
    assert_eq!(queue.deliveries()[0].redriven_at, Some(70_000));
}

#[test]
fn a_cancel_is_recorded_with_and_without_a_lease() {
    let mut queue = with_message(&ordered());
    queue.at(2).append(0, "ann", "a");
    let grant = queue.at(3).claim(1).unwrap();
    queue.at(4).notify(cancel()).unwrap();
    queue.at(5).ack(of(&grant)).unwrap();
    assert_eq!(queue.history(), ["1 1 3 5 cancelled", "0 2 - 4 cancelled"]);
}

#[test]
fn no_attempt_runs_on_after_a_reset_a_clear_or_a_restore() {
    let mut queue = with_message(&ordered());
    queue.claim(1).unwrap();
    queue.at(2).reset(Position::Earliest(true));
    queue.at(3).claim(1).unwrap();
    let restored = queue.at(4);
    restored.run(|batch, at| groups::restore(batch, at, TOPIC, GROUP));
    queue.at(5).claim(1).unwrap();
    queue.at(6).clear_topic();
    let expected = [
        "1 1 1 2 released the group was reset",
        "1 1 3 4 released the cluster was restored",
        "2 4 5 6 released the topic was cleared",
    ];
    assert_eq!(queue.history(), expected);
}

#[test]
fn the_history_keeps_the_newest_deliveries_that_fit() {
    let mut queue = with_message(&GroupOptions {
        history_max_bytes: Some(1_000),
        ..GroupOptions::default()
    });
    let running = queue.claim(1).unwrap();
    for _ in 0..50 {
        queue.answer("bob");
        assert!(queue.history_bytes() <= 1_000);
    }
    // Its record is gone.
    queue.ack(of(&running)).unwrap();
    let offsets: Vec<u64> = queue.deliveries().iter().map(|of| of.offset).collect();
    assert_eq!(offsets, (51 - offsets.len() as u64..51).collect::<Vec<_>>());
    assert!(queue.history_bytes() > 850);
}

#[test]
fn a_lower_limit_takes_effect_in_steps_and_a_large_claim_never_adds_to_the_excess() {
    let mut queue = with_message(&GroupOptions::default());
    for _ in 0..4 * HISTORY_TRIM_MAX {
        queue.append(0, "ann", "");
    }
    queue.claim(2_500).unwrap();
    queue.alter(&GroupOptions {
        history_max_bytes: Some(1_000),
        ..GroupOptions::default()
    });
    assert_eq!(queue.count(Kind::Delivery, TOPIC), 3 * 1_500);
    let before = queue.history_bytes();
    queue.claim(1_400).unwrap();
    assert!(queue.history_bytes() <= before);
}

#[test]
fn old_deliveries_go_with_the_next_attempt_or_with_the_record_of_use() {
    let mut queue = with_message(&GroupOptions {
        history_seconds: Some(1),
        ..GroupOptions::default()
    });
    let grant = queue.claim(1).unwrap();
    queue.ack(of(&grant)).unwrap();
    queue.at(600).answer("bob");
    queue.at(1_100).answer("bob");
    assert_eq!(
        queue.history(),
        ["1 600 600 600 done", "1 1100 1100 1100 done"]
    );

    let (topic_id, group) = (TOPIC, GROUP.to_owned());
    let idle = queue.at(GROUP_USED_STEP_MS + 1_100);
    idle.run(|batch, at| groups::record_use(batch, at, &GroupId { topic_id, group }));
    assert_eq!(queue.count(Kind::Delivery, TOPIC), 0);
    queue.answer("bob");
    assert_eq!(queue.deliveries().len(), 1);
}

#[test]
fn a_history_that_is_turned_off_is_removed_and_times_are_still_counted() {
    let mut queue = with_message(&GroupOptions::default());
    let running = queue.claim(1).unwrap();
    queue.alter(&GroupOptions {
        history_seconds: Some(0),
        ..GroupOptions::default()
    });
    queue.answer("bob");
    assert_eq!(queue.count(Kind::Delivery, TOPIC), 0);

    queue.alter(&GroupOptions::default());
    queue.at(7).answer("bob");
    queue.nack(failure(&running, 50)).unwrap();
    assert_eq!(queue.history(), ["1 7 7 7 done"]);
    let timings = groups::timings(&*queue.world.snapshot(), TOPIC, GROUP);
    assert_eq!(timings.unwrap().unwrap().1.counts, [3]);
}

#[test]
fn a_purge_removes_the_deliveries_of_its_user_and_no_new_one_is_recorded() {
    let mut queue = with_message(&GroupOptions::default());
    let running = queue.claim(1).unwrap();
    queue.answer("anna");
    queue.begin_purge("ann");
    queue.purge_kind("ann", Kind::Delivery);
    queue.nack(failure(&running, 0)).unwrap();
    queue.claim(1).unwrap();
    let users: Vec<String> = queue.deliveries().into_iter().map(|of| of.user).collect();
    assert_eq!(users, ["anna"]);
}

#[test]
fn an_error_is_kept_only_if_all_its_messages_belong_to_one_user() {
    for (other, is_kept) in [("ann", true), ("bob", false)] {
        let mut queue = with_message(&GroupOptions::default());
        queue.append(0, other, "b");
        let grant = queue.claim(2).unwrap();
        queue.nack(failure(&grant, 0)).unwrap();
        let deliveries = queue.deliveries();
        assert_eq!(deliveries.len(), 2);
        for Delivery { error, .. } in deliveries {
            assert_eq!(error == "no model", is_kept, "{error}");
            assert_eq!(error.contains("several users"), !is_kept, "{error}");
        }
    }
}

#[test]
fn entries_of_older_versions_record_nothing() {
    let mut queue = with_message(&ordered());
    queue.world.apply_version = Feature::History.version() - 1;
    let grant = queue.claim(1).unwrap();
    queue.nack(failure(&grant, 5)).unwrap();
    let grant = queue.at(10).claim(1).unwrap();
    let timings = groups::timings(&*queue.world.snapshot(), TOPIC, GROUP);
    assert_eq!(timings.unwrap(), None);

    queue.world.apply_version = Feature::History.version();
    queue.at(20).nack(failure(&grant, 5)).unwrap();
    queue.at(30).claim(1).unwrap();
    assert_eq!(queue.history(), ["3 25 30 - running"]);
}
