//! The values and errors are those of PostgreSQL 15, with the time zone UTC unless a test chooses
//! another one.

use types::value::{DataType, Value};

use super::{is_local, parse, resolved};
use crate::time_zone::TimeZone;
use crate::values::cast;

/// Returns the text of the value, or that of the error.
fn shown(text: &str, to: DataType) -> String {
    let value = cast(Value::Text(text.to_owned()), to);
    match value.and_then(|value| cast(value, DataType::Text)) {
        Ok(Value::Text(shown)) => shown,
        Ok(other) => format!("{other:?}"),
        Err(error) => error.message,
    }
}

fn check(to: DataType, cases: &[(&str, &str)]) {
    for (text, expected) in cases {
        assert_eq!(shown(text, to), *expected, "{text}");
    }
}

#[test]
fn dates_have_many_formats() {
    check(
        DataType::Date,
        &[
            ("January 8, 1999", "1999-01-08"),
            ("1/18/1999", "1999-01-18"),
            ("01/02/03", "2003-01-02"),
            ("990108", "1999-01-08"),
            ("1999.008", "1999-01-08"),
            ("1999 366", "2000-01-01"),
            ("J2451187", "1999-01-08"),
            ("January 8, 99 BC", "0099-01-08 BC"),
            ("08-Jan-99", "1999-01-08"),
            ("Jan-08-1999", "1999-01-08"),
            ("08 Jan 99", "1999-01-08"),
            ("1999 Jan 08", "1999-01-08"),
            ("01 08 99", "1999-01-08"),
            ("epoch", "1970-01-01"),
            ("J0", "4714-11-24 BC"),
        ],
    );
}

#[test]
fn infinite_times_stay_infinite_in_conversions() {
    let times = [DataType::Date, DataType::Timestamp, DataType::DateTime];
    for (text, expected) in [("infinity", "infinity"), (" -Infinity ", "-infinity")] {
        for from in times {
            check(from, &[(text, expected)]);
            let time = parse(text, from, None).expect("is infinite");
            for to in times {
                let converted = cast(time.clone(), to);
                assert_eq!(converted, Ok(parse(text, to, None).expect("is infinite")));
            }
        }
    }
    let time = Value::Timestamp(i64::MAX);
    assert_eq!(cast(time, DataType::Time), Ok(Value::Null));
}

#[test]
fn timestamps_have_many_formats() {
    check(
        DataType::DateTime,
        &[
            ("July 1, 2024", "2024-07-01 00:00:00+00"),
            ("1 jul 2024 3:04 PM", "2024-07-01 15:04:00+00"),
            ("Mon Jul 1 15:04:05.25 2024", "2024-07-01 15:04:05.25+00"),
            ("1-Jul-2024 12:00am", "2024-07-01 00:00:00+00"),
            ("7/1/24", "2024-07-01 00:00:00+00"),
            ("20240701 12:30", "2024-07-01 12:30:00+00"),
            ("08JAN99 at 10:00", "1999-01-08 10:00:00+00"),
            ("1997.041 17:32:01 UTC", "1997-02-10 17:32:01+00"),
            ("2024-07-01 24:00", "2024-07-02 00:00:00+00"),
            // Minutes and seconds.
            ("2024-07-01 10:15.5", "2024-07-01 00:10:15.5+00"),
            ("2024-07-01 allballs", "2024-07-01 00:00:00+00"),
            ("Feb 16 17:32:01 0097 BC", "0097-02-16 17:32:01+00 BC"),
            ("J2452271.5-08", "2001-12-27 20:00:00+00"),
            ("J2452271-08", "2001-12-27 08:00:00+00"),
            ("J2452271T040506.789-08", "2001-12-27 12:05:06.789+00"),
            ("20011227T040506.789+08", "2001-12-26 20:05:06.789+00"),
        ],
    );
}

