//! Lets a request wait for the jobs that fill its indexes of texts and vectors. Its statements have
//! succeeded, so it gives up without an error, while half of the time is left for the response.
//!
//! Such a job changes the record of its table, so the next migration would conflict with it.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use types::Result;
use types::ids::{JobId, TableId};
use types::schema::Index;

use super::JobService;
use crate::limits::JOB_WAIT_INTERVAL_MS;
use crate::requests::deadline::Deadline;
use crate::upkeep::logged::logged;

impl JobService {
    /// Waits until these tables have no index that a transaction has left to a job.
    pub(crate) async fn wait_for_fills(&self, tables: &BTreeSet<TableId>, deadline: &Deadline) {
        for table in tables {
            let waited = self.wait_for_fill(*table, |of| of.staleness.is_some(), deadline);
            if let Err(error) = Box::pin(waited).await {
                tracing::debug!(error = logged(&error), "stopped waiting for an index");
                return;
            }
        }
    }

    /// Waits for a job if it fills such an index. Returns true if it still does.
    pub(crate) async fn fills_for_long(&self, id: JobId, deadline: &Deadline) -> Result<bool> {
        let job = self.catalog.job(&*self.consensus.local_view().state, id);
        let Some(job) = self.consensus.stored(job)? else {
            return Ok(false);
        };
        self.wake();
        let table = job.record.table_id;
        self.wait_for_fill(table, |of| of.built_by == Some(id), deadline)
            .await
    }

    /// Returns true if the table still has an index for which `is_unfilled` holds.
    async fn wait_for_fill(
        &self,
        table: TableId,
        is_unfilled: impl Fn(&Index) -> bool,
        deadline: &Deadline,
    ) -> Result<bool> {
        let margin = deadline.at().saturating_duration_since(Instant::now()) / 2;
        let mut seen = None;
        loop {
            let state = self.consensus.local_view().state;
            let found = self
                .consensus
                .stored(self.catalog.table_by_id(&*state, table))?;
            let mut indexes = found.iter().flat_map(|found| &found.record.indexes);
            let Some(index) = indexes.find(|of| of.is_filled && is_unfilled(of)) else {
                return Ok(false);
            };
            if let Some(job) = index.rebuilt_by.or(index.built_by) {
                let job = self.consensus.stored(self.catalog.job(&*state, job))?;
                let step = job.map(|job| job.version);
                if std::mem::replace(&mut seen, step) != step {
                    deadline.note_progress();
                }
            } else {
                self.upkeep_wanted.notify_one();
            }
            let is_late = Instant::now() + margin >= deadline.at();
            if is_late
                || (index.built_by.is_none() && !self.consensus.raft().leadership().is_leader)
            {
                return Ok(true);
            }
            tokio::time::sleep(Duration::from_millis(JOB_WAIT_INTERVAL_MS)).await;
        }
    }
}
