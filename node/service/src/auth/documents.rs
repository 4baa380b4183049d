//! The access to the documents of identity providers, which the node implements with HTTP.

use futures::future::BoxFuture;

/// Gets the documents of providers.
pub trait Documents: Send + Sync {
    /// Returns the document at a URL, or the reason why that failed.
    fn get<'a>(&'a self, url: &'a str) -> BoxFuture<'a, Result<Vec<u8>, String>>;
}
