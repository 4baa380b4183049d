//! Functions that accept arguments of any type. Most of them also accept any number of arguments.

use std::ops::RangeInclusive;
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, ListBuilder, StringBuilder};
use datafusion::arrow::datatypes::{DataType as ArrowType, Field, FieldRef};
use datafusion::common::{Result, ScalarValue, internal_err, not_impl_err};
use datafusion::logical_expr::{
    ColumnarValue, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    Volatility,
};
use types::value::{DataType, Value};

use super::by_row::{Growth, type_name};
use super::errors::{external, failed};
use crate::function_named;
use crate::identified_by;
use crate::json::json_text;
use crate::lists::mixed_rows;
use crate::refuse;
use crate::values::composites::field_names;
use crate::values::{cast, convert, dimensions, lists};

/// A function that accepts arguments of any type.
pub struct AnyFunction {
    /// Name of the function in SQL.
    pub name: &'static str,
    /// The allowed numbers of arguments.
    pub args: RangeInclusive<usize>,
    /// True if the result is NULL whenever an argument is NULL.
    pub is_strict: bool,
    /// True if all arguments must be text.
    pub is_of_texts: bool,
    /// Type and calculation of the result.
    pub result: Made,
}

/// An array of texts. `None` stands for NULL.
pub type Texts = Option<Vec<Option<String>>>;

/// An array of arrays of texts.
pub type Lists = Vec<Vec<Option<String>>>;

/// The type of a result, and the function that calculates it from the arguments in one row.
/// Arguments that are lists or structs are converted to JSON.
pub enum Made {
    /// A value of this type.
    Value(DataType, fn(&[Value]) -> types::Result<Value>),
    /// An array of texts.
    Texts(fn(&[Value]) -> types::Result<Texts>),
    /// An array of arrays of texts.
    Lists(fn(&[Value]) -> types::Result<Lists>),
}

/// Functions whose result depends on the types of the arguments, or only on which of them are NULL.
pub const FUNCTIONS: &[AnyFunction] = &[
    AnyFunction {
        name: "num_nulls",
        args: 1..=usize::MAX,
        is_strict: false,
        is_of_texts: false,
        result: Made::Value(DataType::Int, |args| {
            Ok(count(args.iter().filter(|arg| arg.is_null())))
        }),
    },
    AnyFunction {
        name: "num_nonnulls",
        args: 1..=usize::MAX,
        is_strict: false,
        is_of_texts: false,
        result: Made::Value(DataType::Int, |args| {
            Ok(count(args.iter().filter(|arg| !arg.is_null())))
        }),
    },
    AnyFunction {
        name: "$percentile_position",
        args: 2..=2,
        is_strict: true,
        is_of_texts: false,
        result: Made::Value(DataType::Int, percentile_position),
    },
    AnyFunction {
        name: "to_hex",
        args: 1..=1,
        is_strict: true,
        is_of_texts: false,
        result: Made::Value(DataType::Text, |args| match args {
            [Value::SmallInt(number)] => Ok(Value::Text(format!("{:x}", i32::from(*number)))),
            [Value::Int(number)] => Ok(Value::Text(format!("{number:x}"))),
            [Value::BigInt(number)] => Ok(Value::Text(format!("{number:x}"))),
            _ => Err(failed("function to_hex takes a whole number")),
        }),
    },
];

/// Returns the position of the result of `percentile_disc` among the sorted values. The arguments
/// are the fraction and the number of values.
fn percentile_position(args: &[Value]) -> types::Result<Value> {
    let [Value::Double(fraction), Value::BigInt(count)] = args else {
        return Err(failed("percentile_disc takes a fraction"));
    };
    if !(0.0..=1.0).contains(fraction) {
        return Err(failed(format!(
            "percentile value {fraction} is not between 0 and 1"
        )));
    }
    let position = (fraction * *count as f64).ceil().max(1.0);
    cast::cast(Value::Double(position), DataType::Int)
}

fn count<'a>(args: impl Iterator<Item = &'a Value>) -> Value {
    Value::Int(i32::try_from(args.count()).unwrap_or(i32::MAX))
}

/// Creates the function for DataFusion.
pub fn udf(function: &'static AnyFunction) -> ScalarUDF {
    ScalarUDF::new_from_impl(OfAny {
        function,
        is_variadic: false,
        signature: Signature::user_defined(Volatility::Immutable),
    })
}

