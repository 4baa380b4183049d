//! Statements of PostgreSQL that use features which do not exist here.

use crate::parse::parse;

/// Names of features. The lines after a name are statements that use the feature.
const STATEMENTS: &str = "\
user-defined functions
  CREATE FUNCTION f() RETURNS INT AS 'SELECT 1' LANGUAGE sql
  CREATE OR REPLACE FUNCTION f(a INT) RETURNS trigger AS 'BEGIN END' LANGUAGE plpgsql
  CREATE PROCEDURE p() LANGUAGE sql BEGIN ATOMIC DELETE FROM t; END
  CREATE AGGREGATE a (INT) (SFUNC = f, STYPE = INT)
  CREATE TRUSTED PROCEDURAL LANGUAGE plperl
  CREATE TRANSFORM FOR INT LANGUAGE sql (FROM SQL WITH FUNCTION f(internal))
  ALTER FUNCTION f() RENAME TO g
  ALTER ROUTINE f() RENAME TO g
  DROP PROCEDURE p
  CALL p()
comments on triggers and functions
  COMMENT ON FUNCTION f() IS 'x'
  COMMENT ON TRIGGER g ON t IS 'x'
  GRANT EXECUTE ON FUNCTION f() TO u
loops, EXECUTE and PERFORM
  DO $$ BEGIN FOR i IN 1..3 LOOP DELETE FROM t; END LOOP; END $$
  DO $$ BEGIN PERFORM f(); END $$
  DO $$ BEGIN EXECUTE 'DELETE FROM t'; END $$
  DO $$ BEGIN EXECUTE format('DELETE FROM %I', 't'); END $$
triggers
  CREATE TRIGGER g BEFORE DELETE ON t FOR EACH ROW EXECUTE FUNCTION f()
  CREATE TRIGGER g BEFORE INSERT ON t FOR EACH STATEMENT EXECUTE FUNCTION f()
  CREATE TRIGGER g BEFORE UPDATE ON t FOR EACH ROW EXECUTE FUNCTION moddatetime(changed)
  CREATE OR REPLACE TRIGGER g AFTER UPDATE ON t EXECUTE PROCEDURE f()
  CREATE CONSTRAINT TRIGGER g AFTER INSERT ON t FOR EACH ROW EXECUTE FUNCTION f()
  ALTER TABLE t ENABLE ALWAYS TRIGGER g
ALTER TRIGGER
  ALTER TRIGGER g ON t RENAME TO h
event triggers
  CREATE EVENT TRIGGER g ON ddl_command_start EXECUTE FUNCTION f()
rewrite rules
  CREATE RULE r AS ON INSERT TO v DO INSTEAD (DELETE FROM t; DELETE FROM u)
  ALTER TABLE t ENABLE RULE r
materialized views
  CREATE MATERIALIZED VIEW v AS SELECT 1
  ALTER MATERIALIZED VIEW v RENAME TO w
  DROP MATERIALIZED VIEW v
  REFRESH MATERIALIZED VIEW CONCURRENTLY v
partitioned tables
  CREATE TABLE t (a INT, b INT NOT NULL) PARTITION BY RANGE (a)
  CREATE TABLE IF NOT EXISTS t (a INT PRIMARY KEY) PARTITION BY HASH (lower(a))
  CREATE TABLE t1 PARTITION OF t FOR VALUES FROM (1) TO (10)
  CREATE TABLE t1 PARTITION OF t DEFAULT
  CREATE INDEX i ON ONLY t (a)
  ALTER TABLE t ATTACH PARTITION t1 DEFAULT
  ALTER TABLE t DETACH PARTITION t1 CONCURRENTLY
  ALTER INDEX i ATTACH PARTITION j
table inheritance
  CREATE TABLE t (a INT) INHERITS (u)
  ALTER TABLE t INHERIT u
  ALTER TABLE t NO INHERIT u
exclusion constraints
  CREATE TABLE t (a INT, EXCLUDE USING gist (a WITH =))
  CREATE TABLE t (a INT, CONSTRAINT c EXCLUDE (a WITH =))
  ALTER TABLE t ADD EXCLUDE USING gist (a WITH =)
  ALTER TABLE t ADD CONSTRAINT c EXCLUDE USING gist (a WITH =)
FORCE ROW LEVEL SECURITY
  ALTER TABLE t FORCE ROW LEVEL SECURITY
foreign tables and servers
  CREATE FOREIGN TABLE t (a INT) SERVER s
  CREATE FOREIGN DATA WRAPPER w
  CREATE SERVER s FOREIGN DATA WRAPPER postgres_fdw OPTIONS (host 'localhost')
  CREATE USER MAPPING FOR u SERVER s
  IMPORT FOREIGN SCHEMA a FROM SERVER s INTO b
logical replication
  CREATE PUBLICATION p FOR ALL TABLES
  CREATE SUBSCRIPTION s CONNECTION 'host=a' PUBLICATION p
NOTIFY
  NOTIFY a, 'b'
extensions
  ALTER EXTENSION hstore UPDATE
  DROP EXTENSION hstore
other parts of text search
  CREATE TEXT SEARCH CONFIGURATION c (COPY = simple)
  ALTER TEXT SEARCH DICTIONARY d (StopWords = russian)
range types
  CREATE TYPE r AS RANGE (SUBTYPE = INT)
point (geometric types)
  SELECT point '(1,2)'
bit (bit strings)
  SELECT B'101'
  CREATE TABLE t (a BIT(3))
bit strings
  CREATE TABLE t (a BIT VARYING(3))
XML
  SELECT xmlelement(name a)
  SELECT XMLPARSE(DOCUMENT a) FROM t
  SELECT xml '<a/>' IS DOCUMENT
