import assert from "node:assert/strict";
import { randomBytes, randomUUID } from "node:crypto";
import { describe, test } from "node:test";

import { createCollection, createLiveQueryCollection, createTransaction, eq } from "@tanstack/db";
import { AuthenticationError, Client, ConstraintViolation, NotFound } from "duetdb";
import { commitMutations, duetCollection, integer } from "duetdb/tanstack";

import { gate, PASSWORD, proxy, tokenOf, until, URLS } from "./support.js";

const ROWS = process.env.DUET_TEST_FULL ? 5000 : 300;

/** Creates tables in a new namespace. The client `db` reaches them through a proxy. */
async function setUp(t, tables, intercept) {
  const ns = `c${randomBytes(4).toString("hex")}`;
  const root = new Client(URLS, { namespace: ns });
  await root.sql(`CREATE NAMESPACE ${ns}; ${tables}`);
  const { url, streams } = await proxy(t, intercept);
  const db = new Client(url, { namespace: ns });
  function collect(table, options, client = db) {
    const collection = createCollection(duetCollection(client, table, options));
    t.after(() => collection.cleanup());
    return collection;
  }
  return { ns, root, url, streams, collect };
}

/** Returns a list that gets each new state of a collection, as `describe` returns it. */
async function record(collection, describe) {
  await collection.preload();
  const states = [describe(collection.toArray)];
  const note = () => {
    const state = describe(collection.toArray);
    if (state !== states.at(-1)) states.push(state);
  };
  collection.subscribeChanges(note, { includeInitialState: false });
  return states;
}

const bodies = (rows) => String(rows.map((row) => row.body).sort());
const settled = (transaction) => transaction.isPersisted.promise;

