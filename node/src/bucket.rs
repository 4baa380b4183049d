//! Gives the service access to the location of `files_to`, with the client that backups use.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{Error, ObjectStore, ObjectStoreExt, RetryConfig};
use service::files::{BUCKET_TIMEOUT, Bucket};
use storage::chunks::HEADER_BYTES;
use types::limits::FILE_CHUNK_BYTES;

use crate::backup::secrets::without_secrets;
use crate::backup::target;

struct Store {
    objects: Arc<dyn ObjectStore>,
    /// The directory of a `file` URL.
    directory: Option<PathBuf>,
}

/// Opens a location without accessing it.
pub fn open(url: &str) -> io::Result<Arc<dyn Bucket>> {
    let url = target::parse(url).map_err(|error| io::Error::other(error.to_string()))?;
    let directory = target::directory(&url);
    // Downloads should fail soon, and the leader repeats its work by itself.
    let retries = RetryConfig {
        max_retries: 2,
        retry_timeout: BUCKET_TIMEOUT / 2,
        ..RetryConfig::default()
    };
    let objects: Arc<dyn ObjectStore> = match &directory {
        Some(directory) => {
            let path = Path::from_absolute_path(directory).map_err(io::Error::other)?;
            let root = LocalFileSystem::new().with_fsync(true);
            Arc::new(PrefixStore::new(root, path))
        }
        None => target::bucket(&url, BUCKET_TIMEOUT, retries).map_err(failed)?,
    };
    Ok(Arc::new(Store { objects, directory }))
}

impl Bucket for Store {
    fn put(self: Arc<Self>, name: String, bytes: Bytes) -> BoxFuture<'static, io::Result<()>> {
        Box::pin(async move {
            let put = self.objects.put(&Path::from(name), bytes.into()).await;
            put.map(drop).map_err(failed)
        })
    }

    fn get(self: Arc<Self>, name: String) -> BoxFuture<'static, io::Result<Option<Bytes>>> {
        Box::pin(async move {
            let found = match self.objects.get(&Path::from(name.as_str())).await {
                Err(Error::NotFound { .. }) => return Ok(None),
                found => found.map_err(failed)?,
            };
            if found.meta.size > (HEADER_BYTES + FILE_CHUNK_BYTES) as u64 {
                return Err(io::Error::other(format!("the object {name} is too large")));
            }
            found.bytes().await.map(Some).map_err(failed)
        })
    }

    fn has(self: Arc<Self>, name: String) -> BoxFuture<'static, io::Result<bool>> {
        Box::pin(async move {
            match self.objects.head(&Path::from(name)).await {
                Ok(_) => Ok(true),
                Err(Error::NotFound { .. }) => Ok(false),
                Err(error) => Err(failed(error)),
            }
        })
    }

    fn delete(self: Arc<Self>, name: String) -> BoxFuture<'static, io::Result<()>> {
        Box::pin(async move {
            match self.objects.delete(&Path::from(name.as_str())).await {
                Ok(()) | Err(Error::NotFound { .. }) => {}
                Err(error) => return Err(failed(error)),
            }
            let Some(directory) = self.directory.clone() else {
                return Ok(());
            };
            // Each crash during a write leaves a numbered file, which `object_store` never lists.
            let remove = move || {
                let mut paths = (1_u32..).map(|number| directory.join(format!("{name}#{number}")));
                paths.try_for_each(std::fs::remove_file)
            };
            match tokio::task::spawn_blocking(remove).await? {
                Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
                result => result,
            }
        })
    }

    fn list(&self) -> BoxStream<'static, io::Result<String>> {
        let listed = self.objects.list(None).map_err(failed);
        listed.map_ok(|found| found.location.to_string()).boxed()
    }
}

fn failed(error: Error) -> io::Error {
    io::Error::other(without_secrets(&error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_object_in_a_directory_is_deleted_with_its_broken_writes() {
        let root = tempfile::tempdir().unwrap();
        let bucket = open(&format!("file://{}/new", root.path().display())).unwrap();
        let (name, bytes) = (|| "a/b".to_owned(), Bytes::from_static(b"content"));
        bucket.clone().put(name(), bytes.clone()).await.unwrap();
        let directory = root.path().join("new/a");
        std::fs::write(directory.join("b#1"), b"con").unwrap();
        let listed: Vec<String> = bucket.list().try_collect().await.unwrap();
        assert_eq!(listed, [name()]);
        for expected in [Some(bytes), None] {
            let exists = bucket.clone().has(name()).await.unwrap();
            assert_eq!(exists, expected.is_some());
            assert_eq!(bucket.clone().get(name()).await.unwrap(), expected);
            bucket.clone().delete(name()).await.unwrap();
        }
        assert_eq!(std::fs::read_dir(directory).unwrap().count(), 0);
    }
}
