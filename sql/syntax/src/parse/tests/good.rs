//! Valid texts and the statements that they are parsed into.

use std::ops::ControlFlow;

use proptest::prelude::*;
use sqlparser::ast::Expr;
use types::numeric::Digits;
use types::schema::{AccessLevel, CheckTime, DefaultExpr, ReferenceAction, TableKind, TextLength};
use types::value::DataType;

use super::topics::given;
use crate::names::QualifiedName;
use crate::parse::parse;
use crate::statement::*;
use crate::visitors::visit_expressions;

pub fn one(text: &str) -> Statement {
    let mut statements = parse(text).unwrap_or_else(|error| panic!("{text}: {error}"));
    assert_eq!(statements.len(), 1, "{text}");
    statements.remove(0)
}

pub fn name(text: &str) -> QualifiedName {
    let (namespace, name) = match text.split_once('.') {
        Some((namespace, name)) => (Some(namespace.to_owned()), name),
        None => (None, text),
    };
    QualifiedName {
        namespace,
        name: name.to_owned(),
    }
}

pub fn table(text: &str) -> CreateTable {
    match one(text) {
        Statement::CreateTable(create) => *create,
        other => panic!("{other:?}"),
    }
}

#[test]
fn the_table_of_the_getting_started_example() {
    let create = table(
        "CREATE USER TABLE demo.messages (
           id TEXT PRIMARY KEY DEFAULT ULID(), author TEXT NOT NULL, msg TEXT NOT NULL,
           attachment FILE, created TIMESTAMP NOT NULL DEFAULT NOW())",
    );
    assert_eq!(
        (create.name, create.kind),
        (name("demo.messages"), TableKind::User)
    );
    assert_eq!(create.primary_key.unwrap().columns, ["id"]);
    let columns: Vec<_> = create
        .columns
        .iter()
        .map(|c| (c.name.as_str(), c.data_type, c.nullable, c.default.clone()))
        .collect();
    assert_eq!(
        columns,
        [
            ("id", DataType::Text, true, Some(DefaultExpr::Ulid)),
            ("author", DataType::Text, false, None),
            ("msg", DataType::Text, false, None),
            ("attachment", DataType::File, true, None),
            (
                "created",
                DataType::Timestamp,
                false,
                Some(DefaultExpr::Now)
            ),
        ]
    );
}

#[test]
fn all_column_types_are_parsed() {
    let create = table(
        "CREATE TABLE n.t (a BOOLEAN, b SMALLINT, c INT, d BIGINT, e FLOAT, f DOUBLE,
         g DECIMAL(10,2), h TEXT, i TIMESTAMP, j DATETIME, k DATE, l TIME, m UUID, n JSON,
         o BYTES, p FILE, q DOUBLE PRECISION, r NUMERIC(5), s TIMESTAMP WITH TIME ZONE,
         t TIMESTAMPTZ(6), u TIMESTAMP(6) WITHOUT TIME ZONE, v NUMERIC, w DECIMAL(39, 2))",
    );
    let types: Vec<DataType> = create.columns.iter().map(|c| c.data_type).collect();
    use DataType::*;
    assert_eq!(
        types,
        [
            Boolean,
            SmallInt,
            Int,
            BigInt,
            Double,
            Double,
            Decimal {
                precision: 10,
                scale: 2
            },
            Text,
            Timestamp,
            DateTime,
            Date,
            Time,
            Uuid,
            Json,
            Bytes,
            File,
            Double,
            Decimal {
                precision: 5,
                scale: 0
            },
            DateTime,
            DateTime,
            Timestamp,
            Numeric(None),
            Numeric(Some(Digits {
                precision: 39,
                scale: 2
            }))
        ]
    );
}

#[test]
fn text_types_can_have_a_length() {
    let create = table(
        "CREATE TABLE n.t (a VARCHAR(20), b CHARACTER VARYING (3), c VARCHAR, d CHAR, e CHAR(2))",
    );
    let lengths: Vec<_> = create.columns.iter().map(|c| c.length).collect();
    let (varchar, char) = (TextLength::Varchar, TextLength::Char);
    let expected = [
        Some(varchar(20)),
        Some(varchar(3)),
        None,
        Some(char(1)),
        Some(char(2)),
    ];
    assert_eq!(lengths, expected);
    assert!(create.columns.iter().all(|c| c.data_type == DataType::Text));
}

