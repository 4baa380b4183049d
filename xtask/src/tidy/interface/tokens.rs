//! Splits Rust source into trees of tokens. It knows enough of the syntax to find declarations.

/// A token, or brackets with the tokens between them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Token {
    /// A name, a lifetime, a literal or punctuation.
    Text(String),
    /// The opening bracket, and the contents.
    Group(char, Vec<Token>),
}

impl Token {
    /// Returns the text of the token, or the opening bracket of a group.
    pub fn text(&self) -> &str {
        match self {
            Token::Text(text) => text,
            Token::Group('(', _) => "(",
            Token::Group('[', _) => "[",
            Token::Group(..) => "{",
        }
    }

    /// Returns the contents of a group, or nothing.
    pub fn inner(&self) -> &[Token] {
        match self {
            Token::Text(_) => &[],
            Token::Group(_, inner) => inner,
        }
    }
}

/// Returns the tokens of a file, without comments.
pub fn parse(mut source: &str) -> Vec<Token> {
    group(&mut source)
}

/// Reads tokens up to the next closing bracket that has no opening one.
fn group(rest: &mut &str) -> Vec<Token> {
    let mut tokens = Vec::new();
    loop {
        let source = rest.trim_start();
        let (text, after) = source.split_at(token_length(source));
        *rest = after;
        match text.chars().next() {
            None | Some(')' | ']' | '}') => return tokens,
            Some(open @ ('(' | '[' | '{')) => tokens.push(Token::Group(open, group(rest))),
            Some('/') if text.len() > 1 => {}
            Some(_) => tokens.push(Token::Text(text.to_owned())),
        }
    }
}

/// Returns the length of the first token or comment, in bytes.
fn token_length(source: &str) -> usize {
    let through = |from: usize, end: &str| {
        let found = source[from..].find(end);
        found.map_or(source.len(), |at| from + at + end.len())
    };
    let name_end = |from: usize| {
        let found = source[from..].find(|c: char| !c.is_alphanumeric() && c != '_');
        found.map_or(source.len(), |at| from + at)
    };
    let name = name_end(0);
    let hashes = source[name..].bytes().take_while(|c| *c == b'#').count();
    if matches!(&source[..name], "r" | "br") && source[name + hashes..].starts_with('"') {
        return through(name + hashes + 1, &format!("\"{}", "#".repeat(hashes)));
    }
    let mut chars = source.chars();
    match (chars.next(), chars.next(), chars.next()) {
        (None, ..) => 0,
        (Some('/'), Some('/'), _) => through(2, "\n"),
        (Some('/'), Some('*'), _) => through(2, "*/"),
        (Some(':'), Some(':'), _) | (Some('-'), Some('>'), _) => 2,
        (Some('\''), Some('\\'), _) => through(3, "'"),
        (Some('\''), Some(single), Some('\'')) => single.len_utf8() + 2,
        (Some('\''), ..) => name_end(1),
        (Some('"'), ..) => string_length(source),
        (Some(first), ..) => name.max(first.len_utf8()),
    }
}

fn string_length(source: &str) -> usize {
    let mut is_escaped = true;
    let end = source.find(|c| {
        let ends = c == '"' && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        ends
    });
    end.map_or(source.len(), |at| at + 1)
}

/// Splits a list at the commas that are not between `<` and `>`.
pub fn split(list: &[Token]) -> Vec<&[Token]> {
    let mut depth = 0_usize;
    let parts = list.split_inclusive(|token| {
        match token.text() {
            "<" => depth += 1,
            ">" => depth = depth.saturating_sub(1),
            _ => {}
        }
        token.text() == "," && depth == 0
    });
    parts.map(without_comma).collect()
}

fn without_comma(tokens: &[Token]) -> &[Token] {
    match tokens {
        [rest @ .., last] if last.text() == "," => rest,
        _ => tokens,
    }
}

/// Returns the attributes with which the tokens begin, and the remaining tokens.
pub fn attributes(mut tokens: &[Token]) -> (Vec<&[Token]>, &[Token]) {
    let mut found = Vec::new();
    while let [hash, Token::Group('[', attribute), rest @ ..] = tokens
        && hash.text() == "#"
    {
        found.push(attribute.as_slice());
        tokens = rest;
    }
    (found, tokens)
}

/// Returns tokens as one line, without attributes. It does not depend on the source's layout.
pub fn render(tokens: &[Token]) -> String {
    let mut line = String::new();
    let mut rest = without_comma(tokens);
    while let [token, after @ ..] = attributes(rest).1 {
        let text = token.text();
        let is_tight = line.is_empty()
            || line.ends_with(['<', '&'])
            || line.ends_with("::")
            || matches!(text, "," | ";" | ":" | "::" | "<" | ">")
            || (text == "(" && !line.ends_with([':', ',']) && !line.ends_with("->"));
        if text == ">" && line.ends_with(',') {
            line.pop();
        }
        line += if is_tight { "" } else { " " };
        line += &match text {
            "(" => format!("({})", render(token.inner())),
            "[" => format!("[{}]", render(token.inner())),
            "{" => format!("{{ {} }}", render(token.inner())),
            _ => text.to_owned(),
        };
        rest = after;
    }
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brackets_in_literals_and_comments_do_not_count() {
        let source = r##"a { "}\"}" '}' '\'' r#"}"}"# /* } */ // }
            &'a b } c"##;
        let tokens = parse(source);
        let texts: Vec<&str> = tokens.iter().map(Token::text).collect();
        assert_eq!(texts, ["a", "{", "c"]);
    }

    #[test]
    fn the_layout_does_not_change_a_line() {
        let line = "f(a: Map<u8, &'a str>, b: [u8; 2]) -> std::X";
        let wrapped = "f(\n#[x] a: Map<\nu8,\n&'a str,\n>,\nb: [u8; 2],\n) -> std::X";
        assert_eq!(render(&parse(line)), line);
        assert_eq!(render(&parse(wrapped)), line);
    }
}
