//! `duet cluster status` and `doctor` report what is wrong, also when the cluster is broken.

use std::time::Duration;

use cluster_tests::{Cluster, wait};

const WAIT_MAX: Duration = Duration::from_secs(60);

/// Returns the output of `duet cluster doctor`, if it has found problems.
async fn problems(cluster: &Cluster) -> Option<String> {
    let output = cluster.duet(&["cluster", "doctor"]).await;
    (output.status.code() == Some(1)).then(|| String::from_utf8(output.stdout).unwrap())
}

#[tokio::test]
async fn the_status_needs_no_quorum() {
    const NO_QUORUM: &str = "only 1 of 3 voters respond";
    let mut cluster = Cluster::start(3).await;
    for node in [1, 2] {
        cluster.nodes_mut()[node].kill9();
    }
    for is_restarted in [false, true] {
        if is_restarted {
            cluster.nodes_mut()[0].terminate().await;
            cluster.nodes_mut()[0].spawn(&[]);
            let (api, url) = (cluster.api(), cluster.nodes()[0].url());
            wait::until("the node listens", WAIT_MAX, async || {
                api.try_text_from(&url, "/health").await
            })
            .await;
        }
        let status = cluster.duet_ok(&["cluster", "status"]).await;
        assert!(status.contains(NO_QUORUM), "{status}");
        let found = problems(&cluster).await.unwrap();
        assert!(found.contains(NO_QUORUM), "{found}");
    }
    let wrong = ["cluster", "status", "--password", "not the password"];
    let refused = cluster.duet(&wrong).await;
    assert!(
        !refused.status.success() && refused.stdout.is_empty(),
        "{refused:?}"
    );
}
