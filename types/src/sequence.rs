//! Records of sequences. They are part of the catalog, like the records in [`crate::schema`].

use bytes::Bytes;
use prost::Message;
use serde::{Deserialize, Serialize};

use crate::ids::{ColumnId, NamespaceId, TableId, WallTimeUs};
use crate::value::DataType;

/// A sequence. It hands out positions 1, 2, 3 and so on, and [`Sequence::number`] returns the
/// number at a position. The last position therefore only grows, even if the numbers descend or
/// repeat.
///
/// The record does not contain the last position, which is stored under its own key. ALTER SEQUENCE
/// and `setval` replace the record and start again at position 1.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sequence {
    /// Id of the namespace.
    pub namespace_id: NamespaceId,
    /// Name of the namespace.
    pub namespace: String,
    /// Name, unique in the namespace.
    pub name: String,
    /// Type of the numbers: SMALLINT, INT or BIGINT.
    pub data_type: DataType,
    /// START, which RESTART returns to.
    pub start: i64,
    /// Difference between two numbers. Never 0.
    pub increment: i64,
    /// The smallest number.
    pub min: i64,
    /// The largest number.
    pub max: i64,
    /// True if the numbers start again after the last one.
    pub cycle: bool,
    /// The number at position 0, between `min` and `max`.
    pub last: i64,
    /// False if `last` has not been handed out yet. It is then also the number at position 1.
    pub is_called: bool,
    /// The column that owns the sequence. The sequence is dropped with it.
    pub owner: Option<SequenceOwner>,
    /// Time of creation.
    pub created_at: WallTimeUs,
    /// The namespace and the name with which the sequence was created, if it was renamed or moved
    /// since. Together with `created_at`, they identify it for `currval` and `lastval`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_name: Option<(NamespaceId, String)>,
    /// The text of COMMENT ON.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub comment: Option<String>,
}

/// The column that owns a sequence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SequenceOwner {
    /// The table.
    pub table_id: TableId,
    /// The column.
    pub column_id: ColumnId,
}

/// The last number that a client's session has taken from a sequence, for `currval` and `lastval`.
/// The session sends it with its calls to other nodes.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct TakenNumber {
    /// Key of the sequence's record when the sequence was created.
    #[prost(bytes = "bytes", tag = "1")]
    pub sequence: Bytes,
    /// Time at which the sequence was created. A later sequence of the same name has another one.
    #[prost(int64, tag = "2")]
    pub created_at: WallTimeUs,
    /// The number.
    #[prost(int64, tag = "3")]
    pub number: i64,
    /// True if `lastval` returns this number.
    #[prost(bool, tag = "4")]
    pub is_latest: bool,
}

impl Sequence {
    /// Returns the number at a position, or `None` if the sequence ends before it.
    pub fn number(&self, position: u64) -> Option<i64> {
        // Numbers with 128 bits cannot overflow here.
        let increment = i128::from(self.increment);
        let (first, end) = match self.increment > 0 {
            true => (i128::from(self.min), i128::from(self.max)),
            false => (i128::from(self.max), i128::from(self.min)),
        };
        let last = i128::from(self.last);
        let steps = match self.is_called {
            true => i128::from(position),
            false => i128::from(position.saturating_sub(1)),
        };
        let steps_to_end = (end - last) / increment;
        let number = if steps <= steps_to_end {
            last + steps * increment
        } else if self.cycle {
            let cycle_length = (end - first) / increment + 1;
            first + (steps - steps_to_end - 1) % cycle_length * increment
        } else {
            return None;
        };
        i64::try_from(number).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sequence(increment: i64, (min, max): (i64, i64), last: i64) -> Sequence {
        Sequence {
            namespace_id: 1,
            namespace: "demo".to_owned(),
            name: "s".to_owned(),
            data_type: DataType::BigInt,
            start: last,
            increment,
            min,
            max,
            cycle: false,
            last,
            is_called: false,
            owner: None,
            created_at: 0,
            first_name: None,
            comment: None,
        }
    }

    fn numbers(sequence: &Sequence) -> Vec<Option<i64>> {
        (1..=5).map(|position| sequence.number(position)).collect()
    }

    #[test]
    fn numbers_go_up_or_down_to_the_bound() {
        let up = sequence(2, (1, 6), 2);
        assert_eq!(numbers(&up), [Some(2), Some(4), Some(6), None, None]);
        let down = sequence(-3, (-9, -1), -1);
        assert_eq!(numbers(&down), [Some(-1), Some(-4), Some(-7), None, None]);
        let called = Sequence {
            is_called: true,
            ..up
        };
        assert_eq!(called.number(0), Some(2));
        assert_eq!(numbers(&called), [Some(4), Some(6), None, None, None]);
        let all = sequence(1, (i64::MIN, i64::MAX), i64::MAX);
        assert_eq!(numbers(&all), [Some(i64::MAX), None, None, None, None]);
        assert_eq!(all.number(u64::MAX), None);
    }

    #[test]
    fn a_cycle_starts_again_at_the_other_bound() {
        let cycle = |sequence| Sequence {
            cycle: true,
            ..sequence
        };
        let up = cycle(sequence(1, (1, 3), 2));
        assert_eq!(numbers(&up), [2, 3, 1, 2, 3].map(Some));
        let down = cycle(sequence(-2, (1, 4), 4));
        assert_eq!(numbers(&down), [4, 2, 4, 2, 4].map(Some));
        let all = cycle(sequence(i64::MIN, (i64::MIN, i64::MAX), 0));
        assert_eq!(numbers(&all)[..2], [Some(0), Some(i64::MIN)]);
        assert!(all.number(u64::MAX).is_some());
    }
}
