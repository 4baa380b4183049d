import assert from "node:assert/strict";
import { text } from "node:stream/consumers";
import { test } from "node:test";

import { Client, NotFound } from "duetdb";

import { ask, drain, proxy, setUp, until, URLS, watch } from "./support.js";

test("live_rows_show_whole_commits", async (t) => {
  const { root, ns } = await setUp();
  await root.sql(`CREATE TABLE t (id INT PRIMARY KEY, n INT);
    INSERT INTO t SELECT i, 0 FROM generate_series(1, 600) AS s (i)`);
  let cuts = 1;
  const { url } = await proxy(t, ({ url, response }) => {
    if (!url.includes("/stream") || cuts-- <= 0) return;
    return (answer) =>
      answer.on("data", (chunk) => {
        const at = chunk.indexOf('"more"');
        if (at < 0) return response.write(chunk);
        answer.destroy();
        response.end(chunk.subarray(0, at + 500));
      });
  });
  const live = watch(t, new Client(url, { namespace: ns }).live("t"));
  const changes = root.follow("t", { where: "id <= 2" });
  t.after(() => changes.return());
  await Promise.all([live.ready, changes.next(), changes.next(), changes.next()]);
  for (const n of [1, 2]) {
    await root.sql("UPDATE t SET n = $1", [n]);
    await until(() => live.now().rows[0].n === n);
  }
  assert(live.states.every(({ rows }) => rows.every((row) => row.n === rows[0].n)));
  assert(live.states.some(({ status }) => status === "reconnecting"));
  const [first, last] = [await changes.next(), await changes.next()];
  assert.deepEqual([first.value.more, last.value.more], [true, false]);
});

test("writes_and_live_rows_have_their_log_index", async (t) => {
  const root = new Client(URLS);
  const ns = `i${Date.now()}`;
  await root.sql(`CREATE NAMESPACE ${ns}; CREATE TABLE ${ns}.t (id INT);
    CREATE TABLE ${ns}.typing (id INT) WITH (TTL_SECONDS = 5, durable = false)`);
  const [live, inMemory] = [watch(t, root.live(`${ns}.t`)), watch(t, root.live(`${ns}.typing`))];
  await Promise.all([live.ready, inMemory.ready]);
  const [first, last] = await root.batch([[`INSERT INTO ${ns}.t VALUES (1)`], ["SELECT 1"]]);
  await live.has(1);
  assert(live.states[0].logIndex < first.logIndex);
  assert.deepEqual([last.logIndex, live.now().logIndex], [first.logIndex, first.logIndex]);
  const none = await root.sql(`DELETE FROM ${ns}.t WHERE id = 2`);
  assert(none.logIndex > last.logIndex);
  assert.deepEqual(none, { rows: [], columns: [], rowCount: 0 });
  assert.equal((await root.sql("SELECT 1")).logIndex ?? inMemory.now().logIndex, undefined);
});

test("subscriptions_share_a_stream", async (t) => {
  const { root, ns } = await setUp();
  await root.sql("CREATE TABLE t (id INT PRIMARY KEY); CREATE TABLE big (id INT, body TEXT)");
  let [opened, refusesSharing] = [0, false];
  const { url, streams } = await proxy(t, ({ url, response }) => {
    if (url.includes("/stream")) opened += 1;
    if (refusesSharing && url.endsWith("/tables/stream")) response.writeHead(404).end();
  });
  const db = new Client(url, { namespace: ns });
  const row = (id) => watch(t, db.live("t", { where: { id } }));
  const [lagging, missing] = [db.follow("big"), watch(t, db.live("missing"))];
  t.after(() => lagging.return());
  const first = [0, 1, 2].map(row);
  await Promise.all([lagging.next(), missing.ready, ...first.map((live) => live.ready)]);
  assert(missing.now().error instanceof NotFound);
  assert.deepEqual([opened, streams.size], [1, 1]);

  const all = [...first, ...Array.from({ length: 100 }, (_, at) => row(at + 3))];
  await Promise.all(all.map((live) => live.ready));
  await until(() => streams.size === 2);
  const before = opened;
  const fill = "INSERT INTO big SELECT i, repeat('a', 500000) FROM generate_series(1, 12) AS s (i)";
  await root.sql(fill);
  await until(() => opened > before);
  await root.sql("INSERT INTO t VALUES (0), (102)");
  await Promise.all([all[0].has(1), all[102].has(1)]);
  assert.deepEqual(
    all[0].states.map(({ status, rows }) => `${status} ${rows.length}`),
    ["live 0", "live 1"],
  );
  for (let id = 1; id <= 12; id += 1) assert.equal((await lagging.next()).value.row.id, id);

  // A reader that lags within its first rows keeps the connection, and the others move.
  const second = new Client(url, { namespace: ns });
  const [loading, beside] = [second.follow("big"), watch(t, second.live("t"))];
  t.after(() => loading.return());
  const kinds = [(await loading.next()).value.kind];
  await root.sql("INSERT INTO t VALUES (1)");
  await beside.has(3);
  while (kinds.at(-1) !== "ready") kinds.push((await loading.next()).value.kind);
  assert.deepEqual(kinds, [...Array(12).fill("row"), "ready"]);

  refusesSharing = true;
  const third = new Client(url, { namespace: ns });
  await Promise.all([0, 1].map((id) => watch(t, third.live("t", { where: { id } })).has(1)));
});

/** Returns the number of keys that a node has read. Its metrics are cached for a moment. */
async function keysRead(url) {
  const sum = async (pattern) => {
    const lines = await text((await fetch(`${url}/metrics`)).body);
    return [pattern, /^duet_sql_keys_read_total (\d+)/gm].map((each) =>
      [...lines.matchAll(each)].reduce((total, [, n]) => total + Number(n), 0),
    );
  };
  const marks = /^duet_http_request_duration_seconds_count\{operation="auth_status".* (\d+)$/gm;
  const [marked] = await sum(marks);
  await text((await fetch(`${url}/v1/api/auth/status`)).body);
  return (await until(() => sum(marks).then((fresh) => fresh[0] > marked && fresh)))[1];
}

test("reads_do_not_grow_with_the_data", async () => {
  const { root, alice, ns } = await setUp();
  await root.sql(`ALTER CONSUMER GROUP 'agent' ON ${ns}.questions WITH (max_deliveries = 1)`);
  const total = async () => (await Promise.all(URLS.map(keysRead))).reduce((a, b) => a + b);
  const act = async () => {
    await ask(alice, "works", "fails");
    await drain(root, (job) => (job.key === "fails" ? assert.fail() : job.stream("a", "tokens")));
    for await (const rows of alice.live("messages", { where: { chat_id: "old" }, last: 5 })) {
      return assert.equal(rows.length, 5);
    }
  };
  const costs = [];
  for (const size of [3, 27]) {
    await alice.sql(`INSERT INTO messages (chat_id, author, body)
      SELECT 'old', 'agent', '' FROM generate_series(1, ${10 * size})`);
    const create = (_, at) => `CREATE CONSUMER GROUP 'a${size}_${at}' ON ${ns}.questions`;
    await root.sql(Array.from({ length: size }, create).join(";"));
    await act();
    const before = await total();
    await act();
    costs.push((await total()) - before);
  }
  assert(costs[0] > 0 && costs[1] <= costs[0] + 10, `keys: ${costs}`);
});
