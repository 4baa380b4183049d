//! Sums, averages and variances of DOUBLEs, also for the frames of window functions.
//!
//! The sum of a frame must not be updated by subtracting the values that leave it, because the
//! rounding errors of large values would remain. [`Frame`] therefore keeps the values and adds up
//! those that remain, in constant time per value.

use datafusion::arrow::array::{ArrayRef, Float64Array};
use datafusion::common::cast::as_float64_array;
use datafusion::common::{DataFusionError, Result, ScalarValue, internal_err};
use datafusion::logical_expr::Accumulator;

use crate::numbers::arithmetic::out_of_range;

/// A result that is calculated from the [`Moments`] of some values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Statistic {
    Sum,
    Average,
    /// The variance of a sample or of a whole population, or its square root.
    Variance {
        is_sample: bool,
        is_root: bool,
    },
}

impl Statistic {
    /// Returns the result, or NULL for too few values.
    ///
    /// # Errors
    /// If a variance is out of range.
    pub fn of(self, moments: Moments) -> Result<ScalarValue> {
        let Moments {
            count,
            sum,
            squares,
        } = moments;
        let result = match self {
            Statistic::Sum => (count > 0.0).then_some(sum),
            Statistic::Average => (count > 0.0).then_some(sum / count),
            Statistic::Variance { is_sample, is_root } => {
                let divisor = if is_sample { count - 1.0 } else { count };
                if divisor > 0.0 && squares.is_infinite() {
                    let error = out_of_range("double precision");
                    return Err(DataFusionError::External(Box::new(error)));
                }
                let variance = (divisor > 0.0).then_some(squares / divisor);
                if is_root {
                    variance.map(f64::sqrt)
                } else {
                    variance
                }
            }
        };
        Ok(ScalarValue::Float64(result))
    }
}

/// The number of some values, their sum, and the sum of their squared differences from the mean.
/// The field `squares` is NaN if a value is infinite or NaN, and infinite if the result is out of
/// range.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Moments {
    /// Number of values, always a whole number.
    pub count: f64,
    pub sum: f64,
    pub squares: f64,
}

impl Moments {
    fn one(value: f64) -> Moments {
        Moments {
            count: 1.0,
            sum: value,
            squares: if value.is_finite() { 0.0 } else { f64::NAN },
        }
    }

    /// Adds a value, with the method of Youngs and Cramer that PostgreSQL uses.
    pub fn with(self, value: f64) -> Moments {
        if self.count == 0.0 {
            return Moments::one(value);
        }
        let (count, sum) = (self.count + 1.0, self.sum + value);
        let difference = value * count - sum;
        let added = difference * difference / (count * self.count);
        let is_special = self.squares.is_nan() || !value.is_finite();
        Moments::checked(count, sum, self.squares + added, is_special)
    }

    /// Combines the moments of two groups of values.
    pub fn and(self, other: Moments) -> Moments {
        if self.count == 0.0 {
            return other;
        }
        if other.count == 0.0 {
            return self;
        }
        let (count, sum) = (self.count + other.count, self.sum + other.sum);
        let difference = self.sum / self.count - other.sum / other.count;
        let added = self.count * other.count * difference * difference / count;
        let is_special = self.squares.is_nan() || other.squares.is_nan();
        Moments::checked(count, sum, self.squares + other.squares + added, is_special)
    }

    fn checked(count: f64, sum: f64, squares: f64, is_special: bool) -> Moments {
        let squares = match is_special {
            true => f64::NAN,
            false if sum.is_finite() && squares.is_finite() => squares,
            false => f64::INFINITY,
        };
        Moments {
            count,
            sum,
            squares,
        }
    }
}

/// Returns the first argument of an aggregate function, which must be a DOUBLE.
///
/// # Errors
/// Returns an internal error for other arguments.
pub fn doubles(args: &[ArrayRef]) -> Result<&Float64Array> {
    match args.first() {
        Some(first) => as_float64_array(first),
        None => internal_err!("the function has no argument"),
    }
}

/// The values in a window frame, as a queue of two stacks: values enter `newer` and leave `older`.
/// If `older` is empty when a value leaves, all values of `newer` move to `older`.
#[derive(Debug, Default)]
struct Frame {
    /// The older values, newest first. Each element has the moments of its own value and of all
    /// newer ones in this list, so the last element has those of the whole list.
    older: Vec<Moments>,
    /// The newer values, oldest first.
    newer: Vec<f64>,
    /// The moments of `newer`.
    total: Moments,
}

impl Frame {
    fn push(&mut self, value: f64) {
        self.newer.push(value);
        self.total = self.total.with(value);
    }

    /// Removes the oldest value.
    fn pop(&mut self) {
        if self.older.is_empty() {
            let mut total = Moments::default();
            for value in self.newer.drain(..).rev() {
                total = Moments::one(value).and(total);
                self.older.push(total);
            }
            self.total = Moments::default();
        }
        self.older.pop();
    }

    fn moments(&self) -> Moments {
        let older = self.older.last().copied().unwrap_or_default();
        older.and(self.total)
    }
}

/// Calculates a statistic for each frame of a window.
#[derive(Debug)]
pub struct Moving {
    statistic: Statistic,
    frame: Frame,
}

impl Moving {
    /// Creates the accumulator of a window function. Its argument must be a DOUBLE.
    pub fn accumulator(statistic: Statistic) -> Box<dyn Accumulator> {
        let frame = Frame::default();
        Box::new(Moving { statistic, frame })
    }
}

impl Accumulator for Moving {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        for value in doubles(values)?.iter().flatten() {
            self.frame.push(value);
        }
        Ok(())
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        self.statistic.of(self.frame.moments())
    }

    fn size(&self) -> usize {
        size_of_val(self)
            + self.frame.older.capacity() * size_of::<Moments>()
            + self.frame.newer.capacity() * size_of::<f64>()
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        internal_err!("a window function cannot return intermediate results")
    }

    fn merge_batch(&mut self, _states: &[ArrayRef]) -> Result<()> {
        internal_err!("a window function cannot merge intermediate results")
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        // Values leave the frame in the order in which they entered it.
        for _ in doubles(values)?.iter().flatten() {
            self.frame.pop();
        }
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_forgets_values_that_left_it() {
        let values = [1e20, 1.0, f64::INFINITY, 2.0, 4.0, 5.0];
        let mut frame = Frame::default();
        let mut sums = Vec::new();
        for (at, value) in values.into_iter().enumerate() {
            frame.push(value);
            if at >= 2 {
                frame.pop();
            }
            sums.push(frame.moments().sum);
        }
        assert_eq!(sums, [1e20, 1e20, f64::INFINITY, f64::INFINITY, 6.0, 9.0]);
        assert_eq!(frame.moments().squares, 0.5);
        frame.pop();
        frame.pop();
        assert_eq!(frame.moments().count, 0.0);
    }
}
