//! Evaluates a path.
//!
//! The evaluation is depth-first: each value that a step returns passes through all later steps
//! before the next value does. So a search for the first value can stop early. If an error is
//! suppressed, the result has the values that were found before it.

mod conditions;
mod containers;

use std::borrow::Cow;
use std::mem::replace;

use sql_catalog::work;
use types::limits::FUNCTION_RESULT_MAX_BYTES;

use super::errors::{Result, Stop, too_large, unfit};
use super::ids::Ids;
use super::items::Item;
use super::moments::Moment;
use super::numbers;
use super::syntax::{Method, Operator, Path, Step};
use crate::errors::failed;
use crate::json::tree::Json;

/// The values that an expression finds.
#[derive(Default)]
struct List<'v> {
    items: Vec<Item<'v>>,
    /// Size of the values, in bytes.
    bytes: usize,
}

impl<'v> List<'v> {
    /// Adds a value.
    ///
    /// # Errors
    /// `SQL_EXECUTION_ERROR` if the values are larger than [`FUNCTION_RESULT_MAX_BYTES`].
    fn add(&mut self, item: Item<'v>) -> types::Result<()> {
        self.bytes += item.bytes();
        if self.bytes > FUNCTION_RESULT_MAX_BYTES {
            return Err(too_large());
        }
        self.items.push(item);
        Ok(())
    }
}

/// The list to which found values are added. Without one, the search ends with the first value.
type Found<'f, 'v> = Option<&'f mut List<'v>>;

/// The arguments of an evaluation.
#[derive(Clone, Copy, Debug)]
pub struct Input<'v> {
    pub path: &'v Path,
    pub document: &'v Json<'v>,
    /// An object with the values of the variables. If it is missing, all variables are null.
    pub variables: Option<&'v Json<'v>>,
    /// True if errors about values that do not fit the path are suppressed.
    pub is_silent: bool,
    /// True if dates and times without a time zone can be compared with those that have one.
    pub uses_zone: bool,
}

/// Returns all values that the path finds.
///
/// # Errors
/// `SQL_EXECUTION_ERROR` if the document or the variables do not fit the path, or if a limit is
/// exceeded. Also the errors of [`work::step`].
pub fn all(input: Input<'_>) -> types::Result<Vec<Item<'_>>> {
    let mut found = List::default();
    let mut evaluator = Evaluator::new(input)?;
    let document = Item::of(input.document);
    let searched = evaluator.next(&input.path.steps, document, Some(&mut found));
    evaluator.suppress(searched)?;
    Ok(found.items)
}

/// Returns true if the path finds a value, and `None` if an error was suppressed.
///
/// # Errors
/// The errors of [`all`].
pub fn exists(input: Input<'_>) -> types::Result<Option<bool>> {
    let mut evaluator = Evaluator::new(input)?;
    let searched = evaluator.finds(&input.path.steps, Item::of(input.document));
    evaluator.suppress(searched)
}

struct Evaluator<'v> {
    input: Input<'v>,
    /// The value of `@`.
    current: Item<'v>,
    /// Number of elements of the array that the innermost subscript refers to. `last` needs it.
    length: i64,
    /// True if a step finds nothing in a value that has the wrong type or lacks the member, instead
    /// of returning an error.
    ignores_structure: bool,
    /// True if the caller suppresses errors about values that do not fit the path.
    is_silent: bool,
    ids: Ids<'v>,
}

