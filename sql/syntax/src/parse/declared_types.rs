//! Keeps the types that a PostgreSQL client has declared for parameters, where their values do not
//! show them. An array is passed as a text such as `{1,2}`, and a small BIGINT looks like an INT.
//! So `to_jsonb($1)` would return a string, and `$1 << 40` would lose its bits. NULL has no type at
//! all. Such parameters get a cast in the text of the statement.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

use types::limits::REPEATED_CASTS_MAX_BYTES;
use types::value::DataType;

use super::param_places::{Place, places};
use crate::names::DECLARED_PARAM;

/// The type that a client has declared for a parameter.
#[derive(Clone, Copy, Debug)]
pub struct DeclaredType {
    /// Duet's type.
    pub data_type: DataType,
    /// True for JSONB, and for arrays of it.
    pub is_jsonb: bool,
}

/// Returns a statement with casts for the parameters that need one. `declared` contains the types
/// of `$1`, `$2` and so on. An invalid statement stays as it is, because parsing reports its error.
pub fn with_declared_types<'a>(text: &'a str, declared: &[Option<DeclaredType>]) -> Cow<'a, str> {
    let typed = with_casts(text, declared, Need::of);
    match typed.contains("[]") {
        true => with_repeated_array_casts(&typed, declared)
            .into_owned()
            .into(),
        false => typed,
    }
}

/// Returns a statement with casts for parameters that are NULL, so that `coalesce($1, n) / 2` has
/// the same type as with any other value. `nulls` contains the types of these parameters, and
/// `None` for the others.
pub fn with_typed_nulls<'a>(text: &'a str, nulls: &[Option<DeclaredType>]) -> Cow<'a, str> {
    with_casts(text, nulls, Need::of_null)
}

/// Repeats the cast of a parameter to an array in its later places. In PostgreSQL, the first place
/// determines the type, as in `$1::int[] IS NULL OR cardinality($1) = 0`. An array is passed as a
/// text, so it needs the cast in each place. Parameters with a declared type keep that type.
fn with_repeated_array_casts<'a>(text: &'a str, declared: &[Option<DeclaredType>]) -> Cow<'a, str> {
    let mut first = BTreeMap::new();
    // Limit the added bytes, because a long cast could be copied to many places. Without its cast,
    // a place may fail with a type error.
    let mut free_bytes = text.len().max(REPEATED_CASTS_MAX_BYTES);
    with_cast_at(text, |place| {
        if matches!(declared.get(place.number - 1), Some(Some(_))) {
            return None;
        }
        let cast = first
            .entry(place.number)
            .or_insert_with(|| place.array_cast.clone());
        let cast = cast
            .clone()
            .filter(|_| !place.is_cast && !place.is_compared)?;
        free_bytes = free_bytes.checked_sub(cast.len())?;
        Some(text[cast].to_owned())
    })
}

fn with_casts<'a>(
    text: &'a str,
    declared: &[Option<DeclaredType>],
    need: fn(DeclaredType) -> Option<Need>,
) -> Cow<'a, str> {
    if !declared.iter().flatten().any(|of| need(*of).is_some()) {
        return text.into();
    }
    with_cast_at(text, |place| {
        let of = (*declared.get(place.number - 1)?)?;
        let is_needed = match need(of)? {
            Need::Always => true,
            Need::UnlessCast => !place.is_cast,
            Need::UnlessCastOrCompared => !place.is_cast && !place.is_compared,
        };
        is_needed.then(|| format!("::{of}"))
    })
}

/// Adds a cast, such as `::DATE`, in each place for which `cast` returns one.
fn with_cast_at(text: &str, mut cast: impl FnMut(&Place) -> Option<String>) -> Cow<'_, str> {
    let (mut typed, mut copied) = (String::new(), 0);
    for place in places(text) {
        let Some(cast) = cast(&place) else {
            continue;
        };
        let number = place.number;
        typed.push_str(&text[copied..place.bytes.start]);
        typed.push_str(&match place.has_subscript {
            true => format!("({DECLARED_PARAM}{number}{cast})"),
            false => format!("{DECLARED_PARAM}{number}{cast} "),
        });
        copied = place.bytes.end;
    }
    (typed + &text[copied..]).into()
}

