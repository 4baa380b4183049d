//! Wakes a subscription when its rows, its sets or its user's rights may have changed.

use std::sync::Arc;

use raft::KeyWatch;
use sql::LiveQuery;
use storage::keys::{Kind, catalog, changes as change_keys};
use tokio::sync::Notify;
use types::Result;
use types::ids::{LogIndex, Version};

use super::fan_out::Interest;
use super::service::LiveService;
use crate::auth::ended_logins;
use crate::live::relay::Watching;
use crate::requests::call::Caller;
use crate::state::consensus::View;

/// Reports the changes that the state of the node gets after the watch was created.
pub struct Watch {
    keys: KeyWatch,
    matched: Arc<Notify>,
    /// One for each of [`LiveQuery::sources`]. None if all changes of the owner wake.
    interests: Vec<Option<Interest>>,
    /// The changes of the followed table, if it is in memory.
    pub relayed: Option<Watching>,
}

impl Watch {
    /// Also adds the rows to `view` if the followed table is in memory.
    pub fn new(
        service: &LiveService,
        query: &LiveQuery,
        caller: &Caller,
        view: &mut View,
    ) -> Result<Watch> {
        let (consensus, matched) = (&service.consensus, Arc::new(Notify::new()));
        let user = &caller.user;
        let mut keys = vec![catalog::user(user), catalog::user_settings(user)];
        keys.extend(ended_logins::key(caller));
        let mut interests = Vec::new();
        for source in query.sources() {
            let table = source.table;
            let register = |of| service.fan_out.register(consensus, table, of, &matched);
            let equality = source.equality.filter(|_| !table.record.is_relayed());
            interests.push(equality.map(register));
            if source.equality.is_none() {
                let id = table.record.storage_id();
                keys.push(change_keys::last_change(id, source.owner));
            }
            keys.push(table.key.clone().into());
            keys.extend(source.owner.is_none().then(|| Kind::Grant.prefix()));
        }
        let mut relayed = None;
        if query.table.record.is_relayed() {
            let watched = (service.relay()).watch(view.clone(), query, &matched);
            let (watching, with_rows) = consensus.stored(watched)?;
            (relayed, *view) = (Some(watching), service.planning.counted(with_rows));
        }
        Ok(Watch {
            keys: consensus.raft().key_watch(keys),
            matched,
            interests,
            relayed,
        })
    }

    /// Waits until something may have changed since the last wait ended.
    pub async fn changed(&self) {
        tokio::select! {
            () = self.keys.changed() => {}
            () = self.matched.notified() => {}
        }
    }

    /// Returns the position after which a read of the followed table must continue in the state at
    /// `index`.
    pub fn skip_rows(&self, position: Version, index: LogIndex) -> Version {
        self.skip(0, position, index)
    }

    /// Same as [`Watch::skip_rows`], for the table of the set at this place.
    pub fn skip_of_set(&self, set: usize, position: Version, index: LogIndex) -> Version {
        self.skip(1 + set, position, index)
    }

    fn skip(&self, source: usize, position: Version, index: LogIndex) -> Version {
        let interest = self.interests.get(source).and_then(Option::as_ref);
        let skipped = interest.map_or(position, |interest| interest.skip(position));
        skipped.min(Version::end_of(index)).max(position)
    }
}
