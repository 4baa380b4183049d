//! Triggers and their functions in the catalog.

use datafusion::common::Result;
use sql_functions::postgres::quote_ident;
use types::schema::{Table, Trigger, TriggerFunction};
use types::value::Value;

use super::fixed_names::DATABASE;
use super::objects::{Objects, PgCatalog, identifiers, numbers, qualified};
use super::oids;
use super::rows::{Cell, Rows};
use crate::corrections::failure::storage_error;
use crate::definitions::triggers as statements;

/// The object id of the language `plpgsql`.
const PLPGSQL: u32 = 13_504;
/// The object id of the type `trigger`.
const TRIGGER: u32 = 2279;

/// The bits of `pg_trigger.tgtype`.
const FOR_EACH_ROW: i64 = 1;
const BEFORE: i64 = 2;
const INSERT: i64 = 4;
const UPDATE: i64 = 16;

/// A function of a namespace.
pub struct Function<'a> {
    /// Object id.
    pub oid: u32,
    /// Name of the namespace.
    pub schema: &'a str,
    /// Its name and its body.
    pub definition: &'a TriggerFunction,
}

impl Function<'_> {
    /// Returns the name as SQL, with its schema if statements need it.
    pub fn shown_name(&self, catalog: &PgCatalog, objects: &Objects) -> String {
        shown_name(catalog, objects, self.schema, &self.definition.name)
    }
}

fn functions(objects: &Objects) -> Vec<Function<'_>> {
    let (mut all, mut ids) = (Vec::new(), oids::Named::functions());
    for namespace in &objects.namespaces {
        all.extend(namespace.functions.iter().map(|definition| Function {
            oid: ids.next(namespace.id, &definition.name),
            schema: &namespace.name,
            definition,
        }));
    }
    all
}

/// Returns the first namespace of the search path that has a function of this name.
fn schema_of<'a>(catalog: &PgCatalog, objects: &'a Objects, name: &str) -> Option<&'a str> {
    catalog.session().namespaces().find_map(|schema| {
        let found = objects.namespaces.iter().find(|of| of.name == schema)?;
        found.function(name).map(|_| found.name.as_str())
    })
}

fn shown_name(catalog: &PgCatalog, objects: &Objects, schema: &str, name: &str) -> String {
    match schema_of(catalog, objects, name) == Some(schema) {
        true => quote_ident(name),
        false => qualified(schema, name),
    }
}

/// Finds a function by its object id.
pub fn function(objects: &Objects, oid: Option<i64>) -> Option<Function<'_>> {
    let mut all = functions(objects).into_iter();
    all.find(|of| Some(i64::from(of.oid)) == oid)
}

/// Returns the object id of the function with this name in SQL.
pub fn function_named(catalog: &PgCatalog, name: &str) -> Result<Option<u32>> {
    let objects = catalog.objects().map_err(storage_error)?;
    let parts = identifiers(name).unwrap_or_default();
    let (schema, name) = match parts.as_slice() {
        [name] => (schema_of(catalog, objects, name), name),
        [schema, name] => (Some(schema.as_str()), name),
        _ => return Ok(None),
    };
    let mut all = functions(objects).into_iter();
    let found = all.find(|of| Some(of.schema) == schema && of.definition.name == *name);
    Ok(found.map(|of| of.oid))
}

/// Returns true if statements find a function without the name of its schema.
pub fn is_visible(catalog: &PgCatalog, oid: Option<i64>) -> Result<Value> {
    let objects = catalog.objects().map_err(storage_error)?;
    let is_found =
        |of: Function<'_>| schema_of(catalog, objects, &of.definition.name) == Some(of.schema);
    Ok(Value::Boolean(function(objects, oid).is_none_or(is_found)))
}

