//! Lists the access methods of tables and indexes, and the operator classes of indexes.

use types::opaque::vector;
use types::schema::Table;

use super::objects::{Objects, PgCatalog};
use super::pg_types::{self, PgType};
use super::rows::{Cell, Rows};
use super::{oids, shown};

/// The methods of indexes, with their object ids.
const METHODS: [(&str, u32); 5] = [
    ("btree", 403),
    ("gin", 2742),
    ("gist", 783),
    ("hnsw", 14_010),
    ("ivfflat", 14_011),
];
/// The object id of the first operator class.
const FIRST_CLASS: u32 = 10_000;
const TEXT: u32 = 25;

/// An operator class.
struct Class {
    method: &'static str,
    name: String,
    /// The type whose default the class is. 0 if it is no default.
    default_of: u32,
}

/// Returns all operator classes, with their object ids.
fn all() -> impl Iterator<Item = (u32, Class)> {
    let defaults = pg_types::all().map(|of: &PgType| Class {
        method: match of.category == "A" || of.name.starts_with("json") {
            true => "gin",
            false => "btree",
        },
        name: match of.name {
            _ if of.category == "A" => "array_ops".to_owned(),
            "varchar" => "text_ops".to_owned(),
            name => format!("{name}_ops"),
        },
        default_of: of.oid,
    });
    let of_vectors = vector::METHODS.into_iter().flat_map(|method| {
        vector::CLASSES.map(|name| Class {
            method,
            name: name.to_owned(),
            default_of: 0,
        })
    });
    (FIRST_CLASS..).zip(defaults.chain(of_vectors))
}

fn method_oid(name: &str) -> u32 {
    let found = METHODS.iter().find(|(known, _)| *known == name);
    found.map_or(0, |(_, oid)| *oid)
}

/// Returns the object id of the method of an index. `at` is as for [`shown::index_parts`].
pub fn of_index(table: &Table, at: Option<usize>) -> u32 {
    method_oid(shown::method(table, at).0)
}

/// Returns the object ids of the classes of an index's keys. An expression counts as a text.
pub fn classes_of(table: &Table, at: Option<usize>) -> Vec<i64> {
    let (method, named) = shown::method(table, at);
    let (columns, _) = shown::index_parts(table, at);
    let class_of = |(position, id): (usize, &u32)| {
        // The values before a vector have their default classes.
        let named = if position + 1 == columns.len() {
            named
        } else {
            ""
        };
        let of = table
            .column(*id)
            .map(|column| pg_types::of_column(column).0);
        let of = of
            .filter(|of| pg_types::by_oid(*of).is_some())
            .unwrap_or(TEXT);
        let found = match named {
            "" => (FIRST_CLASS..)
                .zip(pg_types::all())
                .find(|(_, known)| known.oid == of)
                .map(|(oid, _)| oid),
            _ => all()
                .find(|(_, class)| class.method == method && class.name == named)
                .map(|(oid, _)| oid),
        };
        found.map_or(0, i64::from)
    };
    columns.iter().enumerate().map(class_of).collect()
}

/// Fills `pg_am`.
pub fn methods(rows: &mut Rows, _: &PgCatalog, _: &Objects) -> storage::Result<()> {
    let of_indexes = METHODS.map(|(name, oid)| (oid, name, "i"));
    for (oid, name, kind) in [(oids::HEAP, "heap", "t")].into_iter().chain(of_indexes) {
        rows.add([
            ("oid", Cell::from(oid)),
            ("amname", Cell::from(name)),
            ("amtype", Cell::from(kind)),
        ]);
    }
    Ok(())
}

/// Fills `pg_opclass`.
pub fn classes(rows: &mut Rows, _: &PgCatalog, _: &Objects) -> storage::Result<()> {
    for (oid, class) in all() {
        rows.add([
            ("oid", Cell::from(oid)),
            ("opcmethod", Cell::from(method_oid(class.method))),
            ("opcname", Cell::from(class.name)),
            ("opcnamespace", Cell::from(oids::PG_CATALOG)),
            ("opcowner", Cell::from(oids::ROOT)),
            ("opcintype", Cell::from(class.default_of)),
            ("opcdefault", Cell::from(class.default_of != 0)),
        ]);
    }
    Ok(())
}
