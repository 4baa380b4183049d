//! Measures Duet with default settings. Each inserted row creates a message.

use std::path::Path;
use std::slice;

use api::headers::Consistency;
use api::paths;
use api::topics::StartPosition;

use super::results::{
    AT_LEADER, BASELINE, BATCH, CONSUMERS, DUET, LOCAL_READS, MESSAGES, OVER_ALL_NODES, Operation,
    Results,
};
use super::session::{self, Server};
use super::{delivery, handler, hot_row};
use crate::bodies::{self, Bodies};
use crate::cluster::{self, Nodes};
use crate::drain::drain;
use crate::error::BenchError;
use crate::report::Printer;
use crate::requests::Endpoint;
use crate::servers::Servers;
use crate::usage::Process;
use crate::workload::consume_group::{Chained, members};
use crate::workload::insert::insert;
use crate::workload::point_select::{existing_ids, select};
use crate::workload::{Bench, TABLE, address, schema};

/// Number of keys that reads choose from.
const KEYS: u64 = 10_000;
/// Number of rows that one statement inserts before messages are consumed.
const ROWS_PER_STATEMENT: u32 = 5_000;

/// Running nodes with the table and the topic of the workloads.
pub struct Duet {
    pub bench: Bench,
    /// The leader's HTTP address, with the path and headers of the requests.
    pub leader: Endpoint,
    /// The leader's address for PostgreSQL clients, with their user and database.
    pub postgres: Server,
}

/// Starts three nodes.
pub async fn start(
    servers: &mut Servers,
    program: &Path,
    results: &mut Results,
) -> Result<Duet, BenchError> {
    start_as(DUET, cluster::COUNT, servers, program, results).await
}

/// Starts a cluster of one node.
pub async fn start_alone(
    servers: &mut Servers,
    program: &Path,
    results: &mut Results,
) -> Result<Duet, BenchError> {
    start_as(DUET, 1, servers, program, results).await
}

/// Starts three nodes of another build of Duet.
pub async fn start_baseline(
    servers: &mut Servers,
    program: &Path,
    results: &mut Results,
) -> Result<Duet, BenchError> {
    let name = "Baseline: another build of Duet";
    start_as(name, cluster::COUNT, servers, program, results).await
}

/// Starts `count` nodes of a program, which has this name in the results.
async fn start_as(
    name: &'static str,
    count: usize,
    servers: &mut Servers,
    program: &Path,
    results: &mut Results,
) -> Result<Duet, BenchError> {
    let Nodes { target, postgres } = cluster::start_nodes(servers, program, count).await?;
    let user = target.user.clone();
    let password = target.password.clone().unwrap_or_default();
    let processes = [vec![Process::own()], servers.processes()].concat();
    let bench = Bench::log_in(target, processes, Printer { json: false }).await?;
    let version = bench.client.health().await?.body.version;
    results.describe(name, &version, "Default settings.");
    schema::create(&bench).await?;

    let status = bench.client.cluster_status().await?.body;
    let leader = status.leader().map(|leader| address(&leader.http));
    let mut nodes = bench.endpoints(paths::SQL)?.into_iter().zip(postgres);
    let leader = nodes.find(|(node, _)| Some(&node.address) == leader.as_ref());
    let (leader, address) = leader.ok_or_else(|| BenchError::Refused {
        request: paths::CLUSTER,
        code: "the response names no leader".into(),
    })?;
    Ok(Duet {
        bench,
        leader,
        postgres: Server {
            address,
            user,
            password,
            database: "duet",
        },
    })
}

/// Starts three nodes and runs all steps.
pub async fn measure(
    servers: &mut Servers,
    program: &Path,
    results: &mut Results,
) -> Result<(), BenchError> {
    let Duet { bench, leader, .. } = start(servers, program, results).await?;
    let all = bench.endpoints(paths::SQL)?;
    write(&bench, results, &leader, [AT_LEADER, OVER_ALL_NODES]).await?;
    let ids = existing_ids(&bench, KEYS).await?;
    let selects = bodies::point_selects(TABLE, &ids);
    read(&bench, results, &selects, slice::from_ref(&leader), &all).await?;
    handler::measure(servers, &selects, results).await?;
    hot_row::measure(&bench, &leader, results).await?;
    delivery::measure(&bench, &leader, results).await?;
    consume(&bench, results).await
}

