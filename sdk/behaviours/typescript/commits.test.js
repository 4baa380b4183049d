// The behaviours of commits that travel together, and of deliveries without steps.

import assert from "node:assert/strict";
import { text } from "node:stream/consumers";
import { describe, test } from "node:test";

import { Client, ConstraintViolation, Reject } from "duetdb";

import { collectSpans, traceparent } from "../../typescript/test/telemetry.js";
import { answers, ASK, ask, drain, gate, proxy, REPLY, setUp } from "./support.js";

const KEYS = ["a", "b", "c", "d"];
const TWICE = KEYS.flatMap((key) => [`${key} ack`, `${key} step`]);

/** Returns a function whose calls resolve together, each time that `count` of them wait. */
function barrier(count = KEYS.length) {
  const waiting = [];
  return () =>
    new Promise((resolve) => {
      if (waiting.push(resolve) === count) for (const resume of waiting.splice(0)) resume();
    });
}

/** Returns a handler whose jobs commit a step at the same moment, and then their ACKs. */
function inLockstep(write = (job, body) => job.write(REPLY, [body])) {
  const meet = barrier();
  return async (job) => {
    await job.step("first", () => (write(job, `${job.key} step`), meet()));
    write(job, `${job.key} ack`);
    await meet();
  };
}

/** Returns a client behind a proxy, and the bodies of its commits. `intercept` gets shared ones. */
async function observed(t, ns, intercept) {
  const [shared, single] = [[], []];
  const { url } = await proxy(t, (request) => {
    const isShared = request.url === "/v1/api/sql/commits";
    if (/"(STEP|ACK) /.test(request.body)) (isShared ? shared : single).push(request.body);
    return isShared ? intercept?.(request) : undefined;
  });
  return { db: new Client(url, { namespace: ns }), shared, single };
}

const sizes = (bodies) => bodies.map((body) => JSON.parse(body).commits.length);
const linesOf = async (answer) => (await text(answer)).split(/(?<=\n)/);

describe("commits", { timeout: 90_000 }, () => {
  test("waiting_commits_travel_together", async (t) => {
    const { root, alice, ns } = await setUp();
    await root.sql(`CREATE USER ${ns}_bob; CREATE TOPIC ${ns}.log;
                    ALTER TOPIC ${ns}.log ADD SOURCE todos ON INSERT`);
    await ask(alice, "a", "b");
    for (const key of ["c", "d"]) await root.sql(ASK, [key], { asUser: `${ns}_bob` });
    collectSpans(t);
    const [written, carried, ofRequests, { fetch }] = [{}, {}, [], globalThis];
    t.mock.method(globalThis, "fetch", (url, init) => {
      if (url.endsWith("/commits")) ofRequests.push(init.headers.get("traceparent"), traceparent());
      return fetch(url, init);
    });
    const { db, shared, single } = await observed(t, ns);
    const handler = inLockstep((job, title) => {
      written[title] = [job.key < "c" ? ns : `${ns}_bob`, traceparent()];
      job.write("INSERT INTO todos (title) VALUES ($1)", [title]);
    });
    assert.deepEqual(await drain(db, handler), []);
    assert.deepEqual([sizes(shared), single, ofRequests.filter(Boolean)], [[4, 4], [], []]);
    const read = (job) => (carried[job.row.title] = [job.user, job.traceparent]);
    await drain(root, read, { topic: "log" });
    assert.deepEqual(carried, written);
  });

  test("waiting_commits_travel_together (with exact numbers, also in next)", async (t) => {
    const { root, ns } = await setUp();
    await root.sql(`CREATE TABLE given (id BIGINT PRIMARY KEY, n NUMERIC(30, 2), x DOUBLE);
      CREATE TABLE copied (id BIGINT PRIMARY KEY, n NUMERIC(30, 2), x DOUBLE);
      CREATE TOPIC ${ns}.numbers; ALTER TOPIC ${ns}.numbers ADD SOURCE given ON INSERT`);
    const [n, x] = ["1234567890123456789012345.67", 0.1 + 0.2];
    const rows = [4n, 3n, 2n, 1n].map((less) => ({ id: 2n ** 63n - less, n, x }));
    const insert = (table, row) => [
      `INSERT INTO ${table} VALUES ($1, $2, $3)`,
      [row.id, row.n, row.x],
    ];
    await root.batch(rows.map((row) => insert("given", row)));
    const [{ db, shared }, meet] = [await observed(t, ns), barrier(2)];
    const copy = (job) => (job.write(...insert("copied", job.row)), meet());
    assert.deepEqual(await drain(db, copy, { topic: "numbers", concurrency: 2 }), []);
    assert.deepEqual((await root.sql("SELECT * FROM copied ORDER BY id")).rows, rows);
    assert.deepEqual(sizes(shared), [2, 2]);
  });

  test("a_failing_or_slow_commit_holds_up_no_other_job", async (t) => {
    const { alice, ns } = await setUp();
    await ask(alice, "failing", "slow", "quick");
    const [meet, failed, continued] = [barrier(3), gate(), gate()];
    const { db, shared } = await observed(t, ns, ({ body, response }) => {
      if (shared.length > 1) return;
      const at = JSON.parse(body).commits.findIndex((it) => JSON.stringify(it).includes('"slow"'));
      const isSlow = (line) => JSON.parse(line).commit === at;
      return async (answer) => {
        const lines = await linesOf(answer);
        response.write(lines.filter((line) => !isSlow(line)).join(""));
        await Promise.all([failed, continued]);
        response.end(lines.find(isSlow));
      };
    });
    const errors = await drain(db, async (job) => {
      const body = job.key === "failing" ? null : job.key;
      try {
        await job.step("first", () => (job.write(REPLY, [body]), meet()));
      } catch (error) {
        failed.open(error);
        throw new Reject("it has failed");
      }
      await job.step("second", () => {});
      continued.open(job.key);
    });
    assert((await failed) instanceof ConstraintViolation);
    assert.deepEqual([await continued, errors.length, sizes(shared)[0]], ["quick", 1, 3]);
    assert.deepEqual(await answers(alice), ["quick", "slow"]);
  });

  const LOSSES = {
    "a broken connection": [8, (response) => response.destroy()],
    "an error of a proxy": [8, (response) => response.writeHead(502).end()],
    "an end within a line": [6, (response, lines) => response.end(lines[0] + lines[1].slice(0, 9))],
  };
  for (const [name, [repeats, lose]] of Object.entries(LOSSES)) {
    test(`commits_whose_shared_response_is_lost_apply_once (${name})`, async (t) => {
      const { alice, ns } = await setUp();
      await ask(alice, ...KEYS);
      const { db, shared, single } = await observed(t, ns, ({ response }) => {
        return async (answer) => lose(response, await linesOf(answer));
      });
      assert.deepEqual(await drain(db, inLockstep()), []);
      assert.deepEqual([await answers(alice), single.length], [TWICE, repeats]);
      assert(single.every((body) => shared.join().includes(body)));
    });
  }

  test("commits_whose_shared_response_is_lost_apply_once (and next messages return)", async (t) => {
    const { alice, ns } = await setUp();
    await ask(alice, ...KEYS);
    const { db, shared } = await observed(t, ns, ({ response }) => {
      if (shared.length === 1) return (answer) => text(answer).then(() => response.destroy());
    });
    const meet = barrier(2);
    const answer = (job) => (job.write(REPLY, [job.key + job.attempt]), meet());
    assert.deepEqual(await drain(db, answer, { concurrency: 2, leaseSeconds: 600 }), []);
    assert.deepEqual(
      [await answers(alice), sizes(shared)],
      [
        ["a1", "b1", "c1", "d1"],
        [2, 2],
      ],
    );
  });

  for (const status of [404, 405, 403]) {
    test(`commits_go_singly_if_a_proxy_refuses_the_route (${status})`, async (t) => {
      const { alice, ns } = await setUp();
      await ask(alice, ...KEYS);
      const refuse = ({ response }) => void response.writeHead(status).end();
      const { db, shared, single } = await observed(t, ns, refuse);
      assert.deepEqual(await drain(db, inLockstep()), []);
      assert.deepEqual([await answers(alice), shared.length, single.length], [TWICE, 1, 8]);
    });
  }

  test("a_new_job_does_not_ask_for_its_steps", async (t) => {
    const { alice, ns } = await setUp();
    // The second message arrives with the commit of the first.
    await ask(alice, "a", "waits");
    let [asked, calls] = [0, 0];
    const { url } = await proxy(t, ({ body }) => {
      if (body.includes("SHOW STEPS")) asked += 1;
    });
    const handler = async (job) => {
      const call = await job.step("count", () => (calls += 1));
      if (job.key === "waits") await job.waitFor("go");
      job.write(REPLY, [`${job.key} ${call}`]);
    };
    const run = () => drain(new Client(url, { namespace: ns }), handler, { concurrency: 1 });
    assert.deepEqual([await run(), asked], [[], 0]);
    await alice.signal("questions", "waits", "go");
    assert.deepEqual([await run(), asked], [[], 1]);
    assert.deepEqual(await answers(alice), ["a 1", "waits 2"]);
  });
});
