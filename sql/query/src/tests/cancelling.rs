//! A cancelled query stops soon, whatever it is doing.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use sql_catalog::shares::Shares;
use sql_catalog::work;
use types::limits::STATEMENT_MEMORY_MAX_BYTES;

use super::fixture::{chat, spawn};

/// Time that a query runs before it is cancelled.
const CANCELLED_AFTER: Duration = Duration::from_millis(500);
/// Longest time that a cancelled query may continue, also on a machine that is busy with other
/// tests.
const STOPS_WITHIN: Duration = Duration::from_secs(10);

fn cancel(sql: &str) {
    assert!(
        !ends_or_stops(sql),
        "{sql}: ended before it was cancelled, or returned a partial result"
    );
}

/// Cancels a query unless it succeeds first. Returns true if it has returned a result.
fn ends_or_stops(sql: &str) -> bool {
    let (database, ..) = chat();
    let cancelled = Arc::new(AtomicBool::new(false));
    let (sender, receiver) = mpsc::channel();
    let (text, stop) = (sql.to_owned(), Arc::clone(&cancelled));
    let thread = spawn(move || {
        let share =
            Shares::new(STATEMENT_MEMORY_MAX_BYTES).of("alice", types::schema::Role::Service);
        let result = work::until_cancelled(stop, share, || database.select(&text, &[]));
        // The receiver no longer exists if the test has failed.
        drop(sender.send(result));
    });
    if let Ok(early) = receiver.recv_timeout(CANCELLED_AFTER) {
        assert!(early.is_ok(), "{sql}: {early:?}");
        return true;
    }
    cancelled.store(true, Ordering::Relaxed);
    let since = Instant::now();
    let result = receiver.recv_timeout(Duration::from_secs(60));
    let took = since.elapsed();
    println!("{took:?}: {sql}");
    assert!(took < STOPS_WITHIN, "{sql}: continued for {took:?}");
    thread.join().unwrap();
    result.unwrap().is_ok()
}

#[test]
fn joins() {
    const SERIES: &str = "generate_series(1, 20000)";
    for sql in [
        format!(
            "SELECT count(*) FROM {SERIES} a(i), \
             (SELECT b.i * c.i AS x FROM {SERIES} b(i), {SERIES} c(i)) AS bc WHERE a.i + bc.x = -77"
        ),
        format!("SELECT count(*) FROM {SERIES} a(i), {SERIES} b(i), {SERIES} c(i)"),
        "SELECT count(*) FROM generate_series(1, 200000) a(i) \
         LEFT JOIN generate_series(1, 200000) b(i) ON a.i + b.i = -3"
            .to_owned(),
        // All keys are equal, so each row is compared with all others.
        "SELECT count(*) FROM generate_series(1, 100000) a(i) \
         JOIN generate_series(1, 100000) b(i) ON a.i * 0 = b.i * 0 WHERE a.i + b.i = -1"
            .to_owned(),
        "SELECT count(*) FROM generate_series(1, 100000) a(i) \
         WHERE NOT EXISTS (SELECT 1 FROM generate_series(1, 100000) b(i) \
                           WHERE a.i * 0 = b.i * 0 AND a.i + b.i = -1)"
            .to_owned(),
    ] {
        cancel(&sql);
    }
}

#[test]
fn sorts_and_groups() {
    for sql in [
        "SELECT i FROM generate_series(1, 1000000000000) g(i) ORDER BY i % 7, i LIMIT 3",
        "SELECT i % 1000, count(*), count(DISTINCT i % 7) \
         FROM generate_series(1, 1000000000000) g(i) GROUP BY i % 1000",
        "SELECT DISTINCT i % 1000 FROM generate_series(1, 1000000000000) g(i)",
    ] {
        cancel(sql);
    }
}

#[test]
fn windows() {
    for sql in [
        "SELECT max(m) FROM (SELECT median(i) OVER (ORDER BY i) AS m \
                             FROM generate_series(1, 1000000) g(i))",
        "SELECT max(m) FROM (SELECT sum(i) OVER (ORDER BY i) AS m \
                             FROM generate_series(1, 1000000000000) g(i))",
    ] {
        cancel(sql);
    }
}

