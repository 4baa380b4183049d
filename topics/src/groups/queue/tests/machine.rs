//! Runs random commands on a queue and on its model.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use storage::keys::Kind;
use types::command::{Ack, DeadLetterId, Extend, Nack, Redrive, Release, Retain};
use types::ids::Offset;
use types::queue::GroupOptions;

use super::model::{Model, Open, Sender};
use super::{DEAD, LEASE_MS, Queue, granted};
use crate::groups::tests::{GROUP, TOPIC};
use crate::groups::{self, Demand};
use crate::limits::RATE_STEP_MS;
use crate::{fetch, retention};

#[derive(Clone, Debug)]
enum Step {
    Append(Sender),
    Claim(u32),
    /// The lease, counted from the latest, and true for only its first offset.
    Ack(usize, bool),
    Nack(usize, bool, Verdict),
    Extend(usize),
    Release(usize),
    Wait(u64),
    Tend,
    Redrive,
    Retain(u64),
    Arrange(Box<GroupOptions>),
    Restore,
}

#[derive(Clone, Copy, Debug)]
enum Verdict {
    Failed { delay_ms: u64, error: &'static str },
    Free { delay_ms: u64 },
    Rejected,
}

fn options() -> impl Strategy<Value = GroupOptions> {
    use proptest::option::{of, weighted};
    let failures = (of(1..4_u32), weighted(0.8, Just(DEAD)), 0..3_u64);
    let limits = (weighted(0.3, 1..6_u64), weighted(0.2, 2..9_u64));
    (failures, any::<bool>(), 0..3, limits).prop_map(
        |((max_deliveries, dead_letter, backoff), ordered_by_key, fair_by, limits)| GroupOptions {
            max_deliveries,
            dead_letter,
            backoff_ms: Some(backoff * 30),
            backoff_max_ms: Some(150),
            ordered_by_key,
            fair_by,
            max_in_flight: limits.0,
            max_per_second: limits.1,
            ..GroupOptions::default()
        },
    )
}

fn step() -> impl Strategy<Value = Step> {
    use proptest::sample::select;
    let sender = (select(&["", "ann", "bob"][..]), select(&["", "a", "b"][..]));
    let (lease, delay) = (|| 0..4_usize, || select(&[0, 0, 50, 400][..]));
    let verdict = prop_oneof![
        4 => (delay(), select(&["", "e1", "e2"][..]))
            .prop_map(|(delay_ms, error)| Verdict::Failed { delay_ms, error }),
        1 => delay().prop_map(|delay_ms| Verdict::Free { delay_ms }),
        1 => Just(Verdict::Rejected),
    ];
    prop_oneof![
        24 => sender.prop_map(Step::Append),
        20 => (1..5_u32).prop_map(Step::Claim),
        10 => (lease(), any::<bool>()).prop_map(|(lease, one)| Step::Ack(lease, one)),
        10 => (lease(), any::<bool>(), verdict).prop_map(|(at, one, how)| Step::Nack(at, one, how)),
        2 => lease().prop_map(Step::Extend),
        2 => lease().prop_map(Step::Release),
        8 => select(&[1, 30, 100, 1_100][..]).prop_map(Step::Wait),
        3 => Just(Step::Tend),
        2 => Just(Step::Redrive),
        1 => (1..6_u64).prop_map(Step::Retain),
        2 => options().prop_map(|options| Step::Arrange(Box::new(options))),
        1 => Just(Step::Restore),
    ]
}

struct Machine {
    queue: Queue,
    model: Model,
    /// All leases with their ends, oldest first.
    leases: Vec<(String, u64)>,
    /// Number of dead letters that were returned.
    redriven: usize,
}

impl Machine {
    fn run(&mut self, step: Step) {
        let now = self.queue.now;
        match step {
            Step::Append(sender) => {
                self.queue.append(0, sender.0, sender.1);
                let offset = self.model.senders.len() as Offset;
                self.model.senders.push(sender);
                self.model.open.push(Open {
                    offset,
                    ..Open::default()
                });
            }
            Step::Claim(limit) => self.claim(limit),
            Step::Ack(lease, is_one) => self.ack(lease, is_one),
            Step::Nack(lease, is_one, verdict) => self.nack(lease, is_one, verdict),
            Step::Extend(lease) => self.extend(lease),
            Step::Release(lease) => self.release(lease),
            Step::Wait(ms) => self.queue.now += ms,
            Step::Tend => {
                self.queue.tend();
                self.model.tend(now);
            }
            Step::Redrive => self.redrive(),
            Step::Retain(count) => {
                // Retention has no effect on the jobs of a queue.
                let from = self.queue.tail().earliest;
                let earliest = (from + count).min(self.model.senders.len() as u64);
                let state = self.queue.world.snapshot();
                let all = fetch::fetch(&*state, TOPIC, 0, from, u32::MAX, usize::MAX).unwrap();
                let removed = all.iter().filter(|message| message.offset < earliest);
                let command = Retain {
                    topic_id: TOPIC,
                    from,
                    earliest,
                    bytes: removed.map(|message| message.raw().len() as u64).sum(),
                    ..Retain::default()
                };
                self.queue
                    .run(|batch, at| retention::retain(batch, at, &command));
            }
            Step::Arrange(options) => {
                self.queue.arrange(&options);
                self.model.arrange(*options);
                self.model.passed_by.clear();
                self.model.tend(now);
            }
            Step::Restore => {
                self.queue
                    .run(|batch, at| groups::restore(batch, at, TOPIC, GROUP));
                for open in self.model.open.clone() {
                    self.model.get(open.offset).lease = None;
                    if open.leased_until.is_some() {
                        self.model.retry_at(open.offset, now);
                    }
                }
            }
        }
        self.model.forget_idle_lanes(self.queue.now);
        self.compare();
    }

