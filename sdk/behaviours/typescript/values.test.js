import assert from "node:assert/strict";
import { text } from "node:stream/consumers";
import { describe, test } from "node:test";

import { Client } from "duetdb";

import { ask, drain, proxy, REPLY, setUp, URLS, watch } from "./support.js";

describe("values", { concurrency: 3 }, () => {
  test("a_list_of_objects_is_json", async () => {
    const { root } = await setUp();
    await root.sql("CREATE TABLE t (one JSONB, many JSONB[])");
    const list = [{ role: "user", parts: [{ n: 1 }] }, { role: "agent" }];
    const { rows } = await root.sql("INSERT INTO t VALUES ($1, $2) RETURNING *", [list, list]);
    assert.deepEqual(rows, [{ one: list, many: list }]);
    const others = ["10115", [1, 2]];
    const converted = others.map((value) => ({ toJSON: () => value }));
    const elements = await root.sql("INSERT INTO t (many) VALUES ($1) RETURNING many", [converted]);
    assert.deepEqual(elements.rows, [{ many: others }]);
    for (const files of [undefined, {}]) {
      const insert = "INSERT INTO t (one) VALUES ($1) RETURNING one";
      const stored = await root.sql(insert, [["1", converted]], { files });
      assert.deepEqual(stored.rows, [{ one: ["1", others] }]);
    }
  });

  test("a_result_has_its_notices", async () => {
    const { root } = await setUp();
    const notify = "DO $$ BEGIN RAISE NOTICE 'seen'; END $$";
    for (const result of [await root.sql(notify), await root.transaction((tx) => tx.sql(notify))]) {
      assert.deepEqual(result.notices, ["seen"]);
      assert.deepEqual({ ...result }, { rows: [], columns: [], rowCount: 0 });
    }
    assert.equal((await root.sql("SELECT 1")).notices, undefined);
  });

  test("a_request_with_a_file_keeps_its_types", async () => {
    const { root } = await setUp();
    await root.sql("CREATE TABLE t (docs JSONB[], n JSONB, f FILE)");
    const insert = "INSERT INTO t VALUES ($1, to_jsonb($2), FILE('f')) RETURNING docs, n";
    const files = { f: new Blob(["content"]) };
    const { rows } = await root.sql(insert, [[{ toJSON: () => "s" }], 7n], { files });
    assert.deepEqual(rows, [{ docs: ["s"], n: 7 }]);
  });

  test("a_time_keeps_its_microseconds", async () => {
    const { root } = await setUp();
    await root.sql(`CREATE TABLE t (at TIMESTAMPTZ, local TIMESTAMP);
      INSERT INTO t VALUES ('2026-01-01 10:00:00.123456', '1960-01-01 10:00:00.999999')`);
    const [{ at, local }] = (await root.sql("SELECT * FROM t")).rows;
    const query = "SELECT at = $1 AS one, at = ANY ($2) AS many, local = $3 AS local FROM t";
    const same = async () => (await root.sql(query, [at, [at], local])).rows;
    assert.deepEqual(await same(), [{ one: true, many: true, local: true }]);
    at.setUTCFullYear(2027);
    assert.deepEqual(await same(), [{ one: false, many: false, local: true }]);
  });

  test("an_error_says_what_has_committed", async (t) => {
    const { root, ns } = await setUp();
    await root.sql("CREATE TABLE t (id INT PRIMARY KEY)");
    const insert = `INSERT INTO ${ns}.t VALUES (1)`;
    let requests = 0;
    const { url } = await proxy(t, ({ body }) => void (requests += body.includes(insert)));
    await assert.rejects(new Client(url).sql(`${insert}; ${insert}`), {
      maybeApplied: true,
      sqlstate: "23505",
      details: { statement: 1, committed: 1 },
    });
    assert.equal(requests, 1);
  });

  test("a_job_gets_json_elements_unchanged", async () => {
    const { root, ns } = await setUp();
    await root.sql(`CREATE TABLE t (id INT PRIMARY KEY, j JSONB[], grid JSONB[][]);
      CREATE TOPIC ${ns}.rows;
      ALTER TOPIC ${ns}.rows ADD SOURCE t ON INSERT;
      ALTER TOPIC ${ns}.rows ADD SOURCE t ON UPDATE WITH (payload = 'diff')`);
    await root.sql("INSERT INTO t VALUES (1, $1)", [['"10115"', '["1"]', "7"]]);
    await root.sql("UPDATE t SET j = NULL, grid = $1", [[['"true"'], ['"null"']]]);
    const rows = {};
    await drain(root, (job) => (rows[job.op] = job.row), { topic: "rows" });
    const first = ["10115", ["1"], 7];
    assert.deepEqual([rows.insert.j, rows.update.before.j], [first, first]);
    assert.deepEqual(rows.update.after.grid, [["true"], ["null"]]);
  });

  test("a_row_keeps_the_types_of_its_time", async () => {
    const { root, ns } = await setUp();
    await root.sql(`CREATE TABLE t (id INT PRIMARY KEY, n TEXT, big BIGINT, note BYTES);
      CREATE TOPIC ${ns}.rows;
      ALTER TOPIC ${ns}.rows ADD SOURCE t ON INSERT;
      CREATE CONSUMER GROUP 'agent' ON ${ns}.rows WITH (ordered_by_key = true)`);
    await root.sql("INSERT INTO t VALUES (1, '', 5, $1)", [Uint8Array.of(255)]);
    const rows = [];
    async function handle(job) {
      rows.push(job.row);
      if (job.row.id === 1) await job.waitFor("approval");
    }
    const run = () => drain(root, handle, { topic: "rows", concurrency: 1 });
    await run();
    await root.sql("ALTER TABLE t ALTER COLUMN n TYPE BIGINT USING nullif(n, '')::bigint");
    await root.sql("ALTER TABLE t RENAME COLUMN big TO large; ALTER TABLE t DROP COLUMN note");
    await root.signal("rows", "1", "approval", true);
    await root.sql("INSERT INTO t VALUES (2, 7, 6)");
    await root.sql(`ALTER TOPIC ${ns}.rows DROP SOURCE t ON INSERT; DROP TABLE t`);
    assert.deepEqual(await run(), []);
    const old = { id: 1, n: "", big: 5n, note: Uint8Array.of(255) };
    rows.sort((a, b) => a.id - b.id);
    assert.deepEqual(rows, [old, old, { id: 2, n: 7n, large: 6n }]);
  });

  test("a_partial_failure_is_not_repeated", async (t) => {
    const { root, ns } = await setUp();
    await root.sql(`CREATE USER TABLE t (n INT);
      EXECUTE AS USER 'a' (INSERT INTO t VALUES (1));
      EXECUTE AS USER 'b' (INSERT INTO t VALUES (0))`);
    let requests = 0;
    const { url } = await proxy(t, ({ body }) => {
      if (body.includes("EVERY")) requests += 1;
    });
    const update = "EXECUTE AS EVERY USER (UPDATE t SET n = 2 / n)";
    await assert.rejects(new Client(url, { namespace: ns }).sql(update), { maybeApplied: true });
    assert.equal(requests, 1);
  });

  test("a_hidden_table_leaves_a_row_in_its_json_form", async () => {
    const { root, alice, ns } = await setUp();
    await root.sql(`CREATE TABLE t (id INT PRIMARY KEY, big BIGINT) WITH (ACCESS_LEVEL = 'DBA');
      CREATE TOPIC ${ns}.rows; ALTER TOPIC ${ns}.rows ADD SOURCE t ON INSERT;
      GRANT CONSUME ON TOPIC ${ns}.rows TO ${ns};
      INSERT INTO t VALUES (1, 5)`);
    const rows = [];
    assert.deepEqual(await drain(alice, (job) => rows.push(job.row), { topic: "rows" }), []);
    assert.deepEqual(rows, [{ id: 1, big: "5" }]);
  });

  test("numeric_arrays_are_vectors", async (t) => {
    const { root, ns } = await setUp();
    await root.sql(`CREATE TABLE t (id INT PRIMARY KEY, v VECTOR(2));
      CREATE TOPIC ${ns}.rows; ALTER TOPIC ${ns}.rows ADD SOURCE t ON INSERT`);
    const bodies = [];
    const { url } = await proxy(t, ({ body }) => void bodies.push(body));
    const db = new Client(url, { namespace: ns, vectors: "numbers" });
    await db.sql("INSERT INTO t VALUES (1, $1)", [Float32Array.of(0.1, 2e-7)]);
    assert.match(bodies.at(-1), /\[0\.1,2e-7\]/);
    const nearest = ["SELECT v FROM t ORDER BY v <-> $1", [Float64Array.of(1, 2)]];
    assert.deepEqual((await root.sql(...nearest)).rows, [{ v: "[0.1,2e-07]" }]);
    const [live, seen] = [watch(t, db.live("t")), (await db.sql(...nearest)).rows];
    await drain(db, (job) => seen.push(job.row), { topic: "rows" });
    await live.has(1);
    const vectors = [...seen, ...live.now().rows].map((row) => row.v);
    assert.deepEqual(vectors, Array(3).fill([0.1, 2e-7]));
  });

  test("a_used_up_limit_says_how_long_to_wait", async () => {
    const { root, alice, ns } = await setUp();
    const limit = "(messages = 1, per_seconds = 3600)";
    await root.sql(`ALTER TOPIC ${ns}.questions SET LIMIT PER USER ${limit}`);
    await ask(alice, "a");
    const error = await ask(alice, "b").catch((refused) => refused);
    assert.deepEqual([error.code, error.retryable], ["RATE_LIMIT_EXCEEDED", false]);
    assert.ok(error.retryAfter > 3000 && error.retryAfter <= 3600);
  });

  test("an_error_has_its_reason", async (t) => {
    for (const reason of ["USER_MAX_BYTES", undefined]) {
      const fields = { code: "LIMIT_EXCEEDED", reason, retryable: false, maybe_applied: false };
      const flat = JSON.stringify({ error: "full", ...fields });
      const nested = JSON.stringify({ error: { message: "full", ...fields } });
      const { url } = await proxy(t, ({ url, response }) => {
        if (url.includes("/stream")) response.end(`event: error\ndata: ${flat}\n\n`);
        else response.writeHead(400).end(url.endsWith("/sql") ? nested : flat);
      });
      const [db, expected] = [new Client(url, { token: "any" }), { code: fields.code, reason }];
      await assert.rejects(db.sql("SELECT 1"), expected);
      await assert.rejects(db.follow("a.b").next(), expected);
      await assert.rejects(new Client(url).login(), expected);
    }
  });

  test("half_a_character_is_explained", async () => {
    const db = new Client(URLS);
    for (const half of ["a\ud83d", ["\ude00"]]) {
      await assert.rejects(db.sql("SELECT $1", [half]), /half of a surrogate pair/);
    }
    const cut = { "\ud83d": "\\ud83d 😀\ude00" };
    const { rows } = await db.sql("SELECT $1::json AS one, $2::json AS list", [cut, [cut]]);
    assert.deepEqual(rows, [{ one: cut, list: [{ "\ufffd": "\\ud83d 😀\ufffd" }] }]);
    assert.throws(() => db.live("t", { where: { a: "\ud83d" } }), /half of a surrogate pair/);
  });

  test("outcomes_do_not_depend_on_texts", async (t) => {
    const { url } = await proxy(t, ({ response }) => async (answer) => {
      const body = JSON.parse(await text(answer));
      for (const result of body.results ?? []) result.message = result.tag = "autre chose";
      response.writeHead(answer.statusCode).end(JSON.stringify(body));
    });
    const db = new Client(url, { namespace: (await setUp()).ns });
    const ignoresAnError = (tx) => tx.sql("SELECT 1 / 0").catch(() => {});
    await assert.rejects(db.transaction(ignoresAnError), { code: "ROLLED_BACK" });
    const options = { idempotencyKey: crypto.randomUUID() };
    const write = () => db.sql(`${REPLY} RETURNING body`, ["a".repeat(70_000)], options);
    await write();
    await assert.rejects(write(), { code: "RESULT_LOST" });
  });
});
