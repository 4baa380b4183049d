//! Background work of a node, which no client has requested.

use std::sync::Arc;

use types::command::AuditSection;

use super::audit;
use super::driver::Driver;
use crate::requests::services::Services;
use crate::state::backup::BackupService;
use crate::state::consensus::Consensus;
use crate::topics::WakeSender;

/// Gives a node access to its services for background work. These calls check no rights. The HTTP
/// and PostgreSQL servers run requests of clients, so they must not get this value.
pub struct Background {
    pub(crate) consensus: Consensus,
    pub(crate) services: Arc<Services>,
    pub(crate) driver: Driver,
}

impl Background {
    /// Starts the tasks that requests need and that change only this node. They end with the node.
    pub fn start_local_tasks(&self) {
        self.services.live.start_relay();
        let services = Arc::clone(&self.services);
        tokio::spawn(async move { services.sql.end_locked_out().await });
        let (files, driver) = (&self.services.files, &self.driver);
        driver.spawn("file_repair", |t| files.clone().keep_chunks(t));
        files.watch_bucket(driver);
    }

    /// Starts the tasks that write to the log, to a bucket or to other programs. They only have
    /// work on the leader, and end with the node.
    pub fn start_work(&self, wake_sender: Arc<dyn WakeSender>) {
        let (services, driver) = (&self.services, &self.driver);
        let (topics, jobs, files) = (&services.topics, services.sql.jobs(), &services.files);
        let (temporary, live) = (services.sql.temporary(), &services.live);
        driver.spawn("lease_time", |t| topics.clone().keep_lease_time(t));
        driver.spawn("retention", |t| topics.clone().keep_retention(t));
        driver.spawn("idle_groups", |t| topics.clone().remove_unused_groups(t));
        driver.spawn("tending", |t| topics.clone().tend_groups(t));
        driver.spawn("wake_ups", |t| topics.clone().send_wake_ups(wake_sender, t));
        driver.spawn("schedules", |t| jobs.clone().send_due_messages(t));
        for section in AuditSection::ALL {
            let run = |task| audit::keep_retention(self.consensus.clone(), section, task);
            driver.spawn("audit_retention", run);
        }
        driver.spawn("expiry", |t| jobs.clone().remove_expired_rows(t));
        driver.spawn("jobs", |t| jobs.clone().run(t));
        driver.spawn("upkeep", |t| jobs.clone().keep_up(t));
        driver.spawn("temporary_tables", |t| temporary.clone().run(t));
        driver.spawn("change_logs", |t| live.clone().tend_logs(t));
        let services = Arc::clone(services);
        driver.spawn("every_user", |task| async move {
            let write = |job, step| services.sql.write_for_job(job, step);
            services.sql.jobs().run_every_user(write, task).await;
        });
        driver.spawn("file_sweep", |t| files.clone().remove_unused(t));
        files.start_bucket_tasks(driver);
    }

    /// Returns the service for the scheduled backups.
    pub fn backups(&self) -> &BackupService {
        &self.services.backup
    }
}
