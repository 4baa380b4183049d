//! Statements about namespaces, tables, indexes and sequences.

use std::collections::BTreeSet;

use sqlparser::ast::{Expr, Query};
use types::schema::{
    AccessLevel, CheckTime, DefaultExpr, KeyOrder, ReferenceAction, TableKind, TextLength,
};
use types::temporary::OnCommit;
use types::value::DataType;

use super::Statement;
use crate::names::QualifiedName;

/// A CREATE NAMESPACE statement.
#[derive(Clone, Debug, PartialEq)]
pub struct CreateNamespace {
    /// The name of the new namespace.
    pub name: String,
    /// True for IF NOT EXISTS: an existing object is not an error.
    pub if_not_exists: bool,
    /// The objects that are created together with the namespace, and grants. They are in an order
    /// in which they can be planned.
    pub elements: Vec<Statement>,
}

/// A DROP NAMESPACE statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DropNamespace {
    /// The namespace to drop.
    pub name: String,
    /// True for IF EXISTS: a missing object is not an error.
    pub if_exists: bool,
    /// CASCADE: also drops the tables and topics in the namespace.
    pub cascade: bool,
}

/// A DROP TOPIC, DROP INDEX, DROP SEQUENCE, DROP TYPE or DROP DOMAIN statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DropObject {
    /// The object to drop.
    pub name: QualifiedName,
    /// True for IF EXISTS: a missing object is not an error.
    pub if_exists: bool,
    /// CASCADE: also drops the objects that depend on the dropped one.
    pub cascade: bool,
}

/// A CREATE TABLE statement.
#[derive(Clone, Debug, PartialEq)]
pub struct CreateTable {
    /// The name of the new table.
    pub name: QualifiedName,
    /// True for IF NOT EXISTS: an existing object is not an error.
    pub if_not_exists: bool,
    /// True for CREATE TEMPORARY.
    pub temporary: bool,
    /// ON COMMIT. `None` for PRESERVE ROWS.
    pub on_commit: Option<OnCommit>,
    /// The kind of table: USER, SHARED or STREAM.
    pub kind: TableKind,
    /// ACCESS_LEVEL. Without it, the planner chooses the level.
    pub access: Option<AccessLevel>,
    /// TTL_SECONDS. Every STREAM table has it.
    pub ttl_seconds: Option<u64>,
    /// True for `durable = false`. Such a table has a TTL.
    pub relayed: bool,
    /// The columns, in order.
    pub columns: Vec<ColumnDefinition>,
    /// The LIKE clauses. The planner replaces them by copies of columns.
    pub likes: Vec<LikeClause>,
    /// The PRIMARY KEY constraint, if any.
    pub primary_key: Option<UniqueConstraint>,
    /// UNIQUE constraints of columns and of the table.
    pub unique: Vec<UniqueConstraint>,
    /// CHECK constraints of columns and of the table.
    pub checks: Vec<CheckConstraint>,
    /// Foreign keys of columns and of the table.
    pub foreign_keys: Vec<ForeignKeyConstraint>,
}

/// A LIKE clause of CREATE TABLE, which copies the columns of another table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LikeClause {
    /// The table or view to copy.
    pub source: QualifiedName,
    /// Number of columns in the statement before the clause.
    pub position: usize,
    /// The parts that are copied in addition to the names and types of columns and NOT NULL.
    pub parts: BTreeSet<LikePart>,
}

/// A part of a table that LIKE copies only on request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LikePart {
    /// COMMENTS: the comments on the copied columns, CHECK constraints and indexes.
    Comments,
    /// CONSTRAINTS: the CHECK constraints.
    Constraints,
    /// DEFAULTS: the defaults of columns.
    Defaults,
    /// GENERATED: the expressions of generated columns.
    Generated,
    /// IDENTITY: identity columns, with new sequences.
    Identity,
    /// INDEXES: the primary key, the UNIQUE constraints and all other indexes.
    Indexes,
}

/// A CREATE TABLE … AS statement.
#[derive(Clone, Debug, PartialEq)]
pub struct CreateTableAs {
    /// The table, without columns.
    pub table: CreateTable,
    /// New names for the first columns. The other columns have the names of the query.
    pub columns: Vec<String>,
    /// The query.
    pub query: Box<Query>,
    /// False for WITH NO DATA: the table has no rows.
    pub with_data: bool,
}

