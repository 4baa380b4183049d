//! Live rows: a subscriber gets the rows of one table at one log index, and then every change in
//! commit order (`docs/adr/0035-live-rows.md`).
//!
//! A [`Subscription`] reads the state of its node when its client asks for more, so it never delays
//! a writer, and any node can continue it. [`subscriber`] checks its rights, [`begin`] decides
//! where it starts, [`read`] returns its next events, and
//! [`logs`] keeps the change logs that it reads. [`several`] opens many with one request.
//! [`sets`] finds changes of membership, after which [`growth`] sends the newly admitted rows.
//! [`watch`] wakes it, with the help of [`fan_out`]. [`together`] wakes it after a commit of
//! another subscription.

mod begin;
mod events;
mod fan_out;
mod gather;
mod growth;
mod logs;
mod position;
mod read;
pub mod relay;
mod service;
mod sets;
mod several;
mod subscriber;
mod subscription;
mod together;
mod watch;

pub use sql::LiveSelect;

pub use self::begin::Start;
pub use self::events::{Column, Event, Events, Row};
pub use self::logs::Follow;
#[cfg(test)]
pub(crate) use self::logs::due_writes;
pub use self::position::{EventId, EventIds};
pub use self::service::LiveService;
pub use self::several::{
    FOLLOW_TABLES, Opening, Openings, TableSubscription, TablesStreamQuery, TablesStreamRequest,
};
pub use self::subscription::{FOLLOW_ROWS, FollowQuery, SubscribeRequest, Subscription};
pub use self::together::Together;
