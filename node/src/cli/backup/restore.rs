//! `duet restore`: makes a new cluster from a backup.
//!
//! The new cluster has one node, and others join it. Its data, users, offsets and the positions of
//! its consumer groups are those of the backup. Its id, its node ids and the key that signs tokens
//! are new, and all leases have ended. So tokens, leases and nodes of the old cluster are not valid
//! in the new one.
//!
//! With `--table` or `--namespace`, it copies tables into a running cluster instead (`tables.rs`),
//! or with `--into` only the rows that an existing table lacks (`into.rs`).

use std::io::{self, Write};
use std::path::{Path, PathBuf};

use clap::Args;
use raft::restore::Restore;
use sql::recreate::{FullName, Selection};
use sql::sequences::split_name;
use storage::chunks::ChunkStore;
use tokio::task::block_in_place;

use super::loaded::Origin;
use super::{into, tables};
use crate::backup::archive::Archive;
use crate::backup::load::{choose, failed, load};
use crate::backup::manifest::{Backup, Manifest};
use crate::backup::replay::PointInTime;
use crate::backup::target::Target;
use crate::cli::connection::ConnectionArgs;
use crate::cli::error::CliError;
use crate::cli::new_cluster;
use crate::cli::output::in_units;
use crate::data_dir::{self, DataDir};

/// Id of the first node.
const FIRST_NODE: u64 = 1;

/// Arguments of `duet restore`.
#[derive(Args, Debug)]
pub struct RestoreArgs {
    /// Target that contains the backups: file:///DIRECTORY or s3://BUCKET/PATH
    #[arg(long, value_name = "URL")]
    from: String,
    /// New data directory of the first node of a new cluster
    #[arg(
        long,
        value_name = "DIR",
        required_unless_present_any = ["table", "namespace"],
        conflicts_with_all = ["table", "namespace"]
    )]
    data_dir: Option<PathBuf>,
    /// Copy only this table, such as shop.orders, into the running cluster
    #[arg(long, requires = "destination", conflicts_with = "namespace")]
    table: Option<String>,
    /// Copy this namespace with everything in it into the running cluster
    #[arg(long, requires = "new_name")]
    namespace: Option<String>,
    /// New name of the table or the namespace, such as shop.orders_old. It must not exist
    #[arg(
        long = "as",
        value_name = "NAME",
        group = "destination",
        conflicts_with = "data_dir"
    )]
    new_name: Option<String>,
    /// Existing table, such as shop.orders, that gets those rows of --table which it lacks. They
    /// send only the messages that were still scheduled, and its other rows stay as they are
    #[arg(
        long,
        value_name = "TABLE",
        group = "destination",
        conflicts_with_all = ["data_dir", "namespace"]
    )]
    into: Option<String>,
    /// With --into, also fill columns that were converted or replaced since the backup. They get
    /// the old values of the column with the same name, without the USING of ALTER TABLE
    #[arg(long, conflicts_with_all = ["data_dir", "new_name"])]
    changed_columns: bool,
    /// Also copy the rows of users who were dropped since. New users with their names can read them
    #[arg(long, conflicts_with = "data_dir")]
    dropped_users: bool,
    /// Id of the backup, as shown by `duet backup list`. Without --at, exactly this backup is
    /// restored [default: the newest one]
    #[arg(long, value_name = "ID")]
    backup: Option<String>,
    /// Restore the state at this time, such as 2026-04-18T12:00:00Z, or `latest`, with the log that
    /// `duet backup --follow` has archived [default: latest for a new cluster without --backup]
    #[arg(long, value_name = "TIME", value_parser = PointInTime::parse)]
    at: Option<PointInTime>,
    /// Key file of encrypted backups
    #[arg(long, env = "DUET_BACKUP_KEY_FILE", value_name = "FILE")]
    key_file: Option<PathBuf>,
    #[command(flatten)]
    connection: ConnectionArgs,
}

impl RestoreArgs {
    /// Returns the options with which the command connects to a cluster, if it does.
    pub fn connection(&self) -> Option<&ConnectionArgs> {
        self.data_dir.is_none().then_some(&self.connection)
    }

    /// Returns the tables to copy into a running cluster, or none for a new cluster.
    fn selection(&self) -> Result<Option<Selection>, CliError> {
        let to = self.new_name.as_ref().or(self.into.as_ref());
        Ok(match (&self.table, &self.namespace, to) {
            (Some(from), _, Some(to)) => Some(Selection::Table {
                from: table_name(from)?,
                to: table_name(to)?,
            }),
            (None, Some(from), Some(to)) => Some(Selection::Namespace {
                from: namespace_name(from)?,
                to: namespace_name(to)?,
            }),
            _ => None,
        })
    }
}

fn table_name(text: &str) -> Result<FullName, CliError> {
    match split_name(text) {
        Some((Some(namespace), name)) => Ok(FullName { namespace, name }),
        _ => Err(CliError::Usage(format!(
            "invalid table {text:?}: write it as NAMESPACE.TABLE"
        ))),
    }
}

