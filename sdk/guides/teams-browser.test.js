// The page of docs/teams.md in Chromium, with three users of two companies.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { cp, mkdtemp, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { test } from "node:test";
import { fileURLToPath } from "node:url";

import { launchBrowser } from "../typescript/test/chromium.js";
import { PASSWORD, URLS } from "../typescript/test/harness.js";
import { blocks, startDesk } from "./teams.js";

const inRepository = (path) => fileURLToPath(new URL(`../../${path}`, import.meta.url));

/** Serves a copy of the example with the guide's page, and returns its URL. */
async function serve(t) {
  const cwd = await mkdtemp(join(tmpdir(), "duet-"));
  t.after(() => rm(cwd, { recursive: true }));
  for (const name of ["page", "src", "package.json", "tsconfig.json"]) {
    await cp(inRepository(`examples/chat/${name}`), join(cwd, name), { recursive: true });
  }
  await symlink(inRepository("node_modules"), join(cwd, "node_modules"));
  await writeFile(join(cwd, "page/main.tsx"), blocks("tsx")[0]);
  const env = { PATH: process.env.PATH, DUET_URL: URLS.join(","), PORT: "0" };
  const options = { cwd, env, stdio: ["ignore", "pipe", "inherit"] };
  const site = spawn(process.execPath, ["--import", "tsx", "src/serve.ts"], options);
  t.after(() => site.kill());
  const [line] = await once(createInterface(site.stdout), "line");
  return /http\S+/.exec(line)[0];
}

const press = (page, name) => page.getByRole("button", { name }).click();
const shows = (page, text) => page.getByText(text).first().waitFor();

async function send(page, text) {
  await page.getByLabel("Message").fill(text);
  await press(page, "Send");
}

test("three users of two companies", { timeout: 180_000 }, async (t) => {
  const { worker, receive, refunds } = await startDesk();
  const running = worker.run({ signals: false });
  t.after(() => (worker.stop(), worker.stop(), running));
  const [url, browser] = [await serve(t), await launchBrowser()];
  t.after(() => browser.close());
  async function logIn(user) {
    const page = await browser.newPage();
    await page.goto(`${url}#acme/42`);
    await page.getByLabel("User").fill(user);
    await page.getByLabel("Password").fill(PASSWORD);
    await press(page, "Log in");
    await shows(page, "Refunds are decided by");
    return page;
  }
  const [ann, mia, zoe] = [await logIn("ann"), await logIn("mia"), await logIn("zoe")];
  const both = (text) => Promise.all([shows(ann, text), shows(mia, text)]);

  await send(ann, "Refund 5");
  await both("Needs your approval");
  await both("decided by: mia");
  await press(ann, "Approve");
  await shows(ann, "the request is still open");
  await shows(ann, "Needs your approval");

  await press(zoe, "Stop");
  await send(zoe, "Let me in");
  await shows(zoe, "row-level security");
  assert.doesNotMatch(await zoe.locator("main").innerText(), /Refund 5|mia/);

  const mail = { deliveryId: "d1", thread: "42", text: "Any news?" };
  await receive("acme", mail);
  await receive("acme", mail);
  await both("Any news?");
  await press(mia, "Approve");
  await both("Result: approved by mia");
  await both("Hello");
  assert.deepEqual(await refunds(5), [["acme", "ann", "mia"]]);
  assert.equal(await ann.getByText("Any news?").count(), 1);
  await ann.getByRole("alert").waitFor({ state: "hidden" });

  await send(mia, "Refund 7");
  await both("Needs your approval");
  await both("decided by: nobody");
  await press(mia, "Approve");
  await shows(mia, "the request is still open");
  await press(ann, "Stop");
  await both("Stopped");
  await both("Denied");
  assert.deepEqual(await refunds(7), []);

  await zoe.goto(`${url}#zenith/1`);
  await zoe.reload();
  await send(zoe, "Hi");
  await shows(zoe, "Hello");
});
