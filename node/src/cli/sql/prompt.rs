//! The interactive prompt with line editing, history and multi-line statements.

use std::path::PathBuf;

use rustyline::error::ReadlineError;
use rustyline::history::FileHistory;
use rustyline::{CompletionType, Config};

use super::complete::{Names, PromptHelper};
use super::pager::Screen;
use super::session::{Remaining, Session};
use super::split::Open;
use crate::cli::error::CliError;
use crate::cli::secrets::may_have_secret;
use crate::cli::terminal;

/// Number of statements in the history file.
const HISTORY_MAX: usize = 10_000;

type Editor = rustyline::Editor<PromptHelper, FileHistory>;

/// Reads and runs statements until the user quits. Errors of statements are shown.
pub async fn run(mut session: Session) -> Result<(), CliError> {
    let mut editor = editor()?;
    let me = session.client.me().await?;
    eprintln!(
        "duet {}, connected to {} as {}.\n\
         End statements with ;. Type \\? for help and \\q to leave.\n",
        env!("CARGO_PKG_VERSION"),
        me.url,
        me.body.user.id
    );
    let mut typed = Typed::default();
    session.defined = true;
    loop {
        prepare(&mut editor, &mut session, &typed.text).await;
        let (line, back) = read_line(editor, typed.prompt(session.namespace.as_deref())).await?;
        editor = back;
        match line {
            Line::Entered(line) => typed.add(&line),
            Line::Interrupted => typed = Typed::default(),
            Line::End => break,
        }
        // Ctrl-C ends the statement, not the program.
        let (interrupts, client) = (session.interrupts.clone(), session.client.clone());
        let quit = interrupts.watch(&client, typed.run(&mut session)).await? == Some(true);
        if interrupts.has_arrived() {
            typed.open = None;
            typed.text.clear();
        }
        if typed.open.is_none() {
            typed.remember(&mut editor);
        }
        if quit {
            break;
        }
    }
    if let Some(path) = history_file() {
        // The session ends successfully even if its history cannot be saved.
        let _ = editor.append_history(&path);
    }
    Ok(())
}

/// Text that was typed and not yet run.
#[derive(Default)]
struct Typed {
    text: String,
    /// The unfinished construct at the end of the text; none if the text is empty.
    open: Option<Open>,
    /// All lines since the last empty prompt, for the history.
    lines: String,
}

impl Typed {
    fn add(&mut self, line: &str) {
        // These words have a meaning in other programs. At an empty prompt they cannot be SQL.
        let line = match (self.open, line.trim().trim_end_matches(';')) {
            (None, "exit" | "quit") => "\\q",
            (None, "help") => "\\?",
            _ => line,
        };
        for text in [&mut self.text, &mut self.lines] {
            text.push_str(line);
            text.push('\n');
        }
    }

    /// Runs the complete statements and shows their errors. Returns true after `\q`.
    async fn run(&mut self, session: &mut Session) -> bool {
        loop {
            match session.run_finished(&mut self.text).await {
                Ok(Remaining::Quit) => return true,
                Ok(Remaining::Nothing) => self.open = None,
                Ok(Remaining::Unfinished(open)) => self.open = Some(open),
                Err(error) => {
                    terminal::report(error);
                    if !session.interrupts.has_arrived() {
                        continue;
                    }
                }
            }
            return false;
        }
    }

    /// Adds the lines to the history as one entry, unless they may contain a secret.
    fn remember(&mut self, editor: &mut Editor) {
        let lines = std::mem::take(&mut self.lines);
        if may_have_secret(&lines) {
            return;
        }
        // The editor refuses only an entry that repeats the last one.
        let _ = editor.add_history_entry(lines.trim_end());
    }

    /// Returns the prompt. Its marks show what an unfinished statement lacks, as in `psql`.
    fn prompt(&self, namespace: Option<&str>) -> String {
        let mark = match self.open {
            None => String::new(),
            Some(Open::Statement) => "-".to_owned(),
            Some(Open::Transaction | Open::Comment) => "*".to_owned(),
            Some(Open::Parenthesis) => "(".to_owned(),
            Some(Open::Quote(quote)) => quote.to_string(),
        };
        format!("{}{mark}> ", namespace.unwrap_or("duet"))
    }
}

fn editor() -> Result<Editor, CliError> {
    let config = Config::builder()
        .completion_type(CompletionType::List)
        .history_ignore_space(true)
        .max_history_size(HISTORY_MAX)
        .map_err(failed)?
        .build();
    let mut editor = Editor::with_config(config).map_err(failed)?;
    if let Some(path) = history_file() {
        // The file is missing at the first start. A damaged history must not prevent work.
        let _ = editor.load_history(&path);
    }
    editor.set_helper(Some(PromptHelper::default()));
    Ok(editor)
}

/// Updates the names for completion and the size of the screen.
async fn prepare(editor: &mut Editor, session: &mut Session, typed: &str) {
    let screen = editor.dimensions().and_then(Screen::of);
    session.screen = screen.map(|screen| Screen {
        paged: true,
        ..screen
    });
    if let Some(helper) = editor.helper_mut() {
        if std::mem::take(&mut session.defined) {
            helper.names = Names::read(&session.client).await;
        }
        helper.namespace.clone_from(&session.namespace);
        helper.before = typed.to_owned();
    }
}

enum Line {
    Entered(String),
    /// The user pressed Ctrl-C, which discards the text.
    Interrupted,
    End,
}

/// Reads one line. The editor blocks, so it runs on a thread of its own.
async fn read_line(mut editor: Editor, prompt: String) -> Result<(Line, Editor), CliError> {
    let read = tokio::task::spawn_blocking(move || (editor.readline(&prompt), editor));
    let (line, editor) = read.await.map_err(std::io::Error::other)?;
    let line = match line {
        Ok(line) => Line::Entered(line),
        Err(ReadlineError::Interrupted) => Line::Interrupted,
        Err(ReadlineError::Eof) => Line::End,
        Err(error) => return Err(failed(error)),
    };
    Ok((line, editor))
}

fn history_file() -> Option<PathBuf> {
    let home = std::env::var_os("HOME")?;
    Some(PathBuf::from(home).join(".duet_history"))
}

fn failed(error: ReadlineError) -> CliError {
    CliError::Terminal(std::io::Error::other(error))
}
