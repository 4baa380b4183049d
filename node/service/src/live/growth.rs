//! Continues a subscription without a reset when the sets of its policies have only grown
//! (`docs/adr/0052-fan-out-by-index.md`).
//!
//! The subscription keeps one snapshot. It sends the changes up to there under its earlier sets,
//! and then the rows that only the present sets admit. So nobody learns what happened to a row
//! before it was admitted.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use sql::{LiveKeys, LiveQuery};
use storage::KeyRange;
use topics::changes::{self, ChangeLog};
use types::Result;
use types::ids::Version;
use types::limits::LIVE_FIRST_ROWS_MAX_MS;

use super::begin::Start;
use super::events::{Event, Events, Row};
use super::sets::{self, OTHER_ROWS};
use super::subscriber::{Growth, Progress, Subscriber};
use super::watch::Watch;
use crate::limits::LIVE_ADMITTED_MAX;
use crate::state::consensus::{View, too_late};

/// Prepares the way from the sets at `since` to those of a state, or else a reset.
pub(super) async fn begin(
    subscriber: &Subscriber,
    progress: &mut Progress,
    (view, log): (View, ChangeLog),
    since: Version,
    deadline: Instant,
) -> Result<Option<Events>> {
    let (service, user) = (&subscriber.service, &subscriber.caller.user);
    let (next, by) = subscriber.bind(&view, Arc::default(), deadline).await?;
    let next = Arc::new(next);
    let (new, state) = (Arc::clone(&next), view.clone());
    let search = move || sets::joined(&new.query, &state, since);
    let Some(joined) = service.evaluate(user, deadline, search).await? else {
        return Ok(progress.end(OTHER_ROWS));
    };
    // A resumed subscription has never had its earlier sets, and time may have changed them.
    let may_age = next.query.may_age();
    if progress.resumed.is_some() || may_age {
        let (earlier, _) = subscriber.bind(&view, Arc::new(joined), deadline).await?;
        if may_age && !earlier.query.is_like(&progress.followed.query) {
            return Ok(progress.end(OTHER_ROWS));
        }
        progress.followed = Arc::new(earlier);
    }
    if progress.resumed.is_some() && matches!(subscriber.start, Start::After(_)) {
        let (new, old) = (Arc::clone(&next), Arc::clone(&progress.followed));
        let (state, log) = (view.clone(), log.clone());
        let search = move || may_have_stale_row(&new.query, &old.query, &state, &log, since);
        if service.evaluate(user, deadline, search).await? {
            return Ok(progress.end(OTHER_ROWS));
        }
    }
    let (new, old) = (Arc::clone(&next), Arc::clone(&progress.followed));
    let (state, start) = (view.clone(), subscriber.start);
    let list = move || admitted((&new.query, &by), &old.query, &state, start, since);
    let Some(keys) = service.evaluate(user, deadline, list).await? else {
        return Ok(progress.end(OTHER_ROWS));
    };
    progress.loading = subscriber.loading(view.clone(), keys)?;
    let until = Instant::now() + Duration::from_millis(LIVE_FIRST_ROWS_MAX_MS);
    progress.growth = Some(Arc::new(Growth {
        view,
        log,
        next,
        until,
    }));
    Ok(None)
}

/// Returns true if a row from before `since`, which only `query` admits, has changed. A WebSocket
/// that resumes within its first rows can have such a row, and would never get its removal.
fn may_have_stale_row(
    query: &LiveQuery,
    earlier: &LiveQuery,
    view: &View,
    log: &ChangeLog,
    since: Version,
) -> sql::Result<bool> {
    let Some(changes) = changes::after(&*view.state, log, query.access.owner(), since)? else {
        return Ok(true);
    };
    let (reader, old_reader) = (query.changes(), earlier.changes());
    for change in changes {
        sql::work::step(1)?;
        let (_, change) = change?;
        if let Some(before) = &change.before
            && let Some(row) = query.row(&reader, &change.key, before)?
            && row.version <= since
            && earlier.row(&old_reader, &change.key, before)?.is_none()
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the keys of the newly admitted rows, or none if they are too many. `start` chooses and
/// sorts those that are older than `since`, as it does the first rows. All newer ones follow.
fn admitted(
    (query, by): (&LiveQuery, &LiveKeys),
    earlier: &LiveQuery,
    view: &View,
    start: Start,
    since: Version,
) -> sql::Result<Option<Vec<KeyRange>>> {
    let (last, is_by_write) = match start {
        Start::ByKey { last, .. } => (last, false),
        Start::ByWrite { last } => (last, true),
        Start::After(_) => (None, true),
        Start::Now => (Some(0), true),
    };
    let (mut older, mut newer, mut fits) = (BTreeSet::new(), BTreeSet::new(), true);
    by.newly_admitted(query, earlier, &*view.state, |key, version| {
        match version > since {
            true => newer.insert((Some(version), key)),
            false => older.insert((is_by_write.then_some(version), key)),
        };
        if last.is_some_and(|last| older.len() > last) {
            older.pop_first();
        }
        fits = older.len() + newer.len() <= LIVE_ADMITTED_MAX;
        fits
    })?;
    let all = older.into_iter().chain(newer);
    Ok(fits.then(|| all.map(|(_, key)| KeyRange::only(key)).collect()))
}

/// Reads the next events on the way to the larger sets, or switches to them after the last one.
pub(super) async fn read(
    subscriber: &Subscriber,
    progress: &mut Progress,
    growth: Arc<Growth>,
    deadline: Instant,
) -> Result<Option<Events>> {
    if Instant::now() > growth.until {
        return Err(too_late(
            "the newly admitted rows were not received in time",
        ));
    }
    let (service, user) = (&subscriber.service, &subscriber.caller.user);
    let end = Version::end_of(growth.view.index);
    progress.skip(end.index);
    if progress.position < end {
        let earlier = Arc::clone(&progress.followed);
        let (position, searched) = (progress.position, progress.searched);
        let read = move || earlier.changes(&*growth.view.state, &growth.log, position, searched);
        let (mut found, reached) = service.evaluate(user, deadline, read).await?;
        found.is_indivisible = progress.loading.is_some();
        found.is_unfinished |= found.is_indivisible;
        let events = subscriber.events(found, progress).await;
        if events.is_some() {
            progress.advance(&reached, end.index);
            progress.is_idle = false;
        }
        return Ok(events);
    }
    let Some(rows) = progress.loading.as_ref().map(|of| of.rows.clone()) else {
        let query = &growth.next.query;
        progress.watch = Watch::new(service, query, &subscriber.caller, &mut growth.view.clone())?;
        progress.sets = vec![end; query.sets.len()];
        progress.followed = Arc::clone(&growth.next);
        (progress.growth, progress.resumed) = (None, None);
        return Ok(None);
    };
    let read = move || growth.next.rows(&rows);
    let (mut found, left) = service.evaluate(user, deadline, read).await?;
    // Each range is one row, so none follows that of the last range.
    let left = left.filter(|left| left.next.0 + 1 < left.ranges.len());
    let inserted = |event| match event {
        Event::Row(row) => Event::Insert(Row {
            version: end,
            ..row
        }),
        other => other,
    };
    found.events = found.events.into_iter().map(inserted).collect();
    (found.is_indivisible, found.is_unfinished) = (true, left.is_some());
    let events = subscriber.events(found, progress).await;
    if events.is_some() {
        progress.load_next(left);
    }
    Ok(events)
}
