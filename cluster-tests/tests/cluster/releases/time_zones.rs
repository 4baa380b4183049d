//! In January 2027, Vancouver is 8 hours behind UTC for f516a101, and 7 for this build.
//!
//! The data has an index, a default and a schedule that were computed with the earlier rule.

use std::time::Duration;

use cluster_tests::release::{Form, Release};
use cluster_tests::{sound, wait};
use serde_json::json;

#[tokio::test]
async fn new_time_zones_apply_after_the_upgrade() {
    let release = Release(super::directory().join("f516a101/time-zones"));
    let mut cluster = release.unpack(Form::Stopped).await;
    cluster.restart(&[0]).await;
    let root = cluster.root().await;
    let done = "SELECT 1 FROM system.jobs WHERE status = 'done'";
    let rebuilt = async || root.rows(done).await.pop();
    wait::until("the index is rebuilt", Duration::from_secs(60), rebuilt).await;

    let insert = "INSERT INTO z.d DEFAULT VALUES RETURNING extract(hour FROM at)::int";
    assert_eq!(root.cells(insert).await, json!([[7]]));
    let next = "SELECT extract(hour FROM next_at)::int FROM system.schedules";
    assert_eq!(root.cells(next).await, json!([[9 + 7]]));
    let by_day = "SELECT id FROM z.t
        WHERE (at AT TIME ZONE 'America/Vancouver')::date = '2027-01-10'";
    assert_eq!(root.cells(by_day).await, json!([[1]]));
    sound::assert_sound(&cluster).await;
}
