//! Joins the rows of a table with the rows of other relations, for UPDATE … FROM, DELETE … USING,
//! MERGE, and UPDATE with a subquery in SET.

use std::collections::HashMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use datafusion::arrow::datatypes::FieldRef;
use datafusion::common::{DFSchema, TableReference};
use sql_catalog::answer::ResultColumn;
use sql_catalog::failure::{Failure, Result};
use sql_catalog::session::{Param, Session};
use sql_functions::values::convert;
use sql_syntax::visitors::visit;
use sqlparser::ast::{
    Expr, Ident, Join, JoinConstraint, JoinOperator, Query, SelectItem, SetExpr, TableFactor,
    TableWithJoins, Value as Literal, Visit, Visitor, WildcardAdditionalOptions,
};
use sqlparser::dialect::PostgreSqlDialect;
use sqlparser::parser::Parser;
use storage::Snapshot;
use types::schema::Table;
use types::value::Value;
use types::{Error, ErrorCode, SqlState};

use super::eval::CompiledExpr;
use super::expressions::Scope;
use super::over_rows::Relation;
use crate::corrections::failure::{Phase, boxed, refusal};
use crate::corrections::incomplete_rows::Incomplete;
use crate::corrections::syntax::listed_rows::SingleValues;
use crate::corrections::syntax::{calls, result_names};
use crate::engine::{QueryEngine, plan_columns};
use crate::tables::stored_rows::ROW_ID;

/// The relations that a statement joins, and the data that it needs from the joined rows.
pub struct Joined<'a> {
    /// The table whose rows the statement changes.
    pub table: &'a Table,
    /// The alias of the table in the statement.
    pub alias: Option<&'a str>,
    /// The other relations, with their joins.
    pub others: &'a [TableWithJoins],
    /// The WHERE condition, or `None` for all rows.
    pub selection: Option<&'a Expr>,
    /// Expressions to evaluate for each joined row.
    pub values: Vec<&'a Expr>,
    /// True if the statement needs the columns of all relations.
    pub keeps_columns: bool,
}

/// A joined row.
#[derive(Debug)]
pub struct JoinedRow {
    /// The primary key or row id of the table's row. It is NULL if an outer join has no such row.
    pub key: Vec<Value>,
    /// The results of [`Joined::values`].
    pub values: Vec<Value>,
    /// The columns of all relations, starting with those of the table. Empty unless
    /// [`Joined::keeps_columns`] is set.
    pub columns: Vec<Value>,
}

/// The columns of joined relations, and the names by which expressions refer to them.
pub struct JoinedColumns {
    scope: Scope,
    relations: Vec<Option<TableReference>>,
    columns: Vec<ResultColumn>,
    functions: SingleValues,
    incomplete: Incomplete,
}

impl JoinedColumns {
    /// Refuses `relation.*` if it would leave out a column; see [`Incomplete::check_columns`].
    pub fn check_columns(&self, relation: &str) -> types::Result<()> {
        self.incomplete.check_columns(relation)
    }

    /// Refuses whole rows that cannot be built from these columns; see [`Incomplete::check`].
    pub fn check_rows(&self, part: &impl Visit) -> types::Result<()> {
        self.incomplete.check(part, &self.scope.schema)
    }

    /// Returns the columns from position `first` on.
    ///
    /// # Errors
    /// Returns an error if DataFusion refuses the columns. It accepts those of every valid query.
    pub fn behind(&self, first: usize) -> types::Result<JoinedColumns> {
        let first = first.min(self.columns.len());
        columns_of(
            self.relations[first..].to_vec(),
            &self.columns[first..],
            self.functions.clone(),
            self.incomplete.clone(),
        )
    }

    /// The columns.
    pub fn all(&self) -> &[ResultColumn] {
        &self.columns
    }

    /// Returns the name that results show for the column at this position. Several columns of a
    /// subquery can have the same one.
    pub fn name(&self, at: usize) -> &str {
        result_names::shown(&self.columns[at].name)
    }

    /// Returns the relations with their columns.
    pub fn relations(&self) -> Vec<Relation> {
        let mut relations: Vec<Relation> = Vec::new();
        for (relation, column) in self.relations.iter().zip(&self.columns) {
            let name = relation.as_ref().map_or("?", TableReference::table);
            match relations.last_mut() {
                Some(last) if last.name == name => last.columns.push(column.clone()),
                _ => relations.push(Relation {
                    name: name.to_owned(),
                    columns: vec![column.clone()],
                }),
            }
        }
        relations
    }

