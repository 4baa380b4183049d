//! Measures the CPU time and the memory of processes. The values come from `/proc`, which only
//! Linux has.

use std::fs;
use std::time::Duration;

/// Clock ticks per second in `/proc`, which is fixed on Linux.
const TICKS_PER_SECOND: f64 = 100.0;
/// Number of consecutive fields in `/proc/PID/stat` with CPU times: user and system time of the
/// process, and the same of its child processes that have ended.
const TIMES: usize = 4;

/// A process to measure.
#[derive(Clone, Debug)]
pub struct Process {
    /// Name in results.
    pub name: String,
    /// Process id.
    pub id: u32,
    /// True for a server. Its values include those of its running child processes, because
    /// PostgreSQL starts one for each client.
    pub is_server: bool,
}

impl Process {
    /// Returns the process of this program, which is the client.
    pub fn own() -> Process {
        Process {
            name: "client".into(),
            id: std::process::id(),
            is_server: false,
        }
    }

    /// Returns the CPU time since the start of the process, in seconds. Returns none if the system
    /// does not provide it, or if the process has ended.
    fn cpu_seconds(&self) -> Option<f64> {
        if !self.is_server {
            return cpu_seconds(self.id);
        }
        // The main process of PostgreSQL has one thread, which starts all children.
        let children = format!("/proc/{0}/task/{0}/children", self.id);
        let children = fs::read_to_string(children).ok()?;
        // Read the values of the children before those of the parent. If a child ends in between,
        // its values are part of the parent's.
        let living: f64 = children
            .split_whitespace()
            .filter_map(|child| cpu_seconds(child.parse().ok()?))
            .sum();
        Some(living + cpu_seconds(self.id)?)
    }

    /// Returns the highest resident memory since the start of the process, in MB. Returns none if
    /// the system does not provide it, or if the process has ended.
    pub fn peak_memory_mb(&self) -> Option<f64> {
        let status = fs::read_to_string(format!("/proc/{}/status", self.id)).ok()?;
        peak_memory_mb(&status)
    }
}

/// Returns the CPU time of one process and of the children that it has waited for.
fn cpu_seconds(id: u32) -> Option<f64> {
    let stat = fs::read_to_string(format!("/proc/{id}/stat")).ok()?;
    Some(ticks(&stat)? as f64 / TICKS_PER_SECOND)
}

/// CPU time of each process since its start, in seconds. None if the system does not provide it.
#[derive(Clone, Debug)]
pub struct Sample(Vec<Option<f64>>);

/// CPU time of the client and all servers between two samples.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Used {
    pub client_cpu_seconds: f64,
    pub server_cpu_seconds: f64,
}

impl Sample {
    pub fn take(processes: &[Process]) -> Sample {
        Sample(processes.iter().map(Process::cpu_seconds).collect())
    }

    /// Returns the average number of CPU cores that each process used since `earlier`.
    pub fn cores_since(
        &self,
        earlier: &Sample,
        elapsed: Duration,
        processes: &[Process],
    ) -> Vec<(String, f64)> {
        processes
            .iter()
            .zip(self.0.iter().zip(&earlier.0))
            .filter_map(|(process, usage)| match usage {
                (Some(now), Some(then)) => {
                    let cpu_seconds = now - then;
                    Some((process.name.clone(), cpu_seconds / elapsed.as_secs_f64()))
                }
                _ => None,
            })
            .collect()
    }

    /// Returns the CPU time since `earlier`, or none if a value is missing.
    pub fn used_since(&self, earlier: &Sample, processes: &[Process]) -> Option<Used> {
        let mut used = Used {
            client_cpu_seconds: 0.0,
            server_cpu_seconds: 0.0,
        };
        for (process, (now, then)) in processes.iter().zip(self.0.iter().zip(&earlier.0)) {
            let (now, then) = ((*now)?, (*then)?);
            let cpu_seconds = now - then;
            if process.is_server {
                used.server_cpu_seconds += cpu_seconds;
            } else {
                used.client_cpu_seconds += cpu_seconds;
            }
        }
        Some(used)
    }
}

/// Returns the sum of the CPU times in `/proc/PID/stat`, see proc(5). The second field is a name in
/// parentheses, which may itself contain spaces and parentheses.
fn ticks(stat: &str) -> Option<u64> {
    const USER_AFTER_NAME: usize = 11;
    let (_, fields) = stat.rsplit_once(')')?;
    let mut fields = fields.split_whitespace().skip(USER_AFTER_NAME);
    let mut sum = 0;
    for _ in 0..TIMES {
        sum += fields.next()?.parse::<u64>().ok()?;
    }
    Some(sum)
}

/// Returns the highest resident memory in `/proc/PID/status`, see proc(5).
fn peak_memory_mb(status: &str) -> Option<f64> {
    let mut lines = status.lines();
    let value = lines.find_map(|line| line.strip_prefix("VmHWM:"))?;
    let kib: f64 = value.trim().strip_suffix(" kB")?.parse().ok()?;
    Some(kib * 1_024.0 / 1_000_000.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_time_is_parsed_after_any_process_name() {
        let rest = "S 1 7 7 0 -1 4194560 1 2 3 4 250 50 8 1 20 0 1 0 9 10 11";
        assert_eq!(ticks(&format!("7 (duet) {rest}")), Some(309));
        assert_eq!(ticks(&format!("7 (a) b) (c) {rest}")), Some(309));
        assert_eq!(ticks("7 (duet) S 1"), None);
    }

    #[test]
    fn peak_memory_is_in_millions_of_bytes() {
        let status = "Name:\tduet\nVmPeak:\t  999 kB\nVmHWM:\t  125000 kB\nVmRSS:\t 7 kB\n";
        assert_eq!(peak_memory_mb(status), Some(128.0));
        assert_eq!(peak_memory_mb("Name:\tduet\n"), None);
    }

    fn process(name: &str, is_server: bool) -> Process {
        Process {
            name: name.into(),
            id: 0,
            is_server,
        }
    }

    #[test]
    fn cores_are_cpu_time_per_second() {
        let processes = [process("a", false), process("b", true)];
        let earlier = Sample(vec![Some(1.0), Some(2.0)]);
        let later = Sample(vec![Some(4.0), None]);
        let cores = later.cores_since(&earlier, Duration::from_secs(2), &processes);
        assert_eq!(cores, [("a".to_owned(), 1.5)]);
        assert_eq!(later.used_since(&earlier, &processes), None);
    }

    #[test]
    fn client_and_servers_are_counted_apart() {
        let processes = [
            process("client", false),
            process("a", true),
            process("b", true),
        ];
        let earlier = Sample(vec![Some(1.0), Some(2.0), Some(3.0)]);
        let later = Sample(vec![Some(1.5), Some(3.0), Some(5.0)]);
        let expected = Used {
            client_cpu_seconds: 0.5,
            server_cpu_seconds: 3.0,
        };
        assert_eq!(later.used_since(&earlier, &processes), Some(expected));
    }
}