/// The definition of a column in CREATE TABLE.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ColumnDefinition {
    /// Its name.
    pub name: String,
    /// Its type.
    pub data_type: DataType,
    /// True if the column was declared as FLOAT, which is stored as a DOUBLE.
    pub is_float: bool,
    /// True if the type is JSONB or an array of it.
    pub is_jsonb: bool,
    /// See [`types::schema::Column::has_own_name`].
    pub has_own_name: bool,
    /// The length of a VARCHAR(n) or CHAR(n).
    pub length: Option<TextLength>,
    /// The precision of a TIMESTAMP(n), TIMESTAMPTZ(n) or TIME(n).
    pub second_digits: Option<u8>,
    /// The name of the type, if CREATE TYPE or CREATE DOMAIN has created it.
    pub type_name: Option<QualifiedName>,
    /// True if the column may contain NULL. The planner sets this to false for primary keys.
    pub nullable: bool,
    /// The value after DEFAULT.
    pub default: Option<DefaultExpr>,
    /// The expression of GENERATED ALWAYS AS.
    pub generated: Option<Box<Expr>>,
    /// SERIAL, IDENTITY or AUTO_INCREMENT. The planner creates the sequence and sets the default.
    pub sequence: Option<ColumnSequence>,
}

/// A UNIQUE or PRIMARY KEY constraint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UniqueConstraint {
    /// The name after CONSTRAINT, if any.
    pub name: Option<String>,
    /// Its columns.
    pub columns: Vec<String>,
    /// INCLUDE: columns that PostgreSQL stores with the keys. They only affect the default name.
    pub included: Vec<String>,
    /// True for NULLS NOT DISTINCT.
    pub nulls_not_distinct: bool,
    /// True for DEFERRABLE.
    pub deferrable: bool,
}

/// A CHECK constraint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckConstraint {
    /// The name after CONSTRAINT.
    pub name: Option<String>,
    /// The condition, which is an expression over the columns of a row.
    pub condition: Box<Expr>,
    /// True for NOT VALID.
    pub not_valid: bool,
}

/// A FOREIGN KEY or REFERENCES constraint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForeignKeyConstraint {
    /// The name after CONSTRAINT.
    pub name: Option<String>,
    /// The referencing columns.
    pub columns: Vec<String>,
    /// The referenced table.
    pub parent: QualifiedName,
    /// The referenced columns. Empty if the statement does not list them, which means the primary
    /// key.
    pub parent_columns: Vec<String>,
    /// True for MATCH FULL.
    pub match_full: bool,
    /// ON DELETE: the effect if the referenced row is deleted.
    pub on_delete: ReferenceAction,
    /// The columns after ON DELETE SET NULL or SET DEFAULT. Empty for all.
    pub delete_columns: Vec<String>,
    /// ON UPDATE: the effect if the referenced key changes.
    pub on_update: ReferenceAction,
    /// INITIALLY, if the constraint is DEFERRABLE.
    pub deferrable: Option<CheckTime>,
    /// True for NOT VALID.
    pub not_valid: bool,
}

/// A SET CONSTRAINTS statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetConstraints {
    /// The names of the constraints. `None` stands for ALL.
    pub names: Option<Vec<QualifiedName>>,
    /// The time at which the transaction checks the constraints from now on.
    pub time: CheckTime,
}

/// The constraint of ALTER TABLE … ADD.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TableConstraint {
    /// CHECK.
    Check(CheckConstraint),
    /// FOREIGN KEY.
    ForeignKey(ForeignKeyConstraint),
    /// UNIQUE.
    Unique(UniqueConstraint),
    /// UNIQUE USING INDEX, or PRIMARY KEY USING INDEX.
    UniqueIndex {
        /// The name after CONSTRAINT, which also becomes the name of the index.
        name: Option<String>,
        /// The index to use.
        index: String,
        /// True for PRIMARY KEY.
        is_primary: bool,
    },
    /// PRIMARY KEY.
    PrimaryKey(UniqueConstraint),
}

/// An ALTER TABLE statement, or a change of ALTER VIEW or ALTER SEQUENCE that tables have too.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlterTable {
    /// The relation to change.
    pub table: QualifiedName,
    /// The kind that the statement names. ALTER TABLE also changes views and sequences.
    pub kind: RelationKind,
    /// The command tag of the result.
    pub tag: &'static str,
    /// True for IF EXISTS: a missing object is not an error.
    pub if_exists: bool,
    /// The changes.
    pub changes: Vec<TableChange>,
}

/// The kinds of relations that ALTER TABLE can change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RelationKind {
    /// TABLE.
    Table,
    /// VIEW.
    View,
    /// SEQUENCE.
    Sequence,
}

