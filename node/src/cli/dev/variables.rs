//! Parses the variables of a `.env` file.
//!
//! A value that is one word in a shell's terms is read with its quotes and escapes. Any other value
//! is text up to the end of its line. The crate `dotenvy` refuses such text, and drops the names of
//! unknown variables, which damages passwords.

const QUOTES: [char; 2] = ['\'', '"'];

/// Returns the value of a variable, if it exists.
type Lookup<'a> = &'a dyn Fn(&str) -> Option<String>;

/// Returns the names and values in the order of the file, or the number of an invalid line.
/// `$name` refers to a variable of the `environment`, or else to one of an earlier line.
pub fn parse(text: &str, environment: Lookup<'_>) -> Result<Vec<(String, String)>, usize> {
    let text = text.replace("\r\n", "\n");
    let mut variables: Vec<(String, String)> = Vec::new();
    let mut rest = text.trim_start();
    while !rest.is_empty() {
        if rest.starts_with('#') {
            rest = split_line(rest).1.trim_start();
            continue;
        }
        let lookup = |name: &str| {
            let earlier = variables.iter().rfind(|(other, _)| other == name);
            environment(name).or_else(|| earlier.map(|(_, value)| value.clone()))
        };
        let read = assignment(rest).and_then(|(name, after)| Some((name, value(after, &lookup)?)));
        let Some((name, (value, after))) = read else {
            return Err(text[..text.len() - rest.len()].matches('\n').count() + 1);
        };
        variables.push((name.to_owned(), value));
        rest = after.trim_start();
    }
    Ok(variables)
}

/// Returns the first line, and the text after it.
fn split_line(text: &str) -> (&str, &str) {
    text.split_once('\n').unwrap_or((text, ""))
}

/// Reads `NAME=` or `export NAME=`. Returns the name, and the text from the start of the value.
fn assignment(text: &str) -> Option<(&str, &str)> {
    let (head, _) = split_line(text).0.split_once('=')?;
    let words: Vec<&str> = head.split_whitespace().collect();
    let ([name] | ["export", name]) = words[..] else {
        return None;
    };
    let is_valid = name.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
        && name
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "_.".contains(c));
    let after = text[head.len() + 1..].trim_start_matches(|c: char| c.is_whitespace() && c != '\n');
    is_valid.then_some((name, after))
}

/// Returns the value at the start of a text, and the text after its last line.
fn value<'a>(text: &'a str, lookup: Lookup<'_>) -> Option<(String, &'a str)> {
    let (line, after_line) = split_line(text);
    if line.starts_with('#') {
        return Some((String::new(), after_line));
    }
    let word = word(text, lookup);
    if text.starts_with(QUOTES) {
        return word;
    }
    // The apostrophe in `Bob's` must not begin a quote that takes in the next variables.
    let is_entry = |line: &str| line.trim_start().starts_with('#') || assignment(line).is_some();
    let word = word.filter(|(_, after)| {
        let mut further = text[..text.len() - after.len()].lines().skip(1);
        !further.any(is_entry)
    });
    word.or_else(|| Some((plain(line, lookup), after_line)))
}

/// Reads a word with quotes and escapes, which only a comment may follow.
fn word<'a>(mut text: &'a str, lookup: Lookup<'_>) -> Option<(String, &'a str)> {
    let (mut value, mut quote) = (String::new(), None);
    while let Some(c) = take(&mut text) {
        match (c, quote) {
            _ if quote == Some(c) => quote = None,
            (_, Some('\'')) => value.push(c),
            ('$', _) => value.push_str(&reference(&mut text, lookup)),
            ('\\', _) => match take(&mut text)? {
                'n' => value.push('\n'),
                escaped @ ('\\' | '\'' | '"' | '$' | ' ') => value.push(escaped),
                _ => return None,
            },
            ('\'' | '"', None) => quote = Some(c),
            ('\n', None) => break,
            (_, None) if c.is_whitespace() => {
                let (rest, after) = split_line(text);
                let is_last = matches!(rest.trim_start().chars().next(), None | Some('#'));
                return is_last.then_some((value, after));
            }
            _ => value.push(c),
        }
    }
    quote.is_none().then_some((value, text))
}

