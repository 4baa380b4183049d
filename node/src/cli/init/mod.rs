//! `duet init`: writes a new project into an empty directory.

mod language;
mod manifest;
mod packages;
mod template;

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use clap::Args;

use self::language::Language;
use super::error::CliError;
use super::terminal;

/// The longest name of a project. npm refuses a longer one.
const NAME_MAX_BYTES: usize = 214;
/// npm refuses the first name, and a project cannot depend on a package of its own name.
const RESERVED_NAMES: [&str; 3] = ["node_modules", "duetdb", "duetdb-server"];

/// Arguments of `duet init`.
#[derive(Args, Debug)]
pub struct InitArgs {
    /// Directory of the project, which must be new or empty; its last part names the project
    #[arg(value_name = "NAME")]
    directory: PathBuf,
    /// Language of the agent and its test; the page is in TypeScript
    #[arg(long, default_value = "typescript")]
    language: Language,
}

/// Runs `duet init`.
pub fn run(args: &InitArgs) -> Result<(), CliError> {
    create(&args.directory, args.language)?;
    let directory = args.directory.to_string_lossy();
    let commands = packages::commands(args.language).replace('\n', "\n    ");
    let text = format!(
        "Created a project in {directory}. Duet's packages are not in a registry, so replace DIST\n\
         with the directory of the files that `cargo xtask dist --dev` has built, and run:\n\n    \
         cd {}\n    {commands}\n",
        shell_word(&directory)
    );
    Ok(io::stdout().write_all(terminal::escaped(&text).as_bytes())?)
}

/// Writes the project. It replaces no file, and writes none if it refuses the directory.
fn create(directory: &Path, language: Language) -> Result<(), CliError> {
    let name = name_of(directory)?;
    require_empty(directory)?;
    for (path, text) in template::files(&name, language) {
        let path = directory.join(path);
        write_new(&path, &text).map_err(|source| CliError::File { path, source })?;
    }
    Ok(())
}

fn name_of(directory: &Path) -> Result<String, CliError> {
    // A path such as `.` has a name only once it is resolved.
    let resolved = directory.canonicalize().unwrap_or_default();
    let name = directory.file_name().or(resolved.file_name());
    let name = name.unwrap_or_default().to_string_lossy();
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    let is_valid = name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.chars().all(is_allowed)
        && name.len() <= NAME_MAX_BYTES;
    if !is_valid {
        return Err(CliError::Usage(format!(
            "{name:?} cannot name a project; use up to {NAME_MAX_BYTES} of the characters a-z, \
             A-Z, 0-9, '-', '_' and '.', and begin with a letter or a digit"
        )));
    }
    if RESERVED_NAMES.contains(&name.to_ascii_lowercase().as_str()) {
        let message = format!("{name:?} cannot name a project, because npm needs it; use another");
        return Err(CliError::Usage(message));
    }
    Ok(name.into_owned())
}

fn require_empty(directory: &Path) -> Result<(), CliError> {
    let path = directory.to_owned();
    match fs::read_dir(directory).map(|mut entries| entries.next()) {
        Ok(None) => Ok(()),
        Ok(Some(_)) => Err(CliError::Files(format!(
            "{} is not empty; name a new or an empty directory",
            path.display()
        ))),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(source) => Err(CliError::File { path, source }),
    }
}

fn write_new(path: &Path, text: &str) -> io::Result<()> {
    if let Some(parent) = path.parent() {
        fs::create_dir_all(parent)?;
    }
    File::create_new(path)?.write_all(text.as_bytes())
}

/// Returns a path as one word of a shell command.
fn shell_word(path: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_./".contains(c);
    match path.chars().all(is_plain) {
        true => path.to_owned(),
        false => format!("'{}'", path.replace('\'', r"'\''")),
    }
}
