//! Lookups and the direct executor return the same results as DataFusion.

use sql_catalog::answer::Rows;
use sql_catalog::session::Param;
use sql_catalog::work;
use sql_functions::values::cast;
use storage::keys::{encoding, rows};
use types::limits::STATEMENT_INLINE_STEPS;
use types::schema::{Index, TableKind, TextLength};
use types::value::{DataType, Value};

use super::fixture::{Database, alice, chat, column, query, text};

/// Runs a query without DataFusion, or returns None if that is impossible.
fn lookup(database: &Database, sql: &str, params: &[Value]) -> Option<Rows> {
    let (snapshot, parsed) = (database.snapshot(), query(sql));
    let found = database
        .engine
        .few_rows(&snapshot, &parsed, &alice(), &Param::all(params));
    found.unwrap_or_else(|error| panic!("{sql}: {error}"))
}

/// Runs a query without DataFusion, which must be possible if `direct` is set, and impossible
/// otherwise. Compares the result with that of DataFusion.
fn check(database: &Database, sql: &str, params: &[Value], direct: bool) {
    let found = lookup(database, sql, params);
    assert_eq!(found.is_some(), direct, "{sql}");
    let slow = database.select_with_datafusion(sql, params);
    assert_eq!(database.select(sql, params), slow, "{sql}");
    if let Some(found) = found {
        assert_eq!(Ok(found), slow, "{sql}");
    }
}

#[test]
fn the_columns_of_a_lookup_are_known_without_datafusion() {
    let (database, ..) = chat();
    let sql = "SELECT id, msg AS said FROM messages WHERE id = 1";
    let (snapshot, parsed) = (database.snapshot(), query(sql));
    let columns = || {
        let engine = &database.engine;
        engine.lookup_columns(&snapshot, &parsed, &alice(), &[])
    };
    let columns = work::briefly(STATEMENT_INLINE_STEPS, columns).expect("is quick");
    let columns = columns.expect("is valid").expect("is a lookup");
    let slow = database.select_with_datafusion(sql, &[]);
    assert_eq!(Ok(columns), slow.map(|rows| rows.columns.to_vec()));
}

#[test]
fn the_columns_of_a_lookup_are_not_kept_if_they_are_large() {
    let (database, ..) = chat();
    let kept = |alias: &str| {
        let sql = format!("SELECT id AS {alias} FROM messages WHERE id = 1");
        work::with_size(|| assert!(lookup(&database, &sql, &[]).is_some())).1
    };
    kept("short");
    assert!(kept(&"x".repeat(200_000)) < 100_000);
}

