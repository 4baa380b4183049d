import assert from "node:assert/strict";
import { test } from "node:test";

import { Chat } from "@ai-sdk/react";
import { DuetChatTransport } from "duetdb/ai";

import { gate, setUp, until, work } from "./harness.js";

const REPLY = `INSERT INTO messages (chat_id, author, reply_to, body, error)
               VALUES ($1, 'agent', $2, $3, $4)`;

/** Returns the object behind `useChat`, as a page that has just loaded would have it. */
async function load(db, ns) {
  const transport = new DuetChatTransport(db, {
    messages: `${ns}.messages`,
    tokens: `${ns}.tokens`,
  });
  return {
    transport,
    chat: new Chat({ id: "c", transport, messages: await transport.history("c") }),
  };
}

function texts(chat) {
  return chat.messages.map(
    ({ role, parts }) => `${role}: ${parts.map((part) => part.text ?? "").join("")}`,
  );
}

function answerWith(t, root, model) {
  work(t, root, async (job) => {
    const text = await job.stream(model(job), "tokens");
    job.write(REPLY, [job.row.chat_id, job.row.id, text, text === "" ? "no model" : null]);
  });
}

test("an answer is replayed after a reload, and a retry replaces its text", async (t) => {
  const { root, alice, ns } = await setUp(0, { policies: true });
  const [fail, finish] = [gate(), gate()];
  answerWith(t, root, async function* ({ attempt }) {
    yield attempt === 1 ? "A first try" : "Yes, ";
    await (attempt === 1 ? fail.then(() => assert.fail()) : finish);
    yield "I am here.";
  });
  const { chat } = await load(alice, ns);
  const sending = chat.sendMessage({ text: "Anybody?" });
  await until(() => texts(chat)[1] === "assistant: A first try");

  const [reloaded, late] = [(await load(alice, ns)).chat, (await load(alice, ns)).chat];
  const resuming = reloaded.resumeStream();
  await until(() => texts(reloaded)[1] === "assistant: A first try");
  fail.open();
  await until(() => [chat, reloaded].every((each) => texts(each)[1] === "assistant: Yes, "));
  // The same page disconnects and resumes.
  await Promise.all([chat.stop(), sending]);
  const again = chat.resumeStream();
  await until(() => chat.status === "streaming");
  finish.open();
  await Promise.all([again, resuming]);
  // The answer has come between this page's history and its resumption.
  await late.resumeStream();
  const { chat: fresh } = await load(alice, ns);
  await fresh.resumeStream();
  for (const each of [chat, reloaded, late, fresh]) {
    assert.deepEqual(texts(each), ["user: Anybody?", "assistant: Yes, I am here."]);
    assert.equal(each.status, "ready");
  }
});

test("regenerating and editing replace the stored messages, and keep the file", async (t) => {
  const { root, alice, ns } = await setUp(0, { policies: true });
  let count = 0;
  answerWith(t, root, async function* (job) {
    const { body, attachment } = job.row;
    yield `${++count} ${body} ${attachment && (await (await job.download(attachment)).text())}`;
  });
  const file = (text) => ({ type: "file", mediaType: "text/plain", url: `data:,${text}` });
  const { chat, transport } = await load(alice, ns);
  const stored = async () => texts({ messages: await transport.history("c") });
  await chat.sendMessage({ text: "a" });
  await chat.sendMessage({ text: "b", files: [file("one")] });
  await chat.regenerate();
  const expected = ["user: a", "assistant: 1 a null", "user: b", "assistant: 3 b one"];
  assert.deepEqual([texts(chat), await stored()], [expected, expected]);
  await chat.sendMessage({ text: "c", files: [file("two")], messageId: chat.messages[0].id });
  assert.deepEqual(await stored(), ["user: c", "assistant: 4 c two"]);
  assert.deepEqual(texts(chat), await stored());
});

test("the worker learns of a stop, and its error reaches the page", async (t) => {
  const { root, alice, ns } = await setUp(0, { policies: true });
  answerWith(t, root, async function* (job) {
    if (job.row.body === "fail") return;
    yield "Half";
    const sql = "SELECT 1 FROM messages WHERE id = $1 AND stopped";
    await until(async () => (await job.query(sql, [job.row.id])).rowCount);
  });
  const { chat, transport } = await load(alice, ns);
  await chat.sendMessage({ text: "fail" });
  assert.deepEqual([chat.status, chat.error.message], ["error", "no model"]);
  const sending = chat.sendMessage({ text: "long" });
  await until(() => texts(chat).at(-1) === "assistant: Half");
  await transport.stop("c");
  await sending;
  assert.equal(chat.status, "ready");
  const { rows } = await alice.sql("SELECT body FROM messages WHERE stopped");
  assert.deepEqual(rows, [{ body: "long" }]);
});
