// Runs the parts of a project of `duet init`: a node with its migrations, a worker and the page.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";

import { Client } from "duetdb";

const { PATH, DUET_BIN = "duet", DUET_TEST_PYTHON } = process.env;
const MIGRATIONS = ["schema", "chats", "limits", "statements", "guards", "summaries"];
export const PASSWORD = "correct horse";

const path = (name) => fileURLToPath(new URL(`../${name}`, import.meta.url));
const node = (file) => [process.execPath, "--import", "tsx", file];

export const WORKERS = {
  TypeScript: node("src/worker.ts"),
  Python: [DUET_TEST_PYTHON, "-B", "-m", "agent.worker"],
};

function sqlOf(name) {
  return readFileSync(path(`${name}.sql`), "utf8").split("\n-- The rest is for rooms.sql.")[0];
}

/** Returns the arguments with which `spawn` runs a command. It gets only these variables. */
export function command([program, ...args], variables) {
  assert(program, "set DUET_TEST_PYTHON, or run this test with `cargo xtask test`");
  const PYTHONPATH = [path("python"), path("../../sdk/python/src")].join(":");
  return [program, args, { cwd: path(""), env: { PATH, PYTHONPATH, ...variables } }];
}

function firstLine(child, stream, pattern) {
  return new Promise((resolve, reject) => {
    child.on("exit", () => reject(new Error(`${child.spawnargs.join(" ")} has ended`)));
    createInterface(stream).on("line", (line) => pattern.test(line) && resolve(line));
  });
}

export class Project {
  #data = mkdtempSync(join(tmpdir(), "duet-"));
  #children = [];

  #start(words, variables) {
    const child = spawn(...command(words, variables));
    this.#children.push([child, once(child, "exit")]);
    return child;
  }

  async startNode(variables = {}, migrations = MIGRATIONS) {
    const serve = "serve --http 127.0.0.1:0 --rpc 127.0.0.1:0 --pg off --data-dir".split(" ");
    const secrets = { DUET_ROOT_PASSWORD: PASSWORD, DUET_TEST_CHEAP_HASHES: "1" };
    const child = this.#start([DUET_BIN, ...serve, this.#data], { ...secrets, ...variables });
    this.url = JSON.parse(await firstLine(child, child.stderr, /ready to serve requests/)).http;
    this.root = new Client(this.url, { user: "root", password: PASSWORD });
    for (const name of migrations) await this.root.sql(sqlOf(name));
  }

  async addUser(user, role = "user") {
    await this.root.sql(`CREATE USER $1 PASSWORD $2 ROLE ${role}`, [user, PASSWORD]);
    return new Client(this.url, { user, password: PASSWORD });
  }

  async startWorker(words, variables) {
    await this.addUser("agent", "service");
    const login = { DUET_URL: this.url, DUET_USER: "agent", DUET_PASSWORD: PASSWORD };
    this.#start(words, { ...login, ...variables }).stderr.pipe(process.stderr);
  }

  /** Returns the URL of the page. */
  async startPage(variables) {
    const child = this.#start(node("src/serve.ts"), {
      DUET_URL: this.url,
      PORT: "0",
      ...variables,
    });
    child.stderr.pipe(process.stderr);
    return (await firstLine(child, child.stdout, /^Open /)).slice("Open ".length);
  }

  async stop() {
    for (const [child] of this.#children) child.kill("SIGKILL");
    await Promise.all(this.#children.map(([, exited]) => exited));
    rmSync(this.#data, { recursive: true });
  }
}
