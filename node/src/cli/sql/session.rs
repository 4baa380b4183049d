//! Runs statements and keeps the settings of the session.

use std::io::{self, Write};
use std::path::Path;
use std::time::{Duration, Instant};

use api::{SqlRequest, SqlResponse};
use client::{Answer, Client, RequestOptions};
use encoding_rs::Encoding;

use super::commands::{Command, Expanded, HELP};
use super::interrupts::{Interrupts, interrupted};
use super::pager::{self, Screen};
use super::split::{self, Open, Piece, Request};
use super::{copies, describe};
use crate::cli::error::CliError;
use crate::cli::output::{self, Format};
use crate::cli::{terminal, text_file};

/// The line with which `pg_dump` begins its output.
const DUMP_TITLE: &str = "-- PostgreSQL database dump";
const DUMP_ADVICE: &str = "This file is from pg_dump, and needs PostgreSQL's protocol for SET and \
                           COPY. Load it with `psql -v ON_ERROR_STOP=1 -f FILE`.";

/// Result of running a text.
#[derive(Debug, PartialEq, Eq)]
pub enum Remaining {
    /// Everything ran.
    Nothing,
    /// The last statement is incomplete and remains in the text.
    Unfinished(Open),
    /// The text ended with `\q`.
    Quit,
}

/// Next step after a command.
enum NextStep {
    /// Continue with this text in front of the remaining input.
    Continue(String),
    Quit,
}

/// Keeps the selected namespace and the display settings, because the server keeps no state between
/// requests.
pub struct Session {
    pub client: Client,
    pub namespace: Option<String>,
    pub interrupts: Interrupts,
    /// The terminal, if it receives the results.
    pub screen: Option<Screen>,
    /// True if a statement may have changed the names for completion.
    pub defined: bool,
    /// The encoding of files without a byte order mark.
    pub encoding: Option<&'static Encoding>,
    /// Length of the rest of the script, from the start of the statement that runs.
    rest_bytes: usize,
    format: Format,
    expanded: Expanded,
    timing: bool,
    /// The last statement, for commands that repeat or edit it.
    last: String,
    /// The server checks a DROP against what the earlier statements have copied.
    script: copies::Script,
}

impl Session {
    pub fn new(client: Client, format: Format) -> Session {
        Session {
            client,
            namespace: None,
            interrupts: Interrupts::default(),
            screen: None,
            defined: false,
            encoding: None,
            rest_bytes: 0,
            format,
            expanded: Expanded::Off,
            timing: false,
            last: String::new(),
            script: copies::Script::default(),
        }
    }

    /// Shows rows as records if they are wider than the terminal. For commands without a prompt,
    /// which have no pager.
    pub fn fit_terminal(&mut self) {
        self.screen = Screen::find();
        self.expanded = Expanded::Auto;
    }

    /// Runs the text of a file. An error names the line in the file.
    pub async fn run_file(&mut self, path: &Path, text: String) -> Result<(), CliError> {
        let done = self.run_script(text.clone()).await;
        done.map_err(|error| {
            if text.lines().take(3).any(|line| line == DUMP_TITLE) {
                terminal::report(DUMP_ADVICE);
            }
            let before = &text.as_bytes()[..text.len().saturating_sub(self.rest_bytes)];
            error.in_file(
                path,
                before.iter().filter(|byte| **byte == b'\n').count() as u64,
            )
        })
    }

    /// Runs a script statement by statement, so that it can have any length. Stops at the first
    /// error.
    pub async fn run_script(&mut self, mut text: String) -> Result<(), CliError> {
        match self.run_finished(&mut text).await? {
            Remaining::Nothing | Remaining::Quit => Ok(()),
            Remaining::Unfinished(_) => match split::first(&text).0 {
                // The last statement may lack its `;`.
                Piece::Unfinished(request, _) => self.run_request(request, self.expanded).await,
                _ => Ok(()),
            },
        }
    }

