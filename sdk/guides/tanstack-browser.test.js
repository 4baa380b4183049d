// The code of docs/tanstack.md in Chromium, with the allow list and a change of leader.

import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { test } from "node:test";

import { Client } from "duetdb";
import { build } from "esbuild";

import { launchBrowser } from "../typescript/test/chromium.js";
import { fault, gate, PASSWORD, URLS } from "../typescript/test/harness.js";

const GUIDE = readFileSync(new URL("../../docs/tanstack.md", import.meta.url), "utf8");

function code(language) {
  const fences = GUIDE.matchAll(new RegExp(`^\`\`\`${language}\n(.*?)^\`\`\``, "gms"));
  return [...fences].map(([, block]) => block).join("\n");
}

/** Serves a page with the guide's code, and returns its URL. `states` has each text that it shows. */
async function serve(t, urls) {
  const contents = `import { Client } from "duetdb";
    const db = new Client(${JSON.stringify(urls)}, { user: "ann", password: "${PASSWORD}" });
    const states = [""];
    function show(rows) {
      const text = String(rows.map(({ list, todo }) => list.name + ":" + todo.title).sort());
      if (text !== states.at(-1)) states.push((document.body.textContent = text));
    }
    ${code("js")}
    Object.assign(window, { states, todos, add, finish, finishAll, start });`;
  const stdin = { contents, resolveDir: new URL(".", import.meta.url).pathname };
  const { outputFiles } = await build({ stdin, bundle: true, format: "esm", write: false });
  const server = createServer(({ url }, response) => {
    const isScript = url === "/page.js";
    response.writeHead(200, { "Content-Type": isScript ? "text/javascript" : "text/html" });
    response.end(isScript ? outputFiles[0].text : '<script type="module" src="/page.js"></script>');
  }).listen(0, "127.0.0.1");
  t.after(() => server.close().closeAllConnections());
  await once(server, "listening");
  return `http://127.0.0.1:${server.address().port}`;
}

test("a live join with optimistic writes", { timeout: 180_000 }, async (t) => {
  const root = new Client(URLS);
  await root.sql(`${code("sql")} CREATE USER ann WITH PASSWORD '${PASSWORD}';
    ALTER SYSTEM SET user_statements = 'listed'`);
  const leader = await fault("leader");
  const url = await serve(t, [...URLS.slice(leader), ...URLS.slice(0, leader)]);
  const browser = await launchBrowser();
  t.after(() => browser.close());
  const [page, other] = [await browser.newPage(), await browser.newPage()];
  const errors = [];
  for (const each of [page, other]) {
    each.on("pageerror", (error) => errors.push(error));
    await each.goto(url);
    await each.evaluate("todos.preload()");
  }
  const shows = (one, text) => one.waitForFunction((it) => document.body.textContent === it, text);
  /** Checks the texts that the page has shown since the last check. */
  const hasShown = async (...texts) =>
    assert.deepEqual(
      await page.evaluate("states.splice(0, Infinity, states.at(-1)).slice(1)"),
      texts,
    );

  const sending = gate();
  await page.route("**/v1/api/sql", (route) => sending.then(() => route.continue()), { times: 1 });
  const starting = page.evaluate("start('a', 'Home', 'milk').then(() => {})");
  await shows(page, "Home:milk");
  assert.equal((await root.sql("SELECT * FROM app.todos", [], { asUser: "ann" })).rowCount, 0);
  sending.open();
  await starting;
  await shows(other, "Home:milk");
  await hasShown("Home:milk");

  assert.match(await page.evaluate("add('a', '').catch((error) => error.message)"), /check/);
  await hasShown("Home:,Home:milk", "Home:milk");
  const unlisted = "todos.delete(todos.toArray[0].$key).isPersisted.promise";
  assert.equal(await page.evaluate(`${unlisted}.catch((error) => error.reason)`), "NOT_LISTED");
  await hasShown("", "Home:milk");

  await root.batch([
    ["EXECUTE AS USER 'ann' (UPDATE app.lists SET name = 'Shop')"],
    ["EXECUTE AS USER 'ann' (UPDATE app.todos SET title = 'tea')"],
  ]);
  await shows(page, "Shop:tea");
  await hasShown("Shop:tea");

  // A hidden tab disconnects, and catches up when it is shown again.
  const setHidden = (hidden) => {
    Object.defineProperty(document, "hidden", { value: hidden, configurable: true });
    document.dispatchEvent(new Event("visibilitychange"));
  };
  await other.evaluate(setHidden, true);
  await fault(`kill ${leader}`);
  await page.evaluate("add('a', 'jam').then(() => {})");
  await hasShown("Shop:jam,Shop:tea");
  await page.evaluate("finish(todos.toArray.find((it) => it.title === 'tea').id).then(() => {})");
  await hasShown("Shop:jam");
  await shows(other, "Shop:tea");
  await other.evaluate(setHidden, false);
  await shows(other, "Shop:jam");

  await page.evaluate("finishAll().isPersisted.promise.then(() => {})");
  await hasShown("");
  await shows(other, "");
  assert.deepEqual(errors, []);
  await fault(`start ${leader}`);
});
