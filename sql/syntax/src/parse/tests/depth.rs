//! Parses texts with very deep nesting and very long chains of operators. These tests run on
//! threads with small stacks, like those of the server. A recursion that is too deep therefore
//! aborts the test run.

use std::time::{Duration, Instant};

use sqlparser::keywords::ALL_KEYWORDS;
use types::ErrorCode;
use types::limits::{SQL_DEPTH_MAX, SQL_MAX_BYTES, STATEMENTS_MAX};

use crate::limits::{SQL_CHAIN_MAX, SQL_LONG_TOKENS_MAX, SQL_QUERIES_MAX};
use crate::parse::{parse, query};

const MANY: usize = 20_000;

/// Parses a text and drops the result. Returns true if the text is valid. Exponential parsing would
/// take hours, so the generous time limit cannot fail on a busy machine.
fn parses_quickly(text: &str) -> bool {
    let started = Instant::now();
    let parsed = parse(text);
    let valid = match parsed {
        Ok(statements) => {
            drop(statements);
            true
        }
        Err(error) => {
            assert_eq!(error.code, ErrorCode::InvalidSql, "{error}");
            assert!(
                error.message.len() < 2_000,
                "{} bytes of message",
                error.message.len()
            );
            false
        }
    };
    let shown: String = text.chars().take(60).collect();
    assert!(
        started.elapsed() < Duration::from_secs(20),
        "{shown}: {:?}",
        started.elapsed()
    );
    valid
}

#[test]
fn deep_nesting_is_refused() {
    let nested = |open: &str, inner: &str, close: &str| {
        format!("SELECT {}{inner}{}", open.repeat(MANY), close.repeat(MANY))
    };
    for text in [
        nested("(", "1", ")"),
        nested("(", "", ""),
        nested("(SELECT ", "1", ")"),
        nested("NOT ", "true", ""),
        nested("- ", "1", ""),
        nested("+ ", "1", ""),
        nested("~ ", "1", ""),
        nested("CASE WHEN true THEN ", "1", " END"),
        nested("CASE ", "1", " WHEN 1 THEN 1 END"),
        nested("abs(", "1", ")"),
        nested("ARRAY[", "1", "]"),
        nested("INTERVAL ", "'1'", ""),
        nested("interval INTERVAL ", "'1'", ""),
        nested("CAST(", "1", " AS INT)"),
        nested("EXISTS (SELECT ", "1", ")"),
        nested("x IN (", "1", ")"),
        format!("SELECT * FROM {}a{}", "(".repeat(MANY), ")".repeat(MANY)),
        format!(
            "SELECT * FROM {}a{}",
            "(SELECT * FROM ".repeat(MANY),
            ") x".repeat(MANY)
        ),
        format!("{}SELECT 1{}", "(".repeat(MANY), ")".repeat(MANY)),
        format!(
            "SELECT CAST(1 AS {}INT{})",
            "ARRAY<".repeat(MANY),
            ">".repeat(MANY)
        ),
        format!(
            "SELECT CAST(1 AS {}INT{})",
            "STRUCT<a ".repeat(MANY),
            ">".repeat(MANY)
        ),
        format!("{}SELECT 1", "EXPLAIN ".repeat(MANY)),
        format!(
            "{}SELECT 1{}",
            "EXECUTE AS USER 'u' (".repeat(MANY),
            ")".repeat(MANY)
        ),
        format!("{}SELECT 1", "WITH x AS (".repeat(MANY)),
    ] {
        assert!(!parses_quickly(&text), "{}", &text[..60]);
    }
}

#[test]
fn long_chains_are_refused() {
    let chained = |link: &str| format!("SELECT 1{}", link.repeat(MANY));
    for text in [
        chained(" + when"),
        chained(" + t.end + t.case"),
        chained(" + CASE WHEN a THEN 1 END"),
        chained(" IS TRUE"),
        chained(" + 1"),
        chained("::INT"),
        chained(" IS NULL"),
        chained(" ISNULL"),
        chained(" !"),
        chained(" COLLATE c"),
        chained(" AT TIME ZONE 'UTC'"),
        chained("[1]"),
        chained(" -> 'a'"),
        chained(" UNION SELECT 1"),
        chained(" UNION ALL SELECT 1, 2"),
        chained(" IN (1)"),
        chained(" BETWEEN 1 AND 2"),
        chained(" LIKE 'x'"),
        format!("SELECT * FROM a{}", " JOIN b ON true".repeat(MANY)),
        format!("SELECT * FROM a{}", " JOIN b".repeat(MANY)),
        format!("SELECT * FROM a{}", " NATURAL JOIN b".repeat(MANY)),
    ] {
        assert!(!parses_quickly(&text), "{}", &text[..40]);
    }
}

