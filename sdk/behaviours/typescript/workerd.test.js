// Runs an agent in Cloudflare's runtime. The leader wakes it, and there is no worker process.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { fileURLToPath } from "node:url";

import { build } from "esbuild";

import { assertEqualsReload, load, outline, respond, startProvider, todos } from "./agents.js";
import { ask, newSecret, PASSWORD, setUp, signed, TASKS, until, URLS } from "./support.js";

const config = (date) => `
  using Workerd = import "/workerd/workerd.capnp";
  const config :Workerd.Config = (
    services = [
      (name = "main", worker = (
        modules = [(name = "worker.js", esModule = embed "worker.js")],
        bindings = [(name = "settings", json = embed "settings.json")],
        compatibilityDate = "${date}")),
      (name = "internet", network = (allow = ["local"]))],
    sockets = [(name = "http", address = "127.0.0.1:0", http = (), service = "main")]);`;

/** Serves workerd-agent.js. `stop` returns all that it has printed. */
async function startWorkerd(t, date, settings) {
  const cwd = mkdtempSync(join(tmpdir(), "duet-workerd-"));
  t.after(() => rmSync(cwd, { recursive: true }));
  await build({
    entryPoints: [fileURLToPath(new URL("workerd-agent.js", import.meta.url))],
    bundle: true,
    format: "esm",
    conditions: ["workerd", "worker"],
    outfile: join(cwd, "worker.js"),
  });
  writeFileSync(join(cwd, "config.capnp"), config(date));
  writeFileSync(join(cwd, "settings.json"), JSON.stringify(settings));
  const binary = createRequire(import.meta.url)("workerd").default;
  const stdio = ["ignore", "pipe", "pipe", "pipe"];
  const workerd = spawn(binary, ["serve", "config.capnp", "--control-fd=3"], { cwd, stdio });
  const output = Promise.all([workerd.stdout, workerd.stderr].map(text)).then((it) => it.join(""));
  const stop = () => (workerd.kill("SIGKILL"), output);
  t.after(async () => process.stderr.write(await stop()));
  const [line] = await Promise.race([once(workerd.stdio[3], "data"), output.then(assert.fail)]);
  return { url: `http://127.0.0.1:${JSON.parse(line).port}`, stop };
}

async function payAfterApproval(t, { date, waitUntil }) {
  const [{ root, ns, alice }, secret] = [await setUp(0, { policies: true }), newSecret()];
  const client = { user: `${ns}_agent`, password: PASSWORD, namespace: ns };
  await root.sql(`${TASKS}; CREATE USER ${client.user} WITH PASSWORD '${PASSWORD}' ROLE service`);
  const provider = await startProvider();
  t.after(provider.stop);
  const settings = { urls: URLS, client, modelUrl: provider.url, secret, waitUntil };
  const { url, stop } = await startWorkerd(t, date, settings);

  // These overlap before the first login, and find no job.
  const early = [1, 2, 3].map(() => fetch(`${url}/tasks`, signed(secret, `${ns}.tasks`)));
  for (const { status } of await Promise.all(early)) assert.equal(status, waitUntil ? 202 : 200);
  assert.equal((await fetch(`${url}/tasks`, signed(newSecret(), `${ns}.tasks`))).status, 401);

  for (const topic of ["questions", "tasks"]) {
    const alter = `ALTER CONSUMER GROUP 'agent' ON ${topic}`;
    await root.sql(`${alter} WITH (wake_url = $1, wake_secret = $2)`, [`${url}/${topic}`, secret]);
    t.after(() => root.sql(`${alter} WITH (wake_url = NULL)`));
  }
  const { chat } = await load(alice);
  await chat.sendMessage({ text: "pay the rent" });
  const start = ["Let me look.", "output-available", "It costs 100."];
  assert.deepEqual([outline(chat), await todos(alice)], [[...start, "approval-requested"], []]);
  const { output } = chat.lastMessage.parts.find(({ type }) => type === "tool-lookup");
  assert.deepEqual(output, ["north from Cloudflare-Workers", "south from Cloudflare-Workers"]);

  const open = "SELECT * FROM system.wake_ups WHERE topic_id = $1 AND open_requests > 0";
  await until(async () => (await alice.jobs("questions", "c"))[0].state === "waiting");
  await until(async () => (await root.sql(open, [`${ns}.questions`])).rows.length === 0);
  await respond(chat, true);
  assert.deepEqual(outline(chat), [...start, "output-available", "Paid 100."]);
  assert.deepEqual(await todos(alice), ["pay the rent"]);
  assert.equal((await provider.control("requests", "pay the rent")).length, 3);
  await assertEqualsReload(alice, chat);
  await until(async () => (await alice.jobs("questions", "c")).length === 0);
  await raceAcrossRuns(alice);
  await subscribeInRequests(root, url);
  assert.equal(await stop(), "");
}

/** A race keeps its winner, and a later wait gets the signal of its loser. */
async function raceAcrossRuns(alice) {
  await ask(alice, "race");
  await until(async () => (await alice.jobs("questions", "race"))[0].state === "waiting");
  for (const name of ["ok", "go"]) await alice.signal("questions", "race", name, name);
  await until(async () => (await alice.jobs("questions", "race")).length === 0);
  assert.deepEqual((await todos(alice)).sort(), ["late,go,ok", "pay the rent"]);
}

/** Requests that share a client subscribe, at the same time and after each other. */
async function subscribeInRequests(root, url) {
  await root.sql("CREATE TABLE notes (id INT PRIMARY KEY); GRANT SELECT ON notes TO PUBLIC");
  for (const ids of [[1, 2], [3], [4, 5, 6]]) {
    const responses = await Promise.all(ids.map((id) => fetch(`${url}/notes?id=${id}`)));
    for (const [at, response] of responses.entries()) {
      await root.sql("INSERT INTO notes VALUES ($1)", [ids[at]]);
      assert.equal(await response.text(), `row ${ids[at]}`);
    }
  }
}

// Before 2026-08-04, nodejs_compat is off by default, so there is no AsyncLocalStorage.
const VARIANTS = {
  "with nodejs_compat": { date: "2027-01-01", waitUntil: false },
  "with waitUntil": { date: "2025-07-18", waitUntil: true },
};

for (const [name, variant] of Object.entries(VARIANTS)) {
  test(`a_wake_up_runs_the_waiting_jobs (in workerd, ${name})`, { timeout: 120_000 }, (t) =>
    payAfterApproval(t, variant),
  );
}
