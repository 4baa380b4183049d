// The behaviours of several waits at once, and the states of jobs.

import assert from "node:assert/strict";
import { describe, test } from "node:test";

import { Client, Reject } from "duetdb";

import { answers, ask, drain, finish, group, proxy, REPLY, setUp } from "./support.js";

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
const VISIBLE = ALL.filter((key) => key !== "wrapped");
const race = (job, ...waits) => RACES[job.key](waits);

describe("several waits", { concurrency: 3, timeout: 90_000 }, () => {
  test("the_first_wait_of_a_race_wins", async () => {
    const { run } = await asked(...ALL);
    async function handler(job) {
      const winners = [];
      for (const seconds of [0, 600]) {
        winners.push(await race(job, job.sleep(seconds), job.waitFor("ok")));
        winners.push(await race(job, job.waitFor("ok"), job.sleep(seconds)));
      }
      // The losers must not end the run meanwhile.
      await job.query("SELECT 1");
      return winners;
    }
    assert.deepEqual(
      await run(handler, [["ok=1"], ["ok=2"]]),
      ALL.map(() => ",,1,2"),
    );
  });

  test("a_wait_that_has_lost_uses_no_signal", async () => {
    const { run } = await asked(...VISIBLE);
    async function handler(job) {
      await race(job, job.waitFor("ok"), job.sleep(0));
      await race(
        job,
        job.waitFor("ok"),
        job.step("quick", () => 1),
      );
      await job.waitFor("go");
      return job.waitFor("ok");
    }
    assert.deepEqual(
      await run(handler, [["ok"], ["go"]]),
      VISIBLE.map(() => "ok"),
    );
  });

  test("a_wait_that_has_lost_uses_no_signal (until it is awaited again)", async () => {
    const { root, run } = await asked(...VISIBLE);
    async function handler(job) {
      const [stop, last, seen] = [job.waitFor("stop"), job.waitFor("last"), []];
      while (seen.at(-1) !== "stop") {
        seen.push(await race(job, stop, last, job.waitFor("tick")));
        await root.sql("SELECT 1");
      }
      return [...seen, await last];
    }
    const results = await run(handler, [["tick=1"], ["tick=2", "stop", "tick=3"], ["last"]]);
    assert.deepEqual(
      results,
      VISIBLE.map(() => "1,2,stop,last"),
    );
  });

  test("a_wrapped_loser_does_not_end_the_run", async () => {
    const forms = {
      awaited: async (it) => await it,
      returned: async (it) => it,
      derived: async (it) => await it.then(String),
      nested: (it) => Promise.all([it]),
    };
    const { root, run } = await asked(...Object.keys(forms));
    async function handler(job) {
      const waits = [job.waitFor("never"), job.waitFor("ok")];
      const winner = await Promise.race(waits.map(forms[job.key]));
      // This is slow work of which the job knows nothing.
      await root.sql("SELECT pg_sleep(0.8)");
      await job.waitFor("again");
      return winner;
    }
    assert.deepEqual(await run(handler, [["ok"], ["again"]]), Array(4).fill("ok"));
  });

  test("waits_get_their_signals_in_the_order_of_their_calls", async () => {
    const { run } = await asked("together", "later");
    async function handler(job) {
      const wait = async () => await job.waitFor("x");
      const both = [wait(), job.step("a", () => 1).then(wait)];
      if (job.key === "later") {
        both[0].catch(String);
        await both[1];
      }
      return Promise.all(both);
    }
    assert.deepEqual(await run(handler, [["x=1"], ["x=2"]]), ["1,2", "1,2"]);
  });

  test("a_step_can_await_an_earlier_wait", async () => {
    const forms = { plain: (it) => (it.catch(String), it), wrapped: async (it) => await it };
    const { root, run } = await asked(...Object.keys(forms));
    let calls = 0;
    async function handler(job) {
      const asking = job.step("ask", () => root.sql("SELECT 1").then(() => (calls += 1)));
      const approval = forms[job.key](job.waitFor("ok"));
      return (await Promise.all([asking, job.step("book", async () => await approval)]))[1];
    }
    assert.deepEqual([await run(handler, [["ok"]]), calls], [["ok", "ok"], 2]);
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
    const forms = { plain: (it) => it, derived: (it) => it.then(String), async: async (it) => it };
    const { run } = await asked(...Object.keys(forms));
    const handler = (job) =>
      Promise.all(["x", "y", "x"].map((name) => forms[job.key](job.waitFor(name))));
    assert.deepEqual(await run(handler, [["y"], ["x=1", "x=2"]]), Array(3).fill("1,y,2"));

    // One after the other, they would outlast the timeout.
    const { root, ns } = await asked("a");
    const errors = await finish(root, ns, (job) => {
      const sleeps = Promise.all([1, 1, 1].map((seconds) => job.sleep(seconds)));
      return Promise.race([sleeps, job.waitFor("never", { timeoutSeconds: 2 })]);
    });
    assert.deepEqual(errors, []);
  });

  test("several_waits_can_all_be_awaited (during an upgrade)", async (t) => {
    const { ns, run } = await asked("a");
    const refusals = [
      { code: "INVALID_SQL", sqlstate: "42601" },
      { code: "CONFLICT", reason: "UPGRADE_PENDING" },
    ];
    const { url } = await proxy(t, ({ body, response }) => {
      if (!body.includes("), NAME")) return;
      const error = { ...refusals.reverse()[0], message: "refused", maybe_applied: false };
      response.writeHead(400).end(JSON.stringify({ error }));
    });
    const handler = (job) => Promise.all([job.waitFor("x"), job.waitFor("y")]);
    const db = new Client(url, { namespace: ns });
    assert.deepEqual(await run(handler, [["y"], ["x"]], db), ["x,y"]);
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
