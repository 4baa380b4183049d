//! Plans the entry with which a cluster switches to the current time zone database
//! (docs/adr/0070-time-zones.md).

use std::sync::Arc;

use sql_catalog::answer::Answer;
use sql_catalog::catalog::{corrupt, unchanged};
use sql_catalog::cron;
use sql_catalog::failure::Result;
use sql_catalog::session::Session;
use sql_functions::times::cron::CronTimes;
use sql_functions::values::datetime::zone_data::ZoneData;
use storage::keys::{self, Kind, meta};
use storage::{Read, Snapshot};
use types::command::Expectation;
use types::ids::WallTimeUs;
use types::schema::{Role, Table};

use crate::plan::context::{Context, Planner};
use crate::plan::draft::{Draft, Plan, json};
use crate::plan::schema::{stale_indexes, zoned};
use crate::plan::unchanged::prefix_unchanged;

impl Planner {
    /// Plans the switch. Returns `None` if it is done, or must wait for a job.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn switch_zones(&self, read: &Arc<dyn Snapshot>, now: WallTimeUs) -> Result<Option<Plan>> {
        if ZoneData::of(&**read)? == ZoneData::Current {
            return Ok(None);
        }
        let context = Context::new(self, read, Session::new("", Role::System, now));
        let mut draft = Draft::default();
        for found in context.search_tables()? {
            let mut marked = None;
            for (at, index) in found.record.indexes.iter().enumerate() {
                if zoned::uses_zones(&found.record, index)? {
                    let table = marked.get_or_insert_with(|| Table::clone(&found.record));
                    stale_indexes::mark(&mut draft, table, at);
                }
            }
            match marked {
                // The job would keep the entries that it has made so far.
                Some(_) if found.record.jobs().next().is_some() => return Ok(None),
                Some(table) => draft.put(found.key, json(&table)),
                None => {}
            }
        }
        move_schedules(&**read, &mut draft, now)?;
        draft.expect([
            Expectation::absent(meta::time_zones()),
            prefix_unchanged(&**read, &Kind::Table.prefix())?,
            prefix_unchanged(&**read, &Kind::Cron.prefix())?,
        ]);
        draft.put(meta::time_zones(), ZoneData::Current.name().into());
        Ok(Some(draft.into_plan(Answer::done(""))?))
    }
}

fn move_schedules(read: &dyn Read, draft: &mut Draft, now: WallTimeUs) -> Result<()> {
    for stored in cron::due(read, WallTimeUs::MAX - 1)? {
        let key = keys::cron::definition(stored.topic, &stored.name);
        let definition = read
            .get(&key)?
            .ok_or_else(|| corrupt(&key, "the time has no schedule"))?;
        let schedule = cron::schedule_in((key.into(), definition))?.record;
        if let Ok(times) = CronTimes::parse(&schedule.cron, &schedule.time_zone)
            && let Some(next) = times.with_current_zones(stored.at, now)
            && next != stored.at
        {
            let key = keys::cron::next(stored.topic, &stored.name);
            draft.expect(unchanged(&key, stored.version));
            draft.put(key, next.to_be_bytes().to_vec());
        }
    }
    Ok(())
}
