//! Compiles RocksDB once per machine. This takes minutes, while the crate `librocksdb-sys` needs
//! half an hour.
//!
//! A C++ compiler spends most of its time on the headers that nearly all of RocksDB's 342 source
//! files include. Here, a few large files include the source files, so that the headers are parsed
//! only a few times. Sources and definitions are the same as in the crate.
//!
//! The result is `librocksdb.a` in a cache outside the checkout, and `.cargo/rocksdb.toml`, which
//! makes every `cargo build` link it. Without that file, the crate compiles RocksDB itself.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::{env, thread};

use anyhow::{Context, Result, bail};

use crate::cargo::{self, Workspace};

/// The crate with RocksDB's sources.
const CRATE: &str = "librocksdb-sys";
const LZ4_CRATE: &str = "lz4-sys";

/// Environment variable with the directory of a compiled RocksDB. If the user has set it, this
/// module compiles nothing.
pub const LIB_DIR: &str = "ROCKSDB_LIB_DIR";
/// Environment variable that selects static linking.
pub const STATIC: &str = "ROCKSDB_STATIC";

/// Path of the configuration file, relative to the workspace.
const CONFIG: &str = ".cargo/rocksdb.toml";

/// Memory that one compiler process needs, measured with GCC 12, in bytes.
const COMPILER_BYTES: u64 = 2_300 << 20;
/// Disk space for the object files and the archive, in bytes.
const DISK_BYTES: u64 = 400 << 20;

/// Optimisation for development. With `-O2`, the first build on each machine would take 20 %
/// longer.
const DEVELOPMENT: &[&str] = &["-O1"];
/// Optimisation for releases, as in RocksDB's own Makefile.
pub const RELEASE: &[&str] = &["-O2"];

/// Flags for all platforms.
const FLAGS: &[&str] = &[
    "-w",
    "-fPIC",
    "-ffunction-sections",
    "-fdata-sections",
    "-std=c++20",
    "-include",
    "cstdint",
    "-DLZ4=1",
    "-DNDEBUG=1",
    "-DHAVE_ALIGNED_NEW",
    "-DHAVE_UINT128_EXTENSION",
    "-DROCKSDB_PLATFORM_POSIX",
    "-DROCKSDB_LIB_IO_POSIX",
];
const LINUX_FLAGS: &[&str] = &[
    "-DOS_LINUX",
    "-DROCKSDB_SCHED_GETCPU_PRESENT",
    "-DROCKSDB_AUXV_GETAUXVAL_PRESENT",
    "-DROCKSDB_FALLOCATE_PRESENT",
    "-DROCKSDB_RANGESYNC_PRESENT",
];
const MACOS_FLAGS: &[&str] = &["-DOS_MACOSX"];

/// Makes cargo link a compiled RocksDB, and compiles it if necessary.
pub fn ensure(workspace: &Workspace) -> Result<()> {
    if env::var_os(LIB_DIR).is_some() && !workspace.rocksdb_is_ours() {
        return Ok(());
    }
    let Some(library) = Library::for_this_machine(workspace, DEVELOPMENT)? else {
        return Ok(());
    };
    library.ensure(workspace)?;
    write_if_changed(&workspace.root().join(CONFIG), &library.cargo_config()?)
}

/// Returns true if the value of [`LIB_DIR`] comes from `.cargo/rocksdb.toml`, whose variables
/// `cargo run` passes to this program, and not from the user.
pub fn is_configured(root: &Path) -> bool {
    let config = fs::read_to_string(root.join(CONFIG)).unwrap_or_default();
    env::var(LIB_DIR).is_ok_and(|dir| config.contains(&format!("{dir:?}")))
}

/// A compiled RocksDB.
pub struct Library {
    compiler: PathBuf,
    flags: Vec<String>,
    /// Directory of the library. Its name depends on the version, the compiler and the flags.
    dir: PathBuf,
    version: String,
}

