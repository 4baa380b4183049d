//! Parses `GET /metrics` and checks that it follows the text format
//! (<https://prometheus.io/docs/instrumenting/exposition_formats/>).

use std::collections::{BTreeMap, BTreeSet};

use crate::{Api, User};

/// The values of one response by their series, which is written as `name{label="value"}`.
#[derive(Clone, Debug, Default)]
pub struct Metrics {
    samples: BTreeMap<String, f64>,
}

/// The metric whose lines are being parsed.
#[derive(Default)]
struct Family {
    name: String,
    kind: Option<String>,
}

impl Metrics {
    /// Returns the metrics of a node, or none if it does not respond.
    pub async fn of(api: &Api, url: &str) -> Option<Metrics> {
        let text = api.try_text_from(url, "/metrics").await?;
        let metrics = Metrics::parse(&text);
        Some(metrics.unwrap_or_else(|wrong| panic!("{wrong}\n{text}")))
    }

    /// Returns the metrics that a node shows to a user. The node must respond.
    pub async fn seen_by(user: &User, url: &str) -> Metrics {
        let text = Metrics::text(user, url).await;
        Metrics::parse(&text).unwrap_or_else(|wrong| panic!("{wrong}\n{text}"))
    }

    /// Returns the text of [`Metrics::seen_by`].
    pub async fn text(user: &User, url: &str) -> String {
        user.api()
            .text_with(url, "/metrics", &[("Authorization", &user.bearer())])
            .await
    }

    /// Parses the text. The error names the first invalid line.
    pub fn parse(text: &str) -> Result<Metrics, String> {
        let mut metrics = Metrics::default();
        let mut family = Family::default();
        let mut seen = BTreeSet::new();
        if !text.ends_with('\n') {
            return Err("the last line has no line break".into());
        }
        for line in text.lines() {
            let wrong = |why: &str| format!("{why}: {line}");
            if let Some(help) = line.strip_prefix("# HELP ") {
                let (name, help) = help.split_once(' ').ok_or_else(|| wrong("no help"))?;
                if !is_name(name) || help.is_empty() {
                    return Err(wrong("the name or the help is missing"));
                }
                if !seen.insert(name.to_owned()) {
                    return Err(wrong("the samples of the metric are not together"));
                }
                family = Family {
                    name: name.to_owned(),
                    kind: None,
                };
            } else if let Some(kind) = line.strip_prefix("# TYPE ") {
                let (name, kind) = kind.split_once(' ').ok_or_else(|| wrong("no type"))?;
                let known = ["counter", "gauge", "histogram"].contains(&kind);
                if name != family.name || family.kind.is_some() || !known {
                    return Err(wrong("the type is unknown or does not follow the help"));
                }
                family.kind = Some(kind.to_owned());
            } else {
                metrics.sample(line, &family).map_err(|why| wrong(&why))?;
            }
        }
        metrics.check_histograms(text)?;
        Ok(metrics)
    }

    fn sample(&mut self, line: &str, family: &Family) -> Result<(), String> {
        let (series, value) = line.rsplit_once(' ').ok_or("no value")?;
        let value: f64 = value.parse().map_err(|_| "the value is not a number")?;
        let name = series.split('{').next().unwrap_or_default();
        let kind = family.kind.as_deref().ok_or("the type is missing")?;
        let suffixes: &[&str] = match kind {
            "histogram" => &["_bucket", "_sum", "_count"],
            _ => &[""],
        };
        let belongs = |suffix: &&str| name.strip_suffix(*suffix) == Some(&family.name);
        if !is_name(name) || !suffixes.iter().any(belongs) {
            return Err("the sample belongs to another metric".into());
        }
        if kind == "counter" && !name.ends_with("_total") {
            return Err("the name of a counter must end in _total".into());
        }
        if kind != "gauge" && value < 0.0 {
            return Err("a count is negative".into());
        }
        if series.len() > name.len() {
            check_labels(&series[name.len()..])?;
        }
        match self.samples.insert(series.to_owned(), value) {
            None => Ok(()),
            Some(_) => Err("the series appears twice".into()),
        }
    }

    /// Checks that buckets are cumulative and that the last one equals the count.
    fn check_histograms(&self, text: &str) -> Result<(), String> {
        let mut before: Option<(&str, f64)> = None;
        for line in text.lines().filter(|line| line.contains("_bucket{")) {
            let series = line.rsplit_once(' ').map_or(line, |(series, _)| series);
            let (rest, bound) = series.split_once("le=\"").ok_or("a bucket has no bound")?;
            let count = self.samples.get(series).copied().unwrap_or_default();
            let falls = before.is_some_and(|(same, last)| same == rest && count < last);
            if falls {
                return Err(format!("a bucket is smaller than the previous one: {line}"));
            }
            before = Some((rest, count));
            if bound.starts_with("+Inf") {
                let whole = rest.replacen("_bucket{", "_count{", 1);
                let whole = whole.trim_end_matches(',').to_owned() + "}";
                let whole = whole.replace("{}", "");
                if self.samples.get(&whole) != Some(&count) {
                    return Err(format!("the count {whole} differs from the last bucket"));
                }
            }
        }
        Ok(())
    }

