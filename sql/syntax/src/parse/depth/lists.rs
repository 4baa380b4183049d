//! Adds parentheses to long lists of OR, AND and WHEN, as ORMs write them for many rows.
//!
//! `a OR b OR c OR …` becomes `a OR ((b) OR (c) OR …) OR (…) OR …`, whose depth grows only with the
//! logarithm of its length. In a CASE, each condition and result gets parentheses, which show that
//! their operators do not add up. The depth is checked afterwards, so it does not depend on whether
//! this module has understood the statement.

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::can_deepen;

/// Maximum number of separators in a list that gets no parentheses.
const SHORT_MAX: usize = 16;
/// Number of operands, or of groups of them, in one pair of parentheses.
const GROUP: usize = 4;

/// The words after which another expression can begin, apart from those of CASE.
const CLAUSES: [Keyword; 12] = [
    Keyword::BY,
    Keyword::ELSE,
    Keyword::HAVING,
    Keyword::LIMIT,
    Keyword::OFFSET,
    Keyword::ON,
    Keyword::RETURNING,
    Keyword::SELECT,
    Keyword::SET,
    Keyword::THEN,
    Keyword::WHEN,
    Keyword::WHERE,
];

/// The lists that have begun in a pair of brackets or in a CASE. Each has the positions of its
/// separators.
#[derive(Default)]
struct Lists {
    ands: Vec<usize>,
    ors: Vec<usize>,
    /// WHEN, THEN and ELSE. `None` in brackets.
    branches: Option<Vec<usize>>,
    /// Number of BETWEENs whose AND has not come yet.
    betweens: usize,
}

/// The parentheses that are added.
struct Parentheses<'a> {
    tokens: &'a [TokenWithSpan],
    /// For each token, the numbers of those that close before it, and that open after it.
    around: Vec<(u8, u8)>,
}

/// Returns the tokens with parentheses in their long lists.
pub(super) fn grouped(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let around = parentheses(&tokens);
    let pairs: usize = around.iter().map(|(_, opened)| usize::from(*opened)).sum();
    let mut grouped = Vec::with_capacity(tokens.len() + 2 * pairs);
    for (token, (closed, opened)) in tokens.into_iter().zip(around) {
        let span = token.span;
        grouped.extend((0..closed).map(|_| TokenWithSpan::new(Token::RParen, span)));
        grouped.push(token);
        grouped.extend((0..opened).map(|_| TokenWithSpan::new(Token::LParen, span)));
    }
    grouped
}

fn parentheses(tokens: &[TokenWithSpan]) -> Vec<(u8, u8)> {
    let around = vec![(0, 0); tokens.len()];
    let mut added = Parentheses { tokens, around };
    let (mut lists, mut outer) = (Lists::default(), Vec::new());
    let mut is_name = false;
    for (at, token) in tokens.iter().map(|of| &of.token).enumerate() {
        // A query can follow AS, too.
        let word = match keyword(token) {
            word if !is_name || word == Keyword::SELECT => word,
            _ => Keyword::NoKeyword,
        };
        match (token, word) {
            (Token::Whitespace(_), _) => continue,
            (Token::LParen | Token::LBracket, _) | (_, Keyword::CASE) => {
                outer.push(std::mem::take(&mut lists));
                lists.branches = (word == Keyword::CASE).then(Vec::new);
            }
            (Token::RParen | Token::RBracket, _) | (_, Keyword::END) => {
                added.end_expression(&mut lists);
                added.separate(lists.branches.as_deref().unwrap_or_default());
                lists = outer.pop().unwrap_or_default();
            }
            (_, Keyword::BETWEEN) => lists.betweens += 1,
            (_, Keyword::AND) if lists.betweens > 0 => lists.betweens -= 1,
            (_, Keyword::AND) => lists.ands.push(at),
            (_, Keyword::OR) => {
                added.group(&std::mem::take(&mut lists.ands));
                lists.ors.push(at);
            }
            (_, Keyword::WHEN | Keyword::THEN | Keyword::ELSE) if lists.branches.is_some() => {
                added.end_expression(&mut lists);
                lists.branches.get_or_insert_default().push(at);
            }
            (Token::Comma | Token::SemiColon, _) => added.end_expression(&mut lists),
            _ if CLAUSES.contains(&word) => added.end_expression(&mut lists),
            _ => {}
        }
        is_name = *token == Token::Period || word == Keyword::AS;
    }
    added.end_expression(&mut lists);
    added.around
}

/// Returns the keyword of a token. A quoted word has none.
fn keyword(token: &Token) -> Keyword {
    match token {
        Token::Word(word) => word.keyword,
        _ => Keyword::NoKeyword,
    }
}

impl Parentheses<'_> {
    fn end_expression(&mut self, lists: &mut Lists) {
        self.group(&std::mem::take(&mut lists.ands));
        self.group(&std::mem::take(&mut lists.ors));
    }

    /// Encloses the operands of a list of AND or OR, groups of them, groups of these, and so on.
    fn group(&mut self, separators: &[usize]) {
        if separators.len() <= SHORT_MAX {
            return;
        }
        self.separate(separators);
        let mut size = GROUP;
        while size < separators.len() {
            for ends in separators.windows(size + 1).step_by(size) {
                self.enclose(ends[0], ends[size]);
            }
            size *= GROUP;
        }
    }

    /// Encloses each part between two separators of a long list. A single value stays as it is,
    /// because it takes its type from its place.
    fn separate(&mut self, separators: &[usize]) {
        for ends in separators
            .windows(2)
            .filter(|_| separators.len() > SHORT_MAX)
        {
            let part = self.tokens[ends[0] + 1..ends[1]].iter();
            let mut part = part.filter(|of| !matches!(of.token, Token::Whitespace(_)));
            let is_counted = |of: &TokenWithSpan| can_deepen(keyword(&of.token));
            if part.next().is_some_and(is_counted) || part.next().is_some() {
                self.enclose(ends[0], ends[1]);
            }
        }
    }

    /// Encloses the tokens between two positions.
    fn enclose(&mut self, after: usize, before: usize) {
        self.around[after].1 += 1;
        self.around[before].0 += 1;
    }
}
