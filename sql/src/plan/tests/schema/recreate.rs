//! Tests that a restore creates tables which equal the original ones.

use sql_catalog::failure::Failure;
use sql_query::definitions::names::FullName;
use storage::Engine;
use types::ErrorCode;
use types::schema::{Staleness, Table};

use crate::plan::draft::{Draft, json};
use crate::plan::tests::fixture::{Database, assert_error};
use crate::recreate::{Recreation, Selection, recreate};

const SCHEMA: &str = "
    CREATE NAMESPACE demo;
    CREATE NAMESPACE other;
    CREATE SEQUENCE numbers INCREMENT BY -2 MINVALUE -100 MAXVALUE 5 START WITH 4 CYCLE;
    CREATE SEQUENCE other.far START WITH 70;
    CREATE TYPE mood AS ENUM ('sad', 'it''s ok');
    CREATE DOMAIN stock AS DECIMAL(6, 1) DEFAULT 7 NOT NULL CHECK (VALUE >= 0) CHECK (VALUE < 999);
    CREATE TABLE parts (
        id SERIAL PRIMARY KEY,
        code VARCHAR(5) NOT NULL UNIQUE,
        parent INT REFERENCES parts ON DELETE CASCADE,
        price DECIMAL(10, 2) DEFAULT 1.50 CHECK (parts.price > 0),
        mood mood DEFAULT 'sad' CHECK (mood >= 'sad'), marks INT[] DEFAULT '{1}',
        stock stock CHECK (stock <> 8::stock), reserve stock DEFAULT 3,
        weight FLOAT, size REAL, note TEXT DEFAULT 'it''s new',
        twice DECIMAL(12, 2) GENERATED ALWAYS AS (price * 2) STORED,
        number BIGINT DEFAULT nextval('numbers'),
        far BIGINT DEFAULT nextval('other.far'),
        added TIMESTAMP NOT NULL DEFAULT NOW()
    ) WITH (ACCESS_LEVEL = 'PRIVATE');
    CREATE INDEX by_note ON parts (lower(note) DESC, weight) WHERE price > 2;
    CREATE INDEX ON parts (weight NULLS LAST);
    CREATE USER TABLE \"Baskets\" (
        id BIGINT GENERATED ALWAYS AS IDENTITY (START 10 INCREMENT BY 5) PRIMARY KEY,
        part INT CONSTRAINT of_part REFERENCES parts ON UPDATE CASCADE,
        previous BIGINT REFERENCES \"Baskets\"
    );
    CREATE STREAM TABLE seen (part INT PRIMARY KEY, seen_at TIMESTAMP DEFAULT NOW())
        WITH (TTL_SECONDS = 60);
    COMMENT ON TABLE parts IS 'what''s sold';
    COMMENT ON COLUMN parts.price IS 'in euros';
    ALTER TABLE seen RENAME TO views_of_parts";

fn database() -> Database {
    let database = Database::new();
    database.ok("root", SCHEMA);
    let insert = "INSERT INTO parts (code) VALUES ('a'), ('b'), ('c')";
    database.ok("root", insert);
    database
}

fn described(database: &Database, selection: &Selection) -> Result<Recreation, Failure> {
    let catalog = database.planner.engine().catalog();
    recreate(&*database.storage.snapshot(), catalog, selection)
}

/// Creates the selected tables again, as a restore does.
fn create(database: &Database, selection: &Selection) -> Recreation {
    let new = described(database, selection).expect("exists");
    let schema = format!("BEGIN; {}; COMMIT", new.schema.join("; "));
    database.ok("root", &schema);
    for key in &new.foreign_keys {
        database.ok("root", &key.statement);
    }
    for addition in &new.additions {
        database.ok("root", &addition.statement);
    }
    new
}

fn namespace(from: &str, to: &str) -> Selection {
    Selection::Namespace {
        from: from.to_owned(),
        to: to.to_owned(),
    }
}

fn table(from: &str, to: &str) -> Selection {
    Selection::Table {
        from: FullName::new("demo", from),
        to: FullName::new("demo", to),
    }
}

#[test]
fn a_table_in_memory_is_created_again_in_memory() {
    let database = Database::with(&[
        "CREATE NAMESPACE demo",
        "CREATE TABLE m (id INT PRIMARY KEY, seen TIMESTAMPTZ CHECK (seen <= now()))
            WITH (TTL_SECONDS = 5, durable = false)",
    ]);
    create(&database, &table("m", "again"));
    let listed = "SELECT table_name, ttl_seconds FROM system.tables WHERE NOT durable ORDER BY 1";
    assert_eq!(database.texts("root", listed), ["again|5", "m|5"]);
}

