//! Evaluates the steps that lead into arrays and objects.

use std::mem::replace;
use std::rc::Rc;

use sql_catalog::work;

use super::{Evaluator, Found};
use crate::json::path::errors::{Result, Stop, unfit};
use crate::json::path::items::Item;
use crate::json::path::numbers;
use crate::json::path::syntax::{LEAVES, Range, Step};

impl<'v> Evaluator<'v> {
    /// Applies the rest of a path to the elements with these subscripts. In lax mode, a value that
    /// is not an array counts as an array with one element.
    pub(super) fn elements(
        &mut self,
        ranges: &'v [Range],
        rest: &'v [Step],
        item: &Item<'v>,
        found: Found<'_, 'v>,
    ) -> Result<bool> {
        let length = match item.elements() {
            Some(elements) => elements.len(),
            None if self.is_lax() => 1,
            None => {
                return self.missing("jsonpath array accessor can only be applied to an array");
            }
        };
        let length = i64::try_from(length).unwrap_or(i64::MAX);
        let outer = replace(&mut self.length, length);
        let is_found = self.ranges(ranges, rest, item, found);
        self.length = outer;
        is_found
    }

    fn ranges(
        &mut self,
        ranges: &'v [Range],
        rest: &'v [Step],
        item: &Item<'v>,
        mut found: Found<'_, 'v>,
    ) -> Result<bool> {
        let (length, is_lax, is_search) = (self.length, self.is_lax(), found.is_none());
        let mut is_found = false;
        for range in ranges {
            let from = self.subscript(&range.from, item)?;
            let to = match &range.to {
                Some(to) => self.subscript(to, item)?,
                None => from,
            };
            let is_inside = 0 <= from && from <= to && to < length;
            if !is_inside && !self.ignores_structure {
                return Err(unfit("jsonpath array subscript is out of bounds"));
            }
            let place = |position: i64| usize::try_from(position.clamp(0, length)).unwrap_or(0);
            let places = place(from)..place(to + 1);
            let found = found.as_deref_mut();
            is_found |= match item.elements() {
                Some(elements) => {
                    let chosen = elements.get(places).unwrap_or_default();
                    self.each(rest, chosen.iter().map(Item::of), found, is_lax)?
                }
                None => self.each(rest, places.map(|_| item.clone()), found, is_lax)?,
            };
            if is_found && is_search {
                break;
            }
        }
        Ok(is_found)
    }

    fn subscript(&mut self, steps: &'v [Step], item: &Item<'v>) -> Result<i64> {
        let values = self.sequence(steps, item, false)?;
        let [Item::Number(number)] = values.as_slice() else {
            return Err(unfit(
                "jsonpath array subscript is not a single numeric value",
            ));
        };
        let subscript = numbers::truncated(number)?.map(i64::from);
        subscript.ok_or_else(|| unfit("jsonpath array subscript is out of integer range"))
    }

    /// Applies the rest of a path to a value and to all values inside it, if their nesting level is
    /// in the range `levels`. The value itself has the level 0.
    pub(super) fn descendants(
        &mut self,
        levels: (u32, u32),
        rest: &'v [Step],
        item: &Item<'v>,
        mut found: Found<'_, 'v>,
    ) -> Result<bool> {
        let mut is_found = false;
        if levels.0 == 0 {
            let outer = replace(&mut self.ignores_structure, true);
            let result = self.next(rest, item.clone(), found.as_deref_mut());
            self.ignores_structure = outer;
            is_found = match result {
                // PostgreSQL continues after a suppressed error at this level.
                Err(Stop::Unfit(_)) if self.is_silent && item.is_container() => false,
                result => result?,
            };
        }
        if is_found && found.is_none() {
            return Ok(true);
        }
        Ok(self.below(1, levels, rest, item, found)? || is_found)
    }

    /// Does the same as `descendants` for the values in an array or object. They have the nesting
    /// level `level`.
    fn below(
        &mut self,
        level: u32,
        (first, last): (u32, u32),
        rest: &'v [Step],
        item: &Item<'v>,
        mut found: Found<'_, 'v>,
    ) -> Result<bool> {
        work::step(1)?;
        if level > last {
            return Ok(false);
        }
        let mut is_found = false;
        for child in item.children() {
            let is_leaf = first == LEAVES && last == LEAVES && !child.is_container();
            if level >= first || is_leaf {
                let outer = replace(&mut self.ignores_structure, true);
                let result = self.next(rest, child.clone(), found.as_deref_mut());
                self.ignores_structure = outer;
                is_found |= result?;
            }
            if is_found && found.is_none() {
                break;
            }
            is_found |= self.below(level + 1, (first, last), rest, &child, found.as_deref_mut())?;
            if is_found && found.is_none() {
                break;
            }
        }
        Ok(is_found)
    }

    pub(super) fn key_values(
        &mut self,
        rest: &'v [Step],
        item: &Item<'v>,
        mut found: Found<'_, 'v>,
    ) -> Result<bool> {
        if !item.is_object() {
            return Err(unfit(
                "jsonpath item method .keyvalue() can only be applied to an object",
            ));
        }
        let members = item.members();
        if members.is_empty() || (found.is_none() && rest.is_empty()) {
            return Ok(!members.is_empty());
        }
        let id = self.ids.of(item)?;
        let mut is_found = false;
        for (key, value) in members {
            let (pair, base) = self.ids.pair(id, key, value)?;
            let outer = replace(&mut self.ids.base, base);
            let result = self.next(rest, Item::Pair(Rc::new(pair)), found.as_deref_mut());
            self.ids.base = outer;
            is_found |= result?;
            if is_found && found.is_none() {
                break;
            }
        }
        Ok(is_found)
    }
}