/// A change of ALTER TABLE.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TableChange {
    /// ADD COLUMN.
    Add {
        /// The new column.
        column: ColumnDefinition,
        /// True for IF NOT EXISTS: an existing object is not an error.
        if_not_exists: bool,
        /// The constraints of the column. The primary key comes first.
        constraints: Vec<TableConstraint>,
    },
    /// ADD of a constraint.
    AddConstraint(TableConstraint),
    /// VALIDATE CONSTRAINT, with the name.
    Validate(String),
    /// ALTER CONSTRAINT.
    AlterConstraint {
        /// The foreign key to change.
        name: String,
        /// INITIALLY, if it becomes DEFERRABLE.
        deferrable: Option<CheckTime>,
    },
    /// DROP CONSTRAINT.
    DropConstraint {
        /// The constraint to drop.
        name: String,
        /// True for IF EXISTS: a missing object is not an error.
        if_exists: bool,
        /// CASCADE. Also drops the foreign keys that reference the constraint.
        cascade: bool,
    },
    /// DROP COLUMN. Also drops the indexes and constraints that contain the column.
    Drop {
        /// The column to drop.
        column: String,
        /// True for IF EXISTS: a missing object is not an error.
        if_exists: bool,
        /// CASCADE. Also drops the generated columns, views and foreign keys that use the column.
        cascade: bool,
    },
    /// RENAME COLUMN.
    Rename {
        /// The column to rename.
        column: String,
        /// Its new name.
        to: String,
    },
    /// RENAME TO.
    RenameTable(String),
    /// SET SCHEMA.
    SetNamespace(String),
    /// ENABLE ROW LEVEL SECURITY, or DISABLE with false.
    RowSecurity(bool),
    /// ENABLE TRIGGER or DISABLE TRIGGER.
    Triggers {
        /// The trigger. `None` for ALL and USER.
        name: Option<String>,
        /// True for ALL, which also stands for the foreign keys.
        with_keys: bool,
        /// True for ENABLE.
        is_enabled: bool,
    },
    /// RENAME CONSTRAINT.
    RenameConstraint {
        /// The constraint to rename.
        name: String,
        /// Its new name.
        to: String,
    },
    /// ALTER INDEX … RENAME TO, as a change of the table that has the index.
    RenameIndex {
        /// The index to rename, or the primary key.
        name: String,
        /// Its new name.
        to: String,
    },
    /// A change without an effect, such as SET STATISTICS.
    NoEffect {
        /// The name of the change.
        what: &'static str,
        /// The column or index that the change names. It must exist.
        part: Option<TablePart>,
    },
    /// ALTER COLUMN … TYPE.
    Type(TypeChange),
    /// SET DEFAULT or DROP DEFAULT.
    Default {
        /// The column to change.
        column: String,
        /// The new default. `None` stands for DROP DEFAULT.
        default: Option<DefaultExpr>,
    },
    /// DROP EXPRESSION, which makes a generated column an ordinary one.
    DropExpression {
        /// The column to change.
        column: String,
        /// True for IF EXISTS: a missing object is not an error.
        if_exists: bool,
    },
    /// A change of an identity column.
    Identity {
        /// The column to change.
        column: String,
        /// Its change.
        change: IdentityChange,
    },
    /// SET NOT NULL or DROP NOT NULL.
    Nullable {
        /// The column to change.
        column: String,
        /// True for DROP NOT NULL.
        nullable: bool,
    },
}

/// A part of a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TablePart {
    /// A column.
    Column(String),
    /// An index.
    Index(String),
}

/// A change of an identity column in ALTER TABLE.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum IdentityChange {
    /// ADD GENERATED, which makes a column an identity column.
    Add(ColumnSequence),
    /// SET and RESTART.
    Set {
        /// True for GENERATED ALWAYS, and false for GENERATED BY DEFAULT.
        always: Option<bool>,
        /// The options of the sequence to change.
        options: SequenceOptions,
    },
    /// DROP IDENTITY, which makes the column an ordinary one.
    Drop {
        /// True for IF EXISTS: an ordinary column is not an error.
        if_exists: bool,
    },
}

