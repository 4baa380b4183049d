//! Implements CAST with PostgreSQL's rules: it rounds numbers, truncates text to the length of its
//! type, and fails if a value does not fit.
//!
//! The conversion is a function of its own instead of Arrow's cast. The optimizer removes Arrow's
//! cast from comparisons, and would then compare values that are not rounded.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType as ArrowType, Field, FieldRef};
use datafusion::common::tree_node::TreeNode;
use datafusion::common::{DFSchema, Result, ScalarValue, internal_err};
use datafusion::functions_nested::expr_fn::array_to_string;
use datafusion::logical_expr::expr::{Cast, ScalarFunction, TryCast};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    Volatility, lit,
};
use sql_functions::expr_types::ExprTypes;
use sql_functions::function_named;
use sql_functions::numbers::arithmetic::out_of_range;
use sql_functions::postgres::{self, each_row};
use sql_functions::refuse;
use sql_functions::time_zone::{self, TimeZone};
use sql_functions::values::cast_pairs::is_castable;
use sql_functions::values::datetime::time_tz::TIMETZ;
use sql_functions::values::type_names::{Modifier, letter, modifier, without_modifier};
use sql_functions::values::{cast, catalog_texts, convert, domains, enums, lists, wire_types};
use types::enum_type::EnumType;
use types::opaque::OpaqueType;
use types::schema::TextLength;
use types::value::{DataType, ElementType, NoElementType, Value};
use types::{Error, cell};

use super::kept_types::as_field;
use super::{chars, dimensions, view_texts, whole_literals};
use crate::pg_catalog;

/// Returns `CAST(expr AS to)`, or with `is_try` a cast that returns NULL instead of an error.
///
/// # Errors
/// Returns an error if there is no such conversion.
pub fn conversion(expr: Expr, to: &FieldRef, is_try: bool, schema: &DFSchema) -> Result<Expr> {
    // A conversion does not check the constraints of a domain.
    if domains::is_used(to) {
        let message = "not supported: arrays of domains, and TRY_CAST to a domain";
        return refuse!(Unsupported, "{message}");
    }
    let expr = as_plain_text(expr, schema);
    let Ok(from) = expr.field(schema) else {
        return Ok(arrow_cast(expr, to, is_try));
    };
    let (given, wanted) = (convert::data_type(&from), convert::data_type(to));
    chars::check_cast(to)?;
    if modifier(to) == Some(Modifier::Bpchar) {
        return chars::bpchar(expr, schema);
    }
    let is_char = convert::char_length(&from).is_some();
    if is_char && wanted == DataType::Text && modifier(to).is_none() {
        return Ok(chars::text(expr, schema));
    }
    if wanted == DataType::Text
        && modifier(to).is_none()
        && from.data_type() == to.data_type()
        && wire_types::tagged(&from).is_some()
        && wire_types::tagged(to).is_none()
    {
        // DataFusion omits a cast to the same Arrow type, so the result would still have a type
        // such as `name`.
        return Ok(as_field(expr, Field::new("", to.data_type().clone(), true)));
    }
    let expr = match wanted {
        DataType::Bytes => chars::padded(expr, schema)?,
        _ => expr,
    };
    let is_object_id = pg_catalog::is_object_id(&from);
    if is_object_id
        && wanted == DataType::Text
        && let Some(name) = pg_catalog::shown(&expr, schema)?
    {
        return Ok(name);
    }
    if given == DataType::Interval && wanted == given && modifier(to).is_none() {
        return Ok(expr);
    }
    if wanted == DataType::Text
        && let Some(text) = own_text(&expr, &from)
    {
        return Ok(converted(text, Arc::clone(to), modifier(to), is_try));
    }
    if let Some(of) = lists::enum_of(to) {
        check_labels(&from, &of)?;
        let dimensions = dimensions::count(&expr, schema).unwrap_or(lists::innermost(to).1);
        let labels = lists::of_labels(Some(&of), dimensions);
        return Ok(to_labels(expr, labels, is_try));
    }
    let is_text = from.data_type().is_string();
    if is_text && matches!(modifier(to), Some(Modifier::Fields(_))) {
        return Ok(with_fields(expr, to, is_try));
    }
    let vector = DataType::Opaque(OpaqueType::VECTOR);
    let has_elements = lists::element_of(&from).is_some() || given == vector;
    if let Some(element) = lists::element_of(to)
        && (is_text || from.data_type().is_null() || has_elements)
    {
        return to_array((expr, &from), (to, element), is_try, schema);
    }
    if lists::element_of(&from).is_some() && (wanted == DataType::Text || wanted == vector) {
        return Ok(converted(expr, Arc::clone(to), modifier(to), is_try));
    }
    if wanted == DataType::Enum {
        check_enum(&from, to)?;
    }
    let is_known = |field: &Field, of| convert::arrow_type(of) == *field.data_type();
    if *from.data_type() == ArrowType::Date32
        && matches!(wanted, DataType::Timestamp | DataType::DateTime)
        && is_known(to, wanted)
    {
        return Ok(postgres::midnight(expr, wanted));
    }
    let modifier = modifier(to);
    let is_ours = match wanted {
        // Arrow's cast would copy the bytes of the text instead of finding the value.
        DataType::Enum | DataType::Opaque(_) => from.data_type().is_string(),
        DataType::Numeric(_) => {
            let given = from.data_type();
            !given.is_null() && given != to.data_type()
        }
        _ => false,
    };
    // Both types are BIGINTs for Arrow. Its cast would keep the metadata that says `oid`, and would
    // not check that an object id is in range.
    let is_of_oid = is_object_id
        || wire_types::is_oid(to) && !wire_types::is_oid(&from)
        || (given == DataType::BigInt
            && wire_types::of(&from).is_some()
            && wire_types::of(to).is_none());
    let is_plain = !is_known(&from, given)
        || !is_known(to, wanted)
        || (modifier.is_none() && is_widening(given, wanted) && !is_of_oid);
    if is_plain && !is_ours {
        return Ok(plain_cast(expr, to, is_try));
    }
    let expr = match &expr {
        // The number may be too large for a BIGINT, so convert its text.
        Expr::Literal(ScalarValue::UInt64(Some(number)), _) if is_ours => lit(number.to_string()),
        _ => expr,
    };
    Ok(converted(expr, Arc::clone(to), modifier, is_try))
}

