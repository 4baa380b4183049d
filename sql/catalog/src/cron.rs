//! Reads the schedules of CREATE SCHEDULE, and their times.

use storage::check::under;
use storage::keys::cron as keys;
use storage::{Pair, Read};
use types::cron::Schedule;
use types::ids::{TopicId, Version, WallTimeUs};
use types::schema::Topic;

use crate::catalog::{Found, corrupt, decode, versioned};

/// Returns the schedule of a topic that has this name.
///
/// # Errors
/// If the storage fails.
pub fn schedule(
    read: &dyn Read,
    topic: &Topic,
    name: &str,
) -> storage::Result<Option<Found<Schedule>>> {
    if !topic.has_schedules {
        return Ok(None);
    }
    let key = keys::definition(topic.id, name);
    let stored = read.get(&key)?;
    stored
        .map(|stored| schedule_in((key.into(), stored)))
        .transpose()
}

/// Decodes the stored definition of a schedule.
///
/// # Errors
/// If it is damaged.
pub fn schedule_in((key, stored): Pair) -> storage::Result<Found<Schedule>> {
    let (version, json) = versioned(&key, &stored)?;
    let record: Schedule = decode(&key, json)?;
    Ok(Found {
        key: key.into(),
        version,
        record: record.into(),
    })
}

/// Returns the time under [`keys::next`] or [`keys::last`].
///
/// # Errors
/// If the storage fails.
pub fn time(read: &dyn Read, key: &[u8]) -> storage::Result<Option<WallTimeUs>> {
    let found = read.get(key)?.map(|stored| time_in(key, &stored));
    Ok(found.transpose()?.map(|(_, at)| at))
}

/// Decodes a stored time.
///
/// # Errors
/// If it is damaged.
pub fn time_in(key: &[u8], stored: &[u8]) -> storage::Result<(Version, WallTimeUs)> {
    let (version, value) = versioned(key, stored)?;
    let bytes = <[u8; 8]>::try_from(value).map_err(|_| corrupt(key, "the value is not a time"))?;
    Ok((version, WallTimeUs::from_be_bytes(bytes)))
}

/// A schedule whose next time has come.
#[derive(Debug)]
pub struct DueSchedule {
    /// That time.
    pub at: WallTimeUs,
    /// The version of its record.
    pub version: Version,
    /// The topic of the schedule.
    pub topic: TopicId,
    /// The name of the schedule.
    pub name: String,
}

/// Returns the schedules that are due at the time `now`, the earliest first. Reads one small record
/// of every schedule.
///
/// # Errors
/// If the storage fails.
pub fn due(read: &dyn Read, now: WallTimeUs) -> storage::Result<Vec<DueSchedule>> {
    let mut all = Vec::new();
    for pair in under(read, &keys::next_prefix()) {
        let (key, stored) = pair?;
        let (version, at) = time_in(&key, &stored)?;
        if at <= now {
            let (topic, name) = keys::split_time(&key).map_err(|_| corrupt(&key, "invalid key"))?;
            all.push(DueSchedule {
                at,
                version,
                topic,
                name,
            });
        }
    }
    all.sort_by_key(|due| due.at);
    Ok(all)
}
