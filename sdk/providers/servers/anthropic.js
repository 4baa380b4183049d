// Anthropic's Messages, for a model that binds its thinking to the conversation.

import { createHash } from "node:crypto";

import { Refusal } from "./refusal.js";

const BINDING_BETA = "thinking-binding-controls-2026-08-01";

function refusal(rule, message, { type = "invalid_request_error", ...response } = {}) {
  return new Refusal(rule, { ...response, body: { type: "error", error: { type, message } } });
}

const blocksOf = (content = []) =>
  typeof content === "string" ? [{ type: "text", text: content }] : content;

/** Ignores the order of keys, and the marks for the cache. */
function digest(value) {
  const sorted = (key, it) => {
    if (key === "cache_control") return undefined;
    return it?.constructor === Object ? Object.fromEntries(Object.entries(it).sort()) : it;
  };
  return createHash("sha256").update(JSON.stringify(value, sorted)).digest("hex").slice(0, 16);
}

/** Returns all that a new thinking block is bound to. Throws if an earlier block is not valid. */
function boundPrefix({ body, headers }) {
  const drops =
    body.thinking?.block_binding?.prefix_mismatch_behavior === "drop_block" &&
    headers["anthropic-beta"]?.includes(BINDING_BETA);
  const prefix = [blocksOf(body.system), body.tools];
  let hasDropped = false;
  for (const [at, { role, content }] of body.messages.entries()) {
    for (const block of blocksOf(content)) {
      if (block.type === "thinking") {
        const invalid = `messages.${at}.content.0: Invalid \`signature\` in \`thinking\` block`;
        const [ofText, ofPrefix] = String(block.signature).split(".");
        // Source: anthropics/anthropic-sdk-python, issue 1598.
        if (ofText !== digest(block.thinking)) throw refusal("signature", invalid);
        hasDropped ||= ofPrefix !== digest(prefix);
        // Source: "Thinking Binding Controls" in the docs of @ai-sdk/anthropic.
        if (hasDropped && drops) continue;
        if (hasDropped) {
          throw refusal("binding", `${invalid}. The block is bound to a different conversation.`);
        }
      }
      prefix.push([role, block]);
    }
  }
  return prefix;
}

function check(request) {
  const [{ messages }, seen] = [request.body, new Set()];
  const ids = (message, type, field) =>
    blocksOf(message?.content).flatMap((block) => (block.type === type ? [block[field]] : []));
  for (const [at, message] of messages.entries()) {
    const blocks = blocksOf(message.content);
    // Source: the error that users report. pydantic-ai leaves such texts out.
    if (blocks.length === 0 || blocks.some(({ type, text }) => type === "text" && !text.trim())) {
      throw refusal("empty", "messages: text content blocks must be non-empty");
    }
    // Source: anthropics/claude-code, issue 8210.
    const calls = ids(message, "tool_use", "id");
    const results = ids(messages[at + 1], "tool_result", "tool_use_id");
    if (String(calls.toSorted()) !== String(results.toSorted())) {
      const problem = "`tool_use` ids were found without `tool_result` blocks immediately after";
      throw refusal("results", `messages.${at}: ${problem}: ${calls}`);
    }
    // Source: models/anthropic of pydantic-ai, which has reproduced the rule for the pattern.
    for (const id of calls) {
      if (!/^[\w-]+$/.test(id) || seen.has(id)) {
        throw refusal("ids", `messages.${at}: \`tool_use\` ids must be unique and well-formed`);
      }
      seen.add(id);
    }
  }
  boundPrefix(request);
}

function* events({ id, reasoning, text, calls, usage }, request) {
  let index = -1;
  const start = (block) => ({ type: "content_block_start", index: ++index, content_block: block });
  const delta = (fields) => ({ type: "content_block_delta", index, delta: fields });
  const stop = () => ({ type: "content_block_stop", index });
  const message = { id: `msg_a${id}`, type: "message", role: "assistant", content: [] };
  const used = { input_tokens: usage.inputTokens, output_tokens: 1 };
  yield { type: "message_start", message: { ...message, model: request.body.model, usage: used } };
  yield start({ type: "thinking", thinking: "", signature: "" });
  yield delta({ type: "thinking_delta", thinking: reasoning });
  const signature = `${digest(reasoning)}.${digest(boundPrefix(request))}`;
  yield* [delta({ type: "signature_delta", signature }), stop(), "reasoning"];
  if (text) {
    yield start({ type: "text", text: "" });
    yield* [delta({ type: "text_delta", text }), "text", stop()];
  }
  for (const [at, { name, input }] of calls.entries()) {
    yield start({ type: "tool_use", id: `toolu_${id}_${at}`, name, input: {} });
    yield* [delta({ type: "input_json_delta", partial_json: JSON.stringify(input) }), stop()];
  }
  const end = { stop_reason: calls.length > 0 ? "tool_use" : "end_turn", stop_sequence: null };
  yield { type: "message_delta", delta: end, usage: { output_tokens: usage.outputTokens } };
  yield { type: "message_stop" };
}

export const anthropic = {
  model: "claude-fable-5-1",
  hasVision: true,
  check,
  events,
  // Source: models/anthropic/_errors.py of pydantic-ai.
  tooLong: () => refusal("context", "prompt is too long: 213462 tokens > 200000 maximum"),
  // Source: _base_client.py of Anthropic's client, which reads this header.
  limited: (seconds) =>
    refusal("rate", "This request would exceed the rate limit for your organization.", {
      type: "rate_limit_error",
      status: 429,
      headers: { "retry-after": Math.ceil(seconds) },
    }),
};
