//! The archived logs of clusters, in a target for backups. `duet backup --follow` writes them, and
//! `duet restore --at` applies them to a backup.
//!
//! The log is stored in segments. Log entries do not contain the content of uploaded files, so the
//! files that a segment adds to the state are stored beside it. They are stored first, so a segment
//! is always complete. All names begin with the cluster and the last log index before the segment.

use types::limits::BACKUP_PART_MAX_BYTES;

use super::error::BackupError;
use super::parts::{blocking, compress};
use super::target::{Directory, Stored, Target};

/// Consecutive entries of a cluster's log.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Segment {
    /// Id of the cluster.
    pub cluster_id: String,
    /// Log index of the last entry before the segment.
    pub after: u64,
    /// Log index of the last entry in the segment.
    pub last: u64,
}

/// The archived logs in a target.
#[derive(Clone, Debug)]
pub struct Archive {
    /// The segments, in ascending order.
    pub segments: Vec<Segment>,
    /// Names of the parts that contain files.
    files: Vec<String>,
}

/// Returns the beginning of the names of a segment and its files.
fn prefix(cluster_id: &str, after: u64) -> String {
    format!("{cluster_id}-{after:020}-")
}

impl Segment {
    fn name(&self) -> String {
        format!("{}{:020}", prefix(&self.cluster_id, self.after), self.last)
    }

    fn parse(name: &str) -> Option<Segment> {
        let mut words = name.rsplitn(3, '-');
        let last = words.next()?.parse().ok()?;
        let after = words.next()?.parse().ok()?;
        let cluster_id = words.next()?.to_owned();
        (after < last).then_some(Segment {
            cluster_id,
            after,
            last,
        })
    }

    /// Stores the entries of this segment. Its files must have been stored before.
    pub async fn store(&self, target: &Target, entries: Vec<u8>) -> Result<(), BackupError> {
        if !self.contains_exactly(&entries) {
            let name = self.name();
            let message = format!("the node sent other log entries than those of {name}");
            return Err(BackupError::Answer(message));
        }
        put(target, Directory::Log, &self.name(), entries).await
    }

    /// Loads the entries.
    ///
    /// # Errors
    /// [`BackupError::Failed`] with the name of the segment if it is missing or damaged, or
    /// contains other entries.
    pub async fn load(&self, target: &Target) -> Result<Vec<u8>, BackupError> {
        let entries = get(target, Directory::Log, &self.name()).await?;
        match self.contains_exactly(&entries) {
            true => Ok(entries),
            false => Err(refused(
                target,
                &self.name(),
                "contains other log entries than its name says",
            )),
        }
    }

    fn contains_exactly(&self, entries: &[u8]) -> bool {
        let mut expected = self.after;
        let follows = |pair: storage::Result<(&[u8], &[u8])>| {
            expected += 1;
            pair.is_ok_and(|(index, _)| index == expected.to_be_bytes())
        };
        storage::parts::split(entries).all(follows) && expected == self.last
    }
}

/// Stores a part that contains files. The log entries after `after` add these files to the state.
pub async fn store_files(
    target: &Target,
    cluster_id: &str,
    after: u64,
    part: Vec<u8>,
) -> Result<(), BackupError> {
    let name = format!("{}{}", prefix(cluster_id, after), target.name_of(&part));
    put(target, Directory::LogFiles, &name, part).await
}

impl Archive {
    /// Finds the archived logs in a target.
    pub async fn load(target: &Target) -> Result<Archive, BackupError> {
        // List the files after the segments. The files of a segment are stored before it, so none
        // is missing.
        let segments = target.list(Directory::Log).await?;
        let files = target.list(Directory::LogFiles).await?;
        Ok(Archive::new(segments, files))
    }

    fn new(segments: Vec<Stored>, files: Vec<Stored>) -> Archive {
        let segments = segments.iter().map(|stored| Segment::parse(&stored.name));
        let mut segments: Vec<Segment> = segments.flatten().collect();
        segments.sort_unstable();
        Archive {
            segments,
            files: files.into_iter().map(|stored| stored.name).collect(),
        }
    }

    /// Returns only the log of this cluster.
    #[must_use]
    pub fn of_cluster(mut self, cluster_id: &str) -> Archive {
        self.segments
            .retain(|segment| segment.cluster_id == cluster_id);
        self
    }

    /// Returns the segment with the entry after `index`. If there are several, returns the one that
    /// ends last.
    pub fn next(&self, index: u64) -> Option<&Segment> {
        let segments = self.segments.iter();
        let with_next = segments.filter(|segment| (segment.after..segment.last).contains(&index));
        with_next.max_by_key(|segment| segment.last)
    }

    /// Returns the ranges of entries that are archived completely. Between two ranges of the same
    /// cluster, entries are missing.
    pub fn ranges(&self) -> Vec<Segment> {
        let mut ranges: Vec<Segment> = Vec::new();
        for segment in &self.segments {
            match ranges.last_mut() {
                Some(range)
                    if range.cluster_id == segment.cluster_id && segment.after <= range.last =>
                {
                    range.last = range.last.max(segment.last);
                }
                _ => ranges.push(segment.clone()),
            }
        }
        ranges
    }

