//! Queries that call `set_config`, as in `SELECT set_config('app.user', $1, true)`. The session
//! changes its settings itself, so the SQL service only calculates the arguments. Drivers also
//! select the old value, as in `SELECT current_setting('jit'), set_config('jit', 'off', false)`.

use super::words::{identifier, mentions};

/// A query that consists only of calls of `set_config` and `current_setting`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetConfig {
    /// The columns of the result, one for each call.
    pub columns: Vec<Column>,
    /// A query that returns, as texts, the arguments of each `set_config` and the result of each
    /// `current_setting`.
    pub query: String,
}

/// A column of the result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Column {
    pub name: String,
    /// True for `set_config`, for which [`SetConfig::query`] returns three texts: the name of the
    /// setting, its value, and whether the change ends with the transaction. False for
    /// `current_setting`, for which it returns one.
    pub is_change: bool,
}

/// The casts that convert the arguments of `set_config` to text. They also determine the types of
/// parameters.
const ARGUMENTS: [&str; 3] = ["::TEXT", "::TEXT", "::BOOLEAN::TEXT"];

impl SetConfig {
    /// Parses the part of a query after SELECT. Returns `None` unless it consists only of calls of
    /// `set_config` and `current_setting`, and changes a setting.
    pub fn parse(text: &str) -> Option<SetConfig> {
        let (mut columns, mut texts) = (Vec::new(), Vec::new());
        let mut rest = text;
        loop {
            let call = without_prefix(rest, "pg_catalog.").unwrap_or(rest);
            let (function, call) = match without_prefix(call, "set_config") {
                Some(call) => ("set_config", call),
                None => ("current_setting", without_prefix(call, "current_setting")?),
            };
            let is_change = function == "set_config";
            let (arguments, after) = split_arguments(call.trim_start().strip_prefix('(')?)?;
            let reads = !is_change
                || arguments
                    .iter()
                    .any(|text| mentions(text, "current_setting"));
            match is_change {
                // The query runs before any change, so this call would use the old value.
                _ if reads && columns.iter().any(|column: &Column| column.is_change) => {
                    return None;
                }
                true if arguments.len() != ARGUMENTS.len() => return None,
                true => {
                    let arguments = arguments.iter().zip(ARGUMENTS);
                    texts.extend(arguments.map(|(text, cast)| format!("({text}){cast}")));
                }
                false => texts.push(format!("{function}({})", arguments.join(","))),
            }
            let end = after.find(',').unwrap_or(after.len());
            let (alias, next) = after.split_at(end);
            columns.push(Column {
                name: column_name(alias, function)?,
                is_change,
            });
            match next.strip_prefix(',') {
                Some(next) => rest = next.trim_start(),
                None => break,
            }
        }
        let query = format!("SELECT {}", texts.join(", "));
        let changes = columns.iter().any(|column| column.is_change);
        changes.then_some(SetConfig { columns, query })
    }
}

/// Returns the text after a prefix. The comparison ignores case.
fn without_prefix<'a>(text: &'a str, prefix: &str) -> Option<&'a str> {
    let (start, rest) = text.split_at_checked(prefix.len())?;
    start.eq_ignore_ascii_case(prefix).then_some(rest)
}

/// Splits the arguments of a call from the text after its closing parenthesis.
fn split_arguments(text: &str) -> Option<(Vec<&str>, &str)> {
    let (mut arguments, mut start) = (Vec::new(), 0);
    let (mut quote, mut depth) = (None, 0_usize);
    for (at, c) in text.char_indices() {
        match (quote, c) {
            (Some(open), c) if c == open => quote = None,
            (Some(_), _) => {}
            (None, '\'' | '"') => quote = Some(c),
            (None, '(' | '[') => depth += 1,
            (None, ',') if depth == 0 => {
                arguments.push(&text[start..at]);
                start = at + 1;
            }
            (None, ')') if depth == 0 => {
                arguments.push(&text[start..at]);
                return Some((arguments, text[at + 1..].trim()));
            }
            (None, ')' | ']') => depth = depth.checked_sub(1)?,
            _ => {}
        }
    }
    None
}

/// Returns the name of a result column from the text after the call: nothing, or an alias. Returns
/// none for any other text, such as a cast.
fn column_name(alias: &str, function: &str) -> Option<String> {
    let alias = alias.trim();
    let name = match without_prefix(alias, "as ") {
        Some(name) => name.trim(),
        None if alias.is_empty() => return Some(function.to_owned()),
        None => alias,
    };
    let inner = name
        .strip_prefix('"')
        .and_then(|name| name.strip_suffix('"'));
    let is_name = match inner {
        Some(inner) => !inner.is_empty() && !inner.contains('"'),
        None => {
            !name.starts_with(|c: char| c.is_ascii_digit())
                && name.chars().all(|c| c.is_alphanumeric() || c == '_')
        }
    };
    is_name.then(|| identifier(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_queries_without_other_parts_are_parsed() {
        let parsed = |text: &str| {
            let calls = SetConfig::parse(text)?;
            let columns = calls.columns.into_iter().map(|column| column.name);
            Some((columns.collect::<Vec<String>>(), calls.query))
        };
        let one = |column: &str, query: &str| Some((vec![column.to_owned()], query.to_owned()));
        assert_eq!(
            parsed("set_config('app.user', $1, true)"),
            one(
                "set_config",
                "SELECT ('app.user')::TEXT, ( $1)::TEXT, ( true)::BOOLEAN::TEXT"
            )
        );
        assert_eq!(
            parsed("pg_catalog.SET_CONFIG ('a','it''s, (', f(1, 2) = 2) AS \"Is done\""),
            one(
                "Is done",
                "SELECT ('a')::TEXT, ('it''s, (')::TEXT, ( f(1, 2) = 2)::BOOLEAN::TEXT"
            )
        );
        let two = "set_config('a', '1', true), set_config('b', '2', true) b";
        let columns = parsed(two).map(|(columns, _)| columns);
        assert_eq!(columns, Some(vec!["set_config".into(), "b".into()]));
        let with_old = "current_setting('a') AS old, set_config('a', '1', false) AS new";
        assert_eq!(
            parsed(with_old),
            Some((
                vec!["old".to_owned(), "new".to_owned()],
                "SELECT current_setting('a'), ('a')::TEXT, ( '1')::TEXT, ( false)::BOOLEAN::TEXT"
                    .to_owned()
            ))
        );
        for other in [
            "current_setting('a')",
            "set_config('a', 'b', true), current_setting('a')",
            "set_config('a', 'b', true), 1",
            "set_config('a', 'b', true) FROM t",
            "set_config('a', 'b', true)::CHAR",
            "set_config('a', 'b', true)||'c'",
            "set_config('a', 'b')",
            "set_config('a', 'b', true",
            "set_configs('a', 'b', true)",
            "1",
            "",
        ] {
            assert_eq!(parsed(other), None, "{other}");
        }
    }
}
