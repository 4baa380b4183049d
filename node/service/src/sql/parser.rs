//! Parses the texts of requests within the memory of their users. A syntax tree can be 900 times as
//! large as its text, so a request that finds no room drops its trees, waits, and parses again.

use std::sync::Arc;
use std::time::Instant;

use sql::{ParsedText, StatementCache};
use types::limits::SQL_INLINE_MAX_BYTES;
use types::{Error, ErrorCode, Result};

use super::threads::StatementThreads;
use super::trees::{HeldTrees, Trees};
use super::values::bound::BoundPart;
use crate::capacity::memory::Pool;
use crate::capacity::reserve::Roles;
use crate::limits::{TREES_MAX_BYTES, TREES_SHARED_BYTES, TREES_SMALL_BYTES};

/// The SQL of a request.
#[derive(Clone, Copy)]
pub(super) enum Texts<'a> {
    /// A text with any number of statements.
    One(&'a str),
    /// Texts with one statement each.
    Parts(&'a [BoundPart]),
}

/// Parses for all requests of a node.
pub(super) struct Parser {
    cache: Arc<StatementCache>,
    /// Threads for long texts.
    pub threads: StatementThreads,
    memory: Pool,
    held: HeldTrees,
}

impl Parser {
    pub fn new(threads: StatementThreads, roles: Roles) -> Parser {
        Parser {
            cache: Arc::default(),
            threads,
            memory: Pool::new(TREES_MAX_BYTES, roles),
            held: HeldTrees::default(),
        }
    }

    /// Returns the statements of a request.
    ///
    /// # Errors
    /// `INVALID_SQL`, `EMPTY_SQL`, `RATE_LIMIT_EXCEEDED` without memory at the deadline, and those
    /// of [`StatementThreads::run`] for a long text.
    pub async fn parse(
        &self,
        texts: Texts<'_>,
        (user, deadline): (&str, Instant),
    ) -> Result<Trees> {
        let ParsedText {
            mut statements,
            bytes,
        } = self.read(texts, user, deadline).await?;
        if bytes <= TREES_SMALL_BYTES {
            return Ok(statements.into());
        }
        let source = match texts {
            Texts::One(text) if bytes >= TREES_SHARED_BYTES => Some((user, text)),
            Texts::One(_) | Texts::Parts(_) => None,
        };
        let mut charge = self.memory.charge(user);
        if let Err(refused) = charge.resize(bytes) {
            drop(statements);
            if let Some(shared) = source.and_then(|source| self.held.find(source)) {
                return Ok(shared);
            }
            let room = tokio::time::timeout_at(deadline.into(), charge.wait_for(bytes));
            room.await.map_err(|_| refused)?;
            statements = self.read(texts, user, deadline).await?.statements;
        }
        Ok(self.held.hold(statements, charge, source))
    }

    /// Parses the texts, or finds them in the cache. Long ones are parsed on their own thread.
    async fn read(&self, texts: Texts<'_>, user: &str, deadline: Instant) -> Result<ParsedText> {
        match texts {
            Texts::One(text) if text.len() <= SQL_INLINE_MAX_BYTES => one(&self.cache, text),
            Texts::One(text) => {
                if let Some(cached) = self.cache.get(text) {
                    return Ok(cached);
                }
                let (cache, text) = (Arc::clone(&self.cache), text.to_owned());
                let parse = async move { one(&cache, &text) };
                self.threads.run(user, deadline, parse).await?
            }
            Texts::Parts(parts) => {
                let texts: Vec<&str> = parts.iter().map(|part| part.text.as_str()).collect();
                if texts.iter().map(|text| text.len()).sum::<usize>() <= SQL_INLINE_MAX_BYTES {
                    return each(&self.cache, &texts);
                }
                let texts: Vec<String> = texts.into_iter().map(str::to_owned).collect();
                let cache = Arc::clone(&self.cache);
                let parse = async move { each(&cache, &texts) };
                self.threads.run(user, deadline, parse).await?
            }
        }
    }
}

fn one(cache: &StatementCache, text: &str) -> Result<ParsedText> {
    match cache.get(text) {
        Some(cached) => Ok(cached),
        None => Ok(cache.add(text, ParsedText::new(text)?)),
    }
}

/// Parses texts with one statement each.
fn each(cache: &StatementCache, texts: &[impl AsRef<str>]) -> Result<ParsedText> {
    let (mut statements, mut bytes) = (Vec::with_capacity(texts.len()), 0);
    for (at, text) in (0..).zip(texts) {
        let parsed = one(cache, text.as_ref()).map_err(|error| error.at_statement(at))?;
        let [statement] = &*parsed.statements else {
            let message = "each element of statements must be a single statement";
            return Err(Error::new(ErrorCode::InvalidSql, message).at_statement(at));
        };
        statements.push(statement.clone());
        bytes += parsed.bytes;
    }
    let statements = statements.into();
    Ok(ParsedText { statements, bytes })
}
