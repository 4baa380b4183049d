//! The objects that a session sees in the catalog, with their object ids.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, OnceLock};

use datafusion::datasource::TableProvider;
use sql_catalog::catalog::{Catalog, Found};
use sql_catalog::permissions::Permissions;
use sql_catalog::session::Session;
use sql_catalog::temporary::PG_TEMP;
use sql_functions::postgres::quote_ident;
use sql_functions::values::enums;
use sql_syntax::names::SYSTEM_NAMESPACE;
use storage::Snapshot;
use types::ids::{ColumnId, TableId, WallTimeUs};
use types::schema::{Column, DefaultExpr, ForeignKey, Index, Namespace, Role, Table, User};
use types::sequence::Sequence;
use types::user_type::{Domain, TypeRecord, UserType};

use super::definitions::{self, Definition};
use super::fixed_names::{DATABASE, INFORMATION_SCHEMA, PG_CATALOG};
use super::oids;
use crate::system;
use crate::system::rows::Columns;

/// The catalog in one snapshot, as one session sees it. All catalog tables and catalog functions in
/// a statement use the same value.
pub struct PgCatalog {
    read: Arc<dyn Snapshot>,
    catalog: Catalog,
    user: String,
    role: Role,
    effective_user: String,
    namespace: Option<String>,
    search_path: Vec<String>,
    temporary: Option<Arc<Found<Namespace>>>,
    now: WallTimeUs,
    backend_pid: i32,
    settings: Option<Arc<BTreeMap<String, String>>>,
    /// Read from the snapshot when a table or function needs them for the first time.
    objects: OnceLock<Objects>,
    /// Read only if they are needed, because there can be many.
    users: OnceLock<Vec<(u32, Arc<User>)>>,
    /// The tables that have been filled so far, by their object ids. A statement looks up a table
    /// several times while it is planned.
    pub(super) filled: Mutex<BTreeMap<u32, Arc<dyn TableProvider>>>,
}

/// The objects of the catalog.
pub struct Objects {
    /// The object ids of the schemas, by name.
    pub schemas: BTreeMap<String, u32>,
    /// The tables, views, indexes and sequences that the session may use.
    pub relations: Vec<Relation>,
    /// The namespaces that users have created.
    pub namespaces: Vec<Arc<Namespace>>,
    /// The comments, which are collected when they are needed for the first time.
    pub descriptions: OnceLock<Descriptions>,
    /// The user-defined types.
    pub types: Vec<Arc<TypeRecord>>,
    /// The positions in `relations`, by object id.
    by_oid: BTreeMap<u32, usize>,
    /// The positions in `relations`, by name.
    by_name: BTreeMap<String, Vec<usize>>,
    /// All tables, because a foreign key may reference one that the session cannot use.
    tables: BTreeMap<TableId, Arc<Table>>,
}

/// Comments by the key of `pg_description`: the object id, the object id of the catalog table that
/// lists the object, and the number of a column or 0.
pub type Descriptions = BTreeMap<(u32, u32, i64), String>;

/// A table, view, index or sequence.
pub struct Relation {
    /// Object id.
    pub oid: u32,
    /// Name of the schema.
    pub schema: String,
    /// Name in the schema.
    pub name: String,
    /// Kind of the relation, with its definition.
    pub kind: RelationKind,
}

impl Relation {
    /// Returns the object id of the type of its rows in `pg_type`, which is that of the relation.
    /// Indexes and sequences have no such type.
    pub fn row_type(&self) -> Option<u32> {
        let has_rows = !matches!(
            self.kind,
            RelationKind::Index(..) | RelationKind::Sequence(_)
        );
        has_rows.then_some(self.oid)
    }
}

/// The kinds of relations.
pub enum RelationKind {
    /// A table or view.
    Table(Arc<Table>),
    /// An index: its table, and its position in the table's list of indexes. `None` stands for the
    /// primary key.
    Index(Arc<Table>, Option<usize>),
    /// A sequence.
    Sequence(Arc<Sequence>),
    /// A table of `pg_catalog` or `information_schema`.
    Defined(&'static Definition),
    /// A table of `system`.
    System(Columns),
}

impl PgCatalog {
    /// Returns the catalog in a snapshot. Its objects are read when they are needed for the first
    /// time.
    pub fn new(read: Arc<dyn Snapshot>, catalog: &Catalog, session: &Session<'_>) -> PgCatalog {
        PgCatalog {
            read,
            catalog: catalog.clone(),
            user: session.user.to_owned(),
            role: session.role,
            effective_user: session.effective_user.to_owned(),
            namespace: session.namespace.map(str::to_owned),
            search_path: session.search_path.to_vec(),
            temporary: session.temporary.map(Arc::clone),
            now: session.now,
            backend_pid: session.backend_pid,
            settings: session.settings.map(Arc::clone),
            objects: OnceLock::new(),
            users: OnceLock::new(),
            filled: Mutex::default(),
        }
    }

