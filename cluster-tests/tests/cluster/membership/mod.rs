//! Nodes join, leave, move, catch up and are upgraded.

mod addresses;
mod catch_up;
mod members;
mod planned;
mod poison;
mod recover;
mod snapshots;
mod transfers;
mod upgrade;
