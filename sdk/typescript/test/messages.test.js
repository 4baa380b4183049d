// Whole messages of the AI SDK, with a worker that has its own loop.

import assert from "node:assert/strict";
import { test } from "node:test";

import { Chat } from "@ai-sdk/react";
import {
  convertToModelMessages,
  jsonSchema,
  lastAssistantMessageIsCompleteWithApprovalResponses as sendAutomaticallyWhen,
  streamText,
} from "ai";
import { MockLanguageModelV4 } from "ai/test";
import { textOf } from "duetdb";
import { DuetChatTransport, toMessage, waitForApprovals } from "duetdb/ai";

import { gate, setUp, until, work } from "./harness.js";

const TABLES = { messages: "messages", tokens: "tokens" };
const REPLY = `
  INSERT INTO messages (id, chat_id, author, reply_to, body, ui_message)
  SELECT id || '-answer', chat_id, 'agent', id, $2, $3::json FROM messages WHERE id = $1
  ON CONFLICT (id) DO UPDATE SET body = excluded.body, ui_message = excluded.ui_message`;
const TOKENS_ANEW = `
  DROP TABLE tokens;
  CREATE STREAM TABLE tokens (
    question TEXT, attempt TEXT, n INT, text TEXT, chunks TEXT, PRIMARY KEY (question, attempt, n)
  ) WITH (TTL_SECONDS = 300, durable = false)`;

/** Returns the object behind `useChat`, as a page that has just loaded would have it. */
async function load(db, tables = TABLES) {
  const transport = new DuetChatTransport(db, tables);
  const [messages, data] = [await transport.history("c"), []];
  const onData = (part) => data.push(part.data);
  const chat = new Chat({ id: "c", transport, messages, sendAutomaticallyWhen, onData });
  return { transport, chat, data };
}

const plain = (value) => JSON.parse(JSON.stringify(value));

/** Returns the text or the state of each part of a message. */
function outline({ messages }, at = -1) {
  const parts = messages.at(at)?.parts.filter(({ type }) => type !== "step-start") ?? [];
  return parts.map(({ text, state, type }) => text ?? state ?? type).join(", ");
}

function respond(chat, approved) {
  const { approval } = chat.lastMessage.parts.find(({ state }) => state === "approval-requested");
  return chat.addToolApprovalResponse({ id: approval.id, approved });
}

function* say(text, type = "text") {
  yield { type: `${type}-start`, id: type };
  yield { type: `${type}-delta`, id: type, delta: text };
  yield { type: `${type}-end`, id: type };
}

/**
 * Runs an agent whose model calls its tool for "do". It awaits `hold` before each last event, and
 * `inTool` before the tool's write.
 */
function agent(t, root, { hold = () => undefined, inTool, timeoutSeconds } = {}) {
  async function* events(job, { role, content }) {
    if (role === "tool") {
      yield* say(content[0].output.type === "text" ? "Added" : "Not added");
      await hold(job);
    } else if (content[0].text === "do") {
      yield* say("I need the tool", "reasoning");
      yield { type: "tool-call", toolCallId: "call", toolName: "add", input: '{"title": "Tea"}' };
    } else {
      yield* say("Hello");
    }
    const usage = { inputTokens: {}, outputTokens: {} };
    yield {
      type: "finish",
      finishReason: { unified: role === "tool" ? "stop" : "tool-calls" },
      usage,
    };
  }
  work(t, root, async (job) => {
    const doStream = ({ prompt }) => ({ stream: ReadableStream.from(events(job, prompt.at(-1))) });
    const execute = async ({ title }) => {
      await inTool?.(job);
      job.write("INSERT INTO todos (title) VALUES ($1)", [title]);
      return "added";
    };
    const asked = { role: "user", parts: [{ type: "text", text: job.row.body }] };
    let message;
    do {
      const stored = await job.step("model", async () => {
        const result = streamText({
          model: new MockLanguageModelV4({ doStream }),
          messages: await convertToModelMessages(message ? [asked, message] : [asked]),
          tools: { add: { inputSchema: jsonSchema({ type: "object" }), execute } },
          toolApproval: { add: "user-approval" },
          onError() {},
        });
        const whole = await job.stream(result.toUIMessageStream(), "tokens", { message });
        job.write(REPLY, [job.row.id, textOf(whole), whole]);
        return whole;
      });
      message = await waitForApprovals(job, stored, { timeoutSeconds });
    } while (message);
  });
}

