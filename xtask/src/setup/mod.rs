//! Installs the tools that the build needs besides Rust: a C and C++ compiler for RocksDB, libclang
//! for its bindings, and git.
//!
//! Cargo itself checks the version of Rust (`rust-version` in Cargo.toml).

pub mod full;
pub mod model;
pub mod python;

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{env, fs};

use anyhow::{Context, Result, bail};

use crate::cargo;

/// The version of the test runner that is installed if the machine has none.
const NEXTEST: &str = "cargo-nextest@0.9.143";

/// A required tool, and the package that contains it on each system.
struct Need {
    what: &'static str,
    why: &'static str,
    packages: Packages,
    present: fn() -> bool,
}

struct Packages {
    apt: &'static str,
    dnf: &'static str,
    pacman: &'static str,
    apk: &'static str,
    brew: &'static str,
}

impl Packages {
    /// Returns a package that has the same name on all systems.
    const fn named(name: &'static str) -> Packages {
        Packages {
            apt: name,
            dnf: name,
            pacman: name,
            apk: name,
            brew: name,
        }
    }
}

const NEEDS: &[Need] = &[
    Need {
        what: "a C compiler",
        why: "it links Rust programs and compiles lz4",
        packages: Packages::named("gcc"),
        present: || env::var_os("CC").is_some() || on_path(&["cc", "gcc", "clang"]),
    },
    Need {
        what: "a C++ compiler",
        why: "it compiles RocksDB",
        packages: Packages {
            apt: "g++",
            dnf: "gcc-c++",
            pacman: "gcc",
            apk: "g++",
            brew: "gcc",
        },
        present: || env::var_os("CXX").is_some() || on_path(&["c++", "g++", "clang++"]),
    },
    Need {
        what: "git",
        why: "it lists the files of the repository",
        packages: Packages::named("git"),
        present: || on_path(&["git"]),
    },
    Need {
        what: "libclang with its headers",
        why: "it generates RocksDB's bindings",
        // libclang1 is not enough, because it lacks the compiler's headers, such as stddef.h.
        packages: Packages {
            apt: "libclang-dev",
            dnf: "clang-devel",
            pacman: "clang",
            apk: "clang-dev",
            brew: "llvm",
        },
        present: || libclang().is_some_and(|library| has_builtin_headers(&library)),
    },
];

/// Tools for the lab of `cluster-tests`, which simulates power losses and network failures.
const LAB_NEEDS: &[Need] = &[
    Need {
        what: "ip",
        why: "cluster tests give each node a network namespace",
        packages: Packages {
            apt: "iproute2",
            dnf: "iproute",
            pacman: "iproute2",
            apk: "iproute2",
            brew: "iproute2mac",
        },
        present: || on_path(&["ip"]),
    },
    Need {
        what: "mkfs.ext4",
        why: "cluster tests give each node a disk that can lose power",
        packages: Packages::named("e2fsprogs"),
        present: || on_path(&["mkfs.ext4"]),
    },
    Need {
        what: "nft",
        why: "chaos makes links lose packets and reset connections",
        packages: Packages::named("nftables"),
        present: || on_path(&["nft"]) || Path::new("/usr/sbin/nft").exists(),
    },
    Need {
        what: "strace",
        why: "cluster tests make the syncs of a node fail",
        packages: Packages::named("strace"),
        present: || on_path(&["strace"]),
    },
];

/// Tools for the tests that give nodes their own clocks.
const CLOCK_NEEDS: &[Need] = &[Need {
    what: "libfaketime",
    why: "cluster tests set the wall clocks of nodes",
    packages: Packages {
        apt: "faketime",
        dnf: "libfaketime",
        pacman: "libfaketime",
        apk: "libfaketime",
        brew: "libfaketime",
    },
    // The package contains both the command and the library.
    present: || on_path(&["faketime"]),
}];

/// Tools for the test that compares Duet with PostgreSQL.
const REFERENCE_NEEDS: &[Need] = &[Need {
    what: "the PostgreSQL server",
    why: "the differential test compares Duet's answers with PostgreSQL's",
    packages: Packages {
        apt: "postgresql",
        dnf: "postgresql-server",
        pacman: "postgresql",
        apk: "postgresql",
        brew: "postgresql",
    },
    present: || on_path(&["initdb"]) || version_has("/usr/lib/postgresql", "bin/initdb"),
}];

