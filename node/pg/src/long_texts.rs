//! Keeps the reading of long SQL texts from delaying other connections.
//!
//! Before the SQL service gets a text, the connection splits it into statements and looks for the
//! places of parameters. For a text of the maximum length, this takes much time and memory.

use std::borrow::Cow;
use std::ops::Range;
use std::time::{Duration, Instant};

use sql::Param;
use sql::parse::{shorten, split_traced};
use types::Result;
use types::limits::{DEADLINE_DEFAULT_MS, SQL_INLINE_MAX_BYTES, SQL_MAX_BYTES};
use types::trace::TraceParent;
use types::value::Value;

use super::calls::Client;

/// Returns `parse(text)`. A long text is read on a thread of its user.
///
/// # Errors
/// Those of a statement that waits for a thread.
pub async fn read<T: Send + 'static>(
    client: &Client,
    text: &str,
    parse: impl FnOnce(&str) -> T + Send + 'static,
) -> Result<T> {
    if text.len() <= SQL_INLINE_MAX_BYTES {
        return Ok(parse(text));
    }
    let deadline = Instant::now() + Duration::from_millis(DEADLINE_DEFAULT_MS);
    let edge = Box::pin(client.admission.opened(deadline)).await?;
    let caller = (client.caller.user.as_str(), deadline);
    edge.dispatcher.sql().tokenize(caller, text, parse).await
}

/// The text of one statement.
pub struct StatementText<'a> {
    pub text: Cow<'a, str>,
    /// The strings that [`shorten`] has taken out of the text.
    pub literals: Literals,
}

/// The values of a statement's last parameters, which the client has written as strings.
#[derive(Default)]
pub struct Literals {
    /// The number of the parameters before them.
    pub first: usize,
    pub values: Vec<String>,
}

impl Literals {
    /// Returns the values as parameters.
    pub fn params(values: impl IntoIterator<Item = String>) -> impl Iterator<Item = Param> {
        values.into_iter().map(|text| Value::Text(text).into())
    }
}

impl<'a> From<&'a str> for StatementText<'a> {
    fn from(text: &'a str) -> StatementText<'a> {
        StatementText {
            text: text.into(),
            literals: Literals::default(),
        }
    }
}

/// Same as [`split_traced`], or [`shorten`] for a longer text, with the errors of [`read`].
pub async fn split<'a>(
    client: &Client,
    text: &'a str,
) -> Result<(Vec<StatementText<'a>>, Option<TraceParent>)> {
    if text.len() <= SQL_INLINE_MAX_BYTES {
        let (statements, traceparent) = split_traced(text)?;
        return Ok((
            statements.into_iter().map(Into::into).collect(),
            traceparent,
        ));
    }
    if text.len() > SQL_MAX_BYTES {
        let statements = read(client, text, shorten).await??.into_iter();
        let statements = statements.map(|of| StatementText {
            text: of.text.into(),
            literals: Literals {
                first: of.params,
                values: of.literals,
            },
        });
        return Ok((statements.collect(), None));
    }
    let places = |text: &str| -> Result<(Vec<Range<usize>>, _)> {
        let (statements, traceparent) = split_traced(text)?;
        let place = |statement: &str| {
            let start = statement.as_ptr().addr() - text.as_ptr().addr();
            start..start + statement.len()
        };
        Ok((statements.into_iter().map(place).collect(), traceparent))
    };
    let (places, traceparent) = read(client, text, places).await??;
    let statements = places.into_iter().map(|place| text[place].into());
    Ok((statements.collect(), traceparent))
}