#[test]
fn policies_that_name_an_exempt_user_are_created_again_without_that_user() {
    let database = Database::with(&[
        "CREATE NAMESPACE demo; CREATE USER ann; CREATE USER worker",
        "CREATE TABLE t (id INT) WITH (ACCESS_LEVEL = 'PUBLIC')",
        "ALTER TABLE t ENABLE ROW LEVEL SECURITY",
        "CREATE POLICY a ON t TO ann, worker USING (id = 1)",
        "CREATE POLICY b ON t TO worker USING (true)",
        "CREATE POLICY c ON t AS RESTRICTIVE TO worker USING (false)",
        "ALTER USER worker SET ROLE service",
    ]);
    for policy in create(&database, &table("t", "again")).policies {
        database.ok("root", &policy.statement);
    }
    database.ok("root", "GRANT SELECT ON again TO ann");
    database.ok("root", "INSERT INTO again VALUES (1), (2)");
    assert_eq!(database.texts("ann", "SELECT id FROM again"), ["1"]);
}

#[test]
fn a_restored_namespace_has_its_own_functions_and_a_table_uses_the_existing_ones() {
    let function = |number: u32| {
        format!(
            "CREATE OR REPLACE FUNCTION demo.f() RETURNS trigger LANGUAGE plpgsql
             AS $$ BEGIN NEW.n := NEW.n + {number}; RETURN NEW; END $$"
        )
    };
    let database = Database::with(&[
        "CREATE NAMESPACE demo",
        "CREATE TABLE t (id INT PRIMARY KEY, n INT)",
        &function(1),
        "CREATE TRIGGER g BEFORE INSERT ON t FOR EACH ROW WHEN (NEW.id > 1) EXECUTE FUNCTION f()",
        "CREATE TRIGGER h BEFORE INSERT OR UPDATE OF n ON t FOR EACH ROW EXECUTE FUNCTION f()",
        "ALTER TABLE t DISABLE TRIGGER h",
    ]);
    create(&database, &namespace("demo", "copied"));
    create(&database, &table("t", "again"));
    database.ok("root", &function(2));
    for (name, expected) in [("copied.t", ["0", "1"]), ("again", ["0", "2"])] {
        let insert = format!("INSERT INTO {name} VALUES (1, 0), (2, 0) RETURNING n");
        assert_eq!(database.texts("root", &insert), expected);
    }
}

#[test]
fn a_namespace_is_created_again_with_all_its_properties() {
    let database = database();
    let new = create(&database, &namespace("demo", "Copy"));
    // Rows of USER tables refer to those of SHARED tables, which must exist before.
    let names: Vec<&str> = new.tables.iter().map(|t| t.name.name.as_str()).collect();
    assert_eq!(names, ["parts", "Baskets", "views_of_parts"]);
    assert!(new.left_out.is_empty(), "{:?}", new.left_out);

    let definition = |from| {
        let mut new = described(&database, &namespace(from, "same")).expect("exists");
        new.schema.sort_unstable();
        (new.schema, new.foreign_keys)
    };
    assert_eq!(definition("Copy"), definition("demo"));
    let inserted = "INSERT INTO \"Copy\".parts (code) VALUES ('d') RETURNING id, number, far";
    assert_eq!(database.texts("root", inserted), ["4|-2|73"]);
    // A UNIQUE constraint is created as a constraint, and not only as an index.
    let unique = "SELECT count(*) FROM pg_constraint WHERE conname = 'parts_code_key'";
    assert_eq!(database.texts("root", unique), ["2"]);
    let comments = "SELECT description FROM pg_description
        WHERE objoid = '\"Copy\".parts'::regclass ORDER BY objsubid";
    assert_eq!(
        database.texts("root", comments),
        ["what's sold", "in euros"]
    );
}

#[test]
fn copies_are_closed_to_users() {
    let database = Database::with(&[
        "CREATE NAMESPACE demo",
        "CREATE USER alice WITH PASSWORD 'password' ROLE 'user'",
        "ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO PUBLIC",
        "CREATE TABLE t (id INT PRIMARY KEY) WITH (ACCESS_LEVEL = 'PUBLIC')",
        "CREATE TABLE secret (id INT PRIMARY KEY) WITH (ACCESS_LEVEL = 'DBA')",
        "CREATE TOPIC e; GRANT CONSUME ON TOPIC e TO alice; GRANT ALL ON t, secret TO alice",
        "GRANT SELECT ON NAMESPACE demo TO alice",
    ]);
    create(&database, &namespace("demo", "copied"));
    let alone = Selection::Table {
        from: FullName::new("demo", "t"),
        to: FullName::new("copied", "alone"),
    };
    create(&database, &alone);
    database.ok("root", "CREATE TABLE copied.later (id INT)");
    let levels = "SELECT table_name, access_level FROM system.tables
                  WHERE namespace_id = 'copied' ORDER BY 1";
    let expected = ["alone|PRIVATE", "later|PRIVATE", "secret|DBA", "t|PRIVATE"];
    assert_eq!(database.texts("root", levels), expected);
    let grants = "SELECT grantee FROM system.grants WHERE object_name LIKE 'copied%'";
    assert_eq!(database.texts("root", grants), [""; 0]);
}

