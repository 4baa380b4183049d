// The states of messages, the search for them, and their timelines.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { Reject } from "duetdb";

import { launchBrowser } from "../../../../sdk/typescript/test/chromium.js";
import { gate, PASSWORD, setUp, URLS, work } from "../../../../sdk/typescript/test/harness.js";
import {
  confirm,
  go,
  inspect,
  listsPayloads as lists,
  MARKUP,
  open,
  press,
  rows,
  shows,
} from "../browser.js";

const ASK = "INSERT INTO messages (chat_id, author, body) VALUES ($1, 'user', $2)";
const TRACE = "4bf92f3577b34da6a3ce929d0e0e4736";
let browser;

before(async () => (browser = await launchBrowser()));
after(() => browser.close());

const events = (page) => page.getByRole("list", { name: "Timeline in agent" }).locator("> li");
const titles = (page) => events(page).locator("strong").allInnerTexts();
const hasState = (page, text, state) =>
  rows(page, "Messages", text).locator(".badge", { hasText: state }).waitFor();
const openMessage = (page, text) =>
  rows(page, "Messages", text).getByRole("link").first().press("Enter");

async function search(page, user, key) {
  const form = page.getByRole("search");
  await form.getByLabel("User").fill(user);
  await form.getByLabel("Key").fill(key);
  await page.keyboard.press("Enter");
}

test("a user's name leads to their slow answer and its failed attempt", async (t) => {
  const { ns, root, alice } = await setUp();
  await root.sql("ALTER CONSUMER GROUP 'agent' ON questions WITH (backoff_ms = 1500)");
  const ask = (body, headers) =>
    alice.request("/v1/api/sql", {
      body: { sql: ASK, params: ["trip", body], namespace_id: ns },
      headers,
    });
  await ask("What is the capital of Portugal?");
  await ask("Plan three days in Lisbon", { traceparent: `00-${TRACE}-00f067aa0ba902b7-01` });
  await root.sql(ASK, ["trip", "A question of another user"], { asUser: "bob" });
  // The last question must not wait behind the slow one, which would make it slower.
  const slow = gate();
  work(t, root, async (job) => {
    if (!job.row.body.includes("Lisbon")) return;
    await job.step("search hotels", () => ["Alfama"]);
    if (job.attempt === 1) throw new Error("the model timed out after 30 s");
    await job.step("write the plan", () => "Day one");
    slow.open();
  });
  await slow;
  await alice.sql(ASK, ["thanks", "Thank you"]);

  const page = await open(t, browser, URLS[0]);
  await go(page, "Users");
  await page.getByLabel("Name contains").fill(ns.slice(1));
  await page.keyboard.press("Enter");
  await go(page, ns);
  for (const text of ["Portugal", "Lisbon", "Thank you"]) await hasState(page, text, "done");
  assert.equal(await rows(page, "Messages").count(), 3);
  assert.match(await rows(page, "Messages").first().innerText(), /Thank you/);
  await inspect(page, "user-messages");
  await page.getByLabel("Order").selectOption("slowest first");
  const slowest = rows(page, "Messages").first().filter({ hasText: "Lisbon" });
  await slowest.getByText("attempt 2").waitFor();
  assert.match(await slowest.locator("td[data-title='Total time']").innerText(), /^[\d.]+ s$/);
  await openMessage(page, "Lisbon");

  const failed = events(page).filter({ hasText: "Attempt 1" });
  assert.match(await failed.innerText(), /failed.*search hotels.*the model timed out after 30 s/s);
  assert.deepEqual(await titles(page), ["Queued", "Attempt 1", "Backoff", "Queued", "Attempt 2"]);
  assert.match(await events(page).nth(2).innerText(), /\b1\.\d s/);
  assert.match(await events(page).last().innerText(), /done.*write the plan/s);
  assert.equal(page.url(), `${URLS[0]}/console/#/topics/${ns}.questions/0/1`);
  await page.reload();
  await shows(page, TRACE);
  await shows(page, "Plan three days in Lisbon");
  await inspect(page, "timeline");
});

