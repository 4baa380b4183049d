//! Tests that encoded keys sort like their values, and decode to the same values.

use std::cmp::Ordering;
use std::sync::Arc;

use proptest::prelude::*;
use storage::keys::encoding::{put_bytes, put_ordered, put_value, take_bytes, take_value};
use storage::keys::rows;
use types::enum_type::EnumLabel;
use types::interval::Interval;
use types::numeric::Numeric;
use types::schema::KeyOrder;
use types::value::Value;

/// Two values of one column, so with the same type and scale.
fn any_pair() -> BoxedStrategy<(Value, Value)> {
    fn pair<T: std::fmt::Debug + 'static>(
        value: impl Strategy<Value = T> + Clone + 'static,
        wrap: impl Fn(T) -> Value + Copy + 'static,
    ) -> BoxedStrategy<(Value, Value)> {
        (value.clone(), value)
            .prop_map(move |(a, b)| (wrap(a), wrap(b)))
            .boxed()
    }
    prop_oneof![
        pair(any::<bool>(), Value::Boolean),
        pair(any::<i16>(), Value::SmallInt),
        pair(any::<i32>(), Value::Int),
        pair(prop_oneof![any::<i64>(), -2..2_i64], Value::BigInt),
        pair(any_f32(), Value::Float),
        pair(any_f64(), Value::Double),
        (any::<i128>(), any::<i128>(), 0..38_u8).prop_map(|(a, b, scale)| {
            (
                Value::Decimal { unscaled: a, scale },
                Value::Decimal { unscaled: b, scale },
            )
        }),
        pair(any_text(), Value::Text),
        pair(any::<i64>(), Value::Timestamp),
        pair(any::<i64>(), Value::DateTime),
        pair(any::<i32>(), Value::Date),
        pair(any::<i64>(), Value::Time),
        pair(any::<[u8; 16]>(), Value::Uuid),
        pair(any_text(), Value::Json),
        pair(any_bytes(), Value::Bytes),
        pair(any_text(), Value::File),
        pair(any_bytes(), stored_enum),
        pair(
            prop_oneof![(-20..20_i64, 0..3_u8), (any::<i64>(), 0..15_u8)],
            |(digits, scale)| numeric(&format!("{digits}e-{scale}"))
        ),
        pair(
            prop_oneof![
                (-2..3_i32, -60..61_i32, -1..2_i64),
                (any::<i32>(), any::<i32>(), any::<i64>()),
            ],
            |(months, days, micros)| Value::Interval(Interval {
                months,
                days,
                micros
            })
        ),
        pair(
            prop::collection::vec(any::<Option<i16>>(), 0..4),
            |elements| {
                let elements = elements.into_iter();
                Value::Array(
                    elements
                        .map(|e| e.map_or(Value::Null, Value::SmallInt))
                        .collect(),
                )
            }
        ),
    ]
    .boxed()
}

fn stored_enum(position: Vec<u8>) -> Value {
    let label = String::new();
    Value::Enum(Arc::new(EnumLabel { position, label }))
}

fn numeric(text: &str) -> Value {
    Value::Numeric(Numeric::parse(text).expect("is a number"))
}

/// Returns the digits of a number with this scale.
fn digits(number: &Numeric, scale: usize) -> i128 {
    let number = number.clone().with_scale(scale).expect("is short");
    let digits = number.as_str().replace('.', "");
    digits.parse().expect("fits")
}

fn any_f32() -> impl Strategy<Value = f32> + Clone {
    prop_oneof![
        any::<f32>(),
        any::<u32>().prop_map(f32::from_bits),
        prop::sample::select(vec![
            0.0,
            -0.0,
            f32::NAN,
            -f32::NAN,
            f32::INFINITY,
            -f32::INFINITY
        ]),
    ]
}

fn any_f64() -> impl Strategy<Value = f64> + Clone {
    prop_oneof![
        any::<f64>(),
        any::<u64>().prop_map(f64::from_bits),
        prop::sample::select(vec![
            0.0,
            -0.0,
            f64::NAN,
            -f64::NAN,
            f64::INFINITY,
            -f64::INFINITY
        ]),
    ]
}

