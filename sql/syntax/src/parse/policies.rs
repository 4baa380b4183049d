//! Parses CREATE, ALTER and DROP POLICY, each after the word POLICY.

use sqlparser::ast::Expr;
use sqlparser::tokenizer::Token;
use types::Result;
use types::grant::Privilege;

use super::clauses::{cascade, if_exists};
use super::grants::grantee;
use super::tokens::Tokens;
use crate::statement::{ChangePolicy, PolicyChange, PolicyClauses, Statement, TOPIC_COMMANDS};

pub(super) fn create(tokens: &mut Tokens<'_>) -> Result<Statement> {
    statement(tokens, |tokens, is_on_topic| {
        let has_kind = tokens.take_words(&["AS"]);
        let is_restrictive = has_kind && tokens.take_words(&["RESTRICTIVE"]);
        if has_kind && !is_restrictive && !tokens.take_words(&["PERMISSIVE"]) {
            return Err(tokens.expected("PERMISSIVE or RESTRICTIVE"));
        }
        Ok(PolicyChange::Create {
            command: command(tokens, is_on_topic)?,
            is_restrictive,
            clauses: clauses(tokens)?,
        })
    })
}

pub(super) fn alter(tokens: &mut Tokens<'_>) -> Result<Statement> {
    statement(tokens, |tokens, _| {
        match tokens.take_words(&["RENAME", "TO"]) {
            true => tokens.name("a policy").map(PolicyChange::Rename),
            false => clauses(tokens).map(PolicyChange::Alter),
        }
    })
}

pub(super) fn drop(tokens: &mut Tokens<'_>) -> Result<Statement> {
    let if_exists = if_exists(tokens)?;
    statement(tokens, |tokens, _| {
        let _either = cascade(tokens);
        Ok(PolicyChange::Drop { if_exists })
    })
}

/// Parses the names of the policy and its table, and then calls `rest` with true for a topic.
fn statement(
    tokens: &mut Tokens<'_>,
    rest: impl FnOnce(&mut Tokens<'_>, bool) -> Result<PolicyChange>,
) -> Result<Statement> {
    let name = tokens.name("a policy")?;
    tokens.expect_words(&["ON"])?;
    let is_on_topic = is_topic_next(tokens) && tokens.take_words(&["TOPIC"]);
    let table = tokens.qualified_name("a table or a topic")?;
    Ok(Statement::ChangePolicy(Box::new(ChangePolicy {
        name,
        table,
        is_on_topic,
        change: rest(tokens, is_on_topic)?,
    })))
}

/// Returns true if the word TOPIC is next, and is not the name of a table or a namespace.
fn is_topic_next(tokens: &Tokens<'_>) -> bool {
    let clauses = [
        "AS", "FOR", "TO", "USING", "WITH", "RENAME", "CASCADE", "RESTRICT",
    ];
    matches!(tokens.rest().nth(1), Some(Token::Word(_)))
        && tokens.peek_words(&["TOPIC"])
        && !clauses
            .iter()
            .any(|word| tokens.peek_words(&["TOPIC", word]))
}

fn command(tokens: &mut Tokens<'_>, is_on_topic: bool) -> Result<Option<Privilege>> {
    use Privilege::{Delete, Insert, Select, Update};
    if !tokens.take_words(&["FOR"]) || tokens.take_words(&["ALL"]) {
        return Ok(None);
    }
    if is_on_topic {
        let found = TOPIC_COMMANDS.iter().find(|of| tokens.take_words(&[of.0]));
        let found = found.ok_or_else(|| tokens.expected("ALL, SELECT, SIGNAL or CANCEL"))?;
        return Ok(Some(found.1));
    }
    let mut commands = [Select, Insert, Update, Delete].into_iter();
    match commands.find(|command| tokens.take_words(&[command.as_str()])) {
        None => Err(tokens.expected("ALL, SELECT, INSERT, UPDATE or DELETE")),
        found => Ok(found),
    }
}

fn clauses(tokens: &mut Tokens<'_>) -> Result<PolicyClauses> {
    let has_grantees = tokens.take_words(&["TO"]);
    Ok(PolicyClauses {
        grantees: has_grantees.then(|| tokens.list(grantee)).transpose()?,
        using: condition(tokens, &["USING"])?,
        check: condition(tokens, &["WITH", "CHECK"])?,
    })
}

/// Parses these words and a condition in parentheses, if they are next.
fn condition(tokens: &mut Tokens<'_>, words: &[&str]) -> Result<Option<Expr>> {
    if !tokens.take_words(words) {
        return Ok(None);
    }
    tokens.expect(&Token::LParen)?;
    let condition = tokens.expr()?;
    tokens.expect(&Token::RParen)?;
    Ok(Some(condition))
}