#[test]
#[expect(clippy::too_many_lines, reason = "a table of statements")]
fn lookups_and_datafusion_return_the_same_results() {
    let (database, ..) = chat();
    let uuids = database.table(
        9,
        "uuids",
        TableKind::Shared,
        vec![
            column(1, "id", DataType::Uuid),
            column(2, "n", DataType::SmallInt),
        ],
    );
    let id = 0xabcdef00_0000_4000_8000_000000000001_u128.to_be_bytes();
    database.insert(&uuids, None, &[Value::Uuid(id), Value::SmallInt(1)]);
    let pairs = database.table_with_key(
        10,
        "pairs",
        TableKind::User,
        vec![
            column(7, "b", DataType::Int),
            column(3, "a", DataType::Text),
            column(5, "c", DataType::Boolean),
        ],
        2,
    );
    let row = [Value::Int(1), text("x"), Value::Boolean(true)];
    database.insert(&pairs, Some("alice"), &row);
    for (sql, params, direct) in [
        ("SELECT * FROM messages WHERE id = 1", vec![], true),
        ("SELECT * FROM messages WHERE 1 = id", vec![], true),
        (
            "SELECT id, msg FROM demo.messages WHERE id = $1",
            vec![Value::BigInt(3)],
            true,
        ),
        (
            "SELECT msg, id FROM demo.messages WHERE ((id = $1))",
            vec![Value::BigInt(3)],
            true,
        ),
        (
            "SELECT m.msg AS said FROM messages m WHERE m.id = 2",
            vec![],
            true,
        ),
        (
            "SELECT messages.msg FROM messages WHERE messages.id = 2",
            vec![],
            true,
        ),
        ("SELECT \"msg\" FROM MESSAGES WHERE ID = 2", vec![], true),
        ("SELECT * FROM messages WHERE id = 99", vec![], true),
        ("SELECT author FROM messages WHERE id = 1", vec![], true),
        (
            "SELECT id, msg, id AS again FROM messages WHERE id = 1",
            vec![],
            true,
        ),
        (
            "SELECT *, msg AS again FROM messages WHERE id = 1",
            vec![],
            true,
        ),
        (
            "SELECT msg FROM messages WHERE id = 1 FOR UPDATE",
            vec![],
            true,
        ),
        ("SELECT * FROM authors WHERE name = 'ann'", vec![], true),
        (
            "SELECT age FROM authors WHERE name = $1",
            vec![text("bob")],
            true,
        ),
        ("SELECT * FROM pairs WHERE a = 'x' AND b = 1", vec![], true),
        (
            "SELECT c FROM pairs WHERE b = 1 AND a = $1",
            vec![text("x")],
            true,
        ),
        (
            "SELECT n FROM uuids WHERE id = 'ABCDEF00-0000-4000-8000-000000000001'",
            vec![],
            true,
        ),
        ("SELECT * FROM pairs WHERE a = 'x'", vec![], true),
        (
            "SELECT * FROM pairs WHERE a = 'x' AND b = 1 AND c",
            vec![],
            true,
        ),
        (
            "SELECT * FROM pairs WHERE a = 'x' AND b = 1 AND b = 1",
            vec![],
            true,
        ),
        ("SELECT * FROM messages WHERE id = '1'", vec![], true),
        (
            "SELECT * FROM messages WHERE id = $1",
            vec![text("1")],
            true,
        ),
        ("SELECT * FROM messages WHERE id = 1 LIMIT 0", vec![], true),
        ("SELECT count(*) FROM messages WHERE id = 1", vec![], true),
        ("SELECT * FROM pairs WHERE a = 'x' OR b = 1", vec![], true),
        (
            "SELECT * FROM pairs WHERE b = 99999999999 AND a = 'x'",
            vec![],
            false,
        ),
        ("SELECT * FROM messages WHERE id = '1.0'", vec![], false),
        ("SELECT * FROM messages WHERE id = 1.0", vec![], true),
        ("SELECT * FROM messages WHERE id = NULL", vec![], true),
        ("SELECT * FROM messages WHERE id = id", vec![], true),
        ("SELECT DISTINCT * FROM messages WHERE id = 1", vec![], true),
        ("SELECT id, id + 1 FROM messages WHERE id = 1", vec![], true),
        (
            "SELECT id FROM messages m WHERE messages.id = 1",
            vec![],
            false,
        ),
        ("SELECT id, id FROM messages WHERE id = 1", vec![], true),
        ("SELECT nothing FROM messages WHERE id = 1", vec![], false),
        ("SELECT * FROM nothing WHERE id = 1", vec![], false),
        ("SELECT * FROM uuids WHERE id = 'abc'", vec![], false),
    ] {
        check(&database, sql, &params, direct);
    }
}

/// Creates 30 tasks of three people, with an index on the person and a unique one on the title.
fn tasks() -> Database {
    let database = Database::new();
    let mut table = database.table(
        4,
        "tasks",
        TableKind::User,
        vec![
            column(1, "id", DataType::BigInt),
            column(2, "person", DataType::Int),
            column(3, "title", DataType::Text),
            column(4, "done", DataType::Boolean),
            column(5, "due", DataType::Date),
        ],
    );
    let mut by_title = Index::new(2, "by_title".to_owned(), vec![3]);
    by_title.unique = true;
    table.indexes = vec![Index::new(1, "by_person".to_owned(), vec![2]), by_title];
    database.define(&table);
    for id in 0..30_i32 {
        let row = [
            Value::BigInt(id.into()),
            Value::Int(id % 3),
            text(&format!("t{id}")),
            Value::Boolean(id % 2 == 0),
            match id % 5 {
                0 => Value::Null,
                day => Value::Date(day),
            },
        ];
        database.insert(&table, Some("alice"), &row);
        let mut key = Vec::new();
        encoding::put_value(&mut key, &row[0]);
        for (index, indexed) in table.indexes.iter().zip([&row[1], &row[2]]) {
            let (id, unique) = (index.id, index.unique);
            let entry = rows::index_entry(4, id, unique, Some("alice"), [indexed], &key);
            database.put(entry.into(), key.clone());
        }
    }
    database
}

