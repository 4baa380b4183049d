//! Compares the results of paths with those of PostgreSQL. `sql/tests/json_paths.slt` tests the
//! functions that evaluate paths.

use types::value::Value;

use super::{FUNCTIONS, exists, parse, rows};

/// Returns the values that a path finds, or the error.
fn found(document: &str, path: &str, variables: &str) -> String {
    let args = [
        Value::Json(document.to_owned()),
        Value::Text(path.to_owned()),
        Value::Text(variables.to_owned()),
        Value::Boolean(false),
    ];
    match rows(&args, false) {
        Ok(rows) => {
            let rows: Vec<String> = rows.into_iter().flatten().flatten().collect();
            rows.join(" | ")
        }
        Err(error) => error.message,
    }
}

fn check(cases: &[(&str, &str, &str)]) {
    for (document, path, expected) in cases {
        assert_eq!(found(document, path, "{}"), *expected, "{document} {path}");
    }
}

#[test]
fn accessors() {
    const NESTED: &str = r#"{"a": {"b": 1}}"#;
    check(&[
        (r#"{"a": 12, "b": {"a": 13}}"#, "$.*", r#"12 | {"a": 13}"#),
        (r#"[12, {"a": 13}, {"b": 14}]"#, "$[0 to 10].a", "13"),
        (r#"[12, {"a": 13}, {"b": 14}]"#, "$.a", "13"),
        ("[1, 2, 3]", "$[last, 0, 5]", "3 | 1"),
        ("[1, 2, 3]", "$[last - 1 to last]", "2 | 3"),
        ("1", "$[0][*]", "1"),
        ("[]", "$[last]", ""),
        (NESTED, "$.**", r#"{"a": {"b": 1}} | {"b": 1} | 1"#),
        (NESTED, "$.**{1}", r#"{"b": 1}"#),
        (NESTED, "$.**{last}", "1"),
        (NESTED, "$.**{1 to last}.b", "1"),
        (
            "[1, 2]",
            "strict $[2]",
            "jsonpath array subscript is out of bounds",
        ),
        ("{}", "strict $.a", "JSON object does not contain key \"a\""),
        (
            "[{}]",
            "strict $.a",
            "jsonpath member accessor can only be applied to an object",
        ),
        (
            "[1]",
            "$[10000000000000000]",
            "jsonpath array subscript is out of integer range",
        ),
        ("1", "$x", "could not find jsonpath variable \"x\""),
    ]);
    assert_eq!(
        found("[1, 2, 3]", "$[*] ? (@ > $n.a)", r#"{"n": {"a": 1}}"#),
        "2 | 3"
    );
    assert_eq!(found("1", "$", "[]"), "\"vars\" argument is not an object");
}

#[test]
fn conditions() {
    check(&[
        (r#"[1, "1", null]"#, "$[*] ? (@ != null)", r#"1 | "1""#),
        (
            r#"[1, "1", null]"#,
            "$[*] ? ((@ == 1) is unknown)",
            r#""1""#,
        ),
        ("[1, 2, 0, 3]", "$[*] ? (2 / @ > 0)", "1 | 2 | 3"),
        (
            r#"{"g": [{"x": 2}, {"y": 3}]}"#,
            "$.g ? (exists (@.x))",
            r#"{"x": 2}"#,
        ),
        (
            r#"["", "a", "abc"]"#,
            r#"$[*] ? (@ starts with "a")"#,
            r#""a" | "abc""#,
        ),
        (
            r#"["abc", "aBdC", "ab\nc"]"#,
            r#"$[*] ? (@ like_regex "^ab.*c" flag "i")"#,
            r#""abc" | "aBdC""#,
        ),
        (
            r#"["a\\b", "a\b"]"#,
            r#"$[*] ? (@ like_regex "a\\b" flag "q")"#,
            r#""a\\b""#,
        ),
        ("2", "$ > 1 && !($ == 3)", "true"),
        ("2", r#"$ == "2""#, "null"),
        // In strict mode, one element without a number makes the condition unknown.
        (r#"[1, "a"]"#, "strict ($[*] > 0)", "null"),
        (r#"[1, "a"]"#, "lax ($[*] > 0)", "true"),
    ]);
}

#[test]
fn calculations_and_methods() {
    check(&[
        (r#"{"a": 2.5}"#, "-($.a * $.a).floor() % 4.3", "-1.7"),
        (r#"{"a": [2]}"#, "$.a * 3", "6"),
        ("[1, 2]", "-$[*]", "-1 | -2"),
        ("0", "1 / $", "division by zero"),
        (
            "[1, 2]",
            "3 * $",
            "right operand of jsonpath operator * is not a single numeric value",
        ),
        (
            r#"[null, 1, true, "a", [], {}]"#,
            "$[*].type()",
            r#""null" | "number" | "boolean" | "string" | "array" | "object""#,
        ),
        ("[1, [2, 3]]", "$[*].size()", "1 | 2"),
        (r#"["1.50", 2.0]"#, "$.double()", "1.5 | 2.0"),
        (r#""2017-03-10""#, "$.datetime().type()", r#""date""#),
        (
            r#"{"a": 1, "b": {"c": 2}}"#,
            "$.keyvalue()",
            r#"{"id": 0, "key": "a", "value": 1} | {"id": 0, "key": "b", "value": {"c": 2}}"#,
        ),
        (
            r#"{"b": {"c": 2}}"#,
            "$.keyvalue().value.keyvalue()",
            r#"{"id": 20000000048, "key": "c", "value": 2}"#,
        ),
    ]);
}

#[test]
fn a_search_for_a_first_value_ignores_later_errors() {
    let exists = |document: &str, path: &str| {
        let args = [
            Value::Json(document.to_owned()),
            Value::Text(path.to_owned()),
        ];
        exists(&args, false)
    };
    let truth = |value: bool| Ok(Value::Boolean(value));
    assert_eq!(exists(r#"[1, "2", 0]"#, "-$[*]"), truth(true));
    assert_eq!(exists(r#"["1", 2, 0]"#, "-$[*]"), truth(true));
    assert_eq!(exists(r#"[1, "2", 0]"#, "strict -$[*]"), Ok(Value::Null));
    assert_eq!(exists("{}", "$.a"), truth(false));
    assert_eq!(exists("{}", "$x"), truth(true));
}

#[test]
fn texts_are_those_of_postgresql() {
    for (path, expected) in [
        ("lax $.a.*[*][0]", r#"$."a".*[*][0]"#),
        (
            "strict $.a.**{2 to last}.b",
            r#"strict $."a".**{2 to last}."b""#,
        ),
        ("$.a/+-1", r#"($."a" / -1)"#),
        ("1 * 2 + 4 % -3 != false", "(1 * 2 + 4 % -3 != false)"),
        (r#""\b\f\r\n\t\v\"\'\\""#, r#""\b\f\r\n\t\u000b\"'\\""#),
        (r"$.foo\x50\u0067\u{53}", r#"$."fooPgS""#),
        (
            "$.g ? (@.a == 1 || !(@.x >= 123 || @.a == 4) && @.b == 7)",
            r#"$."g"?(@."a" == 1 || !(@."x" >= 123 || @."a" == 4) && @."b" == 7)"#,
        ),
        (
            "$.g ? (+@.x >= +-(+@.a + 2))",
            r#"$."g"?(+@."x" >= +(-(+@."a" + 2)))"#,
        ),
        (
            "$.a[$a + 1, ($b[*]) to -($[0] * 2)]",
            r#"$."a"[$"a" + 1,$"b"[*] to -($[0] * 2)]"#,
        ),
        ("(-+$.a.b).c.d", r#"(-(+$."a"."b"))."c"."d""#),
        (
            "((($ + 1)).a + ((2)).b ? ((((@ > 1)) || (exists(@.c)))))",
            r#"(($ + 1)."a" + (2)."b"?(@ > 1 || exists (@."c")))"#,
        ),
        ("1..e3 /* comment */", r#"(1)."e3""#),
        ("0.0010e-1", "0.00010"),
        (
            r#"$ ? (@ like_regex "pattern" flag "smixq")"#,
            r#"$?(@ like_regex "pattern" flag "ismxq")"#,
        ),
        ("(($ > 1) is unknown).type()", "(($ > 1) is unknown).type()"),
        ("($ * 1).a + 2", r#"(($ * 1)."a" + 2)"#),
    ] {
        let parsed = parse::parse(path).expect(path);
        assert_eq!(parsed.to_string(), expected, "{path}");
        assert_eq!(parse::parse(expected).as_ref(), Ok(&parsed), "{path}");
    }
}

#[test]
fn invalid_paths_are_refused() {
    for (path, message) in [
        ("", "invalid input syntax for type jsonpath: \"\""),
        ("last", "LAST is allowed only in array subscripts"),
        ("@ + 1", "@ is not allowed in root expressions"),
        ("$ ? (last > 0)", "LAST is allowed only in array subscripts"),
        (
            "1.type()",
            "trailing junk after numeric literal at or near \"1.t\"",
        ),
        (
            "00",
            "trailing junk after numeric literal at or near \"00\"",
        ),
        ("1e+", "invalid numeric literal at or near \"1e+\""),
        ("$.a b", "syntax error at or near \"b\" of jsonpath input"),
        ("$.a ?", "syntax error at end of jsonpath input"),
        ("1 < 2 < 3", "syntax error at or near \"<\""),
        ("($ > 1) + 1", "syntax error at or near \"+\""),
        ("$ && true", "syntax error at or near \"&&\""),
        ("exists($).type()", "syntax error at or near \".\""),
        ("$.foo()", "syntax error at or near \"(\""),
        ("\"a", "unexpected end of quoted string"),
        ("\"\\u0000\"", "unsupported Unicode escape sequence"),
        ("\"\\ud800a\"", "invalid unicode sequence"),
        ("$ ? (@ like_regex \"(a\")", "parentheses () not balanced"),
        ("$ ? (@ like_regex \"a\" flag \"x\")", "is not implemented"),
        (
            "$ ? (@ like_regex \"a\" flag \"a\")",
            "unrecognized flag character \"a\"",
        ),
    ] {
        let error = parse::parse(path).expect_err(path);
        assert!(error.message.contains(message), "{path}: {error}");
    }
}

#[test]
fn long_and_deep_paths_are_refused() {
    let deep = format!("{}1{}", "(".repeat(100), ")".repeat(100));
    let long = format!("$ ? (@ == 0{})", " || @ == 1".repeat(1_000));
    for (path, message) in [(deep, "levels deep"), (long, "at most 2000 names")] {
        let error = parse::parse(&path).expect_err(message);
        assert!(error.message.contains(message), "{error}");
    }
}

#[test]
fn functions_have_different_names() {
    let mut names: Vec<&str> = FUNCTIONS.iter().map(|function| function.name).collect();
    names.sort_unstable();
    names.dedup();
    assert_eq!(names.len(), FUNCTIONS.len());
}
