//! Functions and operators of integers, floats, DECIMAL and NUMERIC.

pub mod arithmetic;
pub mod decimal_math;
pub mod degrees;
pub mod exact;
pub mod floats;
pub mod int_series;
pub mod math;
pub mod number_format;
mod number_forms;
pub mod numeric;
pub mod numeric_series;
pub mod powers;
