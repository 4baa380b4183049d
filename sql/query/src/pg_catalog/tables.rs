//! The rows of the tables in `pg_catalog`. Tables that [`FILLED`] does not name are always empty.

use sql_catalog::temporary::is_temporary;
use sql_functions::settings;
use sql_functions::values::enums;
use types::schema::Column;
use types::schema::{CheckTime, DefaultExpr, Index, ReferenceAction, Role};

use super::definitions::Definition;
use super::fixed_names::ROOT;
use super::objects::{Objects, PgCatalog, Relation, RelationKind, numbers, qualified};
use super::rows::{Cell, Rows};
use super::shown::{self, ConstraintKind};
use super::{
    access_methods, attributes, dependencies, descriptions, extensions, full_names, oids, pg_types,
    policies, triggers, user_types,
};

/// Adds the rows of one table.
type Fill = fn(&mut Rows, &PgCatalog, &Objects) -> storage::Result<()>;

/// The tables that can have rows.
const FILLED: &[(&str, Fill)] = &[
    ("pg_am", access_methods::methods),
    ("pg_attrdef", defaults),
    ("pg_attribute", all_attributes),
    ("pg_authid", roles),
    ("pg_available_extensions", extensions::available),
    ("pg_class", classes),
    ("pg_collation", collations),
    ("pg_constraint", constraints),
    ("pg_database", databases),
    ("pg_depend", dependencies::all),
    ("pg_description", comments),
    ("pg_enum", user_types::labels),
    ("pg_extension", extensions::installed),
    ("pg_index", indexes),
    ("pg_indexes", index_definitions),
    ("pg_language", triggers::languages),
    ("pg_namespace", schemas),
    ("pg_opclass", access_methods::classes),
    ("pg_policies", policies::with_names),
    ("pg_policy", policies::all),
    ("pg_proc", functions),
    ("pg_roles", roles),
    ("pg_sequence", sequences),
    ("pg_sequences", sequence_numbers),
    ("pg_settings", all_settings),
    ("pg_shadow", users),
    ("pg_stat_activity", activity),
    ("pg_stat_user_indexes", index_statistics),
    ("pg_stat_user_tables", table_statistics),
    ("pg_statio_all_tables", table_statistics),
    ("pg_statio_user_tables", table_statistics),
    ("pg_tables", plain_tables),
    ("pg_tablespace", tablespaces),
    ("pg_trigger", triggers::all),
    ("pg_type", all_types),
    ("pg_user", users),
    ("pg_views", views),
];

fn fill(name: &str) -> Option<Fill> {
    let found = FILLED.iter().find(|(known, _)| *known == name);
    found.map(|(_, fill)| *fill)
}

/// Returns true if the table never has rows.
pub fn is_always_empty(name: &str) -> bool {
    fill(name).is_none()
}

/// Returns the rows of a table.
pub fn rows(table: &'static Definition, catalog: &PgCatalog) -> storage::Result<Rows> {
    let mut rows = match table.name.starts_with("pg_stat") {
        // Statistics are NULL, because the server does not collect them.
        true => Rows::new(table),
        false => Rows::with_defaults(table),
    };
    if let Some(fill) = fill(table.name) {
        fill(&mut rows, catalog, catalog.objects()?)?;
    }
    Ok(rows)
}

// ---- Relations --------------------------------------------------------------------------------

fn schemas(rows: &mut Rows, _: &PgCatalog, objects: &Objects) -> storage::Result<()> {
    for (name, oid) in &objects.schemas {
        rows.add([
            ("oid", Cell::from(*oid)),
            ("nspname", Cell::from(name.as_str())),
            ("nspowner", Cell::from(oids::ROOT)),
        ]);
    }
    Ok(())
}

