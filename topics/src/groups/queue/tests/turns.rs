//! Priorities and turns hold across partitions.

use std::collections::BTreeMap;

use types::command::{NO_TABLE, RouteTarget, RowEvent};
use types::ids::PartitionId;
use types::outcome::Grant;
use types::queue::{DEFAULT_PRIORITY, FairBy, GroupOptions};

use super::examples::{later, of};
use super::{Queue, granted};
use crate::groups::tests::{GROUP, TOPIC};
use crate::{append, fetch};

const PARTITIONS: u32 = 8;

impl Queue {
    fn send(&mut self, partition: PartitionId, (tenant, key): (&str, &str), priority: u32) {
        let target = RouteTarget {
            topic_id: TOPIC,
            partition,
            key: Some(format!("{tenant}{key}")),
            tenant: tenant.to_owned(),
            priority,
            payload: 0,
        };
        let event = RowEvent {
            table_id: NO_TABLE,
            targets: vec![target],
            ..RowEvent::default()
        };
        self.run(|batch, at| append::append(batch, at, &event, Some(b"x"), &mut Vec::new()));
    }

    fn tenants(&self, grant: &Grant) -> Vec<String> {
        let read = fetch::fetch_granted(&*self.world.snapshot(), (TOPIC, GROUP), grant, usize::MAX);
        let tenant = |of: &fetch::Fetched| of.message().unwrap().notes().unwrap().tenant;
        read.unwrap().0.iter().map(tenant).collect()
    }
}

#[test]
fn a_claim_chooses_a_partition_with_the_best_priority() {
    let mut queue = Queue::new(PARTITIONS, &GroupOptions::default());
    for number in 0..16 {
        queue.send(number % PARTITIONS, ("usual", ""), DEFAULT_PRIORITY);
    }
    for (partition, tenant, priority) in [
        (6, "first", 1),
        (0, "last", 5),
        (3, "second", 2),
        (6, "first", 1),
    ] {
        queue.send(partition, (tenant, ""), priority);
    }
    let delayed = queue.claim(1).unwrap();
    queue.nack(later(&delayed, 50)).unwrap();
    let mut order = Vec::new();
    while let Some(grant) = queue.claim(1) {
        order.extend(queue.tenants(&grant));
        queue.ack(of(&grant)).unwrap();
        queue.now += 20;
    }
    order.dedup();
    assert_eq!(
        order,
        ["first", "second", "usual", "first", "usual", "last"]
    );
}

#[test]
fn a_tenant_in_one_partition_gets_as_many_turns_as_one_in_all() {
    let fair = GroupOptions {
        fair_by: FairBy::Tenant.into(),
        ..GroupOptions::default()
    };
    let ordered = GroupOptions {
        ordered_by_key: true,
        ..fair.clone()
    };
    let capped = GroupOptions {
        max_in_flight_per_tenant: Some(9),
        ..fair.clone()
    };
    for (options, limit) in [(&fair, 1), (&fair, 4), (&ordered, 1), (&capped, 1)] {
        let mut queue = Queue::new(PARTITIONS, options);
        for number in 0..64 {
            for large in ["a", "b"] {
                let partition = number % PARTITIONS;
                queue.send(partition, (large, &partition.to_string()), DEFAULT_PRIORITY);
            }
        }
        (0..32).for_each(|_| queue.send(5, ("small", ""), DEFAULT_PRIORITY));
        let mut turns: BTreeMap<String, usize> = BTreeMap::new();
        for claim in 1..=48 / limit {
            let grant = queue.claim(limit).unwrap();
            assert_eq!(granted(Some(&grant)).len(), limit as usize);
            for tenant in queue.tenants(&grant) {
                *turns.entry(tenant).or_default() += 1;
            }
            queue.ack(of(&grant)).unwrap();
            let (least, most) = (turns.values().min().unwrap(), turns.values().max().unwrap());
            let is_fair = turns.len() == 3 && *most <= 2 * least;
            assert!(
                is_fair || claim * limit < 24,
                "{turns:?} with {limit} in {options:?}"
            );
        }
        queue.world.assert_sound(PARTITIONS);
    }
}

#[test]
fn no_partition_of_a_tenant_waits_for_its_others() {
    let fair = GroupOptions {
        fair_by: FairBy::Tenant.into(),
        ..GroupOptions::default()
    };
    let mut queue = Queue::new(2, &fair);
    for _ in 0..20 {
        for (partition, tenant) in [(0, "small"), (0, "tiny"), (0, "large"), (1, "large")] {
            queue.send(partition, (tenant, ""), DEFAULT_PRIORITY);
        }
    }
    let mut of_large = [0, 0];
    for _ in 0..45 {
        let grant = queue.claim(1).unwrap();
        of_large[grant.partition as usize] += usize::from(queue.tenants(&grant) == ["large"]);
    }
    assert!(of_large.iter().all(|turns| *turns >= 3), "{of_large:?}");
}
