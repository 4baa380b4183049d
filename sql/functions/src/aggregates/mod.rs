//! Aggregate functions that are more exact than DataFusion's, or accept more types.

pub mod average;
pub mod collected;
mod exact_variance;
pub mod intervals;
mod moments;
pub mod percentile;
pub mod sum;
pub mod totals;
pub mod variance;
mod vectors;
