// A program for the TypeScript SDK of 5024a059. It must keep working, so never change it.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";

import {
  AuthenticationError,
  Client,
  ConstraintViolation,
  currentAnswer,
  DuetError,
  json,
  LeaseLost,
  NotFound,
  PermissionDenied,
  Reject,
  RetryLater,
  Unavailable,
  UniqueViolation,
  WriteConflict,
  type Change,
  type ClientOptions,
  type DeadLetter,
  type FileCell,
  type FollowOptions,
  type Job,
  type LiveOptions,
  type LiveRows,
  type LiveState,
  type Params,
  type Query,
  type RequestOptions,
  type Result,
  type Row,
  type SqlOptions,
  type TokenRow,
  type Transaction,
  type Worker,
  type WorkerOptions,
} from "duetdb";
import { DuetChatTransport } from "duetdb/ai";
import { useLiveRows } from "duetdb/react";

interface Message {
  id: string;
  chat_id: string;
  body: string;
  reply_to: string | null;
  attachment: FileCell | null;
}

const URLS = (process.env.DUET_URL ?? "").split(",");
const PASSWORD = "correct horse 9";
const ASK = "INSERT INTO messages (id, chat_id, author, body) VALUES ($1, $2, 'user', $1)";
const REPLY = "INSERT INTO messages (chat_id, author, reply_to, body) VALUES ($1, 'agent', $2, $3)";

async function values(db: Client): Promise<void> {
  await db.sql(`CREATE TABLE cells (a BOOLEAN, b BIGINT, c DOUBLE PRECISION, d NUMERIC, e BYTEA,
    f TIMESTAMPTZ, g DATE, h JSONB, i JSONB, j INT[], k TEXT)`);
  const [bytes, at] = [new Uint8Array([0, 255]), new Date("2026-04-18T12:00:00.123Z")];
  const same: Params = [true, 2n ** 62n + 1n, 0.1, "1.50", bytes, at, "2024-02-29", { a: [1] }];
  const result: Result<Row> = await db.sql(
    "INSERT INTO cells VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11) RETURNING *",
    [...same, json([1, "a"]), [1, null], null],
  );
  assert.deepEqual([result.columns.join(""), result.rowCount], ["abcdefghijk", 1]);
  assert.deepEqual(Object.values(result.rows[0] ?? {}), [...same, [1, "a"], [1, null], null]);
}

async function transactions(db: Client): Promise<void> {
  const insert = "INSERT INTO accounts (id, name) VALUES ($1, $2)";
  const signal = AbortSignal.timeout(60_000);
  const once: SqlOptions = { idempotencyKey: "first", timeoutSeconds: 20, signal };
  await db.sql(insert, [1, "ann"], once);
  assert.equal((await db.sql(insert, [1, "ann"], once)).rowCount, 1);
  const batch = await db.batch([[insert, [2, "bo"]], ["UPDATE accounts SET cents = 100"]], {
    idempotencyKey: "batch",
  });
  assert.deepEqual([batch[0]?.rowCount, batch[1]?.rowCount], [1, 2]);

  let attempts = 0;
  const read: bigint | undefined = await db.transaction(async (tx: Transaction) => {
    const { rows } = await tx.sql<{ cents: bigint }>("SELECT cents FROM accounts WHERE id = 1");
    if (++attempts === 1) await db.sql("UPDATE accounts SET cents = 101 WHERE id = 1");
    await tx.sql("UPDATE accounts SET cents = cents - $1 WHERE id = 1", [30]);
    await tx.sql(ASK.replace("'user'", "'note'"), ["note", "notes"], { asUser: "alice" });
    return rows[0]?.cents;
  });
  assert.equal(read, 101n);
  const { rows } = await db.sql("SELECT cents FROM accounts ORDER BY id");
  assert.deepEqual(rows, [{ cents: 71n }, { cents: 100n }]);
}

async function errors(db: Client, alice: Client): Promise<void> {
  await assert.rejects(db.sql("INSERT INTO accounts VALUES (3, 'ann')"), (error) => {
    assert(error instanceof UniqueViolation && error instanceof ConstraintViolation);
    assert.deepEqual(
      [error.code, error.sqlstate, error.table, error.constraint, error.retryable],
      ["UNIQUE_VIOLATION", "23505", "accounts", "accounts_name_key", false],
    );
    return !error.maybeApplied;
  });
  await assert.rejects(db.sql("INSERT INTO accounts VALUES (3, NULL)"), { column: "name" });
  await assert.rejects(
    db.sql("SELECT 1; SELECT 1 / 0"),
    (error) => error instanceof DuetError && error.details.statement === 1,
  );
  await assert.rejects(db.sql("SELECT * FROM missing"), NotFound);
  await assert.rejects(alice.sql("CREATE NAMESPACE hers"), PermissionDenied);
  const stranger = new Client(URLS, { user: "alice", password: "not her password" });
  await assert.rejects(stranger.login(), AuthenticationError);
  for (const kind of [LeaseLost, Unavailable, WriteConflict]) {
    assert(new kind("a message", "A_CODE") instanceof DuetError);
  }
}

async function files(db: Client, alice: Client): Promise<void> {
  const { rows } = await alice.sql<{ attachment: FileCell }>(
    `INSERT INTO messages (id, chat_id, author, body, attachment)
     VALUES ($1, 'a', 'user', $1, FILE('f')) RETURNING attachment`,
    ["file"],
    { files: { f: new File(["a picture"], "a.png", { type: "image/png" }) } },
  );
  const file = rows[0]?.attachment;
  assert(file);
  assert.deepEqual([file.name, file.size, file.mime], ["a.png", 9, "image/png"]);
  const content: Blob = await db.download("messages", file, { asUser: "alice" });
  assert.equal(await content.text(), "a picture");
}

