//! Parses SQL text into [`Statement`]s.
//!
//! sqlparser splits the text into tokens and parses expressions and queries. The statements around
//! them are parsed here, from the same tokens, with one file per family of statements. Never search
//! the text itself: keywords may be inside a string.

mod advisory;
mod allow_list;
mod alter;
mod assignments;
mod blocks;
mod cache;
mod clauses;
mod column_sequences;
mod column_types;
mod comments;
mod composite_types;
mod constraints;
mod copy;
mod create_as;
mod cron;
mod cursors;
mod declared_types;
pub mod default_sequences;
mod depth;
mod dialect;
mod distances;
mod dml;
mod do_block;
mod domains;
mod edits;
mod empty_lists;
mod enum_types;
mod execute_as;
mod explain;
mod expressions;
mod fetch;
mod files;
mod frames;
mod functions;
mod grants;
mod group_by;
mod indexes;
mod insert_targets;
mod into_clauses;
mod json;
mod lexical;
mod likes;
mod lock_table;
mod locks;
mod long_literals;
mod merge;
mod namespaces;
mod no_effect;
mod options;
mod param_places;
mod policies;
mod prepare;
mod qualified_operators;
mod queues;
mod quoted_names;
pub mod replace;
mod reserved;
mod row_fields;
mod search_cycle;
mod select_into;
mod sequences;
mod session;
mod set_config;
pub mod shapes;
mod short_forms;
pub mod split;
mod steps;
mod subscripts;
mod system;
mod tables;
mod temporary;
mod tokens;
mod topics;
mod trace_comment;
mod transactions;
mod triggers;
mod truncate;
mod tuning;
mod unicode;
mod users;
mod views;
mod with;

#[cfg(test)]
mod tests;

pub use blocks::function_body;
pub use cache::{Parsed, ParsedText, StatementCache};
pub use column_sequences::{called_sequence, calls, count_calls};
pub use column_types::set_built_in_type;
pub use declared_types::declared_params;
pub use default_sequences::{default_sequences, rename_sequences};
use dialect::BoundedDialect;
pub use expressions::{columns_in, columns_in_order, expression, expression_text, unqualified};
pub use files::file_names;
pub use long_literals::{Shortened, shorten};
pub use param_places::{ParamUse, param_uses};
pub use prepare::string_literals;
pub use replace::replace;
pub use set_config::{SetConfig, SetConfigColumn};
pub use split::split;
use sqlparser::ast::Query;
use sqlparser::keywords::Keyword::{CREATE, EXTENSION};
use sqlparser::tokenizer::Location;
pub use system::switch;
use tokens::{Tokens, keyword};
pub use trace_comment::split_traced;
use types::limits::STATEMENTS_MAX;
use types::{Error, ErrorCode, Result, SqlState};

use crate::statement::{CopyStatement, SessionStatement, Statement};
use crate::unsupported;

/// Parses the SQL text of a request.
///
/// # Errors
/// `EMPTY_SQL` if the text contains no statement. `INVALID_SQL`, with the position, if a statement
/// is invalid, nested too deeply or too long.
pub fn parse(text: &str) -> Result<Vec<Statement>> {
    let dialect = BoundedDialect::new();
    let mut tokens = Tokens::new(text, &dialect)?;
    let mut statements = Vec::new();
    loop {
        while tokens.take_semicolon() {}
        if tokens.at_end() {
            break;
        }
        if statements.len() == STATEMENTS_MAX {
            return Err(tokens.error(&format!("more than {STATEMENTS_MAX} statements")));
        }
        // Tell a client that sent several statements which one is invalid.
        let ordinal = u32::try_from(statements.len()).unwrap_or(u32::MAX);
        let parsed = statement(&mut tokens).map_err(|error| error.at_statement(ordinal))?;
        statements.push(parsed);
    }
    if statements.is_empty() {
        return Err(Error::new(
            ErrorCode::EmptySql,
            "the SQL text contains no statement",
        ));
    }
    Ok(statements)
}

/// Parses a text that contains only a COPY statement.
pub fn copy_statement(text: &str) -> Result<CopyStatement> {
    match parse(text)?.as_slice() {
        [Statement::Session(only)] if let SessionStatement::Copy(copy) = &**only => {
            Ok(copy.clone())
        }
        _ => Err(Error::new(
            ErrorCode::InvalidSql,
            "expected a single COPY statement",
        )),
    }
}

