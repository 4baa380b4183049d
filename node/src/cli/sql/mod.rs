//! `duet sql`: runs statements from the command line, a file, a pipe or a prompt.

mod commands;
mod complete;
pub(super) mod copies;
mod describe;
mod interrupts;
mod pager;
mod prompt;
mod session;
mod split;
pub(super) mod statements;

use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use encoding_rs::Encoding;
use types::limits::DEADLINE_MAX_MS;

use self::session::Session;
pub(super) use self::session::read_file;
pub(super) use self::split::folded;
use super::connection::ConnectionArgs;
use super::error::CliError;
use super::output::Format;
use super::text_file;

/// Arguments of `duet sql`.
#[derive(Args, Debug)]
pub struct SqlArgs {
    /// Run this text and exit: statements, or a command such as `\d`; can be repeated
    #[arg(short, long = "command", value_name = "SQL")]
    commands: Vec<String>,
    /// Run the statements in this file and exit; `-` reads from stdin
    #[arg(short, long, value_name = "FILE", conflicts_with = "commands")]
    file: Option<PathBuf>,
    /// Encoding of files, such as windows-1252 [default: UTF-8 or UTF-16]
    #[arg(long, value_name = "NAME", value_parser = text_file::encoding)]
    encoding: Option<&'static Encoding>,
    /// Format of the results
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    /// Deadline of each statement, at most 600 [default: 30, and no limit while its background job
    /// makes progress]
    #[arg(long, value_name = "SECONDS")]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=DEADLINE_MAX_MS / 1_000))]
    timeout: Option<u64>,
    #[command(flatten)]
    pub(super) connection: ConnectionArgs,
}

/// Runs `duet sql`.
pub async fn run(args: SqlArgs) -> Result<(), CliError> {
    let client = match args.timeout.map(Duration::from_secs) {
        Some(timeout) => args
            .connection
            .builder()?
            .request_timeout(timeout)
            .build()?,
        None => args.connection.client()?,
    };
    let mut session = Session::new(client, args.format);
    session.encoding = args.encoding;
    if args.file.is_none() && args.commands.is_empty() && io::stdin().is_terminal() {
        return prompt::run(session).await;
    }
    session.fit_terminal();
    // Read the input first, because Ctrl-C must still end the program while it waits for that.
    let file = match &args.file {
        Some(path) => Some((path, read_file(path, args.encoding)?)),
        None => None,
    };
    let scripts = match file.is_none() && args.commands.is_empty() {
        true => vec![read_file(Path::new("-"), args.encoding)?],
        false => args.commands,
    };
    let (interrupts, client) = (session.interrupts.clone(), session.client.clone());
    let statements = async {
        if let Some((path, text)) = file {
            return session.run_file(path, text).await;
        }
        for script in scripts {
            session.run_script(script).await?;
        }
        Ok(())
    };
    let done = interrupts.watch(&client, statements).await?;
    done.unwrap_or_else(|| Err(interrupts::interrupted()))
}
