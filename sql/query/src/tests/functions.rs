//! Functions and operators return the same results as in PostgreSQL.

use types::ErrorCode;

use super::casts::cells;
use super::fixture::Database;

/// Compares the value of each expression with the expected one.
fn check(cases: &[(&str, &str)]) {
    let database = Database::new();
    for (expression, expected) in cases {
        let sql = format!("SELECT {expression}");
        assert_eq!(cells(&database, &sql, &[]), *expected, "{sql}");
    }
}

#[test]
fn numbers() {
    check(&[
        ("10.0 / 3", "3.3333333333333333"),
        (
            "20.0 / 3, -20.0 / 3",
            "6.6666666666666667|-6.6666666666666667",
        ),
        ("2 ^ 3 ^ 2, 1.1 ^ 2", "64|1.2100000000000000"),
        ("round(2.5), round(-2.5), round(4.5::float8)", "3|-3|4"),
        (
            "round(2.345, 2), round(1234.5, -2), round(1.5, 3)",
            "2.35|1200|1.500",
        ),
        (
            "trunc(-2.567, 1), ceil(2.1), floor(-2.1), sign(-3.2)",
            "-2.5|3|-3|-1",
        ),
        ("mod(-7, 3), mod(7.5, 2), div(7.5, 2)", "-1|1.5|3"),
        ("log(100), log(2, 8), ln(1)", "2|3.0000000000000000|0"),
        (
            "avg(x) FROM (VALUES (1.0), (1.0), (0.0)) v(x)",
            "0.66666666666666666667",
        ),
        (
            "avg(DISTINCT x) FROM (VALUES (1.0), (1.0), (0.0)) v(x)",
            "0.50000000000000000000",
        ),
        (
            "percentile_cont(0.5) WITHIN GROUP (ORDER BY x) FROM (VALUES (1.0), (2.5)) v(x)",
            "1.75",
        ),
    ]);
}

#[test]
fn undefined_results_are_errors() {
    let database = Database::new();
    for (expression, message) in [
        ("ln(0)", "cannot take logarithm of zero"),
        ("log(-1)", "cannot take logarithm of a negative number"),
        ("sqrt(-1)", "cannot take square root of a negative number"),
        ("0 ^ -1", "zero raised to a negative power is undefined"),
        ("(-8) ^ 0.5", "complex result"),
        ("asin(2)", "input is out of range"),
        ("exp(1000)", "out of range"),
        ("1.5 / 0", "division by zero"),
        ("1.5::float8 / 0", "division by zero"),
        ("1e300::float8 * 1e300", "out of range"),
        ("substr('abc', 1, -1)", "negative substring length"),
        ("split_part('a', ',', 0)", "must not be zero"),
        ("to_char(12, '9RN')", "pattern RN"),
        // This test does not run statements on threads of their own.
        ("pg_sleep(0)", "cannot run in the background"),
        ("now() AT TIME ZONE 'Europe/Nowhere'", "not recognized"),
        (
            "to_timestamp(8210266876000)::timestamptz AT TIME ZONE 'Asia/Tokyo'",
            "timestamp out of range",
        ),
        (
            "justify_days(make_interval(0, 2147483647, 0, 30))",
            "interval out of range",
        ),
    ] {
        let sql = format!("SELECT {expression}");
        let error = database.select(&sql, &[]).expect_err(&sql);
        assert_eq!(error.code, ErrorCode::SqlExecutionError, "{sql}: {error}");
        assert!(error.message.contains(message), "{sql}: {error}");
    }
}

