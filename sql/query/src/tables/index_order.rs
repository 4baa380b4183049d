//! Finds the keys that have the rows in a wanted order, so that a query with a LIMIT reads only the
//! rows that it returns. Reads no data.

use datafusion::common::Column;
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::expr::Sort as Term;
use sql_catalog::failure::Result;
use sql_catalog::work;
use storage::{Direction, Key, KeyRange};
use types::schema::{KeyOrder, Table};
use types::value::{DataType, Value};

use super::access_paths::{AccessPath, Choices, all_keys};
use super::bounds::bounds;
use super::implied;
use super::keys::{IndexKeys, KeyPart, TableKeys, compared, compares_like_keys, has_sort_key};
use super::lookups::{Lookup, with_value};
use super::ranges::with_policies;
use super::reader::{BATCH_ROWS_MAX, Span};
use super::row_reader::RowAccess;

/// An order of the rows of one table.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Hash)]
pub enum Order {
    /// The terms of ORDER BY, without the table's name; see [`super::keys::bare`]. If there are
    /// none, any order will do.
    By(Vec<Term>),
    /// The order of the keys of the rows.
    Keys { descending: bool },
}

impl Order {
    /// Returns true if any order will do.
    pub fn is_any(&self) -> bool {
        matches!(self, Order::By(terms) if terms.is_empty())
    }

    /// Returns false if no key has this order, whatever the filters are.
    pub fn may_have_key(&self, keys: &TableKeys) -> bool {
        self.terms().first().is_none_or(|term| is_part(keys, term))
    }

    /// Returns the direction in which a key has this order, if its first `count` parts are fixed.
    pub fn direction(
        &self,
        keys: &TableKeys,
        key: (Option<&IndexKeys>, &[KeyPart]),
        count: usize,
    ) -> Option<Direction> {
        let sorted = Sorting { keys, order: self }.of(&Lookup::fixed(key, count), &[])?;
        sorted.nulls_first.is_none().then(|| sorted.direction())
    }

    fn terms(&self) -> &[Term] {
        match self {
            Order::By(terms) => terms,
            Order::Keys { .. } => &[],
        }
    }

    /// Returns the position and the order of the column of each term, up to the first term that is
    /// no column.
    pub fn columns(&self, table: &Table) -> Vec<(usize, KeyOrder)> {
        let column = |term: &Term| {
            let name = &term.expr.column_refs().into_iter().next()?.name;
            let at = table.columns.iter().position(|of| of.name == *name)?;
            let data_type = table.columns[at].data_type;
            let plain = compared(Expr::Column(Column::new_unqualified(name)), data_type).ok()?;
            let order = KeyOrder {
                descending: !term.asc,
                nulls_first: term.nulls_first,
            };
            (plain == term.expr && is_sortable(data_type)).then_some((at, order))
        };
        self.terms().iter().map_while(column).collect()
    }
}

/// Returns true if a key has a part that sorts by the value of a term.
fn is_part(keys: &TableKeys, term: &Term) -> bool {
    let mut parts = all_keys(keys).flat_map(|(_, parts)| parts);
    parts.any(|part| part.expr == term.expr && is_sortable(part.data_type))
}

fn is_sortable(data_type: DataType) -> bool {
    has_sort_key(data_type) || compares_like_keys(data_type)
}

/// The access paths to the first rows that pass some filters.
pub struct Ordered<'a> {
    /// The access paths that have the order, each with its runs. A run is a span whose rows are
    /// sorted. There is at least one access path.
    pub paths: Vec<(AccessPath<'a>, Vec<Span>)>,
    /// The access paths that lack the order, but may find fewer rows.
    pub alternatives: Vec<AccessPath<'a>>,
    /// Set if the access paths have only the order of so many leading terms, which are columns. The
    /// rows that tie in these terms are in any order.
    pub leading: Option<usize>,
}