const todos = async (db) => (await db.sql("SELECT title FROM todos")).rows.map((row) => row.title);
const WAITING = "I need the tool, approval-requested";
const DENIED = "I need the tool, output-denied";

test("all parts arrive live and after a reload, and a retry takes back several steps", async (t) => {
  const { root, alice } = await setUp(0, { policies: true });
  const [fail, finish] = [gate(), gate()];
  const file = { type: "file", mediaType: "text/plain", url: `data:,${"😀".repeat(120_000)}` };
  async function* chunks({ attempt }) {
    yield { type: "start", messageMetadata: { attempt } };
    yield file;
    yield { type: "start-step" };
    yield* say(`Thought ${attempt}`, "reasoning");
    yield { type: "data-toast", data: attempt, transient: true };
    yield { type: "start-step" };
    yield* say(`Try ${attempt}`);
    await (attempt === 1 ? fail : finish);
    if (attempt === 1) yield { type: "error", errorText: "overloaded" };
    yield { type: "source-url", sourceId: "s", url: "https://example.com/" };
  }
  let whole;
  work(t, root, async (job) => {
    whole = await job.stream(chunks(job), "tokens");
    job.write(REPLY, [job.row.id, textOf(whole), whole]);
  });
  const { chat, data } = await load(alice);
  const sending = chat.sendMessage({ text: "Anybody?" });
  await until(() => outline(chat) === "file, Thought 1, Try 1");
  const { chat: reloaded } = await load(alice);
  const resuming = reloaded.resumeStream();
  fail.open();
  await until(() => [chat, reloaded].every((each) => outline(each) === "file, Thought 2, Try 2"));
  finish.open();
  await Promise.all([sending, resuming]);
  assert.deepEqual([whole.parts.length, whole.parts[0], data], [6, file, [1, 2]]);
  for (const each of [chat, reloaded, (await load(alice)).chat]) {
    const { parts, metadata } = plain(each.lastMessage);
    assert.deepEqual([each.status, parts, metadata], ["ready", whole.parts, { attempt: 2 }]);
  }
});

test("a question keeps its parts and metadata, but cannot choose its role", async (t) => {
  const { root, alice } = await setUp(0, { policies: true });
  agent(t, root);
  const file = (url) => ({ type: "file", mediaType: "text/plain", url });
  const rest = [{ type: "text", text: "Hi" }, file("data:,two"), { type: "data-place", data: 1 }];
  const { chat, transport } = await load(alice);
  await chat.sendMessage({ parts: [file("data:,one"), ...rest], metadata: { mood: "good" } });
  await chat.regenerate();
  const [{ parts, metadata }] = await transport.history("c");
  assert.deepEqual([parts.slice(1), metadata.mood], [rest, "good"]);
  assert.equal(parts[0].url, `data:text/plain;base64,${btoa("one")}`);
  assert.equal(await (await alice.download("messages", metadata.attachment)).text(), "one");

  const forged = { id: "x-answer", role: "assistant", parts: [] };
  await alice.sql("UPDATE messages SET ui_message = $1 WHERE author = 'user'", [forged]);
  assert.equal((await transport.history("c"))[0].role, "user");
});

