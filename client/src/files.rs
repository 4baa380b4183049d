//! Files in rows.

use std::time::Duration;

use api::auth::{FileTicketRequest, TicketResponse};
use api::{Param, SqlRequest, SqlResponse, paths};
use bytes::Bytes;
use reqwest::multipart::{Form, Part};
use reqwest::{Body, Method, RequestBuilder};
use types::file::FileReference;

use crate::admin::query_value;
use crate::options::{Answer, RequestOptions, named};
use crate::send::{Call, OpenResponse, receive, root_cause};
use crate::{Client, Error};

/// Longest time to wait for the next bytes of a file. The node may have to ask all other nodes for
/// them, and wait up to 10 s for each.
const READ_TIMEOUT: Duration = Duration::from_secs(120);

/// A file that is sent with a statement.
#[derive(Debug)]
pub struct Upload {
    /// Name in the statement, which refers to the file as `FILE('name')`.
    pub name: String,
    /// Original name of the file, such as `photo.png`. The cell stores it.
    pub file_name: String,
    /// Media type, such as `image/png`.
    pub mime: String,
    /// The content: bytes, or a stream that is read while it is sent.
    pub content: Body,
}

/// An upload that can be sent several times.
#[derive(Debug)]
pub(crate) struct FileInMemory {
    name: String,
    file_name: String,
    mime: String,
    pub content: Bytes,
}

impl FileInMemory {
    /// Takes over the uploads, or returns them if the content of one is a stream.
    pub fn all(files: Vec<Upload>) -> Result<Vec<FileInMemory>, Vec<Upload>> {
        /// Lends the bytes of a body, which saves a copy.
        struct Content(Body);
        impl AsRef<[u8]> for Content {
            fn as_ref(&self) -> &[u8] {
                self.0.as_bytes().unwrap_or_default()
            }
        }
        if files.iter().any(|file| file.content.as_bytes().is_none()) {
            return Err(files);
        }
        let keep = |file: Upload| FileInMemory {
            name: file.name,
            file_name: file.file_name,
            mime: file.mime,
            content: Bytes::from_owner(Content(file.content)),
        };
        Ok(files.into_iter().map(keep).collect())
    }

    fn upload(&self) -> Upload {
        Upload {
            name: self.name.clone(),
            file_name: self.file_name.clone(),
            mime: self.mime.clone(),
            content: self.content.clone().into(),
        }
    }
}

/// The content of a file that is being received from a node.
#[derive(Debug)]
pub struct Download {
    url: String,
    response: OpenResponse,
    /// Longest time to wait for the next bytes.
    read_timeout: Duration,
}

impl Download {
    /// Returns the SHA-256 that the node has stored for the content, as hexadecimal digits. Returns
    /// none if a proxy has removed or replaced the header `ETag`.
    pub fn sha256(&self) -> Option<&str> {
        let tag = self.response.headers().get("etag")?.to_str().ok()?;
        let digest = tag.trim_start_matches("W/").trim_matches('"');
        (digest.len() == 64 && digest.bytes().all(|c| c.is_ascii_hexdigit())).then_some(digest)
    }

    /// Returns the next bytes, or none at the end.
    ///
    /// # Errors
    /// [`Error::Unknown`] if the connection broke, or if the node stopped sending.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        receive(&self.url, self.response.chunk(), self.read_timeout).await
    }
}

impl Client {
    /// Runs one statement that refers to a file. If its content is a stream, the request is sent
    /// only once, to the preferred node. Otherwise it is retried like any other.
    pub async fn sql_with_file(
        &self,
        sql: impl Into<String>,
        file: Upload,
        options: &RequestOptions,
    ) -> Result<Answer<SqlResponse>, Error> {
        self.execute_with_files(&SqlRequest::new(sql), vec![file], options)
            .await
    }

    /// Same as [`Client::sql_with_file`], for several files and with parameters.
    pub async fn execute_with_files(
        &self,
        request: &SqlRequest,
        files: Vec<Upload>,
        options: &RequestOptions,
    ) -> Result<Answer<SqlResponse>, Error> {
        match FileInMemory::all(files) {
            Ok(files) => self.send_form(request, &files, options).await,
            Err(files) => {
                let form = form(request, files)?;
                self.inner.upload(form_call(options), form).await
            }
        }
    }

    pub(crate) async fn send_form(
        &self,
        request: &SqlRequest,
        files: &[FileInMemory],
        options: &RequestOptions,
    ) -> Result<Answer<SqlResponse>, Error> {
        let attach = |builder: RequestBuilder, _: bool| {
            let files = files.iter().map(FileInMemory::upload).collect();
            Ok(builder.multipart(form(request, files)?))
        };
        self.inner.send_with(form_call(options), &attach).await
    }

    /// Downloads the file that a cell of a table refers to, and returns its content. `owner` is the
    /// owner of the row if that is another user.
    pub async fn download(
        &self,
        namespace: &str,
        table: &str,
        file: &FileReference,
        owner: Option<&str>,
    ) -> Result<Vec<u8>, Error> {
        let mut tries = self.urls().len();
        loop {
            let mut download = self.open_file(namespace, table, file, owner).await?;
            let mut content = Vec::new();
            tries -= 1;
            loop {
                match download.next().await {
                    Ok(Some(bytes)) => content.extend_from_slice(&bytes),
                    Ok(None) => return Ok(content),
                    // The node has failed within the file, so begin again on another one.
                    Err(_) if tries > 0 => break,
                    Err(error) => return Err(error),
                }
            }
        }
    }