#[test]
fn small_queries_and_datafusion_return_the_same_results() {
    let database = tasks();
    for sql in [
        "SELECT * FROM tasks",
        "SELECT id FROM tasks LIMIT 3 OFFSET 2",
        "SELECT id, done FROM tasks ORDER BY id DESC LIMIT 5",
        "SELECT id FROM tasks ORDER BY title OFFSET 27",
        "SELECT title FROM tasks WHERE person = 1",
        "SELECT tasks.* FROM tasks WHERE person = 1 ORDER BY id DESC LIMIT 4",
        "SELECT t.id FROM tasks t WHERE t.person = 2 AND t.done ORDER BY title LIMIT 3 OFFSET 1",
        "SELECT id FROM tasks WHERE title = 't7'",
        "SELECT id FROM tasks WHERE id IN (7, 3, 99, 7) AND person <> 2",
        "SELECT id FROM tasks WHERE person IN (0, 2) AND NOT done ORDER BY due, id",
        "SELECT id FROM tasks WHERE due IS NULL",
        "SELECT id FROM tasks WHERE due IS NOT NULL ORDER BY due DESC, id LIMIT 9",
        "SELECT id FROM tasks ORDER BY due, id DESC LIMIT 28",
        "SELECT id FROM tasks ORDER BY due DESC, id LIMIT 8",
        "SELECT id FROM tasks ORDER BY due NULLS FIRST, id LIMIT 8",
        "SELECT id FROM tasks WHERE due = '1970-01-03' AND 1=1",
        "SELECT id FROM tasks WHERE id BETWEEN 5 AND 9 ORDER BY id",
        "SELECT id FROM tasks WHERE 20 < id AND id <= 25",
        "SELECT id FROM tasks WHERE title >= 't2' AND title < 't3' ORDER BY title DESC",
        "SELECT demo.tasks.id FROM demo.tasks WHERE demo.tasks.id = 4 LIMIT 1",
        "SELECT 1 AS one FROM tasks WHERE person = 1 LIMIT 1",
        "SELECT 1 FROM tasks WHERE person = 9",
        "SELECT count(*) FROM tasks WHERE person = 1",
        "SELECT COUNT(*) AS n FROM tasks",
    ] {
        check(&database, sql, &[], true);
    }
    let number = Value::BigInt;
    for (sql, params) in [
        (
            "SELECT id FROM tasks WHERE person = $1::INTEGER LIMIT $2 OFFSET $3",
            vec![number(2), number(3), number(1)],
        ),
        (
            "SELECT id FROM tasks WHERE title = $1::VARCHAR",
            vec![text("t8")],
        ),
        (
            "SELECT id FROM tasks WHERE id = ANY ($1)",
            vec![Value::Array(vec![number(8), Value::Null, number(5)])],
        ),
    ] {
        check(&database, sql, &params, true);
    }
    for sql in [
        "SELECT id AS due FROM tasks ORDER BY due",
        "SELECT id FROM tasks ORDER BY 1 DESC",
        "SELECT id FROM tasks ORDER BY id + 1",
        "SELECT id FROM tasks WHERE title = 5::TEXT",
        "SELECT id FROM tasks WHERE id NOT IN (1, 2)",
        "SELECT count(id) FROM tasks",
        "SELECT count(*) FROM tasks LIMIT 0",
        "SELECT 2 FROM tasks",
        "SELECT person FROM tasks GROUP BY person ORDER BY person",
    ] {
        check(&database, sql, &[], true);
    }
    check(&database, "SELECT id FROM tasks LIMIT -1", &[], false);
}

