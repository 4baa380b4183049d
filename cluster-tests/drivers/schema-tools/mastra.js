// Tests Mastra's storage of threads and workflows, and its vector store.

import assert from 'node:assert/strict';
import { PgVector, PostgresStore } from '@mastra/pg';
import { urls } from './common.js';

const indexName = 'notes';

async function open(connectionString) {
  const [store, vectors] = [new PostgresStore({ connectionString }), new PgVector({ connectionString })];
  await store.init();
  await vectors.createIndex({ indexName, dimension: 2 });
  return { store, vectors };
}

async function use({ store, vectors }, number) {
  const [threadId, resourceId, createdAt] = [`thread ${number}`, `user ${number}`, new Date()];
  const thread = { id: threadId, resourceId, title: 'Tea', metadata: { a: 1 }, createdAt };
  await store.saveThread({ thread: { ...thread, updatedAt: createdAt } });
  const content = { format: 2, parts: [{ type: 'text', text: 'Hi' }] };
  const message = { id: `message ${number}`, threadId, resourceId, role: 'user', content, createdAt };
  await store.saveMessages({ messages: [message], format: 'v2' });
  const [saved] = await store.getMessages({ threadId, format: 'v2' });
  assert.deepEqual(saved.content, content);
  const [found] = await store.getThreadsByResourceId({ resourceId });
  assert.deepEqual(found.metadata, { a: 1 });
  const run = { workflowName: 'brew', runId: threadId };
  await store.persistWorkflowSnapshot({ ...run, snapshot: { status: 'running' } });
  assert.equal((await store.loadWorkflowSnapshot(run)).status, 'running');
  await store.deleteThread({ threadId });
  assert.equal(await store.getThreadById({ threadId }), null);

  const metadata = ['east', 'north'].map((side) => ({ side, number }));
  await vectors.upsert({ indexName, vectors: [[1, 0], [0, 1]], metadata });
  const query = { indexName, queryVector: [0.1, 1], topK: 1, filter: { number } };
  const [nearest] = await vectors.query(query);
  assert.deepEqual(nearest.metadata, { side: 'north', number });
}

const clients = [];
for (const url of urls) clients.push(await open(url));
await Promise.all(clients.map(use));
const { vectors } = clients[0];
assert.deepEqual(await vectors.listIndexes(), [indexName]);
const { dimension, count } = await vectors.describeIndex({ indexName });
assert.deepEqual([dimension, count], [2, 2 * urls.length]);
await Promise.all(clients.flatMap(({ store, vectors }) => [store.close(), vectors.disconnect()]));
