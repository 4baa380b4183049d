//! Converts between the values of the SQL service and PostgreSQL's text and binary formats. Large
//! results, and those from other nodes, are JSON.

use bytes::{Buf, BufMut, BytesMut};
use pgwire::api::Type;
use pgwire::api::results::FieldFormat;
use sql::values::cast;
use sql::values::datetime::is_relative as is_relative_time;
use types::cell::{JsonStyle, to_text, write_json};
use types::interval::{Interval, IntervalStyle};
use types::opaque::{self, Definition, OpaqueType, OpaqueValue};
use types::value::{DECIMAL_PRECISION_MAX, DataType, Value};
use types::{Error, ErrorCode, Result, SqlState, infinity};

use super::{arrays, numeric};

/// Microseconds from 1970-01-01 to 2000-01-01, where PostgreSQL's binary timestamps begin.
const EPOCH_US: i64 = 946_684_800_000_000;
/// Days from 1970-01-01 to 2000-01-01.
const EPOCH_DAYS: i32 = 10_957;

/// Returns PostgreSQL's type for values of a column.
pub fn pg_type(data_type: DataType) -> Type {
    known(data_type.name().oid).unwrap_or(Type::TEXT)
}

/// Returns the type with this object id, unless a statement has created it.
pub fn known(oid: u32) -> Option<Type> {
    let is_of_extension = |of: &&Definition| of.oid == oid || of.array.1 == oid;
    Type::from_oid(oid).or_else(|| {
        let of = opaque::TYPES.iter().copied().find(is_of_extension)?;
        let kind = Type::TEXT.kind().clone();
        Some(Type::new(
            of.postgres.to_owned(),
            oid,
            kind,
            "public".to_owned(),
        ))
    })
}

/// Returns the type for an object id that PostgreSQL does not have. It belongs to an enum type,
/// whose values are sent as texts.
pub fn named(oid: u32) -> Type {
    let kind = Type::TEXT.kind().clone();
    Type::new("enum".to_owned(), oid, kind, String::new())
}

/// Type of a result column.
#[derive(Clone, Debug, PartialEq)]
pub struct ColumnType {
    /// Duet's type, which the cells have.
    pub data_type: DataType,
    /// PostgreSQL's type, which the client sees.
    pub pg: Type,
    /// The modifier of that type, or -1 if it has none.
    pub modifier: i32,
    /// The format in which the client sees intervals.
    pub interval_style: IntervalStyle,
    /// The types of a record's fields, see [`sql::answer::ExactType::fields`].
    pub fields: Vec<u32>,
}

impl ColumnType {
    /// Creates the type of a column. `oid` is the object id of PostgreSQL's type, if it does not
    /// follow from `data_type`.
    pub fn new(data_type: DataType, oid: Option<u32>) -> ColumnType {
        let plain = || pg_type(data_type);
        let pg = oid.map_or_else(plain, |oid| known(oid).unwrap_or_else(|| named(oid)));
        let data_type = match pg {
            // The HTTP API has a single name for REAL and FLOAT.
            Type::FLOAT4 => DataType::Float,
            // The HTTP API calls these types `Text`.
            _ => OpaqueType::by_oid(pg.oid()).map_or(data_type, DataType::Opaque),
        };
        ColumnType {
            data_type,
            pg,
            modifier: modifier(data_type),
            interval_style: IntervalStyle::default(),
            fields: Vec::new(),
        }
    }

    /// Sets the modifier, if there is one that does not follow from the type.
    #[must_use]
    pub fn with_modifier(self, modifier: Option<i32>) -> ColumnType {
        ColumnType {
            modifier: modifier.unwrap_or(self.modifier),
            ..self
        }
    }
}

/// Returns the column type for a type that a client has chosen for a parameter. Returns None if
/// Duet does not have this type. The parameter then takes the type of the value that it is compared
/// with.
pub fn data_type(of: &Type) -> Option<DataType> {
    match *of {
        Type::OID => Some(DataType::BigInt),
        // A DECIMAL has the same object id, but a fixed scale.
        Type::NUMERIC => Some(DataType::Numeric(None)),
        Type::VARCHAR | Type::BPCHAR | Type::NAME | Type::CHAR => Some(DataType::Text),
        // A FILE has the same object id.
        Type::JSON => Some(DataType::Json),
        _ => {
            let mut all = DataType::ALL.into_iter();
            all.find(|known| known.name().oid == of.oid())
        }
    }
}

