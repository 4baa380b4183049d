//! Functions of arrays and rows, and functions that return lists.

pub mod array_functions;
mod array_parts;
pub mod arrays;
pub mod dimensions;
pub mod mixed_rows;
pub mod paths;
pub mod records;
pub mod series;
