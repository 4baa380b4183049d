//! The rows of the views in `information_schema`. Views that [`FILLED`] does not name are always
//! empty.

use types::schema::{CheckOption, CheckTime};
use types::sequence::Sequence;
use types::user_type::UserType;

use super::attributes::{self, Attribute};
use super::definitions::Definition;
use super::fixed_names::{DATABASE, PG_CATALOG, ROOT};
use super::full_names;
use super::objects::{self, Objects, PgCatalog, Relation, RelationKind};
use super::rows::{Cell, Rows};
use super::shown::{self, Constraint, ConstraintKind};
use super::{pg_types, triggers, user_types};

/// Maximum size that PostgreSQL shows for a text without a length, in bytes.
const TEXT_MAX_BYTES: i64 = 1 << 30;

/// Adds the rows of one view.
type Fill = fn(&mut Rows, &PgCatalog, &Objects) -> storage::Result<()>;

/// The views that can have rows.
const FILLED: &[(&str, Fill)] = &[
    ("check_constraints", check_constraints),
    ("columns", columns),
    ("constraint_column_usage", constraint_columns),
    ("constraint_table_usage", constraint_tables),
    ("domain_constraints", domain_constraints),
    ("domains", domains),
    ("enabled_roles", enabled_roles),
    ("information_schema_catalog_name", catalog_name),
    ("key_column_usage", key_columns),
    ("referential_constraints", references),
    ("schemata", schemata),
    ("sequences", sequences),
    ("table_constraints", table_constraints),
    ("tables", tables),
    ("triggers", triggers::by_event),
    ("view_table_usage", view_tables),
    ("views", views),
];

fn fill(name: &str) -> Option<Fill> {
    let found = FILLED.iter().find(|(known, _)| *known == name);
    found.map(|(_, fill)| *fill)
}

/// Returns true if the view never has rows.
pub fn is_always_empty(name: &str) -> bool {
    fill(name).is_none()
}

/// Returns the rows of a view.
pub fn rows(table: &'static Definition, catalog: &PgCatalog) -> storage::Result<Rows> {
    let mut rows = Rows::new(table);
    if let Some(fill) = fill(table.name) {
        fill(&mut rows, catalog, catalog.objects()?)?;
    }
    Ok(rows)
}

fn yes_or_no(value: bool) -> Cell {
    Cell::from(if value { "YES" } else { "NO" })
}

fn catalog_name(rows: &mut Rows, _: &PgCatalog, _: &Objects) -> storage::Result<()> {
    rows.add([("catalog_name", Cell::from(DATABASE))]);
    Ok(())
}

fn enabled_roles(rows: &mut Rows, catalog: &PgCatalog, _: &Objects) -> storage::Result<()> {
    for (_, user) in catalog.users()? {
        rows.add([("role_name", Cell::from(user.name.as_str()))]);
    }
    Ok(())
}

fn schemata(rows: &mut Rows, _: &PgCatalog, objects: &Objects) -> storage::Result<()> {
    for name in objects.schemas.keys() {
        rows.add([
            ("catalog_name", Cell::from(DATABASE)),
            ("schema_name", Cell::from(name.as_str())),
            ("schema_owner", Cell::from(ROOT)),
        ]);
    }
    Ok(())
}

fn tables(rows: &mut Rows, _: &PgCatalog, objects: &Objects) -> storage::Result<()> {
    for relation in &objects.relations {
        let is_table = match &relation.kind {
            RelationKind::Table(table) => table.view.is_none(),
            RelationKind::Defined(table) => table.is_plain(),
            RelationKind::System(_) => false,
            RelationKind::Index(..) | RelationKind::Sequence(_) => continue,
        };
        let is_own = matches!(&relation.kind, RelationKind::Table(_));
        rows.add([
            ("table_catalog", Cell::from(DATABASE)),
            ("table_schema", Cell::from(relation.schema.as_str())),
            ("table_name", Cell::from(relation.name.as_str())),
            (
                "table_type",
                Cell::from(if is_table { "BASE TABLE" } else { "VIEW" }),
            ),
            ("is_insertable_into", yes_or_no(is_table && is_own)),
            ("is_typed", Cell::from("NO")),
        ]);
    }
    Ok(())
}

