//! Lets a new node join a cluster with rows and files, and measures how long INSERTs take
//! meanwhile.

use std::path::Path;
use std::time::Instant;

use super::backup::{STEP, fill, latency, measure_inserts};
use super::duet;
use super::results::{JoinTimes, Results};
use crate::cluster;
use crate::error::BenchError;
use crate::recorder::Recorder;
use crate::servers::Servers;

/// Longest time that the node may take for each GiB, in seconds.
const SECONDS_PER_GIB_MAX: u64 = 600;

/// Starts three nodes, fills them, and starts a fourth.
pub async fn measure(
    servers: &mut Servers,
    program: &Path,
    gib: u64,
    results: &mut Results,
) -> Result<(), BenchError> {
    let duet = duet::start(servers, program, results).await?;
    let client = &duet.bench.client;
    let bytes = fill(client, gib << 30).await?;
    let before = measure_inserts(&duet, results.steps.length()).await?;

    let (begin, mut meanwhile) = (Instant::now(), Recorder::default());
    let members = client.cluster_status().await?.body.members;
    let name = cluster::grow(servers, program, &members)?;
    while cluster::voters(&client.cluster_status().await?.body.members) <= members.len() {
        if begin.elapsed().as_secs() > gib * SECONDS_PER_GIB_MAX {
            return Err(BenchError::Server {
                what: "has not become a voter".into(),
                log: servers.log_path(&name).display().to_string(),
                name,
            });
        }
        meanwhile.merge(&measure_inserts(&duet, STEP).await?);
    }
    let times = JoinTimes {
        data_mb: bytes as f64 / 1_000_000.0,
        seconds: begin.elapsed().as_secs_f64(),
        insert_before: latency(&before)?,
        insert_meanwhile: latency(&meanwhile)?,
    };
    println!("{times:.2?}");
    results.join = Some(times);
    Ok(())
}
