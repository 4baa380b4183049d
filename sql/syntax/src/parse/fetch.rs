//! Replaces `FETCH FIRST n ROWS ONLY` by `LIMIT n`, which has the same meaning. DataFusion supports
//! only LIMIT.

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan, Whitespace};
use types::Result;

use super::tokens::{unquoted, unsupported};

/// Replaces all FETCH clauses. A clause without a number selects one row. It can also begin with
/// FETCH NEXT, and end with ROW ONLY. A clause with WITH TIES stays a FETCH.
///
/// # Errors
/// Those of [`plain_count`].
pub(super) fn as_limit(mut tokens: Vec<TokenWithSpan>) -> Result<Vec<TokenWithSpan>> {
    if !tokens.iter().any(|token| is_one(token, &[Keyword::FETCH])) {
        return Ok(tokens);
    }
    let is_code = |at: &usize| !matches!(tokens[*at].token, Token::Whitespace(_));
    let code: Vec<usize> = (0..tokens.len()).filter(is_code).collect();
    // For each open parenthesis, and for the whole text, the last FETCH whose end is not found yet.
    let mut begun = vec![None];
    for (nth, pair) in code.windows(2).enumerate() {
        let is_pair = |first: &[Keyword], second: &[Keyword]| {
            is_one(&tokens[pair[0]], first) && is_one(&tokens[pair[1]], second)
        };
        if tokens[pair[0]].token == Token::LParen {
            begun.push(None);
        } else if tokens[pair[0]].token == Token::RParen {
            begun.pop();
        } else if is_pair(&[Keyword::FETCH], &[Keyword::FIRST, Keyword::NEXT]) {
            if let Some(last) = begun.last_mut() {
                *last = Some(nth);
            }
        } else if is_pair(&[Keyword::WITH], &[Keyword::TIES])
            && let Some(start) = begun.last_mut().and_then(Option::take)
        {
            // The number of rows is between FETCH FIRST and ROWS.
            plain_count(
                &mut tokens,
                code.get(start + 2..nth - 1).unwrap_or_default(),
            )?;
        } else if is_pair(&[Keyword::ROW, Keyword::ROWS], &[Keyword::ONLY])
            && let Some(start) = begun.last_mut().and_then(Option::take)
        {
            tokens[code[start]].token = Token::make_keyword("LIMIT");
            tokens[code[start + 1]].token = match start + 2 == nth {
                true => Token::Number("1".to_owned(), false),
                false => Token::Whitespace(Whitespace::Space),
            };
            for at in pair {
                tokens[*at].token = Token::Whitespace(Whitespace::Space);
            }
        }
    }
    Ok(tokens)
}

/// Removes the parentheses in `FETCH FIRST (n) ROWS WITH TIES`, because sqlparser accepts only a
/// number or a parameter there. `count` has the positions of the tokens of `(n)`.
///
/// # Errors
/// `INVALID_SQL` for another expression in parentheses.
fn plain_count(tokens: &mut [TokenWithSpan], count: &[usize]) -> Result<()> {
    let [open, inner @ .., close] = count else {
        return Ok(());
    };
    if tokens[*open].token != Token::LParen || tokens[*close].token != Token::RParen {
        return Ok(());
    }
    let is_value =
        |at: usize| matches!(tokens[at].token, Token::Number(..) | Token::Placeholder(_));
    match inner {
        [] => {}
        [value] if is_value(*value) => {
            for at in [open, close] {
                tokens[*at].token = Token::Whitespace(Whitespace::Space);
            }
        }
        _ => {
            let message = "not supported: an expression in FETCH … WITH TIES; use a number or a \
                           parameter";
            return Err(unsupported(message, tokens[*open].span.start));
        }
    }
    Ok(())
}

fn is_one(token: &TokenWithSpan, keywords: &[Keyword]) -> bool {
    unquoted(token).is_some_and(|word| keywords.contains(&word.keyword))
}