    fn compare(&self) {
        let (position, model) = (self.queue.position(), &self.model);
        let first = model.open.iter().map(|open| open.offset).min();
        assert_eq!(
            position.committed,
            first.unwrap_or(model.senders.len() as u64)
        );
        assert_eq!(position.in_flight, model.open.len() as u64);
        assert_eq!(position.report.leased, model.leased());
        assert_eq!(position.report.redelivered, model.redelivered);
        assert_eq!(position.report.dropped, model.dropped);
        assert_eq!(position.report.dead_lettered, model.dead.len() as u64);
        let dead = self.queue.dead_letters().into_iter();
        let dead: Vec<_> = dead
            .map(|of| (of.offset, of.deliveries, of.error))
            .collect();
        assert_eq!(dead, model.dead);
    }

    fn claim(&mut self, limit: u32) {
        let now = self.queue.now;
        self.queue.tend();
        self.model.tend(now);
        self.model.forget_idle_lanes(now);
        let state = self.queue.world.snapshot();
        let demand = groups::demand(&*state, TOPIC, 1, GROUP, None, now).unwrap();
        let grant = self.queue.claim(limit);
        assert_eq!(demand == Demand::Ready, grant.is_some(), "{demand:?}");
        let (granted, ready) = (granted(grant.as_ref()), self.model.ready(now));
        let allowed = |window_ms: u64| {
            let (options, times) = (&self.model.options, self.model.delivered_at.iter());
            let recent = times.filter(|at| **at + window_ms > now).count() as u64;
            let left =
                |max: Option<u64>, used| max.map_or(u64::MAX, |max| max.saturating_sub(used));
            let limits = left(options.max_per_second, recent)
                .min(left(options.max_in_flight, self.model.leased()));
            limits.min(limit.into()).min(ready.len() as u64)
        };
        let expected = allowed(1_000 + RATE_STEP_MS)..=allowed(1_000);
        assert!(
            expected.contains(&(granted.len() as u64)),
            "{granted:?} of {ready:?}"
        );
        let Some(grant) = grant else {
            return;
        };
        let state = self.queue.world.snapshot();
        let (read, _) = fetch::fetch_granted(&*state, (TOPIC, GROUP), &grant, usize::MAX).unwrap();
        assert_eq!(
            read.len(),
            granted.len(),
            "every granted message can be read"
        );
        self.check_turns(&ready, &granted);
        for (offset, deliveries) in granted {
            assert!(ready.contains(&offset), "{offset} is not in {ready:?}");
            self.model.granted_end = self.model.granted_end.max(offset + 1);
            let open = self.model.get(offset);
            open.deliveries += 1;
            assert_eq!(deliveries, open.deliveries);
            open.lease = Some(grant.lease_id.clone());
            open.leased_until = Some(now + LEASE_MS);
            self.model.redelivered += u64::from(deliveries > 1);
            let is_limited = self.model.options.max_per_second.is_some();
            self.model.delivered_at.extend(is_limited.then_some(now));
        }
        self.leases.push((grant.lease_id, now + LEASE_MS));
    }

