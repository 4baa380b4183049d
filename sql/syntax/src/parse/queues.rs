//! Parses PUBLISH, the options of consumer groups, and those of the statements of workers.

use std::ops::RangeInclusive;

use types::Result;
use types::limits::{LEASE_MAX_MS, NACK_DELAY_MAX_MS};
use types::queue::FairBy;

use super::clauses::if_not_exists;
use super::dialect::BoundedDialect;
use super::dml::insert_source;
use super::options::{Entry, OptionValue, Options};
use super::tokens::{Tokens, invalid};
use crate::limits::{GROUP_OPTION_MAX, HISTORY_MAX_BYTES, HISTORY_MAX_SECONDS};
use crate::names::QualifiedName;
use crate::statement::{
    ConsumeOptions, DefineGroup, Given, GivenValue, GroupChanges, GroupCreation, HiddenText,
    NackOptions, Pause, Publish, Setting, Statement,
};

const GROUP_OPTIONS: &str = "max_deliveries, dead_letter, backoff_ms, backoff_max_ms, \
    lease_seconds, ordered_by_key, user_signals, fair_by, max_in_flight, max_in_flight_per_user, \
    max_in_flight_per_tenant, max_per_second, wake_url, wake_secret, history_seconds and \
    history_max_bytes";

pub(super) fn create_group(tokens: &mut Tokens<'_>) -> Result<Statement> {
    let if_not_exists = if_not_exists(tokens)?;
    let (group, topic) = group_on_topic(tokens)?;
    let mut starts_at_end = false;
    if tokens.take_words(&["FROM"]) {
        starts_at_end = tokens.take_words(&["LATEST"]);
        if !starts_at_end && !tokens.take_words(&["EARLIEST"]) {
            return Err(tokens.expected("EARLIEST or LATEST"));
        }
    }
    Ok(Statement::DefineGroup(Box::new(DefineGroup {
        group,
        topic,
        creation: Some(GroupCreation {
            if_not_exists,
            starts_at_end,
        }),
        changes: group_changes(Options::parse(tokens)?)?,
    })))
}

pub(super) fn alter_group(tokens: &mut Tokens<'_>) -> Result<Statement> {
    let (group, topic) = group_on_topic(tokens)?;
    let paused = |pause| GroupChanges {
        pause: Some(pause),
        ..GroupChanges::default()
    };
    let changes = if tokens.take_words(&["WITH"]) || tokens.take_words(&["SET"]) {
        group_changes(Options::list(tokens)?)?
    } else if tokens.take_words(&["RESUME"]) {
        paused(Pause::Resume)
    } else if tokens.take_words(&["PAUSE", "UNTIL"]) {
        paused(Pause::Until(given_value(tokens)?))
    } else if tokens.take_words(&["PAUSE"]) {
        paused(Pause::Forever)
    } else {
        return Err(tokens.expected("WITH (…), PAUSE or RESUME"));
    };
    Ok(Statement::DefineGroup(Box::new(DefineGroup {
        group,
        topic,
        creation: None,
        changes,
    })))
}

fn group_on_topic(tokens: &mut Tokens<'_>) -> Result<(Given<String>, QualifiedName)> {
    let group = tokens.given_string("a group name")?;
    tokens.expect_words(&["ON"])?;
    Ok((group, tokens.qualified_name("a topic")?))
}