fn classes(rows: &mut Rows, _: &PgCatalog, objects: &Objects) -> storage::Result<()> {
    user_types::classes(rows, objects);
    for relation in &objects.relations {
        let (kind, method) = match &relation.kind {
            RelationKind::Table(table) if table.view.is_none() => ("r", oids::HEAP),
            RelationKind::Defined(table) if table.is_plain() => ("r", oids::HEAP),
            RelationKind::Table(_) | RelationKind::Defined(_) | RelationKind::System(_) => ("v", 0),
            RelationKind::Index(table, at) => ("i", access_methods::of_index(table, *at)),
            RelationKind::Sequence(_) => ("S", 0),
        };
        let row_security = matches!(&relation.kind, RelationKind::Table(of) if of.row_security);
        let (has_index, checks, has_triggers) = match &relation.kind {
            RelationKind::Table(table) => (
                shown::visible_indexes(table).next().is_some(),
                count(table.checks.len()),
                has_triggers(table),
            ),
            _ => (false, 0, false),
        };
        rows.add([
            ("oid", Cell::from(relation.oid)),
            ("relname", Cell::from(relation.name.as_str())),
            (
                "relnamespace",
                Cell::from(objects.schema_oid(&relation.schema)),
            ),
            ("reltype", Cell::from(relation.row_type().unwrap_or(0))),
            ("relowner", Cell::from(oids::ROOT)),
            ("relam", Cell::from(method)),
            ("relfilenode", Cell::from(relation.oid)),
            // The number of rows is not known. PostgreSQL has -1 for this.
            ("reltuples", Cell::from(-1_i64)),
            ("relhasindex", Cell::from(has_index)),
            (
                "relpersistence",
                Cell::from(if is_temporary(&relation.schema) {
                    "t"
                } else {
                    "p"
                }),
            ),
            ("relkind", Cell::from(kind)),
            ("relnatts", Cell::from(column_count(relation))),
            ("relchecks", Cell::from(checks)),
            ("relhastriggers", Cell::from(has_triggers)),
            ("relrowsecurity", Cell::from(row_security)),
            ("relispopulated", Cell::from(true)),
            (
                "relreplident",
                Cell::from(if kind == "r" { "d" } else { "n" }),
            ),
        ]);
    }
    Ok(())
}

/// Returns true also for a table with foreign keys. PostgreSQL checks them with triggers, and
/// clients look for keys only in tables with triggers.
fn has_triggers(table: &types::schema::Table) -> bool {
    !table.triggers.is_empty() || !table.foreign_keys.is_empty() || !table.referenced_by.is_empty()
}

fn column_count(relation: &Relation) -> i64 {
    let count = match &relation.kind {
        RelationKind::Table(table) => table.columns.len(),
        RelationKind::Index(table, at) => shown::index_parts(table, *at).0.len(),
        RelationKind::Sequence(_) => 3,
        RelationKind::Defined(table) => table.columns.len(),
        RelationKind::System(columns) => columns.len(),
    };
    self::count(count)
}

fn count(count: usize) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

fn all_attributes(rows: &mut Rows, _: &PgCatalog, objects: &Objects) -> storage::Result<()> {
    user_types::attributes(rows, objects);
    for relation in &objects.relations {
        for of in attributes::of(relation) {
            let data_type = pg_types::by_oid(of.type_oid);
            // An enum type has a fixed length, and is not in the list of types.
            let is_enum = of
                .enum_type
                .is_some_and(|its| enums::oid(its.id) == of.type_oid);
            let (length, storage) = match data_type {
                Some(known) => (known.length, known.storage),
                None if is_enum => (4, "p"),
                None => (-1, "x"),
            };
            rows.add([
                ("attrelid", Cell::from(relation.oid)),
                ("attname", Cell::from(of.name)),
                (
                    "atttypid",
                    Cell::from(of.domain.map_or(of.type_oid, |of| enums::oid(of.id))),
                ),
                ("attstattarget", Cell::from(-1_i64)),
                ("attlen", Cell::from(length)),
                ("attnum", Cell::from(of.number)),
                ("attndims", Cell::from(of.dimensions)),
                ("attcacheoff", Cell::from(-1_i64)),
                (
                    "atttypmod",
                    Cell::from(of.domain.map_or(of.modifier, |_| -1)),
                ),
                (
                    "attbyval",
                    Cell::from(data_type.is_some_and(|of| of.by_value)),
                ),
                ("attalign", Cell::from(data_type.map_or("i", |of| of.align))),
                ("attstorage", Cell::from(storage)),
                ("attnotnull", Cell::from(of.not_null)),
                ("atthasdef", Cell::from(of.default.is_some())),
                ("attidentity", Cell::from(of.identity)),
                (
                    "attgenerated",
                    Cell::from(if of.is_generated { "s" } else { "" }),
                ),
                ("attislocal", Cell::from(true)),
                (
                    "attcollation",
                    Cell::from(data_type.map_or(0, |of| of.collation)),
                ),
            ]);
        }
    }
    Ok(())
}

