// Asks a server with OpenAI's interface for an answer, or echoes if none is configured.

import { setTimeout as pause } from "node:timers/promises";

import { Reject, RetryLater } from "duetdb";
import { EventSourceParserStream } from "eventsource-parser/stream";

export type Part =
  { type: "text"; text: string } | { type: "image_url"; image_url: { url: string } };

export interface Turn {
  role: "user" | "assistant";
  content: string | Part[];
}

interface Chunk {
  choices?: { delta?: { content?: string | null }; finish_reason?: string | null }[];
  error?: unknown;
}

const { OPENAI_BASE_URL: baseUrl, OPENAI_API_KEY: apiKey, OPENAI_MODEL } = process.env;
/** The name of the model, or null if there is none. */
export const model = baseUrl ? OPENAI_MODEL || "default" : null;

/** Yields the tokens of the answer to the last turn. */
export function answer(turns: Turn[], signal: AbortSignal): AsyncGenerator<string> {
  return baseUrl ? complete(baseUrl, turns, signal) : echo(turns, signal);
}

async function* echo(turns: Turn[], signal: AbortSignal): AsyncGenerator<string> {
  const content = turns.at(-1)?.content ?? "";
  const parts = typeof content === "string" ? [{ type: "text", text: content } as const] : content;
  const said = parts.map((part) => (part.type === "text" ? part.text : "(an image)")).join(" ");
  const text = `No model is configured, so I only echo. You wrote: ${said.slice(0, 2000)}`;
  for (const word of text.split(/(?<=\s)/)) {
    yield word;
    await pause(50, undefined, { signal });
  }
}

async function* complete(url: string, turns: Turn[], signal: AbortSignal): AsyncGenerator<string> {
  const response = await fetch(`${url.replace(/\/$/, "")}/chat/completions`, {
    method: "POST",
    headers: {
      "Content-Type": "application/json",
      ...(apiKey && { Authorization: `Bearer ${apiKey}` }),
    },
    body: JSON.stringify({ model, messages: turns, stream: true }),
    signal,
  });
  if (!response.ok || !response.body) {
    // The user sees the error, so keep the provider's details in the log.
    console.error("the model's server responded:", JSON.stringify(await response.text()));
    const wait = Number(response.headers.get("Retry-After"));
    if (response.status === 429 && wait > 0) throw new RetryLater(wait);
    const message = `the model's server responded with HTTP ${response.status}`;
    throw response.status < 500 && response.status !== 429
      ? new Reject(message)
      : new Error(message);
  }
  const text = response.body.pipeThrough(new TextDecoderStream());
  for await (const { data } of text.pipeThrough(new EventSourceParserStream())) {
    if (data === "[DONE]") return;
    const { choices, error } = JSON.parse(data) as Chunk;
    if (error) throw new Error("the model failed during its answer", { cause: error });
    yield choices?.[0]?.delta?.content ?? "";
    if (choices?.[0]?.finish_reason) return;
  }
  throw new Error("the model's answer broke off");
}
