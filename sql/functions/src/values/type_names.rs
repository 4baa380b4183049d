//! Types that expressions name, such as `CAST(x AS UUID)` and `x::varchar(3)`.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType as ArrowType, Field, FieldRef};
use datafusion::common::{DataFusionError, Result};
use datafusion::logical_expr::planner::TypePlanner;
use sql_catalog::permissions::Permissions;
use sql_catalog::temporary::PG_TEMP;
use sql_catalog::user_types::{UserTypes, used_types};
use sql_syntax::names::{NOT_RESERVED, QualifiedName, last_part};
use sqlparser::ast::{
    CharacterLength, DataType as Sql, ExactNumberInfo, IntervalFields, ObjectName, TimezoneInfo,
};
use types::SqlState;
use types::limits::{NAME_COLUMN_MAX_CHARS, VECTOR_DIMENSIONS_MAX};
use types::numeric::Digits;
use types::opaque::{OpaqueType, vector};
use types::schema::{Column, Role, TEXT_LENGTH_MAX, TextLength};
use types::user_type::UserType;
use types::value::{DECIMAL_PRECISION_MAX, DataType};

use super::composites::{self, RowType, Shape};
use super::datetime::time_tz::TIMETZ;
use super::interval::LastField;
use super::{convert, domains, enums, lists, wire_types};
use crate::refuse;

/// Metadata key for the modifier of a type, such as the length in `VARCHAR(3)`.
const MODIFIER_KEY: &str = "duet.modifier";
/// The name of the field for a cast to VARCHAR without a length.
const VARCHAR: &str = "varchar";
/// FLOAT(n) with at least this many binary digits is a DOUBLE.
const DOUBLE_DIGITS_MIN: u64 = 25;

/// Finds the types that SQL names, if DataFusion does not know the name or has another type for it.
#[derive(Debug)]
pub struct TypeNames {
    /// The types that statements have created.
    pub types: Option<UserTypes>,
    /// The namespaces in which unqualified names of types are looked up, in order.
    pub namespaces: Vec<String>,
    /// The namespace with the temporary tables of the session.
    pub temporary: Option<String>,
    /// The user who logged in.
    pub user: String,
    /// The role of that user.
    pub role: Role,
}

impl TypeNames {
    /// Returns the type VECTOR, in any namespace, unless a user's type hides it.
    fn vector_type(&self, name: &ObjectName, arguments: &[String]) -> Result<FieldRef> {
        let data_type = DataType::Opaque(OpaqueType::VECTOR);
        let is_valid = |text: &str| {
            text.parse()
                .is_ok_and(|n| (1..=VECTOR_DIMENSIONS_MAX).contains(&n))
        };
        match arguments {
            [] => {
                let of_user = self.user_type(name)?;
                let plain = || Arc::new(convert::field("", data_type, true));
                Ok(of_user.unwrap_or_else(plain))
            }
            [length] if is_valid(length) => Ok(with_modifier(data_type, length)),
            _ => refuse!(
                InvalidValue,
                "dimensions for type vector must be between 1 and {VECTOR_DIMENSIONS_MAX}"
            ),
        }
    }

    /// Returns a field for the user-defined type with this name, or for the row type of the table
    /// with this name. Returns `None` if there is no such type.
    fn user_type(&self, name: &ObjectName) -> Result<Option<FieldRef>> {
        let (Some(types), Some(name)) = (&self.types, QualifiedName::of(name)) else {
            return Ok(None);
        };
        let own = self.temporary.as_ref();
        let namespaces: Vec<&String> = match &name.namespace {
            Some(written) if written == PG_TEMP => own.into_iter().collect(),
            Some(written) => vec![written],
            None => own.into_iter().chain(&self.namespaces).collect(),
        };
        for namespace in &namespaces {
            if let Some(of) = types.find(namespace, &name.name).map_err(external)? {
                return field_of(types, &of).map(Some);
            }
        }
        let (read, catalog) = types.source();
        for namespace in namespaces {
            let found = catalog.table(read, namespace, &name.name);
            let mut found: Vec<_> = found.map_err(external)?.into_iter().collect();
            // The type would show the columns of a table that the catalog hides from the user.
            if Some(namespace) != own && !found.is_empty() {
                let permissions = Permissions::of_user(read, catalog, &self.user, self.role);
                found = permissions.visible(found).map_err(external)?;
            }
            if let Some(table) = found.first() {
                return with_fields(&Shape::of_table(&table.record)).map(Some);
            }
        }
        Ok(None)
    }
}

