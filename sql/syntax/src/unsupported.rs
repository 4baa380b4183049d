//! PostgreSQL's features that do not exist here, and what to use instead. `unsupported.txt` lists
//! them for the parser and the planner, and `docs/sql/unsupported.md` for users.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use sqlparser::tokenizer::Token;

/// A feature that does not exist here.
struct Feature {
    /// The name of the feature and, after a semicolon, what to use instead.
    text: &'static str,
    /// The kinds of its objects, as CREATE, ALTER and DROP name them.
    objects: Vec<&'static str>,
    /// Other statements that use it. `…` separates the start of a statement from words that are
    /// anywhere in the rest. `|` separates alternatives. `*` stands for any characters of a token,
    /// and `×` for an asterisk.
    syntax: Vec<&'static str>,
    /// The names of its types, functions and operators.
    names: Vec<&'static str>,
    /// The names of its views in `information_schema`.
    views: Vec<&'static str>,
    /// The names of its settings.
    settings: Vec<&'static str>,
}

static FEATURES: LazyLock<Vec<Feature>> = LazyLock::new(|| {
    let mut features: Vec<Feature> = Vec::new();
    for line in include_str!("unsupported.txt").lines() {
        let uses = line
            .strip_prefix("  ")
            .and_then(|uses| uses.split_once(": "));
        let Some((kind, list)) = uses else {
            features.push(Feature {
                text: line,
                objects: Vec::new(),
                syntax: Vec::new(),
                names: Vec::new(),
                views: Vec::new(),
                settings: Vec::new(),
            });
            continue;
        };
        let Some(feature) = features.last_mut() else {
            continue;
        };
        match kind {
            "objects" => feature.objects.extend(list.split(", ")),
            "syntax" => feature.syntax.push(list),
            "views" => feature.views.extend(list.split(' ')),
            "settings" => feature.settings.extend(list.split(' ')),
            _ => feature.names.extend(list.split(' ')),
        }
    }
    features
});

static BY_NAME: LazyLock<BTreeMap<&str, &Feature>> = LazyLock::new(|| {
    let names = |feature: &'static Feature| feature.names.iter().map(move |name| (*name, feature));
    FEATURES.iter().flat_map(names).collect()
});

/// Words that can be between CREATE or DROP and the kind of an object.
const OPTIONAL: &str = "OR|REPLACE|CONSTRAINT|DEFAULT|TRUSTED|PROCEDURAL";

/// Returns the error message for a type, function or operator that belongs to one of these
/// features. `name` is in lower case.
pub fn of_name(name: &str) -> Option<String> {
    Some(BY_NAME.get(name)?.message(name))
}

/// Returns the error message for a table or view that only PostgreSQL's catalog has. `name` may
/// begin with a schema.
pub fn of_relation(name: &str) -> Option<String> {
    if let Some(view) = name.strip_prefix("information_schema.") {
        let found = FEATURES.iter().find(|of| of.views.contains(&view))?;
        return Some(found.message(view));
    }
    let plain = name.strip_prefix("pg_catalog.").unwrap_or(name);
    of_name(plain).filter(|_| plain.starts_with("pg_"))
}

/// Returns the error message for a setting that only PostgreSQL has. `name` is in lower case.
pub fn of_setting(name: &str) -> Option<String> {
    let found = FEATURES.iter().find(|of| of.settings.contains(&name))?;
    Some(found.message(name))
}

impl Feature {
    /// Returns the error message for one of the feature's names.
    fn message(&self, name: &str) -> String {
        match self.text.split_once("; ") {
            Some((feature, instead)) if !feature.eq_ignore_ascii_case(name) => {
                format!("not supported: {name} ({feature}); {instead}")
            }
            _ => format!("not supported: {}", self.text),
        }
    }
}

/// Returns the error message for an invalid statement that uses one of these features. `tokens` are
/// those of the statement, without spaces and comments.
pub fn of_statement(tokens: &[&Token]) -> Option<String> {
    let object = object(tokens);
    let has_object = |feature: &&Feature| {
        let mut kinds = feature.objects.iter();
        kinds.any(|kind| starts_with(object, kind))
    };
    let has_syntax = |feature: &&Feature| {
        let mut syntax = feature.syntax.iter();
        syntax.any(|syntax| matches(tokens, syntax))
    };
    let found = FEATURES.iter().find(has_object);
    let found = found.or_else(|| FEATURES.iter().find(has_syntax))?;
    Some(format!("not supported: {}", found.text))
}

/// Returns the kinds of objects that do not exist here, such as `EVENT TRIGGER`.
pub fn objects() -> impl Iterator<Item = &'static str> {
    let objects = FEATURES.iter().flat_map(|feature| &feature.objects);
    objects.copied()
}

/// Returns the tokens from the kind of the statement's object on. They are empty if the statement
/// names no kind.
fn object<'a>(tokens: &'a [&'a Token]) -> &'a [&'a Token] {
    let before = match () {
        () if starts_with(tokens, "CREATE|ALTER|DROP") => Some(0),
        () if starts_with(tokens, "COMMENT|GRANT|REVOKE") => {
            tokens.iter().position(|token| is(token, "ON"))
        }
        () => None,
    };
    let after = before.map_or(tokens.len(), |before| before + 1);
    let optional = tokens[after..]
        .iter()
        .take_while(|token| is(token, OPTIONAL));
    &tokens[after + optional.count()..]
}

fn matches(tokens: &[&Token], syntax: &str) -> bool {
    let Some((start, words)) = syntax.split_once(" … ") else {
        return starts_with(tokens, syntax);
    };
    let mut rest = start.split(' ').count()..tokens.len();
    starts_with(tokens, start) && rest.any(|at| starts_with(&tokens[at..], words))
}

fn starts_with(tokens: &[&Token], words: &str) -> bool {
    let mut tokens = tokens.iter();
    let mut words = words.split(' ');
    words.all(|word| tokens.next().is_some_and(|token| is(token, word)))
}

/// Returns true if the token is one of the words, which `|` separates.
fn is(token: &Token, words: &str) -> bool {
    let text = match token {
        Token::Word(word) if word.quote_style.is_none() => word.value.as_str(),
        Token::SingleQuotedString(_) | Token::DollarQuotedString(_) => "'",
        Token::LParen => "(",
        Token::RParen => ")",
        Token::LBracket => "[",
        Token::Eq => "=",
        Token::Mul => "×",
        _ => "",
    };
    words.split('|').any(|word| match word.strip_prefix('*') {
        Some(end) => {
            let start = text.len().checked_sub(end.len());
            let found = start.and_then(|start| text.get(start..));
            found.is_some_and(|found| found.eq_ignore_ascii_case(end))
        }
        None => text.eq_ignore_ascii_case(word),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_documentation_lists_all_features() {
        let page = include_str!("../../../docs/sql/unsupported.md").replace('`', "");
        for feature in FEATURES.iter() {
            let (name, instead) = feature.text.split_once("; ").unwrap_or((feature.text, ""));
            let (start, end) = (format!("| {name}"), format!("| {instead}"));
            let is_row = |line: &str| line.starts_with(&start) && line.contains(&end);
            assert!(page.lines().any(is_row), "{}", feature.text);
        }
    }

    #[test]
    fn names_of_types_and_functions_explain_the_feature() {
        for (name, message) in [
            (
                "tsrange",
                "not supported: tsrange (range types); use a column for each bound",
            ),
            ("xml", "not supported: XML; use TEXT"),
        ] {
            assert_eq!(of_name(name).as_deref(), Some(message));
        }
        assert_eq!(of_name("lower"), None);
    }
}
