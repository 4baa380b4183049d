// The support desk of docs/teams.md, with the objects behind `useChat` as its pages.

import assert from "node:assert/strict";
import { after, test } from "node:test";

import { Chat } from "@ai-sdk/react";
import { lastAssistantMessageIsCompleteWithApprovalResponses as sendAutomaticallyWhen } from "ai";
import { DuetChatTransport } from "duetdb/ai";

import { outline, respond } from "../behaviours/typescript/agents.js";
import { until } from "../typescript/test/harness.js";
import { provider, startDesk } from "./teams.js";

const { root, ann, mia, zoe, worker, receive, refunds } = await startDesk();
const running = worker.run({ signals: false });
after(() => (worker.stop(), worker.stop(), running));

async function open(db, id) {
  const tables = { messages: "desk.messages", tokens: "desk.tokens" };
  const transport = new DuetChatTransport(db, tables, { shared: true });
  const messages = await transport.history(id);
  const chat = new Chat({ id, transport, messages, sendAutomaticallyWhen });
  return Object.assign(chat, { transport, cancel: () => transport.stop(id) });
}

async function asked(db, id, text) {
  const chat = await open(db, id);
  await chat.sendMessage({ text });
  return chat;
}

async function assertCannotDecide(chat) {
  await respond(chat, true);
  assert.deepEqual([outline(chat), chat.status], [["approval-requested"], "error"]);
}

const jobs = (db, key, user) => db.jobs("desk.questions", key, { user });

test("a manager approves the refund of a colleague, who cannot", async () => {
  await assertCannotDecide(await asked(ann, "acme/1", "Refund 1"));
  const chat = await open(mia, "acme/1");
  await respond(chat, true);
  assert.deepEqual(outline(chat), ["output-available", "Result: approved by mia"]);
  assert.deepEqual(await refunds(1), [["acme", "ann", "mia"]]);
});

test("a manager cannot approve her own refund, and a colleague can stop it", async () => {
  await assertCannotDecide(await asked(mia, "acme/2", "Refund 2"));
  await (await open(ann, "acme/2")).cancel();
  const chat = await open(mia, "acme/2");
  assert.deepEqual([outline(chat), chat.lastMessage.metadata.stopped], [["output-denied"], true]);
  await until(async () => (await jobs(mia, "acme/2", "mia")).length === 0);
  assert.deepEqual(await refunds(2), []);
});

test("another company cannot see, stop or approve a job", async () => {
  const { id } = (await asked(ann, "acme/3", "Refund 3")).lastMessage.parts.at(-1).approval;
  const [key, own] = [["desk.questions", "acme/3"], { user: "zoe" }];
  assert.deepEqual([(await open(zoe, "acme/3")).messages, await zoe.jobs(...key, own)], [[], []]);
  assert.equal(await zoe.signal(...key, `approval:${id}`, { approved: true }, own), 0);
  assert.equal(await zoe.cancel(...key, own), 0);
  assert.equal((await asked(zoe, "acme/3", "Hi")).error.name, "PermissionDenied");
  for (const table of ["messages", "tokens", "deciders"]) {
    const first = async (db) => {
      for await (const { kind } of db.follow(`desk.${table}`)) return kind;
    };
    assert.equal(await first(zoe), "ready", table);
  }
  for (const table of ["refunds", "usage"]) {
    await assert.rejects(zoe.follow(`desk.${table}`).next(), { name: "PermissionDenied" });
  }
  await assert.rejects(zoe.sql("SELECT * FROM desk.messages"), { reason: "NOT_LISTED" });
  assert.equal((await jobs(mia, "acme/3", "mia")).length, 1);
});

test("a manager who has lost her role cannot approve", async (t) => {
  await asked(ann, "acme/4", "Refund 4");
  const become = (role) => root.sql("UPDATE desk.members SET role = $1 WHERE who = 'mia'", [role]);
  t.after(() => become("manager"));
  await become("staff");
  await assertCannotDecide(await open(mia, "acme/4"));
});

test("a mail that arrives twice waits once behind an approval", async () => {
  await asked(ann, "acme/5", "Refund 5");
  const mail = { deliveryId: "d1", thread: "5", text: "Any news?" };
  await Promise.all([receive("acme", mail), receive("acme", mail)]);
  assert.equal((await jobs(mia, "acme/5", "mia")).length, 2);
  await respond(await open(mia, "acme/5"), true);
  await until(async () => (await jobs(mia, "acme/5", "mia")).length === 0);
  const chat = await open(ann, "acme/5");
  assert.deepEqual([chat.messages.length, outline(chat)], [4, ["Hello"]]);
  assert.deepEqual(await refunds(5), [["acme", "ann", "mia"]]);
});

test("the monthly cap ends the answers of one company", async () => {
  assert.deepEqual(outline(await asked(zoe, "zenith/1", "Hi")), ["Hello"]);
  const sql = "UPDATE desk.usage SET tokens = 999999 WHERE company = 'zenith' AND tokens = 107";
  assert.equal((await root.sql(sql)).rowCount, 1);
  assert.deepEqual(outline(await asked(zoe, "zenith/1", "Hi")), ["Hello"]);
  const { error } = await asked(zoe, "zenith/1", "Hi");
  assert.equal(error.message, "Your company has used this month's tokens.");
  assert.deepEqual(outline(await asked(ann, "acme/6", "Hi")), ["Hello"]);
});