#[test]
fn text() {
    check(&[
        (
            "left('abcde', -2), right('abcde', -2), substr('abcde', -1, 3)",
            "abc|cde|a",
        ),
        (
            "lpad('abc', 2), lpad('abc', 5, 'xy'), rpad('abc', 5, '')",
            "ab|xyabc|abc",
        ),
        (
            "replace('abc', '', 'x'), split_part('a,b,c', ',', -1)",
            "abc|c",
        ),
        ("overlay('abcdef' PLACING 'X' FROM 2 FOR 3)", "aXef"),
        (
            "encode('ab'::bytea, 'base64'), encode(decode('YWI=', 'base64'), 'hex')",
            "YWI=|6162",
        ),
        (
            "'abc' SIMILAR TO 'a', 'abc' SIMILAR TO '%(b|d)%'",
            "false|true",
        ),
        (
            "'abc' SIMILAR TO 'a.c', 'a%' SIMILAR TO 'a#%' ESCAPE '#'",
            "false|true",
        ),
        (
            "format('%s %1$s %%', 'a'), format('%I = %L', 'a b', 'it''s'), format('%-3s|', 'x')",
            "a a %|\"a b\" = 'it''s'|x  |",
        ),
        (
            "quote_ident('select'), quote_literal(NULL), quote_nullable(NULL)",
            "\"select\"||NULL",
        ),
        (
            "substring('foobar' FROM 'o(.)b'), substring('ab' FROM 'x'), regexp_substr('ab', 'b')",
            "o||b",
        ),
        (
            "regexp_split_to_array('a1b22c', '[0-9]+'), regexp_split_to_array('ab', '')",
            r#"["a","b","c"]|["a","b"]"#,
        ),
        (
            "regexp_matches('a1b2', '([a-z])([0-9])', 'g')",
            r#"["a","1"]|["b","2"]"#,
        ),
        (
            "'a%b' LIKE 'a#%b' ESCAPE '#', 'axb' LIKE 'a#%b' ESCAPE '#'",
            "true|false",
        ),
        // As a regular expression, this pattern would take some GB of memory.
        ("'a' LIKE repeat('a_', 10000000)", "false"),
        (
            "E'a\\nb' ~ 'a.b', 'foo bar' ~ '\\mbar\\M', 'foobar' ~ '\\ybar'",
            "true|true|false",
        ),
        (
            "to_hex(-1), to_hex(-1::bigint)",
            "ffffffff|ffffffffffffffff",
        ),
        (
            "to_number('12,454.8-', '99G999D9S'), to_number('<12>', '99PR')",
            "-12454.8|-12",
        ),
        (
            "'{a,\"b c\",NULL}'::text[], '{1,2}'::int[]",
            r#"["a","b c",null]|[1,2]"#,
        ),
        (
            "'{\"a\": 1}'::json || '{\"b\": 1.10}'::json",
            "{\"a\": 1, \"b\": 1.10}",
        ),
    ]);
}

#[test]
fn dates_and_times() {
    check(&[
        (
            "DATE '2024-01-31' + INTERVAL '1 hour'",
            "2024-01-31T01:00:00Z",
        ),
        (
            "DATE '2024-01-31' + INTERVAL '1 month'",
            "2024-02-29T00:00:00Z",
        ),
        (
            "DATE '2024-01-31' + 1, 1 + DATE '2024-01-31'",
            "2024-02-01|2024-02-01",
        ),
        ("DATE '2024-03-01' - DATE '2024-02-01'", "29"),
        ("DATE '2024-01-31' + TIME '12:30'", "2024-01-31T12:30:00Z"),
        (
            "TIMESTAMP '2024-03-01 10:00' - TIMESTAMP '2024-02-01 12:30'",
            "28 days 21:30:00",
        ),
        (
            "INTERVAL '1 year 2 months 3 days 4 hours 5 minutes 6 seconds'",
            "1 year 2 mons 3 days 04:05:06",
        ),
        (
            "extract(second FROM TIMESTAMP '2024-01-31 12:30:15.5')",
            "15.500000",
        ),
        (
            "extract(year FROM DATE '2024-01-31'), date_part('dow', DATE '2024-02-04')",
            "2024|0",
        ),
        (
            "date_trunc('quarter', TIMESTAMP '2024-05-31 12:30')",
            "2024-04-01T00:00:00Z",
        ),
        ("to_char(DATE '2024-02-03', 'YYYY-MM-DD')", "2024-02-03"),
        (
            "to_char(TIMESTAMP '2024-02-03 16:05:06', 'FMDay, DDth FMMonth HH12:MI am')",
            "Saturday, 03rd February 04:05 pm",
        ),
        (
            "to_char(-1234.567, '9,999.99'), to_char(0.5, 'FM9.99')",
            "-1,234.57|.5",
        ),
        ("to_char(12, 'FM0000'), to_char(1234, '99')", "0012| ##"),
        ("length(to_char(1.5, '9.' || repeat('9', 70000)))", "70003"),
        ("to_date('05 Dec 2000', 'DD Mon YYYY')", "2000-12-05"),
        (
            "TIMESTAMP 'July 1, 2024', '7/1/2024'::date, '3:04 PM'::time",
            "2024-07-01T00:00:00Z|2024-07-01|15:04:00.000000",
        ),
        (
            "'tomorrow'::date - 'yesterday'::date, 'today'::date = current_date",
            "2|true",
        ),
        (
            "TIME '23:00' + INTERVAL '2 hours', TIME '12:00' - TIME '10:30'",
            "01:00:00.000000|01:30:00",
        ),
        (
            "make_time(10, 20, 30.5), make_timestamp(2024, 7, 1, 10, 20, 30)",
            "10:20:30.500000|2024-07-01T10:20:30Z",
        ),
    ]);
}

