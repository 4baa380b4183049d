//! Parses a path.

mod accessors;

use types::limits::SQL_DEPTH_MAX;
use types::{Result, SqlState};

use super::numbers;
use super::syntax::{Comparison, Condition, Operator, Path, Step};
use super::tokens::{Placed, Token, invalid, split};
use crate::errors::failed;
use crate::regexes::regex;
use crate::regexes::regex_options::Options;

/// Keywords that are only valid in lower case.
const LOWERCASE: [&str; 3] = ["null", "true", "false"];
/// The flags of `like_regex`, in the order in which PostgreSQL writes them.
const FLAGS: &str = "ismxq";

/// Parses a path.
///
/// # Errors
/// `SQL_EXECUTION_ERROR` if the path is invalid, too long or nested too deeply.
pub fn parse(text: &str) -> Result<Path> {
    let mut parser = Parser {
        tokens: split(text)?,
        at: 0,
        depth: 0,
        filters: 0,
        subscripts: 0,
        misplaced: None,
    };
    if *parser.next() == Token::End {
        let message = format!("invalid input syntax for type jsonpath: \"{text}\"");
        return Err(SqlState::InvalidText.failed(message));
    }
    let is_strict = parser.takes_keyword("strict");
    if !is_strict {
        parser.takes_keyword("lax");
    }
    let steps = match parser.alternatives()? {
        Parsed::Value(steps) => steps,
        Parsed::Condition(condition) => vec![Step::Condition(condition)],
    };
    match (parser.next(), parser.misplaced) {
        (Token::End, None) => Ok(Path { is_strict, steps }),
        (Token::End, Some(message)) => Err(failed(message)),
        _ => parser.unexpected(),
    }
}

/// An expression. Only a value can be an operand of a calculation or a comparison, and only a
/// condition can be an operand of `&&`, `||` and `!`.
enum Parsed {
    Value(Vec<Step>),
    Condition(Condition),
}

struct Parser<'a> {
    tokens: Vec<Placed<'a>>,
    /// Position of the next token.
    at: usize,
    depth: usize,
    /// Number of filters that enclose the next token. `@` is allowed only inside a filter.
    filters: usize,
    /// Number of subscripts that enclose the next token. `last` is allowed only inside a subscript.
    subscripts: usize,
    /// The error for the first `@` or `last` at a place where it is not allowed.
    misplaced: Option<&'static str>,
}

