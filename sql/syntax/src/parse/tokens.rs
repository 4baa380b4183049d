//! The tokens of an SQL text. They come from sqlparser. This type adds keywords that sqlparser does
//! not know, and errors with positions.

use sqlparser::ast::{DataType, Expr, Query, SelectItem, TableWithJoins, VisitMut};
use sqlparser::dialect::{Dialect, Precedence};
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Location, Token, TokenWithSpan, Tokenizer, TokenizerError, Word};
use types::limits::{SQL_DEPTH_MAX, SQL_MAX_BYTES};
use types::{Error, ErrorCode, Result, SqlState};

use super::dialect::BoundedDialect;
use super::distances;
use super::qualified_operators;
use super::quoted_names::{self, is_named};
use super::reserved::RESERVED;
use super::row_fields::{enclosed_rows, plain_rows};
use super::unicode;
use super::{
    depth, empty_lists, fetch, files, frames, group_by, json, lexical, locks, search_cycle,
    short_forms,
};
use crate::names::QualifiedName;
use crate::statement::{Given, WAKE_SECRET_PREFIX, param_number};

/// Number of sqlparser's recursion steps per level of nesting. A subquery takes three: a query, a
/// table factor and an expression. [`depth::check`] applies our own, stricter limit first.
const PARSER_STEPS_PER_LEVEL: usize = 3;

/// The tokens of a text and the current position in them.
pub(super) struct Tokens<'a> {
    parser: Parser<'a>,
    text: &'a str,
    dialect: &'a BoundedDialect,
    /// The end of the last token. Errors about missing tokens point there.
    end: Location,
    has_brackets: bool,
}

impl<'a> Tokens<'a> {
    pub(super) fn new(text: &'a str, dialect: &'a BoundedDialect) -> Result<Self> {
        Tokens::edited(text, dialect, &mut |_| {})
    }

    /// Same as [`Tokens::new`], but `edit` can change the tokens before they are corrected.
    pub(super) fn edited(
        text: &'a str,
        dialect: &'a BoundedDialect,
        edit: &mut dyn FnMut(&mut [TokenWithSpan]),
    ) -> Result<Self> {
        if text.len() > SQL_MAX_BYTES {
            let message = format!("the SQL text is longer than {SQL_MAX_BYTES} bytes");
            return Err(Error::new(ErrorCode::InvalidSql, message));
        }
        let mut tokens = Tokenizer::new(dialect, text)
            .tokenize_with_location()
            .map_err(of_tokenizer)?;
        edit(&mut tokens);
        quoted_names::unquote(&mut tokens);
        let tokens = files::with_plain_names(plain_user_functions(empty_lists::filled(tokens)));
        let tokens = fetch::as_limit(json::operators(unicode::unescaped(lexical::corrected(
            tokens,
        )?)?))?;
        let tokens = lexical::substrings(locks::plain(distances::operators(tokens)));
        let tokens = frames::plain_bounds(lexical::plain_sets(tokens));
        let tokens = lexical::join_names(short_forms::written_out(tokens));
        let tokens = enclosed_rows(plain_rows(qualified_operators::plain(tokens)));
        let tokens = group_by::corrected(search_cycle::moved(tokens));
        let tokens = depth::checked(tokens)?;
        dialect.allow(tokens.len());
        let end = tokens
            .last()
            .map_or(Location { line: 1, column: 1 }, |last| last.span.end);
        let has_brackets = tokens.iter().any(|token| token.token == Token::LBracket);
        let parser = Parser::new(dialect)
            .with_recursion_limit(SQL_DEPTH_MAX * PARSER_STEPS_PER_LEVEL)
            .with_tokens_with_locations(tokens);
        Ok(Tokens {
            parser,
            text,
            dialect,
            end,
            has_brackets,
        })
    }

    // ---- Errors ------------------------------------------------------------------------------

    /// Returns an error at the position of the next token.
    pub(super) fn error(&self, message: &str) -> Error {
        let at = self.parser.peek_token_ref().span.start;
        invalid(message, if at.line == 0 { self.end } else { at })
    }

    /// Same as [`Tokens::error`], for a feature that does not exist here.
    pub(super) fn unsupported(&self, message: &str) -> Error {
        unsupported(message, self.location())
    }

