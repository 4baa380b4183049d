//! Functions that are implemented in Rust for the arguments in one row, and not for whole columns.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType as ArrowType, Field, FieldRef};
use datafusion::common::{Result, ScalarValue, internal_err};
use datafusion::logical_expr::type_coercion::functions::fields_with_udf;
use datafusion::logical_expr::{
    ColumnarValue, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    Volatility,
};
use sql_catalog::work;
use types::value::{DECIMAL_PRECISION_MAX, DataType, Value};

use super::errors::external;
use crate::bounded;
use crate::function_named;
use crate::identified_by;
use crate::refuse;
use crate::values::composites::RowType;
use crate::values::datetime::time_tz::TIMETZ;
use crate::values::interval::is_interval;
use crate::values::{cast, convert, enums, numerics};

/// An overload of a function. Its result is NULL if an argument is NULL.
pub struct Function {
    /// Name of the function in SQL.
    pub name: &'static str,
    /// Types of the arguments.
    pub args: &'static [Arg],
    /// Type of the result.
    pub result: Returns,
    /// Calculates the result. The arguments have the types in `args`, and none of them is NULL.
    pub call: fn(&[Value]) -> types::Result<Value>,
}

/// Creates an overload; see the fields of [`Function`].
pub const fn function(
    name: &'static str,
    args: &'static [Arg],
    result: Returns,
    call: fn(&[Value]) -> types::Result<Value>,
) -> Function {
    Function {
        name,
        args,
        result,
        call,
    }
}

/// The type of an argument.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Arg {
    Text,
    /// BIGINT. Narrower integers are converted.
    Whole,
    /// REAL. Other numbers are not converted to it.
    Real,
    Double,
    /// DECIMAL of any precision and scale.
    Decimal,
    Numeric,
    /// NUMERIC, DECIMAL or an integer. The function receives the value without a conversion.
    Exact,
    /// NUMERIC or DECIMAL. The function receives the value without a conversion.
    Fractional,
    /// TIMESTAMP or DATETIME. Dates and literals are converted to DATETIME, as in PostgreSQL.
    Instant,
    Date,
    Time,
    /// TIME WITH TIME ZONE. Enum types have the same Arrow type, so the function checks its values.
    TimeTz,
    Interval,
    Bytes,
    Json,
    Boolean,
    /// An array of texts, or a literal such as `'{a,b}'`.
    Texts,
}

/// The type of a result.
#[derive(Clone, Copy)]
pub enum Returns {
    /// Always the same type.
    Always(DataType),
    /// Always the same type. The result may be NULL even if no argument is.
    OrNull(DataType),
    /// A type that depends on the types of the arguments and on the values of those that are
    /// constants.
    By(fn(&[ArrowType], &[Option<&ScalarValue>]) -> DataType),
}

impl Arg {
    /// Returns true if an argument of type `given` needs no conversion.
    fn is_exact(self, given: &ArrowType) -> bool {
        match self {
            Arg::Text | Arg::Json => given.is_string(),
            Arg::Whole => given.is_integer(),
            Arg::Real => *given == ArrowType::Float32,
            Arg::Double => given.is_floating(),
            Arg::Decimal => given.is_decimal(),
            Arg::Numeric | Arg::Exact => numerics::is_numeric(given),
            Arg::Fractional => given.is_decimal() || numerics::is_numeric(given),
            Arg::Instant => matches!(given, ArrowType::Timestamp(..)),
            Arg::Date => matches!(given, ArrowType::Date32 | ArrowType::Date64),
            Arg::Time => matches!(given, ArrowType::Time32(_) | ArrowType::Time64(_)),
            Arg::TimeTz => enums::is_enum(given),
            Arg::Interval => is_interval(given),
            Arg::Bytes => {
                given.is_binary() && !enums::is_enum(given) && !numerics::is_numeric(given)
            }
            Arg::Boolean => *given == ArrowType::Boolean,
            Arg::Texts => match given {
                ArrowType::List(item) => item.data_type().is_string() || item.data_type().is_null(),
                _ => false,
            },
        }
    }

