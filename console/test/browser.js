// Helpers for tests in Chromium. cluster-tests/tests/cluster/console.rs provides the cluster.

import assert from "node:assert/strict";

export async function logIn(page, user = "root", password = process.env.DUET_PASSWORD) {
  await page.getByLabel("User").fill(user);
  await page.getByLabel("Password").fill(password);
  await page.keyboard.press("Enter");
}

/** Opens a node's console. The test fails if the page has an error or violates its policy. */
export async function open(t, browser, url, user, password) {
  const context = await browser.newContext({
    viewport: { width: 1280, height: 860 },
    ignoreHTTPSErrors: true,
  });
  const [page, faults] = [await context.newPage(), []];
  page.on("pageerror", (error) => faults.push(error.message));
  page.on(
    "console",
    (line) => /Content.Security|Trusted/i.test(line.text()) && faults.push(line.text()),
  );
  t.after(async () => {
    await context.close();
    assert.deepEqual(faults, []);
  });
  await page.goto(url);
  await logIn(page, user, password);
  await page.getByRole("navigation").waitFor();
  return page;
}

export function go(page, name) {
  return page.getByRole("link", { name, exact: true }).first().click();
}

/** Returns the rows of a table that contain a text. */
export function rows(page, table, hasText) {
  return page.getByRole("table", { name: table }).locator("tbody tr").filter({ hasText });
}

export function press(within, name) {
  return within.getByRole("button", { name, exact: true }).click();
}

export async function runSql(page, sql) {
  await page.getByRole("textbox", { name: "SQL" }).press("Control+a");
  await page.keyboard.press("Delete");
  await page.keyboard.insertText(sql);
  await page.keyboard.press("Escape");
  await page.keyboard.press("Control+Enter");
}