fn external(error: impl std::error::Error + Send + Sync + 'static) -> DataFusionError {
    DataFusionError::External(Box::new(error))
}

/// Returns the field for a cast to a user-defined type.
fn field_of(types: &UserTypes, of: &UserType) -> Result<FieldRef> {
    Ok(match of {
        UserType::Enum(of) => Arc::new(enums::field("", of, true)),
        UserType::Domain(of) if of.composite.is_some() => {
            domains::field(of, &with_fields(&Shape::base_of(of).map_err(external)?)?)
        }
        UserType::Domain(of) => domains::field(of, &declared(&of.value)),
        UserType::Composite(of) => {
            let (read, catalog) = types.source();
            let used = used_types(read, catalog, of).map_err(external)?;
            with_fields(&Shape::of_composite(of, &used).map_err(external)?)?
        }
    })
}

/// Returns the Arrow field for a composite type or the row type of a table.
///
/// # Errors
/// If the rows have no fields, because Arrow's struct could not describe the type.
fn with_fields(of: &Shape) -> Result<FieldRef> {
    match of {
        Shape::Row(row) if row.fields.is_empty() => {
            refuse!(
                Unsupported,
                "not supported: values of type {}, which has no fields",
                row.name
            )
        }
        of => Ok(Arc::new(of.field(""))),
    }
}

/// Returns the type of an expression or a cast, as the type of a value in a row.
///
/// # Errors
/// Returns an error for a type that a field of a row cannot have.
pub fn shape(field: &Field) -> Result<Shape> {
    if let Some((domain, _)) = domains::of(field) {
        let base = Shape::base_of(&domain).map_err(external)?;
        return Ok(Shape::Domain(Arc::new(domain), Box::new(base)));
    }
    let (item, dimensions) = lists::innermost(field);
    let has_no_column = matches!(item.data_type(), ArrowType::Struct(_))
        || domains::is_used(item)
        || convert::char_length(item).is_some();
    match (field.data_type(), dimensions) {
        (ArrowType::Struct(fields), _) => Ok(Shape::Row(match RowType::of(fields) {
            Some(row) => row,
            None => {
                let named = composites::field_names(fields).zip(fields.iter());
                let named = named.map(|(name, field)| shape(field).map(|of| (name, of)));
                RowType {
                    id: None,
                    name: "record".to_owned(),
                    fields: named.collect::<Result<_>>()?,
                }
            }
        })),
        (_, 1) if has_no_column => Ok(Shape::List(Box::new(shape(item)?))),
        (_, 2..) if has_no_column => refuse!(Unsupported, "{NO_FIELD_TYPE}"),
        _ => column(field).map(|column| Shape::Plain(Box::new(column))),
    }
}

/// The error for a type that [`shape`] cannot describe.
const NO_FIELD_TYPE: &str = "not supported: a field of this type in a row; use TEXT and a cast";

/// Returns a column with the type of an expression or a cast.
fn column(field: &Field) -> Result<Column> {
    let (item, dimensions) = lists::innermost(field);
    let mut column = composites::column_of(lists::data_type(field));
    column.enum_type = enums::of(field)
        .or_else(|| lists::enum_of(field))
        .map(Arc::new);
    column.is_float = convert::is_float(field);
    column.length = convert::char_length(field).map(TextLength::Char);
    match modifier(item) {
        None if column.data_type == DataType::Enum && column.enum_type.is_none() => {
            return refuse!(Unsupported, "{NO_FIELD_TYPE}");
        }
        None | Some(Modifier::Bpchar) => {}
        Some(Modifier::Jsonb) => column.is_jsonb = true,
        Some(Modifier::Name) => column.length = Some(TextLength::Varchar(NAME_COLUMN_MAX_CHARS)),
        Some(Modifier::Byte) => column.length = Some(TextLength::Varchar(1)),
        Some(Modifier::Length(length)) if item.data_type().is_string() => {
            let length = TextLength::Varchar(u32::try_from(length).unwrap_or(u32::MAX));
            column.length = column.length.or(Some(length));
        }
        Some(Modifier::Length(length))
            if convert::opaque_type(item) == Some(OpaqueType::VECTOR) =>
        {
            column.length = u32::try_from(length).ok().map(TextLength::Vector);
        }
        Some(Modifier::Length(digits)) if dimensions == 0 => {
            column.second_digits = u8::try_from(digits).ok();
        }
        Some(Modifier::Digits(digits)) if dimensions == 0 => {
            column.data_type = DataType::Numeric(Some(digits));
        }
        Some(_) => return refuse!(Unsupported, "{NO_FIELD_TYPE}"),
    }
    Ok(column)
}