impl<'v> Evaluator<'v> {
    fn new(input: Input<'v>) -> types::Result<Evaluator<'v>> {
        if input
            .variables
            .is_some_and(|variables| !matches!(variables, Json::Object(_)))
        {
            return Err(failed("\"vars\" argument is not an object"));
        }
        Ok(Evaluator {
            input,
            current: Item::of(input.document),
            length: 0,
            ignores_structure: !input.path.is_strict,
            is_silent: input.is_silent,
            ids: Ids::new(input.document, input.variables),
        })
    }

    fn is_lax(&self) -> bool {
        !self.input.path.is_strict
    }

    /// Replaces an error about a value that does not fit with `None`, if the caller suppresses it.
    fn suppress<T>(&self, result: Result<T>) -> types::Result<Option<T>> {
        match result {
            Ok(value) => Ok(Some(value)),
            Err(Stop::Unfit(_)) if self.is_silent => Ok(None),
            Err(Stop::Unfit(error) | Stop::Failed(error)) => Err(error),
        }
    }

    /// Returns the result of a step for a value of the wrong type: nothing, or an error.
    fn missing<T: Default>(&self, message: &str) -> Result<T> {
        match self.ignores_structure {
            true => Ok(T::default()),
            false => Err(unfit(message)),
        }
    }

    /// Applies steps to a value. Returns true if they find something.
    fn next(&mut self, steps: &'v [Step], item: Item<'v>, found: Found<'_, 'v>) -> Result<bool> {
        let unwraps = self.is_lax();
        self.apply(steps, item, found, unwraps)
    }

    /// Applies steps to several values.
    fn each(
        &mut self,
        steps: &'v [Step],
        items: impl Iterator<Item = Item<'v>>,
        mut found: Found<'_, 'v>,
        unwraps: bool,
    ) -> Result<bool> {
        let mut is_found = false;
        for item in items {
            is_found |= self.apply(steps, item, found.as_deref_mut(), unwraps)?;
            if is_found && found.is_none() {
                break;
            }
        }
        Ok(is_found)
    }

    /// Applies steps to a value. If `unwraps` is set and the value is an array, a step for objects
    /// or scalars is applied to the elements of the array instead.
    fn apply(
        &mut self,
        steps: &'v [Step],
        item: Item<'v>,
        found: Found<'_, 'v>,
        unwraps: bool,
    ) -> Result<bool> {
        work::step(1)?;
        let Some((step, rest)) = steps.split_first() else {
            if let Some(found) = found {
                found.add(item)?;
            }
            return Ok(true);
        };
        if unwraps
            && takes_elements(step)
            && let Some(elements) = item.elements()
        {
            return self.each(steps, elements.iter().map(Item::of), found, false);
        }
        let is_lax = self.is_lax();
        match step {
            Step::Root => {
                let outer = replace(&mut self.ids.base, Ids::document());
                let is_found = self.next(rest, Item::of(self.input.document), found);
                self.ids.base = outer;
                is_found
            }
            Step::Variable(name) => self.variable(name, rest, found),
            Step::Sign {
                is_negative,
                operand,
            } => {
                let values = self.sequence(operand, &item, true)?;
                self.signed(*is_negative, values, rest, found)
            }
            Step::AnyMember if item.is_object() => {
                self.each(rest, item.children().into_iter(), found, is_lax)
            }
            Step::AnyMember => {
                self.missing("jsonpath wildcard member accessor can only be applied to an object")
            }
            Step::AnyElement => match item.elements() {
                Some(elements) => self.each(rest, elements.iter().map(Item::of), found, is_lax),
                None if is_lax => self.next(rest, item, found),
                None => {
                    self.missing("jsonpath wildcard array accessor can only be applied to an array")
                }
            },
            Step::Elements(ranges) => self.elements(ranges, rest, &item, found),
            Step::Descendants { first, last } => {
                self.descendants((*first, *last), rest, &item, found)
            }
            Step::Method(Method::KeyValue) => self.key_values(rest, &item, found),
            step => match self.converted(step, item)? {
                Some(value) => self.next(rest, value, found),
                None => Ok(false),
            },
        }
    }

    /// Returns the result of a step that creates at most one value.
    fn converted(&mut self, step: &'v Step, item: Item<'v>) -> Result<Option<Item<'v>>> {
        Ok(Some(match step {
            Step::Null => Item::Null,
            Step::Boolean(value) => Item::Boolean(*value),
            Step::Number(number) => Item::Number(Cow::Borrowed(number.as_str())),
            Step::Text(text) => Item::Text(text.as_str()),
            Step::Current => self.current.clone(),
            Step::Last => Item::whole(self.length - 1),
            Step::Condition(condition) => {
                let truth = self.condition(condition, &item)?;
                truth.map_or(Item::Null, Item::Boolean)
            }
            Step::Calculation { left, op, right } => {
                let left = self.sequence(left, &item, true)?;
                let right = self.sequence(right, &item, true)?;
                let [Item::Number(left)] = left.as_slice() else {
                    return Err(not_numeric("left", *op));
                };
                let [Item::Number(right)] = right.as_slice() else {
                    return Err(not_numeric("right", *op));
                };
                Item::Number(Cow::Owned(numbers::calculate(left, *op, right)?))
            }
            Step::Filter(condition) => {
                let outer = replace(&mut self.current, item.clone());
                let truth = self.condition(condition, &item);
                self.current = outer;
                return Ok(truth?.filter(|is_true| *is_true).map(|_| item));
            }
            Step::Member(name) => match item.member(name) {
                Some(value) => value,
                None if self.ignores_structure => return Ok(None),
                None if item.is_object() => {
                    let message = format!("JSON object does not contain key \"{name}\"");
                    return Err(unfit(message));
                }
                None => {
                    let message = "jsonpath member accessor can only be applied to an object";
                    return Err(unfit(message));
                }
            },
            Step::Method(Method::Size) if item.elements().is_none() && !self.is_lax() => {
                return self
                    .missing("jsonpath item method .size() can only be applied to an array");
            }
            Step::Method(method) => called(*method, &item)?,
            Step::DateTime(template) => match item {
                Item::Text(text) => Item::Moment(Moment::parse(text, template.as_deref())?),
                _ => {
                    return Err(unfit(
                        "jsonpath item method .datetime() can only be applied to a string",
                    ));
                }
            },
            // `apply` implements these steps.
            Step::Root
            | Step::Variable(_)
            | Step::Sign { .. }
            | Step::AnyMember
            | Step::AnyElement
            | Step::Elements(_)
            | Step::Descendants { .. } => return Ok(None),
        }))
    }

