// The handlers of the jobs that the TypeScript SDK of b694e21f has stored.
//
// With the argument `begin`, it only begins its jobs, which is how make.py has stored them. Without
// one, it finishes the stored jobs, and then begins and finishes the same jobs again.

import assert from "node:assert/strict";
import { createHmac } from "node:crypto";

import { jsonSchema, tool, type ToolExecutionOptions, type UIMessage } from "ai";
import { convertArrayToReadableStream, MockLanguageModelV4 } from "ai/test";
import {
  ChildFailed,
  Client,
  DuetError,
  textOf,
  type Child,
  type ChildOutcome,
  type Job,
  type JobStatus,
  type Parent,
  type WakeHandler,
  type WakeOptions,
} from "duetdb";
import {
  chatAgent,
  DuetChatTransport,
  type AgentOptions,
  type ToolContext,
  type WatchOptions,
} from "duetdb/ai";

type Streamed = Awaited<ReturnType<MockLanguageModelV4["doStream"]>>["stream"];
type Part = Streamed extends ReadableStream<infer T> ? T : never;
type Call = ToolExecutionOptions<ToolContext>;

const DAY = { timeoutSeconds: 86_400 };
const KEY = Buffer.alloc(24, "k");
const TRIPS = ["join", "race", "both"];
/** The tools that the model calls in each chat, one in each turn. */
const CHATS: Record<string, string[]> = { approval: ["lookUp", "book"], research: ["research"] };
const REQUEST = "INSERT INTO requests VALUES ($1)";

function connect(user: string): Client {
  return new Client(undefined, { user, password: "correct horse 9", namespace: "typescript" });
}

const [service, alice] = [connect("worker"), connect("alice")];
const tables = { messages: "messages", tokens: "tokens", topic: "questions" };
/** The work that this process has done, whether or not it has committed. */
const calls: string[] = [];

function note<R>(job: Job<R>, text: string): string {
  calls.push(text);
  job.write("INSERT INTO notes VALUES ($1)", [text]);
  return text;
}

/** Asserts that exactly this work has run and committed since the last call. */
async function assertWork(notes: string[], turns: string[]): Promise<void> {
  assert.deepEqual(calls.splice(0).sort(), [...notes, ...turns].sort());
  const { rows } = await alice.sql<{ text: string }>("DELETE FROM notes RETURNING text");
  assert.deepEqual(rows.map(({ text }) => text).sort(), notes.toSorted());
}

function review(job: Job): string {
  const parent: Parent | undefined = job.parent;
  assert.deepEqual([job.user, parent?.group, parent?.partition], ["alice", "agent", 0]);
  return note(job, `reviewed ${job.payload as string}`);
}

async function task(job: Job): Promise<{ text: string | undefined }> {
  const { city } = job.payload as { city: string };
  if (city === "Atlantis") throw new Error("no such city");
  const draft = await job.step("draft", () => note(job, `draft ${city}`));
  if (city !== "Bonn") return { text: draft };
  assert.deepEqual([job.parent?.topic, job.parent?.name], ["typescript.trips", "visit#2"]);
  const [text] = await job.join<string>([await job.spawn("review", "reviews", "agent", draft)]);
  return { text };
}

async function join(job: Job): Promise<void> {
  const visit = (city: string): Promise<Child> => job.spawn("visit", "tasks", "agent", { city });
  const cities = await job.step("plan", () => note(job, "Ulm Bonn").split(" "));
  const children = await Promise.all(cities.map(visit));
  assert.deepEqual(children, [{ name: "visit" }, { name: "visit#2" }]);
  try {
    await job.join([await visit("Atlantis")]);
    assert.fail("expected ChildFailed");
  } catch (failed) {
    if (!(failed instanceof ChildFailed)) throw failed;
    const outcome: ChildOutcome | undefined = failed.outcomes[0];
    assert.deepEqual([failed.child, failed.state, outcome?.result], ["visit#3", "failed", null]);
    assert.match(failed.error ?? "", /no such city/);
  }
  const results = await job.join<{ text: string }>(children, DAY);
  note(job, results.map(({ text }) => text).join(", "));
}

async function race(job: Job): Promise<void> {
  const order: string[] = [];
  let onOffer = (): void => {};
  const offered = new Promise<void>((resolve) => (onOffer = resolve));
  async function offer(name: string): Promise<void> {
    async function work(): Promise<string> {
      if (name === "slow") await offered;
      return note(job, name);
    }
    order.push(await job.step("offer", work));
    onOffer();
  }
  await Promise.all([offer("slow"), offer("fast")]);
  // The stored job has raced these waits with `Promise.race`.
  const late = { seconds: DAY.timeoutSeconds };
  const members = { approval: { signal: "approval" }, change: { signal: "change" }, late };
  for (;;) {
    const winner = await job.race("decision", members);
    assert(winner.name !== "late");
    const text = String(winner.value.value);
    if (winner.name === "approval") return void note(job, [...order, text].join(" "));
    order.push(await job.step("change", () => note(job, text)));
  }
}