    /// Returns true if an argument of type `given` is accepted, with or without an implicit
    /// conversion.
    fn accepts(self, given: &ArrowType) -> bool {
        self.is_exact(given)
            // A NULL without a type does not choose the overload for NUMERIC or REAL.
            || (given.is_null() && !matches!(self, Arg::Numeric | Arg::Fractional | Arg::Real))
            || match self {
                Arg::Double => given.is_integer() || given.is_decimal(),
                Arg::Decimal => given.is_integer(),
                Arg::Exact => given.is_integer() || given.is_decimal(),
                Arg::Instant => given.is_string() || matches!(given, ArrowType::Date32),
                Arg::Texts => given.is_string(),
                _ => false,
            }
    }

    /// Returns the SQL type in which the function receives an argument.
    fn data_type(self, field: &Field) -> DataType {
        match self {
            // A UUID or JSON argument is also passed as text.
            Arg::Text => DataType::Text,
            Arg::Json => DataType::Json,
            _ => convert::data_type(field),
        }
    }

    /// Returns the Arrow type to which an argument of type `given` is converted.
    fn arrow(self, given: &ArrowType) -> ArrowType {
        convert::arrow_type(match self {
            Arg::Text | Arg::Json => DataType::Text,
            Arg::Whole => DataType::BigInt,
            Arg::Real => DataType::Float,
            Arg::Double => DataType::Double,
            Arg::Decimal => match given {
                ArrowType::Decimal128(..) => return given.clone(),
                _ => DataType::Decimal {
                    precision: DECIMAL_PRECISION_MAX,
                    scale: 0,
                },
            },
            Arg::Numeric => DataType::Numeric(None),
            Arg::Exact | Arg::Fractional => return given.clone(),
            Arg::Instant => match given {
                plain @ ArrowType::Timestamp(..) if !convert::is_instant(plain) => {
                    DataType::Timestamp
                }
                _ => DataType::DateTime,
            },
            Arg::Date => DataType::Date,
            Arg::Time => DataType::Time,
            Arg::TimeTz => TIMETZ,
            Arg::Interval => DataType::Interval,
            Arg::Bytes => DataType::Bytes,
            Arg::Boolean => DataType::Boolean,
            Arg::Texts => match given {
                ArrowType::List(_) => return given.clone(),
                _ => DataType::Text,
            },
        })
    }
}

impl Function {
    /// Returns true if arguments of these types are accepted, with or without implicit conversions.
    pub fn accepts(&self, given: &[ArrowType]) -> bool {
        let mut pairs = self.args.iter().zip(given);
        self.args.len() == given.len() && pairs.all(|(arg, given)| arg.accepts(given))
    }

    /// Returns true if arguments of these types need no conversion.
    fn is_exact(&self, given: &[ArrowType]) -> bool {
        let mut pairs = self.args.iter().zip(given);
        self.args.len() == given.len() && pairs.all(|(arg, given)| arg.is_exact(given))
    }
}

/// A function for DataFusion that consists of all overloads with one name.
pub struct ByRow {
    name: &'static str,
    overloads: Vec<&'static Function>,
    /// DataFusion's function, for arguments that no overload accepts.
    fallback: Option<Arc<ScalarUDF>>,
    signature: Signature,
}

/// The function that a call uses: one of our overloads, or DataFusion's function.
enum Target<'a> {
    Ours(&'static Function),
    Fallback(&'a Arc<ScalarUDF>),
}

impl ByRow {
    /// Creates the function. If several overloads accept the same arguments, the first one is used.
    pub fn new(
        name: &'static str,
        overloads: Vec<&'static Function>,
        fallback: Option<Arc<ScalarUDF>>,
    ) -> ByRow {
        ByRow {
            name,
            overloads,
            fallback,
            signature: Signature::user_defined(Volatility::Immutable),
        }
    }

    /// Returns the argument types of the overload that accepts arguments of these types. Returns an
    /// empty list if there is none.
    pub fn args_for(&self, given: &[ArrowType]) -> &'static [Arg] {
        match self.choose(given) {
            Ok(Target::Ours(function)) => function.args,
            _ => &[],
        }
    }

    /// Returns the function for arguments of these types. Prefers overloads that need no
    /// conversion.
    fn choose(&self, given: &[ArrowType]) -> Result<Target<'_>> {
        let mut exact = self.overloads.iter().copied().filter(|f| f.is_exact(given));
        let mut loose = self.overloads.iter().copied().filter(|f| f.accepts(given));
        match (exact.next().or_else(|| loose.next()), &self.fallback) {
            (Some(function), _) => Ok(Target::Ours(function)),
            (None, Some(fallback)) => Ok(Target::Fallback(fallback)),
            (None, None) => {
                let given: Vec<String> = given.iter().map(type_name).collect();
                refuse!(
                    UndefinedFunction,
                    "function {}({}) does not exist",
                    self.name,
                    given.join(", ")
                )
            }
        }
    }
}

