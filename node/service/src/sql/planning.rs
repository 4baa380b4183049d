//! The only path from a client's statement to the planner. It is the same for all protocols, and
//! for results that are returned at once, streamed or only described.
//!
//! [`Planning::session`] checks that the account of the caller's token still exists, and finds the
//! client's temporary tables. Only the [`StatementSession`] that it returns has access to the
//! planner, so no statement skips these checks.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use sql::names::QualifiedName;
use sql::{
    Catalog, CheckedReferences, DeferredReference, Description, Found, Load, OwnersStep, Param,
    Plan, Planner, Rounds, RowLocks, RowStream, SequenceSession, Session, Statement, TimeZone,
    Uploads,
};
use storage::{Read, Snapshot};
use types::Result;
use types::command::Command;
use types::copies::Copied;
use types::file::{FileId, FileRecord};
use types::ids::WallTimeUs;
use types::schema::{Namespace, Role, User};
use types::trace::TraceParent;

use super::allow_list::{AllowList, Applicant, Names};
use super::step_rows;
use super::temporary::TemporarySessions;
use crate::auth::access::Accounts;
use crate::live::relay::Relay;
use crate::requests::call::{Call, ProviderClaims};
use crate::requests::counters::Metrics;
use crate::sql::counted::{RequestCounts, counted};
use crate::state::consensus::{Consensus, View};

/// The state that the statements of one request share. The next request of the same client begins
/// with a new one.
#[derive(Debug, Default)]
pub struct RequestState {
    /// Namespace for unqualified names. USE changes it.
    pub namespace: Option<String>,
    /// The numbers that the statements took from sequences, for `currval` and `lastval`. The
    /// requests of an open transaction share them.
    pub sequences: Arc<SequenceSession>,
    /// The files that the request contains. `None` if there are none.
    pub uploads: Option<Arc<Uploads>>,
    /// The statements that the allow list must admit. `None` if the client has sent no SQL.
    pub applicant: Option<Arc<Applicant>>,
    /// See [`Session::copies`]. A copy is complete here only after its commit.
    pub copies: Vec<Copied>,
    /// The value that the request has for the setting `row_security`.
    pub row_security: Option<bool>,
    /// True if the request contains a statement of `timeouts.rs`.
    pub sets_timeouts: bool,
    /// Set if the request is a step of a background job.
    pub step: Option<OwnersStep>,
    /// Set while `system.activity` lists the request.
    pub counts: Option<Arc<RequestCounts>>,
}

/// Gives the statements of clients access to the planner. Clones are cheap.
#[derive(Clone)]
pub struct Planning {
    pub(super) allow_list: Arc<AllowList>,
    planner: Arc<Planner>,
    accounts: Accounts,
    consensus: Consensus,
    temporary: TemporarySessions,
    relay: Relay,
    metrics: Arc<Metrics>,
}

impl Planning {
    /// Returns the access to `planner` for the users in `accounts`.
    pub fn new(
        consensus: Consensus,
        accounts: Accounts,
        catalog: Catalog,
        planner: Arc<Planner>,
        relay: Relay,
        metrics: Arc<Metrics>,
    ) -> Planning {
        let temporary = TemporarySessions::new(consensus.clone(), catalog, Arc::clone(&planner));
        Planning {
            allow_list: Arc::default(),
            planner,
            accounts,
            relay,
            consensus,
            temporary,
            metrics,
        }
    }

    /// Returns the same view, whose reads count like those of statements.
    pub fn counted(&self, view: View) -> View {
        let state = counted(view.state, &self.metrics, None);
        View { state, ..view }
    }

    /// Returns the rows in the memory of this node.
    pub fn relay(&self) -> &Relay {
        &self.relay
    }

    /// Returns the sessions with temporary tables.
    pub fn temporary(&self) -> &TemporarySessions {
        &self.temporary
    }

