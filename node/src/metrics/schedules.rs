//! The metric about scheduled messages, read from this node's applied state.

use std::cmp::Reverse;
use std::time::Instant;

use parking_lot::Mutex;
use service::jobs::Overdue;
use types::Result;

use super::text::{Family, Text};
use crate::limits::METRICS_SCHEDULES_MAX;

const OVERDUE: Family = Family::gauge(
    "duet_topic_schedule_overdue_seconds",
    "Time since the oldest scheduled message of the table that is not in the topic yet became due.",
);

/// A search reads the tombstones of recently appended messages, and anyone may ask for metrics. Its
/// result is therefore used for this many times its duration.
const REUSE_FACTOR: u32 = 20;

/// Remembers the last search for overdue messages.
#[derive(Default)]
pub struct Schedules(Mutex<Searched>);

#[derive(Default)]
struct Searched {
    /// The schedules that are most overdue.
    shown: Vec<Overdue>,
    valid_until: Option<Instant>,
}

impl Schedules {
    /// Writes the metric to `named`, and its highest value to `totals`. Calls `search` unless its
    /// last result is still valid.
    pub fn render(
        &self,
        named: &mut Text,
        totals: &mut Text,
        search: impl FnOnce() -> Result<Vec<Overdue>>,
    ) -> Result<()> {
        let mut last = self.0.lock();
        let began = Instant::now();
        if last.valid_until.is_none_or(|until| until <= began) {
            let mut shown = search()?;
            shown.sort_by_key(|schedule| Reverse(schedule.by));
            shown.truncate(METRICS_SCHEDULES_MAX);
            let valid_until = Some(began + began.elapsed() * REUSE_FACTOR);
            *last = Searched { shown, valid_until };
        }
        let longest = last.shown.first().map(|schedule| schedule.by);
        totals.one(&OVERDUE, longest.unwrap_or_default().as_secs_f64());
        let mut samples = named.family(&OVERDUE);
        for Overdue { table, topic, by } in &last.shown {
            let labels = [("topic", topic.as_str()), ("table", table.as_str())];
            samples.add(&labels, by.as_secs_f64());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn the_limit_leaves_out_the_schedules_that_are_least_overdue() {
        let schedule = |seconds: u64| Overdue {
            table: format!("t{seconds}"),
            topic: "e".to_owned(),
            by: Duration::from_secs(seconds),
        };
        let search = || Ok((0..=METRICS_SCHEDULES_MAX as u64).map(schedule).collect());
        let (mut text, mut totals) = (Text::default(), Text::default());
        Schedules::default()
            .render(&mut text, &mut totals, search)
            .unwrap();
        let longest = format!("_seconds {METRICS_SCHEDULES_MAX}\n");
        assert!(totals.finish().ends_with(&longest));
        let text = text.finish();
        assert_eq!(text.matches("table=").count(), METRICS_SCHEDULES_MAX);
        assert!(text.contains("{topic=\"e\",table=\"t1\"} 1\n"), "{text}");
        assert!(!text.contains("\"t0\""), "{text}");
    }
}
