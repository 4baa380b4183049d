//! Finds and runs the programs of other systems.

use std::path::PathBuf;
use std::process::Stdio;

use tokio::process::Command;

use crate::error::BenchError;

/// Returns the path of an installed program.
pub fn find(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    // Debian installs some servers in /usr/sbin, which is on the `PATH` of root only.
    let directories = std::env::split_paths(&path).chain([PathBuf::from("/usr/sbin")]);
    let mut programs = directories.map(|directory| directory.join(name));
    programs.find(|program| program.is_file())
}

/// Runs a program until it ends. Returns an error with its output if it fails.
pub async fn run(command: &mut Command) -> Result<(), BenchError> {
    let output = command.stdin(Stdio::null()).output().await;
    let program = command.as_std().get_program();
    let output = output.map_err(BenchError::at(program))?;
    if output.status.success() {
        return Ok(());
    }
    Err(BenchError::Server {
        name: program.to_string_lossy().into_owned(),
        what: format!("exited with {}", output.status),
        log: String::from_utf8_lossy(&output.stderr).trim().to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn programs_are_found_by_name() {
        assert!(find("sh").is_some());
        assert_eq!(find("no-such-program"), None);
    }

    #[tokio::test]
    async fn the_output_of_a_failed_program_is_in_the_error() {
        let mut command = Command::new("sh");
        let result = run(command.args(["-c", "echo 'disk full' >&2; exit 3"])).await;
        let error = result.unwrap_err().to_string();
        assert!(
            error.contains("exit status: 3") && error.contains("disk full"),
            "{error}"
        );
    }
}