/// Same as [`arrow_cast`], but a NULL stays JSONB. Only our conversion tells JSONB from JSON.
fn plain_cast(expr: Expr, to: &FieldRef, is_try: bool) -> Expr {
    let is_null = matches!(expr, Expr::Literal(ScalarValue::Null, _));
    let cast = arrow_cast(expr, to, is_try);
    match modifier(to) {
        jsonb @ Some(Modifier::Jsonb) if is_null => converted(cast, Arc::clone(to), jsonb, is_try),
        _ => cast,
    }
}

/// Gives a text the layout of TEXT. Some of DataFusion's functions, such as `md5` and `string_agg`,
/// return other layouts, which a conversion would take for unknown types.
fn as_plain_text(expr: Expr, schema: &DFSchema) -> Expr {
    match expr.get_type(schema) {
        Ok(ArrowType::LargeUtf8 | ArrowType::Utf8View) => {
            Expr::Cast(Cast::new(Box::new(expr), ArrowType::Utf8))
        }
        _ => expr,
    }
}

/// Returns the text of a row, or of a vector such as `pg_index.indkey`, which has no braces and
/// commas. Returns `None` for other types. `from` is the type of the expression.
fn own_text(expr: &Expr, from: &Field) -> Option<Expr> {
    if postgres::is_record(from.data_type()) {
        return Some(postgres::record_text(expr.clone()));
    }
    wire_types::starts_at_zero(from).then(|| array_to_string(expr.clone(), lit(" ")))
}

/// Checks that there is a cast between the types, so that an invalid one fails without rows too.
///
/// # Errors
/// PostgreSQL's: `cannot cast type date to integer`.
pub fn check_cast(expr: &Expr, to: &Field, schema: &DFSchema) -> Result<()> {
    let Ok(from) = expr.field(schema) else {
        return Ok(());
    };
    let (given, wanted) = (convert::data_type(&from), convert::data_type(to));
    let is_byte = wire_types::of(&from) == Some(wire_types::CHAR)
        || modifier_of(expr) == Some(Modifier::Byte);
    if is_byte && to.data_type().is_numeric() {
        return refuse!(
            Unsupported,
            "not supported: a cast from \"char\" to a number; use ascii()"
        );
    }
    let is_nested = from.data_type().is_nested() || to.data_type().is_nested();
    if is_nested || is_castable(given, wanted) {
        return Ok(());
    }
    let (given, wanted) = (given.name().postgres, wanted.name().postgres);
    refuse!(CannotCast, "cannot cast type {given} to {wanted}")
}

