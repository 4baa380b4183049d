//! The option `--oidc`, with the identity providers whose tokens are accepted.

use service::auth::providers::Provider;

use super::{ConfigError, bad};
use crate::documents::check_url;

/// Longest name of a provider, which is part of the names of its users.
const NAME_MAX_BYTES: usize = 32;

/// Parses the descriptions of providers.
pub fn parse(given: Option<Vec<String>>) -> Result<Vec<Provider>, ConfigError> {
    let mut providers: Vec<Provider> = Vec::new();
    for text in given
        .iter()
        .flatten()
        .filter(|text| !text.trim().is_empty())
    {
        let new = provider(text).map_err(|problem| bad(format!("--oidc: {problem}")))?;
        if (providers.iter()).any(|known| known.name == new.name || known.issuer == new.issuer) {
            return Err(bad("--oidc: two providers have the same name or issuer"));
        }
        providers.push(new);
    }
    Ok(providers)
}

fn provider(text: &str) -> Result<Provider, String> {
    let (mut name, mut issuer, mut jwks_url, mut audiences) = (None, None, None, Vec::new());
    for part in text.split(',').map(str::trim) {
        match part.split_once('=').filter(|(_, value)| !value.is_empty()) {
            Some(("name", value)) if name.is_none() => name = Some(value.to_owned()),
            Some(("issuer", value)) if issuer.is_none() => issuer = Some(value.to_owned()),
            Some(("jwks", value)) if jwks_url.is_none() => jwks_url = Some(value.to_owned()),
            Some(("audience", value)) => audiences.push(value.to_owned()),
            _ => {
                return Err(format!(
                    "{part:?} is repeated, or is not name=…, issuer=…, audience=… or jwks=…"
                ));
            }
        }
    }
    let (Some(name), Some(issuer), false) = (name, issuer, audiences.is_empty()) else {
        return Err(format!("{text:?} needs a name, an issuer and an audience"));
    };
    let is_plain = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
    if name.len() > NAME_MAX_BYTES || !name.chars().all(is_plain) {
        return Err(format!(
            "the name {name:?} can have only letters, digits, - and _, and at most {NAME_MAX_BYTES}"
        ));
    }
    let url = jwks_url.as_ref().unwrap_or(&issuer);
    check_url(url).map_err(|problem| format!("{url:?}: {problem}"))?;
    Ok(Provider {
        name,
        issuer,
        audiences,
        jwks_url,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(texts: &[&str]) -> Result<Vec<Provider>, String> {
        let texts = texts.iter().map(|text| (*text).to_owned());
        parse(Some(texts.collect())).map_err(|error| error.to_string())
    }

    #[test]
    fn a_provider_needs_a_name_an_audience_and_keys_over_tls() {
        let good = "name=a, issuer=https://id.example.com/x, audience=web, audience=app";
        assert_eq!(parsed(&[good, ""]).unwrap()[0].audiences, ["web", "app"]);
        assert!(parsed(&["name=a,issuer=urn:x,audience=b,jwks=http://127.0.0.1:1/k"]).is_ok());
        for (texts, says) in [
            (
                &["name=a,issuer=https://x"][..],
                "needs a name, an issuer and an audience",
            ),
            (&["name=a:b,issuer=https://x,audience=c"], "only letters"),
            (&["name=a,issuer=http://x,audience=c"], "https"),
            (
                &["name=a,issuer=https://x,audience=c,jwks=file:///k"],
                "https",
            ),
            (
                &["name=a,issuer=https://x,audience=c,role=dba"],
                "\"role=dba\"",
            ),
            (&[good, good], "the same name"),
        ] {
            let error = parsed(texts).unwrap_err();
            assert!(error.contains(says), "{error}");
        }
    }
}
