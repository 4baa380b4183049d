//! An OpenID provider on this machine: its discovery document, its keys, and tokens.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::rand::SystemRandom;
use ring::signature::{
    ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, Ed25519KeyPair, KeyPair, RSA_PKCS1_SHA256,
    RsaKeyPair, RsaPublicKeyComponents,
};
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

pub enum Key {
    Rsa(RsaKeyPair),
    Ecdsa(EcdsaKeyPair),
    Ed25519(Ed25519KeyPair),
}

pub fn base64(bytes: impl AsRef<[u8]>) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

impl Key {
    pub fn rsa() -> Key {
        // `ring` cannot generate such a key.
        let mut openssl = std::process::Command::new("openssl");
        let pem = openssl
            .args(["genpkey", "-algorithm", "RSA"])
            .output()
            .unwrap();
        let der = PrivateKeyDer::from_pem_slice(&pem.stdout).unwrap();
        Key::Rsa(RsaKeyPair::from_pkcs8(der.secret_der()).unwrap())
    }

    pub fn ecdsa() -> Key {
        let (algorithm, random) = (&ECDSA_P256_SHA256_FIXED_SIGNING, SystemRandom::new());
        let der = EcdsaKeyPair::generate_pkcs8(algorithm, &random).unwrap();
        Key::Ecdsa(EcdsaKeyPair::from_pkcs8(algorithm, der.as_ref(), &random).unwrap())
    }

    pub fn ed25519() -> Key {
        Key::Ed25519(Ed25519KeyPair::from_seed_unchecked(&rand::random::<[u8; 32]>()).unwrap())
    }

    pub fn jwk(&self, id: &str) -> Value {
        match self {
            Key::Rsa(key) => {
                let RsaPublicKeyComponents::<Vec<u8>> { n, e } = key.public().into();
                json!({"kid": id, "kty": "RSA", "use": "sig", "n": base64(n), "e": base64(e)})
            }
            Key::Ecdsa(key) => {
                let (x, y) = key.public_key().as_ref()[1..].split_at(32);
                json!({"kid": id, "kty": "EC", "crv": "P-256", "x": base64(x), "y": base64(y)})
            }
            Key::Ed25519(key) => {
                json!({"kid": id, "kty": "OKP", "crv": "Ed25519", "x": base64(key.public_key())})
            }
        }
    }

    pub fn token(&self, id: &str, claims: &Value) -> String {
        let algorithm = match self {
            Key::Rsa(_) => "RS256",
            Key::Ecdsa(_) => "ES256",
            Key::Ed25519(_) => "EdDSA",
        };
        let (text, random) = (signed_part(algorithm, id, claims), SystemRandom::new());
        let signature = match self {
            Key::Rsa(key) => {
                let mut signature = vec![0; key.public().modulus_len()];
                let signed = key.sign(&RSA_PKCS1_SHA256, &random, text.as_bytes(), &mut signature);
                signed.map(|()| base64(signature)).unwrap()
            }
            Key::Ecdsa(key) => base64(key.sign(&random, text.as_bytes()).unwrap()),
            Key::Ed25519(key) => base64(key.sign(text.as_bytes())),
        };
        format!("{text}.{signature}")
    }
}

pub fn signed_part(algorithm: &str, id: &str, claims: &Value) -> String {
    let header = json!({"alg": algorithm, "kid": id, "typ": "JWT"});
    format!(
        "{}.{}",
        base64(header.to_string()),
        base64(claims.to_string())
    )
}

#[derive(Default)]
pub struct Issuer {
    pub url: String,
    pub keys: Mutex<Vec<Value>>,
    pub is_down: AtomicBool,
    pub requests: AtomicUsize,
}

impl Issuer {
    pub async fn start(keys: Vec<Value>) -> Arc<Issuer> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let issuer = Arc::new(Issuer {
            url: format!("http://{}/realm", listener.local_addr().unwrap()),
            keys: Mutex::new(keys),
            ..Issuer::default()
        });
        let serving = Arc::clone(&issuer);
        tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                let (mut socket, mut request) = (BufReader::new(socket), String::new());
                while socket.read_line(&mut request).await.unwrap() > 2 {}
                let response = serving.response(request.split(' ').nth(1).unwrap_or_default());
                socket.write_all(response.as_bytes()).await.unwrap();
            }
        });
        issuer
    }

    fn response(&self, path: &str) -> String {
        self.requests.fetch_add(1, Ordering::SeqCst);
        let (status, body) = match path {
            _ if self.is_down.load(Ordering::SeqCst) => (500, json!({})),
            "/realm/.well-known/openid-configuration" => (
                200,
                json!({"issuer": self.url, "jwks_uri": format!("{}/keys", self.url)}),
            ),
            "/realm/keys" => (200, json!({"keys": *self.keys.lock().unwrap()})),
            _ => (404, json!({})),
        };
        format!("HTTP/1.1 {status} X\r\nConnection: close\r\n\r\n{body}")
    }

    /// Returns valid claims for a subject, with some of them replaced, or removed by a null.
    pub fn claims(&self, subject: &str, changes: &Value) -> Value {
        let expires = chrono::Utc::now().timestamp() + 600;
        let mut claims = json!({"iss": self.url, "aud": "chat", "sub": subject, "exp": expires});
        let fields = claims.as_object_mut().unwrap();
        fields.extend(changes.as_object().unwrap().clone());
        fields.retain(|_, value| !value.is_null());
        claims
    }
}
