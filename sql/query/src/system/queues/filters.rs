//! Finds the topics, groups, users, keys, partitions and offsets that a query asks for.
//!
//! The result allows every row that passes the filters, and maybe others. The query therefore
//! evaluates its filters again.

use std::collections::BTreeSet;
use std::ops::Range;

use datafusion::common::Column;
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::expr_rewriter::unnormalize_col;
use types::ids::{Offset, PartitionId};
use types::schema::KeyOrder;
use types::value::{DataType, Value};

use super::columns::{GROUP, KEY, OFFSET, PARTITION, TOPIC, USER};
use crate::limits::RANGES_MAX;
use crate::tables::bounds::{self, Allowed};
use crate::tables::keys::KeyPart;

const ALL_NUMBERS: Range<u64> = 0..u64::MAX;

/// The values that filters allow for each column, or `None` if they allow any. The empty text
/// stands for NULL, as it does in the state.
#[derive(Clone, Default, PartialEq)]
pub struct Wanted {
    pub topics: Option<BTreeSet<String>>,
    pub groups: Option<BTreeSet<String>>,
    pub users: Option<BTreeSet<String>>,
    pub keys: Option<BTreeSet<String>>,
    partitions: Option<Vec<Range<u64>>>,
    offsets: Option<Vec<Range<Offset>>>,
}

impl Wanted {
    /// Returns the values of the rows that pass all of these filters.
    pub fn of<'a>(filters: impl IntoIterator<Item = &'a Expr>) -> Wanted {
        let filters: Vec<Expr> = filters.into_iter().cloned().map(unnormalize_col).collect();
        let of = |column| allowed(column, &filters);
        Wanted {
            topics: texts(&of(TOPIC)),
            groups: texts(&of(GROUP)),
            users: texts(&of(USER)),
            keys: texts(&of(KEY)),
            partitions: numbers(&of(PARTITION)),
            offsets: numbers(&of(OFFSET)),
        }
    }

    /// Returns true if the filters limit the partitions or the offsets.
    pub fn limits_places(&self) -> bool {
        self.partitions.is_some() || self.offsets.is_some()
    }

    /// Returns true if the filters name each offset.
    pub fn lists_offsets(&self) -> bool {
        let is_single = |range: &Range<Offset>| range.end - range.start == 1;
        let offsets = self.offsets.as_ref();
        offsets.is_some_and(|offsets| offsets.iter().all(is_single))
    }

    /// Returns the allowed offsets in a topic with this number of partitions. The ranges are sorted
    /// and do not overlap.
    pub fn places(&self, partitions: u32) -> Vec<(PartitionId, Range<Offset>)> {
        let is_wanted = |partition: &PartitionId| {
            let (number, ranges) = (u64::from(*partition), self.partitions.as_ref());
            ranges.is_none_or(|ranges| ranges.iter().any(|range| range.contains(&number)))
        };
        let partitions: Vec<PartitionId> = (0..partitions).filter(is_wanted).collect();
        let mut offsets = self.offsets.clone().unwrap_or_else(|| vec![ALL_NUMBERS]);
        if partitions.len() * offsets.len() > RANGES_MAX {
            offsets[0].end = offsets[offsets.len() - 1].end;
            offsets.truncate(1);
        }
        let mut places = Vec::new();
        for partition in partitions {
            places.extend(offsets.iter().map(|range| (partition, range.clone())));
        }
        places
    }
}

/// Returns the conditions that the filters set for a column.
fn allowed((name, data_type): (&str, DataType), filters: &[Expr]) -> Vec<Allowed> {
    let part = KeyPart {
        expr: Expr::Column(Column::new_unqualified(name)),
        data_type,
        is_nullable: true,
        order: KeyOrder::default(),
        is_computed: false,
        is_whole_key: false,
    };
    let bounds = bounds::all_bounds(&[part], filters).into_iter();
    bounds.map(|bound| bound.allows).collect()
}

/// Returns the shortest list of values among the conditions.
fn listed(conditions: &[Allowed]) -> Option<&Vec<Value>> {
    let lists = conditions.iter().filter_map(|condition| match condition {
        Allowed::OneOf(values) => Some(values),
        Allowed::From { .. } | Allowed::To { .. } | Allowed::NotNull => None,
    });
    lists.min_by_key(|values| values.len())
}

fn texts(conditions: &[Allowed]) -> Option<BTreeSet<String>> {
    listed(conditions).map(|values| values.iter().map(types::cell::to_text).collect())
}

/// Returns sorted ranges that are not empty and do not overlap.
fn numbers(conditions: &[Allowed]) -> Option<Vec<Range<u64>>> {
    let bound = |value: &Value, is_after: bool| {
        number(value).map(|number| u64::try_from(number + i128::from(is_after)).unwrap_or(0))
    };
    let mut range = ALL_NUMBERS;
    for condition in conditions {
        match condition {
            Allowed::From { value, strict } => {
                range.start = range.start.max(bound(value, *strict).unwrap_or(0));
            }
            Allowed::To { value, strict } => {
                range.end = range.end.min(bound(value, !*strict).unwrap_or(u64::MAX));
            }
            Allowed::OneOf(_) | Allowed::NotNull => {}
        }
    }
    let Some(values) = listed(conditions) else {
        let is_limited = range != ALL_NUMBERS;
        return is_limited.then(|| Vec::from_iter((!range.is_empty()).then_some(range)));
    };
    let each = values
        .iter()
        .filter_map(|value| u64::try_from(number(value)?).ok());
    let each: BTreeSet<u64> = each.filter(|number| range.contains(number)).collect();
    Some(each.into_iter().map(|number| number..number + 1).collect())
}

fn number(value: &Value) -> Option<i128> {
    match value {
        Value::Int(number) => Some(i128::from(*number)),
        Value::BigInt(number) => Some(i128::from(*number)),
        _ => None,
    }
}
