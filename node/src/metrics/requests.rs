//! Metrics about requests and statements.

use service::requests::counters::Metrics;

use super::text::{Family, Text, Unit};

const REQUESTS: Family = Family::histogram(
    "duet_http_request_duration_seconds",
    "Duration of client requests until the response was ready, by operation and status.",
);
const HTTP_IN_FLIGHT: Family =
    Family::gauge("duet_http_in_flight_requests", "Client requests in flight.");
const SUBSCRIPTIONS: Family = Family::gauge(
    "duet_live_subscriptions",
    "Open subscriptions to the rows of tables.",
);
const MEMORY_TABLES: Family = Family::gauge(
    "duet_memory_table_bytes",
    "Memory of the rows of tables with durable = false.",
);
const MEMORY_DROPPED: Family = Family::counter(
    "duet_memory_table_dropped_rows_total",
    "Rows of such tables that were dropped before their time, because the memory was full.",
);
const FORWARDED: Family = Family::gauge(
    "duet_forward_in_flight_requests",
    "Requests in flight that this node forwarded to the leader.",
);
const STATEMENTS: Family = Family::counter(
    "duet_sql_statements_total",
    "SQL statements that succeeded on this node, by kind; writes run on the leader.",
);
const ERRORS: Family = Family::counter(
    "duet_sql_errors_total",
    "SQL statements that failed on this node, by kind and error code.",
);
const KEYS_READ: Family = Family::counter(
    "duet_sql_keys_read_total",
    "Keys that SQL statements and subscriptions have read on this node.",
);
const TASK_FAILURES: Family = Family::counter(
    "duet_background_failures_total",
    "Failures of this node's background work, by task.",
);

/// Number of requests in flight.
#[derive(Clone, Copy, Debug, Default)]
pub struct InFlight {
    /// Requests of clients.
    pub requests: usize,
    /// Requests forwarded to the leader.
    pub forwarded: usize,
    /// Subscriptions to rows.
    pub subscriptions: usize,
    /// The rows of tables in memory.
    pub memory_tables: service::live::relay::Usage,
}

/// Writes the metrics about requests.
pub fn render(text: &mut Text, metrics: &Metrics, in_flight: InFlight) {
    let mut requests = text.family(&REQUESTS);
    for (operation, status, took) in metrics.requests() {
        let labels = [("operation", operation), ("status", status.as_str())];
        requests.distribution(&labels, &took, Unit::Nanoseconds);
    }
    text.one(&HTTP_IN_FLIGHT, in_flight.requests);
    text.one(&FORWARDED, in_flight.forwarded);
    text.one(&SUBSCRIPTIONS, in_flight.subscriptions);
    text.one(&MEMORY_TABLES, in_flight.memory_tables.bytes);
    text.one(&MEMORY_DROPPED, in_flight.memory_tables.dropped);
    text.one(&KEYS_READ, metrics.keys_read_total());
    let mut statements = text.family(&STATEMENTS);
    for (kind, count) in metrics.statements_done() {
        statements.add(&[("kind", kind)], count);
    }
    let mut errors = text.family(&ERRORS);
    for (kind, code, count) in metrics.statements_failed() {
        errors.add(&[("kind", kind), ("code", code)], count);
    }
    let mut failures = text.family(&TASK_FAILURES);
    for (task, count) in metrics.task_failures() {
        failures.add(&[("task", task)], count);
    }
}
