//! Replicates one log with openraft, and applies it on every node.
//!
//! [`Raft`] is the handle that the rest of the node uses. The modules form layers. Each uses only
//! the layers above it in this list:
//!
//! 1. **Data**: [`type_config`] and [`codec`] for log entries, [`error`], [`clock`], `options`.
//! 2. **Storage**: [`log_store`] holds the log. [`apply`] is the effect of an entry,
//!    [`state_machine`] applies entries to the state, and [`snapshot`] copies the state.
//!    [`archive`] reads entries for an archive, and applies archived entries in a restore.
//!    [`check`] has the rules for the records that this crate keeps in the state.
//! 3. **Network**: [`rpc`] defines the calls between nodes, and [`network`] makes them.
//! 4. **Consensus**: `consensus` is openraft's core with the parts above.
//! 5. **Tasks around the core**: `leadership`, `batcher` (writes), `confirmation` and `read_index`
//!    (reads), `transfer`, `membership`, `compaction`, `backlog`, `reclaim`, `clock_check`, and
//!    `monitor` with the leader's checks.
//! 6. **Replica**: `replica` connects all of these.
//! 7. **Members**: [`join`], `admission`, `add`, `announce` and `removal` let nodes come and go.
//! 8. **Edges**: `handle` serves this node, and `server` serves the other nodes.
//!
//! `OVERVIEW.md` describes each file. This crate is the only one that knows openraft. It knows no
//! SQL.

mod add;
mod admission;
mod announce;
mod applied;
pub mod apply;
pub mod archive;
mod backlog;
mod batcher;
pub mod check;
pub mod clock;
mod clock_check;
pub mod codec;
mod compaction;
mod confirmation;
mod consensus;
mod data_dir;
mod disk;
mod engines;
pub mod error;
mod events;
mod growth;
mod handle;
pub mod join;
pub mod leadership;
pub mod log_store;
mod lowest_version;
mod members;
mod membership;
mod monitor;
pub mod network;
pub mod new_cluster;
mod observe;
mod options;
mod own_status;
#[cfg(feature = "planted")]
mod planted;
mod read_index;
mod reclaim;
pub mod recover;
mod removal;
mod replica;
mod report;
pub mod restore;
pub mod rpc;
mod server;
pub mod snapshot;
pub mod state_machine;
pub mod status;
mod tls;
mod transfer;
pub mod type_config;
mod waiting_claims;

#[cfg(test)]
mod cluster_tests;
pub mod limits;
#[cfg(test)]
mod simulation;

pub use add::AddMember;
pub use announce::Removed;
pub use applied::AppliedState;
pub use batcher::{Proposed, WaitingClaim};
pub use clock::Stamps;
pub use disk::Disk;
pub use engines::{Engines, OpenEngine};
pub use error::{
    Fatal, InitializeError, MembershipError, ProposeError, ReadIndexError, StartError, Stopped,
};
pub use growth::grows;
pub use handle::{Raft, StateView};
pub use leadership::Leadership;
pub use observe::{Observed, StorageObserved};
pub use options::{Options, Retention, Secret, Timing};
pub use report::{ConnectionError, Names, Report, one_line};
pub use server::{Invitation, RpcService};
pub use snapshot::SnapshotProgress;
pub use state_machine::{KeyWatch, RequestId};
pub use status::{LeaderClaim, MemberStatus, Role, Status};
pub use tls::{Certificate, Certificates, SharedTls, Tls};
pub use transfer::{TransferDelay, TransferDelays};
pub use type_config::Member;
