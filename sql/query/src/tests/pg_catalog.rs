//! The catalog as PostgreSQL's clients see it. `psql.sql` has the queries that psql sends.

use sql_catalog::answer::Rows;
use sql_catalog::session::Session;
use storage::keys::catalog as keys;
use types::cell::to_text;
use types::schema::{
    AccessLevel, Check, DefaultExpr, ForeignKey, Index, Namespace, ReferenceAction, Role, Table,
    TableKind, TextLength, View, ViewSource,
};
use types::sequence::{Sequence, SequenceOwner};
use types::value::{DataType, Value};

use super::fixture::{Database, NOW, column, run, session, with_catalog};

const PSQL: &str = include_str!("psql.sql");

/// Returns a database with tables, a view and sequences in the schema `app`.
fn database() -> Database {
    let database = Database::new();
    let namespace = Namespace {
        id: 3,
        name: "app".to_owned(),
        created_at: NOW,
        session: None,
        has_private_default: false,
        has_public_default: false,
        functions: Vec::new(),
        comment: None,
    };
    let json = serde_json::to_vec(&namespace).expect("JSON");
    database.put(keys::namespace("app").into(), json);
    let in_app = |table: Table| Table {
        namespace_id: 3,
        namespace: "app".to_owned(),
        ..table
    };
    let (precision, scale) = (10, 2);
    let mut columns = vec![
        column(1, "id", DataType::BigInt),
        column(2, "name", DataType::Text),
        column(3, "email", DataType::Text),
        column(4, "score", DataType::Decimal { precision, scale }),
    ];
    columns[0].default = Some(DefaultExpr::NextVal("app.users_id_seq".to_owned()));
    columns[1].nullable = false;
    columns[1].default = Some(DefaultExpr::Literal("'x'".to_owned()));
    columns[2].length = Some(TextLength::Varchar(50));
    let mut users = in_app(table(10, "users", columns));
    users.indexes = vec![index(1, "users_email_key", 3, true)];
    users.checks = vec![Check {
        name: "users_score_check".to_owned(),
        condition: "score > 0".to_owned(),
        depends_on_session: false,
        not_valid: false,
        checked_by: None,
        comment: None,
    }];
    users.referenced_by = vec![11];
    let mut posts = in_app(table(
        11,
        "posts",
        vec![
            column(1, "id", DataType::Int),
            column(2, "user_id", DataType::BigInt),
        ],
    ));
    posts.indexes = vec![
        index(1, "posts_user", 2, false),
        index(2, "posts_user_id_fkey", 2, false),
    ];
    posts.foreign_keys = vec![ForeignKey {
        name: "posts_user_id_fkey".to_owned(),
        columns: vec![2],
        parent: 10,
        parent_columns: vec![1],
        parent_index: None,
        index: Some(2),
        match_full: false,
        on_delete: ReferenceAction::Cascade,
        delete_columns: Vec::new(),
        on_update: ReferenceAction::NoAction,
        deferrable: None,
        not_valid: false,
        checked_by: None,
        comment: None,
    }];
    let mut view = in_app(table(12, "v", vec![column(1, "id", DataType::BigInt)]));
    view.primary_key = Vec::new();
    view.view = Some(View {
        check_option: None,
        query: "SELECT id FROM app.users".to_owned(),
        namespace: None,
        sources: vec![ViewSource {
            namespace: "app".to_owned(),
            name: "users".to_owned(),
            table_id: 10,
            schema_version: 1,
            columns: vec![1],
        }],
    });
    for table in [&users, &posts, &view] {
        database.define(table);
    }
    let owner = SequenceOwner {
        table_id: 10,
        column_id: 1,
    };
    for (name, owner) in [("s", None), ("users_id_seq", Some(owner))] {
        let json = serde_json::to_vec(&sequence(name, owner)).expect("JSON");
        database.put(keys::sequence(3, name).into(), json);
    }
    with_catalog(
        &database,
        &table(13, "other", vec![column(1, "id", DataType::Int)]),
    );
    database
}

fn table(id: u32, name: &str, columns: Vec<types::schema::Column>) -> Table {
    // This database is only needed to create the definition.
    Database::new().table(id, name, TableKind::Shared, columns)
}

fn index(id: u32, name: &str, column: u32, unique: bool) -> Index {
    Index {
        unique,
        ..Index::new(id, name.to_owned(), vec![column])
    }
}

