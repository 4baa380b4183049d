//! `to_char` for numbers, and `to_number`, with PostgreSQL's template patterns.

use std::iter::Peekable;
use std::str::Chars;

use sql_catalog::work;
use types::cell::to_text;
use types::value::{DECIMAL_PRECISION_MAX, DataType, Value};
use types::{Result, SqlState};

use super::number_forms;
use crate::by_row::{Arg, Function, Returns};
use crate::errors::failed;
use crate::times::time_format::unsupported;
use crate::values::cast;

const TEXT: Returns = Returns::Always(DataType::Text);
/// Maximum number of digits of a REAL.
const REAL_DIGITS: usize = 6;
/// Maximum number of digits of a DOUBLE.
const DOUBLE_DIGITS: usize = 15;
/// PostgreSQL's patterns that are not supported.
const UNSUPPORTED: [&str; 6] = ["EEEE", "RN", "SP", "V", "B", "C"];

pub const FUNCTIONS: &[Function] = &[
    Function {
        name: "to_char",
        args: &[Arg::Exact, Arg::Text],
        result: TEXT,
        call: to_char,
    },
    Function {
        name: "to_char",
        args: &[Arg::Real, Arg::Text],
        result: TEXT,
        call: to_char,
    },
    Function {
        name: "to_char",
        args: &[Arg::Double, Arg::Text],
        result: TEXT,
        call: to_char,
    },
    Function {
        name: "to_number",
        args: &[Arg::Text, Arg::Text],
        result: Returns::Always(DataType::Numeric(None)),
        call: |args| match args {
            [Value::Text(text), Value::Text(template)] => {
                Template::parse(template)?.read(text).map(Value::Text)
            }
            _ => Ok(Value::Null),
        },
    },
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Token {
    /// `9` or `0`: a digit.
    Digit {
        is_zero: bool,
    },
    Comma,
    Point,
    /// `MI`: a minus sign or a blank.
    Minus,
    /// `PL`: a plus sign or a blank.
    Plus,
    /// `SG`: a plus or minus sign.
    EitherSign,
    /// `TH`: an ending such as `ND`.
    Ordinal {
        is_upper: bool,
    },
    /// `L`: the currency symbol, which is a blank in the locale C.
    Currency,
    Literal(char),
}

/// The place of the number's sign, unless a token of its own shows the sign.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Sign {
    /// A minus sign before the first digit.
    Plain,
    /// `S`: a plus or minus sign before the first digit.
    Before,
    /// `S`: a plus or minus sign after the last digit.
    After,
    /// `PR`: angle brackets around a negative number.
    Brackets,
    /// `MI` or `SG` shows the sign.
    Elsewhere,
}

struct Template {
    tokens: Vec<Token>,
    sign: Sign,
    /// `FM`: omits blanks, and trailing zeros unless the template has a `0` for them.
    is_bare: bool,
    /// True if one of the tokens is a digit.
    has_digit: bool,
}

/// Returns the ending of an ordinal number, such as `nd` for 2.
fn ordinal(digits: &str, is_upper: bool) -> &'static str {
    let is_teen = digits.len() > 1 && digits[..digits.len() - 1].ends_with('1');
    let endings = match digits.chars().last() {
        Some('1') if !is_teen => ["st", "ST"],
        Some('2') if !is_teen => ["nd", "ND"],
        Some('3') if !is_teen => ["rd", "RD"],
        _ => ["th", "TH"],
    };
    endings[usize::from(is_upper)]
}

fn to_char(args: &[Value]) -> Result<Value> {
    match &args[1] {
        Value::Text(template) => {
            let number = &args[0];
            if let Some(text) = number_forms::text(number, template)? {
                return Ok(Value::Text(text));
            }
            let text = match number_forms::shifted(number, template) {
                Some((number, template)) => Template::parse(&template)?.format(&number)?,
                None => Template::parse(template)?.format(number)?,
            };
            Ok(Value::Text(text))
        }
        _ => Ok(Value::Null),
    }
}