    /// Loads the parts with files that a segment adds to the state, and passes them to `take`.
    pub async fn load_files(
        &self,
        target: &Target,
        segment: &Segment,
        mut take: impl FnMut(&[u8]) -> Result<(), BackupError>,
    ) -> Result<(), BackupError> {
        for name in self.files_of(segment) {
            let part = get(target, Directory::LogFiles, name).await?;
            if !name.ends_with(&target.name_of(&part)) {
                return Err(refused(
                    target,
                    name,
                    "contains other files than its name says",
                ));
            }
            take(&part)?;
        }
        Ok(())
    }

    fn files_of(&self, segment: &Segment) -> impl Iterator<Item = &String> {
        let prefix = prefix(&segment.cluster_id, segment.after);
        let files = self.files.iter();
        files.filter(move |name| name.starts_with(&prefix))
    }

    /// Deletes segments with their files.
    pub async fn delete(&self, target: &Target, old: &[Segment]) -> Result<(), BackupError> {
        for segment in old {
            let shares = |kept: &Segment| {
                (&kept.cluster_id, kept.after) == (&segment.cluster_id, segment.after)
                    && !old.contains(kept)
            };
            if !self.segments.iter().any(shares) {
                // Delete the files first, because they can only be found through their segment.
                for name in self.files_of(segment) {
                    target.delete(Directory::LogFiles, name).await?;
                }
            }
            target.delete(Directory::Log, &segment.name()).await?;
        }
        Ok(())
    }
}

async fn put(
    target: &Target,
    directory: Directory,
    name: &str,
    bytes: Vec<u8>,
) -> Result<(), BackupError> {
    let compressed = blocking(move || compress(&bytes)).await?;
    let compressed = compressed.map_err(|error| BackupError::Failed(error.to_string()))?;
    target.put(directory, name, compressed).await
}

async fn get(target: &Target, directory: Directory, name: &str) -> Result<Vec<u8>, BackupError> {
    let compressed = target.get(directory, name).await?;
    let compressed = compressed.ok_or_else(|| refused(target, name, "is missing"))?;
    let bytes = blocking(move || zstd::bulk::decompress(&compressed, BACKUP_PART_MAX_BYTES));
    bytes
        .await?
        .map_err(|_| refused(target, name, "is damaged"))
}

fn refused(target: &Target, name: &str, what: &str) -> BackupError {
    BackupError::Failed(format!(
        "{}: part {name} of the archived log {what}",
        target.url()
    ))
}

#[cfg(test)]
mod tests {
    use storage::parts::Part;

    use super::*;

    fn segment(cluster_id: &str, after: u64, last: u64) -> Segment {
        Segment {
            cluster_id: cluster_id.into(),
            after,
            last,
        }
    }

    fn archive(segments: &[Segment]) -> Archive {
        let stored = |segment: &Segment| Stored {
            name: segment.name(),
            changed_at: chrono::Utc::now(),
            bytes: 0,
        };
        Archive::new(segments.iter().map(stored).collect(), Vec::new())
    }

    #[test]
    fn gaps_and_overlaps_are_recognised() {
        let [first, overlap, later] =
            [(5, 9), (7, 20), (25, 30)].map(|(a, b)| segment("a-1", a, b));
        let other = segment("b", 9, 12);
        let archive = archive(&[later.clone(), other.clone(), overlap.clone(), first.clone()]);
        let ranges = [segment("a-1", 5, 20), later.clone(), other];
        assert_eq!(archive.ranges(), ranges);
        let archive = archive.of_cluster("a-1");
        let next = |index| archive.next(index).cloned();
        assert_eq!(next(4), None);
        assert_eq!(next(5), Some(first));
        assert_eq!(next(8), Some(overlap));
        assert_eq!(next(20), None);
        assert_eq!(next(25), Some(later));
    }

    #[tokio::test]
    async fn a_segment_contains_what_its_name_says() {
        let dir = tempfile::tempdir().unwrap();
        let url = url::Url::from_file_path(dir.path()).unwrap();
        let target = Target::open(url.as_str()).unwrap();
        let mut part = Part::default();
        for index in 6..=8_u64 {
            part.add(&index.to_be_bytes(), b"entry").unwrap();
        }
        let stored = segment("a", 5, 8);
        for wrong in [segment("a", 4, 7), segment("a", 5, 7), segment("a", 5, 9)] {
            assert!(wrong.store(&target, part.bytes.clone()).await.is_err());
        }
        store_files(&target, "a", 5, b"files".to_vec())
            .await
            .unwrap();
        stored.store(&target, part.bytes.clone()).await.unwrap();
        assert_eq!(stored.load(&target).await.unwrap(), part.bytes);

        let archive = Archive::load(&target).await.unwrap();
        assert_eq!(archive.segments, std::slice::from_ref(&stored));
        let mut files = Vec::new();
        let take = |part: &[u8]| {
            files.push(part.to_vec());
            Ok(())
        };
        archive.load_files(&target, &stored, take).await.unwrap();
        assert_eq!(files, [b"files"]);
        archive.delete(&target, &[stored]).await.unwrap();
        let archive = Archive::load(&target).await.unwrap();
        assert!(archive.segments.is_empty() && archive.files.is_empty());
    }
}
