//! The rules of the schedules of CREATE SCHEDULE.

use sql_catalog::cron::time_in;
use sql_catalog::failure::Result;
use sql_functions::times::cron::CronTimes;
use storage::check::violation;
use storage::ensure;
use storage::keys::cron as keys;
use types::cron::Schedule;

use super::state::{State, record};

pub(super) fn definition(state: &State<'_>, key: &[u8], stored: &[u8]) -> Result<()> {
    let schedule: Schedule = record(key, stored)?;
    let (topic, name) = (schedule.topic_id, &schedule.name);
    let is_own = key == keys::definition(topic, name);
    ensure!(is_own, "it has the record of {name:?} of topic {topic}");
    let is_noted = state.topic(topic)?.has_schedules;
    ensure!(is_noted, "topic {topic} is not marked as having schedules");
    let has_time = state.has(&keys::next(topic, name))?;
    ensure!(has_time, "schedule {name:?} has no next time");
    CronTimes::parse(&schedule.cron, &schedule.time_zone)?;
    Ok(())
}

pub(super) fn time(state: &State<'_>, key: &[u8], stored: &[u8]) -> Result<()> {
    let (topic, name) = keys::split_time(key).map_err(|_| violation("the key is invalid"))?;
    time_in(key, stored)?;
    let exists = state.has(&keys::definition(topic, &name))?;
    ensure!(exists, "schedule {name:?} of topic {topic} does not exist");
    Ok(())
}
