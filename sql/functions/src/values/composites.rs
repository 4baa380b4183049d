//! Composite types and the row types of tables in Arrow.
//!
//! A value is a struct. The metadata of its first field describes the whole type, with the lengths
//! and domains of its fields. This metadata is a part of the Arrow type, so no expression loses it.

use std::collections::BTreeMap;
use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType as ArrowType, Field, Fields};
use serde::{Deserialize, Serialize};
use sql_catalog::work;
use types::ids::TypeId;
use types::schema::{Column, Table};
use types::user_type::{Attribute, Composite, Domain, UserType};
use types::value::{DataType, ElementType};
use types::{Error, ErrorCode, Result};

use super::{convert, lists};
use crate::limits::{COMPOSITE_DEPTH_MAX, COMPOSITE_FIELDS_MAX};

/// Metadata key for the [`RowType`] of a struct, as JSON.
const KEY: &str = "duet.row_type";

/// The type of a value in a row, with everything that is needed to convert values to it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Shape {
    /// A built-in type or an enum type, as a nullable column without a name.
    Plain(Box<Column>),
    /// A row.
    Row(RowType),
    /// A one-dimensional array of rows, domains, enum values or CHAR(n).
    List(Box<Shape>),
    /// A domain and its base type.
    Domain(Arc<Domain>, Box<Shape>),
}

/// A composite type, the row type of a table, or the type of an anonymous record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowType {
    /// The id of a composite type.
    pub id: Option<TypeId>,
    /// The name, for errors.
    pub name: String,
    /// The names and types of the fields.
    pub fields: Vec<(String, Shape)>,
}

/// Returns a nullable column of this type without a name.
pub fn column_of(data_type: DataType) -> Column {
    Column {
        id: 0,
        name: String::new(),
        data_type,
        is_float: false,
        is_jsonb: false,
        has_own_name: false,
        length: None,
        second_digits: None,
        enum_type: None,
        domain: None,
        nullable: true,
        checked_by: None,
        default: None,
        generated: None,
        missing: None,
        comment: None,
    }
}

impl Shape {
    /// Returns the type of a column.
    pub fn of_column(column: &Column) -> Shape {
        let plain = Shape::Plain(Box::new(Column {
            name: String::new(),
            id: 0,
            domain: None,
            nullable: true,
            checked_by: None,
            default: None,
            generated: None,
            missing: None,
            ..column.clone()
        }));
        match &column.domain {
            Some(domain) => Shape::Domain(Arc::clone(domain), Box::new(plain)),
            None => plain,
        }
    }

    /// Returns the row type of a table or view.
    pub fn of_table(table: &Table) -> Shape {
        let fields = table.columns.iter();
        let fields = fields.map(|column| (column.name.clone(), Shape::of_column(column)));
        Shape::Row(RowType {
            id: None,
            name: table.name.clone(),
            fields: fields.collect(),
        })
    }

    /// Returns a composite type. `types` must contain the types that its fields use, directly or
    /// through other composite types.
    ///
    /// # Errors
    /// `INVALID_INPUT` beyond [`COMPOSITE_DEPTH_MAX`] or [`COMPOSITE_FIELDS_MAX`].
    pub fn of_composite(of: &Composite, types: &BTreeMap<TypeId, UserType>) -> Result<Shape> {
        Resolver { types, fields: 0 }.composite(of, 1)
    }

    /// Returns the base type of a domain.
    ///
    /// # Errors
    /// Those of [`Shape::of_composite`].
    pub fn base_of(domain: &Domain) -> Result<Shape> {
        match &domain.composite {
            Some(of) => Shape::of_composite(of, &BTreeMap::new()),
            None => Ok(Shape::of_column(&domain.value)),
        }
    }

    /// Returns the base type of a domain, and otherwise the type itself.
    pub fn base(&self) -> &Shape {
        match self {
            Shape::Domain(_, base) => base,
            other => other,
        }
    }

    /// Returns the name of the type, for errors.
    pub fn name(&self) -> String {
        match self {
            Shape::Plain(column) => super::enums::type_name(column).to_owned(),
            Shape::Row(row) => row.name.clone(),
            Shape::List(item) => format!("{}[]", item.name()),
            Shape::Domain(domain, _) => domain.name.clone(),
        }
    }

    /// Returns a nullable Arrow field for values of the type.
    pub fn field(&self, name: &str) -> Field {
        match self {
            Shape::Plain(column) => convert::exact_field(column, false).with_name(name),
            Shape::Domain(_, base) => base.field(name),
            Shape::Row(row) => Field::new(name, ArrowType::Struct(row.arrow_fields()), true),
            Shape::List(item) => {
                if let Shape::Plain(column) = item.base() {
                    if let Some(of) = &column.enum_type {
                        return lists::of_labels(Some(of), 1).with_name(name);
                    }
                    if let Ok(element) = ElementType::try_from(column.data_type) {
                        return lists::field(name, element, true);
                    }
                }
                let item = item.field(Field::LIST_FIELD_DEFAULT_NAME);
                Field::new(name, ArrowType::List(Arc::new(item)), true)
            }
        }
    }
}

