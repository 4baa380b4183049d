//! Names and types of the columns of all tables in `pg_catalog` and `information_schema`. They are
//! those of PostgreSQL 15, whose version the server reports.

use std::collections::HashMap;
use std::sync::{Arc, LazyLock};

use datafusion::arrow::datatypes::{DataType as ArrowType, Field, Schema, SchemaRef};
use sql_functions::values::{convert, wire_types};
use types::value::DataType;

use super::fixed_names::{INFORMATION_SCHEMA, PG_CATALOG};
use super::pg_types;

/// The first object id of PostgreSQL's views. Its tables have smaller ones.
const FIRST_VIEW: u32 = 12_000;

/// A table of `pg_catalog` or `information_schema`.
#[derive(Debug)]
pub struct Definition {
    /// The schema.
    pub schema: &'static str,
    /// Name of the table.
    pub name: &'static str,
    /// Object id of the table.
    pub oid: u32,
    /// The columns.
    pub columns: Vec<DefinedColumn>,
}

/// A column of a table in `pg_catalog` or `information_schema`.
#[derive(Debug)]
pub struct DefinedColumn {
    /// Name of the column.
    pub name: &'static str,
    /// PostgreSQL's internal name of the column's type, such as `int4`.
    pub type_name: &'static str,
}

static DEFINITIONS: LazyLock<Vec<Definition>> = LazyLock::new(|| {
    let mut all = parse(PG_CATALOG, include_str!("pg_catalog.txt"));
    all.extend(parse(
        INFORMATION_SCHEMA,
        include_str!("information_schema.txt"),
    ));
    all
});

/// Reads a list of tables. A line with the name and the object id of a table is followed by
/// indented lines with its columns.
fn parse(schema: &'static str, text: &'static str) -> Vec<Definition> {
    let mut tables: Vec<Definition> = Vec::new();
    for line in text.lines() {
        if line.starts_with(' ') {
            let columns = line.split(',').filter_map(|column| {
                let (name, type_name) = column.trim().split_once(' ')?;
                Some(DefinedColumn { name, type_name })
            });
            if let Some(table) = tables.last_mut() {
                table.columns.extend(columns);
            }
        } else if let Some((name, oid)) = line.split_once(' ') {
            tables.push(Definition {
                schema,
                name,
                oid: oid.parse().unwrap_or_default(),
                columns: Vec::new(),
            });
        }
    }
    tables
}

/// Returns the definitions of all tables.
pub fn all() -> &'static [Definition] {
    &DEFINITIONS
}

/// Returns the definition of a table, or None if the schema has no such table.
pub fn find(schema: &str, name: &str) -> Option<&'static Definition> {
    all()
        .iter()
        .find(|table| table.name == name && table.schema == schema)
}

impl Definition {
    /// Returns true if PostgreSQL has this relation as a table and not as a view.
    pub fn is_plain(&self) -> bool {
        self.oid < FIRST_VIEW
    }

    /// Returns the Arrow schema.
    pub fn arrow_schema(&self) -> SchemaRef {
        let fields = self.columns.iter().map(|column| {
            let field = Field::new(column.name, column.arrow_type(), true);
            match wire_types::tag(column.type_name) {
                Some(tag) => field.with_metadata(HashMap::from([(
                    convert::TYPE_KEY.to_owned(),
                    tag.to_owned(),
                )])),
                None => field,
            }
        });
        Arc::new(Schema::new(fields.collect::<Vec<_>>()))
    }
}

impl DefinedColumn {
    /// Returns the object id of the column's type. The types of `information_schema` are domains,
    /// so this returns the object ids of their base types.
    pub fn type_oid(&self) -> u32 {
        let name = match self.type_name {
            "sql_identifier" => "name",
            "character_data" | "yes_or_no" => "varchar",
            "cardinal_number" => "int4",
            "time_stamp" => "timestamptz",
            other => other,
        };
        let text = DataType::Text;
        let found = pg_types::all().find(|of| of.name == name);
        found.map_or(pg_types::of(text).0, |of| of.oid)
    }

    /// Returns the Arrow type of the column's values. This is text even for types such as
    /// `anyarray`, because columns of these types are always NULL.
    pub fn arrow_type(&self) -> ArrowType {
        let list = |item| ArrowType::List(Arc::new(Field::new_list_field(item, true)));
        match self.type_name {
            "bool" => ArrowType::Boolean,
            "int2" => ArrowType::Int16,
            "int4" | "cardinal_number" => ArrowType::Int32,
            "int8" | "oid" | "xid" | "regproc" => ArrowType::Int64,
            "float4" => ArrowType::Float32,
            "bytea" => ArrowType::Binary,
            "timestamptz" | "time_stamp" => convert::arrow_type(DataType::DateTime),
            "int2vector" | "_int2" => list(ArrowType::Int16),
            "oidvector" | "_oid" => list(ArrowType::Int64),
            array if array.starts_with('_') => list(ArrowType::Utf8),
            _ => ArrowType::Utf8,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_table_has_an_object_id_and_typed_columns() {
        let oids: BTreeSet<u32> = all().iter().map(|table| table.oid).collect();
        assert_eq!(oids.len(), all().len());
        assert!(!oids.contains(&0));
        assert!(all().iter().all(|table| !table.columns.is_empty()));
        let class = find(PG_CATALOG, "pg_class").expect("exists");
        assert_eq!(class.oid, 1259);
        assert_eq!(class.columns.len(), 33);
        assert_eq!(class.columns[32].type_name, "pg_node_tree");
        assert!(find(INFORMATION_SCHEMA, "pg_class").is_none());
    }
}
