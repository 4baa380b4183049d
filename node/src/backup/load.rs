//! Loads a backup from its target: the whole state, or only the rows of some tables.

use std::collections::BTreeSet;
use std::fmt::Display;

use api::backup::PartContent;
use futures::{Stream, StreamExt};
use raft::restore::Restore;
use service::files::{Chunk, chunks_of_tables};
use service::state::backup::each_chunk;
use sql::recreate::{NewTable, Recreation, Selection, recreate};
use sql::{Catalog, Failure};
use storage::chunks::ChunkStore;
use storage::keys::{Kind, rows};
use storage::parts::{Part, split};
use tokio::task::block_in_place;
use types::Feature;
use types::command::APPLY_VERSION;
use types::file::{ChunkName, FileId, hex};
use types::ids::TableId;
use types::value::DataType;

use super::error::BackupError;
use super::manifest::{Backup, Backups, Manifest, PartRecord, Summary};
use super::parts;
use super::progress;
use super::replay::{self, PointInTime};
use super::target::Target;
use types::units::in_units;

/// Number of parts that are loaded at the same time.
const PARTS_IN_FLIGHT: usize = 4;

/// Returns the backup with this id, or the newest one before a point in time.
pub async fn choose(
    target: &Target,
    id: Option<String>,
    at: Option<PointInTime>,
) -> Result<Backup, BackupError> {
    let id = match id {
        Some(id) => id,
        None => newest(target, at).await?.id,
    };
    let manifest = Manifest::load(target, &id).await?;
    let backup = Backup { id, manifest };
    if backup.manifest.is_empty() {
        let message = format!(
            "backup {} is empty: it is older than the cluster's first entry",
            backup.id
        );
        return Err(BackupError::Failed(message));
    }
    let state = &backup.manifest.state;
    if state.apply_version > APPLY_VERSION {
        let (id, version) = (&backup.id, &state.version);
        let message = format!("backup {id} needs version {version} of duet or a newer one");
        return Err(BackupError::Failed(message));
    }
    Ok(backup)
}

async fn newest(target: &Target, at: Option<PointInTime>) -> Result<Summary, BackupError> {
    let backups = Backups::load(target).await?.all_intact();
    let mut backups = backups.map_err(|error| {
        BackupError::Failed(format!("{error}; choose another backup with --backup ID"))
    })?;
    let url = target.url();
    let mut before = "";
    if let Some(PointInTime::Time(time)) = at {
        backups.retain(|backup| backup.state.taken_at <= time);
        before = " from before that time";
    }
    let mut newest = backups.into_iter();
    let Some(chosen) = newest.next() else {
        return Err(BackupError::Failed(format!("{url} has no backup{before}")));
    };
    let cluster = |backup: &Summary| backup.state.cluster_id.clone();
    if let Some(other) = newest.find(|other| cluster(other) != cluster(&chosen)) {
        return Err(BackupError::Usage(format!(
            "{url} has backups of several clusters, such as {} of cluster {} and {} of cluster {}; \
             choose one with --backup ID, and add `--at latest` for its archived log",
            chosen.id,
            cluster(&chosen),
            other.id,
            cluster(&other)
        )));
    }
    Ok(chosen)
}

/// Writes the state of a backup, and applies the archived log up to `at`. Returns the index of the
/// last log entry.
pub async fn load(
    target: &Target,
    manifest: &Manifest,
    at: Option<PointInTime>,
    restore: &Restore,
    chunks: &ChunkStore,
) -> Result<u64, BackupError> {
    let bar = progress::bar(manifest.bytes());
    let mut loaded = contents(target, manifest.parts.iter());
    while let Some(part) = loaded.next().await {
        let (content, bytes) = part?;
        match content {
            PartContent::State => write(restore, &bytes)?,
            // Earlier releases look for all chunks in one directory.
            PartContent::File if manifest.state.apply_version >= Feature::FileUses.version() => {
                block_in_place(|| put_settled(chunks, &bytes))?;
            }
            PartContent::File => block_in_place(|| put_chunks(chunks, &bytes, |_name| true))?,
            PartContent::Log => {
                let message = "the backup has a part that belongs to an archived log";
                return Err(BackupError::Failed(message.into()));
            }
        }
        bar.inc(bytes.len() as u64);
    }
    bar.finish_and_clear();
    let state = &manifest.state;
    let log_index = match at {
        Some(at) => replay::run(target, &state.cluster_id, at, restore, chunks).await?,
        None => state.log_index,
    };
    let mut needed = block_in_place(|| missing_chunks(restore, chunks))?;
    if at.is_some() {
        let missing = needed.iter().map(|(_, file)| *file).collect();
        let end = (state.cluster_id.as_str(), log_index);
        let lost = replay::forget_removed_files(target, end, missing, restore).await?;
        needed.retain(|(_, file)| !lost.contains(file));
    }
    block_in_place(|| check_files(&needed, chunks))?;
    Ok(log_index)
}

