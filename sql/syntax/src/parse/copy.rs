//! COPY, with which PostgreSQL's clients write and read many rows at once.

use sqlparser::tokenizer::Token;
use types::{Error, ErrorCode, Result, SqlState};

use super::dml;
use super::tokens::Tokens;
use crate::statement::{CopyFormat, CopyOptions, CopyStatement, CopySubject};

/// Parses the part of a COPY statement after its first word.
///
/// # Errors
/// `INVALID_SQL`, also for options of PostgreSQL that are not supported.
pub(super) fn copy(tokens: &mut Tokens<'_>) -> Result<CopyStatement> {
    let subject = subject(tokens)?;
    let is_query = matches!(subject, CopySubject::Query(_));
    let is_from = !is_query && tokens.take_words(&["FROM"]);
    if !is_from {
        tokens.expect_words(&["TO"])?;
    }
    if !tokens.take_words(&["STDIN"]) && !tokens.take_words(&["STDOUT"]) {
        let message = "not supported: the server cannot copy files or run programs; use STDIN or \
                       STDOUT";
        return Err(tokens.unsupported(message));
    }
    let mut given = Given::default();
    let _optional = tokens.take_words(&["WITH"]);
    if tokens.take(&Token::LParen) {
        loop {
            given.option(tokens)?;
            if !tokens.take(&Token::Comma) {
                break;
            }
        }
        tokens.expect(&Token::RParen)?;
    } else {
        while !tokens.at_statement_end() {
            given.old_option(tokens)?;
        }
    }
    if is_from && given.force_quote.is_some() {
        return Err(error("COPY force quote only available using COPY TO"));
    }
    if !is_from && given.has_forced_nulls() {
        let message = "COPY force null and force not null only available using COPY FROM";
        return Err(error(message));
    }
    Ok(CopyStatement {
        subject,
        is_from,
        is_frozen: given.is_frozen,
        options: given.options()?,
    })
}

fn subject(tokens: &mut Tokens<'_>) -> Result<CopySubject> {
    if tokens.take(&Token::LParen) {
        let start = tokens.location();
        dml::query(tokens)?;
        let text = tokens.text_from(start).to_owned();
        tokens.expect(&Token::RParen)?;
        return Ok(CopySubject::Query(text));
    }
    let name = tokens.qualified_name("a table")?;
    let columns = match tokens.take(&Token::LParen) {
        true => {
            tokens.step_back();
            tokens.parenthesized(|tokens| tokens.name("a column"))?
        }
        false => Vec::new(),
    };
    Ok(CopySubject::Table { name, columns })
}

/// The options in the text of a statement.
#[derive(Default)]
struct Given {
    is_frozen: bool,
    format: Option<CopyFormat>,
    delimiter: Option<u8>,
    null: Option<String>,
    has_header: bool,
    quote: Option<u8>,
    escape: Option<u8>,
    force_quote: Option<Vec<String>>,
    force_null: Option<Vec<String>>,
    force_not_null: Option<Vec<String>>,
}

impl Given {
    fn has_forced_nulls(&self) -> bool {
        self.force_null.is_some() || self.force_not_null.is_some()
    }

    /// Parses an option in parentheses: a name, which a value can follow.
    fn option(&mut self, tokens: &mut Tokens<'_>) -> Result<()> {
        let name = tokens.name_or_string_any("an option")?.to_ascii_lowercase();
        let forced = match name.as_str() {
            "force_quote" => Some(&mut self.force_quote),
            "force_null" => Some(&mut self.force_null),
            "force_not_null" => Some(&mut self.force_not_null),
            _ => None,
        };
        if let Some(forced) = forced {
            *forced = Some(match tokens.take(&Token::Mul) {
                true => Vec::new(),
                false => tokens.parenthesized(|tokens| tokens.name("a column"))?,
            });
            return Ok(());
        }
        let value = match tokens.at_number() {
            true => Some(tokens.number::<u64>(&name)?.to_string()),
            // An option without a value is followed by a comma or a parenthesis.
            false => tokens.name_or_string_any("a value").ok(),
        };
        self.set(&name, value)
    }

