//! Finds the parts of HTML and XML that have no words: tags, comments, entities, scripts, styles.

use types::unicode::is_alphanumeric;

/// The state between the tags of one text.
#[derive(Default)]
pub struct Markup {
    /// True within the elements `script` and `style`.
    is_in_code: bool,
    /// True if the rest of the text has no end of a comment. This avoids repeated searches.
    has_no_comments: bool,
}

impl Markup {
    /// Returns the offset of the end of the markup at `start`, or `None` if there is none.
    pub fn skip(&mut self, text: &str, start: usize) -> Option<usize> {
        let rest = &text[start..];
        let after = match rest.as_bytes().first()? {
            b'<' => self.tag(&rest[1..]),
            b'&' if !self.is_in_code => entity(&rest[1..]),
            _ => None,
        };
        let code = || {
            let next = &rest[rest.ceil_char_boundary(1)..];
            next.trim_start_matches(|c| c != '<')
        };
        let after = after.or_else(|| self.is_in_code.then(code))?;
        Some(text.len() - after.len())
    }

    /// Returns the text after a tag, given the text after its `<`.
    fn tag<'a>(&mut self, rest: &'a str) -> Option<&'a str> {
        if let Some(comment) = rest.strip_prefix("!--") {
            let end = (!self.has_no_comments).then(|| comment.split_once("-->"))?;
            self.has_no_comments = end.is_none();
            return end.map(|(_, after)| after);
        }
        if ["!D", "!d", "?x"].iter().any(|of| rest.starts_with(of)) {
            return attributes(&rest[2..]);
        }
        let (name, is_end) = match rest.strip_prefix('/') {
            Some(name) if name.starts_with([':', '_']) => return None,
            Some(name) => (name, true),
            None => (rest, false),
        };
        let after = after_name(name)?;
        if let Some(after) = after.strip_prefix("/>") {
            return Some(after);
        }
        if !after.starts_with(|c: char| c == '>' || c.is_whitespace()) {
            return None;
        }
        let name = &name[..name.len() - after.len()];
        if name.eq_ignore_ascii_case("script") || name.eq_ignore_ascii_case("style") {
            self.is_in_code = !is_end;
        }
        attributes(after)
    }
}

/// Returns the text after the name of an element or entity.
fn after_name(text: &str) -> Option<&str> {
    let rest = text.strip_prefix(|c: char| c.is_ascii_alphabetic() || matches!(c, ':' | '_'))?;
    Some(rest.trim_start_matches(|c: char| is_alphanumeric(c) || ":_.-".contains(c)))
}

/// Returns the text after the attributes of a tag and its `>`.
fn attributes(text: &str) -> Option<&str> {
    let mut chars = text.chars();
    loop {
        match chars.next()? {
            '>' => return Some(chars.as_str()),
            quote @ ('\'' | '"') => loop {
                match chars.next()? {
                    '\\' => _ = chars.next(),
                    c if c == quote => break,
                    _ => {}
                }
            },
            c if c.is_ascii_alphanumeric() || c.is_whitespace() || "=-_#/:.&?%~".contains(c) => {}
            _ => return None,
        }
    }
}

/// Returns the text after an entity, given the text after its `&`.
fn entity(rest: &str) -> Option<&str> {
    let after = match rest.strip_prefix('#') {
        None => after_name(rest)?,
        Some(number) => {
            let hex = number.strip_prefix(['x', 'X']);
            let is_digit = |c: char| c.is_digit(if hex.is_some() { 16 } else { 10 });
            let digits = hex.unwrap_or(number).strip_prefix(is_digit)?;
            digits.trim_start_matches(is_digit)
        }
    };
    after.strip_prefix(';')
}
