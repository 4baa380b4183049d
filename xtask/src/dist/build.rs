//! Builds a release binary with the profile `dist`. It also runs on older processors than that of
//! the build machine.

use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};

use crate::cargo::{self, Workspace};
use crate::rocksdb::{self, Library, RELEASE};
use crate::setup;

/// Compiler flags for the oldest supported processors.
struct Baseline {
    rust: &'static str,
    /// Flags for RocksDB, the only C++ code.
    cpp: &'static [&'static str],
}

/// x86-64-v2 covers Intel processors since 2009 and AMD processors since 2011. It includes SSE4.2,
/// whose CRC32C instruction RocksDB uses for every block and record. PCLMUL would be faster, but is
/// not part of this level, and common virtual machines lack it.
///
/// `-z x86-64-v2` marks the binary as requiring this level. On an older processor, the system then
/// refuses to start it and says why. Duet cannot check this itself, because its first instructions
/// may already be invalid there. Only GNU ld writes the mark, so rustc must not use lld.
const X86_64_LINUX: Baseline = Baseline {
    rust: "-C target-cpu=x86-64-v2 -C linker-features=-lld -C link-arg=-Wl,-z,x86-64-v2",
    cpp: &["-march=x86-64-v2"],
};

/// Any 64-bit ARM processor. The flags only let the compiler translate the CRC32C instructions.
/// RocksDB checks at its start whether the processor has them.
const AARCH64_LINUX: Baseline = Baseline {
    rust: "",
    cpp: &["-march=armv8-a+crc+crypto"],
};

const OTHER: Baseline = Baseline { rust: "", cpp: &[] };

impl Baseline {
    fn of(target: &str) -> Baseline {
        match target {
            "x86_64-unknown-linux-gnu" => X86_64_LINUX,
            "aarch64-unknown-linux-gnu" => AARCH64_LINUX,
            _ => OTHER,
        }
    }
}

/// Builds `duet` for `target` and returns its path.
pub fn binary(workspace: &Workspace, target: &str) -> Result<PathBuf> {
    // With an explicit target, cargo does not apply these flags to build scripts and procedural
    // macros.
    let args = ["--locked", "--profile", "dist", "--package", "node"];
    let mut build =
        workspace.build_command("build", &[&args[..], &["--target", target]].concat())?;
    // Later flags override earlier ones, so flags from the environment come last.
    let own_flags = env::var("RUSTFLAGS").unwrap_or_default();
    let flags = format!("{} {own_flags}", Baseline::of(target).rust);
    build.env("RUSTFLAGS", flags);
    link_rocksdb(workspace, target, &mut build)?;
    cargo::run(&mut build)?;

    let binary = workspace.target_dir()?.join(target).join("dist/duet");
    if target == "x86_64-unknown-linux-gnu" {
        ensure_marked(&binary)?;
    }
    Ok(binary)
}

/// Builds the server for development, unless it is current. Returns the path of a copy without
/// symbols.
pub fn for_development(workspace: &Workspace) -> Result<PathBuf> {
    setup::ensure()?;
    rocksdb::ensure(workspace)?;
    workspace.build_programs(&["duet"])?;
    let (server, stripped) = (workspace.duet()?, workspace.bin_dir().join("duet-stripped"));
    cargo::run(Command::new("strip").arg("-o").arg(&stripped).arg(server))?;
    Ok(stripped)
}

/// Makes a build for `target` link a RocksDB that was compiled with the flags of its baseline. The
/// one that `.cargo/rocksdb.toml` selects is for development on this machine.
pub fn link_rocksdb(workspace: &Workspace, target: &str, build: &mut Command) -> Result<()> {
    let baseline = Baseline::of(target);
    let library = if target == super::host_target()? {
        Library::for_this_machine(workspace, &[RELEASE, baseline.cpp].concat())?
    } else {
        None
    };
    if let Some(library) = library {
        library.ensure(workspace)?;
        build.env("ROCKSDB_LIB_DIR", library.dir());
        build.env("ROCKSDB_STATIC", "1");
    } else {
        build.env("ROCKSDB_COMPILE", "1");
        let flags = format!("CXXFLAGS_{}", target.replace('-', "_"));
        build.env(flags, baseline.cpp.join(" "));
    }
    Ok(())
}

/// Returns an error if the linker ignored `-z x86-64-v2`. lld only prints a warning.
fn ensure_marked(binary: &Path) -> Result<()> {
    let notes = super::output(Command::new("readelf").arg("--notes").arg(binary))?;
    ensure!(
        notes.contains("x86-64-v2"),
        "{} is not marked as requiring x86-64-v2: link it with GNU ld",
        binary.display()
    );
    Ok(())
}
