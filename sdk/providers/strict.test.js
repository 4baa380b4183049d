// A seeded chat of 30 questions, through the real packages of providers and against strict servers.

import assert from "node:assert/strict";
import { randomInt } from "node:crypto";
import { test } from "node:test";

import { Page, startApp, WORKERS } from "./app.js";
import { plan, seeded, shuffled, TOOLS } from "./plan.js";
import { PROVIDERS, StrictServer } from "./servers/index.js";

const IS_FULL = Boolean(process.env.DUET_TEST_FULL);
/** With the gate's seed, the sample has a small context, a stop, an edit and a deployment. */
const SEED = process.env.DUET_TEST_SEED ?? (IS_FULL ? randomInt(2 ** 32) : 46687);
/** The chats of the gate. In Python, they need the package of only one provider. */
const SAMPLE = {
  typescript: ["anthropic", "compatible", "responses"],
  python: ["responses", "deepseek", "completions"],
};
const SAMPLE_QUESTIONS = 20;
/** The default history has ten questions, of which the test demands all but the oldest. */
const REMEMBERED = 9;

/** Returns the three providers of each chat, and whether it has summaries. */
function chats(language) {
  if (!IS_FULL) return [{ providers: SAMPLE[language], summarize: false }];
  const names = Object.keys(PROVIDERS);
  return names.flatMap((first) => {
    const others = names.filter((name) => name !== first);
    const random = seeded(`${SEED} ${first}`);
    return [false, true].map((summarize) => ({
      providers: [first, ...shuffled(others, random).slice(0, 2)],
      summarize,
    }));
  });
}

for (const language of Object.keys(WORKERS)) {
  test(`${language} answers every question with DUET_TEST_SEED=${SEED}`, async (t) => {
    // With one attempt, no failure can hide behind the next.
    const app = await startApp(t, language, 1);
    for (const { providers, summarize } of chats(language)) {
      await t.test(providers.join(", ") + (summarize ? ", with summaries" : ""), async (t) => {
        const server = new StrictServer();
        t.after(() => server.close());
        const conversation = new Conversation(new Page(app, t.name), server);
        const questions = plan(seeded(`${SEED} ${providers}`), providers);
        await conversation.run(
          IS_FULL ? questions : questions.slice(0, SAMPLE_QUESTIONS),
          summarize,
        );
      });
    }
  });
}

class Conversation {
  /** The questions that the chat has, and those that edits have removed. */
  #kept = [];
  #removed = [];
  #url;

  constructor(page, server) {
    Object.assign(this, { page, server });
  }

