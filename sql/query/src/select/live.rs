//! The query of a subscription: one table, some of its columns, and a condition that each row can
//! be tested for on its own. It gives the same rows and values as SELECT.

use std::collections::BTreeSet;
use std::slice;
use std::sync::Arc;

use datafusion::logical_expr::Expr as Filter;
use datafusion::logical_expr::utils::split_conjunction_owned;
use sql_catalog::catalog::Found;
use sql_catalog::failure::Result;
use sql_catalog::session::Session;
use sql_catalog::user_types::UserTypes;
use sql_catalog::work;
use sql_syntax::names::{QualifiedName, SYSTEM_NAMESPACE, fold};
use sql_syntax::parse;
use sql_syntax::statement::Statement;
use sql_syntax::visitors::has_subquery;
use sqlparser::ast::{self, Expr, SelectItem, WildcardAdditionalOptions};
use storage::keys::rows;
use storage::{Direction, KeyRange, Pair, Read, Snapshot};
use types::cell::padded;
use types::ids::Version;
use types::schema::Table;
use types::value::Value;
use types::{Error, ErrorCode, SqlState};

use super::conditions::{self, Condition};
use super::live_index::Equality;
use super::live_sets::{LiveSet, LiveSource};
use super::plain_select::PlainSelect;
use crate::corrections::failure::{Phase, refusal};
use crate::definitions::policies::name_user;
use crate::engine::QueryEngine;
use crate::limits::LIVE_QUERY_MAX_BYTES;
use crate::tables::index_order::{Order, Ordered};
use crate::tables::keys::{TableKeys, bare};
use crate::tables::ordered_cursor::{OrderedCursor, Places};
use crate::tables::ranges;
use crate::tables::reader::Span;
use crate::tables::row_reader::{RowAccess, RowReader};
use crate::tables::stored_rows::corrupt;
use crate::writes::eval::CompiledExpr;
use crate::writes::expressions::Scope;

const ONE_SELECT: &str = "a subscription needs one SELECT * | columns FROM namespace.table \
                          [WHERE …], without aliases, joins, groups, ORDER BY or LIMIT";

/// The rows that a client wants to follow, as it has sent them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LiveSelect {
    /// The parts of a query. Names are not quoted, and their case matters.
    Parts {
        /// `namespace.table`.
        table: String,
        /// Names with commas between them, or none for all columns.
        columns: Option<String>,
        /// The condition in SQL.
        condition: Option<String>,
    },
    /// A SELECT.
    Sql(String),
}

/// A [`LiveSelect`] that was parsed.
struct Parsed {
    table: QualifiedName,
    columns: Option<Vec<String>>,
    condition: Option<Expr>,
}

/// A [`LiveSelect`] that was checked against one definition of its table.
#[derive(Debug)]
pub struct LiveQuery {
    /// The table.
    pub table: Found<Table>,
    /// The subscriber's access to its rows.
    pub access: RowAccess,
    /// The positions in the table of the selected columns.
    pub selected: Vec<usize>,
    /// The sets on which the subscriber's policies depend.
    pub sets: Vec<LiveSet>,
    condition: Option<CompiledExpr>,
    equality: Option<Equality>,
}

/// Finds the first rows of a [`LiveQuery`] by the keys of its table.
#[derive(Debug)]
pub struct LiveKeys {
    keys: Arc<TableKeys>,
    filters: Vec<Filter>,
}

/// A row that satisfies the condition of a [`LiveQuery`].
#[derive(Debug)]
pub struct LiveRow {
    /// The position in the log at which it was written.
    pub version: Version,
    /// The values of all columns of the table.
    pub values: Vec<Value>,
}

impl LiveSelect {
    /// Returns the texts that the client has sent.
    pub fn texts(&self) -> [&str; 3] {
        match self {
            LiveSelect::Parts {
                table,
                columns,
                condition,
            } => [Some(table), columns.as_ref(), condition.as_ref()]
                .map(|text| text.map_or("", String::as_str)),
            LiveSelect::Sql(text) => [text, "", ""],
        }
    }

    /// Returns the memory that the texts take, in bytes.
    pub fn held_bytes(&self) -> usize {
        match self {
            LiveSelect::Parts {
                table,
                columns,
                condition,
            } => (columns.iter().chain(condition).chain([table]))
                .map(String::capacity)
                .sum(),
            LiveSelect::Sql(text) => text.capacity(),
        }
    }

