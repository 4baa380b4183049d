//! The target of backups, which is the place where they are stored: a directory, or a bucket of an
//! S3-compatible store.
//!
//! ```text
//! backups/<id>      the manifest of a backup; written last
//! parts/<sha256>    a part, compressed with zstd; its name is the hash of its uncompressed content
//! running/<name>    exists while a backup or a prune is running
//! log/<name>        a segment of an archived log, see `archive.rs`
//! log-files/<name>  the files that a segment adds to the state
//! ```
//! All backups share the parts. With a key, all files except the marks are encrypted (`seal.rs`).

use std::fmt::Display;
use std::path::Path as FilePath;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chrono::{DateTime, Utc};
use futures::TryStreamExt;
use indicatif::ProgressBar;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{
    ClientConfigKey, Error, GetOptions, ObjectStore, ObjectStoreExt, PutOptions, PutPayload,
    RetryConfig,
};
use sha2::{Digest, Sha256};
use tokio::task::spawn_blocking;
use url::Url;

use super::error::BackupError;
use super::progress;
use super::seal::{OVERHEAD_BYTES, Seal, is_sealed};
use super::secrets::{shown_url, without_secrets};
use crate::private;

/// Timeout of a request to an S3-compatible store. A slow connection needs this for a large part.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(300);
/// Largest file that is read into memory. The manifest of a backup of many TiB is smaller.
const FILE_MAX_BYTES: u64 = 1 << 30;

/// Reason why a file cannot be read without a key.
const SEALED: &str = "is encrypted; give its key with --key-file";

/// An open target. Clones are cheap.
#[derive(Clone, Debug)]
pub struct Target {
    store: Arc<dyn ObjectStore>,
    /// The URL for messages, without credentials.
    url: String,
    /// The key, if the target is encrypted.
    seal: Option<Arc<Seal>>,
    /// True if a node uses the target, and false for a command.
    is_of_node: bool,
}

/// The directories of a target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Directory {
    /// Manifests.
    Backups,
    /// Parts.
    Parts,
    /// Marks of running commands.
    Running,
    /// Segments of archived logs.
    Log,
    /// Files that the entries of archived logs add to the state.
    LogFiles,
}

/// A file in a target.
#[derive(Clone, Debug)]
pub struct Stored {
    /// Name of the file in its directory.
    pub name: String,
    /// Time of the last change.
    pub changed_at: DateTime<Utc>,
    /// Size of the file.
    pub bytes: u64,
}

impl Directory {
    fn path(self, name: &str) -> Path {
        Path::from(self.name()).join(name)
    }

    fn name(self) -> &'static str {
        match self {
            Directory::Backups => "backups",
            Directory::Parts => "parts",
            Directory::Running => "running",
            Directory::Log => "log",
            Directory::LogFiles => "log-files",
        }
    }
}

impl Target {
    /// Opens a target for a new backup. Creates the directory if it does not exist.
    pub fn create(url: &str) -> Result<Target, BackupError> {
        let parsed = parse(url)?;
        if let Some(directory) = directory(&parsed) {
            private::new_files();
            for own in [
                Directory::Backups,
                Directory::Parts,
                Directory::Log,
                Directory::LogFiles,
            ] {
                private::directory(&directory.join(own.name()));
            }
            std::fs::create_dir_all(&directory).map_err(|source| BackupError::File {
                path: directory,
                source,
            })?;
        }
        Target::open_parsed(&parsed)
    }

    /// Opens a target that has backups.
    pub fn open(url: &str) -> Result<Target, BackupError> {
        Target::open_parsed(&parse(url)?)
    }

    fn open_parsed(url: &Url) -> Result<Target, BackupError> {
        let shown = shown_url(url.as_str());
        let opened = match directory(url) {
            Some(directory) if !directory.is_dir() => {
                let message = format!("{shown}: there is no such directory");
                return Err(BackupError::Failed(message));
            }
            Some(directory) => LocalFileSystem::new_with_prefix(directory)
                .map(|store| Arc::new(store.with_fsync(true)) as Arc<dyn ObjectStore>),
            None => bucket(url, REQUEST_TIMEOUT, retries()),
        };
        Ok(Target {
            store: opened.map_err(|error| failed(&shown, &error))?,
            url: shown,
            seal: None,
            is_of_node: false,
        })
    }