fn defaults(rows: &mut Rows, catalog: &PgCatalog, objects: &Objects) -> storage::Result<()> {
    for (oid, table) in objects.tables() {
        for (number, column) in (1_i64..).zip(&table.columns) {
            if let Some(default) = visible_default(catalog, objects, column)? {
                let home = column.enum_type.as_ref().map(|of| &of.namespace);
                let home = home.filter(|_| matches!(column.default, Some(DefaultExpr::Literal(_))));
                let default =
                    full_names::expression(catalog, home.unwrap_or(&table.namespace), default)?;
                rows.add([
                    ("oid", Cell::from(oids::of_default(oid, number))),
                    ("adrelid", Cell::from(oid)),
                    ("adnum", Cell::from(number)),
                    ("adbin", Cell::from(default)),
                ]);
            }
        }
    }
    Ok(())
}

/// Returns the default of a column. A sequence in it has its schema only if statements need that.
fn visible_default(
    catalog: &PgCatalog,
    objects: &Objects,
    column: &Column,
) -> storage::Result<Option<String>> {
    if let Some(DefaultExpr::NextVal(name)) = &column.default
        && let Some(sequence) = catalog.relation_named(name)?
    {
        let name = catalog.shown_name(objects, &sequence.schema, &sequence.name);
        return Ok(Some(shown::next_value(&name)));
    }
    Ok(shown::default(column))
}

fn indexes(rows: &mut Rows, _: &PgCatalog, objects: &Objects) -> storage::Result<()> {
    for relation in &objects.relations {
        let RelationKind::Index(table, at) = &relation.kind else {
            continue;
        };
        let (columns, is_unique) = shown::index_parts(table, *at);
        let count = column_count(relation);
        // The first bit of an option means DESC, and the second one NULLS FIRST.
        let options = shown::declared_keys(table, *at).into_iter();
        let options =
            options.map(|(_, by)| i64::from(by.descending) + 2 * i64::from(by.nulls_first));
        let collation = |id: &u32| {
            let of = table.column(*id).map(pg_types::of_column);
            let of = of.and_then(|(oid, _)| pg_types::by_oid(oid));
            of.map_or(0, |of| i64::from(of.collation))
        };
        let index = at.and_then(|at| table.indexes.get(at));
        let is_complete = index.is_none_or(Index::is_complete);
        let expressions = index.map(|index| index.expressions.join(", "));
        rows.add([
            ("indexrelid", Cell::from(relation.oid)),
            ("indrelid", Cell::from(oids::of_id(table.id))),
            ("indnatts", Cell::from(count)),
            ("indnkeyatts", Cell::from(count)),
            ("indisunique", Cell::from(is_unique)),
            (
                "indnullsnotdistinct",
                Cell::from(index.is_some_and(|index| index.nulls_not_distinct)),
            ),
            ("indisprimary", Cell::from(at.is_none())),
            (
                "indimmediate",
                Cell::from(index.is_none_or(|index| !index.deferrable)),
            ),
            ("indisvalid", Cell::from(is_complete)),
            ("indisready", Cell::from(true)),
            ("indislive", Cell::from(true)),
            ("indkey", Cell::from(numbers(table, columns))),
            (
                "indcollation",
                Cell::from(columns.iter().map(collation).collect::<Vec<i64>>()),
            ),
            (
                "indclass",
                Cell::from(access_methods::classes_of(table, *at)),
            ),
            ("indoption", Cell::from(options.collect::<Vec<i64>>())),
            (
                "indexprs",
                Cell::from(expressions.filter(|text| !text.is_empty())),
            ),
            ("indpred", Cell::from(shown::index_condition(table, *at))),
        ]);
    }
    Ok(())
}

