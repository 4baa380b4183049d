//! Parses statements about topics and consumer groups.

use chrono::DateTime;
use sqlparser::tokenizer::Token;
use types::Result;
use types::command::Position;
use types::ids::{Offset, PartitionId};
use types::limits::{CONSUME_LIMIT_DEFAULT, CONSUME_LIMIT_MAX, PARTITIONS_MAX};
use types::message_limit::MessageLimit;
use types::schema::{PayloadMode, RowOp};

use super::clauses::{drop_objects, if_exists, if_not_exists};
use super::options::{Entry, OptionValue, Options};
use super::queues;
use super::tokens::{Tokens, invalid};
use crate::statement::{
    Ack, AckTarget, AddSource, Consume, CreateTopic, DropGroup, DropSource, Extend, Fence, Given,
    Nack, Redrive, ResetGroup, Retention, SetMessageLimit, SetRetention, Statement,
};

// ---- CREATE, DROP, CLEAR, ALTER TOPIC --------------------------------------------------------

pub(super) fn create(tokens: &mut Tokens<'_>) -> Result<Statement> {
    let if_not_exists = if_not_exists(tokens)?;
    let name = tokens.qualified_name("a topic")?;
    let mut partitions = 1;
    if tokens.take_words(&["PARTITIONS"]) {
        let at = tokens.location();
        partitions = tokens.number("PARTITIONS")?;
        if !(1..=PARTITIONS_MAX).contains(&partitions) {
            return Err(types::Error {
                code: types::ErrorCode::InvalidInput,
                ..invalid(&format!("PARTITIONS must be 1 to {PARTITIONS_MAX}"), at)
            });
        }
    }
    let retention = retention(tokens)?;
    Ok(Statement::CreateTopic(CreateTopic {
        name,
        if_not_exists,
        partitions,
        retention,
    }))
}

pub(super) fn drop_topic(tokens: &mut Tokens<'_>) -> Result<Statement> {
    drop_objects(tokens, "a topic", Statement::DropTopic)
}

pub(super) fn clear(tokens: &mut Tokens<'_>) -> Result<Statement> {
    tokens.expect_words(&["TOPIC"])?;
    Ok(Statement::ClearTopic(tokens.qualified_name("a topic")?))
}

pub(super) fn alter(tokens: &mut Tokens<'_>) -> Result<Statement> {
    let topic = tokens.qualified_name("a topic")?;
    if tokens.take_words(&["ADD"]) {
        tokens.expect_words(&["SOURCE"])?;
        let if_not_exists = tokens.take_words(&["IF", "NOT", "EXISTS"]);
        let (table, op) = source(tokens)?;
        let filter = if tokens.take_words(&["WHERE"]) {
            Some(tokens.expr()?)
        } else {
            None
        };
        let (mut key, [mut deliver_at, mut tenant, mut priority]) =
            (Vec::new(), [None, None, None]);
        loop {
            let clause = if key.is_empty() && tokens.take_words(&["KEY"]) {
                key = tokens.parenthesized(Tokens::expr)?;
                continue;
            } else if deliver_at.is_none() && tokens.take_words(&["DELIVER"]) {
                tokens.expect_words(&["AT"])?;
                &mut deliver_at
            } else if tenant.is_none() && tokens.take_words(&["TENANT"]) {
                &mut tenant
            } else if priority.is_none() && tokens.take_words(&["PRIORITY"]) {
                &mut priority
            } else {
                break;
            };
            tokens.expect(&Token::LParen)?;
            *clause = Some(tokens.expr()?);
            tokens.expect(&Token::RParen)?;
        }
        let (payload, backfills) = source_options(tokens)?;
        let source = AddSource {
            topic,
            table,
            op,
            filter,
            payload,
            key,
            deliver_at,
            tenant,
            priority,
            backfills,
            if_not_exists,
        };
        Ok(Statement::AddSource(Box::new(source)))
    } else if tokens.peek_words(&["SET", "LIMIT"]) || tokens.peek_words(&["DROP", "LIMIT"]) {
        message_limit(tokens, topic)
    } else if tokens.take_words(&["DROP"]) {
        tokens.expect_words(&["SOURCE"])?;
        let if_exists = tokens.take_words(&["IF", "EXISTS"]);
        let (table, op) = source(tokens)?;
        Ok(Statement::DropSource(DropSource {
            topic,
            table,
            op,
            if_exists,
        }))
    } else if tokens.take_words(&["SET"]) {
        tokens.expect_words(&["RETENTION"])?;
        if !tokens.peek_words(&["WITH"]) {
            return Err(tokens.expected("WITH (retention_seconds = …, retention_max_bytes = …)"));
        }
        let retention = retention(tokens)?;
        Ok(Statement::SetRetention(SetRetention { topic, retention }))
    } else if tokens.take_words(&["CLEAR"]) {
        tokens.expect_words(&["RETENTION"])?;
        let retention = Retention {
            seconds: Some(None),
            max_bytes: Some(None),
        };
        Ok(Statement::SetRetention(SetRetention { topic, retention }))
    } else {
        Err(tokens.expected(
            "ADD SOURCE, DROP SOURCE, SET LIMIT, DROP LIMIT, SET RETENTION or CLEAR RETENTION",
        ))
    }
}

