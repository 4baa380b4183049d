//! Options that select the cluster and the user of a command.

use std::path::PathBuf;

use clap::Args;
use client::{Builder, Client};

use super::error::CliError;
use super::local;
use crate::data_dir;

/// User to log in as if only a password is given.
pub const DEFAULT_USER: &str = "root";
const DEFAULT_URL: &str = "http://127.0.0.1:8080";

/// The nodes and the credentials of a command. These options may stand before or after a
/// subcommand.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Connection")]
pub struct ConnectionArgs {
    /// URL of a node; give several to tolerate the loss of one [default: the node of `duet dev` in
    /// this directory if there are no credentials, else http://127.0.0.1:8080]
    #[arg(
        long = "url",
        env = "DUET_URL",
        hide_env_values = true,
        value_name = "URL",
        value_delimiter = ',',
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

    /// Returns the URL of the node that `duet dev` runs in this directory, unless the options
    /// select another one.
    fn dev_url(&self) -> Option<String> {
        let is_local = self.lack_credentials() && local::given_data_dir().is_none();
        let url = is_local.then(local::dev_url)??;
        self.urls.iter().all(|given| *given == url).then_some(url)
    }

    /// Returns the file with the password that a command without credentials uses.
    pub fn password_file(&self) -> PathBuf {
        let data_dir = match self.dev_url() {
            Some(_) => local::DEV_DATA.into(),
            None => local::given_data_dir().unwrap_or_else(|| data_dir::DEFAULT.into()),
        };
        data_dir::root_password_file(&data_dir)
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

    /// Creates the client. It waits for long work while that makes progress.
    pub fn client(&self) -> Result<Client, CliError> {
        Ok(self.builder()?.build()?.patient())
    }

    /// Returns the settings of the client.
    pub fn builder(&self) -> Result<Builder, CliError> {
        let urls = match self.urls.is_empty() {
            true => vec![self.dev_url().unwrap_or_else(|| DEFAULT_URL.to_owned())],
            false => self.urls.clone(),
        };
        // A user is waiting, so try each node at most twice.
        let mut builder = Client::builder().urls(urls).rounds(2);
        if let Some(pem) = self.authorities()? {
            builder = builder.authorities(pem);
        }
        match (&self.token, &self.user, &self.password) {
            (Some(token), _, _) => builder = builder.token(token),
            (None, user, Some(password)) => {
                builder = builder.credentials(user.as_deref().unwrap_or(DEFAULT_USER), password);
            }
            (None, user, None) => {
                let file = self.password_file();
                let password = local::password(&builder, user.as_deref(), &file)?;
                builder = builder.credentials(DEFAULT_USER, password);
            }
        }
        Ok(builder)
    }
}
