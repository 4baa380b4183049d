//! Gives literals the type of the operand next to them: `price = '10.10'` compares numbers,
//! `at = '1500-01-01'` compares times, and `0.1` next to a DOUBLE is a DOUBLE.

use std::cell::OnceCell;
use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType as ArrowType, FieldRef};
use datafusion::common::metadata::FieldMetadata;
use datafusion::common::{DFSchema, DataFusionError, Result, ScalarValue};
use datafusion::functions::string::expr_fn::rtrim;
use datafusion::logical_expr::expr::InList;
use datafusion::logical_expr::{Expr, lit};
use sql_functions::expr_types::ExprTypes;
use sql_functions::lists::array_functions;
use sql_functions::refuse;
use sql_functions::values::assignment::normalized;
use sql_functions::values::type_names;
use sql_functions::values::{
    array_text, cast, convert, enums, lists, numbers, numerics, wire_types,
};
use sql_functions::{postgres, time_zone};
use types::enum_type::EnumType;
use types::value::{DECIMAL_PRECISION_MAX, DataType, ElementType, Value};

use super::conversion::{as_double, to_double, to_labels, to_type};
use super::view_texts;

/// A REAL can represent all integers up to this one. DataFusion would round larger ones to compare
/// them with a REAL.
const REAL_WHOLE_MAX: u32 = 1 << 24;

/// The type of an operand, and whether the operand is a literal.
pub struct Operand {
    /// None if the operand is invalid. The planner then reports the error.
    field: Option<FieldRef>,
    is_literal: bool,
    /// The enum type. It is determined when a literal needs it.
    enum_type: OnceCell<Option<EnumType>>,
}

impl Operand {
    /// Describes an expression over the columns of `schema`.
    pub fn of(expr: &Expr, schema: &DFSchema) -> Operand {
        Operand {
            field: expr.field(schema).ok(),
            is_literal: matches!(expr, Expr::Literal(..)),
            enum_type: OnceCell::new(),
        }
    }

    /// Describes a column.
    pub fn of_column(field: &FieldRef) -> Operand {
        Operand {
            field: Some(Arc::clone(field)),
            is_literal: false,
            enum_type: OnceCell::new(),
        }
    }

    fn enum_type(&self) -> Option<&EnumType> {
        let of = || enums::of(self.field.as_ref()?);
        self.enum_type.get_or_init(of).as_ref()
    }

    /// Returns the Arrow type.
    pub fn arrow(&self) -> Option<&ArrowType> {
        self.field.as_ref().map(|field| field.data_type())
    }

    /// Returns the type of the elements of an array. Arrays of enum values have none.
    fn element(&self) -> Option<ElementType> {
        let field = self.field.as_ref()?;
        match lists::has_labels(field) {
            true => None,
            false => lists::element_of(field),
        }
    }

    fn data_type(&self) -> Option<DataType> {
        self.field.as_ref().map(|field| convert::data_type(field))
    }

    /// Returns true for a FLOAT or DOUBLE.
    pub fn is_float(&self) -> bool {
        self.arrow().is_some_and(ArrowType::is_floating)
    }

    /// Returns true for a REAL.
    pub fn is_real(&self) -> bool {
        self.arrow() == Some(&ArrowType::Float32)
    }

    /// Returns true for a SMALLINT, INT, BIGINT or NULL.
    pub fn is_whole(&self) -> bool {
        self.arrow()
            .is_some_and(|of| of.is_signed_integer() || of.is_null())
    }

    /// Returns true for types whose values DataFusion knows only as bytes, such as BYTEA and enum
    /// types, but not for NUMERIC. It would compare them with a string literal as texts.
    pub fn has_bytes(&self) -> bool {
        self.arrow()
            .is_some_and(|of| of.is_binary() && !numerics::is_numeric(of))
    }

    /// Returns true for a BYTEA.
    pub fn is_bytes(&self) -> bool {
        self.data_type() == Some(DataType::Bytes)
    }

    /// Returns true for NULL.
    pub fn is_null(&self) -> bool {
        self.arrow().is_some_and(ArrowType::is_null)
    }

    /// Returns true for text.
    pub fn is_text(&self) -> bool {
        self.arrow().is_some_and(ArrowType::is_string)
    }

    /// Returns true for texts of type CHAR(n).
    fn is_char(&self) -> bool {
        self.field.as_deref().is_some_and(wire_types::is_char)
    }

