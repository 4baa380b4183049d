//! Finds the names of the tables that a statement would update or copy. A client records them for a
//! statement that has failed.

use sql_syntax::names::QualifiedName;
use sql_syntax::parse;
use sql_syntax::statement::{DoBlock, DoStep, Statement};
use types::copies::{COPIES_MAX, Copied};
use types::limits::NAME_MAX_BYTES;

use crate::plan::mentions::Mentions;
use crate::plan::writes::insert;

/// Returns true for a plain write that may depend on existing rows.
pub(super) fn reads_rows(statement: &Statement) -> bool {
    use Statement::*;
    match statement {
        Insert(insert) => insert::needs_query(insert),
        Publish(publish) => insert::source_needs_query(&publish.source),
        CreateTableAs(create) => create.with_data,
        Update(_) | Delete(_) | Merge(_) | With(_) => true,
        _ => false,
    }
}

/// Returns the tables and views that a statement updates or copies, except in EXECUTE AS USER.
pub(super) fn copied_names(statement: &Statement) -> Vec<QualifiedName> {
    match statement {
        Statement::EveryUser(every) => copied_names(&every.statement),
        Statement::Do(block) => [copied_in(block.all_steps()), through_variables(block)].concat(),
        _ if reads_rows(statement) => {
            let mentions = Some(Mentions::of(statement)).filter(|of| of.stores_values);
            mentions.map(|of| of.read()).unwrap_or_default()
        }
        _ => Vec::new(),
    }
}

/// Returns the tables and views that a block reads into variables, if it also stores values.
pub(super) fn through_variables(block: &DoBlock) -> Vec<QualifiedName> {
    let (mut names, mut stores_values, mut steps) = (Vec::new(), false, block.all_steps());
    while let Some(step) = steps.pop() {
        let read = match step {
            DoStep::Run(statement) | DoStep::Into(statement, _) => {
                if let Statement::Do(inner) = &**statement {
                    steps.extend(inner.all_steps());
                }
                let mentions = Mentions::of(statement);
                stores_values |= mentions.stores_values;
                matches!(step, DoStep::Into(..)).then_some(mentions)
            }
            DoStep::Declare(variable) => variable.default.as_ref().map(Mentions::of_expr),
            DoStep::Assign(_, value) => Some(Mentions::of_expr(value)),
            _ => None,
        };
        names.extend(read.iter().flat_map(Mentions::read));
    }
    if stores_values { names } else { Vec::new() }
}

fn copied_in(steps: Vec<&DoStep>) -> Vec<QualifiedName> {
    let names = steps.into_iter().flat_map(|step| match step {
        DoStep::Run(statement) | DoStep::Into(statement, _) => copied_names(statement),
        _ => Vec::new(),
    });
    names.collect()
}

/// Returns the records of the steps of a DO block that has failed.
pub(in crate::plan) fn attempted_in(steps: Vec<&DoStep>, path: &[String]) -> Vec<Copied> {
    named(copied_in(steps), path)
}

/// Returns the records of statements that have failed. `path` has the namespaces in which the first
/// one has looked for unqualified names.
pub fn attempted(statements: &[Statement], path: &[String]) -> Vec<Copied> {
    let (mut copies, mut path) = (Vec::new(), path);
    for statement in statements {
        match statement {
            Statement::Use(namespace) => path = std::slice::from_ref(namespace),
            _ => copies.extend(named(copied_names(statement), path)),
        }
    }
    copies
}

/// Same as [`attempted`], for a text that may be invalid.
pub fn attempted_by_text(text: &str, path: &[String]) -> Vec<Copied> {
    match parse::parse(text) {
        Ok(statements) => attempted(&statements, path),
        Err(_) => attempted_by_words(text, path),
    }
}

/// Same as [`attempted`], for a text that the parser has refused. Only its words are left then. A
/// word in a string counts too, because the string may be the body of DO.
pub fn attempted_by_words(text: &str, path: &[String]) -> Vec<Copied> {
    let words = || {
        let words = text.split(|of: char| !of.is_alphanumeric() && !"_.\"".contains(of));
        words.filter(|word| !word.is_empty())
    };
    let is = |word: &str, any: &[&str]| any.iter().any(|of| of.eq_ignore_ascii_case(word));
    let has = |any: &[&str]| words().any(|word| is(word, any));
    let copies = has(&["MERGE"])
        || (has(&["UPDATE"]) && has(&["SET"]))
        || (has(&["SELECT"]) && has(&["INSERT", "INTO", "TABLE"]));
    let is_for_one = words().nth(2).is_some_and(|word| is(word, &["USER"]))
        && words().next().is_some_and(|word| is(word, &["EXECUTE"]));
    if !copies || is_for_one {
        return Vec::new();
    }
    let before_table = ["UPDATE", "INTO", "FROM", "JOIN", "USING", "ONLY"];
    let pairs = words().zip(words().skip(1));
    let names = pairs.filter(|(before, _)| is(before, &before_table));
    named(names.filter_map(|(_, word)| name_in(word)), path)
}

fn name_in(word: &str) -> Option<QualifiedName> {
    let mut parts = word.rsplit('.').map(|part| match part.starts_with('"') {
        true => part.trim_matches('"').to_owned(),
        false => part.to_ascii_lowercase(),
    });
    let (name, namespace) = (parts.next()?, parts.next());
    Some(QualifiedName { namespace, name })
}

fn named(names: impl IntoIterator<Item = QualifiedName>, path: &[String]) -> Vec<Copied> {
    let mut copies = Vec::new();
    for QualifiedName { namespace, name } in names {
        if namespace
            .iter()
            .chain([&name])
            .any(|of| of.len() > NAME_MAX_BYTES)
        {
            continue;
        }
        let path = path
            .iter()
            .filter(|_| namespace.is_none())
            .cloned()
            .collect();
        let copy = Copied::Named {
            namespace,
            name,
            path,
        };
        if copies.len() == COPIES_MAX {
            return vec![Copied::AnyTable];
        } else if !copies.contains(&copy) {
            copies.push(copy);
        }
    }
    copies
}
