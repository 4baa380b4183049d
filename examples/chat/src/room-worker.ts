// The worker that answers in rooms. It writes as itself, because users may not post answers.

import { APICallError, streamText, toUIMessageStream, type ModelMessage } from "ai";
import { Client, Reject, RetryLater, type Job } from "duetdb";

import { languageModel } from "./model.js";
import type { Post } from "./rooms.js";

// The server looks up the time of the question, because a Date drops its microseconds.
const HISTORY = `
  SELECT author, body FROM chat.posts
  WHERE room = $1 AND (at, id) <= ((SELECT at FROM chat.posts WHERE id = $2), $2)
  ORDER BY at DESC, id DESC LIMIT 20`;

// A question has one answer, which can replace an apology. It takes the time
// of its question, so that later questions have it in their history.
const REPLY = `
  INSERT INTO chat.posts AS stored (room, at, id, reply_to, body, error)
  SELECT room, at, id || '-answer', id, $2, $3 FROM chat.posts WHERE id = $1
  ON CONFLICT (id) DO UPDATE SET body = excluded.body, error = excluded.error
  WHERE stored.error IS NOT NULL`;

function post(job: Job<Post>, body: string, error: string | null): void {
  job.write(REPLY, [job.row.id, body, error]);
}

/** Rooms have no tools, and show only the text of an answer. */
async function* words(messages: ModelMessage[], abortSignal: AbortSignal): AsyncGenerator<string> {
  // The consumer group repeats a failed attempt.
  const { stream } = streamText({ model: languageModel, messages, abortSignal, maxRetries: 0 });
  for await (const chunk of toUIMessageStream({ stream, onError: fail })) {
    if (chunk.type === "text-delta") yield chunk.delta;
  }
}

/** Ends the attempt. The user sees its error, and `streamText` logs the provider's details. */
function fail(error: unknown): never {
  const { statusCode: status = 0, responseHeaders } = APICallError.isInstance(error) ? error : {};
  if (status < 400) throw new Error("the model has failed", { cause: error });
  const wait = Number(responseHeaders?.["retry-after"]);
  if (status === 429 && wait > 0) throw new RetryLater(wait);
  const message = `the model's server responded with HTTP ${status}`;
  throw status < 500 && status !== 429 ? new Reject(message) : new Error(message);
}

async function reply(job: Job<Post>): Promise<void> {
  const { room, id } = job.row;
  // The model gets only what the user who asked may see.
  const { rows } = await job.query<Post>(HISTORY, [room, id], { asUser: job.writer });
  if (rows.length === 0) throw new Reject(`${job.writer} has left the room`);
  const turns = rows.reverse().map(({ author, body }): ModelMessage => {
    return author === null
      ? { role: "assistant", content: body }
      : { role: "user", content: `${author}: ${body}` };
  });
  const tokens = words(turns, job.signal);
  post(job, await job.stream(tokens, "chat.post_tokens", { columns: { room } }), null);
}

/** Tells the room about a question whose last attempt has failed. */
function apologise(job: Job<Post>): void {
  post(job, "", job.deadLetter?.error ?? "no worker has answered");
}

const db = new Client();
await Promise.all([
  db.worker("chat.mentions", "agent", reply, { leaseSeconds: 6 }).run(),
  db.worker("chat.dead_mentions", "apologies", apologise).run(),
]);
