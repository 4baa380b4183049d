//! Removes the grouping sets of GROUP BY DISTINCT that have the same elements as an earlier one.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use sql_syntax::names::fold;
use sql_syntax::visitors::visit_expressions_mut;
use sqlparser::ast::{Expr, Ident, SelectItem, Value};
use types::{Result, SqlState};

use super::copies::{Copies, count_copied};

/// Removes the literal with which the parser marks GROUP BY DISTINCT. Returns false without it.
pub fn take_marker(items: &mut Vec<Expr>) -> bool {
    let is_marked = matches!(items.first(), Some(Expr::Value(literal))
        if matches!(&literal.value, Value::SingleQuotedString(text) if text == "$distinct"));
    if is_marked {
        items.remove(0);
    }
    is_marked
}

/// Returns the different combinations of one set of each element of GROUP BY. `shown` are the
/// result columns.
///
/// # Errors
/// `INVALID_SQL` if two elements may be the same expression, but are written differently.
pub fn combined(
    items: &[Vec<Vec<Expr>>],
    shown: &[SelectItem],
    copies: &mut Copies,
) -> Result<Vec<Vec<Expr>>> {
    let mut elements: BTreeMap<String, &Expr> = BTreeMap::new();
    let mut sets: BTreeSet<BTreeSet<&Expr>> = BTreeSet::from([BTreeSet::new()]);
    for item in items {
        for element in item.iter().flatten() {
            copies.add(shown.len())?;
            let column = column(element, shown);
            for spelling in [Some(element), column].into_iter().flatten() {
                copies.add(count_copied(spelling))?;
                if *elements.entry(simplified(spelling)).or_insert(element) != element {
                    let message = format!(
                        "not supported: different spellings of {element} in GROUP BY DISTINCT; \
                         write it in one way"
                    );
                    return Err(SqlState::Unsupported.invalid(message));
                }
            }
        }
        let mut longer = BTreeSet::new();
        for (set, added) in sets
            .iter()
            .flat_map(|set| item.iter().map(move |added| (set, added)))
        {
            let set: BTreeSet<&Expr> = set.iter().copied().chain(added).collect();
            copies.add(
                1 + set
                    .iter()
                    .map(|element| count_copied(*element))
                    .sum::<usize>(),
            )?;
            longer.insert(set);
        }
        sets = longer;
    }
    Ok(sets
        .into_iter()
        .map(|set| set.into_iter().cloned().collect())
        .collect())
}

/// Returns the expression of the result column that an element refers to by name or by number.
fn column<'a>(element: &Expr, shown: &'a [SelectItem]) -> Option<&'a Expr> {
    let item = match element {
        Expr::Identifier(name) => shown.iter().find(|item| {
            matches!(item, SelectItem::ExprWithAlias { alias, .. } if fold(alias) == fold(name))
        }),
        Expr::Value(number) => shown.get(number.to_string().parse::<usize>().ok()?.checked_sub(1)?),
        _ => None,
    };
    match item? {
        SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => Some(expr),
        _ => None,
    }
}

/// Returns the text of an expression without parentheses, quotes and names of tables.
fn simplified(expr: &Expr) -> String {
    let mut expr = expr.clone();
    let _: ControlFlow<()> = visit_expressions_mut(&mut expr, |part| {
        match part {
            Expr::Nested(inner) => *part = Expr::clone(inner),
            Expr::Identifier(name) => *name = Ident::new(fold(name)),
            Expr::CompoundIdentifier(names) => {
                *part = Expr::Identifier(Ident::new(names.last().map(fold).unwrap_or_default()));
            }
            _ => {}
        }
        ControlFlow::Continue(())
    });
    expr.to_string().to_lowercase()
}