async function both(job: Job): Promise<void> {
  const choices = await Promise.all([job.waitFor("seat", DAY), job.waitFor("meal")]);
  note(job, choices.join(" "));
}

function trip(job: Job): Promise<void> {
  return { join, race, both }[job.row.id as "join" | "race" | "both"](job);
}

const model = new MockLanguageModelV4({
  doStream({ prompt }) {
    const question = prompt.findLast((turn) => turn.role === "user")?.content[0];
    assert(question?.type === "text");
    const results = prompt
      .flatMap((turn) => (turn.role === "tool" ? turn.content : []))
      .flatMap((part) => (part.type === "tool-result" ? [part.output] : []))
      .map((output) => ("value" in output ? output.value : output.type));
    calls.push(`${question.text} ${results.length}`);
    const [toolName, toolCallId] = [
      CHATS[question.text]?.[results.length],
      `call_${results.length}`,
    ];
    const parts: Part[] = toolName
      ? [{ type: "tool-call", toolCallId, toolName, input: '{"city": "Ulm"}' }]
      : [
          { type: "text-start", id: "a" },
          { type: "text-delta", id: "a", delta: results.join(", ") },
          { type: "text-end", id: "a" },
        ];
    parts.push({
      type: "finish",
      finishReason: { unified: toolName ? "tool-calls" : "stop", raw: undefined },
      usage: {
        inputTokens: { total: 1, noCache: 1, cacheRead: 0, cacheWrite: 0 },
        outputTokens: { total: 1, text: 1, reasoning: 0 },
      },
    });
    return Promise.resolve({ stream: convertArrayToReadableStream(parts) });
  },
});

const inputSchema = jsonSchema<{ city: string }>({ type: "object" });
const tools = {
  lookUp: tool({
    inputSchema,
    execute: ({ city }, { context }: Call) => note(context.job, `found ${city}`),
  }),
  book: tool({
    inputSchema,
    execute({ city }, { context: { job, idempotencyKey } }: Call) {
      assert(idempotencyKey);
      assert.deepEqual((job.row.ui_message as { body?: unknown }).body, { seats: 2 });
      return note(job, `booked ${city}`);
    },
  }),
  research: tool({
    inputSchema,
    async execute({ city }, { context: { job } }: Call) {
      const text = await job.step("outline", () => note(job, `outline ${city}`));
      const child = await job.spawn("review", "reviews", "agent", text);
      return (await job.join<string>([child], DAY))[0];
    },
  }),
};
const options: AgentOptions<typeof tools> = {
  tables,
  model,
  tools,
  toolApproval: { book: "user-approval" },
  instructions: (job) => `Help ${job.user}.`,
  maxTurns: 3,
  approvalTimeoutSeconds: DAY.timeoutSeconds,
};
const agent = chatAgent(options);

/** Runs a worker until it is idle. Only the visit to Atlantis may fail. */
async function work<R>(topic: string, handler: (job: Job<R>) => unknown): Promise<void> {
  const errors: unknown[] = [];
  const onError = (_description: string, error: unknown): number => errors.push(error);
  await service.worker(topic, "agent", handler, { onError }).runUntilIdle({ signals: false });
  const unexpected = errors.filter((error) => !String(error).includes("no such city"));
  assert.deepEqual(unexpected, []);
}

async function assertStates(expected: JobStatus["state"][]): Promise<void> {
  for (const [topic, keys] of Object.entries({ trips: TRIPS, questions: Object.keys(CHATS) })) {
    for (const key of keys) {
      const jobs: JobStatus[] = await alice.jobs(topic, key);
      assert.deepEqual([key, jobs.map(({ state }) => state)], [key, expected]);
    }
  }
}

function send(
  transport: DuetChatTransport,
  chatId: string,
  messages: UIMessage[],
): Promise<ReadableStream<{ type: string }>> {
  const sending = { chatId, messageId: undefined, messages, abortSignal: undefined };
  return transport.sendMessages({ trigger: "submit-message", body: { seats: 2 }, ...sending });
}