#[test]
fn recursion() {
    cancel(
        "WITH RECURSIVE t AS (SELECT 1 AS n UNION ALL \
         SELECT n + 1 FROM t JOIN generate_series(1, 1000000000) g(i) ON i = n) \
         SELECT count(*) FROM t",
    );
}

#[test]
fn functions_on_long_texts() {
    for sql in [
        "SELECT count(*) FROM generate_series(1, 1000000000) g(i) \
         WHERE length(replace(repeat('ab', 1000 + i % 7), 'b', 'c')) = 1",
        "SELECT count(*) FROM generate_series(1, 1000000000) g(i) \
         WHERE regexp_like(repeat('a', 1000 + i % 7), '(a?){100}b')",
        "SELECT count(*) FROM generate_series(1, 1000000000) g(i) \
         WHERE repeat('a', 1000 + i % 7) ~ '(a?){100}b'",
    ] {
        cancel(sql);
    }
}

#[test]
fn one_search_for_a_regular_expression() {
    // In both directions, hundreds of paths through the expression are open at each position.
    cancel(
        "SELECT count(*) FROM (SELECT string_agg(md5(i::text), '') AS t, \
                                      repeat('[0-9a-f]{250}', 7) AS part \
                               FROM generate_series(1, 32000) g(i)) \
         WHERE t ~ ('[0-7]' || part || '[g-z]' || part || '[0-7]')",
    );
}

#[test]
fn subqueries_for_each_random_row() {
    cancel(
        "SELECT count(*) FROM (SELECT random() AS r FROM generate_series(1, 100000)) a, \
         LATERAL (SELECT random() FROM generate_series(1, 100000) g(i) WHERE i > a.r LIMIT 1) b",
    );
}

#[test]
fn planning() {
    let chain = ["x"; 900].join("||");
    cancel(&format!("SELECT {chain} FROM (SELECT ARRAY[1] AS x)"));
}

#[test]
fn paths_in_json() {
    for path in [
        "$[*] ? ($[*] ? ($[*] == -1) == 1)",
        "$[*] ? (exists ($[*] ? ($[*] + 1 > 0)))",
    ] {
        cancel(&format!(
            "SELECT jsonb_path_exists(jsonb_agg(i), '{path}') FROM generate_series(1, 10000) g(i)"
        ));
    }
}

#[test]
fn one_call_with_long_texts() {
    for call in [
        "strpos(repeat('a', 4000000), repeat('a', 2000000) || 'b')",
        "instr(repeat('a', 4000000), repeat('a', 2000000) || 'b')",
        "to_char(now(), repeat('x', 9000000))",
        "to_char(1, repeat('TH', 100000))",
        "to_char(1, repeat(',S', 100000))",
        "to_date('1', repeat('x', 9000000))",
        "cardinality(string_to_array(repeat('a', 30000000), NULL))",
        "to_tsvector(repeat('a ', 8000000))",
        "to_tsvector(repeat('a.bc,', 30000))",
        "('[' || repeat(' ', 1000000) || repeat('1,', 15000) || '1]')::vector",
        "('[' || repeat('1,', 30000) || '1]')::jsonb @> ('1' || repeat('0', 100000))::jsonb",
        r"'a' ~* repeat('[\u0001-\U0010ffff]', 5000)",
    ] {
        ends_or_stops(&format!("SELECT {call}"));
    }
}

#[test]
fn one_call_with_many_elements() {
    for call in [
        "array_has_all(array_agg(i), array_agg(i))",
        "arrays_overlap(array_agg(i), array_agg(-i))",
        "array_agg(ROW(i, i)) @> array_agg(ROW(i, i))",
        "array_agg(ROW(ARRAY[i]))::text",
        "'a' ~ string_agg('[a' || chr(70000 + 2 * i) || ']', '|') FILTER (WHERE i < 20000)",
        "lead(nullif(i, i)) IGNORE NULLS OVER (ORDER BY i)",
    ] {
        ends_or_stops(&format!(
            "SELECT {call} FROM generate_series(1, 60000) g(i)"
        ));
    }
}

#[test]
fn many_calls_with_small_results() {
    let calls: Vec<String> = (0..200).map(|n| format!("t ILIKE '%a%{n}%'")).collect();
    cancel(&format!(
        "SELECT {} FROM (SELECT max(repeat('a', 9000000 + i)) AS t \
                         FROM generate_series(1, 1) g(i))",
        calls.join(", ")
    ));
}