    /// Returns the positions of the columns of a relation, or of all relations if `relation` is
    /// `None`.
    pub fn of(&self, relation: Option<&str>) -> impl Iterator<Item = usize> {
        let is_of = move |at: &usize| match (relation, &self.relations[*at]) {
            (None, _) => true,
            (Some(name), Some(relation)) => relation.table() == name,
            (Some(_), None) => false,
        };
        (0..self.columns.len()).filter(is_of)
    }
}

impl Joined<'_> {
    /// Returns the number of columns in [`JoinedRow::key`].
    fn key_len(&self) -> usize {
        self.table.primary_key.len().max(1)
    }

    /// Returns the query that finds the rows.
    ///
    /// # Errors
    /// - `INVALID_SQL` if one of the expressions returns several rows.
    /// - An internal error if the generated text is not a valid query.
    pub fn query(&self) -> types::Result<Box<Query>> {
        calls::check_values(self.values.iter().copied())?;
        let quoted = |name: &str| Ident::with_quote('"', name).to_string();
        let called = quoted(self.alias.unwrap_or(&self.table.name));
        let mut namespace = quoted(&self.table.namespace);
        let name = quoted(&self.table.name);
        if !self.table.has_primary_key() {
            // With this prefix, the table also has its hidden column of row ids.
            namespace = format!("{}.{namespace}", quoted(ROW_ID));
        }
        let relation = match self.alias {
            Some(_) => format!("{namespace}.{name} AS {called}"),
            None => format!("{namespace}.{name}"),
        };
        let text = format!("SELECT 1 FROM {relation}");
        let parsed = Parser::new(&PostgreSqlDialect {})
            .try_with_sql(&text)
            .and_then(|mut parser| parser.parse_query());
        let defect = |error: String| Error::new(ErrorCode::InternalError, error);
        let mut query = parsed.map_err(|error| defect(error.to_string()))?;
        let SetExpr::Select(select) = &mut *query.body else {
            return Err(defect(format!("no SELECT: {text}")));
        };
        let key = self.table.primary_key.iter();
        let key = key.filter_map(|id| self.table.column(*id));
        let row_id = (!self.table.has_primary_key()).then_some(ROW_ID);
        let key = key
            .map(|column| column.name.as_str())
            .chain(row_id)
            .map(|column| {
                Expr::CompoundIdentifier(vec![
                    Ident::with_quote('"', self.alias.unwrap_or(&self.table.name)),
                    Ident::with_quote('"', column),
                ])
            });
        let values = key.chain(self.values.iter().copied().cloned());
        let items = values.enumerate();
        select.projection = items
            .map(|(at, expr)| result_names::item(at, expr))
            .collect();
        if self.keeps_columns {
            let all = WildcardAdditionalOptions::default();
            select.projection.push(SelectItem::Wildcard(all));
        }
        select.from.extend(self.others.iter().cloned());
        select.selection = self.selection.cloned();
        Ok(query)
    }

    /// Returns the query that finds the rows of MERGE. Its result has each row of `source` with
    /// every matching row of the table. The columns of the table come first. They are NULL if no
    /// row of the table matches.
    pub fn outer_query(&self, source: &TableFactor, condition: &Expr) -> types::Result<Box<Query>> {
        let mut query = self.query()?;
        if let SetExpr::Select(select) = &mut *query.body
            && let Some(table) = select.from.first_mut()
        {
            table.joins.push(Join {
                relation: source.clone(),
                global: false,
                join_operator: JoinOperator::Right(JoinConstraint::On(condition.clone())),
            });
        }
        Ok(query)
    }

    /// Returns a query of only the other relations. Planning it fails if one of them refers to the
    /// table, which SQL does not allow. Returns `None` if this cannot happen, because none of them
    /// is LATERAL or a function.
    fn others_alone(&self, query: &Query) -> Option<Query> {
        if !self.others.iter().any(is_lateral) {
            return None;
        }
        let mut query = query.clone();
        let SetExpr::Select(select) = &mut *query.body else {
            return None;
        };
        let one = Expr::Value(Literal::Number("1".to_owned(), false).into());
        select.projection = vec![SelectItem::UnnamedExpr(one)];
        select.from = self.others.to_vec();
        select.selection = None;
        Some(query)
    }
}

/// Returns true if one of the relations can refer to those before it, as LATERAL and functions can.
fn is_lateral(relations: &TableWithJoins) -> bool {
    let joined = relations.joins.iter().map(|join| &join.relation);
    let mut factors = std::iter::once(&relations.relation).chain(joined);
    factors.any(|factor| match factor {
        TableFactor::Table { args, .. } => args.is_some(),
        TableFactor::Derived { lateral, .. } => *lateral,
        TableFactor::NestedJoin {
            table_with_joins, ..
        } => is_lateral(table_with_joins),
        _ => true,
    })
}

