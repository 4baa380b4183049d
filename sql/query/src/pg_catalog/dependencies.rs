//! Fills `pg_depend`. Tools find the sequence of a column there, and `pg_dump` also finds the order
//! in which it has to create objects, and those that it has to leave out.

use sql_functions::values::enums;
use sql_syntax::parse::default_sequences;
use types::schema::{DefaultExpr, Table};
use types::sequence::Sequence;

use super::objects::{Objects, PgCatalog, RelationKind, numbers};
use super::oids::{self, PG_ATTRDEF, PG_CLASS, PG_EXTENSION, PG_NAMESPACE, PG_TYPE};
use super::rows::{Cell, Rows};
use super::{extensions, pg_types};

/// The catalog table that lists an object, and its object id.
type Object = (u32, i64);

/// Adds that `object` depends on `other`, or on its column with the number `column`.
fn add(rows: &mut Rows, object: Object, (other, column): (Object, i64), kind: &str) {
    rows.add([
        ("classid", Cell::from(object.0)),
        ("objid", Cell::from(object.1)),
        ("refclassid", Cell::from(other.0)),
        ("refobjid", Cell::from(other.1)),
        ("refobjsubid", Cell::from(column)),
        ("deptype", Cell::from(kind)),
    ]);
}

fn whole(class: u32, oid: u32) -> (Object, i64) {
    ((class, oid.into()), 0)
}

/// Adds all rows.
pub fn all(rows: &mut Rows, catalog: &PgCatalog, objects: &Objects) -> storage::Result<()> {
    let server = whole(PG_EXTENSION, extensions::PLPGSQL);
    add(rows, (PG_NAMESPACE, oids::SYSTEM.into()), server, "e");
    let vector = whole(PG_EXTENSION, extensions::vector_oid(objects));
    for of in pg_types::all().filter(|of| of.is_vector()) {
        add(rows, (PG_TYPE, of.oid.into()), vector, "e");
    }
    for of in objects.user_types() {
        for used in of.used_types() {
            let used = whole(PG_TYPE, enums::oid(used));
            add(rows, (PG_TYPE, enums::oid(of.id()).into()), used, "n");
        }
    }
    for relation in &objects.relations {
        match &relation.kind {
            RelationKind::System(_) => add(rows, (PG_CLASS, relation.oid.into()), server, "e"),
            RelationKind::Sequence(sequence) => of_sequence(rows, objects, relation.oid, sequence),
            RelationKind::Table(table) => of_table(rows, catalog, relation.oid, table)?,
            RelationKind::Index(..) | RelationKind::Defined(_) => {}
        }
    }
    Ok(())
}

/// Adds the column to which a sequence belongs.
fn of_sequence(rows: &mut Rows, objects: &Objects, oid: u32, sequence: &Sequence) {
    let owner = sequence.owner;
    let Some((owner, table)) = owner.and_then(|of| Some((of, objects.table(of.table_id)?))) else {
        return;
    };
    let column = table.column(owner.column_id);
    let kind = match column.and_then(|column| column.default.as_ref()) {
        Some(DefaultExpr::Identity { .. }) => "i",
        _ => "a",
    };
    for number in numbers(table, &[owner.column_id]) {
        let column = ((PG_CLASS, oids::of_id(table.id).into()), number);
        add(rows, (PG_CLASS, oid.into()), column, kind);
    }
}

/// Adds the sources of a view, and the sequences in the defaults of a table.
fn of_table(rows: &mut Rows, catalog: &PgCatalog, oid: u32, table: &Table) -> storage::Result<()> {
    for source in table.view.iter().flat_map(|view| &view.sources) {
        let source = whole(PG_CLASS, oids::of_id(source.table_id));
        add(rows, (PG_CLASS, oid.into()), source, "n");
    }
    for (number, column) in (1..).zip(&table.columns) {
        for name in default_sequences(column.default.as_ref()).unwrap_or_default() {
            if let Some(sequence) = catalog.relation_named(&name)? {
                let default = (PG_ATTRDEF, oids::of_default(oid, number));
                add(rows, default, whole(PG_CLASS, sequence.oid), "n");
            }
        }
    }
    Ok(())
}
