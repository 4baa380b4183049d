//! PostgreSQL's dialect for sqlparser, with a limit on the work of parsing one text.
//!
//! sqlparser tries to parse some constructs in one way and, if that fails, starts again in another
//! way. If such constructs are nested, the work doubles with each level: parsing 40 nested function
//! calls would take days. Named arguments of the form `expression => value` are therefore disabled,
//! and each text has a budget for the operands that are parsed.

use std::any::TypeId;
use std::cell::Cell;
use std::ops::ControlFlow;

use sqlparser::ast::{
    BinaryOperator, CastKind, Expr, Function, FunctionArguments, Ident, Interval, ObjectName,
    UnaryOperator, Visit,
};
use sqlparser::dialect::{Dialect, PostgreSqlDialect, Precedence};
use sqlparser::keywords::{Keyword, RESERVED_FOR_COLUMN_ALIAS, RESERVED_FOR_TABLE_ALIAS};
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::Token;

use super::reserved::RESERVED;
use crate::visitors::{text_length, visit_expressions};

/// Number of operands that may be parsed per token. Some operands are parsed more than once.
const STEPS_PER_TOKEN: usize = 16;
/// Number of operands that may be parsed in addition to [`STEPS_PER_TOKEN`], so that short texts
/// are not refused.
const STEPS_MIN: usize = 1_000;

/// Words that can follow the query of a view in CREATE SCHEMA. They are aliases only after AS.
const STATEMENTS: [Keyword; 2] = [Keyword::CREATE, Keyword::GRANT];

/// Words that sqlparser reserves, but that PostgreSQL accepts as column aliases without AS.
const COLUMN_ALIASES: [Keyword; 4] = [
    Keyword::EXCLUDE,
    Keyword::EXPLAIN,
    Keyword::VALUES,
    Keyword::VIEW,
];

/// Words that sqlparser reserves, but that PostgreSQL accepts as table aliases without AS.
const TABLE_ALIASES: [Keyword; 6] = [
    Keyword::EXPLAIN,
    Keyword::FORMAT,
    Keyword::GLOBAL,
    Keyword::OPEN,
    Keyword::START,
    Keyword::VIEW,
];

/// The words of BETWEEN SYMMETRIC, and whether they negate it.
const SYMMETRIC: [(&[Keyword], bool); 2] = [
    (&[Keyword::BETWEEN, Keyword::SYMMETRIC], false),
    (&[Keyword::NOT, Keyword::BETWEEN, Keyword::SYMMETRIC], true),
];

/// The fields that can follow the text of an interval, as in `INTERVAL '1 2' DAY TO HOUR`.
const INTERVAL_FIELDS: [Keyword; 6] = [
    Keyword::YEAR,
    Keyword::MONTH,
    Keyword::DAY,
    Keyword::HOUR,
    Keyword::MINUTE,
    Keyword::SECOND,
];

/// PostgreSQL's dialect, with a budget for parsing one text.
#[derive(Debug)]
pub(super) struct BoundedDialect {
    postgres: PostgreSqlDialect,
    steps_left: Cell<usize>,
}

impl BoundedDialect {
    pub(super) fn new() -> BoundedDialect {
        BoundedDialect {
            postgres: PostgreSqlDialect {},
            steps_left: Cell::new(STEPS_MIN),
        }
    }

    /// Sets the budget for a text with this number of tokens.
    pub(super) fn allow(&self, tokens: usize) {
        self.steps_left.set(STEPS_MIN + STEPS_PER_TOKEN * tokens);
    }

    /// Reduces the budget by the steps of work other than parsing, such as copying an expression.
    pub(super) fn charge(&self, steps: usize) {
        let left = self.steps_left.get().saturating_sub(steps);
        self.steps_left.set(left);
    }

    /// Returns true if the budget is used up.
    pub(super) fn is_exhausted(&self) -> bool {
        self.steps_left.get() == 0
    }
}

impl BoundedDialect {
    /// Parses a sign and its operand. Only `::` binds more tightly than a sign: `-2 ^ 2` is 4.
    fn signed(&self, parser: &mut Parser<'_>) -> Option<Result<Expr, ParserError>> {
        let op = match parser.peek_token_ref().token {
            Token::Minus => UnaryOperator::Minus,
            Token::Plus => UnaryOperator::Plus,
            _ => return None,
        };
        parser.advance_token();
        let operand = parser.parse_subexpr(self.prec_value(Precedence::AtTz));
        Some(operand.map(|operand| Expr::UnaryOp {
            op,
            expr: Box::new(operand),
        }))
    }

