//! Finds what an EXECUTE AS would have copied, if it has failed or was rolled back.

use std::sync::Arc;

use sql_catalog::failure::{Failure, Result};
use sql_catalog::session::Session;
use sql_catalog::work;
use sql_syntax::parse::parse;
use sql_syntax::statement::Statement;
use types::copies::{COPY_STATEMENT_MAX_BYTES, Copied, CopyStatement, Owners};

use super::columns::made_by;
use super::repetition::text_of;
use crate::plan::context::Context;
use crate::plan::jobs::every_user::encode_params;

/// Returns the failed copies of an attempt. `known` are the copies that have a result.
pub(super) fn copies_of(
    context: &Context<'_>,
    attempt: &CopyStatement,
    known: &[Copied],
) -> Result<Vec<Copied>> {
    work::step(attempt.text.len())?;
    let parsed = (attempt.text.len() <= COPY_STATEMENT_MAX_BYTES).then(|| parse(&attempt.text));
    let (statement, text) = match parsed.as_ref().map(|of| of.as_deref()) {
        Some(Ok([Statement::EveryUser(every)])) => (&every.statement, Some(every.text.clone())),
        Some(Ok([Statement::ExecuteAs(execute)])) => match &*execute.statement {
            Statement::Update(update) => (&execute.statement, text_of(update)),
            _ => (&execute.statement, None),
        },
        _ => return Ok(Vec::new()),
    };
    let is_same = |of: &Copied| of.statement.as_ref().map(|of| &of.text) == text.as_ref();
    if text.is_some() && known.iter().any(|of| of.covers.is_some() && is_same(of)) {
        return Ok(Vec::new());
    }
    let inner = Context {
        planner: context.planner,
        read: Arc::clone(&context.read),
        session: Session {
            namespace: attempt.namespace.as_deref(),
            copies: &[],
            ..context.session
        },
        params: &[],
        in_transaction: context.in_transaction,
    };
    let mut copies = match made_by(&inner, statement, &Owners::All) {
        Err(Failure::Refused(error)) if !error.retryable() => Vec::new(),
        copies => copies?,
    };
    // These stand for a column that does not exist.
    copies.retain(|of| of.assigned.is_some() || of.into != of.table);
    for copy in &mut copies {
        copy.covers = Some(0);
        copy.statement = text.clone().map(|text| CopyStatement {
            text,
            params: encode_params(&[]).0,
            search_path: context.session.search_path.to_vec(),
            ..attempt.clone()
        });
    }
    Ok(copies)
}
