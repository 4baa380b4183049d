// Uses the console in Chromium, on three nodes.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { promisify } from "node:util";

import { Client, Reject } from "duetdb";

import { launchBrowser } from "../../../sdk/typescript/test/chromium.js";
import { fault, PASSWORD, setUp, until, URLS, work } from "../../../sdk/typescript/test/harness.js";
import {
  confirm,
  go,
  logIn,
  MARKUP,
  open,
  picture,
  press,
  rows,
  runSql,
  shows,
} from "./browser.js";

const ASK = "INSERT INTO messages (chat_id, author, body) VALUES ($1, 'user', $1)";
let browser;

before(async () => (browser = await launchBrowser()));
after(() => browser.close());

test("a login that fails or ends says so, and a user gets only their own rights", async (t) => {
  const { ns, root } = await setUp();
  const page = await open(t, browser, URLS[1], ns, PASSWORD);
  assert.equal(page.url(), `${URLS[1]}/console/`);
  await shows(page, "There is no topic that you may consume");
  await picture(page, "empty");
  await go(page, "Cluster");
  await shows(page, "Log in with the role dba");
  assert.equal(await page.getByRole("button", { name: "Drain" }).count(), 0);
  await root.sql(`ALTER USER ${ns} SET PASSWORD 'another password'`);
  await shows(page, "Your session has ended");
  await logIn(page, ns, PASSWORD);
  await page.getByRole("alert").waitFor();
  await picture(page, "login");
  await logIn(page, ns, "another password");
  const stored = () => page.evaluate(() => Object.values(sessionStorage)[0]);
  await page.getByRole("button", { name: "Log out" }).waitFor();
  const { nodes, refresh_token } = JSON.parse(await stored());
  await press(page, "Log out");
  await page.getByLabel("Password").waitFor();
  const refresh = { method: "POST", headers: { Authorization: `Bearer ${refresh_token}` } };
  assert.equal((await fetch(`${nodes[0]}/v1/api/auth/refresh`, refresh)).status, 401);
  assert.equal(await page.evaluate(() => sessionStorage.length), 0);
});

test("a poison message is found by its error, and redriven by keyboard", async (t) => {
  const { ns, root, alice } = await setUp();
  const [handled, fix] = [[], { isDeployed: false }];
  work(t, root, ({ row }) => {
    if (row.body === "poison" && !fix.isDeployed) throw new Reject("the model refuses this prompt");
    handled.push(row.body);
  });
  const page = await open(t, browser, URLS[0]);
  for (const body of ["first", "poison", "last"]) await alice.sql(ASK, [body]);
  const deadLetter = rows(page, "Topics", `${ns}.questions`).getByText("1 dead letter");
  await deadLetter.waitFor();
  await picture(page, "topics");
  await deadLetter.click();
  const letter = rows(page, "Messages", "the model refuses this prompt");
  assert.match(await letter.innerText(), new RegExp(`agent on ${ns}.questions.*"poison"`, "s"));
  fix.isDeployed = true;
  await letter.getByRole("button", { name: "Redrive" }).press("Enter");
  await until(() => handled.length === 3);
  await page.getByRole("status").getByText(/\b1\b/).waitFor();
  await letter.getByText("redriven").waitFor();
  await picture(page, "dead-letters");
  await confirm(page, page, "Redrive all");
  await page.getByRole("status").getByText(/\b0\b/).waitFor();
  assert.deepEqual(handled.sort(), ["first", "last", "poison"]);
});

