//! PostgreSQL's drivers and tools work with a cluster, even if the node that they use is killed.
//!
//! `cluster-tests/drivers` has a program for each tool, written as its users would. The programs
//! read the addresses of the nodes and the password from PostgreSQL's environment variables. If a
//! program needs a node to be killed, it prints `kill HOST:PORT` and waits for the line `killed`.
//! `start HOST:PORT` starts that node again.

mod rust;

use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use cluster_tests::differential::postgres::Postgres;
use cluster_tests::{Cluster, ROOT_PASSWORD};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::Command;

/// The driver for Java, as Debian's package libpostgresql-jdbc-java and Fedora's postgresql-jdbc
/// install it.
const JDBC: &str = "/usr/share/java/postgresql.jar";
/// Longest time that a program may take.
const PROGRAM_MAX: Duration = Duration::from_secs(540);

/// Returns the directory with the programs.
fn programs() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("drivers")
}

/// Runs a command that must succeed before a test, such as the installation of packages.
async fn prepare(command: &mut Command) {
    let output = command.stdin(Stdio::null()).output().await;
    let succeeded = output.as_ref().is_ok_and(|output| output.status.success());
    assert!(succeeded, "{command:?}: {output:?}");
}

/// Returns the directory with the packages of a tool. If no earlier run has installed them, runs
/// the command that `install` returns. `list` is the file that names the versions.
async fn packages(list: &str, install: impl FnOnce(&Path) -> Command) -> PathBuf {
    let mut hasher = DefaultHasher::new();
    std::fs::read(programs().join(list))
        .unwrap()
        .hash(&mut hasher);
    let cache = match std::env::var_os("DUET_BUILD_CACHE") {
        Some(cache) => PathBuf::from(cache),
        None => PathBuf::from(std::env::var_os("HOME").unwrap()).join(".cache/duet"),
    };
    let cache = cache.join("drivers");
    let installed = cache.join(format!("{:016x}", hasher.finish()));
    if installed.exists() {
        return installed;
    }
    std::fs::create_dir_all(&cache).unwrap();
    let new = tempfile::tempdir_in(&cache).unwrap();
    prepare(&mut install(new.path())).await;
    // Another test run may have installed the same packages meanwhile.
    if let Err(error) = std::fs::rename(new.path(), &installed) {
        assert!(installed.exists(), "{error}");
    }
    installed
}

/// Runs a program with three nodes. It must succeed.
async fn run(command: &mut Command) {
    let mut cluster = Cluster::start(3).await;
    let nodes: Vec<SocketAddr> = cluster.nodes().iter().map(|node| node.pg).collect();
    let list = |of: fn(&SocketAddr) -> String| nodes.iter().map(of).collect::<Vec<_>>().join(",");
    let mut program = command
        .env("PGHOST", list(|node| node.ip().to_string()))
        .env("PGPORT", list(|node| node.port().to_string()))
        .env("DUET_URL", cluster.urls().join(","))
        .env("PGUSER", "root")
        .env("PGPASSWORD", ROOT_PASSWORD)
        .env("PGDATABASE", "duet")
        // Use another time zone than UTC. Otherwise a driver that reads times in the wrong zone
        // would not be noticed.
        .env("TZ", "America/New_York")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let mut answers = program.stdin.take().unwrap();
    let mut lines = BufReader::new(program.stdout.take().unwrap()).lines();
    let status = tokio::time::timeout(PROGRAM_MAX, async {
        while let Some(line) = lines.next_line().await.unwrap() {
            println!("{line}");
            if let Some(address) = line.strip_prefix("kill ") {
                let mut nodes = cluster.nodes_mut().iter_mut();
                let node = nodes.find(|node| node.pg.to_string() == address);
                node.unwrap_or_else(|| panic!("no node {address}")).kill9();
                answers.write_all(b"killed\n").await.unwrap();
            } else if let Some(address) = line.strip_prefix("start ") {
                let at = nodes.iter().position(|node| node.to_string() == address);
                cluster.restart(&[at.unwrap()]).await;
                answers.write_all(b"started\n").await.unwrap();
            }
        }
        program.wait().await.unwrap()
    });
    let status = status.await.expect("the program ends in time");
    assert!(status.success(), "{status}");
}

/// Runs the Python programs of a tool, each with its own cluster.
async fn run_python(tool: &str, programs_of_tool: &[&str]) {
    let list = format!("{tool}/requirements.txt");
    let install = |to: &Path| {
        let mut pip = Command::new("python3");
        pip.args(["-m", "pip", "install", "--quiet", "--target"])
            .arg(to);
        pip.arg("--requirement").arg(programs().join(&list));
        pip
    };
    let packages = packages(&list, install).await;
    for program in programs_of_tool {
        let mut python = Command::new("python3");
        python.arg(programs().join(tool).join(program));
        // Do not write compiled modules beside the programs.
        python
            .env("PYTHONPATH", &packages)
            .env("PYTHONDONTWRITEBYTECODE", "1");
        run(&mut python).await;
    }
}

