//! Converts filters to the keys that a scan has to read: on the primary key, or on an index.
//!
//! The keys contain every row that passes the filters, but may contain others. The filters are
//! therefore evaluated again for the rows that were read.

use std::cmp::Ordering;

use datafusion::common::ScalarValue;
use datafusion::logical_expr::expr::{Between, InList, Like};
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};
use sql_catalog::failure::Result;
use sql_functions::values::convert;
use storage::keys::{Kind, encoding, rows};
use storage::{Direction, KeyRange, Snapshot};
use types::interval::Interval;
use types::numeric::Numeric;
use types::schema::KeyOrder;
use types::value::{DataType, Value};

use super::implied;
use super::indexed_rows::Entries;
use super::keys::{IndexKeys, KeyPart, TableKeys, key_of_result};
use super::reader::Path;
use super::row_reader::RowAccess;
use crate::limits::RANGES_MAX;

/// The values that a filter allows for a part of a key.
#[derive(Clone, Debug, PartialEq)]
pub struct Bound {
    /// Position in the key.
    pub part: usize,
    pub allows: Allowed,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Allowed {
    /// Any of these values.
    OneOf(Vec<Value>),
    /// Values greater than this one, and the value itself unless `strict` is set.
    From { value: Value, strict: bool },
    /// Values less than this one, and the value itself unless `strict` is set.
    To { value: Value, strict: bool },
    /// All values except NULL.
    NotNull,
}

/// The keys of the rows that a scan reads.
#[derive(Clone, Debug)]
pub struct RowRanges {
    /// Ranges of row keys. They are sorted and do not overlap. If there are none, no row passes.
    pub ranges: Vec<KeyRange>,
    /// Name of the index that has found the rows.
    pub index: Option<String>,
}

/// Returns true if a filter can narrow the keys to read. The filter must not contain the table's
/// name; see [`super::keys::bare`].
pub fn narrows(keys: &TableKeys, filter: &Expr) -> bool {
    let is_useful = |index: &IndexKeys| {
        let mut conditions = index.condition.iter();
        !bounds(&index.parts, filter).is_empty()
            || conditions.any(|condition| implied::implies(filter, condition))
    };
    !bounds(&keys.primary_key, filter).is_empty() || keys.indexes.iter().any(is_useful)
}

/// Returns true if a filter limits the first value of a key.
pub fn leads(keys: &TableKeys, filter: &Expr) -> bool {
    let indexes = keys.indexes.iter().map(|index| &index.parts);
    let mut all = indexes.chain([&keys.primary_key]);
    all.any(|parts| {
        let bounds = bounds(parts, filter);
        let is_first = |bound: &Bound| bound.part == 0 && bound.allows != Allowed::NotNull;
        bounds.iter().any(is_first)
    })
}

/// Returns the keys of every row of the owner that passes all `filters`. Uses an index unless the
/// filters determine the first column of the primary key. If they exclude no keys, the policies of
/// the table may do so.
///
/// # Errors
/// If the storage fails, or the statement takes too long.
pub fn row_ranges(
    read: &dyn Snapshot,
    access: &RowAccess,
    keys: &TableKeys,
    filters: &[Expr],
) -> Result<RowRanges> {
    let found = by_filters(read, access, keys, filters)?;
    match access.filter() {
        Some(policies) if found.ranges == [KeyRange::prefix(&access.prefix())] => {
            by_filters(read, access, keys, &[filters, &policies.implied].concat())
        }
        _ => Ok(found),
    }
}

fn by_filters(
    read: &dyn Snapshot,
    access: &RowAccess,
    keys: &TableKeys,
    filters: &[Expr],
) -> Result<RowRanges> {
    let by_key = all_bounds(&keys.primary_key, filters);
    let ranges = key_ranges(access.prefix(), &keys.primary_key, &by_key);
    if let Some(lookup) = lookups(keys, &by_key, filters).pop() {
        let entries = lookup.entries(read, access);
        let found = match access.filter() {
            None => entries.few_rows()?,
            Some(policies) => entries.few_visible_rows(&ranges, || {
                by_policies(read, access, keys, &policies.implied)
            })?,
        };
        if let Some(ranges) = found {
            let index = Some(lookup.index.name.clone());
            return Ok(RowRanges { ranges, index });
        }
    }
    Ok(RowRanges {
        ranges,
        index: None,
    })
}

/// Returns ranges that have all visible rows. `implied` are the filters that the policies imply.
fn by_policies(
    read: &dyn Snapshot,
    access: &RowAccess,
    keys: &TableKeys,
    implied: &[Expr],
) -> Result<Vec<KeyRange>> {
    let by_key = all_bounds(&keys.primary_key, implied);
    if let Some(lookup) = lookups(keys, &by_key, implied).pop()
        && let Some(ranges) = lookup.entries(read, access).rows()?
    {
        return Ok(ranges);
    }
    Ok(key_ranges(access.prefix(), &keys.primary_key, &by_key))
}

/// Returns paths that together have every row of the owner that passes all `filters`. Each has its
/// rows in descending order of their keys, so that the last rows are found without the others.
///
/// # Errors
/// Those of [`row_ranges`].
pub fn descending_paths(
    read: &dyn Snapshot,
    access: &RowAccess,
    keys: &TableKeys,
    filters: &[Expr],
) -> Result<Vec<Path>> {
    let lookups = lookups(keys, &all_bounds(&keys.primary_key, filters), filters);
    let best = lookups.last().map(Lookup::rank);
    let mut best = lookups.iter().filter(|lookup| Some(lookup.rank()) == best);
    let ordered = best.find_map(|lookup| Some((lookup, lookup.descending(&keys.primary_key)?)));
    let Some((lookup, direction)) = ordered else {
        let found = row_ranges(read, access, keys, filters)?;
        return Ok(vec![Path::rows(found.ranges).reversed()]);
    };
    let path = |range| Path {
        direction,
        ..Path::rows(vec![range])
    };
    let ranges = lookup.entries(read, access).ranges;
    Ok(ranges.into_iter().map(path).collect())
}

/// Returns the uses of indexes that are better than the primary key, whose bounds are `by_key`.
/// The best one is last.
fn lookups<'a>(keys: &'a TableKeys, by_key: &[Bound], filters: &[Expr]) -> Vec<Lookup<'a>> {
    let is_determined =
        |bound: &Bound| bound.part == 0 && matches!(bound.allows, Allowed::OneOf(_));
    if by_key.iter().any(is_determined) {
        return Vec::new();
    }
    let has_range = by_key.iter().any(|bound| bound.part == 0);
    let mut lookups: Vec<Lookup<'_>> = keys
        .indexes
        .iter()
        .filter_map(|index| Lookup::new(index, filters))
        .filter(|lookup| lookup.equal > 0 || !has_range)
        .collect();
    lookups.sort_by_key(Lookup::rank);
    lookups
}