async function begin(): Promise<void> {
  for (const key of TRIPS) await alice.sql(REQUEST, [key]);
  for (const text of Object.keys(CHATS)) {
    const question: UIMessage = { id: "1", role: "user", parts: [{ type: "text", text }] };
    await (await send(new DuetChatTransport(alice, tables), text, [question])).cancel();
  }
  await work("trips", trip);
  await work("tasks", task);
  await work("questions", agent);
  assert.equal(await alice.signal("trips", "race", "change", "later"), 1);
  assert.equal(await alice.signal("trips", "both", "meal", "fish"), 1);
  await work("trips", trip);
  const notes = ["Ulm Bonn", "draft Ulm", "draft Bonn", "fast", "slow", "later"];
  await assertWork(
    [...notes, "found Ulm", "outline Ulm"],
    ["approval 0", "approval 1", "research 0"],
  );
  await assertStates(["waiting"]);
}

/** Resolves when an open page shows this answer. */
async function shown(transport: DuetChatTransport, chatId: string, text: string): Promise<void> {
  let messages: UIMessage[] = [];
  let stop = (): void => {};
  await new Promise<void>((resolve, onError) => {
    const watching: WatchOptions = {
      setMessages(update) {
        messages = update(messages);
        if (messages[1] && textOf(messages[1]) === text) resolve();
      },
      resumeStream() {},
      last: 1,
      onError,
    };
    stop = transport.watch(chatId, watching);
  });
  stop();
}

async function finish(): Promise<void> {
  await assertStates(["waiting"]);
  const transport = new DuetChatTransport(alice, tables, { timeoutSeconds: 60 });
  const [question, answer] = await transport.history("approval");
  assert(question && answer);
  const parts = answer.parts.map((part) =>
    "approval" in part && part.state === "approval-requested"
      ? { ...part, state: "approval-responded", approval: { ...part.approval, approved: true } }
      : part,
  );
  const chunks = await send(transport, "approval", [question, { ...answer, parts } as UIMessage]);
  assert.equal(await alice.signal("trips", "race", "approval", "yes"), 1);
  assert.equal(await alice.signal("trips", "both", "seat", 7), 1);
  await work("reviews", review);
  await work("tasks", task);
  await work("trips", trip);
  await work("questions", agent);

  const notes = ["reviewed draft Bonn", "draft Ulm, reviewed draft Bonn", "fast slow later yes"];
  notes.push("7 fish", "booked Ulm", "reviewed outline Ulm");
  await assertWork(notes, ["approval 2", "research 1"]);
  await assertStates([]);
  const types: string[] = [];
  for await (const { type } of chunks) types.push(type);
  assert(types.includes("tool-output-available"), types.join());
  await shown(transport, "approval", "found Ulm, booked Ulm");
  await shown(transport, "research", "reviewed outline Ulm");
  await alice.sql("DELETE FROM requests; DELETE FROM messages");
}

/** Returns the request that a leader sends, if it has this key. */
function wakeUp(key: Buffer): Request {
  const data = { topic: "typescript.trips", group: "agent" };
  const [body, now] = [JSON.stringify({ type: "duet.wake", data }), Math.floor(Date.now() / 1000)];
  const signature = createHmac("sha256", key).update(`a.${now}.${body}`).digest("base64");
  const headers = {
    "webhook-id": "a",
    "webhook-timestamp": String(now),
    "webhook-signature": `v1,${signature}`,
  };
  return new Request("http://localhost/wake", { method: "POST", headers, body });
}

async function wakeUps(): Promise<void> {
  await alice.sql(REQUEST, ["woken"]);
  assert.equal((await service.jobs("trips", "woken", { user: "alice" })).length, 1);
  const [status] = await alice.jobs("trips", "woken");
  assert.deepEqual(
    [status?.group, status?.state, status?.rowKey?.id],
    ["agent", "queued", "woken"],
  );
  const secret = `whsec_${KEY.toString("base64")}`;
  const options: WakeOptions = {
    secret,
    maxSeconds: 120,
    graceSeconds: 30,
    stopBetweenSteps: true,
  };
  function answer(job: Job): void {
    assert(job.timestamp instanceof Date);
    note(job, `${job.partition} ${job.offset}`);
  }
  const wake: WakeHandler = service.wakeHandler("trips", "agent", answer, options);
  assert.equal((await wake(wakeUp(Buffer.alloc(24)))).status, 401);
  assert.equal((await wake(wakeUp(KEY))).status, 200);
  await assertWork([`${status?.partition} ${status?.offset}`], []);
}

async function reasons(): Promise<void> {
  await new Client().sql("ALTER SYSTEM SET user_statements = 'listed'");
  const isUnlisted = (error: unknown): boolean =>
    error instanceof DuetError && error.reason === "NOT_LISTED";
  await assert.rejects(alice.sql("SELECT 1"), isUnlisted);
}

const phases = process.argv.includes("begin") ? [begin] : [finish, begin, finish, wakeUps, reasons];
for (const phase of phases) await phase();