#[test]
fn time_zones() {
    check(&[
        (
            "TIMESTAMPTZ '2024-07-01 12:00+00' AT TIME ZONE 'Europe/Berlin'",
            "2024-07-01T14:00:00Z",
        ),
        (
            "TIMESTAMP '2024-07-01 12:00' AT TIME ZONE 'Europe/Berlin'",
            "2024-07-01T10:00:00Z",
        ),
        (
            "x AT TIME ZONE 'Europe/Berlin' FROM (SELECT TIMESTAMP '2024-01-01' AS x) s",
            "2023-12-31T23:00:00Z",
        ),
        // Clocks skip the first of these times, and show the second one twice.
        (
            "TIMESTAMP '2024-03-31 02:30' AT TIME ZONE 'Europe/Berlin'",
            "2024-03-31T01:30:00Z",
        ),
        (
            "TIMESTAMP '2024-10-27 02:30' AT TIME ZONE 'Europe/Berlin'",
            "2024-10-27T01:30:00Z",
        ),
        (
            "date_trunc('day', TIMESTAMPTZ '2024-07-01 23:30+00', 'Europe/Berlin')",
            "2024-07-01T22:00:00Z",
        ),
    ]);
}

#[test]
fn intervals() {
    check(&[
        (
            "INTERVAL '1 day' * 3, 2.5 * INTERVAL '1 day', INTERVAL '1 month' / 2",
            "3 days|2 days 12:00:00|15 days",
        ),
        (
            "INTERVAL '1 month 15 days' * -1.5, INTERVAL '10 days' / 3",
            "-1 mons -37 days -12:00:00|3 days 08:00:00",
        ),
        (
            "INTERVAL '1 day 02:00', 'P1DT2H'::interval, 'x' || INTERVAL '1 day'",
            "1 day 02:00:00|1 day 02:00:00|x1 day",
        ),
        (
            "age(TIMESTAMP '2001-04-10', TIMESTAMP '1957-06-13')",
            "43 years 9 mons 27 days",
        ),
        (
            "justify_days(INTERVAL '35 days'), justify_interval(INTERVAL '1 mon -1 hour')",
            "1 mon 5 days|29 days 23:00:00",
        ),
        (
            "extract(epoch FROM INTERVAL '1 day 02:00'), extract(hour FROM INTERVAL '30 hours')",
            "93600.000000|30",
        ),
    ]);
}

#[test]
fn series() {
    check(&[
        ("* FROM generate_series(3, 1, -1) n", "3|2|1"),
        (
            "* FROM generate_series(DATE '2024-01-31', DATE '2024-03-31', '1 month')",
            "2024-01-31T00:00:00Z|2024-02-29T00:00:00Z|2024-03-29T00:00:00Z",
        ),
        (
            "a, b FROM generate_series(1, 2) a, generate_series(1, a) b",
            "1|1|2|1|2|2",
        ),
    ]);
}

#[test]
fn regular_expressions() {
    check(&[
        // A match is as long as possible, whichever alternative comes first.
        (
            "regexp_replace('foobar', 'foo|foobar', 'x'), regexp_substr('foobar', 'foo|foobar')",
            "x|foobar",
        ),
        (
            "regexp_replace('<a><b>', '<.+?>', ''), regexp_replace('aab', 'a+?', '-')",
            "<b>|-ab",
        ),
        // An empty match may follow another match.
        (
            "regexp_replace('baaac', 'a*', 'x', 'g'), regexp_replace('xyz', 'x*', '-', 'g')",
            "xbxxcx|--y-z-",
        ),
        (
            r"regexp_replace('abc', '(b)', '\2\11\\\x$1'), regexp_replace('abc', 'b', '\')",
            r"ab1\\x$1c|a\c",
        ),
        (
            "regexp_replace('aaa', 'a', 'b', 2), regexp_replace('aaa', 'a', 'b', 1, 3), \
             regexp_replace('aaa', 'a', 'b', 2, 0)",
            "aba|aab|abb",
        ),
        (
            "regexp_match('foobar', 'o(b)(.)'), regexp_match('abc', 'b'), \
             regexp_match('abc', 'x') IS NULL",
            r#"["b","a"]|["b"]|true"#,
        ),
        // Earlier groups match as much as possible, whatever the order of the alternatives is.
        (
            "regexp_match('https://x', '(http|https)(.*)'), regexp_match('abcd', '(a|ab)(c|bcd)(d*)'), \
             regexp_match('aaa', '(a+)*'), regexp_match('aab', '(a+?b*)')",
            r#"["https","://x"]|["ab","c","d"]|["aaa"]|["a"]"#,
        ),
        (
            "regexp_count('abcabc', 'b', 3), regexp_instr('äbcabc', 'c', 1, 2), \
             regexp_instr('abc', 'x'), regexp_substr('abcabc', 'b.')",
            "1|6|0|bc",
        ),
        // `.` matches a newline, `\b` is a backspace, and classes contain all letters.
        (
            r"E'a\nb' ~ 'a.b', 'a b' ~ 'a\b', 'a b' ~ '\ya\y', 'é' ~ '^[[:alpha:]]$'",
            "true|false|true|true",
        ),
        (
            "'a.b' ~ '***=a.b', 'AB' ~ '(?i)ab', 'a' !~* 'A', 'a<b' SIMILAR TO 'a<[[:alpha:]]'",
            "true|true|false|true",
        ),
    ]);
    let database = Database::new();
    for (expression, message) in [
        ("'aa' ~ '(a)\\2'", "invalid backreference number"),
        ("'ab' ~ '(a'", "not balanced"),
        (
            "repeat('a', 17000000) ~ '(a?){100}b'",
            "at most 16777216 bytes",
        ),
        (
            "repeat('a', 1000000) ~ '(a{0,255}){40}b'",
            "too complex to search 1000000 bytes",
        ),
        ("'a' ~ repeat('a', 60000000)", "at most 262144 bytes"),
        ("'a' ~ repeat('\\w', 2000)", "too complex"),
        ("regexp_match('a', repeat('(a)?', 5000))", "too many groups"),
    ] {
        let sql = format!("SELECT {expression}");
        let error = database.select(&sql, &[]).expect_err(&sql);
        assert_eq!(error.code, ErrorCode::SqlExecutionError, "{sql}: {error}");
        assert!(error.message.contains(message), "{sql}: {error}");
    }
}

