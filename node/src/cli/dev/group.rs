//! Runs a program so that neither it nor its children outlive `duet dev`.

use std::io;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process_group};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, BufReader};
use tokio::process::{Child, Command};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::cli::terminal;
use crate::limits::DEV_LINE_MAX_BYTES;

/// The script of a group's first process. Its input ends when `duet dev` ends, even by SIGKILL,
/// and it then kills the group.
const KEEPER: &str = "trap '' TERM INT HUP; read -r line; kill -s KILL 0";
/// Longest wait for the last output of a group that has ended.
const OUTPUT_WAIT: Duration = Duration::from_millis(500);

/// A program in a process group of its own, which its children inherit. Dropping it kills them all.
pub struct Group {
    /// The group has the id of this process, so no other process can get that id meanwhile.
    keeper: Child,
    program: Child,
    printers: JoinSet<()>,
}

impl Group {
    /// Starts a program. If its output is piped, each line is printed after `name`.
    pub fn start(name: &str, command: &mut Command) -> io::Result<Group> {
        let keeper = Command::new("/bin/sh")
            .args(["-c", KEEPER])
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .process_group(0)
            .spawn()?;
        let id = group_id(&keeper).ok_or_else(|| io::Error::other("/bin/sh has ended"))?;
        let command = command.stdin(Stdio::null());
        let mut program = command.process_group(id.as_raw_nonzero().get()).spawn()?;
        let mut printers = JoinSet::new();
        if let Some(output) = program.stdout.take() {
            printers.spawn(print_lines(name.to_owned(), output));
        }
        if let Some(output) = program.stderr.take() {
            printers.spawn(print_lines(name.to_owned(), output));
        }
        Ok(Group {
            keeper,
            program,
            printers,
        })
    }

    /// Returns the status of the program if it has ended.
    pub fn status(&mut self) -> io::Result<Option<ExitStatus>> {
        self.program.try_wait()
    }

    /// Asks all processes to end, and kills the rest when the program has ended, or after `grace`.
    pub async fn stop(mut self, grace: Duration) {
        self.signal(Signal::TERM);
        // The next signal ends a program that takes too long.
        let _ = timeout(grace, self.program.wait()).await;
        self.signal(Signal::KILL);
        // The program may have left its group. An error means that it has already ended.
        let _ = self.program.kill().await;
        // An error means the same here.
        let _ = self.keeper.wait().await;
        // A process that has left the group can keep the pipes open.
        let _ = timeout(OUTPUT_WAIT, std::mem::take(&mut self.printers).join_all()).await;
    }

    fn signal(&self, signal: Signal) {
        if let Some(id) = group_id(&self.keeper) {
            // An error means that all processes have ended.
            let _ = kill_process_group(id, signal);
        }
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        self.signal(Signal::KILL);
    }
}

/// Returns the id of a keeper's group, until the keeper has been waited for.
fn group_id(keeper: &Child) -> Option<Pid> {
    Pid::from_raw(keeper.id()?.try_into().ok()?)
}

async fn print_lines(name: String, output: impl AsyncRead + Unpin) {
    let (mut output, mut line) = (BufReader::new(output), Vec::new());
    loop {
        let mut limited = (&mut output).take(DEV_LINE_MAX_BYTES as u64);
        if !matches!(limited.read_until(b'\n', &mut line).await, Ok(1..)) {
            return;
        }
        let text = String::from_utf8_lossy(&line);
        terminal::progress(format_args!("[{name}] {}", text.trim_end()));
        line.clear();
    }
}