/// Runs a JavaScript program of a tool.
async fn run_node(tool: &str, program: &str) {
    let from = programs().join(tool);
    let install = |to: &Path| {
        for file in ["package.json", "package-lock.json"] {
            std::fs::copy(from.join(file), to.join(file)).unwrap();
        }
        let mut npm = Command::new("npm");
        npm.args(["ci", "--ignore-scripts", "--no-audit", "--no-fund"])
            .current_dir(to);
        npm
    };
    let packages = packages(&format!("{tool}/package-lock.json"), install).await;
    // Node.js looks for packages beside the program, so run a copy of the program there.
    let copy = tempfile::tempdir().unwrap();
    let mut cp = Command::new("cp");
    prepare(cp.arg("-R").arg(programs()).arg(copy.path())).await;
    let copied = copy.path().join("drivers").join(tool);
    std::os::unix::fs::symlink(packages.join("node_modules"), copied.join("node_modules")).unwrap();
    run(Command::new("node").arg(copied.join(program))).await;
}

#[tokio::test]
async fn kalam_client() {
    let manifest = programs().join("kalam-client/Cargo.toml");
    let build = |target: &Path| {
        let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
        cargo
            .args(["build", "--locked", "--manifest-path"])
            .arg(&manifest);
        // Outside of the workspace, its settings do not apply, which would optimise the client.
        cargo.arg("--target-dir").arg(target).current_dir(target);
        cargo
    };
    let target = packages("kalam-client/Cargo.lock", build).await;
    // The program may have changed since its dependencies were built.
    prepare(&mut build(&target)).await;
    run(&mut Command::new(target.join("debug/kalam-chat"))).await;
}

#[tokio::test]
async fn psycopg() {
    run_python("psycopg", &["shop.py", "chat.py", "worker.py", "steps.py"]).await;
}

#[tokio::test]
async fn asyncpg() {
    run_python("asyncpg", &["library.py", "json_values.py"]).await;
}

#[tokio::test]
async fn asyncpg_passes_its_own_tests() {
    run_python("asyncpg", &["suite.py"]).await;
}

#[tokio::test]
async fn sqlalchemy_with_alembic() {
    run_python("sqlalchemy", &["library.py"]).await;
}

#[tokio::test]
async fn django() {
    run_python("django", &["run.py"]).await;
}

#[tokio::test]
async fn node_postgres() {
    run_node("node-postgres", "chat.js").await;
}

#[tokio::test]
async fn drizzle() {
    run_node("drizzle", "tasks.js").await;
}

#[tokio::test]
async fn jdbc() {
    assert!(
        Path::new(JDBC).exists(),
        "{JDBC} is missing: run `cargo xtask setup`"
    );
    let program = programs().join("pgjdbc/Parcels.java");
    run(Command::new("java").args(["-cp", JDBC]).arg(program)).await;
}

#[tokio::test]
async fn pgbench() {
    run(Command::new("sh").arg(programs().join("pgbench/bank.sh"))).await;
}

#[tokio::test]
async fn langgraph() {
    run_python("agents", &["graph.py"]).await;
}

#[tokio::test]
async fn langgraph_conformance() {
    run_python("agents", &["conformance.py"]).await;
}

#[tokio::test]
async fn langchain() {
    run_python("agents", &["documents.py", "vectors.py"]).await;
}

#[tokio::test]
async fn openai_agents() {
    run_python("agents", &["sessions.py"]).await;
}

#[tokio::test]
async fn search_of_mem0() {
    run_python("search", &["mem0_memories.py"]).await;
}

#[tokio::test]
async fn search_of_haystack() {
    run_python("search", &["haystack_documents.py"]).await;
}

#[tokio::test]
async fn search_of_llama_index() {
    run_python("search", &["llama_index_nodes.py"]).await;
}

#[tokio::test]
async fn search_of_agno() {
    run_python("search", &["agno_knowledge.py"]).await;
}

#[tokio::test]
async fn mastra() {
    run_node("schema-tools", "mastra.js").await;
}

#[tokio::test]
async fn mastra_traces() {
    run_node("migrations", "traces.js").await;
}

#[tokio::test]
async fn kysely() {
    run_node("migrations", "kysely.js").await;
}

#[tokio::test]
async fn typeorm() {
    run_node("schema-tools", "typeorm.js").await;
}

#[tokio::test]
async fn drizzle_kit() {
    run_node("schema-tools", "push.js").await;
}

#[tokio::test]
async fn prisma() {
    run_node("prisma", "push.js").await;
}

#[tokio::test]
async fn pg_dump() {
    let postgres = Postgres::start().await;
    let mut program = Command::new("sh");
    program.arg(programs().join("pg_dump/restore.sh"));
    run(program.env("POSTGRES", postgres.connection_text())).await;
}