fn constraints(rows: &mut Rows, _: &PgCatalog, objects: &Objects) -> storage::Result<()> {
    for (relation, table) in objects.tables() {
        let parts = oids::Parts::of(table);
        for constraint in shown::constraints(table) {
            let (kind, index) = match constraint.kind {
                ConstraintKind::Primary => ("p", parts.primary_key),
                ConstraintKind::Unique(_) => ("u", constraint.oid),
                ConstraintKind::Check(_) => ("c", 0),
                ConstraintKind::Foreign(_) => ("f", 0),
            };
            let key = match constraint.kind {
                ConstraintKind::Foreign(key) => Some(key),
                _ => None,
            };
            let parent = key.and_then(|key| objects.table(key.parent));
            let parent_index = key.zip(parent).map(|(key, parent)| {
                let parts = oids::Parts::of(parent);
                let mut indexes = parent.indexes.iter().zip(parts.indexes);
                let index = indexes.find(|(index, _)| Some(index.id) == key.parent_index);
                index.map_or(parts.primary_key, |(_, oid)| oid)
            });
            let parent_columns = key.zip(parent);
            let parent_columns =
                parent_columns.map(|(key, parent)| numbers(parent, &key.parent_columns));
            let deleted = key.filter(|key| !key.delete_columns.is_empty());
            let (columns, initially) = (constraint.used_columns(), constraint.deferrable());
            rows.add([
                ("oid", Cell::from(constraint.oid)),
                ("conname", Cell::from(constraint.name.as_str())),
                (
                    "connamespace",
                    Cell::from(objects.schema_oid(&table.namespace)),
                ),
                ("contype", Cell::from(kind)),
                ("condeferrable", Cell::from(initially.is_some())),
                (
                    "condeferred",
                    Cell::from(initially == Some(CheckTime::Deferred)),
                ),
                ("convalidated", Cell::from(constraint.is_valid())),
                ("conrelid", Cell::from(relation)),
                ("conindid", Cell::from(parent_index.unwrap_or(index))),
                (
                    "confrelid",
                    Cell::from(key.map_or(0, |key| oids::of_id(key.parent))),
                ),
                (
                    "confupdtype",
                    Cell::from(key.map_or(" ", |key| action(key.on_update))),
                ),
                (
                    "confdeltype",
                    Cell::from(key.map_or(" ", |key| action(key.on_delete))),
                ),
                (
                    "confmatchtype",
                    Cell::from(key.map_or(" ", |key| if key.match_full { "f" } else { "s" })),
                ),
                ("conislocal", Cell::from(true)),
                ("connoinherit", Cell::from(kind != "c")),
                (
                    "conkey",
                    Cell::from((!columns.is_empty()).then(|| numbers(table, &columns))),
                ),
                ("confkey", Cell::from(parent_columns)),
                (
                    "confdelsetcols",
                    Cell::from(deleted.map(|key| numbers(table, &key.delete_columns))),
                ),
            ]);
        }
    }
    for (oid, domain, check) in user_types::constraints(objects) {
        rows.add([
            ("oid", Cell::from(oid)),
            ("conname", Cell::from(check.name.as_str())),
            (
                "connamespace",
                Cell::from(objects.schema_oid(&domain.namespace)),
            ),
            ("contype", Cell::from("c")),
            ("convalidated", Cell::from(true)),
            ("contypid", Cell::from(enums::oid(domain.id))),
            ("confupdtype", Cell::from(" ")),
            ("confdeltype", Cell::from(" ")),
            ("confmatchtype", Cell::from(" ")),
            ("conislocal", Cell::from(true)),
        ]);
    }
    Ok(())
}

fn action(action: ReferenceAction) -> &'static str {
    match action {
        ReferenceAction::NoAction => "a",
        ReferenceAction::Restrict => "r",
        ReferenceAction::Cascade => "c",
        ReferenceAction::SetNull => "n",
        ReferenceAction::SetDefault => "d",
    }
}

fn sequences(rows: &mut Rows, _: &PgCatalog, objects: &Objects) -> storage::Result<()> {
    for relation in &objects.relations {
        if let RelationKind::Sequence(sequence) = &relation.kind {
            rows.add([
                ("seqrelid", Cell::from(relation.oid)),
                ("seqtypid", Cell::from(pg_types::of(sequence.data_type).0)),
                ("seqstart", Cell::from(sequence.start)),
                ("seqincrement", Cell::from(sequence.increment)),
                ("seqmax", Cell::from(sequence.max)),
                ("seqmin", Cell::from(sequence.min)),
                ("seqcache", Cell::from(1_i64)),
                ("seqcycle", Cell::from(sequence.cycle)),
            ]);
        }
    }
    Ok(())
}

