//! Translates grouping sets that DataFusion does not support: sets within others, as in `GROUPING
//! SETS (a, ROLLUP (b, c))`, rows, as in `ROLLUP ((a, b), c)`, and numbers of result columns, as in
//! `ROLLUP (1, 2)`.

use std::ops::ControlFlow;
use std::slice;

use sql_syntax::names;
use sql_syntax::visitors::visit_mut;
use sqlparser::ast::{
    Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, GroupByExpr, Query, Select,
    SelectItem, Value, VisitorMut,
};
use types::{Error, ErrorCode, Result, SqlState};

use super::copies::{Copies, count_copied};
use super::distinct_sets;
use crate::guards::grouping_sets::CUBE_MAX;

/// Replaces grouping sets with rows or with other sets by plain ones.
///
/// # Errors
/// `SQL_EXECUTION_ERROR` if there would be too many.
pub fn expand(query: &mut Query) -> Result<()> {
    translate(query, |items, shown, copies| {
        let is_distinct = distinct_sets::take_marker(items);
        // In `GROUP BY (a, b)`, the parentheses have no meaning, and `()` is one group of all rows.
        if items.iter().any(|item| matches!(item, Expr::Tuple(_))) {
            *items = columns(items);
            if items.is_empty() {
                items.push(Expr::GroupingSets(vec![Vec::new()]));
            }
        }
        for item in items.iter_mut().filter(|item| is_complex(item)) {
            *item = Expr::GroupingSets(sets(item, copies)?);
        }
        if is_distinct {
            let all = items.iter().map(|item| sets(item, copies));
            let all = all.collect::<Result<Vec<_>>>()?;
            if all.iter().any(|sets| sets.len() > 1) {
                *items = vec![Expr::GroupingSets(distinct_sets::combined(
                    &all, shown, copies,
                )?)];
            }
        }
        Ok(())
    })
}

/// Replaces the number of a result column in a grouping set by its expression.
///
/// # Errors
/// `INVALID_SQL` if there is no such column, and `SQL_EXECUTION_ERROR` if the expressions become
/// too large.
pub fn replace_numbers(query: &mut Query) -> Result<()> {
    translate(query, |items, shown, copies| {
        for item in items {
            let (Expr::Cube(elements) | Expr::Rollup(elements) | Expr::GroupingSets(elements)) =
                item
            else {
                continue;
            };
            for part in elements.iter_mut().flatten() {
                if let Some(column) = column(part, shown)? {
                    copies.add(count_copied(column))?;
                    *part = column.clone();
                }
            }
        }
        Ok(())
    })
}

/// Adds the columns that are in all grouping sets of a GROUP BY as plain elements, which does not
/// change its groups. Returns false if no GROUP BY has both grouping sets and such columns.
pub fn add_common_columns(query: &mut Query) -> bool {
    let mut adder = CommonColumns { is_found: false };
    let _: ControlFlow<()> = visit_mut(query, &mut adder);
    adder.is_found
}

struct CommonColumns {
    is_found: bool,
}

impl VisitorMut for CommonColumns {
    type Break = ();

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        let GroupByExpr::Expressions(items, _) = &mut select.group_by else {
            return ControlFlow::Continue(());
        };
        let mut common: Vec<Expr> = Vec::new();
        for item in &*items {
            if let Expr::GroupingSets(sets) = item
                && let Some((first, others)) = sets.split_first()
            {
                let is_common = |column: &&Expr| others.iter().all(|set| set.contains(column));
                common.extend(first.iter().filter(is_common).cloned());
            }
        }
        items.append(&mut common);
        let is_sets = |item: &Expr| {
            matches!(
                item,
                Expr::Cube(_) | Expr::Rollup(_) | Expr::GroupingSets(_)
            )
        };
        self.is_found |= items.iter().any(is_sets) && !items.iter().all(is_sets);
        ControlFlow::Continue(())
    }
}

/// Changes the elements of a GROUP BY, next to which it gets the result columns.
type Change = fn(&mut Vec<Expr>, &[SelectItem], &mut Copies) -> Result<()>;

fn translate(query: &mut Query, change: Change) -> Result<()> {
    let mut translator = Translator {
        copies: Copies::default(),
        change,
    };
    match visit_mut(query, &mut translator) {
        ControlFlow::Continue(()) => Ok(()),
        ControlFlow::Break(error) => Err(error),
    }
}

struct Translator {
    copies: Copies,
    change: Change,
}

impl VisitorMut for Translator {
    type Break = Error;

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<Error> {
        let GroupByExpr::Expressions(items, _) = &mut select.group_by else {
            return ControlFlow::Continue(());
        };
        match (self.change)(items, &select.projection, &mut self.copies) {
            Ok(()) => ControlFlow::Continue(()),
            Err(error) => ControlFlow::Break(error),
        }
    }
}