fn columns(rows: &mut Rows, _: &PgCatalog, objects: &Objects) -> storage::Result<()> {
    let sequences = objects.identity_sequences();
    for relation in &objects.relations {
        let table = match &relation.kind {
            RelationKind::Table(table) => Some(table),
            RelationKind::Defined(_) | RelationKind::System(_) => None,
            RelationKind::Index(..) | RelationKind::Sequence(_) => continue,
        };
        for (at, column) in attributes::of(relation).into_iter().enumerate() {
            let sequence = table.and_then(|table| {
                let key = (table.id, table.columns.get(at)?.id);
                sequences.get(&key).copied()
            });
            let is_updatable = table.is_some_and(|table| table.view.is_none());
            add_column(rows, relation, column, sequence, is_updatable);
        }
    }
    Ok(())
}

/// Adds the row of a column. `sequence` is the sequence of an identity column.
fn add_column(
    rows: &mut Rows,
    relation: &Relation,
    column: Attribute<'_>,
    sequence: Option<&Sequence>,
    is_updatable: bool,
) {
    let of_type = type_cells(&column);
    let (default, expression) = match column.is_generated {
        true => (None, column.default),
        false => (column.default, None),
    };
    let generation = match column.identity {
        "a" => Some("ALWAYS"),
        "d" => Some("BY DEFAULT"),
        _ => None,
    };
    let is_nullable = !column.not_null && column.domain.is_none_or(|of| of.nullable);
    let domain = column.domain;
    let number = |of: fn(&Sequence) -> i64| Cell::from(sequence.map(|found| of(found).to_string()));
    rows.add(of_type.into_iter().chain([
        ("table_catalog", Cell::from(DATABASE)),
        ("table_schema", Cell::from(relation.schema.as_str())),
        ("table_name", Cell::from(relation.name.as_str())),
        ("column_name", Cell::from(column.name)),
        ("ordinal_position", Cell::from(column.number)),
        ("column_default", Cell::from(default)),
        ("is_nullable", yes_or_no(is_nullable)),
        ("domain_catalog", Cell::from(domain.map(|_| DATABASE))),
        (
            "domain_schema",
            Cell::from(domain.map(|of| of.namespace.as_str())),
        ),
        ("domain_name", Cell::from(domain.map(|of| of.name.as_str()))),
        ("dtd_identifier", Cell::from(column.number.to_string())),
        ("is_self_referencing", Cell::from("NO")),
        ("is_identity", yes_or_no(generation.is_some())),
        ("identity_generation", Cell::from(generation)),
        ("identity_start", number(|sequence| sequence.start)),
        ("identity_increment", number(|sequence| sequence.increment)),
        ("identity_maximum", number(|sequence| sequence.max)),
        ("identity_minimum", number(|sequence| sequence.min)),
        (
            "identity_cycle",
            yes_or_no(sequence.is_some_and(|sequence| sequence.cycle)),
        ),
        (
            "is_generated",
            Cell::from(if column.is_generated {
                "ALWAYS"
            } else {
                "NEVER"
            }),
        ),
        ("generation_expression", Cell::from(expression)),
        ("is_updatable", yes_or_no(is_updatable)),
    ]));
}