/// Objects that depend on the tables of [`SCHEMA`].
const DEPENDENTS: &str = "
    CREATE USER ann WITH PASSWORD 'password';
    CREATE TOPIC changes PARTITIONS 3 WITH (retention_seconds = 60, retention_max_bytes = 70);
    ALTER TOPIC changes SET LIMIT FOR USER 'o''x' (messages = 8, per_seconds = 9);
    CREATE TOPIC other.all_changes;
    CREATE TABLE other.unrelated (id INT PRIMARY KEY);
    ALTER TOPIC changes ADD SOURCE parts ON INSERT WHERE parts.mood = 'sad'::demo.mood
        WITH (payload = 'diff');
    ALTER TOPIC changes ADD SOURCE \"Baskets\" ON DELETE TENANT ('a' || 'b') PRIORITY (1);
    ALTER TOPIC changes ADD SOURCE other.unrelated ON DELETE;
    ALTER TOPIC other.all_changes ADD SOURCE demo.parts ON UPDATE;
    CREATE VIEW moods AS SELECT * FROM demo.parts WHERE demo.parts.mood = 'sad'::mood;
    CREATE VIEW codes (c, found) AS WITH parts AS (SELECT * FROM parts)
        SELECT moods.code, (SELECT count(*) FROM other.unrelated) FROM moods, parts
        WHERE moods.id = parts.id;
    ALTER TABLE parts RENAME note TO remark;
    ALTER TABLE parts RENAME TO pieces;
    GRANT SELECT, INSERT ON pieces TO ann;
    GRANT CONSUME ON TOPIC changes TO ROLE service;
    GRANT SELECT ON NAMESPACE demo TO PUBLIC";

#[test]
fn a_namespace_is_created_again_with_its_views_and_topics() {
    let database = database();
    database.ok("root", DEPENDENTS);
    let new = create(&database, &namespace("demo", "Copy"));
    assert_eq!(
        new.left_out,
        [
            "source demo.pieces ON UPDATE of topic other.all_changes: the topic is not restored \
             with it",
            "source other.unrelated of topic demo.changes: the table is not restored with it",
            "messages and consumer groups of topic demo.changes: the new topic is empty",
            "grants and public access: they may have been revoked since the backup, so GRANT what \
             users need",
        ]
    );
    let statements = |from| {
        let new = described(&database, &namespace(from, "same")).expect("exists");
        let additions = new.additions.into_iter();
        additions.map(|new| new.statement).collect::<Vec<_>>()
    };
    assert_eq!(statements("Copy"), statements("demo"));

    let topic = "SELECT partitions, retention_seconds, retention_max_bytes FROM system.topics
                 WHERE topic_id = 'Copy.changes'";
    assert_eq!(database.texts("root", topic), ["3|60|70"]);
    let limit = "SELECT * FROM system.topic_limits WHERE topic_id = 'Copy.changes'";
    assert_eq!(database.texts("root", limit), ["Copy.changes|o'x|8|9"]);
    // The views read the new tables, with the names that the columns had.
    database.ok("root", "INSERT INTO \"Copy\".pieces (code) VALUES ('new')");
    let codes = "SELECT * FROM \"Copy\".codes";
    assert_eq!(database.texts("root", codes), ["new|0"]);
    assert_eq!(database.texts("root", "SELECT c FROM codes").len(), 3);
    let notes = "SELECT note FROM \"Copy\".moods";
    assert_eq!(database.texts("root", notes), ["it's new"]);
}

#[test]
fn a_single_table_keeps_its_comments() {
    let database = database();
    database.ok("root", DEPENDENTS);
    let new = create(&database, &table("pieces", "old"));
    let additions: Vec<&str> = new.additions.iter().map(|new| new.what.as_str()).collect();
    assert_eq!(
        additions,
        ["comment on demo.pieces", "comment on demo.pieces.price",]
    );
    let sources = new
        .left_out
        .iter()
        .filter(|what| what.starts_with("source"));
    assert_eq!(sources.count(), 2, "{:?}", new.left_out);
}

