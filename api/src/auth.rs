//! Bodies of the routes under `/v1/api/auth`.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Body of `POST /v1/api/auth/login`.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct LoginRequest {
    /// The user's id. Some clients of KalamDB call it `username`.
    #[serde(alias = "username")]
    pub user: String,
    /// The user's password.
    #[schema(format = Password)]
    pub password: String,
}

// A derived `Debug` could print the password.
impl std::fmt::Debug for LoginRequest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LoginRequest")
            .field("user", &self.user)
            .finish_non_exhaustive()
    }
}

/// Response of a login and of `POST /v1/api/auth/refresh`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct LoginResponse {
    /// The user who logged in.
    pub user: UserInfo,
    /// True if the user may use an administration page.
    pub admin_ui_access: bool,
    /// End of the access token's validity, in RFC 3339.
    #[schema(format = DateTime)]
    pub expires_at: String,
    /// Access token, sent as `Authorization: Bearer`.
    pub access_token: String,
    /// Refresh token, sent as the bearer token of a refresh.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refresh_token: Option<String>,
    /// End of the refresh token's validity, in RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(format = DateTime)]
    pub refresh_expires_at: Option<String>,
}

// A derived `Debug` could print a token.
impl std::fmt::Debug for LoginResponse {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LoginResponse")
            .field("user", &self.user)
            .field("expires_at", &self.expires_at)
            .finish_non_exhaustive()
    }
}

/// A user account without its password hash.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct UserInfo {
    /// The user's id.
    pub id: String,
    /// Role: `user`, `service`, `dba` or `system`.
    pub role: String,
    /// Email address, or null.
    #[schema(required)]
    pub email: Option<String>,
    /// Time of creation, in RFC 3339.
    #[schema(format = DateTime)]
    pub created_at: String,
    /// Time of the last change, in RFC 3339.
    #[schema(format = DateTime)]
    pub updated_at: String,
}

/// Response of `GET /v1/api/auth/me`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct MeResponse {
    /// The user that the token belongs to.
    pub user: UserInfo,
}

/// Body of `POST /v1/api/auth/file-ticket`. It names a file as the URL of its download does.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct FileTicketRequest {
    /// Namespace of the table.
    pub namespace: String,
    /// Name of the table.
    pub table: String,
    /// Field `sub` of the cell that refers to the file.
    pub sub: String,
    /// Field `id` of the cell that refers to the file.
    pub id: String,
    /// The query parameter `user_id` of the download, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user_id: Option<String>,
}

/// Response of `POST /v1/api/auth/ticket` and `POST /v1/api/auth/file-ticket`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct TicketResponse {
    /// The value for the query parameter `ticket` of a table's stream, or of a download.
    pub ticket: String,
    /// The time until which the ticket can open streams or begin downloads, in RFC 3339.
    #[schema(format = DateTime)]
    pub expires_at: String,
}

// A derived `Debug` could print the ticket.
impl std::fmt::Debug for TicketResponse {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TicketResponse").finish_non_exhaustive()
    }
}

/// Body of `POST /v1/api/auth/keys`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct NewKeyRequest {
    /// The user as whom the key acts.
    pub user: String,
    /// A name by which people recognise the key.
    pub name: String,
}

/// Response of `POST /v1/api/auth/keys`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct NewKeyResponse {
    /// The key, which is sent as `Authorization: Bearer`. It is never shown again.
    pub key: String,
    /// Its description.
    #[serde(flatten)]
    pub info: KeyInfo,
}

// A derived `Debug` could print the key.
impl std::fmt::Debug for NewKeyResponse {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.info.fmt(f)
    }
}

/// An API key without its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct KeyInfo {
    /// The id, with which the key is revoked.
    pub id: String,
    /// The user as whom the key acts.
    pub user: String,
    /// The name that its creator has given it.
    pub name: String,
    /// Time of creation, in RFC 3339.
    #[schema(format = DateTime)]
    pub created_at: String,
}

/// Response of `GET /v1/api/auth/keys`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct KeysResponse {
    /// The keys of all users without a higher role than the caller's.
    pub keys: Vec<KeyInfo>,
}

