// The agent. Its tool runs once the user has approved the call.

import { tool, type LanguageModel } from "ai";
import { chatAgent } from "duetdb/ai";
import { z } from "zod";

import { TABLES } from "./shared.js";

/** Returns the handler that answers a question with this model. */
export function agent(model: LanguageModel): ReturnType<typeof chatAgent> {
  return chatAgent({
    tables: TABLES,
    model,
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
    // If a migration breaks the tool's write, the question waits in chat.dead for a REDRIVE.
    deadLetterOnSchemaError: true,
  });
}
