// The behaviours under "Steps, waits and cancels".

import assert from "node:assert/strict";
import { describe, test } from "node:test";

import { Cancelled, WaitTimeout } from "duetdb";

import { answers, ask, drain, finish, gate, group, notes, REPLY, setUp, until } from "./support.js";

const alter = (root, ns, options) =>
  root.sql(`ALTER CONSUMER GROUP 'agent' ON ${ns}.questions WITH (${options})`);

describe("steps", { concurrency: 3, timeout: 90_000 }, () => {
  test("a_step_has_a_note", async () => {
    const { ns, root, alice } = await setUp();
    async function handler(job) {
      assert.throws(() => job.note("outside"), /belongs to a step/);
      await job.step("long", () => job.note(`\0\ud800'${"é".repeat(200)}`));
      await job.step("none", () => 1);
    }
    await ask(alice, "a");
    assert.deepEqual(await drain(root, handler), []);
    const found = (await notes(root, ns)).map(([, note]) => note);
    assert.deepEqual(found, [`\ufffd\ufffd'${"é".repeat(96)}`, undefined]);
  });

  test("a_step_is_not_called_again", async () => {
    const { root, alice, ns } = await setUp();
    await ask(alice, "a");
    const [calls, results, written] = [[], [], gate()];
    const errors = await finish(root, ns, async (job) => {
      const plan = job.step("plan", async () => {
        calls.push("plan");
        await written;
        job.write(REPLY, ["plan"]);
        return { at: new Date(0), id: 7n };
      });
      // Its write is made while the other step runs, and must not commit with that.
      const tool = job.step("tool", async () => {
        calls.push("tool");
        job.write(REPLY, [`tool ${job.attempt}`]);
        written.open();
        results.push(await plan);
        if (job.attempt === 1) throw new Error("no tool");
      });
      job.write(REPLY, [`answer ${job.attempt}`]);
      results.push(await tool);
    });
    const stored = { at: "1970-01-01T00:00:00.000Z", id: "7" };
    assert.deepEqual(errors.map(String), ["Error: no tool"]);
    assert.deepEqual(calls, ["plan", "tool", "tool"]);
    assert.deepEqual(results, [stored, stored, null]);
    assert.deepEqual(await answers(alice), ["answer 2", "plan", "tool 2"]);
  });

  test("repeated_step_names_are_numbered", async () => {
    const { root, alice, ns } = await setUp();
    await ask(alice, "a");
    let calls = 0;
    const errors = await finish(root, ns, async (job) => {
      const results = [];
      if (job.attempt === 1) {
        await assert.rejects(job.step("turn", assert.fail));
        for (let n = 0; n < 3; n += 1) await job.step("turn", () => `call ${++calls}`);
        throw new Error("again");
      }
      for (const name of ["turn#3", "turn", "turn", "turn"]) {
        results.push(await job.step(name, () => `call ${++calls}`));
      }
      job.write(REPLY, [results.join()]);
    });
    assert.deepEqual(errors.map(String), ["Error: again"]);
    assert.deepEqual(await answers(alice), ["call 3,call 1,call 2,call 4"]);
  });

  test("a_wait_holds_no_worker", async () => {
    const { root, alice, ns } = await setUp();
    await alter(root, ns, "max_deliveries = 1, user_signals = true");
    await ask(alice, "7", "7", "other");
    const [ended, options] = [[], { concurrency: 1, leaseSeconds: 600 }];
    const answer = async (job) => {
      const signal = job.key === "7" ? await job.waitForSignal("approval") : {};
      ended.push([job.key, job.attempt, signal.value, signal.sender]);
    };
    assert.deepEqual(await drain(root, answer, options), []);
    assert.deepEqual(ended.splice(0), [["other", 1, undefined, undefined]]);
    assert.equal((await group(root, ns)).in_flight, 0n);

    assert.equal(await alice.signal("questions", "other", "approval"), 0);
    assert.equal(await alice.signal("questions", 7, "approval", "true"), 1);
    assert.deepEqual(await drain(root, answer, options), []);
    assert.deepEqual(ended.splice(0), [["7", 1, "true", ns]]);
    assert.equal(await root.signal("questions", 7n, "approval", [1], { user: ns }), 1);
    assert.deepEqual(await drain(root, answer, options), []);
    assert.deepEqual(ended, [["7", 1, [1], "root"]]);
  });

  test("a_wait_cannot_be_caught", async () => {
    const { root, alice, ns } = await setUp();
    await ask(alice, "a");
    const refused = [];
    const answer = async (job) => {
      job.write(REPLY, ["before"]);
      const step = job.step("running", () => job.write(REPLY, ["step"]));
      try {
        job.write(REPLY, [await job.waitFor("go")]);
      } catch {
        const calls = [
          () => job.write(REPLY, ["caught"]),
          () => job.query("SELECT 1"),
          () => job.step("later", () => job.write(REPLY, ["later"])),
          () => job.sleep(0),
          () => job.signal.throwIfAborted(),
        ];
        const outcomes = await Promise.allSettled(calls.map(async (call) => call()));
        refused.push(...outcomes.map(({ reason }) => reason?.name));
      }
      await step;
    };
    assert.deepEqual(await drain(root, answer), []);
    assert.deepEqual(refused, Array(5).fill("LeaseLost"));
    assert.deepEqual([await answers(alice), (await group(root, ns)).lag], [["step"], 1n]);
    await root.signal("questions", "a", "go", "gone", { user: ns });
    assert.deepEqual(await drain(root, answer), []);
    assert.deepEqual(await answers(alice), ["before", "gone", "step"]);
  });

  test("a_sleep_and_a_timeout_end", async () => {
    const { root, alice, ns } = await setUp();
    await ask(alice, "a");
    const began = performance.now();
    const errors = await finish(root, ns, async (job) => {
      await job.sleep(0.3);
      await job.sleep(-1);
      const outcome = await job.waitFor("never", { timeoutSeconds: 0.3 }).catch((error) => error);
      job.write(REPLY, [`${outcome instanceof WaitTimeout} ${job.attempt}`]);
    });
    assert.deepEqual([errors, await answers(alice)], [[], ["true 1"]]);
    assert(performance.now() - began >= 550);
  });

  test("a_wait_after_a_failure_is_not_reused", async () => {
    const { root, alice, ns } = await setUp();
    await ask(alice, "a");
    let calls = 0;
    const call = () => (++calls > 1 ? true : assert.fail());
    const answer = async (job) => {
      while (!(await job.step("call", call).catch(() => false))) {
        await job.sleep(0);
        await job.waitFor("approval");
      }
      const approval = await job.waitFor("approval");
      await job.step("say", () => job.write(REPLY, [approval]));
      await job.sleep(86400);
      job.write(REPLY, ["too early"]);
    };
    for (const value of ["retry", "book"]) {
      assert.deepEqual(await drain(root, answer), []);
      assert.equal(await root.signal("questions", "a", "approval", value, { user: ns }), 1);
    }
    assert.deepEqual(await drain(root, answer), []);
    assert.deepEqual([await answers(alice), (await group(root, ns)).lag], [["book"], 1n]);
  });

  test("a_cancel_keeps_the_text_so_far", async () => {
    const { root, alice, ns } = await setUp();
    await alter(root, ns, "user_signals = true");
    await ask(alice, "hangs", "throws", "fails");
    let began = 0;
    async function* model(job) {
      yield job.key;
      began += 1;
      await new Promise((_, reject) => {
        if (job.key === "throws") job.signal.addEventListener("abort", reject);
      });
    }
    const draining = drain(root, async (job) => {
      await job.step("early", () => 1);
      const text = await job.stream(model(job), "tokens");
      const late = job.step("late", assert.fail);
      await (job.key === "fails" ? late : assert.rejects(late, Cancelled));
      job.write(REPLY, [`${text} ${job.cancelled}`]);
    });
    await until(() => began === 3);
    for (const key of ["hangs", "throws", "fails"]) {
      assert.equal(await alice.cancel("questions", key), 1);
    }
    assert.deepEqual([await draining, await answers(alice)], [[], ["hangs true", "throws true"]]);
    const { lag, dead_lettered } = await group(root, ns);
    assert.deepEqual([lag, dead_lettered], [0n, 0n]);
  });

  test("a_large_step_result_is_refused", async () => {
    const { root, alice } = await setUp();
    await ask(alice, "a");
    const errors = await drain(root, async (job) => {
      const step = (body, result) => job.step("a", () => (job.write(REPLY, [body]), result));
      const refusal = { code: "VALUE_TOO_LARGE", retryable: false, message: /result/ };
      await assert.rejects(step("large", "a".repeat(2 ** 20)), refusal);
      for (const result of [new Map(), { a: NaN }, [() => {}]]) {
        await assert.rejects(step("no JSON", result), /the step "a" is not JSON/);
      }
      await step("fits", "a".repeat(2 ** 20 - 2));
    });
    assert.deepEqual([errors, await answers(alice)], [[], ["fits"]]);
  });
});
