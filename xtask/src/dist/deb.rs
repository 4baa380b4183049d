//! Creates the Debian package `duet_VERSION_ARCHITECTURE.deb`.
//!
//! The package contains the files of the archive at Debian's paths, and the maintainer scripts from
//! deploy/debian. `dpkg-shlibdeps` determines the required libraries, which depend on the build
//! system.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::{Release, output, put, read, recreate};
use crate::{cargo, setup};

/// Paths of the archive's files in the package. A directory ends with `/`.
const PLACES: &[(&str, &str)] = &[
    ("LICENSE", "usr/share/doc/duet/copyright"),
    ("README.md", "usr/share/doc/duet/README.md"),
    ("bin/", "usr/bin/"),
    ("deploy/duet.env", ENVIRONMENT),
    ("deploy/duet.service", "usr/lib/systemd/system/duet.service"),
    ("deploy/duet.toml", "usr/share/doc/duet/examples/duet.toml"),
    (
        "share/zsh/site-functions/",
        "usr/share/zsh/vendor-completions/",
    ),
    ("share/", "usr/share/"),
];
/// Configuration file of the service. It contains secrets, so only root may read it. An upgrade of
/// the package keeps the administrator's changes.
const ENVIRONMENT: &str = "etc/duet.env";

/// Texts in deploy/duet.service with their replacements in the package. The binary has another
/// path. The user is permanent, so that `duet cluster recover` can run as the owner of the data
/// while the service is stopped.
const UNIT_CHANGES: &[(&str, &str)] = &[
    ("ExecStart=/usr/local/bin/duet", "ExecStart=/usr/bin/duet"),
    (
        "# systemd creates the user and its data directory at the start.\nDynamicUser=yes\n",
        "# The package creates this user; systemd creates the data directory for it.\nUser=duet\n",
    ),
];

/// Returns the reason why this machine cannot create a package for `target`, if there is one.
pub fn missing(target: &str) -> Option<String> {
    let Some(wanted) = architecture(target) else {
        return Some(format!("Debian does not run on {target}"));
    };
    for tool in ["dpkg-deb", "dpkg-shlibdeps"] {
        if !setup::on_path(&[tool]) {
            return Some(format!(
                "{tool} is missing; install Debian's package dpkg-dev"
            ));
        }
    }
    let here = output(Command::new("dpkg").arg("--print-architecture")).unwrap_or_default();
    let here = here.trim();
    (here != wanted).then(|| format!("a package for {wanted} cannot be created on {here}"))
}

fn architecture(target: &str) -> Option<&'static str> {
    match target {
        "x86_64-unknown-linux-gnu" => Some("amd64"),
        "aarch64-unknown-linux-gnu" => Some("arm64"),
        _ => None,
    }
}

/// Returns the version in Debian's form, in which `~` sorts a pre-release before its release.
pub fn version(version: &str) -> String {
    version.replacen('-', "~", 1)
}

/// Writes the package into `dir` and returns its path.
pub fn write(release: &Release, root: &Path, dir: &Path) -> Result<PathBuf> {
    let architecture =
        architecture(&release.target).context("the target has no Debian architecture")?;
    let version = version(&release.version);
    let tree = dir.join("deb.tmp");
    recreate(&tree)?;
    for (path, file) in &release.files {
        let place = place(path).with_context(|| format!("{path} has no path in the package"))?;
        let unit = path == "deploy/duet.service";
        let contents = if unit {
            packaged_unit(&file.contents)?
        } else {
            file.contents.clone()
        };
        let mode = if place == ENVIRONMENT {
            0o600
        } else {
            file.mode
        };
        put(&tree, &place, mode, &contents)?;
    }
    let gzip = ["-n", "-9", "-r"];
    cargo::run(
        Command::new("gzip")
            .args(gzip)
            .arg(tree.join("usr/share/man")),
    )?;

    let control = control(release, &version, architecture, &libraries(&tree)?);
    put(&tree, "DEBIAN/control", 0o644, control.as_bytes())?;
    let conffiles = format!("/{ENVIRONMENT}\n");
    put(&tree, "DEBIAN/conffiles", 0o644, conffiles.as_bytes())?;
    for script in ["postinst", "prerm", "postrm"] {
        let contents = read(&root.join("deploy/debian").join(script))?;
        put(&tree, &format!("DEBIAN/{script}"), 0o755, &contents)?;
    }

    let path = dir.join(format!("duet_{version}_{architecture}.deb"));
    let mut build = Command::new("dpkg-deb");
    if release.is_debug_build() {
        build.arg("-Znone");
    }
    build.args(["--root-owner-group", "--build"]);
    build.arg(&tree).arg(&path);
    output(build.env("SOURCE_DATE_EPOCH", release.time.to_string()))?;
    fs::remove_dir_all(&tree)?;
    Ok(path)
}

