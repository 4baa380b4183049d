// The page for users.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { AuthenticationError, Client } from "duetdb";

import { launchBrowser } from "../../../../sdk/typescript/test/chromium.js";
import { PASSWORD, setUp, URLS } from "../../../../sdk/typescript/test/harness.js";
import { confirm, go, inspect, MARKUP, open, press, rows, shows } from "../browser.js";

const ASK = "INSERT INTO messages (chat_id, author, body) VALUES ('trip', 'user', $1)";
let browser;

before(async () => (browser = await launchBrowser()));
after(() => browser.close());

const section = (page, name) => page.getByRole("region", { name, exact: true });

async function find(page, text) {
  await go(page, "Users");
  await page.getByLabel("Name contains").fill(text);
  await page.keyboard.press("Enter");
}

test("a user gets limits and a key, and is locked out", async (t) => {
  const { ns, alice } = await setUp();
  await alice.sql(ASK, ["Plan three days in Lisbon"]);
  const page = await open(t, browser, URLS[0]);
  await find(page, ns);
  await go(page, ns);

  await press(section(page, "Bytes"), "Set limit");
  await page.getByLabel("Most bytes").fill("2048");
  await page.keyboard.press("Enter");
  await shows(page, "The user's own limit is 2 KiB");
  await shows(page, /Stores [1-9]\d+ B/);
  await assert.rejects(alice.sql(ASK, ["x".repeat(4_000)]), { code: "VALUE_TOO_LARGE" });

  await press(section(page, "Limits on messages"), "Set limit");
  await page.getByRole("dialog").getByRole("combobox").selectOption(`${ns}.questions`);
  await page.getByLabel("Most messages").fill("1");
  await inspect(page, "limit");
  await page.keyboard.press("Enter");
  await rows(page, "Limits", "1 in 1 h").waitFor();
  await alice.sql(ASK, ["And in Porto?"]);
  await assert.rejects(alice.sql(ASK, ["one too many"]), { code: "RATE_LIMIT_EXCEEDED" });

  await press(page, "Create key");
  await page.getByLabel("Name of the key").fill("production");
  await page.keyboard.press("Enter");
  const token = await page.getByLabel("New API key").inputValue();
  const program = new Client(URLS, { token });
  assert.deepEqual((await program.sql("SELECT current_user AS name")).rows, [{ name: ns }]);
  await rows(page, "Keys", "production").waitFor();
  await inspect(page, "user");
  await page.reload();
  await rows(page, "Keys", "production").waitFor();
  assert.equal(await page.getByLabel("New API key").count(), 0);
  await confirm(page, rows(page, "Keys", "production"), "Revoke");
  await shows(page, "There is no key");
  await assert.rejects(program.sql("SELECT 1"), AuthenticationError);

  await press(page, "Use the default");
  await shows(page, "There is no limit");
  await press(rows(page, "Limits"), "Remove");
  await shows(page, "No topic limits");
  await confirm(page, page, "Lock out");
  await shows(page, "Every node refuses this user");
  await assert.rejects(alice.sql("SELECT 1"), AuthenticationError);
  await press(page, "End lock-out");
  await shows(page, "This user is not locked out");
  const again = new Client(URLS, { user: ns, password: PASSWORD, namespace: ns });
  assert.equal((await again.sql(ASK, ["x".repeat(4_000)])).rowCount, 1);
});

test("a name without an account is found, and erased after it is typed", async (t) => {
  const { ns, root } = await setUp();
  const name = `oidc:acme:${ns}|o'hara/"#${MARKUP}`;
  await root.sql(ASK, ["a secret"], { asUser: name });
  const page = await open(t, browser, URLS[1]);
  await find(page, ns.toUpperCase());
  await rows(page, "Users", name).getByText("no account").waitFor();
  await inspect(page, "users");
  await go(page, name);
  await shows(page, "This name has no account");
  await rows(page, "Messages", "a secret").getByText("queued").waitFor();
  await confirm(page, page, "Lock out");
  await shows(page, "Every node refuses this user");
  await press(page, "Erase");
  const typed = page.getByLabel("Type the name");
  await typed.fill(ns);
  await page.keyboard.press("Enter");
  assert.equal(await typed.evaluate((field) => field.validity.valid), false);
  await typed.fill(name);
  await inspect(page, "erase");
  await page.keyboard.press("Enter");
  await rows(page, "Jobs", "done").waitFor();
  await shows(page, "No group with options has such a message");
  await inspect(page, "erased");
  assert.deepEqual((await root.sql("SELECT * FROM messages", [], { asUser: name })).rows, []);
});

test("lower roles are told what they lack", async (t) => {
  const { ns, root, alice } = await setUp();
  await root.sql(`CREATE USER ${ns}_worker WITH PASSWORD '${PASSWORD}' ROLE service`);
  await alice.sql(ASK, ["Plan three days in Lisbon"]);
  const service = await open(t, browser, URLS[2], `${ns}_worker`, PASSWORD);
  await find(service, ns);
  await go(service, `Open the page of ${ns}`);
  await rows(service, "Messages", "Lisbon").getByText("queued").waitFor();
  const user = await open(t, browser, URLS[0], ns, PASSWORD);
  await go(user, "Users");
  await go(user, ns);
  await shows(user, "Log in with the role service");
  for (const page of [service, user]) {
    await shows(page, "Log in with the role dba");
    assert.equal(await page.getByRole("button", { name: "Erase" }).count(), 0);
    assert.equal(await page.getByRole("alert").count(), 0);
  }
  await inspect(service, "user-as-service");
  await service.goto(`${URLS[2]}/console/#/tables/${ns}.messages/${ns}`);
  await rows(service, "Rows", "Lisbon").waitFor();
});