fn sequence(name: &str, owner: Option<SequenceOwner>) -> Sequence {
    Sequence {
        namespace_id: 3,
        namespace: "app".to_owned(),
        name: name.to_owned(),
        data_type: DataType::BigInt,
        start: 1,
        increment: 1,
        min: 1,
        max: i64::MAX,
        cycle: false,
        last: 1,
        is_called: false,
        owner,
        created_at: NOW,
        first_name: None,
        comment: None,
    }
}

fn dba() -> Session<'static> {
    Session {
        namespace: Some("app"),
        ..session("root", Role::System)
    }
}

fn select(database: &Database, session: &Session<'_>, sql: &str) -> Rows {
    let query = sql_syntax::parse::query(sql).unwrap_or_else(|error| panic!("{sql}: {error}"));
    let rows = run(database
        .engine
        .select(database.snapshot(), &query, session, &[]));
    rows.unwrap_or_else(|error| panic!("{sql}: {error}"))
}

/// Returns rows as text, with `|` between the values.
fn lines(rows: &Rows) -> Vec<String> {
    let shown = |value: &Value| match value {
        Value::Null => String::new(),
        value => to_text(value),
    };
    let lines = rows.rows.iter();
    let lines = lines.map(|row| row.iter().map(shown).collect::<Vec<_>>().join("|"));
    lines.collect()
}

fn read(database: &Database, sql: &str) -> Vec<String> {
    lines(&select(database, &dba(), sql))
}

/// Returns the queries that psql sends for a command.
fn sent_for(command: &str) -> Vec<&'static str> {
    let heading = format!("\n-- {command}\n");
    let (_, queries) = PSQL.split_once(&heading).expect(command);
    let queries = queries.split("\n-- ").next().unwrap_or_default();
    sql_syntax::parse::split(queries).expect(command)
}

/// Runs the queries of a command about a relation, except those that other commands also send.
fn describe(database: &Database, command: &str, relation: &str) -> Vec<Vec<String>> {
    let find = format!("SELECT oid FROM pg_class WHERE relname = '{relation}'");
    let oid = &read(database, &find)[0];
    let queries = sent_for(command).into_iter();
    queries
        .map(|query| read(database, &query.replace("{oid}", oid)))
        .collect()
}

#[test]
fn psql_can_run_all_its_queries() {
    let database = database();
    let posts = read(
        &database,
        "SELECT oid FROM pg_class WHERE relname = 'posts'",
    );
    for query in sql_syntax::parse::split(PSQL).expect("is SQL") {
        let query = query.replace("{oid}", &posts[0]);
        select(&database, &dba(), &query);
    }
}

#[test]
fn psql_lists_relations() {
    let database = database();
    let list = |command: &str| read(&database, sent_for(command)[0]);
    let tables = ["app|posts|table|root", "app|users|table|root"];
    assert_eq!(list(r"\dt"), tables);
    assert_eq!(list(r"\dt app.*"), tables);
    assert_eq!(list(r"\dv"), ["app|v|view|root"]);
    assert_eq!(
        list(r"\ds"),
        ["app|s|sequence|root", "app|users_id_seq|sequence|root"]
    );
    assert_eq!(
        list(r"\di"),
        [
            "app|posts_pkey|index|root|posts",
            "app|posts_user|index|root|posts",
            "app|users_email_key|index|root|users",
            "app|users_pkey|index|root|users",
        ]
    );
    assert_eq!(
        list(r"\dn"),
        ["app|root", "demo|root", "other|root", "system|root"]
    );
    let databases = list(r"\l");
    assert_eq!(databases.len(), 1);
    assert!(databases[0].starts_with("duet|root|UTF8|"), "{databases:?}");
}