/// Reads a line up to its comment. Only `$` and `\$` have a meaning in it.
fn plain(line: &str, lookup: Lookup<'_>) -> String {
    let mut marks = line.match_indices('#').map(|(at, _)| &line[..at]);
    let before_comment = marks.find(|before| before.ends_with(char::is_whitespace));
    let mut text = before_comment.unwrap_or(line).trim_end();
    let mut value = String::new();
    while let Some(c) = take(&mut text) {
        match c {
            '$' => value.push_str(&reference(&mut text, lookup)),
            '\\' if text.starts_with('$') => value.extend(take(&mut text)),
            _ => value.push(c),
        }
    }
    value
}

/// Takes the name after a `$` from the text, and returns its value. Without such a variable, it
/// takes nothing and returns `$`.
fn reference(text: &mut &str, lookup: Lookup<'_>) -> String {
    let all = *text;
    let braced = all.strip_prefix('{').and_then(|rest| rest.split_once('}'));
    let end = all.find(|c: char| !c.is_alphanumeric() && c != '_');
    let whole = all.split_at(end.unwrap_or(all.len()));
    for (name, after) in braced.into_iter().chain([whole]) {
        if let Some(value) = lookup(name) {
            *text = after;
            return value;
        }
    }
    "$".to_owned()
}

/// Removes the first character.
fn take(text: &mut &str) -> Option<char> {
    let first = text.chars().next()?;
    *text = &text[first.len_utf8()..];
    Some(first)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Vec<(String, String)>, usize> {
        parse(text, &|name| (name == "HOME").then(|| "/home".to_owned()))
    }

    /// Checks each value between other lines, which must keep theirs.
    fn assert_values(cases: &[(&str, &str)]) {
        for (typed, value) in cases {
            let file = format!("HOME=x\nA=a\nA_B=ab\nNONE=\nV={typed}\n# Ann's\nZ=\"z\"");
            for file in [file.replace('\n', "\r\n"), file] {
                let read = read(&file).unwrap();
                let values: Vec<&str> = read[4..].iter().map(|(_, value)| &**value).collect();
                assert_eq!(values, [*value, "z"], "{typed}");
            }
        }
    }

    #[test]
    fn quotes_escapes_and_variables_are_read() {
        assert_values(&[
            ("", ""),
            ("#none", ""),
            ("  x\t # it", "x"),
            ("x#y=z", "x#y=z"),
            (r#"'$A \n "' # it"#, r#"$A \n ""#),
            (r#"" $A # \n\"\\\$A'""#, " a # \n\"\\$A'"),
            (r#"a\ b"c d"'e'"#, "a bc de"),
            ("\"one\n# two\nB=3\"", "one\n# two\nB=3"),
            ("--key='one\ntwo'", "--key=one\ntwo"),
            ("$HOME/${A}b$A$NONE.${A_B}", "/home/aba.ab"),
            ("$A_suffix ${A}_suffix", "$A_suffix a_suffix"),
            ("$A b", "a b"),
        ]);
        let read = read(" export  a.b = 1\nexport=2").unwrap();
        assert_eq!(
            read,
            [("a.b", "1"), ("export", "2")].map(|(a, b)| (a.into(), b.into()))
        );
    }

    #[test]
    fn text_and_unknown_names_stay_as_typed() {
        let texts = [
            "ab$cd9",
            "${cd}$Z$$-$é${$",
            "$2b$10$N9qo8u",
            "My  Chat App",
            "Bob's app",
            "O'Brien",
            "It's Bob's \"app\" no#1",
            r"C:\Users\new",
        ];
        assert_values(&texts.map(|text| (text, text)));
        assert_values(&[
            ("My Chat App  # it's new", "My Chat App"),
            (r"in $HOME for \$A or $5", "in /home for $A or $5"),
            ("\"ab$cd9\"", "ab$cd9"),
            ("\"$A_B\"", "ab"),
        ]);
    }

    #[test]
    fn an_error_has_the_line_where_its_variable_begins() {
        for line in ["B", "B C=1", "1B=1", "=1", "B='open", "B=\"a\" b"] {
            assert_eq!(read(&format!("A='1\n'\n\n{line}\nC=1")), Err(4), "{line}");
        }
    }
}