/// Returns the cells that describe the type of a column, or the base type of its domain.
fn type_cells(column: &Attribute<'_>) -> [(&'static str, Cell); 10] {
    let data_type = pg_types::by_oid(column.type_oid);
    let array = column
        .enum_type
        .filter(|of| column.type_oid == sql_functions::values::enums::array_oid(of.id));
    let array = array.map(|of| format!("_{}", of.name));
    let (schema, name, category) = match (column.enum_type, data_type) {
        (Some(of), _) => match &array {
            Some(array) => (of.namespace.as_str(), array.as_str(), "A"),
            None => (of.namespace.as_str(), of.name.as_str(), "E"),
        },
        (None, Some(of)) if of.is_vector() => {
            ("public", of.name, if of.element == 0 { "E" } else { "A" })
        }
        (None, Some(of)) => (PG_CATALOG, of.name, of.category),
        (None, None) => (PG_CATALOG, "text", "S"),
    };
    let shown = match category {
        "E" => "USER-DEFINED".to_owned(),
        "A" => "ARRAY".to_owned(),
        _ => pg_types::format(column.type_oid.into(), None),
    };
    let modifier = (column.modifier >= 4).then(|| column.modifier - 4);
    let is_text = matches!(name, "varchar" | "bpchar" | "text");
    let length = modifier.filter(|_| is_text);
    let bytes = is_text.then(|| length.map_or(TEXT_MAX_BYTES, |length| length * 4));
    let (precision, radix, scale): (Option<i64>, Option<i64>, Option<i64>) = match name {
        "int2" => (Some(16), Some(2), Some(0)),
        "int4" => (Some(32), Some(2), Some(0)),
        "int8" => (Some(64), Some(2), Some(0)),
        "float4" => (Some(24), Some(2), None),
        "float8" => (Some(53), Some(2), None),
        "numeric" => (
            modifier.map(|digits| digits >> 16),
            Some(10),
            modifier.map(|digits| digits & 0xffff),
        ),
        _ => (None, None, None),
    };
    let fraction = match name {
        "timestamp" | "timestamptz" | "time" | "timetz" | "interval" if column.modifier < 0 => {
            Some(6)
        }
        "timestamp" | "timestamptz" | "time" | "timetz" => Some(column.modifier),
        "interval" => Some(column.modifier & pg_types::INTERVAL_PRECISION),
        "date" => Some(0),
        _ => None,
    };
    [
        ("data_type", Cell::from(shown)),
        ("character_maximum_length", Cell::from(length)),
        ("character_octet_length", Cell::from(bytes)),
        ("numeric_precision", Cell::from(precision)),
        ("numeric_precision_radix", Cell::from(radix)),
        ("numeric_scale", Cell::from(scale)),
        ("datetime_precision", Cell::from(fraction)),
        ("udt_catalog", Cell::from(DATABASE)),
        ("udt_schema", Cell::from(schema)),
        ("udt_name", Cell::from(name)),
    ]
}

fn domains(rows: &mut Rows, _: &PgCatalog, objects: &Objects) -> storage::Result<()> {
    for domain in objects.domains() {
        if let Some(base) = &domain.composite {
            let base = objects.user_types().find(|of| of.id() == base.id);
            rows.add([
                ("domain_catalog", Cell::from(DATABASE)),
                ("domain_schema", Cell::from(domain.namespace.as_str())),
                ("domain_name", Cell::from(domain.name.as_str())),
                ("data_type", Cell::from("USER-DEFINED")),
                ("udt_catalog", Cell::from(DATABASE)),
                ("udt_schema", Cell::from(base.map(UserType::namespace))),
                ("udt_name", Cell::from(base.map(UserType::name))),
                ("dtd_identifier", Cell::from("1")),
            ]);
            continue;
        }
        let value = attributes::of_column(1, &domain.value, !domain.nullable);
        let base = pg_types::format(value.type_oid.into(), None);
        rows.add(type_cells(&value).into_iter().chain([
            ("domain_catalog", Cell::from(DATABASE)),
            ("domain_schema", Cell::from(domain.namespace.as_str())),
            ("domain_name", Cell::from(domain.name.as_str())),
            // For a domain over an array, PostgreSQL shows `integer[]`, for example. For a column
            // it shows only `ARRAY`.
            ("data_type", Cell::from(base)),
            ("domain_default", Cell::from(value.default)),
            ("dtd_identifier", Cell::from("1")),
        ]));
    }
    Ok(())
}

