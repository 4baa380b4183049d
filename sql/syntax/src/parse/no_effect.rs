//! Parses statements of PostgreSQL that have no effect here.

use std::sync::LazyLock;

use sqlparser::tokenizer::Token;
use types::Result;

use super::clauses::{if_exists, if_not_exists};
use super::options::{Options, is_of_storage};
use super::tokens::{Tokens, invalid, unsupported};
use super::tuning::{compression, parameters, statistics_target};
use crate::names::QualifiedName;
use crate::statement::{
    ChangeOwner, NamedObject, NoEffect, OwnedKind, Reindex, Statement, TableChange, TablePart,
};
use crate::unsupported;

/// PostgreSQL's extensions that clients create for functions which Duet has built in, such as
/// `gen_random_uuid`. Rails creates `plpgsql`, which `DO` uses.
const BUILT_IN: [&str; 4] = ["pgcrypto", "plpgsql", "uuid-ossp", "vector"];

/// Parses the options and tables of VACUUM or ANALYZE. `kind` is the name of the statement.
pub(super) fn maintenance(tokens: &mut Tokens<'_>, kind: &'static str) -> Result<Statement> {
    if tokens.at(&Token::LParen) {
        tokens.parenthesized(|tokens| {
            tokens.name_or_string_any("an option")?;
            if tokens.at_number() {
                tokens.number::<u64>("a value").map(drop)
            } else if tokens.at(&Token::Comma) || tokens.at(&Token::RParen) {
                Ok(())
            } else {
                tokens.name_or_string_any("a value").map(drop)
            }
        })?;
    }
    let options = ["FULL", "FREEZE", "VERBOSE", "ANALYZE", "ANALYSE"];
    while options.iter().any(|option| tokens.take_words(&[option])) {}
    let objects = match tokens.at_statement_end() {
        true => Vec::new(),
        false => tokens.list(|tokens| {
            let table = tokens.qualified_name("a table")?;
            let columns = match tokens.at(&Token::LParen) {
                true => tokens.parenthesized(|tokens| tokens.name("a column"))?,
                false => Vec::new(),
            };
            Ok(NamedObject::Relation(table, columns))
        })?,
    };
    Ok(Statement::NoEffect(NoEffect {
        kind,
        objects,
        message: format!("{kind} has nothing to do"),
    }))
}

/// Takes the options of REINDEX or CLUSTER.
fn rebuild_options(tokens: &mut Tokens<'_>) -> Result<()> {
    if tokens.at(&Token::LParen) {
        tokens.parenthesized(|tokens| tokens.name_or_string_any("an option"))?;
    }
    let _verbose = tokens.take_words(&["VERBOSE"]);
    Ok(())
}

/// Parses the part of CLUSTER after its first word.
pub(super) fn cluster(tokens: &mut Tokens<'_>) -> Result<Statement> {
    rebuild_options(tokens)?;
    let mut objects = Vec::new();
    if !tokens.at_statement_end() {
        let table = tokens.qualified_name("a table")?;
        objects.push(NamedObject::Relation(table, Vec::new()));
    }
    if tokens.take_words(&["USING"]) {
        tokens.name("an index")?;
    }
    Ok(Statement::NoEffect(NoEffect {
        kind: "CLUSTER",
        objects,
        message: "CLUSTER has nothing to do".to_owned(),
    }))
}

/// Parses the part of REINDEX after its first word. It has an effect only on a table or an index.
pub(super) fn reindex(tokens: &mut Tokens<'_>) -> Result<Statement> {
    rebuild_options(tokens)?;
    let mut kinds = ["INDEX", "TABLE", "SCHEMA", "DATABASE", "SYSTEM"].into_iter();
    let Some(kind) = kinds.find(|kind| tokens.take_words(&[kind])) else {
        return Err(tokens.expected("INDEX, TABLE, SCHEMA, DATABASE or SYSTEM"));
    };
    let _optional = tokens.take_words(&["CONCURRENTLY"]);
    let name = tokens.qualified_name("a name")?;
    Ok(match kind {
        "INDEX" => Statement::Reindex(Reindex::Index(name)),
        "TABLE" => Statement::Reindex(Reindex::Table(name)),
        _ => Statement::NoEffect(NoEffect {
            kind: "REINDEX",
            objects: Vec::new(),
            message: format!("REINDEX {kind} rebuilds nothing; use REINDEX TABLE"),
        }),
    })
}

