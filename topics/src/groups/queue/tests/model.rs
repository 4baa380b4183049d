//! A model of one partition of a queue. It keeps its open messages in a list, and has no index.

use std::collections::{BTreeMap, BTreeSet};

use types::ids::{LeaseTimeMs, Offset};
use types::queue::{FairBy, GroupOptions};

pub type Sender = (&'static str, &'static str);

/// A message that is not done.
#[derive(Clone, Debug, Default)]
pub struct Open {
    pub offset: Offset,
    pub deliveries: u32,
    pub lease: Option<String>,
    /// The end of its lease, until that is found to have expired.
    pub leased_until: Option<LeaseTimeMs>,
    pub not_before: LeaseTimeMs,
    pub error: String,
}

#[derive(Default)]
pub struct Model {
    pub options: GroupOptions,
    /// The user and the key of every message, by offset.
    pub senders: Vec<Sender>,
    /// The offset after the highest that was delivered.
    pub granted_end: Offset,
    /// The open messages, in the order that their keys must keep.
    pub open: Vec<Open>,
    /// Offset, deliveries and error of each dead letter.
    pub dead: Vec<(Offset, u32, String)>,
    pub redelivered: u64,
    /// Number of messages that ended with neither an acknowledgement nor a dead letter.
    pub dropped: u64,
    /// The times of all deliveries while there was a limit on their rate.
    pub delivered_at: Vec<LeaseTimeMs>,
    /// For each lane that has been ready since its last turn, the lanes that had one meanwhile.
    pub passed_by: BTreeMap<Sender, BTreeSet<Sender>>,
}

impl Model {
    pub fn get(&mut self, offset: Offset) -> &mut Open {
        let mut open = self.open.iter_mut();
        open.find(|open| open.offset == offset).unwrap()
    }

    pub fn remove(&mut self, offset: Offset) {
        self.open.retain(|open| open.offset != offset);
    }

    pub fn held(&self, lease: &str) -> Vec<Offset> {
        let held = self
            .open
            .iter()
            .filter(|of| of.lease.as_deref() == Some(lease));
        let held: BTreeSet<Offset> = held.map(|open| open.offset).collect();
        held.into_iter().collect()
    }

    pub fn leased(&self) -> u64 {
        self.open
            .iter()
            .filter(|of| of.leased_until.is_some())
            .count() as u64
    }

    fn sender(&self, offset: Offset) -> Sender {
        self.senders[usize::try_from(offset).unwrap()]
    }

    pub fn lane(&self, offset: Offset) -> Sender {
        let (user, key) = self.sender(offset);
        match self.options.fair_by() {
            FairBy::Nothing | FairBy::Tenant => ("", ""),
            FairBy::User => (user, ""),
            FairBy::Key => (user, key),
        }
    }

    /// The offsets that a claim may grant.
    pub fn ready(&self, now: LeaseTimeMs) -> Vec<Offset> {
        let mut seen = BTreeSet::new();
        let ready = self.open.iter().filter(|open| {
            let sender = self.sender(open.offset);
            let is_first = seen.insert(sender) || sender.1.is_empty();
            let has_turn = is_first || !self.options.ordered_by_key;
            has_turn && open.leased_until.is_none() && open.not_before <= now
        });
        ready.map(|open| open.offset).collect()
    }

    /// Sets the options. The first message of a key stays the first if deliveries have reached it.
    pub fn arrange(&mut self, options: GroupOptions) {
        let mut seen = BTreeSet::new();
        let offsets = self.open.iter().map(|open| open.offset);
        let first: BTreeSet<Offset> = offsets
            .filter(|at| seen.insert(self.sender(*at)) && *at < self.granted_end)
            .filter(|_| self.options.ordered_by_key)
            .collect();
        self.options = options;
        self.open.sort_by_key(|open| {
            (
                open.leased_until.is_none(),
                !first.contains(&open.offset),
                open.offset,
            )
        });
    }

    /// Forgets the turns of lanes that have nothing ready.
    pub fn forget_idle_lanes(&mut self, now: LeaseTimeMs) {
        let ready: BTreeSet<Sender> = self.ready(now).iter().map(|at| self.lane(*at)).collect();
        self.passed_by.retain(|lane, _| ready.contains(lane));
    }

    pub fn retry_at(&mut self, offset: Offset, at: LeaseTimeMs) {
        let open = self.get(offset);
        (open.leased_until, open.not_before) = (None, at);
    }

    pub fn give_up(&mut self, offset: Offset) {
        let open = self.get(offset).clone();
        if self.options.dead_letter.is_some() {
            self.dead.push((offset, open.deliveries, open.error));
        } else {
            self.dropped += 1;
        }
        self.remove(offset);
    }

    pub fn is_last_delivery(&mut self, offset: Offset) -> bool {
        let max = self.options.deliveries_max();
        max.is_some_and(|max| self.get(offset).deliveries >= max)
    }

    pub fn backoff(&mut self, offset: Offset) -> u64 {
        let deliveries = self.get(offset).deliveries;
        self.options.backoff_after_ms(deliveries)
    }

    /// Ends the expired leases.
    pub fn tend(&mut self, now: LeaseTimeMs) {
        let ends = self.open.iter();
        let ends = ends.filter_map(|open| Some((open.leased_until?, open.offset)));
        let expired: BTreeSet<_> = ends.filter(|(until, _)| *until <= now).collect();
        for (until, offset) in expired {
            if self.is_last_delivery(offset) {
                let open = self.get(offset);
                open.error = match open.error.as_str() {
                    "" => "the lease expired".to_owned(),
                    error => format!("the lease expired; an earlier delivery failed with: {error}"),
                };
                self.give_up(offset);
            } else {
                let backoff = self.backoff(offset);
                self.retry_at(offset, until + backoff);
            }
        }
    }
}
