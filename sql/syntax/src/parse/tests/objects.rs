//! CREATE INDEX, CREATE TEMPORARY, CREATE TABLE … AS, users, GRANT and REVOKE, statements without
//! an effect, types of times, and parameters.

use types::grant::{Grantee, Privilege};
use types::schema::{KeyOrder, Role};
use types::temporary::OnCommit;
use types::value::DataType;

use super::good::{name, one, table};
use crate::statement::*;

#[test]
fn indexes_have_values_with_an_order_and_a_condition() {
    let key = |name: &str, order: Option<KeyOrder>| IndexKey {
        value: IndexedValue::Column(name.to_owned()),
        order,
    };
    let expression = |text: &str| crate::parse::expression(text).expect("an expression");
    let order = |descending, nulls_first| {
        Some(KeyOrder {
            descending,
            nulls_first,
        })
    };
    let lower = IndexedValue::Expression(Box::new(expression("lower(d)")));
    assert_eq!(
        one(
            "CREATE UNIQUE INDEX CONCURRENTLY IF NOT EXISTS i ON n.t USING btree \
             (A, b DESC, \"c\" varchar_pattern_ops NULLS LAST, (lower(d)) ASC) \
             NULLS NOT DISTINCT WHERE (a > 1)"
        ),
        Statement::CreateIndex(Box::new(CreateIndex {
            stays_empty: false,
            name: Some("i".to_owned()),
            if_not_exists: true,
            unique: true,
            nulls_not_distinct: true,
            table: name("n.t"),
            keys: vec![
                key("a", None),
                key("b", order(true, true)),
                key("c", order(false, false)),
                IndexKey {
                    value: lower.clone(),
                    order: None,
                },
            ],
            included: Vec::new(),
            condition: Some(expression("a > 1")),
        }))
    );
    let Statement::CreateIndex(unnamed) = one("CREATE INDEX ON t (lower(d))") else {
        panic!("not CREATE INDEX");
    };
    assert_eq!(unnamed.name, None);
    assert_eq!(unnamed.keys[0].value, lower);
}

#[test]
fn tables_can_be_temporary_and_have_the_result_of_a_query() {
    for (text, on_commit) in [
        (
            "CREATE LOCAL TEMPORARY TABLE t (a INT) ON COMMIT DELETE ROWS",
            Some(OnCommit::DeleteRows),
        ),
        ("CREATE TEMP TABLE t (a INT) ON COMMIT PRESERVE ROWS", None),
    ] {
        let create = table(text);
        assert!(create.temporary, "{text}");
        assert_eq!(create.on_commit, on_commit, "{text}");
    }
    for text in [
        "CREATE OR REPLACE TEMP VIEW v AS SELECT 1",
        "CREATE TEMPORARY VIEW v AS SELECT 1",
    ] {
        let is_temporary = matches!(one(text), Statement::CreateView(view) if view.temporary);
        assert!(is_temporary, "{text}");
    }
    let text = "CREATE TEMP TABLE t (a, \"B\") ON COMMIT DROP AS SELECT 1, 2 WITH NO DATA";
    let Statement::CreateTableAs(create) = one(text) else {
        panic!("not CREATE TABLE AS");
    };
    assert_eq!(create.columns, ["a", "B"]);
    assert_eq!(create.table.on_commit, Some(OnCommit::Drop));
    assert!(create.table.temporary && !create.with_data);
}

#[test]
fn grants_name_objects_of_one_kind() {
    let parsed = |text: &str| match one(text) {
        Statement::ChangeGrants(change) => change,
        other => panic!("{text}: {other:?}"),
    };
    let change = parsed("GRANT SELECT, Consume ON NAMESPACE a, b TO \"Ann\", ROLE dba, PUBLIC");
    assert_eq!(
        change,
        ChangeGrants {
            is_grant: true,
            privileges: Some(vec![Privilege::Select, Privilege::Consume]),
            changes_usage: false,
            targets: GrantTargets::Namespaces(vec!["a".to_owned(), "b".to_owned()]),
            grantees: vec![
                Grantee::User("Ann".to_owned()),
                Grantee::Role(Role::Dba),
                Grantee::Role(Role::User),
            ],
        }
    );
    for (text, targets) in [
        (
            "GRANT SELECT ON n.t TO a",
            GrantTargets::Tables(vec![name("n.t")]),
        ),
        (
            "GRANT CONSUME ON n.t TO a",
            GrantTargets::Topics(vec![name("n.t")]),
        ),
        (
            "GRANT ALL ON TOPIC n.t TO a",
            GrantTargets::Topics(vec![name("n.t")]),
        ),
        (
            "GRANT ALL ON topic TO a",
            GrantTargets::Tables(vec![name("topic")]),
        ),
        (
            "REVOKE ALL ON TABLE t FROM a",
            GrantTargets::Tables(vec![name("t")]),
        ),
        (
            "GRANT SELECT ON ALL TABLES IN SCHEMA a, b TO c",
            GrantTargets::TablesIn(vec!["a".to_owned(), "b".to_owned()]),
        ),
        (
            "GRANT SELECT ON database TO a",
            GrantTargets::Tables(vec![name("database")]),
        ),
    ] {
        assert_eq!(parsed(text).targets, targets, "{text}");
    }
}

