//! Parses the types of columns. PostgreSQL's names for the same types are accepted too.

use sqlparser::tokenizer::Token;
use types::limits::{ARRAY_DIMENSIONS_MAX, NAME_COLUMN_MAX_CHARS, VECTOR_DIMENSIONS_MAX};
use types::numeric::Digits;
use types::opaque::{OpaqueType, vector};
use types::schema::{Column, SECOND_DIGITS_MAX, TEXT_LENGTH_MAX, TextLength};
use types::value::{DECIMAL_PRECISION_MAX, DataType, ElementType};
use types::{Result, SqlState};

use super::clauses::collation;
use super::dialect::BoundedDialect;
use super::tokens::{Tokens, invalid, unsupported};
use crate::array_names;
use crate::names::{self, NOT_RESERVED, QualifiedName};
use crate::unsupported;

/// The precisions n for which FLOAT(n) is a DOUBLE, as in PostgreSQL. With a smaller n it is a
/// REAL.
const DOUBLE_PRECISIONS: std::ops::RangeInclusive<u8> = 25..=53;

/// The fields to which PostgreSQL can restrict an INTERVAL, as in `INTERVAL DAY TO MINUTE`.
const INTERVAL_FIELDS: [&str; 5] = ["YEAR", "MONTH", "DAY", "HOUR", "MINUTE"];
/// The fields with which an INTERVAL has the same values as without them.
const ALL_INTERVAL_FIELDS: [&[&str]; 3] = [
    &["DAY", "TO", "SECOND"],
    &["HOUR", "TO", "SECOND"],
    &["SECOND"],
];

/// The type of a column as it was declared.
pub(super) struct ColumnType {
    pub data_type: DataType,
    /// True for a DOUBLE that was declared as FLOAT.
    pub is_float: bool,
    /// True for JSONB and for arrays of it.
    pub is_jsonb: bool,
    /// See [`types::schema::Column::has_own_name`].
    pub has_own_name: bool,
    /// The length of a VARCHAR(n), CHAR(n) or VECTOR(n).
    pub length: Option<TextLength>,
    /// The precision of a TIMESTAMP(n), TIMESTAMPTZ(n), TIME(n) or INTERVAL(n).
    pub second_digits: Option<u8>,
    /// The name of a type that is not built in. `data_type` is then `Enum`, or an array of TEXT.
    /// An unqualified name from [`NOT_RESERVED`] is here too, with its built-in `data_type`.
    pub type_name: Option<QualifiedName>,
}

impl From<DataType> for ColumnType {
    fn from(data_type: DataType) -> ColumnType {
        ColumnType {
            data_type,
            is_float: false,
            is_jsonb: false,
            has_own_name: false,
            length: None,
            second_digits: None,
            type_name: None,
        }
    }
}

/// Parses a type, which may be an array: `INT[]`, `INT[3]`, `INT ARRAY` or `INT[][]`.
pub(super) fn column_type(tokens: &mut Tokens<'_>) -> Result<ColumnType> {
    let element = element_type(tokens)?;
    with_brackets(tokens, element)
}

/// Parses the type of a field of a composite type. The flag is true for an array of CHAR(n) or of a
/// user-defined type. The length or the type name in the result then describes the elements.
pub(super) fn attribute_type(tokens: &mut Tokens<'_>) -> Result<(ColumnType, bool)> {
    let element = element_type(tokens)?;
    if matches!(element.length, Some(TextLength::Char(_))) && dimension(tokens)? {
        return Ok((element, true));
    }
    let declared = with_brackets(tokens, element)?;
    let is_array = matches!(declared.data_type, DataType::Array(_));
    let is_array = is_array && declared.type_name.is_some();
    Ok((declared, is_array))
}

/// Parses the brackets after the type of an array's elements, if there are any.
fn with_brackets(tokens: &mut Tokens<'_>, element: ColumnType) -> Result<ColumnType> {
    let at = tokens.location();
    let is_array = match tokens.take_words(&["ARRAY"]) {
        true => {
            dimension(tokens)?;
            true
        }
        false => dimension(tokens)?,
    };
    if !is_array {
        return Ok(element);
    }
    let mut dimensions = 1;
    while dimension(tokens)? {
        dimensions += 1;
    }
    if dimensions > ARRAY_DIMENSIONS_MAX {
        let message = format!(
            "number of array dimensions ({dimensions}) exceeds the maximum allowed \
             ({ARRAY_DIMENSIONS_MAX})"
        );
        return Err(invalid(&message, at).with_state(SqlState::LimitExceeded));
    }
    if let Some(TextLength::Char(_)) = element.length {
        return Err(unsupported(
            "not supported: arrays of CHAR(n); use VARCHAR(n)[]",
            at,
        ));
    }
    if element
        .second_digits
        .is_some_and(|digits| digits < SECOND_DIGITS_MAX)
    {
        let message = "arrays of times with a precision are not supported, because the elements \
                       would not be rounded; leave out the precision";
        return Err(unsupported(message, at));
    }
    // An array of an enum type has the data type TEXT[]; `type_name` names the enum type.
    let of = ElementType::try_from(match element.data_type {
        DataType::Enum => DataType::Text,
        other => other,
    });
    let of = of.map_err(|error| invalid(&error.to_string(), at))?;
    Ok(ColumnType {
        length: element.length,
        is_jsonb: element.is_jsonb,
        has_own_name: element.has_own_name,
        type_name: element.type_name,
        ..DataType::Array(of.with_dimensions(dimensions)).into()
    })
}

