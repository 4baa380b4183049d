//! Checks the constraints of a domain in casts to it, as in `x::positive`.

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray, RecordBatch};
use datafusion::arrow::datatypes::{DataType as ArrowType, FieldRef};
use datafusion::common::{DFSchema, Result, internal_err};
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    Volatility,
};
use datafusion::physical_expr::PhysicalExpr;
use sql_functions::function_named;
use sql_functions::postgres::external;
use sql_functions::time_zone::TimeZone;
use sql_functions::values::domains;
use types::Error;
use types::user_type::Domain;

use super::conversion::{check_cast, conversion};

/// A constraint that is ready to check values.
#[derive(Debug)]
pub struct Constraint {
    /// The condition, whose only column is the value.
    pub condition: Arc<dyn PhysicalExpr>,
    /// The error for values that violate the condition.
    pub violation: Error,
}

/// Compiles the constraints of a domain.
pub type Compile<'a> = &'a dyn Fn(&Domain) -> types::Result<Vec<Constraint>>;

/// Returns `CAST(expr AS to)`. Its value satisfies the constraints if `to` is a domain.
///
/// # Errors
/// Returns an error if there is no such conversion.
pub fn cast(expr: Expr, to: &FieldRef, schema: &DFSchema, compile: Compile<'_>) -> Result<Expr> {
    let Some((domain, base)) = domains::of(to) else {
        check_cast(&expr, to, schema)?;
        return conversion(expr, to, false, schema);
    };
    check_cast(&expr, &base, schema)?;
    let converted = conversion(expr, &base, false, schema)?;
    let function = ScalarUDF::new_from_impl(Constrained {
        constraints: compile(&domain).map_err(external)?,
        domain,
        signature: Signature::any(1, Volatility::Immutable),
    });
    let call = ScalarFunction::new_udf(Arc::new(function), vec![converted]);
    Ok(Expr::ScalarFunction(call))
}

/// A function that returns its argument if it satisfies the constraints of a domain.
#[derive(Debug)]
struct Constrained {
    domain: Domain,
    constraints: Vec<Constraint>,
    signature: Signature,
}

impl PartialEq for Constrained {
    fn eq(&self, other: &Constrained) -> bool {
        self.domain == other.domain
    }
}

impl Eq for Constrained {}

impl Hash for Constrained {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.domain.id.hash(state);
    }
}

impl ScalarUDFImpl for Constrained {
    function_named!("$domain");

    fn return_type(&self, types: &[ArrowType]) -> Result<ArrowType> {
        match types {
            [of] => Ok(of.clone()),
            _ => internal_err!("a cast takes exactly one operand"),
        }
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        match args.arg_fields {
            [field] => Ok(Arc::clone(field)),
            _ => internal_err!("a cast takes exactly one operand"),
        }
    }

    fn invoke_with_args(&self, mut args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let Some(value) = args.args.pop() else {
            return internal_err!("a cast takes exactly one operand");
        };
        let rows = match &value {
            ColumnarValue::Scalar(_) => 1,
            ColumnarValue::Array(array) => array.len(),
        };
        check(&self.domain, &self.constraints, &value.to_array(rows)?)?;
        Ok(value)
    }
}

/// Checks that values satisfy the constraints of a domain.
///
/// # Errors
/// The violation for the first value that does not.
pub fn check(domain: &Domain, constraints: &[Constraint], values: &ArrayRef) -> Result<()> {
    let rows = values.len();
    let name = domain.value.name.as_str();
    let batch = RecordBatch::try_from_iter([(name, Arc::clone(values))])?;
    let _utc = TimeZone::UTC.enter();
    let mut first: Option<(usize, &Error)> = None;
    for constraint in constraints {
        let results = constraint.condition.evaluate(&batch)?.into_array(rows)?;
        // A condition that is always NULL has no boolean results, and refuses no value.
        let mut results = results.as_boolean_opt().into_iter().flatten();
        if let Some(row) = results.position(|holds| holds == Some(false))
            && first.is_none_or(|(earlier, _)| row < earlier)
        {
            first = Some((row, &constraint.violation));
        }
    }
    match first {
        Some((_, violation)) => Err(external(violation.clone())),
        None => Ok(()),
    }
}