fn group_changes(mut options: Options) -> Result<GroupChanges> {
    let mut number = |name: &str, range: RangeInclusive<u64>| -> Result<Setting<u64>> {
        let value = options.take(name).map(|entry| match entry.value {
            OptionValue::Null => Ok(None),
            OptionValue::Number(number) if range.contains(&number) => Ok(Some(number)),
            _ => Err(entry.expected(&format!(
                "a whole number from {} to {}, or NULL",
                range.start(),
                range.end()
            ))),
        });
        value.transpose()
    };
    let changes = GroupChanges {
        max_deliveries: number("max_deliveries", 1..=GROUP_OPTION_MAX)?,
        backoff_ms: number("backoff_ms", 0..=NACK_DELAY_MAX_MS)?,
        backoff_max_ms: number("backoff_max_ms", 0..=NACK_DELAY_MAX_MS)?,
        lease_seconds: number("lease_seconds", 1..=LEASE_MAX_MS / 1_000)?,
        max_in_flight: number("max_in_flight", 1..=GROUP_OPTION_MAX)?,
        max_in_flight_per_user: number("max_in_flight_per_user", 1..=GROUP_OPTION_MAX)?,
        max_in_flight_per_tenant: number("max_in_flight_per_tenant", 1..=GROUP_OPTION_MAX)?,
        history_seconds: number("history_seconds", 0..=HISTORY_MAX_SECONDS)?,
        history_max_bytes: number("history_max_bytes", 1..=HISTORY_MAX_BYTES)?,
        dead_letter: options
            .take("dead_letter")
            .as_ref()
            .map(topic)
            .transpose()?,
        fair_by: options.take("fair_by").as_ref().map(fair_by).transpose()?,
        ordered_by_key: flag(&mut options, "ordered_by_key")?,
        user_signals: flag(&mut options, "user_signals")?,
        rate_millionths: options
            .take("max_per_second")
            .as_ref()
            .map(rate)
            .transpose()?,
        wake_url: hidden_text(&mut options, "wake_url")?,
        wake_secret: hidden_text(&mut options, "wake_secret")?,
        pause: None,
    };
    options.none_left(GROUP_OPTIONS)?;
    Ok(changes)
}

/// Returns a rate per second in millionths, rounded to the nearest.
fn rate(entry: &Entry) -> Result<Option<u64>> {
    let rate = match &entry.value {
        OptionValue::Null => return Ok(None),
        OptionValue::Text(text) => text.parse::<f64>().ok(),
        OptionValue::Number(_) | OptionValue::Param(_) => None,
    };
    match rate.filter(|rate| (1e-6..=GROUP_OPTION_MAX as f64).contains(rate)) {
        Some(rate) => Ok(Some((rate * 1e6).round() as u64)),
        None => Err(entry.expected(&format!(
            "a number from 0.000001 to {GROUP_OPTION_MAX}, or NULL"
        ))),
    }
}

fn hidden_text(options: &mut Options, name: &str) -> Result<Setting<HiddenText>> {
    let value = options.take(name).map(|entry| match entry.value {
        OptionValue::Null => Ok(None),
        OptionValue::Text(text) => Ok(Some(HiddenText(Given::Value(text)))),
        OptionValue::Param(number) => Ok(Some(HiddenText(Given::Param(number)))),
        OptionValue::Number(_) => Err(entry.expected("a text or NULL")),
    });
    value.transpose()
}

/// Returns the topic that an option names, with the rules of names in statements.
fn topic(entry: &Entry) -> Result<Option<QualifiedName>> {
    let wrong = || entry.expected("the name of a topic, such as 'app.dead', or NULL");
    let text = match &entry.value {
        OptionValue::Null => return Ok(None),
        OptionValue::Text(text) => text,
        OptionValue::Number(_) | OptionValue::Param(_) => return Err(wrong()),
    };
    let dialect = BoundedDialect::new();
    let mut tokens = Tokens::new(text, &dialect).map_err(|_| wrong())?;
    let name = tokens.qualified_name("a topic").ok();
    name.filter(|_| tokens.at_end()).map(Some).ok_or_else(wrong)
}

fn fair_by(entry: &Entry) -> Result<FairBy> {
    match &entry.value {
        OptionValue::Null => Ok(FairBy::Nothing),
        OptionValue::Text(text) if text.eq_ignore_ascii_case("user") => Ok(FairBy::User),
        OptionValue::Text(text) if text.eq_ignore_ascii_case("key") => Ok(FairBy::Key),
        OptionValue::Text(text) if text.eq_ignore_ascii_case("tenant") => Ok(FairBy::Tenant),
        _ => Err(entry.expected("'user', 'key', 'tenant' or NULL")),
    }
}

/// Takes an option that is true or false.
pub(super) fn flag(options: &mut Options, name: &str) -> Result<Option<bool>> {
    let value = |entry: Entry| {
        entry
            .boolean()
            .ok_or_else(|| entry.expected("true or false"))
    };
    options.take(name).map(value).transpose()
}

