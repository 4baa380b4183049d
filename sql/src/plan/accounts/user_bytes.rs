//! Plans the changes of `user_log_bytes_per_hour` and `user_max_bytes`. Apply counts bytes only
//! while the cluster or a user has the latter, so its plans also begin and end the counting.

use sql_catalog::answer::Answer;
use sql_catalog::failure::Result;
use storage::keys::{Kind, meta, user_bytes as keys};
use storage::user_bytes::ByteLimit;
use types::command::{CommandKind, CountBytes};
use types::schema::Role;

use crate::plan::context::Context;
use crate::plan::draft::{Draft, Plan};

/// Plans ALTER SYSTEM SET user_max_bytes, or RESET for `None`.
pub(in crate::plan) fn set_default(context: &Context<'_>, default: Option<u64>) -> Result<Plan> {
    context.require(Role::Dba, "ALTER SYSTEM")?;
    let mut draft = Draft::default();
    let is_needed = default.is_some() || has_own_limits(context, None)?;
    store(&mut draft, is_needed.then_some(ByteLimit { default }));
    let value = default.map_or("unlimited".to_owned(), |bytes| bytes.to_string());
    draft.audit_object(&context.session, "ALTER SYSTEM", "user_max_bytes", &value);
    Ok(draft.into_plan(Answer::done(format!("user_max_bytes is {value}")))?)
}

/// Plans ALTER SYSTEM SET user_log_bytes_per_hour, or RESET for `None`.
pub(in crate::plan) fn set_log_limit(context: &Context<'_>, limit: Option<u64>) -> Result<Plan> {
    const NAME: &str = "user_log_bytes_per_hour";
    context.require(Role::Dba, "ALTER SYSTEM")?;
    let mut draft = Draft::default();
    match limit {
        Some(bytes) => draft.put(meta::user_log_bytes(), bytes.to_be_bytes().to_vec()),
        None => draft.delete(meta::user_log_bytes()),
    }
    let value = limit.map_or("unlimited".to_owned(), |bytes| bytes.to_string());
    draft.audit_object(&context.session, "ALTER SYSTEM", NAME, &value);
    Ok(draft.into_plan(Answer::done(format!("{NAME} is {value}")))?)
}

/// Begins or ends the counting for a plan that changes the limit of one user.
pub(in crate::plan) fn limit_changed(
    context: &Context<'_>,
    draft: &mut Draft,
    name: &str,
    new_limit: Option<u64>,
) -> Result<()> {
    let before = ByteLimit::load(context.snapshot())?;
    if before.is_some() || new_limit.is_some() {
        let record = before.unwrap_or_default();
        let is_needed =
            new_limit.or(record.default).is_some() || has_own_limits(context, Some(name))?;
        store(draft, is_needed.then_some(record));
    }
    Ok(())
}

/// Returns true if a user other than `except` has a limit of their own.
fn has_own_limits(context: &Context<'_>, except: Option<&str>) -> Result<bool> {
    let all = context.catalog().all_user_settings(context.snapshot())?;
    let mut others = all.iter().filter(|(name, _)| Some(name.as_str()) != except);
    Ok(others.any(|(_, settings)| settings.max_bytes.is_some()))
}

/// Writes the record even if it stays the same, so that concurrent changes of limits conflict.
fn store(draft: &mut Draft, record: Option<ByteLimit>) {
    match record {
        Some(record) => {
            draft.put(keys::limit(), record.encode());
            // This step counts a small database completely.
            draft.command(CommandKind::CountBytes(CountBytes::STEP));
        }
        None => {
            draft.delete(keys::limit());
            draft.delete_prefix(&Kind::UserBytes.prefix());
        }
    }
}