/// Parses SET LIMIT or DROP LIMIT, and the rest of the statement.
fn message_limit(tokens: &mut Tokens<'_>, topic: crate::names::QualifiedName) -> Result<Statement> {
    let is_set = tokens.take_words(&["SET", "LIMIT"]);
    if !is_set {
        tokens.expect_words(&["DROP", "LIMIT"])?;
    }
    let user = if tokens.take_words(&["FOR", "USER"]) {
        Some(super::users::user_name(tokens)?)
    } else if tokens.take_words(&["PER", "USER"]) {
        None
    } else {
        return Err(tokens.expected("PER USER or FOR USER"));
    };
    let limit = is_set.then(|| limit_options(tokens)).transpose()?;
    let set = SetMessageLimit { topic, user, limit };
    Ok(Statement::SetMessageLimit(set))
}

fn limit_options(tokens: &mut Tokens<'_>) -> Result<MessageLimit> {
    let at = tokens.location();
    let mut options = Options::list(tokens)?;
    let (messages, per_seconds) = (options.take("messages"), options.take("per_seconds"));
    options.none_left("messages and per_seconds")?;
    let number = |entry: Option<Entry>, min: u32| {
        let entry = entry.ok_or_else(|| invalid("a limit needs messages and per_seconds", at))?;
        let number = match entry.value {
            OptionValue::Number(number) => u32::try_from(number).ok(),
            _ => None,
        };
        let expected = || entry.expected(&format!("a whole number from {min} to {}", u32::MAX));
        number.filter(|number| *number >= min).ok_or_else(expected)
    };
    Ok(MessageLimit {
        messages: number(messages, 0)?,
        per_seconds: number(per_seconds, 1)?,
    })
}

fn source(tokens: &mut Tokens<'_>) -> Result<(crate::names::QualifiedName, RowOp)> {
    let table = tokens.qualified_name("a table")?;
    tokens.expect_words(&["ON"])?;
    let op = if tokens.take_words(&["INSERT"]) {
        RowOp::Insert
    } else if tokens.take_words(&["UPDATE"]) {
        RowOp::Update
    } else if tokens.take_words(&["DELETE"]) {
        RowOp::Delete
    } else {
        return Err(tokens.expected("INSERT, UPDATE or DELETE"));
    };
    if tokens.peek_words(&["OR"]) {
        return Err(tokens.error("a source has one operation; use one statement for each"));
    }
    Ok((table, op))
}

/// Returns the payload mode, and true for a backfill.
fn source_options(tokens: &mut Tokens<'_>) -> Result<(PayloadMode, bool)> {
    let mut options = Options::parse(tokens)?;
    let payload = options.take("payload").map(|entry| {
        let OptionValue::Text(text) = &entry.value else {
            return Err(entry.expected("'full', 'key' or 'diff'"));
        };
        [PayloadMode::Full, PayloadMode::Key, PayloadMode::Diff]
            .into_iter()
            .find(|mode| mode.as_str().eq_ignore_ascii_case(text))
            .ok_or_else(|| entry.expected("'full', 'key' or 'diff'"))
    });
    let backfills = queues::flag(&mut options, "backfill")?;
    options.none_left("payload and backfill")?;
    let payload = payload.transpose()?.unwrap_or(PayloadMode::Full);
    Ok((payload, backfills.unwrap_or(false)))
}

