//! Plans the statements about the bucket of files. The service checks that all members reach a new
//! place.

use prost::Message;
use sql_catalog::answer::Answer;
use sql_catalog::failure::Result;
use storage::file_copies;
use storage::keys::{catalog, meta};
use types::file::hex;
use types::files_to::{HOME, Place};
use types::schema::Role;
use types::{Error, ErrorCode};

use super::context::Context;
use super::draft::{Draft, Plan};
use super::unchanged::key_unchanged;
use crate::limits::FILES_TO_MAX_BYTES;

/// Plans SET, or RESET for `None`.
pub(super) fn set(context: &Context<'_>, url: Option<&str>) -> Result<Plan> {
    context.require(Role::Dba, "ALTER SYSTEM")?;
    let (_, mut setting) = file_copies::setting(context.snapshot())?;
    setting.current = HOME;
    if let Some(url) = url {
        check(url)?;
        let is_other = |of: &&Place| of.url.trim_end_matches('/') != url.trim_end_matches('/');
        let before = setting.places.iter().take_while(is_other).count();
        if before == setting.places.len() {
            let id = hex(&context.planner.inject.entropy.uuid_v4());
            let url = url.to_owned();
            setting.places.push(Place { url, id });
        }
        setting.current = before as u32 + 1;
    }
    let mut draft = Draft::default();
    draft.expect([key_unchanged(context.snapshot(), meta::files_to().into())?]);
    if !setting.places.is_empty() {
        draft.put(meta::files_to(), setting.encode_to_vec());
    }
    let value = url.unwrap_or("not set");
    draft.audit_object(&context.session, "ALTER SYSTEM", "files_to", value);
    Ok(draft.into_plan(Answer::done(format!("files_to is {value}")))?)
}

/// Plans ALTER SYSTEM ADOPT FILES. See [`file_copies::Inherited`].
pub(super) fn adopt(context: &Context<'_>) -> Result<Plan> {
    context.require(Role::Dba, "ALTER SYSTEM")?;
    let (key, mut draft) = (catalog::COUNTER_ADOPTED_FILES, Draft::default());
    draft.put(catalog::counter(key), 1_u64.to_be_bytes().to_vec());
    draft.audit_object(&context.session, "ALTER SYSTEM", "files", "adopted");
    Ok(draft.into_plan(Answer::done("The cluster owns all its files in the bucket"))?)
}

/// The error does not repeat the URL, which may contain a secret.
fn check(url: &str) -> types::Result<()> {
    let has_scheme = url.starts_with("s3://") || url.starts_with("file:///");
    if has_scheme && url.len() <= FILES_TO_MAX_BYTES && !url.contains(['@', '?', '#']) {
        return Ok(());
    }
    let message = format!(
        "files_to must be s3://BUCKET/PATH or file:///DIRECTORY, with at most \
         {FILES_TO_MAX_BYTES} bytes and without @, ? and #; each node takes its credentials from \
         its environment"
    );
    Err(Error::new(ErrorCode::InvalidInput, message))
}
