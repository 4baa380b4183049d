//! Measures the shortest possible latency of a replicated write on this machine. Such a write needs
//! an fsync of the leader's log, a round trip to a follower, and an fsync of the follower's log,
//! one after the other.
//!
//! Both logs are overwritten in place, so that an fsync does not have to store a new file size.
//! Leader and follower are two threads with blocking system calls, because an async runtime would
//! add latency.

use std::fs::File;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use crate::recorder::{Latency, Recorder};

/// Size of a written row, in bytes.
const RECORD_BYTES: usize = 200;
/// Number of records in a log, after which it is overwritten from the start.
const RECORDS: usize = 50_000;

/// Writes records for this time, one after the other, and returns their latencies. The directory
/// must be on the same disk as the data of the measured servers.
pub fn measure(directory: &Path, duration: Duration) -> io::Result<Option<Latency>> {
    let local = Log::create(&directory.join("floor-leader"))?;
    let remote = Log::create(&directory.join("floor-follower"))?;
    exchange(Some(local), Some(remote), duration)
}

/// Sends records for this time without writing them to a disk, and returns the latencies of the
/// round trips.
pub fn measure_round_trip(duration: Duration) -> io::Result<Option<Latency>> {
    exchange(None, None, duration)
}

/// Sends records to a follower, one after the other. Each is first written to the logs that exist.
fn exchange(
    mut local: Option<Log>,
    remote: Option<Log>,
    duration: Duration,
) -> io::Result<Option<Latency>> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let mut stream = TcpStream::connect(listener.local_addr()?)?;
    stream.set_nodelay(true)?;
    let follower = thread::spawn(move || follow(&listener, remote));

    let mut recorder = Recorder::default();
    let begin = Instant::now();
    let mut answer = [0];
    while begin.elapsed() < duration {
        let sent = Instant::now();
        let record = [b'r'; RECORD_BYTES];
        if let Some(log) = &mut local {
            log.append(&record)?;
        }
        stream.write_all(&record)?;
        stream.read_exact(&mut answer)?;
        recorder.success(sent.elapsed());
    }
    drop(stream);
    match follower.join() {
        Ok(result) => result?,
        Err(_) => return Err(io::Error::other("the thread of the follower panicked")),
    }
    Ok(recorder.latency())
}

/// Writes each received record to the log, if there is one, and confirms it, until the leader
/// disconnects.
fn follow(listener: &TcpListener, mut log: Option<Log>) -> io::Result<()> {
    let (mut stream, _) = listener.accept()?;
    stream.set_nodelay(true)?;
    let mut record = [0; RECORD_BYTES];
    loop {
        match stream.read_exact(&mut record) {
            Ok(()) => {}
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(()),
            Err(error) => return Err(error),
        }
        if let Some(log) = &mut log {
            log.append(&record)?;
        }
        stream.write_all(&[1])?;
    }
}

struct Log {
    file: File,
    /// Number of written records.
    written: usize,
}

impl Log {
    fn create(path: &Path) -> io::Result<Log> {
        let mut file = File::create(path)?;
        file.write_all(&vec![0; RECORDS * RECORD_BYTES])?;
        file.sync_all()?;
        Ok(Log { file, written: 0 })
    }

    /// Writes a record and waits until it is on disk.
    fn append(&mut self, record: &[u8; RECORD_BYTES]) -> io::Result<()> {
        let offset = self.written % RECORDS * RECORD_BYTES;
        self.file.write_all_at(record, offset as u64)?;
        self.written += 1;
        self.file.sync_data()
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn both_logs_receive_the_same_records() {
        let directory = tempfile::tempdir().unwrap();
        let latency = measure(directory.path(), Duration::from_millis(50)).unwrap();
        assert!(latency.unwrap().p50_ms > 0.0);
        let leader = fs::read(directory.path().join("floor-leader")).unwrap();
        assert_eq!(leader[..RECORD_BYTES], [b'r'; RECORD_BYTES]);
        assert!(leader == fs::read(directory.path().join("floor-follower")).unwrap());
    }

    #[test]
    fn a_round_trip_needs_no_log() {
        let latency = measure_round_trip(Duration::from_millis(50)).unwrap();
        assert!(latency.unwrap().p50_ms > 0.0);
    }
}