/// A possible use of an index.
struct Lookup<'a> {
    index: &'a IndexKeys,
    bounds: Vec<Bound>,
    /// Number of leading values for which the filters list all possible values.
    equal: usize,
    /// True if the filters limit the next value to a range.
    has_range: bool,
}

impl<'a> Lookup<'a> {
    /// Returns the use of an index for these filters, or `None` if the index does not help.
    fn new(index: &'a IndexKeys, filters: &[Expr]) -> Option<Lookup<'a>> {
        if !implied::all(&index.condition, filters) {
            return None;
        }
        let bounds = all_bounds(&index.parts, filters);
        let is_equal = |part: &usize| {
            let mut bounds = bounds.iter().filter(|bound| bound.part == *part);
            bounds.any(|bound| matches!(bound.allows, Allowed::OneOf(_)))
        };
        let equal = (0..index.parts.len()).take_while(is_equal).count();
        let has_range = bounds
            .iter()
            .any(|bound| bound.part == equal && bound.allows != Allowed::NotNull);
        let helps = equal > 0 || has_range || !index.condition.is_empty();
        helps.then_some(Lookup {
            index,
            bounds,
            equal,
            has_range,
        })
    }

    /// The index with the highest rank probably finds the fewest rows.
    fn rank(&self) -> (bool, usize, bool, bool) {
        let is_single = self.index.unique && self.equal == self.index.parts.len();
        let is_partial = !self.index.condition.is_empty();
        (is_single, self.equal, self.has_range, is_partial)
    }

    /// Returns the direction in which each range of entries has its rows in descending order of
    /// their keys, if there is one. Entries with equal values are sorted by those keys.
    fn descending(&self, primary_key: &[KeyPart]) -> Option<Direction> {
        let values = |part| {
            let here = self.bounds.iter().filter(|bound| bound.part == part);
            let counts = here.filter_map(|bound| match &bound.allows {
                Allowed::OneOf(values) => Some(values.len()),
                _ => None,
            });
            counts.min().unwrap_or(1)
        };
        // With more combinations of values, a range would contain several of them.
        if (0..self.equal).map(values).fold(1, usize::saturating_mul) > RANGES_MAX {
            return None;
        }
        let rest = &self.index.parts[self.equal..];
        let follows_key = |descending: bool| {
            let mut pairs = rest.iter().zip(primary_key);
            pairs.all(|(part, key)| part.expr == key.expr && part.order.descending == descending)
        };
        if rest.len() <= primary_key.len() && follows_key(false) {
            return Some(Direction::Reverse);
        }
        (rest.len() == primary_key.len() && follows_key(true)).then_some(Direction::Forward)
    }

    /// Returns the entries of the index that are within the bounds.
    fn entries<'e>(&'e self, read: &'e dyn Snapshot, access: &'e RowAccess) -> Entries<'e> {
        let (index, prefix) = (self.index, entries_prefix(access, self.index));
        Entries {
            read,
            access,
            index,
            ranges: key_ranges(prefix.clone(), &index.parts, &self.bounds),
            prefix,
        }
    }
}

