//! Tests the encoding of every kind of key. Existing data uses it, so a change needs a new disk
//! version.

use std::collections::BTreeSet;
use std::sync::Arc;

use storage::keys::encoding::{put_ordered, put_value, take_value};
use storage::keys::history::HistoryKeys;
use storage::keys::queues::{self, Part};
use storage::keys::schedules::ScheduleKeys;
use storage::keys::{Kind, catalog, changes, log, meta, rows, steps, topics};
use types::command::AuditSection;
use types::enum_type::EnumLabel;
use types::file::FileId;
use types::grant::{GrantObject, Grantee};
use types::interval::Interval;
use types::numeric::Numeric;
use types::opaque::{OpaqueType, OpaqueValue};
use types::schema::{KeyOrder, Role};
use types::value::Value;

const SCHEDULE: ScheduleKeys = ScheduleKeys { table: 2, topic: 4 };
const FILE: FileId = FileId {
    period: 0x0102,
    number: [0xab; 16],
};

fn text(text: &str) -> Value {
    Value::Text(text.to_owned())
}

fn numeric(text: &str) -> Value {
    Value::Numeric(Numeric::parse_any(text).expect("is a number"))
}

fn stored_enum(position: Vec<u8>) -> Value {
    let label = String::new();
    Value::Enum(Arc::new(EnumLabel { position, label }))
}

