//! Starts and finds a node on this machine, and the password that it generated for `root`.

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};

use client::Builder;
use client::ErrorCode;
use tokio::process::Command;

use super::connection::DEFAULT_USER;
use super::error::CliError;
use crate::data_dir;

const NO_CREDENTIALS: &str = "no credentials: pass --user and --password, or set DUET_USER and \
                              DUET_PASSWORD";

/// The directory in which `duet dev` keeps the state of a project.
pub const DEV: &str = ".duet";
/// The data directory of its node.
pub const DEV_DATA: &str = ".duet/data";
/// The file that `duet dev` locks while it runs. It contains the URL of the node.
pub const DEV_LOCK: &str = ".duet/lock";

/// Returns the data directory that the environment names.
pub fn given_data_dir() -> Option<PathBuf> {
    // An empty variable counts as not set, as it does for the node.
    let given = std::env::var_os("DUET_DATA_DIR").filter(|dir| !dir.is_empty());
    given.map(PathBuf::from)
}

/// Returns the URL of the node, if `duet dev` runs in this directory.
pub fn dev_url() -> Option<String> {
    let file = File::open(DEV_LOCK).ok()?;
    let is_running = matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock));
    let url = io::read_to_string(file).ok()?;
    (is_running && !url.is_empty()).then_some(url)
}

/// Returns the command `duet serve` of this program, without the caller's variables, which are
/// meant for clients or another server.
pub fn serve_command() -> io::Result<Command> {
    let mut command = Command::new(std::env::current_exe()?);
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("DUET_") {
            command.env_remove(name);
        }
    }
    command.arg("serve");
    Ok(command)
}

/// Returns the last lines of a node's log, indented.
pub fn end_of_log(path: &Path) -> String {
    /// Number of lines to show.
    const LINES: usize = 15;
    // If the log cannot be read, the error has fewer details.
    let log = fs::read_to_string(path).unwrap_or_default();
    let lines: Vec<&str> = log.lines().collect();
    format!(
        "  {}",
        lines[lines.len().saturating_sub(LINES)..].join("\n  ")
    )
}

/// Reads the password of `root` from `file`, for a command without credentials.
///
/// # Errors
/// [`CliError::Usage`] if a URL of the client is not a loopback address, if `user` is not `root`,
/// or if the file does not exist.
pub fn password(builder: &Builder, user: Option<&str>, file: &Path) -> Result<String, CliError> {
    let shown = file.display();
    if let Some(user) = user.filter(|user| *user != DEFAULT_USER) {
        return Err(CliError::Usage(format!(
            "no password for user {user}: pass --password, or set DUET_PASSWORD"
        )));
    }
    if !builder.is_loopback()? {
        return Err(CliError::Usage(format!(
            "{NO_CREDENTIALS} ({shown} is used only for nodes with loopback addresses)"
        )));
    }
    data_dir::read_root_password(file).map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => CliError::Usage(format!(
            "{NO_CREDENTIALS} (a node started with `duet serve` stores the password of root in \
             {shown}, but that file does not exist; `duet serve --reset-root-password` writes a \
             new one)"
        )),
        _ => CliError::Usage(format!("{NO_CREDENTIALS} (cannot read {shown}: {error})")),
    })
}

/// Adds advice to the error of a command that used the password in `file`.
pub fn explain(error: CliError, file: PathBuf) -> CliError {
    match error {
        CliError::Client(error @ client::Error::Unreachable { .. }) => CliError::NotRunning(error),
        error if error.code() == Some(ErrorCode::InvalidCredentials) => {
            CliError::StalePassword(file)
        }
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(url: &str, user: Option<&str>, file: &Path) -> String {
        let builder = client::Client::builder().url(url);
        let refused = password(&builder, user, file).expect_err("must be refused");
        assert_eq!(refused.exit_code(), 2, "{refused}");
        refused.to_string()
    }

    #[test]
    fn the_file_is_for_root_on_this_machine() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("root-password");
        let missing = refusal("http://127.0.0.1:1", None, &file);
        assert!(missing.contains(&file.display().to_string()), "{missing}");
        std::fs::write(&file, "generated\n").unwrap();
        let builder = client::Client::builder().url("localhost:1");
        assert_eq!(password(&builder, None, &file).unwrap(), "generated");
        assert_eq!(
            password(&builder, Some("root"), &file).unwrap(),
            "generated"
        );
        assert!(refusal("localhost:1", Some("alice"), &file).contains("alice"));
        let remote = refusal("http://db1:8080", None, &file);
        assert!(remote.starts_with(NO_CREDENTIALS), "{remote}");
        // One remote node is enough, because the client uses it when the local one fails.
        let mixed = builder.url("http://10.0.0.1:1");
        assert!(password(&mixed, None, &file).is_err());
    }
}