    /// Checks that no lane gets two turns while another one waits for its first.
    fn check_turns(&mut self, ready: &[Offset], granted: &[(Offset, u32)]) {
        let mut turns: BTreeMap<Sender, usize> = BTreeMap::new();
        for (offset, _) in granted {
            *turns.entry(self.model.lane(*offset)).or_default() += 1;
        }
        let lanes: BTreeSet<Sender> = ready.iter().map(|at| self.model.lane(*at)).collect();
        for lane in lanes {
            if turns.contains_key(&lane) {
                self.model.passed_by.remove(&lane);
                continue;
            }
            let passed_by = self.model.passed_by.entry(lane).or_default();
            for (other, count) in &turns {
                assert!(
                    passed_by.insert(*other) && *count == 1,
                    "{other:?} passes {lane:?} twice"
                );
            }
        }
    }

    /// Returns the id and the end of a lease, and the offsets that it holds.
    fn lease(&self, from_latest: usize) -> Option<(String, u64, Vec<Offset>)> {
        let (id, expires) = self.leases.iter().rev().nth(from_latest)?;
        Some((id.clone(), *expires, self.model.held(id)))
    }

    fn ack(&mut self, lease: usize, is_one: bool) {
        let Some((lease_id, _, mut held)) = self.lease(lease) else {
            return;
        };
        held.truncate(if is_one { 1 } else { held.len() });
        let (offsets, strict) = (held.clone(), true);
        let acked = self.queue.ack(Ack {
            lease_id,
            offsets,
            strict,
            ..Ack::default()
        });
        assert_eq!(acked.is_ok(), !held.is_empty(), "{acked:?}");
        for offset in held {
            if self.model.get(offset).leased_until.is_none() {
                // The item of an expired lease leaves its lane, which may thus lose its place.
                self.model.passed_by.clear();
            }
            self.model.remove(offset);
        }
    }

    fn nack(&mut self, lease: usize, is_one: bool, verdict: Verdict) {
        let Some((lease_id, _, mut held)) = self.lease(lease) else {
            return;
        };
        held.truncate(if is_one { 1 } else { held.len() });
        let offsets = if is_one { held.clone() } else { Vec::new() };
        let mut command = Nack {
            lease_id,
            offsets,
            ..Nack::default()
        };
        match verdict {
            Verdict::Failed { delay_ms, error } => {
                (command.delay_ms, command.error) = (delay_ms, error.into());
            }
            Verdict::Free { delay_ms } => (command.delay_ms, command.is_free) = (delay_ms, true),
            Verdict::Rejected => command.rejects = true,
        }
        let nacked = self.queue.nack(command.clone());
        assert_eq!(nacked.is_ok(), !held.is_empty(), "{nacked:?}");
        let (model, now) = (&mut self.model, self.queue.now);
        for offset in held {
            let open = model.get(offset);
            open.lease = None;
            open.deliveries -= u32::from(command.is_free);
            if !command.error.is_empty() {
                open.error.clone_from(&command.error);
            }
            if command.rejects || (!command.is_free && model.is_last_delivery(offset)) {
                model.give_up(offset);
            } else if command.is_free || command.delay_ms > 0 {
                model.retry_at(offset, now + command.delay_ms);
            } else {
                let backoff = model.backoff(offset);
                model.retry_at(offset, now + backoff);
            }
        }
        // An item of an expired lease has left its lane, which may thus have lost its place.
        model.passed_by.clear();
    }

