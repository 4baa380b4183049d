//! Converts bounds to the ranges of one key: the primary key, or an index.

use std::cmp::Ordering;
use std::sync::Arc;

use datafusion::logical_expr::Expr;
use storage::keys::{Kind, encoding, rows};
use storage::{Key, KeyRange};
use types::schema::KeyOrder;
use types::value::Value;

use super::bounds::{self, Allowed};
use super::keys::{IndexKeys, KeyPart};
use super::row_reader::RowAccess;
use super::search::entry_filter::EntryFilter;
use crate::limits::{LOOKUP_KEY_BYTES, RANGES_MAX};

/// A lookup of at most this many unique values is preferred to all others.
const POINTS_MAX: usize = 16;

/// The bounds that some filters set for one part of a key.
#[derive(Default)]
pub struct PartBounds {
    /// For each filter that lists values, their sorted encodings.
    lists: Vec<Vec<Key>>,
    limits: Vec<Allowed>,
}

impl PartBounds {
    /// Returns the bounds for each part of a key.
    pub fn of<'e>(
        parts: &[KeyPart],
        filters: impl IntoIterator<Item = &'e Expr>,
    ) -> Vec<PartBounds> {
        let mut all: Vec<PartBounds> = parts.iter().map(|_| PartBounds::default()).collect();
        for bound in bounds::all_bounds(parts, filters) {
            let (here, part) = (&mut all[bound.part], &parts[bound.part]);
            match bound.allows {
                Allowed::OneOf(values) => {
                    let list = values.into_iter().map(|value| match value {
                        Value::Bytes(key) if part.is_whole_key => key,
                        value => with_value(&[], &value, part.order).into(),
                    });
                    let mut list: Vec<Key> = list.map(Key::from).collect();
                    list.sort_unstable();
                    list.dedup();
                    here.lists.push(list);
                }
                _ if part.is_whole_key => {}
                limit => here.limits.push(limit),
            }
        }
        all
    }

    /// Returns true if the bounds exclude more than NULL.
    pub fn excludes_values(&self) -> bool {
        !self.lists.is_empty() || self.limits.iter().any(|limit| *limit != Allowed::NotNull)
    }
}

/// The rows or index entries of one owner whose keys are within some bounds.
#[derive(Clone)]
pub struct Lookup<'a> {
    /// `None` for the primary key.
    pub index: Option<&'a IndexKeys>,
    pub parts: &'a [KeyPart],
    /// The beginning of a key for each combination of the listed values, in ascending order.
    pub prefixes: Vec<Key>,
    /// Number of leading parts whose values are listed.
    pub listed: usize,
    /// Number of leading parts that have only one value.
    pub single: usize,
    /// The limits for the first part that is not listed.
    pub limits: Vec<Allowed>,
    /// The conditions for the document or vector of a search index. The ranges ignore them.
    pub entry_filter: Option<Arc<EntryFilter>>,
    /// True if each prefix has at most one row.
    is_unique: bool,
}

