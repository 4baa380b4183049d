//! Rewrites GROUP BY ALL and GROUP BY DISTINCT, because sqlparser lacks PostgreSQL's meaning of
//! both. ALL is the default. DISTINCT becomes the string literal `'$distinct'` before the elements.

use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};

use super::edits::Edits;
use super::tokens::keyword;

/// Removes ALL and replaces DISTINCT.
pub(super) fn without_quantifiers(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    if !tokens
        .iter()
        .any(|token| keyword(&token.token) == Keyword::GROUP)
    {
        return tokens;
    }
    let mut edits = Edits::new(tokens);
    for at in 2..edits.count() {
        if edits.has_words(at - 2, &["GROUP", "BY", "ALL"]) {
            edits.remove(at..at + 1);
        } else if edits.has_words(at - 2, &["GROUP", "BY", "DISTINCT"]) {
            edits.replace(at, Token::SingleQuotedString("$distinct".to_owned()));
            edits.append(at, Token::Comma);
        }
    }
    edits.finish()
}
