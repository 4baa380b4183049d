//! Measures the resources of a process, and limits its open files.

use std::fs;
use std::io;
use std::time::Duration;

use rustix::process::{Pid, Resource, Rlimit, prlimit};

/// Position of the user time in `/proc/PID/stat`, counted after the process name. The system time
/// follows it, see proc(5).
const USER_TIME: usize = 11;
/// Unit of these times in ms. It is the same on all processors.
const TICK_MS: u64 = 10;

/// Returns the memory of the process in bytes, or 0 if it has ended.
pub fn memory_bytes(process: u32) -> u64 {
    status_bytes(process, "VmRSS:")
}

/// Same as [`memory_bytes`], without the pages of its program, which the kernel drops at any time.
pub fn allocated_bytes(process: u32) -> u64 {
    status_bytes(process, "RssAnon:")
}

/// Returns the largest memory that the process has had, in bytes, or 0 if it has ended.
pub fn peak_memory_bytes(process: u32) -> u64 {
    status_bytes(process, "VmHWM:")
}

fn status_bytes(process: u32, name: &str) -> u64 {
    let kib = status(process, name, |value| {
        value.strip_suffix(" kB")?.trim().parse::<u64>().ok()
    });
    kib.unwrap_or(0) * 1024
}

/// Returns the number of threads of the process, or 0 if it has ended.
pub fn threads(process: u32) -> usize {
    status(process, "Threads:", |value| value.parse().ok()).unwrap_or(0)
}

/// Returns the CPU time of the process, or zero if it has ended.
pub fn processor_time(process: u32) -> Duration {
    let stat = fs::read_to_string(format!("/proc/{process}/stat")).unwrap_or_default();
    // The process name may contain any character, but it ends at the last parenthesis.
    let fields = stat.rsplit(')').next().unwrap_or_default();
    let times = fields.split_whitespace().skip(USER_TIME).take(2);
    let ticks: u64 = times.filter_map(|ticks| ticks.parse::<u64>().ok()).sum();
    Duration::from_millis(ticks * TICK_MS)
}

/// Returns the bytes that the process has read from files, cached or not. Panics if it has ended.
pub fn read_bytes(process: u32) -> u64 {
    let counts = fs::read_to_string(format!("/proc/{process}/io")).expect("the process runs");
    let bytes = counts.lines().find_map(|line| line.strip_prefix("rchar: "));
    bytes
        .and_then(|bytes| bytes.parse().ok())
        .expect("the kernel counts reads")
}

/// Returns a value from `/proc/PID/status`.
fn status<T>(process: u32, name: &str, parse: impl Fn(&str) -> Option<T>) -> Option<T> {
    let status = fs::read_to_string(format!("/proc/{process}/status")).ok()?;
    let value = status.lines().find_map(|line| line.strip_prefix(name))?;
    parse(value.trim())
}

/// Returns the number of open file descriptors of the process, including sockets, or 0 if it has
/// ended.
pub fn open_files(process: u32) -> usize {
    fs::read_dir(format!("/proc/{process}/fd")).map_or(0, Iterator::count)
}

/// Number of open files of a process by type.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Files {
    /// Sockets.
    pub sockets: usize,
    /// Deleted files that are still open.
    pub removed: usize,
    /// All other files.
    pub others: usize,
}

/// Counts the open files of a process by type.
pub fn files(process: u32) -> Files {
    let mut files = Files::default();
    let Ok(open) = fs::read_dir(format!("/proc/{process}/fd")) else {
        return files;
    };
    // Ignore files that were closed meanwhile.
    for target in open.flatten().flat_map(|file| fs::read_link(file.path())) {
        let target = target.to_string_lossy();
        if target.starts_with("socket:") {
            files.sockets += 1;
        } else if target.ends_with(" (deleted)") {
            files.removed += 1;
        } else {
            files.others += 1;
        }
    }
    files
}

/// A limit for the open files of a running process. Dropping it restores the previous limit.
#[derive(Debug)]
pub struct FileLimit {
    process: Pid,
    files: u64,
    former: Rlimit,
}

impl FileLimit {
    /// Limits the process to `files` open files.
    ///
    /// # Errors
    /// If the process has ended or belongs to another user.
    pub fn set(process: u32, files: u64) -> io::Result<FileLimit> {
        let number = i32::try_from(process).ok().and_then(Pid::from_raw);
        let process = number.ok_or(io::ErrorKind::NotFound)?;
        // Keep the hard limit, so that the soft limit can be raised again without root.
        let hard = limits(process)?.maximum;
        let limit = Rlimit {
            current: Some(files),
            maximum: hard,
        };
        let former = prlimit(Some(process), Resource::Nofile, limit)?;
        Ok(FileLimit {
            process,
            files,
            former,
        })
    }

    /// Returns the limit.
    pub fn files(&self) -> u64 {
        self.files
    }
}

/// Returns the current limits of the process.
fn limits(process: Pid) -> io::Result<Rlimit> {
    let text = fs::read_to_string(format!("/proc/{}/limits", process.as_raw_nonzero()))?;
    let line = text
        .lines()
        .find_map(|line| line.strip_prefix("Max open files"));
    let mut values = line.unwrap_or_default().split_whitespace();
    let mut next = || values.next().and_then(|value| value.parse().ok());
    Ok(Rlimit {
        current: next(),
        maximum: next(),
    })
}

impl Drop for FileLimit {
    fn drop(&mut self) {
        match prlimit(Some(self.process), Resource::Nofile, self.former) {
            // The process has ended.
            Ok(_) | Err(rustix::io::Errno::SRCH) => {}
            Err(error) => eprintln!(
                "cannot restore the file limit of {:?}: {error}",
                self.process
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resources_of_a_process_are_measured() {
        let own = std::process::id();
        assert!(memory_bytes(own) > 1024 * 1024);
        assert!(open_files(own) > 2);
        assert!(threads(own) > 0);
        while processor_time(own).is_zero() {}
        assert_eq!((memory_bytes(u32::MAX), open_files(u32::MAX)), (0, 0));
        assert_eq!(threads(u32::MAX), 0);
        assert_eq!(processor_time(u32::MAX), Duration::ZERO);
    }

    #[test]
    fn sockets_and_deleted_files_are_counted_separately() {
        let own = std::process::id();
        let before = files(own);
        let file = tempfile::tempfile().unwrap();
        let socket = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
        let after = files(own);
        assert_eq!(after.removed, before.removed + 1);
        assert_eq!(after.sockets, before.sockets + 1);
        drop((file, socket));
        assert_eq!(files(u32::MAX), Files::default());
    }

    #[test]
    fn a_limit_holds_until_it_is_dropped() {
        let mut sleeper = std::process::Command::new("sleep");
        let mut child = sleeper.arg("60").spawn().unwrap();
        let process = Pid::from_child(&child);
        let before = limits(process).unwrap();
        let limit = FileLimit::set(child.id(), 17).unwrap();
        assert_eq!(limits(process).unwrap().current, Some(17));
        drop(limit);
        assert_eq!(limits(process).unwrap(), before);
        child.kill().unwrap();
        child.wait().unwrap();
    }
}
