//! Splits a script into statements. This uses SQL's lexical rules, not its grammar.
//!
//! Only the server parses statements. The client must know whether a `;` is inside a string, a name
//! or a comment, so that the prompt can send complete statements and a file can be sent statement
//! by statement.

/// The first part of a text that can be run on its own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Piece {
    /// A statement, or a transaction from BEGIN to COMMIT, which must be sent as one request.
    Request(Request),
    /// A command for the client, from its backslash to the end of the line.
    Command {
        /// The incomplete statement in front of the command. Some commands use it.
        query: String,
        /// The command with its arguments.
        line: String,
    },
    /// An incomplete statement or transaction.
    Unfinished(Request, Open),
    /// Only whitespace and comments.
    Nothing,
}

/// Statements that are sent together.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Request {
    /// The text without the last `;`.
    pub text: String,
    /// The namespace that the last `USE` selects.
    pub uses: Option<String>,
    /// True if the text may create or drop tables, topics or columns.
    pub defines: bool,
}

/// The construct that is still open at the end of a text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Open {
    /// A statement.
    Statement,
    /// A transaction.
    Transaction,
    /// A parenthesis.
    Parenthesis,
    /// A string or a quoted name, which ends with this character.
    Quote(char),
    /// A comment.
    Comment,
}

/// Number of words that identify a statement.
const HEAD_WORDS: usize = 2;

/// Returns the first part of a text and its length in bytes.
pub fn first(text: &str) -> (Piece, usize) {
    let mut lexer = Lexer::new(text);
    let mut scan = Scan::default();
    while let Some(token) = lexer.next() {
        match token {
            Token::Blank => {}
            Token::Word(word) => scan.word(word),
            Token::Symbol(';') => {
                let end = lexer.at - 1;
                scan.end_statement();
                if !scan.begun {
                    scan.start = lexer.at;
                } else if !scan.transaction {
                    return (Piece::Request(scan.request(&text[..end])), lexer.at);
                }
            }
            Token::Symbol('\\') => {
                let begin = lexer.at - 1;
                let end = text[begin..].find('\n').map_or(text.len(), |at| begin + at);
                let command = Piece::Command {
                    query: text[scan.start..begin].trim().to_owned(),
                    line: text[begin..end].trim().to_owned(),
                };
                return (command, (end + 1).min(text.len()));
            }
            Token::Symbol(symbol) => scan.symbol(symbol),
            Token::Other => scan.begun = true,
        }
    }
    let open = match lexer.open {
        None if !scan.begun => return (Piece::Nothing, text.len()),
        None if scan.depth > 0 => Open::Parenthesis,
        None if scan.transaction && scan.words.is_empty() => Open::Transaction,
        None => Open::Statement,
        Some(open) => open,
    };
    scan.end_statement();
    (Piece::Unfinished(scan.request(text), open), text.len())
}

/// State of reading statements.
#[derive(Default)]
struct Scan {
    /// Start of the first statement.
    start: usize,
    /// True if there is more than whitespace and comments.
    begun: bool,
    /// The first words of the current statement, as written.
    words: Vec<String>,
    transaction: bool,
    /// Number of open parentheses.
    depth: u32,
    uses: Option<String>,
    defines: bool,
}

impl Scan {
    fn word(&mut self, word: &str) {
        self.begun = true;
        if self.words.len() < HEAD_WORDS {
            self.words.push(word.to_owned());
        }
    }

    fn symbol(&mut self, symbol: char) {
        self.begun = true;
        match symbol {
            '(' => self.depth += 1,
            ')' => self.depth = self.depth.saturating_sub(1),
            _ => {}
        }
    }

    fn end_statement(&mut self) {
        let words = std::mem::take(&mut self.words);
        self.depth = 0;
        let head: Vec<String> = words.iter().map(|word| word.to_uppercase()).collect();
        let head: Vec<&str> = head.iter().map(String::as_str).collect();
        match head.as_slice() {
            ["BEGIN", ..] | ["START", "TRANSACTION"] => self.transaction = true,
            ["COMMIT" | "ROLLBACK" | "END", ..] => self.transaction = false,
            ["USE", _] => self.uses = words.last().map(|name| folded(name)),
            ["CREATE" | "ALTER" | "DROP", ..] => self.defines = true,
            _ => {}
        }
    }

    fn request(self, text: &str) -> Request {
        Request {
            text: text[self.start..].trim().to_owned(),
            uses: self.uses,
            defines: self.defines,
        }
    }
}

/// Converts a name as the server does: unquoted names become lower case.
pub fn folded(name: &str) -> String {
    let quoted = name
        .strip_prefix('"')
        .and_then(|rest| rest.strip_suffix('"'));
    quoted.map_or_else(|| name.to_lowercase(), |name| name.replace("\"\"", "\""))
}