    /// Returns true for all types except lists and bytes.
    pub fn is_flat(&self) -> bool {
        self.arrow().is_some_and(|of| {
            let is_own = enums::is_enum(of) || numerics::is_numeric(of);
            !of.is_nested() && (!of.is_binary() || is_own)
        })
    }

    /// Returns true for a DECIMAL.
    pub fn is_decimal(&self) -> bool {
        self.arrow().is_some_and(ArrowType::is_decimal)
    }
}

/// Returns the type of the values in a list, apart from string literals and NULL. Returns `None` if
/// there are no such values, or if they have different types.
pub fn only_type(list: &[Expr], schema: &DFSchema) -> Option<Operand> {
    let typed = list.iter().filter(|item| literal_text(item).is_none());
    let mut typed = typed
        .map(|item| Operand::of(item, schema))
        .filter(|of| !of.is_null());
    let first = typed.next()?;
    let is_same =
        |of: Operand| of.data_type() == first.data_type() && of.is_char() == first.is_char();
    typed.all(is_same).then_some(first)
}

/// Splits `'literal' IN (…)` into one list for each type of date or timestamp among its columns,
/// and one for all other values. PostgreSQL converts the literal anew for each column, so it loses
/// its time only next to a date. Returns `None` if there is no such literal, or only one list.
pub fn lists_by_type(whole: &InList, schema: &DFSchema) -> Option<Vec<InList>> {
    literal_text(&whole.expr)?;
    let mut lists: Vec<(Option<DataType>, Vec<Expr>)> = Vec::new();
    for item in &whole.list {
        let of = Operand::of(item, schema).data_type().filter(|of| {
            matches!(
                of,
                DataType::Date | DataType::Timestamp | DataType::DateTime
            ) && item.any_column_refs()
        });
        match lists.iter_mut().find(|(known, _)| *known == of) {
            Some((_, list)) => list.push(item.clone()),
            None => lists.push((of, vec![item.clone()])),
        }
    }
    let part = |(_, list)| InList::new(whole.expr.clone(), list, whole.negated);
    (lists.len() > 1).then(|| lists.into_iter().map(part).collect())
}

/// Converts the string literals in `value IN (…)` to timestamps if `value` is a date and another
/// constant of the list is a timestamp. As dates, they would lose their time of day.
///
/// # Errors
/// As [`match_type`].
pub fn with_common_time(list: Vec<Expr>, value: &Expr, schema: &DFSchema) -> Result<Vec<Expr>> {
    if !matches!(value.get_type(schema), Ok(ArrowType::Date32)) {
        return Ok(list);
    }
    let constants = list.iter().filter(|item| !item.any_column_refs());
    let types = constants.map(|item| Operand::of(item, schema));
    let times = types.filter(|of| matches!(of.arrow(), Some(ArrowType::Timestamp(..))));
    match times.max_by_key(|of| of.data_type() == Some(DataType::DateTime)) {
        Some(time) => list
            .into_iter()
            .map(|item| match_type(item, &time))
            .collect(),
        None => Ok(list),
    }
}

/// Converts a literal to the type of the operand that it is compared with. Other expressions stay
/// unchanged.
///
/// # Errors
/// `TYPE_MISMATCH` if a string literal is not a value of that type.
pub fn match_type(expr: Expr, other: &Operand) -> Result<Expr> {
    let _zone = view_texts::zone_of(&expr);
    let Some(data_type) = other.data_type() else {
        return Ok(expr);
    };
    if let (Some(text), Some(element)) = (literal_text(&expr), other.element()) {
        let array = array_text::convert(Value::Text(text.to_owned()), element);
        let array = array.and_then(normalized).map_err(external)?;
        check_digits(text, &array, element)?;
        return scalar(DataType::Array(element), &array);
    }
    if literal_text(&expr).is_some()
        && let Some(field) = &other.field
        && let Some(of) = lists::enum_of(field)
    {
        let to = lists::of_labels(Some(&of), lists::innermost(field).1);
        return Ok(to_labels(expr, to, false));
    }
    if let Some(text) = literal_text(&expr) {
        return Ok(match data_type {
            DataType::Enum => match other.enum_type() {
                Some(of) => lit(enums::literal(text, of).map_err(external)?),
                None => {
                    return refuse!(
                        SyntaxError,
                        "cannot determine the enum type of \"{text}\"; cast it"
                    );
                }
            },
            DataType::Decimal { .. } => match exact_decimal(text.trim()) {
                Some(decimal) => decimal,
                None => {
                    value(text, data_type)?;
                    return refuse!(
                        Unsupported,
                        "not supported: a quoted number with more than {DECIMAL_PRECISION_MAX} \
                         digits next to a NUMERIC(p, s); cast it to NUMERIC"
                    );
                }
            },
            DataType::Json if other.is_text() => json(text)?,
            // Comparisons with a CHAR ignore blanks at the end.
            _ if other.is_char() && text.ends_with(' ') => lit(text.trim_end_matches(' ')),
            DataType::Text | DataType::Json | DataType::File | DataType::Array(_) => expr,
            _ => scalar(data_type, &value(text, data_type)?)?,
        });
    }
    if other.is_float() {
        return Ok(match &expr {
            Expr::Literal(ScalarValue::Int32(Some(v)), _) if v.unsigned_abs() > REAL_WHOLE_MAX => {
                lit(f64::from(*v))
            }
            Expr::Literal(ScalarValue::Int64(Some(v)), _)
                if v.unsigned_abs() > u64::from(REAL_WHOLE_MAX) =>
            {
                lit(*v as f64)
            }
            Expr::Literal(..) => as_double(expr),
            _ => expr,
        });
    }
    if let (true, Expr::Literal(ScalarValue::Float64(Some(v)), _)) = (other.is_decimal(), &expr)
        && let Some(decimal) = exact_decimal(&v.to_string())
    {
        return Ok(decimal);
    }
    Ok(expr)
}