/// Takes the collation of a column with this type, if it is next; see [`collation`].
pub(super) fn collation_of(tokens: &mut Tokens<'_>, declared: &ColumnType) -> Result<bool> {
    let at = tokens.location();
    let found = collation(tokens)?;
    let name = declared.type_name.as_ref().filter(|_| found);
    let built_in = name.and_then(|of| quoted_built_in(&of.name, declared.data_type));
    let of = built_in.as_ref().unwrap_or(declared).data_type;
    let item = match of {
        DataType::Array(item) => item.innermost(),
        of => of,
    };
    if found && item != DataType::Text {
        let of = of.name().postgres;
        let message = format!("collations are not supported by type {of}");
        return Err(unsupported(&message, at));
    }
    Ok(found)
}

/// Takes `[]` or `[n]`. As in PostgreSQL, the length has no effect.
fn dimension(tokens: &mut Tokens<'_>) -> Result<bool> {
    if !tokens.take(&Token::LBracket) {
        return Ok(false);
    }
    if tokens.at_number() {
        let _length: u32 = tokens.number("a length")?;
    }
    tokens.expect(&Token::RBracket)?;
    Ok(true)
}

fn element_type(tokens: &mut Tokens<'_>) -> Result<ColumnType> {
    // Built-in types can be qualified, as in `pg_catalog.int4`.
    let is_qualified = tokens.take_words(&["PG_CATALOG"]);
    if is_qualified && !tokens.take(&Token::Period) {
        tokens.step_back();
    }
    let is_of_user = tokens.peek_quoted().is_some_and(may_be_of_user);
    let word = tokens.name_or_string_any("a type")?.to_ascii_uppercase();
    if is_of_user && !is_qualified && !tokens.at(&Token::LParen) && !tokens.peek_words(&["VARYING"])
    {
        tokens.step_back();
        return user_type(tokens);
    }
    let data_type = match word.as_str() {
        "FLOAT" => return float(tokens),
        "VECTOR" if !tokens.at(&Token::Period) => return vector(tokens),
        "VARCHAR" => return varchar(tokens),
        "CHAR" | "CHARACTER" => {
            return match tokens.take_words(&["VARYING"]) {
                true => varchar(tokens),
                false => char(tokens),
            };
        }
        // BPCHAR(n) is another name of CHAR(n) in PostgreSQL. Without a length, BPCHAR would be a
        // different type.
        "BPCHAR" if tokens.at(&Token::LParen) => return char(tokens),
        "BPCHAR" => {
            tokens.step_back();
            let message = "not supported: columns of type BPCHAR without a length; use CHAR(n) or \
                           TEXT";
            return Err(tokens.unsupported(message));
        }
        "NAME" if !tokens.at(&Token::Period) => {
            return Ok(ColumnType {
                length: Some(TextLength::Varchar(NAME_COLUMN_MAX_CHARS)),
                ..DataType::Text.into()
            });
        }
        "DOUBLE" => {
            let _precision = tokens.take_words(&["PRECISION"]);
            DataType::Double
        }
        "DECIMAL" | "NUMERIC" => decimal(tokens)?,
        "TIMESTAMP" | "TIME" => return time(tokens, &word),
        "INTERVAL" => return interval(tokens),
        _ => match DataType::by_name(&word) {
            Some(time @ (DataType::DateTime | DataType::Opaque(OpaqueType::TIMETZ))) => {
                return Ok(ColumnType {
                    second_digits: second_digits(tokens)?,
                    ..time.into()
                });
            }
            Some(data_type) if !tokens.at(&Token::Period) => data_type,
            _ => {
                if let Some(array) = named_array(&word) {
                    return Ok(array);
                }
                tokens.step_back();
                return user_type(tokens);
            }
        },
    };
    if tokens.take(&Token::LParen) {
        tokens.step_back();
        return Err(tokens.unsupported(&format!(
            "{word}(n) is not supported, because the length would not be checked; write {word}"
        )));
    }
    let name = word.to_ascii_lowercase();
    let may_be_hidden = !is_qualified && NOT_RESERVED.contains(&name.as_str());
    Ok(ColumnType {
        is_jsonb: word == "JSONB",
        type_name: may_be_hidden.then_some(QualifiedName {
            namespace: None,
            name,
        }),
        has_own_name: word == "JSON",
        ..data_type.into()
    })
}

