// The timeline of an agent's job, with the notes on its steps.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { z } from "zod";

import { called, chat, said, scripted } from "../../../../sdk/behaviours/typescript/mocks.js";
import { drain, finish } from "../../../../sdk/behaviours/typescript/support.js";
import { launchBrowser } from "../../../../sdk/typescript/test/chromium.js";
import { until, URLS } from "../../../../sdk/typescript/test/harness.js";
import { go, inspect, MARKUP, open, rows } from "../browser.js";

let browser;

before(async () => (browser = await launchBrowser()));
after(() => browser.close());

class GatewayTimeout extends Error {}

const steps = (page) => page.getByRole("list", { name: "Steps" }).getByRole("listitem");
const texts = async (all) => (await all.allInnerTexts()).map((text) => text.replace(/\s+/g, " "));

test("a lost refund shows in the list, in a search and in its timeline", async (t) => {
  const inputSchema = z.object({});
  const tools = {
    refund: { inputSchema, execute: () => Promise.reject(new GatewayTimeout("card 4242")) },
    notify: { inputSchema, needsApproval: true, execute: () => "sent" },
  };
  const model = scripted(called("refund", {}, { toolCallId: "call_179" }), called("notify"));
  const { ns, ask, approve, run } = await chat({ model, tools });
  await approve(await ask("Refund my order"));
  await run();
  await ask("Thanks", { model: scripted(said("You are welcome")) });

  const page = await open(t, browser, URLS[0]);
  await go(page, `${ns}.questions`);
  await go(page, "agent");
  // The failure is in the attempt before the approval, and so not in the last one.
  await rows(page, "Messages", "Refund my order").getByText("tool failed").waitFor();
  assert.doesNotMatch(await rows(page, "Messages", "Thanks").innerText(), /failed/);
  await page.getByLabel("State").selectOption("tool failed");
  await until(async () => (await rows(page, "Messages").count()) === 1);
  await inspect(page, "jobs-failed-tool");
  await rows(page, "Messages", "Refund my order").getByRole("link").first().click();
  await page.getByRole("heading", { name: "Group agent done tool failed" }).waitFor();
  const [turn, refund] = await texts(steps(page));
  assert.match(turn, /^MODEL mock [\d.]+ m?s 100 tokens in, 7 out model$/);
  assert.match(refund, /^TOOL refund ✕ failed [\d.]+ m?s GatewayTimeout tool:call_179$/);
  assert.equal(await steps(page).filter({ hasText: "failed" }).count(), 1);
  const [totals] = await texts(page.locator(".totals"));
  assert.match(totals, /calls 3 in .* calls 2 in .* 300 in, 21 out .* refund \(GatewayTimeout\)$/);
  assert.doesNotMatch(await page.locator("main").innerText(), /4242/);
  await inspect(page, "run");
  await page.getByRole("link", { name: `Row in ${ns}.messages` }).click();
  await rows(page, "Rows", "Refund my order").waitFor();
  assert.equal(await rows(page, "Rows").count(), 1);
});

test("other notes are plain text, and a step needs none", async (t) => {
  const { ns, root, send } = await chat();
  const notes = [
    MARKUP,
    '{"error":"x"}',
    '{"tool":{"a":1},"error":"x"}',
    '{"tool":"a","b":1}',
    "{",
  ];
  await send("Hello");
  await drain(root, async (job) => {
    for (const note of notes) await job.step("own", () => job.note(note));
    await job.step("tool:call_1", () => 1);
    await job.step("tool:call_2", () => job.note(JSON.stringify({ tool: MARKUP, ms: 1500 })));
  });
  const page = await open(t, browser, URLS[1]);
  await page.goto(`${URLS[1]}/console/#/topics/${ns}.questions/0/0`);
  await steps(page).first().waitFor();
  const shown = await texts(steps(page));
  for (const [at, note] of notes.entries()) assert(shown[at].endsWith(`s ${note}`), shown[at]);
  assert.match(shown.at(-2), /^TOOL tool:call_1 [\d.]+ m?s No note says whether/);
  assert.equal(shown.at(-1), `TOOL ${MARKUP} 1.5 s tool:call_2`);
  await inspect(page, "markup-notes");
  await go(page, "agent");
  await page.getByLabel("State").selectOption("tool failed");
  await page.getByText("No group with options has such a message").waitFor();
});

test("a job whose last steps are not listed does not look all green", async (t) => {
  const { ns, root, send } = await chat();
  await send("Hello");
  const handler = async (job) => {
    for (let n = 0; n <= 100; n += 1) {
      const note = { tool: "refund", error: n === 100 ? "Late" : undefined };
      await job.step("tool", () => job.note(JSON.stringify(note)));
    }
    // The list reads the last attempt, which this makes another one.
    await job.sleep(0.001);
  };
  await finish(root, ns, handler);
  const page = await open(t, browser, URLS[2]);
  await page.goto(`${URLS[2]}/console/#/topics/${ns}.questions/groups/agent?state=steps+unlisted`);
  await rows(page, "Messages", "steps unlisted").getByRole("link").first().click();
  await page.getByRole("heading", { name: "Group agent done steps unlisted" }).waitFor();
  assert.match(await page.locator(".totals").innerText(), /Not counted/i);
});