#[test]
fn foreign_keys() {
    let create = table(
        "CREATE TABLE n.t (a INT REFERENCES p ON DELETE CASCADE NOT NULL, b INT, c INT,
         CONSTRAINT f FOREIGN KEY (b, c) REFERENCES m.p (x, y) MATCH SIMPLE
           ON UPDATE SET NULL ON DELETE SET DEFAULT DEFERRABLE INITIALLY DEFERRED)",
    );
    assert!(!create.columns[0].nullable);
    let strings = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
    assert_eq!(
        create.foreign_keys,
        [
            ForeignKeyConstraint {
                name: None,
                columns: strings(&["a"]),
                parent: name("p"),
                parent_columns: Vec::new(),
                match_full: false,
                on_delete: ReferenceAction::Cascade,
                delete_columns: Vec::new(),
                on_update: ReferenceAction::NoAction,
                deferrable: None,
                not_valid: false,
            },
            ForeignKeyConstraint {
                name: Some("f".to_owned()),
                columns: strings(&["b", "c"]),
                parent: name("m.p"),
                parent_columns: strings(&["x", "y"]),
                match_full: false,
                on_delete: ReferenceAction::SetDefault,
                delete_columns: Vec::new(),
                on_update: ReferenceAction::SetNull,
                deferrable: Some(CheckTime::Deferred),
                not_valid: false,
            },
        ]
    );
}

#[test]
fn defaults() {
    for (text, expected) in [
        ("'it''s'", Some(DefaultExpr::Literal("'it''s'".to_owned()))),
        ("-5 NOT NULL", Some(DefaultExpr::Literal("-5".to_owned()))),
        ("TRUE", Some(DefaultExpr::Literal("true".to_owned()))),
        (
            "'{}'::jsonb NOT NULL",
            Some(DefaultExpr::Literal("'{}'::JSONB".to_owned())),
        ),
        ("NULL", None),
        ("now()", Some(DefaultExpr::Now)),
        ("CURRENT_TIMESTAMP", Some(DefaultExpr::Now)),
        ("UUID_V7()", Some(DefaultExpr::UuidV7)),
        ("gen_random_uuid()", Some(DefaultExpr::UuidV4)),
        ("SNOWFLAKE_ID()", Some(DefaultExpr::SnowflakeId)),
        ("CURRENT_USER()", Some(DefaultExpr::CurrentUser)),
        ("CURRENT_USER", Some(DefaultExpr::CurrentUser)),
        (
            "now() + interval '1 day' NOT NULL",
            Some(DefaultExpr::Expression(
                "now() + INTERVAL '1 day'".to_owned(),
            )),
        ),
        (
            "CURRENT_DATE CHECK (a <> 'x')",
            Some(DefaultExpr::Expression("CURRENT_DATE".to_owned())),
        ),
    ] {
        let create = table(&format!("CREATE TABLE n.t (a TEXT DEFAULT {text})"));
        assert_eq!(create.columns[0].default, expected, "{text}");
    }
}

