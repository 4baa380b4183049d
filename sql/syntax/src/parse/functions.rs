//! Parses CREATE, ALTER and DROP FUNCTION, each after the word FUNCTION. Only triggers have
//! functions.

use std::ops::ControlFlow;

use sqlparser::ast::{ArrayElemTypeDef, DataType, Expr, TypedString};
use sqlparser::tokenizer::{Location, Token};
use types::limits::FUNCTION_MAX_BYTES;
use types::{Error, Result};

use super::blocks;
use super::clauses::{cascade, drop_each, if_exists};
use super::column_sequences::{called_sequence, calls, is_named};
use super::no_effect::owner;
use super::tokens::{Tokens, invalid, unsupported};
use crate::names::{QualifiedName, is_built_in_type};
use crate::statement::{CreateFunction, DropFunction, OwnedKind, Statement};
use crate::visitors::visit_expressions_mut;

/// Options that change nothing for the function of a trigger.
const WITHOUT_EFFECT: [&[&str]; 10] = [
    &["CALLED", "ON", "NULL", "INPUT"],
    &["IMMUTABLE"],
    &["NOT", "LEAKPROOF"],
    &["PARALLEL", "RESTRICTED"],
    &["PARALLEL", "SAFE"],
    &["PARALLEL", "UNSAFE"],
    &["SECURITY", "INVOKER"],
    &["STABLE"],
    &["STRICT"],
    &["VOLATILE"],
];

pub(super) fn create(tokens: &mut Tokens<'_>, or_replace: bool) -> Result<Statement> {
    let at = tokens.location();
    let (name, arguments) = signature(tokens)?;
    let has_result = arguments.is_empty() && tokens.take_words(&["RETURNS"]);
    if !has_result || tokens.take_built_in(&["trigger"]).is_none() {
        return Err(other_function(at));
    }
    let (mut body, mut language, mut is_definer) = (None, None, false);
    let mut path = Vec::new();
    while !tokens.at_statement_end() {
        if body.is_none() && tokens.take_words(&["AS"]) {
            let at = tokens.location();
            body = Some((tokens.string("a block of PL/pgSQL")?, at));
        } else if language.is_none() && tokens.take_words(&["LANGUAGE"]) {
            language = Some(tokens.name_or_string("a language")?);
        } else if tokens.take_words(&["SECURITY", "DEFINER"]) {
            is_definer = true;
        } else if tokens.take_words(&["SET", "SEARCH_PATH"]) {
            if !tokens.take(&Token::Eq) {
                tokens.expect_words(&["TO"])?;
            }
            path = tokens.list(|tokens| tokens.name_or_string_any("a namespace"))?;
        } else if !ignored_option(tokens)? {
            return Err(tokens.expected("AS, LANGUAGE or the end of the statement"));
        }
    }
    let (body, start) = body.ok_or_else(|| tokens.error("no function body specified"))?;
    let language = language.ok_or_else(|| tokens.error("no language specified"))?;
    if language != "plpgsql" {
        let message = format!("not supported: triggers in language \"{language}\"; use plpgsql");
        return Err(unsupported(&message, at));
    }
    if body.len() > FUNCTION_MAX_BYTES {
        let message = format!("the body of a function can have at most {FUNCTION_MAX_BYTES} bytes");
        return Err(invalid(&message, start));
    }
    let block = blocks::in_literal(tokens, (&body, start), None)?;
    let mut expressions = block.expressions().into_iter();
    if is_definer && expressions.any(|expr| calls(expr, &["current_user", "current_role", "user"]))
    {
        let message = "not supported: current_user in a function with SECURITY DEFINER; remove the \
                       option to get the user who writes the row";
        return Err(unsupported(message, at));
    }
    let is_own = |name: &String| !["", "pg_catalog", "pg_temp"].contains(&name.as_str());
    let has_names = || block.expressions().into_iter().any(needs_path);
    Ok(Statement::CreateFunction(Box::new(CreateFunction {
        name,
        or_replace,
        searched_first: path.into_iter().find(is_own).filter(|_| has_names()),
        body,
    })))
}

/// Returns true if an expression may name a type or a sequence without its namespace.
fn needs_path(expr: &Expr) -> bool {
    fn is_unqualified(of: &DataType) -> bool {
        match of {
            DataType::Array(ArrayElemTypeDef::SquareBracket(item, _)) => is_unqualified(item),
            DataType::Custom(name, _) => QualifiedName::of(name)
                .is_some_and(|of| of.namespace.is_none() && !is_built_in_type(&of.name)),
            _ => false,
        }
    }
    let found = visit_expressions_mut(&mut expr.clone(), |part| {
        let needs = match part {
            Expr::Cast { data_type, .. } | Expr::TypedString(TypedString { data_type, .. }) => {
                is_unqualified(data_type)
            }
            Expr::Function(call) if is_named(call, &["currval", "nextval", "setval"]) => {
                called_sequence(part).is_none_or(|name| !name.contains('.'))
            }
            _ => false,
        };
        match needs {
            true => ControlFlow::Break(()),
            false => ControlFlow::Continue(()),
        }
    });
    found.is_break()
}

/// Takes an option without an effect, if one is next.
fn ignored_option(tokens: &mut Tokens<'_>) -> Result<bool> {
    if tokens.take_words(&["COST"]) {
        return tokens.number::<f64>("a cost").map(|_| true);
    }
    Ok(WITHOUT_EFFECT.iter().any(|words| tokens.take_words(words)))
}

pub(super) fn alter(tokens: &mut Tokens<'_>) -> Result<Statement> {
    let at = tokens.location();
    let (name, arguments) = signature(tokens)?;
    let kind = (OwnedKind::Function, "ALTER FUNCTION");
    match owner(tokens, kind, (&name, false))? {
        Some(change) if arguments.is_empty() => Ok(change),
        _ => Err(other_function(at)),
    }
}

pub(super) fn drop(tokens: &mut Tokens<'_>) -> Result<Statement> {
    let if_exists = if_exists(tokens)?;
    let signatures = tokens.list(signature)?;
    let cascade = cascade(tokens);
    let drops = signatures.into_iter().map(|(name, arguments)| {
        Statement::DropFunction(Box::new(DropFunction {
            name,
            arguments,
            if_exists,
            cascade,
        }))
    });
    drop_each(tokens, drops.collect())
}

/// Parses the name of a function. Also returns the text in the parentheses after it, if any.
pub(super) fn signature(tokens: &mut Tokens<'_>) -> Result<(QualifiedName, String)> {
    let name = tokens.qualified_name("a function")?;
    let mut arguments = Vec::new();
    let mut depth = usize::from(tokens.take(&Token::LParen));
    while depth > 0 {
        let next = tokens.rest().next();
        let next = next.filter(|token| *token != Token::SemiColon);
        let next = next.ok_or_else(|| tokens.expected(")"))?;
        tokens.expect(&next)?;
        depth = depth + usize::from(next == Token::LParen) - usize::from(next == Token::RParen);
        arguments.extend((depth > 0).then(|| next.to_string()));
    }
    Ok((name, arguments.join(" ").replace(" ,", ",")))
}

fn other_function(at: Location) -> Error {
    let message = "not supported: user-defined functions, except for CREATE FUNCTION name() RETURNS \
                   trigger; run the statements from the application, or with DO";
    unsupported(message, at)
}