#[test]
fn lists_of_conditions_and_branches_are_not_deep() {
    for (start, link, end) in [
        ("SELECT true", " AND true", ""),
        (
            "DELETE FROM t WHERE a",
            " OR a = 1 AND NOT name",
            " RETURNING a OR b",
        ),
        (
            "SELECT a",
            " AND t.end BETWEEN 1 AND 2",
            " FROM t WHERE a AND b",
        ),
        (
            "UPDATE t SET a = CASE",
            " WHEN id = 1 THEN -1",
            " ELSE NULL END",
        ),
        ("SELECT CASE a", " WHEN 1 THEN NULL", " END"),
        ("SELECT a", " OR CASE WHEN a OR b THEN c END", ""),
    ] {
        let text = |links: usize| format!("{start}{}{end}", link.repeat(links));
        parse(&text(5_000)).expect(link);
        // Only parentheses are added.
        let words = |text: String| text.replace(['(', ')'], "");
        if let Ok(query) = query(&text(5_000)) {
            assert_eq!(words(query.to_string()), text(5_000));
        }
    }
}

#[test]
fn a_text_with_a_long_list_has_a_limited_number_of_tokens() {
    let text = format!("SELECT a{}", " OR a".repeat(SQL_LONG_TOKENS_MAX / 2));
    let error = parse(&text).unwrap_err();
    assert!(error.message.contains("too complex"), "{error}");
}

#[test]
fn the_queries_of_one_statement_are_limited() {
    let with = |queries: usize| {
        let queries: Vec<String> = (1..queries)
            .map(|n| format!("a{n} AS (SELECT 1)"))
            .collect();
        format!("WITH {} SELECT 1", queries.join(", "))
    };
    assert!(parses_quickly(&with(SQL_QUERIES_MAX)));
    assert!(!parses_quickly(&with(SQL_QUERIES_MAX + 1)));
    let lists = with(SQL_QUERIES_MAX + 1).replace("SELECT 1", "VALUES (1)");
    assert!(!parses_quickly(&lists));
    // Each statement counts on its own.
    let both = format!("{0}; {0}", with(SQL_QUERIES_MAX));
    assert!(parses_quickly(&both));
}

#[test]
fn brackets_and_chains_add_up() {
    // Each level has a chain within the limit. Together they are far too deep.
    let level = format!("{}1", "1 + ".repeat(SQL_CHAIN_MAX / 2));
    let mut text = "1".to_owned();
    for _ in 0..SQL_DEPTH_MAX - 4 {
        text = format!("({text}) + {level}");
    }
    assert!(!parses_quickly(&format!("SELECT {text}")));
}

#[test]
fn realistic_statements_are_within_the_limits() {
    let alternatives = vec!["a = 1"; 2_000].join(" OR ");
    let view = format!("CREATE OR REPLACE VIEW v AS SELECT {alternatives} AS b FROM t");
    assert!(parses_quickly(&view));
    let conditions = vec!["a = 1"; 400].join(" AND ");
    let values = (0..20_000)
        .map(|n| n.to_string())
        .collect::<Vec<_>>()
        .join(", ");
    let rows = vec!["(1, 'x', NOW())"; 20_000].join(", ");
    let nested = |depth| format!("SELECT {}1{}", "(".repeat(depth), ")".repeat(depth));
    for text in [
        format!("SELECT * FROM t WHERE {conditions}"),
        format!("SELECT * FROM t WHERE a IN ({values})"),
        format!("INSERT INTO t VALUES {rows}"),
        nested(SQL_DEPTH_MAX - 1),
        format!("SELECT {}1{}", "abs(".repeat(60), ")".repeat(60)),
        format!(
            "SELECT * FROM {}t{}",
            "(SELECT * FROM ".repeat(10),
            ") x".repeat(10)
        ),
        format!(
            "SELECT {} 1 {}",
            "CASE WHEN a THEN ".repeat(50),
            "END ".repeat(50)
        ),
        format!(
            "SELECT {}",
            vec!["SELECT 1"; 200]
                .join(" UNION ALL ")
                .trim_start_matches("SELECT ")
        ),
    ] {
        assert!(parses_quickly(&text), "{}", &text[..40]);
    }
}

