//! Queries that do not fit into memory.

use std::sync::Arc;

use types::ErrorCode;

use super::fixture::{Database, chat};
use crate::guards::disk::QueryDisk;
use crate::guards::memory::QueryMemory;

/// Memory of all queries. One user can use half of it, which is too little for the queries below.
const MEMORY_BYTES: usize = 32 << 20;

/// Returns a database with little memory for queries.
fn limited() -> Database {
    let (mut database, ..) = chat();
    database.engine.memory = Arc::new(QueryMemory::new(MEMORY_BYTES));
    database
}

fn limited_with_disk() -> Database {
    let mut database = limited();
    let disk = QueryDisk::new(std::env::temp_dir(), || u64::MAX);
    database.engine = database.engine.with_disk(disk);
    database
}

#[track_caller]
fn needs_disk(sql: &str) {
    let (unlimited, ..) = chat();
    let expected = unlimited.rows(sql);
    assert_eq!(limited().code(sql, &[]), ErrorCode::SqlExecutionError);
    assert!(limited_with_disk().rows(sql) == expected, "{sql}");
}

#[test]
fn sorts_write_to_disk() {
    needs_disk(
        "SELECT i FROM (SELECT i, repeat(chr(65 + i % 26), 60) AS t \
                        FROM generate_series(1, 200000) g(i)) AS texts \
         ORDER BY t, i DESC OFFSET 195000",
    );
}

#[test]
fn groups_are_written_to_disk() {
    needs_disk(
        "SELECT count(*), sum(n), max(k) \
         FROM (SELECT concat(repeat('x', 60), i / 2) AS k, count(*) AS n \
               FROM generate_series(1, 400000) g(i) GROUP BY 1) AS groups",
    );
}

#[test]
fn joins_write_to_disk() {
    let texts = "(SELECT i, repeat('x', 100 + i % 3) AS t FROM generate_series(1, 200000) g(i))";
    needs_disk(&format!(
        "SELECT count(*), count(b.i), min(length(concat(a.t, b.t))) \
         FROM {texts} AS a LEFT JOIN {texts} AS b ON a.i = b.i + 5"
    ));
}

#[test]
fn lists_in_the_order_of_their_rows_stay_in_memory() {
    let sql = "SELECT count(a) FROM (SELECT i % 10, array_agg(repeat('x', 100 + i % 3)) AS a \
                                     FROM generate_series(1, 200000) g(i) GROUP BY 1) AS lists";
    let (unlimited, ..) = chat();
    assert_eq!(unlimited.rows(sql).len(), 1);
    let code = limited_with_disk().code(sql, &[]);
    assert_eq!(code, ErrorCode::SqlExecutionError);
}
