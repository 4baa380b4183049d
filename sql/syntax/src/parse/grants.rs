//! Parses GRANT, REVOKE and ALTER DEFAULT PRIVILEGES.

use sqlparser::tokenizer::Location;
use types::Result;
use types::grant::{Grantee, PUBLIC, Privilege};
use types::schema::Role;

use super::tokens::{Tokens, unsupported};
use super::users::role;
use crate::statement::{
    ChangeGrants, DefaultPrivileges, GrantTargets, NamedObject, NoEffect, Statement,
};

/// Privileges of PostgreSQL that do not exist here.
const OTHERS: [&str; 6] = ["USAGE", "CREATE", "CONNECT", "TEMPORARY", "TEMP", "EXECUTE"];

/// The notice for GRANT USAGE or ALL ON SCHEMA to others than PUBLIC.
const USAGE_OF_USER: &str = "this changes nothing, because only PUBLIC has USAGE and CREATE needs \
                             the role dba (SELECT or ALL ON NAMESPACE grants access to its \
                             tables), skipping";

/// Parses the statement after its first word, which is GRANT or REVOKE.
pub(super) fn change(tokens: &mut Tokens<'_>, is_grant: bool) -> Result<Statement> {
    let at = tokens.location();
    let names = match tokens.take_words(&["ALL"]) {
        true => {
            let _optional = tokens.take_words(&["PRIVILEGES"]);
            None
        }
        false => Some(tokens.list(privilege)?),
    };
    tokens.expect_words(&["ON"])?;
    let (kind, end) = match is_grant {
        true => ("GRANT", "TO"),
        false => ("REVOKE", "FROM"),
    };
    let is_all_on_schema =
        names.is_none() && !tokens.peek_words(&["SCHEMA", end]) && tokens.peek_words(&["SCHEMA"]);
    let is_usage = match names.as_deref() {
        Some(["USAGE", "CREATE"] | ["CREATE", "USAGE"]) => !is_grant,
        Some(names) => names.iter().all(|name| *name == "USAGE"),
        // In PostgreSQL, ALL on a schema gives no access to its tables.
        None => is_grant && is_all_on_schema,
    };
    if is_usage && take_namespace(tokens) {
        return usage(tokens, is_grant);
    }
    let functions = ["FUNCTIONS", "PROCEDURES", "ROUTINES"];
    let is_of_functions = (functions.iter()).any(|kind| tokens.peek_words(&["ALL", kind]));
    if let Some(mut objects) = unprotected(tokens, names.as_deref(), is_grant)? {
        tokens.expect_words(&[end])?;
        let grantees = tokens.list(grantee)?;
        // Nobody can call a function. Roles allow the use of sequences, and creating objects.
        if !is_grant && !is_of_functions {
            let least = match names.as_deref() {
                Some(["CREATE"]) => Role::Dba,
                _ => Role::Service,
            };
            objects.extend(
                grantees
                    .into_iter()
                    .map(|of| NamedObject::Revoked(of, least)),
            );
        }
        return Ok(Statement::NoEffect(NoEffect {
            kind,
            objects,
            message: "these objects have no such privileges, skipping".to_owned(),
        }));
    }
    let privileges = names.map(|mut names| {
        // USAGE alone is accepted, so name another privilege in the error.
        names.sort_by_key(|name| *name == "USAGE");
        let found = names.into_iter().map(|name| known(name, at));
        found.collect::<Result<Vec<Privilege>>>()
    });
    let privileges = privileges.transpose()?;
    let targets = targets(tokens, privileges.as_deref(), end)?;
    tokens.expect_words(&[end])?;
    let grantees = tokens.list(grantee)?;
    skip_behavior(tokens, is_grant);
    Ok(Statement::ChangeGrants(ChangeGrants {
        is_grant,
        privileges,
        changes_usage: is_all_on_schema && grantees.contains(&PUBLIC),
        targets,
        grantees,
    }))
}

/// Skips RESTRICT or CASCADE after a REVOKE. No privilege depends on another one.
fn skip_behavior(tokens: &mut Tokens<'_>, is_grant: bool) {
    let _either =
        !is_grant && (tokens.take_words(&["RESTRICT"]) || tokens.take_words(&["CASCADE"]));
}

