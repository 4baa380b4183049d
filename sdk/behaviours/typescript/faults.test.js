// The tests of each group share one fault, which comes when all of them are prepared.

import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";

import { Client } from "duetdb";

import {
  answers,
  ask,
  drain,
  fault,
  gate,
  proxy,
  REPLY,
  setUp,
  until,
  URLS,
  watch,
  work,
} from "./support.js";

/** Returns a function that waits for `count` callers, and then for one run of `action`. */
function together(count, action) {
  const all = gate();
  const done = all.then(action);
  return () => {
    if (--count === 0) all.open();
    return done;
  };
}

const startingAt = (node) => [...URLS.slice(node), ...URLS.slice(0, node)];
const OPTIONS = { concurrency: true, timeout: 90_000 };

async function promptly(t, name, work) {
  const start = performance.now();
  await work();
  const seconds = (performance.now() - start) / 1000;
  t.diagnostic(`${name}: ${seconds.toFixed(1)} s`);
  assert(seconds < 15, `${name} took ${seconds} s`);
}

describe("a hung leader", OPTIONS, () => {
  let leader;
  const findLeader = () => (leader ??= fault("leader"));
  const hang = together(4, async () => fault(`pause ${await leader}`));
  const resume = together(4, async () => fault(`resume ${await leader}`));

  test("a_request_leaves_a_hung_node", async (t) => {
    const { alice, ns } = await setUp(await findLeader());
    const nodes = [await leader, ((await leader) + 1) % 3].map(startingAt);
    const [reader, forwarded] = nodes.map((urls) => new Client(urls, { namespace: ns }));
    await Promise.all([alice, reader, forwarded].map((db) => db.login()));
    await hang();
    const long = { timeoutSeconds: Infinity };
    await Promise.all([
      promptly(t, "write", () => alice.sql(REPLY, ["a"], long)),
      promptly(t, "write at a follower", () => forwarded.sql(REPLY, ["b"], long)),
      promptly(t, "read", () => reader.sql("SELECT * FROM messages", [], long)),
    ]).finally(resume);
    assert.deepEqual([await answers(alice), await answers(reader)], [["a"], ["b"]]);
  });

  test("a_stream_leaves_a_hung_node", async (t) => {
    const { alice, ns } = await setUp(await findLeader());
    const other = new Client(startingAt(((await leader) + 1) % 3), { namespace: ns });
    const all = [watch(t, alice.live("messages")), watch(t, alice.live("messages"))];
    await Promise.all([other.login(), ...all.map((live) => live.ready)]);
    await hang();
    await promptly(t, "stream", async () => {
      await other.sql(REPLY, ["a"], { asUser: ns });
      await Promise.all(all.map((live) => live.has(1)));
    }).finally(resume);
  });

  test("a_worker_leaves_a_hung_node", async (t) => {
    const { alice, ns } = await setUp(((await findLeader()) + 1) % 3);
    await ask(alice, "running");
    const [began, goOn] = [gate(), gate()];
    const answer = async (job) => {
      began.open();
      await goOn;
      job.write(REPLY, [`${job.key} ${job.attempt}`]);
    };
    const db = new Client(startingAt(await leader), { namespace: ns });
    work(t, db, answer, { leaseSeconds: 600, concurrency: 1 });
    await began;
    await hang();
    goOn.open();
    const answered = (count) => until(async () => (await answers(alice)).length === count);
    await promptly(t, "commit", () => answered(1)).finally(resume);

    // This node hangs when it has leased a message.
    const second = await setUp();
    await ask(second.alice, "lost");
    let hangs = false;
    const { url } = await proxy(t, ({ url }) => {
      if ((hangs ||= url.endsWith("/consume"))) return () => {};
    });
    const moved = new Client([url, ...URLS], { namespace: second.ns });
    await promptly(t, "poll", () => drain(moved, answer, { leaseSeconds: 600 }));
    const all = [await answers(alice), await answers(second.alice)];
    assert.deepEqual(all, [["running 1"], ["lost 1"]]);
  });

  test("a_large_job_commits", async (t) => {
    const { root, alice, ns } = await setUp(((await findLeader()) + 1) % 3);
    await root.sql("CREATE TABLE t (v VECTOR(1536), f FILE)");
    await ask(alice, "a");
    let parts = 0;
    const changeLeader = async ({ body }) => {
      if (!body.includes('"statements"') || parts++ > 0) return;
      await hang();
      await root.sql("CREATE TABLE elected (n INT)").finally(resume);
    };
    const { url } = await proxy(t, changeLeader, URLS[((await leader) + 1) % 3]);
    const embedding = Float32Array.from({ length: 1536 }, Math.random);
    const errors = await drain(new Client(url, { namespace: ns }), (job) => {
      // The leader changes after this write, which has a request of its own.
      const first = { asUser: false, files: { f: new Blob(["a"]) } };
      job.write("INSERT INTO t (f) VALUES (FILE('f'))", [], first);
      for (let n = 0; n < 1010; n += 1) {
        job.write("INSERT INTO t (v) VALUES ($1)", [n < 710 ? null : embedding], { asUser: false });
      }
    });
    const { rows } = await root.sql("SELECT count(*) AS n, count(v) AS vectors FROM t");
    assert.deepEqual([errors, rows], [[], [{ n: 1011n, vectors: 300n }]]);
  });
});