    /// Parses an interval with a precision, as in `INTERVAL(3) '1.5 s'`, as a cast. sqlparser would
    /// ignore the precision. Also parses intervals without fields, because sqlparser would take the
    /// alias in `INTERVAL '5' days` for a field.
    fn interval(parser: &mut Parser<'_>) -> Option<Result<Expr, ParserError>> {
        if !parser.peek_keyword(Keyword::INTERVAL) {
            return None;
        }
        let [_, open, after, _, text] = parser.peek_tokens_ref();
        if matches!(open.token, Token::SingleQuotedString(_)) {
            let has_fields = match &after.token {
                Token::Word(word) => INTERVAL_FIELDS.contains(&word.keyword),
                _ => false,
            };
            if has_fields {
                return None;
            }
            parser.advance_token();
            return Some(parser.parse_value().map(|value| {
                Expr::Interval(Interval {
                    value: Box::new(Expr::Value(value)),
                    leading_field: None,
                    leading_precision: None,
                    last_field: None,
                    fractional_seconds_precision: None,
                })
            }));
        }
        if open.token != Token::LParen || !matches!(text.token, Token::SingleQuotedString(_)) {
            return None;
        }
        let literal = parser.parse_data_type().and_then(|data_type| {
            Ok(Expr::Cast {
                kind: CastKind::DoubleColon,
                expr: Box::new(Expr::Value(parser.parse_value()?)),
                data_type,
                format: None,
            })
        });
        Some(literal)
    }

    /// Parses a column or table whose name sqlparser would take for the start of an expression, as
    /// in `interval + 1`. PostgreSQL does not reserve these words.
    fn unreserved_name(parser: &mut Parser<'_>) -> Option<Result<Expr, ParserError>> {
        const WORDS: [Keyword; 3] = [Keyword::EXISTS, Keyword::INTERVAL, Keyword::TRIM];
        let [first, next] = parser.peek_tokens_ref();
        let name = match &first.token {
            Token::Word(word) if WORDS.contains(&word.keyword) => word.to_ident(first.span),
            _ => return None,
        };
        let is_continued = matches!(
            next.token,
            Token::LParen
                | Token::SingleQuotedString(_)
                | Token::EscapedStringLiteral(_)
                | Token::UnicodeStringLiteral(_)
                | Token::DollarQuotedString(_)
                | Token::Number(..)
                | Token::Placeholder(_)
        );
        if is_continued {
            return None;
        }
        parser.advance_token();
        Some(Ok(Expr::Identifier(name)))
    }

    /// Parses `current_schema` and `current_role`. sqlparser would take them for columns, unless
    /// there are parentheses after them.
    fn session_value(parser: &mut Parser<'_>) -> Option<Result<Expr, ParserError>> {
        const NAMES: [Keyword; 2] = [Keyword::CURRENT_SCHEMA, Keyword::CURRENT_ROLE];
        let next = parser.peek_token_ref();
        let name = match &next.token {
            Token::Word(word) if word.quote_style.is_none() && NAMES.contains(&word.keyword) => {
                word.to_ident(next.span)
            }
            _ => return None,
        };
        if parser.peek_nth_token_ref(1).token == Token::LParen {
            return None;
        }
        parser.advance_token();
        Some(Ok(Expr::Function(Function {
            name: ObjectName::from(vec![name]),
            uses_odbc_syntax: false,
            parameters: FunctionArguments::None,
            args: FunctionArguments::None,
            filter: None,
            null_treatment: None,
            over: None,
            within_group: Vec::new(),
        })))
    }

    /// Parses VALUES as a subquery, as in `x = ANY (VALUES (1), (2))`.
    fn values(parser: &mut Parser<'_>) -> Option<Result<Expr, ParserError>> {
        let is_list = parser.peek_keyword(Keyword::VALUES)
            && matches!(parser.peek_nth_token(1).token, Token::LParen);
        is_list.then(|| parser.parse_query().map(Expr::Subquery))
    }

