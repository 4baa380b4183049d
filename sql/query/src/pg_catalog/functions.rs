//! Functions that read the catalog, such as `format_type` and `pg_get_constraintdef`, and the casts
//! to REGCLASS and similar types.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, ListBuilder, StringBuilder};
use datafusion::arrow::datatypes::{DataType as ArrowType, Field, FieldRef};
use datafusion::common::{Result, ScalarValue, internal_err};
use datafusion::logical_expr::{
    ColumnarValue, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    Volatility,
};
use sql_functions::function_named;
use sql_functions::identified_by;
use sql_functions::postgres::type_name;
use sql_functions::refuse;
use sql_functions::values::convert;
use types::value::{DataType, Value};

use super::calls::{self, TYPE_OF};
use super::objects::PgCatalog;
use super::signatures::{Call, CatalogFunction, Returns};

/// Returns the function of this name for the session that `catalog` belongs to.
pub fn function(name: &str, catalog: &Arc<PgCatalog>) -> Option<ScalarUDF> {
    let function = calls::FUNCTIONS.iter().find(|f| f.name == name)?;
    Some(ScalarUDF::new_from_impl(OfCatalog {
        function,
        catalog: Arc::clone(catalog),
        signature: Signature::user_defined(Volatility::Stable),
    }))
}

/// Returns the function that converts the results of `function` to the names that PostgreSQL shows.
/// The results are object ids of the type `tag`, such as `regclass`. Returns None if `function` is
/// not one of the functions in [`calls`].
pub fn name_function(tag: &str, function: &ScalarUDF) -> Option<ScalarUDF> {
    let function = function.inner().downcast_ref::<OfCatalog>()?;
    self::function(name_of(tag)?, &function.catalog)
}

/// If `function` is [`TYPE_OF`], returns the function that converts an object id to a REGTYPE.
pub fn regtype_function(function: &ScalarUDF) -> Option<ScalarUDF> {
    let function = function.inner().downcast_ref::<OfCatalog>()?;
    match function.function.name == TYPE_OF {
        true => self::function("$regtype", &function.catalog),
        false => None,
    }
}

/// Returns the name of the function that converts an object id to a name. `tag` is the type of the
/// object id, such as `regclass`.
pub fn name_of(tag: &str) -> Option<&'static str> {
    Some(match tag {
        "regclass" => "$name_of_regclass",
        "regnamespace" => "$name_of_regnamespace",
        "regproc" => "$name_of_regproc",
        "regrole" => "$name_of_regrole",
        "regtype" => "$name_of_regtype",
        _ => return None,
    })
}

struct OfCatalog {
    function: &'static CatalogFunction,
    catalog: Arc<PgCatalog>,
    signature: Signature,
}

impl std::fmt::Debug for OfCatalog {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.function.name)
    }
}

identified_by!(OfCatalog, |of| (of.function.name, Arc::as_ptr(&of.catalog)));

impl ScalarUDFImpl for OfCatalog {
    function_named!(self.function.name);

    fn coerce_types(&self, given: &[ArrowType]) -> Result<Vec<ArrowType>> {
        if self.function.args.contains(&given.len()) {
            return Ok(given.to_vec());
        }
        let given: Vec<String> = given.iter().map(type_name).collect();
        refuse!(
            UndefinedFunction,
            "function {}({}) does not exist",
            self.name(),
            given.join(", ")
        )
    }

    fn return_type(&self, _given: &[ArrowType]) -> Result<ArrowType> {
        internal_err!("return_field_from_args tells the type")
    }

    fn return_field_from_args(&self, _args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        Ok(Arc::new(self.function.returns.field(self.name())))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let is_constant = |arg: &ColumnarValue| matches!(arg, ColumnarValue::Scalar(_));
        let is_all_constant = args.args.iter().all(is_constant);
        let rows = if is_all_constant { 1 } else { args.number_rows };
        let mut columns: Vec<Vec<Value>> = Vec::with_capacity(args.args.len());
        for (arg, field) in args.args.iter().zip(&args.arg_fields) {
            let array = arg.to_array(rows)?;
            columns.push(convert::to_values(&array, convert::data_type(field))?);
        }
        let array = self.results((0..rows).map(|row| {
            let cells = columns.iter().map(|column| column[row].clone());
            cells.collect()
        }))?;
        Ok(match is_all_constant {
            true => ColumnarValue::Scalar(ScalarValue::try_from_array(&array, 0)?),
            false => ColumnarValue::Array(array),
        })
    }
}

impl OfCatalog {
    /// Calls the function for each row of arguments.
    fn results(&self, rows: impl Iterator<Item = Vec<Value>>) -> Result<ArrayRef> {
        let is_null = |args: &[Value]| args.first().is_some_and(Value::is_null);
        match (&self.function.call, self.function.returns) {
            (Call::Value(call), returns) => {
                let data_type = match returns {
                    Returns::Plain(data_type) => data_type,
                    _ => DataType::BigInt,
                };
                let results: Result<Vec<Value>> = rows
                    .map(|args| match is_null(&args) {
                        true => Ok(Value::Null),
                        false => call(&self.catalog, &args),
                    })
                    .collect();
                convert::to_array(data_type, &results?)
            }
            (Call::Names(call), _) => {
                let mut lists = ListBuilder::new(StringBuilder::new());
                for args in rows {
                    for name in call(&self.catalog, &args)? {
                        lists.values().append_value(name);
                    }
                    lists.append(true);
                }
                Ok(Arc::new(lists.finish()))
            }
        }
    }
}

/// Returns the type of an object id that results show as a name, such as `regclass`. Returns None
/// for other values.
pub fn shown_tag(field: &Field) -> Option<&str> {
    // In `oid::regclass::text`, the cast keeps the metadata of the object id.
    if field.data_type().is_string() {
        return None;
    }
    let tag = field.metadata().get(convert::TYPE_KEY)?;
    name_of(tag).map(|_| tag.as_str())
}
