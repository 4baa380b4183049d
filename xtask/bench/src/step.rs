//! Runs a step in which each client has exactly one request in flight.

use std::time::Duration;

use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use crate::error::BenchError;
use crate::recorder::{Failure, Recorder};
use crate::usage::{Process, Sample, Used};

/// Longest wait for the last response of a step. It exceeds the server's default deadline of 30 s.
const ANSWER_MAX: Duration = Duration::from_secs(40);
/// Pause of a client that cannot connect. Without it, a stopped server would cause thousands of
/// failures per second.
const RECONNECT_PAUSE: Duration = Duration::from_millis(100);

/// A client that sends one request at a time.
pub trait Caller: Send + 'static {
    /// Sends the next request and checks its response.
    fn call(&mut self) -> impl Future<Output = Result<(), Failure>> + Send;

    /// Called after a request failed or had an invalid response.
    fn failed(&mut self, _failure: &Failure) {}
}

/// Duration of a step.
#[derive(Clone, Copy, Debug)]
pub struct Length {
    /// Duration of the warm-up.
    pub warm_up: Duration,
    /// Duration of the measurement.
    pub counted: Duration,
}

/// Result of a step.
#[derive(Debug)]
pub struct Measured<C> {
    /// Time from the end of the warm-up to the last response.
    pub elapsed: Duration,
    /// Results of all clients.
    pub recorder: Recorder,
    /// All clients, with their state.
    pub callers: Vec<C>,
    /// Average number of CPU cores that each process used.
    pub cores: Vec<(String, f64)>,
    /// CPU time and disk writes of the client and the servers, if the system provides them.
    pub used: Option<Used>,
}

/// Runs all clients at the same time.
pub async fn run<C: Caller>(
    callers: Vec<C>,
    length: Length,
    processes: &[Process],
) -> Result<Measured<C>, BenchError> {
    let begin = Instant::now() + length.warm_up;
    let end = begin + length.counted;
    let mut clients = JoinSet::new();
    for caller in callers {
        let client = Client {
            caller,
            recorder: Recorder::default(),
            begin,
            end,
            last_answer: end,
        };
        clients.spawn(client.run_until_answered());
    }
    sleep_until(begin).await;
    let before = sample(processes).await?;
    let mut recorder = Recorder::default();
    let mut callers = Vec::with_capacity(clients.len());
    let mut last_answer = end;
    while let Some(client) = clients.join_next().await {
        let client = client?;
        recorder.merge(&client.recorder);
        last_answer = last_answer.max(client.last_answer);
        // Keep the connections open until the last sample, because PostgreSQL ends a process for
        // each closed one.
        callers.push(client.caller);
    }
    let elapsed = last_answer - begin;
    let after = sample(processes).await?;
    Ok(Measured {
        elapsed,
        recorder,
        callers,
        cores: after.cores_since(&before, elapsed, processes),
        used: after.used_since(&before, processes),
    })
}

/// Takes a sample in another thread, because a server can have hundreds of processes, and reading
/// their values takes a while.
pub async fn sample(processes: &[Process]) -> Result<Sample, BenchError> {
    let processes = processes.to_vec();
    Ok(spawn_blocking(move || Sample::take(&processes)).await?)
}

struct Client<C> {
    caller: C,
    recorder: Recorder,
    begin: Instant,
    end: Instant,
    last_answer: Instant,
}

impl<C: Caller> Client<C> {
    async fn run_until_answered(mut self) -> Client<C> {
        let deadline = self.end + ANSWER_MAX;
        if timeout_at(deadline, self.run()).await.is_err() {
            self.last_answer = deadline;
            self.count_failure(&Failure::NO_ANSWER, true);
        }
        self
    }

    async fn run(&mut self) {
        loop {
            let sent = Instant::now();
            if sent >= self.end {
                return;
            }
            // A request counts if it was sent after the warm-up, however long it takes.
            let counted = sent >= self.begin;
            let outcome = self.caller.call().await;
            let answered = Instant::now();
            self.last_answer = self.last_answer.max(answered);
            match outcome {
                Ok(()) if counted => self.recorder.success(answered - sent),
                Ok(()) => {}
                Err(failure) => {
                    self.count_failure(&failure, counted);
                    if failure == Failure::CONNECT {
                        sleep(RECONNECT_PAUSE).await;
                    }
                }
            }
        }
    }

