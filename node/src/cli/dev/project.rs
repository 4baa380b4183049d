//! Keeps the database, the row types and the processes in line with the files of a project.

use std::fs;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use api::auth::NewKeyResponse;
use futures::future::join_all;
use tokio::process::Command;

use super::group::Group;
use super::key;
use super::node::Node;
use super::settings::{self, Process, Settings, Types};
use super::watch::Watch;
use crate::cli::error::CliError;
use crate::cli::migrate::{self, Resume};
use crate::cli::{row_types, terminal};
use crate::limits::DEV_STOP_MAX_MS;

const STOP_WAIT: Duration = Duration::from_millis(DEV_STOP_MAX_MS);
/// The caller's credentials, which are meant for another cluster.
const CREDENTIALS: [&str; 3] = ["DUET_USER", "DUET_PASSWORD", "DUET_TOKEN"];

/// A project with its running processes.
#[derive(Default)]
pub struct Project {
    settings: Settings,
    settings_files: Watch,
    sql_files: Watch,
    key: Option<NewKeyResponse>,
    /// After an error, the number of migrations that had been applied.
    stuck_at: Option<usize>,
    /// One for each process of the settings, once the database has been ready.
    runners: Vec<Runner>,
}

#[derive(Default)]
struct Runner {
    files: Watch,
    /// None after the process has ended by itself.
    group: Option<Group>,
}

impl Project {
    /// Reads the settings, and starts everything anew. Errors are printed.
    pub async fn load(&mut self, node: &Node, cause: Option<&str>) {
        self.settings_files = Watch::new([settings::FILE, settings::VARIABLES]);
        match Settings::read() {
            Ok(settings) => {
                if let Some(cause) = cause {
                    terminal::progress(format_args!("restarting all processes: {cause}"));
                }
                node.report_outdated(&settings.variables);
                self.stop().await;
                let seed = settings.seed.as_deref();
                self.sql_files =
                    Watch::new(seed.into_iter().chain([Path::new(migrate::DIRECTORY)]));
                self.settings = settings;
                self.update(node, Resume::Never, None).await;
            }
            Err(error) => report(&error),
        }
    }

    /// Repeats what the files that have changed since the last call need.
    pub async fn follow_changes(&mut self, node: &Node) {
        if let Some(change) = self.settings_files.change() {
            return self.load(node, Some(&change)).await;
        }
        if let Some(change) = self.sql_files.change() {
            return self.update(node, Resume::AtFailure, Some(&change)).await;
        }
        // The user can also get past an error with `duet migrate`.
        if let Some(before) = self.stuck_at
            && migrate::count_applied(&node.root)
                .await
                .is_ok_and(|now| now != before)
        {
            let cause = "`duet migrate` has applied a file";
            return self.update(node, Resume::Never, Some(cause)).await;
        }
        for at in 0..self.runners.len() {
            let runner = &mut self.runners[at];
            if let Some(change) = runner.files.change() {
                self.restart(node, at, Some(&change)).await;
            } else if let Some(Ok(Some(status))) = runner.group.as_mut().map(Group::status) {
                runner.stop().await;
                let name = &self.settings.processes[at].name;
                terminal::progress(format_args!(
                    "{name} has ended ({status}); it starts again when a file changes"
                ));
            }
        }
    }

    /// Stops all processes.
    pub async fn stop(&mut self) {
        join_all(self.runners.iter_mut().map(Runner::stop)).await;
        self.runners.clear();
    }

    /// Updates the database, and starts the processes that do not run or are outdated. After an
    /// error, the running ones go on.
    async fn update(&mut self, node: &Node, resume: Resume, cause: Option<&str>) {
        let old_key = self.key.clone();
        let has_new_types = match self.prepare(node, resume).await {
            Ok(has_new_types) => has_new_types,
            Err(error) => {
                self.stuck_at = migrate::count_applied(&node.root).await.ok();
                return report(&error);
            }
        };
        self.stuck_at = None;
        self.runners
            .resize_with(self.settings.processes.len(), Runner::default);
        for at in 0..self.runners.len() {
            let process = &self.settings.processes[at];
            if self.runners[at].group.is_none()
                || (has_new_types && !process.watch.is_empty())
                || (process.key && self.key != old_key)
            {
                self.restart(node, at, cause).await;
            }
        }
        terminal::progress("up to date; watching for changes, Ctrl-C stops");
    }

