//! Parses the statements about cursors, through which PostgreSQL clients read a result in parts.

use sqlparser::tokenizer::Token;
use types::Result;

use super::tokens::Tokens;
use super::{dml, with};
use crate::statement::{CursorStatement, Movement};

pub(super) fn close(tokens: &mut Tokens<'_>) -> Result<CursorStatement> {
    let name = (!tokens.take_words(&["ALL"])).then(|| tokens.name("a cursor"));
    name.transpose().map(CursorStatement::Close)
}

pub(super) fn declare(tokens: &mut Tokens<'_>) -> Result<CursorStatement> {
    let name = tokens.name("a name")?;
    let (mut is_binary, mut scroll, mut no_scroll) = (false, false, false);
    while !tokens.take_words(&["CURSOR"]) {
        if tokens.take_words(&["BINARY"]) {
            is_binary = true;
        } else if tokens.take_words(&["SCROLL"]) {
            scroll = true;
        } else if tokens.take_words(&["NO", "SCROLL"]) {
            no_scroll = true;
        } else if !tokens.take_words(&["INSENSITIVE"]) && !tokens.take_words(&["ASENSITIVE"]) {
            return Err(tokens.expected("CURSOR"));
        }
    }
    if scroll && no_scroll {
        return Err(tokens.error("cannot specify both SCROLL and NO SCROLL"));
    }
    let is_holdable = tokens.take_words(&["WITH", "HOLD"]);
    let _optional = !is_holdable && tokens.take_words(&["WITHOUT", "HOLD"]);
    tokens.expect_words(&["FOR"])?;
    if !tokens.at_query() {
        return Err(tokens.expected("a query"));
    }
    if with::writes(tokens) {
        let message = "DECLARE CURSOR must not contain data-modifying statements in WITH";
        return Err(tokens.unsupported(message));
    }
    let start = tokens.location();
    let parsed = dml::locking_query(tokens)?;
    let locks = !parsed.locks.is_empty();
    if locks && is_holdable {
        let message = "DECLARE CURSOR WITH HOLD ... FOR UPDATE is not supported";
        return Err(tokens.unsupported(message));
    }
    if locks && scroll {
        let message = "DECLARE SCROLL CURSOR ... FOR UPDATE is not supported";
        return Err(tokens.unsupported(message));
    }
    Ok(CursorStatement::Declare {
        name,
        is_binary,
        is_scrollable: !no_scroll && !locks,
        is_holdable,
        query: tokens.text_from(start).to_owned(),
    })
}

pub(super) fn fetch(tokens: &mut Tokens<'_>, is_move: bool) -> Result<CursorStatement> {
    let movement = movement(tokens)?;
    if !tokens.take_words(&["FROM"]) {
        let _optional = tokens.take_words(&["IN"]);
    }
    Ok(CursorStatement::Fetch {
        name: tokens.name("a cursor")?,
        movement,
        is_move,
    })
}

fn movement(tokens: &mut Tokens<'_>) -> Result<Movement> {
    let single = [
        ("NEXT", Movement::Rows(1)),
        ("PRIOR", Movement::Rows(-1)),
        ("FIRST", Movement::Absolute(1)),
        ("LAST", Movement::Absolute(-1)),
    ];
    for (word, movement) in single {
        if tokens.take_words(&[word]) {
            return Ok(movement);
        }
    }
    if tokens.take_words(&["ABSOLUTE"]) {
        return Ok(Movement::Absolute(rows(tokens)?));
    }
    if tokens.take_words(&["RELATIVE"]) {
        return Ok(Movement::Relative(rows(tokens)?));
    }
    let is_backward = tokens.take_words(&["BACKWARD"]);
    let _optional = !is_backward && tokens.take_words(&["FORWARD"]);
    let count = if tokens.take_words(&["ALL"]) {
        i64::MAX
    } else if tokens.at_number() || tokens.at(&Token::Minus) || tokens.at(&Token::Plus) {
        rows(tokens)?
    } else {
        1
    };
    Ok(Movement::Rows(if is_backward { -count } else { count }))
}

