//! Backups, and restores of clusters, tables and rows.

mod backup;
mod backup_faults;
mod large_backups;
mod restored_rows;
mod restored_schedules;
pub mod restored_tables;
mod scheduled_backups;