#[test]
fn queries_of_many_rows_need_datafusion() {
    let database = Database::new();
    let id = column(1, "id", DataType::Int);
    let table = database.table(5, "many", TableKind::Shared, vec![id]);
    for id in 0..1_001 {
        database.insert(&table, None, &[Value::Int(id)]);
    }
    for (sql, direct) in [
        ("SELECT id FROM many WHERE id < 100", true),
        ("SELECT id FROM many ORDER BY id DESC LIMIT 100", true),
        ("SELECT id FROM many WHERE id < 300", true),
        ("SELECT id FROM many WHERE id >= 0", false),
        ("SELECT count(*) FROM many", false),
    ] {
        check(&database, sql, &[], direct);
    }
}

/// Values of most types, as texts. In SQL, some equal others that are spelled differently. The last
/// column is a CHAR(3).
const KINDS: [(DataType, &[&str]); 15] = [
    (DataType::Boolean, &["true", "f"]),
    (DataType::SmallInt, &["1", "-1"]),
    (DataType::Int, &["1", " 2 "]),
    (DataType::BigInt, &["1", "5000000000"]),
    (DataType::Double, &["1.5", "-0", "NaN"]),
    (DataType::Numeric(None), &["1.5", "1.50", "NaN"]),
    (DataType::Timestamp, &["2024-01-01 10:00", "infinity"]),
    (DataType::DateTime, &["2024-01-01 10:00", "-infinity"]),
    (DataType::Date, &["2024-01-01", "infinity"]),
    (DataType::Time, &["10:00"]),
    (DataType::Uuid, &["ABCDEF00-0000-4000-8000-000000000001"]),
    (DataType::Bytes, &["\\x61", "ab"]),
    (DataType::Interval, &["1 month", "30 days"]),
    (DataType::Text, &["a", "a ", "1"]),
    (DataType::Text, &["a", "b "]),
];

#[test]
fn conditions_on_all_types_have_the_same_results() {
    let database = Database::new();
    let kinds = KINDS.iter().zip(2..);
    let mut columns = vec![column(1, "id", DataType::Int)];
    columns.extend(kinds.map(|((of, _), id)| column(id, &format!("c{id}"), *of)));
    let last = columns.last_mut().expect("a column");
    last.length = Some(TextLength::Char(3));
    let table = database.table(7, "kinds", TableKind::Shared, columns);
    for (at, id) in (0..4).zip(0..) {
        let mut row = vec![Value::Int(id)];
        for ((_, texts), column) in KINDS.iter().zip(&table.columns[1..]) {
            let value = texts.get(at).map_or(Value::Null, |value| text(value));
            row.push(cast::assign(value, column).expect("a value of the type"));
        }
        database.insert(&table, None, &row);
    }
    let mut comparisons = vec![("= 1".to_owned(), vec![]), ("= true".to_owned(), vec![])];
    for (of, texts) in KINDS {
        for value in texts {
            let param = cast::cast(text(value), of).expect("a value of the type");
            for op in ["=", "<"] {
                comparisons.push((format!("{op} '{value}'"), vec![]));
                comparisons.push((format!("{op} $1"), vec![param.clone()]));
            }
        }
    }
    let mut compared = 0;
    for column in &table.columns[1..] {
        for (comparison, params) in &comparisons {
            let condition = format!("{} {comparison}", column.name);
            let sql = format!("SELECT id FROM kinds WHERE id IN (0, 1, 2, 3) AND {condition}");
            if let Some(found) = lookup(&database, &sql, params) {
                assert_eq!(Ok(found), database.select(&sql, params), "{sql} {params:?}");
                compared += 1;
            }
        }
    }
    assert!(compared > 100, "only {compared} queries need no planner");
}