#[test]
fn zones_have_offsets_names_and_abbreviations() {
    check(
        DataType::DateTime,
        &[
            ("Feb 10 17:32:01 1997 PST", "1997-02-11 01:32:01+00"),
            ("19970210 173201 -0800", "1997-02-11 01:32:01+00"),
            ("2024-01-01 10:00 -05:30:15", "2024-01-01 15:30:15+00"),
            ("July 1, 2024 12:00 Europe/Berlin", "2024-07-01 10:00:00+00"),
            ("July 1, 2024 12:00 europe/berlin", "2024-07-01 10:00:00+00"),
            // The abbreviation is a fixed offset.
            ("Jul 1 2024 12:00 CET", "2024-07-01 11:00:00+00"),
            ("2024-07-01 12:00:00 CET", "2024-07-01 11:00:00+00"),
            // The offset of these abbreviations has changed.
            ("2005-07-01 12:00 MSK", "2005-07-01 09:00:00+00"),
            ("2012-07-01 12:00 MSK", "2012-07-01 08:00:00+00"),
            ("2012-07-01 12:00 vet", "2012-07-01 16:30:00+00"),
            // In zones of POSIX, a positive offset is west of Greenwich.
            ("2000-03-15 08:14:01 GMT+8", "2000-03-15 16:14:01+00"),
            (
                "Wed Jul 11 10:51:14 PST-03:00 2001",
                "2001-07-11 07:51:14+00",
            ),
            // The last known rules for summer time also apply to later years.
            (
                "205000-07-10 17:32:01 Europe/Helsinki",
                "205000-07-10 14:32:01+00",
            ),
            (
                "205000-01-10 17:32:01 Europe/Helsinki",
                "205000-01-10 15:32:01+00",
            ),
        ],
    );
}

#[test]
fn times_have_many_formats() {
    check(
        DataType::Time,
        &[
            ("040506", "04:05:06"),
            ("0405", "04:05:00"),
            ("T04:05:06.789", "04:05:06.789"),
            ("04:05 PST", "04:05:00"),
            ("04:05 VET", "04:05:00"),
            ("040506.789-08", "04:05:06.789"),
            ("3:04 pm", "15:04:00"),
            ("0:30 pm", "12:30:00"),
            ("12:30 AM", "00:30:00"),
            ("2003-07-07 15:36:39 America/New_York", "15:36:39"),
            ("allballs", "00:00:00"),
            ("10:15.5", "00:10:15.5"),
        ],
    );
}

#[test]
fn invalid_texts_have_postgresqls_errors() {
    let out_of_range = "date/time field value out of range";
    for (text, to, problem) in [
        ("13/1/2024", DataType::Date, out_of_range),
        ("99-Jan-08", DataType::Date, out_of_range),
        ("2024-02-30", DataType::Date, out_of_range),
        ("July 1, 2024 13:00 pm", DataType::Timestamp, out_of_range),
        ("Jan 8 0 BC", DataType::Timestamp, out_of_range),
        ("2024-07-01 99999999:00", DataType::DateTime, out_of_range),
        ("24:00:01", DataType::Time, out_of_range),
        (
            "Feb 16 17:32:01 -0097",
            DataType::DateTime,
            "time zone displacement out of range",
        ),
        ("5874898-01-01", DataType::Date, "date out of range"),
        ("4714-11-23 BC", DataType::Date, "date out of range"),
        (
            "294277-01-01",
            DataType::Timestamp,
            "timestamp out of range",
        ),
        (
            "99 Jan 08",
            DataType::Date,
            "invalid input syntax for type date",
        ),
        (
            "1999.367",
            DataType::Date,
            "invalid input syntax for type date",
        ),
        (
            "10:00",
            DataType::Date,
            "invalid input syntax for type date",
        ),
        (
            "jänner 1 2024",
            DataType::Date,
            "invalid input syntax for type date",
        ),
        (
            "July 2024",
            DataType::Timestamp,
            "invalid input syntax for type timestamp",
        ),
        (
            "soon",
            DataType::Timestamp,
            "invalid input syntax for type timestamp",
        ),
        (
            "July 1 3:04",
            DataType::Time,
            "invalid input syntax for type time",
        ),
        (
            "infinity",
            DataType::Time,
            "invalid input syntax for type time",
        ),
        // The offset of this zone depends on the date.
        (
            "15:36:39 America/New_York",
            DataType::Time,
            "invalid input syntax for type time",
        ),
    ] {
        assert_eq!(shown(text, to), format!("{problem}: \"{text}\""));
    }
    let unknown = shown("Jul 1 2024 10:00 Nix/Da", DataType::Timestamp);
    assert_eq!(unknown, "time zone \"nix/da\" not recognized");
    for (text, to) in [("24:00", DataType::Time), ("today", DataType::Date)] {
        let message = shown(text, to);
        assert!(message.contains("not supported"), "{text}: {message}");
    }
}

