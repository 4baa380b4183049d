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

/** The second run finds a signal for the loser of the first. */
async function race(job) {
  const { name } = await job.race("first", { ok: { signal: "ok" }, late: { seconds: 0 } });
  const { value } = await job.race("second", { go: { signal: "go" }, late: { seconds: 600 } });
  job.write("INSERT INTO todos (title) VALUES ($1)", [
    [name, value.value, await job.waitFor("ok")].join(),
  ]);
}

function pay({ item }, { context: { job } }) {
  job.write("INSERT INTO todos (title) VALUES ($1)", [item]);
}

/** Responds when it has subscribed, and ends the body when the row exists. */
async function awaitRow(db, request) {
  const id = Number(new URL(request.url).searchParams.get("id"));
  const states = db.live("notes", { where: { id } })[Symbol.asyncIterator]();
  await states.next();
  const bytes = (text) => new TextEncoder().encode(text);
  const body = new ReadableStream({
    start: (output) => output.enqueue(bytes("row ")),
    async pull(output) {
      const { value } = await states.next();
      await states.return();
      output.enqueue(bytes(String(value[0].id)));
      output.close();
    },
  });
  return new Response(body);
}

function routesOf({ urls, client, modelUrl, secret }) {
  const db = new Client(urls, client);
  const answer = chatAgent({
    tables: { messages: "messages", tokens: "tokens" },
    model: createOpenAICompatible({ name: "test", baseURL: `${modelUrl}/v1` })("test"),
    tools: { lookup: { inputSchema, execute: lookup }, pay: { inputSchema, execute: pay } },
    toolApproval: { pay: "user-approval" },
  });
  const choose = (job) => (job.key === "race" ? race(job) : answer(job));
  const ask = (job) => `${job.row.shop} from ${navigator.userAgent}`;
  return {
    "/questions": db.wakeHandler("questions", "agent", choose, { secret }),
    "/tasks": db.wakeHandler("tasks", "agent", ask, { secret }),
    "/notes": (request) => awaitRow(db, request),
  };
}

let routes;

export default {
  fetch(request, { settings }, context) {
    routes ??= routesOf(settings);
    return routes[new URL(request.url).pathname](request, settings.waitUntil ? context : undefined);
  },
};