/// A detail of a type that its Arrow type does not contain, such as a length in parentheses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Modifier {
    /// The maximum number of characters in `VARCHAR(n)` and `CHAR(n)`, or the number of decimal
    /// places of a second in `TIMESTAMP(n)`, `TIME(n)` and `INTERVAL(n)`, or that of dimensions in
    /// `VECTOR(n)`.
    Length(u64),
    /// The precision and scale of a NUMERIC that a DECIMAL cannot represent.
    Digits(Digits),
    /// JSONB, which is JSON in PostgreSQL's format. Names in an object are unique.
    Jsonb,
    /// BPCHAR without a length, which is CHAR(n) for values of any length.
    Bpchar,
    /// The type `name`, whose texts have at most 63 bytes.
    Name,
    /// The type `"char"`, whose values are single bytes.
    Byte,
    /// The fields of `INTERVAL DAY TO MINUTE`, and of similar types.
    Fields(LastField),
}

/// Value of [`MODIFIER_KEY`] for JSONB.
const JSONB: &str = "jsonb";
/// Value of [`MODIFIER_KEY`] for BPCHAR.
const BPCHAR: &str = "bpchar";
/// Value of [`MODIFIER_KEY`] for `name`.
const NAME: &str = "name";
/// Value of [`MODIFIER_KEY`] for `"char"`.
const BYTE: &str = "\"char\"";

/// Returns the modifier of a type that [`TypeNames`] has planned.
pub fn modifier(field: &Field) -> Option<Modifier> {
    let modifier = field.metadata().get(MODIFIER_KEY)?;
    Some(match modifier.parse() {
        Ok(length) => Modifier::Length(length),
        Err(_) if modifier == JSONB => Modifier::Jsonb,
        Err(_) if modifier == BPCHAR => Modifier::Bpchar,
        Err(_) if modifier == NAME => Modifier::Name,
        Err(_) if modifier == BYTE => Modifier::Byte,
        Err(_) => match modifier.split_once(',') {
            Some((precision, scale)) => Modifier::Digits(Digits {
                precision: precision.parse().ok()?,
                scale: scale.parse().ok()?,
            }),
            None => Modifier::Fields(LastField::of(modifier)?),
        },
    })
}

/// Returns the field without its modifier. DataFusion refuses values with different metadata in one
/// column.
pub fn without_modifier(field: &FieldRef) -> FieldRef {
    let mut metadata = field.metadata().clone();
    match metadata.remove(MODIFIER_KEY) {
        Some(_) => Arc::new(field.as_ref().clone().with_metadata(metadata)),
        None => Arc::clone(field),
    }
}

fn with_modifier(data_type: DataType, modifier: &str) -> FieldRef {
    modified(convert::field("", data_type, true), modifier)
}

fn modified(field: Field, modifier: &str) -> FieldRef {
    let mut metadata = field.metadata().clone();
    metadata.insert(MODIFIER_KEY.to_owned(), modifier.to_owned());
    Arc::new(field.with_metadata(metadata))
}

/// Returns the type for a cast whose result has only the metadata of `to`. If a type has neither a
/// name nor metadata, DataFusion keeps that of the operand, and `doc::text` would still be JSON.
fn without_operand_metadata(to: Field) -> FieldRef {
    Arc::new(to.with_name("cast"))
}

