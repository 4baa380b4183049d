//! Starts servers on this machine for a measurement, and stops them.

use std::fs::{self, File};
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{Child, Command};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, sleep, timeout};

use crate::error::BenchError;
use crate::usage::Process;

/// Longest time for a server to become ready, or for a cluster to elect a leader.
const START_MAX: Duration = Duration::from_secs(60);
/// Longest time for a server to stop before it is killed.
const STOP_MAX: Duration = Duration::from_secs(30);
/// Interval between two checks of a server.
const POLL: Duration = Duration::from_millis(50);
/// First port of the servers. It is below the range that systems use for outgoing connections, so
/// that no client takes a server's port.
const FIRST_PORT: u16 = 10_000;
const PORTS: u16 = 20_000;
/// Number of log lines to show if a server fails.
const LOG_LINES: usize = 15;

/// Running servers. They have a common directory with their data and logs.
pub struct Servers {
    directory: PathBuf,
    running: Vec<Server>,
}

struct Server {
    name: String,
    process: Child,
}

impl Servers {
    /// Creates the directory below `parent`, without starting a server.
    pub fn prepare(parent: &Path) -> Result<Servers, BenchError> {
        // Make the path absolute, because some servers change their working directory.
        let parent = fs::canonicalize(parent).map_err(BenchError::at(parent))?;
        let directory = tempfile::Builder::new()
            .prefix("duet-bench-")
            .tempdir_in(&parent)
            .map_err(BenchError::at(&parent))?
            // Keep the directory, because its data helps to analyse an error.
            .keep();
        if matches!(file_system(&directory).as_deref(), Some("tmpfs" | "ramfs")) {
            eprintln!(
                "bench: warning: {} is in memory, so fsync is free; choose another directory with \
                 --dir",
                directory.display()
            );
        }
        Ok(Servers {
            directory,
            running: Vec::new(),
        })
    }

    /// Returns the common directory.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Starts a server, whose errors go to the file `NAME.log`.
    pub fn spawn(&mut self, name: &str, command: &mut Command) -> Result<(), BenchError> {
        let log = self.log_path(name);
        let stderr = File::create(&log).map_err(BenchError::at(&log))?;
        let process = command
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(stderr)
            // In its own process group the server does not receive Ctrl-C. This program stops it.
            .process_group(0)
            .kill_on_drop(true)
            .spawn()
            .map_err(BenchError::at(command.as_std().get_program()))?;
        self.running.push(Server {
            name: name.to_owned(),
            process,
        });
        Ok(())
    }

    /// Returns the processes of all running servers.
    pub fn processes(&self) -> Vec<Process> {
        let process = |server: &Server| {
            Some(Process {
                name: server.name.clone(),
                id: server.process.id()?,
                is_server: true,
            })
        };
        self.running.iter().filter_map(process).collect()
    }

    /// Calls `probe` until it returns a value. Returns an error if a server ends, or after a
    /// minute. `what` names the expected event for this error.
    pub async fn wait_for<T>(
        &mut self,
        what: &str,
        mut probe: impl AsyncFnMut() -> Option<T>,
    ) -> Result<T, BenchError> {
        let deadline = Instant::now() + START_MAX;
        loop {
            if let Some(found) = probe().await {
                return Ok(found);
            }
            if let Some((name, status)) = self.ended()? {
                return Err(self.failed(&name, format!("exited with {status}")));
            }
            if Instant::now() > deadline {
                let name = self.running.last().map(|server| server.name.clone());
                let name = name.unwrap_or_default();
                return Err(self.failed(&name, format!("timed out before {what}")));
            }
            // Servers do not notify this program when they are ready, so ask repeatedly.
            sleep(POLL).await;
        }
    }

    /// Returns a server that has ended, if there is one.
    fn ended(&mut self) -> Result<Option<(String, ExitStatus)>, BenchError> {
        for server in &mut self.running {
            if let Some(status) = server.process.try_wait()? {
                return Ok(Some((server.name.clone(), status)));
            }
        }
        Ok(None)
    }

    fn failed(&self, name: &str, what: String) -> BenchError {
        // If the log cannot be read, the error has fewer details.
        let log = fs::read_to_string(self.log_path(name)).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        BenchError::Server {
            name: name.to_owned(),
            what,
            log: lines[lines.len().saturating_sub(LOG_LINES)..].join("\n  "),
        }
    }

    /// Returns the path of the file with a server's errors.
    pub fn log_path(&self, name: &str) -> PathBuf {
        self.directory.join(format!("{name}.log"))
    }

    /// Stops the servers. Removes data and logs unless there was an error.
    pub async fn finish(mut self, result: Result<(), BenchError>) -> Result<(), BenchError> {
        for server in &self.running {
            // A process without an id has already ended.
            let id = server.process.id().and_then(|id| i32::try_from(id).ok());
            if let Some(id) = id.and_then(Pid::from_raw) {
                // An error means that the process ends just now.
                let _ = kill_process(id, Signal::TERM);
            }
        }
        for server in &mut self.running {
            if timeout(STOP_MAX, server.process.wait()).await.is_err() {
                // An error means that the process has ended after all.
                let _ = server.process.kill().await;
            }
        }
        if result.is_err() {
            eprintln!("logs and data: {}", self.directory.display());
            return result;
        }
        fs::remove_dir_all(&self.directory).map_err(BenchError::at(&self.directory))
    }
}

