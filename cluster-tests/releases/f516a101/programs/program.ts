// A program for the TypeScript SDK of f516a101. It must keep working, so never change it.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";

import type { UIMessage, UIMessageChunk } from "ai";
import {
  Cancelled,
  Client,
  currentAnswer,
  currentMessage,
  DuetError,
  PermissionDenied,
  textOf,
  WaitTimeout,
  type ChatMessage,
  type FileCell,
  type Job,
  type MessageOptions,
  type QueryOptions,
  type RunOptions,
  type Signal,
  type SignalOptions,
  type StreamOptions,
  type TokenRow,
  type WaitOptions,
  type WriteOptions,
} from "duetdb";
import {
  DuetChatTransport,
  toMessage,
  waitForApprovals,
  type MessageRow,
  type Tables,
} from "duetdb/ai";

const PASSWORD = "correct horse 9";
const TRACEPARENT = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
const ASK = "INSERT INTO desk.messages (id, chat_id, author, body) VALUES ($1, $1, 'user', $1)";
const SAY = "INSERT INTO messages (id, chat_id, author, body) VALUES ($1, 'a', 'agent', $2)";
const REPLY = `
  INSERT INTO messages (id, chat_id, author, reply_to, body, ui_message)
  SELECT id || '-answer', chat_id, 'agent', id, $2, $3::json FROM messages WHERE id = $1
  ON CONFLICT (id) DO UPDATE SET body = excluded.body, ui_message = excluded.ui_message`;

function connect(user: string): Client {
  return new Client(undefined, { user, password: PASSWORD, namespace: "desk" });
}

const [service, alice, bob] = [connect("worker"), connect("alice"), connect("bob")];

/** Runs a worker until it is idle. No handler may fail. */
async function work<R>(topic: string, handler: (job: Job<R>) => unknown): Promise<void> {
  const errors: unknown[] = [];
  const onError = (_description: string, error: unknown): number => errors.push(error);
  const options: RunOptions = { signals: false };
  const worker = service.worker(topic, "agent", handler, { timeoutSeconds: 60, onError });
  await worker.runUntilIdle(options);
  assert.deepEqual(errors, []);
}

async function said(id: string): Promise<string | undefined> {
  const query = "SELECT body FROM messages WHERE id = $1";
  return (await alice.sql<{ body: string }>(query, [id])).rows[0]?.body;
}

async function stepsAndSignals(): Promise<void> {
  let calls = 0;
  async function book(job: Job): Promise<void> {
    assert.equal(job.traceparent, TRACEPARENT);
    const trip: { to: string } = await job.step("propose", () => {
      calls += 1;
      job.write(SAY, ["proposal", "Ulm?"]);
      return Promise.resolve({ to: "Ulm" });
    });
    for (const n of [0, 1]) assert.equal(await job.step("count", () => n), n);
    await job.sleep(0);
    await assert.rejects(job.waitFor("never", { timeoutSeconds: 0 }), WaitTimeout);
    const hour: WaitOptions = { timeoutSeconds: 3600 };
    const approval: Signal<{ ok: boolean }> = await job.waitForSignal("approval", hour);
    const seat = await job.waitFor<number>("seat");
    job.write(SAY, ["booking", `${trip.to} ${approval.sender} ${approval.value.ok} ${seat}`]);
  }

  const body = { sql: ASK, params: ["trip"] };
  await alice.request("/v1/api/sql", { body, headers: { traceparent: TRACEPARENT } });
  await work("questions", book);
  assert.deepEqual([await said("proposal"), await said("booking")], ["Ulm?", undefined]);
  const hers: SignalOptions = { user: "alice" };
  assert.equal(await service.signal("questions", "trip", "seat", 7), 0);
  assert.equal(await service.signal("questions", "trip", "seat", 7, hers), 1);
  assert.equal(await alice.signal("questions", "trip", "approval", { ok: true }), 1);
  await work("questions", book);
  assert.deepEqual([calls, await said("booking")], [1, "Ulm alice true 7"]);

  await alice.sql(ASK, ["nap"]);
  await work("questions", (job) => job.sleep(3600));
  assert.equal(await service.cancel("questions", "nap", hers), 1);
  assert.equal(await service.cancel("questions", "nap", hers), 0);
}

async function cancels(): Promise<void> {
  async function* tokens(): AsyncGenerator<string> {
    yield "so far";
    await alice.cancel("questions", "stop");
    await new Promise(() => {});
  }
  await alice.sql(ASK, ["stop"]);
  await work("questions", async (job) => {
    const text = await job.stream(tokens(), "tokens");
    const late = job.step("late", () => 1);
    await assert.rejects(late, Cancelled);
    job.write(SAY, ["stopped", `${text}: ${job.cancelled} ${job.signal.aborted}`]);
  });
  assert.equal(await said("stopped"), "so far: true true");
}