impl Library {
    /// Returns the library for this machine's compiler with additional flags. Returns none on
    /// platforms where this was never tested; the crate then compiles RocksDB itself.
    pub fn for_this_machine(workspace: &Workspace, more_flags: &[&str]) -> Result<Option<Library>> {
        let platform = match env::consts::OS {
            "linux" => LINUX_FLAGS,
            "macos" => MACOS_FLAGS,
            _ => return Ok(None),
        };
        let compiler: PathBuf = env::var_os("CXX").unwrap_or_else(|| "c++".into()).into();
        let flags = [FLAGS, platform, baseline(env::consts::ARCH), more_flags].concat();
        let version = locked_version(workspace.root(), CRATE)?;
        let key = format!("{flags:?} {}", compiler_version(&compiler)?);
        let dir = cache_dir()?.join(format!("rocksdb-{version}-{:016x}", fnv1a(&key)));
        Ok(Some(Library {
            compiler,
            flags: flags.into_iter().map(str::to_owned).collect(),
            dir,
            version,
        }))
    }

    /// Returns the directory for `ROCKSDB_LIB_DIR`.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Compiles the library if it does not exist. If an earlier run was interrupted, its complete
    /// object files are used again. Files get their final names only when they are complete.
    pub fn ensure(&self, workspace: &Workspace) -> Result<()> {
        if self.is_complete() {
            return Ok(());
        }
        fs::create_dir_all(&self.dir)
            .with_context(|| format!("cannot create {}", self.dir.display()))?;
        let lock_path = self.dir.join("lock");
        let lock = File::create(&lock_path)
            .with_context(|| format!("cannot create {}", lock_path.display()))?;
        lock.lock()
            .with_context(|| format!("cannot lock {}", lock_path.display()))?;
        if self.is_complete() {
            return Ok(());
        }
        self.compile(&Sources::locate(workspace)?)
    }

    fn archive(&self) -> PathBuf {
        self.dir.join("librocksdb.a")
    }

    /// Returns the path of a file with the size of the archive, which detects a truncated archive.
    fn stamp(&self) -> PathBuf {
        self.dir.join("complete")
    }

    fn is_complete(&self) -> bool {
        let size = fs::metadata(self.archive()).map(|archive| archive.len().to_string());
        matches!((size, fs::read_to_string(self.stamp())), (Ok(size), Ok(stamp)) if size == stamp)
    }

    fn compile(&self, sources: &Sources) -> Result<()> {
        self.check_compiler()?;
        check_room(&self.dir)?;
        let cores = thread::available_parallelism().map_or(1, usize::from);
        let jobs = cores.min(compilers_that_fit()).max(1);
        let parts = sources.parts((jobs * 3).clamp(6, 32))?;
        eprintln!(
            "xtask: compiling RocksDB {} into {}; this happens once per machine and takes about 10 \
             minutes of CPU time",
            self.version,
            self.dir.display()
        );
        let next = AtomicUsize::new(0);
        let failure = Mutex::new(None);
        thread::scope(|scope| {
            for _ in 0..jobs {
                scope.spawn(|| {
                    while let Some(part) = parts.get(next.fetch_add(1, Ordering::Relaxed)) {
                        if let Err(error) = self.compile_part(sources, part) {
                            // Report only the first failure. The others probably have the same
                            // cause.
                            next.store(parts.len(), Ordering::Relaxed);
                            if let Ok(mut failure) = failure.lock() {
                                failure.get_or_insert(error);
                            }
                        }
                    }
                });
            }
        });
        if let Ok(Some(error)) = failure.into_inner() {
            return Err(error);
        }
        self.pack(&parts)
    }

    fn compile_part(&self, sources: &Sources, part: &Part) -> Result<()> {
        let object = self.dir.join(part.object_name());
        if object.is_file() {
            return Ok(());
        }
        let text = self.dir.join(format!("{}.cc", part.name()));
        let unfinished = self.dir.join(format!("{}.unfinished", part.name()));
        fs::write(&text, &part.text).with_context(|| format!("cannot write {}", text.display()))?;
        let output = Command::new(&self.compiler)
            .args(&self.flags)
            .args(sources.include_flags())
            .arg("-c")
            .arg(&text)
            .arg("-o")
            .arg(&unfinished)
            .current_dir(&sources.rocksdb)
            .stdin(Stdio::null())
            .output()
            .with_context(|| format!("cannot start {}", self.compiler.display()))?;
        if !output.status.success() {
            let messages = String::from_utf8_lossy(&output.stderr);
            let first: Vec<&str> = messages.lines().take(20).collect();
            bail!(
                "{} could not compile RocksDB ({}); the next run continues from here:\n{}",
                self.compiler.display(),
                output.status,
                first.join("\n")
            );
        }
        fs::rename(&unfinished, &object)
            .with_context(|| format!("cannot create {}", object.display()))
    }

