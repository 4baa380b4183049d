// Tests `prisma db push` and `prisma db pull`. pulled.prisma has the models that `db pull` prints
// for PostgreSQL 15, where this program passes too.

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { readFile, writeFile } from 'node:fs/promises';
import { promisify } from 'node:util';
import pg from 'pg';

const { PGHOST, PGPORT, PGUSER, PGPASSWORD, PGDATABASE } = process.env;
const login = `${PGUSER}:${encodeURIComponent(PGPASSWORD)}`;
const urls = PGHOST.split(',').map(
  (host, at) => `postgresql://${login}@${host}:${PGPORT.split(',')[at]}/${PGDATABASE}`,
);
const file = (name) => new URL(name, import.meta.url);
let commands = 0;

// Runs a command of Prisma on the next node, and returns its output.
async function prisma(...command) {
  const DATABASE_URL = urls[commands++ % urls.length];
  const env = { ...process.env, DATABASE_URL, CHECKPOINT_DISABLE: '1' };
  const program = ['node_modules/prisma/build/index.js', ...command];
  const { stdout } = await promisify(execFile)('node', program, { cwd: file('.'), env });
  return stdout;
}

// Pushes a schema twice. The second push must find nothing to change.
async function push(schema) {
  const command = ['db', 'push', '--skip-generate', `--schema=${schema}`];
  assert.match(await prisma(...command), /is now in sync/);
  assert.match(await prisma(...command), /is already in sync/);
}

await push('schema.prisma');
const pulled = await prisma('db', 'pull', '--force', '--print');
const models = pulled.slice(pulled.indexOf('model '));
assert.equal(models.trim(), (await readFile(file('pulled.prisma'), 'utf8')).trim());

const client = new pg.Client(urls[0]);
await client.connect();
await client.query(`
  INSERT INTO "User" (id, email, "updatedAt") VALUES ('ann', 'ann@example.com', now());
  INSERT INTO posts (slug, author_id) VALUES ('first', 'ann')`);

// Remove a relation, change the action of another one, and add a label, a column and an index.
let changed = await readFile(file('schema.prisma'), 'utf8');
for (const [before, after] of [
  [/.*@relation\("Replies".*\n/g, ''],
  ['[authorId], references: [id]', '[authorId], references: [id], onDelete: Cascade'],
  ['  PUBLISHED\n', '  PUBLISHED\n  ARCHIVED\n'],
  ['  @@map("posts")', '  links String[] @default(["home"])\n  @@index([rank, slug])\n$&'],
]) {
  assert.notEqual(changed.replace(before, after), changed);
  changed = changed.replace(before, after);
}
await writeFile(file('changed.prisma'), changed);
await push('changed.prisma');

const posts = 'SELECT id, status, ratings, links FROM posts';
const first = { id: 1, status: 'DRAFT', ratings: [1, 2], links: ['home'] };
assert.deepEqual((await client.query(posts)).rows, [first]);
await client.query('DELETE FROM "User"');
assert.deepEqual((await client.query(posts)).rows, []);
await client.end();