/// Parses a statement about the privilege USAGE after ON SCHEMA. Only PUBLIC has this privilege.
fn usage(tokens: &mut Tokens<'_>, is_grant: bool) -> Result<Statement> {
    let names = tokens.list(|tokens| tokens.name("a namespace"))?;
    tokens.expect_words(&[if is_grant { "TO" } else { "FROM" }])?;
    let at = tokens.location();
    let grantees = tokens.list(grantee)?;
    skip_behavior(tokens, is_grant);
    match (grantees.contains(&PUBLIC), is_grant) {
        (true, _) => Ok(Statement::ChangeGrants(ChangeGrants {
            is_grant,
            privileges: Some(Vec::new()),
            changes_usage: true,
            targets: GrantTargets::Namespaces(names),
            grantees: if is_grant { vec![PUBLIC] } else { grantees },
        })),
        (false, true) => Ok(Statement::NoEffect(NoEffect {
            kind: "GRANT",
            objects: names.into_iter().map(NamedObject::Namespace).collect(),
            message: USAGE_OF_USER.to_owned(),
        })),
        (false, false) => Err(unsupported(
            "not supported: REVOKE USAGE from others than PUBLIC; revoke it FROM PUBLIC, and grant \
             SELECT to those who may read the tables",
            at,
        )),
    }
}

/// Parses the statement after ALTER DEFAULT PRIVILEGES. `unsupported.txt` has the error for all
/// forms that this function refuses.
pub(super) fn default_privileges(tokens: &mut Tokens<'_>) -> Result<Statement> {
    let mut namespaces = Vec::new();
    if tokens.take_words(&["IN"]) {
        if !take_namespace(tokens) {
            return Err(tokens.expected("SCHEMA"));
        }
        namespaces = tokens.list(|tokens| tokens.name("a namespace"))?;
    }
    let is_grant = tokens.take_words(&["GRANT"]);
    if !is_grant {
        tokens.expect_words(&["REVOKE"])?;
    }
    if !tokens.take_words(&["ALL", "PRIVILEGES"]) && !tokens.take_words(&["ALL"]) {
        tokens.expect_words(&["SELECT"])?;
    }
    let end = if is_grant { "TO" } else { "FROM" };
    tokens.expect_words(&["ON", "TABLES", end, "PUBLIC"])?;
    skip_behavior(tokens, is_grant);
    Ok(Statement::DefaultPrivileges(DefaultPrivileges {
        is_grant,
        namespaces,
    }))
}

/// Parses a privilege, and returns its name.
fn privilege(tokens: &mut Tokens<'_>) -> Result<&'static str> {
    let mut names = Privilege::ALL
        .map(Privilege::as_str)
        .into_iter()
        .chain(OTHERS);
    let found = names.find(|name| tokens.take_words(&[*name]));
    found.ok_or_else(|| {
        tokens.expected(
            "SELECT, INSERT, UPDATE, DELETE, CONSUME or ALL (ALTER USER … SET ROLE gives a role)",
        )
    })
}

/// Returns the privilege with this name. `at` is the position of the list that contains it.
fn known(name: &str, at: Location) -> Result<Privilege> {
    let mut known = Privilege::ALL.into_iter();
    let found = known.find(|privilege| privilege.as_str() == name);
    found.ok_or_else(|| {
        let message = format!(
            "not supported: the privilege {name} on these objects; a user needs a role to create \
             objects (ALTER USER … SET ROLE)"
        );
        unsupported(&message, at)
    })
}

/// Parses objects for which the statement changes nothing, if they are next. Scripts for PostgreSQL
/// name them together with the tables.
///
/// Every user can connect, use the names of all namespaces, and insert rows whose defaults use
/// sequences. Functions do not exist, and only a role allows a user to create objects.
fn unprotected(
    tokens: &mut Tokens<'_>,
    privileges: Option<&[&str]>,
    is_grant: bool,
) -> Result<Option<Vec<NamedObject>>> {
    let are_of = |known: &[&str]| {
        privileges.is_some_and(|names| names.iter().all(|name| known.contains(name)))
    };
    for kind in ["SEQUENCES", "FUNCTIONS", "PROCEDURES", "ROUTINES"] {
        if let Some(namespaces) = all_in(tokens, kind)? {
            return Ok(Some(
                namespaces.into_iter().map(NamedObject::Namespace).collect(),
            ));
        }
    }
    // Tables can have the names `sequence` and `database`, so look at the next word too.
    let end = if is_grant { "TO" } else { "FROM" };
    let take_kind = |tokens: &mut Tokens<'_>, word: &str| {
        let is_name = tokens.peek_words(&[word, end]);
        !is_name && tokens.take_words(&[word])
    };
    // Of all relations, only sequences have the privilege USAGE.
    let has_usage = privileges.is_some_and(|names| names.contains(&"USAGE"));
    let kinds = ["ALL", "DATABASE", "NAMESPACE", "SCHEMA", "TOPIC"];
    let is_implied = has_usage
        && are_of(&["SELECT", "UPDATE", "USAGE"])
        && !kinds.iter().any(|kind| tokens.peek_words(&[kind]));
    if take_kind(tokens, "SEQUENCE") || is_implied {
        let _optional = is_implied && take_kind(tokens, "TABLE");
        let names = tokens.list(|tokens| tokens.qualified_name("a sequence"))?;
        return Ok(Some(names.into_iter().map(NamedObject::Sequence).collect()));
    }
    if take_kind(tokens, "DATABASE") {
        if !is_grant || !are_of(&["CONNECT", "TEMPORARY", "TEMP"]) {
            let message = "not supported: privileges on a database, except GRANT CONNECT and \
                           TEMPORARY; a user needs a role to create objects (ALTER USER … SET ROLE)";
            return Err(tokens.unsupported(message));
        }
        tokens.list(|tokens| tokens.name("a database"))?;
        return Ok(Some(Vec::new()));
    }
    if !is_grant && are_of(&["CREATE"]) && take_namespace(tokens) {
        let names = tokens.list(|tokens| tokens.name("a namespace"))?;
        return Ok(Some(
            names.into_iter().map(NamedObject::Namespace).collect(),
        ));
    }
    Ok(None)
}

