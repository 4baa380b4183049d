// Compares the time in which the page of a topic opens, with 100 messages and with a million.
// Without `cargo xtask test --large`, the large topic has a tenth of that.

import assert from "node:assert/strict";
import { test } from "node:test";

import { Client } from "duetdb";

import { launchBrowser } from "../../../../sdk/typescript/test/chromium.js";
import { URLS } from "../../../../sdk/typescript/test/harness.js";
import { open, rows } from "../browser.js";

const SIZES = { small: 100, large: process.env.DUET_TEST_LARGE ? 1_000_000 : 100_000 };
const [BATCH, ROUNDS] = [10_000, 15];

test("a million messages do not slow down the page of their topic", async (t) => {
  const db = new Client(URLS, { namespace: "public", timeoutSeconds: 120 });
  for (const [topic, size] of Object.entries(SIZES)) {
    await db.sql(`CREATE TOPIC ${topic}; CONSUME FROM ${topic} GROUP 'behind'`);
    for (let done = 0; done < size; done += BATCH) {
      await db.sql(`PUBLISH INTO ${topic} (payload)
        SELECT n::text FROM generate_series(${done + 1}, ${Math.min(done + BATCH, size)}) s (n)`);
    }
  }
  const browser = await launchBrowser();
  const page = await open(t, browser, URLS[0]);
  t.after(() => browser.close());
  const times = { small: [], large: [] };
  for (let round = 0; round < ROUNDS; round += 1) {
    for (const [topic, size] of Object.entries(SIZES)) {
      await page.goto("about:blank");
      const began = performance.now();
      await page.goto(`${URLS[0]}/console/#/topics/public.${topic}`);
      await rows(page, "Messages").getByText(`${size}`, { exact: true }).waitFor();
      times[topic].push(performance.now() - began);
      await rows(page, "Consumer groups", size.toLocaleString("en-US")).waitFor();
    }
  }
  const median = (values) => values.sort((a, b) => a - b)[ROUNDS >> 1];
  const ratio = median(times.large) / median(times.small);
  t.diagnostic(`small: ${median(times.small).toFixed()} ms; large to small: ${ratio.toFixed(2)}`);
  assert(ratio < 2);
});
