import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { buffer } from "node:stream/consumers";
import { test } from "node:test";

import * as duet from "duetdb";

import { gate, PASSWORD, setUp, URLS, work } from "./harness.js";

const { Client } = duet;
const VALUES = [
  ["BOOLEAN", true],
  ["INT", -7],
  ["BIGINT", 2n ** 63n - 1n],
  ["DOUBLE", 0.1],
  ["DOUBLE", -Infinity],
  ["NUMERIC", "12345678901234567890123456789012345678901234567890.10"],
  ["TEXT", "it's $1; \\ \u2028 \u{1f600}"],
  ["TIMESTAMP", new Date("2026-04-18T12:00:00.123Z")],
  ["TIMESTAMPTZ", new Date("2026-04-18T12:00:00Z")],
  ["TIMESTAMPTZ", "infinity"],
  ["DATE", "2026-04-18"],
  ["BYTES", Uint8Array.of(0, 255, 92)],
  ["JSONB", { list: [null, "1"] }],
  ["BIGINT[]", [2n ** 62n + 1n, null]],
  ["TEXT[]", ["a,b", 'c"', "NULL"]],
  ["BYTES[]", [Uint8Array.of(1), Uint8Array.of()]],
  ["TEXT", null],
];

test("values are the same in results, live rows and jobs", async (t) => {
  const { root, ns } = await setUp();
  await root.sql(`CREATE TABLE t (${VALUES.map(([type], at) => `c${at} ${type}`)});
    CREATE TOPIC ${ns}.rows; ALTER TOPIC ${ns}.rows ADD SOURCE t ON INSERT`);
  const values = VALUES.map(([, value]) => value);
  await root.sql(`INSERT INTO t VALUES (${values.map((_, at) => `$${at + 1}`)})`, values);
  const expected = Object.fromEntries(values.map((value, at) => [`c${at}`, value]));
  assert.deepEqual((await root.sql("SELECT * FROM t")).rows, [expected]);
  for await (const rows of root.live("t")) {
    assert.deepEqual(rows, [expected]);
    break;
  }
  const job = gate();
  work(t, root, job.open, { topic: "rows" });
  assert.deepEqual((await job).row, expected);

  const sql = 'SELECT $1::jsonb AS list, $2 AS big, 1 AS "__proto__"';
  const { rows } = await root.sql(sql, [duet.json([]), 10n ** 30n]);
  assert.deepEqual(Object.values(rows[0]), [[], `1${"0".repeat(30)}`, 1]);
  for (const params of [[undefined], [new Map()], [new Blob([])], "text"]) {
    await assert.rejects(root.sql("SELECT $1", params), TypeError);
  }
});

test("errors have types", async () => {
  const { root, alice, ns } = await setUp();
  await root.sql("CREATE TABLE t (id INT PRIMARY KEY); INSERT INTO t VALUES (1)");
  await assert.rejects(root.sql("INSERT INTO t VALUES (1)"), duet.UniqueViolation);
  const cause = { sqlstate: "23505", table: "t", constraint: "t_pkey" };
  await assert.rejects(root.sql("INSERT INTO t VALUES (1)"), cause);
  await assert.rejects(root.sql("SELECT * FROM missing"), duet.NotFound);
  await assert.rejects(alice.sql("DROP TABLE t"), duet.PermissionDenied);
  await assert.rejects(root.sql("SELEC 1"), { code: "INVALID_SQL", maybeApplied: false });
  const wrong = new Client(URLS, { user: ns, password: "wrong" });
  await assert.rejects(wrong.login(), duet.AuthenticationError);
  const closed = createServer().listen(0, "127.0.0.1");
  await once(closed, "listening");
  const nowhere = new Client(`http://127.0.0.1:${closed.address().port}`, { retrySeconds: 3600 });
  await once(closed.close(), "close");
  await assert.rejects(nowhere.sql("SELECT 1"), { name: "Unavailable", maybeApplied: false });
});

test("a request has no effect if no address of its host accepts a connection", async (t) => {
  const errors = ["ETIMEDOUT", "ECONNREFUSED"].map((code) => ({ code, syscall: "connect" }));
  const cause = Object.assign(new AggregateError(errors), { code: "ETIMEDOUT" });
  t.mock.method(globalThis, "fetch", () => Promise.reject(new TypeError("failed", { cause })));
  const client = new Client(URLS);
  await assert.rejects(client.sql("SELECT 1"), { name: "Unavailable", maybeApplied: false });
});

