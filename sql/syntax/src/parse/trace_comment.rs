//! Finds the comment in which OpenTelemetry's instrumentations of database drivers send a trace.
//! Its format is sqlcommenter's: `/*db_driver='psycopg',traceparent='00-…-01'*/`.

use sqlparser::tokenizer::{Token, Tokenizer, Whitespace};
use types::Result;
use types::limits::SQL_MAX_BYTES;
use types::trace::TraceParent;

use super::dialect::BoundedDialect;
use super::split::{Offsets, split};

/// Same as [`split`], but also returns the `traceparent` of a comment at the end of the text.
/// That comment is left out, because each text would otherwise be new to the cache of statements.
///
/// # Errors
/// Those of [`split`].
pub fn split_traced(text: &str) -> Result<(Vec<&str>, Option<TraceParent>)> {
    let (rest, traceparent) = trace_comment(text).unzip();
    Ok((split(rest.unwrap_or(text))?, traceparent))
}

/// Returns the text before the comment, and the comment's `traceparent`. Only spaces and semicolons
/// may follow the comment.
fn trace_comment(text: &str) -> Option<(&str, TraceParent)> {
    let text = text.trim_end_matches([';', ' ', '\t', '\r', '\n']);
    if !text.ends_with("*/") || text.len() > SQL_MAX_BYTES {
        return None;
    }
    let dialect = BoundedDialect::new();
    let tokens = Tokenizer::new(&dialect, text).tokenize_with_location();
    let last = tokens.ok()?.pop()?;
    let Token::Whitespace(Whitespace::MultiLineComment(comment)) = &last.token else {
        return None;
    };
    let mut pairs = comment.split(',');
    let value = pairs.find_map(|pair| pair.trim().strip_prefix("traceparent='"))?;
    let traceparent = TraceParent::parse(value.strip_suffix('\'')?)?;
    let start = Offsets::new(text).of(last.span.start);
    Some((&text[..start], traceparent))
}

#[cfg(test)]
mod tests {
    use super::*;

    const PARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

    #[test]
    fn a_comment_at_the_end_gives_the_trace_and_is_left_out() {
        for end in [
            format!(" /*traceparent='{PARENT}'*/"),
            format!("\n/*db_driver='a%2Cb',traceparent='{PARENT}',tracestate='a%3D1'*/;\n"),
            format!("; /* traceparent='{PARENT}' */"),
        ] {
            let text = format!("BEGIN; SELECT 'é'{end}");
            let expected = (vec!["BEGIN", "SELECT 'é'"], TraceParent::parse(PARENT));
            assert_eq!(split_traced(&text), Ok(expected), "{text}");
        }
    }

    #[test]
    fn other_texts_stay_whole() {
        for text in [
            format!("SELECT $$/*traceparent='{PARENT}'*/$$"),
            format!("SELECT 1 -- /*traceparent='{PARENT}'*/"),
            format!("SELECT /*traceparent='{PARENT}'*/ 1"),
            format!("SELECT $$/*,traceparent='{PARENT}',$$ /**/"),
            format!("SELECT 1 /*no_traceparent='{PARENT}'*/"),
            "SELECT 1 /*traceparent='00-1'*/".to_owned(),
        ] {
            assert_eq!(split_traced(&text), Ok((vec![text.as_str()], None)));
        }
        let open = format!("SELECT $$ /*traceparent='{PARENT}'*/");
        assert!(split_traced(&open).is_err());
    }
}
