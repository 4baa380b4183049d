//! Plans the LIKE clauses of CREATE TABLE, which copy the columns of other tables.

use std::collections::BTreeSet;

use sql_catalog::failure::Result;
use sql_catalog::sequences::split_name;
use sql_catalog::unexpected::Reason;
use sql_query::definitions::names::FullName;
use sql_query::definitions::texts;
use sql_query::definitions::texts::TypeNames;
use sql_query::{index_keys, is_internal_index};
use sql_syntax::names::QualifiedName;
use sql_syntax::parse;
use sql_syntax::statement::{
    CheckConstraint, ColumnDefinition, ColumnSequence, CreateIndex, CreateTable, IndexKey,
    IndexedValue, LikeClause, LikePart, SequenceKind, SequenceOptions, UniqueConstraint,
};
use sqlparser::ast::Expr;
use types::grant::Privilege;
use types::limits::COLUMNS_MAX;
use types::schema::{Column, DefaultExpr, Index, Indexed, Table};
use types::{Error, ErrorCode, SqlState};

use super::column_sequences::find;
use crate::limits::{CHECKS_MAX, INDEXES_MAX};
use crate::plan::context::{Context, not_found};

/// Replaces the LIKE clauses of a statement by the columns and constraints that they copy. Returns
/// the copied indexes that do not belong to a constraint.
///
/// # Errors
/// `INVALID_SQL` if two columns have the same name, or if there are two primary keys.
pub(super) fn expand(context: &Context<'_>, create: &mut CreateTable) -> Result<Vec<CreateIndex>> {
    let mut indexes = Vec::new();
    let names = create.columns.iter().map(|column| column.name.clone());
    let mut names: BTreeSet<String> = names.collect();
    let mut own = std::mem::take(&mut create.columns).into_iter();
    let mut position = 0;
    for like in std::mem::take(&mut create.likes) {
        let before = own.by_ref().take(like.position - position);
        create.columns.extend(before);
        position = like.position;
        let found = context.relation(&like.source)?;
        let table = &found.record;
        context.permissions().require(table, &[Privilege::Select])?;
        let expressions = Expressions::of(context, table)?;
        for column in &table.columns {
            if !names.insert(column.name.clone()) {
                let message = format!("column \"{}\" specified more than once", column.name);
                return Err(SqlState::DuplicateColumn.invalid(message).into());
            }
            let column = copied(context, column, &like.parts, &expressions)?;
            create.columns.push(column);
        }
        if like.parts.contains(&LikePart::Constraints) {
            for check in table.checks.iter().filter(|c| c.checked_by.is_none()) {
                create.checks.push(CheckConstraint {
                    name: Some(check.name.clone()),
                    condition: Box::new(expressions.parse(&check.condition)?),
                    not_valid: false,
                });
            }
        }
        if like.parts.contains(&LikePart::Indexes) {
            copy_keys(table, create)?;
            for index in table.indexes.iter().filter(|i| !i.is_constraint()) {
                indexes.extend(copied_index(table, index, create, &expressions)?);
            }
        }
        // Do not copy more than any table can have. The caller returns the error.
        if create.columns.len() > COLUMNS_MAX
            || create.checks.len() > CHECKS_MAX
            || indexes.len() > INDEXES_MAX
        {
            break;
        }
    }
    create.columns.extend(own);
    Ok(indexes)
}

/// Copies the comments that the LIKE clauses include to the new table, which already has the copied
/// columns, constraints and indexes.
pub(super) fn copy_comments(
    context: &Context<'_>,
    likes: &[LikeClause],
    table: &mut Table,
) -> Result<()> {
    for like in likes {
        if !like.parts.contains(&LikePart::Comments) {
            continue;
        }
        let source = context.relation(&like.source)?.record;
        let before = table.clone();
        for copy in &mut table.columns {
            if let Some(column) = source.column_named(&copy.name) {
                copy.comment.clone_from(&column.comment);
            }
        }
        if like.parts.contains(&LikePart::Constraints) {
            for copy in &mut table.checks {
                if let Some(check) = source.checks.iter().find(|check| check.name == copy.name) {
                    copy.comment.clone_from(&check.comment);
                }
            }
        }
        if like.parts.contains(&LikePart::Indexes) {
            copy_index_comments(&source, table);
        }
        super::comments::check_size(&before, table)?;
    }
    Ok(())
}

/// Copies the comments on indexes. The copies have new names, so they are found by their keys.
fn copy_index_comments(source: &Table, table: &mut Table) {
    if source.has_primary_key() {
        let comment = &source.key_comments.index;
        table.key_comments.index.clone_from(comment);
    }
    let described = |table: &Table| -> Vec<_> {
        let indexes = table.indexes.iter().enumerate();
        let describe = |(at, index): (usize, &Index)| {
            let is_standalone = index.unique && index.standalone;
            let kind = (index.unique, is_standalone, index.condition.is_some());
            (index_keys(table, Some(at)), kind)
        };
        indexes.map(describe).collect()
    };
    let mut copies: Vec<_> = described(table).into_iter().enumerate().collect();
    for (index, wanted) in source.indexes.iter().zip(described(source)) {
        if is_internal_index(source, index) {
            continue;
        }
        if let Some(found) = copies.iter().position(|(_, copy)| *copy == wanted) {
            let (at, _) = copies.remove(found);
            let comment = &index.comments.index;
            table.indexes[at].comments.index.clone_from(comment);
        }
    }
}

