//! Tests statements about consumer groups.

use sql_catalog::session::Param;
use storage::keys::{Kind, topics as keys};
use storage::{Direction, Durability, Engine, KeyRange, Op};
use types::ErrorCode;
use types::command::CommandKind;
use types::ids::Version;
use types::value::Value;

use crate::limits::TRANSACTION_USER_NOTIFIES_MAX;
use crate::plan::Transaction;
use crate::plan::tests::fixture::{Database, assert_error, text};

/// Returns a database with a topic and keys of all kinds for each of these groups.
fn with_groups(groups: &[&str]) -> Database {
    let database = Database::new();
    database.ok("root", "CREATE NAMESPACE demo");
    database.ok("root", "CREATE TOPIC e");
    let ops: Vec<Op> = groups
        .iter()
        .flat_map(|group| {
            [
                keys::group(1, group),
                keys::cursor(1, group, 0),
                keys::segment(1, group, 0, 7),
                keys::lease(1, group, "l"),
                keys::deadline(1, group, 0, 5, 7),
                keys::lease_end(1, group, 5, "l"),
            ]
        })
        .map(|key| Op::Put {
            key,
            // Each value needs a version, because the test database removes it when it reads the
            // value.
            value: vec![0; Version::LEN].into(),
        })
        .collect();
    database.storage.write(&ops, Durability::Flushed).unwrap();
    database
}

/// Returns the number of keys that belong to consumer groups.
fn keys_left(database: &Database) -> usize {
    let kinds = Kind::ALL.into_iter().filter(|kind| {
        let key = kind.prefix();
        (Kind::Group.prefix()..=Kind::LeaseEnd.prefix()).contains(&key)
    });
    let state = database.storage.snapshot();
    let scan = |kind: Kind| state.scan(&KeyRange::prefix(&kind.prefix()), Direction::Forward);
    kinds.map(|kind| scan(kind).count()).sum()
}

#[test]
fn dropping_a_group_deletes_only_its_own_keys() {
    let database = with_groups(&["g", "g2", ""]);
    assert_eq!(keys_left(&database), 18);
    let done = database.done("root", "DROP CONSUMER GROUP 'g' ON e");
    assert_eq!(done, "Group g of demo.e dropped");
    assert_eq!(keys_left(&database), 12);
    let line = database.audited().pop().unwrap();
    assert_eq!(
        (&*line.action, &*line.target, &*line.details),
        ("DROP CONSUMER GROUP", "demo.e", "g")
    );
}

#[test]
fn a_group_that_does_not_exist_cannot_be_dropped() {
    let database = with_groups(&["g"]);
    let drop = "DROP CONSUMER GROUP 'x' ON demo.e";
    let text = "consumer group \"x\" of topic \"demo.e\" does not exist";
    assert_error(
        &database.refused("root", drop),
        ErrorCode::TableNotFound,
        text,
    );
    let if_exists = "DROP CONSUMER GROUP IF EXISTS 'x' ON demo.e";
    assert_eq!(
        database.done("root", if_exists),
        format!("{text}, skipping")
    );
    let plan = database.plan("root", if_exists).unwrap();
    assert!(!plan.writes);

    // If two clients drop the group at the same time, the second plan is rejected.
    let stale = database
        .plan("root", "DROP CONSUMER GROUP 'g' ON demo.e")
        .unwrap();
    database.ok("root", "DROP CONSUMER GROUP 'g' ON demo.e");
    database
        .apply(&stale.expectations, &stale.commands)
        .expect_err("stale");
}

#[test]
fn the_role_user_has_a_limit_on_the_signals_and_cancels_of_a_transaction() {
    let database = with_groups(&[]);
    let group = "CREATE CONSUMER GROUP 'g' ON e WITH (ordered_by_key = true, user_signals = true)";
    database.ok("root", group);
    let plan = |who: &str, sql: &str| database.plan(who, sql).unwrap();
    let (signal, cancel) = ("SIGNAL e KEY 'k' NAME 'go'", "CANCEL e KEY 'k'");
    let mut transaction = Transaction::new(database.storage.snapshot());
    for _ in 1..TRANSACTION_USER_NOTIFIES_MAX {
        transaction.push(plan("ann", signal)).unwrap();
        transaction.push(plan("root", signal)).unwrap();
    }
    let mark = transaction.mark();
    transaction.push(plan("ann", cancel)).unwrap();
    let error = transaction.push(plan("ann", cancel)).unwrap_err();
    assert!(
        error.to_string().contains("10 SIGNAL and CANCEL"),
        "{error}"
    );
    transaction.rollback(mark);
    transaction.push(plan("ann", cancel)).unwrap();
}

#[test]
fn acknowledgements_have_parameters() {
    let database = with_groups(&[]);
    let plan = |statement: &str, params: &[Value]| {
        let statement = sql_syntax::parse(statement).unwrap().remove(0);
        let state = database.storage.snapshot();
        let planned = database.plan_on(state, "root", &statement, &Param::all(params), false);
        planned
            .map(|plan| plan.commands)
            .map_err(|error| error.code)
    };
    let upto = "ACK e GROUP $1 UPTO OFFSET $2";
    let mut commands = plan(upto, &[text("g"), Value::BigInt(7)]).expect(upto);
    let lease = "ACK e GROUP 'g' LEASE $1 OFFSETS ($2, 4)";
    commands.extend(plan(lease, &[text("l"), text("3")]).expect(lease));
    let acks = commands.into_iter().map(|command| match command.kind {
        Some(CommandKind::Ack(ack)) => (ack.group, ack.upto_offset, ack.lease_id, ack.offsets),
        other => panic!("{other:?}"),
    });
    let (g, l) = ("g".to_owned(), "l".to_owned());
    assert_eq!(
        acks.collect::<Vec<_>>(),
        [
            (g.clone(), Some(7), String::new(), vec![]),
            (g, None, l, vec![3, 4]),
        ]
    );
    for params in [
        &[text("g"), Value::BigInt(-1)][..],
        &[text("g"), Value::Null],
        &[text("g")],
        &[text("g"), Value::BigInt(7), Value::BigInt(8)],
    ] {
        let refused = plan(upto, params).expect_err(upto);
        assert_eq!(refused, ErrorCode::InvalidParameter, "{params:?}");
    }
}