const NPM_NEEDS: &[Need] = &[Need {
    what: "npm",
    why: "it installs the tools for TypeScript, and drivers for JavaScript",
    packages: Packages {
        apt: "npm",
        dnf: "nodejs-npm",
        pacman: "npm",
        apk: "npm",
        brew: "node",
    },
    present: || on_path(&["npm"]),
}];

/// Tools that the tests of PostgreSQL's drivers need.
const DRIVER_NEEDS: &[Need] = &[
    Need {
        what: "pip",
        why: "cluster tests run drivers for Python",
        packages: Packages {
            apt: "python3-pip",
            dnf: "python3-pip",
            pacman: "python-pip",
            apk: "py3-pip",
            brew: "python",
        },
        present: || on_path(&["pip3"]),
    },
    Need {
        what: "a Java compiler",
        why: "cluster tests run the driver for Java",
        packages: Packages {
            apt: "default-jdk-headless",
            dnf: "java-latest-openjdk-devel",
            pacman: "jdk-openjdk",
            apk: "openjdk21-jdk",
            brew: "openjdk",
        },
        present: || on_path(&["javac"]),
    },
    Need {
        what: "PostgreSQL's driver for Java",
        why: "cluster tests run it",
        packages: Packages {
            apt: "libpostgresql-jdbc-java",
            dnf: "postgresql-jdbc",
            // These systems have no such package.
            pacman: "",
            apk: "",
            brew: "",
        },
        present: || {
            let has_package = on_path(&["apt-get", "dnf"]);
            !has_package || Path::new("/usr/share/java/postgresql.jar").exists()
        },
    },
];

/// Tools for the test that counts the instructions of a write.
const COUNTING_NEEDS: &[Need] = &[Need {
    what: "valgrind",
    why: "a test counts the instructions of a write",
    packages: Packages::named("valgrind"),
    // The test exists only for this platform.
    present: || {
        let is_tested = cfg!(all(target_os = "linux", target_arch = "x86_64"));
        !is_tested || on_path(&["valgrind"])
    },
}];

const REDIS_NEEDS: &[Need] = &[Need {
    what: "redis-server",
    why: "the benchmark and its test stream answers through it",
    packages: Packages {
        apt: "redis-server",
        ..Packages::named("redis")
    },
    present: || on_path(&["redis-server"]),
}];

/// Servers that the benchmark compares with Duet, besides PostgreSQL and Redis.
const PEER_NEEDS: &[Need] = &[
    Need {
        what: "etcd",
        why: "the benchmark compares its speed with Duet's",
        packages: Packages {
            apt: "etcd-server",
            dnf: "etcd",
            pacman: "etcd",
            apk: "etcd",
            brew: "etcd",
        },
        present: || on_path(&["etcd"]),
    },
    Need {
        what: "nats-server",
        why: "the benchmark compares its speed with Duet's",
        packages: Packages::named("nats-server"),
        present: || on_path(&["nats-server"]) || Path::new("/usr/sbin/nats-server").exists(),
    },
];

/// Installs missing tools with apt-get, if this needs no password. Otherwise returns an error with
/// the command to run. If nothing is missing, this takes only milliseconds.
pub fn ensure() -> Result<()> {
    ensure_all(NEEDS)
}

/// Installs missing tools of the lab. Does nothing unless the user is root, because the lab needs
/// root.
pub fn ensure_lab() -> Result<()> {
    if !is_root() {
        return Ok(());
    }
    ensure_all(LAB_NEEDS)?;
    ensure_all(CLOCK_NEEDS)
}

/// Returns true if this user can run the lab on this machine.
pub fn has_lab() -> bool {
    is_root() && Path::new("/dev/loop-control").exists()
}

/// Installs the PostgreSQL server, with which the differential test compares Duet.
pub fn ensure_reference() -> Result<()> {
    ensure_all(REFERENCE_NEEDS)
}

