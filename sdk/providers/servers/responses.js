// OpenAI's Responses, for a reasoning model. It keeps the items of complete responses only until
// the next question, because a chat can be older than the time for which OpenAI keeps them.

import { limited, refusal } from "./completions.js";
import { Refusal } from "./refusal.js";

const isReasoning = ({ type, id }) => type === "reasoning" || id?.startsWith("rs_");
const isOutput = ({ type, role, id }) =>
  role === "assistant" || type === "function_call" || /^(msg|fc)_/.test(id);

function check({ body: { input }, storedItems }) {
  for (const [at, item] of input.entries()) {
    const { type, id } = item;
    // Source: convert-to-openai-responses-input.ts of @ai-sdk/openai, on `store` and references.
    const isReference = type === "item_reference" || (isReasoning(item) && !item.encrypted_content);
    if (isReference && !storedItems.has(id)) {
      throw refusal("item", `Item with id '${id}' not found.`, { status: 404 });
    }
    // Source of both: `openai_send_reasoning_ids` in pydantic-ai, and users' reports.
    if (isReasoning(item) && !isOutput(input[at + 1] ?? {})) {
      const problem = "was provided without its required following item";
      throw refusal("following", `Item '${id}' of type 'reasoning' ${problem}.`);
    }
    const [, turn] = /^(?:msg|fc)_(\d+)/.exec(id) ?? [];
    if (turn && !input.some((other) => other.id === `rs_${turn}`)) {
      const problem = `was provided without its required 'reasoning' item: 'rs_${turn}'`;
      throw refusal("preceding", `Item '${id}' ${problem}.`);
    }
    // Source: the errors that users report.
    const has = (other) => input.some((it) => it.type === other && it.call_id === item.call_id);
    if (item.call_id && !(has("function_call") && has("function_call_output"))) {
      throw refusal("results", `No tool output found for function call ${item.call_id}.`);
    }
  }
}

const responseOf = (id, model) => ({ id, object: "response", created_at: 1, model, output: [] });

function* unnumbered({ id, reasoning, text, calls, usage }, { body, storedItems }) {
  const response = responseOf(`resp_${id}`, body.model);
  const output = [];
  const event = (type, fields) => ({
    type: `response.${type}`,
    output_index: output.length,
    ...fields,
  });
  function* done(item) {
    yield event("output_item.done", { item });
    output.push(item);
  }
  yield { type: "response.created", response: { ...response, status: "in_progress" } };

  const isEncrypted = body.include?.includes("reasoning.encrypted_content");
  const thought = { type: "reasoning", id: `rs_${id}`, summary: [] };
  const summary = { item_id: thought.id, summary_index: 0 };
  const part = { type: "summary_text", text: reasoning };
  yield event("output_item.added", { item: thought });
  yield event("reasoning_summary_part.added", { ...summary, part: { ...part, text: "" } });
  yield event("reasoning_summary_text.delta", { ...summary, delta: reasoning });
  yield event("reasoning_summary_part.done", { ...summary, part });
  yield* done({ ...thought, summary: [part], encrypted_content: isEncrypted ? btoa(id) : null });
  yield "reasoning";

  if (text) {
    const item = { type: "message", id: `msg_${id}`, role: "assistant", content: [] };
    yield event("output_item.added", { item: { ...item, status: "in_progress" } });
    yield event("output_text.delta", { item_id: item.id, content_index: 0, delta: text });
    yield "text";
    const content = [{ type: "output_text", text, annotations: [] }];
    yield* done({ ...item, status: "completed", content });
  }
  for (const [at, { name, input }] of calls.entries()) {
    const item = { type: "function_call", id: `fc_${id}_${at}`, call_id: `call_${id}_${at}`, name };
    const json = JSON.stringify(input);
    yield event("output_item.added", { item: { ...item, arguments: "" } });
    yield event("function_call_arguments.delta", { item_id: item.id, delta: json });
    yield* done({ ...item, status: "completed", arguments: json });
  }

  if (body.store !== false) for (const item of output) storedItems.add(item.id);
  const used = {
    input_tokens: usage.inputTokens,
    output_tokens: usage.outputTokens,
    total_tokens: usage.inputTokens + usage.outputTokens,
    input_tokens_details: { cached_tokens: 0 },
    output_tokens_details: { reasoning_tokens: 10 },
  };
  const completed = { ...response, status: "completed", output, usage: used };
  yield { type: "response.completed", response: completed };
}

function* numbered(events) {
  let number = 0;
  for (const it of events) yield it.type ? { ...it, sequence_number: number++ } : it;
}

export const responses = {
  model: "gpt-5",
  hasVision: true,
  check,
  events: (turn, request) => numbered(unnumbered(turn, request)),
  // Source: _model_errors.py of pydantic-ai. The error comes within a stream of status 200.
  tooLong() {
    const message = "Your input exceeds the context window of this model.";
    const { error } = refusal("context", message, { code: "context_length_exceeded" }).body;
    const response = { ...responseOf("resp_0", this.model), status: "in_progress" };
    const events = numbered([
      { type: "response.created", response },
      { type: "error", error },
      { type: "response.failed", response: { ...response, status: "failed", error } },
    ]);
    return new Refusal("context", { events: [...events] });
  },
  limited,
};
