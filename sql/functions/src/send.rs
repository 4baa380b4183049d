//! Functions such as `float8send`, which return a value in PostgreSQL's binary format.

use types::Result;
use types::value::{DataType, Value};

use super::by_row::{Arg, Function, Returns, function};
use crate::values::cast;

const BYTES: Returns = Returns::Always(DataType::Bytes);

pub const FUNCTIONS: &[Function] = &[
    function("boolsend", &[Arg::Boolean], BYTES, |args| {
        binary(args, DataType::Boolean)
    }),
    function("int2send", &[Arg::Whole], BYTES, |args| {
        binary(args, DataType::SmallInt)
    }),
    function("int4send", &[Arg::Whole], BYTES, |args| {
        binary(args, DataType::Int)
    }),
    function("int8send", &[Arg::Whole], BYTES, |args| {
        binary(args, DataType::BigInt)
    }),
    function("float4send", &[Arg::Real], BYTES, |args| {
        binary(args, DataType::Float)
    }),
    function("float4send", &[Arg::Exact], BYTES, |args| {
        binary(args, DataType::Float)
    }),
    function("float8send", &[Arg::Double], BYTES, |args| {
        binary(args, DataType::Double)
    }),
    function("textsend", &[Arg::Text], BYTES, |args| {
        binary(args, DataType::Text)
    }),
];

/// Converts the only argument to a type, and returns its bytes.
fn binary(args: &[Value], of: DataType) -> Result<Value> {
    Ok(Value::Bytes(match cast::cast(args[0].clone(), of)? {
        Value::Boolean(v) => vec![u8::from(v)],
        Value::SmallInt(v) => v.to_be_bytes().to_vec(),
        Value::Int(v) => v.to_be_bytes().to_vec(),
        Value::BigInt(v) => v.to_be_bytes().to_vec(),
        Value::Float(v) => v.to_be_bytes().to_vec(),
        Value::Double(v) => v.to_be_bytes().to_vec(),
        Value::Text(v) => v.into_bytes(),
        _ => return Ok(Value::Null),
    }))
}
