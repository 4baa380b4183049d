//! The function `pg_cancel_backend`.

use std::sync::Arc;

use datafusion::arrow::array::BooleanArray;
use datafusion::arrow::datatypes::DataType as ArrowType;
use datafusion::common::Result;
use datafusion::common::cast::as_int32_array;
use datafusion::logical_expr::{
    ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use sql_catalog::session::Session;
use sql_catalog::work;
use sql_functions::function_named;
use sql_functions::identified_by;
use sql_functions::postgres::{external, type_name};
use sql_functions::refuse;
use types::{Error, ErrorCode};

use super::{ActivityScope, SystemFacts};

/// The name of the function.
pub const NAME: &str = "pg_cancel_backend";

/// Returns the function with the rights of a session.
pub fn function(facts: &Arc<dyn SystemFacts>, session: &Session<'_>) -> ScalarUDF {
    ScalarUDF::new_from_impl(Cancel {
        facts: Arc::clone(facts),
        scope: ActivityScope::of(session),
        signature: Signature::user_defined(Volatility::Volatile),
    })
}

struct Cancel {
    facts: Arc<dyn SystemFacts>,
    scope: ActivityScope,
    signature: Signature,
}

impl std::fmt::Debug for Cancel {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(NAME)
    }
}

identified_by!(Cancel, |of| &of.scope);

impl Cancel {
    /// Waits for the members on the thread of the statement, which no other statement uses.
    fn cancel(&self, pid: i32) -> types::Result<bool> {
        work::long()?;
        if !work::has_own_thread() {
            let message = format!("{NAME} cannot run in the background");
            return Err(Error::new(ErrorCode::SqlExecutionError, message));
        }
        self.facts.cancel(pid, &self.scope)
    }
}

impl ScalarUDFImpl for Cancel {
    function_named!(NAME);

    fn coerce_types(&self, given: &[ArrowType]) -> Result<Vec<ArrowType>> {
        match given {
            [pid] if pid.is_integer() || pid.is_null() || pid.is_string() => {
                Ok(vec![ArrowType::Int32])
            }
            _ => {
                let given: Vec<String> = given.iter().map(type_name).collect();
                refuse!(
                    UndefinedFunction,
                    "function {NAME}({}) does not exist",
                    given.join(", ")
                )
            }
        }
    }

    fn return_type(&self, _given: &[ArrowType]) -> Result<ArrowType> {
        Ok(ArrowType::Boolean)
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let pids = args.args[0].to_array(args.number_rows)?;
        let cancel = |pid: Option<i32>| pid.map(|pid| self.cancel(pid)).transpose();
        let found: types::Result<BooleanArray> =
            as_int32_array(&pids)?.iter().map(cancel).collect();
        Ok(ColumnarValue::Array(Arc::new(found.map_err(external)?)))
    }
}