impl Template {
    fn parse(template: &str) -> Result<Template> {
        let mut parsed = Template {
            tokens: Vec::new(),
            sign: Sign::Plain,
            is_bare: false,
            has_digit: false,
        };
        let mut rest = template;
        while let Some(first) = rest.chars().next() {
            work::step(1)?;
            let begins = |pattern: &str| {
                let start = rest.get(..pattern.len());
                start.is_some_and(|start| start.eq_ignore_ascii_case(pattern))
            };
            if let Some(pattern) = UNSUPPORTED.into_iter().find(|pattern| begins(pattern)) {
                return Err(unsupported(pattern, template));
            }
            let token = match first {
                '9' => Some(Token::Digit { is_zero: false }),
                '0' => Some(Token::Digit { is_zero: true }),
                ',' | 'G' | 'g' => Some(Token::Comma),
                '.' | 'D' | 'd' => Some(Token::Point),
                _ => None,
            };
            parsed.has_digit |= matches!(token, Some(Token::Digit { .. }));
            let mut length = first.len_utf8();
            match token {
                Some(Token::Point) if parsed.tokens.contains(&Token::Point) => {
                    return Err(failed("multiple decimal points"));
                }
                Some(token) => parsed.tokens.push(token),
                None if first == '"' => length = parsed.quoted(rest),
                None if rest.starts_with("\\\"") => {
                    parsed.tokens.push(Token::Literal('"'));
                    length = 2;
                }
                None => length = parsed.sign_or_literal(first, begins),
            }
            rest = &rest[length..];
        }
        Ok(parsed)
    }

    /// Adds the text in double quotes at the start of a template, and returns its length.
    fn quoted(&mut self, template: &str) -> usize {
        let mut chars = template.chars();
        chars.next();
        while let Some(c) = chars.next().filter(|c| *c != '"') {
            let c = if c == '\\' { chars.next() } else { Some(c) };
            self.tokens.extend(c.map(Token::Literal));
        }
        template.len() - chars.as_str().len()
    }

    /// Parses a pattern of letters or a literal character, and returns its length.
    fn sign_or_literal(&mut self, first: char, begins: impl Fn(&str) -> bool) -> usize {
        let token = match () {
            () if begins("FM") => {
                self.is_bare = true;
                return 2;
            }
            () if begins("MI") => Token::Minus,
            () if begins("PL") => {
                // A negative number still has a minus sign before its first digit.
                self.tokens.push(Token::Plus);
                return 2;
            }
            () if begins("SG") => Token::EitherSign,
            () if begins("PR") => {
                self.sign = Sign::Brackets;
                return 2;
            }
            () if begins("S") => {
                self.sign = if self.has_digit {
                    Sign::After
                } else {
                    Sign::Before
                };
                return 1;
            }
            () if begins("TH") => {
                let is_upper = first == 'T';
                self.tokens.push(Token::Ordinal { is_upper });
                return 2;
            }
            () if begins("L") => {
                self.tokens.push(Token::Currency);
                return 1;
            }
            () => {
                self.tokens.push(Token::Literal(first));
                return first.len_utf8();
            }
        };
        self.tokens.push(token);
        self.sign = Sign::Elsewhere;
        2
    }

    /// Returns the number of digits before and after the point.
    fn digits(&self) -> (usize, usize) {
        let count = |tokens: &[Token]| {
            let digits = tokens.iter().filter(|t| matches!(t, Token::Digit { .. }));
            digits.count()
        };
        match self.tokens.iter().position(|t| *t == Token::Point) {
            Some(point) => (count(&self.tokens[..point]), count(&self.tokens[point..])),
            None => (count(&self.tokens), 0),
        }
    }

