//! Creates certificate authorities and certificates for tests.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};

/// Host names in the certificates of nodes.
const NAMES: [&str; 2] = ["127.0.0.1", "localhost"];

/// Validity of certificates that should not expire during a test.
const YEARS: Duration = Duration::from_secs(3 * 365 * 86_400);

/// A certificate authority.
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    pem: String,
}

/// Files with a certificate, its key, and the authorities that its owner trusts.
#[derive(Clone, Debug)]
pub struct Files {
    /// The certificate.
    pub certificate: PathBuf,
    /// Its private key.
    pub key: PathBuf,
    /// The trusted authorities.
    pub authorities: PathBuf,
}

impl Authority {
    /// Creates an authority with a new key and a self-signed certificate.
    pub fn new(name: &str) -> Authority {
        let key = KeyPair::generate().expect("a key can be generated");
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        let pem = params
            .self_signed(&key)
            .expect("the authority can sign its own certificate")
            .pem();
        Authority {
            issuer: Issuer::new(params, key),
            pem,
        }
    }

    /// Returns the certificate of the authority, in PEM.
    pub fn pem(&self) -> &str {
        &self.pem
    }

    /// Issues a certificate for a node, for incoming and outgoing connections, and writes the files
    /// below `directory`. The node trusts `trusted`.
    pub fn issue(&self, directory: &Path, name: &str, trusted: &Authority) -> Files {
        self.issue_for(YEARS, directory, name, trusted)
    }

    /// Issues a certificate that is valid for a limited time from now on.
    pub fn issue_for(
        &self,
        lasts: Duration,
        directory: &Path,
        name: &str,
        trusted: &Authority,
    ) -> Files {
        self.issue_with(directory, name, trusted, |params| {
            params.not_after = (SystemTime::now() + lasts).into();
        })
    }

    /// Issues a certificate whose parameters `change` has adjusted.
    pub fn issue_with(
        &self,
        directory: &Path,
        name: &str,
        trusted: &Authority,
        change: impl FnOnce(&mut CertificateParams),
    ) -> Files {
        let names = NAMES.map(str::to_owned);
        let mut params = CertificateParams::new(names).expect("the host names are valid");
        params.distinguished_name.push(DnType::CommonName, name);
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        change(&mut params);
        let key = KeyPair::generate().expect("a key can be generated");
        let certificate = params
            .signed_by(&key, &self.issuer)
            .expect("the authority can sign the certificate");
        let write = |what: &str, text: &str| {
            let path = directory.join(format!("{name}.{what}.pem"));
            std::fs::write(&path, text).expect("the temporary directory is writable");
            path
        };
        Files {
            certificate: write("cert", &certificate.pem()),
            key: write("key", &key.serialize_pem()),
            authorities: write("ca", trusted.pem()),
        }
    }
}

impl Files {
    /// Overwrites these files with the contents of `other`.
    pub fn overwrite_with(&self, other: &Files) {
        for (from, to) in [
            (&other.certificate, &self.certificate),
            (&other.key, &self.key),
            (&other.authorities, &self.authorities),
        ] {
            std::fs::copy(from, to).expect("the temporary directory is writable");
        }
    }

    /// Returns the environment variables for mutual TLS between nodes.
    pub fn rpc(&self) -> Vec<(String, String)> {
        let files = [
            ("DUET_RPC_TLS_CERT", &self.certificate),
            ("DUET_RPC_TLS_KEY", &self.key),
            ("DUET_RPC_TLS_CA", &self.authorities),
        ];
        variables(&files)
    }

    /// Returns the environment variables for HTTP over TLS, for nodes and clients.
    pub fn http(&self) -> Vec<(String, String)> {
        let files = [
            ("DUET_HTTP_TLS_CERT", &self.certificate),
            ("DUET_HTTP_TLS_KEY", &self.key),
            ("DUET_CACERT", &self.authorities),
        ];
        variables(&files)
    }
}

fn variables(files: &[(&str, &PathBuf)]) -> Vec<(String, String)> {
    let text = |(name, path): &(&str, &PathBuf)| ((*name).to_owned(), path.display().to_string());
    files.iter().map(text).collect()
}
