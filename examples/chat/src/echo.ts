// Stands in for a model. It repeats the question, or calls the tool for "todo: …".

import { randomUUID } from "node:crypto";

import { simulateReadableStream, type LanguageModel } from "ai";

type Model = Extract<LanguageModel, { specificationVersion: "v4" }>;
type Call = Parameters<Model["doStream"]>[0];
type Stream = Awaited<ReturnType<Model["doStream"]>>["stream"];
type Event = Stream extends ReadableStream<infer Each> ? Each : never;

const NONE = undefined;
const USAGE = {
  inputTokens: { total: NONE, noCache: NONE, cacheRead: NONE, cacheWrite: NONE },
  outputTokens: { total: NONE, text: NONE, reasoning: NONE },
};

export const echo = standIn(respond);

/** Stands in for the model that writes titles. It returns the first words of the question. */
export const echoTitle = standIn(({ prompt }) => say(said(prompt).split(/\s+/, 6).join(" ")));

function standIn(answer: (call: Call) => Event[]): Model {
  return {
    specificationVersion: "v4",
    provider: "example",
    modelId: "echo",
    supportedUrls: {},
    doGenerate: () => Promise.reject(new Error("the echo only streams")),
    doStream(call) {
      const events = answer(call);
      const unified = events[0]?.type === "tool-call" ? "tool-calls" : "stop";
      events.push({ type: "finish", finishReason: { unified, raw: NONE }, usage: USAGE });
      const stream = simulateReadableStream({ chunks: events, chunkDelayInMs: 50 });
      return Promise.resolve({ stream });
    },
  };
}

/** Returns the text of the last message, if that is the user's. */
function said(prompt: Call["prompt"]): string {
  const last = prompt.at(-1);
  const parts = last?.role === "user" ? last.content : [];
  return parts.map((part) => (part.type === "text" ? part.text : "(an image)")).join(" ");
}

function respond({ prompt, tools }: Call): Event[] {
  const last = prompt.at(-1);
  if (last?.role === "tool") {
    const isDone = last.content.some((part) => "output" in part && part.output.type === "text");
    return say(isDone ? "It is on your list." : "I have not added it.");
  }
  const title = /^todo: *(.+)/i.exec(said(prompt))?.[1];
  if (title && tools?.length) {
    const input = JSON.stringify({ title });
    return [{ type: "tool-call", toolCallId: randomUUID(), toolName: "add_todo", input }];
  }
  return say(`No model is configured, so I only echo. You wrote: ${said(prompt).slice(0, 2000)}`);
}

function say(text: string): Event[] {
  const id = "text";
  const words = text.split(/(?<=\s)/).map((delta): Event => ({ type: "text-delta", id, delta }));
  return [{ type: "text-start", id }, ...words, { type: "text-end", id }];
}