/// Parses a text that contains only a query, such as the query in a view's record.
pub fn query(text: &str) -> Result<Box<Query>> {
    let dialect = BoundedDialect::new();
    let mut tokens = Tokens::new(text, &dialect)?;
    let query = dml::query(&mut tokens)?;
    if !tokens.at_end() {
        return Err(tokens.expected("the end of the query"));
    }
    Ok(query)
}

/// Parses a statement, which must end at a semicolon or at the end of the text.
fn statement(tokens: &mut Tokens<'_>) -> Result<Statement> {
    let start = tokens.index();
    let parsed = command(tokens).and_then(|statement| match tokens.at_statement_end() {
        true => Ok(statement),
        false => Err(tokens.expected("; or the end of the text")),
    });
    parsed.map_err(|error| explained(tokens, start, error))
}

/// Returns the error for an invalid statement. If it uses a feature of PostgreSQL that does not
/// exist here, the error names the feature instead of the first unknown word. `start` is the index
/// of the statement's first token.
fn explained(tokens: &Tokens<'_>, start: usize, error: Error) -> Error {
    let is_refused = matches!(error.state, SqlState::SyntaxError | SqlState::Unsupported);
    let Some((line, column)) = error.details.position.filter(|_| is_refused) else {
        return error;
    };
    let words = tokens.statement_from(start);
    // The error of CREATE EXTENSION names the extension, which is more precise.
    let first_words = words.iter().take(2).map(|token| keyword(token));
    let is_precise = first_words.eq([CREATE, EXTENSION]);
    let feature = unsupported::of_statement(&words).filter(|_| !is_precise);
    feature.map_or(error, |text| {
        tokens::unsupported(&text, Location { line, column })
    })
}

fn command(tokens: &mut Tokens<'_>) -> Result<Statement> {
    if with::writes(tokens) {
        return with::with(tokens);
    }
    if tokens.at_query() {
        return dml::select(tokens);
    }
    let word = tokens
        .statement_word()
        .ok_or_else(|| tokens.expected("a statement"))?;
    match word.as_str() {
        "INSERT" => dml::insert(tokens),
        "UPDATE" => dml::update(tokens),
        "DELETE" => dml::delete(tokens),
        "MERGE" => merge::merge(tokens),
        "TRUNCATE" => truncate::truncate(tokens),
        "LOCK" => lock_table::lock_table(tokens),
        "DO" => do_block::do_block(tokens, statement),
        "EXPLAIN" => explain::explain(tokens),
        "EXECUTE" if tokens.peek_words(&["AS"]) => execute_as::execute_as(tokens),
        "CREATE" => create(tokens),
        "DROP" => drop_object(tokens),
        "ALTER" => alter(tokens),
        "ALLOW" => allow_list::allow(tokens, statement),
        "GRANT" => grants::change(tokens, true),
        "REVOKE" => grants::change(tokens, false),
        "SET" if session::take_keywords(tokens, &["CONSTRAINTS"]) => {
            constraints::set_constraints(tokens)
        }
        "SHOW" if tokens.peek_words(&["NAMESPACES"]) || tokens.peek_words(&["TABLES"]) => {
            tables::show(tokens)
        }
        "DESCRIBE" | "DESC" => tables::describe(tokens),
        "USE" => namespaces::use_namespace(tokens),
        "CLEAR" => topics::clear(tokens),
        "CONSUME" => topics::consume(tokens),
        "ACK" => topics::ack(tokens),
        "NACK" => topics::nack(tokens),
        "EXTEND" => topics::extend(tokens),
        "FENCE" => topics::fence(tokens).map(Statement::Fence),
        "STEP" => steps::step(tokens),
        "SPAWN" => steps::spawn(tokens),
        "WAIT" => steps::wait(tokens),
        "SHOW" if steps::at_show(tokens) => steps::show(tokens),
        "SIGNAL" => steps::notify(tokens, true),
        "CANCEL" => steps::cancel(tokens),
        "REDRIVE" => topics::redrive(tokens),
        "PUBLISH" => queues::publish(tokens),
        "RESET" if tokens.peek_words(&["CONSUMER"]) => topics::reset(tokens),
        "BEGIN" | "START" => transactions::begin(tokens, &word),
        "COMMIT" | "END" => transactions::commit(tokens),
        "ROLLBACK" | "ABORT" => transactions::rollback(tokens),
        "SAVEPOINT" => transactions::savepoint(tokens),
        "RELEASE" => transactions::release(tokens),
        "VACUUM" => no_effect::maintenance(tokens, "VACUUM"),
        "ANALYZE" | "ANALYSE" => no_effect::maintenance(tokens, "ANALYZE"),
        "REINDEX" => no_effect::reindex(tokens),
        "CLUSTER" => no_effect::cluster(tokens),
        "COMMENT" => comments::comment(tokens),
        _ => of_session(tokens, &word).map(|statement| Statement::Session(Box::new(statement))),
    }
}

