// The behaviours of `job.race`.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { describe, test } from "node:test";
import { promisify } from "node:util";

import { ChildFailed, Client, Reject } from "duetdb";

import { ask, drain, finish, proxy, setUp, TASKS } from "./support.js";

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
    // The async function would hide a `Promise.race` from the SDK.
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