    /// Returns the session in which the next statement of a call runs. If the call belongs to an
    /// open transaction, `view` must be the latest state and not the snapshot of the transaction,
    /// so that a dropped account loses its access at once.
    ///
    /// # Errors
    /// Those of [`Accounts::account`], [`TemporarySessions::of_call`] and
    /// [`ClientSession::zone`].
    ///
    /// [`ClientSession::zone`]: crate::requests::session::ClientSession::zone
    pub fn session(
        &self,
        view: &View,
        call: &Call,
        request: &RequestState,
    ) -> Result<StatementSession> {
        let caller = call.caller()?;
        let user = self.accounts.account(&*view.state, caller)??;
        let (mut namespace, mut schemas) = (request.namespace.as_ref(), &call.session.schemas[..]);
        let now = self.consensus.raft().now().wall_time;
        if let Some(applicant) = request
            .applicant
            .as_ref()
            .filter(|_| user.role == Role::User)
        {
            let sender = (caller.user.as_str(), now);
            let names = self.allow_list.check(&*view.state, applicant, sender);
            let names = self.consensus.planned(names)?;
            if names != Names::Chosen {
                let is_listed =
                    names == Names::Listed && request.namespace == applicant.request.namespace;
                (namespace, schemas) = (namespace.filter(|_| is_listed), &[]);
            }
        }
        let mut settings = Arc::clone(&call.session.settings);
        if request.row_security == Some(false) {
            Arc::make_mut(&mut settings).insert(sql::settings::ROW_SECURITY.into(), "off".into());
        }
        Ok(StatementSession {
            user,
            temporary: self.temporary.of_call(view, call)?,
            planner: Arc::clone(&self.planner),
            relay: self.relay.clone(),
            metrics: Arc::clone(&self.metrics),
            namespace: namespace.cloned(),
            now,
            sequences: Arc::clone(&request.sequences),
            locking: None,
            rounds: match self.consensus.raft().growth_refused() {
                true => Rounds::OnFullDisks,
                false => Rounds::Possible,
            },
            copies: request.copies.clone(),
            step: request.step,
            counts: request.counts.clone(),
            uploads: request.uploads.clone(),
            ip: caller.ip,
            traceparent: call.traceparent.clone(),
            claims: caller.claims.clone(),
            time_zone: call.session.zone()?,
            has_exact_types: call.session.has_exact_types(),
            backend_pid: call.session.backend_pid,
            search_path: without_duplicates(schemas),
            settings,
        })
    }
}

/// A client's session, as one statement sees it. It owns its parts, so that the statement can move
/// to a thread of its own.
#[derive(Clone)]
pub struct StatementSession {
    /// The account of the user who logged in.
    pub user: Arc<User>,
    /// Namespace for unqualified names, unless the session has a search path.
    pub namespace: Option<String>,
    /// The time of the statement.
    pub now: WallTimeUs,
    /// The numbers that the session took from sequences.
    pub sequences: Arc<SequenceSession>,
    /// The list to which the statement adds the rows that it locks. `None` if it locks none.
    pub locking: Option<Arc<RowLocks>>,
    /// The round to plan, if the statement runs in rounds.
    pub rounds: Rounds,
    /// See [`Session::copies`].
    pub copies: Vec<Copied>,
    /// See [`RequestState::counts`].
    pub counts: Option<Arc<RequestCounts>>,
    step: Option<OwnersStep>,
    /// The time zone in which the statement must run, see [`sql::time_zone`].
    pub time_zone: TimeZone,
    /// True if the client sees the types in [`sql::ResultColumn::exact`].
    pub has_exact_types: bool,
    planner: Arc<Planner>,
    relay: Relay,
    metrics: Arc<Metrics>,
    temporary: Option<Arc<Found<Namespace>>>,
    uploads: Option<Arc<Uploads>>,
    ip: Option<IpAddr>,
    traceparent: Option<TraceParent>,
    claims: Option<ProviderClaims>,
    backend_pid: i32,
    /// See [`Session::search_path`].
    search_path: Vec<String>,
    /// See [`Session::settings`].
    settings: Arc<BTreeMap<String, String>>,
}

impl StatementSession {
    /// Returns the same state, whose reads count for this statement.
    pub(super) fn counted(&self, state: Arc<dyn Snapshot>) -> Arc<dyn Snapshot> {
        counted(state, &self.metrics, self.counts.as_ref())
    }