/// Installs npm, and with it Node.js.
pub fn ensure_npm() -> Result<()> {
    ensure_all(NPM_NEEDS)?;
    let is_recent = "process.exit(parseInt(process.versions.node) >= 26 ? 0 : 1)";
    let status = Command::new("node").args(["--eval", is_recent]).status();
    anyhow::ensure!(
        status.is_ok_and(|status| status.success()),
        "Node.js 26 or newer must be on the PATH; see https://nodejs.org"
    );
    Ok(())
}

/// Installs what the tests without clusters need.
pub fn ensure_unit_tests() -> Result<()> {
    if !cargo::has_subcommand("nextest") {
        cargo::run(Command::new("cargo").args(["install", "--locked", NEXTEST]))?;
    }
    Ok(())
}

/// Installs valgrind, which counts instructions in the quick build.
pub fn ensure_valgrind() -> Result<()> {
    ensure_all(COUNTING_NEEDS)
}

/// The program that creates keys and certificates for tests.
const KEY_NEEDS: &[Need] = &[Need {
    what: "openssl",
    why: "tests create keys and certificates with it",
    packages: Packages::named("openssl"),
    present: || on_path(&["openssl"]),
}];

/// Installs what the cluster tests of the gate need.
pub fn ensure_cluster_tests() -> Result<()> {
    ensure_lab()?;
    ensure_npm()?;
    ensure_without_service(REDIS_NEEDS, "redis-server")?;
    let mut needs = [CLOCK_NEEDS, REFERENCE_NEEDS, DRIVER_NEEDS, KEY_NEEDS].into_iter();
    needs.try_for_each(ensure_all)
}

/// Installs the servers that the benchmark compares with Duet, if that is possible without a
/// password. The benchmark skips servers that are not installed.
pub fn install_peers() {
    for need in REFERENCE_NEEDS.iter().chain(PEER_NEEDS) {
        if let Err(error) = ensure_all(std::slice::from_ref(need)) {
            eprintln!("xtask: {error:#}");
        }
    }
    if let Err(error) = ensure_without_service(REDIS_NEEDS, "redis-server") {
        eprintln!("xtask: {error:#}");
    }
}

/// Installs a server without its service, which Debian's package starts, also at every boot. Does
/// not change an existing installation.
fn ensure_without_service(needs: &'static [Need], service: &str) -> Result<()> {
    if missing(needs).is_empty() {
        return Ok(());
    }
    ensure_all(needs)?;
    let stop = format!("service {service} stop >&2 && update-rc.d {service} disable >&2");
    let mut words: Vec<&str> = apt_as_root().unwrap_or_default().to_vec();
    words.extend(["sh", "-c", &stop]);
    cargo::run(Command::new(words[0]).args(&words[1..]))
}

fn ensure_all(needs: &'static [Need]) -> Result<()> {
    let missing = missing(needs);
    if missing.is_empty() {
        return Ok(());
    }
    for need in &missing {
        eprintln!("xtask: missing {}: {}", need.what, need.why);
    }
    let Some(root) = apt_as_root() else {
        bail!("install it with:\n    {}", install_command(&missing));
    };
    apt_install(root, &missing)?;
    let still = missing
        .iter()
        .filter(|need| !(need.present)())
        .map(|need| need.what);
    let still: Vec<&str> = still.collect();
    if !still.is_empty() {
        bail!(
            "apt-get succeeded, but {} is still missing",
            still.join(", ")
        );
    }
    Ok(())
}

/// Prints the tools that [`ensure`] has found or installed.
pub fn report() {
    let needs = [
        NEEDS,
        CLOCK_NEEDS,
        REFERENCE_NEEDS,
        REDIS_NEEDS,
        NPM_NEEDS,
        DRIVER_NEEDS,
    ]
    .into_iter();
    for need in needs.flatten() {
        println!("ok    {}", need.what);
    }
    if let Some(path) = libclang() {
        println!("      libclang: {}", path.display());
    }
}

