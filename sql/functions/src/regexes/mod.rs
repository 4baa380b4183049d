//! Regular expressions, in PostgreSQL's dialect.

pub mod regex;
mod regex_classes;
mod regex_groups;
pub mod regex_lists;
pub mod regex_options;
mod regex_scan;
mod regex_simulation;
mod regex_syntax;
