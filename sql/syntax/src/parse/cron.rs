//! Parses CREATE, ALTER and DROP SCHEDULE.

use types::Result;

use super::clauses::{if_exists, if_not_exists};
use super::tokens::Tokens;
use crate::names::QualifiedName;
use crate::statement::{ChangeSchedule, ScheduleAction, ScheduleClauses, Statement};

pub(super) fn create(tokens: &mut Tokens<'_>) -> Result<Statement> {
    let if_not_exists = if_not_exists(tokens)?;
    let name = tokens.qualified_name("a schedule")?;
    tokens.expect_words(&["ON"])?;
    let action = ScheduleAction::Create {
        topic: tokens.qualified_name("a topic")?,
        if_not_exists,
    };
    let clauses = clauses(tokens)?;
    match (clauses.cron.is_some(), clauses.payload.is_some()) {
        (false, _) => Err(tokens.expected("CRON")),
        (true, false) => Err(tokens.expected("PAYLOAD")),
        (true, true) => Ok(statement(name, action, clauses)),
    }
}

pub(super) fn alter(tokens: &mut Tokens<'_>) -> Result<Statement> {
    let name = tokens.qualified_name("a schedule")?;
    let topic = topic(tokens)?;
    let clauses = clauses(tokens)?;
    if clauses.values().next().is_none() {
        return Err(tokens.expected("CRON, TIME ZONE, KEY or PAYLOAD"));
    }
    Ok(statement(name, ScheduleAction::Alter { topic }, clauses))
}

pub(super) fn drop(tokens: &mut Tokens<'_>) -> Result<Statement> {
    let if_exists = if_exists(tokens)?;
    let name = tokens.qualified_name("a schedule")?;
    let topic = topic(tokens)?;
    let action = ScheduleAction::Drop { topic, if_exists };
    Ok(statement(name, action, ScheduleClauses::default()))
}

/// Takes `ON topic`, if it is next.
fn topic(tokens: &mut Tokens<'_>) -> Result<Option<QualifiedName>> {
    match tokens.take_words(&["ON"]) {
        true => tokens.qualified_name("a topic").map(Some),
        false => Ok(None),
    }
}

/// Takes the clauses in any order, each at most once.
fn clauses(tokens: &mut Tokens<'_>) -> Result<ScheduleClauses> {
    let mut all = ScheduleClauses::default();
    loop {
        if all.cron.is_none() && tokens.take_words(&["CRON"]) {
            all.cron = Some(tokens.given_string("a cron expression")?);
        } else if all.time_zone.is_none() && tokens.take_words(&["TIME", "ZONE"]) {
            all.time_zone = Some(tokens.given_string("a time zone")?);
        } else if all.key.is_none() && tokens.take_words(&["KEY"]) {
            all.key = Some(tokens.given_string("a message key")?);
        } else if all.payload.is_none() && tokens.take_words(&["PAYLOAD"]) {
            all.payload = Some(tokens.given_string("a payload")?);
        } else {
            return Ok(all);
        }
    }
}

fn statement(name: QualifiedName, action: ScheduleAction, clauses: ScheduleClauses) -> Statement {
    Statement::ChangeSchedule(Box::new(ChangeSchedule {
        name,
        action,
        clauses,
    }))
}