fn retention(tokens: &mut Tokens<'_>) -> Result<Retention> {
    let mut options = Options::parse(tokens)?;
    let mut bound = |name: &str| {
        let entry = options.take(name)?;
        Some(match entry.value {
            OptionValue::Null => Ok(None),
            OptionValue::Number(number) if number > 0 => Ok(Some(number)),
            _ => Err(entry.expected("a whole number from 1, or NULL")),
        })
    };
    let seconds = bound("retention_seconds").transpose()?;
    let max_bytes = bound("retention_max_bytes").transpose()?;
    options.none_left("retention_seconds and retention_max_bytes")?;
    Ok(Retention { seconds, max_bytes })
}

// ---- CONSUME, ACK, NACK, RESET ---------------------------------------------------------------

pub(super) fn consume(tokens: &mut Tokens<'_>) -> Result<Statement> {
    tokens.expect_words(&["FROM"])?;
    let topic = tokens.qualified_name("a topic")?;
    let (mut partition, mut group, mut from, mut limit) = (None, None, None, None);
    loop {
        if partition.is_none() && tokens.take_words(&["PARTITION"]) {
            partition = Some(tokens.given_number("PARTITION")?);
        } else if group.is_none() && tokens.take_words(&["GROUP"]) {
            group = Some(tokens.given_string("a group name")?);
        } else if from.is_none() && tokens.take_words(&["FROM"]) {
            from = Some(position(tokens, "EARLIEST, LATEST or an offset")?);
        } else if limit.is_none() && tokens.take_words(&["LIMIT"]) {
            let at = tokens.location();
            let given = tokens.given_number("LIMIT")?;
            if let Given::Value(number) = &given
                && !(1..=CONSUME_LIMIT_MAX).contains(number)
            {
                return Err(invalid(
                    &format!("LIMIT must be 1 to {CONSUME_LIMIT_MAX}"),
                    at,
                ));
            }
            limit = Some(given);
        } else {
            break;
        }
    }
    let options = queues::consume_options(tokens, group.is_some())?;
    let default = match group {
        Some(_) => Position::Earliest(true),
        None => Position::Latest(true),
    };
    Ok(Statement::Consume(Consume {
        options,
        topic,
        partition,
        group,
        from: from.unwrap_or(Given::Value(default)),
        limit: limit.unwrap_or(Given::Value(CONSUME_LIMIT_DEFAULT)),
    }))
}

fn position(tokens: &mut Tokens<'_>, what: &str) -> Result<Given<Position>> {
    if let Some(number) = tokens.param()? {
        return Ok(Given::Param(number));
    }
    Ok(Given::Value(if tokens.take_words(&["EARLIEST"]) {
        Position::Earliest(true)
    } else if tokens.take_words(&["LATEST"]) {
        Position::Latest(true)
    } else if tokens.at_number() {
        Position::Offset(tokens.number("an offset")?)
    } else {
        return Err(tokens.expected(what));
    }))
}

pub(super) fn ack(tokens: &mut Tokens<'_>) -> Result<Statement> {
    let (topic, group) = topic_and_group(tokens)?;
    let partition = partition(tokens)?;
    let what = if tokens.take_words(&["UPTO"]) {
        tokens.expect_words(&["OFFSET"])?;
        AckTarget::Upto(tokens.given_number("an offset")?)
    } else if tokens.take_words(&["LEASE"]) {
        AckTarget::Lease {
            id: tokens.given_string("a lease id")?,
            offsets: offsets(tokens)?,
        }
    } else {
        return Err(tokens.expected("UPTO OFFSET or LEASE"));
    };
    let partition = partition.unwrap_or(Given::Value(0));
    let has_result = matches!(what, AckTarget::Lease { .. }) && tokens.take_words(&["RESULT"]);
    Ok(Statement::Ack(Ack {
        topic,
        group,
        partition,
        what,
        result: has_result
            .then(|| queues::given_value(tokens))
            .transpose()?,
    }))
}

