use super::*;
use crate::Engine;
use crate::check::under;
use crate::memory::MemoryEngine;

const AT: Version = Version {
    index: 1,
    ordinal: 0,
};

fn key(row: &[u8]) -> Vec<u8> {
    [&rows::index_owner_prefix(Kind::Search, 7, 3, None), row].concat()
}

fn words(row: &[u8], text: &str) -> Vec<u8> {
    text_value(&key(row), row, text.split_whitespace().map(str::as_bytes))
}

fn write(batch: &mut Batch, row: &[u8], text: Option<&str>, mut budget: usize) {
    let after = text.map(|text| words(row, text));
    follow(batch, AT, (&key(row), after.as_deref()), &mut budget).unwrap();
    match after {
        Some(after) => batch.put(key(row), [&AT.to_bytes()[..], &after].concat()),
        None => batch.delete(key(row)),
    }
}

fn keys(batch: &Batch, kind: Kind) -> Vec<Vec<u8>> {
    under(batch, &kind.prefix())
        .map(|pair| pair.unwrap().0)
        .collect()
}

#[test]
fn the_bytes_are_frozen() {
    let mut batch = Batch::new(MemoryEngine::new().snapshot());
    write(&mut batch, b"r", Some("cat"), 1);
    write(&mut batch, b"r", Some("dog"), 0);
    assert_eq!(
        keys(&batch, Kind::Search),
        [b"\0\x01\x3b\0\0\0\x07\0\0\0\x03\0r"]
    );
    assert_eq!(
        keys(&batch, Kind::Posting),
        [b"\0\x01\x3c\0\0\0\x07\0\0\0\x03\0cat\0r"]
    );
    assert_eq!(
        keys(&batch, Kind::Pending),
        [b"\0\x01\x3d\0\0\0\x07\0\0\0\x03\0r"]
    );
    assert_eq!(words(b"r", "b a b"), b"\0\x01\x01a\0b\0");
    assert_eq!(size(&key(b"r"), &words(b"r", "b a b")), 86);
    assert_eq!(vector_value(b"r", b"code"), b"\0\x01\0code");
    assert_eq!(words(&[1; 512], "b a"), b"\x02\0\x01\0");
}

#[test]
fn postings_follow_any_three_writes_at_once_or_later() {
    let texts = [None, Some(""), Some("a b"), Some("b c d")];
    for case in 0..512 {
        let mut batch = Batch::new(MemoryEngine::new().snapshot());
        write(&mut batch, b"q", Some("a"), 0);
        for step in [case % 8, case / 8 % 8, case / 64] {
            write(&mut batch, b"r", texts[step / 2], step % 2);
            assert_eq!(check(&batch).unwrap(), [""; 0], "{case}");
        }
        for left in (0..keys(&batch, Kind::Pending).len()).rev() {
            catch_up(&mut batch, AT, 1).unwrap();
            assert_eq!(keys(&batch, Kind::Pending).len(), left, "{case}");
            assert_eq!(check(&batch).unwrap(), [""; 0], "{case}");
        }
        assert_eq!(keys(&batch, Kind::Posting).len(), [1, 1, 3, 4][case / 128]);
    }
}
