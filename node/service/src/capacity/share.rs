//! Shares a scarce resource so that no client can use all of it.
//!
//! [`Shares`] limits concurrent use. A holder gets another slot only while it has fewer slots than
//! are free. One greedy holder thus gets at most half of the slots, two get a third each, and a new
//! holder always finds a free one. This is the dynamic threshold of shared-memory switches
//! (Choudhury and Hahne, 1998). It needs no configured quota and hardly limits a single holder.
//! Holders with the role `user` do not count the reserve as free ([`crate::capacity::reserve`]).
//!
//! [`Turns`] is for work that can wait. Each holder has its own queue in front of a common one.

use std::collections::HashMap;
use std::hash::Hash;
use std::net::{IpAddr, Ipv6Addr};
use std::ops::Deref;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use types::schema::Role;

use crate::capacity::reserve::{Roles, limit_for};

/// A number of slots. Clones are cheap and share the slots.
pub struct Shares<H>(Arc<Inner<H>>);

/// Returns the role of a holder.
type RoleOf<H> = Box<dyn Fn(&H) -> Role + Send + Sync>;

struct Inner<H> {
    size: usize,
    /// `None` if the slots have no reserve.
    role_of: Option<RoleOf<H>>,
    taken: Mutex<Taken<H>>,
}

struct Taken<H> {
    all: usize,
    /// Number of slots that each holder has. Holders without a slot are not in the map.
    by_holder: HashMap<H, usize>,
}

/// One or more slots of a holder. Dropping this value frees them.
pub struct Share<H: Eq + Hash> {
    shares: Shares<H>,
    holder: H,
    slots: usize,
}

/// Reason why a holder gets no slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoShare {
    /// No slot is free.
    AllTaken,
    /// The holder has this many slots. It gets no more, because no more than that are free.
    HasMany(usize),
}

impl<H> Clone for Shares<H> {
    fn clone(&self) -> Shares<H> {
        Shares(Arc::clone(&self.0))
    }
}

impl<H: Clone + Eq + Hash + Deref<Target = str>> Shares<H> {
    /// Returns `size` free slots for users, of which some are reserved for higher roles.
    pub fn of_users(size: usize, roles: &Roles) -> Shares<H> {
        let roles = roles.clone();
        Shares::with(size, Some(Box::new(move |user: &H| roles.of(user))))
    }
}

impl<H: Clone + Eq + Hash> Shares<H> {
    /// Returns `size` free slots, without a reserve.
    pub fn new(size: usize) -> Shares<H> {
        Shares::with(size, None)
    }

    fn with(size: usize, role_of: Option<RoleOf<H>>) -> Shares<H> {
        Shares(Arc::new(Inner {
            size,
            role_of,
            taken: Mutex::new(Taken {
                all: 0,
                by_holder: HashMap::new(),
            }),
        }))
    }

    /// Takes a slot for `holder`, if it may have another one.
    pub fn take(&self, holder: H) -> Result<Share<H>, NoShare> {
        self.take_of(holder, usize::MAX)
    }

    /// Like [`Shares::take`], but counts at most `free` slots as free, because a related resource
    /// has only that many units left.
    pub fn take_of(&self, holder: H, free: usize) -> Result<Share<H>, NoShare> {
        self.add(&holder, 1, free)?;
        Ok(Share {
            shares: self.clone(),
            holder,
            slots: 1,
        })
    }

    /// Takes `more` slots for `holder`, or none. Takes them only if the holder could also take them
    /// one after the other.
    fn add(&self, holder: &H, more: usize, free: usize) -> Result<(), NoShare> {
        let add = |size| self.add_within(size, holder, more, free);
        let size = self.0.size;
        let Some(role_of) = &self.0.role_of else {
            return add(size);
        };
        // Look up the role only if it makes a difference.
        add(limit_for(Role::User, size)).or_else(|_| add(limit_for(role_of(holder), size)))
    }

