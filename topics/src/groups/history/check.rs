//! The rules of the history of deliveries ([`crate::check`]).

use storage::check::{Fields, under, violation};
use storage::keys::history::{HistoryKeys, number};
use storage::{Result, ensure, keys};
use types::history::{Delivery, DeliveryOutcome};
use types::ids::TopicId;

use super::size;
use crate::check::state::State;
use crate::groups::queue::check::item_at;
use crate::groups::queue::records::{History, Status};
use crate::groups::record::{self, Group};

/// A key is one of the three of a delivery, which all exist.
pub(crate) fn delivery(state: &State<'_>, key: &[u8], stored: &[u8]) -> Result<()> {
    let mut fields = Fields::of(key);
    let (topic, group) = (fields.u32()?, fields.name()?);
    let (of, number) = (HistoryKeys::new(topic, &group), number(key).unwrap_or(0));
    let delivery: Option<Delivery> = record::load(state.read, &of.record(number))?;
    let delivery = delivery.ok_or_else(|| violation(format!("delivery {number} has no record")))?;
    let [own, entries @ ..] = of.all(number, &delivery);
    if key != own {
        let is_entry = stored.is_empty() && entries.iter().any(|entry| entry == key);
        ensure!(is_entry, "the entry does not fit delivery {number}");
        return Ok(());
    }
    for entry in entries {
        ensure!(state.has(&entry)?, "an index lacks delivery {number}");
    }
    let found: Option<Group> = record::load(state.read, &keys::topics::group(topic, &group))?;
    let history = found.and_then(|found| found.history);
    let is_known = history.is_some_and(|of| (of.first..=of.last).contains(&number));
    ensure!(is_known, "group {group:?} does not know delivery {number}");
    let is_running = delivery.outcome() == DeliveryOutcome::Running;
    ensure!(
        is_running == delivery.ended_at.is_none(),
        "delivery {number} has only one of an outcome and an end"
    );
    if is_running {
        let item = item_at(state, (topic, &group, delivery.partition), delivery.offset)?;
        let is_leased = item.status() == Status::Leased && item.delivery == number;
        ensure!(is_leased, "delivery {number} would run for ever");
    }
    Ok(())
}

/// A group knows the size of its records.
pub(crate) fn counted(state: &State<'_>, group: (TopicId, &str), of: &History) -> Result<()> {
    let (keys, mut bytes) = (HistoryKeys::new(group.0, group.1), 0);
    for pair in under(state.read, &keys.records()) {
        let (key, stored) = pair?;
        let delivery: Delivery = record::decode(&key, &stored)?;
        bytes += size(&keys.all(number(&key).unwrap_or(0), &delivery), &delivery);
    }
    let counted = of.bytes;
    ensure!(
        bytes == counted,
        "its history counts {counted} bytes instead of {bytes}"
    );
    Ok(())
}
