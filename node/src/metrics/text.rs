//! Prometheus' text format, version 0.0.4
//! (<https://prometheus.io/docs/instrumenting/exposition_formats/>).
//!
//! `prometheus-client` has an encoder for this format, but it accepts only registered collectors
//! that own their data. Most values here are read for one response, and adapting them to collectors
//! would take as much code as this file.

use std::fmt::{Display, Write};

use types::histogram::Distribution;

/// Media type of the text.
pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// A metric with its name, type and help text. The text contains all its samples in consecutive
/// lines.
#[derive(Clone, Copy, Debug)]
pub struct Family {
    name: &'static str,
    kind: Kind,
    help: &'static str,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Counter,
    Gauge,
    Histogram,
}

/// Names and values of a sample's labels.
pub type Labels<'a> = &'a [(&'a str, &'a str)];

/// Unit of a histogram's values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    /// Nanoseconds, written as seconds.
    Nanoseconds,
    /// Microseconds, written as seconds.
    Microseconds,
    /// A count, written as it is.
    Count,
}

impl Family {
    /// Returns a counter, which only grows while the process runs. Its name ends in `_total`.
    pub const fn counter(name: &'static str, help: &'static str) -> Family {
        let kind = Kind::Counter;
        Family { name, kind, help }
    }

    /// Returns a gauge, which can rise and fall.
    pub const fn gauge(name: &'static str, help: &'static str) -> Family {
        let kind = Kind::Gauge;
        Family { name, kind, help }
    }

    /// Returns a histogram, which counts values by size.
    pub const fn histogram(name: &'static str, help: &'static str) -> Family {
        let kind = Kind::Histogram;
        Family { name, kind, help }
    }
}

/// The text of a response.
#[derive(Default)]
pub struct Text(String);

/// Writes the samples of one metric.
pub struct Samples<'a> {
    out: &'a mut String,
    name: &'static str,
}

impl Text {
    /// Starts a metric. Each metric may be started once.
    pub fn family(&mut self, family: &Family) -> Samples<'_> {
        let Family { name, kind, help } = *family;
        let kind = match kind {
            Kind::Counter => "counter",
            Kind::Gauge => "gauge",
            Kind::Histogram => "histogram",
        };
        line(&mut self.0, format_args!("# HELP {name} {help}"));
        line(&mut self.0, format_args!("# TYPE {name} {kind}"));
        Samples {
            out: &mut self.0,
            name,
        }
    }

    /// Writes a metric with a single sample and no labels.
    pub fn one(&mut self, family: &Family, value: impl Display) {
        self.family(family).add(&[], value);
    }

    /// Returns the complete text.
    pub fn finish(self) -> String {
        self.0
    }
}

impl Samples<'_> {
    /// Writes a sample. Each sample of a metric needs different labels.
    pub fn add(&mut self, labels: Labels<'_>, value: impl Display) {
        self.write("", labels, None, value);
    }

    /// Writes the samples of a histogram.
    pub fn distribution(&mut self, labels: Labels<'_>, seen: &Distribution, unit: Unit) {
        let mut below = 0;
        for (bound, count) in seen.bounds.iter().zip(&seen.counts) {
            below += count;
            let bound = unit.show(*bound);
            self.write("_bucket", labels, Some(&bound), below);
        }
        let count = seen.count();
        self.write("_bucket", labels, Some("+Inf"), count);
        self.write("_sum", labels, None, unit.show(seen.sum));
        self.write("_count", labels, None, count);
    }

    fn write(&mut self, suffix: &str, labels: Labels<'_>, le: Option<&str>, value: impl Display) {
        let all = labels.iter().copied().chain(le.map(|bound| ("le", bound)));
        let all: Vec<String> = all
            .map(|(name, value)| format!("{name}=\"{}\"", escaped(value)))
            .collect();
        let name = self.name;
        if all.is_empty() {
            line(self.out, format_args!("{name}{suffix} {value}"));
        } else {
            let all = all.join(",");
            line(self.out, format_args!("{name}{suffix}{{{all}}} {value}"));
        }
    }
}

impl Unit {
    fn show(self, value: u64) -> String {
        match self {
            // Values above 2^53 ns (a hundred days) lose their last digits, which do not matter.
            Unit::Nanoseconds => (value as f64 / 1e9).to_string(),
            Unit::Microseconds => (value as f64 / 1e6).to_string(),
            Unit::Count => value.to_string(),
        }
    }
}

/// Escapes the value of a label.
fn escaped(value: &str) -> String {
    value
        .replace('\\', "\\\\")
        .replace('"', "\\\"")
        .replace('\n', "\\n")
}

fn line(out: &mut String, text: std::fmt::Arguments<'_>) {
    if writeln!(out, "{text}").is_err() {
        unreachable!("writing to a String cannot fail");
    }
}

#[cfg(test)]
mod tests {
    use types::histogram::Histogram;

    use super::*;

    #[test]
    fn help_and_type_precede_the_samples() {
        const FAMILY: Family = Family::gauge("a_bytes", "Bytes of a.");
        let mut text = Text::default();
        let mut samples = text.family(&FAMILY);
        samples.add(&[], 1);
        samples.add(&[("b", "c"), ("d", "x\\\"\ny")], 0.5);
        let expected = "# HELP a_bytes Bytes of a.\n# TYPE a_bytes gauge\na_bytes 1\n\
                        a_bytes{b=\"c\",d=\"x\\\\\\\"\\ny\"} 0.5\n";
        assert_eq!(text.finish(), expected);
    }

    #[test]
    fn buckets_are_cumulative_and_in_seconds() {
        const FAMILY: Family = Family::histogram("a_seconds", "Time of a.");
        let histogram = Histogram::new(&[1_000_000, 2_500_000_000]);
        for ns in [500_000, 500_000, 2_000_000, 3_000_000_000] {
            histogram.observe(ns);
        }
        let mut text = Text::default();
        let mut samples = text.family(&FAMILY);
        samples.distribution(&[("b", "c")], &histogram.read(), Unit::Nanoseconds);
        let expected = "# HELP a_seconds Time of a.\n# TYPE a_seconds histogram\n\
                        a_seconds_bucket{b=\"c\",le=\"0.001\"} 2\n\
                        a_seconds_bucket{b=\"c\",le=\"2.5\"} 3\n\
                        a_seconds_bucket{b=\"c\",le=\"+Inf\"} 4\n\
                        a_seconds_sum{b=\"c\"} 3.003\n\
                        a_seconds_count{b=\"c\"} 4\n";
        assert_eq!(text.finish(), expected);
    }
}