    /// Parses a subquery whose first operand is in parentheses, as in `((SELECT 1) UNION …)` or
    /// `((SELECT …) LIMIT 1)`, after the outer parenthesis. sqlparser would take the operand for
    /// the whole subquery.
    fn parenthesized_query(&self, parser: &mut Parser<'_>) -> Option<Result<Expr, ParserError>> {
        if parser.peek_token_ref().token != Token::LParen {
            return None;
        }
        let before = (0..parser.index())
            .rev()
            .map(|at| &parser.token_at(at).token);
        let mut before = before.filter(is_code);
        before.next().filter(|token| **token == Token::LParen)?;
        let next = self.after_subquery(parser, 0)?;
        // In `array_agg((SELECT …) ORDER BY a)`, the ORDER BY belongs to the call.
        let is_call = before.next().is_some_and(|name| match name {
            word if is_one_of(
                word,
                &[Keyword::BETWEEN, Keyword::BY, Keyword::ILIKE, Keyword::LIKE],
            ) =>
            {
                false
            }
            Token::Word(word) => !RESERVED.contains(&word.value.to_ascii_lowercase().as_str()),
            _ => false,
        });
        let is_operand =
            is_one_of(next, &AFTER_OPERAND) && !(is_call && is_one_of(next, &[Keyword::ORDER]));
        is_operand.then(|| parser.parse_query().map(Expr::Subquery))
    }

    /// Parses IN with a list that begins with a subquery, as in `a IN ((SELECT 1), 2)`. sqlparser
    /// would take the subquery for the whole list.
    fn in_list(&self, parser: &mut Parser<'_>, expr: &Expr) -> Option<Result<Expr, ParserError>> {
        let negated = parser.peek_keyword(Keyword::NOT);
        let at = usize::from(negated);
        if !is_one_of(&parser.peek_nth_token_ref(at).token, &[Keyword::IN])
            || parser.peek_nth_token_ref(at + 1).token != Token::LParen
        {
            return None;
        }
        let next = self.after_subquery(parser, at + 2)?;
        if *next == Token::RParen || is_one_of(next, &AFTER_OPERAND) {
            return None;
        }
        // Copying the expression takes as long as parsing it.
        self.charge(size(expr));
        (0..at + 2).for_each(|_| parser.advance_token());
        let list = parser.parse_comma_separated(Parser::parse_expr);
        Some(list.and_then(|list| {
            parser.expect_token(&Token::RParen)?;
            let expr = Box::new(expr.clone());
            Ok(Expr::InList {
                expr,
                list,
                negated,
            })
        }))
    }

    /// Parses ANY and ALL after the operators of JSON and arrays, as in `doc @> ANY (…)`. sqlparser
    /// accepts them only after comparisons and patterns.
    fn quantified(
        &self,
        parser: &mut Parser<'_>,
        expr: &Expr,
    ) -> Option<Result<Expr, ParserError>> {
        let compare_op = match parser.peek_token_ref().token {
            Token::AtArrow => BinaryOperator::AtArrow,
            Token::ArrowAt => BinaryOperator::ArrowAt,
            Token::Overlap => BinaryOperator::PGOverlap,
            _ => return None,
        };
        let [_, word, open] = parser.peek_tokens_ref();
        let is_all = is_one_of(&word.token, &[Keyword::ALL]);
        let is_any = is_one_of(&word.token, &[Keyword::ANY, Keyword::SOME]);
        if !(is_all || is_any) || open.token != Token::LParen {
            return None;
        }
        // Copying the expression takes as long as parsing it.
        self.charge(size(expr));
        (0..2).for_each(|_| parser.advance_token());
        Some(parser.parse_prefix().map(|right| {
            let (left, right) = (Box::new(expr.clone()), Box::new(right));
            match is_all {
                true => Expr::AllOp {
                    left,
                    compare_op,
                    right,
                },
                false => Expr::AnyOp {
                    left,
                    compare_op,
                    right,
                    is_some: false,
                },
            }
        }))
    }

    /// If a subquery in parentheses follows after `skipped` tokens, returns the token after it.
    fn after_subquery<'p>(&self, parser: &'p Parser<'_>, skipped: usize) -> Option<&'p Token> {
        let rest = (parser.index()..).map(|at| &parser.token_at(at).token);
        let rest = rest
            .filter(is_code)
            .take_while(|token| **token != Token::EOF);
        let mut rest = rest.skip(skipped).peekable();
        rest.next_if_eq(&&Token::LParen)?;
        let (mut depth, mut within) = (1, 0);
        while rest.next_if_eq(&&Token::LParen).is_some() {
            depth += 1;
        }
        rest.next_if(|first| is_one_of(first, &[Keyword::SELECT, Keyword::VALUES, Keyword::WITH]))?;
        while depth > 0 {
            within += 1;
            depth += match rest.next()? {
                Token::LParen => 1,
                Token::RParen => -1,
                _ => 0,
            };
        }
        self.charge(within / STEPS_PER_TOKEN);
        rest.next()
    }

