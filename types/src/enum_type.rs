//! Enum types: lists of labels. The values of a type sort in the order of its labels.
//!
//! Rows and keys store the position of a label, which never changes. So a label can be renamed, and
//! others can be added between existing ones, without touching a row. The bytes of positions sort
//! like the labels.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::ids::TypeId;
use crate::value::Value;

/// The position of the first label of a new type. Before and after it, there are enough positions
/// of two bytes for all labels that a type can have. No text in UTF-8 starts with the first byte of
/// a position, so a position cannot be confused with a text.
const FIRST: [u8; 2] = [0xa0, DIGIT_MIN + 1];
/// The smallest byte in a position, so that the byte 0 can mark the end of a position. No position
/// ends with this byte, so there is always room for another position between two others.
const DIGIT_MIN: u8 = 1;

/// A label of an enum type, which is a value of a column with this type.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EnumLabel {
    /// The position, which identifies the label in its type.
    pub position: Vec<u8>,
    /// The text. Empty after [`crate::row`] has decoded a value, until [`add_label`] sets it.
    pub label: String,
}

/// An enum type. The definition of each column contains its type, so a row can always be read with
/// the labels that it was written with.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EnumType {
    /// Id of the type.
    pub id: TypeId,
    /// Name of the namespace.
    pub namespace: String,
    /// Name, unique in the namespace.
    pub name: String,
    /// The labels, in order.
    pub labels: Vec<Arc<EnumLabel>>,
}

impl EnumType {
    /// Returns the label at a position.
    pub fn at(&self, position: &[u8]) -> Option<&Arc<EnumLabel>> {
        let found = self
            .labels
            .binary_search_by(|label| label.position.as_slice().cmp(position));
        found.ok().and_then(|at| self.labels.get(at))
    }

    /// Returns the label with this text.
    pub fn labelled(&self, text: &str) -> Option<&Arc<EnumLabel>> {
        self.labels.iter().find(|label| label.label == text)
    }

    /// Inserts a label before the label at index `at`, or at the end.
    pub fn insert(&mut self, at: usize, label: String) {
        let at = at.min(self.labels.len());
        let before = at.checked_sub(1).and_then(|at| self.labels.get(at));
        let position = match (before, self.labels.get(at)) {
            (None, None) => FIRST.to_vec(),
            (Some(last), None) => neighbour(&last.position, true),
            (None, Some(first)) => neighbour(&first.position, false),
            (Some(low), Some(high)) => between(&low.position, &high.position),
        };
        let label = EnumLabel { position, label };
        self.labels.insert(at, Arc::new(label));
    }
}

/// Returns the next or the previous position that has two bytes.
fn neighbour(position: &[u8], is_next: bool) -> Vec<u8> {
    let [mut high, mut low] = match position {
        [high, low, ..] => [*high, *low],
        _ => FIRST,
    };
    match (is_next, low) {
        (true, u8::MAX) => (high, low) = (high.saturating_add(1), DIGIT_MIN + 1),
        (true, _) => low += 1,
        (false, ..=2) => (high, low) = (high.saturating_sub(1), u8::MAX),
        (false, _) => low -= 1,
    }
    vec![high, low]
}

/// Returns a position between two others. It is at most one byte longer than the longer one.
fn between(low: &[u8], high: &[u8]) -> Vec<u8> {
    let mut position = Vec::with_capacity(high.len() + 1);
    // False once the position is certainly before `high`.
    let mut is_bounded = true;
    loop {
        let at = position.len();
        let from = low.get(at).copied().unwrap_or(DIGIT_MIN);
        let to = high.get(at).filter(|_| is_bounded);
        let to = to.map_or(u16::from(u8::MAX) + 1, |digit| u16::from(*digit));
        let middle = u16::from(from).midpoint(to);
        match u8::try_from(middle) {
            Ok(middle) if middle > from => {
                position.push(middle);
                return position;
            }
            _ => position.push(from),
        }
        is_bounded &= to == u16::from(from);
    }
}

/// Adds the label to an enum value that was read from a row, where only the position is stored, or
/// to all values in an array. `of` is the enum type of the column, if it has one. Returns false if
/// the type has no such label.
pub fn add_label(of: Option<&Arc<EnumType>>, value: &mut Value) -> bool {
    if let (Some(_), Value::Array(elements)) = (of, &mut *value) {
        return elements.iter_mut().all(|element| add_label(of, element));
    }
    let Value::Enum(stored) = value else {
        return true;
    };
    let Some(label) = of.and_then(|of| of.at(&stored.position)) else {
        return false;
    };
    *stored = Arc::clone(label);
    true
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn empty() -> EnumType {
        EnumType {
            id: 1,
            namespace: "demo".to_owned(),
            name: "mood".to_owned(),
            labels: Vec::new(),
        }
    }

    fn is_sorted(of: &EnumType) -> bool {
        let positions = of.labels.iter().map(|label| label.position.as_slice());
        positions.is_sorted_by(|a, b| a < b)
    }

    #[test]
    fn the_positions_of_new_types_are_frozen() {
        let mut mood = empty();
        for label in ["sad", "ok", "happy"] {
            mood.insert(usize::MAX, label.to_owned());
        }
        mood.insert(1, "so so".to_owned());
        mood.insert(0, "angry".to_owned());
        let positions: Vec<&[u8]> = mood.labels.iter().map(|l| &l.position[..]).collect();
        let expected: [&[u8]; 5] = [
            &[0x9f, 255],
            &[0xa0, 2],
            &[0xa0, 2, 128],
            &[0xa0, 3],
            &[0xa0, 4],
        ];
        assert_eq!(positions, expected);
    }

    #[test]
    fn a_gap_never_closes() {
        for at in [1, usize::MAX] {
            let mut full = empty();
            full.insert(0, "first".to_owned());
            full.insert(1, "last".to_owned());
            for number in 0..crate::limits::ENUM_LABELS_MAX {
                let at = at.min(full.labels.len() - 1);
                full.insert(at, number.to_string());
            }
            assert!(is_sorted(&full));
            let longest = full.labels.iter().map(|label| label.position.len()).max();
            assert!(longest < Some(150), "{longest:?}");
        }
    }

    #[test]
    fn a_stored_value_gets_its_current_label() {
        let mut mood = empty();
        mood.insert(0, "sad".to_owned());
        let stored = EnumLabel {
            position: mood.labels[0].position.clone(),
            label: String::new(),
        };
        let of = Arc::new(mood);
        let mut value = Value::Enum(Arc::new(stored));
        assert!(!add_label(None, &mut value));
        assert!(add_label(Some(&of), &mut value));
        assert_eq!(value, Value::Enum(Arc::clone(&of.labels[0])));
        assert!(add_label(Some(&of), &mut Value::Null));
        let mut unknown = Value::Enum(Arc::default());
        assert!(!add_label(Some(&of), &mut unknown));
    }

    proptest! {
        #[test]
        fn new_labels_get_positions_between_their_neighbours(
            places in prop::collection::vec(0..40_usize, 1..200),
        ) {
            let mut of = empty();
            for (number, at) in places.into_iter().enumerate() {
                let before: Vec<_> = of.labels.clone();
                of.insert(at, number.to_string());
                prop_assert!(is_sorted(&of));
                prop_assert!(before.iter().all(|label| of.labels.contains(label)));
            }
            for label in &of.labels {
                prop_assert_eq!(of.at(&label.position), Some(label));
                prop_assert!(!label.position.contains(&0));
                prop_assert!(std::str::from_utf8(&label.position).is_err());
            }
        }
    }
}