    /// Returns the target with the encryption key in `file`, if there is one. With a key, the
    /// target encrypts all files that it writes, and refuses to read unencrypted ones.
    ///
    /// # Errors
    /// Those of [`Seal::read`].
    pub fn with_key(self, file: Option<&FilePath>) -> Result<Target, BackupError> {
        let seal = file.map(Seal::read).transpose()?;
        Ok(Target {
            seal: seal.map(Arc::new),
            ..self
        })
    }

    /// Returns the name of a part with this content: its SHA-256, or its HMAC if the target is
    /// encrypted.
    pub fn name_of(&self, content: &[u8]) -> String {
        match &self.seal {
            Some(seal) => seal.name_of(content),
            None => sha256(content),
        }
    }

    /// Returns the size of the file that has this content.
    pub fn size_of(&self, content: &[u8]) -> u64 {
        (content.len() + self.seal.as_ref().map_or(0, |_| OVERHEAD_BYTES)) as u64
    }

    /// Returns the same target, for a node. Its messages go to the node's log.
    #[must_use]
    pub fn of_node(self) -> Target {
        Target {
            is_of_node: true,
            ..self
        }
    }

    /// Reports an event, on standard error or in the node's log.
    pub fn note(&self, text: impl Display) {
        match self.is_of_node {
            true => tracing::info!("backup: {text}"),
            false => eprintln!("duet: {text}"),
        }
    }

    /// Reports a failure that does not end the work, on standard error or in the node's log.
    pub fn warn(&self, text: impl Display) {
        match self.is_of_node {
            true => tracing::warn!("backup: {text}"),
            false => eprintln!("duet: {text}"),
        }
    }

    /// Returns a progress bar that ends at `total`.
    pub fn bar(&self, total: u64) -> ProgressBar {
        match self.is_of_node {
            true => ProgressBar::hidden(),
            false => progress::bar(total),
        }
    }

    /// Returns the URL of the target for messages, without credentials.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Lists a directory.
    pub async fn list(&self, directory: Directory) -> Result<Vec<Stored>, BackupError> {
        let prefix = Path::from(directory.name());
        let listed = self.store.list(Some(&prefix)).map_ok(|found| Stored {
            name: found.location.filename().unwrap_or_default().to_owned(),
            changed_at: found.last_modified,
            bytes: found.size,
        });
        listed
            .try_collect()
            .await
            .map_err(|error| self.failed(&error))
    }

    /// Returns the content of a file, or none if it does not exist.
    pub async fn get(
        &self,
        directory: Directory,
        name: &str,
    ) -> Result<Option<Bytes>, BackupError> {
        let path = directory.path(name);
        let Some(bytes) = self.read(&path).await? else {
            return Ok(None);
        };
        let Some(seal) = self.seal.clone() else {
            return match is_sealed(&bytes) {
                true => Err(self.refused(&path, &SEALED)),
                false => Ok(Some(bytes)),
            };
        };
        let of = path.to_string();
        let opened = spawn_blocking(move || seal.open(&of, &bytes)).await;
        let opened = opened.map_err(|error| self.refused(&path, &error))?;
        let opened = opened.map_err(|reason| self.refused(&path, &reason))?;
        Ok(Some(opened.into()))
    }

    /// Checks that the newest backup is encrypted with the key of this target, or not encrypted if
    /// the target has no key. So a target never contains both encrypted and plain backups.
    pub async fn check_key(&self) -> Result<(), BackupError> {
        let stored = self.list(Directory::Backups).await?;
        let Some(newest) = stored.into_iter().map(|stored| stored.name).max() else {
            return Ok(());
        };
        let path = Directory::Backups.path(&newest);
        // Another command may have deleted the backup meanwhile.
        let Some(bytes) = self.read(&path).await? else {
            return Ok(());
        };
        match &self.seal {
            Some(seal) => match seal.after_id(&bytes) {
                Ok(_) => Ok(()),
                Err(reason) => Err(self.refused(&path, &reason)),
            },
            None if is_sealed(&bytes) => Err(self.refused(&path, &SEALED)),
            None => Ok(()),
        }
    }

