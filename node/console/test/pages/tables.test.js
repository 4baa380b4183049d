// The page for tables, and the width of the pages that other tests do not inspect.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { launchBrowser } from "../../../../sdk/typescript/test/chromium.js";
import { PASSWORD, setUp, until, URLS } from "../../../../sdk/typescript/test/harness.js";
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

/** Waits until a column begins with these values, and the page has this number of rows. */
async function has(page, column, values, length = values.length) {
  const cells = rows(page, "Rows").locator(`td[data-title="${column}"]`);
  await until(async () => {
    const texts = (await cells.allInnerTexts()).map((text) => text.trim());
    return texts.length === length && values.every((value, at) => texts[at] === String(value));
  });
}

async function addFilter(page, column, operator, value) {
  await page.getByLabel("Where").selectOption(column);
  await page.getByLabel("Operator").selectOption(operator);
  if (value !== undefined) await page.getByLabel("Value", { exact: true }).fill(value);
  await press(page, "Add filter");
}

test("a large table is filtered, sorted and paged, also after a reload", async (t) => {
  const { ns, root } = await setUp();
  const text = `100%_' OR 1=1; --\\ $1 ?&#=+ ${MARKUP}`;
  await root.sql(`CREATE TABLE orders (id INT PRIMARY KEY, total INT, "No'te" TEXT);
    INSERT INTO orders SELECT n, n % 100, NULL FROM generate_series(1, 20000) AS s (n)`);
  await root.sql(`UPDATE orders SET "No'te" = $1 WHERE id = 7`, [text]);
  await root.sql(`UPDATE orders SET "No'te" = '1000 More' WHERE id = 8`);
  const page = await open(t, browser, URLS[0]);
  const sizes = [];
  page.on("requestfinished", async (request) => {
    if (!request.postData()?.includes('\\"orders\\"')) return;
    sizes.push((await request.sizes()).responseBodySize);
  });
  await page.goto(`${URLS[0]}/console/#/tables/${ns}.orders`);
  await has(page, "id", [1, 2], 50);
  await press(page, "id");
  await has(page, "id", [20000, 19999], 50);
  await press(page, "total");
  await has(page, "id", [100, 200], 50);
  await press(page, "total");
  await has(page, "id", [19999, 19899], 50);
  await addFilter(page, "total", "<", "10");
  await addFilter(page, "id", "≤", "1000");
  await has(page, "id", [909, 809], 50);
  await press(page, "Next");
  await has(page, "id", [904, 804], 50);
  await page.reload();
  await has(page, "id", [904, 804], 50);
  await shows(page, "Rows 51 to 100");
  assert(await page.getByRole("button", { name: "Next" }).isDisabled());
  assert.equal(await page.locator("th[aria-sort=descending]").innerText(), "total");
  await inspect(page, "table-filters");
  await page.goBack();
  await has(page, "id", [909, 809], 50);

  await addFilter(page, "No'te", "is not null");
  await has(page, "id", [8, 7]);
  await addFilter(page, "No'te", "contains", "0%_");
  await has(page, "id", [7]);
  await press(page, "Remove all");
  await addFilter(page, "No'te", "=", text);
  await page.reload();
  await has(page, "No'te", [text]);
  await inspect(page, "markup-filters");
  await addFilter(page, "id", "=", "seven");
  await page.getByRole("alert").getByText("seven").waitFor();
  assert.equal(await rows(page, "Rows").count(), 0);
  await press(page, "Remove the filter id = seven");
  await has(page, "id", [7]);
  assert(sizes.length > 10 && Math.max(...sizes) < 5000, String(sizes));
});

test("a user sorts a table without a primary key on a phone", async (t) => {
  const { ns, alice, root } = await setUp();
  await root.sql("CREATE USER TABLE log (n INT, kind TEXT)");
  await alice.sql(`INSERT INTO log
    SELECT n, CASE WHEN n > 2 THEN 'b' WHEN n = 2 THEN 'a' END FROM generate_series(1, 70) s (n)`);
  const page = await open(t, browser, URLS[0], ns, PASSWORD);
  await page.setViewportSize({ width: 375, height: 860 });
  await page.goto(`${URLS[0]}/console/#/tables/${ns}.log`);
  await page.getByLabel("Sort by").selectOption("kind");
  await has(page, "kind", ["a", "b"], 50);
  const numbers = () => rows(page, "Rows").locator("td[data-title=n]").allInnerTexts();
  const first = await numbers();
  await press(page, "Next");
  await shows(page, "Rows 51 to 70");
  assert.equal(new Set([...first, ...(await numbers())]).size, 70);
  await page.getByLabel("Descending").check();
  await addFilter(page, "kind", "≠", "b");
  await has(page, "n", [1, 2]);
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