impl<'a> Ordered<'a> {
    /// Returns the access paths to the owner's rows, or `None` if no key has the order. The filters
    /// must not contain the table's name; see [`super::keys::bare`].
    ///
    /// # Errors
    /// If the statement takes too long.
    pub fn new(
        access: &RowAccess,
        keys: &'a TableKeys,
        filters: &[Expr],
        order: &Order,
    ) -> Result<Option<Ordered<'a>>> {
        let own = Ordered::by_filters(access, keys, filters, order)?;
        if access.filter().is_none() {
            return Ok(own);
        }
        // Hidden rows would decide between several access paths, and a user can observe the
        // decision.
        let own = own.filter(|own| own.paths.len() == 1 && own.alternatives.is_empty());
        let all = Ordered::by_filters(access, keys, &with_policies(access, filters), order)?;
        let all = all
            .filter(|all| all.paths.len() == 1 && (all.alternatives.is_empty() || own.is_some()));
        let without_alternatives = |mut all: Ordered<'a>| {
            all.alternatives.clear();
            all
        };
        Ok(all.map(without_alternatives).or(own))
    }

    fn by_filters(
        access: &RowAccess,
        keys: &'a TableKeys,
        filters: &[Expr],
        order: &Order,
    ) -> Result<Option<Ordered<'a>>> {
        let (choices, table) = (Choices::new(access, keys, filters)?, access.table());
        let (mut paths, mut leading) =
            (Sorting { keys, order }.paths(&choices, table, false), None);
        let (terms, columns) = (order.terms(), order.columns(table).len());
        let usable = terms[..columns].iter().take_while(|of| is_part(keys, of));
        let mut counts = (1..terms.len()).take(usable.count()).rev();
        while paths.is_empty()
            && let Some(count) = counts.next()
        {
            work::step(count)?;
            let order = &Order::By(terms[..count].to_vec());
            paths = Sorting { keys, order }.paths(&choices, table, true);
            leading = Some(count);
        }
        let mut alternatives = choices.helpful();
        alternatives
            .retain(|alternative| !paths.iter().any(|(path, _)| path.replaces(alternative)));
        // Nothing is gained by an order if a few keys find all rows.
        let are_few = alternatives
            .iter()
            .any(|path| path.0.iter().all(Lookup::is_point));
        Ok((!paths.is_empty() && !are_few).then_some(Ordered {
            paths,
            alternatives,
            leading,
        }))
    }

    /// Returns the names of the indexes of the most promising access path, and of a search beside
    /// it.
    pub fn indexes(&self) -> Vec<String> {
        let search = self.alternatives.iter().find(|path| path.is_search());
        let paths = std::iter::once(&self.paths[0].0).chain(search);
        paths.flat_map(AccessPath::indexes).collect()
    }

    /// Returns a span with all rows in their order, if nothing else needs to be tried.
    pub fn only_span(&self, filters: &[Expr], limit: usize) -> Option<Span> {
        let ([(path, runs)], [], None) = (&self.paths[..], &self.alternatives[..], self.leading)
        else {
            return None;
        };
        let ([lookup], [run]) = (&path.0[..], &runs[..]) else {
            return None;
        };
        // Unless an index begins with a fixed value, another filter may reject most of the table.
        let is_served = |filter: &Expr| {
            let is_first = bounds(lookup.parts, filter).iter().any(|of| of.part == 0);
            is_first || lookup.condition().contains(filter)
        };
        let suits = lookup.index.is_none() || lookup.listed > 0 || filters.iter().all(is_served);
        suits.then(|| Span {
            batch_rows: limit.clamp(1, BATCH_ROWS_MAX),
            ..run.clone()
        })
    }
}

/// Compares the order of lookups with the wanted one.
struct Sorting<'a> {
    /// An index entry ends with the primary key, which continues the order.
    keys: &'a TableKeys,
    order: &'a Order,
}

/// How a lookup must be read to have the wanted order.
#[derive(Clone, Copy)]
struct Sorted {
    /// True if only the keys with the same prefix are in order.
    is_by_prefix: bool,
    is_reverse: bool,
    /// Set if the index has the NULLs of the first differing part at the wrong end. True if they
    /// are wanted first.
    nulls_first: Option<bool>,
    /// True if rows with NULL are out of order. The filters reject them, but they would hold back
    /// their run in a merge.
    has_strays: bool,
    /// True if all rows tie, because each term has only one value.
    is_tied: bool,
}