test("each state looks different, and a timeline retries and cancels", async (t) => {
  const { ns, root, alice } = await setUp();
  await root.sql("ALTER CONSUMER GROUP 'agent' ON questions WITH (backoff_ms = 300000)");
  const [end, fix] = [gate(), { isDeployed: false }];
  t.after(() => end.open());
  work(t, root, async (job) => {
    const { body } = job.row;
    if (body.startsWith("poison") && !fix.isDeployed) throw new Reject(`the model refuses ${body}`);
    if (body === "flaky") throw new Error("status 503");
    if (body === "book it") await job.waitFor("approval");
    if (body === "long essay") await end;
  });
  for (const body of ["hello", "poison one", "poison two", "flaky", "long essay", "book it"]) {
    await alice.sql(ASK, [body, body]);
  }
  await alice.sql(ASK, ["book it", "and a taxi"]);
  const page = await open(t, browser, URLS[1]);
  await go(page, `${ns}.questions`);
  const states = {
    hello: "done",
    "poison one": "dead letter",
    "poison two": "dead letter",
    flaky: "retrying",
    "long essay": "running",
    '"body": "book it"': "waiting",
    "and a taxi": "blocked",
  };
  for (const [text, state] of Object.entries(states)) await hasState(page, text, state);
  await inspect(page, "topic");

  await page.getByText("2 dead letters").click();
  await rows(page, "Messages", "refuses poison one").getByText("Timeline of the original").click();
  await events(page).getByText("the model refuses poison one").waitFor();
  await inspect(page, "timeline-dead-letter");
  fix.isDeployed = true;
  await page.getByRole("button", { name: "Retry" }).press("Enter");
  await events(page).last().getByText("done").waitFor();
  assert.deepEqual((await titles(page)).slice(2), [
    "In the dead-letter topic",
    "Redrive",
    "Queued",
    "Attempt 1",
  ]);
  await inspect(page, "timeline-redriven");
  // The mark comes from the server, so a new tab has it too.
  await page.goto(`${URLS[1]}/console/#/topics/${ns}.dead`);
  await page.reload();
  await hasState(page, "poison one", "redriven");
  await inspect(page, "dead-letters");
  await page.setViewportSize({ width: 375, height: 860 });
  const letter = rows(page, "Messages", "poison two");
  for (const part of [
    letter.getByText("the model refuses"),
    letter.getByRole("button", { name: "Redrive" }),
  ]) {
    const { x, width } = await part.boundingBox();
    assert(x >= 0 && x + width <= 375);
  }

  await page.goto(`${URLS[1]}/console/#/topics/${ns}.questions/0/5`);
  await events(page).getByText("approval").waitFor();
  await inspect(page, "timeline-waiting");
  await press(page, "Cancel messages");
  assert.match(
    await page.getByRole("dialog").innerText(),
    /all unfinished messages with the key book it/,
  );
  await inspect(page, "cancel");
  await press(page.getByRole("dialog"), "Cancel messages");
  await shows(page, "Cancelled messages: 2.");
  await events(page).last().getByText("cancelled").waitFor();
  assert.deepEqual((await titles(page)).slice(2), ["Wait or sleep", "Cancel"]);
  await go(page, `${ns}.questions`);
  await hasState(page, "and a taxi", "cancelled");
  await hasState(page, "poison one", "redriven");
  await hasState(page, "poison two", "dead letter");
  await hasState(page, "flaky", "retrying");
});

test("all partitions form one list, which is searched by user and key", async (t) => {
  const { ns, root } = await setUp();
  await root.sql(`CREATE TOPIC jobs PARTITIONS 4; GRANT CONSUME ON TOPIC jobs TO ${ns};
    CREATE CONSUMER GROUP 'agent' ON jobs WITH (max_deliveries = 3)`);
  const all = Array.from({ length: 30 }, (_, at) => 29 - at);
  for (const n of all.toReversed()) {
    const asUser = n % 2 ? "ann" : "bob";
    await root.sql("PUBLISH INTO jobs (key, payload) VALUES ($1, $2)", [`k${n % 5}`, `${n}`], {
      asUser,
    });
  }
  // Some messages get a history, and no worker has had the others.
  await root.sql("CONSUME FROM jobs GROUP 'agent' LIMIT 3");
  const page = await open(t, browser, URLS[2]);
  await go(page, `${ns}.jobs`);
  await lists(page, all.slice(0, 25));
  await press(page, "Older");
  await lists(page, all.slice(25));
  await press(page, "Newer");
  await lists(page, all.slice(0, 25));
  await search(page, "ann", "");
  await lists(
    page,
    all.filter((n) => n % 2),
  );
  await search(page, "", "k2");
  await lists(page, [27, 22, 17, 12, 7, 2]);
  await search(page, "bob", "k2");
  await lists(page, [22, 12, 2]);
  await inspect(page, "search");
  await press(page, "search the topic itself");
  await shows(page, "Searched 30.");
  await lists(page, [22, 12, 2]);
  await openMessage(page, "22");
  await shows(page, "It cannot be cancelled, because the group lacks ordered_by_key");

  const user = await open(t, browser, URLS[0], ns, PASSWORD);
  await go(user, `${ns}.jobs`);
  await shows(user, "Log in with the role service to see the states");
  await search(user, "ann", "k2");
  await lists(user, [27, 17, 7]);
  await openMessage(user, "27");
  await shows(user, "Log in with the role service to see the attempts");
  assert.equal(await user.getByRole("alert").count(), 0);
});

