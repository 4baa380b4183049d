//! The functions that implement the comparisons of booleans, such as `booleq` for `=`.

use types::Result;
use types::value::{DataType, Value};

use super::by_row::{Arg, Function, Returns};

const fn function(name: &'static str, call: fn(&[Value]) -> Result<Value>) -> Function {
    Function {
        name,
        args: &[Arg::Boolean, Arg::Boolean],
        result: Returns::Always(DataType::Boolean),
        call,
    }
}

pub const FUNCTIONS: &[Function] = &[
    function("booleq", |args| Ok(compared(args, bool::eq))),
    function("boolne", |args| Ok(compared(args, bool::ne))),
    function("boollt", |args| Ok(compared(args, bool::lt))),
    function("boolle", |args| Ok(compared(args, bool::le))),
    function("boolgt", |args| Ok(compared(args, bool::gt))),
    function("boolge", |args| Ok(compared(args, bool::ge))),
];

fn compared(args: &[Value], holds: fn(&bool, &bool) -> bool) -> Value {
    match args {
        [Value::Boolean(left), Value::Boolean(right)] => Value::Boolean(holds(left, right)),
        _ => Value::Null,
    }
}
