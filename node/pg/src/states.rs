//! SQLSTATE codes, from appendix A of PostgreSQL's manual. One error code of Duet can correspond to
//! several of them, so the text of the message decides.

/// Returns the SQLSTATE of the first entry of `parts` whose text the message contains.
fn by_part(message: &str, parts: &[(&str, &'static str)]) -> Option<&'static str> {
    let found = parts.iter().find(|(part, _)| message.contains(part));
    found.map(|(_, state)| *state)
}

/// Returns the SQLSTATE of an error in a statement, or `None` if this module does not know it.
pub fn of_statement(message: &str) -> Option<&'static str> {
    let parts = [
        ("syntax error at or near", "42601"),
        ("must appear in the GROUP BY clause", "42803"),
        ("no namespace is selected for ", "3F000"),
        ("recursive reference to query ", "42P19"),
        (" does not have the form non-recursive-term", "42P19"),
        ("in a recursive query's recursive term", "42P19"),
        (" in a recursive query is not implemented", "0A000"),
        ("aggregate functions are not allowed", "42803"),
        ("aggregate function calls cannot be nested", "42803"),
        ("window functions are not allowed", "42P20"),
        ("window function calls cannot be nested", "42P20"),
        ("requires an OVER clause", "42809"),
        ("OVER specified, but ", "42809"),
        ("must be used to call a parameterless aggregate", "42809"),
        ("WITHIN GROUP is required", "42809"),
        ("column notation ", "42809"),
        ("set-returning functions ", "0A000"),
        ("argument of nth_value ", "22016"),
        ("invalid preceding or following size ", "22013"),
        ("cannot be matched", "42804"),
        ("cannot compare dissimilar column types", "42804"),
        (" in non-recursive term but type ", "42804"),
        ("must be type boolean", "42804"),
        ("cannot run inside a transaction", "25001"),
        ("transaction read-write mode must be", "25001"),
        ("in a read-only transaction", "25006"),
        (" can only be used in transaction blocks", "25P01"),
        ("can only be updated to DEFAULT", "428C9"),
        ("cannot insert a non-DEFAULT value", "428C9"),
        ("there is no unique or exclusion constraint", "42P10"),
        (" columns available but ", "42P10"),
        ("generated columns cannot be used in COPY", "42P10"),
        ("cannot determine type of empty array", "42P18"),
        ("window \"", "42P20"),
        ("table name \"", "42712"),
        ("\" specified more than once", "42701"),
        (" could not convert type ", "42846"),
        ("cannot cast ", "42846"),
        ("not supported", "0A000"),
    ];
    by_part(message, &parts).or_else(|| of_name(message))
}

/// Returns the SQLSTATE of an error about a name.
fn of_name(message: &str) -> Option<&'static str> {
    let starts = [
        ("type \"", "42704"),
        ("index \"", "42704"),
        ("constraint \"", "42704"),
        ("column reference ", "42702"),
        ("column ", "42703"),
    ];
    let found = starts.iter().find(|(start, _)| message.starts_with(start));
    found.map(|(_, state)| *state)
}

/// Returns the SQLSTATE of an error that a value or another statement has caused, or `None` if this
/// module does not know it.
pub fn of_value(message: &str) -> Option<&'static str> {
    let parts = [
        ("invalid input syntax for type date", "22007"),
        ("invalid input syntax for type time", "22007"),
        ("invalid input syntax for type interval", "22007"),
        ("invalid input syntax", "22P02"),
        ("invalid input value for enum", "22P02"),
        ("malformed array literal", "22P02"),
        ("multidimensional arrays must have", "2202E"),
        ("value too long", "22001"),
        ("value overflows numeric format", "22003"),
        ("invalid byte sequence", "22021"),
        ("date/time field value out of range", "22008"),
        ("date field value out of range", "22008"),
        ("time field value out of range", "22008"),
        ("date out of range", "22008"),
        ("timestamp out of range", "22008"),
        ("interval out of range", "22008"),
        ("interval field value out of range", "22015"),
        ("time zone displacement out of range", "22009"),
        ("invalid value \"", "22007"),
        (" formatting field", "22007"),
        (" field in formatting string", "22007"),
        ("invalid combination of date conventions", "22007"),
        ("invalid for the 12-hour clock", "22007"),
        ("cannot take logarithm", "2201E"),
        ("cannot take square root", "2201F"),
        ("zero raised to a negative power", "2201F"),
        ("a negative number raised to", "2201F"),
        ("invalid regular expression option", "22023"),
        ("invalid regular expression", "2201B"),
        ("count must be greater than zero", "2201G"),
        ("lower bound", "2201G"),
        ("lower and upper bounds", "2201G"),
        ("negative substring length", "22011"),
        ("more than one row returned", "21000"),
        ("command cannot affect row a second time", "21000"),
        ("cannot truncate a table referenced", "0A000"),
        (" is not a domain", "42809"),
        (" is not an enum", "42809"),
        ("\" is not a table", "42809"),
        ("\" is not a view", "42809"),
        ("\" is not a sequence", "42809"),
        ("cannot be cast automatically", "42804"),
        ("cannot alter type of a column used by", "0A000"),
        ("null values cannot be formatted", "22004"),
        ("format()", "22023"),
        ("format specifies argument", "22023"),
        ("field name must not be null", "22023"),
        ("field position must not be zero", "22023"),
        ("step size cannot equal zero", "22023"),
        ("argument list must have even number", "22023"),
        ("not recognized", "22023"),
        ("; change the tables that it reads instead", "55000"),
        ("cannot get array length", "22023"),
        ("cannot extract elements", "22023"),
        ("cannot delete from ", "22023"),
        ("cannot delete path ", "22023"),
        ("cannot set path", "22023"),
        ("cannot cast ", "42846"),
        ("not supported", "0A000"),
    ];
    by_part(message, &parts).or_else(|| match message.ends_with(" does not exist") {
        true => of_name(message),
        false => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn states_follow_from_texts() {
        for (message, state) in [
            ("syntax error at or near \"x\"", Some("42601")),
            (
                "column \"t.a\" must appear in the GROUP BY clause or be used in an aggregate \
                 function",
                Some("42803"),
            ),
            (
                "aggregate functions are not allowed in a recursive query's recursive term",
                Some("42P19"),
            ),
            (
                "LIMIT in a recursive query is not implemented",
                Some("0A000"),
            ),
            ("column t.a does not exist", Some("42703")),
            ("column \"a\" specified more than once", Some("42701")),
            ("type \"mood\" does not exist", Some("42704")),
            (
                "UNION types integer and text cannot be matched",
                Some("42804"),
            ),
            ("INSERT in WITH is not supported", Some("0A000")),
            ("relation \"t\" does not exist", None),
        ] {
            assert_eq!(of_statement(message), state, "{message}");
        }
        for (message, state) in [
            (
                "invalid input syntax for type integer: \"a\"",
                Some("22P02"),
            ),
            (
                "invalid input syntax for type timestamp: \"a\"",
                Some("22007"),
            ),
            ("date/time field value out of range: \"a\"", Some("22008")),
            ("invalid regular expression: \"(\"", Some("2201B")),
            ("index \"i\" does not exist", Some("42704")),
            ("\"mood\" is not a domain", Some("42809")),
            ("integer out of range", None),
        ] {
            assert_eq!(of_value(message), state, "{message}");
        }
    }
}
