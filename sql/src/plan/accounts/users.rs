//! Plans CREATE USER, ALTER USER and DROP USER.

use std::collections::BTreeSet;

use sql_catalog::answer::Answer;
use sql_catalog::catalog::Found;
use sql_catalog::failure::Result;
use sql_syntax::names::check_new;
use sql_syntax::statement::{AlterUser, CreateUser, DropUsers, UserChange};
use storage::keys::catalog as keys;
use types::grant::Grantee;
use types::ids::WallTimeUs;
use types::limits::{NAME_MAX_BYTES, PASSWORD_MAX_BYTES, PASSWORD_MIN_BYTES};
use types::schema::{Role, User};
use types::{Error, ErrorCode, SqlState};

use super::owned;
use crate::plan::context::{Context, failed, invalid};
use crate::plan::draft::{AuditEntry, Draft, Plan, json};
use crate::plan::jobs;
use crate::plan::schema::policies;

/// The account that every cluster has. It cannot be dropped, so that an administrator always
/// exists.
const ROOT: &str = "root";
const MICROS_PER_SECOND: i64 = 1_000_000;

pub(in crate::plan) fn create(context: &Context<'_>, create: &CreateUser) -> Result<Plan> {
    context.require(Role::Dba, "CREATE USER")?;
    check_new("user name", &create.name)?;
    create.password.as_deref().map_or(Ok(()), check_password)?;
    check_email(create.email.as_deref())?;
    may_grant(context, create.role)?;
    if context
        .catalog()
        .user(context.snapshot(), &create.name)?
        .is_some()
    {
        let message = format!("role \"{}\" already exists", create.name);
        if create.if_not_exists {
            return Ok(Plan::nothing(Answer::skipped(&message)));
        }
        return Err(SqlState::DuplicateObject.failed(message).into());
    }
    let now = context.session.now;
    let passwords = &context.planner.inject.passwords;
    let (password_hash, scram) = match &create.password {
        Some(password) => (passwords.hash(password)?, passwords.scram(password)?),
        // No password matches an empty hash.
        None => (String::new(), None),
    };
    let user = User {
        name: create.name.clone(),
        role: create.role,
        email: create.email.clone(),
        password_hash,
        scram,
        tokens_valid_from: next_second(now),
        api_keys: Vec::new(),
        created_at: now,
        updated_at: now,
    };
    let mut draft = Draft::default();
    draft.put_new(keys::user(&user.name), json(&user));
    audit(
        context,
        &mut draft,
        "CREATE USER",
        &user.name,
        user.role.as_str(),
    );
    Ok(draft.into_plan(Answer::done(format!("User {} created", user.name)))?)
}

/// Plans ALTER USER. Users may change their own password and email address. All other changes
/// require the role dba.
pub(in crate::plan) fn alter(context: &Context<'_>, alter: &AlterUser) -> Result<Plan> {
    let own = alter.name == context.session.user;
    if !own || matches!(alter.change, UserChange::Role(_)) {
        context.require(Role::Dba, "ALTER USER")?;
    }
    let found = existing(context, &alter.name)?;
    let mut user = User::clone(&found.record);
    let now = context.session.now;
    let what = match &alter.change {
        UserChange::Password(password) => {
            check_password(password)?;
            let passwords = &context.planner.inject.passwords;
            // Keep the hash if a setup script sets the same password again. A new hash would
            // invalidate the user's tokens.
            if !passwords.verify(password, &user.password_hash)? {
                user.password_hash = passwords.hash(password)?;
                user.tokens_valid_from = next_second(now).max(user.tokens_valid_from);
            }
            // Do this for an unchanged password too. A version without SCRAM may have stored it, or
            // SCRAM may have been turned on or off since.
            user.scram = passwords.scram(password)?;
            "PASSWORD"
        }
        UserChange::Role(role) => {
            may_grant(context, *role)?;
            if user.name == ROOT && *role != Role::System {
                return Err(failed("the role of user root cannot be changed").into());
            }
            if user.role != *role {
                user.role = *role;
                // A token that was issued right after the previous change has the old
                // `tokens_valid_from` as its time of issue. Add a second to revoke it too.
                user.tokens_valid_from = next_second(now).max(user.tokens_valid_from + 1);
            }
            "ROLE"
        }
        UserChange::Email(email) => {
            check_email(email.as_deref())?;
            user.email.clone_from(email);
            "EMAIL"
        }
    };
    user.updated_at = now;
    let mut draft = Draft::default();
    draft.put(found.key, json(&user));
    audit(context, &mut draft, "ALTER USER", &user.name, what);
    Ok(draft.into_plan(Answer::done(format!("User {} altered", user.name)))?)
}