let hasWaited = false;

async function answer(job: Job<Message>): Promise<void> {
  assert.deepEqual([job.user, job.table, job.op], ["alice", "chat.messages", "insert"]);
  assert.deepEqual([job.key, (job.payload as Row).id], [job.row.chat_id, job.row.id]);
  job.signal.throwIfAborted();
  const { id, chat_id, body, attachment } = job.row;
  let text = `attempt ${job.attempt}`;
  if (attachment) text = await (await job.download(attachment)).text();
  if (body === "fails" && job.attempt === 1) throw new Error("no model");
  if (body === "never") throw new Reject("unanswerable");
  if (body === "later" && !hasWaited) {
    hasWaited = true;
    throw new RetryLater(0.05);
  }
  if (body === "stream") {
    const { rows } = await job.query<{ name: string }>("SELECT current_user AS name");
    text = await job.stream(["for ", rows[0]?.name ?? ""], "tokens", { question: id });
    job.write("INSERT INTO accounts VALUES ($1, 'streamed')", [9], { asUser: false });
  }
  job.write(REPLY, [chat_id, id, text]);
}

async function workers(db: Client, alice: Client): Promise<void> {
  for (const question of ["fails", "later", "never", "stream"]) {
    await db.sql(ASK, [question, "a"], { asUser: "alice" });
  }
  const request: RequestOptions = { body: { user: "worker", name: "program" }, headers: {} };
  const { key } = await db.request<{ key: string }>("/v1/api/auth/keys", request);
  const service = new Client(URLS, { token: () => Promise.resolve(key), namespace: "chat" });
  const reported: unknown[] = [];
  const onError = (_description: string, error: unknown): number => reported.push(error);
  const options: WorkerOptions = { concurrency: 2, leaseSeconds: 60, graceSeconds: 30, onError };
  const worker: Worker<Message> = service.worker("questions", "agent", answer, options);
  const apologies = service.worker<Message>("dead", "apologies", (job) => {
    const letter: DeadLetter | undefined = job.deadLetter;
    job.write(REPLY, ["a", job.row.id, `${letter?.group_id}: ${letter?.error}`]);
  });
  const running = [worker.run({ signals: false }), apologies.run()];

  const query: LiveOptions = { where: { author: "agent" }, whileHidden: true };
  const live: LiveRows<Message> = alice.live("messages", query);
  for await (const rows of live) if (rows.length === 5) break;
  const answers = live.getSnapshot().rows.map((row) => [row.reply_to, row.body]);
  assert.deepEqual(Object.fromEntries(answers), {
    file: "a picture",
    fails: "attempt 2",
    later: "attempt 1",
    never: "agent: Reject: unanswerable",
    stream: "for alice",
  });
  assert(reported.some((error) => error instanceof Error && error.message === "no model"));
  const tokens = await new Promise<TokenRow[]>((resolve) => {
    const unsubscribe = alice.live<TokenRow>("tokens").subscribe((state: LiveState<TokenRow>) => {
      if (state.status !== "live") return;
      unsubscribe();
      resolve(state.rows);
    });
  });
  assert.equal(currentAnswer(tokens, "stream"), "for alice");

  await chat(alice);
  worker.stop();
  apologies.stop();
  await Promise.all(running);
}

async function chat(alice: Client): Promise<void> {
  const transport = new DuetChatTransport(alice, { messages: "messages", tokens: "tokens" });
  const chunks = await transport.sendMessages({
    trigger: "submit-message",
    chatId: "b",
    messageId: undefined,
    messages: [{ id: "1", role: "user", parts: [{ type: "text", text: "Hello" }] }],
    abortSignal: undefined,
  });
  let text = "";
  for await (const chunk of chunks) if (chunk.type === "text-delta") text += chunk.delta;
  assert.equal(text, "attempt 1");
  const history = await transport.history("b");
  assert.deepEqual([history[0]?.role, history[1]?.role], ["user", "assistant"]);
  await transport.stop("b");
}

async function following(db: Client): Promise<void> {
  const query: Query = { where: "id < 5", columns: ["id", "name"], last: 1 };
  const until = async (options: FollowOptions): Promise<Change[]> => {
    const changes: Change[] = [];
    for await (const change of db.follow("accounts", options)) {
      changes.push(change);
      if (change.kind === "ready") break;
    }
    return changes;
  };
  const [first, ready] = await until({ ...query, signal: AbortSignal.timeout(60_000) });
  assert(first?.kind === "row" && ready?.kind === "ready");
  assert.deepEqual(first.row, { id: 2, name: "bo" });
  await db.sql("DELETE FROM accounts WHERE id = 2");
  const [deleted] = await until({ ...query, after: ready.position });
  assert(deleted?.kind === "delete" && deleted.key === first.key);
}

/** Only its types are checked, because a hook needs a page. */
export function useAnswer(client: Client, question: string): string {
  const { rows, status, error } = useLiveRows<TokenRow>(client, "tokens", { where: { question } });
  return status === "failed" ? (error?.message ?? "") : currentAnswer(rows, question);
}

const options: ClientOptions = { namespace: "chat", timeoutSeconds: 30, retrySeconds: 30 };
const db = new Client(undefined, options);
await db.sql(readFileSync("cluster-tests/releases/5024a059/programs/schema.sql", "utf8"));
const refreshToken = await new Client(URLS, { user: "alice", password: PASSWORD }).login();
const alice = new Client(URLS.join(","), { refreshToken, namespace: "chat" });
await values(db);
await transactions(db);
await errors(db, alice);
await files(db, alice);
await workers(db, alice);
await following(db);
