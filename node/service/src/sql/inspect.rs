//! Asks all members for their activity, locks, unlisted statements or wake-ups, or to cancel.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::time::{Duration, Instant};

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use raft::Raft;
use serde::{Deserialize, Serialize};
use sql::allow_list::UnlistedStatement;
use sql::query::{ActivityRow, ActivityScope, AdvisoryLockRow, WakeUpStatus};
use tokio::sync::mpsc;
use types::ids::NodeId;
use types::{Error, ErrorCode, Result};

use super::SqlService;
use crate::limits::{ACTIVITY_QUESTIONS_MAX, ACTIVITY_WAIT_MS};
use crate::requests::call::{Call, Reply};
use crate::requests::handler::{CallContext, Calls, Handler, HandlerResult, Json};
use crate::requests::operation::{Access, Operation, Retry, ServedBy};
use crate::state::consensus::stopping;

/// Returns the activity of one node, or cancels a statement there.
pub struct Inspect;

/// The request of [`Inspect`].
#[derive(Debug, Serialize, Deserialize)]
pub struct Inspection {
    /// The statements that the asking session may see.
    pub scope: ActivityScope,
    /// The process id to cancel, or none for a list.
    pub cancel: Option<i32>,
    /// True to list the statements that the allow list lacks, instead of the activity.
    #[serde(default)]
    pub unlisted: bool,
    /// True to list the status of wake-ups, instead of the activity.
    #[serde(default)]
    pub wake_ups: bool,
    /// True to list the advisory locks, instead of the activity.
    #[serde(default)]
    pub locks: bool,
}

/// The response of [`Inspect`].
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Inspected {
    /// The activity.
    pub rows: Vec<ActivityRow>,
    /// True if the process id was found.
    pub is_cancelled: bool,
    /// The statements that the allow list lacks.
    #[serde(default)]
    pub unlisted: BTreeSet<UnlistedStatement>,
    /// The status of wake-ups, which only the leader has.
    #[serde(default)]
    pub wake_ups: Vec<WakeUpStatus>,
    /// The advisory locks, which only the leader has.
    #[serde(default)]
    pub locks: Vec<AdvisoryLockRow>,
}

impl Handler for Inspect {
    const OPERATION: &'static Operation = &Operation {
        number: 52,
        name: "inspect",
        summary: "List or cancel the statements of a node",
        // Only members can call an operation without routes, and they have checked the user.
        routes: &[],
        access: Access::Anyone,
        served_by: ServedBy::ThisNode,
        retry: Retry::IfNotApplied,
    };
    type Service = SqlService;
    type Request = Json<Inspection>;
    type Reply = Inspected;

    async fn run(
        service: &SqlService,
        Json(Inspection {
            scope,
            cancel,
            unlisted,
            wake_ups,
            locks,
        }): Json<Inspection>,
        context: CallContext<'_>,
    ) -> HandlerResult<Inspected> {
        let raft = service.consensus.raft();
        service.open.forget_before(raft.leadership().term);
        let mut inspected = Inspected::default();
        match cancel {
            Some(pid) => {
                inspected.is_cancelled = service.activity.cancel(pid, &scope, context.calls)
                    || service.open.end_idle(pid, &scope);
            }
            None if wake_ups => inspected.wake_ups = service.topics.wake_up_status(),
            None if locks => {
                service.sessions.forget_before(raft.leadership().term);
                inspected.locks = service.locks.advisory(&scope);
            }
            None if unlisted => {
                let view = service
                    .consensus
                    .linearizable_view(context.call.deadline.at())
                    .await?;
                let found = service.planning.allow_list.unlisted(&*view.state);
                inspected.unlisted = service.checked(found)?;
            }
            None => {
                inspected.rows = service.activity.rows(&scope);
                inspected
                    .rows
                    .extend(service.open.idle(raft.node_id(), &scope));
            }
        }
        Ok(Reply::json(&inspected, 0)?)
    }
}

struct Question {
    inspection: Inspection,
    /// The members that are known not to respond.
    silent: BTreeSet<NodeId>,
    answer: SyncSender<Inspected>,
}

