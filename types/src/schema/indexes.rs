//! The definitions of secondary indexes.

use serde::{Deserialize, Serialize};

use super::Column;
use crate::ids::{ColumnId, IndexId, JobId};
use crate::opaque::{OpaqueType, vector};
use crate::value::DataType;

/// The sort order of one indexed value, as in ORDER BY.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyOrder {
    /// True for DESC.
    pub descending: bool,
    /// True if NULL comes before all other values.
    pub nulls_first: bool,
}

/// The sort order of an index whose `order` is empty.
impl Default for KeyOrder {
    fn default() -> KeyOrder {
        KeyOrder {
            descending: false,
            nulls_first: true,
        }
    }
}

/// The id that stands for an expression in [`Index::columns`]. No column has it.
pub const INDEXED_EXPRESSION: ColumnId = 0;

/// The condition of indexes that were created with USING gin. It is never true, so such an index
/// has no entries unless [`Index::is_filled`] is set. An index of vectors has a condition such as
/// `'hnsw vector_l2_ops' IS NULL`, and a partial one has `'gin' IS NULL AND (…)`.
pub const GIN: &str = "'gin' IS NULL";

/// The state of an index that has lost its entries, because a change of a definition gave its
/// expressions other values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Staleness {
    /// The leader rebuilds the index.
    Pending,
    /// The rebuild has failed, and only REINDEX starts another one.
    Failed,
}

/// A secondary index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Index {
    /// Id of the index, unique in the table.
    pub id: IndexId,
    /// Name of the index, unique in the namespace.
    pub name: String,
    /// The indexed columns, in order, with [`INDEXED_EXPRESSION`] in the place of each expression.
    pub columns: Vec<ColumnId>,
    /// SQL texts of the indexed expressions, in order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub expressions: Vec<String>,
    /// The order of each value. Empty if all have the default order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub order: Vec<KeyOrder>,
    /// SQL text of WHERE. The index contains only the rows for which the condition is true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub condition: Option<String>,
    /// True if two rows of the same owner cannot have the same values.
    pub unique: bool,
    /// True if NULL counts as equal to NULL in a unique index.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub nulls_not_distinct: bool,
    /// True for an index that CREATE INDEX has created. It belongs to no UNIQUE constraint and no
    /// foreign key. Apply versions below 12 set this only for unique indexes, and unique indexes
    /// that are older than this field are listed as constraints.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub standalone: bool,
    /// True for an index that was created for a foreign key, if its name no longer shows this
    /// because that key was renamed or dropped.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_hidden: bool,
    /// True for a UNIQUE constraint that is DEFERRABLE. It is checked after each statement like all
    /// others, but as in PostgreSQL, no foreign key and no ON CONFLICT can use it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub deferrable: bool,
    /// True if the index keeps the entries of all owners together. A foreign key from a USER table
    /// to a SHARED table has such an index, because its references are looked up for all owners.
    /// Queries do not use it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub all_owners: bool,
    /// True if an expression can have the type NUMERIC. Before this field existed, `x::numeric` was
    /// a DECIMAL. The keys of the two types differ, so an older index with such an expression
    /// cannot be used.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_numeric: bool,
    /// True if an expression can have the type INTERVAL. Before this field existed, the keys
    /// contained the texts of such values, so an older index with such an expression cannot be
    /// used.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_interval: bool,
    /// True if the expressions or the condition use EXTRACT, and it returned a NUMERIC for all
    /// entries. Before this field existed, it returned a DOUBLE, so an older index with EXTRACT
    /// cannot be used.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_exact_extract: bool,
    /// True if the expressions or the condition extract parts of JSON, as with `->>`, and all
    /// entries have these parts as they were written. Older versions normalized them like JSONB.
    /// For an index of such a version, writes keep normalizing them, and queries do not use it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_written_json: bool,
    /// True for an index with a [`Index::method`] that has entries. Its last value is a TSVECTOR or
    /// a VECTOR, and the others are ordinary.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_filled: bool,
    /// The job that adds existing rows to the index. Until it ends, writes maintain the index, but
    /// no lookup can use it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub built_by: Option<JobId>,
    /// Set while the index is stale. Queries ignore it, and writes search the rows for its unique
    /// values.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub staleness: Option<Staleness>,
    /// The job that removes wrong entries and adds missing ones. The index stays in use meanwhile.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rebuilt_by: Option<JobId>,
    /// The comments on the index and on its constraint.
    #[serde(default, skip_serializing_if = "KeyComments::is_empty")]
    pub comments: KeyComments,
}

