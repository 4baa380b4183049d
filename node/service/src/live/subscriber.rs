//! The user and the query of a subscription. They outlive its resets, and decide what it may read.

use std::sync::Arc;
use std::time::{Duration, Instant};

use sql::query::EarlierRows;
use sql::{LiveKeys, LiveQuery, LiveSelect, Permissions};
use storage::KeyRange;
use storage::keys::meta;
use topics::changes::{self, ChangeLog, upkeep};
use types::ids::{LogIndex, TableId, Version};
use types::limits::{DEADLINE_DEFAULT_MS, LIVE_FIRST_ROWS_MAX_MS};
use types::{Error, ErrorCode, Result};

use super::begin::{REDEFINED, Start};
use super::events::{Column, Events, OVERHEAD_BYTES};
use super::logs::{Follow, FollowRequest};
use super::position::EventIds;
use super::read::{FirstRows, Followed, Found, IN_MEMORY, Reached, TOO_OLD};
use super::service::LiveService;
use super::sets::{self, OTHER_ROWS};
use super::watch::Watch;
use crate::auth::founding;
use crate::capacity::share::{NoShare, Share};
use crate::limits::{LIVE_QUERY_FREE_BYTES, LIVE_TEXTS_FREE_BYTES};
use crate::requests::call::{Call, Caller};
use crate::requests::handler::{CallContext, Calls, Handler};
use crate::sql::RequestState;
use crate::state::consensus::View;

/// Pause before a subscription looks again for memory for its events.
const MEMORY_PAUSE: Duration = Duration::from_millis(100);

/// Names the memory of subscriptions in errors.
const LARGE: &str = "large conditions and policies";

/// The parts of a subscription that outlive a reset.
pub struct Subscriber {
    pub service: LiveService,
    calls: Arc<dyn Calls>,
    pub caller: Caller,
    select: Arc<LiveSelect>,
    pub start: Start,
    _place: Share<String>,
    /// Counts the texts of the request.
    texts: Share<String>,
    texts_bytes: usize,
}

/// The parts of a subscription since its last reset.
pub struct Progress {
    pub followed: Arc<Followed>,
    pub ids: EventIds,
    pub opened_at: LogIndex,
    /// The reason of a reset that the subscriber has not got yet.
    pub reset: Option<&'static str>,
    /// True if the subscription has to begin again.
    pub is_over: bool,
    pub loading: Option<Loading>,
    /// All changes up to this position are in earlier events, or in the first rows.
    pub position: Version,
    /// The position up to which the last read has looked ahead without a decision.
    pub searched: Option<Version>,
    /// The earliest position that stands for the same rows as `position`, if that is still to be
    /// announced without reading changes first.
    pub ready_at_once: Option<Version>,
    pub is_ready: bool,
    /// True if the last read has reached the end of the changes.
    pub is_idle: bool,
    pub watch: Watch,
    /// For each set of the query, the position up to which it is known not to have changed.
    pub sets: Vec<Version>,
    /// The position from which the client has resumed, as long as its rows may belong to other sets
    /// than those of `followed`.
    pub resumed: Option<Version>,
    /// Set on the way to larger sets. `loading` then has the newly admitted rows.
    pub growth: Option<Arc<Growth>>,
}

/// The state in which a subscription switches to larger sets, and the time by which it must.
pub struct Growth {
    pub view: View,
    pub log: ChangeLog,
    /// The query with the sets of `view`.
    pub next: Arc<Followed>,
    pub until: Instant,
}

/// The sets of a subscription's policies in a state.
pub enum Sets {
    /// The subscription may read.
    Usable,
    /// There are more changes to search.
    Unknown,
    /// They were the same up to this position, and a row has joined one since.
    Grown(Version),
    /// The subscription must begin again, for this reason.
    Reset(&'static str),
}

/// The first rows while they are sent, and the time by which that must end.
pub struct Loading {
    pub rows: FirstRows,
    pub until: Instant,
    _memory: Share<String>,
}

impl Progress {
    /// Moves past the changes in the state at `index` that are known to give no event.
    pub fn skip(&mut self, index: LogIndex) {
        if self.searched.is_none() && self.ready_at_once.is_none() {
            self.position = self.watch.skip_rows(self.position, index);
        }
    }