    /// Plans a statement on `state`. The plan of a statement that only reads contains only its
    /// result.
    pub async fn plan(
        &self,
        state: Arc<dyn Snapshot>,
        statement: &Statement,
        params: &[Param],
        in_transaction: bool,
    ) -> sql::Result<Plan> {
        let state = counted(self.relay.over(state), &self.metrics, self.counts.as_ref());
        let (planner, mut session) = (&self.planner, self.for_planner(&*state)?);
        // Only those of `timeouts.rs` get here.
        if let Statement::Session(_) = statement {
            return Ok(Plan::nothing(sql::Answer::done(statement.kind())));
        }
        if !statement.is_read() {
            let inner = match statement {
                Statement::ExecuteAs(execute) => &execute.statement,
                statement => statement,
            };
            let has_rounds = matches!(
                inner,
                Statement::Update(_) | Statement::Delete(_) | Statement::EveryUser(_)
            );
            session.rounds = (has_rounds && self.locking.is_none()).then_some(&self.rounds);
            return planner
                .plan(state, statement, &session, params, in_transaction)
                .await;
        }
        if let Statement::ShowSteps(message) = statement {
            sql::query::params::check_count(statement.highest_given(), params)?;
            let message = planner.shown_message(&state, message, &session, params)?;
            return step_rows::stored(&*state, statement, &message).map(Plan::nothing);
        }
        if let Statement::ShowJobs(show) = statement {
            sql::query::params::check_count(statement.highest_given(), params)?;
            let shown = sql::ShownJobs::new(planner, &state, show, &session, params)?;
            return step_rows::jobs(&*state, statement, shown).map(Plan::nothing);
        }
        let answer = planner.read(state, statement, &session, params).await?;
        Ok(Plan::nothing(answer))
    }

    /// Returns the prefix that the user may lock for a row, see [`Planner::prefix_to_lock`].
    pub fn prefix_to_lock(&self, state: &dyn Read, key: &[u8]) -> sql::Result<Option<Vec<u8>>> {
        let session = self.for_planner(state)?;
        self.planner.prefix_to_lock(state, &session, key)
    }

    /// Checks SHOW CANCELLED, see [`Planner::cancel_poll`].
    pub fn cancel_poll(
        &self,
        state: &Arc<dyn Snapshot>,
        show: &sql::statement::ShowCancelled,
        params: &[Param],
    ) -> sql::Result<sql::CancelPoll> {
        let session = self.for_planner(&**state)?;
        self.planner.cancel_poll(state, show, &session, params)
    }

    /// Starts a statement that only reads. Its rows are read piece by piece.
    pub async fn stream(
        &self,
        state: Arc<dyn Snapshot>,
        statement: &Statement,
        params: &[Param],
    ) -> sql::Result<RowStream> {
        let state = counted(self.relay.over(state), &self.metrics, self.counts.as_ref());
        let session = self.for_planner(&*state)?;
        self.planner
            .stream(state, statement, &session, params)
            .await
    }

    /// Describes a statement without running it. `given` are the types that the client has chosen
    /// for its parameters.
    pub async fn describe(
        &self,
        state: Arc<dyn Snapshot>,
        statement: &Statement,
        given: &[sql::GivenType],
    ) -> sql::Result<Description> {
        // No statement runs, so none can take numbers from sequences.
        let session = Session {
            sequences: None,
            ..self.for_planner(&*state)?
        };
        self.planner
            .describe(state, statement, &session, given)
            .await
    }

    /// Returns the command that records the statement in the audit log, if it must be recorded.
    pub fn audit(
        &self,
        state: &dyn Read,
        statement: &Statement,
        params: &[Param],
    ) -> sql::Result<Option<Command>> {
        let session = self.for_planner(state)?;
        self.planner.audit(state, statement, &session, params)
    }

    /// Plans the effects of ON COMMIT. `state` includes all changes of the transaction. Returns
    /// none if there are no effects.
    pub fn on_commit(&self, state: Arc<dyn Snapshot>) -> sql::Result<Option<Plan>> {
        let session = self.for_planner(&*state)?;
        self.planner.on_commit(state, &session)
    }

