//! The parts that a target already has, and which of them a new backup verifies.
//!
//! A backup trusts a part if the cluster's last backup has it, its file has the recorded size, and
//! it is not its turn. It reads every other part before it uses it. So one of the last
//! [`BACKUP_VERIFY_ROUNDS`] backups has written or read each part of a backup. Only the newest
//! manifest matters, which `prune` always keeps. The node does not send trusted parts of files.

use std::collections::HashMap;

use service::state::backup::short_id;

use super::error::BackupError;
use super::manifest::{Manifest, PartRecord};
use super::source::Source;
use super::target::{Directory, Target};
use crate::limits::{BACKUP_KNOWN_PARTS_MAX, BACKUP_VERIFY_ROUNDS};

/// Says which of the stored parts a backup reads before it uses them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verify {
    Share,
    All,
}

/// The file of a part.
#[derive(Clone, Copy, Debug)]
pub struct KnownPart {
    pub stored_bytes: u64,
    /// True if the backup uses the file without reading it.
    pub is_trusted: bool,
}

/// The parts in a target, by name.
pub struct Known {
    pub parts: HashMap<String, KnownPart>,
    /// The trusted parts of files, by their [`PartRecord::chunks`].
    pub files: HashMap<String, PartRecord>,
    /// The [`Manifest::round`] of the new backup.
    pub round: u64,
}

impl Known {
    pub async fn load(
        source: &Source,
        target: &Target,
        verify: Verify,
    ) -> Result<Known, BackupError> {
        let mut parts = HashMap::new();
        for stored in target.list(Directory::Parts).await? {
            let part = KnownPart {
                stored_bytes: stored.bytes,
                is_trusted: false,
            };
            parts.insert(stored.name, part);
        }
        let last = match verify {
            Verify::Share => last_backup(source, target).await?,
            Verify::All => None,
        };
        let round = last.as_ref().map_or(0, |last| last.round.wrapping_add(1));
        let mut files = HashMap::new();
        for record in last.into_iter().flat_map(|last| last.parts) {
            if let Some(part) = parts.get_mut(&record.sha256) {
                part.is_trusted = record.stored_bytes > 0
                    && record.stored_bytes == part.stored_bytes
                    && !has_turn(&record.sha256, round);
                if let Some(id) = record.chunks.clone().filter(|_| part.is_trusted) {
                    files.insert(id, record);
                }
            }
        }
        Ok(Known {
            parts,
            files,
            round,
        })
    }

    /// Returns the ids of the parts that the node need not send.
    pub fn short_ids(&self) -> Vec<String> {
        let ids = self.files.keys().take(BACKUP_KNOWN_PARTS_MAX);
        ids.map(|id| short_id(id).to_owned()).collect()
    }
}

/// Returns the newest manifest of the cluster, or none if that may be an unreadable one.
async fn last_backup(source: &Source, target: &Target) -> Result<Option<Manifest>, BackupError> {
    let mut stored = target.list(Directory::Backups).await?;
    if stored.is_empty() {
        return Ok(None);
    }
    stored.sort_by(|one, other| other.name.cmp(&one.name));
    let cluster_id = source.cluster_id().await?;
    for backup in stored {
        match Manifest::load(target, &backup.name).await {
            Ok(manifest) if manifest.state.cluster_id == cluster_id => return Ok(Some(manifest)),
            Ok(_) => {}
            Err(error) => {
                target.warn(format_args!("{error}; verifying all parts"));
                break;
            }
        }
    }
    Ok(None)
}

/// Returns true if the backup of this round verifies a part. Names are hashes, so all rounds have
/// about the same share.
fn has_turn(name: &str, round: u64) -> bool {
    let number = name
        .get(..8)
        .and_then(|it| u64::from_str_radix(it, 16).ok());
    number.is_none_or(|number| number % BACKUP_VERIFY_ROUNDS == round % BACKUP_VERIFY_ROUNDS)
}