/** Returns the page of `db` after its question has failed, `other` has asked, and a redrive. */
async function redriven(db, other, id, text) {
  await root.sql("ALTER CONSUMER GROUP 'agent' ON desk.questions WITH (backoff_ms = 1)");
  provider.isDown = true;
  await asked(db, id, text);
  provider.isDown = false;
  await asked(other, id, "Hi");
  await root.sql("REDRIVE desk.dead");
  await until(async () => (await jobs(mia, id, "mia")).some(({ state }) => state === "waiting"));
  return open(db, id);
}

test("a manager cannot approve her own refund after a redrive", async () => {
  const chat = await redriven(mia, ann, "acme/8", "Refund 8");
  await assertCannotDecide(chat);
  await root.sql("INSERT INTO desk.deciders VALUES ('mia', 'acme/8', 'acme')");
  await respond(chat, true);
  assert.match(outline(chat).at(-1), /refused/);
  assert.deepEqual(await refunds(8), []);
});

test("a user who has left the company cannot stop", async (t) => {
  const chat = await asked(ann, "acme/9", "Refund 9");
  t.after(() => root.sql("INSERT INTO desk.members VALUES ('ann', 'acme', 'staff')"));
  await root.sql("DELETE FROM desk.members WHERE who = 'ann'");
  await assert.rejects(chat.cancel(), { name: "PermissionDenied" });
});

test("a new question ends a job that waits although it is marked as stopped", async () => {
  await asked(ann, "acme/10", "Refund 10");
  await until(async () => (await jobs(ann, "acme/10", "ann"))[0].state === "waiting");
  await root.sql(`UPDATE desk.messages SET stopped = true
                  WHERE chat_id = 'acme/10' AND author = 'user'`);
  assert.deepEqual(outline(await asked(ann, "acme/10", "Hi")), ["Hello"]);
});

test("a refused edit leaves the job alone", async () => {
  await asked(ann, "acme/12", "Refund 12");
  const chat = await open(mia, "acme/12");
  await chat.sendMessage({ text: "Hi", messageId: chat.messages[0].id });
  assert.equal(chat.error.name, "PermissionDenied");
  assert.deepEqual(outline(await open(ann, "acme/12")), ["approval-requested"]);
});

test("a question denies no request that its page has not shown", async (t) => {
  const chat = await open(mia, "acme/13");
  await root.sql("ALTER CONSUMER GROUP 'agent' ON desk.questions PAUSE");
  await receive("acme", { deliveryId: "d3", thread: "13", text: "Refund 13" });
  const setMessages = (update) => (chat.messages = update(chat.messages));
  t.after(chat.transport.watch(chat.id, { setMessages, resumeStream: () => chat.resumeStream() }));
  const sending = chat.sendMessage({ text: "Hi" });
  await until(async () => (await jobs(mia, chat.id, "mia")).length === 2);
  await root.sql("ALTER CONSUMER GROUP 'agent' ON desk.questions RESUME");
  await sending;
  await until(() => chat.status === "ready" && outline(chat)[0] === "approval-requested");
  await respond(chat, true);
  await until(() => outline(chat)[0] === "Hello");
  assert.deepEqual(await refunds(13), [["acme", "mailer", "mia"]]);
});

test("a question that is stopped in the queue has an empty answer", async () => {
  const chat = await asked(ann, "acme/14", "Refund 14");
  await receive("acme", { deliveryId: "d4", thread: "14", text: "Any news?" });
  await chat.cancel();
  const { parts, metadata } = (await open(mia, "acme/14")).lastMessage;
  assert.deepEqual([parts, metadata], [[], { stopped: true }]);
});

test("the rights to see and to stop a job need not agree", async () => {
  await asked(mia, "acme/7", "Refund 7");
  await receive("acme", { deliveryId: "d2", thread: "7", text: "Any news?" });
  async function marks() {
    const sql = `SELECT stopped FROM desk.messages
                 WHERE chat_id = 'acme/7' AND author = 'user' ORDER BY id`;
    return (await root.sql(sql)).rows.map(({ stopped }) => stopped);
  }
  await root.sql("DROP POLICY stops ON TOPIC desk.questions");
  await redriven(mia, ann, "acme/11", "Refund 11");
  await assert.rejects((await open(ann, "acme/11")).cancel(), { name: "PermissionDenied" });
  const chat = await open(ann, "acme/7");
  const sending = chat.sendMessage({ text: "Hi" });
  await until(async () => (await marks()).length === 3);
  await assert.rejects(chat.cancel(), { name: "PermissionDenied" });
  await sending;
  assert.deepEqual(await marks(), [false, false, true]);
  await root.sql(`DROP POLICY sees ON TOPIC desk.questions;
                  CREATE POLICY stops ON TOPIC desk.questions FOR CANCEL USING (true)`);
  await chat.cancel();
  assert.deepEqual(await marks(), [true, true, true]);
});