    /// Returns the session.
    pub fn session(&self) -> Session<'_> {
        Session {
            user: &self.user,
            role: self.role,
            effective_user: &self.effective_user,
            is_acting: false,
            ignores_policies: false,
            is_for_all: false,
            claims: None,
            namespace: self.namespace.as_deref(),
            search_path: &self.search_path,
            now: self.now,
            ip: None,
            traceparent: "",
            sequences: None,
            uploads: None,
            backend_pid: self.backend_pid,
            settings: self.settings.as_ref(),
            locking: None,
            rounds: None,
            step: None,
            copies: &[],
            is_in_block: false,
            types: None,
            temporary: self.temporary.as_ref(),
        }
    }

    /// Returns the permissions of a user with this role.
    pub fn permissions<'a>(&'a self, user: &'a str, role: Role) -> Permissions<'a> {
        match user == self.user {
            true => Permissions::new(self.snapshot(), &self.catalog, &self.session()),
            false => Permissions::of_user(self.snapshot(), &self.catalog, user, role),
        }
    }

    /// Returns the name of the schema with the session's temporary tables.
    pub fn temporary(&self) -> Option<&str> {
        self.session().temporary_namespace()
    }

    /// Returns the snapshot from which the catalog is read.
    pub fn snapshot(&self) -> &dyn Snapshot {
        self.read.as_ref()
    }

    /// Returns the last number that a sequence has returned, or None if it has not returned any.
    pub fn last_number(&self, sequence: &Sequence) -> storage::Result<Option<i64>> {
        let position = sql_catalog::catalog::sequence_position(self.read.as_ref(), sequence)?;
        let last = sequence.number(position);
        Ok(last.filter(|_| position > 0 || sequence.is_called))
    }

    /// Returns the reader of the stored definitions.
    pub fn definitions(&self) -> &Catalog {
        &self.catalog
    }

    /// Returns the objects.
    pub fn objects(&self) -> storage::Result<&Objects> {
        if let Some(objects) = self.objects.get() {
            return Ok(objects);
        }
        let objects = Objects::read(self)?;
        Ok(self.objects.get_or_init(|| objects))
    }

    /// Returns the users that the session may see, with their object ids.
    pub fn users(&self) -> storage::Result<&[(u32, Arc<User>)]> {
        if let Some(users) = self.users.get() {
            return Ok(users);
        }
        let mut free = oids::Users::new();
        let users = self.catalog.all_users(self.snapshot())?.into_iter();
        let mut users: Vec<(u32, Arc<User>)> = users
            .map(|user| (free.next(&user.record.name), user.record))
            .collect();
        // Show the same users as `system.users`.
        users.retain(|(_, user)| self.role >= Role::Dba || user.name == self.user);
        Ok(self.users.get_or_init(|| users))
    }

    /// Returns the schemas in which names of relations without a schema are looked up, in order.
    fn relation_path(&self) -> impl Iterator<Item = &str> {
        let implicit = self.temporary().into_iter().chain([PG_CATALOG]);
        implicit.chain(self.session().namespaces())
    }

    /// Returns the schemas that `current_schemas` shows: those of the search path that exist.
    pub fn current_schemas(&self) -> storage::Result<Vec<String>> {
        let session = self.session();
        let existing = &self.objects()?.schemas;
        let path = session.namespaces();
        let path = path.filter(|name| existing.contains_key(*name));
        Ok(path.map(str::to_owned).collect())
    }

    /// Returns true if statements find the relation with this name in `schema` without the name of
    /// the schema. A relation with the same name in an earlier schema hides it.
    pub fn is_visible(&self, objects: &Objects, schema: &str, name: &str) -> bool {
        let mut path = self.relation_path();
        let first = path.find(|known| *known == schema || objects.find(known, name).is_some());
        first == Some(schema)
    }

