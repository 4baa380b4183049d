// Chats in a SHARED table, whose users may be unable to reach each other's jobs.

import assert from "node:assert/strict";
import { describe, test } from "node:test";

import { Chat } from "@ai-sdk/react";
import { lastAssistantMessageIsCompleteWithApprovalResponses as sendAutomaticallyWhen } from "ai";
import { Client } from "duetdb";
import { chatAgent, Decline, DuetChatTransport, waitForApprovals } from "duetdb/ai";
import { z } from "zod";

import { outline, respond } from "./agents.js";
import { called, mock, scripted } from "./mocks.js";
import { drain, PASSWORD, setUp, URLS } from "./support.js";

const tables = { messages: "posts", tokens: "words" };
const ASK = "INSERT INTO posts (chat_id, author, body) VALUES ('c', 'user', 'Pay')";
const MARK = "UPDATE posts SET stopped = true WHERE reply_to IS NULL";
const REFUSED = { name: "PermissionDenied", message: "you may not stop this answer" };

async function open(db, options) {
  const transport = new DuetChatTransport(db, tables, options);
  const messages = await transport.history("c");
  return { transport, chat: new Chat({ id: "c", transport, messages, sendAutomaticallyWhen }) };
}

/** Returns a chat with a question of `ann`. `paid` has the approver of each call of the tool. */
async function desk() {
  const { root, ns, alice: ann } = await setUp();
  await root.sql(`
    CREATE TABLE posts (id TEXT PRIMARY KEY DEFAULT ULID(), chat_id TEXT, author TEXT, body TEXT,
      reply_to TEXT, error TEXT, stopped BOOLEAN, ui_message JSON, company INT);
    CREATE TABLE words (question TEXT, attempt TEXT, n INT, text TEXT, chunks TEXT, company INT,
      PRIMARY KEY (question, attempt, n));
    GRANT SELECT, INSERT, UPDATE ON posts, words TO ROLE user;
    CREATE USER ${ns}b PASSWORD '${PASSWORD}';
    ALTER TOPIC ${ns}.questions ADD SOURCE posts ON INSERT WHERE author = 'user' KEY (chat_id)`);
  const bob = new Client(URLS, { user: `${ns}b`, password: PASSWORD, namespace: ns });
  const paid = [];
  const execute = (_, { context }) => paid.push(context.approvedBy);
  const tools = { pay: { inputSchema: z.object({}), execute } };
  const agent = { tables, tools, model: scripted(called("pay")) };
  async function run(more) {
    const handler = chatAgent({ ...agent, toolApproval: { pay: "user-approval" }, ...more });
    assert.deepEqual(await drain(root, handler), []);
  }
  const answer = async () => (await root.sql("SELECT * FROM posts WHERE author = 'agent'")).rows[0];
  async function approve() {
    const { id } = (await answer()).ui_message.parts.at(-1).approval;
    assert.equal(await ann.signal("questions", "c", `approval:${id}`, { approved: true }), 1);
    return id;
  }
  async function marks() {
    const sql = "SELECT stopped FROM posts WHERE reply_to IS NULL ORDER BY id";
    return (await root.sql(sql)).rows.map(({ stopped }) => stopped === true);
  }
  await ann.sql(ASK);
  return { root, ns, ann, bob, paid, run, answer, approve, marks };
}

/** Asks for an approval without `chatAgent`. */
async function ownLoop(job) {
  const message = await job.step("model", async () => {
    const chunks = [
      { type: "tool-input-available", toolCallId: "p", toolName: "pay", input: {} },
      { type: "tool-approval-request", toolCallId: "p", approvalId: "a" },
    ];
    const asking = await job.stream(chunks, "words");
    const sql = `INSERT INTO posts (chat_id, author, reply_to, ui_message)
                 VALUES ('c', 'agent', $1, $2)`;
    job.write(sql, [job.row.id, asking]);
    return asking;
  });
  await waitForApprovals(job, message);
}