/// Returns a text about a function, or NULL if no function has this object id.
pub fn describe(
    catalog: &PgCatalog,
    oid: Option<i64>,
    text: fn(&Function<'_>) -> String,
) -> Result<Value> {
    let found = function(catalog.objects().map_err(storage_error)?, oid);
    Ok(found.map_or(Value::Null, |found| Value::Text(text(&found))))
}

/// Returns the statement that creates a function.
pub fn function_definition(function: &Function<'_>) -> String {
    let TriggerFunction { name, body } = function.definition;
    statements::function(&qualified(function.schema, name), body)
}

/// Returns the statement that creates a trigger, or NULL if no trigger has this object id.
pub fn definition(catalog: &PgCatalog, oid: Option<i64>, is_pretty: bool) -> Result<Value> {
    let objects = catalog.objects().map_err(storage_error)?;
    let found = triggers(objects).find(|(own, ..)| Some(i64::from(*own)) == oid);
    let Some((_, table, trigger)) = found else {
        return Ok(Value::Null);
    };
    let name = match is_pretty {
        true => catalog.shown_name(objects, &table.namespace, &table.name),
        false => qualified(&table.namespace, &table.name),
    };
    let function = executed(catalog, objects, trigger);
    let text = statements::trigger(table, trigger, &name, &function);
    Ok(Value::Text(text))
}

fn executed(catalog: &PgCatalog, objects: &Objects, trigger: &Trigger) -> String {
    let (schema, name) = (&trigger.function_namespace, &trigger.function.name);
    shown_name(catalog, objects, schema, name)
}

/// Returns the triggers of the tables that the session may use, with their object ids.
fn triggers(objects: &Objects) -> impl Iterator<Item = (u32, &Table, &Trigger)> {
    objects.tables().flat_map(|(_, table)| {
        let all = oids::of_triggers(table).zip(&table.triggers);
        all.map(move |(oid, trigger)| (oid, &**table, trigger))
    })
}

/// Fills `pg_trigger`.
pub fn all(rows: &mut Rows, _: &PgCatalog, objects: &Objects) -> storage::Result<()> {
    let functions = functions(objects);
    for (oid, table, trigger) in triggers(objects) {
        let mut functions = functions.iter();
        let function = functions.find(|of| trigger.executes(of.schema, &of.definition.name));
        let events = INSERT * i64::from(trigger.on_insert) + UPDATE * i64::from(trigger.on_update);
        let enabled = if trigger.is_enabled { "O" } else { "D" };
        rows.add([
            ("oid", Cell::from(oid)),
            ("tgrelid", Cell::from(oids::of_id(table.id))),
            ("tgname", Cell::from(trigger.name.as_str())),
            ("tgfoid", Cell::from(function.map(|of| of.oid))),
            ("tgtype", Cell::from(FOR_EACH_ROW + BEFORE + events)),
            ("tgenabled", Cell::from(enabled)),
            ("tgattr", Cell::from(numbers(table, &trigger.columns))),
            ("tgqual", Cell::from(trigger.condition.as_deref())),
        ]);
    }
    Ok(())
}

/// Fills `information_schema.triggers`, which has a row for each event.
pub fn by_event(rows: &mut Rows, catalog: &PgCatalog, objects: &Objects) -> storage::Result<()> {
    for (_, table) in objects.tables() {
        for (event, is_insert) in [("INSERT", true), ("UPDATE", false)] {
            let runs = |of: &&Trigger| {
                if is_insert {
                    of.on_insert
                } else {
                    of.on_update
                }
            };
            for (order, trigger) in (1_i64..).zip(table.triggers.iter().filter(runs)) {
                let condition = trigger.condition.as_ref().map(|text| format!("({text})"));
                let action = format!("EXECUTE FUNCTION {}()", executed(catalog, objects, trigger));
                rows.add([
                    ("trigger_catalog", Cell::from(DATABASE)),
                    ("trigger_schema", Cell::from(table.namespace.as_str())),
                    ("trigger_name", Cell::from(trigger.name.as_str())),
                    ("event_manipulation", Cell::from(event)),
                    ("event_object_catalog", Cell::from(DATABASE)),
                    ("event_object_schema", Cell::from(table.namespace.as_str())),
                    ("event_object_table", Cell::from(table.name.as_str())),
                    ("action_order", Cell::from(order)),
                    ("action_condition", Cell::from(condition)),
                    ("action_statement", Cell::from(action)),
                    ("action_orientation", Cell::from("ROW")),
                    ("action_timing", Cell::from("BEFORE")),
                ]);
            }
        }
    }
    Ok(())
}

/// Adds the functions to `pg_proc`.
pub fn add_functions(rows: &mut Rows, objects: &Objects) {
    for function in functions(objects) {
        let TriggerFunction { name, body } = function.definition;
        let schema = objects.schema_oid(function.schema);
        rows.add([
            ("oid", Cell::from(function.oid)),
            ("proname", Cell::from(name.as_str())),
            ("pronamespace", Cell::from(schema)),
            ("proowner", Cell::from(oids::ROOT)),
            ("prolang", Cell::from(PLPGSQL)),
            ("procost", Cell::from(100_i64)),
            ("prokind", Cell::from("f")),
            ("provolatile", Cell::from("v")),
            ("proparallel", Cell::from("u")),
            ("prorettype", Cell::from(TRIGGER)),
            ("proargtypes", Cell::Numbers(Vec::new())),
            ("prosrc", Cell::from(body.as_str())),
        ]);
    }
}

/// Fills `pg_language`.
pub fn languages(rows: &mut Rows, _: &PgCatalog, _: &Objects) -> storage::Result<()> {
    rows.add([
        ("oid", Cell::from(PLPGSQL)),
        ("lanname", Cell::from("plpgsql")),
        ("lanowner", Cell::from(oids::ROOT)),
        ("lanispl", Cell::from(true)),
        ("lanpltrusted", Cell::from(true)),
    ]);
    Ok(())
}