/// Returns true if CREATE TYPE accepts this quoted name, such as `"Name"`, although it would be
/// that of a built-in type without its quotes.
fn may_be_of_user(name: &str) -> bool {
    name == "character" || (name.contains(char::is_uppercase) && !names::is_built_in_type(name))
}

/// Returns the built-in type that a quoted name, such as `"FLOAT"`, means if no user's type has it.
/// It has the dimensions of `parsed`, the type that [`column_type`] has returned.
pub(super) fn quoted_built_in(name: &str, parsed: DataType) -> Option<ColumnType> {
    let is_word = (name.bytes()).all(|of| of.is_ascii_alphanumeric() || of == b'_');
    if !may_be_of_user(name) || !is_word {
        return None;
    }
    let brackets = match parsed {
        DataType::Array(of) => "[]".repeat(of.dimensions()),
        _ => String::new(),
    };
    let (text, dialect) = (format!("{name}{brackets}"), BoundedDialect::new());
    let parsed = Tokens::new(&text, &dialect).and_then(|mut tokens| column_type(&mut tokens));
    parsed.ok().filter(|of| of.type_name.is_none())
}

/// Gives a column the built-in type that a quoted name, such as `"FLOAT"`, means if no user's type
/// has it. Returns false if there is none.
pub fn set_built_in_type(column: &mut Column, name: &str) -> bool {
    let Some(of) = quoted_built_in(name, column.data_type) else {
        return false;
    };
    (column.data_type, column.length) = (of.data_type, of.length);
    (column.is_float, column.is_jsonb) = (of.is_float, of.is_jsonb);
    column.has_own_name = of.has_own_name;
    true
}

/// Returns the type for PostgreSQL's internal name of an array type, such as `_INT4`.
fn named_array(word: &str) -> Option<ColumnType> {
    let element = array_names::element(word)?;
    let of = DataType::by_name(element).unwrap_or(DataType::Text);
    Some(ColumnType {
        is_jsonb: element == "JSONB",
        has_own_name: matches!(element, "JSON" | "VARCHAR"),
        length: (element == "NAME").then_some(TextLength::Varchar(NAME_COLUMN_MAX_CHARS)),
        ..DataType::Array(of.try_into().ok()?).into()
    })
}

/// Parses the name of a type that CREATE TYPE has created. The planner looks it up.
fn user_type(tokens: &mut Tokens<'_>) -> Result<ColumnType> {
    let at = tokens.location();
    let type_name = tokens.qualified_name("a type")?;
    // User-defined types take no length, so a name with one means PostgreSQL's built-in type.
    if tokens.at(&Token::LParen) && [vector::NAME, vector::OTHER_NAME].contains(&&*type_name.name) {
        return vector(tokens);
    }
    if tokens.at(&Token::LParen)
        && let Some(message) = unsupported::of_name(&type_name.name)
    {
        return Err(unsupported(&message, at));
    }
    if tokens.at(&Token::LParen) {
        let message = format!("type modifier is not allowed for type \"{type_name}\"");
        return Err(tokens.error(&message));
    }
    Ok(ColumnType {
        type_name: Some(type_name),
        ..DataType::Enum.into()
    })
}

/// Parses the length of `VARCHAR(n)`. VARCHAR without a length is TEXT.
fn varchar(tokens: &mut Tokens<'_>) -> Result<ColumnType> {
    let length = length(tokens, "varchar", TEXT_LENGTH_MAX)?;
    Ok(ColumnType {
        has_own_name: length.is_none(),
        length: length.map(TextLength::Varchar),
        ..DataType::Text.into()
    })
}

/// Parses the length of `CHAR(n)`. CHAR without a length is CHAR(1).
fn char(tokens: &mut Tokens<'_>) -> Result<ColumnType> {
    let length = length(tokens, "char", TEXT_LENGTH_MAX)?.unwrap_or(1);
    Ok(ColumnType {
        length: Some(TextLength::Char(length)),
        ..DataType::Text.into()
    })
}

/// Parses the dimensions of `VECTOR(n)`.
fn vector(tokens: &mut Tokens<'_>) -> Result<ColumnType> {
    Ok(ColumnType {
        length: length(tokens, vector::NAME, VECTOR_DIMENSIONS_MAX)?.map(TextLength::Vector),
        ..DataType::Opaque(OpaqueType::VECTOR).into()
    })
}

