//! F21: the bucket of the files fails, or the files leave it and return.

use std::time::Duration;

use super::{Kind, Seen, hold};
use crate::bucket::{Operation, Outage, set_files_to};
use crate::chaos::Step;
use crate::{Cluster, wait};

const REPAIR_TIME: Duration = Duration::from_secs(1);
/// Longest time until a node uses the bucket, or the cluster accepts a setting.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// The faults in this file.
pub(super) const KINDS: &[Kind] = &[
    Kind {
        name: "F21-bucket-refuses",
        changes_leader: false,
        repair_time: REPAIR_TIME,
        play: |cluster, step| Box::pin(fail(cluster, step, Outage::Refuses)),
    },
    Kind {
        name: "F21-bucket-hangs",
        changes_leader: false,
        repair_time: REPAIR_TIME,
        play: |cluster, step| Box::pin(fail(cluster, step, Outage::Hangs)),
    },
    Kind {
        name: "F21-bucket-loses-responses",
        changes_leader: false,
        repair_time: REPAIR_TIME,
        play: |cluster, step| Box::pin(fail(cluster, step, Outage::LosesResponses)),
    },
    Kind {
        name: "F21-bucket-corrupts",
        changes_leader: false,
        repair_time: REPAIR_TIME,
        play: |cluster, step| Box::pin(fail(cluster, step, Outage::Corrupts)),
    },
    Kind {
        name: "F21-late-writes",
        changes_leader: true,
        repair_time: REPAIR_TIME,
        play: |cluster, step| Box::pin(late_writes(cluster, step)),
    },
    Kind {
        name: "F21-move-files",
        changes_leader: false,
        repair_time: REPAIR_TIME,
        play: |cluster, step| Box::pin(move_files(cluster, step)),
    },
];

async fn fail(cluster: &Cluster, step: &Step, outage: Outage) -> Seen {
    let endpoint = &cluster.bucket().expect("the run has a bucket").endpoint;
    endpoint.fail(outage);
    endpoint.take_requests();
    hold(step).await;
    let used = async || Some(endpoint.take_requests().len()).filter(|count| *count > 0);
    let count = wait::until("a node uses the bucket", WAIT_MAX, used).await;
    endpoint.repair().await;
    Seen {
        counted: vec![("requests to a failed bucket", count as u64)],
        ..Seen::default()
    }
}

/// The writes of a killed leader reach the bucket after those of its successor.
async fn late_writes(cluster: &mut Cluster, step: &Step) -> Seen {
    let bucket = cluster.bucket().expect("the run has a bucket");
    let endpoint = &bucket.endpoint;
    endpoint.fail(Outage::Delays(&[Operation::Put, Operation::Delete]));
    let written = async || endpoint.delayed().pop();
    wait::until("a node writes to the bucket", WAIT_MAX, written).await;
    let leader = cluster.leader().await;
    cluster.nodes_mut()[leader].kill9();
    endpoint.reopen();
    hold(step).await;
    cluster.restart(&[leader]).await;
    let count = endpoint.delayed().len();
    endpoint.repair().await;
    Seen {
        counted: vec![("late writes to the bucket", count as u64)],
        ..Seen::default()
    }
}

/// Takes the setting back, and then sets one of two locations, whether or not all files are home.
async fn move_files(cluster: &Cluster, step: &Step) -> Seen {
    let root = cluster.root().await;
    let run = async |sql: &str| {
        let succeeds = async || (root.sql(sql).await.status == 200).then_some(());
        wait::until(sql, WAIT_MAX, succeeds).await;
    };
    run("ALTER SYSTEM RESET files_to").await;
    hold(step).await;
    run(&set_files_to(&format!("files/{}", step.pick(2)))).await;
    Seen::default()
}
