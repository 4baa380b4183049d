//! Requests in which two sizes meet, and the messages of PostgreSQL's protocol.

use serde_json::json;

use super::{BODY_BYTES, ELEMENTS, LONG_TOKENS, PARAM_BYTES, PARAMS, SQL_BYTES, STATEMENTS};
use crate::statements::files::{BOUNDARY, form};

const UNLISTED: usize = 0;
const PERMITTED: usize = 1;
/// The object ids of NUMERIC and of its arrays.
const NUMERIC: u32 = 1_700;
const NUMERICS: u32 = 1_231;
/// The number 1e996 in binary format.
const LARGE_NUMBER: [u8; 10] = [0, 1, 0, 249, 0, 0, 0, 0, 0, 1];

pub enum Request {
    Http {
        method: String,
        path: String,
        header: (&'static str, String),
        body: Vec<u8>,
    },
    /// Messages with their types.
    Postgres(Vec<(u8, Vec<u8>)>),
}

pub struct Case {
    pub name: String,
    /// Returns the request in which a size has this multiple of its limit.
    pub make: Box<dyn Fn(usize) -> Request>,
    /// The multiple and the user with which the gate sends it.
    pub in_gate: Option<(usize, usize)>,
}

impl Request {
    pub fn bytes(&self) -> usize {
        match self {
            Request::Http {
                path, header, body, ..
            } => path.len() + header.1.len() + body.len(),
            Request::Postgres(messages) => messages.iter().map(|(_, of)| of.len()).sum(),
        }
    }
}

impl Case {
    pub fn new(name: &str, make: impl Fn(usize) -> Request + 'static) -> Case {
        Case {
            name: name.to_owned(),
            make: Box::new(make),
            in_gate: None,
        }
    }

