//! Changes the types of columns, or adds a primary key. All rows are copied to new keys, with
//! converted values.
//!
//! A column with another type gets a new id. Older versions of the definition, which messages refer
//! to, therefore keep their meaning. The rows of a small table are copied in the log entry of the
//! statement. The rows of a large table are copied by a background job, as for an UPDATE
//! ([`crate::plan::jobs::rewrite`]).

use sql_catalog::answer::Answer;
use sql_catalog::failure::Result;
use sql_functions::values::cast::column_type;
use sql_functions::values::cast_pairs::is_assignable;
use sql_functions::values::enums;
use sql_query::StoredRow;
use sql_syntax::names::fold;
use sql_syntax::parse::{columns_in, expression_text};
use sql_syntax::statement::TypeChange;
use sqlparser::ast::{DataType as SqlType, Expr, Ident};
use storage::keys::catalog as keys;
use types::ids::ColumnId;
use types::job::{AddedKey, JobWork, Rewrite};
use types::schema::{Column, Index, Route, Table, TableRewrite, TextLength};
use types::value::DataType;
use types::{Error, ErrorCode, SqlState};

use super::columns::check_column;
use super::dependents::{first_obstacle, readers_of_column};
use super::edits::remove_storage;
use super::expressions::prepared;
use super::policies::user_of_column;
use super::{column_sequences, foreign_keys};
use crate::limits::JOB_STATEMENT_MAX_BYTES;
use crate::plan::context::{Context, failed, no_column};
use crate::plan::draft::{Draft, json};
use crate::plan::jobs::{self, repairs, rewrite};
use crate::plan::messages::conversions;
use crate::plan::user_types::type_users::{set_type, with_namespaces};

/// A change of a table's definition that copies all rows.
pub(super) struct Retyping {
    pub rewrite: Rewrite,
    /// True if values or message keys may change that consumers have in their copies.
    pub may_send: bool,
}

impl Retyping {
    /// Plans a change of column types. Returns `None` if the columns already have these types.
    ///
    /// # Errors
    /// `SQL_EXECUTION_ERROR` if the conversion needs USING, or if a view or a constraint depends on
    /// a column.
    pub fn new(
        context: &Context<'_>,
        table: &Table,
        changes: &[&TypeChange],
    ) -> Result<Option<Retyping>> {
        let type_of = |column: &Column| {
            let built_in = (column.data_type, column.is_float, column.length);
            let of = column.user_type().map(|of| of.id());
            (built_in, column.is_jsonb, column.second_digits, of)
        };
        let mut columns: Vec<(ColumnId, Column)> = Vec::new();
        let (mut set, mut converts) = (Vec::new(), false);
        for (change, id) in changes.iter().zip(table.next_column_id..) {
            let column = table.column_named(&change.column);
            let column = column.ok_or_else(|| no_column(table, &change.column))?;
            let name = &column.name;
            if columns.iter().any(|(id, _)| *id == column.id) {
                let message = format!("cannot alter type of column \"{name}\" twice");
                return Err(failed(message).into());
            }
            let mut after = Column {
                id,
                data_type: change.data_type,
                is_float: change.is_float,
                is_jsonb: change.is_jsonb,
                has_own_name: change.has_own_name,
                length: change.length,
                second_digits: change.second_digits,
                enum_type: None,
                domain: None,
                missing: None,
                ..column.clone()
            };
            set_type(context, &mut after, change.type_name.as_ref())?;
            if type_of(column) == type_of(&after) && change.using.is_none() {
                continue;
            }
            check(context, table, (column, &after), change)?;
            check_column(context, &after)?;
            if !keeps_values(context, table, (column, &after), change)? {
                check_filters(table, column)?;
                converts = true;
            }
            let itself = Expr::Identifier(Ident::with_quote('"', name));
            let value = change.using.as_ref().unwrap_or(&itself);
            let value = expression_text(&with_namespaces(context, value, None)?)?;
            set.push((name.clone(), Some(value)));
            columns.push((column.id, after));
        }
        if columns.is_empty() {
            return Ok(None);
        }
        let rewrite = Rewrite {
            retyped: columns,
            ..rewrite::work(context, Some(set), None)
        };
        let may_send = converts && !conversions::routes_of_copies(table).is_empty();
        Ok(Some(Retyping { rewrite, may_send }))
    }

    /// Returns the change that replaces the primary key of a table. If `key` has no columns, the
    /// table has no primary key afterwards.
    pub fn of_key(context: &Context<'_>, table: &Table, key: AddedKey) -> Result<Retyping> {
        // Assign each column of the key to itself. Such an assignment fails for NULL, so the job
        // refuses rows without a key.
        let itself = |column: &Column| -> types::Result<(String, Option<String>)> {
            let value = Expr::Identifier(Ident::with_quote('"', &column.name));
            Ok((column.name.clone(), Some(expression_text(&value)?)))
        };
        let columns = key.columns.iter().filter_map(|id| table.column(*id));
        let set: types::Result<Vec<_>> = columns.map(itself).collect();
        let rewrite = Rewrite {
            added_key: Some(key),
            ..rewrite::work(context, Some(set?), None)
        };
        let may_send = table.has_primary_key() && !conversions::routes_of_copies(table).is_empty();
        Ok(Retyping { rewrite, may_send })
    }

