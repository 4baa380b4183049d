//! Parses STEP, SPAWN, SHOW STEPS, WAIT, SHOW CANCELLED, SHOW JOBS, SIGNAL and CANCEL.

use sqlparser::ast::{Expr, Value, ValueWithSpan};
use sqlparser::tokenizer::Token;
use types::Result;

use super::options::Options;
use super::queues::{given_flag, given_number, given_text, given_value};
use super::tokens::Tokens;
use super::topics::{fence, topic_and_group};
use crate::statement::{
    Awaited, Given, GivenValue, LeasedMessage, Notify, ShowCancelled, Signal, Spawn, Statement,
    StoreStep, Wait, param_number,
};

/// Parses `topic GROUP group LEASE id [OFFSET n]`.
fn leased_message(tokens: &mut Tokens<'_>) -> Result<LeasedMessage> {
    let lease = fence(tokens)?;
    let offset = match tokens.take_words(&["OFFSET"]) {
        true => Some(tokens.given_number("an offset")?),
        false => None,
    };
    Ok(LeasedMessage { lease, offset })
}

/// Parses `NAME name`.
fn name(tokens: &mut Tokens<'_>) -> Result<Given<String>> {
    if tokens.take_words(&["NAME"]) {
        return tokens.given_string("a name");
    }
    // `NAME 'a'` is also a literal of the type `name`, so `lexical.rs` has made `'a'::NAME` of it.
    let missing = tokens.expected("NAME");
    match tokens.string("a name") {
        Ok(name) if tokens.take(&Token::DoubleColon) && tokens.take_words(&["NAME"]) => {
            Ok(Given::Value(name))
        }
        _ => Err(missing),
    }
}

pub(super) fn step(tokens: &mut Tokens<'_>) -> Result<Statement> {
    let (message, name) = (leased_message(tokens)?, name(tokens)?);
    tokens.expect_words(&["RESULT"])?;
    let result = given_value(tokens)?;
    let note = match tokens.take_words(&["NOTE"]) && !tokens.take_words(&["NULL"]) {
        true => Some(tokens.given_string("a note")?),
        false => None,
    };
    Ok(Statement::StoreStep(Box::new(StoreStep {
        message,
        name,
        result,
        note,
    })))
}

pub(super) fn spawn(tokens: &mut Tokens<'_>) -> Result<Statement> {
    let (message, name) = (leased_message(tokens)?, name(tokens)?);
    tokens.expect_words(&["INTO"])?;
    let (topic, group) = topic_and_group(tokens)?;
    tokens.expect_words(&["PAYLOAD"])?;
    Ok(Statement::Spawn(Box::new(Spawn {
        message,
        name,
        topic,
        group,
        payload: given_value(tokens)?,
    })))
}

pub(super) fn wait(tokens: &mut Tokens<'_>) -> Result<Statement> {
    let (message, waits) = (leased_message(tokens)?, tokens.list(awaited)?);
    Ok(Statement::Wait(Box::new(Wait { message, waits })))
}

fn awaited(tokens: &mut Tokens<'_>) -> Result<Awaited> {
    let name = name(tokens)?;
    let mut options = Options::parse(tokens)?;
    options.ignore_null(&["signal", "children", "timeout_ms"]);
    let wait = Awaited {
        name,
        signal: given_text(&mut options, "signal")?,
        children: given_text(&mut options, "children")?,
        timeout_ms: given_number(&mut options, "timeout_ms")?,
    };
    options.none_left("signal, children and timeout_ms")?;
    Ok(wait)
}

/// Returns true if STEPS, CANCELLED or JOBS is next, and a name follows. Without one, the word is
/// the name of a setting, or its first part.
pub(super) fn at_show(tokens: &Tokens<'_>) -> bool {
    ["STEPS", "CANCELLED", "JOBS"]
        .iter()
        .any(|word| tokens.peek_words(&[word]))
        && matches!(tokens.rest().nth(1), Some(Token::Word(_)))
}

pub(super) fn show(tokens: &mut Tokens<'_>) -> Result<Statement> {
    if tokens.take_words(&["STEPS"]) {
        return leased_message(tokens).map(Statement::ShowSteps);
    }
    if tokens.take_words(&["JOBS"]) {
        return clauses(tokens, false).map(Statement::ShowJobs);
    }
    tokens.expect_words(&["CANCELLED"])?;
    let (topic, group) = topic_and_group(tokens)?;
    let mut options = Options::parse(tokens)?;
    options.ignore_null(&["after", "timeout_seconds"]);
    let show = ShowCancelled {
        topic,
        group,
        after: given_number(&mut options, "after")?,
        timeout_seconds: given_number(&mut options, "timeout_seconds")?,
    };
    options.none_left("after and timeout_seconds")?;
    Ok(Statement::ShowCancelled(show))
}

/// Parses CANCEL TASK, or the CANCEL of messages, whose topic can have the name `task`.
pub(super) fn cancel(tokens: &mut Tokens<'_>) -> Result<Statement> {
    if tokens.take_words(&["TASK"]) {
        if !tokens.peek_words(&["KEY"]) && !tokens.at(&sqlparser::tokenizer::Token::Period) {
            let id = tokens.number("the job_id of a task in system.jobs")?;
            return Ok(Statement::CancelTask(id));
        }
        tokens.step_back();
    }
    notify(tokens, false)
}