fn comments(rows: &mut Rows, _: &PgCatalog, objects: &Objects) -> storage::Result<()> {
    for ((oid, class, column), text) in descriptions::of(objects) {
        rows.add([
            ("objoid", Cell::from(*oid)),
            ("classoid", Cell::from(*class)),
            ("objsubid", Cell::from(*column)),
            ("description", Cell::from(text.as_str())),
        ]);
    }
    Ok(())
}

// ---- Views ------------------------------------------------------------------------------------

fn plain_tables(rows: &mut Rows, _: &PgCatalog, objects: &Objects) -> storage::Result<()> {
    for (_, table) in objects.tables() {
        if table.view.is_none() {
            rows.add([
                ("schemaname", Cell::from(table.namespace.as_str())),
                ("tablename", Cell::from(table.name.as_str())),
                ("tableowner", Cell::from(ROOT)),
                ("rowsecurity", Cell::from(table.row_security)),
                (
                    "hasindexes",
                    Cell::from(shown::visible_indexes(table).next().is_some()),
                ),
                ("hastriggers", Cell::from(has_triggers(table))),
            ]);
        }
    }
    Ok(())
}

fn table_statistics(rows: &mut Rows, _: &PgCatalog, objects: &Objects) -> storage::Result<()> {
    for (oid, table) in objects.tables() {
        if table.view.is_none() {
            rows.add([
                ("relid", Cell::from(oid)),
                ("schemaname", Cell::from(table.namespace.as_str())),
                ("relname", Cell::from(table.name.as_str())),
            ]);
        }
    }
    Ok(())
}

fn index_statistics(rows: &mut Rows, _: &PgCatalog, objects: &Objects) -> storage::Result<()> {
    for relation in &objects.relations {
        if let RelationKind::Index(table, _) = &relation.kind {
            rows.add([
                ("relid", Cell::from(oids::of_id(table.id))),
                ("indexrelid", Cell::from(relation.oid)),
                ("schemaname", Cell::from(table.namespace.as_str())),
                ("relname", Cell::from(table.name.as_str())),
                ("indexrelname", Cell::from(relation.name.as_str())),
            ]);
        }
    }
    Ok(())
}

fn views(rows: &mut Rows, catalog: &PgCatalog, objects: &Objects) -> storage::Result<()> {
    for (_, table) in objects.tables() {
        if let Some(view) = &table.view {
            rows.add([
                ("schemaname", Cell::from(table.namespace.as_str())),
                ("viewname", Cell::from(table.name.as_str())),
                ("viewowner", Cell::from(ROOT)),
                ("definition", Cell::from(full_names::query(catalog, view)?)),
            ]);
        }
    }
    Ok(())
}

fn index_definitions(rows: &mut Rows, _: &PgCatalog, objects: &Objects) -> storage::Result<()> {
    for relation in &objects.relations {
        if let RelationKind::Index(table, at) = &relation.kind {
            let table_name = qualified(&table.namespace, &table.name);
            let definition = shown::index(table, *at, &relation.name, &table_name);
            rows.add([
                ("schemaname", Cell::from(table.namespace.as_str())),
                ("tablename", Cell::from(table.name.as_str())),
                ("indexname", Cell::from(relation.name.as_str())),
                ("indexdef", Cell::from(definition)),
            ]);
        }
    }
    Ok(())
}

fn sequence_numbers(
    rows: &mut Rows,
    catalog: &PgCatalog,
    objects: &Objects,
) -> storage::Result<()> {
    for relation in &objects.relations {
        if let RelationKind::Sequence(sequence) = &relation.kind {
            let (data_type, _) = pg_types::of(sequence.data_type);
            rows.add([
                ("schemaname", Cell::from(relation.schema.as_str())),
                ("sequencename", Cell::from(relation.name.as_str())),
                ("sequenceowner", Cell::from(ROOT)),
                (
                    "data_type",
                    Cell::from(pg_types::format(data_type.into(), None)),
                ),
                ("start_value", Cell::from(sequence.start)),
                ("min_value", Cell::from(sequence.min)),
                ("max_value", Cell::from(sequence.max)),
                ("increment_by", Cell::from(sequence.increment)),
                ("cycle", Cell::from(sequence.cycle)),
                ("cache_size", Cell::from(1_i64)),
                ("last_value", Cell::from(catalog.last_number(sequence)?)),
            ]);
        }
    }
    Ok(())
}