    /// Moves to the end of a read of changes in the state at `index`.
    pub fn advance(&mut self, reached: &Reached, index: LogIndex) {
        self.searched = None;
        match *reached {
            Reached::Part(position) => self.position = position,
            Reached::Undecided { position, searched } => {
                (self.position, self.searched) = (position, Some(searched));
            }
            Reached::Relayed { to, has_more } => {
                (self.watch.relayed.iter_mut()).for_each(|relayed| relayed.advance(to));
                (self.position, self.is_idle) = (Version::end_of(index), !has_more);
            }
            Reached::End => (self.position, self.is_idle) = (Version::end_of(index), true),
            Reached::Reset(reason) => drop(self.end(reason)),
        }
    }

    /// Moves to the rows that are left to load.
    pub fn load_next(&mut self, left: Option<FirstRows>) {
        match (&mut self.loading, left) {
            (Some(loading), Some(left)) => loading.rows = left,
            _ => self.loading = None,
        }
    }

    /// Lets the subscription begin again. Returns no events.
    pub fn end(&mut self, reason: &'static str) -> Option<Events> {
        (self.reset, self.is_over, self.loading) = (Some(reason), true, None);
        self.growth = None;
        None
    }
}

impl Subscriber {
    /// Checks `start`, and takes a place for a subscription of the caller.
    pub fn new(
        service: &LiveService,
        context: &CallContext<'_>,
        select: LiveSelect,
        start: Start,
    ) -> Result<Subscriber> {
        start.check()?;
        let caller = context.call.caller()?.clone();
        let place = service.places.take(caller.user.to_string());
        let texts = service.memory.take(caller.user.to_string());
        let bytes = select.held_bytes();
        let mut subscriber = Subscriber {
            _place: place.map_err(|none| refused(none, "subscriptions"))?,
            texts: texts.map_err(|none| refused(none, LARGE))?,
            texts_bytes: 0,
            service: service.clone(),
            calls: context.calls.detached(),
            select: Arc::new(select),
            start,
            caller,
        };
        subscriber.hold(bytes)?;
        Ok(subscriber)
    }

    /// Counts more bytes of the request that stay in memory until the subscription ends.
    pub fn hold(&mut self, bytes: usize) -> Result<()> {
        self.texts_bytes += bytes;
        let counted = self.texts_bytes.saturating_sub(LIVE_TEXTS_FREE_BYTES);
        (self.texts.grow_to(counted)).map_err(|none| refused(none, LARGE))
    }

    /// Checks the query, and reads the sets of its policies in a state with the `earlier` rows.
    pub(super) async fn bind(
        &self,
        view: &View,
        earlier: Arc<EarlierRows>,
        deadline: Instant,
    ) -> Result<(Followed, LiveKeys)> {
        let (service, call) = (&self.service, self.call(Vec::new(), deadline));
        let session = (service.planning).session(view, &call, &RequestState::default())?;
        let (state, select) = (Arc::clone(&view.state), Arc::clone(&self.select));
        let check = move || {
            let (checked, bytes) =
                sql::work::with_size(|| session.live_query(&state, &select, &earlier));
            Ok((checked?, bytes))
        };
        let ((query, by), bytes) = service.evaluate(&self.caller.user, deadline, check).await?;
        let memory = self.memory(bytes.saturating_sub(LIVE_QUERY_FREE_BYTES));
        let followed = Followed {
            _memory: memory.map_err(|none| refused(none, LARGE))?,
            columns: Column::all(&query),
            query,
        };
        Ok((followed, by))
    }

    /// Returns the change log of the followed table, or the id of a table whose log the query needs
    /// and which is off.
    fn log(&self, view: &View, query: &LiveQuery) -> Result<Result<ChangeLog, TableId>> {
        let mut own = None;
        for source in query.sources() {
            let log = ChangeLog::load(&*view.state, source.table.record.storage_id());
            match self.service.consensus.stored(log)? {
                Some(log) if log.is_on => own = own.or(Some(log)),
                _ => return Ok(Err(source.table.record.id)),
            }
        }
        Ok(own.ok_or(query.table.record.id))
    }