impl RowType {
    /// Returns the type of a struct, or `None` for a record such as `ROW(1, 2)`.
    pub fn of(fields: &Fields) -> Option<RowType> {
        serde_json::from_str(fields.first()?.metadata().get(KEY)?).ok()
    }

    /// Returns the fields of the struct.
    pub fn arrow_fields(&self) -> Fields {
        let fields = self.fields.iter().map(|(name, shape)| shape.field(name));
        let mut fields: Vec<Field> = fields.collect();
        if let Some(first) = fields.first_mut() {
            let mut metadata = first.metadata().clone();
            let definition = serde_json::to_string(self).expect("the type has only string keys");
            metadata.insert(KEY.to_owned(), definition);
            first.set_metadata(metadata);
        }
        fields.into()
    }
}

/// Returns true for values with a [`RowType`], and for arrays of them.
pub fn has_row_type(of: &ArrowType) -> bool {
    match of {
        ArrowType::Struct(fields) => is_described(fields),
        ArrowType::List(item) => has_row_type(item.data_type()),
        _ => false,
    }
}

fn is_described(fields: &Fields) -> bool {
    let first = fields.first();
    first.is_some_and(|first| first.metadata().contains_key(KEY))
}

/// Returns the names that SQL has for the fields of a struct.
pub fn field_names(fields: &Fields) -> impl Iterator<Item = String> {
    let is_described = is_described(fields);
    let names = fields.iter().map(|field| field.name()).enumerate();
    names.map(move |(at, name)| match is_described {
        true => name.clone(),
        false => convert::member_name(at, name),
    })
}

/// Returns the Arrow field for the values in one field of a struct.
pub fn extracted(field: &Field) -> Field {
    let mut metadata = field.metadata().clone();
    metadata.remove(KEY);
    field.clone().with_metadata(metadata).with_nullable(true)
}

/// Returns true if equal values of a field's type also have equal Arrow forms. This is false for
/// NUMERIC, for example, because 1.5 equals 1.50.
pub fn has_plain_equality(field: &Field) -> bool {
    if let ArrowType::Struct(fields) = lists::innermost(field).0.data_type() {
        return fields.iter().all(|field| has_plain_equality(field));
    }
    convert::sorts_like_keys(match lists::data_type(field) {
        DataType::Array(element) => element.innermost(),
        other => other,
    })
}

/// Replaces the ids of types in the fields of composite types with the types.
struct Resolver<'a> {
    types: &'a BTreeMap<TypeId, UserType>,
    /// Number of fields so far.
    fields: usize,
}

impl Resolver<'_> {
    fn composite(&mut self, of: &Composite, depth: usize) -> Result<Shape> {
        work::step(of.attributes.len())?;
        self.fields += of.attributes.len();
        if depth > COMPOSITE_DEPTH_MAX || self.fields > COMPOSITE_FIELDS_MAX {
            let message = format!(
                "a composite type can have at most {COMPOSITE_FIELDS_MAX} fields in at most \
                 {COMPOSITE_DEPTH_MAX} levels, including those of the types that it contains"
            );
            return Err(Error::new(ErrorCode::InvalidInput, message));
        }
        let mut fields = Vec::with_capacity(of.attributes.len());
        for attribute in &of.attributes {
            let shape = match (self.element(attribute, depth)?, attribute.is_array) {
                (element, true) => Shape::List(Box::new(element)),
                (element, false) => element,
            };
            fields.push((attribute.column.name.clone(), shape));
        }
        Ok(Shape::Row(RowType {
            id: Some(of.id),
            name: of.name.clone(),
            fields,
        }))
    }

    /// Returns the type of a field, or of its elements if `is_array` is set.
    fn element(&mut self, attribute: &Attribute, depth: usize) -> Result<Shape> {
        let Some(id) = attribute.user_type else {
            return Ok(Shape::of_column(&attribute.column));
        };
        match self.types.get(&id) {
            Some(UserType::Enum(of)) => Ok(Shape::Plain(Box::new(Column {
                enum_type: Some(Arc::clone(of)),
                ..column_of(DataType::Enum)
            }))),
            Some(UserType::Domain(of)) => {
                let base = match &of.composite {
                    Some(base) => self.composite(base, depth + 1)?,
                    None => Shape::of_column(&of.value),
                };
                Ok(Shape::Domain(Arc::clone(of), Box::new(base)))
            }
            Some(UserType::Composite(of)) => self.composite(of, depth + 1),
            None => {
                let message = format!("the type of field {} is missing", attribute.column.name);
                Err(Error::new(ErrorCode::InternalError, message))
            }
        }
    }
}