fn missing(needs: &'static [Need]) -> Vec<&'static Need> {
    needs.iter().filter(|need| !(need.present)()).collect()
}

/// Returns true if `PATH` contains one of these programs.
pub fn on_path(names: &[&str]) -> bool {
    let path = env::var_os("PATH").unwrap_or_default();
    let mut dirs = env::split_paths(&path);
    dirs.any(|dir| names.iter().any(|name| dir.join(name).is_file()))
}

/// Returns true if a version below `root` contains this file.
fn version_has(root: &str, file: &str) -> bool {
    let versions = fs::read_dir(root).into_iter().flatten().flatten();
    let mut files = versions.map(|version| version.path().join(file));
    files.any(|file| file.is_file())
}

/// Returns the words to put before `apt-get`, or none if it would need a password.
fn apt_as_root() -> Option<&'static [&'static str]> {
    if !on_path(&["apt-get"]) {
        return None;
    }
    if is_root() {
        return Some(&[]);
    }
    // -n fails instead of asking for a password.
    let sudo = succeeds(Command::new("sudo").args(["-n", "true"]));
    sudo.then_some(&["sudo", "-n"])
}

fn is_root() -> bool {
    succeeds(Command::new("sh").args(["-c", "test \"$(id -u)\" = 0"]))
}

fn succeeds(command: &mut Command) -> bool {
    command
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .status()
        .is_ok_and(|status| status.success())
}

fn apt_install(prefix: &[&str], missing: &[&Need]) -> Result<()> {
    let packages = unique(missing.iter().map(|need| need.packages.apt));
    let apt = |args: &[&str]| {
        let environment = ["env", "DEBIAN_FRONTEND=noninteractive"];
        let words = [prefix, &environment, &["apt-get", "-q", "-y"], args].concat();
        // Write to stderr, because stdout is for the output of the command that the user has
        // requested.
        let mut command = Command::new(words[0]);
        command
            .args(&words[1..])
            .stdin(Stdio::null())
            .stdout(Stdio::from(std::io::stderr()));
        cargo::run(&mut command)
    };
    // Package lists may be missing or out of date.
    apt(&["update"])?;
    apt(&[&["install", "--no-install-recommends"], packages.as_slice()].concat())
        .context("install it manually and try again")
}

fn install_command(missing: &[&Need]) -> String {
    type Pick = fn(&Packages) -> &'static str;
    let managers: [(&str, &str, Pick); 4] = [
        ("dnf", "sudo dnf install", |packages| packages.dnf),
        ("pacman", "sudo pacman -S", |packages| packages.pacman),
        ("apk", "sudo apk add", |packages| packages.apk),
        ("brew", "brew install", |packages| packages.brew),
    ];
    let apt: (&str, &str, Pick) = ("apt-get", "sudo apt-get install -y", |packages| {
        packages.apt
    });
    let found = managers
        .into_iter()
        .find(|(program, ..)| on_path(&[program]));
    let (_, command, pick) = found.filter(|_| !on_path(&["apt-get"])).unwrap_or(apt);
    let packages = unique(missing.iter().map(|need| pick(&need.packages)));
    format!("{command} {}", packages.join(" "))
}

fn unique<'a>(packages: impl Iterator<Item = &'a str>) -> Vec<&'a str> {
    let mut packages: Vec<&str> = packages.collect();
    packages.sort_unstable();
    packages.dedup();
    packages
}

/// Returns the libclang that `bindgen` will use, which generates RocksDB's bindings. Like
/// `bindgen`, searches `LIBCLANG_PATH`, the directory that `llvm-config` prints, and the
/// directories below. Debian installs it in `/usr/lib/llvm-*/lib`.
fn libclang() -> Option<PathBuf> {
    if let Some(path) = env::var_os("LIBCLANG_PATH").map(PathBuf::from) {
        return if path.is_file() {
            Some(path)
        } else {
            library_in(&path)
        };
    }
    let mut roots = vec![
        PathBuf::from("/usr/lib"),
        PathBuf::from("/usr/lib64"),
        PathBuf::from("/usr/local/lib"),
        PathBuf::from("/usr/local/lib64"),
        PathBuf::from("/Library/Developer/CommandLineTools/usr/lib"),
        PathBuf::from("/opt/homebrew/opt/llvm/lib"),
        PathBuf::from("/usr/local/opt/llvm/lib"),
    ];
    roots.retain(|root| root.is_dir());
    roots
        .iter()
        .find_map(|root| library_below(root, 2))
        .or_else(|| library_in(&llvm_libdir()?))
}

