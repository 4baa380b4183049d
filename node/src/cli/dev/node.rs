//! The node of a project, with its directory and ports.

use std::fs::{self, File, TryLockError};
use std::io::{self, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use clap::Args;
use client::Client;
use tokio::time::{Instant, sleep};

use super::group::Group;
use super::settings;
use crate::cli::connection::DEFAULT_USER;
use crate::cli::error::CliError;
use crate::cli::{local, terminal};
use crate::limits::DEV_START_MAX_MS;
use crate::{data_dir, private};

/// The log of the node since its last start.
const LOG: &str = ".duet/node.log";
/// The caller's variables that the node gets. Others could make it join or back up a real cluster.
const PASSED_ON: [&str; 3] = ["DUET_LOG", OIDC, "DUET_CORS_ORIGINS"];
/// The node also gets this variable from `.env`, so that it knows the same providers as the page.
const OIDC: &str = "DUET_OIDC";
/// Interval between two checks while the node starts.
const POLL: Duration = Duration::from_millis(50);
/// Longest wait for the lock, which other commands hold for a moment to see whether it is taken.
const LOCK_WAIT: Duration = Duration::from_secs(1);
/// Time after which a stopping node is killed. It would wait longer for the connections of a
/// browser, and everything that it has acknowledged is on disk.
const STOP_WAIT: Duration = Duration::from_secs(1);

/// The loopback ports of the node.
#[derive(Args, Debug)]
pub struct Ports {
    /// Port for HTTP clients [default: the first free one from 8080]
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    port: Option<u16>,
    /// Port for PostgreSQL clients [default: the first free one from 5433]
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    pg_port: Option<u16>,
    /// Port for the node's RPC [default: the first free one from 9188]
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    rpc_port: Option<u16>,
}

/// A running node.
pub struct Node {
    pub url: String,
    /// A client for `root`.
    pub root: Client,
    password: String,
    /// The value of [`OIDC`] that the node has got from `.env`.
    oidc: Option<String>,
    process: Group,
    _lock: File,
}

impl Node {
    /// Starts the node of the current directory, and waits until it is ready. With `reset`, deletes
    /// its data first.
    pub async fn start(ports: &Ports, reset: bool) -> Result<Node, CliError> {
        let mut lock = lock().await?;
        let listeners = [
            reserve(ports.port, 8080, "--port")?,
            reserve(ports.pg_port, 5433, "--pg-port")?,
            reserve(ports.rpc_port, 9188, "--rpc-port")?,
        ];
        let [http, pg, rpc] = listeners.map(|(_listener, address)| address);
        let data = Path::new(local::DEV_DATA);
        if reset && data.exists() {
            fs::remove_dir_all(data).map_err(CliError::file(data))?;
            terminal::progress(format_args!("deleted the database in {}", data.display()));
        }
        // The project reports an error in the file.
        let oidc = oidc_in(&settings::added_variables().unwrap_or_default());
        let mut command = local::serve_command()?;
        command
            .args(["--data-dir", local::DEV_DATA, "--log-format", "human"])
            .args([
                format!("--http={http}"),
                format!("--pg={pg}"),
                format!("--rpc={rpc}"),
            ])
            .envs(std::env::vars_os().filter(|(name, _)| PASSED_ON.iter().any(|own| name == own)))
            .envs(oidc.iter().map(|value| (OIDC, value)))
            .env("NO_COLOR", "1")
            .stdout(Stdio::null())
            .stderr(File::create(LOG).map_err(CliError::file(Path::new(LOG)))?);
        let mut process = Group::start("node", &mut command)?;
        let url = format!("http://{http}");
        wait_until_ready(&url, &mut process).await?;
        let file = data_dir::root_password_file(data);
        let password = data_dir::read_root_password(&file).map_err(CliError::file(&file))?;
        let root = Client::builder()
            .url(&url)
            .credentials(DEFAULT_USER, &password);
        lock.write_all(url.as_bytes())?;
        terminal::progress(format_args!(
            "the node runs at {url}, and for PostgreSQL clients at {pg}\n\
             `duet sql` in this directory connects to it; the password of root is in {}",
            file.display()
        ));
        Ok(Node {
            url,
            root: root.build()?,
            password,
            oidc,
            process,
            _lock: lock,
        })
    }

    /// Returns a new access token of `root`.
    pub async fn access_token(&self) -> Result<String, CliError> {
        Ok(self
            .root
            .login(DEFAULT_USER, &self.password)
            .await?
            .body
            .access_token)
    }

    /// Tells the user if the node has started with other providers than those in these variables.
    pub fn report_outdated(&self, variables: &[(String, String)]) {
        if oidc_in(variables) != self.oidc {
            terminal::progress(format_args!(
                "{OIDC} has changed; start `duet dev` again, so that the node gets it"
            ));
        }
    }

    /// Fails if the node has ended.
    pub fn check(&mut self) -> Result<(), CliError> {
        check(&mut self.process)
    }

    pub async fn stop(self) {
        // The node waits for open connections.
        drop(self.root);
        self.process.stop(STOP_WAIT).await;
    }
}

fn oidc_in(variables: &[(String, String)]) -> Option<String> {
    let (_, value) = variables.iter().rfind(|(name, _)| name == OIDC)?;
    (!value.is_empty()).then(|| value.clone())
}

/// Creates the directory, and locks it against a second `duet dev`.
async fn lock() -> Result<File, CliError> {
    let (directory, path) = (Path::new(local::DEV), Path::new(local::DEV_LOCK));
    fs::create_dir_all(directory).map_err(CliError::file(directory))?;
    private::directory(directory);
    let ignore = directory.join(".gitignore");
    fs::write(&ignore, "*\n").map_err(CliError::file(&ignore))?;
    let file = File::options().create(true).append(true).open(path);
    let file = file.map_err(CliError::file(path))?;
    let deadline = Instant::now() + LOCK_WAIT;
    loop {
        match file.try_lock() {
            Ok(()) => break,
            Err(TryLockError::Error(error)) => return Err(CliError::file(path)(error)),
            Err(TryLockError::WouldBlock) if Instant::now() < deadline => sleep(POLL).await,
            Err(TryLockError::WouldBlock) => {
                let node = local::dev_url().map(|url| format!(", with its node at {url}"));
                return Err(CliError::Dev(format!(
                    "another `duet dev` runs in this directory{}; stop it first",
                    node.unwrap_or_default()
                )));
            }
        }
    }
    file.set_len(0).map_err(CliError::file(path))?;
    Ok(file)
}

/// Listens on the given port, or else on the first free one from `default`.
fn reserve(
    given: Option<u16>,
    default: u16,
    flag: &str,
) -> Result<(TcpListener, SocketAddr), CliError> {
    let mut address = SocketAddr::from((Ipv4Addr::LOCALHOST, given.unwrap_or(default)));
    loop {
        match TcpListener::bind(address) {
            Ok(listener) => return Ok((listener, address)),
            Err(error)
                if error.kind() == io::ErrorKind::AddrInUse
                    && given.is_none()
                    && address.port() < u16::MAX =>
            {
                address.set_port(address.port() + 1);
            }
            Err(error) => {
                return Err(CliError::Dev(format!(
                    "cannot listen on {address}: {error}; choose another port with {flag}"
                )));
            }
        }
    }
}

async fn wait_until_ready(url: &str, process: &mut Group) -> Result<(), CliError> {
    let client = Client::builder().url(url).rounds(1).build()?;
    let deadline = Instant::now() + Duration::from_millis(DEV_START_MAX_MS);
    while client.ready().await.is_err() {
        check(process)?;
        if Instant::now() > deadline {
            return Err(failed("did not become ready"));
        }
        // Poll, because the process sends no event when it becomes ready.
        sleep(POLL).await;
    }
    Ok(())
}

fn check(process: &mut Group) -> Result<(), CliError> {
    match process.status()? {
        Some(status) => Err(failed(&format!("has ended ({status})"))),
        None => Ok(()),
    }
}

fn failed(what: &str) -> CliError {
    let last = local::end_of_log(Path::new(LOG));
    CliError::Dev(format!("the node {what}; {LOG} ends with:\n{last}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_default_port_is_replaced() {
        let taken = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = taken.local_addr().unwrap().port();
        assert!(reserve(None, port, "--port").unwrap().1.port() > port);
        assert!(reserve(Some(port), 1, "--port").is_err());
    }
}