test("messages arrive live and in pages, and a group is paused and reset", async (t) => {
  const { ns, root } = await setUp();
  await root.sql(`CREATE TOPIC events; CREATE CONSUMER GROUP 'it''s' ON events`);
  const page = await open(t, browser, URLS[2]);
  await go(page, `${ns}.events`);
  await page.getByLabel("Live").check();
  await root.sql(`PUBLISH INTO events (payload)
    SELECT '{"n": ' || n || ', "big": 9007199254740993}' FROM generate_series(0, 59) AS s (n)`);
  await press(rows(page, "Messages", '"n": 59'), "More");
  assert.match(await rows(page, "Messages").first().innerText(), /\n {2}"big": 9007199254740993/);
  // The page must stay live when it learns that the topic is no longer empty.
  await rows(page, "Consumer groups", "60").waitFor();
  await root.sql(`PUBLISH INTO events (payload) VALUES ('not JSON')`);
  await rows(page, "Messages", "not JSON").waitFor();
  await press(page, "Older");
  await rows(page, "Messages", '"n": 11,').waitFor();
  await page.getByLabel("Go to offset").fill("3");
  await page.keyboard.press("Enter");
  await until(async () => (await rows(page, "Messages").count()) === 4);

  const group = rows(page, "Consumer groups", "it's");
  const state = `SELECT lag, paused FROM system.consumer_groups WHERE topic_id = '${ns}.events'`;
  await press(group, "Pause");
  await group.getByText("paused").waitFor();
  await press(group, "Reset");
  await page.keyboard.press("Escape");
  await press(group, "Reset");
  await page.getByLabel("Continue with").selectOption("offset");
  await page.getByRole("dialog").getByLabel("Offset", { exact: true }).fill("50");
  await picture(page, "reset");
  await page.keyboard.press("Enter");
  await group.getByRole("cell", { name: "11", exact: true }).waitFor();
  assert.deepEqual((await root.sql(state)).rows, [{ lag: 11n, paused: true }]);
  await page.evaluate(() => scrollTo(0, 0));
  await picture(page, "topic");
  await press(group, "Reset");
  await page.getByLabel("Continue with").selectOption("time");
  await page.getByLabel("Time in your zone").fill("2020-01-01T00:00");
  await page.keyboard.press("Enter");
  await press(group, "Resume");
  await group.getByRole("cell", { name: "61", exact: true }).waitFor();
  await group.getByText("paused").waitFor({ state: "detached" });
});

test("markup in names, cells, payloads and errors stays text", async (t) => {
  const { ns, root, alice } = await setUp();
  work(t, root, () => Promise.reject(new Reject(MARKUP)));
  await root.sql(
    `CREATE CONSUMER GROUP '${MARKUP}' ON questions; CREATE TABLE t ("${MARKUP}" TEXT)`,
  );
  await alice.sql(ASK, [MARKUP]);
  const page = await open(t, browser, URLS[0]);
  async function hasText(table, times) {
    const found = page.getByRole("table", { name: table });
    await until(async () => (await found.innerText()).split(MARKUP).length === times + 1);
    assert.equal(await page.locator("main img[src], main b").count(), 0);
  }
  await go(page, `${ns}.questions`);
  await hasText("Consumer groups", 1);
  await page.locator(".u-legend").getByText(MARKUP).waitFor();
  await page.getByText("1 dead letter").click();
  await press(rows(page, "Messages", "attempt 1"), "More");
  await hasText("Messages", 4);
  await go(page, "SQL");
  await page.getByText(`${ns}.t`, { exact: true }).click();
  await runSql(page, `SELECT '${MARKUP}' AS "${MARKUP}", pg_sleep(1)`);
  await hasText("Result", 2);
  await go(page, "Activity");
  await hasText("Slow statements", 2);
});

test("the editor completes names, marks errors, pages results and runs as a user", async (t) => {
  const { ns, alice } = await setUp();
  await alice.sql(ASK, ["only mine"]);
  const page = await open(t, browser, URLS[1]);
  await go(page, "SQL");
  await page.getByText(`${ns}.messages`).click();
  await page.getByRole("textbox", { name: "SQL" }).pressSequentially(`SELECT ${ns}.messages.rep`);
  await page.getByRole("option", { name: "reply_to" }).waitFor();
  for (const [text, name] of [
    [`SELECT 1 FROM ${ns}.messages WHERE bo`, "body"],
    ["SELECT 1 FROM system.act", "activity"],
    [`REDRIVE ${ns}.de`, "dead"],
  ]) {
    await page.keyboard.press("Control+a");
    await page.keyboard.type(text);
    await page.getByRole("option", { name, exact: true, selected: true }).waitFor();
  }

  const pager = page.locator(".toolbar").last();
  await runSql(
    page,
    "SELECT n, 9007199254740993 AS n, NULL AS x\nFROM generate_series(1, 1060) s (n) ORDER BY 1; -- all",
  );
  await shows(page, "Rows 1 to 50 of more than 1,000");
  await picture(page, "sql");
  await press(pager, "Next");
  await shows(page, "Rows 51 to 100");
  await page.getByLabel("Go to row").fill("1000");
  await page.keyboard.press("Enter");
  for (const first of ["951", "1,001"]) {
    await shows(page, `Rows ${first} to`);
    await press(pager, "Next");
  }
  await shows(page, "Rows 1,051 to 1,060 of 1,060");
  const cells = await rows(page, "Result").last().getByRole("cell").allInnerTexts();
  assert.deepEqual(
    cells.map((cell) => cell.trim()),
    ["1060", "9007199254740993", "NULL"],
  );
  await press(pager, "Previous");
  await shows(page, "Rows 1,001 to");
  await press(pager, "Previous");
  await shows(page, "Rows 951 to 1,000");

  for (const user of ["", ns]) {
    await page.getByLabel("As user").fill(user);
    for (const [sql, word] of [
      ["SELECT 1,\n  '\u{1f600}' FROM t WHERE 1 = 1 wrong", "wrong"],
      [`SELECT id,\n  missing FROM ${ns}.messages`, "missing"],
      [`SELECT id\nFROM ${ns}.absent`, "absent"],
    ]) {
      await runSql(page, sql);
      await page.locator(".cm-lintRange-error", { hasText: word }).waitFor();
    }
  }
  await page.getByLabel("Theme").selectOption("dark");
  await picture(page, "sql-error");
  await runSql(page, `SELECT body FROM ${ns}.messages;`);
  await rows(page, "Result", "only mine").waitFor();
  await page.getByLabel("As user").fill("");
  await press(page, "Run");
  await shows(page, "No rows");
  await shows(page, "has read only those of root");
  await runSql(page, "SELECT pg_sleep(60)");
  await go(page, "Activity");
  await rows(page, "Running statements", "pg_sleep(60)").waitFor();
  await go(page, "SQL");
  await press(page, "Stop");
  await shows(page, "Stopped.");
  await go(page, "Activity");
  await shows(page, "No statement is running");
});

