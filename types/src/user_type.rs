//! The types that statements have created: enum types, domains and composite types.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::enum_type::EnumType;
use crate::ids::{NamespaceId, TableId, TypeId, WallTimeUs};
use crate::schema::{Check, Column, DefaultExpr};

/// A domain: another type with a default and constraints of its own. The definition of each column
/// contains its domain, so a write needs no other record to check the constraints.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Domain {
    /// Id of the type.
    pub id: TypeId,
    /// Name of the namespace.
    pub namespace: String,
    /// Name, unique among the types of the namespace.
    pub name: String,
    /// The type and the default of the values, as a nullable column. The conditions of `checks`
    /// refer to it by its name, which is `value`.
    pub value: Column,
    /// True if values can be NULL.
    pub nullable: bool,
    /// CHECK constraints. Values for which the condition is false are refused.
    pub checks: Vec<Check>,
    /// The base type, if it is a composite type. The type of `value` then has no meaning.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub composite: Option<Arc<Composite>>,
}

/// A composite type: a row with named fields. Only expressions can have this type.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Composite {
    /// Id of the type.
    pub id: TypeId,
    /// Name of the namespace.
    pub namespace: String,
    /// Name, unique among the types of the namespace.
    pub name: String,
    /// The fields, in order.
    pub attributes: Vec<Attribute>,
}

/// A field of a composite type.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attribute {
    /// The name of the field, and its type unless `user_type` is set.
    pub column: Column,
    /// The enum type, domain or composite type of the field.
    pub user_type: Option<TypeId>,
    /// True if the field is an array of the type that `user_type` or `column` names.
    pub is_array: bool,
}

impl Composite {
    /// Returns the ids of the types that statements have created and that the fields have.
    pub fn used_types(&self) -> Vec<TypeId> {
        let attributes = self.attributes.iter();
        attributes.filter_map(|of| of.user_type).collect()
    }
}

/// An enum type, a domain or a composite type.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum UserType {
    /// An enum type.
    Enum(Arc<EnumType>),
    /// A domain.
    Domain(Arc<Domain>),
    /// A composite type.
    Composite(Arc<Composite>),
}

/// The record of a type in the catalog.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TypeRecord {
    /// Id of the namespace.
    pub namespace_id: NamespaceId,
    /// The type.
    pub definition: UserType,
    /// The tables and views that have columns of this type. The list may also contain tables and
    /// views that no longer have such a column.
    pub used_by: Vec<TableId>,
    /// Time of creation.
    pub created_at: WallTimeUs,
    /// The text of COMMENT ON.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub comment: Option<String>,
}

impl UserType {
    /// Returns the id of the type.
    pub fn id(&self) -> TypeId {
        match self {
            UserType::Enum(of) => of.id,
            UserType::Domain(of) => of.id,
            UserType::Composite(of) => of.id,
        }
    }

    /// Returns the name of the namespace.
    pub fn namespace(&self) -> &str {
        match self {
            UserType::Enum(of) => &of.namespace,
            UserType::Domain(of) => &of.namespace,
            UserType::Composite(of) => &of.namespace,
        }
    }

    /// Returns the name without its namespace.
    pub fn name(&self) -> &str {
        match self {
            UserType::Enum(of) => &of.name,
            UserType::Domain(of) => &of.name,
            UserType::Composite(of) => &of.name,
        }
    }

    /// Returns the ids of the types that the definition of this type names.
    pub fn used_types(&self) -> Vec<TypeId> {
        match self {
            UserType::Enum(_) => Vec::new(),
            UserType::Domain(of) => of.composite.iter().map(|base| base.id).collect(),
            UserType::Composite(of) => of.used_types(),
        }
    }

    /// Returns the name with its namespace: `namespace.name`.
    pub fn qualified_name(&self) -> String {
        format!("{}.{}", self.namespace(), self.name())
    }
}

impl DefaultExpr {
    /// Returns the default NULL. Only columns with a domain store it, because there it replaces the
    /// default of the domain.
    pub fn null() -> DefaultExpr {
        DefaultExpr::Literal("NULL".to_owned())
    }
}

impl Column {
    /// Returns the enum type or the domain of the column, or `None` for a built-in type.
    pub fn user_type(&self) -> Option<UserType> {
        let domain = || self.domain.clone().map(UserType::Domain);
        self.enum_type.clone().map(UserType::Enum).or_else(domain)
    }

    /// Returns the default for an INSERT that does not set the column: the default of the column,
    /// or else the default of its domain. A generated column has no default.
    pub fn effective_default(&self) -> Option<&DefaultExpr> {
        let domain = self.domain.as_ref().filter(|_| self.generated.is_none());
        let of_domain = || domain?.value.default.as_ref();
        self.default.as_ref().or_else(of_domain)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_record_of_a_type_shows_its_kind() {
        let json = r#"{"namespace_id":1,"definition":{"id":2,"namespace":"demo","name":"mood",
            "labels":[]},"used_by":[],"created_at":0}"#;
        let record: TypeRecord = serde_json::from_str(json).expect("is an enum type");
        assert!(matches!(record.definition, UserType::Enum(_)));
        let json = r#"{"namespace_id":1,"definition":{"id":3,"namespace":"demo","name":"price",
            "value":{"id":1,"name":"value","data_type":{"Decimal":{"precision":9,"scale":2}},
            "nullable":true,"default":{"Literal":"1"},"missing":null},"nullable":false,
            "checks":[{"name":"price_check","condition":"VALUE > 0"}]},"used_by":[4],
            "created_at":0}"#;
        let record: TypeRecord = serde_json::from_str(json).expect("is a domain");
        assert_eq!(record.definition.qualified_name(), "demo.price");
        let UserType::Domain(domain) = &record.definition else {
            panic!("{record:?}");
        };
        assert!(!domain.nullable && domain.value.nullable);
        let written = serde_json::to_string(&record).expect("is JSON");
        let read: TypeRecord = serde_json::from_str(&written).expect("is JSON");
        assert_eq!(read, record);
    }
}
