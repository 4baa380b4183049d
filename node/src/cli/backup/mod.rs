//! `duet backup` and `duet restore`: back up a whole cluster, and restore backups.

mod archive;
mod create;
pub mod failures;
mod follow;
mod inspect;
mod load;
mod manifest;
mod parts;
pub(super) mod progress;
mod prune;
mod replay;
pub(super) mod restore;
mod rows;
mod running;
pub mod schedule;
mod seal;
mod source;
mod tables;
mod target;

use std::io::{self, Write};
use std::path::PathBuf;

use clap::{Args, Subcommand};

use self::failures::Failures;
pub use self::seal::check as check_key;
use self::source::Source;
use self::target::Target;
pub use self::target::check as check_target;
use super::connection::ConnectionArgs;
use super::error::CliError;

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
    /// Returns true if the command needs credentials for the cluster, and has none.
    pub fn lack_credentials(&self) -> bool {
        self.command.is_none() && self.connection.lack_credentials()
    }
}

/// Runs `duet backup`.
pub async fn run(args: BackupArgs) -> Result<(), CliError> {
    let key = args.key_file.as_deref();
    let command = match (args.command, args.to) {
        (Some(command), None) if !args.follow => command,
        (None, Some(to)) => {
            let source = Source::Remote(Box::new(args.connection.client()?));
            let target = Target::create(&to)?.with_key(key)?;
            if args.follow {
                return follow::run(&source, target, &Failures::default()).await;
            }
            let backup = create::run(&source, &target).await?;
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
            prune::run(&target, keep as usize, yes).await
        }
    }
}
