// Chat Completions: OpenAI's own, and that of a thinking model without vision, as DeepSeek has it.

import { Refusal } from "./refusal.js";

export function refusal(rule, message, { code = null, ...response } = {}) {
  const error = { message, type: "invalid_request_error", param: null, code };
  return new Refusal(rule, { ...response, body: { error } });
}

// Source: the clients of OpenAI, which prefer this header to `retry-after`.
export const limited = (seconds) =>
  refusal("rate", "Rate limit reached for requests.", {
    code: "rate_limit_exceeded",
    status: 429,
    headers: { "retry-after-ms": seconds * 1000 },
  });

// Source: the types of messages in OpenAI's client, and the errors that users report.
function checkTurns({ body }) {
  let open = [];
  for (const message of [...body.messages, { role: "user" }]) {
    const { role, content, tool_calls: calls, tool_call_id: id } = message;
    if (role === "tool" ? !open.includes(id) : open.length > 0) {
      const problem = "must be followed by tool messages responding to each 'tool_call_id'";
      throw refusal("results", `An assistant message with 'tool_calls' ${problem}.`);
    }
    if (role === "assistant" && (content ?? calls?.[0]) === undefined) {
      throw refusal("empty", "Invalid assistant message: content or tool_calls must be set");
    }
    open = role === "tool" ? open.filter((it) => it !== id) : (calls ?? []).map((it) => it.id);
  }
}

/** With `isStrict`, the calls of other models need the field too, although it may be empty. */
function checkThinking({ body }, isStrict) {
  for (const [at, message] of body.messages.entries()) {
    const { content, tool_calls: calls, reasoning_content: reasoning } = message;
    // Source: sipeed/picoclaw, issue 2718.
    const file = Array.isArray(content) && content.find(({ type }) => type !== "text");
    if (file) {
      const problem = `messages[${at}]: unknown variant \`${file.type}\`, expected \`text\``;
      throw refusal(
        "vision",
        `Failed to deserialize the JSON body into the target type: ${problem}`,
      );
    }
    // Source: providers/deepseek.py of pydantic-ai, after DeepSeek's guide to thinking.
    if (!calls?.length) continue;
    const [, own] = new RegExp(`^call_${body.model}_(\\d+)_`).exec(calls[0].id) ?? [];
    if (own ? reasoning !== `Thought ${own}.` : isStrict && typeof reasoning !== "string") {
      const problem =
        "The `reasoning_content` in the thinking mode must be passed back to the API.";
      throw refusal("reasoning", problem);
    }
  }
}

function* events({ id, reasoning, text, calls, usage }, { body }, thinks = false) {
  const head = { id: `chatcmpl-${id}`, object: "chat.completion.chunk", created: 1 };
  const chunk = (fields) => ({ ...head, model: body.model, choices: [], ...fields });
  const delta = (fields, end = null) =>
    chunk({ choices: [{ index: 0, delta: fields, finish_reason: end }] });
  yield delta({ role: "assistant", ...(thinks && { reasoning_content: reasoning }) });
  yield "reasoning";
  if (text) yield* [delta({ content: text }), "text"];
  for (const [index, { name, input }] of calls.entries()) {
    const call = { index, id: `call_${body.model}_${id}_${index}`, type: "function" };
    yield delta({
      tool_calls: [{ ...call, function: { name, arguments: JSON.stringify(input) } }],
    });
  }
  yield delta({}, calls.length > 0 ? "tool_calls" : "stop");
  // Source: the type of `stream_options` in OpenAI's client.
  if (body.stream_options?.include_usage) {
    const { inputTokens: input, outputTokens: output } = usage;
    const total = input + output;
    yield chunk({
      usage: { prompt_tokens: input, completion_tokens: output, total_tokens: total },
    });
  }
  yield "[DONE]";
}

const TOO_LONG = "This model's maximum context length is 8192 tokens. However, you requested more.";

export const completions = {
  model: "gpt-4o",
  hasVision: true,
  hidesReasoning: true,
  check: checkTurns,
  events,
  // Source: _model_errors.py of pydantic-ai. Compatible servers send the text without the code.
  tooLong: () => refusal("context", TOO_LONG, { code: "context_length_exceeded" }),
  limited,
};

const thinking = (model, isStrict) => ({
  model,
  hasVision: false,
  check(request) {
    checkThinking(request, isStrict);
    checkTurns(request);
  },
  events: (turn, request) => events(turn, request, true),
  tooLong: () => refusal("context", TOO_LONG),
  // Source: _base_client.py of OpenAI's client, which also reads a date. That has whole seconds.
  limited(seconds) {
    const date = new Date(Math.ceil(Date.now() / 1000 + seconds) * 1000).toUTCString();
    return refusal("rate", "Too many requests.", { status: 429, headers: { "retry-after": date } });
  },
});

/** The workers call these with the libraries' packages for DeepSeek, and for any such server. */
export const deepseek = thinking("deepseek-v4-pro", true);
export const compatible = thinking("thinker", false);