/// Returns a value of the type with this object id in PostgreSQL.
fn opaque(oid: u32, text: &str) -> Value {
    let of = OpaqueType::by_oid(oid).expect("is a type");
    Value::Opaque(OpaqueValue::parse(of, text).expect("is valid"))
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[rustfmt::skip]
fn state_keys() -> Vec<(Vec<u8>, &'static str)> {
    vec![
        (meta::disk_version().into(), "0001016469736b5f76657273696f6e0001"),
        (meta::applied().into(), "0001016170706c6965640001"),
(meta::time_zones().into(), "00010174696d655f7a6f6e65730001"),
        (meta::repaired().into(), "00010172657061697265640001"),
        (meta::cluster().into(), "000101636c75737465720001"),
        (meta::foundings().into(), "000101666f756e64696e67730001"),
        (meta::last_owned(7, 2).into(), "0001016c6173745f6f776e656400010000000700000002"),
        (meta::backup().into(), "0001016261636b75700001"),
        (meta::archive().into(), "000101617263686976650001"),
        (meta::idempotency_swept().into(), "0001016964656d706f74656e63795f73776570740001"),
        (catalog::counter("table").into(), "0001027461626c650001"),
        (catalog::temporary_namespace(7).into(), "00010274656d706f72617279206e616d65737061636520370001"),
        (catalog::namespace("demo").into(), "00010364656d6f0001"),
        (catalog::namespace("d\0").into(), "0001036400ff0001"),
        (catalog::table(0x01020304).into(), "00010401020304"),
        (catalog::table_name(7, "t").into(), "00010500000007740001"),
        (catalog::table_version(5, 6).into(), "0001060000000500000006"),
        (catalog::topic(9).into(), "00010700000009"),
        (catalog::topic_name(7, "e").into(), "00010800000007650001"),
        (catalog::user("ann").into(), "000109616e6e0001"),
        (catalog::user_settings("ann").into(), "000136616e6e0001"),
        (catalog::last_drop("ann").into(), "00013749915e0d7d4b402e3017d010bc1c0e83cac6c797d6c16e66340fe3268693a6a1"),
        (storage::keys::user_bytes::limit().into(), "00011d"),
        (storage::keys::user_bytes::cursor().into(), "00011c00"),
        (storage::keys::user_bytes::of_table(7, "ann").into(), "00011c010000000701616e6e0001"),
        (storage::keys::user_bytes::total("ann").into(), "00011c02616e6e0001"),
        (storage::keys::user_bytes::files("ann").into(), "00011c03616e6e0001"),
        (catalog::ended_login(2, 3).into(), "000102656e646564206c6f67696e0001000000020000000000000003"),
        (catalog::node(3).into(), "00010a0000000000000003"),
        (catalog::node_nonce(&[0, 255, 1]).into(), "00010b00ffff010001"),
        (catalog::index_name(7, "i").into(), "00010c00000007690001"),
        (catalog::audit(AuditSection::Main, 0x0102, 3).into(), "00010d000000000000010200000003"),
        (catalog::audit(AuditSection::ExecuteAs, 0x0102, 3).into(), "00013501000000000000010200000003"),
        (catalog::audit(AuditSection::Unprivileged, 0x0102, 3).into(), "00013502000000000000010200000003"),
        (catalog::audit_removed(AuditSection::Main).into(), "00010261756469745f72656d6f7665640001"),
        (catalog::audit_removed(AuditSection::ExecuteAs).into(), "00010261756469745f72656d6f7665645f657865637574655f61730001"),
        (catalog::audit_removed(AuditSection::Unprivileged).into(), "00010261756469745f72656d6f7665645f756e70726976696c656765640001"),
        (catalog::job(0x0102).into(), "00010e00000102"),
        (catalog::sequence(7, "s").into(), "00010f00000007730001"),
        (catalog::sequence_position(7, "s").into(), "00011000000007730001"),
        (catalog::user_type(7, "m").into(), "000113000000076d0001"),
        (catalog::upload_period(2).into(), "00010275706c6f61645f706572696f645f6576656e0001"),
        (catalog::upload_period(3).into(), "00010275706c6f61645f706572696f645f6f64640001"),
        (catalog::file(FILE).into(), "00011100000102abababababababababababababababab"),
        (catalog::grant(GrantObject::Namespace(7), &Grantee::Role(Role::User)).into(), "000112010000000700757365720001"),
        (catalog::grant(GrantObject::Table(7), &Grantee::User("ann".to_owned())).into(), "000112020000000701616e6e0001"),
        (catalog::grant(GrantObject::Topic(7), &Grantee::User("ann".to_owned())).into(), "000112030000000701616e6e0001"),
        (rows::row(2, None, [&text("k")]).into(), "00011400000002000a6b0001"),
        (rows::row(2, Some("ann"), [&Value::Int(-1), &text("")]).into(), "0001140000000201616e6e0001057fffffff0a0001"),
        (rows::index_entry(2, 3, false, None, [&Value::BigInt(1)], b"pk").into(), "000115000000020000000300068000000000000001706b"),
        (rows::index_entry(2, 3, true, Some("ann"), [&Value::BigInt(1)], b"pk").into(), "000116000000020000000301616e6e0001068000000000000001"),
        (rows::index_entry(2, 3, true, None, [&Value::Null], b"pk").into(), "00011600000002000000030001706b"),
        (rows::row_time(2, 0x0102, b"pk").into(), "000117000000028000000000000102706b"),
        (rows::left_times_mark(2).into(), "000117000000020000000000000000"),
        (topics::message(4, 5, 6).into(), "00011e00000004000000050000000000000006"),
        (topics::tail(4, 5).into(), "00011f0000000400000005"),
        (topics::group(4, "g").into(), "00012800000004670001"),
        (topics::cursor(4, "g", 5).into(), "0001290000000467000100000005"),
        (topics::segment(4, "g", 5, 6).into(), "00012a00000004670001000000050000000000000006"),
        (topics::lease(4, "g", "l1").into(), "00012b000000046700016c310001"),
        (topics::deadline(4, "g", 5, 0x0708, 6).into(), "00012c000000046700010000000500000000000007080000000000000006"),
        (topics::lease_end(4, "g", 0x0708, "l1").into(), "00012d0000000467000100000000000007086c310001"),
        (queues::options(4, "g").into(), "00012e00000004670001"),
        (queues::numbered(&queues::part_prefix(4, "g", 5, Part::Item), 6).into(), "00012f0000000467000100000005000000000000000006"),
        (queues::part_prefix(4, "g", 5, Part::Chain).into(), "00012f000000046700010000000501"),
        (queues::part_prefix(4, "g", 5, Part::Lane).into(), "00012f000000046700010000000502"),
        (queues::delay(4, "g", 5, 0x0708, 6).into(), "00012f00000004670001000000050300000000000007080000000000000006"),
        (steps::head(4, "g", 5, 6).into(), "00013000000004670001000000050000000000000006"),
        (steps::step(&steps::head(4, "g", 5, 6), "n").into(), "00013000000004670001000000050000000000000006016e0001"),
        (steps::signals(&steps::head(4, "g", 5, 6), "n").into(), "00013000000004670001000000050000000000000006026e0001"),
        (steps::cancel(4, "g", 5, 6).into(), "00013100000004670001000000050000000000000006"),
        (steps::last_cancel(4, "g").into(), "00013100000004670001"),
        (HistoryKeys::new(4, "g").record(7).into(), "00013800000004670001000000000000000007"),
        (HistoryKeys::new(4, "g").of_sender("u", "k").into(), "00013800000004670001017500016b0001"),
        (HistoryKeys::new(4, "g").of_message(5, 6).into(), "0001380000000467000102000000050000000000000006"),
        (queues::dead_letter(4, 5, 6).into(), "00012000000004000000050000000000000006"),
        (storage::keys::children::dead_jobs((4, "g", 5), 6).into(), "00013a0400000004670001000000050000000000000006"),
        (storage::keys::children::edge((4, "g"), (5, "h")).into(), "00013a070000000467000100000005680001"),
        (queues::rounds_prefix(4, "g").into(), "00012f00000004670001ffffffff06"),
        (queues::job_copy(4, "g", 5, 6).into(), "00012100000004670001000000050000000000000006"),
        (storage::keys::message_limits::limit(4, None).into(), "00012200000004"),
        (storage::keys::message_limits::limit(4, Some("u")).into(), "00012200000004750001"),
        (storage::keys::message_limits::count(4, "u").into(), "00012300000004750001"),
        (storage::keys::cron::definition(4, "s").into(), "00012400000004730001"),
        (storage::keys::cron::next(4, "s").into(), "0001250000000004730001"),
        (storage::keys::cron::last(4, "s").into(), "0001250100000004730001"),
        (catalog::file_use(types::file::FileId { period: 2, number: [3; 16] }, b"pk").into(), "0001390000000203030303030303030303030303030303706b"),
        (storage::keys::children::link((1, "g", 2), 3).into(), "00013a0100000001670001000000020000000000000003"),
        (storage::keys::children::member(&storage::keys::children::family((1, "g", 2), 7, 3), (4, "h", 5), 6).into(), "00013a0200000001670001000000020000000000000007000000000000000300000004680001000000050000000000000006"),
        (storage::keys::children::review((1, "g", 2)).into(), "00013a030000000167000100000002"),
        (changes::log(2).into(), "00011900000002"),
        (changes::period(2, version(3, 4)).into(), "00011a00000002000000000000000300000004"),
        (changes::change(2, version(3, 4), Some("ann"), version(5, 6)).into(), "00011a0000000200000000000000030000000401616e6e0001000000000000000500000006"),
        (changes::last_change(2, None).into(), "00011b0000000200"),
        (topics::idempotency("ann", "k", 1).into(), "000132616e6e00016b000100000001"),
        (topics::idempotency_age(0x0a0b, "ann", "k", 1).into(), "0001330000000000000a0b616e6e00016b000100000001"),
        (storage::keys::staged::piece(2, 3, 4).into(), "00013400000000000000020000000300000004"),
    ]
}

#[rustfmt::skip]
fn schedule_keys() -> Vec<(Vec<u8>, &'static str)> {
    vec![
        (SCHEDULE.pending(b"pk").into(), "000118000000020000000400706b"),
        (SCHEDULE.due(0x0102, b"pk").into(), "0001180000000200000004018000000000000102706b"),
        (SCHEDULE.sent(b"pk").into(), "000118000000020000000402706b"),
        (SCHEDULE.changed(b"pk").into(), "000118000000020000000403706b"),
        (SCHEDULE.writer(b"pk").into(), "000118000000020000000405706b"),
        (storage::keys::schedules::dropped_sources().into(), "000118000000000000000004"),
    ]
}

#[rustfmt::skip]
fn file_keys() -> Vec<(Vec<u8>, &'static str)> {
    vec![
        (catalog::file_move(FILE).into(), "00013e00000102abababababababababababababababab"),
        (catalog::file_copy(FILE).into(), "00013f00000102abababababababababababababababab"),
        (storage::file_copies::FileCopy { file: FILE, place: 2, attempt: 3 }.garbage_key(), "00014000000102abababababababababababababababab000000020000000000000003"),
        (catalog::deleted_copy(b"k").into(), "00010264656c6574656420636f707900016b"),
        (meta::files_to().into(), "00010166696c65735f746f0001"),
        (meta::walked_files().into(), "00010177616c6b65645f66696c65730001"),
        (meta::indexed_files().into(), "000101696e64657865645f66696c65730001"),
        (queues::beside(&[9], queues::Beside::Size).into(), "0901"),
        (queues::beside(&[9], queues::Beside::Outcome).into(), "0902"),
        (queues::beside(&[9], queues::Beside::Parent).into(), "0903"),
    ]
}

#[rustfmt::skip]
fn search_keys() -> Vec<(Vec<u8>, &'static str)> {
    let head = |kind| rows::index_owner_prefix(kind, 7, 3, Some("ann"));
    vec![
        (head(Kind::Search).into(), "00013b000000070000000301616e6e0001"),
        (head(Kind::Posting).into(), "00013c000000070000000301616e6e0001"),
        (head(Kind::Pending).into(), "00013d000000070000000301616e6e0001"),
    ]
}

fn version(index: u64, ordinal: u32) -> types::ids::Version {
    types::ids::Version { index, ordinal }
}

#[test]
fn keys_of_the_state_are_frozen() {
    let keys = [state_keys(), schedule_keys(), file_keys(), search_keys()].concat();
    for (key, frozen) in &keys {
        assert_eq!(hex(key), *frozen);
    }
    let kinds: BTreeSet<Kind> = keys.iter().filter_map(|(key, _)| Kind::of(key)).collect();
    assert_eq!(
        kinds,
        BTreeSet::from(Kind::ALL),
        "state_keys lacks a kind of key"
    );
}

#[test]
fn a_key_of_the_audit_log_decodes_to_its_fields() {
    for section in AuditSection::ALL {
        let key = catalog::audit(section, 7, 3);
        assert_eq!(catalog::split_audit(&key), Ok((section, 7, 3)));
        assert!(catalog::split_audit(&key[..key.len() - 1]).is_err());
    }
}

#[test]
fn keys_of_the_log_are_frozen() {
    let keys = [
        (log::entry(0x0102), "0001010000000000000102"),
        (log::vote(), "000102"),
        (log::committed(), "000103"),
        (log::purged(), "000104"),
    ];
    for (key, frozen) in keys {
        assert_eq!(hex(&key), frozen);
    }
    assert_eq!(log::split_entry(&log::entry(0x0102)), Ok(0x0102));
}

#[test]
#[rustfmt::skip]
fn values_in_keys_are_frozen() {
    let values = [
        (Value::Null, "01"),
        (Value::Boolean(false), "02"),
        (Value::Boolean(true), "03"),
        (Value::SmallInt(-2), "047ffe"),
        (Value::Int(i32::MIN), "0500000000"),
        (Value::BigInt(258), "068000000000000102"),
        (Value::Float(1.5), "07bfc00000"),
        (Value::Float(-1.5), "07403fffff"),
        (Value::Float(-0.0), "0780000000"),
        (Value::Float(f32::NAN), "07ffc00000"),
        (Value::Double(1.5), "08bff8000000000000"),
        (Value::Double(f64::NEG_INFINITY), "08000fffffffffffff"),
        (Value::Double(-f64::NAN), "08fff8000000000000"),
        (Value::Decimal { unscaled: -1, scale: 2 }, "09027fffffffffffffffffffffffffffffff"),
        (text("a\0\u{1}é"), "0a6100ff01c3a90001"),
        (Value::Timestamp(-1), "0b7fffffffffffffff"),
        (Value::Timestamp(i64::MAX), "0bffffffffffffffff"),
        (Value::DateTime(1), "0c8000000000000001"),
        (Value::Date(-719_162), "0d7ff506c6"),
        (Value::Date(i32::MIN), "0d00000000"),
        (Value::Time(86_399_999_999), "0e800000141dd75fff"),
        (Value::Uuid([0xab; 16]), "0fabababababababababababababababab"),
        (Value::Json("{}".to_owned()), "107b7d0001"),
        (Value::Bytes(vec![0, 1, 0xff]), "1100ff01ff0001"),
        (Value::File("{}".to_owned()), "127b7d0001"),
        (stored_enum(vec![0xa0, 2]), "13a0020001"),
        (Value::Array(vec![Value::Boolean(true), Value::Null]), "1403fe00"),
        (numeric("0.00"), "1502"),
        (numeric("123.450"), "150380030d233300"),
        (numeric("-123.450"), "15017ffcf2dcccff"),
        (numeric("-Infinity"), "1500"),
        (numeric("Infinity"), "1504"),
        (numeric("NaN"), "1505"),
        (Value::Interval(Interval { months: 1, days: 0, micros: 0 }), "1680000000000000000000025b7f3d4000"),
        (Value::Interval(Interval { months: 0, days: 30, micros: 0 }), "1680000000000000000000025b7f3d4000"),
        (Value::Interval(Interval { months: 0, days: 0, micros: -1 }), "167fffffffffffffffffffffffffffffff"),
        (opaque(869, "10.1.2.3/8"), "1701040a00ff00ff00ff080a0102030001"),
        (opaque(829, "08:00:2b:01:02:03"), "17030800ff2b0102030001"),
        (opaque(14_000, "[1,-2]"), "1705bf8000ff00ff3fffffff0001"),
        (opaque(3614, "a"), "170600ff00ff00ff0100ff00ff00ff01610001"),
        (opaque(3615, "a"), "170700ff00ff00ff010100ff00ff6100ff0001"),
        (opaque(3734, "simple"), "1708010001"),
        (opaque(1266, "12:30:00.5+02"), "170400ff00ff00ff1636501b2000ff00ffc4e00001"),
    ];
    for (value, frozen) in values {
        let mut key = Vec::new();
        put_value(&mut key, &value);
        assert_eq!(hex(&key), frozen, "{value:?}");
        let mut rest = key.as_slice();
        let mut again = Vec::new();
        put_value(&mut again, &take_value(&mut rest).unwrap());
        assert_eq!(hex(&again), frozen, "{value:?} after decoding");
    }
}

#[test]
fn values_in_another_order_are_frozen() {
    let encoded = |value: &Value, descending, nulls_first| {
        let mut key = Vec::new();
        let order = KeyOrder {
            descending,
            nulls_first,
        };
        put_ordered(&mut key, value, order);
        hex(&key)
    };
    for descending in [false, true] {
        assert_eq!(encoded(&Value::Null, descending, true), "01");
        assert_eq!(encoded(&Value::Null, descending, false), "fe");
    }
    assert_eq!(encoded(&text("a"), false, false), "0a610001");
    assert_eq!(encoded(&text("a"), true, false), "f59efffe");
}

#[test]
fn the_kind_of_a_key_is_its_prefix() {
    for kind in Kind::ALL {
        assert_eq!(Kind::of(&kind.prefix()), Some(kind));
    }
    for bytes in [
        &[][..],
        &[0],
        &[0, 1],
        &[0, 1, 0],
        &[0, 1, 255],
        &[0, 2, 1],
        &[1, 0, 1],
    ] {
        assert_eq!(Kind::of(bytes), None, "{bytes:?}");
    }
}

#[test]
fn split_functions_return_the_parts_of_keys() {
    let segment_key = topics::deadline(4, "g", 5, 0x0708, 6);
    assert_eq!(topics::split_deadline(&segment_key), Ok((0x0708, 6)));
    let cancel = steps::cancel(4, "g", 5, 6);
    assert_eq!(steps::last_cancel_of(&cancel), steps::last_cancel(4, "g"));
    let cursor = topics::cursor(4, "g\0", 5);
    assert_eq!(topics::split_cursor(&cursor), Ok((4, "g\0".to_owned(), 5)));
    assert_eq!(catalog::split_file(&catalog::file(FILE)), Ok(FILE));
    assert!(catalog::split_file(&catalog::file(FILE)[..22]).is_err());
    let index_key = rows::index_owner_prefix(Kind::UniqueIndex, 7, 3, None);
    assert_eq!(rows::storage_id(&index_key), Some(7));
    assert_eq!(rows::storage_id(&catalog::table(7)), None);
    assert_eq!(rows::storage_id(&Kind::Row.prefix()), None);
    let age = topics::idempotency_age(0x0a0b, "ann", "k", 1);
    let answer = topics::idempotency("ann", "k", 1);
    assert_eq!(topics::split_idempotency_age(&age), Ok((0x0a0b, answer)));
}

/// The prefix of a name does not match keys of longer names that begin with it.
#[test]
fn prefixes_match_only_keys_of_the_same_name() {
    let prefix = topics::group_prefix(Kind::Cursor, 4, "g");
    assert!(topics::cursor(4, "g", 0).starts_with(&prefix));
    assert!(!topics::cursor(4, "gg", 0).starts_with(&prefix));
    let owner = rows::owner_prefix(2, Some("ann"));
    assert!(rows::row(2, Some("ann"), [&text("k")]).starts_with(&owner));
    assert!(!rows::row(2, Some("anna"), [&text("k")]).starts_with(&owner));
    assert!(!rows::row(2, None, [&text("k")]).starts_with(&owner));
}

#[test]
fn the_key_of_a_load_names_no_partition() {
    let prefix = storage::keys::queues::loads_prefix(1, "g");
    assert_eq!(types::file::hex(&prefix), "00012f00000001670001ffffffff05");
}
