// A server with OpenAI's interface. The tests play the model, so they decide when each token comes.

import { EventEmitter, on, once } from "node:events";
import { createServer } from "node:http";
import { json } from "node:stream/consumers";

/** Starts a server on a free port, and returns its URL. */
export async function listen(server) {
  await once(server.listen(0, "127.0.0.1"), "listening");
  return `http://127.0.0.1:${server.address().port}`;
}

async function tooLate() {
  await once(AbortSignal.timeout(60_000), "abort");
  throw new Error("the worker has not asked the model");
}

function callOf(messages, response) {
  response.setHeader("Content-Type", "text/event-stream");
  function event(choice) {
    const chunk = { id: "1", object: "chat.completion.chunk", created: 1, model: "test" };
    response.write(`data: ${JSON.stringify({ ...chunk, choices: [{ index: 0, ...choice }] })}\n\n`);
  }
  function end(reason = "stop") {
    event({ delta: {}, finish_reason: reason });
    response.end("data: [DONE]\n\n");
  }
  const say = (content) => event({ delta: { content } });
  return {
    response,
    messages,
    say,
    think: (text) => event({ delta: { reasoning_content: text } }),
    addTodo(title) {
      const call = { name: "add_todo", arguments: JSON.stringify({ title }) };
      event({
        delta: { tool_calls: [{ index: 0, id: "call", type: "function", function: call }] },
      });
      end("tool_calls");
    },
    end,
    fail: (message) => response.end(`data: ${JSON.stringify({ error: { message } })}\n\n`),
    reply(text) {
      say(text);
      end();
    },
  };
}

/** The title of a chat is "About QUESTION", unless a test has asked for that call with `naming`. */
export async function startModel(name = "test") {
  const calls = new EventEmitter();
  const answers = on(calls, "answer");
  const server = createServer(async (request, response) => {
    const { model, messages } = await json(request);
    const call = callOf(messages, response);
    if (model === name) return calls.emit("answer", call);
    const { content } = messages.at(-1);
    if (!calls.emit(`title ${content}`, call)) call.reply(`"About ${content}"\nI hope it fits.`);
  });
  return {
    variables: {
      OPENAI_BASE_URL: `${await listen(server)}/v1`,
      OPENAI_API_KEY: "made-up",
      OPENAI_MODEL: name,
      OPENAI_TITLE_MODEL: "titles",
    },
    /** Waits for the worker's next request for an answer. */
    asked: async () => (await Promise.race([answers.next(), tooLate()])).value[0],
    naming: async (question) => (await once(calls, `title ${question}`))[0],
    close: () => server.close().closeAllConnections(),
  };
}