    fn in_gate(self, times: usize, user: usize) -> Case {
        let in_gate = Some((times, user));
        Case { in_gate, ..self }
    }
}

/// Returns copies of an element, with commas between them.
pub fn list(element: &str, count: usize) -> String {
    format!("{element},").repeat(count - 1) + element
}

fn post(path: &str, header: (&'static str, &str), body: impl Into<Vec<u8>>) -> Request {
    Request::Http {
        method: "POST".to_owned(),
        path: format!("/v1/api/{path}"),
        header: (header.0, header.1.to_owned()),
        body: body.into(),
    }
}

/// Returns a request with the longest deadline. A statement that times out finishes its step of
/// planning after the response, and its memory would count for the next request.
fn sql(body: String) -> Request {
    post("sql", ("Duet-Timeout-Ms", "600000"), body)
}

fn upload(form: Vec<u8>) -> Request {
    let kind = format!("multipart/form-data; boundary={BOUNDARY}");
    post("sql", ("Content-Type", &kind), form)
}

/// Returns a statement with this many parameters that grow when they are converted.
fn with_numbers(count: usize) -> String {
    let params = list("1e999", count);
    format!(r#"{{"sql": "SELECT $1", "params": [{params}]}}"#)
}

/// Returns a request whose keys combine a long text with many numbers.
fn with_keys(statement: &str, count: usize) -> Request {
    let params = json!(["x".repeat(PARAM_BYTES), Vec::from_iter(0..count)]);
    sql(json!({"sql": statement, "params": params}).to_string())
}

fn text(text: &str) -> Vec<u8> {
    [text.as_bytes(), &[0]].concat()
}

fn count(count: usize) -> [u8; 2] {
    u16::try_from(count).unwrap_or(u16::MAX).to_be_bytes()
}

fn sized(bytes: &[u8]) -> Vec<u8> {
    [&u32::try_from(bytes.len()).unwrap().to_be_bytes(), bytes].concat()
}

/// Returns the messages that run a statement with copies of a parameter in binary format.
fn bound(statement: &str, (oid, value): (u32, &[u8]), copies: usize) -> Request {
    let copies = copies.min(u16::MAX.into());
    let types = [&count(copies)[..], &oid.to_be_bytes().repeat(copies)].concat();
    let values = [&count(copies)[..], &sized(value).repeat(copies)].concat();
    Request::Postgres(vec![
        (b'P', [text(""), text(statement), types].concat()),
        (b'B', [&[0, 0, 0, 1, 0, 1][..], &values, &[0, 0]].concat()),
        (b'E', vec![0; 5]),
    ])
}

fn pairs() -> Vec<Case> {
    let select = "SELECT id FROM app.rows WHERE";
    let mut all = vec![
        Case::new("a file, and commas", |times| {
            upload(form(&",".repeat(SQL_BYTES * times.min(8)), &[("a", b"x")]))
        })
        .in_gate(10, UNLISTED),
        Case::new("statements, and numbers", |times| {
            let statements = list(&with_numbers(PARAMS), 2 * times);
            sql(format!(r#"{{"statements": [{statements}]}}"#))
        })
        .in_gate(10, UNLISTED),
        Case::new("statements, and types", |times| {
            let types = list("null", BODY_BYTES / STATEMENTS / 6);
            let one = format!(r#"{{"sql": "SELECT 1", "param_types": [{types}]}}"#);
            let statements = list(&one, STATEMENTS * times);
            sql(format!(r#"{{"statements": [{statements}]}}"#))
        }),
        Case::new("a streamed result, and numbers", |times| {
            let accept = ("Accept", "application/x-ndjson");
            post("sql", accept, with_numbers(PARAMS * times))
        }),
        Case::new("an array, and texts", |times| {
            let texts = list(r#""""#, BODY_BYTES / 30 * times);
            sql(format!(r#"{{"sql": "SELECT $1", "params": [[{texts}]]}}"#))
        }),
        Case::new("rows in memory, and numbers", |times| {
            let rows = list("[1e999]", PARAMS * times);
            let write =
                format!(r#"{{"table": "app.tokens", "columns": ["id"], "rows": [{rows}]}}"#);
            let body = format!(r#"{{"writes": [{write}]}}"#);
            post("tables/append", ("Accept", "*/*"), body)
        }),
        Case::new("a text, and a short list", move |times| {
            let ids = Vec::from_iter((0..200 * times).map(|id| id.to_string())).join(",");
            with_keys(
                &format!("{select} room = $1 AND id IN ({ids}) AND $2 <> ''"),
                1,
            )
        }),
        Case::new("branches", |times| {
            let branches = "WHEN id = 1 THEN -1 ".repeat(LONG_TOKENS / 7 * times);
            let query = format!("SELECT CASE {branches} END FROM app.rows");
            sql(json!({"sql": query}).to_string())
        }),
        Case::new("conditions", |times| {
            let conditions = "id=1 OR ".repeat(LONG_TOKENS / 4 * times);
            sql(json!({"sql": format!("SELECT {conditions} true FROM app.rows")}).to_string())
        }),
        Case::new("conditions, and bytes", |times| {
            let conditions = "a OR ".repeat(SQL_BYTES / 5 * times);
            sql(json!({"sql": format!("SELECT {conditions} a FROM app.none")}).to_string())
        }),
    ];
    for (name, statement) in [
        ("a text, and an array", "{} room = $1 AND id = ANY ($2)"),
        ("a bound, and an array", "{} body > $1 AND id = ANY ($2)"),
        (
            "an order, and keys",
            "{} room = $1 AND id = ANY ($2) ORDER BY id LIMIT 1",
        ),
        (
            "a write, and keys",
            "DELETE FROM app.rows WHERE room = $1 AND id = ANY ($2)",
        ),
    ] {
        let statement = statement.replace("{}", select);
        let case = Case::new(name, move |times| with_keys(&statement, ELEMENTS * times));
        all.push(case.in_gate(1, PERMITTED));
    }
    all
}

/// Returns an array in binary format.
fn large_numbers(length: usize) -> Vec<u8> {
    let head = [1, 0, NUMERIC, u32::try_from(length).unwrap(), 1];
    let elements = sized(&LARGE_NUMBER).repeat(length);
    [head.map(u32::to_be_bytes).concat(), elements].concat()
}

fn messages() -> Vec<Case> {
    let commas = |times: usize| format!("SELECT /**/ $1{}", ",".repeat(SQL_BYTES * times));
    let mut all = vec![
        Case::new("Query", move |times| {
            Request::Postgres(vec![(b'Q', text(&commas(times)))])
        })
        .in_gate(1, UNLISTED),
        Case::new("Parse", move |times| {
            bound(&commas(times), (NUMERIC, &[]), 1)
        }),
        Case::new("Bind, with numbers", |times| {
            bound("SELECT $1", (NUMERIC, &LARGE_NUMBER), PARAMS * times)
        }),
        Case::new("Bind, with an array of numbers", |times| {
            let array = large_numbers(ELEMENTS * times);
            bound("SELECT cardinality($1)", (NUMERICS, &array), 1)
        }),
        Case::new("CopyData, with an array of numbers", |times| {
            let head = b"PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0\0\x01";
            let row = [&head[..], &sized(&large_numbers(ELEMENTS * times))].concat();
            let copy = text("COPY app.lists FROM STDIN (FORMAT binary)");
            Request::Postgres(vec![(b'Q', copy), (b'd', row), (b'c', Vec::new())])
        }),
    ];
    for (kind, before, after) in [
        (b'D', "S", 1),
        (b'C', "P", 1),
        (b'E', "", 5),
        (b'P', "", 4),
        (b'B', "", 8),
        (b'F', "", 0),
        (b'H', "", 0),
        (b'S', "", 0),
        (b'p', "", 1),
        (b'd', "", 0),
        (b'c', "", 0),
        (b'f', "", 1),
    ] {
        let name = format!("the message {} with a long name", char::from(kind));
        all.push(Case::new(&name, move |times| {
            let content = before.to_owned() + &",".repeat(BODY_BYTES * times) + &"\0".repeat(after);
            let copy = (b'Q', text("COPY app.rows FROM STDIN (FORMAT csv)"));
            let first = b"dcf".contains(&kind).then_some(copy);
            Request::Postgres(first.into_iter().chain([(kind, content.into())]).collect())
        }));
    }
    all
}

pub fn all() -> Vec<Case> {
    pairs().into_iter().chain(messages()).collect()
}
