//! Background work of a node, which no client has requested.

use std::sync::Arc;

use types::command::AuditSection;

use crate::requests::services::Services;
use crate::state::backup::BackupService;
use crate::state::consensus::Consensus;
use crate::topics::WakeSender;
use crate::upkeep::audit;

/// Gives a node access to its services for background work. These calls check no rights. The HTTP
/// and PostgreSQL servers run requests of clients, so they must not get this value.
pub struct Background {
    consensus: Consensus,
    services: Arc<Services>,
}

impl Background {
    /// Creates the access to `services`.
    pub fn new(consensus: Consensus, services: Arc<Services>) -> Background {
        Background {
            consensus,
            services,
        }
    }

    /// Starts the tasks that requests need and that change only this node. They end with the node.
    pub fn start_local_tasks(&self) {
        self.services.live.start_relay();
        let services = Arc::clone(&self.services);
        tokio::spawn(async move { services.sql.end_locked_out().await });
        tokio::spawn(self.services.files.clone().keep_chunks());
        self.services.files.watch_bucket();
    }

    /// Starts the tasks that write to the log, to a bucket or to other programs. They only have
    /// work on the leader, and end with the node.
    pub fn start_work(&self, wake_sender: Arc<dyn WakeSender>) {
        let Services {
            sql, topics, files, ..
        } = &*self.services;
        tokio::spawn(topics.clone().keep_lease_time());
        tokio::spawn(topics.clone().keep_retention());
        tokio::spawn(topics.clone().remove_unused_groups());
        tokio::spawn(topics.clone().tend_groups());
        tokio::spawn(topics.clone().send_wake_ups(wake_sender));
        tokio::spawn(sql.jobs().clone().send_due_messages());
        for section in AuditSection::ALL {
            tokio::spawn(audit::keep_retention(self.consensus.clone(), section));
        }
        tokio::spawn(sql.jobs().clone().remove_expired_rows());
        tokio::spawn(sql.jobs().clone().run());
        tokio::spawn(sql.jobs().clone().keep_up());
        tokio::spawn(sql.temporary().clone().run());
        tokio::spawn(self.services.live.clone().tend_logs());
        let services = Arc::clone(&self.services);
        tokio::spawn(async move {
            let write = |job, step| services.sql.write_for_job(job, step);
            services.sql.jobs().run_every_user(write).await;
        });
        tokio::spawn(files.clone().remove_unused());
        files.start_bucket_tasks();
    }

    /// Returns the service for the scheduled backups.
    pub fn backups(&self) -> &BackupService {
        &self.services.backup
    }
}
