//! Finds the `duet` binary to test.

use std::path::PathBuf;
use std::process::Command;

/// Environment variable with the path of the binary, set by `cargo xtask test`.
const VARIABLE: &str = "DUET_BIN";

/// Returns the path of the binary: from the environment, or relative to this test's binary.
pub fn duet() -> PathBuf {
    let path = std::env::var_os(VARIABLE).map(PathBuf::from);
    path.or_else(|| built("duet")).unwrap_or_else(|| {
        panic!("duet is missing: build it (cargo build -p node) or set {VARIABLE}")
    })
}

/// Returns the path of a program in the target directory that contains this test's binary.
pub fn built(name: &str) -> Option<PathBuf> {
    let this = std::env::current_exe().expect("the path of this program is known");
    let mut paths = this.ancestors().map(|dir| dir.join(name));
    paths.find(|path| path.is_file())
}

/// Returns the path of another server, which the full tier builds and names in this variable.
pub fn of_full_tier(variable: &str) -> PathBuf {
    let path = std::env::var_os(variable).map(PathBuf::from);
    path.unwrap_or_else(|| panic!("{variable} is not set: run `cargo xtask test --full`"))
}

/// Returns the path of the server that contains the planted bugs.
pub fn planted() -> PathBuf {
    of_full_tier("DUET_PLANTED_BIN")
}

/// Keeps a command from inheriting the developer's own settings, such as those of a real bucket.
pub(crate) fn forget_settings(command: &mut Command) {
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("DUET_") || text.starts_with("AWS_") {
            command.env_remove(&name);
        }
    }
}
