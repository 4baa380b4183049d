//! The functions `nextval`, `setval`, `currval` and `lastval`.

use std::sync::Arc;

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::{DataType as ArrowType, FieldRef};
use datafusion::common::{DataFusionError, Result};
use datafusion::logical_expr::{
    ColumnarValue, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    TypeSignature, Volatility,
};
use sql_catalog::sequences::SequenceSession;
use sql_catalog::session::Session;
use types::schema::Role;
use types::value::{DataType, Value};
use types::{Error, ErrorCode};

use crate::function_named;
use crate::identified_by;
use crate::values::convert;

/// Returns the function with this name for a session, or `None` if this module does not have it.
pub fn function(name: &str, session: &Session<'_>) -> Option<ScalarUDF> {
    let kind = match name {
        "nextval" => Kind::Next,
        "setval" => Kind::Set,
        "currval" => Kind::Current,
        "lastval" => Kind::Latest,
        _ => return None,
    };
    Some(ScalarUDF::new_from_impl(SequenceFunction {
        kind,
        path: session.namespaces().map(str::to_owned).collect(),
        role: session.role,
        sequences: session.sequences.map(Arc::clone),
        signature: kind.signature(),
    }))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Kind {
    Next,
    Set,
    Current,
    Latest,
}

impl Kind {
    fn signature(self) -> Signature {
        let name = || ArrowType::Utf8;
        let types = match self {
            Kind::Latest => return Signature::nullary(Volatility::Volatile),
            Kind::Next | Kind::Current => TypeSignature::Exact(vec![name()]),
            Kind::Set => TypeSignature::OneOf(vec![
                TypeSignature::Exact(vec![name(), ArrowType::Int64]),
                TypeSignature::Exact(vec![name(), ArrowType::Int64, ArrowType::Boolean]),
            ]),
        };
        Signature::new(types, Volatility::Volatile)
    }
}

/// A function on sequences. It is called for one row after the other, because each call can change
/// what the next one returns.
struct SequenceFunction {
    kind: Kind,
    /// The namespaces in which sequences are looked up, in order.
    path: Vec<String>,
    role: Role,
    /// `None` where no statement runs, as in the WHERE of a topic's source.
    sequences: Option<Arc<SequenceSession>>,
    signature: Signature,
}

impl SequenceFunction {
    /// Returns the result for one of `rows` rows that are evaluated together.
    fn call(&self, args: &[&Value], rows: usize) -> types::Result<Value> {
        let Some(sequences) = &self.sequences else {
            let message = format!(
                "{}() can only be called by a running statement",
                self.name()
            );
            return Err(Error::new(ErrorCode::InvalidSql, message));
        };
        if matches!(self.kind, Kind::Next | Kind::Set) && self.role < Role::Service {
            let message = format!(
                "permission denied: {}() requires role service, except in the default of a column",
                self.name()
            );
            return Err(Error::new(ErrorCode::PermissionDenied, message));
        }
        let path = &self.path;
        let number = match (self.kind, args) {
            (Kind::Next, [Value::Text(name)]) => sequences.next(name, path)?,
            (Kind::Current, [Value::Text(name)]) => sequences.current(name, path, rows)?,
            (Kind::Latest, []) => sequences.latest(rows)?,
            (Kind::Set, [Value::Text(name), Value::BigInt(number)]) => {
                sequences.set(name, path, *number, true)?
            }
            (
                Kind::Set,
                [
                    Value::Text(name),
                    Value::BigInt(number),
                    Value::Boolean(called),
                ],
            ) => sequences.set(name, path, *number, *called)?,
            // An argument is NULL.
            _ => return Ok(Value::Null),
        };
        Ok(Value::BigInt(number))
    }
}

impl std::fmt::Debug for SequenceFunction {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name())
    }
}

identified_by!(SequenceFunction, |of| (of.kind, &of.path));

impl ScalarUDFImpl for SequenceFunction {
    function_named!();

    fn name(&self) -> &str {
        match self.kind {
            Kind::Next => "nextval",
            Kind::Set => "setval",
            Kind::Current => "currval",
            Kind::Latest => "lastval",
        }
    }

    fn return_type(&self, _arg_types: &[ArrowType]) -> Result<ArrowType> {
        Ok(ArrowType::Int64)
    }

    fn return_field_from_args(&self, _args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        Ok(Arc::new(convert::field(
            self.name(),
            DataType::BigInt,
            true,
        )))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let rows = args.number_rows;
        let types = [DataType::Text, DataType::BigInt, DataType::Boolean];
        let typed = args.args.into_iter().zip(types);
        let columns: Result<Vec<Vec<Value>>> = typed
            .map(|(arg, data_type)| convert::to_values(&arg.into_array(rows)?, data_type))
            .collect();
        let columns = columns?;
        let numbers: types::Result<Vec<Value>> = (0..rows)
            .map(|row| {
                let args: Vec<&Value> = columns.iter().map(|column| &column[row]).collect();
                self.call(&args, rows)
            })
            .collect();
        let numbers = numbers.map_err(|error| DataFusionError::External(Box::new(error)))?;
        let array: ArrayRef = convert::to_array(DataType::BigInt, &numbers)?;
        Ok(ColumnarValue::Array(array))
    }
}