    /// Returns a file as it is stored, or none if it does not exist.
    async fn read(&self, path: &Path) -> Result<Option<Bytes>, BackupError> {
        let found = match self.store.get_opts(path, GetOptions::default()).await {
            Ok(found) => found,
            Err(Error::NotFound { .. }) => return Ok(None),
            Err(error) => return Err(self.failed(&error)),
        };
        if found.meta.size > FILE_MAX_BYTES {
            let size = found.meta.size;
            let reason = format!("has {size} bytes, so it belongs to no backup");
            return Err(self.refused(path, &reason));
        }
        let bytes = found.bytes().await;
        bytes.map(Some).map_err(|error| self.failed(&error))
    }

    /// Writes a file, or replaces it. It is durable when this returns.
    pub async fn put(
        &self,
        directory: Directory,
        name: &str,
        bytes: Vec<u8>,
    ) -> Result<(), BackupError> {
        let path = directory.path(name);
        let bytes = match self
            .seal
            .clone()
            .filter(|_| directory != Directory::Running)
        {
            None => bytes,
            Some(seal) => {
                let of = path.to_string();
                let sealed = spawn_blocking(move || seal.seal(&of, bytes)).await;
                let sealed = sealed.ok().flatten();
                sealed.ok_or_else(|| self.refused(&path, &"cannot be encrypted"))?
            }
        };
        let payload = PutPayload::from(bytes);
        let put = self.store.put_opts(&path, payload, PutOptions::default());
        put.await.map(drop).map_err(|error| self.failed(&error))
    }

    /// Deletes a file, if it exists.
    pub async fn delete(&self, directory: Directory, name: &str) -> Result<(), BackupError> {
        match self.store.delete(&directory.path(name)).await {
            Ok(()) | Err(Error::NotFound { .. }) => Ok(()),
            Err(error) => Err(self.failed(&error)),
        }
    }

    fn refused(&self, path: &Path, reason: &dyn Display) -> BackupError {
        BackupError::Failed(format!("{}: {path} {reason}", self.url))
    }

    fn failed(&self, error: &Error) -> BackupError {
        failed(&self.url, error)
    }
}