impl<'a> Lookup<'a> {
    /// Returns the keys within all these bounds. A list of values is ignored if it would raise the
    /// number of prefixes beyond `most`, or that of combinations beyond [`RANGES_MAX`]. So is a
    /// bound that would make the keys larger than `most` ones of [`LOOKUP_KEY_BYTES`].
    pub fn new(
        access: &RowAccess,
        (index, parts): (Option<&'a IndexKeys>, &'a [KeyPart]),
        bounds: &[&[PartBounds]],
        most: usize,
    ) -> Lookup<'a> {
        let mut lookup = Lookup {
            index,
            parts,
            prefixes: vec![prefix(access, index)],
            listed: 0,
            single: 0,
            limits: Vec::new(),
            entry_filter: None,
            is_unique: !parts.is_empty() && index.is_none_or(|index| index.unique),
        };
        for (at, part) in parts.iter().enumerate() {
            let lists = || bounds.iter().flat_map(move |of| &of[at].lists);
            let (count, bytes) = (lookup.prefixes.len(), total_bytes(&lookup.prefixes));
            let fits = |list: &&Vec<Key>| {
                let product = count.saturating_mul(list.len());
                product <= most
                    && product <= RANGES_MAX.max(count).max(list.len())
                    && bytes * list.len() + count * total_bytes(list) <= most * LOOKUP_KEY_BYTES
            };
            let Some(shortest) = lists().min_by_key(|list| list.len()).filter(fits) else {
                let limits = bounds.iter().flat_map(|of| &of[at].limits);
                let fits = |limit: &&Allowed| match limit {
                    Allowed::From { value, .. } | Allowed::To { value, .. } => {
                        count * value.text_bytes() <= most * LOOKUP_KEY_BYTES
                    }
                    Allowed::OneOf(_) | Allowed::NotNull => true,
                };
                lookup.limits = limits.filter(fits).cloned().collect();
                lookup.is_unique = false;
                break;
            };
            let is_in_all = |value: &&Key| lists().all(|of| of.binary_search(value).is_ok());
            let values: Vec<&Key> = shortest.iter().filter(is_in_all).collect();
            let null = with_value(&[], &Value::Null, part.order);
            lookup.is_unique &= !values.contains(&&null);
            let mut longer = Vec::with_capacity(count * values.len());
            for prefix in &lookup.prefixes {
                longer.extend(values.iter().map(|value| prefix.clone().with(value)));
            }
            lookup.prefixes = longer;
            lookup.listed += 1;
            lookup.single += usize::from(lookup.prefixes.len() <= 1 && lookup.single == at);
        }
        lookup
    }

    /// Returns a lookup whose first `count` parts have one value each, without these values.
    pub fn fixed((index, parts): (Option<&'a IndexKeys>, &'a [KeyPart]), count: usize) -> Self {
        Lookup {
            index,
            parts,
            prefixes: Vec::new(),
            listed: count,
            single: count,
            limits: Vec::new(),
            entry_filter: None,
            is_unique: false,
        }
    }

    /// Adds the entry filter that a search index needs. Returns `None` if the filters have none for
    /// it, or if that needs more than `most` ranges.
    pub fn with_entry_filter<'e>(
        mut self,
        filters: impl IntoIterator<Item = &'e Expr>,
        most: usize,
    ) -> Option<Lookup<'a>> {
        if let Some(index) = self.index.filter(|index| index.searched.is_some()) {
            let entry_filter = EntryFilter::of(index, filters)?;
            // Postings can only be found if all values before their lexemes are known.
            if let EntryFilter::Words(words) = &*entry_filter
                && (self.listed < self.parts.len()
                    || self.prefixes.len() * words.count() > most
                    || total_bytes(&self.prefixes) * words.count() > most * LOOKUP_KEY_BYTES)
            {
                return None;
            }
            self.entry_filter = Some(entry_filter);
        }
        Some(self)
    }

    /// Returns the ranges of keys, in ascending order.
    pub fn ranges(&self) -> Vec<KeyRange> {
        let prefixes = self.prefixes.iter();
        prefixes.filter_map(|prefix| self.range(prefix)).collect()
    }

    /// Returns the range of keys that have one of the prefixes, or `None` if it is empty.
    pub fn range(&self, prefix: &[u8]) -> Option<KeyRange> {
        match self.parts.get(self.listed) {
            Some(next) => range(prefix, next.order, &self.limits),
            // A client can give any bytes, such as the beginning of many keys.
            None if self.parts.iter().any(|part| part.is_whole_key) => {
                Some(KeyRange::only(prefix.to_vec()))
            }
            None => Some(KeyRange::prefix(prefix)),
        }
    }

    /// Returns true if one of the ranges has this key.
    pub fn contains(&self, key: &[u8]) -> bool {
        let after = self.prefixes.partition_point(|of| of.as_slice() <= key);
        let range = self.prefixes[..after].last().and_then(|of| self.range(of));
        range.is_some_and(|range| range.contains(key))
    }

    fn has_range(&self) -> bool {
        self.limits.iter().any(|limit| *limit != Allowed::NotNull)
    }

    /// Returns the leading parts for which the lookup excludes values.
    pub fn bounded(&self) -> &'a [KeyPart] {
        &self.parts[..self.listed + usize::from(self.has_range())]
    }

    /// Returns the conditions of a partial index.
    pub fn condition(&self) -> &'a [Expr] {
        self.index.map_or(&[][..], |index| &index.condition[..])
    }

    /// Returns true if the lookup may find fewer rows than the table has.
    pub fn helps(&self) -> bool {
        !self.bounded().is_empty() || !self.condition().is_empty() || self.entry_filter.is_some()
    }

    /// Returns true if the lookup certainly finds very few rows.
    pub fn is_point(&self) -> bool {
        self.prefixes.is_empty() || (self.is_unique && self.prefixes.len() <= POINTS_MAX)
    }

    /// The lookup with the highest rank probably finds the fewest rows.
    pub fn rank(&self) -> (bool, usize, bool, bool, bool) {
        let (has_range, is_partial) = (self.has_range(), !self.condition().is_empty());
        let is_direct = self.index.is_none();
        (
            self.is_point(),
            self.listed + usize::from(self.entry_filter.is_some()),
            has_range,
            is_partial,
            is_direct,
        )
    }

    /// Returns true if it is of no use to try the other lookup too, because this one uses all of
    /// its filters.
    pub fn replaces(&self, other: &Lookup<'_>) -> bool {
        let are_among = |parts: &[KeyPart], own: &[KeyPart]| {
            let is_own = |part: &KeyPart| own.iter().any(|own| own.expr == part.expr);
            parts.iter().all(is_own)
        };
        let mut condition = other.condition().iter();
        self.is_point()
            || (!other.is_point()
                && self.entry_filter.is_none()
                && other.entry_filter.is_none()
                && are_among(&other.parts[..other.listed], &self.parts[..self.listed])
                && are_among(other.bounded(), self.bounded())
                && condition.all(|filter| self.condition().contains(filter)))
    }
}

/// Returns the size of some keys together.
fn total_bytes(keys: &[Key]) -> usize {
    keys.iter().map(|key| key.len()).sum()
}

/// Returns the prefix of the keys of the owner's rows, or of their entries in an index.
pub fn prefix(access: &RowAccess, index: Option<&IndexKeys>) -> Key {
    let Some(index) = index else {
        return access.prefix();
    };
    let kind = match index.unique {
        true => Kind::UniqueIndex,
        false if index.searched.is_some() => Kind::Search,
        false => Kind::Index,
    };
    rows::index_owner_prefix(kind, access.table().storage_id(), index.id, access.owner())
}

/// Returns the key `prefix` with `value` appended to it.
pub fn with_value(prefix: &[u8], value: &Value, order: KeyOrder) -> Key {
    let mut key = prefix.to_vec();
    encoding::put_ordered(&mut key, value, order);
    key.into()
}

/// Returns the keys that start with `prefix` and whose next value is within all `limits`, or None
/// if there are none.
fn range(prefix: &[u8], order: KeyOrder, limits: &[Allowed]) -> Option<KeyRange> {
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
fn earlier(a: Option<Key>, b: Option<Key>) -> Option<Key> {
    match (a, b) {
        (Some(a), Some(b)) => Some(a.min(b)),
        (a, b) => a.or(b),
    }
}
