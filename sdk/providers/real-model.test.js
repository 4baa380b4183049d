// Both workers with llama.cpp's server and a small model, through two of that server's interfaces.
// The model calls no tools, and the tests do not depend on what it says.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { test } from "node:test";

import { until } from "../typescript/test/harness.js";
import { filePart, IMAGE, Page, startApp, WORKERS } from "./app.js";
import { PROVIDERS, StrictServer } from "./servers/index.js";

const CONTEXT_TOKENS = 256;
const STORY = "Tell a long story.";
/** Returns a text of about that many tokens. */
const words = (count) => "word ".repeat(count);

/** Starts a server whose model never ends an answer by itself. */
async function startLlama(t) {
  const options = `--host 127.0.0.1 --port 0 --jinja --ctx-size ${CONTEXT_TOKENS} --parallel 1
    --threads 1 --temp 0 --ignore-eos --no-warmup`.split(/\s+/);
  const { DUET_TEST_LLAMA: program, DUET_TEST_MODEL: model } = process.env;
  assert(program && model, "run this test with `cargo xtask test --full`");
  const server = spawn(program, ["--model", model, ...options], { stdio: "pipe" });
  const exit = once(server, "exit");
  const kill = () => server.kill("SIGKILL") && exit;
  t.after(kill);
  let log = "";
  for (const output of [server.stdout, server.stderr]) output.on("data", (text) => (log += text));
  const [url] = await until(() => {
    assert.equal(server.exitCode, null, log);
    return /(?<=listening on )http:\S+(?=\s)/.exec(log);
  });
  const get = async (path) => (await fetch(url + path)).json();
  await until(async () => (await get("/health")).status === "ok");
  return { url, kill, slot: async () => (await get("/slots"))[0] };
}

const shown = (page) => page.parts("text")[0]?.text ?? "";

async function ask(page, text, files) {
  await page.chat.sendMessage({ text, files });
  return page.answer();
}

function assertAnswered({ error, body, ui_message: message }, outputTokens) {
  assert.equal(error, null);
  assert.notEqual(body.trim(), "");
  assert.deepEqual(
    message.usage.map((call) => [call.outputTokens, call.estimated]),
    [[outputTokens, undefined]],
  );
}

const CASES = {
  async "the page gets the answer in pieces, and the row has its usage"(page) {
    await page.deploy({ maxTokens: 40 });
    const answering = ask(page, STORY);
    const start = await page.until(() => shown(page));
    const answer = await answering;
    assertAnswered(answer, 40);
    assert(answer.body.startsWith(start) && answer.body.length > start.length, start);
    assert.equal(shown(page), answer.body);
    const [{ model, inputTokens }] = answer.ui_message.usage;
    assert.match(model, /small/);
    // Most of the prompt is in the server's cache the second time, and still counts.
    await page.deploy({ maxTokens: 4 });
    await page.chat.regenerate();
    assert.equal((await page.answer()).ui_message.usage[0].inputTokens, inputTokens);
    assert(inputTokens > 10 && inputTokens < 60, `${inputTokens} tokens`);
  },

  async "a stop keeps the text, and ends the work of the server"(page, llama) {
    await page.deploy({ maxTokens: 200 });
    const answering = ask(page, STORY);
    const start = await page.until(() => shown(page));
    await page.stop();
    const { stopped, body, ui_message: message } = await answering;
    assert(stopped && body.startsWith(start), body);
    assert.equal(message.usage[0].estimated, true);
    await until(async () => !(await llama.slot()).is_processing);
    assert((await llama.slot()).next_token[0].n_decoded < 200);
    await page.deploy({ maxTokens: 4 });
    assertAnswered(await ask(page, "Say hello."), 4);
  },

  async "the answer of a killed server is replaced, and not counted"(page, llama, t) {
    const doomed = await startLlama(t);
    await page.deploy({ url: doomed.url, maxTokens: 200 });
    const answering = ask(page, STORY);
    await page.until(() => shown(page));
    await page.deploy({ url: llama.url, maxTokens: 4 });
    await doomed.kill();
    const answer = await answering;
    assertAnswered(answer, 4);
    assert.equal(answer.ui_message.parts.filter(({ type }) => type === "text").length, 1);
    assert.equal(shown(page), answer.body);
  },

  async "a chat outgrows the context"(page) {
    for (const text of [words(100), words(101), words(102), "Say hello."]) {
      assertAnswered(await ask(page, text), 4);
    }
  },

  async "a question that exceeds the context says so, and harms no other"(page) {
    assert.match((await ask(page, words(2 * CONTEXT_TOKENS))).error, /too long/);
    assertAnswered(await ask(page, "Say hello."), 4);
  },

  async "an image fails only its own question"(page, llama, t) {
    const [seeing, own] = [new StrictServer(), page.settings];
    t.after(() => seeing.close());
    seeing.play({ turns: [{ text: "A pixel." }] });
    const url = `${await seeing.listen()}/completions`;
    const image = [filePart("a.png", "image/png", IMAGE)];
    await page.deploy({ provider: "completions", url, model: PROVIDERS.completions.model });
    assert.equal((await ask(page, "What is this?", image)).body, "A pixel.");
    await page.deploy(own);
    assertAnswered(await ask(page, "Say hello."), 4);
    assert.notEqual((await ask(page, "And this?", image)).error, null);
  },
};

for (const language of Object.keys(WORKERS)) {
  test(`${language} with a real model`, async (t) => {
    const [app, llama] = [await startApp(t, language, 2), await startLlama(t)];
    for (const provider of ["compatible", "anthropic"]) {
      for (const [name, run] of Object.entries(CASES)) {
        await t.test(`${provider}: ${name}`, async (t) => {
          const page = new Page(app, t.name);
          const settings = { model: "small", instructions: "Be kind.", tools: [], maxTokens: 4 };
          await page.deploy({ provider, url: llama.url, ...settings });
          await page.explained(name, () => run(page, llama, t));
        });
      }
    }
  });
}