#[test]
fn psql_describes_a_table() {
    let database = database();
    let about = describe(&database, r"\d t", "users");
    assert_eq!(
        about[2],
        [
            "id|bigint|nextval('users_id_seq'::regclass)|true|||",
            "name|text|'x'::text|true|||",
            "email|character varying(50)||false|||",
            "score|numeric(10,2)||false|||",
        ]
    );
    let indexes: Vec<String> = about[3]
        .iter()
        .map(|line| {
            line.split('|')
                .skip(5)
                .take(3)
                .collect::<Vec<_>>()
                .join("|")
        })
        .collect();
    assert_eq!(
        indexes,
        [
            "CREATE UNIQUE INDEX users_pkey ON users USING btree (id)|PRIMARY KEY (id)|p",
            "CREATE UNIQUE INDEX users_email_key ON users USING btree (email)|UNIQUE (email)|u",
        ]
    );
    let details = describe(&database, r"\d app.users", "users");
    assert!(details[0][0].ends_with("|app|users"), "{details:?}");
    assert_eq!(details[1], ["users_score_check|CHECK (score > 0)"]);
    let reference = "FOREIGN KEY (user_id) REFERENCES users(id) ON DELETE CASCADE";
    assert_eq!(
        details[3],
        [format!("posts_user_id_fkey|posts|{reference}")]
    );
}

#[test]
fn psql_describes_a_view_a_sequence_and_an_index() {
    let database = database();
    let view = describe(&database, r"\d+ app.v", "v");
    assert!(
        view.contains(&vec![" SELECT id FROM app.users;".to_owned()]),
        "{view:?}"
    );
    let sequence = describe(&database, r"\d app.s", "s");
    assert_eq!(sequence[1], ["bigint|1|1|9223372036854775807|1|no|1"]);
    let index = describe(&database, r"\d app.posts_user", "posts_user");
    assert_eq!(index[1], ["user_id|bigint|yes|user_id"]);
}

#[test]
fn object_ids_are_shown_as_names() {
    let database = database();
    for (sql, expected) in [
        ("SELECT 'app.users'::regclass", "users"),
        ("SELECT 'users'::regclass::text || '!'", "users!"),
        (
            "SELECT relname FROM pg_class WHERE oid = 'users'::regclass",
            "users",
        ),
        ("SELECT 'pg_class'::regclass::oid", "1259"),
        (
            "SELECT 23::regtype, 'varchar'::regtype::oid",
            "integer|1043",
        ),
        (
            "SELECT pg_typeof(max(id)), pg_typeof(1.5)::text || '!' FROM users",
            "bigint|numeric!",
        ),
        ("SELECT to_regclass('nothing') IS NULL", "true"),
        ("SELECT 'app'::regnamespace", "app"),
        (
            "SELECT typname FROM pg_type WHERE typinput = 'array_in'::regproc AND typelem = 23",
            "_int4",
        ),
        (
            "SELECT pg_catalog.version() = version() AND version() LIKE 'PostgreSQL 15.0 (Duet %'",
            "true",
        ),
        (
            "SELECT pg_get_serial_sequence('app.users', 'id')",
            "app.users_id_seq",
        ),
    ] {
        assert_eq!(read(&database, sql), [expected], "{sql}");
    }
    let query = sql_syntax::parse::query("SELECT 'nothing'::regclass").expect("is SQL");
    let session = dba();
    let missing = database
        .engine
        .select(database.snapshot(), &query, &session, &[]);
    let error = run(missing).expect_err("does not exist");
    assert_eq!(error.message, "relation \"nothing\" does not exist");
}

/// Clients use different queries to get the elements of an array.
#[test]
fn arrays_of_columns_can_be_joined() {
    let database = database();
    for (sql, expected) in [
        (
            "SELECT a.attname FROM pg_index i JOIN pg_attribute a
             ON a.attrelid = i.indrelid AND a.attnum = ANY (i.indkey)
             WHERE i.indrelid = 'users'::regclass AND i.indisprimary",
            "id",
        ),
        (
            "SELECT a.attname, f.attname FROM pg_constraint c
             JOIN pg_attribute a ON a.attrelid = c.conrelid AND a.attnum = c.conkey[1]
             JOIN pg_attribute f ON f.attrelid = c.confrelid AND f.attnum = c.confkey[1]
             WHERE c.contype = 'f'",
            "user_id|id",
        ),
        (
            "SELECT indkey[0] FROM pg_index WHERE indexrelid = 'posts_user'::regclass",
            "2",
        ),
        (
            "SELECT generate_subscripts(indkey, 1) FROM pg_index
             WHERE indexrelid = 'posts_user'::regclass",
            "0",
        ),
        (
            "SELECT c.conname, array(
                 SELECT attname FROM unnest(c.conkey) WITH ORDINALITY cols(colid, arridx)
                 JOIN pg_attribute AS ca ON cols.colid = ca.attnum
                 WHERE ca.attrelid = c.conrelid ORDER BY cols.arridx)
             FROM pg_constraint AS c WHERE c.conrelid = 'posts'::regclass AND c.contype = 'f'",
            "posts_user_id_fkey|[\"user_id\"]",
        ),
        (
            "SELECT koi.key, koi.arridx
             FROM pg_index i, unnest(i.indkey, i.indoption) WITH ORDINALITY koi(key, option, arridx)
             WHERE i.indexrelid = 'posts_user'::regclass",
            "2|1",
        ),
        (
            "SELECT result.name, result.seq FROM (
                 SELECT a.attname AS name, a.attnum AS number,
                        (information_schema._pg_expandarray(i.indkey)).n AS seq,
                        information_schema._pg_expandarray(i.indkey) AS keys
                 FROM pg_index i JOIN pg_attribute a ON a.attrelid = i.indrelid
                 WHERE i.indexrelid = 'users_pkey'::regclass) result
             WHERE result.number = (result.keys).x",
            "id|1",
        ),
        (
            "SELECT count(*) FROM pg_class
             WHERE relname = ANY ('{users,posts}') AND relnamespace = 'app'::regnamespace",
            "2",
        ),
    ] {
        assert_eq!(read(&database, sql), [expected], "{sql}");
    }
}