    fn pack(&self, parts: &[Part]) -> Result<()> {
        let unfinished = self.dir.join("librocksdb.a.unfinished");
        remove_if_there(&unfinished)?;
        let mut pack = Command::new("ar");
        pack.arg("crs").arg(&unfinished);
        pack.args(parts.iter().map(Part::object_name));
        cargo::run(pack.current_dir(&self.dir))?;
        let archive = File::open(&unfinished)?;
        // Write the stamp only after the archive is on disk.
        archive.sync_all()?;
        let size = archive.metadata()?.len();
        fs::rename(&unfinished, self.archive())?;
        fs::write(self.stamp(), size.to_string())?;
        for part in parts {
            remove_if_there(&self.dir.join(part.object_name()))?;
            remove_if_there(&self.dir.join(format!("{}.cc", part.name())))?;
        }
        Ok(())
    }

    /// Tests the compiler. An old one would fail after a minute with many unclear errors.
    fn check_compiler(&self) -> Result<()> {
        let probe = self.dir.join("probe.cc");
        fs::write(
            &probe,
            "#include <concepts>\n#include <span>\nint main() {}\n",
        )
        .with_context(|| format!("cannot write {}", probe.display()))?;
        let output = Command::new(&self.compiler)
            .args(["-std=c++20", "-fsyntax-only"])
            .arg(&probe)
            .output()
            .with_context(|| format!("cannot start {}", self.compiler.display()))?;
        remove_if_there(&probe)?;
        if !output.status.success() {
            bail!(
                "{} cannot compile C++20, which RocksDB needs: install GCC 11, Clang 14 or newer, \
                 or set CXX to such a compiler\n{}",
                self.compiler.display(),
                String::from_utf8_lossy(&output.stderr).trim()
            );
        }
        Ok(())
    }

    fn cargo_config(&self) -> Result<String> {
        let dir = self.dir.to_str().context(
            "the path of the cache directory is not UTF-8: set DUET_BUILD_CACHE to another \
             directory",
        )?;
        Ok(format!(
            "# Written by `cargo xtask setup`. Without this file cargo compiles RocksDB by itself.\n\
             [env]\n{LIB_DIR} = {dir:?}\n{STATIC} = \"1\"\n"
        ))
    }
}

/// Directories of the unpacked sources.
struct Sources {
    rocksdb: PathBuf,
    lz4_headers: PathBuf,
}

impl Sources {
    fn locate(workspace: &Workspace) -> Result<Sources> {
        workspace.cargo("fetch", &["--locked", "--quiet"]).context(
            "cannot download the dependencies: check the network and the proxy settings of cargo",
        )?;
        let metadata = workspace.output("metadata", &["--format-version", "1", "--locked"])?;
        Ok(Sources {
            rocksdb: source_dir(&metadata, CRATE)?,
            lz4_headers: source_dir(&metadata, LZ4_CRATE)?.join("liblz4/lib"),
        })
    }

    fn include_flags(&self) -> Vec<String> {
        let lz4 = format!("-I{}", self.lz4_headers.display());
        ["-Irocksdb/include", "-Irocksdb", "-I."]
            .map(str::to_owned)
            .into_iter()
            .chain([lz4])
            .collect()
    }

