//! Installs the programs that only the full tier of tests runs.

use std::path::Path;
use std::process::Command;

use anyhow::Result;

use super::{Need, PEER_NEEDS, Packages, ensure_all, ensure_without_service, on_path, succeeds};

const NEEDS: &[Need] = &[
    Need {
        what: "promtool",
        why: "it checks the alert rules",
        packages: Packages::named("prometheus"),
        present: || on_path(&["promtool"]),
    },
    Need {
        what: "Docker Compose",
        why: "it checks deploy/compose.yml",
        packages: Packages::named("docker-compose"),
        present: || {
            on_path(&["docker-compose"])
                || succeeds(Command::new("docker").args(["compose", "version"]))
        },
    },
    Need {
        what: "systemd-analyze",
        why: "it checks deploy/duet.service",
        packages: Packages::named("systemd"),
        present: || on_path(&["systemd-analyze"]),
    },
    Need {
        what: "curl",
        why: "the walkthrough sends requests with it",
        packages: Packages::named("curl"),
        present: || on_path(&["curl"]),
    },
    Need {
        what: "dpkg-shlibdeps",
        why: "a test builds the Debian package",
        packages: Packages::named("dpkg-dev"),
        present: || on_path(&["dpkg-shlibdeps"]),
    },
    Need {
        what: "Chromium",
        why: "a test uses the example in it",
        packages: Packages::named("chromium"),
        present: || on_path(&["chromium", "chromium-browser", "google-chrome"]),
    },
];

const NGINX_NEEDS: &[Need] = &[Need {
    what: "nginx",
    why: "tests run deploy/nginx.conf",
    packages: Packages::named("nginx"),
    present: || on_path(&["nginx"]) || Path::new("/usr/sbin/nginx").exists(),
}];

/// Installs missing programs.
pub fn ensure() -> Result<()> {
    ensure_all(NEEDS)?;
    ensure_all(PEER_NEEDS)?;
    ensure_without_service(NGINX_NEEDS, "nginx")
}
