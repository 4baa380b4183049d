// Starts a node for a test, and applies the project's migrations to it.

import { execFile, spawn } from "node:child_process";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import type { TestContext } from "node:test";
import { promisify } from "node:util";

import { Client } from "duetdb";

// `npm test` puts the `duet` of node_modules on the path.
const DUET = process.env.DUET_BIN || "duet";
const SERVE = "serve --http 127.0.0.1:0 --rpc 127.0.0.1:0 --pg off --data-dir".split(" ");
const password = "only for tests";

/** Returns a function that creates an account and logs in. The node stops after the test. */
export async function startDuet(
  t: TestContext,
): Promise<(user: string, role?: "user" | "service" | "dba") => Promise<Client>> {
  const data = await mkdtemp(join(tmpdir(), "duet-"));
  // The commands get no other DUET_ variables, which may describe a real cluster.
  const { PATH } = process.env;
  const node = spawn(DUET, [...SERVE, data], { env: { PATH, DUET_ROOT_PASSWORD: password } });
  const closed = new Promise((resolve) => node.on("close", resolve));
  t.after(async () => {
    node.kill("SIGKILL");
    await closed;
    await rm(data, { recursive: true });
  });
  const url = await new Promise<string>((resolve, reject) => {
    let log = "";
    node.on("error", reject).on("close", () => reject(new Error(`duet serve has ended:${log}`)));
    createInterface(node.stderr).on("line", (line) => {
      log += `\n${line}`;
      if (!line.includes("ready to serve requests")) return;
      resolve((JSON.parse(line) as { http: string }).http);
    });
  });
  const env = { PATH, DUET_URL: url, DUET_USER: "root", DUET_PASSWORD: password };
  await promisify(execFile)(DUET, ["migrate"], { env, cwd: new URL("..", import.meta.url) });

  const root = new Client(url, { user: "root", password });
  return async (user, role = "user") => {
    await root.sql(`CREATE USER $1 PASSWORD $2 ROLE ${role}`, [user, password]);
    return new Client(url, { user, password });
  };
}