describe("shared chats", { concurrency: 3, timeout: 90_000 }, () => {
  for (const loop of ["chatAgent", "a loop of one's own"]) {
    test(`a_page_shows_no_stop_or_response_that_missed_its_job (with ${loop})`, async () => {
      const { root, ann, bob, run, marks } = await desk();
      await (loop === "chatAgent" ? run() : drain(root, ownLoop));
      const { chat, transport } = await open(bob);
      await respond(chat, true);
      assert.deepEqual(outline(chat), ["approval-requested"]);
      assert.match(chat.error.message, /still open/);
      // Only the agents honour a mark without a cancel.
      if (loop === "chatAgent") await transport.stop("c");
      else await assert.rejects(transport.stop("c"), REFUSED);
      assert.deepEqual(await marks(), [loop === "chatAgent"]);
      await (await open(ann)).transport.stop("c");
      assert.deepEqual(outline((await open(bob)).chat), ["output-denied"]);
      assert.deepEqual(await ann.jobs("questions", "c"), []);
    });

    test(`a_question_whose_job_is_gone_can_be_stopped (with ${loop})`, async () => {
      const { root, ann, run, marks } = await desk();
      await (loop === "chatAgent" ? run() : drain(root, ownLoop));
      assert.equal(await root.cancel("questions", "c"), 1);
      await (await open(ann)).transport.stop("c");
      assert.deepEqual(await marks(), [true]);
    });
  }

  test("a_page_shows_no_stop_or_response_that_missed_its_job (beside its own job)", async () => {
    const { bob, run, marks } = await desk();
    await run();
    await bob.sql(ASK);
    const { chat, transport } = await open(bob);
    await respond(chat, true);
    assert.deepEqual([outline(chat), chat.status], [["approval-requested"], "error"]);
    await transport.stop("c");
    assert.deepEqual(await marks(), [true, true]);
  });

  test("a_page_shows_no_stop_or_response_that_missed_its_job (before an answer)", async () => {
    const { bob, run, answer, marks } = await desk();
    await (await open(bob, { shared: true })).transport.stop("c");
    await run();
    assert.deepEqual([await marks(), await answer()], [[true], undefined]);
  });

  test("a_page_shows_no_stop_or_response_that_missed_its_job (after a response)", async () => {
    const { ann, run, approve } = await desk();
    await run();
    await approve();
    const { chat } = await open(ann);
    await respond(chat, false);
    assert.deepEqual(outline(chat), ["approval-requested"]);
    assert.match(chat.error.message, /may already have one/);
  });

  test("a_stopped_question_runs_no_further_tool (after an approval)", async () => {
    const { bob, paid, run, answer, approve } = await desk();
    await run();
    await bob.sql(MARK);
    await approve();
    await run();
    const { stopped, ui_message } = await answer();
    assert.deepEqual([paid, stopped, ui_message.parts.at(-1).state], [[], true, "output-denied"]);
  });

  test("a_stopped_question_runs_no_further_tool (after another tool)", async () => {
    const { bob, paid, run, answer } = await desk();
    const execute = async () => paid.push((await bob.sql(MARK)).rowCount);
    const model = scripted([...called("pay"), ...called("pay", {}, { toolCallId: "again" })]);
    await run({ model, toolApproval: {}, tools: { pay: { inputSchema: z.object({}), execute } } });
    assert.deepEqual([paid, (await answer()).stopped], [[1], true]);
  });

  test("a_stopped_question_runs_no_further_tool (within the first turn)", async () => {
    const { ann, bob, run, answer } = await desk();
    const { transport } = await open(bob);
    await run({ model: mock(() => transport.stop("c").then(() => called("pay"))) });
    assert.deepEqual([(await answer()).stopped, await ann.jobs("questions", "c")], [true, []]);
  });

  test("an_agent_stores_who_has_approved", async () => {
    const { ns, paid, run, answer, approve } = await desk();
    await run();
    const id = await approve();
    await run();
    assert.deepEqual([paid, (await answer()).ui_message.decidedBy], [[ns], { [id]: ns }]);
  });

  test("an_agent_fills_further_columns", async () => {
    const { root, ann, run } = await desk();
    const columns = async ({ row }) => ({ company: row.body.length });
    await run({ columns, model: mock() });
    await ann.sql(ASK);
    await run({ columns, model: () => Promise.reject(new Decline("No")) });
    const sql = `SELECT company FROM posts WHERE author = 'agent'
                 UNION ALL SELECT DISTINCT company FROM words`;
    assert.deepEqual((await root.sql(sql)).rows, Array(3).fill({ company: 3 }));
  });
});
