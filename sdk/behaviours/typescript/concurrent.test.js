// The behaviours of steps that run beside others, and of their results.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { describe, test } from "node:test";
import { promisify } from "node:util";

import { generateText } from "ai";
import { MockLanguageModelV4 } from "ai/test";
import { Reject } from "duetdb";

import { answers, ask, drain, finish, gate, group, REPLY, setUp, work } from "./support.js";

async function asked(...bodies) {
  const app = await setUp();
  await ask(app.alice, ...bodies);
  return app;
}

describe("concurrent steps", { concurrency: 3, timeout: 90_000 }, () => {
  test("concurrent_steps_return_in_their_stored_order", async () => {
    const { root, alice } = await asked("a");
    const [runs, raced, drafted] = [[], gate(), gate()];
    async function answer(job) {
      const slow = job.step("slow", () => raced.then(() => 900));
      const price = await Promise.race([slow, job.step("fast", () => 100)]);
      raced.open();
      const letters = ["Ann", "Bob"].map(async (name) => {
        await job.step("look up", () => name === "Ann" && drafted);
        return job.step("draft", () => `Dear ${name}`).finally(drafted.open);
      });
      runs.push([price, ...(await Promise.all(letters))]);
      if (runs.length === 1) await job.step("removed later", () => 1);
      await job.waitFor("ok");
    }
    assert.deepEqual(await drain(root, answer), []);
    await alice.signal("questions", "a", "ok");
    assert.deepEqual(await drain(root, answer), []);
    assert.deepEqual(runs, Array(2).fill([100, "Dear Ann", "Dear Bob"]));
  });

  test("a_wait_lets_the_steps_beside_it_run_first", async () => {
    const { root, alice } = await asked("a");
    async function answer(job) {
      const say = (text) => job.step("say", () => job.write(REPLY, [text]));
      const all = [job.waitFor("x"), job.waitFor("y"), say("1").then(() => say("2"))];
      await say((await Promise.all(all)).join(""));
    }
    for (const name of ["y", "x"]) {
      assert.deepEqual([await drain(root, answer), await answers(alice)], [[], ["1", "2"]]);
      await alice.signal("questions", "a", name, name);
    }
    assert.deepEqual([await drain(root, answer), await answers(alice)], [[], ["1", "2", "xy"]]);
  });

  test("a_wait_that_has_woken_its_job_wins_against_a_new_step", async () => {
    const { root, alice, ns } = await asked("a");
    // A released SDK has stored only this of the race.
    await drain(root, (job) => job.waitFor("ok"));
    await alice.signal("questions", "a", "ok", "signal");
    const seen = [];
    await finish(root, ns, async (job) => {
      const calls = [job.waitFor("ok"), job.step("a", () => seen.push("step"))];
      seen.push(await Promise.race(calls));
      await Promise.all(calls);
      assert(job.attempt > 1);
    });
    assert.deepEqual(seen, ["signal", "step", "signal"]);
  });

  test("a_wait_can_be_awaited_later", async () => {
    const { root, alice, ns } = await asked("waits", "cancelled", "returns", "fails");
    const errors = await drain(root, async (job) => {
      if (job.key === "cancelled") {
        await Promise.all([once(job.signal, "abort"), alice.cancel("questions", job.key)]);
      }
      const later = [job.waitFor("ok"), job.step("a", () => 1)];
      if (job.key === "fails") throw new Reject("early");
      if (job.key === "returns") return later[1];
      await job.sleep(600).catch(() => root.sql("SELECT 1"));
      await Promise.all(later);
    });
    assert.deepEqual([errors.join(), (await group(root, ns)).lag], ["Reject: early", 1n]);

    // A worker that owns its process also covers derived promises, but no other errors.
    async function run(key, promise) {
      await ask(alice, key);
      const program = `import { Client } from "duetdb";
        const db = new Client();
        await db.worker("${ns}.questions", "agent", async (job) => {
          const later = ${promise};
          await job.sleep(600).catch(() => db.sql("SELECT 1"));
          await later;
        }).runUntilIdle();`;
      return promisify(execFile)(process.execPath, ["--input-type=module", "--eval", program]);
    }
    assert.equal((await run("derived", 'job.waitFor("ok").then(String)')).stderr, "");
    await assert.rejects(run("bug", 'Promise.reject(new Error("a bug"))'), { stderr: /a bug/ });
  });

  test("a_failed_step_lets_its_siblings_commit", async () => {
    const { root, alice, ns } = await asked("a");
    const failed = gate();
    const errors = await finish(root, ns, (job) => {
      const healthy = job.step("healthy", async () => {
        await failed.then(() => job.query("SELECT 1"));
        job.write(REPLY, [`attempt ${job.attempt}`]);
      });
      const flaky = job.step("flaky", () => assert(job.attempt > 1));
      return Promise.all([healthy, flaky]).finally(failed.open);
    });
    assert.deepEqual([errors.length, await answers(alice)], [1, ["attempt 1"]]);
  });

  test("a_result_that_cannot_be_stored_is_not_generated_again", async () => {
    const { root, ns } = await asked("large", "map");
    const results = { large: "a".repeat(2 ** 20), map: new Map() };
    const errors = await finish(root, ns, (job) => job.step("a", () => results[job.key]));
    assert.deepEqual([errors.length, (await group(root, ns)).dead_lettered], [2, 2n]);

    // A group that never gives up keeps the messages.
    const worker = root.worker("questions", "plain", (job) => job.step("a", () => NaN), {
      onError() {},
    });
    await worker.runUntilIdle({ signals: false });
    const sql = "SELECT lag FROM system.consumer_groups WHERE topic_id = $1 AND group_id = 'plain'";
    assert.deepEqual((await root.sql(sql, [`${ns}.questions`])).rows, [{ lag: 2n }]);
  });

  test("a_step_stores_the_values_of_getters", async () => {
    const { root } = await asked("a");
    const doGenerate = {
      content: [{ type: "text", text: "Hello" }],
      finishReason: { unified: "stop" },
      usage: { inputTokens: {}, outputTokens: {} },
    };
    const model = new MockLanguageModelV4({ doGenerate });
    const having = (get) => Object.create(Object.defineProperty({}, "it", { get }));
    const endless = () => having(endless);
    const unfit = [assert.fail, () => new Map(), () => Promise.reject(), () => "a".repeat(2 ** 20)];
    const results = [];
    const errors = await drain(root, async (job) => {
      const result = await job.step("a", () => generateText({ model, prompt: "Hi" }));
      results.push(result.text, result.finalStep.text, result.toolCalls);
      for (const get of [endless, ...unfit]) results.push(await job.step("a", () => having(get)));
    });
    assert.deepEqual(errors, []);
    assert.deepEqual(results, ["Hello", "Hello", [], { it: { it: {} } }, {}, {}, {}, {}]);
  });

  test("a_step_stores_the_values_of_getters (as far as its job has room)", async () => {
    const { root } = await asked("a");
    class Page {
      content = "a".repeat(400_000);
      get text() {
        return this.content;
      }
      get words() {
        return [1];
      }
    }
    const pages = [];
    const errors = await drain(root, async (job) => {
      while (pages.length < 19) pages.push(await job.step("page", () => new Page()));
    });
    assert.deepEqual([errors, pages[0].text.length, pages[18].words], [[], 400_000, [1]]);
  });

  test("a_job_has_its_offset_and_time", async () => {
    const { root, ns } = await asked("a", "a");
    const seen = [];
    await finish(root, ns, ({ partition, offset, timestamp, attempt }) => {
      seen.push({ partition, offset, timestamp });
      assert(attempt > 1);
    });
    const [first, again, second] = seen;
    assert.deepEqual([again, first.partition, second.offset], [first, 0, first.offset + 1]);
    assert(Math.abs(Date.now() - first.timestamp.getTime()) < 90_000);
  });

  test("a_stopping_worker_can_return_a_job_between_steps", async (t) => {
    const { root, alice } = await asked("a");
    async function answer(job) {
      await job.step("first", () => [worker.stop(), job.write(REPLY, ["first"])]);
      await job.step("second", () => job.write(REPLY, [`second ${job.attempt}`])).catch(String);
    }
    const { worker, running } = work(t, root, answer, { stopBetweenSteps: true, concurrency: 1 });
    await running;
    assert.deepEqual(await answers(alice), ["first"]);
    assert.deepEqual(await drain(root, answer), []);
    assert.deepEqual(await answers(alice), ["first", "second 1"]);
  });
});
