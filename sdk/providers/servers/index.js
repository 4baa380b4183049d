// One loopback server with the interfaces of all providers. It plays the turns that a test gives
// it, and refuses what the provider would refuse. Each interface has its rules in its own file.

import { once } from "node:events";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";

import { anthropic } from "./anthropic.js";
import { compatible, completions, deepseek } from "./completions.js";
import { google } from "./google.js";
import { Refusal } from "./refusal.js";
import { responses } from "./responses.js";

/**
 * Each has `check(request)`, which throws a `Refusal`; `tooLong()` and `limited(seconds)`, which
 * return one; and `events(turn, request)`, which yields a response, and "reasoning" and "text"
 * after those parts of it. `turn` has an `id`, `reasoning`, `text`, `calls` and `usage`.
 */
export const PROVIDERS = { anthropic, responses, completions, google, deepseek, compatible };

const USAGE = { inputTokens: 120, outputTokens: 30 };

export class StrictServer {
  #server = createServer((request, response) => void this.#serve(request, response));
  #turns = 0;
  #script;

  /** Returns the URL. The first segment of a path names the provider. */
  async listen() {
    await once(this.#server.listen(0, "127.0.0.1"), "listening");
    return `http://127.0.0.1:${this.#server.address().port}`;
  }

  close() {
    this.#server.close().closeAllConnections();
  }

  /**
   * Sets the answer to the next question, and returns the list that gets its requests.
   *
   * Each of `turns` has `text` or `calls`, and hangs after the part that `hangsAfter` names. A
   * request above `contextBytes` is too long. With `limitSeconds`, the first request gets a 429.
   * If there is a function `summary`, it returns the text for each request that has no tools.
   */
  play(script) {
    this.#script = { contextBytes: Infinity, ...script, requests: [], storedItems: new Set() };
    return this.#script.requests;
  }

  async #serve(incoming, response) {
    const { turns, summary, contextBytes, limitSeconds, requests, storedItems } = this.#script;
    const provider = PROVIDERS[incoming.url.split("/")[1]];
    const raw = await text(incoming);
    const request = { raw, body: JSON.parse(raw), headers: incoming.headers, storedItems };
    requests.push(Object.assign(request, { time: Date.now() }));
    response.on("close", () => (request.isClosed = true));
    try {
      if (limitSeconds && requests.length === 1) throw provider.limited(limitSeconds);
      provider.check(request);
      if (raw.length > contextBytes) throw provider.tooLong();
    } catch (refusal) {
      if (!(refusal instanceof Refusal)) throw refusal;
      request.refusal = refusal;
      if (refusal.events) return stream(response, refusal.events);
      const headers = { "content-type": "application/json", ...refusal.headers };
      return response.writeHead(refusal.status, headers).end(JSON.stringify(refusal.body));
    }
    request.isSummary = Boolean(summary) && !request.body.tools;
    const next = request.isSummary ? { text: summary(raw) } : nextTurn(turns, raw);
    const id = String((this.#turns += 1));
    const turn = { id, reasoning: `Thought ${id}.`, calls: [], usage: USAGE, ...next };
    request.turn = turn;
    stream(response, provider.events(turn, request), turn.hangsAfter);
  }
}

/** The inputs of the calls are unique, so a request shows which turns are over. */
function nextTurn(turns, raw) {
  return turns.find(({ calls }) => !calls?.every(({ input }) => raw.includes(input.item)));
}

function stream(response, events, hangsAfter) {
  response.writeHead(200, { "content-type": "text/event-stream" });
  for (const event of events) {
    if (event === hangsAfter) return;
    if (event === "[DONE]") response.write("data: [DONE]\n\n");
    if (typeof event === "string") continue;
    const name = event.type ? `event: ${event.type}\n` : "";
    response.write(`${name}data: ${JSON.stringify(event)}\n\n`);
  }
  response.end();
}
