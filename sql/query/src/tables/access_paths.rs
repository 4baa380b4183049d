//! Lists the access paths by which the keys of a table can find the rows that pass some filters.
//! Reads no data.

use std::cmp::Reverse;

use datafusion::logical_expr::utils::{split_binary, split_conjunction};
use datafusion::logical_expr::{Expr, Operator};
use sql_catalog::failure::Result;
use sql_catalog::work;
use storage::KeyRange;

use super::bounds::{Allowed, bounds};
use super::implied;
use super::keys::{IndexKeys, KeyPart, TableKeys};
use super::lookups::{Lookup, PartBounds};
use super::row_reader::RowAccess;
use super::search::entry_filter::EntryFilter;
use crate::limits::{ACCESS_PATHS_MAX, LOOKUP_ROWS_MAX, RANGES_MAX};

/// Lookups that together find every row that passes the filters. An OR needs one for each operand.
#[derive(Clone)]
pub struct AccessPath<'a>(pub Vec<Lookup<'a>>);

impl AccessPath<'_> {
    /// Returns the ranges of rows and of index entries. They are sorted and do not overlap.
    pub fn ranges(&self) -> Vec<KeyRange> {
        ranges(self.0.iter())
    }

    /// Returns the names of the indexes that the access path reads.
    pub fn indexes(&self) -> Vec<String> {
        let indexes = self.0.iter().filter_map(|lookup| lookup.index);
        let mut names: Vec<&str> = indexes.map(|index| index.name.as_str()).collect();
        names.sort_unstable();
        names.dedup();
        names.into_iter().map(str::to_owned).collect()
    }

    /// Returns true if the access path reads a search index.
    pub fn is_search(&self) -> bool {
        self.0.iter().any(|lookup| lookup.entry_filter.is_some())
    }

    /// Returns true if the access path reads no index.
    pub fn is_direct(&self) -> bool {
        self.0.iter().all(|lookup| lookup.index.is_none())
    }

    /// Returns true if it is of no use to try the other access path for the same filters too.
    pub fn replaces(&self, other: &AccessPath<'_>) -> bool {
        match (&self.0[..], &other.0[..]) {
            ([own], others) => others.iter().all(|other| own.replaces(other)),
            (own, [other]) => own.iter().all(|own| own.replaces(other)),
            (own, others) => own.iter().zip(others).all(|(a, b)| a.replaces(b)),
        }
    }
}

/// Returns the ranges of some lookups, as [`AccessPath::ranges`] does.
pub fn ranges<'l, 'a: 'l>(lookups: impl Iterator<Item = &'l Lookup<'a>>) -> Vec<KeyRange> {
    let mut all: Vec<KeyRange> = lookups.flat_map(Lookup::ranges).collect();
    all.sort_unstable_by(|a, b| a.start.cmp(&b.start));
    all.dedup_by(|next, last| {
        let overlaps = last.contains(&next.start);
        if overlaps {
            last.end = last.end.take().zip(next.end.take()).map(|(a, b)| a.max(b));
        }
        overlaps
    });
    all
}

/// The lookups that some filters allow. The filters must not contain the table's name; see
/// [`super::keys::bare`].
pub struct Choices<'a, 'f> {
    /// A lookup for each key, from the filters that all rows pass.
    common: Vec<Lookup<'a>>,
    /// The operands of the ORs among the filters. Each row passes at least one branch.
    branches: Vec<Branch<'a, 'f>>,
    filters: &'f [Expr],
}

struct Branch<'a, 'f> {
    filters: Vec<&'f Expr>,
    /// The lookups that use these filters.
    lookups: Vec<Lookup<'a>>,
}

