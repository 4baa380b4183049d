//! Finds the places of parameters in the text of a statement, and tells from the tokens around them
//! whether their types matter there. This is much faster than planning the statement.

use std::collections::BTreeMap;

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan, Tokenizer};

use super::dialect::BoundedDialect;
use super::quoted_names;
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

/// One place where a statement uses a parameter.
pub(super) struct Place {
    /// Number of the parameter, from 1.
    pub number: usize,
    /// True if the statement casts it here.
    pub is_cast: bool,
    /// The type after it, if that is a simple cast to an array, such as `::int[]`.
    pub array_type: Option<String>,
    /// True if it is only compared or stored here.
    pub is_compared: bool,
    /// True if it may be an operand of AND, OR or NOT, or a whole condition.
    pub is_near_logic: bool,
}

/// How a statement uses one parameter, in all its places.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ParamUse {
    /// True if a calculation or a function gets the parameter without a cast. A NULL then needs its
    /// type, because the type of the result depends on it.
    pub is_calculated: bool,
    /// True if one place can determine the type that the parameter has in another place.
    pub shares_type: bool,
    /// True if the parameter has several places, which may give it different types.
    pub is_repeated: bool,
    /// True if the parameter may be a condition.
    pub may_be_condition: bool,
}

/// Returns how a statement uses each of its parameters, by their numbers.
pub fn param_uses(text: &str) -> BTreeMap<usize, ParamUse> {
    let mut all: BTreeMap<usize, Vec<Place>> = BTreeMap::new();
    for place in places(text) {
        all.entry(place.number).or_default().push(place);
    }
    let summed_up = |own: &[Place]| {
        let plain = || own.iter().filter(|place| !place.is_cast);
        let is_calculated = plain().any(|place| !place.is_compared);
        let is_mixed = (1..own.len()).contains(&plain().count());
        ParamUse {
            is_calculated,
            shares_type: is_mixed || (is_calculated && own.len() > 1),
            is_repeated: own.len() > 1,
            may_be_condition: is_calculated || plain().any(|place| place.is_near_logic),
        }
    };
    all.iter()
        .map(|(number, own)| (*number, summed_up(own)))
        .collect()
}

/// Returns the places of all parameters, in the order of the text. An invalid statement has none,
/// because parsing reports its error.
pub(super) fn places(text: &str) -> Vec<Place> {
    use Keyword::{AND, AS, CAST, IS, NOT, ON, OR, WHERE};
    let dialect = BoundedDialect::new();
    let tokens = Tokenizer::new(&dialect, text).tokenize_with_location();
    let mut tokens: Vec<TokenWithSpan> = tokens.unwrap_or_default();
    quoted_names::unquote(&mut tokens);
    tokens.retain(|token| !matches!(token.token, Token::Whitespace(_)));
    // Statements such as CONSUME and ACK take only plain parameters.
    if !tokens
        .iter()
        .any(|of| is_word(&of.token, &WITH_EXPRESSIONS))
    {
        return Vec::new();
    }
    let token = |at: usize| tokens.get(at).map_or(&Token::EOF, |token| &token.token);
    let mut places = Vec::new();
    // For each open parenthesis or bracket, the token before it.
    let mut open = Vec::new();
    for (at, current) in tokens.iter().enumerate() {
        let (before, after) = (token(at.wrapping_sub(1)), token(at + 1));
        match &current.token {
            Token::LParen | Token::LBracket => open.push(before),
            Token::RParen | Token::RBracket => open.truncate(open.len().saturating_sub(1)),
            Token::Placeholder(name) if let Ok(number) = param_number(name) => {
                let is_first = *before == Token::LParen;
                let is_alone = is_first && *after == Token::RParen;
                let logic = [AND, NOT, ON, OR, WHERE];
                let is_in_cast = is_first && open.last().is_some_and(|of| is_word(of, &[CAST]));
                let array_type = match [1, 2, 3, 4].map(|next| token(at + next)) {
                    [
                        Token::DoubleColon,
                        Token::Word(element),
                        Token::LBracket,
                        Token::RBracket,
                    ] => Some(format!("{}[]", element.to_ident(current.span))),
                    _ => None,
                };
                places.push(Place {
                    number,
                    array_type,
                    is_cast: *after == Token::DoubleColon || (is_in_cast && is_word(after, &[AS])),
                    is_compared: is_compared(before, after, open.last()),
                    is_near_logic: is_word(before, &logic)
                        || (is_first && is_word(after, &[AND, IS, OR]))
                        || (is_alone && open.last().is_some_and(|of| is_word(of, &logic))),
                });
            }
            _ => {}
        }
    }
    places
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
    use super::*;

    #[test]
    fn the_places_of_a_parameter_tell_whether_its_type_matters() {
        for (text, expected) in [
            ("INSERT INTO t VALUES ($1, $1)", (false, false, false)),
            ("SELECT $1::int, CAST($1 AS TEXT)", (false, false, false)),
            ("SELECT 1 WHERE a = $1 OR b = $1", (false, false, false)),
            ("SELECT 1 WHERE a OR $1", (false, false, true)),
            (
                "SELECT 1 WHERE $1::date IS NULL OR a < $1",
                (false, true, false),
            ),
            ("SELECT coalesce($1, a)", (true, false, true)),
            ("SELECT a = $1, to_jsonb($1)", (true, true, true)),
        ] {
            let of = param_uses(text)[&1];
            let found = (of.is_calculated, of.shares_type, of.may_be_condition);
            assert_eq!(found, expected, "{text}");
        }
    }
}
