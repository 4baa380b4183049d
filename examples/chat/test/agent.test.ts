// Tests the agent against a real node, with the echo as its model.

import assert from "node:assert/strict";
import { test } from "node:test";

import { isToolUIPart, type UIMessage } from "ai";
import type { Client } from "duetdb";
import { DuetChatTransport, transportStatements } from "duetdb/ai";

import { agent } from "../src/agent.js";
import { echo } from "../src/echo.js";
import { TABLES } from "../src/shared.js";
import { startDuet } from "./duet.js";

// Users can run only the statements of the allow list.
const ASK = `INSERT INTO chat.messages (chat_id, author, body, attachment)
  VALUES ('chat', 'user', $1, NULL) RETURNING id`;

async function lastAnswer(db: Client): Promise<UIMessage["parts"]> {
  const messages = await new DuetChatTransport(db, TABLES).history("chat");
  return messages.at(-1)?.parts ?? [];
}

void test("the tool runs once the user has approved it", async (t) => {
  const account = await startDuet(t);
  const [alice, service] = [await account("alice"), await account("tester", "service")];
  const work = (): Promise<void> =>
    service.worker("chat.questions", "agent", agent(echo)).runUntilIdle();
  const todos = async (): Promise<number> =>
    (await service.sql("SELECT * FROM chat.todos", [], { asUser: "alice" })).rowCount;

  await alice.sql(ASK, ["todo: Buy milk"]);
  await work();
  const call = (await lastAnswer(alice)).find(isToolUIPart);
  assert.equal(call?.state, "approval-requested");
  assert.equal(await todos(), 0);

  const name = `approval:${call.approval.id}`;
  await alice.signal("chat.questions", "chat", name, { approved: true }, { user: "alice" });
  await work();
  const text = (await lastAnswer(alice)).findLast((part) => part.type === "text");
  assert.equal(text?.text, "It is on your list.");
  assert.equal(await todos(), 1);
});

void test("users can run the transport's statements, and no others", async (t) => {
  const account = await startDuet(t);
  const [alice, admin] = [await account("alice"), await account("admin", "dba")];
  const list = "SELECT name, statement FROM system.allowed_statements ORDER BY name";
  const allowed = async (): Promise<string[]> =>
    (await admin.sql<{ name: string; statement: string }>(list)).rows.map(
      ({ name, statement }) => `${name}: ${statement.replace(/\s+/g, " ")}`,
    );
  const migrated = await allowed();
  await admin.sql(transportStatements(TABLES));
  assert.deepEqual(migrated, await allowed(), "put transportStatements(TABLES) into a migration");
  await assert.rejects(alice.sql("SELECT * FROM chat.todos"), { reason: "NOT_LISTED" });
});