/// Same as [`udf`], for calls with VARIADIC: the last argument is an array, whose elements are the
/// last arguments of the function.
pub fn variadic(function: &'static AnyFunction) -> ScalarUDF {
    ScalarUDF::new_from_impl(OfAny {
        function,
        is_variadic: true,
        signature: Signature::user_defined(Volatility::Immutable),
    })
}

/// Returns true if [`udf`] created the function.
pub fn is_any(function: &ScalarUDF) -> bool {
    function.inner().is::<OfAny>()
}

struct OfAny {
    function: &'static AnyFunction,
    is_variadic: bool,
    signature: Signature,
}

impl OfAny {
    /// Returns true if the result for these arguments is NULL. For a NULL after VARIADIC, this is
    /// true for all functions except `format`, for which it is an empty array.
    fn is_null(&self, row: &[Value]) -> bool {
        let is_missing = self.is_variadic
            && self.function.name != "format"
            && row.last().is_some_and(Value::is_null);
        is_missing || (self.function.is_strict && row.iter().any(Value::is_null))
    }

    /// Replaces the array after VARIADIC with its elements, which are the values in all rows.
    fn arguments(&self, mut row: Vec<Value>) -> Vec<Value> {
        if self.is_variadic
            && let Some(Value::Array(elements)) = row.pop()
        {
            row.extend_from_slice(&dimensions::values(&elements));
        }
        row
    }
}

impl std::fmt::Debug for OfAny {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.function.name)
    }
}

identified_by!(OfAny, |of| (of.function.name, of.is_variadic));

impl ScalarUDFImpl for OfAny {
    function_named!(self.function.name);

    fn coerce_types(&self, given: &[ArrowType]) -> Result<Vec<ArrowType>> {
        let is_of_texts = self.function.is_of_texts;
        let is_text = |of: &ArrowType| of.is_string() || of.is_null();
        if !self.function.args.contains(&given.len()) || (is_of_texts && !given.iter().all(is_text))
        {
            let given: Vec<String> = given.iter().map(type_name).collect();
            return refuse!(
                UndefinedFunction,
                "function {}({}) does not exist",
                self.name(),
                given.join(", ")
            );
        }
        Ok(match is_of_texts {
            true => vec![ArrowType::Utf8; given.len()],
            false => given.to_vec(),
        })
    }

    fn return_type(&self, _given: &[ArrowType]) -> Result<ArrowType> {
        internal_err!("return_field_from_args returns the type")
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        // DataFusion would replace this error if `coerce_types` returned it.
        let is_list = |field: &FieldRef| matches!(field.data_type(), ArrowType::List(_));
        if self.is_variadic && !args.arg_fields.last().is_some_and(is_list) {
            return refuse!(SyntaxError, "VARIADIC argument must be an array");
        }
        Ok(Arc::new(match self.function.result {
            Made::Value(data_type, _) => convert::field(self.name(), data_type, true),
            Made::Texts(_) => Field::new(self.name(), list_of(ArrowType::Utf8), true),
            Made::Lists(_) => Field::new(self.name(), list_of(list_of(ArrowType::Utf8)), true),
        }))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let is_constant = |arg: &ColumnarValue| matches!(arg, ColumnarValue::Scalar(_));
        let is_all_constant = args.args.iter().all(is_constant);
        let rows = if is_all_constant { 1 } else { args.number_rows };
        let mut columns: Vec<Vec<Value>> = Vec::with_capacity(args.args.len());
        for (at, (arg, field)) in args.args.iter().zip(&args.arg_fields).enumerate() {
            let array = arg.to_array(if is_constant(arg) { 1 } else { rows })?;
            let is_spread = self.is_variadic && at + 1 == args.args.len();
            columns.push(match lists::element_of(field) {
                Some(element) if is_spread => lists::to_values(&array, element)?,
                _ if is_spread => return not_impl_err!("VARIADIC with an array of this type"),
                _ if self.function.is_of_texts => convert::to_values(&array, DataType::Text)?,
                _ => values(&array, field)?,
            });
        }
        let row = |at: usize| -> Vec<Value> {
            let cell = |column: &Vec<Value>| column.get(at).or(column.first()).cloned();
            columns
                .iter()
                .map(|column| cell(column).unwrap_or(Value::Null))
                .collect()
        };
        let mut growth = Growth::beyond(columns.iter().flatten());
        let array: ArrayRef = match self.function.result {
            Made::Value(data_type, call) => {
                let mut results = Vec::with_capacity(rows);
                for row in (0..rows).map(row) {
                    let value = match self.is_null(&row) {
                        true => Value::Null,
                        false => call(&self.arguments(row)).map_err(external)?,
                    };
                    growth.add(&value)?;
                    results.push(value);
                }
                convert::to_array(data_type, &results)?
            }
            Made::Texts(call) => {
                let mut lists = ListBuilder::new(StringBuilder::new());
                for row in (0..rows).map(row) {
                    let list = match self.is_null(&row) {
                        true => None,
                        false => call(&row).map_err(external)?,
                    };
                    for text in list.iter().flatten() {
                        lists.values().append_option(text.as_deref());
                        growth.add_text(text.as_deref())?;
                    }
                    lists.append(list.is_some());
                }
                Arc::new(lists.finish())
            }
            Made::Lists(call) => {
                let mut all = ListBuilder::new(ListBuilder::new(StringBuilder::new()));
                for row in (0..rows).map(row) {
                    let lists = match self.is_null(&row) {
                        true => Vec::new(),
                        false => call(&row).map_err(external)?,
                    };
                    for list in lists {
                        let texts = all.values();
                        for text in list {
                            texts.values().append_option(text.as_deref());
                            growth.add_text(text.as_deref())?;
                        }
                        texts.append(true);
                    }
                    all.append(true);
                }
                Arc::new(all.finish())
            }
        };
        Ok(match is_all_constant {
            true => ColumnarValue::Scalar(ScalarValue::try_from_array(&array, 0)?),
            false => ColumnarValue::Array(array),
        })
    }
}