#[test]
fn some_texts_refer_to_the_present() {
    let hour = 3_600_000_000;
    // 2001-09-09 01:46:40.
    let now = 1_000_000_000_000_000;
    let midnight = 999_993_600_000_000;
    for (text, to, expected) in [
        ("now", DataType::DateTime, Value::DateTime(now)),
        ("Now", DataType::Time, Value::Time(now - midnight)),
        ("today", DataType::Date, Value::Date(11_574)),
        ("yesterday", DataType::Date, Value::Date(11_573)),
        (
            "10:30 today",
            DataType::Timestamp,
            Value::Timestamp(midnight + 10 * hour + hour / 2),
        ),
        (
            "tomorrow EST",
            DataType::DateTime,
            Value::DateTime(midnight + 29 * hour),
        ),
    ] {
        assert_eq!(parse(text, to, Some(now)), Ok(expected.clone()), "{text}");
        assert_eq!(resolved(Value::Text(text.to_owned()), to, now), expected);
    }
    for (text, to) in [("today", DataType::Text), ("today 25:00", DataType::Date)] {
        let value = Value::Text(text.to_owned());
        assert_eq!(resolved(value.clone(), to, now), value);
    }
}

#[test]
fn texts_without_an_offset_are_in_the_time_zone_of_the_session() {
    let berlin = TimeZone::parse("Europe/Berlin").unwrap();
    let _berlin = berlin.enter();
    check(
        DataType::DateTime,
        &[
            ("2024-07-01", "2024-07-01 00:00:00+02"),
            ("July 1, 2024 10:00", "2024-07-01 10:00:00+02"),
            ("2024-07-01T10:00:00Z", "2024-07-01 12:00:00+02"),
            ("2024-07-01 10:00 EST", "2024-07-01 17:00:00+02"),
            ("2024-07-01 10:00:00.5-05:30", "2024-07-01 17:30:00.5+02"),
            // Clocks change, so there is no such time, or there are two.
            ("2024-03-31 02:30:00", "2024-03-31 03:30:00+02"),
            ("2024-10-27 02:30:00", "2024-10-27 02:30:00+01"),
            ("1880-07-01", "1880-07-01 00:00:00+00:53:28"),
            ("0044-03-15 BC", "0044-03-15 00:00:00+00:53:28 BC"),
            ("3024-07-01", "3024-07-01 00:00:00+02"),
            ("epoch", "1970-01-01 01:00:00+01"),
            ("infinity", "infinity"),
        ],
    );
    check(
        DataType::Timestamp,
        &[
            ("2024-07-01 10:00:00-05", "2024-07-01 10:00:00"),
            ("July 1, 2024 10:00 EST", "2024-07-01 10:00:00"),
            ("epoch", "1970-01-01 00:00:00"),
        ],
    );
    check(DataType::Date, &[("2024-07-01 23:00:00-05", "2024-07-01")]);
    // 2001-09-09 01:46:40 in UTC.
    let now = 1_000_000_000_000_000;
    let midnight = 999_986_400_000_000;
    for (text, to, expected) in [
        ("now", DataType::DateTime, Value::DateTime(now)),
        ("today", DataType::DateTime, Value::DateTime(midnight)),
        (
            "now",
            DataType::Timestamp,
            Value::Timestamp(now + 7_200_000_000),
        ),
    ] {
        assert_eq!(parse(text, to, Some(now)), Ok(expected), "{text}");
    }
}

#[test]
fn only_times_without_an_offset_are_local() {
    for text in [
        "2024-07-01",
        " 2024-07-01 10:00 ",
        "July 1, 2024",
        "20240701",
    ] {
        assert!(is_local(text), "{text}");
    }
    let others = [
        "2024-07-01T10:00:00Z",
        "2024-07-01 10:00+02",
        "10:00",
        "2024",
        "a",
        "",
        "today",
    ];
    for text in others {
        assert!(!is_local(text), "{text}");
    }
}
