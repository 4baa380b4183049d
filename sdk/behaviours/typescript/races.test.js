// The behaviours of `job.race`.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { describe, test } from "node:test";
import { promisify } from "node:util";

import { ChildFailed, Client, Reject } from "duetdb";

import {
  answers,
  ask,
  drain,
  finish,
  group,
  proxy,
  REPLY,
  setUp,
  TASKS,
  until,
} from "./support.js";

const OK = { signal: "ok" };

/** The client `db` notes the names in each of its WAIT statements in `listed`. */
async function asked(t) {
  const [app, listed] = [await setUp(), []];
  await ask(app.alice, "a");
  const { url } = await proxy(t, ({ body }) => {
    if (!body.includes('"WAIT ')) return;
    const { sql, params } = JSON.parse(body);
    listed.push(Array.from(sql.matchAll(/NAME \$(\d+)/g), ([, at]) => params[at - 1]).join());
  });
  const send = (name, value) => app.alice.signal("questions", "a", name, value);
  return { ...app, db: new Client(url, { namespace: app.ns }), listed, send };
}

/** Begins a job for each key. `send` gives a signal to the jobs of these keys, or to all. */
async function begun(...keys) {
  const app = await setUp();
  await ask(app.alice, ...keys);
  const send = (name, value, some = keys) =>
    Promise.all(some.map((key) => app.alice.signal("questions", key, name, value)));
  return { ...app, send };
}

const say = (job, text) => job.step("say", () => job.write(REPLY, [text]));

/** Races with `job.race`, and then waits for the signal of a loser. */
async function ported(job) {
  const members = { ok: OK, no: { signal: "no" }, late: { seconds: 600 } };
  const { name, value } = await job.race("approval", members);
  await say(job, "new step");
  job.write(REPLY, [`${job.key}: ${name} ${value?.value} ${await job.waitFor("ok")}`]);
}

/** Checks that all jobs have become dead letters at once, and redrives them. */
async function redrive({ root, ns }, errors, count) {
  assert.deepEqual(
    [errors.map(({ message }) => message.includes("job.race")), (await group(root, ns)).lag],
    [Array(count).fill(true), 0n],
  );
  await root.sql(`REDRIVE ${ns}.dead`);
}

