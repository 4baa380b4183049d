//! The functions and operators of text search; see `docs/adr/0064-text-search.md`.
//!
//! [`tokens`] splits a text, [`markup`] skips its HTML, and [`lexemes`] makes documents and queries
//! from the tokens. [`matching`] and [`rank`] compare them. Only [`calls`] knows DataFusion.

mod calls;
mod lexemes;
mod markup;
mod matching;
mod rank;
mod tokens;

pub use calls::{Arg, Overload, overloads};
pub use lexemes::{Dictionary, Form};
