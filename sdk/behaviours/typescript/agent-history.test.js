// What the model of `chatAgent` gets of a chat.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { describe, test } from "node:test";

import { Client } from "duetdb";
import { chatAgent } from "duetdb/ai";
import { z } from "zod";

import { called, chat, lastPrompt, mock, refusal, said, scripted, turnOf } from "./mocks.js";
import { drain, PASSWORD, setUp, URLS } from "./support.js";

const SUMMARIES = readFileSync(new URL("../../../examples/chat/summaries.sql", import.meta.url));
const PNG = ["image/png", Buffer.from("\x89PNG\r\n\x1a\n", "latin1")];
const returning = (result, more) => ({ inputSchema: z.object({}), execute: () => result, ...more });
const sizeOf = ({ prompt }) => JSON.stringify(prompt).length;

function fail(status, message) {
  throw refusal(status, message);
}

/** Inserts exchanges whose ids are before those of new questions. */
function earlier({ root, ns }, count, { text = (n) => `fact ${n}.`, table = "messages" } = {}) {
  const ids = Array.from({ length: count }, (_, n) => String(n).padStart(4, "0"));
  const rows = ids.flatMap((id, n) => [
    `('${id}', 'c', 'guest', '${text(n)}', NULL)`,
    `('${id}-answer', 'c', 'agent', 'Yes', '${id}')`,
  ]);
  const sql = `INSERT INTO ${table} (id, chat_id, author, body, reply_to) VALUES ${rows}`;
  return root.sql(sql, [], table === "messages" ? { asUser: ns } : {});
}

/** Its summary has all facts of the transcript. */
const summarizer = () =>
  mock(({ prompt }) =>
    said(
      `SUM ${JSON.stringify(prompt)
        .match(/fact \d+\./g)
        ?.join(" ")}`,
    ),
  );

async function summarizing(options) {
  const [model, writer] = [mock(), summarizer()];
  const summarize = { table: "summaries", model: writer };
  const app = await chat({ model, summarize, historyMessages: 8, ...options });
  await app.root.sql(String(SUMMARIES).replace(/\bchat\b/g, app.ns));
  const stored = async () => (await app.alice.sql("SELECT body FROM summaries")).rows;
  return { ...app, model, writer, stored };
}