/// Returns the SHA-256 of some bytes in hexadecimal digits.
pub fn sha256(bytes: &[u8]) -> String {
    let hash = Sha256::digest(bytes);
    hash.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn failed(url: &str, error: &Error) -> BackupError {
    BackupError::Failed(format!("{url}: {}", without_secrets(&error.to_string())))
}

/// Parses the URL of a directory or a bucket.
pub fn parse(url: &str) -> Result<Url, BackupError> {
    let wrong = |reason: &str| {
        let url = shown_url(url);
        let message = format!("{url}: {reason}; use file:///DIRECTORY or s3://BUCKET/PATH");
        BackupError::Usage(message)
    };
    let parsed = Url::parse(url).map_err(|error| wrong(&error.to_string()))?;
    match parsed.scheme() {
        "file" if directory(&parsed).is_some() => Ok(parsed),
        "s3" if parsed.has_host() => Ok(parsed),
        "file" | "s3" => Err(wrong("the URL is incomplete")),
        _ => Err(wrong("unknown kind of target")),
    }
}

/// Checks the URL of a target. Returns the reason why it is invalid.
pub fn check(url: &str) -> Result<(), String> {
    parse(url).map(drop).map_err(|error| error.to_string())
}

/// Returns the directory of a `file` URL, and none for other URLs.
pub fn directory(url: &Url) -> Option<std::path::PathBuf> {
    (url.scheme() == "file")
        .then(|| url.to_file_path().ok())
        .flatten()
}

/// Returns the rules for repeating requests to a bucket.
fn retries() -> RetryConfig {
    RetryConfig {
        // The time counts from the first attempt, which may have timed out.
        retry_timeout: 2 * REQUEST_TIMEOUT,
        ..RetryConfig::default()
    }
}

/// Opens a bucket. Credentials, region and endpoint come from the environment variables that other
/// clients of S3 use.
pub fn bucket(
    url: &Url,
    timeout: Duration,
    retries: RetryConfig,
) -> Result<Arc<dyn ObjectStore>, Error> {
    crate::tls::install_provider();
    let option = AmazonS3ConfigKey::Client;
    let timeout = format!("{}s", timeout.as_secs());
    let mut builder = AmazonS3Builder::from_env()
        .with_url(url.as_str())
        .with_config(option(ClientConfigKey::Timeout), timeout)
        // Some S3-compatible stores have no `DeleteObjects`.
        .with_disable_bulk_delete(true)
        .with_retry(retries);
    let endpoint = [AmazonS3ConfigKey::S3Endpoint, AmazonS3ConfigKey::Endpoint]
        .iter()
        .find_map(|key| builder.get_config_value(key));
    if endpoint.is_some_and(|endpoint| endpoint.starts_with("http://")) {
        // Without TLS, do not require that the machine has certificate authorities.
        builder = builder
            .with_config(option(ClientConfigKey::AllowHttp), "true")
            .with_config(option(ClientConfigKey::NoSystemCertificates), "true");
    }
    let path = Path::from_url_path(url.path())?;
    Ok(Arc::new(PrefixStore::new(builder.build()?, path)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_directories_and_buckets_are_targets() {
        for url in ["file:///backups", "s3://bucket", "s3://bucket/duet"] {
            assert!(parse(url).is_ok(), "{url}");
        }
        for url in [
            "/backups",
            "file://host/backups",
            "s3:///path",
            "https://host/path",
        ] {
            let refused = parse(url).unwrap_err();
            assert!(matches!(refused, BackupError::Usage(_)), "{url}");
        }
    }

    #[test]
    fn the_messages_of_a_target_have_no_credentials() {
        for url in ["s3://key:hid/den@bucket", "https://key:hidden@host/a"] {
            let refused = check(url).unwrap_err();
            assert!(!refused.contains("hid"), "{refused}");
        }
        let dir = tempfile::tempdir().unwrap();
        let url = Url::from_file_path(dir.path()).unwrap();
        let missing = Target::open(&format!("{url}/none?key=hidden")).unwrap_err();
        let target = Target::open(&format!("{url}?key=hidden")).unwrap();
        assert_eq!(target.url(), url.as_str());
        let failed = target.failed(&Error::Generic {
            store: "S3",
            source: "<Error><Code>InvalidToken</Code><Token-0>hidden</Token-0></Error>".into(),
        });
        assert!(failed.to_string().ends_with("InvalidToken"), "{failed}");
        for error in [missing, failed] {
            assert!(!error.to_string().contains("hidden"), "{error}");
        }
    }

    #[test]
    fn a_request_that_has_timed_out_is_repeated() {
        let retries = retries();
        assert!(retries.max_retries > 0 && retries.retry_timeout > REQUEST_TIMEOUT);
    }

    #[tokio::test]
    async fn files_in_a_directory() {
        let dir = tempfile::tempdir().unwrap();
        let url = Url::from_file_path(dir.path().join("new")).unwrap();
        assert!(Target::open(url.as_str()).is_err(), "it does not exist");
        let target = Target::create(url.as_str()).unwrap();
        assert!(target.list(Directory::Parts).await.unwrap().is_empty());
        target.put(Directory::Parts, "a", vec![7]).await.unwrap();
        let listed = target.list(Directory::Parts).await.unwrap();
        assert_eq!(listed.len(), 1);
        assert_eq!(listed[0].name, "a");
        let read = target.get(Directory::Parts, "a").await.unwrap();
        assert_eq!(read.as_deref(), Some(&[7][..]));
        for _ in 0..2 {
            target.delete(Directory::Parts, "a").await.unwrap();
        }
        assert_eq!(target.get(Directory::Parts, "a").await.unwrap(), None);
    }
}
