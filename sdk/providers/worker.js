// The worker in TypeScript. Each run of a job reads from `deployments` how its chat is answered.

import { Client } from "duetdb";
import { chatAgent } from "duetdb/ai";
import { z } from "zod";

/** A package is imported at its first use, so that a sample pays only for its own. */
const MODELS = {
  anthropic: async (at) => (await import("@ai-sdk/anthropic")).createAnthropic(at),
  responses: async (at) => (await import("@ai-sdk/openai")).createOpenAI(at),
  completions: async (at) => (await import("@ai-sdk/openai")).createOpenAI(at).chat,
  google: async (at) => (await import("@ai-sdk/google")).createGoogleGenerativeAI(at),
  deepseek: async (at) => (await import("@ai-sdk/deepseek")).createDeepSeek(at),
  async compatible(at) {
    const { createOpenAICompatible } = await import("@ai-sdk/openai-compatible");
    return createOpenAICompatible({ ...at, name: "server", includeUsage: true });
  },
};

const tool = (execute) => ({ inputSchema: z.object({ item: z.string() }), execute });
const TOOLS = {
  lookup: tool(({ item }) => ({ item, price: 100, currency: "EUR" })),
  download: tool(() => "line of a log\n".repeat(16_000)),
  broken: tool(() => Promise.reject(new Error("the tool is broken"))),
  pay: tool(() => "paid"),
  spare: tool(() => "unused"),
};

const db = new Client(process.env.DUET_URL.split(","), { namespace: process.argv[2] });

async function answer(job) {
  const { rows } = await db.sql("SELECT * FROM deployments WHERE chat_id = $1", [job.row.chat_id]);
  const { provider, url, model, instructions, tools, maxTokens, summarize } = rows[0].settings;
  await chatAgent({
    tables: { messages: "messages", tokens: "tokens", summaries: "summaries" },
    summarize,
    model: (await MODELS[provider]({ baseURL: `${url}/v1`, apiKey: "made-up" }))(model),
    instructions,
    tools: Object.fromEntries(tools.map((name) => [name, TOOLS[name]])),
    toolApproval: { pay: "user-approval" },
    settings: { maxOutputTokens: maxTokens },
  })(job);
}

process.stdin.on("end", () => process.exit()).resume();
await db.worker("questions", "agent", answer).run();
