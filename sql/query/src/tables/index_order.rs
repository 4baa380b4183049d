//! Reads the rows of `ORDER BY … LIMIT` in the order of a key, so that a query reads only the rows
//! that it returns.
//!
//! DataFusion removes a sort if the rows are sorted by the primary key. This module does so for
//! indexes, and for the primary key in cases that DataFusion misses, such as `WHERE a = 1 ORDER BY
//! b DESC`.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::common::{DFSchema, Result};
use datafusion::datasource::{provider_as_source, source_as_provider};
use datafusion::logical_expr::expr::Sort as Term;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Expr, Limit, LogicalPlan, Sort, lit};
use sql_functions::values::convert;
use storage::{Direction, KeyRange};
use types::schema::Table;
use types::value::Value;

use super::implied;
use super::keys::{IndexKeys, KeyPart, TableKeys, bare, has_sort_key};
use super::provider::StoredTable;
use super::ranges::{self, Allowed, Bound};
use super::reader::{BATCH_ROWS_MAX, OrderedPath, Path};
use super::row_reader::RowAccess;
use crate::plan_visitors::transform_plan;

/// The largest LIMIT for which rows are read in the order of a key. For more rows, looking each of
/// them up takes longer than sorting.
const LIMIT_MAX: usize = 10_000;

/// Removes sorts if the rows can be read in the order of a key instead. The plan must be optimized.
pub fn plan(plan: LogicalPlan) -> Result<LogicalPlan> {
    transform_plan(plan, |node| {
        let LogicalPlan::Sort(Sort {
            expr,
            input,
            fetch: Some(limit),
        }) = &node
        else {
            return Ok(Transformed::no(node));
        };
        let limit = *limit;
        let wanted = Wanted {
            order: expr.clone(),
            filters: Vec::new(),
            limit,
        };
        let replaced = match limit <= LIMIT_MAX {
            true => sorted(input, wanted)?,
            false => None,
        };
        Ok(match replaced {
            Some(input) => Transformed::yes(LogicalPlan::Limit(Limit {
                skip: None,
                fetch: Some(Box::new(lit(limit as i64))),
                input: Arc::new(input),
            })),
            None => Transformed::no(node),
        })
    })
    .data()
}

/// Returns the plan with its rows in the wanted order, or None if no key has this order.
fn sorted(plan: &LogicalPlan, wanted: Wanted) -> Result<Option<LogicalPlan>> {
    match plan {
        LogicalPlan::Projection(node) => {
            let below = wanted.below(&node.schema, |at| node.expr[at].clone().unalias())?;
            let Some(input) = sorted(&node.input, below)? else {
                return Ok(None);
            };
            let mut node = node.clone();
            node.input = Arc::new(input);
            Ok(Some(LogicalPlan::Projection(node)))
        }
        LogicalPlan::SubqueryAlias(node) => {
            let columns = node.input.schema();
            let below = wanted.below(&node.schema, |at| {
                Expr::Column(columns.qualified_field(at).into())
            })?;
            let Some(input) = sorted(&node.input, below)? else {
                return Ok(None);
            };
            let mut node = node.clone();
            node.input = Arc::new(input);
            Ok(Some(LogicalPlan::SubqueryAlias(node)))
        }
        LogicalPlan::Filter(node) => {
            let mut wanted = wanted;
            let filters = split_conjunction(&node.predicate).into_iter().cloned();
            wanted.filters.extend(filters);
            let Some(input) = sorted(&node.input, wanted)? else {
                return Ok(None);
            };
            let mut node = node.clone();
            node.input = Arc::new(input);
            Ok(Some(LogicalPlan::Filter(node)))
        }
        LogicalPlan::TableScan(node) if node.fetch.is_none() && node.skip.is_none() => {
            let provider = source_as_provider(&node.source)?;
            let Some(stored) = provider.downcast_ref::<StoredTable>() else {
                return Ok(None);
            };
            let wanted = wanted.bare(&stored.table)?;
            let Some(path) = wanted.path(&stored.access, &stored.keys) else {
                return Ok(None);
            };
            let mut node = node.clone();
            node.source = provider_as_source(Arc::new(stored.in_order(path)));
            Ok(Some(LogicalPlan::TableScan(node)))
        }
        _ => Ok(None),
    }
}