impl std::fmt::Debug for ByRow {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name)
    }
}

identified_by!(ByRow, |of| &of.name);

impl ScalarUDFImpl for ByRow {
    function_named!(self.name);

    fn coerce_types(&self, given: &[ArrowType]) -> Result<Vec<ArrowType>> {
        match self.choose(given)? {
            Target::Ours(function) => {
                let args = function.args.iter().zip(given);
                Ok(args.map(|(arg, given)| arg.arrow(given)).collect())
            }
            Target::Fallback(function) => {
                let fields: Vec<FieldRef> = given
                    .iter()
                    .map(|given| Arc::new(Field::new("", given.clone(), true)))
                    .collect();
                Ok(types_of(&fields_with_udf(&fields, &**function)?))
            }
        }
    }

    fn return_type(&self, _given: &[ArrowType]) -> Result<ArrowType> {
        internal_err!("the type of a result depends on the fields of the arguments")
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        let types = types_of(args.arg_fields);
        let function = match self.choose(&types)? {
            Target::Ours(function) => function,
            Target::Fallback(function) => return function.return_field_from_args(args),
        };
        let data_type = match function.result {
            Returns::Always(data_type) | Returns::OrNull(data_type) => data_type,
            Returns::By(of) => of(&types, args.scalar_arguments),
        };
        let nullable = matches!(function.result, Returns::OrNull(_))
            || args.arg_fields.iter().any(|field| field.is_nullable());
        Ok(Arc::new(convert::field(self.name, data_type, nullable)))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let function = match self.choose(&types_of(&args.arg_fields))? {
            Target::Ours(function) => function,
            Target::Fallback(function) => return function.invoke_with_args(args),
        };
        let types: Vec<DataType> = function
            .args
            .iter()
            .zip(&args.arg_fields)
            .map(|(arg, field)| arg.data_type(field))
            .collect();
        let result = convert::data_type(&args.return_field);
        each_row(&args, &types, result, |values| {
            match ((function.call)(values)?, result) {
                // If the type of the result is DATETIME, functions may return it as
                // `Value::Timestamp`. It is in UTC already, so do not cast it, which would convert
                // it from the session's time zone.
                (Value::Timestamp(at) | Value::DateTime(at), DataType::DateTime) => {
                    Ok(Value::DateTime(at))
                }
                (value, result) => cast::cast(value, result),
            }
        })
    }
}

fn types_of(fields: &[FieldRef]) -> Vec<ArrowType> {
    fields
        .iter()
        .map(|field| field.data_type().clone())
        .collect()
}

