//! Runs the SQL scripts of `sql/tests` and of the docs. They must have the same results on every
//! node of Duet and on PostgreSQL.

use std::path::Path;
use std::time::Instant;

use cluster_tests::differential::postgres::Postgres;
use cluster_tests::sql_files::{Server, examples, read};
use cluster_tests::{Cluster, size};

/// Runs the scripts on a cluster and on PostgreSQL. The full tier, and the gate if `is_sampled`,
/// also run them on a node without the direct executor.
async fn check(nodes: usize, is_sampled: bool, scripts: Vec<(String, String)>) {
    let cluster = Cluster::start(nodes).await;
    let postgres = Postgres::start().await;
    let planning = match size::by_tier(is_sampled, true) {
        true => Some(Cluster::start(1).await),
        false => None,
    };
    let mut servers = vec![Server::duet(&cluster), Server::postgres(&postgres)];
    servers.extend(planning.as_ref().map(Server::without_direct_executor));
    run(&servers, &scripts).await;
}

async fn run(servers: &[Server], scripts: &[(String, String)]) {
    let mut failures = Vec::new();
    for (name, script) in scripts {
        let started = Instant::now();
        for server in servers {
            failures.extend(server.run(name, script).await);
        }
        println!("{name} took {:?}", started.elapsed());
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

fn repository() -> &'static Path {
    let crate_directory = Path::new(env!("CARGO_MANIFEST_DIR"));
    crate_directory
        .parent()
        .expect("the crate is in a workspace")
}

/// Defines tests that share the files of `sql/tests` among them. One test for all files would take
/// longer than the time after which a test is considered to hang.
macro_rules! parts {
    ($($name:ident),+) => {
        const PARTS: &[&str] = &[$(stringify!($name)),+];
        $(
            #[tokio::test]
            async fn $name() {
                check_part(stringify!($name)).await;
            }
        )+

        mod with_quoted_names {
            $(
                #[tokio::test]
                #[ignore = "runs all files again; the gate has a sample"]
                async fn $name() {
                    super::check_quoted(&super::files_of(stringify!($name))).await;
                }
            )+
        }
    };
}

parts!(part_1, part_2, part_3, part_4, part_5, part_6);

/// Returns the files that belong to one of [`PARTS`].
fn files_of(name: &str) -> Vec<(String, String)> {
    let files = read(&repository().join("sql/tests")).into_iter();
    let dealt = files.zip(PARTS.iter().cycle());
    let own = dealt.filter_map(|(file, part)| (*part == name).then_some(file));
    let scripts: Vec<(String, String)> = own.collect();
    assert!(!scripts.is_empty(), "there are no files");
    scripts
}

async fn check_part(name: &str) {
    // In the gate, one part checks that forwarded statements have the same results.
    let nodes = if name == PARTS[0] { 3 } else { size::nodes() };
    check(nodes, name == PARTS[1], files_of(name)).await;
}

/// Runs scripts with quotes around their built-in names. PostgreSQL shows that these are valid.
async fn check_quoted(scripts: &[(String, String)]) {
    let (cluster, postgres) = tokio::join!(Cluster::start(1), Postgres::start());
    let servers = [Server::duet(&cluster), Server::postgres(&postgres)];
    run(&servers.map(Server::quoting), scripts).await;
}

#[tokio::test]
async fn a_sample_has_the_same_results_with_quoted_names() {
    let mut files = read(&repository().join("sql/tests"));
    files.retain(|(name, _)| name == "vectors.slt");
    assert_eq!(files.len(), 1);
    let cluster = Cluster::start(1).await;
    run(&[Server::duet(&cluster).quoting()], &files).await;
}

/// The pages whose examples run, in this order. `sources.md` uses the tables of `topics.md`.
const PAGES: [&str; 20] = [
    "docs/agents.md",
    "docs/data-model.md",
    "docs/files.md",
    "docs/history.md",
    "docs/permissions.md",
    "docs/policies.md",
    "docs/sql/clients.md",
    "docs/sql/every-user.md",
    "docs/memory-tables.md",
    "docs/sql/queries.md",
    "docs/sql/schema.md",
    "docs/sql/search.md",
    "docs/sql/topic-statements.md",
    "docs/sql/transactions.md",
    "docs/sql/triggers.md",
    "docs/sql/types.md",
    "docs/topics.md",
    "docs/sources.md",
    "docs/live.md",
    "docs/public.md",
];

#[tokio::test]
async fn examples_of_the_sql_reference_have_their_results() {
    let scripts = PAGES.map(|name| {
        let script = examples(&std::fs::read_to_string(repository().join(name)).unwrap());
        assert!(!script.is_empty(), "{name} has no examples");
        // The name becomes that of the script's schema.
        (name.replace('-', "_"), script)
    });
    check(size::nodes(), false, scripts.into()).await;
}