    /// Parses a number, and returns its digits with a sign and a point. As in PostgreSQL, most
    /// tokens skip a character that they do not expect, and the text after the template is ignored.
    fn read(&self, text: &str) -> Result<String> {
        let (before, after) = self.digits();
        let is_sign =
            |token: &Token| matches!(token, Token::Minus | Token::Plus | Token::EitherSign);
        let mut reader = Reader {
            rest: text.chars().peekable(),
            template: self,
            places: self.tokens.contains(&Token::Point).then_some(after),
            has_sign_token: self.tokens.iter().any(is_sign),
            sign: None,
            whole: String::new(),
            fraction: None,
        };
        for token in &self.tokens {
            work::step(0)?;
            reader.read(*token);
        }
        if !reader.has_digits() {
            return Err(SqlState::InvalidText.failed(format!(
                "invalid input syntax for type numeric: \"{text}\" has no digits where the \
                 template expects them"
            )));
        }
        if reader.whole.trim_start_matches('0').len() > before {
            return Err(SqlState::NumberOutOfRange.failed(format!(
                "numeric field overflow: the template has {before} digits before the decimal point"
            )));
        }
        let (sign, fraction) = (
            reader.sign.unwrap_or('+'),
            reader.fraction.unwrap_or_default(),
        );
        Ok(format!("{sign}0{}.{fraction}", reader.whole))
    }

    fn format(&self, number: &Value) -> Result<String> {
        let (before, after) = self.digits();
        let (is_negative, whole, fraction) = split_digits(number, before, after)?;
        // True if a REAL or DOUBLE has fewer digits than the template. As in PostgreSQL, the text
        // then ends with the last digit of the number.
        let is_cut = fraction.len() < after;
        let has_point = self.tokens.contains(&Token::Point);
        let has_no_point = is_cut && fraction.is_empty() && !whole.starts_with('#');
        let mut writer = Writer {
            out: String::new(),
            template: self,
            is_negative,
            is_signed: self.sign == Sign::After || self.sign == Sign::Elsewhere,
            has_begun: false,
        };
        let fraction_kept = match self.is_bare {
            true => self.fraction_digits(before, &fraction),
            false => fraction.len(),
        };
        let leading = self.leading(before, after, &whole, fraction_kept);
        let (mut at, mut is_after_point) = (0, false);
        for token in &self.tokens {
            work::step(0)?;
            match token {
                Token::Digit { .. } if is_after_point && at == fraction.len() => break,
                Token::Digit { .. } if is_after_point => {
                    writer.has_begun = at < fraction_kept;
                    if writer.has_begun {
                        writer.out.push(char::from(fraction.as_bytes()[at]));
                    }
                    at += 1;
                }
                Token::Digit { .. } => {
                    writer.digit(leading[at]);
                    at += 1;
                }
                // Without digits after it, the point is omitted.
                Token::Point if after == 0 => {}
                Token::Point if has_no_point => break,
                Token::Point => {
                    writer.sign();
                    writer.out.push('.');
                    (at, is_after_point) = (0, true);
                }
                Token::Comma if writer.has_begun => writer.out.push(','),
                Token::Comma => writer.blank(),
                Token::Minus if is_negative => writer.out.push('-'),
                Token::Plus if !is_negative => writer.out.push('+'),
                Token::Minus | Token::Plus => writer.blank(),
                Token::EitherSign => writer.out.push(if is_negative { '-' } else { '+' }),
                Token::Literal(c) => writer.out.push(*c),
                Token::Currency => writer.out.push(' '),
                Token::Ordinal { is_upper } => {
                    let is_number = whole.starts_with(|c: char| c.is_ascii_digit());
                    if !is_negative && !has_point && is_number {
                        writer.out.push_str(ordinal(&whole, *is_upper));
                    }
                }
            }
        }
        let is_word = whole.starts_with(char::is_alphabetic);
        if !is_cut || (self.sign == Sign::Brackets && !is_word) {
            writer.end();
        }
        Ok(writer.out)
    }

    /// Returns how many digits after the point remain with `FM`. Trailing zeros are removed, except
    /// for those up to the last `0` of the template.
    fn fraction_digits(&self, before: usize, fraction: &str) -> usize {
        let digits = self.tokens.iter().filter_map(|token| match token {
            Token::Digit { is_zero } => Some(*is_zero),
            _ => None,
        });
        let asked: Vec<bool> = digits.skip(before).collect();
        let asked = asked
            .iter()
            .rposition(|is_zero| *is_zero)
            .map_or(0, |at| at + 1);
        let needed = fraction.trim_end_matches('0').len();
        asked.max(needed).min(fraction.len())
    }