    /// Parses an option of the syntax before PostgreSQL 9.0, which many clients still use.
    fn old_option(&mut self, tokens: &mut Tokens<'_>) -> Result<()> {
        let name = tokens.name_or_string_any("an option")?.to_ascii_lowercase();
        if name == "force" {
            let forced = if tokens.take_words(&["QUOTE"]) {
                &mut self.force_quote
            } else if tokens.take_words(&["NULL"]) {
                &mut self.force_null
            } else {
                tokens.expect_words(&["NOT", "NULL"])?;
                &mut self.force_not_null
            };
            *forced = Some(match tokens.take(&Token::Mul) {
                true => Vec::new(),
                false => tokens.list(|tokens| tokens.name("a column"))?,
            });
            return Ok(());
        }
        if matches!(name.as_str(), "csv" | "binary") {
            return self.set("format", Some(name));
        }
        if matches!(name.as_str(), "header" | "freeze") {
            return self.set(&name, None);
        }
        let _optional = tokens.take_words(&["AS"]);
        let value = tokens.string("a value")?;
        self.set(&name, Some(value))
    }

    fn set(&mut self, name: &str, value: Option<String>) -> Result<()> {
        let lower = value.as_deref().map(str::to_ascii_lowercase);
        let is_on = match lower.as_deref() {
            None | Some("true" | "on" | "1") => Some(true),
            Some("false" | "off" | "0") => Some(false),
            Some(_) => None,
        };
        let needs_switch = || error(&format!("{name} requires a Boolean value"));
        match name {
            "format" => {
                self.format = Some(match lower.as_deref() {
                    Some("text") => CopyFormat::Text,
                    Some("csv") => CopyFormat::Csv,
                    Some("binary") => CopyFormat::Binary,
                    _ => return Err(error("COPY format must be text, csv or binary")),
                });
            }
            "header" => self.has_header = is_on.ok_or_else(needs_switch)?,
            "freeze" => self.is_frozen = is_on.ok_or_else(needs_switch)?,
            "null" => self.null = Some(value.unwrap_or_default()),
            "delimiter" => self.delimiter = Some(byte(name, value.as_deref())?),
            "quote" => self.quote = Some(byte(name, value.as_deref())?),
            "escape" => self.escape = Some(byte(name, value.as_deref())?),
            "encoding" if matches!(lower.as_deref(), Some("utf8" | "utf-8" | "unicode")) => {}
            "encoding" => {
                return Err(
                    SqlState::Unsupported.invalid("not supported: the encoding must be UTF8")
                );
            }
            _ => {
                let message = format!("not supported: option \"{name}\" of COPY");
                return Err(SqlState::Unsupported.invalid(&message));
            }
        }
        Ok(())
    }

    /// Adds the defaults, and checks that the options fit together.
    fn options(self) -> Result<CopyOptions> {
        let format = self.format.unwrap_or(CopyFormat::Text);
        let is_csv = format == CopyFormat::Csv;
        let (delimiter, null) = match is_csv {
            true => (b',', ""),
            false => (b'\t', "\\N"),
        };
        let has_form = self.delimiter.is_some() || self.null.is_some() || self.has_header;
        if format == CopyFormat::Binary && has_form {
            return Err(error(
                "cannot specify DELIMITER, NULL or HEADER in BINARY mode",
            ));
        }
        if !is_csv && (self.quote.is_some() || self.escape.is_some()) {
            return Err(error(
                "COPY quote and escape are available only in CSV mode",
            ));
        }
        if !is_csv && self.force_quote.is_some() {
            return Err(error("COPY force quote available only in CSV mode"));
        }
        if !is_csv && self.has_forced_nulls() {
            let message = "COPY force null and force not null available only in CSV mode";
            return Err(error(message));
        }
        let quote = self.quote.unwrap_or(b'"');
        let options = CopyOptions {
            format,
            delimiter: self.delimiter.unwrap_or(delimiter),
            null: self.null.clone().unwrap_or_else(|| null.to_owned()),
            has_header: self.has_header,
            quote,
            escape: self.escape.unwrap_or(quote),
            force_quote: self.force_quote,
            force_null: self.force_null,
            force_not_null: self.force_not_null,
        };
        let (delimiter, null) = (options.delimiter, options.null.as_bytes());
        // Refuse delimiters that can be part of an escape sequence, such as the `n` in `\n`.
        let is_letter = delimiter.is_ascii_lowercase() || delimiter.is_ascii_digit();
        let cannot_separate = match is_csv {
            true => delimiter == quote,
            false => is_letter || matches!(delimiter, b'\\' | b'.'),
        };
        if cannot_separate {
            let delimiter = char::from(delimiter);
            return Err(error(&format!("COPY delimiter cannot be \"{delimiter}\"")));
        }
        let cannot_be_null = |byte: &u8| {
            let is_special = matches!(byte, b'\n' | b'\r') || *byte == delimiter;
            is_special || (is_csv && *byte == quote)
        };
        if null.iter().any(cannot_be_null) {
            let message =
                "COPY null representation cannot contain a delimiter, quote or line break";
            return Err(error(message));
        }
        Ok(options)
    }
}

