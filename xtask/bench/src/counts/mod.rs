//! Counts the instructions and allocations of whole requests, and compares them with their budgets.
//! Unlike times, these counts hardly depend on the machine's load, so they show a change of 1 %.

mod budgets;
mod callgrind;
mod requests;

use std::fs;
use std::ops::Range;

use api::paths;
use serde_json::Value;

use self::budgets::Budget;
use self::callgrind::Counters;
use self::requests::{Request, Sessions, acknowledge, answer, consume, insert, select, send, step};
use crate::args::{CountsArgs, Target};
use crate::cluster::{self, Nodes};
use crate::compare::session::Server;
use crate::error::BenchError;
use crate::report::Printer;
use crate::requests::Endpoint;
use crate::servers::{Servers, until_interrupted};
use crate::workload::Bench;

/// Number of concurrent clients.
const CLIENTS: usize = 32;
/// Number of requests for one count.
const REQUESTS: usize = 20 * CLIENTS;
/// Number of rows that are inserted before the first count, to fill the caches.
const WARM_UP: usize = 4 * CLIENTS;

/// Prints all counts. Returns an error if one is outside of its budget.
pub async fn run(args: &CountsArgs) -> Result<(), BenchError> {
    println!(
        "{:<36}{:>21}{:>17}{:>14}",
        "for each", "instructions (budget)", "allocations", "system calls"
    );
    let mut misses = Vec::new();
    for nodes in &args.nodes {
        let mut servers = Servers::prepare(&std::env::temp_dir())?;
        let result = until_interrupted(async {
            let is_alone = nodes == "1";
            let mut run = Run::start(
                &mut servers,
                args,
                if is_alone { 1 } else { cluster::COUNT },
            )
            .await?;
            match is_alone {
                true => run.one_node().await?,
                false => run.three_nodes().await?,
            }
            misses.append(&mut run.misses);
            Ok(())
        });
        let result = result.await;
        servers.finish(result).await?;
    }
    match misses.is_empty() {
        true => Ok(()),
        false => Err(BenchError::Budgets(misses.join("; "))),
    }
}

/// The counts on one cluster.
struct Run<'a> {
    args: &'a CountsArgs,
    nodes: Nodes,
    counters: Counters,
    /// The nodes, with the token of root. The leader is the first one.
    root: Vec<Endpoint>,
    /// Number of rows so far.
    rows: usize,
    misses: Vec<&'static str>,
}

async fn log_in(target: Target) -> Result<Bench, BenchError> {
    Bench::log_in(target, Vec::new(), Printer { json: false }).await
}

