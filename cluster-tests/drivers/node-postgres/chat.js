// Tests node-postgres with a chat room: pools, prepared statements, transactions and LISTEN.

import assert from 'node:assert/strict';
import pg from 'pg';
import { kill } from '../nodes.mjs';

const hosts = process.env.PGHOST.split(',');
const ports = process.env.PGPORT.split(',');
// node-postgres connects to a single host, so there is a pool for each node. The user, the password
// and the database come from PGUSER, PGPASSWORD and PGDATABASE.
const pools = hosts.map((host, at) => {
  const pool = new pg.Pool({ host, port: Number(ports[at]), connectionTimeoutMillis: 5000 });
  pool.on('error', (error) => console.log('lost an idle connection:', error.message));
  // Ignore this event, because the statement that uses the connection also fails. Without a
  // handler, the event would end the process.
  pool.on('connect', (client) => client.on('error', () => {}));
  return pool;
});

// Returns a connection to the first node that responds.
async function connect() {
  let failure;
  for (const pool of pools) {
    try {
      return await pool.connect();
    } catch (error) {
      failure = error;
    }
  }
  throw failure;
}

async function query(text, values) {
  const client = await connect();
  try {
    return await client.query(text, values);
  } finally {
    client.release();
  }
}

// Runs `work` in a transaction. Repeats it after a conflict, or if its node was killed.
async function run(work) {
  for (let attempt = 0; attempt < 20; attempt += 1) {
    const client = await connect();
    let lost;
    try {
      await client.query('BEGIN ISOLATION LEVEL REPEATABLE READ');
      const result = await work(client);
      await client.query('COMMIT');
      return result;
    } catch (error) {
      // An error from the server has a severity. Others mean that the connection is lost.
      if (!error.severity || error.severity === 'FATAL') lost = error;
      if (!lost) await client.query('ROLLBACK');
      if (!lost && error.code !== '40001') throw error;
      console.log('again:', error.message);
    } finally {
      client.release(lost);
    }
  }
  throw new Error('the transaction never succeeded');
}

await query(`
  CREATE TABLE rooms (id serial PRIMARY KEY, name text NOT NULL UNIQUE, posts int DEFAULT 0);
  CREATE TABLE posts (
    id uuid PRIMARY KEY DEFAULT gen_random_uuid(),
    room int NOT NULL REFERENCES rooms ON DELETE CASCADE,
    body text NOT NULL, tags jsonb, raw bytea, price numeric(8, 2), at timestamptz DEFAULT now()
  )`);
const { rows: [room] } = await query('INSERT INTO rooms (name) VALUES ($1) RETURNING *', ['tea']);
assert.deepEqual(room, { id: 1, name: 'tea', posts: 0 });
await assert.rejects(query('INSERT INTO rooms (name) VALUES ($1)', ['tea']), { code: '23505' });

// Checks that values of all types are returned as they were sent.
const post = { body: "it's", tags: { hot: [1, null] }, raw: Buffer.from([0, 255]), price: '3.50' };
const insert = {
  name: 'insert-post',
  text: `INSERT INTO posts (room, body, tags, raw, price, at) VALUES ($1, $2, $3, $4, $5, $6)
    RETURNING body, tags, raw, price, at`,
};
const at = new Date('2026-04-18T12:30:01.250Z');
for (let time = 0; time < 2; time += 1) {
  const values = [room.id, post.body, post.tags, post.raw, post.price, at];
  const { rows } = await query({ ...insert, values });
  assert.deepEqual(rows, [{ ...post, at }]);
}
const since = 'SELECT id FROM posts WHERE body = ANY($1) AND at >= $2';
const found = await query(since, [[post.body], at]);
assert.equal(found.rowCount, 2);

// The driver sends no types. A parameter must still have one type in all its places.
const optional = `SELECT count(*)::int AS n, to_jsonb($2::int + 0) = to_jsonb($2) AS same FROM posts
  WHERE ($1::timestamptz IS NULL OR at < $1 + interval '1 day') AND $3 AND body ILIKE ANY ($4)`;
for (const until of [at, null]) {
  const { rows } = await query(optional, [until, 5, true, ['IT%']]);
  assert.deepEqual(rows, [{ n: 2, same: true }]);
}

const day = 'SELECT $1::timestamptz IS NOT NULL AS given, $1::date::text AS day WHERE ($2)';
const early = await query(day, ['2024-01-01T01:00:00+05:00', true]);
assert.deepEqual(early.rows, [{ given: true, day: '2023-12-31' }]);

// Returns a function that writes a post. `meanwhile` runs between its read and its writes.
const write = (body, meanwhile = async () => {}) => async (client) => {
  const { rows } = await client.query('SELECT posts FROM rooms WHERE id = $1', [room.id]);
  await meanwhile(client);
  await client.query('UPDATE rooms SET posts = $1 WHERE id = $2', [rows[0].posts + 1, room.id]);
  await client.query('INSERT INTO posts (room, body) VALUES ($1, $2)', [room.id, body]);
};
let attempts = 0;
await run(write('first', async () => {
  attempts += 1;
  if (attempts === 1) await run(write('second'));
}));
assert.equal(attempts, 2);

attempts = 0;
await run(write('third', async (client) => {
  attempts += 1;
  const { host, port } = client.connectionParameters;
  if (attempts === 1) await kill(host, port);
}));
assert.equal(attempts, 2);

const counts = await query(
  'SELECT r.posts, count(*)::int AS stored FROM rooms r JOIN posts p ON p.room = r.id GROUP BY 1',
);
assert.deepEqual(counts.rows, [{ posts: 3, stored: 5 }]);
await Promise.all(pools.map((pool) => pool.end()));
console.log('done');
process.exit(0);