/// The rows that a query needs, as expressions over the columns of a node of its plan.
pub struct Wanted {
    /// The terms of ORDER BY.
    pub order: Vec<Term>,
    /// The conditions that all rows satisfy.
    pub filters: Vec<Expr>,
    /// Number of rows.
    pub limit: usize,
}

impl Wanted {
    fn map(self, replace: impl Fn(Expr) -> Result<Expr>) -> Result<Wanted> {
        let order = self.order.into_iter().map(|term| {
            Ok(Term {
                expr: replace(term.expr)?,
                ..term
            })
        });
        Ok(Wanted {
            order: order.collect::<Result<_>>()?,
            filters: self
                .filters
                .into_iter()
                .map(&replace)
                .collect::<Result<_>>()?,
            limit: self.limit,
        })
    }

    /// Converts expressions over the columns of a node to expressions over the columns of its
    /// input. `meaning` returns the expression for the column at a position.
    fn below(self, schema: &DFSchema, meaning: impl Fn(usize) -> Expr) -> Result<Wanted> {
        self.map(|expr| {
            expr.transform_up(|expr| match &expr {
                Expr::Column(column) => {
                    let position = schema.index_of_column(column)?;
                    Ok(Transformed::yes(meaning(position)))
                }
                _ => Ok(Transformed::no(expr)),
            })
            .data()
        })
    }

    fn bare(self, table: &Table) -> Result<Wanted> {
        self.map(|expr| bare(expr, table))
    }

    /// Returns the path that reads the owner's rows in the wanted order, and few other rows, if
    /// there is one. The expressions must not contain the table's name; see [`bare`].
    pub fn path(&self, access: &RowAccess, keys: &TableKeys) -> Option<OrderedPath> {
        let by_rows = Key::new(&keys.primary_key, keys, &self.filters);
        let suits = |filter: &Expr| by_rows.covers(filter) || by_rows.is_better(filter);
        if self.filters.iter().all(suits)
            && let Some((ranges, direction)) = by_rows.sorted(&access.prefix(), self)
        {
            return Some(self.ordered(ranges, direction, None));
        }
        let by_index = |index: &IndexKeys| {
            if !implied::all(&index.condition, &self.filters) {
                return None;
            }
            let key = Key::new(&index.parts, keys, &self.filters);
            // Unless the key begins with a fixed value, the scan may read the whole index, and the
            // filter might reject most of its rows.
            let suits = |filter: &Expr| {
                key.covers(filter)
                    || index.condition.contains(filter)
                    || (key.equal > 0 && key.is_better(filter))
            };
            if !self.filters.iter().all(suits) {
                return None;
            }
            let prefix = ranges::entries_prefix(access, index);
            let (ranges, direction) = key.sorted(&prefix, self)?;
            let name = Some(index.name.clone());
            Some(self.ordered(ranges, direction, name))
        };
        keys.indexes.iter().find_map(by_index)
    }

    fn ordered(
        &self,
        ranges: Vec<KeyRange>,
        direction: Direction,
        index: Option<String>,
    ) -> OrderedPath {
        OrderedPath {
            path: Path {
                ranges,
                direction,
                batch_rows: self.limit.clamp(1, BATCH_ROWS_MAX),
            },
            index,
            is_fixed: true,
        }
    }
}

/// A key in whose order the rows can be read.
struct Key<'a> {
    parts: &'a [KeyPart],
    /// All keys of the table. An index entry ends with the primary key, which continues the order.
    keys: &'a TableKeys,
    bounds: Vec<Bound>,
    /// Number of leading values that are the same in all wanted rows.
    equal: usize,
}

