//! Reads the parameters of a statement from its request, and writes its result as JSON.

pub(super) mod bound;
mod json_arrays;
pub(super) mod params;
pub(super) mod render;
