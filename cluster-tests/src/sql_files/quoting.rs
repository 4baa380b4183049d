//! Puts the built-in names of a statement in quotes, as `pg_dump --quote-all-identifiers` and some
//! ORMs do. It relies on the style of the scripts, which write keywords in capitals.

/// Types whose keywords differ from their names in `pg_type`.
const KEYWORDS: [(&str, &str); 7] = [
    ("bigint", "int8"),
    ("boolean", "bool"),
    ("decimal", "numeric"),
    ("int", "int4"),
    ("integer", "int4"),
    ("real", "float4"),
    ("smallint", "int2"),
];

/// The names of types in `pg_type`.
const TYPES: &str = "bool bpchar bytea cidr date float4 float8 inet int2 int4 int8 interval json \
                     jsonb jsonpath macaddr name numeric oid regclass regconfig regtype text time \
                     timestamp timestamptz timetz tsquery tsvector uuid varchar vector";

/// Words that continue the name of a type, which then cannot have quotes.
const OF_TYPES: &str = "day hour minute month second with without year";

/// Words before a parenthesis that are syntax, and not names of functions.
const SYNTAX: &str = "all any array cast char character coalesce current_time current_timestamp \
                      decimal exists extract float greatest grouping interval least localtime \
                      localtimestamp nullif numeric overlay position row substring time timestamp \
                      trim values varchar";

const METHODS: &str = "brin btree gin gist hash hnsw ivfflat";

fn has(list: &str, word: &str) -> bool {
    list.split(' ').any(|of| of.eq_ignore_ascii_case(word))
}

/// Returns the statement with quotes. Every second type also gets the schema `pg_catalog`.
pub fn quoted(sql: &str) -> String {
    let pieces = pieces(sql);
    let code = (0..pieces.len()).filter(|at| !pieces[*at].trim().is_empty());
    let code: Vec<usize> = code.collect();
    let piece = |at: usize| code.get(at).map_or("", |at| pieces[*at]);
    let mut result: Vec<String> = pieces.iter().map(|&piece| piece.to_owned()).collect();
    // For each open parenthesis, the piece before it.
    let (mut open, mut types) = (Vec::new(), 0);
    for (at, place) in code.iter().enumerate() {
        let (word, before) = (piece(at), piece(at.wrapping_sub(1)));
        match word {
            "(" => open.push(before),
            ")" => open.truncate(open.len().saturating_sub(1)),
            _ => {}
        }
        let is_column = is_name(before) && matches!(piece(at.wrapping_sub(2)), "(" | "," | "ADD");
        let is_type = before == "::"
            || (before == "AS" && open.last() == Some(&"CAST"))
            || (is_column && !is_name(word))
            || (piece(at + 1).starts_with('\'') && has("date timestamp timestamptz", word));
        // The precision of a time comes before its zone.
        let next = piece(at + if piece(at + 1) == "(" { 4 } else { 1 });
        let is_keyword = has(OF_TYPES, next) || (has("interval", word) && piece(at + 1) == "(");
        if let Some(name) = type_name(word).filter(|_| is_type && !is_keyword) {
            types += 1;
            // VECTOR belongs to an extension, and a script has its own type `"tsquery"`.
            result[*place] = match (types % 2 == 0 && name != "vector") || name == "tsquery" {
                true => format!("\"pg_catalog\".\"{name}\""),
                false => format!("\"{name}\""),
            };
        } else if is_name(word)
            && (word.ends_with("_ops")
                || (before == "USING" && has(METHODS, word))
                || (pieces.get(place + 1) == Some(&"(") && !has(SYNTAX, word)))
        {
            result[*place] = format!("\"{word}\"");
        }
    }
    result.concat()
}

fn type_name(word: &str) -> Option<String> {
    let word = word.to_ascii_lowercase();
    match KEYWORDS.iter().find(|(keyword, _)| *keyword == word) {
        Some((_, name)) => Some((*name).to_owned()),
        None => has(TYPES, &word).then_some(word),
    }
}

fn is_name(piece: &str) -> bool {
    piece.starts_with(|c: char| c.is_ascii_lowercase()) && !piece.contains(char::is_uppercase)
}

/// Splits a statement into words, quoted texts, `::` and single characters.
fn pieces(sql: &str) -> Vec<&str> {
    let is_letter = |c: char| c.is_alphanumeric() || c == '_';
    let (mut pieces, mut rest) = (Vec::new(), sql);
    while let Some(first) = rest.chars().next() {
        let until = |end: &str| {
            let found = rest[end.len()..].find(end);
            found.map_or(rest.len(), |at| at + 2 * end.len())
        };
        let length = match first {
            '\'' => until("'"),
            '"' => until("\""),
            '$' if rest.starts_with("$$") => until("$$"),
            ':' if rest.starts_with("::") => 2,
            _ if is_letter(first) => rest.find(|c| !is_letter(c)).unwrap_or(rest.len()),
            _ => first.len_utf8(),
        };
        let (piece, after) = rest.split_at(length);
        pieces.push(piece);
        rest = after;
    }
    pieces
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn built_in_names_get_quotes() {
        for (sql, expected) in [
            (
                "SELECT lower(text), 'a::int'::text, CAST(a AS INT), coalesce(a::time WITH)",
                "SELECT `lower`(text), 'a::int'::`text`, CAST(a AS `pg_catalog`.`int4`), \
                 coalesce(a::time WITH)",
            ),
            ("CREATE TABLE t (a BIGINT)", "CREATE TABLE t (a `int8`)"),
            ("USING gin (a jsonb_ops)", "USING `gin` (a `jsonb_ops`)"),
        ] {
            assert_eq!(quoted(sql), expected.replace('`', "\""));
        }
    }
}