/// Returns the modifier of the type to which an expression converts its operand.
fn modifier_of(expr: &Expr) -> Option<Modifier> {
    match expr {
        Expr::ScalarFunction(call) => call.func.inner().downcast_ref::<Conversion>()?.modifier,
        _ => None,
    }
}

/// Converts a text or an array to an array with this type of elements.
fn to_array(
    (expr, from): (Expr, &Field),
    (to, element): (&FieldRef, ElementType),
    is_try: bool,
    schema: &DFSchema,
) -> Result<Expr> {
    let modifier = modifier(lists::innermost(to).0);
    if let Some(Modifier::Digits(digits)) = modifier {
        return refuse!(
            Unsupported,
            "{}",
            NoElementType(DataType::Numeric(Some(digits)))
        );
    }
    // As in PostgreSQL, a cast does not change the dimensions.
    let dimensions = dimensions::count(&expr, schema).unwrap_or(element.dimensions());
    let to = Arc::new(lists::field("", element.with_dimensions(dimensions), true));
    let is_same = from.data_type() == to.data_type() && from.metadata() == to.metadata();
    Ok(match is_same && modifier.is_none() {
        true => expr,
        false => converted(expr, to, modifier, is_try),
    })
}

/// Checks that values of a type can be converted to an array of an enum type.
fn check_labels(from: &Field, to: &EnumType) -> Result<()> {
    let given = match lists::enum_of(from) {
        Some(given) if given.id == to.id => return Ok(()),
        Some(given) => format!("{}[]", given.name),
        None => match lists::element_of(from).map(ElementType::innermost) {
            Some(DataType::Text) => return Ok(()),
            None if convert::data_type(from) == DataType::Text => return Ok(()),
            _ => postgres::type_name(from.data_type()),
        },
    };
    refuse!(CannotCast, "cannot cast type {given} to {}[]", to.name)
}

/// Converts a text or an array to `to`, which is a field for arrays of an enum type.
pub fn to_labels(expr: Expr, to: Field, is_try: bool) -> Expr {
    converted(expr, Arc::new(to), None, is_try)
}

/// Converts text to a type such as `INTERVAL DAY TO MINUTE`. As in PostgreSQL, only a literal has
/// the last field as its unit, as in `'5'::INTERVAL DAY`.
fn with_fields(text: Expr, to: &FieldRef, is_try: bool) -> Expr {
    let interval = match &text {
        Expr::Literal(..) => text,
        _ => converted(text, without_modifier(to), None, is_try),
    };
    converted(interval, Arc::clone(to), modifier(to), is_try)
}

fn converted(expr: Expr, to: FieldRef, modifier: Option<Modifier>, is_try: bool) -> Expr {
    let function = ScalarUDF::new_from_impl(Conversion {
        to,
        modifier,
        is_try,
        is_in_utc: view_texts::is_marked(&expr),
        signature: Signature::any(1, Volatility::Immutable),
    });
    Expr::ScalarFunction(ScalarFunction::new_udf(Arc::new(function), vec![expr]))
}

/// Converts the number of rows in LIMIT or OFFSET to BIGINT.
///
/// # Errors
/// Returns DataFusion's errors for an invalid expression.
pub fn to_row_count(expr: Expr, schema: &DFSchema) -> Result<Expr> {
    let expr = whole_literals::widened(expr);
    match expr.get_type(schema)? {
        ArrowType::Int64 | ArrowType::Null => Ok(expr),
        _ => {
            let whole = Arc::new(convert::field("", DataType::BigInt, true));
            conversion(expr, &whole, false, schema)
        }
    }
}

/// Converts an operand of `||` or `concat` to text in PostgreSQL's format. `concat` writes a
/// BOOLEAN as one letter.
///
/// # Errors
/// Returns DataFusion's errors for an invalid expression.
pub fn to_text(expr: Expr, is_concat: bool, schema: &DFSchema) -> Result<Expr> {
    if let Some(name) = pg_catalog::shown(&expr, schema)? {
        return Ok(name);
    }
    let field = expr.field(schema)?;
    let of = field.data_type();
    let is_opaque = is_concat && convert::opaque_type(&field).is_some();
    if is_opaque || convert::data_type(&field) == DataType::Bytes {
        return Ok(postgres::shown_text(expr));
    }
    let is_shown = is_concat && matches!(of, ArrowType::List(_));
    let is_nested = of.is_nested() && !is_shown;
    if of.is_string() || of.is_integer() || of.is_null() || is_nested {
        return Ok(expr);
    }
    let text = match is_concat && *of == ArrowType::Boolean {
        true => letter(),
        false => Arc::new(convert::field("", DataType::Text, true)),
    };
    conversion(expr, &text, false, schema)
}

