//! Functions that depend on the session or on the time of the statement, functions that generate
//! ids, and replacements for functions of DataFusion.
//!
//! - [`sequences`] contains `nextval` and similar functions, [`files`] contains `FILE`, [`clock`]
//!   contains `clock_timestamp`, and [`sleep`] contains `pg_sleep`.
//! - [`arithmetic`], [`sum`] and [`average`] return an error instead of a wrong result.
//! - [`variance`] and [`percentile`] are more exact than DataFusion's functions. [`exact_variance`]
//!   calculates variances of integers, DECIMAL and NUMERIC without floats.
//! - [`moments`] contains sums and averages over windows, [`totals`] those of NUMERIC, and
//!   [`intervals`] all aggregates of intervals.
//! - [`collected`] contains aggregates that sort their values themselves.
//! - [`paths`] calculates the columns of SEARCH and CYCLE.
//! - [`lenient`] lets some of DataFusion's functions accept more types.

mod clock;
mod files;
mod sequences;
mod setting;
mod sleep;

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef};
use datafusion::arrow::datatypes::{DataType as ArrowType, Field, FieldRef};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::type_coercion::functions::fields_with_udf;
use datafusion::logical_expr::{
    AggregateUDF, ColumnarValue, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl,
    Signature, Volatility,
};
use sql_catalog::session::{Entropy, Session};
use types::ids::WallTimeUs;
use types::value::{DataType, Value};

use super::postgres;
use super::values::datetime::time_tz::TIMETZ;
use super::values::{cast, convert, numerics};
use crate::function_named;
use crate::identified_by;

/// Name of the function for the claims of the caller's token. It needs no namespace `auth`.
const JWT: &str = "auth.jwt";

/// Returns the value of a function that needs no arguments, such as `now()`. Returns None if this
/// module has no such function.
pub fn session_value(
    name: &str,
    session: &Session<'_>,
    entropy: &Arc<dyn Entropy>,
) -> Option<Value> {
    let (_, value) = session_constant(name, session).or_else(|| {
        id_generator(name).map(|kind| (kind.data_type(), kind.next(session.now, entropy)))
    })?;
    Some(value)
}

/// Returns the function with this name for a query of `session`, or None if it is not in this
/// module.
pub fn session_function(
    name: &str,
    session: &Session<'_>,
    entropy: &Arc<dyn Entropy>,
) -> Option<Result<ScalarUDF>> {
    if let Some(kind) = id_generator(name) {
        return Some(Ok(ScalarUDF::new_from_impl(NewIdFunction {
            kind,
            now: session.now,
            entropy: Arc::clone(entropy),
            signature: Signature::nullary(Volatility::Volatile),
        })));
    }
    let own = sequences::function(name, session)
        .or_else(|| files::function(name, session))
        .or_else(|| setting::function(name, session))
        .or_else(|| clock::function(name))
        .or_else(|| sleep::function(name));
    if let Some(function) = own {
        return Some(Ok(function));
    }
    // DataFusion passes a qualified name as it is written.
    let letters = name.bytes().filter(|byte| *byte != b'"');
    let letters = letters.map(|byte| byte.to_ascii_lowercase());
    if letters.eq(JWT.bytes()) {
        return Some(jwt(session));
    }
    let (data_type, value) = session_constant(name, session)?;
    Some(constant(name, data_type, &value))
}

/// Returns `auth.jwt`, whose value is the claims of an identity provider's token, or NULL.
fn jwt(session: &Session<'_>) -> Result<ScalarUDF> {
    let claims = session.claims.filter(|_| !session.is_acting);
    let claims = claims.map(postgres::to_jsonb).transpose();
    let claims = claims.map_err(postgres::external)?;
    constant(
        JWT,
        DataType::Json,
        &claims.map_or(Value::Null, Value::Json),
    )
}

fn session_constant(name: &str, session: &Session<'_>) -> Option<(DataType, Value)> {
    let text = |text: &str| (DataType::Text, Value::Text(text.to_owned()));
    // The time of the statement in the time zone of the session.
    let local = |to| {
        let now = cast(Value::DateTime(session.now), to);
        (to, now.unwrap_or(Value::Null))
    };
    Some(match name {
        "now"
        | "current_timestamp"
        | "transaction_timestamp"
        | "statement_timestamp"
        | "clock_timestamp" => (DataType::DateTime, Value::DateTime(session.now)),
        "localtimestamp" => local(DataType::Timestamp),
        "current_date" | "today" => local(DataType::Date),
        "current_time" => local(TIMETZ),
        "localtime" => local(DataType::Time),
        // Clients parse the version to learn which features they can use.
        "version" => text(concat!(
            "PostgreSQL 15.0 (Duet ",
            env!("CARGO_PKG_VERSION"),
            ")"
        )),
        "current_database" | "current_catalog" => text("duet"),
        "current_user" | "current_role" | "user" => text(session.effective_user),
        "session_user" => text(session.user),
        // All statements of a transaction have the same time.
        "txid_current" | "pg_current_xact_id" => (DataType::BigInt, Value::BigInt(session.now)),
        "pg_backend_pid" => (DataType::Int, Value::Int(session.backend_pid)),
        "current_schema" => session
            .namespace
            .map_or((DataType::Text, Value::Null), text),
        _ => return None,
    })
}

fn id_generator(name: &str) -> Option<NewId> {
    match name {
        "ulid" => Some(NewId::Ulid),
        "uuid_v7" | "uuidv7" => Some(NewId::UuidV7),
        "gen_random_uuid" | "uuid_generate_v4" => Some(NewId::UuidV4),
        "snowflake_id" => Some(NewId::SnowflakeId),
        _ => None,
    }
}

