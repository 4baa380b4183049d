//! A row of a table in memory can expire while a query runs.

use std::borrow::Cow;
use std::sync::Arc;

use storage::keys::Kind;
use storage::{Direction, KeyRange, Read, Scan, Snapshot};
use types::schema::TableKind;
use types::value::{DataType, Value};

use super::fixture::{Database, alice, column, query, run, text};

/// A state whose rows are gone when they are read again by their keys.
struct Vanishing(Arc<dyn Snapshot>);

impl Read for Vanishing {
    fn lookup(&self, key: &[u8]) -> storage::Result<Option<Cow<'_, [u8]>>> {
        match Kind::of(key) {
            Some(Kind::Row) => Ok(None),
            _ => self.0.lookup(key),
        }
    }

    fn scan<'a>(&'a self, range: &KeyRange, direction: Direction) -> Scan<'a> {
        self.0.scan(range, direction)
    }
}

#[test]
fn a_query_keeps_the_large_rows_that_it_has_found() {
    let database = Database::new();
    let columns = vec![
        column(1, "room", DataType::BigInt),
        column(2, "id", DataType::BigInt),
        column(3, "body", DataType::Text),
    ];
    let mut tokens = database.table_with_key(9, "tokens", TableKind::Shared, columns, 2);
    tokens.relayed = true;
    database.define(&tokens);
    for (room, id) in [(1, 1), (1, 2), (1, 3), (2, 4), (2, 5)] {
        let body = text(&"x".repeat(5_000));
        database.insert(
            &tokens,
            None,
            &[Value::BigInt(room), Value::BigInt(id), body],
        );
    }
    for (sql, ids) in [
        (
            "SELECT last.id FROM (VALUES (1::bigint), (2)) rooms(room), LATERAL (SELECT id \
             FROM demo.tokens t WHERE t.room = rooms.room ORDER BY id DESC LIMIT 1) last \
             ORDER BY 1",
            [3, 5],
        ),
        (
            "SELECT id FROM demo.tokens WHERE room IN (1, 2) ORDER BY id DESC LIMIT 2",
            [5, 4],
        ),
    ] {
        let state = Arc::new(Vanishing(database.snapshot()));
        let rows = run(database.engine.select(state, &query(sql), &alice(), &[]));
        assert_eq!(
            rows.unwrap().rows,
            ids.map(|id| [Value::BigInt(id)]),
            "{sql}"
        );
    }
}