/// Parses the part of SIGNAL or CANCEL after its first word.
pub(super) fn notify(tokens: &mut Tokens<'_>, is_signal: bool) -> Result<Statement> {
    let mut notify = clauses(tokens, is_signal)?;
    let mut options = Options::parse(tokens)?;
    options.ignore_null(&["exact"]);
    notify.exact = given_flag(&mut options, "exact")?;
    options.none_left("exact")?;
    Ok(Statement::Notify(notify))
}

fn clauses(tokens: &mut Tokens<'_>, is_signal: bool) -> Result<Box<Notify>> {
    let topic = tokens.qualified_name("a topic")?;
    tokens.expect_words(&["KEY"])?;
    let key = key(tokens)?;
    let signal = is_signal.then(|| signal(tokens)).transpose()?;
    let user = match tokens.take_words(&["FOR", "USER"]) {
        true if tokens.take_words(&["NULL"]) => None,
        true => Some(super::users::user_name(tokens)?),
        false => None,
    };
    Ok(Box::new(Notify {
        topic,
        key,
        signal,
        user,
        exact: None,
    }))
}

/// Parses one value, or a list of values in parentheses.
fn key(tokens: &mut Tokens<'_>) -> Result<Vec<GivenValue>> {
    let parts = match given_value(tokens)? {
        Given::Value(expr) => match *expr {
            Expr::Tuple(parts) => parts,
            Expr::Nested(only) => vec![*only],
            only => vec![only],
        },
        param @ Given::Param(_) => return Ok(vec![param]),
    };
    let given = |part: Expr| match &part {
        Expr::Value(ValueWithSpan {
            value: Value::Placeholder(name),
            ..
        }) => param_number(name).map(Given::Param),
        _ => Ok(Given::Value(Box::new(part))),
    };
    let parts = parts.into_iter().map(given);
    parts
        .map(|part| part.map_err(|error| tokens.error(&error.message)))
        .collect()
}

fn signal(tokens: &mut Tokens<'_>) -> Result<Signal> {
    let name = name(tokens)?;
    let has_value = tokens.take_words(&["VALUE"]);
    let value = has_value.then(|| given_value(tokens)).transpose()?;
    Ok(Signal { name, value })
}

#[cfg(test)]
mod tests {
    use types::value::DataType::{BigInt, Boolean, Json, Text};

    use crate::parse;

    #[test]
    fn every_value_can_be_a_parameter() {
        for (text, kind, types) in [
            (
                "STEP t GROUP $1 LEASE $2 OFFSET $3 NAME $4 RESULT $5 NOTE $6",
                "STEP",
                vec![Text, Text, BigInt, Text, Json, Text],
            ),
            (
                "SHOW STEPS a.t GROUP $1 LEASE $2",
                "SHOW STEPS",
                vec![Text, Text],
            ),
            (
                "WAIT t GROUP 'g' LEASE 'l' NAME $1 WITH (signal = $2, timeout_ms = $3), NAME $4",
                "WAIT",
                vec![Text, Text, BigInt, Text],
            ),
            (
                "SHOW CANCELLED t GROUP $1 WITH (after = $2, timeout_seconds = $3)",
                "SHOW CANCELLED",
                vec![Text, BigInt, BigInt],
            ),
            (
                "SIGNAL t KEY $1 NAME $2 VALUE $3 FOR USER $4",
                "SIGNAL",
                vec![Text, Text, Json, Text],
            ),
            (
                "SHOW JOBS t KEY $1 FOR USER $2",
                "SHOW JOBS",
                vec![Text, Text],
            ),
            ("CANCEL t KEY $1 FOR USER $2", "CANCEL", vec![Text, Text]),
            (
                "SIGNAL signal KEY -7 NAME 'a' VALUE '{}'::jsonb FOR USER ann",
                "SIGNAL",
                vec![],
            ),
            ("SIGNAL t KEY 'a' NAME 'b' VALUE 'c'", "SIGNAL", vec![]),
            ("SIGNAL t KEY 'a'::uuid NAME 'b'", "SIGNAL", vec![]),
            ("CANCEL t KEY 1 WITH (exact = $1)", "CANCEL", vec![Boolean]),
            ("CANCEL t KEY ($1, 'a', $2)", "CANCEL", vec![Text, Text]),
            ("SHOW steps.mine", "SHOW", vec![]),
        ] {
            let statement = parse(text).expect(text).remove(0);
            let numbered: Vec<_> = (1..).zip(types).collect();
            let found = (statement.kind(), statement.given_params());
            assert_eq!(found, (kind, numbered), "{text}");
        }
    }

    #[test]
    fn null_is_the_same_as_no_value() {
        for (with_null, without) in [
            ("CANCEL t KEY 1 FOR USER NULL", "CANCEL t KEY 1"),
            ("CANCEL t KEY 1 WITH (exact = NULL)", "CANCEL t KEY 1"),
            (
                "WAIT t GROUP 'g' LEASE 'l' NAME 'n' WITH (signal = NULL, timeout_ms = NULL)",
                "WAIT t GROUP 'g' LEASE 'l' NAME 'n'",
            ),
        ] {
            assert_eq!(parse(with_null).unwrap(), parse(without).unwrap());
        }
    }
}