/// Returns the control file of the package.
fn control(release: &Release, version: &str, architecture: &str, libraries: &str) -> String {
    let files = release.files.values();
    let kib: usize = files.map(|file| file.contents.len().div_ceil(1024)).sum();
    format!(
        "Package: duet\n\
         Version: {version}\n\
         Architecture: {architecture}\n\
         Maintainer: The Duet contributors\n\
         Section: database\n\
         Priority: optional\n\
         Installed-Size: {kib}\n\
         Depends: adduser, {libraries}\n\
         Description: replicated SQL database whose tables feed topics\n \
         Workers consume the changes of ordinary tables as a durable, ordered stream of\n \
         messages, and acknowledge them in the transaction that stores their results.\n"
    )
}

fn place(path: &str) -> Option<String> {
    PLACES.iter().find_map(|(from, to)| {
        let rest = path.strip_prefix(from)?;
        (rest.is_empty() || from.ends_with('/')).then(|| format!("{to}{rest}"))
    })
}

fn packaged_unit(unit: &[u8]) -> Result<Vec<u8>> {
    let mut unit = String::from_utf8(unit.to_vec()).context("deploy/duet.service is not UTF-8")?;
    for (from, to) in UNIT_CHANGES {
        ensure!(
            unit.matches(from).count() == 1,
            "deploy/duet.service must contain this text exactly once, because the package changes \
             it:\n{from}"
        );
        unit = unit.replace(from, to);
    }
    Ok(unit.into_bytes())
}

/// Returns the packages with the libraries that the binary needs, such as `libc6 (>= 2.34)`.
fn libraries(tree: &Path) -> Result<String> {
    // `dpkg-shlibdeps` only runs in the directory of a source package, so create one.
    let source = tree.with_extension("source");
    recreate(&source)?;
    let control = "Source: duet\n\nPackage: duet\nArchitecture: any\n";
    put(&source, "debian/control", 0o644, control.as_bytes())?;
    let binary = tree.join("usr/bin/duet");
    let mut find = Command::new("dpkg-shlibdeps");
    find.args(["--warnings=0", "-O"]).arg(binary);
    let found = output(find.current_dir(&source))?;
    fs::remove_dir_all(&source)?;
    let depends = found.trim().strip_prefix("shlibs:Depends=");
    Ok(depends
        .context("dpkg-shlibdeps found no libraries")?
        .to_owned())
}

#[cfg(test)]
mod tests {
    use std::env;

    use super::*;
    use crate::cargo::Workspace;
    use crate::dist::Release;
    use crate::dist::install_tests::write_program;

    #[test]
    fn a_prerelease_sorts_before_its_release() {
        assert_eq!(version("1.2.3-rc.1"), "1.2.3~rc.1");
        assert_eq!(version("1.2.3"), "1.2.3");
    }

    #[test]
    fn the_package_contains_every_file() {
        let root = Workspace::locate().unwrap().root().to_path_buf();
        let target = &format!("{}-unknown-linux-gnu", env::consts::ARCH);
        let dir = env::temp_dir().join(format!("xtask-deb-{}", std::process::id()));
        recreate(&dir).unwrap();
        let native = dir.join("duet");
        let script = "#!/bin/sh\n[ $1 != man-pages ] || echo page >$2/duet.1\necho duet 1.2.3\n";
        write_program(&native, script);
        // `dpkg-shlibdeps` needs a real binary, so use that of this test.
        let binary = env::current_exe().unwrap();
        let release = Release::collect(&root, &binary, &native, target.to_owned(), &dir).unwrap();
        for path in release.files.keys() {
            assert!(place(path).is_some(), "{path}");
        }
        packaged_unit(&release.files["deploy/duet.service"].contents).unwrap();

        assert_eq!(missing(target), None);
        let package = write(&release, &root, &dir).unwrap();
        let contents = output(Command::new("dpkg-deb").arg("--contents").arg(&package));
        let contents = contents.unwrap();
        for line in [
            "-rw------- root/root",
            "./etc/duet.env",
            "-rwxr-xr-x root/root",
            "./usr/bin/duet",
            "./usr/lib/systemd/system/duet.service",
            "./usr/share/man/man1/duet.1.gz",
            "./usr/share/zsh/vendor-completions/_duet",
        ] {
            assert!(contents.contains(line), "{line} in\n{contents}");
        }
        let depends = output(
            Command::new("dpkg-deb")
                .arg("-f")
                .arg(&package)
                .arg("Depends"),
        );
        assert!(depends.unwrap().contains("libc6 (>= "));
        fs::remove_dir_all(&dir).unwrap();
    }
}
