//! Evaluates the policies of a topic for SIGNAL, CANCEL and SHOW JOBS.

use std::collections::BTreeSet;
use std::sync::Arc;

use sql_catalog::failure::Result;
use sql_catalog::unexpected::{Reason, Unexpected};
use sql_query::definitions::topics::as_table;
use storage::Snapshot;
use types::command::Notify;
use types::grant::Privilege;
use types::schema::{Policy, Topic};
use types::value::Value;

use crate::plan::context::Context;
use crate::plan::draft::Draft;
use crate::plan::rows::policies::expect_grounds;

/// Returns [`Notify::reaches_ownerless`] for a sender with the role user. The draft expects the
/// rows that have admitted the sender.
pub(super) fn verdict(
    context: &Context<'_>,
    draft: &mut Draft,
    topic: &Topic,
    (command, notify): (Privilege, &Notify),
) -> Result<Option<bool>> {
    let applies = |policy: &Policy| policy.command.is_none_or(|own| own == command);
    if !topic.policies.iter().any(applies) {
        return Ok(None);
    }
    let read: Arc<dyn Snapshot> = Arc::new(Unexpected(Reason::Rights, Arc::clone(&context.read)));
    let mut policies = context.planner.engine.policies(&read, &context.session);
    let filter = policies.filter(&Arc::new(as_table(topic)), &[command])?;
    let name = notify.signal.as_ref().map(|of| of.name.clone());
    let row = [Some(notify.key.clone()), name].map(|of| of.map_or(Value::Null, Value::Text));
    let (is_admitted, mut grounds) = (filter.admits(&row)?, Vec::new());
    if is_admitted {
        filter.grounds(&row, &mut grounds)?;
        expect_grounds(context, draft, &mut grounds, &mut BTreeSet::new())?;
    }
    Ok(Some(is_admitted))
}
