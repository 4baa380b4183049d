// Compares the handling of chunks with that of the package `ai`. These tests need no cluster.

import assert from "node:assert/strict";
import { test } from "node:test";

import { readUIMessageStream, simulateReadableStream } from "ai";
import { currentMessage } from "duetdb";

import { ChunkWriter } from "../dist/chat/chunks.js";
import { LineWriter } from "../dist/lines.js";

const providerMetadata = { test: { signature: "s" } };
const call = (toolCallId, more) => ({ toolCallId, toolName: "look", ...more });
const CHUNKS = [
  { type: "start", messageId: "m", messageMetadata: { usage: { in: 1 } } },
  { type: "start-step" },
  { type: "reasoning-start", id: "r" },
  { type: "reasoning-delta", id: "r", delta: "Let me " },
  { type: "text-start", id: "t" },
  { type: "reasoning-delta", id: "r", delta: "see", providerMetadata },
  { type: "reasoning-end", id: "r" },
  { type: "text-delta", id: "t", delta: "One\n" },
  { type: "text-delta", id: "t", delta: "two" },
  { type: "text-end", id: "t", citations: [{ source: "s" }] },
  { type: "data-progress", id: "p", data: 1 },
  { type: "data-toast", data: "hi", transient: true },
  { type: "tool-input-start", ...call("a", { title: "Look" }) },
  { type: "tool-input-delta", toolCallId: "a", inputTextDelta: '{"at":' },
  { type: "tool-input-delta", toolCallId: "a", inputTextDelta: "1}" },
  { type: "tool-input-available", ...call("a", { input: { at: 1 }, providerMetadata }) },
  { type: "tool-output-available", toolCallId: "a", output: 1, preliminary: true },
  { type: "tool-output-available", toolCallId: "a", output: 2, providerMetadata },
  { type: "tool-input-available", ...call("b", { input: {}, dynamic: true }) },
  { type: "tool-approval-request", toolCallId: "b", approvalId: "B", reason: "?", signature: "s" },
  { type: "tool-input-error", ...call("c", { input: "{", errorText: "bad" }) },
  { type: "finish-step" },
  { type: "start-step" },
  { type: "text-start", id: "t" },
  { type: "text-delta", id: "t", delta: "Taken back" },
  { type: "reset-step" },
  { type: "tool-approval-response", approvalId: "B", approved: false, reason: "no" },
  { type: "tool-output-denied", toolCallId: "b" },
  { type: "tool-input-available", ...call("a", { input: {}, providerExecuted: true }) },
  { type: "tool-output-error", toolCallId: "a", errorText: "failed" },
  { type: "data-progress", id: "p", data: 2 },
  { type: "source-url", sourceId: "s", url: "https://example.com/", title: "Example" },
  { type: "source-document", sourceId: "d", mediaType: "text/plain", title: "Notes" },
  { type: "file", mediaType: "text/plain", url: "data:,content" },
  { type: "custom", kind: "test.mark", providerMetadata },
  { type: "finish", messageMetadata: { usage: { out: 2 } } },
];

/** Returns the message that `ai` builds, as JSON. It parses unfinished inputs, which are left out. */
async function read(chunks) {
  // The last chunk makes it yield a `step-start` at the end.
  const start = { type: "start", messageId: "m" };
  const all = structuredClone([start, ...chunks, start]);
  const stream = simulateReadableStream({
    chunks: all,
    initialDelayInMs: null,
    chunkDelayInMs: null,
  });
  let message;
  for await (message of readUIMessageStream({ stream, terminateOnError: true }));
  for (const part of message.parts) if (part.state === "input-streaming") delete part.input;
  return JSON.parse(JSON.stringify(message));
}

function build(chunks) {
  const writer = new LineWriter();
  for (const chunk of chunks) writer.add(chunk);
  return writer;
}

test("each prefix of a stream gives the same message as in ai, and so do its chunks", async () => {
  const live = [];
  const follower = new ChunkWriter((chunk) => live.push(chunk));
  for (let count = 1; count <= CHUNKS.length; count += 1) {
    const expected = await read(CHUNKS.slice(0, count));
    const { message } = build(CHUNKS.slice(0, count));
    assert.deepEqual(message, expected);
    const replay = [];
    new ChunkWriter((chunk) => replay.push(chunk)).show(message);
    follower.show(message);
    assert.deepEqual([await read(replay), await read(live)], [expected, expected]);
  }
  assert.equal(live.filter(({ type }) => type === "reset-step").length, 1);
});

test("a repaired call gets the name of its tool", async () => {
  for (const dynamic of [undefined, true]) {
    const chunks = [
      CHUNKS[0],
      { type: "tool-input-start", ...call("a", { toolName: "Lok", dynamic }) },
      { type: "tool-input-available", ...call("a", { input: {}, dynamic }) },
    ];
    assert.deepEqual(build(chunks).message, await read(chunks));
  }
});

test("adjacent deltas share a line, and a row can end anywhere", () => {
  const writer = build(CHUNKS);
  const lines = writer.take();
  assert.match(lines, /"One\\ntwo"/);
  assert.match(lines, /"\{\\"at\\":1\}"/);
  const rows = lines.match(/.{1,50}/gs).map((chunks, n) => {
    return { question: "q", attempt: "a", n, text: "", chunks };
  });
  assert.deepEqual(currentMessage(rows, "q"), writer.message);
  assert.deepEqual(currentMessage(rows.slice(0, 1), "q").parts, []);
});

test("an error, a foreign chunk and a chunk without its part fail the stream", () => {
  assert.throws(() => build([{ type: "error", errorText: "overloaded" }]), /overloaded/);
  assert.throws(() => build([{ type: "text-delta", id: "t", text: "a" }]), /toUIMessageStream/);
  assert.throws(() => build([{ type: "tool-output-denied", toolCallId: "a" }]), /`message`/);
});
