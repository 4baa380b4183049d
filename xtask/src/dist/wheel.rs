//! Creates the wheel `duetdb_server-VERSION-py3-none-PLATFORM.whl`.
//!
//! It contains the binary as a script, which pip copies to the programs of the environment.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use anyhow::{Context, Result, bail};

use super::{Release, SERVER_FILES, SERVER_SUMMARY, output, put, read, recreate};

/// Libraries that every system has on which a `manylinux` wheel may be installed (PEP 600).
const MANYLINUX_LIBRARIES: &[&str] = &[
    "ld-linux-aarch64.so.1",
    "ld-linux-x86-64.so.2",
    "libc.so.6",
    "libdl.so.2",
    "libgcc_s.so.1",
    "libm.so.6",
    "libpthread.so.0",
    "librt.so.1",
    "libstdc++.so.6",
    "libz.so.1",
];
/// The minor version of the oldest glibc that has a `manylinux` tag on every architecture.
const GLIBC_MIN: u32 = 17;
/// Pairs of N and M: distributions with glibc 2.M or newer have the symbols `GLIBCXX_3.4.N`.
const GLIBC_BY_GLIBCXX: &[(u32, u32)] =
    &[(19, 17), (24, 28), (28, 31), (29, 34), (30, 35), (33, 39)];

/// Writes the wheel into `dir` and returns its path. `python` is the interpreter that packs it.
pub fn write(release: &Release, root: &Path, python: &Path, dir: &Path) -> Result<PathBuf> {
    let version = version(&release.version)?;
    let name = format!("duetdb_server-{version}");
    let tree = dir.join("wheel.tmp");
    recreate(&tree)?;
    let script = format!("{name}.data/scripts/duet");
    put(&tree, &script, 0o755, release.binary())?;
    let tag = format!(
        "py3-none-{}",
        platform(&release.target, &tree.join(script))?
    );

    let readme = fs::read_to_string(root.join(SERVER_FILES).join("README.md"))?;
    let metadata = format!(
        "Metadata-Version: 2.4\n\
         Name: duetdb-server\n\
         Version: {version}\n\
         Summary: {SERVER_SUMMARY}\n\
         License-Expression: Apache-2.0\n\
         License-File: LICENSE\n\
         Description-Content-Type: text/markdown\n\n\
         {readme}"
    );
    let wheel =
        format!("Wheel-Version: 1.0\nGenerator: xtask\nRoot-Is-Purelib: false\nTag: {tag}\n");
    for (file, contents) in [
        ("METADATA", metadata.into_bytes()),
        ("WHEEL", wheel.into_bytes()),
        ("licenses/LICENSE", read(&root.join("LICENSE"))?),
    ] {
        put(&tree, &format!("{name}.dist-info/{file}"), 0o644, &contents)?;
    }

    let path = dir.join(format!("{name}-{tag}.whl"));
    let level = if release.is_debug_build() { "0" } else { "9" };
    let mut pack = Command::new(python);
    pack.arg(root.join("xtask/src/dist/pack_wheel.py"));
    pack.arg(&tree).arg(&path);
    output(pack.args([&release.time.to_string(), level]))?;
    fs::remove_dir_all(&tree)?;
    Ok(path)
}

/// Returns the version in Python's form (PEP 440), such as `1.2.3rc1` for `1.2.3-rc.1`.
pub fn version(version: &str) -> Result<String> {
    let Some((release, pre)) = version.split_once('-') else {
        return Ok(version.to_owned());
    };
    for (word, short) in [("alpha.", "a"), ("beta.", "b"), ("rc.", "rc")] {
        if let Some(Ok(number)) = pre.strip_prefix(word).map(str::parse::<u32>) {
            return Ok(format!("{release}{short}{number}"));
        }
    }
    bail!("a wheel cannot have the version {version}: end it with -alpha.N, -beta.N or -rc.N")
}