/// Converts the values of an expression, whatever their type is, to another type without a length
/// or precision.
pub fn to_type(expr: Expr, to: DataType) -> Expr {
    converted(expr, Arc::new(convert::field("", to, true)), None, false)
}

/// Gives JSON, or an array of it, the format of JSONB. `of` is the type of the expression.
pub fn normalized(expr: Expr, of: FieldRef) -> Expr {
    converted(expr, of, Some(Modifier::Jsonb), false)
}

/// Converts a DECIMAL or NUMERIC to the nearest DOUBLE. Arrow's cast may miss it, because it
/// divides by a power of ten.
pub fn to_double(expr: Expr) -> Expr {
    let expr = match as_double(expr) {
        literal @ Expr::Literal(..) => return literal,
        other => other,
    };
    to_type(expr, DataType::Double)
}

/// Converts a DECIMAL literal to DOUBLE. Other expressions stay unchanged.
pub fn as_double(expr: Expr) -> Expr {
    let decimal = match &expr {
        Expr::Literal(ScalarValue::Decimal128(Some(unscaled), _, scale), _) => {
            u8::try_from(*scale).ok().map(|scale| Value::Decimal {
                unscaled: *unscaled,
                scale,
            })
        }
        _ => None,
    };
    match decimal.and_then(|decimal| cell::to_text(&decimal).parse::<f64>().ok()) {
        Some(double) => lit(double),
        None => expr,
    }
}

/// Returns true if an expression contains a function or cast whose argument or result is a
/// DATETIME, and whose value can therefore depend on the time zone of the session.
pub fn takes_instant(expr: &Expr, schema: &DFSchema) -> bool {
    let is_instant = |expr: &Expr| {
        let of = expr.get_type(schema);
        of.is_ok_and(|of| convert::is_instant(&of))
    };
    let is_local =
        |expr: &Expr| !is_instant(expr) && expr.get_type(schema).is_ok_and(|of| of.is_temporal());
    let found = expr.exists(|expr| {
        Ok(match expr {
            Expr::ScalarFunction(call) if ignores_zone(call) && !call.args.iter().any(is_local) => {
                false
            }
            Expr::ScalarFunction(call) => is_instant(expr) || call.args.iter().any(is_instant),
            Expr::Cast(cast) => is_instant(expr) || is_instant(&cast.expr),
            _ => false,
        })
    });
    found.unwrap_or(true)
}

/// Returns true if a call reads no time zone of the session for its DATETIMEs.
fn ignores_zone(call: &ScalarFunction) -> bool {
    match call.func.name() {
        "coalesce" | "greatest" | "isfinite" | "least" | "now" | "nullif" => true,
        "timestamp_difference" | "timezone" => true,
        "extract" => call.args.first() == Some(&lit("EPOCH")),
        _ => false,
    }
}

/// Returns true for a cast that runs as a call of our function and not as a cast of Arrow.
pub fn is_conversion(expr: &Expr) -> bool {
    target(expr).is_some()
}

/// Returns the type to which such a cast converts.
pub fn target(expr: &Expr) -> Option<&Field> {
    match expr {
        Expr::ScalarFunction(call) => Some(&call.func.inner().downcast_ref::<Conversion>()?.to),
        _ => None,
    }
}

/// Returns true for a cast to JSONB, and for a call of a function such as `jsonb_set`. The caller
/// must have checked that the expression has the type JSON.
pub fn is_jsonb(expr: &Expr) -> bool {
    let Expr::ScalarFunction(call) = expr else {
        return false;
    };
    match call.func.inner().downcast_ref::<Conversion>() {
        Some(conversion) => conversion.modifier == Some(Modifier::Jsonb),
        None => match call.func.name() {
            // PostgreSQL has these operators only for JSONB.
            "||" | "-" | "#-" | "[]" => true,
            name => name.contains("jsonb"),
        },
    }
}

/// Returns true if an expression converts a DATETIME to text. In PostgreSQL, this text depends on
/// the time zone of the session.
pub fn shows_instant(expr: &Expr, schema: &DFSchema) -> Result<bool> {
    expr.exists(|expr| {
        let Expr::ScalarFunction(call) = expr else {
            return Ok(false);
        };
        let conversion = call.func.inner().downcast_ref::<Conversion>();
        let is_text = conversion.is_some_and(|conversion| conversion.to.data_type().is_string());
        let is_instant = |operand: &Expr| {
            let of = operand.get_type(schema);
            of.is_ok_and(|of| convert::is_instant(&of))
        };
        Ok(is_text && call.args.iter().any(is_instant))
    })
}