pub(super) fn nack(tokens: &mut Tokens<'_>) -> Result<Statement> {
    let (topic, group) = topic_and_group(tokens)?;
    let partition = partition(tokens)?;
    tokens.expect_words(&["LEASE"])?;
    let lease_id = tokens.given_string("a lease id")?;
    let offsets = offsets(tokens)?;
    let delay_ms = if tokens.take_words(&["DELAY"]) {
        tokens.given_number("DELAY, in ms")?
    } else {
        Given::Value(0)
    };
    Ok(Statement::Nack(Nack {
        topic,
        group,
        partition,
        lease_id,
        offsets,
        delay_ms,
        options: queues::nack_options(tokens)?,
    }))
}

/// Parses `topic GROUP group`.
pub(super) fn topic_and_group(
    tokens: &mut Tokens<'_>,
) -> Result<(crate::names::QualifiedName, Given<String>)> {
    let topic = tokens.qualified_name("a topic")?;
    tokens.expect_words(&["GROUP"])?;
    Ok((topic, tokens.given_string("a group name")?))
}

/// Parses `topic GROUP group LEASE id`.
pub(super) fn fence(tokens: &mut Tokens<'_>) -> Result<Fence> {
    let (topic, group) = topic_and_group(tokens)?;
    tokens.expect_words(&["LEASE"])?;
    Ok(Fence {
        topic,
        group,
        lease_id: tokens.given_string("a lease id")?,
    })
}

pub(super) fn extend(tokens: &mut Tokens<'_>) -> Result<Statement> {
    let Fence {
        topic,
        group,
        lease_id,
    } = fence(tokens)?;
    let mut options = Options::parse(tokens)?;
    let lease_seconds = queues::given_number(&mut options, "lease_seconds")?;
    options.none_left("lease_seconds")?;
    Ok(Statement::Extend(Extend {
        topic,
        group,
        lease_id,
        lease_seconds,
    }))
}

pub(super) fn redrive(tokens: &mut Tokens<'_>) -> Result<Statement> {
    let topic = tokens.qualified_name("a topic")?;
    let group = match tokens.take_words(&["GROUP"]) {
        true => Some(tokens.given_string("a group name")?),
        false => None,
    };
    Ok(Statement::Redrive(Redrive {
        topic,
        group,
        partition: partition(tokens)?,
        offsets: offsets(tokens)?,
    }))
}

fn partition(tokens: &mut Tokens<'_>) -> Result<Option<Given<PartitionId>>> {
    match tokens.take_words(&["PARTITION"]) {
        true => tokens.given_number("PARTITION").map(Some),
        false => Ok(None),
    }
}

fn offsets(tokens: &mut Tokens<'_>) -> Result<Vec<Given<Offset>>> {
    if tokens.take_words(&["OFFSETS"]) {
        tokens.parenthesized(|tokens| tokens.given_number("an offset"))
    } else {
        Ok(Vec::new())
    }
}

pub(super) fn drop_group(tokens: &mut Tokens<'_>) -> Result<Statement> {
    let if_exists = if_exists(tokens)?;
    let group = tokens.given_string("a group name")?;
    tokens.expect_words(&["ON"])?;
    let topic = tokens.qualified_name("a topic")?;
    Ok(Statement::DropGroup(DropGroup {
        group,
        topic,
        if_exists,
    }))
}

pub(super) fn reset(tokens: &mut Tokens<'_>) -> Result<Statement> {
    tokens.expect_words(&["CONSUMER", "GROUP"])?;
    let group = tokens.given_string("a group name")?;
    tokens.expect_words(&["ON"])?;
    let topic = tokens.qualified_name("a topic")?;
    let partition = partition(tokens)?;
    tokens.expect_words(&["TO"])?;
    let to = if tokens.take_words(&["TIMESTAMP"]) {
        let at = tokens.location();
        let text = tokens.string("an RFC 3339 time")?;
        let time = DateTime::parse_from_rfc3339(&text).map_err(|_| {
            invalid(
                "TIMESTAMP must be an RFC 3339 time, such as 2026-04-18T12:00:00Z",
                at,
            )
        })?;
        Given::Value(Position::Timestamp(time.timestamp_micros()))
    } else {
        position(tokens, "EARLIEST, LATEST, an offset or TIMESTAMP")?
    };
    Ok(Statement::ResetGroup(ResetGroup {
        group,
        topic,
        partition,
        to,
    }))
}
