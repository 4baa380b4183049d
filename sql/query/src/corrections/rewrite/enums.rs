//! Gives string literals the enum type of the value next to them, and plans the functions that list
//! the values of a type.
//!
//! The metadata of a field contains its enum type.

use datafusion::arrow::datatypes::{DataType as ArrowType, FieldRef};
use datafusion::common::{DFSchema, Result, ScalarValue, internal_err};
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility, lit,
};
use sql_functions::expr_types::ExprTypes;
use sql_functions::function_named;
use sql_functions::postgres::external;
use sql_functions::refuse;
use sql_functions::values::{convert, enums, lists};
use sql_syntax::names::OF_ONE_TYPE;
use types::enum_type::EnumType;

use super::kept_types::as_field;
use super::operands::{self, Operand};

/// Returns the field of an expression that has an enum type.
fn enum_field(expr: &Expr, schema: &DFSchema) -> Option<FieldRef> {
    let field = expr.field(schema).ok()?;
    field.metadata().get(enums::KEY).is_some().then_some(field)
}

/// Converts string literals among the arguments of a function to the type of another argument, if
/// this is an enum type or a type of [`types::opaque`].
///
/// # Errors
/// `TYPE_MISMATCH` if a literal is no value of the type.
pub fn with_labels(name: &str, mut args: Vec<Expr>, schema: &DFSchema) -> Result<Vec<Expr>> {
    if !OF_ONE_TYPE.contains(&name) {
        return Ok(args);
    }
    super::time_tz::convert_times(&mut args, schema);
    let is_opaque = |arg: &Expr| {
        let field = arg.field(schema);
        field.is_ok_and(|field| convert::opaque_type(&field).is_some())
    };
    let mut all = args.iter();
    let found = all.find(|arg| enum_field(arg, schema).is_some() || is_opaque(arg));
    let Some(of) = found.map(|arg| Operand::of(arg, schema)) else {
        return Ok(args);
    };
    let args = args.into_iter().map(|arg| match arg {
        // DataFusion finds no common type for an untyped NULL and such a value.
        Expr::Literal(ScalarValue::Null, _) => Ok(lit(ScalarValue::LargeBinary(None))),
        arg => operands::match_type(arg, &of),
    });
    args.collect()
}

// ---- Values of a type -------------------------------------------------------------------------

/// Functions whose result depends on the enum type of their argument, and not on its value.
const OF_TYPES: [&str; 3] = ["enum_first", "enum_last", "enum_range"];

/// Returns the function of this name, if it lists values of an enum type. [`plan_call`] replaces
/// its calls.
pub fn function(name: &str) -> Option<ScalarUDF> {
    let name = OF_TYPES.into_iter().find(|known| *known == name)?;
    Some(ScalarUDF::new_from_impl(OfType {
        name,
        signature: Signature::variadic_any(Volatility::Immutable),
    }))
}

/// Returns the result of `enum_range` or a similar function, or `None` for other functions.
///
/// # Errors
/// If the first argument has no enum type, or if the bounds of the range are not constant.
pub fn plan_call(call: &ScalarFunction, schema: &DFSchema) -> Result<Option<Expr>> {
    let name = call.func.name();
    if !call.func.inner().is::<OfType>() {
        return Ok(None);
    }
    let mut types = call.args.iter().filter_map(|arg| enum_field(arg, schema));
    let Some(of) = types.next().and_then(|field| enums::of(&field)) else {
        return refuse!(
            SyntaxError,
            "could not determine actual enum type: use {name}(NULL::type)"
        );
    };
    let value = |at: usize| {
        let label = of.labels.get(at).map(|label| enums::to_bytes(label));
        ScalarValue::LargeBinary(label)
    };
    let last = of.labels.len().saturating_sub(1);
    Ok(Some(match (name, call.args.as_slice()) {
        ("enum_first", [_]) => lit(value(0)),
        ("enum_last", [_]) => lit(value(last)),
        ("enum_range", [_]) => list((0..of.labels.len()).map(value).collect(), &of),
        ("enum_range", [from, to]) => {
            let from = bound(from, &of)?.unwrap_or(0);
            let end = bound(to, &of)?.map_or(of.labels.len(), |at| at + 1);
            list((from..end).map(value).collect(), &of)
        }
        _ => {
            return refuse!(
                UndefinedFunction,
                "function {name} takes a value of an enum type"
            );
        }
    }))
}

fn list(values: Vec<ScalarValue>, of: &EnumType) -> Expr {
    let list = ScalarValue::new_list_nullable(&values, &ArrowType::LargeBinary);
    as_field(lit(ScalarValue::List(list)), lists::of_labels(Some(of), 1))
}

/// Returns the position of the label that a constant contains, or `None` for NULL.
fn bound(expr: &Expr, of: &EnumType) -> Result<Option<usize>> {
    let literal = match expr {
        Expr::Cast(cast) => &*cast.expr,
        other => other,
    };
    let Expr::Literal(literal, _) = literal else {
        return refuse!(SyntaxError, "the bounds of enum_range must be constant");
    };
    let Some(text) = literal.try_as_str().flatten() else {
        return match literal.is_null() {
            true => Ok(None),
            false => refuse!(SyntaxError, "the bounds of enum_range must be constant"),
        };
    };
    enums::literal(text, of).map_err(external)?;
    Ok(of.labels.iter().position(|label| label.label == text))
}

/// The function that stands for a call until [`plan_call`] has replaced it.
#[derive(Debug, PartialEq, Eq, Hash)]
struct OfType {
    name: &'static str,
    signature: Signature,
}

impl ScalarUDFImpl for OfType {
    function_named!(self.name);

    fn return_type(&self, _types: &[ArrowType]) -> Result<ArrowType> {
        Ok(ArrowType::LargeBinary)
    }

    fn invoke_with_args(&self, _args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        internal_err!("{} is replaced when it is planned", self.name)
    }
}
