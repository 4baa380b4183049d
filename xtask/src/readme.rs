//! `cargo xtask readme`: runs the commands of README.md and docs/walkthrough.md.
//!
//! The `sh` blocks between two markers become one script, as if typed into one shell. Each script
//! runs in an empty directory, with the binary that was built last.

use std::net::TcpListener;
use std::path::Path;
use std::process::{Command, Stdio};
use std::{env, fs};

use anyhow::{Context, Result, bail};

use crate::cargo::{self, Workspace};

/// The pages whose marked commands run.
const PAGES: [&str; 2] = ["README.md", "docs/walkthrough.md"];

const START: &str = "<!-- readme-check: start -->";
const END: &str = "<!-- readme-check: end -->";

/// This command runs until it is stopped, so readers use another terminal for it. The script runs
/// [`SERVE_AND_WAIT`] instead.
const SERVE: &str = "duet serve";
const SERVE_AND_WAIT: &str = "duet serve 2> serve.log &
curl -s --fail -o /dev/null --retry 60 --retry-delay 1 --retry-all-errors $DUET_URL/ready";

pub fn run(workspace: &Workspace) -> Result<()> {
    workspace.build_programs(&["duet"])?;
    let duet = workspace.duet()?;
    let directory = duet
        .parent()
        .context("the path of duet has no parent directory")?;
    for (number, script) in scripts_of_pages(workspace.root())?.into_iter().enumerate() {
        let dir = env::temp_dir().join(format!("duet-readme-{}-{number}", std::process::id()));
        run_in(&dir, directory, &script)?;
    }
    Ok(())
}

/// Runs a script in the new directory `dir`, with `duet` from the directory `bin`.
fn run_in(dir: &Path, bin: &Path, script: &str) -> Result<()> {
    fs::create_dir(dir).with_context(|| format!("cannot create {}", dir.display()))?;
    let mut path = vec![bin.to_path_buf()];
    path.extend(env::split_paths(&env::var_os("PATH").unwrap_or_default()));
    let flow = dir.join("flow.sh");
    fs::write(&flow, script).with_context(|| format!("cannot write {}", flow.display()))?;
    let http = free_address()?;
    let mut bash = Command::new("bash");
    bash.args(["-euo", "pipefail", "-x", "flow.sh"])
        .current_dir(dir)
        .env("PATH", env::join_paths(path)?)
        // Use free ports, because another node may be running on the default ones.
        .env("DUET_HTTP", &http)
        .env("DUET_RPC", free_address()?)
        .env("DUET_URL", format!("http://{http}"))
        .stdin(Stdio::null());
    let status = bash.status().context("cannot start bash")?;
    if !status.success() {
        // Keep the nodes' data for the analysis.
        bail!(
            "{} exited with {status}; see {}",
            cargo::describe(&bash),
            dir.display()
        );
    }
    fs::remove_dir_all(dir).with_context(|| format!("cannot remove {}", dir.display()))
}

/// Returns an unused loopback address.
fn free_address() -> Result<String> {
    let listener = TcpListener::bind(("127.0.0.1", 0)).context("no free port")?;
    Ok(listener.local_addr()?.to_string())
}

/// Returns the scripts of all [`PAGES`] in the checkout at `root`.
fn scripts_of_pages(root: &Path) -> Result<Vec<String>> {
    let mut all = Vec::new();
    for page in PAGES {
        let text = fs::read_to_string(root.join(page)).context(page)?;
        all.extend(scripts(&text).context(page)?);
    }
    Ok(all)
}

/// Returns one script per pair of markers.
fn scripts(page: &str) -> Result<Vec<String>> {
    let flows: Vec<&str> = page.split(START).skip(1).collect();
    if flows.is_empty() {
        bail!("the page contains no start marker");
    }
    flows.into_iter().map(script).collect()
}

fn script(rest: &str) -> Result<String> {
    let (flow, _) = rest
        .split_once(END)
        .context("the page contains no end marker")?;
    // Kill background jobs when the shell exits.
    let mut script = "trap 'kill $(jobs -p) 2>/dev/null; wait' EXIT\n".to_owned();
    let mut inside = false;
    for line in flow.lines() {
        // Blocks in a numbered list are indented.
        match line.trim() {
            "```sh" => inside = true,
            "```" => inside = false,
            SERVE if inside => {
                script.push_str(SERVE_AND_WAIT);
                script.push('\n');
            }
            _ if inside => {
                script.push_str(line);
                script.push('\n');
            }
            _ => {}
        }
    }
    Ok(script)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_shell_blocks_between_the_markers() {
        let flow = format!("{START}\n   ```sh\n   b\nc\n   ```\n```json\nd\n```\n{END}\ne\n");
        let found = scripts(&format!("```sh\na\n```\n{flow}{flow}")).unwrap();
        assert_eq!(found.len(), 2);
        assert!(found.iter().all(|script| script.ends_with("\n   b\nc\n")));
        assert!(scripts("no marker").is_err());
        assert!(scripts(START).is_err());
    }

    #[test]
    fn serve_runs_in_the_background() {
        let flow = format!("{START}\n```sh\nduet serve\n```\n{END}");
        let script = &scripts(&flow).unwrap()[0];
        assert!(script.contains("duet serve 2> serve.log &"), "{script}");
    }
}