// ---- Results ----------------------------------------------------------------------------------

/// Appends a cell of a result as a field of a `DataRow` message: its length and its bytes. `cell`
/// is the JSON text of the cell.
///
/// # Errors
/// INTERNAL_ERROR if the cell is not of this type.
pub fn push_field(
    out: &mut BytesMut,
    cell: &str,
    of: &ColumnType,
    format: FieldFormat,
) -> Result<()> {
    match cell {
        "null" => push_typed(out, Value::Null, of, format),
        _ => push_typed(out, value(cell, of.data_type)?, of, format),
    }
}

/// Appends a value of a result as a field, with the same bytes as [`push_field`] for its JSON.
///
/// # Errors
/// INTERNAL_ERROR if the value is not of this type.
pub fn push_result(
    out: &mut BytesMut,
    value: Value,
    of: &ColumnType,
    format: FieldFormat,
) -> Result<()> {
    let has_type = match (&value, of.data_type) {
        (Value::Null, _)
        | (Value::Decimal { .. }, DataType::Decimal { .. })
        | (Value::Numeric(_), DataType::Numeric(_)) => true,
        // Arrays are written from their JSON.
        (Value::Array(_), _) => false,
        (value, data_type) => value.data_type() == Some(data_type),
    };
    if has_type {
        return push_typed(out, value, of, format);
    }
    let mut cell = String::new();
    write_json(&value, JsonStyle::Cell, &mut cell);
    push_field(out, &cell, of, format)
}

/// Appends a value that has the type of its column.
fn push_typed(
    out: &mut BytesMut,
    value: Value,
    of: &ColumnType,
    format: FieldFormat,
) -> Result<()> {
    if value.is_null() {
        out.put_i32(-1);
        return Ok(());
    }
    let at = out.len();
    out.put_i32(0);
    if let Value::Json(list) = &value
        && let Some(element) =
            arrays::element(&of.pg).or_else(|| of.fields.first().copied().map(named))
    {
        arrays::push(out, list, &of.pg, &element, format)?;
    } else if let (FieldFormat::Text, Value::Interval(v)) = (format, &value) {
        out.put_slice(v.text(of.interval_style).as_bytes());
    } else {
        push_value(out, value, &of.pg, format)?;
    }
    // The length fits, because the limit for whole results is lower.
    let length = i32::try_from(out.len() - at - 4).unwrap_or(i32::MAX);
    out[at..at + 4].copy_from_slice(&length.to_be_bytes());
    Ok(())
}

/// Appends a value that is not an array.
pub fn push_value(out: &mut BytesMut, value: Value, of: &Type, format: FieldFormat) -> Result<()> {
    match (format, value, of) {
        (FieldFormat::Text, value, _) => push_text(out, value)?,
        // An object id, which has 32 bits.
        (FieldFormat::Binary, Value::BigInt(id), &Type::OID | &Type::XID | &Type::REGPROC) => {
            out.put_u32(u32::try_from(id).unwrap_or_default());
        }
        (FieldFormat::Binary, Value::Text(letter), &Type::CHAR) => {
            out.put_u8(letter.bytes().next().unwrap_or_default());
        }
        (FieldFormat::Binary, Value::Json(text), &Type::JSONB) => {
            // The version of JSONB's binary format.
            out.put_u8(1);
            out.put_slice(text.as_bytes());
        }
        (FieldFormat::Binary, value, _) => push_binary(out, value),
    }
    Ok(())
}

/// Returns the value that a cell contains.
pub fn value(cell: &str, data_type: DataType) -> Result<Value> {
    let malformed = || {
        let message = format!("a cell of the result is not of type {data_type}");
        Error::new(ErrorCode::InternalError, message)
    };
    let text = match cell.as_bytes().first() {
        Some(b'[') if data_type == DataType::Bytes => {
            let bytes = serde_json::from_str(cell).map_err(|_| malformed())?;
            return Ok(Value::Bytes(bytes));
        }
        Some(b'"') => serde_json::from_str(cell).map_err(|_| malformed())?,
        _ => cell.to_owned(),
    };
    match data_type {
        // `cast` refuses texts that are too large for a row, but a result can contain them.
        DataType::Text | DataType::Enum => Ok(Value::Text(text)),
        DataType::Json | DataType::Array(_) => Ok(Value::Json(text)),
        DataType::File => Ok(Value::File(text)),
        // Keep all digits of the number, even if the type allows fewer.
        DataType::Decimal { .. } => match sql::number(&text) {
            Some(Value::BigInt(whole)) => Ok(Value::Decimal {
                unscaled: whole.into(),
                scale: 0,
            }),
            Some(number @ Value::Decimal { .. }) => Ok(number),
            _ => Err(malformed()),
        },
        _ => cast(Value::Text(text), data_type).map_err(|_| malformed()),
    }
}

