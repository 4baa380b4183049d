//! Finds the jobs that a signal or a cancel would reach if its transaction committed now.
//!
//! The leader applies the earlier commands about the key to a batch on the latest state, and
//! searches there. The batch is never written.

use std::collections::BTreeSet;
use std::sync::Arc;

use raft::Stamps;
use raft::apply::{ApplyFailure, apply_entry};
use sql::Transaction;
use storage::Batch;
use topics::ApplyContext;
use topics::groups::{self, Reach};
use types::command::{APPLY_VERSION, Command, CommandKind, Entry, Envelope, Notify};
use types::ids::{LogIndex, Version};
use types::{Error, ErrorCode, Result};

use super::context::RequestContext;
use crate::state::consensus::View;

/// Returns the jobs of a command after the statements in `earlier`, on the state `view`.
///
/// # Errors
/// Those of [`groups::reach`], and a timeout at the deadline of the request. WRITE_CONFLICT if the
/// earlier statements no longer fit the state.
pub(super) async fn reach(
    cx: &RequestContext<'_>,
    view: &View,
    notify: &Notify,
    earlier: Option<&Transaction>,
) -> Result<Reach> {
    let mut commands = None;
    if let Some(earlier) = earlier.filter(|earlier| earlier.command_count() > 0) {
        let (state, own) = (Arc::clone(&view.state), notify.clone());
        let leased = on_a_thread(cx, move || Ok(groups::leased_jobs(&*state, &own)?)).await?;
        commands = Some(earlier.commands_for(notify, leased));
    }
    let raft = cx.service.consensus.raft();
    let mut draft = Draft {
        batch: Batch::new(Arc::clone(&view.state)),
        index: view.index,
        apply_version: raft.common_apply_version().unwrap_or(APPLY_VERSION),
        now: raft.now(),
    };
    let (notify, committed) = (notify.clone(), view.index);
    on_a_thread(cx, move || {
        for part in commands.into_iter().flatten() {
            for command in part? {
                sql::work::step(1)?;
                draft.apply(command)?;
            }
        }
        let at = draft.context();
        match groups::reach(&mut draft.batch, at, &notify) {
            Err(storage::Error::Corrupt { .. }) if draft.index > committed => Err(conflict()),
            reach => Ok(reach??),
        }
    })
    .await
}

/// Runs work that may read thousands of messages, until the deadline of the request.
async fn on_a_thread<T: Send + 'static>(
    cx: &RequestContext<'_>,
    work: impl FnOnce() -> sql::Result<T> + Send + 'static,
) -> Result<T> {
    let (service, user) = (cx.service, &cx.caller()?.user);
    let done = (service.threads).run(user, cx.call.deadline.at(), async move { work() });
    service.consensus.planned(done.await?)
}

/// A state with commands that are not committed.
struct Draft {
    batch: Batch,
    /// Log index of the last command.
    index: LogIndex,
    apply_version: u32,
    now: Stamps,
}

impl Draft {
    /// Applies a command. One that is refused has no effect; the commit reports it.
    ///
    /// # Errors
    /// WRITE_CONFLICT if the command does not fit the state. Its expectations are not checked, so
    /// that is no sign of damage.
    fn apply(&mut self, mut command: Command) -> sql::Result<()> {
        // If its jobs have changed, the commit fails. Until then, later counts include its effect.
        if let Some(CommandKind::Notify(notify)) = &mut command.kind {
            notify.counted = None;
        }
        let entry = Entry {
            apply_version: self.apply_version,
            lease_time: self.now.lease_time,
            wall_time: self.now.wall_time,
            envelopes: vec![Envelope {
                commands: vec![command],
                ..Envelope::default()
            }],
        };
        self.index += 1;
        match apply_entry(&mut self.batch, self.index, &entry, &BTreeSet::new()) {
            Ok(_) => Ok(()),
            Err(ApplyFailure::Storage(error)) => Err(error.into()),
            Err(_) => Err(conflict()),
        }
    }

    fn context(&self) -> ApplyContext {
        ApplyContext {
            version: Version {
                index: self.index + 1,
                ordinal: 0,
            },
            lease_time: self.now.lease_time,
            wall_time: self.now.wall_time,
            apply_version: self.apply_version,
        }
    }
}

fn conflict() -> sql::Failure {
    let message = "could not serialize access due to a concurrent change of a topic";
    Error::new(ErrorCode::WriteConflict, message).into()
}