/// Writes the catalog, and the rows and files of the selected tables. Skips most other parts of the
/// backup. Returns the statements that create the tables again.
pub async fn load_tables(
    target: &Target,
    manifest: &Manifest,
    selection: &Selection,
    restore: &Restore,
    chunks: &ChunkStore,
) -> Result<Recreation, BackupError> {
    let clock = progress::clock();
    let mut read = 0;
    let mut count = |bytes: &[u8]| {
        read += bytes.len() as u64;
        clock.set_message(format!("{} of the backup read", in_units(read)));
    };
    // The parts are sorted by the kind of their keys, so definitions come before rows.
    let mut loaded = contents(target, parts_with(manifest, PartContent::State));
    let mut rows_of = None;
    while let Some(part) = loaded.next().await {
        let (_, bytes) = part?;
        count(&bytes);
        match kind_of(&bytes) {
            Some(Kind::Audit) => {}
            kind if kind < Some(Kind::Row) => write(restore, &bytes)?,
            _ => {
                rows_of = Some(bytes);
                break;
            }
        }
    }
    if matches!(selection, Selection::Namespace { .. }) {
        let kinds = [Kind::MessageLimit, Kind::Cron];
        load_kinds(target, manifest, restore, &kinds, &[]).await?;
    }
    let recreation = selected(restore, selection)?;
    if let (Selection::Table { .. }, [table]) = (selection, &recreation.tables[..])
        && is_scheduled(table)
    {
        let prefix = [
            &Kind::Schedule.prefix()[..],
            &table.original.id.to_be_bytes(),
        ]
        .concat();
        load_kinds(target, manifest, restore, &[Kind::Schedule], &prefix).await?;
    }
    let tables = recreation.tables.iter();
    let prefixes = tables.map(|table| rows::table_prefix(table.original.storage_id()));
    let prefixes: Vec<storage::Key> = prefixes.collect();
    while let Some(bytes) = rows_of.filter(|bytes| kind_of(bytes) == Some(Kind::Row)) {
        let is_wanted = |key: &[u8]| prefixes.iter().any(|prefix| key.starts_with(prefix));
        write(restore, &only(&bytes, is_wanted)?)?;
        rows_of = loaded.next().await.transpose()?.map(|(_, bytes)| bytes);
        count(rows_of.as_deref().unwrap_or_default());
    }
    drop(loaded);

    let with_files = |table: &&NewTable| {
        let mut columns = table.original.columns.iter();
        columns.any(|column| column.data_type == DataType::File)
    };
    let tables = recreation.tables.iter().filter(with_files);
    let tables: BTreeSet<TableId> = tables.map(|table| table.original.id).collect();
    let needed = block_in_place(|| chunks_of_tables(&*restore.state(), &tables)).map_err(failed)?;
    let mut missing: BTreeSet<ChunkName> = needed.iter().map(|(name, _file)| *name).collect();
    let mut loaded = contents(target, parts_with(manifest, PartContent::File));
    while !missing.is_empty()
        && let Some(part) = loaded.next().await
    {
        let (_, bytes) = part?;
        count(&bytes);
        let mut take = |name: &[u8]| {
            let name = ChunkName::try_from(name);
            name.is_ok_and(|name| missing.remove(&name))
        };
        block_in_place(|| put_chunks(chunks, &bytes, &mut take))?;
    }
    clock.finish_and_clear();
    block_in_place(|| check_files(&needed, chunks))?;
    Ok(recreation)
}

/// Returns true if a table is a topic's source with DELIVER AT.
pub fn is_scheduled(table: &NewTable) -> bool {
    let mut routes = table.original.routes.iter();
    routes.any(|route| route.deliver_at.is_some())
}

/// Loads those keys of some kinds that begin with `prefix`. The kinds are in ascending order.
async fn load_kinds(
    target: &Target,
    manifest: &Manifest,
    restore: &Restore,
    kinds: &[Kind],
    prefix: &[u8],
) -> Result<(), BackupError> {
    let (lowest, highest) = (kinds.first().copied(), kinds.last().copied());
    let parts = || parts_with(manifest, PartContent::State);
    // Use a binary search, because rows and messages are most of the backup.
    let (mut first, mut end) = (0, parts().count());
    while first < end {
        let middle = usize::midpoint(first, end);
        let mut one = contents(target, parts().skip(middle).take(1));
        match one.next().await.transpose()? {
            Some((_, bytes)) if kind_of(&bytes) < lowest => first = middle + 1,
            _ => end = middle,
        }
    }
    let mut loaded = contents(target, parts().skip(first));
    while let Some((_, bytes)) = loaded.next().await.transpose()? {
        match kind_of(&bytes) {
            Some(kind) if kinds.contains(&kind) => {
                write(restore, &only(&bytes, |key| key.starts_with(prefix))?)?;
            }
            kind if kind < highest => {}
            _ => break,
        }
    }
    Ok(())
}