test("a message can lack its history, and a history its message", async (t) => {
  const { ns, root } = await setUp();
  await root.sql(`CREATE TOPIC jobs PARTITIONS 32;
    CREATE CONSUMER GROUP 'agent' ON jobs WITH (max_deliveries = 3);
    CREATE CONSUMER GROUP 'forgetful' ON jobs WITH (history_seconds = 0);
    PUBLISH INTO jobs (key, payload) SELECT 'k' || n, n::text FROM generate_series(10, 33) AS s (n)`);
  const lease = async (group) =>
    (await root.sql("CONSUME FROM jobs GROUP $1 LIMIT 1", [group])).rows[0];
  const [kept, forgotten] = [await lease("agent"), await lease("forgetful")];
  await root.sql("ACK jobs GROUP 'agent' LEASE $1", [kept.lease_id]);
  await root.sql("ACK jobs GROUP 'forgetful' LEASE $1", [forgotten.lease_id]);
  const page = await open(t, browser, URLS[1]);
  await go(page, `${ns}.jobs`);
  await hasState(page, forgotten.key, "passed");
  await hasState(page, kept.key, "done");
  assert.equal(await rows(page, "Messages").count(), 24);
  await inspect(page, "two-groups");
  await root.sql("CLEAR TOPIC jobs");
  await openMessage(page, kept.key);
  await shows(page, "The message is no longer in its topic");
  assert.deepEqual(await titles(page), ["Queued", "Attempt 1"]);
  await page.goto(`${URLS[1]}/console/#/topics/${ns}.jobs/0/999`);
  await shows(page, "This message does not exist");
});

test("a large backlog is searched only on request", async (t) => {
  const { ns, root } = await setUp();
  await root.sql(
    "CREATE TOPIC jobs; CREATE CONSUMER GROUP 'agent' ON jobs WITH (max_deliveries = 3)",
  );
  await root.sql(`PUBLISH INTO jobs (key, payload)
    SELECT 'k' || n, n::text FROM generate_series(0, 20000) AS s (n)`);
  t.after(() => root.sql("DROP TOPIC jobs"));
  const page = await open(t, browser, URLS[0]);
  await go(page, `${ns}.jobs`);
  await search(page, "", "k7");
  await shows(page, "No group with options has such a message");
  await press(page, "Search the backlog");
  await lists(page, [7]);
  await hasState(page, "k7", "queued");
});

test("timelines link a parent and its children both ways", async (t) => {
  const { ns, root, alice } = await setUp();
  await root.sql(`CREATE TOPIC tasks;
    CREATE CONSUMER GROUP 'researcher' ON tasks WITH (max_deliveries = 1)`);
  work(t, root, (job) => job.row.city, { topic: "tasks", group: "researcher" });
  work(t, root, async (job) => {
    const spawn = (city) => job.spawn("research", "tasks", "researcher", { city });
    await job.join([await spawn("Lisbon"), await spawn("Porto")]);
  });
  await alice.sql(ASK, ["trip", "Compare two cities"]);
  const page = await open(t, browser, URLS[0]);
  await go(page, `${ns}.questions`);
  await openMessage(page, "Compare two cities");
  await shows(page, "join ended");
  assert.equal(await page.getByRole("link", { name: /^(Child|Parent) / }).count(), 2);
  await inspect(page, "timeline-parent");
  await go(page, `Child 0:1 in ${ns}.tasks, group researcher`);
  await shows(page, "Porto");
  await inspect(page, "timeline-child");
  await go(page, `Parent 0:0 in ${ns}.questions, group agent`);
  await shows(page, "Compare two cities");
});

test("markup and quotes in a name, a key, a step and an error stay text", async (t) => {
  const { ns, root } = await setUp();
  const [user, text] = [`o'hara/"#%2F?<b>x</b>`, `${MARKUP}'); --/${"w".repeat(90)}`];
  work(t, root, async (job) => {
    await job.step(text, () => 1);
    if (job.attempt === 1) throw new Error(text);
    await job.waitFor("approval");
  });
  await root.sql(ASK, [text, text], { asUser: user });
  const page = await open(t, browser, URLS[0]);
  await go(page, `${ns}.questions`);
  await search(page, user, text);
  await page.getByLabel("Order").waitFor();
  await hasState(page, user, "waiting");
  await inspect(page, "markup-topic");
  await go(page, user);
  await page.getByRole("heading", { name: user }).waitFor();
  await openMessage(page, `${ns}.questions`);
  const failed = await events(page).filter({ hasText: "failed" }).innerText();
  assert.equal(failed.split(text).length, 3);
  await inspect(page, "markup-timeline");
  await confirm(page, page, "Cancel messages");
  await shows(page, "Cancelled messages: 1.");
});
