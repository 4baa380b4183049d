//! Keeps the reading of long SQL texts from delaying other connections.
//!
//! Before the SQL service gets a text, the connection splits it into statements and looks for the
//! places of parameters. For a text of the maximum length, this takes much time and memory.

use tokio::sync::Semaphore;
use tokio::task::block_in_place;
use types::limits::SQL_INLINE_MAX_BYTES;

use crate::limits::PG_LONG_TEXTS_MAX;

static TURNS: Semaphore = Semaphore::const_new(PG_LONG_TEXTS_MAX);

/// Returns `parse(text)`. A long text waits for its turn, and other connections move to another
/// thread while it is read.
pub async fn read<'a, T>(text: &'a str, parse: impl FnOnce(&'a str) -> T) -> T {
    if text.len() <= SQL_INLINE_MAX_BYTES {
        return parse(text);
    }
    // This cannot fail, because the semaphore is never closed.
    let _turn = TURNS.acquire().await;
    block_in_place(|| parse(text))
}