#[test]
fn a_restore_says_that_scheduled_messages_are_left_out() {
    let database = database();
    let source = "CREATE TOPIC due; ALTER TOPIC due ADD SOURCE parts ON INSERT DELIVER AT (added)";
    database.ok("root", source);
    let said = "scheduled messages that were waiting for the DELIVER AT of source demo.parts ON \
                INSERT of topic demo.due: the restored rows send no messages";
    for selection in [namespace("demo", "copy"), table("parts", "old")] {
        let left_out = described(&database, &selection).expect("exists").left_out;
        assert!(left_out.iter().any(|what| what == said), "{left_out:?}");
    }
}

#[test]
fn a_single_table_depends_on_no_other_object() {
    let database = database();
    create(&database, &table("parts", "old"));
    let baskets = create(&database, &table("Baskets", "old_baskets"));
    assert_eq!(
        baskets.left_out,
        ["foreign key of_part of table demo.Baskets: table demo.parts is not restored with it"]
    );
    // Each table has a sequence of its own.
    for (table, expected) in [("old", "4|-2"), ("parts", "4|-2"), ("old", "5|-4")] {
        let code = format!("{}{expected}", &table[..1]);
        let insert = format!("INSERT INTO {table} (code) VALUES ('{code}') RETURNING id, number");
        assert_eq!(database.texts("root", &insert), [expected], "{table}");
    }
    database.ok(
        "root",
        "DROP TABLE \"Baskets\"; DROP TABLE parts; DROP TABLE old",
    );

    assert_missing(&database, &table("none", "x"), "\"demo.none\"");
}

#[test]
fn temporary_tables_are_not_created_again() {
    let database = database();
    let own = database.begin_session("ann");
    database.ok("ann", "CREATE TEMP TABLE secret (id INT)");
    assert_missing(&database, &namespace(&own, "copy"), &own);
    let secret = Selection::Table {
        from: FullName::new(&own, "secret"),
        to: FullName::new("demo", "copy"),
    };
    assert_missing(&database, &secret, "secret");
}

fn assert_missing(database: &Database, selection: &Selection, name: &str) {
    match described(database, selection).map(drop) {
        Err(Failure::Refused(error)) => assert_error(&error, ErrorCode::TableNotFound, name),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_check_of_the_time_does_not_refuse_restored_rows() {
    let database = database();
    database.ok(
        "root",
        "CREATE TABLE leases (until DATE CHECK (until > CURRENT_DATE))
         WITH (ACCESS_LEVEL = 'PRIVATE')",
    );
    // The second restore starts from the result of the first one.
    for (from, to) in [("leases", "once"), ("once", "twice")] {
        let new = create(&database, &table(from, to));
        assert!(!new.schema.concat().contains("CHECK"), "{:?}", new.schema);
        assert!(new.left_out.is_empty(), "{:?}", new.left_out);
        let error = database.refused("root", &format!("INSERT INTO {to} VALUES ('1960-01-01')"));
        assert_error(&error, ErrorCode::CheckViolation, "leases_until_check");
    }
}

#[test]
fn an_index_whose_rebuild_has_failed_is_left_out() {
    let schema = "CREATE TABLE t (n INT); CREATE UNIQUE INDEX odd ON t ((n % 2))";
    let database = Database::with(&["CREATE NAMESPACE demo", schema]);
    let (key, stored) = database
        .under(&storage::keys::Kind::Table.prefix())
        .remove(0);
    let mut record: Table = serde_json::from_slice(&stored).unwrap();
    record.indexes[0].staleness = Some(Staleness::Failed);
    let mut draft = Draft::default();
    draft.put(key, json(&record));
    let plan = draft.into_plan(crate::Answer::done("")).unwrap();
    database.apply(&[], &plan.commands).unwrap();

    let left_out = create(&database, &table("t", "again")).left_out;
    assert!(left_out[0].starts_with("index odd of table demo.t"));
    database.ok("root", "INSERT INTO again VALUES (1), (3)");
}

#[test]
fn the_policies_of_a_topic_read_the_new_tables() {
    let database = database();
    database.ok(
        "root",
        "CREATE TOPIC changes;
         CREATE POLICY a ON TOPIC changes FOR SIGNAL USING (key IN (SELECT code FROM parts));
         CREATE POLICY b ON TOPIC changes AS RESTRICTIVE
             USING (EXISTS (SELECT 1 FROM parts WHERE code = name));
         CREATE TABLE topic (id INT); CREATE POLICY c ON topic USING (true)",
    );
    for policy in create(&database, &namespace("demo", "copied")).policies {
        database.ok("root", &policy.statement);
    }
    let of = |namespace: &str| {
        let sql =
            format!("SELECT * FROM system.topic_policies WHERE topic_id LIKE '{namespace}.%'");
        database.texts("root", &sql).join("\n")
    };
    assert_eq!(of("demo").matches("demo.parts").count(), 2);
    assert_eq!(of("copied"), of("demo").replace("demo.", "copied."));
}