    /// Returns the value of a series. Panics if it does not exist.
    pub fn get(&self, series: &str) -> f64 {
        self.find(series)
            .unwrap_or_else(|| panic!("no {series} in {:#?}", self.samples))
    }

    /// Returns the value of a series, or none.
    pub fn find(&self, series: &str) -> Option<f64> {
        self.samples.get(series).copied()
    }

    /// Returns the sum over all labels of a metric.
    pub fn sum(&self, name: &str) -> f64 {
        let of_name = |series: &str| series.split('{').next() == Some(name);
        let samples = self.samples.iter();
        samples
            .filter(|(series, _)| of_name(series))
            .map(|(_, value)| value)
            .sum()
    }
}

fn is_name(name: &str) -> bool {
    let plain = |c: char| c.is_ascii_alphanumeric() || c == '_';
    !name.is_empty() && name.chars().all(plain) && !name.starts_with(|c: char| c.is_ascii_digit())
}

/// Checks `{name="value",…}`. Values escape backslashes, quotes and line breaks.
fn check_labels(text: &str) -> Result<(), String> {
    let inner = text
        .strip_prefix('{')
        .and_then(|text| text.strip_suffix('}'));
    let mut rest = inner.ok_or("the labels are not in braces")?;
    let mut names = BTreeSet::new();
    loop {
        let (name, value) = rest.split_once("=\"").ok_or("a label has no value")?;
        if !is_name(name) || !names.insert(name) {
            return Err(format!("the label {name:?} is invalid or appears twice"));
        }
        let end = end_of_value(value)?;
        rest = &value[end + 1..];
        if rest.is_empty() {
            return Ok(());
        }
        rest = rest
            .strip_prefix(',')
            .ok_or("a comma between labels is missing")?;
    }
}

/// Returns the position of the quote that ends a label's value.
fn end_of_value(value: &str) -> Result<usize, String> {
    let mut escaped = false;
    for (at, c) in value.char_indices() {
        match (escaped, c) {
            (true, '\\' | '"' | 'n') => escaped = false,
            (true, _) => return Err("an invalid escape sequence".into()),
            (false, '\\') => escaped = true,
            (false, '"') => return Ok(at),
            (false, _) => {}
        }
    }
    Err("the value of a label has no closing quote".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOOD: &str = "# HELP a_total A.\n# TYPE a_total counter\na_total{b=\"c\"} 1\n\
                        a_total{b=\"x\\\\\\\"\\n,}\"} 2\n\
                        # HELP h H.\n# TYPE h histogram\nh_bucket{le=\"1\"} 1\n\
                        h_bucket{le=\"+Inf\"} 2\nh_sum 3.5\nh_count 2\n";

    #[test]
    fn valid_metrics_are_parsed() {
        let metrics = Metrics::parse(GOOD).unwrap();
        assert_eq!(metrics.get("a_total{b=\"c\"}"), 1.0);
        assert_eq!((metrics.sum("a_total"), metrics.sum("h_sum")), (3.0, 3.5));
        assert_eq!(metrics.find("a_total"), None);
    }

    #[test]
    fn invalid_metrics_are_refused() {
        for (from, to, says) in [
            ("# HELP a_total A.\n", "", "does not follow the help"),
            ("# TYPE a_total counter\n", "", "the type is missing"),
            ("a_total{b=\"c\"} 1", "a_total{b=\"c\"} one", "not a number"),
            (
                "a_total{b=\"c\"} 1",
                "c_total{b=\"c\"} 1",
                "belongs to another metric",
            ),
            ("a_total{b=\"c\"} 1", "a_total{b=\"c\"} -1", "negative"),
            ("a_total{b=\"c\"} 1", "a_total{b=c} 1", "has no value"),
            ("a_total{b=\"c\"} 1", "a_total{b=\"c\",b=\"d\"} 1", "twice"),
            (
                "a_total{b=\"c\"} 1",
                "a_total{b=\"c\"} 1\na_total{b=\"c\"} 1",
                "twice",
            ),
            (
                "h_bucket{le=\"1\"} 1",
                "h_bucket{le=\"1\"} 3",
                "smaller than",
            ),
            ("h_count 2", "h_count 3", "last bucket"),
            ("# HELP h H.", "# HELP a_total A.", "not together"),
            ("h_count 2\n", "h_count 2", "no line break"),
        ] {
            let text = GOOD.replacen(from, to, 1);
            let error = Metrics::parse(&text).expect_err(&text);
            assert!(error.contains(says), "{says}: {error}");
        }
    }
}