/// Parses a number of rows, which can have a sign.
fn rows(tokens: &mut Tokens<'_>) -> Result<i64> {
    let is_negative = tokens.take(&Token::Minus);
    let _optional = !is_negative && tokens.take(&Token::Plus);
    let count: i64 = tokens.number("a number of rows")?;
    Ok(if is_negative { -count } else { count })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parse::session::parsed;
    use crate::statement::SessionStatement;

    fn cursor(text: &str) -> Result<CursorStatement> {
        parsed(text).map(|statement| match statement {
            SessionStatement::Cursor(cursor) => cursor,
            other => panic!("{other:?}"),
        })
    }

    #[test]
    fn the_query_of_a_cursor_keeps_its_text() {
        for (options, is_binary, is_scrollable, is_holdable) in [
            ("CURSOR", false, true, false),
            ("NO SCROLL CURSOR WITHOUT HOLD", false, false, false),
            ("binary insensitive scroll cursor", true, true, false),
            ("NO SCROLL CURSOR WITH HOLD", false, false, true),
        ] {
            let text = format!("DECLARE \"C\" {options} FOR SELECT a -- all\n FROM t LIMIT 9");
            let expected = CursorStatement::Declare {
                name: "C".to_owned(),
                is_binary,
                is_scrollable,
                is_holdable,
                query: "SELECT a -- all\n FROM t LIMIT 9".to_owned(),
            };
            assert_eq!(cursor(&text), Ok(expected), "{text}");
        }
    }

    #[test]
    fn the_number_of_rows_has_several_forms() {
        for (text, movement) in [
            ("FETCH c", Movement::Rows(1)),
            ("FETCH FROM c", Movement::Rows(1)),
            ("FETCH NEXT IN c", Movement::Rows(1)),
            ("fetch forward c", Movement::Rows(1)),
            ("FETCH 20 c", Movement::Rows(20)),
            ("FETCH -20 c", Movement::Rows(-20)),
            ("FETCH FORWARD 20 FROM c", Movement::Rows(20)),
            ("FETCH ALL FROM c", Movement::Rows(i64::MAX)),
            ("FETCH BACKWARD c", Movement::Rows(-1)),
            ("FETCH BACKWARD -2 FROM c", Movement::Rows(2)),
            ("FETCH BACKWARD ALL IN c", Movement::Rows(-i64::MAX)),
            ("FETCH LAST FROM c", Movement::Absolute(-1)),
            ("FETCH RELATIVE +3 FROM c", Movement::Relative(3)),
        ] {
            let expected = |is_move| CursorStatement::Fetch {
                name: "c".to_owned(),
                movement,
                is_move,
            };
            assert_eq!(cursor(text), Ok(expected(false)), "{text}");
            let text = format!("MOVE{}", &text["FETCH".len()..]);
            assert_eq!(cursor(&text), Ok(expected(true)), "{text}");
        }
        let all = CursorStatement::Close(None);
        assert_eq!(cursor("CLOSE ALL"), Ok(all));
        let one = CursorStatement::Close(Some("c".to_owned()));
        assert_eq!(cursor("CLOSE c"), Ok(one));
    }

    #[test]
    fn other_cursors_are_refused() {
        for (text, part) in [
            (
                "DECLARE c SCROLL NO SCROLL CURSOR FOR SELECT 1",
                "cannot specify both",
            ),
            (
                "DECLARE c SCROLL CURSOR FOR SELECT a FROM t FOR UPDATE",
                "FOR UPDATE is not supported",
            ),
            (
                "DECLARE c CURSOR WITH HOLD FOR SELECT a FROM t FOR UPDATE",
                "FOR UPDATE is not supported",
            ),
            ("DECLARE c CURSOR FOR DELETE FROM t", "expected a query"),
            (
                "DECLARE c CURSOR FOR WITH a AS (DELETE FROM t RETURNING *) SELECT * FROM a",
                "data-modifying statements",
            ),
            ("DECLARE c FOR SELECT 1", "expected CURSOR"),
            ("FETCH ABSOLUTE FROM c", "expected a number of rows"),
            ("FETCH ALL FROM c, d", "the end of the text"),
            ("CLOSE", "expected a cursor"),
        ] {
            let error = cursor(text).expect_err(text);
            assert!(error.message.contains(part), "{text}: {error}");
        }
    }
}
