//! Evaluates conditions.

use std::mem::replace;

use sql_catalog::work;

use super::Evaluator;
use crate::json::path::errors::Result;
use crate::json::path::items::Item;
use crate::json::path::syntax::Condition;
use crate::regexes::regex;

impl<'v> Evaluator<'v> {
    /// Evaluates a condition. Returns `None` if it is unknown.
    pub(super) fn condition(
        &mut self,
        condition: &'v Condition,
        item: &Item<'v>,
    ) -> Result<Option<bool>> {
        work::step(1)?;
        match condition {
            Condition::Or(left, right) => match self.condition(left, item)? {
                Some(true) => Ok(Some(true)),
                left => Ok(match self.condition(right, item)? {
                    Some(false) => left,
                    right => right,
                }),
            },
            Condition::And(left, right) => match self.condition(left, item)? {
                Some(false) => Ok(Some(false)),
                left => Ok(match self.condition(right, item)? {
                    Some(true) => left,
                    right => right,
                }),
            },
            Condition::Not(inner) => Ok(self.condition(inner, item)?.map(|truth| !truth)),
            Condition::IsUnknown(inner) => Ok(Some(self.condition(inner, item)?.is_none())),
            Condition::Exists(steps) => {
                self.quietly(|evaluator| evaluator.finds(steps, item.clone()))
            }
            Condition::Compared { left, op, right } => {
                let uses_zone = self.input.uses_zone;
                let operands = self.quietly(|evaluator| {
                    let left = evaluator.sequence(left, item, true)?;
                    Ok((left, evaluator.sequence(right, item, true)?))
                })?;
                self.any(operands, |left, right| left.compare(*op, right, uses_zone))
            }
            Condition::StartsWith { text, start } => {
                let operands = self.quietly(|evaluator| {
                    let text = evaluator.sequence(text, item, true)?;
                    Ok((text, evaluator.sequence(start, item, false)?))
                })?;
                self.any(operands, |text, start| match (text, start) {
                    (Item::Text(text), Item::Text(start)) => Ok(Some(text.starts_with(*start))),
                    _ => Ok(None),
                })
            }
            Condition::LikeRegex {
                text,
                pattern,
                options,
                ..
            } => {
                let texts = self.quietly(|evaluator| evaluator.sequence(text, item, true))?;
                let operands = texts.map(|texts| (texts, vec![Item::Null]));
                self.any(operands, |text, _| match text {
                    Item::Text(text) => regex::is_found(text, pattern, *options).map(Some),
                    _ => Ok(None),
                })
            }
        }
    }

    /// Returns true if a condition holds for any pair of operands, and `None` if it is unknown. In
    /// strict mode, a single pair for which the condition is unknown makes the result unknown.
    /// `operands` is `None` after an error, which also makes the condition unknown.
    fn any(
        &self,
        operands: Option<(Vec<Item<'v>>, Vec<Item<'v>>)>,
        holds: impl Fn(&Item<'v>, &Item<'v>) -> types::Result<Option<bool>>,
    ) -> Result<Option<bool>> {
        let Some((left, right)) = operands else {
            return Ok(None);
        };
        let mut result = Some(false);
        for left in &left {
            for right in &right {
                work::step(1)?;
                match holds(left, right)? {
                    Some(true) if self.is_lax() => return Ok(Some(true)),
                    Some(true) => result = Some(true),
                    Some(false) => {}
                    None if self.is_lax() => result = None,
                    None => return Ok(None),
                }
            }
        }
        Ok(result)
    }

    /// Runs a part of a condition. Returns `None` after an error about a value that does not fit
    /// the path, which makes the condition unknown.
    fn quietly<T>(&mut self, run: impl FnOnce(&mut Self) -> Result<T>) -> Result<Option<T>> {
        let outer = replace(&mut self.is_silent, true);
        let result = run(self);
        let result = self.suppress(result);
        self.is_silent = outer;
        Ok(result?)
    }
}
