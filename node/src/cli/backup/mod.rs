//! `duet backup` and `duet restore`: back up a whole cluster, and restore backups.

mod dropped;
mod inspect;
mod into;
mod loaded;
mod requests;
pub mod restore;
mod rows;
mod tables;
mod transaction;

pub(super) use self::requests::persist;
use std::io::{self, Write};
use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::ask::confirm;
use super::connection::ConnectionArgs;
use super::error::CliError;
use crate::backup::failures::Failures;
use crate::backup::known::Verify;
use crate::backup::source::Source;
use crate::backup::target::Target;
use crate::backup::{create, follow, prune};

/// Arguments of `duet backup`.
#[derive(Args, Debug)]
#[command(subcommand_negates_reqs = true)]
pub struct BackupArgs {
    /// Target of the backup: file:///DIRECTORY or s3://BUCKET/PATH
    #[arg(long, value_name = "URL", required = true)]
    to: Option<String>,
    /// Archive the log until stopped, so that `duet restore --at` can restore any point in time.
    /// Makes a backup first if there is none
    #[arg(long)]
    follow: bool,
    /// Highest rate at which the node sends its data, in MiB/s; 0 for no limit [default: 64]
    #[arg(long, env = "DUET_BACKUP_MAX_RATE_MIB", value_name = "N")]
    max_rate_mib: Option<u64>,
    /// Read all parts that the backup shares with earlier ones, and store damaged ones again
    /// [default: a seventh of them]
    #[arg(long, conflicts_with = "follow")]
    verify_all: bool,
    /// Encrypt the backups with the key in this file, which must have at least 32 random bytes
    #[arg(long, env = "DUET_BACKUP_KEY_FILE", value_name = "FILE", global = true)]
    key_file: Option<PathBuf>,
    #[command(subcommand)]
    command: Option<BackupCommand>,
    #[command(flatten)]
    connection: ConnectionArgs,
}

#[derive(Debug, Subcommand)]
enum BackupCommand {
    /// List the backups and the archived log
    List {
        /// Target of the backups, as in `--to`
        url: String,
    },
    /// Read all backups completely and report damaged ones
    Verify {
        /// Target of the backups, as in `--to`
        url: String,
    },
    /// Delete old backups
    Prune {
        /// Target of the backups, as in `--to`
        url: String,
        /// Number of backups to keep of each cluster
        #[arg(
            long,
            value_name = "N",
            default_value_t = 7,
            value_parser = clap::value_parser!(u32).range(1..)
        )]
        keep: u32,
        /// Do not ask before deleting
        #[arg(long)]
        yes: bool,
    },
}

impl BackupArgs {
    /// Returns the options with which the command connects to a cluster, if it does.
    pub fn connection(&self) -> Option<&ConnectionArgs> {
        self.command.is_none().then_some(&self.connection)
    }
}

/// Runs `duet backup`.
pub async fn run(args: BackupArgs) -> Result<(), CliError> {
    let key = args.key_file.as_deref();
    let command = match (args.command, args.to) {
        (Some(command), None) if !args.follow && !args.verify_all => command,
        (None, Some(to)) => {
            let source = Source::Remote(Box::new(args.connection.client()?), args.max_rate_mib);
            let target = Target::create(&to)?.with_key(key)?;
            if args.follow {
                return Ok(follow::run(&source, target, &Failures::default()).await?);
            }
            let verify = match args.verify_all {
                true => Verify::All,
                false => Verify::Share,
            };
            let backup = create::run(&source, &target, verify).await?;
            writeln!(io::stdout(), "{backup}")?;
            return Ok(());
        }
        _ => {
            return Err(CliError::Usage(
                "give either --to URL or a subcommand".into(),
            ));
        }
    };
    match command {
        BackupCommand::List { url } => inspect::list(&Target::open(&url)?.with_key(key)?).await,
        BackupCommand::Verify { url } => inspect::verify(&Target::open(&url)?.with_key(key)?).await,
        BackupCommand::Prune { url, keep, yes } => {
            let target = Target::open(&url)?.with_key(key)?;
            prune(&target, keep as usize, yes).await
        }
    }
}

/// Deletes all but the newest `keep` backups of each cluster, the parts that no backup needs, and
/// the log from before the oldest backup. Asks for confirmation, unless `yes` is true.
async fn prune(target: &Target, keep: usize, yes: bool) -> Result<(), CliError> {
    let old = prune::prune(target, keep, None, |old| confirm(&old.question(), yes)).await?;
    writeln!(
        io::stdout(),
        "deleted {} backups and {} parts; {} backups remain",
        old.backups.len(),
        old.parts.len() + old.log.len(),
        old.kept
    )?;
    Ok(())
}
