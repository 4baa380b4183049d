//! Limits the number of expressions that are created by repeating parts of a statement. Nested
//! expressions would otherwise double with each level.

use std::convert::Infallible;
use std::fmt::Display;
use std::ops::ControlFlow;

use sql_catalog::work;
use sql_syntax::visitors::{text_length, visit};
use sqlparser::ast::{Expr, Query, Visit, Visitor};
use types::{Error, ErrorCode, Result};

/// Maximum number of expressions that are created by repeating others.
const COPIES_MAX: usize = 1_000_000;
/// Planning a query takes about as long as planning this number of expressions.
const QUERY_PARTS: usize = 100;

/// The number of expressions created so far.
#[derive(Default)]
pub struct Copies(usize);

impl Copies {
    /// Counts expressions that are about to be created.
    ///
    /// # Errors
    /// `SQL_EXECUTION_ERROR` if there are more than [`COPIES_MAX`], or if they exceed the memory of
    /// the statement.
    pub fn add(&mut self, copies: usize) -> Result<()> {
        if copies == 0 {
            return Ok(());
        }
        self.0 = self.0.saturating_add(copies);
        if self.0 > COPIES_MAX {
            let message = format!(
                "the statement would be rewritten with more than {COPIES_MAX} expressions; use \
                 shorter rows and arrays in comparisons, and fewer nested expressions"
            );
            return Err(Error::new(ErrorCode::SqlExecutionError, message));
        }
        // Creating about ten expressions takes as long as one step of work.
        work::step(copies / 10)?;
        work::allocate(copies * size_of::<Expr>())
    }
}

/// Returns the number of expressions in a part of a statement. A query counts as [`QUERY_PARTS`]
/// expressions.
pub fn count_parts(of: &impl Visit) -> usize {
    let mut counter = Counter(0);
    let ControlFlow::Continue(()) = visit(of, &mut counter);
    counter.0
}

/// Returns the number of expressions that need as much memory as a copy of a part of a statement.
pub fn count_copied(part: &(impl Visit + Display)) -> usize {
    count_parts(part) + text_length(part) / size_of::<Expr>()
}

struct Counter(usize);

impl Visitor for Counter {
    type Break = Infallible;

    fn pre_visit_expr(&mut self, _: &Expr) -> ControlFlow<Infallible> {
        self.0 += 1;
        ControlFlow::Continue(())
    }

    fn pre_visit_query(&mut self, _: &Query) -> ControlFlow<Infallible> {
        self.0 += QUERY_PARTS;
        ControlFlow::Continue(())
    }
}

#[cfg(test)]
mod tests {
    use crate::corrections::syntax::idioms;
    use crate::tests::fixture::query;

    #[test]
    fn copies_of_long_texts_are_limited() {
        let elements = vec!["'a'"; 2_000].join(", ");
        for (length, is_allowed) in [(10, true), (1_000_000, false)] {
            let text = "x".repeat(length);
            let mut sql = query(&format!("SELECT '{text}' > ANY (ARRAY[{elements}])"));
            assert_eq!(idioms::translate(&mut sql).is_ok(), is_allowed, "{length}");
        }
    }
}
