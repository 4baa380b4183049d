//! Plans ALLOW STATEMENT, DROP STATEMENT and changes of `user_statements`.

use sql_catalog::allow_list::{AllowedStatement, entries, setting};
use sql_catalog::answer::Answer;
use sql_catalog::catalog::unchanged;
use sql_catalog::failure::Result;
use sql_syntax::names::check_new;
use sql_syntax::statement::ChangeAllowList;
use storage::keys::meta;
use types::command::Expectation;
use types::schema::Role;
use types::{Error, ErrorCode, SqlState};

use crate::limits::ALLOWED_STATEMENTS_MAX;
use crate::plan::context::Context;
use crate::plan::draft::{Draft, Plan, json};

pub(super) fn change(context: &Context<'_>, change: &ChangeAllowList) -> Result<Plan> {
    context.require(Role::Dba, change.kind())?;
    let (read, mut draft) = (context.snapshot(), Draft::default());
    let (mut mode, version) = setting(read)?;
    // Every change writes the setting, so its version stands for the whole list.
    draft.expect(match version {
        Some(version) => unchanged(&meta::user_statements(), version),
        None => Some(Expectation::absent(meta::user_statements())),
    });
    let (target, details, message) = match change {
        ChangeAllowList::Allow { name, text } => {
            check_new("statement name", name)?;
            let key = meta::allowed_statement(name);
            if read.get(&key)?.is_none() && entries(read)?.len() >= ALLOWED_STATEMENTS_MAX {
                let message = format!("the list has {ALLOWED_STATEMENTS_MAX} statements; drop one");
                return Err(Error::new(ErrorCode::InvalidInput, message).into());
            }
            let entry = AllowedStatement {
                name: name.clone(),
                namespace: context.session.namespace.map(str::to_owned),
                text: text.clone(),
            };
            draft.put(key, json(&entry));
            (name.as_str(), "", format!("Statement {name} allowed"))
        }
        ChangeAllowList::Drop { name, if_exists } => {
            let key = meta::allowed_statement(name);
            if read.get(&key)?.is_none() {
                let message = format!("statement \"{name}\" does not exist");
                return match if_exists {
                    true => Ok(draft.into_checks(Answer::done(message))),
                    false => Err(SqlState::UndefinedObject
                        .error(ErrorCode::NotFound, message)
                        .into()),
                };
            }
            draft.delete(key);
            (name.as_str(), "", format!("Statement {name} dropped"))
        }
        ChangeAllowList::Set(new) => {
            mode = *new;
            (
                "user_statements",
                mode.name(),
                format!("user_statements is {}", mode.name()),
            )
        }
    };
    draft.put(meta::user_statements(), mode.name().into());
    draft.audit_object(&context.session, change.kind(), target, details);
    Ok(draft.into_plan(Answer::done(message))?)
}