    /// Returns a syntax error at the next token. `what` describes the token that was expected.
    pub(super) fn expected(&self, what: &str) -> Error {
        self.error(&format!("{}: expected {what}", self.unexpected()))
    }

    /// Returns PostgreSQL's message for a syntax error at the next token.
    pub(super) fn unexpected(&self) -> String {
        match &self.parser.peek_token_ref().token {
            Token::EOF => syntax_error(None),
            token => syntax_error(Some(&token.to_string())),
        }
    }

    /// Returns the position of the next token.
    pub(super) fn location(&self) -> Location {
        let at = self.parser.peek_token_ref().span.start;
        if at.line == 0 { self.end } else { at }
    }

    /// Returns the index of the next token, or of the spaces before it.
    pub(super) fn index(&self) -> usize {
        self.parser.index()
    }

    /// Returns the tokens of the statement that starts at this index, without spaces and comments.
    pub(super) fn statement_from(&self, start: usize) -> Vec<&Token> {
        let tokens = (start..).map(|index| &self.parser.token_at(index).token);
        let tokens = tokens.take_while(|token| !matches!(token, Token::SemiColon | Token::EOF));
        let tokens = tokens.filter(|token| !matches!(token, Token::Whitespace(_)));
        tokens.collect()
    }

    /// Takes the rest of the statement and returns its text.
    pub(super) fn take_rest(&mut self) -> &'a str {
        let start = self.location();
        while !self.at_statement_end() {
            self.parser.advance_token();
        }
        self.text_from(start)
    }

    /// Takes the rest of the statement and returns its tokens, with spaces and comments.
    pub(super) fn take_tokens(&mut self) -> Vec<Token> {
        let start = self.index();
        while !self.at_statement_end() {
            self.parser.advance_token();
        }
        let taken = (start..self.index()).map(|index| self.parser.token_at(index).token.clone());
        taken.collect()
    }

    /// Returns the text of the current statement up to the next token.
    pub(super) fn text_of_statement(&self) -> &'a str {
        let before = (0..self.index()).rev().map(|at| self.parser.token_at(at));
        let first = before.take_while(|of| of.token != Token::SemiColon).last();
        first.map_or("", |first| self.text_from(first.span.start))
    }

    /// Returns the whole text.
    pub(super) fn text(&self) -> &'a str {
        self.text
    }

    /// Returns the text from `start` to the next token, without spaces around it.
    pub(super) fn text_from(&self, start: Location) -> &'a str {
        let start = offset(self.text, start);
        let end = offset(self.text, self.location()).max(start);
        self.text[start..end].trim()
    }

    // ---- Single tokens -----------------------------------------------------------------------

    pub(super) fn at_end(&self) -> bool {
        self.parser.peek_token_ref().token == Token::EOF
    }

    pub(super) fn at_statement_end(&self) -> bool {
        self.at_end() || self.at(&Token::SemiColon)
    }

    pub(super) fn take_semicolon(&mut self) -> bool {
        self.take(&Token::SemiColon)
    }

    /// Returns true if this token is next.
    pub(super) fn at(&self, token: &Token) -> bool {
        self.parser.peek_token_ref().token == *token
    }

    pub(super) fn take(&mut self, token: &Token) -> bool {
        self.parser.consume_token(token)
    }

    pub(super) fn expect(&mut self, token: &Token) -> Result<()> {
        if self.take(token) {
            Ok(())
        } else {
            Err(self.expected(&token.to_string()))
        }
    }

    /// Steps back by one token, so that it is next again.
    pub(super) fn step_back(&mut self) {
        self.parser.prev_token();
    }

    /// Returns true if the next tokens are these words, unquoted and in any case.
    pub(super) fn peek_words(&self, words: &[&str]) -> bool {
        words.iter().enumerate().all(|(n, word)| {
            unquoted(self.parser.peek_nth_token_ref(n))
                .is_some_and(|found| found.value.eq_ignore_ascii_case(word))
        })
    }

    /// Takes these words if they are next. Returns true if they were.
    pub(super) fn take_words(&mut self, words: &[&str]) -> bool {
        let found = self.peek_words(words);
        if found {
            words.iter().for_each(|_| self.parser.advance_token());
        }
        found
    }

    pub(super) fn expect_words(&mut self, words: &[&str]) -> Result<()> {
        for word in words {
            if !self.take_words(&[word]) {
                return Err(self.expected(word));
            }
        }
        Ok(())
    }

    /// Returns the next tokens, without spaces and comments.
    pub(super) fn rest(&self) -> impl Iterator<Item = Token> {
        let tokens = (0..).map(move |n| self.parser.peek_nth_token_no_skip(n).token);
        let tokens = tokens.take_while(|token| *token != Token::EOF);
        tokens.filter(|token| !matches!(token, Token::Whitespace(_)))
    }

    /// Takes the first word of a statement. Returns it in upper case.
    pub(super) fn statement_word(&mut self) -> Option<String> {
        let word = unquoted(self.parser.peek_token_ref())?
            .value
            .to_ascii_uppercase();
        self.parser.advance_token();
        Some(word)
    }

    /// Returns true if a query starts at the next token.
    pub(super) fn at_query(&self) -> bool {
        match &self.parser.peek_token_ref().token {
            Token::LParen => true,
            Token::Word(word) => {
                matches!(
                    word.keyword,
                    Keyword::SELECT | Keyword::WITH | Keyword::VALUES
                ) && word.quote_style.is_none()
            }
            _ => false,
        }
    }

    // ---- Names and literals ------------------------------------------------------------------

    /// Takes a name and converts it to lower case unless it is quoted. `what` describes it in the
    /// error, such as `a table`.
    pub(super) fn name(&mut self, what: &str) -> Result<String> {
        let name = match &self.parser.peek_token_ref().token {
            Token::Word(Word {
                value,
                quote_style: Some(_),
                ..
            }) => value.clone(),
            Token::Word(Word { value, .. }) => value.to_ascii_lowercase(),
            _ => return Err(self.expected(what)),
        };
        let quoted = unquoted(self.parser.peek_token_ref()).is_none();
        if !quoted && RESERVED.contains(&name.as_str()) {
            return Err(self.error(&format!(
                "{}: {name} is a reserved word; put it in double quotes to use it as {what}",
                self.unexpected()
            )));
        }
        self.parser.advance_token();
        Ok(name)
    }

    /// Takes the name of a built-in object, such as an operator class, if it is one of `names`. It
    /// can have quotes, and the schema of PostgreSQL or that of its extensions.
    pub(super) fn take_built_in<'n>(&mut self, names: &[&'n str]) -> Option<&'n str> {
        let token = |n: usize| &self.parser.peek_nth_token_ref(n).token;
        let has_schema = *token(1) == Token::Period
            && (is_named(token(0), "pg_catalog") || is_named(token(0), "public"));
        let at = if has_schema { 2 } else { 0 };
        let found = names.iter().find(|name| is_named(token(at), name))?;
        (0..=at).for_each(|_| self.parser.advance_token());
        Some(*found)
    }

    /// Returns the next name if it has quotes.
    pub(super) fn peek_quoted(&self) -> Option<&str> {
        match &self.parser.peek_token_ref().token {
            Token::Word(word) if word.quote_style.is_some() => Some(&word.value),
            _ => None,
        }
    }

    /// Returns true if names in parentheses are next, and not the definitions of columns.
    pub(super) fn at_names(&self) -> bool {
        let token = |n: usize| &self.parser.peek_nth_token_ref(n).token;
        matches!(
            (token(0), token(1), token(2)),
            (Token::LParen, Token::Word(_), Token::Comma | Token::RParen)
        )
    }

    /// Takes the name of a column if it is not part of a larger expression. A comma, a parenthesis
    /// or another word must follow it.
    pub(super) fn lone_column(&mut self) -> Result<Option<String>> {
        let is_name = matches!(self.parser.peek_token_ref().token, Token::Word(_));
        let is_alone = matches!(
            self.parser.peek_nth_token_ref(1).token,
            Token::Comma | Token::RParen | Token::Word(_)
        );
        match is_name && is_alone {
            true => self.name("a column").map(Some),
            false => Ok(None),
        }
    }

    /// Takes `table.column` or `namespace.table.column`.
    pub(super) fn qualified_column(&mut self) -> Result<(QualifiedName, String)> {
        let first = self.name("a table")?;
        self.expect(&Token::Period)?;
        let second = self.name("a column")?;
        let (namespace, name, column) = match self.take(&Token::Period) {
            true => (Some(first), second, self.name("a column")?),
            false => (None, first, second),
        };
        Ok((QualifiedName { namespace, name }, column))
    }

    /// Takes `name` or `namespace.name`.
    pub(super) fn qualified_name(&mut self, what: &str) -> Result<QualifiedName> {
        let first = self.name(what)?;
        if !self.take(&Token::Period) {
            return Ok(QualifiedName {
                namespace: None,
                name: first,
            });
        }
        // As in PostgreSQL, words such as `user` are not reserved after a dot.
        let name = match unquoted(self.parser.peek_token_ref()) {
            Some(word) => {
                let name = word.value.to_ascii_lowercase();
                self.parser.advance_token();
                name
            }
            None => self.name(what)?,
        };
        if self.parser.peek_token_ref().token == Token::Period {
            return Err(self.error(&format!(
                "the name of {what} has at most two parts: namespace.name"
            )));
        }
        Ok(QualifiedName {
            namespace: Some(first),
            name,
        })
    }

    /// Takes an alias: `AS name`, or a name alone that is neither reserved nor one of `words`.
    pub(super) fn alias(&mut self, words: &[&str]) -> Result<Option<String>> {
        if !self.take_words(&["AS"]) {
            let Token::Word(word) = &self.parser.peek_token_ref().token else {
                return Ok(None);
            };
            let name = word.value.to_ascii_lowercase();
            let is_word = words.iter().any(|word| word.eq_ignore_ascii_case(&name));
            if word.quote_style.is_none() && (is_word || RESERVED.contains(&name.as_str())) {
                return Ok(None);
            }
        }
        self.name("an alias").map(Some)
    }

    /// Takes a string literal. `what` describes it in the error.
    pub(super) fn string(&mut self, what: &str) -> Result<String> {
        match self.peek_string() {
            Some(text) => {
                self.parser.advance_token();
                Ok(text)
            }
            None => Err(self.expected(&format!("{what} in single quotes"))),
        }
    }

    pub(super) fn peek_string(&self) -> Option<String> {
        string_of(&self.parser.peek_token_ref().token).map(str::to_owned)
    }

    /// Takes a name or a string literal. Users can be named in both ways.
    pub(super) fn name_or_string(&mut self, what: &str) -> Result<String> {
        match self.peek_string() {
            Some(_) => self.string(what),
            None => self.name(what),
        }
    }

    /// Takes a string literal or any word, including reserved words. Does not convert it to lower
    /// case.
    pub(super) fn name_or_string_any(&mut self, what: &str) -> Result<String> {
        if let Some(text) = self.peek_string() {
            self.parser.advance_token();
            return Ok(text);
        }
        let Token::Word(word) = &self.parser.peek_token_ref().token else {
            return Err(self.expected(what));
        };
        let text = word.value.clone();
        self.parser.advance_token();
        Ok(text)
    }

    /// Takes a non-negative integer. `what` describes it in the error.
    pub(super) fn number<T: std::str::FromStr>(&mut self, what: &str) -> Result<T> {
        let Token::Number(digits, _) = &self.parser.peek_token_ref().token else {
            return Err(self.expected(&format!("{what}, a whole number from 0")));
        };
        match digits.parse() {
            Ok(number) => {
                self.parser.advance_token();
                Ok(number)
            }
            Err(_) => Err(self.error(&format!("{digits} is out of range for {what}"))),
        }
    }

    /// Takes a string literal or a parameter.
    pub(super) fn given_string(&mut self, what: &str) -> Result<Given<String>> {
        match self.param()? {
            Some(number) => Ok(Given::Param(number)),
            None => self.string(what).map(Given::Value),
        }
    }

    /// Takes a non-negative integer or a parameter.
    pub(super) fn given_number<T: std::str::FromStr>(&mut self, what: &str) -> Result<Given<T>> {
        match self.param()? {
            Some(number) => Ok(Given::Param(number)),
            None => self.number(what).map(Given::Value),
        }
    }

    /// Takes a parameter, if it is next. Returns its number.
    pub(super) fn param(&mut self) -> Result<Option<usize>> {
        let Token::Placeholder(name) = &self.parser.peek_token_ref().token else {
            return Ok(None);
        };
        let number = param_number(name).map_err(|error| self.error(&error.message))?;
        self.parser.advance_token();
        Ok(Some(number))
    }

    pub(super) fn at_number(&self) -> bool {
        matches!(self.parser.peek_token_ref().token, Token::Number(..))
    }

    /// Parses one or more items, separated by commas.
    pub(super) fn list<T>(
        &mut self,
        mut item: impl FnMut(&mut Self) -> Result<T>,
    ) -> Result<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.take(&Token::Comma) {
            items.push(item(self)?);
        }
        Ok(items)
    }

    /// Parses one or more items in parentheses, separated by commas.
    pub(super) fn parenthesized<T>(
        &mut self,
        item: impl FnMut(&mut Self) -> Result<T>,
    ) -> Result<Vec<T>> {
        self.expect(&Token::LParen)?;
        let items = self.list(item)?;
        self.expect(&Token::RParen)?;
        Ok(items)
    }

    // ---- Expressions and queries --------------------------------------------------------------

    pub(super) fn expr(&mut self) -> Result<Expr> {
        let parsed = self.parser.parse_expr();
        self.parsed(parsed)
    }

    /// Parses the expression of a default. It can contain comparisons, IS, NOT, AND and OR only in
    /// parentheses. Without them, a word such as NOT belongs to the next constraint of the column.
    pub(super) fn operation(&mut self) -> Result<Expr> {
        let precedence = self.dialect.prec_value(Precedence::Eq);
        let parsed = self.parser.parse_subexpr(precedence);
        self.parsed(parsed)
    }

    pub(super) fn query(&mut self) -> Result<Box<Query>> {
        let parsed = self.parser.parse_query();
        self.parsed(parsed)
    }

    /// Parses a relation in FROM, with its joins.
    pub(super) fn table_with_joins(&mut self) -> Result<TableWithJoins> {
        let parsed = self.parser.parse_table_and_joins();
        self.parsed(parsed)
    }

    /// Parses a type as in a cast.
    pub(super) fn data_type(&mut self) -> Result<DataType> {
        let parsed = self.parser.parse_data_type();
        let written = self.parsed(parsed)?;
        // The tokens around the type have not shown that it is one, so it still has its quotes.
        let (cast, dialect) = (format!("NULL::{written}"), BoundedDialect::new());
        Ok(match Tokens::new(&cast, &dialect)?.expr() {
            Ok(Expr::Cast { data_type, .. }) => data_type,
            _ => written,
        })
    }

    pub(super) fn select_item(&mut self) -> Result<SelectItem> {
        let parsed = self.parser.parse_select_item();
        self.parsed(parsed)
    }

    /// Reduces the budget for parsing by `steps`.
    pub(super) fn charge(&self, steps: usize) -> Result<()> {
        self.dialect.charge(steps);
        match self.dialect.is_exhausted() {
            true => Err(self.too_complex()),
            false => Ok(()),
        }
    }

    fn too_complex(&self) -> Error {
        self.error("the statement is too complex to parse; use fewer nested expressions")
    }

    fn parsed<T: VisitMut>(&self, parsed: Result<T, ParserError>) -> Result<T> {
        let mut tree = parsed.map_err(|error| match error {
            ParserError::ParserError(message) | ParserError::TokenizerError(message) => {
                self.located(&message)
            }
            ParserError::RecursionLimitExceeded if self.dialect.is_exhausted() => {
                self.too_complex()
            }
            ParserError::RecursionLimitExceeded => depth::too_deep(self.location()),
        })?;
        if self.has_brackets {
            json::name_columns(&mut tree);
        }
        Ok(tree)
    }

    /// Converts an error message of sqlparser, which contains the position in its text.
    fn located(&self, message: &str) -> Error {
        let position = message
            .rsplit_once(" at Line: ")
            .and_then(|(before, position)| {
                let (line, column) = position.split_once(", Column: ")?;
                Some((
                    before,
                    Location {
                        line: line.parse().ok()?,
                        column: column.parse().ok()?,
                    },
                ))
            });
        let (message, at) = position.unwrap_or((message, self.end));
        // sqlparser's form is `Expected: an expression, found: FROM`.
        let parts = message
            .strip_prefix("Expected: ")
            .and_then(|rest| rest.rsplit_once(", found: "));
        match parts {
            Some((expected, found)) => {
                let found = (found != "EOF").then_some(found);
                invalid(&format!("{}: expected {expected}", syntax_error(found)), at)
            }
            None => invalid(message, at),
        }
    }
}

