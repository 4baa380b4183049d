// Helpers for the tests of `chatAgent`: the local provider, and a page.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";

import { createOpenAICompatible } from "@ai-sdk/openai-compatible";
import { Chat } from "@ai-sdk/react";
import { lastAssistantMessageIsCompleteWithApprovalResponses as sendAutomaticallyWhen } from "ai";
import { DuetChatTransport } from "duetdb/ai";

import { until } from "./support.js";

export const tables = { messages: "messages", tokens: "tokens" };
export const ADD = "INSERT INTO todos (title) VALUES ($1)";

export const modelAt = (url) =>
  createOpenAICompatible({ name: "test", baseURL: `${url}/v1` })("test");

/** Starts provider.js. `control` calls one of its routes for tests. */
export async function startProvider() {
  const program = fileURLToPath(new URL("provider.js", import.meta.url));
  const child = spawn(process.execPath, [program], { stdio: ["pipe", "pipe", "inherit"] });
  const [url] = await once(createInterface(child.stdout), "line");
  async function control(route, question, fields) {
    const body = JSON.stringify({ question, ...fields });
    return (await fetch(`${url}/${route}`, { method: "POST", body })).json();
  }
  return { url, control, stop: () => void child.stdin.end() };
}

/** Returns the object behind `useChat`, as a page that has just loaded would have it. */
export async function load(db, id = "c", options = {}) {
  const transport = new DuetChatTransport(db, tables, options);
  const messages = await transport.history(id);
  return { transport, chat: new Chat({ id, transport, messages, sendAutomaticallyWhen }) };
}

const visible = ({ parts }) => parts.filter(({ type }) => type !== "step-start");

/** Returns the text or the state of each part of the last message. */
export function outline(chat) {
  return visible(chat.lastMessage).map(({ text, state }) => text?.trim() ?? state);
}

/** Responds to the requests for approval in their order, and waits until the answer pauses. */
export async function respond(chat, ...responses) {
  const requests = chat.lastMessage.parts.filter(({ state }) => state === "approval-requested");
  assert.equal(requests.length, responses.length);
  for (const [at, approved] of responses.entries()) {
    await chat.addToolApprovalResponse({ id: requests[at].approval.id, approved });
  }
  await until(
    () => /ready|error/.test(chat.status) && !outline(chat).includes("approval-responded"),
  );
}

export async function assertEqualsReload(db, chat) {
  const view = (it) => [visible(it), it.metadata?.stopped, it.metadata?.finishReason];
  const shown = ({ messages }) => JSON.parse(JSON.stringify(messages.map(view)));
  assert.deepEqual(shown(chat), shown((await load(db, chat.id)).chat));
}

export async function todos(db) {
  return (await db.sql("SELECT title FROM todos ORDER BY title")).rows.map(({ title }) => title);
}