#[test]
fn table_options_and_constraints() {
    let create = table(
        "create shared table if not exists N.\"T x\" (a int, \"B\" text unique,
         primary key (a, \"B\"), constraint pair unique (\"B\", a)) \
         with (type = 'shared', access_level = 'DBA');",
    );
    assert_eq!(create.name, name("n.T x"));
    assert!(create.if_not_exists);
    assert_eq!(
        (create.kind, create.access),
        (TableKind::Shared, Some(AccessLevel::Dba))
    );
    assert_eq!(create.primary_key.unwrap().columns, ["a", "B"]);
    assert_eq!(
        create.unique,
        [
            UniqueConstraint {
                name: None,
                columns: vec!["B".to_owned()],
                included: Vec::new(),
                nulls_not_distinct: false,
                deferrable: false,
            },
            UniqueConstraint {
                name: Some("pair".to_owned()),
                columns: vec!["B".to_owned(), "a".to_owned()],
                included: Vec::new(),
                nulls_not_distinct: false,
                deferrable: false,
            },
        ]
    );
    let by_option = table(
        "CREATE TABLE n.t (a INT PRIMARY KEY) WITH (TYPE = USER, FLUSH_POLICY = 'rows:1000', \
         STORAGE_ID = 'local', USE_USER_STORAGE = TRUE, DELETED_RETENTION_HOURS = 24,
         fillfactor=100)",
    );
    assert_eq!(by_option.kind, TableKind::User);
}

#[test]
fn namespaces_and_shows() {
    assert_eq!(
        one("CREATE NAMESPACE IF NOT EXISTS Demo"),
        Statement::CreateNamespace(CreateNamespace {
            name: "demo".to_owned(),
            if_not_exists: true,
            elements: Vec::new(),
        })
    );
    assert_eq!(
        one("DROP NAMESPACE demo CASCADE"),
        Statement::DropNamespace(DropNamespace {
            name: "demo".to_owned(),
            if_exists: false,
            cascade: true
        })
    );
    assert_eq!(
        one("CREATE SCHEMA IF NOT EXISTS demo"),
        one("CREATE NAMESPACE IF NOT EXISTS demo")
    );
    assert_eq!(
        one("DROP SCHEMA demo CASCADE"),
        one("DROP NAMESPACE demo CASCADE")
    );
    assert_eq!(one("USE demo"), Statement::Use("demo".to_owned()));
    assert_eq!(one("SHOW NAMESPACES"), Statement::ShowNamespaces);
    assert_eq!(
        one("SHOW TABLES"),
        Statement::ShowTables { namespace: None }
    );
    assert_eq!(
        one("SHOW TABLES IN demo"),
        Statement::ShowTables {
            namespace: Some("demo".to_owned())
        }
    );
    assert_eq!(one("DESCRIBE demo.t"), Statement::Describe(name("demo.t")));
    assert_eq!(
        one("DROP TABLE IF EXISTS demo.t, u CASCADE"),
        Statement::DropTables(DropRelations {
            names: vec![name("demo.t"), name("u")],
            if_exists: true,
            cascade: true
        })
    );
}

#[test]
fn dml() {
    let Statement::Insert(insert) = one(
        "INSERT INTO t (a, b) VALUES (1, DEFAULT), ($1, 'x;y WITH z') \
         ON CONFLICT (a) DO UPDATE SET b = excluded.b WHERE t.b <> 'x' RETURNING a, b AS bb",
    ) else {
        panic!("not INSERT");
    };
    assert_eq!(
        insert.columns.as_deref(),
        Some(["a".to_owned(), "b".to_owned()].as_slice())
    );
    let InsertSource::Values(rows) = &insert.source else {
        panic!("not VALUES")
    };
    assert_eq!((rows.len(), &rows[0][1]), (2, &InsertValue::Default));
    assert_eq!(
        insert.on_conflict.unwrap().target,
        Some(ConflictTarget {
            constraint: None,
            values: vec![IndexedValue::Column("a".to_owned())],
            condition: None,
        })
    );
    assert_eq!(insert.returning.unwrap().len(), 2);

    assert!(matches!(
        one("INSERT INTO t SELECT * FROM u"),
        Statement::Insert(_)
    ));
    assert!(matches!(
        one("INSERT INTO t (SELECT 1)"),
        Statement::Insert(_)
    ));
    assert!(matches!(
        one("INSERT INTO t DEFAULT VALUES"),
        Statement::Insert(_)
    ));
    assert!(matches!(
        one("UPDATE n.t SET a = a + 1, b = DEFAULT WHERE a = 1"),
        Statement::Update(_)
    ));
    assert!(matches!(
        one("DELETE FROM t RETURNING *"),
        Statement::Delete(_)
    ));
    assert!(matches!(
        one("WITH x AS (SELECT 1) SELECT * FROM x"),
        Statement::Select(_)
    ));
    assert!(matches!(one("VALUES (1), (2)"), Statement::Select(_)));
    assert!(matches!(
        one("(SELECT 1) UNION (SELECT 2)"),
        Statement::Select(_)
    ));
    for (text, runs, as_json) in [
        ("EXPLAIN SELECT 1", false, false),
        ("EXPLAIN (SELECT 1)", false, false),
        ("EXPLAIN ANALYZE VERBOSE SELECT 1", true, false),
        (
            "EXPLAIN (analyze false, COSTS off, timing 0, FORMAT 'json') (SELECT 1)",
            false,
            true,
        ),
        ("EXPLAIN (ANALYZE, BUFFERS) VALUES (1)", true, false),
    ] {
        match one(text) {
            Statement::Explain(_, options) => {
                assert_eq!(options, ExplainOptions { runs, as_json }, "{text}");
            }
            other => panic!("{text}: {other:?}"),
        }
    }
    let Statement::Select(query) = one("SELECT CURRENT_USER ( ), session_user(), (1)") else {
        panic!("not SELECT");
    };
    assert_eq!(query.to_string(), "SELECT CURRENT_USER, session_user, (1)");
    let Statement::ExecuteAs(execute) =
        one("EXECUTE AS USER 'user_123' ( INSERT INTO demo.m (a) VALUES ('x'); )")
    else {
        panic!("not EXECUTE AS");
    };
    assert_eq!(execute.user, given("user_123".to_owned()));
    assert!(matches!(*execute.statement, Statement::Insert(_)));
}

