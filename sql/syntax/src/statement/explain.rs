//! EXPLAIN.

/// The options of EXPLAIN.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ExplainOptions {
    /// True for ANALYZE: the query runs, and its operators count their rows.
    pub runs: bool,
    /// True for FORMAT JSON.
    pub as_json: bool,
}
