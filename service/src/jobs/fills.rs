//! Lets a commit wait for the indexes of texts and vectors that its transaction has left to a job.
//!
//! That job changes the record of its table, so the next migration would conflict with it.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use types::Result;
use types::ids::TableId;

use super::JobService;
use crate::deadline::Deadline;
use crate::limits::JOB_WAIT_INTERVAL_MS;

impl JobService {
    /// Waits until these tables have no index to fill. The commit has succeeded, so this gives up
    /// without an error, while half of the time is left for the response.
    pub(crate) async fn wait_for_fills(&self, tables: &BTreeSet<TableId>, deadline: &Deadline) {
        for table in tables {
            if let Err(error) = Box::pin(self.wait_for_fill(*table, deadline)).await {
                tracing::debug!(%error, "stopped waiting for an index");
                return;
            }
        }
    }

    async fn wait_for_fill(&self, table: TableId, deadline: &Deadline) -> Result<()> {
        let margin = deadline.at().saturating_duration_since(Instant::now()) / 2;
        let mut seen = None;
        while Instant::now() + margin < deadline.at()
            && self.consensus.raft().leadership().is_leader
        {
            let state = self.consensus.local_view().state;
            let found = self
                .consensus
                .stored(self.catalog.table_by_id(&*state, table))?;
            let mut indexes = found.iter().flat_map(|found| &found.record.indexes);
            let Some(index) = indexes.find(|of| of.is_filled && of.staleness.is_some()) else {
                break;
            };
            if let Some(job) = index.rebuilt_by {
                let job = self.consensus.stored(self.catalog.job(&*state, job))?;
                let step = job.map(|job| job.version);
                if std::mem::replace(&mut seen, step) != step {
                    deadline.note_progress();
                }
            } else {
                self.upkeep_wanted.notify_one();
            }
            tokio::time::sleep(Duration::from_millis(JOB_WAIT_INTERVAL_MS)).await;
        }
        Ok(())
    }
}