impl TypePlanner for TypeNames {
    fn plan_type_field(&self, sql_type: &Sql) -> Result<Option<FieldRef>> {
        let data_type = match sql_type {
            Sql::Uuid => DataType::Uuid,
            Sql::TsVector => DataType::Opaque(OpaqueType::TSVECTOR),
            Sql::TsQuery => DataType::Opaque(OpaqueType::TSQUERY),
            Sql::JSON => DataType::Json,
            Sql::JSONB => return Ok(Some(with_modifier(DataType::Json, JSONB))),
            Sql::Timestamp(Some(digits), TimezoneInfo::WithTimeZone | TimezoneInfo::Tz)
            | Sql::Datetime(Some(digits)) => {
                return Ok(Some(with_modifier(DataType::DateTime, &digits.to_string())));
            }
            Sql::Timestamp(Some(digits), _) => {
                return Ok(Some(with_modifier(
                    DataType::Timestamp,
                    &digits.to_string(),
                )));
            }
            Sql::Time(digits, zone) => return Ok(Some(time_type(*digits, *zone))),
            Sql::Interval {
                fields: None,
                precision: Some(digits),
            } => {
                return Ok(Some(with_modifier(DataType::Interval, &digits.to_string())));
            }
            Sql::Interval {
                fields: Some(fields),
                precision,
            } => return interval_type(fields, *precision).map(Some),
            Sql::Timestamp(None, TimezoneInfo::WithTimeZone | TimezoneInfo::Tz)
            | Sql::Datetime(None) => DataType::DateTime,
            Sql::Timestamp(None, _) => DataType::Timestamp,
            Sql::Float(ExactNumberInfo::None) => {
                return Ok(Some(Arc::new(convert::float("", true))));
            }
            Sql::Float(ExactNumberInfo::Precision(digits)) => match *digits {
                1..DOUBLE_DIGITS_MIN => DataType::Float,
                DOUBLE_DIGITS_MIN..=53 => DataType::Double,
                _ => {
                    return refuse!(
                        SyntaxError,
                        "precision for type float must be between 1 and 53 bits, not {digits}"
                    );
                }
            },
            Sql::Numeric(digits) | Sql::Decimal(digits) | Sql::Dec(digits) => {
                return numeric_type(*digits);
            }
            Sql::Bytea | Sql::Bytes(_) | Sql::Blob(_) => DataType::Bytes,
            Sql::Varchar(Some(length))
            | Sql::CharacterVarying(Some(length))
            | Sql::CharVarying(Some(length)) => return Ok(Some(text_type(length))),
            Sql::Char(length) | Sql::Character(length) => {
                return char_type(length.as_ref()).map(Some);
            }
            Sql::Varchar(None) | Sql::CharacterVarying(None) | Sql::CharVarying(None) => {
                return Ok(Some(convert::field(VARCHAR, DataType::Text, true).into()));
            }
            Sql::Text | Sql::String(_) => {
                let text = convert::field("", DataType::Text, true);
                return Ok(Some(without_operand_metadata(text)));
            }
            Sql::Custom(name, arguments) if is_vector(name, arguments) => {
                return self.vector_type(name, arguments).map(Some);
            }
            Sql::Custom(name, arguments) if arguments.is_empty() => {
                match name.to_string().to_ascii_lowercase().as_str() {
                    // Types of PostgreSQL's catalog.
                    of @ (NAME | BYTE | BPCHAR) => {
                        return Ok(Some(with_modifier(DataType::Text, of)));
                    }
                    of @ ("oid" | "xid") => return Ok(Some(Arc::new(wire_types::whole(of)))),
                    // Stored checks and views of earlier releases name a user's type like this.
                    "regconfig" if let Some(of_user) = self.user_type(name)? => {
                        return Ok(Some(of_user));
                    }
                    other => match DataType::by_name(&other.to_ascii_uppercase()) {
                        Some(data_type) => data_type,
                        None => return Ok(self.user_type(name)?.or_else(|| not_reserved(name))),
                    },
                }
            }
            _ => return Ok(None),
        };
        Ok(Some(Arc::new(convert::field("", data_type, true))))
    }
}

/// Returns the built-in type with a name from [`NOT_RESERVED`]. The parser keeps its quotes.
fn not_reserved(name: &ObjectName) -> Option<FieldRef> {
    let name = QualifiedName::of(name).filter(|of| of.namespace.is_none())?;
    let name = NOT_RESERVED.iter().find(|known| **known == name.name)?;
    let data_type = DataType::by_name(&name.to_ascii_uppercase())?;
    Some(Arc::new(convert::field("", data_type, true)))
}

/// Returns true for `VECTOR`, `VECTOR(n)` and `EMBEDDING(n)`.
fn is_vector(name: &ObjectName, arguments: &[String]) -> bool {
    last_part(name).is_some_and(|name| {
        name == vector::NAME || (name == vector::OTHER_NAME && !arguments.is_empty())
    })
}

