//! The ids of objects that the method `keyvalue()` returns.
//!
//! PostgreSQL calculates the id of an object from its position in the binary format of JSONB, in
//! bytes from the start of the outermost value. This is the document, the object with the
//! variables, or an object that `keyvalue()` has created. These outermost values are numbered, and
//! [`PER_BASE`] times the number is added to the position.

use std::collections::HashMap;

use sql_catalog::work;
use types::{Result, SqlState};

use super::items::{Item, Pair};
use crate::json::tree::{Digits, Json};

const PER_BASE: i64 = 10_000_000_000;
/// Size of the header of an array or object.
const HEADER: i64 = 4;
/// Size of the header's entry for each element, name and value.
const ENTRY: i64 = 4;
/// Numbers, arrays and objects start at multiples of this position.
const ALIGNMENT: i64 = 4;
/// The digits of numbers are stored in groups of this many digits.
const GROUP_DIGITS: i64 = 4;
const GROUP: i64 = 2;
/// Sizes of the header of a number. Large numbers have the longer one.
const NUMBER_HEADER: i64 = 6;
const NUMBER_HEADER_LONG: i64 = 8;
/// Largest number of decimal places with the shorter header.
const SCALE_MAX: i64 = 63;
/// Positions that the first group of digits can have in a number with the shorter header.
const FIRST_GROUPS: std::ops::RangeInclusive<i64> = -64..=63;
/// The names of the members of a [`Pair`], one after the other.
const PAIR_NAMES: &str = "idkeyvalue";

/// The place of an array or object: the number of its document, and its position there.
type Place = (usize, i64);

/// The outermost value from whose start the positions of objects are counted: the document, the
/// object with the variables, or an object that `keyvalue()` has created.
#[derive(Clone, Copy, Debug)]
pub struct Base {
    number: i64,
    /// The place of the value. `None` if the value contains no array or object.
    start: Option<Place>,
}

/// Creates the ids for one evaluation of a path.
#[derive(Debug)]
pub struct Ids<'v> {
    /// The document and the variables.
    documents: [Option<&'v Json<'v>>; 2],
    /// The places of all arrays and objects, by their address in memory. Empty until the first use.
    places: HashMap<usize, Place>,
    pub base: Base,
    /// Number of the next pair.
    next: i64,
}

impl<'v> Ids<'v> {
    pub fn new(document: &'v Json<'v>, variables: Option<&'v Json<'v>>) -> Ids<'v> {
        Ids {
            documents: [Some(document), variables],
            places: HashMap::new(),
            base: Ids::document(),
            next: if variables.is_some() { 2 } else { 1 },
        }
    }

    /// The base for values of the document.
    pub fn document() -> Base {
        Base {
            number: 0,
            start: Some((0, 0)),
        }
    }

    /// The base for values of the variables.
    pub fn variables() -> Base {
        Base {
            number: 1,
            start: Some((1, 0)),
        }
    }

    /// Returns the id of an object.
    ///
    /// # Errors
    /// `SQL_EXECUTION_ERROR` if the object is not in the value of `base`.
    pub fn of(&mut self, object: &Item<'v>) -> Result<i64> {
        let position = match object {
            Item::Part(part) => match (self.place(part)?, self.base.start) {
                (Some((document, at)), Some((base, start))) if document == base => Some(at - start),
                _ => None,
            },
            Item::Pair(pair) => (pair.number == self.base.number).then_some(0),
            _ => None,
        };
        let id = position.map(|position| self.base.number * PER_BASE + position);
        id.ok_or_else(|| {
            SqlState::Unsupported.failed(
                "the method .keyvalue() of a JSON path is not supported for @ within an expression \
                 that begins with another value, as in $name[@.keyvalue().id]",
            )
        })
    }

    /// Creates a pair, and the base for the values in it.
    pub fn pair(&mut self, id: i64, key: &'v str, value: Item<'v>) -> Result<(Pair<'v>, Base)> {
        let number = self.next;
        self.next += 1;
        let start = match &value {
            Item::Part(part) => {
                let place = self.place(part)?;
                place.map(|(document, at)| (document, at - position_in_pair(id, key)))
            }
            _ => None,
        };
        let pair = Pair {
            number,
            id,
            key,
            value,
        };
        Ok((pair, Base { number, start }))
    }

    fn place(&mut self, part: &Json<'_>) -> Result<Option<Place>> {
        if self.places.is_empty() {
            for (number, document) in self.documents.into_iter().enumerate() {
                if let Some(document) = document {
                    add(document, (number, 0), &mut self.places)?;
                }
            }
        }
        Ok(self.places.get(&address(part)).copied())
    }
}

