//! The functions that implement the comparisons of booleans, such as `booleq` for `=`.

use types::value::{DataType, Value};

use super::by_row::{Arg, Function, Returns, function};

const TWO: &[Arg] = &[Arg::Boolean, Arg::Boolean];
const BOOLEAN: Returns = Returns::Always(DataType::Boolean);

pub const FUNCTIONS: &[Function] = &[
    function("booleq", TWO, BOOLEAN, |args| Ok(compared(args, bool::eq))),
    function("boolne", TWO, BOOLEAN, |args| Ok(compared(args, bool::ne))),
    function("boollt", TWO, BOOLEAN, |args| Ok(compared(args, bool::lt))),
    function("boolle", TWO, BOOLEAN, |args| Ok(compared(args, bool::le))),
    function("boolgt", TWO, BOOLEAN, |args| Ok(compared(args, bool::gt))),
    function("boolge", TWO, BOOLEAN, |args| Ok(compared(args, bool::ge))),
];

fn compared(args: &[Value], holds: fn(&bool, &bool) -> bool) -> Value {
    match args {
        [Value::Boolean(left), Value::Boolean(right)] => Value::Boolean(holds(left, right)),
        _ => Value::Null,
    }
}