    /// Returns the definition of the table after the change.
    pub fn definition(&self, table: &Table) -> Table {
        rewrite::definition_after(table, &self.rewrite)
    }

    /// The columns whose types change, each with its current id and its definition after the
    /// change.
    fn columns(&self) -> &[(ColumnId, Column)] {
        &self.rewrite.retyped
    }

    /// Copies `rows`, which are all rows of the table. Returns true if the draft also changes the
    /// definitions of other tables.
    pub fn write(
        &self,
        context: &Context<'_>,
        draft: &mut Draft,
        before: &Table,
        after: &mut Table,
        rows: Vec<StoredRow>,
    ) -> Result<bool> {
        column_sequences::follow_types(context, draft, before, self.columns())?;
        let is_used = foreign_keys::follow_types(context, draft, before, self.columns())?;
        let storage_id = draft.next_id(context.snapshot(), keys::COUNTER_TABLE)?;
        let target = rewrite::target(before, &self.rewrite, storage_id);
        // Compile the constraints and indexes with the new types. If the table has no rows, nothing
        // else would report that they are invalid.
        prepared(context, &target)?;
        let copied = rewrite::copy(context, before, &target, &self.rewrite, rows, &mut false)?;
        draft.append(copied.draft);
        remove_storage(draft, before, before.storage_id());
        // The rows that have expired are not copied. A transaction may add a source again.
        if before.ttl_seconds.is_some() && (before.schedules_messages() || context.in_transaction) {
            repairs::revisit_schedules(context.snapshot(), draft, before.id)?;
        }
        after.storage_id = Some(storage_id);
        Ok(is_used)
    }

    /// Starts a job that copies all rows. Returns the table's definition for the time until the job
    /// is done.
    pub fn start(
        self,
        context: &Context<'_>,
        draft: &mut Draft,
        mut table: Table,
    ) -> Result<Table> {
        // The last step changes sequences and other tables. Check now that this is possible, so
        // that the statement fails at once and not at the end of the job.
        let mut last_step = Draft::default();
        column_sequences::follow_types(context, &mut last_step, &table, self.columns())?;
        foreign_keys::follow_types(context, &mut last_step, &table, self.columns())?;
        last_step.into_plan(Answer::done(""))?;
        let storage_id = draft.next_id(context.snapshot(), keys::COUNTER_TABLE)?;
        let changes = self.columns().iter();
        let changes = changes.map(|(_, column)| {
            format!("ALTER COLUMN {} TYPE {}", column.name, column_type(column))
        });
        let mut changes: Vec<String> = changes.collect();
        if let Some(key) = &self.rewrite.added_key {
            let names = key.columns.iter().filter_map(|id| table.column(*id));
            let names: Vec<&str> = names.map(|column| column.name.as_str()).collect();
            changes.push(match names.is_empty() {
                true => format!("DROP CONSTRAINT {}", table.key_name()),
                false => format!("ADD PRIMARY KEY ({})", names.join(", ")),
            });
        }
        let statement = format!(
            "ALTER TABLE {} {}",
            table.qualified_name(),
            changes.join(", ")
        );
        if json(&self.rewrite).len() > JOB_STATEMENT_MAX_BYTES {
            let message = "the table is large, so a background job must rewrite its rows, but \
                           the statement is too long for a job; change fewer columns at once";
            return Err(Error::new(ErrorCode::ValueTooLarge, message).into());
        }
        let work = JobWork::Rewrite(self.rewrite);
        let job = jobs::start(context, draft, &table, statement, work)?;
        table.rewrite = Some(TableRewrite { job, storage_id });
        Ok(table)
    }
}

/// Returns true if all values keep their text and their meaning in conditions, or the change fails.
fn keeps_values(
    context: &Context<'_>,
    table: &Table,
    (column, after): (&Column, &Column),
    change: &TypeChange,
) -> Result<bool> {
    let are_whole = column.data_type.is_whole() && after.data_type.is_whole();
    let is_itself =
        |expr: &Expr| matches!(expr, Expr::Identifier(name) if fold(name) == column.name);
    let is_text = |column: &Column| {
        column.data_type == DataType::Text
            && matches!(column.length, None | Some(TextLength::Varchar(_)))
    };
    Ok(match &change.using {
        // Migration tools write the cast to the new type after USING.
        Some(using @ Expr::Cast { expr, .. }) if are_whole && is_itself(expr) => {
            let compiled = context
                .planner
                .engine
                .compile(table, using, &context.session, &[])?;
            compiled.data_type().is_whole()
        }
        Some(using) if !is_itself(using) => false,
        _ => are_whole || (is_text(column) && is_text(after)),
    })
}

/// Returns `SQL_EXECUTION_ERROR` if a source uses a column whose values change. It would select
/// other rows, keys or times afterwards.
fn check_filters(table: &Table, column: &Column) -> Result<()> {
    for (clause, text) in table.routes.iter().flat_map(Route::texts) {
        if columns_in(table, text)?.contains(&column.id) {
            let message = format!(
                "cannot alter type of a column used in a topic source's {clause} ({text}); run \
                 ALTER TOPIC … DROP SOURCE first, and ADD SOURCE in the same transaction"
            );
            return Err(failed(message).into());
        }
    }
    Ok(())
}