/// Parses the part of a statement about the session after its first word.
fn of_session(tokens: &mut Tokens<'_>, word: &str) -> Result<SessionStatement> {
    match word {
        "SET" => session::set(tokens),
        "SHOW" => session::setting_or_all(tokens).map(SessionStatement::Show),
        "RESET" => session::setting_or_all(tokens).map(SessionStatement::Reset),
        "DISCARD" => session::discard(tokens),
        "PREPARE" => prepare::prepare(tokens, statement).map(SessionStatement::Prepare),
        "EXECUTE" => prepare::execute(tokens).map(SessionStatement::Execute),
        "DEALLOCATE" => session::deallocate(tokens),
        "LISTEN" => session::dotted_name(tokens, "a topic").map(SessionStatement::Listen),
        "UNLISTEN" => session::unlisten(tokens),
        "NOTIFY" => Err(tokens.unsupported(
            "not supported: NOTIFY; a topic gets its messages from the changes of tables",
        )),
        "DECLARE" => cursors::declare(tokens).map(SessionStatement::Cursor),
        "FETCH" | "MOVE" => cursors::fetch(tokens, word == "MOVE").map(SessionStatement::Cursor),
        "CLOSE" => cursors::close(tokens).map(SessionStatement::Cursor),
        "COPY" => copy::copy(tokens).map(SessionStatement::Copy),
        _ => {
            tokens.step_back();
            Err(tokens.error(&tokens.unexpected()))
        }
    }
}

fn create(tokens: &mut Tokens<'_>) -> Result<Statement> {
    if let Some(created) = temporary::create(tokens)? {
        return Ok(created);
    }
    if tokens.take_words(&["NAMESPACE"]) || tokens.take_words(&["SCHEMA"]) {
        namespaces::create(tokens)
    } else if tokens.take_words(&["TOPIC"]) {
        topics::create(tokens)
    } else if tokens.take_words(&["CONSUMER", "GROUP"]) {
        queues::create_group(tokens)
    } else if tokens.take_words(&["SCHEDULE"]) {
        cron::create(tokens)
    } else if let Some(kind) = tables::kind_before_table(tokens) {
        tables::create_table(tokens, kind)
    } else if tokens.take_words(&["USER"]) {
        users::create(tokens, false)
    } else if tokens.take_words(&["ROLE"]) || tokens.take_words(&["GROUP"]) {
        users::create(tokens, true)
    } else if tokens.peek_words(&["INDEX"]) || tokens.peek_words(&["UNIQUE", "INDEX"]) {
        indexes::create_index(tokens)
    } else if let Some((or_replace, is_recursive)) = views::kind(tokens) {
        views::create(tokens, or_replace, is_recursive)
    } else if tokens.take_words(&["SEQUENCE"]) || tokens.take_words(&["UNLOGGED", "SEQUENCE"]) {
        sequences::create(tokens)
    } else if tokens.take_words(&["TYPE"]) {
        enum_types::create(tokens)
    } else if tokens.take_words(&["DOMAIN"]) {
        domains::create(tokens)
    } else if let Some(or_replace) = replaceable(tokens, "FUNCTION") {
        functions::create(tokens, or_replace)
    } else if let Some(or_replace) = replaceable(tokens, "TRIGGER") {
        triggers::create(tokens, or_replace)
    } else if tokens.take_words(&["POLICY"]) {
        policies::create(tokens)
    } else if tokens.take_words(&["EXTENSION"]) {
        no_effect::create_extension(tokens)
    } else if tokens.take_words(&["STATISTICS"]) {
        tuning::create_statistics(tokens)
    } else {
        Err(tokens.expected(
            "NAMESPACE, [USER|SHARED|STREAM|TEMPORARY] TABLE, [UNIQUE] INDEX, VIEW, SEQUENCE, \
             TYPE, DOMAIN, TOPIC, SCHEDULE, CONSUMER GROUP or USER",
        ))
    }
}

