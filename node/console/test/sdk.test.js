// Uses the SDK in Chromium, which has six connections to a node without TLS.

import assert from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { test } from "node:test";

import { build } from "esbuild";

import { launchBrowser } from "../../../sdk/typescript/test/chromium.js";
import { PASSWORD, setUp, URLS } from "../../../sdk/typescript/test/harness.js";

test("a page with ten live queries runs SQL", { timeout: 120_000 }, async (t) => {
  const { ns } = await setUp();
  const entryPoints = [fileURLToPath(import.meta.resolve("duetdb"))];
  const { outputFiles } = await build({
    entryPoints,
    bundle: true,
    globalName: "duet",
    write: false,
  });
  const browser = await launchBrowser();
  t.after(() => browser.close());
  const page = await browser.newPage();
  await page.goto(`${URLS[0]}/health`);
  await page.evaluate(`${outputFiles[0].text}; globalThis.duet = duet; undefined`);
  const use = async (options) => {
    const db = new globalThis.duet.Client(location.origin, options);
    const readers = [];
    for (const chat_id of "0123456789") {
      readers.push(db.live("messages", { where: { chat_id } })[Symbol.asyncIterator]());
      await readers.at(-1).next();
    }
    await db.sql(`INSERT INTO messages (chat_id, author, body)
      SELECT i::text, '', i::text FROM generate_series(0, 9) AS s (i)`);
    return Promise.all(readers.map(async (reader) => (await reader.next()).value[0].body));
  };
  const bodies = await page.evaluate(use, { user: ns, password: PASSWORD, namespace: ns });
  assert.equal(bodies.join(""), "0123456789");
});
