//! Converts values to the texts that clients see.

use datafusion::arrow::datatypes::DataType as ArrowType;
use datafusion::common::Result;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use types::cell::to_text;
use types::value::{DataType, Value};

use crate::by_row::each_row;
use crate::function_named;
use crate::values::convert;

/// Returns the text that clients see for a BYTEA or for a value whose type is in [`types::opaque`].
/// A cast to TEXT can return another one: the INET `10.0.0.1` becomes `10.0.0.1/32`.
pub fn shown_text(value: Expr) -> Expr {
    let function = ScalarUDF::new_from_impl(ShownText {
        signature: Signature::any(1, Volatility::Immutable),
    });
    function.call(vec![value])
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct ShownText {
    signature: Signature,
}

impl ScalarUDFImpl for ShownText {
    function_named!("$shown_text");

    fn return_type(&self, _types: &[ArrowType]) -> Result<ArrowType> {
        Ok(ArrowType::Utf8)
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let fields = args.arg_fields.iter();
        let types: Vec<DataType> = fields.map(|field| convert::data_type(field)).collect();
        each_row(&args, &types, DataType::Text, |values| {
            let text = |value: &Value| match value {
                Value::Bytes(_) => format!("\\x{}", to_text(value)),
                value => to_text(value),
            };
            Ok(Value::Text(values.iter().map(text).collect()))
        })
    }
}
