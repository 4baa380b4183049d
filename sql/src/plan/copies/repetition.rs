//! Plans the statement of a copy again, to find out whether it would change its column now.

use std::sync::Arc;

use sql_catalog::failure::{Failure, Result};
use sql_catalog::rounds::Rounds;
use sql_catalog::session::{Param, Session};
use sql_catalog::work;
use sql_functions::time_zone::{self, TimeZone};
use sql_query::{RowAccess, SystemReason};
use sql_syntax::parse::parse;
use sql_syntax::statement::{InsertValue, Statement, Update};
use sqlparser::ast::{Expr, Ident};
use storage::keys::rows as keys;
use types::command::CommandKind;
use types::copies::{COPY_STATEMENT_MAX_BYTES, Copied, CopyStatement, NamedColumn, Owners};
use types::ids::Version;
use types::schema::Table;

use crate::plan::context::{Context, may_act_as};
use crate::plan::draft::Plan;
use crate::plan::jobs::every_user::{decode_params, encode_params};
use crate::plan::mentions::{Mentions, Place};

/// Returns the record of the current statement with this text, unless it is too long.
pub(super) fn record(context: &Context<'_>, text: &str) -> Option<CopyStatement> {
    let (session, (params, param_types)) = (&context.session, encode_params(context.params));
    (text.len() + params.len() <= COPY_STATEMENT_MAX_BYTES).then(|| CopyStatement {
        text: text.to_owned(),
        params,
        param_types,
        namespace: session.namespace.map(str::to_owned),
        search_path: session.search_path.to_vec(),
        time_zone: time_zone::name_for_job(),
    })
}

/// Returns a text that is parsed into the same UPDATE, if there is one.
pub(super) fn text_of(update: &Update) -> Option<String> {
    let quoted = |name: &String| Ident::with_quote('"', name).to_string();
    let table = update.table.namespace.iter().chain([&update.table.name]);
    let mut text = format!("UPDATE {}", Vec::from_iter(table.map(quoted)).join("."));
    text.extend(update.alias.iter().map(|of| format!(" AS {}", quoted(of))));
    let set = update.assignments.iter().map(|set| match &set.value {
        InsertValue::Expr(expr) => format!("{} = {expr}", quoted(&set.column)),
        InsertValue::Default => format!("{} = DEFAULT", quoted(&set.column)),
    });
    let list = |word: &str, items: Vec<String>| match items.is_empty() {
        true => String::new(),
        false => format!(" {word} {}", items.join(", ")),
    };
    text += &list("SET", set.collect());
    text += &list(
        "FROM",
        update.from.iter().map(|of| format!("{of}")).collect(),
    );
    text.extend(update.selection.iter().map(|of| format!(" WHERE {of}")));
    let returning = update.returning.iter().flatten();
    text += &list("RETURNING", returning.map(ToString::to_string).collect());
    let parsed = (text.len() <= COPY_STATEMENT_MAX_BYTES).then(|| parse(&text))?;
    matches!(parsed.as_deref(), Ok([Statement::Update(again)]) if **again == *update)
        .then_some(text)
}

/// Returns true if a copy is an UPDATE that gives its column a value in all rows, whatever value it
/// had. With [`Copied::fills_nulls`], these are the rows in which it had none.
pub(super) fn overwrites(copy: &Copied) -> bool {
    let Some((stored, NamedColumn(_, name))) = copy.statement.as_ref().zip(copy.assigned.as_ref())
    else {
        return false;
    };
    let parsed = (stored.text.len() <= COPY_STATEMENT_MAX_BYTES).then(|| parse(&stored.text));
    let Some(Ok([statement @ Statement::Update(update)])) = parsed.as_ref().map(|of| of.as_deref())
    else {
        return false;
    };
    let (mentions, value) = (Mentions::of(statement), Place::Value(name.clone()));
    let mut written = mentions.tables.iter().filter(|of| of.written.is_some());
    let has_all = match &update.selection {
        None => update.from.is_empty(),
        Some(condition) => copy.fills_nulls && matches!(condition, Expr::IsNull(_)),
    };
    has_all && !written.any(|of| mentions.uses(&value, of, name))
}

/// The result of repeating a copy for an owner.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Repeated {
    Same,
    /// It would give its column another value in a row.
    Changed,
    Failed,
}

/// A copy that can be repeated.
pub(super) struct Repetition<'a> {
    context: &'a Context<'a>,
    stored: &'a CopyStatement,
    update: Statement,
    params: Vec<Param>,
    /// The table that it writes, and the position of its column.
    target: (&'a Table, usize),
}