    /// Divides the sources into `count` parts of similar size.
    fn parts(&self, count: usize) -> Result<Vec<Part>> {
        let list = self.rocksdb.join("rocksdb_lib_sources.txt");
        let list =
            fs::read_to_string(&list).with_context(|| format!("cannot read {}", list.display()))?;
        // The crate `librocksdb-sys` has its own version of this file, which contains the version
        // number.
        let files = list
            .split_whitespace()
            .filter(|file| *file != "util/build_version.cc")
            .map(|file| {
                Ok((
                    file,
                    fs::metadata(self.rocksdb.join("rocksdb").join(file))?.len(),
                ))
            })
            .collect::<Result<Vec<_>>>()
            .context(
                "a source file of RocksDB is missing: run `cargo clean`, or remove the crate \
                      from cargo's registry directory",
            )?;
        let mut parts = divide(&files, count);
        parts.push(Part::new(parts.len(), &["build_version.cc".to_owned()]));
        Ok(parts)
    }
}

/// A large file that includes some of the sources.
struct Part {
    number: usize,
    text: String,
}

impl Part {
    fn new(number: usize, files: &[String]) -> Part {
        let text = files
            .iter()
            .map(|file| format!("#include \"{file}\"\n"))
            .collect();
        Part { number, text }
    }

    fn name(&self) -> String {
        format!("part-{:02}", self.number)
    }

    /// Returns the name of the object file. It contains a hash of the text, so that parts with
    /// different contents have different names.
    fn object_name(&self) -> String {
        format!("{}-{:016x}.o", self.name(), fnv1a(&self.text))
    }
}

/// Divides a list of files with their sizes into `count` parts of similar size.
fn divide(files: &[(&str, u64)], count: usize) -> Vec<Part> {
    let total: u64 = files.iter().map(|(_, size)| size).sum();
    let mut texts: Vec<Vec<String>> = vec![Vec::new(); count];
    let mut before = 0;
    for (file, size) in files {
        // Parts have about the same number of bytes. A file that crosses a boundary belongs to the
        // part with its middle.
        let middle = before + size / 2;
        let part = (middle * count as u64 / total.max(1)) as usize;
        texts[part.min(count - 1)].push(format!("rocksdb/{file}"));
        before += size;
    }
    let texts = texts.iter().filter(|files| !files.is_empty());
    texts
        .enumerate()
        .map(|(number, files)| Part::new(number, files))
        .collect()
}

/// Returns the flags for the oldest supported CPU.
fn baseline(arch: &str) -> &'static [&'static str] {
    match arch {
        "x86_64" => &["-msse2"],
        _ => &[],
    }
}

/// Returns the directory of a package from the output of `cargo metadata`.
fn source_dir(metadata: &str, package: &str) -> Result<PathBuf> {
    let paths = metadata.split("\"manifest_path\":\"").skip(1);
    let mut paths = paths.filter_map(|rest| rest.split_once('"').map(|(path, _)| path));
    let manifest = paths.find(|path| {
        let dir = Path::new(path).parent().and_then(Path::file_name);
        dir.and_then(|dir| dir.to_str()).is_some_and(|dir| {
            let version = dir
                .strip_prefix(package)
                .and_then(|rest| rest.strip_prefix('-'));
            version.is_some_and(|version| version.starts_with(|c: char| c.is_ascii_digit()))
        })
    });
    let manifest =
        manifest.with_context(|| format!("cargo metadata lists no sources of {package}"))?;
    Ok(Path::new(manifest).with_file_name(""))
}

/// Returns the version of a package in Cargo.lock.
fn locked_version(root: &Path, package: &str) -> Result<String> {
    let lock = root.join("Cargo.lock");
    let lock =
        fs::read_to_string(&lock).with_context(|| format!("cannot read {}", lock.display()))?;
    let entry = format!("name = \"{package}\"\nversion = \"");
    let version = lock
        .split_once(&entry)
        .and_then(|(_, rest)| rest.split_once('"'));
    let (version, _) = version.with_context(|| format!("Cargo.lock has no {package}"))?;
    // RocksDB's own version follows the plus sign, as in 0.19.0+11.8.1.
    Ok(version.rsplit('+').next().unwrap_or(version).to_owned())
}