    fn extend(&mut self, lease: usize) {
        let Some((lease_id, expires, held)) = self.lease(lease) else {
            return;
        };
        let now = self.queue.now;
        let command = Extend {
            topic_id: TOPIC,
            group: GROUP.into(),
            lease_id,
            lease_ms: 300,
        };
        let extended = self
            .queue
            .world
            .apply(now, |batch, at| groups::extend(batch, at, &command));
        assert_eq!(extended.is_ok(), !held.is_empty() && now < expires);
        if extended.is_ok() {
            let at = self.leases.len() - 1 - lease;
            self.leases[at].1 = now + 300;
            for offset in held {
                self.model.get(offset).leased_until = Some(now + 300);
            }
        }
    }

    fn release(&mut self, lease: usize) {
        let Some((lease_id, _, held)) = self.lease(lease) else {
            return;
        };
        let now = self.queue.now;
        let command = Release {
            topic_id: TOPIC,
            group: GROUP.into(),
            lease_id,
            from_offset: 0,
            undeliverable: None,
        };
        let released = self
            .queue
            .world
            .apply(now, |batch, at| groups::release(batch, at, &command));
        released.unwrap();
        for offset in held {
            let open = self.model.get(offset);
            (open.lease, open.deliveries) = (None, open.deliveries - 1);
            self.model.retry_at(offset, now);
        }
        self.model.passed_by.clear();
    }

    /// Names all dead letters, including those that were returned before.
    fn redrive(&mut self) {
        let all = 0..self.model.dead.len() as u64;
        let letters = all
            .map(|offset| DeadLetterId {
                partition: 0,
                offset,
            })
            .collect();
        let command = Redrive {
            topic_id: DEAD.topic_id,
            letters,
        };
        self.queue
            .run(|batch, at| groups::redrive(batch, at, &command));
        for (offset, ..) in &self.model.dead[self.redriven..] {
            self.model.open.push(Open {
                offset: *offset,
                ..Open::default()
            });
        }
        self.redriven = self.model.dead.len();
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(300))]

    #[test]
    fn a_queue_behaves_like_its_model(
        options in options(),
        steps in proptest::collection::vec(step(), 0..150),
    ) {
        let mut machine = Machine {
            queue: Queue::new(1, &options),
            model: Model { options, ..Model::default() },
            leases: Vec::new(),
            redriven: 0,
        };
        for step in steps {
            machine.run(step);
        }
        machine.queue.world.assert_sound(1);
        // Every message comes to an end, and leaves nothing behind.
        for _ in 0..2 * machine.model.open.len() {
            if !machine.model.open.is_empty() {
                for step in [Step::Wait(2_000), Step::Claim(100), Step::Ack(0, false)] {
                    machine.run(step);
                }
            }
        }
        machine.queue.world.assert_sound(1);
        prop_assert!(machine.model.open.is_empty(), "{:?}", machine.model.open);
        for kind in [Kind::QueueIndex, Kind::Deadline, Kind::JobCopy] {
            prop_assert_eq!(machine.queue.count(kind, TOPIC), 0, "{:?}", kind);
        }
        prop_assert_eq!(groups::leases(&*machine.queue.world.snapshot(), usize::MAX).unwrap(), 0);
    }
}
