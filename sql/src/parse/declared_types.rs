//! Keeps the types that a PostgreSQL client has declared for parameters, where their values do not
//! show them. An array is passed as a text such as `{1,2}`, and a small BIGINT looks like an INT.
//! So `to_jsonb($1)` would return a string, and `$1 << 40` would lose its bits. Such parameters get
//! a cast in the text of the statement.

use std::borrow::Cow;
use std::fmt;

use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan, Tokenizer};
use types::value::DataType;

use super::dialect::BoundedDialect;
use super::split::Offsets;
use crate::names::DECLARED_PARAM;
use crate::statement::param_number;

/// Every statement whose parameters can be in expressions contains one of these words.
const WITH_EXPRESSIONS: [Keyword; 6] = [
    Keyword::DELETE,
    Keyword::INSERT,
    Keyword::MERGE,
    Keyword::SELECT,
    Keyword::UPDATE,
    Keyword::VALUES,
];

/// The type that a client has declared for a parameter.
#[derive(Clone, Copy, Debug)]
pub struct DeclaredType {
    /// Duet's type.
    pub data_type: DataType,
    /// True for JSONB, and for arrays of it.
    pub is_jsonb: bool,
}

/// Returns a statement with casts for the parameters that need one. `declared` contains the types
/// of `$1`, `$2` and so on. An invalid statement stays as it is, because parsing reports its error.
pub fn with_declared_types<'a>(text: &'a str, declared: &[Option<DeclaredType>]) -> Cow<'a, str> {
    if !declared.iter().flatten().any(|of| Need::of(*of).is_some()) {
        return text.into();
    }
    let dialect = BoundedDialect::new();
    let tokens = Tokenizer::new(&dialect, text).tokenize_with_location();
    let mut tokens: Vec<TokenWithSpan> = tokens.unwrap_or_default();
    tokens.retain(|token| !matches!(token.token, Token::Whitespace(_)));
    // Statements such as CONSUME and ACK take only plain parameters.
    if !tokens
        .iter()
        .any(|of| is_word(&of.token, &WITH_EXPRESSIONS))
    {
        return text.into();
    }
    let token = |at: usize| tokens.get(at).map_or(&Token::EOF, |token| &token.token);
    let (mut typed, mut copied) = (String::new(), 0);
    let mut offsets = Offsets::new(text);
    // For each open parenthesis or bracket, the token before it.
    let mut open = Vec::new();
    for (at, current) in tokens.iter().enumerate() {
        let (before, after) = (token(at.wrapping_sub(1)), token(at + 1));
        let number = match &current.token {
            Token::Placeholder(name) => param_number(name).ok(),
            Token::LParen | Token::LBracket => {
                open.push(before);
                None
            }
            Token::RParen | Token::RBracket => open.pop().and(None),
            _ => None,
        };
        let Some((number, of)) = number.and_then(|n| Some((n, (*declared.get(n - 1)?)?))) else {
            continue;
        };
        let is_in_cast = open.last().is_some_and(|of| is_word(of, &[Keyword::CAST]));
        let is_cast = *after == Token::DoubleColon
            || (is_in_cast && *before == Token::LParen && is_word(after, &[Keyword::AS]));
        let is_needed = match Need::of(of) {
            Some(Need::Always) => true,
            Some(Need::UnlessCast) => !is_cast,
            Some(Need::UnlessCastOrCompared) => {
                !is_cast && !is_compared(before, after, open.last())
            }
            None => false,
        };
        if is_needed {
            typed.push_str(&text[copied..offsets.of(current.span.start)]);
            typed.push_str(&match after {
                Token::LBracket => format!("({DECLARED_PARAM}{number}::{of})"),
                _ => format!("{DECLARED_PARAM}{number}::{of} "),
            });
            copied = offsets.of(current.span.end);
        }
    }
    (typed + &text[copied..]).into()
}

/// Formats the type as SQL spells it.
impl fmt::Display for DeclaredType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.is_jsonb, self.data_type) {
            (true, DataType::Array(_)) => f.write_str("JSONB[]"),
            (true, _) => f.write_str("JSONB"),
            (false, of) => of.fmt(f),
        }
    }
}

/// Where a parameter needs a cast. An unnecessary one can keep a statement from being run without a
/// plan.
enum Need {
    Always,
    /// A cast in the statement is enough, because the text means the same for all number types.
    UnlessCast,
    /// It also needs no cast where it is only compared or stored.
    UnlessCastOrCompared,
}

