//! Lists the user-defined types in `pg_type` and `pg_enum`, and the row types of tables in
//! `pg_type`. Composite types also have rows in `pg_class` and `pg_attribute`.

use sql_functions::values::enums;
use types::enum_type::EnumType;
use types::schema::Check;
use types::user_type::{Composite, Domain, UserType};

use super::attributes::dimensions;
use super::objects::{Objects, PgCatalog};
use super::rows::{Cell, Rows};
use super::{oids, pg_types, shown};

/// Maximum number of labels of a type that get distinct object ids.
const LABELS_OF_TYPE: i64 = 1 << 10;
/// Object id of the type `CHAR(n)[]`.
const CHAR_ARRAY: u32 = 1014;

/// Cells of a row in `pg_type`.
type Cells = Vec<(&'static str, Cell)>;

/// Adds the enum types, domains, composite types and row types to `pg_type`.
pub fn types(rows: &mut Rows, objects: &Objects) {
    let mut add = |oid: u32, schema: &str, name: &str, cells: Cells| {
        let shared = [
            ("oid", Cell::from(oid)),
            ("typname", Cell::from(name)),
            ("typnamespace", Cell::from(objects.schema_oid(schema))),
            ("typowner", Cell::from(oids::ROOT)),
            ("typisdefined", Cell::from(true)),
            ("typdelim", Cell::from(",")),
            ("typtypmod", Cell::from(-1_i64)),
        ];
        rows.add(shared.into_iter().chain(cells));
    };
    for of in objects.user_types() {
        let (oid, array_oid) = (enums::oid(of.id()), enums::array_oid(of.id()));
        let mut cells = match of {
            UserType::Enum(_) => of_enum(),
            UserType::Composite(_) => of_row(oid),
            UserType::Domain(domain) => of_domain(domain),
        };
        if !matches!(of, UserType::Domain(_)) {
            let name = format!("_{}", of.name());
            add(array_oid, of.namespace(), &name, of_array(oid));
            cells.push(("typarray", Cell::from(array_oid)));
        }
        add(oid, of.namespace(), of.name(), cells);
    }
    for relation in &objects.relations {
        if let Some(oid) = relation.row_type() {
            add(oid, &relation.schema, &relation.name, of_row(relation.oid));
        }
    }
}

/// Returns the cells with the functions that read and write the values of a kind of types, such as
/// `enum`. Drivers choose their decoder by these functions.
fn functions(kind: &str) -> Cells {
    let columns = [
        ("typinput", "in"),
        ("typoutput", "out"),
        ("typreceive", "recv"),
        ("typsend", "send"),
    ];
    let cells = columns.map(|(column, suffix)| {
        let oid = pg_types::function_oid(&format!("{kind}_{suffix}"));
        (column, Cell::from(oid))
    });
    cells.into()
}

fn of_enum() -> Cells {
    let mut cells = functions("enum");
    cells.extend([
        ("typlen", Cell::from(4_i64)),
        ("typbyval", Cell::from(true)),
        ("typtype", Cell::from("e")),
        ("typcategory", Cell::from("E")),
        ("typalign", Cell::from("i")),
        ("typstorage", Cell::from("p")),
    ]);
    cells
}

/// Describes the type of the rows of a relation or composite type in `pg_class`.
fn of_row(relation: u32) -> Cells {
    let mut cells = functions("record");
    cells.extend([
        ("typlen", Cell::from(-1_i64)),
        ("typtype", Cell::from("c")),
        ("typrelid", Cell::from(relation)),
        ("typcategory", Cell::from("C")),
        ("typalign", Cell::from("d")),
        ("typstorage", Cell::from("x")),
    ]);
    cells
}

/// Describes the type of the arrays of an enum type or composite type.
fn of_array(element: u32) -> Cells {
    let mut cells = functions("array");
    cells.extend([
        ("typlen", Cell::from(-1_i64)),
        ("typtype", Cell::from("b")),
        ("typcategory", Cell::from("A")),
        ("typelem", Cell::from(element)),
        ("typalign", Cell::from("i")),
        ("typstorage", Cell::from("x")),
    ]);
    cells
}

/// Describes a domain and its base type.
fn of_domain(of: &Domain) -> Cells {
    let (oid, modifier) = match &of.composite {
        Some(base) => (enums::oid(base.id), -1),
        None => pg_types::of_column(&of.value),
    };
    let base = pg_types::by_oid(oid).map(|base| {
        let [_, output, _, send] = base.functions.map(pg_types::function_oid);
        [
            ("typlen", Cell::from(base.length)),
            ("typbyval", Cell::from(base.by_value)),
            ("typcategory", Cell::from(base.category)),
            ("typoutput", Cell::from(output)),
            ("typsend", Cell::from(send)),
            ("typalign", Cell::from(base.align)),
            ("typstorage", Cell::from(base.storage)),
            ("typcollation", Cell::from(base.collation)),
        ]
    });
    // A domain has the output functions of its base type, and its own input functions.
    let mut cells = match of.composite {
        Some(_) => functions("record"),
        None => Vec::new(),
    };
    let own = [
        ("typinput", Cell::from(pg_types::function_oid("domain_in"))),
        (
            "typreceive",
            Cell::from(pg_types::function_oid("domain_recv")),
        ),
        ("typtype", Cell::from("d")),
        ("typndims", Cell::from(dimensions(of.value.data_type))),
        ("typnotnull", Cell::from(!of.nullable)),
        ("typbasetype", Cell::from(oid)),
        ("typtypmod", Cell::from(modifier)),
        ("typdefault", Cell::from(shown::default(&of.value))),
    ];
    cells.extend(base.into_iter().flatten().chain(own));
    cells
}

fn composites(objects: &Objects) -> impl Iterator<Item = &Composite> {
    objects.user_types().filter_map(|of| match of {
        UserType::Composite(of) => Some(&**of),
        _ => None,
    })
}

/// Adds the composite types to `pg_class`. They have the same object ids as in `pg_type`.
pub fn classes(rows: &mut Rows, objects: &Objects) {
    for of in composites(objects) {
        let count = i64::try_from(of.attributes.len()).unwrap_or(i64::MAX);
        rows.add([
            ("oid", Cell::from(enums::oid(of.id))),
            ("relname", Cell::from(of.name.as_str())),
            (
                "relnamespace",
                Cell::from(objects.schema_oid(&of.namespace)),
            ),
            ("reltype", Cell::from(enums::oid(of.id))),
            ("relowner", Cell::from(oids::ROOT)),
            ("reltuples", Cell::from(-1_i64)),
            ("relpersistence", Cell::from("p")),
            ("relkind", Cell::from("c")),
            ("relnatts", Cell::from(count)),
            ("relispopulated", Cell::from(true)),
            ("relreplident", Cell::from("n")),
        ]);
    }
}

/// Adds the fields of composite types to `pg_attribute`.
pub fn attributes(rows: &mut Rows, objects: &Objects) {
    for of in composites(objects) {
        for (number, attribute) in (1_i64..).zip(&of.attributes) {
            let (oid, modifier) = match (attribute.user_type, attribute.is_array) {
                (Some(id), true) => (enums::array_oid(id), -1),
                (Some(id), false) => (enums::oid(id), -1),
                (None, true) => (CHAR_ARRAY, pg_types::of_column(&attribute.column).1),
                (None, false) => pg_types::of_column(&attribute.column),
            };
            let base = pg_types::by_oid(oid);
            let dimensions = dimensions(attribute.column.data_type);
            rows.add([
                ("attrelid", Cell::from(enums::oid(of.id))),
                ("attname", Cell::from(attribute.column.name.as_str())),
                ("atttypid", Cell::from(oid)),
                ("attlen", Cell::from(base.map_or(-1, |of| of.length))),
                ("attnum", Cell::from(number)),
                (
                    "attndims",
                    Cell::from(dimensions.max(attribute.is_array.into())),
                ),
                ("atttypmod", Cell::from(modifier)),
                ("attalign", Cell::from(base.map_or("i", |of| of.align))),
                ("attstorage", Cell::from(base.map_or("x", |of| of.storage))),
                ("attislocal", Cell::from(true)),
                (
                    "attcollation",
                    Cell::from(base.map_or(0, |of| of.collation)),
                ),
            ]);
        }
    }
}

/// Lists the labels of all enum types.
pub fn labels(rows: &mut Rows, _: &PgCatalog, objects: &Objects) -> storage::Result<()> {
    for of in objects.user_types() {
        let UserType::Enum(of) = of else {
            continue;
        };
        add_labels(rows, of);
    }
    Ok(())
}

fn add_labels(rows: &mut Rows, of: &EnumType) {
    for (number, label) in (1_i64..).zip(&of.labels) {
        // Nothing refers to this object id, so it need not be unique.
        let id = (i64::from(of.id) * LABELS_OF_TYPE + number) % i64::from(i32::MAX);
        rows.add([
            ("oid", Cell::from(id)),
            ("enumtypid", Cell::from(enums::oid(of.id))),
            ("enumsortorder", Cell::from(number)),
            ("enumlabel", Cell::from(label.label.as_str())),
        ]);
    }
}

/// Returns the constraints of all domains, with their object ids.
pub fn constraints(objects: &Objects) -> Vec<(u32, &Domain, &Check)> {
    let mut free = oids::Named::domain_checks();
    let domains = objects.domains();
    let checks = domains.flat_map(|of| of.checks.iter().map(move |check| (of, check)));
    let checks = checks.map(|(of, check)| (free.next(of.id, &check.name), of, check));
    checks.collect()
}
