// Starts three nodes on this machine.

import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { openSync } from "node:fs";
import { createServer, type AddressInfo } from "node:net";
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";

import { Client } from "duetdb";

import type { Processes } from "./processes.js";

const START_MAX_MS = 60_000;

/** Returns the URLs of the nodes and a client for `root`, once any one node may fail. */
export async function startCluster(
  processes: Processes,
  directory: string,
): Promise<{ nodes: string[]; root: Client }> {
  const addresses = await freeAddresses(6);
  const [http, rpc] = [addresses.slice(0, 3), addresses.slice(3)];
  const nodes = http.map((address) => `http://${address}`);
  const password = process.env.DUET_ROOT_PASSWORD || randomUUID();
  const { DUET_OIDC = "" } = process.env;
  const variables = { DUET_ROOT_PASSWORD: password, DUET_CLUSTER_SECRET: randomUUID(), DUET_OIDC };
  for (const [at, url] of nodes.entries()) {
    const data = join(directory, `node-${at + 1}`);
    const command = [process.env.DUET_BIN || "duet", "serve", `--data-dir=${data}`, "--pg=off"];
    command.push(`--http=${http[at]}`, `--rpc=${rpc[at]}`);
    command.push(at === 0 ? "--bootstrap" : `--join=${rpc[0]}`);
    processes.start(`node ${url}`, command, variables, openSync(`${data}.log`, "a"));
    await until(`${url} is ready`, async () => (await fetch(`${url}/ready`)).ok);
  }
  const root = new Client(nodes, { user: "root", password });
  const voters = "SELECT 1 FROM system.cluster WHERE role IN ('leader', 'follower')";
  await until("all nodes vote", async () => (await root.sql(voters)).rowCount === nodes.length);
  return { nodes, root };
}

async function until(what: string, holds: () => Promise<boolean>): Promise<void> {
  const deadline = Date.now() + START_MAX_MS;
  while (!(await holds().catch(() => false))) {
    if (Date.now() > deadline) throw new Error(`timed out waiting until ${what}`);
    await pause(100);
  }
}

/** Returns unused addresses. Their ports are below those that outgoing connections get. */
async function freeAddresses(count: number): Promise<string[]> {
  const found: string[] = [];
  for (let port = 18_080; found.length < count; port += 1) {
    const server = createServer().listen(port, "127.0.0.1");
    try {
      await once(server, "listening");
      found.push(`127.0.0.1:${(server.address() as AddressInfo).port}`);
      await once(server.close(), "close");
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "EADDRINUSE") throw error;
    }
  }
  return found;
}
