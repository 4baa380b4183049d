//! Keeps the texts of users from controlling a terminal.

use std::borrow::Cow;
use std::fmt::Display;
use std::io::{self, IsTerminal, Write};

/// Escapes all control characters except tabs and the ends of lines.
pub fn escaped(text: &str) -> Cow<'_, str> {
    let is_harmless = |c: char| !c.is_control() || c == '\n' || c == '\t';
    if text.chars().all(is_harmless) {
        return text.into();
    }
    let mut safe = String::with_capacity(text.len());
    for c in text.replace("\r\n", "\n").chars() {
        match is_harmless(c) {
            true => safe.push(c),
            false => safe.extend(c.escape_default()),
        }
    }
    safe.into()
}

/// Returns a text for standard output. A file or a pipe gets it unchanged.
pub fn for_output(text: &str) -> Cow<'_, str> {
    match io::stdout().is_terminal() {
        true => escaped(text),
        false => text.into(),
    }
}

/// Prints a line to standard error.
pub fn report(line: impl Display) {
    eprintln!("{}", escaped(&line.to_string()));
}

/// Prints a line about the progress of a command to standard output.
pub fn progress(line: impl Display) {
    // The work must go on, and end in order, even if nobody reads the output any more.
    let _ = writeln!(io::stdout(), "{}", escaped(&line.to_string()));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_line_ends_and_tabs_stay() {
        let text = "a\u{1b}[31m\u{9b}\rb\r\n\té";
        assert_eq!(escaped(text), "a\\u{1b}[31m\\u{9b}\\rb\n\té");
    }
}
