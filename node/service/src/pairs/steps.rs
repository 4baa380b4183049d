//! Plans the steps that the leader takes in the background, with the functions that it uses.

use std::sync::Arc;

use sql::{DueSearch, NextExpiry, Plan, StepInput};
use topics::changes::upkeep;
use types::command::{Change, CommandKind, Envelope, Expectation, Release, Write};
use types::ids::JobId;

use super::database::Database;
use super::script::Step;
use crate::files::bucket;
use crate::limits::GROUPS_REMOVED_MAX;

impl Step {
    /// Returns the first write that the step would propose, if it has work.
    pub fn plan(self, database: &Database) -> sql::Result<Option<Envelope>> {
        let (state, catalog, now) = (database.state(), database.catalog(), database.now());
        Ok(match self {
            Step::RunJob => match database.running_jobs()?.first() {
                Some(job) => job_step(database, *job)?,
                None => None,
            },
            Step::SwitchZones => database.planner().switch_zones(&state, now)?.map(of_plan),
            Step::Repair => database.planner().next_repair(&state, now)?.map(of_plan),
            Step::RewindSchedules => database
                .planner()
                .rewind_schedules(&state, now)?
                .map(of_plan),
            Step::ExpireRows => expiry(database)?,
            Step::SendDue => due_messages(database)?,
            Step::FireSchedules => {
                let firing = database.planner().fire_schedules(&state, now)?;
                firing.map(|firing| of_plan(firing.plan))
            }
            Step::Retain => crate::topics::first_cut(catalog, &state, now)?,
            Step::Release => catalog.topic(&*state, "s", "e")?.map(|topic| {
                let release = Release {
                    topic_id: topic.record.id,
                    group: "g".to_owned(),
                    lease_id: database.lease().to_owned(),
                    ..Release::default()
                };
                envelope(
                    vec![Expectation::exists(topic.key)],
                    [CommandKind::Release(release)],
                )
            }),
            Step::RemoveIdleGroups => {
                let unused = topics::groups::unused(&*state, now, GROUPS_REMOVED_MAX)?;
                Some(envelope(Vec::new(), unused))
            }
            Step::TendGroups => {
                let due = topics::groups::untended(&*state, database.lease_time())?;
                Some(envelope(
                    Vec::new(),
                    due.into_iter().map(CommandKind::TendGroup),
                ))
            }
            Step::Follow => match catalog.table(&*state, "s", "t")? {
                Some(table) => upkeep::follow(&*state, table.record.storage_id(), now)?,
                None => None,
            },
            Step::TendLogs => crate::live::due_writes(catalog, &*state, now)?.pop(),
            Step::BeginUploadPeriod => {
                let (is_next, begins) = sql::uploads::begin_next(&*state)?;
                Some(write(vec![is_next], vec![begins]))
            }
            Step::IndexFiles => crate::files::index::next_step(catalog, &*state)?,
            Step::SweepFiles => crate::files::first_sweep(catalog, &state)?,
            Step::WalkFiles => bucket::steps::walk(&*state)?,
            Step::MoveFiles => bucket::tests::finish(&*state),
            Step::DeleteObjects => bucket::tests::delete(&*state, now),
        })
    }
}

pub fn job_step(database: &Database, job: JobId) -> sql::Result<Option<Envelope>> {
    if let Some(found) = database.catalog().job(&*database.state(), job)?
        && let Some(owner) =
            (database.planner()).next_owner_of(&*database.state(), &found.record)?
    {
        return database.plan_for_owner(&found, &owner);
    }
    let input = StepInput {
        index: database.index(),
        now: database.now(),
        ..StepInput::default()
    };
    let step = database.planner().job_step(&database.state(), job, input)?;
    Ok(step.map(|step| of_plan(step.plan)))
}

fn expiry(database: &Database) -> sql::Result<Option<Envelope>> {
    let state = database.state();
    for table in database.catalog().all_tables(&*state)? {
        let search = database
            .planner()
            .next_expiry(&state, &table, database.now(), &[])?;
        if let NextExpiry::Now { plan, .. } = search.next {
            return Ok(Some(of_plan(*plan)));
        }
    }
    Ok(None)
}

fn due_messages(database: &Database) -> sql::Result<Option<Envelope>> {
    let state = database.state();
    for table in database.catalog().all_tables(&*state)? {
        let record = Arc::clone(&table.record);
        for route in record.routes.iter().filter(|of| of.deliver_at.is_some()) {
            let search = DueSearch {
                table: database.catalog().table_by_id(&*state, record.id)?.unwrap(),
                topic: route.topic_id,
                now: database.now(),
                from: Vec::new(),
                is_contended: false,
            };
            if let Some(plan) = database.planner().due_messages(&state, &search)?.plan {
                return Ok(Some(of_plan(plan)));
            }
        }
    }
    Ok(None)
}

pub fn of_plan(plan: Plan) -> Envelope {
    Envelope {
        expectations: plan.expectations,
        commands: plan.commands,
        ..Envelope::default()
    }
}

fn write(expectations: Vec<Expectation>, changes: Vec<Change>) -> Envelope {
    let write = Write {
        delete_ranges: Vec::new(),
        changes,
    };
    envelope(expectations, [CommandKind::Write(write)])
}

pub fn envelope(
    expectations: Vec<Expectation>,
    commands: impl IntoIterator<Item = CommandKind>,
) -> Envelope {
    Envelope {
        expectations,
        commands: commands.into_iter().map(Into::into).collect(),
        ..Envelope::default()
    }
}
