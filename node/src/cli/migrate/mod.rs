//! `duet migrate`: applies the files of a directory to a cluster, each once and in order.

mod copies;
mod files;
mod history;
mod progress;
mod request;
mod resume;
mod retry;
mod seeds;
mod stepwise;
mod undo;

use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};

use clap::Args;
use client::Client;
use ulid::Ulid;

use self::files::Migration;
use self::history::{Record, State, literal};
use self::request::Request;
pub use self::resume::Resume;
use self::retry::Retries;
pub use self::seeds::seed;
use super::connection::ConnectionArgs;
use super::error::CliError;
use super::terminal;
use crate::limits::MIGRATION_IGNORED_NAMES_MAX;

/// The directory of a project's migrations.
pub const DIRECTORY: &str = "migrations";
/// The tables that record migrations and seeds.
pub const TABLES: [&str; 3] = ["duet.migrations", "duet.seeds", "duet.seed_checksums"];

/// Arguments of `duet migrate`.
#[derive(Args, Debug)]
pub struct MigrateArgs {
    /// Directory with the .sql files
    #[arg(long, value_name = "DIR", default_value = DIRECTORY)]
    dir: PathBuf,
    /// Continue a file without a transaction that has stopped halfway, at its statement N
    #[arg(long, value_name = "N")]
    resume_at: Option<NonZeroUsize>,
    #[command(flatten)]
    pub(super) connection: ConnectionArgs,
}

/// Runs `duet migrate`.
pub async fn run(args: MigrateArgs) -> Result<(), CliError> {
    let client = args.connection.client()?;
    let resume = args
        .resume_at
        .map_or(Resume::Never, |number| Resume::At(number.get() - 1));
    if apply_all(&client, &args.dir, resume).await? == 0 {
        terminal::progress(format_args!("no new migrations in {}", args.dir.display()));
    }
    Ok(())
}

/// Applies the files that the cluster lacks, and returns how many this run has applied.
pub async fn apply_all(
    client: &Client,
    directory: &Path,
    mut resume: Resume,
) -> Result<usize, CliError> {
    let names = files::list(directory)?;
    // Unlike the requests below, this one fails at once if the URL is wrong.
    client.me().await?;
    history::create(client).await?;
    let mut records = history::read(client).await?;
    let applied = |name: &str| {
        let is_meant = |record: &&Record| record.name == name && record.state == State::Applied;
        records.iter().find(is_meant).map(|of| of.checksum.clone())
    };
    let (files, ignored) = files::read_all(directory, &names, applied)?;
    print_ignored(directory, &ignored);
    if matches!(resume, Resume::At(_))
        && records.iter().all(|record| record.state == State::Applied)
    {
        return Err(CliError::Usage(
            "--resume-at: no migration has stopped halfway".into(),
        ));
    }
    let mut applied = 0;
    while let Some(file) = history::next(&files, &records)? {
        let begun = records.iter().find(|record| record.name == file.name);
        if let Some(record) = begun.filter(|record| record.state == State::Running) {
            let (run, is_abandoned) = (
                record.run.clone(),
                stepwise::is_abandoned(client, record).await?,
            );
            records = history::read(client).await?;
            let is_same = |record: &Record| record.run == run && record.state == State::Running;
            if !is_abandoned || !records.iter().any(is_same) {
                // The user has decided about another state than the current one.
                resume = Resume::Never;
                continue;
            }
        }
        copies::check(client, file).await?;
        let run = Ulid::generate().to_string();
        let done = match records.iter().find(|record| record.name == file.name) {
            Some(record) => {
                let first = resume::first_step(file, record, resume)?;
                resume_file(client, file, record, first, &run).await
            }
            None => apply_file(client, file, &records, &run).await,
        };
        resume = Resume::Never;
        let now = match history::read(client).await {
            Ok(now) => now,
            Err(error) => return Err(done.err().unwrap_or(error)),
        };
        match (done, now.iter().find(|record| record.run == run)) {
            (_, Some(own)) if own.state == State::Applied => {
                applied += 1;
                announce(file);
            }
            (Err(error), Some(own)) => {
                let advice = resume::advice(file, own);
                return Err(CliError::Migration(format!("{error}\n{advice}")));
            }
            (Err(error), None) if now == records => return Err(error),
            // Another run was faster.
            (Err(_), None) => {}
            (Ok(()), _) => {
                let path = file.path.display();
                return Err(CliError::Migration(format!(
                    "{path}: the file has run, but its row in duet.migrations was changed"
                )));
            }
        }
        records = now;
    }
    print_leftovers(&files, &records);
    Ok(applied)
}