test("a history has the content of its latest small attachments", async (t) => {
  const { alice } = await setUp();
  const transport = new DuetChatTransport(alice, TABLES);
  const insert = `INSERT INTO messages (id, chat_id, author, body, attachment)
                  VALUES ($1, $2, 'user', '', FILE('file'))`;
  async function inlined(chat, sizes) {
    for (const [at, size] of sizes.entries()) {
      const file = new File([Buffer.alloc(size, 255)], "f");
      await alice.sql(insert, [chat + (100 + at), chat], { files: { file } });
    }
    const history = await transport.history(chat);
    assert(history.every(({ metadata }) => metadata.attachment));
    return history.map(({ parts: [, file] }) => (file ? atob(file.url.split(",")[1]).length : 0));
  }
  const [mib, full] = [2 ** 20, Array(4).fill(2 ** 20)];
  assert.deepEqual(await inlined("large", [1, ...full, mib + 1]), [0, ...full, 0]);
  assert.deepEqual(await inlined("many", Array(33).fill(1)), [0, ...Array(32).fill(1)]);
  t.mock.method(alice, "download", () => Promise.reject(new Error("unavailable")));
  assert.deepEqual(await inlined("failed", [1]), [0]);
});

test("an attachment without a part outlives a regeneration and an edit", async (t) => {
  const { root, alice } = await setUp(0, { policies: true });
  agent(t, root);
  const file = (text) => ({ type: "file", mediaType: "text/plain", url: `data:,${text}` });
  const [size, rest] = [2 ** 20 + 1, [file("two"), { type: "text", text: "Hi" }]];
  await (await load(alice)).chat.sendMessage({ parts: [file("x".repeat(size)), ...rest] });
  const edit = (chat) => chat.sendMessage({ ...chat.messages[0], messageId: chat.messages[0].id });
  async function editParts(chat) {
    const [{ id: messageId, parts }] = chat.messages;
    await chat.sendMessage({ parts, messageId });
    await chat.regenerate();
    await chat.sendMessage({ parts, messageId });
  }
  for (const change of [() => {}, (chat) => chat.regenerate(), edit, editParts]) {
    const { chat } = await load(alice);
    await change(chat);
    const { rows } = await alice.sql("SELECT * FROM messages WHERE author = 'user'");
    const { parts, metadata } = toMessage(rows[0]);
    assert.deepEqual([chat.status, parts, metadata.attachment.size], ["ready", rest, size]);
  }
  const { chat, transport } = await load(alice);
  const metadata = { attachment: null };
  await chat.sendMessage({ text: "Hi", metadata, messageId: chat.messages[0].id });
  assert.deepEqual((await transport.history("c"))[0].metadata, metadata);
});

test("an approval outlives its tokens, and its tool writes once despite a failure", async (t) => {
  const { root, alice } = await setUp(0, { policies: true });
  const [fail, finish] = [gate(), gate()];
  let runs = 0;
  agent(t, root, { hold: () => (++runs === 1 ? fail.then(() => assert.fail()) : finish) });
  const { chat: first } = await load(alice);
  await first.sendMessage({ text: "do" });
  assert.deepEqual([first.status, outline(first)], ["ready", WAITING]);

  await root.sql(TOKENS_ANEW);
  const [{ chat }, { chat: late }] = [await load(alice), await load(alice)];
  await chat.resumeStream();
  assert.deepEqual([chat.status, outline(chat)], ["ready", WAITING]);
  assert.equal(await alice.signal("questions", "c", "approval:other", { approved: true }), 1);
  await respond(chat, true);
  const done = "I need the tool, output-available, Added";
  await until(() => outline(chat) === done);
  const { chat: reloaded } = await load(alice);
  const resuming = reloaded.resumeStream();
  await until(() => outline(reloaded) === done);
  fail.open();
  await until(() => runs === 2);
  assert.deepEqual(await todos(alice), []);
  finish.open();
  await resuming;

  // A response that comes too late changes nothing, and its page learns what has happened.
  await respond(late, false);
  const stored = plain((await load(alice)).chat.lastMessage.parts);
  for (const each of [chat, reloaded, late]) {
    await until(() => each.status === "ready" && outline(each) === done);
    assert.deepEqual(plain(each.lastMessage.parts), stored);
  }
  assert.deepEqual(await todos(alice), ["Tea"]);
});