    fn parse(&self) -> types::Result<Parsed> {
        if self
            .texts()
            .iter()
            .any(|text| text.len() > LIVE_QUERY_MAX_BYTES)
        {
            let message =
                format!("the query of a subscription has more than {LIVE_QUERY_MAX_BYTES} bytes");
            return Err(Error::new(ErrorCode::InvalidInput, message));
        }
        match self {
            LiveSelect::Parts {
                table,
                columns,
                condition,
            } => {
                let (namespace, name) = table.split_once('.').unzip();
                let names = |list: &String| list.split(',').map(|n| n.trim().to_owned()).collect();
                Ok(Parsed {
                    table: QualifiedName {
                        namespace: namespace.map(str::to_owned),
                        name: name.unwrap_or(table).to_owned(),
                    },
                    columns: columns.as_ref().filter(|list| *list != "*").map(names),
                    condition: condition.as_deref().map(parse::expression).transpose()?,
                })
            }
            LiveSelect::Sql(text) => match parse::parse(text)?.as_slice() {
                [Statement::Select(query)] => of_query(query).ok_or_else(|| invalid(ONE_SELECT)),
                _ => Err(invalid(ONE_SELECT)),
            },
        }
    }
}

fn of_query(query: &ast::Query) -> Option<Parsed> {
    let plain = PlainSelect::of(query, &[])?;
    let select = plain.without_clauses()?;
    let name = |item: &SelectItem| match item {
        SelectItem::UnnamedExpr(Expr::Identifier(name)) => Some(fold(name)),
        _ => None,
    };
    let columns = match select.projection.as_slice() {
        [SelectItem::Wildcard(options)] if *options == WildcardAdditionalOptions::default() => None,
        items => Some(items.iter().map(name).collect::<Option<_>>()?),
    };
    Some(Parsed {
        table: QualifiedName::of(plain.name)?,
        columns,
        condition: select.selection.clone(),
    })
}

impl QueryEngine {
    /// Checks a subscription. Reads no rows.
    ///
    /// # Errors
    /// `NOT_FOUND`, `PERMISSION_DENIED`, `INVALID_INPUT`, and `INVALID_SQL` for a bad condition.
    pub fn live_query(
        &self,
        read: &Arc<dyn Snapshot>,
        select: &LiveSelect,
        session: &Session<'_>,
    ) -> Result<(LiveQuery, LiveKeys)> {
        let parsed = select.parse()?;
        let found = self.live_table(&**read, &parsed.table)?;
        let table = &found.record;
        let access = self.selectable(read, session, table)?;
        if table.view.is_some() {
            let message = format!("{} is a view; only tables can be followed", parsed.table);
            return Err(Error::new(ErrorCode::InvalidInput, message).into());
        }
        let selected = positions(table, parsed.columns)?;
        let types = UserTypes::new(read, &self.catalog);
        let session = &Session {
            types: Some(&types),
            ..session.within(&table.namespace)
        };
        let (mut filters, mut simple, mut condition) = (Vec::new(), Vec::new(), None);
        if let Some(mut expr) = parsed.condition {
            super::live_listed::check(&**read, session, &expr)?;
            if has_subquery(&expr) {
                return Err(
                    invalid("the condition of a subscription cannot have a subquery").into(),
                );
            }
            name_user(&mut expr, session.user);
            let compiled = self.compile(table, &expr, session, &[])?;
            compiled.check_condition("WHERE")?;
            if compiled.depends_on_session() || compiled.has_relative_time() {
                let message = "the condition of a subscription cannot depend on the time, the \
                               session or a random value; use a literal";
                return Err(invalid(message).into());
            }
            let logical = self.logical(&Scope::table(table)?, &expr, session, &[])?;
            let filter = bare(logical.expr, table).map_err(|e| refusal(e, Phase::Planning))?;
            (filters, condition) = (split_conjunction_owned(filter), Some(compiled));
            let parts = conditions::conditions(table, &[], &expr, &[]);
            simple.extend(parts.iter().flatten().filter_map(Condition::filter));
        }
        let keys = self.keys_of(table, session)?;
        let policies = access.filter();
        let implied = policies.iter().flat_map(|filter| &filter.implied);
        let holding = simple.iter().chain(&filters).chain(implied);
        let equality = Equality::choose(table, Some(&*keys), holding);
        let sets = policies.iter().flat_map(|filter| filter.sets());
        let negated = policies.map(|of| of.negated_sets()).unwrap_or_default();
        let sets = sets.map(|set| {
            let is_negated = negated.iter().any(|other| Arc::ptr_eq(other, set));
            LiveSet::new(set, is_negated, session)
        });
        let sets = sets.collect();
        let query = LiveQuery {
            access,
            table: found,
            selected,
            sets,
            condition,
            equality,
        };
        Ok((query, LiveKeys { keys, filters }))
    }

