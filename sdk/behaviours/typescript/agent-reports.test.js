// What `chatAgent` does with rate limits, failed tools, changed schemas and usage.

import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { describe, test } from "node:test";

import { createGateway } from "ai";
import { Client, RetryLater } from "duetdb";
import { chatAgent, Decline, waitForApprovals } from "duetdb/ai";
import { z } from "zod";

import { ADD, load, modelAt, tables, todos } from "./agents.js";
import { called, chat, finished, lastPrompt, mock, refusal, said, scripted } from "./mocks.js";
import { drain, gate, group, notes, proxy, until } from "./support.js";

const read = (path) => readFileSync(new URL(path, import.meta.url), "utf8");
const anyInput = (execute) => ({ inputSchema: z.object({}), execute });
const USAGE = { model: "mock", inputTokens: 100, outputTokens: 7, cachedInputTokens: 60 };
const toCents = z.number().transform((amount) => amount * 100);

describe("reports", { concurrency: 3, timeout: 120_000 }, () => {
  test("an_agent_waits_as_long_as_a_provider_says", async (t) => {
    let response;
    const server = createServer((_, out) => {
      const [status, headers, details] = response;
      const error = { message: "Slow down", type: "rate_limit_exceeded", details };
      out.writeHead(status, headers).end(JSON.stringify({ error }));
    }).listen(0, "127.0.0.1");
    t.after(() => server.close().closeAllConnections());
    await once(server, "listening");
    const url = `http://127.0.0.1:${server.address().port}`;
    const gateway = createGateway({ baseURL: url, apiKey: "made-up" })("any/model");
    const { ns, send } = await chat();
    let nack;
    const node = await proxy(
      t,
      ({ url, body }) => void (url.endsWith("/nack") && (nack = JSON.parse(body))),
    );
    const db = new Client(node.url, { namespace: ns });
    const later = new Date(Date.now() + 610_000).toUTCString();
    const [day, date, month, year, time] = later.split(/,? /);
    const cases = [
      [429, { "Retry-After": "600" }],
      [429, { "Retry-After": later }],
      [429, { "Retry-After": `${day} ${month} ${date} ${time} ${year}`, "retry-after-ms": "-1" }],
      [429, { "Retry-After": "soon 1" }, [{ retryDelay: "600s" }]],
      [429, { "Retry-After": "5", "retry-after-ms": "600000" }],
      [429, {}, [{ "@type": "type.googleapis.com/google.rpc.RetryInfo", retryDelay: "600.5s" }]],
      [429, { "Retry-After": "600" }, undefined, gateway],
      [503, { "Retry-After": "600" }],
    ];
    for (const [at, each] of cases.entries()) {
      const [status, , , model = modelAt(url)] = (response = each);
      await send("Hi", [], `chat ${at}`);
      await drain(db, chatAgent({ tables, model }));
      const minutes = Math.round(nack.delay_ms / 60_000);
      assert.deepEqual([at, minutes, nack.count_attempt ?? true], [at, 10, status !== 429]);
      nack = undefined;
    }
  });

  test("an_agent_notes_what_each_step_did", async () => {
    class CardDeclined extends Error {
      name = "secret";
    }
    const long = "é".repeat(150);
    const tools = {
      find: { inputSchema: z.object({ id: z.number() }), execute: () => "secret" },
      [long]: {
        inputSchema: z.object({}),
        execute: () => Promise.reject(new CardDeclined("secret")),
      },
    };
    const model = scripted(
      [...called("find", { id: 1 }), ...called(long, {}, { toolCallId: "long" })],
      called("secret"),
      called("find", { id: "secret" }),
    );
    const { ns, root, ask } = await chat({ model, tools });
    await ask("secret");
    const found = (await notes(root, ns)).map(([name, note]) => {
      const { ms, ...rest } = JSON.parse(note);
      assert(Number.isInteger(ms) && ms >= 0);
      return [name, rest];
    });
    const [turn, { tool }] = [{ model: "mock", in: 100, out: 7 }, found[2][1]];
    assert.match(tool, /^é{70,}…$/);
    assert.deepEqual(found, [
      ["model", turn],
      ["tool:find", { tool: "find" }],
      ["tool:long", { tool, error: "CardDeclined" }],
      ["model#2", { ...turn, tool: "", error: "NoSuchTool" }],
      ["model#3", { ...turn, tool: "find", error: "InvalidInput" }],
      ["model#4", turn],
    ]);
  });

  test("a_failed_tool_is_reported", async () => {
    const tools = {
      throws: anyInput(() => assert.fail("sold out")),
      refused: anyInput((_, { job }) => job.write("INSERT INTO todos (gone) VALUES (1)")),
    };
    const model = scripted([...called("throws"), ...called("refused")]);
    const { ask, errors } = await chat({ model, tools });
    assert.equal((await ask("Go")).body, "Done");
    assert.deepEqual(
      errors.map((error) => error.sqlstate ?? error.message),
      ["sold out", "42703"],
    );
  });

  test("a_write_that_misses_the_schema_can_make_a_dead_letter", async () => {
    const keys = [];
    const tools = {
      reads: anyInput((_, { job }) => job.query("SELECT typo FROM todos")),
      twice: anyInput((_, { job }) => job.write("INSERT INTO todos VALUES ('a', ''), ('a', '')")),
      refund: anyInput((_, { job, idempotencyKey }) => {
        keys.push(idempotencyKey);
        job.write("INSERT INTO todos (title, cents) VALUES ('refund', 5)");
      }),
    };
    const model = scripted([...called("reads"), ...called("twice")], called("refund"));
    const { root, ns, alice, ask, run, errors } = await chat({
      model,
      tools,
      deadLetterOnSchemaError: true,
    });
    const failed = await ask("Go");
    assert.deepEqual(
      [failed.error, errors.at(-1).cause.sqlstate],
      ["the agent has failed", "42703"],
    );
    assert.deepEqual([(await group(root, ns)).dead_lettered, keys.length], [1n, 1]);
    await root.sql("ALTER TABLE todos ADD COLUMN cents INT");
    await root.sql(`REDRIVE ${ns}.dead`);
    assert.equal((await run()).body, "Done");
    assert.deepEqual([keys, await todos(alice)], [[keys[0], keys[0]], ["refund"]]);
    assert.doesNotMatch(JSON.stringify(failed) + lastPrompt(model), /cents/);
  });

  /** Approves calls with the amounts 5 and 2,500, and returns the inputs that a new schema gives. */
  async function afterDeployment({ approve, run }, waiting, amount) {
    const inputs = [];
    const inputSchema = z.object({ amount, currency: z.string().catch("EUR") });
    const execute = (input) => void inputs.push(input);
    const tools = Object.fromEntries(
      ["plain", "cents", "free"].map((it) => [it, { inputSchema, execute }]),
    );
    await approve(waiting);
    assert.equal((await run({ model: mock(), tools })).body, "Done");
    return inputs;
  }

  test("a_waiting_call_meets_its_new_input_schema", async () => {
    const pay = (name, amount) => called(name, { amount }, { toolCallId: name + amount });
    const model = scripted(["plain", "cents"].flatMap((it) => [...pay(it, 5), ...pay(it, 2500)]));
    const tool = (amount) => ({ inputSchema: z.object({ amount }), execute: assert.fail });
    const tools = { plain: tool(z.number()), cents: tool(toCents) };
    const app = await chat({ model, tools, toolApproval: () => "user-approval" });
    const inputs = await afterDeployment(
      app,
      await app.ask("Pay"),
      z.number().max(1000).pipe(toCents),
    );
    assert.deepEqual(inputs, Array(2).fill({ amount: 500, currency: "EUR" }));
  });

  test("a_waiting_call_meets_its_new_input_schema (of b694e21f)", async () => {
    // That release has stored this step for the same calls, and for one without an approval.
    const step = JSON.parse(read("agent-step-b694e21f.json"));
    const message = { parts: Object.values(step.changed) };
    const app = await chat();
    await app.send("Pay");
    await drain(app.root, async (job) => {
      await job.step("model", () => step);
      await waitForApprovals(job, message);
    });
    const inputs = await afterDeployment(
      app,
      { ui_message: message },
      z.number().max(1000).pipe(toCents),
    );
    assert.deepEqual(inputs, [{ amount: 700 }, ...Array(2).fill({ amount: 500, currency: "EUR" })]);
  });

  test("a_waiting_call_meets_its_new_input_schema (without an approval)", async () => {
    const execute = () => Promise.reject(new RetryLater(0.001));
    const [model, plain, cents] = [
      scripted(["plain", "cents"].flatMap((name) => called(name, { amount: 5 }))),
      ...[z.number(), toCents].map((amount) => ({ inputSchema: z.object({ amount }), execute })),
    ];
    const { root, send, run } = await chat({ model });
    await send("Pay");
    const handler = chatAgent({ tables, model, tools: { plain, cents } });
    const worker = root.worker("questions", "agent", (job) =>
      handler(job).finally(() => void worker.stop()),
    );
    await worker.run({ signals: false });
    const inputs = [];
    const inputSchema = z.object({ amount: toCents, currency: z.string().default("EUR") });
    const tool = { inputSchema, execute: (input) => void inputs.push(input) };
    await until(async () => (await run({ tools: { plain: tool, cents: tool } })).body);
    assert.deepEqual(inputs, Array(2).fill({ amount: 500, currency: "EUR" }));
  });

  test("a_large_input_fits_into_its_step", async () => {
    const [text, lengths] = [" ".padEnd(600_000, "x"), []];
    const execute = (input) => void lengths.push(input.text.length);
    const tools = {
      same: { inputSchema: z.object({ text: z.string() }), execute },
      changed: {
        inputSchema: z.object({ text: z.string().transform((it) => it.slice(1)) }),
        execute,
      },
    };
    const model = scripted(called("same", { text }), called("changed", { text }));
    const { body } = await (await chat({ model, tools })).ask("Save");
    assert.deepEqual([body, lengths], ["Done", [600_000, 599_999]]);
  });

  test("a_monthly_cap_lets_an_approved_tool_run", async () => {
    const model = scripted(called("pay"));
    const { alice, ask, approve, run } = await chat({
      model: () => (model.doStreamCalls.length > 0 ? Promise.reject(new Decline("Used")) : model),
      tools: { pay: anyInput((_, { job }) => job.write(ADD, ["paid"])) },
      toolApproval: { pay: "user-approval" },
      settings: { prepareStep: () => ({ instructions: "These last." }) },
    });
    await approve(await ask("Pay"));
    assert.deepEqual([(await run()).error, await todos(alice)], ["Used", ["paid"]]);
  });

  test("an_agent_reports_the_usage_of_each_call_once", async () => {
    const onUsage = async ({ inputTokens }, job) => job.write(ADD, [`${inputTokens}`]);
    const turns = [
      called("look"),
      undefined,
      [...said("Done"), finished("stop", { inputTokens: {}, outputTokens: {} })],
    ];
    const model = mock(() => turns.shift() ?? Promise.reject(refusal(500, "down")));
    const { alice, ask, run } = await chat({ model, onUsage, tools: { look: anyInput(() => 1) } });
    await ask("Go");
    const { ui_message: message } = await until(async () => run().then((it) => it.body && it));
    const [counted, { inputTokens, ...guessed }] = message.usage;
    assert.deepEqual(
      [counted, guessed],
      [USAGE, { model: "mock", outputTokens: 1, estimated: true }],
    );
    assert.deepEqual(await todos(alice), ["100", `${inputTokens}`].sort());
    assert.doesNotMatch(JSON.stringify((await load(alice)).chat.messages), /Tokens/);

    const endless = await ask("Again", { model: mock(() => called("look")), maxTurns: 2 });
    assert.match(endless.error, /after 2 turns/);
    assert.deepEqual([endless.ui_message.usage, (await todos(alice)).length], [[USAGE, USAGE], 4]);
  });

  test("an_agent_reports_the_usage_of_each_call_once (at a stop)", async () => {
    const [started, usages] = [gate(), []];
    const start = (out) => said("x".repeat(40)).forEach((part) => out.enqueue(part));
    const model = mock(() => new ReadableStream({ start }));
    const settings = { onChunk: ({ chunk }) => void (chunk.type === "text-end" && started.open()) };
    const { alice, ask } = await chat({ model, settings, onUsage: (it) => usages.push(it) });
    const asking = ask("q".repeat(400));
    await started;
    await alice.cancel("questions", "c");
    const { stopped, ui_message: message } = await asking;
    assert.deepEqual([stopped, message.usage], [true, usages]);
    const [{ inputTokens, ...rest }] = usages;
    assert.deepEqual(rest, { model: "mock", outputTokens: 10, estimated: true });
    assert(inputTokens >= 100 && inputTokens < 120);
  });

  test("a_monthly_cap_ends_an_answer_without_a_dead_letter", async () => {
    const { root, ns, alice, send } = await chat();
    const recipe = read("../../../docs/recipes.md")
      .split("\n## A monthly cap")[1]
      .replaceAll("app.", `${ns}.`);
    await root.sql(/```sql duet\n(.*?)```/s.exec(recipe)[1]);
    const code = /```ts\n(.*?)```/s.exec(recipe)[1].replace(/^import .*/gm, "");
    const usage = { inputTokens: { total: 599_999 }, outputTokens: { total: 1 } };
    const scope = {
      chatAgent,
      Decline,
      tables,
      model: mock(() => [...said("Hi"), finished("stop", usage)]),
    };
    const agent = new Function(...Object.keys(scope), `${code}; return agent`)(
      ...Object.values(scope),
    );
    const outcomes = [];
    for (let n = 0; n < 3; n += 1) {
      await alice.sql("DELETE FROM messages; DELETE FROM usage; UPDATE usage SET tokens = 0");
      await send("Hello");
      assert.deepEqual(await drain(root, agent), []);
      const [{ body, error }] = (await alice.sql("SELECT * FROM messages WHERE author = 'agent'"))
        .rows;
      outcomes.push(error ?? body);
    }
    assert.deepEqual(outcomes, ["Hi", "Hi", "You have used this month's tokens."]);
    const { lag, dead_lettered: dead } = await group(root, ns);
    assert.deepEqual([lag, dead], [0n, 0n]);
  });
});
