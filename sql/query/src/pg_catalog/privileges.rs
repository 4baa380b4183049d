//! `has_table_privilege` and similar functions. Their optional first argument names a user. Without
//! it, they tell what the session may do.

use std::collections::BTreeSet;

use datafusion::common::Result;
use sql_catalog::permissions;
use sql_functions::postgres::external;
use types::grant::Privilege;
use types::schema::Role;
use types::value::Value;
use types::{Error, ErrorCode};

use super::calls::{missing, number, relation, user_name};
use super::fixed_names::ROOT;
use super::objects::{PgCatalog, Relation, RelationKind};
use crate::corrections::failure::storage_error;
use crate::system;

/// The user whom a call asks about.
struct Subject<'a> {
    /// Empty for `public`, which stands for what all users may do.
    name: &'a str,
    role: Role,
}

/// Returns the user in `given`, or the user of the session if `given` is empty. Returns `None` for
/// NULL, and for an object id to which no user belongs.
///
/// # Errors
/// If the session sees no user of this name. Only administrators see other users.
fn subject<'a>(catalog: &'a PgCatalog, given: &[Value]) -> Result<Option<Subject<'a>>> {
    let of = |name, role| Ok(Some(Subject { name, role }));
    let name = match given.last() {
        None => return of(catalog.session().user, catalog.session().role),
        Some(value) => match name_of(catalog, value)? {
            Some(name) => name,
            None => return Ok(None),
        },
    };
    let mut users = catalog.users().map_err(storage_error)?.iter();
    match users.find(|(_, user)| user.name == name) {
        Some((_, user)) => of(&user.name, user.role),
        None if name == "public" => of("", Role::User),
        None if name == ROOT => of(ROOT, Role::System),
        None => missing("role", &name),
    }
}

/// Returns the name of a user who is given by name or by object id.
fn name_of(catalog: &PgCatalog, user: &Value) -> Result<Option<String>> {
    match user {
        Value::Text(name) => Ok(Some(name.clone())),
        oid => user_name(catalog, number(oid)),
    }
}

/// Returns the names in a list such as `select, INSERT WITH GRANT OPTION` in upper case. Leaves out
/// those with a grant option unless the user can grant privileges.
fn listed(list: &str, role: Role) -> impl Iterator<Item = String> {
    list.split(',').filter_map(move |name| {
        let name = name.trim().to_ascii_uppercase();
        match name.strip_suffix(" WITH GRANT OPTION") {
            Some(plain) => (role >= Role::Dba).then(|| plain.to_owned()),
            None => Some(name),
        }
    })
}

/// Returns whether the user has one of the listed privileges on a table or view.
pub fn on_table(catalog: &PgCatalog, args: &[Value]) -> Result<Value> {
    let [user @ .., object, Value::Text(list)] = args else {
        return Ok(Value::Null);
    };
    let (Some(user), Some(found)) = (subject(catalog, user)?, existing(catalog, object)?) else {
        return Ok(Value::Null);
    };
    for name in listed(list, user.role).collect::<BTreeSet<_>>() {
        let needed: &[Privilege] = match name.as_str() {
            "SELECT" => &[Privilege::Select],
            "INSERT" => &[Privilege::Insert],
            "UPDATE" => permissions::UPDATE,
            "DELETE" | "TRUNCATE" => permissions::DELETE,
            "REFERENCES" | "TRIGGER" => &[],
            _ => {
                let message = format!("unrecognized privilege type: \"{name}\"");
                return Err(external(Error::new(ErrorCode::InvalidParameter, message)));
            }
        };
        let is_allowed = match &found.kind {
            RelationKind::Table(_) if needed.is_empty() => user.role >= Role::Dba,
            RelationKind::Table(table) => {
                let allowed = catalog.permissions(user.name, user.role);
                allowed
                    .has_on_tables(table, needed)
                    .map_err(storage_error)?
            }
            RelationKind::Sequence(_) => user.role >= Role::Service,
            RelationKind::System(_) => name == "SELECT" && system::may_read(&found.name, user.role),
            RelationKind::Index(..) | RelationKind::Defined(_) => name == "SELECT",
        };
        if is_allowed {
            return Ok(Value::Boolean(true));
        }
    }
    Ok(Value::Boolean(false))
}

/// Same as [`relation`], but fails for the name of a relation that the session does not see.
fn existing<'a>(catalog: &'a PgCatalog, object: &Value) -> Result<Option<&'a Relation>> {
    match (relation(catalog, object)?, object) {
        (None, Value::Text(name)) if number(object).is_none() => missing("relation", name),
        (found, _) => Ok(found),
    }
}

/// Same as [`on_table`], because columns have no privileges of their own.
pub fn on_column(catalog: &PgCatalog, args: &[Value]) -> Result<Value> {
    match args {
        [before @ .., _, list] => on_table(catalog, &[before, std::slice::from_ref(list)].concat()),
        _ => Ok(Value::Null),
    }
}

/// Returns whether the user may call functions such as `setval` for a sequence.
pub fn on_sequence(catalog: &PgCatalog, args: &[Value]) -> Result<Value> {
    let [user @ .., sequence, _] = args else {
        return Ok(Value::Null);
    };
    let is_found = existing(catalog, sequence)?.is_some();
    let may_use = |user: Subject<'_>| Value::Boolean(is_found && user.role >= Role::Service);
    Ok(subject(catalog, user)?.map_or(Value::Null, may_use))
}

/// Same as [`on_container`], but fails for the name of a schema that does not exist. The role
/// `user` has no privilege on a closed schema.
pub fn on_schema(catalog: &PgCatalog, args: &[Value]) -> Result<Value> {
    let schemas = &catalog.objects().map_err(storage_error)?.schemas;
    match args {
        [.., Value::Text(name), _] if !schemas.contains_key(name) => missing("schema", name),
        [user @ .., schema, _] if is_closed(catalog, user, schema)? => Ok(Value::Boolean(false)),
        _ => on_container(catalog, args),
    }
}

/// Returns true if a schema, which is given by name or by object id, is closed to the user.
fn is_closed(catalog: &PgCatalog, user: &[Value], schema: &Value) -> Result<bool> {
    let mut schemas = catalog.objects().map_err(storage_error)?.schemas.iter();
    let found = schemas.find(|(name, oid)| match schema {
        Value::Text(given) => given == *name,
        other => number(other) == Some(i64::from(**oid)),
    });
    let (Some(user), Some((name, _))) = (subject(catalog, user)?, found) else {
        return Ok(false);
    };
    let permissions = catalog.permissions(user.name, user.role);
    permissions.is_closed_named(name).map_err(storage_error)
}

/// Returns whether the user has a privilege on a schema, database or tablespace. Only CREATE
/// requires the role `dba`. Every user has the others, such as USAGE and CONNECT.
pub fn on_container(catalog: &PgCatalog, args: &[Value]) -> Result<Value> {
    let [user @ .., _, Value::Text(list)] = args else {
        return Ok(Value::Null);
    };
    Ok(subject(catalog, user)?.map_or(Value::Null, |user| {
        let mut names = listed(list, user.role);
        Value::Boolean(names.any(|name| name != "CREATE" || user.role >= Role::Dba))
    }))
}

/// Returns whether the user has the permissions of another one.
pub fn has_role(catalog: &PgCatalog, args: &[Value]) -> Result<Value> {
    let [user @ .., other, _] = args else {
        return Ok(Value::Null);
    };
    let other = name_of(catalog, other)?;
    Ok(subject(catalog, user)?.map_or(Value::Null, |user| {
        Value::Boolean(other.as_deref() == Some(user.name) || user.role == Role::System)
    }))
}
