//! Lists the extensions, which are always installed.

use types::opaque::vector;
use types::schema::Column;
use types::user_type::UserType;

use super::objects::{Objects, PgCatalog};
use super::rows::{Cell, Rows};
use super::{oids, pg_types};

/// The object id of `plpgsql`. `pg_dump` leaves out the members of an extension, so the server's
/// own schema belongs to this one.
pub const PLPGSQL: u32 = 13_500;

/// Returns the object id of `vector`. `pg_dump` creates an extension only if its object id is not
/// one of PostgreSQL's own, so a dump without vectors can be restored without pgvector.
pub fn vector_oid(objects: &Objects) -> u32 {
    let is_vector = |column: &Column| {
        let of = pg_types::by_oid(pg_types::of_column(column).0);
        of.is_some_and(pg_types::PgType::is_vector)
    };
    let is_used = objects
        .tables()
        .any(|(_, table)| table.columns.iter().any(is_vector))
        || objects
            .user_types()
            .any(|of| matches!(of, UserType::Domain(of) if is_vector(&of.value)));
    if is_used { 16_384 } else { 13_501 }
}

/// Returns the object id, the name, the schema and the version of each extension.
fn all(objects: &Objects) -> [(u32, &'static str, u32, &'static str); 2] {
    let vector = vector_oid(objects);
    [
        (PLPGSQL, "plpgsql", oids::PG_CATALOG, "1.0"),
        (
            vector,
            vector::NAME,
            oids::PUBLIC,
            vector::EXTENSION_VERSION,
        ),
    ]
}

/// Fills `pg_extension`.
pub fn installed(rows: &mut Rows, _: &PgCatalog, objects: &Objects) -> storage::Result<()> {
    for (oid, name, schema, version) in all(objects) {
        rows.add([
            ("oid", Cell::from(oid)),
            ("extname", Cell::from(name)),
            ("extowner", Cell::from(oids::ROOT)),
            ("extnamespace", Cell::from(schema)),
            ("extversion", Cell::from(version)),
        ]);
    }
    Ok(())
}

/// Fills `pg_available_extensions`.
pub fn available(rows: &mut Rows, _: &PgCatalog, objects: &Objects) -> storage::Result<()> {
    for (_, name, _, version) in all(objects) {
        rows.add([
            ("name", Cell::from(name)),
            ("default_version", Cell::from(version)),
            ("installed_version", Cell::from(version)),
        ]);
    }
    Ok(())
}