/// Replaces `CURRENT_USER()` by `CURRENT_USER`, because sqlparser supports only the latter.
fn plain_user_functions(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    if !tokens.iter().any(is_user_function) {
        return tokens;
    }
    let mut plain = Vec::with_capacity(tokens.len());
    let mut rest = tokens.into_iter();
    while let Some(token) = rest.next() {
        let called = is_user_function(&token).then(|| empty_parentheses(rest.as_slice()));
        plain.push(token);
        if let Some(Some(taken)) = called {
            rest.by_ref().take(taken).for_each(drop);
        }
    }
    plain
}

/// Returns the number of tokens in an empty pair of parentheses at the start of `tokens`, including
/// whitespace. Returns `None` if there is no such pair.
fn empty_parentheses(tokens: &[TokenWithSpan]) -> Option<usize> {
    let is_blank = |token: &TokenWithSpan| matches!(token.token, Token::Whitespace(_));
    let open = tokens.iter().position(|token| !is_blank(token))?;
    let close = open
        + 1
        + tokens[open + 1..]
            .iter()
            .position(|token| !is_blank(token))?;
    let found = (&tokens[open].token, &tokens[close].token);
    (found == (&Token::LParen, &Token::RParen)).then_some(close + 1)
}

fn is_user_function(token: &TokenWithSpan) -> bool {
    unquoted(token)
        .is_some_and(|word| matches!(word.keyword, Keyword::CURRENT_USER | Keyword::SESSION_USER))
}