#[test]
fn errors_name_what_does_not_exist() {
    let database = Database::new();
    for (expression, message) in [
        (
            "nothing(1, 'a', 2.5, now(), NULL)",
            "function nothing(integer, unknown, numeric, timestamp with time zone, unknown) does \
             not exist",
        ),
        ("rank()", "window function rank requires an OVER clause"),
        (
            "* FROM nothing(1::bigint)",
            "function nothing(bigint) does not exist",
        ),
        ("1::nothing", "type \"nothing\" does not exist"),
        (
            "'08:00:2b:01:02:03:04:05'::macaddr8",
            "not supported: macaddr8 (hardware addresses of eight bytes); use TEXT",
        ),
        (
            "upper('a') COLLATE \"de_DE\"",
            "collation \"de_DE\" is not supported",
        ),
    ] {
        let sql = format!("SELECT {expression}");
        let error = database.select(&sql, &[]).expect_err(&sql);
        assert_eq!(error.code, ErrorCode::InvalidSql, "{sql}: {error}");
        assert!(error.message.contains(message), "{sql}: {error}");
    }
}

#[test]
fn bits_conditions_and_buckets() {
    check(&[
        ("5 & 3, 5 | 3, 5 # 3, ~5, 1 << 4, 16 >> 2", "1|7|6|-6|16|4"),
        (
            "greatest(1, NULL, 3), least(NULL, 2), num_nonnulls(1, NULL, 'a')",
            "3|2|2",
        ),
        (
            "width_bucket(5.35, 0, 10, 5), width_bucket(5, 9, 0, 5), width_bucket(-1, 0, 9, 3)",
            "3|3|0",
        ),
        (
            "NULL IS DISTINCT FROM NULL, 1 IS DISTINCT FROM NULL",
            "false|true",
        ),
    ]);
}

#[test]
fn the_time_for_trimming_is_linear() {
    // In each text, only the last of many characters is the one to remove.
    let (removed, short) = ("repeat('b', 1000000) || 'a'", "repeat('a', 1000000)");
    let bytes = |text: &str| format!("convert_to({text}, 'UTF8')");
    check(&[
        (&format!("btrim({short} || 'c', {removed})"), "c"),
        (&format!("trim({removed} FROM 'c' || {short})"), "c"),
        (&format!("ltrim({short}, {removed}) = ''"), "true"),
        (
            &format!("octet_length(btrim({}, {}))", bytes(short), bytes(removed)),
            "0",
        ),
    ]);
    let database = Database::new();
    let error = database.select("SELECT levenshtein('a', 'b')", &[]);
    let error = error.expect_err("its time is not limited");
    assert!(error.message.contains("does not exist"), "{error}");
}

#[test]
fn aggregates_that_belong_to_an_outer_query_are_refused() {
    let database = Database::new();
    for call in ["sum(o.x)", "count(*) FILTER (WHERE o.x <> 0)"] {
        let sql =
            format!("SELECT (SELECT {call} FROM (VALUES (1)) i(y)) FROM (VALUES (2), (3)) o(x)");
        assert_eq!(database.code(&sql, &[]), ErrorCode::InvalidSql, "{sql}");
    }
}
