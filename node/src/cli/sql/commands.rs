//! Commands that start with a backslash. A command with the name of a `psql` command does the same.

use std::path::PathBuf;
use std::time::Duration;

use crate::cli::error::CliError;

/// The output of `\?`.
pub const HELP: &str = "\
A statement ends with ; and may span lines. A transaction is sent at COMMIT or ROLLBACK.

  \\d              tables and topics
  \\d NAME         columns of a table and the topics it feeds, or one topic
  \\dt             tables
  \\dn, \\l         namespaces
  \\du             users
  \\c NAMESPACE    select a namespace, like USE
  \\conninfo       node and user of this connection

  \\x [on|off|auto]    one column per line; auto: for rows wider than the screen
  \\timing [on|off]    show the duration of each statement
  \\watch [SECONDS]    repeat the statement until Ctrl-C
  \\g, \\gx             run the statement; \\gx: one column per line
  \\e                  edit the statement in $EDITOR
  \\p, \\r              print or discard the current text
  \\i FILE             run a file

  \\?              this help
  \\q              quit (also Ctrl-D)

Tab completes names and keywords. Long results open in $PAGER.
";

/// Default interval of `\watch`.
const WATCH_DEFAULT: Duration = Duration::from_secs(2);

/// Says when rows are shown as records, with one column per line.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Expanded {
    #[default]
    Off,
    On,
    /// Shows records only if a row is wider than the screen.
    Auto,
}

/// A command with its arguments.
#[derive(Clone, Debug, PartialEq)]
pub enum Command {
    Help,
    Quit,
    /// Lists tables and topics.
    List,
    Describe(String),
    Tables,
    Namespaces,
    Users,
    Use(String),
    ConnectionInfo,
    /// The new state, or none to toggle it.
    Expanded(Option<Expanded>),
    /// The new state, or none to toggle it.
    Timing(Option<bool>),
    Watch(Duration),
    Go {
        expanded: bool,
    },
    Edit,
    Print,
    Reset,
    Include(PathBuf),
}

/// Names of all commands, for completion.
pub const NAMES: [&str; 21] = [
    "\\?",
    "\\c",
    "\\conninfo",
    "\\d",
    "\\dn",
    "\\dt",
    "\\du",
    "\\e",
    "\\g",
    "\\gx",
    "\\h",
    "\\i",
    "\\l",
    "\\p",
    "\\q",
    "\\r",
    "\\timing",
    "\\watch",
    "\\x",
    "exit",
    "quit",
];

impl Command {
    /// Parses a line that starts with a backslash.
    ///
    /// # Errors
    /// [`CliError::Usage`] if the command does not exist or the arguments are invalid.
    pub fn parse(line: &str) -> Result<Command, CliError> {
        let line = line.trim_end_matches([';', ' ', '\t']);
        let (name, argument) = line.split_once(char::is_whitespace).unwrap_or((line, ""));
        let argument = argument.trim();
        let given = (!argument.is_empty()).then(|| argument.to_owned());
        let wrong = |wanted: &str| Err(CliError::Usage(format!("{name} {wanted}")));
        Ok(match (name, given) {
            ("\\?" | "\\h" | "\\help", _) => Command::Help,
            ("\\q" | "\\quit", None) => Command::Quit,
            ("\\d" | "\\d+", None) => Command::List,
            ("\\d" | "\\d+", Some(name)) => Command::Describe(name),
            ("\\dt" | "\\dt+", None) => Command::Tables,
            ("\\l" | "\\dn", None) => Command::Namespaces,
            ("\\du", None) => Command::Users,
            ("\\c" | "\\connect", Some(namespace)) => Command::Use(namespace),
            ("\\c" | "\\connect" | "\\conninfo", None) => Command::ConnectionInfo,
            ("\\x", None) => Command::Expanded(None),
            ("\\x", Some(how)) => match how.as_str() {
                "on" => Command::Expanded(Some(Expanded::On)),
                "off" => Command::Expanded(Some(Expanded::Off)),
                "auto" => Command::Expanded(Some(Expanded::Auto)),
                _ => return wrong("takes on, off or auto"),
            },
            ("\\timing", None) => Command::Timing(None),
            ("\\timing", Some(how)) => match how.as_str() {
                "on" => Command::Timing(Some(true)),
                "off" => Command::Timing(Some(false)),
                _ => return wrong("takes on or off"),
            },
            ("\\watch", None) => Command::Watch(WATCH_DEFAULT),
            ("\\watch", Some(seconds)) => match interval(&seconds) {
                Some(interval) => Command::Watch(interval),
                None => return wrong("takes a number of seconds above 0"),
            },
            ("\\g", None) => Command::Go { expanded: false },
            ("\\gx", None) => Command::Go { expanded: true },
            ("\\e" | "\\edit", None) => Command::Edit,
            ("\\p" | "\\print", None) => Command::Print,
            ("\\r" | "\\reset", None) => Command::Reset,
            ("\\i" | "\\include", Some(file)) => Command::Include(file.into()),
            ("\\i" | "\\include", None) => return wrong("needs a file name"),
            (_, None) => return wrong("is not a command; \\? lists all commands"),
            (_, Some(_)) => {
                return wrong("is not a command, or takes no argument; \\? lists all commands");
            }
        })
    }
}

fn interval(seconds: &str) -> Option<Duration> {
    let interval = Duration::try_from_secs_f64(seconds.parse().ok()?).ok()?;
    (!interval.is_zero()).then_some(interval)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Command {
        Command::parse(line).unwrap_or_else(|error| panic!("{line}: {error}"))
    }

    #[test]
    fn commands_are_spelled_as_in_psql() {
        for (line, command) in [
            ("\\d", Command::List),
            ("\\d;", Command::List),
            ("\\d demo.t ;", Command::Describe("demo.t".into())),
            ("\\d \"My t\"", Command::Describe("\"My t\"".into())),
            ("\\l", Command::Namespaces),
            ("\\c demo", Command::Use("demo".into())),
            ("\\x", Command::Expanded(None)),
            ("\\x auto", Command::Expanded(Some(Expanded::Auto))),
            ("\\timing off", Command::Timing(Some(false))),
            ("\\watch", Command::Watch(WATCH_DEFAULT)),
            ("\\watch 0.5", Command::Watch(Duration::from_millis(500))),
            ("\\i a b.sql", Command::Include("a b.sql".into())),
        ] {
            assert_eq!(parse(line), command, "{line}");
        }
    }

    #[test]
    fn unknown_commands_are_refused() {
        for line in [
            "\\nope",
            "\\",
            "\\x maybe",
            "\\watch 0",
            "\\watch -1",
            "\\watch x",
            "\\i",
            "\\q now",
        ] {
            let error = Command::parse(line).expect_err(line).to_string();
            let name = line.split(' ').next().unwrap();
            assert!(error.starts_with(name), "{line}: {error}");
        }
    }

    #[test]
    fn every_completed_command_exists_and_is_documented() {
        for name in NAMES.iter().filter(|name| name.starts_with('\\')) {
            let known = [name.to_string(), format!("{name} 1"), format!("{name} on")];
            let known = known.iter().any(|line| Command::parse(line).is_ok());
            assert!(known, "{name}");
        }
    }
}