    /// Returns the name of a relation as SQL, with its schema if statements need it.
    pub fn shown_name(&self, objects: &Objects, schema: &str, name: &str) -> String {
        match self.is_visible(objects, schema, name) {
            true => quote_ident(name),
            false => qualified(schema, name),
        }
    }

    /// Returns true if statements find a user-defined type without the name of its schema.
    pub fn is_type_visible(&self, objects: &Objects, of: &UserType) -> bool {
        let found = self.find_type(objects, of.name());
        found.is_some_and(|found| found.id() == of.id())
    }

    fn find_type<'a>(&self, objects: &'a Objects, name: &str) -> Option<&'a UserType> {
        let mut path = self.session().namespaces();
        path.find_map(|schema| objects.user_type(schema, name))
    }

    /// Returns the name of a user-defined type as SQL, with its schema if statements need it.
    pub fn type_name(&self, objects: &Objects, of: &UserType) -> String {
        match self.is_type_visible(objects, of) {
            true => quote_ident(of.name()),
            false => qualified(of.namespace(), of.name()),
        }
    }

    /// Returns the name of a user-defined type or of its array type, such as `mood[]`, or that of
    /// the row type of a table.
    pub fn user_type_name(&self, oid: i64) -> storage::Result<Option<String>> {
        let objects = self.objects()?;
        let relation = u32::try_from(oid)
            .ok()
            .and_then(|oid| objects.relation(oid));
        if let Some(of) = relation.filter(|of| of.row_type().is_some()) {
            return Ok(Some(self.shown_name(objects, &of.schema, &of.name)));
        }
        let name = |of: &UserType| match () {
            () if i64::from(enums::oid(of.id())) == oid => Some(self.type_name(objects, of)),
            () if i64::from(enums::array_oid(of.id())) == oid => {
                Some(self.type_name(objects, of) + "[]")
            }
            () => None,
        };
        Ok(objects.user_types().find_map(name))
    }

    /// Finds a user-defined type by its object id.
    pub fn user_type(&self, oid: i64) -> storage::Result<Option<&UserType>> {
        let mut all = self.objects()?.user_types();
        Ok(all.find(|of| i64::from(enums::oid(of.id())) == oid))
    }

    /// Finds a user-defined type by its name in SQL, which may be quoted and may have a schema
    /// before it.
    pub fn user_type_named(&self, name: &str) -> storage::Result<Option<&UserType>> {
        let Some(parts) = identifiers(name) else {
            return Ok(None);
        };
        let objects = self.objects()?;
        Ok(match parts.as_slice() {
            [name] => self.find_type(objects, name),
            [schema, name] => objects.user_type(schema, name),
            _ => None,
        })
    }

    /// Finds a relation by its name in SQL, which may be quoted and may have a schema before it, or
    /// the database and a schema.
    pub fn relation_named(&self, name: &str) -> storage::Result<Option<&Relation>> {
        let Some(parts) = identifiers(name) else {
            return Ok(None);
        };
        let objects = self.objects()?;
        let find_in = |schema: Option<&str>, name: &str| objects.find(schema?, name);
        Ok(match parts.as_slice() {
            [name] => {
                let mut path = self.relation_path();
                path.find_map(|schema| objects.find(schema, name))
            }
            [schema, name] if schema == PG_TEMP => find_in(self.temporary(), name),
            [schema, name] => find_in(Some(schema.as_str()), name),
            [database, schema, name] if database == DATABASE => {
                find_in(Some(schema.as_str()), name)
            }
            _ => None,
        })
    }
}

/// Returns a name with its schema as SQL.
pub fn qualified(schema: &str, name: &str) -> String {
    format!("{}.{}", quote_ident(schema), quote_ident(name))
}

