//! Enables the features that dependencies have in a build of the whole workspace.
//!
//! Cargo selects features for the packages that a command names. Without this crate, `cargo build
//! -p node` would select fewer than `cargo xtask test`, and compile DataFusion again. It has no
//! code, and the crates that applications use must not depend on it.
