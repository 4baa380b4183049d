//! Reads the keys on a span in parts.

use std::ops::ControlFlow;

use sql_catalog::failure::Result;
use sql_catalog::work;
use storage::{Direction, KeyRange, Read};

use super::reader::Span;

/// Receives a key and its stored value.
type Each<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> Result<()>;

/// A span that is read in parts.
pub struct Walk {
    /// The remaining ranges. The next one is last.
    ranges: Vec<KeyRange>,
    direction: Direction,
}

impl Walk {
    pub fn new(mut span: Span) -> Walk {
        span.ranges.reverse();
        Walk {
            ranges: span.ranges,
            direction: span.direction,
        }
    }

    /// Returns true if all pairs have been read.
    pub fn has_ended(&self) -> bool {
        self.ranges.is_empty()
    }

    /// Calls `each` with up to `count` further pairs. A range without pairs counts as one.
    pub fn visit(&mut self, read: &dyn Read, mut count: usize, each: Each<'_>) -> Result<()> {
        while count > 0
            && let Some(mut range) = self.ranges.pop()
        {
            let (mut taken, mut last, mut outcome) = (0_usize, None, Ok(()));
            read.visit(&range, self.direction, &mut |key, stored| {
                outcome = each(key, stored).and_then(|()| Ok(work::step(1)?));
                taken += 1;
                if taken < count && outcome.is_ok() {
                    return ControlFlow::Continue(());
                }
                last = Some(key.to_vec());
                ControlFlow::Break(())
            })?;
            outcome?;
            work::step(1)?;
            count -= taken.max(1);
            let Some(mut last) = last else { continue };
            match self.direction {
                Direction::Forward => {
                    last.push(0);
                    range.start = last.into();
                }
                Direction::Reverse => range.end = Some(last.into()),
            }
            if !range.is_empty() {
                self.ranges.push(range);
            }
        }
        Ok(())
    }
}