fn length(tokens: &mut Tokens<'_>, type_name: &str, most: u32) -> Result<Option<u32>> {
    if !tokens.take(&Token::LParen) {
        return Ok(None);
    }
    let at = tokens.location();
    let length: u32 = tokens.number("a length")?;
    tokens.expect(&Token::RParen)?;
    let problem = match length {
        0 => "must be at least 1".to_owned(),
        _ if length <= most => return Ok(Some(length)),
        _ => format!("cannot exceed {most}"),
    };
    let message = format!("length for type {type_name} {problem}");
    Err(invalid(&message, at))
}

/// Parses the precision of `FLOAT(n)`, in bits. FLOAT without a precision is a DOUBLE.
fn float(tokens: &mut Tokens<'_>) -> Result<ColumnType> {
    let declared_as_float = ColumnType {
        is_float: true,
        ..DataType::Double.into()
    };
    let at = tokens.location();
    if !tokens.take(&Token::LParen) {
        return Ok(declared_as_float);
    }
    let precision: u8 = tokens.number("a precision")?;
    tokens.expect(&Token::RParen)?;
    match precision {
        0 => Err(invalid(
            "precision for type float must be at least 1 bit",
            at,
        )),
        precision if DOUBLE_PRECISIONS.contains(&precision) => Ok(declared_as_float),
        precision if precision < *DOUBLE_PRECISIONS.start() => Ok(DataType::Float.into()),
        _ => Err(invalid(
            "precision for type float must be less than 54 bits",
            at,
        )),
    }
}

/// Parses `(precision)` or `(precision, scale)`. Without them, or if a DECIMAL cannot represent
/// them, the type is NUMERIC.
fn decimal(tokens: &mut Tokens<'_>) -> Result<DataType> {
    let at = tokens.location();
    if !tokens.take(&Token::LParen) {
        return Ok(DataType::Numeric(None));
    }
    let precision: u32 = tokens.number("a precision")?;
    let scale = match tokens.take(&Token::Comma) {
        true if tokens.take(&Token::Minus) => -i64::from(tokens.number::<u32>("a scale")?),
        true => i64::from(tokens.number::<u32>("a scale")?),
        false => 0,
    };
    tokens.expect(&Token::RParen)?;
    let digits = Digits::new(precision.into(), scale).map_err(|message| invalid(&message, at))?;
    Ok(match (u8::try_from(precision), u8::try_from(scale)) {
        (Ok(precision @ ..=DECIMAL_PRECISION_MAX), Ok(scale)) if digits.is_plain() => {
            DataType::Decimal { precision, scale }
        }
        _ => DataType::Numeric(Some(digits)),
    })
}

/// Parses the precision and the time zone of a TIMESTAMP or TIME. All values are in UTC, but
/// PostgreSQL clients convert a TIMESTAMP only if it is WITH TIME ZONE.
fn time(tokens: &mut Tokens<'_>, word: &str) -> Result<ColumnType> {
    let second_digits = second_digits(tokens)?;
    let data_type = match word {
        "TIME" if tokens.take_words(&["WITH", "TIME", "ZONE"]) => {
            DataType::Opaque(OpaqueType::TIMETZ)
        }
        "TIME" => DataType::Time,
        _ if tokens.take_words(&["WITH", "TIME", "ZONE"]) => DataType::DateTime,
        _ => DataType::Timestamp,
    };
    if matches!(data_type, DataType::Time | DataType::Timestamp) {
        let _default = tokens.take_words(&["WITHOUT", "TIME", "ZONE"]);
    }
    Ok(ColumnType {
        second_digits,
        ..data_type.into()
    })
}

/// Parses the fields and the precision of an INTERVAL.
fn interval(tokens: &mut Tokens<'_>) -> Result<ColumnType> {
    let is_complete = ALL_INTERVAL_FIELDS
        .iter()
        .any(|words| tokens.take_words(words));
    let mut fields = INTERVAL_FIELDS.iter();
    if !is_complete && fields.any(|field| tokens.peek_words(&[*field])) {
        let message = "columns of type INTERVAL with fields such as DAY TO MINUTE are not \
                       supported; leave them out";
        return Err(tokens.unsupported(message));
    }
    Ok(ColumnType {
        second_digits: second_digits(tokens)?,
        ..DataType::Interval.into()
    })
}

/// Parses the precision of a time: the number of decimal places of a second. As in PostgreSQL, a
/// precision above the maximum is reduced to the maximum.
fn second_digits(tokens: &mut Tokens<'_>) -> Result<Option<u8>> {
    if !tokens.take(&Token::LParen) {
        return Ok(None);
    }
    let digits: u8 = tokens.number("a precision")?;
    tokens.expect(&Token::RParen)?;
    Ok(Some(digits.min(SECOND_DIGITS_MAX)))
}
