// The behaviours of the handler for wake-ups, with requests that the tests sign.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { describe, test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { promisify } from "node:util";

import { Client } from "duetdb";

import { answers, ask, finish, gate, newSecret, proxy, REPLY, setUp, signed } from "./support.js";

const secret = newSecret();
const echo = (job) => job.write(REPLY, [job.row.body]);
const request = (init) => new Request("http://127.0.0.1/", init);

/** Returns a function that wakes a handler, and returns the status. */
function waker(db, ns, handler, options) {
  const wake = db.wakeHandler("questions", "agent", handler, { secret, onError() {}, ...options });
  return async (init, context) =>
    (await wake(request({ ...signed(secret, `${ns}.questions`), ...init }), context)).status;
}

describe("wake-ups", { concurrency: 3, timeout: 90_000 }, () => {
  test("a_wake_up_runs_the_waiting_jobs", async () => {
    const { root, ns, alice } = await setUp();
    const wake = waker(root, ns, echo, { concurrency: 2 });
    await ask(alice, "a", "b", "c");
    assert.deepEqual([await wake(), await answers(alice)], [200, ["a", "b", "c"]]);
    await ask(alice, "d");
    const work = gate();
    assert.equal(await wake({}, { waitUntil: work.open }), 202);
    await work;
    assert.deepEqual(await answers(alice), ["a", "b", "c", "d"]);
    await root.sql("DROP TOPIC questions");
    assert.equal(await wake(), 500);
  });

  test("a_wake_up_runs_the_waiting_jobs (and leaves nothing running)", async () => {
    const { ns, alice } = await setUp();
    await ask(alice, "a");
    const program = `
      import { Client } from "duetdb";
      const [topic, secret, init] = JSON.parse(process.argv[1]);
      const slow = () => new Promise((end) => setTimeout(end, 300)).then(() => console.log("ran"));
      const wake = new Client().wakeHandler(topic, "agent", slow, { secret, maxSeconds: 600 });
      const { status } = await wake(new Request("http://127.0.0.1/", init));
      console.log("%s %s", status, process.getActiveResourcesInfo().includes("Timeout"));`;
    const input = JSON.stringify([`${ns}.questions`, secret, signed(secret, `${ns}.questions`)]);
    const args = ["--input-type=module", "--eval", program, input];
    const { stdout } = await promisify(execFile)(process.execPath, args, { timeout: 60_000 });
    assert.equal(stdout, "ran\n200 false\n");
  });

  test("a_wake_up_runs_the_waiting_jobs (or fails in time if the node hangs)", async (t) => {
    const { url } = await proxy(t, () => gate());
    const db = new Client(url, { token: "any", namespace: "app" });
    assert.equal(await waker(db, "app", echo, { maxSeconds: 0.5 })(), 500);
  });

  test("a_wake_up_needs_its_signature", async (t) => {
    const { ns, alice } = await setUp();
    await ask(alice, "a");
    let requests = 0;
    const db = new Client((await proxy(t, () => void (requests += 1))).url, { namespace: ns });
    const wake = waker(db, ns, echo, { secret: [newSecret(), secret] });
    const topic = `${ns}.questions`;
    const { headers, body } = signed(secret, topic);
    const withHeader = (name, value) => ({ headers: { ...headers, [`webhook-${name}`]: value } });
    const refused = [
      [401, { headers: {} }],
      [401, { body: `${body} ` }],
      [401, withHeader("id", "another")],
      [401, withHeader("signature", "v1, v1,! v1")],
      [401, signed(newSecret(), topic)],
      [401, signed(secret, topic, { ageSeconds: 400 })],
      [401, signed(secret, topic, { ageSeconds: -400 })],
      [400, signed(secret, `${ns}.dead`)],
      [400, signed(secret, topic, { group: "another" })],
      [405, { method: "PUT" }],
      [413, { body: "a".repeat(100_000) }],
    ];
    for (const [at, [status, init]] of refused.entries())
      assert.equal(await wake(init), status, `case ${at}`);
    assert.equal(requests, 0);
    assert.equal(
      await wake(withHeader("signature", `v1,AAAA ${headers["webhook-signature"]}`)),
      200,
    );
    assert.deepEqual(await answers(alice), ["a"]);
    for (const unfit of [undefined, [], "", "whsec_", secret.slice(1)]) {
      assert.throws(() => waker(db, ns, echo, { secret: unfit }), /wake_secret/);
    }
  });

  test("a_wake_up_returns_unfinished_jobs_between_steps", async () => {
    const { root, ns, alice } = await setUp();
    await ask(alice, "a");
    const attempts = [];
    let calls = 0;
    async function handler(job) {
      attempts.push(job.attempt);
      while (attempts.length === 1) await job.step("slow", () => (calls++, echo(job), pause(100)));
    }
    const wake = waker(root, ns, handler, { maxSeconds: 600, graceSeconds: 596 });
    assert.deepEqual([await wake(), attempts], [200, [1]]);
    assert.equal((await answers(alice)).length, calls);
    assert.deepEqual([await wake(), attempts], [200, [1, 1]]);
  });

  test("a_wake_up_returns_unfinished_jobs_between_steps (or cuts a step that hangs)", async () => {
    const { root, ns, alice } = await setUp();
    await ask(alice, "none", "progress", "slow", "late");
    const [signals, attempts] = [[], {}];
    async function handler(job) {
      // The last job gets this place after the first quarter of the time.
      if (job.key === "slow") return pause(1600);
      signals.push(job.signal);
      if (job.key === "progress") await job.step("quick", () => 1);
      await job.step("hangs", () => gate());
    }
    const options = { maxSeconds: 8, graceSeconds: 0.1, concurrency: 3 };
    assert.equal(await waker(root, ns, handler, options)(), 200);
    assert.deepEqual(
      signals.map(({ aborted }) => aborted),
      [true, true, true],
    );
    await finish(root, ns, (job) => (attempts[job.key] = job.attempt));
    assert.deepEqual(attempts, { progress: 1, none: 2, late: 1 });
  });
});
