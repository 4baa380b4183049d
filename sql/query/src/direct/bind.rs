//! Finds or creates the [`Program`] of a query, and runs it for a caller.

use std::sync::Arc;

use datafusion::common::Result as Planned;
use sql_catalog::answer::{ResultColumn, Rows};
use sql_catalog::failure::{Failure, Result};
use sql_catalog::permissions::Permissions;
use sql_catalog::session::{Param, Session};
use sql_catalog::work;
use sql_functions::settings::{DIRECT_EXECUTOR, switch};
use sqlparser::ast::Query;
use storage::Snapshot;
use types::grant::Privilege;
use types::schema::Table;

use super::batch::Frame;
use super::binding::Binding;
use super::columns::{Columns, give_up};
use super::draft::Drafter;
use super::program::Program;
use super::run::Run;
use super::schedule::Scheduler;
use super::{literals, values};
use crate::corrections::failure::{Phase, failure};
use crate::corrections::rewrite::slots::Kind;
use crate::corrections::syntax::copies;
use crate::engine::{QueryEngine, result_columns};
use crate::limits::DIRECT_EXPRESSIONS_MAX;
use crate::select::locked_tables;
use crate::tables::row_reader::RowAccess;

impl QueryEngine {
    /// Answers a query without DataFusion's operators. Returns `None` if they must run it, also to
    /// report its error.
    ///
    /// # Errors
    /// Those of the storage and of the statement's limits.
    pub fn direct(
        &self,
        read: &Arc<dyn Snapshot>,
        query: &Query,
        session: &Session<'_>,
        params: &[Param],
    ) -> Result<Option<Rows>> {
        if !self.may_keep(query, session)? {
            return Ok(None);
        }
        let lifted = params.is_empty().then(|| literals::as_params(query));
        let (query, params) = lifted
            .as_ref()
            .map_or((query, params), |(of, with)| (of, with));
        let Some(program) = self.program(read, query, session, params)? else {
            return Ok(None);
        };
        if program.is_slow {
            work::long()?;
        }
        let mut frame = Frame::new(&program.fields);
        for (id, slot) in &program.slots {
            match values::of_slot(slot, params, session, &self.entropy) {
                Some(value) => frame.set(*id, value),
                None => return Ok(None),
            }
        }
        let mut policies = self.policies(read, session);
        let accesses = program.tables.iter().map(|table| policies.open(table));
        let Some(accesses): Option<Vec<RowAccess>> = unless_refused(accesses.collect())? else {
            return Ok(None);
        };
        let mut readers = Vec::with_capacity(program.scans.len());
        for (table, positions) in &program.scans {
            let reader = accesses[*table].clone().reader(&**read)?;
            readers.push(reader.only(positions.clone())?);
        }
        let run = Run {
            program: &program,
            read: &**read,
            readers,
            totals: Default::default(),
        };
        let rows = run.rows(&mut frame);
        let rows = unless_refused(rows.map_err(|error| failure(error, Phase::Running)))?;
        Ok(rows.map(|rows| Rows {
            columns: program.columns.clone(),
            rows,
        }))
    }

    /// Returns the columns of a query's result if the direct executor accepts it. Reads no rows.
    ///
    /// # Errors
    /// Those of [`QueryEngine::direct`].
    pub fn direct_columns(
        &self,
        read: &Arc<dyn Snapshot>,
        query: &Query,
        session: &Session<'_>,
        params: &[Param],
    ) -> Result<Option<Vec<ResultColumn>>> {
        if self.may_keep(query, session)?
            && let Some(program) = self.program(read, query, session, params)?
            && self.may_select(read, session, &program.tables)?
        {
            return Ok(Some(program.columns.to_vec()));
        }
        Ok(None)
    }

    /// Returns false if nothing that is derived from the query should be kept.
    pub(crate) fn may_keep(&self, query: &Query, session: &Session<'_>) -> Result<bool> {
        let setting = || switch(session.settings?.get(DIRECT_EXECUTOR)?);
        // The query may name a part of the statement's WITH clause.
        if !self.with.is_empty() || setting() == Some(false) {
            return Ok(false);
        }
        let parts = copies::count_parts(query);
        work::step(parts / 8)?;
        Ok(parts <= DIRECT_EXPRESSIONS_MAX)
    }

    /// Returns true if the caller may read these tables.
    pub(crate) fn may_select(
        &self,
        read: &Arc<dyn Snapshot>,
        session: &Session<'_>,
        tables: &[Arc<Table>],
    ) -> Result<bool> {
        let rights = Permissions::new(&**read, &self.catalog, session);
        let require = |table: &Arc<Table>| rights.require(table, &[Privilege::Select]);
        Ok(unless_refused(tables.iter().try_for_each(require))?.is_some())
    }

    fn program(
        &self,
        read: &Arc<dyn Snapshot>,
        query: &Query,
        session: &Session<'_>,
        params: &[Param],
    ) -> Result<Option<Arc<Program>>> {
        let bind = |read: &Arc<dyn Snapshot>, nobody: &Session<'_>| {
            locked_tables::check(query, &self.state).ok()?;
            self.bind(read, query, nobody, params).ok()
        };
        (self.programs).get((read, &self.catalog), (query, params), session, &bind)
    }

    fn bind(
        &self,
        read: &Arc<dyn Snapshot>,
        query: &Query,
        session: &Session<'_>,
        params: &[Param],
    ) -> Planned<Program> {
        let binding = Binding::new(params.iter().map(|of| Kind::of(&of.value)).collect());
        let plan = self.with_slots(read, query, session, (params, &binding))?;
        let mut drafter = Drafter::new(Columns {
            state: &self.state,
            fields: Vec::new(),
        });
        let draft = drafter.draft(&plan)?;
        let mut scheduler = Scheduler {
            columns: drafter.columns,
            scans: Vec::new(),
        };
        let block = scheduler.block(&draft, draft.columns.clone())?;
        let compile = |(id, expr)| Ok((id, scheduler.columns.compile(expr, false)?));
        let constants = drafter.constants.into_iter().map(compile);
        let constants = constants.collect::<Planned<_>>()?;
        let tables = binding.tables.take();
        let number = |(table, positions): (Arc<Table>, Vec<usize>)| {
            let at = tables.iter().position(|known| Arc::ptr_eq(known, &table));
            at.map_or_else(give_up, |at| Ok((at, positions)))
        };
        Ok(Program {
            scans: scheduler
                .scans
                .into_iter()
                .map(number)
                .collect::<Planned<_>>()?,
            tables,
            fields: scheduler.columns.fields,
            slots: drafter.slots,
            constants,
            block,
            columns: result_columns(&plan, query).into(),
            is_slow: binding.is_slow.get(),
        })
    }
}

/// Returns `None` in place of an error that DataFusion will find again.
fn unless_refused<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(Failure::Refused(_)) => Ok(work::step(0).map(|()| None)?),
        result => result.map(Some),
    }
}
