//! Caches parsed statements by their text, so that a repeated text is parsed only once or twice.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use quick_cache::Weighter;
use quick_cache::sync::Cache;
use types::erased::Erased;

use crate::statement::Statement;

/// The statements of one text, in order.
pub type Parsed = Arc<[Statement]>;

/// Maximum length of a short text.
const SHORT_MAX_BYTES: usize = 4 * 1024;
/// Maximum memory of all cached short texts and their statements. A statement can need 900 times as
/// much memory as its text.
const ALL_SHORT_MAX_BYTES: u64 = 64 << 20;
/// Number of short texts for which the cache reserves memory.
const SHORT_EXPECTED: usize = 2_000;
/// Maximum length of a cached long text. COPY inserts rows with texts of up to about this length.
const LONG_MAX_BYTES: usize = 96 * 1024;
/// Maximum memory of all cached long texts and their statements. Those of COPY need up to 5 MiB
/// each.
const ALL_LONG_MAX_BYTES: u64 = 32 << 20;
/// Number of long texts for which the cache reserves memory.
const LONG_EXPECTED: usize = 8;
/// Number of texts without parameters that the cache remembers after their first use.
const USED_ONCE_MAX: u64 = 4_096;

/// The statements of one text, with the memory that they hold.
#[derive(Clone, Debug)]
pub struct ParsedText {
    /// The statements.
    pub statements: Parsed,
    /// Their memory, in bytes.
    pub bytes: usize,
}

impl ParsedText {
    /// Parses a text.
    ///
    /// # Errors
    /// Those of [`super::parse`].
    pub fn new(text: &str) -> types::Result<ParsedText> {
        let before = heap::held();
        let statements: Parsed = super::parse(text)?.into();
        let held = heap::held().wrapping_sub(before);
        Ok(ParsedText {
            statements,
            bytes: usize::try_from(held).unwrap_or(0),
        })
    }
}

/// Gives each cached text the memory that it holds as its weight.
#[derive(Clone, Debug)]
struct ByMemory;

impl Weighter<String, ParsedText> for ByMemory {
    fn weight(&self, text: &String, parsed: &ParsedText) -> u64 {
        (text.len() + parsed.bytes) as u64
    }
}

/// A cache of parsed texts, which all requests of a node share. Long texts have a limit of their
/// own, so that they do not displace the short ones.
#[derive(Debug)]
pub struct StatementCache {
    short: Erased<Texts>,
    long: Erased<Texts>,
    /// Hashes of texts without parameters that were used once. The place of each depends on its
    /// value.
    used_once: Box<[AtomicU64]>,
}

type Texts = Cache<String, ParsedText, ByMemory>;

impl Default for StatementCache {
    fn default() -> StatementCache {
        let texts = |count, bytes| Erased::new(Cache::with_weighter(count, bytes, ByMemory));
        StatementCache {
            short: texts(SHORT_EXPECTED, ALL_SHORT_MAX_BYTES),
            long: texts(LONG_EXPECTED, ALL_LONG_MAX_BYTES),
            used_once: (0..USED_ONCE_MAX).map(|_| AtomicU64::default()).collect(),
        }
    }
}

impl StatementCache {
    /// Returns the statements of `text` if they are cached.
    pub fn get(&self, text: &str) -> Option<ParsedText> {
        self.texts(text.len()).get(text)
    }

    /// Caches the statements of `text`, and returns them. A text without parameters mostly contains
    /// values, and is not repeated. It is therefore cached only after its second use, and never if
    /// it is long.
    pub fn add(&self, text: &str, parsed: ParsedText) -> ParsedText {
        let length = text.len();
        let is_repeated = length <= LONG_MAX_BYTES
            && (text.contains("$1") || (length <= SHORT_MAX_BYTES && self.was_used(text)));
        // Passwords in plain text must not outlive their request.
        if is_repeated && !parsed.statements.iter().any(Statement::holds_password) {
            self.texts(length).insert(text.to_owned(), parsed.clone());
        }
        parsed
    }

    /// Returns true if the text was used before, and remembers this use. A few other texts can have
    /// displaced the earlier one.
    fn was_used(&self, text: &str) -> bool {
        let mut hasher = DefaultHasher::new();
        text.hash(&mut hasher);
        let hash = hasher.finish();
        let place = usize::try_from(hash % USED_ONCE_MAX).unwrap_or(0);
        self.used_once[place].swap(hash, Ordering::Relaxed) == hash
    }

    /// Returns the cached texts among which one with this length is.
    fn texts(&self, length: usize) -> &Texts {
        match length <= SHORT_MAX_BYTES {
            true => &self.short,
            false => &self.long,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(cache: &StatementCache, text: &str) -> Parsed {
        let cached = cache.get(text);
        cached
            .unwrap_or_else(|| cache.add(text, ParsedText::new(text).unwrap()))
            .statements
    }

    fn is_cached(text: &str) -> bool {
        let cache = StatementCache::default();
        parse(&cache, text);
        let second = parse(&cache, text);
        Arc::ptr_eq(&second, &parse(&cache, text))
    }

    #[test]
    fn a_text_without_parameters_is_cached_after_its_second_use() {
        let cache = StatementCache::default();
        for (text, is_cached_at_once) in [("SELECT 1", false), ("SELECT $1", true)] {
            let first = parse(&cache, text);
            let second = parse(&cache, text);
            assert_eq!(Arc::ptr_eq(&first, &second), is_cached_at_once, "{text}");
            assert!(Arc::ptr_eq(&second, &parse(&cache, text)), "{text}");
        }
    }

    #[test]
    fn a_long_text_is_cached_only_with_parameters() {
        let insert = |row: &str, count| {
            let rows = vec![row; count].join(", ");
            format!("INSERT INTO t VALUES {rows}")
        };
        assert!(is_cached(&insert("(1, 2)", 1)));
        assert!(!is_cached(&insert("(1, 2)", 2_000)));
        assert!(is_cached(&insert("($1, $2)", 2_000)));
        assert!(!is_cached(&insert("($1, $2)", 12_000)));
    }

    #[test]
    fn statements_with_passwords_are_not_cached() {
        let create = "CREATE USER bob WITH PASSWORD 'correct horse'";
        assert!(!is_cached(create));
        for block in [
            format!("BEGIN {create}; END"),
            format!("BEGIN IF true THEN BEGIN {create}; END; END IF; END"),
        ] {
            assert!(!is_cached(&format!("DO $$ {block} $$")), "{block}");
        }
        assert!(is_cached("DO $$ BEGIN DROP TABLE t; END $$"));
    }

    #[test]
    fn texts_in_use_stay_when_the_cache_is_full() {
        let cache = StatementCache::default();
        let first = parse(&cache, "SELECT $1");
        let before = heap::held();
        // Each text is short, but its statement takes about 100 KiB.
        let values = ", 1".repeat(100);
        for i in 1..=1_500 {
            parse(&cache, &format!("SELECT $1, {i}{values}"));
            parse(&cache, "SELECT $1");
        }
        let held = u64::try_from(heap::held() - before).unwrap();
        let expected = ALL_SHORT_MAX_BYTES / 2..=ALL_SHORT_MAX_BYTES + (1 << 20);
        assert!(expected.contains(&held), "{held}");
        assert!(Arc::ptr_eq(&first, &parse(&cache, "SELECT $1")));
    }
}
