//! Keeps the reading of long SQL texts from delaying other connections.
//!
//! Before the SQL service gets a text, the connection splits it into statements and looks for the
//! places of parameters. For a text of the maximum length, this takes much time and memory.

use std::ops::Range;
use std::time::{Duration, Instant};

use sql::parse::split_traced;
use types::Result;
use types::limits::{DEADLINE_DEFAULT_MS, SQL_INLINE_MAX_BYTES, SQL_MAX_BYTES};
use types::trace::TraceParent;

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

/// Same as [`split_traced`], with the errors of [`read`].
pub async fn split<'a>(
    client: &Client,
    text: &'a str,
) -> Result<(Vec<&'a str>, Option<TraceParent>)> {
    // A text above the limit is refused unread.
    if !(SQL_INLINE_MAX_BYTES..=SQL_MAX_BYTES).contains(&text.len()) {
        return split_traced(text);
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
    let statements = places.into_iter().map(|place| &text[place]);
    Ok((statements.collect(), traceparent))
}