async function sharedRows(): Promise<void> {
  const post = "INSERT INTO posts VALUES ($1, $2)";
  await assert.rejects(alice.sql(post, ["forged", "board"]), PermissionDenied);
  await alice.sql(post, ["post", "alice"]);
  await assert.rejects(alice.sql(post, ["another", "alice"]), (error) => {
    assert(error instanceof DuetError && error.code === "RATE_LIMIT_EXCEEDED");
    return (error.retryAfter ?? 0) > 0;
  });
  await work<{ room: string }>("posted", async (job) => {
    assert.deepEqual([job.user, job.writer], [undefined, "alice"]);
    const asWriter: QueryOptions = { asUser: job.writer };
    const { rows } = await job.query("SELECT id FROM posts", [], asWriter);
    assert.deepEqual(rows, [{ id: "post" }]);
    const inRoom: StreamOptions = { columns: { room: job.row.room }, asUser: job.writer };
    const text = await job.stream(["in ", "memory"], "tokens", inRoom);
    const forBob: WriteOptions = { asUser: "bob", files: { f: new Blob(["a report"]) } };
    const insert = `INSERT INTO messages (id, chat_id, author, body, attachment)
      VALUES ('copy', 'a', 'agent', $1, FILE('f'))`;
    job.write(insert, [text], forBob);
  });

  for await (const rows of alice.live<TokenRow>("tokens", { where: { room: "alice" } })) {
    if (currentAnswer(rows, "post") === "in memory") break;
  }
  for await (const change of alice.follow("tokens")) {
    if (change.kind !== "ready") continue;
    assert.equal(change.durable, false);
    break;
  }
  const { rows } = await bob.sql<{ attachment: FileCell }>("SELECT attachment FROM messages");
  const file = rows[0]?.attachment;
  assert(file);
  const his = await bob.fileUrl("messages", file);
  for (const url of [his, await service.fileUrl("messages", file, { asUser: "bob" })]) {
    assert.equal(await (await fetch(url)).text(), "a report");
  }
}

/** Stands for a model that asks before it calls its tool. */
function model(continued: UIMessage | undefined): UIMessageChunk[] {
  const toolCallId = "call";
  if (!continued) {
    return [
      { type: "tool-input-available", toolCallId, toolName: "book", input: { to: "Ulm" } },
      { type: "tool-approval-request", toolCallId, approvalId: "may" },
    ];
  }
  return [
    { type: "tool-output-available", toolCallId, output: "booked" },
    { type: "text-start", id: "text" },
    { type: "text-delta", id: "text", delta: "Booked." },
    { type: "text-end", id: "text" },
  ];
}

async function agent(job: Job<MessageRow>): Promise<void> {
  assert.equal(textOf(toMessage(job.row)), "To Ulm");
  let message: UIMessage | undefined;
  do {
    const options: MessageOptions<UIMessage> = { message };
    const stored: UIMessage = await job.step("model", async () => {
      const whole = await job.stream(model(options.message ?? undefined), "tokens", options);
      job.write(REPLY, [job.row.id, textOf(whole), whole]);
      return whole;
    });
    message = await waitForApprovals(job, stored, { timeoutSeconds: 3600 });
  } while (message);
}

async function wholeMessages(): Promise<void> {
  const tables: Tables = { messages: "messages", tokens: "tokens", topic: "questions" };
  const transport = new DuetChatTransport(alice, tables, { timeoutSeconds: 60 });
  async function send(messages: UIMessage[]): Promise<string[]> {
    const sending = { chatId: "b", messageId: undefined, messages, abortSignal: undefined };
    const chunks = await transport.sendMessages({ trigger: "submit-message", ...sending });
    await work("questions", agent);
    const types: string[] = [];
    for await (const chunk of chunks) types.push(chunk.type);
    return types;
  }

  const asked = await send([{ id: "1", role: "user", parts: [{ type: "text", text: "To Ulm" }] }]);
  assert(asked.includes("tool-approval-request"), asked.join());
  const [question, answer] = await transport.history("b", { last: 1 });
  assert(question && answer);
  const response = { state: "approval-responded", approval: { id: "may", approved: true } };
  const parts = answer.parts.map((it) => (it.type === "tool-book" ? { ...it, ...response } : it));
  const continued = await send([question, { ...answer, parts } as UIMessage]);
  assert(continued.includes("tool-output-available"), continued.join());

  const [, final] = await transport.history("b");
  assert(final);
  assert.equal(textOf(final), "Booked.");
  for await (const rows of alice.live<TokenRow>("tokens", { where: { question: question.id } })) {
    const streamed: ChatMessage = currentMessage(rows, question.id);
    if (textOf(streamed) === "Booked.") break;
  }
}

async function clients(): Promise<void> {
  let [user, refusals] = ["", 0];
  async function token(): Promise<string> {
    if (!user) return "not a token";
    const login = { body: { user, password: PASSWORD }, anonymous: true };
    return (await bob.request<{ access_token: string }>("/v1/api/auth/login", login)).access_token;
  }
  function onTokenRefused(): void {
    [user, refusals] = ["alice", refusals + 1];
  }
  const db = new Client(undefined, { token, onTokenRefused, vectors: "numbers" });
  const query = "SELECT current_user AS name, $1::vector AS vector";
  const { rows } = await db.sql(query, [new Float32Array([1, 2.5])]);
  assert.deepEqual([rows, refusals], [[{ name: "alice", vector: [1, 2.5] }], 1]);
  user = "bob";
  db.forgetToken();
  assert.deepEqual((await db.sql("SELECT current_user AS name")).rows, [{ name: "bob" }]);
}

await new Client().sql(readFileSync("cluster-tests/releases/f516a101/programs/schema.sql", "utf8"));
await stepsAndSignals();
await cancels();
await sharedRows();
await wholeMessages();
await clients();
