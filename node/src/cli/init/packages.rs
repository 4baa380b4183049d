//! How a project installs Duet's packages. It keeps their files in `vendor`, so that a clone has
//! them, and so that npm and pip ask no registry for packages of these names.

use std::env::consts::{ARCH, OS};

use super::language::Language;

pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Returns the name of npm's package with the server for this machine.
pub fn binary() -> String {
    let os = OS.replace("macos", "darwin");
    let cpu = ARCH.replace("x86_64", "x64").replace("aarch64", "arm64");
    format!("duetdb-server-{os}-{cpu}")
}

/// Returns the dependency on a package's file, for `package.json`.
pub fn npm_file(package: &str) -> String {
    format!("file:vendor/{package}-{VERSION}.tgz")
}

/// Returns the lines that copy the packages into a new project. `DIST` stands for their directory.
pub fn copy(language: Language) -> String {
    match language {
        Language::Typescript => "mkdir -p vendor\ncp DIST/*.tgz vendor".to_owned(),
        // The name of the server's wheel depends on the machine that has built it.
        Language::Python => format!(
            "mkdir -p vendor\n\
             cp DIST/*.whl DIST/duetdb-{VERSION}.tgz vendor\n\
             echo ./vendor/duetdb_server-*.whl >> requirements-dev.txt"
        ),
    }
}

/// Returns the lines that install and start a project that has its packages.
pub fn install(language: Language) -> &'static str {
    match language {
        Language::Typescript => "npm install\nnpm run dev",
        Language::Python => {
            "python3 -m venv .venv\n\
             .venv/bin/pip install -r requirements-dev.txt\n\
             npm install\n\
             .venv/bin/duet dev"
        }
    }
}

/// Returns all lines that a new project needs.
pub fn commands(language: Language) -> String {
    format!("{}\n{}", copy(language), install(language))
}