    /// Checks the query, starts the change logs that are off, and finds the first rows.
    pub async fn begin(&self, mut view: View, start: Start, deadline: Instant) -> Result<Progress> {
        let (service, user) = (&self.service, &self.caller.user);
        let (followed, by, log) = loop {
            let (followed, by) = self.bind(&view, Arc::default(), deadline).await?;
            let table = match self.log(&view, &followed.query)? {
                Ok(log) => break (Arc::new(followed), by, log),
                Err(table) => table,
            };
            let reply = self.calls.serve(self.follow(table, deadline)).await?;
            let reply = reply.into_result()?;
            view = service.consensus.view_at(reply.index, deadline).await?;
            view = service.planning.counted(view);
        };
        let watch = Watch::new(service, &followed.query, &self.caller, &mut view)?;
        let cluster = service.consensus.checked(founding::cluster(&*view.state))?;
        let cluster = cluster.map(|record| record.cluster_id).unwrap_or_default();
        let ids = EventIds::of([&*cluster, user].into_iter().chain(self.select.texts()));
        // A restore or a recovery writes the record of the cluster anew.
        let founded = service.consensus.stored(view.state.get(&meta::cluster()))?;
        let founded = founded.as_deref().and_then(Version::split);
        let valid_from = self.valid_from(&view, &followed)?.unwrap_or_default();
        let valid_from = valid_from.max(founded.map_or(valid_from, |(version, _)| version));
        let mut beginning = start.beginning(&view, &log, valid_from, ids)?;
        // A position does not say at which time and with which claims its rows were admitted.
        let is_relayed = watch.relayed.is_some();
        let cannot_resume = is_relayed || followed.query.may_age();
        if cannot_resume && start.resumed().is_some() && beginning.reset.is_none() {
            beginning = start.afresh().beginning(&view, &log, valid_from, ids)?;
            beginning.reset = Some(if is_relayed { IN_MEMORY } else { OTHER_ROWS });
        }
        let resumed = start.resumed().filter(|_| beginning.reset.is_none());
        let sets = vec![resumed.unwrap_or(beginning.position); followed.query.sets.len()];

        let (state, wanted) = (Arc::clone(&view.state), beginning.rows);
        let of_rows = Arc::clone(&followed);
        let list = move || wanted.keys(&of_rows.query, &*state, &by);
        let ranges = service.evaluate(user, deadline, list).await?;
        let is_current = beginning.position == Version::end_of(view.index);
        let earliest = self.earliest(&view, &log, valid_from, &followed)?;
        Ok(Progress {
            followed,
            ids,
            opened_at: view.index,
            reset: beginning.reset,
            is_over: false,
            loading: self.loading(view, ranges)?,
            position: beginning.position,
            searched: None,
            ready_at_once: is_current.then_some(earliest),
            is_ready: false,
            is_idle: false,
            watch,
            sets,
            resumed,
            growth: None,
        })
    }

