//! Nodes, disks, clocks and networks fail.

mod chaos;
pub mod clocks;
mod controls;
mod crash;
mod damaged_files;
mod digests;
pub mod disk;
mod disk_failures;
mod failover;
mod partitions;
mod planted;
mod power;