#[test]
fn with_can_change_rows() {
    let Statement::With(with) = one("WITH RECURSIVE a AS (SELECT 1), delete (x, \"Y\") AS NOT \
             MATERIALIZED (DELETE FROM t RETURNING *), c AS MATERIALIZED (VALUES (1)) \
             INSERT INTO t SELECT * FROM delete")
    else {
        panic!("not WITH");
    };
    assert!(with.is_recursive);
    let names: Vec<&str> = with.parts.iter().map(|part| part.name.as_str()).collect();
    assert_eq!(names, ["a", "delete", "c"]);
    assert_eq!(with.parts[1].columns, ["x", "Y"]);
    let materialized = with.parts.iter().map(|part| part.is_materialized);
    assert_eq!(materialized.collect::<Vec<_>>(), [false, false, true]);
    let kinds = with.statements().map(Statement::kind);
    assert_eq!(
        kinds.collect::<Vec<_>>(),
        ["SELECT", "DELETE", "SELECT", "INSERT"]
    );
    assert_eq!(Statement::With(with).kind(), "INSERT");
}

#[test]
fn several_statements_and_comments() {
    let begin = |isolation, read_only| {
        Statement::Begin(TransactionModes {
            isolation,
            read_only,
            deferrable: None,
        })
    };
    let statements =
        parse("-- a comment; with ; semicolons\nBEGIN; ;SELECT ';' /* ; */; COMMIT WORK;").unwrap();
    assert_eq!(statements.len(), 3);
    assert_eq!(
        (&statements[0], &statements[2]),
        (&begin(None, None), &Statement::Commit)
    );
    assert_eq!(one("START TRANSACTION"), begin(None, None));
    assert_eq!(one("ROLLBACK"), Statement::Rollback);
    assert_eq!(one("COMMIT AND NO CHAIN"), Statement::Commit);
    assert_eq!(one("END AND CHAIN"), Statement::Chain { commits: true });
    let modes = "BEGIN TRANSACTION ISOLATION LEVEL REPEATABLE READ, READ WRITE";
    assert_eq!(
        one(modes),
        begin(Some(Isolation::RepeatableRead), Some(false))
    );
    let modes = "START TRANSACTION ISOLATION LEVEL SERIALIZABLE, READ WRITE";
    assert_eq!(
        one(modes),
        begin(Some(Isolation::Serializable), Some(false))
    );
    assert_eq!(one("BEGIN READ ONLY"), begin(None, Some(true)));
    assert_eq!(one("SAVEPOINT a"), Statement::Savepoint("a".into()));
    assert_eq!(one("RELEASE a"), Statement::ReleaseSavepoint("a".into()));
    assert_eq!(
        one("ROLLBACK TO SAVEPOINT a"),
        Statement::RollbackTo("a".into())
    );
}