#[test]
fn the_information_schema_describes_tables() {
    let database = database();
    for (sql, expected) in [
        (
            "SELECT table_name FROM information_schema.tables
             WHERE table_schema = 'app' AND table_type = 'BASE TABLE' ORDER BY 1",
            vec!["posts", "users"],
        ),
        (
            "SELECT column_name, data_type, is_nullable, character_maximum_length
             FROM information_schema.columns
             WHERE table_schema = 'app' AND table_name = 'users' ORDER BY ordinal_position",
            vec![
                "id|bigint|NO|",
                "name|text|NO|",
                "email|character varying|YES|50",
                "score|numeric|YES|",
            ],
        ),
        (
            "SELECT k.column_name, u.table_name, u.column_name, r.delete_rule
             FROM information_schema.referential_constraints r
             JOIN information_schema.key_column_usage k USING (constraint_name)
             JOIN information_schema.constraint_column_usage u USING (constraint_name)",
            vec!["user_id|users|id|CASCADE"],
        ),
    ] {
        assert_eq!(read(&database, sql), expected, "{sql}");
    }
}

#[test]
fn each_role_sees_only_what_it_may_use() {
    let database = database();
    let mut secret = table(14, "secret", vec![column(1, "id", DataType::Int)]);
    secret.access = AccessLevel::Dba;
    database.define(&secret);
    let guest = Session {
        namespace: Some("app"),
        ..session("alice", Role::User)
    };
    let count = |session: &Session<'_>, sql: &str| lines(&select(&database, session, sql));
    for sql in [
        "SELECT count(*) FROM pg_class WHERE relname = 'secret'",
        "SELECT count(*) FROM pg_class c JOIN pg_attribute a ON a.attrelid = c.oid
         WHERE c.relname = 'secret'",
        "SELECT count(*) FROM information_schema.tables WHERE table_name = 'secret'",
        "SELECT count(*) FROM pg_roles WHERE rolname = 'root'",
    ] {
        assert_eq!(count(&guest, sql), ["0"], "{sql}");
        assert_eq!(count(&dba(), sql), ["1"], "{sql}");
    }
    let hashes = "SELECT count(*) FROM pg_authid
                  WHERE rolpassword LIKE '%argon%' OR rolpassword LIKE '%SCRAM%'";
    assert_eq!(count(&dba(), hashes), ["0"]);
    let may_write = "SELECT has_table_privilege('users', 'INSERT'),
                            has_table_privilege('users', 'SELECT')";
    assert_eq!(count(&guest, may_write), ["false|true"]);
    assert_eq!(count(&dba(), may_write), ["true|true"]);
}

#[test]
fn result_columns_have_postgresqls_types() {
    let database = database();
    let sql = "SELECT oid, relkind, relname, ARRAY[1, 2], relnatts, oid::int8 FROM pg_class";
    let rows = select(&database, &dba(), sql);
    let types: Vec<Option<u32>> = rows.columns.iter().map(|column| column.pg_type).collect();
    assert_eq!(
        types,
        [Some(26), Some(18), Some(19), Some(1007), None, None]
    );
}
