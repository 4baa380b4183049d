//! Reads `duet-dev.toml` and `.env`.

use std::io;
use std::path::{Path, PathBuf};

use serde::Deserialize;

use super::variables;
use crate::cli::error::CliError;
use crate::cli::row_types::{Language, Vectors};
use crate::cli::text_file;

/// The file with the settings.
pub const FILE: &str = "duet-dev.toml";
/// The file with variables for the processes.
pub const VARIABLES: &str = ".env";

/// The settings of a project.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Settings {
    /// Statements that run once in a new database, after the migrations.
    pub seed: Option<PathBuf>,
    /// The account that gets an API key.
    pub worker_user: Option<String>,
    #[serde(default)]
    pub types: Vec<Types>,
    #[serde(default, rename = "process")]
    pub processes: Vec<Process>,
    /// The variables in `.env` that the caller's environment lacks.
    #[serde(skip)]
    pub variables: Vec<(String, String)>,
}

/// A module with the types of rows.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Types {
    pub language: Language,
    pub output: PathBuf,
    /// Without it, all namespaces get types.
    pub namespace: Option<String>,
    #[serde(default)]
    pub vectors: Vectors,
}

/// A program that runs beside the node.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Process {
    pub name: String,
    /// The program and its arguments.
    pub command: Vec<String>,
    /// The files, directories and patterns whose changes restart it.
    #[serde(default)]
    pub watch: Vec<PathBuf>,
    /// True if it gets the API key.
    #[serde(default)]
    pub key: bool,
}

impl Settings {
    /// Reads the files in the current directory. Both are optional.
    pub fn read() -> Result<Settings, CliError> {
        let mut settings = Settings::parse(&read_optional(FILE)?)?;
        settings.variables = added_variables()?;
        Ok(settings)
    }

    fn parse(text: &str) -> Result<Settings, CliError> {
        let settings: Settings = toml::from_str(text).map_err(|error| {
            let line = line_at(text, error.span().map_or(0, |span| span.start));
            CliError::Dev(format!("{FILE}:{line}: {}", error.message()))
        })?;
        for process in &settings.processes {
            let problem = if process.command.is_empty() {
                "has an empty command"
            } else if process.key && settings.worker_user.is_none() {
                "has `key = true`, which needs `worker_user` at the top of the file"
            } else {
                continue;
            };
            let name = &process.name;
            return Err(CliError::Dev(format!(
                "{FILE}: the process {name:?} {problem}"
            )));
        }
        Ok(settings)
    }
}

fn read_optional(name: &str) -> Result<String, CliError> {
    let path = Path::new(name);
    // `.env` is also a common name for a virtual environment of Python.
    if path.is_dir() {
        return Ok(String::new());
    }
    match text_file::read(Some(path), None) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(String::new()),
        text => text.map_err(CliError::file(path)),
    }
}

/// Returns the variables in `.env` that the caller's environment lacks.
pub fn added_variables() -> Result<Vec<(String, String)>, CliError> {
    let mut variables = read_variables(&read_optional(VARIABLES)?)?;
    variables.retain(|(name, _)| std::env::var_os(name).is_none());
    Ok(variables)
}

fn read_variables(text: &str) -> Result<Vec<(String, String)>, CliError> {
    // The message leaves out the line's text, which may have a secret.
    variables::parse(text, &|name| std::env::var(name).ok()).map_err(|line| {
        CliError::Dev(format!(
            "{VARIABLES}:{line}: expected NAME=VALUE; a value that begins with a quote must end \
             with it, and needs `\\\\` for a backslash in double quotes"
        ))
    })
}

/// Returns the line of the byte at this position, from 1.
fn line_at(text: &str, at: usize) -> usize {
    text.bytes().take(at).filter(|byte| *byte == b'\n').count() + 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_name_the_line_and_no_secret() {
        let error = Settings::parse("seed = 'a'\n\nsed = 1")
            .unwrap_err()
            .to_string();
        assert!(
            error.starts_with("duet-dev.toml:3: unknown field `sed`"),
            "{error}"
        );
        let error = read_variables("A=1\r\nKEY='my secret\r\n")
            .unwrap_err()
            .to_string();
        assert!(
            error.starts_with(".env:2: ") && !error.contains("secret"),
            "{error}"
        );
    }
}
