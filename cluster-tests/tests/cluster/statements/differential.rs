//! Compares Duet's results with PostgreSQL's. `cargo xtask differential` runs longer and with other
//! seeds.

use std::time::Duration;

use cluster_tests::{differential, size};

/// The seed is fixed, so that each test run has the same statements, and a new failure comes from a
/// change of the code.
const SEED: u64 = 1;
/// Number of generated statements, which follow the recorded ones. The gate runs half of them.
const STATEMENTS: u64 = 400;
/// Smallest share of the statements that must have PostgreSQL's result, among those that PostgreSQL
/// accepts. Without this floor, a server that refuses every statement would pass. Half of
/// the statements may have as many refusals as all of them.
const EQUAL_MIN_PERCENT: f64 = 99.3;

#[tokio::test]
async fn results_match_those_of_postgresql() {
    compare(false).await;
}

#[tokio::test]
async fn results_match_those_of_postgresql_with_random_indexes() {
    compare(true).await;
}

async fn compare(has_indexes: bool) {
    let statements = 0..size::by_tier(STATEMENTS / 2, STATEMENTS);
    let report = differential::run(SEED, statements, Duration::MAX, has_indexes).await;
    println!("{report}");
    assert!(
        report.faults.is_empty(),
        "the results differ: see the report above"
    );
    let refused: u64 = report.refused.values().sum();
    let equal_percent = 100.0 * report.equal as f64 / (report.equal + refused) as f64;
    assert!(
        equal_percent >= size::by_tier(2.0 * EQUAL_MIN_PERCENT - 100.0, EQUAL_MIN_PERCENT),
        "only {equal_percent:.2} % have PostgreSQL's result; Duet refused: {:#?}",
        report.refused
    );
}
