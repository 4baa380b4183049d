//! Recognises queries that call `set_config`, as in `SELECT set_config('app.user', $1, true)`. A
//! session changes its settings itself, so the SQL service only calculates the arguments. Drivers
//! also select the old value, as in `SELECT current_setting('jit'), set_config('jit', 'off',
//! false)`.

use std::ops::ControlFlow;

use sqlparser::ast::{Expr, Function, Query, SetExpr, TableFactor, Value};

use super::advisory::{arguments, only_calls, plain_calls};
use super::expressions::expression_text;
use crate::names::fold;
use crate::statement::AdvisoryLocks;
use crate::visitors::visit_expressions;

const SET: &str = "set_config";
const GET: &str = "current_setting";

/// The casts that convert the arguments of `set_config` to text. They also determine the types of
/// parameters.
const ARGUMENTS: [&str; 3] = ["::TEXT", "::TEXT", "::BOOLEAN::TEXT"];

/// A query that consists only of calls of `set_config` and `current_setting`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetConfig {
    /// The columns of the result, one for each call.
    pub columns: Vec<SetConfigColumn>,
    /// A query that returns, as texts, the arguments of each `set_config` and the result of each
    /// `current_setting`.
    pub query: String,
}

/// A column of the result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetConfigColumn {
    /// The name of the column.
    pub name: String,
    /// True for `set_config`, for which [`SetConfig::query`] returns three texts: the name of the
    /// setting, its value, and whether the change ends with the transaction. False for
    /// `current_setting`, for which it returns one.
    pub is_change: bool,
}

impl SetConfig {
    /// Returns `None` unless the query consists only of calls of `set_config` and
    /// `current_setting`, and changes a setting.
    pub fn of(query: &Query) -> Option<SetConfig> {
        let (mut columns, mut texts) = (Vec::new(), Vec::new());
        let mut has_changed = false;
        for (call, alias) in only_calls(query)? {
            let function = [SET, GET].into_iter().find(|name| calls(call, name))?;
            let (is_change, arguments) = (function == SET, arguments(call)?);
            // The query runs before any change, so such a call would use the old value.
            if has_changed && (!is_change || arguments.iter().any(|of| reads_setting(of))) {
                return None;
            }
            let arguments = arguments.into_iter().map(|of| expression_text(of).ok());
            let arguments: Vec<String> = arguments.collect::<Option<_>>()?;
            match is_change {
                true if arguments.len() != ARGUMENTS.len() => return None,
                true => {
                    let arguments = arguments.iter().zip(ARGUMENTS);
                    texts.extend(arguments.map(|(text, cast)| format!("({text}){cast}")));
                }
                false => texts.push(format!("{GET}({})", arguments.join(", "))),
            }
            has_changed |= is_change;
            let name = alias.map_or_else(|| function.to_owned(), fold);
            columns.push(SetConfigColumn { name, is_change });
        }
        let query = format!("SELECT {}", texts.join(", "));
        has_changed.then_some(SetConfig { columns, query })
    }
}

/// Recognises `WITH s AS (SELECT set_config(…)) SELECT pg_advisory_lock(…) FROM s`, with which
/// Kysely limits its wait for a lock. The query of `s` cannot have parameters.
pub(super) fn before_locks(query: &Query) -> Option<AdvisoryLocks> {
    let ([first], SetExpr::Select(select)) = (&query.with.as_ref()?.cte_tables[..], &*query.body)
    else {
        return None;
    };
    let [from] = &select.from[..] else {
        return None;
    };
    let TableFactor::Table {
        name, args: None, ..
    } = &from.relation
    else {
        return None;
    };
    let reads_it = name.0.len() == 1
        && from.joins.is_empty()
        && fold(name.0.first()?.as_ident()?) == fold(&first.alias.name);
    if !reads_it || SetConfig::of(&first.query).is_none() || has_params(&first.query) {
        return None;
    }
    let mut rest = query.clone();
    rest.with = None;
    if let SetExpr::Select(select) = &mut *rest.body {
        select.from.clear();
    }
    let locks = plain_calls(&rest)?;
    let text = expression_text(&Expr::Subquery(Box::new(rest))).ok()?;
    let text = text.strip_prefix('(')?.strip_suffix(')')?;
    Some(AdvisoryLocks {
        settings: Some((first.query.clone(), text.to_owned())),
        ..locks
    })
}

fn has_params(query: &Query) -> bool {
    let found = visit_expressions(query, |part| match part {
        Expr::Value(of) if matches!(of.value, Value::Placeholder(_)) => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    });
    found.is_break()
}

fn calls(call: &Function, name: &str) -> bool {
    let called = call.name.0.last().and_then(|part| part.as_ident());
    called.is_some_and(|called| called.value.eq_ignore_ascii_case(name))
}

fn reads_setting(expr: &Expr) -> bool {
    let found = visit_expressions(expr, |part| match part {
        Expr::Function(call) if calls(call, GET) => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    });
    found.is_break()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(items: &str) -> Option<String> {
        let query = crate::parse::query(&format!("SELECT {items}")).expect(items);
        let calls = SetConfig::of(&query)?;
        let names: Vec<String> = calls.columns.into_iter().map(|of| of.name).collect();
        Some(format!("{}: {}", names.join(", "), calls.query))
    }

    #[test]
    fn only_queries_without_other_parts_are_recognised() {
        for (items, expected) in [
            (
                "pg_catalog.SET_CONFIG ($1,'it''s, (', f(1, 2) = 2) AS \"A b\"",
                "A b: SELECT ($1)::TEXT, ('it''s, (')::TEXT, (f(1, 2) = 2)::BOOLEAN::TEXT",
            ),
            (
                "current_setting('a') AS old, set_config('a', '1', false)",
                "old, set_config: SELECT current_setting('a'), ('a')::TEXT, ('1')::TEXT, \
                 (false)::BOOLEAN::TEXT",
            ),
        ] {
            assert_eq!(parsed(items).as_deref(), Some(expected));
        }
        for other in [
            "current_setting('a')",
            "set_config('a', 'b', true), current_setting('a')",
            "set_config('a', 'b', true), set_config('c', current_setting('a'), true)",
            "set_config('a', 'b', true), 1",
            "set_config('a', 'b', true) FROM t",
            "set_config('a', 'b', true)::CHAR",
            "set_config('a', 'b')",
            "set_configs('a', 'b', true)",
        ] {
            assert_eq!(parsed(other), None, "{other}");
        }
    }

    #[test]
    fn locks_follow_only_settings_that_they_read_once() {
        let rest = |value: &str, from: &str| {
            let text = format!(
                "WITH s AS (SELECT set_config('a', {value}, true)) \
                 SELECT pg_advisory_lock($1) FROM {from}"
            );
            let locks = before_locks(&crate::parse::query(&text).expect(from))?;
            locks.settings.map(|(_, rest)| rest)
        };
        assert!(
            rest("'b'", "S").is_some_and(|rest| rest.starts_with("SELECT pg_advisory_lock($1)"))
        );
        assert_eq!(rest("$2", "s"), None);
        for from in ["t", "x.s", "s, s AS b", "s CROSS JOIN t", "s WHERE false"] {
            assert_eq!(rest("'b'", from), None, "{from}");
        }
    }
}
