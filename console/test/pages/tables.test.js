// The page for tables, and the width of the pages that other tests do not inspect.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { launchBrowser } from "../../../sdk/typescript/test/chromium.js";
import { PASSWORD, setUp, URLS } from "../../../sdk/typescript/test/harness.js";
import { go, inspect, MARKUP, open, press, rows, runSql, shows } from "../browser.js";

const SAY = "INSERT INTO messages (chat_id, author, body) VALUES ('trip', 'user', $1)";
let browser;

before(async () => (browser = await launchBrowser()));
after(() => browser.close());

test("an empty result leads to the owners of a table, and to their rows", async (t) => {
  const { ns, root, alice } = await setUp(0, { policies: true });
  for (const body of ["Plan three days in Lisbon", "hidden"]) await alice.sql(SAY, [body]);
  await root.sql(SAY, ["A question of Bob"], { asUser: "oidc:acme:bob" });
  await root.sql(
    "CREATE POLICY hides ON messages AS RESTRICTIVE FOR SELECT USING (body <> 'hidden')",
  );
  const page = await open(t, browser, URLS[0]);
  await go(page, "SQL");
  await runSql(page, `SELECT 1 AS unrelated WHERE false; SELECT * FROM ${ns}.messages`);
  await shows(page, "has read only those of root");
  assert.equal(await page.getByText("has read only those of root").count(), 1);
  await inspect(page, "sql");
  await go(page, "choose an owner of this table");
  await rows(page, "Owners", "oidc:acme:bob").waitFor();
  assert.match(await rows(page, "Policies", "hides").innerText(), /SELECT, restrictive.*'hidden'/s);
  assert.match(await rows(page, "Columns").first().innerText(), /id\s+text\s+primary key/);
  await shows(page, "Row-level security is on");
  await inspect(page, "table-owners");
  await go(page, ns);
  await rows(page, "Rows", "Lisbon").waitFor();
  assert.equal(await rows(page, "Rows").count(), 1);
  await page.getByLabel("Also rows that policies hide").check();
  await rows(page, "Rows", "hidden").waitFor();
  await inspect(page, "table");
  await page.getByRole("textbox", { name: "Owner" }).fill("oidc:acme:bob");
  await page.keyboard.press("Enter");
  await rows(page, "Rows", "A question of Bob").waitFor();
  assert.equal(await rows(page, "Rows").count(), 1);

  const user = await open(t, browser, URLS[1], ns, PASSWORD);
  await go(user, "Tables");
  await go(user, `${ns}.messages`);
  await rows(user, "Rows", "Lisbon").waitFor();
  assert.equal(await rows(user, "Rows").count(), 1);
  assert.equal(await user.getByRole("textbox", { name: "Owner" }).count(), 0);
});

test("rows come in pages, also with quotes and markup in names", async (t) => {
  const { ns, root } = await setUp();
  const [column, owner] = [`"a""'${MARKUP}"`, `o'hara/"#`];
  await root.sql(`CREATE USER TABLE "order" (${column} INT PRIMARY KEY, note TEXT)`);
  await root.sql(
    `INSERT INTO "order" SELECT n, $1 FROM generate_series(1, 60) AS s (n)`,
    [MARKUP],
    { asUser: owner },
  );
  const page = await open(t, browser, URLS[2]);
  await go(page, "Tables");
  await page.getByLabel("Name contains").fill(ns);
  await inspect(page, "tables");
  await go(page, `${ns}.order`);
  await go(page, owner);
  await shows(page, "Rows 1 to 50");
  await press(page, "Next");
  await shows(page, "Rows 51 to 60");
  assert.deepEqual(
    (await rows(page, "Rows").first().getByRole("cell").allInnerTexts()).map((text) => text.trim()),
    ["51", MARKUP],
  );
  assert(await page.getByRole("button", { name: "Next" }).isDisabled());
  await inspect(page, "markup-table");
  await press(page, "Previous");
  await shows(page, "Rows 1 to 50");
});

test("the other pages fit a phone", async (t) => {
  const { root } = await setUp();
  await root.sql("SELECT pg_sleep(1)");
  const page = await open(t, browser, URLS[0]);
  for (const [name, table] of [
    ["Topics", "Topics"],
    ["Cluster", "Members"],
    ["Activity", "Slow statements"],
  ]) {
    await go(page, name);
    await rows(page, table).first().waitFor();
    await inspect(page, name.toLowerCase());
  }
  await press(page, "Log out");
  await page.getByLabel("Password").waitFor();
  await inspect(page, "login");
});
