// Starts three nodes, the workers and the page. Ctrl-C stops them and removes their data.

import { randomUUID } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

import { startCluster } from "./cluster.js";
import { Processes } from "./processes.js";
import { model } from "./provider.js";
import { serveSite } from "./site.js";

/** The accounts of the example, whose nodes only this machine can reach. */
const USERS = ["alice", "bob"];
const PASSWORD = "correct horse";

const directory = mkdtempSync(join(tmpdir(), "duet-chat-"));
const processes = new Processes((message) => void end(message));

async function end(failure?: string): Promise<never> {
  await processes.stop();
  if (failure) console.error(`${failure}\nThe logs of the nodes are in ${directory}`);
  else rmSync(directory, { recursive: true, force: true });
  process.exit(failure ? 1 : 0);
}

async function start(): Promise<void> {
  const { nodes, root } = await startCluster(processes, directory);
  for (const file of ["schema", "chats", "rooms", "limits", "statements", "guards"]) {
    await root.sql(readFileSync(new URL(`../${file}.sql`, import.meta.url), "utf8"));
  }
  for (const user of USERS) await root.sql(`CREATE USER ${user} WITH PASSWORD '${PASSWORD}'`);
  const secret = randomUUID();
  await root.sql(`CREATE USER worker WITH PASSWORD '${secret}' ROLE service`);

  const login = { DUET_URL: nodes.join(","), DUET_USER: "worker", DUET_PASSWORD: secret };
  const workers = { "the worker": "worker.ts", "the worker for rooms": "room-worker.ts" };
  for (const [name, file] of Object.entries(workers)) {
    const program = fileURLToPath(new URL(file, import.meta.url));
    processes.start(name, [process.execPath, ...process.execArgv, program, "--allow-echo"], login);
  }
  const hint = `Try ${USERS.join(" or ")}, with the password “${PASSWORD}”.`;
  const url = await serveSite("with-rooms.tsx", { nodes, model, hint });
  console.log(model ? `The model is ${model}.` : "OPENAI_BASE_URL is not set: the worker echoes.");
  console.log("Try `kill -9` on any of these processes during an answer.");
  console.log(`Open ${url} and log in as ${USERS.join(" or ")}, with the password "${PASSWORD}".`);
}

for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(signal, () => void end());
await start().catch((error: unknown) => end(String(error)));
