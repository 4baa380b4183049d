//! Tests of the query engine over the in-memory storage engine.

mod answers;
mod cancelling;
mod casts;
mod disk;
mod expressions;
pub mod fixture;
mod functions;
mod json;
mod lookups;
mod memory;
mod pg_catalog;
mod postgres;
mod pushdown;
mod results;
mod selects;
mod semantics;
mod system;
mod vanishing_rows;
