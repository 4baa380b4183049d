//! Reports calls of functions that do not exist, with the types of their arguments. DataFusion
//! would suggest a function with a similar name, which may do something else.

use datafusion::arrow::datatypes::DataType as ArrowType;
use datafusion::common::{DFSchema, Result, ScalarValue, internal_err, not_impl_err};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use sql_functions::expr_types::ExprTypes;
use sql_functions::function_named;
use sql_functions::refuse;
use sql_functions::values::composites::has_row_type;
use sql_syntax::unsupported;

use super::comparable;
use crate::corrections::syntax::set_functions;

/// Returns a placeholder for a function that does not exist. [`check`] reports it.
pub fn function(name: &str) -> ScalarUDF {
    ScalarUDF::new_from_impl(Missing {
        name: name.to_owned(),
        signature: Signature::variadic_any(Volatility::Immutable),
    })
}

/// Checks that a function exists.
///
/// # Errors
/// PostgreSQL's: `function foo(integer) does not exist`. If PostgreSQL has the function, the error
/// names the feature to which it belongs.
pub fn check(function: &ScalarUDF, args: &[Expr], schema: &DFSchema) -> Result<()> {
    let name = function.name();
    if !function.inner().is::<Missing>() {
        return Ok(());
    }
    if set_functions::returns_rows(name) {
        return not_impl_err!("{name} in this position; use it in FROM");
    }
    if let Some(of) = name.strip_prefix("$reg") {
        // Casts to these types need the catalog, which only queries can read.
        return not_impl_err!("casts to reg{of} outside of queries; compare the names as texts");
    }
    if let Some(message) = unsupported::of_name(name) {
        return refuse!(Unsupported, "{message}");
    }
    missing(name, args, schema)
}

/// Checks that an aggregate exists for arguments of these types. DataFusion's `string_agg` would
/// convert other values than texts in its own way.
///
/// # Errors
/// Those of [`check`].
pub fn check_aggregate(name: &str, args: &[Expr], schema: &DFSchema) -> Result<()> {
    let is_text = |arg: &Expr| match arg.get_type(schema) {
        Ok(of) => of.is_string() || of.is_null(),
        Err(_) => true,
    };
    let is_row = |arg: &Expr| arg.get_type(schema).is_ok_and(|of| has_row_type(&of));
    if matches!(name, "min" | "max") && args.iter().any(is_row) {
        return missing(name, args, schema);
    }
    match name == "string_agg" && !args.first().is_none_or(is_text) {
        true => missing(name, args, schema),
        false => Ok(()),
    }
}

fn missing(name: &str, args: &[Expr], schema: &DFSchema) -> Result<()> {
    let types: Vec<String> = args.iter().map(|arg| type_of(arg, schema)).collect();
    refuse!(
        UndefinedFunction,
        "function {name}({}) does not exist",
        types.join(", ")
    )
}

/// Returns PostgreSQL's name of an argument's type.
fn type_of(arg: &Expr, schema: &DFSchema) -> String {
    match arg {
        Expr::Literal(ScalarValue::Int64(Some(value)), _) if i32::try_from(*value).is_ok() => {
            "integer".to_owned()
        }
        Expr::Literal(ScalarValue::Float64(Some(_)), _) => "numeric".to_owned(),
        literal if comparable::is_text_literal(literal) => "unknown".to_owned(),
        arg => match arg.field(schema) {
            Ok(field) if !field.data_type().is_null() => comparable::name_of(&field),
            _ => "unknown".to_owned(),
        },
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Missing {
    name: String,
    signature: Signature,
}

impl ScalarUDFImpl for Missing {
    function_named!(self.name);

    fn return_type(&self, _types: &[ArrowType]) -> Result<ArrowType> {
        refuse!(UndefinedFunction, "function {} does not exist", self.name)
    }

    fn invoke_with_args(&self, _args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        internal_err!("function {} does not exist", self.name)
    }
}
