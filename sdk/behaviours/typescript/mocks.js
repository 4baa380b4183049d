// Helpers for the tests of `chatAgent` that need neither a page nor a provider's server.

import { APICallError } from "ai";
import { MockLanguageModelV4 } from "ai/test";
import { chatAgent } from "duetdb/ai";

import { tables } from "./agents.js";
import { drain, setUp } from "./support.js";

export const USAGE = { inputTokens: { total: 100, cacheRead: 60 }, outputTokens: { total: 7 } };

export function said(text, type = "text", providerMetadata) {
  return [
    { type: `${type}-start`, id: type, providerMetadata },
    { type: `${type}-delta`, id: type, delta: text },
    { type: `${type}-end`, id: type },
  ];
}

export function called(toolName, input = {}, fields = {}) {
  const call = { toolCallId: toolName, toolName, input: JSON.stringify(input) };
  return [{ type: "tool-call", ...call, ...fields }];
}

export function finished(raw = "stop", usage = USAGE) {
  return { type: "finish", finishReason: { unified: "stop", raw }, usage };
}

/** Returns a model that streams the parts which `reply` returns for a request. */
export function mock(reply = () => said("Done")) {
  return new MockLanguageModelV4({
    modelId: "mock",
    async doStream(request) {
      const parts = await reply(request);
      if (parts instanceof ReadableStream) return { stream: parts };
      const end = parts.at(-1)?.type === "finish" ? [] : [finished()];
      return { stream: ReadableStream.from([...parts, ...end]) };
    },
  });
}

/** Returns a model that gives each question these turns, and then says "Done". */
export function scripted(...turns) {
  return mock((request) => turns[turnOf(request)] ?? said("Done"));
}

export function turnOf({ prompt }) {
  const answer = prompt.slice(prompt.findLastIndex(({ role }) => role === "user"));
  return answer.filter(({ role }) => role === "assistant").length;
}

export function refusal(statusCode, message, fields) {
  return new APICallError({ message, statusCode, url: "", requestBodyValues: {}, ...fields });
}

export const lastPrompt = (model) => JSON.stringify(model.doStreamCalls.at(-1).prompt);

/** Returns a chat of `alice`, whose questions an agent with these options answers. */
export async function chat(options) {
  const app = await setUp(0, { policies: true });
  const { root, alice } = app;
  const errors = [];
  /** Lets the agent work, with further options. Returns the row of the latest answer. */
  async function run(more) {
    errors.push(...(await drain(root, chatAgent({ tables, ...options, ...more }))));
    const sql = "SELECT * FROM messages WHERE reply_to IS NOT NULL ORDER BY id DESC LIMIT 1";
    return (await alice.sql(sql)).rows[0];
  }
  function send(body, files = [], chatId = "c") {
    const parts = files.map(([mediaType, bytes]) => {
      const url = `data:${mediaType};base64,${Buffer.from(bytes).toString("base64")}`;
      return { type: "file", mediaType, filename: "f", url };
    });
    const sql =
      "INSERT INTO messages (chat_id, author, body, ui_message) VALUES ($1, 'user', $2, $3)";
    return alice.sql(sql, [chatId, body, { parts }]);
  }
  async function approve({ ui_message: { parts } }) {
    for (const { approval } of parts.filter(({ state }) => state === "approval-requested")) {
      await alice.signal("questions", "c", `approval:${approval.id}`, { approved: true });
    }
  }
  const ask = async (body, more, files) => (await send(body, files), run(more));
  return { ...app, errors, run, send, ask, approve };
}
