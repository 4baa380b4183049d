//! Installs the server's wheel and npm packages with pip and npm, without a registry.

use std::io::{BufRead, BufReader};
use std::os::unix::process::ExitStatusExt;

use super::install_tests::write_program;
use super::*;

/// A script that replaces the binary and supports what `dist` and these tests need.
const DUET: &str = r#"#!/bin/sh
case "$1" in
  --version) echo duet 9.8.7-rc.1 ;;
  man-pages) echo page >"$2/duet.1" ;;
  fail) printf '%s|' "$@"; cat; exit 42 ;;
  serve) echo $$; exec cat ;;
esac
"#;

struct Fixture {
    root: PathBuf,
    dir: PathBuf,
    release: Release,
}

impl Fixture {
    /// Prepares a release of `binary`, or of [`DUET`].
    fn new(name: &str, binary: Option<&Path>) -> Fixture {
        let root = Workspace::locate().unwrap().root().to_path_buf();
        let dir = env::temp_dir().join(format!("xtask {name} {}", std::process::id()));
        recreate(&dir).unwrap();
        let native = dir.join("duet");
        write_program(&native, DUET);
        let (binary, target) = (binary.unwrap_or(&native), host_target().unwrap());
        let release = Release::collect(&root, binary, &native, target, &dir).unwrap();
        Fixture { root, dir, release }
    }

    fn npm_install(&self, options: &[&str], packages: &[&Path]) {
        fs::write(self.dir.join("package.json"), "{}").unwrap();
        let mut npm = Command::new("npm");
        npm.args(["install", "--offline", "--no-audit", "--cache", "cache"]);
        output(npm.args(options).args(packages).current_dir(&self.dir)).unwrap();
    }

    fn npm_packages(&self) -> (PathBuf, PathBuf) {
        let Fixture { root, dir, release } = self;
        (
            npm::write_command(release, root, false, dir).unwrap(),
            npm::write_binary(release, root, dir).unwrap(),
        )
    }
}

impl Drop for Fixture {
    fn drop(&mut self) {
        fs::remove_dir_all(&self.dir).unwrap();
    }
}

#[test]
fn the_command_of_npm_becomes_the_binary() {
    let fixture = Fixture::new("npm", None);
    let (command, binary) = fixture.npm_packages();
    fixture.npm_install(&[], &[&command, &binary]);
    fixture.npm_install(&["--global", "--prefix", "global"], &[&command, &binary]);

    for duet in ["node_modules/.bin/duet", "global/bin/duet"] {
        let duet = fixture.dir.join(duet);
        let input = fs::File::open(fixture.dir.join("package.json")).unwrap();
        let mut fail = Command::new(&duet);
        let failed = fail.args(["fail", "a b", ""]).stdin(input).output();
        let failed = failed.unwrap();
        assert_eq!(failed.status.code(), Some(42));
        assert!(failed.stdout.starts_with(b"fail|a b||{"), "{failed:?}");

        let mut serve = Command::new(&duet);
        serve.arg("serve").stdin(Stdio::piped());
        let mut server = serve.stdout(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(server.stdout.take().unwrap()).lines();
        assert_eq!(lines.next().unwrap().unwrap(), server.id().to_string());
        server.kill().unwrap();
        assert_eq!(server.wait().unwrap().signal(), Some(9));
    }

    let import = "import { binary } from 'duetdb-server'; process.stdout.write(binary)";
    let mut node = Command::new("node");
    node.args(["--input-type=module", "--eval", import]);
    let path = output(node.current_dir(&fixture.dir)).unwrap();
    assert_eq!(fs::read_to_string(path).unwrap(), DUET);
}

#[test]
fn the_command_of_npm_names_a_missing_package() {
    let fixture = Fixture::new("npm-missing", None);
    fixture.npm_install(&[], &[&fixture.npm_packages().0]);
    let duet = fixture.dir.join("node_modules/.bin/duet");
    let failed = Command::new(duet).output().unwrap();
    assert_eq!(failed.status.code(), Some(1));
    let error = String::from_utf8(failed.stderr).unwrap();
    assert!(
        error.starts_with("error: the package duetdb-server-"),
        "{error}"
    );
}

#[test]
fn only_a_published_command_depends_on_other_platforms() {
    let Fixture { root, dir, release } = &Fixture::new("npm-platforms", None);
    for (all_platforms, count) in [(false, 1), (true, 3)] {
        let package = npm::write_command(release, root, all_platforms, dir).unwrap();
        let mut tar = Command::new("tar");
        let manifest = output(tar.arg("-xzOf").arg(package).arg("package/package.json"));
        assert_eq!(manifest.unwrap().matches("duetdb-server-").count(), count);
    }
}

#[test]
fn pip_installs_the_binary_as_a_program() {
    // The tag of the wheel needs a real binary, so use that of this test.
    let binary = env::current_exe().unwrap();
    let Fixture { root, dir, release } = &Fixture::new("wheel", Some(&binary));
    let python = crate::sdk::install(root).unwrap().join("python");
    let wheel = wheel::write(release, root, &python, dir).unwrap();
    let name = wheel.file_name().unwrap().to_str().unwrap();
    assert!(name.starts_with("duetdb_server-9.8.7rc1-py3-none-ma"));

    let mut pip = Command::new(python);
    pip.args(["-m", "pip", "install", "--quiet", "--no-index", "--target"]);
    output(pip.arg(dir.join("installed")).arg(&wheel)).unwrap();
    let tests = output(Command::new(dir.join("installed/bin/duet")).arg("--list"));
    assert!(tests.unwrap().contains("pip_installs_the_binary"));

    write_checksums(release, dir).unwrap();
    let sums = fs::read_to_string(dir.join(CHECKSUMS)).unwrap();
    assert!(sums.contains(name), "{sums}");
}