/// Returns the prefix of the entries of an index for the rows of one owner.
pub fn entries_prefix(access: &RowAccess, index: &IndexKeys) -> Vec<u8> {
    let kind = match index.unique {
        true => Kind::UniqueIndex,
        false => Kind::Index,
    };
    rows::index_owner_prefix(kind, access.table().storage_id(), index.id, access.owner())
}

/// Returns ranges of keys that start with `prefix`, followed by values within all `bounds`. They
/// are sorted and do not overlap.
pub fn key_ranges(prefix: Vec<u8>, parts: &[KeyPart], bounds: &[Bound]) -> Vec<KeyRange> {
    let mut prefixes = vec![prefix];
    for (position, part) in parts.iter().enumerate() {
        let here = || bounds.iter().filter(move |bound| bound.part == position);
        let sets = here().filter_map(|bound| match &bound.allows {
            Allowed::OneOf(values) => Some(values),
            Allowed::From { .. } | Allowed::To { .. } | Allowed::NotNull => None,
        });
        match sets.min_by_key(|values| values.len()) {
            Some(values) if prefixes.len().saturating_mul(values.len()) <= RANGES_MAX => {
                prefixes = extend(&prefixes, values, part.order);
            }
            _ => {
                let limits: Vec<&Allowed> = here().map(|bound| &bound.allows).collect();
                let ranges = prefixes
                    .iter()
                    .filter_map(|prefix| range(prefix, part.order, &limits));
                return ranges.collect();
            }
        }
    }
    prefixes
        .iter()
        .map(|prefix| KeyRange::prefix(prefix))
        .collect()
}

/// Appends each value to each prefix. The result is sorted and has no duplicates.
fn extend(prefixes: &[Vec<u8>], values: &[Value], order: KeyOrder) -> Vec<Vec<u8>> {
    let mut extended: Vec<Vec<u8>> = prefixes
        .iter()
        .flat_map(|prefix| values.iter().map(|value| with_value(prefix, value, order)))
        .collect();
    extended.sort_unstable();
    extended.dedup();
    extended
}

/// Returns the key `prefix` with `value` appended to it.
pub fn with_value(prefix: &[u8], value: &Value, order: KeyOrder) -> Vec<u8> {
    let mut key = prefix.to_vec();
    encoding::put_ordered(&mut key, value, order);
    key
}

