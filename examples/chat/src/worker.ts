// The worker. Any number of them can run; each finds the cluster through DUET_URL.

import {
  convertToModelMessages,
  tool,
  type ModelMessage,
  type ToolSet,
  type UIMessage,
  type UserContent,
} from "ai";
import { Client, Reject, textOf, type Job } from "duetdb";
import { toMessage, waitForApprovals } from "duetdb/ai";
import { z } from "zod";

import { answer } from "./model.js";
import { isWaiting, type Message } from "./shared.js";

// The id of an answer follows from its question, so there is only one. Each call of the model
// replaces it, and after a redrive that also removes the apology.
const REPLY = `
  INSERT INTO chat.messages (id, chat_id, author, reply_to, body, ui_message, stopped)
  SELECT id || '-answer', chat_id, 'agent', id, $2, $3::json, $4 FROM chat.messages WHERE id = $1
  ON CONFLICT (id) DO UPDATE SET body = excluded.body, ui_message = excluded.ui_message,
    stopped = excluded.stopped, error = NULL`;
// An apology that comes after the final answer changes nothing.
const APOLOGY = `
  INSERT INTO chat.messages AS stored (id, chat_id, author, reply_to, body, error)
  SELECT id || '-answer', chat_id, 'agent', id, '', $2 FROM chat.messages WHERE id = $1
  ON CONFLICT (id) DO UPDATE SET error = excluded.error
  WHERE stored.error IS NOT NULL OR stored.ui_message::text LIKE '%"approval-requested"%'`;
/** The largest attachments that the model gets, in bytes. */
const [TEXT_MAX, IMAGE_MAX] = [20_000, 5_000_000];
/** The most calls of the model for one question. */
const CALLS_MAX = 10;

async function reply(job: Job<Message>): Promise<void> {
  let message: UIMessage | undefined;
  for (let calls = 0; calls < CALLS_MAX; calls += 1) {
    const stored = await job.step("model", () => callModel(job, message));
    if (calls + 1 === CALLS_MAX && isWaiting(stored)) break;
    message = await waitForApprovals(job, stored, { timeoutSeconds: 86_400 });
    if (!message) return;
  }
  throw new Reject(`the model still calls tools after ${CALLS_MAX} turns`);
}

/** Runs the approved tools, lets the model continue the message, and stores it as the answer. */
async function callModel(job: Job<Message>, message?: UIMessage): Promise<UIMessage> {
  const continued = await convertToModelMessages(message ? [message] : []);
  const chunks = answer([...(await conversation(job)), ...continued], job.signal, toolsOf(job));
  const whole = await job.stream(chunks, "chat.tokens", { message });
  job.write(REPLY, [job.row.id, textOf(whole), whole, job.cancelled]);
  return whole;
}

function toolsOf(job: Job<Message>): ToolSet {
  return {
    add_todo: tool({
      description: "Adds an item to the user's to-do list.",
      inputSchema: z.object({ title: z.string().max(200) }),
      // The write commits with the step, and so together with the answer that shows its result.
      execute({ title }) {
        job.signal.throwIfAborted();
        job.write("INSERT INTO chat.todos (title) VALUES ($1)", [title]);
        return "added";
      },
    }),
  };
}

/** Returns the latest turns of the chat, up to the question. */
async function conversation(job: Job<Message>): Promise<ModelMessage[]> {
  const { rows } = await job.query<Message>(
    `SELECT * FROM chat.messages WHERE chat_id = $1 AND coalesce(reply_to, id) < $2
     ORDER BY coalesce(reply_to, id) DESC, reply_to DESC NULLS LAST LIMIT 20`,
    [job.row.chat_id, job.row.id],
  );
  // A user can put any URL into the parts of a question, so the model gets only its text.
  const earlier = rows.reverse().map((row) => {
    const ui_message = row.author === "user" ? null : row.ui_message;
    return toMessage({ ...row, attachment: null, ui_message });
  });
  const turns = await convertToModelMessages(earlier, { ignoreIncompleteToolCalls: true });
  return [...turns, { role: "user", content: await question(job) }];
}

async function question(job: Job<Message>): Promise<UserContent> {
  const { body, attachment: file } = job.row;
  if (!file) return body;
  if (/^image\/(png|jpeg|gif|webp)$/.test(file.mime) && file.size <= IMAGE_MAX) {
    const data = await (await job.download(file)).arrayBuffer();
    return [
      { type: "text", text: body },
      { type: "file", mediaType: file.mime, data },
    ];
  }
  if (/^text\/|json$/.test(file.mime) && file.size <= TEXT_MAX) {
    return `${body}\n\n${file.name}:\n${await (await job.download(file)).text()}`;
  }
  return `${body}\n\n(The file ${file.name} is attached, but you cannot read it.)`;
}

/** Tells the user about a question whose last attempt has failed. */
function apologise(job: Job<Message>): void {
  job.write(APOLOGY, [job.row.id, job.deadLetter?.error ?? "no worker has answered"]);
}

const db = new Client();
await Promise.all([
  db.worker("chat.questions", "agent", reply, { leaseSeconds: 6 }).run(),
  db.worker("chat.dead", "apologies", apologise).run(),
]);
