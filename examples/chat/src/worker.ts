// The worker. Any number of them can run; each finds the cluster through DUET_URL.

import { tool } from "ai";
import { Client, type Job } from "duetdb";
import { chatAgent } from "duetdb/ai";
import { z } from "zod";

import { languageModel } from "./model.js";
import { TABLES, type Message } from "./shared.js";

const agent = chatAgent({
  tables: TABLES,
  model: languageModel,
  tools: (job) => ({
    add_todo: tool({
      description: "Adds an item to the user's to-do list.",
      inputSchema: z.object({ title: z.string().max(200) }),
      // The write commits together with the answer that shows its result.
      execute({ title }) {
        job.write("INSERT INTO chat.todos (title) VALUES ($1)", [title]);
        return "added";
      },
    }),
  }),
  toolApproval: { add_todo: "user-approval" },
});

// An apology changes neither a final answer, nor the error that the agent has stored.
const APOLOGY = `
  INSERT INTO chat.messages AS stored (id, chat_id, author, reply_to, body, error)
  SELECT id || '-answer', chat_id, 'agent', id, '', $2 FROM chat.messages WHERE id = $1
  ON CONFLICT (id) DO UPDATE SET error = excluded.error
  WHERE stored.error IS NULL AND (stored.ui_message ->> 'unfinished') IS NOT NULL`;

/** Tells the user about a question whose worker was killed in its last attempt. */
function apologise(job: Job<Message>): void {
  job.write(APOLOGY, [job.row.id, "no worker has answered"]);
}

const db = new Client();
await Promise.all([
  db.worker("chat.questions", "agent", agent, { leaseSeconds: 6 }).run(),
  db.worker("chat.dead", "apologies", apologise).run(),
]);
