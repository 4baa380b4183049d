//! Duet's SDK for Rust. It re-exports the crate [`client`], and knows nothing else.
//!
//! ```no_run
//! use duetdb::{Client, Error};
//!
//! async fn greet() -> Result<(), Error> {
//!     let builder = Client::builder().url("http://127.0.0.1:8080");
//!     let db = builder.credentials("alice", "another secret").build()?;
//!     db.sql("INSERT INTO demo.messages (msg) VALUES ('hi')").await?;
//!     Ok(())
//! }
//! ```

pub use client::*;