describe("healthy nodes", OPTIONS, () => {
  test("a_slow_request_keeps_its_node", async (t) => {
    const [probed, seen] = [gate(), []];
    const slow = await proxy(t, async ({ url }) => {
      if (seen.push(url) === 5) {
        // A stall of this process, for longer than a verdict takes.
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2200);
        probed.open();
      }
      if (url.endsWith("/sql")) await probed;
    });
    const other = await proxy(t, ({ url }) => void seen.push(`other ${url}`));
    await new Client([slow.url, other.url]).sql("SELECT 1");
    assert.deepEqual(
      seen.filter((url) => url.endsWith("/sql")),
      ["/v1/api/sql"],
    );

    // A commit that always fails while its lease is extended is not waiting for an outage.
    const { alice, ns } = await setUp();
    await ask(alice, "a");
    const { url } = await proxy(t, ({ body, response }) => {
      if (body.includes("hopeless")) response.writeHead(502).end();
    });
    const db = new Client(url, { namespace: ns, retrySeconds: 0 });
    const answer = (job) => job.write(REPLY, [job.attempt === 1 ? "hopeless" : "second"]);
    work(t, db, answer, { leaseSeconds: 1, concurrency: 1 });
    assert.equal(await until(async () => (await answers(alice))[0]), "second");
  });

  test("an_endless_grace_time_waits", async (t) => {
    const { root, alice } = await setUp();
    for (const seconds of [Infinity, 3e6]) {
      await ask(alice, "a");
      const answer = async (job) => {
        worker.stop();
        await job.query("SELECT 1");
        job.write(REPLY, ["a"]);
      };
      const options = { graceSeconds: seconds, timeoutSeconds: seconds, concurrency: 1 };
      const { worker, running } = work(t, root, answer, options);
      await running;
    }
    assert.deepEqual(await answers(alice), ["a", "a"]);
  });
});

describe("an outage", OPTIONS, () => {
  const kill = together(2, async () => {
    for (const node of [0, 1, 2]) await fault(`kill ${node}`);
  });
  const start = together(2, () => fault("start 0 1 2"));

  test("a_job_outlasts_an_outage", async (t) => {
    const { alice, ns } = await setUp();
    await ask(alice, "reads", "commits");
    const answer = async (job) => {
      if (job.attempt === 1 && ++began === 2) down.open(kill());
      await down;
      if (job.key === "reads")
        await Promise.all([job.query("SELECT 1"), job.stream("a", "tokens")]);
      job.write(REPLY, [`${job.key} ${job.attempt}`]);
    };
    let began = 0;
    const down = gate();
    const db = new Client(URLS, { namespace: ns, retrySeconds: 0.1 });
    work(t, db, answer, { leaseSeconds: 5, concurrency: 2 });
    await down;
    // This is the length of the outage.
    await pause(5500);
    await start();
    await until(async () => (await answers(alice)).length === 2);
    assert.deepEqual(await answers(alice), ["commits 1", "reads 1"]);
  });

  test("a_stop_works_during_an_outage", async (t) => {
    const { root, alice } = await setUp();
    await ask(alice, "a", "b");
    const [down, began] = [gate(), []];
    const [hanging, committing] = [gate(), down].map((end, at) => {
      const options = { concurrency: 1, graceSeconds: [0.2, Infinity][at] };
      return work(t, root, () => began.push(at) && end, options);
    });
    await until(() => began.length === 2);
    const idle = work(t, root, () => {});
    down.open(await kill());
    for (const { worker } of [hanging, committing, idle]) worker.stop();
    await promptly(t, "grace", () => Promise.all([hanging.running, idle.running]));
    committing.worker.stop();
    await promptly(t, "second stop", () => committing.running).finally(start);
  });
});
