//! Checks the properties of a certificate that do not depend on the authorities that others trust.

use rustls::client::verify_server_name;
use rustls::pki_types::ServerName;
use rustls::server::ParsedCertificate;
use url::Url;
use x509_parser::certificate::X509Certificate;

use super::{TlsError, certificates};

/// The listener that a certificate is for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// The node is only a server.
    Http,
    /// The node is a server and a client.
    Rpc,
}

impl Purpose {
    fn option(self) -> &'static str {
        match self {
            Purpose::Http => "--http-tls-cert",
            Purpose::Rpc => "--rpc-tls-cert",
        }
    }

    fn error(self, text: impl std::fmt::Display) -> TlsError {
        TlsError(format!("{}: {text}", self.option()))
    }
}

/// Checks that each certificate of a chain is valid now, and allows the purpose.
pub fn check(purpose: Purpose, pem: &[u8]) -> Result<(), TlsError> {
    for (position, der) in certificates(purpose.option(), pem)?.iter().enumerate() {
        let (_, certificate) =
            x509_parser::parse_x509_certificate(der).map_err(|e| purpose.error(e))?;
        if let Some(fault) = fault(purpose, &certificate, position > 0) {
            let number = position + 1;
            return Err(purpose.error(format!("certificate {number} of the file {fault}")));
        }
    }
    Ok(())
}

fn fault(purpose: Purpose, certificate: &X509Certificate<'_>, is_issuer: bool) -> Option<String> {
    let (validity, now) = (certificate.validity(), chrono::Utc::now().timestamp());
    if validity.not_after.timestamp() < now {
        return Some(format!("has expired at {}", validity.not_after));
    }
    if validity.not_before.timestamp() > now {
        return Some(format!("is not valid before {}", validity.not_before));
    }
    // A certificate without this extension allows every usage.
    let usage = certificate.extended_key_usage().ok()??.value;
    let missing = if is_issuer && usage.any {
        None
    } else if !usage.server_auth {
        Some("serverAuth")
    } else {
        (purpose == Purpose::Rpc && !usage.client_auth).then_some("clientAuth")
    };
    missing.map(|usage| format!("lacks the extended key usage {usage}"))
}

/// Checks that the first certificate of a chain names the host of `url`.
pub fn check_name(purpose: Purpose, pem: &[u8], url: &str) -> Result<(), TlsError> {
    let chain = certificates(purpose.option(), pem)?;
    let (Some(first), Some(host)) = (chain.first(), host(url)) else {
        return Err(purpose.error(format!("no certificate can name the host of {url}")));
    };
    let first = ParsedCertificate::try_from(first).map_err(|e| purpose.error(e))?;
    verify_server_name(&first, &host)
        .map_err(|e| purpose.error(format!("the certificate does not name this node: {e}")))
}

/// Returns the host of a URL, if it is a valid name or address.
pub fn host(url: &str) -> Option<ServerName<'static>> {
    let url = Url::parse(url).ok()?;
    let host = url.host_str()?.trim_matches(['[', ']']);
    ServerName::try_from(host.to_owned()).ok()
}
