// A program for the TypeScript SDK of 5024a059. It must keep working, so never change it.
// A model gets the history of a chat with a small and a large attachment.

import assert from "node:assert/strict";

import { convertToModelMessages, generateText } from "ai";
import { MockLanguageModelV4 } from "ai/test";
import { Client, type FileCell } from "duetdb";
import { DuetChatTransport } from "duetdb/ai";

const db = new Client();
await db.sql(`CREATE NAMESPACE attached;
  CREATE TABLE attached.messages (
    id TEXT PRIMARY KEY, chat_id TEXT, body TEXT, reply_to TEXT, attachment FILE, error TEXT)`);
const sizes = [5, 3_000_000];
for (const [at, size] of sizes.entries()) {
  const file = new File(["x".repeat(size)], "notes.txt", { type: "text/plain" });
  const insert = "INSERT INTO attached.messages VALUES ($1, 'c', 'Read', NULL, FILE('file'), NULL)";
  await db.sql(insert, [String(at)], { files: { file } });
}

const tables = { messages: "attached.messages", tokens: "attached.tokens" };
const history = await new DuetChatTransport(db, tables).history("c");
const files = history.map(({ metadata }) => (metadata as { attachment: FileCell }).attachment);
assert.deepEqual(
  files.map(({ size }) => size),
  sizes,
);

const model = new MockLanguageModelV4({ doGenerate: () => Promise.reject(new Error("reached")) });
const messages = await convertToModelMessages(history);
await assert.rejects(generateText({ model, messages }), { message: "reached" });
