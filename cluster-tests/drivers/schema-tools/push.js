// Tests `drizzle-kit push`. Later runs must change nothing.

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { cosineDistance } from 'drizzle-orm';
import { drizzle } from 'drizzle-orm/node-postgres';
import { urls } from './common.js';
import { authors, posts } from './tables.js';

async function push(url) {
  const options = ['--dialect=postgresql', '--schema=tables.js', `--url=${url}`, '--verbose'];
  const command = ['node_modules/drizzle-kit/bin.cjs', 'push', ...options];
  const cwd = new URL('.', import.meta.url);
  const { stdout, stderr } = await promisify(execFile)('node', command, { cwd });
  return stdout + stderr;
}

assert.match(await push(urls[0]), /Changes applied/);
const database = drizzle(urls[1]);
await database.insert(authors).values([
  { name: 'Ann', settings: { dark: true }, taste: [1, 0] },
  { name: 'Bob', taste: [0, 1] },
]);
await database.insert(posts).values({ tags: ['a', 'b'], grid: [[1], [2]] });
for (const said of await Promise.all(urls.slice(1).map(push))) {
  assert.match(said, /No changes detected/);
}
const [nearest] = await database.select().from(authors).orderBy(cosineDistance(authors.taste, [9, 1]));
assert.deepEqual([nearest.name, nearest.settings], ['Ann', { dark: true }]);
const [post] = await database.select().from(posts);
assert.deepEqual([post.tags, post.grid], [['a', 'b'], [[1], [2]]]);
await database.$client.end();
