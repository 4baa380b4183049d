//! Decides whether a provider has issued a token for logging in to this application.

use serde::Deserialize;
use serde_json::Value;
use types::Result;

use crate::auth::tokens::invalid;
use crate::limits::PROVIDER_TOKEN_MAX_BYTES;

/// The configured audience that accepts every token without `aud`.
const ANY_CLIENT: &str = "*";
/// The `aud` that Keycloak gives to the access tokens of all clients.
const KEYCLOAK_AUDIENCE: &str = "account";
/// The member of the claim `events` that marks a logout token (OpenID Connect Back-Channel Logout).
const LOGOUT_EVENT: &str = "http://schemas.openid.net/event/backchannel-logout";

/// The claims that say by whom, for whom and why a token was issued. A missing one is null. They
/// can have any type, because providers also use some of these names for claims of their own.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Purpose {
    /// The issuer.
    pub iss: Value,
    /// The audience, or a list of them.
    pub aud: Value,
    /// The client that has requested the token, at Cognito and WorkOS.
    pub client_id: Value,
    /// The same at Keycloak. At Clerk, it is the origin of the page.
    pub azp: Value,
    events: Value,
    /// The status of the session at Clerk. A pending one has open tasks, such as setting up MFA.
    sts: Value,
}

impl Purpose {
    /// Reads the claims without checking the signature. Returns none if the token is too long, or
    /// is no JWT.
    pub fn of(token: &str) -> Option<Purpose> {
        if token.len() > PROVIDER_TOKEN_MAX_BYTES {
            return None;
        }
        jsonwebtoken::dangerous::insecure_decode_claims(token).ok()
    }

    /// Returns INVALID_CREDENTIALS unless the token is for a login at one of these audiences. `typ`
    /// is from its header.
    pub fn check(&self, typ: Option<&str>, audiences: &[String]) -> Result<()> {
        let typ = typ.unwrap_or_default().to_ascii_lowercase();
        if typ.trim_start_matches("application/") == "logout+jwt"
            || self.events.get(LOGOUT_EVENT).is_some()
        {
            return Err(invalid("the token is a logout token"));
        }
        if self.sts == "pending" {
            return Err(invalid("the token's session is pending; finish signing in"));
        }
        if !audiences.iter().any(|audience| self.is_for(audience)) {
            return Err(invalid("the token is for another audience"));
        }
        Ok(())
    }

    fn is_for(&self, audience: &str) -> bool {
        let is = |claim: &Value, text: &str| claim.as_str() == Some(text);
        let named = match &self.aud {
            Value::Array(several) => several.as_slice(),
            one => std::slice::from_ref(one),
        };
        if named.iter().any(|one| is(one, audience)) {
            return true;
        }
        if audience == ANY_CLIENT {
            return self.aud.is_null();
        }
        // A token with a real audience is for that service, even if our client has requested it.
        let names_nobody =
            self.aud.is_null() || matches!(named, [one] if is(one, KEYCLOAK_AUDIENCE));
        names_nobody && (is(&self.client_id, audience) || is(&self.azp, audience))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn accepts(audience: &str, typ: Option<&str>, claims: &Value) -> bool {
        let purpose: Purpose = serde_json::from_value(claims.clone()).expect("is an object");
        purpose.check(typ, &[audience.to_owned()]).is_ok()
    }

    #[test]
    fn the_client_counts_only_if_the_token_names_no_audience() {
        for (audience, claims, expected) in [
            ("app", json!({"aud": "app", "azp": "other"}), true),
            ("app", json!({"aud": ["x", "app"], "client_id": 7}), true),
            ("app", json!({"client_id": "app"}), true),
            ("app", json!({"azp": "app"}), true),
            ("app", json!({"aud": "account", "azp": "app"}), true),
            ("app", json!({"aud": ["account"], "azp": "app"}), true),
            ("account", json!({"aud": "account", "azp": "other"}), true),
            ("*", json!({}), true),
            ("*", json!({"azp": "other"}), true),
            ("app", json!({}), false),
            ("app", json!({"azp": "other"}), false),
            ("app", json!({"aud": "account"}), false),
            ("app", json!({"aud": "bank", "azp": "app"}), false),
            ("app", json!({"aud": ["account", "x"], "azp": "app"}), false),
            ("app", json!({"aud": [], "azp": "app"}), false),
            ("app", json!({"aud": 7, "azp": "app"}), false),
            ("*", json!({"aud": "app"}), false),
            ("*", json!({"aud": "account", "azp": "*"}), false),
        ] {
            let is_accepted = accepts(audience, None, &claims);
            assert_eq!(is_accepted, expected, "{audience}: {claims}");
        }
    }

    #[test]
    fn a_logout_token_is_recognized_by_its_type_or_its_event() {
        for typ in ["logout+jwt", "application/Logout+JWT"] {
            assert!(!accepts("*", Some(typ), &json!({})), "{typ}");
        }
        assert!(!accepts("*", None, &json!({"events": {LOGOUT_EVENT: {}}})));
        assert!(accepts("*", Some("at+jwt"), &json!({"events": ["party"]})));
    }
}