fn arrow_cast(expr: Expr, to: &FieldRef, is_try: bool) -> Expr {
    let (expr, to) = (Box::new(expr), without_modifier(to));
    match is_try {
        true => Expr::TryCast(TryCast::new_from_field(expr, to)),
        false => Expr::Cast(Cast::new_from_field(expr, to)),
    }
}

/// Checks that values of a type can be converted to an enum type.
///
/// # Errors
/// PostgreSQL's: `cannot cast type integer to mood`.
fn check_enum(from: &Field, to: &Field) -> Result<()> {
    let (given, wanted) = (enums::of(from), enums::of(to));
    let wanted_id = wanted.as_ref().map(|of| of.id);
    let is_allowed = match &given {
        Some(given) => Some(given.id) == wanted_id,
        None => {
            let is_text = convert::data_type(from) == DataType::Text;
            is_text || from.data_type().is_null() || enums::is_enum(from.data_type())
        }
    };
    if is_allowed {
        return Ok(());
    }
    let given = given.map_or_else(|| postgres::type_name(from.data_type()), |of| of.name);
    let wanted = wanted.map_or_else(|| "enum".to_owned(), |of| of.name);
    refuse!(CannotCast, "cannot cast type {given} to {wanted}")
}

/// Returns true if Arrow's cast converts every value exactly. The optimizer can simplify such a
/// cast.
fn is_widening(from: DataType, to: DataType) -> bool {
    use DataType::{BigInt, DateTime, Double, Float, Int, SmallInt, Timestamp};
    if matches!((from, to), (Timestamp, DateTime) | (DateTime, Timestamp)) {
        return time_zone::is_utc();
    }
    from == to
        || matches!(
            (from, to),
            (SmallInt, Int | BigInt | Double) | (Int, BigInt | Double) | (Float, Double)
        )
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Conversion {
    to: FieldRef,
    modifier: Option<Modifier>,
    is_try: bool,
    /// True if the value is a text in the query of a view, whose times are in UTC; see
    /// [`view_texts`].
    is_in_utc: bool,
    signature: Signature,
}

impl ScalarUDFImpl for Conversion {
    function_named!("convert");

    fn return_type(&self, _types: &[ArrowType]) -> Result<ArrowType> {
        Ok(self.to.data_type().clone())
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        // The time of day of an infinite timestamp is NULL.
        let is_time = matches!(convert::data_type(&self.to), DataType::Time | TIMETZ);
        let may_be_null = self.is_try || is_time;
        let nullable = may_be_null || args.arg_fields.iter().any(|field| field.is_nullable());
        let mut field = self.to.as_ref().clone().with_nullable(nullable);
        let mut metadata = field.metadata().clone();
        let kept = [convert::TYPE_KEY, enums::KEY, lists::KEY, lists::ENUM_KEY];
        metadata.retain(|key, _| kept.contains(&key.as_str()));
        field.set_metadata(metadata);
        Ok(Arc::new(field))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let [from] = args.arg_fields.as_slice() else {
            return internal_err!("a cast takes exactly one operand");
        };
        let (from, to) = (lists::data_type(from), lists::data_type(&self.to));
        if let Some(of) = lists::enum_of(&self.to) {
            let bytes = lists::of_bytes(lists::innermost(&self.to).1);
            let arrays = each_row(&args, &[from], bytes, |values| {
                let value = values.first().cloned().unwrap_or(Value::Null);
                match cast::explicit(value, to).and_then(|texts| enums::encoded(texts, &of)) {
                    Err(_) if self.is_try => Ok(Value::Null),
                    converted => converted,
                }
            });
            return arrays?.cast_to(self.to.data_type(), None);
        }
        let enum_type = enums::of(&self.to);
        let _utc = self.is_in_utc.then(|| TimeZone::UTC.enter());
        each_row(&args, &[from], to, |values| {
            let value = values.first().cloned().unwrap_or(Value::Null);
            let converted = match &enum_type {
                Some(of) => enums::convert(value, of),
                None => self.convert(value, to),
            };
            match converted {
                Err(_) if self.is_try => Ok(Value::Null),
                converted => converted.map_err(|error| data_error(error, to)),
            }
        })
    }
}

/// Returns the error for a value that cannot be converted. For UUID, JSON, FILE, BYTES, enum types
/// and those of [`types::opaque`] it keeps its code, such as `TYPE_MISMATCH`. For other types it is
/// an `SQL_EXECUTION_ERROR`.
fn data_error(error: Error, to: DataType) -> Error {
    match to {
        DataType::Uuid
        | DataType::Json
        | DataType::File
        | DataType::Bytes
        | DataType::Enum
        | DataType::Opaque(_) => error,
        _ => error.state.failed(error.message),
    }
}

/// The largest object id.
const OID_MAX: i64 = 0xffff_ffff;

/// Converts a value to an object id, which has 32 bits. As in PostgreSQL, a negative INT or text is
/// read as the unsigned number with the same bits.
fn object_id(value: Value) -> types::Result<Value> {
    let may_be_negative = !matches!(value, Value::BigInt(_));
    match cast::explicit(value, DataType::BigInt)? {
        Value::BigInt(id) => match id {
            0..=OID_MAX => Ok(Value::BigInt(id)),
            _ if may_be_negative && i32::try_from(id).is_ok() => {
                Ok(Value::BigInt(id + OID_MAX + 1))
            }
            _ => Err(out_of_range("OID")),
        },
        null => Ok(null),
    }
}

/// Converts an integer or an array of integers to `"char"`. Returns `None` for other values.
fn bytes_of_numbers(value: &Value) -> types::Result<Option<Value>> {
    let number = match value {
        Value::SmallInt(number) => i64::from(*number),
        Value::Int(number) => i64::from(*number),
        Value::BigInt(number) => *number,
        Value::Null => return Ok(Some(Value::Null)),
        Value::Array(elements) => {
            let bytes: types::Result<Option<_>> = elements.iter().map(bytes_of_numbers).collect();
            return Ok(bytes?.map(Value::Array));
        }
        _ => return Ok(None),
    };
    catalog_texts::byte_of_number(number).map(|byte| Some(Value::Text(byte)))
}

impl Conversion {
    fn convert(&self, value: Value, to: DataType) -> types::Result<Value> {
        match (self.modifier, &value) {
            (Some(Modifier::Fields(last)), Value::Text(text)) if to == DataType::Interval => {
                return cast::to_interval(text, Some(last)).map(Value::Interval);
            }
            (Some(Modifier::Byte), _) => {
                if let Some(byte) = bytes_of_numbers(&value)? {
                    return Ok(byte);
                }
            }
            _ => {}
        }
        if wire_types::is_oid(&self.to) {
            return object_id(value);
        }
        self.modified(cast::explicit(value, to)?)
    }

    /// Applies the modifier to a converted value, or to each element of an array.
    fn modified(&self, value: Value) -> types::Result<Value> {
        match (self.modifier, value) {
            (Some(_), Value::Array(elements)) => {
                let elements = elements.into_iter().map(|element| self.modified(element));
                elements.collect::<types::Result<_>>().map(Value::Array)
            }
            (Some(Modifier::Name), Value::Text(text)) => Ok(Value::Text(catalog_texts::name(text))),
            (Some(Modifier::Byte), Value::Text(text)) => {
                Ok(Value::Text(catalog_texts::byte_of_text(&text)))
            }
            (Some(Modifier::Fields(last)), Value::Interval(interval)) => {
                Ok(Value::Interval(last.truncated(interval)))
            }
            (Some(Modifier::Length(length)), Value::Text(text)) => {
                let length = usize::try_from(length).unwrap_or(usize::MAX);
                let mut text: String = text.chars().take(length).collect();
                if convert::char_length(&self.to).is_some() {
                    text.truncate(text.trim_end_matches(' ').len());
                }
                Ok(Value::Text(text))
            }
            (Some(Modifier::Length(length)), Value::Opaque(value)) if value.vector().is_some() => {
                let length = TextLength::Vector(u32::try_from(length).unwrap_or(u32::MAX));
                cast::with_length(Value::Opaque(value), length)
            }
            (Some(Modifier::Length(digits)), time) => cast::rounded(time, digits),
            (Some(Modifier::Digits(digits)), number) => {
                cast::cast(number, DataType::Numeric(Some(digits)))
            }
            (Some(Modifier::Jsonb), Value::Json(text)) => {
                postgres::to_jsonb(&text).map(Value::Json)
            }
            (_, converted) => Ok(converted),
        }
    }
}
