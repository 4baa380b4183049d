// Uses the console behind nginx, under a path prefix. cluster-tests/tests/cluster/operations/nginx.rs starts it.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { launchBrowser } from "../../../../sdk/typescript/test/chromium.js";
import { setUp, URLS } from "../../../../sdk/typescript/test/harness.js";
import { go, open, rows, runSql } from "../browser.js";

const PROXY = process.env.DUET_TEST_PROXY;
let browser;

before(async () => (browser = await launchBrowser()));
after(() => browser.close());

test("the console stays under its prefix, with or without a slash at the end", async (t) => {
  const { ns, root } = await setUp();
  await root.sql("CREATE TOPIC events");
  const page = await open(t, browser, PROXY);
  const strays = [];
  page.on("request", (sent) => sent.url().startsWith(PROXY) || strays.push(sent.url()));
  for (const path of ["", "/", "/console", "/console/"]) {
    await page.goto(PROXY + path);
    await page.getByRole("navigation").waitFor();
    assert.equal(page.url(), `${PROXY}/console/`);
  }
  await go(page, `${ns}.events`);
  await page.getByLabel("Live").check();
  await root.sql("PUBLISH INTO events (payload) VALUES ('through nginx')");
  await rows(page, "Messages", "through nginx").waitFor();
  await go(page, "Cluster");
  await rows(page, "Members", URLS[0]).waitFor();
  await go(page, "SQL");
  await runSql(page, "SELECT 6 * 7");
  await rows(page, "Result", "42").waitFor();
  assert.deepEqual(strays, []);
});