fn views(rows: &mut Rows, catalog: &PgCatalog, objects: &Objects) -> storage::Result<()> {
    for (_, table) in objects.tables() {
        if let Some(view) = &table.view {
            rows.add([
                ("table_catalog", Cell::from(DATABASE)),
                ("table_schema", Cell::from(table.namespace.as_str())),
                ("table_name", Cell::from(table.name.as_str())),
                (
                    "view_definition",
                    Cell::from(full_names::query(catalog, view)?),
                ),
                (
                    "check_option",
                    Cell::from(view.check_option.map_or("NONE", CheckOption::as_str)),
                ),
                ("is_updatable", Cell::from("NO")),
                ("is_insertable_into", Cell::from("NO")),
                ("is_trigger_updatable", Cell::from("NO")),
                ("is_trigger_deletable", Cell::from("NO")),
                ("is_trigger_insertable_into", Cell::from("NO")),
            ]);
        }
    }
    Ok(())
}

fn view_tables(rows: &mut Rows, _: &PgCatalog, objects: &Objects) -> storage::Result<()> {
    for (_, table) in objects.tables() {
        for source in table.view.iter().flat_map(|view| &view.sources) {
            // Look the table up by its id, because it may have been renamed since the view was
            // created.
            if let Some(source) = objects.table(source.table_id) {
                rows.add([
                    ("view_catalog", Cell::from(DATABASE)),
                    ("view_schema", Cell::from(table.namespace.as_str())),
                    ("view_name", Cell::from(table.name.as_str())),
                    ("table_catalog", Cell::from(DATABASE)),
                    ("table_schema", Cell::from(source.namespace.as_str())),
                    ("table_name", Cell::from(source.name.as_str())),
                ]);
            }
        }
    }
    Ok(())
}

/// Lists the sequences, except for those of identity columns.
fn sequences(rows: &mut Rows, _: &PgCatalog, objects: &Objects) -> storage::Result<()> {
    let internal = objects.identity_sequences();
    let is_internal = |sequence: &Sequence| {
        let owner = sequence
            .owner
            .map(|owner| (owner.table_id, owner.column_id));
        owner.is_some_and(|owner| internal.contains_key(&owner))
    };
    for relation in &objects.relations {
        if let RelationKind::Sequence(sequence) = &relation.kind
            && !is_internal(sequence)
        {
            let (data_type, _) = pg_types::of(sequence.data_type);
            let length = pg_types::by_oid(data_type).map_or(8, |of| of.length);
            rows.add([
                ("sequence_catalog", Cell::from(DATABASE)),
                ("sequence_schema", Cell::from(relation.schema.as_str())),
                ("sequence_name", Cell::from(relation.name.as_str())),
                (
                    "data_type",
                    Cell::from(pg_types::format(data_type.into(), None)),
                ),
                ("numeric_precision", Cell::from(length * 8)),
                ("numeric_precision_radix", Cell::from(2_i64)),
                ("numeric_scale", Cell::from(0_i64)),
                ("start_value", Cell::from(sequence.start.to_string())),
                ("minimum_value", Cell::from(sequence.min.to_string())),
                ("maximum_value", Cell::from(sequence.max.to_string())),
                ("increment", Cell::from(sequence.increment.to_string())),
                ("cycle_option", yes_or_no(sequence.cycle)),
            ]);
        }
    }
    Ok(())
}

// ---- Constraints ------------------------------------------------------------------------------

/// Returns the constraints of all tables.
fn constraints(objects: &Objects) -> impl Iterator<Item = Constraint<'_>> {
    let tables = objects.tables();
    tables.flat_map(|(_, table)| shown::constraints(table))
}