impl QueryEngine {
    /// Runs the query and returns the joined rows with their columns. Several of them may contain
    /// the same row of the table.
    pub async fn joined_rows(
        &self,
        read: &Arc<dyn Snapshot>,
        joined: &Joined<'_>,
        query: &Query,
        session: &Session<'_>,
        params: &[Param],
    ) -> Result<(JoinedColumns, Vec<JoinedRow>)> {
        sql_catalog::work::long()?;
        let planned = self.plan_query(read, query, session, params).await?;
        if let Some(others) = joined.others_alone(query) {
            let alone = self.plan_query(read, &others, session, params).await;
            if matches!(alone, Err(Failure::Refused(_))) {
                // The other relations are valid only together with the table, so one of them refers
                // to the table.
                let called = joined.alias.unwrap_or(&joined.table.name);
                let message =
                    format!("invalid reference to FROM-clause entry for table \"{called}\"");
                return Err(SqlState::UndefinedTable.invalid(message).into());
            }
            alone?;
        }
        let first = joined.key_len() + joined.values.len();
        // `*` also returns the row ids, after the columns of the table.
        let has_row_ids = joined.keeps_columns && !joined.table.has_primary_key();
        let row_id = has_row_ids.then_some(joined.table.columns.len());
        let qualified = planned.logical.schema().iter().skip(first);
        let mut qualified: Vec<_> = qualified.map(|(relation, _)| relation.cloned()).collect();
        let columns = plan_columns(&planned.logical);
        let mut kept = columns[first.min(columns.len())..].to_vec();
        if let Some(at) = row_id {
            qualified.remove(at);
            kept.remove(at);
        }
        let (functions, incomplete) = (SingleValues::of(query)?, Incomplete::of(query));
        let scope = columns_of(qualified, &kept, functions, incomplete)?;
        let rows = self
            .run(planned.logical, planned.physical, columns, session.user)
            .await?;
        let split = |mut row: Vec<Value>| {
            let mut columns = row.split_off(first.min(row.len()));
            if let Some(at) = row_id {
                columns.remove(at);
            }
            let values = row.split_off(joined.key_len().min(row.len()));
            JoinedRow {
                key: row,
                values,
                columns,
            }
        };
        Ok((scope, rows.rows.into_iter().map(split).collect()))
    }

    /// Compiles an expression over [`JoinedRow::columns`]; see [`QueryEngine::compile`].
    pub fn compile_joined(
        &self,
        columns: &JoinedColumns,
        expr: &Expr,
        session: &Session<'_>,
        params: &[Param],
    ) -> types::Result<CompiledExpr> {
        let mut replaced = expr.clone();
        let listed = columns.functions.replace(&mut replaced);
        listed.map_err(|failure| refusal(boxed(failure), Phase::Planning))?;
        let compiled = self.compile_with_rows(&columns.scope, None, &replaced, session, params)?;
        Ok(compiled.named_after(expr))
    }
}

fn columns_of(
    relations: Vec<Option<TableReference>>,
    columns: &[ResultColumn],
    functions: SingleValues,
    incomplete: Incomplete,
) -> types::Result<JoinedColumns> {
    let field = |column: &ResultColumn| -> FieldRef { Arc::new(convert::result_field(column)) };
    let fields = relations.iter().cloned().zip(columns.iter().map(field));
    let schema = DFSchema::new_with_metadata(fields.collect(), HashMap::new())
        .map_err(|error| refusal(error, Phase::Planning))?;
    let types = columns.iter().map(|column| column.data_type).collect();
    Ok(JoinedColumns {
        scope: Scope::joined(schema, types),
        relations,
        columns: columns.to_vec(),
        functions,
        incomplete,
    })
}

/// Returns true if the expression contains a window function outside of its subqueries.
pub fn has_window(expr: &Expr) -> bool {
    /// Nesting depth of the visited subquery; 0 outside of subqueries.
    struct Search(usize);
    impl Visitor for Search {
        type Break = ();

        fn pre_visit_query(&mut self, _query: &Query) -> ControlFlow<()> {
            self.0 += 1;
            ControlFlow::Continue(())
        }

        fn post_visit_query(&mut self, _query: &Query) -> ControlFlow<()> {
            self.0 -= 1;
            ControlFlow::Continue(())
        }

        fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
            match expr {
                Expr::Function(function) if self.0 == 0 && function.over.is_some() => {
                    ControlFlow::Break(())
                }
                _ => ControlFlow::Continue(()),
            }
        }
    }
    visit(expr, &mut Search(0)).is_break()
}
