//! `duet`: the server and its command line.
//!
//! This crate uses all others. [`http`] turns requests into calls, which the crate `service`
//! executes. [`serve`] starts and stops a node. [`cli`] contains the commands for clients.

// The nested futures of several crates exceed the compiler's default limit.
#![recursion_limit = "256"]

mod accept;
mod backup;
mod bucket;
mod cli;
mod config;
mod data_dir;
mod disk;
mod documents;
mod http;
mod limits;
mod logging;
mod metrics;
mod outgoing;
mod pg_listener;
mod private;
mod serve;
mod tls;
mod wake_ups;

use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{CommandFactory, Parser, Subcommand};

use crate::config::{Config, ServeArgs};

/// Counts the memory that each thread holds, so that the memory of a statement can be limited.
#[global_allocator]
static ALLOCATOR: heap::Counting = heap::Counting;

/// A replicated SQL database whose tables feed topics
#[derive(Parser)]
#[command(name = "duet", version, max_term_width = 100)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run one node
    Serve(Box<ServeArgs>),
    /// Print a completion script for a shell, e.g. `source <(duet completions bash)`
    Completions {
        /// Name of the shell
        shell: clap_complete::Shell,
    },
    /// Write a manual page for each command into a directory
    #[command(hide = true)]
    ManPages {
        /// An existing directory
        dir: PathBuf,
    },
    #[command(flatten)]
    Client(cli::Command),
}

fn main() -> ExitCode {
    // For an invalid command line, clap prints the error and exits with 2.
    match Cli::parse().command {
        Command::Serve(args) if args.print_config => {
            print!("{}", config::sample::render());
            ExitCode::SUCCESS
        }
        Command::Serve(args) => match Config::resolve(*args) {
            Ok(config) => {
                logging::start(&config.log, config.log_format);
                #[cfg(feature = "planted")]
                if let Err(error) = plant() {
                    eprintln!("duet: {error}");
                    return ExitCode::from(2);
                }
                serve::run(config)
            }
            Err(error) => {
                eprintln!("duet: {error}");
                ExitCode::from(2)
            }
        },
        Command::Completions { shell } => completions(shell),
        Command::ManPages { dir } => exit_status(clap_mangen::generate_to(Cli::command(), dir)),
        Command::Client(command) => {
            let runtime = tokio::runtime::Builder::new_multi_thread()
                .enable_all()
                .build();
            match runtime {
                Ok(runtime) => runtime.block_on(cli::run(command)),
                Err(error) => {
                    eprintln!("duet: cannot start threads: {error}");
                    ExitCode::FAILURE
                }
            }
        }
    }
}

/// Activates the planted bug and the crash point that the environment names. See
/// [`types::planted`].
#[cfg(feature = "planted")]
fn plant() -> Result<(), String> {
    let value = |name| std::env::var(name).ok();
    let (bug, crash) = (value("DUET_PLANTED"), value("DUET_CRASH"));
    types::planted::plant(bug.as_deref(), crash.as_deref())
}

fn completions(shell: clap_complete::Shell) -> ExitCode {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "duet", &mut script);
    exit_status(std::io::stdout().write_all(&script))
}

fn exit_status(result: std::io::Result<()>) -> ExitCode {
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("duet: {error}");
            ExitCode::FAILURE
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_shell_has_completions() {
        use clap_complete::Shell::{Bash, Fish, Zsh};
        for shell in [Bash, Zsh, Fish] {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut Cli::command(), "duet", &mut script);
            let script = String::from_utf8(script).expect("the script is UTF-8");
            for word in ["serve", "cluster", "replace", "long-poll-max-seconds"] {
                assert!(script.contains(word), "{shell}: {word}");
            }
        }
    }
}
