// The worker. Any number of them can run; each finds the cluster through DUET_URL.

import { setTimeout as pause } from "node:timers/promises";

import { Client, type Job } from "duetdb";

import { answer, type Part, type Turn } from "./model.js";
import type { Message } from "./shared.js";

// The id of an answer follows from its question, so there is only one. After a redrive the answer
// replaces the apology, and an apology that comes late changes nothing.
const REPLY = `
  INSERT INTO chat.messages AS stored (id, chat_id, author, reply_to, body, stopped, error)
  SELECT id || '-answer', chat_id, 'agent', id, $2, $3, $4 FROM chat.messages WHERE id = $1
  ON CONFLICT (id) DO UPDATE
  SET body = excluded.body, stopped = excluded.stopped, error = excluded.error
  WHERE stored.error IS NOT NULL`;
/** The largest attachments that the model gets, in bytes. */
const [TEXT_MAX, IMAGE_MAX] = [20_000, 5_000_000];

async function reply(job: Job<Message>): Promise<void> {
  const stop = new AbortController();
  const ended = AbortSignal.any([job.signal, stop.signal]);

  async function* tokens(): AsyncGenerator<string> {
    try {
      yield* answer(await conversation(job), ended);
    } catch (error) {
      if (!stop.signal.aborted) throw error;
    }
  }

  // The signal of the job ends this loop, also when the job is complete.
  async function watchStopButton(): Promise<void> {
    const sql = "SELECT 1 FROM chat.messages WHERE id = $1 AND NOT stopped";
    while ((await job.query(sql, [job.row.id])).rowCount > 0) {
      await pause(250, undefined, { signal: job.signal });
    }
    stop.abort();
  }

  const streaming = job.stream(tokens(), "chat.tokens");
  const text = await Promise.race([streaming, watchStopButton().then(() => streaming)]);
  job.write(REPLY, [job.row.id, text, stop.signal.aborted, null]);
}

/** Returns the latest turns of the chat, up to the question. */
async function conversation(job: Job<Message>): Promise<Turn[]> {
  const { rows } = await job.query<Message>(
    `SELECT author, body FROM chat.messages WHERE chat_id = $1 AND coalesce(reply_to, id) < $2
     ORDER BY coalesce(reply_to, id) DESC, reply_to DESC NULLS LAST LIMIT 20`,
    [job.row.chat_id, job.row.id],
  );
  const earlier = rows.reverse().map(({ author, body }): Turn => {
    return { role: author === "user" ? "user" : "assistant", content: body };
  });
  return [...earlier, { role: "user", content: await question(job) }];
}

async function question(job: Job<Message>): Promise<string | Part[]> {
  const { body, attachment: file } = job.row;
  if (!file) return body;
  if (/^image\/(png|jpeg|gif|webp)$/.test(file.mime) && file.size <= IMAGE_MAX) {
    const bytes = Buffer.from(await (await job.download(file)).arrayBuffer());
    const url = `data:${file.mime};base64,${bytes.toString("base64")}`;
    return [
      { type: "text", text: body },
      { type: "image_url", image_url: { url } },
    ];
  }
  if (/^text\/|json$/.test(file.mime) && file.size <= TEXT_MAX) {
    return `${body}\n\n${file.name}:\n${await (await job.download(file)).text()}`;
  }
  return `${body}\n\n(The file ${file.name} is attached, but you cannot read it.)`;
}

/** Tells the user about a question whose last attempt has failed. */
function apologise(job: Job<Message>): void {
  job.write(REPLY, [job.row.id, "", false, job.deadLetter?.error ?? "no worker has answered"]);
}

const db = new Client();
await Promise.all([
  db.worker("chat.questions", "agent", reply, { leaseSeconds: 6 }).run(),
  db.worker("chat.dead", "apologies", apologise).run(),
]);