/// Applies a file that no run has begun.
async fn apply_file(
    client: &Client,
    file: &Migration,
    records: &[Record],
    run: &str,
) -> Result<(), CliError> {
    let position = records.last().map_or(1, |last| last.position + 1);
    let insert = |state: &str, checksum: String| {
        format!(
            "INSERT INTO duet.migrations (position, name, checksum, state, run) \
             VALUES ({position}, {}, '{checksum}', '{state}', '{run}')",
            literal(&file.name)
        )
    };
    if !file.is_transaction {
        let claim = insert("running", file.checksum_before(0));
        return stepwise::apply(client, file, 0, (run, &claim)).await;
    }
    let request = Request::transaction(file, &insert("applied", file.checksum()));
    let sent = request.send(client, Retries::Short).await;
    sent.map_err(|failure| failure.error)
}

/// Applies the rest of a file, from the step at position `first`.
async fn resume_file(
    client: &Client,
    file: &Migration,
    record: &Record,
    first: usize,
    run: &str,
) -> Result<(), CliError> {
    let path = file.path.display();
    if file.is_transaction && first > 0 {
        return Err(CliError::Migration(format!(
            "{path}: the file has begun without a transaction; restore its line `{}`",
            files::NO_TRANSACTION
        )));
    }
    terminal::progress(format_args!("resuming {path} at statement {}", first + 1));
    let update = format!(
        "UPDATE duet.migrations SET {}",
        stepwise::pass_on(&record.run, run)
    );
    let name = literal(&file.name);
    if !file.is_transaction {
        let claim = format!("{update}, state = 'running' WHERE name = {name}");
        return stepwise::apply(client, file, first, (run, &claim)).await;
    }
    let finish = format!(
        "{update}, state = 'applied', step = NULL, line = NULL, checksum = '{}', seen_at = now() \
         WHERE name = {name}",
        file.checksum()
    );
    let sent = Request::transaction(file, &finish)
        .send(client, Retries::Short)
        .await;
    sent.map_err(|failure| failure.error)
}

fn announce(file: &Migration) {
    let down = file
        .down
        .map(|line| format!(", without its down section from line {line}"));
    terminal::progress(format_args!(
        "applied {}{}",
        file.path.display(),
        down.unwrap_or_default()
    ));
}

/// Names the entries of the directory that are no migrations.
fn print_ignored(directory: &Path, names: &[&str]) {
    let (shown, rest) = names.split_at(names.len().min(MIGRATION_IGNORED_NAMES_MAX));
    if shown.is_empty() {
        return;
    }
    let more = (!rest.is_empty()).then(|| format!(" and {} more", rest.len()));
    terminal::progress(format_args!(
        "ignored in {}, as directories, undo files or other than .sql: {}{}",
        directory.display(),
        shown.join(", "),
        more.unwrap_or_default()
    ));
}

/// Names the files without a record, and the records without a file.
fn print_leftovers(files: &[Migration], records: &[Record]) {
    for file in files.iter().filter(|file| file.is_empty()) {
        let path = file.path.display();
        terminal::progress(format_args!(
            "skipped {path}, which has no statements to apply yet"
        ));
    }
    for record in history::missing(files, records) {
        let name = &record.name;
        terminal::progress(format_args!(
            "the cluster also has {name}, which this directory lacks"
        ));
    }
}

/// Returns the number of files that the cluster has applied.
pub async fn count_applied(client: &Client) -> Result<usize, CliError> {
    let records = history::read(client).await?;
    Ok(records
        .iter()
        .filter(|record| record.state == State::Applied)
        .count())
}