/// Formats the type as SQL spells it.
impl fmt::Display for DeclaredType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.is_jsonb, self.data_type) {
            (true, DataType::Array(_)) => f.write_str("JSONB[]"),
            (true, _) => f.write_str("JSONB"),
            (false, of) => of.fmt(f),
        }
    }
}

/// Where a parameter needs a cast. An unnecessary one can keep a statement from being run without a
/// plan.
enum Need {
    Always,
    /// A cast in the statement is enough, because the text means the same for all number types.
    UnlessCast,
    /// It also needs no cast where it is only compared or stored.
    UnlessCastOrCompared,
}

impl Need {
    /// Returns `None` for types whose values need no cast.
    fn of(declared: DeclaredType) -> Option<Need> {
        let element = match declared.data_type {
            _ if declared.is_jsonb => return Some(Need::Always),
            DataType::BigInt => return Some(Need::UnlessCastOrCompared),
            DataType::Array(element) => element.innermost(),
            _ => return None,
        };
        match element {
            // Clients also use TEXT[] for arrays of enum values.
            DataType::Text | DataType::Bytes => Some(Need::UnlessCastOrCompared),
            // A cast would round the values, whereas PostgreSQL ignores the declared digits.
            DataType::Decimal { .. } | DataType::Numeric(Some(_)) => None,
            DataType::Enum | DataType::File => None,
            of if of.is_whole() => Some(Need::UnlessCast),
            _ => Some(Need::Always),
        }
    }

    /// Same as [`Need::of`], for a parameter that is NULL.
    fn of_null(declared: DeclaredType) -> Option<Need> {
        let innermost = match declared.data_type {
            DataType::Array(element) => element.innermost(),
            other => other,
        };
        match innermost {
            // TEXT also stands for enum types, and for a type that is not known.
            DataType::Text | DataType::Enum | DataType::File => None,
            // A cast would round the values next to it.
            DataType::Decimal { .. } | DataType::Numeric(Some(_)) => None,
            _ => Some(Need::UnlessCastOrCompared),
        }
    }
}

#[cfg(test)]
mod tests {
    use types::value::ElementType;

    use super::*;

    fn array(of: DataType) -> DataType {
        DataType::Array(ElementType::try_from(of).expect("can be an element"))
    }

    #[test]
    fn only_parameters_whose_type_would_be_lost_get_a_cast() {
        let declared = [DataType::BigInt, array(DataType::Date), DataType::Int];
        let is_jsonb = false;
        let declared = declared.map(|data_type| {
            Some(DeclaredType {
                data_type,
                is_jsonb,
            })
        });
        for (text, typed) in [
            ("SELECT 'é$1', $1<<$3", "SELECT 'é$1', $01::BIGINT <<$3"),
            ("SELECT f(1,\n$1), $4", "SELECT f(1,\n$01::BIGINT ), $4"),
            (
                "SELECT CAST($1 << 40 AS TEXT)",
                "SELECT CAST($01::BIGINT  << 40 AS TEXT)",
            ),
            (
                "SELECT f(($1)), ARRAY[1, $1]",
                "SELECT f(($01::BIGINT )), ARRAY[1, $01::BIGINT ]",
            ),
            (
                "SELECT $4::int[], f($4)",
                "SELECT $4::int[], f($04::int[] )",
            ),
            ("SELECT $2[1], $2", "SELECT ($02::DATE[])[1], $02::DATE[] "),
        ] {
            assert_eq!(with_declared_types(text, &declared), typed);
        }
        for text in [
            "INSERT INTO t VALUES ($1, f(1), $1), ($1, $3, $1)",
            "SELECT $1::int FROM t WHERE a = $1 AND (a, b) > ($1, $1) AND a IN ($1) LIMIT $1",
            "UPDATE t SET a = $1, b = CAST($1 AS INT) WHERE b BETWEEN $1 AND $1",
            "ACK t GROUP 'g' PARTITION $1 UPTO OFFSET $1",
            "SELECT $1, 'open",
            "SELECT $3::text[], f($3)",
        ] {
            assert_eq!(with_declared_types(text, &declared), text);
        }
    }

    #[test]
    fn repeated_casts_do_not_make_a_text_much_longer() {
        let text = format!("SELECT $1::{}[]{}", "a".repeat(245), "+$1".repeat(21_000));
        assert!(with_declared_types(&text, &[]).len() < 3 * text.len());
    }
}