/// Returns true for grouping sets that have other sets or rows as their elements.
fn is_complex(item: &Expr) -> bool {
    match item {
        Expr::Cube(elements) | Expr::Rollup(elements) => {
            elements.iter().any(|element| element.len() != 1) || has_nested(elements)
        }
        Expr::GroupingSets(elements) => has_nested(elements),
        _ => false,
    }
}

fn has_nested(elements: &[Vec<Expr>]) -> bool {
    elements.iter().flatten().any(is_nested)
}

fn is_nested(part: &Expr) -> bool {
    match part {
        Expr::Nested(inner) => is_nested(inner),
        Expr::Function(function) => called_sets(function).is_some(),
        Expr::Tuple(_) => true,
        _ => false,
    }
}

/// Returns the plain sets for an element of GROUP BY, or for one of GROUPING SETS.
fn sets(item: &Expr, copies: &mut Copies) -> Result<Vec<Vec<Expr>>> {
    if let Expr::Function(function) = item
        && let Some(called) = called_sets(function)
    {
        return sets(&called, copies);
    }
    let (elements, is_cube) = match item {
        Expr::Cube(elements) => (elements, true),
        Expr::Rollup(elements) => (elements, false),
        Expr::GroupingSets(elements) => {
            let mut all = Vec::new();
            for element in elements {
                match element.as_slice() {
                    [single] => all.extend(sets(single, copies)?),
                    row => all.push(columns(row)),
                }
            }
            return Ok(all);
        }
        other => return Ok(vec![columns(slice::from_ref(other))]),
    };
    if is_cube && elements.len() > CUBE_MAX {
        let message = format!("CUBE is limited to {CUBE_MAX} elements");
        return Err(SqlState::LimitExceeded.failed(message));
    }
    let number = match is_cube {
        true => 1 << elements.len(),
        false => elements.len() + 1,
    };
    copies.add(count_copied(item).saturating_mul(number))?;
    let elements: Vec<Vec<Expr>> = elements.iter().map(|element| columns(element)).collect();
    let set = |nth: usize| -> Vec<Expr> {
        let has = |at: usize| {
            if is_cube {
                nth >> at & 1 == 1
            } else {
                at < nth
            }
        };
        let kept = elements.iter().enumerate().filter(|(at, _)| has(*at));
        kept.flat_map(|(_, element)| element.clone()).collect()
    };
    Ok((0..number).map(set).collect())
}

/// Returns the columns of a row, which can contain other rows, as in `(a, (b, c))`.
fn columns(row: &[Expr]) -> Vec<Expr> {
    let of_part = |part: &Expr| match part {
        Expr::Tuple(parts) => columns(parts),
        Expr::Nested(inner) => columns(slice::from_ref(inner)),
        other => vec![other.clone()],
    };
    row.iter().flat_map(of_part).collect()
}

/// Returns the CUBE or ROLLUP in GROUPING SETS, which sqlparser takes for a function.
fn called_sets(function: &Function) -> Option<Expr> {
    let ([name], FunctionArguments::List(list)) = (function.name.0.as_slice(), &function.args)
    else {
        return None;
    };
    let kind: fn(Vec<Vec<Expr>>) -> Expr = match names::fold(name.as_ident()?).as_str() {
        "cube" => Expr::Cube,
        "rollup" => Expr::Rollup,
        _ => return None,
    };
    let elements = list.args.iter().map(|arg| match arg {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(element)) => Some(vec![element.clone()]),
        _ => None,
    });
    elements.collect::<Option<_>>().map(kind)
}

/// Returns the expression of the result column with a number, or `None` if `part` is not a number.
fn column<'a>(part: &Expr, shown: &'a [SelectItem]) -> Result<Option<&'a Expr>> {
    let Expr::Value(literal) = part else {
        return Ok(None);
    };
    let Value::Number(digits, _) = &literal.value else {
        return Ok(None);
    };
    let expr = |item: &'a SelectItem| match item {
        SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => Some(expr),
        _ => None,
    };
    let Some(exprs) = shown.iter().map(expr).collect::<Option<Vec<&Expr>>>() else {
        let message = "not supported: the number of a column in grouping sets after SELECT *";
        return Err(SqlState::Unsupported.invalid(message));
    };
    let at = digits.parse().ok().and_then(|at: usize| at.checked_sub(1));
    match at.and_then(|at| exprs.get(at).copied()) {
        Some(Expr::Value(_)) => {
            let message = "not supported: a constant in grouping sets";
            Err(SqlState::Unsupported.invalid(message))
        }
        Some(expr) => Ok(Some(expr)),
        None => {
            let message = format!("GROUP BY position {digits} is not in select list");
            Err(Error::new(ErrorCode::InvalidSql, message))
        }
    }
}