impl<'a> Repetition<'a> {
    /// Returns `None` unless the copy from `source` assigns a column, and its names still have the
    /// same meaning.
    pub fn of(
        context: &'a Context<'a>,
        (copy, source): (&'a Copied, &Table),
        (into, assigned): (&'a Table, Option<usize>),
    ) -> Result<Option<Repetition<'a>>> {
        let Some((stored, column)) = copy.statement.as_ref().zip(assigned) else {
            return Ok(None);
        };
        work::long()?;
        let parsed = (stored.text.len() <= COPY_STATEMENT_MAX_BYTES).then(|| parse(&stored.text));
        let Some(Ok([update])) = parsed.as_ref().map(|of| of.as_deref()) else {
            return Ok(None);
        };
        if !matches!(update, Statement::Update(_) | Statement::With(_)) {
            return Ok(None);
        }
        let repetition = Repetition {
            context,
            stored,
            update: update.clone(),
            params: decode_params(&stored.params, &stored.param_types)?,
            target: (into, column),
        };
        let inner = repetition.context_of(context.session.user, None);
        let now = super::columns::made_by(&inner, update, &Owners::All)?;
        // A change of its type gives a column another id.
        let meaning = |of: &Copied| {
            let columns = Vec::from_iter(of.columns.iter().map(|of| of.position(source)));
            let assigned = of.assigned.as_ref().and_then(|of| of.position(into));
            (of.table, of.into, of.is_condition, columns, assigned)
        };
        let is_same = now.iter().any(|of| meaning(of) == meaning(copy));
        Ok(is_same.then_some(repetition))
    }

    fn context_of<'c>(&'c self, owner: &'c str, rounds: Option<&'c Rounds>) -> Context<'c> {
        Context {
            planner: self.context.planner,
            read: Arc::clone(&self.context.read),
            session: Session {
                effective_user: owner,
                is_acting: true,
                ignores_policies: true,
                is_for_all: true,
                namespace: self.stored.namespace.as_deref(),
                search_path: &self.stored.search_path,
                // Nothing of the plan is committed.
                sequences: None,
                uploads: None,
                locking: None,
                rounds,
                ..self.context.session
            },
            params: &self.params,
            in_transaction: true,
        }
    }

    /// Plans the copy for an owner.
    pub async fn run_for(&self, owner: &str) -> Result<Repeated> {
        let zone = self.stored.time_zone.as_deref().map(TimeZone::parse);
        let _zone = zone.transpose()?.unwrap_or(TimeZone::UTC).enter();
        match self.changes_rows_of(owner).await {
            Err(Failure::Refused(error)) if !error.retryable() => {
                // This fails if the error was a cancel of the DROP.
                work::step(1)?;
                Ok(Repeated::Failed)
            }
            Ok(true) => Ok(Repeated::Changed),
            other => other.map(|_| Repeated::Same),
        }
    }

    async fn changes_rows_of(&self, owner: &str) -> Result<bool> {
        let Context { planner, read, .. } = self.context;
        may_act_as(planner, &**read, &self.context.session, owner)?;
        let mut rounds = Rounds::Possible;
        loop {
            let inner = self.context_of(owner, Some(&rounds));
            let plan = Box::pin(planner.plan_in(&inner, &self.update)).await?;
            drop(inner);
            if plan.waits() || self.is_changed_by(&plan, owner)? {
                return Ok(true);
            }
            let Some(round) = plan.next_round else {
                return Ok(false);
            };
            rounds = Rounds::Running {
                before: Arc::clone(read),
                round: *round,
            };
        }
    }

    /// Other columns do not count, because a trigger or `now()` can change them in every row.
    fn is_changed_by(&self, plan: &Plan, owner: &str) -> Result<bool> {
        let (read, (table, at)) = (self.context.snapshot(), self.target);
        let reader = RowAccess::for_system(SystemReason::Job, table, Some(owner)).reader(read)?;
        let prefix = keys::table_prefix(table.storage_id());
        for command in &plan.commands {
            let Some(CommandKind::Write(write)) = &command.kind else {
                continue;
            };
            for change in write
                .changes
                .iter()
                .filter(|of| of.key.starts_with(&prefix))
            {
                work::step(1)?;
                let Some(after) = &change.after else {
                    return Ok(true);
                };
                let stored = [&Version::default().to_bytes()[..], after].concat();
                let after = reader.row(read, (change.key.to_vec(), stored))?;
                let rows = reader.get(read, &change.key)?.zip(after);
                if rows.is_none_or(|(before, after)| before.values[at] != after.values[at]) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }
}