fn push_text(out: &mut BytesMut, value: Value) -> Result<()> {
    match value {
        Value::Bytes(_) => {
            out.put_slice(b"\\x");
            out.put_slice(to_text(&value).as_bytes());
        }
        Value::Boolean(value) => out.put_u8(if value { b't' } else { b'f' }),
        Value::Text(text) | Value::Json(text) | Value::File(text) => {
            out.put_slice(text.as_bytes());
        }
        Value::Int(whole) => out.put_slice(itoa::Buffer::new().format(whole).as_bytes()),
        Value::BigInt(whole) => out.put_slice(itoa::Buffer::new().format(whole).as_bytes()),
        // A cast can return another text.
        Value::Opaque(value) => out.put_slice(value.to_string().as_bytes()),
        value => out.put_slice(to_text(&cast(value, DataType::Text)?).as_bytes()),
    }
    Ok(())
}

fn push_binary(out: &mut BytesMut, value: Value) {
    match value {
        // `push_field` writes arrays.
        Value::Null | Value::Array(_) => {}
        Value::Boolean(v) => out.put_u8(v.into()),
        Value::SmallInt(v) => out.put_i16(v),
        Value::Int(v) => out.put_i32(v),
        Value::BigInt(v) => out.put_i64(v),
        Value::Float(v) => out.put_f32(v),
        Value::Double(v) => out.put_f64(v),
        Value::Decimal { .. } | Value::Numeric(_) => numeric::push(out, &to_text(&value)),
        Value::Text(v) | Value::Json(v) | Value::File(v) => out.put_slice(v.as_bytes()),
        Value::Timestamp(v) | Value::DateTime(v) => out.put_i64(match infinity::of_time(v) {
            // PostgreSQL sends the same numbers for infinite times.
            Some(_) => v,
            None => v.saturating_sub(EPOCH_US),
        }),
        Value::Date(v) => out.put_i32(match infinity::of_date(v) {
            Some(_) => v,
            None => v.saturating_sub(EPOCH_DAYS),
        }),
        Value::Time(v) => out.put_i64(v),
        Value::Interval(v) => {
            out.put_i64(v.micros);
            out.put_i32(v.days);
            out.put_i32(v.months);
        }
        Value::Uuid(v) => out.put_slice(&v),
        Value::Bytes(v) => out.put_slice(&v),
        Value::Enum(v) => out.put_slice(v.label.as_bytes()),
        Value::Opaque(v) => out.put_slice(&v.to_binary()),
    }
}

// ---- Parameters -------------------------------------------------------------------------------

/// Reads a parameter. For most types that are not numbers, the result is a text. The SQL service
/// gives it the type that its place in the statement requires.
///
/// # Errors
/// TYPE_MISMATCH if the bytes are not a value of the type.
pub fn parameter(bytes: Option<&[u8]>, format: FieldFormat, of: &Type) -> Result<Value> {
    let Some(bytes) = bytes else {
        return Ok(Value::Null);
    };
    let invalid = || {
        let name = of.name();
        let message = format!("a parameter of type {name} is invalid or not supported in binary");
        SqlState::Unsupported.mismatch(message)
    };
    if format == FieldFormat::Text {
        let text = std::str::from_utf8(bytes).map_err(|_| {
            let message = "invalid byte sequence for encoding \"UTF8\"";
            SqlState::InvalidCharacter.mismatch(message)
        })?;
        return from_text(text, of);
    }
    from_binary(bytes, of).ok_or_else(invalid)
}

