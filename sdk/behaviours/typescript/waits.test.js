// The behaviours of several waits at once, and the states of jobs.

import assert from "node:assert/strict";
import { describe, test } from "node:test";

import { Reject } from "duetdb";

import { answers, ask, drain, finish, group, REPLY, setUp } from "./support.js";

async function asked(...keys) {
  const app = await setUp();
  await ask(app.alice, ...keys);
  const send = (name, value = name) =>
    Promise.all(keys.map((key) => app.alice.signal("questions", key, name, value)));
  /** Runs the jobs, and again after each group of signals. Returns the handler's results. */
  async function run(handler, groups, db = app.root) {
    for (const signals of [[], ...groups]) {
      for (const signal of signals) await send(...signal.split("="));
      const answer = async (job) => job.write(REPLY, [String(await handler(job))]);
      assert.deepEqual(await drain(db, answer), []);
    }
    return answers(app.alice);
  }
  return { ...app, run };
}

/** The ways to write a race, by the keys of their jobs. */
const RACES = {
  plain: (waits) => Promise.race(waits),
  any: (waits) => Promise.any(waits),
  derived: (waits) => Promise.race(waits.map((it) => it.then((value) => value).finally(String))),
  silenced: (waits) => Promise.race(waits.map((it) => (it.catch(String), it))),
  wrapped: (waits) => Promise.race(waits.map(async (it) => await it)),
};
const ALL = Object.keys(RACES);
const race = (job, ...waits) => RACES[job.key](waits);

describe("several waits", { concurrency: 3, timeout: 90_000 }, () => {
  test("the_first_wait_of_a_race_wins", async () => {
    const { run } = await asked(...ALL);
    async function handler(job) {
      const winners = [await race(job, job.waitFor("a"), job.sleep(0))];
      const stop = job.waitFor("stop");
      while (winners.at(-1) !== "stop") {
        winners.push(await race(job, job.sleep(600), stop, job.waitFor(`b${winners.length}`)));
        // The losers must neither end the run nor return meanwhile.
        await job.query("SELECT 1");
      }
      return winners;
    }
    assert.deepEqual(
      await run(handler, [["b1"], ["b2", "stop"]]),
      ALL.map(() => ",b1,b2,stop"),
    );
  });

  test("waits_get_their_signals_in_the_order_of_their_calls", async () => {
    const { run } = await asked("a");
    async function handler(job) {
      const wait = async () => await job.waitFor("x");
      return Promise.all([wait(), ...["a", "b"].map((it) => job.step(it, () => 1).then(wait))]);
    }
    assert.deepEqual(await run(handler, [["x=1"], ["x=2", "x=3"]]), ["1,2,3"]);
  });

  test("a_step_can_await_an_earlier_wait", async () => {
    const { root, run } = await asked("a");
    let calls = 0;
    async function handler(job) {
      const asking = job.step("ask", () => root.sql("SELECT 1").then(() => (calls += 1)));
      const approval = job.waitFor("ok");
      return (await Promise.all([asking, job.step("book", async () => await approval)]))[1];
    }
    assert.deepEqual([await run(handler, [["ok"]]), calls], [["ok"], 1]);
  });

  test("a_step_can_await_an_earlier_wait (in a race)", async () => {
    const { run } = await asked(...ALL);
    async function handler(job) {
      const waits = [job.waitFor("ok"), job.sleep(600)];
      return job.step("book", () => race(job, ...waits));
    }
    assert.deepEqual(await run(handler, [["ok"]]), Array(ALL.length).fill("ok"));
  });

  test("several_waits_can_all_be_awaited", async () => {
    const forms = {
      plain: (waits) => Promise.all(waits),
      derived: (waits) => Promise.all(waits.map((it) => it.then(String))),
      async: (waits) => Promise.all(waits.map(async (it) => it)),
      settled: async (waits) => (await Promise.allSettled(waits)).map(({ value }) => value),
      cleaned: (waits) => Promise.all(waits).finally(() => app.root.sql("SELECT 1")),
    };
    const app = await asked(...Object.keys(forms));
    async function handler(job) {
      const all = () => forms[job.key](["x", "y", "x"].map((name) => job.waitFor(name)));
      return [await all(), await all()];
    }
    const results = await app.run(handler, [["y"], ["x=1", "x=2", "x=3"], ["x=4"], ["y"]]);
    assert.deepEqual(results, Array(5).fill("1,y,2,3,y,4"));

    // One after the other, they would outlast the timeout.
    const { root, ns } = await asked("a");
    const errors = await finish(root, ns, (job) => {
      const sleeps = Promise.all([1, 1, 1].map((seconds) => job.sleep(seconds)));
      return Promise.race([sleeps, job.waitFor("never", { timeoutSeconds: 2 })]);
    });
    assert.deepEqual(errors, []);
  });

  test("a_user_sees_the_state_of_their_jobs", async () => {
    const { root, alice, ns } = await asked("a");
    const [rowKey] = (await alice.sql("SELECT id FROM messages")).rows;
    const seen = [];
    const look = async () => seen.push(...(await alice.jobs("questions", "a")));
    await look();
    await drain(root, (job) => look().then(() => job.waitFor("go")));
    await look();
    await alice.signal("questions", "a", "go");
    await drain(root, () => Promise.reject(new Reject("a secret")));
    assert.equal((await group(root, ns)).dead_lettered, 1n);
    await look();
    const job = { group: "agent", partition: 0, offset: 0, rowKey };
    const states = ["queued", "running", "waiting", "failed"];
    assert.deepEqual(
      seen,
      states.map((state) => ({ ...job, state })),
    );
    assert.equal((await root.jobs("questions", "a", { user: ns }))[0].state, "failed");
    assert.deepEqual(await root.jobs("questions", "a"), []);
  });
});
