// A model with OpenAI's interface for the tests of agents. It follows a script, has faults on
// demand, and refuses the histories that real providers refuse. It prints its URL, and runs until
// its standard input closes.

import { once } from "node:events";
import { createServer } from "node:http";
import { json } from "node:stream/consumers";

const states = new Map();

function gate() {
  let open;
  return Object.assign(new Promise((resolve) => (open = resolve)), { open });
}

function stateOf(question) {
  if (!states.has(question)) {
    states.set(question, { requests: [], reached: gate(), released: gate() });
  }
  return states.get(question);
}

/** The routes for tests. Each body names the text of a `question`. */
const CONTROL = {
  // A fault is an HTTP status, or "cut" or "stall", which happen after the first word.
  "/fault": (state, { turn, fault, times = 1 }) => (state.planned = { turn, fault, times }),
  "/reached": (state) => state.reached,
  "/release": (state) => state.released.open(),
  "/requests": (state) => state.requests,
};

/** Returns the turns of the answer to a question. The last one repeats. */
function script(question) {
  if (question.startsWith("script ")) return JSON.parse(question.slice("script ".length));
  if (!question.startsWith("pay")) return [{ text: `You said: ${question}` }];
  return [
    { text: "Let me look. ", calls: [["lookup", { item: question }]] },
    { text: "It costs 100. ", calls: [["pay", { item: question, amount: 100 }]] },
    { text: "Paid 100." },
  ];
}

function partsOf({ content }) {
  return Array.isArray(content) ? content : [{ type: "text", text: content ?? "" }];
}

/** Returns the reason for which a history is invalid, or null. */
function refusal(messages) {
  const turns = messages.filter(({ role }) => role !== "system" && role !== "developer");
  if (turns[0]?.role !== "user") return "the first turn is not the user's";
  if (turns.at(-1).role === "assistant") return "the last turn is the assistant's";
  const open = new Set();
  for (const turn of turns) {
    if (turn.role === "tool") {
      if (!open.delete(turn.tool_call_id)) return "a result has no call";
      continue;
    }
    if (open.size > 0) break;
    for (const { id, function: call } of turn.tool_calls ?? []) {
      if (!/^\s*\{.*\}\s*$/s.test(call.arguments)) return "the arguments are no object";
      if (open.has(id)) return "two calls have one id";
      open.add(id);
    }
    const isEmpty = partsOf(turn).every(({ type, text }) => type === "text" && !text.trim());
    if (isEmpty && open.size === 0) return "a turn is empty";
  }
  return open.size > 0 ? "a call has no result" : null;
}

async function complete({ messages }, response) {
  const at = messages.findLastIndex(({ role }) => role === "user");
  const question = partsOf(messages[at] ?? {}).find(({ type }) => type === "text")?.text ?? "";
  const turn = messages.slice(at).filter(({ role }) => role === "assistant").length;
  const [{ requests, planned, reached, released }, refused] = [
    stateOf(question),
    refusal(messages),
  ];
  requests.push({ turn, messages, refused });
  const fault = planned?.turn === turn && planned.times-- > 0 ? planned.fault : undefined;
  if (fault) reached.open();
  const status = refused ? 400 : Number(fault);
  if (status) {
    const wait = status === 429 ? { "Retry-After": "1" } : {};
    response.writeHead(status, { "Content-Type": "application/json", ...wait });
    return response.end(JSON.stringify({ error: { message: refused ?? "a secret detail" } }));
  }
  response.writeHead(200, { "Content-Type": "text/event-stream" });
  function send(delta, finish_reason = null) {
    const head = { id: "completion", object: "chat.completion.chunk", created: 1, model: "test" };
    const choices = [{ index: 0, delta, finish_reason }];
    response.write(`data: ${JSON.stringify({ ...head, choices })}\n\n`);
  }
  const turns = script(question);
  const { text = "", calls = [], finish, callId } = turns[turn] ?? turns.at(-1);
  const [first, ...words] = text.split(/(?<= )/);
  send({ role: "assistant", content: first });
  if (fault === "cut") return response.end();
  if (fault === "stall") await released;
  for (const content of words) send({ content });
  for (const [index, [name, input]] of calls.entries()) {
    const call = { name, arguments: JSON.stringify(input) };
    const id = callId ?? `call_${turn}_${index}`;
    send({ tool_calls: [{ index, id, type: "function", function: call }] });
  }
  send({}, finish ?? (calls.length > 0 ? "tool_calls" : "stop"));
  response.end("data: [DONE]\n\n");
}

const server = createServer(async (request, response) => {
  // A worker can be killed within its request.
  const body = await json(request).catch(() => undefined);
  if (!body) return response.writeHead(400).end();
  const control = CONTROL[request.url];
  if (!control) return complete(body, response);
  response.end(JSON.stringify((await control(stateOf(body.question), body)) ?? null));
});
await once(server.listen(0, "127.0.0.1"), "listening");
console.log(`http://127.0.0.1:${server.address().port}`);
process.stdin.on("end", () => process.exit()).resume();
