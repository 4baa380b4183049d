// The history that `toMessage` gives a model. These tests need no cluster.

import assert from "node:assert/strict";
import { test } from "node:test";

import { convertToModelMessages } from "ai";
import { toMessage } from "duetdb/ai";

function turns(reply_to, parts) {
  const row = { id: "a", body: "", reply_to, ui_message: parts && { parts } };
  return convertToModelMessages([toMessage(row)]);
}

test("no turn is empty", async () => {
  const thought = [{ type: "step-start" }, { type: "reasoning", text: "Hm" }];
  for (const parts of [null, [], [null], [{ type: "text", text: " " }], thought]) {
    assert.deepEqual(await turns("q", parts), []);
    assert.equal((await turns(null, parts))[0].content[0].text, "(no text)");
  }
});

test("each call has an input and a result", async () => {
  for (const state of ["input-streaming", "input-available", "approval-requested"]) {
    const part = { type: "tool-pay", toolCallId: "c", state, approval: { id: "a" } };
    const [call, result] = await turns("q", [part]);
    assert.deepEqual(call.content[0].input, {});
    assert.match(result.content[0].output.value, /without a result/);
  }
});