impl Need {
    /// Returns `None` for types whose values need no cast.
    fn of(declared: DeclaredType) -> Option<Need> {
        let element = match declared.data_type {
            _ if declared.is_jsonb => return Some(Need::Always),
            DataType::BigInt => return Some(Need::UnlessCastOrCompared),
            DataType::Array(element) => element.innermost(),
            _ => return None,
        };
        match element {
            // Clients also use TEXT[] for arrays of enum values.
            DataType::Text | DataType::Bytes => Some(Need::UnlessCastOrCompared),
            // A cast would round the values, whereas PostgreSQL ignores the declared digits.
            DataType::Decimal { .. } | DataType::Numeric(Some(_)) => None,
            DataType::Enum | DataType::File => None,
            of if of.is_whole() => Some(Need::UnlessCast),
            _ => Some(Need::Always),
        }
    }
}

fn is_word(token: &Token, words: &[Keyword]) -> bool {
    matches!(token, Token::Word(word) if words.contains(&word.keyword))
}

/// Returns true if the tokens around a parameter show that it is only compared or stored. `opener`
/// is the token before the innermost parenthesis or bracket around it, if there is one.
fn is_compared(before: &Token, after: &Token, opener: Option<&&Token>) -> bool {
    use Keyword::{ALL, AND, ANY, BETWEEN, FIRST, IN, LIMIT, NEXT, NOT, OFFSET, OR, SOME};
    use Keyword::{ON, VALUES, WHERE};
    let words = [
        ALL, AND, ANY, BETWEEN, FIRST, IN, LIMIT, NEXT, NOT, OFFSET, ON, OR, SOME, VALUES, WHERE,
    ];
    if calculates(before) || calculates(after) || *after == Token::LBracket {
        return false;
    }
    let is_alone = (before, after) == (&Token::LParen, &Token::RParen);
    match (before, opener) {
        (Token::LParen | Token::Comma, Some(word @ Token::Word(_))) => is_word(word, &words),
        // A further row of VALUES, or a row that is compared.
        (Token::LParen | Token::Comma, Some(opener)) => **opener == Token::Comma || !is_alone,
        (Token::Comma | Token::LBracket, _) => false,
        (Token::Word(_), _) => is_word(before, &words),
        _ => true,
    }
}

/// Returns true for an operator whose result has the type of an operand.
fn calculates(token: &Token) -> bool {
    use Token::{Ampersand, Div, Minus, Mod, Mul, Pipe, Plus, Sharp, ShiftLeft, ShiftRight};
    matches!(token, Plus | Minus | Mul | Div | Mod | Token::StringConcat)
        || matches!(token, Ampersand | Pipe | Sharp | ShiftLeft | ShiftRight)
}

#[cfg(test)]
mod tests {
    use types::value::ElementType;

    use super::*;

    fn array(of: DataType) -> DataType {
        DataType::Array(ElementType::try_from(of).expect("can be an element"))
    }

    #[test]
    fn only_parameters_whose_type_would_be_lost_get_a_cast() {
        let declared = [DataType::BigInt, array(DataType::Date), DataType::Int];
        let is_jsonb = false;
        let declared = declared.map(|data_type| {
            Some(DeclaredType {
                data_type,
                is_jsonb,
            })
        });
        for (text, typed) in [
            ("SELECT 'é$1', $1<<$3", "SELECT 'é$1', $01::BIGINT <<$3"),
            ("SELECT f(1,\n$1), $4", "SELECT f(1,\n$01::BIGINT ), $4"),
            (
                "SELECT CAST($1 << 40 AS TEXT)",
                "SELECT CAST($01::BIGINT  << 40 AS TEXT)",
            ),
            (
                "SELECT f(($1)), ARRAY[1, $1]",
                "SELECT f(($01::BIGINT )), ARRAY[1, $01::BIGINT ]",
            ),
            ("SELECT $2[1], $2", "SELECT ($02::DATE[])[1], $02::DATE[] "),
        ] {
            assert_eq!(with_declared_types(text, &declared), typed);
        }
        for text in [
            "INSERT INTO t VALUES ($1, f(1), $1), ($1, $3, $1)",
            "SELECT $1::int FROM t WHERE a = $1 AND (a, b) > ($1, $1) AND a IN ($1) LIMIT $1",
            "UPDATE t SET a = $1, b = CAST($1 AS INT) WHERE b BETWEEN $1 AND $1",
            "ACK t GROUP 'g' PARTITION $1 UPTO OFFSET $1",
            "SELECT $1, 'open",
        ] {
            assert_eq!(with_declared_types(text, &declared), text);
        }
    }
}
