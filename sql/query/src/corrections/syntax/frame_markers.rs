//! Marks the window frames that DataFusion does not support: those with EXCLUDE, with an offset in
//! RANGE, or with an offset that is not a number.
//!
//! The offsets move into a call of [`MARKER`] in PARTITION BY, where they are planned like other
//! expressions. The frame keeps its shape, with 0 for each offset.

use std::ops::ControlFlow;

use sql_syntax::names::fold;
use sql_syntax::visitors::visit_mut;
use sqlparser::ast::{
    DataType, Expr, NamedWindowDefinition, NamedWindowExpr, Query, Select, Value, VisitorMut,
    WindowFrame, WindowFrameBound, WindowFrameUnits, WindowSpec, WindowType,
};
use types::{Error, ErrorCode, Result, SqlState};

use super::copies::{Copies, count_copied};
use super::ordered_sets::cast;
use super::set_functions::{call, names_column, unnamed};
use super::value_lists::has_query;
use crate::corrections::windows::marker::MARKER;

/// Marks the frames in a query and its subqueries.
///
/// # Errors
/// `INVALID_SQL` with PostgreSQL's text for an invalid frame.
pub fn translate(query: &mut Query) -> Result<()> {
    let translated = visit_mut(query, &mut Translator::default());
    translated.break_value().map_or(Ok(()), Err)
}

#[derive(Default)]
struct Translator {
    /// The WINDOW clauses of the queries around the visited expression. The innermost one is last.
    named: Vec<Vec<NamedWindowDefinition>>,
    copies: Copies,
}

impl VisitorMut for Translator {
    type Break = Error;