// ---- Users ------------------------------------------------------------------------------------

fn roles(rows: &mut Rows, catalog: &PgCatalog, _: &Objects) -> storage::Result<()> {
    for (oid, user) in catalog.users()? {
        let settings = catalog
            .definitions()
            .user_settings(catalog.snapshot(), &user.name)?;
        let can_log_in = !user.password_hash.is_empty() && !settings.is_locked_out;
        let is_dba = user.role >= Role::Dba;
        rows.add([
            ("oid", Cell::from(*oid)),
            ("rolname", Cell::from(user.name.as_str())),
            ("rolsuper", Cell::from(user.role == Role::System)),
            ("rolinherit", Cell::from(true)),
            ("rolcreaterole", Cell::from(is_dba)),
            ("rolcreatedb", Cell::from(is_dba)),
            ("rolcanlogin", Cell::from(can_log_in)),
            ("rolconnlimit", Cell::from(-1_i64)),
            // Nobody sees a password, or its hash.
            ("rolpassword", Cell::from("********")),
        ]);
    }
    Ok(())
}

fn users(rows: &mut Rows, catalog: &PgCatalog, _: &Objects) -> storage::Result<()> {
    for (oid, user) in catalog.users()? {
        rows.add([
            ("usesysid", Cell::from(*oid)),
            ("usename", Cell::from(user.name.as_str())),
            ("usesuper", Cell::from(user.role == Role::System)),
            ("usecreatedb", Cell::from(user.role >= Role::Dba)),
            ("passwd", Cell::from("********")),
        ]);
    }
    Ok(())
}

// ---- The server -------------------------------------------------------------------------------

fn databases(rows: &mut Rows, _: &PgCatalog, _: &Objects) -> storage::Result<()> {
    rows.add([
        ("oid", Cell::from(oids::DATABASE)),
        ("datname", Cell::from("duet")),
        ("datdba", Cell::from(oids::ROOT)),
        ("encoding", Cell::from(6_i64)),
        ("datlocprovider", Cell::from("c")),
        ("datallowconn", Cell::from(true)),
        ("datconnlimit", Cell::from(-1_i64)),
        ("dattablespace", Cell::from(1663_i64)),
        ("datcollate", Cell::from("C")),
        ("datctype", Cell::from("C")),
    ]);
    Ok(())
}

/// Lists only the session that asks, because no node knows all sessions.
fn activity(rows: &mut Rows, catalog: &PgCatalog, _: &Objects) -> storage::Result<()> {
    let session = catalog.session();
    let mut users = catalog.users()?.iter();
    let user = users.find(|(_, user)| user.name == session.user);
    rows.add([
        ("datid", Cell::from(oids::DATABASE)),
        ("datname", Cell::from("duet")),
        ("pid", Cell::from(i64::from(session.backend_pid))),
        ("usesysid", Cell::from(user.map(|(oid, _)| *oid))),
        ("usename", Cell::from(session.user)),
        ("state", Cell::from("active")),
        ("backend_type", Cell::from("client backend")),
    ]);
    Ok(())
}

fn tablespaces(rows: &mut Rows, _: &PgCatalog, _: &Objects) -> storage::Result<()> {
    rows.add([
        ("oid", Cell::from(1663_i64)),
        ("spcname", Cell::from("pg_default")),
        ("spcowner", Cell::from(oids::ROOT)),
    ]);
    Ok(())
}

fn collations(rows: &mut Rows, _: &PgCatalog, _: &Objects) -> storage::Result<()> {
    // Texts are always compared by their bytes, so there are no other collations.
    for (oid, name, provider) in [(oids::COLLATION, "default", "d"), (950, "C", "c")] {
        rows.add([
            ("oid", Cell::from(oid)),
            ("collname", Cell::from(name)),
            ("collnamespace", Cell::from(oids::PG_CATALOG)),
            ("collowner", Cell::from(oids::ROOT)),
            ("collprovider", Cell::from(provider)),
            ("collisdeterministic", Cell::from(true)),
            ("collencoding", Cell::from(-1_i64)),
            ("collcollate", Cell::from((name == "C").then_some("C"))),
            ("collctype", Cell::from((name == "C").then_some("C"))),
        ]);
    }
    Ok(())
}