/// Text with many bytes that the encoding escapes or uses as a terminator.
fn any_text() -> impl Strategy<Value = String> + Clone {
    proptest::collection::vec(
        prop_oneof![
            Just('\0'),
            Just('\u{1}'),
            Just('a'),
            Just('\u{ff}'),
            any::<char>()
        ],
        0..6,
    )
    .prop_map(String::from_iter)
}

fn any_bytes() -> impl Strategy<Value = Vec<u8>> + Clone {
    let byte = prop_oneof![
        Just(0_u8),
        Just(1),
        Just(2),
        Just(0xfe),
        Just(0xff),
        any::<u8>()
    ];
    proptest::collection::vec(byte, 0..6)
}

/// Compares two values like SQL: NaN is equal to NaN and above all numbers, and -0 is equal to 0.
fn compare(a: &Value, b: &Value) -> Ordering {
    fn floats(a: f64, b: f64) -> Ordering {
        a.partial_cmp(&b)
            .unwrap_or_else(|| a.is_nan().cmp(&b.is_nan()))
    }
    match (a, b) {
        (Value::Boolean(a), Value::Boolean(b)) => a.cmp(b),
        (Value::SmallInt(a), Value::SmallInt(b)) => a.cmp(b),
        (Value::Int(a), Value::Int(b)) | (Value::Date(a), Value::Date(b)) => a.cmp(b),
        (Value::BigInt(a), Value::BigInt(b))
        | (Value::Timestamp(a), Value::Timestamp(b))
        | (Value::DateTime(a), Value::DateTime(b))
        | (Value::Time(a), Value::Time(b)) => a.cmp(b),
        (Value::Float(a), Value::Float(b)) => floats((*a).into(), (*b).into()),
        (Value::Double(a), Value::Double(b)) => floats(*a, *b),
        (Value::Decimal { unscaled: a, .. }, Value::Decimal { unscaled: b, .. }) => a.cmp(b),
        (Value::Text(a), Value::Text(b))
        | (Value::Json(a), Value::Json(b))
        | (Value::File(a), Value::File(b)) => a.as_bytes().cmp(b.as_bytes()),
        (Value::Uuid(a), Value::Uuid(b)) => a.cmp(b),
        (Value::Bytes(a), Value::Bytes(b)) => a.cmp(b),
        (Value::Enum(a), Value::Enum(b)) => a.position.cmp(&b.position),
        (Value::Numeric(a), Value::Numeric(b)) => {
            let scale = a.scale().max(b.scale());
            digits(a, scale).cmp(&digits(b, scale))
        }
        (Value::Interval(a), Value::Interval(b)) => a.length().cmp(&b.length()),
        (Value::Array(a), Value::Array(b)) => {
            let different = a.iter().zip(b).map(|pair| match pair {
                (Value::Null, Value::Null) => Ordering::Equal,
                (Value::Null, _) => Ordering::Greater,
                (_, Value::Null) => Ordering::Less,
                (a, b) => compare(a, b),
            });
            let mut different = different.filter(|order| order.is_ne());
            different.next().unwrap_or_else(|| a.len().cmp(&b.len()))
        }
        _ => unreachable!("both values have the same type"),
    }
}

fn encoded(value: &Value) -> Vec<u8> {
    let mut key = Vec::new();
    put_value(&mut key, value);
    key
}

