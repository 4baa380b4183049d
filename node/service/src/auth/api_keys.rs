//! The operations that create, list and revoke API keys. A key is part of its user's record, so it
//! ends with the user, and every request checks it in the state that it uses.

use api::{auth as body, paths};
use bytes::Bytes;
use sql::Found;
use types::api_key::ApiKey;
use types::cell::timestamp_text;
use types::command::{Audit, AuditSection, CommandKind, Envelope, Expectation};
use types::ids::{LogIndex, Term};
use types::outcome::Outcome;
use types::schema::{AuditRecord, Role, User};
use types::{Error, ErrorCode, Result};

use super::key_texts::KeyText;
use super::{AuthService, change, write};
use crate::limits::API_KEYS_MAX;
use crate::requests::call::{Call, CallFailure, Reply};
use crate::requests::handler::{
    CallContext, ClientRequest, Handler, HandlerResult, Json, NoBody, Request,
};
use crate::requests::operation::{Access, BodyFrom, Operation, Retry, Route, ServedBy};
use crate::state::consensus::View;

const MANAGE: Access = Access::Role(Role::Dba, "manage API keys");

/// Creates an API key.
pub struct CreateKey;

impl Handler for CreateKey {
    const OPERATION: &'static Operation = &Operation {
        number: 49,
        name: "create_api_key",
        summary: "Create an API key for a user",
        routes: &[Route::post(paths::AUTH_KEYS)],
        access: MANAGE,
        served_by: ServedBy::Leader,
        retry: Retry::IfNotApplied,
    };
    type Service = AuthService;
    type Request = Json<body::NewKeyRequest>;
    type Reply = body::NewKeyResponse;

    async fn run(
        service: &AuthService,
        Json(request): Json<body::NewKeyRequest>,
        context: CallContext<'_>,
    ) -> HandlerResult<body::NewKeyResponse> {
        let call = context.call;
        sql::names::check_new("name of the key", &request.name)?;
        service.consensus.must_not_have_happened(call).await?;
        let (text, sha256) = KeyText::generate(&request.user);
        let key = ApiKey {
            id: ulid::Ulid::generate().to_string(),
            name: request.name,
            sha256,
            created_at: service.consensus.raft().now().wall_time,
        };
        loop {
            let (view, term) = service.confirmed_view(call).await?;
            let users = service.managed(&view, call)?;
            let found = users.iter().find(|user| user.record.name == request.user);
            let found = found.ok_or_else(|| unknown("user", &request.user))?;
            let mut keys = found.record.api_keys.clone();
            if keys.len() >= API_KEYS_MAX {
                let message = format!("a user can have at most {API_KEYS_MAX} API keys");
                return Err(CallFailure::new(ErrorCode::InvalidInput, message));
            }
            keys.push(key.clone());
            let stored = service.store_keys(call, term, found, keys, ("CREATE API KEY", &key));
            if let Some(index) = stored.await? {
                let info = info(&found.record, &key);
                return Ok(Reply::json(
                    &body::NewKeyResponse { key: text, info },
                    index,
                )?);
            }
        }
    }
}

/// Lists API keys.
pub struct ListKeys;

impl Handler for ListKeys {
    const OPERATION: &'static Operation = &Operation {
        number: 50,
        name: "list_api_keys",
        summary: "List the API keys, without their secrets",
        routes: &[Route::get(paths::AUTH_KEYS).reads()],
        access: MANAGE,
        served_by: ServedBy::ThisNode,
        retry: Retry::Always,
    };
    type Service = AuthService;
    type Request = NoBody;
    type Reply = body::KeysResponse;

    async fn run(
        service: &AuthService,
        _: NoBody,
        context: CallContext<'_>,
    ) -> HandlerResult<body::KeysResponse> {
        let view = service.consensus.view_for(context.call).await?;
        let mut keys = Vec::new();
        for user in service.managed(&view, context.call)? {
            let user = &user.record;
            keys.extend(user.api_keys.iter().map(|key| info(user, key)));
        }
        Ok(Reply::json(&body::KeysResponse { keys }, view.index)?)
    }
}

/// Revokes an API key.
pub struct RevokeKey;

/// The id of a key, from the path.
pub struct KeyInPath(String);

impl ClientRequest for KeyInPath {}

impl Request for KeyInPath {
    fn read(call: &Call) -> Result<KeyInPath> {
        Ok(KeyInPath(String::from_utf8_lossy(&call.body).into_owned()))
    }
}

