//! The tables of the `system` namespace.

use sql_catalog::failure::Failure;
use storage::keys::catalog as keys;
use types::ErrorCode;
use types::command::AuditSection;
use types::schema::{
    AccessLevel, AuditRecord, DefaultExpr, PayloadMode, Role, Route, RowOp, TableKind,
};
use types::value::{DataType, Value};

use super::fixture::{Database, NOW, block_on, chat, column, query, session, text, with_catalog};

fn rows_as(database: &Database, role: Role, sql: &str) -> Vec<Vec<Value>> {
    let answer = database.select_as(&session("alice", role), sql, &[]);
    answer.expect(sql).rows
}

#[test]
fn the_catalog_is_readable() {
    let (database, _, messages) = chat();
    with_catalog(&database, &messages);
    let rows = |sql: &str| rows_as(&database, Role::Dba, sql);
    assert_eq!(
        rows("SELECT name, created_at FROM system.namespaces ORDER BY name"),
        [
            [text("demo"), Value::Timestamp(NOW)],
            [text("other"), Value::Timestamp(NOW)]
        ]
    );
    assert_eq!(
        rows(
            "SELECT namespace_id, table_name, table_type FROM system.tables \
                       ORDER BY table_name"
        ),
        [
            [text("demo"), text("authors"), text("SHARED")],
            [text("demo"), text("messages"), text("USER")],
        ]
    );
    assert_eq!(
        rows(
            "SELECT column_name, data_type, is_nullable, is_primary_key, column_default \
                       FROM system.columns WHERE table_name = 'messages' ORDER BY ordinal_position"
        ),
        [
            [
                text("id"),
                text("BIGINT"),
                Value::Boolean(false),
                Value::Boolean(true),
                text("ULID()")
            ],
            [
                text("author"),
                text("TEXT"),
                Value::Boolean(false),
                Value::Boolean(false),
                Value::Null
            ],
            [
                text("msg"),
                text("TEXT"),
                Value::Boolean(true),
                Value::Boolean(false),
                Value::Null
            ],
        ]
    );
    let schemas = "SELECT table_id, columns FROM system.schemas WHERE table_name = 'messages'";
    let schemas = rows(schemas);
    let [id, Value::Json(columns)] = schemas[0].as_slice() else {
        panic!("{schemas:?}")
    };
    assert_eq!(*id, text("demo.messages"));
    let columns: serde_json::Value = serde_json::from_str(columns).expect("JSON");
    assert_eq!(columns[1]["column_name"], "author");
    assert_eq!(columns[1]["is_nullable"], false);
    assert_eq!(
        rows("SELECT topic_id, partitions, retention_seconds FROM system.topics"),
        [[text("demo.events"), Value::Int(1), Value::BigInt(60)]]
    );
    let routes = rows("SELECT routes FROM system.topics");
    let [Value::Text(routes)] = routes[0].as_slice() else {
        panic!("{routes:?}")
    };
    let routes: serde_json::Value = serde_json::from_str(routes).expect("JSON");
    let route = serde_json::json!([{
        "table_id": "demo.messages",
        "op": "insert",
        "payload_mode": "full",
        "filter_expr": "author = 'ann'",
    }]);
    assert_eq!(routes, route);
    assert_eq!(
        rows("SELECT node_id, is_leader FROM system.cluster"),
        [[Value::BigInt(1), Value::Boolean(true)]]
    );
    assert_eq!(
        rows("SELECT topic_id, group_id, last_acked_offset FROM system.topic_offsets"),
        [[text("demo.events"), text("g"), Value::BigInt(4)]]
    );
}

#[test]
fn roles_determine_the_visible_rows() {
    let (database, _, messages) = chat();
    with_catalog(&database, &messages);
    let users = |role: Role| {
        let sql = "SELECT user_id FROM system.users ORDER BY user_id";
        database
            .select_as(&session("alice", role), sql, &[])
            .expect(sql)
            .rows
    };
    assert_eq!(users(Role::User), [[text("alice")]]);
    assert_eq!(users(Role::Service), [[text("alice")]]);
    assert_eq!(users(Role::Dba), [[text("alice")], [text("root")]]);
    let audit = "SELECT * FROM system.audit_log";
    assert_eq!(database.code(audit, &[]), ErrorCode::PermissionDenied);
    let log = database
        .select_as(&session("alice", Role::Dba), audit, &[])
        .expect(audit);
    assert_eq!(log.columns.len(), 8);
    let all = database.select_as(
        &session("alice", Role::System),
        "SELECT * FROM system.users",
        &[],
    );
    let shown = format!("{all:?}");
    assert!(
        !shown.contains("argon2id") && !shown.contains("SCRAM"),
        "{shown}"
    );
}

