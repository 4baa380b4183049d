//! Invalid texts, with their error messages and positions.

use types::ErrorCode;

use crate::parse::parse;

/// An invalid text, the line and the column of the error (from 1), and a part of the error message.
const BAD: &[(&str, (u64, u64), &str)] = &[
    ("SELEC 1", (1, 1), "syntax error at or near \"SELEC\""),
    ("SELECT 1 FROM", (1, 14), "syntax error at end of input"),
    ("SELECT 1 FROM;", (1, 14), "syntax error at or near \";\""),
    ("SELECT 1; SELEC 2", (1, 11), "at or near \"SELEC\""),
    ("SELECT 1\nSELECT 2", (2, 1), "expected"),
    ("'text'", (1, 1), "expected a statement"),
    ("SELECT 'open", (1, 8), "Unterminated"),
    (
        "CREATE VIEW v AS SELECT a FROM t FOR UPDATE",
        (1, 18),
        "FOR UPDATE",
    ),
    ("SELECT 1 + pg_advisory_lock(1)", (1, 1), "pg_advisory_lock"),
    ("SELECT 'a' 'b'", (1, 12), "at or near \"'b'\""),
    ("SELECT 1abc", (1, 9), "trailing junk"),
    ("SELECT 0x1f", (1, 8), "trailing junk"),
    (
        "SELECT * FROM t TABLESAMPLE SYSTEM (1)",
        (1, 17),
        "TABLESAMPLE",
    ),
    ("SELECT 1 UNION SELECT 2 INTO x", (1, 1), "SELECT INTO"),
    ("SELECT 1 INTO x, y", (1, 1), "name of one new table"),
    (
        "SELECT * FROM (WITH x AS (DELETE FROM t RETURNING a) SELECT * FROM x) y",
        (1, 1),
        "must be at the top level",
    ),
    (
        "WITH x AS (SELECT 1) WITH y AS (SELECT 2) DELETE FROM t",
        (1, 22),
        "at or near \"WITH\"",
    ),
    (
        "WITH x AS (SELECT 1), x AS (SELECT 2) DELETE FROM t",
        (1, 23),
        "WITH query name \"x\" specified more than once",
    ),
    (
        "WITH x AS (TRUNCATE t) DELETE FROM t",
        (1, 12),
        "expected SELECT, INSERT, UPDATE or DELETE",
    ),
    (
        "DO $$ BEGIN\n  SELEC 1; END $$",
        (2, 3),
        "at or near \"SELEC\"",
    ),
    (
        "DO LANGUAGE plpgsql $x$ DECLARE a RECORD; BEGIN END $x$",
        (1, 33),
        "name the type of each variable",
    ),
    ("DO $$ BEGIN DO 'BEGIN END'; END $$", (1, 13), "DO in DO"),
    (
        "DO 'BEGIN BEGIN BEGIN BEGIN BEGIN BEGIN BEGIN BEGIN BEGIN BEGIN BEGIN'",
        (1, 70),
        "nested more than 10 levels deep",
    ),
    ("CREATE TABEL t (a INT)", (1, 8), "expected NAMESPACE"),
    ("CREATE TABLE t", (1, 15), "at end of input: expected ("),
    (
        "CREATE TEMP INDEX i ON t (a)",
        (1, 13),
        "expected TABLE, VIEW",
    ),
    (
        "CREATE TEMP TABLE t (a INT) ON COMMIT",
        (1, 38),
        "expected PRESERVE ROWS",
    ),
    ("CREATE TABLE t (a mood(3))", (1, 23), "type modifier"),
    ("CREATE TYPE mood AS (a)", (1, 23), "a type"),
    ("CREATE TYPE mood AS ENUM (a)", (1, 27), "a label"),
    ("ALTER TYPE mood RENAME m", (1, 17), "RENAME VALUE"),
    (
        "CREATE DOMAIN d INT UNIQUE",
        (1, 21),
        "not possible for domains",
    ),
    ("CREATE DOMAIN d TEXT COLLATE x", (1, 30), "not supported"),
    ("CREATE TABLE t (a INT, a TEXT)", (1, 24), "more than once"),
    (
        "CREATE TABLE t (a TEXT(10))",
        (1, 23),
        "TEXT(n) is not supported",
    ),
    (
        "CREATE TABLE t (a VARCHAR(0))",
        (1, 27),
        "length for type varchar must be at least 1",
    ),
    (
        "CREATE TABLE t (a CHAR(10485761))",
        (1, 24),
        "length for type char cannot exceed 10485760",
    ),
    (
        "CREATE TABLE t (a DECIMAL(1001,2))",
        (1, 26),
        "precision 1001 must be between 1 and 1000",
    ),
    (
        "CREATE TABLE t (a DECIMAL(5,1001))",
        (1, 26),
        "scale 1001 must be between -1000 and 1000",
    ),
    (
        "CREATE TABLE t (a TIMESTAMP(3)[])",
        (1, 31),
        "would not be rounded",
    ),
    ("CREATE TABLE t (a INT NOT NUL)", (1, 23), "expected"),
    (
        "CREATE TABLE t (a INT PRIMARY KEY, PRIMARY KEY (a))",
        (1, 36),
        "multiple primary keys",
    ),
    (
        "CREATE TABLE t (a INT NULL NOT NULL)",
        (1, 28),
        "conflicting NULL/NOT NULL",
    ),
    (
        "CREATE TABLE t (a INT, b INT DEFAULT a + 1)",
        (1, 38),
        "cannot use column reference in DEFAULT",
    ),
    (
        "CREATE TABLE t (a INT DEFAULT $1)",
        (1, 31),
        "there is no parameter $1",
    ),
    (
        "CREATE TABLE t (a TEXT DEFAULT nextval('a' || 's'))",
        (1, 32),
        "nextval with a computed name",
    ),
    (
        "CREATE TABLE t (a INT DEFAULT 1 GENERATED ALWAYS AS (2) STORED)",
        (1, 63),
        "both default and generation expression",
    ),
    (
        "CREATE TABLE t (a INT GENERATED ALWAYS AS (2))",
        (1, 46),
        "expected STORED",
    ),
    ("CREATE TABLE t (a INT CHECK a > 1)", (1, 29), "expected ("),
    (
        "CREATE TABLE t (a INT CONSTRAINT c)",
        (1, 35),
        "expected a constraint",
    ),
    (
        "ALTER TABLE t ADD UNIQUE (a) NOT VALID",
        (1, 30),
        "cannot be marked NOT VALID",
    ),
    (
        "CREATE TABLE t (a INT REFERENCES u ON DELETE NOTHING)",
        (1, 46),
        "expected NO ACTION, RESTRICT",
    ),
    (
        "CREATE TABLE t (a INT, FOREIGN KEY (a) REFERENCES u MATCH PARTIAL)",
        (1, 53),
        "MATCH PARTIAL not yet implemented",
    ),
    (
        "CREATE TABLE t (a INT) WITH (FOO = 1)",
        (1, 30),
        "unrecognized option foo",
    ),
    (
        "CREATE TABLE t (a INT) WITH (TYPE='USER', TYPE='USER')",
        (1, 43),
        "more than once",
    ),
    (
        "CREATE TABLE t (a INT) WITH (TYPE='PRIVATE')",
        (1, 30),
        "'USER', 'SHARED' or 'STREAM'",
    ),
    (
        "CREATE USER TABLE t (a INT) WITH (TYPE='SHARED')",
        (1, 29),
        "creates a USER table",
    ),
    ("CREATE STREAM TABLE t (a INT)", (1, 30), "TTL_SECONDS"),
    (
        "CREATE TABLE t (a INT) WITH (TTL_SECONDS = 0)",
        (1, 30),
        "a whole number from 1",
    ),
    (
        "CREATE TABLE t (a INT) WIT (TYPE='USER')",
        (1, 24),
        "expected ; or the end",
    ),
    ("CREATE TABLE a.b.c (a INT)", (1, 17), "at most two parts"),
    ("CREATE TABLE select (a INT)", (1, 14), "reserved word"),
    (
        "CREATE INDEX IF NOT EXISTS ON t (a)",
        (1, 28),
        "reserved word",
    ),
    (
        "CREATE INDEX i ON t USING hsah (a)",
        (1, 27),
        "expected BTREE or GIN",
    ),
    ("CREATE INDEX i ON t (a IS NULL)", (1, 24), "expected )"),
    ("CREATE INDEX i ON t ()", (1, 22), "expected a column"),
    ("DROP INDEX", (1, 11), "expected an index"),
    ("ALTER TABLE t", (1, 14), "expected ADD"),
    (
        "ALTER TABLE t ADD b INT, RENAME b TO c",
        (1, 26),
        "cannot be combined",
    ),
    ("ALTER TABLE t ALTER b", (1, 22), "expected TYPE"),
    ("ALTER TABLE t ALTER b SET", (1, 26), "expected DEFAULT"),
    (
        "ALTER TABLE t ALTER b SET AS INT",
        (1, 27),
        "expected DEFAULT",
    ),
    ("ALTER TABLE t ALTER b ADD", (1, 26), "expected GENERATED"),
    (
        "ALTER TABLE t ALTER b SET START 1 SET START 2",
        (1, 39),
        "conflicting or redundant options",
    ),
    ("MERGE INTO t USING u ON true", (1, 29), "expected WHEN"),
    (
        "MERGE INTO t USING u ON true WHEN NOT MATCHED THEN DELETE",
        (1, 52),
        "expected INSERT or DO NOTHING",
    ),
    ("CREATE NAMESPACE IF EXISTS n", (1, 21), "expected NOT"),
    ("DROP PROCEDURE f()", (1, 6), "user-defined functions"),
    ("DROP TABEL f", (1, 6), "expected NAMESPACE"),
    (
        "LOCK t IN ROW SHARE MODE",
        (1, 11),
        "this mode of LOCK TABLE",
    ),
    ("CREATE EXTENSION postgis", (1, 18), "is not available"),
    (
        "COMMENT ON TABEL t IS 'x'",
        (1, 12),
        "expected TABLE, COLUMN",
    ),
    ("INSERT t VALUES (1)", (1, 8), "expected INTO"),
    (
        "INSERT INTO t (a, a) VALUES (1, 2)",
        (1, 19),
        "more than once",
    ),
    (
        "INSERT INTO t (a) VALUES (1, 2)",
        (1, 19),
        "more expressions than target columns: row 1 has 2 value(s) instead of 1",
    ),
    (
        "INSERT INTO t VALUES (1), (1, 2)",
        (1, 15),
        "row 2 has 2 value(s)",
    ),
    (
        "INSERT INTO t VALUES (1) ON CONFLICT DO UPDATE SET a = 1",
        (1, 38),
        "requires the columns",
    ),
    (
        "INSERT INTO t VALUES (1) ON DUPLICATE KEY UPDATE a = 1",
        (1, 29),
        "expected CONFLICT",
    ),
    ("UPDATE t SET a = 1, a = 2", (1, 21), "multiple assignments"),
    ("UPDATE t SET a 1", (1, 16), "expected ="),
    (
        "UPDATE t SET a = 1 WHER b = 2",
        (1, 20),
        "expected ; or the end",
    ),
    (
        "UPDATE t SET a = 1 FROM",
        (1, 24),
        "syntax error at end of input",
    ),
    ("UPDATE t AS SET a = 1", (1, 17), "expected SET"),
    ("DELETE t", (1, 8), "expected FROM"),
    ("DELETE FROM t LIMIT 1", (1, 15), "expected ; or the end"),
    (
        "EXECUTE AS USER 'u' (DROP TABLE t)",
        (1, 22),
        "SELECT, INSERT, UPDATE, DELETE, MERGE, PUBLISH, SIGNAL or CANCEL",
    ),
    (
        "EXECUTE AS USER 'u' (EXECUTE AS USER 'v' (SELECT 1))",
        (1, 22),
        "SELECT, INSERT",
    ),
    ("EXECUTE AS USER 'u' SELECT 1", (1, 21), "expected ("),
    (
        "EXECUTE AS USER 'u' (SELECT 1; SELECT 2)",
        (1, 32),
        "expected )",
    ),
    ("CREATE USER u WITH PASSWORD p", (1, 29), "in single quotes"),
    (
        "CREATE USER u WITH PASSWORD 'p' ROLE 'admin'",
        (1, 38),
        "role \"admin\" does not exist",
    ),
    (
        "ALTER USER u SET NAME 'x'",
        (1, 18),
        "PASSWORD, ROLE, EMAIL or user_max_bytes",
    ),
    ("CREATE TOPIC t PARTITIONS -1", (1, 27), "whole number"),
    (
        "CREATE TOPIC t WITH (retention_second = 1)",
        (1, 22),
        "unrecognized option",
    ),
    (
        "CREATE TOPIC t WITH (retention_seconds = 0)",
        (1, 22),
        "whole number from 1",
    ),
    (
        "ALTER TOPIC t ADD SOURCE u ON TRUNCATE",
        (1, 31),
        "INSERT, UPDATE or DELETE",
    ),
    (
        "ALTER TOPIC t ADD SOURCE u ON INSERT WITH (payload = 'all')",
        (1, 44),
        "'full', 'key'",
    ),
    ("ALTER TOPIC t SET RETENTION", (1, 28), "expected WITH"),
    (
        "CONSUME FROM t LIMIT 10001",
        (1, 22),
        "LIMIT must be 1 to 10000",
    ),
    (
        "CONSUME FROM t LIMIT 0",
        (1, 22),
        "LIMIT must be 1 to 10000",
    ),
    ("CONSUME FROM t FROM -1", (1, 21), "EARLIEST, LATEST"),
    (
        "CONSUME FROM t LIMIT 1 LIMIT 2",
        (1, 24),
        "expected ; or the end",
    ),
    ("ACK t GROUP 'g'", (1, 16), "UPTO OFFSET or LEASE"),
    (
        "ACK t GROUP 'g' UPTO OFFSET 99999999999999999999",
        (1, 29),
        "out of range",
    ),
    ("NACK t GROUP 'g' UPTO OFFSET 1", (1, 18), "expected LEASE"),
    (
        "RESET CONSUMER GROUP 'g' ON t TO TIMESTAMP 'yesterday'",
        (1, 44),
        "RFC 3339",
    ),
    (
        "BEGIN ISOLATION LEVEL CHAOS",
        (1, 23),
        "REPEATABLE READ and SERIALIZABLE",
    ),
    (
        "CREATE TABLE t (a SERIAL DEFAULT 1)",
        (1, 17),
        "multiple default values",
    ),
    (
        "CREATE TABLE t (a TEXT GENERATED ALWAYS AS IDENTITY)",
        (1, 17),
        "must be smallint, integer, or bigint",
    ),
    (
        "CREATE TABLE t (a INT GENERATED ALWAYS AS IDENTITY GENERATED ALWAYS AS (2) STORED)",
        (1, 82),
        "both identity and generation expression",
    ),
    (
        "CREATE VIEW v AS SELECT nextval('s')",
        (1, 18),
        "a view cannot call nextval",
    ),
    (
        "CREATE SEQUENCE s CYCLE NO CYCLE",
        (1, 25),
        "conflicting or redundant options",
    ),
    (
        "CREATE SEQUENCE s START 9223372036854775808",
        (1, 25),
        "out of range for type bigint",
    ),
    ("ALTER SEQUENCE s", (1, 17), "RESTART"),
    ("ROLLBACK TO SAVEPOINT", (1, 22), "a savepoint"),
    ("GRANT service TO bob", (1, 7), "role membership"),
    (
        "GRANT SELECT ON t TO a WITH GRANT OPTION",
        (1, 24),
        "not supported",
    ),
    ("REVOKE ALL ON t TO a", (1, 17), "expected FROM"),
    (
        "GRANT SELECT, CREATE ON SCHEMA s TO a",
        (1, 7),
        "not supported: the privilege CREATE",
    ),
    (
        "GRANT ALL ON DATABASE d TO a",
        (1, 23),
        "not supported: privileges on a database",
    ),
    (
        "ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO a",
        (1, 52),
        "not supported: ALTER DEFAULT PRIVILEGES",
    ),
    ("EXPLAIN SHOW TABLES", (1, 9), "expected SELECT"),
    (
        "EXPLAIN (FORMAT xml) SELECT 1",
        (1, 10),
        "not supported: EXPLAIN (FORMAT xml)",
    ),
    (
        "EXPLAIN (fast) SELECT 1",
        (1, 10),
        "unrecognized EXPLAIN option \"fast\"",
    ),
    (
        "EXPLAIN (COSTS 2) SELECT 1",
        (1, 16),
        "costs requires a Boolean value",
    ),
    (
        "EXPLAIN ANALYZE DELETE FROM t",
        (1, 9),
        "not supported: EXPLAIN ANALYZE",
    ),
];

