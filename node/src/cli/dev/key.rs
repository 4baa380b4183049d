//! Creates the API key of a project's worker.

use api::auth::{KeysResponse, NewKeyRequest, NewKeyResponse};
use api::{ReceivedError, paths};
use reqwest::RequestBuilder;

use super::node::Node;
use super::settings;
use crate::cli::error::CliError;

/// The name of the keys that `duet dev` creates.
const NAME: &str = "duet dev";

/// Returns `current` if it is still a valid key of `user`, and otherwise a new key. Revokes those
/// of earlier runs, because a user can have only a limited number.
pub async fn renew(
    node: &Node,
    user: &str,
    current: Option<&NewKeyResponse>,
) -> Result<NewKeyResponse, CliError> {
    let failed = |reason: String| {
        CliError::Dev(format!(
            "{}: cannot create an API key for the worker_user {user:?}: {reason}",
            settings::FILE
        ))
    };
    let token = node.access_token().await?;
    request_key(&node.url, &token, user, current)
        .await
        .map_err(failed)
}

async fn request_key(
    url: &str,
    token: &str,
    user: &str,
    current: Option<&NewKeyResponse>,
) -> Result<NewKeyResponse, String> {
    crate::tls::install_provider();
    let http = reqwest::Client::builder()
        .tls_certs_only([])
        .no_proxy()
        .build();
    let http = http.map_err(|error| error.to_string())?;
    let url = format!("{url}{}", paths::AUTH_KEYS);
    let listed: KeysResponse = send(http.get(&url), token).await?;
    if let Some(current) = current
        && listed
            .keys
            .iter()
            .any(|key| key.id == current.info.id && key.user == user)
    {
        return Ok(current.clone());
    }
    for key in listed.keys.iter().filter(|key| key.name == NAME) {
        send::<serde_json::Value>(http.delete(format!("{url}/{}", key.id)), token).await?;
    }
    let request = NewKeyRequest {
        user: user.to_owned(),
        name: NAME.to_owned(),
    };
    send(http.post(&url).json(&request), token).await
}

async fn send<T: serde::de::DeserializeOwned>(
    request: RequestBuilder,
    token: &str,
) -> Result<T, String> {
    let response = request.bearer_auth(token).send().await;
    let response = response.map_err(|error| error.to_string())?;
    let status = response.status();
    let body = response.bytes().await.map_err(|error| error.to_string())?;
    match status.is_success() {
        true => serde_json::from_slice(&body).map_err(|error| error.to_string()),
        false => Err(ReceivedError::read(status.as_u16(), &body).to_string()),
    }
}