    /// Runs the complete statements at the start of `text` and removes them from it. Stops after
    /// the first statement that fails.
    pub async fn run_finished(&mut self, text: &mut String) -> Result<Remaining, CliError> {
        let mut at = 0;
        let left = loop {
            let (piece, length) = split::first(&text[at..]);
            let rest = &text[at..];
            let start = match &piece {
                Piece::Request(request) | Piece::Unfinished(request, _) => rest.find(&request.text),
                _ => None,
            };
            self.rest_bytes = rest.len() - start.unwrap_or(0);
            let done = match piece {
                Piece::Unfinished(_, open) => break Ok(Remaining::Unfinished(open)),
                Piece::Nothing => {
                    at = text.len();
                    break Ok(Remaining::Nothing);
                }
                Piece::Request(request) => {
                    self.last.clone_from(&request.text);
                    let done = self.run_request(request, self.expanded).await;
                    done.map(|()| None)
                }
                Piece::Command { query, line } => {
                    // The future is boxed because a file may include another file.
                    let done = Box::pin(self.run_command(&query, &line)).await;
                    match done {
                        Ok(NextStep::Quit) => break Ok(Remaining::Quit),
                        Ok(NextStep::Continue(before)) => Ok(Some(before)),
                        Err(error) => Err(error),
                    }
                }
            };
            at += length;
            match done {
                Err(error) => break Err(error),
                Ok(Some(before)) if !before.is_empty() => {
                    text.replace_range(..at, &format!("{before}\n"));
                    at = 0;
                }
                Ok(_) => {}
            }
        };
        text.drain(..at);
        left
    }

    async fn run_request(&mut self, request: Request, how: Expanded) -> Result<(), CliError> {
        let (began, in_flight) = (Instant::now(), self.interrupts.begin(&self.client)?);
        let (client, namespace) = (&in_flight.client, self.namespace.clone());
        let options = RequestOptions::default();
        let sent = copies::execute(client, &request.text, namespace, &options, &mut self.script);
        let answer = sent.await;
        let answer = answer.map_err(|error| CliError::statement(error, &request.text))?;
        let took = began.elapsed();
        if request.uses.is_some() {
            self.namespace = request.uses;
        }
        self.defined |= request.defines;
        self.print_as(&answer, how)?;
        if self.timing {
            writeln!(io::stdout(), "Time: {:.3} ms", took.as_secs_f64() * 1000.0)?;
        }
        Ok(())
    }

    /// Sends a text as one request.
    pub async fn send(&self, text: &str) -> Result<Answer<SqlResponse>, CliError> {
        let request = SqlRequest {
            namespace_id: self.namespace.clone(),
            ..SqlRequest::new(text)
        };
        let options = RequestOptions::default();
        let answer = self.client.execute(&request, &options).await;
        answer.map_err(|error| CliError::statement(error, text))
    }

    /// Sends a text as one request and prints the result.
    pub async fn show(&self, text: &str) -> Result<(), CliError> {
        let answer = self.send(text).await?;
        self.print(&answer)
    }

    pub fn print(&self, answer: &SqlResponse) -> Result<(), CliError> {
        self.print_as(answer, self.expanded)
    }

    fn print_as(&self, answer: &SqlResponse, how: Expanded) -> Result<(), CliError> {
        let mut text = Vec::new();
        for result in &answer.results {
            let begin = text.len();
            let format = match (self.format, how) {
                (Format::Table, Expanded::On) => Format::Records,
                (format, _) => format,
            };
            output::result(&mut text, result, format)?;
            let fits = |screen: Screen| screen.fits_width(&String::from_utf8_lossy(&text[begin..]));
            if how == Expanded::Auto && format == Format::Table && !self.screen.is_none_or(fits) {
                text.truncate(begin);
                output::result(&mut text, result, Format::Records)?;
            }
        }
        Ok(pager::show(&String::from_utf8_lossy(&text), self.screen)?)
    }

