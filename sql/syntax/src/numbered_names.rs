//! Names of result columns with a number that makes them unique for the planner. Results show them
//! without the number.

/// Separates a repeated name from the number that makes it unique. It is an invisible character
/// that identifiers do not contain.
pub const REPEATED: char = '\u{2063}';

/// Returns a name that differs from those of the other columns. Results show it as `name`.
pub fn numbered(name: &str, at: usize) -> String {
    format!("{name}{REPEATED}{at}")
}

/// Removes the number that [`numbered`] adds to repeated names.
pub fn shown(planned: &str) -> &str {
    planned.split(REPEATED).next().unwrap_or(planned)
}

/// Removes the numbers of repeated names from the text of a message or plan.
pub fn without_numbers(text: &str) -> String {
    let mut parts = text.split(REPEATED);
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |shown, part| {
        shown + part.trim_start_matches(|c: char| c.is_ascii_digit())
    })
}