    /// Searches for changes of the policies' sets up to this state.
    pub async fn search_sets(
        &self,
        view: &View,
        progress: &mut Progress,
        deadline: Instant,
    ) -> Result<Sets> {
        let (service, mut if_unchanged) = (&self.service, Sets::Usable);
        if progress.followed.query.may_age() {
            let (followed, _) = self.bind(view, Arc::default(), deadline).await?;
            if followed.query.is_like(&progress.followed.query) {
                let columns = Arc::clone(&progress.followed.columns);
                progress.followed = Arc::new(Followed {
                    columns,
                    ..followed
                });
            } else {
                if_unchanged = Sets::Reset(OTHER_ROWS);
            }
        }
        if progress.sets.is_empty() {
            return Ok(if_unchanged);
        }
        for (at, set) in progress.followed.query.sets.iter().enumerate() {
            let table = &set.source().table.record;
            let log = ChangeLog::load(&*view.state, table.storage_id());
            if let Some(log) = service.consensus.stored(log)? {
                self.renew(&log, table.id);
            }
            progress.sets[at] = (progress.watch).skip_of_set(at, progress.sets[at], view.index);
        }
        let (followed, state) = (Arc::clone(&progress.followed), view.clone());
        let positions = progress.sets.clone();
        let search = move || sets::search(&followed.query, &state, &positions);
        let searched = service.evaluate(&self.caller.user, deadline, search);
        let searched = match searched.await? {
            Ok(searched) => searched,
            Err(reason) => return Ok(Sets::Reset(reason)),
        };
        progress.sets = searched.reached;
        let reached = progress.sets.iter().copied().min().unwrap_or_default();
        if !searched.has_grown {
            if reached < Version::end_of(view.index) {
                return Ok(Sets::Unknown);
            }
            progress.resumed = None;
            return Ok(if_unchanged);
        }
        Ok(match progress.ready_at_once {
            // The first rows belong to the earlier sets, so they can be finished.
            Some(_) => Sets::Usable,
            None if progress.loading.is_some() || progress.watch.relayed.is_some() => {
                Sets::Reset(OTHER_ROWS)
            }
            None => Sets::Grown(progress.resumed.unwrap_or(reached)),
        })
    }

    /// Takes the memory for the keys of rows to send. Returns none if there are no keys.
    pub fn loading(&self, view: View, ranges: Vec<KeyRange>) -> Result<Option<Loading>> {
        if ranges.is_empty() {
            return Ok(None);
        }
        let bytes = ranges
            .iter()
            .map(|keys| 2 * keys.start.len() + OVERHEAD_BYTES);
        let memory = self.memory(bytes.sum());
        Ok(Some(Loading {
            _memory: memory.map_err(|none| refused(none, "unsent rows"))?,
            until: Instant::now() + Duration::from_millis(LIVE_FIRST_ROWS_MAX_MS),
            rows: FirstRows {
                view,
                ranges: ranges.into(),
                next: (0, None),
            },
        }))
    }

    /// Checks the user's rights in a state. Returns the change log and the result of
    /// [`Subscriber::valid_from`], or the reason for which the subscription must begin again.
    pub fn check(
        &self,
        view: &View,
        progress: &Progress,
    ) -> Result<Result<(ChangeLog, Version), &'static str>> {
        if self.time_left().is_zero() {
            return Err(Error::new(ErrorCode::TokenExpired, "the token has expired"));
        }
        let valid_from = self.valid_from(view, &progress.followed)?;
        let Some(valid_from) = valid_from.filter(|from| *from <= progress.position) else {
            return Ok(Err(REDEFINED));
        };
        let table = progress.followed.query.table.record.storage_id();
        let log = ChangeLog::load(&*view.state, table);
        Ok(match self.service.consensus.stored(log)? {
            Some(log) if log.is_on && log.started() <= progress.position => Ok((log, valid_from)),
            _ => Err(TOO_OLD),
        })
    }

    /// Returns the position since which the table and those of its sets have had their definitions,
    /// and the user has been allowed to read them. Earlier changes may show rows that were never
    /// the user's to see. Returns none if a table was dropped.
    ///
    /// # Errors
    /// TOKEN_EXPIRED or PERMISSION_DENIED if the user may not read the table.
    fn valid_from(&self, view: &View, followed: &Followed) -> Result<Option<Version>> {
        let (service, state) = (&self.service, &*view.state);
        let (consensus, catalog) = (&service.consensus, &service.catalog);
        let user = service.accounts.account(state, &self.caller)??;
        let permissions = Permissions::of_user(state, catalog, &user.name, user.role);
        let mut from = Version::default();
        for source in followed.query.sources() {
            let table = catalog.table_by_id(state, source.table.record.id);
            let Some(table) = consensus.stored(table)? else {
                return Ok(None);
            };
            let since = consensus.planned(permissions.may_read_since(&table.record))?;
            from = from.max(since).max(table.version);
        }
        // The user's role decides which policies apply.
        if followed.query.table.record.row_security {
            let account = consensus.stored(catalog.user(state, &user.name))?;
            from = account.map_or(from, |account| from.max(account.version));
        }
        Ok(Some(from))
    }

