//! Parses CREATE VIEW, ALTER VIEW and DROP VIEW.

use sqlparser::ast::Ident;
use sqlparser::tokenizer::Token;
use types::Result;
use types::schema::CheckOption;

use super::alter::{rename, set_namespace};
use super::clauses::{drop_relations, if_exists, if_not_exists};
use super::column_sequences::changes_sequences;
use super::dialect::BoundedDialect;
use super::dml;
use super::no_effect::owner;
use super::options::{OptionValue, Options};
use super::tokens::{Tokens, invalid};
use crate::statement::{AlterTable, CreateView, OwnedKind, RelationKind, Statement, TableChange};

/// Takes the words between CREATE and the name of a view. Returns whether they contain OR REPLACE
/// and RECURSIVE, or `None` for other objects.
pub(super) fn kind(tokens: &mut Tokens<'_>) -> Option<(bool, bool)> {
    let kinds: [(&[&str], _); 4] = [
        (&["VIEW"], (false, false)),
        (&["RECURSIVE", "VIEW"], (false, true)),
        (&["OR", "REPLACE", "VIEW"], (true, false)),
        (&["OR", "REPLACE", "RECURSIVE", "VIEW"], (true, true)),
    ];
    let mut kinds = kinds.into_iter();
    kinds.find_map(|(words, kind)| tokens.take_words(words).then_some(kind))
}

/// Parses CREATE VIEW after VIEW. `is_recursive` is true for CREATE RECURSIVE VIEW, whose query can
/// read the view itself.
pub(super) fn create(
    tokens: &mut Tokens<'_>,
    or_replace: bool,
    is_recursive: bool,
) -> Result<Statement> {
    let at = tokens.location();
    let if_not_exists = if_not_exists(tokens)?;
    if if_not_exists && or_replace {
        let message = "OR REPLACE and IF NOT EXISTS cannot be used together";
        return Err(invalid(message, at));
    }
    let name = tokens.qualified_name("a view")?;
    let columns = if tokens.take(&Token::LParen) {
        tokens.step_back();
        tokens.parenthesized(|tokens| tokens.name("a column"))?
    } else {
        Vec::new()
    };
    let option = options(tokens)?;
    tokens.expect_words(&["AS"])?;
    let start = tokens.location();
    let mut query = dml::query(tokens)?;
    let mut text = tokens.text_from(start).to_owned();
    let check_option = check_option(tokens)?.or(option);
    if is_recursive {
        if columns.is_empty() {
            return Err(invalid("CREATE RECURSIVE VIEW needs names of columns", at));
        }
        text = recursive(&name.name, &columns, &text);
        let dialect = BoundedDialect::new();
        query = dml::query(&mut Tokens::new(&text, &dialect)?)?;
    }
    if changes_sequences(&query) {
        let message = "a view cannot call nextval or setval, because queries on views only read";
        return Err(invalid(message, start));
    }
    Ok(Statement::CreateView(Box::new(CreateView {
        name,
        temporary: false,
        or_replace,
        if_not_exists,
        columns,
        is_recursive,
        check_option,
        query,
        text,
    })))
}

/// Parses the options before AS. Returns the value of `check_option`.
fn options(tokens: &mut Tokens<'_>) -> Result<Option<CheckOption>> {
    let mut options = Options::parse(tokens)?;
    options.ignore_security()?;
    let option = options.take("check_option").map(|entry| {
        let is_named = |option: &CheckOption| match &entry.value {
            OptionValue::Text(text) => text.eq_ignore_ascii_case(option.as_str()),
            _ => false,
        };
        let mut known = [CheckOption::Local, CheckOption::Cascaded].into_iter();
        known
            .find(is_named)
            .ok_or_else(|| entry.expected("local or cascaded"))
    });
    options.none_left("CHECK_OPTION, SECURITY_INVOKER and SECURITY_BARRIER")?;
    option.transpose()
}

/// Parses WITH CHECK OPTION, if it is next.
fn check_option(tokens: &mut Tokens<'_>) -> Result<Option<CheckOption>> {
    if !tokens.take_words(&["WITH"]) {
        return Ok(None);
    }
    let is_local = tokens.take_words(&["LOCAL"]);
    let _default = !is_local && tokens.take_words(&["CASCADED"]);
    tokens.expect_words(&["CHECK", "OPTION"])?;
    Ok(Some(match is_local {
        true => CheckOption::Local,
        false => CheckOption::Cascaded,
    }))
}

/// Returns the query of a recursive view with this name.
fn recursive(name: &str, columns: &[String], query: &str) -> String {
    let quoted = |name: &str| Ident::with_quote('"', name).to_string();
    let columns: Vec<String> = columns.iter().map(|column| quoted(column)).collect();
    let (name, columns) = (quoted(name), columns.join(", "));
    format!("WITH RECURSIVE {name} ({columns}) AS (\n{query}\n) SELECT {columns} FROM {name}")
}

/// Parses ALTER VIEW.
pub(super) fn alter(tokens: &mut Tokens<'_>) -> Result<Statement> {
    let if_exists = if_exists(tokens)?;
    let table = tokens.qualified_name("a view")?;
    if let Some(change) = owner(
        tokens,
        (OwnedKind::Relation, "ALTER VIEW"),
        (&table, if_exists),
    )? {
        return Ok(change);
    }
    let change = if tokens.take_words(&["RENAME"]) {
        rename(tokens)?
    } else if let Some(change) = set_namespace(tokens)? {
        change
    } else if tokens.take_words(&["SET"]) {
        let mut options = Options::list(tokens)?;
        options.ignore_security()?;
        if options.take("check_option").is_some() {
            return Err(tokens.unsupported(NO_CHECK_CHANGE));
        }
        options.none_left("SECURITY_INVOKER and SECURITY_BARRIER")?;
        NO_CHANGE
    } else if tokens.take_words(&["RESET"]) {
        let names = tokens.parenthesized(|tokens| tokens.name("an option"))?;
        if names.iter().any(|name| name == "check_option") {
            return Err(tokens.unsupported(NO_CHECK_CHANGE));
        }
        NO_CHANGE
    } else {
        return Err(tokens.expected("RENAME, SET, RESET or OWNER TO"));
    };
    Ok(Statement::AlterTable(Box::new(AlterTable {
        table,
        kind: RelationKind::View,
        tag: "ALTER VIEW",
        if_exists,
        changes: vec![change],
    })))
}

const NO_CHECK_CHANGE: &str =
    "not supported: check_option in ALTER VIEW; use CREATE OR REPLACE VIEW";

/// SET and RESET of a view's options, which have no effect.
const NO_CHANGE: TableChange = TableChange::NoEffect {
    what: "SET options",
    part: None,
};

pub(super) fn drop_views(tokens: &mut Tokens<'_>) -> Result<Statement> {
    drop_relations(tokens, "a view").map(Statement::DropViews)
}
