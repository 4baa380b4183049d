// The behaviours of `chatAgent` without crashes.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, describe, test } from "node:test";

import { tool } from "ai";
import { MockLanguageModelV4 } from "ai/test";
import { Client, Reject } from "duetdb";
import { chatAgent, DuetChatTransport, waitForApprovals } from "duetdb/ai";
import { z } from "zod";

import {
  ADD,
  assertEqualsReload,
  load,
  modelAt,
  outline,
  respond,
  startProvider,
  tables,
  todos,
} from "./agents.js";
import { finished } from "./mocks.js";
import { ask, drain, group, proxy, refuseSpawn, setUp, TASKS, until, work } from "./support.js";

const { url, control, stop } = await startProvider();
const model = modelAt(url);
const script = (...turns) => `script ${JSON.stringify(turns)}`;
const anyInput = (execute) => ({ inputSchema: z.looseObject({}), execute });
const add = anyInput(({ title }, { context }) => context.job.write(ADD, [title]));
const DONE = { text: "Done" };

async function start(t, options) {
  const app = await setUp(0, { policies: true });
  work(t, app.root, chatAgent({ tables, model, ...options }));
  return { ...app, ...(await load(app.alice)) };
}

async function lastPrompt(question) {
  return (await control("requests", question)).at(-1).messages;
}