/// Response of `POST /v1/api/auth/logout`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct LogoutResponse {
    /// Human-readable message.
    pub message: String,
}

/// Response of `GET /v1/api/auth/status`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct AuthStatusResponse {
    /// True while `root` has no password. Only then does `POST /v1/api/auth/setup` work.
    pub needs_setup: bool,
    /// Human-readable message.
    pub message: String,
}

/// Body of `POST /v1/api/auth/setup`.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct SetupRequest {
    /// Name of the dba user to create. Some clients of KalamDB call it `username`.
    #[serde(alias = "username")]
    pub user: String,
    /// Password of the dba user.
    #[schema(format = Password)]
    pub password: String,
    /// New password of `root`.
    #[schema(format = Password)]
    pub root_password: String,
    /// Email address of the dba user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub email: Option<String>,
}

// A derived `Debug` could print a password.
impl std::fmt::Debug for SetupRequest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SetupRequest")
            .field("user", &self.user)
            .finish_non_exhaustive()
    }
}

/// Response of a setup. It contains no token; the user logs in separately.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct SetupResponse {
    /// The dba user that was created.
    pub user: UserInfo,
    /// Human-readable message.
    pub message: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user() -> UserInfo {
        UserInfo {
            id: "alice".into(),
            role: "dba".into(),
            email: None,
            created_at: "2026-04-18T12:00:00Z".into(),
            updated_at: "2026-04-18T12:00:00Z".into(),
        }
    }

    const USER: &str = concat!(
        r#"{"id":"alice","role":"dba","email":null,"created_at":"2026-04-18T12:00:00Z","#,
        r#""updated_at":"2026-04-18T12:00:00Z"}"#
    );

    #[test]
    fn login() {
        let text = r#"{"user":"alice","password":"p"}"#;
        let request: LoginRequest = serde_json::from_str(text).unwrap();
        assert_eq!(serde_json::to_string(&request).unwrap(), text);

        let response = LoginResponse {
            user: user(),
            admin_ui_access: true,
            expires_at: "e".into(),
            access_token: "a".into(),
            refresh_token: Some("r".into()),
            refresh_expires_at: Some("x".into()),
        };
        let text = format!(
            concat!(
                r#"{{"user":{user},"admin_ui_access":true,"expires_at":"e","access_token":"a","#,
                r#""refresh_token":"r","refresh_expires_at":"x"}}"#
            ),
            user = USER
        );
        assert_eq!(serde_json::to_string(&response).unwrap(), text);
    }

    #[test]
    fn me_status_and_setup() {
        let me = serde_json::to_string(&MeResponse { user: user() }).unwrap();
        assert_eq!(me, format!(r#"{{"user":{USER}}}"#));

        let status = AuthStatusResponse {
            needs_setup: false,
            message: "ready".into(),
        };
        let text = r#"{"needs_setup":false,"message":"ready"}"#;
        assert_eq!(serde_json::to_string(&status).unwrap(), text);

        let text = r#"{"user":"alice","password":"p","root_password":"r","email":"a@b"}"#;
        let request: SetupRequest = serde_json::from_str(text).unwrap();
        assert_eq!(serde_json::to_string(&request).unwrap(), text);

        let response = SetupResponse {
            user: user(),
            message: "done".into(),
        };
        let text = format!(r#"{{"user":{USER},"message":"done"}}"#);
        assert_eq!(serde_json::to_string(&response).unwrap(), text);
    }

    #[test]
    fn secrets_stay_out_of_debug_output() {
        let request = LoginRequest {
            user: "alice".into(),
            password: "hush".into(),
        };
        let setup = SetupRequest {
            user: "alice".into(),
            password: "hush".into(),
            root_password: "hush".into(),
            email: None,
        };
        let login = LoginResponse {
            user: user(),
            admin_ui_access: false,
            expires_at: "e".into(),
            access_token: "hush".into(),
            refresh_token: Some("hush".into()),
            refresh_expires_at: None,
        };
        for text in [
            format!("{request:?}"),
            format!("{setup:?}"),
            format!("{login:?}"),
        ] {
            assert!(!text.contains("hush"), "{text}");
            assert!(text.contains("alice"), "{text}");
        }
    }
}
