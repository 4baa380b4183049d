//! Reads SQL requests in the format `multipart/form-data`, which can contain files.
//!
//! The parts are `sql`, `params`, `param_types`, `namespace_id` and, for each `FILE('NAME')` in the
//! statement, `file:NAME`. A file is stored while it arrives, so it is never in memory as a whole.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use api::sql::SqlRequest;
use axum::body::{Body, Bytes};
use futures::stream::try_unfold;
use futures::{Stream, StreamExt};
use http_body_util::{BodyExt, Limited};
use hyper::body::Body as HttpBody;
use multer::{Field, Multipart};
use serde_json::value::{RawValue, to_raw_value};
use service::capacity::slots::{Pace, Slot};
use service::files::Upload;
use service::requests::call::Call;
use service::requests::dispatch::Dispatcher;
use service::state::consensus::too_late;
use tokio::sync::Notify;
use types::limits::{
    BODY_MAX_BYTES, BODY_SMALL_BYTES, FILE_CHUNK_BYTES, FILE_UPLOAD_MAX_MS, SQL_MAX_BYTES,
};
use types::{Error, ErrorCode, Result};

use super::call::Incoming;
use crate::limits::{self, LABEL_MAX_BYTES};

/// The part with this prefix and a name is the file `FILE('name')`.
const FILE_PREFIX: &str = "file:";

/// The fields of a SQL request, each as JSON.
type Fields = BTreeMap<String, Box<RawValue>>;

/// A SQL request that arrived as a form.
pub struct Form {
    /// The request as JSON, without its files.
    pub body: Bytes,
    /// The files, if there are any.
    pub upload: Option<Upload>,
    /// Time at which the client stops waiting for the result of the statement.
    pub deadline: Instant,
}

/// Reads a form from the body of a request, and stores its files.
///
/// # Errors
/// `INVALID_INPUT` if the form is malformed, `BODY_TOO_LARGE` if its texts are too long, and
/// `DEADLINE_EXCEEDED` if the client sends it too slowly. Also the errors of [`Slot::hold_file`]
/// and of storing the files.
pub async fn receive(
    incoming: &Incoming,
    boundary: String,
    body: &mut Body,
    slot: &mut Slot,
    dispatcher: &Dispatcher,
) -> Result<Form> {
    // Report a malformed header before the upload, and not after it.
    let Call {
        deadline,
        timeout_given,
        ..
    } = incoming.call(Bytes::new(), incoming.deadline()?)?;
    let until = match timeout_given {
        true => deadline.at(),
        false => Instant::now() + Duration::from_millis(FILE_UPLOAD_MAX_MS),
    };
    // A lock-out in the state of this node may be stale, so it counts only once the form holds
    // shared memory. A file has checked the account by then.
    let (user, holds_memory) = (slot.user().to_owned(), Notify::new());
    let receive = async {
        let locked_out = async {
            holds_memory.notified().await;
            dispatcher.until_locked_out(&user).await
        };
        tokio::select! {
            biased;
            error = locked_out => Err(error),
            read = read(incoming, boundary, body, slot, (dispatcher, &holds_memory)) => read,
        }
    };
    let received = tokio::time::timeout_at(until.into(), receive).await;
    let (request, upload) =
        received.unwrap_or_else(|_| Err(too_late("timed out while reading the request body")))?;
    let body = encoded(&request)?;
    slot.hold_body(body.len())?;
    Ok(Form {
        body: body.into(),
        upload,
        deadline: match timeout_given {
            true => deadline.at(),
            // The time for the statement begins after the upload.
            false => incoming.deadline()?,
        },
    })
}

/// Returns the request as JSON. These bytes must never change, because their hash is stored with an
/// idempotency key. If the fields are invalid, the SQL service reports that.
fn encoded(fields: &Fields) -> Result<Vec<u8>> {
    let given = serde_json::to_vec(fields).map_err(|error| malformed(&error))?;
    match serde_json::from_slice::<SqlRequest>(&given) {
        Ok(request) => serde_json::to_vec(&request).map_err(|error| malformed(&error)),
        Err(_) => Ok(given),
    }
}