/// Refuses a string literal whose numbers were rounded when it became this array of DECIMAL.
fn check_digits(text: &str, array: &Value, element: ElementType) -> Result<()> {
    let (DataType::Decimal { .. }, Ok(exact)) = (
        element.innermost(),
        ElementType::try_from(DataType::Numeric(None)),
    ) else {
        return Ok(());
    };
    let key_of = |array: Value| {
        let exact = exact.with_dimensions(element.dimensions());
        let array = array_text::convert(array, exact).map_err(external)?;
        Ok::<_, DataFusionError>(array_functions::key(&array))
    };
    match key_of(Value::Text(text.to_owned()))? == key_of(array.clone())? {
        true => Ok(()),
        false => refuse!(
            Unsupported,
            "not supported: a quoted array with more digits than the NUMERIC(p, s)[] next to it; \
             cast both to NUMERIC[]"
        ),
    }
}

/// Converts a DECIMAL column or expression to DOUBLE if it is compared with a FLOAT or DOUBLE,
/// because a DECIMAL cannot represent every DOUBLE. Does the same with an integer that is compared
/// with a REAL, which cannot represent every integer. A VARCHAR next to a CHAR loses its blanks at
/// the end.
pub fn widen(expr: Expr, of: &Operand, other: &Operand) -> Expr {
    if other.is_char() && is_varchar(&expr, of) {
        return rtrim(vec![expr, lit(" ")]);
    }
    let is_rounded =
        other.is_real() && matches!(of.arrow(), Some(ArrowType::Int32 | ArrowType::Int64));
    match !of.is_literal && (is_rounded || (of.is_decimal() && other.is_float())) {
        true => to_double(expr),
        false => expr,
    }
}

/// Returns true for a VARCHAR column, and for a constant with a cast to VARCHAR. The cast of a
/// column does not count, because indexes have the values of such comparisons.
fn is_varchar(expr: &Expr, of: &Operand) -> bool {
    let to = match expr {
        Expr::Cast(cast) => Some(&*cast.field),
        _ => super::conversion::target(expr),
    };
    match to {
        Some(to) => type_names::is_varchar(to) && !expr.any_column_refs(),
        None => of.field.as_deref().is_some_and(convert::is_varchar),
    }
}

/// Same as [`match_type`], but also applies [`widen`] if the other operand is a REAL or a CHAR.
///
/// # Errors
/// As [`match_type`].
pub fn compared_with(expr: Expr, other: &Operand, schema: &DFSchema) -> Result<Expr> {
    if !other.is_real() && !other.is_char() {
        return match_type(expr, other);
    }
    let of = Operand::of(&expr, schema);
    Ok(widen(match_type(expr, other)?, &of, other))
}

/// Converts the constants in `real IN (a, b, …)` to REAL, as PostgreSQL does if there are several
/// and none is a DOUBLE. So `x IN (0.1, 0.2)` can be true, although `x = 0.1` never is.
pub fn as_reals(list: Vec<Expr>, schema: &DFSchema) -> Vec<Expr> {
    let constant = |item: &Expr| {
        item.get_type(schema)
            .ok()
            .filter(|_| !item.any_column_refs())
    };
    let types: Vec<Option<ArrowType>> = list.iter().map(constant).collect();
    if types.iter().flatten().count() < 2 || types.contains(&Some(ArrowType::Float64)) {
        return list;
    }
    let is_exact = |of: &ArrowType| of.is_integer() || of.is_decimal() || numerics::is_numeric(of);
    let items = list.into_iter().zip(types).map(|(item, of)| match of {
        Some(of) if is_exact(&of) => to_type(item, DataType::Float),
        _ => item,
    });
    items.collect()
}

