//! Gets the documents of identity providers over HTTP.

use std::time::Duration;

use futures::future::BoxFuture;
use service::auth::documents::Documents;
use url::{Host, Url};

use crate::limits::{PROVIDER_DOCUMENT_MAX_BYTES, PROVIDER_REQUEST_MAX_MS};
use crate::outgoing::{causes, client};

/// Gets documents with TLS, or from this machine. It follows no redirects.
pub struct OverHttp;

impl Documents for OverHttp {
    fn get<'a>(&'a self, url: &'a str) -> BoxFuture<'a, Result<Vec<u8>, String>> {
        Box::pin(get(url))
    }
}

/// Parses a URL from which keys may be taken, or returns the reason why they may not.
pub fn check_url(text: &str) -> Result<Url, String> {
    let url = Url::parse(text).map_err(|error| error.to_string())?;
    let is_loopback = match url.host() {
        Some(Host::Domain(name)) => name == "localhost",
        Some(Host::Ipv4(address)) => address.is_loopback(),
        Some(Host::Ipv6(address)) => address.is_loopback(),
        None => false,
    };
    match url.scheme() {
        "https" => Ok(url),
        "http" if is_loopback => Ok(url),
        _ => Err("the URL must begin with https://, except on this machine".to_owned()),
    }
}

async fn get(url: &str) -> Result<Vec<u8>, String> {
    let url = check_url(url)?;
    let timeout = Duration::from_millis(PROVIDER_REQUEST_MAX_MS);
    let builder = reqwest::Client::builder().timeout(timeout);
    let client = client(builder, url.scheme() == "https").await?;
    let response = client.get(url).send().await;
    let mut response = response.map_err(|error| causes(&error))?;
    if !response.status().is_success() {
        return Err(format!("the status is {}", response.status()));
    }
    let mut document = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(|error| causes(&error))? {
        document.extend_from_slice(&chunk);
        if document.len() > PROVIDER_DOCUMENT_MAX_BYTES {
            return Err(format!(
                "it has more than {PROVIDER_DOCUMENT_MAX_BYTES} bytes"
            ));
        }
    }
    Ok(document)
}
