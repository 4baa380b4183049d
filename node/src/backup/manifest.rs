//! The manifest of a backup: everything that is needed to restore it.

use std::fmt;

use api::backup::{BackupStart, PartContent};
use serde::{Deserialize, Serialize};

use super::error::BackupError;
use super::target::{Directory, Target, sha256};
use types::units::in_units;

const FORMAT: u32 = 1;

/// The description of a backup. Its encoded form has two lines: the JSON, and the SHA-256 of the
/// JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// Version of this format and of the parts.
    format: u32,
    /// The state that was copied.
    pub state: BackupStart,
    /// One more than in the cluster's backup before it. It selects the parts to verify.
    #[serde(default)]
    pub round: u64,
    /// The parts, in order.
    pub parts: Vec<PartRecord>,
}

/// A part of a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartRecord {
    /// Kind of the part.
    pub content: PartContent,
    /// SHA-256 of the part in hexadecimal digits, or its HMAC in an encrypted target. It is also
    /// the name of the file.
    pub sha256: String,
    /// Size of the part before compression.
    pub bytes: u64,
    /// Size of its file when it was last written or verified. 0 in the backups of f516a101 and
    /// earlier releases.
    #[serde(default)]
    pub stored_bytes: u64,
    /// The [`part_id`](service::state::backup::part_id) of a part of files. Those releases lack it
    /// too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub chunks: Option<String>,
}

/// A complete backup.
#[derive(Clone, Debug)]
pub struct Backup {
    /// Name of the manifest. It is a ULID, so later backups have greater names.
    pub id: String,
    /// Its manifest.
    pub manifest: Manifest,
}

/// Describes the backup for people.
impl fmt::Display for Backup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (manifest, state) = (&self.manifest, &self.manifest.state);
        let (size, parts) = (in_units(manifest.bytes()), manifest.parts.len());
        write!(
            f,
            "backup {} of cluster {} up to log index {}: {size} in {parts} parts",
            self.id, state.cluster_id, state.log_index
        )
    }
}

/// A backup without the list of its parts, which takes about 30 MB for each TB.
#[derive(Clone, Debug, Default)]
pub struct Summary {
    /// See [`Backup::id`].
    pub id: String,
    /// The state that was copied.
    pub state: BackupStart,
    /// See [`Manifest::bytes`].
    pub bytes: u64,
    /// See [`Manifest::is_empty`].
    pub is_empty: bool,
}

/// The backups in a target.
#[derive(Debug, Default)]
pub struct Backups {
    /// The backups, the newest one first.
    pub intact: Vec<Summary>,
    /// One error for each manifest that cannot be used.
    pub damaged: Vec<BackupError>,
}

impl Manifest {
    /// Returns true for a backup from before the first entry of its cluster, as c976224d has made
    /// them. Each kind of keys has parts of its own, and such a state has only its position.
    pub fn is_empty(&self) -> bool {
        self.parts.len() <= 1
    }

    /// Describes a copied state.
    pub fn new(state: BackupStart, parts: Vec<PartRecord>) -> Manifest {
        Manifest {
            format: FORMAT,
            state,
            round: 0,
            parts,
        }
    }

    /// Returns the size of all parts before compression.
    pub fn bytes(&self) -> u64 {
        self.parts.iter().map(|part| part.bytes).sum()
    }

    fn encode(&self) -> Result<Vec<u8>, serde_json::Error> {
        let json = serde_json::to_string(self)?;
        let hash = sha256(json.as_bytes());
        Ok(format!("{json}\n{hash}\n").into_bytes())
    }

    fn decode(bytes: &[u8]) -> Result<Manifest, String> {
        let text = std::str::from_utf8(bytes).map_err(|error| error.to_string())?;
        let lines = text
            .strip_suffix('\n')
            .and_then(|text| text.split_once('\n'));
        let (json, hash) = lines.ok_or("it does not have two lines")?;
        if sha256(json.as_bytes()) != hash {
            return Err("its hash is wrong".to_owned());
        }
        let manifest: Manifest = serde_json::from_str(json).map_err(|error| error.to_string())?;
        match manifest.format {
            FORMAT => Ok(manifest),
            newer => Err(format!(
                "a newer version of duet wrote it, in format {newer}"
            )),
        }
    }

    /// Stores the manifest under this id, which completes the backup.
    pub async fn store(&self, target: &Target, id: &str) -> Result<(), BackupError> {
        let bytes = self.encode();
        let bytes = bytes.map_err(|error| BackupError::Failed(error.to_string()))?;
        target.put(Directory::Backups, id, bytes).await
    }

    /// Loads the manifest of a backup.
    ///
    /// # Errors
    /// [`BackupError::NotFound`] if there is no such backup, and [`BackupError::Failed`] if the
    /// manifest is damaged.
    pub async fn load(target: &Target, id: &str) -> Result<Manifest, BackupError> {
        let bytes = target.get(Directory::Backups, id).await?;
        let bytes = bytes.ok_or_else(|| BackupError::NotFound {
            kind: "backup",
            name: id.to_owned(),
        })?;
        Manifest::decode(&bytes).map_err(|reason| {
            let url = target.url();
            BackupError::Failed(format!("{url}: backup {id} cannot be used: {reason}"))
        })
    }
}

impl Backups {
    /// Reads all manifests of a target, one at a time.
    pub async fn load(target: &Target) -> Result<Backups, BackupError> {
        let mut backups = Backups::default();
        for stored in target.list(Directory::Backups).await? {
            let id = stored.name;
            match Manifest::load(target, &id).await {
                Ok(manifest) => backups.intact.push(Summary {
                    id,
                    bytes: manifest.bytes(),
                    is_empty: manifest.is_empty(),
                    state: manifest.state,
                }),
                // The backup was pruned after the manifests had been listed.
                Err(BackupError::NotFound { .. }) => {}
                Err(error @ BackupError::Failed(_)) => backups.damaged.push(error),
                Err(error) => return Err(error),
            }
        }
        backups.intact.sort_by(|one, other| other.id.cmp(&one.id));
        Ok(backups)
    }

    /// Returns the states of the backups of a cluster that have data.
    pub fn of_cluster(self, id: &str) -> impl Iterator<Item = BackupStart> {
        let backups = self.intact.into_iter().filter(|backup| !backup.is_empty);
        let states = backups.map(|backup| backup.state);
        states.filter(move |state| state.cluster_id == id)
    }

    /// Returns the backups, the newest one first, or an error if a manifest is damaged.
    pub fn all_intact(self) -> Result<Vec<Summary>, BackupError> {
        match self.damaged.into_iter().next() {
            None => Ok(self.intact),
            Some(error) => Err(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_changed_byte_of_a_manifest_is_noticed() {
        let part = PartRecord {
            content: PartContent::State,
            sha256: sha256(b"part"),
            bytes: 4,
            stored_bytes: 9,
            chunks: None,
        };
        let manifest = Manifest::new(BackupStart::default(), vec![part.clone(), part]);
        assert_eq!(manifest.bytes(), 8);
        let bytes = manifest.encode().unwrap();
        assert_eq!(Manifest::decode(&bytes), Ok(manifest));
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1;
            assert!(Manifest::decode(&damaged).is_err(), "byte {at}");
            assert!(Manifest::decode(&bytes[..at]).is_err(), "{at} bytes");
        }
    }
}