/// Parses the part of CREATE EXTENSION after EXTENSION.
///
/// # Errors
/// `INVALID_SQL` for an extension whose functions do not exist.
pub(super) fn create_extension(tokens: &mut Tokens<'_>) -> Result<Statement> {
    if_not_exists(tokens)?;
    let at = tokens.location();
    let name = tokens.name("an extension")?;
    if !BUILT_IN.contains(&name.as_str()) {
        let message = format!("extension \"{name}\" is not available");
        return Err(unsupported(&message, at));
    }
    let _optional = tokens.take_words(&["WITH"]);
    loop {
        if tokens.take_words(&["SCHEMA"]) || tokens.take_words(&["VERSION"]) {
            tokens.name_or_string("a name")?;
        } else if !tokens.take_words(&["CASCADE"]) {
            break;
        }
    }
    Ok(Statement::NoEffect(NoEffect {
        kind: "CREATE EXTENSION",
        objects: Vec::new(),
        message: format!("extension \"{name}\" already exists, skipping"),
    }))
}

/// Parses DROP … IF EXISTS for a kind of object that does not exist here, if it is next. Scripts
/// often begin with such statements.
pub(super) fn drop_unknown(tokens: &mut Tokens<'_>) -> Option<Statement> {
    static TAGS: LazyLock<Vec<String>> = LazyLock::new(|| {
        unsupported::objects()
            .map(|kind| format!("DROP {kind}"))
            .collect()
    });
    let (kind, tag) = unsupported::objects().zip(&*TAGS).find(|(kind, _)| {
        let words: Vec<&str> = kind.split(' ').chain(["IF", "EXISTS"]).collect();
        tokens.take_words(&words)
    })?;
    let (kind, named) = (kind.to_ascii_lowercase(), tokens.take_rest());
    Some(Statement::NoEffect(NoEffect {
        kind: tag,
        objects: Vec::new(),
        message: format!("{kind} {named} does not exist, skipping"),
    }))
}

/// Parses `SET (security_barrier …)` or its RESET in ALTER TABLE, if it is next. Only views have
/// this option.
pub(super) fn view_options(tokens: &mut Tokens<'_>) -> Result<Option<TableChange>> {
    const OPTION: &str = "security_barrier";
    let is_option = |token: Token| match token {
        Token::Word(word) => word.value.eq_ignore_ascii_case(OPTION),
        _ => false,
    };
    let is_next = tokens.rest().nth(2).is_some_and(is_option) && parameters(tokens, &[OPTION])?;
    Ok(is_next.then_some(TableChange::NoEffect {
        what: "SET options",
        part: None,
    }))
}