/// Returns the byte position of a location in the text.
fn offset(text: &str, at: Location) -> usize {
    let before = usize::try_from(at.line.saturating_sub(1)).unwrap_or(usize::MAX);
    let lines = text.split_inclusive('\n').take(before);
    let line: usize = lines.map(str::len).sum();
    let column = usize::try_from(at.column.saturating_sub(1)).unwrap_or(usize::MAX);
    let rest = text[line..].char_indices().nth(column);
    rest.map_or(text.len(), |(column, _)| line + column)
}

/// Returns PostgreSQL's message for a syntax error at a token. `None` stands for the end of the
/// text. The message omits a `wake_secret`.
fn syntax_error(token: Option<&str>) -> String {
    match token {
        Some(token) if token.contains(WAKE_SECRET_PREFIX) => {
            format!("syntax error at or near \"{WAKE_SECRET_PREFIX}…\"")
        }
        Some(token) => format!("syntax error at or near \"{token}\""),
        None => "syntax error at end of input".to_owned(),
    }
}

/// Returns an `INVALID_SQL` error. The position is also appended to the message.
pub(super) fn invalid(message: &str, at: Location) -> Error {
    let text = format!("{message} (line {}, column {})", at.line, at.column);
    Error::new(ErrorCode::InvalidSql, text).at_position(at.line, at.column)
}

/// Same as [`invalid`], for a feature that does not exist here.
pub(super) fn unsupported(message: &str, at: Location) -> Error {
    invalid(message, at).with_state(SqlState::Unsupported)
}

pub(super) fn of_tokenizer(error: TokenizerError) -> Error {
    invalid(&error.message, error.location)
}

/// Returns the value of a string literal.
pub(super) fn string_of(token: &Token) -> Option<&str> {
    match token {
        Token::SingleQuotedString(text)
        | Token::EscapedStringLiteral(text)
        | Token::UnicodeStringLiteral(text) => Some(text),
        Token::DollarQuotedString(text) => Some(&text.value),
        _ => None,
    }
}

pub(super) fn unquoted(token: &TokenWithSpan) -> Option<&Word> {
    match &token.token {
        Token::Word(word) if word.quote_style.is_none() => Some(word),
        _ => None,
    }
}

/// Returns the keyword of an unquoted word.
pub(super) fn keyword(token: &Token) -> Keyword {
    match token {
        Token::Word(word) if word.quote_style.is_none() => word.keyword,
        _ => Keyword::NoKeyword,
    }
}