/// The comments on an index or a primary key. As in PostgreSQL, a constraint and its index each
/// have their own.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyComments {
    /// The text of COMMENT ON INDEX.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub index: Option<String>,
    /// The text of COMMENT ON CONSTRAINT.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub constraint: Option<String>,
}

impl KeyComments {
    /// Returns true if there is no comment.
    pub fn is_empty(&self) -> bool {
        self.index.is_none() && self.constraint.is_none()
    }
}

/// An indexed value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Indexed<'a> {
    /// The value of a column.
    Column(ColumnId),
    /// The value of an expression, as SQL text.
    Expression(&'a str),
}

impl Index {
    /// Returns an index of columns that allows duplicates.
    pub fn new(id: IndexId, name: String, columns: Vec<ColumnId>) -> Index {
        Index {
            id,
            name,
            columns,
            expressions: Vec::new(),
            order: Vec::new(),
            condition: None,
            unique: false,
            nulls_not_distinct: false,
            standalone: false,
            is_hidden: false,
            deferrable: false,
            all_owners: false,
            has_numeric: false,
            has_interval: false,
            has_exact_extract: false,
            has_written_json: false,
            is_filled: false,
            built_by: None,
            staleness: None,
            rebuilt_by: None,
            comments: KeyComments::default(),
        }
    }

    /// Returns true if the statement that creates the index has succeeded.
    pub fn is_complete(&self) -> bool {
        self.built_by.is_none()
    }

    /// Returns true if the index has an entry for every row that satisfies its condition, and no
    /// job doubts that.
    pub fn has_all_rows(&self) -> bool {
        self.is_complete() && self.staleness.is_none() && self.rebuilt_by.is_none()
    }

    /// Returns true if the index contains all rows, sorted by columns in the default order. Foreign
    /// keys need such an index.
    pub fn is_plain(&self) -> bool {
        self.order.is_empty() && !self.has_texts()
    }

    /// Returns true if the index belongs to a UNIQUE constraint. As in PostgreSQL, an index of
    /// expressions or of some rows does not.
    pub fn is_constraint(&self) -> bool {
        self.unique && self.is_plain() && !self.standalone
    }