/// Parses a change of ALTER TABLE that has no effect, if it is next.
pub(super) fn table_change(tokens: &mut Tokens<'_>) -> Result<Option<TableChange>> {
    const PLAIN: [&str; 5] = [
        "SET LOGGED",
        "SET UNLOGGED",
        "SET WITHOUT OIDS",
        "SET WITHOUT CLUSTER",
        "NO FORCE ROW LEVEL SECURITY",
    ];
    let mut part = None;
    let plain = PLAIN.into_iter().find(|change| {
        let words: Vec<&str> = change.split(' ').collect();
        tokens.take_words(&words)
    });
    let what = if let Some(change) = plain {
        change
    } else if tokens.take_words(&["CLUSTER", "ON"]) {
        part = Some(TablePart::Index(tokens.name("an index")?));
        "CLUSTER ON"
    } else if tokens.take_words(&["REPLICA", "IDENTITY"]) {
        if tokens.take_words(&["USING", "INDEX"]) {
            part = Some(TablePart::Index(tokens.name("an index")?));
        } else if !["DEFAULT", "FULL", "NOTHING"]
            .iter()
            .any(|kind| tokens.take_words(&[*kind]))
        {
            return Err(tokens.expected("DEFAULT, FULL, NOTHING or USING INDEX"));
        }
        "REPLICA IDENTITY"
    } else if tokens.take_words(&["SET"]) {
        if !tokens.at(&Token::LParen) {
            return Err(tokens.expected("LOGGED, UNLOGGED or storage options in parentheses"));
        }
        let at = tokens.location();
        let mut options = Options::list(tokens)?;
        if options.take("durable").is_some() || options.take("ttl_seconds").is_some() {
            let message = "not supported: changing TTL_SECONDS or durable; create a new table";
            return Err(unsupported(message, at));
        }
        options.ignore_storage();
        options.none_left("those of PostgreSQL for storage, such as fillfactor")?;
        "SET storage options"
    } else if tokens.take_words(&["RESET"]) {
        let at = tokens.location();
        let names = tokens.parenthesized(|tokens| tokens.name("an option"))?;
        if let Some(name) = names.iter().find(|name| !is_of_storage(name)) {
            return Err(invalid(&format!("unrecognized option {name}"), at));
        }
        "RESET storage options"
    } else {
        return Ok(None);
    };
    Ok(Some(TableChange::NoEffect { what, part }))
}

/// Parses a change of ALTER COLUMN that has no effect, if it is next. Returns the name of the
/// change.
pub(super) fn column_change(tokens: &mut Tokens<'_>) -> Result<Option<&'static str>> {
    if statistics_target(tokens)? {
        return Ok(Some("SET STATISTICS"));
    }
    if parameters(tokens, &["n_distinct", "n_distinct_inherited"])? {
        return Ok(Some("SET options of a column"));
    }
    if tokens.peek_words(&["SET", "COMPRESSION"]) {
        tokens.expect_words(&["SET"])?;
        return Ok(compression(tokens)?.then_some("SET COMPRESSION"));
    }
    if !tokens.take_words(&["SET", "STORAGE"]) {
        return Ok(None);
    }
    let kinds = ["PLAIN", "EXTERNAL", "EXTENDED", "MAIN"];
    match kinds.iter().any(|kind| tokens.take_words(&[*kind])) {
        true => Ok(Some("SET STORAGE")),
        false => Err(tokens.expected("PLAIN, EXTERNAL, EXTENDED or MAIN")),
    }
}

/// Parses OWNER TO after the name of an object, if it is next.
pub(super) fn owner(
    tokens: &mut Tokens<'_>,
    (kind, tag): (OwnedKind, &'static str),
    (name, if_exists): (&QualifiedName, bool),
) -> Result<Option<Statement>> {
    if !tokens.take_words(&["OWNER", "TO"]) {
        return Ok(None);
    }
    let mut own = ["CURRENT_ROLE", "CURRENT_USER", "SESSION_USER"].iter();
    let owner = match own.any(|word| tokens.take_words(&[*word])) {
        true => None,
        false => Some(tokens.name("a user")?),
    };
    Ok(Some(Statement::ChangeOwner(ChangeOwner {
        kind,
        tag,
        name: name.clone(),
        if_exists,
        owner,
    })))
}

/// Parses the part of ALTER SCHEMA after the first two words.
pub(super) fn alter_namespace(tokens: &mut Tokens<'_>) -> Result<Statement> {
    let if_exists = if_exists(tokens)?;
    let name = tokens.qualified_name("a name")?;
    let change = owner(
        tokens,
        (OwnedKind::Namespace, "ALTER SCHEMA"),
        (&name, if_exists),
    )?;
    change.ok_or_else(|| tokens.expected("OWNER TO"))
}
