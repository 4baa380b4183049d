//! The checks find each planted bug, and nothing in the same scenario without it.

use cluster_tests::chaos::planted::CASES;
use cluster_tests::lab;
use tokio::task::LocalSet;

async fn assert_found(test: &str) {
    lab::require();
    let bug = test.replace('_', "-");
    let case = CASES.iter().find(|case| case.bug == bug).unwrap();
    let judged = case.judge(true, |line| println!("{line}"));
    let outcome = LocalSet::new().run_until(judged).await;
    println!("{outcome}");
    assert!(outcome.is_good(), "{outcome}");
}

/// Defines a test for each bug. The length of the array makes the compiler refuse a missing one.
macro_rules! tests {
    ($($bug:ident,)*) => {
        const _: [&str; CASES.len()] = [$(stringify!($bug)),*];
        $(
            #[tokio::test]
            #[ignore = "needs the server with planted bugs"]
            async fn $bug() {
                assert_found(stringify!($bug)).await;
            }
        )*
    };
}

tests! {
    ack_before_sync,
    callback_before_sync,
    messages_apart,
    applied_apart,
    hash_order,
    uncommitted_reads,
    snapshot_without_positions,
    snapshot_without_answers,
    read_without_quorum,
    lost_lease_accepted,
    point_in_time_recovery,
    blind_retry,
    vote_not_synced,
    timeout_is_failure,
    file_not_synced,
    backup_too_new,
    index_without_new_rows,
    orphan_accepted,
}
