// What a chat shows if its job is slow, has failed or has been stopped.

import assert from "node:assert/strict";
import { describe, test } from "node:test";

import { Client, Reject, RetryLater } from "duetdb";
import { waitForApprovals } from "duetdb/ai";

import { assertEqualsReload, load, outline, respond } from "./agents.js";
import { gate, group, PASSWORD, proxy, setUp, until, work } from "./support.js";

const REPLY = `INSERT INTO messages (chat_id, author, reply_to, body, ui_message)
               VALUES ('c', 'agent', $1, 'yes', $2)`;
const CALL = { type: "tool-pay", toolCallId: "p", input: {}, approval: { id: "a" } };
const REQUEST = { parts: [{ ...CALL, state: "approval-requested" }] };

const alter = ({ root, ns }, options) =>
  root.sql(`ALTER CONSUMER GROUP 'agent' ON ${ns}.questions WITH (${options})`);

describe("the jobs of chats", { concurrency: 3, timeout: 90_000 }, () => {
  test("a_slow_tool_does_not_fail_the_chat (in a loop of one's own)", async (t) => {
    const { root, alice } = await setUp(0, { policies: true });
    const [begun, finish] = [gate(), gate()];
    work(t, root, async (job) => {
      begun.open();
      await finish;
      job.write(REPLY, [job.row.id, null]);
    });
    const sending = (await load(alice)).chat.sendMessage({ text: "one" });
    await begun;
    const hasty = async () => (await load(alice, "c", { timeoutSeconds: 0.1 })).chat;
    const [running, behind] = [await hasty(), await hasty()];
    const streams = [running.resumeStream(), behind.sendMessage({ text: "two" })];
    // This chat has no worker, so its timeout shows that the shorter one has passed.
    const { chat: clock } = await load((await setUp()).alice, "c", { timeoutSeconds: 0.5 });
    await clock.sendMessage({ text: "Anybody?" });
    assert.match(clock.error.message, /no worker has answered for 0.5 s/);
    assert.deepEqual([running.error, behind.error], [undefined, undefined]);
    finish.open();
    await Promise.all([sending, ...streams]);
    assert.deepEqual([running.status, outline(running)], ["ready", ["yes"]]);
  });

  test("a_dead_letter_ends_the_chat (after its last lease has expired)", async () => {
    const { root, alice, ns } = await setUp(0, { policies: true });
    await alter({ root, ns }, "max_deliveries = 1");
    const { chat } = await load(alice);
    const take = `CONSUME FROM ${ns}.questions GROUP 'agent' LIMIT 1
                  WITH (timeout_seconds = 20, lease_seconds = 1)`;
    await Promise.all([chat.sendMessage({ text: "one" }), root.sql(take)]);
    await assertEqualsReload(alice, chat);
    const { chat: reloaded } = await load(alice);
    const { error } = reloaded.lastMessage.metadata;
    await reloaded.resumeStream();
    const errors = [chat.error.message, error, reloaded.error.message];
    assert.deepEqual(errors, Array(3).fill("the agent has failed"));
  });

  test("a_dead_letter_ends_the_chat (by its timeout, if jobs are hidden)", async (t) => {
    const app = await setUp(0, { policies: true });
    await alter(app, "user_signals = false");
    work(t, app.root, () => Promise.reject(new Reject("no model")));
    const { chat } = await load(app.alice, "c", { timeoutSeconds: 0.3 });
    await chat.sendMessage({ text: "one" });
    assert.match(chat.error.message, /no worker has answered for 0.3 s/);
  });

  for (const seconds of [1, 3600]) {
    test(`a_stop_ends_the_chat_at_a_rate_limit (of ${seconds} s)`, async (t) => {
      const { alice, ns } = await setUp(0, { policies: true });
      let updates = 0;
      const { url } = await proxy(t, ({ body, response }) => {
        if (!body.includes("UPDATE") || updates++ > 0) return;
        response.writeHead(429, { "Content-Type": "application/json", "Retry-After": seconds });
        const error = { code: "RATE_LIMIT_EXCEEDED", message: "used up", maybe_applied: false };
        response.end(JSON.stringify({ error }));
      });
      const limited = new Client([url], { user: ns, password: PASSWORD, namespace: ns });
      const { chat, transport } = await load(limited);
      const sending = chat.sendMessage({ text: "one" });
      await until(async () => (await alice.jobs("questions", "c")).length > 0);
      const refusal = await transport.stop("c").catch(({ code }) => code);
      await sending;
      assert.deepEqual([chat.status, chat.lastMessage.metadata], ["ready", { stopped: true }]);
      const [{ stopped }] = (await alice.sql("SELECT stopped FROM messages")).rows;
      assert.deepEqual(
        [stopped, refusal],
        seconds === 1 ? [true, undefined] : [false, "RATE_LIMIT_EXCEEDED"],
      );
    });
  }

  const ends = {
    failure: () => Promise.reject(new Reject("no model")),
    "stop in a backoff": () => Promise.reject(new RetryLater(600)),
    "stop in a sleep": (job, message) =>
      job.stream([{ type: "start" }], "tokens", { message }).then(() => job.sleep(600)),
  };
  for (const [end, goOn] of Object.entries(ends)) {
    test(`an_unknown_outcome_is_not_shown_as_denied (after a ${end})`, async (t) => {
      const { root, alice, ns } = await setUp(0, { policies: true });
      const paid = gate();
      work(t, root, async (job) => {
        await job.step("model", () => job.write(REPLY, [job.row.id, REQUEST]));
        const message = await waitForApprovals(job, REQUEST);
        paid.open();
        await goOn(job, message);
      });
      const { chat, transport } = await load(alice);
      await chat.sendMessage({ text: "pay" });
      const responding = respond(chat, true);
      await paid;
      await until(async () => (await group(root, ns)).in_flight === 0n);
      if (end !== "failure") await transport.stop("c");
      await responding;
      const { chat: reloaded } = await load(alice);
      const loaded = outline(reloaded);
      await reloaded.resumeStream();
      assert.deepEqual([outline(chat), loaded, outline(reloaded)], Array(3).fill(["output-error"]));
    });
  }
});

test("a_chat_waits_for_a_job_that_has_passed_its_work_on", async (t) => {
  const { root, alice } = await setUp();
  const passed = gate();
  work(t, root, (job) => passed.open(job.row.id));
  // The chat counts its silence in timers of one second, and polls at least every fifth.
  const { setTimeout: start } = globalThis;
  t.mock.method(globalThis, "setTimeout", (action, ms, ...rest) =>
    start(action, ms === 1000 && rest[0] === true ? 1 : ms, ...rest),
  );
  const polls = t.mock.method(alice, "jobs");
  const { chat } = await load(alice);
  const sending = chat.sendMessage({ text: "one" });
  const question = await passed;
  await until(() => chat.error || polls.mock.callCount() > 40);
  await alice.sql(REPLY, [question, null]);
  await sending;
  assert.deepEqual([chat.error, outline(chat)], [undefined, ["yes"]]);
});
