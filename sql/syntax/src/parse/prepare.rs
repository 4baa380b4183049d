//! Parses PREPARE and EXECUTE, with which PostgreSQL clients prepare statements in SQL. Drivers use
//! messages of the protocol instead.

use sqlparser::ast::{Expr, UnaryOperator, Value};
use sqlparser::tokenizer::{Token, Tokenizer};
use types::limits::PARAM_TYPE_MAX_BYTES;
use types::value::DataType;
use types::{Result, SqlState};

use super::column_types::{column_type, quoted_built_in};
use super::dialect::BoundedDialect;
use super::split::Offsets;
use super::tokens::{Tokens, string_of};
use crate::names::{is_built_in_type, quoted};
use crate::param::DeclaredType;
use crate::statement::{Arguments, ExecuteStatement, PrepareStatement, Statement};

/// Types that a parameter can be declared with, although there is no cast to them.
const PSEUDO_TYPES: [&str; 2] = ["record", "unknown"];

/// Returns the string literals of a statement. An invalid statement has none.
pub fn string_literals(text: &str) -> impl Iterator<Item = String> {
    let tokens = Tokenizer::new(&BoundedDialect::new(), text).tokenize();
    let tokens = tokens.unwrap_or_default().into_iter();
    tokens.filter_map(|token| string_of(&token).map(str::to_owned))
}

/// Parses the part of PREPARE after its first word.
///
/// # Errors
/// `INVALID_SQL`, also for a statement that cannot be prepared.
pub(super) fn prepare(
    tokens: &mut Tokens<'_>,
    parse_statement: fn(&mut Tokens<'_>) -> Result<Statement>,
) -> Result<PrepareStatement> {
    let name = tokens.name("a name")?;
    let (mut named_types, mut user_types, mut position) = (Vec::new(), Vec::new(), 0);
    let declared = match tokens.at(&Token::LParen) {
        true => tokens.parenthesized(|tokens| {
            let start = tokens.location();
            let mut declared = column_type(tokens)?;
            let name = declared.type_name.take();
            if let Some(of) = name.filter(|of| !PSEUDO_TYPES.contains(&of.name.as_str())) {
                let brackets = match declared.data_type {
                    DataType::Array(_) => "[]",
                    _ => "",
                };
                let name = match &of.namespace {
                    Some(namespace) => format!("{}.{}", quoted(namespace), quoted(&of.name)),
                    None => quoted(&of.name),
                };
                if !is_built_in_type(&of.name) && name.len() <= PARAM_TYPE_MAX_BYTES {
                    user_types.push((position, format!("{name}{brackets}").into()));
                }
                let built_in = quoted_built_in(&of.name, declared.data_type);
                match built_in.filter(|_| of.namespace.is_none()) {
                    Some(built_in) => declared = built_in,
                    None => named_types.push((start, tokens.location())),
                }
            }
            position += 1;
            let (data_type, is_jsonb) = (declared.data_type, declared.is_jsonb);
            Ok((data_type != DataType::Enum).then_some(DeclaredType {
                data_type,
                is_jsonb,
            }))
        })?,
        false => Vec::new(),
    };
    tokens.expect_words(&["AS"])?;
    // These contain statements themselves, so nothing would limit their depth.
    if let Some(word) = ["DO", "PREPARE"]
        .iter()
        .find(|word| tokens.peek_words(&[word]))
    {
        return Err(tokens.unsupported(&format!("not supported: PREPARE of {word}")));
    }
    let start = tokens.location();
    let prepared = parse_statement(tokens)?;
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
    let text = tokens.text();
    let mut offsets = Offsets::new(text);
    let casts = named_types.into_iter().map(|(start, end)| {
        let (start, end) = (offsets.of(start), offsets.of(end));
        // The line break ends a `--` comment that may follow the type.
        format!("NULL::{}\nIS NULL", &text[start..end])
    });
    let casts: Vec<String> = casts.collect();
    let types_query = (!casts.is_empty()).then(|| format!("VALUES ({})", casts.join("), (")));
    Ok(PrepareStatement {
        name,
        params: declared,
        user_types,
        types_query,
        text: tokens.text_from(start).to_owned(),
    })
}

/// Parses EXECUTE as the query of CREATE TABLE … AS.
pub(super) fn execute_into_table(tokens: &mut Tokens<'_>) -> Result<ExecuteStatement> {
    let before = tokens.text_of_statement().to_owned();
    tokens.expect_words(&["EXECUTE"])?;
    let execute = execute(tokens)?;
    Ok(ExecuteStatement {
        before,
        after: tokens.take_rest().to_owned(),
        ..execute
    })
}

/// Parses the part of EXECUTE after its first word.
pub(super) fn execute(tokens: &mut Tokens<'_>) -> Result<ExecuteStatement> {
    let name = tokens.name("a prepared statement")?;
    let arguments = match tokens.at(&Token::LParen) {
        true => tokens.parenthesized(|tokens| {
            let start = tokens.location();
            let expr = tokens.expr()?;
            Ok((literal(&expr), start, tokens.location()))
        })?,
        false => Vec::new(),
    };
    let text = tokens.text();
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
        before: String::new(),
        after: String::new(),
        name,
        arguments,
    })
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
    use crate::parse::session::parsed;
    use crate::statement::SessionStatement;

    fn execute(text: &str) -> Result<ExecuteStatement> {
        parsed(text).map(|statement| match statement {
            SessionStatement::Execute(execute) => execute,
            other => panic!("{other:?}"),
        })
    }

    #[test]
    fn the_prepared_statement_keeps_its_text() {
        let text = "PREPARE q (int, mood) AS SELECT a FROM t WHERE a = $1 -- all\n AND b = $2;";
        let Ok(SessionStatement::Prepare(prepared)) = parsed(text) else {
            panic!("{text}");
        };
        assert_eq!(prepared.name, "q");
        let types: Vec<_> = prepared
            .params
            .iter()
            .map(|of| Some((*of)?.data_type))
            .collect();
        assert_eq!(types, [Some(DataType::Int), None]);
        let inner = "SELECT a FROM t WHERE a = $1 -- all\n AND b = $2";
        assert_eq!(prepared.text, inner);
        for (text, part) in [
            ("PREPARE q AS DROP TABLE t", "PREPARE of DROP TABLE"),
            ("PREPARE q SELECT 1", "expected AS"),
            ("PREPARE q AS PREPARE r AS SELECT 1", "PREPARE of PREPARE"),
        ] {
            let error = parsed(text).expect_err(text);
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
        let execute = execute(text).expect(text);
        assert_eq!(execute.before, "CREATE TABLE t (a) AS");
        assert_eq!((&*execute.name, &*execute.after), ("q", "WITH NO DATA"));
        for text in [
            "CREATE TABLE t AS SELECT 1 AS execute",
            "CREATE TABLE execute (a INT GENERATED ALWAYS AS (1) STORED)",
        ] {
            let statements = crate::parse::parse(text).expect(text);
            assert_eq!(statements[0].kind(), "CREATE TABLE");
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
        assert!(parsed(&long).is_err(), "the text is too long");
    }
}