    /// Parses VARIADIC, which stands before the last argument of a call.
    fn variadic(parser: &mut Parser<'_>) -> Option<Result<Expr, ParserError>> {
        if !parser.parse_keyword(Keyword::VARIADIC) {
            return None;
        }
        Some(parser.parse_expr().map(|value| Expr::Prefixed {
            prefix: Ident::new("VARIADIC"),
            value: Box::new(value),
        }))
    }

    /// Parses COLLATE after an expression. sqlparser itself supports COLLATE after a column, but
    /// not after a cast, a field or another operator.
    fn collated(&self, parser: &mut Parser<'_>, expr: &Expr) -> Option<Result<Expr, ParserError>> {
        if !parser.parse_keyword(Keyword::COLLATE) {
            return None;
        }
        // Copying the expression takes as long as parsing it.
        self.charge(size(expr));
        if self.is_exhausted() {
            return Some(Err(ParserError::RecursionLimitExceeded));
        }
        let collation = parser.parse_object_name(false);
        Some(collation.map(|collation| Expr::Collate {
            expr: Box::new(expr.clone()),
            collation,
        }))
    }

    /// Parses BETWEEN SYMMETRIC, whose bounds can have any order. As in PostgreSQL, `a BETWEEN
    /// SYMMETRIC b AND c` stands for `(a BETWEEN b AND c OR a BETWEEN c AND b)`.
    fn symmetric(&self, parser: &mut Parser<'_>, expr: &Expr) -> Option<Result<Expr, ParserError>> {
        let mut forms = SYMMETRIC.into_iter();
        let (_, negated) = forms.find(|(words, _)| parser.parse_keywords(words))?;
        let between = match parser.parse_between(expr.clone(), negated) {
            Ok(between) => between,
            Err(error) => return Some(Err(error)),
        };
        // The copies must not be much longer than the statement, although nested ones double.
        self.charge(text_length(&between));
        if self.is_exhausted() {
            return Some(Err(ParserError::RecursionLimitExceeded));
        }
        let mut reversed = between.clone();
        if let Expr::Between { low, high, .. } = &mut reversed {
            std::mem::swap(low, high);
        }
        let op = match negated {
            true => BinaryOperator::And,
            false => BinaryOperator::Or,
        };
        Some(Ok(Expr::Nested(Box::new(Expr::BinaryOp {
            left: Box::new(between),
            op,
            right: Box::new(reversed),
        }))))
    }
}

/// The words that can continue a query after an operand in parentheses.
const AFTER_OPERAND: [Keyword; 7] = [
    Keyword::UNION,
    Keyword::INTERSECT,
    Keyword::EXCEPT,
    Keyword::ORDER,
    Keyword::LIMIT,
    Keyword::OFFSET,
    Keyword::FETCH,
];

fn is_one_of(token: &Token, words: &[Keyword]) -> bool {
    matches!(token, Token::Word(word) if words.contains(&word.keyword))
}

fn is_code(token: &&Token) -> bool {
    !matches!(token, Token::Whitespace(_))
}

/// Returns the number of expressions in a syntax tree.
pub(super) fn size(tree: &impl Visit) -> usize {
    let mut size = 0;
    let _: ControlFlow<()> = visit_expressions(tree, |_| {
        size += 1;
        ControlFlow::Continue(())
    });
    size
}

/// Behaves like PostgreSQL's dialect wherever expressions and queries need it.
impl Dialect for BoundedDialect {
    fn dialect(&self) -> TypeId {
        self.postgres.dialect()
    }

