//! Reads the types of text search in all their forms, and converts texts to them.

use sql::search::{Dictionary, Form};
use types::opaque::search::Config;
use types::opaque::search::query_syntax::Dialect;
use types::opaque::{OpaqueType, OpaqueValue};

const TYPES: [OpaqueType; 2] = [OpaqueType::TSVECTOR, OpaqueType::TSQUERY];

pub fn run(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    let mut values = Vec::new();
    for of in TYPES {
        values.extend(OpaqueValue::parse(of, &text).ok());
        values.extend(OpaqueValue::from_binary(of, data));
        values.extend(OpaqueValue::from_bytes(of, data.to_vec()));
    }
    let mut dictionary = Dictionary::default();
    let mut add = |of, bytes| values.push(OpaqueValue::from_bytes(of, bytes).unwrap());
    if let Ok(document) = dictionary.document(Config::English, &text) {
        add(OpaqueType::TSVECTOR, document);
    }
    for dialect in [Dialect::Standard, Dialect::Web] {
        if let Ok(query) = dictionary.query(Config::English, Form::Parsed(dialect), &text) {
            add(OpaqueType::TSQUERY, query.to_bytes());
        }
    }
    for value in values {
        let (of, text) = (value.of(), value.to_string());
        assert_eq!(OpaqueValue::parse(of, &text).unwrap(), value);
        let binary = OpaqueValue::from_binary(of, &value.to_binary());
        assert_eq!(binary.as_ref(), Some(&value));
        assert_eq!(
            OpaqueValue::from_bytes(of, value.bytes().to_vec()),
            Some(value)
        );
    }
}

pub fn seeds() -> Vec<Vec<u8>> {
    let texts = [
        "\"the fat cats\" or -well-known café's",
        "a & (b & (c | (d | e)) & f) | (g <-> (h <-> i) | !(j & (k & l)))",
        "<a href=\"x\">-1.5e3</a> &amp; v1.2.3 me@example.com http://example.com:80/a ../b/c.txt",
    ];
    let samples = TYPES.into_iter().flat_map(|of| {
        let value = OpaqueValue::parse(of, of.definition().sample).unwrap();
        [
            value.to_string().into_bytes(),
            value.to_binary(),
            value.bytes().to_vec(),
        ]
    });
    samples.chain(texts.map(Vec::from)).collect()
}