fn all_settings(rows: &mut Rows, catalog: &PgCatalog, _: &Objects) -> storage::Result<()> {
    let changed = catalog.session().settings.map(|changed| &**changed);
    let is_free =
        |name: &str| matches!(name, "timezone" | "intervalstyle") || name.contains("transaction");
    let context = |name| if is_free(name) { "user" } else { "internal" };
    let fixed = settings::SETTINGS.iter().map(|of| (of, context(of.0)));
    let free = settings::DEFAULT_SETTINGS.iter().map(|of| (of, "user"));
    for ((name, default), context) in fixed.chain(free) {
        let value = settings::value(name, changed).unwrap_or_default();
        // Unlike SHOW, this table has timeouts as numbers without a unit.
        let ms = settings::timeout_ms(name, &value).ok();
        let ms = ms.filter(|_| name.ends_with("_timeout"));
        let source = if value == *default {
            "default"
        } else {
            "session"
        };
        rows.add([
            ("name", Cell::from(settings::shown_name(name))),
            ("setting", Cell::from(ms.map_or(value, |ms| ms.to_string()))),
            ("unit", Cell::from(ms.map(|_| "ms"))),
            ("context", Cell::from(context)),
            ("vartype", Cell::from(ms.map_or("string", |_| "integer"))),
            ("source", Cell::from(source)),
            ("boot_val", Cell::from(*default)),
            ("reset_val", Cell::from(*default)),
        ]);
    }
    Ok(())
}

/// Lists the input and output functions of types. Drivers recognise array types by the function
/// `array_recv`.
fn functions(rows: &mut Rows, _: &PgCatalog, objects: &Objects) -> storage::Result<()> {
    triggers::add_functions(rows, objects);
    for (oid, name) in pg_types::functions() {
        rows.add([
            ("oid", Cell::from(oid)),
            ("proname", Cell::from(name)),
            ("pronamespace", Cell::from(oids::PG_CATALOG)),
            ("proowner", Cell::from(oids::ROOT)),
            ("prokind", Cell::from("f")),
            ("proisstrict", Cell::from(true)),
            ("provolatile", Cell::from("i")),
        ]);
    }
    Ok(())
}

fn all_types(rows: &mut Rows, _: &PgCatalog, objects: &Objects) -> storage::Result<()> {
    user_types::types(rows, objects);
    for of in pg_types::all() {
        let [input, output, receive, send] = of.functions.map(pg_types::function_oid);
        rows.add([
            ("oid", Cell::from(of.oid)),
            ("typname", Cell::from(of.name)),
            (
                "typnamespace",
                Cell::from(if of.is_vector() {
                    oids::PUBLIC
                } else {
                    oids::PG_CATALOG
                }),
            ),
            ("typowner", Cell::from(oids::ROOT)),
            ("typlen", Cell::from(of.length)),
            ("typbyval", Cell::from(of.by_value)),
            ("typtype", Cell::from(of.kind)),
            ("typcategory", Cell::from(of.category)),
            ("typispreferred", Cell::from(of.is_preferred)),
            ("typisdefined", Cell::from(true)),
            ("typdelim", Cell::from(",")),
            ("typelem", Cell::from(of.element)),
            ("typarray", Cell::from(of.array)),
            ("typinput", Cell::from(input)),
            ("typoutput", Cell::from(output)),
            ("typreceive", Cell::from(receive)),
            ("typsend", Cell::from(send)),
            ("typalign", Cell::from(of.align)),
            ("typstorage", Cell::from(of.storage)),
            ("typtypmod", Cell::from(-1_i64)),
            ("typcollation", Cell::from(of.collation)),
        ]);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pg_catalog::{PG_CATALOG, definitions};

    #[test]
    fn every_table_with_rows_has_a_definition() {
        for (name, _) in FILLED {
            assert!(definitions::find(PG_CATALOG, name).is_some(), "{name}");
        }
        assert!(is_always_empty("pg_event_trigger") && !is_always_empty("pg_class"));
    }
}
