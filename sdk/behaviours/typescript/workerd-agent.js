// The Cloudflare Worker of workerd.test.js. All of its requests share one client.

import { createOpenAICompatible } from "@ai-sdk/openai-compatible";
import { Client } from "duetdb";
import { chatAgent } from "duetdb/ai";
import { z } from "zod";

const inputSchema = z.object({ item: z.string() });

async function lookup(_, { context: { job } }) {
  const spawn = (shop) => job.spawn("ask", "tasks", "agent", { shop });
  return job.join(await Promise.all(["north", "south"].map(spawn)));
}

function pay({ item }, { context: { job } }) {
  job.write("INSERT INTO todos (title) VALUES ($1)", [item]);
}

function routesOf({ urls, client, modelUrl, secret }) {
  const db = new Client(urls, client);
  const answer = chatAgent({
    tables: { messages: "messages", tokens: "tokens" },
    model: createOpenAICompatible({ name: "test", baseURL: `${modelUrl}/v1` })("test"),
    tools: { lookup: { inputSchema, execute: lookup }, pay: { inputSchema, execute: pay } },
    toolApproval: { pay: "user-approval" },
  });
  const ask = (job) => `${job.row.shop} from ${navigator.userAgent}`;
  return {
    "/questions": db.wakeHandler("questions", "agent", answer, { secret }),
    "/tasks": db.wakeHandler("tasks", "agent", ask, { secret }),
  };
}

let routes;

export default {
  fetch(request, { settings }, context) {
    routes ??= routesOf(settings);
    return routes[new URL(request.url).pathname](request, settings.waitUntil ? context : undefined);
  },
};
