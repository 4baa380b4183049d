//! Tests the description of a statement's parameters and result, which does not run the statement.

use sql_catalog::failure::Failure;
use sql_catalog::session::Session;
use storage::Engine;
use types::ErrorCode;
use types::schema::Role;
use types::value::DataType;

use super::fixture::block_on;
use super::fixture::{Database, NOW};
use crate::plan::Description;

fn describe(database: &Database, role: Role, text: &str) -> Result<Description, ErrorCode> {
    let session = Session {
        namespace: Some("demo"),
        ..Session::new("alice", role, NOW)
    };
    let statement = sql_syntax::parse(text).expect("is valid").remove(0);
    let read = database.storage.snapshot();
    let described = database.planner.describe(read, &statement, &session, &[]);
    block_on(described).map_err(|failure| match failure {
        Failure::Refused(error) => error.code,
        Failure::Storage(error) => panic!("{error}"),
    })
}

fn shared() -> Database {
    let database = Database::new();
    database.ok("root", "CREATE NAMESPACE demo");
    database.ok(
        "root",
        "CREATE SHARED TABLE demo.t (id INT PRIMARY KEY, v BIGINT, word TEXT)",
    );
    database
}

/// A statement, the types of its parameters, and the names of its columns.
type Case = (
    &'static str,
    &'static [DataType],
    Option<&'static [&'static str]>,
);

#[test]
fn parameters_have_the_types_of_their_columns() {
    use DataType::{BigInt, Int, Text};
    let database = shared();
    let cases: [Case; 10] = [
        (
            "SELECT word, v AS n FROM t WHERE id = $1",
            &[Int],
            Some(&["word", "n"]),
        ),
        (
            "INSERT INTO t VALUES ($1, $2, $3)",
            &[Int, BigInt, Text],
            None,
        ),
        ("INSERT INTO t (v, id) SELECT $1, $2", &[BigInt, Int], None),
        (
            "UPDATE t AS x SET v = $2 WHERE x.id = $1 RETURNING x.v",
            &[Int, BigInt],
            Some(&["v"]),
        ),
        ("DELETE FROM t WHERE v > $1", &[BigInt], None),
        (
            "WITH a AS (DELETE FROM t WHERE v = $2 RETURNING id AS gone),
               b AS (SELECT gone FROM a WHERE gone > $1)
             INSERT INTO t SELECT gone, $3 FROM b RETURNING word, v",
            &[Int, BigInt, BigInt],
            Some(&["word", "v"]),
        ),
        ("SHOW NAMESPACES", &[], Some(&["name", "created_at"])),
        ("CREATE TABLE other (id INT PRIMARY KEY)", &[], None),
        ("ACK e GROUP $1 UPTO OFFSET $2", &[Text, BigInt], None),
        (
            "EXECUTE AS USER $2 (SELECT v FROM t WHERE id = $1)",
            &[Int, Text],
            Some(&["v"]),
        ),
    ];
    for (text, params, columns) in cases {
        let described = describe(&database, Role::System, text).expect(text);
        assert_eq!(described.params, params, "{text}");
        let names = described.columns.map(|columns| {
            let names = columns.into_iter().map(|column| column.name);
            names.collect::<Vec<_>>()
        });
        let expected: Option<Vec<String>> =
            columns.map(|names| names.iter().map(|name| (*name).to_owned()).collect());
        assert_eq!(names, expected, "{text}");
    }
}

#[test]
fn casts_and_other_values_determine_the_types_of_parameters() {
    use DataType::{BigInt, Boolean, DateTime, Int, Interval, Json, Numeric, Text, Uuid};
    let database = shared();
    for (text, params) in [
        (
            "SELECT $1::INT, $2::UUID, CAST($3 AS NUMERIC(8, 2))",
            &[Int, Uuid, Numeric(None)][..],
        ),
        (
            "PUBLISH INTO e (payload, priority) VALUES ($1, $2)",
            &[Text, Int],
        ),
        (
            "SELECT now() - $1::INTERVAL, $2::TIMESTAMPTZ",
            &[Interval, DateTime],
        ),
        (
            "SELECT coalesce(id, 0) + $1, v + 1 + $2 FROM t WHERE id * 2 < $3",
            &[Int, BigInt, Int],
        ),
        // The first use counts.
        ("SELECT id FROM t WHERE id = $1 OR word = $1::TEXT", &[Int]),
        ("SELECT id FROM t WHERE $1 = 0 OR v = $1", &[Int]),
        (
            "SELECT id FROM t WHERE $1 IS TRUE AND NOT $2",
            &[Boolean, Boolean],
        ),
        (
            "SELECT coalesce($1, v), greatest($2, id) FROM t",
            &[BigInt, Int],
        ),
        (
            "UPDATE t SET v = CASE WHEN $1 > 9 THEN $2 ELSE v END",
            &[Int, BigInt],
        ),
        ("SELECT id FROM t LIMIT $1 OFFSET $2", &[BigInt, BigInt]),
        ("SELECT '{}'::JSONB @> $1, $2 || $3", &[Json, Text, Text]),
    ] {
        let described = describe(&database, Role::System, text).expect(text);
        assert_eq!(described.params, params, "{text}");
    }
}

#[test]
fn a_parameter_of_any_is_an_array() {
    let database = shared();
    for (text, params) in [
        ("SELECT word FROM t WHERE v = $1 AND id = ANY ($2)", 1..2),
        ("DELETE FROM t WHERE word <> ALL ($1)", 0..1),
        ("SELECT word FROM t WHERE id = $1", 0..0),
        ("SELECT * FROM unnest($1::INT[], $2::TEXT[])", 0..2),
        ("SELECT '{}'::JSONB #>> $1", 0..1),
    ] {
        let described = describe(&database, Role::System, text).expect(text);
        assert_eq!(described.array_params, params.collect::<Vec<_>>(), "{text}");
    }
    let text = "SELECT word FROM t WHERE id = ANY ($1)";
    let described = describe(&database, Role::System, text).expect(text);
    assert_eq!(described.params, [DataType::Int]);
}

#[test]
fn parameters_next_to_object_ids_are_object_ids() {
    let database = shared();
    let text = "SELECT relname FROM pg_catalog.pg_class WHERE oid = $1 AND relname = $2";
    let described = describe(&database, Role::System, text).expect(text);
    assert_eq!(described.params, [DataType::BigInt, DataType::Text]);
    assert_eq!(described.oid_params, [0]);
}

#[test]
fn only_users_who_can_run_a_statement_can_describe_it() {
    let database = shared();
    database.ok(
        "root",
        "CREATE TABLE demo.secret (id INT PRIMARY KEY) WITH (ACCESS_LEVEL = 'PRIVATE')",
    );
    for text in [
        "SELECT * FROM secret",
        "INSERT INTO secret VALUES ($1)",
        "DELETE FROM secret RETURNING *",
        "EXECUTE AS USER 'root' (SELECT 1)",
    ] {
        let refused = describe(&database, Role::User, text);
        assert_eq!(refused, Err(ErrorCode::PermissionDenied), "{text}");
    }
}

#[test]
fn a_parameter_number_is_limited() {
    let text = "SELECT $18446744073709551615";
    let refused = describe(&shared(), Role::System, text);
    assert_eq!(refused, Err(ErrorCode::InvalidParameter));
}
