//! Tests of whole clusters in one process, with real disks, sockets and elections.

mod assumptions;
mod harness;
mod membership;
mod monitor;
mod older_peers;
mod reads;
mod recover;
mod refusals;
mod restore;
mod snapshots;
mod versions;
mod writes;