    /// sqlparser calls this before it parses an operand.
    fn parse_prefix(&self, parser: &mut Parser<'_>) -> Option<Result<Expr, ParserError>> {
        match self.steps_left.get().checked_sub(1) {
            Some(left) if left > 0 => {
                self.steps_left.set(left);
                self.signed(parser)
                    .or_else(|| BoundedDialect::unreserved_name(parser))
                    .or_else(|| BoundedDialect::interval(parser))
                    .or_else(|| BoundedDialect::session_value(parser))
                    .or_else(|| BoundedDialect::variadic(parser))
                    .or_else(|| BoundedDialect::values(parser))
                    .or_else(|| self.parenthesized_query(parser))
            }
            _ => {
                self.steps_left.set(0);
                // sqlparser gives up only after this error. After any other error, it would try to
                // parse the text in another way.
                Some(Err(ParserError::RecursionLimitExceeded))
            }
        }
    }

    /// sqlparser calls this before it parses an operator after an operand.
    fn parse_infix(
        &self,
        parser: &mut Parser<'_>,
        expr: &Expr,
        _precedence: u8,
    ) -> Option<Result<Expr, ParserError>> {
        self.collated(parser, expr)
            .or_else(|| self.symmetric(parser, expr))
            .or_else(|| self.in_list(parser, expr))
            .or_else(|| self.quantified(parser, expr))
    }

    fn identifier_quote_style(&self, identifier: &str) -> Option<char> {
        self.postgres.identifier_quote_style(identifier)
    }

    fn is_delimited_identifier_start(&self, ch: char) -> bool {
        self.postgres.is_delimited_identifier_start(ch)
    }

    fn is_identifier_start(&self, ch: char) -> bool {
        self.postgres.is_identifier_start(ch)
    }

    fn is_identifier_part(&self, ch: char) -> bool {
        self.postgres.is_identifier_part(ch)
    }

    /// In `a>-1`, the minus is a sign. PostgreSQL's rule is that an operator can only end with `+`
    /// or `-` if it also contains certain other characters. No operator of ours is of this kind,
    /// except `#-`, which sqlparser recognizes without this method.
    fn is_custom_operator_part(&self, ch: char) -> bool {
        !matches!(ch, '+' | '-') && self.postgres.is_custom_operator_part(ch)
    }

    fn is_reserved_for_identifier(&self, keyword: Keyword) -> bool {
        self.postgres.is_reserved_for_identifier(keyword)
    }

    fn is_column_alias(&self, keyword: &Keyword, _parser: &mut Parser<'_>) -> bool {
        // ON can follow a query without FROM, as in `INSERT … SELECT 1 ON CONFLICT DO NOTHING`.
        let is_clause = *keyword == Keyword::ON || STATEMENTS.contains(keyword);
        COLUMN_ALIASES.contains(keyword)
            || !(is_clause || RESERVED_FOR_COLUMN_ALIAS.contains(keyword))
    }

    fn is_table_alias(&self, keyword: &Keyword, _parser: &mut Parser<'_>) -> bool {
        TABLE_ALIASES.contains(keyword)
            || !(STATEMENTS.contains(keyword) || RESERVED_FOR_TABLE_ALIAS.contains(keyword))
    }

    fn get_next_precedence(&self, parser: &Parser<'_>) -> Option<Result<u8, ParserError>> {
        self.postgres.get_next_precedence(parser)
    }

    fn prec_value(&self, precedence: Precedence) -> u8 {
        self.postgres.prec_value(precedence)
    }

    fn supports_string_escape_constant(&self) -> bool {
        true
    }

    fn supports_numeric_literal_underscores(&self) -> bool {
        true
    }

    fn supports_nested_comments(&self) -> bool {
        true
    }

    fn supports_filter_during_aggregation(&self) -> bool {
        true
    }

    fn supports_group_by_expr(&self) -> bool {
        true
    }

    fn allow_extract_custom(&self) -> bool {
        true
    }

    fn allow_extract_single_quotes(&self) -> bool {
        true
    }

    fn supports_bitwise_shift_operators(&self) -> bool {
        true
    }

    fn supports_array_typedef_with_brackets(&self) -> bool {
        true
    }

    fn supports_notnull_operator(&self) -> bool {
        true
    }

    fn supports_interval_options(&self) -> bool {
        true
    }

    /// `days := 3` is the older form of `days => 3`.
    fn supports_named_fn_args_with_assignment_operator(&self) -> bool {
        true
    }

    /// In `a JOIN b JOIN c ON … ON …`, the last condition belongs to the first join.
    fn supports_left_associative_joins_without_parens(&self) -> bool {
        false
    }

    fn supports_comma_separated_trim(&self) -> bool {
        true
    }
}