#[test]
fn reads_are_recognised() {
    for (text, is_read) in [
        ("SELECT 1", true),
        ("EXPLAIN SELECT 1", true),
        ("EXPLAIN DELETE FROM t", true),
        ("SHOW TABLES IN n", true),
        ("USE n", true),
        ("CONSUME FROM n.t", true),
        ("CONSUME FROM n.t GROUP 'g'", false),
        ("EXECUTE AS USER 'u' (SELECT 1)", false),
        ("INSERT INTO t VALUES (1)", false),
        ("SELECT currval('s'), 'nextval()'", true),
        ("SELECT nextval('s')", false),
        ("SELECT a FROM t FOR UPDATE", false),
        ("SELECT (SELECT a FROM t FOR SHARE)", false),
        ("SELECT a FROM t WHERE a < (SELECT setval('s', 1))", false),
        ("WITH a AS (SELECT 1) SELECT * FROM a", true),
        ("WITH a AS (SELECT 1) DELETE FROM t", false),
        ("WITH a AS (DELETE FROM t) SELECT 1", false),
    ] {
        assert_eq!(one(text).is_read(), is_read, "{text}");
    }
}

#[test]
fn letters_outside_ascii_do_not_fold() {
    let create = table("CREATE TABLE n.ÄB (Öl INT PRIMARY KEY)");
    assert_eq!(create.name, name("n.Äb"));
    assert_eq!(create.columns[0].name, "Öl");
}

#[test]
fn generated_is_not_reserved() {
    let create = table("CREATE TABLE t (generated INT PRIMARY KEY, v INT)");
    assert_eq!(create.columns[0].name, "generated");
}

/// Returns the string literals in an expression, in order.
fn texts(expr: &Expr) -> Vec<String> {
    let mut found = Vec::new();
    let _: ControlFlow<()> = visit_expressions(expr, |expr| {
        if let Expr::Value(value) = expr {
            found.extend(value.value.clone().into_string());
        }
        ControlFlow::Continue(())
    });
    found
}

proptest! {
    #[test]
    fn expressions_are_preserved_as_text(text in "[a'\\\\\"$é\n\t%]{0,12}", any in ".{0,8}") {
        for literal in [text, any] {
            let quoted = literal.replace('\'', "''");
            let sql = format!("author = '{quoted}' AND \"a b\" <> lower('{quoted}') || 'x'");
            let expr = crate::parse::expression(&sql).expect(&sql);
            let kept = crate::parse::expression_text(&expr).expect(&sql);
            let again = crate::parse::expression(&kept).expect(&kept);
            assert_eq!(texts(&expr)[0], literal, "{sql}");
            assert_eq!(texts(&again), texts(&expr), "{kept}");
        }
    }
}