fn byte(name: &str, value: Option<&str>) -> Result<u8> {
    match value.unwrap_or_default().as_bytes() {
        [byte] if !matches!(byte, b'\n' | b'\r' | 0) => Ok(*byte),
        _ => Err(error(&format!(
            "COPY {name} must be a single one-byte character"
        ))),
    }
}

fn error(message: &str) -> Error {
    Error::new(ErrorCode::InvalidSql, message)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::names::QualifiedName;
    use crate::parse::copy_statement as copy;

    fn options(text: &str) -> CopyOptions {
        copy(text).expect(text).options
    }

    #[test]
    fn the_subject_is_a_table_or_a_query() {
        let table = |namespace: Option<&str>, columns: &[&str]| CopySubject::Table {
            name: QualifiedName {
                namespace: namespace.map(str::to_owned),
                name: "T".into(),
            },
            columns: columns.iter().map(|&column| column.to_owned()).collect(),
        };
        for (text, subject, is_from) in [
            ("COPY \"T\" FROM STDIN", table(None, &[]), true),
            (
                "copy public.\"T\" (a, \"B\") to stdout",
                table(Some("public"), &["a", "B"]),
                false,
            ),
            (
                "COPY ( SELECT ')' AS a ) TO STDOUT",
                CopySubject::Query("SELECT ')' AS a".into()),
                false,
            ),
        ] {
            let copy = copy(text).expect(text);
            assert_eq!((copy.subject, copy.is_from), (subject, is_from), "{text}");
        }
    }

    #[test]
    fn the_options_have_two_syntaxes() {
        let text = options("COPY t FROM STDIN");
        assert_eq!((text.format, text.delimiter), (CopyFormat::Text, b'\t'));
        assert_eq!(text.null, "\\N");
        let csv = CopyOptions {
            format: CopyFormat::Csv,
            delimiter: b';',
            null: "NULL".into(),
            has_header: true,
            quote: b'\'',
            escape: b'\\',
            force_quote: None,
            force_null: None,
            force_not_null: None,
        };
        for text in [
            "COPY t FROM STDIN (FORMAT csv, DELIMITER ';', NULL 'NULL', HEADER, QUOTE '''', \
             ESCAPE '\\')",
            "COPY t FROM STDIN WITH (FORMAT 'csv', HEADER true, ENCODING 'UTF8', NULL 'NULL', \
             DELIMITER ';', QUOTE '''', ESCAPE '\\', FREEZE 0)",
            "COPY t FROM STDIN WITH CSV HEADER DELIMITER AS ';' NULL AS 'NULL' QUOTE AS '''' \
             ESCAPE '\\'",
        ] {
            assert_eq!(options(text), csv, "{text}");
        }
        let tab = options("COPY t FROM STDIN WITH DELIMITER AS E'\\t' NULL AS '\\N'");
        assert_eq!(tab, text);
        let binary = options("COPY t TO STDOUT BINARY");
        assert_eq!(binary.format, CopyFormat::Binary);
        for (text, is_frozen) in [
            ("COPY t FROM STDIN WITH (FREEZE on)", true),
            ("COPY t FROM STDIN FREEZE", true),
            ("COPY t FROM STDIN (FREEZE off)", false),
            ("COPY t FROM STDIN", false),
        ] {
            assert_eq!(copy(text).expect(text).is_frozen, is_frozen, "{text}");
        }
    }

    #[test]
    fn unsupported_statements_are_refused() {
        for (text, message) in [
            ("COPY t FROM '/etc/passwd'", "not supported"),
            ("COPY t FROM PROGRAM 'ls'", "not supported"),
            ("COPY (SELECT 1) FROM STDIN", "expected TO"),
            ("COPY t FROM STDIN (FORMAT xml)", "must be text, csv"),
            ("COPY t FROM STDIN (DELIMITER 'ab')", "one-byte"),
            ("COPY t FROM STDIN (DELIMITER 'a')", "cannot be \"a\""),
            ("COPY t FROM STDIN (FORMAT binary, HEADER)", "BINARY mode"),
            ("COPY t FROM STDIN (QUOTE '|')", "only in CSV"),
            ("COPY t FROM STDIN (FORCE_NULL (a))", "only in CSV"),
            ("COPY t TO STDOUT CSV FORCE NOT NULL a", "using COPY FROM"),
            ("COPY t FROM STDIN WHERE a > 1", "a value in single quotes"),
            ("COPY t FROM STDIN (HEADER match)", "Boolean"),
        ] {
            let error = copy(text).expect_err(text);
            assert!(error.message.contains(message), "{text}: {}", error.message);
        }
    }
}
