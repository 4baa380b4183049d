//! The pairs of types between which PostgreSQL converts values.

use types::opaque::{OpaqueType, OpaqueValue};
use types::value::DataType;

use super::datetime::time_tz::TIMETZ;

/// Returns true if PostgreSQL converts values of one type to the other when they are stored.
pub fn is_assignable(from: DataType, to: DataType) -> bool {
    use DataType::{Bytes, Date, DateTime, File, Interval, Json, Text, Time, Timestamp};
    if let (DataType::Array(from), DataType::Array(to)) = (from, to) {
        return is_assignable(from.innermost(), to.innermost());
    }
    let is_vector = |vector, array| match array {
        DataType::Array(of) => {
            vector == DataType::Opaque(OpaqueType::VECTOR) && of.innermost().is_numeric()
        }
        _ => false,
    };
    from == to
        || is_vector(from, to)
        || is_vector(to, from)
        || (from.is_numeric() && to.is_numeric())
        || (to == Text && from != Bytes)
        || matches!((from, to), (Json, File) | (File, Json))
        || matches!((from, to), (Time, Interval) | (Interval, Time))
        || matches!(
            (from, to),
            (Timestamp | DateTime, Timestamp | DateTime | Date | Time)
        )
        || matches!((from, to), (Date, Timestamp | DateTime))
        || matches!((from, to), (Time | DateTime, TIMETZ) | (TIMETZ, Time))
}

/// Returns true if CAST converts values of one type to the other. Neither is an array.
pub fn is_castable(from: DataType, to: DataType) -> bool {
    use DataType::{BigInt, Boolean, Enum, Int, Json, Opaque, Text};
    match (from, to) {
        // `Enum` is also the type of an opaque value whose type name DataFusion has dropped. Such
        // casts are checked for each value when they run.
        (Text | Enum, _) | (_, Text | Enum) => true,
        // PostgreSQL converts only an INT, but small numbers in VALUES and parameters are BIGINTs.
        (Boolean, Int) | (Int | BigInt, Boolean) => true,
        (Json, to) if to.is_numeric() || to == Boolean => true,
        (Opaque(from), Opaque(to)) if from != to => {
            let sample = OpaqueValue::parse(from, from.definition().sample);
            sample.is_ok_and(|sample| sample.cast(to).is_some())
        }
        _ => is_assignable(from, to),
    }
}