/// Takes `[OR REPLACE] kind`, if it is next. Returns true for OR REPLACE.
fn replaceable(tokens: &mut Tokens<'_>, kind: &str) -> Option<bool> {
    let or_replace = tokens.take_words(&["OR", "REPLACE", kind]);
    (or_replace || tokens.take_words(&[kind])).then_some(or_replace)
}

fn drop_object(tokens: &mut Tokens<'_>) -> Result<Statement> {
    if let Some(dropped) = no_effect::drop_unknown(tokens) {
        Ok(dropped)
    } else if tokens.take_words(&["NAMESPACE"]) || tokens.take_words(&["SCHEMA"]) {
        namespaces::drop(tokens)
    } else if tokens.take_words(&["TABLE"]) {
        tables::drop_tables(tokens)
    } else if tokens.take_words(&["TOPIC"]) {
        topics::drop_topic(tokens)
    } else if tokens.take_words(&["CONSUMER", "GROUP"]) {
        topics::drop_group(tokens)
    } else if tokens.take_words(&["SCHEDULE"]) {
        cron::drop(tokens)
    } else if tokens.take_words(&["STATEMENT"]) {
        allow_list::drop(tokens)
    } else if ["USER", "ROLE", "GROUP"]
        .iter()
        .any(|word| tokens.take_words(&[*word]))
    {
        users::drop_users(tokens)
    } else if tokens.take_words(&["INDEX"]) {
        indexes::drop_index(tokens)
    } else if tokens.take_words(&["VIEW"]) {
        views::drop_views(tokens)
    } else if tokens.take_words(&["SEQUENCE"]) {
        sequences::drop(tokens)
    } else if tokens.take_words(&["TYPE"]) {
        enum_types::drop(tokens)
    } else if tokens.take_words(&["DOMAIN"]) {
        domains::drop(tokens)
    } else if tokens.take_words(&["FUNCTION"]) {
        functions::drop(tokens)
    } else if tokens.take_words(&["TRIGGER"]) {
        triggers::drop(tokens)
    } else if tokens.take_words(&["POLICY"]) {
        policies::drop(tokens)
    } else if tokens.take_words(&["STATISTICS"]) {
        tuning::drop_statistics(tokens)
    } else {
        let known = "NAMESPACE, TABLE, INDEX, VIEW, SEQUENCE, TYPE, DOMAIN, TOPIC, SCHEDULE, \
                     CONSUMER GROUP or USER";
        Err(tokens.expected(known))
    }
}

fn alter(tokens: &mut Tokens<'_>) -> Result<Statement> {
    if tokens.take_words(&["TOPIC"]) {
        topics::alter(tokens)
    } else if tokens.take_words(&["CONSUMER", "GROUP"]) {
        queues::alter_group(tokens)
    } else if tokens.take_words(&["SCHEDULE"]) {
        cron::alter(tokens)
    } else if tokens.take_words(&["USER"]) || tokens.take_words(&["ROLE"]) {
        users::alter(tokens)
    } else if tokens.take_words(&["TABLE"]) {
        alter::alter_table(tokens)
    } else if tokens.take_words(&["SEQUENCE"]) {
        sequences::alter(tokens)
    } else if tokens.take_words(&["TYPE"]) {
        enum_types::alter(tokens)
    } else if tokens.take_words(&["DOMAIN"]) {
        domains::alter(tokens)
    } else if tokens.take_words(&["FUNCTION"]) {
        functions::alter(tokens)
    } else if tokens.take_words(&["POLICY"]) {
        policies::alter(tokens)
    } else if tokens.take_words(&["DEFAULT", "PRIVILEGES"]) {
        grants::default_privileges(tokens)
    } else if tokens.take_words(&["INDEX"]) {
        indexes::alter_index(tokens)
    } else if tokens.take_words(&["VIEW"]) {
        views::alter(tokens)
    } else if tokens.take_words(&["STATISTICS"]) {
        tuning::alter_statistics(tokens)
    } else if tokens.take_words(&["NAMESPACE"]) || tokens.take_words(&["SCHEMA"]) {
        no_effect::alter_namespace(tokens)
    } else if tokens.take_words(&["SYSTEM"]) {
        system::alter(tokens)
    } else if tokens.take_words(&["DATABASE"]) {
        // A cluster has one database, which clients can reach under any name.
        tokens.name("a database")?;
        system::session_default(tokens)
    } else {
        Err(tokens.expected(
            "TABLE, INDEX, VIEW, SEQUENCE, TYPE, DOMAIN, TOPIC, SCHEDULE, CONSUMER GROUP or USER",
        ))
    }
}