    /// Same as [`Shares::add`], as if there were only `size` slots.
    fn add_within(&self, size: usize, holder: &H, more: usize, free: usize) -> Result<(), NoShare> {
        let mut taken = self.0.taken.lock();
        let free = free.min(size.saturating_sub(taken.all));
        let taken = &mut *taken;
        let held = taken.by_holder.get_mut(holder);
        let own = held.as_deref().copied().unwrap_or(0);
        // This is the condition for the last new slot. By then the holder has `own + more - 1`
        // slots, which must be fewer than the `free - more + 1` slots that are still free.
        if own.saturating_add(more.saturating_mul(2)) > free.saturating_add(1) {
            return Err(match own {
                0 => NoShare::AllTaken,
                _ if more > free => NoShare::AllTaken,
                _ => NoShare::HasMany(own),
            });
        }
        taken.all += more;
        match held {
            Some(held) => *held += more,
            None => {
                taken.by_holder.insert(holder.clone(), more);
            }
        }
        Ok(())
    }

    /// Returns the number of slots in use.
    pub fn taken(&self) -> usize {
        self.0.taken.lock().all
    }
}

impl<H: Clone + Eq + Hash> Share<H> {
    /// Returns the holder.
    pub fn holder(&self) -> &H {
        &self.holder
    }

    /// Takes more slots for the same holder until this share has `slots`. Takes all or none of
    /// them.
    pub fn grow_to(&mut self, slots: usize) -> Result<(), NoShare> {
        let more = slots.saturating_sub(self.slots);
        if more == 0 {
            return Ok(());
        }
        self.shares.add(&self.holder, more, usize::MAX)?;
        self.slots += more;
        Ok(())
    }
}

impl<H: Eq + Hash> Share<H> {
    /// Frees slots until this share has at most `slots`.
    pub fn shrink_to(&mut self, slots: usize) {
        let less = self.slots.saturating_sub(slots);
        if less == 0 {
            return;
        }
        self.slots -= less;
        let mut taken = self.shares.0.taken.lock();
        taken.all -= less;
        if let Some(own) = taken.by_holder.get_mut(&self.holder) {
            *own -= less;
            if *own == 0 {
                taken.by_holder.remove(&self.holder);
            }
        }
    }
}

impl<H: Eq + Hash> Drop for Share<H> {
    fn drop(&mut self) {
        self.shrink_to(0);
    }
}

/// Limits how many units of work run at the same time, in total and per holder. Clones are cheap
/// and share the limits.
pub struct Turns<H>(Arc<Queues<H>>);

struct Queues<H> {
    all: Arc<Semaphore>,
    /// Limit per holder.
    each: usize,
    own: Mutex<HashMap<H, Weak<Semaphore>>>,
}

/// Permission to work. Dropping it lets the next one start.
pub struct Turn {
    _common: OwnedSemaphorePermit,
    _own: OwnedSemaphorePermit,
}

const OPEN: &str = "the semaphore is never closed";

impl<H> Clone for Turns<H> {
    fn clone(&self) -> Turns<H> {
        Turns(Arc::clone(&self.0))
    }
}

impl<H: Clone + Eq + Hash> Turns<H> {
    /// Creates limits: at most `all` units of work in total, and at most `each` per holder.
    pub fn new(all: usize, each: usize) -> Turns<H> {
        Turns(Arc::new(Queues {
            all: Arc::new(Semaphore::new(all)),
            each,
            own: Mutex::default(),
        }))
    }

    /// Waits for permission: first within the holder's own limit, then within the common one.
    pub async fn turn(&self, holder: H) -> Turn {
        let own = self.own(holder).acquire_owned().await.expect(OPEN);
        let common = Arc::clone(&self.0.all).acquire_owned().await.expect(OPEN);
        Turn {
            _common: common,
            _own: own,
        }
    }

    fn own(&self, holder: H) -> Arc<Semaphore> {
        let mut own = self.0.own.lock();
        if let Some(queue) = own.get(&holder).and_then(Weak::upgrade) {
            return queue;
        }
        // Remove idle queues only when the map would grow, which keeps the cost per holder low.
        if own.len() == own.capacity() {
            own.retain(|_, queue| queue.strong_count() > 0);
        }
        let queue = Arc::new(Semaphore::new(self.0.each));
        own.insert(holder, Arc::downgrade(&queue));
        queue
    }
}