#[test]
fn nested_attempts_of_sqlparser_are_limited() {
    // In each of these texts, sqlparser tries one way of parsing, fails, and starts again.
    for (open, close) in [
        ("abs(", ")"),
        ("abs(1, ", ")"),
        ("coalesce(abs(", "), 1)"),
        ("x IN ((SELECT ", ") + 1)"),
        ("(SELECT * FROM (", ") JOIN b ON true)"),
        ("a.(", ")"),
        ("POSITION(", " IN 'x')"),
        ("CAST(abs(", ") AS INT)"),
        ("((", "))"),
        ("(1, ", ")"),
        ("ARRAY[", "]"),
        ("{fn abs(", ")}"),
        ("CASE WHEN (", ") THEN 1 END"),
        ("trim(BOTH 'x' FROM ", ")"),
        ("EXISTS (SELECT ", ")"),
        ("substring(", " FROM 1 FOR 2)"),
    ] {
        for depth in [10, 20, 30, 60] {
            let nest =
                |inner: &str| format!("{}{inner}{}", open.repeat(depth), close.repeat(depth));
            parses_quickly(&format!("SELECT {}", nest("1")));
            parses_quickly(&format!("SELECT {}", nest("1 1")));
            parses_quickly(&format!("SELECT * FROM {}", nest("a")));
            parses_quickly(&format!("SELECT * FROM {}", nest("a b c")));
        }
    }
}

/// Repeats every keyword as a prefix, as a suffix and between operands. No such text may overflow
/// the stack or take exponential time.
#[test]
fn repeated_keywords_do_not_recurse_too_deeply() {
    for word in ALL_KEYWORDS {
        for repeated in [50, 400] {
            parses_quickly(&format!("SELECT {}1", format!("{word} ").repeat(repeated)));
            parses_quickly(&format!(
                "SELECT 1{}",
                format!(" {word} 1").repeat(repeated)
            ));
            parses_quickly(&format!("SELECT {}1", format!("{word} -").repeat(repeated)));
            parses_quickly(&format!(
                "SELECT * FROM a{}",
                format!(" {word} b").repeat(repeated)
            ));
        }
        parses_quickly(&format!(
            "SELECT {}1{}",
            format!("{word} (").repeat(60),
            ")".repeat(60)
        ));
        parses_quickly(&format!(
            "SELECT * FROM {}a{}",
            format!("{word} (").repeat(60),
            ")".repeat(60)
        ));
        parses_quickly(&format!(
            "SELECT {}1{}",
            format!("{word}(SELECT ").repeat(30),
            ")".repeat(30)
        ));
    }
}

#[test]
fn blocks_of_do() {
    // The space before a block must not be parsed again for each of them.
    let blocks = "DO 'BEGIN END';".repeat(STATEMENTS_MAX);
    let space = "\n".repeat(SQL_MAX_BYTES - blocks.len());
    assert!(parses_quickly(&format!("{space}{blocks}")));
    let conditions = "ELSIF true THEN ".repeat(STATEMENTS_MAX);
    let text = format!("DO 'BEGIN IF true THEN {conditions} END IF; END'");
    assert!(!parses_quickly(&text), "there are too many conditions");
}

#[test]
fn joins_before_their_conditions() {
    let joins = |number| {
        let (joins, conditions) = (" JOIN b".repeat(number), " ON true".repeat(number));
        parses_quickly(&format!("SELECT * FROM a{joins}{conditions}"))
    };
    assert!(joins(10));
    assert!(!joins(11), "each join needs a part of the stack");
    // Joins of these kinds have no condition, or have it at once.
    for join in [
        "CROSS JOIN b",
        "NATURAL LEFT JOIN b",
        "LEFT JOIN b ON true",
        "JOIN b USING (id)",
    ] {
        let joins = format!(" {join}").repeat(100);
        assert!(parses_quickly(&format!("SELECT * FROM a{joins}")), "{join}");
    }
}

#[test]
fn operands_of_between_symmetric() {
    let between = |operand: &str, number| {
        let between = " BETWEEN SYMMETRIC 1 AND 2".repeat(number);
        parses_quickly(&format!("SELECT {operand}{between}"))
    };
    assert!(between("a", 3));
    assert!(!between("a", 30), "the operand doubles each time");
    assert!(!between(&format!("'{}'", "a".repeat(100_000)), 1));
}

#[test]
fn long_subqueries_for_several_columns() {
    let assign = |number, length| {
        let columns: Vec<String> = (0..number).map(|at| format!("c{at}")).collect();
        let (columns, text) = (columns.join(", "), "a".repeat(length));
        parses_quickly(&format!(
            "UPDATE t SET ({columns}) = (SELECT '{text}', u.* FROM u) WHERE id = 1"
        ))
    };
    assert!(assign(3, 500_000));
    assert!(
        !assign(100, 500_000),
        "each column has a copy of the subquery"
    );
}