#[test]
fn queries_with_many_or_large_values_need_datafusion() {
    let database = tasks();
    let ids = Value::Array((0..3_000).map(Value::BigInt).collect());
    let long = text(&"t".repeat(2_000));
    let list = ["1"; 1_000].join(", ");
    for (rest, params) in [
        ("WHERE id = ANY ($1)".to_owned(), vec![ids]),
        ("WHERE title = $1".to_owned(), vec![long]),
        (format!("WHERE person IN ({list})"), vec![]),
    ] {
        let sql = format!("SELECT id FROM tasks {rest}");
        check(&database, &sql, &params, false);
    }
}

#[test]
fn all_copies_of_a_large_value_count_towards_the_memory() {
    let database = Database::new();
    let columns = vec![
        column(1, "id", DataType::Int),
        column(2, "note", DataType::Text),
    ];
    let table = database.table(6, "notes", TableKind::Shared, columns);
    let note = text(&"x".repeat(1_000_000));
    database.insert(&table, None, &[Value::Int(1), note]);
    let select = |copies: usize| {
        let items: Vec<String> = (0..copies).map(|at| format!("note AS n{at}")).collect();
        let sql = format!("SELECT {} FROM notes WHERE id = 1", items.join(", "));
        let (snapshot, parsed) = (database.snapshot(), query(&sql));
        let run = || database.engine.lookup(&snapshot, &parsed, &alice(), &[]);
        work::briefly(STATEMENT_INLINE_STEPS, || run().is_ok())
    };
    assert_eq!(select(2), Some(true));
    assert_eq!(select(100), None);
}

#[test]
fn namespaces_separate_tables_with_the_same_name() {
    let (database, mut authors, _) = chat();
    authors.id = 20;
    authors.namespace = "other".to_owned();
    authors.namespace_id = 2;
    database.define(&authors);
    database.insert(&authors, None, &[text("ann"), Value::Int(99)]);
    let other = database.rows("SELECT age FROM other.authors WHERE name = 'ann'");
    assert_eq!(other, [[Value::Int(99)]]);
    assert_eq!(
        database.rows("SELECT age FROM authors WHERE name = 'ann'"),
        [[Value::Int(30)]]
    );
}

#[test]
fn joins_by_primary_keys_and_datafusion_return_the_same_results() {
    let (database, ..) = chat();
    let (inner, left) = (
        "messages m JOIN authors a ON a.name = m.author",
        "messages m LEFT JOIN authors a ON m.author = a.name",
    );
    let swapped = "authors a JOIN messages m ON a.name = m.author";
    for (columns, from, rest, direct) in [
        ("m.id, msg, a.name, age", inner, "WHERE m.id = 2", true),
        ("m.*, age", inner, "WHERE id = 4", true),
        ("a.*, id", swapped, "WHERE id = 1 AND age > 20", true),
        ("id, name, age", left, "WHERE id = 4", true),
        ("id, name", left, "WHERE id = 4 AND age IS NULL", true),
        ("id, name", left, "WHERE id = 4 AND age > 1", true),
        ("id, name", left, "AND age > 35 WHERE id = 1", true),
        ("id, name", left, "ORDER BY m.id DESC LIMIT 3", true),
        (
            "id, name",
            inner,
            "ORDER BY m.id DESC LIMIT 2 OFFSET 1",
            true,
        ),
        ("id, name", inner, "ORDER BY age DESC, id", true),
        ("count(*)", inner, "WHERE id = 1", true),
        ("id, name", inner, "ORDER BY id", true),
        ("id, name", inner, "WHERE age = 30 ORDER BY id", true),
        ("id, name", left, "AND id = 2 WHERE id = 1", true),
        ("*", inner, "WHERE id = 1", true),
        (
            "m.id",
            "messages m JOIN authors a ON a.name = m.id",
            "WHERE id = 1",
            false,
        ),
        (
            "m.id",
            "messages m JOIN messages n ON n.id = m.id",
            "WHERE id = 1",
            false,
        ),
        ("1", "messages JOIN messages ON messages.id = 1", "", false),
    ] {
        let sql = format!("SELECT {columns} FROM {from} {rest}");
        check(&database, &sql, &[], direct);
    }
}