    /// Plans the end of a transaction, see [`Planner::end_dropped_sources`].
    pub fn end_dropped_sources(&self, state: &dyn Read) -> sql::Result<Option<Plan>> {
        self.planner.end_dropped_sources(state)
    }

    /// Checks references of a transaction, see [`Planner::check_references`].
    pub fn check_references(
        &self,
        state: Arc<dyn Snapshot>,
        references: &[DeferredReference],
    ) -> sql::Result<CheckedReferences> {
        let session = self.for_planner(&*state)?;
        self.planner.check_references(state, &session, references)
    }

    /// Plans the start of a load, see [`Planner::begin_load`].
    pub fn begin_load(
        &self,
        state: &Arc<dyn Snapshot>,
        current: &Arc<dyn Snapshot>,
        table: &QualifiedName,
    ) -> sql::Result<Option<(Plan, Load)>> {
        let session = self.for_planner(&**state)?;
        self.planner.begin_load(state, current, table, &session)
    }

    /// Plans that a transaction adopts the rows of a load, see [`Planner::adopt_load`].
    pub fn adopt_load(
        &self,
        state: &Arc<dyn Snapshot>,
        current: &Arc<dyn Snapshot>,
        table: &QualifiedName,
        load: Load,
    ) -> sql::Result<Plan> {
        let session = self.for_planner(&**state)?;
        self.planner
            .adopt_load(state, current, table, &session, load)
    }

    /// Checks a subscription, see [`sql::QueryEngine::live_query`].
    pub fn live_query(
        &self,
        state: &Arc<dyn Snapshot>,
        select: &sql::LiveSelect,
        earlier: &Arc<sql::query::EarlierRows>,
    ) -> sql::Result<(sql::LiveQuery, sql::LiveKeys)> {
        // The condition runs in no statement, so it cannot take numbers from sequences.
        let session = Session {
            sequences: None,
            ..self.for_planner(&**state)?
        };
        let engine = self.planner.engine().with_earlier(Arc::clone(earlier));
        engine.live_query(state, select, &session)
    }

    /// Returns a file that the user may read through a table. `owner` is the user to whom the row
    /// belongs, if that is another user.
    pub fn readable_file(
        &self,
        state: &Arc<dyn Snapshot>,
        owner: Option<&str>,
        table: (&str, &str),
        id: FileId,
    ) -> sql::Result<FileRecord> {
        let state = counted(Arc::clone(state), &self.metrics, None);
        let session = self.for_planner(&*state)?;
        let session = Session {
            effective_user: owner.unwrap_or(session.user),
            ..session
        };
        self.planner.readable_file(&state, &session, table, id)
    }

    fn for_planner(&self, state: &dyn Read) -> sql::Result<Session<'_>> {
        let session = Session {
            user: &self.user.name,
            role: self.user.role,
            effective_user: &self.user.name,
            is_acting: false,
            ignores_policies: false,
            is_for_all: false,
            claims: self.claims.as_ref().map(ProviderClaims::as_str),
            namespace: None,
            search_path: &self.search_path,
            now: self.now,
            ip: self.ip,
            traceparent: self.traceparent.as_ref().map_or("", TraceParent::as_str),
            sequences: Some(&self.sequences),
            uploads: self.uploads.as_ref(),
            backend_pid: self.backend_pid,
            settings: Some(&self.settings),
            locking: self.locking.as_ref(),
            rounds: None,
            step: self.step,
            copies: &self.copies,
            is_in_block: false,
            types: None,
            temporary: self.temporary.as_ref(),
        };
        let namespace = match self.search_path.is_empty() {
            true => self.namespace.as_deref(),
            false => self.planner.first_namespace(state, session.namespaces())?,
        };
        Ok(Session {
            namespace,
            ..session
        })
    }
}

/// Returns the names without later repetitions, so that a long path does not slow down lookups.
fn without_duplicates(names: &[String]) -> Vec<String> {
    let mut seen = BTreeSet::new();
    let first = names.iter().filter(|name| seen.insert(name.as_str()));
    first.cloned().collect()
}