describe("races", { concurrency: 3, timeout: 90_000 }, () => {
  test("a_race_keeps_its_winner_after_a_kill", async (t) => {
    const { db, ns, listed, send } = await asked(t);
    const race = (job) => job.race("approval", { ok: { signal: "ok" }, late: { seconds: 0 } });
    const program = `import { Client } from "duetdb";
      await new Client().worker("${ns}.questions", "agent", async (job) => {
        const { name } = await (${race})(job);
        process.stdout.write(name, () => process.kill(process.pid, "SIGKILL"));
        await new Promise(() => {});
      }, { leaseSeconds: 1 }).runUntilIdle();`;
    const run = promisify(execFile)(process.execPath, ["--input-type=module", "--eval", program]);
    await assert.rejects(run, { signal: "SIGKILL", stdout: "late" });
    await send("ok");
    const winners = [];
    assert.deepEqual(await finish(db, ns, async (job) => winners.push(await race(job))), []);
    assert.deepEqual([winners, listed], [[{ name: "late", value: undefined }], []]);
  });

  test("a_later_wait_gets_the_signal_of_a_loser", async (t) => {
    const { db, ns, listed, send } = await asked(t);
    let seen;
    const first = async (job, members) => await job.race("r", members);
    async function handler(job) {
      seen = [await first(job, { late: { seconds: -1 }, ok: OK })];
      seen.push(await first(job, { ok: OK, go: { signal: "go" }, late: { seconds: 600 } }));
      await job.waitFor("next");
      seen.push(await job.waitFor("ok"));
    }
    assert.deepEqual(await drain(db, handler), []);
    for (const signals of [["go", "ok"], ["next"]]) {
      for (const name of signals) await send(name, name);
      assert.deepEqual(await drain(db, handler), []);
    }
    const go = { name: "go", value: { value: "go", sender: ns } };
    assert.deepEqual(seen, [{ name: "late", value: undefined }, go, "ok"]);
    const [once, again] = ["race:r/late,race:r/ok", "race:r#2/ok,race:r#2/go,race:r#2/late"];
    assert.deepEqual(listed, [once, again, again, "wait:next", "wait:next", "wait:ok"]);
  });

  test("a_race_adopts_the_waits_of_a_native_race", async () => {
    const { root, alice, ns, send } = await begun("decided", "open", "slept", "timed out");
    await send("no", 1, ["decided"]);
    async function native(job) {
      // The race of "slept" stays open until the code has changed.
      if (job.key === "slept" && begins++ > 0) return ported(job);
      const waits = [job.waitFor("no")];
      if (job.key === "timed out") waits.push(job.waitFor("ok", { timeoutSeconds: 0 }));
      else waits.push(job.waitFor("ok"), job.sleep(job.key === "slept" ? 1 : 600));
      await Promise.race(waits).catch((error) => assert.equal(error.name, "WaitTimeout"));
      await say(job, "old step");
      await job.waitFor("removed");
    }
    let begins = 0;
    assert.deepEqual(await drain(root, native), []);
    await send("no", 2, ["open"]);
    await send("removed", 0, ["decided", "timed out"]);
    await send("ok", 3, ["decided", "open", "timed out"]);
    await until(async () => {
      assert.deepEqual(await drain(root, ported), []);
      return (await answers(alice)).length === 7;
    });
    await send("ok", 3, ["slept"]);
    assert.deepEqual(await finish(root, ns, ported), []);
    assert.deepEqual(await answers(alice), [
      "decided: no 1 3",
      ...["new step", "new step", "old step", "old step"],
      "open: no 2 3",
      "slept: late undefined 3",
      "timed out: late undefined 3",
    ]);
  });

  test("a_leftover_wait_fails_its_job_until_the_repair", async () => {
    const app = await begun("caught", "plain", "wrapped");
    await app.send("no", 1);
    const errors = await drain(app.root, async (job) => {
      const wrap = job.key === "wrapped" ? async (it) => await it : (it) => it;
      await Promise.race([job.waitFor("ok"), job.waitFor("no")].map(wrap));
      await say(job, "old step");
      await (job.key === "caught" ? job.waitFor("ok").catch(String) : job.waitFor("ok"));
    });
    await redrive(app, errors, 3);
    await app.send("ok", 2);
    assert.deepEqual(await drain(app.root, ported), []);
    const steps = Array(3).fill("old step");
    const expected = ["caught: no 1 2", ...steps, "plain: no 1 2", "wrapped: no 1 2"];
    assert.deepEqual(await answers(app.alice), expected);
  });

  test("a_leftover_wait_suspends_no_job", async () => {
    const app = await begun("signal taken", "slow");
    await app.send("no", 1);
    async function native(job) {
      await Promise.race(["ok", "no"].map(async (name) => await job.waitFor(name)));
      await say(job, "old step");
      // The job knows nothing of this work.
      if (job.key === "slow") return app.root.sql("SELECT pg_sleep(0.1)");
      await job.waitFor("next");
      await job.waitFor("ok");
    }
    const errors = await drain(app.root, native);
    for (const name of ["ok", "next"]) await app.send(name, 2, ["signal taken"]);
    await redrive(app, [...errors, ...(await drain(app.root, native))], 2);
    await app.send("ok", 2, ["slow"]);
    assert.deepEqual(await drain(app.root, ported), []);
    const expected = ["old step", "old step", "signal taken: no 1 2", "slow: no 1 2"];
    assert.deepEqual(await answers(app.alice), expected);
  });

  test("other_work_is_no_reaction_to_a_wait", async () => {
    const keys = ["1", "2", "3", "4", "5"];
    const { root, alice, send } = await begun(...keys);
    async function branch(job, name) {
      await job.waitFor(name);
      for (let turn = 0; turn < Number(job.key); turn += 1) await new Promise(setImmediate);
      await job.step(name, () => job.write(REPLY, [job.key + name]));
    }
    for (const name of ["b", "a"]) {
      await send(name, 1);
      const both = (job) => Promise.all([branch(job, "a"), branch(job, "b")]);
      assert.deepEqual(await drain(root, both), []);
    }
    assert.deepEqual(
      await answers(alice),
      keys.flatMap((key) => [`${key}a`, `${key}b`]),
    );
  });

  test("a_race_takes_children_and_refuses_other_members", async (t) => {
    const { root, db, listed } = await asked(t);
    await root.sql(TASKS);
    const seen = [];
    async function parent(job) {
      const children = [[], ["a"], [Promise.resolve()]].map((list) => ({ children: list }));
      const seconds = [NaN, Infinity, "1"].map((value) => ({ seconds: value }));
      const others = [Promise.resolve(), () => OK, null, {}, { ...OK, seconds: 1 }, { sigal: "a" }];
      const wrong = [...children, ...seconds, ...others].map((it) => ({ ok: OK, it }));
      for (const members of [...wrong, {}, [OK], undefined]) {
        await assert.rejects(job.race("r", members), { name: "TypeError", message: /member/ });
      }
      const [a, b, bad] = await Promise.all(
        ["a", "b", "bad"].map((id) => job.spawn(id, "tasks", "agent", { id })),
      );
      seen.push(await job.race("r", { ok: OK, done: { children: [b, a] } }));
      await job.race("r", { ok: OK, done: { children: [a, bad] } }).catch((it) => seen.push(it));
    }
    assert.deepEqual([await drain(db, parent), listed], [[], ["race:r/ok,race:r/done"]]);
    const child = ({ row }) => (row.id === "bad" ? Promise.reject(new Reject("no")) : row.id);
    await drain(root, child, { topic: "tasks" });
    assert.deepEqual(await drain(db, parent), []);
    assert.deepEqual(seen[0], { name: "done", value: ["b", "a"] });
    assert.deepEqual([seen[1] instanceof ChildFailed, seen[1].child], [true, "bad"]);
  });
});
