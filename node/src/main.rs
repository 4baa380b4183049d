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

/// The exit code that Rust gives a program whose main thread has panicked.
const EXIT_PANIC: u8 = 101;

fn main() {
    let code = std::panic::catch_unwind(run).unwrap_or(EXIT_PANIC);
    // As in an orderly exit, an error here does not change the exit code.
    drop(std::io::stdout().flush());
    // An orderly exit would destroy the static objects of RocksDB, and crash a thread that still
    // uses them. Nothing can wait for all such threads, because a disk may have stalled.
    signal_hook::low_level::exit(code.into())
}

/// Runs the command, and returns its exit code.
fn run() -> u8 {
    // For an invalid command line, clap prints the error and exits with 2.
    match Cli::parse().command {
        Command::Serve(args) if args.print_config => {
            print!("{}", config::sample::render());
            0
        }
        Command::Serve(args) => match Config::resolve(*args) {
            Ok(config) => {
                logging::start(&config.log, config.log_format);
                #[cfg(feature = "planted")]
                if let Err(error) = plant() {
                    eprintln!("duet: {error}");
                    return 2;
                }
                serve::run(config)
            }
            Err(error) => {
                eprintln!("duet: {error}");
                2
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
                    1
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

fn completions(shell: clap_complete::Shell) -> u8 {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "duet", &mut script);
    exit_status(std::io::stdout().write_all(&script))
}

fn exit_status(result: std::io::Result<()>) -> u8 {
    match result {
        Ok(()) => 0,
        Err(error) => {
            eprintln!("duet: {error}");
            1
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
