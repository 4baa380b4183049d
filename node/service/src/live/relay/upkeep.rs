//! Removes the rows in memory that have expired, or whose table or writer was dropped.

use std::collections::VecDeque;
use std::time::Duration;

use futures::FutureExt;
use sql::Catalog;
use storage::keys::Kind;
use types::Result;
use types::limits::LIVE_STALL_MAX_MS;

use super::held::last_drop;
use super::memory::{Relay, unlock};
use super::store::Store;
use crate::limits::RELAY_EXPIRY_INTERVAL_MS;

impl Relay {
    /// Removes rows for as long as the node runs.
    pub(crate) async fn remove_rows(self, catalog: Catalog) {
        let raft = self.consensus.raft();
        let drops = raft.key_watch(vec![Kind::LastDrop.prefix()]);
        let mut arrived = self.arrived.subscribe();
        // The version of the last change at each of the recent rounds.
        let mut ends = VecDeque::new();
        loop {
            let is_unused = self.store.read().tables.is_empty();
            if is_unused && arrived.changed().await.is_err() {
                return;
            }
            tokio::time::sleep(Duration::from_millis(RELAY_EXPIRY_INTERVAL_MS)).await;
            let now = raft.now().wall_time;
            self.in_steps(|store| store.expire(now)).await;
            ends.push_back(self.store.read().last);
            if ends.len() as u64 > LIVE_STALL_MAX_MS / RELAY_EXPIRY_INTERVAL_MS
                && let Some(old) = ends.pop_front()
            {
                self.store.write().feeds.forget_up_to(old);
            }
            let has_drops = drops.changed().now_or_never().is_some();
            // A failure of the storage stops the node.
            if self.remove_dropped(&catalog, has_drops).await.is_err() {
                return;
            }
        }
    }

    async fn remove_dropped(&self, catalog: &Catalog, of_writers: bool) -> Result<()> {
        let tables = self.store.read().tables.clone();
        // This state is not older than the rows of these tables.
        let (consensus, view) = (&self.consensus, self.consensus.local_view());
        for table in tables.iter() {
            let found = consensus.stored(catalog.table_by_id(&*view.state, *table))?;
            if found.is_none() {
                self.in_steps(|store| store.remove_table(*table)).await;
            }
        }
        let writers = of_writers.then(|| self.store.read().writers());
        for writer in writers.unwrap_or_default() {
            match consensus.stored(last_drop(&*view.state, &writer))? {
                0 => tokio::task::coop::consume_budget().await,
                at => (self.in_steps(|store| store.remove_writer(&writer, at))).await,
            }
        }
        Ok(())
    }

    /// Repeats `step` while it returns true, and lets other tasks run in between.
    async fn in_steps(&self, step: impl Fn(&mut Store) -> bool) {
        loop {
            let has_more = {
                let mut store = self.store.write();
                let has_more = step(&mut store);
                unlock(store);
                has_more
            };
            if !has_more {
                return;
            }
            tokio::task::yield_now().await;
        }
    }
}