describe("histories", { concurrency: 3, timeout: 120_000 }, () => {
  test("an_agent_sends_back_only_reasoning_that_stays_valid", async () => {
    const providerMetadata = { google: { thoughtSignature: "SECRET" } };
    const model = scripted([
      ...said("SECRET", "reasoning", { anthropic: { signature: "s" } }),
      ...said("plain thought", "reasoning"),
      ...said("Looking", "text", { openai: { itemId: "SECRET", phase: "commentary" } }),
      ...said("Cited", "text", { anthropic: { citations: [{ encrypted_index: "SECRET" }] } }),
      ...called("look", {}, { providerMetadata }),
    ]);
    const { ask } = await chat({ model, tools: { look: returning("found") } });
    await ask("One");
    assert.equal(lastPrompt(model).match(/SECRET/g).length, 5);
    await ask("Silent", { model: mock(() => [{ type: "custom", kind: "any.marker" }]) });
    const next = mock();
    await ask("Two", { model: next });
    assert.doesNotMatch(lastPrompt(next), /SECRET|marker/);
    assert.match(lastPrompt(next), /plain thought.*Looking.*commentary.*found/);
  });

  test("an_agent_sends_back_only_reasoning_that_stays_valid (in an answer)", async () => {
    const signed = (turn) => said("Hm", "reasoning", { anthropic: { signature: `signed${turn}` } });
    const model = mock((request) => {
      const sent = JSON.stringify(request.prompt);
      if (/New.*signed0/.test(sent)) fail(400, "Invalid `signature` in `thinking` block");
      if (/New.*"a:0"/.test(sent)) fail(400, "tool_use.id: String should match pattern");
      const turn = turnOf(request);
      return turn < 2
        ? [...signed(turn), ...called("pay", {}, { toolCallId: `a:${turn}` })]
        : said("Paid");
    });
    const options = {
      model,
      tools: { pay: returning("ok") },
      toolApproval: { pay: "user-approval" },
    };
    const { ask, approve, run, errors } = await chat(options);
    await approve(await ask("Pay", { instructions: "Old" }));
    await approve(await run({ instructions: "New" }));
    assert.equal((await run({ instructions: "New" })).body, "Paid");
    assert.match(lastPrompt(model), /signed1/);
    assert.deepEqual([errors, model.doStreamCalls.length], [[], 5]);
  });

  test("an_agent_leaves_out_earlier_files_that_a_model_refuses", async () => {
    const image = { type: "file", mediaType: "image/png", data: { type: "data", data: "AAAA" } };
    const toModelOutput = () => ({ type: "content", value: [image] });
    const tools = { shot: returning("", { toModelOutput }) };
    const { ask } = await chat({ model: scripted(called("shot")), tools });
    await ask("Look", {}, [PNG]);
    for (const [status, text] of [
      [400, "unknown variant"],
      [500, "image input is not supported"],
    ]) {
      const model = mock(({ prompt }) =>
        /image\/png/.test(JSON.stringify(prompt)) ? fail(status, text) : said("Hi"),
      );
      assert.equal((await ask("Hello", { model })).body, "Hi");
      assert.equal(model.doStreamCalls.length, 2);
      if (status === 400) assert.match((await ask("This one", { model }, [PNG])).error, /HTTP 400/);
    }
  });

  test("an_agent_halves_a_history_that_exceeds_the_context", async () => {
    const app = await chat();
    await earlier(app, 8, { text: (n) => `fact ${n}. ${"x".repeat(1000)}` });
    const errors = [
      "request (9000 tokens) exceeds the available context size (2048 tokens)",
      "prompt is too long: 9000 tokens > 2048 maximum",
      "This model's maximum context length is 2048 tokens",
      "Your input exceeds the context window of this model",
      "The input token count (9000) exceeds the maximum number of tokens allowed (2048)",
    ];
    const small = (text) =>
      mock((request) => (sizeOf(request) > 4000 ? fail(400, text) : said("Hi")));
    for (const model of errors.map(small)) {
      assert.equal((await app.ask("Hello", { model })).body, "Hi");
      assert.match(lastPrompt(model), /left out.*fact 7/);
    }
    assert.deepEqual(app.errors, []);
    const { error } = await app.ask("y".repeat(5000), { model: small(errors[0]) });
    assert.equal(error, "the question is too long for the model");
  });

  test("an_agent_shortens_large_parts_before_it_drops_messages", async () => {
    const [model, tools] = [mock(), { read: returning({ text: "r".repeat(225_000) }) }];
    const { ask } = await chat({ model, tools });
    await ask("My name is Ada");
    await ask("Read", { model: scripted(called("read", { note: "n".repeat(70_000) })) });
    for (const historyCharacters of [200_000, 10_000]) {
      await ask("Who am I?", { historyCharacters });
      assert.match(lastPrompt(model), /Ada.*r \(\d+ more characters are left out/);
      assert(lastPrompt(model).length < Math.min(historyCharacters, 60_000) + 1000);
    }
  });

  test("an_agent_reads_files_by_their_bytes", async () => {
    const [model, text] = [mock(), "name;städte\r\n"];
    const wide = Buffer.from(text, "utf16le");
    const texts = [
      ["application/vnd.ms-excel", Buffer.from(text, "latin1")],
      ["application/x-yaml", text],
      ["application/xml", `\ufeff${text}`],
      ["text/plain", Buffer.from(`\ufeff${text}`, "utf16le")],
      ["text/csv", wide],
      ["application/octet-stream", Buffer.from(wide).swap16()],
    ];
    const others = [
      ["image/jpeg", PNG[1]],
      ["text/csv", [0x35, 0x80, 1]],
      ["text/plain", [1, 0, 0, 2, 200, 3]],
    ];
    await (await chat({ model })).ask("Files", {}, [...texts, ...others]);
    const [, ...parts] = model.doStreamCalls[0].prompt[0].content;
    assert.deepEqual(
      parts.map((part) => part.text ?? part.mediaType),
      [
        ...texts.map(() => `f:\n${text}`),
        "image/png",
        "f:\n5€\x01",
        "(The file f is attached, but you cannot read it.)",
      ],
    );
  });

  test("an_agent_summarises_what_leaves_its_window", async () => {
    const usages = [];
    const { ask, model, writer, errors } = await summarizing({ onUsage: (it) => usages.push(it) });
    const answers = [];
    for (let n = 0; n < 10; n += 1) answers.push(await ask(`fact ${n}.`));
    const prompts = model.doStreamCalls.map(({ prompt }) => JSON.stringify(prompt).slice(0, -1));
    const moves = [...prompts.keys()].filter(
      (n) => n > 0 && !prompts[n].startsWith(prompts[n - 1]),
    );
    assert.deepEqual([moves, writer.doStreamCalls.length, errors], [[5, 8], 2, []]);
    assert.equal(new Set(prompts[9].match(/fact \d/g)).size, 10);
    assert.equal(prompts[9].match(/fact \d/g).length, 10);
    assert.match(prompts[9], /^\[{"role":"user"[^}]*SUM fact 0/);
    assert.deepEqual([usages.length, answers[5].ui_message.usage.length], [12, 2]);
  });

  test("an_agent_summarises_what_leaves_its_window (until that changes)", async () => {
    const app = await summarizing();
    const { root, ns, alice, ask, model, stored } = app;
    await earlier(app, 6);
    await ask("One");
    await assert.rejects(alice.sql("INSERT INTO summaries VALUES ('d', '0000', '0000', '', '')"));
    assert.equal((await alice.sql("UPDATE summaries SET body = 'forged'")).rowCount, 0);
    await root.sql("UPDATE messages SET body = 'fact 99.' WHERE id = '0000'", [], { asUser: ns });
    await ask("Two");
    assert.match(lastPrompt(model), /SUM fact 99\. fact 1\./);
    await alice.sql("DELETE FROM messages WHERE coalesce(reply_to, id) < '0004'");
    await ask("Three");
    assert.doesNotMatch(lastPrompt(model), /SUM/);
    assert.deepEqual(await stored(), []);
    await ask("Four");
    assert.equal((await stored()).length, 1);
    await alice.sql("DELETE FROM messages WHERE chat_id = 'c'");
    assert.deepEqual(await stored(), []);
  });

  test("each_asker_has_a_summary_of_a_shared_chat", async () => {
    const app = await setUp();
    const { root, ns, alice } = app;
    await root.sql(`
      CREATE TABLE posts (id TEXT PRIMARY KEY DEFAULT ULID(), chat_id TEXT, author TEXT, body TEXT,
        reply_to TEXT, error TEXT, stopped BOOLEAN, ui_message JSON);
      CREATE TABLE words (question TEXT, attempt TEXT, n INT, text TEXT, chunks TEXT,
        PRIMARY KEY (question, attempt, n));
      GRANT SELECT, INSERT ON posts TO ROLE user;
      ALTER TABLE posts ENABLE ROW LEVEL SECURITY;
      CREATE POLICY every ON posts USING (id <> '0000' OR current_user = '${ns}');
      CREATE USER ${ns}b PASSWORD '${PASSWORD}';
      ALTER TOPIC ${ns}.questions ADD SOURCE posts ON INSERT WHERE author = 'user' KEY (chat_id);
      ${String(SUMMARIES)
        .replace("chat.messages", "posts")
        .replace(/\bchat\b/g, ns)}`);
    await earlier(app, 6, { table: "posts" });
    const [model, tables] = [
      summarizer(),
      { messages: "posts", tokens: "words", summaries: "summaries" },
    ];
    async function seenBy(db) {
      await db.sql("INSERT INTO posts (chat_id, author, body) VALUES ('c', 'user', 'Hi')");
      assert.deepEqual(
        await drain(root, chatAgent({ tables, model, summarize: true, historyMessages: 8 })),
        [],
      );
      await root.sql("DELETE FROM posts WHERE id > '0006'");
      const { rows } = await db.sql("SELECT body FROM summaries");
      return [lastPrompt(model), JSON.stringify(rows)].map((it) => /SUM fact \d/.exec(it)[0]);
    }
    const bob = new Client(URLS, { user: `${ns}b`, password: PASSWORD, namespace: ns });
    assert.deepEqual(await seenBy(alice), ["SUM fact 0", "SUM fact 0"]);
    assert.deepEqual(await seenBy(bob), ["SUM fact 1", "SUM fact 1"]);
    await root.sql("ALTER POLICY every ON posts USING (id <> '0000')");
    assert.deepEqual(await seenBy(alice), ["SUM fact 1", "SUM fact 1"]);

    // A question without a writer must not get the rows that the worker sees.
    const calls = model.doStreamCalls.length;
    await root.sql(`
      ALTER TOPIC ${ns}.questions DROP SOURCE posts ON INSERT;
      INSERT INTO posts (id, chat_id, author, body) VALUES ('z', 'c', 'user', 'Hi');
      ALTER TOPIC ${ns}.questions ADD SOURCE posts ON INSERT WHERE id = 'z'
        WITH (backfill = true)`);
    assert.match(String(await drain(root, chatAgent({ tables, model }))), /asUser is undefined/);
    assert.equal(model.doStreamCalls.length, calls);
  });

  test("an_agent_downloads_few_files_for_a_question", async () => {
    const { root, ns, send, model } = await summarizing({ historyMessages: 40 });
    const sql = `INSERT INTO messages (id, chat_id, author, body, attachment)
                 VALUES ($1, 'c', 'guest', 'See', FILE('f'))`;
    const options = { asUser: ns, files: { f: new Blob([new Uint8Array([1, 0, 0, 2, 3])]) } };
    await Promise.all(Array.from({ length: 20 }, (_, n) => root.sql(sql, [`000${n}`], options)));
    await send("Hi");
    const tables = { messages: "messages", tokens: "tokens", summaries: "summaries" };
    const agent = chatAgent({ tables, model, summarize: true, historyMessages: 40 });
    let downloads = 0;
    await drain(root, (job) => {
      const download = job.download.bind(job);
      job.download = (...given) => ((downloads += 1), download(...given));
      return agent(job);
    });
    assert.deepEqual([downloads, lastPrompt(model).match(/cannot read/g).length], [16, 20]);
  });

  test("a_failed_summary_does_not_fail_its_question", async () => {
    const app = await summarizing();
    await earlier(app, 120, { text: (n) => `fact ${n}. ${"x".repeat(300)}` });
    const using = (reply) => ({ summarize: { table: "summaries", model: mock(reply) } });
    assert.equal(
      (
        await app.ask(
          "One",
          using(() => fail(500, "down")),
        )
      ).body,
      "Done",
    );
    assert.deepEqual([app.errors.length, await app.stored()], [1, []]);
    assert.equal(app.model.doStreamCalls[0].prompt.length, 9);
    await app.ask(
      "Two",
      using((it) => (sizeOf(it) > 4000 ? fail(400, "prompt is too long") : said("Short"))),
    );
    assert.deepEqual([app.errors.length, await app.stored()], [1, [{ body: "Short" }]]);
  });
});
