//! Leases the messages of a queue.

use storage::{Batch, keys};
use types::command::Claim;
use types::ids::{Offset, PartitionId};
use types::outcome::GrantedRange;
use types::queue::GroupOptions;

use super::allowance;
use super::index::{Index, LetGo};
use super::turns::Rounds;
use crate::ApplyContext;
use crate::groups::budget::Budget;
use crate::groups::children::repairs;
use crate::groups::lease_id::LeaseId;
use crate::groups::record::{self, Group};
use crate::limits::{GROUP_IN_FLIGHT_MAX, TEND_MAX};

/// Bounds of the number of messages for which a claim tends a partition because of its limit.
const TENDED: (usize, usize) = (16, 256);

/// Returns the number of messages for which a claim tends a partition. A claim may visit every
/// partition, so they share the work of one command.
pub fn tended_max(command: &Claim) -> usize {
    let wanted = (command.limit as usize).clamp(TENDED.0, TENDED.1);
    wanted.max(TEND_MAX / command.partitions as usize)
}

/// Leases the messages of one partition whose turn it is, within the limits of the group. Returns
/// them in offset order. The group must not be paused. The caller stores the record of the lease.
pub fn grant(
    batch: &mut Batch,
    at: ApplyContext,
    command: &Claim,
    options: &GroupOptions,
    partition: PartitionId,
) -> storage::Result<Vec<GrantedRange>> {
    let place = (command.topic_id, command.group.as_str(), partition);
    let group_key = keys::topics::group(command.topic_id, &command.group);
    let mut group: Group = record::required(batch, &group_key)?;
    let mut index = Index::open(batch, at, place, options)?;
    let leased_before = index.summary.leased;
    let tail = index.tend(tended_max(command))?;
    group.leased = (group.leased + index.summary.leased).saturating_sub(leased_before);
    let limit = allowance::allowed(options, &group, at.lease_time)
        .min(GROUP_IN_FLIGHT_MAX.saturating_sub(index.summary.leased))
        .min(u64::from(command.limit));
    let mut granted: Vec<(Offset, u32)> = Vec::new();
    let mut budget = Budget::new(at, command, partition);
    let mut rounds = Rounds::of(at, command, (options, &group));
    for _ in 0..limit {
        let round = rounds.as_mut().map(|rounds| index.pass_turns(rounds));
        let round = round.transpose()?;
        let Some(offset) = index.next_turn()? else {
            break;
        };
        if !budget.take_one(index.batch, offset)? {
            break;
        }
        if let Some((rounds, round)) = rounds.as_mut().zip(round) {
            index.count_turn(rounds, round)?;
        }
        index.take_turn(offset)?;
        if index.is_removed(offset, tail)? {
            index.remove_missed(offset)?;
            continue;
        }
        index.let_go(offset, LetGo::Lost)?;
        index.lease_until(offset, at.lease_time.saturating_add(command.lease_ms))?;
        let item = index.item(offset)?;
        item.set_lease(Some(LeaseId::of(at.version)));
        item.deliveries = item.deliveries.saturating_add(1);
        let (deliveries, has_waited) = (item.deliveries, std::mem::take(&mut item.has_waited));
        if item.has_steps {
            repairs::repeat_joins(index.batch, place, offset)?;
        }
        index.cursor.redelivered += u64::from(deliveries > 1 && !has_waited);
        index.keep_in_new_index(offset);
        index.begin_attempt(offset, &command.consumer_id)?;
        granted.push((offset, deliveries));
    }
    index.finish()?;
    rounds.inspect(|rounds| rounds.store(batch));
    if options.max_per_second.is_some() && !granted.is_empty() {
        let mut group: Group = record::required(batch, &group_key)?;
        allowance::record(options, &mut group, granted.len() as u64, at.lease_time);
        record::store(batch, group_key, &group);
    }
    granted.sort_unstable();
    let runs = granted.chunk_by(|a, b| (a.0 + 1, a.1) == *b);
    let range = |run: &[(Offset, u32)]| GrantedRange {
        start: run[0].0,
        end: run[0].0 + run.len() as u64,
        deliveries: run[0].1,
    };
    Ok(runs.map(range).collect())
}
