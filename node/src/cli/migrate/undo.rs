//! Recognises the files, and the parts of files, with which other tools undo a migration.

use crate::cli::sql::statements::Comment;

/// The comments with which dbmate, goose, sql-migrate and node-pg-migrate begin such a part, in
/// lower case and without spaces. `duet migrate` of b694e21f knew only these.
const DOWN: [&str; 4] = [
    "migrate:down",
    "+goosedown",
    "+migratedown",
    "downmigration",
];
/// Their comments for the other part.
const UP: [&str; 4] = ["migrate:up", "+gooseup", "+migrateup", "upmigration"];
/// Those of MyBatis, Play, tern and node-sqlite, in the same form.
const OTHER_DOWN: [&str; 4] = ["//@undo", "!downs", "createabove/dropbelow", "down"];
/// Words that make a comment look like the start of such a part.
const UNDO_WORDS: [&str; 9] = [
    "down",
    "downs",
    "downgrade",
    "undo",
    "rollback",
    "back",
    "revert",
    "reverse",
    "teardown",
];
/// The words that such a comment can have beside them.
const OTHER_WORDS: [&str; 12] = [
    "migrate",
    "migration",
    "migrations",
    "roll",
    "section",
    "script",
    "sql",
    "begin",
    "start",
    "here",
    "below",
    "duet",
];

/// The meaning of a comment line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Marker {
    /// It begins the part that applies the migration.
    Up,
    /// It begins the part that undoes it.
    Down,
    /// The same, but b694e21f has run that part.
    NewDown,
    /// It is nothing but words about undoing.
    Unknown,
}

/// Returns a comment in lower case, without spaces and without dashes around it.
pub fn plain(comment: &Comment<'_>) -> String {
    let words = comment.text.trim_start_matches('-').split_whitespace();
    words.collect::<String>().to_lowercase()
}

/// Returns the meaning of a comment line, if it has one.
pub fn marker(comment: &Comment<'_>) -> Option<Marker> {
    let plain = plain(comment);
    // The tools with a prefix allow options after their markers.
    let is = |marker: &&str| match marker.contains([':', '+']) {
        true => plain.starts_with(marker),
        false => plain == *marker,
    };
    // node-pg-migrate allows any text after its words. A sentence is more likely prose.
    let has_title = |title: &str| {
        let rest = plain.strip_prefix(title);
        rest.is_some_and(|rest| !rest.starts_with(char::is_alphabetic))
    };
    let text = comment.text.to_lowercase();
    let words = text.split(|of: char| !of.is_alphanumeric());
    let mut words = words.filter(|word| !word.is_empty() && !OTHER_WORDS.contains(word));
    if DOWN.iter().any(is) {
        Some(Marker::Down)
    } else if UP.iter().any(is) || has_title("upmigration") || ["up", "!ups"].iter().any(is) {
        Some(Marker::Up)
    } else if has_title("downmigration") || OTHER_DOWN.contains(&plain.trim_end_matches('-')) {
        Some(Marker::NewDown)
    } else {
        let is_undo = |word: &str| UNDO_WORDS.contains(&word);
        (words.clone().next().is_some() && words.all(is_undo)).then_some(Marker::Unknown)
    }
}

/// Returns true if a file undoes a migration, as its name says among the names in its directory.
pub fn is_undo_file(name: &str, all: &[String]) -> bool {
    let lower = name.to_lowercase();
    let stem = lower.strip_suffix(".sql").unwrap_or(&lower);
    let parts: Vec<&str> = stem.split('.').collect();
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|of| of.is_ascii_digit());
    let is_undo = |part: &&str| ["down", "rollback", "undo"].contains(part);
    // golang-migrate and yoyo have `x.down.sql`, and Postgrator `001.undo.x.sql`.
    let has_part = parts[1..].last().is_some_and(is_undo)
        || matches!(parts[..], [number, "undo", ..] if is_number(number));
    // db-migrate has `x-down.sql` beside `x-up.sql`, and Flyway `U1__x.sql` beside `V1__x.sql`.
    let has = |meant: &dyn Fn(&str) -> bool| all.iter().any(|of| meant(&of.to_lowercase()));
    let start = stem.strip_suffix("down");
    let start = start.filter(|start| start.is_empty() || start.ends_with(['-', '_']));
    let version = stem
        .strip_prefix('u')
        .and_then(|rest| rest.split_once("__"));
    has_part
        || start.is_some_and(|start| has(&|of| of == format!("{start}up.sql")))
        || version.is_some_and(|(version, _)| has(&|of| of.starts_with(&format!("v{version}__"))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_that_only_contains_such_a_word_is_a_migration() {
        let undoing = "1.down.sql 2_a.ROLLBACK.sql 003.undo.a.sql 4.undo.sql 5_a.undo.sql \
                       6-a-down.sql U7.1__a.sql down.sql";
        let others = "003.do.a.sql 6-a-up.sql V7.1__a.sql up.sql 8_scale_down.sql 9_undo_log.sql \
                      10.do.undo_log.sql 11_add_undo.sql users__a.sql undo.sql 12.markdown.sql";
        let all: Vec<String> = [undoing, others]
            .iter()
            .flat_map(|names| names.split_whitespace().map(str::to_owned))
            .collect();
        let found = all.iter().filter(|name| is_undo_file(name, &all));
        assert_eq!(Vec::from_iter(found.cloned()).join(" "), undoing);
    }
}
