//! Metrics about topics and consumer groups, read from this node's applied state. The number of
//! topics and groups is limited; further metrics report how many are left out.

use std::collections::BTreeMap;

use service::sql::inject::group_row;
use sql::Catalog;
use sql::query::GroupRow;
use storage::{Read, Result};
use topics::{fetch, groups};
use types::history::Timings;
use types::ids::{TopicId, WallTimeUs};

use super::text::{Family, Text, Unit};
use crate::limits::{METRICS_GROUPS_MAX, METRICS_SCAN_MAX, METRICS_TOPICS_MAX};

const APPENDED: Family = Family::counter(
    "duet_topic_messages_appended_total",
    "Messages appended to the topic since it was created.",
);
const KEPT: Family = Family::gauge(
    "duet_topic_messages_kept",
    "Messages of the topic that retention has not removed.",
);
const DELIVERED: Family = Family::counter(
    "duet_topic_messages_delivered_total",
    "Messages that this node sent to clients, with or without a group.",
);
const LAG: Family = Family::gauge(
    "duet_topic_group_lag_messages",
    "Messages of the partition that the group has not acknowledged.",
);
const IN_FLIGHT: Family = Family::gauge(
    "duet_topic_group_in_flight_messages",
    "Messages of the partition that are leased to a consumer of the group.",
);
const OLDEST_WAITING: Family = Family::gauge(
    "duet_topic_group_oldest_waiting_seconds",
    "Age of the oldest message of the partition that the group has not acknowledged.",
);
const REDELIVERED: Family = Family::counter(
    "duet_topic_group_redelivered_total",
    "Deliveries of messages of the partition that the group had been delivered before.",
);
const DEAD_LETTERED: Family = Family::counter(
    "duet_topic_group_dead_lettered_total",
    "Messages of the partition that the group has moved to its dead-letter topic.",
);
const DROPPED: Family = Family::counter(
    "duet_topic_group_dropped_total",
    "Messages of the partition that the group has given up without a dead-letter topic, or that \
     were removed before it had acknowledged them.",
);
const JOB_WAIT: Family = Family::histogram(
    "duet_topic_group_job_wait_seconds",
    "Time from the append of a message, or from the end of its delay, until a consumer of the \
     group has leased it.",
);
const JOB_DURATION: Family = Family::histogram(
    "duet_topic_group_job_duration_seconds",
    "Time from the lease of a message until the end of that attempt.",
);
const LEASES: Family = Family::gauge(
    "duet_topic_leases",
    "Leases with at least one message, over all groups. At most 20000 leases are examined, \
     including those fully acknowledged in the last minute.",
);
const TOPICS_LEFT_OUT: Family = Family::gauge(
    "duet_topics_left_out",
    "Topics without metrics, because there are too many topics.",
);
const GROUPS_LEFT_OUT: Family = Family::gauge(
    "duet_topic_groups_left_out",
    "Partitions of groups without metrics, because there are too many. At most 20000 are counted.",
);

/// Returns one of the numbers of a group's partition.
type GroupCount = fn(&GroupRow) -> u64;

/// The metrics of groups whose total is a sum.
const GROUP_COUNTS: [(Family, GroupCount); 5] = [
    (LAG, |group| group.lag),
    (IN_FLIGHT, |group| group.in_flight),
    (REDELIVERED, |group| group.redelivered),
    (DEAD_LETTERED, |group| group.dead_lettered),
    (DROPPED, |group| group.dropped),
];

/// The metrics of one topic.
struct Shown {
    name: String,
    appended: u64,
    kept: u64,
}

/// The times of the attempts of one group.
struct Jobs {
    topic_id: TopicId,
    group: String,
    waits: Timings,
    durations: Timings,
}

/// The metrics of the topics and groups in a state.
pub struct TopicsObserved {
    topics: BTreeMap<TopicId, Shown>,
    topics_left_out: usize,
    groups: Vec<GroupRow>,
    jobs: Vec<Jobs>,
    groups_left_out: usize,
    leases: usize,
}

/// Collects the metrics from a state. Reads the disk.
pub fn observe(catalog: &Catalog, state: &dyn Read, now: WallTimeUs) -> Result<TopicsObserved> {
    let (mut topics, mut topics_left_out) = (BTreeMap::new(), 0);
    let mut partitions_left = METRICS_SCAN_MAX;
    for topic in catalog.all_topics(state)? {
        let topic = topic.record;
        let partitions = usize::try_from(topic.partitions).unwrap_or(usize::MAX);
        if topics.len() == METRICS_TOPICS_MAX || partitions > partitions_left {
            topics_left_out += 1;
            continue;
        }
        partitions_left -= partitions;
        let (mut appended, mut kept) = (0, 0);
        for partition in 0..topic.partitions {
            let tail = fetch::tail(state, topic.id, partition)?;
            appended += tail.next;
            kept += tail.len();
        }
        let name = topic.qualified_name();
        let shown = Shown {
            name,
            appended,
            kept,
        };
        topics.insert(topic.id, shown);
    }
    let (mut groups, mut groups_left_out) = (Vec::new(), 0);
    for position in groups::positions(state, None).take(METRICS_SCAN_MAX) {
        let position = position?;
        if groups.len() == METRICS_GROUPS_MAX || !topics.contains_key(&position.topic_id) {
            groups_left_out += 1;
            continue;
        }
        groups.push(group_row(state, position, now)?);
    }
    Ok(TopicsObserved {
        topics,
        topics_left_out,
        jobs: jobs(state, &groups)?,
        groups,
        groups_left_out,
        leases: groups::leases(state, METRICS_SCAN_MAX)?,
    })
}