fn list_of(item: ArrowType) -> ArrowType {
    ArrowType::List(Arc::new(Field::new_list_field(item, true)))
}

/// Returns the values of a column. Lists and structs are converted to JSON.
fn values(array: &ArrayRef, field: &Field) -> Result<Vec<Value>> {
    if !array.data_type().is_nested() {
        return convert::to_values(array, convert::data_type(field));
    }
    // Only the Arrow field of the list says that its elements are JSON. The field of the elements
    // does not.
    if let Some(element) = lists::element_of(field)
        && element.innermost() == DataType::Json
    {
        return lists::to_values(array, element);
    }
    let text = |row| match array.is_null(row) {
        true => Ok(Value::Null),
        false => {
            let mut json = String::new();
            push_nested(array, field, row, &mut json)?;
            Ok(Value::Json(json))
        }
    };
    (0..array.len()).map(text).collect()
}

/// Appends one element of an array to `out` as JSON. The recursion is as deep as the type of the
/// array, which the parser limits.
fn push_nested(array: &ArrayRef, field: &Field, row: usize, out: &mut String) -> Result<()> {
    match (field.data_type(), array.data_type()) {
        _ if mixed_rows::is_renamed(field) => {
            return refuse!(
                Unsupported,
                "not supported: converting rows to JSON whose fields have different names; give \
                 these fields the same names"
            );
        }
        _ if array.is_null(row) => out.push_str("null"),
        _ if lists::element_of(field).is_some_and(|of| of.innermost() == DataType::Json) => {
            let values = convert::to_values(&array.slice(row, 1), lists::data_type(field))?;
            json_text::push(out, values.first().unwrap_or(&Value::Null)).map_err(external)?;
        }
        (ArrowType::List(item), ArrowType::List(_)) => {
            let items = array.as_list::<i32>().value(row);
            out.push('[');
            for at in 0..items.len() {
                out.push_str(if at > 0 { "," } else { "" });
                push_nested(&items, item, at, out)?;
            }
            out.push(']');
        }
        (ArrowType::Struct(fields), ArrowType::Struct(_)) => {
            out.push('{');
            let columns = fields.iter().zip(array.as_struct().columns());
            for (at, (name, (field, column))) in field_names(fields).zip(columns).enumerate() {
                out.push_str(if at > 0 { "," } else { "" });
                json_text::push_name(out, &name);
                push_nested(column, field, row, out)?;
            }
            out.push('}');
        }
        _ if mixed_rows::is_partly_json(field) => {
            return refuse!(
                Unsupported,
                "not supported: converting rows to JSON in which a field is JSON in one row and a \
                 text in another; cast these fields to one type"
            );
        }
        (_, nested) if nested.is_nested() => {
            return refuse!(
                SyntaxError,
                "values of type {nested} cannot be converted to JSON"
            );
        }
        _ => {
            let values = convert::shown_values(&array.slice(row, 1), field)?;
            let value = values.first().unwrap_or(&Value::Null);
            json_text::push(out, value).map_err(external)?;
        }
    }
    Ok(())
}