/// Returns the number of cases, of which the gate runs a tenth.
fn cases() -> u32 {
    std::env::var_os("DUET_TEST_FULL").map_or(2_000, |_| 20_000)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(cases()))]

    #[test]
    fn encoded_values_sort_like_their_values((a, b) in any_pair()) {
        prop_assert_eq!(encoded(&a).cmp(&encoded(&b)), compare(&a, &b), "{:?} {:?}", a, b);
        prop_assert!(encoded(&Value::Null) < encoded(&a), "NULL must sort first");
    }

    #[test]
    fn an_index_can_have_another_order(
        (a, b) in any_pair(),
        (c, d) in any_pair(),
        descending in any::<bool>(),
        nulls_first in any::<bool>(),
    ) {
        let order = KeyOrder { descending, nulls_first };
        let encoded = |values: [&Value; 2]| {
            let mut key = Vec::new();
            values.iter().for_each(|value| put_ordered(&mut key, value, order));
            key
        };
        let compared = compare(&a, &b).then(compare(&c, &d));
        let expected = if descending { compared.reverse() } else { compared };
        prop_assert_eq!(encoded([&a, &c]).cmp(&encoded([&b, &d])), expected);
        let null_is_less = encoded([&Value::Null, &c]) < encoded([&a, &c]);
        prop_assert_eq!(null_is_less, nulls_first);
    }

    /// The second column counts only if the first one is equal, whatever the lengths.
    #[test]
    fn composite_keys_sort_column_by_column((a, b) in any_pair(), (c, d) in any_pair()) {
        let left = [encoded(&a), encoded(&c)].concat();
        let right = [encoded(&b), encoded(&d)].concat();
        prop_assert_eq!(left.cmp(&right), compare(&a, &b).then(compare(&c, &d)));
    }

    #[test]
    fn decoded_values_equal_the_encoded_ones((a, b) in any_pair()) {
        let key = [encoded(&a), encoded(&Value::Null), encoded(&b)].concat();
        let mut rest = key.as_slice();
        for value in [&a, &Value::Null, &b] {
            let back = take_value(&mut rest).unwrap();
            // The encoding maps all NaN to one, -0 to 0, 1.50 to 1.5, and 30 days to a month.
            prop_assert_eq!(encoded(&back), encoded(value));
            match value {
                Value::Float(_) | Value::Double(_) | Value::Numeric(_) | Value::Interval(_) => {
                    prop_assert_eq!(compare(&back, value), Ordering::Equal);
                }
                _ => prop_assert_eq!(&back, value),
            }
        }
        prop_assert!(rest.is_empty());
    }

    #[test]
    fn byte_strings_sort_in_order_and_decode(
        a in any_bytes(),
        b in any_bytes(),
        tail in any_bytes(),
    ) {
        let encode = |bytes: &[u8]| {
            let mut key = Vec::new();
            put_bytes(&mut key, bytes);
            key
        };
        prop_assert_eq!(encode(&a).cmp(&encode(&b)), a.cmp(&b));
        let prefix_of_other = encode(&b).starts_with(&encode(&a));
        prop_assert_eq!(prefix_of_other, a == b, "the encoding is a prefix of another one");
        let key = [encode(&a), tail.clone()].concat();
        let mut rest = key.as_slice();
        prop_assert_eq!(take_bytes(&mut rest).unwrap(), a);
        prop_assert_eq!(rest, tail.as_slice());
    }

    #[test]
    fn decoding_any_bytes_fails_or_returns_a_valid_value(bytes in any_bytes()) {
        let mut rest = bytes.as_slice();
        if let Ok(value) = take_value(&mut rest) {
            let read = bytes.len() - rest.len();
            // Accepted bytes are the encoding of the value, except for other forms of NaN and -0.
            if !matches!(value, Value::Float(_) | Value::Double(_)) {
                prop_assert_eq!(encoded(&value), &bytes[..read]);
            }
        }
    }

    #[test]
    fn split_row_returns_the_parts_of_a_row_key(
        table in any::<u32>(),
        owner in proptest::option::of(any_text()),
        (a, b) in any_pair(),
    ) {
        let key = rows::row(table, owner.as_deref(), [&a, &b]);
        let (got_table, got_owner, primary_key) = rows::split_row(&key).unwrap();
        prop_assert_eq!((got_table, got_owner), (table, owner));
        prop_assert_eq!(primary_key, [encoded(&a), encoded(&b)].concat());
    }
}

/// A UNIQUE index allows any number of rows with NULL.
#[test]
fn equal_values_share_a_unique_index_key_unless_one_is_null() {
    let entry = |value: &Value, primary_key: &[u8]| {
        rows::index_entry(1, 1, true, None, [value], primary_key)
    };
    assert_eq!(entry(&Value::Int(1), b"a"), entry(&Value::Int(1), b"b"));
    assert_ne!(entry(&Value::Null, b"a"), entry(&Value::Null, b"b"));
}
