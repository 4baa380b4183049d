// The behaviours of child jobs.

import assert from "node:assert/strict";
import { once } from "node:events";
import { describe, test } from "node:test";

import { ChildFailed, Client, Reject, WaitTimeout } from "duetdb";

import {
  answers,
  ask,
  drain,
  finish,
  gate,
  group,
  proxy,
  refuseSpawn,
  REPLY,
  setUp,
  TASKS,
  work,
} from "./support.js";

const spawn = (job, payload) => job.spawn("task", "tasks", "agent", payload);
const spawnAll = (job, ...ids) => Promise.all(ids.map((id) => spawn(job, { id })));
const runTasks = (db, handler) => drain(db, handler, { topic: "tasks" });

async function asked(...keys) {
  const app = await setUp();
  await app.root.sql(TASKS);
  await ask(app.alice, ...keys);
  return app;
}

async function deadLetters(root) {
  const letters = [];
  await drain(root, (job) => letters.push(job.deadLetter), { topic: "dead" });
  return letters;
}

describe("children", { concurrency: 3, timeout: 90_000 }, () => {
  test("children_return_their_results_in_order", async () => {
    const { root, ns, alice } = await asked("a");
    let results;
    async function parent(job) {
      assert.deepEqual([job.parent, await job.join([])], [undefined, []]);
      results = await job.join((await spawnAll(job, 0, 1, 2)).reverse());
    }
    assert.deepEqual(await drain(root, parent), []);
    assert.deepEqual([results, (await group(root, ns)).in_flight], [undefined, 0n]);
    const jobs = [];
    function child(job) {
      jobs[job.row.id] = job;
      job.write(REPLY, [job.parent.name]);
      return [{ n: 1n }, "[1]", undefined][job.row.id];
    }
    assert.deepEqual([await runTasks(root, child), await drain(root, parent)], [[], []]);
    assert.deepEqual(results, [null, "[1]", { n: "1" }]);
    assert.deepEqual(await answers(alice), ["task", "task#2", "task#3"]);
    const place = { topic: `${ns}.questions`, group: "agent", partition: 0, offset: 0 };
    assert.deepEqual(jobs[1].parent, { ...place, name: "task#2" });
    assert.deepEqual([jobs[1].user, jobs[1].key], [ns, undefined]);
  });

  test("children_return_their_results_in_order (in a race)", async () => {
    const { root, alice } = await asked("a");
    async function parent(job) {
      const [slow, fast] = await spawnAll(job, "slow", "fast");
      job.write(REPLY, await Promise.race([job.join([slow]), job.waitFor("go"), job.join([fast])]));
    }
    await drain(root, parent);
    await runTasks(root, (job) => (job.row.id === "slow" ? job.sleep(600) : job.row.id));
    assert.deepEqual([await drain(root, parent), await answers(alice)], [[], ["fast"]]);
  });

  test("children_return_their_results_in_order (if a later run has another list)", async () => {
    const { root, ns, alice } = await asked("a");
    const lists = [[0, 1, 0], [0], [1, 0, 1]];
    async function parent(job) {
      const children = [await spawn(job, job.payload), await spawn(job, { _table: "b" })];
      job.write(REPLY, [String(await job.join(lists.shift().map((at) => children[at])))]);
    }
    assert.deepEqual(await drain(root, parent), []);
    await runTasks(root, (job) => job.row._table);
    assert.match(String(await finish(root, ns, parent)), /differs .* "task#2"/);
    assert.deepEqual(await answers(alice), [`b,${ns}.messages,b`]);
  });

  test("a_child_is_spawned_once", async (t) => {
    const { root, ns } = await asked("a");
    let requests = 0;
    const { url } = await proxy(t, ({ body, response }) => {
      if (body.includes("SPAWN") && ++requests === 1) return () => response.destroy();
    });
    const [children, payloads] = [[], []];
    const errors = await finish(new Client(url, { namespace: ns }), ns, async (job) => {
      children.push(await spawn(job, `attempt ${job.attempt}`));
      if (job.attempt === 1) throw new Error("once more");
    });
    await runTasks(root, (job) => payloads.push(job.payload));
    assert.deepEqual([errors.length, requests, payloads], [1, 2, ["attempt 1"]]);
    assert.deepEqual(children, [{ name: "task" }, { name: "task" }]);
  });

  test("a_child_is_spawned_once (and never after a mistake)", async () => {
    const { root } = await asked("a");
    const [error] = await drain(root, async (job) => {
      await assert.rejects(
        job.step("outer", () => spawn(job, 1)),
        /cannot begin inside/,
      );
      await assert.rejects(spawn(job, new Map()), /is not JSON/);
      await assert.rejects(job.spawn("task", "tasks", {}), /must be strings/);
      await assert.rejects(job.join([Promise.resolve()]), /await each job.spawn/);
      await spawn(job, "a".repeat(2 ** 20));
    });
    assert.match(error.message, /has 1048578 bytes/);
    assert.equal((await deadLetters(root))[0].deliveries, 1);
    assert.deepEqual(await runTasks(root, () => assert.fail("spawned")), []);
  });

  test("a_failed_child_fails_the_join", async () => {
    const { root, alice } = await asked("a");
    async function parent(job) {
      job.write(REPLY, ["discarded"]);
      await job.join(await spawnAll(job, "good", "slow", "bad"));
    }
    function child(job) {
      if (job.row.id === "bad") throw new Reject("no sources");
      return job.row.id === "slow" ? job.sleep(600) : 7;
    }
    await drain(root, parent);
    await drain(root, child, { topic: "tasks", concurrency: 1 });
    const [error] = await drain(root, parent);
    assert(error instanceof ChildFailed, error);
    assert.deepEqual(
      [error.child, error.state, error.error],
      ["task#3", "failed", "Reject: no sources"],
    );
    assert.deepEqual(
      error.outcomes.map(({ state, result }) => `${state} ${result}`),
      ["done 7", "running null", "failed null"],
    );
    const [letter] = await deadLetters(root);
    assert.deepEqual(
      [letter.deliveries, letter.error, await answers(alice)],
      [1, String(error), []],
    );
  });

  test("a_failed_child_fails_the_join (at the limit of the depth)", async () => {
    const { root } = await asked("a");
    const recurse = async (job) => job.join([await spawn(job, {})]);
    await drain(root, recurse);
    const errors = [...(await runTasks(root, recurse)), ...(await drain(root, recurse))];
    const causes = errors.filter((error) => !(error instanceof ChildFailed));
    assert.deepEqual(
      causes.map(({ code }) => code),
      ["VALUE_TOO_LARGE"],
    );
    assert.equal((await deadLetters(root)).length, 1);
  });

  test("a_join_times_out", async () => {
    const { root, alice } = await asked("a");
    async function parent(job) {
      const children = await spawnAll(job, "late");
      await assert.rejects(job.join(children, { timeoutSeconds: 0 }), WaitTimeout);
      job.write(REPLY, await job.join(children));
    }
    assert.deepEqual(await drain(root, parent), []);
    await runTasks(root, (job) => job.row.id);
    assert.deepEqual([await drain(root, parent), await answers(alice)], [[], ["late"]]);
  });

  test("a_cancel_reaches_all_descendants", async (t) => {
    const { root, ns, alice } = await asked("a");
    const [running, cancelled] = [gate(), gate()];
    await drain(root, async (job) => job.join(await spawnAll(job, "child")));
    async function task(job) {
      if (job.row.id === "child") return job.join(await spawnAll(job, "running", "queued"));
      running.open();
      await once(job.signal, "abort");
      cancelled.open(await spawn(job, {}).catch(({ name }) => name));
    }
    work(t, root, task, { topic: "tasks", concurrency: 1 });
    await running;
    assert.deepEqual([await alice.cancel("questions", "a"), await cancelled], [1, "Cancelled"]);
    const sql =
      "SELECT * FROM system.pending_messages WHERE topic_id = $1 AND state <> 'cancelled'";
    assert.deepEqual((await root.sql(sql, [`${ns}.tasks`])).rows, []);
  });

  test("a_full_family_costs_no_attempt", async (t) => {
    const { root, ns } = await asked("new");
    const [nacks, markers, attempts] = [[], [], []];
    let isFull = true;
    const { url } = await proxy(t, ({ url: path, body, response }) => {
      if (path.endsWith("/nack")) nacks.push(JSON.parse(body));
      if (body.includes("spawn:limit")) markers.push(JSON.parse(body).statements[0].params[2]);
      if (isFull && body.includes("SPAWN")) refuseSpawn(response);
    });
    const db = new Client(url, { namespace: ns });
    const time = () => Math.floor(Date.now() / 1000);
    async function parent(job) {
      attempts.push(job.attempt);
      if (job.key !== "new") await job.step("spawn:limit", () => time() - Number(job.key));
      await spawnAll(job, 0, 1);
    }
    assert.deepEqual([await drain(db, parent), markers.length], [[], 1]);
    assert.deepEqual([nacks[0].delay_ms, nacks[0].count_attempt], [1000, false]);
    assert(Math.abs(time() - JSON.parse(markers[0])) < 90);
    isFull = false;
    assert.deepEqual([await finish(db, ns, parent), new Set(attempts)], [[], new Set([1])]);
    const names = [];
    await runTasks(root, (job) => names.push(job.parent.name));
    assert.deepEqual(names.sort(), ["task", "task#2"]);

    // The keys are the ages of the step. The clock goes on meanwhile.
    isFull = true;
    const delays = { 100: [25, 30], 2000: [60, 60], 3570: [10, 30] };
    for (const [age, [least, most]] of Object.entries(delays)) {
      await ask(root, age);
      assert.deepEqual(await drain(db, parent), []);
      const seconds = nacks.at(-1).delay_ms / 1000;
      assert(least <= seconds && seconds <= most, `${seconds} s at the age ${age}`);
    }
    await ask(root, "3600");
    const [error] = await drain(db, parent);
    assert.deepEqual([error.reason, nacks.at(-1).reject], ["UNFINISHED_DESCENDANTS", true]);
  });

  test("only_the_result_of_a_child_is_serialised", async () => {
    const { root, ns, alice } = await asked("a");
    const results = { map: new Map(), large: "a".repeat(2 ** 20) };
    let outcomes;
    async function parent(job) {
      const children = await spawnAll(job, ...Object.keys(results));
      outcomes = await Promise.allSettled(children.map((child) => job.join([child])));
      return { toJSON: assert.fail };
    }
    await drain(root, parent);
    await runTasks(root, (job) => (job.write(REPLY, ["discarded"]), results[job.row.id]));
    assert.deepEqual([await drain(root, parent), await answers(alice)], [[], []]);
    assert.match(outcomes[0].reason.error, /is not JSON/);
    assert.match(outcomes[1].reason.error, /has 1048578 bytes/);
    assert.equal((await group(root, ns)).lag, 0n);
  });
});