    fn variable(&mut self, name: &str, rest: &'v [Step], found: Found<'_, 'v>) -> Result<bool> {
        let Some(variables) = self.input.variables else {
            return self.next(rest, Item::Null, found);
        };
        let Some(value) = variables.member(name) else {
            let message = format!("could not find jsonpath variable \"{name}\"");
            return Err(Stop::Failed(failed(message)));
        };
        let outer = replace(&mut self.ids.base, Ids::variables());
        let is_found = self.next(rest, Item::of(value), found);
        self.ids.base = outer;
        is_found
    }

    /// Applies a sign to each of these values.
    fn signed(
        &mut self,
        is_negative: bool,
        values: Vec<Item<'v>>,
        rest: &'v [Step],
        mut found: Found<'_, 'v>,
    ) -> Result<bool> {
        // The search only asks whether there is a result, so values that are not numbers cause no
        // error.
        if found.is_none() && rest.is_empty() {
            return Ok(values.iter().any(|value| matches!(value, Item::Number(_))));
        }
        let mut is_found = false;
        for value in values {
            let Item::Number(number) = value else {
                let sign = if is_negative { '-' } else { '+' };
                return Err(unfit(format!(
                    "operand of unary jsonpath operator {sign} is not a numeric value"
                )));
            };
            let number = match is_negative {
                true => Cow::Owned(numbers::negated(&number)?),
                false => number,
            };
            is_found |= self.next(rest, Item::Number(number), found.as_deref_mut())?;
            if is_found && found.is_none() {
                break;
            }
        }
        Ok(is_found)
    }

    /// Returns all values of an expression. In lax mode, `unwraps` replaces arrays among them with
    /// their elements.
    fn sequence(
        &mut self,
        steps: &'v [Step],
        item: &Item<'v>,
        unwraps: bool,
    ) -> Result<Vec<Item<'v>>> {
        let mut found = List::default();
        self.next(steps, item.clone(), Some(&mut found))?;
        let found = found.items;
        let has_arrays = found.iter().any(|item| item.elements().is_some());
        if !unwraps || !self.is_lax() || !has_arrays {
            return Ok(found);
        }
        let mut unwrapped = List::default();
        for item in found {
            match item.elements() {
                Some(elements) => {
                    for element in elements {
                        unwrapped.add(Item::of(element))?;
                    }
                }
                None => unwrapped.add(item)?,
            }
        }
        Ok(unwrapped.items)
    }

    /// Returns true if an expression has a value. Strict mode calculates all values, because each
    /// may cause an error.
    fn finds(&mut self, steps: &'v [Step], item: Item<'v>) -> Result<bool> {
        match self.is_lax() {
            true => self.next(steps, item, None),
            false => Ok(!self.sequence(steps, &item, false)?.is_empty()),
        }
    }
}

/// Returns true for steps that lax mode applies to the elements of an array.
fn takes_elements(step: &Step) -> bool {
    match step {
        Step::Member(_) | Step::AnyMember | Step::Filter(_) | Step::DateTime(_) => true,
        Step::Method(method) => !matches!(method, Method::Size | Method::Type),
        _ => false,
    }
}

fn not_numeric(side: &str, op: Operator) -> Stop {
    let symbol = op.symbol();
    unfit(format!(
        "{side} operand of jsonpath operator {symbol} is not a single numeric value"
    ))
}

/// Returns the result of a method.
fn called<'v>(method: Method, item: &Item<'v>) -> Result<Item<'v>> {
    let number = match (method, item) {
        (Method::Type, _) => return Ok(Item::Text(item.type_name())),
        (Method::Size, _) => item.elements().map_or(1, <[_]>::len).to_string(),
        (Method::Double, Item::Number(number)) => {
            numbers::check_double(number)?;
            return Ok(item.clone());
        }
        (Method::Double, Item::Text(text)) => numbers::of_double(text)?,
        (Method::Double, _) => {
            return Err(unfit(
                "jsonpath item method .double() can only be applied to a string or numeric value",
            ));
        }
        (Method::Abs, Item::Number(number)) => numbers::absolute(number)?,
        (Method::Ceiling, Item::Number(number)) => numbers::ceiling(number)?,
        (Method::Floor, Item::Number(number)) => numbers::floor(number)?,
        _ => {
            return Err(unfit(format!(
                "jsonpath item method .{}() can only be applied to a numeric value",
                method.name()
            )));
        }
    };
    Ok(Item::Number(Cow::Owned(number)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn found_values_have_a_limited_size() {
        const LONG: usize = 1 << 20;
        let text = "1".repeat(LONG);
        let (mut calculated, mut borrowed) = (List::default(), List::default());
        for _ in 1..FUNCTION_RESULT_MAX_BYTES / LONG {
            let number = Item::Number(Cow::Owned(text.clone()));
            calculated.add(number).expect("is below the limit");
        }
        let number = Item::Number(Cow::Owned(text.clone()));
        assert_eq!(calculated.add(number), Err(too_large()));
        // Numbers that are borrowed from the document do not count, because its text is in memory
        // anyway.
        for _ in 0..=FUNCTION_RESULT_MAX_BYTES / LONG {
            let number = Item::Number(Cow::Borrowed(text.as_str()));
            borrowed.add(number).expect("is below the limit");
        }
    }
}
