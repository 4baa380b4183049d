//! Finds the users who were dropped after a backup. DROP USER has erased their rows, and a new user
//! with the same name could read them if they came back.
//!
//! An account of the backup was dropped if the cluster lacks it. But a name can own rows before it
//! has an account, and then only the audit log tells.

use std::collections::BTreeSet;
use std::time::Duration;

use client::{Client, RequestOptions};
use serde_json::Value as Json;
use service::auth::founding::ROOT;
use sql::Catalog;
use storage::Read;
use storage::keys::meta;
use tokio::task::block_in_place;
use types::cell::timestamp_text;
use types::ids::{LogIndex, WallTimeUs};
use types::limits::{AUDIT_KEEP_MS, AUDIT_LINES_MAX, AUDIT_PART_LINES, DEADLINE_MAX_MS};
use types::state_time::StateTime;

use super::requests::{parsed, query, query_with};
use crate::backup::load::failed;
use crate::cli::error::CliError;

/// Reads the audit log from the time `$1`. Returns a row for each user who was dropped after the
/// time `$2` or the log index `$3`, and one for all other lines, each with its latest time and its
/// number of changes. Only the index is exact, but those of another cluster are not comparable.
const DROPS: &str = "SELECT CASE WHEN action = 'DROP USER' AND (timestamp > $2::TIMESTAMPTZ \
                     OR split_part(audit_id, '-', 1)::BIGINT > $3::BIGINT) THEN target END, \
                     (extract(epoch FROM max(timestamp)) * 1000000)::BIGINT, \
                     count(*) FILTER (WHERE action <> 'EXECUTE AS USER') \
                     FROM system.audit_log WHERE timestamp >= $1::TIMESTAMPTZ GROUP BY 1";
const NOW: &str = "SELECT (extract(epoch FROM now()) * 1000000)::BIGINT";
/// Time by which a line of the audit log can be older than the lines before it, in µs.
const SKEW_US: i64 = DEADLINE_MAX_MS as i64 * 1_000;

/// The users who were dropped after a backup.
pub struct DroppedUsers {
    names: BTreeSet<String>,
    /// The time and the log index of the backup.
    time: WallTimeUs,
    log_index: LogIndex,
    /// The latest time of a line of the audit log that was read, or that of the backup.
    read_until: WallTimeUs,
}

impl DroppedUsers {
    /// Finds the users who were dropped after a loaded state, which ends with this log index. Warns
    /// if the audit log may not reach back that far.
    pub async fn find(
        client: &Client,
        state: &dyn Read,
        log_index: LogIndex,
    ) -> Result<DroppedUsers, CliError> {
        let applied = block_in_place(|| state.get(&meta::applied())).map_err(failed)?;
        let applied = StateTime::of_record(&applied.unwrap_or_default()).map_err(failed)?;
        let time = applied.wall_time;
        let mut dropped = DroppedUsers {
            names: lost_accounts(client, state).await?,
            time,
            log_index,
            read_until: time,
        };
        let patient = RequestOptions::read().timeout(Duration::from_millis(DEADLINE_MAX_MS));
        let changes = dropped.read(client, &patient).await?;
        let mut now: Vec<(String,)> = query(client, NOW, Vec::new()).await?;
        let now: WallTimeUs = parsed(&now.pop().unwrap_or_default().0)?;
        let is_old = time < now.saturating_sub_unsigned(AUDIT_KEEP_MS * 1_000);
        if is_old || changes >= AUDIT_LINES_MAX - AUDIT_PART_LINES {
            eprintln!(
                "duet: warning: the audit log may not reach back to the backup. Rows of a user who \
                 had no account then, and was dropped before the log begins, are restored"
            );
        }
        Ok(dropped)
    }

    /// Returns true if a user of this name was dropped.
    pub fn contains(&self, name: &str) -> bool {
        self.names.contains(name)
    }

    /// Adds the users who were dropped since the last call.
    pub async fn update(&mut self, client: &Client) -> Result<(), CliError> {
        self.read(client, &RequestOptions::read()).await.map(drop)
    }

    /// Reads the new lines of the audit log. Returns the number of changes that it has seen.
    async fn read(&mut self, client: &Client, options: &RequestOptions) -> Result<usize, CliError> {
        let params = vec![
            Json::from(timestamp_text(self.read_until.saturating_sub(SKEW_US))),
            Json::from(timestamp_text(self.time)),
            Json::from(self.log_index.to_string()),
        ];
        let rows: Vec<(Option<String>, String, String)> =
            query_with(client, DROPS, params, options).await?;
        let mut changes = 0;
        for (name, latest, count) in rows {
            self.names.extend(name);
            self.read_until = self.read_until.max(parsed::<WallTimeUs>(&latest)?);
            changes += parsed::<usize>(&count)?;
        }
        Ok(changes)
    }
}

/// Returns the users in a loaded state whose accounts the cluster lacks.
async fn lost_accounts(client: &Client, state: &dyn Read) -> Result<BTreeSet<String>, CliError> {
    const USERS: &str = "SELECT user_id, created_at FROM system.users";
    let current: Vec<(String, String)> = query(client, USERS, Vec::new()).await?;
    let current: BTreeSet<(String, String)> = current.into_iter().collect();
    let mut lost = BTreeSet::new();
    for found in block_in_place(|| Catalog::new().all_users(state)).map_err(failed)? {
        let (name, created_at) = (&found.record.name, timestamp_text(found.record.created_at));
        if !current.contains(&(name.clone(), created_at)) {
            lost.insert(name.clone());
        }
    }
    // Root is never dropped, so this is an unrelated cluster, in which only the names count.
    if lost.contains(ROOT) {
        lost.clear();
    }
    Ok(lost)
}