    fn count_failure(&mut self, failure: &Failure, counted: bool) {
        self.recorder.failure(failure, counted);
        self.caller.failed(failure);
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};

    use super::*;
    use crate::connection::{Reply, Template};
    use crate::requests::{self, Endpoint, Requests, Work};

    const OK: &str = "HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok";

    /// Counts its calls.
    #[derive(Default)]
    struct Counting {
        good: u64,
        failures: Vec<String>,
    }

    impl Work for Counting {
        fn next(&mut self) -> Bytes {
            Bytes::from_static(b"{}")
        }

        fn check(&mut self, reply: &Reply) -> Result<(), Failure> {
            if reply.status != 200 {
                return Err(Failure::received(reply));
            }
            self.good += 1;
            Ok(())
        }

        fn failed(&mut self, failure: &Failure) {
            self.failures.push(failure.code.clone().into_owned());
        }
    }

    /// Responds to every request, after closing the first `broken` connections.
    async fn serve(listener: TcpListener, mut broken: u32, answer: &'static str) {
        loop {
            let (stream, _) = listener.accept().await.unwrap();
            if broken > 0 {
                broken -= 1;
                let mut stream = stream;
                // Read the request first, so that the client loses a response instead of failing to
                // connect.
                assert!(stream.read(&mut [0; 4096]).await.unwrap() > 0);
                continue;
            }
            tokio::spawn(answer_all(stream, answer));
        }
    }

    async fn answer_all(mut stream: TcpStream, answer: &'static str) {
        let mut buffer = [0; 4096];
        let mut seen = 0;
        while let Ok(read @ 1..) = stream.read(&mut buffer).await {
            seen += read;
            if buffer[..read].ends_with(b"{}") {
                assert!(seen > 2);
                if stream.write_all(answer.as_bytes()).await.is_err() {
                    return;
                }
            }
        }
    }

    async fn measure(
        broken: u32,
        answer: &'static str,
        clients: usize,
    ) -> Measured<Requests<Counting>> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let server = tokio::spawn(serve(listener, broken, answer));
        let template = Template::post(&address, "/x", "t").unwrap();
        let endpoints = [Endpoint { address, template }];
        let work = (0..clients).map(|_| Counting::default()).collect();
        let length = Length {
            warm_up: Duration::ZERO,
            counted: Duration::from_millis(200),
        };
        let callers = requests::connect(&endpoints, work).await.unwrap();
        let measured = run(callers, length, &[]).await.unwrap();
        server.abort();
        measured
    }

    #[tokio::test]
    async fn every_success_is_counted_once() {
        let measured = measure(0, OK, 3).await;
        let good: u64 = measured.callers.iter().map(|caller| caller.work.good).sum();
        assert!(good >= 3);
        assert_eq!(measured.recorder.successes(), good);
        assert!(measured.recorder.errors().is_empty());
        assert!(measured.elapsed >= Duration::from_millis(200));
        assert_eq!(measured.callers.len(), 3);
    }

    #[tokio::test]
    async fn a_broken_connection_is_counted_and_replaced() {
        let measured = measure(1, OK, 1).await;
        assert_eq!(measured.callers[0].work.failures, ["CONNECTION_BROKEN"]);
        assert_eq!(measured.recorder.errors()["CONNECTION_BROKEN"], 1);
        assert!(measured.recorder.successes() > 0);
    }

    #[tokio::test]
    async fn error_responses_are_counted_as_failures() {
        let answer = "HTTP/1.1 503 Service Unavailable\r\ncontent-length: 0\r\n\r\n";
        let measured = measure(0, answer, 1).await;
        assert_eq!(measured.recorder.successes(), 0);
        assert!(measured.recorder.errors()["HTTP_503"] > 0);
        let failures = measured.callers[0].work.failures.len() as u64;
        assert_eq!(failures, measured.recorder.errors()["HTTP_503"]);
    }
}