impl Parser<'_> {
    // ---- Tokens -------------------------------------------------------------------------------

    fn next(&self) -> &Token {
        self.tokens
            .get(self.at)
            .map_or(&Token::End, |placed| &placed.token)
    }

    fn unexpected<T>(&self) -> Result<T> {
        let at = self.tokens.get(self.at).map_or("", |placed| placed.text);
        Err(invalid("syntax error", at))
    }

    fn is_next(&self, symbol: &str) -> bool {
        matches!(self.next(), Token::Symbol(next) if *next == symbol)
    }

    /// Skips this symbol if it is next.
    fn takes(&mut self, symbol: &str) -> bool {
        let is_next = self.is_next(symbol);
        self.at += usize::from(is_next);
        is_next
    }

    fn expect(&mut self, symbol: &str) -> Result<()> {
        match self.takes(symbol) {
            true => Ok(()),
            false => self.unexpected(),
        }
    }

    fn is_keyword(&self, keyword: &str) -> bool {
        match self.next() {
            Token::Word(word) if LOWERCASE.contains(&keyword) => word == keyword,
            Token::Word(word) => word.eq_ignore_ascii_case(keyword),
            _ => false,
        }
    }

    /// Skips this keyword if it is next.
    fn takes_keyword(&mut self, keyword: &str) -> bool {
        let is_next = self.is_keyword(keyword);
        self.at += usize::from(is_next);
        is_next
    }

    fn expect_keyword(&mut self, keyword: &str) -> Result<()> {
        match self.takes_keyword(keyword) {
            true => Ok(()),
            false => self.unexpected(),
        }
    }

    fn text(&mut self) -> Result<String> {
        let Token::Text(text) = self.next() else {
            return self.unexpected();
        };
        let text = text.clone();
        self.at += 1;
        Ok(text)
    }

    /// Parses a part that is one level deeper.
    fn nested<T>(&mut self, part: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        if self.depth == SQL_DEPTH_MAX {
            return Err(failed(format!(
                "a JSON path is nested more than {SQL_DEPTH_MAX} levels deep"
            )));
        }
        self.depth += 1;
        let parsed = part(self);
        self.depth -= 1;
        parsed
    }

    /// Returns the steps of a value. If `parsed` is a condition, returns a syntax error instead.
    fn value(&self, parsed: Parsed) -> Result<Vec<Step>> {
        match parsed {
            Parsed::Value(steps) => Ok(steps),
            Parsed::Condition(_) => self.unexpected(),
        }
    }

    /// Returns a condition. If `parsed` is a value, returns a syntax error instead.
    fn condition(&self, parsed: Parsed) -> Result<Condition> {
        match parsed {
            Parsed::Condition(condition) => Ok(condition),
            Parsed::Value(_) => self.unexpected(),
        }
    }

    // ---- Conditions ---------------------------------------------------------------------------

    fn alternatives(&mut self) -> Result<Parsed> {
        let mut parsed = self.conjunction()?;
        while self.is_next("||") {
            let left = Box::new(self.condition(parsed)?);
            self.at += 1;
            let right = self.conjunction()?;
            let right = Box::new(self.condition(right)?);
            parsed = Parsed::Condition(Condition::Or(left, right));
        }
        Ok(parsed)
    }

    fn conjunction(&mut self) -> Result<Parsed> {
        let mut parsed = self.comparison()?;
        while self.is_next("&&") {
            let left = Box::new(self.condition(parsed)?);
            self.at += 1;
            let right = self.comparison()?;
            let right = Box::new(self.condition(right)?);
            parsed = Parsed::Condition(Condition::And(left, right));
        }
        Ok(parsed)
    }

    fn comparison(&mut self) -> Result<Parsed> {
        if self.takes("!") {
            let negated = match self.is_keyword("exists") {
                true => self.exists()?,
                false => self.enclosed_condition()?,
            };
            return Ok(Parsed::Condition(Condition::Not(Box::new(negated))));
        }
        let left = match self.sum()? {
            Parsed::Value(steps) => steps,
            condition @ Parsed::Condition(_) => return Ok(condition),
        };
        let op = match self.next() {
            Token::Symbol("==") => Some(Comparison::Equal),
            Token::Symbol("!=" | "<>") => Some(Comparison::NotEqual),
            Token::Symbol("<") => Some(Comparison::Less),
            Token::Symbol("<=") => Some(Comparison::LessOrEqual),
            Token::Symbol(">") => Some(Comparison::Greater),
            Token::Symbol(">=") => Some(Comparison::GreaterOrEqual),
            _ => None,
        };
        if let Some(op) = op {
            self.at += 1;
            let right = self.sum()?;
            let right = self.value(right)?;
            return Ok(Parsed::Condition(Condition::Compared { left, op, right }));
        }
        if self.takes_keyword("starts") {
            self.expect_keyword("with")?;
            let start = match self.next() {
                Token::Text(text) => Step::Text(text.clone()),
                Token::Variable(name) => Step::Variable(name.clone()),
                _ => return self.unexpected(),
            };
            self.at += 1;
            let (text, start) = (left, vec![start]);
            return Ok(Parsed::Condition(Condition::StartsWith { text, start }));
        }
        match self.takes_keyword("like_regex") {
            true => self.like_regex(left).map(Parsed::Condition),
            false => Ok(Parsed::Value(left)),
        }
    }

    fn enclosed_condition(&mut self) -> Result<Condition> {
        self.expect("(")?;
        let parsed = self.nested(Self::alternatives)?;
        let condition = self.condition(parsed)?;
        self.expect(")")?;
        Ok(condition)
    }

    fn exists(&mut self) -> Result<Condition> {
        self.expect_keyword("exists")?;
        self.expect("(")?;
        let parsed = self.nested(Self::sum)?;
        let steps = self.value(parsed)?;
        self.expect(")")?;
        Ok(Condition::Exists(steps))
    }

    fn like_regex(&mut self, text: Vec<Step>) -> Result<Condition> {
        let pattern = self.text()?;
        let given = match self.takes_keyword("flag") {
            true => self.text()?,
            false => String::new(),
        };
        let options = regex_options(&given)?;
        // Report an invalid pattern now, because the evaluation may never use it.
        regex::is_found("", &pattern, options)?;
        let flags = FLAGS.chars().filter(|flag| given.contains(*flag)).collect();
        Ok(Condition::LikeRegex {
            text,
            pattern,
            flags,
            options,
        })
    }

    // ---- Values -------------------------------------------------------------------------------

    fn sum(&mut self) -> Result<Parsed> {
        let operators = [("+", Operator::Add), ("-", Operator::Subtract)];
        self.calculation(&operators, Self::product)
    }

    fn product(&mut self) -> Result<Parsed> {
        let operators = [
            ("*", Operator::Multiply),
            ("/", Operator::Divide),
            ("%", Operator::Modulo),
        ];
        self.calculation(&operators, Self::signed)
    }

    fn calculation(
        &mut self,
        operators: &[(&str, Operator)],
        operand: fn(&mut Self) -> Result<Parsed>,
    ) -> Result<Parsed> {
        let mut parsed = operand(self)?;
        while let Some((_, op)) = operators.iter().find(|(symbol, _)| self.is_next(symbol)) {
            let left = self.value(parsed)?;
            self.at += 1;
            let right = operand(self)?;
            let right = self.value(right)?;
            let op = *op;
            parsed = Parsed::Value(vec![Step::Calculation { left, op, right }]);
        }
        Ok(parsed)
    }

    fn signed(&mut self) -> Result<Parsed> {
        let is_negative = self.is_next("-");
        if !is_negative && !self.is_next("+") {
            return self.operand();
        }
        self.at += 1;
        let operand = self.nested(Self::signed)?;
        let operand = self.value(operand)?;
        let number = match operand.as_slice() {
            [Step::Number(number)] if is_negative => Some(numbers::negated(number)?),
            [Step::Number(number)] => Some(number.clone()),
            _ => None,
        };
        let signed = Step::Sign {
            is_negative,
            operand,
        };
        let step = number.map_or(signed, Step::Number);
        Ok(Parsed::Value(vec![step]))
    }

    fn operand(&mut self) -> Result<Parsed> {
        if self.is_keyword("exists") {
            return self.exists().map(Parsed::Condition);
        }
        let mut steps = match self.takes("(") {
            true => {
                let parsed = self.nested(Self::alternatives)?;
                self.expect(")")?;
                match parsed {
                    Parsed::Value(steps) => steps,
                    Parsed::Condition(condition) if self.takes_keyword("is") => {
                        self.expect_keyword("unknown")?;
                        let condition = Condition::IsUnknown(Box::new(condition));
                        return Ok(Parsed::Condition(condition));
                    }
                    Parsed::Condition(condition) if self.is_accessor() => {
                        vec![Step::Condition(condition)]
                    }
                    condition @ Parsed::Condition(_) => return Ok(condition),
                }
            }
            false => vec![self.literal()?],
        };
        while self.is_accessor() {
            steps.push(self.accessor()?);
        }
        Ok(Parsed::Value(steps))
    }

    fn literal(&mut self) -> Result<Step> {
        let step = match self.next() {
            Token::Text(text) => Step::Text(text.clone()),
            Token::Variable(name) => Step::Variable(name.clone()),
            Token::Whole(number) | Token::Fraction(number) => {
                Step::Number(numbers::normal(number)?)
            }
            Token::Symbol("$") => Step::Root,
            Token::Symbol("@") => {
                if self.filters == 0 {
                    self.misplace("@ is not allowed in root expressions");
                }
                Step::Current
            }
            Token::Word(_) if self.is_keyword("last") => {
                if self.subscripts == 0 {
                    self.misplace("LAST is allowed only in array subscripts");
                }
                Step::Last
            }
            Token::Word(_) if self.is_keyword("null") => Step::Null,
            Token::Word(_) if self.is_keyword("true") => Step::Boolean(true),
            Token::Word(_) if self.is_keyword("false") => Step::Boolean(false),
            _ => return self.unexpected(),
        };
        self.at += 1;
        Ok(step)
    }

    /// Remembers the error for a misplaced `@` or `last`. If a syntax error follows, only the
    /// syntax error is reported, as in PostgreSQL.
    fn misplace(&mut self, message: &'static str) {
        self.misplaced.get_or_insert(message);
    }
}

/// Returns the meaning of the flags of `like_regex`, which are those of XQuery.
fn regex_options(flags: &str) -> Result<Options> {
    if let Some(unknown) = flags.chars().find(|flag| !FLAGS.contains(*flag)) {
        return Err(SqlState::InvalidText.failed(format!(
            "invalid input syntax for type jsonpath: unrecognized flag character \"{unknown}\" in \
             LIKE_REGEX predicate"
        )));
    }
    let has = |flag: char| flags.contains(flag);
    if has('x') && !has('q') {
        return Err(failed(
            "XQuery \"x\" flag (expanded regular expressions) is not implemented",
        ));
    }
    Ok(Options {
        is_expanded: false,
        ignores_case: has('i'),
        stops_at_newline: !has('s'),
        by_line: has('m'),
        is_literal: has('q'),
        all: false,
    })
}