/// Returns the unit by which addresses are counted: an IPv4 address, or the /64 network of an IPv6
/// address, because providers assign a whole /64 to one customer.
pub fn address(ip: IpAddr) -> IpAddr {
    match ip.to_canonical() {
        IpAddr::V4(ip) => IpAddr::V4(ip),
        IpAddr::V6(ip) => {
            let network = ip.to_bits() & !u128::from(u64::MAX);
            IpAddr::V6(Ipv6Addr::from_bits(network))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes slots for a holder until it gets no more.
    fn take_all(shares: &Shares<&'static str>, holder: &'static str) -> Vec<Share<&'static str>> {
        std::iter::from_fn(|| shares.take(holder).ok()).collect()
    }

    #[test]
    fn a_greedy_holder_leaves_slots_to_others() {
        let shares = Shares::new(12);
        let first = take_all(&shares, "first");
        assert_eq!(first.len(), 6);
        assert_eq!(shares.take("first").err(), Some(NoShare::HasMany(6)));
        let second = take_all(&shares, "second");
        assert_eq!(second.len(), 3);
        assert!(shares.take("third").is_ok());
        drop(first);
        assert_eq!(shares.taken(), 3);
        assert_eq!(take_all(&shares, "second").len(), 3);
        drop(second);
        assert_eq!(shares.taken(), 0);
        assert!(shares.0.taken.lock().by_holder.is_empty());
    }

    #[test]
    fn any_number_of_users_leaves_an_eighth_to_higher_roles() {
        let roles = Roles::new(|name| Role::parse(name).unwrap_or(Role::User));
        let shares = Shares::of_users(256, &roles);
        let take_all = |name: String| {
            std::iter::from_fn(|| shares.take(name.clone()).ok()).collect::<Vec<_>>()
        };
        let users: Vec<_> = (0..300).map(|n| take_all(n.to_string())).collect();
        assert_eq!((users[0].len(), shares.taken()), (112, 224));
        let (worker, root) = (take_all("service".into()), take_all("system".into()));
        assert_eq!((worker.len(), root.len()), (16, 8));
        assert_eq!(shares.take("late".into()).err(), Some(NoShare::AllTaken));
    }

    #[test]
    fn a_share_grows_as_far_as_others_leave_room() {
        let shares = Shares::new(100);
        let mut first = shares.take("first").expect("a free slot");
        assert_eq!(first.grow_to(51), Err(NoShare::HasMany(1)));
        assert_eq!(first.grow_to(50), Ok(()));
        let mut second = shares.take("second").expect("a free slot");
        assert_eq!(second.grow_to(52), Err(NoShare::AllTaken));
        assert_eq!(second.grow_to(25), Ok(()));
        assert_eq!((second.grow_to(10), shares.taken()), (Ok(()), 75));
        second.shrink_to(30);
        assert_eq!(shares.taken(), 75);
        second.shrink_to(5);
        assert_eq!(shares.taken(), 55);
        drop((first, second));
        assert_eq!(shares.taken(), 0);
    }

    #[test]
    fn without_a_free_slot_requests_are_refused() {
        let shares = Shares::new(1);
        let only = shares.take("one");
        assert_eq!(shares.take("other").err(), Some(NoShare::AllTaken));
        drop(only);
        assert!(shares.take("other").is_ok());
    }

    #[tokio::test]
    async fn a_holder_with_many_waiters_does_not_delay_others() {
        let turns = Turns::new(3, 2);
        let mut held = [turns.turn("first").await, turns.turn("first").await].into_iter();
        let mut waits = Box::pin(turns.turn("first"));
        assert!(futures::poll!(&mut waits).is_pending());
        let other = turns.turn("other").await;
        drop(held.next());
        drop(waits.await);
        drop((held, other));
        for holder in ["a", "b", "c", "d", "e", "f", "g", "h", "i"] {
            drop(turns.turn(holder).await);
        }
        assert!(turns.0.own.lock().len() < 9, "idle queues are removed");
    }

    #[test]
    fn an_ipv6_customer_is_one_address() {
        let parse = |text: &str| address(text.parse().expect("an address"));
        assert_eq!(parse("2001:db8:1:2:3::4"), parse("2001:db8:1:2:ffff::1"));
        assert_ne!(parse("2001:db8:1:2::1"), parse("2001:db8:1:3::1"));
        assert_eq!(parse("::ffff:192.0.2.1"), parse("192.0.2.1"));
        assert_ne!(parse("192.0.2.1"), parse("192.0.2.2"));
    }
}
