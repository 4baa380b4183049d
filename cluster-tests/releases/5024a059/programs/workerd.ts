// A program for the TypeScript SDK of 5024a059. It must keep working, so never change it.
// The requests of a Cloudflare Worker share one client, and each subscribes.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Readable } from "node:stream";

import { Client } from "duetdb";
import { build } from "esbuild";

const { DUET_URL: url, DUET_USER: user, DUET_PASSWORD: password } = process.env;
const WORKER = `
  import { Client } from "duetdb";

  const db = new Client(${JSON.stringify(url)}, ${JSON.stringify({ user, password })});

  export default {
    // Responds when it has subscribed, and ends the body when the row exists.
    async fetch(request) {
      const id = Number(new URL(request.url).pathname.slice(1));
      const states = db.live("edge.notes", { where: { id } })[Symbol.asyncIterator]();
      await states.next();
      const bytes = (text) => new TextEncoder().encode(text);
      return new Response(new ReadableStream({
        start: (output) => output.enqueue(bytes("row ")),
        async pull(output) {
          const { value: [row] } = await states.next();
          await states.return();
          output.enqueue(bytes(String(row.id)));
          output.close();
        },
      }));
    },
  };`;
const CONFIG = `
  using Workerd = import "/workerd/workerd.capnp";
  const config :Workerd.Config = (
    services = [
      (name = "main", worker = (
        modules = [(name = "worker.js", esModule = embed "worker.js")],
        compatibilityDate = "2025-01-01")),
      (name = "internet", network = (allow = ["local"]))],
    sockets = [(name = "http", address = "127.0.0.1:0", http = (), service = "main")]);`;

const db = new Client();
await db.sql("CREATE NAMESPACE edge; CREATE TABLE edge.notes (id INT PRIMARY KEY)");

const cwd = mkdtempSync(join(tmpdir(), "duet-workerd-"));
process.on("exit", () => rmSync(cwd, { recursive: true }));
// Unlike newer versions, the one in package.json also ties an AbortSignal to its request.
const binary: string = createRequire(`${process.cwd()}/`)("workerd").default;
const stdin = { contents: WORKER, resolveDir: process.cwd() };
await build({ stdin, bundle: true, format: "esm", outfile: join(cwd, "worker.js") });
writeFileSync(join(cwd, "config.capnp"), CONFIG);
const workerd = spawn(binary, ["serve", "config.capnp", "--control-fd=3"], {
  cwd,
  stdio: ["ignore", "inherit", "inherit", "pipe"],
});
try {
  const { port } = JSON.parse(String(await once(workerd.stdio[3] as Readable, "data")));
  const signal = AbortSignal.timeout(60_000);
  for (const together of [[1, 2], [3], [4], [5, 6, 7]]) {
    const requests = together.map((id) => fetch(`http://127.0.0.1:${port}/${id}`, { signal }));
    for (const [at, response] of (await Promise.all(requests)).entries()) {
      await db.sql("INSERT INTO edge.notes VALUES ($1)", [together[at]]);
      assert.equal(await response.text(), `row ${together[at]}`);
    }
  }
} finally {
  workerd.kill("SIGKILL");
}