/// Returns the keys that start with `prefix` and whose next value is within all `limits`, or None
/// if there are none.
fn range(prefix: &[u8], order: KeyOrder, limits: &[&Allowed]) -> Option<KeyRange> {
    let mut range = KeyRange::prefix(prefix);
    for limit in limits {
        let limit = match limit {
            Allowed::OneOf(_) => continue,
            Allowed::NotNull => None,
            Allowed::From { value, strict } => Some((value, *strict, true)),
            Allowed::To { value, strict } => Some((value, *strict, false)),
        };
        if let Some((value, strict, is_lower)) = limit {
            let at = KeyRange::prefix(&with_value(prefix, value, order));
            // In descending order, larger values come first.
            if is_lower != order.descending {
                let start = if strict { at.end? } else { at.start };
                range.start = range.start.max(start);
            } else {
                range.end = earlier(range.end, if strict { Some(at.start) } else { at.end });
            }
        }
        // A comparison is never true for NULL.
        let nulls = KeyRange::prefix(&with_value(prefix, &Value::Null, order));
        match order.nulls_first {
            true => range.start = range.start.max(nulls.end?),
            false => range.end = earlier(range.end, Some(nulls.start)),
        }
    }
    let some = range
        .end
        .as_ref()
        .is_none_or(|end| range.start.cmp(end) == Ordering::Less);
    some.then_some(range)
}

/// Returns the earlier one of two ends of ranges.
fn earlier(a: Option<Vec<u8>>, b: Option<Vec<u8>>) -> Option<Vec<u8>> {
    match (a, b) {
        (Some(a), Some(b)) => Some(a.min(b)),
        (a, b) => a.or(b),
    }
}

/// Returns the bounds that filters set for the parts of a key.
pub fn all_bounds(parts: &[KeyPart], filters: &[Expr]) -> Vec<Bound> {
    filters
        .iter()
        .flat_map(|filter| bounds(parts, filter))
        .collect()
}

/// Returns the bounds that a filter sets for the parts of a key. Returns none if this function does
/// not support the form of the filter.
pub fn bounds(parts: &[KeyPart], filter: &Expr) -> Vec<Bound> {
    match filter {
        Expr::BinaryExpr(BinaryExpr {
            left,
            op: Operator::And,
            right,
        }) => {
            let mut both = bounds(parts, left);
            both.extend(bounds(parts, right));
            both
        }
        Expr::BinaryExpr(BinaryExpr {
            left,
            op: Operator::Or,
            right,
        }) => union(bounds(parts, left), bounds(parts, right))
            .into_iter()
            .collect(),
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => match (&**left, &**right) {
            (value, Expr::Literal(literal, _)) => {
                comparison(parts, value, *op, literal).into_iter().collect()
            }
            (Expr::Literal(literal, _), value) => op
                .swap()
                .and_then(|op| comparison(parts, value, op, literal))
                .into_iter()
                .collect(),
            _ => Vec::new(),
        },
        Expr::InList(InList {
            expr,
            list,
            negated: false,
        }) => one_of(parts, expr, list).into_iter().collect(),
        Expr::Like(like) => beginning(parts, like).unwrap_or_default(),
        Expr::IsNull(value) => position(parts, value)
            .map(|part| Bound {
                part,
                allows: Allowed::OneOf(vec![Value::Null]),
            })
            .into_iter()
            .collect(),
        Expr::IsNotNull(value) => position(parts, value)
            .filter(|part| parts[*part].is_nullable)
            .map(|part| Bound {
                part,
                allows: Allowed::NotNull,
            })
            .into_iter()
            .collect(),
        Expr::Between(Between {
            expr,
            negated: false,
            low,
            high,
        }) => match (&**low, &**high) {
            (Expr::Literal(low, _), Expr::Literal(high, _)) => [
                comparison(parts, expr, Operator::GtEq, low),
                comparison(parts, expr, Operator::LtEq, high),
            ]
            .into_iter()
            .flatten()
            .collect(),
            _ => Vec::new(),
        },
        _ => Vec::new(),
    }
}

