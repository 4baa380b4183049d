// Tests Mastra's storage of traces.

import assert from 'node:assert/strict';
import { urls } from '../schema-tools/common.js';

process.env.MASTRA_TELEMETRY_DISABLED = '1';
const { PostgresStore } = await import('@mastra/pg');

// Mastra only logs a warning if it cannot create a trigger or an index.
const problems = [];
const report = (...parts) => problems.push(parts);
const logger = { debug() {}, info() {}, warn: report, error: report, trackException: report };

async function open(connectionString) {
  const store = new PostgresStore({ id: 'traces', connectionString });
  store.__setLogger(logger);
  await store.init();
  return store;
}

const stores = [await open(urls[0]), await open(urls.at(-1))];
const [writer, reader] = await Promise.all(stores.map((store) => store.getStore('observability')));
assert.deepEqual(problems, []);
const indexes = await stores[0].db.one("SELECT count(*) FROM pg_indexes WHERE schemaname = 'public'");
assert.equal(indexes.count, '89');

const at = (second) => new Date(Date.UTC(2026, 0, 1, 12, 0, second));
const span = (traceId, spanId, second, more) => ({
  traceId,
  spanId,
  parentSpanId: spanId === 'root' ? null : 'root',
  name: `${traceId} ${spanId}`,
  spanType: spanId === 'root' ? 'agent_run' : 'tool_call',
  isEvent: false,
  startedAt: at(second),
  ...more,
});
const input = { messages: [{ role: 'user', content: 'Tea, please' }] };
const tea = { input, userId: 'ann', tags: ['hot', 'drink'], metadata: { table: 1, paid: true } };
await writer.createSpan({ span: span('tea', 'root', 0, tea) });
await writer.batchCreateSpans({
  records: [
    span('tea', 'boil', 1),
    span('tea', 'pour', 2),
    span('juice', 'root', 3, { tags: ['drink'], metadata: { table: 2 }, endedAt: at(9) }),
    span('cake', 'root', 4, { error: { message: 'sold out' }, endedAt: at(5) }),
  ],
});

// Only Mastra's trigger sets these times.
const root = { traceId: 'tea', spanId: 'root' };
const { span: created } = await reader.getSpan(root);
assert.deepEqual([created.input, created.startedAt], [input, at(0)]);
assert.deepEqual(created.updatedAt, created.createdAt);
await writer.batchUpdateSpans({
  records: [{ traceId: 'tea', spanId: 'pour', updates: { error: { message: 'spilled' } } }],
});
await writer.updateSpan({ ...root, updates: { output: { cups: 1 }, createdAtZ: at(0) } });
const { span: updated } = await reader.getRootSpan(root);
assert.deepEqual([updated.output, updated.createdAt], [{ cups: 1 }, created.createdAt]);
assert.ok(updated.updatedAt > created.updatedAt);

// A span that is written again replaces the first one.
await writer.createSpan({ span: span('tea', 'boil', 1, { name: 'tea boil again' }) });
const trace = await reader.getTrace(root);
assert.deepEqual(trace.spans.map((span) => span.name), ['tea root', 'tea boil again', 'tea pour']);

async function listed(query) {
  const { spans } = await reader.listTraces(query);
  return spans.map((span) => span.traceId);
}

for (const [query, expected] of [
  [{}, ['cake', 'juice', 'tea']],
  [{ pagination: { page: 1, perPage: 2 } }, ['tea']],
  [{ orderBy: { field: 'endedAt', direction: 'DESC' } }, ['tea', 'juice', 'cake']],
  [{ filters: { startedAt: { start: at(1), end: at(3) } } }, ['juice']],
  [{ filters: { userId: 'ann', spanType: 'agent_run' } }, ['tea']],
  [{ filters: { tags: ['drink'] } }, ['juice', 'tea']],
  [{ filters: { metadata: { table: 1 } } }, ['tea']],
  [{ filters: { status: 'error' } }, ['cake']],
  [{ filters: { status: 'running' } }, ['tea']],
  [{ filters: { hasChildError: true } }, ['cake', 'tea']],
  [{ filters: { hasChildError: false } }, ['juice']],
]) {
  assert.deepEqual(await listed(query), expected, JSON.stringify(query));
}

await writer.batchDeleteTraces({ traceIds: ['tea', 'cake'] });
assert.equal(await reader.getTrace(root), null);
assert.deepEqual(await listed({}), ['juice']);
assert.deepEqual(problems, []);
await Promise.all(stores.map((store) => store.close()));