async fn read(
    incoming: &Incoming,
    boundary: String,
    body: &mut Body,
    slot: &mut Slot,
    (dispatcher, holds_memory): (&Dispatcher, &Notify),
) -> Result<(Fields, Option<Upload>)> {
    let ahead = &Ahead {
        bytes: AtomicUsize::new(0),
        pace: slot.pace(Duration::from_millis(limits::FILE_UPLOAD_IDLE_MAX_MS)),
    };
    let source = ReadAhead {
        body: &mut *body,
        ahead,
    };
    let mut form = Multipart::new(source, boundary);
    let mut request = Fields::new();
    set_part(&mut request, "sql", String::new())?;
    let mut upload: Option<Upload> = None;
    let mut text_bytes = 0;
    while let Some(mut part) = next(ahead, |cx| form.poll_next_field(cx)).await? {
        let part_name = part.name().unwrap_or_default().to_owned();
        if let Some(name) = part_name.strip_prefix(FILE_PREFIX) {
            let mut files = match upload.take() {
                Some(files) => files,
                None => {
                    let most = limits::FILE_UPLOAD_CHUNKS * FILE_CHUNK_BYTES;
                    slot.hold_file(incoming.content_length().unwrap_or(most).min(most))?;
                    let deadline = incoming.deadline()?;
                    let files = dispatcher.receive_files(slot.user(), deadline).await?;
                    holds_memory.notify_one();
                    files
                }
            };
            if files.has(name) {
                return Err(malformed(&format!("the part {part_name} occurs twice")));
            }
            if files.parts().count() == limits::FILES_PER_REQUEST_MAX {
                let most = limits::FILES_PER_REQUEST_MAX;
                return Err(malformed(&format!("there are more than {most} files")));
            }
            let (file_name, mime) = labels(&part, name)?;
            let content = try_unfold(part, |mut part| async move {
                let bytes = chunk(ahead, &mut part).await?;
                Ok::<_, Error>(bytes.map(|bytes| (bytes, part)))
            });
            files.add(name.to_owned(), file_name, mime, content).await?;
            upload = Some(files);
            continue;
        }
        let mut text = Vec::new();
        while let Some(bytes) = chunk(ahead, &mut part).await? {
            text_bytes += bytes.len();
            if text_bytes > BODY_MAX_BYTES {
                let most = BODY_MAX_BYTES;
                let message =
                    format!("the request is too large: the limit without files is {most} bytes");
                return Err(Error::new(ErrorCode::BodyTooLarge, message));
            }
            slot.hold_body(text_bytes)?;
            if text_bytes > BODY_SMALL_BYTES {
                holds_memory.notify_one();
            }
            text.extend_from_slice(&bytes);
        }
        let text = String::from_utf8(text);
        let text = text.map_err(|_| malformed(&format!("the part {part_name} is not UTF-8")))?;
        set_part(&mut request, &part_name, text)?;
    }
    drop(form);
    read_rest(body, &ahead.pace).await?;
    Ok((request, upload))
}

/// Adds a part that is no file to the request. The SQL service reads the values in it.
fn set_part(request: &mut Fields, name: &str, text: String) -> Result<()> {
    let json = match name {
        "sql" if text.len() > SQL_MAX_BYTES => {
            let message = format!("the SQL text is longer than {SQL_MAX_BYTES} bytes");
            return Err(Error::new(ErrorCode::InvalidSql, message));
        }
        "sql" | "namespace_id" => to_raw_value(&text),
        "params" | "json_params" | "param_types" => RawValue::from_string(text),
        _ => {
            return Err(malformed(&format!(
                "unknown part {name:?}; the parts are sql, params, param_types, json_params, \
                 namespace_id and file:NAME"
            )));
        }
    };
    let json = json.map_err(|error| malformed(&format!("the part {name}: {error}")))?;
    request.insert(name.to_owned(), json);
    Ok(())
}

