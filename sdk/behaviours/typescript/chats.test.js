// The behaviours under "Chats", with the class behind `useChat` and the worker of examples/chat.

import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { connect, createServer as createTcpServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

import { Chat } from "@ai-sdk/react";
import { Client, Reject } from "duetdb";
import { DuetChatTransport } from "duetdb/ai";
import { build } from "esbuild";

import { gate, PASSWORD, setUp, until, URLS, work } from "../../typescript/test/harness.js";

const TABLES = { messages: "messages", tokens: "tokens" };
const REPLY = `INSERT INTO messages (id, chat_id, author, reply_to, body, error)
               VALUES ($1, 'c', 'agent', $2, $3, $4)`;

const path = (name) => fileURLToPath(new URL(`../../../${name}`, import.meta.url));

/** Returns the object behind `useChat`, as a page that has just loaded would have it. */
async function load(db, options, last) {
  const transport = new DuetChatTransport(db, TABLES, options);
  const messages = await transport.history("c", { last });
  return { transport, chat: new Chat({ id: "c", transport, messages }) };
}

function texts({ messages }) {
  return messages.map(({ parts }) => parts.map((part) => part.text ?? "").join(""));
}

/** Runs a worker whose answers have ids that sort before all questions. */
function answerWith(t, root, model) {
  work(t, root, async (job) => {
    const text = await job.stream(model(job), "tokens");
    job.write(REPLY, [`-${job.row.id}`, job.row.id, text, null]);
  });
}

function temporaryDirectory(t) {
  const directory = mkdtempSync(join(tmpdir(), "duet-chats-"));
  t.after(() => rmSync(directory, { recursive: true }));
  return directory;
}

/** Runs the example's worker in a namespace. `model` returns the answer, or nothing to fail. */
async function exampleWorker(t, ns, model) {
  const server = createServer(async (request, response) => {
    const content = await model((await json(request)).messages.map((turn) => turn.content));
    if (!content) return response.writeHead(400).end();
    response.setHeader("Content-Type", "text/event-stream");
    const choices = [{ delta: { content }, finish_reason: "stop" }];
    response.end(`data: ${JSON.stringify({ choices })}\n\n`);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  // The example's own program also needs the topic of the titles.
  const contents = `
    import { Client } from "duetdb";
    import { agent } from "./agent.js";
    import { languageModel } from "./model.js";
    await new Client().worker("chat.questions", "agent", agent(languageModel)).run();`;
  const stdin = { contents, resolveDir: path("examples/chat/src") };
  // The package `ai` depends on CommonJS modules.
  const js =
    'import * as nodeModule from "node:module"; const require = nodeModule.createRequire(import.meta.url);';
  const options = { bundle: true, format: "esm", platform: "node", write: false, banner: { js } };
  const [{ text }] = (await build({ ...options, stdin })).outputFiles;
  const program = join(temporaryDirectory(t), "worker.mjs");
  writeFileSync(program, text.replace(/\bchat\.(?=messages|tokens|questions)/g, `${ns}.`));
  const env = { ...process.env, OPENAI_BASE_URL: `http://127.0.0.1:${server.address().port}` };
  const child = spawn(process.execPath, [program], { env, stdio: "ignore" });
  t.after(() => [child.kill("SIGKILL"), server.close().closeAllConnections()]);
}

/** Returns the URL of a proxy for a node, and a function that breaks its connections. */
async function breakable(t) {
  const sockets = [];
  const { hostname, port } = new URL(URLS[0]);
  const proxy = createTcpServer((client) => {
    const node = connect(Number(port), hostname);
    for (const socket of [client, node]) sockets.push(socket.on("error", () => undefined));
    client.pipe(node).pipe(client);
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  const cut = () => sockets.splice(0).forEach((socket) => socket.destroy());
  t.after(() => [proxy.close(), cut()]);
  return [`http://127.0.0.1:${proxy.address().port}`, cut];
}

/** Returns the number of keys that SQL and subscriptions have read on all nodes. */
async function keysRead() {
  const counts = URLS.map(async (url) => {
    const get = async (route) => (await fetch(url + route)).text();
    const sum = (metrics, name) =>
      metrics
        .split("\n")
        .filter((line) => line.startsWith(name))
        .reduce((total, line) => total + Number(line.split(" ").at(-1)), 0);
    // The metrics are cached, so wait until they have counted a later request.
    const marker = 'duet_http_request_duration_seconds_count{operation="auth_status"';
    const before = sum(await get("/metrics"), marker);
    await get("/v1/api/auth/status");
    const fresh = await until(async () => {
      const metrics = await get("/metrics");
      return sum(metrics, marker) > before && metrics;
    });
    return sum(fresh, "duet_sql_keys_read_total");
  });
  return (await Promise.all(counts)).reduce((total, count) => total + count);
}

/** Adds old exchanges to the chat and to another one. The source of the topic ignores them. */
function addHistory({ root, ns }, from, to) {
  return root.sql(
    `INSERT INTO messages (id, chat_id, author, reply_to, body)
     SELECT '00' || chat || n || suffix, chat, 'old',
            CASE WHEN suffix <> '' THEN '00' || chat || n END, 'old'
     FROM generate_series(${1000 + from}, ${999 + to}) AS numbers (n),
          (VALUES ('c'), ('d')) AS chats (chat), (VALUES (''), ('-a')) AS kinds (suffix)`,
    [],
    { asUser: ns },
  );
}

/** Checks that ten times the rows cost no more keys. A scan of the chat would cost 540 more. */
async function assertConstantCost(app, action) {
  const cost = async () => {
    const before = await keysRead();
    await action();
    return (await keysRead()) - before;
  };
  await addHistory(app, 0, 30);
  await action();
  const small = await cost();
  await addHistory(app, 30, 300);
  const large = await cost();
  // The reads of subscriptions vary with the speed of the worker.
  assert(small > 0 && large < small + 200, `${small} keys have become ${large}`);
}

test("a_question_reads_no_history", async (t) => {
  const { root, alice, ns } = await setUp(0, { policies: true });
  let asked;
  let stops = 0;
  await exampleWorker(t, ns, async (turns) => {
    if (turns.at(-1) !== "wait") return `${turns.length} turns`;
    asked.open();
    await gate();
  });
  await assertConstantCost({ root, ns }, async () => {
    const { chat, transport } = await load(alice, {}, 2);
    await chat.resumeStream();
    await chat.sendMessage({ text: "one" });
    // The model gets the question and 20 rows, except the empty answers of stopped questions.
    assert.deepEqual(texts(chat).slice(4), ["one", `${21 - stops} turns`]);
    asked = gate();
    const editing = chat.sendMessage({ text: "wait", messageId: chat.messages[4].id });
    await asked;
    await Promise.all([chat.stop(), editing]);
    await Promise.all([chat.resumeStream(), transport.stop("c")]);
    assert.deepEqual([chat.status, ...texts(chat).slice(4)], ["ready", "wait", ""]);
    stops += 1;
  });

  // A table can have fewer indexes and columns.
  const old = await setUp(0, { policies: true });
  const sql = "SELECT indexname FROM pg_indexes WHERE schemaname = $1 AND indexdef LIKE $2";
  const { rows } = await old.root.sql(sql, [old.ns, "%reply_to%"]);
  assert.equal(rows.length, 2);
  for (const { indexname } of rows) await old.root.sql(`DROP INDEX ${old.ns}.${indexname}`);
  await old.root.sql("ALTER TABLE messages DROP COLUMN ui_message");
  answerWith(t, old.root, () => ["yes"]);
  await assertConstantCost(old, async () => {
    const chat = new Chat({ id: "c", transport: new DuetChatTransport(old.alice, TABLES) });
    await chat.sendMessage({ text: "one" });
    assert.deepEqual(texts(chat), ["one", "yes"]);
  });
});

test("a_disconnected_chat_gets_the_whole_answer", async (t) => {
  const { root, alice, ns } = await setUp(0, { policies: true });
  let [begin, finish] = [];
  answerWith(t, root, async function* ({ row }) {
    const [beginning, finishing] = row.body === "next" ? [] : [begin, finish];
    await beginning;
    yield "Half";
    await finishing;
    yield ` of ${row.body}`;
  });
  const { chat, transport } = await load(alice);
  const stored = async () => texts({ messages: await (await load(alice)).transport.history("c") });
  async function disconnectWithin(text, { beforeAnyToken } = {}) {
    [begin, finish] = [beforeAnyToken && gate(), gate()];
    const sending = chat.sendMessage({ text });
    await until(async () =>
      beforeAnyToken ? (await stored()).at(-1) === text : texts(chat).at(-1) === "Half",
    );
    await Promise.all([chat.stop(), sending]);
  }

  // The answer ends before the chat or a reloaded page resumes.
  await disconnectWithin("a");
  const { chat: reloaded } = await load(alice);
  finish.open();
  await until(async () => (await stored()).length === 2);
  await transport.history("c");
  for (const each of [chat, reloaded]) {
    await each.resumeStream();
    assert.deepEqual([each.status, ...texts(each)], ["ready", "a", "Half of a"]);
  }
  assert.equal(await transport.reconnectToStream({ chatId: "c" }), null);

  // The user asks again while the worker is still writing.
  for (const beforeAnyToken of [false, true]) {
    await disconnectWithin("b", { beforeAnyToken });
    const next = chat.sendMessage({ text: "next" });
    await until(async () => (await stored()).at(-1) === "next");
    if (begin) begin.open();
    finish.open();
    await next;
    assert.deepEqual(texts(chat).slice(-4), ["b", "Half of b", "next", "Half of next"]);
  }
  assert.deepEqual(texts(chat), await stored());

  // The connection breaks, and the answer ends at that moment.
  const [url, cut] = await breakable(t);
  const client = new Client(url, { user: ns, password: PASSWORD, namespace: ns });
  const { chat: remote } = await load(client);
  finish = gate();
  const sending = remote.sendMessage({ text: "c" });
  await until(() => texts(remote).at(-1) === "Half");
  cut();
  finish.open();
  await sending;
  assert.deepEqual([remote.status, texts(remote).at(-1)], ["ready", "Half of c"]);
});

test("a_dead_letter_ends_the_chat", async (t) => {
  const { root, alice, ns } = await setUp(0, { policies: true });
  let isBroken = true;
  answerWith(t, root, function* () {
    if (isBroken) throw new Reject("no model");
    yield "yes";
  });
  assert.throws(() => new DuetChatTransport(alice, TABLES, { timeoutSeconds: 0 }), TypeError);
  const { chat, transport } = await load(alice);
  await chat.sendMessage({ text: "one" });
  assert.equal(chat.status, "error");
  assert.equal(chat.error.message, "the agent has failed");

  // The chat can still get an answer that comes later.
  await until(async () => (await root.sql(`CONSUME FROM ${ns}.dead FROM EARLIEST`)).rowCount);
  isBroken = false;
  await root.sql(`REDRIVE ${ns}.dead`);
  await until(async () => texts({ messages: await transport.history("c") })[1] === "yes");
  await chat.resumeStream();
  assert.deepEqual(texts(chat), ["one", "yes"]);
});

test("an_edit_drops_a_removed_file", async (t) => {
  const { root, alice } = await setUp(0, { policies: true });
  answerWith(t, root, async function* (job) {
    const { attachment } = job.row;
    yield attachment ? await (await job.download(attachment)).text() : "no file";
  });
  const files = [{ type: "file", mediaType: "text/plain", url: "data:,content" }];
  let { chat } = await load(alice);
  async function edit(fields) {
    await chat.sendMessage({ text: "edited", messageId: chat.messages[0].id, ...fields });
    return texts(chat).at(-1);
  }
  const reload = async () => ({ chat } = await load(alice)).chat.messages[0];
  await chat.sendMessage({ text: "first", files });
  assert.equal(await edit({}), "no file");
  assert.equal(await edit({ files }), "content");
  const { parts } = await reload();
  assert.equal(await edit({ files: parts.filter(({ type }) => type === "file") }), "content");
  assert.equal(await edit({ metadata: (await reload()).metadata }), "content");
  await reload();
  assert.equal(await edit({}), "no file");
  assert.equal((await reload()).metadata.attachment, null);
});

test("a_redriven_question_has_one_answer", async (t) => {
  const { root, alice, ns } = await setUp(0, { policies: true });
  let isBroken = true;
  await exampleWorker(t, ns, () => (isBroken ? undefined : "yes"));
  const answers = async () =>
    (await alice.sql("SELECT body, error FROM messages WHERE author = 'agent'")).rows;
  const { chat, transport } = await load(alice);
  await chat.sendMessage({ text: "one" });
  assert.match(chat.error.message, /HTTP 400/);
  await until(async () => (await root.sql(`CONSUME FROM ${ns}.dead FROM EARLIEST`)).rowCount);
  isBroken = false;
  await root.sql(`REDRIVE ${ns}.dead`);
  await until(async () => (await answers()).some(({ body }) => body === "yes"));
  assert.deepEqual(await answers(), [{ body: "yes", error: null }]);

  // Another worker may add a row with its apology, which must not hide the answer.
  const [{ id }] = await transport.history("c");
  await root.sql(REPLY, ["z", id, "", "late"], { asUser: ns });
  assert.deepEqual(texts((await load(alice)).chat), ["one", "yes"]);
});

test("an_open_page_gets_the_messages_of_others", async (t) => {
  const { root, alice, ns } = await setUp(0, { policies: true });
  const finish = gate();
  answerWith(t, root, async function* ({ row }) {
    yield "Half";
    await finish;
    yield ` of ${row.body}`;
  });
  const [{ chat, transport }, { chat: other }] = [await load(alice), await load(alice)];
  const setMessages = (update) => (chat.messages = update(chat.messages));
  t.after(transport.watch("c", { setMessages, resumeStream: chat.resumeStream, last: 2 }));
  const shows = (expected) => until(() => texts(chat).join() === expected);
  const begin = "INSERT INTO messages (chat_id, author, body) VALUES ('c', 'agent', 'Hi')";
  await root.sql(begin, [], { asUser: ns });
  await shows("Hi");
  assert.equal(chat.lastMessage.role, "assistant");
  assert.equal(await transport.reconnectToStream({ chatId: "c" }), null);

  const sending = other.sendMessage({ text: "a" });
  await shows("Hi,a,Half");
  finish.open();
  await sending;
  await other.sendMessage({ text: "b", messageId: other.messages[0].id });
  await shows("Hi,b,Half of b");
  await until(() => chat.status === "ready");
  await chat.sendMessage({ text: "c" });
  const stored = (await load(alice)).chat.messages;
  await until(() => chat.messages[3].id === stored[3].id);
  assert.deepEqual(chat.messages, stored);
});

test("the_body_of_a_request_reaches_the_worker", async (t) => {
  const { root, alice } = await setUp(0, { policies: true });
  answerWith(t, root, ({ row }) => [row.ui_message.body?.tone ?? "none"]);
  const { chat } = await load(alice);
  await chat.sendMessage({ text: "a" }, { body: { tone: "dry" } });
  await chat.regenerate();
  await chat.sendMessage({ text: "b" });
  assert.deepEqual(texts(chat), ["a", "dry", "b", "none"]);
});

test("the_body_of_a_request_reaches_the_worker (or the reason why it cannot)", async (t) => {
  const { root, alice } = await setUp(0, { policies: true });
  const warn = t.mock.method(console, "warn", () => {});
  answerWith(t, root, ({ row }) => [row.ui_message?.bodyError ?? "fine"]);
  const { chat } = await load(alice);
  const [large, cycle] = [{ tone: "é".repeat(2 ** 15) }, {}];
  cycle.self = cycle;
  async function check(sending, answer) {
    await sending;
    assert.ifError(chat.error);
    assert.match(texts(chat).at(-1), answer);
  }
  const send = (body) => chat.sendMessage({ text: "a" }, { body });
  // The example's schema refuses a NUL, but the transport does not.
  await root.sql("ALTER TABLE messages DROP CONSTRAINT question_json");
  await check(send({ odd: ["\0", 1n, NaN, String] }), /fine/);
  await check(send({ cut: "😀".slice(0, 1) }), /fine/);
  await check(send(large), /65547 bytes, more than 65536/);
  await check(chat.regenerate(), /65547 bytes/);
  await check(send(cycle), /not JSON/);
  await check(chat.regenerate({ body: {} }), /fine/);
  await root.sql("ALTER TABLE messages DROP COLUMN ui_message");
  await check(send(large), /fine/);
  assert.equal(warn.mock.callCount(), 2);
});

test("an_unknown_outcome_is_not_shown_as_denied", async (t) => {
  const { root, alice } = await setUp(0, { policies: true });
  const call = { type: "tool-pay", toolCallId: "p", input: {}, approval: { id: "a" } };
  const message = { parts: [{ ...call, state: "approval-requested" }] };
  const fail = `INSERT INTO messages (chat_id, author, reply_to, body, error, ui_message)
                VALUES ('c', 'agent', $1, '', 'HTTP 503', $2)`;
  work(t, root, (job) => job.write(fail, [job.row.id, message]));
  const { chat } = await load(alice);
  await chat.sendMessage({ text: "pay" });
  for (const each of [chat, (await load(alice)).chat]) {
    assert.equal(each.lastMessage.parts[0].state, "output-error");
  }
});

// sdk/tests/test_packages.py installs the real versions.
test("old_versions_of_ai_are_refused", async (t) => {
  const manifest = JSON.parse(readFileSync(path("sdk/typescript/package.json"), "utf8"));
  assert.equal(manifest.peerDependencies.ai, "*");
  const cwd = temporaryDirectory(t);
  const write = (name, text) => writeFileSync(join(cwd, name), text);
  const copy = (from, to) => cpSync(path(from), join(cwd, "node_modules", to), { recursive: true });
  for (const name of ["dist", "package.json"]) copy(`sdk/typescript/${name}`, `duetdb/${name}`);
  copy("node_modules/eventsource-parser", "eventsource-parser");
  write(
    "chat.mjs",
    `import { Client } from "duetdb";
     import { DuetChatTransport } from "duetdb/ai";
     const transport = new DuetChatTransport(new Client(), { messages: "none", tokens: "none" });
     const options = { chatId: "c", messages: [{ id: "1", role: "user", parts: [] }] };
     const calls = [transport.sendMessages(options), transport.reconnectToStream(options)];
     for (const { reason } of await Promise.allSettled([...calls, transport.history("c")])) {
       console.log(reason.message);
     }`,
  );
  const run = async (name) => (await promisify(execFile)(process.execPath, [name], { cwd })).stdout;
  // Without the package, the calls get as far as the missing table.
  assert.equal((await run("chat.mjs")).match(/does not exist/g).length, 3);

  mkdirSync(join(cwd, "node_modules/ai"));
  write("node_modules/ai/package.json", '{"version": "7.0.8"}');
  const options = { bundle: true, format: "esm", absWorkingDir: cwd, outfile: "bundle.mjs" };
  await build({ ...options, entryPoints: ["chat.mjs"] });
  for (const name of ["chat.mjs", "bundle.mjs"]) {
    assert.equal((await run(name)).match(/needs version 7\.0\.70 or newer/g).length, 3);
  }

  write("rest.mjs", 'export * from "duetdb"; export * from "duetdb/react";');
  const rest = { entryPoints: ["rest.mjs"], external: ["react"], metafile: true };
  const inputs = Object.keys((await build({ ...options, ...rest })).metafile.inputs);
  assert(!inputs.some((name) => name.includes("node_modules/ai/")));
});
