//! Functions of texts and bytes.

pub mod bytes;
pub mod encoding;
pub mod hash;
pub mod patterns;
pub mod quoting;
pub mod shown_text;
pub mod text;