tables of a composite type
  CREATE TABLE t OF c
base types
  CREATE TYPE b (INPUT = f, OUTPUT = g)
large objects
  ALTER LARGE OBJECT 1 OWNER TO root
other types of pgvector
  CREATE INDEX ON t USING hnsw ((e::halfvec(3072)) halfvec_cosine_ops)
bit strings
  CREATE INDEX ON t USING hnsw ((binary_quantize(e)::bit(3072)) bit_hamming_ops)
operator classes
  CREATE OPERATOR CLASS c FOR TYPE INT USING btree AS OPERATOR 1 <
  CREATE INDEX i ON t USING gin (a gin_trgm_ops)
  CREATE UNIQUE INDEX i ON t (a int4_ops)
user-defined operators and casts
  CREATE OPERATOR === (LEFTARG = INT, RIGHTARG = INT, FUNCTION = f)
  CREATE CAST (INT AS mood) WITH INOUT
user-defined collations
  CREATE COLLATION german (LOCALE = 'de_DE')
  SELECT collation for (a) FROM t
encoding conversions
  CREATE DEFAULT CONVERSION c FOR 'LATIN1' TO 'UTF8' FROM f
SP-GiST indexes
  CREATE INDEX i ON t USING spgist (a)
  CREATE UNIQUE INDEX i ON t USING gist (a)
access methods
  CREATE ACCESS METHOD m TYPE INDEX HANDLER f
  CREATE TABLE t (a INT) USING columnar
tablespaces
  CREATE TABLESPACE s LOCATION '/data'
  ALTER TABLE t SET TABLESPACE s
  ALTER INDEX i SET TABLESPACE s
defaults of views
  ALTER VIEW v ALTER a SET DEFAULT 1
renaming schemas
  ALTER SCHEMA a RENAME TO b
owners of schemas
  CREATE SCHEMA s AUTHORIZATION u
  CREATE SCHEMA AUTHORIZATION u
DROP OWNED and REASSIGN OWNED
  DROP OWNED BY u
  REASSIGN OWNED BY u TO v
CREATE DATABASE and DROP DATABASE
  CREATE DATABASE d
  DROP DATABASE IF EXISTS d
default settings of databases and users
  ALTER DATABASE d SET timezone = 'UTC'
  ALTER ROLE u SET search_path TO a, b
  ALTER USER u RESET ALL
ALTER SYSTEM, except for isolation, files_to, json_as_json, user_statements and the limits of users
  ALTER SYSTEM SET work_mem = '1GB'
role membership
  GRANT readers TO u
  REVOKE readers FROM u
  CREATE ROLE u IN ROLE readers
  ALTER GROUP readers ADD USER u
role attributes
  CREATE ROLE u SUPERUSER
  ALTER ROLE u WITH NOCREATEDB
  CREATE USER u CONNECTION LIMIT 5
renaming users
  ALTER USER u RENAME TO v
ALTER DEFAULT PRIVILEGES
  ALTER DEFAULT PRIVILEGES IN SCHEMA s GRANT SELECT ON TABLES TO u
grant options
  GRANT SELECT ON t TO u WITH GRANT OPTION
column privileges
  GRANT SELECT (a, b) ON t TO u
other privileges
  GRANT SELECT, TRUNCATE ON t TO u
  GRANT USAGE ON TYPE mood TO u
security labels
  SECURITY LABEL ON TABLE t IS 'secret'
comments on roles
  COMMENT ON ROLE u IS 'x'
two-phase commit
  COMMIT PREPARED 'a'
  ROLLBACK PREPARED 'a'
CHECKPOINT
  CHECKPOINT
LOAD
  LOAD 'auto_explain'
TABLESAMPLE
  SELECT * FROM t TABLESAMPLE BERNOULLI (10)
ROWS FROM
  SELECT * FROM ROWS FROM (generate_series(1, 2), generate_series(1, 3))
WHERE CURRENT OF
  DELETE FROM t WHERE CURRENT OF c
RETURNING in MERGE
  MERGE INTO t USING u ON true WHEN MATCHED THEN DELETE RETURNING *
  WITH u AS (SELECT 1) MERGE INTO t USING u ON true WHEN MATCHED THEN DELETE RETURNING *
WHEN NOT MATCHED BY
  MERGE INTO t USING u ON true WHEN NOT MATCHED BY SOURCE THEN DELETE
subscripts in the columns of INSERT
  INSERT INTO t (a[1]) SELECT 2
EXPLAIN of other statements
  EXPLAIN MERGE INTO t USING u ON true WHEN MATCHED THEN DELETE
  EXPLAIN (COSTS OFF) CREATE TABLE t AS SELECT 1
";

#[test]
fn errors_name_the_feature_that_does_not_exist() {
    let mut feature = "";
    for line in STATEMENTS.lines() {
        let Some(text) = line.strip_prefix("  ") else {
            feature = line;
            continue;
        };
        let error = parse(text).expect_err(text);
        let start = format!("not supported: {feature}");
        assert!(error.message.starts_with(&start), "{text}: {error}");
        assert!(error.details.position.is_some(), "{text}: {error}");
    }
}

#[test]
fn other_errors_remain() {
    for text in [
        "CREATE TABLE t (function INT NOT NUL)",
        "SELECT rank() OVER (ORDER BY a PARTITION BY b) FROM t",
        "CREATE USER admin WITH PASWORD 'x'",
        "DROP TABEL trigger",
        "INSERT INTO policy (a) VALUS (1)",
    ] {
        let error = parse(text).expect_err(text);
        assert!(error.message.starts_with("syntax error"), "{text}: {error}");
    }
}