fn llvm_libdir() -> Option<PathBuf> {
    let program = env::var_os("LLVM_CONFIG_PATH").unwrap_or_else(|| "llvm-config".into());
    let output = Command::new(program)
        .arg("--libdir")
        .stderr(Stdio::null())
        .output()
        .ok()?;
    let path = String::from_utf8(output.stdout).ok()?;
    Some(PathBuf::from(path.trim()))
}

fn library_below(dir: &Path, depth: u32) -> Option<PathBuf> {
    if let Some(library) = library_in(dir) {
        return Some(library);
    }
    if depth == 0 {
        return None;
    }
    let entries = fs::read_dir(dir).ok()?.flatten();
    entries
        .map(|entry| entry.path())
        .filter(|path| path.is_dir())
        .find_map(|path| library_below(&path, depth - 1))
}

fn library_in(dir: &Path) -> Option<PathBuf> {
    let entries = fs::read_dir(dir).ok()?.flatten();
    entries.map(|entry| entry.path()).find(|path| {
        let name = path.file_name().and_then(|name| name.to_str());
        // Ignore dangling links.
        name.is_some_and(is_libclang) && path.is_file()
    })
}

/// Returns true for `libclang.so`, `libclang.so.1`, `libclang-14.so.14.0.6` and `libclang.dylib`,
/// but not for `libclang-cpp`.
fn is_libclang(name: &str) -> bool {
    let Some(rest) = name.strip_prefix("libclang") else {
        return false;
    };
    let shared = rest.ends_with(".so") || rest.contains(".so.") || rest == ".dylib";
    let version = rest
        .strip_prefix('-')
        .is_none_or(|v| v.starts_with(|c: char| c.is_ascii_digit()));
    shared && version
}

/// Returns true if the compiler's own headers, such as stddef.h, are installed too.
fn has_builtin_headers(library: &Path) -> bool {
    // The library may be a link into the directory of its version, which contains the headers.
    let real = fs::canonicalize(library).unwrap_or_else(|_| library.to_path_buf());
    let mut dirs = vec![
        PathBuf::from("/usr/lib/clang"),
        PathBuf::from("/usr/lib64/clang"),
    ];
    dirs.extend(
        [library, &real]
            .iter()
            .filter_map(|path| Some(path.parent()?.join("clang"))),
    );
    for root in ["/usr/lib", "/usr/lib64"] {
        let entries = fs::read_dir(root).into_iter().flatten().flatten();
        dirs.extend(entries.map(|entry| entry.path().join("lib/clang")));
    }
    dirs.iter().any(|dir| {
        let versions = fs::read_dir(dir).into_iter().flatten().flatten();
        versions
            .into_iter()
            .any(|version| version.path().join("include/stddef.h").is_file())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_libclang() {
        for name in [
            "libclang.so",
            "libclang.so.1",
            "libclang-14.so.14.0.6",
            "libclang.dylib",
        ] {
            assert!(is_libclang(name), "{name}");
        }
        for name in [
            "libclang-cpp.so.14",
            "libclang.a",
            "libclangAST.a",
            "libllvm.so",
            "clang",
        ] {
            assert!(!is_libclang(name), "{name}");
        }
    }

    #[test]
    fn libclang_and_its_headers_are_found() {
        let root = env::temp_dir().join(format!("xtask-libclang-{}", std::process::id()));
        let lib = root.join("llvm-99/lib");
        let include = lib.join("clang/99/include");
        fs::create_dir_all(&include).unwrap();
        assert_eq!(library_below(&root, 2), None);
        fs::write(lib.join("libclang-cpp.so.99"), "").unwrap();
        assert_eq!(library_below(&root, 2), None);
        fs::write(lib.join("libclang.so.1"), "").unwrap();
        assert_eq!(library_below(&root, 2), Some(lib.join("libclang.so.1")));
        assert_eq!(library_below(&root, 1), None);
        fs::write(include.join("stddef.h"), "").unwrap();
        assert!(has_builtin_headers(&lib.join("libclang.so.1")));
        fs::remove_dir_all(&root).unwrap();
    }

    #[test]
    fn packages_are_listed_once() {
        assert_eq!(unique(["gcc", "git", "gcc"].into_iter()), ["gcc", "git"]);
    }
}
