//! Finds a file and reads its content.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::{FutureExt, Stream, TryStreamExt};
use storage::chunks::HEADER_BYTES;
use types::file::{FileId, FileRecord};
use types::ids::LogIndex;
use types::limits::{FILE_CHUNK_BYTES, STATEMENT_INLINE_STEPS};
use types::schema::User;
use types::{Error, ErrorCode, Result};
use utoipa::IntoParams;

use super::{Chunk, FileService};
use crate::auth::tokens::FileAddress;
use crate::requests::call::Call;
use crate::requests::handler::{CallContext, OpensStream};
use crate::requests::operation::{Access, Operation, Retry, Route, ServedBy};
use crate::sql::{RequestState, catch_panic};

/// Downloads a file, see [`DownloadRequest`].
pub const DOWNLOAD: &Operation = &Operation {
    number: 41,
    name: "download",
    summary: "Download a file of a row",
    routes: &[Route::get(api::paths::FILE)
        .reads()
        .query::<DownloadQuery>()],
    access: Access::AnyUser,
    served_by: ServedBy::ThisNode,
    retry: Retry::Always,
};

/// Query parameters of a download.
#[derive(Default, IntoParams)]
pub struct DownloadQuery {
    /// The user to whom the row belongs, for services that read a USER table. Default: the caller.
    pub user_id: Option<String>,
    /// A ticket for this file, in place of the header `Authorization`.
    pub ticket: Option<String>,
}

/// A request for a file, as the URL names it. Everybody who may read a row may read its files, also
/// after the row was deleted, as long as a message refers to them. A user whom policies bind needs
/// a visible row. The errors are `NOT_FOUND`, `FORBIDDEN`, `INVALID_INPUT`, and those of the
/// caller's token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DownloadRequest {
    /// Namespace of the table.
    pub namespace: String,
    /// Name of the table.
    pub table: String,
    /// Field `sub` of the cell that refers to the file.
    pub sub: String,
    /// Field `id` of the cell that refers to the file.
    pub id: String,
    /// See [`DownloadQuery::user_id`].
    pub user_id: Option<String>,
}

impl DownloadRequest {
    /// Returns the address for which a ticket must have been issued.
    pub fn address(&self) -> FileAddress {
        let names = [&self.namespace, &self.table, &self.sub, &self.id].map(String::as_str);
        FileAddress::new(names, self.user_id.as_deref())
    }
}

impl OpensStream for DownloadRequest {
    const OPERATION: &'static Operation = DOWNLOAD;
    type Service = FileService;
    type Stream = Download;

    async fn open(self, service: &FileService, context: CallContext<'_>) -> Result<Download> {
        service.find(context.call, self).await
    }
}

/// A file that the caller may read.
pub struct Download {
    service: FileService,
    user: Arc<User>,
    id: FileId,
    record: FileRecord,
    index: LogIndex,
}

/// A part of a file.
struct Part {
    chunk: Chunk,
    /// The bytes of the content in this chunk.
    range: Range<usize>,
}

impl FileService {
    async fn find(&self, call: &Call, request: DownloadRequest) -> Result<Download> {
        let view = self.consensus.view_for(call).await?;
        let session = self
            .planning
            .session(&view, call, &RequestState::default())?;
        let id = FileId::parse(&request.sub, &request.id).ok_or_else(|| {
            let message = format!("there is no file {}/{}", request.sub, request.id);
            Error::new(ErrorCode::NotFound, message)
        })?;
        let (user, state) = (Arc::clone(&session.user), view.state);
        let find = move || {
            let table = (request.namespace.as_str(), request.table.as_str());
            session.readable_file(&state, request.user_id.as_deref(), table, id)
        };
        // Policies can make the search as slow as a query.
        let here = || catch_panic(async { find() }).now_or_never();
        let done = sql::work::briefly(STATEMENT_INLINE_STEPS, here).flatten();
        let found = match done {
            Some(found) => found,
            None => {
                let work = catch_panic(async move { find() });
                Box::pin(self.statements.run(&user.name, call.deadline.at(), work)).await?
            }
        };
        let record: FileRecord = self.consensus.planned(found)?;
        if record.lost {
            let message = format!("file {id} was lost in a recovery of the cluster");
            return Err(Error::new(ErrorCode::NotFound, message));
        }
        Ok(Download {
            service: self.clone(),
            user,
            id,
            record,
            index: view.index,
        })
    }
}

