//! Options that select the cluster and the user of a command.

use std::path::PathBuf;

use clap::Args;
use client::{Builder, Client};

use super::error::CliError;
use super::local;

/// User to log in as if only a password is given.
pub const DEFAULT_USER: &str = "root";

/// The nodes and the credentials of a command. These options may stand before or after a
/// subcommand.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Connection")]
pub struct ConnectionArgs {
    /// URL of a node; give several to tolerate the loss of one
    #[arg(
        long = "url",
        env = "DUET_URL",
        value_name = "URL",
        value_delimiter = ',',
        default_value = "http://127.0.0.1:8080",
        global = true
    )]
    pub urls: Vec<String>,
    /// User to log in as [default: root]
    #[arg(long, env = "DUET_USER", global = true)]
    pub user: Option<String>,
    /// Password of the user [default: the one that a node on this machine generated for root]
    #[arg(long, env = "DUET_PASSWORD", hide_env_values = true, global = true)]
    pub password: Option<String>,
    /// Access token, instead of a user and a password
    #[arg(long, env = "DUET_TOKEN", hide_env_values = true, global = true)]
    pub token: Option<String>,
    /// Certificate authorities (PEM) to trust for https URLs [default: those of the system]
    #[arg(long, env = "DUET_CACERT", value_name = "FILE", global = true)]
    pub cacert: Option<PathBuf>,
}

impl ConnectionArgs {
    /// Returns true if neither a password nor a token is given. The command then uses the password
    /// that a node on this machine has generated.
    pub fn lack_credentials(&self) -> bool {
        self.password.is_none() && self.token.is_none()
    }

    /// Returns the certificates given with `--cacert`.
    pub fn authorities(&self) -> Result<Option<Vec<u8>>, CliError> {
        let read = |path: &PathBuf| {
            std::fs::read(path).map_err(|error| {
                CliError::Usage(format!("--cacert: cannot read {}: {error}", path.display()))
            })
        };
        self.cacert.as_ref().map(read).transpose()
    }

    /// Creates the client.
    pub fn client(&self) -> Result<Client, CliError> {
        Ok(self.builder()?.build()?)
    }

    /// Returns the settings of the client.
    pub fn builder(&self) -> Result<Builder, CliError> {
        // A user is waiting, so try each node at most twice.
        let mut builder = Client::builder().urls(&self.urls).rounds(2);
        if let Some(pem) = self.authorities()? {
            builder = builder.authorities(pem);
        }
        match (&self.token, &self.user, &self.password) {
            (Some(token), _, _) => builder = builder.token(token),
            (None, user, Some(password)) => {
                builder = builder.credentials(user.as_deref().unwrap_or(DEFAULT_USER), password);
            }
            (None, user, None) => {
                let file = local::password_file();
                let password = local::password(&builder, user.as_deref(), &file)?;
                builder = builder.credentials(DEFAULT_USER, password);
            }
        }
        Ok(builder)
    }
}
