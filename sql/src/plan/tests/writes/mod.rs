//! Tests the statements that change rows.

mod joined;
mod merge;
mod rounds;
mod truncate;
mod upserts;
mod with;