fn table_constraints(rows: &mut Rows, _: &PgCatalog, objects: &Objects) -> storage::Result<()> {
    for constraint in constraints(objects) {
        let (table, initially) = (constraint.table, constraint.deferrable());
        let kind = match constraint.kind {
            ConstraintKind::Primary => "PRIMARY KEY",
            ConstraintKind::Unique(_) => "UNIQUE",
            ConstraintKind::Check(_) => "CHECK",
            ConstraintKind::Foreign(_) => "FOREIGN KEY",
        };
        rows.add([
            ("constraint_catalog", Cell::from(DATABASE)),
            ("constraint_schema", Cell::from(table.namespace.as_str())),
            ("constraint_name", Cell::from(constraint.name)),
            ("table_catalog", Cell::from(DATABASE)),
            ("table_schema", Cell::from(table.namespace.as_str())),
            ("table_name", Cell::from(table.name.as_str())),
            ("constraint_type", Cell::from(kind)),
            ("is_deferrable", yes_or_no(initially.is_some())),
            (
                "initially_deferred",
                yes_or_no(initially == Some(CheckTime::Deferred)),
            ),
            ("enforced", Cell::from("YES")),
            (
                "nulls_distinct",
                Cell::from((kind == "UNIQUE").then_some("YES")),
            ),
        ]);
    }
    Ok(())
}

fn check_constraints(rows: &mut Rows, _: &PgCatalog, objects: &Objects) -> storage::Result<()> {
    for constraint in constraints(objects) {
        if let ConstraintKind::Check(check) = constraint.kind {
            rows.add([
                ("constraint_catalog", Cell::from(DATABASE)),
                (
                    "constraint_schema",
                    Cell::from(constraint.table.namespace.as_str()),
                ),
                ("constraint_name", Cell::from(check.name.as_str())),
                ("check_clause", Cell::from(format!("({})", check.condition))),
            ]);
        }
    }
    for (_, domain, check) in user_types::constraints(objects) {
        rows.add([
            ("constraint_catalog", Cell::from(DATABASE)),
            ("constraint_schema", Cell::from(domain.namespace.as_str())),
            ("constraint_name", Cell::from(check.name.as_str())),
            ("check_clause", Cell::from(format!("({})", check.condition))),
        ]);
    }
    Ok(())
}

fn domain_constraints(rows: &mut Rows, _: &PgCatalog, objects: &Objects) -> storage::Result<()> {
    for (_, domain, check) in user_types::constraints(objects) {
        rows.add([
            ("constraint_catalog", Cell::from(DATABASE)),
            ("constraint_schema", Cell::from(domain.namespace.as_str())),
            ("constraint_name", Cell::from(check.name.as_str())),
            ("domain_catalog", Cell::from(DATABASE)),
            ("domain_schema", Cell::from(domain.namespace.as_str())),
            ("domain_name", Cell::from(domain.name.as_str())),
            ("is_deferrable", Cell::from("NO")),
            ("initially_deferred", Cell::from("NO")),
        ]);
    }
    Ok(())
}

fn key_columns(rows: &mut Rows, _: &PgCatalog, objects: &Objects) -> storage::Result<()> {
    for constraint in constraints(objects) {
        let table = constraint.table;
        let parent_key = match constraint.kind {
            ConstraintKind::Foreign(key) => objects.table(key.parent).map(|parent| {
                let mut indexes = parent.indexes.iter();
                let index = indexes.find(|index| Some(index.id) == key.parent_index);
                (
                    key,
                    index.map_or(&parent.primary_key, |index| &index.columns),
                )
            }),
            _ => None,
        };
        let columns = objects::columns(table, constraint.columns());
        for (at, column) in columns.enumerate() {
            // The position of the referenced column in the unique key of the referenced table.
            let position = parent_key.and_then(|(key, columns)| {
                let referenced = key.parent_columns.get(at)?;
                let position = columns.iter().position(|id| id == referenced)?;
                i64::try_from(position + 1).ok()
            });
            rows.add([
                ("constraint_catalog", Cell::from(DATABASE)),
                ("constraint_schema", Cell::from(table.namespace.as_str())),
                ("constraint_name", Cell::from(constraint.name.as_str())),
                ("table_catalog", Cell::from(DATABASE)),
                ("table_schema", Cell::from(table.namespace.as_str())),
                ("table_name", Cell::from(table.name.as_str())),
                ("column_name", Cell::from(column.name.as_str())),
                ("ordinal_position", Cell::from(i64::try_from(at + 1).ok())),
                ("position_in_unique_constraint", Cell::from(position)),
            ]);
        }
    }
    Ok(())
}

