//! Keeps the types that only the metadata of a field names, such as JSON, UUID and enum types.
//! DataFusion drops them from the results of CASE, of functions such as `greatest`, and of ARRAY.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType as ArrowType, Field, FieldRef};
use datafusion::common::{DFSchema, Result, internal_err};
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    Volatility,
};
use sql_functions::expr_types::ExprTypes;
use sql_functions::function_named;
use sql_functions::values::{convert, enums, lists, wire_types};
use sql_syntax::names::OF_ONE_TYPE;
use types::value::DataType;

use crate::corrections::syntax::outer_names::MAKE_ARRAY;

/// Gives CASE, subqueries, and the functions in [`OF_ONE_TYPE`], the type that their possible
/// results have. DataFusion replaces some subqueries with a CASE. Gives ARRAY the type of its
/// elements; see [`lists::of_named`]. Other expressions stay unchanged.
pub fn typed(expr: Expr, schema: &DFSchema) -> Expr {
    if let Some(field) = named_array(&expr, schema) {
        return as_field(expr, field);
    }
    let results: Vec<&Expr> = match &expr {
        Expr::Case(case) => {
            let thens = case.when_then_expr.iter().map(|(_, then)| &**then);
            thens.chain(case.else_expr.as_deref()).collect()
        }
        Expr::ScalarFunction(call) if OF_ONE_TYPE.contains(&call.func.name()) => {
            call.args.iter().collect()
        }
        Expr::ScalarSubquery(_) => {
            return match expr.field(schema) {
                Ok(field) if is_named(&field) => {
                    let field = field.as_ref().clone().with_name("").with_nullable(true);
                    as_field(expr, field)
                }
                _ => expr,
            };
        }
        _ => return expr,
    };
    let field_of = |expr: &Expr| expr.field(schema).ok();
    let is_value = |result: &&&Expr| !matches!(result, Expr::Literal(..));
    let fields = results.iter().filter(is_value);
    let fields: Vec<FieldRef> = fields.filter_map(|result| field_of(result)).collect();
    let kept = fields.iter().find(|field| is_named(field));
    let (Some(kept), Some(made)) = (kept, field_of(&expr)) else {
        return expr;
    };
    let (of, tagged) = (convert::data_type(kept), wire_types::tagged(kept));
    let is_same = |field: &FieldRef| {
        let is_same = lists::data_type(field) == lists::data_type(kept)
            && wire_types::tagged(field) == tagged;
        field.data_type().is_null() || is_same
    };
    // COALESCE has the right type here, but DataFusion replaces it with a CASE that does not.
    let is_coalesce = matches!(&expr, Expr::ScalarFunction(call) if call.func.name() == "coalesce");
    if made.data_type() != kept.data_type()
        || (is_named(&made) && !is_coalesce)
        || !fields.iter().all(is_same)
    {
        return expr;
    }
    let field = match enums::of(kept) {
        Some(of) => enums::field("", &of, true),
        None if lists::has_labels(kept) || kept.metadata().contains_key(lists::KEY) => {
            kept.as_ref().clone().with_name("").with_nullable(true)
        }
        None => tagged.unwrap_or_else(|| convert::field("", of, true)),
    };
    as_field(expr, field)
}

/// Returns the field of an ARRAY, if DataFusion would lose the type of its elements.
fn named_array(expr: &Expr, schema: &DFSchema) -> Option<Field> {
    let Expr::ScalarFunction(call) = expr else {
        return None;
    };
    if call.func.name() != MAKE_ARRAY {
        return None;
    }
    let field = call.args.iter().find_map(|arg| {
        let field = arg.field(schema).ok()?;
        lists::of_named(&field)
    })?;
    (expr.get_type(schema).ok()? == *field.data_type()).then_some(field)
}

/// Returns true if the metadata of the field names its type.
fn is_named(field: &Field) -> bool {
    match convert::data_type(field) {
        DataType::Enum => field.metadata().get(enums::KEY).is_some(),
        DataType::Opaque(_) => true,
        _ if field.metadata().contains_key(lists::ENUM_KEY) => true,
        _ if field.metadata().contains_key(lists::KEY) => true,
        _ if wire_types::tagged(field).is_some() => true,
        DataType::Text | DataType::File => false,
        _ => field.data_type().is_string(),
    }
}

/// Gives an expression the type of `field`. Its Arrow type may differ only in metadata.
pub fn as_field(expr: Expr, field: Field) -> Expr {
    let function = ScalarUDF::new_from_impl(Typed {
        field: Arc::new(field),
        signature: Signature::any(1, Volatility::Immutable),
    });
    function.call(vec![expr])
}

/// Returns the argument of a call of [`as_field`] if that is the same call again. A CASE gets its
/// type while it is planned and when it is rewritten, but must still equal the CASE of an index.
pub fn repeated(call: &ScalarFunction) -> Option<Expr> {
    call.func.inner().downcast_ref::<Typed>()?;
    match call.args.as_slice() {
        [inner @ Expr::ScalarFunction(other)] if other.func == call.func => Some(inner.clone()),
        _ => None,
    }
}

/// The function that gives the result of another expression its type.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Typed {
    field: FieldRef,
    signature: Signature,
}

impl ScalarUDFImpl for Typed {
    function_named!("$typed");

    fn return_type(&self, _types: &[ArrowType]) -> Result<ArrowType> {
        Ok(self.field.data_type().clone())
    }

    fn return_field_from_args(&self, _args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        Ok(Arc::clone(&self.field))
    }

    fn invoke_with_args(&self, mut args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        match args.args.pop() {
            Some(value) if value.data_type() == *self.field.data_type() => Ok(value),
            Some(value) => value.cast_to(self.field.data_type(), None),
            None => internal_err!("a result must have exactly one value"),
        }
    }
}

/// Returns `expr` with the metadata of `named`, which can name a type such as `oid[]`. The result
/// follows later changes to that metadata.
pub fn with_name_of(expr: Expr, named: Expr) -> Expr {
    let function = ScalarUDF::new_from_impl(Named {
        signature: Signature::any(2, Volatility::Immutable),
    });
    function.call(vec![expr, named])
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Named {
    signature: Signature,
}

impl ScalarUDFImpl for Named {
    function_named!("$named");

    fn return_type(&self, _types: &[ArrowType]) -> Result<ArrowType> {
        internal_err!("the type also depends on the metadata of the arguments")
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        let [value, named] = args.arg_fields else {
            return internal_err!("{} takes two arguments", self.name());
        };
        let field = Field::new(self.name(), value.data_type().clone(), true);
        Ok(Arc::new(field.with_metadata(named.metadata().clone())))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        match args.args.into_iter().next() {
            Some(value) => Ok(value),
            None => internal_err!("{} takes two arguments", self.name()),
        }
    }
}