/// Returns a name with its own namespace, or else with `namespace`.
pub fn qualified(name: &str, namespace: Option<&str>) -> String {
    let mut lexer = Lexer::new(name);
    let mut parts: Vec<String> = Vec::new();
    while let Some(token) = lexer.next() {
        if let Token::Word(word) = token {
            parts.push(folded(word));
        }
    }
    if let (1, Some(namespace)) = (parts.len(), namespace) {
        parts.insert(0, namespace.to_owned());
    }
    parts.join(".")
}

pub(super) enum Token<'a> {
    /// Whitespace or a comment.
    Blank,
    /// A keyword or a name, with its quotes.
    Word(&'a str),
    /// Any other character.
    Symbol(char),
    /// A string.
    Other,
}

pub(super) struct Lexer<'a> {
    pub text: &'a str,
    /// The end of the last token.
    pub at: usize,
    /// The construct that the last token did not close.
    pub open: Option<Open>,
}

impl<'a> Lexer<'a> {
    pub fn new(text: &'a str) -> Lexer<'a> {
        Lexer {
            text,
            at: 0,
            open: None,
        }
    }

    pub(super) fn next(&mut self) -> Option<Token<'a>> {
        let start = self.at;
        let rest = &self.text[start..];
        let first = rest.chars().next()?;
        let token = match first {
            '\'' => {
                self.take(quoted(rest, '\'', false), Open::Quote('\''));
                Token::Other
            }
            'e' | 'E' if rest[1..].starts_with('\'') => {
                let length = quoted(&rest[1..], '\'', true).map(|length| length + 1);
                self.take(length, Open::Quote('\''));
                Token::Other
            }
            '"' => {
                self.take(quoted(rest, '"', false), Open::Quote('"'));
                Token::Word(&self.text[start..self.at])
            }
            '-' if rest.starts_with("--") => {
                self.at += rest.find(['\n', '\r']).unwrap_or(rest.len());
                Token::Blank
            }
            '/' if rest.starts_with("/*") => {
                self.take(comment(rest), Open::Comment);
                Token::Blank
            }
            '$' => {
                self.take(dollar_quoted(rest), Open::Quote('$'));
                Token::Other
            }
            c if c.is_whitespace() => {
                self.at += c.len_utf8();
                Token::Blank
            }
            c if is_word(c) => {
                self.at += rest.find(|c| !is_word(c) && c != '$').unwrap_or(rest.len());
                Token::Word(&self.text[start..self.at])
            }
            c => {
                self.at += c.len_utf8();
                Token::Symbol(c)
            }
        };
        Some(token)
    }

    /// Skips a token of this length. Without a length, the token is not closed and extends to the
    /// end.
    fn take(&mut self, length: Option<usize>, open: Open) {
        if length.is_none() {
            self.open = Some(open);
        }
        self.at = length.map_or(self.text.len(), |length| self.at + length);
    }
}

