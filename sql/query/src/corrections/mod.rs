//! Corrects DataFusion where it would refuse valid SQL, or answer differently than PostgreSQL.
//!
//! [`syntax`] rewrites statements before they are planned, and [`rewrite`] rewrites their plans.
//! [`windows`] has the frames that DataFusion lacks. [`failure`] converts its errors.

pub mod engine_names;
pub mod failure;
pub mod grouped_keys;
pub mod incomplete_rows;
pub mod messages;
pub mod pg_typeof;
pub mod relations;
pub mod rewrite;
pub mod syntax;
pub mod windows;
