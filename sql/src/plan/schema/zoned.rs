//! Finds the indexes and constraints that may depend on the version of the time zone database.

use std::ops::ControlFlow;

use sql_functions::values::datetime::zones::{self, Zone};
use sql_syntax::names::fold;
use sql_syntax::parse;
use sql_syntax::visitors::visit_expressions;
use sqlparser::ast::Expr;
use types::schema::{Check, Index, Table};
use types::value::DataType;

/// Returns true if other zones could give the index other entries.
pub(in crate::plan) fn uses_zones(table: &Table, index: &Index) -> types::Result<bool> {
    let texts = index.expressions.iter().chain(&index.condition);
    any_uses_zones(table, texts.filter(|_| index.has_entries()))
}

/// Returns true if a row that has satisfied the constraint may violate it later, with another time,
/// session or version of the zones.
pub(crate) fn may_lapse(table: &Table, check: &Check) -> bool {
    check.depends_on_session || any_uses_zones(table, [&check.condition]) == Ok(true)
}

/// Returns true if one of the expressions works with times, and can get the name of a zone from a
/// literal or a column. All other conversions in a definition use UTC.
fn any_uses_zones<'t>(
    table: &Table,
    texts: impl IntoIterator<Item = &'t String>,
) -> types::Result<bool> {
    for text in texts {
        let mut found = false;
        let _: ControlFlow<()> = visit_expressions(&parse::expression(text)?, |part| {
            // A time with a zone needs no cast, as in `at > '2027-01-01 America/Havana'`.
            found |= literal(part)
                .is_some_and(|text| text.contains(char::is_numeric) && has_zone(&text));
            found |= converts_times(part) && may_name_zone(table, part);
            ControlFlow::Continue(())
        });
        if found {
            return Ok(true);
        }
    }
    Ok(false)
}

fn converts_times(expr: &Expr) -> bool {
    let name = match expr {
        Expr::AtTimeZone { .. } => return true,
        // The type may be a domain of times.
        Expr::Cast {
            data_type: sqlparser::ast::DataType::Custom(..),
            expr,
            ..
        } => return literal(expr).is_none(),
        Expr::Cast { data_type, .. } => data_type.to_string(),
        Expr::Function(call) => call.name.to_string(),
        _ => return false,
    };
    let name = name.to_ascii_lowercase();
    name.contains("time") || name.contains("date")
}

fn may_name_zone(table: &Table, expr: &Expr) -> bool {
    use DataType::{Date, DateTime, Interval, Time, Timestamp};
    let has_text = |of: DataType| {
        !of.is_numeric() && !matches!(of, Date | DateTime | Interval | Time | Timestamp)
    };
    let is_text = |name| {
        table
            .column_named(&fold(&name))
            .is_none_or(|of| has_text(of.data_type))
    };
    let mut found = false;
    let _: ControlFlow<()> = visit_expressions(expr, |part| {
        found |= match part {
            Expr::Identifier(name) => is_text(name.clone()),
            Expr::CompoundIdentifier(parts) => parts.last().cloned().is_some_and(is_text),
            // A name can be put together from parts.
            _ => literal(part).is_some_and(|text| text.contains('/') || has_zone(&text)),
        };
        ControlFlow::Continue(())
    });
    found
}

fn literal(expr: &Expr) -> Option<String> {
    match expr {
        Expr::Value(value) => value.value.clone().into_string(),
        Expr::TypedString(typed) => typed.value.value.clone().into_string(),
        _ => None,
    }
}

fn has_zone(text: &str) -> bool {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && !"/_-+".contains(c));
    let mut zones =
        words.filter_map(|word| zones::find(word.trim_start_matches(|c: char| !c.is_alphabetic())));
    zones.any(|zone| matches!(zone, Zone::Named(_)) && !zone.is_utc())
}
