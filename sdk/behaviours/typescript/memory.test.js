// The behaviours under "Tables in memory", with the table `tokens` of examples/chat.

import assert from "node:assert/strict";
import { test } from "node:test";

import { Client, currentAnswer, LeaseLost } from "duetdb";

import { answers, ask, drain, fault, gate, REPLY, setUp, until, URLS, watch } from "./support.js";

const OPTIONS = { timeout: 90_000 };

/** Returns a function that returns the text so far of the first question with tokens. */
async function reader(t, db) {
  const { ready, now } = watch(t, db.live("tokens"));
  await ready;
  return () => currentAnswer(now().rows, now().rows[0]?.question);
}

/** Returns a function that returns the node and the writes of each append so far. */
function appends(t) {
  const { mock } = t.mock.method(globalThis, "fetch");
  return () =>
    mock.calls
      .map((call) => call.arguments)
      .filter(([url]) => url.endsWith("/tables/append"))
      .map(([url, { body }]) => ({ node: new URL(url).origin, ...JSON.parse(body) }));
}

async function lastLogIndex(root) {
  const { members } = await root.request("/v1/api/cluster");
  return Math.max(...members.map((member) => member.last_log_index ?? 0));
}

test("tokens_in_memory_bypass_the_log", OPTIONS, async (t) => {
  const { root, alice } = await setUp(1);
  const shown = await reader(t, alice);
  const pieces = Array.from({ length: 250 }, (_, at) => `${at} `);
  async function* model() {
    for (let end = 10; end <= pieces.length; end += 10) {
      yield* pieces.slice(end - 10, end);
      await until(() => shown() === pieces.slice(0, end).join(""));
    }
  }
  const before = await lastLogIndex(root);
  await ask(alice, "a");
  const answer = async (job) => job.write(REPLY, [await job.stream(model(), "tokens")]);
  assert.deepEqual(await drain(root, answer, { leaseSeconds: 600 }), []);
  const entries = (await lastLogIndex(root)) - before;
  assert(entries <= 12, `${entries} log entries`);
  assert.deepEqual(await answers(alice), [pieces.join("")]);
});

test("answers_share_requests", OPTIONS, async (t) => {
  const { root, alice, ns } = await setUp();
  const keys = ["a", "b", "c", "lost"];
  await ask(alice, ...keys);
  const sent = appends(t);
  const goOn = gate();
  async function* model(job) {
    yield job.key;
    await goOn;
    yield "!";
  }
  let failure;
  const answer = async (job) => {
    const streaming = job.stream(model(job), "tokens");
    streaming.catch((error) => (failure = [job.key, error instanceof LeaseLost]));
    job.write(REPLY, [await streaming]);
  };
  const draining = drain(root, answer, { leaseSeconds: 600 });
  const rows = await until(async () => {
    const { rows } = await alice.sql("SELECT attempt, text FROM tokens");
    return rows.length === keys.length && rows;
  });
  const lease = rows.find(({ text }) => text === "lost").attempt;
  const body = { topic_id: `${ns}.questions`, group_id: "agent", lease_id: lease, reject: true };
  await root.request("/v1/api/topics/nack", { body });
  const before = sent().length;
  goOn.open();
  assert.deepEqual([await draining, failure], [["the lease is lost"], ["lost", true]]);
  // The first token after a quiet time may go alone.
  assert(sent().length - before <= 2, `${sent().length - before} requests`);
  assert.deepEqual(await answers(alice), ["a!", "b!", "c!"]);
  assert.equal((await alice.sql("SELECT 1 FROM tokens WHERE text = '!'")).rowCount, 3);
});

test("tokens_are_sent_again_after_a_kill", OPTIONS, async (t) => {
  const leader = await fault("leader");
  const [killed, next] = [(leader + 1) % 3, (leader + 2) % 3];
  const { alice, ns } = await setUp(leader);
  const shown = await reader(t, alice);
  await ask(alice, "a");
  const sent = appends(t);
  async function* model() {
    yield "one ";
    await until(shown);
    await fault(`kill ${killed}`);
    t.after(() => fault(`start ${killed}`));
    yield "two";
  }
  const db = new Client([URLS[killed], URLS[next]], { namespace: ns });
  const answer = async (job) => job.write(REPLY, [await job.stream(model(), "tokens")]);
  await drain(db, answer, { leaseSeconds: 600, concurrency: 1 });
  const { node, writes } = sent().at(-1);
  const rows = writes[0].rows.map(([, , n, text]) => `${n}: ${text}`);
  assert.deepEqual([node, rows], [new URL(URLS[next]).origin, ["0: one ", "1: two"]]);
  await until(() => shown() === "one two");
  assert.deepEqual(await answers(alice), ["one two"]);
});