/// Returns the type with which a column was declared.
fn declared(column: &Column) -> FieldRef {
    let field = convert::column_field(column, false).with_name("");
    let modifier = match (column.length, column.second_digits, column.data_type) {
        (Some(TextLength::Varchar(length) | TextLength::Char(length)), _, DataType::Text)
        | (Some(TextLength::Vector(length)), _, DataType::Opaque(_)) => length.to_string(),
        (None, Some(digits), _) => digits.to_string(),
        (_, _, DataType::Json) if column.is_jsonb => JSONB.to_owned(),
        (_, None, DataType::Numeric(Some(Digits { precision, scale }))) => {
            format!("{precision},{scale}")
        }
        _ => return Arc::new(field),
    };
    modified(field, &modifier)
}

/// Returns the type TIME, with or without a time zone.
fn time_type(digits: Option<u64>, zone: TimezoneInfo) -> FieldRef {
    let time = match zone {
        TimezoneInfo::WithTimeZone | TimezoneInfo::Tz => TIMETZ,
        TimezoneInfo::None | TimezoneInfo::WithoutTimeZone => DataType::Time,
    };
    match digits {
        Some(digits) => with_modifier(time, &digits.to_string()),
        None => Arc::new(convert::field("", time, true)),
    }
}

/// Returns the type INTERVAL with fields, such as `DAY TO SECOND(3)`.
fn interval_type(fields: &IntervalFields, digits: Option<u64>) -> Result<FieldRef> {
    let fields = fields.to_string();
    let is_plain = LastField::of(&fields) == Some(LastField::Second);
    match digits {
        Some(digits) if is_plain => Ok(with_modifier(DataType::Interval, &digits.to_string())),
        None if is_plain => Ok(Arc::new(convert::field("", DataType::Interval, true))),
        None => Ok(with_modifier(DataType::Interval, &fields)),
        Some(_) => refuse!(
            Unsupported,
            "not supported: a precision after INTERVAL {fields} in a cast"
        ),
    }
}

/// Returns true if the type of a cast is VARCHAR, with or without a length.
pub fn is_varchar(to: &Field) -> bool {
    let has_length = matches!(modifier(to), Some(Modifier::Length(_)));
    convert::data_type(to) == DataType::Text
        && (to.name() == VARCHAR || has_length && !wire_types::is_char(to))
}

/// Returns the type VARCHAR(1).
pub fn letter() -> FieldRef {
    with_modifier(DataType::Text, "1")
}

/// Returns the type NUMERIC with these digits, or `None` if they fit a DECIMAL, which DataFusion
/// knows.
fn numeric_type(digits: ExactNumberInfo) -> Result<Option<FieldRef>> {
    let numeric = DataType::Numeric(None);
    let (precision, scale) = match digits {
        ExactNumberInfo::None => return Ok(Some(Arc::new(convert::field("", numeric, true)))),
        ExactNumberInfo::Precision(precision) => (precision, 0),
        ExactNumberInfo::PrecisionAndScale(precision, scale) => (precision, scale),
    };
    let digits = Digits::new(precision, scale)
        .map_err(|problem| external(SqlState::InvalidValue.invalid(problem)))?;
    let is_decimal = digits.is_plain() && digits.precision <= u16::from(DECIMAL_PRECISION_MAX);
    Ok((!is_decimal).then(|| with_modifier(numeric, &format!("{precision},{scale}"))))
}

/// Returns the type CHAR(n). Without a length it is CHAR(1).
fn char_type(length: Option<&CharacterLength>) -> Result<FieldRef> {
    let length = match length {
        None => 1,
        Some(CharacterLength::IntegerLength { length, .. }) => *length,
        Some(CharacterLength::Max) => u64::MAX,
    };
    match u32::try_from(length) {
        Ok(0) => refuse!(SyntaxError, "length for type char must be at least 1"),
        Ok(length @ 1..=TEXT_LENGTH_MAX) => {
            let field = convert::char("", length, true);
            Ok(modified(field, &length.to_string()))
        }
        _ => refuse!(
            SyntaxError,
            "length for type char cannot exceed {TEXT_LENGTH_MAX}"
        ),
    }
}

fn text_type(length: &CharacterLength) -> FieldRef {
    match length {
        CharacterLength::IntegerLength { length, .. } => {
            with_modifier(DataType::Text, &length.to_string())
        }
        CharacterLength::Max => Arc::new(convert::field("", DataType::Text, true)),
    }
}