fn from_text(text: &str, of: &Type) -> Result<Value> {
    let unchanged = || Value::Text(text.to_owned());
    let Some(data_type) = data_type(of) else {
        return Ok(unchanged());
    };
    let is_time = matches!(
        data_type,
        DataType::Timestamp | DataType::DateTime | DataType::Date | DataType::Time
    );
    if is_time && is_relative_time(text) {
        // The SQL service converts a text such as `today` with the time of the statement.
        return Ok(unchanged());
    }
    Ok(match cast(unchanged(), data_type)? {
        Value::SmallInt(value) => Value::BigInt(value.into()),
        Value::Int(value) => Value::BigInt(value.into()),
        value @ (Value::Boolean(_)
        | Value::BigInt(_)
        | Value::Float(_)
        | Value::Double(_)
        | Value::Text(_)) => value,
        _ => unchanged(),
    })
}

/// Reads a parameter in binary format. Returns None if the bytes are not a value of the type.
pub fn from_binary(bytes: &[u8], of: &Type) -> Option<Value> {
    if let Some(element) = arrays::element(of) {
        return arrays::from_binary(bytes, &element).map(Value::Text);
    }
    let shown = |value: Value| Value::Text(to_text(&value));
    Some(match *of {
        Type::BOOL => Value::Boolean(*bytes.first()? != 0),
        Type::INT2 => Value::BigInt(i16::from_be_bytes(bytes.try_into().ok()?).into()),
        Type::INT4 => Value::BigInt(i32::from_be_bytes(bytes.try_into().ok()?).into()),
        Type::INT8 => Value::BigInt(i64::from_be_bytes(bytes.try_into().ok()?)),
        Type::OID => Value::BigInt(u32::from_be_bytes(bytes.try_into().ok()?).into()),
        Type::CHAR => Value::Text(char::from(*bytes.first()?).to_string()),
        Type::FLOAT4 => Value::Float(f32::from_be_bytes(bytes.try_into().ok()?)),
        Type::FLOAT8 => Value::Double(f64::from_be_bytes(bytes.try_into().ok()?)),
        Type::NUMERIC => Value::Text(numeric::text(bytes)?),
        Type::INTERVAL => shown(Value::Interval(interval(bytes)?)),
        Type::TIMESTAMP | Type::TIMESTAMPTZ => {
            let micros = i64::from_be_bytes(bytes.try_into().ok()?);
            shown(Value::Timestamp(match infinity::of_time(micros) {
                Some(_) => micros,
                None => micros.checked_add(EPOCH_US)?,
            }))
        }
        Type::DATE => {
            let days = i32::from_be_bytes(bytes.try_into().ok()?);
            shown(Value::Date(match infinity::of_date(days) {
                Some(_) => days,
                None => days.checked_add(EPOCH_DAYS)?,
            }))
        }
        Type::TIME => shown(Value::Time(i64::from_be_bytes(bytes.try_into().ok()?))),
        Type::UUID => shown(Value::Uuid(bytes.try_into().ok()?)),
        Type::BYTEA => {
            let hex = to_text(&Value::Bytes(bytes.to_vec()));
            Value::Text(format!("\\x{hex}"))
        }
        // The first byte is the version of the format. COPY also reads `json` here, which has none,
        // and whose text cannot begin with this byte.
        Type::JSONB => utf8(bytes.strip_prefix(&[1]).unwrap_or(bytes))?,
        Type::TEXT
        | Type::VARCHAR
        | Type::BPCHAR
        | Type::NAME
        | Type::JSON
        | Type::XML
        | Type::UNKNOWN => utf8(bytes)?,
        _ if *of == named(of.oid()) => utf8(bytes)?,
        _ => {
            let opaque = OpaqueType::by_oid(of.oid())?;
            shown(Value::Opaque(OpaqueValue::from_binary(opaque, bytes)?))
        }
    })
}

fn utf8(bytes: &[u8]) -> Option<Value> {
    let text = std::str::from_utf8(bytes).ok()?;
    Some(Value::Text(text.to_owned()))
}

/// Reads an interval in binary format. Returns None if the bytes are malformed.
fn interval(mut bytes: &[u8]) -> Option<Interval> {
    let interval = Interval {
        micros: bytes.try_get_i64().ok()?,
        days: bytes.try_get_i32().ok()?,
        months: bytes.try_get_i32().ok()?,
    };
    bytes.is_empty().then_some(interval)
}

