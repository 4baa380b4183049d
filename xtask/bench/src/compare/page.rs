//! Writes the results as the Markdown page docs/comparison.md.

use super::results::{
    BATCH, BackupTimes, Delivery, FileRates, JoinTimes, MESSAGES, NodeMemory, Operation, Results,
    Row, SqlTimes, TableTimes, clients, headline, median, subjects,
};
use super::sql::{CLIENTS, ROWS};
use crate::recorder::Latency;

const JOBS: &str = "\
## Jobs

A client inserts a question of 200 bytes. A worker leases its message, and commits an answer with
the acknowledgement. [The method](../xtask/bench/README.md#jobs) says how each system does that.
";

const WRITES: &str = "\
## Writes

Each write is a row with a text of 200 bytes. In Duet it also creates a message in a topic, and in
PostgreSQL a row in an outbox table. etcd stores the text under a new key, and NATS appends it to a
stream.
";

const READS: &str = "\
## Reads by key

Each read returns one of the written rows. Duet's local reads may return an older state. The others
are linearizable, and PostgreSQL's primary answers them without asking its standbys. `HTTP without a
database` is a server that returns the same row for every request.
";

const HOT_ROW: &str = "\
## Changes of the same row

All clients add 1 to the same row, at Duet's leader.
";

const PROTOCOLS: &str = "\
## HTTP and PostgreSQL's protocol

Clients insert the rows of \"Writes\" at Duet's leader, with parameters over HTTP and with a
prepared statement over PostgreSQL's protocol.
";

const SIMPLE_UPDATE: &str = "\
## pgbench: small transactions

PostgreSQL's own benchmark, with prepared statements, 100,000 accounts and one thread. A transaction
of `simple-update` changes a row, selects it and inserts another one. Clients connect to Duet's
leader or to PostgreSQL's primary. They repeat transactions that conflict.
";

const SELECT_ONLY: &str = "\
## pgbench: reads

The script `select-only` selects one of these accounts by its key.
";

/// Returns the page. `rows` are the medians of the results.
pub fn write(results: &Results, rows: &[Row]) -> String {
    let mut page = introduction(results);
    let (title, shown) = headline(rows);
    if !shown.is_empty() {
        page += &format!("\n![{title}](performance.svg)\n");
    }
    for (operation, text) in [
        (Operation::Job, JOBS.to_owned()),
        (Operation::Write, WRITES.to_owned()),
        (Operation::Read, READS.to_owned()),
        (Operation::HotRow, HOT_ROW.to_owned()),
        (Operation::Consume, consuming()),
        (Operation::Insert, PROTOCOLS.to_owned()),
        (Operation::SimpleUpdate, SIMPLE_UPDATE.to_owned()),
        (Operation::SelectOnly, SELECT_ONLY.to_owned()),
    ] {
        let rows: Vec<&Row> = rows
            .iter()
            .filter(|row| row.operation == operation)
            .collect();
        if !rows.is_empty() {
            page += &format!("\n{text}\n{}\n{}", rates(&rows), details(&rows));
        }
    }
    if !results.deliveries.is_empty() {
        page += &delivery(&results.deliveries);
    }
    if !results.sql.is_empty() {
        page += &many_rows(&results.sql);
        page += &table_sizes(&results.sql);
    }
    page += &results.memory.as_ref().map(memory).unwrap_or_default();
    if !results.files.is_empty() {
        page += &files(&results.files);
    }
    page += &results.backup.as_ref().map(backup).unwrap_or_default();
    page += &results.join.as_ref().map(join).unwrap_or_default();
    if !results.floor.is_empty() && !results.round_trip.is_empty() {
        page += &floor(results);
    }
    page += "\n## Versions and settings\n";
    for system in &results.systems {
        page += &format!(
            "\n### {} {}\n\n{}\n",
            system.name, system.version, system.settings
        );
    }
    if !results.missing.is_empty() {
        page += "\n### Not measured\n\n";
        for reason in &results.missing {
            page += &format!("- {reason}\n");
        }
    }
    page
}

fn introduction(results: &Results) -> String {
    format!(
        "\
# Comparison with other systems

This page compares Duet with systems that are often used in its place. On {}, this command measured
them and wrote the page:

```sh
{}
```

- **Servers**: three nodes of each system on one machine, one system at a time.
- **Machine**: {}. Clients and servers share it.
- **Clients**: each has one connection and sends its next request after the response.
- **Durability**: an acknowledged write is on the disks of a majority, unless the name of the system
  says that it is not synced.
- **Rounds**: {}. Each round has new servers and another order of the systems.
- **Values**: the median over the rounds. A measurement takes {} s after a warm-up of {} s.
  [performance.json](performance.json) has all results.
- **CPU**: time per operation, of all servers together and of the clients.

[Performance](performance.md) names the measured build, and says how far the values can be compared
and what limits Duet's speed.
",
        results.date,
        results.command,
        results.machine,
        results.rounds,
        results.steps.seconds,
        results.steps.warm_up_seconds
    )
}

fn consuming() -> String {
    format!(
        "\
## Consuming messages

Consumers receive {BATCH} messages at a time and acknowledge them, until {} are consumed. In Duet
they form a consumer group, and each request acknowledges the last batch. In PostgreSQL each deletes
rows of the outbox that no other has locked (`FOR UPDATE SKIP LOCKED`). Latencies are those of a
batch.
",
        thousands(f64::from(MESSAGES))
    )
}

fn delivery(rounds: &[Delivery]) -> String {
    let of = |value: fn(&Delivery) -> f64| median(rounds.iter().map(value));
    format!(
        "
## From the commit to the consumer

Clients insert {} rows per second at Duet's leader. One consumer of a group waits for their
messages, and acknowledges them before it asks for more. In the first row, a message that arrives
before the response to its `INSERT` counts as 0 ms.

| time until the message arrives | p50 ms | p99 ms |
|---|---|---|
| since the response to the `INSERT` | {:.2} | {:.2} |
| since its request | {:.2} | {:.2} |
",
        thousands(of(|delivery| delivery.inserts_per_second)),
        of(|delivery| delivery.since_response.p50_ms),
        of(|delivery| delivery.since_response.p99_ms),
        of(|delivery| delivery.since_request.p50_ms),
        of(|delivery| delivery.since_request.p99_ms),
    )
}

fn many_rows(systems: &[SqlTimes]) -> String {
    let line = |name: &str, value: fn(&SqlTimes) -> String| {
        let values: Vec<String> = systems.iter().map(value).collect();
        format!("| {name} | {} |\n", values.join(" | "))
    };
    let index = |times: &SqlTimes| {
        let rows = thousands(f64::from(times.indexed_rows));
        format!("{rows} rows in {:.1} s", times.index_seconds)
    };
    let lines = [
        line("statement", |times| times.subject.to_owned()),
        format!("|---{}|\n", "|---".repeat(systems.len())),
        line("`COPY`", |times| {
            thousands(times.load_rows_per_second) + " rows/s"
        }),
        line("`GROUP BY`", |times| percentiles(&times.group)),
        line("`SELECT` by key", |times| percentiles(&times.select)),
        line("`CREATE INDEX`", index),
        line("`INSERT` before it", |times| {
            percentiles(&times.insert_before_index)
        }),
        line("`INSERT` during it", |times| {
            percentiles(&times.insert_during_index)
        }),
    ];
    format!(
        "
## Many rows

One client loads {} rows of about 100 bytes with `COPY`, which PostgreSQL commits at the end and
Duet in parts. Then it groups all these rows, with a count and a sum, and selects single ones. It
also inserts single rows, before and while another client creates an index (in PostgreSQL with
`CONCURRENTLY`). All use PostgreSQL's protocol. Times are p50 / p99. This is measured once.

{}",
        thousands(f64::from(ROWS)),
        lines.concat()
    )
}

/// Compares the same statements on a small and on a large table.
fn table_sizes(systems: &[SqlTimes]) -> String {
    let names: Vec<&str> = systems.iter().map(|times| times.subject).collect();
    let mut table = format!("| statement | rows | {} |\n", names.join(" | "));
    table += &format!("|---|---{}|\n", "|---".repeat(systems.len()));
    let line =
        |name: &str, size: fn(&SqlTimes) -> &TableTimes, value: fn(&TableTimes) -> String| {
            let tables: Vec<&TableTimes> = systems.iter().map(size).collect();
            let rows = tables.first().map_or(0, |times| times.rows);
            let values: Vec<String> = tables.into_iter().map(value).collect();
            let rows = thousands(f64::from(rows));
            format!("| {name} | {rows} | {} |\n", values.join(" | "))
        };
    let mut compare = |name: &str, value: fn(&TableTimes) -> String| {
        table += &line(name, |times| &times.few, value);
        table += &line(name, |times| &times.many, value);
    };
    compare("`INSERT`", |times| {
        thousands(times.insert_per_second) + "/s"
    });
    compare("`SELECT` by key", |times| {
        thousands(times.select_per_second) + "/s"
    });
    compare("`SELECT` by a range", |times| percentiles(&times.range));
    compare("`ORDER BY … LIMIT 10`", |times| {
        percentiles(&times.smallest)
    });
    format!(
        "
The next table compares a small table with the large one. {CLIENTS} clients insert rows and select
them by key. One client selects about ten rows by a range of an indexed column, and the ten smallest
values of this column.

{table}"
    )
}

fn percentiles(latency: &Latency) -> String {
    format!("{:.2} / {:.2} ms", latency.p50_ms, latency.p99_ms)
}

fn memory(memory: &NodeMemory) -> String {
    let mut section = format!(
        "
After these statements, each node of Duet had used at most {} MB of resident memory. The following
queries need texts of 400 MB at once, but the sorts, joins and groups of a user can only have
256 MiB. A node writes the texts to its disk, or refuses the query if it cannot do that. The last
column is the highest memory of a node until then.

| query | result | memory |
|---|---|---|
",
        thousands(memory.before_mb)
    );
    for query in &memory.queries {
        let result = match query.is_refused {
            true => "refused".to_owned(),
            false => format!("{:.1} s", query.seconds),
        };
        let memory = thousands(query.peak_mb);
        section += &format!("| {} | {result} | {memory} MB |\n", query.name);
    }
    section
}

fn files(rounds: &[FileRates]) -> String {
    let of = |value: fn(&FileRates) -> f64| thousands(median(rounds.iter().map(value)));
    let memory = rounds.iter().flat_map(|rates| &rates.node_memory_mb);
    format!(
        "
## Large files

A file of 1 GiB is uploaded to three nodes of Duet and downloaded again. The same bytes are written
to a file on the same disk, synced, and read. When they are read, the files can still be in the
cache of the operating system. The nodes share the disk, so an upload writes three copies to it.

| | write | read |
|---|---|---|
| Duet | {} MB/s | {} MB/s |
| file without a database | {} MB/s | {} MB/s |

Each node had at most {} MB of resident memory.
",
        of(|rates| rates.upload_mb_per_second),
        of(|rates| rates.download_mb_per_second),
        of(|rates| rates.disk_write_mb_per_second),
        of(|rates| rates.disk_read_mb_per_second),
        thousands(memory.copied().fold(0.0, f64::max)),
    )
}

fn backup(times: &BackupTimes) -> String {
    let rate = |seconds: f64| thousands(times.data_mb / seconds);
    let (during, without) = (times.insert_during_backup, times.insert_without_backup);
    format!(
        "
## Backup and restore

`duet backup` copies {:.1} GB of a cluster to the disk of its nodes, one half rows and the other
half files, and `duet restore` makes the first node of a new cluster from the copy. A node sends its
data at a limited rate, so that requests are not delayed. This is measured once.

| | time | rate |
|---|---|---|
| backup | {:.0} s | {} MB/s |
| restore | {:.0} s | {} MB/s |

One client inserts single rows, one after the other:

| | p50 ms | p99 ms |
|---|---|---|
| during the backup | {:.2} | {:.2} |
| without a backup | {:.2} | {:.2} |
",
        times.data_mb / 1_000.0,
        times.backup_seconds,
        rate(times.backup_seconds),
        times.restore_seconds,
        rate(times.restore_seconds),
        during.p50_ms,
        during.p99_ms,
        without.p50_ms,
        without.p99_ms,
    )
}

fn join(times: &JoinTimes) -> String {
    let (before, meanwhile) = (times.insert_before.p99_ms, times.insert_meanwhile.p99_ms);
    format!(
        "
## A new node

A fourth node on the same disk copies {:.1} GB of rows and files, and is a voter after {:.0} s.
One client inserts single rows. Their p99 is {before:.2} ms before and {meanwhile:.2} ms meanwhile,
which is {:.2} times as long. This is measured once.
",
        times.data_mb / 1_000.0,
        times.seconds,
        meanwhile / before,
    )
}

fn floor(results: &Results) -> String {
    let of = |value: fn(&Latency) -> f64| median(results.floor.iter().map(value));
    let round_trips = results.round_trip.iter();
    format!(
        "
## Shortest possible latency

A replicated write takes at least one fsync of the leader's log, one round trip, and one fsync of a
follower's log. One after the other and without a database, these took {:.2} ms (p50) and {:.2} ms
(p99) in the same run. The round trip alone took {:.3} ms (p50).
",
        of(|latency| latency.p50_ms),
        of(|latency| latency.p99_ms),
        median(round_trips.map(|latency| latency.p50_ms))
    )
}

/// Returns a table of rates, with a column for each system.
fn rates(rows: &[&Row]) -> String {
    let subjects = subjects(rows);
    let mut table = format!("| clients | {} |\n|---", subjects.join(" | "));
    table += &"|---".repeat(subjects.len());
    table += "|\n";
    for clients in clients(rows) {
        table += &format!("| {clients} |");
        for subject in &subjects {
            let mut rows = rows.iter();
            let row = rows.find(|row| row.clients == clients && row.subject == *subject);
            let rate = row.map(|row| thousands(row.figures.per_second) + "/s");
            table += &format!(" {} |", rate.unwrap_or_default());
        }
        table += "\n";
    }
    table
}

/// Returns a table of the other values, followed by the failed requests.
fn details(rows: &[&Row]) -> String {
    let mut rows = rows.to_vec();
    // The sort is stable, so the systems keep their order.
    rows.sort_by_key(|row| row.clients);
    let mut table = "\
| clients | system | p50 ms | p99 ms | server CPU µs | client CPU µs |
|---|---|---|---|---|---|
"
    .to_owned();
    for row in &rows {
        let figures = row.figures;
        table += &format!(
            "| {} | {} | {:.2} | {:.2} | {} | {} |\n",
            row.clients,
            row.subject,
            figures.p50_ms,
            figures.p99_ms,
            thousands(figures.server_cpu_us),
            thousands(figures.client_cpu_us),
        );
    }
    for row in rows.iter().filter(|row| row.errors > 0) {
        table += &format!(
            "\n{}, {} clients: {} requests failed.\n",
            row.subject, row.clients, row.errors
        );
    }
    table
}

/// Rounds a number and separates its thousands, as in `12,346`.
pub fn thousands(number: f64) -> String {
    let digits = format!("{number:.0}");
    let mut text = String::new();
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::super::results::LargeQuery;
    use super::super::results::tests::{results, sql_times};
    use super::*;

    fn write(results: &Results) -> String {
        super::write(results, &results.medians())
    }

    #[test]
    fn the_page_has_rates_and_all_values() {
        let results = results();
        let page = write(&results);
        for expected in [
            "On 2026-01-31, this command measured\nthem and wrote the page:\n\n```sh\n\
             cargo xtask bench\n```\n",
            "- **Machine**: 2 cores (Model), ext4. Clients",
            "- **Rounds**: 3. Each round",
            "| clients | Duet, at the leader | etcd |\n|---|---|---|\n| 1 | 200/s | 200/s |\n\
             | 16 | 3,200/s | 3,200/s |\n",
            "| 1 | etcd | 1.25 | 12.50 | 330 | 20 |\n\
             | 16 | Duet, at the leader |",
            "these took 0.50 ms (p50) and 1.50 ms\n(p99) in the same run. The round trip alone took \
             0.025 ms (p50).\n",
            "### Duet 1.2.3\n\nDefaults.\n",
        ] {
            assert!(page.contains(expected), "{expected:?} is not in {page}");
        }
        // A step that was not run has no section.
        for absent in [
            "## Reads",
            "## Changes",
            "## From",
            "## Many",
            "## Large",
            "## Backup",
            "### Not measured",
        ] {
            assert!(!page.contains(absent), "{absent}");
        }
        assert!(page.lines().all(|line| !line.ends_with(' ')));
    }

    #[test]
    fn files_and_backups_have_their_own_sections() {
        let mut results = results();
        let latency = |p99_ms| Latency {
            p99_ms,
            ..results.floor[0]
        };
        let backup = BackupTimes {
            data_mb: 10_000.0,
            backup_seconds: 200.0,
            restore_seconds: 50.0,
            insert_during_backup: latency(7.0),
            insert_without_backup: latency(4.0),
        };
        results.backup = Some(backup);
        for upload_mb_per_second in [90.0, 2_000.0, 100.0] {
            results.files.push(FileRates {
                upload_mb_per_second,
                download_mb_per_second: 800.0,
                disk_write_mb_per_second: 300.0,
                disk_read_mb_per_second: 3_000.0,
                node_memory_mb: vec![200.0, upload_mb_per_second],
            });
        }
        let page = write(&results);
        for expected in [
            "| Duet | 100 MB/s | 800 MB/s |\n| file without a database | 300 MB/s | 3,000 MB/s |",
            "at most 2,000 MB of resident memory",
            "copies 10.0 GB of a cluster",
            "| backup | 200 s | 50 MB/s |\n| restore | 50 s | 200 MB/s |\n",
            "| during the backup | 0.50 | 7.00 |\n| without a backup | 0.50 | 4.00 |\n",
        ] {
            assert!(page.contains(expected), "{expected:?} is not in {page}");
        }
        assert!(page.lines().all(|line| !line.ends_with(' ')));
    }

    #[test]
    fn statements_on_many_rows_have_a_column_for_each_system() {
        let mut results = results();
        results.sql = vec![sql_times("Duet"), sql_times("PostgreSQL")];
        results.sql[1].index_seconds = 2.5;
        results.sql[1].many.insert_per_second = 2_900.0;
        let query = |name, is_refused| LargeQuery {
            name,
            seconds: 12.0,
            is_refused,
            peak_mb: 1_100.0,
        };
        results.memory = Some(NodeMemory {
            before_mb: 700.0,
            queries: vec![query("sort", false), query("array_agg", true)],
        });
        let page = write(&results);
        for expected in [
            "| statement | Duet | PostgreSQL |\n|---|---|---|\n\
             | `COPY` | 30,000 rows/s | 30,000 rows/s |\n",
            "| `CREATE INDEX` | 5,000,000 rows in 60.0 s | 5,000,000 rows in 2.5 s |\n",
            "| `INSERT` during it | 0.50 / 1.50 ms | 0.50 / 1.50 ms |\n",
            "| statement | rows | Duet | PostgreSQL |\n|---|---|---|---|\n\
             | `INSERT` | 1,000 | 3,000/s | 3,000/s |\n\
             | `INSERT` | 5,000,000 | 3,000/s | 2,900/s |\n",
            "| `ORDER BY … LIMIT 10` | 5,000,000 | 0.50 / 1.50 ms | 0.50 / 1.50 ms |\n\n\
             After these statements, each node of Duet had used at most 700 MB",
            "| sort | 12.0 s | 1,100 MB |\n| array_agg | refused | 1,100 MB |\n",
        ] {
            assert!(page.contains(expected), "{expected:?} is not in {page}");
        }
        assert!(page.lines().all(|line| !line.ends_with(' ')));
    }

    #[test]
    fn deliveries_are_medians_of_all_rounds() {
        let mut results = results();
        for p99_ms in [4.0, 90.0, 5.0] {
            let latency = Latency {
                p99_ms,
                ..results.floor[0]
            };
            results.deliveries.push(Delivery {
                inserts_per_second: 1_000.0,
                since_request: latency,
                since_response: results.floor[0],
            });
        }
        let page = write(&results);
        for expected in [
            "Clients insert 1,000 rows per second",
            "| since the response to the `INSERT` | 0.50 | 1.50 |\n\
             | since its request | 0.50 | 5.00 |\n",
        ] {
            assert!(page.contains(expected), "{expected:?} is not in {page}");
        }
    }

    #[test]
    fn missing_systems_and_failed_requests_are_named() {
        let mut results = results();
        results.missing.push("etcd: not installed".into());
        let errors = [("NO_ANSWER".to_owned(), 2)].into();
        results.outcomes[1].errors = errors;
        let page = write(&results);
        assert!(page.contains("\n- etcd: not installed\n"), "{page}");
        assert!(
            page.contains("\netcd, 1 clients: 2 requests failed.\n"),
            "{page}"
        );
    }

    #[test]
    fn thousands_are_separated() {
        let texts = [0.4, 999.6, 12_345.0, 1_234_567.0].map(thousands);
        assert_eq!(texts, ["0", "1,000", "12,345", "1,234,567"]);
    }
}