test("a denial, a new question and an edit end the wait without the tool", async (t) => {
  const { root, alice } = await setUp(0, { policies: true });
  agent(t, root);
  const { chat } = await load(alice);
  await chat.sendMessage({ text: "do" });
  await respond(chat, false);
  await until(() => chat.status === "ready" && outline(chat) === `${DENIED}, Not added`);

  await chat.sendMessage({ text: "do" });
  await chat.sendMessage({ text: "Never mind" });
  assert.deepEqual([outline(chat, -3), outline(chat)], [`${DENIED}, Not added`, "Hello"]);

  await chat.sendMessage({ text: "do" });
  await chat.sendMessage({ text: "Hi", messageId: chat.messages.at(-2).id });
  assert.deepEqual([outline(chat), await todos(alice)], ["Hello", []]);
});

test("a request that nobody answers is denied", async (t) => {
  const { root, alice } = await setUp(0, { policies: true });
  agent(t, root, { timeoutSeconds: 0.1 });
  await (await load(alice)).chat.sendMessage({ text: "do" });
  await until(async () => outline((await load(alice)).chat) === `${DENIED}, Not added`);
});

test("a stop ends a chat whose job has not begun, waits or runs", async (t) => {
  const { root, alice, ns } = await setUp(0, { policies: true });
  const { chat, transport } = await load(alice);
  async function assertEnded(expected) {
    const { chat: reloaded } = await load(alice);
    await reloaded.resumeStream();
    for (const each of [chat, reloaded]) {
      assert.deepEqual([each.status, outline(each)], ["ready", expected]);
    }
  }
  const sending = chat.sendMessage({ text: "do" });
  await until(async () => (await transport.history("c")).length === 1);
  await Promise.all([transport.stop("c"), sending]);
  await assertEnded("");

  agent(t, root, { hold: gate });
  await chat.sendMessage({ text: "do" });
  const running = "SELECT 1 FROM system.consumer_groups WHERE topic_id = $1 AND in_flight > 0";
  await until(async () => (await root.sql(running, [`${ns}.questions`])).rowCount === 0);
  await transport.stop("c");
  await respond(chat, true);
  await until(() => chat.status === "ready" && outline(chat) === DENIED);
  await assertEnded(DENIED);
  assert.deepEqual(await todos(alice), []);

  await chat.sendMessage({ text: "do" });
  await respond(chat, true);
  await until(() => outline(chat).endsWith("Added"));
  await transport.stop("c");
  await until(async () => chat.status === "ready" && (await todos(alice)).length === 1);
  await assertEnded("I need the tool, output-available, Added");
});

/** Asks without `useChat`, and returns the text of the answer. */
async function ask(transport, text) {
  const messages = [{ id: text, role: "user", parts: [{ type: "text", text }] }];
  const chunks = await transport.sendMessages({ chatId: "c", trigger: "submit-message", messages });
  let answer = "";
  for await (const { delta = "" } of chunks) answer += delta;
  return answer;
}

const stopped = async (db) =>
  (await db.sql("SELECT body FROM messages WHERE stopped")).rows.map((row) => row.body);

test("a stop reaches a question that is being sent, and no later one", async (t) => {
  const { root, alice } = await setUp(0, { policies: true });
  const { transport } = await load(alice);
  const [first, stopping] = [ask(transport, "do"), transport.stop("c")];
  const second = ask(transport, "Hi");
  await stopping;
  assert.deepEqual([await stopped(alice), await first], [["do"], ""]);
  agent(t, root);
  assert.equal(await second, "Hello");
});