impl Objects {
    fn read(of: &PgCatalog) -> storage::Result<Objects> {
        let (read, catalog, session) = (of.read.as_ref(), &of.catalog, of.session());
        let mut schemas = BTreeMap::from([
            (PG_CATALOG.to_owned(), oids::PG_CATALOG),
            (INFORMATION_SCHEMA.to_owned(), oids::INFORMATION_SCHEMA),
            (SYSTEM_NAMESPACE.to_owned(), oids::SYSTEM),
        ]);
        let namespaces = catalog.all_namespaces(read)?.into_iter();
        let namespaces: Vec<_> = namespaces.map(|found| found.record).collect();
        for namespace in &namespaces {
            let oid = match namespace.name.as_str() {
                "public" => oids::PUBLIC,
                _ => oids::of_id(namespace.id),
            };
            schemas.entry(namespace.name.clone()).or_insert(oid);
        }
        if let Some(own) = &of.temporary {
            schemas.insert(own.record.name.clone(), oids::of_id(own.record.id));
        }
        let mut relations = Vec::new();
        let mut tables = BTreeMap::new();
        for table in catalog.all_tables(read)? {
            tables.insert(table.record.id, table.record);
        }
        let permissions = Permissions::new(read, catalog, &session);
        let mut visible = BTreeSet::new();
        for table in permissions.visible(catalog.all_tables(read)?)? {
            add_table(&mut relations, &table.record);
            visible.insert(table.record.id);
        }
        let mut free = oids::Named::sequences();
        for sequence in catalog.all_sequences(read)? {
            let sequence = sequence.record;
            let oid = free.next(sequence.namespace_id, &sequence.name);
            if permissions.may_list_sequence(&sequence, &visible) {
                relations.push(Relation {
                    oid,
                    schema: sequence.namespace.clone(),
                    name: sequence.name.clone(),
                    kind: RelationKind::Sequence(sequence),
                });
            }
        }
        add_server_tables(&mut relations, &session);
        let types = catalog.all_user_types(read)?.into_iter();
        let by_oid = relations.iter().enumerate();
        let mut by_name: BTreeMap<String, Vec<usize>> = BTreeMap::new();
        for (at, relation) in relations.iter().enumerate() {
            by_name.entry(relation.name.clone()).or_default().push(at);
        }
        Ok(Objects {
            by_name,
            by_oid: by_oid.map(|(at, relation)| (relation.oid, at)).collect(),
            schemas,
            namespaces,
            descriptions: OnceLock::new(),
            relations,
            types: types.map(|found| found.record).collect(),
            tables,
        })
    }

    /// Returns the relation with this name in a schema.
    fn find(&self, schema: &str, name: &str) -> Option<&Relation> {
        let places = self.by_name.get(name)?.iter();
        let mut named = places.filter_map(|at| self.relations.get(*at));
        named.find(|relation| relation.schema == schema)
    }

    /// Returns the user-defined type with this name in a schema.
    fn user_type(&self, schema: &str, name: &str) -> Option<&UserType> {
        let mut all = self.user_types();
        all.find(|of| of.name() == name && of.namespace() == schema)
    }

    /// Returns the relation with this object id.
    pub fn relation(&self, oid: u32) -> Option<&Relation> {
        self.relations.get(*self.by_oid.get(&oid)?)
    }

    /// Returns the table with this id, even if the session may not use it.
    pub fn table(&self, id: TableId) -> Option<&Arc<Table>> {
        self.tables.get(&id)
    }

    /// Returns the object id of a schema, or 0.
    pub fn schema_oid(&self, name: &str) -> u32 {
        self.schemas.get(name).copied().unwrap_or_default()
    }

    /// Returns the user-defined types.
    pub fn user_types(&self) -> impl Iterator<Item = &UserType> {
        self.types.iter().map(|record| &record.definition)
    }

    /// Returns the domains.
    pub fn domains(&self) -> impl Iterator<Item = &Domain> {
        self.user_types().filter_map(|of| match of {
            UserType::Enum(_) | UserType::Composite(_) => None,
            UserType::Domain(of) => Some(&**of),
        })
    }

    /// Returns the tables and views of users, with their object ids.
    pub fn tables(&self) -> impl Iterator<Item = (u32, &Arc<Table>)> {
        self.relations.iter().filter_map(|relation| {
            let RelationKind::Table(table) = &relation.kind else {
                return None;
            };
            Some((relation.oid, table))
        })
    }

    /// Returns the sequences of identity columns, by table and column.
    pub fn identity_sequences(&self) -> BTreeMap<(TableId, ColumnId), &Sequence> {
        let sequences = self.relations.iter().filter_map(|relation| {
            let RelationKind::Sequence(sequence) = &relation.kind else {
                return None;
            };
            let owner = sequence.owner?;
            let column = self.table(owner.table_id)?.column(owner.column_id)?;
            matches!(column.default, Some(DefaultExpr::Identity { .. }))
                .then_some(((owner.table_id, owner.column_id), &**sequence))
        });
        sequences.collect()
    }
}