impl Sorting<'_> {
    /// Returns the access paths that have the order, with their runs. With `is_leading`, the order
    /// has only the first terms of the wanted one, so it is of no use if all rows tie in it.
    fn paths<'a>(
        &self,
        choices: &Choices<'a, '_>,
        table: &Table,
        is_leading: bool,
    ) -> Vec<(AccessPath<'a>, Vec<Span>)> {
        let is_usable = |lookup: &Lookup<'_>, filters: &[&Expr]| {
            let sorted = self.of(lookup, filters);
            sorted.is_some_and(|sorted| !(is_leading && sorted.is_tied))
        };
        let has_places = || self.order.columns(table).len() == self.order.terms().len();
        let mut paths = Vec::new();
        for path in choices.paths(&is_usable) {
            let (mut runs, mut has_strays) = (Vec::new(), false);
            if self.order.is_any() {
                runs.push(Span::rows(path.ranges()));
            } else {
                for (at, lookup) in path.0.iter().enumerate() {
                    let sorted = self.of(lookup, &choices.filters_of(&path, at));
                    has_strays |= sorted.is_some_and(|sorted| sorted.has_strays);
                    runs.extend(sorted.into_iter().flat_map(|sorted| sorted.runs(lookup)));
                }
            }
            if runs.len() <= 1 || (!has_strays && has_places()) {
                paths.push((path, runs));
            }
        }
        paths
    }

    fn of(&self, lookup: &Lookup<'_>, filters: &[&Expr]) -> Option<Sorted> {
        if lookup.entry_filter.is_some() {
            return None;
        }
        let after = |fixed: usize| match self.order {
            Order::By(terms) => self.by_terms(lookup, fixed, terms, filters),
            Order::Keys { descending } => self.by_keys(lookup, fixed, *descending),
        };
        after(lookup.single).or_else(|| after(lookup.listed))
    }

    /// `fixed` is the number of leading parts that are the same within a run.
    fn by_terms(
        &self,
        lookup: &Lookup<'_>,
        fixed: usize,
        terms: &[Term],
        filters: &[&Expr],
    ) -> Option<Sorted> {
        let (known, rest) = lookup.parts.split_at(fixed);
        let mut known: Vec<&Expr> = known.iter().map(|part| &part.expr).collect();
        let mut rest = rest.iter().chain(&self.keys.primary_key);
        let (mut is_reverse, mut nulls_first, mut has_strays) = (None, None, false);
        for term in terms {
            if known.contains(&&term.expr) {
                continue;
            }
            let Some(part) = rest.find(|part| !known.contains(&&part.expr)) else {
                if self.keys.primary_key.is_empty() {
                    return None;
                }
                // No two rows have the same primary key, so further terms do not change the order.
                break;
            };
            let reversed = term.asc == part.order.descending;
            let is_first = is_reverse.is_none();
            if part.expr != term.expr
                || !is_sortable(part.data_type)
                || *is_reverse.get_or_insert(reversed) != reversed
            {
                return None;
            }
            if part.is_nullable && (part.order.nulls_first != reversed) != term.nulls_first {
                let is_set = Expr::IsNotNull(Box::new(part.expr.clone()));
                let is_next = lookup
                    .parts
                    .get(fixed)
                    .is_some_and(|of| of.expr == part.expr);
                let is_bounded = is_next && (fixed < lookup.listed || !lookup.limits.is_empty());
                if filters.iter().any(|of| implied::implies(of, &is_set)) {
                    has_strays |= !is_bounded || fixed < lookup.listed;
                } else if is_first && is_next && !is_bounded {
                    nulls_first = Some(term.nulls_first);
                } else {
                    return None;
                }
            }
            known.push(&part.expr);
        }
        Some(Sorted {
            is_by_prefix: fixed > lookup.single,
            is_reverse: is_reverse.unwrap_or(false),
            nulls_first,
            has_strays,
            is_tied: is_reverse.is_none() && fixed == lookup.single,
        })
    }

    /// Entries with equal values are sorted by the keys of their rows.
    fn by_keys(&self, lookup: &Lookup<'_>, fixed: usize, descending: bool) -> Option<Sorted> {
        let (rest, key) = (&lookup.parts[fixed..], &self.keys.primary_key);
        let follows_key = |descending: bool| {
            let mut pairs = rest.iter().zip(key);
            pairs.all(|(part, key)| part.expr == key.expr && part.order.descending == descending)
        };
        let ascends = lookup.index.is_none() || (rest.len() <= key.len() && follows_key(false));
        (ascends || (rest.len() == key.len() && follows_key(true))).then_some(Sorted {
            is_by_prefix: fixed > lookup.single,
            is_reverse: ascends == descending,
            has_strays: false,
            is_tied: false,
            nulls_first: None,
        })
    }
}

impl Sorted {
    fn runs(self, lookup: &Lookup<'_>) -> Vec<Span> {
        let directed = |ranges: Vec<KeyRange>| match self.is_reverse {
            true => Span::rows(ranges).reversed(),
            false => Span::rows(ranges),
        };
        let prefixes = lookup.prefixes.iter();
        match self.nulls_first {
            Some(first) => {
                let (part, direction) = (&lookup.parts[lookup.listed], self.direction());
                let run = |prefix: &Key| Span {
                    direction,
                    ..Span::rows(apart(prefix, part, first))
                };
                prefixes.map(run).collect()
            }
            None if self.is_by_prefix => {
                let ranges = prefixes.map(|prefix| Vec::from_iter(lookup.range(prefix)));
                ranges.map(directed).collect()
            }
            None => vec![directed(lookup.ranges())],
        }
    }

    fn direction(self) -> Direction {
        match self.is_reverse {
            true => Direction::Reverse,
            false => Direction::Forward,
        }
    }
}

/// Returns a range for the keys with NULL in the part after `prefix` and one for all others, in the
/// order that `nulls_first` asks for.
fn apart(prefix: &[u8], part: &KeyPart, nulls_first: bool) -> Vec<KeyRange> {
    let mut others = KeyRange::prefix(prefix);
    let nulls = KeyRange::prefix(&with_value(prefix, &Value::Null, part.order));
    match (part.order.nulls_first, &nulls.end) {
        (true, Some(end)) => others.start.clone_from(end),
        _ => others.end = Some(nulls.start.clone()),
    }
    match nulls_first {
        true => vec![nulls, others],
        false => vec![others, nulls],
    }
}
