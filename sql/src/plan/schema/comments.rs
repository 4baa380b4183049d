//! Plans COMMENT ON.
//!
//! A comment is a field in the record of its object. It is therefore renamed, moved and dropped
//! with the object.

use std::sync::Arc;

use serde::Serialize;
use sql_catalog::answer::Answer;
use sql_catalog::failure::Result;
use sql_syntax::names::QualifiedName;
use sql_syntax::statement::{Commented, SetComment};
use storage::keys::catalog as keys;
use types::ids::NamespaceId;
use types::schema::{Namespace, Role, Table};
use types::user_type::{TypeRecord, UserType};
use types::{Error, SqlState};

use super::{column_sequences, indexes, temporary};
use crate::limits::{COMMENT_MAX_BYTES, COMMENTED_RECORD_MAX_BYTES};
use crate::plan::context::{Context, invalid, no_column, not_found};
use crate::plan::draft::{AuditEntry, Draft, Plan, json};
use crate::plan::jobs;
use crate::plan::user_types::type_users::{self, no_type};

const ACTION: &str = "COMMENT";

/// The field of a record that holds a comment.
type Field<'a> = &'a mut Option<String>;

/// Plans the statement.
///
/// # Errors
/// `PERMISSION_DENIED` without the role `dba`, unless the object is temporary. `INVALID_INPUT` if
/// the comment is longer than [`COMMENT_MAX_BYTES`], or [`check_size`] fails.
pub(in crate::plan) fn plan(context: &Context<'_>, comment: &SetComment) -> Result<Plan> {
    let text = comment.text.clone();
    let bytes = text.as_ref().map_or(0, String::len);
    if bytes > COMMENT_MAX_BYTES {
        let message =
            format!("the comment has {bytes} bytes, more than the limit of {COMMENT_MAX_BYTES}");
        return Err(invalid(message).into());
    }
    let edit = Edit { context, text };
    match &comment.object {
        Commented::Namespace(name) => edit.namespace(name),
        Commented::Table(name) => edit.table(name, |table| match table.view {
            None => Ok(&mut table.comment),
            Some(_) => Err(is_not(name, "a table")),
        }),
        Commented::View(name) => edit.table(name, |table| match table.view {
            Some(_) => Ok(&mut table.comment),
            None => Err(is_not(name, "a view")),
        }),
        Commented::Column(table, name) => edit.table(table, |table| of_column(table, name)),
        Commented::Constraint(table, name) => edit.table(table, |table| of_constraint(table, name)),
        Commented::Index(name) => edit.index(name),
        Commented::Sequence(name) => edit.sequence(name),
        Commented::Type(name) => edit.user_type(name, |record| Ok(&mut record.comment)),
        Commented::Domain(name) => edit.user_type(name, |record| match record.definition {
            UserType::Domain(_) => Ok(&mut record.comment),
            _ => Err(is_not(name, "a domain")),
        }),
        Commented::DomainConstraint(domain, name) => {
            edit.user_type(domain, |record| of_domain_constraint(record, domain, name))
        }
    }
}

/// Checks a record before and after its comments were changed. Comments can always be shortened.
///
/// # Errors
/// `INVALID_INPUT` if the record has grown, and is larger than [`COMMENTED_RECORD_MAX_BYTES`].
pub(super) fn check_size<T: Serialize>(before: &T, after: &T) -> types::Result<()> {
    let bytes = json(after).len();
    if bytes <= COMMENTED_RECORD_MAX_BYTES || bytes <= json(before).len() {
        return Ok(());
    }
    Err(invalid(format!(
        "the definition with its comments would have {bytes} bytes, more than the limit of \
         {COMMENTED_RECORD_MAX_BYTES}; shorten or remove other comments"
    )))
}

/// Stores a comment in the record of an object.
struct Edit<'a> {
    context: &'a Context<'a>,
    text: Option<String>,
}