/// Passes questions from the threads of statements to a task that asks the members.
pub struct Inspector {
    questions: mpsc::Sender<Question>,
    waiting: Mutex<Option<mpsc::Receiver<Question>>>,
}

impl Default for Inspector {
    fn default() -> Inspector {
        let (questions, waiting) = mpsc::channel(ACTIVITY_QUESTIONS_MAX);
        let waiting = Mutex::new(Some(waiting));
        Inspector { questions, waiting }
    }
}

impl Inspector {
    /// Blocks until all members except `silent` have responded, one has cancelled the statement,
    /// or their time has passed.
    ///
    /// # Errors
    /// OVERLOADED if too many questions wait, and CLUSTER_UNAVAILABLE if the node stops.
    pub fn ask(&self, inspection: Inspection, silent: BTreeSet<NodeId>) -> Result<Inspected> {
        let (answer, answered) = sync_channel(1);
        let question = Question {
            inspection,
            silent,
            answer,
        };
        self.questions.try_send(question).map_err(|_| {
            let message = "too many statements ask for the activity of the cluster; try again";
            Error::new(ErrorCode::Overloaded, message)
        })?;
        answered.recv().map_err(|_| stopping())
    }

    /// Starts the task that answers the questions.
    pub fn start(&self, raft: Raft, calls: Arc<dyn Calls>) {
        let Some(mut waiting) = self.waiting.lock().take() else {
            return;
        };
        tokio::spawn(async move {
            while let Some(question) = waiting.recv().await {
                // Each question blocks the thread of a statement, which limits these tasks.
                tokio::spawn(answer(question, raft.clone(), Arc::clone(&calls)));
            }
        });
    }
}

/// Asks one member. Returns `None` if it does not respond in time.
async fn ask_member(
    id: NodeId,
    inspection: &Inspection,
    raft: &Raft,
    calls: &dyn Calls,
) -> Option<Inspected> {
    // Serialization cannot fail, because this type has only plain fields.
    let body = serde_json::to_vec(inspection).unwrap_or_default();
    let call = Call {
        deadline: (Instant::now() + Duration::from_millis(ACTIVITY_WAIT_MS)).into(),
        ..Call::new(Inspect::OPERATION, body.into())
    };
    let reply = match id == raft.node_id() {
        true => calls.serve(call).await,
        false => calls.serve_at(id, &call).await,
    };
    serde_json::from_slice(&reply.ok()?.body.json()).ok()
}

/// Cancels the statement of a connection to this node, which runs here or at the leader. Returns
/// false if neither has found it.
pub(crate) async fn cancel_own(pid: i32, user: &str, raft: &Raft, calls: &dyn Calls) -> bool {
    let inspection = Inspection {
        scope: ActivityScope::User(user.to_owned()),
        cancel: Some(pid),
        unlisted: false,
        wake_ups: false,
        locks: false,
    };
    let here = raft.node_id();
    let leader = raft.leadership().leader.filter(|id| *id != here);
    for id in std::iter::once(here).chain(leader) {
        let reply = ask_member(id, &inspection, raft, calls).await;
        if reply.is_some_and(|one| one.is_cancelled) {
            return true;
        }
    }
    false
}

async fn answer(question: Question, raft: Raft, calls: Arc<dyn Calls>) {
    let mut members = raft.member_addresses();
    members.retain(|id, _| !question.silent.contains(id));
    let ask = |id: NodeId| ask_member(id, &question.inspection, &raft, &*calls);
    let mut all = Inspected::default();
    let mut replies: FuturesUnordered<_> = members.into_keys().map(ask).collect();
    while !all.is_cancelled
        && let Some(reply) = replies.next().await
    {
        if let Some(one) = reply {
            all.rows.extend(one.rows);
            all.unlisted.extend(one.unlisted);
            all.wake_ups.extend(one.wake_ups);
            all.locks.extend(one.locks);
            all.is_cancelled = one.is_cancelled;
        }
    }
    // The statement may have ended.
    drop(question.answer.send(all));
}