/// Plans DROP USER. Also deletes the users' grants and rows, because new users with the same names
/// would otherwise have them.
pub(in crate::plan) async fn drop(context: &Context<'_>, drop: &DropUsers) -> Result<Plan> {
    context.require(Role::Dba, "DROP USER")?;
    // A job that rewrites a table would bring back the rows that it has already copied.
    for table in context.search_tables()? {
        if table.record.kind.has_owner()
            && let Some(plan) = jobs::wait_for_rewrite(&table.record)
        {
            return Ok(plan);
        }
    }
    let mut draft = Draft::default();
    let (mut answer, mut is_changed) = (Answer::done(""), false);
    let names: BTreeSet<&String> = drop.names.iter().collect();
    for name in names {
        let found = context.catalog().user(context.snapshot(), name)?;
        if drop.if_exists && found.is_none() {
            answer = answer.with_skipped(&no_user(name).message);
            continue;
        }
        drop_one(context, &mut draft, name).await?;
        answer = answer.with_message(&format!("User {name} dropped"));
        is_changed = true;
    }
    match is_changed {
        true => Ok(draft.into_plan(answer)?),
        false => Ok(Plan::nothing(answer)),
    }
}

async fn drop_one(context: &Context<'_>, draft: &mut Draft, name: &str) -> Result<()> {
    let found = existing(context, name)?;
    if name == ROOT {
        return Err(failed("user root cannot be dropped").into());
    }
    policies::check_unnamed(context, name)?;
    draft.delete(found.key);
    draft.put(
        keys::dropped_user(name),
        found.record.created_at.to_be_bytes().to_vec(),
    );
    for grant in context.catalog().all_grants(context.snapshot())? {
        if matches!(&grant.record.grantee, Grantee::User(grantee) if grantee == name) {
            draft.delete(grant.key);
        }
    }
    owned::remove(context, draft, name).await?;
    audit(context, draft, "DROP USER", name, "");
    Ok(())
}

/// Returns an account that the caller may change. It must not have a higher role than the caller.
fn existing(context: &Context<'_>, name: &str) -> Result<Found<User>> {
    let found = context.catalog().user(context.snapshot(), name)?;
    let found = found.ok_or_else(|| no_user(name))?;
    context.require(found.record.role, &format!("changing user \"{name}\""))?;
    Ok(found)
}

pub(in crate::plan) fn no_user(name: &str) -> Error {
    SqlState::UndefinedObject.error(
        ErrorCode::NotFound,
        format!("role \"{name}\" does not exist"),
    )
}

fn may_grant(context: &Context<'_>, role: Role) -> Result<()> {
    context.require(role, &format!("granting role {}", role.as_str()))
}

/// Returns the first second after `now`, as Unix time. A token contains the second in which it was
/// issued, and all tokens issued before `now` must become invalid.
fn next_second(now: WallTimeUs) -> i64 {
    now.div_euclid(MICROS_PER_SECOND) + 1
}

fn check_password(password: &str) -> types::Result<()> {
    let is_digit = |digit: u8| matches!(digit, b'0'..=b'9' | b'a'..=b'f');
    let md5 = password.strip_prefix("md5");
    let is_md5 = md5.is_some_and(|md5| md5.len() == 32 && md5.bytes().all(is_digit));
    if is_md5 || password.starts_with("SCRAM-SHA-256$") {
        // PostgreSQL would store this text as the verifier of an unknown password.
        let message = "the password is already hashed; set the password itself";
        return Err(invalid(message));
    }
    if (PASSWORD_MIN_BYTES..=PASSWORD_MAX_BYTES).contains(&password.len()) {
        return Ok(());
    }
    let message =
        format!("a password must have {PASSWORD_MIN_BYTES} to {PASSWORD_MAX_BYTES} bytes");
    Err(invalid(message))
}

fn check_email(email: Option<&str>) -> types::Result<()> {
    match email {
        Some(email) if email.len() > NAME_MAX_BYTES || !email.contains('@') => Err(invalid(
            format!("an email address must contain @ and have at most {NAME_MAX_BYTES} bytes"),
        )),
        _ => Ok(()),
    }
}

fn audit(context: &Context<'_>, draft: &mut Draft, action: &str, name: &str, details: &str) {
    let entry = AuditEntry {
        action,
        target: name,
        details,
        subject: Some(name),
    };
    draft.audit(&context.session, entry);
}