    /// Returns the characters before the point: digits, zeros and blanks.
    fn leading(&self, before: usize, after: usize, whole: &str, fraction_kept: usize) -> Vec<char> {
        let places = self.tokens.iter().filter_map(|token| match token {
            Token::Digit { is_zero } => Some(*is_zero),
            _ => None,
        });
        let places: Vec<bool> = places.take(before).collect();
        let zeros_from = places.iter().position(|is_zero| *is_zero);
        let empty = before - whole.len().min(before);
        let mut shown: Vec<char> = (0..empty)
            .map(|at| match zeros_from {
                Some(from) if at >= from => '0',
                _ => ' ',
            })
            .collect();
        shown.extend(whole.chars());
        // 0.5 is written as .5 unless the template has a `0` for the zero.
        let is_zero = whole == "0" && zeros_from.is_none() && after > 0;
        if is_zero && (fraction_kept > 0 || !self.is_bare) {
            shown[empty] = ' ';
        }
        shown
    }
}

/// The state of `to_number`.
struct Reader<'a> {
    rest: Peekable<Chars<'a>>,
    template: &'a Template,
    /// The number of digits after the point in the template. `None` if it has no point.
    places: Option<usize>,
    /// True if the template contains `MI`, `PL` or `SG`.
    has_sign_token: bool,
    sign: Option<char>,
    whole: String,
    /// The digits after the point. `None` until the point is read.
    fraction: Option<String>,
}

impl Reader<'_> {
    fn has_digits(&self) -> bool {
        !self.whole.is_empty() || self.fraction.as_ref().is_some_and(|of| !of.is_empty())
    }

    fn read(&mut self, token: Token) {
        match token {
            Token::Digit { .. } => self.place(true),
            Token::Point => self.place(false),
            Token::Comma if !self.template.is_bare => {
                self.rest.next_if_eq(&',');
            }
            Token::Minus => self.sign_or_other("-"),
            Token::Plus => self.sign_or_other("+"),
            Token::EitherSign => self.sign_or_other("+-"),
            Token::Currency => self.skip_other(),
            Token::Ordinal { .. } if self.places.is_none() => {
                self.skip_other();
                self.skip_other();
            }
            Token::Literal(_) => {
                self.rest.next();
            }
            Token::Comma | Token::Ordinal { .. } => {}
        }
    }

    /// Reads one place of the template, which takes a digit or the point. A blank and the sign can
    /// come with it.
    fn place(&mut self, is_digit: bool) {
        self.rest.next_if_eq(&' ');
        if is_digit && self.sign.is_none() && !self.has_digits() {
            let has_brackets = self.template.sign == Sign::Brackets;
            let is_sign = |c: &char| matches!(c, '+' | '-') || (has_brackets && *c == '<');
            self.sign = self
                .rest
                .next_if(is_sign)
                .map(|c| if c == '+' { c } else { '-' });
        }
        let next = self.rest.next();
        let is_read = match (next, self.fraction.as_mut()) {
            (Some('0'..='9'), Some(fraction)) if Some(fraction.len()) == self.places => return,
            (Some(digit @ '0'..='9'), fraction) => {
                fraction.unwrap_or(&mut self.whole).push(digit);
                true
            }
            (Some('.'), None) if self.places.is_some() => {
                self.fraction = Some(String::new());
                true
            }
            _ => false,
        };
        if self.sign.is_some() || !self.has_digits() {
            return;
        }
        let is_sign = |c: &char| matches!(c, '+' | '-');
        self.sign = match (self.template.sign, is_read) {
            (Sign::Before | Sign::After, true) => self.rest.next_if(is_sign),
            (Sign::Before | Sign::After, false) | (_, true) => None,
            (_, false) => next.filter(|c| self.has_sign_token && is_sign(c)),
        };
    }

    /// Reads one of these signs, or skips a character that is not part of a number.
    fn sign_or_other(&mut self, signs: &str) {
        match self.rest.next_if(|c| signs.contains(*c)) {
            Some(sign) => self.sign = Some(sign),
            None => self.skip_other(),
        }
    }

    fn skip_other(&mut self) {
        self.rest
            .next_if(|c| !c.is_ascii_digit() && !".,+-".contains(*c));
    }
}

