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
/// Those of MyBatis, Play and tern, in the same form.
const OTHER_DOWN: [&str; 3] = ["//@undo", "!downs", "createabove/dropbelow"];
/// Words that mark a comment as the start of such a part, or a name as that of such a file.
const UNDO_WORDS: [&str; 8] = [
    "down",
    "downs",
    "downgrade",
    "undo",
    "rollback",
    "revert",
    "reverse",
    "teardown",
];
/// The words in the name of a file that stand where its undo file has one of [`UNDO_WORDS`].
const DO_WORDS: [&str; 6] = ["up", "upgrade", "do", "apply", "forward", "deploy"];
/// The words that such a comment can have beside them.
const OTHER_WORDS: [&str; 11] = [
    "migrate",
    "migration",
    "migrations",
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

/// Returns the meaning of a comment line, if it has one. `has_up` is true after [`Marker::Up`], and
/// `is_header` above all statements.
pub fn marker(comment: &Comment<'_>, has_up: bool, is_header: bool) -> Option<Marker> {
    let plain = plain(comment);
    // The tools with a prefix allow options after their markers.
    let is = |marker: &&str| match marker.contains([':', '+']) {
        true => plain.starts_with(marker),
        false => plain == *marker,
    };
    // node-pg-migrate allows any text after its words. Without its first marker, a sentence is more
    // likely prose, and so is any text in a header.
    let is_titled_down = plain
        .strip_prefix("downmigration")
        .is_some_and(|rest| match is_header {
            true => has_up || !rest.contains(char::is_alphabetic),
            false => has_up || !rest.starts_with(char::is_alphabetic),
        });
    if DOWN.iter().any(is) && !comment.is_block {
        Some(Marker::Down)
    } else if comment.is_inside {
        None
    } else if comment.is_block {
        is_about_undoing(comment).then_some(Marker::Unknown)
    } else if UP.iter().any(is) || plain.starts_with("upmigration") || plain == "!ups" {
        Some(Marker::Up)
    } else if is_titled_down || OTHER_DOWN.contains(&plain.trim_end_matches('-')) {
        Some(Marker::NewDown)
    } else {
        is_about_undoing(comment).then_some(Marker::Unknown)
    }
}

/// Returns true if a comment has only words about undoing, apart from the name of a tool before
/// them, and from numbers or the name of a migration.
fn is_about_undoing(comment: &Comment<'_>) -> bool {
    let text = comment.text.to_lowercase().replace("roll back", "rollback");
    let words = text.split(|of: char| !of.is_alphanumeric() && of != '_');
    let mut words = Vec::from_iter(words.filter(|word| word.contains(char::is_alphabetic)));
    if let [.., "for" | "of", _] = words[..] {
        words.truncate(words.len() - 2);
    }
    let is_undo = |word: &&str| UNDO_WORDS.contains(word);
    let first = text.split_whitespace().next().unwrap_or_default();
    let has_tool = first.starts_with(['+', '@']) || first.trim_end_matches(':').contains(':');
    let mut others = words.iter().skip(usize::from(has_tool));
    words.iter().any(is_undo) && others.all(|word| is_undo(word) || OTHER_WORDS.contains(word))
}

/// Returns true if a file undoes a migration, as its name says among the names in its directory.
pub fn is_undo_file(name: &str, all: &[String]) -> bool {
    let lower = name.to_lowercase();
    let stem = lower.strip_suffix(".sql").unwrap_or(&lower);
    let parts: Vec<&str> = stem.split('.').collect();
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|of| of.is_ascii_digit());
    let is_undo = |part: &&str| ["down", "rollback", "undo", "revert"].contains(part);
    // Postgrator has `001.undo.x.sql`, and golang-migrate and yoyo `x.down.sql`.
    let has_part = match parts[..] {
        [number, way @ ("do" | "undo"), ..] if is_number(number) => way == "undo",
        _ => parts[1..].last().is_some_and(is_undo),
    };
    // Flyway has `U1__x.sql` beside `V1__x.sql`.
    let has = |meant: &dyn Fn(&str) -> bool| all.iter().any(|of| meant(&of.to_lowercase()));
    let version = |name: &str| name.split("__").next().map(|of| of.replace(".sql", ""));
    let versioned = lower
        .strip_prefix('u')
        .filter(|rest| rest.starts_with(char::is_numeric));
    has_part
        || all.iter().any(|other| undoes(name, other))
        || versioned
            .is_some_and(|own| has(&|of| of.strip_prefix('v').and_then(version) == version(own)))
}

/// Returns true if a name is that of another file, or its version, with one more word about
/// undoing. The other file can have a word such as `up` instead, as in db-migrate.
fn undoes(name: &str, other: &str) -> bool {
    let own = words(name);
    let undo_words = (0..own.len()).filter(|at| UNDO_WORDS.contains(&own[*at].as_str()));
    let mut rests = undo_words.map(|at| [&own[..at], &own[at + 1..]].concat());
    rests.any(|rest| {
        let all = words(other);
        let mut plain = all.clone();
        plain.retain(|word| !DO_WORDS.contains(&word.as_str()));
        let is_version = |word: &&String| word.trim_start_matches('v').parse::<u64>().is_ok();
        let version = all.iter().take_while(is_version);
        let is_migration = other.to_lowercase().ends_with(".sql") && all != own;
        let has_same_version = !rest.is_empty() && version.eq(&rest);
        is_migration && (all == rest || plain == rest || has_same_version)
    })
}

/// Returns the words of a name in lower case, without its extension.
fn words(name: &str) -> Vec<String> {
    let stem = name.rsplit_once('.').map_or(name, |(stem, _)| stem);
    let mut spaced = String::new();
    for letter in stem.chars() {
        if letter.is_uppercase() && spaced.ends_with(char::is_lowercase) {
            spaced.push(' ');
        }
        spaced.push(letter);
    }
    let words = spaced.split(|of: char| !of.is_alphanumeric());
    words
        .filter(|word| !word.is_empty())
        .map(str::to_lowercase)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_that_only_contains_such_a_word_is_a_migration() {
        let undoing = "1.down.sql 2_a.ROLLBACK.sql 003.undo.a.sql 4.undo.sql 5_a.undo.sql \
                       6-a-down.sql U7.1__a.sql down.sql U13.sql 14_down_a.sql 15.revert.sql \
                       17_nick_down.sql 17-rollback-nick.sql 18_NickUndo.SQL 19_down.sql \
                       20_scale_down_down.sql 21_a_downgrade.sql undo.sql";
        let others = "003.do.a.sql 6-a-up.sql V7.1__a.sql up.sql 8_scale_down.sql 9_undo_log.sql \
                      10.do.undo_log.sql 11_add_undo.sql users__a.sql 12.markdown.sql \
                      V13.sql 14_up_a.sql 16.do.undo.sql 17_nick.sql 18_Nick.sql 19_a.sql \
                      20_scale_down.sql 21_a_upgrade.sql 22_nick_down.sql 8_add_users.sql";
        let all: Vec<String> = [undoing, others]
            .iter()
            .flat_map(|names| names.split_whitespace().map(str::to_owned))
            .collect();
        let found = all.iter().filter(|name| is_undo_file(name, &all));
        assert_eq!(Vec::from_iter(found.cloned()).join(" "), undoing);
    }
}