describe("collections", { concurrency: true }, () => {
  test("a_join_shows_whole_commits", async (t) => {
    const [slow, isSent] = [gate(), gate()];
    let cuts = 0;
    const tables = `CREATE TABLE a (id INT PRIMARY KEY, n INT, body TEXT);
      CREATE TABLE b (id INT PRIMARY KEY, n INT);
      INSERT INTO a SELECT i, 0 FROM generate_series(1, ${ROWS}) AS s (i);
      INSERT INTO b SELECT i, 0 FROM generate_series(1, ${ROWS}) AS s (i)`;
    const { root, collect } = await setUp(t, tables, ({ url, body, response }) => {
      if (body.includes("slow")) return (isSent.open(), slow);
      if (!url.includes("together=0,1")) return;
      return (answer) => {
        response.on("close", () => answer.destroy());
        answer.on("data", (chunk) => {
          const at = chunk.indexOf('"more"');
          if (at < 0 || cuts-- <= 0) return response.write(chunk);
          answer.destroy();
          response.end(chunk.subarray(0, at + 500));
        });
      };
    });
    const [a, b] = [collect("a"), collect("b")];
    const join = createLiveQueryCollection((q) =>
      q.from({ a }).innerJoin({ b }, (row) => eq(row.a.id, row.b.id)),
    );
    const versions = (rows) =>
      `${rows.length}: ${[...new Set(rows.flatMap(({ a, b }) => [a.n, b.n]))]}`;
    const states = await record(join, versions);
    const change = (n) => root.batch(["a", "b"].map((name) => [`UPDATE ${name} SET n = ${n}`]));
    for (const n of [1, 2]) {
      cuts = n - 1;
      await a.utils.awaitLogIndex((await change(n))[0].logIndex);
      assert.deepEqual(states.splice(0, states.length - 1), [`${ROWS}: ${n - 1}`]);
    }
    assert(cuts <= 0);

    // A commit of one table needs the other's confirmation.
    await root.sql("DELETE FROM b WHERE id > 2");
    await until(() => join.size === 2);
    const write = a.update(1, (row) => void (row.body = "slow"));
    await isSent;
    await b.utils.awaitLogIndex((await change(3))[0].logIndex);
    assert.deepEqual(states, [`${ROWS}: 2`, "2: 2"]);
    slow.open();
    await settled(write);
    assert.deepEqual(states, [`${ROWS}: 2`, "2: 2", "2: 3"]);
    await join.cleanup();
  });

  test("a_commit_is_whole_beside_writes_in_flight", async (t) => {
    const tables = `CREATE TABLE a (id INT PRIMARY KEY, n INT, body TEXT);
      CREATE TABLE b (id INT PRIMARY KEY, n INT, body TEXT);
      INSERT INTO a VALUES (1, 0), (2, 0); INSERT INTO b VALUES (1, 0), (2, 0)`;
    const { root, collect } = await setUp(t, tables);
    const [a, b] = [collect("a"), collect("b")];
    const join = createLiveQueryCollection((q) =>
      q.from({ a }).innerJoin({ b }, (row) => eq(row.a.id, row.b.id)),
    );
    const first = (rows) => rows.flatMap(({ a, b }) => (a.id === 1 ? [a.n, b.n] : [])).join();
    const states = await record(join, first);
    let n = 0;
    async function change() {
      n += 1;
      const both = ["a", "b"].map((name) => [`UPDATE ${name} SET n = ${n} WHERE id = 1`]);
      await a.utils.awaitLogIndex((await root.batch(both))[0].logIndex);
    }
    /** Begins a write to these collections, and returns the function that ends it. */
    function begin(...all) {
      const slow = gate();
      const write = createTransaction({ mutationFn: (it) => slow.then(() => commitMutations(it)) });
      write.mutate(() => all.forEach((it) => it.update(2, (row) => void (row.body += "x"))));
      return () => (slow.open(), settled(write));
    }
    for (const order of [
      [[a], [b], change],
      [[b], [a], change],
      [[a], change, [b]],
      [[a], change, [b], change],
      [[a, b], change],
      [[a, b], [b], change],
    ]) {
      const ends = [];
      for (const it of order) await (it === change ? change() : ends.push(begin(...it)));
      const optimistic = b.get(2).body;
      for (const end of ends) {
        await end();
        assert.deepEqual(
          [...states.splice(1), b.get(2).body],
          [...(end === ends[0] ? [`${n},${n}`] : []), optimistic],
        );
        states[0] = `${n},${n}`;
      }
    }
    await join.cleanup();
  });

  test("a_new_row_never_appears_twice", async (t) => {
    const tables = `CREATE TABLE a (id INT PRIMARY KEY, n INT); INSERT INTO a VALUES (1, 0);
      CREATE TABLE b (id UUID PRIMARY KEY DEFAULT gen_random_uuid(), body TEXT)`;
    const [chosenId, capitals] = [randomUUID(), `A${randomUUID().slice(1)}`];
    let [isStored, answers, isSent, held] = [];
    const { root, collect } = await setUp(t, tables, ({ body, response }) => {
      if (body.includes('"chosen"')) return (isSent.open(), held);
      if (!body.includes('"sent"')) return;
      return async (answer) => {
        await (isStored.open(), answers);
        answer.pipe(response.writeHead(answer.statusCode, answer.headers));
      };
    });
    const [a, b] = [collect("a"), collect("b")];
    await a.preload();
    const states = await record(b, bodies);
    async function ownSql() {
      const { logIndex } = await root.sql("INSERT INTO b (body) VALUES ('sent')");
      await (isStored.open(), answers);
      await b.utils.awaitLogIndex(logIndex);
    }
    for (const [mutationFn, id] of [[commitMutations], [commitMutations, capitals], [ownSql]]) {
      [isStored, answers] = [gate(), gate()];
      states.splice(0, states.length - 1);
      const [slow, unsent] = [gate(), mutationFn === commitMutations ? ["unsent"] : []];
      const first = createTransaction({ mutationFn: () => slow });
      first.mutate(() => a.update(1, (row) => void (row.n = -1)));
      const insert = () => b.insert({ id, body: "sent" });
      const writes = [createTransaction({ mutationFn }).mutate(insert)];
      writes.push(...unsent.map((body) => b.insert({ body })));
      await isStored;
      const both = await root.batch([
        ["UPDATE a SET n = n + 1"],
        ["INSERT INTO b (body) VALUES ('both')"],
      ]);
      await a.utils.awaitLogIndex(both[0].logIndex);
      slow.open();
      await settled(first);
      const all = String(["both", "sent", ...unsent]);
      assert.equal(bodies(b.toArray), all);
      answers.open();
      await Promise.all(writes.map(settled));
      assert.equal(states.indexOf(all), states.length - 1);
      await b.utils.awaitLogIndex((await root.sql("DELETE FROM b")).logIndex);
    }

    // The database can rewrite a chosen key, so its row is withdrawn too, until its write ends.
    const [slow, arrives] = [gate(), gate()];
    const first = createTransaction({ mutationFn: () => slow });
    first.mutate(() => a.update(1, (row) => void (row.n = -1)));
    [isSent, held] = [gate(), arrives];
    const chosen = b.insert({ id: chosenId, body: "chosen" });
    await isSent;
    const both = [["UPDATE a SET n = n + 1"], ["INSERT INTO b (body) VALUES ('both')"]];
    await a.utils.awaitLogIndex((await root.batch(both))[0].logIndex);
    slow.open();
    await settled(first);
    assert.equal(bodies(b.toArray), "both");
    arrives.open();
    await settled(chosen);
    assert.equal(bodies(b.toArray), "both,chosen");

    // The row of a program's own SQL stays while a later write delays the stored one.
    const late = gate();
    const later = createTransaction({ mutationFn: () => late });
    later.mutate(() => b.delete(chosenId));
    await settled(
      createTransaction({ mutationFn: ownSql }).mutate(() => b.insert({ body: "sent" })),
    );
    assert.equal(bodies(b.toArray), "both,sent");
    late.open();
    await settled(later);
    assert.equal(bodies(b.toArray), "both,chosen,sent");
  });

  test("waiting_commits_are_merged", async (t) => {
    const COMMITS = 210;
    const tables = `CREATE TABLE a (id INT PRIMARY KEY, n INT); INSERT INTO a VALUES (1, 0), (2, 0);
      CREATE TABLE b (id INT PRIMARY KEY, n INT); INSERT INTO b VALUES (1, 0), (2, 0)`;
    let [isKnown, writes] = [undefined, 0];
    const { ns, root, url } = await setUp(t, tables, ({ url, body }) =>
      /\bb\b/.test(url + body) && !url.includes("/stream") ? isKnown : undefined,
    );
    const db = new Client(url, { namespace: ns });
    const config = duetCollection(db, "a");
    const { sync } = config.sync;
    config.sync.sync = (it) => sync({ ...it, write: (row) => ((writes += 1), it.write(row)) });
    const [a, b] = [config, duetCollection(db, "b")].map((it) => createCollection(it));
    t.after(() => Promise.all([a.cleanup(), b.cleanup()]));
    const join = createLiveQueryCollection((q) =>
      q.from({ a }).innerJoin({ b }, (row) => eq(row.a.id, row.b.id)),
    );
    const first = (rows) => rows.flatMap(({ a, b }) => (a.id === 1 ? [a.n, b.n] : [])).join();
    const states = await record(join, first);
    // After a reset, b waits for the definition of its table.
    isKnown = gate();
    await root.sql("ALTER TABLE b ADD COLUMN body TEXT");
    const slow = gate();
    const write = createTransaction({ mutationFn: () => slow });
    write.mutate(() => b.update(2, (row) => void (row.n = -1)));
    await root.batch(["a", "b"].map((name) => [`UPDATE ${name} SET n = 1 WHERE id = 1`]));
    await root.sql("INSERT INTO a VALUES (3, 0)");
    let { logIndex } = await root.sql("DELETE FROM a WHERE id = 3");
    for (let n = 1; n <= COMMITS; n += 1) {
      ({ logIndex } = await root.sql("UPDATE a SET n = $1 WHERE id = 2", [n]));
    }
    isKnown.open();
    await a.utils.awaitLogIndex(logIndex);
    slow.open();
    await settled(write);
    assert.deepEqual([states, a.size, a.get(2).n], [["0,0", "1,1"], 2, COMMITS]);
    assert(writes < COMMITS * 0.6, `${writes} writes`);
    await join.cleanup();
  });

  test("integers_of_all_sizes_join", async (t) => {
    const slow = gate();
    const tables = `CREATE TABLE a (id BIGINT PRIMARY KEY, ids BIGINT[]);
      CREATE TABLE b (id INT PRIMARY KEY, a INT, body TEXT);
      INSERT INTO a VALUES (7, '{7,9007199254740993}'), (8, NULL), (9007199254740993, NULL);
      INSERT INTO b VALUES (1, 7, 'stored')`;
    const { collect } = await setUp(t, tables, ({ body }) =>
      body.includes("slow") ? slow : undefined,
    );
    const [a, b] = [collect("a"), collect("b")];
    const join = createLiveQueryCollection((q) =>
      q.from({ a }).innerJoin({ b }, (row) => eq(row.a.id, row.b.a)),
    );
    const states = await record(join, (rows) => bodies(rows.map((row) => row.b)));
    const write = b.insert({ id: 2, a: 8n, body: "slow" });
    assert.deepEqual(states, ["stored", "slow,stored"]);
    slow.open();
    await settled(write);
    assert.deepEqual(a.get(7).ids, [7, 9007199254740993n]);
    for (const id of [7, integer(8n), integer("9007199254740993")]) {
      const found = createLiveQueryCollection((q) =>
        q.from({ a }).where((row) => eq(row.a.id, id)),
      );
      assert.equal(String((await found.toArrayWhenReady()).map((row) => row.id)), String(id));
      await found.cleanup();
    }
    await join.cleanup();
  });

  test("a_collection_survives_a_reset", async (t) => {
    const slow = gate();
    const tables = `CREATE TABLE t (id INT PRIMARY KEY, body TEXT);
      INSERT INTO t VALUES (1, 'a'), (2, 'b')`;
    const { root, collect } = await setUp(t, tables, ({ body }) =>
      body.includes("slow") ? slow : undefined,
    );
    const rows = collect("t");
    const states = await record(rows, bodies);
    const changed = [];
    rows.subscribeChanges((all) => changed.push(...all.map(({ type, key }) => `${type} ${key}`)), {
      includeInitialState: false,
    });
    const pass = async (sql) => rows.utils.awaitLogIndex((await root.sql(sql)).logIndex);
    await pass("BEGIN; TRUNCATE t; INSERT INTO t VALUES (1, 'a'), (3, 'c'); COMMIT");
    assert.deepEqual(changed.sort(), ["delete 2", "insert 3"]);
    const write = rows.insert({ id: 4, body: "slow" });
    await pass("ALTER TABLE t ADD COLUMN big BIGINT DEFAULT 7");
    slow.open();
    await settled(write);
    assert.deepEqual(states, ["a,b", "a,c", "a,c,slow"]);
    assert.deepEqual([rows.get(1).big, rows.get(4).big], [7, 7]);
    await root.sql("DROP TABLE t");
    await until(() => rows.status === "error");
    await assert.rejects(collect("t").preload(), NotFound);
  });

  test("an_optimistic_write_ends_at_its_index", async (t) => {
    const tables = `CREATE USER TABLE t (id TEXT PRIMARY KEY DEFAULT ULID(),
        body TEXT CHECK (body <> 'bad'), done BOOLEAN NOT NULL DEFAULT false);
      CREATE TABLE log (body TEXT);
      CREATE TABLE typing (body TEXT PRIMARY KEY) WITH (TTL_SECONDS = 60, durable = false)`;
    const { root, collect } = await setUp(t, tables);
    const [rows, log] = [collect("t", { where: { done: false } }), collect("log")];
    // These writes overlap, and begin before the table is known.
    const first = [rows.insert({ id: "a", body: "a" }), rows.insert({ body: "b" })];
    first.push(rows.update("a", (row) => void (row.body = "A")));
    const states = await record(rows, bodies);
    await Promise.all([...first, rows.insert({ body: "c" })].map(settled));
    assert.deepEqual(states.splice(0, 2, "A,b,c"), ["A,b", "A,b,c"]);
    assert(rows.toArray.every((row) => row.$key === row.id && row.done === false));

    await settled(rows.insert({ body: "hidden", done: true }));
    await assert.rejects(
      settled(rows.update("a", (row) => void (row.body = "bad"))),
      ConstraintViolation,
    );
    const gone = root.sql("DELETE FROM t WHERE id = 'a'");
    const late = createTransaction({ mutationFn: (it) => gone.then(() => commitMutations(it)) });
    await settled(late.mutate(() => rows.update("a", (row) => void (row.body = "late"))));
    assert.deepEqual(states, [
      "A,b,c",
      "A,b,c,hidden",
      "A,b,c",
      "b,bad,c",
      "A,b,c",
      "b,c,late",
      "b,c",
    ]);

    const both = (body) =>
      createTransaction({ mutationFn: commitMutations }).mutate(() => {
        log.insert([{ body }, { body }]);
        rows.insert({ body });
      });
    await assert.rejects(settled(both("bad")), ConstraintViolation);
    await settled(both("d"));
    assert.deepEqual([bodies(log.toArray), bodies(rows.toArray)], ["d,d", "b,c,d"]);
    await assert.rejects(settled(log.delete(log.toArray[0].$key)), /has no primary key/);

    const typing = collect("typing");
    await settled(typing.insert({ body: "e" }));
    await until(() => typing.has("e"));
  });

  test("a_collection_writes_any_key_and_value", async (t) => {
    const sent = [];
    const tables = `CREATE TABLE "a ""b" (n BIGINT, "at, x" TIMESTAMPTZ, "$Doc""" JSONB,
        docs JSONB[], PRIMARY KEY (n, "at, x"));
      INSERT INTO "a ""b" VALUES (9007199254740993, '2030-01-01 00:00:00.000001Z'),
        (9007199254740993, '2030-01-01 00:00:00.000002Z'),
        (9007199254740992, '2030-01-01 00:00:00.000001Z')`;
    const { ns, root, collect } = await setUp(t, tables, ({ body }) => {
      if (body.includes('"statements"')) sent.push(JSON.parse(body).statements[0].sql);
    });
    const rows = collect('a "b');
    const [kept, changed, deleted] = await rows.toArrayWhenReady();
    const values = { docs: ["1", { a: [2] }], '$Doc"': "text" };
    await settled(rows.update(changed.$key, (row) => void Object.assign(row, values)));
    await settled(rows.delete(deleted.$key));
    const added = { "at, x": new Date(0), '$Doc"': [1, "2"], n: 1 };
    await settled(rows.insert({ ...kept, ...added, docs: undefined }));
    assert.equal(rows.get(rows.getKeyFromItem(added)).n, 1);
    const stored = await root.sql(`SELECT n, "$Doc""" AS doc, docs FROM "a ""b" ORDER BY n`);
    assert.deepEqual(stored.rows, [
      { n: 1n, doc: [1, "2"], docs: null },
      { n: kept.n, doc: null, docs: null },
      { n: changed.n, doc: "text", docs: values.docs },
    ]);
    assert.deepEqual(
      sent.map((sql) => sql.replace(`"${ns}"."a ""b"`, "t")),
      [
        `UPDATE t SET "$Doc""" = $1, "docs" = $2 WHERE "n" = $3 AND "at, x" = $4`,
        `DELETE FROM t WHERE "n" = $1 AND "at, x" = $2`,
        `INSERT INTO t ("n", "at, x", "$Doc""") VALUES ($1, $2, $3)`,
      ],
    );
    await assert.rejects(settled(rows.insert({ ...added, n: 2, typo: 1 })), /typo/);
  });

  test("a_collection_ends_with_its_user", async (t) => {
    const [slow, isSent] = [gate(), gate()];
    const tables = "CREATE USER TABLE t (id INT PRIMARY KEY, body TEXT)";
    const { ns, root, url, streams, collect } = await setUp(t, tables, ({ body }) => {
      if (body.includes("slow")) return (isSent.open(), slow);
    });
    await root.sql(`CREATE USER ${ns} WITH PASSWORD '${PASSWORD}';
      CREATE USER ${ns}2 WITH PASSWORD '${PASSWORD}'`);
    let user = ns;
    const db = new Client(url, { token: () => tokenOf(root, user), namespace: ns });
    const rows = collect("t", {}, db);
    await settled(rows.insert({ id: 1, body: "a" }));
    // This ends the user's tokens.
    await root.sql(`ALTER USER ${ns} SET ROLE service`);
    await settled(rows.insert({ id: 2, body: "b" }));
    assert.equal(bodies(rows.toArray), "a,b");

    const writes = [rows.insert({ id: 3, body: "slow" }), rows.insert({ id: 4, body: "waits" })];
    await isSent;
    user = `${ns}2`;
    db.forgetToken();
    await db.login();
    slow.open();
    await assert.rejects(settled(writes[1]), AuthenticationError);
    await Promise.allSettled(writes.map(settled));
    assert.deepEqual([rows.status, rows.size], ["error", 0]);
    await rows.cleanup();
    await settled(rows.insert({ id: 5, body: "other" }));
    assert.equal(bodies(rows.toArray), "other");
    await rows.cleanup();
    await until(() => streams.size === 0);
  });
});
