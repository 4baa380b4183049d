// The worker. Any number of them can run; each finds the cluster through DUET_URL.

import { tool } from "ai";
import { Client } from "duetdb";
import { chatAgent } from "duetdb/ai";
import { z } from "zod";

import { languageModel } from "./model.js";
import { TABLES } from "./shared.js";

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

await new Client().worker("chat.questions", "agent", agent, { leaseSeconds: 6 }).run();