/// Returns the types to which one of DataFusion's aggregates converts its arguments. The aggregate
/// does not know NUMERIC, so `rewrite` converts a NUMERIC to DOUBLE. Until then it
/// stays a NUMERIC, because the planner refuses conversions that Arrow does not know.
pub fn coerced(function: &AggregateUDF, given: &[ArrowType]) -> Result<Vec<ArrowType>> {
    let field = |of: &ArrowType| -> FieldRef {
        let known = match numerics::is_numeric(of) {
            true => ArrowType::Float64,
            false => of.clone(),
        };
        Arc::new(Field::new("", known, true))
    };
    let fields: Vec<FieldRef> = given.iter().map(field).collect();
    let taken = fields_with_udf(&fields, function)?;
    let types = given.iter().zip(&taken);
    let types = types.map(|(given, taken)| match numerics::is_numeric(given) {
        true => given.clone(),
        false => taken.data_type().clone(),
    });
    Ok(types.collect())
}

/// Returns true if the function takes no longer than reading its arguments does.
pub fn is_quick(name: &str) -> bool {
    matches!(
        name,
        postgres::MINUS
            | "$json_array"
            | "$json_of_list"
            | "$jsonb_of_list"
            | "abs"
            | "btrim"
            | "ceil"
            | "char_length"
            | "coalesce"
            | "concat"
            | "date_trunc"
            | "floor"
            | "greatest"
            | "json_build_array"
            | "json_build_object"
            | "jsonb_build_array"
            | "jsonb_build_object"
            | "least"
            | "left"
            | "length"
            | "lower"
            | "nullif"
            | "octet_length"
            | "right"
            | "round"
            | "row_to_json"
            | "substr"
            | "to_json"
            | "to_jsonb"
            | "trim"
            | "upper"
    )
}

/// Returns a function without arguments that has this value.
pub fn constant(name: &str, data_type: DataType, value: &Value) -> Result<ScalarUDF> {
    Ok(ScalarUDF::new_from_impl(SessionConstant {
        name: name.to_owned(),
        data_type,
        value: convert::to_scalar(data_type, value)?,
        signature: Signature::nullary(Volatility::Stable),
    }))
}

/// Returns the type and the value of a function that [`constant`] has created.
pub fn constant_of(function: &ScalarUDF) -> Option<(Field, &ScalarValue)> {
    let of = function.inner().downcast_ref::<SessionConstant>()?;
    Some((convert::field(&of.name, of.data_type, true), &of.value))
}

/// A function without arguments that has the same value throughout a statement.
#[derive(Debug, PartialEq, Eq, Hash)]
struct SessionConstant {
    name: String,
    data_type: DataType,
    value: ScalarValue,
    signature: Signature,
}

impl ScalarUDFImpl for SessionConstant {
    function_named!(self.name);

    fn return_type(&self, _arg_types: &[ArrowType]) -> Result<ArrowType> {
        Ok(self.value.data_type())
    }

    fn return_field_from_args(&self, _args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        Ok(Arc::new(convert::field(&self.name, self.data_type, true)))
    }

    fn invoke_with_args(&self, _args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        Ok(ColumnarValue::Scalar(self.value.clone()))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum NewId {
    Ulid,
    UuidV7,
    UuidV4,
    SnowflakeId,
}

impl NewId {
    fn data_type(self) -> DataType {
        match self {
            NewId::Ulid => DataType::Text,
            NewId::UuidV7 | NewId::UuidV4 => DataType::Uuid,
            NewId::SnowflakeId => DataType::BigInt,
        }
    }

    fn next(self, now: WallTimeUs, entropy: &Arc<dyn Entropy>) -> Value {
        match self {
            NewId::Ulid => Value::Text(entropy.ulid(now)),
            NewId::UuidV7 => Value::Uuid(entropy.uuid_v7(now)),
            NewId::UuidV4 => Value::Uuid(entropy.uuid_v4()),
            NewId::SnowflakeId => Value::BigInt(entropy.snowflake_id(now)),
        }
    }
}

/// A function that returns a new id for each row.
struct NewIdFunction {
    kind: NewId,
    now: WallTimeUs,
    entropy: Arc<dyn Entropy>,
    signature: Signature,
}

impl std::fmt::Debug for NewIdFunction {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name())
    }
}

identified_by!(NewIdFunction, |of| (of.kind, of.now));

impl ScalarUDFImpl for NewIdFunction {
    function_named!();

    fn name(&self) -> &str {
        match self.kind {
            NewId::Ulid => "ulid",
            NewId::UuidV7 => "uuid_v7",
            NewId::UuidV4 => "gen_random_uuid",
            NewId::SnowflakeId => "snowflake_id",
        }
    }

    fn return_type(&self, _arg_types: &[ArrowType]) -> Result<ArrowType> {
        Ok(convert::arrow_type(self.kind.data_type()))
    }

    fn return_field_from_args(&self, _args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        let field: Field = convert::field(self.name(), self.kind.data_type(), false);
        Ok(Arc::new(field))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let ids: Vec<Value> = (0..args.number_rows)
            .map(|_| self.kind.next(self.now, &self.entropy))
            .collect();
        let array: ArrayRef = convert::to_array(self.kind.data_type(), &ids)?;
        debug_assert_eq!(array.len(), args.number_rows);
        Ok(ColumnarValue::Array(array))
    }
}
