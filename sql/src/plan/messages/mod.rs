//! Plans the statements about topics and consumer groups, and builds the messages of rows.

pub(super) mod backfill;
pub(super) mod conversions;
pub(super) mod cron;
pub(super) mod dropped_sources;
pub(super) mod due_messages;
mod events;
pub(super) mod groups;
mod job_policies;
mod json_values;
pub(super) mod limits;
pub(super) mod publish;
pub(super) mod queues;
pub(super) mod redrive;
pub(super) mod restored;
pub(super) mod routes;
mod scheduled_writers;
pub(super) mod schedules;
pub(super) mod shown_jobs;
pub(super) mod steps;
pub(super) mod topics;
mod wake_ups;
