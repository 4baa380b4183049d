//! Compares Duet's results with PostgreSQL's. `cargo xtask differential` runs longer and with other
//! seeds.

use std::time::Duration;

use cluster_tests::differential::answer::Outcome;
use cluster_tests::differential::compare::engine_name;
use cluster_tests::differential::duet::Duet;
use cluster_tests::{Cluster, differential, size};

/// The seed is fixed, so that each test run has the same statements, and a new failure comes from a
/// change of the code.
const SEED: u64 = 1;
/// Number of generated statements, which follow the recorded ones. The gate runs a quarter.
const STATEMENTS: u64 = 400;
/// Smallest share of the statements that must have PostgreSQL's result, among those that PostgreSQL
/// accepts. Without this floor, a server that refuses every statement would pass. A quarter of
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
    let statements = 0..size::by_tier(STATEMENTS / 4, STATEMENTS);
    let report = differential::run(SEED, statements, Duration::MAX, has_indexes).await;
    println!("{report}");
    assert!(
        report.faults.is_empty(),
        "the results differ: see the report above"
    );
    let refused: u64 = report.refused.values().sum();
    let equal_percent = 100.0 * report.equal as f64 / (report.equal + refused) as f64;
    assert!(
        equal_percent >= size::by_tier(4.0 * EQUAL_MIN_PERCENT - 300.0, EQUAL_MIN_PERCENT),
        "only {equal_percent:.2} % have PostgreSQL's result; Duet refused: {:#?}",
        report.refused
    );
}

/// Values of many types: the columns of the table below, and literals.
const VALUES: &str = "i n t b z v j y a e NULL 'x' ROW(1,2)";
const OPERATORS: &str = "+ - * / % || & << = ~ LIKE AND @> -> &&";
/// Other expressions with the two values `$1` and `$2`.
const FORMS: [&str; 16] = [
    "$1 BETWEEN $2 AND $2",
    "$1 IN ($2, $2)",
    "$1 IN (SELECT $2 FROM t)",
    "$1 = ANY ($2)",
    "($1)[$2]",
    "(SELECT $1 FROM t UNION SELECT $2 FROM t LIMIT 1)",
    "ARRAY[$1, $2]",
    "CASE WHEN NOT $1 THEN -$2 END",
    "CASE WHEN b THEN $1 ELSE $2 END",
    "array_length($1, $2)",
    "avg($1) FILTER (WHERE $2)",
    "coalesce($1, $2)",
    "generate_subscripts($1, $2)",
    "nth_value($1, $2) OVER ()",
    "substr($1, $2)",
    "to_timestamp($1, $2)",
];

/// Most of these expressions are invalid, and the generator writes only valid ones.
#[tokio::test]
#[ignore = "full tier"]
async fn no_error_for_values_of_wrong_types_is_internal_or_shows_the_engine() {
    let cluster = Cluster::start(1).await;
    let duet = Duet::new(&cluster, "d").await;
    let setup = "CREATE TYPE mood AS ENUM ('a');
        CREATE TABLE t (i INT, n NUMERIC, t TEXT, b BOOL, z TIMESTAMPTZ, v INTERVAL,
          j JSONB, y BYTEA, a INT[], e mood);
        INSERT INTO t VALUES (1, 1.5, 'a', true, now(), '1 day', '{}', 'a', '{1}', 'a')";
    let created = duet.run(setup, 0).await;
    assert!(matches!(created, Outcome::Answer(_)), "{created:?}");
    let operations = OPERATORS.split(' ').map(|op| format!("$1 {op} $2"));
    let mut faults = Vec::new();
    for form in operations.chain(FORMS.map(str::to_owned)) {
        for first in VALUES.split(' ') {
            for second in VALUES.split(' ') {
                let expr = form.replace("$1", first).replace("$2", second);
                let outcome = duet.run(&format!("SELECT {expr} FROM t"), 0).await;
                if let Outcome::Refusal(error) = outcome
                    && (error.is_internal || engine_name(&error.message).is_some())
                {
                    faults.push(format!("{expr}: {}", error.message));
                }
            }
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}
