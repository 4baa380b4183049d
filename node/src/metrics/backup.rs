//! Metrics about backups.

use types::schema::BackupRecord;

use super::text::{Family, Text};
use crate::backup::schedule::Scheduled;

const FINISHED: Family = Family::gauge(
    "duet_backup_finished_seconds",
    "Time at which the last complete backup finished, in seconds since 1970; 0 if there is none.",
);

const SIZE: Family = Family::gauge(
    "duet_backup_size_bytes",
    "Size of the last complete backup before compression; 0 if it is unknown.",
);

const DURATION: Family = Family::gauge(
    "duet_backup_duration_seconds",
    "Time that the last complete backup took; 0 if it is unknown.",
);

const ARCHIVED: Family = Family::gauge(
    "duet_backup_archived_seconds",
    "Time up to which the log is archived, in seconds since 1970; 0 if it never was.",
);

const INTERVAL: Family = Family::gauge(
    "duet_backup_interval_seconds",
    "Time between two scheduled backups; 0 if this node makes none.",
);

const FAILURES: Family = Family::counter(
    "duet_backup_failures_total",
    "Scheduled backups and archives of the log that have failed on this node.",
);

/// Writes the metrics of the last complete backup, the archived log and the schedule.
pub fn render(
    text: &mut Text,
    last: Option<&BackupRecord>,
    archive: Option<&BackupRecord>,
    scheduled: &Scheduled,
) {
    let seconds = |record: &BackupRecord| record.finished_at.div_euclid(1_000_000);
    text.one(&FINISHED, last.map_or(0, seconds));
    text.one(&SIZE, last.map_or(0, |record| record.bytes));
    let took = last.map_or(0, |record| record.duration_ms);
    text.one(&DURATION, took as f64 / 1_000.0);
    text.one(&ARCHIVED, archive.map_or(0, seconds));
    let schedule = scheduled.schedule.as_ref();
    text.one(&INTERVAL, schedule.map_or(0, |of| of.interval.as_secs()));
    text.one(&FAILURES, scheduled.failures.count());
}
