//! Shows long output in a pager.

use std::io::{self, Write};
use std::process::{Command, Stdio};

use unicode_width::UnicodeWidthStr;

use crate::cli::terminal;

/// Default pager.
const PAGER: &str = "less";
/// Default options of `less`: cut long lines instead of wrapping them, and keep the text on the
/// screen.
const LESS: &str = "SX";

/// The terminal that shows results.
#[derive(Clone, Copy, Debug)]
pub struct Screen {
    /// Width in characters.
    pub columns: usize,
    /// Height in lines.
    pub rows: usize,
    /// True if long output opens in a pager.
    pub paged: bool,
}

impl Screen {
    /// Returns the terminal at stdout, or none if stdout is something else.
    pub fn find() -> Option<Screen> {
        let mut editor = rustyline::DefaultEditor::new().ok()?;
        Screen::of(editor.dimensions()?)
    }

    /// Returns a terminal of this width and height, or none if one of them is 0 (unknown).
    pub fn of((columns, rows): (u16, u16)) -> Option<Screen> {
        (columns > 0).then(|| Screen {
            columns: columns.into(),
            rows: rows.into(),
            paged: false,
        })
    }

    /// Returns true if the screen can show all lines of `text` and the next prompt.
    pub fn fits(self, text: &str) -> bool {
        text.lines().count() < self.rows && self.fits_width(text)
    }

    /// Returns true if every line of `text` fits the width.
    pub fn fits_width(self, text: &str) -> bool {
        text.lines().all(|line| line.width() <= self.columns)
    }
}

/// Writes to stdout, or to a pager if the text does not fit the screen.
pub fn show(text: &str, screen: Option<Screen>) -> io::Result<()> {
    let text = &*terminal::for_output(text);
    let paged = screen.is_some_and(|screen| screen.paged && !screen.fits(text));
    if paged && page(text)? {
        return Ok(());
    }
    let mut out = io::stdout().lock();
    out.write_all(text.as_bytes())?;
    out.flush()
}

/// Shows the text in the pager and waits until the user closes it. Returns false if there is no
/// pager.
fn page(text: &str) -> io::Result<bool> {
    let pager = std::env::var("PAGER").unwrap_or_else(|_| PAGER.to_owned());
    let mut words = pager.split_whitespace();
    let Some(program) = words.next() else {
        return Ok(false);
    };
    let mut command = Command::new(program);
    command.args(words).stdin(Stdio::piped());
    if std::env::var_os("LESS").is_none() {
        command.env("LESS", LESS);
    }
    let Ok(mut child) = command.spawn() else {
        return Ok(false);
    };
    if let Some(mut input) = child.stdin.take() {
        match input.write_all(text.as_bytes()) {
            // The user closed the pager before the end.
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {}
            written => written?,
        }
    }
    child.wait()?;
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_fits_if_the_next_prompt_is_below_it() {
        let screen = Screen {
            columns: 4,
            rows: 3,
            paged: true,
        };
        assert!(screen.fits("1234\n1234\n"));
        assert!(
            !screen.fits("1\n2\n3\n"),
            "the first line scrolls off the screen"
        );
        assert!(!screen.fits("12345\n"));
        assert!(
            !screen.fits("日本語\n"),
            "each of these characters is two columns wide"
        );
    }
}
