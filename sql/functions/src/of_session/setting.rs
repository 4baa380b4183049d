//! `current_setting`, which returns a setting of the session.

use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, StringArray};
use datafusion::arrow::datatypes::DataType as ArrowType;
use datafusion::common::cast::{as_boolean_array, as_string_array};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{
    ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, TypeSignature,
    Volatility,
};
use sql_catalog::session::Session;
use sql_syntax::names;

use crate::function_named;
use crate::postgres::external;
use crate::settings;

/// Returns the function if `name` is its name.
pub fn function(name: &str, session: &Session<'_>) -> Option<ScalarUDF> {
    if name != "current_setting" {
        return None;
    }
    let types = vec![
        TypeSignature::Exact(vec![ArrowType::Utf8]),
        TypeSignature::Exact(vec![ArrowType::Utf8, ArrowType::Boolean]),
    ];
    Some(ScalarUDF::new_from_impl(CurrentSetting {
        changed: Changed(session.settings.map(Arc::clone).unwrap_or_default()),
        schema: session.namespace.map(names::quoted).unwrap_or_default(),
        signature: Signature::one_of(types, Volatility::Stable),
    }))
}

/// The settings that differ from their defaults. All calls in a statement share them, so comparing
/// their addresses is enough.
#[derive(Debug)]
struct Changed(Arc<BTreeMap<String, String>>);

impl PartialEq for Changed {
    fn eq(&self, other: &Changed) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || (self.0.is_empty() && other.0.is_empty())
    }
}

impl Eq for Changed {}

impl Hash for Changed {
    fn hash<H: Hasher>(&self, _state: &mut H) {}
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct CurrentSetting {
    changed: Changed,
    /// The value of `search_path` if the session has not set one.
    schema: String,
    signature: Signature,
}

impl CurrentSetting {
    /// Returns the value of a setting, or `None` for NULL.
    fn value(&self, name: &str, is_lenient: bool) -> Result<Option<String>> {
        let value = match settings::value(name, Some(&self.changed.0)) {
            None if name.eq_ignore_ascii_case("search_path") => Some(self.schema.clone()),
            value => value,
        };
        if value.is_none() && !is_lenient {
            return Err(external(settings::unknown(name)));
        }
        Ok(value)
    }
}

impl ScalarUDFImpl for CurrentSetting {
    function_named!();

    fn name(&self) -> &'static str {
        "current_setting"
    }

    fn return_type(&self, _arg_types: &[ArrowType]) -> Result<ArrowType> {
        Ok(ArrowType::Utf8)
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let arrays = ColumnarValue::values_to_arrays(&args.args)?;
        let names = as_string_array(&arrays[0])?;
        let lenient = arrays.get(1).map(|array| as_boolean_array(array));
        let lenient = lenient.transpose()?;
        let values = names.iter().enumerate().map(|(row, name)| {
            let name = name.filter(|_| lenient.is_none_or(|of| of.is_valid(row)));
            let is_lenient = lenient.is_some_and(|of| of.value(row));
            name.map_or(Ok(None), |name| self.value(name, is_lenient))
        });
        let values: ArrayRef = Arc::new(values.collect::<Result<StringArray>>()?);
        let is_constant = |arg: &ColumnarValue| matches!(arg, ColumnarValue::Scalar(_));
        Ok(match args.args.iter().all(is_constant) {
            true => ColumnarValue::Scalar(ScalarValue::try_from_array(&values, 0)?),
            false => ColumnarValue::Array(values),
        })
    }
}
