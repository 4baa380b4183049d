//! `duet user`: creates the API keys of users.

use std::io::{self, Write};

use api::auth::NewKeyRequest;
use clap::{Args, Subcommand};

use super::connection::ConnectionArgs;
use super::error::CliError;
use super::terminal;

/// Arguments of `duet user`.
#[derive(Args, Debug)]
pub struct UserArgs {
    #[command(subcommand)]
    command: UserCommand,
    #[command(flatten)]
    pub(super) connection: ConnectionArgs,
}

#[derive(Debug, Subcommand)]
enum UserCommand {
    /// Create an API key for a user, and print it; it is never shown again
    Key {
        /// The user as whom the key acts
        name: String,
        /// A name by which people recognise the key
        #[arg(long, value_name = "TEXT", default_value = "duet user key")]
        label: String,
    },
}

/// Runs `duet user`. Only the key goes to stdout, so that a script can take it from there.
pub async fn run(args: UserArgs) -> Result<(), CliError> {
    let client = args.connection.client()?;
    let UserCommand::Key { name, label } = args.command;
    let request = NewKeyRequest {
        user: name,
        name: label,
    };
    let created = client.create_key(&request).await?.body;
    writeln!(io::stdout(), "{}", created.key)?;
    terminal::report(format_args!(
        "created the key with the id {}",
        created.info.id
    ));
    Ok(())
}