/// Takes an option that is a parameter, or a literal which `literal` accepts.
fn given<T>(
    options: &mut Options,
    (name, what): (&str, &str),
    literal: impl FnOnce(&Entry) -> Option<T>,
) -> Result<Option<Given<T>>> {
    let value = options.take(name).map(|entry| match entry.value {
        OptionValue::Param(number) => Ok(Given::Param(number)),
        _ => literal(&entry)
            .map(Given::Value)
            .ok_or_else(|| entry.expected(what)),
    });
    value.transpose()
}

/// Takes an option that is true, false or a parameter.
pub(super) fn given_flag(options: &mut Options, name: &str) -> Result<Option<Given<bool>>> {
    given(options, (name, "true or false"), Entry::boolean)
}

/// Takes an option that is a whole number or a parameter.
pub(super) fn given_number(options: &mut Options, name: &str) -> Result<Option<Given<u64>>> {
    given(options, (name, "a whole number"), |entry| {
        match entry.value {
            OptionValue::Number(number) => Some(number),
            _ => None,
        }
    })
}

/// Takes an option that is a text or a parameter. NULL is the empty text.
pub(super) fn given_text(options: &mut Options, name: &str) -> Result<Option<Given<String>>> {
    given(options, (name, "a text"), |entry| match &entry.value {
        OptionValue::Text(text) => Some(text.clone()),
        OptionValue::Null => Some(String::new()),
        OptionValue::Number(_) | OptionValue::Param(_) => None,
    })
}

/// Takes a parameter or an expression.
pub(super) fn given_value(tokens: &mut Tokens<'_>) -> Result<GivenValue> {
    Ok(match tokens.param()? {
        Some(number) => Given::Param(number),
        None => Given::Value(Box::new(tokens.expr()?)),
    })
}

pub(super) fn consume_options(
    tokens: &mut Tokens<'_>,
    has_group: bool,
) -> Result<Option<ConsumeOptions>> {
    if !tokens.peek_words(&["WITH"]) {
        return Ok(None);
    }
    let at = tokens.location();
    let mut options = Options::parse(tokens)?;
    let is_json = options
        .take("payload_format")
        .map(|entry| match &entry.value {
            OptionValue::Text(text) if text.eq_ignore_ascii_case("json") => Ok(true),
            OptionValue::Text(text) if text.eq_ignore_ascii_case("bytes") => Ok(false),
            _ => Err(entry.expected("'json' or 'bytes'")),
        });
    let chosen = ConsumeOptions {
        timeout_seconds: given_number(&mut options, "timeout_seconds")?,
        lease_seconds: given_number(&mut options, "lease_seconds")?,
        has_json_payloads: is_json.transpose()?.unwrap_or(false),
    };
    options.none_left("timeout_seconds, lease_seconds and payload_format")?;
    if chosen.lease_seconds.is_some() && !has_group {
        return Err(invalid("option lease_seconds requires a GROUP", at));
    }
    Ok(Some(chosen))
}

pub(super) fn nack_options(tokens: &mut Tokens<'_>) -> Result<NackOptions> {
    let mut options = Options::parse(tokens)?;
    let chosen = NackOptions {
        error: given_text(&mut options, "error")?,
        count_attempt: given_flag(&mut options, "count_attempt")?,
        reject: given_flag(&mut options, "reject")?,
    };
    options.none_left("error, count_attempt and reject")?;
    Ok(chosen)
}

pub(super) fn publish(tokens: &mut Tokens<'_>) -> Result<Statement> {
    tokens.expect_words(&["INTO"])?;
    let topic = tokens.qualified_name("a topic")?;
    let at = tokens.location();
    let names = match tokens.at_names() {
        true => tokens.parenthesized(|tokens| tokens.name("a column"))?,
        false => vec!["key".to_owned(), "payload".to_owned()],
    };
    let position = |column| names.iter().position(|name| name == column);
    let all = ["key", "payload", "tenant", "priority"].map(position);
    let is_whole = all.iter().flatten().count() == names.len();
    let (true, [key_at, Some(payload_at), tenant_at, priority_at]) = (is_whole, all) else {
        let message = "the columns of PUBLISH are payload, and optionally key, tenant and priority";
        return Err(invalid(message, at));
    };
    Ok(Statement::Publish(Box::new(Publish {
        topic,
        key_at,
        payload_at,
        tenant_at,
        priority_at,
        source: insert_source(tokens)?,
    })))
}
