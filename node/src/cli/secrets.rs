//! Recognizes SQL that the history and error messages must not repeat.
//!
//! Such SQL is often invalid, with a misspelled keyword or an open quote. So this searches the
//! text and not its tokens, and hides too much rather than too little.

use sql::statement::WAKE_SECRET_PREFIX;

/// Parts of the keywords and options that take a secret, or a URL that may have one.
const MARKS: [&str; 4] = ["password", "wake_", WAKE_SECRET_PREFIX, "files_to"];

/// Returns true if the text may contain a password or another secret.
pub fn may_have_secret(sql: &str) -> bool {
    let sql = sql.to_lowercase();
    let parts = sql.split(|c: char| !c.is_alphanumeric() && c != '_');
    let words: Vec<&str> = parts.filter(|word| !word.is_empty()).collect();
    let is_account = |words: &[&str]| match words {
        ["create" | "alter", "user" | "role", name] => *name != "table",
        _ => false,
    };
    MARKS.iter().any(|mark| sql.contains(*mark)) || words.windows(3).any(is_account)
}