    /// Runs a command. `query` is the incomplete statement in front of it.
    async fn run_command(&mut self, query: &str, line: &str) -> Result<NextStep, CliError> {
        let again = if query.is_empty() { &self.last } else { query };
        let again = again.to_owned();
        match Command::parse(line)? {
            Command::Quit => return Ok(NextStep::Quit),
            Command::Reset => return Ok(NextStep::Continue(String::new())),
            Command::Edit => return Ok(NextStep::Continue(edit(&again)?)),
            Command::Go { expanded } => {
                let how = if expanded {
                    Expanded::On
                } else {
                    self.expanded
                };
                self.last.clone_from(&again);
                self.run_again(&again, how).await?;
                return Ok(NextStep::Continue(String::new()));
            }
            Command::Watch(interval) => {
                self.last.clone_from(&again);
                self.watch(&again, interval).await?;
            }
            Command::Print => writeln!(io::stdout(), "{again}")?,
            Command::Help => pager::show(HELP, self.screen)?,
            Command::List => describe::list(self).await?,
            Command::Describe(name) => describe::one(self, &name).await?,
            Command::Tables => describe::tables(self).await?,
            Command::Namespaces => self.show("SHOW NAMESPACES").await?,
            Command::Users => {
                let sql = "SELECT user_id, role, email FROM system.users ORDER BY user_id";
                self.show(sql).await?;
            }
            Command::Use(name) => {
                self.run_again(&format!("USE {name}"), self.expanded)
                    .await?;
            }
            Command::ConnectionInfo => describe::connection(self).await?,
            Command::Expanded(wanted) => self.expand(wanted)?,
            Command::Timing(wanted) => {
                self.timing = wanted.unwrap_or(!self.timing);
                let now = if self.timing { "on" } else { "off" };
                writeln!(io::stdout(), "Timing is {now}.")?;
            }
            Command::Include(path) => {
                self.run_file(&path, read_file(&path, self.encoding)?)
                    .await?;
            }
        }
        Ok(NextStep::Continue(query.to_owned()))
    }

    /// Runs one statement, which may lack its `;`.
    async fn run_again(&mut self, text: &str, how: Expanded) -> Result<(), CliError> {
        match split::first(text).0 {
            Piece::Request(request) | Piece::Unfinished(request, _) => {
                self.run_request(request, how).await
            }
            Piece::Command { .. } | Piece::Nothing => {
                Err(CliError::Usage("no previous statement to run".into()))
            }
        }
    }

    fn expand(&mut self, wanted: Option<Expanded>) -> io::Result<()> {
        self.expanded = wanted.unwrap_or(match self.expanded {
            Expanded::Off | Expanded::Auto => Expanded::On,
            Expanded::On => Expanded::Off,
        });
        let now = match self.expanded {
            Expanded::Off => "off",
            Expanded::On => "on",
            Expanded::Auto => "on for rows wider than the screen",
        };
        writeln!(io::stdout(), "Expanded display is {now}.")
    }

    /// Repeats a statement until it fails or the user interrupts it.
    async fn watch(&mut self, text: &str, interval: Duration) -> Result<(), CliError> {
        // A pager would wait for the user. The prompt sets the screen again.
        self.screen = None;
        loop {
            let now = chrono::Local::now().format("%a %d %b %Y %H:%M:%S");
            writeln!(io::stdout(), "{now} (every {}s)\n", interval.as_secs_f64())?;
            self.run_again(text, self.expanded).await?;
            writeln!(io::stdout())?;
            if self.interrupts.has_arrived() {
                return Err(interrupted());
            }
            tokio::time::sleep(interval).await;
        }
    }
}

/// Opens a text in the user's editor and returns the changed text.
fn edit(text: &str) -> Result<String, CliError> {
    let editor = ["VISUAL", "EDITOR"].iter().find_map(std::env::var_os);
    let editor = editor.unwrap_or_else(|| "vi".into());
    let editor = editor.to_string_lossy();
    let mut words = editor.split_whitespace();
    let program = words.next().unwrap_or("vi");
    let mut file = tempfile::Builder::new().suffix(".sql").tempfile()?;
    writeln!(file, "{text}")?;
    let status = std::process::Command::new(program)
        .args(words)
        .arg(file.path())
        .status();
    let status = status.map_err(|source| CliError::File {
        path: program.into(),
        source,
    })?;
    if !status.success() {
        return Err(CliError::Files(format!("{program} exited with {status}")));
    }
    // An editor may replace the file, so open it again by its path.
    Ok(read_file(file.path(), None)?.trim().to_owned())
}

/// Returns the text of a file; `-` stands for standard input.
pub fn read_file(path: &Path, encoding: Option<&'static Encoding>) -> Result<String, CliError> {
    let text = text_file::read((path != Path::new("-")).then_some(path), encoding);
    let text = text.map_err(|source| CliError::File {
        path: path.to_owned(),
        source,
    })?;
    // Some programs end lines with a carriage return only.
    Ok(match text.contains('\n') {
        true => text,
        false => text.replace('\r', "\n"),
    })
}