fn take_namespace(tokens: &mut Tokens<'_>) -> bool {
    tokens.take_words(&["NAMESPACE"]) || tokens.take_words(&["SCHEMA"])
}

/// Parses `ALL TABLES IN SCHEMA a, b`, if it is next, and returns the names. `kind` is the word
/// after ALL.
fn all_in(tokens: &mut Tokens<'_>, kind: &str) -> Result<Option<Vec<String>>> {
    if !tokens.take_words(&["ALL", kind]) {
        return Ok(None);
    }
    tokens.expect_words(&["IN"])?;
    if !take_namespace(tokens) {
        return Err(tokens.expected("SCHEMA"));
    }
    let names = tokens.list(|tokens| tokens.name("a namespace"))?;
    Ok(Some(names))
}

/// Parses the objects. `end` is the word after them.
fn targets(
    tokens: &mut Tokens<'_>,
    privileges: Option<&[Privilege]>,
    end: &str,
) -> Result<GrantTargets> {
    if let Some(namespaces) = all_in(tokens, "TABLES")? {
        return Ok(GrantTargets::TablesIn(namespaces));
    }
    // Tables can have the names `namespace` and `topic`, so look at the next word too.
    let mut take_kind = |word: &str| {
        let is_name = tokens.peek_words(&[word, end]);
        !is_name && tokens.take_words(&[word])
    };
    if take_kind("NAMESPACE") || take_kind("SCHEMA") {
        let names = tokens.list(|tokens| tokens.name("a namespace"))?;
        return Ok(GrantTargets::Namespaces(names));
    }
    let is_topic = take_kind("TOPIC");
    let is_table = !is_topic && take_kind("TABLE");
    // CONSUME applies only to topics, so a statement that names no other privilege is about topics.
    let is_topic = is_topic || (!is_table && matches!(privileges, Some([Privilege::Consume])));
    Ok(match is_topic {
        true => GrantTargets::Topics(tokens.list(|tokens| tokens.qualified_name("a topic"))?),
        false => GrantTargets::Tables(tokens.list(|tokens| tokens.qualified_name("a table"))?),
    })
}

pub(super) fn grantee(tokens: &mut Tokens<'_>) -> Result<Grantee> {
    if tokens.take_words(&["PUBLIC"]) {
        return Ok(PUBLIC);
    }
    if tokens.take_words(&["ROLE"]) {
        return role(tokens).map(Grantee::Role);
    }
    let _optional = tokens.take_words(&["USER"]);
    tokens.name_or_string("a user").map(Grantee::User)
}