fn compiler_version(compiler: &Path) -> Result<String> {
    let output = Command::new(compiler)
        .arg("--version")
        .output()
        .with_context(|| format!("cannot start the C++ compiler {}", compiler.display()))?;
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Returns `DUET_BUILD_CACHE`, or `duet` in the user's cache directory.
pub fn cache_dir() -> Result<PathBuf> {
    if let Some(dir) = env::var_os("DUET_BUILD_CACHE") {
        return std::path::absolute(dir).context("DUET_BUILD_CACHE is empty");
    }
    if let Some(dir) = env::var_os("XDG_CACHE_HOME").map(PathBuf::from)
        && dir.is_absolute()
    {
        return Ok(dir.join("duet"));
    }
    let home = env::var_os("HOME").context("HOME is not set: set DUET_BUILD_CACHE instead")?;
    Ok(Path::new(&home).join(".cache/duet"))
}

/// Returns the number of compiler processes that fit into the free memory. No limit if that is
/// unknown.
fn compilers_that_fit() -> usize {
    let memory = fs::read_to_string("/proc/meminfo").unwrap_or_default();
    let available = memory
        .lines()
        .find_map(|line| line.strip_prefix("MemAvailable:"));
    let kib = available.and_then(|rest| rest.trim().strip_suffix(" kB")?.parse::<u64>().ok());
    kib.map_or(usize::MAX, |kib| (kib * 1024 / COMPILER_BYTES) as usize)
}

/// Returns an error if there is too little free disk space. The compiler's own error would be
/// unclear.
fn check_room(dir: &Path) -> Result<()> {
    let output = Command::new("df").arg("-Pk").arg(dir).output();
    let listing = output.map(|output| String::from_utf8_lossy(&output.stdout).into_owned());
    let free = listing.ok().and_then(|listing| free_bytes(&listing));
    match free {
        Some(free) if free < DISK_BYTES => bail!(
            "{} has {} MiB free, but RocksDB needs {}: free some space, or set DUET_BUILD_CACHE to \
             a directory on another disk",
            dir.display(),
            free >> 20,
            DISK_BYTES >> 20
        ),
        _ => Ok(()),
    }
}

/// Returns the available space from the output of `df -Pk` for one directory.
fn free_bytes(listing: &str) -> Option<u64> {
    let fields: Vec<&str> = listing.lines().nth(1)?.split_whitespace().collect();
    // Device names may contain spaces, so count the fields from the end: available, capacity, mount
    // point.
    let capacity = fields.iter().rposition(|field| field.ends_with('%'))?;
    Some(fields.get(capacity.checked_sub(1)?)?.parse::<u64>().ok()? * 1024)
}

/// Returns the 64-bit FNV-1a hash. The standard library's hash may change with the Rust version,
/// which would compile RocksDB again.
fn fnv1a(text: &str) -> u64 {
    text.bytes().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    })
}

fn remove_if_there(path: &Path) -> Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            Err(error).with_context(|| format!("cannot remove {}", path.display()))
        }
        _ => Ok(()),
    }
}