    /// Same as [`Client::download`], for files that do not fit into memory.
    pub async fn open_file(
        &self,
        namespace: &str,
        table: &str,
        file: &FileReference,
        owner: Option<&str>,
    ) -> Result<Download, Error> {
        let path = file_path(namespace, table, file, owner)?;
        let options = RequestOptions::read();
        let call = Call {
            method: Method::GET,
            path: &path,
            body: None,
            options: &options,
            with_token: true,
            waits: Duration::ZERO,
        };
        let (url, response) = self.inner.open(call).await?;
        Ok(Download {
            url,
            response,
            read_timeout: READ_TIMEOUT,
        })
    }

    /// Returns a URL that downloads this file without a token, for at most five minutes. Each
    /// download checks the rights of this client's user. The arguments are those of
    /// [`Client::download`].
    pub async fn file_url(
        &self,
        namespace: &str,
        table: &str,
        file: &FileReference,
        owner: Option<&str>,
    ) -> Result<String, Error> {
        let path = file_path(namespace, table, file, owner)?;
        let mut request = FileTicketRequest::default();
        (request.namespace, request.table) = (namespace.into(), table.into());
        (request.sub, request.id) = (file.sub.clone(), file.id.clone());
        request.user_id = owner.map(str::to_owned);
        let options = RequestOptions::read();
        let issued = self.post(paths::AUTH_FILE_TICKET, &request, &options);
        let issued: Answer<TicketResponse> = issued.await?;
        let separator = if owner.is_some() { '&' } else { '?' };
        let (url, ticket) = (issued.url, issued.body.ticket);
        Ok(format!("{url}{path}{separator}ticket={ticket}"))
    }
}

/// Returns the path and the query of a download.
fn file_path(
    namespace: &str,
    table: &str,
    file: &FileReference,
    owner: Option<&str>,
) -> Result<String, Error> {
    let path = paths::file(&[namespace, table, &file.sub, &file.id].map(query_value));
    Ok(match owner {
        Some(owner) => format!("{path}?user_id={}", query_value(named(owner)?)),
        None => path,
    })
}

fn form(request: &SqlRequest, files: Vec<Upload>) -> Result<Form, Error> {
    let mut rest = request.clone();
    (rest.sql, rest.params, rest.namespace_id) = (None, None, None);
    rest.param_types.clear();
    if rest != SqlRequest::default() {
        let fields = "sql, params, param_types and namespace_id";
        return Err(Error::Configuration(format!(
            "a request with files can only have {fields}"
        )));
    }
    let mut form = Form::new().text("sql", request.text().to_owned());
    if let Some(params) = &request.params {
        let params: Vec<&str> = params.iter().map(Param::json).collect();
        form = form.text("params", format!("[{}]", params.join(",")));
    }
    if request.param_types.iter().any(Option::is_some) {
        let types = serde_json::Value::from(request.param_types.clone());
        form = form.text("param_types", types.to_string());
    }
    if let Some(namespace) = &request.namespace_id {
        form = form.text("namespace_id", namespace.clone());
    }
    for file in files {
        let part = Part::stream(file.content)
            .file_name(file.file_name)
            .mime_str(&file.mime)
            .map_err(|error| {
                let (mime, reason) = (&file.mime, root_cause(&error));
                Error::Configuration(format!("invalid media type {mime:?}: {reason}"))
            })?;
        form = form.part(format!("file:{}", file.name), part);
    }
    Ok(form)
}

fn form_call(options: &RequestOptions) -> Call<'_> {
    Call {
        method: Method::POST,
        path: paths::SQL,
        body: None,
        options,
        with_token: true,
        waits: Duration::ZERO,
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_download_ends_if_the_node_stops_sending() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let client = Client::builder().url(&url).token("a").build().unwrap();
        let node = async {
            let (mut socket, _) = listener.accept().await.unwrap();
            assert!(socket.read(&mut [0; 4096]).await.unwrap() > 0);
            let response = b"HTTP/1.1 200 OK\r\ncontent-length: 8\r\n\r\nhalf";
            socket.write_all(response).await.unwrap();
            socket
        };
        let file = FileReference {
            id: "1".to_owned(),
            sub: "2".to_owned(),
            name: "a".to_owned(),
            size: 8,
            mime: "text/plain".to_owned(),
            sha256: String::new(),
        };
        let (_open, opened) = tokio::join!(node, client.open_file("a", "b", &file, None));
        let mut download = opened.unwrap();
        download.read_timeout = Duration::from_millis(10);
        let error = loop {
            match download.next().await {
                Ok(chunk) => assert!(chunk.is_some(), "the content is not complete"),
                Err(error) => break error.to_string(),
            }
        };
        assert!(error.contains("the node stopped sending"), "{error}");
    }
}