#[test]
fn errors_have_a_position() {
    for (text, position, part) in BAD {
        let error = parse(text).expect_err(text);
        assert_eq!(error.code, ErrorCode::InvalidSql, "{text}: {error}");
        assert!(error.message.contains(part), "{text}: {error}");
        assert_eq!(error.details.position, Some(*position), "{text}: {error}");
    }
}

#[test]
fn partitions_out_of_range_are_invalid_input() {
    for text in [
        "CREATE TOPIC t PARTITIONS 0",
        "CREATE TOPIC t PARTITIONS 1025",
    ] {
        let error = parse(text).expect_err(text);
        assert_eq!(error.code, ErrorCode::InvalidInput, "{text}: {error}");
        assert!(error.message.contains("1 to 1024"), "{text}: {error}");
        assert_eq!(error.details.position, Some((1, 27)), "{text}: {error}");
    }
}

#[test]
fn a_text_without_statements_is_empty() {
    for text in ["", "  \n", ";;", "-- only a comment", "/* ; */"] {
        assert_eq!(
            parse(text).expect_err(text).code,
            ErrorCode::EmptySql,
            "{text:?}"
        );
    }
}

#[test]
fn long_requests_are_refused() {
    let long = format!("SELECT '{}'", "x".repeat(types::limits::SQL_MAX_BYTES));
    assert_eq!(parse(&long).expect_err("long").code, ErrorCode::InvalidSql);
    let many = "SELECT 1;".repeat(types::limits::STATEMENTS_MAX + 1);
    let error = parse(&many).expect_err("many");
    assert_eq!(error.code, ErrorCode::InvalidSql);
    assert!(
        error.message.contains("more than 1000 statements"),
        "{error}"
    );
}
