//! The function `FILE`, which returns a file that the request contains.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType as ArrowType, FieldRef};
use datafusion::common::{DataFusionError, Result};
use datafusion::logical_expr::{
    ColumnarValue, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    Volatility,
};
use sql_catalog::session::Session;
use sql_catalog::uploads::Uploads;
use types::value::{DataType, Value};
use types::{Error, ErrorCode};

use crate::function_named;
use crate::identified_by;
use crate::values::convert;

const NAME: &str = "file";

/// Returns the function `FILE` if this is its name, and `None` for other names.
pub fn function(name: &str, session: &Session<'_>) -> Option<ScalarUDF> {
    (name == NAME).then(|| {
        ScalarUDF::new_from_impl(FileFunction {
            uploads: session.uploads.map(Arc::clone),
            signature: Signature::exact(vec![ArrowType::Utf8], Volatility::Volatile),
        })
    })
}

struct FileFunction {
    /// `None` if the request contains no files.
    uploads: Option<Arc<Uploads>>,
    signature: Signature,
}

impl FileFunction {
    fn cell(&self, name: &Value) -> types::Result<Value> {
        let Value::Text(name) = name else {
            return Ok(Value::Null);
        };
        let uploads = self.uploads.as_deref();
        let cell = uploads.and_then(|uploads| uploads.cell(name));
        cell.map(Value::File).ok_or_else(|| {
            let message = format!(
                "FILE('{name}') needs a request in the format multipart/form-data with the part \
                 file:{name}"
            );
            Error::new(ErrorCode::InvalidInput, message)
        })
    }
}

impl std::fmt::Debug for FileFunction {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name())
    }
}

// All instances in a statement are equal, because they return files of the same request.
identified_by!(FileFunction, |of| of.name());

impl ScalarUDFImpl for FileFunction {
    function_named!(NAME);

    fn return_type(&self, _arg_types: &[ArrowType]) -> Result<ArrowType> {
        Ok(convert::arrow_type(DataType::File))
    }

    fn return_field_from_args(&self, _args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        Ok(Arc::new(convert::field(self.name(), DataType::File, true)))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let rows = args.number_rows;
        let Some(names) = args.args.into_iter().next() else {
            return Err(DataFusionError::Internal("FILE has no argument".to_owned()));
        };
        let names = convert::to_values(&names.into_array(rows)?, DataType::Text)?;
        let cells: types::Result<Vec<Value>> = names.iter().map(|name| self.cell(name)).collect();
        let cells = cells.map_err(|error| DataFusionError::External(Box::new(error)))?;
        let cells = convert::to_array(DataType::File, &cells)?;
        Ok(ColumnarValue::Array(cells))
    }
}
