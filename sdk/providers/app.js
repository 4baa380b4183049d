// An application for the tests: the tables of the example, a worker in either language, and pages.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";

import { Chat } from "@ai-sdk/react";
import { lastAssistantMessageIsCompleteWithApprovalResponses as sendAutomaticallyWhen } from "ai";
import { DuetChatTransport } from "duetdb/ai";

import { setUp, until } from "../typescript/test/harness.js";

const path = (relative) => fileURLToPath(new URL(relative, import.meta.url));
const SUMMARIES = readFileSync(path("../../examples/chat/summaries.sql"), "utf8");

export const WORKERS = {
  typescript: [process.execPath, path("worker.js")],
  python: [process.env.DUET_TEST_PYTHON, path("worker.py")],
};

/** A PNG of one pixel. */
export const IMAGE = Buffer.from(
  "iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mNkYAAAAAYAAjCB0C8AAAAASUVORK5CYII=",
  "base64",
);

export function filePart(filename, mediaType, bytes) {
  const url = `data:${mediaType};base64,${bytes.toString("base64")}`;
  return { type: "file", filename, mediaType, url };
}

/** Runs a worker until the test ends, which gives each question that many attempts. */
export async function startApp(t, language, attempts) {
  const { ns, root, alice } = await setUp(0, { policies: true });
  await root.sql(`CREATE SHARED TABLE deployments (chat_id TEXT PRIMARY KEY, settings JSON);
    ${SUMMARIES.replace(/\bchat\b/g, ns)}
    ALTER CONSUMER GROUP 'agent' ON questions WITH (max_deliveries = ${attempts})`);
  const [program, file] = WORKERS[language];
  // No proxy may get the requests for the loopback servers.
  const env = { ...process.env, PYTHONPATH: path("../python/src"), no_proxy: "*", NO_PROXY: "*" };
  const worker = spawn(program, [file, ns], { env, stdio: ["pipe", "inherit", "pipe"] });
  const app = { root, user: alice, worker, log: "" };
  worker.stderr.on("data", (text) => (app.log += text));
  const exit = once(worker, "exit");
  t.after(() => worker.kill("SIGKILL") && exit);
  return app;
}

/** One chat, as its user sees it through the object behind `useChat`. */
export class Page {
  #app;
  #transport;

  constructor(app, id) {
    this.#app = app;
    this.#transport = new DuetChatTransport(app.user, { messages: "messages", tokens: "tokens" });
    this.chat = new Chat({ id, transport: this.#transport, sendAutomaticallyWhen });
  }

  /** Changes some of the settings with which the workers answer this chat. */
  async deploy(changes) {
    this.settings = { ...this.settings, ...changes };
    await this.#app.root.sql(
      `INSERT INTO deployments VALUES ($1, $2)
       ON CONFLICT (chat_id) DO UPDATE SET settings = excluded.settings`,
      [this.chat.id, this.settings],
    );
  }

  /** Returns the parts of the answer to the last question that the page shows so far. */
  parts(type) {
    const { role, parts } = this.chat.lastMessage ?? {};
    return role === "assistant" ? parts.filter((part) => part.type === type) : [];
  }

  /** Waits until the condition holds. Throws if the answer fails, or the worker ends. */
  until(condition) {
    return until(async () => {
      if (this.#app.worker.exitCode !== null) throw new Error("the worker has ended");
      if (this.chat.error) throw this.chat.error;
      return condition();
    });
  }

  stop() {
    return this.#transport.stop(this.chat.id);
  }

  /** Waits until the last question has its final answer, and returns that row. */
  answer() {
    const sql = "SELECT * FROM messages WHERE chat_id = $1 ORDER BY id DESC LIMIT 2";
    return until(async () => {
      if (this.#app.worker.exitCode !== null) throw new Error("the worker has ended");
      if (!/ready|error/.test(this.chat.status)) return false;
      const [row, question] = (await this.#app.user.sql(sql, [this.chat.id])).rows;
      if (!row.reply_to) return false;
      // No worker runs while a job waits for an approval, so a stop marks only its question.
      const stopped = row.stopped || question.stopped;
      return (stopped || row.error || !row.ui_message?.unfinished) && { ...row, stopped };
    });
  }

  /** Runs a part of a test. If it fails, the error also has what the worker has logged. */
  async explained(title, run) {
    this.#app.log = "";
    try {
      return await run();
    } catch (cause) {
      const log = this.#app.log.slice(-3000);
      throw new Error(`${title}: ${cause.message}\nThe worker's log:\n${log}`, { cause });
    }
  }
}