impl Handler for RevokeKey {
    const OPERATION: &'static Operation = &Operation {
        number: 51,
        name: "revoke_api_key",
        summary: "Revoke an API key",
        routes: &[Route::delete(paths::AUTH_KEY).body_from(BodyFrom::Path)],
        access: MANAGE,
        served_by: ServedBy::Leader,
        retry: Retry::IfNotApplied,
    };
    type Service = AuthService;
    type Request = KeyInPath;
    type Reply = body::KeyInfo;

    async fn run(
        service: &AuthService,
        KeyInPath(id): KeyInPath,
        context: CallContext<'_>,
    ) -> HandlerResult<body::KeyInfo> {
        let call = context.call;
        service.consensus.must_not_have_happened(call).await?;
        loop {
            let (view, term) = service.confirmed_view(call).await?;
            let users = service.managed(&view, call)?;
            let found = users.iter().find_map(|user| {
                let at = user.record.api_keys.iter().position(|key| key.id == id)?;
                Some((user, at))
            });
            let (found, at) = found.ok_or_else(|| unknown("API key", &id))?;
            let mut keys = found.record.api_keys.clone();
            let key = keys.remove(at);
            let stored = service.store_keys(call, term, found, keys, ("DROP API KEY", &key));
            if let Some(index) = stored.await? {
                return Ok(Reply::json(&info(&found.record, &key), index)?);
            }
        }
    }
}

impl AuthService {
    /// Returns a state for planning that is not stale, so that a refusal can be based on it.
    async fn confirmed_view(&self, call: &Call) -> Result<(View, Term), CallFailure> {
        let (_, term) = self.consensus.planning_view_for(call).await?;
        Ok((
            self.consensus.linearizable_view(call.deadline.at()).await?,
            term,
        ))
    }

    /// Returns the users whose keys the caller may manage: those without a higher role.
    fn managed(&self, view: &View, call: &Call) -> Result<Vec<Found<User>>> {
        let actor = self.accounts.account(&*view.state, call.caller()?)??;
        let mut users = self
            .consensus
            .stored(self.catalog.all_users(&*view.state))?;
        users.retain(|user| actor.role >= user.record.role.max(Role::Dba));
        Ok(users)
    }

    /// Replaces the keys of a user, and records that in the audit log. Returns none if the user has
    /// changed meanwhile.
    async fn store_keys(
        &self,
        call: &Call,
        term: Term,
        user: &Found<User>,
        api_keys: Vec<ApiKey>,
        (action, key): (&str, &ApiKey),
    ) -> Result<Option<LogIndex>, CallFailure> {
        let caller = call.caller()?;
        let line = AuditRecord {
            timestamp: self.consensus.raft().now().wall_time,
            actor_user_id: caller.user.to_string(),
            action: action.to_owned(),
            target: key.id.clone(),
            details: key.name.clone(),
            ip_address: caller.ip.map(|ip| ip.to_string()),
            subject_user_id: Some(user.record.name.clone()),
        };
        // Serialization cannot fail, because the type has only plain fields.
        let record = serde_json::to_vec(&line).unwrap_or_default().into();
        let section = AuditSection::Main.into();
        let changed = User {
            api_keys,
            ..User::clone(&user.record)
        };
        let envelope = Envelope {
            staged: None,
            request_id: Bytes::copy_from_slice(&call.request),
            term,
            actor: caller.user.to_string(),
            expectations: vec![Expectation::version(user.key.clone(), user.version)],
            commands: vec![
                write(vec![change(user.key.to_vec(), &changed)?]),
                CommandKind::Audit(Audit { record, section }).into(),
            ],
            idempotency: None,
        };
        let (index, outcome) = self.consensus.propose(envelope, call.deadline.at()).await?;
        Ok(matches!(outcome, Outcome::Applied(_)).then_some(index))
    }
}

fn info(user: &User, key: &ApiKey) -> body::KeyInfo {
    body::KeyInfo {
        id: key.id.clone(),
        user: user.name.clone(),
        name: key.name.clone(),
        created_at: timestamp_text(key.created_at),
    }
}

fn unknown(what: &str, name: &str) -> Error {
    let message = format!("{what} {name:?} does not exist, or requires a higher role than yours");
    Error::new(ErrorCode::NotFound, message)
}