/// Adds a table and its indexes.
fn add_table(relations: &mut Vec<Relation>, table: &Arc<Table>) {
    let mut add = |oid: u32, name: String, kind: RelationKind| {
        relations.push(Relation {
            oid,
            schema: table.namespace.clone(),
            name,
            kind,
        });
    };
    let kind = RelationKind::Table(Arc::clone(table));
    add(oids::of_id(table.id), table.name.clone(), kind);
    let parts = oids::Parts::of(table);
    if table.has_primary_key() {
        let kind = RelationKind::Index(Arc::clone(table), None);
        add(parts.primary_key, table.key_name(), kind);
    }
    for (at, (index, oid)) in table.indexes.iter().zip(parts.indexes).enumerate() {
        if !is_internal(table, index) {
            let kind = RelationKind::Index(Arc::clone(table), Some(at));
            add(oid, index.name.clone(), kind);
        }
    }
}

/// Returns true for an index that was created together with a foreign key. Such indexes are hidden,
/// because PostgreSQL does not create them, and tools that compare schemas would drop them.
pub fn is_internal(table: &Table, index: &Index) -> bool {
    // The index has the name of the key, with a number if that name was taken.
    let has_name = |key: &ForeignKey| {
        let number = index.name.strip_prefix(key.name.as_str());
        number.is_some_and(|number| number.bytes().all(|byte| byte.is_ascii_digit()))
    };
    let mut keys = table.foreign_keys.iter();
    !index.unique
        && !index.standalone
        && keys.any(|key| key.index == Some(index.id) && (index.is_hidden || has_name(key)))
}

fn add_server_tables(relations: &mut Vec<Relation>, session: &Session<'_>) {
    for table in definitions::all() {
        relations.push(Relation {
            oid: table.oid,
            schema: table.schema.to_owned(),
            name: table.name.to_owned(),
            kind: RelationKind::Defined(table),
        });
    }
    for (oid, name) in (oids::SYSTEM + 1..).zip(system::table_names()) {
        if let Ok(Some(columns)) = system::table_columns(name, session) {
            relations.push(Relation {
                oid,
                schema: SYSTEM_NAMESPACE.to_owned(),
                name: name.to_owned(),
                kind: RelationKind::System(columns),
            });
        }
    }
}

/// Returns the positions of columns in their table, from 1, as PostgreSQL numbers them.
pub fn numbers(table: &Table, columns: &[u32]) -> Vec<i64> {
    let number = |id: &u32| {
        let found = (1..).zip(&table.columns).find(|(_, c)| c.id == *id);
        found.map_or(0, |(number, _)| number)
    };
    columns.iter().map(number).collect()
}

/// Returns the columns with these ids.
pub fn columns<'a>(table: &'a Table, ids: &'a [u32]) -> impl Iterator<Item = &'a Column> {
    ids.iter().filter_map(|id| table.column(*id))
}

/// Splits `schema."Name"` into its folded identifiers. Returns None if the text is not a name.
pub fn identifiers(text: &str) -> Option<Vec<String>> {
    let mut parts = Vec::new();
    let mut rest = text.trim();
    loop {
        let part;
        if let Some(quoted) = rest.strip_prefix('"') {
            let mut name = String::new();
            let mut after = quoted;
            loop {
                let (before, next) = after.split_once('"')?;
                name.push_str(before);
                match next.strip_prefix('"') {
                    Some(next) => {
                        name.push('"');
                        after = next;
                    }
                    None => {
                        after = next;
                        break;
                    }
                }
            }
            (part, rest) = (name, after);
        } else {
            let end = rest.find('.').unwrap_or(rest.len());
            part = rest[..end].trim().to_ascii_lowercase();
            rest = &rest[end..];
        }
        if part.is_empty() {
            return None;
        }
        parts.push(part);
        rest = rest.trim_start();
        if rest.is_empty() {
            return Some(parts);
        }
        rest = rest.strip_prefix('.')?.trim_start();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_split_as_sql() {
        let split = |text: &str| identifiers(text).map(|parts| parts.join("|"));
        assert_eq!(split("App.Users").as_deref(), Some("app|users"));
        assert_eq!(split(r#""App"."a""b.c""#).as_deref(), Some("App|a\"b.c"));
        assert_eq!(split(" t "), Some("t".to_owned()));
        for text in ["", "a.", ".a", "\"a", "\"a\"b"] {
            assert_eq!(split(text), None, "{text}");
        }
    }
}