fn references(rows: &mut Rows, _: &PgCatalog, objects: &Objects) -> storage::Result<()> {
    for constraint in constraints(objects) {
        let ConstraintKind::Foreign(key) = constraint.kind else {
            continue;
        };
        let Some(parent) = objects.table(key.parent) else {
            continue;
        };
        let mut indexes = parent.indexes.iter();
        let index = indexes.find(|index| Some(index.id) == key.parent_index);
        let name = index.map_or_else(|| parent.key_name(), |index| index.name.clone());
        rows.add([
            ("constraint_catalog", Cell::from(DATABASE)),
            (
                "constraint_schema",
                Cell::from(constraint.table.namespace.as_str()),
            ),
            ("constraint_name", Cell::from(key.name.as_str())),
            ("unique_constraint_catalog", Cell::from(DATABASE)),
            (
                "unique_constraint_schema",
                Cell::from(parent.namespace.as_str()),
            ),
            ("unique_constraint_name", Cell::from(name)),
            (
                "match_option",
                Cell::from(if key.match_full { "FULL" } else { "NONE" }),
            ),
            ("update_rule", Cell::from(shown::action_name(key.on_update))),
            ("delete_rule", Cell::from(shown::action_name(key.on_delete))),
        ]);
    }
    Ok(())
}

/// Lists the columns that constraints use. For a foreign key, these are the referenced columns.
fn constraint_columns(rows: &mut Rows, _: &PgCatalog, objects: &Objects) -> storage::Result<()> {
    for constraint in constraints(objects) {
        let (table, columns) = match constraint.kind {
            ConstraintKind::Foreign(key) => match objects.table(key.parent) {
                Some(parent) => (&**parent, key.parent_columns.clone()),
                None => continue,
            },
            _ => (constraint.table, constraint.used_columns()),
        };
        for column in objects::columns(table, &columns) {
            rows.add([
                ("table_catalog", Cell::from(DATABASE)),
                ("table_schema", Cell::from(table.namespace.as_str())),
                ("table_name", Cell::from(table.name.as_str())),
                ("column_name", Cell::from(column.name.as_str())),
                ("constraint_catalog", Cell::from(DATABASE)),
                (
                    "constraint_schema",
                    Cell::from(constraint.table.namespace.as_str()),
                ),
                ("constraint_name", Cell::from(constraint.name.as_str())),
            ]);
        }
    }
    Ok(())
}

fn constraint_tables(rows: &mut Rows, _: &PgCatalog, objects: &Objects) -> storage::Result<()> {
    for constraint in constraints(objects) {
        let parent = match constraint.kind {
            ConstraintKind::Foreign(key) => objects.table(key.parent).map(|parent| &**parent),
            _ => None,
        };
        let table = parent.unwrap_or(constraint.table);
        rows.add([
            ("table_catalog", Cell::from(DATABASE)),
            ("table_schema", Cell::from(table.namespace.as_str())),
            ("table_name", Cell::from(table.name.as_str())),
            ("constraint_catalog", Cell::from(DATABASE)),
            (
                "constraint_schema",
                Cell::from(constraint.table.namespace.as_str()),
            ),
            ("constraint_name", Cell::from(constraint.name.as_str())),
        ]);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pg_catalog::{INFORMATION_SCHEMA, definitions};

    #[test]
    fn every_view_with_rows_has_a_definition() {
        for (name, _) in FILLED {
            assert!(
                definitions::find(INFORMATION_SCHEMA, name).is_some(),
                "{name}"
            );
        }
        assert!(is_always_empty("routines") && !is_always_empty("columns"));
    }
}
