//! Parses PREPARE and EXECUTE, with which PostgreSQL clients prepare statements in SQL. Drivers use
//! messages of the protocol instead.

use sqlparser::ast::{Expr, UnaryOperator, Value};
use sqlparser::tokenizer::{Token, Tokenizer};
use types::value::DataType;
use types::{Result, SqlState};

use super::column_types::{ColumnType, column_type};
use super::declared_types::{DeclaredType, with_declared_types};
use super::dialect::BoundedDialect;
use super::split::Offsets;
use super::tokens::Tokens;
use crate::statement::Statement;

/// Types that a parameter can be declared with, although there is no cast to them.
const PSEUDO_TYPES: [&str; 2] = ["record", "unknown"];

/// A PREPARE statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PrepareStatement {
    /// The name of the prepared statement.
    pub name: String,
    /// The declared types of its first parameters. `None` for a type that follows from the
    /// statement.
    pub params: Vec<Option<DataType>>,
    /// A query that fails to plan if a declared type does not exist. `None` if all are built in.
    pub types_query: Option<String>,
    /// The text of the prepared statement.
    pub text: String,
}

/// An EXECUTE statement, except for EXECUTE AS USER.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExecuteStatement {
    /// The text before EXECUTE in CREATE TABLE … AS EXECUTE. Empty for other statements.
    pub before: String,
    /// The text after the values of the parameters, such as WITH NO DATA.
    pub after: String,
    /// The name of the prepared statement.
    pub name: String,
    /// The values of the statement's parameters.
    pub arguments: Arguments,
}

/// The values of parameters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Arguments {
    /// Literals as texts. NULL is `None`.
    Literals(Vec<Option<String>>),
    /// A query whose only row contains the values as texts.
    Query(String),
}

/// Returns the string literals of a statement. An invalid statement has none.
pub fn string_literals(text: &str) -> impl Iterator<Item = String> {
    let tokens = Tokenizer::new(&BoundedDialect::new(), text).tokenize();
    let tokens = tokens.unwrap_or_default().into_iter();
    tokens.filter_map(|token| match token {
        Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text) => Some(text),
        Token::DollarQuotedString(text) => Some(text.value),
        _ => None,
    })
}

/// Parses a PREPARE statement.
///
/// # Errors
/// `INVALID_SQL`, also for a statement that cannot be prepared.
pub fn prepare(text: &str) -> Result<PrepareStatement> {
    let dialect = BoundedDialect::new();
    let mut tokens = Tokens::new(text, &dialect)?;
    tokens.expect_words(&["PREPARE"])?;
    let name = tokens.name("a name")?;
    let mut named_types = Vec::new();
    let declared = match tokens.at(&Token::LParen) {
        true => tokens.parenthesized(|tokens| {
            let start = tokens.location();
            let ColumnType {
                data_type,
                type_name,
                is_jsonb,
                ..
            } = column_type(tokens)?;
            if type_name.is_some_and(|of| !PSEUDO_TYPES.contains(&of.name.as_str())) {
                named_types.push((start, tokens.location()));
            }
            Ok((data_type != DataType::Enum).then_some(DeclaredType {
                data_type,
                is_jsonb,
            }))
        })?,
        false => Vec::new(),
    };
    let before = tokens.expect_words(&["AS"]);
    before.map_err(|error| super::explained(&tokens, 0, error))?;
    let start = tokens.location();
    let prepared = super::statement(&mut tokens)?;
    let is_allowed = matches!(
        prepared,
        Statement::Select(_)
            | Statement::LeaderSelect(_)
            | Statement::Insert(_)
            | Statement::Update(_)
            | Statement::Delete(_)
            | Statement::Merge(_)
            | Statement::With(_)
    );
    if !is_allowed {
        let message = format!("not supported: PREPARE of {}", prepared.kind());
        return Err(SqlState::Unsupported.invalid(message));
    }
    let mut offsets = Offsets::new(text);
    let casts = named_types.into_iter().map(|(start, end)| {
        let (start, end) = (offsets.of(start), offsets.of(end));
        // The line break ends a `--` comment that may follow the type.
        format!("NULL::{}\nIS NULL", &text[start..end])
    });
    let casts: Vec<String> = casts.collect();
    let text = with_declared_types(tokens.text_from(start), &declared).into_owned();
    end(&mut tokens)?;
    let types_query = (!casts.is_empty()).then(|| format!("VALUES ({})", casts.join("), (")));
    Ok(PrepareStatement {
        name,
        params: declared
            .iter()
            .map(|of| Some(of.as_ref()?.data_type))
            .collect(),
        types_query,
        text,
    })
}

/// Returns true for CREATE TABLE … AS EXECUTE.
pub fn creates_by_execute(text: &str) -> bool {
    let dialect = BoundedDialect::new();
    let tokens = Tokens::new(text, &dialect);
    tokens.is_ok_and(|mut tokens| tokens.skip_past("AS") && tokens.peek_words(&["EXECUTE"]))
}