/// Runs `work` until the user interrupts it or the system terminates it.
pub async fn until_interrupted(
    work: impl Future<Output = Result<(), BenchError>>,
) -> Result<(), BenchError> {
    let mut terminate = signal(SignalKind::terminate())?;
    tokio::select! {
        result = work => result,
        _ = tokio::signal::ctrl_c() => Err(BenchError::Interrupted),
        _ = terminate.recv() => Err(BenchError::Interrupted),
    }
}

/// Returns the type of the file system that contains a directory. None if this is not Linux.
pub fn file_system(directory: &Path) -> Option<String> {
    let mounts = fs::read_to_string("/proc/self/mounts").ok()?;
    let directory = fs::canonicalize(directory).ok()?;
    nearest_mount(&mounts, &directory).map(str::to_owned)
}

/// Returns the type of the last file system mounted at the longest matching mount point. Lines are
/// `device mount-point type …`, see proc(5).
fn nearest_mount<'a>(mounts: &'a str, path: &Path) -> Option<&'a str> {
    mounts
        .lines()
        .filter_map(|line| {
            let mut fields = line.split(' ').skip(1);
            Some((fields.next()?, fields.next()?))
        })
        .filter(|(point, _)| path.starts_with(point))
        .max_by_key(|(point, _)| point.len())
        .map(|(_, kind)| kind)
}

/// Returns unused loopback addresses. All of them stay in use until the last one is found, so that
/// they differ. The search starts at a port that depends on the process id, so that measurements at
/// the same time do not choose the same ones.
pub fn free_addresses(count: usize) -> Result<Vec<SocketAddr>, BenchError> {
    let offset = u16::try_from(std::process::id() * 16 % u32::from(PORTS)).unwrap_or_default();
    let candidates = (0..PORTS).map(|n| FIRST_PORT + (offset + n) % PORTS);
    let held: Vec<TcpListener> = candidates
        .filter_map(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).ok())
        .take(count)
        .collect();
    if held.len() < count {
        return Err(BenchError::Ports(count));
    }
    let addresses = held.iter().map(TcpListener::local_addr);
    Ok(addresses.collect::<io::Result<_>>()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn free_addresses_differ() {
        let mut addresses = free_addresses(8).unwrap();
        addresses.sort();
        addresses.dedup();
        assert_eq!(addresses.len(), 8);
    }

    #[test]
    fn the_nearest_mount_point_counts() {
        let mounts = "/dev/a / ext4 rw 0 0\ntmpfs /tmp tmpfs rw 0 0\n/dev/b /tmp/disk xfs rw 0 0\n";
        let kind = |path: &str| nearest_mount(mounts, Path::new(path));
        assert_eq!(kind("/home/x"), Some("ext4"));
        assert_eq!(kind("/tmp/x"), Some("tmpfs"));
        assert_eq!(kind("/tmpfoo"), Some("ext4"));
        assert_eq!(kind("/tmp/disk/x"), Some("xfs"));
    }

    fn shell(script: &str) -> Command {
        let mut command = Command::new("sh");
        command.args(["-c", script]);
        command
    }

    #[tokio::test]
    async fn the_log_of_a_failed_server_is_kept() {
        let mut servers = Servers::prepare(&std::env::temp_dir()).unwrap();
        let directory = servers.directory().to_owned();
        servers
            .spawn("node-1", &mut shell("echo 'no space' >&2; exit 3"))
            .unwrap();
        let result = servers.wait_for("ready", async || None::<()>).await;
        let Err(BenchError::Server { name, what, log }) = &result else {
            panic!("{result:?}");
        };
        assert_eq!((&name[..], &log[..]), ("node-1", "no space"));
        assert!(what.contains('3'), "{what}");
        assert!(servers.finish(result).await.is_err());
        assert!(directory.join("node-1.log").exists());
        fs::remove_dir_all(directory).unwrap();
    }

    #[tokio::test]
    async fn servers_are_stopped_and_their_data_is_removed() {
        let mut servers = Servers::prepare(&std::env::temp_dir()).unwrap();
        let directory = servers.directory().to_owned();
        servers
            .spawn("node-1", &mut shell("echo started >&2; exec sleep 600"))
            .unwrap();
        let log = directory.join("node-1.log");
        let started = async || fs::read_to_string(&log).ok().filter(|log| !log.is_empty());
        servers
            .wait_for("the server started", started)
            .await
            .unwrap();
        let process = servers.processes()[0].id;
        servers.finish(Ok(())).await.unwrap();
        assert!(!directory.exists());
        assert!(!Path::new(&format!("/proc/{process}")).exists());
    }
}
