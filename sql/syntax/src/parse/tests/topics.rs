//! Tests the statements of topics and consumer groups.

use types::command::Position;
use types::schema::{PayloadMode, RowOp};

use super::good::{name, one};
use crate::statement::*;

#[test]
fn topics() {
    assert_eq!(
        one("CREATE TOPIC IF NOT EXISTS demo.e PARTITIONS 4 \
             WITH (retention_seconds = 60, retention_max_bytes = NULL)"),
        Statement::CreateTopic(CreateTopic {
            name: name("demo.e"),
            if_not_exists: true,
            partitions: 4,
            retention: Retention {
                seconds: Some(Some(60)),
                max_bytes: Some(None)
            },
        })
    );
    let Statement::AddSource(add) = one(
        "ALTER TOPIC demo.e ADD SOURCE messages ON UPDATE WHERE author = 'user' AND n > 1 \
         WITH (payload = 'diff')",
    ) else {
        panic!("not ADD SOURCE");
    };
    assert_eq!(
        (add.table, add.op, add.payload),
        (name("messages"), RowOp::Update, PayloadMode::Diff)
    );
    assert_eq!(add.filter.unwrap().to_string(), "author = 'user' AND n > 1");
    assert_eq!(
        one("ALTER TOPIC demo.e DROP SOURCE demo.m ON DELETE"),
        Statement::DropSource(DropSource {
            topic: name("demo.e"),
            table: name("demo.m"),
            op: RowOp::Delete,
            if_exists: false
        })
    );
    assert_eq!(
        one("ALTER TOPIC demo.e CLEAR RETENTION"),
        Statement::SetRetention(SetRetention {
            topic: name("demo.e"),
            retention: Retention {
                seconds: Some(None),
                max_bytes: Some(None)
            }
        })
    );
    assert_eq!(
        one("ALTER TOPIC demo.e SET RETENTION WITH (retention_seconds = NULL)"),
        Statement::SetRetention(SetRetention {
            topic: name("demo.e"),
            retention: Retention {
                seconds: Some(None),
                max_bytes: None
            }
        })
    );
    assert_eq!(
        one("CLEAR TOPIC demo.e"),
        Statement::ClearTopic(name("demo.e"))
    );
}

pub fn given<T>(value: T) -> Given<T> {
    Given::Value(value)
}

#[test]
fn consuming() {
    assert_eq!(
        one("CONSUME FROM demo.e"),
        Statement::Consume(Consume {
            topic: name("demo.e"),
            partition: None,
            group: None,
            from: given(Position::Latest(true)),
            limit: given(100),
            options: None,
        })
    );
    assert_eq!(
        one("CONSUME FROM demo.e PARTITION 2 GROUP 'g' FROM EARLIEST LIMIT 7"),
        Statement::Consume(Consume {
            topic: name("demo.e"),
            partition: Some(given(2)),
            group: Some(given("g".to_owned())),
            from: given(Position::Earliest(true)),
            limit: given(7),
            options: None,
        })
    );
    assert_eq!(
        one("ACK demo.e GROUP 'g' PARTITION 1 UPTO OFFSET 9"),
        Statement::Ack(Ack {
            topic: name("demo.e"),
            group: given("g".to_owned()),
            partition: given(1),
            result: None,
            what: AckTarget::Upto(given(9))
        })
    );
    assert_eq!(
        one("ACK demo.e GROUP 'g' LEASE 'l' OFFSETS (1, 2)"),
        Statement::Ack(Ack {
            topic: name("demo.e"),
            group: given("g".to_owned()),
            partition: given(0),
            result: None,
            what: AckTarget::Lease {
                id: given("l".to_owned()),
                offsets: vec![given(1), given(2)]
            }
        })
    );
    assert_eq!(
        one("NACK demo.e GROUP 'g' LEASE 'l' DELAY 500"),
        Statement::Nack(Nack {
            topic: name("demo.e"),
            group: given("g".to_owned()),
            partition: None,
            lease_id: given("l".to_owned()),
            offsets: vec![],
            delay_ms: given(500),
            options: crate::statement::NackOptions::default(),
        })
    );
    assert_eq!(
        one("RESET CONSUMER GROUP 'g' ON demo.e PARTITION 0 TO TIMESTAMP '1970-01-01T00:00:01Z'"),
        Statement::ResetGroup(ResetGroup {
            group: given("g".to_owned()),
            topic: name("demo.e"),
            partition: Some(given(0)),
            to: given(Position::Timestamp(1_000_000))
        })
    );
    for (text, if_exists) in [
        ("DROP CONSUMER GROUP 'g' ON demo.e", false),
        ("drop consumer group if exists 'g' on demo.e", true),
    ] {
        let drop = DropGroup {
            group: given("g".to_owned()),
            topic: name("demo.e"),
            if_exists,
        };
        assert_eq!(one(text), Statement::DropGroup(drop));
    }
}