impl<'a> Key<'a> {
    fn new(parts: &'a [KeyPart], keys: &'a TableKeys, filters: &[Expr]) -> Key<'a> {
        let bounds = ranges::all_bounds(parts, filters);
        let equal = (0..parts.len()).take_while(|part| single(&bounds, *part).is_some());
        Key {
            parts,
            keys,
            equal: equal.count(),
            bounds,
        }
    }

    /// Returns true if the filter limits the range of this key that is read.
    fn covers(&self, filter: &Expr) -> bool {
        let bounds = ranges::bounds(self.parts, filter);
        bounds.iter().any(|bound| bound.part <= self.equal)
    }

    /// Returns true if no other key can find the rows that pass the filter. Otherwise it may be
    /// faster to find them by the other key, and to sort them.
    fn is_better(&self, filter: &Expr) -> bool {
        match self.equal {
            0 => !ranges::narrows(self.keys, filter),
            _ => !ranges::leads(self.keys, filter),
        }
    }

    /// Returns the ranges and the direction in which the key must be read to return the rows in the
    /// wanted order. Returns None if it cannot.
    fn sorted(&self, prefix: &[u8], wanted: &Wanted) -> Option<(Vec<KeyRange>, Direction)> {
        let mut known: Vec<&Expr> = self.parts[..self.equal]
            .iter()
            .map(|part| &part.expr)
            .collect();
        let rest = self.parts[self.equal..].iter();
        let mut rest = rest.chain(&self.keys.primary_key);
        let mut is_reverse = None;
        let mut moved_nulls = None;
        for term in &wanted.order {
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
            let is_sorted =
                has_sort_key(part.data_type) || convert::sorts_like_keys(part.data_type);
            let reversed = term.asc == part.order.descending;
            let is_first = is_reverse.is_none();
            if part.expr != term.expr
                || !is_sorted
                || *is_reverse.get_or_insert(reversed) != reversed
            {
                return None;
            }
            let nulls_first = part.order.nulls_first != reversed;
            if part.is_nullable && nulls_first != term.nulls_first {
                let is_set = Expr::IsNotNull(Box::new(part.expr.clone()));
                if !implied::all(&[is_set], &wanted.filters) {
                    let is_limited = self.bounds.iter().any(|bound| bound.part == self.equal);
                    if !is_first || is_limited {
                        return None;
                    }
                    moved_nulls = Some((part, term.nulls_first));
                }
            }
            known.push(&part.expr);
        }
        let is_reverse = is_reverse.unwrap_or(false);
        let ranges = match moved_nulls {
            Some((part, nulls_first)) => self.apart(prefix, part, nulls_first)?,
            None => {
                let mut ranges = ranges::key_ranges(prefix.to_vec(), self.parts, &self.bounds);
                if is_reverse {
                    ranges.reverse();
                }
                ranges
            }
        };
        let direction = match is_reverse {
            true => Direction::Reverse,
            false => Direction::Forward,
        };
        Some((ranges, direction))
    }

    /// Returns a range for the rows with NULL in `part` and one for all others, in the order that
    /// `nulls_first` asks for. `part` is the first value of the key that differs between the wanted
    /// rows.
    fn apart(&self, prefix: &[u8], part: &KeyPart, nulls_first: bool) -> Option<Vec<KeyRange>> {
        let mut prefix = prefix.to_vec();
        for (position, part) in self.parts[..self.equal].iter().enumerate() {
            prefix = ranges::with_value(&prefix, single(&self.bounds, position)?, part.order);
        }
        let all = KeyRange::prefix(&prefix);
        let nulls = KeyRange::prefix(&ranges::with_value(&prefix, &Value::Null, part.order));
        let others = match part.order.nulls_first {
            true => KeyRange {
                start: nulls.end.clone()?,
                end: all.end,
            },
            false => KeyRange {
                start: all.start,
                end: Some(nulls.start.clone()),
            },
        };
        Some(match nulls_first {
            true => vec![nulls, others],
            false => vec![others, nulls],
        })
    }
}

/// Returns the only value that the bounds allow for a part of a key.
fn single(bounds: &[Bound], part: usize) -> Option<&Value> {
    let mut here = bounds.iter().filter(|bound| bound.part == part);
    here.find_map(|bound| match &bound.allows {
        Allowed::OneOf(values) => match values.as_slice() {
            [value] => Some(value),
            _ => None,
        },
        _ => None,
    })
}
