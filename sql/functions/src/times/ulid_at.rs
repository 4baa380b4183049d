//! The function `ulid_at`, which returns the lowest ULID of a time.

use types::Result;
use types::value::{DataType, Value};

use crate::by_row::{Arg, Function, Returns, function};

/// Crockford's base 32.
const DIGITS: &[u8; 32] = b"0123456789ABCDEFGHJKMNPQRSTVWXYZ";
/// The last millisecond that a ULID can contain, in the year 10889.
const LAST_MS: i64 = (1 << 48) - 1;

/// The planner has converted the argument to a time with a zone.
pub const FUNCTIONS: &[Function] = &[function(
    "ulid_at",
    &[Arg::Instant],
    Returns::Always(DataType::Text),
    ulid_at,
)];

/// A time before 1970 counts as the first millisecond of ULIDs, and one after their last as that.
fn ulid_at(args: &[Value]) -> Result<Value> {
    let [Value::Timestamp(at_us) | Value::DateTime(at_us)] = args else {
        return Ok(Value::Null);
    };
    let ms = at_us.div_euclid(1_000).clamp(0, LAST_MS);
    let digit = |place: u32| usize::try_from((ms >> (5 * place)) & 31).unwrap_or(0);
    let time = (0..10).rev().map(|place| char::from(DIGITS[digit(place)]));
    Ok(Value::Text(time.chain(['0'; 16]).collect()))
}