    /// Returns the earliest position that stands for the subscriber's rows in a state, and that can
    /// be resumed.
    pub fn earliest(
        &self,
        view: &View,
        log: &ChangeLog,
        valid_from: Version,
        followed: &Followed,
    ) -> Result<Version> {
        let (consensus, state) = (&self.service.consensus, &*view.state);
        if followed.query.table.record.is_relayed() {
            return Ok(Version::default());
        }
        let mut earliest = log.was_stopped().then(|| log.started());
        for source in followed.query.sources() {
            let last = changes::last(state, source.table.record.storage_id(), source.owner);
            earliest = earliest.max(consensus.stored(last)?);
        }
        for set in &followed.query.sets {
            let log = ChangeLog::load(state, set.source().table.record.storage_id());
            earliest = earliest.max(consensus.stored(log)?.map(|log| log.started()));
        }
        Ok(earliest.map_or(valid_from, |at| at.max(valid_from)))
    }

    /// Renews the change log in the background, if that is due. A later read tries again if it
    /// fails.
    pub fn renew(&self, log: &ChangeLog, table: TableId) {
        if upkeep::needs_follow(Some(log), self.service.consensus.raft().now().wall_time) {
            let deadline = Instant::now() + Duration::from_millis(DEADLINE_DEFAULT_MS);
            let (calls, call) = (Arc::clone(&self.calls), self.follow(table, deadline));
            let Some(turn) = self.service.renewal_turn() else {
                return;
            };
            tokio::spawn(async move {
                if let Err(error) = calls.serve(call).await {
                    tracing::debug!(%error, "renewing a change log failed");
                }
                drop(turn);
            });
        }
    }

    fn follow(&self, table_id: TableId, deadline: Instant) -> Call {
        // Serialization cannot fail, because the type has only a number.
        let body = serde_json::to_vec(&FollowRequest { table_id }).unwrap_or_default();
        self.call(body, deadline)
    }

    fn call(&self, body: Vec<u8>, deadline: Instant) -> Call {
        Call {
            caller: Some(self.caller.clone()),
            deadline: deadline.into(),
            ..Call::new(Follow::OPERATION, body.into())
        }
    }

    /// Returns the events with their memory. If there is too little, waits a moment and returns
    /// none, and the read must be repeated.
    pub async fn events(&self, found: Found, progress: &Progress) -> Option<Events> {
        let Ok(memory) = self.memory(found.bytes) else {
            drop(found);
            tokio::time::sleep(MEMORY_PAUSE).await;
            return None;
        };
        Some(Events {
            events: found.events,
            is_unfinished: found.is_unfinished,
            is_indivisible: found.is_indivisible,
            columns: Arc::clone(&progress.followed.columns),
            ids: progress.ids,
            is_durable: progress.watch.relayed.is_none(),
            memory,
        })
    }

    fn memory(&self, bytes: usize) -> Result<Share<String>, NoShare> {
        let mut share = self.service.memory.take(self.caller.user.to_string())?;
        share.grow_to(bytes)?;
        Ok(share)
    }

    /// Returns the time until the caller's token expires.
    pub fn time_left(&self) -> Duration {
        let Some(expires_at) = self.caller.expires_at else {
            return Duration::MAX;
        };
        let now = self.service.consensus.raft().now().wall_time;
        let left = expires_at.saturating_mul(1_000_000).saturating_sub(now);
        Duration::from_micros(left.try_into().unwrap_or(0))
    }
}

fn refused(none: NoShare, what: &str) -> Error {
    match none {
        NoShare::AllTaken => Error::new(
            ErrorCode::Overloaded,
            format!("this node has too many {what}; try again later"),
        ),
        NoShare::HasMany(_) => Error::new(
            ErrorCode::RateLimitExceeded,
            format!("the user has too many {what} on this node; close some subscriptions"),
        ),
    }
}