/// Returns the tag of the systems on which `binary` runs.
fn platform(target: &str, binary: &Path) -> Result<String> {
    if let Some(architecture) = target.strip_suffix("-unknown-linux-gnu") {
        let mut readelf = Command::new("readelf");
        readelf.args(["--dynamic", "--version-info", "--wide"]);
        let needs = output(readelf.arg(binary).env("LC_ALL", "C"))?;
        return Ok(match oldest_glibc(&needs) {
            Some(minor) => format!("manylinux_2_{minor}_{architecture}"),
            // This tag promises nothing. pip installs such a file, and PyPI refuses it.
            None => format!("linux_{architecture}"),
        });
    }
    let architecture = target
        .strip_suffix("-apple-darwin")
        .with_context(|| format!("there is no wheel for {target}"))?;
    // The compilers read this variable too. Since macOS 11, tags have only the major version.
    let oldest = env::var("MACOSX_DEPLOYMENT_TARGET").unwrap_or_default();
    let major = oldest.split('.').next().and_then(|text| text.parse().ok());
    let major: u32 = major.unwrap_or(0).max(11);
    let architecture = architecture.replace("aarch64", "arm64");
    Ok(format!("macosx_{major}_0_{architecture}"))
}

/// Returns the minor version of the oldest glibc whose distributions have all the libraries and
/// symbols in this output of `readelf`, or `None` if no version guarantees them.
fn oldest_glibc(needs: &str) -> Option<u32> {
    let mut oldest = GLIBC_MIN;
    for line in needs.lines() {
        if let Some((_, library)) = line.split_once("Shared library: [")
            && !MANYLINUX_LIBRARIES.contains(&library.trim_end_matches(']'))
        {
            return None;
        }
        let Some((_, symbols)) = line.split_once("Name: ") else {
            continue;
        };
        let number = |prefix| {
            let rest = symbols.strip_prefix(prefix)?;
            rest.split(['.', ' ']).next()?.parse::<u32>().ok()
        };
        if let Some(minor) = number("GLIBC_2.") {
            oldest = oldest.max(minor);
        } else if let Some(needed) = number("GLIBCXX_3.4.") {
            let (_, minor) = GLIBC_BY_GLIBCXX.iter().find(|(has, _)| *has >= needed)?;
            oldest = oldest.max(*minor);
        } else if symbols.starts_with("GLIBC_ABI_DT_RELR") {
            oldest = oldest.max(36);
        }
    }
    Some(oldest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prerelease_has_the_form_of_python() {
        assert_eq!(version("1.2.3").unwrap(), "1.2.3");
        assert_eq!(version("1.2.3-rc.1").unwrap(), "1.2.3rc1");
        assert_eq!(version("1.2.3-beta.12").unwrap(), "1.2.3b12");
        assert!(version("1.2.3-nightly").is_err());
    }

    #[test]
    fn the_tag_covers_the_newest_symbol_and_every_library() {
        let glibc = |library: &str, symbols: &[&str]| {
            let mut needs = format!(" 0x01 (NEEDED)   Shared library: [{library}]\n");
            for name in symbols {
                needs += &format!("  0x0050:   Name: {name}  Flags: none  Version: 18\n");
            }
            oldest_glibc(&needs)
        };
        let libc = "libc.so.6";
        assert_eq!(glibc(libc, &["GLIBC_2.2.5"]), Some(17));
        assert_eq!(glibc(libc, &["GLIBC_2.34", "GLIBC_2.9"]), Some(34));
        assert_eq!(glibc(libc, &["GLIBC_2.34", "GLIBCXX_3.4.30"]), Some(35));
        assert_eq!(glibc(libc, &["GLIBC_2.38", "GLIBCXX_3.4"]), Some(38));
        assert_eq!(glibc(libc, &["GLIBC_ABI_DT_RELR"]), Some(36));
        assert_eq!(glibc(libc, &["GLIBCXX_3.4.99"]), None);
        assert_eq!(glibc("librocksdb.so.9", &["GLIBC_2.34"]), None);
    }
}