/// Replaces `-0` by 0 in a key by which rows are sorted. DataFusion sorts `-0` before 0, but they
/// are equal.
pub fn without_negative_zero(key: Expr, schema: &DFSchema) -> Expr {
    match key.get_type(schema) {
        Ok(ArrowType::Float64) => key + lit(0.0_f64),
        Ok(ArrowType::Float32) => key + lit(0.0_f32),
        _ => key,
    }
}

/// Converts a date that is compared with a timestamp to `time`, which is the type of the timestamp.
/// DataFusion would convert both to nanoseconds, which end in the year 2262. Also converts a
/// TIMESTAMP to a DATETIME, unless the time zone of the session is UTC, in which both have the same
/// number of microseconds. Other values stay unchanged.
pub fn as_time(expr: Expr, of: Option<&ArrowType>, time: Option<DataType>) -> Expr {
    match (of, time) {
        (Some(of @ ArrowType::Timestamp(..)), Some(DataType::DateTime))
            if !time_zone::is_utc() && !convert::is_instant(of) =>
        {
            to_type(expr, DataType::DateTime)
        }
        (Some(ArrowType::Date32), Some(time)) => postgres::midnight(expr, time),
        _ => expr,
    }
}

/// Converts a DECIMAL literal to DOUBLE if the other operand of a calculation is a FLOAT or DOUBLE.
pub fn widen_literal(expr: Expr, other: &Operand) -> Expr {
    match other.is_float() {
        true => as_double(expr),
        false => expr,
    }
}

fn literal_text(expr: &Expr) -> Option<&str> {
    match expr {
        Expr::Literal(literal, _) => literal.try_as_str().flatten(),
        _ => None,
    }
}

/// Returns a literal of type JSON, with its text in the format of JSONB.
fn json(text: &str) -> Result<Expr> {
    value(text, DataType::Json)?;
    Ok(json_literal(postgres::to_jsonb(text).map_err(external)?))
}

/// Converts a string literal to JSON with the same text. Other expressions stay unchanged.
///
/// # Errors
/// As [`match_type`].
pub fn as_plain_json(expr: Expr) -> Result<Expr> {
    match literal_text(&expr) {
        Some(text) => value(text, DataType::Json).map(|_| json_literal(text.to_owned())),
        None => Ok(expr),
    }
}

fn json_literal(text: String) -> Expr {
    let of = FieldMetadata::new_from_field(&convert::field("", DataType::Json, false));
    Expr::Literal(ScalarValue::Utf8(Some(text)), Some(of))
}

fn value(text: &str, data_type: DataType) -> Result<Value> {
    cast::cast(Value::Text(text.to_owned()), data_type).map_err(external)
}

fn external(error: types::Error) -> DataFusionError {
    DataFusionError::External(Box::new(error))
}

fn scalar(data_type: DataType, value: &Value) -> Result<Expr> {
    Ok(lit(convert::to_scalar(data_type, value)?))
}

/// Parses text as a DECIMAL literal and keeps all digits after the point. Returns None if a DECIMAL
/// cannot have as many.
fn exact_decimal(text: &str) -> Option<Expr> {
    let (mantissa, exponent) = match text.find(['e', 'E']) {
        Some(at) => (&text[..at], text[at + 1..].parse::<i64>().ok()?),
        None => (text, 0),
    };
    let fraction = mantissa.split_once('.').map_or(0, |(_, f)| f.len());
    let scale = i64::try_from(fraction).ok()?.checked_sub(exponent)?.max(0);
    let scale = u8::try_from(scale)
        .ok()
        .filter(|s| *s <= DECIMAL_PRECISION_MAX)?;
    let unscaled = numbers::decimal_from_text(text, DECIMAL_PRECISION_MAX, scale)?;
    let digits = unscaled
        .unsigned_abs()
        .checked_ilog10()
        .map_or(1, |log| log + 1);
    let precision = u8::try_from(digits).ok()?.max(scale).max(1);
    let scale = i8::try_from(scale).ok()?;
    Some(lit(ScalarValue::Decimal128(
        Some(unscaled),
        precision,
        scale,
    )))
}