/// Returns the statements that create the selected tables of a loaded state again.
pub fn selected(restore: &Restore, selection: &Selection) -> Result<Recreation, BackupError> {
    let found = block_in_place(|| recreate(&*restore.state(), &Catalog::new(), selection));
    found.map_err(|error| match error {
        Failure::Refused(error) => BackupError::Failed(format!("in the backup, {}", error.message)),
        Failure::Storage(error) => failed(error),
    })
}

fn parts_with(manifest: &Manifest, content: PartContent) -> impl Iterator<Item = &PartRecord> {
    let parts = manifest.parts.iter();
    parts.filter(move |part| part.content == content)
}

/// Returns the contents of these parts, in order. Loads several at the same time.
fn contents<'a>(
    target: &'a Target,
    records: impl Iterator<Item = &'a PartRecord>,
) -> impl Stream<Item = Result<(PartContent, Vec<u8>), BackupError>> {
    let loading = records.map(move |part| {
        let (target, part) = (target.clone(), part.clone());
        tokio::spawn(async move {
            let bytes = parts::load(&target, &part).await;
            bytes.map(|bytes| (part.content, bytes))
        })
    });
    let loaded = futures::stream::iter(loading).buffered(PARTS_IN_FLIGHT);
    loaded.map(|part| part.unwrap_or_else(|error| Err(failed(error))))
}

fn write(restore: &Restore, part: &[u8]) -> Result<(), BackupError> {
    block_in_place(|| restore.write(part)).map_err(failed)
}

/// Returns the kind of the keys in a part of the state. All keys of a part have the same kind.
fn kind_of(part: &[u8]) -> Option<Kind> {
    let (key, _) = split(part).next()?.ok()?;
    Kind::of(key)
}

/// Returns a part with only those key-value pairs for whose keys `is_wanted` returns true.
fn only(part: &[u8], is_wanted: impl Fn(&[u8]) -> bool) -> Result<Vec<u8>, BackupError> {
    let mut kept = Part::default();
    for pair in split(part) {
        let (key, value) = pair.map_err(failed)?;
        if is_wanted(key) {
            kept.add(key, value).map_err(failed)?;
        }
    }
    Ok(kept.bytes)
}

/// Writes those chunks of a part for whose names `is_wanted` returns true. Blocks on the disk.
pub fn put_chunks(
    chunks: &ChunkStore,
    part: &[u8],
    mut is_wanted: impl FnMut(&[u8]) -> bool,
) -> Result<(), BackupError> {
    for pair in split(part) {
        let (name, chunk) = pair.map_err(failed)?;
        if is_wanted(name) {
            chunks.put(chunk).map_err(failed)?;
        }
    }
    Ok(())
}

/// Writes the chunks of a part, and spreads them over directories. Blocks on the disk.
fn put_settled(chunks: &ChunkStore, part: &[u8]) -> Result<(), BackupError> {
    for pair in split(part) {
        let (_, chunk) = pair.map_err(failed)?;
        let name = chunks.put(chunk).map_err(failed)?;
        chunks.settle(&name).map_err(failed)?;
    }
    Ok(())
}

/// Returns the chunks that the restored files need and the disk lacks.
fn missing_chunks(
    restore: &Restore,
    chunks: &ChunkStore,
) -> Result<Vec<(ChunkName, FileId)>, BackupError> {
    let (state, mut missing) = (restore.state(), Vec::new());
    for chunk in each_chunk(&*state) {
        let Chunk { name, file, .. } = chunk.map_err(failed)?;
        if !chunks.has(&name).map_err(failed)? {
            missing.push((name, file));
        }
    }
    Ok(missing)
}

/// Refuses a backup that lacks a part of a file.
fn check_files(needed: &[(ChunkName, FileId)], chunks: &ChunkStore) -> Result<(), BackupError> {
    for (name, file) in needed {
        if !chunks.has(name).map_err(failed)? {
            let message = format!("the backup lacks part {} of file {file}", hex(name));
            return Err(BackupError::Failed(message));
        }
    }
    Ok(())
}

/// Returns the error of an operation on local files.
pub fn failed(error: impl Display) -> BackupError {
    BackupError::Failed(error.to_string())
}