/// Returns the range of the texts that begin like a pattern, as in `name LIKE 'ab%'`.
fn beginning(parts: &[KeyPart], like: &Like) -> Option<Vec<Bound>> {
    let part = position(parts, &like.expr)?;
    if like.negated || like.case_insensitive || parts[part].data_type != DataType::Text {
        return None;
    }
    let pattern = like.pattern.as_literal()?.try_as_str()??;
    let is_plain = |c: &char| !matches!(c, '%' | '_' | '\\') && Some(*c) != like.escape_char;
    let first: String = pattern.chars().take_while(is_plain).collect();
    let mut after = first.clone();
    // Texts are sorted by their bytes, which in UTF-8 is the order of their characters.
    let next = char::from_u32(u32::from(after.pop()?) + 1)?;
    after.push(next);
    let from = Allowed::From {
        value: Value::Text(first),
        strict: false,
    };
    let to = Allowed::To {
        value: Value::Text(after),
        strict: true,
    };
    Some([from, to].map(|allows| Bound { part, allows }).into())
}

/// Combines the bounds of both sides of an OR: `a = 1 OR a = 2` allows both values. Returns None
/// for any other condition, because a single bound cannot express it.
fn union(left: Vec<Bound>, right: Vec<Bound>) -> Option<Bound> {
    let (left, right) = (single(left)?, single(right)?);
    match (left.allows, right.allows) {
        (Allowed::OneOf(mut values), Allowed::OneOf(more)) if left.part == right.part => {
            values.extend(more);
            Some(Bound {
                part: left.part,
                allows: Allowed::OneOf(values),
            })
        }
        _ => None,
    }
}

fn single(mut bounds: Vec<Bound>) -> Option<Bound> {
    let bound = bounds.pop()?;
    bounds.is_empty().then_some(bound)
}

fn position(parts: &[KeyPart], value: &Expr) -> Option<usize> {
    parts.iter().position(|part| part.expr == *value)
}

fn comparison(
    parts: &[KeyPart],
    value: &Expr,
    op: Operator,
    literal: &ScalarValue,
) -> Option<Bound> {
    let part = position(parts, value)?;
    let value = key_value(&parts[part], literal)?;
    let allows = match op {
        Operator::Eq => Allowed::OneOf(vec![value]),
        Operator::Gt => Allowed::From {
            value,
            strict: true,
        },
        Operator::GtEq => Allowed::From {
            value,
            strict: false,
        },
        Operator::Lt => Allowed::To {
            value,
            strict: true,
        },
        Operator::LtEq => Allowed::To {
            value,
            strict: false,
        },
        _ => return None,
    };
    Some(Bound { part, allows })
}

fn one_of(parts: &[KeyPart], value: &Expr, list: &[Expr]) -> Option<Bound> {
    let part = position(parts, value)?;
    let values: Option<Vec<Value>> = list
        .iter()
        .map(|item| match item {
            Expr::Literal(literal, _) => key_value(&parts[part], literal),
            _ => None,
        })
        .collect();
    Some(Bound {
        part,
        allows: Allowed::OneOf(values?),
    })
}

/// Converts a literal to a value of this part of a key. Returns None if the keys of such values do
/// not compare like the values in SQL.
fn key_value(part: &KeyPart, literal: &ScalarValue) -> Option<Value> {
    let data_type = part.data_type;
    // Queries compare values of these types by their keys, so the literal is a key.
    match (data_type, literal) {
        (DataType::Numeric(_), ScalarValue::Binary(Some(key))) => {
            return Numeric::take_key(&mut key.as_slice()).map(Value::Numeric);
        }
        (DataType::Interval, ScalarValue::Decimal128(Some(length), _, 0)) => {
            return Interval::from_length(*length).map(Value::Interval);
        }
        _ => {}
    }
    if !convert::sorts_like_keys(data_type) || literal.is_null() {
        return None;
    }
    let (given, expected) = (literal.data_type(), convert::arrow_type(data_type));
    // Texts have several Arrow types.
    let are_texts = given.is_string() && expected.is_string();
    if !are_texts && given != expected {
        return None;
    }
    let value = convert::to_values(&literal.to_array().ok()?, data_type)
        .ok()?
        .pop()?;
    if are_texts && data_type != DataType::Text {
        // Types such as UUID are compared as text here, so a literal that is not in canonical form
        // equals no value.
        let text = literal.try_as_str().flatten()?;
        return (types::cell::to_text(&value) == text).then_some(value);
    }
    Some(match part.is_computed {
        true => key_of_result(value),
        false => value,
    })
}