fn namespace_name(text: &str) -> Result<String, CliError> {
    match split_name(text) {
        Some((None, name)) => Ok(name),
        _ => Err(CliError::Usage(format!("invalid namespace {text:?}"))),
    }
}

/// Runs `duet restore`.
pub async fn run(args: RestoreArgs) -> Result<(), CliError> {
    let selection = args.selection()?;
    let target = Target::open(&args.from)?.with_key(args.key_file.as_deref())?;
    match (selection, &args.data_dir) {
        (Some(selection), _) => {
            // The restore repeats requests itself, and its transactions require this.
            let client = args.connection.builder()?.rounds(1).build()?.patient();
            let origin = Origin {
                target,
                backup: args.backup,
                at: args.at,
                with_dropped_users: args.dropped_users,
            };
            match &selection {
                Selection::Table { from, to } if args.into.is_some() => {
                    into::run(&client, origin, from, to, args.changed_columns).await
                }
                _ => tables::run(&client, origin, &selection).await,
            }
        }
        (None, Some(directory)) => {
            // A table is restored to undo a mistake, which the end of the log contains. Only a new
            // cluster therefore gets the log by default.
            let latest = args.backup.is_none().then_some(PointInTime::Latest);
            let at = args.at.or(latest);
            let backup = choose(&target, args.backup, at).await?;
            if at.is_none() {
                note_later_entries(&target, &backup.manifest).await?;
            }
            found_cluster(&target, backup, at, directory).await
        }
        (None, None) => Err(CliError::Usage(
            "give --data-dir, --table or --namespace".into(),
        )),
    }
}

/// Tells the operator if the archived log continues after a backup.
async fn note_later_entries(target: &Target, manifest: &Manifest) -> Result<(), CliError> {
    let state = &manifest.state;
    let archive = Archive::load(target).await?.of_cluster(&state.cluster_id);
    if archive.next(state.log_index).is_some() {
        eprintln!("duet: the archived log has later commits; add `--at latest` to restore them");
    }
    Ok(())
}

/// Makes the first node of a new cluster in an empty directory.
async fn found_cluster(
    target: &Target,
    Backup { id, manifest }: Backup,
    at: Option<PointInTime>,
    data_dir: &Path,
) -> Result<(), CliError> {
    check_empty(data_dir)?;
    let data = DataDir::open(data_dir).map_err(failed)?;
    let restored = restore(target, &manifest, at, &data, data_dir).await;
    let (cluster_id, log_index) = match restored {
        Ok(restored) => restored,
        Err(error) => {
            // Leave an empty directory, so that the command can be repeated.
            let [files, new_files] = ChunkStore::directories(data_dir);
            for directory in [data.raft(), files, new_files] {
                if let Err(left) = remove(&directory) {
                    eprintln!("duet: {left}");
                }
            }
            return Err(error);
        }
    };
    writeln!(
        io::stdout(),
        "restored backup {id} of cluster {} up to log index {log_index} ({}) as the new cluster \
         {cluster_id}. Start its first node with `duet serve --data-dir {}`, and others with empty \
         data directories and --join. Users and passwords are those of the restored state.",
        manifest.state.cluster_id,
        in_units(manifest.bytes()),
        data_dir.display(),
    )?;
    Ok(())
}

/// Writes the state of a backup, with the archived log up to `at`, as the state of a new cluster.
/// Returns the id of the new cluster, and the index of the last log entry of the old one.
async fn restore(
    target: &Target,
    manifest: &Manifest,
    at: Option<PointInTime>,
    data: &DataDir,
    directory: &Path,
) -> Result<(String, u64), CliError> {
    let restore = block_in_place(|| Restore::create(&data.raft())).map_err(failed)?;
    let chunks = block_in_place(|| ChunkStore::open(directory)).map_err(failed)?;
    let log_index = load(target, manifest, at, &restore, &chunks).await?;

    let (cluster, identity) = new_cluster::choose(FIRST_NODE)?;
    let nonce = identity.cluster_id.clone().into_bytes();
    restore.finish(cluster, nonce).await.map_err(failed)?;
    // Write this last. A node refuses to start without it, so it never starts with half a restore.
    data.set_identity(&identity).map_err(failed)?;
    Ok((identity.cluster_id, log_index))
}

/// Refuses a directory that has any data.
fn check_empty(directory: &Path) -> Result<(), CliError> {
    let failed = |source| CliError::File {
        path: directory.to_owned(),
        source,
    };
    let entries = match std::fs::read_dir(directory) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(failed(error)),
    };
    for entry in entries {
        // A failed restore leaves only the lock, and a new file system has `lost+found`.
        let name = entry.map_err(failed)?.file_name();
        if name != data_dir::LOCK && name != "lost+found" {
            let directory = directory.display();
            let message = format!("{directory} is not empty; restore into a new directory");
            return Err(CliError::Files(message));
        }
    }
    Ok(())
}

fn remove(directory: &Path) -> Result<(), CliError> {
    match std::fs::remove_dir_all(directory) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(CliError::File {
            path: directory.to_owned(),
            source: error,
        }),
        _ => Ok(()),
    }
}
