//! Records the latencies of successful requests and counts the failures.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::Duration;

use api::ReceivedError;
use hdrhistogram::Histogram;
use serde::Serialize;

use crate::connection::Reply;

/// Largest recorded latency, in microseconds. It is twice the server's default deadline.
const LATENCY_MAX_US: u64 = 60_000_000;
/// Precision of recorded latencies, in decimal digits.
const SIGNIFICANT_DIGITS: u8 = 3;

/// A failed request, with the name under which it is counted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The server's error code, or one of the names below.
    pub code: Cow<'static, str>,
    /// True if the request may have taken effect.
    pub maybe_applied: bool,
}

impl Failure {
    /// The client could not connect.
    pub const CONNECT: Failure = Failure::own("NO_CONNECTION", false);
    /// The connection broke before the response.
    pub const BROKEN: Failure = Failure::own("CONNECTION_BROKEN", true);
    /// The step ended before the response.
    pub const NO_ANSWER: Failure = Failure::own("NO_ANSWER", true);
    /// The response has status 200 but an unexpected body.
    pub const WRONG_ANSWER: Failure = Failure::own("WRONG_ANSWER", true);

    const fn own(code: &'static str, maybe_applied: bool) -> Failure {
        Failure {
            code: Cow::Borrowed(code),
            maybe_applied,
        }
    }

    /// Returns a failure that the client of another system reports.
    pub fn of_peer(message: impl Into<String>) -> Failure {
        Failure {
            code: Cow::Owned(message.into()),
            maybe_applied: true,
        }
    }

    /// Returns the failure that a response describes.
    pub fn received(reply: &Reply) -> Failure {
        let status = reply.status.as_u16();
        let error = ReceivedError::read(status, &reply.body);
        let code = if error.code.is_empty() {
            format!("HTTP_{status}")
        } else {
            error.code
        };
        Failure {
            code: Cow::Owned(code),
            maybe_applied: error.maybe_applied,
        }
    }
}

/// The results of one client, or of several after [`Recorder::merge`].
#[derive(Clone, Debug)]
pub struct Recorder {
    latencies_us: Histogram<u32>,
    errors: BTreeMap<String, u64>,
}

impl Default for Recorder {
    fn default() -> Recorder {
        let latencies_us = Histogram::new_with_max(LATENCY_MAX_US, SIGNIFICANT_DIGITS)
            .expect("the constants are valid for a histogram");
        Recorder {
            latencies_us,
            errors: BTreeMap::new(),
        }
    }
}

impl Recorder {
    /// Records a successful request.
    pub fn success(&mut self, latency: Duration) {
        let us = u64::try_from(latency.as_micros()).unwrap_or(LATENCY_MAX_US);
        // Latencies above the maximum are recorded as the maximum.
        self.latencies_us.saturating_record(us);
    }

    /// Records a failed request. Failures during the warm-up are counted separately.
    pub fn failure(&mut self, failure: &Failure, counted: bool) {
        let code = &failure.code;
        let name = if counted {
            code.clone().into_owned()
        } else {
            format!("{code} (warm-up)")
        };
        *self.errors.entry(name).or_default() += 1;
    }

    /// Adds the results of another client.
    pub fn merge(&mut self, other: &Recorder) {
        self.latencies_us
            .add(&other.latencies_us)
            .expect("all histograms have the same range");
        for (code, count) in &other.errors {
            *self.errors.entry(code.clone()).or_default() += count;
        }
    }

    /// Returns the number of successful requests.
    pub fn successes(&self) -> u64 {
        self.latencies_us.len()
    }

    /// Returns the number of failures by code.
    pub fn errors(&self) -> &BTreeMap<String, u64> {
        &self.errors
    }

    /// Formats the failures, such as `OVERLOADED 3, NO_ANSWER 1`.
    pub fn errors_text(&self) -> String {
        if self.errors.is_empty() {
            return "none".into();
        }
        let errors = self.errors.iter();
        let errors = errors.map(|(code, count)| format!("{code} {count}"));
        errors.collect::<Vec<_>>().join(", ")
    }

    /// Returns the latencies for the report, or none if no request succeeded.
    pub fn latency(&self) -> Option<Latency> {
        let histogram = &self.latencies_us;
        let ms = |us: u64| us as f64 / 1_000.0;
        (!histogram.is_empty()).then(|| Latency {
            p50_ms: ms(histogram.value_at_quantile(0.5)),
            p99_ms: ms(histogram.value_at_quantile(0.99)),
            p999_ms: ms(histogram.value_at_quantile(0.999)),
            max_ms: ms(histogram.max()),
        })
    }
}

/// Percentiles of the latencies of successful requests, in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Latency {
    pub p50_ms: f64,
    pub p99_ms: f64,
    pub p999_ms: f64,
    pub max_ms: f64,
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use hyper::StatusCode;

    use super::*;

    fn near(found: f64, expected: f64) {
        assert!(
            (found - expected).abs() <= expected / 1_000.0,
            "{found} differs from {expected}"
        );
    }

    #[test]
    fn percentiles_of_two_clients_are_merged() {
        let mut all = Recorder::default();
        for parity in [0, 1] {
            let mut one = Recorder::default();
            for ms in (1..=1_000).filter(|ms| ms % 2 == parity) {
                one.success(Duration::from_millis(ms));
            }
            all.merge(&one);
        }
        assert_eq!(all.successes(), 1_000);
        let latency = all.latency().unwrap();
        near(latency.p50_ms, 500.0);
        near(latency.p99_ms, 990.0);
        near(latency.p999_ms, 999.0);
        near(latency.max_ms, 1_000.0);
    }

    #[test]
    fn the_largest_latency_is_recorded() {
        let mut recorder = Recorder::default();
        recorder.success(Duration::from_secs(3_000));
        recorder.success(Duration::ZERO);
        assert_eq!(recorder.successes(), 2);
        assert!(recorder.latency().unwrap().max_ms >= 60_000.0);
        assert_eq!(Recorder::default().latency(), None);
    }

    #[test]
    fn failures_are_counted_by_code() {
        let mut one = Recorder::default();
        one.failure(&Failure::BROKEN, true);
        one.failure(&Failure::BROKEN, false);
        let mut other = Recorder::default();
        other.failure(&Failure::BROKEN, true);
        one.merge(&other);
        assert_eq!(one.successes(), 0);
        let errors: Vec<_> = one
            .errors()
            .iter()
            .map(|(code, &n)| (code.as_str(), n))
            .collect();
        assert_eq!(
            errors,
            [("CONNECTION_BROKEN", 2), ("CONNECTION_BROKEN (warm-up)", 1)]
        );
    }

    #[test]
    fn a_failure_has_the_servers_code_or_the_status() {
        let reply = |status: u16, body: &'static str| Reply {
            status: StatusCode::from_u16(status).unwrap(),
            body: Bytes::from_static(body.as_bytes()),
        };
        let overloaded = reply(
            503,
            r#"{"status":"error","results":[],"took":0.1,"error":{"code":"OVERLOADED",
                "message":"m","retryable":true,"maybe_applied":false}}"#,
        );
        let expected = Failure {
            code: "OVERLOADED".into(),
            maybe_applied: false,
        };
        assert_eq!(Failure::received(&overloaded), expected);
        let foreign = Failure::received(&reply(502, "<html>"));
        assert_eq!((&*foreign.code, foreign.maybe_applied), ("HTTP_502", true));
    }
}
