//! A placeholder function in PARTITION BY that carries the parts of a window frame for which
//! DataFusion has no field. `replace` removes it before the query runs.

use datafusion::arrow::datatypes::DataType as ArrowType;
use datafusion::common::Result;
use datafusion::logical_expr::{
    ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use sql_functions::refuse;

/// Name of the function. Its arguments are: true for RANGE with an offset, the words after EXCLUDE,
/// and the offsets of the start and the end. For such a RANGE, the sorted value is added later.
pub const MARKER: &str = "$frame";

/// Returns the function if this is its name.
pub fn function(name: &str) -> Option<ScalarUDF> {
    let marker = || Marker(Signature::variadic_any(Volatility::Immutable));
    (name == MARKER).then(|| ScalarUDF::new_from_impl(marker()))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Marker(Signature);

impl ScalarUDFImpl for Marker {
    fn name(&self) -> &str {
        MARKER
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, _types: &[ArrowType]) -> Result<ArrowType> {
        Ok(ArrowType::Boolean)
    }

    fn invoke_with_args(&self, _args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        refuse!(
            Unsupported,
            "not supported: this window frame in this position"
        )
    }
}
