//! The lab, in which tests break disks and networks: each node has its own disk, which can lose
//! power, and its own network, which can be disconnected.
//!
//! [`disk`] is an ext4 file system in a file. [`namespaces`] gives each node a Linux network
//! namespace, and connects these with a bridge. Both need root and standard tools of Debian and
//! Ubuntu (`mount`, `mkfs.ext4`, `ip`, `nsenter`, `perl`). [`missing`] says what a machine lacks.
//!
//! Some faults need more tools: bad [`links`], a [`clock`], a CPU limit ([`cgroup`]), a [`memory`]
//! limit, a slow disk ([`throttle`]) and failing [`syncs`].
//!
//! [`proxy`] (between clients and nodes) and [`relays`] (between nodes) do not need root.
//! [`network`] is the trait that relays and namespaces implement.

pub mod cgroup;
pub mod clock;
pub mod disk;
pub mod links;
pub mod memory;
pub mod namespaces;
pub mod network;
pub mod process;
pub mod proxy;
pub mod relays;
pub mod syncs;
pub mod throttle;

use std::path::Path;
use std::process::{Command, Output};

pub use clock::Clock;
pub use disk::Disk;
pub use namespaces::Namespaces;
pub use network::Network;
pub use proxy::Proxy;
pub use relays::Relays;

/// Tools that the lab runs.
const TOOLS: [&str; 9] = [
    "mount",
    "umount",
    "fsfreeze",
    "fallocate",
    "mkfs.ext4",
    "truncate",
    "ip",
    "nsenter",
    "perl",
];
/// Directories in which the tools are looked for.
const TOOL_DIRS: [&str; 4] = ["/usr/sbin", "/usr/bin", "/sbin", "/bin"];

/// Returns the reason why this machine has no lab, or none.
pub fn missing() -> Option<String> {
    if !rustix::process::geteuid().is_root() {
        return Some(
            "the lab mounts file systems and creates network namespaces, which needs root".into(),
        );
    }
    if !Path::new("/dev/loop-control").exists() {
        return Some("this kernel has no loop devices".into());
    }
    let tool = TOOLS.iter().find(|tool| !installed(tool))?;
    Some(format!("`{tool}` is not installed"))
}

/// Returns true if a tool is installed.
fn installed(tool: &str) -> bool {
    TOOL_DIRS
        .iter()
        .any(|dir| Path::new(dir).join(tool).is_file())
}

/// Fails the test if this machine has no lab. A test that calls this belongs to the group `lab` in
/// `.config/nextest.toml`, which `cargo xtask test` reports as skipped on such a machine.
pub fn require() {
    if let Some(reason) = missing() {
        panic!("this test needs the lab: {reason}");
    }
}

/// Runs a tool, which must succeed.
fn run(program: &str, args: &[&str]) {
    let output = try_run(program, args);
    assert!(
        output.status.success(),
        "{program} {}: {}",
        args.join(" "),
        String::from_utf8_lossy(&output.stderr)
    );
}

/// Runs a tool, which may fail.
fn try_run(program: &str, args: &[&str]) -> Output {
    let output = Command::new(program)
        .args(args)
        .env("PATH", TOOL_DIRS.join(":"))
        .output();
    output.unwrap_or_else(|error| panic!("cannot start {program}: {error}"))
}