    // ORDER BY can use the windows of the SELECT, but is not a part of it in the syntax tree.
    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<Error> {
        let named = query
            .body
            .as_select()
            .map(|select| select.named_window.clone());
        self.named.push(named.unwrap_or_default());
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<Error> {
        self.named.pop();
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<Error> {
        self.named.push(select.named_window.clone());
        ControlFlow::Continue(())
    }

    fn post_visit_select(&mut self, select: &mut Select) -> ControlFlow<Error> {
        let named = self.named.pop().unwrap_or_default();
        for (at, definition) in select.named_window.iter_mut().enumerate() {
            if let NamedWindowExpr::WindowSpec(window) = &mut definition.1
                && let Err(error) = mark(window, &named[..at], &mut self.copies)
            {
                return ControlFlow::Break(error);
            }
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        let named = self.named.last().map_or(&[][..], Vec::as_slice);
        if let Expr::Function(function) = expr
            && let Some(WindowType::WindowSpec(window)) = &mut function.over
            && let Err(error) = mark(window, named, &mut self.copies)
        {
            return ControlFlow::Break(error);
        }
        ControlFlow::Continue(())
    }
}

/// Marks the frame of a window if necessary. `named` are the windows that it can refer to.
fn mark(
    window: &mut WindowSpec,
    named: &[NamedWindowDefinition],
    copies: &mut Copies,
) -> Result<()> {
    let Some(frame) = &mut window.window_frame else {
        return Ok(());
    };
    let exclusion = take_exclusion(&mut frame.start_bound);
    check_bounds(frame)?;
    let units = frame.units;
    let offsets =
        [Some(&mut frame.start_bound), frame.end_bound.as_mut()].map(|bound| match bound? {
            WindowFrameBound::Preceding(offset) | WindowFrameBound::Following(offset) => {
                offset.as_deref_mut()
            }
            WindowFrameBound::CurrentRow => None,
        });
    let is_range = units == WindowFrameUnits::Range && offsets.iter().any(Option::is_some);
    if exclusion.is_none() && !is_range && offsets.iter().flatten().all(|offset| is_count(offset)) {
        return Ok(());
    }
    let exclusion = Value::SingleQuotedString(exclusion.unwrap_or_default());
    let mut args = vec![literal(Value::Boolean(is_range)), literal(exclusion)];
    for offset in offsets {
        let zero = literal(Value::Number("0".to_owned(), false));
        args.push(match offset.map(|offset| std::mem::replace(offset, zero)) {
            Some(offset) if names_column(&offset) && !has_query(&offset) => {
                return Err(invalid(format!(
                    "argument of {units} must not contain variables"
                )));
            }
            Some(offset) if is_range => offset,
            Some(offset) => cast(offset, DataType::BigInt(None)),
            None => literal(Value::Null),
        });
    }
    if is_range {
        // DataFusion would convert the offsets to the type of the sorted column.
        frame.units = WindowFrameUnits::Groups;
    }
    copy_named(window, named, copies)?;
    if is_range && window.order_by.len() != 1 {
        let message = "RANGE with offset PRECEDING/FOLLOWING requires exactly one ORDER BY column";
        return Err(invalid(message));
    }
    window
        .partition_by
        .push(call(MARKER, args.into_iter().map(unnamed).collect()));
    Ok(())
}

/// Removes the words after EXCLUDE from the start of a frame, where the parser has put them.
fn take_exclusion(start: &mut WindowFrameBound) -> Option<String> {
    let (WindowFrameBound::Preceding(offset) | WindowFrameBound::Following(offset)) = start else {
        return None;
    };
    let Expr::Tuple(parts) = offset.as_deref()? else {
        return None;
    };
    let [given, exclusion] = parts.as_slice() else {
        return None;
    };
    let (given, exclusion) = (given.clone(), text(exclusion)?.to_owned());
    match text(&given) {
        Some("UNBOUNDED") => *offset = None,
        Some("CURRENT") => *start = WindowFrameBound::CurrentRow,
        _ => *offset = Some(Box::new(given)),
    }
    Some(exclusion)
}

fn check_bounds(frame: &WindowFrame) -> Result<()> {
    use WindowFrameBound::{CurrentRow, Following, Preceding};
    Err(invalid(match (&frame.start_bound, &frame.end_bound) {
        (Following(None), _) => "frame start cannot be UNBOUNDED FOLLOWING",
        (_, Some(Preceding(None))) => "frame end cannot be UNBOUNDED PRECEDING",
        (Following(_), None) => "frame starting from following row cannot end with current row",
        (Following(_), Some(Preceding(_) | CurrentRow)) => {
            "frame starting from following row cannot have preceding rows"
        }
        (CurrentRow, Some(Preceding(_))) => {
            "frame starting from current row cannot have preceding rows"
        }
        _ => return Ok(()),
    }))
}

/// Replaces the name in a window such as `(w ROWS …)` with the clauses of `w`, because a window
/// with such a name cannot have a PARTITION BY of its own.
fn copy_named(
    window: &mut WindowSpec,
    mut named: &[NamedWindowDefinition],
    copies: &mut Copies,
) -> Result<()> {
    while let Some(name) = window.window_name.take() {
        let name = fold(&name);
        let Some(at) = named.iter().position(|known| fold(&known.0) == name) else {
            return Err(
                SqlState::WindowingError.invalid(format!("window \"{name}\" does not exist"))
            );
        };
        let base = match &named[at].1 {
            NamedWindowExpr::WindowSpec(base) if base.window_frame.is_none() => base,
            _ => {
                let message =
                    format!("cannot copy window \"{name}\" because it has a frame clause");
                return Err(SqlState::WindowingError.invalid(message));
            }
        };
        let overridden = |clause| {
            SqlState::WindowingError.invalid(format!(
                "cannot override {clause} clause of window \"{name}\""
            ))
        };
        if !window.partition_by.is_empty() {
            return Err(overridden("PARTITION BY"));
        }
        if window.order_by.is_empty() {
            window.order_by.clone_from(&base.order_by);
        } else if !base.order_by.is_empty() {
            return Err(overridden("ORDER BY"));
        }
        copies.add(count_copied(base) + at)?;
        window.partition_by.clone_from(&base.partition_by);
        window.window_name.clone_from(&base.window_name);
        named = &named[..at];
    }
    Ok(())
}

/// Returns true for an integer literal.
fn is_count(offset: &Expr) -> bool {
    matches!(offset, Expr::Value(literal)
        if matches!(&literal.value, Value::Number(digits, _) if digits.parse::<u32>().is_ok()))
}

fn text(expr: &Expr) -> Option<&str> {
    match expr {
        Expr::Value(literal) => match &literal.value {
            Value::SingleQuotedString(text) => Some(text),
            _ => None,
        },
        _ => None,
    }
}

fn literal(value: Value) -> Expr {
    Expr::Value(value.into())
}

fn invalid(message: impl Into<String>) -> Error {
    Error::new(ErrorCode::InvalidSql, message)
}