describe("agents", { concurrency: 3, timeout: 120_000 }, () => {
  after(stop);

  test("each_call_of_a_turn_has_its_own_approval", async (t) => {
    const statuses = {
      yes: "user-approval",
      no: "user-approval",
      auto: "approved",
      never: "denied",
    };
    const toolApproval = { add: ({ title }) => statuses[title] };
    const { alice, chat } = await start(t, { tools: { add }, toolApproval });
    const calls = [...Object.keys(statuses), "free"].map((title) => ["add", { title }]);
    await chat.sendMessage({ text: script({ calls }, DONE) });
    assert.deepEqual(await todos(alice), ["auto", "free"]);
    await respond(chat, true, false);
    const [ran, denied] = ["output-available", "output-denied"];
    assert.deepEqual(outline(chat), [ran, denied, ran, denied, ran, "Done"]);
    assert.deepEqual(await todos(alice), ["auto", "free", "yes"]);
    await assertEqualsReload(alice, chat);
  });

  test("an_open_page_gets_the_messages_of_others (beside a request for approval)", async (t) => {
    const toolApproval = { add: "user-approval" };
    const { root, ns, alice } = await start(t, { tools: { add }, toolApproval });
    const note = "INSERT INTO messages (chat_id, author, body) VALUES ('c', 'agent', 'Hi')";
    async function asked(title) {
      const text = script({ calls: [["add", { title }]] }, DONE);
      await (await load(alice)).chat.sendMessage({ text });
      await root.sql(note, [], { asUser: ns });
      return (await load(alice)).chat;
    }
    await respond(await asked("approved"), true);
    const chat = await asked("ignored");
    await chat.sendMessage({ text: "Next" });
    assert.equal(chat.messages.at(-3).parts[1].state, "output-denied");
    assert.deepEqual(await todos(alice), ["approved"]);
  });

  test("a_tool_has_its_own_steps_and_waits", async (t) => {
    const [keys, seat] = [[], { late: { seconds: 600 }, free: { signal: "seat" } }];
    async function execute({ at }, { context: { job, idempotencyKey } }) {
      keys.push(idempotencyKey);
      await job.step("reserve", () => job.write(ADD, [`reserved ${at.getUTCFullYear()}`]));
      // This failure must not change the name of any wait outside of this call.
      await job.step("optional", assert.fail).catch(String);
      job.write(ADD, [await job.race("seat", seat).then(({ value }) => value.value)]);
      return (await job.query("SELECT 1::bigint AS n")).rows;
    }
    const inputSchema = z.object({ at: z.string().transform((text) => new Date(text)) });
    const { root, ns, alice, chat } = await start(t, { tools: { book: { inputSchema, execute } } });
    const calls = ["2001", "2002"].map((at) => ["book", { at }]);
    const sending = chat.sendMessage({ text: script({ calls }, DONE) });
    for (const runs of [1, 3]) {
      await until(async () => keys.length === runs && (await group(root, ns)).in_flight === 0n);
      await alice.signal("questions", "c", "seat", `seat ${runs}`);
    }
    await sending;
    assert.deepEqual(await todos(alice), ["reserved 2001", "reserved 2002", "seat 1", "seat 3"]);
    assert.deepEqual(
      keys.map((key) => keys.indexOf(key)),
      [0, 0, 2, 2],
    );
    assert.deepEqual(chat.lastMessage.parts[1].output, [{ n: "1" }]);
  });

  test("a_full_family_costs_no_attempt (in a tool)", async (t) => {
    const { root, ns, alice } = await setUp(0, { policies: true });
    await root.sql(TASKS);
    const attempts = [];
    const full = await proxy(t, ({ body, response }) => {
      if (attempts.length === 1 && body.includes("SPAWN")) refuseSpawn(response);
    });
    const research = anyInput((_, { context: { job } }) => {
      attempts.push(job.attempt);
      return job.spawn("research", "tasks", "agent", {});
    });
    const db = new Client(full.url, { namespace: ns });
    work(t, db, chatAgent({ tables, model, tools: { research } }));
    const { chat } = await load(alice);
    await chat.sendMessage({ text: script({ calls: [["research", {}]] }, DONE) });
    assert.deepEqual([...attempts, ...outline(chat)], [1, 1, "output-available", "Done"]);
  });

  test("a_tool_has_its_own_steps_and_waits (and children)", async (t) => {
    const research = anyInput(async ({ topics }, { context: { job } }) => {
      const spawn = (topic) => job.spawn("research", "tasks", "agent", { topic });
      return job.join(await Promise.all(topics.map(spawn)), { timeoutSeconds: 600 });
    });
    const { root, alice, chat, transport } = await start(t, { tools: { research } });
    await root.sql(TASKS);
    let endless;
    function child(job) {
      if (job.row.topic === "bad") throw new Reject("no sources");
      if (job.row.topic === "endless") return ((endless = job), until(() => job.cancelled));
      job.write(ADD, [job.parent.name]);
      return job.row.topic.toUpperCase();
    }
    work(t, root, child, { topic: "tasks" });
    const call = (...topics) => ["research", { topics }];
    await chat.sendMessage({ text: script({ calls: [call("bad"), call("a", "b")] }, DONE) });
    assert.deepEqual(outline(chat), ["output-error", "output-available", "Done"]);
    assert.match(chat.lastMessage.parts[1].errorText, /no sources/);
    assert.deepEqual(chat.lastMessage.parts[2].output, ["A", "B"]);
    assert.deepEqual(await todos(alice), ["tool:call_0_1/research", "tool:call_0_1/research#2"]);
    await assertEqualsReload(alice, chat);

    const sending = chat.sendMessage({ text: script({ calls: [call("endless")] }, DONE) });
    await until(() => endless);
    await Promise.all([transport.stop("c"), sending, until(() => endless.cancelled)]);
  });

  test("a_slow_tool_does_not_fail_the_chat", async (t) => {
    const slow = anyInput((_, { job }) => job.waitFor("go"));
    const { alice, chat } = await start(t, { tools: { slow } });
    const sending = chat.sendMessage({ text: script({ calls: [["slow", {}]] }, DONE) });
    await until(async () => (await load(alice)).chat.messages.length === 2);
    const { chat: hasty } = await load(alice, "c", { timeoutSeconds: 0.1 });
    const resuming = hasty.resumeStream();
    // This chat has no worker, so its timeout shows that the shorter one has passed.
    const { chat: clock } = await load((await setUp()).alice, "c", { timeoutSeconds: 0.5 });
    await clock.sendMessage({ text: "Anybody?" });
    assert.deepEqual([clock.status, hasty.status], ["error", "streaming"]);
    await Promise.all([alice.signal("questions", "c", "go"), sending, resuming]);
  });

  test("a_slow_tool_does_not_fail_the_chat (of another reader)", async () => {
    const { root, ns, alice } = await setUp();
    await root.sql(`
      CREATE TABLE posts (id TEXT PRIMARY KEY, chat_id TEXT, author TEXT, body TEXT, reply_to TEXT,
        error TEXT, stopped BOOLEAN, ui_message JSON);
      CREATE TABLE words (question TEXT, attempt TEXT, n INT, text TEXT, chunks TEXT,
        PRIMARY KEY (question, attempt, n));
      GRANT SELECT ON posts TO ROLE user;
      ALTER TOPIC ${ns}.questions ADD SOURCE posts ON INSERT WHERE author = 'user' KEY (chat_id)`);
    const shared = { messages: "posts", tokens: "words" };
    const insert = "INSERT INTO posts (id, chat_id, author, body) VALUES ('1', 'c', 'user', $1)";
    await root.sql(insert, [script({ calls: [["slow", {}]] })]);
    const slow = anyInput((_, { job }) => job.waitFor("go"));
    await drain(root, chatAgent({ tables: shared, model, tools: { slow } }));
    const [, { parts, metadata }] = await new DuetChatTransport(alice, shared).history("c");
    assert.deepEqual([parts.at(-1).state, metadata.error], ["input-available", null]);
  });

  test("the_result_of_a_tool_can_have_bytes", async (t) => {
    const read = anyInput(async (_, { job }) => {
      const { rows } = await job.query("SELECT $1::bytea AS b, 7::bigint AS n", ["\\x00ff"]);
      return [...rows, Buffer.of(1)];
    });
    const { alice, chat } = await start(t, { tools: { read } });
    await chat.sendMessage({ text: script({ calls: [["read", {}]] }, DONE) });
    const { output } = chat.lastMessage.parts.find(({ type }) => type === "tool-read");
    assert.deepEqual(output, [{ b: "\\x00ff", n: "7" }, "\\x01"]);
    await assertEqualsReload(alice, chat);
  });

  test("a_failed_tool_gives_the_model_another_turn", async (t) => {
    let runs = 0;
    const writing = (then) => anyInput((_, { job }) => (job.write(ADD, [`${++runs}`]), then(job)));
    const tools = {
      strict: { inputSchema: z.object({ n: z.number() }), execute: assert.fail },
      throws: writing(() => assert.fail("sold out")),
      refused: writing((job) => job.write(ADD, [null])),
      large: writing(() => "a".repeat(2 ** 20)),
    };
    const { alice, chat } = await start(t, { tools });
    const calls = [["strict", "text"], ...["unknown", ...Object.keys(tools)].map((it) => [it, {}])];
    const text = script({ calls }, DONE);
    await chat.sendMessage({ text });
    assert.deepEqual(outline(chat), [...Array(6).fill("output-error"), "Done"]);
    assert.deepEqual([runs, await todos(alice)], [3, []]);
    assert.match((await lastPrompt(text)).at(-3).content, /sold out/);
    await assertEqualsReload(alice, chat);
  });

  test("a_failed_tool_gives_the_model_another_turn (while its worker stops)", async (t) => {
    const { root, alice } = await setUp(0, { policies: true });
    let runs = 0;
    const pay = anyInput(() => [(runs += 1), worker.stop(), assert.fail("declined")]);
    const agent = chatAgent({ tables, model, tools: { pay } });
    const { worker, running } = work(t, root, agent, { concurrency: 1 });
    await ask(alice, script({ calls: [["pay", {}]] }, DONE));
    await running;
    await drain(root, agent);
    const [{ body }] = (await alice.sql("SELECT body FROM messages WHERE author = 'agent'")).rows;
    assert.deepEqual([runs, body], [1, "Done"]);
  });

  test("the_last_attempt_of_an_agent_stores_its_error", async (t) => {
    const toolApproval = { add: "user-approval" };
    const { root, ns, alice, chat, transport } = await start(t, { tools: { add }, toolApproval });
    const text = script({ calls: [["add", { title: "paid" }]] }, DONE);
    await control("fault", text, { turn: 1, fault: "503", times: 3 });
    await chat.sendMessage({ text });
    await respond(chat, true);
    assert.equal(chat.error.message, "the model's server responded with HTTP 503");
    assert.deepEqual(outline(chat), ["output-available"]);
    await assertEqualsReload(alice, chat);

    await until(async () => (await group(root, ns)).dead_lettered === 1n);
    await root.sql(`REDRIVE ${ns}.dead`);
    await until(async () => outline((await load(alice)).chat).at(-1) === "Done");
    assert.deepEqual(await todos(alice), ["paid"]);
    const setMessages = (update) => (chat.messages = update(chat.messages));
    t.after(transport.watch("c", { setMessages, resumeStream: chat.resumeStream }));
    await until(() => chat.status === "ready");
    assert.deepEqual([chat.error, outline(chat)], [undefined, ["output-available", "Done"]]);
  });

  test("an_agent_skips_a_question_that_needs_no_answer", async () => {
    const { root, ns, alice } = await setUp(0, { policies: true });
    const worker = () =>
      root.worker(`${ns}.questions`, "agent", chatAgent({ tables, model, tools: { add } }));
    const finish = () =>
      until(async () => (await worker().runUntilIdle(), (await group(root, ns)).lag === 0n));
    const sql = "INSERT INTO messages (chat_id, author, body) VALUES ($1, 'user', $2)";
    const send = (title) => alice.sql(sql, [title, script({ calls: [["add", { title }]] }, DONE)]);
    await send("answered");
    await finish();
    await Promise.all(["stopped", "deleted"].map(send));
    await alice.sql("UPDATE messages SET stopped = true WHERE chat_id = 'stopped'");
    await alice.sql("DELETE FROM messages WHERE chat_id = 'deleted'");
    await root.sql(`RESET CONSUMER GROUP 'agent' ON ${ns}.questions TO EARLIEST`);
    await finish();
    assert.deepEqual(await todos(alice), ["answered"]);
    assert.deepEqual(outline((await load(alice, "answered")).chat), ["output-available", "Done"]);
  });

  test("a_refused_approval_can_be_given_again", async (t) => {
    const toolApproval = { add: "user-approval" };
    const { root, ns, alice, chat, transport } = await start(t, { tools: { add }, toolApproval });
    const admit = (value) =>
      root.sql(`ALTER CONSUMER GROUP 'agent' ON ${ns}.questions WITH (user_signals = ${value})`);
    await chat.sendMessage({ text: script({ calls: [["add", { title: "paid" }]] }, DONE) });
    let shows = 0;
    const setMessages = (update) => ([chat.messages, shows] = [update(chat.messages), shows + 1]);
    t.after(transport.watch("c", { setMessages, resumeStream: chat.resumeStream }));
    await until(() => shows > 0);
    await admit(false);
    await respond(chat, true);
    assert.equal(chat.error.code, "PERMISSION_DENIED");
    assert.deepEqual(outline(chat), ["approval-requested"]);
    await assertEqualsReload(alice, chat);
    await admit(true);
    await chat.addToolApprovalResponse({
      id: chat.lastMessage.parts.at(-1).approval.id,
      approved: true,
    });
    await until(() => outline(chat).at(-1) === "Done" && chat.status === "ready");
    assert.deepEqual(await todos(alice), ["paid"]);
  });

  test("an_agent_ends_a_model_that_does_not_finish", async (t) => {
    const half = [
      { type: "text-start", id: "t" },
      { type: "text-delta", id: "t", delta: "Take 2" },
    ];
    const streaming = (parts) =>
      new MockLanguageModelV4({ doStream: () => ({ stream: ReadableStream.from(parts) }) });
    // The packages of most providers report a stream without a finish like this.
    const interrupted = { ...finished(), finishReason: { unified: "interrupted" } };
    const cut = { cut: streaming(half), interrupted: streaming([...half, interrupted]) };
    const choose = ({ row }) => cut[row.body] ?? model;
    const { alice, chat } = await start(t, { model: choose, tools: { add }, maxTurns: 3 });
    await chat.sendMessage({ text: script({ calls: [["add", { title: "again" }]] }) });
    assert.match(chat.error.message, /after 3 turns/);
    assert.deepEqual(await todos(alice), ["again", "again"]);
    const broken = ["error", "abort"].map((finish) => script({ text: "Take 2", finish }));
    for (const text of [...Object.keys(cut), ...broken]) {
      await chat.sendMessage({ text });
      assert.deepEqual([chat.error?.message, outline(chat)], ["the model has failed", []]);
    }
    await chat.sendMessage({ text: "Next" });
    assert.deepEqual(outline(chat), ["You said: Next"]);
    assert.throws(() => chatAgent({ tables, model, maxTurns: 0 }), RangeError);
    assert.throws(() => chatAgent({ tables, model, approval: {} }), /unknown option/);
  });

  test("a_turn_that_is_cut_off_runs_no_call", async (t) => {
    const { alice, chat } = await start(t, { tools: { add } });
    const cut = { calls: [["add", { title: "half" }]], finish: "length" };
    for (const [finish, reason] of [["stop"], ["length", "length"], ["eos", "other"]]) {
      await chat.sendMessage({ text: script(cut, { ...DONE, finish }) });
      assert.deepEqual(outline(chat), ["output-error", "Done"]);
      assert.equal(chat.lastMessage.metadata?.finishReason, reason);
    }
    assert.deepEqual(await todos(alice), []);
    await assertEqualsReload(alice, chat);
  });

  test("an_agent_repairs_a_malformed_response", async (t) => {
    // The package for the local provider would repair these ids.
    const twins = ["Gin", "Tea", "\ud83d"].map((title) => ({
      type: "tool-call",
      toolCallId: "same",
      toolName: "add",
      input: JSON.stringify({ title }),
    }));
    const usage = { inputTokens: {}, outputTokens: {} };
    const finish = { type: "finish", finishReason: { unified: "stop" }, usage };
    const doStream = () => ({ stream: ReadableStream.from([...twins.splice(0), finish]) });
    const options = { tools: { add }, toolApproval: { add: "user-approval" } };
    const { alice, chat } = await start(t, {
      ...options,
      model: new MockLanguageModelV4({ doStream }),
    });
    await chat.sendMessage({ text: "Three" });
    await respond(chat, true, false, true);
    assert.deepEqual([chat.error, await todos(alice)], [undefined, ["Gin", "\ufffd"]]);
  });

  test("a_refused_question_does_not_fail_the_next", async (t) => {
    const { chat } = await start(t, { historyCharacters: 2000 });
    const refused = "r".repeat(1500);
    await control("fault", refused, { turn: 0, fault: "400" });
    for (const text of ["o".repeat(1800), refused, "Shorter"]) await chat.sendMessage({ text });
    const sent = JSON.stringify(await lastPrompt("Shorter"));
    assert.match(sent, /"r{500}"/);
    assert.doesNotMatch(sent, /ooo/);
  });

  test("a_refused_question_does_not_fail_the_next (nor does a result)", async (t) => {
    const odd = { ...anyInput(() => "a secret"), toModelOutput: () => assert.fail() };
    const { chat } = await start(t, { tools: { odd } });
    await chat.sendMessage({ text: script({ calls: [["odd", {}]] }, DONE) });
    await chat.sendMessage({ text: "And now?" });
    assert.deepEqual(outline(chat), ["You said: And now?"]);
    assert.doesNotMatch(JSON.stringify(await lastPrompt("And now?")), /a secret/);
  });

  test("a_stopped_answer_shows_as_stopped", async (t) => {
    const slow = anyInput((_, { job }) => job.waitFor("go"));
    const { alice, chat, transport } = await start(t, { tools: { slow } });
    const sending = chat.sendMessage({ text: script({ calls: [["slow", {}]] }) });
    await until(async () => (await alice.jobs("questions", "c"))[0]?.state === "waiting");
    await Promise.all([transport.stop("c"), sending]);
    assert.equal(chat.lastMessage.metadata.stopped, true);
    await assertEqualsReload(alice, chat);

    // Nothing is replayed while the state of the job is unknown.
    const { transport: reloaded } = await load(alice);
    const polls = t.mock.method(alice, "jobs");
    polls.mock.mockImplementationOnce(() => Promise.reject(new Error("an outage")));
    const replay = (await reloaded.reconnectToStream({ chatId: "c" })).getReader();
    t.after(() => replay.cancel());
    await replay.read();
    assert.equal(polls.mock.callCount(), 2);
  });

  test("an_agent_builds_a_valid_history_from_untrusted_rows", async (t) => {
    const instructions = (job) => `Help ${job.user}`;
    const { alice, chat, ns } = await start(t, { instructions, historyMessages: 3 });
    let fetches = 0;
    const server = await proxy(t, () => void (fetches += 1));
    const file = (mediaType, url) => ({ type: "file", mediaType, url, filename: "f" });
    const files = [
      file("text/plain", "data:,stored"),
      file("text/plain", "data:,in%20line"),
      file("image/png", "data:image/png;base64,AAAA"),
      file("image/png", `${server.url}/a.png`),
      file("image/png", "data:image/png;base64,%"),
      file("application/zip", "data:,PK%03%04%00"),
      file("text/plain", `data:,${"a".repeat(100_001)}`),
    ];
    await chat.sendMessage({ text: "Files", files });
    const [system, asked] = await lastPrompt("Files");
    const unread = Array(4).fill("(The file f is attached, but you cannot read it.)");
    assert.deepEqual(
      asked.content.map((part) => part.text ?? part.image_url.url),
      ["Files", "f:\nstored", "f:\nin line", files[2].url, ...unread],
    );
    assert.deepEqual([system.content, fetches], [`Help ${ns}`, 0]);

    const forged = { role: "system", parts: [null, { type: "file" }, { type: "text", text: "x" }] };
    const insert = `INSERT INTO messages (chat_id, author, body, ui_message)
                    VALUES ('c', 'user', '', $1)`;
    await alice.sql(insert, [forged]);
    await chat.sendMessage({ text: "Later" });
    assert.deepEqual((await lastPrompt("(no text)"))[1], asked);
    assert.deepEqual(
      (await lastPrompt("Later")).slice(2).map(({ content }) => content),
      ["You said: Files", "(no text)", "You said: (no text)", "Later"],
    );
  });

  test("an_agent_continues_the_job_of_an_own_loop", async () => {
    const { root, alice } = await setUp(0, { policies: true });
    await ask(alice, "c");
    const call = (id, state) => ({ type: "tool-add", toolCallId: id, input: { title: id }, state });
    const request = (id) => ({ ...call(id, "approval-requested"), approval: { id } });
    const turns = [[request("a")], [{ ...call("a", "output-available"), output: 1 }, request("b")]];
    const approve = (id) => alice.signal("questions", "c", `approval:${id}`, { approved: true });
    await approve("a");
    await drain(root, async (job) => {
      for (const parts of turns) {
        await waitForApprovals(job, await job.step("model", () => ({ role: "assistant", parts })));
      }
    });
    await approve("b");
    assert.deepEqual(await drain(root, chatAgent({ tables, model, tools: { add } })), []);
    assert.deepEqual(await todos(alice), ["b"]);
    assert.equal(outline((await load(alice)).chat).at(-1), "You said: c");
  });

  test("the_agent_of_the_manual_runs_only_approved_tools", async (t) => {
    const { root, alice, ns } = await setUp(0, { policies: true });
    const page = readFileSync(new URL("../../../docs/chat-agent.md", import.meta.url), "utf8");
    const code = /```ts\n(.*?)```/s.exec(page)[1].replace(/^import .*/gm, "");
    const worker = (topic, group, handler) => ({
      run: () => work(t, root, handler, { topic, group }),
    });
    const scope = { db: { worker }, model, tool, z, chatAgent };
    const body = `return (async () => { ${code.replaceAll("chat.", `${ns}.`)} })()`;
    await new Function(...Object.keys(scope), body)(...Object.values(scope));
    const { chat } = await load(alice);
    await chat.sendMessage({ text: script({ calls: [["add_todo", { title: "Gin" }]] }, DONE) });
    await respond(chat, false);
    await chat.sendMessage({ text: script({ calls: [["add_todo", { title: "Tea" }]] }, DONE) });
    await respond(chat, true);
    assert.deepEqual([outline(chat), await todos(alice)], [["output-available", "Done"], ["Tea"]]);
  });
});