/// Returns the definition of a copied column.
fn copied(
    context: &Context<'_>,
    column: &Column,
    parts: &BTreeSet<LikePart>,
    expressions: &Expressions<'_>,
) -> Result<ColumnDefinition> {
    let has = |part| parts.contains(&part);
    let (default, sequence) = match &column.default {
        Some(DefaultExpr::Identity { sequence, always }) => {
            let sequence = has(LikePart::Identity).then(|| identity(context, sequence, *always));
            (None, sequence.transpose()?)
        }
        default => (default.clone().filter(|_| has(LikePart::Defaults)), None),
    };
    let generated = column.generated.as_deref();
    let generated = generated.filter(|_| has(LikePart::Generated));
    let generated = generated.map(|text| expressions.parse(text)).transpose()?;
    Ok(ColumnDefinition {
        name: column.name.clone(),
        // `Enum` stands for any named type here. The planner takes the real type from the domain.
        data_type: match column.domain {
            Some(_) => types::value::DataType::Enum,
            None => column.data_type,
        },
        is_float: column.is_float,
        is_jsonb: column.is_jsonb,
        has_own_name: column.has_own_name,
        length: column.length,
        second_digits: column.second_digits,
        type_name: column.user_type().map(|of| QualifiedName {
            namespace: Some(of.namespace().to_owned()),
            name: of.name().to_owned(),
        }),
        nullable: column.nullable,
        default,
        generated: generated.map(Box::new),
        sequence,
    })
}

/// Returns the definition of an identity column. Its new sequence gets the same options as
/// `sequence`.
fn identity(context: &Context<'_>, sequence: &str, always: bool) -> Result<ColumnSequence> {
    let (namespace, name) = split_name(sequence).unwrap_or_default();
    let name = QualifiedName { namespace, name };
    let found = find(context, &name)?.ok_or_else(|| not_found("relation", &name))?;
    let original = &found.record;
    Ok(ColumnSequence {
        kind: match always {
            true => SequenceKind::Always,
            false => SequenceKind::ByDefault,
        },
        options: SequenceOptions {
            data_type: Some(original.data_type),
            increment: Some(original.increment),
            min: Some(Some(original.min)),
            max: Some(Some(original.max)),
            start: Some(original.start),
            cycle: Some(original.cycle),
            ..SequenceOptions::default()
        },
    })
}

/// Adds the primary key and the UNIQUE constraints of a table to the statement.
fn copy_keys(table: &Table, create: &mut CreateTable) -> types::Result<()> {
    let key = |columns: &[u32], nulls_not_distinct, deferrable| {
        let columns = columns.iter().filter_map(|id| table.column(*id));
        UniqueConstraint {
            name: None,
            columns: columns.map(|column| column.name.clone()).collect(),
            included: Vec::new(),
            nulls_not_distinct,
            deferrable,
        }
    };
    if table.has_primary_key()
        && create
            .primary_key
            .replace(key(&table.primary_key, false, false))
            .is_some()
    {
        let name = &create.name.name;
        let message = format!("multiple primary keys for table \"{name}\" are not allowed");
        return Err(Error::new(ErrorCode::InvalidSql, message));
    }
    let unique = table.indexes.iter();
    let unique = unique.filter(|index| index.is_constraint() && index.is_complete());
    let unique = unique.map(|index| {
        let nulls_not_distinct = index.nulls_not_distinct;
        key(&index.columns, nulls_not_distinct, index.deferrable)
    });
    create.unique.extend(unique);
    Ok(())
}

/// Returns the statement that creates a copy of an index. Returns `None` for the index of a foreign
/// key, because LIKE does not copy foreign keys.
fn copied_index(
    table: &Table,
    index: &Index,
    create: &CreateTable,
    expressions: &Expressions<'_>,
) -> types::Result<Option<CreateIndex>> {
    if !index.is_complete() || index.all_owners || is_internal_index(table, index) {
        return Ok(None);
    }
    let mut keys = Vec::with_capacity(index.columns.len());
    for (value, order) in index.keys() {
        let value = match value {
            Indexed::Column(id) => {
                let column = table.column(id);
                IndexedValue::Column(column.map(|c| c.name.clone()).unwrap_or_default())
            }
            Indexed::Expression(text) => {
                IndexedValue::Expression(Box::new(expressions.parse(text)?))
            }
        };
        let order = (!index.order.is_empty()).then_some(order);
        keys.push(IndexKey { value, order });
    }
    let condition = index.condition.as_deref();
    Ok(Some(CreateIndex {
        name: None,
        if_not_exists: false,
        unique: index.unique,
        nulls_not_distinct: index.nulls_not_distinct,
        table: create.name.clone(),
        keys,
        stays_empty: !index.has_entries() && !table.is_temporary(),
        included: Vec::new(),
        condition: condition.map(|text| expressions.parse(text)).transpose()?,
    }))
}

/// Parses the expressions in the definition of a table.
struct Expressions<'a> {
    namespace: &'a str,
    /// The types in the namespace of the table. The copy can be in another one, so its expressions
    /// must name them with their namespace.
    types: TypeNames,
}

impl<'a> Expressions<'a> {
    fn of(context: &Context<'_>, table: &'a Table) -> Result<Expressions<'a>> {
        let catalog = context.catalog();
        let found =
            catalog.user_types_in(&context.unexpected(Reason::Search), table.namespace_id)?;
        let names = found.iter().map(|found| {
            let name = FullName::new(&table.namespace, found.record.definition.name());
            (name.clone(), name)
        });
        Ok(Expressions {
            namespace: &table.namespace,
            types: names.collect(),
        })
    }

    /// Returns the expression without the name of the table.
    fn parse(&self, text: &str) -> types::Result<Expr> {
        parse::expression(&texts::expression(text, self.namespace, &self.types)?)
    }
}
