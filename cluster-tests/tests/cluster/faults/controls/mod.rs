//! Checks that the simulated power loss is realistic, with two other servers whose results are
//! known. NATS JetStream syncs its files only every two minutes by default, so it must lose
//! acknowledged writes. etcd syncs before it responds, so it must lose nothing.
//!
//! `cargo xtask test --full` installs both servers.

mod etcd;
mod nats;

use std::collections::BTreeSet;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use cluster_tests::lab::{self, Disk, Namespaces};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

const NODES: u8 = 3;
const DISK_MIB: u32 = 512;
/// Duration of the load before the power loss.
const LOAD: Duration = Duration::from_secs(8);
/// Longest time until a cluster responds.
const READY_MAX: Duration = Duration::from_secs(60);

/// A machine of the lab that runs a server.
struct Machine {
    disk: Disk,
    process: Option<Child>,
}

/// Three machines.
struct Machines {
    machines: Vec<Machine>,
    network: Namespaces,
    directory: TempDir,
}

impl Machines {
    fn new() -> Machines {
        let directory = tempfile::tempdir().unwrap();
        let network = Namespaces::new(NODES);
        let disk = |host| Disk::new(&directory.path().join(format!("disk-{host}")), DISK_MIB);
        let machine = |host| Machine {
            disk: disk(host),
            process: None,
        };
        Machines {
            machines: (0..NODES).map(machine).collect(),
            network,
            directory,
        }
    }

    fn address(&self, host: u8, port: u16) -> String {
        self.network.socket(host, port).to_string()
    }

    fn disk(&self, host: u8) -> &Path {
        self.machines[usize::from(host)].disk.path()
    }

    fn start(&mut self, host: u8, program: &str, args: &[String]) {
        let log = self.directory.path().join(format!("log-{host}"));
        let log = std::fs::File::options()
            .create(true)
            .append(true)
            .open(log)
            .unwrap();
        let process = Command::new("nsenter")
            .arg(format!("--net={}", self.network.namespace_file(host)))
            .arg(program)
            .args(args)
            .stdin(Stdio::null())
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn();
        self.machines[usize::from(host)].process = Some(process.unwrap());
    }

    /// Syncs the disks of all machines.
    fn sync(&self) {
        for machine in &self.machines {
            machine.disk.sync();
        }
    }

    /// Makes all machines lose power at the same moment. Afterwards their disks work again, and
    /// their processes are stopped.
    async fn lose_power(&mut self) {
        for machine in &self.machines {
            let process = machine.process.as_ref().unwrap();
            kill_process(Pid::from_child(process), Signal::STOP).unwrap();
        }
        for machine in &mut self.machines {
            machine.disk.cut_power();
            let mut process = machine.process.take().unwrap();
            process.kill().unwrap();
            process.wait().unwrap();
        }
        for machine in &self.machines {
            machine.disk.power_on().await;
        }
    }
}

impl Drop for Machines {
    fn drop(&mut self) {
        for machine in &mut self.machines {
            if let Some(process) = &mut machine.process {
                // An error means that the process has already ended.
                drop(process.kill());
                drop(process.wait());
            }
        }
    }
}

/// Fails the test if the lab or this program is missing.
fn require(program: &str) {
    lab::require();
    let there = ["/usr/sbin", "/usr/bin", "/usr/local/bin"]
        .iter()
        .any(|dir| Path::new(dir).join(program).is_file());
    assert!(
        there,
        "`{program}` is missing: run `cargo xtask test --full`"
    );
}

/// Returns the acknowledged writes that are lost.
fn lost(program: &str, acked: &BTreeSet<String>, there: &BTreeSet<String>) -> usize {
    let lost = acked.difference(there).count();
    let acked = acked.len();
    println!("{program}: {lost} of {acked} acknowledged writes were lost in the power loss");
    assert!(acked > 100, "too few writes to prove anything");
    lost
}

/// Writes unique names, one after the other, for the duration of the load. Returns the acknowledged
/// ones.
async fn load(writer: u32, mut write: impl AsyncFnMut(&str) -> bool) -> BTreeSet<String> {
    let (begun, mut acked) = (Instant::now(), BTreeSet::new());
    for number in 0_u64.. {
        if begun.elapsed() > LOAD {
            break;
        }
        let name = format!("w{writer}-{number}");
        if write(&name).await {
            acked.insert(name);
        }
    }
    acked
}