test("transactions are atomic, and run again after conflicts", async () => {
  const { root } = await setUp();
  await root.sql("CREATE TABLE t (id INT PRIMARY KEY, n INT); INSERT INTO t VALUES (1, 0)");
  const increment = async (tx) => {
    const { rows } = await tx.sql("SELECT n FROM t");
    await tx.sql("UPDATE t SET n = $1", [rows[0].n + 1]);
  };
  await Promise.all([1, 2, 3, 4].map(() => root.transaction(increment)));
  const throws = (tx) => increment(tx).then(() => Promise.reject(new RangeError()));
  await assert.rejects(root.transaction(throws), RangeError);
  const ignoresAnError = (tx) => increment(tx).then(() => tx.sql("SELECT 1 / 0").catch(() => {}));
  await assert.rejects(root.transaction(ignoresAnError), { code: "ROLLED_BACK" });
  await assert.rejects(root.batch([["UPDATE t SET n = $1", [9]], ["SELECT 1 / 0"]]), /zero/);
  assert.deepEqual((await root.sql("SELECT n FROM t")).rows, [{ n: 4 }]);
});

test("a write whose response is lost takes effect once", async (t) => {
  const { root, ns } = await setUp();
  await root.sql("CREATE TABLE t (name TEXT, file FILE)");
  const lost = new Set();
  const proxy = createServer(async (request, response) => {
    const body = await buffer(request);
    const { url, headers } = request;
    const answer = await fetch(URLS[0] + url, { method: "POST", headers, body });
    const name = headers["idempotency-key"] ?? String(body);
    if (!/INSERT|COMMIT/.test(body) || lost.has(name)) {
      return response.writeHead(answer.status).end(await answer.text());
    }
    lost.add(name);
    response.destroy();
  }).listen(0, "127.0.0.1");
  t.after(() => proxy.close().closeAllConnections());
  await once(proxy, "listening");
  const db = new Client(`http://127.0.0.1:${proxy.address().port}`, { namespace: ns });

  await db.sql("INSERT INTO t (name) VALUES ('a')");
  await db.batch([["INSERT INTO t (name) VALUES ($1)", ["b"]]]);
  const f = new File(["content"], "é.txt", { type: "text/plain" });
  await db.sql("INSERT INTO t VALUES ('c\nd', FILE('f'))", [], { files: { f } });
  await db.transaction((tx) => tx.sql("INSERT INTO t (name) VALUES ('e')").catch(() => {}));
  assert.equal(lost.size, 5);
  const { rows } = await root.sql("SELECT * FROM t ORDER BY name");
  assert.deepEqual(
    rows.map((row) => row.name),
    ["a", "b", "c\nd", "e"],
  );
  assert.equal(rows[2].file.name, "é.txt");
  assert.equal(await (await root.download("t", rows[2].file)).text(), "content");
});

test("tokens come from a password, a refresh token or a function", async () => {
  const { root, alice, ns } = await setUp();
  const resumed = new Client(URLS, { refreshToken: await alice.login() });
  let logins = 0;
  const token = async () => {
    logins += 1;
    const body = JSON.stringify({ user: ns, password: PASSWORD });
    const init = { method: "POST", body, headers: { "Content-Type": "application/json" } };
    return (await (await fetch(`${URLS[0]}/v1/api/auth/login`, init)).json()).access_token;
  };
  const provided = new Client(URLS, { token });
  const name = async (db) => (await db.sql("SELECT current_user AS name")).rows[0].name;
  assert.deepEqual(await Promise.all([resumed, provided, provided].map(name)), [ns, ns, ns]);
  await root.sql(`ALTER USER ${ns} SET ROLE service`);
  assert.deepEqual(await Promise.all([alice, provided, provided].map(name)), [ns, ns, ns]);
  assert.equal(logins, 2);
  await assert.rejects(name(resumed), duet.AuthenticationError);
});

test("nothing that a program passes is ignored or changed silently", async () => {
  const db = new Client(URLS);
  await assert.rejects(db.sql("SELECT 1", [], { as_user: "bob" }), /unknown option as_user/);
  await assert.rejects(db.batch([["SELECT 1"]], { asUser: "bob" }), /unknown option asUser/);
  const { rows } = await db.sql("SELECT $1::bigint AS n, $2::json AS j", [
    2 ** 62,
    { n: 2n ** 70n },
  ]);
  assert.deepEqual(rows, [{ n: 2n ** 62n, j: { n: String(2n ** 70n) } }]);
});

test("any route can be called", async () => {
  const db = new Client(URLS);
  assert.equal((await db.request("/v1/api/auth/me")).user.id, "root");
  await assert.rejects(
    db.request("/v1/api/auth/me", { anonymous: true }),
    duet.AuthenticationError,
  );
  await assert.rejects(db.request("v1/api/auth/me"), TypeError);
});