/// Writes a file unless it already has this text. Its file time then stays the same, so cargo does
/// not build again.
fn write_if_changed(path: &Path, text: &str) -> Result<()> {
    if fs::read_to_string(path).is_ok_and(|present| present == text) {
        return Ok(());
    }
    fs::write(path, text).with_context(|| format!("cannot write {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dist::install_tests::write_program;

    #[test]
    fn sources_are_divided_by_size() {
        let files = [("a.cc", 10), ("b.cc", 10), ("c.cc", 70), ("d.cc", 10)];
        let parts = divide(&files, 2);
        let texts: Vec<&str> = parts.iter().map(|part| part.text.as_str()).collect();
        assert_eq!(
            texts,
            [
                "#include \"rocksdb/a.cc\"\n#include \"rocksdb/b.cc\"\n",
                "#include \"rocksdb/c.cc\"\n#include \"rocksdb/d.cc\"\n",
            ]
        );
        assert_eq!(divide(&files, 100).len(), 4);
    }

    #[test]
    fn names_of_objects_depend_on_their_contents() {
        let part = |file: &str| Part::new(3, &[file.to_owned()]).object_name();
        assert!(part("a.cc").starts_with("part-03-"));
        assert_ne!(part("a.cc"), part("b.cc"));
    }

    #[test]
    fn sources_are_found_in_the_metadata_of_cargo() {
        let metadata = r#"{"manifest_path":"/r/lz4-sys-1.11.1/Cargo.toml","x":1},
            {"manifest_path":"/r/librocksdb-sys-0.19.0+11.8.1/Cargo.toml"}"#;
        let dir = source_dir(metadata, "librocksdb-sys").unwrap();
        assert_eq!(dir, Path::new("/r/librocksdb-sys-0.19.0+11.8.1/"));
        assert!(source_dir(metadata, "librocksdb").is_err());
    }

    #[test]
    fn free_space_is_read_although_a_name_contains_spaces() {
        let listing = "Filesystem 1024-blocks Used Available Capacity Mounted on\n\
                       //nas/my files 1000 400 600 40% /mnt/my files\n";
        assert_eq!(free_bytes(listing), Some(600 * 1024));
        assert_eq!(free_bytes(""), None);
    }

    #[test]
    fn a_truncated_archive_is_detected() {
        let dir = env::temp_dir().join(format!("xtask-rocksdb-{}", std::process::id()));
        fs::create_dir_all(&dir).unwrap();
        let library = Library {
            compiler: "c++".into(),
            flags: Vec::new(),
            dir: dir.clone(),
            version: "1".into(),
        };
        assert!(!library.is_complete());
        fs::write(library.archive(), "archive").unwrap();
        assert!(!library.is_complete());
        fs::write(library.stamp(), "7").unwrap();
        assert!(library.is_complete());
        fs::write(library.archive(), "arch").unwrap();
        assert!(!library.is_complete());
        fs::remove_dir_all(&dir).unwrap();
    }

    /// Returns a fake compiler that creates the requested file, and fails while the file `broken`
    /// exists.
    #[cfg(unix)]
    fn fake_compiler(dir: &Path) -> PathBuf {
        let script = "#!/bin/sh\n\
            case \"$*\" in *-fsyntax-only*) exit 0 ;; esac\n\
            for last; do :; done\n\
            echo \"$last\" >> \"$(dirname \"$0\")/calls\"\n\
            case \"$last\" in *part-01*) if [ -e \"$(dirname \"$0\")/broken\" ]; then\n\
            echo 'No space left on device' >&2; exit 1; fi ;; esac\n\
            echo object > \"$last\"\n";
        let path = dir.join("c++");
        write_program(&path, script);
        path
    }

    #[test]
    #[cfg(unix)]
    fn a_failed_run_continues() {
        let dir = env::temp_dir().join(format!("xtask-resume-{}", std::process::id()));
        let sources = Sources {
            rocksdb: dir.join("sources"),
            lz4_headers: dir.clone(),
        };
        fs::create_dir_all(sources.rocksdb.join("rocksdb")).unwrap();
        let names: Vec<String> = (0..40).map(|number| format!("{number}.cc")).collect();
        fs::write(
            sources.rocksdb.join("rocksdb_lib_sources.txt"),
            names.join("\n"),
        )
        .unwrap();
        for name in &names {
            fs::write(sources.rocksdb.join("rocksdb").join(name), "int x;\n").unwrap();
        }
        let library = Library {
            compiler: fake_compiler(&dir),
            flags: Vec::new(),
            dir: dir.join("cache"),
            version: "1".into(),
        };
        fs::create_dir(&library.dir).unwrap();
        fs::write(dir.join("broken"), "").unwrap();

        let error = library.compile(&sources).unwrap_err().to_string();
        assert!(error.contains("No space left on device"), "{error}");
        assert!(!library.is_complete());

        fs::remove_file(dir.join("broken")).unwrap();
        library.compile(&sources).unwrap();
        assert!(library.is_complete());
        let calls = fs::read_to_string(dir.join("calls")).unwrap();
        let times = |part: &str| calls.lines().filter(|call| call.contains(part)).count();
        assert_eq!((times("part-00"), times("part-01")), (1, 2));
        fs::remove_dir_all(&dir).unwrap();
    }
}