    /// Applies migrations and the seed, and provides the types and the key. Returns true if the
    /// types have changed.
    async fn prepare(&mut self, node: &Node, resume: Resume) -> Result<bool, CliError> {
        let directory = Path::new(migrate::DIRECTORY);
        match directory.exists() {
            true => _ = migrate::apply_all(&node.root, directory, resume).await?,
            false => terminal::progress("there is no directory `migrations` yet"),
        }
        if let Some(seed) = &self.settings.seed {
            migrate::seed(&node.root, seed).await?;
        }
        let mut has_new_types = false;
        for types in &self.settings.types {
            has_new_types |= write_types(node, types).await?;
        }
        if let Some(user) = &self.settings.worker_user {
            self.key = Some(key::renew(node, user, self.key.as_ref()).await?);
        }
        Ok(has_new_types)
    }

    async fn restart(&mut self, node: &Node, at: usize, cause: Option<&str>) {
        let process = &self.settings.processes[at];
        let mut command = self.command(node, process);
        let runner = &mut self.runners[at];
        let verb = if runner.group.is_some() {
            "restarting"
        } else {
            "starting"
        };
        let cause = cause.map(|cause| format!(": {cause}")).unwrap_or_default();
        terminal::progress(format_args!("{verb} {}{cause}", process.name));
        for path in &process.watch {
            if runner.group.is_none() && Watch::new([path]).is_empty() {
                terminal::progress(format_args!("no file matches {path:?} in `watch` yet"));
            }
        }
        runner.stop().await;
        runner.files = Watch::new(&process.watch);
        match Group::start(&process.name, &mut command) {
            Ok(group) => runner.group = Some(group),
            Err(error) => report(&CliError::Dev(format!(
                "{}: cannot run {:?} for the process {:?}: {error}; install the project's \
                 dependencies, or correct the command",
                settings::FILE,
                process.command[0],
                process.name
            ))),
        }
    }

    fn command(&self, node: &Node, process: &Process) -> Command {
        let mut command = Command::new(&process.command[0]);
        command
            .args(&process.command[1..])
            // Python holds back its output if that is a pipe.
            .env("PYTHONUNBUFFERED", "1")
            .envs(self.settings.variables.iter().cloned())
            .env("DUET_URL", &node.url)
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        for name in CREDENTIALS {
            command.env_remove(name);
        }
        if let Some(key) = self.key.as_ref().filter(|_| process.key) {
            command.env("DUET_TOKEN", &key.key);
        }
        command
    }
}

impl Runner {
    async fn stop(&mut self) {
        if let Some(group) = self.group.take() {
            group.stop(STOP_WAIT).await;
        }
    }
}

/// Writes the row types, and returns true, if they differ from those in the file.
async fn write_types(node: &Node, types: &Types) -> Result<bool, CliError> {
    let (names, path) = (types.namespace.as_slice(), &types.output);
    let text = row_types::generate(&node.root, types.language, names, types.vectors).await;
    let text = text.map_err(|error| {
        CliError::Dev(format!(
            "{}: cannot write the row types: {error}",
            settings::FILE
        ))
    })?;
    if fs::read(path).is_ok_and(|old| old == text.as_bytes()) {
        return Ok(false);
    }
    if let Some(directory) = path.parent() {
        fs::create_dir_all(directory).map_err(CliError::file(directory))?;
    }
    fs::write(path, text).map_err(CliError::file(path))?;
    terminal::progress(format_args!("wrote {}", path.display()));
    Ok(true)
}

fn report(error: &CliError) {
    terminal::progress(format_args!("error: {error}\nwaiting for a change"));
}
