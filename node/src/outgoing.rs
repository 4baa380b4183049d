//! The HTTP client for requests that a node sends to servers outside of its cluster.

use std::error::Error;

use reqwest::{Client, ClientBuilder};

/// Returns a client that follows no redirects. One without TLS is for this machine, and uses no
/// proxy.
pub async fn client(builder: ClientBuilder, has_tls: bool) -> Result<Client, String> {
    crate::tls::install_provider();
    let builder = builder.redirect(reqwest::redirect::Policy::none());
    let builder = match has_tls {
        true => builder,
        false => builder.tls_certs_only([]).no_proxy(),
    };
    // Loading the system's certificates reads many files.
    let built = tokio::task::spawn_blocking(move || builder.build()).await;
    let built = built.map_err(|error| causes(&error))?;
    built.map_err(|error| causes(&error))
}

/// Returns the messages of an error and of its sources.
pub fn causes(error: &(dyn Error + 'static)) -> String {
    let causes = std::iter::successors(Some(error), |&error| error.source());
    let texts: Vec<String> = causes.map(ToString::to_string).collect();
    texts.join(": ")
}