/// Decides whether a lookup is usable. It also gets the filters that the wanted rows pass.
pub type IsUsable<'u> = &'u dyn Fn(&Lookup<'_>, &[&Expr]) -> bool;

impl<'a, 'f> Choices<'a, 'f> {
    /// Finds the lookups in the owner's rows.
    ///
    /// # Errors
    /// If the statement takes too long.
    pub fn new(access: &RowAccess, keys: &'a TableKeys, filters: &'f [Expr]) -> Result<Self> {
        let conjuncts = filters.iter().flat_map(split_conjunction).collect();
        let each = branches(keys, conjuncts).unwrap_or_default();
        let most = (LOOKUP_ROWS_MAX / each.len().max(1)).max(1);
        let branch = |filters: Vec<&'f Expr>| Branch {
            filters,
            lookups: Vec::new(),
        };
        let mut choices = Choices {
            common: Vec::new(),
            branches: each.into_iter().map(branch).collect(),
            filters,
        };
        for key @ (index, parts) in with_searches(keys) {
            let condition = index.into_iter().flat_map(|index| &index.condition);
            let is_open = |needed: &&Expr| !filters.iter().any(|of| implied::implies(of, needed));
            let open: Vec<&Expr> = condition.filter(is_open).collect();
            work::step(0)?;
            let common = PartBounds::of(parts, filters);
            if open.is_empty() {
                let lookup = Lookup::new(access, key, &[&common[..]], LOOKUP_ROWS_MAX);
                choices
                    .common
                    .extend(lookup.with_entry_filter(filters, LOOKUP_ROWS_MAX));
            }
            for Branch { filters, lookups } in &mut choices.branches {
                work::step(1)?;
                let is_met = |needed: &&Expr| filters.iter().any(|of| implied::implies(of, needed));
                let own = PartBounds::of(parts, filters.iter().copied());
                let first = own.iter().position(PartBounds::excludes_values);
                let entry_filter =
                    index.and_then(|index| EntryFilter::of(index, filters.iter().copied()));
                let is_special = !open.is_empty() || entry_filter.is_some();
                if !open.iter().all(is_met) || (first.is_none() && !is_special) {
                    continue;
                }
                let lookup = Lookup::new(access, key, &[&common[..], &own[..]], most);
                if is_special || first.is_some_and(|at| at < lookup.bounded().len()) {
                    let all = filters.iter().copied().chain(choices.filters);
                    lookups.extend(lookup.with_entry_filter(all, most));
                }
            }
        }
        Ok(choices)
    }

    /// Returns the filters that all wanted rows of an access path's lookup pass.
    pub fn filters_of(&self, path: &AccessPath<'_>, lookup: usize) -> Vec<&'f Expr> {
        match path.0.len() {
            1 => self.filters.iter().collect(),
            _ => self.with_common(&self.branches[lookup]),
        }
    }

    fn with_common(&self, branch: &Branch<'a, 'f>) -> Vec<&'f Expr> {
        let own = branch.filters.iter().copied();
        own.chain(self.filters).collect()
    }

    /// Returns the access paths that may find fewer rows than the table has, the most promising one
    /// first.
    pub fn helpful(&self) -> Vec<AccessPath<'a>> {
        self.paths(&|lookup, _| lookup.helps())
    }

    /// Returns the access paths that consist of usable lookups, the most promising one first.
    pub fn paths(&self, is_usable: IsUsable<'_>) -> Vec<AccessPath<'a>> {
        let mut each: Vec<Vec<&Lookup<'a>>> = Vec::new();
        for branch in &self.branches {
            each.push(best(&branch.lookups, &self.with_common(branch), is_usable));
        }
        let mut all = Vec::new();
        if !each.iter().any(Vec::is_empty) {
            for choice in 0..each.iter().map(Vec::len).max().unwrap_or(0) {
                let lookups = each.iter().map(|of| of[choice % of.len()].clone());
                all.push(AccessPath(lookups.collect()));
            }
        }
        let filters: Vec<&Expr> = self.filters.iter().collect();
        let common = best(&self.common, &filters, is_usable);
        all.extend(
            common
                .into_iter()
                .map(|lookup| AccessPath(vec![lookup.clone()])),
        );
        all.sort_by_key(|path| Reverse(path.0.iter().map(Lookup::rank).min()));
        let mut kept: Vec<AccessPath<'a>> = Vec::new();
        for path in all {
            if kept.len() < ACCESS_PATHS_MAX && !kept.iter().any(|other| other.replaces(&path)) {
                kept.push(path);
            }
        }
        kept
    }
}

