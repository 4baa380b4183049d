//! Plans CREATE USER, ALTER USER and DROP USER.

use std::collections::BTreeSet;
use std::sync::Arc;

use sql_catalog::answer::Answer;
use sql_catalog::catalog::Found;
use sql_catalog::failure::Result;
use sql_catalog::unexpected::Reason;
use sql_syntax::names::check_new;
use sql_syntax::statement::{AlterUser, CreateUser, DropUsers, Given, UserChange};
use storage::keys::{Kind, catalog as keys};
use storage::purges;
use types::SqlState;
use types::command::NO_TABLE;
use types::grant::Grantee;
use types::ids::WallTimeUs;
use types::job::JobWork;
use types::limits::{NAME_MAX_BYTES, PASSWORD_MAX_BYTES, PASSWORD_MIN_BYTES};
use types::schema::{Role, User};
use types::value::Value;

use super::unknown_names::{
    PROVIDER_PREFIX, has_keys, is_known, no_user, other_user, owns_rows, refuse_for,
    refuse_other_case,
};
use super::{owned, purging, user_bytes, user_settings};
use crate::plan::context::{Context, failed, invalid};
use crate::plan::draft::{AuditEntry, Draft, Plan, json};
use crate::plan::jobs;
use crate::plan::messages::limits;
use crate::plan::schema::policies;
use crate::plan::unchanged::key_unchanged;

/// The account that every cluster has. It cannot be dropped, so that an administrator always
/// exists.
const ROOT: &str = "root";
const MICROS_PER_SECOND: i64 = 1_000_000;

pub(in crate::plan) fn create(context: &Context<'_>, create: &CreateUser) -> Result<Plan> {
    context.require(Role::Dba, "CREATE USER")?;
    let name = user_name(context, &create.name)?;
    check_new("user name", &name)?;
    // A stranger with such a name would get the rows of a provider's user, or grants that were
    // meant for a role.
    let is_role = Role::parse(&name).is_some() || name == "public";
    if create.name.number().is_some() && (is_role || name.starts_with(PROVIDER_PREFIX)) {
        let message = format!("the name \"{name}\" is reserved for roles or identity providers");
        return Err(invalid(message).into());
    }
    let password = create.password.as_ref();
    let password = password
        .map(|of| checked_password(context, of))
        .transpose()?;
    let email = checked_email(context, create.email.as_ref())?;
    may_grant(context, create.role)?;
    if context.catalog().user(context.snapshot(), &name)?.is_some() {
        let message = format!("role \"{name}\" already exists");
        if create.if_not_exists {
            return Ok(Plan::nothing(Answer::skipped(&message)));
        }
        return Err(SqlState::DuplicateObject.failed(message).into());
    }
    purging::refuse(context, &name)?;
    // The plan expects the mark of a purge, which every change of a reservation writes too.
    let settings = context.catalog().user_settings(context.snapshot(), &name)?;
    if settings.is_reserved {
        let message = format!(
            "the name \"{name}\" is reserved, because topics may still have messages of the \
             dropped user; free it with DROP USER … PURGE"
        );
        return Err(SqlState::DuplicateObject.failed(message).into());
    }
    let now = context.session.now;
    let passwords = &context.planner.inject.passwords;
    let (password_hash, scram) = match &password {
        Some(password) => (passwords.hash(password)?, passwords.scram(password)?),
        // No password matches an empty hash.
        None => (String::new(), None),
    };
    let user = User {
        name,
        role: create.role,
        email,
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
    let mut answer = Answer::done(format!("User {} created", user.name));
    if settings.is_locked_out {
        let notice = format!("\"{}\" is locked out until ALTER USER … LOGIN", user.name);
        answer = answer.with_notice(notice);
    }
    Ok(draft.into_plan(answer)?)
}

/// Plans ALTER USER. Users may change their own password and email address. All other changes
/// require the role dba.
pub(in crate::plan) fn alter(context: &Context<'_>, alter: &AlterUser) -> Result<Plan> {
    let name = &user_name(context, &alter.name)?;
    let is_personal = matches!(alter.change, UserChange::Password(_) | UserChange::Email(_));
    if name != context.session.user || !is_personal {
        context.require(Role::Dba, "ALTER USER")?;
    }
    let mut draft = Draft::default();
    let mut answer = Answer::done(format!("User {name} altered"));
    let is_setting = matches!(alter.change, UserChange::Login(_) | UserChange::MaxBytes(_));
    let found = context.catalog().user(context.snapshot(), name)?;
    let before = match found {
        None if is_setting => {
            check_new("user name", name)?;
            // These two undo a setting, which any name may have.
            if !matches!(
                alter.change,
                UserChange::Login(true) | UserChange::MaxBytes(None)
            ) {
                refuse_other_case(context, &alter.name)?;
            }
            if alter.change == UserChange::Login(false) && !is_known(context, name)? {
                return Err(no_user(name).into());
            }
            answer = answer.with_notice(format!("\"{name}\" has no account"));
            None
        }
        _ => Some(existing(context, name)?),
    };
    let mut account = before.as_ref().map(|found| User::clone(&found.record));
    let what = match (&alter.change, &mut account) {
        (UserChange::Login(may), account) => {
            set_login(context, &mut draft, (name, account.as_mut()), *may)?
        }
        (UserChange::MaxBytes(bytes), _) => {
            user_settings::change(context, &mut draft, name, |of| of.max_bytes = *bytes)?;
            user_bytes::limit_changed(context, &mut draft, name, *bytes)?;
            "USER_MAX_BYTES"
        }
        (_, None) => return Err(no_user(name).into()),
        (UserChange::Password(given), Some(user)) => set_password(context, user, given)?,
        (UserChange::Role(role), Some(user)) => set_role(context, user, *role)?,
        (UserChange::Email(email), Some(user)) => {
            user.email = checked_email(context, email.as_ref())?;
            "EMAIL"
        }
    };
    if let Some((found, mut user)) = before.zip(account)
        && (!is_setting || user != *found.record)
    {
        user.updated_at = context.session.now;
        draft.put(found.key, json(&user));
    }
    audit(context, &mut draft, "ALTER USER", name, what);
    Ok(draft.into_plan(answer)?)
}

/// Locks a name out or lets it in again. Returns the details for the audit log.
fn set_login(
    context: &Context<'_>,
    draft: &mut Draft,
    (name, account): (&str, Option<&mut User>),
    may_log_in: bool,
) -> Result<&'static str> {
    if name == ROOT && !may_log_in {
        return Err(failed("user root cannot be locked out").into());
    }
    if name != ROOT && name == context.session.user && may_log_in {
        return Err(failed("only another administrator can allow a user to log in").into());
    }
    user_settings::change(context, draft, name, |of| of.is_locked_out = !may_log_in)?;
    if may_log_in {
        return Ok("LOGIN");
    }
    // A later LOGIN must not bring stolen credentials back.
    if let Some(user) = account {
        user.api_keys.clear();
        revoke_tokens(user, context.session.now);
    }
    Ok("NOLOGIN")
}

