// Compares `chatAgent` with plain `streamText`. docs/reference/chat-agents.md lists the intended
// differences.

import assert from "node:assert/strict";
import { describe, test } from "node:test";

import { isStepCount, Output, smoothStream, streamText } from "ai";
import { z } from "zod";

import { called, chat, finished, mock, said, scripted, turnOf } from "./mocks.js";

const tools = {
  look: {
    description: ({ context }) => `Looks in ${context?.region ?? "all regions"}`,
    inputSchema: z.object({ city: z.string().transform((city) => `${city}!`) }),
    execute: ({ city }, { context, messages }) => [city, context?.region, messages.length].join(),
  },
  count: {
    inputSchema: z.object({ n: z.number() }),
    contextSchema: z.object({ factor: z.number().catch(2) }).optional(),
    execute: ({ n }, { context }) => ({ n: n * (context?.factor ?? 1) }),
    toModelOutput: ({ output }) => ({ type: "text", value: `counted ${output.n}` }),
  },
};

/** Obeys a tool choice, and otherwise takes four turns. */
function reply(request) {
  const [turn, { toolChoice, responseFormat }] = [turnOf(request), request];
  const id = (name) => ({ toolCallId: `${name}${turn}` });
  const look = called("look", { city: "Ulm" }, id("look"));
  if (toolChoice?.type === "required" || toolChoice?.type === "tool") return look;
  const turns = [
    [...said("Hm", "reasoning", { any: { signature: "s" } }), ...said("Let me look. "), ...look],
    [...called("count", { n: 3 }, id("count")), ...called("count", { n: "4" }, id("invalid"))],
    look,
  ];
  const last = said(responseFormat?.type === "json" ? '{"answer":1}' : "That is all. Bye.");
  return toolChoice?.type === "none" ? last : (turns[turn] ?? last);
}

const first = (result) => ({ prepareStep: ({ stepNumber }) => (stepNumber === 0 ? result : {}) });
const viewOf = ({ text, reasoningText, toolCalls, toolResults, usage, stepNumber }) => ({
  stepNumber,
  text,
  reasoningText,
  calls: toolCalls.map(({ toolName, input }) => [toolName, input]),
  results: toolResults.map(({ toolCallId, output }) => [toolCallId, output]),
  tokens: usage.totalTokens,
});
const SETTINGS = {
  none: {},
  "a required tool": first({ toolChoice: "required" }),
  "lasting instructions": first({ instructions: "Be brief." }),
  "lasting messages": first({ messages: [{ role: "user", content: "Another question" }] }),
  "a lasting toolsContext": first({ toolsContext: { look: { region: "south" } } }),
  "a lasting runtimeContext": {
    runtimeContext: { n: 1 },
    prepareStep: ({ runtimeContext: { n } }) => ({ runtimeContext: { n: n * 2 }, seed: n }),
  },
  "earlier steps": {
    prepareStep: ({ steps, initialMessages, responseMessages, messages, instructions }) => {
      const lengths = [initialMessages, responseMessages, messages].map(({ length }) => length);
      return { providerOptions: { test: { steps: steps.map(viewOf), lengths, instructions } } };
    },
  },
  "tools by step": { prepareStep: ({ stepNumber: n }) => (n > 1 ? { toolChoice: "none" } : {}) },
  toolsContext: { toolsContext: { look: { region: "north" }, count: {} } },
  sampling: { temperature: 0.3, topP: 0.9, topK: 5, seed: 7 },
  penalties: { presencePenalty: 0.1, frequencyPenalty: 0.2 },
  limits: { maxOutputTokens: 99, stopSequences: ["END"], timeout: 60_000 },
  providers: { headers: { "x-test": "1" }, providerOptions: { any: { a: 1 } }, reasoning: "low" },
  toolChoice: { toolChoice: "none" },
  activeTools: { activeTools: ["count", "look"], toolOrder: ["count", "look"] },
  output: { output: Output.object({ schema: z.object({ answer: z.number() }) }) },
  repairToolCall: { repairToolCall: ({ toolCall }) => ({ ...toolCall, input: '{"n":4}' }) },
  refineToolInput: { experimental_refineToolInput: { look: ({ city }) => ({ city: `${city}?` }) } },
  transform: { experimental_transform: smoothStream({ delayInMs: null }) },
};
/** These also wait for approvals, so that each turn has a run of its own. */
const WAITING = Object.keys(SETTINGS).filter((name) => /lasting|step/.test(name));
const CASES = [
  ...Object.keys(SETTINGS).map((name) => [name]),
  ...WAITING.map((name) => [name, true]),
];
const SAMPLE = [["earlier steps"], ["providers"], ["output"], ["a lasting toolsContext", true]];

const requestsOf = ({ doStreamCalls }) =>
  JSON.parse(JSON.stringify(doStreamCalls.map((it) => ({ ...it, abortSignal: undefined }))));

describe("the AI SDK as the oracle", { timeout: 120_000 }, () => {
  test("an_agent_does_what_its_library_does", async (t) => {
    const warnings = t.mock.method(console, "warn", () => undefined);
    const { alice, send, run, approve } = await chat({ tools, instructions: "Help." });
    for (const [name, waits] of process.env.DUET_TEST_FULL ? CASES : SAMPLE) {
      const [settings, plain, model] = [SETTINGS[name], mock(reply), mock(reply)];
      const common = { tools, instructions: "Help.", prompt: "Go", stopWhen: isStepCount(10) };
      const steps = await streamText({ ...common, ...settings, model: plain }).steps;
      await alice.sql("DELETE FROM messages");
      await send("Go");
      const options = { model, settings, toolApproval: waits && { look: "user-approval" } };
      let answer = await run(options);
      while (answer.ui_message.unfinished && !answer.error)
        answer = await approve(answer).then(() => run(options));
      assert.deepEqual({ [name]: requestsOf(model) }, { [name]: requestsOf(plain) });
      assert.equal(answer.body, steps.map(({ text }) => text).join(""));
    }
    assert.equal(warnings.mock.callCount(), 0);
  });

  test("an_agent_warns_of_settings_that_cannot_work", async (t) => {
    const warnings = t.mock.method(console, "warn", () => undefined);
    const { send, run } = await chat();
    const settings = { stopWhen: isStepCount(1), onToolExecutionEnd() {}, timeout: { toolMs: 1 } };
    await Promise.all([send("One"), send("Two")]);
    await run({ model: mock(), settings });
    const named = warnings.mock.calls.map((it) => /setting (\S+)/.exec(it.arguments[0])[1]);
    assert.deepEqual(named, ["stopWhen", "onToolExecutionEnd", "timeout.toolMs"]);
  });

  test("a_paused_turn_continues", async () => {
    const search = called("search", {}, { providerExecuted: true, dynamic: true });
    const result = {
      type: "tool-result",
      toolCallId: "search",
      toolName: "search",
      result: "hits",
    };
    const model = scripted(
      [...said("One. "), finished("pause_turn")],
      [...search, finished("pause_turn")],
      [{ ...result, dynamic: true }, ...said("Two.")],
    );
    const { body, ui_message: message } = await (await chat({ model })).ask("Go");
    assert.deepEqual([body, message.parts[3].output], ["One. Two.", "hits"]);
  });
});