#[test]
fn statements_without_effect_name_their_objects() {
    let relation = |table: &str, columns: &[&str]| {
        let columns = columns.iter().map(|column| (*column).to_owned());
        NamedObject::Relation(name(table), columns.collect())
    };
    for (text, kind, objects) in [
        ("VACUUM", "VACUUM", vec![]),
        (
            "VACUUM FULL ANALYZE n.t (a, b), u",
            "VACUUM",
            vec![relation("n.t", &["a", "b"]), relation("u", &[])],
        ),
        (
            "VACUUM (PARALLEL 2, FREEZE) t;",
            "VACUUM",
            vec![relation("t", &[])],
        ),
        ("ANALYZE VERBOSE t", "ANALYZE", vec![relation("t", &[])]),
        ("COMMENT ON DATABASE d IS 'x'", "COMMENT", vec![]),
        (
            "CREATE EXTENSION IF NOT EXISTS \"uuid-ossp\" WITH SCHEMA public",
            "CREATE EXTENSION",
            vec![],
        ),
    ] {
        match one(text) {
            Statement::NoEffect(statement) => {
                assert_eq!(
                    (statement.kind, statement.objects),
                    (kind, objects),
                    "{text}"
                );
            }
            other => panic!("{text}: {other:?}"),
        }
    }
}

#[test]
fn times_keep_their_declared_precision() {
    let create = table(
        "CREATE TABLE t (a TIMESTAMP(3), b TIMESTAMP(0) WITH TIME ZONE, c TIMESTAMPTZ(6),
           d TIME(9) WITHOUT TIME ZONE, e TIMESTAMP WITHOUT TIME ZONE, f TIMESTAMP(6)[])",
    );
    let columns = create.columns.iter();
    let declared = columns.map(|column| (column.data_type, column.second_digits));
    assert_eq!(
        declared.take(5).collect::<Vec<_>>(),
        [
            (DataType::Timestamp, Some(3)),
            (DataType::DateTime, Some(0)),
            (DataType::DateTime, Some(6)),
            (DataType::Time, Some(6)),
            (DataType::Timestamp, None),
        ]
    );
}

#[test]
fn literals_about_topics_and_users_can_be_parameters() {
    use DataType::{BigInt, Text};
    for (text, types) in [
        (
            "CONSUME FROM n.t PARTITION $1 GROUP $2 FROM $3 LIMIT $4",
            &[BigInt, Text, BigInt, BigInt][..],
        ),
        (
            "ACK n.t GROUP $1 PARTITION $2 UPTO OFFSET $3",
            &[Text, BigInt, BigInt],
        ),
        (
            "ACK n.t GROUP 'g' LEASE $1 OFFSETS ($2, 7)",
            &[Text, BigInt],
        ),
        ("NACK n.t GROUP 'g' LEASE $1 DELAY $2", &[Text, BigInt]),
        ("RESET CONSUMER GROUP $1 ON n.t TO $2", &[Text, BigInt]),
        ("DROP CONSUMER GROUP $1 ON n.t", &[Text]),
        ("EXECUTE AS USER $1 (SELECT $2::int)", &[Text]),
    ] {
        let numbered = (1..).zip(types.iter().copied());
        let numbered: Vec<(usize, DataType)> = numbered.collect();
        assert_eq!(one(text).given_params(), numbered, "{text}");
    }
}

#[test]
fn users() {
    let Statement::CreateUser(create) =
        one("CREATE USER user_123 WITH PASSWORD 'correct horse 9' ROLE 'service' EMAIL 'a@b'")
    else {
        panic!("not CREATE USER");
    };
    let given = |text: &str| crate::statement::Given::Value(text.to_owned());
    assert_eq!(
        (&create.name, create.role),
        (&given("user_123"), Role::Service)
    );
    assert_eq!(create.password, Some(given("correct horse 9")));
    assert_eq!(create.email, Some(given("a@b")));
    assert!(
        !format!("{create:?}").contains("horse"),
        "a password in Debug"
    );
    assert_eq!(
        one("ALTER USER u SET ROLE dba"),
        Statement::AlterUser(AlterUser {
            name: given("u"),
            change: UserChange::Role(Role::Dba)
        })
    );
    assert_eq!(
        one("DROP USER IF EXISTS 'U', v"),
        Statement::DropUsers(DropUsers {
            names: vec![given("U"), given("v")],
            purges: false,
            if_exists: true
        })
    );
}