fn address(json: &Json<'_>) -> usize {
    std::ptr::from_ref(json).addr()
}

fn size(length: usize) -> i64 {
    i64::try_from(length).unwrap_or(i64::MAX)
}

fn aligned(position: i64) -> i64 {
    position + (-position).rem_euclid(ALIGNMENT)
}

/// Adds the places of all arrays and objects in a value, and returns the position after the value.
fn add(json: &Json<'_>, (document, at): Place, places: &mut HashMap<usize, Place>) -> Result<i64> {
    work::step(1)?;
    let (mut end, children): (i64, Vec<&Json<'_>>) = match json {
        Json::Null | Json::Boolean(_) => return Ok(at),
        Json::Text(text) => return Ok(at + size(text.len())),
        Json::Number(number) => return Ok(aligned(at) + size_of_number(number)),
        Json::Array(elements) => (ENTRY * size(elements.len()), elements.iter().collect()),
        Json::Object(members) => {
            let names = members.iter().map(|(name, _)| size(name.len()));
            (
                2 * ENTRY * size(members.len()) + names.sum::<i64>(),
                members.iter().map(|(_, value)| value).collect(),
            )
        }
    };
    let start = aligned(at);
    places.insert(address(json), (document, start));
    end += start + HEADER;
    for child in children {
        end = add(child, (document, end), places)?;
    }
    Ok(end)
}

fn size_of_number(number: &str) -> i64 {
    // JSON can contain numbers with any exponent, so avoid overflows.
    let Digits { digits, point, .. } = Digits::of(number);
    let first = point.saturating_sub(1).div_euclid(GROUP_DIGITS);
    let last = point.saturating_sub(size(digits.len()));
    let groups = match digits.is_empty() {
        true => 0,
        false => first - last.div_euclid(GROUP_DIGITS) + 1,
    };
    let (mantissa, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
    let places = mantissa.split_once('.').map_or(0, |(_, f)| size(f.len()));
    let scale = places.saturating_sub(exponent.parse().unwrap_or(0));
    let is_short = scale <= SCALE_MAX && (groups == 0 || FIRST_GROUPS.contains(&first));
    let header = match is_short {
        true => NUMBER_HEADER,
        false => NUMBER_HEADER_LONG,
    };
    header + GROUP * groups
}

/// Returns the position of the array or object that is the value of a pair.
fn position_in_pair(id: i64, key: &str) -> i64 {
    let id_at = aligned(HEADER + 6 * ENTRY + size(PAIR_NAMES.len()));
    aligned(id_at + size_of_number(&id.to_string()) + size(key.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_are_those_of_postgresql() {
        // The ids of `jsonb_path_query(…, '$[*].keyvalue()')`.
        let text = r#"[{"a": 1, "b": [1, 2]}, {"c": {"a": "bbb"}}]"#;
        let document = Json::parse(text).expect(text);
        let mut ids = Ids::new(&document, None);
        for (at, id) in [(0, 12), (1, 72)] {
            let object = document.element(at).expect("is an element");
            assert_eq!(ids.of(&Item::of(object)), Ok(id));
        }
        ids.base = Ids::variables();
        let object = document.element(0).expect("is an element");
        assert!(ids.of(&Item::of(object)).is_err());
    }

    #[test]
    fn numbers_have_the_size_of_postgresql() {
        // The results of PostgreSQL's `pg_column_size` for values that are not stored in a table.
        for (number, size) in [
            ("0", 6),
            ("1", 8),
            ("10000", 8),
            ("12345", 10),
            ("0.5", 8),
            ("12345.6789", 12),
            ("1e300", 10),
        ] {
            assert_eq!(size_of_number(number), size, "{number}");
        }
        for number in [
            "1.23e-99999999999999999999",
            "0.0123e-9223372036854775808",
            "1e9223372036854775807",
        ] {
            assert!(size_of_number(number) >= NUMBER_HEADER, "{number}");
        }
    }
}