test("a statement is cancelled, and a transaction rolled back", async (t) => {
  const { ns, alice } = await setUp(2);
  const page = await open(t, browser, URLS[0]);
  await go(page, "Activity");
  const sleeping = assert.rejects(alice.sql("SELECT pg_sleep(28)"), /canceling statement/);
  await alice.request("/v1/api/transactions", { body: {} });
  await rows(page, "Idle transactions", ns).waitFor();
  await rows(page, "Running statements", "pg_sleep(28)").waitFor();
  await picture(page, "activity");
  await confirm(page, rows(page, "Idle transactions", ns), "Roll back");
  await shows(page, "No transaction waits");
  await confirm(page, rows(page, "Running statements", "pg_sleep(28)"), "Cancel statement");
  await sleeping;
});

test("the page outlasts its own node, which is the leader, and needs no quorum", async (t) => {
  const { ns, alice } = await setUp();
  const leader = await fault("leader");
  const [second, last] = [(leader + 1) % 3, (leader + 2) % 3];
  const page = await open(t, browser, URLS[leader]);
  await go(page, `${ns}.questions`);
  await alice.sql(ASK, ["chat"]);
  await rows(page, "Messages").waitFor();
  await page.getByLabel("Live").check();
  await fault(`kill ${leader}`);
  await alice.sql("INSERT INTO messages (chat_id, author, body) VALUES ('chat', 'user', 'after')");
  await rows(page, "Messages", "after").waitFor();
  await press(rows(page, "Consumer groups"), "Pause");
  await shows(page, "The group agent was paused");
  await go(page, "Cluster");
  await shows(page, "one more lost node stops writes");

  await fault(`kill ${second}`);
  await shows(page, "only 1 of 3 voters respond");
  const later = await open(t, browser, URLS[last]);
  await later.getByRole("link", { name: "look at the cluster" }).click();
  await shows(later, "only 1 of 3 voters respond");
  await picture(later, "no-quorum");
  await fault(`start ${leader} ${second}`);
  await shows(later, "3 of 3");
});

test("the cluster shows its backup, transfers its leadership and drains a node", async (t) => {
  const page = await open(t, browser, URLS[0]);
  await go(page, "Cluster");
  await shows(page, "Never");
  const directory = mkdtempSync(join(tmpdir(), "duet-console-"));
  t.after(() => rmSync(directory, { recursive: true }));
  await promisify(execFile)(process.env.DUET_BIN, ["backup", "--to", `file://${directory}`]);
  await page.getByText("Never").waitFor({ state: "detached" });
  const next = ((await fault("leader")) + 1) % 3;
  const member = rows(page, "Members", URLS[next]);
  await confirm(page, member, "Make leader");
  await member.getByText("leader", { exact: true }).waitFor();
  assert.equal(await fault("leader"), next);
  await picture(page, "cluster");
  await confirm(page, member, "Drain");
  await shows(page, "is draining");
  const { members } = await new Client(URLS).request("/v1/api/cluster");
  assert.deepEqual(
    members.filter((each) => each.draining).map((each) => each.http),
    [URLS[next]],
  );
});