    fn live_table(&self, read: &dyn Read, name: &QualifiedName) -> Result<Found<Table>> {
        let problem = match name.namespace.as_deref() {
            None => "needs its namespace, as in namespace.table",
            Some(SYSTEM_NAMESPACE) => "is a system table, which cannot be followed",
            Some(namespace) => {
                let found = self.catalog.table(read, namespace, &name.name)?;
                let missing = || format!("relation \"{name}\" does not exist");
                return Ok(found.ok_or_else(|| Error::new(ErrorCode::NotFound, missing()))?);
            }
        };
        Err(Error::new(ErrorCode::InvalidInput, format!("\"{name}\" {problem}")).into())
    }
}

/// Returns the positions of the columns with these names, or of all columns.
fn positions(table: &Table, names: Option<Vec<String>>) -> types::Result<Vec<usize>> {
    let Some(names) = names else {
        return Ok((0..table.columns.len()).collect());
    };
    let mut positions = Vec::new();
    for name in names {
        let at = table.columns.iter().position(|column| column.name == name);
        let at = at.ok_or_else(|| {
            SqlState::UndefinedColumn.invalid(format!("column \"{name}\" does not exist"))
        })?;
        if !positions.contains(&at) {
            positions.push(at);
        }
    }
    Ok(positions)
}

fn invalid(message: &str) -> Error {
    Error::new(ErrorCode::InvalidSql, message)
}

impl LiveKeys {
    /// Returns ranges of keys that have all matching rows, in ascending order.
    ///
    /// # Errors
    /// If the storage fails, and those of the limits on work.
    pub fn ranges(&self, query: &LiveQuery, read: &dyn Snapshot) -> Result<Vec<KeyRange>> {
        Ok(ranges::row_ranges(read, &query.access, &self.keys, &self.filters)?.ranges)
    }

    /// Calls `visit` with the key and the version of each matching row that `query` admits and
    /// `earlier` does not, until it returns false. `earlier` is the same query with smaller sets.
    ///
    /// # Errors
    /// Those of [`LiveKeys::ranges`] and of [`LiveQuery::row`].
    pub fn newly_admitted(
        &self,
        query: &LiveQuery,
        earlier: &LiveQuery,
        read: &dyn Snapshot,
        mut visit: impl FnMut(Vec<u8>, Version) -> bool,
    ) -> Result<()> {
        let (access, mut filters) = (&query.access, self.filters.clone());
        let policies = access.filter().zip(earlier.access.filter());
        if let Some(gained) = policies.and_then(|(new, old)| new.gained(old)) {
            let Some(any) = gained.into_iter().reduce(Filter::or) else {
                return Ok(());
            };
            filters.extend(split_conjunction_owned(any));
        }
        let ranges = ranges::row_ranges(read, access, &self.keys, &filters)?.ranges;
        let (reader, old_reader) = (query.rows(read)?, earlier.rows(read)?);
        for pair in access.scan(read, &ranges, Direction::Forward) {
            let (key, stored) = pair?;
            if let Some(row) = query.row(&reader, &key, &stored)?
                && old_reader.visible(&key, &stored)?.is_none()
                && !visit(key, row.version)
            {
                break;
            }
        }
        Ok(())
    }

