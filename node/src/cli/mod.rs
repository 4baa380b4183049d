//! The client commands, such as `duet sql`, `topic`, `cluster` and `backup`.
//!
//! They use the `client` crate and HTTP, as any other program can. `main` adds `serve`, which runs
//! the code of `backup` on a schedule.

mod ask;
pub mod backup;
mod bench;
mod cluster;
mod connection;
mod demo;
mod dev;
pub mod error;
mod file_labels;
mod init;
mod local;
mod migrate;
mod new_cluster;
pub mod output;
mod row_types;
mod secrets;
mod sql;
mod terminal;
mod text_file;
mod topic;
mod transfer;
mod user;

use clap::Subcommand;

use self::connection::ConnectionArgs;

/// The client commands of `duet`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create a project with migrations, an agent, a page and a test
    Init(init::InitArgs),
    /// Run a project on this machine, and update it when its files change
    ///
    /// Starts a node, applies the files in `migrations`, and writes the row types and runs the
    /// processes that `duet-dev.toml` names. The data stay in `.duet`.
    Dev(dev::DevArgs),
    /// Apply the new files of a directory of migrations, each once and in order
    ///
    /// A file is one transaction, unless it has the line `-- duet:no-transaction`. The table
    /// `duet.migrations` lists the applied files.
    Migrate(migrate::MigrateArgs),
    /// Start a three-node cluster on this machine and kill its leader
    Demo(demo::DemoArgs),
    /// Run SQL statements: one (-c), a file (-f), or interactively
    Sql(sql::SqlArgs),
    /// Show topics and consumer groups
    Topic(topic::TopicArgs),
    /// Write the rows of a table or query to a file
    ///
    /// If an export is interrupted, repeat the command, which starts from the beginning. An
    /// incomplete Parquet file cannot be read, because the end of the file describes its content.
    Export(transfer::export::ExportArgs),
    /// Insert the rows of a file into a table
    Import(Box<transfer::import::ImportArgs>),
    /// Print the types of rows for the SDK in TypeScript or Python
    Types(row_types::TypesArgs),
    /// Create API keys for users
    User(user::UserArgs),
    /// Show the cluster and change its members
    Cluster(cluster::ClusterArgs),
    /// Back up the whole cluster to a directory or a bucket, and manage the backups
    Backup(Box<backup::BackupArgs>),
    /// Create a new cluster from a backup, or copy tables from a backup into a running cluster
    Restore(Box<backup::restore::RestoreArgs>),
    /// Measure a running cluster under load
    Bench(bench::BenchArgs),
}

impl Command {
    /// Returns the options with which the command connects to a cluster, if it does.
    fn connection(&self) -> Option<&ConnectionArgs> {
        match self {
            Command::Init(_) | Command::Dev(_) | Command::Demo(_) => None,
            Command::Migrate(args) => Some(&args.connection),
            Command::Sql(args) => Some(&args.connection),
            Command::Topic(args) => Some(&args.connection),
            Command::Export(args) => Some(&args.connection),
            Command::Import(args) => Some(&args.connection),
            Command::Types(args) => Some(&args.connection),
            Command::User(args) => Some(&args.connection),
            Command::Bench(args) => Some(&args.connection),
            Command::Cluster(args) => Some(&args.connection),
            Command::Backup(args) => args.connection(),
            Command::Restore(args) => args.connection(),
        }
    }
}

/// Runs a command. Errors go to stderr. The exit code is 0 on success, 1 if the server or a
/// statement failed, and 2 if the command line is invalid.
pub async fn run(command: Command) -> u8 {
    let connection = command
        .connection()
        .filter(|given| given.lack_credentials());
    let password_file = connection.map(ConnectionArgs::password_file);
    let result = match command {
        Command::Init(args) => init::run(&args),
        Command::Dev(args) => dev::run(args).await,
        Command::Migrate(args) => migrate::run(args).await,
        Command::Demo(args) => demo::run(args).await,
        Command::Sql(args) => sql::run(args).await,
        Command::Topic(args) => topic::run(args).await,
        Command::Export(args) => transfer::export::run(args).await,
        Command::Import(args) => transfer::import::run(*args).await,
        Command::Types(args) => row_types::run(args).await,
        Command::User(args) => user::run(args).await,
        Command::Bench(args) => bench::run(args).await,
        Command::Cluster(args) => cluster::run(args).await,
        Command::Backup(args) => backup::run(*args).await,
        Command::Restore(args) => backup::restore::run(*args).await,
    };
    match result {
        Ok(()) => 0,
        // The program that reads our output has ended. `head` does that after its last line.
        Err(error) if error.is_closed_pipe() => 0,
        Err(error) => {
            let error = match password_file {
                Some(file) => local::explain(error, file),
                None => error,
            };
            terminal::report(format_args!("duet: {error}"));
            error.exit_code()
        }
    }
}

#[cfg(test)]
#[path = "args_tests.rs"]
mod args_tests;
