// Tests Kysely's migrator: up, down, a migration that fails, and several migrators at once.

import assert from 'node:assert/strict';
import { Kysely, PostgresDialect, sql } from 'kysely';
import { Migrator, NO_MIGRATIONS } from 'kysely/migration';
import pg from 'pg';
import { urls } from '../schema-tools/common.js';

const migrations = {
  '1_tables': {
    async up(db) {
      await db.schema
        .createTable('users')
        .addColumn('name', 'text', (column) => column.primaryKey())
        .execute();
      await db.schema
        .createTable('notes')
        .addColumn('author', 'text', (column) => column.references('users.name').onDelete('cascade'))
        .addColumn('title', 'text')
        .addColumn('tags', 'jsonb')
        .addPrimaryKeyConstraint('notes_key', ['author', 'title'])
        .execute();
      const users = ['ann', 'bob'];
      await db.insertInto('users').values(users.map((name) => ({ name }))).execute();
      await db.insertInto('notes').values(users.map((author) => ({ author, title: 'Tea' }))).execute();
    },
    async down(db) {
      await db.schema.dropTable('notes').execute();
      await db.schema.dropTable('users').execute();
    },
  },
  '2_keys': {
    async up(db) {
      const notes = db.schema.alterTable('notes');
      await notes.dropConstraint('notes_key').execute();
      await notes.addColumn('id', 'serial', (column) => column.primaryKey()).execute();
      await notes.alterColumn('author', (column) => column.setDataType('varchar(40)')).execute();
    },
    async down(db) {
      const notes = db.schema.alterTable('notes');
      await notes.alterColumn('author', (column) => column.setDataType('text')).execute();
      await notes.dropColumn('id').execute();
      await notes.addPrimaryKeyConstraint('notes_key', ['author', 'title']).execute();
    },
  },
  '3_indexes': {
    async up(db) {
      const index = (name) => db.schema.createIndex(name).on('notes').column('tags');
      await index('notes_tags').execute();
      await index('notes_tagged').using('gin').where('tags', 'is not', null).execute();
    },
    async down(db) {
      await db.schema.dropIndex('notes_tagged').execute();
      await db.schema.dropIndex('notes_tags').execute();
    },
  },
};
const names = Object.keys(migrations);

const pools = urls.map((connectionString) => new pg.Pool({ connectionString }));
const databases = pools.map((pool) => new Kysely({ dialect: new PostgresDialect({ pool }) }));
const [db] = databases;

function migrator(db, more = {}) {
  const provider = { getMigrations: async () => ({ ...migrations, ...more }) };
  return new Migrator({ db, provider });
}

// Returns the names of the migrations that a call of a migrator has run.
async function ran(call) {
  const { error, results } = await call;
  assert.ifError(error);
  return results.map((result) => result.migrationName);
}

async function columns() {
  const tables = await db.introspection.getTables();
  const notes = tables.find((table) => table.name === 'notes');
  return notes?.columns.map((column) => `${column.name} ${column.dataType}`);
}

// The migrators wait for each other, so only one of them finds something to do.
const runs = await Promise.all(databases.map((db) => ran(migrator(db).migrateToLatest())));
assert.deepEqual(runs.filter((run) => run.length > 0), [names]);
assert.deepEqual(await columns(), ['author varchar', 'title text', 'tags jsonb', 'id int4']);

// The foreign key has outlived the primary key and the change of its type.
const orphan = db.insertInto('notes').values({ author: 'eve', title: 'Tea' });
await assert.rejects(orphan.execute(), { code: '23503' });
await db.deleteFrom('users').where('name', '=', 'ann').execute();
assert.deepEqual(await db.selectFrom('notes').select('author').execute(), [{ author: 'bob' }]);

// A migration that fails leaves neither its changes nor the lock.
const fails = { up: (db) => sql`DROP TABLE notes; SELECT 1 / 0`.execute(db) };
const { error } = await migrator(db, { '4_fails': fails }).migrateToLatest();
assert.equal(error.code, '22012');

const other = migrator(databases.at(-1));
assert.deepEqual(await ran(other.migrateDown()), ['3_indexes']);
assert.deepEqual(await ran(other.migrateDown()), ['2_keys']);
assert.deepEqual(await columns(), ['author text', 'title text', 'tags jsonb']);
assert.deepEqual(await ran(other.migrateUp()), ['2_keys']);
const known = await migrator(db).getMigrations();
assert.deepEqual(known.map((migration) => Boolean(migration.executedAt)), [true, true, false]);
assert.deepEqual(await ran(other.migrateTo(NO_MIGRATIONS)), ['2_keys', '1_tables']);
assert.equal(await columns(), undefined);
await Promise.all(databases.map((db) => db.destroy()));