/// Starts three nodes of another build of Duet, and measures their writes.
pub async fn measure_baseline(
    servers: &mut Servers,
    program: &Path,
    results: &mut Results,
) -> Result<(), BenchError> {
    let Duet { bench, leader, .. } = start_baseline(servers, program, results).await?;
    write(&bench, results, &leader, BASELINE).await
}

/// Inserts the same rows at the leader over HTTP and over PostgreSQL's protocol.
pub async fn compare_protocols(
    servers: &mut Servers,
    program: &Path,
    results: &mut Results,
) -> Result<(), BenchError> {
    let duet = start(servers, program, results).await?;
    let Duet { bench, leader, .. } = &duet;
    let bodies = bodies::inserts(TABLE);
    let sql = bodies::insert_sql(TABLE);
    for clients in results.steps.clients.clone() {
        let length = results.steps.length();
        let inserted = insert(bench, &bodies, slice::from_ref(leader), clients, length).await?;
        inserted.verified?;
        results.add(Operation::Insert, "Duet, HTTP", clients, &inserted.measured)?;
        let (server, processes) = (&duet.postgres, &bench.processes);
        let measured = session::insert(server, &sql, clients, length, processes).await?;
        let subject = "Duet, PostgreSQL's protocol";
        results.add(Operation::Insert, subject, clients, &measured)?;
    }
    Ok(())
}

/// Inserts rows at the leader and over all nodes. `subjects` are the names of these two results.
async fn write(
    bench: &Bench,
    results: &mut Results,
    leader: &Endpoint,
    subjects: [&'static str; 2],
) -> Result<(), BenchError> {
    let all = bench.endpoints(paths::SQL)?;
    let bodies = bodies::inserts(TABLE);
    for clients in results.steps.clients.clone() {
        for (subject, endpoints) in subjects.into_iter().zip([slice::from_ref(leader), &all]) {
            let length = results.steps.length();
            let inserted = insert(bench, &bodies, endpoints, clients, length).await?;
            inserted.verified?;
            results.add(Operation::Write, subject, clients, &inserted.measured)?;
        }
    }
    Ok(())
}

async fn read(
    bench: &Bench,
    results: &mut Results,
    selects: &Bodies,
    leader: &[Endpoint],
    all: &[Endpoint],
) -> Result<(), BenchError> {
    let processes = &bench.processes;
    for clients in results.steps.clients.clone() {
        for (subject, endpoints, consistency) in [
            (AT_LEADER, leader, Consistency::Linearizable),
            (OVER_ALL_NODES, all, Consistency::Linearizable),
            (LOCAL_READS, all, Consistency::Local),
        ] {
            let length = results.steps.length();
            let measured =
                select(processes, selects, endpoints, consistency, clients, length).await?;
            results.add(Operation::Read, subject, clients, &measured)?;
        }
    }
    Ok(())
}

async fn consume(bench: &Bench, results: &mut Results) -> Result<(), BenchError> {
    let sql = format!(
        "INSERT INTO {TABLE} (author, msg, n) \
         SELECT 'author', repeat('m', 200), n FROM generate_series(1, {ROWS_PER_STATEMENT}) AS s(n)"
    );
    for consumers in CONSUMERS {
        let start = StartPosition::Offset(bench.next_offset().await?);
        for _ in 0..MESSAGES / ROWS_PER_STATEMENT {
            bench.client.sql(sql.clone()).await?;
        }
        let members = members(bench, consumers, BATCH, &start).await?;
        let members = members.into_iter().map(Chained::new).collect();
        let drained = drain(members, u64::from(MESSAGES), &bench.processes).await?;
        results.add(Operation::Consume, DUET, consumers, &drained)?;
    }
    Ok(())
}