fn is_word(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

/// Returns the length of `'…'` or `"…"`, or none if it is not closed. A doubled quote is part of
/// the text, and so is one after a backslash if `escapes` is true.
fn quoted(text: &str, quote: char, escapes: bool) -> Option<usize> {
    let mut chars = text.char_indices().skip(1).peekable();
    while let Some((at, c)) = chars.next() {
        if c == '\\' && escapes {
            chars.next();
        } else if c == quote && chars.next_if(|(_, next)| *next == quote).is_none() {
            return Some(at + c.len_utf8());
        }
    }
    None
}

/// Returns the length of a possibly nested `/* … */`, or none if it is not closed.
fn comment(text: &str) -> Option<usize> {
    let bytes = text.as_bytes();
    let (mut depth, mut at) = (0_usize, 0);
    while at + 1 < bytes.len() {
        match &bytes[at..at + 2] {
            b"/*" => (depth, at) = (depth + 1, at + 2),
            b"*/" if depth == 1 => return Some(at + 2),
            b"*/" => (depth, at) = (depth - 1, at + 2),
            _ => at += 1,
        }
    }
    None
}

/// Returns the length of `$tag$ … $tag$`, or of a single `$` as in `$1`. None if it is not closed.
fn dollar_quoted(text: &str) -> Option<usize> {
    let tag_end = text[1..].find('$').map(|at| at + 2);
    let Some(tag) = tag_end.map(|end| &text[..end]) else {
        return Some(1);
    };
    let name = &tag[1..tag.len() - 1];
    let is_tag = name.chars().all(is_word) && !name.starts_with(|c: char| c.is_ascii_digit());
    if !is_tag {
        return Some(1);
    }
    let end = text[tag.len()..].find(tag)?;
    Some(end + 2 * tag.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns all parts, including an incomplete one.
    fn pieces(mut text: &str) -> Vec<Piece> {
        let mut pieces = Vec::new();
        while !text.is_empty() {
            let (piece, length) = first(text);
            pieces.push(piece);
            text = &text[length..];
        }
        pieces
    }

    fn texts(text: &str) -> Vec<String> {
        let text_of = |piece| match piece {
            Piece::Request(request) | Piece::Unfinished(request, _) => Some(request.text),
            Piece::Command { .. } | Piece::Nothing => None,
        };
        pieces(text).into_iter().filter_map(text_of).collect()
    }

    fn open(text: &str) -> Option<Open> {
        match first(text) {
            (Piece::Unfinished(_, open), _) => Some(open),
            _ => None,
        }
    }

    #[test]
    fn semicolons_in_strings_names_and_comments_are_ignored() {
        let text = "SELECT 'a;''b;' ; SELECT \"x;\"\"y\" -- one; two\n;\n\
                    /* ; /* ; */ ; */ SELECT $t$ ; $$ ; $t$, $1; SELECT E'\\';'; SELECT 5";
        assert_eq!(
            texts(text),
            [
                "SELECT 'a;''b;'",
                "SELECT \"x;\"\"y\" -- one; two",
                "/* ; /* ; */ ; */ SELECT $t$ ; $$ ; $t$, $1",
                "SELECT E'\\';'",
                "SELECT 5",
            ]
        );
    }

    #[test]
    fn empty_statements_are_dropped() {
        let text = " ;; -- nothing\n; /* at all */ ;\n";
        assert_eq!(first(text), (Piece::Nothing, text.len()));
        assert_eq!(texts(";; SELECT 1;;"), ["SELECT 1"]);
    }

    #[test]
    fn incomplete_statements_are_detected() {
        for (unfinished, by) in [
            ("SELECT 1", Open::Statement),
            ("SELECT (1, (2)", Open::Parenthesis),
            ("SELECT 'a;", Open::Quote('\'')),
            ("SELECT 1 /* ;", Open::Comment),
            ("/* only", Open::Comment),
            ("SELECT \"a;", Open::Quote('"')),
            ("SELECT $$ a;", Open::Quote('$')),
            ("BEGIN;", Open::Transaction),
            ("BEGIN; INSERT INTO t VALUES (1);", Open::Transaction),
            ("BEGIN; INSERT INTO", Open::Statement),
        ] {
            assert_eq!(open(unfinished), Some(by), "{unfinished}");
        }
        for whole in [
            "SELECT 1;",
            "BEGIN; COMMIT;",
            "start transaction; ROLLBACK ;",
            "BEGIN;END;",
            "",
            "  ",
        ] {
            assert_eq!(open(whole), None, "{whole}");
        }
    }

    #[test]
    fn transactions_are_not_split() {
        let text = "SELECT 1; begin; INSERT a; -- b\nINSERT b; commit; SELECT 2; BEGIN; SELECT 3";
        assert_eq!(
            texts(text),
            [
                "SELECT 1",
                "begin; INSERT a; -- b\nINSERT b; commit",
                "SELECT 2",
                "BEGIN; SELECT 3",
            ]
        );
    }

    #[test]
    fn a_backslash_outside_quotes_starts_a_command() {
        let command = |query: &str, line: &str| Piece::Command {
            query: query.into(),
            line: line.into(),
        };
        let text = "\\d demo.t\nSELECT '\\x' \\watch 1\nSELECT 1; \\q";
        let found = pieces(text);
        assert_eq!(found[0], command("", "\\d demo.t"));
        assert_eq!(found[1], command("SELECT '\\x'", "\\watch 1"));
        assert!(matches!(&found[2], Piece::Request(request) if request.text == "SELECT 1"));
        assert_eq!(found[3], command("", "\\q"));
        assert_eq!(found.len(), 4);
    }

    #[test]
    fn use_converts_names_as_the_server_does() {
        let uses = |text: &str| match first(text).0 {
            Piece::Request(request) | Piece::Unfinished(request, _) => request.uses,
            _ => None,
        };
        assert_eq!(uses("USE Demo;").as_deref(), Some("demo"));
        assert_eq!(
            uses("-- first\nuse \"My \"\"ns\"").as_deref(),
            Some("My \"ns")
        );
        assert_eq!(uses("SELECT use;"), None);
    }

    #[test]
    fn names_get_the_namespace_of_the_session() {
        assert_eq!(qualified("Messages", Some("demo")), "demo.messages");
        assert_eq!(qualified("Other.\"T\"", Some("demo")), "other.T");
        assert_eq!(qualified("messages", None), "messages");
    }

    #[test]
    fn any_text_is_split_without_a_panic() {
        for text in [
            "'", "\"", "$", "$$", "$é$", "/*", "*/", "--", "é;ü", "$1$2", "/*/", "a$b$c;", "\\",
            "e'", "E'\\", "é'é", "a\\é",
        ] {
            let _unused = pieces(text);
        }
    }
}
