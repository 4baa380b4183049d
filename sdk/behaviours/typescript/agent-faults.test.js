// Puts each fault at each point of a conversation with two tools and an approval. It runs a sample,
// which DUET_TEST_SEED changes, and all cases with DUET_TEST_LARGE=1.

import assert from "node:assert/strict";
import { fork } from "node:child_process";
import { createHash } from "node:crypto";
import { once } from "node:events";
import { after, describe, test } from "node:test";

import { assertEqualsReload, load, outline, respond, startProvider, todos } from "./agents.js";
import { fault, group, setUp, until } from "./support.js";

const TURNS = ["turn 0", "turn 1", "turn 2"];
const POINTS = ["turn 0", "lookup", "turn 1", "approval", "pay", "turn 2"];
const WHOLE = [
  "Let me look.",
  "output-available",
  "It costs 100.",
  "output-available",
  "Paid 100.",
];
/** The answer after a stop at each point. */
const STOPPED = {
  "turn 0": ["Let"],
  lookup: [WHOLE[0], "output-error"],
  "turn 1": [...WHOLE.slice(0, 2), "It"],
  approval: [...WHOLE.slice(0, 3), "output-denied"],
  pay: [...WHOLE.slice(0, 3), "output-error"],
  "turn 2": [...WHOLE.slice(0, 4), "Paid"],
};
const OF_MODEL = ["429", "503", "stall", "cut"];
const OTHERS = ["stop", "SIGTERM", "SIGKILL", "leader"];
const SEED = process.env.DUET_TEST_SEED || "0";
const SAMPLED = process.env.DUET_TEST_FULL ? 2 : 1;

function sample(kinds, points) {
  const all = kinds.flatMap((kind) => points.map((point) => [kind, point]));
  if (process.env.DUET_TEST_LARGE === "1") return all;
  const rank = (each) => createHash("sha256").update(`${SEED} ${each}`).digest().readUInt32BE();
  return all.sort((first, second) => rank(first) - rank(second)).slice(0, SAMPLED);
}

const { url, control, stop } = await startProvider();
const { root, alice, ns } = await setUp(0, { policies: true });
await root.sql(`ALTER CONSUMER GROUP 'agent' ON ${ns}.questions WITH (max_deliveries = 10)`);
/** The calls of tools in this case, and the tool that must not return yet. */
let [calls, held] = [[], undefined];
let worker = startWorker();

function startWorker() {
  const child = fork(new URL("agent-worker.js", import.meta.url), [ns, url], { execArgv: [] });
  return child.on("message", (call) => {
    calls.push(call);
    if (call.name !== held) child.send("return");
  });
}

/** Causes a fault while the conversation is held, and lets it go on. */
async function inject(kind, question, transport) {
  async function release() {
    if (held && kind !== "SIGKILL") worker.send("return");
    held = undefined;
    await control("release", question);
  }
  if (kind === "stop") return transport.stop(question);
  if (kind === "leader") {
    const leader = await fault(`kill ${await fault("leader")}`);
    await release();
    await fault("leader");
    return fault(`start ${leader}`);
  }
  const exited = once(worker, "exit");
  worker.kill(kind);
  await Promise.all([release(), exited]);
  worker = startWorker();
}

async function converse(kind, point) {
  const [question, turn] = [`pay with ${kind} at ${point}`, TURNS.indexOf(point)];
  const { chat, transport } = await load(alice, question);
  const isOfModel = OF_MODEL.includes(kind);
  [calls, held] = [[], ["lookup", "pay"].find((name) => name === point)];
  if (turn >= 0) await control("fault", question, { turn, fault: isOfModel ? kind : "stall" });

  async function user() {
    await chat.sendMessage({ text: question });
    if (point === "approval") {
      await until(async () => (await group(root, ns)).in_flight === 0n);
      await inject(kind, question, transport);
      await chat.resumeStream();
    }
    if (outline(chat).includes("approval-requested")) await respond(chat, true);
  }
  async function disturb() {
    if (turn >= 0) await control("reached", question);
    if (isOfModel || point === "approval") return;
    await until(() =>
      held ? calls.at(-1)?.name === held : outline(chat).at(-1) === STOPPED[point].at(-1),
    );
    await inject(kind, question, transport);
  }
  await Promise.all([user(), disturb()]);
  return chat;
}

async function check(kind, point) {
  const chat = await converse(kind, point);
  const expected = kind === "stop" ? STOPPED[point] : WHOLE;
  assert.deepEqual([chat.error, outline(chat)], [undefined, expected]);
  await assertEqualsReload(alice, chat);
  await chat.sendMessage({ text: "Thanks" });
  assert.deepEqual([chat.error, outline(chat)], [undefined, ["You said: Thanks"]]);
  await assertEqualsReload(alice, chat);

  const written = await todos(alice);
  for (const [name, state] of Object.entries({ lookup: expected[1], pay: expected[3] })) {
    const rows = written.filter((title) => title === `${chat.id}: ${name}`);
    assert.equal(rows.length, state === "output-available" ? 1 : 0, `the writes of ${name}`);
    const keys = calls.filter((call) => call.name === name).map((call) => call.idempotencyKey);
    const least = state === "output-available" || state === "output-error" ? 1 : 0;
    // The loss of the leader can cost the lease.
    const isInterrupted = name === point && (kind === "SIGKILL" || kind === "leader");
    assert.equal(new Set(keys).size, least, `the keys of ${name}`);
    assert(keys.length <= least + Number(isInterrupted), `${name} has run ${keys.length} times`);
  }
}

describe(`the faults of an agent, with the seed ${SEED}`, () => {
  after(() => [worker.kill("SIGKILL"), stop()]);
  for (const [kind, point] of [...sample(OF_MODEL, TURNS), ...sample(OTHERS, POINTS)]) {
    const name = `an_agent_survives_each_fault_at_each_point (${kind} at ${point})`;
    test(name, { timeout: 120_000 }, () => check(kind, point));
  }
});
