//! Names that are the same in every catalog.

/// The only database.
pub const DATABASE: &str = "duet";
/// The schema of PostgreSQL's own tables. Statements can leave out its name.
pub const PG_CATALOG: &str = "pg_catalog";
/// The schema of the tables that the SQL standard describes.
pub const INFORMATION_SCHEMA: &str = "information_schema";
/// The user that every cluster has. It owns all tables.
pub const ROOT: &str = "root";

/// Returns true for a schema that contains only tables that PostgreSQL defines.
pub fn is_schema(name: &str) -> bool {
    matches!(name, PG_CATALOG | INFORMATION_SCHEMA)
}