/// Returns the usable lookups that no other one replaces, the most promising one first.
fn best<'l, 'a>(
    lookups: &'l [Lookup<'a>],
    filters: &[&Expr],
    is_usable: IsUsable<'_>,
) -> Vec<&'l Lookup<'a>> {
    let usable = lookups.iter().filter(|lookup| is_usable(lookup, filters));
    let mut usable: Vec<&Lookup<'a>> = usable.collect();
    usable.sort_by_key(|lookup| Reverse(lookup.rank()));
    let mut kept: Vec<&Lookup<'a>> = Vec::new();
    for lookup in usable {
        if kept.len() < ACCESS_PATHS_MAX && !kept.iter().any(|other| other.replaces(lookup)) {
            kept.push(lookup);
        }
    }
    kept
}

/// Returns the primary key, `ctid` and the indexes, each with its parts. The newest index comes
/// first.
pub fn all_keys(keys: &TableKeys) -> impl Iterator<Item = (Option<&IndexKeys>, &[KeyPart])> {
    let indexes = keys.indexes.iter().rev();
    let indexes = indexes.map(|index| (Some(index), &index.entry[..]));
    let ctid = keys.ctid.iter().map(|of| (None, std::slice::from_ref(of)));
    std::iter::once((None, &keys.primary_key[..]))
        .chain(ctid)
        .chain(indexes)
}

/// Returns [`all_keys`], and the search indexes with their leading parts.
fn with_searches(keys: &TableKeys) -> impl Iterator<Item = (Option<&IndexKeys>, &[KeyPart])> {
    let searches = keys.searches.iter().rev();
    all_keys(keys).chain(searches.map(|index| (Some(index), &index.parts[..])))
}

/// Returns true if a filter can narrow the keys to read.
pub fn narrows(keys: &TableKeys, filter: &Expr) -> bool {
    let is_useful = |(index, parts): (Option<&IndexKeys>, &[KeyPart])| {
        let mut conditions = index.into_iter().flat_map(|index| &index.condition);
        !bounds(parts, filter).is_empty()
            || index.is_some_and(|index| EntryFilter::of(index, [filter]).is_some())
            || conditions.any(|condition| implied::implies(filter, condition))
    };
    let operands = split_binary(filter, Operator::Or);
    let is_narrowing = |operand: &&Expr| {
        let mut conjuncts = split_conjunction(operand).into_iter();
        conjuncts.any(|conjunct| narrows(keys, conjunct))
    };
    with_searches(keys).any(is_useful) || (operands.len() > 1 && operands.iter().all(is_narrowing))
}

/// Returns the alternatives that the ORs among some conjuncts leave, each as a list of filters.
/// Returns `None` if there is no OR whose operands all narrow the keys.
fn branches<'f>(keys: &TableKeys, conjuncts: Vec<&'f Expr>) -> Option<Vec<Vec<&'f Expr>>> {
    let mut all: Option<Vec<Vec<&Expr>>> = None;
    for conjunct in conjuncts {
        let operands = split_binary(conjunct, Operator::Or);
        if operands.len() < 2 || is_list(keys, &operands) || !narrows(keys, conjunct) {
            continue;
        }
        let mut own = Vec::new();
        for operand in operands {
            let filters = split_conjunction(operand);
            match branches(keys, filters.clone()) {
                Some(inner) if own.len() + inner.len() <= RANGES_MAX => {
                    own.extend(inner.iter().map(|of| [&filters[..], &of[..]].concat()));
                }
                _ => own.push(filters),
            }
        }
        all = Some(match all {
            None => own,
            Some(known) if known.len().saturating_mul(own.len()) > RANGES_MAX => known,
            Some(known) => {
                let mut both = Vec::new();
                for first in &known {
                    both.extend(own.iter().map(|second| [&first[..], &second[..]].concat()));
                }
                both
            }
        });
    }
    all
}

/// Returns true if the operands of an OR only list values for one part of a key.
fn is_list(keys: &TableKeys, operands: &[&Expr]) -> bool {
    let lists = |part: &KeyPart, operand: &Expr| {
        let bounds = bounds(std::slice::from_ref(part), operand);
        split_conjunction(operand).len() == 1
            && matches!(&bounds[..], [only] if matches!(only.allows, Allowed::OneOf(_)))
    };
    let mut parts = with_searches(keys).flat_map(|(_, parts)| parts);
    parts.any(|part| operands.iter().all(|operand| lists(part, operand)))
}
