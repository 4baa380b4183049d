//! Shares the slots and the memory of a node among its clients.

pub mod memory;
pub mod reserve;
pub mod share;
pub mod slots;