/// Returns the result of `of` for the arguments of each row, which are converted to `types`. The
/// result is NULL if an argument is NULL, and a constant if all arguments are constants.
///
/// # Errors
/// Returns the errors of `of`, and `SQL_EXECUTION_ERROR` if the results are more than
/// [`FUNCTION_RESULT_MAX_BYTES`] larger than the arguments.
///
/// [`FUNCTION_RESULT_MAX_BYTES`]: types::limits::FUNCTION_RESULT_MAX_BYTES
pub fn each_row(
    args: &ScalarFunctionArgs,
    types: &[DataType],
    result: DataType,
    of: impl Fn(&[Value]) -> types::Result<Value>,
) -> Result<ColumnarValue> {
    // Check for cancellation, because the optimizer may calculate many constants one after the
    // other.
    work::step(0).map_err(external)?;
    let is_constant = |arg: &ColumnarValue| matches!(arg, ColumnarValue::Scalar(_));
    let rows = match args.args.iter().all(is_constant) {
        true => 1,
        false => args.number_rows,
    };
    let mut columns: Vec<(bool, Vec<Value>)> = Vec::with_capacity(args.args.len());
    for (arg, data_type) in args.args.iter().zip(types) {
        let array = arg.to_array(if is_constant(arg) { 1 } else { rows })?;
        let values = convert::to_values(&array, *data_type)?;
        columns.push((is_constant(arg), values));
    }
    let mut results = Vec::with_capacity(rows);
    let mut values = Vec::with_capacity(columns.len());
    let mut growth = Growth::beyond(columns.iter().flat_map(|(_, values)| values));
    for row in 0..rows {
        values.clear();
        values.extend(columns.iter().map(|(is_constant, column)| {
            let row = if *is_constant { 0 } else { row };
            column.get(row).cloned().unwrap_or(Value::Null)
        }));
        let value = match values.iter().any(Value::is_null) {
            true => Value::Null,
            false => of(&values).map_err(external)?,
        };
        growth.add(&value)?;
        results.push(value);
    }
    let array = convert::to_array(result, &results)?;
    Ok(match args.args.iter().all(is_constant) {
        true => ColumnarValue::Scalar(ScalarValue::try_from_array(&array, 0)?),
        false => ColumnarValue::Array(array),
    })
}

/// Limits how much larger the results of a function are than its arguments.
pub struct Growth {
    /// Size of the arguments, in bytes.
    given: u64,
    /// Size of the results so far, in bytes.
    made: u64,
}

impl Growth {
    /// Starts to account for the results of a call with these arguments.
    pub fn beyond<'a>(args: impl Iterator<Item = &'a Value>) -> Growth {
        Growth {
            given: args.map(|arg| arg.text_bytes() as u64).sum(),
            made: 0,
        }
    }

    /// Adds the size of a result.
    ///
    /// # Errors
    /// `SQL_EXECUTION_ERROR` if the results are too large.
    pub fn add(&mut self, result: &Value) -> Result<()> {
        self.add_bytes(result.text_bytes() as u64)
    }

    /// Same as [`Growth::add`], for a text in a list.
    pub fn add_text(&mut self, text: Option<&str>) -> Result<()> {
        // Each element of a list takes memory, even if it is empty.
        self.add_bytes(text.map_or(0, str::len) as u64 + size_of::<u64>() as u64)
    }

    fn add_bytes(&mut self, bytes: u64) -> Result<()> {
        self.made += bytes;
        bounded::check_size(self.made.saturating_sub(self.given))?;
        Ok(())
    }
}

/// Returns PostgreSQL's name of an Arrow type, for errors.
pub fn type_name(arrow: &ArrowType) -> String {
    match arrow {
        ArrowType::Int16 | ArrowType::Int8 => "smallint",
        ArrowType::Int32 => "integer",
        ArrowType::Int64 | ArrowType::UInt64 => "bigint",
        ArrowType::Float32 => "real",
        ArrowType::Float64 => "double precision",
        ArrowType::Boolean => "boolean",
        ArrowType::Date32 | ArrowType::Date64 => "date",
        instant if convert::is_instant(instant) => "timestamp with time zone",
        ArrowType::Timestamp(..) => "timestamp without time zone",
        ArrowType::Time32(_) | ArrowType::Time64(_) => "time without time zone",
        ArrowType::Interval(_) | ArrowType::Duration(_) => "interval",
        ArrowType::Null => "unknown",
        ArrowType::Struct(fields) => match RowType::of(fields) {
            Some(of) => return of.name,
            None => "record",
        },
        label if enums::is_enum(label) => "enum",
        number if numerics::is_numeric(number) => "numeric",
        text if text.is_string() => "text",
        bytes if bytes.is_binary() => "bytea",
        number if number.is_decimal() => "numeric",
        // As in PostgreSQL, the name does not depend on the number of dimensions.
        ArrowType::List(item) => match item.data_type() {
            row @ ArrowType::List(_) => return type_name(row),
            element => return format!("{}[]", type_name(element)),
        },
        whole if whole.is_integer() => "bigint",
        _ => "unknown",
    }
    .to_owned()
}