impl Download {
    /// Returns the description of the file.
    pub fn record(&self) -> &FileRecord {
        &self.record
    }

    /// Returns the log index that the response reflects.
    pub fn index(&self) -> LogIndex {
        self.index
    }

    /// Reads a part of the content, chunk by chunk. The checksum of each chunk is checked before
    /// its first byte is returned.
    ///
    /// # Errors
    /// `CLUSTER_UNAVAILABLE` if no node that responds has the first chunk of the range. The stream
    /// ends with an error if one of the others is missing.
    pub async fn read(self, range: Range<u64>) -> Result<impl Stream<Item = Result<Bytes>>> {
        let mut parts = parts(self.id, &self.record, range).into_iter();
        let (service, user) = (self.service, self.user);
        let first = match parts.next() {
            Some(part) => Some(service.part(&user.name, part).await?),
            None => None,
        };
        let first = futures::stream::iter(first.map(Ok));
        let rest = futures::stream::iter(parts.map(Ok));
        let rest = rest.and_then(move |part| {
            let (service, user) = (service.clone(), Arc::clone(&user));
            async move { service.part(&user.name, part).await }
        });
        Ok(futures::StreamExt::chain(first, rest))
    }
}

impl FileService {
    async fn part(&self, user: &str, Part { chunk, range }: Part) -> Result<Bytes> {
        let bytes = self.chunk(user, chunk).await?;
        let range = HEADER_BYTES + range.start..HEADER_BYTES + range.end;
        if range.end > bytes.len() {
            let message = "a part of the file is shorter than it should be";
            return Err(Error::new(ErrorCode::InternalError, message));
        }
        Ok(bytes.slice(range))
    }
}

/// Returns the parts of the chunks that contain a range of the content.
fn parts(id: FileId, record: &FileRecord, range: Range<u64>) -> Vec<Part> {
    let size = FILE_CHUNK_BYTES as u64;
    let starts = (0..).step_by(FILE_CHUNK_BYTES);
    let within = |at: u64, start: u64| {
        // At most the size of a chunk, so it fits.
        usize::try_from(at.clamp(start, start + size) - start).unwrap_or(FILE_CHUNK_BYTES)
    };
    let part = |(chunk, start): (Chunk, u64)| Part {
        chunk,
        range: within(range.start, start)..within(range.end.min(record.size), start),
    };
    let parts = Chunk::all(id, record).zip(starts).map(part);
    parts.filter(|part| !part.range.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_covers_parts_of_chunks() {
        const CHUNK: u64 = FILE_CHUNK_BYTES as u64;
        let names = [[1_u8; 32], [2; 32], [3; 32]];
        let record = FileRecord {
            size: 2 * CHUNK + 5,
            chunks: names.concat().into(),
            ..FileRecord::default()
        };
        let covered = |range: Range<u64>| -> Vec<(u8, Range<usize>)> {
            let (period, number) = (1, [1; 16]);
            let parts = parts(FileId { period, number }, &record, range).into_iter();
            parts.map(|part| (part.chunk.name[0], part.range)).collect()
        };
        let whole = 0..FILE_CHUNK_BYTES;
        assert_eq!(
            covered(0..record.size),
            [(1, whole.clone()), (2, whole.clone()), (3, 0..5)]
        );
        assert_eq!(covered(7..9), [(1, 7..9)]);
        assert_eq!(
            covered(CHUNK - 1..2 * CHUNK + 1),
            [
                (1, FILE_CHUNK_BYTES - 1..FILE_CHUNK_BYTES),
                (2, whole),
                (3, 0..1)
            ]
        );
        assert_eq!(covered(2 * CHUNK + 4..u64::MAX), [(3, 4..5)]);
        assert!(covered(5..5).is_empty());
    }
}
