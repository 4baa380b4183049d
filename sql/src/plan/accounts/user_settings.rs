//! Changes the settings of a user name, which needs no account.

use sql_catalog::failure::Result;
use storage::keys::catalog as keys;
use types::user_settings::UserSettings;

use crate::plan::context::Context;
use crate::plan::draft::{Draft, json};

/// Stores the settings of a name after `change`, unless they stay the same. Call it at most once
/// for each name in a plan, because it does not see the draft's own changes.
pub(in crate::plan) fn change(
    context: &Context<'_>,
    draft: &mut Draft,
    name: &str,
    change: impl FnOnce(&mut UserSettings),
) -> Result<()> {
    let before = context.catalog().user_settings(context.snapshot(), name)?;
    let mut settings = before;
    change(&mut settings);
    if settings == before {
        return Ok(());
    }
    match settings == UserSettings::default() {
        true => draft.delete(keys::user_settings(name)),
        false => draft.put(keys::user_settings(name), json(&settings)),
    }
    Ok(())
}