fn check(
    context: &Context<'_>,
    table: &Table,
    (column, after): (&Column, &Column),
    change: &TypeChange,
) -> Result<()> {
    let name = &column.name;
    if let Some(view) = first_obstacle(context, &readers_of_column(context, table, column)?)? {
        let message = format!(
            "cannot alter type of a column used by a view or rule: view {} depends on column \
             \"{name}\"",
            view.record.qualified_name()
        );
        return Err(SqlState::Unsupported.failed(message).into());
    }
    if let Some((of, policy)) = user_of_column(context, table, column.id)? {
        let message = format!(
            "cannot alter type of a column used in a policy definition: policy {} on {} {} \
             depends on column \"{name}\"",
            policy.name,
            sql_query::definitions::topics::kind_of(&of),
            of.qualified_name()
        );
        return Err(SqlState::Unsupported.failed(message).into());
    }
    super::triggers::check_retyped(table, column.id)?;
    check_generated(table, column)?;
    check_references(context, table, (column, after), change)?;
    let to = after.data_type;
    // An index that cannot search the new type becomes empty.
    let refuses = |index: &Index| {
        !Index {
            is_filled: false,
            ..index.clone()
        }
        .accepts_retyped(column.id, after)
    };
    let is_key = table.primary_key.contains(&column.id);
    if (is_key && !to.is_indexable()) || table.indexes.iter().any(refuses) {
        let message = format!("column \"{name}\" has an index, but type {to} cannot be indexed");
        return Err(SqlState::UndefinedColumn.invalid(message).into());
    }
    if to == DataType::File {
        let message = format!(
            "column \"{name}\" cannot be changed to type FILE; add a column and upload the files"
        );
        return Err(failed(message).into());
    }
    let (from, what, hint) = match &change.using {
        // A literal can be converted to any type.
        Some(Expr::Value(_)) => return Ok(()),
        Some(using) => {
            let engine = &context.planner.engine;
            let compiled = engine.compile(table, using, &context.session, &[])?;
            (
                compiled.data_type(),
                "result of USING clause for column",
                "",
            )
        }
        None => (
            column.data_type,
            "column",
            "; you might need to specify USING",
        ),
    };
    // Labels of one enum type are not converted to another enum type without USING.
    let is_other_enum = after.enum_type.is_some() && change.using.is_none();
    if is_assignable(from, to) && !is_other_enum {
        return Ok(());
    }
    let to = enums::type_name(after);
    let message = format!("{what} \"{name}\" cannot be cast automatically to type {to}{hint}");
    Err(SqlState::TypeMismatch.failed(message).into())
}

/// Refuses a column whose type a generated column depends on.
fn check_generated(table: &Table, column: &Column) -> Result<()> {
    let name = &column.name;
    if column.generated.is_some() {
        let message = format!(
            "not supported: another type for the generated column \"{name}\"; drop it and add \
             it again"
        );
        return Err(SqlState::Unsupported.failed(message).into());
    }
    for other in &table.columns {
        if let Some(expr) = &other.generated
            && columns_in(table, expr)?.contains(&column.id)
        {
            let message = format!(
                "cannot alter type of a column used by a generated column: column \"{name}\" is \
                 used by generated column \"{}\"",
                other.name
            );
            return Err(SqlState::Unsupported.failed(message).into());
        }
    }
    Ok(())
}

/// Refuses to change the type of a column that a foreign key uses, unless its values still match
/// those in the other table. A change from one integer type to another guarantees this. Between
/// text types, [`rewrite::copy`] compares each value with the old one.
fn check_references(
    context: &Context<'_>,
    table: &Table,
    (column, after): (&Column, &Column),
    change: &TypeChange,
) -> Result<()> {
    let is_itself = |using: &Expr| match using {
        Expr::Cast {
            expr, data_type, ..
        } if is_whole(data_type) => {
            matches!(&**expr, Expr::Identifier(name) if fold(name) == column.name)
        }
        _ => false,
    };
    let are_whole = column.data_type.is_whole() && after.data_type.is_whole();
    let are_texts = column.data_type == DataType::Text && after.data_type == DataType::Text;
    if are_texts || (are_whole && change.using.as_ref().is_none_or(is_itself)) {
        return Ok(());
    }
    let Some(user) = foreign_keys::key_of_column(context, table, column.id)? else {
        return Ok(());
    };
    let message = format!(
        "cannot alter type of column \"{}\", because foreign key \"{user}\" uses it; drop the \
         foreign key first",
        column.name
    );
    Err(failed(message).into())
}

/// Returns true for the integer types.
fn is_whole(of: &SqlType) -> bool {
    use SqlType::{BigInt, Int, Int2, Int4, Int8, Integer, SmallInt};
    matches!(
        of,
        SmallInt(_) | Int2(_) | Int(_) | Integer(_) | Int4(_) | BigInt(_) | Int8(_)
    )
}
