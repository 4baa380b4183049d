// The behaviours of `job.stream` with failures, and with chunks of the AI SDK.

import assert from "node:assert/strict";
import { test } from "node:test";

import { currentAnswer, textOf } from "duetdb";

import { ask, drain, setUp, until, watch } from "./support.js";

/** Returns the result of a handler, which must not fail. */
async function resultOf(handler) {
  const { root, alice } = await setUp();
  await ask(alice, "a");
  let result;
  assert.deepEqual(await drain(root, async (job) => (result = await handler(job))), []);
  return result;
}

test("a_stream_of_chunks_fails_at_a_timeout_or_an_error", async () => {
  const half = [
    { type: "text-start", id: "t" },
    { type: "text-delta", id: "t", delta: "Take 2" },
  ];
  const message = await resultOf(async (job) => {
    const ending = (last) => job.stream([...half, last], "tokens");
    const reason = "The operation was aborted due to timeout";
    await assert.rejects(ending({ type: "abort", reason }), /timeout/);
    await assert.rejects(ending({ type: "finish", finishReason: "error" }), /model has failed/);
    return ending({ type: "abort", reason: "enough" });
  });
  assert.equal(textOf(message), "Take 2");
});

test("a_step_that_streams_again_stores_only_its_last_text", async (t) => {
  const { root, alice } = await setUp();
  await ask(alice, "a");
  const live = watch(t, alice.live("tokens"));
  const shown = () => currentAnswer(live.now().rows, "q");
  const shows = (end) => until(() => shown().endsWith(end) && shown());
  async function* half() {
    yield "Half an ans";
    await shows("Half an ans");
    throw new Error("overloaded");
  }
  const seen = [];
  const errors = await drain(root, async (job) => {
    const stream = (tokens) => job.stream(tokens, "tokens", { question: "q" });
    async function answer() {
      await stream(half()).catch(() => stream([]));
      await until(() => shown() === "");
      await stream(["Well. "]);
      return stream(half()).catch(() => stream(["The whole answer."]));
    }
    seen.push(await job.step("answer", answer), await shows("answer."));
    await job.step("more", () => stream([" Wrong."]).then(assert.fail)).catch(String);
    await job.step("more", () => stream([" Right."]));
    seen.push(await shows("Right."));
  });
  const whole = "The whole answer.";
  assert.deepEqual([errors, seen], [[], [whole, `Well. ${whole}`, `Well. ${whole} Right.`]]);
});

test("a_tool_can_return_rows", async () => {
  const { parts } = await resultOf(async (job) => {
    const { rows } = await job.query("SELECT count(*) AS n FROM messages");
    const chunks = [
      { type: "tool-input-available", toolCallId: "a", toolName: "count", input: {} },
      { type: "tool-output-available", toolCallId: "a", output: rows },
    ];
    return job.stream(chunks, "tokens");
  });
  assert.deepEqual(parts[0].output, [{ n: "1" }]);
});