impl<'a> Run<'a> {
    async fn start(
        servers: &mut Servers,
        args: &'a CountsArgs,
        count: usize,
    ) -> Result<Run<'a>, BenchError> {
        let server = fs::canonicalize(&args.duet).map_err(BenchError::at(&args.duet))?;
        let directory = servers.directory().to_owned();
        let nodes =
            cluster::start_with(servers, || callgrind::launch(&server, &directory), count).await?;
        let bench = log_in(nodes.target.clone()).await?;
        bench.client.sql(requests::SETUP).await?;
        let status = bench.client.cluster_status().await?.body;
        let leader = status.leader().map_or("", |leader| &leader.http);
        let mut root = bench.endpoints(paths::SQL)?;
        root.sort_by_key(|node| !leader.ends_with(&node.address));
        let counters = Counters::begin(servers.processes(), &directory).await?;
        let mut run = Run {
            args,
            nodes,
            counters,
            root,
            rows: 0,
            misses: Vec::new(),
        };
        let first = run
            .new_rows(WARM_UP)
            .map(insert)
            .chain((0..WARM_UP).map(select));
        send(&run.root[0], &Vec::from_iter(first), CLIENTS).await?;
        Ok(run)
    }

    async fn one_node(&mut self) -> Result<(), BenchError> {
        let node = self.root[0].clone();
        let inserts = self.new_rows(3 * REQUESTS).map(insert);
        self.count(&budgets::INSERT, &node, inserts, CLIENTS)
            .await?;
        self.count(
            &budgets::READ,
            &node,
            (0..2 * REQUESTS).map(select),
            CLIENTS,
        )
        .await?;
        for (budget, group, limit) in [
            (&budgets::MESSAGE, None, 1_000),
            (&budgets::LEASED, Some("batches"), 100),
        ] {
            let requests = Vec::from_iter((0..20).map(|_| consume(group, limit)));
            self.counters.reset().await?;
            let responses = send(&node, &requests, 1).await?;
            let lists = responses
                .iter()
                .filter_map(|response| response["messages"].as_array());
            self.judge(budget, lists.map(Vec::len).sum()).await?;
        }
        let keyed = self
            .new_rows(REQUESTS)
            .map(|row| insert(row).with_key(format!("{row:026}")));
        self.count(&budgets::KEYED_INSERT, &node, keyed, CLIENTS)
            .await?;
        self.of_user().await?;
        self.of_jobs(&node).await?;
        self.of_sessions().await
    }

    async fn of_user(&mut self) -> Result<(), BenchError> {
        let (user, password) = (requests::USER.0.into(), Some(requests::USER.1.into()));
        let bench = log_in(Target {
            user,
            password,
            ..self.nodes.target.clone()
        })
        .await?;
        let (node, rows) = (&bench.endpoints(paths::SQL)?[0], self.new_rows(REQUESTS));
        self.count(
            &budgets::USER_INSERT,
            node,
            rows.clone().map(insert),
            CLIENTS,
        )
        .await?;
        self.count(&budgets::USER_READ, node, rows.map(select), CLIENTS)
            .await
    }

    async fn of_jobs(&mut self, node: &Endpoint) -> Result<(), BenchError> {
        let leases = async |group| -> Result<Vec<Value>, BenchError> {
            let requests = Vec::from_iter((0..REQUESTS / 2).map(|_| consume(Some(group), 1)));
            send(node, &requests, CLIENTS).await
        };
        let acks = leases("acks")
            .await?
            .into_iter()
            .map(|leased| acknowledge("acks", &leased));
        self.count(&budgets::ACK, node, acks, CLIENTS).await?;
        let jobs = leases("jobs").await?;
        let steps = jobs.iter().map(|leased| step("jobs", leased));
        self.count(&budgets::STEP, node, steps, CLIENTS).await?;
        let answers = jobs.iter().map(|leased| answer("jobs", leased));
        self.count(&budgets::JOB, node, answers, CLIENTS).await
    }

    async fn of_sessions(&mut self) -> Result<(), BenchError> {
        let Nodes { target, postgres } = &self.nodes;
        let server = Server {
            address: postgres[0],
            user: target.user.clone(),
            password: target.password.clone().unwrap_or_default(),
            database: "duet",
        };
        let (sessions, rows) = (
            Sessions::open(&server, CLIENTS).await?,
            self.new_rows(REQUESTS),
        );
        for (budget, reads) in [(&budgets::PG_INSERT, false), (&budgets::PG_READ, true)] {
            self.counters.reset().await?;
            sessions.run(rows.clone(), reads).await?;
            self.judge(budget, rows.len()).await?;
        }
        Ok(())
    }

    async fn three_nodes(&mut self) -> Result<(), BenchError> {
        let (leader, follower) = (self.root[0].clone(), self.root[1].clone());
        let inserts = self.new_rows(2 * REQUESTS).map(insert);
        self.count(&budgets::REPLICATED_INSERT, &leader, inserts, CLIENTS)
            .await?;
        let inserts = self.new_rows(REQUESTS / 2).map(insert);
        self.count(&budgets::LONE_INSERT, &leader, inserts, 1)
            .await?;
        self.count(
            &budgets::FOLLOWER_READ,
            &follower,
            (0..2 * REQUESTS).map(select),
            CLIENTS,
        )
        .await
    }

    /// Returns the numbers of further rows.
    fn new_rows(&mut self, count: usize) -> Range<usize> {
        self.rows += count;
        self.rows - count..self.rows
    }

    async fn count(
        &mut self,
        budget: &Budget,
        node: &Endpoint,
        requests: impl Iterator<Item = Request>,
        clients: usize,
    ) -> Result<(), BenchError> {
        let requests = Vec::from_iter(requests);
        self.counters.reset().await?;
        send(node, &requests, clients).await?;
        self.judge(budget, requests.len()).await
    }

    /// Prints the work since the last reset, which was for this number of requests or messages.
    async fn judge(&mut self, budget: &Budget, count: usize) -> Result<(), BenchError> {
        let (work, files) = self.counters.read().await?;
        let each = |total: u64| total as f64 / count as f64;
        let (instructions, allocations) = (each(work.instructions), each(work.allocations));
        println!(
            "{:<36}{:>21}{:>17}{:>14.1}",
            budget.name,
            format!("{instructions:.0} ({})", budget.instructions),
            format!("{allocations:.1} ({})", budget.allocations),
            each(work.system_calls),
        );
        if !budget.fits(instructions, allocations) {
            self.misses.push(budget.name);
        }
        let Some(out) = &self.args.out else {
            return Ok(());
        };
        fs::create_dir_all(out).map_err(BenchError::at(out))?;
        let name = budget.name.replace(|c: char| !c.is_alphanumeric(), "-");
        for (node, file) in (1..).zip(files) {
            let copy = out.join(format!("{name}.{count}-times.node-{node}"));
            fs::copy(file, &copy).map_err(BenchError::at(&copy))?;
        }
        Ok(())
    }
}