/// The new type of a column in ALTER TABLE.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TypeChange {
    /// The column to change.
    pub column: String,
    /// The new type.
    pub data_type: DataType,
    /// True if the new type is FLOAT, which is stored as a DOUBLE.
    pub is_float: bool,
    /// True if the type is JSONB or an array of it.
    pub is_jsonb: bool,
    /// See [`types::schema::Column::has_own_name`].
    pub has_own_name: bool,
    /// The length of a VARCHAR(n) or CHAR(n).
    pub length: Option<TextLength>,
    /// The precision of a TIMESTAMP(n), TIMESTAMPTZ(n) or TIME(n).
    pub second_digits: Option<u8>,
    /// The name of the new type, if CREATE TYPE or CREATE DOMAIN has created it.
    pub type_name: Option<QualifiedName>,
    /// USING: the new value of each row.
    pub using: Option<Expr>,
}

/// A CREATE INDEX statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreateIndex {
    /// The name of the index, in the table's namespace. `None` if the planner chooses it.
    pub name: Option<String>,
    /// True for IF NOT EXISTS: an existing object is not an error.
    pub if_not_exists: bool,
    /// True for CREATE UNIQUE INDEX.
    pub unique: bool,
    /// True for NULLS NOT DISTINCT, which only a unique index has.
    pub nulls_not_distinct: bool,
    /// The table to index.
    pub table: QualifiedName,
    /// The indexed values, in order.
    pub keys: Vec<IndexKey>,
    /// INCLUDE: columns that PostgreSQL stores with the keys. This has no effect.
    pub included: Vec<String>,
    /// WHERE: the index contains only the rows for which the condition is true.
    pub condition: Option<Expr>,
    /// True for `WITH (filled = false)`: an index of texts or vectors is empty until REINDEX.
    pub stays_empty: bool,
}

/// An ALTER INDEX … RENAME TO statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RenameIndex {
    /// The index to rename, or a primary key.
    pub name: QualifiedName,
    /// True for IF EXISTS: a missing object is not an error.
    pub if_exists: bool,
    /// Its new name.
    pub to: String,
}

/// An indexed value with its order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IndexKey {
    /// The value.
    pub value: IndexedValue,
    /// DESC, NULLS FIRST or NULLS LAST. `None` if the statement has none of these.
    pub order: Option<KeyOrder>,
}

/// A value in an index, or in the target of ON CONFLICT.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum IndexedValue {
    /// The value of a column.
    Column(String),
    /// The value of an expression over the columns of a row.
    Expression(Box<Expr>),
}

/// The sequence that is created with a column.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ColumnSequence {
    /// The kind of column.
    pub kind: SequenceKind,
    /// Options of the sequence.
    pub options: SequenceOptions,
}

/// The kinds of columns with a sequence of their own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SequenceKind {
    /// SERIAL: a column whose default is the next number.
    Serial,
    /// GENERATED BY DEFAULT AS IDENTITY, or AUTO_INCREMENT.
    ByDefault,
    /// GENERATED ALWAYS AS IDENTITY.
    Always,
}

/// A CREATE SEQUENCE statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreateSequence {
    /// The name of the new sequence.
    pub name: QualifiedName,
    /// True for CREATE TEMPORARY.
    pub temporary: bool,
    /// True for IF NOT EXISTS: an existing object is not an error.
    pub if_not_exists: bool,
    /// Its options.
    pub options: SequenceOptions,
}

/// An ALTER SEQUENCE statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlterSequence {
    /// The sequence to change.
    pub name: QualifiedName,
    /// True for IF EXISTS: a missing object is not an error.
    pub if_exists: bool,
    /// The options to change.
    pub options: SequenceOptions,
}

/// Options of a sequence. Those that the statement does not contain are `None`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SequenceOptions {
    /// SEQUENCE NAME, which only identity columns can have.
    pub name: Option<QualifiedName>,
    /// AS: the type of the numbers.
    pub data_type: Option<DataType>,
    /// INCREMENT BY: the difference between two numbers.
    pub increment: Option<i64>,
    /// MINVALUE. `Some(None)` is NO MINVALUE.
    pub min: Option<Option<i64>>,
    /// MAXVALUE. `Some(None)` is NO MAXVALUE.
    pub max: Option<Option<i64>>,
    /// START WITH: the first number.
    pub start: Option<i64>,
    /// RESTART. `Some(None)` returns to START.
    pub restart: Option<Option<i64>>,
    /// True for CYCLE, and false for NO CYCLE.
    pub cycle: Option<bool>,
    /// OWNED BY a table and its column. `Some(None)` is OWNED BY NONE.
    pub owned_by: Option<Option<(QualifiedName, String)>>,
}

/// What REINDEX rebuilds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reindex {
    /// All indexes of a table.
    Table(QualifiedName),
    /// One index.
    Index(QualifiedName),
}
