//! Caches what the binder has derived from a query, for as long as the definitions that it has read
//! are unchanged.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::hash::{BuildHasher, Hash, Hasher};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use foldhash::quality::RandomState;
use quick_cache::Weighter;
use quick_cache::sync::Cache;
use sql_catalog::catalog::{Catalog, Found};
use sql_catalog::failure::Result;
use sql_catalog::session::{Param, Session};
use sql_catalog::user_types::UserTypes;
use sql_catalog::work;
use sql_functions::time_zone::{self, TimeZone};
use sql_functions::values::datetime::zone_data::ZoneData;
use sql_syntax::param::TypeText;
use sqlparser::ast::Query;
use storage::{Direction, KeyRange, Read, Scan, Snapshot};
use types::erased::Erased;
use types::schema::{Namespace, Role};

use crate::corrections::rewrite::slots::Kind;
use crate::limits::{KEPT_MAX_BYTES, KEPT_QUERY_MAX_BYTES};

/// Number of queries for which a cache reserves memory.
const QUERIES_EXPECTED: usize = 1_000;

/// Everything beside the query and the definitions that the binder can use. The binder's session
/// and time zone are made from this value, so it can read nothing that the key lacks.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Setting {
    params: Vec<(Kind, Option<TypeText>)>,
    /// The namespaces for names without one.
    path: Vec<String>,
    temporary: Option<Temporary>,
    zone: (TimeZone, &'static str),
}

/// The namespace of a session's temporary tables, which compares by its key and version.
#[derive(Debug)]
struct Temporary(Arc<Found<Namespace>>);

impl PartialEq for Temporary {
    fn eq(&self, other: &Temporary) -> bool {
        (&self.0.key, self.0.version) == (&other.0.key, other.0.version)
    }
}

impl Eq for Temporary {}

impl Hash for Temporary {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.0.key.hash(hasher);
    }
}

/// The stored values that the binder has read, by their keys.
type Definitions = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

struct Entry<T> {
    query: Query,
    setting: Setting,
    definitions: Definitions,
    /// `None` if nothing can be derived for all users and values.
    derived: Option<Arc<T>>,
}

/// An entry, and the memory that it holds.
type Weighed<T> = (Erased<Entry<T>>, usize);

#[derive(Clone)]
struct ByMemory;

impl<T> Weighter<u64, Weighed<T>> for ByMemory {
    fn weight(&self, _hash: &u64, (_, bytes): &Weighed<T>) -> u64 {
        *bytes as u64 + 1
    }
}

/// Derives something from a query. It gets a snapshot that records reads, and a session of nobody.
pub type Derive<'a, T> = &'a dyn Fn(&Arc<dyn Snapshot>, &Session<'_>) -> Option<T>;

/// A cache of what has been derived from queries.
pub struct Kept<T> {
    entries: Cache<u64, Weighed<T>, ByMemory>,
    hasher: RandomState,
}

impl<T> Default for Kept<T> {
    fn default() -> Kept<T> {
        Kept {
            entries: Cache::with_weighter(QUERIES_EXPECTED, KEPT_MAX_BYTES as u64, ByMemory),
            hasher: RandomState::default(),
        }
    }
}

impl<T: Send + Sync + 'static> Kept<T> {
    /// Returns the result of `derive` for a query, or `None` if it has none that can be kept.
    ///
    /// # Errors
    /// Those of the storage and of [`work::long`].
    pub fn get(
        &self,
        (read, catalog): (&Arc<dyn Snapshot>, &Catalog),
        (query, params): (&Query, &[Param]),
        session: &Session<'_>,
        derive: Derive<'_, T>,
    ) -> Result<Option<Arc<T>>> {
        let kind = |param: &Param| (Kind::of(&param.value), param.declared.clone());
        let setting = Setting {
            params: params.iter().map(kind).collect(),
            path: session.namespaces().map(str::to_owned).collect(),
            temporary: session.temporary.cloned().map(Temporary),
            zone: (TimeZone::of_thread(), ZoneData::in_use().name()),
        };
        let hash = self.hasher.hash_one((query, &setting));
        if let Some((entry, _)) = self.entries.get(&hash)
            && entry.setting == setting
            && entry.query == *query
            && are_current(&entry.definitions, &**read)?
        {
            return Ok(entry.derived.clone());
        }
        work::long()?;
        let ((entry, is_repeatable), bytes) = work::with_size(|| {
            let recorder = Arc::new(Recorder::of(read));
            let recorded: Arc<dyn Snapshot> = recorder.clone();
            let types = UserTypes::new(&recorded, catalog);
            let nobody = Session {
                search_path: &setting.path,
                temporary: setting.temporary.as_ref().map(|of| &of.0),
                types: Some(&types),
                ..Session::new("", Role::System, 0)
            };
            let _zone = setting.zone.0.enter();
            let time_reads = time_zone::time_reads();
            let derived = derive(&recorded, &nobody);
            let derived = derived.filter(|_| time_zone::time_reads() == time_reads);
            let entry = Entry {
                query: query.clone(),
                setting,
                definitions: recorder.take(),
                derived: derived.map(Arc::new),
            };
            (entry, !recorder.is_incomplete.load(Ordering::Relaxed))
        });
        // The binder may have failed only because the statement was stopped.
        work::step(0)?;
        let derived = entry.derived.clone().filter(|_| is_repeatable);
        if is_repeatable && bytes <= KEPT_QUERY_MAX_BYTES {
            self.entries.insert(hash, (Erased::new(entry), bytes));
        }
        Ok(derived)
    }
}

fn are_current(definitions: &Definitions, read: &dyn Read) -> storage::Result<bool> {
    for (key, stored) in definitions {
        if read.lookup(key)?.as_deref() != stored.as_deref() {
            return Ok(false);
        }
    }
    Ok(true)
}

/// A snapshot that remembers the values which it has returned.
struct Recorder {
    read: Arc<dyn Snapshot>,
    seen: Mutex<Definitions>,
    /// True after a failure or a scan, whose results are not remembered.
    is_incomplete: AtomicBool,
}

impl Recorder {
    fn of(read: &Arc<dyn Snapshot>) -> Recorder {
        Recorder {
            read: Arc::clone(read),
            seen: Mutex::default(),
            is_incomplete: AtomicBool::new(false),
        }
    }

    fn take(&self) -> Definitions {
        std::mem::take(&mut self.seen.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl Read for Recorder {
    fn lookup(&self, key: &[u8]) -> storage::Result<Option<Cow<'_, [u8]>>> {
        let stored = self.read.lookup(key);
        match &stored {
            Ok(stored) => {
                let mut seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
                seen.insert(key.to_vec(), stored.as_deref().map(<[u8]>::to_vec));
            }
            Err(_) => self.is_incomplete.store(true, Ordering::Relaxed),
        }
        stored
    }

    fn scan<'a>(&'a self, range: &KeyRange, direction: Direction) -> Scan<'a> {
        self.is_incomplete.store(true, Ordering::Relaxed);
        self.read.scan(range, direction)
    }
}
