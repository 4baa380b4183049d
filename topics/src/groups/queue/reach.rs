//! Describes the jobs that decide the number of a signal or a cancel.

use storage::Read;
use types::command::Notify;
use types::ids::Offset;

use super::notify::{Aim, Search, item_at, search};
use super::records::Item;

/// The jobs that a signal or a cancel can reach in one state, even after a transaction has ended
/// some of them. The value does not change with the messages of other keys.
#[derive(PartialEq)]
pub struct Reach {
    groups: Vec<Search>,
    /// The parts of the jobs' items that an ack, a nack or a cancel depends on.
    items: Vec<Item>,
    family_sizes: Vec<u64>,
}

impl Reach {
    /// Finds the jobs of a command, within the limits of its search.
    pub fn of(read: &dyn Read, command: &Notify) -> storage::Result<Reach> {
        let groups = search(read, command, Aim::Unleased)?;
        let (mut items, mut family_sizes) = (Vec::new(), Vec::new());
        for search in &groups {
            for found in &search.found {
                let place = (command.topic_id, search.group.as_str(), found.partition);
                let item = item_at(read, place, found.offset)?;
                items.push(Item {
                    in_chain: item.in_chain,
                    until: item.until,
                    lease_index: item.lease_index,
                    lease_ordinal: item.lease_ordinal,
                    cancelled_at: item.cancelled_at,
                    ..Item::default()
                });
            }
            for link in &search.families {
                family_sizes.push(link.family_size(read)?);
            }
        }
        Ok(Reach {
            groups,
            items,
            family_sizes,
        })
    }

    /// Returns the lease id and the offset of each job that has a lease. Returns `None` if the key
    /// has descendants, because commands under other leases can end those.
    pub fn leased(&self) -> Option<Vec<(String, Offset)>> {
        let found = self.groups.iter().flat_map(|search| &search.found);
        let leased = (found.zip(&self.items))
            .filter_map(|(found, item)| Some((item.lease()?.text(), found.offset)));
        self.family_sizes.is_empty().then(|| leased.collect())
    }
}