    /// Returns the keys of the last `count` matching rows, in ascending order.
    ///
    /// # Errors
    /// Those of [`LiveKeys::ranges`] and of [`LiveQuery::row`].
    pub fn last(
        &self,
        query: &LiveQuery,
        read: &dyn Snapshot,
        count: usize,
    ) -> Result<Vec<KeyRange>> {
        let (access, reader) = (&query.access, query.rows(read)?);
        let mut last: BTreeSet<Vec<u8>> = BTreeSet::new();
        let add = |last: &mut BTreeSet<Vec<u8>>, (key, stored): Pair| -> Result<()> {
            if query.row(&reader, &key, &stored)?.is_some() {
                last.insert(key);
            }
            if last.len() > count {
                last.pop_first();
            }
            Ok(())
        };
        let mut is_complete = false;
        let order = Order::Keys { descending: true };
        if let Some(ordered) = Ordered::new(access, &self.keys, &self.filters, &order)?
            && let Some(mut cursor) = OrderedCursor::new(read, access, ordered)
        {
            let places = Places::new(read, access, &order)?;
            while !is_complete && !cursor.is_too_long() {
                for row in cursor.next_rows(read, &places, last.len(), count)? {
                    add(&mut last, row.into_pair(read, access.table())?)?;
                }
                is_complete = cursor.has_ended() || last.len() == count;
            }
        }
        if !is_complete {
            let span = Span::rows(self.ranges(query, read)?).reversed();
            for pair in access.scan(read, &span.ranges, span.direction) {
                let pair = pair?;
                if last.len() == count && last.first().is_none_or(|first| pair.0 < *first) {
                    break;
                }
                add(&mut last, pair)?;
            }
        }
        Ok(last.into_iter().map(KeyRange::only).collect())
    }
}

impl LiveQuery {
    /// Returns the followed table, and then the table of each set.
    pub fn sources(&self) -> impl Iterator<Item = LiveSource<'_>> {
        let own = LiveSource {
            table: &self.table,
            owner: self.access.owner(),
            equality: self.equality.as_ref(),
        };
        std::iter::once(own).chain(self.sets.iter().map(LiveSet::source))
    }

    /// Returns true if the policies can admit other rows at another time or with another token,
    /// although nobody writes.
    pub fn may_age(&self) -> bool {
        self.access.filter().is_some_and(|filter| filter.may_age)
    }

    /// Returns true if the same query has had the same sets and equalities at another time.
    pub fn is_like(&self, other: &LiveQuery) -> bool {
        let mut pairs = self.sets.iter().zip(&other.sets);
        self.equality == other.equality
            && self.sets.len() == other.sets.len()
            && pairs.all(|(own, other)| own.is_like(other))
    }

    /// Returns the reader of the rows before and after changes, for [`LiveQuery::row`].
    pub fn changes(&self) -> RowReader {
        self.access.clone().with_expired()
    }

    /// Returns the reader of the rows in a snapshot, for [`LiveQuery::scan`].
    pub fn rows(&self, read: &dyn Read) -> storage::Result<RowReader> {
        self.access.clone().reader(read)
    }

    /// Calls `visit` with the key of each row in a range, and with the row if SELECT would return
    /// it, until `visit` returns false. Returns true if the range has ended.
    ///
    /// # Errors
    /// Those of `visit` and of [`LiveQuery::row`].
    pub fn scan(
        &self,
        (read, reader): (&dyn Read, &RowReader),
        range: &KeyRange,
        mut visit: impl FnMut(Vec<u8>, Option<LiveRow>) -> Result<bool>,
    ) -> Result<bool> {
        let ranges = slice::from_ref(range);
        for pair in self.access.scan(read, ranges, Direction::Forward) {
            let (key, stored) = pair?;
            let row = self.row(reader, &key, &stored)?;
            if !visit(key, row)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns the part of a row's key that identifies it among the rows of its owner.
    ///
    /// # Errors
    /// If the key is damaged.
    pub fn row_id<'k>(&self, key: &'k [u8]) -> Result<&'k [u8]> {
        let parts = rows::split_row(key).map_err(|_| corrupt(&self.table.record, key))?;
        Ok(parts.2)
    }

    /// Returns a stored row if it is visible and satisfies the condition.
    ///
    /// # Errors
    /// Those of the condition, and those of the limits on work.
    pub fn row(&self, reader: &RowReader, key: &[u8], stored: &[u8]) -> Result<Option<LiveRow>> {
        let table = &self.table.record;
        let Some(row) = reader.visible(key, stored)? else {
            return Ok(work::step(1).map(|()| None)?);
        };
        work::step(1 + stored.len() / 1_024)?;
        let (version, mut values) = reader.values(&row)?;
        if let Some(condition) = &self.condition
            && !condition.matches(&values)?
        {
            return Ok(None);
        }
        for (value, column) in values.iter_mut().zip(&table.columns) {
            if let (Value::Text(text), Some(length)) = (value, column.char_length()) {
                work::allocate(length as usize)?;
                *text = padded(text, length);
            }
        }
        Ok(Some(LiveRow { version, values }))
    }
}