/// Returns the type modifier of a column: the precision and the scale of a NUMERIC.
fn modifier(data_type: DataType) -> i32 {
    match data_type {
        DataType::Decimal { precision, scale } if precision < DECIMAL_PRECISION_MAX => {
            ((i32::from(precision) << 16) | i32::from(scale)) + 4
        }
        _ => -1,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value as Json, json};

    use super::*;

    fn field(cell: Json, data_type: DataType, format: FieldFormat) -> Vec<u8> {
        let mut out = BytesMut::new();
        let of = ColumnType::new(data_type, None);
        push_field(&mut out, &cell.to_string(), &of, format).expect("is of the type");
        out.to_vec()
    }

    fn text(cell: Json, data_type: DataType) -> String {
        let field = field(cell, data_type, FieldFormat::Text);
        String::from_utf8(field[4..].to_vec()).expect("is text")
    }

    #[test]
    fn cells_have_postgresqls_text() {
        for (cell, data_type, expected) in [
            (json!(true), DataType::Boolean, "t"),
            (json!(7), DataType::Int, "7"),
            (
                json!("9007199254740993"),
                DataType::BigInt,
                "9007199254740993",
            ),
            (json!(1e20), DataType::Double, "1e+20"),
            (json!(2.0), DataType::Double, "2"),
            (json!(10_000_000.0), DataType::Float, "1e+07"),
            (json!("NaN"), DataType::Double, "NaN"),
            (
                json!("2026-04-18T12:00:00Z"),
                DataType::Timestamp,
                "2026-04-18 12:00:00",
            ),
            (
                json!("2026-04-18T12:00:00.5Z"),
                DataType::DateTime,
                "2026-04-18 12:00:00.5+00",
            ),
            (json!("12:00:00.500000"), DataType::Time, "12:00:00.5"),
            (json!([1, 255]), DataType::Bytes, "\\x01ff"),
            (json!("{\"a\":1}"), DataType::Json, "{\"a\":1}"),
            (
                json!("1.250"),
                DataType::Decimal {
                    precision: 5,
                    scale: 1,
                },
                "1.250",
            ),
            (json!("1.250"), DataType::Numeric(None), "1.250"),
            (json!("NaN"), DataType::Numeric(None), "NaN"),
            (
                json!("1 day 02:00:00"),
                DataType::Interval,
                "1 day 02:00:00",
            ),
            (json!("infinity"), DataType::DateTime, "infinity"),
            (json!("-infinity"), DataType::Date, "-infinity"),
        ] {
            assert_eq!(text(cell, data_type), expected);
        }
        assert_eq!(
            field(Json::Null, DataType::Int, FieldFormat::Text),
            [255; 4]
        );
    }

    #[test]
    fn values_and_their_json_have_the_same_bytes() {
        let decimal = DataType::Decimal {
            precision: 5,
            scale: 2,
        };
        let ints = Value::Array(vec![Value::Int(1), Value::Null]);
        for (value, data_type, oid) in [
            (Value::Null, DataType::Int, None),
            (Value::Boolean(true), DataType::Boolean, None),
            (Value::SmallInt(-7), DataType::SmallInt, None),
            (Value::Int(7), DataType::Int, None),
            (Value::Int(7), DataType::BigInt, None),
            (Value::BigInt(i64::MAX), DataType::BigInt, None),
            (Value::BigInt(16_384), DataType::BigInt, Some(26)),
            (Value::Float(0.1), DataType::Float, None),
            (Value::Double(1e20), DataType::Double, None),
            (Value::Double(f64::NAN), DataType::Double, None),
            (
                Value::Decimal {
                    unscaled: -105,
                    scale: 2,
                },
                decimal,
                None,
            ),
            (Value::Text("a\"b".to_owned()), DataType::Text, None),
            (Value::Timestamp(1_500_000), DataType::Timestamp, None),
            (Value::DateTime(i64::MIN), DataType::DateTime, None),
            (Value::Date(-1), DataType::Date, None),
            (Value::Time(1), DataType::Time, None),
            (Value::Uuid([7; 16]), DataType::Uuid, None),
            (Value::Bytes(vec![0, 255]), DataType::Bytes, None),
            (Value::Json("{\"a\":1}".to_owned()), DataType::Json, None),
            (ints, DataType::Json, Some(1007)),
        ] {
            let of = ColumnType::new(data_type, oid);
            let mut cell = String::new();
            write_json(&value, JsonStyle::Cell, &mut cell);
            for format in [FieldFormat::Text, FieldFormat::Binary] {
                let (mut sent, mut expected) = (BytesMut::new(), BytesMut::new());
                push_result(&mut sent, value.clone(), &of, format).expect("is of the type");
                push_field(&mut expected, &cell, &of, format).expect("is of the type");
                assert_eq!(sent, expected, "{cell}");
            }
        }
    }

    #[test]
    fn infinite_times_have_postgresqls_binary_format() {
        let latest = i64::MAX.to_be_bytes().to_vec();
        let earliest = i32::MIN.to_be_bytes().to_vec();
        for (text, data_type, bytes) in [
            ("infinity", DataType::Timestamp, latest),
            ("-infinity", DataType::Date, earliest),
        ] {
            let sent = field(json!(text), data_type, FieldFormat::Binary);
            assert_eq!(sent[4..], bytes);
            let read = parameter(Some(&bytes), FieldFormat::Binary, &pg_type(data_type));
            assert_eq!(read, Ok(Value::Text(text.to_owned())));
        }
    }

    #[test]
    fn types_of_the_catalog_have_their_binary_format() {
        let binary = |cell: Json, data_type, oid| {
            let mut out = BytesMut::new();
            let of = ColumnType::new(data_type, Some(oid));
            push_field(&mut out, &cell.to_string(), &of, FieldFormat::Binary).expect("fits");
            out.to_vec()
        };
        let oid = binary(json!("16384"), DataType::BigInt, 26);
        assert_eq!(oid, [0, 0, 0, 4, 0, 0, 64, 0]);
        assert_eq!(binary(json!("r"), DataType::Text, 18), [0, 0, 0, 1, b'r']);
        assert_eq!(
            binary(json!("{}"), DataType::Json, 3802),
            [0, 0, 0, 3, 1, b'{', b'}']
        );
        let real = binary(json!(0.5), DataType::Double, 700);
        assert_eq!(real, [0, 0, 0, 4, 0x3f, 0, 0, 0]);
        let mood = 1 << 28;
        assert_eq!(ColumnType::new(DataType::Enum, Some(mood)).pg.oid(), mood);
        let label = binary(json!("ok"), DataType::Enum, mood);
        assert_eq!(label, [0, 0, 0, 2, b'o', b'k']);
    }

    #[test]
    fn intervals_have_postgresqls_binary_format() {
        let text = "1 year 2 mons -3 days +00:00:01.5";
        let sent = field(json!(text), DataType::Interval, FieldFormat::Binary);
        let bytes: [u8; 16] = [
            0, 0, 0, 0, 0, 0x16, 0xe3, 0x60, 0xff, 0xff, 0xff, 0xfd, 0, 0, 0, 14,
        ];
        assert_eq!(sent[..4], [0, 0, 0, 16]);
        assert_eq!(sent[4..], bytes);
        let read = |bytes: &[u8]| from_binary(bytes, &Type::INTERVAL);
        assert_eq!(read(&bytes), Some(Value::Text(text.to_owned())));
        assert_eq!(read(&bytes[1..]), None);
        assert_eq!(read(&[0; 17]), None);
    }

    #[test]
    fn parameters_are_read_in_both_formats() {
        let read =
            |bytes: &[u8], format, of| parameter(Some(bytes), format, &of).expect("is valid");
        let text = |text: &str| Value::Text(text.to_owned());
        assert_eq!(read(b"7", FieldFormat::Text, Type::INT4), Value::BigInt(7));
        assert_eq!(read(b"007", FieldFormat::Text, Type::TEXT), text("007"));
        let truth = read(b"t", FieldFormat::Text, Type::BOOL);
        assert_eq!(truth, Value::Boolean(true));
        let relative = read(b"today", FieldFormat::Text, Type::DATE);
        assert_eq!(relative, text("today"));
        let number = read(&[0, 0, 0, 7], FieldFormat::Binary, Type::INT4);
        assert_eq!(number, Value::BigInt(7));
        let time = read(&[0; 8], FieldFormat::Binary, Type::TIMESTAMPTZ);
        assert_eq!(time, text("2000-01-01T00:00:00Z"));
        let short = parameter(Some(&[7]), FieldFormat::Binary, &Type::INT4);
        assert!(short.is_err_and(|error| error.code == ErrorCode::TypeMismatch));
        assert_eq!(
            parameter(None, FieldFormat::Text, &Type::INT4),
            Ok(Value::Null)
        );
    }
}
