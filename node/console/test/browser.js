// Helpers for tests in Chromium. cluster-tests/tests/cluster/operations/console.rs provides the cluster.

import assert from "node:assert/strict";
import { join } from "node:path";

import { until } from "../../../sdk/typescript/test/harness.js";

export const MARKUP = `<img src=x onerror=alert(1)><b>bold</b>`;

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

/** Waits until the list has exactly the messages with these payloads. */
export async function listsPayloads(page, payloads) {
  const cells = rows(page, "Messages").locator("td[data-title=Payload]");
  await until(
    async () => (await cells.allInnerTexts()).map((text) => text.trim()).join() === payloads.join(),
  );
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

export const shows = (page, text) =>
  page.getByText(text).filter({ visible: true }).first().waitFor();

export async function confirm(page, within, label) {
  await press(within, label);
  await press(page.getByRole("dialog"), label);
}

/** Saves a screenshot if SCREENSHOTS names a directory. */
export async function picture(page, name, options) {
  const { SCREENSHOTS } = process.env;
  if (SCREENSHOTS) await page.screenshot({ path: join(SCREENSHOTS, `${name}.png`), ...options });
}

/** Returns the elements that are off the screen or lack a label, and users' markup that works. */
function defects(isNarrow) {
  const { clientWidth, scrollWidth } = document.documentElement;
  const all = (selector) =>
    [...document.querySelectorAll(selector)].filter((each) => each.checkVisibility());
  // A wide screen may scroll a table, but not its buttons.
  const parts = isNarrow ? "td > div, p, pre, h1, h2, a, button, input, select" : ".actions button";
  const isOff = (each) => {
    const { left, right } = each.getBoundingClientRect();
    const content = each.matches("input") ? 0 : each.scrollWidth;
    return left < 0 || Math.max(right, left + content) > clientWidth;
  };
  const found = [
    ...all(parts).filter(isOff),
    ...all("input, select").filter((each) => each.labels.length === 0 && !each.ariaLabel),
    ...all("main img[onerror], main b"),
  ].map((each) => each.outerHTML.slice(0, 200));
  return scrollWidth > clientWidth ? [`the page is ${scrollWidth} px wide`, ...found] : found;
}

/** Checks the page at the widths of a phone and of a laptop, and saves a screenshot of each. */
export async function inspect(page, name) {
  for (const width of [375, 1280]) {
    await page.setViewportSize({ width, height: 860 });
    // Charts follow the width in the next frame.
    await page.evaluate(async () => {
      for (const frame of [requestAnimationFrame, requestAnimationFrame]) await new Promise(frame);
    });
    await picture(page, `${name}-${width}`, { fullPage: true });
    assert.deepEqual(await page.evaluate(defects, width === 375), [], `${name} at ${width} px`);
  }
}
