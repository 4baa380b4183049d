// The worker of agent-faults.test.js. Each tool reports its call, and waits for the test.

import { once } from "node:events";

import { Client } from "duetdb";
import { chatAgent } from "duetdb/ai";
import { z } from "zod";

import { ADD, modelAt, tables } from "./agents.js";

const [namespace, url] = process.argv.slice(2);

const reporting = (name) => ({
  inputSchema: z.object({ item: z.string() }),
  async execute({ item }, { abortSignal, context: { job, idempotencyKey } }) {
    job.write(ADD, [`${item}: ${name}`]);
    process.send({ name, idempotencyKey });
    await once(process, "message", { signal: abortSignal });
    return "ok";
  },
});
const options = {
  tables,
  model: modelAt(url),
  tools: { lookup: reporting("lookup"), pay: reporting("pay") },
  toolApproval: { pay: "user-approval" },
};
// The other cases hold the model for as long as their fault takes.
const answer = (job) =>
  chatAgent({ ...options, stallSeconds: job.key.includes("stall") ? 2 : 120 })(job);

process.on("disconnect", () => process.exit());
const db = new Client(process.env.DUET_URL.split(","), { namespace });
await db.worker("questions", "agent", answer, { leaseSeconds: 4, onError() {} }).run();
process.exit();
