//! Runs the scheduled backups while this node leads the cluster.

use std::sync::Arc;

use service::auth::founding;
use service::state::backup::BackupService;
use service::state::consensus::Consensus;
use tokio::runtime::Handle;
use tokio::sync::watch;

use super::error::ServeError;
use crate::backup::failures::{Failures, Task};
use crate::backup::schedule::{self, Schedule, Scheduled};
use crate::config::Config;

/// Starts the backups, if the configuration has a schedule. They end when the node stops.
pub fn start(
    config: &Config,
    service: &BackupService,
    consensus: &Consensus,
    report: watch::Sender<raft::Report>,
    mut stopping: watch::Receiver<bool>,
) -> Result<Arc<Scheduled>, ServeError> {
    let scheduled = Arc::new(Scheduled {
        schedule: config
            .backups
            .clone()
            .filter(|_| config.has_background_work),
        failures: Failures::new(report),
    });
    if scheduled.schedule.is_none() {
        return Ok(scheduled);
    }
    let (own, runtime) = (Arc::clone(&scheduled), Handle::current());
    let (service, consensus) = (service.clone(), consensus.clone());
    let work = move || {
        runtime.block_on(async {
            let Some(schedule) = &own.schedule else {
                return;
            };
            tokio::select! {
                () = while_leading(schedule, &own, &service, &consensus) => {}
                // An error means that the node has stopped.
                _ = stopping.wait_for(|is_stopping| *is_stopping) => {}
            }
        });
    };
    // Use a thread with `block_on`, as the main thread does for commands. The futures of the
    // commands need not be `Send`, which `tokio::spawn` would require.
    let thread = std::thread::Builder::new().name("backups".to_owned());
    thread
        .spawn(work)
        .map_err(|error| ServeError::new(format!("cannot start threads: {error}")))?;
    Ok(scheduled)
}

async fn while_leading(
    schedule: &Schedule,
    own: &Scheduled,
    service: &BackupService,
    consensus: &Consensus,
) {
    // A new cluster has a leader before its first entry. A backup would be empty then.
    let mut applied = consensus.applied_watch();
    while matches!(founding::cluster(&*consensus.local_view().state), Ok(None)) {
        if applied.changed().await.is_err() {
            return;
        }
    }
    let mut leadership = consensus.leadership_watch();
    let mut later = leadership.clone();
    // An error means that the node has stopped.
    while leadership.wait_for(|now| now.ready_to_plan).await.is_ok() {
        tokio::select! {
            () = schedule::run(schedule, service.clone(), &own.failures) => {}
            _ = later.wait_for(|now| !now.ready_to_plan) => {}
        }
        own.failures.clear(Task::Backup);
        own.failures.clear(Task::Archive);
    }
}