struct Writer<'a> {
    out: String,
    template: &'a Template,
    is_negative: bool,
    /// True if the next digit gets no sign before it, because the sign was already written, or has
    /// another place in the template.
    is_signed: bool,
    /// True if the last place of the template was written as a digit. A comma after it is then
    /// written too, and otherwise omitted.
    has_begun: bool,
}

impl Writer<'_> {
    fn blank(&mut self) {
        if !self.template.is_bare {
            self.out.push(' ');
        }
    }

    fn digit(&mut self, digit: char) {
        if digit == ' ' {
            return self.blank();
        }
        self.sign();
        self.out.push(digit);
        self.has_begun = true;
    }

    /// Writes the sign before the first digit, unless this has been done.
    fn sign(&mut self) {
        if std::mem::replace(&mut self.is_signed, true) {
            return;
        }
        match (self.template.sign, self.is_negative) {
            (Sign::Brackets, true) => self.out.push('<'),
            (_, true) => self.out.push('-'),
            (Sign::Before, false) => self.out.push('+'),
            (_, false) => self.blank(),
        }
    }

    fn end(&mut self) {
        match (self.template.sign, self.is_negative) {
            (Sign::After, true) => self.out.push('-'),
            (Sign::After, false) => self.out.push('+'),
            (Sign::Brackets, true) => self.out.push('>'),
            (Sign::Brackets, false) => self.blank(),
            _ => {}
        }
    }
}

/// Returns whether the number is negative, its digits before the point, and those after it. All
/// digits are `#` if there are too many before the point. A REAL or DOUBLE may have fewer than
/// `after` digits after it.
fn split_digits(number: &Value, before: usize, after: usize) -> Result<(bool, String, String)> {
    let float = match number {
        Value::Float(v) => Some((f64::from(*v), REAL_DIGITS)),
        Value::Double(v) => Some((*v, DOUBLE_DIGITS)),
        _ => None,
    };
    if let Some(word) = number_forms::not_finite(number) {
        let (is_negative, word) = (word.starts_with('-'), word.trim_start_matches('-'));
        let after = float.map_or(after, |(_, digits)| {
            after.min(digits.saturating_sub(word.len()))
        });
        return Ok(match word.len() > before {
            true => (is_negative, "#".repeat(before), "#".repeat(after)),
            false => (is_negative, word.to_owned(), String::new()),
        });
    }
    let (text, after) = match (float, number) {
        (Some((v, digits)), _) => {
            let whole = format!("{:.0}", v.abs()).len();
            let after = after.min(digits.saturating_sub(whole));
            (format!("{v:.after$}"), after)
        }
        (None, exact) => {
            let own_scale = match exact {
                Value::Decimal { scale, .. } => *scale,
                Value::Numeric(number) => u8::try_from(number.scale())
                    .map_or(DECIMAL_PRECISION_MAX, |s| s.min(DECIMAL_PRECISION_MAX)),
                _ => 0,
            };
            // Further digits are zeros, which are added below.
            let scale = u8::try_from(after).map_or(own_scale, |after| after.min(own_scale));
            let precision = DECIMAL_PRECISION_MAX;
            let rounded = DataType::Decimal { precision, scale };
            (to_text(&cast::cast(exact.clone(), rounded)?), after)
        }
    };
    let digits = text.trim_start_matches('-');
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    // Only a floating-point number keeps its sign if it is rounded to zero.
    let has_sign = float.is_some() || digits.contains(|c| matches!(c, '1'..='9'));
    let is_negative = has_sign && text.starts_with('-');
    if whole.len() > before {
        return Ok((is_negative, "#".repeat(before), "#".repeat(after)));
    }
    // A width in `format!` would panic above 65,535.
    let zeros = "0".repeat(after.saturating_sub(fraction.len()));
    Ok((is_negative, whole.to_owned(), fraction.to_owned() + &zeros))
}
