// Google's `streamGenerateContent`, for Gemini 3.

import { Refusal } from "./refusal.js";

/** Google's placeholder for the signature of a call that Gemini has not made. */
const PLACEHOLDER = "skip_thought_signature_validator";

function refusal(rule, message, { code = 400, status = "INVALID_ARGUMENT", details } = {}) {
  return new Refusal(rule, { status: code, body: { error: { code, message, status, details } } });
}

const signed = ({ item }) => `signature of ${item}`;
const all = (content, field) => content?.parts.filter((part) => part[field]) ?? [];

function check({ body: { contents } }) {
  const question = contents.findLastIndex((it) => it.role === "user" && all(it, "text").length > 0);
  for (const [at, content] of contents.entries()) {
    // Source: google-gemini/gemini-cli, pull request 317.
    if (!content.parts?.length) throw refusal("empty", "contents.parts must not be empty.");
    // Source of the next two: google-gemini/gemini-cli, pull requests 16797 and 27170.
    const calls = all(content, "functionCall");
    if (calls.length !== all(contents[at + 1], "functionResponse").length) {
      const problem = "function response parts is equal to the number of function call parts";
      throw refusal("results", `Please ensure that the number of ${problem}.`);
    }
    if (calls.length === 0) continue;
    if (contents[at - 1]?.role !== "user") {
      const problem = "comes immediately after a user turn or after a function response turn";
      throw refusal("order", `Please ensure that function call turn ${problem}.`);
    }
    // Source: models/google.py of pydantic-ai, after Google's guide to thought signatures.
    const [{ functionCall, thoughtSignature: signature = "" }] = calls;
    const forms = [signature, Buffer.from(signature, "base64").toString()];
    if (at > question && !forms.includes(PLACEHOLDER) && forms[1] !== signed(functionCall.args)) {
      const problem = "Function call is missing a thought_signature in functionCall parts.";
      throw refusal("signature", problem);
    }
  }
}

function* events({ id, reasoning, text, calls, usage }) {
  const chunk = (parts, fields) => ({
    responseId: id,
    modelVersion: google.model,
    candidates: [{ index: 0, content: { role: "model", parts }, ...fields }],
  });
  yield* [chunk([{ text: reasoning, thought: true }]), "reasoning"];
  if (text) yield* [chunk([{ text }]), "text"];
  const parts = calls.map(({ name, input }) => ({ functionCall: { name, args: input } }));
  // The first call has the signature, or else a last part without text.
  parts[0] = { ...(parts[0] ?? { text: "" }) };
  parts[0].thoughtSignature = btoa(signed(calls[0]?.input ?? { item: id }));
  const usageMetadata = {
    promptTokenCount: usage.inputTokens,
    candidatesTokenCount: usage.outputTokens - 10,
    thoughtsTokenCount: 10,
    totalTokenCount: usage.inputTokens + usage.outputTokens,
  };
  yield { ...chunk(parts, { finishReason: "STOP" }), usageMetadata };
}

export const google = {
  model: "gemini-3-pro-preview",
  hasVision: true,
  check,
  events,
  // Source of both: _model_errors.py of pydantic-ai. No header has the time to wait.
  tooLong: () =>
    refusal(
      "context",
      "The input token count (1196265) exceeds the maximum number of tokens allowed (1048575).",
    ),
  limited: (seconds) =>
    refusal("rate", "You exceeded your current quota.", {
      code: 429,
      status: "RESOURCE_EXHAUSTED",
      details: [{ "@type": "type.googleapis.com/google.rpc.RetryInfo", retryDelay: `${seconds}s` }],
    }),
};
