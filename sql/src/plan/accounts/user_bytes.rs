//! Plans the changes of `user_max_bytes`. Apply counts bytes only while the cluster or a user has a
//! limit, so these plans also begin and end the counting.

use sql_catalog::answer::Answer;
use sql_catalog::failure::Result;
use storage::keys::{Kind, user_bytes as keys};
use storage::user_bytes::ByteLimit;
use types::Feature;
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
    draft.require(Feature::UserBytes);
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
