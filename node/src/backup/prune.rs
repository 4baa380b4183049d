//! `duet backup prune`: deletes old backups, and the part of the archived log that only they need.
//! Nodes do the same after a scheduled backup.

use std::collections::{BTreeMap, HashMap, HashSet};

use futures::{StreamExt, TryStreamExt};

use super::archive::{Archive, Segment};
use super::error::BackupError;
use super::manifest::{Backups, Manifest, Summary};
use super::running::{Running, Work};
use super::target::{Directory, Stored, Target};

/// Number of files that are deleted at the same time.
const FILES_IN_FLIGHT: usize = 8;

/// The files of a target that the remaining backups do not need.
pub struct Old {
    pub backups: Vec<Summary>,
    pub parts: Vec<Stored>,
    pub log: Vec<Segment>,
    archive: Archive,
    /// Number of backups that remain.
    pub kept: usize,
}

/// Same as [`prune`], but for the backups of one cluster, and without asking.
pub async fn prune_cluster(target: &Target, keep: usize, cluster: &str) -> Result<(), BackupError> {
    let pruned = prune(
        target,
        keep,
        Some(cluster),
        |_old| Ok::<(), BackupError>(()),
    );
    pruned.await.map(drop)
}

/// Deletes all but the newest `keep` backups of each cluster, the parts that no backup needs, and
/// the log from before the oldest backup, unless `confirm` returns an error.
pub async fn prune<E: From<BackupError>>(
    target: &Target,
    keep: usize,
    cluster: Option<&str>,
    confirm: impl FnOnce(&Old) -> Result<(), E>,
) -> Result<Old, E> {
    let running = Running::begin(target, Work::Prune).await?;
    let pruned = async {
        let old = Old::find(target, keep, cluster).await?;
        if old.backups.len() + old.parts.len() + old.log.len() > 0 {
            confirm(&old)?;
        }
        old.delete(target, &running).await?;
        Ok::<Old, E>(old)
    };
    let pruned = pruned.await;
    running.end().await;
    pruned
}

impl Old {
    async fn find(target: &Target, keep: usize, cluster: Option<&str>) -> Result<Old, BackupError> {
        // Stop if a manifest is damaged. The parts of its backup are unknown and would be deleted.
        let backups = Backups::load(target).await?.all_intact()?;
        let (kept, backups) = split(backups, keep, cluster);
        let mut parts = target.list(Directory::Parts).await?;
        for backup in &kept {
            let records = Manifest::load(target, &backup.id).await?.parts;
            let needed: HashSet<&str> = records.iter().map(|part| part.sha256.as_str()).collect();
            parts.retain(|part| !needed.contains(part.name.as_str()));
        }
        let archive = Archive::load(target).await?;
        let mut log = old_segments(&archive, &kept);
        log.retain(|segment| cluster.is_none_or(|cluster| segment.cluster_id == cluster));
        Ok(Old {
            backups,
            parts,
            log,
            archive,
            kept: kept.len(),
        })
    }

    /// Returns the question whether to delete these files.
    pub fn question(&self) -> String {
        format!(
            "Delete {} of {} backups, {} parts that no other backup needs, and {} parts of the log \
             from before the oldest remaining backup?",
            self.backups.len(),
            self.backups.len() + self.kept,
            self.parts.len(),
            self.log.len()
        )
    }

    async fn delete(&self, target: &Target, running: &Running) -> Result<(), BackupError> {
        // Delete the manifests first, so that a backup without its parts never looks complete.
        for backup in &self.backups {
            target.delete(Directory::Backups, &backup.id).await?;
        }
        futures::stream::iter(&self.parts)
            .map(|part| delete_unused(target, running, &part.name))
            .buffer_unordered(FILES_IN_FLIGHT)
            .try_collect::<()>()
            .await?;
        self.archive.delete(target, &self.log).await
    }
}

/// Deletes a part that no backup needs.
///
/// # Errors
/// [`BackupError::Failed`] if a new backup that needs the part may have begun meanwhile.
async fn delete_unused(target: &Target, running: &Running, name: &str) -> Result<(), BackupError> {
    if !running.is_reliable() {
        let message = format!(
            "{}: pruning was interrupted for too long, and backups may have begun meanwhile; prune \
             again",
            target.url()
        );
        return Err(BackupError::Failed(message));
    }
    target.delete(Directory::Parts, name).await
}

/// Returns the segments that no remaining backup needs, because even the oldest backup of the
/// cluster contains the changes of all their entries.
fn old_segments(archive: &Archive, kept: &[Summary]) -> Vec<Segment> {
    let mut oldest: HashMap<&str, u64> = HashMap::new();
    for Summary { state, .. } in kept {
        let (cluster, index) = (&state.cluster_id, state.log_index);
        let oldest = oldest.entry(cluster).or_insert(index);
        *oldest = index.min(*oldest);
    }
    let segments = archive.segments.iter().filter(|segment| {
        let oldest = oldest.get(segment.cluster_id.as_str());
        oldest.is_some_and(|oldest| segment.last <= *oldest)
    });
    segments.cloned().collect()
}

/// Splits the backups into those to keep and those to delete. They must be sorted, the newest one
/// first. If a cluster is given, keeps all backups of other clusters.
fn split(backups: Vec<Summary>, keep: usize, of: Option<&str>) -> (Vec<Summary>, Vec<Summary>) {
    let mut kept: BTreeMap<String, usize> = BTreeMap::new();
    backups.into_iter().partition(|backup| {
        let cluster = &backup.state.cluster_id;
        if of.is_some_and(|of| of != cluster) {
            return true;
        }
        let count = kept.entry(cluster.clone()).or_default();
        *count += 1;
        *count <= keep
    })
}

#[cfg(test)]
mod tests {
    use api::backup::BackupStart;

    use super::*;

    #[test]
    fn the_newest_backups_of_each_cluster_are_kept() {
        let backup = |id: &str| {
            let state = BackupStart {
                cluster_id: id[..1].to_owned(),
                ..BackupStart::default()
            };
            Summary {
                id: id.to_owned(),
                state,
                ..Summary::default()
            }
        };
        let backups = ["a4", "b3", "a3", "a2", "b1"].map(backup).to_vec();
        let ids = |backups: Vec<Summary>| -> Vec<String> {
            backups.into_iter().map(|backup| backup.id).collect()
        };
        let (kept, old) = split(backups.clone(), 2, None);
        assert_eq!(ids(kept), ["a4", "b3", "a3", "b1"]);
        assert_eq!(ids(old), ["a2"]);
        let (_, old) = split(backups, 1, Some("a"));
        assert_eq!(ids(old), ["a3", "a2"]);
    }
}
