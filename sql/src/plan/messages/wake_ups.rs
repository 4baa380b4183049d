//! Checks the group options `wake_url` and `wake_secret`. No error repeats their values.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use sql_syntax::statement::{GroupChanges, HiddenText, WAKE_SECRET_PREFIX};
use types::Result;
use types::queue::GroupOptions;
use url::{Host, Url};

use crate::limits::{WAKE_KEY_MAX_BYTES, WAKE_KEY_MIN_BYTES, WAKE_URL_MAX_BYTES};
use crate::plan::context::{Context, invalid};

/// Sets or removes the two options.
pub(super) fn change(
    context: &Context<'_>,
    options: &mut GroupOptions,
    changes: &GroupChanges,
) -> Result<()> {
    let text = |given: &Option<HiddenText>| {
        let given = given.as_ref().filter(|of| !of.0.is_null(context.params));
        given.map(|of| of.0.get(context.params, "text")).transpose()
    };
    if let Some(url) = &changes.wake_url {
        options.wake_url = text(url)?.as_deref().map(checked_url).transpose()?;
    }
    if let Some(secret) = &changes.wake_secret {
        options.wake_secret = text(secret)?.map(checked_secret).transpose()?;
    }
    if options.wake_url.is_some() && options.wake_secret.is_none() {
        return Err(invalid("wake_url requires a wake_secret"));
    }
    Ok(())
}

/// Returns the URL in its normal form.
fn checked_url(text: &str) -> Result<String> {
    let url = Url::parse(text).map_err(|error| invalid(format!("invalid wake_url: {error}")))?;
    let is_loopback = match url.host() {
        Some(Host::Domain(name)) => name == "localhost",
        Some(Host::Ipv4(address)) => address.is_loopback(),
        Some(Host::Ipv6(address)) => address.is_loopback(),
        None => false,
    };
    if !matches!((url.scheme(), is_loopback), ("https", _) | ("http", true)) {
        return Err(invalid(
            "wake_url must begin with https://, or with http:// for localhost",
        ));
    }
    if !url.username().is_empty() || url.password().is_some() {
        return Err(invalid("wake_url must not contain a user or a password"));
    }
    if url.as_str().len() > WAKE_URL_MAX_BYTES {
        let message = format!("wake_url must have at most {WAKE_URL_MAX_BYTES} bytes");
        return Err(invalid(message));
    }
    Ok(url.into())
}

fn checked_secret(secret: String) -> Result<String> {
    let key = secret.strip_prefix(WAKE_SECRET_PREFIX);
    match key.and_then(|key| STANDARD.decode(key).ok()) {
        Some(key) if (WAKE_KEY_MIN_BYTES..=WAKE_KEY_MAX_BYTES).contains(&key.len()) => Ok(secret),
        _ => Err(invalid(format!(
            "wake_secret must be {WAKE_SECRET_PREFIX} followed by {WAKE_KEY_MIN_BYTES} to \
             {WAKE_KEY_MAX_BYTES} random bytes in base64; `openssl rand -base64 32` prints some"
        ))),
    }
}