    /// Returns the option NULLS NOT DISTINCT as SQL, with a space before it.
    pub fn nulls_clause(&self) -> &'static str {
        match self.nulls_not_distinct {
            true => " NULLS NOT DISTINCT",
            false => "",
        }
    }

    /// Returns false if the index may be older than a change of how keys encode this type. Queries
    /// then cannot look up expressions of this type in it.
    pub fn supports_expression(&self, data_type: DataType) -> bool {
        match data_type {
            DataType::Numeric(_) => self.has_numeric,
            DataType::Interval => self.has_interval,
            _ => true,
        }
    }

    /// Returns true if the expressions or the condition may use EXTRACT.
    pub fn uses_extract(&self) -> bool {
        let mut texts = self.expressions.iter().chain(&self.condition);
        texts.any(|text| text.contains("EXTRACT("))
    }

    /// Returns true if the entries may be from a version in which EXTRACT returned a DOUBLE.
    pub fn has_outdated_extract(&self) -> bool {
        !self.has_exact_extract && self.uses_extract()
    }

    /// Returns true if the expressions or the condition may extract parts of JSON. This searches
    /// their texts, so a string literal that contains `->` counts too.
    pub fn uses_json_parts(&self) -> bool {
        const SIGNS: [&str; 4] = ["->", "#>", "json_extract_path", "json_strip_nulls"];
        let texts = self.expressions.iter().chain(&self.condition);
        let mut texts = texts.map(|text| text.to_ascii_lowercase());
        texts.any(|text| SIGNS.iter().any(|sign| text.contains(sign)))
    }

    /// Returns true if the entries may be from a version that normalized the parts of JSON.
    pub fn has_normalized_json(&self) -> bool {
        !self.has_written_json && self.uses_json_parts()
    }

    /// Returns the access method and the operator class, which may be empty, of an index that is
    /// no BTREE; see [`GIN`].
    pub fn method(&self) -> Option<(&str, &str)> {
        self.split_condition().map(|(method, _)| method)
    }

    /// Returns the WHERE condition that CREATE INDEX has declared.
    pub fn predicate(&self) -> Option<&str> {
        match self.split_condition() {
            Some((_, predicate)) => predicate,
            None => self.condition.as_deref(),
        }
    }

    /// Splits the condition of an index that is no BTREE into its method and its predicate.
    fn split_condition(&self) -> Option<((&str, &str), Option<&str>)> {
        let text = self.condition.as_deref()?.strip_prefix('\'')?;
        let (text, rest) = text.split_once("' IS NULL")?;
        let predicate = match rest {
            "" => None,
            _ => Some(rest.strip_prefix(" AND (")?.strip_suffix(')')?),
        };
        let method = match text.split_once(' ') {
            None => matches!(text, "gin" | "gist").then_some((text, "")),
            found => found.filter(|(method, class)| {
                vector::METHODS.contains(method) && vector::CLASSES.contains(class)
            }),
        };
        Some((method?, predicate))
    }

    /// Returns false for an index with a [`Index::method`] that is not filled.
    pub fn has_entries(&self) -> bool {
        self.is_filled || self.method().is_none()
    }

    /// Returns true for the type that a filled index with this method searches.
    fn searches(&self, data_type: DataType) -> bool {
        match self.method() {
            None => false,
            Some((_, "")) => data_type == DataType::Opaque(OpaqueType::TSVECTOR),
            Some(_) => data_type == DataType::Opaque(OpaqueType::VECTOR),
        }
    }

    /// Returns true if a value of this type can precede the one that a filled index searches.
    pub fn may_lead(&self, data_type: DataType) -> bool {
        data_type.is_indexable() && !self.searches(data_type)
    }

    /// Returns true if the index can be filled, given the types of its values.
    pub fn can_be_filled(&self, types: &[DataType]) -> bool {
        types.split_last().is_some_and(|(last, leading)| {
            self.searches(*last) && leading.iter().all(|of| self.may_lead(*of))
        })
    }

    /// Returns true if values of this type can be in the index, at its end or before. Keys cannot
    /// encode JSON, so entries have NULL in its place, and their index cannot be unique.
    pub fn accepts(&self, data_type: DataType, is_last: bool) -> bool {
        match self.method() {
            None => data_type.is_indexable() || (data_type == DataType::Json && !self.unique),
            Some(_) if self.may_lead(data_type) => !is_last,
            Some(_) if self.is_filled => is_last && self.searches(data_type),
            Some((method, _)) => method == "gin" || self.searches(data_type),
        }
    }

    /// Same as [`Index::accepts`], but also tells JSON from JSONB, as PostgreSQL does.
    pub fn accepts_column(&self, column: &Column, is_last: bool) -> bool {
        let is_json = column.data_type == DataType::Json && !column.is_jsonb;
        self.accepts(column.data_type, is_last) && !(is_json && self.has_entries())
    }

    /// Returns true if the column with this id can get another definition.
    pub fn accepts_retyped(&self, id: ColumnId, after: &Column) -> bool {
        !self.columns.contains(&id) || self.accepts_column(after, self.columns.last() == Some(&id))
    }

    /// Returns true if the definition contains SQL texts, which refer to columns by name.
    pub fn has_texts(&self) -> bool {
        !self.expressions.is_empty() || self.condition.is_some()
    }

    /// Returns the indexed values with their order.
    pub fn keys(&self) -> impl Iterator<Item = (Indexed<'_>, KeyOrder)> {
        let mut expressions = self.expressions.iter();
        let keys = self.columns.iter().map(move |id| match *id {
            INDEXED_EXPRESSION => {
                Indexed::Expression(expressions.next().map_or("", String::as_str))
            }
            id => Indexed::Column(id),
        });
        let order = self.order.iter().copied();
        keys.zip(order.chain(std::iter::repeat(KeyOrder::default())))
    }

    /// Returns the SQL texts in the definition.
    pub fn texts_mut(&mut self) -> impl Iterator<Item = &mut String> {
        self.expressions.iter_mut().chain(&mut self.condition)
    }
}
