//! Chooses the workload that the command line names.

use super::{Bench, consume, consume_group, insert, point_select};
use crate::args::Workload;
use crate::error::BenchError;

/// Runs one workload and prints its results.
pub async fn run(bench: &Bench, workload: &Workload) -> Result<(), BenchError> {
    match workload {
        Workload::Insert(args) => insert::run(bench, args).await,
        Workload::PointSelect(args) => point_select::run(bench, args).await,
        Workload::Consume(args) => consume::run(bench, args).await,
        Workload::ConsumeGroup(args) => consume_group::run(bench, args).await,
    }
}