  async run(questions, summarize) {
    const { page, server } = this;
    this.#url = await server.listen();
    await page.deploy({ instructions: "Be helpful.", maxTokens: 4096, summarize });
    // A summary names the questions that it was made of, so the checks of prompts also apply to it.
    const summary = (raw) =>
      questions.flatMap(({ mark }) => (raw.includes(mark) ? mark : [])).join(" ");
    let summaries = 0;
    for (const question of questions) {
      const requests = server.play({ ...question, summary });
      await page.explained(
        `${question.mark} ${question.kind} with ${question.provider}`,
        async () => {
          const answer = await this.#ask(question, requests).finally(() =>
            checkRefusals(question, requests),
          );
          checkAnswer(question, answer, requests);
          this.#checkPrompts(question, requests);
        },
      );
      this.#kept.push(question);
      summaries += requests.filter(({ isSummary }) => isSummary).length;
    }
    assert.equal(summaries > 0, summarize);
  }

  #deploy({ provider = this.page.settings.provider, ...changes }) {
    const { model } = PROVIDERS[provider];
    return this.page.deploy({ ...changes, provider, model, url: `${this.#url}/${provider}` });
  }

  /** Does what the user does for a question, and returns the row of its answer. */
  async #ask(question, requests) {
    const { page } = this;
    const { provider, text, file, replaces, before, meanwhile, response, hangsAfter } = question;
    await this.#deploy({ provider, tools: TOOLS, ...before });
    const edited =
      replaces && page.chat.messages.filter(({ role }) => role === "user").at(-replaces);
    if (edited) this.#removed.push(...this.#kept.splice(-replaces));
    const edit = edited && { messageId: edited.id, metadata: { attachment: null } };
    page.chat.clearError();
    const sent = page.chat.sendMessage({ text, files: file && [file], ...edit });
    if (hangsAfter) {
      const hanging = await page.until(() => requests.find(({ turn }) => turn?.hangsAfter));
      const shown = hanging.turn[hangsAfter];
      await page.until(() => page.parts(hangsAfter).some((part) => part.text === shown));
      await page.stop();
      await page.until(() => hanging.isClosed);
    }
    await sent;
    if (response) {
      const { approval } = await page.until(() => page.parts("tool-pay")[0]);
      if (meanwhile) await this.#deploy(meanwhile);
      const approved = response === "approve";
      if (response === "stop") await page.stop().then(() => page.chat.resumeStream());
      else await page.chat.addToolApprovalResponse({ id: approval.id, approved });
    }
    return page.answer();
  }

  /** A worker could satisfy any provider by sending too little. */
  #checkPrompts({ mark, expected = mark, contextBytes }, requests) {
    const remembered = contextBytes ? [] : this.#kept.slice(-REMEMBERED);
    for (const { raw } of requests.filter(({ turn, isSummary }) => turn && !isSummary)) {
      const needed = [mark, expected, ...remembered.map((it) => it.mark)];
      const missing = needed.filter((text) => !raw.includes(text));
      assert.deepEqual(missing, [], `the model has not got ${missing}`);
      const stale = this.#removed.find((it) => raw.includes(it.mark));
      assert(!stale, `the model has got the removed ${stale?.mark}`);
    }
  }
}

/** A worker may run only into those rules that it cannot foresee. */
function checkRefusals({ meanwhile, contextBytes, limitSeconds }, requests) {
  const allowed = ["vision", "context", "rate", ...(meanwhile || contextBytes ? ["binding"] : [])];
  const refused = requests.find(({ refusal }) => refusal && !allowed.includes(refusal.rule));
  const short = (_, value) => (typeof value === "string" ? value.slice(0, 30) : value);
  if (refused)
    assert.fail(`${refused.refusal.message}
${JSON.stringify(refused.body, short)}`);
  if (!limitSeconds || requests.length < 2) return;
  const waited = (requests[1].time - requests[0].time) / 1000;
  assert(waited >= limitSeconds, `the worker has waited only ${waited} s`);
}

function checkAnswer({ turns, response, hangsAfter }, answer, requests) {
  const refusals = requests.flatMap(({ refusal }) => refusal?.message ?? []);
  assert.equal(answer.error, null, `${answer.error}, after ${refusals}`);
  assert.equal(answer.stopped, Boolean(hangsAfter) || response === "stop");
  if (answer.stopped) return;
  const { parts, usage } = answer.ui_message;
  const texts = parts.flatMap(({ type, text }) => (type === "text" && text) || []);
  assert.deepEqual(
    texts,
    turns.flatMap(({ text }) => text ?? []),
  );
  const denied = response === "deny" ? "output-denied" : "output-available";
  const states = turns
    .flatMap(({ calls = [] }) => calls)
    .map(({ name }) => ({ broken: "output-error", pay: denied })[name] ?? "output-available");
  assert.deepEqual(
    parts.flatMap(({ toolCallId, state }) => (toolCallId ? state : [])),
    states,
  );
  const played = requests.flatMap(({ turn }) => turn?.usage ?? []);
  const summaries = requests.some(({ isSummary }) => isSummary) ? 1 : 0;
  assert.equal(played.length, turns.length + summaries, "the model was called too often");
  const counted = usage?.map(({ inputTokens, outputTokens }) => ({ inputTokens, outputTokens }));
  assert.deepEqual(counted, played);
}
