//! Loads tables of a backup into a temporary directory, from which they are copied into a running
//! cluster.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;

use client::Client;
use raft::restore::Restore;
use sql::recreate::{NewTable, Recreation, Selection};
use storage::chunks::ChunkStore;
use tempfile::TempDir;
use tokio::task::block_in_place;

use super::dropped::DroppedUsers;
use super::rows::Writer;
use crate::backup::load::{choose, failed, is_scheduled, load, load_tables, selected};
use crate::backup::replay::PointInTime;
use crate::backup::target::Target;
use crate::cli::error::CliError;

/// Mode of the temporary directory, which only the user of this command can read.
const PRIVATE: u32 = 0o700;

/// The options of `duet restore` that say where the rows come from.
pub struct Origin {
    pub target: Target,
    /// Id of the backup, or none for the newest one.
    pub backup: Option<String>,
    pub at: Option<PointInTime>,
    pub with_dropped_users: bool,
}

/// Tables of a backup on this machine. Dropping this removes them.
pub struct Loaded {
    /// Id of the backup.
    pub id: String,
    pub tables: Recreation,
    pub restore: Restore,
    /// This comes last, so that it is removed after the state is closed.
    _directory: TempDir,
}

impl Loaded {
    /// Loads the selected tables. Returns them with the writer of their rows.
    pub async fn load<'a>(
        client: &'a Client,
        origin: Origin,
        selection: &Selection,
    ) -> Result<(Loaded, Writer<'a>), CliError> {
        let (target, at) = (&origin.target, origin.at);
        let backup = choose(target, origin.backup, at).await?;
        let directory = tempfile::Builder::new()
            .prefix("duet-restore-")
            .permissions(Permissions::from_mode(PRIVATE))
            .tempdir()
            .map_err(failed)?;
        let data = directory.path().join("raft");
        let restore = block_in_place(|| Restore::create(&data)).map_err(failed)?;
        let chunks = block_in_place(|| ChunkStore::open(directory.path())).map_err(failed)?;
        let manifest = &backup.manifest;
        let (tables, log_index) = match at {
            None => {
                let tables = load_tables(target, manifest, selection, &restore, &chunks).await?;
                (tables, manifest.state.log_index)
            }
            // The archived log can only be applied to the whole state.
            Some(_) => {
                let log_index = load(target, manifest, at, &restore, &chunks).await?;
                (selected(&restore, selection)?, log_index)
            }
        };
        let state = restore.state();
        // The scheduled messages of a SHARED table have writers.
        let names_users = |new: &NewTable| new.original.kind.has_owner() || is_scheduled(new);
        let dropped = match tables.tables.iter().any(names_users) && !origin.with_dropped_users {
            true => Some(DroppedUsers::find(client, &*state, log_index).await?),
            false => None,
        };
        let writer = Writer::new(client, state, chunks, dropped);
        let loaded = Loaded {
            id: backup.id,
            tables,
            restore,
            _directory: directory,
        };
        Ok((loaded, writer))
    }
}