/// Returns the times of those groups that have counted attempts. The rows of a group are adjacent.
fn jobs(state: &dyn Read, rows: &[GroupRow]) -> Result<Vec<Jobs>> {
    let mut jobs = Vec::new();
    for partitions in rows.chunk_by(|a, b| a.topic_id == b.topic_id && a.group_id == b.group_id) {
        let (topic_id, group) = (partitions[0].topic_id, &partitions[0].group_id);
        if let Some((waits, durations)) = groups::timings(state, topic_id, group)? {
            jobs.push(Jobs {
                topic_id,
                group: group.clone(),
                waits,
                durations,
            });
        }
    }
    Ok(jobs)
}

/// Writes the metrics that have no labels. `delivered` is the number of messages this process sent
/// to clients.
pub fn render_common(text: &mut Text, seen: &TopicsObserved, delivered: u64) {
    text.one(&DELIVERED, delivered);
    text.one(&LEASES, seen.leases);
    text.one(&TOPICS_LEFT_OUT, seen.topics_left_out);
    text.one(&GROUPS_LEFT_OUT, seen.groups_left_out);
}

/// Writes the metrics of [`render_named`] without labels. Each is a sum, except for the age.
pub fn render_totals(text: &mut Text, seen: &TopicsObserved) {
    let topics = || seen.topics.values();
    text.one(&APPENDED, topics().map(|topic| topic.appended).sum::<u64>());
    text.one(&KEPT, topics().map(|topic| topic.kept).sum::<u64>());
    for (family, count) in GROUP_COUNTS {
        text.one(&family, seen.groups.iter().map(count).sum::<u64>());
    }
    let ages = seen.groups.iter().map(oldest_waiting_seconds);
    text.one(&OLDEST_WAITING, ages.fold(0.0, f64::max));
    total_of_jobs(text, &JOB_WAIT, seen, |jobs| &jobs.waits);
    total_of_jobs(text, &JOB_DURATION, seen, |jobs| &jobs.durations);
}

/// Writes the metrics of each topic and group.
pub fn render_named(text: &mut Text, seen: &TopicsObserved) {
    let mut appended = text.family(&APPENDED);
    for topic in seen.topics.values() {
        appended.add(&[("topic", &topic.name)], topic.appended);
    }
    let mut kept = text.family(&KEPT);
    for topic in seen.topics.values() {
        kept.add(&[("topic", &topic.name)], topic.kept);
    }
    for (family, count) in GROUP_COUNTS {
        groups_of(text, &family, seen, count);
    }
    groups_of(text, &OLDEST_WAITING, seen, oldest_waiting_seconds);
    jobs_of(text, &JOB_WAIT, seen, |jobs| &jobs.waits);
    jobs_of(text, &JOB_DURATION, seen, |jobs| &jobs.durations);
}

fn oldest_waiting_seconds(group: &GroupRow) -> f64 {
    std::time::Duration::from_millis(group.oldest_waiting_ms).as_secs_f64()
}

fn total_of_jobs(
    text: &mut Text,
    family: &Family,
    seen: &TopicsObserved,
    of: fn(&Jobs) -> &Timings,
) {
    let mut total = Timings::default().distribution();
    for timings in seen.jobs.iter().map(of) {
        for (sum, count) in total.counts.iter_mut().zip(&timings.counts) {
            *sum += count;
        }
        total.sum = total.sum.saturating_add(timings.sum_us);
    }
    text.family(family)
        .distribution(&[], &total, Unit::Microseconds);
}

fn jobs_of(text: &mut Text, family: &Family, seen: &TopicsObserved, of: fn(&Jobs) -> &Timings) {
    let mut samples = text.family(family);
    for jobs in &seen.jobs {
        let Some(topic) = seen.topics.get(&jobs.topic_id) else {
            continue;
        };
        let labels = [
            ("topic", topic.name.as_str()),
            ("group", jobs.group.as_str()),
        ];
        samples.distribution(&labels, &of(jobs).distribution(), Unit::Microseconds);
    }
}

fn groups_of<V: std::fmt::Display>(
    text: &mut Text,
    family: &Family,
    seen: &TopicsObserved,
    value: impl Fn(&GroupRow) -> V,
) {
    let mut samples = text.family(family);
    for group in &seen.groups {
        let Some(topic) = seen.topics.get(&group.topic_id) else {
            continue;
        };
        let partition = group.partition_id.to_string();
        let labels = [
            ("topic", topic.name.as_str()),
            ("group", group.group_id.as_str()),
            ("partition", partition.as_str()),
        ];
        samples.add(&labels, value(group));
    }
}