/// Returns the name and the media type of a file. `part` is its name in the statement.
fn labels(field: &Field<'_>, part: &str) -> Result<(String, String)> {
    let name = field.file_name().filter(|name| !name.is_empty());
    let name = name.unwrap_or(part).to_owned();
    let mime = field.content_type().map(ToString::to_string);
    let mime = mime.unwrap_or_else(|| "application/octet-stream".to_owned());
    if name.len().max(mime.len()) > LABEL_MAX_BYTES {
        let message = format!("the name or type of file {part} exceeds {LABEL_MAX_BYTES} bytes");
        return Err(malformed(&message));
    }
    Ok((name, mime))
}

/// Reads what follows the form, so that the connection can be used again.
async fn read_rest(body: &mut Body, pace: &Pace) -> Result<()> {
    let mut rest = Limited::new(body, limits::FORM_BUFFER_MAX_BYTES);
    while let Some(frame) = pace.wait_for(rest.frame()).await? {
        frame.map_err(|error| malformed(&error))?;
    }
    Ok(())
}

/// Returns the next bytes of a part, or `None` at its end.
async fn chunk(ahead: &Ahead, part: &mut Field<'_>) -> Result<Option<Bytes>> {
    let polled = |cx: &mut Context<'_>| part.poll_next_unpin(cx).map(Option::transpose);
    let bytes = next(ahead, polled).await?;
    let length = bytes.as_ref().map_or(0, Bytes::len);
    ahead.bytes.fetch_sub(length, Ordering::Relaxed);
    ahead.pace.moved(length);
    Ok(bytes)
}

/// Waits for the parser's next result.
async fn next<T>(
    ahead: &Ahead,
    mut poll: impl FnMut(&mut Context<'_>) -> Poll<multer::Result<T>>,
) -> Result<T> {
    let polled = poll_fn(|cx| match poll(cx) {
        // The parser needs more data than its buffer may hold, so it would wait forever.
        Poll::Pending if is_full(ahead) => Poll::Ready(Err(malformed("a header is too long"))),
        polled => polled.map_err(|error| malformed(&error)),
    });
    ahead.pace.wait_for(polled).await?
}

fn malformed(problem: &(impl std::fmt::Display + ?Sized)) -> Error {
    Error::new(ErrorCode::InvalidInput, format!("invalid form: {problem}"))
}

/// Passes the data of a body to the parser. The parser buffers everything that it receives, so this
/// stream pauses while the buffer is full.
struct ReadAhead<'a> {
    body: &'a mut Body,
    ahead: &'a Ahead,
}

/// The progress of a form.
struct Ahead {
    /// Number of bytes in the parser's buffer: received and not yet returned.
    bytes: AtomicUsize,
    pace: Pace,
}

fn is_full(ahead: &Ahead) -> bool {
    ahead.bytes.load(Ordering::Relaxed) >= limits::FORM_BUFFER_MAX_BYTES
}

impl Stream for ReadAhead<'_> {
    type Item = Result<Bytes, axum::Error>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            if is_full(self.ahead) {
                return Poll::Pending;
            }
            let frame = match ready!(Pin::new(&mut *self.body).poll_frame(cx)) {
                Some(Ok(frame)) => frame,
                Some(Err(error)) => return Poll::Ready(Some(Err(error))),
                None => return Poll::Ready(None),
            };
            // Trailers are ignored.
            if let Ok(data) = frame.into_data() {
                self.ahead.bytes.fetch_add(data.len(), Ordering::Relaxed);
                return Poll::Ready(Some(Ok(data)));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_of_a_form_are_frozen() {
        let mut fields = Fields::new();
        for (name, text) in [
            ("namespace_id", "app"),
            ("json_params", "[]"),
            ("param_types", r#"[null, "JSON"]"#),
            ("params", r#"[1.50, {"a": 1}]"#),
            ("sql", "SELECT $1, $2"),
        ] {
            set_part(&mut fields, name, text.to_owned()).unwrap();
        }
        let expected = concat!(
            r#"{"sql":"SELECT $1, $2","params":[1.50,{"a": 1}],"#,
            r#""param_types":[null,"JSON"],"namespace_id":"app"}"#
        );
        assert_eq!(encoded(&fields).unwrap(), expected.as_bytes());
    }
}