#[test]
fn the_catalog_hides_tables_that_the_session_may_not_read() {
    let (database, _, messages) = chat();
    with_catalog(&database, &messages);
    let mut secret = database.table(
        9,
        "secret",
        TableKind::Shared,
        vec![column(1, "id", DataType::Int)],
    );
    secret.access = AccessLevel::Dba;
    secret.columns[0].default = Some(DefaultExpr::Literal("4711".to_owned()));
    secret.routes.push(Route {
        topic_id: 7,
        partitions: 1,
        op: RowOp::Insert,
        filter: Some("id = 4711".to_owned()),
        payload: PayloadMode::Full,
        key: Vec::new(),
        deliver_at: None,
        backfilled_by: None,
        awaits_check: false,
        tenant: None,
        priority: None,
    });
    database.define(&secret);
    for sql in [
        "SELECT count(*) FROM system.tables WHERE table_name = 'secret'",
        "SELECT count(*) FROM system.columns WHERE column_default = '4711'",
        "SELECT count(*) FROM system.topics WHERE routes LIKE '%4711%'",
    ] {
        let shown = rows_as(&database, Role::Service, sql);
        assert_eq!(shown, [[Value::BigInt(0)]], "{sql}");
        let shown = database.select_as(&session("root", Role::System), sql, &[]);
        assert_eq!(shown.expect(sql).rows, [[Value::BigInt(1)]], "{sql}");
    }
}

#[test]
fn topics_and_internal_addresses_are_hidden_from_clients() {
    let (database, _, messages) = chat();
    with_catalog(&database, &messages);
    let shown = |role, sql: &str| rows_as(&database, role, sql).len();
    for sql in [
        "SELECT * FROM system.topics",
        "SELECT * FROM system.topic_offsets",
    ] {
        assert_eq!(
            (shown(Role::User, sql), shown(Role::Service, sql)),
            (0, 1),
            "{sql}"
        );
    }
    let machines = "SELECT api_addr, rpc_addr, version FROM system.cluster";
    let api = text("http://127.0.0.1:8080");
    for role in [Role::User, Role::Service] {
        let seen = rows_as(&database, role, machines);
        assert_eq!(seen, [[api.clone(), Value::Null, Value::Null]]);
    }
    let seen = rows_as(&database, Role::Dba, machines);
    assert_eq!(seen, [[api, text("127.0.0.1:9188"), text("0.1.0")]]);
}

/// Creates an audit log with one line per minute, followed by a corrupt line. The sections take
/// turns, and line 3 is in the main one.
fn with_audit_log(lines: u64) -> Database {
    let database = Database::new();
    let sections = AuditSection::ALL.into_iter().cycle().skip(1);
    for (index, section) in (1..=lines).zip(sections) {
        let record = AuditRecord {
            timestamp: NOW + i64::try_from(index).expect("small") * 60_000_000,
            actor_user_id: "root".into(),
            action: "CREATE USER".into(),
            target: index.to_string(),
            details: String::new(),
            ip_address: None,
            subject_user_id: None,
        };
        let json = serde_json::to_vec(&record).expect("JSON");
        database.put_without_version(keys::audit(section, index, 0).into(), json);
    }
    let last = keys::audit(AuditSection::Main, lines + 1, 0);
    database.put_without_version(last.into(), b"damaged".to_vec());
    database
}

#[test]
fn queries_read_only_the_audit_log_lines_that_they_need() {
    let database = with_audit_log(5_000);
    let dba = session("root", Role::Dba);
    let all = query("SELECT count(*) FROM system.audit_log WHERE target <> ''");
    let all = block_on(database.engine.select(database.snapshot(), &all, &dba, &[]));
    let damaged = matches!(all, Err(Failure::Storage(_)));
    assert!(damaged, "the query must read the corrupt line: {all:?}");
    let targets = |rest: &str| -> Vec<String> {
        let sql = format!("SELECT target FROM system.audit_log {rest}");
        let rows = rows_as(&database, Role::Dba, &sql).into_iter();
        rows.map(|row| types::cell::to_text(&row[0])).collect()
    };
    assert_eq!(targets("LIMIT 1"), ["1"]);
    // The sections are merged, also across batches.
    let in_order: Vec<String> = (1..=2_500).map(|line: u32| line.to_string()).collect();
    assert_eq!(targets("LIMIT 2500"), in_order);
    assert_eq!(targets("WHERE target = '7' LIMIT 1"), ["7"]);
    // Line 60 has the time 13:00.
    let hour = "timestamp >= '2026-04-18T13:00:00Z' AND timestamp < '2026-04-18T13:03:00Z'";
    assert_eq!(targets(&format!("WHERE {hour}")), ["60", "61", "62"]);
    let between = "'2026-04-18T13:00:00Z' AND '2026-04-18T13:01:00Z'";
    assert_eq!(
        targets(&format!("WHERE timestamp BETWEEN {between}")),
        ["60", "61"]
    );
    assert_eq!(targets("WHERE timestamp < '2026-04-18T12:00:00Z'"), [""; 0]);
}

#[test]
fn queries_skip_audit_log_lines_that_retention_removed() {
    let database = with_audit_log(40);
    for (section, last) in AuditSection::ALL.into_iter().zip([3_u64, 10, 2]) {
        database.put(
            keys::audit_removed(section).into(),
            last.to_be_bytes().to_vec(),
        );
    }
    let sql = "SELECT audit_id FROM system.audit_log LIMIT 7";
    let kept = ["5-0", "6-0", "8-0", "9-0", "11-0", "12-0", "13-0"];
    assert_eq!(
        rows_as(&database, Role::Dba, sql),
        kept.map(|id| [text(id)])
    );
}
