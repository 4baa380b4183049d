//! Runs ALTER … OWNER TO, which only checks the object and the new owner.

use sql_catalog::answer::Answer;
use sql_catalog::failure::Result;
use sql_syntax::names::QualifiedName;
use sql_syntax::statement::{ChangeOwner, OwnedKind};
use types::schema::Role;
use types::{Error, SqlState};

use super::{column_sequences, functions};
use crate::plan::accounts::unknown_names::no_user;
use crate::plan::context::{Context, no_namespace, not_found};
use crate::plan::draft::Draft;
use crate::plan::user_types::type_users::{self, no_type};

/// Checks that the object exists, and that the new owner has the rights of an owner.
///
/// # Errors
/// `PERMISSION_DENIED` without the role `dba`. `SQL_EXECUTION_ERROR` if the new owner does not have
/// this role.
pub(in crate::plan) fn change(context: &Context<'_>, change: &ChangeOwner) -> Result<Answer> {
    context.require(Role::Dba, "OWNER TO")?;
    let name = &change.name;
    if let Some(missing) = missing(context, change.kind, name)? {
        return match change.if_exists {
            true => Ok(Answer::skipped(&missing.message)),
            false => Err(missing.into()),
        };
    }
    if let Some(owner) = &change.owner {
        let user = context.catalog().user(context.snapshot(), owner)?;
        let user = user.ok_or_else(|| no_user(owner))?;
        if user.record.role < Role::Dba {
            let message = format!(
                "not supported: \"{owner}\" as the owner, because only users with role dba have \
                 the rights of an owner; use GRANT"
            );
            return Err(SqlState::Unsupported.failed(message).into());
        }
    }
    Ok(Answer::ignored(format!(
        "nothing changed: every user with role dba has the rights of an owner on {name}"
    )))
}

/// Returns the error for an object that does not exist, or `None` if it exists.
fn missing(context: &Context<'_>, kind: OwnedKind, name: &QualifiedName) -> Result<Option<Error>> {
    let (exists, missing) = match kind {
        OwnedKind::Namespace => {
            let found = context
                .catalog()
                .namespace(context.snapshot(), &name.name)?;
            (found.is_some(), no_namespace(&name.name))
        }
        OwnedKind::Relation => {
            let exists =
                context.find(name)?.is_some() || column_sequences::find(context, name)?.is_some();
            (exists, not_found("relation", name))
        }
        OwnedKind::Type => (type_users::find(context, name)?.is_some(), no_type(name)),
        OwnedKind::Function => {
            let found = functions::find(context, &mut Draft::default(), name)?;
            (found.is_some(), functions::no_function(name, ""))
        }
    };
    Ok((!exists).then_some(missing))
}
