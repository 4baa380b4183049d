//! Keeps a cluster from storing an expression that some of its members cannot evaluate.
//!
//! Many kinds of records contain SQL. This file therefore searches all texts of the records that a
//! plan writes, and not the statement.

use std::collections::BTreeSet;

use serde_json::Value as Json;
use sql_catalog::catalog::versioned;
use sql_catalog::failure::Result;
use sql_syntax::parse::has_new_expression;
use sql_syntax::statement::Statement;
use storage::keys::Kind;
use types::Feature;
use types::command::{Change, CommandKind, RequireVersion};

use super::context::Context;
use super::draft::Plan;

/// The fields of records whose texts are never evaluated. A comment such as `end - NULL if open`
/// would look like a new expression.
const PROSE: [&str; 4] = ["comment", "comments", "key_comments", "labels"];

/// Adds [`Feature::NewExpressions`] to the requirements of a plan, if a definition or a background
/// job gets such an expression.
pub(super) fn guard(context: &Context<'_>, statement: &Statement, mut plan: Plan) -> Result<Plan> {
    let mut is_needed = false;
    for command in &plan.commands {
        match &command.kind {
            Some(CommandKind::JobStep(step)) => is_needed |= !new_texts(&step.record).is_empty(),
            Some(CommandKind::Write(write)) if statement.may_define() => {
                for change in &write.changes {
                    is_needed |= adds_new_text(context, change)?;
                }
            }
            _ => {}
        }
    }
    if is_needed {
        let apply_version = Feature::NewExpressions.version();
        let required = CommandKind::RequireVersion(RequireVersion { apply_version });
        plan.commands.push(required.into());
    }
    Ok(plan)
}

fn adds_new_text(context: &Context<'_>, change: &Change) -> Result<bool> {
    // A version of a table is only a copy of its record.
    let kind = Kind::of(&change.key).filter(|kind| *kind != Kind::TableVersion);
    let is_definition = kind.is_some_and(Kind::is_definition);
    let after = change.after.as_deref().filter(|_| is_definition);
    let after = after.map(new_texts).unwrap_or_default();
    if after.is_empty() {
        return Ok(false);
    }
    // An older node may have stored a text that only looks new, such as `1 + NULL`.
    Ok(match context.snapshot().get(&change.key)? {
        Some(stored) => !after.is_subset(&new_texts(versioned(&change.key, &stored)?.1)),
        None => true,
    })
}

/// Returns the texts with new expressions in a record. A record that is not JSON has none.
fn new_texts(record: &[u8]) -> BTreeSet<String> {
    let mut pending = Vec::from_iter(serde_json::from_slice::<Json>(record).ok());
    let mut texts = BTreeSet::new();
    while let Some(value) = pending.pop() {
        match value {
            Json::String(text) => texts.extend(has_new_expression(&text).then_some(text)),
            Json::Array(values) => pending.extend(values),
            Json::Object(mut fields) => {
                fields.retain(|name, _| !PROSE.contains(&name.as_str()));
                pending.extend(fields.into_values());
            }
            Json::Null | Json::Bool(_) | Json::Number(_) => {}
        }
    }
    texts
}