fn set_password(
    context: &Context<'_>,
    user: &mut User,
    given: &Given<String>,
) -> Result<&'static str> {
    let password = &checked_password(context, given)?;
    let passwords = &context.planner.inject.passwords;
    // Keep the hash if a setup script sets the same password again. A new hash would invalidate the
    // user's tokens.
    if !passwords.verify(password, &user.password_hash)? {
        user.password_hash = passwords.hash(password)?;
        user.tokens_valid_from = next_second(context.session.now).max(user.tokens_valid_from);
    }
    // Do this for an unchanged password too. A version without SCRAM may have stored it, or SCRAM
    // may have been turned on or off since.
    user.scram = passwords.scram(password)?;
    Ok("PASSWORD")
}

fn set_role(context: &Context<'_>, user: &mut User, role: Role) -> Result<&'static str> {
    may_grant(context, role)?;
    if user.name == ROOT && role != Role::System {
        return Err(failed("the role of user root cannot be changed").into());
    }
    if user.role != role {
        user.role = role;
        revoke_tokens(user, context.session.now);
    }
    Ok("ROLE")
}

fn revoke_tokens(user: &mut User, now: WallTimeUs) {
    // A token that was issued right after the previous change has the old `tokens_valid_from` as
    // its time of issue. Add a second to revoke it too.
    user.tokens_valid_from = next_second(now).max(user.tokens_valid_from + 1);
}

/// Returns the name in a statement. That in a parameter is not folded, like a quoted one.
pub(in crate::plan) fn user_name(
    context: &Context<'_>,
    name: &Given<String>,
) -> types::Result<String> {
    name.get(context.params, "user name")
}

/// Plans DROP USER. Also deletes the users' grants and rows, because new users with the same names
/// would otherwise have them.
pub(in crate::plan) async fn drop(context: &Context<'_>, drop: &DropUsers) -> Result<Plan> {
    context.require(Role::Dba, "DROP USER")?;
    if let (true, [name]) = (drop.purges, drop.names.as_slice()) {
        let other = check_purged(context, name, drop.if_exists)?;
        let mut plan = purge(context, &user_name(context, name)?)?;
        if let Some(other) = other {
            let warning = format!("\"{other}\" is another user, and was not purged");
            plan.answer = plan.answer.with_warning(warning);
        }
        return Ok(plan);
    }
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
    for name in drop.names.iter().filter(|_| drop.if_exists) {
        refuse_other_case(context, name)?;
    }
    let reserves = has_topics(context, &mut draft)?;
    let names = drop.names.iter().map(|name| user_name(context, name));
    let names: BTreeSet<String> = names.collect::<types::Result<_>>()?;
    for name in &names {
        let found = context.catalog().user(context.snapshot(), name)?;
        if drop.if_exists && found.is_none() {
            answer = answer.with_skipped(&no_user(name).message);
            continue;
        }
        drop_one(context, &mut draft, name, reserves).await?;
        answer = answer.with_message(&format!("User {name} dropped"));
        if reserves {
            let notice = format!("the name \"{name}\" is reserved until DROP USER … PURGE");
            answer = answer.with_notice(notice);
        }
        is_changed = true;
    }
    match is_changed {
        true => Ok(draft.into_plan(answer)?),
        false => Ok(Plan::nothing(answer)),
    }
}

/// Returns true if a topic exists. Otherwise the plan expects that none is created meanwhile.
fn has_topics(context: &Context<'_>, draft: &mut Draft) -> Result<bool> {
    let has_topics = has_keys(
        &context.unexpected(Reason::Search),
        &Kind::TopicName.prefix(),
    )?;
    if !has_topics {
        let counter = keys::counter(keys::COUNTER_TOPIC);
        draft.expect([key_unchanged(context.snapshot(), counter.into())?]);
    }
    Ok(has_topics)
}

async fn drop_one(
    context: &Context<'_>,
    draft: &mut Draft,
    name: &str,
    reserves: bool,
) -> Result<()> {
    let account = remove_account(context, draft, name)?;
    draft.put(
        keys::dropped_user(name),
        account.created_at.to_be_bytes().to_vec(),
    );
    // Only a role that a service cannot act as protects files.
    let protects_files = account.role > Role::Service;
    user_settings::change(context, draft, name, |settings| {
        settings.former_role = (settings.former_role).max(protects_files.then_some(account.role));
        settings.is_reserved = reserves;
    })?;
    limits::forget_user(context, draft, name)?;
    owned::remove(context, draft, name).await?;
    audit(context, draft, "DROP USER", name, "");
    Ok(())
}

/// Refuses a purge in a transaction, and that of a name which is a mistake. If the name has data
/// but no account, returns another user whom the statement may have meant.
fn check_purged(
    context: &Context<'_>,
    given: &Given<String>,
    if_exists: bool,
) -> Result<Option<String>> {
    let name = &user_name(context, given)?;
    check_new("user name", name)?;
    if context.in_transaction {
        let message = "DROP USER … PURGE cannot run inside a transaction block";
        return Err(SqlState::ActiveTransaction.failed(message).into());
    }
    let (catalog, read) = (context.catalog(), context.snapshot());
    if catalog.user(read, name)?.is_some() {
        return Ok(None);
    }
    let other = other_user(context, given)?;
    if catalog.user_settings(read, name)?.is_reserved
        || purges::is_unfinished(read, name)?
        || owns_rows(context, name)?
    {
        return Ok(other);
    }
    refuse_for(given, other.as_ref())?;
    if if_exists || is_known(context, name)? {
        return Ok(None);
    }
    let mut error = no_user(name);
    error.message +=
        " and owns no rows; DROP USER IF EXISTS … PURGE erases the messages of any name";
    Err(error.into())
}

/// Plans DROP USER … PURGE: drops the account if the name has one, and starts the job that erases
/// the rest.
fn purge(context: &Context<'_>, name: &str) -> Result<Plan> {
    let (catalog, read) = (context.catalog(), context.snapshot());
    let settings = catalog.user_settings(read, name)?;
    if let Some(role) = settings.former_role {
        context.require(role, &format!("purging user \"{name}\""))?;
    }
    let work = JobWork::Purge {
        user: name.to_owned(),
    };
    if purges::is_unfinished(read, name)? {
        let mut all = catalog.all_jobs(&context.unexpected(Reason::Search))?;
        all.retain(|job| job.record.is_running() && job.record.work == work);
        if let Some(job) = all.pop() {
            return Ok(jobs::wait_for(job.record.id));
        }
    }
    let mut draft = Draft::default();
    let role = match catalog.user(read, name)? {
        Some(_) => Some(remove_account(context, &mut draft, name)?.role),
        None => None,
    };
    draft.put(keys::dropped_user(name), purges::UNFINISHED.to_vec());
    owned::void_relayed(context, &mut draft, name)?;
    user_settings::change(context, &mut draft, name, |settings| {
        settings.max_bytes = None;
        // The mark keeps the name from getting an account until the job has succeeded.
        settings.is_reserved = false;
        settings.former_role = (settings.former_role).max(role.filter(|of| *of > Role::Service));
    })?;
    if settings.max_bytes.is_some() {
        user_bytes::limit_changed(context, &mut draft, name, None)?;
    }
    limits::forget_user(context, &mut draft, name)?;
    audit(context, &mut draft, "DROP USER", name, "PURGE");
    let statement = format!("DROP USER {name} PURGE");
    jobs::start_on(context, &mut draft, NO_TABLE, statement, work)?;
    Ok(draft.into_plan(Answer::done(format!("User {name} purged")))?)
}

/// Deletes an account with its grants, and returns it.
fn remove_account(context: &Context<'_>, draft: &mut Draft, name: &str) -> Result<Arc<User>> {
    let found = existing(context, name)?;
    if name == ROOT {
        return Err(failed("user root cannot be dropped").into());
    }
    policies::check_unnamed(context, name)?;
    draft.delete(found.key);
    for grant in context.catalog().all_grants(context.snapshot())? {
        if matches!(&grant.record.grantee, Grantee::User(grantee) if grantee == name) {
            draft.delete(grant.key);
        }
    }
    Ok(found.record)
}

/// Returns an account that the caller may change. It must not have a higher role than the caller.
fn existing(context: &Context<'_>, name: &str) -> Result<Found<User>> {
    let found = context.catalog().user(context.snapshot(), name)?;
    let found = found.ok_or_else(|| no_user(name))?;
    context.require(found.record.role, &format!("changing user \"{name}\""))?;
    Ok(found)
}

fn may_grant(context: &Context<'_>, role: Role) -> Result<()> {
    context.require(role, &format!("granting role {}", role.as_str()))
}

/// Returns the first second after `now`, as Unix time. A token contains the second in which it was
/// issued, and all tokens issued before `now` must become invalid.
fn next_second(now: WallTimeUs) -> i64 {
    now.div_euclid(MICROS_PER_SECOND) + 1
}

fn checked_password(context: &Context<'_>, given: &Given<String>) -> types::Result<String> {
    let password = given.get(context.params, "password")?;
    let is_digit = |digit: u8| matches!(digit, b'0'..=b'9' | b'a'..=b'f');
    let md5 = password.strip_prefix("md5");
    let is_md5 = md5.is_some_and(|md5| md5.len() == 32 && md5.bytes().all(is_digit));
    if is_md5 || password.starts_with("SCRAM-SHA-256$") {
        // PostgreSQL would store this text as the verifier of an unknown password.
        let message = "the password is already hashed; set the password itself";
        return Err(invalid(message));
    }
    if (PASSWORD_MIN_BYTES..=PASSWORD_MAX_BYTES).contains(&password.len()) {
        return Ok(password);
    }
    let message =
        format!("a password must have {PASSWORD_MIN_BYTES} to {PASSWORD_MAX_BYTES} bytes");
    Err(invalid(message))
}

/// Returns the email address in a statement. A parameter that is NULL stands for none.
fn checked_email(
    context: &Context<'_>,
    given: Option<&Given<String>>,
) -> types::Result<Option<String>> {
    let is_null = |given: &&Given<String>| {
        let param = given
            .number()
            .and_then(|number| context.params.get(number - 1));
        param.is_some_and(|param| matches!(param.value, Value::Null))
    };
    let given = given.filter(|given| !is_null(given));
    let email = given.map(|given| given.get(context.params, "email address"));
    match email.transpose()? {
        Some(email) if email.len() > NAME_MAX_BYTES || !email.contains('@') => Err(invalid(
            format!("an email address must contain @ and have at most {NAME_MAX_BYTES} bytes"),
        )),
        email => Ok(email),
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
