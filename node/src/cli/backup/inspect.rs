//! `duet backup list` and `verify`: inspect the backups of a target and the archived log.

use std::collections::{BTreeSet, HashMap};
use std::io::{self, Write};

use futures::StreamExt;
use types::cell::timestamp_text;

use crate::backup::archive::Archive;
use crate::backup::error::BackupError;
use crate::backup::manifest::{Backups, Manifest, PartRecord, Summary};
use crate::backup::parts;
use crate::backup::progress;
use crate::backup::target::Target;
use crate::cli::error::CliError;
use crate::cli::output::{Cell, in_units, table};
use crate::cli::terminal;

/// Number of files that are checked at the same time.
const FILES_IN_FLIGHT: usize = 8;

/// Prints the backups, the newest one first, and the archived log with its gaps.
pub async fn list(target: &Target) -> Result<(), CliError> {
    let backups = Backups::load(target).await?;
    let archive = Archive::load(target).await?;
    let headers = ["backup", "taken", "cluster", "log index", "size", "version"];
    let rows: Vec<Vec<Cell>> = backups.intact.iter().map(row).collect();
    table(&mut io::stdout().lock(), &headers.map(Cell::left), &rows)?;
    for range in archive.ranges() {
        let (cluster, first, last) = (range.cluster_id, range.after + 1, range.last);
        writeln!(
            io::stdout(),
            "archived log of cluster {cluster}: entries {first} to {last}"
        )?;
    }
    report(&backups.damaged)
}

fn row(backup: &Summary) -> Vec<Cell> {
    let Summary { id, state, .. } = backup;
    vec![
        Cell::left(id.as_str()),
        Cell::left(timestamp_text(state.taken_at)),
        Cell::left(state.cluster_id.as_str()),
        Cell::right(state.log_index),
        Cell::right(in_units(backup.bytes)),
        Cell::left(state.version.as_str()),
    ]
}

/// Reads all parts of all backups and compares them with the manifests. Reads the archived log too.
pub async fn verify(target: &Target) -> Result<(), CliError> {
    let Backups {
        mut intact,
        damaged: mut errors,
    } = Backups::load(target).await?;
    intact.retain(|backup| !backup.is_empty);
    if intact.is_empty() && errors.is_empty() {
        return Err(CliError::Backup(format!(
            "{} has no backup with data",
            target.url()
        )));
    }
    let mut users: HashMap<String, (PartRecord, Vec<&str>)> = HashMap::new();
    for backup in &intact {
        for part in Manifest::load(target, &backup.id).await?.parts {
            let (_, ids) = users
                .entry(part.sha256.clone())
                .or_insert((part, Vec::new()));
            ids.push(&backup.id);
        }
    }
    let bar = progress::bar(users.values().map(|(part, _)| part.bytes).sum());
    let checks = users.values().map(|(part, ids)| {
        let bar = &bar;
        async move {
            let checked = parts::load(target, part).await;
            bar.inc(part.bytes);
            checked.err().map(|error| (error, ids))
        }
    });
    let mut checks = futures::stream::iter(checks).buffer_unordered(FILES_IN_FLIGHT);
    let mut unusable = BTreeSet::new();
    while let Some(checked) = checks.next().await {
        if let Some((error, ids)) = checked {
            unusable.extend(ids.iter().copied());
            errors.push(error);
        }
    }
    bar.finish_and_clear();
    errors.extend(verify_log(target).await?);
    let good = intact.len() - unusable.len();
    writeln!(io::stdout(), "{good} backups are complete and intact")?;
    for id in &unusable {
        eprintln!("backup {id} cannot be restored");
    }
    if !unusable.is_empty() {
        let url = target.url();
        eprintln!("to store damaged parts again, run `duet backup --to {url} --verify-all`");
    }
    report(&errors)
}

/// Reads the archived log. Returns an error for each damaged segment.
async fn verify_log(target: &Target) -> Result<Vec<BackupError>, CliError> {
    let archive = Archive::load(target).await?;
    let checks = archive.segments.iter().map(|segment| {
        let archive = &archive;
        async move {
            let read = archive.load_files(target, segment, |_part| Ok(())).await;
            match read {
                Ok(()) => segment.load(target).await.err(),
                Err(error) => Some(error),
            }
        }
    });
    let checks = futures::stream::iter(checks).buffer_unordered(FILES_IN_FLIGHT);
    let errors: Vec<Option<BackupError>> = checks.collect().await;
    Ok(errors.into_iter().flatten().collect())
}

/// Prints the errors. Fails if there are any.
fn report(errors: &[BackupError]) -> Result<(), CliError> {
    for error in errors {
        terminal::report(error);
    }
    match errors.len() {
        0 => Ok(()),
        count => Err(CliError::Unhealthy(count)),
    }
}
