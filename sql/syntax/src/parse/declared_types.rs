//! Finds the parameters that must carry the type which a PostgreSQL client has declared for them.
//! Without it, `to_jsonb($1)` would return a string for an array, and `$1 << 40` would lose its
//! bits.

use std::collections::BTreeMap;

use types::limits::PARAM_TYPE_MAX_BYTES;
use types::value::DataType;

use super::param_places::{Place, places};
use crate::param::{DeclaredType, TypeText};

/// Returns the types that the parameters of a statement must carry, by position. `declared` has the
/// types of `$1`, `$2` and so on. `are_null` is true if these are NULL, so that `coalesce($1, n) /
/// 2` has the same type as with any other value.
///
/// A parameter without a declared type carries the one of its first place if that is a cast to an
/// array, as in `$1::int[] IS NULL OR cardinality($1) = 0`.
pub fn declared_params(
    text: &str,
    declared: &[Option<DeclaredType>],
    are_null: bool,
) -> BTreeMap<usize, TypeText> {
    let need = if are_null { Need::of_null } else { Need::of };
    let (mut found, mut first_casts) = (BTreeMap::new(), BTreeMap::new());
    let may_cast_arrays = !are_null && text.contains("[]");
    if !may_cast_arrays && !declared.iter().flatten().any(|of| need(*of).is_some()) {
        return found;
    }
    for place in places(text) {
        let at = place.number - 1;
        match declared.get(at).copied().flatten() {
            Some(of) if need(of).is_some_and(|need| need.holds_at(&place)) => {
                found.entry(at).or_insert_with(|| of.to_string().into());
            }
            None if may_cast_arrays => {
                let first = first_casts.entry(at).or_insert(place.array_type.clone());
                if let Some(of) = first.as_deref()
                    && of.len() <= PARAM_TYPE_MAX_BYTES
                    && Need::UnlessCastOrCompared.holds_at(&place)
                {
                    found.entry(at).or_insert_with(|| of.into());
                }
            }
            _ => {}
        }
    }
    found
}

/// Where a parameter needs its type. An unnecessary one can keep a statement from being run without
/// a plan.
enum Need {
    Always,
    /// A cast in the statement is enough, because the text means the same for all number types.
    UnlessCast,
    /// It also needs no type where it is only compared or stored.
    UnlessCastOrCompared,
}

impl Need {
    fn holds_at(&self, place: &Place) -> bool {
        match self {
            Need::Always => true,
            Need::UnlessCast => !place.is_cast,
            Need::UnlessCastOrCompared => !place.is_cast && !place.is_compared,
        }
    }

    /// Returns `None` for types that their values show.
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
    fn only_parameters_whose_type_would_be_lost_carry_it() {
        let declared = [DataType::BigInt, array(DataType::Date), DataType::Int];
        let is_jsonb = false;
        let declared = declared.map(|data_type| {
            Some(DeclaredType {
                data_type,
                is_jsonb,
            })
        });
        let with_types = |text: &str| {
            let found = declared_params(text, &declared, false).into_iter();
            Vec::from_iter(found.map(|(at, of)| format!("${} {of}", at + 1)))
        };
        for (text, typed) in [
            ("SELECT 'é$1', $1<<$3", "$1 BIGINT"),
            ("SELECT f(1,\n$1), $4", "$1 BIGINT"),
            ("SELECT CAST($1 << 40 AS TEXT)", "$1 BIGINT"),
            ("SELECT f(($1))", "$1 BIGINT"),
            ("SELECT ARRAY[1, $1]", "$1 BIGINT"),
            ("SELECT $4::int[], f($4)", "$4 int[]"),
            ("SELECT $2[1], $2", "$2 DATE[]"),
        ] {
            assert_eq!(with_types(text), [typed], "{text}");
        }
        for text in [
            "INSERT INTO t VALUES ($1, f(1), $1), ($1, $3, $1)",
            "SELECT $1::int FROM t WHERE a = $1 AND (a, b) > ($1, $1) AND a IN ($1) LIMIT $1",
            "UPDATE t SET a = $1, b = CAST($1 AS INT) WHERE b BETWEEN $1 AND $1",
            "ACK t GROUP 'g' PARTITION $1 UPTO OFFSET $1",
            "SELECT $1, 'open",
            "SELECT $3::text[], f($3)",
        ] {
            assert!(with_types(text).is_empty(), "{text}");
        }
    }
}
