//! The comments on objects, for `pg_description`, `obj_description` and `col_description`.

use std::collections::BTreeMap;

use sql_functions::values::enums;
use types::schema::{KeyComments, Table};

use super::objects::{Descriptions, Objects, RelationKind};
use super::shown::{self, ConstraintKind};
use super::{oids, user_types};

/// Returns the comments on the objects that the session may see.
pub fn of(objects: &Objects) -> &Descriptions {
    objects.descriptions.get_or_init(|| collect(objects))
}

fn collect(objects: &Objects) -> Descriptions {
    let mut all = BTreeMap::new();
    let mut add = |(class, oid): (u32, u32), column: i64, comment: &Option<String>| {
        all.extend(comment.clone().map(|text| ((oid, class, column), text)));
    };
    for namespace in &objects.namespaces {
        let oid = objects.schema_oid(&namespace.name);
        add((oids::PG_NAMESPACE, oid), 0, &namespace.comment);
    }
    for relation in &objects.relations {
        let object = (oids::PG_CLASS, relation.oid);
        match &relation.kind {
            RelationKind::Table(table) => {
                add(object, 0, &table.comment);
                for (number, column) in (1..).zip(&table.columns) {
                    add(object, number, &column.comment);
                }
            }
            RelationKind::Index(table, at) => add(object, 0, &of_index(table, *at).index),
            RelationKind::Sequence(sequence) => add(object, 0, &sequence.comment),
            RelationKind::Defined(_) | RelationKind::System(_) => {}
        }
    }
    for (_, table) in objects.tables() {
        for constraint in shown::constraints(table) {
            let comment = match constraint.kind {
                ConstraintKind::Primary => &table.key_comments.constraint,
                ConstraintKind::Unique(index) => &index.comments.constraint,
                ConstraintKind::Check(check) => &check.comment,
                ConstraintKind::Foreign(key) => &key.comment,
            };
            add((oids::PG_CONSTRAINT, constraint.oid), 0, comment);
        }
    }
    for record in &objects.types {
        let oid = enums::oid(record.definition.id());
        add((oids::PG_TYPE, oid), 0, &record.comment);
    }
    for (oid, _, check) in user_types::constraints(objects) {
        add((oids::PG_CONSTRAINT, oid), 0, &check.comment);
    }
    all
}

/// Returns the comments on the index at this position. `None` stands for the primary key.
fn of_index(table: &Table, at: Option<usize>) -> &KeyComments {
    let index = at.and_then(|at| table.indexes.get(at));
    index.map_or(&table.key_comments, |index| &index.comments)
}