impl Edit<'_> {
    fn namespace(&self, name: &str) -> Result<Plan> {
        self.context.require(Role::Dba, ACTION)?;
        let found = self.context.writable_namespace(name)?;
        let namespace = Namespace {
            comment: self.text.clone(),
            ..Namespace::clone(&found.record)
        };
        let mut draft = Draft::default();
        draft.put(found.key, json(&namespace));
        self.finish(draft, namespace.id, name)
    }

    /// Changes a table or view. `field` selects the comment in its record.
    fn table(
        &self,
        name: &QualifiedName,
        field: impl FnOnce(&mut Table) -> types::Result<Field<'_>>,
    ) -> Result<Plan> {
        temporary::require(self.context, name, keys::table_name, ACTION)?;
        let found = self.context.relation(name)?;
        if let Some(plan) = jobs::wait_for_rewrite(&found.record) {
            return Ok(plan);
        }
        let mut table = Table::clone(&found.record);
        field(&mut table)?.clone_from(&self.text);
        check_size(&*found.record, &table)?;
        let mut draft = Draft::default();
        draft.put(found.key, json(&table));
        self.finish(draft, table.namespace_id, &table.qualified_name())
    }

    fn index(&self, name: &QualifiedName) -> Result<Plan> {
        temporary::require(self.context, name, keys::index_name, ACTION)?;
        let table = indexes::table_of(self.context, name)?;
        let table = table.ok_or_else(|| not_found("relation", name))?;
        self.table(&table, |table| {
            let mut indexes = table.indexes.iter_mut();
            Ok(match indexes.find(|index| index.name == name.name) {
                Some(index) => &mut index.comments.index,
                None => &mut table.key_comments.index,
            })
        })
    }

    fn sequence(&self, name: &QualifiedName) -> Result<Plan> {
        let context = self.context;
        temporary::require(context, name, keys::sequence, ACTION)?;
        let Some(found) = column_sequences::find(context, name)? else {
            return Err(match context.find(name)? {
                Some(_) => is_not(name, "a sequence").into(),
                None => not_found("relation", name).into(),
            });
        };
        let mut draft = Draft::default();
        let mut sequence = column_sequences::continued(context, &mut draft, &found)?;
        sequence.comment.clone_from(&self.text);
        draft.put(found.key, json(&sequence));
        draft.delete(column_sequences::position_key(&sequence));
        let target = format!("{}.{}", sequence.namespace, sequence.name);
        self.finish(draft, sequence.namespace_id, &target)
    }

    /// Changes a user-defined type. `field` selects the comment in its record.
    fn user_type(
        &self,
        name: &QualifiedName,
        field: impl FnOnce(&mut TypeRecord) -> types::Result<Field<'_>>,
    ) -> Result<Plan> {
        self.context.require(Role::Dba, ACTION)?;
        let found = type_users::find(self.context, name)?;
        let found = found.ok_or_else(|| no_type(name))?;
        let mut record = TypeRecord::clone(&found.record);
        field(&mut record)?.clone_from(&self.text);
        check_size(&*found.record, &record)?;
        let mut draft = Draft::default();
        draft.put(found.key, json(&record));
        let target = record.definition.qualified_name();
        self.finish(draft, record.namespace_id, &target)
    }

    fn finish(&self, mut draft: Draft, namespace: NamespaceId, target: &str) -> Result<Plan> {
        let entry = AuditEntry {
            action: ACTION,
            target,
            details: "",
            subject: None,
        };
        draft.audit_relation(&self.context.session, namespace, entry);
        let message = match self.text {
            Some(_) => "Comment stored",
            None => "Comment removed",
        };
        Ok(draft.into_plan(Answer::done(message))?)
    }
}

fn of_column<'a>(table: &'a mut Table, name: &str) -> types::Result<Field<'a>> {
    let at = table.columns.iter().position(|column| column.name == name);
    let at = at.ok_or_else(|| no_column(table, name))?;
    Ok(&mut table.columns[at].comment)
}

fn of_constraint<'a>(table: &'a mut Table, name: &str) -> types::Result<Field<'a>> {
    if table.has_primary_key() && table.key_name() == name {
        return Ok(&mut table.key_comments.constraint);
    }
    let checks = table.checks.iter_mut();
    let checks = checks.map(|check| (&check.name, &mut check.comment));
    let references = table.foreign_keys.iter_mut();
    let references = references.map(|key| (&key.name, &mut key.comment));
    let unique = table.indexes.iter_mut();
    let unique = unique.filter(|index| index.is_constraint());
    let unique = unique.map(|index| (&index.name, &mut index.comments.constraint));
    let mut all = checks.chain(references).chain(unique);
    match all.find(|(known, _)| *known == name) {
        Some((_, field)) => Ok(field),
        None => Err(SqlState::UndefinedObject.failed(format!(
            "constraint \"{name}\" for table \"{}\" does not exist",
            table.name
        ))),
    }
}

fn of_domain_constraint<'a>(
    record: &'a mut TypeRecord,
    domain: &QualifiedName,
    name: &str,
) -> types::Result<Field<'a>> {
    let UserType::Domain(definition) = &mut record.definition else {
        return Err(is_not(domain, "a domain"));
    };
    let mut checks = Arc::make_mut(definition).checks.iter_mut();
    match checks.find(|check| check.name == name) {
        Some(check) => Ok(&mut check.comment),
        None => Err(SqlState::UndefinedObject.failed(format!(
            "constraint \"{name}\" for domain {domain} does not exist"
        ))),
    }
}

/// Returns the error for an object that has another kind than the statement says.
fn is_not(name: &QualifiedName, kind: &str) -> Error {
    SqlState::WrongObjectType.failed(format!("\"{}\" is not {kind}", name.name))
}