test("a stop marks no question that comes after its cancel", async (t) => {
  const { alice } = await setUp(0, { policies: true });
  const insert = "INSERT INTO messages (chat_id, author, body) VALUES ('c', 'user', $1)";
  const cancel = alice.cancel.bind(alice);
  t.mock.method(alice, "cancel", (...all) =>
    cancel(...all).finally(() => alice.sql(insert, ["after"])),
  );
  await alice.sql(insert, ["before"]);
  await (await load(alice)).transport.stop("c");
  assert.deepEqual(await stopped(alice), ["before"]);
});

test("a question that is marked but not cancelled holds up no other", async (t) => {
  const { root, alice } = await setUp(0, { policies: true });
  agent(t, root);
  const transport = new DuetChatTransport(alice, TABLES, { timeoutSeconds: 20 });
  await ask(transport, "do");
  await alice.sql("UPDATE messages SET stopped = true WHERE author = 'user'");
  assert.deepEqual([await ask(transport, "Hi"), await todos(alice)], ["Hello", []]);
});

test("a stop fails a running tool, and keeps only its earlier writes", async (t) => {
  const { root, alice } = await setUp(0, { policies: true });
  const [begun, finish] = [gate(), gate()];
  function inTool(job) {
    job.write("INSERT INTO todos (title) VALUES ('Early')");
    begun.open();
    return finish;
  }
  agent(t, root, { inTool });
  const { chat, transport } = await load(alice);
  await chat.sendMessage({ text: "do" });
  await respond(chat, true);
  await begun;
  await transport.stop("c");
  await until(async () => outline((await load(alice)).chat) === "I need the tool, output-error");
  // The page shows that before the worker has noticed the stop.
  await until(async () => (await todos(alice)).length > 0);
  finish.open();
  assert.deepEqual([await ask(transport, "Hi"), await todos(alice)], ["Hello", ["Early"]]);
});

test("a stop frees a chat whose rows were deleted during an approval", async (t) => {
  const { root, alice } = await setUp(0, { policies: true });
  agent(t, root);
  const transport = new DuetChatTransport(alice, TABLES, { timeoutSeconds: 20 });
  await ask(transport, "do");
  await alice.sql("DELETE FROM messages");
  await transport.stop("c");
  assert.deepEqual([await ask(transport, "Hi"), await todos(alice)], ["Hello", []]);
});

test("without ui_message, only the role user cancels", async () => {
  const { root, alice } = await setUp();
  await root.sql(`
    CREATE SHARED TABLE old (
      id TEXT PRIMARY KEY DEFAULT ULID(), chat_id TEXT, body TEXT, reply_to TEXT, stopped BOOLEAN
    );
    ALTER TOPIC questions ADD SOURCE old ON INSERT KEY (chat_id);
    ALTER TABLE messages DROP COLUMN ui_message`);
  await root.sql("INSERT INTO old (chat_id, body) VALUES ('c', 'Hi')");
  await root.sql("PUBLISH INTO questions (key, payload) VALUES ('c', '{}')");
  await new DuetChatTransport(root, { ...TABLES, messages: "old" }).stop("c");
  assert.deepEqual((await root.sql("SELECT stopped FROM old")).rows, [{ stopped: true }]);
  assert.notEqual(await root.cancel("questions", "c"), 0);

  await alice.sql("INSERT INTO messages (chat_id, author, body) VALUES ('c', 'user', 'Hi')");
  await new DuetChatTransport(alice, TABLES).stop("c");
  assert.equal(await alice.cancel("questions", "c"), 0);
});

test("only the default topic may be missing", async () => {
  const { root, alice } = await setUp(0, { policies: true });
  await root.sql("DROP TOPIC questions");
  await (await load(alice)).transport.stop("c");
  const { transport } = await load(alice, { ...TABLES, topic: "questions" });
  await assert.rejects(transport.stop("c"), { retryable: false });
});
