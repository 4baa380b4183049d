//! The rows of enum types and domains in `pg_type`, and those of `pg_enum`.

use types::enum_type::EnumType;
use types::schema::Check;
use types::user_type::{Domain, UserType};

use super::objects::{Objects, PgCatalog};
use super::rows::{Cell, Rows};
use super::{oids, pg_types, shown};
use crate::query::values::enums;

/// Maximum number of labels of a type that get distinct object ids.
const LABELS_OF_TYPE: i64 = 1 << 10;

/// Adds the enum types and domains to `pg_type`.
pub fn types(rows: &mut Rows, objects: &Objects) {
    for of in objects.user_types() {
        if let UserType::Enum(of) = of {
            add_array(rows, of, objects);
        }
        let shared = [
            ("oid", Cell::from(enums::oid(of.id()))),
            ("typname", Cell::from(of.name())),
            (
                "typnamespace",
                Cell::from(objects.schema_oid(of.namespace())),
            ),
            ("typowner", Cell::from(oids::ROOT)),
            ("typisdefined", Cell::from(true)),
            ("typdelim", Cell::from(",")),
        ];
        match of {
            UserType::Enum(_) => rows.add(shared.into_iter().chain([
                ("typlen", Cell::from(4_i64)),
                ("typbyval", Cell::from(true)),
                ("typtype", Cell::from("e")),
                ("typarray", Cell::from(enums::array_oid(of.id()))),
                ("typcategory", Cell::from("E")),
                ("typalign", Cell::from("i")),
                ("typstorage", Cell::from("p")),
                ("typtypmod", Cell::from(-1_i64)),
            ])),
            UserType::Domain(domain) => rows.add(shared.into_iter().chain(base(domain))),
        }
    }
}

/// Adds the type of the arrays of an enum type.
fn add_array(rows: &mut Rows, of: &EnumType, objects: &Objects) {
    rows.add([
        ("oid", Cell::from(enums::array_oid(of.id))),
        ("typname", Cell::from(format!("_{}", of.name))),
        (
            "typnamespace",
            Cell::from(objects.schema_oid(&of.namespace)),
        ),
        ("typowner", Cell::from(oids::ROOT)),
        ("typisdefined", Cell::from(true)),
        ("typdelim", Cell::from(",")),
        ("typlen", Cell::from(-1_i64)),
        ("typtype", Cell::from("b")),
        ("typcategory", Cell::from("A")),
        ("typelem", Cell::from(enums::oid(of.id))),
        ("typalign", Cell::from("i")),
        ("typstorage", Cell::from("x")),
        ("typtypmod", Cell::from(-1_i64)),
    ]);
}

/// Returns the cells in `pg_type` that describe the base type of a domain.
fn base(of: &Domain) -> impl Iterator<Item = (&'static str, Cell)> {
    let (oid, modifier) = pg_types::of_column(&of.value);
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
    let own = [
        ("typtype", Cell::from("d")),
        ("typnotnull", Cell::from(!of.nullable)),
        ("typbasetype", Cell::from(oid)),
        ("typtypmod", Cell::from(modifier)),
        ("typdefault", Cell::from(shown::default(&of.value))),
    ];
    base.into_iter().flatten().chain(own)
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
