//! The columns of FORCE_QUOTE, FORCE_NULL and FORCE_NOT_NULL.

use std::collections::BTreeSet;

use types::{Error, ErrorCode};

/// Returns for each of the copied columns whether an option applies to it. `listed` is the value of
/// the option, and is empty for `*`.
///
/// # Errors
/// `INVALID_SQL` if a listed column is not copied.
pub fn columns(
    option: &str,
    listed: Option<&[String]>,
    names: &[&str],
) -> types::Result<Vec<bool>> {
    let Some(listed) = listed else {
        return Ok(vec![false; names.len()]);
    };
    let known: BTreeSet<&str> = names.iter().copied().collect();
    let listed: BTreeSet<&str> = listed.iter().map(String::as_str).collect();
    if let Some(name) = listed.difference(&known).next() {
        let message = format!("{option} column \"{name}\" not referenced by COPY");
        return Err(Error::new(ErrorCode::InvalidSql, message));
    }
    let applies = |name: &&str| listed.is_empty() || listed.contains(name);
    Ok(names.iter().map(applies).collect())
}