#[test]
fn tables_are_altered_and_indexed() {
    let alter = |text: &str| match one(text) {
        Statement::AlterTable(mut alter) => {
            assert_eq!(alter.changes.len(), 1, "{text}");
            alter.changes.remove(0)
        }
        other => panic!("{other:?}"),
    };
    let column = || "c".to_owned();
    assert_eq!(
        alter("ALTER TABLE n.t ADD COLUMN IF NOT EXISTS c INT NOT NULL DEFAULT 1"),
        TableChange::Add {
            column: ColumnDefinition {
                name: column(),
                data_type: DataType::Int,
                is_float: false,
                is_jsonb: false,
                has_own_name: false,
                length: None,
                second_digits: None,
                type_name: None,
                nullable: false,
                default: Some(DefaultExpr::Literal("1".to_owned())),
                generated: None,
                sequence: None,
            },
            if_not_exists: true,
            constraints: Vec::new(),
        }
    );
    let condition = crate::parse::expression("c > 1").map(Box::new);
    assert_eq!(
        alter("ALTER TABLE t ADD CONSTRAINT x CHECK (c > 1)"),
        TableChange::AddConstraint(TableConstraint::Check(CheckConstraint {
            name: Some("x".to_owned()),
            condition: condition.expect("an expression"),
            not_valid: false,
        }))
    );
    let if_exists = true;
    assert_eq!(
        alter("ALTER TABLE t DROP IF EXISTS c CASCADE"),
        TableChange::Drop {
            column: column(),
            if_exists,
            cascade: true,
        }
    );
    let to = "d".to_owned();
    assert_eq!(
        alter("ALTER TABLE t RENAME c TO d"),
        TableChange::Rename {
            column: column(),
            to
        }
    );
    for (text, default) in [
        (
            "ALTER TABLE t ALTER c SET DEFAULT NOW()",
            Some(DefaultExpr::Now),
        ),
        ("ALTER TABLE t ALTER COLUMN c DROP DEFAULT", None),
    ] {
        let column = column();
        assert_eq!(alter(text), TableChange::Default { column, default });
    }
    for (text, nullable) in [
        ("ALTER TABLE t ALTER c SET NOT NULL", false),
        ("ALTER TABLE t ALTER COLUMN c DROP NOT NULL", true),
    ] {
        let column = column();
        assert_eq!(alter(text), TableChange::Nullable { column, nullable });
    }
}

#[test]
fn a_sign_binds_closer_than_a_power() {
    let parsed = crate::parse::expression("-2 ^ 2").expect("an expression");
    let Expr::BinaryOp { left, .. } = parsed else {
        panic!("{parsed:?}");
    };
    assert!(matches!(*left, Expr::UnaryOp { .. }), "{left:?}");
    let cast = crate::parse::expression("-a::int").expect("an expression");
    assert!(matches!(cast, Expr::UnaryOp { .. }), "{cast:?}");
}

#[test]
fn a_collation_can_follow_a_cast() {
    for text in [
        "SELECT a::text COLLATE \"C\" FROM t",
        "SELECT a FROM t WHERE b || c::text COLLATE \"C\" < 'x' ORDER BY a[1] COLLATE \"C\" DESC",
    ] {
        assert!(matches!(one(text), Statement::Select(_)), "{text}");
    }
}

#[test]
fn float_has_64_bits_and_real_32() {
    let create = table("CREATE TABLE n.t (a FLOAT, b REAL, c FLOAT(24), d FLOAT(25), e FLOAT4)");
    let types: Vec<_> = create
        .columns
        .iter()
        .map(|c| (c.data_type, c.is_float))
        .collect();
    let (double, real) = ((DataType::Double, true), (DataType::Float, false));
    assert_eq!(types, [double, real, real, double, real]);
}

#[test]
fn a_question_mark_between_operands_is_an_operator_of_json() {
    use sqlparser::ast::BinaryOperator::{Question, QuestionAnd, QuestionPipe};
    for (text, expected) in [
        ("doc ? 'a'", Question),
        ("doc?name", Question),
        ("doc ?| ARRAY['a']", QuestionPipe),
        ("doc ?& $1", QuestionAnd),
    ] {
        match crate::parse::expression(text) {
            Ok(Expr::BinaryOp { op, .. }) => assert_eq!(op, expected, "{text}"),
            other => panic!("{text}: {other:?}"),
        }
    }
    assert!(
        crate::parse::expression("id = ?").is_ok(),
        "a single ? is a parameter, which is refused later"
    );
}

#[test]
fn a_subscript_leaves_the_name_of_a_column() {
    match crate::parse::expression("t.doc['a'][0]") {
        Ok(Expr::CompoundFieldAccess { root, access_chain }) => {
            assert_eq!(root.to_string(), "t.doc");
            assert!(matches!(*root, Expr::CompoundIdentifier(_)));
            assert_eq!(access_chain.len(), 2);
        }
        other => panic!("{other:?}"),
    }
}