/// Parses an EXECUTE statement, or CREATE TABLE … AS EXECUTE.
///
/// # Errors
/// `INVALID_SQL`.
pub fn execute(text: &str) -> Result<ExecuteStatement> {
    let dialect = BoundedDialect::new();
    let mut tokens = Tokens::new(text, &dialect)?;
    let start = tokens.location();
    let is_create = tokens.peek_words(&["CREATE"]) && tokens.skip_past("AS");
    let before = tokens.text_from(start).to_owned();
    tokens.expect_words(&["EXECUTE"])?;
    let name = tokens.name("a prepared statement")?;
    let arguments = match tokens.at(&Token::LParen) {
        true => tokens.parenthesized(|tokens| {
            let start = tokens.location();
            let expr = tokens.expr()?;
            Ok((literal(&expr), start, tokens.location()))
        })?,
        false => Vec::new(),
    };
    let after = match is_create {
        true => tokens.take_rest(),
        false => "",
    };
    end(&mut tokens)?;
    let literals: Option<Vec<_>> = arguments.iter().map(|(value, ..)| value.clone()).collect();
    let arguments = literals.map_or_else(
        || {
            let mut offsets = Offsets::new(text);
            let texts = arguments.iter().map(|(_, start, end)| {
                let (start, end) = (offsets.of(*start), offsets.of(*end));
                format!("({})::text", text[start..end].trim())
            });
            let texts: Vec<String> = texts.collect();
            Arguments::Query(format!("SELECT {}", texts.join(", ")))
        },
        Arguments::Literals,
    );
    Ok(ExecuteStatement {
        before,
        after: after.to_owned(),
        name,
        arguments,
    })
}

fn end(tokens: &mut Tokens<'_>) -> Result<()> {
    while tokens.take_semicolon() {}
    match tokens.at_end() {
        true => Ok(()),
        false => Err(tokens.expected("the end of the statement")),
    }
}

/// Returns the value of a literal as text, which is `Some(None)` for NULL. Returns `None` if the
/// expression is not a literal.
fn literal(expr: &Expr) -> Option<Option<String>> {
    match expr {
        Expr::Value(value) => match &value.value {
            Value::Null => Some(None),
            Value::Boolean(value) => Some(Some(value.to_string())),
            Value::Number(text, _) | Value::SingleQuotedString(text) => Some(Some(text.clone())),
            _ => None,
        },
        Expr::UnaryOp {
            op: UnaryOperator::Minus,
            expr,
        } => match &**expr {
            Expr::Value(value) => match &value.value {
                Value::Number(digits, _) => Some(Some(format!("-{digits}"))),
                _ => None,
            },
            _ => None,
        },
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use types::limits::SQL_MAX_BYTES;

    use super::*;

    #[test]
    fn the_prepared_statement_keeps_its_text() {
        let text = "PREPARE q (int, mood) AS SELECT a FROM t WHERE a = $1 -- all\n AND b = $2;";
        let prepared = prepare(text).expect(text);
        assert_eq!(prepared.name, "q");
        assert_eq!(prepared.params, [Some(DataType::Int), None]);
        let inner = "SELECT a FROM t WHERE a = $1 -- all\n AND b = $2";
        assert_eq!(prepared.text, inner);
        for (text, part) in [
            ("PREPARE q AS DROP TABLE t", "PREPARE of DROP TABLE"),
            ("PREPARE q SELECT 1", "expected AS"),
            (
                "PREPARE q AS SELECT 1; SELECT 2",
                "the end of the statement",
            ),
        ] {
            let error = prepare(text).expect_err(text);
            assert!(error.message.contains(part), "{text}: {error}");
        }
    }

    #[test]
    fn arguments_are_literals_or_a_query() {
        let text = |text: &str| Some(text.to_owned());
        for (statement, expected) in [
            ("EXECUTE q", Arguments::Literals(vec![])),
            (
                "execute q (1, 'it''s', NULL, -2.5, true)",
                Arguments::Literals(vec![
                    text("1"),
                    text("it's"),
                    None,
                    text("-2.5"),
                    text("true"),
                ]),
            ),
            (
                "EXECUTE q (1, now() - interval '1 day')",
                Arguments::Query("SELECT (1)::text, (now() - interval '1 day')::text".to_owned()),
            ),
        ] {
            let execute = execute(statement).expect(statement);
            assert_eq!(execute.arguments, expected, "{statement}");
        }
    }

    #[test]
    fn a_table_can_have_the_result_of_a_prepared_statement() {
        let text = "CREATE TABLE t (a) AS EXECUTE q(1) WITH NO DATA;";
        assert!(creates_by_execute(text));
        let execute = execute(text).expect(text);
        assert_eq!(execute.before, "CREATE TABLE t (a) AS");
        assert_eq!((&*execute.name, &*execute.after), ("q", "WITH NO DATA"));
        for text in [
            "CREATE TABLE t AS SELECT 1 AS execute",
            "CREATE TABLE execute (a INT GENERATED ALWAYS AS (1) STORED)",
        ] {
            assert!(!creates_by_execute(text), "{text}");
        }
    }

    #[test]
    fn the_time_for_arguments_is_linear() {
        const COUNT: usize = 100_000;
        let statement = format!("EXECUTE q ({})", vec!["1 + 1"; COUNT].join(", "));
        let execute = execute(&statement).expect("is valid");
        let Arguments::Query(query) = execute.arguments else {
            panic!("a sum is not a literal");
        };
        assert_eq!(query.matches("(1 + 1)::text").count(), COUNT);
        let long = format!("EXECUTE q ('{}')", "x".repeat(SQL_MAX_BYTES));
        assert!(super::execute(&long).is_err(), "the text is too long");
    }
}
