//! Reads the parameters of a statement from its request, and writes its result as JSON.

pub(super) mod bound;
pub(super) mod params;
pub(crate) mod render;
